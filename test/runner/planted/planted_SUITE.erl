%% SPDX-License-Identifier: Apache-2.0
%% Cases that fail on purpose, for test/runner/selftest. Each notes its runs in $PLANTED.
-module(planted_SUITE).
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [passes, fails_once, slow_always, slow_and_wrong, skips, cleanup_crashes, {group, inner},
     {group, broken}].

groups() ->
    [{inner, [], [slow_once]}, {broken, [], [never_reached]}].

init_per_group(inner, Config) -> [{group, inner} | Config];
init_per_group(broken, _) -> error(planted).

end_per_group(_, _) -> ok.

init_per_testcase(_, Config) -> Config.

end_per_testcase(cleanup_crashes, _) -> error(planted);
end_per_testcase(_, _) -> ok.

passes(_) -> ?assertWithin(2, 1).

fails_once(_) -> true = run(?FUNCTION_NAME) > 1.

slow_once(Config) ->
    {group, inner} = lists:keyfind(group, 1, Config),
    ?assertWithin(run(?FUNCTION_NAME), 1).

%% Common Test passes a case whatever it returns.
slow_always(_) ->
    ?assertWithin(run(?FUNCTION_NAME), 100),
    {error, returned}.

slow_and_wrong(_) ->
    Run = run(?FUNCTION_NAME),
    ?assertWithin(Run, 1),
    true = Run > 1.

skips(_) -> {skip, "planted reason"}.

cleanup_crashes(_) -> ok.

never_reached(_) -> ok.

%% Notes a run with its first random number, and returns the number of runs so far.
run(Case) ->
    File = filename:join(os:getenv("PLANTED"), Case),
    ok = file:write_file(File, io_lib:format("~b.~n", [rand:uniform(1 bsl 50)]), [append]),
    {ok, Runs} = file:consult(File),
    length(Runs).
