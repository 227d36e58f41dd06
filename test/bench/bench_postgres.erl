%% SPDX-License-Identifier: Apache-2.0
%% Writes of 4 KiB with states in PostgreSQL, beside plain libpq on the same server
%% (upsert_bench.c), and beside states on the members. Then what a stored state costs.
-module(bench_postgres).

-export([measure/1]).
%% Runs on the nodes.
-export([writer/1]).

-define(CALLERS, 64).
-define(SIZE, 4096).
%% PostgreSQL's defaults, where the servers of tests have others. Each measurement begins after a
%% vacuum, so autovacuum would only disturb one of them.
-define(SETTINGS, ["shared_buffers=128MB", "min_wal_size=80MB", "max_wal_size=1GB",
                   "autovacuum=off"]).

-spec measure(map()) -> ok.
measure(#{work := Work} = State) ->
    Server = start_server(filename:join(Work, "postgres")),
    _ = [os:putenv(Name, Value) || {Name, Value} <- test_postgres:env(Server)],
    Members = test_cluster:start_members(State, ["q1", "q2", "q3"]),
    Started = [start_node(State, I, Member) || {I, {Member, _}} <- lists:enumerate(Members)],
    [First | _] = Nodes = [Node || {Node, _} <- Started],
    true = test_cluster:await("the cluster", fun() -> is_whole(Nodes) end, 30000),
    ok = erpc:call(First, quorate, pause_moves, [3600000]),
    Contenders = [{postgres, "PostgreSQL, callers on one node", callers(postgres, [First])},
                  {spread, "PostgreSQL, callers on three nodes", callers(postgres, Nodes)},
                  {members, "members, callers on one node", callers(members, [First])},
                  {batched, "libpq, 1 connection, 64 rows", upserts(1, ?CALLERS)},
                  {halves, "libpq, 2 connections, 32 rows", upserts(2, ?CALLERS div 2)},
                  {single, "libpq, 10 connections, 1 row", upserts(10, 1)}],
    Pids = #{members => [Pid || {_, Pid} <- Members], nodes => [Pid || {_, Pid} <- Started]},
    %% The first round only opens the connections, and makes the server create its WAL files.
    [_ | Rounds] = [maps:from_list([{Key, run(Server, Pids, Run)} || {Key, _, Run} <- Contenders])
                    || _ <- lists:seq(0, quorate_bench:rounds())],
    table(Contenders, Rounds),
    stored(Server, First),
    test_postgres:kill(Server).

%% The table of the plain upserts is stored like quorate.states, which is faster than the default.
start_server(Dir) ->
    Top = os:getenv("QUORATE_TOP"),
    Created = test_postgres:new(Top, Dir),
    ok = test_postgres:stop(Created),
    ok = test_net:shell([["{ ", Top, "/test/lib/postgres.sh as ", Dir,
                          " pg_resetwal --wal-segsize=16 ", Dir, " >/dev/null; }"]]),
    Server = test_postgres:start(Created#{settings => ?SETTINGS}),
    {ok, _} = test_postgres:sql(Server, "SET ROLE quorate; "
                                "CREATE TABLE plain (id bytea PRIMARY KEY, value bytea NOT NULL) "
                                "WITH (fillfactor = 70, toast_tuple_target = 8160); "
                                "ALTER TABLE plain ALTER value SET STORAGE EXTERNAL"),
    Server.

start_node(State, I, Member) ->
    test_cluster:start_erl(State, "w" ++ integer_to_list(I),
                           ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none", "-quorate",
                            "member", io_lib:format("~0p", [{existing, [Member]}])],
                           "{ok, _} = application:ensure_all_started(quorate).").

is_whole([First | _] = Nodes) ->
    case rpc:call(First, quorate, workers, []) of
        Workers when is_list(Workers) -> length([up || #{up := true} <- Workers]) =:= length(Nodes);
        _ -> false
    end.

%% --- The contenders: each returns its writes a second ---------------------------------------

%% Each caller writes the state of a sandbox that runs on the caller's node.
callers(Store, Nodes) ->
    Each = ?CALLERS div length(Nodes),
    Own = [[sandbox(Node, Store) || _ <- lists:seq(1, Each)] || Node <- Nodes],
    Work = fun(I) -> {apply, ?MODULE, writer, lists:nth(I, Own)} end,
    fun() -> maps:get(rate, quorate_bench:measure_all(Nodes, ?CALLERS, Work)) end.

sandbox(Node, Store) ->
    {Id, _} = create(Node, Store),
    {ok, #{epoch := Epoch, worker := Node}} = erpc:call(Node, quorate, move_sandbox, [Id, Node]),
    {Id, Epoch}.

create(Node, Store) ->
    Id = integer_to_binary(erlang:unique_integer([positive])),
    Spec = #{id => s, start => {bench_sandbox, start_link, []}},
    {ok, #{epoch := Epoch}} =
        erpc:call(Node, quorate, create_sandbox, [Id, Spec, #{store => Store, timeout => 30000}]),
    {Id, Epoch}.

-spec writer([{binary(), pos_integer()}]) -> fun(() -> {ok, map()}).
writer(Sandboxes) ->
    {Id, Epoch} = bench_server:take(Sandboxes),
    _ = bench_server:next_value(?SIZE),
    fun() -> {ok, _} = quorate:replicate_state(Id, Epoch, bench_server:next_value(?SIZE)) end.

upserts(Connections, Rows) ->
    Command = io_lib:format("~ts/upsert_bench ~b ~b ~b", [os:getenv("QUORATE_BENCH_PROGRAMS"),
                                                          Connections, Rows, quorate_bench:ms()]),
    fun() -> list_to_integer(string:trim(os:cmd(Command))) end.

%% --- Rounds ---------------------------------------------------------------------------------

%% All but the rate is for one write.
run(Server, Pids, Run) ->
    {ok, _} = test_postgres:sql(Server, "VACUUM (TRUNCATE false) plain, quorate.states"),
    {ok, _} = test_postgres:sql(Server, "CHECKPOINT"),
    Before = maps:merge(counters(Server), used_us(Server, Pids)),
    Rate = Run(),
    After = maps:merge(counters(Server), used_us(Server, Pids)),
    Writes = Rate * quorate_bench:ms() / 1000,
    Used = maps:map(fun(Key, Count) -> (Count - maps:get(Key, Before)) / Writes end, After),
    Used#{rate => Rate, batch => 1 / maps:get(commits, Used)}.

counters(Server) ->
    [Wal, Commits] = numbers(Server, "SELECT pg_current_wal_lsn() - '0/0', txid_current()"),
    #{wal => Wal, commits => Commits}.

numbers(Server, Sql) ->
    {ok, Text} = test_postgres:sql(Server, Sql),
    [binary_to_integer(Number) || Number <- string:lexemes(Text, "|")].

used_us(Server, Pids) ->
    maps:map(fun(_, Same) -> lists:sum([tree_us(Pid) || Pid <- Same]) end,
             Pids#{server => [test_postgres:os_pid(Server)]}).

%% The CPU time of a process and of its children, including those that have ended.
tree_us(Pid) ->
    case {file:read_file(io_lib:format("/proc/~b/stat", [Pid])),
          file:read_file(io_lib:format("/proc/~b/task/~b/children", [Pid, Pid]))} of
        {{ok, Stat}, {ok, Children}} ->
            [_, Fields] = string:split(Stat, ") ", trailing),
            Ticks = lists:sublist(string:lexemes(Fields, " "), 12, 4),
            lists:sum([10000 * binary_to_integer(Count) || Count <- Ticks]
                      ++ [tree_us(binary_to_integer(Child))
                          || Child <- string:lexemes(Children, " ")]);
        _ ->
            0
    end.

table(Contenders, Rounds) ->
    Of = fun(Key, Field) -> [maps:get(Field, maps:get(Key, Round)) || Round <- Rounds] end,
    Median = fun(Key, Field) -> round(quorate_bench:median(Of(Key, Field))) end,
    io:format("~n~-36s ~22s ~9s ~9s ~s~n",
              ["writes of 4 KiB, 64 callers", "a second", "a commit", "WAL bytes",
               "CPU us: server, members, nodes"]),
    _ = [io:format("~-36s ~22s ~9b ~9b ~14b ~8b ~6b~n",
                   [Label, io_lib:format("~b [~b..~b]", [Median(Key, rate), round(lists:min(Rates)),
                                                         round(lists:max(Rates))])
                    | [Median(Key, Field) || Field <- [batch, wal, server, members, nodes]]])
         || {Key, Label, _} <- Contenders, Rates <- [Of(Key, rate)]],
    _ = [io:format("~-36s over ~-32s ~s~n",
                   [Label, OtherLabel,
                    quorate_bench:spread("", lists:zipwith(fun erlang:'/'/2, Of(Key, rate),
                                                           Of(Other, rate)))])
         || {Key, Label, _} <- lists:sublist(Contenders, 2),
            {Other, OtherLabel, _} <- lists:nthtail(2, Contenders)],
    ok.

%% --- Size -----------------------------------------------------------------------------------

stored(Server, Node) ->
    Size = fun() ->
        {ok, _} = test_postgres:sql(Server, "VACUUM FULL quorate.states"),
        hd(numbers(Server, "SELECT pg_total_relation_size('quorate.states')"))
    end,
    lists:foreach(fun({Bytes, Count}) ->
        Before = Size(),
        Refs = [erpc:send_request(node(), fun() ->
                    [begin
                         {Id, Epoch} = create(Node, postgres),
                         {ok, _} = erpc:call(Node, quorate, replicate_state,
                                             [Id, Epoch, rand:bytes(Bytes)])
                     end || _ <- lists:seq(1, Count div 50)]
                end) || _ <- lists:seq(1, 50)],
        _ = [erpc:receive_response(Ref) || Ref <- Refs],
        io:format("a state of ~b bytes takes ~b bytes in the database~n",
                  [Bytes, (Size() - Before) div Count])
    end, [{256, 1000}, {?SIZE, 1000}, {65536, 200}]).
