%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a relay has sent to one subscriber. Subscribers acknowledge nothing, so the relay
%% counts its messages, and looks at the mailbox when the count reaches a limit.
-module(quorate_server_subscriber).

-export([new/3, limit/1, show/3, event/3, is_behind/1, recount/1]).

-export_type([subscriber/0]).

-record(subscriber, {pid :: pid(),
                     server :: {module(), binary()},
                     seen :: quorate_server_watchers:content() | {initial, term()},
                     is_behind = false :: boolean(),
                     %% At most this many are unread.
                     views = 0 :: non_neg_integer(),
                     events = 0 :: non_neg_integer(),
                     %% The length of the mailbox when it was last searched, and when that was.
                     searched = none :: {non_neg_integer(), integer()} | none,
                     has_lost = false :: boolean()}).

-opaque subscriber() :: #subscriber{}.

-define(VIEWS_MAX, 256).
-define(EVENTS_MAX, 4096).
-define(BYTES_MAX, 4194304).
%% A search copies the mailbox. It is repeated after these times, with a new and an equal length.
-define(SEARCH_MS, 100).
-define(SEARCH_SAME_MS, 5000).

-spec new(pid(), {module(), binary()}, {changed | initial, term()}) -> subscriber().
new(Pid, Server, Seen) -> #subscriber{pid = Pid, server = Server, seen = Seen}.

%% @doc Returns how many messages of this kind and size may be unread.
-spec limit(quorate_server_watchers:content() | {event, term()}) -> pos_integer().
limit(Notice) ->
    max(2, min(?BYTES_MAX div erlang:external_size(Notice),
               case Notice of {event, _} -> ?EVENTS_MAX; _ -> ?VIEWS_MAX end)).

-spec show(quorate_server_watchers:content(), pos_integer(), subscriber()) -> subscriber().
show(deleted, _, #subscriber{seen = {initial, _}} = Subscriber) ->
    Subscriber;
show(Content, _, #subscriber{seen = Seen} = Subscriber)
  when Seen =:= Content; Seen =:= {initial, element(2, Content)} ->
    Subscriber#subscriber{seen = Content, is_behind = false};
show(Content, Limit, Before) ->
    case below(#subscriber.views, Limit, Before) of
        #subscriber{views = Count} = Subscriber when Count < Limit ->
            send(Content, Subscriber#subscriber{seen = Content, is_behind = false,
                                                views = Count + 1});
        Subscriber ->
            Subscriber#subscriber{is_behind = true}
    end.

%% @doc An event never overtakes the view that came before it.
-spec event({event, term()}, pos_integer(), subscriber()) -> subscriber().
event(Event, Limit, Before) ->
    case below(#subscriber.events, Limit, Before) of
        #subscriber{events = Count, is_behind = false} = Subscriber when Count < Limit ->
            send(Event, Subscriber#subscriber{events = Count + 1});
        #subscriber{pid = Pid, server = Server, has_lost = HasLost} = Subscriber ->
            _ = HasLost orelse logger:warning("quorate: subscriber ~p of ~0tp misses events, "
                                              "because it doesn't read its messages fast enough",
                                              [Pid, Server]),
            Subscriber#subscriber{has_lost = true}
    end.

-spec is_behind(subscriber()) -> boolean().
is_behind(#subscriber{is_behind = IsBehind}) -> IsBehind.

%% @doc Lets the next message search the mailbox at once, if its length has changed.
-spec recount(subscriber()) -> subscriber().
recount(#subscriber{searched = {Length, At}} = Subscriber) ->
    Subscriber#subscriber{searched = {Length, At - ?SEARCH_MS}};
recount(Subscriber) ->
    Subscriber.

%% Internals

send(Notice, #subscriber{pid = Pid, server = Server} = Subscriber) ->
    Pid ! {quorate_server, Server, Notice},
    Subscriber.

%% Tries to get a count below its limit. The mailbox may be full of other messages.
below(Field, Limit, Subscriber) when element(Field, Subscriber) < Limit ->
    Subscriber;
below(Field, Limit, #subscriber{pid = Pid, searched = Searched} = Subscriber) ->
    Now = quorate_deadline:now_ms(),
    case {process_info(Pid, message_queue_len), Searched} of
        {undefined, _} -> Subscriber;
        {{_, Length}, _} when Length < Limit -> setelement(Field, Subscriber, Length);
        {{_, Length}, {Length, At}} when Now - At < ?SEARCH_SAME_MS -> Subscriber;
        {_, {_, At}} when Now - At < ?SEARCH_MS -> Subscriber;
        {{_, Length}, _} ->
            case search(Subscriber) of
                Counted when element(Field, Counted) < Limit -> Counted#subscriber{searched = none};
                Counted -> Counted#subscriber{searched = {Length, Now}}
            end
    end.

search(#subscriber{pid = Pid, server = Server} = Subscriber) ->
    Unread = [Notice || {messages, Messages} <- [process_info(Pid, messages)],
                        {quorate_server, From, Notice} <- Messages, From =:= Server],
    Events = length([Event || {event, Event} <- Unread]),
    Subscriber#subscriber{views = length(Unread) - Events, events = Events}.
