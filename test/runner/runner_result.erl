%% SPDX-License-Identifier: Apache-2.0
%% Reads what a job has counted from its log. A job that exits with an error has failed,
%% whatever it counted, and so has a job that was to count tests and found none.
-module(runner_result).

-export([read/2, not_run/3, text/1]).

-export_type([result/0]).

-type finding() :: {Test :: string(), Why :: unicode:chardata()}.
%% `slow': cases that failed through ?assertWithin and nothing else.
-type result() :: #{job := runner_jobs:job(), wall := float(), cpu := float(), log => string(),
                    status => integer(), passed := non_neg_integer(), failed := [finding()],
                    skipped := [finding()], slow := [finding()], is_earlier => true,
                    commit => string(),
                    facts => {Hold :: non_neg_integer(), Differ :: non_neg_integer()}}.

-define(TIMED_OUT, 124).

-spec read(runner_jobs:job(), runner_process:exit()) -> result().
read(#{name := Name, counts := Counts} = Job, #{status := Status, log := Log} = Exit) ->
    Counted = maps:merge(maps:merge(empty(Job), Exit), count(Counts, Name, Log)),
    Failed = map_get(failed, Counted) ++ failed_assertions(Job, Log) ++ missed_changes(Name, Log),
    Result = Counted#{failed := Failed},
    case Result of
        #{status := ?TIMED_OUT} ->
            Why = io_lib:format("killed after ~b s", [maps:get(limit, Job)]),
            Result#{failed := Failed ++ [{Name, Why}]};
        #{failed := []} when Status =/= 0 ->
            Result#{failed := [{Name, io_lib:format("exit code ~b", [Status])}]};
        #{failed := []} when Counts =:= exit_code ->
            Result#{passed := 1};
        #{passed := 0, failed := [], skipped := [], slow := []}
          when Counts =/= nothing, not is_map_key(has_chosen_cases, Job) ->
            Result#{failed := [{Name, "it ran no test"}]};
        #{} ->
            Result
    end.

-spec not_run(runner_jobs:job(), failed | skipped, unicode:chardata()) -> result().
not_run(#{name := Name} = Job, Verdict, Why) ->
    (empty(Job))#{Verdict := [{Name, Why}]}.

empty(Job) ->
    #{job => Job, wall => 0.0, cpu => 0.0, passed => 0, failed => [], skipped => [], slow => []}.

%% A log may have any bytes.
-spec text(file:filename()) -> unicode:unicode_binary().
text(Log) ->
    {ok, Bytes} = file:read_file(Log),
    case unicode:characters_to_binary(Bytes) of
        Text when is_binary(Text) -> Text;
        _ -> unicode:characters_to_binary(Bytes, latin1)
    end.

count(common_test, _, Log) ->
    Cases = runner_suite:results(Log),
    Of = fun(Verdict) -> [{Case, Why} || {V, Case, Why} <- Cases, V =:= Verdict] end,
    #{passed => length(Of(passed)), failed => Of(failed), skipped => Of(skipped), slow => Of(slow)};
count(cmocka, Name, Log) ->
    Of = fun(Mark) -> lists:append(matches("^\\[ *" ++ Mark ++ " *\\] (\\w+)$", Log)) end,
    {Passed, Skipped} = {Of("OK"), lists:usort(Of("SKIPPED"))},
    #{passed => length(Passed),
      failed => [{Name ++ ":" ++ Test, "see the log"} || Test <- Of("RUN") -- (Passed ++ Skipped)],
      skipped => [{Name ++ ":" ++ Test, "see the log"} || Test <- Skipped]};
count(ex_unit, Name, Log) ->
    %% "3 doctests, 12 tests, 1 failure, 2 skipped"
    Lines = lists:append(matches("^((?:\\d+ \\w+, )+\\d+ failures?.*)$", Log)),
    Sum = fun(Words) ->
        lists:sum([list_to_integer(N) || [N] <- matches_in("(\\d+) (?:" ++ Words ++ ")", Lines)])
    end,
    {Failed, Skipped} = {Sum("failure|invalid"), Sum("skipped|excluded")},
    %% "  1) test it adds (CartTest)", then a line with its file, and one with the error
    Named = [{Name ++ ":" ++ Test, Why}
             || [Test, Why] <- matches("^ *\\d+\\) (.+)\\n +\\S+:\\d+\\n +(.+)$", Log)],
    name_failures(Named,
                  numbers(Name, Sum("test|doctest|propert") - Failed - Skipped, Failed, Skipped));
count(last_line, Name, Log) ->
    %% "compat: 12 passed, 0 failed", perhaps with ", 1 skipped"
    case lists:reverse(matches("(\\d+) passed, (\\d+) failed(?:, (\\d+) skipped)?$", Log)) of
        [Last | _] ->
            [Passed, Failed, Skipped | _] = [list_to_integer(N) || N <- Last] ++ [0],
            Named = [{Name, What} || [What] <- matches("^FAILED: (.+)$", Log)],
            name_failures(Named, numbers(Name, Passed, Failed, Skipped));
        [] ->
            #{}
    end;
count(facts, Name, Log) ->
    %% However many facts a job checks, it is one test.
    case count(last_line, Name, Log) of
        #{passed := Hold, failed := [_ | _] = Differ} ->
            Why = io_lib:format("~b recorded facts differ", [length(Differ)]),
            #{facts => {Hold, length(Differ)}, failed => [{Name, Why}]};
        #{passed := Hold, skipped := Skipped} ->
            #{facts => {Hold, 0}, passed => min(1, Hold), skipped => Skipped};
        #{} ->
            #{}
    end;
count(Counts, _, _) when Counts =:= exit_code; Counts =:= nothing ->
    #{}.

%% A cluster survives the crash of a member, so a case may pass in spite of one.
failed_assertions(#{name := Name} = Job, Log) ->
    [{Name, [filename:basename(File), ": ", Line]}
     || File <- member_logs(Job, Log), [Line] <- matches("(event=ensure_failed .*)", File)].

%% The same holds for a tree that ends because its shortcut was wrong (quorate_tree_baseline).
missed_changes(Name, Log) ->
    [{Name, Line} || filelib:is_regular(Log ++ ".shortcuts"),
                     [Line] <- lists:usort(matches("^(.+)$", Log ++ ".shortcuts"))].

%% Embedded members write to the job's log, and a demo copies such lines there. Unit tests and
%% mutations fail assertions on purpose.
member_logs(#{counts := common_test}, Log) ->
    Dir = filename:rootname(Log),
    [filename:join(Dir, File) || File <- filelib:wildcard("*/*/*/log_private/*.log", Dir)];
member_logs(#{counts := ex_unit}, Log) -> [Log];
member_logs(#{kind := "demo"}, Log) -> [Log];
member_logs(#{}, _) -> [].

numbers(Name, Passed, Failed, Skipped) ->
    #{passed => Passed, failed => lists:duplicate(Failed, {Name, "see the log"}),
      skipped => lists:duplicate(Skipped, {Name, "see the log"})}.

%% Only the end of a log is printed, and on a build server the rest may be gone.
name_failures(Named, #{failed := Unnamed} = Counts) ->
    Counts#{failed := lists:sublist(Named ++ Unnamed, length(Unnamed))}.

matches(Pattern, Log) ->
    matches_in(Pattern, text(Log)).

matches_in(Pattern, Text) ->
    case re:run(Text, Pattern, [global, multiline, unicode, {capture, all_but_first, list}]) of
        {match, Matches} -> Matches;
        nomatch -> []
    end.
