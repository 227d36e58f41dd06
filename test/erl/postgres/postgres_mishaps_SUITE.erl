%% SPDX-License-Identifier: Apache-2.0
%% Everyday mishaps around the database, after which a node must neither stop nor mislead.
-module(postgres_mishaps_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_database, [ask/4, await_status/2, await_status/3, has/2, path/2, server/1, sql/2]).
-import(ct_takeover, [call/3]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_beat_waits_for_a_deletion, a_superseded_node_confirms_nothing,
     an_old_volume_undoes_no_change, a_survivor_advises_no_recovery,
     a_read_only_connection_is_closed, a_standby_is_named_with_the_remedy].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

a_beat_waits_for_a_deletion(Config) ->
    Node = start(Config, "a", [{adopt_after, "1h"}]),
    [{ok, ok} = call(Node, Key, {add, first}) || Key <- [kept, deleted]],
    ct_takeover:sleep(Node, ct_takeover:id(deleted)),
    sql(Config, "DO $$ BEGIN DELETE FROM quorate.states WHERE id = 'ct_takeover/deleted'; "
                "FOR i IN 1 .. 3000 LOOP EXIT WHEN EXISTS (SELECT FROM pg_locks "
                "WHERE NOT granted); PERFORM pg_sleep(0.01); END LOOP; END $$"),
    ?assertEqual(<<"postgres_rows_deleted">>, await_log(Config, "postgres_(rows_deleted|suspect)")),
    ?assertEqual({ok, ok}, call(Node, kept, {add, second})),
    ?assertMatch({error, _}, call(Node, deleted, items)).

a_superseded_node_confirms_nothing(Config) ->
    Url = test_postgres:url(server(Config)),
    #{node := Worker} = Old = start(Config, "a", [ct_database:url_file(Config, "a", Url)]),
    Changes = fun() ->
        [ask(Old, config_sync, set, [#{key => old}]),
         quorate_ct:call(Old, quorate_server, set_limit, [provider, #{concurrency => 1}]),
         ask(Old, config_sync, delete, [added]),
         ask(Old, quorate, uncordon, [Worker]),
         ask(Old, load_rebalancer, resume, [])]
    end,
    ?assertMatch([{ok, _}, ok, {ok, _}, ok, ok], Changes()),
    _ = ct_database:url_file(Config, "a", Url ++ "_missing"),
    _ = ct_database:disconnect(Config),
    New = start(Config, "b", []),
    {ok, _} = ask(New, config_sync, set, [#{key => new, added => new}]),
    ?assertEqual(lists:duplicate(5, {error, store_unavailable}), Changes()).

%% No beat follows the change.
an_old_volume_undoes_no_change(Config) ->
    [Volume, Copy] = [path(Config, Name) || Name <- ["volume", "copy"]],
    Node = start(Config, "a", [{data_dir, Volume}]),
    {ok, _} = ask(Node, config_sync, set, [#{key => old}]),
    ok = ct_database:stop(Node),
    "" = os:cmd(lists:concat(["cp -a ", Volume, " ", Copy])),
    Epoch = sql(Config, "SELECT epoch FROM quorate.clusters"),
    _ = ct_takeover:await_serving(Config, ct_nodes:run_application(Node, [])),
    {ok, _} = ask(Node, config_sync, set, [#{key => new}]),
    ok = ct_database:stop(Node),
    sql(Config, ["UPDATE quorate.clusters SET epoch = ", Epoch]),
    _ = ct_takeover:await_serving(Config, ct_nodes:run_application(Node, [{data_dir, Copy}])),
    ?assertMatch({ok, new, _}, ask(Node, config_sync, get, [key])).

a_survivor_advises_no_recovery(Config) ->
    Leader = start(Config, "b", [{adopt_after, "1h"}]),
    Survivor = start(Config, "a", [{peers, "127.0.0.1"}]),
    ok = ct_nodes:await_member(Survivor, [Leader]),
    ok = ct_database:lose(Config, Leader),
    Line = await_log(Config, "voters_missing.*\n"),
    ?assert(has(Line, "takes over") andalso not has(Line, "recover plan"), Line).

%% As behind a proxy whose open connections lead to a server that was demoted.
a_read_only_connection_is_closed(Config) ->
    Node = start(Config, "a", [{adopt_after, "1h"}]),
    {ok, ok} = call(Node, key, {add, first}),
    Open = sql(Config, "SELECT array_agg(pid) FROM pg_stat_activity WHERE usename = 'quorate'"),
    sql(Config, ["CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS "
                 "'BEGIN RAISE read_only_sql_transaction; END'; "
                 "CREATE TRIGGER refuse BEFORE UPDATE ON quorate.states FOR EACH ROW "
                 "WHEN (pg_backend_pid() = ANY ('", Open, "')) EXECUTE FUNCTION refuse()"]),
    ?assertEqual({ok, ok}, call(Node, key, {add, second})).

a_standby_is_named_with_the_remedy(Config) ->
    Standby = test_postgres:standby(server(Config), path(Config, "standby")),
    Url = fun(Servers) -> ct_database:url_file(Config, "a", test_postgres:url(Servers)) end,
    Node = ct_database:start(Config, "a", [Url([Standby])]),
    #{why := Why} = await_status(Node, unavailable, "read-only"),
    ?assert(has(Why, "list each server as a host"), Why),
    _ = Url([Standby, server(Config)]),
    _ = await_status(Node, ready),
    ok = test_postgres:kill(Standby).

%% Helpers

start(Config, Name, Settings) ->
    Node = ct_nodes:boot(?config(context, Config), Name),
    ct_takeover:await_serving(Config, ct_takeover:run(Node, Settings)).

%% Returns the first match in the log of the node "a".
await_log(Config, Pattern) ->
    await(Pattern, fun() ->
        {ok, Log} = file:read_file(path(Config, "a.log")),
        case re:run(Log, Pattern, [{capture, first, binary}]) of
            {match, [Text]} -> {true, Text};
            nomatch -> false
        end
    end).
