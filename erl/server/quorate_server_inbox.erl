%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The receiver's side of messages between servers. A part of the server's process;
%% test/models/messages.py checks the rules.
%%
%% The last number of each sender is saved with the state, until the sender has removed the message.
%% A sender without such an entry needs a ticket, which exists only in this process and goes with
%% the entry. So a copy that arrives after that, however late, has no valid ticket.
-module(quorate_server_inbox).

-include("quorate_server_process.hrl").

-export([take/4, confirmed/4, check/2, checked/3]).

-import(quorate_server_outbox, [note/2]).

-define(SENDERS_MAX, 10000).
-define(CROWDED, 100).
%% Each revert of a sender begins a stream. An isolated sender could invent any number of them.
-define(STREAMS_MAX, 32).
%% Messages take turns with calls.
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
    Entry = entry(Sender, Before),
    IsCurrent = (Entry =/= none andalso element(2, Entry) =:= Epoch)
        orelse maps:find(Sender, tickets(Before)) =:= {ok, Ticket},
    case Entry =:= none andalso is_full(Sender, Before) of
        true ->
            {{error, busy}, Before};
        false when IsCurrent ->
            Cast = fun(Message, S) -> cast(Message, Meta, Run, S) end,
            {Error, Server} = apply_all(Messages, {Sender, Epoch, Meta, Cast}, infinity,
                                        Before#server{is_used = true}),
            {{ok, receipt(Sender, Error, Server)}, Server};
        false ->
            issue(Sender, Before#server{is_used = true})
    end.

%% @doc Forgets a sender that has saved the removal of its messages up to a number.
-spec confirmed(quorate_outbox:sender(), quorate:epoch(), quorate_outbox:serial(), #server{}) ->
          #server{}.
confirmed(Sender, Epoch, Number, Server) ->
    case entry(Sender, Server) of
        {Last, Seen, _, _} when Last =< Number, Seen =< Epoch -> forget(Sender, Server);
        _ -> Server
    end.

%% @doc Begins to ask the senders whose confirmations are overdue.
-spec check(Now :: integer(), #server{}) -> #server{}.
check(Now, #server{id = Id} = Server) ->
    case [Pair || {_, {_, _, _, {At, _}}} = Pair <- maps:to_list(senders(Server)), At =< Now] of
        [] ->
            Server;
        Overdue ->
            Entries = lists:sublist(Overdue, ?CHECKED_MAX),
            Asked = [{Sender, Last} || {Sender, {Last, _, _, _}} <- Entries],
            Ask = fun() -> quorate_server_delivery:removed(Id, Asked) end,
            quorate_server_outbox:spawn_attempt(Ask, senders, Entries, Server)
    end.

%% @doc Takes the answers, for the entries that have not changed since.
-spec checked([{quorate_outbox:sender(), quorate_outbox:entry()}], {ok | exit, term()},
              #server{}) -> #server{}.
checked(Entries, Result, Server) ->
    Removed = [Sender || {ok, [_ | _] = Senders} <- [Result], Sender <- Senders],
    lists:foldl(fun({Sender, {_, _, _, {_, Count}} = Entry}, S) ->
                        case {entry(Sender, S), lists:member(Sender, Removed)} of
                            {Entry, true} -> forget(Sender, S);
                            {Entry, false} ->
                                put_entry(Sender, setelement(4, Entry, next_check(Count + 1)), S);
                            _ -> S
                        end
                end, Server, Entries).

%% Internals: messages

apply_all([], _, _, Server) ->
    {#{}, Server};
apply_all([{Number, Body} | Rest], {Sender, Epoch, Meta, Cast} = Delivery, Until, Before) ->
    Save = fun(Outcome, S) ->
        put_entry(Sender, {Number, Epoch, Outcome, next_check(0)}, quorate_server_batch:open(S))
    end,
    case {entry(Sender, Before), Body, quorate_deadline:now_ms() < Until} of
        {{Number, _, refused, _}, _, _} ->
            {#{}, Before};
        {{Last, _, _, _}, _, _} when Number =< Last ->
            apply_all(Rest, Delivery, Until, Before);
        {_, refuse, _} ->
            {#{}, Save(refused, Before)};
        {Entry, {cast, Message}, true} ->
            {Outcome, Server} = Cast(Message, Before),
            %% A write before the callback may have been refused, with the previous message.
            case entry(Sender, Server) =:= Entry andalso Outcome of
                {ok, Result} ->
                    Done = quorate_server_actions:carry_out(Result, Meta, Save(delivered, Server)),
                    apply_all(Rest, Delivery, min(Until, quorate_deadline:in(?TURN_MS)),
                              quorate_server_timers:touch(Done));
                {error, Reason} -> {#{error => Reason}, Server};
                _ -> {#{}, Server}
            end;
        {_, _, false} ->
            {#{}, Before}
    end.

cast(Message, Meta, Run, Before) ->
    case quorate_server_loader:load(Meta, Before) of
        {ok, Server} ->
            Run(handle_cast, [quorate_server_loader:update(Message, Server)], Meta, Server);
        Failed ->
            Failed
    end.

receipt(Sender, Error, Server) ->
    {Last, IsRefused} = case entry(Sender, Server) of
                            {Number, _, Outcome, _} -> {Number, Outcome =:= refused};
                            none -> {{0, 0}, false}
                        end,
    quorate_server_delivery:receipt(Error#{last => Last, refused => IsRefused,
                                           crowded => map_size(senders(Server)) > ?CROWDED}).

%% Internals: entries and tickets

senders(Server) ->
    case quorate_server_outbox:get(Server) of
        #{senders := Senders} -> Senders;
        none -> #{}
    end.

entry(Sender, Server) -> maps:get(Sender, senders(Server), none).

put_entry(Sender, Entry, Server) ->
    note(fun(#{senders := All} = Outbox) -> Outbox#{senders := All#{Sender => Entry}} end, Server).

forget(Sender, Server) ->
    note(fun(#{senders := All} = Outbox) -> Outbox#{senders := maps:remove(Sender, All)} end,
         put_tickets(maps:remove(Sender, tickets(Server)), Server)).

next_check(Count) ->
    {quorate_server_table:now() + min(?CHECK_MS bsl min(Count, 16), ?CHECK_MAX_MS), Count}.

is_full({Id, _}, Server) ->
    Senders = senders(Server),
    map_size(Senders) >= ?SENDERS_MAX
        orelse length([Id || {Other, _} <- maps:keys(Senders), Other =:= Id]) >= ?STREAMS_MAX.

tickets(#server{attempts = #attempts{tickets = Tickets}}) -> Tickets.

put_tickets(Tickets, #server{attempts = Attempts} = Server) ->
    Server#server{attempts = Attempts#attempts{tickets = Tickets}}.

%% A late copy must not replace the ticket that the sender is using.
issue(Sender, Server) ->
    case tickets(Server) of
        #{Sender := Ticket} ->
            {{ok, {ticket, Ticket}}, Server};
        Tickets when map_size(Tickets) >= 2 * ?SENDERS_MAX ->
            issue(Sender, put_tickets(#{}, Server));
        Tickets ->
            issue(Sender, put_tickets(Tickets#{Sender => quorate_server_requests:new_id()}, Server))
    end.
