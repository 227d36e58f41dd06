%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Kills the linked descendants of a process, even those that trap exits, and waits for their
%% end. A child counts only if its parent has spawned it and is linked to it, so a server that a
%% process has merely linked to is left alone.
%%
%% Each process is suspended before its links are read, so that it can't start another child.
%%
%% A process that has exited has no links any more, and only children that trap exits have survived
%% it. Finding those takes a look at all processes, which can't tell whether they were linked.
-module(quorate_descendants).

-export([kill/2, kill_below/2]).

%% Returns the children of a process that count although they aren't linked.
-type unlinked() :: fun((pid()) -> [pid()]).

%% @doc Kills a process with its descendants.
-spec kill(pid(), unlinked()) -> ok.
kill(Root, Unlinked) ->
    kill_all(collect([Root], Unlinked, #{})).

%% @doc Kills the descendants of a process that traps exits, and starts no more.
-spec kill_below(pid(), unlinked()) -> ok.
kill_below(Root, Unlinked) ->
    Children = case linked_children(Root) of
                   exited -> orphans_of([Root]);
                   Linked -> Linked
               end,
    kill_all(collect(Children, Unlinked, #{})).

%% Internals

kill_all(Found) ->
    Pids = maps:keys(Found),
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, Pids),
    lists:foreach(fun await_exit/1, Pids).

await_exit(Pid) ->
    Monitor = erlang:monitor(process, Pid),
    receive {'DOWN', Monitor, process, _, _} -> ok end.

%% One search serves all processes that turn out to have exited.
collect([], _, Found) ->
    Found;
collect(Pids, Unlinked, Before) ->
    case walk(Pids, Unlinked, Before, []) of
        {Found, []} -> Found;
        {Found, Exited} -> collect(orphans_of(Exited), Unlinked, Found)
    end.

walk([], _, Found, Exited) ->
    {Found, Exited};
walk([Pid | Rest], Unlinked, Found, Exited) when is_map_key(Pid, Found) ->
    walk(Rest, Unlinked, Found, Exited);
walk([Pid | Rest], Unlinked, Found, Exited) ->
    ok = suspend(Pid),
    Next = Unlinked(Pid) ++ Rest,
    case linked_children(Pid) of
        exited -> walk(Next, Unlinked, Found#{Pid => true}, [Pid | Exited]);
        Children -> walk(Children ++ Next, Unlinked, Found#{Pid => true}, Exited)
    end.

%% Waiting for the suspension would wait for the end of a dirty NIF, such as the read of a file. The
%% process gets this signal before the request for its links.
suspend(Pid) ->
    try erlang:suspend_process(Pid, [asynchronous]) of
        _ -> ok
    catch
        error:_ -> ok % it has exited
    end.

linked_children(Parent) ->
    case process_info(Parent, links) of
        {links, Links} ->
            [Pid || Pid <- Links, is_pid(Pid), node(Pid) =:= node(),
                    process_info(Pid, parent) =:= {parent, Parent}];
        undefined ->
            exited
    end.

orphans_of(Exited) ->
    Parents = maps:from_keys(Exited, true),
    [Pid || Pid <- processes(), is_orphan(Pid, process_info(Pid, [parent, trap_exit]), Parents)].

%% A child that doesn't trap exits keeps its link until the exit signal ends it. If a process
%% between has exited too, only `$ancestors' shows the descent.
is_orphan(_, [{parent, Parent}, {trap_exit, true}], Parents) when is_map_key(Parent, Parents) ->
    true;
is_orphan(Pid, [{parent, Parent}, {trap_exit, false}], Parents) when is_map_key(Parent, Parents) ->
    has_any(process_info(Pid, links), Parents);
is_orphan(Pid, [{parent, Parent}, {trap_exit, true}], Parents)
  when is_pid(Parent), node(Parent) =:= node() ->
    not is_process_alive(Parent) andalso has_any(ancestors(Pid), Parents);
is_orphan(_, _, _) ->
    false.

ancestors(Pid) ->
    case process_info(Pid, dictionary) of
        {dictionary, Dictionary} -> lists:keyfind('$ancestors', 1, Dictionary);
        undefined -> false
    end.

has_any({_, Pids}, Parents) when is_list(Pids) ->
    lists:any(fun(Pid) -> is_map_key(Pid, Parents) end, Pids);
has_any(_, _) ->
    false.
