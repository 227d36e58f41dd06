%% SPDX-License-Identifier: Apache-2.0
%% The kinds of processes and programs that a piece of work can start. None ends by itself soon.
-module(test_work).

-export([stubborn/0, child/1, grandchild/1, task_supervisor/0, supervised_task/2, program/1]).

-spec stubborn() -> no_return().
stubborn() ->
    _ = process_flag(trap_exit, true),
    receive after infinity -> exit(never) end.

%% Returns a linked process that traps exits, and runs the function.
-spec child(fun(() -> term())) -> pid().
child(Fun) ->
    Parent = self(),
    await(spawn_link(fun() -> begin_trapping(Parent, Fun) end)).

%% The same below a linked process that doesn't trap exits. Neither has `$ancestors'.
-spec grandchild(fun(() -> term())) -> pid().
grandchild(Fun) ->
    Top = self(),
    Between = spawn_link(fun() -> Top ! {self(), child(Fun)}, timer:sleep(infinity) end),
    receive {Between, Pid} -> Pid end.

%% Has the parent, links and dictionary of Elixir's Task.Supervisor, for nodes without Elixir.
-spec task_supervisor() -> pid().
task_supervisor() ->
    spawn(fun() ->
        _ = process_flag(trap_exit, true),
        _ = put('$initial_call', {supervisor, 'Elixir.Task.Supervisor', 1}),
        supervise()
    end).

%% As Task.Supervisor.async/2, for a task that traps exits.
-spec supervised_task(pid(), fun(() -> term())) -> pid().
supervised_task(Supervisor, Fun) ->
    Owner = self(),
    Ref = make_ref(),
    Supervisor ! {start, Owner, Ref, Fun},
    Task = await(receive {Ref, Pid} -> Pid end),
    true = link(Task),
    Task.

%% Runs a script whose first line of output has pids. Returns the port, and those pids.
-spec program(string()) -> {port(), [pos_integer()]}.
program(Script) ->
    Port = open_port({spawn_executable, "/bin/sh"},
                     [{args, ["-c", Script]}, {line, 100}, exit_status, eof]),
    receive
        {Port, {data, {eol, Line}}} ->
            {Port, lists:map(fun list_to_integer/1, string:lexemes(Line, " "))}
    end.

%% Internals

supervise() ->
    receive
        {start, Owner, Ref, Fun} ->
            Run = fun() -> put('$callers', [Owner]), begin_trapping(Owner, Fun) end,
            Owner ! {Ref, spawn_link(Run)};
        _ ->
            ok
    end,
    supervise().

begin_trapping(Parent, Fun) ->
    _ = process_flag(trap_exit, true),
    Parent ! {self(), traps},
    Fun().

await(Pid) -> receive {Pid, traps} -> Pid end.
