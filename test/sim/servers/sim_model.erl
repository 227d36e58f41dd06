%% SPDX-License-Identifier: Apache-2.0
%% Replays the log of a server by the rules of the manual, to find the timers and jobs that it
%% must have. Throws if an entry is not possible after the earlier ones. Pure.
-module(sim_model).

-export([replay/1, first_job/2]).

-export_type([model/0]).

%% `jobs' has those of each name in their order. `added' has all jobs that were ever saved, and
%% `signals' the job to which each signal went.
-type model() :: #{timers := #{atom() => {sim_program:tag(), Time :: tuple(), Due :: integer()}},
                   jobs := #{term() => [sim_program:tag()]},
                   added := #{sim_program:tag() => Options :: map()},
                   signals := [{Job :: sim_program:tag(), sim_program:tag(), At :: integer()}]}.

-spec replay(sim_app:log()) -> model().
replay(Log) -> lists:foldl(fun entry/2, #{timers => #{}, jobs => #{}, added => #{}, signals => []},
                           Log).

%% Returns the job whose result has to come next under a name.
-spec first_job(Name :: term(), sim_app:log()) -> sim_program:tag().
first_job(Name, Log) -> hd(jobs(Name, replay(Log))).

%% Internals

entry({timer, Name, Tag, Time, Now}, #{timers := Timers} = Model) ->
    Due = case {Time, Timers} of
              {{cron, _, _}, #{Name := {_, Time, Earlier}}} -> Earlier;
              _ -> next(Time, Now)
          end,
    Model#{timers := Timers#{Name => {Tag, Time, Due}}};
entry({cancel, Name}, #{timers := Timers} = Model) ->
    Model#{timers := maps:remove(Name, Timers)};
entry({fired, Name, Tag, Now} = Entry, #{timers := Timers} = Model) ->
    case Timers of
        #{Name := {Tag, _, Due}} when Now < Due -> throw({timer_fired_early, Entry, Due});
        #{Name := {Tag, {in, _}, _}} -> Model#{timers := maps:remove(Name, Timers)};
        #{Name := {Tag, Time, Due}} ->
            Model#{timers := Timers#{Name := {Tag, Time, next(Time, Due)}}};
        #{} -> throw({timer_was_not_set, Entry})
    end;
entry({job, Name, Tag, Options}, #{added := Added} = Model) ->
    case {jobs(Name, Model), maps:get(if_exists, Options, wait)} of
        {[_ | _], keep} -> Model;
        {_, replace} -> put_jobs(Name, [Tag], Model#{added := Added#{Tag => Options}});
        {Earlier, _} -> put_jobs(Name, Earlier ++ [Tag], Model#{added := Added#{Tag => Options}})
    end;
entry({has_job, Name} = Entry, #{jobs := Jobs}) when not is_map_key(Name, Jobs) ->
    throw({job_was_not_saved, Entry});
entry({cancel_task, Name}, Model) ->
    put_jobs(Name, [], Model);
entry({ended, Name, Tag, _} = Entry, Model) ->
    case jobs(Name, Model) of
        [Tag | Later] -> put_jobs(Name, Later, Model);
        _ -> throw({result_was_not_due, Entry})
    end;
entry({signal, Name, Tag, Now}, #{signals := Signals} = Model) ->
    Model#{signals := Signals ++ [{Job, Tag, Now} || Job <- lists:sublist(jobs(Name, Model), 1)]};
entry({deleted}, Model) ->
    Model#{timers := #{}, jobs := #{}};
entry(_, Model) ->
    Model.

next({cron, _, _}, Now) -> (Now div 60000 + 1) * 60000;
next({_, Ms}, Now) -> Now + Ms.

jobs(Name, #{jobs := Jobs}) -> maps:get(Name, Jobs, []).

put_jobs(Name, [], #{jobs := Jobs} = Model) -> Model#{jobs := maps:remove(Name, Jobs)};
put_jobs(Name, Tags, #{jobs := Jobs} = Model) -> Model#{jobs := Jobs#{Name => Tags}}.
