%% SPDX-License-Identifier: Apache-2.0
%% The usual wall and CPU seconds of the jobs, by which runner_queue starts them. test/runner/times
%% has those that were measured.
-module(runner_times).

-export([add/1, write/1, check/0]).

%% So that a new job can run, and be measured.
-define(UNKNOWN, #{wall => 30, cpu => 10, has_no_time => true}).

%% A job has its own recorded time, or that of the same tests in another form, or the one that
%% test/jobs.config gives it.
-spec add([map()]) -> [runner_jobs:job()].
add(Jobs) ->
    Times = read(),
    [maps:merge(Job, time(Job, Times)) || Job <- Jobs].

-spec write([runner_result:result()]) -> ok.
write(Results) ->
    Measured = [{Name, #{wall => max(0.1, Wall), cpu => Cpu}}
                || #{job := #{name := Name}, wall := Wall, cpu := Cpu} = Result <- Results,
                   is_typical(Result)],
    Times = lists:sort(maps:to_list(maps:merge(read(), maps:from_list(Measured)))),
    file:write_file(file(),
                    ["%% {Job, WallSeconds, CpuSeconds}, written by `make test TIMES=write'.\n"
                     | [io_lib:format("{~p, ~.1f, ~.1f}.~n", [Name, Wall, Cpu])
                        || {Name, #{wall := Wall, cpu := Cpu}} <- Times]]).

%% `make check ONLY=times'.
-spec check() -> no_return().
check() ->
    Jobs = runner_jobs:all(),
    Findings = [io_lib:format("~ts has no time; run make test ONLY=~ts TIMES=write~n", [Name, Name])
                || #{name := Name, has_no_time := true} <- Jobs]
        ++ [io_lib:format("~ts is no job; remove it from ~ts~n", [Name, file()])
            || Name <- maps:keys(read()) -- names(Jobs)],
    io:put_chars(Findings),
    halt(min(1, length(Findings))).

%% Internals

file() -> os:getenv("TIMES_FILE", "test/runner/times").

read() ->
    {ok, Rows} = file:consult(file()),
    maps:from_list([{Name, #{wall => Wall, cpu => Cpu}} || {Name, Wall, Cpu} <- Rows]).

names(Jobs) -> [Name || #{name := Name} <- Jobs].

time(#{name := Name} = Job, Times) ->
    Recorded = [Time || Each <- [Name | other_forms(Name)], {ok, Time} <- [maps:find(Each, Times)]],
    case {Recorded, Job} of
        {[Time | _], _} -> Time;
        {[], #{wall := _, cpu := _}} -> #{};
        {[], #{}} -> ?UNKNOWN
    end.

other_forms("unit-san/" ++ Test) ->
    ["unit/" ++ Test];
other_forms(Name) ->
    case string:split(Name, ":otp") of
        [Suite, _] -> [Suite ++ ":otp29", Suite];
        [_] -> []
    end.

%% Failures, skips, pauses and a selection of cases say nothing about a job's usual time.
is_typical(#{job := Job, passed := Passed, failed := Failed, skipped := Skipped}) ->
    Failed =:= [] andalso (Passed > 0 orelse Skipped =:= [])
        andalso not is_map_key(has_chosen_cases, Job) andalso os:getenv("PAUSES", "") =:= "".
