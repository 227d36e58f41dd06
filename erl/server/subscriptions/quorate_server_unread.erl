%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Estimates the unread notices of one process, for all of its subscriptions together. Its
%% relays share the counters, so a process that follows many servers has one limit for its memory.
%%
%% Subscribers acknowledge nothing. So relays add what they send, and look at the mailbox only at a
%% limit. Its length usually shows that the notices were read. If not, the mailbox may hold other
%% messages, and has to be searched. That copies it, so only one relay does it at a time, and
%% rarely.
-module(quorate_server_unread).

-export([own/0, pid/1, memory/1, send/4, is_full/2, measure/1, search/3, allow_search/1]).

-export_type([mailbox/0, kind/0]).

-record(mailbox, {pid :: pid(), counters :: atomics:atomics_ref()}).

-opaque mailbox() :: #mailbox{}.
%% Each kind has a limit of its own, so that a large view doesn't displace the events after it.
-type kind() :: views | events.

%% The counters: at most this many notices are unread, with about this many bytes of each kind. Then
%% the monotonic time of the last search that was in vain (the subscriber was still over its limit),
%% and the mailbox's length then.
-define(COUNT, 1).
-define(VIEW_BYTES, 2).
-define(EVENT_BYTES, 3).
-define(SEARCHED_AT, 4).
-define(SEARCHED_LENGTH, 5).
-define(ESTIMATE, [?COUNT, ?VIEW_BYTES, ?EVENT_BYTES]).

-define(BYTES_MAX, 8388608).
%% Of a message in a mailbox, beside its notice.
-define(OVERHEAD_BYTES, 200).
%% A search that was in vain is repeated only after these times: the first if the length of the
%% mailbox has changed, the second if it hasn't.
-define(SEARCH_MS, 100).
-define(SEARCH_SAME_MS, 5000).

%% @doc Returns the mailbox of the calling process.
-spec own() -> mailbox().
own() ->
    case get(?MODULE) of
        undefined ->
            Counters = atomics:new(?SEARCHED_LENGTH, []),
            ok = atomics:put(Counters, ?SEARCHED_AT, long_ago()),
            _ = put(?MODULE, #mailbox{pid = self(), counters = Counters}),
            own();
        Mailbox ->
            Mailbox
    end.

-spec pid(mailbox()) -> pid().
pid(#mailbox{pid = Pid}) -> Pid.

%% @doc Returns the bytes that a notice takes in a mailbox. Its heap size leaves out large binaries.
-spec memory(Notice :: term()) -> pos_integer().
memory(Notice) ->
    ?OVERHEAD_BYTES + erlang:external_size(Notice)
        + erts_debug:flat_size(Notice) * erlang:system_info(wordsize).

-spec send(Message :: term(), kind(), Bytes :: pos_integer(), mailbox()) -> ok.
send(Message, Kind, Bytes, #mailbox{pid = Pid, counters = Counters}) ->
    Pid ! Message,
    ok = atomics:add(Counters, ?COUNT, 1),
    atomics:add(Counters, index(Kind), Bytes).

-spec is_full(kind(), mailbox()) -> boolean().
is_full(Kind, #mailbox{counters = Counters}) -> atomics:get(Counters, index(Kind)) >= ?BYTES_MAX.

%% @doc Lowers the estimate to the length of the mailbox. Returns how many notices may be unread.
-spec measure(mailbox()) -> non_neg_integer().
measure(#mailbox{counters = Counters} = Mailbox) ->
    [Count, _, _] = Estimate = estimate(Counters),
    case queue_length(Mailbox) of
        Length when Length < Count ->
            ok = lower(Estimate, [Each * Length div Count || Each <- Estimate], Counters),
            Length;
        _ ->
            Count
    end.

%% @doc Counts the unread notices, and returns the counts of one server. `IsEnough' says whether
%% these let the relay send. `later': the last search that was in vain is too recent.
-spec search({module(), binary()}, IsEnough :: fun((Counts) -> boolean()), mailbox()) ->
          Counts | later when Counts :: #{kind() := non_neg_integer()}.
search(Server, IsEnough, #mailbox{counters = Counters} = Mailbox) ->
    Length = queue_length(Mailbox),
    Last = atomics:get(Counters, ?SEARCHED_AT),
    case begin_search(Last, Length, Counters) of
        ok ->
            %% A process of its own frees the copy at once.
            Counts = quorate_remote:run(fun() -> count(Server, Mailbox) end, infinity),
            ok = atomics:put(Counters, ?SEARCHED_LENGTH, Length),
            ok = atomics:put(Counters, ?SEARCHED_AT, case IsEnough(Counts) of
                                                         true -> long_ago();
                                                         false -> quorate_deadline:now_ms()
                                                     end),
            Counts;
        _ ->
            later
    end.

%% @doc Lets the next search begin at once, if the length of the mailbox has changed.
-spec allow_search(mailbox()) -> ok.
allow_search(#mailbox{counters = Counters}) -> atomics:sub(Counters, ?SEARCHED_AT, ?SEARCH_MS).

%% Internals

queue_length(#mailbox{pid = Pid}) ->
    case process_info(Pid, message_queue_len) of
        {message_queue_len, Length} -> Length;
        undefined -> 0
    end.

index(views) -> ?VIEW_BYTES;
index(events) -> ?EVENT_BYTES.

long_ago() -> quorate_deadline:in(-?SEARCH_SAME_MS).

%% While a search runs its time is in the future, so no other relay begins a search.
begin_search(Last, Length, Counters) ->
    Pause = case atomics:get(Counters, ?SEARCHED_LENGTH) of
                Length -> ?SEARCH_SAME_MS;
                _ -> ?SEARCH_MS
            end,
    Now = quorate_deadline:now_ms(),
    case Now - Last >= Pause of
        true -> atomics:compare_exchange(Counters, ?SEARCHED_AT, Last, Now + ?SEARCH_SAME_MS);
        false -> later
    end.

estimate(Counters) -> [atomics:get(Counters, Index) || Index <- ?ESTIMATE].

lower(Before, Found, Counters) ->
    lists:foreach(fun({Index, Read, New}) -> lower(Index, Read, New, Counters) end,
                  lists:zip3(?ESTIMATE, Before, Found)).

%% Lowers a counter from `Read' to `New', and keeps what other relays have added since it was read.
%% If it has gone down instead, another relay has just lowered it.
lower(Index, Read, New, Counters) ->
    case atomics:get(Counters, Index) of
        Now when Now < Read ->
            ok;
        Now ->
            case atomics:compare_exchange(Counters, Index, Now, New + Now - Read) of
                ok -> ok;
                _ -> lower(Index, Read, New, Counters)
            end
    end.

count(Server, #mailbox{pid = Pid, counters = Counters}) ->
    Before = estimate(Counters),
    All = case process_info(Pid, messages) of
              {messages, Messages} -> [Each || {quorate_server, _, _} = Each <- Messages];
              undefined -> []
          end,
    {Events, Views} = lists:partition(fun({_, _, Notice}) -> is_event(Notice) end, All),
    ok = lower(Before, [length(All), bytes(Views), bytes(Events)], Counters),
    #{views => length([From || {_, From, _} <- Views, From =:= Server]),
      events => length([From || {_, From, _} <- Events, From =:= Server])}.

is_event({changed, _}) -> false;
is_event(Notice) -> Notice =/= deleted.

bytes(Messages) -> lists:sum([memory(Notice) || {_, _, Notice} <- Messages]).
