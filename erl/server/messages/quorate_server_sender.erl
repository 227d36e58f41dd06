%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sender's side of messages between servers. The outbox has a queue for each receiver,
%% with one delivery at a time, so messages arrive in order. A part of the server's process;
%% erl/server/outbox/README.md has the protocol, and test/sim/models/messages.py checks it.
%%
%% Only permanent errors and crashes of the receiver count as attempts (quorate_server_errors), so
%% neither an outage nor back pressure makes a message undelivered.
%% After the last attempt the receiver first saves that it refuses the message. Only then does the
%% sender get `handle_undelivered/4', since no late copy can be delivered any more.
%%
%% A delivery runs in a process of its own (start/2), and returns the receiver's receipt (done/4).
%% The sender removes the messages that were taken. Once that is saved, it confirms it to the
%% receiver (confirm/1).
%%
%% In a queue, `attempts' and `error' belong to the first message, and `failures' also counts
%% temporary errors. `result' is set once the first message is refused, and waits for
%% `handle_undelivered/4'. `has_refused': the message before it was refused. `is_postponed': the
%% last error was temporary. note/2 changes the outbox in memory until the next write, which
%% save_now/1 asks for.
-module(quorate_server_sender).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([add/3, start/2, done/4, remove/3, confirm/1, has_confirmed/1, release/1, waits_for/1]).

-import(quorate_server_outbox, [find/2, note/2, note_item/3, save_now/1]).

-define(DELIVERY_COUNT, 100).
-define(DELIVERY_BYTES, 262144).
%% Doubles with the first failures, for a slow receiver.
-define(TIMEOUT_MS, 5000).
-define(HOUR_MS, 3600000).
-define(WAITS_FOR_MAX, 32).

%% @doc Carries out the action `send'. The held messages of overdue timers have a stream of their
%% own, so that other messages neither wait for them nor move the receiver's position past them.
-spec add({send, quorate:id(), To :: binary(), Message :: binary(), pos_integer()},
          quorate_server_callback:context(), #server{}) -> #server{}.
add({send, Id, To, Bytes, Max}, Meta, Server) ->
    quorate_server_outbox:change(fun(Before) ->
        {Number, Outbox} = quorate_outbox:number(Before),
        {Key, #{messages := Messages} = Queue} = queue_for(Id, To, Number, Meta, Outbox),
        Message = quorate_outbox:message(Number, Bytes, Max),
        quorate_outbox:put(Key, Queue#{messages := Messages ++ [Message]}, Outbox)
    end, Server).

%% @doc Starts a delivery. After a failure or a refusal the first message goes alone, so that a
%% further failure can be counted against it.
-spec start({quorate_outbox:key(), quorate_outbox:item()}, #server{}) -> #server{}.
start({{send, Receiver, Stream} = Key, Queue}, #server{id = Id, epoch = Epoch} = Server) ->
    #{to := To, messages := [First | _] = All, failures := Failures} = Queue,
    IsAlone = Failures > 0 orelse is_map_key(has_refused, Queue)
        orelse quorate_explore_hooks:is_explored(),
    Messages = case has_no_attempt_left(Queue, Server) andalso takes_back(Server) of
                   true -> [{quorate_outbox:message_number(First), refuse}];
                   false when IsAlone -> take([First], 1, 0);
                   false -> take(All, ?DELIVERY_COUNT, ?DELIVERY_BYTES)
               end,
    {Module, ToKey} = quorate_etf:decode(To),
    Delivery = #{to => #{id => Receiver, module => Module, key => ToKey,
                         scope => quorate_server_table:scope()},
                 sender => {Id, Stream}, epoch => Epoch, messages => Messages,
                 timeout => ?TIMEOUT_MS bsl min(Failures, 4)},
    Deliver = fun() -> (quorate_host:delivery()):deliver(Delivery) end,
    Attempt = fun() -> quorate_explore_hooks:delivery(Delivery, Deliver) end,
    quorate_server_outbox:spawn_attempt(Attempt, Key, [Number || {Number, _} <- Messages], Server).

%% @doc Notes the end of the delivery of these messages. The receipt has the `last' message that the
%% receiver has taken or `refused', and why it has stopped there: its outbox is full (`waits_for'),
%% a temporary error (`postponed'), or a failure of the callback (`error').
-spec done(quorate_outbox:key(), [quorate_outbox:serial(), ...],
           {ok, quorate_server_delivery:result()} | {exit, term()}, #server{}) -> #server{}.
done(Key, Sent, {ok, {ok, #{last := Last, refused := IsRefused} = Receipt}}, Before) ->
    Taken = [Number || Number <- Sent, Number < Last orelse Number =:= Last andalso not IsRefused],
    Removed = case Taken of
                  [] -> Before;
                  _ -> ok = quorate_server_outcomes:messages(Key, succeeded, length(Taken), Before),
                       note(fun(Outbox) -> remove(Key, lists:last(Taken), Outbox) end, Before)
              end,
    Server = plan_confirmation(Key, Receipt, Removed),
    Queue = find(Key, Server),
    case {IsRefused andalso begins_with(Last, Queue), Receipt} of
        _ when Queue =:= none -> Server;
        {true, _} ->
            ok = quorate_server_outcomes:messages(Key, failed, 1, Server),
            Reason = maps:get(error, Queue, quorate_untrusted:encode(refused)),
            note_item(Key, Queue#{result => Reason}, Server);
        {false, #{waits_for := Ids}} -> wait_for(Key, Queue, Ids, Server);
        {false, #{postponed := Reason}} -> outage(Key, Queue, Reason, Server);
        {false, #{error := Reason}} -> count_attempt(Key, Queue, Reason, Server);
        {false, _} when Taken =:= [] -> outage(Key, Queue, busy, Server);
        {false, _} -> Server
    end;
done(Key, Sent, Failure, Server) ->
    case {find(Key, Server), Failure} of
        {none, _} -> Server;
        {Queue, {exit, Reason}} -> outage(Key, Queue, Reason, Server);
        {Queue, {ok, {error, Reason}}} ->
            case is_caused_by_first(Reason, Sent, Queue) of
                true -> count_attempt(Key, Queue, Reason, Server);
                false -> outage(Key, Queue, Reason, Server)
            end
    end.

%% @doc Removes the messages of a queue up to a number.
-spec remove(quorate_outbox:key(), quorate_outbox:serial(), quorate_outbox:outbox()) ->
          quorate_outbox:outbox().
remove(Key, Last, Outbox) ->
    #{to := To, messages := Messages} = Queue = quorate_outbox:find(Key, Outbox),
    IsRemoved = fun(Message) -> quorate_outbox:message_number(Message) =< Last end,
    case lists:dropwhile(IsRemoved, Messages) of
        [] -> quorate_outbox:remove(Key, Outbox);
        Rest -> quorate_outbox:put(Key, maps:merge(lasting(Queue), queue(To, Rest)), Outbox)
    end.

%% @doc The remedy for a cycle of full outboxes: until this queue is empty, messages to the server
%% may fill its outbox to twice the limits. An isolated server can't see cycles, only `busy'.
-spec release(quorate_outbox:item()) -> quorate_outbox:item().
release(#{messages := _, reason := Reason} = Queue)
  when Reason =:= <<"outbox_cycle">>; Reason =:= <<"busy">> ->
    Queue#{is_released => true};
release(Item) ->
    Item.

%% @doc Returns this server, whose outbox is full, and the servers whose full outboxes its messages
%% wait for, also through other servers. A sender that finds itself among them is in a cycle.
-spec waits_for(#server{}) -> [quorate:id(), ...].
waits_for(#server{id = Id} = Server) ->
    Items = quorate_outbox:items(quorate_server_outbox:get(Server)),
    Further = lists:append([Ids || {_, #{waits_for := Ids}} <- Items]),
    lists:sublist(lists:uniq([Id | Further]), ?WAITS_FOR_MAX).

%% @doc Tells receivers that the removal of their messages is saved, so that they can forget this
%% sender. A receiver that misses this asks later. While a queue has more messages, its receiver is
%% not told, since the next delivery would then need a new ticket.
-spec confirm(#server{}) -> #server{}.
confirm(#server{confirmations = None} = Server) when map_size(None) =:= 0 ->
    Server;
confirm(#server{id = Id, epoch = Epoch, confirmations = Planned, data = Data} = Server) ->
    Saved = quorate_server_value:saved_outbox(Data#data.store),
    Keys = case Server#server.confirmed of
               Earlier when Earlier =:= none; Saved =:= none -> maps:keys(Planned);
               Earlier -> quorate_outbox:changed_keys(Earlier, Saved, [])
           end,
    Due = [Key || Key <- Keys, is_map_key(Key, Planned), quorate_outbox:find(Key, Saved) =:= none],
    _ = [erlang:send(Pid, {?OUTBOX, {confirm, {Id, Stream}, Epoch, Last}}, [noconnect, nosuspend])
         || {send, _, Stream} = Key <- Due, {Pid, Last} <- [map_get(Key, Planned)]],
    Left = maps:without(Due, Planned),
    Server#server{confirmations = Left,
                  confirmed = case map_size(Left) of 0 -> none; _ -> Saved end}.

%% @doc Returns whether no receiver has yet to be told that its messages were removed.
-spec has_confirmed(#server{}) -> boolean().
has_confirmed(#server{confirmations = Planned}) -> map_size(Planned) =:= 0.

%% Internals

queue_for(Id, To, Number, #{holds_work := true}, #{stream := Own} = Outbox) ->
    Held = [Pair || {{send, Receiver, Stream}, #{at := held, messages := Messages}} = Pair
                        <- quorate_outbox:items(Outbox),
                    Receiver =:= Id, Stream > Own,
                    quorate_outbox:message_number(lists:last(Messages)) < Number],
    case Held of
        [Found | _] -> Found;
        [] -> {{send, Id, Number}, (queue(To, []))#{at := held}}
    end;
queue_for(Id, To, _, _, #{stream := Stream} = Outbox) ->
    Key = {send, Id, Stream},
    case quorate_outbox:find(Key, Outbox) of
        none -> {Key, queue(To, [])};
        Found -> {Key, Found}
    end.

queue(To, Messages) ->
    quorate_outbox:item(quorate_server_table:now(),
                        #{to => To, messages => Messages, attempts => 0}).

%% What a queue keeps when its first message leaves.
lasting(#{result := _} = Queue) -> (maps:with([is_released], Queue))#{has_refused => true};
lasting(Queue) -> maps:with([is_released], Queue).

begins_with(_, none) ->
    false;
begins_with(Number, Queue) ->
    quorate_outbox:message_number(quorate_outbox:first_message(Queue)) =:= Number.

take([Message | Rest], Count, Size) when Count > 0, Size >= 0 ->
    Bytes = quorate_outbox:message_bytes(Message),
    [{quorate_outbox:message_number(Message), Bytes}
     | take(Rest, Count - 1, Size - byte_size(Bytes))];
take(_, _, _) ->
    [].

%% Whether the sender can be given an undelivered message.
takes_back(Server) ->
    erlang:function_exported(quorate_server_outbox:module(Server), handle_undelivered, 4).

%% Each write of a receiver contains its positions for all senders. So if it has many, the sender
%% saves and confirms at once, and doesn't wait for a write that happens anyway.
plan_confirmation(Key, #{pid := Pid, last := Last} = Receipt, Before) ->
    #server{confirmations = Planned, confirmed = Seen} = Before,
    Server = Before#server{confirmations = Planned#{Key => {Pid, Last}},
                           confirmed = case quorate_outbox:find(Key, Seen) of
                                           none -> none; % so its removal would be no change
                                           _ -> Seen
                                       end},
    case Receipt of
        #{crowded := true} -> save_now(Server);
        #{} -> Server
    end;
plan_confirmation(_, _, Server) ->
    Server.

%% Whether an error counts as an attempt of the first message. In a delivery of several messages any
%% may be the cause, unless a policy forbids them all. A crash of the receiver counts only after
%% another crash (the queue's reason is `ended') or a refusal, since another request may have caused
%% it.
is_caused_by_first(forbidden, _, _) ->
    true;
is_caused_by_first(Reason, [_], Queue) ->
    case {quorate_server_errors:class(Reason), Queue} of
        {permanent, _} -> true;
        {crash, #{reason := <<"ended">>}} -> true;
        {crash, #{has_refused := true}} -> true;
        _ -> false
    end;
is_caused_by_first(_, _, _) ->
    false.

wait_for(Key, Queue, Ids, #server{id = Id} = Before) ->
    Server = outage(Key, Queue, busy, Before),
    Waiting = (find(Key, Server))#{waits_for => Ids},
    case lists:member(Id, Ids) of
        true -> note_item(Key, Waiting#{reason := <<"outbox_cycle">>}, Server);
        false -> note_item(Key, Waiting, Server)
    end.

%% Pauses a queue without counting an attempt.
outage(Key, Queue, Reason, Server) ->
    ok = warn(Key, Queue, Reason, Server),
    Noted = note_item(Key, maps:remove(waits_for, Queue#{is_postponed => true}), Server),
    quorate_server_outbox:fail(Key, shown(Reason), quorate_outbox:outage_pause(), Noted).

%% The third failure in a row is logged: most outages are over before it.
warn({send, Receiver, _}, #{failures := 2}, Reason, #server{id = Id}) ->
    logger:warning("quorate: server ~ts can't deliver its messages to ~ts, and keeps trying: ~0tP",
                   [quorate_log:text(Id), quorate_log:text(Receiver),
                    quorate_redact:term(quorate_server_mistakes:hide_state(Reason)), 20]);
warn(_, _, _, _) ->
    ok.

%% The reason to store. `ended' is kept for crashes, so that is_caused_by_first/3 doesn't take a
%% lost node for an earlier crash.
shown({ended, Exit} = Reason) ->
    case quorate_server_errors:class(Reason) of
        crash -> Reason;
        _ -> Exit
    end;
shown(Reason) ->
    Reason.

count_attempt(Key, #{attempts := Attempts} = Queue, Reason, Server) ->
    Now = quorate_server_table:now(),
    Failed = quorate_outbox:failed(Reason, Now, ?HOUR_MS,
                                   maps:without([is_postponed, waits_for], Queue)),
    Counted = Failed#{attempts := Attempts + 1,
                      error => quorate_server_outbox:encode_reason(Reason)},
    Pause = pause(Counted, Server),
    save_now(note_item(Key, quorate_outbox:postpone(Now, Pause, Counted), Server)).

%% A message gets only one attempt if a policy forbids it, or if the outbox is half full and the
%% receiver has just refused a message: one bad receiver must not stop the messages to the others.
has_no_attempt_left(#{attempts := 0}, _) ->
    false;
has_no_attempt_left(#{reason := <<"forbidden">>}, _) ->
    true;
has_no_attempt_left(#{attempts := Attempts} = Queue, Server) ->
    Attempts >= quorate_outbox:max_attempts(quorate_outbox:first_message(Queue))
        orelse is_map_key(has_refused, Queue) andalso quorate_server_outbox:is_half_full(Server).

%% After the last attempt the receiver is asked at once to refuse the message, and if that fails,
%% after pauses. A sender without handle_undelivered/4 can't take the message back, and tries again
%% each hour.
pause(#{attempts := Attempts} = Queue, Server) ->
    Max = quorate_outbox:max_attempts(quorate_outbox:first_message(Queue)),
    case {has_no_attempt_left(Queue, Server), takes_back(Server)} of
        {true, true} when Attempts =< Max -> 0;
        {true, false} -> ?HOUR_MS;
        _ -> quorate_outbox:pause(Attempts - 1, ?HOUR_MS)
    end.
