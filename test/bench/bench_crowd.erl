%% SPDX-License-Identifier: Apache-2.0
%% Workers with very many sandboxes or processes: the cost of a stop, the cost of idle sandboxes,
%% fencing, and final checkpoints. The crowd suites are shorter. QUORATE_BENCH_ROWS selects some of
%% the rows, and QUORATE_BENCH_SANDBOXES replaces their numbers of sandboxes.
-module(bench_crowd).

-export([measure/1]).

-define(WAIT_MS, 600000).
-define(ROWS, "stop idle servers cut majority shutdown").
-define(STOPS, 200).
-define(CROWD, 50000).
%% The period in which idle sandboxes are polled.
-define(INTERVAL_MS, 20000).
%% Nobody kills or halts the worker, as on a host without a member.
-define(UNWATCHED, ["--on-hung-worker", "report"]).
-define(MANY_PROCESSES, ["+P", "1000000"]).

-spec measure(map()) -> ok.
measure(State) ->
    io:format("~nlarge workers~n"),
    lists:foreach(fun(Row) -> row(Row, State) end,
                  string:lexemes(os:getenv("QUORATE_BENCH_ROWS", ?ROWS), " ,")).

row("stop", State) -> with_worker(State, 1, [], [], fun stop/2);
row("idle", State) -> with_worker(State, 1, ?UNWATCHED, ?MANY_PROCESSES, fun idle/2);
row("servers", State) -> with_worker(State, 1, [], ?MANY_PROCESSES, fun servers/2);
row("majority", State) -> with_worker(State, 3, [], [], fun majority/2);
row("shutdown", State) -> with_worker(State, 3, [], [], fun shutdown/2);
row("cut", State) -> with_worker(State, 1, ?UNWATCHED, [], fun cut/2).

count(Default) ->
    list_to_integer(os:getenv("QUORATE_BENCH_SANDBOXES", integer_to_list(Default))).

%% The CPU time of the worker and its member, by rounds without and with the other processes.
stop(#{members := [{_, MemberPid}]}, {Node, OsPid}) ->
    Cost = fun() ->
        ok = call(Node, test_crowd, create, ["s", ?STOPS, #{}]),
        Before = cpu_us([MemberPid, OsPid]),
        ok = call(Node, test_crowd, stop, ["s", ?STOPS]),
        (cpu_us([MemberPid, OsPid]) - Before) / ?STOPS
    end,
    Alone = [Cost() || _ <- lists:seq(1, quorate_bench:rounds())],
    _ = call(Node, test_crowd, spawn_idle, [?CROWD]),
    Crowded = [Cost() || _ <- Alone],
    io:format("CPU time of a stop, us: ~s alone, ~s beside ~b processes; ratio ~s (target 1.5)~n",
              [spread("~.1f", Alone), spread("~.1f", Crowded), ?CROWD,
               spread("~.2f", lists:zipwith(fun erlang:'/'/2, Crowded, Alone))]).

spread(Format, Values) ->
    io_lib:format(lists:concat([Format, " (", Format, " to ", Format, ")"]),
                  [quorate_bench:median(Values), lists:min(Values), lists:max(Values)]).

%% After the first checkpoints, which write the states. Then this worker is cut off too.
idle(Cluster, {Node, _} = Worker) ->
    Count = count(100000),
    Empty = call(Node, erlang, memory, [total]),
    ok = call(Node, test_crowd, create, ["s", Count, #{checkpoint => #{}, sleep_after => 3600000}]),
    _ = test_cluster:await("the first checkpoints", fun() ->
        timer:sleep(2000),
        length(call(Node, quorate_idle_monitor, saved, [])) =:= Count
    end, ?WAIT_MS),
    ok = idle_cost("sandboxes", Count, Empty, Worker),
    cut(Count, Cluster, Worker).

%% After they have hibernated.
servers(_, {Node, _} = Worker) ->
    Count = count(100000),
    Empty = call(Node, erlang, memory, [total]),
    ok = call(Node, bench_idle_server, create, [Count]),
    timer:sleep(?INTERVAL_MS),
    idle_cost("servers", Count, Empty, Worker).

idle_cost(What, Count, Empty, {Node, OsPid}) ->
    Percents = [begin
                    Before = cpu_us([OsPid]),
                    timer:sleep(?INTERVAL_MS),
                    (cpu_us([OsPid]) - Before) / (10 * ?INTERVAL_MS)
                end || _ <- [1, 2, 3]],
    io:format("~b idle ~s: ~s % of a core (target 3), ~b bytes each (target 8,192)~n",
              [Count, What, spread("~.1f", Percents),
               (call(Node, erlang, memory, [total]) - Empty) div Count]).

cut(Cluster, {Node, _} = Worker) ->
    Count = count(30000),
    ok = call(Node, test_crowd, create, ["s", Count, #{}]),
    cut(Count, Cluster, Worker).

cut(Count, #{state := #{work := Work}, members := Members} = Cluster, {Node, _}) ->
    File = filename:join(Work, "writes" ++ unique()),
    {ok, _} = call(Node, quorate, create_sandbox, [w, test_crowd:writer(File), #{priority => 9}]),
    ok = call(Node, quorate, pause_moves, [?WAIT_MS]),
    Extension = extension(Node),
    {_, NextPid} = worker(Cluster, ["-quorate", "capacity", "#{sandboxes=>1}"]),
    Took = fenced(Node, fun() -> call(Node, test_crowd, cut, [[M || {M, _} <- Members]]) end),
    _ = test_cluster:await("the next owner", fun() -> length(test_crowd:epochs(File)) =:= 2 end,
                           ?WAIT_MS),
    ok = test_cluster:kill(NextPid),
    Overlap = test_crowd:overlap(File),
    io:format("~b sandboxes cut off: two owners for ~b ms (target 0); all killed ~b ms after the "
              "cut, the next owner ~b ms after the last write; budget extended by ~b ms~n",
              [Count, max(0, Overlap), Took, -Overlap, Extension]),
    Overlap < 0 orelse throw({failed, "two owners"}).

majority(#{members := [_ | Others]}, {Node, OsPid}) ->
    Count = count(50000),
    ok = call(Node, test_crowd, create, ["s", Count, #{}]),
    Extension = extension(Node),
    Took = fenced(Node, fun() -> [test_cluster:kill(Pid) || {_, Pid} <- Others] end),
    timer:sleep(Extension + 2000),
    test_cluster:is_running(OsPid) orelse throw({failed, "the worker was killed"}),
    io:format("majority lost with ~b sandboxes: the application survives; all killed after ~b ms; "
              "budget extended by ~b ms~n", [Count, Took, Extension]).

%% No sandbox has a saved state before the stop.
shutdown(#{members := [{Member, _} | _]}, {Node, _}) ->
    Count = count(30000),
    ok = call(Node, test_crowd, create, ["s", Count, #{checkpoint => #{interval => 3600000}}]),
    {Us, ok} = timer:tc(fun() -> call(Node, application, stop, [quorate]) end),
    Requests = fun(First) ->
        [erpc:send_request(Member, state_replicator, recover_state, [lists:concat([s, N])])
         || N <- lists:seq(First, min(Count, First + 99))]
    end,
    Saved = [ok || First <- lists:seq(1, Count, 100), Request <- Requests(First),
                   {ok, 0, _} <- [erpc:receive_response(Request, ?WAIT_MS)]],
    io:format("a worker with ~b sandboxes stops: ~b final checkpoints in ~b ms~n",
              [Count, length(Saved), Us div 1000]).

%% The time from a fault until the agent has removed the sandboxes; it includes the lease.
fenced(Node, Fault) ->
    {Us, _} = timer:tc(fun() ->
        _ = Fault(),
        test_cluster:await("fencing", fun() ->
            call(Node, quorate_node_table, child, [s1]) =:= error
        end, ?WAIT_MS)
    end),
    Us div 1000.

extension(Node) ->
    hd([Ms || #{name := Name, stop_extension_ms := Ms} <- call(Node, quorate, workers, []),
              Name =:= Node]).

%% The cluster

with_worker(State, MemberCount, Arguments, Flags, Fun) ->
    Names = [lists:concat(["q", N, "x", unique()]) || N <- lists:seq(1, MemberCount)],
    Members = test_cluster:start_members(State#{member_arguments => Arguments}, Names),
    Cluster = #{state => State, members => Members},
    {_, OsPid} = Worker = worker(Cluster, Flags),
    _ = Fun(Cluster, Worker),
    lists:foreach(fun test_cluster:kill/1, [OsPid | [Pid || {_, Pid} <- Members]]).

worker(#{state := State, members := Members}, Flags) ->
    Setting = io_lib:format("~0p", [{existing, [Member || {Member, _} <- Members]}]),
    {Node, _} = Worker =
        test_cluster:start_erl(State, "w" ++ unique(), ["-quorate", "member", Setting | Flags],
                               "{ok, _} = application:ensure_all_started(quorate)."),
    _ = test_cluster:await("a worker to be attached", fun() ->
        try [Row || #{name := Name, up := true} = Row <- call(Node, quorate, workers, []),
                    Name =:= Node] =/= []
        catch _:_ -> false
        end
    end, ?WAIT_MS),
    Worker.

unique() -> integer_to_list(erlang:unique_integer([positive])).

call(Node, M, F, A) -> erpc:call(Node, M, F, A, ?WAIT_MS).

%% Of all threads, more exactly than the ticks of /proc/PID/stat.
cpu_us(OsPids) ->
    lists:sum([binary_to_integer(hd(binary:split(Text, <<" ">>))) div 1000
               || OsPid <- OsPids,
                  File <- filelib:wildcard(lists:concat(["/proc/", OsPid, "/task/*/schedstat"])),
                  {ok, Text} <- [file:read_file(File)]]).
