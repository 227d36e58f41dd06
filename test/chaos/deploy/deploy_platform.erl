%% SPDX-License-Identifier: Apache-2.0
%% The platform: starts and stops pods, lists them in the service, and checks the cluster.
-module(deploy_platform).

-export([new/1, pods/1, add/2, add/3, add_at/2, place/2, restart/2, publish/1, hide/2, terminate/2,
         remove/2, reap/2, kill/2, await/1, await_ready/1, await_whole/1, scale/2, shuffle/1,
         pick/1, silence/2, silence_host/2]).

-export_type([platform/0, place/0]).

%% The variable that tells a pod its zone or its machine.
-type place() :: {string(), string()}.
-type platform() :: #{pods := [deploy_pod:pod()],      % that are to run, the oldest first
                      leaving := [deploy_pod:pod()],   % that have got SIGTERM
                      hidden := [node()],              % that the service doesn't list
                      free := [test_net:host()],       % the longest unused first
                      disks := non_neg_integer(), states := non_neg_integer(),
                      settings := [{atom(), term()}], env := [{string(), string()}], _ => _}.

-define(LOOK_MS, 300).
-define(VOTERS, 3).

-spec new(map()) -> platform().
new(#{hosts := Hosts} = Options) ->
    publish(Options#{pods => [], leaving => [], hidden => [], free => Hosts, disks => 0}).

-spec pods(platform()) -> [deploy_pod:pod()].
pods(#{pods := Pods}) -> Pods.

%% Starts pods with empty disks. Addresses are reused, and so are node names.
-spec add(non_neg_integer(), platform()) -> {[deploy_pod:pod()], platform()}.
add(Count, Platform) ->
    add(Count, [], Platform).

-spec add(non_neg_integer(), [{atom(), term()}], platform()) -> {[deploy_pod:pod()], platform()}.
add(Count, Extra, #{disks := Disks} = Platform) ->
    start([place(zone, Disks + N) || N <- lists:seq(1, Count)], Extra, Platform).

-spec add_at(place(), platform()) -> {[deploy_pod:pod()], platform()}.
add_at(Place, Platform) ->
    start([Place], [], Platform).

%% Two consecutive pods share a zone or a machine, which is the worst order for three voters. Any
%% six are even.
-spec place(zone | host, pos_integer()) -> place().
place(zone, N) -> {"QUORATE_ZONE", [$a + N div 2 rem 3]};
place(host, N) -> {"QUORATE_HOST_ID", [$x + N div 2 rem 3]}.

%% Starts pods on the hosts and disks that they had.
-spec restart([map()], platform()) -> {[deploy_pod:pod()], platform()}.
restart(Specs, #{pods := Pods, free := Free, settings := Settings, env := Env} = Platform) ->
    New = [begin
               chaos_log:event("start ~s on host ~b", [Disk, Host]),
               deploy_pod:start(Spec#{settings => Extra ++ Settings, env => [Place | Env]})
           end || #{host := Host, disk := Disk, extra := Extra, place := Place} = Spec <- Specs],
    {New, publish(Platform#{pods := Pods ++ New, free := Free -- hosts(New)})}.

%% Writes the addresses of the headless service, atomically.
-spec publish(platform()) -> platform().
publish(#{pods := Pods, hidden := Hidden} = Platform) ->
    Path = filename:join(os:getenv("DEPLOY_WORK"), "service"),
    ok = file:write_file(Path ++ ".new", term_to_binary(names(Pods) -- Hidden)),
    ok = file:rename(Path ++ ".new", Path),
    Hosts = hosts(Pods) ++ maps:get(silent, Platform, []),
    ok = test_dns:put("app-nodes.svc.test", [test_net:address(Host) || Host <- Hosts]),
    Platform.

%% The host of this pod vanishes: it drops all packets, and stays in DNS.
-spec silence(deploy_pod:pod(), platform()) -> platform().
silence(#{host := Host} = Pod, #{net := Net} = Platform) ->
    ok = test_net:link(Net, Host, down),
    silence_host(Host, kill(Pod, Platform)).

%% The same for a host without a pod.
-spec silence_host(test_net:host(), platform()) -> platform().
silence_host(Host, #{net := Net, free := Free} = Platform) ->
    ok = test_net:link(Net, Host, down),
    publish(Platform#{free := Free -- [Host], silent => [Host | maps:get(silent, Platform, [])]}).

%% Pods of these names are neither discovered nor called.
-spec hide([node()], platform()) -> platform().
hide(Nodes, Platform) -> publish(Platform#{hidden := Nodes}).

%% Sends SIGTERM, and doesn't wait.
-spec terminate([deploy_pod:pod()], platform()) -> platform().
terminate(Old, #{pods := Pods, leaving := Leaving} = Platform) ->
    lists:foreach(fun(#{disk := Disk} = Pod) ->
        chaos_log:event("SIGTERM to ~s", [Disk]),
        ok = deploy_pod:terminate(Pod)
    end, Old),
    publish(Platform#{pods := Pods -- Old, leaving := Leaving ++ Old}).

%% Waits for all terminating pods, which must exit with one of these statuses.
-spec reap([non_neg_integer() | killed], platform()) -> platform().
reap(Allowed, #{leaving := Leaving, free := Free} = Platform) ->
    lists:foreach(fun(#{disk := Disk} = Pod) ->
        Status = deploy_pod:await_exit(Pod),
        chaos_log:event("~s has exited: ~p", [Disk, Status]),
        lists:member(Status, Allowed) orelse throw({exit_status, Disk, Status})
    end, Leaving),
    Platform#{leaving := [], free := Free ++ hosts(Leaving)}.

-spec remove([deploy_pod:pod()], platform()) -> platform().
remove(Old, Platform) -> reap([0], terminate(Old, Platform)).

-spec kill(deploy_pod:pod(), platform()) -> platform().
kill(#{host := Host, disk := Disk} = Pod, #{pods := Pods, free := Free} = Platform) ->
    chaos_log:event("SIGKILL to ~s", [Disk]),
    ok = deploy_pod:kill(Pod),
    publish(Platform#{pods := Pods -- [Pod], free := [Host | Free]}).

%% Starts or stops the difference at once, as a Deployment does.
-spec scale(pos_integer(), platform()) -> platform().
scale(Count, #{pods := Pods} = Platform) when Count >= length(Pods) ->
    await_ready(add(Count - length(Pods), Platform));
scale(Count, #{pods := Pods, env := Env} = Platform) ->
    case lists:keytake("QUORATE_ON_STOP", 1, Env) of
        %% As the manual says, `keep_size' is removed first, by a rolling restart.
        {value, _, Without} when Count < ?VOTERS ->
            Restart = fun(Pod, P) -> await_whole(element(2, restart([Pod], remove([Pod], P)))) end,
            (scale(Count, lists:foldl(Restart, Platform#{env := Without}, Pods)))#{env := Env};
        _ ->
            remove(lists:nthtail(Count, shuffle(Pods)), Platform)
    end.

-spec await_ready({[deploy_pod:pod()], platform()}) -> platform().
await_ready({Pods, Platform}) ->
    lists:foreach(fun(#{disk := Disk} = Pod) ->
        await(fun() -> deploy_pod:is_ready(Pod) orelse {not_ready, Disk} end),
        chaos_log:event("~s is ready", [Disk])
    end, Pods),
    Platform.

%% All pods are ready workers of one cluster, which has its voters and all replicas. Each sandbox
%% runs once.
-spec await_whole(platform()) -> platform().
await_whole(#{pods := Pods, states := States} = Platform) ->
    _ = await_ready({Pods, Platform}),
    await(fun() ->
        try
            whole(Pods, States)
        catch
            error:Reason -> {no_answer, Reason}
        end
    end),
    Platform.

%% `Check' returns true, or what is missing.
-spec await(fun(() -> true | term())) -> ok.
await(Check) ->
    Seconds = list_to_integer(os:getenv("WAIT", "240")),
    true = test_cluster:await("the platform", fun() ->
        ok = deploy_ledger:verify(),
        ok = timer:sleep(?LOOK_MS),
        Check()
    end, Seconds * 1000),
    ok.

-spec shuffle([Item]) -> [Item].
shuffle(Items) -> [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- Items])].

-spec pick([Item, ...]) -> Item.
pick(Items) -> hd(shuffle(Items)).

%% Internals

start(Places, Extra, #{free := Free, disks := Disks} = Platform) ->
    Count = length(Places),
    Specs = [#{host => Host, disk => lists:concat(["pod", Disks + N]), extra => Extra,
               place => Place}
             || {N, Host, Place} <- lists:zip3(lists:seq(1, Count), lists:sublist(Free, Count),
                                               Places)],
    restart(Specs, Platform#{disks := Disks + Count}).

hosts(Pods) -> [Host || #{host := Host} <- Pods].

names(Pods) -> lists:sort([Node || #{node := Node} <- Pods]).

whole([First | _] = Pods, States) ->
    Views = [deploy_pod:call(Pod, deploy_app, view, []) || Pod <- Pods],
    Owned = lists:append([Ids || #{owned := Ids} <- Views]),
    Voters = [{IsUp, Name} || #{standing := voter, name := Name, up := IsUp}
                                  <- deploy_pod:call(First, quorate, members, [])],
    Replicas = deploy_pod:call(First, quorate_call, repeatable, [quorate, replicas, [], 5000]),
    Seen = #{clusters => length(lists:usort([Cluster || #{cluster := Cluster} <- Views])),
             workers => lists:usort([Workers || #{workers := Workers} <- Views]),
             owners => {length(Owned), length(lists:usort(Owned))},
             voters => [IsUp || {IsUp, _} <- Voters],
             replicas => replicas(Replicas)},
    Wanted = #{clusters => 1, workers => [names(Pods)], owners => {States, States},
               voters => voters(length(Pods), map_get(voters, Seen)), replicas => complete},
    Seen =:= Wanted orelse {not_whole, maps:to_list(Seen) -- maps:to_list(Wanted)}.

%% Two pods have one voter, or are what is left of three.
voters(2, Seen) -> Seen;
voters(Pods, _) -> lists:duplicate(min(?VOTERS, Pods), true).

replicas(Rows) ->
    case [Row || #{states := States, complete := Complete} = Row <- Rows, Complete < States] of
        [] -> complete;
        Incomplete -> Incomplete
    end.
