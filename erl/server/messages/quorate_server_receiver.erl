%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The receiver's side of messages between servers: runs `handle_cast/2' once for each message,
%% however often it is delivered. A part of the server's process; erl/server/outbox/README.md has
%% the protocol, and test/sim/models/messages.py checks it.
%%
%% The receiver saves its position in each sender's messages with its state, and skips what it has
%% taken. It forgets the position once the sender has removed those messages. A sender without a
%% position needs a ticket: a random value that exists only in this process, and is forgotten with
%% the position. So a copy of a message that arrives after that, however late, has no valid ticket.
%%
%% A position also has the sender's epoch, and a sender with another epoch needs a ticket too. The
%% sender confirms that it has removed its messages (confirmed/4); if that gets lost, the receiver
%% asks (check/2). A sender that gives up on a message delivers `refuse' in its place, and the
%% position then says that the message is never taken.
-module(quorate_server_receiver).

-include("../quorate_server_process.hrl").

-export([take/4, confirmed/4, knows/2, check/2, checked/3]).

-import(quorate_server_outbox, [note/2]).

-record(delivery, {sender :: quorate_outbox:sender(),
                   epoch :: quorate:epoch(),
                   meta :: quorate_server_callback:context(),
                   run :: quorate_server_actions:run()}).

-define(SENDERS_MAX, 10000).
%% With more senders than this, they are asked to confirm at once.
-define(CROWDED, 100).
%% Each revert of a sender begins a stream. An isolated sender could invent any number of them.
-define(STREAMS_MAX, 32).
%% A delivery ends after this time, so that calls don't wait behind a long queue of messages.
-define(TURN_MS, 100).
%% Without a confirmation the sender is asked after this time, and then less and less often.
-define(CHECK_MS, 30000).
-define(CHECK_MAX_MS, 3600000).
-define(CHECKED_MAX, 100).

%% @doc Handles a delivery, and returns the answer for the time after the write.
-spec take({deliver, quorate_outbox:sender(), quorate:epoch(), Ticket :: term(),
            [{quorate_outbox:serial(), {cast, term()} | refuse}]},
           quorate_server_callback:context(), quorate_server_actions:run(), #server{}) ->
          {term(), #server{}}.
take({deliver, Sender, Epoch, Ticket, Messages}, Meta, Run, Before) ->
    Position = position(Sender, Before),
    IsCurrent = (Position =/= none andalso quorate_outbox:sender_epoch(Position) =:= Epoch)
        orelse maps:find(Sender, Before#server.tickets) =:= {ok, Ticket},
    case Position =:= none andalso is_full(Sender, Before) of
        true ->
            {{error, busy}, Before};
        false when IsCurrent ->
            Delivery = #delivery{sender = Sender, epoch = Epoch, meta = Meta, run = Run},
            {Error, Server} =
                apply_all(Messages, Delivery, infinity, quorate_server_idle:used(Before)),
            {{ok, receipt(Sender, Error, Server)}, Server};
        false ->
            issue(Sender, quorate_server_idle:used(Before))
    end.

%% @doc Forgets a sender that has saved the removal of its messages up to a number.
-spec confirmed(quorate_outbox:sender(), quorate:epoch(), quorate_outbox:serial(), #server{}) ->
          #server{}.
confirmed(Sender, Epoch, Number, Server) ->
    Position = position(Sender, Server),
    %% A confirmation that arrives late says nothing of the messages or the owners after it.
    case Position =/= none andalso last_number(Position) =< Number
        andalso quorate_outbox:sender_epoch(Position) =< Epoch of
        true -> forget(Sender, Server);
        false -> Server
    end.

%% @doc Returns whether this server has taken a message of a sender, or could take a late copy.
-spec knows(quorate_outbox:sender(), #server{}) -> boolean().
knows(Sender, #server{tickets = Tickets} = Server) ->
    position(Sender, Server) =/= none orelse is_map_key(Sender, Tickets).

%% @doc Begins to ask the senders whose confirmations are overdue.
-spec check(Now :: integer(), #server{}) -> #server{}.
check(Now, #server{id = Id} = Server) ->
    Index = quorate_outbox:index(quorate_server_outbox:get(Server)),
    case quorate_outbox_index:take(check, Now, {?CHECKED_MAX, #{}}, Index) of
        [] ->
            Server;
        Overdue ->
            Positions = [{Sender, position(Sender, Server)} || Sender <- Overdue],
            Asked = [{Sender, last_number(Position)} || {Sender, Position} <- Positions],
            Ask = fun() ->
                ok = quorate_explore_hooks:take_turn(Id),
                (quorate_host:delivery()):removed(Id, Asked)
            end,
            quorate_server_outbox:spawn_attempt(Ask, senders, Positions, Server)
    end.

%% @doc Takes the answers, for the positions that have not changed since they were asked.
-spec checked([{quorate_outbox:sender(), quorate_outbox:position()}], {ok | exit, term()},
              #server{}) -> #server{}.
checked(Positions, Result, Server) ->
    Removed = case Result of
                  {ok, [_ | _] = Senders} -> Senders;
                  _ -> []
              end,
    lists:foldl(fun({Sender, Position}, S) ->
                        case {position(Sender, S), lists:member(Sender, Removed)} of
                            {Position, true} -> forget(Sender, S);
                            {Position, false} -> put_position(Sender, check_later(Position), S);
                            _ -> S
                        end
                end, Server, Positions).

%% Internals: messages

%% Takes the messages in order, and skips those up to the position. Stops at a refused message, at a
%% failure, after a deletion, or at `Until', which the first message sets. Returns the fields of the
%% receipt that describe a failure.
apply_all([], _, _, Server) ->
    {#{}, Server};
apply_all([{Number, Body} | Rest], #delivery{sender = Sender, meta = Meta} = Delivery, Until,
          Before) ->
    Position = position(Sender, Before),
    case {quorate_outbox:last_taken(Position), Body, quorate_deadline:now_ms() < Until} of
        {{Number, refused}, _, _} ->
            {#{}, Before};
        {{Last, _}, _, _} when Number =< Last ->
            apply_all(Rest, Delivery, Until, Before);
        {_, refuse, _} ->
            {#{}, advance(Number, refused, Delivery, Before)};
        {_, {cast, Message}, true} ->
            {Outcome, Server} = cast(Message, Delivery, Before),
            %% The callback may have caused a commit. If that was refused, the previous message is
            %% undone and the position has moved back, so this message must not count either.
            case {position(Sender, Server), Outcome} of
                {Position, {ok, {_, delete, _} = Result}} ->
                    Advanced = advance(Number, delivered, Delivery, Server),
                    {#{}, quorate_server_actions:carry_out(Result, Meta, Advanced)};
                {Position, {ok, Result}} ->
                    Advanced = advance(Number, delivered, Delivery, Server),
                    Done = quorate_server_actions:carry_out(Result, Meta, Advanced),
                    apply_all(Rest, Delivery, min(Until, quorate_deadline:in(?TURN_MS)),
                              quorate_server_timers:touch(Done));
                {Position, {error, Reason}} -> {failure(Reason, Server), Server};
                _ -> {#{}, Server}
            end;
        {_, _, false} ->
            {#{}, Before}
    end.

advance(Number, Outcome, #delivery{sender = Sender, epoch = Epoch}, Server) ->
    Position = quorate_outbox:position(Number, Epoch, Outcome, next_check(0)),
    put_position(Sender, Position, quorate_server_batch:open(Server)).

%% `busy': this server's outbox is full. The receipt names the servers that it waits for, so that
%% the sender can see a cycle. A temporary error is not sent as `error', which the sender
%% counts as an attempt.
failure(busy, Server) ->
    #{waits_for => quorate_server_sender:waits_for(Server)};
failure(Reason, _) ->
    Cause = quorate_server_nested:cause(Reason),
    case quorate_server_errors:passes(Cause) of
        true -> #{postponed => Cause};
        false -> #{error => Reason}
    end.

%% A message from the server to itself is about to leave its outbox, so the check of the outbox's
%% limits gets its size.
cast(Message, #delivery{sender = {From, _}, meta = Given, run = Run}, #server{id = Id} = Before) ->
    Meta = case From of
               Id -> Given#{message => {own, byte_size(quorate_untrusted:encode(Message))}};
               _ -> Given#{message => other}
           end,
    case quorate_server_loader:load(Meta, Before) of
        {ok, Server} ->
            Run(handle_cast, [quorate_server_loader:update(Message, Server)], Meta, Server);
        Failed ->
            Failed
    end.

receipt(Sender, Error, Server) ->
    {Last, IsRefused} = case quorate_outbox:last_taken(position(Sender, Server)) of
                            {Number, Outcome} -> {Number, Outcome =:= refused};
                            none -> {{0, 0}, false}
                        end,
    (quorate_host:delivery()):receipt(Error#{last => Last, refused => IsRefused,
                                             crowded => map_size(senders(Server)) > ?CROWDED}).

%% Internals: positions and tickets

senders(Server) ->
    case quorate_server_outbox:get(Server) of
        #{senders := Senders} -> Senders;
        none -> #{}
    end.

position(Sender, Server) -> maps:get(Sender, senders(Server), none).

put_position(Sender, Position, Server) ->
    note(fun(Outbox) -> quorate_outbox:put_position(Sender, Position, Outbox) end, Server).

last_number(Position) ->
    {Number, _} = quorate_outbox:last_taken(Position),
    Number.

forget(Sender, #server{tickets = Tickets} = Server) ->
    put_position(Sender, none, Server#server{tickets = maps:remove(Sender, Tickets)}).

check_later(Position) ->
    quorate_outbox:checked(next_check(quorate_outbox:check_count(Position) + 1), Position).

next_check(Count) ->
    quorate_server_table:now() + min(?CHECK_MS bsl min(Count, 16), ?CHECK_MAX_MS).

is_full({Id, _}, Server) ->
    map_size(senders(Server)) >= ?SENDERS_MAX
        orelse quorate_outbox:sum({streams, Id}, quorate_server_outbox:get(Server)) >= ?STREAMS_MAX.

%% A sender gets the same ticket again. Otherwise a late copy of an old delivery would replace the
%% ticket that the sender is using.
issue(Sender, #server{tickets = Tickets} = Server) when is_map_key(Sender, Tickets) ->
    {{ok, {ticket, map_get(Sender, Tickets)}}, Server};
issue(Sender, #server{tickets = Tickets} = Server) when map_size(Tickets) >= 2 * ?SENDERS_MAX ->
    issue(Sender, Server#server{tickets = #{}});
issue(Sender, #server{tickets = Tickets} = Server) ->
    issue(Sender, Server#server{tickets = Tickets#{Sender => quorate_server_requests:new_id()}}).
