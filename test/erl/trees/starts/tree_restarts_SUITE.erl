%% SPDX-License-Identifier: Apache-2.0
%% What a process gets back when it starts again, after many timers, a debugger, or its own exit.
-module(tree_restarts_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [unsaved/2]).
-import(ct_trees, [call/2, saved/2, state/1, cycle/0, kill/1, save/0,
                   aside/0]).
-import(ct_waits, [create/1, create/2]).
-import(ct_waits, [on_node/2, seen/2, flush/0, awaited/0, hints/0]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).

cases() ->
    [many_cancellations_count, the_trace_is_repaired, a_debugger_keeps_its_trace,
     a_stop_spends_its_timer, another_stop_spends_no_timer,
     three_restarts_are_enough, an_unseeded_generator_starts_anew,
     labels_are_carried, a_restore_repeats_no_enter_call,
     carry_state_keeps_outside_pids].

many_cancellations_count(Config) -> on_node(Config, fun() ->
    {ok, _} = pg:start(many),
    create([child(a)]),
    [{ok, ok} = saved(a, [each(fun(N) -> pg:Name(many, N, self()) end, 1100)])
     || Name <- [join, leave]],
    ?assertEqual([], hints())
end).

%% Nothing reads the tree until the trace works again.
the_trace_is_repaired(Config) -> on_node(Config, fun() ->
    create([child(a), ct_light:child([{state_timeout, ?HOUR, unused}])]),
    save(),
    ok = use_debugger(erlang:system_info(otp_release) >= "27"),
    Probe = fun() ->
        ok = unsaved(a, [{timer, 0, is_traced}]),
        Collected = quorate_tree_check_losses:leaves(sys:get_state(quorate_tree_collector)),
        lists:member(is_traced, Collected)
    end,
    ?awaitMatch(true, Probe()),
    ?assertEqual({ok, ok}, saved(a, [{keep, x, {monitor, self()}}])),
    ?assertEqual({ok, ok}, saved(light, {{on, ?HOUR}, [], []}))
end).

use_debugger(false) ->
    erlang:trace(all, false, [all]),
    erlang:trace_pattern({'_', '_', '_'}, false, []),
    ok;
use_debugger(true) ->
    Session = apply(trace, session_create, [debugger, self(), []]),
    apply(trace, function, [Session, {lists, sum, 1}, true, []]),
    apply(trace, function, [Session, {'_', '_', '_'}, false, []]),
    true = apply(trace, session_destroy, [Session]),
    ok.

a_debugger_keeps_its_trace(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    Debugger = ct_waits:member(),
    ok = sys:suspend(quorate_tree_collector),
    [erlang:trace(whereis(a), IsOn, Flags)
     || {IsOn, Flags} <- [{false, [all]}, {true, [call, {tracer, Debugger}]}]],
    ok = sys:resume(quorate_tree_collector),
    quorate_tree_collector ! repair,
    ok = quorate_tree_collector:catch_up(),
    Result = saved(a, [{keep, x, {monitor, self()}}]),
    ?assertEqual({tracer, Debugger}, erlang:trace_info(whereis(a), tracer)),
    Hints = [{[a], Why} || erlang:system_info(otp_release) < "27", Why <- [left_out, untraced]],
    ?assertEqual({{ok, ok}, Hints}, {Result, hints()})
end).

%% The first timer fires after the save too, so it has to return.
a_stop_spends_its_timer(Config) -> on_node(Config, fun() ->
    Stop = [{then, stop}],
    Child = child(a, [{keep, x, {timer, ?HOUR, {over, 2}}}],
                  #{{over, 2} => [{then, {continue, stop}}], stop => Stop}),
    [begin
         create(Spec),
         {ok, ok} = saved(a, [{cancel, x}, {timer, 1500, {over, 1}},
                              {keep, x, {timer, 1510, {over, 2}}}]),
         seen(a, stop),
         [seen(a, {over, N}) || N <- [1, 2, 1]],
         ?assertMatch({[_, {over, 1}], [{over, 2}], []}, {state(a), awaited(), aside()}),
         ?assertEqual([{a, {canceled, x, true}}], flush())
     end || Spec <- [[Child], Child#{restart => permanent}]]
end).

another_stop_spends_no_timer(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    {ok, ok} = saved(a, [{timer, 1500, ring}]),
    seen(a, ring),
    ok = gen_server:stop(a),
    ?assertEqual(0, seen(a, ring))
end).

three_restarts_are_enough(Config) -> on_node(Config, fun() ->
    Root = create(ct_plant:tree([child(a, [], #{ring => [{exit, bug}]})], #{intensity => 3})),
    {ok, ok} = saved(a, [{timer, 1500, ring}]),
    [seen(a, ring) || _ <- [1, 2, 3]],
    ?awaitMatch([_], begin save(), ct_poller:stored_retries(tree) end),
    ?assertEqual({[], true}, {flush(), is_process_alive(Root)})
end).

an_unseeded_generator_starts_anew(Config) -> on_node(Config, fun() ->
    Draw = {keep, x, {apply, rand, uniform, [1 bsl 50]}},
    Next = fun() -> ok = unsaved(a, [Draw]), X = unsaved(a, {get, x}), kill(whereis(a)), X end,
    Seed = {apply, rand, seed, [exsss, 7]},
    [begin
         create([child(a, Init, #{})]),
         {ok, ok} = saved(a, Steps),
         ?assertEqual({Steps, Count}, {Steps, length(lists:usort([Next() || _ <- [1, 2, 3]]))})
     end || {Init, Steps, Count} <- [{[], [Draw], 3}, {[Draw], [], 3}, {[Draw], [Seed], 1},
                                     {[], [Draw, {apply, rand, export_seed, []}], 1},
                                     {[Seed], [{apply, rand, seed, [exsss]}], 3}]]
end).

labels_are_carried(Config) -> on_node(Config, fun() ->
    Set = fun(Metadata) -> {apply, logger, update_process_metadata, [Metadata]} end,
    ok = logger:set_process_metadata(#{creator => test}),
    create([child(a, [Set(#{release => 1})], #{})]),
    ok = logger:unset_process_metadata(),
    {ok, ok} = saved(a, [Set(#{room => 7, request => make_ref()}),
                         {apply, erlang, put, ['$process_label', room]}]),
    ct_waits:deploy([child(a, [Set(#{release => 2})], #{})]),
    cycle(),
    ok = call(a, [{keep, x, {apply, logger, get_process_metadata, []}},
                  {keep, y, {apply, erlang, get, ['$process_label']}}]),
    ?assertEqual({#{room => 7, release => 2}, room},
                 {maps:remove(sandbox, call(a, {get, x})), call(a, {get, y})})
end).

a_restore_repeats_no_enter_call(Config) -> on_node(Config, fun() ->
    create([#{id => m, start => {gen_statem, start_link, [?MODULE, [], []]}}]),
    1 = call(m, open),
    cycle(),
    ?assertEqual({2, 1}, {call(m, open), length(flush())})
end).

carry_state_keeps_outside_pids(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    {ok, ok} = saved(a, [{keep, ann, {value, self()}}, {keep, x, {monitor, self()}}]),
    ok = quorate:change_sandbox(tree, #{tree => #{carry => state}}),
    [begin ?assertEqual({ok, ok}, saved(a, [{send, N}])), cycle() end || N <- [1, 2]],
    ?assertEqual({[1, 2], self(), []}, {state(a), call(a, {get, ann}), aside()})
end).

each(Fun, Count) -> {apply, lists, foreach, [Fun, lists:seq(1, Count)]}.

%% A state machine that counts how often it has entered `open'

init([]) -> {ok, closed, 1}.

callback_mode() -> [handle_event_function, state_enter].

handle_event(enter, _, closed, _) ->
    keep_state_and_data;
handle_event(enter, _, open, Count) ->
    witness ! {m, entered, Count},
    {keep_state, Count + 1, {state_timeout, ?HOUR, close}};
handle_event({call, From}, State, _, Count) ->
    {next_state, State, Count, {reply, From, Count}}.
