%% SPDX-License-Identifier: Apache-2.0
%% The timers and timeouts of an unchanged tree, through stops and starts.
-module(tree_timers_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [call/2, saved/2, state/1, cycle/0, lose/0, sleep/0, kill/1,
                   save/0, problems/0]).
-import(ct_waits, [create/1, create/2]).
-import(ct_waits, [on_node/2, seen/2, flush/0, waits/0, awaited/0, deploy/1]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).
-define(WAKES, #{tree => #{wake_for_timers => true}}).

cases() ->
    [each_timer_fires_once, references_still_cancel, a_loop_neither_stops_nor_doubles,
     a_canceled_timer_stays_canceled, only_new_timers_of_init_run, server_timeouts,
     the_timeout_of_init_ends, machine_timeouts, overdue_timers_come_first, a_tree_wakes,
     a_stored_plain_tree_stays_awake_for_a_timer, a_stored_plain_tree_stays_awake_for_mail,
     a_root_finishes_on_an_overdue_timer,
     a_revert_keeps_the_time_left, a_revert_holds_overdue_timers, held_timeouts_of_a_machine,
     work_waits_for_the_state, a_root_exits_before_its_restore,
     a_slow_init_has_no_successors, a_slow_continue_has_no_successors,
     timers_fire_during_a_move, restored_messages_come_first, a_taken_timer_outdates_a_reading,
     an_idle_tree_is_not_written, carry_state, format_2].

each_timer_fires_once(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    Began = erlang:monotonic_time(millisecond),
    ok = call(a, [{timer, 240, third}, {keep, x, {start_timer, 220, second}},
                  {keep, y, {timer, 200, first}}, {token, z, 260}, {timer, 280, a, by_name},
                  {apply, timer, send_after, [300, last]}]),
    [cycle() || _ <- [1, 2, 3]],
    seen(a, last),
    ?assert(erlang:monotonic_time(millisecond) - Began >= 300),
    cycle(),
    ?assertEqual({[first, second, third, {token, z}, by_name, last], [], []},
                 {state(a), problems(), waits()}),
    ?assertEqual(5, length(flush()))
end).

references_still_cancel(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    {ok, ok} = saved(a, [{keep, x, {timer, ?HOUR, x}}, {keep, y, {start_timer, ?HOUR + 1, y}}]),
    [{timer, x, _}, {timer, y, Due}] = waits(),
    [Event() || Event <- [fun ct_trees:cycle/0, fun ct_trees:lose/0,
                          fun() -> kill(whereis(a)) end]],
    ok = call(a, [{cancel, x}]),
    cycle(),
    ?assertMatch({[{canceled, x, true}], [{timer, y, At}]} when abs(At - Due) < 10,
                 {state(a), waits()})
end).

%% Each pair has the steps of `init', and the handlers that lead to a timer `tick'.
a_loop_neither_stops_nor_doubles(Config) -> on_node(Config, fun() ->
    Tick = {timer, ?HOUR, tick},
    [begin
         create([child(a, Init, On)]),
         ?awaitMatch([tick], awaited()),
         [{_, _, Due}] = waits(),
         [cycle() || _ <- [1, 2, 3]],
         ?assertMatch({_, [{timer, tick, At}]} when abs(At - Due) < 10, {Init, waits()})
     end || {Init, On} <- [{[Tick], #{}}, {[{keep, x, Tick}], #{}},
                           {[{send, go}], #{go => [Tick]}},
                           {[{then, {continue, go}}], #{go => [Tick]}},
                           {[{timer, 0, go}], #{go => [Tick]}},
                           {[{timer, 80, go}], #{go => [Tick]}},
                           {[{then, 80}], #{timeout => [Tick]}},
                           {[{timer, 300, go}], #{go => [{send, next}], next => [Tick]}}]],
    create([child(a, [{keep, x, {timer, 1, tick}}], #{tick => [{keep, x, {timer, 1, tick}}]})]),
    [cycle() || _ <- lists:seq(1, 10)],
    ?assertEqual({[tick], []}, {awaited(), problems()})
end).

a_canceled_timer_stays_canceled(Config) -> on_node(Config, fun() ->
    create([child(a, [{keep, x, {timer, ?HOUR, close_lobby}}], #{})]),
    ok = call(a, [{cancel, x}, {keep, x, {timer, ?HOUR, end_turn}}]),
    [cycle() || _ <- [1, 2]],
    ?assertEqual([end_turn], awaited()),
    ok = call(a, [{cancel, x}]),
    [cycle() || _ <- [1, 2]],
    ?assertEqual([], awaited())
end).

%% `{poll, 2}' is of a kind that the earlier `init' has set too.
only_new_timers_of_init_run(Config) -> on_node(Config, fun() ->
    Init = [{timer, 50, connect}, {timer, ?HOUR, {poll, 1}}],
    create([child(a, Init, #{})]),
    seen(a, connect),
    cycle(),
    deploy([child(a, Init ++ [{timer, ?HOUR, {poll, 2}}, {timer, ?HOUR + 1, added}], #{})]),
    ?assertEqual({[{poll, 1}, added], [connect]}, {awaited(), state(a)})
end).

server_timeouts(Config) -> on_node(Config, fun() ->
    Forms = [{?HOUR, timeout} | [{{timeout, ?HOUR, own}, own}
                                 || erlang:system_info(otp_release) >= "28"]],
    [begin
         create([child(a)]),
         {ok, ok} = saved(a, [{then, Form}]),
         [{timeout, Message, Due}] = waits(),
         timer:sleep(50),
         lose(),
         ?assertMatch([{timeout, Message, At}] when abs(At - Due) < 10, waits()),
         cycle(),
         ?assertMatch([{timeout, Message, At}] when At - Due >= 40, waits()),
         ?assertEqual({[], []}, {state(a), waits()})
     end || {Form, Message} <- Forms],
    ok = call(a, [{then, 150}]),
    cycle(),
    seen(a, timeout),
    cycle(),
    ?assertEqual({[], [timeout]}, {waits(), state(a)})
end).

the_timeout_of_init_ends(Config) -> on_node(Config, fun() ->
    create([child(a, [{then, ?HOUR}], #{})]),
    cycle(),
    ?assertEqual([timeout], awaited()),
    ok = call(a, []),
    [cycle() || _ <- [1, 2]],
    ?assertEqual([], awaited()),
    {ok, ok} = saved(a, [{send, still_saved}]),
    lose(),
    ?assertEqual([still_saved], state(a)),
    create([child(a, [{then, 50}], #{})]),
    seen(a, timeout),
    cycle(),
    ?assertEqual({[], [timeout]}, {awaited(), state(a)})
end).

machine_timeouts(Config) -> on_node(Config, fun() ->
    create([ct_light:child([{state_timeout, ?HOUR, unused}])]),
    [begin
         ok = call(light, {State, [], []}),
         [{timeout, {state_timeout, Message}, Due}] = waits(),
         timer:sleep(50),
         cycle(),
         ?assertMatch([{_, {_, Message}, At}] when abs(At - Due) < 10, waits())
     end || {State, Message} <- [{off, unused}, {{on, ?HOUR}, dim}]],
    ok = call(light, {{on, 400}, [{{timeout, z}, 100, z}, {{timeout, a}, 500, a}], [{250, info}]}),
    sleep(),
    timer:sleep(520),
    ?assertEqual({[z, info, dim, a], []}, {state(light), waits()})
end).

overdue_timers_come_first(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    ok = call(a, [{timer, 200 - N, N} || N <- lists:seq(1, 100)]),
    sleep(),
    timer:sleep(220),
    ?assertEqual(lists:seq(100, 1, -1), state(a))
end).

%% Reading many timers takes a while, so some fire after the server's last `receive'.
timers_fire_during_a_move(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    Numbers = lists:seq(1, 3000),
    ok = call(a, [{timer, N, N} || N <- Numbers]),
    ?awaitMatch([], begin cycle(), awaited() end),
    ?assertEqual({[], []}, {Numbers -- state(a), state(a) -- Numbers})
end).

%% A reading leaves out a timer that has fired. If the server then looked as if it were at rest, a
%% save would have neither the timer nor its effect.
a_taken_timer_outdates_a_reading(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    ok = call(a, [{timer, ?HOUR, ring}]),
    cycle(),
    save(),
    Stamps = quorate_tree_hook:stamps(whereis(a)),
    Before = quorate_tree_hook:stamp(Stamps),
    ok = sys:suspend(quorate_tree_collector),
    try
        a ! ring,
        ?awaitMatch({_, {gen, do_call, _}}, process_info(whereis(a), current_function)),
        ?assert(quorate_tree_hook:stamp(Stamps) > Before)
    after
        ok = sys:resume(quorate_tree_collector)
    end
end).

%% The others keep their order too, including a few that arrive meanwhile. The reductions vary the
%% moment at which this process is interrupted.
restored_messages_come_first(Config) -> on_node(Config, fun() ->
    Numbers = lists:seq(1, 8),
    [begin
         Self = self(),
         _ = spawn_link(fun() -> [begin Self ! N, erlang:yield() end || N <- Numbers] end),
         _ = [erlang:yield() || _ <- lists:seq(1, Round rem 10)],
         true = erlang:bump_reductions(Round),
         ok = quorate_tree_mailbox:put_first([a, b]),
         ?assertEqual([a, b | Numbers], [receive Each -> Each end || _ <- [a, b | Numbers]])
     end || Round <- lists:seq(1, 4000)]
end).

a_tree_wakes(Config) -> on_node(Config, fun() ->
    create(child(a), ?WAKES),
    [begin ok = call([], [Step]), ok = quorate:sleep(tree), seen(a, Message) end
     || {Step, Message} <- [{{timer, 300, ring}, ring}, {{then, 300}, timeout}]],
    ok = call([], [{keep, x, {timer, ?HOUR, late}}]),
    ok = quorate:change_sandbox(tree, #{sleep_after => 100}),
    ct_releases:await_status(tree, sleeping),
    ?assertEqual({{ok, []}, [ring, timeout]}, {quorate:timers(tree), state([])})
end).

a_stored_plain_tree_stays_awake_for_a_timer(Config) -> on_node(Config, fun() ->
    Root = ct_trees:create_plain([child(a)]),
    ok = call(a, [{keep, x, {timer, 2000, {do, ring, [{keep, x, {value, nil}}]}}}]),
    ok = quorate:change_sandbox(tree, #{sleep_after => 100}),
    ?assertMatch([#{reason := timers}], ct_trees:info(awake)),
    timer:sleep(1000),
    ?assert(is_process_alive(Root)),
    seen(a, ring),
    ct_releases:await_status(tree, sleeping)
end).

%% The last reading asks the collector, so the timer fires after the server's last `receive'.
a_stored_plain_tree_stays_awake_for_mail(Config) -> on_node(Config, fun() ->
    _ = ct_trees:create_plain([child(a)]),
    ok = call(a, [{timer, 1500, ring}]),
    ok = sys:suspend(quorate_tree_collector),
    try
        ok = quorate:change_sandbox(tree, #{sleep_after => 100}),
        timer:sleep(1600)
    after
        ok = sys:resume(quorate_tree_collector)
    end,
    seen(a, ring),
    ct_releases:await_status(tree, sleeping)
end).

a_root_finishes_on_an_overdue_timer(Config) -> on_node(Config, fun() ->
    create(child(a, [], #{close => [{then, stop}]})),
    ok = call([], [{send, bid}, {timer, 200, close}]),
    _ = quorate:sleep(tree),
    timer:sleep(250),
    ?awaitMatch({error, not_found}, quorate:wake(tree)),
    ?assertEqual({1, [{a, bid}]}, {seen(a, close), flush()})
end).

a_revert_keeps_the_time_left(Config) -> on_node(Config, fun() ->
    create([child(a)], #{history => true}),
    {ok, ok} = saved(a, [{keep, x, {timer, ?HOUR, ring}}]),
    [{_, _, Due}] = waits(),
    {ok, _, Version} = quorate:recover_state(tree),
    {ok, ok} = saved(a, [{cancel, x}]),
    timer:sleep(200),
    {ok, _} = quorate:revert_state(tree, Version, #{timeout => 30000}),
    ?assertEqual([], state(a)),
    [{_, ring, Later}] = waits(),
    ?assert(Later - Due >= 190),
    timer:sleep(50),
    lose(),
    ?assertMatch([{_, ring, At}] when abs(At - Later) < 10, waits())
end).

%% `tick' is a loop of `init'.
a_revert_holds_overdue_timers(Config) -> on_node(Config, fun() ->
    Loop = [{timer, 1500, tick}],
    create([child(a, Loop, #{tick => [{timer, ?HOUR, tick}]}), child(b)], #{history => true}),
    {ok, ok} = saved(b, [{timer, 1500, remind}]),
    {ok, ok} = saved(a, [{keep, x, {start_timer, 1500, charge}}, {timer, ?HOUR, late}]),
    {ok, _, Version} = quorate:recover_state(tree),
    [seen(Name, Message) || {Name, Message} <- [{a, tick}, {b, remind}, {a, charge}]],
    ok = revert_and_hold(Version),
    ?assertEqual([{[a], held}, {[b], held}], ct_trees:aside()),
    {ok, States} = quorate_tree:decode(ct_waits:stored()),
    ?assertEqual([[{timer, charge}], [{timer, remind}]],
                 lists:sort([Messages || #{status := held, messages := Messages} <- States])),
    ?assertMatch([_], [Note || #{name := tree_states_set_aside} = Note
                                   <- map_get(notes, quorate:perform_health_check())]),
    seen(a, tick),
    cycle(),
    ?assertEqual({[tick], [], [late, tick]}, {state(a), state(b), lists:sort(awaited())}),
    ok = quorate_tree:discard(tree, b),
    ok = quorate_tree:resend(tree, all),
    cycle(),
    ?assertEqual({[tick, charge], [], []}, {state(a), state(b), ct_trees:aside()})
end).

%% A timeout is dropped if the machine has left its state, or has set it again.
held_timeouts_of_a_machine(Config) -> on_node(Config, fun() ->
    [begin
         create([ct_light:child([])], #{history => true}),
         {ok, ok} = saved(light, {red, [{state_timeout, 1000, first}], []}),
         {ok, _, Version} = quorate:recover_state(tree),
         ?awaitMatch([first], state(light)),
         ok = revert_and_hold(Version),
         ?assertEqual({[], [{[light], held}]}, {awaited(), ct_trees:aside()}),
         ok = call(light, Next),
         ok = quorate_tree:resend(tree, light),
         ?assertEqual(Expected, {state(light), awaited()})
     end || {Next, Expected} <- [{{red, [], []}, {[first], []}}, {{green, [], []}, {[], []}},
                                 {{red, [{state_timeout, ?HOUR, second}], []},
                                  {[], [{state_timeout, second}]}}]]
end).

revert_and_hold(Version) ->
    {ok, _} = quorate:revert_state(tree, Version, #{timeout => 30000, hold_timers => true}),
    ok.

%% The first timer is due before the second is set, but hasn't caused it.
a_slow_init_has_no_successors(Config) -> on_node(Config, fun() ->
    Rest = [{sleep, 5}, {timer, ?HOUR, late}],
    [begin
         create([child(a, Init, #{rest => Rest}), child(slow, [{sleep, 30}], #{})]),
         seen(a, connect),
         cycle(),
         ?assertEqual([late], awaited())
     end || Init <- [[{timer, 0, connect} | Rest], [{deferred, 0, connect} | Rest],
                     [{deferred, 0, connect}, {then, {continue, rest}}]]]
end).

%% Only at the first start does the timer fire during `handle_continue', which then sets another.
a_slow_continue_has_no_successors(Config) -> on_node(Config, fun() ->
    persistent_term:put(is_slow, true),
    Rest = [{if_set, is_slow, {sleep, 1100}}, {timer, ?HOUR, late}],
    create([child(a, [{timer, 1000, connect}, {then, {continue, rest}}], #{rest => Rest})]),
    seen(a, connect),
    persistent_term:erase(is_slow),
    cycle(),
    ?assertEqual([late], awaited())
end).

work_waits_for_the_state(Config) -> on_node(Config, fun() ->
    Slow = child(slow, [{sleep, 30}], #{}),
    create([child(a, [{deferred, 0, poll}, {keep, x, {deferred, ?HOUR, late}}], #{}), Slow]),
    ?assertEqual(0, seen(a, poll)),
    cycle(),
    kill(whereis(a)),
    ?assertEqual({[poll], [late]}, {state(a), awaited()}),
    ok = call(a, [{cancel, x}]),
    ?assertEqual([], awaited()),
    create([child(a, [{deferred, 0, poll}], #{poll => [{deferred, ?HOUR, poll}]}), Slow]),
    seen(a, poll),
    [cycle() || _ <- [1, 2]],
    ?assertEqual({[poll], [poll]}, {awaited(), state(a)}),
    {ok, Plain} = ct_waiter:start_link(plain, [{deferred, 0, poll}], #{}),
    seen(plain, poll),
    gen_server:stop(Plain)
end).

a_root_exits_before_its_restore(Config) -> on_node(Config, fun() ->
    create(child(a, [{if_set, flag, {send, close}}], #{close => [{then, stop}]})),
    ok = call([], [{send, bid}]),
    sleep(),
    ct_waits:set_flag(true),
    ?assertMatch({error, _}, quorate:wake(tree, #{timeout => 200})),
    ?awaitMatch([{_, <<"the root: it exits before its state is restored", _/binary>>}],
                quorate_server_findings:list(tree)),
    ct_waits:set_flag(false),
    ?awaitMatch({ok, [bid]}, quorate:call(tree, get))
end).

an_idle_tree_is_not_written(Config) -> on_node(Config, fun() ->
    create([child(a)], #{checkpoint => #{interval => 20}}),
    ok = call(a, [{timer, ?HOUR, ring}, {monitor, self()}]),
    save(),
    Before = quorate:recover_state(tree),
    [] = state(a),
    save(),
    {ok, Sandbox, _} = quorate_node_table:sandbox(tree),
    ?awaitMatch(true, lists:member(Sandbox, quorate_idle_monitor:saved())),
    ?assertEqual(Before, quorate:recover_state(tree))
end).

%% Each start runs the timers of `init', and no others.
carry_state(Config) -> on_node(Config, fun() ->
    ct_trees:create([child(a, [{timer, 50, connect}], #{})], #{tree => #{carry => state}}),
    seen(a, connect),
    {ok, ok} = saved(a, [{keep, x, {timer, ?HOUR, x}}, {keep, y, {value, self()}}]),
    cycle(),
    seen(a, connect),
    ?assertEqual({[], self()}, {awaited(), call(a, {get, y})})
end).

%% The fixture was written once, by write_fixture/1, and must never change. Its member has long
%% gone, its first timer is overdue, and its second has a century left.
format_2(Config) ->
    {ok, Bytes} = file:read_file(fixture()),
    on_node(Config, fun() ->
        ct_trees:create_stored(fixture_tree(), binary_to_term(Bytes)),
        ok = call(a, [{cancel, y}]),
        ?assertEqual({[{canceled, lobby, true}, soon, {down, ann}, {canceled, y, true}], [dim], []},
                     {state(a), state(light), awaited()})
    end).

write_fixture(Config) ->
    File = fixture(),
    on_node(Config, fun() ->
        create(fixture_tree()),
        ok = call(light, {{on, 1000}, [], []}),
        {ok, ok} = saved(a, [{cancel, lobby}, {keep, x, {start_timer, 1000, soon}},
                             {keep, y, {timer, 876000 * ?HOUR, late}},
                             {keep, ann, {monitor, self()}}]),
        ok = file:write_file(File, term_to_binary(ct_waits:stored()))
    end).

fixture() -> filename:join(quorate_ct:top(), "test/erl/trees/format_2.etf").

fixture_tree() -> [child(a, [{keep, lobby, {timer, ?HOUR, close}}], #{}), ct_light:child([])].
