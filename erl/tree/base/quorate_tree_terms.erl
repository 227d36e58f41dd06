%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds and replaces the *handles* in a term: the parts that mean nothing in another virtual
%% machine, or to other code. These are pids, ports, references, anonymous functions and Elixir's
%% compiled regular expressions.
-module(quorate_tree_terms).

-export([handles/1, type/1, replace/2, take_from/3, mask/1, encode/1, is_too_large/1, shown/2]).

-export_type([place/0, type/0, encoded/0]).

%% The keys and positions that lead to a handle, the innermost first.
-type place() :: [term()].
%% A `closure' is a function that has handles in its environment.
-type type() :: pid | port | reference | timer | table | atomics | function | closure | regex
              | state_too_large.
%% With the words that the term takes on a heap.
-type encoded() :: {binary(), [{Handle :: term(), place()}], Words :: non_neg_integer()}.

-define(IS_PLAIN(T), (is_atom(T) orelse is_number(T) orelse is_bitstring(T) orelse T =:= [])).
-define(IS_REGEX(T), (map_get('__struct__', T) =:= 'Elixir.Regex')).

%% No store takes more.
-define(BYTES_MAX, (64 bsl 20)).
-define(HIDDEN, '$quorate_hidden').

-spec handles(term()) -> [{Handle :: term(), place()}].
handles(Term) -> lists:reverse(find(Term, [], [])).

-spec type(Handle :: term()) -> type().
type(state_too_large) -> state_too_large;
type(Pid) when is_pid(Pid) -> pid;
type(Port) when is_port(Port) -> port;
type(Regex) when is_map(Regex) -> regex;
type(Fun) when is_function(Fun) ->
    {env, Environment} = erlang:fun_info(Fun, env),
    case lists:all(fun({Inner, _}) -> type(Inner) =:= function end, handles(Environment)) of
        true -> function;
        false -> closure
    end;
type(Ref) ->
    Counters = quorate_tree_otp:counters(Ref),
    Tests = [{timer, fun() -> is_integer(erlang:read_timer(Ref)) end},
             {table, fun() -> ets:info(Ref, id) =:= Ref end},
             {atomics, fun() -> is_map(atomics:info(Ref)) end},
             {atomics, fun() -> is_map(apply(counters, info, [Counters])) end}],
    case lists:search(fun({_, Test}) -> try Test() catch error:_ -> false end end, Tests) of
        {value, {Type, _}} -> Type;
        false -> reference
    end.

-spec replace(fun((Handle :: term()) -> term()), term()) -> term().
replace(_, Term) when ?IS_PLAIN(Term) -> Term;
replace(Fun, [Head | Tail]) -> [replace(Fun, Head) | replace(Fun, Tail)];
replace(Fun, Tuple) when is_tuple(Tuple) -> list_to_tuple(replace(Fun, tuple_to_list(Tuple)));
replace(Fun, Regex) when ?IS_REGEX(Regex) -> Fun(Regex);
replace(Fun, Map) when is_map(Map) -> maps:from_list(replace(Fun, maps:to_list(Map)));
replace(Fun, Other) ->
    case is_handle(Other) of
        true -> Fun(Other);
        false -> Other
    end.

%% @doc Replaces the given handles of a term wherever `Other' has a handle in the same place.
-spec take_from(Other :: term(), Handles :: [term()], term()) -> term().
take_from([Other | Others], Handles, [Head | Tail]) ->
    [take_from(Other, Handles, Head) | take_from(Others, Handles, Tail)];
take_from(Other, Handles, Tuple) when tuple_size(Other) =:= tuple_size(Tuple) ->
    list_to_tuple(take_from(tuple_to_list(Other), Handles, tuple_to_list(Tuple)));
take_from(Other, Handles, Map) when is_map(Other), is_map(Map) ->
    Take = fun(_, Theirs, Value) -> take_from(Theirs, Handles, Value) end,
    maps:merge(Map, maps:intersect_with(Take, Other, Map));
take_from(Other, Handles, Term) ->
    case lists:member(Term, Handles) andalso handles(Other) =:= [{Other, []}] of
        true -> Other;
        false -> Term
    end.

%% @doc Returns what stays the same of a term from one start to the next.
-spec mask(term()) -> term().
mask(Term) when ?IS_PLAIN(Term) -> Term;
mask(Term) -> replace(fun(_) -> '_' end, Term).

%% @doc Shared subterms are encoded once for each use, so a term that is small in memory may take
%% minutes. One that is surely too large is replaced by a handle that can't be carried.
-spec encode(term()) -> encoded().
encode(Term) ->
    try checked_handles(Term) of
        Handles ->
            {term_to_binary(Term, [{minor_version, 2}]), Handles, quorate_tree_otp:words(Term)}
    catch
        throw:too_large -> {term_to_binary(#{}), [{state_too_large, [state]}], 0}
    end.

%% @doc Such a state must not stay in the process dictionary, since whoever looks at that copies it.
-spec is_too_large(encoded()) -> boolean().
is_too_large({_, Handles, _}) -> lists:keymember(state_too_large, 1, Handles).

%% @doc Returns the places of an encoded term's handles for the user. They end at the field of a
%% struct whose `Inspect' may hide it, since the keys below may be secrets.
-spec shown(binary(), [{Handle :: term(), place()}]) -> [{Handle :: term(), place()}].
shown(Bytes, Handles) ->
    case Handles =:= [] orelse binary:match(Bytes, <<"__struct__">>) =:= nomatch of
        true ->
            Handles;
        false ->
            Wanted = maps:from_list(Handles),
            Marked = handles(mark_hidden(quorate_etf:decode(Bytes))),
            Found = [{Handle, above_mark(At)} || {Handle, At} <- Marked,
                                                 is_map_key(Handle, Wanted)],
            %% A decoded handle may differ from the original, and must not get lost.
            Others = maps:without([Handle || {Handle, _} <- Found], Wanted),
            Found ++ [{Handle, [hidden]} || Handle <- maps:keys(Others)]
    end.

%% Internals

%% Most terms have no handles, and then the count of their bytes is the only pass.
checked_handles(Term) ->
    try count(Term, ?BYTES_MAX, plain) of
        _ -> []
    catch
        throw:handle -> _ = count(Term, ?BYTES_MAX, any), handles(Term)
    end.

%% Subtracts the least that the term takes when it is encoded.
count(_, Left, _) when Left < 0 -> throw(too_large);
count([Byte | Tail], Left, Mode) when is_integer(Byte), Byte >= 0, Byte < 256 ->
    count(Tail, Left - 1, Mode);
count([Head | Tail], Left, Mode) -> count(Tail, count(Head, Left, Mode), Mode);
count([], Left, _) -> Left - 1;
count({First, Second}, Left, Mode) -> count(Second, count(First, Left - 2, Mode), Mode);
count(Tuple, Left, Mode) when is_tuple(Tuple) ->
    count_elements(Tuple, tuple_size(Tuple), Left - 2, Mode);
count(Bits, Left, _) when is_bitstring(Bits) -> Left - 5 - byte_size(Bits);
count(Number, Left, _) when is_float(Number); is_integer(Number), Number > 255 -> Left - 5;
count(Term, Left, _) when is_atom(Term); is_integer(Term) -> Left - 2;
count(Regex, _, plain) when ?IS_REGEX(Regex) -> throw(handle);
count(Map, Left, Mode) when is_map(Map) ->
    count(maps:values(Map), count(maps:keys(Map), Left - 3, Mode), Mode);
count(_, _, plain) -> throw(handle);
count(Fun, Left, any) when is_function(Fun) ->
    count(element(2, erlang:fun_info(Fun, env)), Left - 5, any);
count(_, Left, any) -> Left - 10.

count_elements(_, 0, Left, _) ->
    Left;
count_elements(Tuple, Index, Left, Mode) ->
    count_elements(Tuple, Index - 1, count(element(Index, Tuple), Left, Mode), Mode).

mark_hidden([Head | Tail]) -> [mark_hidden(Head) | mark_hidden(Tail)];
mark_hidden(Tuple) when is_tuple(Tuple) -> list_to_tuple(mark_hidden(tuple_to_list(Tuple)));
mark_hidden(Regex) when ?IS_REGEX(Regex) -> Regex;
mark_hidden(Map) when is_map(Map) ->
    case is_map(quorate_redact:term(maps:with(['__struct__'], Map))) of
        true -> maps:map(fun(_, Value) -> mark_hidden(Value) end, Map);
        false -> maps:map(fun(_, Value) -> #{?HIDDEN => Value} end, Map)
    end;
mark_hidden(Other) -> Other.

above_mark(Place) ->
    Path = lists:takewhile(fun(Key) -> Key =/= ?HIDDEN end, lists:reverse(Place)),
    quorate_redact:term(lists:reverse(Path)).

is_handle(Term) -> not is_function(Term) orelse erlang:fun_info(Term, type) =:= {type, local}.

find(Term, _, Found) when ?IS_PLAIN(Term) -> Found;
find(List, At, Found) when is_list(List) -> find_in_list(List, 1, At, Found);
find(Tuple, At, Found) when is_tuple(Tuple) -> find_in_list(tuple_to_list(Tuple), 1, At, Found);
find(Regex, At, Found) when ?IS_REGEX(Regex) -> [{Regex, At} | Found];
find(Map, At, Found) when is_map(Map) ->
    InKey = [key | At],
    maps:fold(fun(Key, Value, Acc) when ?IS_PLAIN(Value) -> find(Key, InKey, Acc);
                 (Key, Value, Acc) -> find(Value, [mask(Key) | At], find(Key, InKey, Acc))
              end, Found, Map);
find(Other, At, Found) ->
    case is_handle(Other) of
        true -> [{Other, At} | Found];
        false -> Found
    end.

find_in_list([Head | Tail], Index, At, Found) when ?IS_PLAIN(Head) ->
    find_in_list(Tail, Index + 1, At, Found);
find_in_list([Head | Tail], Index, At, Found) ->
    find_in_list(Tail, Index + 1, At, find(Head, [Index | At], Found));
find_in_list(Tail, Index, At, Found) ->
    find(Tail, [Index | At], Found).
