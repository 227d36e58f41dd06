%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notes which of its saved timers a server has handled without stopping, for
%% quorate_tree_spent. A timer is `steady' if the same message has left the state as it was, as in
%% a poller: then a later stop on it has a cause outside of the server. A countdown is `changing'.
%%
%% This runs in the server. Comparing takes a hash of the state, so it is done only for small
%% states, and only a few times after each reading. Most readings are followed by another call, so
%% the hash of a reading waits for the first other message, unless a verdict depends on it.
-module(quorate_tree_repeats).

-export([read/3, restore/3, began/3, handled/0, verdicts/0]).

-export_type([verdict/0]).

-type kind() :: integer(). % the first part of a fingerprint
-type verdict() :: first | changing | {steady, MessageHash :: integer()}.
%% Stored as the key `repeats' of a history.
-type verdicts() :: #{kind() => verdict()}.

-record(own, {hash :: integer() | too_large,       % of the state, when it was last seen
              awaited :: [kind()],
              verdicts :: verdicts(),
              checks = #{} :: #{kind() => pos_integer()},
              handling = none :: {kind(), MessageHash :: integer() | unchecked} | none}).

-define(KEY, '$quorate_tree_repeats').
-define(WORDS_MAX, 5000).
-define(CHECKS_MAX, 3).
-define(KINDS_MAX, 16).
-define(MESSAGE_BYTES_MAX, 1024).

%% @doc Adds the verdicts to the reading of a process. The timeouts of a state machine are not among
%% its items yet.
-spec read(Behaviour :: atom(), State :: term(), Reading) -> Reading when Reading :: map().
read(Behaviour, State, #{waits := #{items := Items, history := History} = Waits} = Reading) ->
    Timers = lists:sublist(lists:filter(fun quorate_tree_item:is_message/1, Items), ?KINDS_MAX),
    Fired = perhaps_fired(),
    case Timers =/= [] orelse Fired =/= [] orelse Behaviour =:= gen_statem of
        true ->
            Seen = seen(State, words(map_get(body, Reading))),
            Watch = fun(Last) ->
                            Hash = hash(Seen),
                            Kinds = kinds(lists:flatmap(fun message/1, Timers)),
                            watch(Kinds ++ Fired, Hash, verdicts(Hash, Last))
                    end,
            case get(?KEY) of
                #own{verdicts = Known} = Own when map_size(Known) > 0 ->
                    ok = keep(Watch(Own)),
                    Reading#{waits := Waits#{history := History#{repeats => verdicts()}}};
                _ ->
                    ok = keep(fun() -> Watch(undefined) end),
                    Reading
            end;
        false ->
            _ = erase(?KEY),
            Reading
    end;
read(_, _, Reading) ->
    _ = erase(?KEY),
    Reading.

-spec restore(quorate_tree_crashes:expected(), History :: map(), State :: term()) -> ok.
restore(Expected, History, State) ->
    case [Message || {Type, Message} <- maps:keys(Expected), Type =/= monitor] of
        [] ->
            ok;
        Messages ->
            Hash = hash(seen(State, quorate_tree_otp:words(State))),
            keep(watch(kinds(Messages), Hash, maps:get(repeats, History, #{})))
    end.

%% @doc Called by the hook for each message. Returns what is known of it.
-spec began(message | timeout, kind(), Content :: term()) -> verdict().
began(Type, Kind, Content) ->
    case own() of
        #own{awaited = Awaited, verdicts = Verdicts} = Own ->
            HasRoom = is_map_key(Kind, Verdicts) orelse map_size(Verdicts) < ?KINDS_MAX,
            case HasRoom andalso (Type =:= timeout orelse lists:member(Kind, Awaited)) of
                true -> began_timer(Kind, Content, Own);
                false -> first
            end;
        undefined ->
            first
    end.

%% @doc Called by the hook. The state is compared in a system message, because the hook of a state
%% machine doesn't get its data, and because `handle_continue' may follow.
-spec handled() -> ok.
handled() ->
    case get(?KEY) of
        #own{handling = {Kind, unchecked}, verdicts = Verdicts} = Own ->
            keep(Own#own{handling = none, verdicts = maps:merge(#{Kind => changing}, Verdicts)});
        #own{handling = {Kind, Message}, hash = Before} = Own ->
            ok = keep(Own#own{handling = none}),
            Compare = fun(State) -> ok = compare({Kind, Message}, Before, State), State end,
            quorate_tree_otp:send_function(self(), Compare);
        _ ->
            ok
    end.

%% @doc They change without a change of the state, so quorate_tree_baseline compares them.
-spec verdicts() -> verdicts().
verdicts() ->
    case get(?KEY) of
        #own{verdicts = Verdicts} -> Verdicts;
        _ -> #{}
    end.

%% Internals

own() ->
    case get(?KEY) of
        Later when is_function(Later) -> ok = keep(Later()), get(?KEY);
        Own -> Own
    end.

keep(Own) ->
    _ = put(?KEY, Own),
    ok.

%% A reading doesn't find a timer whose message is waiting in the mailbox.
perhaps_fired() ->
    case quorate_tree_mailbox:count() of
        0 -> [];
        _ -> awaited(own())
    end.

awaited(#own{awaited = Kinds}) -> lists:sublist(Kinds, ?KINDS_MAX);
awaited(undefined) -> [].

watch(Kinds, Hash, Verdicts) ->
    #own{hash = Hash, awaited = lists:uniq(Kinds), verdicts = Verdicts}.

kinds(Messages) ->
    [element(1, quorate_tree_init_timers:fingerprint(Message))
     || Message <- lists:sublist(Messages, ?KINDS_MAX)].

message(Item) ->
    case {quorate_tree_item:how(Item), quorate_tree_item:term(Item)} of
        {_, {Bytes, _, _}} when byte_size(Bytes) > ?MESSAGE_BYTES_MAX -> [];
        {interval, {Bytes, _, _}} -> [element(2, quorate_etf:decode(Bytes))];
        {_, {Bytes, _, _}} -> [quorate_etf:decode(Bytes)]
    end.

words({_, [{state_too_large, _}], _}) -> ?WORDS_MAX + 1;
words({_, _, Words}) -> Words.

seen(_, Words) when Words > ?WORDS_MAX ->
    too_large;
seen(State, _) ->
    {State, maps:from_list([Each || {Key, _} = Each <- get(), quorate_tree_otp:is_users(Key)])}.

%% Each timer has a new reference, which is no progress.
hash(too_large) -> too_large;
hash(Seen) -> quorate_tree_init_timers:hash(Seen).

%% A timer is steady only in the state in which that was seen.
verdicts(_, undefined) -> #{};
verdicts(Hash, #own{hash = Hash, verdicts = Verdicts}) when is_integer(Hash) -> Verdicts;
verdicts(_, #own{verdicts = Verdicts}) -> maps:map(fun(_, _) -> changing end, Verdicts).

began_timer(Kind, Content, #own{verdicts = Verdicts, checks = Checks} = Own) ->
    Count = maps:get(Kind, Checks, 0),
    IsChecked = Count < ?CHECKS_MAX andalso is_integer(Own#own.hash),
    Known = maps:get(Kind, Verdicts, first),
    Message = case IsChecked orelse is_tuple(Known) of
                  true -> quorate_tree_init_timers:hash(Content);
                  false -> unchecked
              end,
    Handling = case IsChecked of
                   true -> {Kind, Message};
                   false -> {Kind, unchecked}
               end,
    Next = Own#own{handling = Handling, checks = Checks#{Kind => Count + 1}},
    case Known of
        {steady, Other} when Other =/= Message -> % the countdown is in the message
            ok = keep(Next#own{verdicts = Verdicts#{Kind := changing}}),
            changing;
        _ ->
            ok = keep(Next),
            Known
    end.

compare({Kind, Message}, Before, State) ->
    case own() of
        #own{} = Own ->
            Hash = hash(seen(State, 0)),
            Verdicts = verdicts(Hash, Own),
            Verdict = case Hash of
                          Before -> {steady, Message};
                          _ -> changing
                      end,
            ok = case Verdicts of
                     #{Kind := {steady, _} = Verdict} -> quorate_tree_crashes:succeeded();
                     #{} -> ok
                 end,
            keep(Own#own{hash = Hash, verdicts = Verdicts#{Kind => Verdict}});
        undefined ->
            ok
    end.
