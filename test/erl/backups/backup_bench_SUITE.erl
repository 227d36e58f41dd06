%% SPDX-License-Identifier: Apache-2.0
%% Measures backups and a restore. BACKUP_STATES sets the number of states.
-module(backup_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(STATE_SIZE, 4096).
-define(USUAL_MS, 3000).

suite() ->
    [{timetrap, {minutes, 20}}].

all() ->
    [backup_and_restore].

init_per_suite(Config) ->
    [{context, quorate_ct:start(backup_bench)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

backup_and_restore(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Count = list_to_integer(os:getenv("BACKUP_STATES", "100000")),
    Client = quorate_ct:node(Context, "client"),
    [First | _] = Old = ct_backup:cluster(Context, Client, ["q1", "q2", "q3"]),
    Worker = quorate_ct:worker(Context, "w", Old, ?CAPACITY),
    _ = quorate_ct:await_worker(Client, First, Worker),
    {ok, _} = quorate_ct:call(Worker, quorate, create_sandbox, [<<"c">>, ct_counter:spec()]),
    Key = ct_backup:key(Context, "key"),
    Run = fun(Member, Title, [Command | Args]) ->
        measure(Context, Member, Title,
                ["backup", Command, filename:join(Work, "backups"), "--key-file", Key | Args])
    end,
    Fill = fun(From, To) ->
        ct_backup:fill(Client, First, {From, To}, fun(_) -> rand:bytes(?STATE_SIZE) end)
    end,
    ok = Fill(1, Count div 10),
    _ = Run(First, "a tenth", ["create"]),
    ok = Fill(Count div 10 + 1, Count),
    _ = with_calls(Worker, "usual", fun() -> timer:sleep(?USUAL_MS) end),
    #{<<"cluster">> := Cluster} =
        with_calls(Worker, "during", fun() -> Run(First, "full", ["create", "--full"]) end),
    ok = quorate_ct:on(Worker, fun() ->
        lists:foreach(fun(N) -> ok = quorate:stop_sandbox(ct_backup:id(N)) end,
                      lists:seq(1, Count div 100))
    end),
    ok = Fill(1, Count div 100),
    _ = Run(First, "incremental", ["create"]),
    ok = quorate_ct:kill_node(Context, Worker),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Old],
    [ok = file:del_dir_r(Dir) || #{dir := Dir} <- Old],
    [New | _] = ct_backup:cluster(Context, Client, ["r1", "r2", "r3"]),
    _ = Run(New, "restore", ["restore", "--cluster", Cluster]).

measure(Context, Member, Title, Args) ->
    {0, Output, Usage} =
        quorate_ct:run(Context, "/usr/bin/time",
                       ["-f", "%e s, %M KiB", quorate_ct:program() | Args] ++ ["-o", "json"],
                       #{env => ct_backup:target(Context, Member), timeout => 600000}),
    Result = ct_json:decode(Output),
    Shown = maps:with([<<"sandboxes">>, <<"changed">>, <<"written_bytes">>], Result),
    ct:pal("~s: ~s; ~0p", [Title, string:trim(Usage), Shown]),
    Result.

%% Runs Work while one caller makes durable calls, one after the other.
with_calls(Worker, Title, Work) ->
    Caller = quorate_ct:on(Worker, fun() -> spawn(fun() -> call([]) end) end),
    Result = Work(),
    Times = quorate_ct:on(Worker, fun() ->
        Caller ! {stop, self()},
        receive {times, Found} -> lists:sort(Found) end
    end),
    [P50, P99] = [lists:nth(1 + length(Times) * P div 100, Times) || P <- [50, 99]],
    ct:pal("calls ~s: ~b, p50 ~b us, p99 ~b us", [Title, length(Times), P50, P99]),
    Result.

call(Times) ->
    {Time, {ok, {ok, _}}} = timer:tc(quorate, call, [<<"c">>, add, 40000]),
    receive {stop, From} -> From ! {times, Times} after 0 -> call([Time | Times]) end.
