%% SPDX-License-Identifier: Apache-2.0
%% Rooms come, move, sleep and go on three nodes: a part of rooms_bench. Twenty rooms stay, tick,
%% and get the members of all others too. It fails if memory still grows in the last third.
%%
%% A daemon's bounded tables (docs/reference/limits.md) look like a leak until they are full. Rooms
%% would need the whole soak to fill the ring of past owners, so plain sandboxes do that early. The
%% log stays in memory until the next snapshot, so that interval is short here.
-module(rooms_soak).
-export([run/3]).
-import(rooms_room, [id/1, call/2]).

-define(LASTING, 20).
-define(CALLERS, 6).
%% Some memory follows the rate of rooms, so that rate is steady: 30 a second.
-define(LIFE_MS, 200).
-define(PAST_OWNERS, 131072).
-define(FILLERS, 48).
-define(FILLING_ROUNDS, 8).
-define(SAMPLES, 30).
%% Workers remember the plain sandboxes for ten minutes, which must end before the last third.
-define(JUDGED_FROM_S, 1800).
-define(WAIT, #{timeout => 60000}).

run(Numbers, Kind, Seconds) ->
    Nodes = rooms_room:cluster(Numbers, #{lease_profile => patient, snapshot_log_size => 1 bsl 20},
                               os:getenv("QUORATE_EBIN")),
    servers_load:run(Nodes, ?CALLERS, ?LASTING, fun(I) ->
        rooms_room:open({Kind, -I}, []),
        rooms_room:cast({Kind, -I}, {tick, 200})
    end),
    io:format("KiB of all three daemons and nodes~n"),
    print([new_rooms | [Key || {Key, _} <- columns()]]),
    Samples = [sample(load(Round, Kind, Seconds, Nodes), Nodes) || Round <- lists:seq(1, ?SAMPLES)],
    calls_kit:stop(Nodes),
    Growth = growth(Samples),
    print_growth(Growth),
    case Seconds >= ?JUDGED_FROM_S of
        true -> [] = [{still_growing, Key} || {Key, Max} <- columns(), is_integer(Max),
                                              map_get(Key, Growth) > Max];
        false -> io:format("too short to tell whether the memory levels off~n")
    end.

%% Each with the growth that passes. A sixth of the soak has 9,000 rooms, so 512 KiB are 20 bytes
%% for each room and daemon, which is less than any allocation. The nodes vary more, because
%% quorate_process_index keeps up to 1 MiB of exited processes on each.
columns() ->
    [{daemon_anon, 512}, {daemon_file, 512}, {stored, 512}, {snapshots, 128},
     {node_anon, any}, {node_total, 3072}, {heaps, any}, {ets, any}, {binaries, any},
     {processes, 100}].

%% The load

%% Returns the number of new rooms.
load(Round, Kind, Seconds, Nodes) ->
    Plain = ?PAST_OWNERS * min(Seconds, ?JUDGED_FROM_S) div ?JUDGED_FROM_S div ?FILLING_ROUNDS,
    hd(servers_load:together([fun() -> churn(Kind, 1000 * Seconds div ?SAMPLES, Nodes) end
                              | [fun() -> fill(Plain, Nodes) end || Round =< ?FILLING_ROUNDS]])).

fill(Count, Nodes) ->
    servers_load:run(Nodes, ?FILLERS, Count, fun(_) ->
        Id = id({plain, rand:uniform(1 bsl 58)}),
        {ok, _} = quorate:create_sandbox(Id, calls_box:spec(), ?WAIT),
        ok = quorate:stop_sandbox(Id)
    end).

%% Each life has its own process, which is the member.
churn(Kind, Ms, Nodes) ->
    Life = fun(_) ->
        servers_load:together([fun() -> life(Kind) end, fun() -> timer:sleep(?LIFE_MS) end])
    end,
    lists:sum([element(1, servers_load:run(Nodes, ?CALLERS, {ms, min(60000, Ms - From)}, Life))
               || From <- lists:seq(0, Ms - 1, 60000)]).

life(Kind) ->
    {Room, Lasting} = {{Kind, rand:uniform(1 bsl 58)}, {Kind, -rand:uniform(?LASTING)}},
    ok = rooms_room:open(Room, [self()]),
    ok = call(Lasting, {join, [self()]}),
    1 = erpc:call(any_node(), rooms_room, call, [Room, move]),
    ok = rooms_room:cast(Room, {tick, 60000}),
    _ = case rand:uniform(50) of
            1 -> quorate:move_sandbox(id(Lasting), any_node(), ?WAIT);
            N when N < 14 -> ok = quorate:sleep(id(Room));
            _ -> {ok, _} = quorate:move_sandbox(id(Room), any_node(), ?WAIT)
        end,
    2 = call(Room, move),
    ok = case rand:uniform(2) of
             1 -> quorate:stop_sandbox(id(Room));
             2 -> call(Room, close)
         end.

any_node() -> lists:nth(rand:uniform(3), [node() | nodes()]).

%% The figures

sample(Created, Nodes) ->
    Figures = servers_load:everywhere(Nodes, fun inside/0) ++ lists:map(fun outside/1, Nodes),
    Sample = lists:foldl(fun({Key, N}, Sums) -> Sums#{Key => maps:get(Key, Sums, 0) + N} end,
                         #{}, lists:append(Figures)),
    print([Created | [map_get(Key, Sample) || {Key, _} <- columns()]]),
    Sample.

inside() ->
    lists:foreach(fun erlang:garbage_collect/1, processes()),
    Totals = [{Key, erlang:memory(Type)} || {Key, Type} <- [{node_total, total}, {heaps, processes},
                                                            {ets, ets}, {binaries, binary}]],
    Tables = [{{table, ets:info(Table, name)}, Words * erlang:system_info(wordsize)}
              || Table <- ets:all(), Words <- [ets:info(Table, memory)], is_integer(Words)],
    Named = [{{process, Name}, Bytes}
             || Pid <- processes(),
                [{_, Name}, {_, Bytes}] <- [process_info(Pid, [registered_name, memory])],
                is_atom(Name)],
    [{processes, erlang:system_info(process_count)}
     | [{Key, Bytes div 1024} || {Key, Bytes} <- Totals ++ Tables ++ Named]].

outside(#{os_pid := Beam} = Node) ->
    Daemon = calls_kit:member_pid(Node),
    Metrics = calls_kit:metrics(Node),
    [{daemon_anon, resident(Daemon, "Anon")},
     {daemon_file, resident(Daemon, "File") + resident(Daemon, "Shmem")},
     {stored, map_get(states_used_bytes, Metrics) div 1024},
     {snapshots, maps:get(snapshot_size_bytes, Metrics, 0) div 1024},
     {node_anon, resident(Beam, "Anon")}].

resident(OsPid, Kind) ->
    {ok, Text} = file:read_file(["/proc/", OsPid, "/status"]),
    {match, [Kib]} = re:run(Text, ["Rss", Kind, ":\\s+(\\d+)"], [{capture, [1], binary}]),
    binary_to_integer(Kib).

growth(Samples) ->
    {Before, Last} = lists:split(?SAMPLES div 6, lists:nthtail(2 * ?SAMPLES div 3, Samples)),
    maps:map(fun(Key, _) -> lowest(Key, Last) - lowest(Key, Before) end, lists:last(Samples)).

lowest(Key, Samples) -> lists:min([maps:get(Key, Sample, 0) || Sample <- Samples]).

print_growth(Growth) ->
    io:format("between the lowest figures of the last two sixths~n"),
    print([growth | [map_get(Key, Growth) || {Key, _} <- columns()]]),
    print([allowed | [Max || {_, Max} <- columns()]]),
    [io:format("the ~s ~s grew by ~b KiB~n", [Type, Name, Kib])
     || {{Type, Name}, Kib} <- maps:to_list(Growth), Kib >= 32],
    ok.

print(Cells) -> io:format("~s~n", [[io_lib:format("~12w", [Cell]) || Cell <- Cells]]).
