%% SPDX-License-Identifier: Apache-2.0
%% The orderings in which platforms start and stop pods. Each begins and ends with three pods.
-module(deploy_orderings).

-export([all/0, run/2]).

-import(deploy_platform, [pods/1, add/2, add/3, restart/2, terminate/2, remove/2, reap/2,
                          scale/2, await_ready/1, await_whole/1, shuffle/1, pick/1]).

-define(SLOW_MS, 10000).
-define(HANDOVER_MS, 600).

-spec all() -> [atom()].
all() ->
    [rolling, blue_green, one_container, stateful_set, scale, scale_to_zero, visitors,
     slow_shutdown, sigkill, crash_in_handover, large_blue_green, large_to_zero,
     overlapping, new_basename].

-spec run(atom(), deploy_platform:platform()) -> deploy_platform:platform().
%% With a surge of one: the next pod starts while an old pod terminates.
run(rolling, Platform) ->
    reap([0], roll(shuffle(pods(Platform)), Platform));
%% The same, with times. The disk of an old pod is deleted when it exits.
run(overlapping, Platform) ->
    {Watchers, Rolled} = lists:mapfoldl(fun(Old, P) ->
        {Us, Ready} = timer:tc(fun() -> await_ready(add(1, P)) end),
        chaos_log:say("a new pod is ready after ~b ms", [Us div 1000]),
        Leaving = terminate([Old], Ready),
        {erpc:send_request(node(), fun() -> watch_exit(Old) end), Leaving}
    end, Platform, shuffle(pods(Platform))),
    lists:foreach(fun erpc:receive_response/1, Watchers),
    reap([0], Rolled);
run(blue_green, Platform) ->
    remove(pods(Platform), await_ready(add(length(pods(Platform)), Platform)));
%% The members of two new pods crash while the old pods hand over.
run(crash_in_handover, Platform) ->
    {New, Both} = add(3, Platform),
    Leaving = terminate(pods(Platform), await_ready({New, Both})),
    ok = timer:sleep(rand:uniform(?HANDOVER_MS)),
    lists:foreach(fun(Pod) -> ok = deploy_pod:signal(Pod, member, "KILL") end, tl(shuffle(New))),
    reap([0], Leaving);
run(large_blue_green, Platform) ->
    with_most_pods(blue_green, Platform);
run(large_to_zero, Platform) ->
    with_most_pods(scale_to_zero, Platform);
run(one_container, Platform) ->
    One = await_whole(scale(1, Platform)),
    scale(3, await_whole(remove(pods(One), await_ready(add(1, One)))));
%% Pods keep their names and volumes. An update restarts them in turn, and then two restart at once.
run(stateful_set, Platform) ->
    Updated = lists:foldl(fun(Pod, P) -> await_ready(restart([Pod], remove([Pod], P))) end,
                          Platform, lists:reverse(pods(Platform))),
    Two = tl(shuffle(pods(Updated))),
    await_ready(restart(Two, remove(Two, Updated)));
run(scale, #{nodes := Most} = Platform) ->
    lists:foldl(fun(Count, P) -> await_whole(scale(Count, P)) end, Platform, [Most, 3, 1, 3]);
%% Pods stop together or in turn, and start in parallel on their volumes.
run(scale_to_zero, Platform) ->
    Pods = pods(Platform),
    Zero = case pick([together, in_turn]) of
               together -> remove(Pods, Platform);
               in_turn -> lists:foldl(fun(Pod, P) -> remove([Pod], P) end, Platform, shuffle(Pods))
           end,
    await_ready(restart(shuffle(Pods), Zero));
%% A console that stops gracefully, and two runners that are killed, beside a single pod.
run(visitors, Platform) ->
    {Console, Visited} = add(1, await_whole(scale(1, Platform))),
    Left = remove(Console, await_ready({Console, Visited})),
    {Runners, Busy} = add(2, [{vote, false}], Left),
    _ = await_ready({Runners, Busy}),
    ok = timer:sleep(rand:uniform(3000)),
    scale(3, await_whole(lists:foldl(fun deploy_platform:kill/2, Busy, Runners)));
%% Each release has another basename, so only `peers' leads a new pod to the old pods.
run(new_basename, #{env := Env, settings := Settings} = Platform) ->
    Phoenix = [{"DNS_CLUSTER_QUERY", "app-nodes"} | lists:keydelete("QUORATE_FOUND", 1, Env)],
    Second = run(rolling, Platform#{env := [{"RELEASE_NAME", "app-3f9c2e1"} | Phoenix],
                                    settings := lists:keydelete(bootstrap_wait, 1, Settings)}),
    (run(blue_green, (await_whole(Second))#{env := Phoenix}))#{env := Env, settings := Settings};
run(slow_shutdown, Platform) ->
    ok = set_stop_ms(?SLOW_MS, Platform),
    run(rolling, Platform);
%% The application never finishes its stop.
run(sigkill, Platform) ->
    ok = set_stop_ms(infinity, Platform),
    reap([killed], roll(shuffle(pods(Platform)), Platform)).

%% Internals

with_most_pods(Ordering, #{nodes := Most} = Platform) ->
    scale(3, await_whole(run(Ordering, await_whole(scale(Most, Platform))))).

roll(Old, Platform) ->
    lists:foldl(fun(Pod, P) -> terminate([Pod], await_ready(add(1, P))) end, Platform, Old).

watch_exit(#{disk := Disk} = Pod) ->
    {Us, Status} = timer:tc(fun() -> deploy_pod:await_exit(Pod) end),
    chaos_log:say("an old pod exits with ~p, ~b ms after SIGTERM", [Status, Us div 1000]),
    ok = file:del_dir_r(filename:join(os:getenv("DEPLOY_WORK"), Disk)).

set_stop_ms(Ms, Platform) ->
    lists:foreach(fun(Pod) -> ok = deploy_pod:call(Pod, deploy_app, set_stop_ms, [Ms]) end,
                  pods(Platform)).
