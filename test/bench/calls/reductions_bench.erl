%% SPDX-License-Identifier: Apache-2.0
%% Counts the reductions of a whole node for a read, a write, a wake, a sleep and a workflow, and
%% compares them with the table in ../README.md. Nothing runs concurrently, so no count depends on
%% how operations share batches. Timers of the node only add to a sample, so a low sample counts.
-module(reductions_bench).
-export([main/0, count/0]).

-define(SAMPLES, 60).
%% The first samples load code, and are not taken with an index of processes.
-define(WARM_UP, 10).
-define(CALLS, 50).
%% For the work that follows a wake or a sleep, such as the write of the journal.
-define(AFTER_MS, 15).
-define(TOLERANCE_PERCENT, 3).
%% Other releases count differently.
-define(OTP, "25").
-define(SERVER, {servers_counter, 1}).

main() ->
    Nodes = calls_kit:cluster([1], #{lease_profile => patient, log_level => warn},
                              os:getenv("QUORATE_EBIN")),
    Counts = calls_kit:call(hd(Nodes), ?MODULE, count, []),
    ok = calls_kit:stop(Nodes),
    {ok, Page} = file:read_file(os:getenv("BENCH_PAGE")),
    io:format("~-10s ~8s ~14s~n", ["reductions", "counted", "in the table"]),
    Verdicts = [row(Name, Count, written(Name, Page)) || {Name, Count} <- Counts],
    [_, Failed, _] = Sums = [length([V || V <- Verdicts, V =:= Verdict])
                             || Verdict <- [passed, failed, skipped]],
    io:format("reductions: ~b passed, ~b failed, ~b skipped~n", Sums),
    halt(min(Failed, 1)).

written(Name, Page) ->
    {match, [Digits]} = re:run(Page, ["^## Reductions$.*?^\\| ", Name, " \\| ([0-9,]+) \\|$"],
                               [multiline, dotall, {capture, all_but_first, list}]),
    list_to_integer([Digit || Digit <- Digits, Digit =/= $,]).

%% Less than in the table is a reason to change the table, and no failure.
row(Name, Counted, Written) ->
    Verdict = case erlang:system_info(otp_release) of
                  ?OTP when Counted * 100 =< Written * (100 + ?TOLERANCE_PERCENT) -> passed;
                  ?OTP -> failed;
                  _ -> skipped
              end,
    io:format("~-10s ~8b ~14b  ~s~n", [Name, Counted, Written, Verdict]),
    Verdict.

%% On the node

count() ->
    _ = call(add),
    Reads = samples(fun() -> calls(get) end),
    Writes = samples(fun() -> calls(add) end),
    {Sleeps, Wakes} = lists:unzip(samples(fun sleep_and_wake/0)),
    [{"read", low(Reads)}, {"write", low(Writes)}, {"wake", low(Wakes)}, {"sleep", low(Sleeps)},
     {"workflow", low(samples(fun workflow/0))}].

samples(Sample) -> lists:nthtail(?WARM_UP, [Sample() || _ <- lists:seq(1, ?WARM_UP + ?SAMPLES)]).

%% Not the lowest, from which a pause of the node may have cut work off.
low(Samples) -> lists:nth(?SAMPLES div 6, lists:sort(Samples)).

calls(Request) -> reductions(fun() -> repeat(?CALLS, Request) end) div ?CALLS.

repeat(0, _) -> ok;
repeat(Count, Request) -> _ = call(Request), repeat(Count - 1, Request).

sleep_and_wake() ->
    Id = quorate_server:id(?SERVER),
    %% The group leader is the last process of a sandbox to exit.
    {ok, #{pid := Pid}} = quorate:sandbox(Id),
    {group_leader, Leader} = process_info(Pid, group_leader),
    Monitor = monitor(process, Leader),
    Sleep = reductions(fun() ->
        _ = call(sleep),
        receive {'DOWN', Monitor, process, _, _} -> timer:sleep(?AFTER_MS) end
    end),
    ok = calls_kit:until(fun() ->
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end, 60000),
    {Sleep, reductions(fun() -> _ = call(add), timer:sleep(?AFTER_MS) end)}.

workflow() ->
    Server = {servers_flow, erlang:unique_integer([positive])},
    reductions(fun() ->
        {ok, 3} = quorate_server:call(Server, {run, 3}, 60000),
        timer:sleep(?AFTER_MS)
    end).

reductions(Fun) ->
    {Before, _} = statistics(exact_reductions),
    ok = Fun(),
    {After, _} = statistics(exact_reductions),
    After - Before.

call(Request) ->
    {ok, Reply} = quorate_server:call(?SERVER, Request, 60000),
    Reply.
