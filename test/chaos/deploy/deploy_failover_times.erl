%% SPDX-License-Identifier: Apache-2.0
%% `make chaos DEPLOY=1 FAILOVER=targets NODES=N': how long it takes with `postgres_failover' until
%% each key has acknowledged a write again. Lost hosts stay in `peers', and drop all packets.
-module(deploy_failover_times).

-export([run/1]).

-import(deploy_platform, [pods/1, add/2, remove/2, await/1, await_whole/1]).
-import(deploy_failover, [by_rank/1, cut/3]).

-spec run(map()) -> ok.
run(Options) ->
    Nodes = deploy:number("NODES", 2),
    Settings = case Nodes of
                   3 -> [{cluster_size, 3}]; % the first loss is under the default `adopt_after'
                   _ -> [{adopt_after, 5000}]
               end,
    deploy_failover:finish(measure(Nodes, deploy_failover:start(Nodes, Settings, Options))).

%% Internals

measure(1, #{database := Database} = Platform) ->
    {Next, Replaced} = replace(Platform),
    ok = deploy_database:interrupt(Database, 1000 * deploy:number("OUTAGE", 60)),
    time("the database is back after an outage", 10, Next, Replaced),
    [] = [Id || #{id := Id, status := failed} <- deploy_pod:call(Next, quorate, sandboxes, [])],
    await_whole(Replaced);
measure(2, Platform) ->
    lists:foldl(fun(Step, Before) -> await_whole(Step(by_rank(Before), Before)) end, Platform, [
        fun([Voter, Other], P) ->
            ok = cut([], [Other], P),
            time("two nodes are cut from each other", 10, Voter, P),
            ok = cut([], [], P),
            P
        end,
        fun([Voter, Other], P) ->
            ok = cut([Voter], [], P),
            time("the only voter has lost the database", 10, [Other, Voter], P),
            ok = cut([], [], P),
            P
        end,
        fun([Voter, Other], P) -> lose("the standby of two nodes is lost", [Other], Voter, P) end,
        fun([Voter, Other], P) -> lose("the voter of two nodes is lost", [Voter], Other, P) end]);
measure(3, #{settings := Settings} = Platform) ->
    [#{node := Lost} = Leader, Other, _] = by_rank(Platform),
    Before = deploy_ledger:starts(),
    Two = deploy_platform:silence(Leader, Platform),
    time("the leader of three is lost", 6, Other, Two),
    Owners = maps:from_list(Before),
    case [Id || {Id, _} <- deploy_ledger:starts() -- Before, map_get(Id, Owners) =/= Lost] of
        [] -> chaos_log:say("no sandbox on another node has stopped", []);
        Ids -> throw({restarted_on_other_nodes, Ids})
    end,
    Stopped = remove(pods(Two), Two#{settings := [{adopt_after, 5000} | Settings]}),
    Quick = await_whole(element(2, add(3, Stopped))),
    await_wait_below(7000, Quick),
    [First, Second, Third] = by_rank(Quick),
    Whole = await_whole(lose("two of three are lost", [First, Second], Third, Quick)),
    Single = lists:foldl(fun(Pod, P) -> await_whole(remove([Pod], P)) end, Whole, tl(pods(Whole))),
    await_whole(element(2, replace(Single))).

replace(Platform) ->
    [#{host := Host} = Pod] = pods(Platform),
    {[Next], Replaced} = add(1, deploy_platform:silence_host(Host, remove([Pod], Platform))),
    await_boot(Next),
    time("a single node has stopped, and the next has booted", 2, Next, Replaced),
    {Next, Replaced}.

await_wait_below(Ms, #{database := Database}) ->
    await(fun() ->
        Sql = "SELECT max(wait_ms) FROM quorate.terms JOIN quorate.clusters USING (key) "
              "WHERE states > 0",
        binary_to_integer(deploy_database:sql(Database, Sql)) < Ms orelse still_long
    end).

lose(What, Lost, Survivor, Platform) ->
    Since = now_ms(),
    Smaller = lists:foldl(fun deploy_platform:silence/2, Platform, Lost),
    time(What, 10, Survivor, Smaller, Since),
    element(2, add(length(Lost), Smaller)).

await_boot(Pod) ->
    true = test_cluster:await("the boot", fun() ->
        try deploy_pod:call(Pod, application, which_applications, []) of
            Running -> lists:keymember(deploy_app, 1, Running)
        catch
            error:{erpc, noconnection} -> false
        end
    end, 60000),
    ok.

time(What, TargetS, Pods, Platform) ->
    time(What, TargetS, Pods, Platform, now_ms()).

time(What, TargetS, #{} = Pod, Platform, Since) ->
    time(What, TargetS, [Pod], Platform, Since);
time(What, TargetS, Pods, #{states := States}, Since) ->
    _ = [deploy_pod:call(Pod, deploy_app, write_all, [States]) || Pod <- Pods],
    chaos_log:say("~s: all keys answer after ~.1f s (target ~b s)",
                  [What, (now_ms() - Since) / 1000, TargetS]).

now_ms() -> erlang:monotonic_time(millisecond).
