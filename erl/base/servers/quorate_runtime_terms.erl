%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Renews the saved terms that belong to one virtual machine, or to one release of OTP or
%% Elixir. quorate_server_structs finds them.
-module(quorate_runtime_terms).

-export([regexes/1, generator/1]).

%% @doc Returns a new `Regex' for each one in a term that doesn't work here. From OTP 28 on, two
%% compilations of a pattern differ, so equal regexes share one.
-spec regexes(term()) -> #{Old :: map() => New :: map()}.
regexes(Term) -> regexes(Term, #{}).

%% @doc Takes the map of functions in a state of `rand', and returns that of this release. The seed
%% beside it stays, so the sequence continues.
-spec generator(#{type := atom(), next := function(), _ => _}) -> map().
generator(#{type := Algorithm, next := Next} = Saved) ->
    try
        {module, rand} = erlang:fun_info(Next, module),
        element(1, rand:seed_s(Algorithm, 1))
    catch
        error:_ -> Saved % the user's own algorithm, or no generator at all
    end.

%% Internals

regexes(#{'__struct__' := 'Elixir.Regex', source := _, opts := _} = Regex, Found) ->
    case is_map_key(Regex, Found) orelse works(Regex) of
        true -> Found;
        false -> Found#{Regex => compile(Regex)}
    end;
regexes(#{} = Map, Found) -> regexes(maps:to_list(Map), Found);
regexes([Head | Tail], Found) -> regexes(Tail, regexes(Head, Found));
regexes(Tuple, Found) when is_tuple(Tuple) -> regexes(tuple_to_list(Tuple), Found);
regexes(_, Found) -> Found.

%% A reference can safely be tried, unlike the bytes that another version of PCRE has compiled.
works(#{re_pattern := Pattern}) when is_reference(element(5, Pattern)) ->
    try re:inspect(Pattern, namelist) of
        _ -> true
    catch
        error:badarg -> false
    end;
works(Regex) ->
    maps:get(re_version, Regex, none) =:= {re:version(), erlang:system_info(endian)}.

%% The user's conversion can still replace a pattern that this release rejects.
compile(#{'__struct__' := Module, source := Source, opts := Options} = Saved) ->
    try Module:'compile!'(Source, Options)
    catch error:_ -> Saved
    end.
