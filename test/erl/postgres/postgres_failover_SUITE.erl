%% SPDX-License-Identifier: Apache-2.0
%% The setting `postgres_failover'. test/chaos/deploy has the faults of the network.
-module(postgres_failover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [restart/2, replace/3, ask/4, await_status/3, await_readiness/2, command/3,
                      fill/2, sql/2, server/1, lose/2]).

-define(SETTINGS, [{postgres_failover, true}, {adopt_after, "5s"}]).
-define(SERVER, {ct_server, 1}).

suite() -> [{timetrap, {seconds, 180}}].

all() ->
    [the_standby_survives, a_clean_stop, labels_and_cordons_survive,
     leases_end_without_the_database, wrong_settings, obstacles_are_findings,
     the_database_has_gone_back, a_restarted_member_reads_its_log, a_predecessor_without_the_rule,
     two_begin_at_once, a_role_that_creates_nothing, an_empty_cluster_is_fenced].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

the_standby_survives(Config) ->
    {Voter, Standby, Box} = two(Config, "a", "b"),
    ok = ct_nodes:kill_member(Standby), % its store is not new any more
    true = await_readiness(Standby, ok),
    await_beats(Config, 4),
    Go = ct_database:path(Config, "go"),
    {ok, _} = quorate_ct:call(Voter, quorate_config_sync, set, [#{<<"color">> => <<"red">>}]),
    {ok, ok} = on(Standby, fun() ->
        ct_server:run(1, fun(_, Items) ->
            {reply, ok, Items, [{job, slow, {?MODULE, await_file, [Go]}}]}
        end)
    end),
    {Named, Subscriber} = on(Standby, fun() -> {named(), subscriber()} end),
    Spare = start(Config, "spare", [{vote, false}, {peers, "127.0.0.1"}]),
    true = ct_nodes:await_one([Voter, Standby, Spare]),
    Old = cluster(Standby),
    ok = lose(Config, Voter),
    ok = ct_nodes:kept(Standby, Box),
    await(succeeded, fun() -> cluster(Standby) =/= Old end),
    ok = ct_nodes:kept(Standby, Box),
    ?assertNot(is_alive(Standby, Named)),
    ok = file:write_file(Go, <<>>),
    await(job_has_finished, fun() -> not is_alive(Standby, Subscriber) end),
    ?assertEqual({ok, [{slow, {ok, true}}]}, on(Standby, fun() -> ct_server:call(1, items) end)),
    ?assertMatch({ok, <<"red">>, _},
                 quorate_ct:call(Standby, quorate_config_sync, get, [<<"color">>])),
    await_finding(Standby, notes, postgres_taken_over, binary_to_list(Old)),
    true = ct_nodes:await_one([Standby, Spare]),
    await(followed, fun() -> cluster(Spare) =:= cluster(Standby) end),
    await(deleted, fun() -> filelib:wildcard(files(Config, "b", "before-*")) =:= [] end),
    ok = ct_database:stop(Standby),
    {_, Output} = command(Config, Standby, ["verify" | filelib:wildcard(files(Config, "b", ""))]),
    ?assertNotEqual(nomatch, string:find(Output, ["from ", Old, ": no_heartbeat"]), Output).

%% Only a release lets the next node start before the hour is over.
a_clean_stop(Config) ->
    Node = start(Config, "c", [{adopt_after, "1h"}]),
    Box = fill(Node, kept),
    await_terms(Config, "obstacle = 1"),
    Old = cluster(Node),
    ok = ct_nodes:kept(restart(Node, []), Box),
    ?assertEqual(Old, cluster(Node)),
    await_terms(Config, "NOT released"),
    ok = ct_nodes:kept(replace(Config, Node, [{cluster_size, 3}]), Box),
    await_readiness(Node, ok),
    %% JavaScript rounds larger numbers, and a single node is taken over at each deployment.
    #{epoch := Epoch} = ct_nodes:look(Node),
    ok = ct_nodes:kept(replace(Config, Node, []), Box),
    #{epoch := Later} = ct_nodes:look(Node),
    ?assert(Later > Epoch andalso Later + 1000000 * (Later - Epoch) < 1 bsl 53),
    await_finding(Node, notes, postgres_taken_over, "had stopped gracefully"),
    ?assertEqual(<<"0">>, sql(Config, "SELECT restored_ms FROM quorate.terms")),
    %% A node that is lost releases nothing, and its time counts for the next node.
    ok = lose(Config, Node),
    Next = start(Config, "d", [{cluster_size, 1}]),
    await_status(Next, held, "heartbeat"),
    {Id, _} = Box,
    ?assertEqual({error, no_quorum}, ask(Next, quorate, sandbox, [Id, #{timeout => 7000}])),
    ?assertEqual({error, no_quorum}, ask(Next, quorate, sandboxes, [#{timeout => 200}])),
    await_status(Next, held, "heartbeat").

labels_and_cordons_survive(Config) ->
    #{node := Name} = Node = start(Config, "m", []),
    _ = fill(Node, kept),
    await_terms(Config, "obstacle = 1"),
    ok = quorate_ct:call(Node, quorate, label_worker, [Name, #{rack => r1}]),
    ok = quorate_ct:call(Node, quorate, cordon, [Name]),
    ok = ct_database:stop(Node),
    %% They belong to the node's name, even if it misses a whole cluster.
    Other = start(Config, "n", []),
    true = await_readiness(Other, ok),
    ok = ct_database:stop(Other),
    _ = ct_nodes:run_application(Node, [{data_dir, ct_database:path(Config, "empty")}]),
    true = ct_nodes:await_one([Node]),
    true = await_readiness(Node, ok),
    ?assertMatch([#{name := Name, standing := cordoned, labels := #{<<"rack">> := <<"r1">>}}],
                 quorate_ct:call(Node, quorate, workers, [])).

leases_end_without_the_database(Config) ->
    Node = start(Config, "e", []),
    {Id, _} = Box = fill(Node, kept),
    await_terms(Config, "obstacle = 1"),
    Old = cluster(Node),
    Pid = ct_nodes:owner(Node, Id),
    {ok, #{epoch := Epoch}} = ask(Node, quorate, sandbox, [Id]),
    ok = test_postgres:stop(server(Config)),
    await(stopped, fun() -> not is_alive(Node, Pid) end),
    await(refused, fun() ->
        quorate_ct:call(Node, quorate, check_epoch, [Id, Epoch]) =:= {error, store_unavailable}
    end),
    _ = test_postgres:start(server(Config)),
    ok = ct_nodes:kept(Node, Box),
    ?assertEqual(Old, cluster(Node)),
    %% Without the setting, an outage stops nothing again.
    ok = ct_nodes:kept(restart(Node, [{postgres_failover, false}]), Box),
    await_terms(Config, "obstacle = 0"),
    ?assertMatch({ok, _}, quorate_ct:retry(created, [{badarg, postgres_failover}], fun() ->
        create(Node, <<"local">>, members)
    end)).

wrong_settings(Config) ->
    Node = ct_nodes:boot(?config(context, Config), "f"),
    Start = fun(Settings) ->
        on(Node, fun() ->
            _ = process_flag(trap_exit, true),
            {error, Text} = quorate_sup:start_link([{postgres_failover, true} | Settings]),
            Text
        end)
    end,
    Log = filename:join(maps:get(work, ?config(context, Config)), "f.log"),
    [begin
         _ = Start(Settings),
         await(Part, fun() -> string:find(element(2, file:read_file(Log)), Part) =/= nomatch end)
     end || {Settings, Part} <- [{[{state_store, members}], "set state_store to postgres"},
                                 {[{adopt_after, 0}], "give a time above 0"},
                                 {[{join, [{'q@127.0.0.1', {"127.0.0.1", 1}}]}],
                                  "form their cluster automatically"}]].

obstacles_are_findings(Config) ->
    Node = start(Config, "g", [{postgres_failover, false}]),
    {Id, _} = fill(Node, kept),
    {ok, _} = create(Node, <<"local">>, members),
    await_finding(restart(Node, ?SETTINGS), findings, postgres_failover_blocked, "on the members"),
    await_terms(Config, "obstacle = 3"),
    Refused = {error, {badarg, postgres_failover}},
    ?assertEqual(Refused, create(Node, <<"other">>, members)),
    ?assertEqual(Refused, ask(Node, quorate, change_sandbox, [Id, #{store => members}])),
    ?assertMatch({78, _}, command(Config, Node, ["store", "migrate", "members"])),
    ok = ask(Node, quorate, stop_sandbox, [<<"local">>]),
    await_terms(Config, "obstacle = 1"),
    Other = ct_database:start(Config, "h", []),
    ok = ct_nodes:connect([Node, Other]),
    await_finding(Node, findings, postgres_failover_blocked, "lacks postgres_failover"),
    await_terms(Config, "obstacle = 2"),
    ok = lose(Config, Other),
    await_beats(Config, 8),
    ?assertEqual(<<"2">>, sql(Config, "SELECT max(obstacle) FROM quorate.terms")),
    ok = lose(Config, Node),
    await_status(start(Config, "i", []), held, "lacks postgres_failover").

%% The survivor also keeps a new node from taking over, until an operator decides.
the_database_has_gone_back(Config) ->
    {Voter, Standby, Box} = two(Config, "j", "k"),
    Old = binary_to_list(cluster(Voter)),
    await(noted, fun() -> sql(Config, "SELECT beat > 20 FROM quorate.clusters WHERE states > 0")
                              =:= <<"t">> end),
    ok = lose(Config, Voter),
    sql(Config, "UPDATE quorate.clusters SET beat = 2"),
    await_finding(Standby, findings, postgres_failover_blocked, "may lack commits"),
    New = start(Config, "l", []),
    await_status(New, held, "may lack commits"),
    ?assertMatch({0, _}, command(Config, New, ["store", "adopt", "--cluster", Old, "--force"])),
    ok = ct_nodes:connect([New, Standby]),
    true = ct_nodes:await_one([New, Standby]),
    ok = ct_nodes:kept(Standby, Box).

%% Without a quorum it applies no entry, so its snapshot doesn't know the newest beat.
a_restarted_member_reads_its_log(Config) ->
    {Voter, Standby, _} = two(Config, "o", "p"),
    Old = cluster(Standby),
    Dumped = integer_to_list(beat(Config)),
    await_beats(Config, 20), % the log gets about every tenth beat
    ok = lose(Config, Voter),
    Objects = fun(Restore) ->
        Member = ct_database:freeze_member(Standby),
        sql(Config, [Restore, "; UPDATE quorate.terms SET obstacle = 1"]),
        ok = quorate_ct:signal(Member, "KILL"),
        await_terms(Config, "obstacle = 5"),
        await_finding(Standby, findings, postgres_failover_blocked, "may lack commits"),
        ?assertEqual(Old, cluster(Standby))
    end,
    Objects(["UPDATE quorate.clusters SET beat = ", Dumped]),
    %% The dump is from the time of an earlier cluster.
    Objects("DELETE FROM quorate.clusters WHERE states = 0; UPDATE quorate.names SET owner = 7; "
            "UPDATE quorate.clusters SET cluster = 7, owner = 7, generation = 1; "
            "UPDATE quorate.terms SET owner = 7, generation = 1").

%% Its leases don't depend on its beat, so only the user's own `adopt_after' adopts it.
a_predecessor_without_the_rule(Config) ->
    Node = ct_database:start(Config, "q", []),
    Box = fill(Node, kept),
    ok = lose(Config, Node),
    Next = ct_database:start(Config, "r", [{postgres_failover, true}]),
    await_status(Next, held, "did not have postgres_failover"),
    sql(Config, "UPDATE quorate.clusters SET elsewhere = 1"),
    await_status(restart(Next, [{adopt_after, "5s"}]), held, "states on its members"),
    sql(Config, "UPDATE quorate.clusters SET elsewhere = 0"),
    true = await_readiness(Next, ok),
    ok = ct_nodes:kept(Next, Box).

%% Both wait for the lock of the migration, and then find the database empty.
two_begin_at_once(Config) ->
    _ = spawn_link(fun() ->
        sql(Config, "DO $$ BEGIN PERFORM pg_advisory_xact_lock(7369, 1); "
                    "FOR i IN 1 .. 3000 LOOP EXIT WHEN (SELECT count(*) FROM pg_locks "
                    "WHERE NOT granted) > 1; PERFORM pg_sleep(0.02); END LOOP; END $$")
    end),
    await(locked, fun() ->
        sql(Config, "SELECT count(*) FROM pg_locks WHERE classid = 7369") =:= <<"1">>
    end),
    Nodes = [start(Config, Name, []) || Name <- ["s", "t"]],
    {Winner, Loser} = await(one_serves, fun() ->
        case lists:sort([{map_get(key, map_get(failover, ct_nodes:look(N))), N} || N <- Nodes]) of
            [{0, Held}, {Key, Serving}] when Key > 0 -> {true, {Serving, Held}};
            _ -> false
        end
    end),
    await_beats(Config, 4),
    ?assertEqual(<<"1">>, sql(Config, "SELECT count(*) FROM quorate.clusters")),
    ok = ct_nodes:connect([Winner, Loser]),
    true = ct_nodes:await_one(Nodes),
    ok = ct_nodes:kept(Loser, fill(Winner, kept)),
    %% A dump from the time of an earlier cluster is no adoption.
    sql(Config, "UPDATE quorate.clusters SET cluster = 7, owner = 7, generation = 1"),
    true = await_readiness(Winner, "gone back to an earlier cluster"),
    await_status(Winner, fenced, "gone back to an earlier cluster").

%% As after an upgrade from 0.6.0, whose schema somebody else owns.
a_role_that_creates_nothing(Config) ->
    Node = ct_database:start(Config, "u", []),
    Box = fill(Node, kept),
    ?assertEqual(<<"t">>, sql(Config, "SELECT to_regclass('quorate.terms') IS NULL")),
    ok = ct_database:stop(Node),
    sql(Config, "DROP TABLE quorate.partition_support, quorate.mark_support; "
                "REVOKE CREATE ON SCHEMA quorate FROM quorate"),
    ok = ct_nodes:kept(ct_nodes:run_application(Node, []), Box),
    await_finding(restart(Node, ?SETTINGS), findings, postgres_failover_blocked, "may not create"),
    ok = ct_nodes:kept(Node, Box),
    sql(Config, "GRANT CREATE ON SCHEMA quorate TO quorate"),
    ok = ct_nodes:kept(restart(Node, []), Box),
    await_terms(Config, "obstacle = 1").

%% Its last beat may have counted a state that was deleted since.
an_empty_cluster_is_fenced(Config) ->
    Node = start(Config, "v", []),
    _ = await_status(Node, ready, ""),
    ok = ct_database:stop(Node),
    sql(Config, "UPDATE quorate.clusters SET states = 1, seen = now() - interval '1 h'"),
    _ = fill(start(Config, "w", []), kept),
    ?assertEqual(<<"1">>, sql(Config, "SELECT count(*) FROM quorate.clusters")).

%% Helpers

start(Config, Name, Settings) -> ct_database:start(Config, Name, ?SETTINGS ++ Settings).

two(Config, First, Second) ->
    Voter = start(Config, First, []),
    Box = fill(Voter, kept),
    Standby = start(Config, Second, [{peers, "127.0.0.1"}]),
    true = ct_nodes:await_one([Voter, Standby]),
    ok = ct_nodes:await_member(Standby, [Voter]),
    true = await_readiness(Standby, ok),
    await_terms(Config, "obstacle = 1"),
    {Voter, Standby, Box}.

cluster(Node) -> maps:get(cluster, ct_nodes:look(Node)).

is_alive(Node, Pid) -> quorate_ct:call(Node, erlang, is_process_alive, [Pid]).

files(Config, Name, Pattern) ->
    filename:join([ct_database:path(Config, Name ++ "-home"), ".local/share/quorate/*", Pattern]).

create(Node, Id, Store) ->
    ask(Node, quorate, create_sandbox, [Id, ct_counter:spec(), #{store => Store}]).

await_terms(Config, Condition) ->
    await(Condition, fun() ->
        sql(Config, ["SELECT count(*) FROM quorate.terms WHERE ", Condition]) =:= <<"1">>
            orelse timer:sleep(200)
    end).

beat(Config) ->
    binary_to_integer(sql(Config, "SELECT coalesce(max(beat), 0) FROM quorate.clusters")).

await_beats(Config, Count) ->
    Wanted = beat(Config) + Count,
    await({beat, Wanted}, fun() -> beat(Config) >= Wanted orelse timer:sleep(200) end).

await_finding(Node, Key, Name, Part) ->
    await({Name, Part}, fun() ->
        case ask(Node, health_checker, perform_health_check, []) of
            #{Key := All} ->
                Text = io_lib:format("~0p", [[Found || #{name := N} = Found <- All, N =:= Name]]),
                string:find(Text, Part) =/= nomatch;
            _ ->
                false
        end
    end).

await_file(Path) -> await(Path, fun() -> filelib:is_regular(Path) end).

named() ->
    Pid = spawn(fun() -> receive stop -> ok end end),
    yes = quorate:register_name(named, Pid),
    Pid.

%% Exits when the view has the result of the job.
subscriber() ->
    Parent = self(),
    Pid = spawn(fun() ->
        Parent ! {self(), quorate_server:subscribe(?SERVER)},
        receive {quorate_server, _, {changed, [{slow, _}]}} -> ok end
    end),
    receive {Pid, {ok, _}} -> Pid end.
