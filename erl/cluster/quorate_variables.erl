%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the `QUORATE_' variables that look like settings of the application, and have no
%% effect. The embedded member reads its own settings from the environment, and reports the
%% variables that it doesn't know (c_src/cli/arguments/variables.c). Pure.
-module(quorate_variables).

-export([ignored/3, hidden/0, defaults/2]).

%% The member gets the application's default as an argument, which wins over the variable.
-define(WITH_DEFAULT, [name, data_dir, listen, voters, vote]).

%% @doc Returns a line for each such variable. A setting that the application has is left out,
%% since its configuration may have read the variable.
-spec ignored(quorate_app_settings:settings(), quorate_app_settings:member() | none,
              Environment :: [{string(), string()}]) -> [string()].
ignored(Settings, Member, Environment) ->
    {ok, Normalized} = quorate_setting:normalize(Settings),
    OfNode = of_node(),
    [line(Key) || Key <- (OfNode ++ ?WITH_DEFAULT) -- given(maps:from_list(Normalized)),
                  Value <- [string:trim(proplists:get_value(variable(Key), Environment, ""))],
                  Value =/= "",
                  lists:member(Key, OfNode) orelse is_overridden(Key, Value, Member)].

%% @doc Returns the variables to remove from the member's environment. It would take some of them
%% for misspellings of its own settings.
-spec hidden() -> [{string(), false}].
hidden() ->
    [{variable(Key), false} || Key <- of_node()].

%% @doc Returns the variables that development adds to the member's environment. The application's
%% settings are arguments, which take precedence.
-spec defaults(IsProduction :: boolean(), Environment :: [{string(), string()}]) ->
          [{string(), string()}].
defaults(true, _) ->
    [];
defaults(false, Environment) ->
    [Default || {Name, _} = Default <- [{"QUORATE_FOUND", "true"}, {"QUORATE_CLUSTER_SIZE", "1"}],
                string:trim(proplists:get_value(Name, Environment, "")) =:= ""].

%% Internals

%% The settings that no member has.
of_node() ->
    [Name || {Name, Row} <- quorate_setting_table:rows(), not is_map_key(shared, Row)].

given(#{member := {supervised, #{} = Own}} = Settings) ->
    given(maps:merge(maps:remove(member, Settings), Own));
given(#{settings := #{} = OfMember} = Settings) ->
    maps:keys(Settings) ++ maps:keys(OfMember);
given(Settings) ->
    maps:keys(Settings).

is_overridden(_, _, none) ->
    false;
is_overridden(Key, Value, Member) ->
    Option = "--" ++ lists:flatten(string:replace(atom_to_list(Key), "_", "-")),
    case lists:dropwhile(fun(Word) -> Word =/= Option end,
                         quorate_app_settings:arguments(Member)) of
        [Option, Argument | _] -> not string:equal(Argument, Value, true);
        [] -> false
    end.

line(Key) ->
    lists:flatten(io_lib:format("quorate: the variable ~s has no effect; set it in the "
                                "application's configuration: config :quorate, ~s",
                                [variable(Key), example(Key)])).

example(voters) -> "settings: %{voters: ...}";
example(Key) -> atom_to_list(Key) ++ ": ...".

variable(Key) -> "QUORATE_" ++ string:uppercase(atom_to_list(Key)).
