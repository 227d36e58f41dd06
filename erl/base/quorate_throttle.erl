%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Limits how many background saves, and how many restores, run on this node at a time.
%% Thousands at once would delay the users' calls and the renewal of the lease, and then time out
%% together. Instead they wait in the order of their arrival, and health notes a long wait.
%%
%% A few may always run. More may begin while the run queues are short, because then the others are
%% waiting for the members or for the user's code. A turn that takes very long stops counting: its
%% holder may hang, or may wait for a sandbox that is still in the queue.
-module(quorate_throttle).
-behaviour(gen_server).

-export([start_link/1, ask/1, ask/2, done/1, run/3, summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([ticket/0]).

-type kind() :: saves | restores.
%% Nobody is known to wait for `bulk', so it comes last.
-type urgency() :: awaited | bulk.
-type ticket() :: reference().
-type place() :: {urgency(), Arrival :: integer()}.

-record(state, {kind :: kind(),
                least :: pos_integer(),
                most :: pos_integer(),
                turn_ms :: pos_integer(),
                tickets = #{} :: #{ticket() => {place(), Monitor :: reference()}},
                queue = gb_trees:empty() :: gb_trees:tree(place(), {ticket(), Since :: integer()}),
                running = #{} :: #{ticket() => Since :: integer()},
                has_timer = false :: boolean()}).

-define(PER_SCHEDULER, 8).
-define(LOOK_MS, 10).
-define(BEHIND_MS, 3000).

-spec start_link(kind()) -> gen_server:start_ret().
start_link(Kind) ->
    gen_server:start_link({local, name(Kind)}, ?MODULE, Kind,
                          [{spawn_opt, [{priority, high}]}, {hibernate_after, 5000}]).

%% @doc Asks for the turn of a background save, without waiting. The turn begins with the message
%% `{quorate_throttle, Ticket, _, _, _}'. That is the message of a monitor, so it also comes if the
%% throttle exits, and at once where none runs.
-spec ask(saves) -> ticket().
ask(saves) -> ask(saves, bulk).

-spec ask(kind(), urgency()) -> ticket().
ask(Kind, Urgency) ->
    Ticket = erlang:monitor(process, name(Kind), [{alias, reply_demonitor}, {tag, ?MODULE}]),
    ok = gen_server:cast(name(Kind), {ask, Ticket, self(), Urgency}),
    Ticket.

%% @doc Ends the turn of a save, or the wait for it, and flushes its message. The caller's exit has
%% the same effect.
-spec done(ticket()) -> ok.
done(Ticket) -> done(saves, Ticket).

%% @doc Waits for a turn, and runs the function in it.
-spec run(kind(), urgency(), fun(() -> Result)) -> Result.
run(Kind, Urgency, Fun) ->
    Ticket = ask(Kind, Urgency),
    receive {?MODULE, Ticket, _, _, _} -> ok end,
    try Fun()
    after done(Kind, Ticket)
    end.

%% @doc Returns the keys for a keep-alive: how many are waiting, and the text of the delay.
-spec summary() -> #{saves_behind | restores_behind => {pos_integer(), binary()}}.
summary() ->
    try maps:from_list(ets:tab2list(name(saves)) ++ ets:tab2list(name(restores)))
    catch error:badarg -> #{} % a throttle is restarting
    end.

-spec init(kind()) -> {ok, #state{}}.
init(Kind) ->
    _ = ets:new(name(Kind), [named_table]),
    Least = ?PER_SCHEDULER * erlang:system_info(schedulers_online),
    %% A save that is waiting loads the members, but a restore that is waiting costs nothing.
    {Most, TurnMs} = case Kind of
                         saves -> {128, 2000};
                         restores -> {512, 1000}
                     end,
    {ok, #state{kind = Kind, least = Least, most = max(Most, 4 * Least), turn_ms = TurnMs}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({ask, Ticket, Pid, Urgency}, #state{tickets = Tickets, queue = Queue} = State) ->
    Place = {Urgency, erlang:unique_integer([monotonic, positive])},
    Monitor = erlang:monitor(process, Pid, [{tag, {exited, Ticket}}]),
    Longer = gb_trees:insert(Place, {Ticket, quorate_deadline:now_ms()}, Queue),
    {noreply, grant(State#state{tickets = Tickets#{Ticket => {Place, Monitor}}, queue = Longer})};
handle_cast({done, Ticket}, State) ->
    {noreply, grant(remove(Ticket, State))};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({{exited, Ticket}, _, process, _, _}, State) ->
    {noreply, grant(remove(Ticket, State))};
handle_info(look, #state{running = Running, turn_ms = TurnMs} = Before) ->
    Now = quorate_deadline:now_ms(),
    Recent = maps:filter(fun(_, Since) -> Now - Since < TurnMs end, Running),
    State = grant(Before#state{running = Recent, has_timer = false}),
    true = publish(Now, State),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

name(saves) -> quorate_save_throttle;
name(restores) -> quorate_restore_throttle.

finding(saves) -> saves_behind;
finding(restores) -> restores_behind.

done(Kind, Ticket) ->
    true = erlang:demonitor(Ticket, [flush]),
    gen_server:cast(name(Kind), {done, Ticket}).

remove(Ticket, #state{tickets = Tickets, queue = Queue, running = Running} = State) ->
    case maps:take(Ticket, Tickets) of
        {{Place, Monitor}, Others} ->
            true = erlang:demonitor(Monitor),
            State#state{tickets = Others, queue = gb_trees:delete_any(Place, Queue),
                        running = maps:remove(Ticket, Running)};
        error ->
            State
    end.

grant(#state{queue = Queue, running = Running} = State) ->
    case {gb_trees:is_empty(Queue), has_room(State)} of
        {true, _} ->
            State;
        {false, true} ->
            {_, {Ticket, _}, Rest} = gb_trees:take_smallest(Queue),
            Ticket ! {?MODULE, Ticket, process, self(), granted},
            Now = quorate_deadline:now_ms(),
            grant(State#state{queue = Rest, running = Running#{Ticket => Now}});
        {false, false} ->
            look_later(State)
    end.

has_room(#state{running = Running, least = Least}) when map_size(Running) < Least ->
    true;
has_room(#state{running = Running, least = Least, most = Most}) ->
    map_size(Running) < Most andalso erlang:statistics(total_run_queue_lengths) < Least.

look_later(#state{has_timer = true} = State) ->
    State;
look_later(State) ->
    _ = erlang:send_after(?LOOK_MS, self(), look),
    State#state{has_timer = true}.

publish(Now, #state{kind = Kind, queue = Queue}) ->
    Waits = [Now - Since
             || Urgency <- [awaited, bulk], {_, {_, Since}, _} <- [first(Urgency, Queue)]],
    case lists:max([0 | Waits]) of
        Ms when Ms >= ?BEHIND_MS ->
            Text = <<(integer_to_binary(Ms div 1000))/binary, " s">>,
            ets:insert(name(Kind), {finding(Kind), {gb_trees:size(Queue), Text}});
        _ ->
            ets:delete(name(Kind), finding(Kind))
    end.

first(Urgency, Queue) -> gb_trees:next(gb_trees:iterator_from({Urgency, 0}, Queue)).
