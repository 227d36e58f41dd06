%% SPDX-License-Identifier: Apache-2.0
%% Watching a start is bounded, and costs no tree its timers.
-module(tree_watch_limits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_watched, [start/1, run/1, reasons/0, is_traced/1, announce/0]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).
-define(TREE, #{tree => true, timeout => 30000}).

cases() ->
    [a_watch_ends, a_large_message_ends_it, a_long_init_is_reported, a_flood_costs_no_timer,
     mail_is_not_doubled, eight_at_a_time, a_debugger_has_a_pattern].

on_node(Config, Fun) -> ct_trees:on_node(Config, fun() -> lobby = ct_watched:lobby(), Fun() end).

chatter(Count) -> [nobody() ! Each || Each <- lists:seq(1, Count)].

nobody() -> {nobody, node()}.

await_end() ->
    ?awaitMatch(false, is_traced(ct_watched:root())),
    quorate_tree_collector ! repair,
    ?awaitMatch(false, is_traced({ets, insert, 2})).

%% Only the pattern on `terminate' stays.
a_watch_ends(Config) -> on_node(Config, fun() ->
    start(fun() -> #{terminate => fun(_) -> announce() end} end),
    ?assertEqual([true, true], [is_traced(ct_watched:root()), is_traced({ets, insert, 2})]),
    run(fun() -> chatter(2000) end),
    await_end(),
    run(fun() -> lobby ! self() end),
    ?assertEqual([], reasons()),
    _ = quorate:call(tree, {stop, broken}),
    ?awaitMatch({ok, _}, quorate:call(tree, get)),
    ?assertEqual([terminate_effect], reasons())
end).

a_large_message_ends_it(Config) -> on_node(Config, fun() ->
    start(fun() -> 0 end),
    run(fun() -> nobody() ! lists:seq(1, 1100000) end),
    await_end()
end).

a_long_init_is_reported(Config) -> on_node(Config, fun() ->
    start(fun() -> announce(), chatter(3000), 0 end),
    ?assertEqual([start_effect], reasons()),
    start(fun() -> chatter(3000), announce(), 0 end),
    ?assertEqual([], reasons())
end).

%% The patterns of a watch also apply to a tree that isn't watched.
a_flood_costs_no_timer(Config) -> on_node(Config, fun() ->
    start(fun() -> 0 end),
    {ok, _} = quorate:create_sandbox(busy, {ct_plant, 0}, #{tree => true}),
    Flood = fun(State) ->
        Table = ets:new(rows, []),
        true = erlang:suspend_process(whereis(quorate_tree_collector)),
        [ets:insert(Table, {row, Each}) || Each <- lists:seq(1, 30000)],
        true = erlang:resume_process(whereis(quorate_tree_collector)),
        ok = quorate_tree_collector:await_events(),
        _ = erlang:send_after(?HOUR, self(), ring),
        true = ets:delete(Table),
        State
    end,
    {ok, ok} = quorate:call(busy, Flood, #{save => true, timeout => 30000}),
    ?assertNot(is_traced({ets, insert, 2})),
    ?assertMatch({ok, #{timers := [_], hints := []}}, quorate_tree:info(busy)),
    ok = quorate:stop_sandbox(busy)
end).

%% The restore traces sends too, and this loop ends the watch meanwhile.
mail_is_not_doubled(Config) -> on_node(Config, fun() ->
    start(fun() -> self() ! {loop, fun ?MODULE:loop/1}, 0 end),
    [begin
         ok = ct_trees:save(),
         ct_trees:lose(),
         Queued = fun(_) -> element(2, process_info(self(), messages)) end,
         ?assertMatch([_], [Each || {loop, _} = Each <- ct_trees:call([], {ask, Queued})])
     end || _ <- [1, 2, 3]]
end).

loop(State) ->
    _ = chatter(300),
    timer:sleep(1),
    self() ! {loop, fun ?MODULE:loop/1},
    State.

eight_at_a_time(Config) -> on_node(Config, fun() ->
    [start(fun() -> 0 end) || _ <- [1, 2, 3]],
    ct_trees:remove(),
    ?awaitMatch([], quorate_tree_watches:watchers()),
    Ids = [integer_to_binary(Number) || Number <- lists:seq(1, 10)],
    [{ok, _} = quorate:create_sandbox(Id, {gen_server, start_link, [ct_watched, fun zero/0, []]},
                                      ?TREE) || Id <- Ids],
    ?assertEqual(8, length(quorate_tree_watches:watchers())),
    [ok = quorate:stop_sandbox(Id) || Id <- Ids],
    ?awaitMatch([], quorate_tree_watches:watchers())
end).

zero() -> 0.

%% Before OTP 27 a function has one pattern.
a_debugger_has_a_pattern(Config) -> on_node(Config, fun() ->
    1 = erlang:trace_pattern({file, write_file, 2}, [{'_', [], [{message, own}]}], []),
    start(fun() -> announce(), 0 end),
    run(fun() -> erlang:send_after(?HOUR, self(), ring) end),
    ?assertEqual([start_effect || erlang:system_info(otp_release) >= "27"], reasons()),
    ?assertMatch({[_], []}, {ct_trees:info(timers), ct_trees:losses()}),
    ?assertMatch({_, [{_, _, [{message, own}]}]},
                 erlang:trace_info({file, write_file, 2}, match_spec)),
    erlang:trace_pattern({file, write_file, 2}, false, [])
end).
