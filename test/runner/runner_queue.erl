%% SPDX-License-Identifier: Apache-2.0
%% Decides when each job starts: the longest first, and as many at a time as the CPUs carry.
%% A job's `room' is one of these:
%%
%%   shared       runs beside other jobs while the sum of their usual CPU loads fits
%%   alone        runs beside background jobs only, since it loads the machine or measures it
%%   background   a compiler or an analyzer, which takes the CPU time that the other jobs leave
-module(runner_queue).

-export([run/3]).

-export_type([limits/0]).

-type limits() :: #{cpus := pos_integer(), jobs := pos_integer()}.

%% The part of the CPUs that shared jobs may take on average. The rest absorbs their peaks.
-define(LOAD_MAX, 0.7).

%% Calls Run for each job in a process of its own, with the names of the jobs that it needs
%% and that failed.
-spec run([runner_jobs:job()], limits(),
          fun((runner_jobs:job(), [string()]) -> runner_result:result())) ->
          [runner_result:result()].
run(Jobs, Limits, Run) ->
    Ranked = lists:sort([{Room =/= alone, -duration(Job, Jobs), Job}
                         || #{room := Room} = Job <- Jobs]),
    loop([Job || {_, _, Job} <- Ranked], #{}, [], Limits, Run).

%% Of a job and the longest chain of jobs that wait for it.
duration(#{name := Name, wall := Wall}, Jobs) ->
    Wall + lists:max([0 | [duration(Job, Jobs) || #{needs := Needs} = Job <- Jobs,
                                                  lists:member(Name, Needs)]]).

loop([], Running, Results, _, _) when map_size(Running) =:= 0 ->
    lists:reverse(Results);
loop(Waiting, Running, Results, Limits, Run) ->
    Now = maps:values(Running),
    Open = maps:from_list([{Name, open} || #{name := Name} <- Waiting ++ Now]),
    CanStart = fun(#{needs := Needs} = Job) ->
        maps:with(Needs, Open) =:= #{} andalso fits(Job, Now, Limits)
    end,
    case lists:search(CanStart, candidates(Waiting)) of
        {value, #{needs := Needs} = Job} ->
            Failed = [Name || #{job := #{name := Name}, failed := [_ | _]} <- Results,
                              lists:member(Name, Needs)],
            Queue = self(),
            Pid = spawn_link(fun() -> Queue ! {self(), Run(Job, Failed)} end),
            loop(lists:delete(Job, Waiting), Running#{Pid => Job}, Results, Limits, Run);
        false when Now =/= [] ->
            receive
                {Pid, Result} when is_map_key(Pid, Running) ->
                    loop(Waiting, maps:remove(Pid, Running), [Result | Results], Limits, Run);
                %% The process of `erl -run' traps exits, and would wait forever.
                {'EXIT', Pid, Reason} when is_map_key(Pid, Running) ->
                    exit(Reason)
            end
    end.

%% The cheapest tests report first. Meanwhile only preparations and compilers may start.
candidates(Waiting) ->
    case lists:partition(fun(Job) -> is_map_key(first, Job) end, Waiting) of
        {[], _} ->
            Waiting;
        {First, Others} ->
            First ++ [Job || #{counts := Counts, room := Room} = Job <- Others,
                             Counts =:= nothing orelse Room =:= background]
    end.

fits(#{room := Room} = Job, Running, #{cpus := Cpus, jobs := Jobs}) ->
    {Background, Others} = lists:partition(fun(#{room := R}) -> R =:= background end, Running),
    case {Room, Others} of
        {background, _} -> length(Background) < Cpus;
        {_, []} -> true;
        {alone, _} -> false;
        {shared, [#{room := alone}]} -> false;
        {shared, _} ->
            Load = lists:sum([Cpu / Wall || #{cpu := Cpu, wall := Wall} <- [Job | Others]]),
            length(Others) < Jobs andalso Load =< Cpus * ?LOAD_MAX
    end.
