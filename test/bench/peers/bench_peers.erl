%% SPDX-License-Identifier: Apache-2.0
%% Quorate beside ra, etcd and Mnesia: the same work from the same three Erlang nodes, whose
%% clusters are all there at once and work in turn, in each round.
-module(bench_peers).

-export([measure/1, measure_servers/1]).
%% Run on the nodes.
-export([start_here/1, call_name/1, echo/0, quorate_register/1, quorate_read/1, quorate_store/1]).
-export([remember/1]).

-define(CALLS, 12000).
-define(SAVERS, 24).
-define(REMEMBERED, 1000000).
-define(CALL_MS, 20000).

-spec measure(map()) -> ok.
measure(State) ->
    {Members, Names, Started} = start(State),
    {Ports, Etcd} = bench_etcd:start(State, ""),
    Products = Started#{etcd => maps:get(ra, Started) ++ Etcd},
    ok = names(Names),
    Sandboxes = sandboxes(Names),
    registrations(State, Products, Names, Ports),
    [reads(Where, Products, Node, Ports)
     || {Where, Node} <- [{"node of the leaders", hd(Names)}, {"another node", lists:last(Names)}]],
    [states(Size, Products, Names, Ports, Sandboxes, Members) || Size <- [4096, 65536]],
    ok = servers(Products, Names),
    remembered(Names).

-spec measure_servers(map()) -> ok.
measure_servers(State) ->
    {_, Names, Products} = start(State),
    servers(Products, Names).

%% Returns the members, the nodes, and the operating-system processes of each product.
start(#{work := Work} = State) ->
    Members = test_cluster:start_members(State, ["q1", "q2", "q3"]),
    Nodes = [start_node(State, I, Member) || {I, {Member, _}} <- lists:enumerate(Members)],
    Names = [Node || {Node, _} <- Nodes],
    true = test_cluster:await("three nodes", fun() ->
        [Node || Node <- Names, net_adm:ping(Node) =/= pong] =:= []
    end, 30000),
    [true = erpc:call(A, net_kernel, connect_node, [B]) || A <- Names, B <- Names, A < B],
    true = test_cluster:await("the cluster", fun() -> is_whole(hd(Names)) end, 30000),
    ok = lead_from(hd(Names), element(1, hd(Members))),
    ok = bench_server:mnesia_start(Names, Work),
    ok = bench_ra:start(Names, Work),
    Pids = [Pid || {_, Pid} <- Nodes],
    Quorate = Pids ++ [Pid || {_, Pid} <- Members],
    {Members, Names, #{quorate => Quorate, by_hand => Quorate, ra => Pids, mnesia => Pids,
                       mnesia_fsync => Pids}}.

start_node(State, I, Member) ->
    Existing = io_lib:format("~0p", [{existing, [Member]}]),
    test_cluster:start_erl(
        State,
        "w" ++ integer_to_list(I),
        ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none", "-quorate", "member", Existing],
        "ok = bench_peers:start_here([])."
    ).

-spec start_here(term()) -> ok.
start_here(_) ->
    {ok, _} = application:ensure_all_started(quorate),
    ok.

is_whole(Node) ->
    try erpc:call(Node, quorate, workers, []) of
        Workers when is_list(Workers) -> length([up || #{up := true} <- Workers]) =:= 3;
        _ -> false
    catch
        error:{erpc, _} -> false
    end.

%% The first node's embedded member leads, as ra is led from the first node.
lead_from(Node, Member) ->
    true = test_cluster:await("the leader", fun() ->
        case erpc:call(Node, quorate, transfer_leadership, [Member]) of
            {ok, Member} -> true;
            {error, _} -> false
        end
    end, 30000),
    ok.

%% --- Calls through a name -----------------------------------------------------------------

%% What the name costs, above the same call by pid. `global' has just one table to look into.
names([First, Second | _]) ->
    io:format("~n~-44s us~n", ["a call through a name, above one by pid"]),
    [
        begin
            Via = {via, Module, {?MODULE, Node}},
            {ok, Pid} = erpc:call(Node, gen_server, start, [Via, bench_server, [], []]),
            Above = [
                erpc:call(First, ?MODULE, call_name, [{Pid, Via}], infinity)
             || _ <- lists:seq(1, quorate_bench:rounds())
            ],
            io:format("  ~-42s ~s~n", [lists:concat([Module, ", process on ", Where]),
                                       quorate_bench:spread("", Above)])
        end
     || {Where, Node} <- [{"the own node", First}, {"another node", Second}],
        Module <- [quorate, global]
    ],
    ok.

%% In turn, in small parts, so that a change of the machine's speed affects both.
-spec call_name({pid(), {via, module(), term()}}) -> float().
call_name({Pid, Via}) ->
    Parts = 400,
    Times = [
        {each(Via, ?CALLS div Parts), each(Pid, ?CALLS div Parts)}
     || _ <- lists:seq(1, Parts)
    ],
    Differences = lists:sort([Through - Direct || {Through, Direct} <- Times]),
    lists:nth(Parts div 2, Differences).

each(To, Count) ->
    {Us, ok} = timer:tc(fun() -> call(To, Count) end),
    Us / Count.

call(_, 0) ->
    ok;
call(To, Count) ->
    <<_/binary>> = gen_server:call(To, version),
    call(To, Count - 1).

remembered([First, Second | _]) ->
    Pid = spawn(Second, timer, sleep, [infinity]),
    Bytes = erpc:call(First, ?MODULE, remember, [Pid], infinity),
    io:format("~n~b names of another node, remembered: ~b MB~n", [?REMEMBERED, Bytes div 1000000]).

%% As if the cluster had found each of them. Returns the bytes of the table and the monitors.
-spec remember(pid()) -> pos_integer().
remember(Pid) ->
    case ets:info(quorate_name_cache, size) of
        ?REMEMBERED ->
            {memory, Bytes} = process_info(whereis(quorate_name_cache), memory),
            Bytes + ets:info(quorate_name_cache, memory) * erlang:system_info(wordsize);
        Size ->
            [quorate_name_cache:remember(quorate_name_cache:round(), {user, rand:bytes(16)}, Pid, 1)
             || _ <- lists:seq(1, min(1000, ?REMEMBERED - Size))],
            _ = sys:get_state(quorate_name_cache),
            remember(Pid)
    end.

%% --- Registrations ------------------------------------------------------------------------

registrations(State, Products, Nodes, Ports) ->
    Works = [
        {quorate, {apply, ?MODULE, quorate_register, []}},
        {ra, {apply, bench_ra, register, []}},
        {etcd, {apply, bench_etcd, register, Ports}},
        {mnesia, mnesia_register}
    ],
    [
        begin
            Rounds = rounds(Callers, Products, Nodes, fun(_) -> Works end),
            table(io_lib:format("unique registration, ~b caller~s",
                                [Callers, quorate_bench:plural(Callers)]), Rounds),
            Callers =:= 1 andalso in_flushes(State, [P || #{quorate := #{p50 := P}} <- Rounds])
        end
     || Callers <- [1, 66]
    ].

%% Each name belongs to a process of its own, as a sandbox has one.
-spec quorate_register(term()) -> fun(() -> ok).
quorate_register(_) ->
    fun() ->
        {Pid, Ref} = spawn_monitor(?MODULE, echo, []),
        Pid ! {register, self()},
        receive
            {Pid, {ok, _}} -> true = demonitor(Ref, [flush]), ok;
            {Pid, Error} -> exit(Error);
            {'DOWN', Ref, process, Pid, Reason} -> exit(Reason)
        end
    end.

%% Registers itself, and stays.
-spec echo() -> no_return().
echo() ->
    receive
        {register, From} ->
            Name = {?MODULE, node(), erlang:unique_integer([positive]), erlang:system_time()},
            From ! {self(), quorate:register(Name, self(), #{})},
            erlang:hibernate(?MODULE, echo, [])
    end.

%% The three members share one disk here, so their flushes wait for each other.
in_flushes(#{work := Work}, Times) ->
    [
        begin
            Dirs = [lists:concat([Work, "/flush-", Writers, I]) || I <- lists:seq(1, Writers)],
            Requests = [erpc:send_request(node(), fun() -> flush_us(Dir) end) || Dir <- Dirs],
            Us = quorate_bench:median([erpc:receive_response(Request) || Request <- Requests]),
            io:format("  p50 in flushes of the disk, ~b at a time (~b us): ~s~n",
                      [Writers, round(Us), quorate_bench:spread("", [T / Us || T <- Times])])
        end
     || Writers <- [1, 3]
    ].

flush_us(Dir) ->
    ok = file:make_dir(Dir),
    Program = filename:join(os:getenv("QUORATE_BENCH_PROGRAMS", "."), "flush_bench"),
    Text = os:cmd(Program ++ " " ++ Dir),
    {match, [Us]} = re:run(Text, "p50 +([0-9]+) us", [{capture, all_but_first, list}]),
    list_to_integer(Us).

%% --- Reads --------------------------------------------------------------------------------

reads(Where, Products, Node, Ports) ->
    Works = [
        {quorate, {apply, ?MODULE, quorate_read, []}},
        {ra, {apply, bench_ra, read, []}},
        {etcd, {apply, bench_etcd, read, Ports}}
    ],
    table("linearizable read, 1 caller, " ++ Where,
          rounds(1, Products, [Node], fun(_) -> Works end)).

-spec quorate_read(term()) -> fun(() -> ok).
quorate_read(_) ->
    Name = {?MODULE, read, erlang:unique_integer([positive]), erlang:system_time()},
    {ok, _} = quorate:register(Name, self(), #{}),
    fun() -> {ok, _, _} = quorate:whereis(Name), ok end.

%% --- States -------------------------------------------------------------------------------

%% One for each caller.
sandboxes(Nodes) ->
    Spec = #{id => s, start => {bench_sandbox, start_link, []}},
    [
        begin
            Id = iolist_to_binary(io_lib:format("bench-~b", [I])),
            {ok, #{epoch := Epoch}} = erpc:call(hd(Nodes), quorate, create_sandbox, [Id, Spec]),
            {Id, Epoch}
        end
     || I <- lists:seq(1, ?SAVERS)
    ].

states(Size, Products, Nodes, Ports, Sandboxes, Members) ->
    Own = fun(I) -> [S || {J, S} <- lists:enumerate(Sandboxes), J rem 3 =:= I rem 3] end,
    Before = written(Members),
    Used = cpu([Pid || {_, Pid} <- Members]),
    Rounds = rounds(?SAVERS, Products, Nodes, fun(I) ->
        [
            {quorate, {apply, ?MODULE, quorate_store, {Own(I), Size}}},
            {ra, {apply, bench_ra, store, Size}},
            {etcd, {apply, bench_etcd, store, {Ports, Size}}},
            {mnesia, {mnesia_state, Size}}
        ]
    end),
    table(io_lib:format("saved state of ~b KiB, ~b callers", [Size div 1024, ?SAVERS]), Rounds),
    Saved = lists:sum([Calls || #{quorate := #{calls := Calls}} <- Rounds]),
    io:format("  processor time of the three members for one, ms: ~.2f~n",
              [(cpu([Pid || {_, Pid} <- Members]) - Used) / max(1, Saved)]),
    io:format("  written to disk for a saved byte and replica: ~.2f~n",
              [(written(Members) - Before) / max(1, Saved * Size * length(Members))]).

-spec quorate_store({[{binary(), pos_integer()}], pos_integer()}) -> fun(() -> ok).
quorate_store({Sandboxes, Size}) ->
    {Id, Epoch} = bench_server:take(Sandboxes),
    fun() ->
        {ok, _} = quorate:replicate_state(Id, Epoch, bench_server:next_value(Size)),
        ok
    end.

%% Bytes that the processes had the kernel write.
written(Members) ->
    lists:sum([
        begin
            {ok, Text} = file:read_file(io_lib:format("/proc/~b/io", [Pid])),
            {match, [Bytes]} =
                re:run(Text, "\nwrite_bytes: ([0-9]+)", [{capture, all_but_first, binary}]),
            binary_to_integer(Bytes)
        end
     || {_, Pid} <- Members
    ]).

%% --- Servers ------------------------------------------------------------------------------

servers(Products, [First | _] = Nodes) ->
    ok = bench_servers:start(Nodes),
    table("writes to one server, 32 callers",
          rounds(32, Products, [First], fun(_) -> bench_servers:one_key() end)),
    table("writes to 1,000 servers, 66 callers",
          rounds(66, Products, Nodes, fun(_) -> bench_servers:many_keys() end)),
    bench_servers:reads(First).

%% --- Rounds -------------------------------------------------------------------------------

%% [#{Product => Result}], one for each round.
rounds(Callers, Products, Nodes, WorksOf) ->
    On = lists:sublist(Nodes, min(length(Nodes), Callers)),
    Names = [Product || {Product, _} <- WorksOf(1)],
    [
        maps:from_list([
            {Product, timed(maps:get(Product, Products), fun() ->
                quorate_bench:measure_all(On, Callers, fun(I) ->
                    proplists:get_value(Product, WorksOf(I))
                end)
            end)}
         || Product <- Names
        ])
     || _ <- lists:seq(1, quorate_bench:rounds())
    ].

%% Processor time of all processes that take part, in seconds for 1,000 calls.
timed(Pids, Measure) ->
    Before = cpu(Pids),
    #{calls := Calls} = Result = Measure(),
    Result#{cpu => (cpu(Pids) - Before) / max(1, Calls)}.

cpu(Pids) ->
    lists:sum([test_cluster:cpu_ms(Pid) || Pid <- Pids]).

table(Title, Rounds) ->
    io:format("~n~-44s ~8s ~8s ~10s ~12s ~s~n",
              [Title, "p50 us", "p99 us", "a second", "cpu s/1,000", "Quorate is"]),
    [
        begin
            Median = fun(Key) -> quorate_bench:median([maps:get(Key, maps:get(Product, Round))
                                                       || Round <- Rounds]) end,
            io:format("  ~-42s ~8b ~8b ~10b ~12.3f ~s~n", [
                Product, round(Median(p50)), round(Median(p99)), round(Median(rate)),
                float(Median(cpu)), times(Product, Rounds)
            ])
        end
     || Product <- [quorate, by_hand, ra, etcd, mnesia, mnesia_fsync],
        is_map_key(Product, hd(Rounds))
    ],
    ok.

times(quorate, _) ->
    "";
times(Product, Rounds) ->
    Ratios = [
        Rate / max(0.1, maps:get(rate, Other))
     || #{quorate := #{rate := Rate}, Product := Other} <- Rounds
    ],
    [quorate_bench:spread("", Ratios), " times as fast"].
