%% SPDX-License-Identifier: Apache-2.0
%% No crash deletes the state of a tree.
-module(tree_durable_exits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_releases, [await_status/2]).
-import(ct_trees, [on_node/2, create/1, create/2, saved/2, state/1, pid/1, kill/1]).

-include("../ct_trees.hrl").

cases() ->
    [a_supervisor_gives_up, a_linked_supervisor_gives_up, the_restart_limit_is_exceeded,
     a_temporary_root_waits_for_a_call, a_normal_exit_still_deletes, a_root_exits_on_lost_work,
     a_change_keeps_a_paused_timeout, a_linked_service_shuts_down, a_linked_service_ends_no_child,
     a_child_gets_a_shutdown_signal, a_supervisor_fails_to_start, a_deliberate_shutdown_deletes,
     a_stop_on_an_overdue_timer].

a_supervisor_gives_up(Config) -> on_node(Config, fun() ->
    Start = ct_plant:tree([server(a, 0)], #{intensity => 0}),
    [begin
         create(Keys#{start => Start}),
         {ok, 1} = saved(a, add),
         crash(pid(a)),
         ?assertEqual({Keys, 1}, {Keys, state(a)})
     end || Keys <- [#{restart => transient}, #{type => worker}, #{restart => temporary}]]
end).

a_linked_supervisor_gives_up(Config) -> on_node(Config, fun() ->
    {M, F, Args} = ct_plant:tree([ct_plant:named(a, 0)], #{intensity => 0}),
    create(server(root, fun() -> {ok, _} = apply(M, F, Args), 0 end)),
    {ok, 1} = saved([], add),
    crash(whereis(a)),
    ?assertEqual(1, state([]))
end).

the_restart_limit_is_exceeded(Config) -> on_node(Config, fun() ->
    create(#{start => ct_plant:tree([server(a, 0)], #{intensity => 0}), restart => transient},
           #{restarts => #{max => 0}}),
    [begin ?assertEqual({ok, N}, saved(a, add)), crash(pid(a)) end || N <- [1, 2, 3]]
end).

a_temporary_root_waits_for_a_call(Config) -> on_node(Config, fun() ->
    Tick = {timer, 100, tick},
    Spec = (ct_waiter:child({}, [Tick], #{tick => [Tick]}))#{restart => temporary},
    create(Spec),
    [begin
         {ok, ok} = saved([], [{keep, x, {value, N}}, {keep, pid, {apply, erlang, self, []}}]),
         crash(ct_trees:call([], {get, pid})),
         await_status(tree, sleeping),
         timer:sleep(400),
         ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(tree)),
         ?assertMatch({ok, _}, Wake()),
         ?assertEqual(N, ct_trees:call([], {get, x}))
     end || {N, Wake} <- [{1, fun() -> quorate:call(tree, get) end},
                          {2, fun() -> quorate:ensure_sandbox(tree, Spec, #{tree => true}) end}]]
end).

a_normal_exit_still_deletes(Config) -> on_node(Config, fun() ->
    [begin
         create((server(root, 0))#{restart => Restart}),
         _ = saved([], {stop, Reason}),
         await_status(tree, not_found)
     end || Restart <- [transient, temporary], Reason <- [normal, shutdown, {shutdown, over}]]
end).

%% As a `Registry' does when its supervisor restarts it.
a_linked_service_shuts_down(Config) -> on_node(Config, fun() ->
    Self = self(),
    Busy = {do, busy, [{apply, erlang, apply, [ct_trees:barrier(), []]}]},
    Signals = [{false, fun(_, Why) -> exit(whereis(a), Why) end},
               {false, fun(_, Why) -> a ! Busy, exit(ct_trees:reached(), Why) end},
               {true, fun(_, Why) -> exit(whereis(a), Why) end},
               {true, fun erlang:exit/2}],
    [begin
         Spec = ct_waiter:child(a, [{apply, erlang, process_flag, [trap_exit, Traps]}],
                                #{{'EXIT', Self, Reason} => [{exit, Reason}]}),
         create(Spec#{restart => Restart}),
         {ok, ok} = saved([], [{keep, x, {value, N}}]),
         await_exit(fun(Wrapper) -> Signal(Wrapper, Reason) end),
         ?assertEqual({Reason, {ok, N}}, {Reason, saved([], {get, x})})
     end || Restart <- [transient, temporary], Reason <- [shutdown, {shutdown, closed}],
            {N, {Traps, Signal}} <- lists:enumerate(Signals)]
end).

a_child_gets_a_shutdown_signal(Config) -> on_node(Config, fun() ->
    [begin
         create([ct_plant:dynamic(rooms, transient)]),
         [{ok, {ok, _}} = saved(rooms, {start_child, [Name, 0]}) || Name <- [a, b]],
         {ok, ok} = saved(a, {stop, Reason}),
         exit(whereis(b), Reason),
         ?awaitMatch([#{name := b, reason := crashed}], ct_trees:info(set_aside))
     end || Reason <- [shutdown, {shutdown, closed}]]
end).

a_linked_service_ends_no_child(Config) -> on_node(Config, fun() ->
    Start = ct_plant:tree([(server(a, 0))#{restart => transient, significant => true}],
                          #{auto_shutdown => any_significant}),
    create(#{start => Start, restart => transient}),
    {ok, 1} = saved(a, add),
    await_exit(fun(_) -> exit(pid(a), {shutdown, closed}) end),
    ?assertEqual({1, {ok, ok}}, {state(a), saved(a, {stop, {shutdown, over}})}),
    await_status(tree, not_found)
end).

a_supervisor_fails_to_start(Config) -> on_node(Config, fun() ->
    create(server(root, 0)),
    {ok, 1} = saved([], add),
    {M, F, Args} = ct_plant:tree([#{id => a, start => {erlang, exit, [refused]}}]),
    Start = fun(_) -> {error, Reason} = apply(M, F, Args), exit(Reason) end,
    await_exit(fun(Wrapper) -> gen_server:cast(Wrapper, Start) end),
    ?assertEqual(1, state([]))
end).

a_deliberate_shutdown_deletes(Config) -> on_node(Config, fun() ->
    {M, F, Args} = ct_plant:tree([]),
    create(server(root, fun() -> {ok, _} = apply(M, F, Args), 0 end)),
    ?assertEqual({ok, ok}, saved([], {stop, shutdown})),
    await_status(tree, not_found),
    Start = ct_plant:tree([(server(a, 0))#{restart => temporary, significant => true},
                           server(b, 0)], #{auto_shutdown => any_significant, intensity => 0}),
    create(#{start => Start, restart => transient}),
    {ok, 1} = saved(a, add),
    crash(pid(a)),
    await_exit(fun(_) -> gen_server:stop(pid(b)) end), % the supervisor gives up
    ?assertEqual({1, {ok, ok}}, {state(a), saved(a, {stop, normal})}),
    await_status(tree, not_found)
end).

%% The root exits while its tree is still starting.
a_stop_on_an_overdue_timer(Config) -> ct_waits:on_node(Config, fun() ->
    [begin
         Spec = ct_waiter:child(a, [], #{close => [{exit, Reason}]}),
         create(Spec#{restart => Restart}, #{tree => #{wake_for_timers => false}}),
         {ok, ok} = saved([], [{timer, 1200, close}]),
         _ = quorate:sleep(tree),
         timer:sleep(1300),
         _ = quorate:call(tree, get),
         ct_waits:seen(a, close),
         case Restart of
             transient -> await_status(tree, not_found);
             permanent -> ?awaitMatch({ok, []}, saved([], get))
         end,
         ?assertEqual({Restart, Reason, []}, {Restart, Reason, ct_waits:flush()})
     end || {Restart, Reason} <- [{transient, shutdown}, {permanent, shutdown},
                                  {permanent, normal}]]
end).

a_root_exits_on_lost_work(Config) -> on_node(Config, fun() ->
    Work = {apply, erlang, spawn_monitor, [timer, sleep, [60000]]},
    [begin
         Spec = ct_waiter:child({}, [], #{{down, unknown} => [{exit, Reason}]}),
         create(Spec#{restart => Restart}),
         {ok, ok} = saved([], [{keep, x, {value, {Restart, Reason}}}, Work]),
         {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
         kill(Wrapper),
         ?awaitMatch({ok, {Restart, Reason}}, saved([], {get, x}))
     end || Restart <- [transient, temporary],
            Reason <- [interrupted, {shutdown, interrupted}, normal]]
end).

%% The tree would end on that timeout if it began to wake for its timers.
a_change_keeps_a_paused_timeout(Config) -> on_node(Config, fun() ->
    create(ct_waiter:child(a, [], #{timeout => [{exit, normal}]}),
           #{tree => #{wake_for_timers => false}}),
    {ok, ok} = saved([], [{keep, x, {value, 1}}, {then, 2000}]),
    ct_trees:sleep(),
    timer:sleep(2100),
    [ok = quorate:change_sandbox(tree, #{tree => Tree}) || Tree <- [true, #{durable => true}]],
    ?assertEqual({error, {badarg, {tree, durable}}},
                 quorate:change_sandbox(tree, #{tree => #{durable => false}})),
    ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(tree)),
    ?assertEqual({ok, 1}, saved([], {get, x}))
end).

crash(Pid) -> await_exit(fun(_) -> kill(Pid) end).

%% Returns once the whole tree has exited.
await_exit(Cause) ->
    {ok, #{pid := Wrapper}} = quorate:await_sandbox(tree, #{timeout => 30000}),
    Ref = monitor(process, Wrapper),
    Cause(Wrapper),
    receive {'DOWN', Ref, _, _, _} -> ok end.
