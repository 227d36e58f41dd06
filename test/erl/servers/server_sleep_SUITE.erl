%% SPDX-License-Identifier: Apache-2.0
%% Servers that end themselves, the routes to servers that have just started, and idle servers.
-module(server_sleep_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_server, [call/2, run/2, pid/1, await_status/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_sleep_needs_no_order, a_deferred_reply_comes_first, a_pinned_server_stays,
     calls_and_casts_during_sleeps, a_start_brings_its_route, a_route_to_a_dead_server,
     an_idle_server_is_not_polled, a_linked_process_keeps_it_awake,
     an_idle_subscription_reads_no_state, an_unused_key_is_removed, an_end_during_an_attach].

init_per_suite(Config) ->
    Context = quorate_ct:start(server_sleep),
    [Member] = Members = quorate_ct:members(Context, ["q"], ct_cluster:long_leases()),
    [Caller, _] = Workers = [quorate_ct:worker(Context, Name, Members, #{}) || Name <- ["a", "b"]],
    _ = [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- Workers],
    true = ct_backup:await_version(Caller, Members),
    ok = quorate_ct:on(Caller, fun() -> quorate:cordon(node()) end),
    [{context, Context}, {workers, Workers} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    Options = #{name => Case, sleep_after => sleep_after(Case)},
    [ok = quorate_ct:call(Worker, ct_server, configure, [#{options => Options}])
     || Worker <- ?config(workers, Config)],
    Config.

end_per_testcase(_, _) -> ok.

sleep_after(an_idle_server_is_not_polled) -> 1000;
sleep_after(a_linked_process_keeps_it_awake) -> 1000;
sleep_after(an_unused_key_is_removed) -> 24000; % enough for long ticks
sleep_after(_) -> 300000.

%% All servers run on the second node.
on_caller(Config, Fun) -> quorate_ct:on(hd(?config(workers, Config)), Fun).
on_owner(Config, Fun) -> quorate_ct:on(lists:last(?config(workers, Config)), Fun).

id(Key) -> quorate_server:id({ct_server, Key}).

stop(Key) -> {ok, ok} = run(Key, fun(_, Items) -> {stop, normal, ok, Items} end).

sleep(Key) -> stop(Key), true = await_status(Key, sleeping).

%% Returns a function that tells the number of calls from now on.
counter({Module, _, _} = Function) ->
    {module, _} = code:ensure_loaded(Module),
    _ = erlang:trace_pattern(Function, false, [call_count]),
    1 = erlang:trace_pattern(Function, true, [call_count]),
    fun() -> element(2, erlang:trace_info(Function, call_count)) end.

each(Items, Fun) ->
    ct_server:results([element(2, spawn_monitor(fun() -> exit({result, catch Fun(Item)}) end))
                       || Item <- Items]).

a_sleep_needs_no_order(Config) -> on_owner(Config, fun() ->
    Counters = [counter({quorate_client, sleep, 1}), counter({quorate_handover, settle, 2})],
    {ok, 1} = call(1, {add, a}),
    {ok, Stray} = run(1, fun(_, Items) -> {reply, spawn(timer, sleep, [infinity]), Items} end),
    sleep(1),
    ?assertNot(is_process_alive(Stray)),
    ?assertEqual([0, 0], [Count() || Count <- Counters]),
    ?assertEqual({ok, [a]}, call(1, items))
end).

%% The call arrives after the server has asked to sleep.
a_deferred_reply_comes_first(Config) -> on_owner(Config, fun() ->
    Handovers = counter({quorate_handover, settle, 2}),
    {ok, 1} = call(1, {add, a}),
    {ok, Sandbox, _} = quorate_node_table:sandbox(id(1)),
    ok = sys:suspend(Sandbox),
    stop(1),
    Self = self(),
    Defer = fun(From, Items) -> Self ! From, {noreply, Items} end,
    {_, Call} = spawn_monitor(fun() -> exit({result, run(1, Defer)}) end),
    From = receive {_, _} = Deferred -> Deferred end,
    ok = sys:resume(Sandbox),
    await(declined, fun() -> Handovers() > 0 end),
    gen_server:reply(From, late),
    ?assertEqual([{ok, late}], ct_server:results([Call])),
    true = await_status(1, sleeping)
end).

a_pinned_server_stays(Config) -> on_owner(Config, fun() ->
    Told = counter({quorate_agent_stops, pinned, 3}),
    Asked = counter({quorate_client, sleep, 1}),
    {ok, 1} = call(1, {add, a}),
    Pid = pid(1),
    ok = quorate:pin(id(1)),
    await(told, fun() -> Told() > 0 end),
    stop(1),
    await(asked, fun() -> Asked() > 0 end),
    ?assertEqual(Pid, pid(1))
end).

calls_and_casts_during_sleeps(Config) -> on_caller(Config, fun() ->
    Items = lists:seq(1, 12),
    Work = fun({Key, How}) ->
        lists:foreach(fun(Item) -> add(How, Key, Item), stop(Key), timer:sleep(Item rem 6) end,
                      Items)
    end,
    Keys = lists:seq(1, 8),
    [{ok, 1} = call(Key, {add, first}) || Key <- Keys],
    Ways = [call, cast, plain],
    ?assertEqual([ok], lists:usort(each([{Key, How} || Key <- Keys, How <- Ways], Work))),
    [?assertEqual([first | [{How, Item} || How <- Ways, Item <- Items]],
                  lists:sort(element(2, call(Key, items)))) || Key <- Keys]
end).

add(call, Key, Item) -> {ok, _} = call(Key, {add, {call, Item}});
add(cast, Key, Item) -> ok = quorate_server:cast({ct_server, Key}, Item, 30000);
add(plain, Key, Item) -> {ok, _} = quorate:call(id(Key), {add, {plain, Item}}, 30000).

%% A caller fetches the route after all if the other node is slow to extend the session.
a_start_brings_its_route(Config) -> on_caller(Config, fun() ->
    Key = await(without_grants, fun() ->
        New = erlang:unique_integer([positive]),
        Created = lookups(fun() -> {ok, 1} = call(New, {add, a}) end),
        sleep(New),
        Woken = lookups(fun() -> {ok, [a]} = call(New, items), {ok, [a]} = call(New, items) end),
        {Created, Woken} =:= {[1, 0], [1, 0]} andalso {true, New}
    end),
    ?assertEqual(undefined, quorate_routes:find(id(Key), 30000)),
    await(granted, fun() -> Pid = pid(Key), quorate_routes:find(id(Key), 30000) =:= Pid end)
end).

lookups(Fun) ->
    Counters = [counter({quorate_client, sandbox, 2}), counter({quorate_routes, fetch, 3})],
    Fun(),
    [Count() || Count <- Counters].

%% Enough callers to share the holder's monitor, which reports after they have sent their requests.
a_route_to_a_dead_server(Config) -> on_caller(Config, fun() ->
    {ok, 1} = call(1, {add, 0}),
    {ok, #{worker := Node} = Dead} = quorate:sandbox(id(1)),
    sleep(1),
    await(no_route, fun() -> not ets:member(quorate_routes, id(1)) end),
    [{_, Holder}] = ets:lookup(quorate_route_holder, Node),
    true = erlang:suspend_process(Holder),
    ok = quorate_routes:adopt(Dead, 1),
    Holder ! {system, {self(), held}, suspend},
    true = erlang:resume_process(Holder),
    receive {held, ok} -> ok end,
    [{route, _, _, _, Holder, Session}] = ets:lookup(quorate_routes, id(1)),
    [ok = atomics:put(Session, I, quorate_deadline:in(30000)) || I <- [1, 2]],
    Calls = [element(2, spawn_monitor(fun() -> exit({result, call(1, {add, N})}) end))
             || N <- lists:seq(1, 10)],
    await(sent, fun() -> ets:info(quorate_route_calls, size) =:= 10 end),
    ok = sys:resume(Holder),
    ?assertEqual([{ok, N} || N <- lists:seq(2, 11)], lists:sort(ct_server:results(Calls)))
end).

an_idle_server_is_not_polled(Config) -> on_owner(Config, fun() ->
    Looks = counter({quorate_idleness, look, 1}),
    {ok, 1} = call(1, {add, a}),
    timer:sleep(600),
    UsedAt = quorate_deadline:now_ms(),
    {ok, [a]} = call(1, items),
    true = await_status(1, sleeping),
    ?assert(quorate_deadline:now_ms() - UsedAt >= 1000),
    ?assertEqual(0, Looks())
end).

a_linked_process_keeps_it_awake(Config) -> on_owner(Config, fun() ->
    Looks = counter({quorate_idleness, look, 1}),
    Work = fun Work() -> receive rest -> timer:sleep(infinity) after 5 -> Work() end end,
    {ok, Linked} = run(1, fun(_, _) -> {reply, spawn_link(Work), [a]} end),
    await(watched, fun() -> Looks() >= 4 end),
    ?assert(is_process_alive(Linked)),
    Linked ! rest,
    true = await_status(1, sleeping)
end).

%% The check still finds a write whose notice was lost.
an_idle_subscription_reads_no_state(Config) -> on_caller(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    {ok, [a]} = quorate_server:subscribe({ct_server, 1}, 30000),
    [Relay] = maps:values(get('$quorate_subscriptions')),
    await(awake, fun() -> reads_of_a_check(Relay) =:= 0 end),
    ok = sys:suspend(Relay),
    {ok, 2} = quorate:call(id(1), {add, b}, 30000),
    _ = sys:replace_state(Relay, fun(State) -> receive {notice, _, _} -> State end end, infinity),
    ok = sys:resume(Relay),
    _ = reads_of_a_check(Relay),
    ?assertEqual({changed, [b, a]}, receive {quorate_server, _, Notice} -> Notice end),
    sleep(1),
    await(asleep, fun() -> reads_of_a_check(Relay) =:= 0 end),
    ok = quorate_server:unsubscribe({ct_server, 1})
end).

%% Fires the relay's timer early.
reads_of_a_check(Relay) ->
    Reads = counter({quorate_server_view, read, 2}),
    Checks = counter({quorate_server_relay, verify_in, 2}),
    [Relay ! {timeout, Ref, refresh} || Ref <- tuple_to_list(sys:get_state(Relay)),
                                        is_reference(Ref)],
    await(checked, fun() -> Checks() > 0 end),
    Reads().

%% The second key gets a state during a long tick.
an_unused_key_is_removed(Config) -> on_owner(Config, fun() ->
    Ticks = counter({quorate_server_lifetime, tick, 2}),
    [Unused, Used] = [monitor(process, pid(Key)) || Key <- [1, 2]],
    await(ticked, fun() -> Ticks() >= 2 end),
    {ok, 1} = call(2, {add, a}),
    ?assertEqual([{shutdown, quorate_delete}, {shutdown, quorate_handover}],
                 [receive {'DOWN', Ref, _, _, Reason} -> Reason end || Ref <- [Unused, Used]]),
    ?assertEqual({ok, [a]}, call(2, items))
end).

%% The attach lists the server, and its report finds no member.
an_end_during_an_attach(Config) -> on_owner(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    Sandbox = monitor(process, element(2, quorate_node_table:sandbox(id(1)))),
    {links, Links} = process_info(whereis(quorate_agent), links),
    [Sender] = [Pid || Pid <- Links, is_pid(Pid),
                       proc_lib:translate_initial_call(Pid) =:= {quorate_sender, init, 0}],
    true = erlang:suspend_process(Sender),
    true = disconnect_node(hd(quorate_node_table:members())),
    await(attaching, fun() ->
        [x || {to, _, {quorate, _, attach, _}} <- element(2, process_info(Sender, messages))] =/= []
    end),
    Flushes = counter({quorate_agent_reports, flush_all, 1}),
    stop(1),
    receive {'DOWN', Sandbox, process, _, _} -> ok end,
    await(unreported, fun() -> Flushes() > 0 end),
    true = erlang:resume_process(Sender),
    true = await_status(1, sleeping)
end).
