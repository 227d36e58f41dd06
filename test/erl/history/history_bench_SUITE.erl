%% SPDX-License-Identifier: Apache-2.0
%% Measures history and timers, with three members and two workers. Each case
%% prints a line that begins with `bench:'. DUE sets the number of timers that are due at once.
-module(history_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 20000}).

suite() ->
    [{timetrap, {minutes, 10}}].

all() ->
    [bytes_of_small_changes, writes_with_history, reverts, late_timers, timers_due_at_once].

init_per_suite(Config) ->
    ct_cluster:workers(["a", "b"], ?CAPACITY, [],
                       ct_cluster:start(quorate_ct:start(history_bench), Config)).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

on_worker(Config, Fun) ->
    ok = quorate_ct:load(hd(?config(workers, Config)), [?MODULE]),
    quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Fun, []], 600000).

say(Format, Arguments) -> ct:pal("bench: " ++ Format, Arguments).

create(Id, Options) ->
    {ok, _} = quorate:create_sandbox(Id, ct_any_term:spec(true), Options#{checkpoint => manual}),
    ok.

percentiles(Values) ->
    Sorted = lists:sort(Values),
    [lists:nth(ceil(Share * length(Sorted)), Sorted) || Share <- [0.5, 0.99, 1]].

%% Each write replaces one in a hundred values of the map, or one value.
write_changes(Id, Count) ->
    ct_any_term:run(Id, fun(First) ->
        timer:tc(fun() ->
            lists:foldl(fun(_, Map) ->
                Keys = [rand:uniform(map_size(Map))
                        || _ <- lists:seq(0, (map_size(Map) - 1) div 100)],
                Next = maps:merge(Map, maps:from_list([{Key, rand:bytes(95)} || Key <- Keys])),
                {ok, _} = quorate:replicate_state(Next),
                Next
            end, First, lists:seq(1, Count))
        end)
    end).

create_map(Id, Options, Count) ->
    ok = create(Id, Options),
    ct_any_term:write(Id, maps:from_list([{Key, rand:bytes(95)} || Key <- lists:seq(1, Count)])).

%% Of the loopback device, which all nodes share, and of the members' writes to their disks.
bytes(Config) ->
    Number = fun(Path, Pattern) ->
        Text = os:cmd("cat " ++ Path),
        {match, [Digits]} = re:run(Text, Pattern, [{capture, all_but_first, list}]),
        list_to_integer(Digits)
    end,
    Pids = [quorate_ct:os_pid(?config(context, Config), hd(string:split(atom_to_list(Node), "@")))
            || #{node := Node} <- ?config(members, Config)],
    [Number("/proc/net/dev", "lo: *([0-9]+)"),
     lists:sum([Number(lists:concat(["/proc/", Pid, "/io"]), "\nwrite_bytes: ([0-9]+)")
                || Pid <- Pids])].

bytes_of_small_changes(Config) ->
    [Whole | Others] =
        [begin
             _ = on_worker(Config, fun() -> create_map(Id, Options, 10200) end),
             Before = bytes(Config),
             _ = on_worker(Config, fun() -> write_changes(Id, Count) end),
             [(B - A) div Count || {A, B} <- lists:zip(Before, bytes(Config))]
         end || {Id, Options, Count} <- [{whole, #{}, 30}, {patches, #{patches => true}, 400},
                                         {history, #{history => true}, 400}]],
    Shares = [[round(1000 * B / A) / 10 || {A, B} <- lists:zip(Whole, Each)] || Each <- Others],
    say("bytes for each write on the wire and to disks: whole ~w; patches and history ~w, in "
        "percent ~w", [Whole, Others, Shares]).

writes_with_history(Config) ->
    Rounds = on_worker(Config, fun() ->
        _ = [create_map(Id, Options, 40) || {Id, Options} <- [{p, #{}}, {h, #{history => true}}]],
        [[300000000 div write_changes(Id, 300) || Id <- [p, h]] || _ <- lists:seq(1, 9)]
    end),
    say("writes/s of 4 KiB without and with history: ~w; ratios ~w",
        [Rounds, lists:sort([round(100 * H / P) / 100 || [P, H] <- Rounds])]).

reverts(Config) ->
    Times = on_worker(Config, fun() ->
        _ = create_map(reverted, #{history => true}, 40),
        _ = write_changes(reverted, 100),
        [element(1, timer:tc(fun() -> {ok, _} = quorate:revert_state(reverted, previous) end))
         || _ <- lists:seq(1, 200)]
    end),
    say("revert, median, p99 and most in us: ~w", [percentiles(Times)]).

%% Sets a timer in each of many servers, which then sleep. Returns the delays of the timers in ms.
delays(Config, Keys, LeadMs, StepMs) ->
    [ok = quorate_ct:call(W, ct_reminder, configure, [#{sleep_after => 100}])
     || W <- ?config(workers, Config)],
    on_worker(Config, fun() ->
        {Self, First} = {self(), os:system_time(millisecond) + LeadMs},
        Set = fun(Place, Key) ->
            At = First + Place * StepMs,
            Tell = fun() -> Self ! {late, os:system_time(millisecond) - At} end,
            Fire = fun(_) -> {noreply, [fired], [{after_save, Tell}]} end,
            {ok, ok} = ct_reminder:add(Key, set, [{timer, a, {at, At}, Fire}])
        end,
        Places = lists:enumerate(Keys),
        _ = [spawn_link(fun() -> [Set(P, Key) || {P, Key} <- Places, P rem 32 =:= N] end)
             || N <- lists:seq(0, 31)],
        timer:sleep(LeadMs - 200),
        #{sandboxes_sleeping := Sleeping} = quorate:status(),
        {Sleeping, [receive {late, Ms} -> Ms end || _ <- Keys]}
    end).

late_timers(Config) ->
    {Sleeping, Delays} = delays(Config, lists:seq(-300, -1), 3000, 10),
    say("300 timers, ~b sleeping; median, p99 and most delay in ms: ~w",
        [Sleeping, percentiles(Delays)]).

timers_due_at_once(Config) ->
    Count = list_to_integer(os:getenv("DUE", "10000")),
    {Sleeping, Delays} = delays(Config, lists:seq(1, Count), 3000 + 3 * Count, 0),
    say("~b timers at once, ~b sleeping; median, p99 and most delay in ms: ~w",
        [Count, Sleeping, percentiles(Delays)]).
