%% SPDX-License-Identifier: Apache-2.0
%% Rooms come, move, sleep and go on three nodes: a part of rooms_bench. Twenty rooms stay, tick,
%% and get the members of all others too. It fails if memory still grows in the last third.
%%
%% A member keeps its log in memory until the next snapshot, so that interval is short here. It also
%% fills a ring of 131,072 past owners for the dashboard, which the tolerance has to cover.
-module(rooms_soak).
-export([run/3]).
-import(rooms_room, [id/1, call/2]).

-define(LASTING, 20).
-define(CALLERS, 6).
-define(SAMPLES, 12).
-define(TOLERANCE, 1.15).
%% Until then buffers and caches are filling.
-define(JUDGED_FROM_S, 900).
-define(WAIT, #{timeout => 60000}).

run(Numbers, Kind, Seconds) ->
    Nodes = rooms_room:cluster(Numbers, #{lease_profile => patient, snapshot_log_size => 1 bsl 20},
                               os:getenv("QUORATE_EBIN")),
    servers_load:run(Nodes, ?CALLERS, ?LASTING, fun(I) ->
        rooms_room:open({Kind, -I}, []),
        rooms_room:cast({Kind, -I}, {tick, 200})
    end),
    io:format("~10s~12s~12s~12s~n", ["new rooms", "nodes KiB", "members KiB", "processes"]),
    Samples = [sample(churn(Kind, 1000 * Seconds div ?SAMPLES, Nodes), Nodes)
               || _ <- lists:seq(1, ?SAMPLES)],
    {Earlier, Last} = lists:split(2 * ?SAMPLES div 3, Samples),
    case Seconds >= ?JUDGED_FROM_S of
        true -> [] = [Key || Key <- [nodes, members, processes],
                             peak(Key, Last) > ?TOLERANCE * peak(Key, Earlier)];
        false -> io:format("too short to tell whether the memory levels off~n")
    end,
    calls_kit:stop(Nodes).

%% Each life has its own process, which is the member.
churn(Kind, Ms, Nodes) ->
    Life = fun(_) -> servers_load:together([fun() -> life(Kind) end]) end,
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

sample(Lives, Nodes) ->
    {Bytes, Counts} = lists:unzip(servers_load:everywhere(Nodes, fun() ->
        lists:foreach(fun erlang:garbage_collect/1, processes()),
        {erlang:memory(total), erlang:system_info(process_count)}
    end)),
    Row = [lists:sum(Bytes) div 1024, lists:sum(lists:map(fun heap_kib/1, Nodes)),
           lists:sum(Counts)],
    io:format("~10b~12b~12b~12b~n", [Lives | Row]),
    maps:from_list(lists:zip([nodes, members, processes], Row)).

heap_kib(Node) ->
    {ok, Text} = file:read_file(["/proc/", calls_kit:member_pid(Node), "/status"]),
    {match, [Kib]} = re:run(Text, "RssAnon:\\s+(\\d+)", [{capture, [1], binary}]),
    binary_to_integer(Kib).

peak(Key, Samples) -> lists:max([map_get(Key, Sample) || Sample <- Samples]).
