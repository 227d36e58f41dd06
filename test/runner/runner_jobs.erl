%% SPDX-License-Identifier: Apache-2.0
%% The jobs: those that test/jobs.config lists, one for each unit test program, and one or more
%% for each Common Test suite. runner_times adds their usual times.
-module(runner_jobs).

-export([all/0, select/1, purposes/1, rerun/2]).

-export_type([job/0]).

%% test/jobs.config describes the keys.
-type job() :: #{name := string(), kind := string(), tier := atom(), command := string(),
                 counts := common_test | cmocka | ex_unit | last_line | facts | exit_code | nothing,
                 room := shared | alone | background, needs := [string()],
                 limit := pos_integer(), wall := number(), cpu := number(),
                 network => host, namespaces => required, packages => [string()],
                 timeouts => long | default, disk => memory | real,
                 first => true, gets_suites => true, has_no_time => true,
                 suite => string(), part => [string()], rerun => string(),
                 subject => string(), has_chosen_cases => true, is_in_ci => true}.

%% Groups with these names run on another release of OTP, as jobs of these tiers.
-define(RELEASES, #{"otp26" => release, "otp27" => long, "otp28" => release, "otp29" => long}).

-spec all() -> [job()].
all() ->
    {ok, Config} = file:consult(os:getenv("JOBS_CONFIG", "test/jobs.config")),
    Listed = runner_times:add([complete(Job) || Entry <- Config, Job <- jobs(Entry, Config)]),
    Tiered = mark(proplists:get_value(medium, Config, []), #{tier => medium}, Listed),
    mark(proplists:get_value(ci, Config, []), #{is_in_ci => true}, Tiered).

%% The jobs of these tiers, or those that ONLY, SUITE, CASE and FOLDERS name; with all that they
%% need.
-spec select([atom()]) -> {ok, [job()]} | {error, iodata()}.
select(Tiers) ->
    All = all(),
    Words = case {words("SUITE"), words("ONLY")} of
                {[], Only} -> Only;
                {Suites, _} -> [filename:basename(Suite, ".erl") || Suite <- Suites]
            end,
    case [Word || Word <- Words, named(Word, All) =:= []] of
        [] when Words =:= [] ->
            {ok, with_suites(with_needs(in_tiers(Tiers, All), All))};
        [] ->
            Wanted = Tiers ++ [medium || lists:member(test, Tiers)],
            Named = lists:append([preferring(Wanted, named(Word, All)) || Word <- Words]),
            {ok, with_suites(with_needs([with_cases(Job) || Job <- Named], All))};
        [Unknown | _] ->
            Kinds = lists:usort([Kind || #{kind := Kind} <- All]),
            {error, ["there is no job '", Unknown, "'; name a suite, a unit test, a job of "
                     "test/jobs.config, or one of: ", lists:join(" ", Kinds)]}
    end.

words(Variable) ->
    string:lexemes(os:getenv(Variable, ""), " ,").

named(Word, Jobs) ->
    [Job || Job <- Jobs,
            lists:member(Word, maps:values(maps:with([name, kind, suite, subject], Job)))].

mark(Entries, Mark, Jobs) ->
    Names = lists:uniq(lists:append([names(Entry, Jobs) || Entry <- Entries])),
    {Chosen, Others} = lists:partition(fun(#{name := Name}) -> lists:member(Name, Names) end, Jobs),
    {unknown_jobs, []} = {unknown_jobs, Names -- [Name || #{name := Name} <- Chosen]},
    [maps:merge(Job, Mark) || Job <- Chosen] ++ Others.

names({Subject, Group}, Jobs) ->
    [_ | _] = [Name || #{name := Name} <- named(Subject, Jobs), lists:suffix(":" ++ Group, Name)];
names(Name, _) ->
    [Name].

in_tiers(Tiers, Jobs) ->
    [Job || #{tier := Tier} = Job <- Jobs,
            lists:member(Tier, Tiers)
                orelse (is_map_key(is_in_ci, Job) andalso lists:member(ci, Tiers))].

preferring(Tiers, Jobs) ->
    case in_tiers(Tiers, Jobs) of
        [] -> Jobs;
        Preferred -> Preferred
    end.

with_needs([], _) ->
    [];
with_needs(Jobs, All) ->
    Needs = lists:usort(lists:append([Needs || #{needs := Needs} <- Jobs])),
    Needed = [Job || #{name := Name} = Job <- All, lists:member(Name, Needs)],
    [] = Needs -- [Name || #{name := Name} <- Needed],
    lists:usort(Jobs ++ with_needs(Needed, All)).

with_suites(Jobs) ->
    Suites = lists:join(",", lists:usort([Suite || #{suite := Suite} <- Jobs])),
    [case Job of
         #{gets_suites := true, command := Command} ->
             Job#{command := lists:flatten(["SELECTED_SUITES=", Suites, " ", Command])};
         #{} ->
             Job
     end || Job <- Jobs].

%% With CASE the parts of a suite become one job again. Its other jobs may have none of the cases.
with_cases(#{suite := Suite, part := Part} = Job) ->
    case {words("CASE"), Part} of
        {[], _} ->
            Job;
        {_, ["part=" ++ _ | Rest]} ->
            with_cases(Job#{name := Suite, wall := 1, cpu := 1, part := Rest});
        {Cases, _} ->
            command(Job#{part := [list(cases, Cases) | Part], has_chosen_cases => true})
    end;
with_cases(Job) ->
    Job.

%% The purposes in .ci/packages.txt whose packages a job needs.
-spec purposes(job()) -> [string()].
purposes(#{packages := Purposes}) -> Purposes;
purposes(#{counts := nothing}) -> [];
purposes(#{tier := test}) -> ["test"];
purposes(#{tier := medium}) -> ["test"];
purposes(#{tier := check}) -> ["check"];
purposes(#{}) -> ["long"].

%% The second run of a case, which is named `suite:group:case' or `suite:case'.
-spec rerun(job(), string()) -> job().
rerun(#{part := Part} = Job, Name) ->
    [_, Outermost | _] = Path = string:lexemes(Name, ":"),
    command(Job#{name := Name ++ " again", rerun => Name, room := alone, needs := [],
                 part := [list(only, [Outermost]), list(cases, [lists:last(Path)])
                          | [Store || "store=" ++ _ = Store <- Part]]}).

%% From the entries of test/jobs.config

jobs({job, Name, Job}, _) ->
    [Job#{name => Name}];
jobs({unit_tests, Kind, #{programs := Programs} = Job}, _) ->
    Folders = words("FOLDERS"),
    [Job#{name => Kind ++ "/" ++ Path, kind => Kind, counts => cmocka,
          command => filename:join([os:getenv("BUILD", "_build/c"), Programs, "test/unit", Path])}
     || Source <- filelib:wildcard("**/*_test.c", "test/unit"), Path <- [filename:rootname(Source)],
        Folders =:= [] orelse lists:member(filename:dirname(Path), Folders)];
jobs({suites, Pattern, Common}, Config) ->
    Own = maps:from_list([{atom_to_list(Suite), Job} || {suite, Suite, Job} <- Config]),
    [command(Job) || Source <- filelib:wildcard(Pattern),
                     Suite <- [filename:basename(Source, ".erl")],
                     Job <- suite(Source, merge(Common#{suite => Suite, counts => common_test,
                                                        subject => subject(Source)},
                                                maps:get(Suite, Own, #{})))];
jobs({each, Kind, #{list := List, command := Command} = Job}, _) ->
    [_ | _] = Names = string:lexemes(os:cmd(List), " \n"),
    [maps:remove(list, Job#{name => Kind ++ "/" ++ Name, kind => Kind,
                            command := Command ++ " " ++ Name}) || Name <- Names];
jobs({suite, _, _}, _) ->
    [];
jobs({List, _}, _) when List =:= ci; List =:= medium ->
    [].

%% A large subject has subfolders.
subject("test/erl/" ++ Path) -> hd(filename:split(Path)) ++ "/";
subject(Source) -> filename:basename(filename:dirname(Source)) ++ "/".

merge(Common, Own) ->
    maps:merge_with(fun(needs, A, B) -> A ++ B; (_, _, B) -> B end, Common, Own).

suite(Source, #{suite := Suite} = Job) ->
    {ok, Text} = file:read_file(Source),
    Has = fun(Pattern) -> string:find(Text, Pattern) =/= nomatch end,
    Releases = [R || R <- maps:keys(?RELEASES),
                     Has(["{group, ", R, "}"]) orelse Has("ct_trees.hrl")],
    [Long, Default, Postgres, Partitioned] =
        [[atom_to_list(Name) || Name <- maps:get(Key, Job, [])]
         || Key <- [long, default_timeouts, postgres, partitioned]],
    Apart = lists:uniq(Releases ++ Long ++ Default),
    Without = [list(without, Apart) || Apart =/= []],
    Only = fun(Names, Ending, Own) ->
        [merge(Job#{name => Suite ++ Ending, part => [list(only, Names)]}, Own)
         || Names =/= []]
    end,
    Parts = maps:get(parts, Job, 1),
    [Job#{name => Suite, part => Without} || Parts =:= 1]
        ++ [Job#{name => Suite ++ ":" ++ Part, part => ["part=" ++ Part | Without]}
            || Parts > 1, I <- lists:seq(1, Parts), Part <- [lists:concat([I, "/", Parts])]]
        ++ Only(Default -- Long, ":default", #{timeouts => default})
        ++ Only(Long -- Default, ":long", #{tier => long, needs => maps:get(long_needs, Job, [])})
        ++ Only(Long -- (Long -- Default), ":long:default", #{tier => long, timeouts => default})
        ++ [maps:merge(Job#{name => Suite ++ ":postgres", kind => "postgres", tier => long,
                            part => [list(only, Postgres), "store=postgres"]},
                       maps:from_list([{timeouts, default} || Postgres -- Default =/= Postgres]))
            || Postgres =/= []]
        ++ Only(Partitioned, ":partitioned",
                #{kind => "partitioned", tier => long,
                  part => [list(only, Partitioned), "store=postgres", "partitioned=1"]})
        ++ [merge(Job, #{name => Suite ++ ":" ++ R, tier => map_get(R, ?RELEASES), needs => [R],
                         part => [list(only, [R])]}) || R <- Releases].

list(Key, Names) ->
    lists:concat([Key, "=" | lists:join(",", Names)]).

command(#{suite := Suite, part := Part} = Job) ->
    Job#{command => lists:concat(lists:join(" ", ["test/runner/suite", Suite | Part]))}.

complete(#{name := Name} = Job) ->
    Defaults = #{kind => Name, tier => test, counts => exit_code, room => shared, needs => [],
                 limit => 900},
    Limit = maps:from_list([{limit, list_to_integer(Seconds)} || Seconds <- words("LIMIT")]),
    maps:merge(maps:merge(Defaults, Job), Limit).
