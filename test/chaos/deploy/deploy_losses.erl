%% SPDX-License-Identifier: Apache-2.0
%% Rolling deployments of six pods, two in each zone or on each host. Each replacement must keep
%% votes and replicas spread, and a zone or host is lost between two replacements.
-module(deploy_losses).

-export([all/0, run/2]).

-import(deploy_platform, [pods/1, add_at/2, remove/2, restart/2, await_ready/1, await_whole/1,
                          pick/1, shuffle/1]).

-define(PODS, 6).
-define(CALLS_MAX, 20).
-define(CALL_MS, 30000).
-define(LOSS_DELAY_MS, 500).

-spec all() -> [atom()].
all() ->
    [zone, host].

-spec run(zone | host, deploy_platform:platform()) -> deploy_platform:platform().
run(Level, Platform) ->
    Places = [deploy_platform:place(Level, N) || N <- lists:seq(1, ?PODS)],
    Arranged = arrange(Places, pods(Platform), Platform),
    ok = forget_zones(Level, Arranged),
    Six = await_spread(Arranged),
    Deployments = list_to_integer(os:getenv("DEPLOYMENTS", "1")),
    {Verdicts, Deployed} = lists:mapfoldl(fun(_, P) -> deploy(Level, P) end, Six,
                                          lists:seq(1, Deployments)),
    Unspread = [Verdict || Verdict <- lists:append(Verdicts), Verdict =/= true],
    chaos_log:say("after ~b of ~b replacements a ~s had most votes, or most replicas of a state",
                  [length(Unspread), Deployments * ?PODS, Level]),
    case Unspread of
        [] -> Deployed;
        [First | _] -> throw(First)
    end.

%% Internals

%% Starts a pod for each place that has none, and replaces the pods that are elsewhere.
arrange([], [], Platform) ->
    Platform;
arrange([Place | Places], [], Platform) ->
    arrange(Places, [], await_ready(add_at(Place, Platform)));
arrange(Places, [#{place := Own} = Pod | Pods], Platform) ->
    case lists:member(Own, Places) of
        true ->
            arrange(Places -- [Own], Pods, Platform);
        false ->
            [Place | _] = Places -- [Taken || #{place := Taken} <- Pods],
            arrange(Places -- [Place], Pods, remove([Pod], await_ready(add_at(Place, Platform))))
    end.

%% A pod without a zone inherits the label of an earlier pod of its name, and zones outrank hosts.
forget_zones(zone, _) ->
    ok;
forget_zones(host, Platform) ->
    [Pod | _] = pods(Platform),
    lists:foreach(fun(#{name := Worker}) ->
        ok = deploy_pod:call(Pod, quorate, label_worker, [Worker, #{}])
    end, deploy_pod:call(Pod, quorate, workers, [])).

%% Returns is_spread/1 of each replacement. Pods restart after the loss, so disks identify them.
deploy(Level, Platform) ->
    {Before, After} = lists:split(rand:uniform(?PODS - 1),
                                  shuffle([Disk || #{disk := Disk} <- pods(Platform)])),
    {Early, Halfway} = lists:mapfoldl(fun replace/2, Platform, Before),
    {Late, Deployed} = lists:mapfoldl(fun replace/2, lose(Level, Halfway), After),
    {Early ++ Late, Deployed}.

replace(Disk, Platform) ->
    [#{place := Place} = Old] = [Pod || Pod <- pods(Platform), map_get(disk, Pod) =:= Disk],
    Replaced = remove([Old], await_ready(add_at(Place, Platform))),
    Verdict = is_spread(Replaced),
    chaos_log:event("~s is replaced; spread: ~0p", [Disk, Verdict]),
    {Verdict, Replaced}.

%% All keys must answer without the lost pods, which then return on their disks.
lose(Level, #{states := States} = Platform) ->
    ok = timer:sleep(rand:uniform(?LOSS_DELAY_MS)),
    #{place := Place} = pick(pods(Platform)),
    {[_, _] = Lost, [Left | _]} =
        lists:partition(fun(Pod) -> map_get(place, Pod) =:= Place end, pods(Platform)),
    lists:foreach(fun(Pod) -> ok = deploy_pod:signal(Pod, all, "STOP") end, Lost),
    Killed = lists:foldl(fun deploy_platform:kill/2, Platform, Lost),
    {ReadUs, Answers} = timer:tc(deploy_pod, call, [Left, deploy_app, read_all, [States]]),
    States = length(Answers),
    chaos_log:say("all keys have answered ~b ms after the loss of a ~s", [ReadUs div 1000, Level]),
    await_spread(await_ready(restart(Lost, Killed))).

%% The votes are counted here; only the members know where the replicas are.
is_spread(Platform) ->
    [Pod | _] = Pods = pods(Platform),
    Voters = [atom_to_list(Name) || #{standing := voter, name := Name}
                                        <- deploy_pod:call(Pod, quorate, members, [])],
    Places = [Name || #{node := Node, place := {_, Name}} <- Pods,
                      lists:member(lists:concat(["quorate-", Node]), Voters)],
    #{failover := Rows} = deploy_pod:call(Pod, quorate, capacity, []),
    Fatal = [Name || #{majority := false, name := Name} <- Rows],
    {length(lists:usort(Places)), Fatal} =:= {3, []}
        orelse {not_spread, #{voters_in => Places, fatal => Fatal}}.

%% No call may fail while votes and replicas move.
await_spread(#{states := States} = Platform) ->
    [Pod | _] = pods(await_whole(Platform)),
    {Us, ok} = timer:tc(deploy_platform, await, [fun() ->
        lists:foreach(fun(_) -> write(Pod, rand:uniform(States)) end, lists:seq(1, ?CALLS_MAX)),
        is_spread(Platform)
    end]),
    chaos_log:say("spread after ~b ms", [Us div 1000]),
    %% A state that is still moving needs a majority of its former replicas.
    await_whole(Platform).

write(Pod, N) ->
    case deploy_pod:call(Pod, quorate, call, [deploy_counter:id(N), add, ?CALL_MS]) of
        {ok, Count} when is_integer(Count) -> ok;
        Failure -> throw({call_failed, N, Failure})
    end.
