%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Shortens the reason of an error so that it still fits its type, because callbacks match it
%% and `message/1' reads it. Strings, lists and large maps get shorter, while structs and records
%% keep all their fields. It runs no code of the user's.
-module(quorate_short_error).

-export([shorten/2, string/2]).

-record(bounds, {bytes :: pos_integer(), % of a string. No smaller term is changed
                 elements :: non_neg_integer(),
                 depth :: integer(),
                 within = [] :: [module()]}). % the structs around the term

%% A tuple or a map with more elements is a collection rather than a record.
-define(FIELDS_MAX, 100).
-define(SCALAR_MAX, 512).
%% The size of `...', which is then all that is left of a string.
-define(BLANK, 3).
%% Ever tighter bounds: the divisor of the allowed size, the elements, and the depth.
-define(ROUNDS, [{1, 20, 16}, {2, 20, 16}, {8, 20, 16}, {32, 20, 16}, {32, 5, 8}, {64, 1, 8},
                 {128, 0, 4}, {8192, 0, 2}]).

%% @doc `error': even the bare fields encode to more than `Max' bytes.
-spec shorten(term(), Max :: pos_integer()) -> {ok, term()} | error.
shorten(Term, Max) ->
    first_fitting(Term, Max,
                  [#bounds{bytes = max(?BLANK, Max div Share), elements = Count, depth = Depth}
                   || {Share, Count, Depth} <- ?ROUNDS]).

%% @doc Cuts a string between two characters, and ends it with `...'.
-spec string(binary(), Max :: pos_integer()) -> binary().
string(Bytes, Max) when byte_size(Bytes) =< Max ->
    Bytes;
string(Bytes, Max) ->
    Start = binary_part(Bytes, 0, Max - ?BLANK),
    case unicode:characters_to_binary(Start) of
        {incomplete, Characters, _} -> <<Characters/binary, "...">>;
        _ -> <<Start/binary, "...">>
    end.

%% Internals

first_fitting(_, _, []) ->
    error;
first_fitting(Term, Max, [Bounds | Tighter]) ->
    Short = prune(Term, Bounds),
    case fits(Short, Max) of
        true -> {ok, Short};
        false -> first_fitting(Term, Max, Tighter)
    end.

fits(Term, Max) -> erlang:external_size(Term) =< Max.

prune(Term, #bounds{bytes = Bytes, depth = Depth} = Bounds) ->
    case fits(Term, Bytes) of
        true -> Term;
        false -> cut(Term, Bounds#bounds{depth = Depth - 1})
    end.

%% A recursive type, such as a chain of causes or a tree, most likely ends with `nil'.
cut(#{'__struct__' := Module} = Struct, #bounds{depth = Depth, within = Outer} = Bounds)
  when is_atom(Module) ->
    case Depth < 0 andalso lists:member(Module, Outer) of
        true -> nil;
        false -> prune_values(Struct, for_struct(Struct, Bounds#bounds{within = [Module | Outer]}))
    end;
cut(#{}, #bounds{depth = Depth}) when Depth < 0 -> #{};
cut(#{} = Map, Bounds) -> prune_values(maps:with(kept_keys(maps:keys(Map), Bounds), Map), Bounds);
cut(List, #bounds{depth = Depth}) when is_list(List), Depth < 0 -> [];
cut(List, Bounds) when is_list(List) -> take(List, Bounds#bounds.elements, Bounds);
cut(Tuple, Bounds) when tuple_size(Tuple) > ?FIELDS_MAX ->
    list_to_tuple(cut(tuple_to_list(Tuple), Bounds));
cut(Tuple, #bounds{depth = Depth} = Bounds) when is_tuple(Tuple), Depth >= 0 ->
    list_to_tuple(take(tuple_to_list(Tuple), ?FIELDS_MAX, Bounds));
cut(Bytes, Bounds) when is_binary(Bytes) -> string(Bytes, Bounds#bounds.bytes);
cut(Other, _) ->
    case fits(Other, ?SCALAR_MAX) of
        true -> Other;
        false -> nil
    end.

prune_values(Map, Bounds) -> maps:map(fun(_, Value) -> prune(Value, Bounds) end, Map).

kept_keys(Keys, #bounds{elements = Count}) when length(Keys) > ?FIELDS_MAX ->
    lists:sublist(Keys, Count);
kept_keys(Keys, #bounds{elements = 0}) -> lists:filter(fun erlang:is_atom/1, Keys);
kept_keys(Keys, _) -> Keys.

take([Head | Tail], Count, Bounds) when Count > 0 ->
    [prune(Head, Bounds) | take(Tail, Count - 1, Bounds)];
take(_, _, _) ->
    [].

%% An implementation of `Inspect' may hide what one of the fields names. So if names are lost, the
%% strings and collections of that struct are dropped too.
for_struct(#{'__struct__' := Module} = Struct, #bounds{bytes = Bytes} = Bounds) ->
    LosesNames = fun(Field) -> has_names(Field) andalso not fits(Field, Bytes) end,
    case lists:any(LosesNames, maps:values(Struct)) andalso has_inspect(atom_to_binary(Module)) of
        true -> Bounds#bounds{bytes = ?BLANK, elements = 0};
        false -> Bounds
    end.

has_names([First | _]) -> is_atom(First) orelse is_binary(First);
has_names(#{'__struct__' := 'Elixir.MapSet'}) -> true;
has_names(_) -> false.

%% The implementation may not be loaded yet.
has_inspect(<<"Elixir.", Name/binary>>) ->
    Module = <<"Elixir.Inspect.", Name/binary>>,
    try code:which(binary_to_existing_atom(Module)) =/= non_existing
    catch
        error:_ ->
            code:where_is_file(unicode:characters_to_list([Module, ".beam"])) =/= non_existing
    end;
has_inspect(_) ->
    false.
