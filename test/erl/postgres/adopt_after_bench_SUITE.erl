%% SPDX-License-Identifier: Apache-2.0
%% Measures three choices of `adopt_after': two nodes that wait SHORT (15) seconds, and two and
%% three nodes that wait LONG (60). ROUNDS (3) clusters of each run side by side, since they mostly
%% wait. It prints lines that begin with `bench:'.
-module(adopt_after_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

%% Servers should outlast an outage that is this much shorter than an `adopt_after' of up to 60 s.
-define(MARGIN_S, 5).
-define(PATIENCE_MS, 1800000).

suite() -> [{timetrap, {minutes, 50}}].

all() -> [a_covered_outage, a_long_outage_and_a_lost_leader].

a_covered_outage(Config) ->
    compare(Config, fun(Cluster, Seconds, Nodes) ->
        Node = lists:last(Nodes),
        [Reader, Writer] = Pids = [place(Node, Key) || Key <- [reader, writer]],
        {ok, ok} = ct_takeover:call(Node, sleeper, {add, 1}),
        ct_takeover:sleep(Node, ct_takeover:id(sleeper)),
        Until = quorate_deadline:in(1000 * (Seconds - ?MARGIN_S)),
        ok = test_postgres:stop(ct_database:server(Cluster)),
        timer:sleep(quorate_deadline:left(Until) div 3),
        Answers = [{What, call(Node, Key, Request)}
                   || {What, Key, Request} <- [{read, reader, items}, {write, writer, {add, 2}},
                                               {read_after_write, writer, items},
                                               {wake, sleeper, items}, {new_key, new, items}]],
        timer:sleep(quorate_deadline:left(Until)),
        _ = test_postgres:start(ct_database:server(Cluster)),
        timer:sleep(2000 * ?MARGIN_S),
        Alive = on(Node, fun() -> lists:filter(fun erlang:is_process_alive/1, Pids) end),
        [{servers_survive, Alive =:= [Reader, Writer]} | Answers]
    end).

a_long_outage_and_a_lost_leader(Config) ->
    compare(Config, fun(Cluster, _, Nodes) ->
        Outage = outage(Cluster, lists:last(Nodes)),
        Outage ++ lost_leader(Cluster, Nodes)
    end).

outage(Cluster, Node) ->
    Pid = place(Node, reader),
    Began = quorate_deadline:now_ms(),
    ok = test_postgres:stop(ct_database:server(Cluster)),
    Stops = time_until(Began, fun() -> not on(Node, fun() -> is_process_alive(Pid) end) end),
    Answer = call(Node, reader, items),
    _ = test_postgres:start(ct_database:server(Cluster)),
    _ = time_until(Began, fun() -> call(Node, reader, {add, 2}) =:= {ok, ok} end),
    [{servers_stop_after_ms, Stops}, {then_a_read, Answer}].

lost_leader(Cluster, Nodes) ->
    _ = [ct_takeover:await_serving(Cluster, Node) || Node <- Nodes],
    #{leader := Member} = ct_database:ask(hd(Nodes), quorate, status, []),
    {[Leader], [Other | _]} =
        lists:partition(fun(#{node := Name}) -> ct_nodes:own_member(Name) =:= Member end, Nodes),
    _ = place(Leader, orphan),
    Began = quorate_deadline:now_ms(),
    _ = ct_database:lose(Cluster, Leader),
    timer:sleep(3000),
    Answer = call(Other, orphan, items),
    Ms = time_until(Began, fun() -> call(Other, orphan, {add, 2}) =:= {ok, ok} end),
    [{lost_leader_costs_ms, Ms}, {meanwhile_a_read, Answer}].

compare(Config, Measure) ->
    [Short, Long, Rounds] = [list_to_integer(os:getenv(Name, Default))
                             || {Name, Default} <- [{"SHORT", "15"}, {"LONG", "60"},
                                                    {"ROUNDS", "3"}]],
    Choices = [{2, Long}, {3, Long}, {2, Short}],
    Runs = [{Choice, begin_run(Choice, Round, Measure, Config)}
            || Choice <- Choices, Round <- lists:seq(1, Rounds)],
    Results = [{Choice, receive {Pid, Result} -> Result end} || {Choice, {Pid, _}} <- Runs],
    _ = [ct_database:close(Cluster) || {_, {_, Cluster}} <- Runs],
    [ct:pal("bench: ~b nodes, ~b s: ~s ~0p",
            [Count, Seconds, What, lists:sort(proplists:get_all_values(What, Pairs))])
     || {Count, Seconds} = Choice <- Choices,
        Pairs <- [lists:append(proplists:get_all_values(Choice, Results))],
        What <- lists:sort(proplists:get_keys(Pairs))].

begin_run({Count, Seconds}, Round, Measure, Config) ->
    Name = lists:concat([wait, "_", Count, "_", Seconds, "_", Round]),
    Cluster = ct_database:open(list_to_atom(Name), Config),
    Settings = [{postgres_failover, true}, {adopt_after, 1000 * Seconds}],
    First = ct_takeover:await_serving(Cluster, ct_database:start(Cluster, "n1", Settings)),
    Nodes = [First | [ct_database:start(Cluster, [$n, $0 + I], [{peers, "127.0.0.1"} | Settings])
                      || I <- lists:seq(2, Count)]],
    Test = self(),
    Pid = spawn_link(fun() ->
        true = ct_nodes:await_one(Nodes),
        _ = [ct_takeover:await_serving(Cluster, Node) || Node <- Nodes],
        Test ! {self(), Measure(Cluster, Seconds, Nodes)}
    end),
    {Pid, Cluster}.

%% Starts a server on this node, and returns its process.
place(#{node := Name} = Node, Key) ->
    Id = ct_takeover:id(Key),
    ?awaitMatch({ok, ok}, call(Node, Key, {add, 1})),
    ?awaitMatch({ok, #{worker := Name}}, quorate_ct:call(Node, quorate, move_sandbox, [Id, Name])),
    ok = quorate_ct:call(Node, quorate, pin, [Id]),
    ?awaitMatch({ok, _}, call(Node, Key, items)),
    quorate_ct:call(Node, quorate_server_table, process, [Id]).

call(Node, Key, Request) ->
    Server = {ct_takeover, atom_to_binary(Key)},
    quorate_ct:call(Node, quorate_server, call, [Server, Request, 1000]).

time_until(Began, IsOver) ->
    true = quorate_ct:await(over, fun() -> IsOver() orelse timer:sleep(100) end, ?PATIENCE_MS),
    quorate_deadline:now_ms() - Began.
