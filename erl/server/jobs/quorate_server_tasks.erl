%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tasks of a server: the linked processes that run the function of the action `async', or
%% an attempt of a job. A part of the server's process. The worker learns of each change, so that a
%% graceful stop can wait for them (quorate_task_table).
-module(quorate_server_tasks).

-include("../quorate_server_process.hrl").

-export([start/4, take/2, is_to_cancel/2, cancel/2, cancel_all/2, publish/1, has_test_ended/0]).

%% @doc Starts a task in place of the task with the same name.
-spec start(Name :: term(), fun(() -> term()), quorate_server_callback:context(), #server{}) ->
          #server{}.
start(Name, Fun, Meta, Server) ->
    #server{tasks = Tasks, task_names = Names, task_order = Order} = Others =
        kill_named(Name, Server),
    What = case Meta of #{job := _} -> job; #{} -> async end,
    About = (maps:with([attempt, progress], Meta))#{task => Name},
    Run = quorate_server_runs:start(Name, Fun, Meta, Others),
    Start = fun() -> quorate_server_callback:start_task(What, About, Run) end,
    {ok, Pid} = quorate_server_callback:run(async, Meta, Start),
    Number = erlang:unique_integer([monotonic, positive]),
    publish(Others#server{tasks = Tasks#{Pid => #task{name = Name, meta = Meta, number = Number}},
                          task_names = Names#{Name => Pid}, job_count = count_jobs(Meta, 1, Others),
                          task_order = gb_trees:insert(Number, Name, Order)}).

%% @doc Forgets a task that has finished. `error': it was cancelled.
-spec take(pid(), #server{}) ->
          {Name :: term(), quorate_server_callback:context(), #server{}} | error.
take(Task, #server{tasks = Tasks} = Server) ->
    case Tasks of
        #{Task := #task{name = Name, meta = Meta}} -> {Name, Meta, publish(forget(Task, Server))};
        #{} -> error
    end.

%% @doc Returns whether an effect that has not run yet cancels or replaces a task.
-spec is_to_cancel(pid(), #server{}) -> boolean().
is_to_cancel(Task, #server{tasks = Tasks, effects = Effects}) ->
    case Tasks of
        #{Task := #task{name = Name}} ->
            lists:any(fun({{async, Other, _}, _}) -> Other =:= Name;
                         ({Effect, _}) -> Effect =:= {cancel_task, Name}
                      end, Effects);
        #{} ->
            false
    end.

-spec cancel(Name :: term(), #server{}) -> #server{}.
cancel(Name, #server{task_names = Names} = Server) ->
    case Names of
        #{Name := Pid} -> publish(kill(Pid, Server));
        #{} -> Server
    end.

%% @doc Cancels and logs the tasks that are left, because the server does what `Why' says.
-spec cancel_all(Why :: string(), #server{}) -> #server{}.
cancel_all(_, #server{tasks = Tasks} = Server) when map_size(Tasks) =:= 0 ->
    Server;
cancel_all(Why, #server{id = Id, tasks = Tasks} = Server) ->
    _ = has_test_ended() orelse
        logger:warning("quorate: server ~ts ~ts, and has cancelled the unfinished tasks ~0tP; use "
                       "a job for work that must happen",
                       [quorate_log:text(Id), Why,
                        [Name || #task{name = Name} <- maps:values(Tasks)], 30]),
    publish(lists:foldl(fun kill/2, Server, maps:keys(Tasks))).

%% @doc Tells the worker the numbers of the oldest and the newest task. The numbers rise with each
%% start, so a stop can wait for the tasks that run now, and ignore later tasks.
-spec publish(#server{}) -> #server{}.
publish(#server{id = Id, tasks = Tasks} = Server) when map_size(Tasks) =:= 0 ->
    ok = quorate_server_worker:put_tasks(Id, none),
    Server;
publish(#server{id = Id, task_order = Order, job_count = Jobs} = Server) ->
    {{Oldest, _}, {Newest, _}} = {gb_trees:smallest(Order), gb_trees:largest(Order)},
    ok = quorate_server_worker:put_tasks(Id, {Oldest, Newest, Jobs > 0}),
    ok = quorate_task_table:put_names(Id, Order),
    Server.

%% @doc The cleanup after a test cancels tasks as a matter of course.
-spec has_test_ended() -> boolean().
has_test_ended() ->
    quorate_server_table:has_flag(exunit)
        andalso quorate_server_table:scope_users(quorate_server_table:scope()) =:= [].

%% Internals

count_jobs(#{job := _}, Change, #server{job_count = Count}) -> Count + Change;
count_jobs(#{}, _, #server{job_count = Count}) -> Count.

kill_named(Name, #server{task_names = Names} = Server) ->
    case Names of
        #{Name := Pid} -> kill(Pid, Server);
        #{} -> Server
    end.

kill(Pid, Server) ->
    true = unlink(Pid),
    ok = quorate_server_interrupt:kill_task(Pid),
    receive {'EXIT', Pid, _} -> ok after 0 -> ok end,
    forget(Pid, Server).

forget(Pid, #server{tasks = Tasks, task_names = Names, task_order = Order} = Server) ->
    {#task{name = Name, meta = Meta, number = Number}, Others} = maps:take(Pid, Tasks),
    ok = quorate_server_runs:finished(Name),
    Server#server{tasks = Others, task_names = maps:remove(Name, Names),
                  job_count = count_jobs(Meta, -1, Server),
                  task_order = gb_trees:delete(Number, Order)}.
