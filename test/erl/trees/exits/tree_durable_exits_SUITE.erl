%% SPDX-License-Identifier: Apache-2.0
%% No crash deletes the state of a durable tree. Only `durable => false' ends that.
-module(tree_durable_exits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_releases, [await_status/2]).
-import(ct_trees, [on_node/2, create/2, saved/2, state/1, pid/1, kill/1]).

-include("../ct_trees.hrl").

-define(DURABLE, #{tree => #{durable => true}}).

cases() ->
    [a_supervisor_gives_up, a_linked_supervisor_gives_up, the_restart_limit_is_exceeded,
     a_temporary_root_waits_for_a_call, a_normal_exit_still_deletes, a_root_exits_on_lost_work,
     the_option_stays, work_needs_the_option, a_linked_service_shuts_down,
     a_child_gets_a_shutdown_signal, a_supervisor_fails_to_start, a_deliberate_shutdown_deletes,
     a_stop_on_an_overdue_timer].

a_supervisor_gives_up(Config) -> on_node(Config, fun() ->
    Start = ct_plant:tree([server(a, 0)], #{intensity => 0}),
    [begin
         create(Keys#{start => Start}, ?DURABLE),
         {ok, 1} = saved(a, add),
         crash(pid(a)),
         ?assertEqual({Keys, 1}, {Keys, state(a)})
     end || Keys <- [#{restart => transient}, #{type => worker}, #{restart => temporary}]]
end).

a_linked_supervisor_gives_up(Config) -> on_node(Config, fun() ->
    {M, F, Args} = ct_plant:tree([ct_plant:named(a, 0)], #{intensity => 0}),
    create(server(root, fun() -> {ok, _} = apply(M, F, Args), 0 end), ?DURABLE),
    {ok, 1} = saved([], add),
    crash(whereis(a)),
    ?assertEqual(1, state([]))
end).

the_restart_limit_is_exceeded(Config) -> on_node(Config, fun() ->
    create(#{start => ct_plant:tree([server(a, 0)], #{intensity => 0}), restart => transient},
           ?DURABLE#{restarts => #{max => 0}}),
    [begin ?assertEqual({ok, N}, saved(a, add)), crash(pid(a)) end || N <- [1, 2, 3]]
end).

a_temporary_root_waits_for_a_call(Config) -> on_node(Config, fun() ->
    Tick = {timer, 100, tick},
    Spec = (ct_waiter:child({}, [Tick], #{tick => [Tick]}))#{restart => temporary},
    create(Spec, ?DURABLE),
    [begin
         {ok, ok} = saved([], [{keep, x, {value, N}}, {keep, pid, {apply, erlang, self, []}}]),
         crash(ct_trees:call([], {get, pid})),
         await_status(tree, sleeping),
         timer:sleep(400),
         ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(tree)),
         ?assertMatch({ok, _}, Wake()),
         ?assertEqual(N, ct_trees:call([], {get, x}))
     end || {N, Wake} <- [{1, fun() -> quorate:call(tree, get) end},
                          {2, fun() -> quorate:ensure_sandbox(tree, Spec, ?DURABLE) end}]]
end).

a_normal_exit_still_deletes(Config) -> on_node(Config, fun() ->
    [begin
         create((server(root, 0))#{restart => Restart}, ?DURABLE),
         _ = saved([], {stop, Reason}),
         await_status(tree, not_found)
     end || Restart <- [transient, temporary], Reason <- [normal, shutdown, {shutdown, over}]]
end).

%% As a `Registry' does when its supervisor restarts it.
a_linked_service_shuts_down(Config) -> on_node(Config, fun() ->
    Self = self(),
    Busy = {do, busy, [{apply, erlang, apply, [ct_trees:barrier(), []]}]},
    Signals = [{false, fun(_) -> exit(whereis(a), shutdown) end},
               {false, fun(_) -> a ! Busy, exit(ct_trees:reached(), shutdown) end},
               {true, fun(_) -> exit(whereis(a), shutdown) end},
               {true, fun(Wrapper) -> exit(Wrapper, shutdown) end}],
    [begin
         Spec = ct_waiter:child(a, [{apply, erlang, process_flag, [trap_exit, Traps]}],
                                #{{'EXIT', Self, shutdown} => [{exit, shutdown}]}),
         create(Spec#{restart => Restart}, ?DURABLE),
         {ok, ok} = saved([], [{keep, x, {value, N}}]),
         await_exit(Signal),
         ?assertEqual({ok, N}, saved([], {get, x}))
     end || Restart <- [transient, temporary], {N, {Traps, Signal}} <- lists:enumerate(Signals)]
end).

a_child_gets_a_shutdown_signal(Config) -> on_node(Config, fun() ->
    create([ct_plant:dynamic(rooms, transient)], ?DURABLE),
    [{ok, {ok, _}} = saved(rooms, {start_child, [Name, 0]}) || Name <- [a, b]],
    {ok, ok} = saved(a, {stop, shutdown}),
    exit(whereis(b), shutdown),
    ?awaitMatch([#{name := b, reason := crashed}], ct_trees:info(set_aside))
end).

a_supervisor_fails_to_start(Config) -> on_node(Config, fun() ->
    create(server(root, 0), ?DURABLE),
    {ok, 1} = saved([], add),
    {M, F, Args} = ct_plant:tree([#{id => a, start => {erlang, exit, [refused]}}]),
    Start = fun(_) -> {error, Reason} = apply(M, F, Args), exit(Reason) end,
    await_exit(fun(Wrapper) -> gen_server:cast(Wrapper, Start) end),
    ?assertEqual(1, state([]))
end).

a_deliberate_shutdown_deletes(Config) -> on_node(Config, fun() ->
    {M, F, Args} = ct_plant:tree([]),
    create(server(root, fun() -> {ok, _} = apply(M, F, Args), 0 end), ?DURABLE),
    ?assertEqual({ok, ok}, saved([], {stop, shutdown})),
    await_status(tree, not_found),
    Start = ct_plant:tree([(server(a, 0))#{restart => temporary, significant => true},
                           server(b, 0)], #{auto_shutdown => any_significant, intensity => 0}),
    create(#{start => Start, restart => transient}, ?DURABLE),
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
         create(Spec#{restart => Restart}, #{tree => #{durable => true, wake_for_timers => false}}),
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
         create(Spec#{restart => Restart}, ?DURABLE),
         {ok, ok} = saved([], [{keep, x, {value, {Restart, Reason}}}, Work]),
         {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
         kill(Wrapper),
         ?awaitMatch({ok, {Restart, Reason}}, saved([], {get, x}))
     end || Restart <- [transient, temporary],
            Reason <- [interrupted, {shutdown, interrupted}, normal]]
end).

the_option_stays(Config) -> on_node(Config, fun() ->
    Spec = (server(root, 0))#{restart => temporary},
    create(Spec, #{}),
    {ok, 1} = saved([], add),
    [begin
         ok = quorate:change_sandbox(tree, Changes),
         crash(pid([])),
         ?assertEqual(1, state([]))
     end || Changes <- [?DURABLE, #{tree => true}, #{spec => Spec}]],
    [?assertEqual({error, {badarg, {tree, {contradicts_durable, Key}}}},
                  quorate:change_sandbox(tree, #{tree => #{Key => Value}}))
     || {Key, Value} <- [{carry, state}]],
    ok = quorate:change_sandbox(tree, #{tree => #{durable => false}}),
    crash(pid([])),
    await_status(tree, not_found)
end).

work_needs_the_option(Config) -> on_node(Config, fun() ->
    create(server(root, 0), ?DURABLE),
    {ok, ok} = saved([], fun(_) -> spawn_link(fun() -> receive go -> ok end end) end),
    Before = quorate_client:read(quorate, specification, [tree]),
    Undo = #{tree => #{durable => false}, restarts => #{max => 7}},
    ?assertEqual({error, {badarg, {tree, needs_durable}}}, quorate:change_sandbox(tree, Undo)),
    ?assertEqual(Before, quorate_client:read(quorate, specification, [tree])),
    {ok, ok} = saved([], fun(Pid) -> unlink(Pid), kill(Pid), done end),
    ok = quorate:change_sandbox(tree, Undo),
    ct_trees:cycle(),
    ?assertEqual(done, state([]))
end).

crash(Pid) -> await_exit(fun(_) -> kill(Pid) end).

%% Returns once the whole tree has exited.
await_exit(Cause) ->
    {ok, #{pid := Wrapper}} = quorate:await_sandbox(tree, #{timeout => 30000}),
    Ref = monitor(process, Wrapper),
    Cause(Wrapper),
    receive {'DOWN', Ref, _, _, _} -> ok end.
