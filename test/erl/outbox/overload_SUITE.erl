%% SPDX-License-Identifier: Apache-2.0
%% Trouble that passes: full outboxes, bad receivers, calls between servers during an outage,
%% subscribers that stop reading, and a clock that is set back.
-module(overload_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, call/2, send/2, set/2, id/1, items/1, await/3, sleep/1]).
-import(ct_outbox_group, [on/2]).

-define(DAY_MS, 86400000).
-define(MB, 1000000).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    [{local, [], [back_pressure_is_no_attempt, what_never_fits, what_does_not_grow,
                  one_bad_receiver, no_call_is_repeated, the_clock_is_set_back,
                  the_clock_of_a_sleeper, a_stalled_subscriber, one_more_subscriber,
                  a_lost_notice]},
     {cluster, [], [a_cycle, lost_leases_and_crashes, a_call_outlasts_an_outage, a_lost_notice,
                    a_new_policy, a_quarantined_receiver]}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(Group, Config) -> ct_outbox_group:stop(Group, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% Full outboxes

%% Server 2 waits for server 3. Servers 1 and 4 wait for server 2, server 4 through two calls.
back_pressure_is_no_attempt(Config) -> on(Config, fun() ->
    act(2, [], [send(3, {run, fun ct_outbox:gate/0}) | [send(3, N) || N <- lists:seq(2, 1000)]]),
    act(1, [sent], [once(2, {act, [send(3, direct)]})]),
    Inner = fun() -> {ok, ok} = call(2, {[], [send(3, nested)]}) end,
    act(4, [sent], [once(5, {run, fun() -> {ok, _} = call(6, Inner) end})]),
    [await_failures(Key, 2, <<"busy">>) || Key <- [1, 4]],
    set(open, true),
    [await(work, Key, []) || Key <- [1, 4, 2]],
    ?assertEqual([direct, nested], lists:sort(lists:nthtail(999, items(3)))),
    ?assertEqual([[sent], [sent]], [items(1), items(4)])
end).

what_never_fits(Config) -> on(Config, fun() ->
    Many = [send(3, N) || N <- lists:seq(1, 1001)],
    ?assertEqual({error, {not_saved, {limit, outbox_count}}}, call(1, {[lost], Many})),
    act(1, [], [once(2, {act, Many})]),
    await(items, 1, [{undelivered, <<"2">>, {act, Many}, {not_saved, {limit, outbox_count}}}])
end).

what_does_not_grow(Config) -> on(Config, fun() ->
    act(1, [], [send(1, {act, [send(1, N)]}) || N <- lists:seq(1, 1000)]),
    await(items, 1, lists:seq(1, 1000)),
    %% The result of a job fills the outbox beyond the limit for calls.
    Job = {job, j, {ct_outbox, gate, []}, #{if_exists => replace}},
    act(2, [], [Job, {job, {act, [send(3, {run, fun ct_outbox:gate/0}) || _ <- lists:seq(1, 1200)]},
                      {erlang, abs, [1]}}]),
    await(work, 2, [{job, running} | lists:duplicate(1200, {message, running})]),
    ?assertEqual({error, busy}, call(2, {[], [send(3, more)]})),
    act(2, [], [Job]),
    set(open, true)
end).

%% With two attempts, each of these messages would take a second.
one_bad_receiver(Config) -> on(Config, fun() ->
    act(1, [], [{send, {ct_outbox, 2}, poison, [{max_attempts, 2}]} || _ <- lists:seq(1, 560)]),
    true = quorate_ct:await(given_back, fun() -> length(lists:flatten([items(1)])) > 60 end),
    %% Below half of the limit the attempts are as usual.
    await_failures(1, 1, <<"error: no_good">>),
    ?assert(length(ct_outbox:work(1)) > 400)
end).

a_cycle(Config) -> on(Config, fun() ->
    %% No message is taken before both outboxes are full.
    set(failing, [act]),
    [act(From, [], [{send, {ct_outbox, To}, {act, [send(From, N)]}, [{max_attempts, 99}]}
                    || N <- lists:seq(1, 1000)])
     || {From, To} <- [{1, 2}, {2, 1}]],
    set(failing, []),
    Finding = fun(From, To) ->
        ct_outbox:finding(["message: outbox_cycle at \"", id(To), "\""], From)
    end,
    await(findings, work_failing, lists:sort([Finding(1, 2), Finding(2, 1)])),
    %% A queue is not `waiting' during an attempt.
    true = quorate_ct:await(released, fun() ->
        {ok, Count} = quorate_server:release_work(ct_outbox, waiting),
        Count > 0
    end),
    [await(work, Key, []) || Key <- [1, 2, 1]],
    [?assertEqual(lists:seq(1, 1000), items(Key)) || Key <- [1, 2]],
    await(findings, work_failing, [])
end).

%% Outages

%% The fence kills a sandbox before its server.
lost_leases_and_crashes(Config) -> on(Config, fun() ->
    Test = self(),
    Fence = fun() ->
        {ok, Sandbox, _} = quorate_node_table:sandbox(quorate:sandbox_id()),
        exit(Sandbox, kill),
        exit(self(), kill)
    end,
    act(1, [sent], [once(2, {run, fun() -> ct_outbox:ask(Test) end}), send(2, next)]),
    [receive {job, Pid, _} -> Pid ! Fun end || Fun <- [Fence, Fence, fun() -> ok end]],
    await(items, 2, [next]),
    ?assertEqual([sent], items(1)),
    act(3, [], [once(4, {run, fun() -> exit(self(), kill) end})]),
    await(work, 3, []),
    ?assertMatch([{undelivered, <<"4">>, _, {ended, killed}}], items(3))
end).

%% Server 2 has no process while its restart is held.
a_call_outlasts_an_outage(Config) -> on(Config, fun() ->
    Test = self(),
    act(2, [first], []),
    {ok, {Server, {ok, Sandbox, _}}} =
        call(2, fun() -> {self(), quorate_node_table:sandbox(id(2))} end),
    {ok, _} = quorate_ct:retry(moved, [busy, moving], fun() ->
        act(1, [outer], []),
        quorate:move_sandbox(id(1), hd([N || #{name := N} <- quorate:workers()] -- [node(Server)]))
    end),
    ok = sys:suspend(Sandbox),
    Ref = monitor(process, Server),
    exit(Server, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    Call = fun(Ms) ->
        Result = quorate_server:call({ct_outbox, 2}, {[second], []}, Ms),
        Test ! {inner, Result},
        {ok, ok} = Result
    end,
    Inner = fun() -> Call(200) end,
    ?assertMatch({error, {exception, error, {badmatch, {error, timeout}}, _}}, call(1, Inner)),
    %% An earlier call of the callback has taken effect.
    ?assertMatch({error, {exception, _, _, _}},
                 with_id(1, fun() -> act(3, [once], []), Inner() end)),
    [receive {inner, {error, timeout}} -> ok end || _ <- [1, 2]],
    proc_lib:spawn_link(fun() -> Test ! {outer, with_id(1, fun() -> ct_outbox:ask(Test) end)} end),
    receive {job, First, _} -> First ! Inner end,
    receive {inner, {error, timeout}} -> ok = sys:resume(Sandbox) end,
    %% This call is sent, so a timeout would leave its outcome unknown.
    receive {job, Again, _} -> Again ! fun() -> Call(30000) end end,
    receive {outer, Outer} -> ?assertEqual({ok, {ok, ok}}, Outer) end,
    ?assertEqual([[first, second], [once]], [items(2), items(3)])
end).

%% The caller sends a copy of its request after a second.
no_call_is_repeated(Config) -> on(Config, fun() ->
    Slow = fun() ->
        act(2, [once], []),
        true = quorate_ct:await(copy, fun() ->
            {messages, Messages} = process_info(self(), messages),
            lists:keymember('$gen_call', 1, Messages)
        end),
        error(no_good)
    end,
    ?assertMatch({error, {exception, error, no_good, _}}, with_id(1, Slow)),
    ?assertEqual([once], items(2))
end).

a_new_policy(Config) -> on(Config, fun() ->
    set(options, #{project => true}),
    set(failing, [m]),
    ct_outbox:isolate(1),
    act(1, [], [{send, {ct_outbox, 2}, Item, [{max_attempts, 99}]} || Item <- [taken, m, later]]),
    await(work, 1, [{message, waiting}, {message, waiting}]),
    Functions = #{put_row => {ct_outbox, put_row, []}},
    ok = quorate:enforce_sandbox_isolation(id(1), #{priority => normal, functions => Functions}),
    await(items, 1, [plain | [{undelivered, <<"2">>, Item, forbidden} || Item <- [m, later]]]),
    ?assertEqual([taken], items(2)),
    %% A server that doesn't know the sender is neither woken nor created.
    act(3, [asleep], []),
    await(work, 3, []), % or its projection wakes it
    sleep(3),
    [?assertMatch({ok, #{refused := true}},
                  quorate_server_delivery:recall(id(Key), {id(1), {1, 0}}, 1, {1, 1}))
     || Key <- [3, 4]],
    ?assertEqual([sleeping, not_found], [ct_outbox:status(Key) || Key <- [3, 4]])
end).

%% The receiver is imported as quarantined; crashes_SUITE shows how a sandbox gets there. The first
%% message would take down its node.
a_quarantined_receiver(Config) -> on(Config, fun() ->
    [#{node := Member} | _] = ?config(members, Config),
    {Spec, Options} = quorate_server_options:sandbox(ct_outbox:address(2), #{}),
    Record = #{status => quarantined, spec => Spec#{id => server}, options => Options},
    ok = ct_backup:import(Member, id(2), Record, quorate_server_value:wrap(1, [first]), 30000),
    act(1, [sent], [once(2, {run, fun erlang:halt/0}), send(2, later)]),
    Text = ["message: start_failed: quarantined at \"", id(2), "\""],
    await(findings, work_failing, [ct_outbox:finding(Text, 1)]),
    true = quorate_ct:await(discarded, fun() ->
        quorate_server:discard_work({ct_outbox, 1}, waiting) =:= {ok, 1}
    end),
    ok = quorate:retry_sandbox(id(2)),
    await(items, 2, [first, later]),
    ?assertEqual([sent], items(1))
end).

%% Clocks

the_clock_is_set_back(Config) -> on(Config, fun() ->
    set(options, #{project => true}),
    set(failing, [j, m, project, once]),
    ok = quorate_server_table:put_offset(?DAY_MS),
    act(1, [a], [{job, j, {erlang, abs, [1]}}, {send, {ct_outbox, 2}, m, [{max_attempts, 99}]}]),
    act(3, [a], [{timer, tick, {every, 1000}, none}]),
    act(4, [a], [{timer, once, {in, 0}, none}, {timer, date, {in, 600000}, none}]),
    await(work, 1, [{job, waiting}, {message, waiting}, {projection, waiting}]),
    true = quorate_ct:await(failed, fun() -> timer(4, once, failures) > 0 end),
    ok = quorate_server_table:put_offset(0),
    set(failing, []),
    await(items, 1, [a, {j, {ok, 1}}]),
    await(items, 2, [m]),
    await(row, 1, {changed, {view, items(1)}}),
    Ticks = length(items(3)),
    true = quorate_ct:await(ticks, fun() -> length(items(3)) > Ticks + 1 end),
    await(items, 4, [a, once]),
    ?assert(timer(4, date, at) > quorate_server:now() + ?DAY_MS div 2)
end).

the_clock_of_a_sleeper(Config) -> on(Config, fun() ->
    ok = quorate_server_table:put_offset(?DAY_MS),
    act(1, [a], [{timer, tick, {every, 600000}, none}]),
    act(2, [a], [{timer, date, {in, 600000}, none}]),
    [sleep(Key) || Key <- [1, 2]],
    ok = quorate_server_table:put_offset(0),
    _ = sys:replace_state(quorate_clock_watch, fun({state, Offset, _, _, _} = State) ->
        setelement(2, State, Offset + ?DAY_MS)
    end),
    true = quorate_ct:await(corrected, fun() ->
        timer(1, tick, at) =< quorate_server:now() + 600000
    end),
    _ = sys:get_state(quorate_clock_watch),
    ?assertEqual(sleeping, ct_outbox:status(2))
end).

%% Subscribers

%% The views have 32 MB in all, and no subscription reaches a limit of its own. In the scope of a
%% test each write would search the state for pids.
a_stalled_subscriber(Config) -> on(Config, fun() ->
    ok = quorate_server_table:adopt_scope(<<>>),
    Keys = lists:seq(1, 20),
    View = fun(N) -> lists:duplicate(5000, N) end,
    [{ok, empty} = ct_views:subscribe(Key) || Key <- Keys],
    _ = test_release:each(fun(Key) -> [ct_views:set(Key, View(N)) || N <- lists:seq(1, 20)] end,
                          Keys),
    {messages, Unread} = process_info(self(), messages),
    ?assertMatch(Bytes when Bytes > ?MB andalso Bytes < 10 * ?MB, 8 * erts_debug:flat_size(Unread)),
    %% A relay keeps the newest view, and the last view that it has sent.
    Relays = maps:values(get('$quorate_subscriptions')),
    true = quorate_ct:await(small_relays, fun() ->
        lists:max([element(2, process_info(Relay, memory)) || Relay <- Relays]) < 200000
    end),
    Read = fun Read([]) -> ok;
               Read(Left) ->
                   receive
                       {quorate_server, {_, Key}, {changed, [20 | _]}} ->
                           Read(Left -- [binary_to_integer(Key)]);
                       {quorate_server, _, _} -> Read(Left)
                   end
           end,
    Read(Keys)
end).

one_more_subscriber(Config) -> on(Config, fun() ->
    ct_views:set(1, shown),
    {ok, shown} = ct_views:subscribe(1),
    Relay = map_get(ct_views:id(1), get('$quorate_subscriptions')),
    {Test, Scope} = {self(), quorate_server_table:scope()},
    Add = fun(_) ->
        {reductions, Before} = process_info(Relay, reductions),
        Pid = spawn(fun() ->
            ok = quorate_server_table:adopt_scope(Scope),
            Ref = monitor(process, Test),
            Test ! {self(), ct_views:subscribe(1)},
            receive {'DOWN', Ref, _, _, _} -> ok end
        end),
        receive {Pid, {ok, shown}} -> element(2, process_info(Relay, reductions)) - Before end
    end,
    Costs = lists:map(Add, lists:seq(1, 1000)),
    Median = fun(From) -> lists:nth(25, lists:sort(lists:sublist(Costs, From, 50))) end,
    ?assertMatch({Few, Many} when Many < 2 * Few, {Median(50), Median(950)})
end).

%% As if the connection to the subscriber's node were full, or a new owner didn't know the relay.
a_lost_notice(Config) -> on(Config, fun() ->
    ct_views:set(1, 0),
    {ok, 0} = ct_views:subscribe(1),
    ct_views:set(1, 1),
    Id = ct_views:id(1),
    Forget = fun(Relays) -> true = ets:delete(quorate_server_watchers, Id), Relays end,
    [sys:replace_state({quorate_server_watchers, Node}, Forget)
     || Node <- lists:usort([node() | [Name || #{name := Name} <- quorate:workers()]])],
    [begin
         ct_views:set(1, N),
         ?assertEqual({changed, N}, lists:last([none | ct_views:unread(1)]))
     end || N <- lists:seq(2, 10)]
end).

%% Helpers

once(To, Message) -> {send, {ct_outbox, To}, Message, [{max_attempts, 1}]}.

with_id(Key, Request) ->
    quorate_server:call({ct_outbox, Key}, Request, #{request_id => true, timeout => 30000}).

%% Other reasons show for a moment: `timeout', or `not_saved' before handle_undelivered/4.
await_failures(Key, Count, Reason) ->
    true = quorate_ct:await({failures, Key, Reason}, fun() ->
        timer:sleep(200), % listing a full outbox is costly
        {ok, Work} = quorate_server:work({ct_outbox, Key}),
        case [Item || #{kind := message, status := waiting} = Item <- Work] of
            [#{failures := Failures, reason := Reason} | _] when Failures >= Count -> true;
            Others -> lists:sublist(Others, 1)
        end
    end).

timer(Key, Name, Field) ->
    {ok, Timers} = quorate_server:timers({ct_outbox, Key}),
    hd([Value || #{key := Each, Field := Value} <- Timers, Each =:= Name]).
