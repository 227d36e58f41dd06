%% SPDX-License-Identifier: Apache-2.0
%% The test runner (test/README.md): runs the selected jobs, reports each one, and counts.
%% A failure is final. Only a case that failed through ?assertWithin alone is run a second
%% time, when nothing else runs, and it is reported as flaky if it passes then.
-module(runner).

-export([main/1, purposes/1]).

-spec main([string()]) -> no_return().
main([Title | Tiers]) ->
    ok = io:setopts([{encoding, unicode}]),
    ok = os:set_signal(sigterm, default), % Erlang would exit with 0, as if all jobs had passed
    case runner_jobs:select([list_to_atom(Tier) || Tier <- Tiers]) of
        {ok, Jobs} ->
            halt(run(Title, Jobs));
        {error, Why} ->
            io:format("~s: ~ts~n", [Title, Why]),
            halt(64)
    end.

%% Prints the root of this Erlang, and the purposes in .ci/packages.txt that the selected jobs need.
%% main/1 reports a wrong selection.
-spec purposes([string()]) -> no_return().
purposes(Tiers) ->
    Needed = case runner_jobs:select([list_to_atom(Tier) || Tier <- Tiers]) of
                 {ok, Jobs} -> lists:flatmap(fun runner_jobs:purposes/1, Jobs);
                 {error, _} -> []
             end,
    io:format("~ts~n~s~n", [code:root_dir(), lists:join(" ", lists:usort(["build" | Needed]))]),
    halt(0).

run(Title, Jobs) ->
    Start = erlang:monotonic_time(second),
    Host = runner_process:open(),
    First = run_jobs(Jobs, Host),
    Second = run_jobs(lists:flatmap(fun reruns/1, First), Host),
    ok = runner_process:close(Host),
    _ = os:getenv("TIMES") =:= "write" andalso runner_times:write(First),
    io:format("~s: ~b jobs in ~b s, ~b s of CPU; SEED=~s~n",
              [Title, length(First), erlang:monotonic_time(second) - Start,
               round(lists:sum([Cpu || #{cpu := Cpu} <- First ++ Second])),
               maps:get(seed, Host)]),
    summary(Title, First, Second).

run_jobs(Jobs, Host) ->
    runner_queue:run(Jobs, runner_process:limits(Host),
                     fun(Job, FailedNeeds) -> report(resume(Job, FailedNeeds, Host)) end).

resume(Job, FailedNeeds, Host) ->
    case runner_resume:find(Job) of
        {ok, Earlier} -> Earlier;
        error -> runner_resume:record(run_job(Job, FailedNeeds, Host))
    end.

run_job(Job, [], Host) ->
    case runner_process:run(Job, Host) of
        {ok, Exit} -> runner_result:read(Job, Exit);
        {Verdict, Why} -> runner_result:not_run(Job, Verdict, Why)
    end;
run_job(Job, [Need | _], _) ->
    runner_result:not_run(Job, failed, ["not run, because ", Need, " failed"]).

reruns(#{job := Job, slow := Slow}) ->
    [runner_jobs:rerun(Job, Case) || {Case, _} <- Slow].

%% One write for each job, so that the reports of two jobs don't mix.
report(#{job := #{name := Name}, wall := Wall, cpu := Cpu} = Result) ->
    #{passed := Passed, failed := Failed, skipped := Skipped, slow := Slow} = Result,
    Verdict = if Failed =/= [] -> "FAILED";
                 Slow =/= [] -> "slow";
                 Skipped =/= [], Passed =:= 0 -> "skipped";
                 is_map_key(is_earlier, Result) -> "earlier";
                 true -> "ok"
              end,
    io:put_chars([io_lib:format("~-7s ~6.1f s ~6.1f cpu ~5b passed  ~ts~n",
                                [Verdict, Wall, Cpu, Passed, Name]),
                  lines("    failed: ", Failed), lines("    too slow: ", Slow),
                  runner_logs:format(Result)]),
    Result.

summary(Title, First, Second) ->
    Failed = all(failed, First ++ Second) ++ all(slow, Second) ++ all(skipped, Second),
    Skipped = all(skipped, First),
    Recovered = [Case || #{job := #{rerun := Case}, failed := [], slow := [], skipped := []}
                             <- Second],
    Flaky = [Slow || {Case, _} = Slow <- all(slow, First), lists:member(Case, Recovered)],
    Passed = lists:sum([Count || #{passed := Count} <- First]) + length(Flaky),
    io:put_chars([runner_resume:commits(First),
                  lines("skipped: ", Skipped), lines("flaky: ", Flaky),
                  lines("FAILED: ", [{Case, brief(Why)} || {Case, Why} <- Failed]),
                  facts(Title, [Facts || #{facts := Facts} <- First])]),
    io:format("~s: ~b passed, ~b failed, ~b skipped~n",
              [Title, Passed, length(Failed), length(Skipped)]),
    case {Failed, Passed, Skipped, os:getenv("CASE", "")} of
        {[], 0, [], [_ | _]} -> io:format("no such case in this tier; try `make test-all'~n"), 1;
        _ -> min(1, length(Failed))
    end.

facts(_, []) ->
    [];
facts(Title, Counts) ->
    {Hold, Differ} = lists:unzip(Counts),
    io_lib:format("~s: ~b recorded facts hold, ~b differ~n",
                  [Title, lists:sum(Hold), lists:sum(Differ)]).

all(Key, Results) ->
    lists:append([maps:get(Key, Result) || Result <- Results]).

brief(Why) ->
    string:slice(re:replace(Why, "\\s+", " ", [global, unicode]), 0, 300).

lines(Prefix, Findings) ->
    [[Prefix, Case, ": ", Why, "\n"] || {Case, Why} <- lists:uniq(Findings)].
