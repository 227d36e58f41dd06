%% SPDX-License-Identifier: Apache-2.0
%% Starts nodes with default settings, and reads what they and their members have used so far.
%% The node that runs this module is not distributed, so it adds no messages.
-module(calls_kit).
-export([start/3, start/4, cluster/3, cluster/4, connect/2, call/4, until/2, stop/1, leader/1,
         sample/1, minus/2, metrics/1, process/1, member_pid/1, dir/1]).
-export([received/0]).

dir(#{name := Name}) -> filename:join(os:getenv("BENCH_DIR"), Name).

%% Settings: of the member, or `local' or {existing, Members} for a node without one.
start(I, Settings, Ebin) -> start(I, Settings, Ebin, fun(Node) -> Node end).

%% Booted gets and returns the node before the application starts.
start(I, Settings, Ebin, Booted) ->
    Name = "n" ++ integer_to_list(I),
    Log = #{config => #{file => dir(#{name => Name}) ++ ".log"}},
    Host = host(integer_to_list(I), os:getenv("BENCH_WIRE")),
    {ok, Peer, Node} = peer:start(
        Host#{name => Name, longnames => true, connection => standard_io, wait_boot => 60000,
              args => ["-setcookie", os:getenv("BENCH_COOKIE"), "-start_epmd", "false",
                       "-kernel", "logger", text([{handler, default, logger_std_h, Log}]),
                       "-pa", os:getenv("BENCH_DIR"),
                       "-pa", Ebin]}),
    Port = list_to_integer(os:getenv("BENCH_HTTP", "24500")) + I,
    N = Booted(#{name => Name, peer => Peer, node => Node, http => Port,
                 os_pid => peer:call(Peer, os, getpid, [])}),
    Env = case Settings of
              local ->
                  [{member, local}, {data_dir, temporary}];
              {existing, _} ->
                  [{member, Settings}, {ownership_journal, #{dir => dir(N)}}];
              #{} ->
                  Http = "127.0.0.1:" ++ integer_to_list(Port),
                  [{data_dir, dir(N)}, {settings, Settings#{http_listen => Http}}]
          end,
    ok = call(N, application, set_env, [[{quorate, Env}], [{persistent, true}]]),
    {ok, _} = call(N, application, ensure_all_started, [quorate]),
    N.

%% The loopback, or a network namespace and a disk of ../trips.
host(_, false) ->
    #{host => "127.0.0.1", exec => os:find_executable("erl")};
host(Digit, Wire) ->
    #{host => "10.77.0." ++ Digit,
      exec => {os:find_executable("nsenter"),
               ["--net=/proc/" ++ Wire ++ "/fd/10" ++ Digit, os:find_executable("erl")]},
      env => [{"LD_PRELOAD", os:getenv("BENCH_PRELOAD")}, {"BENCH_NODE", Digit}]}.

%% Returns when three members vote (or the only one), and all nodes take work.
cluster(Numbers, Settings, Ebin) -> cluster(Numbers, Settings, Ebin, fun(Node) -> Node end).

cluster(Numbers, Settings, Ebin, Booted) ->
    Count = length(Numbers),
    [First | Rest] = All = [start(I, Settings#{replace_well_ms => 500}, Ebin, Booted)
                            || I <- Numbers],
    [connect(N, First) || N <- Rest],
    Ready = fun(N) ->
                    length([x || #{standing := voter} <- call(N, quorate, members, [])])
                        =:= min(Count, 3) andalso
                    length([x || #{serves := all} <- call(N, quorate, workers, [])]) =:= Count
            end,
    ok = until(fun() -> lists:all(Ready, All) end, 60000),
    All.

connect(N, #{node := To}) -> true = call(N, net_kernel, connect_node, [To]).

call(#{peer := Peer}, M, F, A) -> peer:call(Peer, M, F, A, 300000).

until(Fun, Ms) -> until_at(Fun, erlang:monotonic_time(millisecond) + Ms).

until_at(Fun, End) ->
    case (catch Fun()) =:= true of
        true -> ok;
        false ->
            case erlang:monotonic_time(millisecond) < End of
                true -> timer:sleep(200), until_at(Fun, End);
                false -> late
            end
    end.

%% Without handing sandboxes over. A member ends with its node.
stop(Nodes) -> [catch peer:stop(Peer) || #{peer := Peer} <- Nodes], ok.

leader(Nodes) -> hd([N || N <- Nodes, maps:get(log_is_leader, metrics(N)) == 1]).

member_pid(N) ->
    {ok, Text} = file:read_file(filename:join(dir(N), "lock")),
    binary_to_list(string:trim(Text)).

metrics(#{http := Port}) ->
    {ok, S} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary, {active, false}], 5000),
    ok = gen_tcp:send(S, "GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"),
    maps:from_list([{binary_to_atom(Key), number(Value)}
                    || <<"quorate_", Line/binary>>
                           <- binary:split(read(S, <<>>), <<"\n">>, [global]),
                       [Key, Value] <- [binary:split(Line, <<" ">>)],
                       binary:match(Key, <<"{">>) =:= nomatch]).

read(S, Got) ->
    case gen_tcp:recv(S, 0, 10000) of
        {ok, More} -> read(S, <<Got/binary, More/binary>>);
        {error, _} -> gen_tcp:close(S), Got
    end.

number(Text) ->
    try binary_to_integer(Text) catch _:_ -> try binary_to_float(Text) catch _:_ -> 0 end end.

%% Processor time (us) and times put on a CPU, of all threads; bytes written; resident bytes.
process(Pid) ->
    Rows = [[binary_to_integer(F) || F <- string:lexemes(Text, " \n")]
            || File <- filelib:wildcard("/proc/" ++ Pid ++ "/task/*/schedstat"),
               {ok, Text} <- [file:read_file(File)]],
    #{cpu => lists:sum([Ns || [Ns, _, _] <- Rows]) / 1000,
      wakeups => lists:sum([Runs || [_, _, Runs] <- Rows]),
      written => field(Pid, "io", "\nwrite_bytes:\\s+(\\d+)"),
      resident => 1024 * field(Pid, "status", "VmRSS:\\s+(\\d+)")}.

field(Pid, File, Pattern) ->
    {ok, Text} = file:read_file("/proc/" ++ Pid ++ "/" ++ File),
    {match, [Digits]} = re:run(Text, Pattern, [{capture, [1], binary}]),
    binary_to_integer(Digits).

%% Messages that this node has received from other nodes and from members.
received() ->
    lists:sum([In || {_, Port} <- erlang:system_info(dist_ctrl), is_port(Port),
                     {ok, [{_, In}]} <- [inet:getstat(Port, [recv_cnt])]]).

%% Counters of a whole cluster. Give the leader first.
sample(Nodes) ->
    Beams = [process(Pid) || #{os_pid := Pid} <- Nodes],
    [Leader | _] = Members = [maps:merge(process(member_pid(N)), metrics(N)) || N <- Nodes],
    Sum = fun(Key, Rows) -> lists:sum([maps:get(Key, Row, 0) || Row <- Rows]) end,
    #{us => erlang:monotonic_time(microsecond),
      beam_cpu => Sum(cpu, Beams), member_cpu => Sum(cpu, Members),
      leader_cpu => Sum(cpu, [Leader]),
      beam_wakeups => Sum(wakeups, Beams), member_wakeups => Sum(wakeups, Members),
      messages => Sum(links_frames_received_total, Members)
                  + lists:sum([call(N, ?MODULE, received, []) || N <- Nodes]),
      reductions => lists:sum([element(1, call(N, erlang, statistics, [reductions]))
                               || N <- Nodes]),
      leader_messages => Sum(links_frames_received_total, [Leader]),
      sent => Sum(links_sent_bytes_total, Members),
      entries => Sum(log_last_index, [Leader]),
      flushes => Sum(log_flush_duration_seconds_count, Members)
                 + Sum(states_flush_duration_seconds_count, Members),
      written => Sum(written, Members ++ Beams)}.

minus(After, Before) -> maps:map(fun(Key, Value) -> Value - maps:get(Key, Before) end, After).

text(Term) -> lists:flatten(io_lib:format("~0p", [Term])).
