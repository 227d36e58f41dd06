%% SPDX-License-Identifier: Apache-2.0
%% Servers across three zones, on network disks. The script `run' lists the parts and the
%% variables. The caller is on a follower's node.
-module(trips_bench).
-export([main/1]).
-import(trips_cluster, [ask/2, delays/2, on/2, new_key/0, setting/2, is_wanted/1]).
-import(servers_load, [together/1]).

-define(ZONES, #{link => 500, disk => setting("FSYNC_US", 2000)}).
-define(WARM_UP_MS, 1500).

main([Name]) ->
    Part = list_to_atom(Name),
    Nodes = trips_cluster:start(settings(Part)),
    %% The model would otherwise measure a member that can't pace its commits.
    #{pacing := Pacing} = calls_kit:call(hd(Nodes), quorate, status, []),
    true = lists:member(Pacing, [idle, active]),
    part(Part, Nodes),
    calls_kit:stop(Nodes).

settings(evicted) -> #{sleeping_max => 0};
settings(evicting) -> #{sleeping_max => 0};
settings(_) -> #{}.

part(iops, Nodes) -> scattered("Quorate", 300, Nodes, fill(Nodes), fun() -> ok end);
part(evicting, Nodes) -> evicting(Nodes);
part(ra_iops, Nodes) -> ra_scattered(Nodes);
part(pacing, Nodes) -> pacing(Nodes);
part(slow, Nodes) -> slow(Nodes);
part(balance, Nodes) -> balance(Nodes);
part(Part, Nodes) -> trips_counts:table(Part, Nodes).

%% Scattered writes

%% The third node gets no keys, so that its loss moves none.
fill([L, F, #{node := Third}]) ->
    _ = calls_kit:call(L, quorate, drain, [Third]),
    Write = fun(Key) -> ask(Key, fill) end,
    each(F, Write, lists:seq(1, keys())),
    Write.

keys() -> setting("KEYS", 4000).

each(N, Fun, Keys) ->
    Shares = maps:groups_from_list(fun(Key) -> erlang:phash2(Key, 64) end, Keys),
    Callers = [fun() -> lists:map(Fun, Share) end || Share <- maps:values(Shares)],
    lists:append(on(N, fun() -> together(Callers) end)).

ra_scattered([_, F, _] = Nodes) ->
    Leader = trips_cluster:start_ra(Nodes),
    Write = fun(Key) ->
                    {ok, ok, _} = ra:process_command(Leader, {store, Key, rand:bytes(256)}, 30000)
            end,
    each(F, Write, lists:seq(1, keys())),
    scattered("ra", 300, Nodes, Write, fun() -> ok end).

%% Beside the writes, other keys go to sleep, and are evicted.
evicting([_, F, _] = Nodes) ->
    Write = fill(Nodes),
    each(F, fun(Key) -> ask(Key, add), ask(Key, sleep) end,
         [new_key() || _ <- lists:seq(1, keys())]),
    Rate = setting("EVICTIONS", 100),
    Sleep = fun(Key) -> timer:sleep(1000 div Rate), spawn(fun() -> ask(Key, sleep) end) end,
    Beside = fun() ->
                     Keys = [new_key() || _ <- lists:seq(1, duration_ms() * Rate div 1000)],
                     each(F, fun(Key) -> ask(Key, add) end, Keys),
                     calls_kit:call(F, erlang, spawn, [lists, foreach, [Sleep, Keys]])
             end,
    scattered("Quorate, with evictions", 1200, Nodes, Write, Beside).

%% The disk is quick at first, so that the store commits rarely. Pacing may end again if the machine
%% can't keep up, so the status is read during the writes.
pacing([L | _] = Nodes) ->
    Write = fill(Nodes),
    Delays = maps:put(iops, setting("IOPS", 3000), ?ZONES),
    Writer = spawn_link(fun Again() -> latencies(Nodes, Write, Delays), Again() end),
    IsPaced = fun() -> map_get(pacing, calls_kit:call(L, quorate, status, [])) =:= active end,
    {Us, ok} = timer:tc(calls_kit, until, [IsPaced, 30000]),
    true = unlink(Writer),
    true = exit(Writer, kill),
    io:format("~b writes a second: paced after ~b ms~n", [rate(), Us div 1000]).

rate() -> setting("RATE", 100).

duration_ms() -> ?WARM_UP_MS + setting("QUORATE_BENCH_MS", 5000).

scattered(Title, Iops, [_, _, Third] = Nodes, Write, Beside) ->
    io:format("~n~-48s|~9s~9s~9s~10s| p90 over no limit~n",
              [io_lib:format("~s: ~b writes a second", [Title, rate()]),
               "p50 ms", "p90 ms", "p99 ms", "IOPS used"]),
    is_wanted(up) andalso compare("", setting("IOPS", Iops), Nodes, Write, Beside),
    calls_kit:stop([Third]),
    is_wanted(down) andalso
        compare(", a member down", setting("IOPS", Iops), Nodes, Write, Beside).

compare(Text, Iops, Nodes, Write, Beside) ->
    [[_, Free | _] = Unlimited, [_, P90 | _] = Limited] =
        [begin Beside(), latencies(Nodes, Write, Delays) end
         || Delays <- [?ZONES, maps:put(iops, Iops, ?ZONES)]],
    io:format("~-48s|~9.1f~9.1f~9.1f~10b|~n", ["no limit" ++ Text | Unlimited]),
    io:format("~-48s|~9.1f~9.1f~9.1f~10b|~9.2f~n",
              [[integer_to_list(Iops), " IOPS", Text] | Limited] ++ [P90 / Free]).

%% Writes start at a fixed rate, whether or not earlier ones have been answered. Returns their
%% percentiles, and the operations a second of the busiest disk.
latencies([_, F, _] = Nodes, Write, Delays) ->
    Keys = keys(),
    Starts = [I * 1000 div rate() || I <- lists:seq(1, duration_ms() * rate() div 1000)],
    One = fun(Ms) -> timer:sleep(Ms), {Ms, element(1, timer:tc(Write, [rand:uniform(Keys)]))} end,
    delays(Nodes, Delays),
    Before = trips_cluster:operations(),
    Times = on(F, fun() -> together([fun() -> One(Ms) end || Ms <- Starts]) end),
    Used = lists:max(lists:zipwith(fun erlang:'-'/2, trips_cluster:operations(), Before)),
    delays(Nodes, #{}),
    percentiles([50, 90, 99], [Us || {Ms, Us} <- Times, Ms > ?WARM_UP_MS])
        ++ [Used * 1000 div duration_ms()].

percentiles(Percents, Times) ->
    [lists:nth(1 + Percent * length(Times) div 100, lists:sort(Times)) / 1000
     || Percent <- Percents].

%% One slow disk

slow([L, F, O] = Nodes) ->
    io:format("~n~-48s|~9s~9s| p50 over none~n",
              ["a write that wakes, with a disk slow by 120 ms", "p50 ms", "p90 ms"]),
    [None, _] = Healthy = wakes(Nodes, ?ZONES),
    io:format("~-48s|~9.1f~9.1f|~n", ["none" | Healthy]),
    [begin
         [P50, P90] = wakes(Nodes, maps:merge(?ZONES, #{slow => N, disk => 122000,
                                                        other_disks => 2000})),
         io:format("~-48s|~9.1f~9.1f|~9.2f~n", [Title, P50, P90, P50 / None])
     end || {Title, N} <- [{"the caller's", F}, {"the leader's", L}, {"the third", O}]].

wakes([_, F, O] = Nodes, Delays) ->
    Keys = trips_cluster:asleep(sleeping, O, setting("WAKES", 21)),
    Wake = fun(Key) -> timer:sleep(150), element(1, timer:tc(fun() -> ask(Key, add) end)) end,
    delays(Nodes, Delays),
    Times = on(F, fun() -> lists:map(Wake, Keys) end),
    delays(Nodes, #{}),
    percentiles([50, 90], Times).

%% All calls from one node

balance([L, F, O]) ->
    Owners = each(F, fun(Key) -> ask(Key, add) end, lists:seq(1, setting("KEYS", 3000))),
    Counts = [length([Owner || Owner <- Owners, Owner =:= Node]) || #{node := Node} <- [F, L, O]],
    io:format("~n~-48s|~9s~9s~9s| fullest over mean~n~-48s|~9b~9b~9b|~9.2f~n",
              ["all calls from one node", "caller's", "leader's", "third", "servers"]
              ++ Counts ++ [3 * lists:max(Counts) / length(Owners)]).
