%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Ends what belongs to a run that has not succeeded (quorate_descendants), and waits for that.
%% Links alone don't do it: a process may trap exits, and nobody waits for it.
%%
%% A helper process does the work, since a process in native code answers no question.
-module(quorate_server_run_tree).

-export([kill/1, kill_own/0, has_tasks/0]).

-define(WAIT_MS, 5000).
-define(LOOK_MS, 50).

%% @doc Kills the task of a run, which its server has unlinked, with the run's other processes. An
%% exit signal may have killed the task already.
-spec kill(pid()) -> ok.
kill(Task) ->
    ok = stop(Task, #{}),
    true = exit(Task, kill),
    ok.

%% @doc In the task of a run that is about to report a failure or a snooze: kills the other
%% processes.
-spec kill_own() -> ok.
kill_own() ->
    case process_info(self(), [links, parent]) of
        [{links, [Server]}, {parent, Server}] ->
            ok;
        _ ->
            _ = process_flag(trap_exit, true),
            ok = stop(self(), #{spare => self()}),
            quorate_descendants:signal_remote_links()
    end.

%% @doc In the task of a run: returns whether it has started linked processes that are still at
%% work, apart from OTP behaviours.
-spec has_tasks() -> boolean().
has_tasks() ->
    Until = quorate_deadline:in(?WAIT_MS),
    lists:any(fun(Task) -> stays(Task, Until) end, quorate_descendants:linked_tasks()).

%% Internals

%% A task that has just delivered its result still has to exit, which takes a while on a busy node.
stays(Pid, Until) ->
    Monitor = monitor(process, Pid),
    receive
        {'DOWN', Monitor, process, _, _} -> false
    after ?LOOK_MS ->
        true = demonitor(Monitor, [flush]),
        process_info(Pid, status) =:= {status, waiting} orelse quorate_deadline:left(Until) =:= 0
            orelse stays(Pid, Until)
    end.

stop(Task, Options) ->
    Scope = quorate_server_table:scope(),
    {_, Monitor} = spawn_monitor(fun() ->
        ok = quorate_server_table:adopt_scope(Scope),
        ok = quorate_server_interrupt:await_queries(fun() -> quorate_descendants:find([Task]) end),
        quorate_descendants:stop([Task], Options#{is_gentle => true,
                                                  grace => quorate_descendants:grace_ms()})
    end),
    receive {'DOWN', Monitor, process, _, _} -> ok
    after ?WAIT_MS -> true = demonitor(Monitor, [flush]), ok
    end.
