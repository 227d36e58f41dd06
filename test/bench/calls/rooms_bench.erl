%% SPDX-License-Identifier: Apache-2.0
%% What a room (rooms_room) costs, beside its alternatives and among many others. CPU time is that
%% of the nodes, the members and the database together. The script `run' lists the variables.
-module(rooms_bench).
-export([main/0]).
-import(quorate_bench, [ms/0, rounds/0, median/1, spread/2]).
-import(rooms_room, [id/1, open/2, open/3, call/2, members/1]).

-define(CALLERS, 48).
-define(WAIT, #{timeout => 120000}).

main() ->
    io:format("rooms, OTP ~s~n", [erlang:system_info(otp_release)]),
    [part(Part, durable, number("ROOMS", 5000))
     || Part <- string:lexemes(os:getenv("PARTS", "calls crowd"), " ,")].

part("calls", Kind, Rooms) ->
    Count = min(Rooms, 600),
    Nodes = cluster([1, 2, 3]),
    Database = database(Nodes, Count),
    Cluster = #{nodes => Nodes, database => [Database]},
    [begin
         servers_load:run(Nodes, ?CALLERS, Count, fun(I) -> open({Each, I}, members(4)) end),
         [servers_load:run([N], ?CALLERS, Count, fun(I) -> call({Each, I}, look) end) || N <- Nodes]
     end || Each <- [Kind, exempt, server, sql]],
    [servers_load:run(Nodes, 1, 1, fun(_) -> open({Kind, -Size}, members(Size)) end)
     || Size <- [4, 1000]],
    Any = fun(Each, Request) -> fun(_) -> call({Each, rand:uniform(Count)}, Request) end end,
    Loads = [{{Each, Request}, ?CALLERS, Any(Each, Request)}
             || Request <- [look, move], Each <- [Kind, exempt, server, sql],
                {Each, Request} =/= {exempt, move}]
        ++ [{Size, 1, fun(_) -> call({Kind, -Size}, move) end} || Size <- [4, 1000]],
    Rounds = [maps:from_list([{Key, cpu_us(Cluster, Callers, {ms, ms()}, Op)}
                              || {Key, Callers, Op} <- Loads]) || _ <- lists:seq(1, rounds())],
    [row(Title, column(Ours, Rounds), column(Theirs, Rounds))
     || {Title, Ours, Theirs} <- [{"a read, over an exempt one", {Kind, look}, {exempt, look}},
                                  {"a read, over a server", {Kind, look}, {server, look}},
                                  {"a read, over PostgreSQL", {Kind, look}, {sql, look}},
                                  {"a write, over a server", {Kind, move}, {server, move}},
                                  {"a write, over PostgreSQL", {Kind, move}, {sql, move}},
                                  {"a write beside 1000 members, over 4", 1000, 4}]],
    calls_kit:stop(Nodes),
    test_postgres:kill(Database);
part("crowd", Kind, Rooms) ->
    [First | Others] = Nodes = cluster([4, 5, 6]),
    [ok = calls_kit:call(First, quorate, cordon, [Node]) || #{node := Node} <- Others],
    _ = steps(Kind, 12, Nodes), % loads the code
    [Few, Many] =
        [begin
             servers_load:run([First], ?CALLERS, To - From, fun(I) -> start({Kind, From + I}) end),
             [steps(Kind, min(Rooms div 10, 120), Nodes) || _ <- lists:seq(1, rounds())]
         end || {From, To} <- [{0, Rooms div 10}, {Rooms div 10, Rooms}]],
    [row(io_lib:format("a ~s among ~b rooms, over ~b", [Step, Rooms, Rooms div 10]),
         column(Step, Many), column(Step, Few)) || Step <- [start, checkpoint, move, sleep]],
    calls_kit:stop(Nodes);
%% All rounds of a cluster share its leader, its placement and its position in the pair. So the
%% releases then change places, in new clusters.
part("release", Kind, Rooms) ->
    Count = min(Rooms, 600),
    [New, Old] = builds(),
    First = side_by_side(Kind, Count, [{[18, 19, 20], New}, {[21, 22, 23], Old}]),
    Second = side_by_side(Kind, Count, [{[31, 32, 33], Old}, {[34, 35, 36], New}]),
    [begin
         {OfNew, OfOld} = lists:unzip([{A, B} || [A, B] <- map_get(Step, First)]
                                      ++ [{A, B} || [B, A] <- map_get(Step, Second)]),
         row(io_lib:format("a ~s, over the last release", [Step]), OfNew, OfOld)
     end || Step <- [read, write, start]],
    [Ours, Theirs] =
        servers_load:together([fun() -> idle_bytes(Kind, Rooms div 5, cluster([I], Ebin)) end
                               || {I, Ebin} <- lists:zip([24, 25], builds())]),
    row("bytes of an idle room, over the last release", [Ours], [Theirs]);
part("stream", _, _) ->
    [Ours, Theirs] = rooms_neighbors:stream(number("ROWS", 400000),
                                            [{I, Ebin, #{durable => true}}
                                             || {I, Ebin} <- lists:zip([27, 28], builds())]),
    %% The rounds vary so much that only their medians are compared.
    row("slowest ms beside a stream, over the last release", [median(Ours)], [median(Theirs)]);
part("slow", _, Rooms) ->
    [Ours, Theirs] = [rooms_neighbors:slow_calls(min(Rooms, 400), Build)
                      || Build <- lists:zip([29, 30], builds())],
    row("ms to store a cast, over the last release", [Ours], [Theirs]);
part("term", Kind, Rooms) ->
    rooms_stop:run("TERM", [9, 10, 11], {Kind, Rooms, number("TICKING", 0)});
part("kill", Kind, Rooms) ->
    rooms_stop:run("KILL", [12, 13, 14], {Kind, Rooms, number("TICKING", 0)});
part("soak", Kind, _) ->
    rooms_soak:run([15, 16, 17], Kind, number("SECS", 1800)).

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

builds() -> [os:getenv("QUORATE_EBIN"), os:getenv("LAST_EBIN")].

cluster(Numbers) -> cluster(Numbers, os:getenv("QUORATE_EBIN")).

cluster(Numbers, Ebin) -> rooms_room:cluster(Numbers, #{lease_profile => patient}, Ebin).

database(Nodes, Count) ->
    #{port := Port} = Server = test_postgres:new(os:getenv("BENCH_TOP"), keys_cluster:path([sql]),
                                                 #{settings => ["fsync=on"]}),
    {ok, _} = test_postgres:sql(Server, ["CREATE TABLE rooms (id int PRIMARY KEY, version int, "
                                         "state bytea); INSERT INTO rooms SELECT "
                                         "generate_series(1, ", integer_to_list(Count), "), 0"]),
    servers_load:everywhere(Nodes, fun() -> rooms_room:connect(Port) end),
    Server.

%% Otherwise the periodic checkpoints of all other rooms would count for the step.
start(Room) -> open(Room, members(4), #{checkpoint => #{interval => 3600000}}).

%% Further rooms start on the crowded node, take each step, and are deleted.
steps(Kind, Count, [#{node := Crowded} = First, #{node := Empty} | _] = Nodes) ->
    Cluster = #{nodes => Nodes, database => []},
    Each = fun(Op) -> cpu_us(Cluster, 12, Count, fun(I) -> Op({Kind, -I}) end) end,
    MoveTo = fun(To) -> fun(Room) -> {ok, _} = quorate:move_sandbox(id(Room), To, ?WAIT) end end,
    Start = Each(fun start/1),
    Checkpoint = Each(fun(Room) ->
                              ok = rooms_room:cast(Room, {tick, 3600000}),
                              ok = quorate:checkpoint_now(id(Room), ?WAIT)
                      end),
    ok = calls_kit:call(First, quorate, uncordon, [Empty]),
    Move = (Each(MoveTo(Empty)) + Each(MoveTo(Crowded))) / 2,
    ok = calls_kit:call(First, quorate, cordon, [Empty]),
    Sleep = Each(fun sleep/1),
    _ = Each(fun(Room) -> ok = quorate:stop_sandbox(id(Room)) end),
    #{start => Start, checkpoint => Checkpoint, move => Move, sleep => Sleep}.

sleep(Room) ->
    {ok, #{pid := Pid}} = quorate:sandbox(id(Room)),
    Ref = monitor(process, Pid),
    ok = quorate:sleep(id(Room)),
    receive {'DOWN', Ref, _, _, _} -> ok after 60000 -> error({awake, Room}) end.

%% The default time covers one interval of the checkpoints.
idle_bytes(Kind, Count, [Node] = Nodes) ->
    Memory = fun() ->
                     Parts = calls_kit:call(Node, erlang, memory, [[processes_used, binary, ets]]),
                     lists:sum([Bytes || {_, Bytes} <- Parts])
             end,
    servers_load:run(Nodes, 1, 1, fun(_) -> open({Kind, 0}, []) end), % loads the code
    Empty = Memory(),
    servers_load:run(Nodes, ?CALLERS, Count, fun(I) -> open({Kind, I}, members(4)) end),
    [servers_load:run(Nodes, ?CALLERS, Count, fun(I) -> call({Kind, I}, Request) end)
     || Request <- [move, look], _ <- lists:seq(1, 5)],
    timer:sleep(1000 * number("IDLE_S", 35)),
    Full = Memory(),
    calls_kit:stop(Nodes),
    (Full - Empty) / Count.

%% Work that follows the answers, such as the stores' commits, belongs to the measurement.
cpu_us(#{nodes := Nodes} = Cluster, Callers, Limit, Op) ->
    Before = keys_cluster:cpu(Cluster),
    {Calls, _} = servers_load:run(Nodes, Callers, Limit, Op),
    timer:sleep(min(300, ms() div 3)),
    1.0e6 * (keys_cluster:cpu(Cluster) - Before) / max(1, Calls).

%% Returns the rounds of each step, with a time for each build. The speed of a shared machine
%% changes from second to second, so the clusters work at once.
side_by_side(Kind, Count, Builds) ->
    Clusters = [#{nodes => cluster(Numbers, Ebin), database => []} || {Numbers, Ebin} <- Builds],
    [begin
         servers_load:run(Nodes, ?CALLERS, Count, fun(I) -> start({Kind, I}) end),
         [servers_load:run([N], ?CALLERS, Count, fun(I) -> call({Kind, I}, look) end) || N <- Nodes]
     end || #{nodes := Nodes} <- Clusters],
    Calls = fun(Request) ->
                    Op = fun(_) -> call({Kind, rand:uniform(Count)}, Request) end,
                    fun(Cluster, _) -> cpu_us(Cluster, ?CALLERS, {ms, ms()}, Op) end
            end,
    Starts = fun(Cluster, Round) ->
                     Op = fun(I) -> start({Kind, Round * Count + I}) end,
                     cpu_us(Cluster, ?CALLERS, Count, Op)
             end,
    Steps = [{Step, [servers_load:together([fun() -> Measure(C, Round) end || C <- Clusters])
                     || Round <- lists:seq(1, rounds())]}
             || {Step, Measure} <- [{read, Calls(look)}, {write, Calls(move)}, {start, Starts}]],
    [calls_kit:stop(Nodes) || #{nodes := Nodes} <- Clusters],
    maps:from_list(Steps).

column(Key, Rounds) -> [map_get(Key, Round) || Round <- Rounds].

row(Title, Ours, Theirs) ->
    io:format("  ~-52s~10.1f over ~10.1f   ~s~n",
              [Title, median(Ours), median(Theirs),
               spread("", [A / B || {A, B} <- lists:zip(Ours, Theirs)])]).
