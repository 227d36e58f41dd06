%% SPDX-License-Identifier: Apache-2.0
%% What reaches a tree before its restore, and what outlasts a tree.
-module(tree_durable_starts_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_trees, [on_node/2, create/2, saved/2, state/1, barrier/0, reached/0]).

-define(HOST_CASES, [hiding_a_subscriber_loads_no_code]).
-include("../ct_trees.hrl").

-define(TREE, #{tree => true}).
-define(REGISTRY, 'Elixir.Registry').

cases() ->
    [topics_wait_for_the_restore, groups_wait_for_the_restore, siblings_find_a_group,
     a_slow_init_gets_no_broadcasts, an_init_that_needs_its_subscription,
     an_init_that_waits_forever,
     an_unlinked_task_of_init, work_outlasts_a_normal_exit, lost_handlers_are_set_aside].

init_per_testcase(_, Config) ->
    ok = ct_elixir:load(Config),
    Config.

end_per_testcase(_, _) -> ok.

%% The child `new' has no saved state.
topics_wait_for_the_restore(Config) -> on_node(Config, fun() ->
    Subscriber = fun(Id) -> server(Id, fun() -> ?REGISTRY:register(topics, news, Id), 0 end) end,
    Subscribed = fun() -> lists:sort([Id || {_, Id} <- ?REGISTRY:lookup(topics, news)]) end,
    create([Subscriber(old)], ?TREE),
    {ok, 1} = saved(old, add),
    Children = [Subscriber(old), Subscriber(new), server(slow, barrier())],
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree(Children)}),
    [begin
         during_start(fun() -> ?awaitMatch([], Subscribed()) end),
         ?assertEqual({1, 0}, {state(old), state(new)}),
         ?assertEqual([new, old], Subscribed())
     end || _ <- [1, 2]]
end).

a_slow_init_gets_no_broadcasts(Config) -> on_node(Config, fun() ->
    {ok, _} = ?REGISTRY:start_link([{keys, duplicate}, {name, parted}, {partitions, 3}]),
    Barrier = barrier(),
    [begin
         Init = fun() -> _ = [?REGISTRY:register(Registry, news, Value) || Value <- Values], 0 end,
         Subscribed = fun() -> [Value || {_, Value} <- ?REGISTRY:lookup(Registry, news)] end,
         create(server(root, Init), ?TREE),
         {ok, 1} = saved([], add),
         Slow = server(root, fun() -> State = Init(), Barrier(), State end),
         ok = quorate:change_sandbox(tree, #{spec => Slow}),
         during_start(fun() -> ?awaitMatch([], Subscribed()) end),
         ?assertEqual(1, state([])),
         ?assertEqual(Values, lists:sort(Subscribed()))
     end || Registry <- [topics, parted], Values <- [[nil], [nil, nil], [a, b]]]
end).

%% Broadcasts would get through meanwhile. A node that has just started has loaded few modules.
hiding_a_subscriber_loads_no_code(Config) -> on_node(Config, fun() ->
    Test = self(),
    Init = fun() ->
                   ok = quorate_tree_collector:await_events(),
                   Before = erlang:loaded(),
                   {ok, _} = ?REGISTRY:register(topics, prices, nil),
                   ok = quorate_tree_collector:await_events(),
                   Test ! {loaded, erlang:loaded() -- Before},
                   0
           end,
    create(server(root, Init), ?TREE),
    {ok, 1} = saved([], add),
    receive {loaded, _} -> ok end,
    true = ct_trees:sleep(),
    Late = [quorate_tree_subscriptions, 'Elixir.ArgumentError'],
    _ = [{code:delete(Module), code:purge(Module)} || Module <- Late],
    {ok, 1} = saved([], get),
    receive {loaded, Loaded} -> ?assertEqual(Late, Late -- Loaded) end
end).

an_init_that_needs_its_subscription(Config) -> await_broadcast_in_init(0, Config).

an_init_that_waits_forever(Config) -> await_broadcast_in_init(infinity, Config).

await_broadcast_in_init(Timeout, Config) -> on_node(Config, fun() ->
    Init = fun() ->
                   {ok, _} = ?REGISTRY:register(topics, prices, nil),
                   ok = quorate_tree_collector:await_events(),
                   _ = [Pid ! {price, 0} || {Pid, _} <- ?REGISTRY:lookup(topics, prices)],
                   receive {price, Price} -> Price after Timeout -> exit(no_price) end
           end,
    create(server(root, Init), ?TREE),
    {ok, 1} = saved([], add),
    true = ct_trees:sleep(),
    ?awaitMatch({ok, 1}, saved([], get)),
    ?assertMatch([_], ?REGISTRY:lookup(topics, prices))
end).

groups_wait_for_the_restore(Config) -> on_node(Config, fun() ->
    Init = fun() -> ok = pg:join(news, self()), 0 end,
    create(server(root, Init), ?TREE),
    {ok, 1} = saved([], add),
    Barrier = barrier(),
    Start = fun() -> Started = ct_plant:start_link(Init), Barrier(), Started end,
    ok = quorate:change_sandbox(tree, #{spec => {erlang, apply, [Start, []]}}),
    during_start(fun() -> ?awaitMatch([], pg:get_members(news)) end),
    ?assertEqual([1], [gen_server:call(Pid, get) || Pid <- pg:get_members(news)])
end).

siblings_find_a_group(Config) -> on_node(Config, fun() ->
    create([server(a, fun() -> pg:join(a, self()) end),
            server(b, fun() -> timer:sleep(50), [_] = pg:get_members(a), 0 end)], ?TREE),
    {ok, 1} = saved(b, add),
    ct_trees:cycle(),
    ?assertEqual(1, state(b))
end).

an_unlinked_task_of_init(Config) -> on_node(Config, fun() ->
    Test = self(),
    Load = fun(Server) ->
                   fun() -> timer:sleep(100), Server ! fun(_) -> Test ! loaded, 10 end end
           end,
    [begin
         create(server(root, fun() -> {ok, _} = Start(Load(self())), 0 end), ?TREE),
         receive loaded -> ok end,
         {ok, 11} = saved([], add),
         ct_trees:cycle(),
         receive loaded -> ok end,
         ?assertEqual(11, state([]))
     end || Start <- [fun 'Elixir.Task':start/1,
                      fun(Fun) -> 'Elixir.Task.Supervisor':start_child(tasks, Fun) end]]
end).

work_outlasts_a_normal_exit(Config) -> on_node(Config, fun() ->
    Barrier = barrier(),
    [begin
         create((server(root, 0))#{restart => transient}, ?TREE),
         ok = quorate:cast(tree, fun(_) -> erlang:Spawn(Barrier), exit(normal) end),
         ct_releases:await_status(tree, not_found),
         Work = receive {reached, Pid} -> Pid after 10000 -> error(killed) end,
         ?assert(is_process_alive(Work)),
         Work ! go
     end || Spawn <- [spawn, spawn_link]],
    create(server(root, 0), ?TREE),
    {ok, ok} = saved([], fun(_) -> spawn(Barrier) end),
    Stopped = reached(),
    ct_trees:remove(),
    ?awaitMatch(false, is_process_alive(Stopped))
end).

lost_handlers_are_set_aside(Config) -> on_node(Config, fun() ->
    create([#{id => events, start => {gen_event, start_link, [{local, events}]}}], ?TREE),
    ok = gen_event:add_handler(events, ct_plant, {member, self()}),
    ct_trees:save(),
    ct_trees:lose(),
    ?assertEqual([{[events], not_carried}], ct_trees:aside())
end).

%% Restarts the tree, and runs a function while that start waits at its barrier.
during_start(Fun) ->
    true = ct_trees:sleep(),
    Wake = ct_trees:async(fun() -> quorate:await_sandbox(tree, #{timeout => 60000}) end),
    Waiting = reached(),
    try Fun() after Waiting ! go end,
    {ok, _} = ct_trees:result(Wake).
