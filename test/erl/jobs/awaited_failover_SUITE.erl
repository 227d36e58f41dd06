%% SPDX-License-Identifier: Apache-2.0
%% Calls with `await' while their servers change nodes, clusters and releases.
-module(awaited_failover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_await, [start/2, finish/3, begun/1, id/1]).
-import(ct_server, [result/1]).
-import(quorate_ct, [on/2]).

-define(KEYS, lists:seq(1, 100)).
-define(JOBS, lists:seq(1, 10)).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [a_stop_a_crash_and_a_move, takeovers, eviction, a_canary_stays_healthy, an_old_worker].

init_per_testcase(takeovers, Config) -> ct_database:open(?MODULE, Config);
init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(takeovers, Config) -> _ = ct_takeover:clean_up(Config), ct_database:close(Config);
end_per_testcase(_, Config) -> ct_cluster:stop(Config).

a_stop_a_crash_and_a_move(Config) ->
    [Stopped, Killed, Caller] = workers([node(Name, Config) || Name <- ["a", "b", "c"]], Config),
    ok = quorate_ct:call(Caller, quorate, cordon, [map_get(node, Caller)]),
    Crowd = crowd(Caller),
    ?assertEqual(lists:sort([Name || #{node := Name} <- [Stopped, Killed]]), owners(Caller)),
    ok = quorate_ct:call(Stopped, application, stop, [quorate]),
    ?assertEqual([map_get(node, Killed)], owners(Caller)),
    ok = quorate_ct:call(Caller, quorate, uncordon, [map_get(node, Caller)]),
    on(Caller, fun() -> [move(Key, Caller) || Key <- [1, 2, 3]] end),
    ok = quorate_ct:kill_node(?config(context, Config), Killed),
    check_results(Crowd, Caller).

%% The callers' node takes over from itself, and later from another node that was killed after it
%% had ended some jobs.
takeovers(Config) ->
    Node = ct_takeover:start(Config, []),
    Crowd = crowd(Node),
    _ = ct_takeover:deploy(Config, Node),
    Other = ct_takeover:boot(Config),
    ok = ct_database:stop(Node),
    _ = ct_takeover:await_serving(Config, ct_takeover:run(Other, [])),
    on(Other, fun() -> [finish(1, Job, {reply, {1, Job}}) || Job <- ?JOBS] end),
    ok = ct_takeover:kill(Config, Other),
    Empty = [{data_dir, ct_database:path(Config, "empty")}],
    check_results(Crowd, ct_takeover:await_serving(Config, ct_takeover:run(Node, Empty))).

eviction(Config) ->
    Node = ct_nodes:run_application(node("a", Config), [{settings, #{sleeping_max => 0}}]),
    true = quorate_ct:on(Node, fun ct_await:await_version/0),
    on(Node, fun() ->
        {Pid, Caller} = spawn_monitor(fun() ->
            exit({result, ct_await:call(1, {run, job, []}, #{await => true})})
        end),
        ct_await:await_jobs(1, [awaiting]),
        true = erlang:suspend_process(Pid),
        ct_await:kill(1),
        evict(1),
        finish(1, job, {reply, receipt}),
        ct_await:await_jobs(1, []),
        evict(1),
        true = erlang:resume_process(Pid),
        ?assertEqual({ok, receipt}, result(Caller))
    end).

evict(Key) ->
    ct_await:sleep(Key),
    ?awaitMatch(#{sandboxes_evicted := 1}, quorate:status()).

%% The attempts of a waiting caller time out, which is no failure of the new release.
a_canary_stays_healthy(Config) ->
    Install = fun(Vsn) ->
        Node = node("v" ++ Vsn, Config),
        ok = quorate_ct:call(Node, test_release, install,
                             [#{shop => #{vsn => Vsn, schema => 1, modules => [ct_await]}}]),
        ok = quorate_ct:call(Node, ct_await, configure, [#{app => shop}]),
        Node
    end,
    [Old] = workers([Install("1")], Config),
    on(Old, fun() -> [{ok, rang} = ct_await:call(Key, {remind, 1}) || Key <- ?KEYS] end),
    #{node := New} = quorate_ct:attach(Install("2"), get(members), #{}),
    ?awaitMatch({ok, _}, quorate_ct:call(Old, quorate_deployment, start,
                                         [shop, #{canary => 100, min_healthy_time => 0}])),
    Status = fun() -> quorate_ct:call(Old, quorate_deployment, await, [shop, 50000]) end,
    ?assertMatch({ok, #{status := healthy}}, Status()),
    Crowd = crowd(Old),
    timer:sleep(10000),
    ?assertMatch({ok, #{status := healthy}}, Status()),
    ?assertEqual([New], owners(Old)),
    check_results(Crowd, Old).

%% A worker of the last release continues with what this release has stored.
an_old_worker(Config) ->
    Ebin = #{ebin => upgrade_release:ebin()},
    [New, Old] = workers([node("new", Config),
                          quorate_ct:node(?config(context, Config), "old", Ebin)], Config),
    on(New, fun() ->
        Again = fun(Id) -> ct_await:run(1, {reply, again}, #{request_id => Id}) end,
        {ok, first} = ct_await:run(1, {reply, first}, #{}),
        move(1, Old),
        ?assertEqual({ok, old}, ct_await:run(1, {reply, old}, #{})),
        Begun = start(1, #{}),
        move(1, New),
        finish(1, job, {reply, new}),
        ?assertEqual({ok, new}, result(Begun)),
        Lost = start(1, #{request_id => x}),
        move(1, Old),
        {ok, 4} = ct_await:call(1, begun, #{request_id => true}),
        move(1, New),
        finish(1, job, {reply, back}),
        ?assertEqual({ok, back}, result(Lost)),
        move(1, Old),
        ?assertEqual({ok, back}, Again(x)),
        ok = quorate_server:delete({ct_await, 1}, 30000),
        {ok, again} = Again(y),
        move(1, New),
        ?assertEqual({error, reply_lost}, Again(x))
    end).

node(Name, Config) -> quorate_ct:node(?config(context, Config), Name).

workers(Nodes, Config) ->
    [Member] = Members = quorate_ct:members(?config(context, Config), ["q"]),
    _ = put(members, Members),
    [quorate_ct:await_worker(quorate_ct:attach(Node, Members, #{}), Member, Node) || Node <- Nodes],
    true = ct_backup:await_version(hd(Nodes), Members),
    Nodes.

move(Key, #{node := Node}) ->
    ?awaitMatch({_, Node}, {quorate:move_sandbox(id(Key), Node), node(ct_await:pid(Key))}).

owners(Node) -> on(Node, fun() -> lists:usort([node(ct_await:pid(Key)) || Key <- ?KEYS]) end).

%% Starts 1,000 callers, and returns the process that collects their results.
crowd(Node) ->
    on(Node, fun() ->
        Crowd = spawn(fun() ->
            Results = ct_server:results([ct_await:ask(Key, Job, #{timeout => infinity})
                                         || Key <- ?KEYS, Job <- ?JOBS]),
            receive {results, To} -> To ! {self(), Results} end
        end),
        [ct_await:await_jobs(Key, [awaiting || _ <- ?JOBS]) || Key <- ?KEYS],
        Crowd
    end).

check_results(Crowd, Node) ->
    on(Node, fun() ->
        [ct_await:act(Key, [{signal, Job, go, {reply, {Key, Job}}} || Job <- ?JOBS])
         || Key <- ?KEYS],
        Crowd ! {results, self()},
        Pairs = lists:zip([{ok, {Key, Job}} || Key <- ?KEYS, Job <- ?JOBS],
                          receive {Crowd, Results} -> Results end),
        ?assertEqual([], [Pair || {Wanted, Got} = Pair <- Pairs, Got =/= Wanted]),
        ?assertEqual([length(?JOBS)], lists:usort([begun(Key) || Key <- ?KEYS]))
    end).
