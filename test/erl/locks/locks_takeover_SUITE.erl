%% SPDX-License-Identifier: Apache-2.0
%% Locks with their states in PostgreSQL, and takeovers (`postgres_failover').
-module(locks_takeover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_stored_locks, [acquire/2, ask/4, held_for_nobody/3, hold/4, locks/3, now_ms/0, put/3,
                          read/2, release/3, released/3]).
-import(ct_database, [sql/2]).

-define(LONG_MS, 60000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [after_a_kill, after_deployments, the_row_knows_before_the_holder, a_renewal_writes_nothing,
     an_ephemeral_lock_has_a_row_while_it_is_held,
     an_outage_grants_nothing, an_adopted_cluster_renews_nothing, a_lost_row_is_reported,
     an_evicted_lock_may_never_have_had_a_row].

init_per_suite(Config) -> ct_database:open(?MODULE, Config).

end_per_suite(Config) -> ct_database:close(Config).

end_per_testcase(_, Config) -> ct_takeover:clean_up(Config).

%% The node dies right after the last acquisition, which has a longer `ttl' than the one before.
after_a_kill(Config) ->
    {Node, Old} = start(Config, []),
    Epochs = ct_stored_locks:fill(Old, "a"),
    #{epoch := Shorter} = ct_stored_locks:acquire(Old, <<"longer">>, #{ttl => 1000}),
    ok = release(Old, <<"longer">>, Shorter),
    {ok, _} = put(Old, <<"acquired">>, kept),
    %% The answer of a deletion waits until the database has the earlier releases.
    _ = released(Old, <<"deleted">>, gone),
    ok = ask(Old, quorate, stop_sandbox, [<<"deleted">>]),
    [#{epoch := Longer}, #{epoch := Acquired}, #{epoch := New}] =
        [acquire(Old, Id) || Id <- [<<"longer">>, <<"acquired">>, <<"new">>]],
    ct_takeover:kill(Config, Node),
    {_, At} = start(Config, []),
    Nobody = held_for_nobody(At, <<"longer">>, Longer),
    ?assertEqual({error, timeout},
                 locks(At, await_unlock, [<<"longer">>, Nobody, #{timeout => 2000}])),
    _ = held_for_nobody(At, <<"new">>, New),
    ?assertEqual({error, not_found}, read(At, <<"deleted">>)),
    ok = release(At, <<"acquired">>, held_for_nobody(At, <<"acquired">>, Acquired)),
    ?assertEqual({error, {badarg, needs_epoch}}, put(At, <<"acquired">>, other)),
    ct_stored_locks:check(At, Epochs).

%% The successor begins at once, so only the lock itself keeps the holder's promised time.
after_deployments(Config) ->
    Settings = [{settings, #{sleeping_max => 0}}],
    {Node, At} = start(Config, Settings),
    Epochs = ct_stored_locks:fill(At, "a"),
    Sent = now_ms(),
    _ = hold(At, <<"short">>, kept, 8000),
    Next = ct_takeover:deploy(Config, Node, Settings),
    _ = ct_takeover:deploy(Config, Next, Settings),
    ?assertMatch(#{state := kept}, acquire(At, <<"short">>)),
    ?assert(now_ms() - Sent >= 8000),
    ct_stored_locks:check(At, Epochs).

%% Each acquisition is the entry of the log after the release that the row has.
the_row_knows_before_the_holder(Config) ->
    {_, At} = start(Config, []),
    Status = "SELECT get_byte(entry, 15) FROM quorate.states WHERE id = 'id'",
    [begin
         #{epoch := Epoch} = acquire(At, <<"id">>),
         ?assertEqual(<<"0">>, sql(Config, Status)),
         ok = release(At, <<"id">>, Epoch),
         ct_takeover:await_sql(Config, Status, "1")
     end || _ <- lists:seq(1, 5)].

%% Each acquisition follows a deletion at once. A tombstone has the birth 0.
an_ephemeral_lock_has_a_row_while_it_is_held(Config) ->
    {_, At} = start(Config, []),
    Rows = "SELECT count(*) FROM quorate.states WHERE id = 'id' AND birth > 0",
    Last = lists:foldl(fun(_, Before) ->
        ok = release(At, <<"id">>, Before),
        Epoch = ct_stored_locks:ephemeral(At, <<"id">>),
        ?assertEqual(<<"1">>, sql(Config, Rows)),
        Epoch
    end, ct_stored_locks:ephemeral(At, <<"id">>), lists:seq(1, 10)),
    ok = release(At, <<"id">>, Last),
    ct_takeover:await_sql(Config, Rows, "0").

a_renewal_writes_nothing(Config) ->
    {_, At} = start(Config, []),
    Epoch = hold(At, <<"id">>, kept, ?LONG_MS),
    Revision = fun() -> sql(Config, "SELECT revision FROM quorate.states WHERE id = 'id'") end,
    Before = Revision(),
    ?assertNotEqual(<<>>, Before),
    [begin
         ok = locks(At, renew_lock, [<<"id">>, Epoch]),
         {error, {locked, _}} = locks(At, acquire_lock, [<<"id">>])
     end || _ <- lists:seq(1, 50)],
    ?assertEqual(Before, Revision()).

%% A successor would know nothing of a lock that was granted now, or of a renewal after its wait.
an_outage_grants_nothing(Config) ->
    {_, At} = start(Config, []),
    _ = released(At, <<"free">>, kept),
    Epoch = hold(At, <<"held">>, kept, ?LONG_MS),
    sql(Config, "ALTER ROLE quorate NOLOGIN"),
    _ = ct_database:disconnect(Config),
    ?assertMatch({error, _}, locks(At, acquire_lock, [<<"free">>, #{ttl => 1000}])),
    ?awaitMatch({error, _}, locks(At, renew_lock, [<<"held">>, Epoch])),
    sql(Config, "ALTER ROLE quorate LOGIN"),
    ?assertMatch(#{state := kept}, acquire(At, <<"free">>)),
    ?assertEqual({ok, kept}, read(At, <<"held">>)).

%% Without `postgres_failover', the old cluster keeps its majority, and finds the adoption later.
an_adopted_cluster_renews_nothing(Config) ->
    Url = test_postgres:url(ct_database:server(Config)),
    Old = start_without_failover(Config, [ct_database:url_file(Config, "old", Url)]),
    _ = ct_database:await_status(Old, ready),
    AtOld = ct_stored_locks:await_version(ct_stored_locks:embedded(Old)),
    Epoch = hold(AtOld, <<"id">>, kept, ?LONG_MS),
    _ = ct_database:url_file(Config, "old", Url ++ "-missing"),
    _ = ct_database:disconnect(Config),
    New = start_without_failover(Config, [{adopt_after, "5s"}]),
    true = ct_database:await_readiness(New, ok),
    _ = held_for_nobody(ct_stored_locks:embedded(New), <<"id">>, Epoch),
    ?assertEqual(ok, locks(AtOld, renew_lock, [<<"id">>, Epoch])),
    _ = ct_database:url_file(Config, "old", Url),
    _ = ct_database:await_status(Old, fenced, "adopted"),
    ?assertEqual({error, expired}, locks(AtOld, renew_lock, [<<"id">>, Epoch])).

%% Neither this cluster nor its successor gives the lock to a holder that would begin empty.
a_lost_row_is_reported(Config) ->
    {Node, At} = start(Config, []),
    [_ = released(At, Id, kept) || Id <- [<<"asked">>, <<"unasked">>]],
    sql(Config, "DELETE FROM quorate.states WHERE id IN ('asked', 'unasked')"),
    ?awaitMatch({error, state_lost}, locks(At, acquire_lock, [<<"asked">>, #{ttl => 1000}])),
    ct_takeover:await_sql(Config, "SELECT count(*) FROM quorate.states WHERE id = 'unasked'", "1"),
    _ = ct_takeover:deploy(Config, Node),
    [begin
         ?assertEqual({error, state_lost}, locks(At, acquire_lock, [Id])),
         ok = ask(At, quorate, retry_sandbox, [Id]),
         ?assertEqual(error, maps:find(state, acquire(At, Id)))
     end || Id <- [<<"asked">>, <<"unasked">>]].

%% A lock whose first call has failed may get no row. Here it is deleted instead, which also begins
%% a generation, as a promotion does.
an_evicted_lock_may_never_have_had_a_row(Config) ->
    {Node, At} = start(Config, [{settings, #{sleeping_max => 0}}]),
    sql(Config, "CREATE FUNCTION quorate.refuse() RETURNS trigger LANGUAGE plpgsql AS "
                "'BEGIN RAISE disk_full; END'; "
                "CREATE TRIGGER refuse BEFORE INSERT ON quorate.states FOR EACH ROW "
                "WHEN (NEW.id = 'new') EXECUTE FUNCTION quorate.refuse()"),
    ?assertMatch({error, _}, locks(At, acquire_lock, [<<"new">>, #{ttl => 1000}])),
    sql(Config, "DROP TRIGGER refuse ON quorate.states"),
    _ = released(At, <<"other">>, gone),
    ct_takeover:await_sql(Config, "SELECT count(*) FROM quorate.evicted", "2"),
    Generation = sql(Config, "SELECT generation FROM quorate.clusters"),
    sql(Config, "DELETE FROM quorate.states WHERE id IN ('new', 'other')"),
    ct_takeover:await_sql(Config, ["SELECT generation > ", Generation, " FROM quorate.clusters"],
                          "t"),
    _ = ct_database:await_status(Node, ready),
    %% Until its bucket is checked, a read loads the lock.
    lists:foreach(fun(_) ->
        ?awaitMatch(#{locks_evicted := 2}, ask(At, quorate, status, [])),
        ?assertEqual({error, not_found}, read(At, <<"new">>))
    end, lists:seq(1, 20)).

start(Config, Settings) ->
    Node = ct_takeover:start(Config, Settings),
    {Node, ct_stored_locks:await_version(ct_stored_locks:embedded(Node))}.

start_without_failover(Config, Settings) ->
    ct_nodes:run_application(ct_takeover:boot(Config), Settings).
