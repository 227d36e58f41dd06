%% SPDX-License-Identifier: Apache-2.0
%% Measures what isolation costs. It prints lines that begin
%% with `bench:'.
-module(isolation_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_isolated, [create/2, run/2, os_pid/1]).
-import(ct_os, [cpu_ms/1]).

-define(STARTS, 11).
-define(CALLS, 500).
-define(WINDOW_MS, 250).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [starts, memory_and_calls, ends, neighbours, crash_loops, first_calls, largest_states].

init_per_suite(Config) ->
    Context = quorate_ct:start(isolation_bench),
    ct_cluster:with(Context, quorate_ct:members(Context, ["q1"], ct_cluster:long_leases()), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

end_per_testcase(Case, Config) ->
    ct_isolating_workers:end_case(Case, Config).

new_node(Config, Name, Prefix) ->
    quorate_ct:node(?config(context, Config), Name, #{prefix => Prefix}).

worker(Config, Name, Prefix) ->
    ct_isolating_workers:attach(Config, new_node(Config, Name, Prefix), []).

on(Node, Fun) -> ct_isolating_workers:on(Node, Fun).

report(What, Values) ->
    Sorted = lists:sort([float(Value) || Value <- Values]),
    ct:pal("bench: ~s: median ~.3f, from ~.3f to ~.3f, of ~b",
           [What, median(Sorted), hd(Sorted), lists:last(Sorted), length(Sorted)]).

median(Values) -> lists:nth((length(Values) + 1) div 2, lists:sort(Values)).

policy() -> element(2, quorate_policy:parse(#{priority => normal})).

%% Processes of the operating system

tree(OsPid) -> [OsPid | lists:flatmap(fun tree/1, ct_os:children(OsPid))].

port_tree(Port) -> tree(element(2, erlang:port_info(Port, os_pid))).

megabytes(Field, OsPids) ->
    lists:sum([binary_to_integer(KiB)
               || OsPid <- OsPids,
                  {ok, Text} <- [file:read_file(lists:concat(["/proc/", OsPid, "/smaps_rollup"]))],
                  {match, [KiB]} <- [re:run(Text, ["^", Field, ": +(\\d+)"],
                                            [multiline, {capture, [1], binary}])]]) * 1024 / 1.0e6.

now_ms() -> erlang:monotonic_time(microsecond) / 1000.

gone_at(OsPids) ->
    case lists:filter(fun quorate_ct:is_os_process/1, OsPids) of
        [] -> now_ms();
        Left -> timer:sleep(1), gone_at(Left)
    end.

%% Starts: the CPU time of the new processes and of the worker, until the runtime has answered

starts(Config) ->
    [begin
         Name = atom_to_list(Mode),
         Pairs = on(new_node(Config, Name, []), fun() ->
             {ok, _} = quorate_keepers:start_link(#{bubblewrap => Mode}),
             Plan = quorate_isolated_host:plan(policy(), #{bubblewrap => Mode}),
             [{start_cost(fun isolated/0), start_cost(fun() -> unconfined(Plan) end)}
              || _ <- lists:seq(1, ?STARTS)]
         end),
         report("CPU ms to start, bubblewrap " ++ Name, [Ms || {Ms, _} <- Pairs]),
         report("over an unconfined start", [Ms / Plain || {Ms, Plain} <- Pairs])
     end || Mode <- [off, auto]].

start_cost(Start) ->
    Own = [list_to_integer(os:getpid())],
    Before = cpu_ms(Own),
    Port = Start(),
    Worker = cpu_ms(Own) - Before,
    OsPids = port_tree(Port),
    Ms = Worker + cpu_ms(OsPids),
    ok = quorate_ct:signal(hd(OsPids), "KILL"),
    _ = gone_at(OsPids),
    Ms.

isolated() ->
    {Vm, _} = quorate_isolated_vm:boot(policy()),
    ok = quorate_keepers:end_turn(),
    quorate_isolated_vm:port(Vm).

%% The same command, but it only loads the modules of the channel, and prints a line. Those that the
%% proof loads count as a cost of the confinement.
unconfined(#{command := Own, environment := Environment}) ->
    {Front, [_, _ | Back]} = lists:splitwith(fun(Word) -> Word =/= <<"quorate_inside">> end, Own),
    Command = Front ++ string:lexemes("code ensure_modules_loaded quorate_inside quorate_frame os "
                                      "inet gen_tcp local_tcp -s erlang display booted", " ")
        ++ Back,
    Pairs = [list_to_tuple(string:split(binary_to_list(Pair), "=")) || Pair <- Environment],
    Unset = [{Name, false} || {Name, _} <- os:env(), not lists:keymember(Name, 1, Pairs)],
    Port = open_port({spawn_executable, hd(Command)}, [{args, tl(Command)}, {env, Pairs ++ Unset},
                                                       {line, 1000}, stderr_to_stdout]),
    receive {Port, {data, Line}} -> {eol, "[booted]" ++ _} = Line end,
    Port.

%% Idle memory, and calls

memory_and_calls(Config) ->
    #{node := Other} = Peer = new_node(Config, "other", []),
    {ok, _} = quorate_ct:call(Peer, gen_server, start,
                              [{local, far}, ct_isolated, {server, []}, []]),
    Worker = worker(Config, "calls", []),
    {Memory, Rounds} = on(Worker, fun() ->
        Ids = [a, b, c, d, e],
        [{ok, _} = create(Id, #{}) || Id <- Ids],
        Proxy = quorate:whereis_name({quorate_sandbox, a, 60000}),
        Far = erpc:call(Other, erlang, whereis, [far]),
        {[{megabytes("Pss", Tree), megabytes("Rss", Tree)} || Tree <- trees(Ids)],
         [{call_us(Proxy), call_us(Far)} || _ <- lists:seq(1, 11)]}
    end),
    {ServerTrees, ServerRounds} = on(Worker, fun idle_servers/0),
    report("MB of an idle sandbox, proportional (PSS)", [Pss || {Pss, _} <- Memory]),
    report("MB of an idle sandbox, with shared pages (RSS)", [Rss || {_, Rss} <- Memory]),
    report("us for a call", [Us || {Us, _} <- Rounds]),
    report("over a call between two nodes", [Us / Plain || {Us, Plain} <- Rounds]),
    report("MB of an idle server (PSS)", [megabytes("Pss", Tree) || Tree <- ServerTrees]),
    report("us for a call to a server", ServerRounds).

trees(Ids) ->
    [tree(OsPid) || Id <- Ids, Proxy <- [quorate:whereis_name({quorate_sandbox, Id, 60000})],
                    Port <- element(2, process_info(Proxy, links)), is_port(Port),
                    {os_pid, OsPid} <- [erlang:port_info(Port, os_pid)], is_integer(OsPid)].

tenant(Key, Request) -> quorate_server:call({ct_isolated_funs, Key}, Request, 120000).

tenant_id(Key) -> quorate_server:id({ct_isolated_funs, Key}).

idle_servers() ->
    [{ok, ok} = tenant(Key, {add, 1}) || Key <- lists:seq(1, 5)],
    {trees([tenant_id(Key) || Key <- lists:seq(1, 5)]),
     [median([element(1, timer:tc(?MODULE, tenant, [1, get])) || _ <- lists:seq(1, ?CALLS)])
      || _ <- lists:seq(1, 11)]}.

call_us(Pid) ->
    median([element(1, timer:tc(gen_server, call, [Pid, get, 60000]))
            || _ <- lists:seq(1, ?CALLS)]).

%% Ends

ends(Config) ->
    Times = [end_times(new_node(Config, "ends" ++ integer_to_list(N), [])) || N <- lists:seq(1, 7)],
    report("ms from the end of the lease", [Ms || {Ms, _} <- Times]),
    report("ms from the kill of the worker", [Ms || {_, Ms} <- Times]).

end_times(#{os_pid := Worker} = Node) ->
    {Lease, OsPids} = on(Node, fun() ->
        {ok, Keepers} = quorate_keepers:start_link(#{}),
        [First, Second] = [isolated(), isolated()],
        true = unlink(Keepers),
        true = erlang:port_connect(Second, whereis(init)),
        true = unlink(Second),
        {links, Links} = process_info(self(), links),
        [ok = gen_tcp:controlling_process(Link, whereis(init)) || Link <- Links -- [First],
                                                                  is_port(Link)],
        Tree = port_tree(First),
        Earliest = now_ms() + 90, % the clock of leases is read in steps of 10 ms
        ok = quorate_keepers:command(First, $D, quorate_os:clock() + 100),
        {gone_at(Tree) - Earliest, port_tree(Second)}
    end),
    Shell = open_port({spawn_executable, "/bin/sh"},
                      [{args, ["-c", "echo; read pid; kill -KILL $pid"]}]),
    receive {Shell, {data, _}} -> ok end,
    true = lists:all(fun quorate_ct:is_os_process/1, OsPids),
    Killed = now_ms(),
    true = port_command(Shell, [integer_to_list(Worker), $\n]),
    {Lease, gone_at(OsPids) - Killed}.

%% Neighbours: a busy sandbox on the one CPU that it shares with a sandbox of the default policy

neighbours(Config) ->
    Results = on(worker(Config, "shared", ["taskset", "-c", "0"]), fun() ->
        {ok, _} = create(neighbour, none),
        {ok, _} = create(hog, #{priority => low}),
        [{Name, [window_pair(Use) || _ <- lists:seq(1, 11)]}
         || {Name, Use} <- [{"CPU", fun() -> ok end},
                            {"memory", fun() -> binary:copy(<<0:8192>>, 60000),
                                                garbage_collect()
                                       end}]]
    end),
    [begin
         report("rate beside a sandbox that uses all " ++ Name, [Rate || {Rate, _} <- Pairs]),
         report("its share of the CPU time of both", [Share || {_, Share} <- Pairs])
     end || {Name, Pairs} <- Results].

window_pair(Use) ->
    Count = fun() -> run(neighbour, fun() -> count(now_ms() + ?WINDOW_MS, 0) end) end,
    Alone = Count(),
    ok = run(hog, fun() -> register(hog, spawn(fun Loop() -> Use(), Loop() end)), ok end),
    OsPids = [list_to_integer(os:getpid()), os_pid(hog)],
    Before = [cpu_ms([OsPid]) || OsPid <- OsPids],
    Beside = Count(),
    [Own, Other] = [cpu_ms([OsPid]) - Ms || {OsPid, Ms} <- lists:zip(OsPids, Before)],
    true = run(hog, fun() -> exit(whereis(hog), kill) end),
    {Beside / Alone, Own / (Own + Other)}.

count(Until, Count) ->
    case now_ms() < Until of
        true -> count(Until, Count + 1);
        false -> Count
    end.

%% Crash loops: the boots in their first minute

crash_loops(Config) ->
    Boots = on(worker(Config, "loops", []), fun() ->
        Fatal = fun() -> timer:sleep(400), byte_size(binary:copy(<<1>>, 400000000)) end,
        Until = now_ms() + 60000,
        {ok, ok} = tenant("timer", {timers, [{job, Fatal}]}),
        _ = spawn_link(fun Call() -> _ = tenant("calls", {run, Fatal}), Call() end),
        Seen = proxies([tenant_id("timer"), tenant_id("calls")], Until, #{}),
        [{Key, length([Id || Id <- maps:values(Seen), Id =:= tenant_id(Key)])}
         || Key <- ["timer", "calls"]]
    end),
    [report("boots in a minute of a crash loop by " ++ Key, [Count]) || {Key, Count} <- Boots].

proxies(Ids, Until, Seen) ->
    Running = maps:from_list([{Pid, Id} || Id <- Ids,
                                           {ok, Pid, _} <- [quorate_node_table:child(Id)]]),
    case now_ms() < Until of
        true -> timer:sleep(20), proxies(Ids, Until, maps:merge(Seen, Running));
        false -> Seen
    end.

%% First calls to many servers at once, with the default policy

first_calls(Config) ->
    #{os_pid := OsPid} = Worker = worker(Config, "first", []),
    Own = [OsPid],
    Keys = lists:seq(1, list_to_integer(os:getenv("CALLERS", "100"))),
    {Times, CpuMs, Cores} = on(Worker, fun() ->
        ok = persistent_term:put(ct_isolated_funs, #{isolation => #{}}),
        {ok, ok} = quorate_ct:retry(warm, [no_quorum],
                                    fun() -> tenant(0, {add, 1}) end),
        Before = cpu_ms(Own),
        Began = now_ms(),
        Callers = [spawn_monitor(fun() -> exit({tenant(Key, {add, 1}), now_ms() - Began}) end)
                   || Key <- Keys],
        Took = [receive {'DOWN', Ref, process, _, {Answer, Ms}} -> {ok, ok} = Answer, Ms end
                || {_, Ref} <- Callers],
        Work = cpu_ms(Own) - Before,
        {Took, Work + cpu_ms(lists:append(trees([tenant_id(Key) || Key <- Keys]))),
         erlang:system_info(logical_processors_available)}
    end),
    report("ms until the answer to a first call", Times),
    report("CPU ms for a first call", [CpuMs / length(Keys)]),
    report("the last answer over the CPU time per core", [lists:max(Times) / (CpuMs / Cores)]).

%% The largest state of each shape that is saved has to load

largest_states(Config) ->
    Worker = worker(Config, "states", []),
    [begin
         {_, Bytes} = on(Worker, fun() -> ct_shapes:largest(Kind, Shape) end),
         report(lists:concat(["encoded MB of the largest state: ", Kind, " ", Shape]),
                [Bytes / 1.0e6])
     end || Kind <- [server, plain], Shape <- ct_shapes:all()].
