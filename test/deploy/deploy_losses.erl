%% SPDX-License-Identifier: Apache-2.0
%% The loss of a zone, or of a host with two pods, after a rolling deployment of six pods.
-module(deploy_losses).

-export([all/0, run/2]).

-import(deploy_platform, [pods/1, add/2, remove/2, scale/2, await_ready/1, await_whole/1]).

-define(PODS, 6).
-define(CALLS_MAX, 20).
-define(CALL_MS, 30000).

-spec all() -> [atom()].
all() ->
    [zone, host].

-spec run(zone | host, deploy_platform:platform()) -> deploy_platform:platform().
run(Level, #{states := States} = Platform) ->
    Six = await_whole(scale(?PODS, Platform#{level := Level})),
    Rolled = lists:foldl(fun(Old, P) -> remove([Old], await_ready(add(1, P))) end, Six,
                         deploy_platform:shuffle(pods(Six))),
    [First | _] = Pods = pods(await_whole(Rolled)),
    {SpreadUs, ok} = timer:tc(fun() -> await_spread(First, States) end),
    chaos_log:say("spread ~b ms after the deployment", [SpreadUs div 1000]),
    %% A state that is still moving needs a majority of its former replicas.
    _ = await_whole(Rolled),
    Place = map_get(place, deploy_platform:pick(Pods)),
    {[_, _] = Lost, [Left | _]} =
        lists:partition(fun(Pod) -> map_get(place, Pod) =:= Place end, Pods),
    lists:foreach(fun(Pod) -> ok = deploy_pod:signal(Pod, all, "STOP") end, Lost),
    Killed = lists:foldl(fun deploy_platform:kill/2, Rolled, Lost),
    {ReadUs, Answers} = timer:tc(deploy_pod, call, [Left, deploy_app, read_all, [States]]),
    States = length(Answers),
    chaos_log:say("all keys have answered ~b ms after the loss of a ~s", [ReadUs div 1000, Level]),
    Killed.

%% Internals

%% No call may fail while votes and replicas move.
await_spread(Pod, States) ->
    deploy_platform:await(fun() ->
        lists:foreach(fun(_) -> write(Pod, rand:uniform(States)) end, lists:seq(1, ?CALLS_MAX)),
        #{failover := Rows} = deploy_pod:call(Pod, quorate, capacity, []),
        Fatal = [Name || #{majority := false, name := Name} <- Rows],
        Fatal =:= [] orelse {not_spread, Fatal, deploy_pod:call(Pod, quorate, members, [])}
    end).

write(Pod, N) ->
    case deploy_pod:call(Pod, quorate, call, [deploy_counter:id(N), add, ?CALL_MS]) of
        {ok, Count} when is_integer(Count) -> ok;
        Failure -> throw({call_failed, N, Failure})
    end.
