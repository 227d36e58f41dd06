%% SPDX-License-Identifier: Apache-2.0
%% States in a real PostgreSQL server, with three members and two workers. Each group is a sequence
%% on one cluster: failovers replace the server, and the adoption ends the cluster.
%%
%% STATES sets the number of states that migrate, and OUTAGE_S the length of the outage.
-module(postgres_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_any_term, [write/2, read/1]).
-import(quorate_ct, [on/2, await/2]).
-import(ct_postgres, [ask/4, ask/5, async/1, await_counts/2, await_sandbox/3, await_status/2,
                      create/3, findings/1, in_lanes/3, json/2, number/2, refused/3,
                      release_worker/2, result/1, status/1, stop/2, target/1, transfer/2,
                      url_file/3, where/1, worker/1]).

-define(PASSWORD, "secret-4711").
-define(SLOW, #{timeout => 60000}).
-define(PAGE, "postgres.md").
-define(RECOVERY_PAGE, "postgres-recovery.md").

suite() ->
    [{timetrap, {seconds, 120 + number("OUTAGE_S", 0) + number("STATES", 0) div 20}}].

all() ->
    [{group, store}, {group, faults}].

groups() ->
    [{store, [sequence],
      [any_bytes, history_is_stored_as_patches, changes_precede_their_answers, migration,
       an_outage]},
     {faults, [sequence],
      [through_pgbouncer, wrong_urls, unsafe_servers, a_full_disk, a_frozen_member,
       a_synchronous_failover, an_asynchronous_failover, embedded_members_merge, adoption]}].

init_per_suite(Given) ->
    #{postgres := Server} = Context = quorate_ct:with_postgres(quorate_ct:start(postgres)),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    Members = [begin
                   File = url_file(Context, Name, test_postgres:url(Server)),
                   Args = ["--postgres-url-file", File | ct_cluster:long_leases()],
                   quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, Args))
               end || {Name, _} <- Voters],
    persistent_term:put(?MODULE, Server),
    Config = ct_cluster:with(Context, Members, Given),
    [_, B, C] = Members,
    Workers = [quorate_ct:worker(Context, Name, Order, #{})
               || {Name, Order} <- [{"a", [B, C]}, {"b", [C, B]}]],
    _ = [quorate_ct:await_worker(?config(client, Config), B, W) || W <- Workers],
    await_status(Config, ready),
    [{workers, Workers} | Config].

end_per_suite(Config) ->
    ok = test_postgres:kill(server()),
    ct_cluster:stop(Config).

%% The store

any_bytes(Config) ->
    Ids = [<<"'); DROP TABLE quorate.states; --">>, <<0, 255, $\\, $$, $1>>, <<0:2040>>],
    States = [<<0, 0, 39>>, rand:bytes(65536), rand:bytes(200000)],
    [begin
         #{epoch := Epoch} = create(Config, Id, #{}),
         ?assertMatch({ok, #{replicas := 1, version := {Epoch, 1}}},
                      save(Config, Id, Epoch, State)),
         [?assert({ok, State, {Epoch, 1}} =:= ask(Config, M, state_replicator, F, [Id]))
          || M <- ?config(members, Config), F <- [recover_state, get_state]],
         ?assertEqual({ok, [postgres]}, ask(Config, state_replicator, replicas, [Id])),
         #{epoch := Next} = move(Config, Id),
         ?assert(State =:= on(worker(Config), fun() -> read(Id) end)),
         ?assertEqual({error, {stale_epoch, Next}}, save(Config, Id, Epoch, late))
     end || {Id, State} <- lists:zip(Ids, States)],
    %% A value that has changed in the database is not served.
    sql(["UPDATE quorate.states SET value = set_byte(value, 9, 255 - get_byte(value, 9)) WHERE ",
         where(lists:last(Ids))]),
    ?assertEqual({error, corrupt}, ask(Config, state_replicator, recover_state, [lists:last(Ids)])),
    stop(Config, Ids).

history_is_stored_as_patches(Config) ->
    Id = <<"patched">>,
    Text = fun(N) -> ct_history:text(65536, N) end,
    _ = create(Config, Id, #{history => true, timers => true, checkpoint => manual}),
    [First | _] = on(worker(Config), fun() -> [write(Id, Text(N)) || N <- [1, 2, 3]] end),
    ?assertEqual(<<"2|t">>, sql(["SELECT count(*), max(length(patch)) < 4096 "
                                 "FROM quorate.patches WHERE ", where(Id)])),
    on(worker(Config), fun() ->
        ct_any_term:sleep(Id),
        ?assert(Text(3) =:= read(Id)),
        {ok, _} = quorate:revert_state(Id, First, ?SLOW),
        ?assert(Text(1) =:= read(Id)),
        {ok, _} = ct_any_term:write(Id, [], ?SLOW#{timers => #{soon => {{in, 300}, x}}}),
        ok = quorate:sleep(Id),
        ct_any_term:await(Id, [{soon, x}])
    end),
    #{work := Work} = ?config(context, Config),
    Repository = filename:join(Work, "backups"),
    _ = json(Config, ["backup", "create", Repository]),
    ?assertMatch(#{<<"existed">> := true}, json(Config, ["sandbox", "erase", "patched"])),
    ?assertEqual(<<"0">>, sql("SELECT (SELECT count(*) FROM quorate.patches) "
                              "+ sum(length(value) + length(entry)) FROM quorate.states")),
    _ = json(Config, ["backup", "restore", Repository, "--sandbox", "patched"]),
    ?assertEqual([{soon, x}], on(worker(Config), fun() -> read(Id) end)),
    ?assertEqual({ok, [postgres]}, ask(Config, state_replicator, replicas, [Id])),
    stop(Config, [Id]).

%% The database takes its time, so that an early answer would show.
changes_precede_their_answers(Config) ->
    Id = <<"changed">>,
    _ = create(Config, Id, #{}),
    sql("CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS "
        "'BEGIN PERFORM pg_sleep(0.5); RETURN NEW; END'; "
        "CREATE TRIGGER hold BEFORE UPDATE ON quorate.states FOR EACH ROW EXECUTE FUNCTION hold()"),
    Has = fun(Condition) ->
        sql(["SELECT ", Condition, " FROM quorate.states WHERE ", where(Id)]) =:= <<"t">>
    end,
    ok = ask(Config, quorate, change_sandbox, [Id, #{placement => #{group => <<"new-group">>}}]),
    ?assert(Has("position('new-group' IN entry) > 0")),
    ok = ask(Config, quorate, stop_sandbox, [Id]),
    ?assert(Has("birth = 0")),
    sql("DROP FUNCTION hold CASCADE").

%% Migration

migration(Config) ->
    Count = number("STATES", 100),
    [A | _] = ?config(members, Config),
    ok = ct_backup:fill(?config(client, Config), A, {1, Count}, fun(N) -> {state, N} end),
    _ = [create(Config, Id, #{store => Store})
         || {Id, Store} <- [{<<"in">>, postgres}, {<<"out">>, members}]],
    Keys = lists:seq(1, 8),
    Load = start_load(Config, Keys),
    All = Count + length(Keys) + 2,
    await_counts(Config, #{in_postgres => All - 1, on_members => 1}),
    %% The next leader continues it.
    {ok, #{done := false}} = ask(Config, store_manager, migrate, [members]),
    {_, [Next | _]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    transfer(Config, Next),
    {OutMs, _} = quorate_ct:take_time(fun() -> block(Config, ?PAGE, "migrate-back") end),
    await_counts(Config, #{in_postgres => 1, default => members}),
    ?assertEqual(<<"1">>, sql("SELECT count(*) FROM quorate.states WHERE birth <> 0")),
    {InMs, _} = quorate_ct:take_time(fun() -> block(Config, ?PAGE, "migrate") end),
    await_counts(Config, #{on_members => 1, default => postgres}),
    ?assertEqual(<<"0">>, sql("SELECT count(*) FROM quorate.states WHERE in_doubt")),
    Calls = stop_load(Config, Load),
    ct:pal("~b states: ~b ms to the members, ~b ms back; ~b calls", [All, OutMs, InMs, Calls]),
    Ids = [ct_backup:id(N) || N <- lists:seq(1, Count)],
    ?assertEqual([{state, N} || N <- lists:seq(1, Count)],
                 in_lanes(Config, fun(Id) -> element(2, quorate:recover_state(Id)) end, Ids)),
    ok = ask(Config, quorate, change_sandbox, [<<"out">>, #{store => postgres}]),
    await(moved_by_option, fun() -> maps:get(on_members, status(Config)) =:= 0 end),
    ?assertMatch({match, _}, re:run(block(Config, ?PAGE, "status"), "postgres +ready")),
    stop(Config, [<<"in">>, <<"out">> | Ids]).

%% Outages

an_outage(Config) ->
    #{epoch := Epoch, pid := Pid} = create(Config, <<"running">>, #{}),
    _ = [create(Config, Id, #{checkpoint => manual}) || Id <- [<<"asleep">>, <<"doomed">>]],
    W = worker(Config),
    Servers = on(W, fun() ->
        _ = write(<<"asleep">>, dream),
        ct_any_term:sleep(<<"asleep">>),
        [begin
             {ok, _} = ct_server:call(Key, {add, First}),
             {Key, ct_server:pid(Key)}
         end || {Key, First} <- [{31, small}, {32, rand:bytes(32768)}]]
    end),
    ok = test_postgres:kill(server()),
    Until = erlang:monotonic_time(millisecond) + 1000 * number("OUTAGE_S", 0),
    Calls = [async(fun() -> quorate_ct:call(W, ct_server, call,
                                            [Key, {add, during}, #{timeout => 600000}], infinity)
                   end) || {Key, _} <- Servers],
    {Ms, Saved} = quorate_ct:take_time(fun() -> save(Config, <<"running">>, Epoch, lost) end),
    ?assertEqual({error, store_unavailable}, Saved),
    ?assertWithin(5000, Ms),
    await_findings(Config, [postgres_unavailable]),
    [?assertEqual({F, {error, store_unavailable}}, {F, ask(Config, quorate, F, A)})
     || {F, A} <- [{create_sandbox, [<<"new">>, ct_any_term:spec(true)]},
                   {wake, [<<"asleep">>, #{timeout => 500}]}, {stop_sandbox, [<<"doomed">>]}]],
    ?assertEqual({error, not_found}, ask(Config, quorate, sandbox, [<<"new">>])),
    {ok, #{worker := Owner}} = ask(Config, quorate, sandbox, [<<"running">>]),
    [Other] = [Node || #{node := Node} <- ?config(workers, Config), Node =/= Owner],
    ?assertEqual({error, store_unavailable},
                 ask(Config, quorate, move_sandbox, [<<"running">>, Other])),
    %% A new leader has not compared the rows with its log.
    {_, [Next | _]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    transfer(Config, Next),
    #{epoch := Own} = create(Config, <<"local">>, #{store => members}),
    {ok, _} = save(Config, <<"local">>, Own, kept),
    ?assertEqual(ok, ask(Config, quorate, stop_sandbox, [<<"local">>])),
    timer:sleep(max(0, Until - erlang:monotonic_time(millisecond))),
    _ = test_postgres:start(server()),
    ?assertEqual([{ok, 2}, {ok, 2}], [result(Call) || Call <- Calls]),
    await_status(Config, ready),
    ?assertEqual(Servers, on(W, fun() -> [{Key, ct_server:pid(Key)} || {Key, _} <- Servers] end)),
    ?assertMatch({ok, #{epoch := Epoch, pid := Pid}},
                 ask(Config, quorate, sandbox, [<<"running">>])),
    ?assertMatch({ok, _}, save(Config, <<"running">>, Epoch, saved)),
    ?assertEqual(dream, on(W, fun() -> read(<<"asleep">>) end)),
    ?assertEqual({error, not_found}, ask(Config, quorate, stop_sandbox, [<<"doomed">>])),
    ?assertEqual(<<"0">>, sql(["SELECT birth FROM quorate.states WHERE ", where(<<"doomed">>)])),
    await_findings(Config, []),
    stop(Config, [<<"running">>, <<"asleep">>]).

through_pgbouncer(Config) ->
    Pooler = test_postgres:pooler(server(), dir(Config, "pgbouncer")),
    reconnect(Config, ?config(members, Config), test_postgres:url(Pooler)),
    await(pooled, fun() ->
        {ok, Log} = file:read_file(dir(Config, "pgbouncer.log")),
        length(binary:matches(Log, <<"login attempt: db=quorate user=quorate">>)) >= 3
    end),
    await_status(Config, ready),
    Load = start_load(Config, lists:seq(11, 18)),
    _ = create(Config, <<"pooled">>, #{history => true, checkpoint => manual}),
    on(worker(Config), fun() -> [write(<<"pooled">>, rand:bytes(100000)) || _ <- [1, 2]] end),
    _ = move(Config, <<"pooled">>),
    stop(Config, [<<"pooled">>]),
    _ = stop_load(Config, Load),
    reconnect(Config, ?config(members, Config), test_postgres:url(server())),
    ok = test_postgres:stop(Pooler),
    await_status(Config, ready).

%% Bad input

wrong_urls(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [A | _] = ?config(members, Config),
    Url = test_postgres:url(server()),
    sql("CREATE DATABASE foreign_one"),
    [begin
         reconnect(Config, [A], string:replace(Url, From, To, trailing)),
         await_why(Config, A, Why)
     end || {From, To, Why} <- [{?PASSWORD, "secret-0815", "password authentication failed"},
                                {"/quorate", "/missing", "database 'missing' does not exist"},
                                {"/quorate", "/foreign_one", "has no schema quorate"}]],
    %% It doesn't stay the leader.
    transfer(Config, A),
    await(started, fun() ->
        element(1, ask(Config, quorate, create_sandbox, [<<"led">>, ct_any_term:spec(true)]))
            =:= ok orelse element(1, ask(Config, quorate, sandbox, [<<"led">>])) =:= ok
    end),
    stop(Config, [<<"led">>]),
    await(refused, fun() ->
        ask(Config, store_manager, migrate, [postgres])
            =:= {error, {not_connected, maps:get(node, A)}}
    end),
    reconnect(Config, [A], ["\xef\xbb\xbf", string:replace(Url, "postgres:", "ecto:"), " \r\n"]),
    await_status(Config, ready),
    [begin
         Args = ["settings", "--name", "x@127.0.0.1", "--data-dir", Work,
                 "--cookie-file", filename:join(Work, "cookie")],
         {Status, Out, Error} = quorate_ct:run(Context#{env := []}, quorate, Args,
                                               #{env => [{"QUORATE_STATE_STORE", "postgres"},
                                                         {"QUORATE_POSTGRES_URL", Given}]}),
         ?assertMatch({Code, {match, _}, nomatch},
                      {Status, re:run(Error, Says), re:run([Out, Error], "secret|4711")})
     end || {Given, Code, Says} <- [{Url, 0, "^$"}, {" ", 78, "there is no URL"},
                                    {"postgres://u:secret@4711@db/x", 78, "%40"},
                                    {"postgres://u:secret/4711@db/x", 78, "%2F"},
                                    {"postgres://u:secret%4711%zz@db/x", 78, "the form is"},
                                    {"\"" ++ Url ++ "\"", 78, "without quotes"}]],
    ?assertEqual(nomatch, re:run([quorate_ct:log_of(Context, M) || M <- ?config(members, Config)],
                                 "secret-")).

unsafe_servers(Config) ->
    #{epoch := Epoch} = create(Config, <<"safe">>, #{}),
    {ok, _} = save(Config, <<"safe">>, Epoch, before),
    [_, B, _] = ?config(members, Config),
    Set = fun(Name, Value) -> fun() -> ok = test_postgres:set(server(), Name, Value) end end,
    Sql = fun(Statement) -> fun() -> sql(Statement) end end,
    [begin
         _ = Break(),
         await_why(Config, B, Why),
         ?assertEqual({error, store_unavailable}, save(Config, <<"safe">>, Epoch, Why)),
         _ = Mend(),
         await_status(Config, ready),
         ?assertMatch({ok, before, _}, ask(Config, state_replicator, recover_state, [<<"safe">>]))
     end || {Break, Mend, Why} <-
                [{Set("fsync", "off"), Set("fsync", "on"), "fsync = off"},
                 {Set("default_transaction_read_only", "on"),
                  Set("default_transaction_read_only", "off"), "read-only"},
                 {Sql("UPDATE quorate.version SET version = 2"),
                  Sql("UPDATE quorate.version SET version = 1"), "schema has version 2"}]],
    %% A server that doesn't wait for its disk does so for these writes.
    ok = test_postgres:set(server(), "synchronous_commit", "off"),
    sql("CREATE FUNCTION durable() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ASSERT "
        "current_setting(''synchronous_commit'') = ''on''; RETURN NEW; END'; CREATE TRIGGER "
        "durable BEFORE UPDATE ON quorate.states FOR EACH ROW EXECUTE FUNCTION durable()"),
    ?assertMatch({ok, _}, save(Config, <<"safe">>, Epoch, durable)),
    sql("DROP FUNCTION durable CASCADE"),
    ok = test_postgres:set(server(), "synchronous_commit", "on"),
    stop(Config, [<<"safe">>]).

%% The patches get a tablespace of 1 MiB.
a_full_disk(Config) ->
    Dir = dir(Config, "small"),
    ok = file:make_dir(Dir),
    case test_net:shell([["mount -t tmpfs -o size=1m,mode=700 tmpfs ", Dir,
                          " && chown --reference=", maps:get(dir, server()), " ", Dir]]) of
        ok -> a_full_disk(Config, Dir);
        {error, Why} -> {skip, "no file system can be mounted here: " ++ Why}
    end.

a_full_disk(Config, Dir) ->
    Id = <<"growing">>,
    Base = rand:bytes(4 * 1024 * 1024),
    Grown = <<Base/binary, (rand:bytes(1536 * 1024))/binary>>,
    sql(["CREATE TABLESPACE small LOCATION '", Dir, "'"]),
    sql("ALTER TABLE quorate.patches SET TABLESPACE small"),
    _ = create(Config, Id, #{patches => true, checkpoint => manual}),
    on(worker(Config), fun() ->
        _ = write(Id, Base),
        ?assertEqual({error, no_space}, ct_any_term:write(Id, Grown, ?SLOW)),
        ?assert(Base =:= element(2, quorate:recover_state(Id)))
    end),
    await(reported, fun() -> lists:member(postgres_refuses, findings(Config)) end),
    sql("ALTER TABLE quorate.patches SET TABLESPACE pg_default"),
    sql("DROP TABLESPACE small"),
    ok = test_net:shell([["umount -l ", Dir]]),
    on(worker(Config), fun() ->
        _ = write(Id, Grown),
        ?assert(Grown =:= element(2, quorate:recover_state(Id)))
    end),
    stop(Config, [Id]).

%% Failures of members and servers

a_frozen_member(Config) ->
    Id = <<"locked">>,
    Context = ?config(context, Config),
    [A, B, _] = ?config(members, Config),
    Proxy = ct_sync_proxy:start(server()),
    transfer(Config, B),
    _ = create(Config, Id, #{}),
    {UsualMs, #{epoch := Epoch}} = quorate_ct:take_time(fun() -> move(Config, Id) end),
    reconnect(Config, [A], test_postgres:url(Proxy)),
    Save = fun(State) -> ask(Config, A, state_replicator, replicate_state, [Id, Epoch, State]) end,
    {ok, _} = quorate_ct:retry(saved, [store_unavailable, timeout], fun() -> Save(kept) end),
    await_status(Config, ready), % the other members have lost their connections too
    ok = ct_sync_proxy:hold(Proxy, <<"never committed">>),
    Stuck = async(fun() -> Save(<<"never committed">>) end),
    await(locked, fun() ->
        sql("SELECT count(*) FROM pg_stat_activity WHERE backend_xid IS NOT NULL "
            "AND wait_event = 'ClientRead'") =/= <<"0">>
    end),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "q1"), "STOP"),
    {Ms, _} = quorate_ct:take_time(fun() -> move(Config, Id) end),
    ct:pal("a takeover: ~b ms; with the row locked by a frozen member: ~b ms", [UsualMs, Ms]),
    ?assertWithin(1000 + UsualMs, Ms),
    ?assertEqual(kept, on(worker(Config), fun() -> read(Id) end)),
    reconnect(Config, [A], test_postgres:url(server())),
    ok = ct_sync_proxy:stop(Proxy),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "q1"), "CONT"),
    ?assertNotMatch({ok, _}, result(Stuck)),
    await_status(Config, ready),
    stop(Config, [Id]).

a_synchronous_failover(Config) ->
    Primary = server(),
    Standby = test_postgres:standby(Primary, dir(Config, "second")),
    ok = test_postgres:set(Primary, "synchronous_standby_names", "*"),
    reconnect(Config, ?config(members, Config), test_postgres:url([Standby, Primary])),
    await(synchronous, fun() -> maps:get(synchronous, status(Config)) end),
    await_status(Config, ready),
    Load = start_load(Config, lists:seq(41, 56)),
    ok = test_postgres:stop(Standby),
    await_why(Config, hd(?config(members, Config)), "wait for a synchronous standby"),
    _ = test_postgres:start(Standby),
    await_status(Config, ready),
    %% The servers would write a lost state again. These states are written once, just in time.
    Last = [{Id, maps:get(epoch, create(Config, Id, #{}))} || N <- "abcd", Id <- [<<"last-", N>>]],
    _ = [{ok, _} = save(Config, Id, Epoch, Id) || {Id, Epoch} <- Last],
    ok = test_postgres:kill(Primary),
    {Ms, _} = quorate_ct:take_time(fun() ->
        ok = test_postgres:promote(Standby),
        persistent_term:put(?MODULE, Standby),
        await(continued, fun() ->
            maps:with([postgres, timeline], status(Config)) =:= #{postgres => ready, timeline => 2}
        end)
    end),
    ct:pal("ready ~b ms after the promotion began; ~b calls", [Ms, stop_load(Config, Load)]),
    await_status(Config, ready),
    _ = [?assertMatch({ok, Id, _}, ask(Config, state_replicator, recover_state, [Id]))
         || {Id, _} <- Last],
    stop(Config, [Id || {Id, _} <- Last]).

an_asynchronous_failover(Config) ->
    Primary = server(),
    #{epoch := Epoch, pid := Pid} = create(Config, <<"running">>, #{}),
    {ok, _} = save(Config, <<"running">>, Epoch, replicated),
    Standby = test_postgres:standby(Primary, dir(Config, "third")),
    ok = test_postgres:stop(Standby),
    {ok, _} = save(Config, <<"running">>, Epoch, lost),
    Missing = [<<"woken">>, <<"migrated">>],
    _ = [create(Config, Id, #{checkpoint => manual}) || Id <- Missing],
    on(worker(Config), fun() -> [{write(Id, lost), ct_any_term:sleep(Id)} || Id <- Missing] end),
    ok = test_postgres:kill(Primary),
    ok = test_postgres:promote(test_postgres:start(Standby)),
    persistent_term:put(?MODULE, Standby),
    set_url(Config, ?config(members, Config), test_postgres:url(Standby)),
    await_status(Config, suspect),
    %% Any member can report that, but the leader accepts only a server that it has seen itself.
    [await({has_seen_it, Node}, fun() ->
         #{why := Why} = ask(Config, Member, store_manager, status, []),
         re:run(Why, "lost commits|lacks commits|was promoted") =/= nomatch
     end) || #{node := Node} = Member <- ?config(members, Config)],
    await(reported, fun() -> lists:member(postgres_suspect, findings(Config)) end),
    ?assertEqual({error, store_unavailable}, save(Config, <<"running">>, Epoch, early)),
    ?assertEqual({error, store_unavailable},
                 ask(Config, quorate, create_sandbox, [<<"new">>, ct_any_term:spec(true)])),
    Server = sql("SELECT system_identifier || ' and timeline ' || "
                 "('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int "
                 "FROM pg_control_system()"),
    ?assertNotEqual(nomatch, string:find(block(Config, ?RECOVERY_PAGE, "accept"), Server)),
    await_status(Config, ready),
    %% Neither a change nor a move hides that a row is missing.
    ok = ask(Config, quorate, change_sandbox, [<<"woken">>, #{priority => 9}]),
    ?assertMatch({error, _}, ask(Config, quorate, wake, [<<"woken">>, ?SLOW])),
    ok = ask(Config, quorate, change_sandbox, [<<"migrated">>, #{store => members}]),
    [begin
         await_sandbox(Config, Id, {failed, state_lost}),
         ok = ask(Config, quorate, retry_sandbox, [Id]),
         await_sandbox(Config, Id, running)
     end || Id <- Missing],
    stop(Config, Missing),
    ?assertMatch({ok, replicated, _}, ask(Config, state_replicator, recover_state,
                                          [<<"running">>])),
    ?assertMatch({ok, _}, save(Config, <<"running">>, Epoch, later)),
    ?assertMatch({ok, #{pid := Pid}}, ask(Config, quorate, sandbox, [<<"running">>])),
    _ = refused(Config, ["store", "accept"], {78, "nothing to accept"}),
    %% A restored disk has the same timeline.
    await(beats, fun() ->
        sql("SELECT max(beat) > 3 FROM quorate.clusters") =:= <<"t">> orelse timer:sleep(200)
    end),
    sql("UPDATE quorate.clusters SET beat = 0"),
    await_status(Config, suspect),
    _ = block(Config, ?RECOVERY_PAGE, "accept"),
    await_status(Config, ready),
    stop(Config, [<<"running">>]).

%% Two further clusters in the database, with a sandbox of the same id as this cluster.
embedded_members_merge(Config) ->
    Context = (?config(context, Config))#{env := without_postgres(Config)},
    Settings = [{postgres_url, list_to_binary(test_postgres:url(server()))},
                {state_store, postgres}, {cluster, pair}],
    Nodes = [ct_nodes:start(Context, Name, Settings) || Name <- ["left", "right"]],
    %% Both have read the database before either has a state that would hold the other cluster.
    _ = [await_status([{members, [#{node => ct_nodes:own_member(Node)}]} | Config], ready)
         || #{node := Node} <- Nodes],
    [{Id, _} | _] = Kept = [ct_nodes:create(Node, Name) || #{name := Name} = Node <- Nodes],
    #{epoch := Epoch} = create(Config, Id, #{}),
    {ok, _} = save(Config, Id, Epoch, own),
    Keys = fun() -> sql("SELECT count(DISTINCT key) FROM quorate.states") end,
    ?assertEqual(<<"3">>, Keys()),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    _ = [ok = ct_nodes:kept(Node, Box) || Node <- Nodes, Box <- Kept],
    await(rows_of_the_source_are_deleted, fun() -> Keys() =:= <<"2">> orelse timer:sleep(200) end),
    ?assertEqual(<<"2">>, sql("SELECT count(*) FROM quorate.states WHERE birth <> 0 AND "
                              "id IN ('\"left\"', '\"right\"') AND NOT in_doubt AND key <> "
                              ++ key(Config))),
    ?assertMatch({ok, own, _}, ask(Config, state_replicator, recover_state, [Id])),
    _ = [ok = quorate_ct:kill_node(Context, Node) || Node <- Nodes],
    stop(Config, [Id]).

%% The old cluster is only frozen, and comes back.
adoption(Config) ->
    Context = ?config(context, Config),
    Old = ?config(members, Config),
    stop(Config, [Id || #{id := Id} <- ask(Config, quorate, sandboxes, [])]),
    Gone = [<<"deleted">>, <<"torn">>, <<"refused">>],
    Ids = [<<"running">>, <<"asleep">>, <<"reverted">>, <<"leaving">> | Gone],
    [#{epoch := Epoch} | _] =
        [create(Config, Id, #{checkpoint => manual, history => Id =:= <<"reverted">>})
         || Id <- Ids],
    _ = create(Config, <<"local">>, #{store => members}),
    on(worker(Config), fun() ->
        [_, _, Version | _] = [write(Id, {Id, 1}) || Id <- Ids],
        _ = write(<<"reverted">>, mistake),
        {ok, _} = quorate:revert_state(<<"reverted">>, Version, ?SLOW),
        ct_any_term:sleep(<<"asleep">>)
    end),
    _ = json(Config, ["config", "set", "limit=7"]),
    ok = ask(Config, security, revoke, [[<<"0A1B">>]]),
    await(tables_are_stored, fun() ->
        sql("SELECT count(*) FROM quorate.states WHERE birth = 1") =:= <<"2">>
            orelse timer:sleep(200)
    end),
    await(counted, fun() ->
        sql(["SELECT elsewhere FROM quorate.clusters WHERE key = ", key(Config)]) =:= <<"1">>
            orelse timer:sleep(200)
    end),
    #{cluster := Cluster, timeline := Timeline} = status(Config),
    Key = key(Config),
    Voters = lists:zip(["n1", "n2", "n3"], quorate_ct:free_ports(3)),
    Args = ["--postgres-url-file", url_file(Context, "n1", test_postgres:url(server())),
            "--await-restore", "true" | ct_cluster:long_leases()],
    New = [quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, Args))
           || {Name, _} <- Voters],
    Next = lists:keystore(members, 1, Config, {members, New}),
    await_status(Next, ready),
    ?assertEqual({error, still_active}, ask(Next, store_manager, adopt, [#{cluster => Cluster}])),
    ok = ask(Config, quorate, change_sandbox, [<<"running">>, #{priority => 9}]),
    ok = ask(Config, quorate, stop_sandbox, [<<"deleted">>]),
    Pids = [quorate_ct:os_pid(Context, Name) || Name <- ["q1", "q2", "q3"]],
    _ = [ok = quorate_ct:signal(Pid, "STOP") || Pid <- Pids],
    sql(["UPDATE quorate.states SET in_doubt = true WHERE ", where(<<"leaving">>)]),
    sql(["UPDATE quorate.states SET entry = 'torn' WHERE ", where(<<"torn">>)]),
    %% An entry that only the log refuses, a damaged table, and a failover.
    sql(["UPDATE quorate.states SET entry = overlay(entry PLACING int8send(1::bigint << 60) "
         "FROM position(int8send(birth) IN entry)) WHERE ", where(<<"refused">>)]),
    sql(["INSERT INTO quorate.states SELECT key, revision, 1, logged, false, '\\x",
         binary:encode_hex(<<0, "copy", 0, "deployments">>), "', record, entry, '' "
         "FROM quorate.states WHERE ", where(<<"torn">>), " ON CONFLICT DO NOTHING"]),
    sql(["UPDATE quorate.clusters SET timeline = 0 WHERE timeline = ", integer_to_list(Timeline),
         " AND key = ", Key]),
    Damaged = [where(<<"torn">>), " OR ", where(<<"refused">>), " OR entry = 'torn'"],
    Rows = fun(Table) ->
        sql(["SELECT id, entry, value FROM quorate.", Table, " WHERE entry <> '' AND (", Damaged,
             ") ORDER BY id"])
    end,
    Before = Rows("states"),
    _ = refused(Next, ["store", "adopt"], {78, Cluster}),
    _ = refused(Next, ["store", "adopt", "--cluster", "0123456789abcdef"],
                {78, "no other cluster"}),
    {1, Report, _} = quorate_ct:run(
                       Context, "/bin/sh", ["-c",
                                            maps:get("adopt", ct_backup:blocks(?RECOVERY_PAGE))],
                       #{env => [{"OLD_CLUSTER", binary_to_list(Cluster)},
                                 {"QUORATE_OUTPUT", "json"},
                                 {"PATH", filename:dirname(quorate_ct:program())} | target(Next)]}),
    ?assertMatch(#{<<"sandboxes">> := 6, <<"in_doubt">> := [<<"leaving">>],
                   <<"unreadable">> := [<<"deployments">>, <<"refused">>, <<"torn">>],
                   <<"lost_on_members">> := 1, <<"server_changed">> := true},
                 ct_json:decode(Report)),
    Left = ["SELECT count(*) FROM quorate.states JOIN quorate.unadopted USING (key, id, entry)"],
    await(scanned, fun() -> sql(Left) =:= <<"0">> orelse timer:sleep(200) end),
    [?assertMatch({ok, #{status := {failed, state_lost}}}, ask(Next, quorate, sandbox, [Id]))
     || Id <- [<<"refused">>, <<"torn">>]],
    ?assertEqual(Before, Rows("unadopted")),
    {_, [Follower | _]} = quorate_ct:leader(?config(client, Config), New),
    transfer(Next, Follower),
    {1, Again, _} = ct_backup:run(Context, target(Next), ["store", "adopt", "-o", "json",
                                                          "--cluster", binary_to_list(Cluster)]),
    ?assertEqual(maps:remove(<<"duration_ms">>, ct_json:decode(Report)),
                 maps:remove(<<"duration_ms">>, ct_json:decode(Again))),
    ?assertMatch({ok, #{status := sleeping}}, ask(Next, quorate, sandbox, [<<"asleep">>])),
    _ = ct_backup:run(Context, target(Next), ["sandbox", "retry", "--all"]),
    ?assertMatch({ok, #{status := {failed, state_in_doubt}}},
                 ask(Next, quorate, sandbox, [<<"leaving">>])),
    ?assertMatch([_], ask(Next, security, revoked, [])),
    _ = [ok = quorate_ct:signal(Pid, "CONT") || Pid <- Pids],
    %% The new cluster has not sealed this state yet.
    ?assertEqual({error, store_unavailable},
                 ask(Config, hd(Old), state_replicator, replicate_state,
                     [<<"running">>, Epoch, late, #{timeout => 9000}])),
    await_status(Config, fenced),
    W = quorate_ct:worker(Context, "new", New, #{}),
    on(W, fun() ->
        ?assertEqual(7, quorate_config_sync:value(<<"limit">>, none)),
        ok = quorate:retry_sandbox(<<"leaving">>),
        [?assertEqual({Id, 1}, read(Id)) || Id <- Ids -- Gone],
        {Later, _} = write(<<"running">>, adopted),
        ?assert(Later > Epoch + (1 bsl 40)),
        ?assertMatch({ok, _, Options} when map_get(priority, Options) =:= 9,
                     begin
                         {ok, State, Raw} = quorate_call:repeatable(
                                              state_replicator, stored_value,
                                              [<<"running">>, 0, #{}], 30000),
                         {ok, State, binary_to_term(Raw)}
                     end),
        ?assertEqual({error, not_found}, quorate:sandbox(<<"deleted">>))
    end),
    a_deployment_waits(Next),
    recover(Next).

%% A sandbox that it moved during an outage could not start again.
a_deployment_waits(Config) ->
    [Old, _] = [release_worker(Config, Vsn) || Vsn <- [1, 2]],
    on(Old, fun() ->
        ct_trees:create([ct_plant:server(a, 0)],
                        #{app => plain, store => postgres, tree => #{durable => true}}),
        {ok, _} = test_release:create(plain, <<"deployed">>, #{store => postgres})
    end),
    Owner = fun() ->
        {ok, Sandbox} = ask(Config, quorate, sandbox, [<<"deployed">>]),
        maps:with([status, epoch, worker], Sandbox)
    end,
    Before = Owner(),
    ok = test_postgres:kill(server()),
    await_status(Config, unavailable),
    await(down, fun() ->
        ask(Config, store_manager, migrate, [postgres]) =:= {error, store_unavailable}
    end),
    on(Old, fun() ->
        %% It takes effect all the same.
        ?assertEqual({error, store_unavailable},
                     quorate_deployment:start(plain, #{canary => 100, auto_revert => false,
                                                       progress_deadline => 300})),
        %% A missed deadline would pause it, which is a result.
        ?assertMatch({error, _}, quorate_deployment:await(plain, 2000)),
        %% Nor is a failed write the fault of a release.
        ?awaitMatch({ok, _}, quorate_deployment_table:open_for(<<"tree">>)),
        {ok, Number} = quorate_deployment_table:open_for(<<"tree">>),
        ?assertMatch({error, _}, ct_trees:saved(a, add)),
        ?awaitMatch(true, quorate_checkpoint_health:is_failing(<<"tree">>)),
        ?assertMatch(#{failed_checkpoints := 0},
                     quorate_deployment_table:report(<<"plain">>, Number, 0))
    end),
    ?assertEqual(Before, Owner()),
    _ = test_postgres:start(server()),
    await(deployed, fun() ->
        %% Now it may miss so short a deadline.
        _ = ask(Config, deployment, promote, [plain]),
        maps:get(epoch, Owner()) > maps:get(epoch, Before)
    end).

%% `quorate recover' keeps the states in the database.
recover(Config) ->
    Context = ?config(context, Config),
    [_, _, #{dir := Dir} = Member] = Members = ?config(members, Config),
    #{cluster := Cluster} = status(Config),
    Generation = fun() ->
        binary_to_integer(sql(["SELECT generation FROM quorate.clusters WHERE key = ",
                               key(Config)]))
    end,
    Before = Generation(),
    _ = [ok = quorate_ct:kill_member(Context, One) || One <- Members],
    {0, _, _} = quorate_ct:run(Context, quorate,
                               ["recover", "apply", Dir, "--cluster", binary_to_list(Cluster)],
                               #{}),
    _ = quorate_ct:start_member(Context, Member),
    await_status([{members, [Member]} | Config], ready),
    ?assert(Generation() > Before),
    ?assertMatch({ok, adopted, _}, ask(Config, state_replicator, recover_state, [<<"running">>])).

%% The database

server() -> persistent_term:get(?MODULE).

sql(Statement) ->
    {ok, Rows} = test_postgres:sql(server(), Statement),
    Rows.

key(Config) -> "x'" ++ binary_to_list(maps:get(key, status(Config))) ++ "'::bigint".

dir(Config, Name) -> filename:join(maps:get(work, ?config(context, Config)), Name).

%% Members read their file for each new connection.
set_url(Config, Members, Url) ->
    _ = [url_file(?config(context, Config), filename:basename(Dir), Url)
         || #{dir := Dir} <- Members],
    ok.

reconnect(Config, Members, Url) ->
    set_url(Config, Members, Url),
    _ = sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'quorate'"),
    ok.

without_postgres(Config) ->
    #{env := Env, postgres := Server} = ?config(context, Config),
    Env -- test_postgres:env(Server).

%% The cluster

await_why(Config, Member, Text) ->
    await(Text, fun() ->
        #{postgres := Status, why := Why} = ask(Config, Member, store_manager, status, []),
        Status =:= unavailable andalso string:find(Why, Text) =/= nomatch
    end).

await_findings(Config, Names) ->
    await({findings, Names}, fun() -> lists:usort(findings(Config)) =:= Names end).

block(Config, Page, Name) -> ct_backup:block(?config(context, Config), target(Config), Page, Name).

%% Sandboxes

save(Config, Id, Epoch, State) ->
    ask(Config, state_replicator, replicate_state, [Id, Epoch, State, ?SLOW]).

move(Config, Id) ->
    {ok, #{worker := Owner}} = ask(Config, quorate, sandbox, [Id]),
    [Other] = [Node || #{node := Node} <- ?config(workers, Config), Node =/= Owner],
    {ok, Sandbox} = ask(Config, quorate, move_sandbox, [Id, Other, ?SLOW]),
    Sandbox.

%% Load: a caller for each server adds 1, 2, 3, ... No call may fail, and each has no request id,
%% so a write that was lost or repeated shows in its answer, or in the stored state at the end.
start_load(Config, Keys) ->
    on(worker(Config), fun() ->
        _ = [{ok, 1} = ct_server:call(Key, {add, 1}) || Key <- Keys],
        [{Key, spawn(fun() -> add(Key, 2, ok) end)} || Key <- Keys]
    end).

add(Key, N, ok) ->
    Outcome = case ct_server:call(Key, {add, N}, #{timeout => 50000}) of
                  {ok, N} -> ok;
                  Other -> {failed, Key, N, Other}
              end,
    receive {stop, From} -> From ! {self(), Outcome, N} after 20 -> add(Key, N + 1, Outcome) end;
add(_, N, Failure) ->
    receive {stop, From} -> From ! {self(), Failure, N} end.

stop_load(Config, Load) ->
    on(worker(Config), fun() ->
        _ = [Pid ! {stop, self()} || {_, Pid} <- Load],
        lists:sum([receive
                       {Pid, Outcome, N} ->
                           ?assertEqual(ok, Outcome),
                           ?assertEqual(lists:seq(N, 1, -1), ct_server:saved(Key)),
                           N
                   end || {Key, Pid} <- Load])
    end).
