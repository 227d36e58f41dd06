%% SPDX-License-Identifier: Apache-2.0
%% What health, `store status' and the log say about the database with `postgres_failover', and how
%% a member uses its connections.
-module(postgres_health_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [ask/4, await_status/3, await_readiness/2, command/3, sql/2, server/1, has/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [an_idle_node_is_healthy_and_keeps_its_connections, refused_connections_are_named,
     a_slow_database_is_named, an_outage_advises_no_workers, a_waiting_node_names_the_running_one,
     a_new_node_without_the_database_is_not_ready, pgbouncer_starts_before_a_writable_server,
     a_cluster_of_three_misses_a_stopped_node, a_locked_table_is_named,
     connections_ignore_the_wall_clock, a_node_of_a_deployment_shows_as_left].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

%% Both the finding few_voters and the closing of idle connections take 30 s.
an_idle_node_is_healthy_and_keeps_its_connections(Config) ->
    Node = start(Config, "a", []),
    [_, _] = Sessions = sessions(Config),
    {Beats, Bytes} = traffic(Config),
    timer:sleep(32000),
    ?assertEqual(Sessions, sessions(Config)),
    {LaterBeats, LaterBytes} = traffic(Config),
    ?assertMatch(Each when Each > 100 andalso Each < 700,
                 (LaterBytes - Bytes) div (LaterBeats - Beats)),
    ?assertEqual([], alarms(Node)).

%% To the kernel, each deadline from this member's wall clock has passed, as after a step forward.
connections_ignore_the_wall_clock(Config) ->
    Behind = ct_clock:ahead(?config(context, Config), -3600),
    Node = start([{context, Behind} | Config], "a", []),
    [_, _] = Sessions = sessions(Config),
    ?assertEqual({ok, 2}, add(Node, second, 5000)),
    ?assertEqual(Sessions, sessions(Config)).

%% A large state needs a third connection.
refused_connections_are_named(Config) ->
    Node = start(Config, "a", []),
    Sessions = sessions(Config),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT 2"),
    ?assertMatch({error, _}, add(Node, rand:bytes(100000), 1000)),
    Text = "too many connections for role 'quorate'; shrink other pools",
    _ = await_cause(Config, Node, postgres_refuses, ready, Text),
    ?assertMatch(#{ready := ok}, ask(Node, health_checker, probes, [])),
    ?assertEqual(Sessions, sessions(Config)),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT -1"),
    ?awaitMatch({ok, _}, add(Node, small, 5000)).

a_slow_database_is_named(Config) ->
    Node = start(Config, "a", [{adopt_after, "5s"}]),
    sql(Config, "CREATE FUNCTION quorate.dawdle() RETURNS trigger LANGUAGE plpgsql"
                " AS 'BEGIN PERFORM pg_sleep(3.5); RETURN NULL; END';"
                "CREATE TRIGGER slow AFTER UPDATE ON quorate.clusters"
                " EXECUTE FUNCTION quorate.dawdle()"),
    _ = await_cause(Config, Node, postgres_refuses, ready, "the server is slow"),
    await(logged, fun() -> has(log(Config), "needs the leader's heartbeat in PostgreSQL") end).

%% The statements end at their lock_timeout, so none of them is slow.
a_locked_table_is_named(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() -> ct_single_node:sleep(1) end),
    _ = spawn(fun() -> sql(Config, "BEGIN; LOCK quorate.states IN SHARE MODE; "
                                   "SELECT pg_sleep(25); COMMIT") end),
    ?awaitMatch(<<"1">>, sql(Config, "SELECT count(*) FROM pg_stat_activity "
                                     "WHERE wait_event = 'PgSleep'")),
    await(reported, fun() ->
        {error, _} = add(Node, blocked, 300),
        lists:member(postgres_refuses, alarms(Node))
    end),
    await_cause(Config, Node, postgres_refuses, ready, "holds a lock").

an_outage_advises_no_workers(Config) ->
    Node = start(Config, "a", [{adopt_after, "5s"}]),
    ok = test_postgres:stop(server(Config)),
    #{action := Action} = await_cause(Config, Node, postgres_unavailable, unavailable,
                                      "check the server, the network and the URL"),
    ?assert(has(Action, "all sandboxes stop")),
    await(logged, fun() -> has(log(Config), "lease over") end),
    timer:sleep(8000), % the lease ends in the log, and sandboxes_unplaced takes 5 s
    ?assertEqual([postgres_unavailable], alarms(Node)),
    ?assertNot(has(log(Config), "is silent")).

a_waiting_node_names_the_running_one(Config) ->
    #{node := Name} = Running = start(Config, "laptop", []),
    Waiting = ct_database:start(Config, "a", []),
    {ok, Host} = inet:gethostname(),
    Text = "is running on " ++ atom_to_list(Name) ++ " (host " ++ Host,
    _ = await_cause(Config, Waiting, postgres_held, held, Text),
    true = await_readiness(Waiting, Text),
    Offers = fun() ->
        [Args || Args <- [["health"], ["store", "status"], ["probe", "ready"]],
                 has(element(2, command(Config, Waiting, Args)), "start-empty")]
    end,
    ?assertEqual([], Offers()),
    ok = ct_database:stop(Running),
    ?awaitMatch([_, _, _], Offers()).

a_new_node_without_the_database_is_not_ready(Config) ->
    Node = start(Config, "a", []),
    sql(Config, "CREATE DATABASE quorate_other OWNER quorate"),
    Url = test_postgres:url(server(Config)),
    New = ct_database:start(Config, "b", [{postgres_failover, true}, {peers, "127.0.0.1"},
                                          ct_database:url_file(Config, "b", Url ++ "_other")]),
    true = ct_nodes:await_one([Node, New]),
    true = await_readiness(New, "can't use PostgreSQL"),
    ?assertEqual({ok, 2}, add(Node, second, 30000)),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT 1"),
    _ = ct_database:url_file(Config, "b", Url),
    true = await_readiness(New, "too many connections"),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT -1"),
    true = await_readiness(New, ok),
    ?assertNot(has(log(Config), "postgres_suspect")).

pgbouncer_starts_before_a_writable_server(Config) ->
    sql(Config, "ALTER ROLE quorate SET default_transaction_read_only = on"),
    Pooler = test_postgres:pooler(server(Config), ct_database:path(Config, "pooler")),
    Url = ct_database:url_file(Config, "pooler", test_postgres:url(Pooler)),
    Node = ct_database:start(Config, "a", [Url]),
    _ = await_status(Node, unavailable, "read-only"),
    sql(Config, "ALTER ROLE quorate RESET default_transaction_read_only"),
    _ = ct_database:disconnect(Config),
    ok = ct_nodes:kept(Node, ct_database:fill(Node, kept)),
    ok = test_postgres:stop(Pooler).

a_cluster_of_three_misses_a_stopped_node(Config) ->
    Settings = [{postgres_failover, true}, {cluster_size, 3}],
    [A, _, C] = Nodes = [ct_database:start(Config, Name, Settings) || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    true = await_readiness(A, ok),
    {ok, 1} = add(A, first, 30000),
    ?awaitMatch(#{failure_tolerance := 1}, ask(A, quorate, status, [])),
    ok = ct_database:stop(C),
    await(missed, fun() -> [member_down, no_failure_tolerance] -- alarms(A) =:= [] end).

%% Two nodes are three for a moment in each deployment.
a_node_of_a_deployment_shows_as_left(Config) ->
    A = start(Config, "a", []),
    [B, C] = [ct_database:start(Config, Name, [{postgres_failover, true}]) || Name <- ["b", "c"]],
    ok = ct_nodes:connect([A, B, C]),
    ?awaitMatch(#{failure_tolerance := 1, workers := 3}, ask(A, quorate, status, [])),
    ok = ct_database:stop(C),
    ?awaitMatch([#{up := false, lost := false, standing := voter}],
                [Row || #{left := true} = Row <- ask(A, quorate, members, [])]),
    ?awaitMatch(#{verdict := no_partition, missing := [], unheard := []},
                ask(A, partition_detector, partition_report, [])),
    ?awaitMatch([], alarms(A)),
    {0, Table, _} = ct_fleet:cli(?config(context, Config), A, ["members"]),
    ?assert(has(Table, " left"), Table).

%% Helpers

start(Config, Name, Settings) ->
    Node = ct_database:start(Config, Name, [{postgres_failover, true} | Settings]),
    true = await_readiness(Node, ok),
    ok = on(Node, fun() ->
        ok = logger:add_handler(log, logger_std_h, #{config => #{type => standard_error}}),
        logger:set_primary_config(level, warning)
    end),
    {ok, 1} = add(Node, first, 30000),
    Node.

add(Node, Item, Ms) -> on(Node, fun() -> ct_server:call(1, {add, Item}, #{timeout => Ms}) end).

findings(Node) -> maps:get(findings, ask(Node, health_checker, perform_health_check, [])).

%% The disk of a test may be small.
alarms(Node) -> [Name || #{name := Name} <- findings(Node), Name =/= disk_filling].

%% Waits until health, the status and the log have this text. Returns the finding.
await_cause(Config, Node, Check, Status, Text) ->
    _ = await_status(Node, Status, Text),
    await({logged, Text}, fun() -> has(log(Config), Text) end),
    await({Check, Text}, fun() ->
        case [Each || #{name := Name, detail := Detail} = Each <- findings(Node),
                      Name =:= Check, has(Detail, Text)] of
            [Finding] -> {true, Finding};
            [] -> false
        end
    end).

log(Config) -> element(2, file:read_file(ct_database:path(Config, "a.log"))).

sessions(Config) ->
    string:lexemes(sql(Config, "SELECT client_port FROM pg_stat_activity "
                               "WHERE usename = 'quorate' ORDER BY 1"), "\n").

%% The heartbeats so far, and the bytes that the member has read.
traffic(Config) ->
    Sockets = [os:cmd("ss -Hti sport = :" ++ binary_to_list(Port)) || Port <- sessions(Config)],
    Beats = binary_to_integer(sql(Config, "SELECT beat FROM quorate.clusters")),
    {match, Counts} = re:run(Sockets, "bytes_received:(\\d+)", [global, {capture, [1], list}]),
    {Beats, lists:sum([list_to_integer(Count) || [Count] <- Counts])}.
