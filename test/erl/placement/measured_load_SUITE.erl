%% SPDX-License-Identifier: Apache-2.0
%% Rebalancing follows the load that workers measure. Each case has its own cluster, and they run
%% in parallel because they mostly wait.
-module(measured_load_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_loaded, [ask/3, counts/1, servers/3, use/3]).

%% Longer than the rebalancer waits after a join, or between two rounds.
-define(QUIET_MS, 13000).
-define(WAIT_MS, 90000).

suite() -> [{timetrap, {minutes, 4}}].

all() -> [{group, clusters}].

groups() ->
    [{clusters, [parallel],
      [sandboxes_without_resources_always_count, a_full_host_gets_only_requested_moves,
       a_booting_worker_gets_its_share_later, a_run_relieves_a_full_host,
       a_hot_worker_gets_a_note_and_a_plan, the_cause_is_shed_unless_it_must_stay,
       an_isolated_tree_is_shed]}].

init_per_suite(Config) ->
    case ct_loaded:is_possible() of
        true -> Config;
        false -> {skip, "no mount namespace can be made here"}
    end.

end_per_suite(_) -> ok.

init_per_testcase(Case, Config) when Case =:= the_cause_is_shed_unless_it_must_stay;
                                     Case =:= an_isolated_tree_is_shed ->
    [{cluster, ct_loaded:start(shed, ["--shed-load=true"])} | Config];
init_per_testcase(_, Config) ->
    [{cluster, ct_loaded:start(measured, [])} | Config].

end_per_testcase(_, Config) -> ct_loaded:stop(?config(cluster, Config), Config).

sandboxes_without_resources_always_count(Config) ->
    A = worker(Config, "a", #{}),
    _ = servers(A, "s", 19),
    create(A, <<"report">>, #{resources => #{memory => 64}}),
    ok = ask(A, pause_moves, [600000]),
    B = worker(Config, "b", #{}),
    #{moves := Moves, mean := Mean} = await_plan(A),
    ?assertEqual([count], reasons(Moves)),
    ?assertEqual(3.2, Mean, "of the declared resources"),
    ok = ask(A, resume_moves, []),
    await(even, fun() -> counts([A, B]) =:= [10, 10] end).

a_full_host_gets_only_requested_moves(Config) ->
    #{node := Node} = A = worker(Config, "a", #{}),
    _ = servers(A, "s", 10),
    B = worker(Config, "b", #{memory => 90}),
    assert_quiet(A),
    ?assertEqual([10, 0], counts([A, B])),
    ?assertNot(ask(A, needs_rebalancing, [])),
    ?assertMatch({ok, #{moves := []}}, ask(A, plan_moves, [])),
    ok = ask(A, drain, [Node, #{timeout => 30000}]),
    ?assertEqual([0, 10], counts([A, B])).

a_booting_worker_gets_its_share_later(Config) ->
    A = worker(Config, "a", #{}),
    _ = servers(A, "s", 10),
    B = worker(Config, "b", #{cpu => busy}),
    assert_quiet(A),
    ?assertEqual([10, 0], counts([A, B])),
    ok = ct_loaded:put_busy(B, false),
    await(even, fun() -> counts([A, B]) =:= [5, 5] end).

%% Another program fills the host.
a_run_relieves_a_full_host(Config) ->
    [A, B] = two_workers(Config),
    _ = {servers(A, "a", 8), servers(B, "b", 10)},
    Volatile = [<<"volatile1">>, <<"volatile2">>],
    [create(A, Id, #{}) || Id <- Volatile],
    ok = ask(A, resume_moves, []),
    Before = ct_loaded:epochs(A),
    ?assertNot(ask(A, needs_rebalancing, [])),
    ok = ct_loaded:put_memory(A, 90),
    ok = ct_loaded:put_busy(A, true),
    await(all_servers, fun() -> length(map_get(moves, await_plan(A))) =:= 8 end),
    ?assert(ask(A, needs_rebalancing, [])),
    ?assertEqual([hot_worker], reasons(map_get(moves, await_plan(A)))),
    ok = ask(A, rebalance_cluster, []),
    await(relieved, fun() -> counts([A, B]) =:= [2, 18] end),
    assert_quiet(A),
    ?assertNot(ask(A, needs_rebalancing, [])),
    ?assertEqual(maps:with(Volatile, Before), maps:with(Volatile, ct_loaded:epochs(A))),
    %% The counts stay uneven when the loads are even.
    ok = ct_loaded:put_memory(A, 20),
    ok = ct_loaded:put_busy(A, false),
    assert_quiet(A),
    ?assertNot(ask(A, needs_rebalancing, [])),
    ?assertMatch({ok, #{moves := []}}, ask(A, plan_moves, [])).

%% Without the setting nothing moves.
a_hot_worker_gets_a_note_and_a_plan(Config) ->
    [#{node := Node} = A, B] = two_workers(Config),
    {[_, _, Heavy | _], _} = {servers(A, "a", 5), servers(B, "b", 5)},
    ok = ask(A, resume_moves, []),
    [Id] = use(A, [Heavy], {table, 70}),
    ok = ct_loaded:put_memory(A, 80),
    [#{detail := Detail} = Note] =
        await(note, fun() -> notes(A) =/= [] andalso {true, notes(A)} end),
    ?assertMatch(#{about := Node}, Note),
    ?assertMatch({_, _}, binary:match(Detail, <<"memory 80 %; heaviest: ", Id/binary>>), Detail),
    ?assertMatch(#{moves := [#{id := Id, from := Node, reason := memory}]}, await_plan(A)),
    ?assertEqual([5, 5], counts([A, B])),
    ok = ct_loaded:put_memory(A, 20),
    await(no_note, fun() -> notes(A) =:= [] end).

%% The host stays full, as if the virtual machine kept the memory.
the_cause_is_shed_unless_it_must_stay(Config) ->
    [#{node := Node} = A, B] = two_workers(Config),
    {Servers, _} = {servers(A, "a", 8), servers(B, "b", 8)},
    [Pinned, Vetoed, Bound, Free] = use(A, lists:sublist(Servers, 3, 4), {binary, 70}),
    ok = ask(A, pin, [Pinned]),
    #{member := Member} = ?config(cluster, Config),
    {200, _} = quorate_ct:ask(A, Member, {quorate, dashboard}, [<<"events">>]),
    ok = quorate_ct:call(A, persistent_term, put, [{veto, Vetoed}, true]),
    ok = ask(A, label_worker, [Node, #{disk => ssd}]),
    ok = ask(A, change_sandbox, [Bound, #{placement => #{required => #{disk => ssd}}}]),
    Before = ct_loaded:owners(A),
    ok = ct_loaded:put_memory(A, 90),
    assert_quiet(A),
    ok = ask(A, resume_moves, []),
    await(shed, fun() -> counts([A, B]) =:= [7, 9] end),
    assert_quiet(A),
    ?assertEqual(Before#{Free := map_get(node, B)}, ct_loaded:owners(A)),
    the_worker_and_its_load_are_named(?config(cluster, Config), A, Free).

the_worker_and_its_load_are_named(#{context := Context, member := Member}, Worker, Id) ->
    Name = atom_to_binary(map_get(node, Worker)),
    ?assertMatch({match, _}, re:run(quorate_ct:log_of(Context, Member),
                                    ["shedding_load .* worker=", Name, " cpu=\\d+ memory=90"])),
    Get = fun(Path) ->
        {200, Json} =
            quorate_ct:ask(Worker, Member, {quorate, dashboard}, [iolist_to_binary(Path)]),
        ct_json:decode(Json)
    end,
    ?assertMatch(#{<<"owners">> := [#{<<"worker">> := Name, <<"cause">> := <<"handed_over">>,
                                      <<"load">> := #{<<"memory">> := 90}} | _]},
                 Get(["sandbox?id=", uri_string:quote(Id)])),
    ?assertMatch([#{<<"cause">> := <<"moved">>, <<"previous_worker">> := Name}],
                 [Keys || #{<<"attributes">> := #{<<"previous_memory">> := 90} = Keys}
                              <- Get(["traces?id=", uri_string:quote(Id)])]),
    ?assertMatch([#{<<"worker">> := Name, <<"cpu">> := _, <<"memory">> := _} | _],
                 [Fields || #{<<"event">> := <<"shedding_load">>, <<"fields">> := Fields}
                                <- map_get(<<"events">>, Get("events"))]).

%% Its memory is in another virtual machine than the worker's.
an_isolated_tree_is_shed(Config) ->
    [#{node := Node} = A, B] = two_workers(Config),
    _ = {servers(A, "a", 4), servers(B, "b", 5)},
    Wait = #{timeout => ?WAIT_MS},
    Run = fun(Call) -> quorate_ct:call(A, quorate_tree, run, [tree, Call, Wait]) end,
    Options = Wait#{tree => true, isolation => #{priority => normal}},
    {ok, _} = ask(A, create_sandbox, [tree, ct_tally, Options]),
    {ok, _} = ask(A, move_sandbox, [tree, Node, Wait]),
    {ok, 1} = ask(A, call, [{tree, a}, add, Wait]),
    [{ok, ok} = Run({persistent_term, put, [N, binary:copy(<<N:8192>>, 1024)]})
     || N <- lists:seq(1, 40)],
    Before = ct_loaded:owners(A),
    ok = ct_loaded:put_memory(A, 90),
    ok = ask(A, resume_moves, []),
    await(shed, fun() -> counts([A, B]) =:= [4, 6] end),
    ?assertEqual({ok, 1}, ask(A, call, [{tree, a}, get, Wait])),
    ?assertEqual(Before#{<<"tree">> := map_get(node, B)}, ct_loaded:owners(A)).

%% Internals

worker(Config, Name, Options) -> ct_loaded:worker(?config(cluster, Config), Name, Options).

%% Rebalancing is paused.
two_workers(Config) ->
    A = worker(Config, "a", #{}),
    ok = ask(A, pause_moves, [600000]),
    [A, worker(Config, "b", #{})].

create(#{node := Node} = Worker, Id, Options) ->
    {ok, _} = ask(Worker, create_sandbox, [Id, ct_counter:spec(), Options#{timeout => 30000}]),
    {ok, _} = ask(Worker, move_sandbox, [Id, Node, #{timeout => 30000}]).

await(What, Fun) -> quorate_ct:await(What, Fun, ?WAIT_MS).

await_plan(Worker) ->
    await(plan, fun() ->
        {ok, #{moves := Moves} = Plan} = ask(Worker, plan_moves, []),
        Moves =/= [] andalso {true, Plan}
    end).

reasons(Moves) -> lists:usort([map_get(reason, Move) || Move <- Moves]).

notes(Worker) ->
    [Note || #{name := worker_hot} = Note <- map_get(notes, ask(Worker, perform_health_check, []))].

assert_quiet(Worker) ->
    Before = ct_loaded:epochs(Worker),
    receive after ?QUIET_MS -> ok end,
    ?assertEqual(Before, ct_loaded:epochs(Worker)).
