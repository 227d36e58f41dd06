%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Kills a server or a task, in a test of Quorate.Case not in the middle of a query. With
%% Ecto's SQL sandbox all processes of a test share one connection, and a process that is killed
%% while it has that connection closes it for the whole test.
%%
%% A projection is a query as a whole, so it may finish. Tasks, jobs and callbacks may run for long,
%% and a test may want to interrupt them, so they only get the time to return from DBConnection.
%% The wait is limited, since a test may also block a projection on purpose.
-module(quorate_server_interrupt).

-export([crash/1, kill_task/1, await_projection/1]).

%% Together about three seconds. Looks are counted, so that a stalled machine doesn't use them up.
-define(LOOKS, 600).
-define(LOOK_MS, 5).

%% @doc Kills a server of this node, and so its tasks and its projection.
-spec crash(pid()) -> ok.
crash(Server) -> kill(Server, ?LOOKS).

%% @doc Kills a task of the calling server, which has unlinked it.
-spec kill_task(pid()) -> ok.
kill_task(Task) ->
    case quorate_server_table:has_flag(exunit) andalso has_database() of
        true -> kill(Task, ?LOOKS);
        false -> true = exit(Task, kill), ok
    end.

%% @doc Lets the projection of the calling server finish before the server stops.
-spec await_projection(pid()) -> ok.
await_projection(Pid) ->
    case quorate_server_table:has_flag(exunit) of
        true -> await_exit(Pid, ?LOOKS);
        false -> ok
    end.

%% Internals

await_exit(Pid, Looks) ->
    case Looks > 0 andalso is_process_alive(Pid) of
        true -> receive after ?LOOK_MS -> await_exit(Pid, Looks - 1) end;
        false -> ok
    end.

%% It looks before it suspends, since newer releases of OTP stop the timers of a suspended process.
kill(Pid, 0) ->
    true = exit(Pid, kill),
    ok;
kill(Pid, Looks) ->
    case not lists:any(fun is_busy/1, [Pid | tasks(Pid)]) andalso kill_unless_busy(Pid) of
        true -> ok;
        false -> receive after ?LOOK_MS -> kill(Pid, Looks - 1) end
    end.

%% The processes are suspended, so that none begins a query between the look and its exit.
kill_unless_busy(Pid) ->
    First = lists:filter(fun suspend/1, [Pid]),
    Tasks = tasks(Pid),
    Suspended = First ++ lists:filter(fun suspend/1, Tasks),
    case lists:any(fun is_busy/1, [Pid | Tasks]) of
        true -> lists:foreach(fun resume/1, Suspended), false;
        false -> lists:foreach(fun(Each) -> true = exit(Each, kill) end, [Pid | Tasks]), true
    end.

%% The plain processes that would exit with this process.
tasks(Pid) ->
    case process_info(Pid, links) of
        {links, Links} ->
            [Link || Link <- Links, is_pid(Link), node(Link) =:= node(),
                     process_info(Link, [initial_call, trap_exit])
                         =:= [{initial_call, {erlang, apply, 2}}, {trap_exit, false}]];
        undefined ->
            []
    end.

suspend(Pid) ->
    try erlang:suspend_process(Pid)
    catch error:_ -> false % it has exited
    end.

resume(Pid) ->
    try erlang:resume_process(Pid)
    catch error:badarg -> false
    end.

is_busy(Pid) -> is_projection(Pid) orelse has_database() andalso is_in_query(Pid).

is_projection(Pid) ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} ->
            case lists:keyfind('$process_label', 1, Dictionary) of
                {_, {project, {_Module, _Key}}} -> true;
                _ -> false
            end;
        undefined ->
            false
    end.

has_database() -> erlang:module_loaded('Elixir.DBConnection').

%% Unlike `current_stacktrace', this text has all frames, and so a transaction around deep calls.
is_in_query(Pid) ->
    case process_info(Pid, backtrace) of
        {backtrace, Text} -> binary:match(Text, <<" ('Elixir.DBConnection">>) =/= nomatch;
        undefined -> false
    end.
