%% SPDX-License-Identifier: Apache-2.0
%% Workers with many processes lose their lease. They need CPU time within their stop budget, so
%% this suite runs alone. bench_crowd has the large forms.
-module(crowd_fencing_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_crowd, [members/3, worker/5, call/4, await/1]).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [a_cut_off_worker_stops_before_the_next_owner_starts, a_lost_majority_kills_no_node].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(crowd)} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

%% Nobody kills or halts the worker, so only the speed of its fence prevents two owners. A worker
%% without enough CPU time overruns its budget; by default it then halts (many_sandboxes_SUITE).
a_cut_off_worker_stops_before_the_next_owner_starts(Config) ->
    [#{node := Node}] = Members = members(["q1"], ["--on-hung-worker", "report"], Config),
    Old = worker("old", Members, #{}, [], Config),
    File = filename:join(?config(priv_dir, Config), "writes"),
    {ok, _} = call(Old, quorate, create_sandbox, [w, test_crowd:writer(File), #{priority => 9}]),
    ok = call(Old, test_crowd, create, ["s", 10000, #{}]),
    ok = call(Old, quorate, pause_moves, [600000]),
    _ = worker("new", Members, #{sandboxes => 1}, [], Config),
    ok = call(Old, test_crowd, cut, [[Node]]),
    await(fun() -> length(test_crowd:epochs(File)) =:= 2 end),
    await(fun() -> call(Old, quorate_node_table, list, []) =:= [] end),
    ?assertWithin(0, test_crowd:overlap(File)).

%% With a short base budget, which this worker would overrun.
a_lost_majority_kills_no_node(Config) ->
    [Own | Others] = Members = members(["q1", "q2", "q3"], ["--stop-budget-ms", "50"], Config),
    Worker = worker("w", Members, #{}, [], Config),
    _ = call(Worker, test_crowd, spawn_idle, [100000]),
    ok = call(Worker, test_crowd, create, ["s", 2000, #{}]),
    lists:foreach(fun(M) -> quorate_ct:kill_member(?config(context, Config), M) end, Others),
    await(fun() -> call(Worker, quorate_node_table, list, []) =:= [] end),
    ?assertMatch(#{workers_hung := 0}, quorate_ct:ask(Worker, Own, {quorate, status}, [])).
