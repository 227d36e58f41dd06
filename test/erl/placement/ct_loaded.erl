%% SPDX-License-Identifier: Apache-2.0
%% Clusters whose workers seem to have hosts of their own: each reads its own /proc/stat, in which
%% the host is idle, and its own /proc/meminfo. CPU quotas and memory limits are real.
-module(ct_loaded).

-export([is_possible/0, start/2, stop/2, worker/3, put_memory/2, put_busy/2]).
-export([servers/3, use/3, ask/3, owners/1, epochs/1, counts/1, loads/1]).

-spec is_possible() -> boolean().
is_possible() -> os:cmd("unshare --mount true 2>&1") =:= "".

%% One member with these arguments.
start(Name, Args) ->
    Context = quorate_ct:start(Name),
    [Member] = quorate_ct:members(Context, ["q1"], ["--rebalance", "checkpoint" | Args]),
    #{context => Context, member => Member}.

stop(#{context := Context}, Config) ->
    quorate_ct:stop(Context, proplists:get_value(priv_dir, Config)).

%% `memory': the percentage of 1,000 MiB in use. `cpu': `real' for this machine's, or `busy'.
%% `group': a control group.
worker(#{context := #{work := Work} = Context, member := Member} = Cluster, Name, Options) ->
    Files = #{stat => filename:join(Work, Name ++ ".stat"),
              meminfo => filename:join(Work, Name ++ ".meminfo")},
    ok = put_memory(Files, maps:get(memory, Options, 20)),
    ok = put_ticks(Files, 0),
    Cpu = maps:get(cpu, Options, idle),
    Mounts = [["mount --bind '", Path, "' /proc/", atom_to_list(File), " && "]
              || {File, Path} <- maps:to_list(Files), {File, Cpu} =/= {stat, real}],
    Prefix = ["unshare", "--mount", "sh", "-c", lists:flatten([Mounts, "exec \"$@\""]), "sh"],
    Args = ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"],
    Peer = maps:merge(quorate_ct:node(Context, Name, #{prefix => Prefix, args => Args}), Files),
    [ok = test_cgroup:enter(Group, map_get(os_pid, Peer)) || #{group := Group} <- [Options]],
    ok = put_busy(Peer, Cpu =:= busy),
    _ = quorate_ct:attach(Peer, [Member], #{}),
    _ = quorate_ct:await_worker(Peer, Member, Peer),
    Peer#{cluster => Cluster}.

put_memory(#{meminfo := Path}, Percent) ->
    overwrite(Path, "MemTotal: 1024000 kB\nMemAvailable: ~20b kB\n", 10240 * (100 - Percent)).

%% Whether all CPUs of the worker's host are in use.
put_busy(Worker, IsBusy) ->
    quorate_ct:on(Worker, fun() ->
        _ = [exit(Pid, kill) || Pid <- [whereis(?MODULE)], is_pid(Pid)],
        _ = [register(?MODULE, spawn(fun() -> keep_busy(Worker, 1) end)) || IsBusy],
        ok
    end).

keep_busy(Worker, Ticks) ->
    ok = put_ticks(Worker, Ticks),
    receive after 50 -> keep_busy(Worker, Ticks + 1) end.

put_ticks(#{stat := Path}, Ticks) -> overwrite(Path, "cpu ~20b 0 0 0 0 0 0 0\n", Ticks).

%% A reader never sees an empty file.
overwrite(Path, Format, Number) -> file:write_file(Path, io_lib:format(Format, [Number]), [read]).

%% Starts idle servers on a worker, and returns them.
servers(#{node := Node} = Worker, Prefix, Count) ->
    Start = fun(Server) ->
        {ok, _} = quorate_server:call(Server, node, 30000),
        {ok, _} = quorate:move_sandbox(quorate_server:id(Server), Node, #{timeout => 30000}),
        Server
    end,
    [quorate_ct:on(Worker, fun() -> Start({ct_busy, list_to_binary(lists:concat([Prefix, N]))}) end)
     || N <- lists:seq(1, Count)].

%% Returns the ids of the servers.
use(Worker, Servers, Load) ->
    [begin
         {ok, ok} = quorate_ct:call(Worker, quorate_server, call, [Server, {use, Load}, 30000]),
         quorate_ct:call(Worker, quorate_server, id, [Server])
     end || Server <- Servers].

ask(Worker, Function, Args) -> quorate_ct:call(Worker, quorate, Function, Args).

owners(Worker) ->
    maps:from_list([{Id, Node} || #{id := Id, worker := Node} <- ask(Worker, sandboxes, [])]).

epochs(Worker) ->
    maps:from_list([{Id, Epoch} || #{id := Id, epoch := Epoch} <- ask(Worker, sandboxes, [])]).

counts(Workers) -> [Count || #{sandboxes := Count} <- rows(Workers)].

%% CPU plus memory, in percent.
loads(Workers) -> [Cpu + Memory || #{load := #{cpu := Cpu, memory := Memory}} <- rows(Workers)].

rows(Workers) ->
    Rows = ask(lists:last(Workers), workers, []),
    [Row || #{node := Node} <- Workers, #{name := Name} = Row <- Rows, Name =:= Node].
