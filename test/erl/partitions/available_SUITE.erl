%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes of mode `available' with real members, real workers and real cuts: three
%% hosts, each with a member, and workers on the first two. What runs on the first
%% one continues when it is cut off; when the cut heals, exactly one is left, and the
%% journals of all show what was together and that nothing strong was.
%%
%% It takes root, `ip' and `nft'; where there is none of these the suite is skipped,
%% with the reason, and fails with QUORATE_REQUIRE_NETNS=1.
-module(available_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_partitioned, [ask/4, available/3, await_copies/3, context/1, copies/2, count/3, create/3,
                         cut/1, ended/2, heal/1, is_alive/2, later/3, member/1, members/1, name/1,
                         running/2, spec/0, start_member/2, with_checkpoints/1, worker/3,
                         worker/4]).

%% Between them a worker is back in time; an owner's term is the default.
-define(TTL_OWNER_MS, 2500).
-define(MANY, 40).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [goes_on_in_a_minority, is_taken_over_where_it_runs, is_taken_over_after_its_lease,
     many_are_taken_over,
     one_of_two_is_left, two_are_merged, goes_on_without_any_member, ends_with_its_agent,
     unwanted_one_ends, modes_are_checked, journals_show_it,
     %% Behind it, since what is forged is no journal's truth.
     stale_write_is_resolved].

%% The net

init_per_suite(Config) -> ct_partitioned:start(Config).

end_per_suite(Config) -> ct_partitioned:stop(Config).

init_per_testcase(Case, Config) -> ct_partitioned:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_partitioned:end_case(Case, Config).

%% Sandboxes

available(Worker, Id) -> available(Worker, Id, #{}).

%% The agent is told what a member tells one whose lease is over.
lose_lease(Worker) ->
    quorate_ct:on(Worker, fun() ->
        Lease = element(2, sys:get_state(quorate_agent)),
        quorate_agent ! {quorate, 1, lease_lost,
                         #{incarnation => quorate_lease:incarnation(Lease)}},
        ok
    end).

%% The member of this host leads.
lead(Config, I) ->
    Member = list_to_atom(member(I)),
    true = quorate_ct:await({leads, I}, fun() ->
        case ask(Config, quorate, status, []) of
            #{leader := Member} ->
                true;
            #{} ->
                _ = ask(Config, quorum_manager, transfer_leadership, [Member]),
                false
        end
    end),
    ok.

%% {hung, killed} of the member of the first host, which is asked there.
counts(Worker) ->
    #{workers_hung := Hung, workers_killed := Killed} =
        quorate_ct:call(Worker, rpc, call, [list_to_atom(member(1)), quorate, status,
                                            [#{consistency => local}]]),
    {Hung, Killed}.

%% Cases

%% The strong one beside it has ended before the term was over; nobody was killed for
%% it, and what it counts there it counts.
goes_on_in_a_minority(Config) ->
    A = worker(Config, "a", 1),
    #{pid := Strong} = create(A, <<"strong">>, #{}),
    #{pid := Pid} = available(A, <<"minority">>),
    Before = counts(A),
    ok = cut(Config),
    {Took, _} = quorate_ct:take_time(fun() -> ended(A, Strong) end),
    ct:pal("the strong one ended after ~b ms", [Took]),
    ?assertWithin(?TTL_OWNER_MS + 1000, Took),
    receive after ?TTL_OWNER_MS -> ok end,
    ?assert(is_alive(A, Pid)),
    ok = count(A, Pid, 3),
    ?assertEqual(3, quorate_ct:call(A, ct_counter, get, [Pid])),
    ?assertEqual(Before, counts(A)),
    ?assertMatch({error, _}, quorate_ct:call(A, quorate, create_sandbox,
                                             [<<"new">>, ct_counter:spec()])).

%% It is back before the leader gives it away: the other worker gets nothing of it,
%% though it has more room, and the strong one is started again.
is_taken_over_where_it_runs(Config) ->
    A = worker(Config, "a", 1, #{cpu => 1000, memory => 1024, sandboxes => 10}),
    #{pid := Pid, epoch := Epoch} =
        available(A, <<"back">>, #{resources => #{cpu => 500, memory => 512}}),
    #{pid := Strong, epoch := Other} = create(A, <<"strong">>, #{}),
    ok = count(A, Pid, 2),
    B = worker(Config, "b", 2),
    ok = cut(Config),
    ended(A, Strong),
    ok = count(A, Pid, 1),
    ok = heal(Config),
    #{node := Node} = A,
    #{pid := Now, worker := Node, epoch := Later} = later(Config, <<"back">>, Epoch),
    ?assertEqual(Pid, Now),
    ?assertEqual(3, quorate_ct:call(A, ct_counter, get, [Pid])),
    #{pid := Again} = later(Config, <<"strong">>, Other),
    ?assertNotEqual(Strong, Again),
    ?assertEqual([{Node, Later}], running([A, B], <<"back">>)),
    ?assertEqual([], copies(Config, <<"back">>)),
    %% Its writes are of the later epoch now.
    ?assertMatch({ok, #{version := {Later, _}}},
                 quorate_ct:call(A, quorate, replicate_state, [<<"back">>, Later, 3])),
    ?assertEqual({error, {stale_epoch, Later}},
                 quorate_ct:call(A, quorate, replicate_state, [<<"back">>, Epoch, 4])).

%% A lease that is lost while nothing is cut: the attach is heard of at once, and the leader,
%% which is on another host than the worker, hears of it before it is told what still runs
%% there. All of them stay where they are, though another worker has nothing to do.
many_are_taken_over(Config) ->
    A = worker(Config, "a", 1),
    ok = lead(Config, 2),
    Before = [available(A, Id) || I <- lists:seq(1, ?MANY),
                                  Id <- [<<"many-", (integer_to_binary(I))/binary>>]],
    B = worker(Config, "b", 2),
    ok = lose_lease(A),
    Now = [later(Config, Id, Epoch) || #{id := Id, epoch := Epoch} <- Before],
    ?assertEqual([Pid || #{pid := Pid} <- Before], [Pid || #{pid := Pid} <- Now]),
    ?assertEqual([], quorate_ct:on(B, fun quorate_node_table:list/0)).

%% The same long after it; nobody else had room for it.
is_taken_over_after_its_lease(Config) ->
    A = worker(Config, "a", 1),
    #{pid := Pid, epoch := Epoch} = available(A, <<"alone">>),
    ok = cut(Config),
    true = quorate_ct:await(unplaced, fun() ->
        case ask(Config, quorate, sandbox, [<<"alone">>]) of
            {ok, #{status := unplaced}} -> true;
            _ -> false
        end
    end),
    ok = count(A, Pid, 5),
    ok = heal(Config),
    #{pid := Now} = later(Config, <<"alone">>, Epoch),
    ?assertEqual(Pid, Now),
    ?assertEqual(5, quorate_ct:call(A, ct_counter, get, [Pid])),
    ?assertEqual([], copies(Config, <<"alone">>)).

%% Both ran, and both counted. The earlier one wins by default: the sandbox continues
%% with its state, and what the other one had is kept.
one_of_two_is_left(Config) ->
    {A, B, First, Second} = twice(Config, <<"two">>, #{}),
    ok = heal(Config),
    [#{about := #{policy := earliest, decision := duplicate}, outcome := #{kept := duplicate}},
     #{about := #{decision := replaced}, copy := Copy}] = await_copies(Config, <<"two">>, 2),
    ended(A, First),
    ended(B, Second),
    #{pid := Pid, worker := Node, epoch := Epoch} = later(Config, <<"two">>, 0),
    [Worker] = [W || #{node := N} = W <- [A, B], N =:= Node],
    ?assertEqual([{Node, Epoch}], running([A, B], <<"two">>)),
    ?assertEqual(5, quorate_ct:call(Worker, ct_counter, get, [Pid])),
    ?assertMatch({ok, 7, _}, ask(Config, conflict_resolver, copy, [<<"two">>, Copy])).

two_are_merged(Config) ->
    {A, B, _, _} = twice(Config, <<"merge">>, #{conflict => ct_conflict}),
    ok = heal(Config),
    [#{outcome := #{kept := merged, by := ct_conflict}}, _] = await_copies(Config, <<"merge">>, 2),
    #{pid := Pid, worker := Node, epoch := Epoch} = later(Config, <<"merge">>, 0),
    [Worker] = [W || #{node := N} = W <- [A, B], N =:= Node],
    ?assertEqual([{Node, Epoch}], running([A, B], <<"merge">>)),
    ?assertEqual(5 + 7, quorate_ct:call(Worker, ct_counter, get, [Pid])).

%% On both sides of a cut, at the same time: 5 on the first, 7 on the second.
twice(Config, Id, Options) ->
    A = worker(Config, "a", 1),
    #{pid := First, epoch := Epoch} = available(A, Id, Options),
    B = worker(Config, "b", 2),
    [ok = quorate_ct:load(W, [ct_conflict]) || W <- [A, B]],
    ok = cut(Config),
    ok = count(A, First, 5),
    #{pid := Second, worker := Node} = later(Config, Id, Epoch),
    ?assertEqual(maps:get(node, B), Node),
    ?assert(is_alive(A, First)),
    ok = count(B, Second, 7),
    {A, B, First, Second}.

%% Its member is lost, and it reaches no other one. An attach that was on its way when
%% the cut began may give it a lease that is over at once; then it is a conflict with
%% itself, and starts again with what it had.
goes_on_without_any_member(Config) ->
    A = worker(Config, "a", 1),
    #{pid := Pid, epoch := Epoch} = available(A, <<"no member">>),
    #{pid := Strong} = create(A, <<"strong">>, #{}),
    ok = cut(Config),
    _ = quorate_ct:kill_process(context(Config), name(1), "KILL"),
    ended(A, Strong),
    ok = count(A, Pid, 4),
    receive after ?TTL_OWNER_MS -> ok end,
    ?assert(is_alive(A, Pid)),
    _ = start_member(Config, 1),
    ok = heal(Config),
    true = quorate_ct:await(as_it_was, fun() ->
        #{pid := Now, epoch := Later} = later(Config, <<"no member">>, Epoch),
        #{node := Node} = A,
        running([A], <<"no member">>) =:= [{Node, Later}]
            andalso 4 =:= quorate_ct:on(A, fun() -> catch ct_counter:get(Now) end)
    end).

%% Nobody knows any more what it ran: all of it ends, and is started again, once.
ends_with_its_agent(Config) ->
    A = worker(Config, "a", 1),
    #{pid := Pid, epoch := Epoch} = available(A, <<"agent">>),
    true = quorate_ct:on(A, fun() -> exit(whereis(quorate_agent), kill) end),
    ended(A, Pid),
    #{worker := Node, epoch := Later} = later(Config, <<"agent">>, Epoch),
    ?assertEqual([{Node, Later}], running([A], <<"agent">>)).

%% It was stopped on the other side.
unwanted_one_ends(Config) ->
    A = worker(Config, "a", 1),
    #{pid := Pid} = available(A, <<"unwanted">>),
    ok = cut(Config),
    true = quorate_ct:await(forgotten, fun() ->
        ask(Config, quorate, stop_sandbox, [<<"unwanted">>]) =/= {error, timeout}
            andalso ask(Config, quorate, sandbox, [<<"unwanted">>]) =:= {error, not_found}
    end, 40000),
    ?assert(is_alive(A, Pid)),
    ok = heal(Config),
    ended(A, Pid),
    ?assertEqual({error, not_found}, ask(Config, quorate, sandbox, [<<"unwanted">>])).

modes_are_checked(Config) ->
    [?assertEqual({error, {badarg, mode}},
                  ask(Config, quorate, create_sandbox,
                      [<<"mode">>, ct_counter:spec(), #{mode => Mode}]))
     || Mode <- [eventual, <<"available">>, 1]].

%% All that was done above.
journals_show_it(Config) ->
    #{work := Work} = context(Config),
    Words = [Dir || #{dir := Dir} <- members(Config)]
        ++ filelib:wildcard(filename:join([Work, "journals", "*"])),
    {Status, Json, Errors} = quorate_ct:run(context(Config), quorate,
                                            ["verify", "-o", "json" | Words]),
    ct:pal("~b ~ts~ts", [Status, Json, Errors]),
    #{<<"verdict">> := Verdict, <<"together">> := Together, <<"found">> := Found} =
        ct_json:decode(Json),
    ?assertEqual({0, <<"ok">>}, {Status, Verdict}),
    ?assertMatch(#{<<"violation">> := 0, <<"late">> := 0}, Found),
    %% Those of two cases, which ran twice.
    ?assert(Together >= 2).

%% One that runs beside its owner, forged, is told so by a checkpoint: it does not
%% just die, but gives what it has.
stale_write_is_resolved(Config) ->
    Workers = [worker(Config, Letter, I) || {Letter, I} <- [{"a", 1}, {"b", 2}, {"c", 3}]],
    Options = with_checkpoints(#{mode => available, conflict => registered}),
    Id = <<"stale">>,
    {ok, #{epoch := Old, worker := Before}} =
        ask(Config, quorate, create_sandbox, [Id, spec(), Options]),
    {ok, Copy} = ask(Config, conflict_resolver, keep_copy, [Id, Old, 1, #{}]),
    {ok, #{epoch := Epoch, worker := Owner, pid := Pid}} =
        ask(Config, conflict_resolver, restore_copy, [Id, Copy]),
    [ok = ask(Config, conflict_resolver, discard_copy, [Id, C])
     || #{copy := C} <- copies(Config, Id)],
    [Other | _] = [W || #{node := N} = W <- Workers, N =/= Before, N =/= Owner],
    Order = #{id => Id, epoch => Old, state => none, restore => none, mode => available,
              prior => none, spec => term_to_binary(spec()),
              options => term_to_binary(Options#{checkpoint => #{interval => 500}})},
    ok = quorate_ct:on(Other, fun() ->
        _ = erlang:send(quorate_agent, {quorate, 1, start, Order}), ok
    end),
    [#{copy := Kept, epoch := Old, about := #{decision := registered, owner_epoch := Epoch}}] =
        await_copies(Config, Id, 1),
    ?assertMatch({ok, 0, _}, ask(Config, conflict_resolver, copy, [Id, Kept])),
    true = quorate_ct:await(one_left, fun() -> running(Workers, Id) =:= [{Owner, Epoch}] end),
    ?assertMatch({ok, #{pid := Pid, epoch := Epoch}}, ask(Config, quorate, sandbox, [Id])).
