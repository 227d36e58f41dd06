%% SPDX-License-Identifier: Apache-2.0
%% The phases of test/bench/keys. CPU time includes that of PostgreSQL.
-module(keys_bench).
-export([main/1, beside/2, number/2, p99/1, row/3, watch/2]).
-import(keys_cluster, [key/1, ask/2, sleep/1, settle/1, await/1, heap/1, sum/2, members_cpu/1]).

-define(PHASES, [backup, verify, calls, restart, copy, copy_busy, adopt, restore]).
-define(FEW, 10000).
-define(AWAKE, 2000).
-define(WRITES, 15000).
%% The members check their new entries two seconds after evictions.
-define(EVICTIONS_MS, 2000).
%% The scrubs after a start are so slow that the member looks idle meanwhile.
-define(SCRUBBED_A_MS, 8).

main([Keys, "3", "members", "recover"]) ->
    os:putenv("BENCH_SERVER", "keys_dormant"),
    keys_cluster:delete(keys_recovery:run(filled(1, list_to_integer(Keys), 3, members)));
main([Keys, Members, Store, "update"]) ->
    Cluster = filled(1, list_to_integer(Keys), list_to_integer(Members), list_to_atom(Store)),
    keys_cluster:delete(keys_updates:run(Cluster));
main([Keys, "1", Store, "jobs"]) ->
    os:putenv("BENCH_SERVER", "keys_jobs"),
    keys_cluster:delete(keys_jobs:run(filled(1, list_to_integer(Keys), 1, list_to_atom(Store))));
main([Keys, Members, Store | Phases]) ->
    Cluster = filled(1, list_to_integer(Keys), list_to_integer(Members), list_to_atom(Store)),
    Chosen = [P || P <- ?PHASES, Phases =:= [] orelse lists:member(atom_to_list(P), Phases)],
    keys_cluster:delete(lists:foldl(fun phase/2, Cluster, Chosen)).

row(Title, Format, Args) -> io:format("~-36s" ++ Format ++ "~n", [Title | Args]).

filled(First, Keys, Members, Store) ->
    #{nodes := [Leader | _]} = C = keys_cluster:new(First, Members, Store),
    {_, Seconds, Cpu, Peak} = watch(C, fun() -> keys_cluster:fill(C, Keys) end),
    settle(C),
    #{sandboxes_evicted := Evicted, states_used_bytes := Used} = calls_kit:metrics(Leader),
    row("keys", "~b (~b evicted) in ~.1f s, ~b a second, members' cpu ~.1f s",
        [Keys, Evicted, Seconds, round(Keys / Seconds), Cpu]),
    row("a member's heap", "~b MB (~b MB during the fill); its store ~b MB",
        [heap(C), Peak, Used div 1000000]),
    [row("  " ++ File, "~b MB", [Size div 1000000])
     || File <- ["entries.mdb", "state.mdb"],
        Size <- [filelib:file_size(filename:join(calls_kit:dir(Leader), File))], Size > 0],
    [row("the database", "~s MB", [Size])
     || Server <- maps:get(database, C),
        {ok, Size} <- [test_postgres:sql(Server, "SELECT pg_database_size('quorate') / 1000000")]],
    C#{keys => Keys, used => 0}.

%% Returns the result, the seconds, the members' CPU seconds, and their largest heap.
watch(C, Work) ->
    Cpu = members_cpu(C),
    {{Us, Result}, Heaps} = beside(fun() -> timer:tc(Work) end,
                                   fun() -> timer:sleep(100), [heap(C)] end),
    {Result, Us / 1.0e6, members_cpu(C) - Cpu, lists:max(Heaps)}.

%% Repeats Sample until Work returns.
beside(Work, Sample) ->
    {_, Ref} = spawn_monitor(fun() -> exit({done, Work()}) end),
    beside(Ref, Sample, Sample()).

beside(Ref, Sample, Samples) ->
    receive {'DOWN', Ref, _, _, Exit} -> {done, Result} = Exit, {Result, Samples}
    after 0 -> beside(Ref, Sample, Sample() ++ Samples)
    end.

%% Returns a function for Count keys that are scattered, and not used before. The last keys of the
%% fill are left out, since they are not evicted.
scattered(#{keys := Keys, used := Used} = C, Count) ->
    Range = max(?FEW, Keys - 60000),
    {fun(I) -> key((Used + I) * 2147483647 rem Range + 1) end, C#{used := Used + Count}}.

run(#{nodes := Nodes}, Count, Op) -> servers_load:run(Nodes, 64, Count, Op).

phase(backup, #{keys := Keys} = C) ->
    Full = backup("full backup", C),
    over_full(backup("incremental, no change", C), Full),
    {Key, Next} = scattered(C, Keys div 100),
    [run(C, min(?FEW, Keys div 100 - Done), fun(I) -> ask(Key(Done + I), add),
                                                      sleep(Key(Done + I)) end)
     || Done <- lists:seq(0, Keys div 100 - 1, ?FEW)],
    settle(C),
    over_full(backup("incremental, 1 % changed", C), Full),
    Next;
phase(verify, C) ->
    filelib:is_dir(repository()) orelse backup("full backup", C),
    _ = command("verify", C, ["verify", repository()]),
    C;
phase(calls, #{nodes := Nodes, store := Store} = C) ->
    Few = filled(11, ?FEW, length(Nodes), Store),
    {Rounds, [Next, _]} =
        lists:mapfoldl(fun(_, Both) -> lists:unzip([calls(Of) || Of <- Both]) end, [C, Few],
                       lists:seq(1, list_to_integer(os:getenv("QUORATE_BENCH_ROUNDS", "5")))),
    [ratio(Title, [{maps:get(Op, A), maps:get(Op, B)} || [A, B] <- Rounds])
     || {Title, Op} <- [{"create, over 10,000 keys", create}, {"write, over 10,000 keys", write}]],
    ratio("wake evicted, over sleeping", [{A, B} || [#{first := A, second := B}, _] <- Rounds]),
    ratio("first wake, over 10,000 keys", [{A, B} || [#{first := A}, #{first := B}] <- Rounds]),
    row("a member's heap", "~b MB", [heap(C)]),
    keys_cluster:delete(Few),
    Next;
phase(restart, #{nodes := Nodes, keys := Keys} = C) ->
    #{name := [$n | Number]} = Old = lists:last(Nodes),
    Others = Nodes -- [Old],
    keys_cluster:kill(Old),
    {Cpu, Began} = {members_cpu(C#{nodes := Others}), seconds()},
    New = keys_cluster:node(list_to_integer(Number), C),
    [calls_kit:connect(New, Other) || Other <- Others],
    await(fun() -> maps:get(sandboxes, calls_kit:metrics(New)) >= Keys end),
    Started = seconds(),
    Next = C#{nodes := Others ++ [New]},
    timer:sleep(2000 + Keys div ?SCRUBBED_A_MS),
    settle(Next),
    row("a restart with its check", "cpu ~.1f s, of all members ~.1f s, in ~.1f s",
        [members_cpu(Next#{nodes := [New]}), members_cpu(Next) - Cpu, seconds() - Began]),
    row("", "it answers after ~.1f s; ~b MB", [Started - Began, heap(Next)]),
    Next;
phase(copy, #{nodes := [_, _, _], store := members} = C) ->
    replace("states copied, no callers", 4, C);
phase(copy_busy, #{nodes := [First, _, _], store := members} = C) ->
    {Key, Used} = scattered(C, 16),
    Call = fun(Ms) ->
        element(2, servers_load:run([First], 16, {ms, Ms}, fun(I) -> ask(Key(I), add) end))
    end,
    _ = Call(500),
    Before = p99(Call(4000)),
    {Next, Times} = beside(fun() -> replace("states copied, 16 callers", 5, Used) end,
                           fun() -> Call(500) end),
    row("  p99 of their writes", "~.2f (~b us, before ~b us)",
        [p99(Times) / Before, p99(Times), Before]),
    Next;
phase(adopt, #{nodes := Nodes, store := postgres, keys := Keys} = C) ->
    #{cluster := Old} = calls_kit:call(hd(Nodes), quorate_client, read,
                                       [store_manager, status, []]),
    lists:foreach(fun keys_cluster:delete_node/1, Nodes),
    New = keys_cluster:start(31, length(Nodes), C),
    Words = ["store", "adopt", "--force", "--cluster", Old],
    {{Output, _, _}, Seconds, Cpu, Heap} =
        watch(New, fun() -> keys_cluster:command(New, Words) end),
    true = number("sandboxes", Output) >= Keys,
    row("adoption", "~.1f s; members: cpu ~.1f s, heap ~b MB", [Seconds, Cpu, Heap]),
    run(New, 100, fun(I) -> true = ask(key(I * Keys div 100), get) >= 1 end),
    _ = file:del_dir_r(repository()),
    New;
phase(restore, #{nodes := Nodes, store := Store, keys := Keys} = C) ->
    filelib:is_dir(repository()) orelse backup("full backup", C),
    #{cluster := Old} = calls_kit:call(hd(Nodes), erlang, apply, [fun() ->
        element(2, quorate_merge:look(hd(quorate_node_table:members())))
    end, []]),
    keys_cluster:delete(C),
    New = keys_cluster:new(21, length(Nodes), Store),
    {_, _, Output} = command("restore", New, ["restore", repository(), "--cluster", Old]),
    true = number("sandboxes", Output) >= Keys,
    run(New, 100, fun(I) -> true = ask(key(I * Keys div 100), get) >= 1 end),
    New;
phase(_, C) ->
    C.

seconds() -> erlang:monotonic_time(millisecond) / 1000.
p99(Times) -> lists:nth(max(1, length(Times) * 99 div 100), lists:sort(Times)).

%% Backups

repository() -> keys_cluster:path(["backups"]).

backup(Title, #{keys := Keys} = C) ->
    {Cpu, Seconds, Output} = command(Title, C, ["create", repository(), "--unencrypted"]),
    true = number("sandboxes", Output) >= Keys,
    Written = number("written_bytes", Output),
    row("", "~b states and ~.1f MB written", [number("changed", Output), Written / 1.0e6]),
    [Cpu, Seconds, Written].

over_full(Costs, Full) ->
    row("  over a full backup", "cpu ~.3f, time ~.3f, bytes ~.3f",
        [A / B || {A, B} <- lists:zip(Costs, Full)]).

command(Title, C, Words) ->
    {{Output, Own, Memory}, Seconds, Cpu, Heap} =
        watch(C, fun() -> keys_cluster:command(C, ["backup" | Words]) end),
    row(Title, "~.1f s; the command: cpu ~.2f s, peak ~b MB; members: cpu ~.2f s, peak heap ~b MB",
        [Seconds, Own, Memory, Cpu, Heap]),
    {Own + Cpu, Seconds, Output}.

number(Key, Json) ->
    {match, [Digits]} = re:run(Json, [$", Key, "\": *(\\d+)"], [{capture, [1], list}]),
    list_to_integer(Digits).

%% Calls

calls(C) ->
    {Key, Next} = scattered(C, ?AWAKE),
    New = fun(I) -> <<(Key(I))/binary, "n">> end,
    Wake = fun(Of) -> cost(C, ?AWAKE, fun(I) -> ask(Of(I), add) end) end,
    Sleep = fun(Of) -> run(C, ?AWAKE, fun(I) -> sleep(Of(I)) end) end,
    Rest = fun() -> timer:sleep(600 + min(1, sum(sandboxes_evicted, C)) * ?EVICTIONS_MS) end,
    First = Wake(Key),
    Sleep(Key),
    Rest(),
    Second = Wake(Key),
    Write = cost(C, ?WRITES, fun(_) -> ask(Key(rand:uniform(?AWAKE)), add) end),
    Create = Wake(New),
    [Sleep(Of) || Of <- [Key, New]],
    {#{first => First, second => Second, write => Write, create => Create}, Next}.

%% CPU microseconds of one operation, with the work that follows its answer.
cost(C, Count, Op) ->
    Before = keys_cluster:cpu(C),
    run(C, Count, Op),
    timer:sleep(600),
    (keys_cluster:cpu(C) - Before) * 1.0e6 / Count.

ratio(Title, Pairs) ->
    [{Least, _, _} | _] = Sorted = lists:sort([{X / Y, X, Y} || {X, Y} <- Pairs]),
    {Median, A, B} = lists:nth(length(Sorted) div 2 + 1, Sorted),
    {Most, _, _} = lists:last(Sorted),
    row(Title, "cpu ~.2f (~.2f to ~.2f): ~b us, ~b us", [Median, Least, Most, round(A), round(B)]).

%% Replacing a member

%% As in a rolling deployment: a standby copies all, and then a voter stops.
replace(Title, Number, #{nodes := [First, Old, Third], keys := Keys} = C) ->
    New = keys_cluster:node(Number, C),
    Next = C#{nodes := [First, Third, New]},
    calls_kit:connect(New, First),
    Began = seconds(),
    await(fun() -> maps:get(standby_ready, calls_kit:metrics(New)) =:= 1 end),
    Ready = seconds(),
    ok = calls_kit:call(Old, application, stop, [quorate]),
    calls_kit:stop([Old]),
    await(fun() -> sum(states_complete, Next) =:= sum(states, Next) end),
    row(Title, "~b a second; the standby is ready after ~.1f s, and takes over in ~.1f s; ~b MB",
        [round(Keys / (seconds() - Began)), Ready - Began, seconds() - Ready, heap(Next)]),
    ok = file:del_dir_r(calls_kit:dir(Old)),
    Next.
