%% SPDX-License-Identifier: Apache-2.0
%% The one way for a test to limit wall-clock time: ?assertWithin of quorate_test.hrl.
%%
%% Under the test runner an overrun does not end the case. The case runs on, so that its other
%% assertions are checked, and fails at its end. So a slow run can't hide a wrong result.
%% Elsewhere, and outside of a case, an overrun is an error at once.
-module(test_time).

-export([within/3]).
-export([start/0, watch/0, overruns/0]).

-spec within(Limit :: number(), Took :: number(), {module(), pos_integer(), string()}) -> ok.
within(Limit, Took, _) when is_number(Limit), Took < Limit ->
    ok;
within(Limit, Took, {Module, Line, Text}) when is_number(Limit), is_number(Took) ->
    Overrun = lists:flatten(io_lib:format("~s:~b: ~s is ~w, the limit is ~w",
                                          [Module, Line, Text, Took, Limit])),
    case ets:whereis(?MODULE) =/= undefined andalso ets:member(?MODULE, group_leader()) of
        true -> true = ets:insert(?MODULE, {group_leader(), Overrun}), ok;
        false -> error({wall_clock_limit, Overrun})
    end.

%% For the runner. All processes of a case have the same group leader.

-spec start() -> ok.
start() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag]),
    ok.

-spec watch() -> ok.
watch() ->
    true = ets:insert(?MODULE, {group_leader(), watched}),
    ok.

-spec overruns() -> [string()].
overruns() ->
    [Overrun || {_, Overrun} <- ets:take(?MODULE, group_leader()), Overrun =/= watched].
