%% SPDX-License-Identifier: Apache-2.0
%% Where 900 servers start that the first of three nodes calls. The nodes share a machine, so their
%% CPU readings are simulated.
-module(bursts_bench).
-export([main/0]).

-define(SERVERS, 900).
-define(BEFORE_MS, 10000).

main() ->
    Nodes = calls_kit:cluster([1, 2, 3], #{log_level => warn, rebalance => none},
                              os:getenv("QUORATE_EBIN")),
    Rounds = list_to_integer(os:getenv("QUORATE_BENCH_ROUNDS", "5")),
    io:format("~-34s~-18s~s~n", ["CPU readings", "servers", "fullest over mean"]),
    row(Nodes, [95, 20, 20], 1),
    row(Nodes, [jumping, jumping, jumping], Rounds),
    calls_kit:stop(Nodes).

row(Nodes, Readings, Rounds) ->
    Reporters = [on(Node, fun() -> start_reporter(Reading) end)
                 || {Node, Reading} <- lists:zip(Nodes, Readings)],
    timer:sleep(?BEFORE_MS),
    [burst(Nodes, Readings) || _ <- lists:seq(1, Rounds)],
    on(hd(Nodes), fun() -> [exit(Pid, kill) || Pid <- Reporters] end).

start_reporter(Reading) ->
    ok = sys:suspend(quorate_load),
    spawn(fun Report() ->
        ok = quorate_node_table:put_load(#{cpu => cpu(Reading), memory => 10, run_queue => 0}),
        timer:sleep(100),
        Report()
    end).

cpu(jumping) -> 20 + 80 * erlang:phash2({node(), erlang:monotonic_time(second)}, 2);
cpu(Percent) -> Percent.

burst(Nodes, Readings) ->
    Owners = on(hd(Nodes), fun() ->
        Burst = erlang:unique_integer([positive]),
        Ask = fun(I, Request) ->
            Server = {servers_counter, Burst * ?SERVERS + I},
            {ok, Reply} = quorate_server:call(Server, Request, 60000),
            Reply
        end,
        servers_load:callers(16, {1, 1}, ?SERVERS, fun(I) -> Ask(I, add) end),
        [node(Ask(I, sleep)) || I <- lists:seq(1, ?SERVERS)]
    end),
    Counts = [length([Owner || Owner <- Owners, Owner =:= Name]) || #{node := Name} <- Nodes],
    io:format("~-34w~-18w~.2f~n", [Readings, Counts, 3 * lists:max(Counts) / ?SERVERS]),
    timer:sleep(1000).

on(Node, Fun) -> calls_kit:call(Node, erlang, apply, [Fun, []]).
