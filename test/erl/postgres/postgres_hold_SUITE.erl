%% SPDX-License-Identifier: Apache-2.0
%% New clusters on a database that has the states of earlier clusters.
-module(postgres_hold_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_database, [start/3, restart/2, replace/3, ask/4, await_status/2, await_status/3,
                      await_readiness/2, command/3, fill/2, sql/2, server/1]).

-define(ADOPTS, {adopt_after, "5s"}).

suite() -> [{timetrap, {seconds, 180}}].

all() ->
    [an_operator_decides, a_restore, names, rows_without_a_name, a_held_cluster_joins,
     scaling_to_zero, a_peer_prevents_the_adoption, two_adopters_and_a_fenced_cluster,
     a_sandbox_before_the_schema, a_rename_is_logged_once].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

an_operator_decides(Config) ->
    Node = start(Config, "a", [{stop_timeout, 2000}]),
    {Id, _} = Box = fill(Node, kept),
    Old = id(Node),
    ?assertMatch({78, _}, command(Config, Node, ["store", "start-empty"])),
    ok = test_postgres:stop(server(Config)),
    _ = replace(Config, Node, []),
    await_readiness(Node, "has not read PostgreSQL"),
    ?assertEqual({error, store_unavailable}, create(Node, Id, #{store => members})),
    _ = test_postgres:start(server(Config)),
    is_held(Node),
    ?assertEqual({error, busy}, ask(Node, quorate, stop_sandbox, [Id])),
    is_held(restart(Node, [])),
    ?assertMatch({0, _}, command(Config, Node, ["store", "start-empty"])),
    await_readiness(Node, ok),
    %% The database has the decision, and still the states.
    await_status(replace(Config, Node, []), ready),
    ?assertMatch({0, _}, command(Config, Node, ["store", "adopt", "--cluster", Old, "--force"])),
    ok = ct_nodes:kept(Node, Box),
    is_held(replace(Config, Node, [])).

a_restore(Config) ->
    Node = start(Config, "b", []),
    Box = fill(Node, kept),
    Old = id(Node),
    Repository = ct_database:path(Config, "backups"),
    Backup = fun(Verb, Args) -> command(Config, Node, ["backup", Verb, Repository | Args]) end,
    {0, _} = Backup("create", []),
    is_held(replace(Config, Node, [])),
    ?assertMatch({78, _}, Backup("create", [])),
    ?assertMatch({78, _}, Backup("restore", ["--sandbox", "kept"])),
    ?assertMatch({0, _}, Backup("restore", ["--cluster", Old])),
    ok = ct_nodes:kept(Node, Box),
    await_status(replace(Config, Node, [?ADOPTS]), held, "several such clusters"),
    ?assertMatch({78, _}, command(Config, Node, ["store", "dismiss", "0123456789abcdef"])),
    sql(Config, "UPDATE quorate.clusters SET timeline = 0"),
    ?assertMatch({0, _}, command(Config, Node, ["store", "dismiss", Old])),
    await_status(Node, held, "the server has changed").

names(Config) ->
    Name = {cluster, <<"café d'or #1"/utf8>>},
    Node = start(Config, "c", [Name]),
    _ = fill(Node, first),
    _ = fill(replace(Config, Node, [{cluster, other}]), second),
    is_held(replace(Config, Node, [Name])),
    await_status(replace(Config, Node, [?ADOPTS, {cluster_size, 2}]), held, "cluster_size"),
    fill(restart(Node, [{data_dir, temporary}, {cluster_size, nil}]), third).

a_rename_is_logged_once(Config) ->
    Node = start(Config, "renamed", [{cluster, shop}]),
    _ = fill(Node, first),
    _ = fill(replace(Config, Node, [{cluster, store}]), second),
    await_status(restart(Node, []), ready),
    {ok, Log} = file:read_file(ct_database:path(Config, "renamed.log")),
    ?assertMatch({match, [_]}, re:run(Log, "postgres_other_name.*shop", [global]), Log).

%% Early releases stored no name.
rows_without_a_name(Config) ->
    Old = start(Config, "old", [{cluster, shop}]),
    Box = fill(Old, before),
    ok = ct_database:stop(Old), % since each beat stores the name
    sql(Config, "DELETE FROM quorate.names"),
    New = start(Config, "new", [{cluster, blog}, ?ADOPTS]),
    await_status(New, held, "has no name"),
    ok = ask(New, store_manager, start_empty, []),
    _ = fill(New, later),
    ok = ct_nodes:kept(ct_nodes:run_application(Old, []), Box),
    _ = fill(Old, later),
    await(named, fun() -> sql(Config, "SELECT count(*) FROM quorate.names") =:= <<"2">> end),
    await_status(replace(Config, New, [{cluster, wiki}]), ready).

%% With several voters, it would otherwise be the target of the merge.
a_held_cluster_joins(Config) ->
    Old = start(Config, "d", []),
    Box = fill(Old, kept),
    Cluster = id(Old),
    New = [start(Config, Name, [{cluster_size, 3}]) || Name <- ["e", "f", "g"]],
    ok = ct_nodes:connect(New),
    true = ct_nodes:await_one(New),
    await(formed, fun() -> maps:get(awaits, ct_nodes:look(hd(New))) =:= 0 end),
    _ = [await_readiness(Node, "store adopt") || Node <- New],
    ok = ct_nodes:connect([Old | New]),
    true = ct_nodes:await_one([Old | New]),
    _ = [await_readiness(Node, ok) || Node <- New],
    ?assertEqual(Cluster, id(Old)),
    ok = ct_nodes:kept(hd(New), Box).

scaling_to_zero(Config) ->
    Node = start(Config, "h", [?ADOPTS]),
    Add = fun(N) -> quorate_ct:call(Node, ct_server, call, [1, {add, N}, #{timeout => 50000}]) end,
    ?assertEqual({ok, 1}, Add(1)),
    _ = replace(Config, Node, []),
    ?assertEqual({ok, 2}, Add(2)),
    %% Neither the age of the heartbeat counts, nor an outage.
    await_status(replace(Config, Node, []), held),
    sql(Config, "UPDATE quorate.clusters SET seen = seen - interval '1 hour'"),
    ok = test_postgres:stop(server(Config)),
    timer:sleep(10000),
    {Ms, Answer} = quorate_ct:take_time(fun() -> test_postgres:start(server(Config)), Add(3) end),
    ?assertEqual({ok, 3}, Answer),
    ?assert(Ms >= 5000),
    await_readiness(Node, ok).

%% The earlier cluster runs without a heartbeat, and has another cookie.
a_peer_prevents_the_adoption(Config) ->
    {context, Context} = lists:keyfind(context, 1, Config),
    Url = test_postgres:url(server(Config)),
    Old = ct_nodes:run_application(ct_nodes:boot(Context, "l", #{cookie => other}),
                                   [ct_database:url_file(Config, "l", Url)]),
    Box = fill(Old, kept),
    _ = ct_database:url_file(Config, "l", Url ++ "-missing"),
    _ = ct_database:disconnect(Config),
    New = start(Config, "m", [?ADOPTS, {peers, "127.0.0.1"}]),
    await_status(New, held),
    timer:sleep(12000), % longer than ttl_leader_ms
    await_status(New, held, "refuses this node"),
    ok = quorate_ct:kill_node(Context, Old),
    await_readiness(New, ok),
    ok = ct_nodes:kept(New, Box).

two_adopters_and_a_fenced_cluster(Config) ->
    Url = test_postgres:url(server(Config)),
    Old = start(Config, "i", [ct_database:url_file(Config, "i", Url)]),
    {Id, _} = Box = fill(Old, kept),
    Pid = ct_nodes:owner(Old, Id),
    {ok, #{pid := Local}} = create(Old, <<"local">>, #{store => members}),
    Witness = start(Config, "w", [ct_database:url_file(Config, "w", Url)]),
    ok = ct_nodes:connect([Old, Witness]),
    ok = ct_nodes:await_member(Witness, [Old]),
    await_status(Witness, ready),
    Lives = fun(P) -> quorate_ct:call(Old, erlang, is_process_alive, [P]) end,
    New = [start(Config, Name, [?ADOPTS]) || Name <- ["j", "k"]],
    Beat = fun() -> binary_to_integer(sql(Config, "SELECT beat FROM quorate.clusters")) end,
    Later = Beat() + 12,
    await(outlived_adopt_after, fun() -> timer:sleep(2000), Beat() >= Later end),
    _ = [await_status(Node, held, "heartbeat") || Node <- New],
    _ = [ct_database:url_file(Config, Name, Url ++ "-missing") || Name <- ["i", "w"]],
    _ = ct_database:disconnect(Config),
    [Winner] = await(adopted, fun() ->
        Ready = [N || N <- New, #{postgres := ready} <- [ask(N, store_manager, status, [])]],
        Ready =/= [] andalso {true, Ready}
    end),
    [Loser] = New -- [Winner],
    ok = ct_nodes:kept(Winner, Box),
    await_status(Loser, held),
    ?assert(Lives(Pid)),
    %% The sandbox's embedded member stays cut off.
    _ = ct_database:url_file(Config, "w", Url),
    await(stopped, fun() -> not Lives(Pid) end),
    await_readiness(Old, "has adopted"),
    ok = ct_nodes:connect(New),
    true = ct_nodes:await_one(New),
    ok = ct_nodes:kept(Loser, Box),
    ?assertMatch({error, _}, quorate_ct:call(Old, quorate, call, [Id, get, 2000])),
    ?assert(Lives(Local)).

%% Without the hold, nothing waits for the first connection to the database.
a_sandbox_before_the_schema(Config) ->
    ok = test_postgres:stop(server(Config)),
    Node = start(Config, "early", [{data_dir, temporary}]),
    Record = ct_backup:record(<<"early">>, 0, sleeping),
    await(imported, fun() ->
        _ = ask(Node, backup_manager, import, [#{record => Record}]),
        maps:get(in_postgres, ask(Node, store_manager, status, [])) =:= 1
    end),
    _ = test_postgres:start(server(Config)),
    await_status(Node, ready),
    fill(Node, later).

%% Helpers

id(Node) -> binary_to_list(maps:get(cluster, ct_nodes:look(Node))).

create(Node, Id, Options) ->
    quorate_ct:retry(created, [no_quorum], fun() ->
        ask(Node, quorate, create_sandbox, [Id, ct_counter:spec(), Options#{timeout => 20000}])
    end).

is_held(Node) ->
    await_status(Node, held),
    await_readiness(Node, "store adopt"),
    _ = [?assertEqual({error, busy}, create(Node, <<"new">>, #{store => Store}))
         || Store <- [postgres, members]],
    await(reported, fun() ->
        #{findings := Findings} = ask(Node, health_checker, perform_health_check, []),
        [S || #{name := postgres_held, severity := S} <- Findings] =:= [critical]
    end).
