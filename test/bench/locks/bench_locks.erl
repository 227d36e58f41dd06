%% SPDX-License-Identifier: Apache-2.0
%% The group `locks' (docs/bench.md): Quorate beside etcd and global:set_lock, from three nodes
%% without Quorate's code. PARTS selects among rates, ephemeral, turns, releases, kills, renewals
%% and ids. With BASELINE, the program of another release runs beside them; it may lack the locks of
%% ephemeral and turns.
-module(bench_locks).

-export([measure/1]).

%% The callers use all members evenly. `os_pids' are those of the members.
-record(system, {name :: quorate | baseline | etcd | global,
                 module :: module(),
                 addresses :: [term()],
                 os_pids = [] :: [pos_integer()]}).

-define(CALLERS, 64).
-define(WAITERS, 100).
-define(RENEWERS, 100).
-define(KILL_TTL_MS, 3000).
-define(WAIT_MS, 120000).

-spec measure(map()) -> ok.
measure(Context) ->
    process_flag(trap_exit, true),
    Parts = string:lexemes(os:getenv("PARTS", "rates,ephemeral,turns,releases,kills,renewals,ids"),
                           ", "),
    Nodes = [element(1, start_node(Context, [$p, N])) || N <- "123"],
    _ = [true = erpc:call(A, net_kernel, connect_node, [B]) || A <- Nodes, B <- Nodes, A < B],
    Names = [quorate | [baseline || os:getenv("BASELINE") =/= false]] ++ [etcd],
    Systems = [start(Name, Context) || Name <- Names] ++
        [#system{name = global, module = bench_lock_global, addresses = [Nodes]}],
    lists:foreach(fun(Part) -> part(Part, Context, Systems, Nodes) end, Parts).

part("rates", _Context, Systems, Nodes) ->
    Columns = [{rate, "a second"}, {cpu_us, "members' CPU, us each"}],
    table("acquire, write 1 KiB, release; 64 callers", Columns,
          rounds(Systems, fun(System) -> rate(cycle, System, Nodes) end)),
    table("writes of 1 KiB under a held lock; 64 holders", Columns,
          rounds(with_members(Systems), fun(System) -> rate(write, System, Nodes) end));
part("ephemeral", _Context, Systems, Nodes) ->
    table("acquire and release without a state; 64 callers",
          [{rate, "a second"}, {cpu_us, "members' CPU, us each"}],
          rounds(Systems, fun(System) -> rate(ephemeral, System, Nodes) end));
part("turns", _Context, Systems, Nodes) ->
    table("100 callers take turns on one id",
          [{rate, "turns a second"}, {unfairness, "most turns / fewest"}],
          rounds(with_members(Systems), fun(System) -> turns(System, Nodes) end));
part("ids", Context, _Systems, _Nodes) ->
    bench_lock_ids:measure(Context, list_to_integer(os:getenv("IDS")));
part("releases", _Context, Systems, Nodes) ->
    table("from a release until the standby has lock and state", [{ms, "median, ms"}],
          rounds(Systems, fun(System) -> after_release(System, Nodes) end));
part("kills", Context, Systems, Nodes) ->
    table("the same from the last renewal of a killed node; ttl 3 s", [{ms, "ms"}],
          rounds(Systems, fun(System) -> after_kill(System, Context, Nodes) end));
part("renewals", Context, Systems, Nodes) ->
    Locks = list_to_integer(os:getenv("LOCKS")),
    PeriodMs = list_to_integer(os:getenv("RENEW_MS")),
    table(io_lib:format("~b locks, each renewed every ~b ms", [Locks, PeriodMs]),
          [{cores, "leader's CPU, cores"}, {bytes, "leader's bytes a lock"},
           {rate, "renewals a second"}, {expired, "expired"}],
          rounds(with_members(Systems), fun(#system{name = Name}) ->
              renewals(start(Name, Context), Nodes, Locks, PeriodMs)
          end)).

with_members(Systems) -> [System || #system{os_pids = [_ | _]} = System <- Systems].

%% --- Measurements -------------------------------------------------------------------------

rate(Work, #system{os_pids = OsPids} = System, Nodes) ->
    Callers = start_callers(?CALLERS, caller, Work, System, Nodes),
    Before = cpu_ms(OsPids),
    go(Callers, now_us() + quorate_bench:ms() * 1000),
    {Counts, Rates} = lists:unzip(results(Callers)),
    #{rate => lists:sum(Rates), cpu_us => (cpu_ms(OsPids) - Before) * 1000 / lists:sum(Counts)}.

turns(System, Nodes) ->
    Waiters = start_callers(?WAITERS, waiter, unique_id(), System, Nodes),
    go(Waiters, now_us() + quorate_bench:ms() * 1000),
    {Counts, Rates} = lists:unzip(results(Waiters)),
    #{rate => lists:sum(Rates), unfairness => lists:max(Counts) / lists:min(Counts)}.

%% The holder and the standby use the two followers, which is the longest path.
after_release(System, [HolderNode, StandbyNode | _]) ->
    {Holder, Standby} = Pair = start_pair(System, HolderNode, StandbyNode, {release, 60000}),
    Times = handovers(Holder, Standby, now_us() + quorate_bench:ms() * 1000),
    stop_pair(Pair),
    #{ms => quorate_bench:median(Times) / 1000}.

handovers(Holder, Standby, Until) ->
    Holder ! {hold, self(), Standby},
    SentAt = message_from(Holder),
    Time = message_from(Standby) - SentAt,
    case now_us() < Until of
        true -> [Time | handovers(Holder, Standby, Until)];
        false -> [Time]
    end.

%% The kill follows a renewal at once, which is the worst case.
after_kill(System, Context, [StandbyNode | _] = Nodes) ->
    {Victim, OsPid} = start_node(Context, unique("victim")),
    _ = [true = erpc:call(Victim, net_kernel, connect_node, [Node]) || Node <- Nodes],
    Leader = leader(System),
    {Holder, Standby} = Pair = start_pair(System, Victim, StandbyNode, {renew, ?KILL_TTL_MS}),
    Holder ! {hold, self(), Standby},
    SentAt = message_from(Holder),
    true = unlink(Holder),
    test_cluster:kill(OsPid),
    Time = message_from(Standby) - SentAt,
    Leader = leader(System),
    stop_pair(Pair),
    #{ms => Time / 1000}.

%% On a new cluster, so that the growth of its memory is that of these locks. The run lasts seven
%% periods, about twice the ttl.
renewals(#system{addresses = Addresses, os_pids = OsPids} = System, Nodes, Locks, PeriodMs) ->
    {Filling, Measured} = {4, 3},
    {Address, _} = Leader = leader(System),
    {_, OsPid} = lists:keyfind(Address, 1, lists:zip(Addresses, OsPids)),
    Plan = #{locks => Locks div ?RENEWERS, period_ms => PeriodMs, ttl_ms => 10000,
             filling => Filling, measured => Measured},
    Renewers = start_callers(?RENEWERS, renewer, Plan, System, Nodes),
    EmptyKib = test_cluster:resident_kib(OsPid),
    go(Renewers, now_us()),
    timer:sleep(Filling * PeriodMs),
    {Start, CpuBefore} = {now_us(), cpu_ms([OsPid])},
    Results = results(Renewers),
    {Ms, CpuMs} = {(now_us() - Start) / 1000, cpu_ms([OsPid]) - CpuBefore},
    FullKib = test_cluster:resident_kib(OsPid),
    Leader = leader(System),
    ok = test_cluster:signal_all("KILL", OsPids),
    Sum = fun(Key) -> lists:sum([map_get(Key, Result) || Result <- Results]) end,
    #{cores => CpuMs / Ms, bytes => (FullKib - EmptyKib) * 1024 / Locks,
      rate => Sum(renewals) * 1000 / Ms, expired => Sum(expired)}.

%% --- Systems and callers ------------------------------------------------------------------

start(quorate, Context) -> start(quorate, bench_lock_quorate, Context);
start(baseline, Context) ->
    start(baseline, bench_lock_quorate, Context#{program := os:getenv("BASELINE")});
start(etcd, Context) -> start(etcd, bench_lock_etcd, Context).

start(Name, Module, Context) ->
    {Addresses, OsPids} = lists:unzip(Module:start(Context, unique("c"))),
    #system{name = Name, module = Module, addresses = Addresses, os_pids = OsPids}.

leader(#system{name = global}) -> {none, 0};
leader(#system{module = Module, addresses = Addresses}) -> Module:leader(Addresses).

%% Schedulers that wait busily would take the CPUs from the members.
start_node(#{work := Work} = Context, Name) ->
    Flags = ["+sbwt", "none", "+sbwtdcpu", "none", "+sbwtdio", "none"],
    {Node, _} = Started =
        test_cluster:start_erl(Context#{ebin := filename:join(Work, "ebin")}, Name, Flags, "ok."),
    true = test_cluster:await(Node, fun() -> net_adm:ping(Node) =:= pong end, ?WAIT_MS),
    Started.

%% Returns when all of them are ready.
start_callers(Count, Role, Argument, #system{module = Module, addresses = Addresses}, Nodes) ->
    Driver = self(),
    Callers = [begin
                   Args = [{Module, cyclic(N, Addresses)}, unique_id(), Argument],
                   spawn_link(cyclic(N, Nodes),
                              fun() -> Driver ! {self(), apply(bench_lock, Role, Args)} end)
               end || N <- lists:seq(1, Count)],
    _ = [Caller ! {ready, Driver} || Caller <- Callers],
    _ = [ready = message_from(Caller) || Caller <- Callers],
    Callers.

go(Callers, Time) -> lists:foreach(fun(Caller) -> Caller ! {go, Time} end, Callers).

results(Callers) -> lists:map(fun message_from/1, Callers).

start_pair(System, HolderNode, StandbyNode, How) ->
    #system{module = Module, addresses = Addresses} = System,
    {Leader, _} = leader(System),
    Followers = Addresses -- [Leader],
    Id = unique_id(),
    {spawn_link(HolderNode, bench_lock, holder, [{Module, cyclic(0, Followers)}, Id, How]),
     spawn_link(StandbyNode, bench_lock, standby, [{Module, cyclic(1, Followers)}, Id, none])}.

stop_pair(Pair) ->
    lists:foreach(fun(Pid) -> unlink(Pid), exit(Pid, kill) end, tuple_to_list(Pair)).

message_from(Pid) ->
    receive
        {Pid, Message} -> Message;
        {'EXIT', From, Reason} when is_pid(From), Reason =/= normal -> error({caller, Reason})
    after ?WAIT_MS -> error({no_answer, Pid})
    end.

cyclic(N, List) -> lists:nth(1 + N rem length(List), List).

unique(Prefix) -> Prefix ++ integer_to_list(erlang:unique_integer([positive, monotonic])).

unique_id() -> list_to_binary(unique("id")).

cpu_ms(OsPids) -> lists:sum(lists:map(fun test_cluster:cpu_ms/1, OsPids)).

now_us() -> os:system_time(microsecond).

%% --- Tables -------------------------------------------------------------------------------

%% [[{Name, Result}]], a list for each round.
rounds(Systems, Measure) ->
    [[{Name, Measure(System)} || #system{name = Name} = System <- Systems]
     || _ <- lists:seq(1, quorate_bench:rounds())].

%% The ratio is that of the first column, within each round.
table(Title, [{First, _} | _] = Columns, Rounds) ->
    io:format("~n~s~n", [Title]),
    line("", [Heading || {_, Heading} <- Columns] ++ ["Quorate / it"]),
    lists:foreach(fun({Name, _}) ->
        Ratios = [Ours / max(1.0e-9, Theirs)
                  || {Ours, Theirs} <- lists:zip(column(quorate, First, Rounds),
                                                 column(Name, First, Rounds))],
        line(Name, [spread(column(Name, Key, Rounds)) || {Key, _} <- Columns] ++
                       [spread(Ratios) || Name =/= quorate])
    end, hd(Rounds)).

column(Name, Key, Rounds) -> [map_get(Key, proplists:get_value(Name, Round)) || Round <- Rounds].

line(Name, Cells) ->
    Line = [io_lib:format("  ~-9s", [Name]) | [string:pad(Cell, 24) || Cell <- Cells]],
    io:format("~s~n", [string:trim(Line, trailing)]).

spread(Values) ->
    [number(quorate_bench:median(Values)), " [", number(lists:min(Values)), "..",
     number(lists:max(Values)), "]"].

number(Value) when is_integer(Value); Value >= 100 -> integer_to_list(round(Value));
number(Value) -> io_lib:format("~.2f", [Value]).
