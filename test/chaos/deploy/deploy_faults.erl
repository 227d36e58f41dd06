%% SPDX-License-Identifier: Apache-2.0
%% Faults between two deployments. Each strikes one of three pods, and is over when it returns.
-module(deploy_faults).

-export([all/0, run/2]).

-import(deploy_platform, [pods/1, add/2, restart/2, hide/2, kill/2, pick/1, shuffle/1]).

-spec all() -> [atom()].
all() ->
    [crash, member_crash, pause, partition, packet_loss, empty_disk].

-spec run(atom(), deploy_platform:platform()) -> deploy_platform:platform().
run(crash, Platform) ->
    Pod = pick(pods(Platform)),
    element(2, restart([Pod], kill(Pod, Platform)));
run(member_crash, Platform) ->
    ok = deploy_pod:signal(pick(pods(Platform)), member, "KILL"),
    Platform;
%% Shorter than a lease: after a longer pause of a whole pod, its sandboxes may act for a moment.
run(pause, Platform) ->
    Pod = pick(pods(Platform)),
    ok = deploy_pod:signal(Pod, all, "STOP"),
    ok = timer:sleep(rand:uniform(1000)),
    ok = deploy_pod:signal(Pod, all, "CONT"),
    Platform;
run(partition, Platform) ->
    [Cut | Others] = [Host || #{host := Host} <- shuffle(pods(Platform))],
    for_a_while(test_net:drop_all([Pair || Other <- Others, Pair <- [{Cut, Other}, {Other, Cut}]]),
                Platform);
run(packet_loss, Platform) ->
    #{host := Host} = pick(pods(Platform)),
    for_a_while([test_net:from(Host), " numgen random mod 100 < 20 drop; "], Platform);
%% A pod returns under its name with an empty disk, and bootstraps before it is discovered. The
%% other nodes know that name, and ask it when their own members crash.
run(empty_disk, Platform) ->
    [#{node := Node} = Lost | Others] = shuffle(pods(Platform)),
    {[New], Hidden} = add(1, hide([Node], kill(Lost, undiscovered(Others, Platform)))),
    _ = lists:keymember("QUORATE_FOUND", 1, maps:get(env, Platform))
        orelse deploy_platform:await_ready({[New], Hidden}),
    %% A member restarts at once after its first crash, too soon for most calls to notice.
    lists:foreach(fun(_) ->
        lists:foreach(fun(Pod) -> ok = deploy_pod:signal(Pod, member, "KILL") end, Others),
        ok = timer:sleep(400)
    end, lists:seq(1, 5)),
    ok = timer:sleep(3000),
    [true = deploy_pod:call(New, erlang, set_cookie, [Peer, erlang:get_cookie()])
     || #{node := Peer} <- Others],
    ok = join(New, hd(Others)),
    hide([], maps:merge(Hidden, maps:with([settings, env], Platform))).

%% Internals

%% The peers would connect to the new node as soon as they call a process that the former node of
%% this name had. Other cookies prevent that; its member accepts them.
undiscovered(Peers, #{settings := Settings, env := Env} = Platform) ->
    Flags = lists:concat([lists:concat([" -setcookie ", Peer, " other"])
                          || #{node := Peer} <- Peers]),
    Platform#{settings := lists:keystore(bootstrap_wait, 1, Settings, {bootstrap_wait, 0}),
              env := [{"ERL_FLAGS", Flags} | Env]}.

%% Before the pod gets calls, which its own cluster would answer.
join(#{node := Node} = Pod, #{node := Peer} = Established) ->
    deploy_platform:await(fun() ->
        try
            true = deploy_pod:call(Pod, net_kernel, connect_node, [Peer]),
            #{cluster := Cluster} = deploy_pod:call(Established, deploy_app, view, []),
            #{cluster := Cluster, workers := Workers} = deploy_pod:call(Pod, deploy_app, view, []),
            lists:member(Node, Workers) orelse not_a_worker
        catch
            error:Reason -> {not_joined, Reason}
        end
    end).

for_a_while(Rules, #{net := Net} = Platform) ->
    ok = test_net:rules(Net, Rules),
    ok = timer:sleep(1000 + rand:uniform(6000)),
    ok = test_net:rules(Net, []),
    Platform.
