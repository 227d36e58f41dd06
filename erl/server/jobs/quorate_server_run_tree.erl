%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Ends the processes of a run that has not succeeded, and waits until they have exited. Links
%% alone don't do that: a process may trap exits, and nobody waits for it.
%%
%% A process belongs to the run if it is linked to a process of the run, and was started by or for
%% such a process. So a shared process, such as a registry, stays. An OTP behaviour that traps exits
%% is not killed, because it runs `terminate' when its parent exits.
%%
%% A helper process does the work, since a process in native code answers no question.
-module(quorate_server_run_tree).

-include("../quorate_server.hrl").

-export([kill/1, kill_own/0, kill_orphans/1, has_tasks/0]).

-define(WAIT_MS, 5000).
-define(LOOK_MS, 50).

-record(process, {parent :: pid() | undefined,
                  callers :: [term()],
                  is_trapping :: boolean(),
                  kind :: server | behaviour | task_supervisor | registered | plain}).

%% @doc Kills the task of a run, which its server has unlinked, with the run's other processes.
-spec kill(pid()) -> ok.
kill(Task) ->
    ok = kill_trees(fun() -> [Task] end, none),
    true = exit(Task, kill),
    ok.

%% @doc In the task of a run that is about to report a failure or a snooze: kills the other
%% processes. Those on other nodes get the exit signal that a crash would have sent.
-spec kill_own() -> ok.
kill_own() ->
    Task = self(),
    case process_info(Task, [links, parent]) of
        [{links, [Server]}, {parent, Server}] ->
            ok;
        [{links, Links}, _] ->
            _ = process_flag(trap_exit, true),
            ok = kill_trees(fun() -> [Task] end, Task),
            lists:foreach(fun(Pid) -> true = exit(Pid, shutdown) end,
                          [Pid || Pid <- Links, is_pid(Pid), node(Pid) =/= node()])
    end.

%% @doc After an exit signal has killed the task of a run: kills the processes that have trapped its
%% exit. Its links are gone, so they are searched among the processes of the sandbox.
-spec kill_orphans(pid()) -> ok.
kill_orphans(Task) ->
    kill_trees(fun() ->
                       [Pid || Pid <- quorate_process_index:candidates([group_leader(), Task]),
                               process_info(Pid, trap_exit) =:= {trap_exit, true},
                               is_orphan(describe(Pid), Task)]
               end, none).

%% @doc In the task of a run: returns whether it has started linked processes that are still at
%% work, apart from OTP behaviours.
-spec has_tasks() -> boolean().
has_tasks() ->
    Until = quorate_deadline:in(?WAIT_MS),
    {parent, Server} = process_info(self(), parent),
    lists:any(fun(Link) -> is_task(describe(Link)) andalso stays(Link, Until) end,
              links(self()) -- [Server]).

%% Internals

is_task(#process{kind = plain} = Process) -> is_started_by(Process, #{self() => true});
is_task(_) -> false.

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

kill_trees(FindRoots, Spared) ->
    Scope = quorate_server_table:scope(),
    {_, Monitor} = spawn_monitor(fun() ->
        ok = quorate_server_table:adopt_scope(Scope),
        Roots = FindRoots(),
        ok = quorate_server_interrupt:await_queries(fun() -> trees(Roots, fun(_) -> ok end) end),
        Doomed = [Pid || Pid <- trees(Roots, fun suspend/1), Pid =/= Spared,
                         lists:member(Pid, Roots) orelse not ends_itself(describe(Pid))],
        lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, Doomed),
        lists:foreach(fun await_exit/1, Doomed)
    end),
    receive {'DOWN', Monitor, process, _, _} -> ok
    after ?WAIT_MS -> true = demonitor(Monitor, [flush]), ok
    end.

%% So that no process starts a task after its links were read. The helper's exit resumes the rest.
suspend(Pid) ->
    try erlang:suspend_process(Pid, [asynchronous]) of _ -> ok
    catch error:_ -> ok % it has exited
    end.

await_exit(Pid) ->
    Monitor = monitor(process, Pid),
    receive {'DOWN', Monitor, process, _, _} -> ok end.

trees(Roots, Visit) -> maps:keys(walk(Roots, Visit, maps:from_keys(Roots, true))).

walk([], _, Found) ->
    Found;
walk([Pid | Rest], Visit, Found) ->
    ok = Visit(Pid),
    New = [Link || Link <- links(Pid), is_pid(Link), node(Link) =:= node(),
                   not is_map_key(Link, Found), is_started_by(describe(Link), Found)],
    walk(New ++ Rest, Visit, maps:merge(Found, maps:from_keys(New, true))).

links(Pid) ->
    case process_info(Pid, links) of
        {links, Links} -> Links;
        undefined -> []
    end.

%% A task of a Task.Supervisor has no `$callers' until it has begun.
is_started_by(none, _) -> false;
is_started_by(#process{kind = server}, _) -> false;
is_started_by(#process{parent = Parent}, Found) when is_map_key(Parent, Found) -> true;
is_started_by(#process{kind = behaviour}, _) -> false;
is_started_by(#process{callers = [Caller | _]}, Found) -> is_map_key(Caller, Found);
is_started_by(#process{parent = Parent}, _) -> kind(Parent) =:= task_supervisor.

%% Beyond a server, `$callers' continues with the processes that have only called it.
is_orphan(#process{kind = plain, parent = Task}, Task) ->
    true;
is_orphan(#process{kind = plain, callers = Callers}, Task) ->
    {Between, Rest} = lists:splitwith(fun(Caller) -> Caller =/= Task end, Callers),
    Rest =/= [] andalso not lists:member(server, lists:map(fun kind/1, Between));
is_orphan(_, _) ->
    false.

ends_itself(#process{kind = Kind, is_trapping = true}) ->
    Kind =:= behaviour orelse Kind =:= task_supervisor;
ends_itself(_) ->
    false.

kind(Pid) ->
    case describe(Pid) of
        #process{kind = Kind} -> Kind;
        none -> none
    end.

describe(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, [parent, trap_exit, registered_name, dictionary]) of
        [{_, Parent}, {_, IsTrapping}, {_, Name}, {_, Entries}] ->
            Dictionary = maps:from_list(Entries),
            #process{parent = Parent, is_trapping = IsTrapping, kind = kind(Dictionary, Name),
                     callers = callers(Dictionary)};
        undefined ->
            none
    end;
describe(_) ->
    none.

callers(#{'$callers' := Callers}) when length(Callers) >= 0 -> Callers;
callers(#{}) -> [].

%% `server' is also the task of a run, or a projection.
kind(#{?IDENTITY := _}, _) -> server;
kind(#{'$initial_call' := {supervisor, 'Elixir.Task.Supervisor', _}}, _) -> task_supervisor;
kind(#{'$initial_call' := {supervisor, _, _}}, _) -> behaviour;
kind(#{'$initial_call' := {_, init, 1}}, _) -> behaviour;
kind(#{}, []) -> plain;
kind(#{}, _) -> registered.
