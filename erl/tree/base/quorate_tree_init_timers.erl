%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which timers of a new `init' a saved process replaces. Pure.
%%
%% Timers are compared by the *kind* of their message, which has only its atoms, so `{tick, 1}' and
%% `{tick, 7}' are of one kind. A *successor* of a kind is a kind of timer that was set while such a
%% message was handled. A timer of `init' is replaced if the saved process
%%
%% ```
%%   waits for its kind or a successor   or else a loop would double
%%   has canceled its kind, or a loop that succeeds it
%% '''
%%
%% Any other timer runs again: it had fired and left nothing behind, or the code is new.
-module(quorate_tree_init_timers).

-export([kind/1, hash/1, new/2, began/3, canceled/2, merge/2, stored/1, of_init/1]).
-export([is_replaced/3, replaced/3, doubles_loop/3, fingerprint/1, chain/2]).
-export([is_loop/2]).

-export_type([kind/0, history/0]).

-type kind() :: term().
%% It is stored. `canceled' says how the last timer of each kind has ended.
-type history() :: #{init => [{kind(), Hash :: integer()}], successors => #{kind() => [kind()]},
                     canceled => #{kind() => boolean()}, is_full => true,
                     spent => [Hash :: integer()], % see quorate_tree_spent
                     atom() => term()}.

-define(KINDS_MAX, 64).

-spec kind(Message :: term()) -> kind().
kind(Message) -> kind(Message, 2).

%% @doc Returns the same number for the same message in each start.
-spec hash(Message :: term()) -> integer().
hash(Message) -> erlang:phash2(quorate_tree_terms:mask(Message)).

%% @doc Returns hashes of a message's kind and of its small parts. Its size doesn't affect the cost.
-spec fingerprint(Message :: term()) -> {integer(), integer()}.
fingerprint({timeout, Ref, Message}) when is_reference(Ref) -> fingerprint(Message);
fingerprint(Message) -> {erlang:phash2(kind(Message)), erlang:phash2(small_parts(Message, 2))}.

%% @doc Returns the kind of a message with its successors.
-spec chain(Message :: term(), history()) -> [kind()].
chain(Message, History) -> closure([kind(Message)], History).

%% @doc Begins with the timers from before the process had its hook, and when each was set and
%% fired. Nobody saw their causes, so a new kind succeeds the timers that fired before it was set.
%% A timer that `init' itself has set has no cause, however long that took.
-spec new([{Message :: term(), Set :: integer() | init, Fired :: integer() | never}], history()) ->
          history().
new([], Seen) ->
    Seen;
new(Timers, Seen) ->
    Sorted = lists:sort([{kind(Message), {Set =/= init, Set}, Fired, Message}
                         || {Message, Set, Fired} <- Timers]),
    First = lists:sublist(lists:ukeysort(1, Sorted), ?KINDS_MAX),
    lists:foldl(fun({Message, Cause}, History) -> began(Message, {Cause}, History) end,
                Seen#{init => [{Kind, hash(Message)} || {Kind, _, _, Message} <- Sorted]},
                [{Message, Cause} || {_, {true, Set}, _, Message} <- First,
                                     {Cause, _, Fired, _} <- First, Fired =/= never, Fired < Set]).

-spec began(Message :: term(), Cause :: {kind()} | none, history()) -> history().
began(Message, Cause, Before) ->
    Kind = kind(Message),
    History = put(canceled, Kind, false, Before),
    case Cause of
        {Earlier} -> add_successors(Earlier, [Kind], History);
        none -> History
    end.

-spec canceled(Message :: term(), history()) -> history().
canceled(Message, History) -> put(canceled, kind(Message), true, History).

%% @doc Adds what has happened later.
-spec merge(history(), Later :: history()) -> history().
merge(Earlier, Later) ->
    History = maps:merge(Earlier, maps:with([is_full], Later)),
    maps:fold(fun(Kind, IsCanceled, Acc) -> put(canceled, Kind, IsCanceled, Acc) end,
              maps:fold(fun add_successors/3, History, part(successors, Later)),
              part(canceled, Later)).

%% @doc Returns only what concerns the timers of `init'.
-spec stored(history()) -> history().
stored(#{init := _} = History) ->
    Kinds = of_init(History),
    History#{successors => maps:with(Kinds, part(successors, History)),
             canceled => maps:with(Kinds, part(canceled, History))};
stored(#{}) ->
    #{}.

%% @doc Returns the kinds of `init' with their successors.
-spec of_init(history()) -> [kind()].
of_init(History) -> closure([Kind || {Kind, _} <- maps:get(init, History, [])], History).

-spec is_replaced(kind(), Awaited :: [kind()], history()) -> boolean().
is_replaced(Kind, Awaited, History) ->
    IsCanceled = fun(Each) -> maps:get(Each, part(canceled, History), false) end,
    IsCanceled(Kind)
        orelse lists:any(fun(Each) ->
                                 lists:member(Each, Awaited)
                                     orelse IsCanceled(Each) andalso is_loop(Each, History)
                         end, closure([Kind], History)).

-spec is_loop(kind(), history()) -> boolean().
is_loop(Kind, History) -> leads_to(Kind, Kind, History).

%% @doc Selects from the timers of the new process, given the saved messages and history.
-spec replaced([{Key, Message :: term()}], Saved :: [term()], history()) -> [Key].
replaced([], _, _) ->
    [];
replaced(New, Saved, History) ->
    Awaited = maps:groups_from_list(fun kind/1, fun hash/1, Saved),
    ByKind = maps:groups_from_list(fun({_, Message}) -> kind(Message) end,
                                   fun({Key, Message}) -> {Key, hash(Message)} end, New),
    [Key || {Kind, Timers} <- maps:to_list(ByKind), is_replaced(Kind, maps:keys(Awaited), History),
            {Key, Hash} <- of_kind(Kind, Timers, Awaited, History),
            not lists:member(Hash, maps:get(spent, History, []))].

%% @doc Returns whether an old message belongs to a loop of `init' that has begun again. If `init'
%% has a loop for each of several items, only the whole message tells.
-spec doubles_loop(Message :: term(), Awaited :: [term()], history()) -> boolean().
doubles_loop(Message, Awaited, History) ->
    Kind = kind(Message),
    IsSingleLoop = is_loop(Kind, History)
        andalso length([Each || {Each, _} <- maps:get(init, History, []), Each =:= Kind]) =< 1,
    Continues = fun(Other) ->
                        hash(Other) =:= hash(Message)
                            orelse IsSingleLoop andalso leads_to(kind(Other), Kind, History)
                end,
    lists:member(Kind, of_init(History)) andalso lists:any(Continues, Awaited).

%% Internals

kind(Atom, _) when is_atom(Atom) -> Atom;
kind(#{'__struct__' := Module}, _) -> kind(Module, 0);
kind(Fun, _) when is_function(Fun) -> erlang:fun_info(Fun, name);
kind(Tuple, Depth) when tuple_size(Tuple) =< 8, Depth > 0 ->
    [kind(Element, Depth - 1) || Element <- tuple_to_list(Tuple)];
kind(_, _) -> '_'.

small_parts(Term, _) when is_number(Term); byte_size(Term) =< 64 -> Term;
small_parts(Tuple, Depth) when tuple_size(Tuple) =< 8, Depth > 0 ->
    [small_parts(Element, Depth - 1) || Element <- tuple_to_list(Tuple)];
small_parts(_, _) -> '_'.

part(Part, History) -> maps:get(Part, History, #{}).

put(Part, Kind, Value, History) ->
    case part(Part, History) of
        #{Kind := Value} -> History;
        Map when map_size(Map) < ?KINDS_MAX; is_map_key(Kind, Map) ->
            History#{Part => Map#{Kind => Value}};
        _ -> History#{is_full => true}
    end.

successors(Kind, History) -> maps:get(Kind, part(successors, History), []).

leads_to(Kind, Later, History) -> lists:member(Later, closure(successors(Kind, History), History)).

add_successors(Kind, New, History) ->
    All = ordsets:union(New, successors(Kind, History)),
    put(successors, Kind, lists:sublist(All, ?KINDS_MAX), History).

closure(Kinds, History) ->
    case lists:usort(Kinds ++ [Next || Kind <- Kinds, Next <- successors(Kind, History)]) of
        Kinds -> Kinds;
        More -> closure(More, History)
    end.

%% With one timer for each of several items, the whole messages tell which of them is new, or had
%% fired. Otherwise as many are replaced as the saved process had.
of_kind(Kind, Timers, Awaited, History) ->
    Running = maps:get(Kind, Awaited, []),
    First = [Hash || {Each, Hash} <- maps:get(init, History, []), Each =:= Kind],
    {Same, Rest} = with_hashes(Running, Timers),
    {Known, Unknown} = with_hashes(First, Rest),
    case length(Same) >= length(Running)
        andalso not is_replaced(Kind, maps:keys(Awaited) -- [Kind], History) of
        true -> Same;
        false ->
            lists:sublist(Same ++ Known ++ Unknown, lists:max([1, length(First), length(Running)]))
    end.

with_hashes(Hashes, Timers) ->
    Set = maps:from_keys(Hashes, true),
    lists:partition(fun({_, Hash}) -> is_map_key(Hash, Set) end, Timers).
