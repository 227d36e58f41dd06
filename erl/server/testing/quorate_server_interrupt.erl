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

-export([crash/1, await_queries/1, await_projection/1, is_in_query/1]).

%% Together about three seconds. Looks are counted, so that a stalled machine doesn't use them up.
-define(LOOKS, 600).
-define(LOOK_MS, 5).

%% @doc Kills a server of this node, and so its tasks and its projection.
-spec crash(pid()) -> ok.
crash(Server) ->
    Held = hold(fun() -> [Server | tasks(Server)] end, ?LOOKS),
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, [Server | Held]).

%% @doc For a caller that is about to kill the processes that `Find' returns: waits until none is in
%% a query, and then leaves them suspended.
-spec await_queries(Find :: fun(() -> [pid()])) -> ok.
await_queries(Find) ->
    case quorate_server_table:has_flag(exunit) andalso has_database() of
        true -> _ = hold(Find, ?LOOKS), ok;
        false -> ok
    end.

%% @doc Lets the projection of the calling server finish before the server stops.
-spec await_projection(pid()) -> ok.
await_projection(Pid) ->
    case quorate_server_table:has_flag(exunit) of
        true -> await_exit(Pid, ?LOOKS);
        false -> ok
    end.

%% @doc Unlike `current_stacktrace', a backtrace has all frames, and so a transaction around deep
%% calls.
-spec is_in_query(pid()) -> boolean().
is_in_query(Pid) ->
    has_database() andalso
        case process_info(Pid, backtrace) of
            {backtrace, Text} -> binary:match(Text, <<" ('Elixir.DBConnection">>) =/= nomatch;
            undefined -> false
        end.

%% Internals

await_exit(Pid, Looks) ->
    case Looks > 0 andalso is_process_alive(Pid) of
        true -> receive after ?LOOK_MS -> await_exit(Pid, Looks - 1) end;
        false -> ok
    end.

%% Returns the processes suspended, so that none begins a query between the look and its exit. It
%% looks before it suspends, since newer releases of OTP stop the timers of a suspended process.
hold(_, 0) ->
    [];
hold(Find, Looks) ->
    Pids = Find(),
    case lists:any(fun is_busy/1, Pids) of
        true -> hold_later(Find, Looks);
        false -> hold(lists:filter(fun suspend/1, Pids), Find, Looks)
    end.

%% A process may have started a task before it was suspended.
hold(Suspended, Find, Looks) ->
    Started = lists:filter(fun erlang:is_process_alive/1, Find() -- Suspended),
    case Started =:= [] andalso not lists:any(fun is_busy/1, Suspended) of
        true -> Suspended;
        false -> lists:foreach(fun resume/1, Suspended), hold_later(Find, Looks)
    end.

hold_later(Find, Looks) -> receive after ?LOOK_MS -> hold(Find, Looks - 1) end.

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

is_busy(Pid) -> is_projection(Pid) orelse is_in_query(Pid).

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
