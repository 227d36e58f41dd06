%% SPDX-License-Identifier: Apache-2.0
%% Measures the cluster's configuration, with three members and
%% eight workers. It prints lines that begin with `bench:'.
-module(config_sync_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 100}).
-define(READS, 1000000).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [changes_and_reads].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(config_bench), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

changes_and_reads(Config) ->
    Members = ?config(members, Config),
    [First | _] = Workers =
        [quorate_ct:worker(?config(context, Config), "w" ++ integer_to_list(N), Back ++ Front,
                           ?CAPACITY)
         || N <- lists:seq(1, 8), {Front, Back} <- [lists:split(N rem 3, Members)]],
    [quorate_ct:await_worker(?config(client, Config), hd(Members), W) || W <- Workers],
    [ok = quorate_ct:call(W, quorate_config_sync, register, [ct_config_callback]) || W <- Workers],
    On = fun(Fun) -> quorate_ct:call(First, erlang, apply, [Fun, []], 120000) end,
    Fill = fun(Count, Size) ->
        Values = [{"k" ++ integer_to_list(N), <<N:Size/unit:8>>} || N <- lists:seq(1, Count)],
        {ok, _} = On(fun() -> quorate_config_sync:set(Values) end)
    end,
    Fill(100, 50),
    report("100 keys", On(fun() -> changes(200) end)),
    Fill(4095, 96),
    report("4,096 keys, 510 KiB", On(fun() -> changes(100) end)),
    [ok = quorate_ct:call(W, quorate_config_sync, register, [ct_config_callback, #{prefix => n}])
     || W <- Workers],
    report("4,096 keys, 510 KiB, callbacks for one key", On(fun() -> changes(100) end)),
    {Us, ok} = On(fun() -> timer:tc(fun() -> read(?READS) end) end),
    ct:pal("bench: a read takes ~b ns", [Us * 1000 div ?READS]).

%% From the call until all workers have validated the change, and have applied it.
changes(Count) ->
    [begin
         {Us, {ok, #{changed := true, applied := Applied}}} =
             timer:tc(quorate_config_sync, set, [#{n => N}]),
         8 = length(Applied),
         Us / 1000
     end || N <- lists:seq(1, Count)].

read(0) ->
    ok;
read(Left) ->
    {ok, _, _} = quorate_config_sync:get(n),
    read(Left - 1).

report(What, Times) ->
    Sorted = lists:sort(Times),
    At = fun(Share) -> lists:nth(ceil(Share * length(Sorted)), Sorted) end,
    ct:pal("bench: ~s, ~b changes: median ~.1f ms, p99 ~.1f ms, from ~.1f to ~.1f ms",
           [What, length(Times), At(0.5), At(0.99), hd(Sorted), At(1)]).
