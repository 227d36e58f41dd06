%% SPDX-License-Identifier: Apache-2.0
%% Starts one system, and prints a line for each row. A wrong result or a failed call ends the run.
%% The callers and the workflows of the other systems are in peers.cjs.
-module(workflows_bench).
-export([main/0]).

-define(CALL, #{request_id => true, timeout => 60000}).
%% In the runs that evict, so that the warm-up reaches it.
-define(SLEEPING_MAX, 2000).

-record(row, {work, callers, keys, module, call}).

main() ->
    case os:getenv("SYSTEM") of
        "quorate1" -> quorate([1], none);
        "quorate3" -> quorate([1, 2, 3], none);
        "quorate_pg" -> quorate_on_postgres();
        "restate1" -> restate(1);
        "restate3" -> restate(3);
        "dbos" -> dbos(postgres([]))
    end.

%% With PostgreSQL's default for the buffers, which tests reduce.
postgres(Settings) ->
    test_postgres:new(os:getenv("BENCH_TOP"), filename:absname("postgres"),
                      #{settings => ["shared_buffers=128MB" | Settings],
                        prefix => ["env", "LD_PRELOAD=" ++ os:getenv("BENCH_DISTANCE", "")]}).

%% Run(Row, Ms) returns a number of workflows, and Counts() the counters of this system.
measure(Run, IsWarm, Counts) ->
    Ms = fun(Variable) -> list_to_integer(os:getenv(Variable)) end,
    [measure(Text, fun(Variable) -> Run(row(Text), Ms(Variable)) end, IsWarm, Counts)
     || Text <- string:lexemes(os:getenv("ROWS"), " ")].

measure(Text, Run, IsWarm, Counts) ->
    Sample = fun() -> [dirtied_bytes() / 1000, device_bytes() / 1000 | Counts()] end,
    ok = warm_up(Run, IsWarm, 0),
    Before = Sample(),
    {Us, Count} = timer:tc(Run, ["TIME_MS"]),
    Costs = [io_lib:format(" ~.2f", [(Last - First) / Count])
             || {First, Last} <- lists:zip(Before, Sample())],
    io:format("~s ~.1f~s~n", [Text, Count * 1.0e6 / Us, Costs]).

warm_up(Run, IsWarm, Earlier) ->
    Count = Earlier + Run("WARM_MS"),
    case IsWarm(Count) of
        true -> ok;
        false -> warm_up(Run, IsWarm, Count)
    end.

row(Text) ->
    [Work, Callers | Options] = string:lexemes(Text, ":"),
    Plain = #row{work = Work, callers = list_to_integer(Callers), keys = random,
                 module = servers_flow, call = ?CALL},
    lists:foldl(fun("ordered", Row) -> Row#row{keys = ordered};
                   ("timeline", Row) -> Row#row{module = workflows_story};
                   ("await", Row) -> Row#row{call = #{await => true, timeout => 60000}}
                end, Plain, Options).

%% Counters

%% What Linux charges the processes of this namespace. It charges a whole folio of the page cache
%% for a write to one of its pages, so this can be much more than the device gets.
dirtied_bytes() ->
    lists:sum([binary_to_integer(Digits)
               || File <- filelib:wildcard("/proc/[0-9]*/io"), {ok, Text} <- [file:read_file(File)],
                  <<"write_bytes: ", Digits/binary>> <- string:lexemes(Text, "\n")]).

%% Includes the file system's journal, and all other programs. 0 without a block device.
device_bytes() ->
    Device = string:trim(os:cmd("stat -c %Hd:%Ld .")),
    case file:read_file("/sys/dev/block/" ++ Device ++ "/stat") of
        {ok, Text} -> 512 * binary_to_integer(lists:nth(7, string:lexemes(Text, " ")));
        {error, enoent} -> 0
    end.

%% The transactions that have written.
commits(Database) -> number(Database, "SELECT pg_snapshot_xmax(pg_current_snapshot())").

number(none, _) ->
    0;
number(Database, Query) ->
    {ok, Digits} = test_postgres:sql(Database, Query),
    binary_to_integer(Digits).

%% Quorate

quorate_on_postgres() ->
    Database = postgres(["shared_preload_libraries=pg_stat_statements"]),
    {ok, _} = test_postgres:sql(Database, "CREATE EXTENSION pg_stat_statements"),
    [os:putenv(Name, Value) || {Name, Value} <- test_postgres:env(Database)],
    true = os:putenv("QUORATE_POSTGRES_FAILOVER", "true"),
    quorate([1], Database).

quorate(Numbers, Database) ->
    Round = os:getenv("ROUND"),
    Started = calls_kit:cluster(Numbers, settings(Round), os:getenv("QUORATE_EBIN")),
    Leader = calls_kit:leader(Started),
    Nodes = [Leader | Started -- [Leader]],
    ok = fill(Round, Nodes),
    Run = fun(#row{callers = Callers, keys = Keys} = Row, Ms) ->
        element(1, servers_load:run(Nodes, Callers, {ms, Ms}, fun(_) -> work(Row, key(Keys)) end))
    end,
    %% Until the servers that are evicted have the keys of this row.
    IsWarm = fun(Count) ->
        settings(Round) =:= #{} orelse (Count > 1.5 * ?SLEEPING_MAX andalso evicted(Leader) > 0)
    end,
    measure(Run, IsWarm, fun() ->
        [commits(Database), number(Database, "SELECT sum(calls) FROM pg_stat_statements"),
         map_get(flushes, calls_kit:sample(Nodes))]
    end).

settings([Digit | _]) when Digit >= $0, Digit =< $9 -> #{};
settings(_) -> #{sleeping_max => ?SLEEPING_MAX}.

evicted(Node) -> map_get(sandboxes_evicted, calls_kit:call(Node, quorate, status, [])).

%% Copies one finished workflow to random keys, which is much faster than running them all.
fill("keys" ++ Digits, [Leader | _] = Nodes) ->
    Count = list_to_integer(Digits),
    ok = keys_cluster:fill(#{nodes => Nodes}, Count, fun() ->
        Key = key(random),
        _ = work(row("steps3:1"), Key),
        {Record, State} = keys_cluster:take(quorate_server:id({servers_flow, Key})),
        Parts = binary:split(Record, Key, [global]),
        fun(_) -> [lists:join(key(random), Parts), <<(byte_size(State)):32>>, State] end
    end),
    calls_kit:until(fun() -> evicted(Leader) >= Count - ?SLEEPING_MAX end, 60000);
fill(_, _) ->
    ok.

%% UUIDs of version 4, and of version 7, which begin with the time.
key(random) -> uuid(rand:bytes(6), 4);
key(ordered) -> uuid(<<(os:system_time(millisecond)):48>>, 7).

uuid(Start, Version) ->
    <<High:12, Low:62, _:6>> = rand:bytes(10),
    <<A:8/binary, B:4/binary, C:4/binary, D:4/binary, E/binary>> =
        binary:encode_hex(<<Start/binary, Version:4, High:12, 2:2, Low:62>>),
    iolist_to_binary(lists:join($-, [A, B, C, D, E])).

work(#row{work = "steps" ++ Digits, module = Module, call = Call}, Key) ->
    Count = list_to_integer(Digits),
    {ok, Count} = quorate_server:call({Module, Key}, {run, Count}, Call);
work(#row{work = "approval", module = Module, call = Call}, Key) ->
    {ok, ok} = quorate_server:call({Module, Key}, ask, ?CALL),
    {ok, 3} = quorate_server:call({Module, Key}, approve, Call).

%% The other systems

dbos(Database) -> other(["dbos", test_postgres:url(Database)], fun() -> [commits(Database)] end).

restate(Count) ->
    [open_port({spawn, "\"$BENCH_RESTATE\" >>restate.log 2>&1"},
               [{env, [{"DO_NOT_TRACK", "1"}
                       | [{"RESTATE_" ++ Name, lists:concat([Value])}
                          || {Name, Value} <- restate_node(I) ++ restate_cluster(I, Count)]]}])
     || I <- lists:seq(0, Count - 1)],
    _ = javascript(["service"]),
    other(["restate", integer_to_list(Count)], fun() -> [] end).

restate_node(I) ->
    [{"DISABLE_TELEMETRY", true}, {"LOG_FILTER", warn}, {"LISTEN_MODE", tcp},
     {"BASE_DIR", filename:absname("restate" ++ integer_to_list(I))},
     {"BIND_ADDRESS", address(5122 + I)}, {"ADVERTISED_ADDRESS", "http://" ++ address(5122 + I)},
     {"INGRESS__BIND_ADDRESS", address(8080 + I)}, {"ADMIN__BIND_ADDRESS", address(9070 + I)},
     {"DEFAULT_NUM_PARTITIONS", os:getenv("SETTING")}].

%% With two replicas it survives the loss of one node, as Quorate does.
restate_cluster(_, 1) ->
    [];
restate_cluster(I, Count) ->
    All = ["http://" ++ address(5122 + Each) || Each <- lists:seq(0, Count - 1)],
    [{"NODE_NAME", "n" ++ integer_to_list(I)}, {"FORCE_NODE_ID", I + 1},
     {"AUTO_PROVISION", I =:= 0}, {"DEFAULT_REPLICATION", 2},
     {"METADATA_CLIENT__ADDRESSES", lists:flatten(io_lib:format("~0p", [All]))}].

address(Port) -> "127.0.0.1:" ++ integer_to_list(Port).

javascript(Arguments) ->
    Script = filename:join(os:getenv("BENCH_TOP"), "test/bench/workflows/peers.cjs"),
    open_port({spawn_executable, os:find_executable("node")},
              [{args, [Script | Arguments]}, {line, 1000}, exit_status]).

other(Arguments, Counts) ->
    Port = javascript(Arguments),
    Run = fun(#row{work = Work, callers = Callers, keys = Keys}, Ms) ->
        true = port_command(Port, io_lib:format("~s ~b ~s ~b~n", [Work, Callers, Keys, Ms])),
        await_count(Port)
    end,
    measure(Run, fun(_) -> true end, Counts).

await_count(Port) ->
    receive
        {Port, {data, {_, "count " ++ Digits}}} -> list_to_integer(Digits);
        {Port, {data, {_, Line}}} -> io:format(standard_error, "~s~n", [Line]), await_count(Port);
        {Port, {exit_status, Status}} -> error({exit_status, Status})
    end.
