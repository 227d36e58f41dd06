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

-include("ct_trees.hrl").

-define(DURABLE, #{tree => #{durable => true}}).

cases() ->
    [a_supervisor_gives_up, a_linked_supervisor_gives_up, the_restart_limit_is_exceeded,
     a_temporary_root_waits_for_a_call, a_normal_exit_still_deletes, a_root_exits_on_lost_work,
     the_option_stays, work_needs_the_option].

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

%% Returns once the whole tree has exited.
crash(Pid) ->
    {ok, #{pid := Wrapper}} = quorate:await_sandbox(tree, #{timeout => 30000}),
    Ref = monitor(process, Wrapper),
    kill(Pid),
    receive {'DOWN', Ref, _, _, _} -> ok end.
