%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Prints the hints about trees after a run of ExUnit, instead of logging them. `capture_log'
%% would swallow the only warning, and a test may assert that its log is empty.
-module(quorate_tree_after_suite).

-export([register/0, print/1]).

%% @doc Called at each start of a tree. A dependency may start ExUnit's application in development,
%% but only a run sets its seed.
-spec register() -> ok.
register() ->
    case quorate_test_trees:is_testing() andalso application:get_env(ex_unit, seed) =/= undefined
        andalso quorate_test_trees:hold_hints() of
        true -> add_callback('Elixir.ExUnit');
        false -> ok
    end.

-spec print(Results :: map()) -> ok.
print(_) ->
    ok = quorate_tree_watcher:await(),
    lists:foreach(fun(Message) ->
                          io:format(standard_error, "~nquorate: hint for a tree: ~ts~n", [Message])
                  end, quorate_test_trees:release_hints()).

%% Internals

add_callback(ExUnit) -> ExUnit:after_suite(fun ?MODULE:print/1).
