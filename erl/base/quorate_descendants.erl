%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Says what belongs to a piece of work, and ends it: for functions under a lock, singletons
%% and other named processes, jobs, tasks, and sandboxes.
%%
%% A process belongs to the work if it is linked to a process of the work, and was started by such a
%% process, or for it by a `Task.Supervisor'. It may trap exits. So a registry that the work has
%% merely linked to stays, and so does a child without a link. The programs behind the ports of
%% these processes belong to it too (quorate_port_programs).
%%
%% Each process is suspended before its links are read, so that it can't start anything else. None
%% is killed before all are known, because its exit would remove links and close ports.
%%
%% A process that has exited has no links any more, and only children that trap exits have survived
%% it. Finding those orphans takes a look at all processes (quorate_orphan_search), which can't tell
%% whether they were linked.
%%
%% A sandbox also loses what isn't linked: each process of its group leader (quorate_process_tree).
-module(quorate_descendants).

-include("servers/quorate_server_marks.hrl").

-export([stop/2, find/1, note/1, has_programs/1, stop_noted/2, grace_ms/0, await_exit/2]).
-export([kill_sandboxes/2, sweep_sandboxes/2, kill_urgently/2]).
-export([attach/0, mark/1, spare_port/1, signal_remote_links/0, is_alone/0, linked_tasks/0]).
-export([is_server/1, orphans/1]).

-export_type([noted/0, key/0]).

%% ```
%%   grace      programs get SIGTERM, and this many ms until SIGKILL. By default only SIGKILL
%%   spare      this root stays. It must trap exits, and start nothing more
%%   mark       see mark/1
%%   is_gentle  an OTP behaviour that traps exits stays, to run `terminate' when its parent exits.
%%              It is suspended until the caller exits. Orphans with a registered name stay too
%%   search     `false': orphans stay
%% '''
-type options() :: #{grace => non_neg_integer(), spare => pid(), mark => pid(),
                     is_gentle => boolean(), search => boolean()}.
-opaque noted() :: {[pid()], [quorate_port_programs:program()]}.
-type key() :: Exited :: pid() | {mark, pid()}.

-define(GRACE_MS, 2000).
%% How long the processes of a sandbox outlive the search for its programs, if that hangs.
-define(PROGRAMS_MS, 20).
%% Keys of the process dictionary.
-define(ATTACHED, '$quorate_attached').
-define(SPARED_PORT, '$quorate_spared_port').

-record(process, {parent :: pid() | undefined,
                  is_trapping :: boolean(),
                  kind :: server | behaviour | task_supervisor | registered | plain,
                  dictionary :: map()}).

-record(work, {processes = #{} :: #{pid() => #process{} | none},
               ports = [] :: [port()],
               exited = [] :: [pid()]}).

%% @doc Ends these processes with all that belongs to them, and waits for that.
-spec stop([pid()], options()) -> ok.
stop(Roots, Options) -> stop(Roots, [], Options).

%% @doc Returns the processes that {@link stop/2} would find by their links now.
-spec find([pid()]) -> [pid()].
find(Roots) -> maps:keys((walk(Roots, fun(_) -> ok end))#work.processes).

%% @doc Notes what belongs to a process that is about to be asked to exit.
-spec note(pid()) -> noted().
note(Root) ->
    #work{processes = Processes, ports = Ports} = walk([Root], fun(_) -> ok end),
    {maps:keys(Processes), quorate_port_programs:find(Ports)}.

-spec has_programs(noted()) -> boolean().
has_programs({_, Programs}) -> Programs =/= [].

%% @doc Ends gracefully what is left of it. The processes get this long to exit by themselves.
-spec stop_noted(noted(), non_neg_integer()) -> ok.
stop_noted({Pids, Programs}, Ms) ->
    Until = quorate_deadline:in(Ms),
    Left = [Pid || Pid <- Pids, await_exit(Pid, quorate_deadline:left(Until)) =:= timeout],
    stop(Left, Programs, #{grace => ?GRACE_MS}).

%% @doc Returns the `grace' of a graceful end.
-spec grace_ms() -> pos_integer().
grace_ms() -> ?GRACE_MS.

%% @doc Waits for the exit of a process, if there is one.
-spec await_exit(pid() | none, timeout()) -> ok | timeout.
await_exit(none, _) ->
    ok;
await_exit(Pid, Timeout) ->
    Monitor = erlang:monitor(process, Pid),
    receive {'DOWN', Monitor, process, _, _} -> ok
    after Timeout -> true = erlang:demonitor(Monitor, [flush]), timeout
    end.

%% Sandboxes

%% @doc Kills sandboxes with their programs. See {@link quorate_process_tree:reap/2}.
-spec kill_sandboxes([quorate_process_tree:target()], quorate_process_tree:options()) ->
          quorate_process_tree:result().
kill_sandboxes(Targets, Options) ->
    Helper = start_ending_programs(Targets, maps:get(spare, Options, []), 0, high),
    _ = await_exit(Helper, ?PROGRAMS_MS),
    Result = quorate_process_tree:reap(Targets, Options),
    _ = await_exit(Helper, maps:get(timeout, Options, ?GRACE_MS)),
    Result.

%% @doc Ends what the children of sandboxes have left behind. Usually that is nothing, so the ports
%% of the node are examined only once a process is found.
-spec sweep_sandboxes([quorate_process_tree:target()], quorate_process_tree:options()) ->
          quorate_process_tree:result().
sweep_sandboxes(Targets, Options) ->
    Spare = [self() | maps:get(spare, Options, [])],
    End = fun() ->
        await_exit(start_ending_programs(Targets, Spare, ?GRACE_MS, normal), 2 * ?GRACE_MS)
    end,
    quorate_process_tree:reap(Targets, Options#{before_kill => End}).

%% @doc Kills sandboxes, and other processes with all that belongs to them, at priority `max'.
%% Waits until all have exited. Native code in one process doesn't keep the others running.
-spec kill_urgently([quorate_process_tree:target()], [pid()]) -> ok.
kill_urgently(Targets, Roots) ->
    OfRoots = start_helper(Roots, fun() -> stop(Roots, #{search => false}) end, max),
    OfPrograms = start_ending_programs(Targets, [], 0, max),
    _ = await_exit(OfPrograms, ?PROGRAMS_MS),
    ok = quorate_process_tree:reap_all(Targets),
    await_exits([OfPrograms, OfRoots]).

%% In a process of the work

%% @doc Makes the calling process belong to its parent's work while that monitors it, as if they
%% were linked.
-spec attach() -> ok.
attach() ->
    _ = put(?ATTACHED, true),
    ok.

%% @doc Marks the calling process and all that it will spawn, so that {@link stop/2} finds orphans
%% whose parent and grandparent have both exited. A plain process has no other record of its
%% descent. The mark is a tracer that is inherited and gets no events, and it lasts while that
%% process lives. A process that somebody traces stays unmarked.
-spec mark(pid()) -> ok.
mark(Mark) ->
    try
        _ = is_free_of_tracer() andalso erlang:trace(self(), true, [set_on_spawn, {tracer, Mark}]),
        ok
    catch
        error:badarg -> ok % the mark has exited, or somebody has just begun to trace
    end.

%% @doc Spares the program behind a port of the calling process, because it cleans up when the port
%% closes.
-spec spare_port(port()) -> ok.
spare_port(Port) ->
    _ = put(?SPARED_PORT, Port),
    ok.

%% @doc After an exception that the calling process has caught: sends the processes on other nodes
%% the exit signal that its crash would have sent.
-spec signal_remote_links() -> ok.
signal_remote_links() ->
    {links, Links} = process_info(self(), links),
    lists:foreach(fun(Pid) -> true = exit(Pid, shutdown) end,
                  [Pid || Pid <- Links, is_pid(Pid), node(Pid) =/= node()]).

%% @doc Returns true if certainly nothing else belongs to the work of the calling process.
-spec is_alone() -> boolean().
is_alone() -> process_info(self(), [links, monitors]) =:= [{links, []}, {monitors, []}].

%% @doc Returns the linked processes that the calling process has started, apart from OTP behaviours
%% and registered processes.
-spec linked_tasks() -> [pid()].
linked_tasks() ->
    [{links, Links}, {parent, Parent}] = process_info(self(), [links, parent]),
    [Link || Link <- Links, Link =/= Parent, #process{kind = plain} = Process <- [describe(Link)],
             is_started_by(Process, #{self() => true})].

%% @doc Returns whether this is a server, its task or its projection. Beyond such a process,
%% `$callers' continues with the processes that have only called the server.
-spec is_server(term()) -> boolean().
is_server(Pid) -> kind(Pid) =:= server.

%% @doc For quorate_orphan_search: returns the orphans of these keys, each with its key.
-spec orphans(#{key() => _}) -> [{key(), pid()}].
orphans(Keys) ->
    Suspects = [{Pid, Parent}
                || Pid <- processes(),
                   [{_, Parent}, {_, IsTrapping}] <- [process_info(Pid, [parent, trap_exit])],
                   IsTrapping orelse is_map_key(Parent, Keys)],
    Parents = maps:map(fun(Parent, _) -> standing(Parent) end,
                       maps:from_keys([Parent || {_, Parent} <- Suspects], true)),
    [{Key, Pid} || {Pid, Parent} <- Suspects, map_get(Parent, Parents) =/= lives,
                   Key <- origins(Pid, describe(Pid), map_get(Parent, Parents)),
                   is_map_key(Key, Keys)].

%% Internals: ending

stop([], [], _) ->
    ok;
stop(Roots, Noted, Options) ->
    Spared = maps:get(spare, Options, none),
    #work{processes = Processes, ports = Ports, exited = Exited} =
        walk(Roots, fun(Pid) when Pid =:= Spared -> ok; (Pid) -> suspend(Pid) end),
    Doomed = [Pid || {Pid, Process} <- maps:to_list(Processes), Pid =/= Spared,
                     not ends_itself(Process, Options) orelse lists:member(Pid, Roots)],
    %% The ports stay open meanwhile, so that a program can still write as it cleans up.
    ok = quorate_port_programs:stop(Noted ++ quorate_port_programs:find(Ports),
                                    maps:get(grace, Options, 0)),
    ok = kill(Doomed),
    stop(orphans_of(Exited, Roots, Options), [], maps:remove(mark, Options)).

kill(Pids) ->
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, Pids),
    await_exits(Pids).

ends_itself(#process{kind = Kind, is_trapping = true}, #{is_gentle := true}) ->
    Kind =:= behaviour orelse Kind =:= task_supervisor;
ends_itself(_, _) ->
    false.

await_exits(Pids) -> lists:foreach(fun(Pid) -> ok = await_exit(Pid, infinity) end, Pids).

%% Waiting for the suspension would wait for the end of a dirty NIF, such as the read of a file. The
%% process gets this signal before the request for its links.
suspend(Pid) ->
    try erlang:suspend_process(Pid, [asynchronous]) of _ -> ok
    catch error:_ -> ok % it has exited
    end.

%% The caller may belong to a sandbox that is about to be killed.
start_helper([], _, _) ->
    none;
start_helper(_, Fun, Priority) ->
    try spawn_opt(fun() -> true = group_leader(whereis(init), self()), Fun() end,
                  [{priority, Priority}])
    catch error:system_limit -> ok = Fun(), none
    end.

%% The owners must not see their programs fail.
start_ending_programs(Targets, Spare, GraceMs, Priority) ->
    Spared = maps:from_keys([self() | Spare], true),
    start_helper(Targets, fun() ->
        Leaders = maps:from_keys([Leader || {_, Leader} <- Targets], true),
        {Ports, Owners} = lists:unzip(
            [{Port, Owner} || Port <- quorate_port_programs:ports(),
                              {_, Owner} <- [erlang:port_info(Port, connected)],
                              not is_map_key(Owner, Spared),
                              {_, Leader} <- [process_info(Owner, group_leader)],
                              is_map_key(Leader, Leaders), not is_spared(Port, describe(Owner))]),
        lists:foreach(fun suspend/1, Owners),
        ok = quorate_port_programs:stop(quorate_port_programs:find(Ports), GraceMs),
        kill(Owners)
    end, Priority).

is_spared(Port, #process{dictionary = #{?SPARED_PORT := Port}}) -> true;
is_spared(_, _) -> false.

%% Internals: links

%% A whole level is visited before any of its processes is asked, since that blocks while the
%% process runs native code.
walk(Roots, Visit) ->
    lists:foreach(Visit, Roots),
    walk(Roots, Visit, #work{processes = maps:from_list([{Pid, describe(Pid)} || Pid <- Roots])}).

walk([], _, Work) ->
    Work;
walk(Level, Visit, Before) ->
    {Next, Work} = lists:foldl(fun add_children/2, {[], Before}, Level),
    lists:foreach(Visit, Next),
    walk(Next, Visit, Work).

add_children(Pid, {Next, #work{processes = Found, ports = Ports, exited = Exited} = Work}) ->
    case process_info(Pid, [parent, links, monitors]) of
        [{_, Parent}, {_, Links}, {_, Monitors}] ->
            Own = [Port || Port <- Links, is_port(Port), node(Port) =:= node(),
                           erlang:port_info(Port, connected) =:= {connected, Pid},
                           not is_spared(Port, map_get(Pid, Found))],
            New = [{Link, Process} || Link <- Links, Link =/= Parent, not is_map_key(Link, Found),
                                      Process <- [describe(Link)], is_started_by(Process, Found)]
                ++ attached(Pid, Monitors, Found),
            {[Child || {Child, _} <- New] ++ Next,
             Work#work{processes = maps:merge(Found, maps:from_list(New)), ports = Own ++ Ports}};
        undefined ->
            {Next, Work#work{exited = [Pid | Exited]}}
    end.

attached(Parent, Monitors, Found) ->
    [{Pid, Process} || {process, Pid} <- Monitors, is_pid(Pid), node(Pid) =:= node(),
                       not is_map_key(Pid, Found), process_info(Pid, parent) =:= {parent, Parent},
                       #process{dictionary = #{?ATTACHED := _}} = Process <- [describe(Pid)]].

%% A task of a Task.Supervisor has no `$callers' until it has begun.
is_started_by(none, _) -> false;
is_started_by(#process{kind = server}, _) -> false;
is_started_by(#process{parent = Parent}, Found) when is_map_key(Parent, Found) -> true;
is_started_by(#process{kind = behaviour}, _) -> false;
is_started_by(#process{dictionary = #{'$callers' := [Pid | _]}}, Found) -> is_map_key(Pid, Found);
is_started_by(#process{parent = Parent}, _) -> kind(Parent) =:= task_supervisor.

%% Internals: orphans

orphans_of(Exited, _, Options) when Exited =:= []; map_get(search, Options) =:= false ->
    [];
orphans_of(Exited, Roots, Options) ->
    Marks = case {Options, Roots -- Exited} of
                {#{mark := Mark}, []} -> [{mark, Mark}];
                _ -> []
            end,
    [Pid || Pid <- quorate_orphan_search:find(Marks ++ Exited),
            not maps:get(is_gentle, Options, false) orelse kind(Pid) =:= plain].

%% A process counts as exited if an exit signal from above is on its way to it.
standing(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, [parent, trap_exit]) of
        undefined ->
            exited;
        [_, {_, true}] ->
            case kind(Pid) of
                task_supervisor -> task_supervisor;
                none -> exited;
                _ -> lives
            end;
        [{_, Parent}, _] ->
            case standing(Parent) =:= exited andalso is_linked(Pid, Parent) =/= false of
                true -> exited;
                false -> lives
            end
    end;
standing(_) ->
    lives.

is_linked(Pid, Other) ->
    case process_info(Pid, links) of
        {links, Links} -> lists:member(Other, Links);
        undefined -> exited
    end.

%% Returns the keys under which a process is an orphan. A child that doesn't trap exits keeps its
%% link until the exit signal ends it.
origins(_, none, _) ->
    [];
origins(_, #process{kind = server}, _) ->
    [];
origins(Pid, #process{is_trapping = false, parent = Parent, dictionary = Dictionary}, _) ->
    case is_map_key(?ATTACHED, Dictionary) orelse is_linked(Pid, Parent) =:= true of
        true -> [Parent];
        false -> []
    end;
origins(_, #process{dictionary = Dictionary}, task_supervisor) ->
    callers(Dictionary);
origins(Pid, #process{parent = Parent, dictionary = Dictionary}, exited) ->
    [Parent | pids('$ancestors', Dictionary)] ++ callers(Dictionary) ++ marks(Pid).

%% Asking for the tracer takes a lock of the whole runtime.
marks(Pid) ->
    case process_info(Pid, trace) of
        {trace, 0} -> [];
        _ -> marks_of_traced(Pid)
    end.

marks_of_traced(Pid) ->
    case erlang:trace_info(Pid, tracer) of
        {tracer, Mark} -> [{mark, Mark}];
        undefined -> []
    end.

%% Ends before the first one that is still alive, since that may have only linked to the others.
callers(Dictionary) ->
    lists:takewhile(fun(Pid) -> standing(Pid) =:= exited end, pids('$callers', Dictionary)).

pids(Key, Dictionary) ->
    case Dictionary of
        #{Key := Pids} when length(Pids) >= 0 -> Pids;
        #{} -> []
    end.

is_free_of_tracer() ->
    process_info(self(), trace) =:= {trace, 0}
        orelse erlang:trace_info(self(), tracer) =:= {tracer, []}
        orelse erlang:trace_info(self(), flags) =:= {flags, [set_on_spawn]} % an outer mark
               andalso erlang:trace(self(), false, [all]) =:= 1.

%% Internals: processes

kind(Pid) ->
    case describe(Pid) of
        #process{kind = Kind} -> Kind;
        none -> none
    end.

describe(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, [parent, trap_exit, registered_name, dictionary]) of
        [{_, Parent}, {_, IsTrapping}, {_, Name}, {_, Entries}] ->
            Dictionary = maps:from_list(
                [Entry || {Key, _} = Entry <- Entries, is_atom(Key), is_of_interest(Key)]),
            #process{parent = Parent, is_trapping = IsTrapping, kind = kind(Dictionary, Name),
                     dictionary = Dictionary};
        undefined ->
            none
    end;
describe(_) ->
    none.

is_of_interest(Key) ->
    lists:member(Key, ['$initial_call', '$callers', '$ancestors', ?IDENTITY, ?ATTACHED,
                       ?SPARED_PORT]).

%% Quorate itself is nobody's work, even if a named process has started it.
kind(#{?IDENTITY := _}, _) -> server;
kind(#{}, quorate_sup) -> server;
kind(#{'$initial_call' := {supervisor, 'Elixir.Task.Supervisor', _}}, _) -> task_supervisor;
kind(#{'$initial_call' := {supervisor, _, _}}, _) -> behaviour;
kind(#{'$initial_call' := {_, init, 1}}, _) -> behaviour;
kind(#{}, []) -> plain;
kind(#{}, _) -> registered.
