%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tasks of a server: the linked processes of its runs, which execute the function of the
%% action `async' or an attempt of a job. A part of the server's process. The worker learns of each
%% change, so that a graceful stop can wait for them (quorate_task_table).
-module(quorate_server_tasks).

-include("../quorate_server_process.hrl").
-include("quorate_server_run.hrl").

-export([new/0, async/4, start/4, take/2, died/3, cancel/2, cancel_all/2, review/1]).
-export([publish/1, find/2, update/2, jobs/1, count/1, exists/2, is_to_cancel/2, has_test_ended/0]).
-export([find_named/2, deadlines/1, cancel_deferred/2, is_empty/1, job_count/1]).

-export_type([tasks/0]).

-record(tasks, {runs = #{} :: #{pid() => #run{}},
                names = #{} :: #{Name :: term() => pid()},
                order = gb_trees:empty() :: gb_trees:tree(pos_integer(), Name :: term()),
                job_count = 0 :: non_neg_integer(),
                last_named = none :: pos_integer() | none, % see quorate_task_table:put_names/2
                %% The tasks that wait for a job of their name.
                deferred = #{} :: #{Name :: term() => {fun(), quorate_server_callback:context()}},
                %% The runs whose task has ended, and whose kept events are still needed.
                ended = #{} :: #{Name :: term() => #run{}}}).

-type tasks() :: #tasks{}.

-spec new() -> tasks().
new() -> #tasks{}.

%% @doc Carries out the action `async'. The task waits while a job has its name.
-spec async(Name :: term(), fun(() -> term()), quorate_server_callback:context(), #server{}) ->
          #server{}.
async(Name, Fun, Meta, #server{tasks = #tasks{deferred = Deferred} = Tasks} = Server) ->
    case has_job(Name, Server) of
        true -> Server#server{tasks = Tasks#tasks{deferred = Deferred#{Name => {Fun, Meta}}}};
        false -> start_task(Name, Fun, Meta, cancel_deferred(Name, Server))
    end.

-spec cancel_deferred(Name :: term(), #server{}) -> #server{}.
cancel_deferred(Name, #server{tasks = #tasks{deferred = Deferred} = Tasks} = Server) ->
    Server#server{tasks = Tasks#tasks{deferred = maps:remove(Name, Deferred)}}.

has_job(Name, Server) ->
    case quorate_server_outbox:find({job, quorate_untrusted:key(Name)}, Server) of
        #{at := At} -> At =/= failed;
        none -> false
    end.

start_task(Name, Fun, Meta, #server{id = Id, epoch = Epoch} = Server) ->
    Count = count_replaced(Name, Meta, Server),
    Started = start((quorate_server_run:new(Id, Epoch, Name))#run{replaced = Count},
                    fun() -> quorate_server_telemetry:task(task, #{name => Name}, Fun) end,
                    maps:remove(timer, Meta), Server),
    case Count of
        0 -> ok;
        _ -> quorate_server_health:timer_replaced(map_get(timer, Meta), {task, Name}, Count, Id)
    end,
    Started.

%% @doc Starts a run in place of the run with the same name.
-spec start(#run{}, fun(() -> term()), quorate_server_callback:context(), #server{}) -> #server{}.
start(#run{name = Name, number = Number, job = Job} = Run, Fun, Meta, Server) ->
    #tasks{runs = Runs, names = Names, order = Order, job_count = Jobs} = Others =
        close(Name, kill_named(Name, Server#server.tasks)),
    ok = quorate_server_run:open(Run),
    {What, About} = case Job of
                        none -> {async, #{task => Name}};
                        _ -> {job, #{task => Name, run => Run}}
                    end,
    Enter = fun() -> ok = quorate_server_run:enter(Run), execute(Fun) end,
    Start = fun() -> quorate_server_callback:start_task(What, About, Enter) end,
    {ok, Pid} = quorate_server_callback:run(async, Meta, Start),
    Tasks = Others#tasks{runs = Runs#{Pid => Run#run{task = Pid, meta = Meta}},
                         names = Names#{Name => Pid}, job_count = Jobs + jobs_in(Run),
                         order = gb_trees:insert(Number, Name, Order)},
    publish(Server#server{tasks = Tasks}).

%% @doc Forgets a task that has finished, and returns who gets its result. `error': it was
%% cancelled.
-spec take(pid(), #server{}) ->
          {{job, quorate_server_jobs:job()} | {async, term(), quorate_server_callback:context()},
           #server{}} | error.
take(Task, #server{tasks = Tasks} = Server) ->
    case find(Task, Server) of
        #run{job = Job, name = Name, meta = Meta} ->
            {case Job of none -> {async, Name, Meta}; _ -> {job, Job} end,
             publish(Server#server{tasks = forget(Task, Tasks)})};
        none ->
            error
    end.

%% @doc Cleans up after an exit signal has killed a task, which so couldn't report its failure.
-spec died(pid(), Reason :: term(), #server{}) -> ok.
died(Task, Reason, Server) ->
    case find(Task, Server) of
        #run{job = {_, _}, name = Name} = Run ->
            ok = quorate_server_run_tree:kill(Task),
            quorate_server_callback:report(job, #{task => Name, run => Run},
                                           {exception, exit, Reason, []});
        #run{} ->
            quorate_server_run_tree:kill(Task);
        none ->
            ok
    end.

-spec cancel(Name :: term(), #server{}) -> #server{}.
cancel(Name, #server{tasks = Tasks} = Server) ->
    case exists(Name, Server) of
        true -> publish(Server#server{tasks = kill_named(Name, Tasks)});
        false -> Server
    end.

%% @doc Cancels and logs the tasks that are left, because the server does what `Why' says.
-spec cancel_all(Why :: string(), #server{}) -> #server{}.
cancel_all(_, #server{tasks = #tasks{runs = Runs, deferred = Deferred}} = Server)
  when map_size(Runs) + map_size(Deferred) =:= 0 ->
    Server;
cancel_all(Why, #server{id = Id, tasks = #tasks{names = Names} = Before} = Server) ->
    Tasks = Before#tasks{deferred = #{}},
    {Plain, Jobs} = lists:partition(fun(Name) -> jobs_in(find(map_get(Name, Names), Server)) =:= 0
                                    end, gb_trees:values(Tasks#tasks.order)),
    ok = log_cancelled("tasks ~0tP; use a job for work that must happen",
                       Plain ++ maps:keys(Before#tasks.deferred), Why, Id),
    ok = log_cancelled("jobs ~0tP", Jobs, Why, Id),
    publish(Server#server{tasks = lists:foldl(fun kill_named/2, Tasks, maps:keys(Names))}).

%% @doc Between two batches: closes the ended runs, except those whose job is about to continue, and
%% starts the tasks whose namesakes have ended or given up.
-spec review(#server{}) -> #server{}.
review(#server{tasks = #tasks{ended = Ended, deferred = Deferred}} = Server)
  when map_size(Ended) + map_size(Deferred) =:= 0 ->
    Server;
review(#server{tasks = #tasks{ended = Ended, deferred = Deferred} = Tasks} = Server) ->
    Saved = [Name || #run{name = Name, job = Job} <- maps:values(Ended),
                     Job =:= none orelse is_over(quorate_server_outbox:find_job(Job, Server))],
    maps:fold(fun(Name, {Fun, Meta}, S) -> async(Name, Fun, Meta, S) end,
              Server#server{tasks = lists:foldl(fun close/2, Tasks, Saved)}, Deferred).

%% @doc Tells the worker the numbers of the oldest and the newest task. The numbers rise with each
%% start, so a stop can wait for the tasks that run now, and ignore later tasks.
-spec publish(#server{}) -> #server{}.
publish(#server{id = Id, tasks = #tasks{runs = Runs}} = Server) when map_size(Runs) =:= 0 ->
    ok = (quorate_host:stops()):put_tasks(Id, none),
    Server;
publish(#server{id = Id, tasks = #tasks{order = Order, job_count = Jobs} = Tasks} = Server) ->
    {{Oldest, _}, {Newest, _}} = {gb_trees:smallest(Order), gb_trees:largest(Order)},
    ok = (quorate_host:stops()):put_tasks(Id, {Oldest, Newest, Jobs > 0}),
    case Tasks#tasks.last_named of
        none ->
            Last = quorate_task_table:put_names(Id, Order),
            Server#server{tasks = Tasks#tasks{last_named = Last}};
        _ ->
            Server
    end.

-spec find(Task :: term(), #server{}) -> #run{} | none.
find(Task, #server{tasks = #tasks{runs = Runs}}) -> maps:get(Task, Runs, none).

-spec find_named(Name :: term(), #server{}) -> #run{} | none.
find_named(Name, #server{tasks = #tasks{names = Names}} = Server) ->
    find(maps:get(Name, Names, none), Server).

-spec update(#run{}, #server{}) -> #server{}.
update(#run{task = Task} = Run, #server{tasks = #tasks{runs = Runs} = Tasks} = Server) ->
    Server#server{tasks = Tasks#tasks{runs = Runs#{Task := Run}}}.

%% @doc Returns the runs of jobs.
-spec jobs(#server{}) -> [#run{}].
jobs(#server{tasks = Tasks}) -> [Run || #run{job = {_, _}} = Run <- maps:values(Tasks#tasks.runs)].

-spec job_count(#server{}) -> non_neg_integer().
job_count(#server{tasks = #tasks{job_count = Count}}) -> Count.

%% @doc For the clock of a test: returns the number and the deadline of each run.
-spec deadlines(#server{}) -> [{pos_integer(), integer() | infinity}].
deadlines(#server{tasks = #tasks{runs = Runs}}) ->
    lists:sort([{Number, At} || #run{number = Number, deadline = At} <- maps:values(Runs)]).

-spec count(#server{}) -> non_neg_integer().
count(#server{tasks = #tasks{runs = Runs}}) -> map_size(Runs).

-spec is_empty(#server{}) -> boolean().
is_empty(#server{tasks = #tasks{runs = Runs, deferred = Deferred}}) ->
    map_size(Runs) + map_size(Deferred) =:= 0.

-spec exists(Name :: term(), #server{}) -> boolean().
exists(Name, #server{tasks = #tasks{names = Names}}) -> is_map_key(Name, Names).

%% @doc Returns whether an effect that has not run yet cancels or replaces a task.
-spec is_to_cancel(pid(), #server{}) -> boolean().
is_to_cancel(Task, #server{effects = Effects} = Server) ->
    case find(Task, Server) of
        #run{name = Name} ->
            lists:any(fun({{async, Other, _}, _}) -> Other =:= Name;
                         ({Effect, _}) -> Effect =:= {cancel_task, Name}
                      end, Effects);
        none ->
            false
    end.

%% @doc Returns whether the server's test is over. Cancelled tasks are then normal, and not logged.
-spec has_test_ended() -> boolean().
has_test_ended() ->
    quorate_server_table:has_flag(exunit)
        andalso quorate_server_table:scope_users(quorate_server_table:scope()) =:= [].

%% Internals

log_cancelled(What, Names, Why, Id) ->
    case Names =:= [] orelse has_test_ended() of
        true -> ok;
        false -> logger:warning("quorate: server ~ts ~ts, and has cancelled the unfinished "
                                ++ What,
                                [quorate_log:text(Id), Why, quorate_redact:term(Names), 30])
    end.

count_replaced(Name, #{timer := _}, #server{tasks = #tasks{runs = Runs, names = Names}})
  when is_map_key(Name, Names) ->
    (map_get(map_get(Name, Names), Runs))#run.replaced + 1;
count_replaced(_, _, _) ->
    0.

%% Only a run that succeeds may leave linked processes behind.
execute(Fun) ->
    try Fun() of
        {?SNOOZE, _} = Snooze -> ok = quorate_server_run_tree:kill_own(), Snooze;
        Value -> Value
    catch
        Class:Reason:Stack ->
            ok = quorate_server_run_tree:kill_own(),
            erlang:raise(Class, Reason, Stack)
    end.

is_over(none) -> true;
is_over(Job) -> lists:member(quorate_server_job_states:state(Job), [failed, awaiting]).

jobs_in(#run{job = none}) -> 0;
jobs_in(#run{}) -> 1.

kill_named(Name, #tasks{names = Names} = Tasks) when is_map_key(Name, Names) ->
    Pid = map_get(Name, Names),
    true = unlink(Pid),
    ok = receive
             {'EXIT', Pid, normal} -> ok;
             {'EXIT', Pid, _} -> quorate_server_run_tree:kill(Pid)
         after 0 ->
             quorate_server_run_tree:kill(Pid)
         end,
    forget(Pid, Tasks);
kill_named(_, Tasks) ->
    Tasks.

forget(Pid, #tasks{runs = Runs, names = Names, order = Order, ended = Ended} = Tasks) ->
    {#run{name = Name, number = Number} = Run, Others} = maps:take(Pid, Runs),
    ok = quorate_server_health:task_ended(Name, Run#run.replaced, Run#run.id),
    Tasks#tasks{runs = Others, names = maps:remove(Name, Names),
                order = gb_trees:delete(Number, Order),
                job_count = Tasks#tasks.job_count - jobs_in(Run),
                last_named = case Tasks#tasks.last_named of
                                 Last when is_integer(Last), Last < Number -> Last;
                                 _ -> none
                             end,
                ended = case quorate_server_run:task_ended(Run) of
                            closed -> Ended;
                            has_events -> Ended#{Name => Run}
                        end}.

close(Name, #tasks{ended = Ended} = Tasks) ->
    case maps:take(Name, Ended) of
        {Run, Others} -> ok = quorate_server_run:close(Run), Tasks#tasks{ended = Others};
        error -> Tasks
    end.
