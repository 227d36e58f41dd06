%% SPDX-License-Identifier: Apache-2.0
%% One of three nodes with default settings gets a signal while callers use the rooms: a part of
%% rooms_bench. It fails if another node loses its lease, or if an acknowledged call is lost. After
%% SIGTERM that includes calls that only a final checkpoint saves, unless rooms tick.
-module(rooms_stop).
-export([run/3]).

-define(CALLERS, 48).
-define(BATCH, 2000).
-define(PLAYERS, 8).
-define(WAIT_MS, 280000).
-define(PROGRESS_MS, 20000).

run(Signal, Numbers, {Kind, Count, Ticking} = Rooms) ->
    [Home, Other, #{os_pid := OsPid, peer := Peer} = Leaver] = Nodes =
        rooms_room:cluster(Numbers, #{}, os:getenv("QUORATE_EBIN")),
    Leases = leases([Home, Other]),
    fill(Rooms, Nodes),
    IsComplete = Signal =:= "TERM" andalso Ticking =:= 0,
    Leaving = on(Leaver, fun() -> length(rooms_room:local()) end),
    Answered = on(Leaver, fun() ->
        [{Id, gen_server:call(Pid, move, infinity)} || IsComplete, {Id, Pid} <- rooms_room:local()]
    end),
    on(Home, fun() -> [start_player(Kind, Count) || _ <- lists:seq(1, ?PLAYERS)], ok end),
    Began = erlang:monotonic_time(millisecond),
    [] = os:cmd(["kill -", Signal, " ", OsPid]),
    ok = calls_kit:until(fun() -> not is_process_alive(Peer) end, ?WAIT_MS),
    Exited = erlang:monotonic_time(millisecond),
    await_rooms(Count, [Home, Other], ?WAIT_MS),
    io:format("  SIG~s to the node with ~b of ~b rooms (~b tick): it exits after ~.1f s, all run "
              "after ~.1f s~n", [Signal, Leaving, Count, Ticking, (Exited - Began) / 1000,
                                 (erlang:monotonic_time(millisecond) - Began) / 1000]),
    Calls = Answered ++ on(Home, fun stop_players/0),
    Lost = on(Home, fun() -> lost(Calls) end),
    Complaints = [Text || Text <- ["lease over", "without a final checkpoint", "can't be restored"],
                          Node <- [Home, Other | [Leaver || IsComplete]], has_logged(Text, Node)],
    LostLeases = length(Leases -- leases([Home, Other])),
    io:format("  ~b of ~b answered calls and ~b leases are lost; errors in the logs: ~p~n",
              [Lost, length(Calls), LostLeases, Complaints]),
    {0, 0, []} = {Lost, LostLeases, Complaints},
    calls_kit:stop(Nodes).

%% The members are on the first node, which stays.
fill({Kind, Count, Ticking}, [#{node := Home} | _] = Nodes) ->
    Open = fun(I) -> rooms_room:open({Kind, I}, erpc:call(Home, rooms_room, members, [1])) end,
    [servers_load:run(Nodes, ?CALLERS, min(?BATCH, Count - From), fun(I) -> Open(From + I) end)
     || From <- lists:seq(0, Count - 1, ?BATCH)],
    servers_load:run(Nodes, ?CALLERS, Ticking,
                     fun(I) -> rooms_room:cast({Kind, I}, {tick, 1000}) end).

%% The progress tells a slow recovery from one that has stopped.
await_rooms(Count, Nodes, Ms) when Ms > 0 ->
    Running = fun() -> lists:map(fun running/1, Nodes) end,
    case calls_kit:until(fun() -> lists:sum(Running()) =:= Count end, ?PROGRESS_MS) of
        ok ->
            ok;
        late ->
            Health = calls_kit:call(hd(Nodes), quorate, perform_health_check, []),
            io:format("  rooms that run: ~w; health: ~0p~n", [Running(), Health]),
            await_rooms(Count, Nodes, Ms - ?PROGRESS_MS)
    end;
await_rooms(_, _, _) ->
    error(rooms_missing).

on(Node, Fun) -> calls_kit:call(Node, erlang, apply, [Fun, []]).

leases(Nodes) -> [<<_/binary>> = calls_kit:call(Node, quorate_agent, run, []) || Node <- Nodes].

running(Node) -> calls_kit:call(Node, 'Elixir.Registry', count, [rooms]).

has_logged(Text, Node) ->
    {ok, Log} = file:read_file(calls_kit:dir(Node) ++ ".log"),
    binary:match(Log, list_to_binary(Text)) =/= nomatch.

%% On the first node

start_player(Kind, Count) -> pg:join(players, spawn(fun() -> play(Kind, Count, []) end)).

play(Kind, Count, Calls) ->
    Room = {Kind, rand:uniform(Count)},
    Answered = try [{rooms_room:id(Room), rooms_room:call(Room, move)}] catch exit:_ -> [] end,
    receive {stop, From} -> From ! {self(), Answered ++ Calls}
    after 100 -> play(Kind, Count, Answered ++ Calls)
    end.

stop_players() ->
    lists:append([begin Pid ! {stop, self()}, receive {Pid, Calls} -> Calls end end
                  || Pid <- pg:get_local_members(players)]).

%% A move is lost if its room is behind it, or has given its number twice.
lost(Calls) ->
    IsBehind = fun({Id, Moves}) ->
                       {ok, Now} = quorate:call({Id, []}, look, #{save => false, timeout => 60000}),
                       Now < Moves
               end,
    length(lists:filter(IsBehind, Calls)) + length(Calls) - length(lists:usort(Calls)).
