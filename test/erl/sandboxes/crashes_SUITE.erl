%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes that crash right after their start, can't start any more, or take their node down.
-module(crashes_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 5000}).
-define(CREATORS, 10).
%% The timeout of quorate:sleep/1.
-define(SLEEP_MS, 5000).

suite() ->
    [{timetrap, {seconds, 240}}].

all() ->
    [a_crash_loop_backs_off, the_specification_is_replaced, many_sleep_at_once,
     a_wave_of_kills_is_no_poison, poison_is_quarantined, poison_among_a_thousand].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(crashes), ["--log-level", "debug", "--rebalance", "none"],
                     Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:workers(ct_cluster:names(Case, workers(Case)), ?CAPACITY, [], Config).

workers(poison_among_a_thousand) -> 3;
workers(a_wave_of_kills_is_no_poison) -> 3;
workers(_) -> 2.

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% Each ownership starts well, so only a count that outlives a start can slow the loop down.
a_crash_loop_backs_off(Config) ->
    [W | _] = ?config(workers, Config),
    File = file_of(loop, Config),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox,
                              [<<"loop">>, {?MODULE, start_crashing, [File]},
                               #{restarts => #{max => 0}}]),
    Starts = quorate_ct:await(six_starts, fun() ->
        {ok, Times} = file:consult(File),
        length(Times) >= 6 andalso {true, Times}
    end),
    ?assert(lists:nth(6, Starts) - lists:nth(5, Starts) >= 1500),
    ?assertNot(is_logged("backoffs_ended", Config)), % both workers have the same code
    ?assertMatch([#{detail := <<"failed ", _:1/binary, " times in a row: \"loop\"">>}],
                 findings(sandbox_crash_loop, Config)),
    ?assert(is_logged("sandbox_start_failed id=\"loop\".* crashes=3 reason=\"'no_luck'\"", Config)),
    %% A new specification ends the backoff, and the finding.
    ok = quorate_ct:call(W, quorate, change_sandbox, [<<"loop">>, #{spec => ct_counter:spec()}]),
    quorate_ct:await(runs, fun() ->
        quorate_ct:call(W, quorate, call, [<<"loop">>, get]) =:= {ok, 0}
    end),
    quorate_ct:await(healthy, fun() -> findings(sandbox_crash_loop, Config) =:= [] end).

the_specification_is_replaced(Config) ->
    [W | _] = ?config(workers, Config),
    Call = fun(Function, Args) -> quorate_ct:call(W, quorate, Function, [<<"s">> | Args]) end,
    Log = file_of(warnings, Config),
    ok = quorate_ct:call(W, logger, set_primary_config, [level, warning]),
    ok = quorate_ct:call(W, logger, add_handler, [log, logger_std_h, #{config => #{file => Log}}]),
    {ok, #{pid := Pid}} = Call(create_sandbox, [ct_counter:spec()]),
    {ok, _} = quorate_ct:on(W, fun() -> gen_server:call(Pid, add) end),
    {ok, _} = save(W, <<"s">>, 7),
    ?assertMatch({error, {badarg, {bad_spec, none}}}, Call(change_sandbox, [#{spec => none}])),
    Largest = binary:copy(<<0>>, 65000),
    Broken = {?MODULE, start_in_vain, [fun() -> Largest end]},
    ok = Call(change_sandbox, [#{spec => Broken, priority => 3}]),
    ok = quorate_ct:call(W, logger_std_h, filesync, [log]),
    ?assertMatch({match, _}, re:run(element(2, file:read_file(Log)),
                                    "anonymous function of module crashes_SUITE")),
    ?assertMatch({ok, #{pid := Pid}}, Call(sandbox, [])),
    %% Each restart would use the first specification until the worker has the second.
    quorate_ct:await(the_reason, fun() ->
        _ = [quorate_ct:call(W, erlang, exit, [P, kill])
             || {ok, #{pid := P}} <- [Call(sandbox, [])], is_pid(P)],
        Call(call, [get, 1000]) =:= {error, {start_failed, outdated}}
    end),
    ok = Call(change_sandbox, [#{spec => ct_counter:spec()}]),
    ?assertEqual({ok, 7}, Call(call, [get, 20000])).

%% More than the log lets fall asleep at a time: none ends before all have been asked.
many_sleep_at_once(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Ids = fill(W, 600, #{checkpoint => #{}}),
    Client = ?config(client, Config),
    [#{node := Member} | _] = ?config(members, Config),
    _ = [quorate_ct:call(N, ?MODULE, all_sandboxes, [suspend]) || N <- Workers],
    Sleep = fun() ->
        Calls = [erpc:send_request(Member, quorate, sleep, [Id]) || Id <- Ids],
        %% It is applied after the first attempts of all of them.
        ok = erpc:call(Member, quorate, unpin, [hd(Ids)]),
        [erpc:cast(Node, ?MODULE, all_sandboxes, [resume]) || #{node := Node} <- Workers],
        [erpc:receive_response(Call) || Call <- Calls]
    end,
    {Took, Results} = quorate_ct:take_time(fun() -> quorate_ct:on(Client, Sleep) end),
    ct:pal("all answered after ~b ms", [Took]),
    ?assertWithin(?SLEEP_MS, Took),
    ?assertEqual([ok], lists:usort(Results) -- [{error, timeout} || Took >= ?SLEEP_MS]),
    quorate_ct:await(logged, fun() -> is_logged("sandbox_sleeps id=\"n[0-9]+\"", Config) end).

%% Many nodes are killed in quick succession, and the sandbox fails over to the next victim.
a_wave_of_kills_is_no_poison(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    [Member | _] = Members = ?config(members, Config),
    More = [quorate_ct:worker(Context, Name, Members, ?CAPACITY) || Name <- ["wave4", "wave5"]],
    _ = [quorate_ct:await_worker(Client, Member, W) || W <- More],
    Workers = More ++ ?config(workers, Config),
    {ok, _} = quorate_ct:ask(Client, Member, {quorate, create_sandbox},
                             [<<"innocent">>, ct_counter:spec()]),
    [Left | _] = kill_owners(Workers, erlang:monotonic_time(millisecond) + 1500, Config),
    ?assertEqual({ok, 0}, quorate_ct:call(Left, quorate, call, [<<"innocent">>, get, 50000])).

%% The wave ends when the sandbox has had no new owner for 1.5 s.
kill_owners([_] = Workers, _, _) ->
    Workers;
kill_owners(Workers, Until, Config) ->
    {ok, #{worker := Node}} = quorate_ct:ask(?config(client, Config), hd(?config(members, Config)),
                                             {quorate, sandbox}, [<<"innocent">>]),
    Now = erlang:monotonic_time(millisecond),
    case [W || #{node := N} = W <- Workers, N =:= Node] of
        _ when Now > Until ->
            Workers;
        [Owner] ->
            ok = quorate_ct:kill_node(?config(context, Config), Owner),
            kill_owners(Workers -- [Owner], Now + 1500, Config);
        [] ->
            receive after 10 -> kill_owners(Workers, Until, Config) end
    end.

poison_is_quarantined(Config) ->
    poison_among(12, Config).

poison_among_a_thousand(Config) ->
    poison_among(1000, Config).

poison_among(Count, Config) ->
    [W | _] = ?config(workers, Config),
    File = file_of(poison, Config),
    Ids = fill(W, Count, #{}),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox,
                              [<<"bad">>, {ct_node_killer, start, [File]}]),
    {ok, _} = save(W, <<"bad">>, 13),
    ok = file:write_file(File, <<>>),
    Since = erlang:monotonic_time(millisecond),
    [Left | _] = Workers = replace_until_quarantined(?config(workers, Config), Config),
    ct:pal("quarantined after ~b ms", [erlang:monotonic_time(millisecond) - Since]),
    ?assertEqual(4, filelib:file_size(File)),
    ?assertMatch([#{detail := <<"took down 4 nodes: \"bad\"">>}],
                 quorate_ct:await(finding, fun() ->
                     Found = findings(sandbox_quarantined, Config),
                     Found =/= [] andalso {true, Found}
                 end)),
    ?assert(is_logged("level=error event=sandbox_quarantined id=\"bad\"", Config)),
    ?assertEqual({error, {start_failed, quarantined}},
                 quorate_ct:call(Left, quorate, call, [<<"bad">>, get])),
    Counts = fun() -> lists:usort([quorate:call(Id, get, 50000) || Id <- Ids]) end,
    ?assertEqual([{ok, 0}], quorate_ct:call(Left, erlang, apply, [Counts, []], infinity)),
    %% Released too early, it takes down one more node.
    ok = quorate_ct:call(Left, quorate, retry_sandbox, [<<"bad">>]),
    [Last | _] = replace_until_quarantined(Workers, Config),
    ?assertEqual(5, filelib:file_size(File)),
    ok = file:delete(File),
    ok = quorate_ct:call(Last, quorate, retry_sandbox, [<<"bad">>]),
    ?assertEqual({ok, 13}, quorate_ct:call(Last, quorate, call, [<<"bad">>, get, 50000])).

replace_until_quarantined(Workers, Config) ->
    ct_node_killer:replace_until(fun(Status) -> Status =:= {failed, quarantined} end, <<"bad">>,
                                 Workers, ?CAPACITY, Config).

%% Children

start_crashing(File, _) ->
    ok = file:write_file(File, io_lib:format("~b.~n", [os:system_time(millisecond)]), [append]),
    {ok, spawn_link(erlang, exit, [no_luck])}.

start_in_vain(_, _) ->
    {error, outdated}.

%% Helpers

all_sandboxes(Function) ->
    [ok = sys:Function(Sandbox) || #{sandbox := Sandbox} <- quorate_node_table:list()].

fill(W, Count, Options) ->
    Ids = [<<"n", (integer_to_binary(N))/binary>> || N <- lists:seq(1, Count)],
    Create = fun(Id) ->
        {ok, _} = quorate:create_sandbox(Id, ct_counter:spec(), Options#{timeout => 20000})
    end,
    Shares = maps:values(maps:groups_from_list(fun(Id) -> erlang:phash2(Id, ?CREATORS) end, Ids)),
    _ = quorate_ct:on(W, fun() ->
        Creators = [spawn_monitor(lists, foreach, [Create, Share]) || Share <- Shares],
        [receive {'DOWN', Ref, process, _, Why} -> normal = Why end || {_, Ref} <- Creators]
    end),
    Ids.

save(W, Id, Value) ->
    {ok, #{epoch := Epoch}} = quorate_ct:call(W, quorate, sandbox, [Id]),
    quorate_ct:call(W, quorate, replicate_state, [Id, Epoch, Value]).

file_of(Name, Config) ->
    filename:join(maps:get(work, ?config(context, Config)), Name).

findings(Check, Config) ->
    Report = quorate_ct:ask(?config(client, Config), hd(?config(members, Config)),
                            {health_checker, perform_health_check}, []),
    [Finding || #{name := C} = Finding <- maps:get(findings, Report), C =:= Check].

is_logged(Pattern, Config) ->
    lists:any(fun(M) -> re:run(quorate_ct:log_of(?config(context, Config), M), Pattern) =/= nomatch
              end, ?config(members, Config)).
