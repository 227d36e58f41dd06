%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Ends the programs behind ports, which would outlive them (quorate_descendants).
%%
%% The runtime starts each program in a new session, whose id is the program's pid. The process
%% groups of that session get the signals. So a process that has left the session is spared, and
%% this node's own group is never among them.
%%
%% A port may outlive its program, whose pid another process may then get. So the pid counts only if
%% `/proc' shows that it is still that program's. Without `/proc' nothing is signalled.
-module(quorate_port_programs).

-export([ports/0, find/1, stop/2]).

-export_type([program/0]).

%% The processes by which the session is recognized later.
-opaque program() :: {Session :: pos_integer(), [quorate_os:process()]}.

-define(LOOK_MS, 5).
%% A process that has got SIGKILL runs none of its code any more, even if it can't exit yet.
-define(KILLED_MS, 50).
-define(SIGNAL_MS, 1000).

%% @doc Returns the ports of this node that have a program.
-spec ports() -> [port()].
ports() -> [Port || {_, Port} <- with_pids(erlang:ports())].

%% @doc Returns the programs that are running behind these ports.
-spec find([port()]) -> [program()].
find(Ports) ->
    case with_pids(Ports) of
        [] ->
            [];
        Own ->
            Newest = maps:from_list(lists:sort(with_pids(erlang:ports()))),
            [{Session, Known} || {Session, Port} <- Own, maps:get(Session, Newest, Port) =:= Port,
                                 [_ | _] = Known <- [recognize(Session)]]
    end.

%% @doc Sends SIGTERM, unless `GraceMs' is 0. Sends SIGKILL after that time, or as soon as a program
%% and its children have exited.
-spec stop([program()], GraceMs :: non_neg_integer()) -> ok.
stop([], _) ->
    ok;
stop(Given, GraceMs) ->
    Programs = [{Session, with_children(Running, Session)}
                || {Session, Known} <- lists:ukeysort(1, Given),
                   [_ | _] = Running <- [running(Known)]],
    _ = GraceMs > 0 andalso signal("TERM", Programs),
    ok = await(Programs, quorate_deadline:in(GraceMs), fun(Due) -> signal("KILL", Due) end),
    await(Programs, quorate_deadline:in(?KILLED_MS), fun(_) -> ok end).

%% Internals: recognizing

with_pids(Ports) ->
    [{Pid, Port} || Port <- Ports, {os_pid, Pid} <- [erlang:port_info(Port, os_pid)],
                    is_integer(Pid)].

%% The parent of each program is the runtime's helper erl_child_setup.
recognize(Session) ->
    Node = list_to_integer(os:getpid()),
    case processes([Session]) of
        [#{parent := Parent} = Leader] ->
            [Leader || #{parent := Grandparent} <- processes([Parent]), Grandparent =:= Node];
        [] ->
            left_behind(Session)
    end.

%% The program has exited, but its children may keep the port open, as after `command &'.
left_behind(Session) ->
    All = [Pid || Name <- list_dir("/proc"), {Pid, []} <- [string:to_integer(Name)]],
    case in_session(Session, All) of
        [] ->
            [];
        Members ->
            Pipes = lists:append([pipes(integer_to_list(Pid)) || #{pid := Pid} <- Members]),
            IsAttached = Pipes -- pipes("self") =/= Pipes,
            [Process || IsAttached, Process <- Members]
    end.

%% Each program shares this node's standard error, so that proves nothing.
pipes(Pid) ->
    Dir = "/proc/" ++ Pid ++ "/fd/",
    [Pipe || Name <- list_dir(Dir), Pid =/= "self" orelse not lists:member(Name, ["0", "1", "2"]),
             {ok, "pipe:" ++ _ = Pipe} <- [prim_file:read_link(Dir ++ Name)]].

list_dir(Dir) ->
    case prim_file:list_dir(Dir) of
        {ok, Names} -> Names;
        {error, _} -> []
    end.

processes(Pids) -> [Process || Pid <- Pids, {ok, Process} <- [quorate_os:process(Pid)]].

in_session(Session, Pids) ->
    [Process || #{session := Own} = Process <- processes(Pids), Own =:= Session].

running(Known) ->
    [Now || #{pid := Pid, start_time := Time} <- Known, Now <- processes([Pid]),
            map_get(start_time, Now) =:= Time].

%% A child may have a group of its own, as under the command `timeout'.
with_children([], _) ->
    [];
with_children(Parents, Session) ->
    Pids = [binary_to_integer(Child)
            || #{pid := Pid} <- Parents,
               Child <- string:lexemes(quorate_os_files:read(lists:concat(
                                           ["/proc/", Pid, "/task/", Pid, "/children"])), " \n")],
    Parents ++ with_children(in_session(Session, Pids), Session).

%% Internals: signals

%% A group's id may be reused some time after its last process has exited, so `Then' gets each
%% program as soon as that is seen.
await([], _, _) ->
    ok;
await(Programs, Until, Then) ->
    IsLate = quorate_deadline:left(Until) =:= 0,
    {Due, Running} =
        lists:partition(fun({_, Known}) -> IsLate orelse running(Known) =:= [] end, Programs),
    ok = Then(Due),
    _ = Running =:= [] orelse timer:sleep(?LOOK_MS),
    await(Running, Until, Then).

%% The runtime has no function for this, and only the shell's `kill' is on every system.
signal(_, []) ->
    ok;
signal(Name, Programs) ->
    Targets = lists:usort([target(Process, Session) || {Session, Known} <- Programs,
                                                       Process <- Known]),
    Args = ["-c", "kill -" ++ Name ++ " \"$@\"", "sh" | lists:map(fun integer_to_list/1, Targets)],
    try open_port({spawn_executable, "/bin/sh"}, [{args, Args}, in, stderr_to_stdout]) of
        Port -> await_close(Port)
    catch
        error:Reason ->
            quorate_log_queue:log(error,
                "quorate: the programs ~w keep running, because /bin/sh can't be started to send "
                "them SIG~s (~0tp); end them yourself",
                [[Session || {Session, _} <- Programs], Name, Reason])
    end.

%% Right after its fork a program is still in the session of its parent.
target(#{session := Session, group := Group}, Session) -> -Group;
target(#{pid := Pid}, _) -> Pid.

await_close(Port) ->
    Monitor = erlang:monitor(port, Port),
    receive {'DOWN', Monitor, port, _, _} -> ok
    after ?SIGNAL_MS -> true = erlang:demonitor(Monitor, [flush]), true = exit(Port, kill)
    end,
    true = unlink(Port),
    flush(Port).

flush(Port) ->
    receive
        {Port, _} -> flush(Port);
        {'EXIT', Port, _} -> flush(Port)
    after 0 ->
        ok
    end.
