%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds and replaces the *handles* in a term: the parts that mean nothing in another virtual
%% machine, or to other code. These are pids, ports, references, anonymous functions and Elixir's
%% compiled regular expressions.
-module(quorate_tree_terms).

-export([handles/1, type/1, replace/2, take_from/3, mask/1, encode/1]).

-export_type([place/0, type/0, encoded/0]).

%% The keys and positions that lead to a handle, the innermost first.
-type place() :: [term()].
%% A `closure' is a function that has handles in its environment.
-type type() :: pid | port | reference | timer | table | atomics | function | closure | regex.
%% With the words that the term takes on a heap.
-type encoded() :: {binary(), [{Handle :: term(), place()}], Words :: non_neg_integer()}.

-define(IS_PLAIN(T), (is_atom(T) orelse is_number(T) orelse is_bitstring(T) orelse T =:= [])).
-define(IS_REGEX(T), (map_get('__struct__', T) =:= 'Elixir.Regex')).

-spec handles(term()) -> [{Handle :: term(), place()}].
handles(Term) -> lists:reverse(find(Term, [], [])).

-spec type(Handle :: term()) -> type().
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
    Tests = [{timer, fun() -> is_integer(erlang:read_timer(Ref)) end},
             {table, fun() -> ets:info(Ref, id) =:= Ref end},
             {atomics, fun() -> is_map(atomics:info(Ref)) end},
             {atomics, fun() -> is_map(apply(counters, info, [{write_concurrency, Ref}])) end}],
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
mask(Term) -> replace(fun(_) -> '_' end, Term).

-spec encode(term()) -> encoded().
encode(Term) ->
    {term_to_binary(Term, [{minor_version, 2}]), handles(Term), erts_debug:flat_size(Term)}.

%% Internals

is_handle(Term) -> not is_function(Term) orelse erlang:fun_info(Term, type) =:= {type, local}.

find(Term, _, Found) when ?IS_PLAIN(Term) -> Found;
find(List, At, Found) when is_list(List) -> find_in_list(List, 1, At, Found);
find(Tuple, At, Found) when is_tuple(Tuple) -> find_in_list(tuple_to_list(Tuple), 1, At, Found);
find(Regex, At, Found) when ?IS_REGEX(Regex) -> [{Regex, mask(At)} | Found];
find(Map, At, Found) when is_map(Map) ->
    maps:fold(fun(Key, Value, Acc) -> find(Value, [Key | At], find(Key, [key | At], Acc)) end,
              Found, Map);
find(Other, At, Found) ->
    case is_handle(Other) of
        true -> [{Other, mask(At)} | Found];
        false -> Found
    end.

find_in_list([Head | Tail], Index, At, Found) when ?IS_PLAIN(Head) ->
    find_in_list(Tail, Index + 1, At, Found);
find_in_list([Head | Tail], Index, At, Found) ->
    find_in_list(Tail, Index + 1, At, find(Head, [Index | At], Found));
find_in_list(Tail, Index, At, Found) ->
    find(Tail, [Index | At], Found).
