%% SPDX-License-Identifier: Apache-2.0
%% An asynchronous standby is promoted. The cluster continues only if it proves that nothing is
%% lost.
-module(postgres_switchover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_database, [ask/4, await_status/3, server/1, sql/2]).
-import(ct_takeover, [call/3]).

suite() -> [{timetrap, {seconds, 180}}].

all() ->
    [nothing_is_lost, a_write_is_lost, a_deletion_is_lost, a_member_has_restarted,
     a_successor_may_have_begun, an_adoption_is_lost, a_move_by_dump,
     no_write_precedes_the_record_of_a_standby].

init_per_testcase(Case, Given) ->
    Config = ct_database:open(Case, Given),
    Standby = test_postgres:standby(server(Config), ct_database:path(Config, "standby")),
    [{standby, Standby} | Config].

end_per_testcase(_, Config) ->
    ok = test_postgres:kill(?config(standby, Config)),
    ct_database:close(Config).

nothing_is_lost(Config) ->
    [A, B] = two(Config),
    ok = hold_beats(Config),
    [{ok, ok} = call(Node, Key, {add, last}) || {Node, Key} <- [{A, a}, {B, b}, {B, gone}]],
    ok = ask(A, quorate, stop_sandbox, [ct_takeover:id(gone)]),
    ok = switch_over(Config),
    [?awaitMatch(#{postgres := ready, timeline := 2}, ask(Node, store_manager, status, []))
     || Node <- [A, B]],
    ?assertEqual({ok, ok}, call(B, a, {add, next})),
    ?assertEqual([{ok, [next, last, first]}, {ok, [last]}, {ok, []}],
                 [call(A, Key, items) || Key <- [a, b, gone]]).

%% Otherwise a promotion right after that write would need an operator. The deletion by SQL begins
%% a generation, as a new cluster does.
no_write_precedes_the_record_of_a_standby(Config) ->
    ok = test_postgres:set(server(Config), "synchronous_standby_names", "*"),
    Node = one(Config, []),
    {ok, ok} = call(Node, gone, {add, first}),
    Generation = sql(Config, "SELECT generation FROM quorate.terms"),
    _ = sql(Config, "CREATE TABLE quorate.writes (generation bigint, synchronous boolean); "
                    "GRANT ALL ON quorate.writes TO quorate; "
                    "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN "
                    "INSERT INTO quorate.writes SELECT generation, synchronous FROM quorate.terms; "
                    "RETURN NEW; END'; "
                    "CREATE TRIGGER note BEFORE UPDATE ON quorate.states FOR EACH ROW "
                    "EXECUTE FUNCTION note(); "
                    "DELETE FROM quorate.states WHERE id = 'ct_takeover/gone'"),
    true = quorate_ct:await(written, fun() ->
        _ = call(Node, a, {add, next}),
        sql(Config, ["SELECT max(generation) > ", Generation, " FROM quorate.writes"]) =:= <<"t">>
    end),
    ?assertEqual(<<"t">>, sql(Config, "SELECT bool_and(synchronous) FROM quorate.writes")).

%% Only the follower knows of it.
a_write_is_lost(Config) ->
    [A, B] = two(Config),
    {ok, #{epoch := Epoch}} = ask(B, quorate, create_sandbox, [<<"plain">>, ct_counter:spec()]),
    ok = stop_replication(Config),
    {ok, _} = ask(B, state_replicator, replicate_state, [<<"plain">>, Epoch, lost, #{}]),
    ok = switch_over(Config),
    _ = await_status(B, suspect, "commits are missing"),
    needs_an_operator(Config, A, "no proof that it has the commits of quorate-b").

a_deletion_is_lost(Config) ->
    Node = one(Config, []),
    {ok, ok} = call(Node, gone, {add, first}),
    ok = stop_replication(Config),
    ok = ask(Node, quorate, stop_sandbox, [ct_takeover:id(gone)]),
    ok = switch_over(Config),
    needs_an_operator(Config, Node, "commits are missing").

a_member_has_restarted(Config) ->
    Node = one(Config, []),
    ok = test_postgres:stop(server(Config)),
    ok = ct_nodes:kill_member(Node),
    ok = switch_over(Config),
    needs_an_operator(Config, Node, "can't be checked").

a_successor_may_have_begun(Config) ->
    Node = one(Config, [{adopt_after, "5s"}]),
    ok = test_postgres:stop(server(Config)),
    ?awaitMatch({error, store_unavailable}, ask(Node, quorate, sandbox, [ct_takeover:id(a)])),
    ok = switch_over(Config),
    needs_an_operator(Config, Node, "another cluster may have taken over").

%% Without `postgres_failover', the fenced member keeps running instead of following the new owner.
an_adoption_is_lost(Config) ->
    Node = start(Config, "a", [{postgres_failover, false}]),
    _ = ct_database:fill(Node, plain),
    ok = await_beats(Config),
    ok = stop_replication(Config),
    _ = sql(Config, "DROP TRIGGER hold ON quorate.clusters; "
                    "UPDATE quorate.clusters SET owner = 1, generation = generation + 1"),
    _ = await_status(Node, fenced, "adopted"),
    ok = switch_over(Config),
    needs_an_operator(Config, Node, "commits are missing").

%% As the manual describes it. Another system always needs a person.
a_move_by_dump(Config) ->
    Node = one(Config, []),
    ok = ct_database:stop(Node),
    New = test_postgres:new(quorate_ct:top(), ct_database:path(Config, "new"),
                            #{made_by => initdb}),
    Client = filename:join(quorate_ct:top(), "test/lib/postgres.sh client ") ++ maps:get(dir, New),
    Url = test_postgres:url(New),
    "" = os:cmd(lists:concat([Client, " pg_dump --format=custom --schema=quorate ",
                              test_postgres:url(server(Config)), " | ", Client,
                              " pg_restore --no-owner --single-transaction --dbname=", Url])),
    _ = ct_nodes:run_application(Node, [ct_database:url_file(Config, "a", Url)]),
    _ = await_status(Node, suspect, "another system"),
    ?assertMatch({0, _}, ct_database:command(Config, Node, ["store", "accept"])),
    ?awaitMatch({ok, [first]}, call(Node, a, items)),
    ok = test_postgres:kill(New).

%% Helpers

start(Config, Name, Settings) ->
    Url = test_postgres:url([server(Config), ?config(standby, Config)]),
    File = ct_postgres:url_file(?config(context, Config), Name, Url),
    ct_database:start(Config, Name,
                      [{postgres_failover, true}, {adopt_after, "1h"},
                       {settings, #{postgres_url_file => File}} | Settings]).

one(Config, Settings) -> serve(Config, start(Config, "a", Settings)).

serve(Config, Started) ->
    Node = ct_takeover:await_serving(Config, Started),
    {ok, ok} = call(Node, a, {add, first}),
    ok = await_beats(Config),
    Node.

two(Config) ->
    A = one(Config, []),
    [A, join(Config, A, [])].

join(Config, A, Settings) ->
    B = start(Config, "b", [{peers, "127.0.0.1"} | Settings]),
    true = ct_nodes:await_one([A, B]),
    ok = ct_nodes:await_member(B, [A]),
    _ = ct_takeover:await_serving(Config, B),
    ok = await_beats(Config),
    B.

%% Until they cover the start of a member.
await_beats(Config) ->
    Beat = sql(Config, "SELECT max(beat) + 12 FROM quorate.clusters"),
    true = ct_takeover:await_sql(Config, ["SELECT max(beat) > ", Beat, " FROM quorate.clusters"],
                                 "t"),
    ok.

%% From now on beats fail on this server as they do on a lock, so that only the rows can tell what
%% the standby lacks.
hold_beats(Config) ->
    Port = integer_to_list(maps:get(port, server(Config))),
    _ = sql(Config, ["CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS "
                     "'BEGIN RAISE serialization_failure; END'; "
                     "CREATE TRIGGER hold BEFORE UPDATE ON quorate.clusters FOR EACH ROW "
                     "WHEN (inet_server_port() = ", Port, ") EXECUTE FUNCTION hold()"]),
    ok.

stop_replication(Config) ->
    ok = hold_beats(Config),
    Position = sql(Config, "SELECT pg_current_wal_flush_lsn()"),
    true = ct_takeover:await_sql(
             Config, ["SELECT flush_lsn >= '", Position, "' FROM pg_stat_replication"], "t"),
    ok = test_postgres:set(?config(standby, Config), "primary_conninfo", ""),
    true = ct_takeover:await_sql(Config, "SELECT count(*) FROM pg_stat_replication", "0"),
    ok.

%% A clean shutdown sends all commits to a standby that is connected.
switch_over(Config) ->
    ok = test_postgres:stop(server(Config)),
    test_postgres:promote(?config(standby, Config)).

needs_an_operator(Config, Node, Why) ->
    ?assertMatch(#{timeline := 1}, await_status(Node, suspect, Why)),
    ?assertMatch({0, _}, ct_database:command(Config, Node, ["store", "accept"])),
    ?awaitMatch(#{postgres := ready, timeline := 2}, ask(Node, store_manager, status, [])).
