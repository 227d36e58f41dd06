%% SPDX-License-Identifier: Apache-2.0
%% A cluster with many sleeping servers, for keys_bench. It is filled as by a restore.
-module(keys_cluster).
-export([new/3, start/3, node/2, delete/1, delete_node/1, kill/1, fill/2, key/1, ask/2, sleep/1]).
-export([fill/3, take/1]).
-export([cpu/1, members_cpu/1, heap/1, sum/2, settle/1, await/1, command/2, run/2, path/1]).

-define(CALL_MS, 120000).
-define(PAGE, 500).
-define(LANES, 8).

%% The nodes have the numbers from First on.
new(First, Members, Store) ->
    Database = [test_postgres:new(os:getenv("BENCH_TOP"), path(["postgres", First]),
                                  #{settings => ["shared_buffers=1GB", "max_wal_size=2GB"]})
                || Store =:= postgres],
    start(First, Members, #{database => Database, store => Store}).

start(First, Members, Cluster) ->
    Nodes = calls_kit:cluster(lists:seq(First, First + Members - 1), settings(Cluster), ebin()),
    Leader = calls_kit:leader(Nodes),
    await(fun() -> calls_kit:call(Leader, quorate, pause_moves, [3600000]) =:= ok end),
    Cluster#{nodes => [Leader | Nodes -- [Leader]]}.

node(Number, Cluster) -> calls_kit:start(Number, settings(Cluster), ebin()).

settings(#{database := Database}) ->
    [os:putenv(Name, Value) || Server <- Database, {Name, Value} <- test_postgres:env(Server)],
    #{lease_profile => patient, log_level => warn, replace_well_ms => 500,
      state_map_size => "1TiB"}.

ebin() -> os:getenv("QUORATE_EBIN").
path(Parts) -> filename:join(os:getenv("BENCH_DIR"), lists:concat(Parts)).

delete(#{nodes := Nodes, database := Database}) ->
    lists:foreach(fun delete_node/1, Nodes),
    lists:foreach(fun test_postgres:kill/1, Database),
    [ok = file:del_dir_r(Dir) || #{dir := Dir} <- Database],
    ok.

delete_node(Node) ->
    kill(Node),
    ok = file:del_dir_r(calls_kit:dir(Node)).

kill(#{os_pid := Pid} = Node) ->
    _ = os:cmd(["kill -KILL ", Pid, " ", calls_kit:member_pid(Node)]),
    timer:sleep(500).

%% Of one length. New keys fit between them.
key(I) -> integer_to_binary(1000000000 + I).

server(Key) -> {list_to_atom(os:getenv("BENCH_SERVER", "servers_counter")), Key}.

ask(Key, Request) ->
    {ok, Reply} = quorate_server:call(server(Key), Request, #{timeout => ?CALL_MS}),
    Reply.

sleep(Key) ->
    Ref = monitor(process, ask(Key, sleep)),
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% Imports the keys 1 to Count, each with the count 1 and other bytes.
fill(Cluster, Count) ->
    fill(Cluster, Count, fun() ->
        Template = template(),
        fun(I) -> sandbox(Template, I) end
    end).

%% Prepare runs on a node, and returns a function from a number to the blocks of a sandbox.
fill(#{nodes := [#{peer := Peer} | _]}, Count, Prepare) ->
    peer:call(Peer, erlang, apply, [fun() ->
        Sandbox = Prepare(),
        ok = backups(begin_restore, #{run => 1, name => <<"fill">>, epoch => 1}),
        servers_load:callers(?LANES, {1, 1}, (Count - 1) div ?PAGE + 1, fun(Page) ->
            Numbers = lists:seq((Page - 1) * ?PAGE + 1, min(Count, Page * ?PAGE)),
            Bytes = iolist_to_binary(lists:map(Sandbox, Numbers)),
            ok = backups(import_page, #{run => 1, bytes => Bytes})
        end),
        ok = backups(end_restore, #{run => 1, sandboxes => Count})
    end, []], infinity).

sandbox({Record, [Before, After]}, I) ->
    [lists:join(key(I), Record), Before, <<I:64>>, After].

%% The blocks of a sleeping server: its record, cut at its key, and its state, cut in its data.
template() ->
    1 = ask(key(0), add),
    sleep(key(0)),
    {Record, State} = take(quorate_server:id(server(key(0)))),
    {At, Size} = binary:match(State, <<109, 256:32>>),
    <<Before:(At + Size)/binary, _:64, After/binary>> = State,
    {binary:split(Record, key(0), [global]), [<<(byte_size(State)):32, Before/binary>>, After]}.

%% Deletes the only sandbox once it sleeps, and returns the block of its record, and its state.
take(Id) ->
    await(fun() -> maps:get(status, element(2, quorate:sandbox(Id))) =:= sleeping end),
    {ok, <<_:32, 1, Birth:64, _/binary>> = Record} = backups(list_sandboxes, #{}),
    {ok, _, _, _, State} = backups(export, #{id => Id, birth => Birth}),
    ok = quorate:stop_sandbox(Id),
    {Record, State}.

backups(Function, Options) ->
    [Member | _] = quorate_node_table:members(),
    Args = [Options#{timeout => ?CALL_MS}],
    case quorate_call:at(Member, backup_manager, Function, Args, ?CALL_MS) of
        {error, Why} when Why =:= busy; Why =:= no_quorum; Why =:= store_unavailable ->
            timer:sleep(50),
            backups(Function, Options);
        Answer ->
            Answer
    end.

%% CPU seconds of all processes; without the Erlang nodes.
cpu(#{nodes := Nodes} = Cluster) ->
    members_cpu(Cluster) + lists:sum([process_cpu(Pid) || #{os_pid := Pid} <- Nodes]).

members_cpu(#{nodes := Nodes, database := Database}) ->
    Pids = [calls_kit:member_pid(Node) || Node <- Nodes] ++ lists:flatmap(fun backends/1, Database),
    lists:sum([process_cpu(Pid) || Pid <- Pids]) + lists:sum([ended_cpu(S) || S <- Database]).

process_cpu(Pid) ->
    lists:sum([binary_to_integer(hd(binary:split(Text, <<" ">>))) / 1.0e9
               || File <- filelib:wildcard("/proc/" ++ Pid ++ "/task/*/schedstat"),
                  {ok, Text} <- [file:read_file(File)]]).

backends(Server) ->
    string:lexemes(os:cmd(lists:concat(["ps -o pid= --ppid ", test_postgres:os_pid(Server)])),
                   " \n").

ended_cpu(Server) ->
    {ok, Text} = file:read_file(lists:concat(["/proc/", test_postgres:os_pid(Server), "/stat"])),
    lists:sum([binary_to_integer(N) || N <- lists:sublist(string:lexemes(Text, " "), 16, 2)]) / 100.

%% The largest of the members, in MB.
heap(#{nodes := Nodes}) ->
    lists:max([begin
                   {ok, Text} = file:read_file(["/proc/", calls_kit:member_pid(Node), "/status"]),
                   {match, [Kib]} = re:run(Text, "RssAnon:\\s+(\\d+)", [{capture, [1], binary}]),
                   binary_to_integer(Kib) * 1024 div 1000000
               end || Node <- Nodes]).

sum(Metric, #{nodes := Nodes}) ->
    lists:sum([maps:get(Metric, calls_kit:metrics(Node)) || Node <- Nodes]).

%% Waits until nothing is evicted or repaired any more, and up to 30 s for idle members.
settle(Cluster) ->
    settle(Cluster#{database := []}, 30).

settle(#{nodes := Nodes} = Cluster, Left) ->
    {Evicted, Cpu} = {sum(sandboxes_evicted, Cluster), members_cpu(Cluster)},
    timer:sleep(1000),
    IsIdle = members_cpu(Cluster) - Cpu < 0.05 * length(Nodes),
    case [sum(Metric, Cluster) || Metric <- [sandboxes_evicted, states_waiting, states_moving]] of
        [Evicted, 0, 0] when IsIdle -> ok;
        [Evicted, 0, 0] when Left =:= 0 -> io:format("  (the members are still busy)~n");
        [Evicted, 0, 0] -> settle(Cluster, Left - 1);
        _ -> settle(Cluster, Left)
    end.

await(Condition) -> ok = calls_kit:until(Condition, 3600000).

%% Runs `quorate'. Returns its output, its CPU seconds, and its peak memory in MB.
command(#{nodes := [#{name := Name} | _]}, Words) ->
    Target = [Word || lists:nth(2, Words) =/= "verify",
                      Word <- ["--target", "quorate-" ++ Name ++ "@127.0.0.1",
                               "--cookie-file", path(["cookie"])]],
    run(Words ++ Target ++ ["-o", "json"], "VmHWM").

%% The memory is the highest value of that field in /proc/PID/status.
run(Words, Field) ->
    Program = filename:join([ebin(), "..", "priv", "quorate"]),
    Port = open_port({spawn_executable, os:find_executable("bash")},
                     [{args, ["-c", "\"$@\" & echo $!; wait $! && LC_ALL=C times", "bash", Program]
                             ++ Words},
                      {line, 65536}, exit_status]),
    {[Times, _ | Lines], Peak} =
        receive {Port, {data, {eol, Pid}}} -> output(Port, {Pid, Field}, [], 0) end,
    {ok, [M1, S1, M2, S2], _} = io_lib:fread("~dm~fs ~dm~fs", Times),
    {lists:append(lists:reverse(Lines)), 60 * (M1 + M2) + S1 + S2, Peak * 1024 div 1000000}.

output(Port, {Pid, Field} = Memory, Lines, Peak) ->
    receive
        {Port, {data, {_, Line}}} -> output(Port, Memory, [Line | Lines], Peak);
        {Port, {exit_status, Status}} -> {0, _} = {Status, Lines}, {Lines, Peak}
    after 50 ->
        Now = [binary_to_integer(Kib)
               || {ok, Text} <- [file:read_file(["/proc/", Pid, "/status"])],
                  {match, [Kib]} <- [re:run(Text, Field ++ ":\\s+(\\d+)",
                                            [{capture, [1], binary}])]],
        output(Port, Memory, Lines, lists:max([Peak | Now]))
    end.
