%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Prepares a user's term for `~p', which would show the fields that Elixir's `Inspect' hides.
%% It neither loads nor runs the user's code, so the term may come from an isolated sandbox.
-module(quorate_redact).

-export([term/1]).

%% Their implementations of Inspect only change the notation.
-define(OPEN, ['Elixir.Date', 'Elixir.DateTime', 'Elixir.Decimal', 'Elixir.MapSet',
               'Elixir.NaiveDateTime', 'Elixir.Range', 'Elixir.Time']).

%% @doc Reduces each struct that may hide a field to its name. That is no struct any more, since
%% Elixir's Logger passes the arguments of `~p' to `Inspect'.
-spec term(term()) -> term().
term(#{'__struct__' := Module} = Struct) when is_atom(Module) ->
    Name = <<"#", (atom_to_binary(Module))/binary, "<...>">>,
    case {visibility(Module), Struct} of
        {open, _} -> pairs(Struct);
        {unknown, #{'__exception__' := true, message := <<Text/binary>>}} -> {Name, Text};
        _ -> Name
    end;
term(#{} = Map) -> pairs(Map);
term([Head | Tail]) -> [term(Head) | term(Tail)];
term(Tuple) when is_tuple(Tuple) -> list_to_tuple(term(tuple_to_list(Tuple)));
term(Other) -> Other.

%% Internals

pairs(Map) -> maps:from_list(term(maps:to_list(Map))).

visibility(Module) ->
    case {lists:member(Module, ?OPEN), erlang:function_exported(Module, '__struct__', 0)} of
        {true, _} ->
            open;
        {false, true} ->
            case has_own_inspect(Module) of
                true -> hidden;
                false -> open
            end;
        {false, false} ->
            unknown
    end.

has_own_inspect(Module) ->
    Name = case atom_to_list(Module) of
               "Elixir." ++ Alias -> "Elixir.Inspect." ++ Alias;
               Plain -> "Elixir.Inspect." ++ Plain
           end,
    is_loaded(Name) orelse is_on_path(Name, Module).

is_loaded(Name) ->
    try erlang:module_loaded(list_to_existing_atom(Name))
    catch error:_ -> false
    end.

%% The search reads directories, so it is done once for each version of the struct's module.
is_on_path(Name, Module) ->
    Key = {?MODULE, Module, erlang:get_module_info(Module, md5)},
    case persistent_term:get(Key, unknown) of
        unknown ->
            IsThere = code:get_mode() =:= interactive
                andalso code:where_is_file(Name ++ ".beam") =/= non_existing,
            ok = persistent_term:put(Key, IsThere),
            IsThere;
        IsThere ->
            IsThere
    end.
