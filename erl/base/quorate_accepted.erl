%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the settings `tree_accepts' and `health_accepts': maps from modules to what is
%% expected of them, and so isn't reported. Pure.
-module(quorate_accepted).

-export([check/3, check_health/1]).

%% @doc `Noun' is what the messages call each of the `Words'.
-spec check(Setting :: atom(), {Noun :: string(), Words :: [atom()]}, term()) ->
          {ok, #{module() => [atom()]}} | {error, string()}.
check(Setting, {Noun, _} = Known, Given) ->
    try
        {ok, maps:map(fun(Module, Words) -> words(Module, Words, Known) end,
                      quorate_input:map(Given))}
    catch
        throw:{invalid, Text} ->
            invalid(Setting, Text);
        error:{badmap, _} ->
            invalid(Setting, io_lib:format("is a map from modules to lists of ~ss, not ~0tp",
                                           [Noun, Given]))
    end.

-spec check_health(term()) -> {ok, #{module() => [atom()]}} | {error, string()}.
check_health(Given) ->
    check(health_accepts, {"kind", [job, cast, task, message, timer, code_change]}, Given).

%% Internals

words(Module, _, _) when not is_atom(Module) ->
    throw({invalid, io_lib:format("has the key ~0tp, which is no module", [Module])});
words(Module, Given, {Noun, Words}) when length(Given) >= 0 ->
    case lists:usort(Given) -- Words of
        [] ->
            Given;
        [Unknown | _] ->
            Text = {"has the unknown " ++ Noun ++ " ~ts for ~ts; ~ts",
                    [{key, Unknown}, {value, Module}, quorate_wording:suggestion(Unknown, Words)]},
            throw({invalid, quorate_wording:say(quorate_wording:syntax(Module), Text)})
    end;
words(Module, Word, Known) ->
    words(Module, [Word], Known).

invalid(Setting, Text) ->
    {error, unicode:characters_to_list(["quorate: ", atom_to_list(Setting), " ", Text])}.
