%% SPDX-License-Identifier: Apache-2.0
%% Servers that stop themselves: by a signal, to reconnect, or because their time is up.
-module(tree_own_stops_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_releases, [await_status/2]).
-import(ct_trees, [create/2, saved/2, aside/0]).
-import(ct_waits, [on_node/2, seen/2, flush/0]).

-include("../ct_trees.hrl").

-define(TREE, #{tree => true}).
-define(PERIOD_MS, 30).
%% Longer than a save takes, so that the timer is in it.
-define(FIRST_MS, 400).

cases() ->
    [a_signal_to_itself_ends_a_root, a_signal_to_itself_ends_a_child, other_signals_delete_nothing,
     without_a_restart_that_signal_restarts, the_timer_of_that_signal_fires_once,
     a_child_that_finishes_at_once_has_started,
     a_stopping_node_deletes_nothing, a_poller_reconnects, a_state_machine_reconnects,
     a_poller_reconnects_after_a_sleep, an_endless_outage_is_noted, a_countdown_stops_once,
     an_only_timer_stops_once, a_doubtful_poller_can_be_resent,
     a_finished_countdown_can_be_accepted,
     only_the_first_init_begins_the_loop, a_poller_is_read_after_its_timer_has_fired].

a_signal_to_itself_ends_a_root(Config) -> on_node(Config, fun() ->
    [begin
         Spec = ct_waiter:child(a, [], #{close => [signal_self(Function)]}),
         create(Spec#{restart => Restart}, ?TREE),
         {ok, ok} = saved([], [{keep, x, {value, 1}}, {timer, ?FIRST_MS, close}]),
         seen(a, close),
         case Restart of
             permanent -> ?awaitMatch({ok, 1}, saved([], {get, x}));
             _ -> await_status(tree, not_found)
         end,
         ?assertEqual({Restart, []}, {Restart, flush()})
     end || Restart <- [transient, temporary, permanent], Function <- [exit, exit_signal],
            erlang:function_exported(erlang, Function, 2)]
end).

without_a_restart_that_signal_restarts(Config) -> on_node(Config, fun() ->
    [begin
         create(maps:merge(maps:with([id, start], ct_waiter:child(a)), Type), ?TREE),
         {ok, ok} = saved([], [{keep, x, {value, 1}}]),
         a ! {do, close, [signal_self(exit)]},
         seen(a, close),
         ?awaitMatch({ok, 1}, saved([], {get, x})),
         a ! {do, close, [{exit, shutdown}]},
         seen(a, close),
         await_status(tree, not_found)
     end || Type <- [#{}, #{type => worker}]]
end).

%% Even if it is overdue, so that the root exits during its restore.
the_timer_of_that_signal_fires_once(Config) -> on_node(Config, fun() ->
    [begin
         Spec = ct_waiter:child(a, [], #{close => [signal_self(exit)]}),
         create(maps:with([id, start], Spec), #{tree => #{wake_for_timers => false}}),
         {ok, ok} = saved([], [{keep, x, {value, 1}}, {timer, ?FIRST_MS, close}]),
         ok = case IsOverdue of
                  true -> true = ct_trees:sleep(), timer:sleep(?FIRST_MS);
                  false -> ok
              end,
         _ = saved([], {get, x}),
         seen(a, close),
         ?awaitMatch({ok, 1}, saved([], {get, x})),
         ?assertEqual({IsOverdue, []}, {IsOverdue, flush()}),
         ct_trees:remove()
     end || IsOverdue <- [false, true]]
end).

%% The start waits for the `handle_continue', so this is the order that is otherwise a race.
a_child_that_finishes_at_once_has_started(Config) -> on_node(Config, fun() ->
    {ok, Supervisor} = quorate_supervisor:start_link(#{name => jobs, registry => quorate_tree,
                                                       prefix => "job:",
                                                       key => fun(_) -> "job:1" end,
                                                       tree => true}),
    Start = fun(Reason) ->
        Child = ct_plant:server(job, {continue, fun() -> exit(Reason) end}),
        Result = quorate_supervisor:start_child(jobs, Child#{restart => transient}),
        await_status("job:1", not_found),
        Result
    end,
    [?assertMatch({_, {ok, Pid}} when is_pid(Pid), {Reason, Start(Reason)})
     || Reason <- [normal, shutdown, {shutdown, done}]],
    ok = gen_server:stop(Supervisor)
end).

a_signal_to_itself_ends_a_child(Config) -> on_node(Config, fun() ->
    create([ct_plant:dynamic(rooms, transient)], ?TREE),
    [{ok, {ok, _}} = saved(rooms, {start_child, [Name, 0]}) || Name <- [a, b]],
    ok = gen_server:cast(a, fun(_) -> exit(self(), shutdown) end),
    ?awaitMatch(undefined, whereis(a)),
    exit(whereis(b), shutdown),
    ?awaitMatch([#{name := b, reason := crashed}], ct_trees:info(set_aside))
end).

other_signals_delete_nothing(Config) -> on_node(Config, fun() ->
    Trap = fun(Traps) -> {apply, erlang, process_flag, [trap_exit, Traps]} end,
    Signal = signal_self(exit),
    Service = ct_waits:member(),
    Exit = {'EXIT', self(), shutdown},
    Once = {apply, erlang, apply, [fun() -> persistent_term:erase(flag), exit(self(), shutdown) end,
                                   []]},
    Causes = [%% It has survived its own signal.
              fun() ->
                      Barrier = {apply, erlang, apply, [ct_trees:barrier(), []]},
                      a ! {do, survive, [Trap(true), Signal, {sleep, 1},
                                         {send, {do, wait, [Trap(false), Barrier]}}]},
                      exit(ct_trees:reached(), shutdown)
              end,
              fun() -> a ! {do, pass, [Trap(true)]}, a ! Exit end,
              fun() ->
                      {ok, ok} = saved([], [{keep, y, {monitor, Service}}]),
                      exit(Service, shutdown)
              end,
              fun() -> a ! {do, another, [{apply, erlang, exit, [ct_waits:member(), shutdown]},
                                          {exit, bug}]}
              end],
    [begin
         On = #{Exit => [Trap(false), Signal], {down, y} => [{if_set, flag, Once}]},
         ct_waits:set_flag(true),
         create((ct_waiter:child(a, [], On))#{restart => transient}, ?TREE),
         {ok, ok} = saved([], [{keep, x, {value, 1}}]),
         Ref = monitor(process, a),
         Cause(),
         receive {'DOWN', Ref, _, _, _} -> ok end,
         ?awaitMatch({N, {ok, 1}}, {N, saved([], {get, x})})
     end || {N, Cause} <- lists:enumerate(Causes)]
end).

a_stopping_node_deletes_nothing(Config) -> on_node(Config, fun() ->
    create((ct_waiter:child(a))#{restart => transient}, ?TREE),
    {ok, ok} = saved([], [{keep, x, {value, 1}}]),
    ok = quorate_leaving:announce(),
    try
        a ! {do, close, [signal_self(exit)]},
        seen(a, close),
        ?awaitMatch({ok, 1}, saved([], {get, x}))
    after
        quorate_leaving:init(#{})
    end
end).

%% More often than a crashing timer gets attempts.
a_poller_reconnects(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, {poller, {shutdown, closed}}, Options),
         [begin await_polls(3), disconnect() end || _ <- [1, 2, 3, 4, 5]],
         await_polls(3),
         ?assertEqual({Place, Options, []}, {Place, Options, aside()})
     end || Place <- [child, root], Options <- [#{}, ?TREE]]
end).

a_state_machine_reconnects(Config) -> on_node(Config, fun() ->
    [begin
         start(child, machine, Options),
         await_polls(3),
         disconnect(),
         await_polls(3)
     end || Options <- [#{}, ?TREE]]
end).

a_poller_reconnects_after_a_sleep(Config) -> on_node(Config, fun() ->
    start(child, {poller, {shutdown, closed}}, #{tree => #{wake_for_timers => false}}),
    await_polls(3),
    true = ct_trees:sleep(),
    ct_waits:set_flag(once),
    {ok, _} = quorate:wake(tree),
    seen(a, stopped),
    await_polls(3)
end).

an_endless_outage_is_noted(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, {poller, {shutdown, closed}}, ?TREE),
         await_polls(3),
         ct_waits:set_flag(always),
         ?awaitMatch([{_, message}], catch aside())
     end || Place <- [child, root]]
end).

a_countdown_stops_once(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, {Kind, Reason}, Options),
         seen(a, stopped),
         ?awaitMatch([{_, message}], catch aside()),
         assert_no_further_stop({Place, Kind, Reason})
     end || Place <- [child, root], Options <- [#{}, ?TREE],
            {Kind, Reason} <- [{countdown, normal}, {countdown, {shutdown, over}},
                               {in_message, {shutdown, over}}]]
end).

an_only_timer_stops_once(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, {only, Reason}, ?TREE),
         seen(a, stopped),
         assert_no_further_stop({Place, Reason}),
         ?assertEqual(Count, length(aside()))
     end || Place <- [child, root], {Reason, Count} <- [{normal, 0}, {{shutdown, over}, 1}]]
end).

%% It counts its polls, as a countdown would.
a_doubtful_poller_can_be_resent(Config) -> on_node(Config, fun() ->
    start(child, {counting, {shutdown, closed}}, ?TREE),
    await_polls(3),
    disconnect(),
    ?awaitMatch([<<"child a (tree_own_stops_SUITE): the timer on which it has stopped", _/binary>>],
                [Text || {_, Text} <- quorate_server_findings:list(set_aside)]),
    ?awaitMatch(#{timers_failing := {1, [{_, <<"child a (tree_own_stops_SUITE): the timer on ",
                                                _/binary>>}]}}, quorate_server_findings:summary()),
    ok = quorate_tree:resend(tree, a),
    await_polls(3),
    ?awaitMatch([], quorate_server_findings:list(tree_timer))
end).

a_finished_countdown_can_be_accepted(Config) -> on_node(Config, fun() ->
    start(child, {countdown, {shutdown, over}}, ?TREE),
    ?awaitMatch([_], quorate_server_findings:list(tree_timer)),
    ok = application:set_env(quorate, health_accepts, #{?MODULE => [timer]}),
    try
        ok = quorate:sleep(tree),
        ?awaitMatch([{_, message}], catch aside()),
        ?awaitMatch([], quorate_server_findings:list(tree_timer))
    after
        application:unset_env(quorate, health_accepts)
    end
end).

%% The hint `start_effect' asks for such a guard.
only_the_first_init_begins_the_loop(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, guarded, ?TREE),
         await_polls(3),
         disconnect(),
         await_polls(3)
     end || Place <- [child, root]]
end).

%% Such a reading finds no timer, and the next message is still that of the poller.
a_poller_is_read_after_its_timer_has_fired(Config) -> on_node(Config, fun() ->
    [begin
         start(Place, {poller, {shutdown, closed}}, ?TREE),
         await_polls(3),
         ok = quorate:checkpoint_now(tree),
         await_polls(5), % the first ones after a reading are compared, by a system message
         gen_server:cast(a, fire_behind_a_reading),
         seen(a, waiting),
         _ = spawn(quorate, checkpoint_now, [tree]),
         seen(a, stopped),
         await_polls(3)
     end || Place <- [child, root]]
end).

%% Helpers

signal_self(Function) ->
    {apply, erlang, apply, [fun() -> erlang:Function(self(), shutdown) end, []]}.

start(Place, How, Options) ->
    ok = ct_trees:remove(),
    _ = flush(),
    ct_waits:set_flag(false),
    Behaviour = case How of machine -> gen_statem; _ -> gen_server end,
    Spec = #{id => a, start => {Behaviour, start_link, [{local, a}, ?MODULE, How, []]},
             restart => permanent},
    create(case Place of child -> [Spec]; root -> Spec end, Options),
    {ok, ok} = saved(a, start).

await_polls(Count) ->
    _ = flush(),
    [seen(a, polled) || _ <- lists:seq(1, Count)].

disconnect() ->
    ct_waits:set_flag(once),
    seen(a, stopped).

assert_no_further_stop(Label) ->
    ?awaitMatch({ok, ok}, saved(a, ping)),
    ?assertEqual({Label, []}, {Label, [Item || {timer, Item, _} <- ct_waits:waits()]}),
    ?assertEqual({Label, []}, {Label, [Event || {a, stopped} = Event <- flush()]}).

%% The servers. The flag says whether their connection is closed.

init(machine) -> {ok, idle, none};
init(guarded) ->
    State = #{kind => poller, reason => {shutdown, closed}, count => 0, is_guarded => true},
    case quorate_tree:restoring() of
        true -> {ok, State};
        false -> {ok, arm(?FIRST_MS, [], State)}
    end;
init({Kind, Reason}) -> {ok, #{kind => Kind, reason => Reason, count => 0}}.

handle_call(ping, _, State) -> {reply, ok, State};
handle_call(start, _, #{is_guarded := true} = State) -> {reply, ok, State};
handle_call(start, _, #{kind := in_message} = State) -> {reply, ok, arm(?FIRST_MS, "abc", State)};
handle_call(start, _, State) -> {reply, ok, arm(?FIRST_MS, [], State)}.

handle_cast(fire_behind_a_reading, #{timer := Timer} = State) ->
    _ = erlang:cancel_timer(Timer) =:= false andalso receive {tick, _} -> ok end,
    tell(waiting),
    Reading = receive {system, _, {replace_state, _}} = Request -> Request end,
    ct_waits:set_flag(once),
    Next = arm(0, [], State),
    Tick = receive {tick, _} = Fired -> Fired end,
    _ = [self() ! Message || Message <- [Reading, Tick]],
    {noreply, Next}.

handle_info({tick, Left}, #{kind := Kind, count := Count, reason := Reason} = State) ->
    Next = fun(Rest, Changes) -> {noreply, arm(?PERIOD_MS, Rest, maps:merge(State, Changes))} end,
    case {Kind, Left} of
        {countdown, _} when Count < 4 -> Next([], #{count => Count + 1});
        {in_message, [_ | Rest]} -> Next(Rest, #{});
        _ when Kind =/= poller, Kind =/= counting -> tell(stopped), {stop, Reason, State};
        _ ->
            case {poll(), Kind} of
                {closed, _} -> {stop, Reason, State};
                {ok, poller} -> Next([], #{});
                {ok, counting} -> Next([], #{count => Count + 1})
            end
    end.

arm(Ms, Left, State) -> State#{timer => erlang:send_after(Ms, self(), {tick, Left})}.

callback_mode() -> handle_event_function.

handle_event({call, From}, start, idle, Data) ->
    {next_state, polling, Data, [{reply, From, ok}, {state_timeout, ?FIRST_MS, poll}]};
handle_event(state_timeout, poll, polling, _) ->
    case poll() of
        ok -> {keep_state_and_data, {state_timeout, ?PERIOD_MS, poll}};
        closed -> {stop, {shutdown, closed}}
    end.

poll() ->
    case persistent_term:get(flag, false) of
        false -> tell(polled), ok;
        once -> ct_waits:set_flag(false), tell(stopped), closed;
        always -> tell(stopped), closed
    end.

tell(Event) -> _ = is_pid(whereis(witness)) andalso (witness ! {a, Event, 0}).
