%% SPDX-License-Identifier: Apache-2.0
%% Busy trees, their mail and their members, and what is reported instead of being carried.
-module(tree_mail_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [call/2, saved/2, state/1, cycle/0, lose/0, sleep/0, kill/1,
                   save/0, problems/0, aside/0]).
-import(ct_waits, [create/1, create/2]).
-import(ct_waits, [on_node/2, seen/2, flush/0, awaited/0, hints/0, member/0, set_flag/1]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).

cases() ->
    [a_poller_stops_no_save, a_slow_chain_is_awaited, one_loop_runs, a_computation_continues,
     mail_from_others_stays, terminate_handles_no_saved_mail, an_adapter_keeps_its_way,
     a_room_keeps_its_members, members_in_start_arguments, a_revert_deletes_no_room,
     a_revert_deletes_no_child, a_thousand_members, calls_before_the_hook, a_flood_of_timers,
     a_message_cannot_trap_a_child, what_is_left_out_is_reported,
     an_outdated_function, too_much_mail, a_lost_trace_is_reported, hints_of_check,
     a_loop_outlasts_crashes, a_debugger_doubles_no_interval].

%% Mail

poller(Name, Ms) -> child(Name, [{send, poll}], #{poll => [{sleep, Ms}, {send, poll}]}).

a_poller_stops_no_save(Config) -> on_node(Config, fun() ->
    create([child(a), child(p, [], #{poll => [{sleep, 120}, {send, poll}]})]),
    ok = call(p, [{send, poll}]),
    ?assertEqual({ok, ok}, saved(a, [{cast, p, hello}])),
    ?assertMatch({ok, [_, #{state := #{log := Log}}]} when length(Log) < 15,
                 in_order(quorate_tree:decode(ct_waits:stored()))),
    ?assertEqual([poll], awaited())
end).

in_order({ok, States}) -> {ok, lists:sort(fun(#{path := A}, #{path := B}) -> A =< B end, States)}.

a_slow_chain_is_awaited(Config) -> on_node(Config, fun() ->
    Line = [{a, 0, b}, {b, 1100, c}, {c, 50, d}, {d, 50, e}, {e, 0, nobody}],
    create([child(Name, [], #{go => [{sleep, Ms}, {cast, Next, go}]}) || {Name, Ms, Next} <- Line]),
    {ok, ok} = saved(a, [{send, go}]),
    {ok, States} = quorate_tree:decode(ct_waits:stored()),
    ?assertEqual(lists:duplicate(5, [go]), [Log || #{state := #{log := Log}} <- States])
end).

one_loop_runs(Config) -> on_node(Config, fun() ->
    Pass = fun(To) -> #{ball => [{sleep, 1}, {cast, To, ball}]} end,
    [begin
         create(Children),
         [cycle() || _ <- lists:seq(1, Moves)],
         ?assertMatch([_], awaited())
     end || {Moves, Children} <- [{10, [poller(p, 1)]},
                                  {3, [child(a, [], Pass(b)), child(b, [{send, ball}], Pass(a))]}]]
end).

a_computation_continues(Config) -> on_node(Config, fun() ->
    create([child(a, [], maps:from_list([{N, [{sleep, 2}, {send, N + 1}]}
                                         || N <- lists:seq(1, 199)]))]),
    ok = call(a, [{send, 1}]),
    [cycle() || _ <- [1, 2, 3]],
    seen(a, 200),
    ?assertEqual({lists:seq(1, 200), [{a, N} || N <- lists:seq(1, 199)]}, {state(a), flush()})
end).

%% Each poll has an outside process send a letter, so there is one in the mailbox at the restore.
mail_from_others_stays(Config) -> on_node(Config, fun() ->
    {ok, Post} = ct_waiter:start_link(post, [], #{}),
    Order = {if_set, flag, {apply, gen_server, call, [post, [{cast, p, letter}]]}},
    create([child(p, [{send, poll}], #{poll => [{sleep, 1}, Order, {send, poll}]})]),
    sleep(),
    {ok, [#{state := #{log := Before}}]} = quorate_tree:decode(ct_waits:stored()),
    set_flag(true),
    ?awaitMatch([poll, letter, letter, poll | _], lists:nthtail(length(Before), state(p))),
    ct_trees:remove(),
    gen_server:stop(Post)
end).

terminate_handles_no_saved_mail(Config) -> on_node(Config, fun() ->
    create([child(a), child(b, [{apply, erlang, process_flag, [trap_exit, true]}],
                            #{terminate => [{sleep, 200}, {apply, gen_server, call, [a, get]}]})]),
    ok = call(a, [{timer, 150, ring}]),
    cycle(),
    ?assertEqual({[ring], [{a, ring}]}, {state(a), flush()})
end).

an_adapter_keeps_its_way(Config) -> on_node(Config, fun() ->
    create([child(a, [], #{poll => [{send, poll}]})], #{tree => #{children => #{a => ?MODULE}}}),
    {ok, ok} = saved(a, [{timer, ?HOUR, x}, {monitor, self()}, {keep, member, {value, self()}}]),
    ?assertEqual({[], [{[a], left_to_adapter}]}, {awaited(), hints()}),
    {ok, ok} = saved(a, [{send, poll}]),
    ?assert(lists:member({[a], mail}, hints())),
    lose(),
    ?assertEqual({self(), {monitors, []}},
                 {call(a, {get, member}), process_info(whereis(a), monitors)})
end).

save(State) -> State#{log := []}.

restore(Saved, _) -> Saved.

%% Members

a_room_keeps_its_members(Config) -> on_node(Config, fun() ->
    [begin
         create([child(room)], #{tree => #{children => Rules}}),
         [Ann, Bob, Cid] = [member() || _ <- [1, 2, 3]],
         {ok, ok} = saved(room, [{keep, ann, {monitor, Ann}}, {keep, bob, {monitor, Bob}},
                                 {keep, cid, {monitor, Cid}}, {keep, pid, {value, Cid}}]),
         sleep(),
         kill(Ann),
         ok = call(room, [{demonitor, bob}]),
         cycle(),
         [kill(Pid) || Pid <- [Bob, Cid]],
         seen(room, {down, cid}),
         cycle(),
         ?assertEqual({[{down, ann}, {demonitored, bob, true}, {down, cid}], Cid, []},
                      {state(room), call(room, {get, pid}), problems()})
     end || Rules <- [#{}, #{room => keep}]]
end).

%% The new `init' monitors too, and gets that `DOWN' before its restore.
members_in_start_arguments(Config) -> on_node(Config, fun() ->
    Root = create([]),
    [Ann, Bob] = [member(), member()],
    Init = [{keep, ann, {monitor, Ann}}, {keep, bob, {monitor, Bob}}],
    {ok, _} = supervisor:start_child(Root, child(seat, Init, #{})),
    sleep(),
    kill(Ann),
    ?assertEqual([{down, ann}], state(seat)),
    cycle(),
    kill(Bob),
    seen(seat, {down, bob}),
    ?assertEqual({[{down, ann}, {down, bob}], []}, {state(seat), problems()})
end).

a_revert_deletes_no_room(Config) -> on_node(Config, fun() ->
    create(child(room, [], #{{down, ann} => [{then, stop}]}), #{history => true}),
    Ann = member(),
    {ok, ok} = saved([], [{keep, ann, {monitor, Ann}}, {send, post}]),
    {ok, _, Version} = quorate:recover_state(tree),
    {ok, ok} = saved([], [{demonitor, ann}]),
    kill(Ann),
    {ok, _} = quorate:revert_state(tree, Version, #{timeout => 30000}),
    ?awaitMatch({ok, [post]}, quorate:call({tree, []}, get)),
    ?assertEqual([{[], message}], aside())
end).

a_revert_deletes_no_child(Config) -> on_node(Config, fun() ->
    Room = child(room, [], #{{down, ann} => [{then, stop}]}),
    {ok, _} = supervisor:start_child(create([], #{history => true}), Room#{restart => temporary}),
    Ann = member(),
    {ok, ok} = saved(room, [{keep, ann, {monitor, Ann}}]),
    {ok, _, Version} = quorate:recover_state(tree),
    kill(Ann),
    seen(room, {down, ann}),
    save(),
    ?assertEqual([], aside()),
    {ok, _} = quorate:revert_state(tree, Version, #{timeout => 30000}),
    ?awaitMatch([{[room], crashed}], aside())
end).

a_thousand_members(Config) -> on_node(Config, fun() ->
    create([child(room)]),
    Members = [{N, member()} || N <- lists:seq(1, 1500)],
    {ok, ok} = saved(room, [Step || {N, Pid} <- Members,
                                    Step <- [{keep, N, {monitor, Pid}}, {timer, ?HOUR + N, N}]]),
    cycle(),
    sleep(),
    [kill(Pid) || {_, Pid} <- Members],
    ?assertEqual({[{down, N} || {N, _} <- Members], [N || {N, _} <- Members]},
                 {lists:sort(state(room)), awaited()})
end).

%% The first call of a dynamic child may come before its hook, and then looks like its `init'.
calls_before_the_hook(Config) -> on_node(Config, fun() ->
    Ann = member(),
    set_flag([{keep, ann, {monitor, Ann}}, {keep, x, {timer, ?HOUR, x}}, {cancel, x},
              {keep, y, {timer, ?HOUR, y}}]),
    {ok, _} = supervisor:start_child(create([]), #{id => a, start => {?MODULE, start_called, []}}),
    set_flag([]),
    [cycle() || _ <- [1, 2]],
    kill(Ann),
    ok = call(a, [{cancel, y}]),
    ?assertEqual({[{canceled, x, true}, {down, ann}, {canceled, y, true}], []},
                 {state(a), problems()})
end).

start_called() ->
    {ok, Pid} = ct_waiter:start_link(a, [], #{}),
    {gen_server:call(Pid, persistent_term:get(flag)), Pid}.

%% A fresh child never takes its events.
a_flood_of_timers(Config) -> on_node(Config, fun() ->
    create([child(a), child(b)], #{tree => #{children => #{b => fresh}}}),
    Once = fun(N) -> erlang:cancel_timer(erlang:send_after(?HOUR, self(), N)) end,
    ok = call(b, [{apply, lists, foreach, [Once, lists:seq(1, 50000)]}]),
    {ok, ok} = saved(a, [{timer, ?HOUR, x}]),
    ?assertEqual({[x], []}, {awaited(), hints()}),
    ?assert(erlang:external_size(sys:get_state(quorate_tree_collector)) < 500000)
end).

%% What isn't carried

%% A supervisor restarts the child, or gives up, or the child is the root.
a_message_cannot_trap_a_child(Config) -> on_node(Config, fun() ->
    Child = child(a, [], #{ring => [{if_set, flag, {exit, bug}}]}),
    [begin
         create(Spec),
         {ok, ok} = saved(a, [{send, kept}, {timer, ?HOUR, other}, {timer, ?HOUR, late}]),
         flush(),
         set_flag(true),
         change_items(fun({_, _, _, Term} = Item) ->
                              case binary_to_term(Term) of
                                  other -> {mail, none, none, term_to_binary(ring)};
                                  _ -> Item
                              end
                      end),
         ?awaitMatch({ok, #{set_aside := [#{reason := message}]}}, quorate_tree:info(tree)),
         ?assertEqual({lists:duplicate(3, {a, ring}), [kept], [late]},
                      {flush(), state(a), awaited()}),
         ?assertMatch([_], quorate_server_findings:list(set_aside)),
         ?assertMatch({ok, [_, #{messages := [{mail, ring}]}]},
                      quorate_tree:decode(ct_waits:stored())),
         set_flag(false),
         ?assertEqual([{error, no_child}, ok], [quorate_tree:resend(tree, Id) || Id <- [b, a]]),
         ?assertEqual({[kept, ring], [], [late]}, {state(a), aside(), awaited()})
     end || Spec <- [[Child], ct_plant:tree([Child], #{intensity => 1}), Child]]
end).

%% The supervisor survives, so only the worker's count of crashes can stop a deployment.
a_loop_outlasts_crashes(Config) -> on_node(Config, fun() ->
    Tick = {timer, ?HOUR, tick},
    [begin
         create([child(a, [First], #{tick => [{if_set, flag, {exit, bug}} | Next]})]),
         cycle(),
         {ok, ok} = saved(a, []),
         ?assertNot(quorate_start_failures:has(<<"tree">>)),
         set_flag(true),
         expire(Saved),
         ?awaitMatch([_], ct_poller:stored_retries(tree)),
         set_flag(false),
         ?awaitMatch(true, quorate_start_failures:has(<<"tree">>)),
         ?assertEqual([], aside()),
         ?awaitMatch([Saved], awaited())
     end || {First, Next, Saved} <- [{Tick, [Tick], tick}, {interval(), [], {?HOUR, tick}}]]
end).

a_debugger_doubles_no_interval(Config) -> on_node(Config, fun() ->
    create([child(a, [interval()], #{})]),
    {ok, ok} = saved(a, []),
    Tracer = member(),
    _ = erlang:trace(new_processes, true, [call, {tracer, Tracer}]),
    try
        cycle(),
        %% The interval of an untraced `init' runs unseen.
        Unseen = [{?HOUR, tick} || {_, untraced} <- hints()],
        ?assertEqual([{?HOUR, tick}], Unseen ++ awaited())
    after
        erlang:trace(new_processes, false, [all]),
        kill(Tracer)
    end,
    cycle(),
    ?assertEqual([{?HOUR, tick}], awaited())
end).

interval() -> {apply, timer, send_interval, [?HOUR, tick]}.

%% Restarts the tree as if the time of a saved timer had come.
expire(Message) ->
    change_items(fun({How, _, Id, Term} = Item) ->
                         case binary_to_term(Term) of
                             Message -> {How, 1, Id, Term};
                             _ -> Item
                         end
                 end).

change_items(Fun) ->
    Change = fun Change(#{children := #{a := A} = All} = Up) ->
                     Up#{children := All#{a := Change(A)}};
                 Change(#{pending := Items} = Entry) -> Entry#{pending := lists:map(Fun, Items)}
             end,
    {Tag, Format, #{root := Root} = Map} = ct_waits:stored(),
    {ok, #{epoch := Epoch, pid := Pid}} = quorate:sandbox(tree),
    {ok, _} = quorate_writer:write(tree, Epoch, {Tag, Format, Map#{root := Change(Root)}}, #{}),
    kill(Pid).

what_is_left_out_is_reported(Config) -> on_node(Config, fun() ->
    [begin
         create([child(a)]),
         ?assertEqual({[], {ok, ok}}, {hints(), saved(a, [Step])}),
         ?assertEqual({[{[a], Reason}], []}, {hints(), problems()}),
         ?assert(lists:member(tree_parts_left_out,
                              [Name || #{name := Name}
                                           <- map_get(notes, quorate_local_health:report())]))
     end || {Reason, Step} <- [{timer_for_other, {timer, ?HOUR, witness, x}},
                               {timer_module,
                                {apply, timer, apply_after, [?HOUR, lists, sum, [[]]]}},
                               {left_out, {timer, ?HOUR, {reply, atomics:new(1, [])}}}]]
end).

an_outdated_function(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    ok = ct_code:load(maker, ["make() -> fun() -> old end."]),
    {ok, ok} = saved(a, [{timer, ?HOUR, apply(maker, make, [])}, {timer, ?HOUR, data}]),
    true = ct_trees:sleep(),
    ok = ct_code:load(maker, ["make() -> fun() -> new end."]),
    ?awaitMatch({ok, []}, quorate:call({tree, a}, get)),
    ?assertEqual({[data], [{[a], outdated_message}]}, {awaited(), hints()})
end).

too_much_mail(Config) -> on_node(Config, fun() ->
    create([child(a)]),
    Large = binary:copy(<<0:8192>>, 65 * 1024),
    ?assertEqual({ok, ok}, saved(a, [{timer, ?HOUR, Large}, {timer, ?HOUR, small}])),
    ?assertEqual({[small], [{[a], too_large}]}, {awaited(), hints()}),
    ?assertEqual({error, {not_saved, {badarg, state}}}, saved(a, [{keep, x, {value, Large}}])),
    ct_trees:create_plain([child(a)]),
    ?assertEqual({error, {not_saved, {badarg, {limit, size}}}},
                 saved(a, [{keep, x, {value, Large}}])),
    {ok, ok} = saved(a, [{keep, x, {value, binary:part(Large, 0, 20000)}}]),
    ?assertMatch(#{patches := auto}, ct_trees:options(tree)),
    ok = quorate:change_sandbox(tree, #{patches => true}),
    cycle(),
    ?assertEqual({error, {not_saved, {badarg, state}}}, saved(a, [{keep, x, {value, Large}}]))
end).

%% The timers from before and after the gap are carried. A session is safe from debuggers.
a_lost_trace_is_reported(Config) -> on_node(Config, fun() ->
    Debuggers = [fun() -> erlang:trace(whereis(a), false, [all]) end,
                 fun() -> erlang:trace_pattern({'_', '_', '_'}, false, []) end],
    [begin
         create([child(a)]),
         {ok, ok} = saved(a, [{timer, ?HOUR, before}]),
         Break(),
         {ok, ok} = saved(a, []),
         ?assertEqual([{[a], untraced}], hints()),
         ok = call(a, [{timer, 2 * ?HOUR, later}]),
         cycle(),
         ?assertEqual({[before, later], []}, {awaited(), hints()})
     end || Break <- [fun() -> kill(whereis(quorate_tree_collector)) end
                      | [Each || erlang:system_info(otp_release) < "27", Each <- Debuggers]]]
end).

hints_of_check(Config) -> on_node(Config, fun() ->
    {ok, Outside} = supervisor:start_link(ct_plant, {children, #{}, []}),
    Check = fun(Init, Steps) ->
        set_flag(false),
        Exercise = fun(Root) -> ok = gen_server:call(Root, Steps), set_flag(true) end,
        {ok, #{hints := Hints, warnings := Warnings, not_carried := []}} =
            quorate_tree:check(child(a, Init, #{close => [{then, stop}]}), true, Exercise),
        [Reason || #{reason := Reason} <- ct_trees:losses(Hints) -- Warnings]
    end,
    [?assertEqual({Init, Hints}, {Init, Check(Init, Steps)})
     || {Hints, Init, Steps} <-
            [{[], [{timer, ?HOUR, tick}], [{keep, x, {monitor, self()}}]},
             {[sends_before_restore], [{then, {continue, poll}}], []},
             {[exits_before_restore], [{if_set, flag, {send, close}}], []},
             {[timer_before_restore], [{until, os:system_time(millisecond) + ?HOUR, close}], []},
             {[monotonic_time], [{keep, x, {value, erlang:monotonic_time(second) + 60}}], []},
             {[sends_before_restore], [{cast, member(), connected}], []},
             {[outside_child], [{apply, supervisor, start_child, [Outside, child({c})]}], []},
             {[outside_child], [], [{apply, supervisor, start_child, [Outside, child({b})]}]},
             {[], [], [{apply, quorate, with_lock, [lock, fun erlang:self/0]}]},
             {[], [], [{apply, logger, error, ["libraries ask whether their processes live"]}]},
             {[process_alive], [], [{apply, erlang, is_process_alive, [self()]}]}]]
end).
