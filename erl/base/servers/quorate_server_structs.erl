%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Brings the Elixir structs in a saved state up to date: they get the fields that their
%% modules have gained, and follow the server's module when that is renamed.
%%
%% A struct is a map whose `__struct__' names a module, and that module's `__struct__/0' returns the
%% default fields. A state that older code has saved could otherwise fail in the new code. An update
%% collects the modules of the structs, finds the present name and the defaults of each, and
%% rebuilds the term if any struct differs.
%%
%% The same pass renews what an upgrade of OTP or Elixir breaks: a `Regex', a `MapSet', and a state
%% of `rand', which counts as a struct of that module.
-module(quorate_server_structs).

-export([modules/2, update/2, renew/2, convert/3, module/2]).

-export_type([renames/0]).

%% The module of a server, and the names that it had, or may have had.
-type renames() :: {module(), Former :: [binary()]}.

-define(IS_GENERATOR(Map),
        (is_function(map_get(next, Map), 1) andalso is_atom(map_get(type, Map)))).

%% @doc Returns the modules of the structs among the first `Max' parts of a term.
-spec modules(term(), Max :: pos_integer() | infinity) -> [module()].
modules(Term, infinity) -> modules(Term, 1 bsl 58);
modules(Term, Max) -> element(2, search(Term, {Max, []})).

%% @doc Adds missing fields with their defaults. A struct whose module is gone becomes that of the
%% renamed module: `Former' becomes `Module', and `Former.Item' becomes `Module.Item'.
-spec update(renames(), term()) -> term().
update(Renames, Term) ->
    replace(fun(_, Defaults) -> Defaults end, Renames, Term).

%% @doc As {@link update/2}, without adding fields to the user's structs.
-spec renew(renames(), term()) -> term().
renew(Renames, Term) -> replace(fun(Name, _) -> #{'__struct__' => Name} end, Renames, Term).

%% @doc Passes a saved state through the user's load/2, and updates the result. load/2 gets the
%% structs with their new names and without new fields. If no clause matches, it gets the old names.
-spec convert(fun((term()) -> term()), renames(), Saved :: term()) -> term().
convert(Load, Renames, Saved) ->
    Renamed = renew(Renames, Saved),
    update(Renames, try Load(Renamed)
                    catch error:function_clause when Renamed =/= Saved ->
                        Load(renew({?MODULE, []}, Saved))
                    end).

%% @doc Returns the new name of a module that is gone, by the rule of {@link update/2}.
-spec module(renames(), module()) -> module().
module(Renames, Module) ->
    case exists(Module) of
        true -> Module;
        false -> hd(lists:filter(fun exists/1, new_names(Module, Renames)) ++ [Module])
    end.

%% Internals

exists(Module) ->
    erlang:module_loaded(Module) orelse code:ensure_loaded(Module) =:= {module, Module}.

new_names(Gone, {Module, Former}) ->
    Names = [<<(atom_to_binary(Module))/binary, Suffix/binary>>
             || Name <- Former, Suffix <- suffix(Name, atom_to_binary(Gone))],
    [binary_to_atom(Name) % allowed: one for each renamed module
     || Name <- Names, byte_size(Name) =< 255].

search(_, {0, _} = Found) ->
    Found;
search([Head | Tail], {Left, Modules}) ->
    search(Tail, search(Head, {Left - 1, Modules}));
search(Tuple, {Left, Modules}) when is_tuple(Tuple) ->
    search_tuple(Tuple, 1, {Left - 1, Modules});
search(#{'__struct__' := Module} = Map, {Left, Modules}) when is_atom(Module) ->
    search_map(maps:iterator(Map), {Left - 1, ordsets:add_element(Module, Modules)});
search(Map, {Left, Modules}) when ?IS_GENERATOR(Map) ->
    search_map(maps:iterator(Map), {Left - 1, ordsets:add_element(rand, Modules)});
search(#{} = Map, {Left, Modules}) ->
    search_map(maps:iterator(Map), {Left - 1, Modules});
search(_, {Left, Modules}) ->
    {Left - 1, Modules}.

search_tuple(Tuple, Index, {Left, _} = Found) when Left =:= 0; Index > tuple_size(Tuple) -> Found;
search_tuple(Tuple, Index, {Left, Modules})
  when is_number(element(Index, Tuple)); is_binary(element(Index, Tuple));
       is_atom(element(Index, Tuple)) ->
    search_tuple(Tuple, Index + 1, {Left - 1, Modules});
search_tuple(Tuple, Index, Found) ->
    search_tuple(Tuple, Index + 1, search(element(Index, Tuple), Found)).

search_map(_, {0, _} = Found) ->
    Found;
search_map(Iterator, Found) ->
    case maps:next(Iterator) of
        {Key, Value, Rest} -> search_map(Rest, search(Value, search(Key, Found)));
        none -> Found
    end.

%% `Fields' returns the map to merge under each struct of a module: all defaults, or only the new
%% name. A term that needs no change is not copied.
replace(Fields, Renames, Term) ->
    Structs = maps:from_list([{Module, Change} || Module <- modules(Term, infinity),
                                                  Change <- change(Module, Fields, Renames, Term)]),
    case map_size(Structs) > 0 andalso is_outdated(Term, Structs) of
        true -> rebuild(Term, Structs);
        false -> Term
    end.

change(rand, _, _, _) ->
    [generator];
change('Elixir.Regex', _, _, Term) ->
    [{replace, quorate_runtime_terms:regexes(Term)}];
change(Module, Fields, Renames, _) ->
    case find(Module, Renames) of
        %% With the field `version' of Elixir 1.14, a set equals none of a later release.
        #{'__struct__' := 'Elixir.MapSet'} = Defaults -> [{only, Defaults}];
        #{'__struct__' := Name} = Defaults -> [Fields(Name, Defaults)];
        _ -> []
    end.

is_outdated(#{} = Map, Structs) ->
    fill(Map, Structs) =/= Map orelse is_outdated(maps:to_list(Map), Structs);
is_outdated([Head | Tail], Structs) -> is_outdated(Head, Structs) orelse is_outdated(Tail, Structs);
is_outdated(Tuple, Structs) when is_tuple(Tuple) -> is_outdated(tuple_to_list(Tuple), Structs);
is_outdated(_, _) -> false.

rebuild(#{} = Map, Structs) -> fill(maps:from_list(rebuild(maps:to_list(Map), Structs)), Structs);
rebuild([Head | Tail], Structs) -> [rebuild(Head, Structs) | rebuild(Tail, Structs)];
rebuild(Tuple, Structs) when is_tuple(Tuple) ->
    list_to_tuple(rebuild(tuple_to_list(Tuple), Structs));
rebuild(Other, _) -> Other.

fill(#{'__struct__' := Module} = Map, Structs) when is_map_key(Module, Structs) ->
    case map_get(Module, Structs) of
        #{'__struct__' := Name} = Fields -> maps:merge(Fields, Map#{'__struct__' := Name});
        {only, Fields} -> maps:merge(Fields, maps:intersect(Fields, Map));
        {replace, Renewed} -> maps:get(Map, Renewed, Map);
        generator -> Map
    end;
fill(Map, #{rand := generator}) when ?IS_GENERATOR(Map) ->
    quorate_runtime_terms:generator(Map);
fill(Map, _) ->
    Map.

find(Struct, Renames) ->
    case defaults(Struct) of
        none -> hd([Defaults || Name <- new_names(Struct, Renames),
                                #{} = Defaults <- [defaults(Name)]] ++ [none]);
        Own -> Own
    end.

suffix(Name, Struct) ->
    case Struct of
        Name -> [<<>>];
        <<Name:(byte_size(Name))/binary, ".", Rest/binary>> -> [<<".", Rest/binary>>];
        _ -> []
    end.

defaults(Module) ->
    try Module:'__struct__'()
    catch error:undef -> none
    end.
