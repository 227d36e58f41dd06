%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Shortens and prints the user's terms without revealing the fields that `Inspect' hides. Not
%% for the terms of an isolated server, since printing may run the code of a struct's module.
-module(quorate_user_term).

-export([shorten/2, text/2, line/2, erlang_text/2]).

-define(STATES, 'Elixir.Quorate.Dashboard.States').
-define(ELEMENTS_MAX, 20).
-define(STRING_MAX, 200).
%% Bytes. With fewer, nothing useful is left of a term.
-define(ROOM_MIN, 48).

%% @doc Returns a term of the same outline that encodes to at most `Max' bytes. `...' stands for
%% what is left out. It runs no code of the user's.
-spec shorten(term(), Max :: non_neg_integer()) -> term().
shorten(Term, Max) ->
    case fits(Term, Max) of
        true -> Term;
        false when Max < ?ROOM_MIN -> '...';
        false -> if_fits(cut(Term, Max), Max, '...')
    end.

%% @doc Prints a term in at most `Max' bytes, as Elixir does if it runs here. `undefined': that
%% would show hidden fields.
-spec text(term(), Max :: pos_integer()) -> binary() | undefined.
text(Term, Max) ->
    case erlang:module_loaded(elixir) andalso code:ensure_loaded(?STATES) =:= {module, ?STATES} of
        true ->
            case elixir(show_term, [Term]) of
                #{text := <<Text/binary>>} -> printable(Text, Max);
                #{} -> undefined
            end;
        false ->
            erlang_text(Term, Max)
    end.

%% @doc As {@link text/2}, in one line.
-spec line(term(), Max :: pos_integer()) -> binary() | undefined.
line(Term, Max) ->
    case text(Term, Max) of
        undefined -> undefined;
        Text -> iolist_to_binary(re:replace(Text, "\n *", " ", [global]))
    end.

%% @doc As {@link text/2} in Erlang's syntax, which can't hide any field of a struct.
-spec erlang_text(term(), Max :: pos_integer()) -> binary() | undefined.
erlang_text(Term, Max) ->
    case has_struct(Term) of
        true ->
            undefined;
        false ->
            Text = io_lib:format("~0tP", [Term, 200], [{chars_limit, Max}]),
            <<_/binary>> = Bytes = unicode:characters_to_binary(Text),
            printable(Bytes, Max)
    end.

%% Internals

elixir(Function, Args) -> apply(?STATES, Function, Args).

printable(Text, Max) -> quorate_untrusted:text(cut_strings(Text, max(3, Max)), Max).

has_struct(#{'__struct__' := _}) -> true;
has_struct(#{} = Map) -> has_struct(maps:to_list(Map));
has_struct([Head | Tail]) -> has_struct(Head) orelse has_struct(Tail);
has_struct(Tuple) when is_tuple(Tuple) -> has_struct(tuple_to_list(Tuple));
has_struct(_) -> false.

fits(Term, Max) -> erlang:external_size(Term) =< Max.

if_fits(Term, Max, Otherwise) ->
    case fits(Term, Max) of
        true -> Term;
        false -> Otherwise
    end.

%% One field of a struct may say which others to hide, as the `data' of an Ecto.Changeset does. So a
%% struct either keeps its whole structure, or only its name. An exception stays one, for the
%% clauses that match it.
cut(#{'__exception__' := true, '__struct__' := _} = Exception, Max) ->
    case quorate_short_error:shorten(Exception, Max) of
        {ok, Short} ->
            Short;
        error ->
            Fields = maps:without(['__exception__', '__struct__'], Exception),
            maps:merge(Exception, cut_values(maps:to_list(Fields), Max))
    end;
cut(#{'__struct__' := Module} = Struct, Max) when is_atom(Module) ->
    if_fits(cut_strings(Struct, ?STRING_MAX), Max,
            <<"#", (quorate_job_text:atom(Module))/binary, "<...>">>);
cut(#{} = Map, Max) when map_size(Map) > ?ELEMENTS_MAX ->
    (cut_values(lists:sublist(maps:to_list(Map), ?ELEMENTS_MAX), Max))#{'...' => '...'};
cut(#{} = Map, Max) -> cut_values(maps:to_list(Map), Max);
cut(List, Max) when length(List) > ?ELEMENTS_MAX ->
    share(lists:sublist(List, ?ELEMENTS_MAX), Max) ++ ['...'];
cut(List, Max) when length(List) > 0 -> share(List, Max);
cut(Tuple, Max) when is_tuple(Tuple) -> list_to_tuple(cut(tuple_to_list(Tuple), Max));
cut(Bytes, Max) when is_binary(Bytes) -> cut_strings(Bytes, Max div 2);
cut(_, _) -> '...'.

cut_values(Pairs, Max) ->
    {Keys, Values} = lists:unzip(Pairs),
    maps:from_list(lists:zip(Keys, share(Values, Max))).

%% The small terms stay, in a quarter of the bytes. The large terms share one half.
share(Terms, Max) ->
    Small = Max div (4 * max(1, length(Terms))),
    Large = length([Term || Term <- Terms, not fits(Term, Small)]),
    [shorten(Term, Max div (2 * max(1, Large))) || Term <- Terms].

cut_strings(Bytes, Max) when is_binary(Bytes) -> quorate_short_error:string(Bytes, Max);
cut_strings(#{} = Map, Max) -> maps:map(fun(_, Value) -> cut_strings(Value, Max) end, Map);
cut_strings([Head | Tail], Max) -> [cut_strings(Head, Max) | cut_strings(Tail, Max)];
cut_strings(Tuple, Max) when is_tuple(Tuple) ->
    list_to_tuple(cut_strings(tuple_to_list(Tuple), Max));
cut_strings(Other, _) -> Other.
