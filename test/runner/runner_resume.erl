%% SPDX-License-Identifier: Apache-2.0
%% Lets a long run continue after an interruption. With PASSED=DIR each job that passes leaves its
%% result there, and a later run reports that result instead of running the job again.
-module(runner_resume).

-export([find/1, record/1]).

-spec find(runner_jobs:job()) -> {ok, runner_result:result()} | error.
find(Job) ->
    case path(Job) of
        none ->
            error;
        Path ->
            case file:consult(Path) of
                {ok, [#{} = Counts]} ->
                    {ok, Counts#{job => Job, failed => [], skipped => [], slow => [],
                                 is_earlier => true}};
                _ ->
                    error % also a file that the interruption cut short
            end
    end.

-spec record(runner_result:result()) -> runner_result:result().
record(#{job := Job, failed := [], skipped := [], slow := []} = Result) ->
    case path(Job) of
        none ->
            Result;
        Path ->
            ok = filelib:ensure_dir(Path),
            Counts = maps:with([wall, cpu, passed, facts], Result),
            ok = file:write_file(Path, io_lib:format("~p.~n", [Counts])),
            Result
    end;
record(Result) ->
    Result.

%% What a preparation has made may be gone, and some cases of a suite don't stand for all of them.
path(#{counts := nothing}) ->
    none;
path(#{has_chosen_cases := true}) ->
    none;
path(#{name := Name}) ->
    case os:getenv("PASSED", "") of
        "" -> none;
        Dir -> filename:join(Dir, uri_string:quote(Name))
    end.
