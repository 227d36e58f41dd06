%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The tasks of a server, which the action `async' starts. A part of the server's process. The
%% worker learns of each change, so that a graceful stop can wait for them (quorate_task_table).
-module(quorate_server_tasks).

-include("quorate_server_process.hrl").

-export([start/4, take/2, is_to_cancel/2, cancel/2, cancel_all/2]).

%% @doc Starts a task in place of the task with the same name.
-spec start(Name :: term(), fun(() -> term()), quorate_server_callback:context(), #server{}) ->
          #server{}.
start(Name, Fun, Meta, Server) ->
    Others = kill(named(Name, Server), Server),
    What = case Meta of #{job := _} -> job; #{} -> async end,
    Start = fun() -> quorate_server_callback:start_task(What, Fun) end,
    {ok, Task} = quorate_server_callback:run(async, Meta, Start),
    publish(Others#{Task => {Name, Meta, erlang:unique_integer([monotonic, positive])}}, Server).

%% @doc Forgets a task that has finished. `error': it was cancelled.
-spec take(pid(), #server{}) ->
          {Name :: term(), quorate_server_callback:context(), #server{}} | error.
take(Task, #server{tasks = Tasks} = Server) ->
    case maps:take(Task, Tasks) of
        {{Name, Meta, _}, Others} -> {Name, Meta, publish(Others, Server)};
        error -> error
    end.

%% @doc Returns whether an effect that has not run yet cancels or replaces a task.
-spec is_to_cancel(pid(), #server{}) -> boolean().
is_to_cancel(Task, #server{tasks = Tasks, effects = Effects}) ->
    case Tasks of
        #{Task := {Name, _, _}} ->
            lists:any(fun({{async, Other, _}, _}) -> Other =:= Name;
                         ({Effect, _}) -> Effect =:= {cancel_task, Name}
                      end, Effects);
        #{} ->
            false
    end.

-spec cancel(Name :: term(), #server{}) -> #server{}.
cancel(Name, Server) -> publish(kill(named(Name, Server), Server), Server).

%% @doc Cancels and logs the tasks that are left, because the server does what `Why' says.
-spec cancel_all(Why :: string(), #server{}) -> #server{}.
cancel_all(_, #server{tasks = Tasks} = Server) when map_size(Tasks) =:= 0 ->
    Server;
cancel_all(Why, #server{id = Id, tasks = Tasks} = Server) ->
    logger:warning("quorate: server ~ts ~ts, and has cancelled the unfinished tasks ~0tP; use "
                   "a job for work that must happen",
                   [Id, Why, [Name || {Name, _, _} <- maps:values(Tasks)], 30]),
    publish(kill(maps:keys(Tasks), Server), Server).

%% Internals

named(Name, #server{tasks = Tasks}) ->
    [Pid || {Pid, {Other, _, _}} <- maps:to_list(Tasks), Other =:= Name].

%% Returns the other tasks.
kill(Pids, #server{tasks = Tasks}) ->
    lists:foreach(fun(Pid) ->
                          true = unlink(Pid),
                          true = exit(Pid, kill),
                          receive {'EXIT', Pid, _} -> ok after 0 -> ok end
                  end, Pids),
    maps:without(Pids, Tasks).

publish(Tasks, #server{id = Id} = Server) ->
    ok = quorate_server_code:put_tasks(Id, case [Number || {_, _, Number} <- maps:values(Tasks)] of
                                               [] -> none;
                                               Numbers -> {lists:min(Numbers), lists:max(Numbers)}
                                           end),
    ok = quorate_task_table:put_names(Id, [{N, Name} || {Name, _, N} <- maps:values(Tasks)]),
    Server#server{tasks = Tasks}.
