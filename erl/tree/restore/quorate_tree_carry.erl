%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Applies the setting `tree_carry => state', by which trees keep only their states. Such a
%% tree gets the options `carry => state' and `repeats_enter', which are never stored.
%%
%% A tree that was saved with timers or outside pids may rely on them, so it is exempt. Its origin
%% records that, because at its next start it may happen to wait for nothing.
-module(quorate_tree_carry).

-export([at_start/2, after_change/2]).

-spec at_start(quorate_tree_spec:options(), Stored :: undefined | {ok, term()}) ->
          quorate_tree_spec:options().
at_start(Options, Stored) ->
    case quorate_setting_values:current(tree_carry) of
        all -> Options;
        state -> unless_exempt(has_waits(quorate_tree_value:open(Stored)), Options)
    end.

%% @doc A running tree keeps what was decided at its start, unless its new options decide.
-spec after_change(New :: Options, Old :: Options) -> Options
          when Options :: quorate_tree_spec:options().
after_change(New, #{repeats_enter := true}) -> unless_exempt(false, New);
after_change(New, _) -> New.

%% Internals

unless_exempt(true, Options) ->
    Options#{origin => (maps:get(origin, Options, #{}))#{had_waits => true}};
unless_exempt(false, Options) ->
    case is_map_key(carry, Options) orelse quorate_tree_spec:is_durable(Options) of
        true -> Options;
        false -> Options#{carry => state, repeats_enter => true}
    end.

has_waits({ok, {_, _, #{origin := #{had_waits := true}}}}) ->
    true;
has_waits({ok, {_, _, #{root := Root}}}) ->
    lists:any(fun({_, Entry}) -> maps:with([pending, history, format], Entry) =/= #{} end,
              quorate_tree_value:entries([], Root));
has_waits({error, _}) ->
    false.
