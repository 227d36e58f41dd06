%% SPDX-License-Identifier: Apache-2.0
%% A member with more evicted sandboxes in PostgreSQL than one answer can list.
%%
%% STATES sets the number of sandboxes.
-module(evicted_database_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_database, [sql/2, server/1]).
-import(ct_eviction, [ask/4, block/1, manager/3, term/1, keep/1, kill/1, await_loaded/2, stalls/1]).
-import(ct_postgres, [await_status/2, json/2, where/1]).

-define(KEPT, 20).
-define(PAGE, 10000).

suite() -> [{timetrap, {seconds, 120 + count() div 100}}].

%% The last case ends the database.
all() ->
    [a_listing_is_printed_in_parts, a_shorter_listing_fails, no_call_waits_for_the_scan,
     a_repeated_page_writes_its_rows, an_earlier_entry_keeps_its_state, a_long_outage_is_reported,
     the_database_is_given_up].

init_per_suite(Given) ->
    Context = quorate_ct:with_postgres(quorate_ct:start(evicted_database)),
    Config = ct_cluster:with(Context, quorate_ct:members(Context, ["q1"], keep(?KEPT)), Given),
    begin_restore(Config),
    [ok = import([{N, term(N)} || N <- lists:seq(First, min(count(), First + 499))], Config)
     || First <- lists:seq(1, count(), 500)],
    ok = manager(end_restore, #{run => 1, sandboxes => count()}, Config),
    Config.

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    _ = await_status(Config, ready),
    await_loaded(?KEPT, Config),
    Config.

end_per_testcase(_, _) -> ok.

%% The second page is read only when the first page is printed, here over a new link.
a_listing_is_printed_in_parts(Config) ->
    Ids = [id(N) || N <- lists:seq(1, count())],
    #{<<"sandboxes">> := Rows} = json(Config, ["sandboxes", "--timeout", "1h"]),
    ?assertEqual(Ids, [Id || #{<<"id">> := Id} <- Rows]),
    Stop = fun() -> stop(count(), Config), timer:sleep(1100) end,
    {0, Table, <<>>} = list_around(Stop, "table", Config),
    Lines = binary:split(Table, <<"\n">>, [global, trim]),
    ?assertEqual([<<"ID">> | lists:droplast(Ids)], [hd(binary:split(L, <<" ">>)) || L <- Lines]).

a_shorter_listing_fails(Config) ->
    {75, Cut, Why} = list_around(fun() -> kill(Config) end, "json", Config),
    start(?KEPT, Config),
    ?assertEqual(?PAGE, length(maps:get(<<"sandboxes">>, ct_json:decode(Cut)))),
    ?assertMatch(<<"quorate: the list is cut off after 10000 rows", _/binary>>, Why),
    _ = await_status(Config, ready),
    {75, Open, Refusal} = list_around(fun() -> test_postgres:kill(server(Config)) end, "json",
                                      Config),
    _ = test_postgres:start(server(Config)),
    ?assertMatch({match, _}, re:run(Refusal, "store_unavailable|timeout")),
    ?assertEqual(Cut, <<Open/binary, "]}\n">>).

%% Each page of rows is the first page again, so the new leader's scan never ends.
no_call_waits_for_the_scan(Config) ->
    kill(Config),
    sql(Config, "CREATE SEQUENCE quorate.pages; GRANT ALL ON quorate.pages TO quorate;"
                "ALTER FUNCTION quorate.list RENAME TO finite;"
                "CREATE FUNCTION quorate.list(b bigint[], after bytea, most bigint) RETURNS TABLE "
                "(o_id bytea, o_entry bytea, o_record bytea, o_in_doubt boolean) LANGUAGE sql AS "
                "$$ SELECT nextval('quorate.pages'); SELECT * FROM quorate.finite(b, '', most) $$"),
    Began = erlang:monotonic_time(millisecond),
    start(?KEPT, Config),
    {ok, #{epoch := Epoch}} = ask(quorate, sandbox, [id(9000)], Config),
    {ok, Copy} = ask(conflict_resolver, keep_copy, [id(9000), Epoch, other, #{}], Config),
    ?assertEqual(ok, ask(conflict_resolver, discard_copy, [id(9000), Copy], Config)),
    ?assertEqual(ok, ask(quorate, change_sandbox, [id(9000), #{priority => 9}], Config)),
    has_states([9000, 9001], Config),
    stop(9000, Config),
    ?assertEqual({error, not_found}, ask(quorate, stop_sandbox, [id(9000)], Config)),
    ct_postgres:await_sql(Config, 1, "pages WHERE last_value > 40"),
    Pages = binary_to_integer(sql(Config, "SELECT last_value FROM quorate.pages")),
    ?assert(Pages * 25 < erlang:monotonic_time(millisecond) - Began),
    sql(Config, "DROP FUNCTION quorate.list; ALTER FUNCTION quorate.finite RENAME TO list").

%% A sandbox without a state has no row until the leader writes it, and no scan would miss it.
a_repeated_page_writes_its_rows(Shared) ->
    Members = quorate_ct:members(?config(context, Shared), ["r1"], ["--postgres-hold=false"]),
    Config = [{members, Members} | Shared],
    Page = [{0, block([])}],
    Rows = ["SELECT count(*) FROM quorate.states WHERE ", where(id(0))],
    begin_restore(Config),
    sql(Config, ["ALTER TABLE quorate.states ADD CONSTRAINT refused CHECK (NOT ", where(id(0)),
                 ") NOT VALID"]),
    true = quorate_ct:await(imported, fun() ->
        {error, _} = ct_postgres:ask(Config, backup_manager, import_page,
                                        [#{run => 1, bytes => page(Page), timeout => 300}]),
        [Status || #{status := Status} <- ask(quorate, sandboxes, [], Config)] =:= [sleeping]
    end),
    kill(Config),
    ct_database:disconnect(Config),
    sql(Config, "ALTER TABLE quorate.states DROP CONSTRAINT refused"),
    start(?KEPT, Config),
    ?assertEqual(<<"0">>, sql(Config, Rows)),
    ok = import(Page, Config),
    ?assertEqual(<<"1">>, sql(Config, Rows)),
    kill(Config).

%% The only evicted sandbox is loaded after the backup of the database, which ends its set.
an_earlier_entry_keeps_its_state(Shared) ->
    Args = ["--postgres-hold=false" | keep(0)],
    Config = [{members, quorate_ct:members(?config(context, Shared), ["s1"], Args)} | Shared],
    N = 2 * count(),
    begin_restore(Config),
    ok = import([{N, term(N)}], Config),
    ok = manager(end_restore, #{run => 1, sandboxes => 1}, Config),
    await_loaded(0, Config),
    sql(Config, ["CREATE TABLE earlier AS SELECT * FROM quorate.evicted WHERE ", where(id(N))]),
    [ok = ask(quorate, Change, [id(N)], Config) || Change <- [pin, unpin]],
    await_loaded(0, Config),
    Own = "key IN (SELECT key FROM earlier)",
    ct_postgres:await_sql(Config, 1, ["clusters WHERE beat > 3 AND ", Own]),
    sql(Config, ["UPDATE quorate.clusters SET beat = 0 WHERE ", Own,
                 "; DELETE FROM quorate.evicted WHERE ", Own,
                 "; INSERT INTO quorate.evicted TABLE earlier"]),
    _ = await_status(Config, suspect),
    _ = json(Config, ["store", "accept"]),
    _ = await_status(Config, ready),
    ok = ask(quorate, pin, [id(N)], Config),
    ?assertMatch({ok, #{status := sleeping}}, ask(quorate, sandbox, [id(N)], Config)),
    has_states([N], Config),
    kill(Config).

a_long_outage_is_reported(Config) ->
    has_states([1], Config),
    ?assertEqual([], stalls(Config)),
    kill(Config),
    ok = test_postgres:kill(server(Config)),
    Began = erlang:monotonic_time(second),
    start(0, Config),
    true = quorate_ct:await(stalled, fun() -> timer:sleep(1000), stalls(Config) =/= [] end, 180000),
    ?assert(erlang:monotonic_time(second) - Began >= 60),
    ?awaitMatch([<<"postgres: store_unavailable; ", _/binary>>], stalls(Config)),
    _ = test_postgres:start(server(Config)),
    await_loaded(0, Config),
    ?awaitMatch([], stalls(Config)).

%% The sandboxes stay in the registry during the migration, so all keep their entries in the
%% database. Then half of them are evicted during its outage, and the others without its URL.
the_database_is_given_up(Config) ->
    #{env := Env} = Context = ?config(context, Config),
    sql(Config, ["UPDATE quorate.evicted SET item = 'damaged' WHERE ", where(id(5))]),
    restart(count(), Config),
    ?awaitMatch({error, state_lost}, ask(quorate, sandboxes, [#{limit => 10}], Config)),
    {Ms, true} = quorate_ct:take_time(fun() ->
        quorate_ct:await(moved, fun() ->
            {ok, #{in_postgres := Left}} = ask(store_manager, migrate, [members], Config),
            Left =< 1
        end, 10 * count())
    end),
    ct:pal("~b states migrated in ~b ms", [count(), Ms]),
    ?assertWithin(3 * count(), Ms),
    %% The lost bucket still needs the database.
    ct_postgres:refused(Config, ["store", "migrate", "members", "--timeout", "3s"],
                           {75, "have not moved"}),
    _ = json(Config, ["recover", "evicted"]),
    #{<<"in_postgres">> := 0} = json(Config, ["store", "migrate", "members"]),
    ok = test_postgres:kill(server(Config)),
    stop(2, Config),
    restart(count() div 2, Config),
    await_loaded(count() div 2, Config),
    restart(0, [{context, Context#{env := Env -- test_postgres:env(server(Config))}} | Config]),
    _ = await_status(Config, not_configured),
    stop(3, Config),
    await_loaded(0, Config),
    has_states([1, 4, 5, ?PAGE], Config),
    ?assertEqual([id(1), id(4)],
                 [Id || #{id := Id} <- ask(quorate, sandboxes, [#{limit => 2}], Config)]),
    %% A removal that was still open would keep these in the registry.
    [#{node := Node}] = ?config(members, Config),
    [ok = quorate_ct:call(?config(client, Config), ct_backup, import,
                          [Node, id(N), sleeping, N, 30000]) || N <- [2, 3]],
    await_loaded(0, Config),
    ?assertEqual([], ct_postgres:findings(Config) ++ stalls(Config)).

%% Helpers

count() -> ct_postgres:number("STATES", ?PAGE + 100).

id(N) -> <<"key-", (integer_to_binary(100000000 + N))/binary>>.

start(Kept, Config) ->
    [Member] = ?config(members, Config),
    _ = quorate_ct:start_member(?config(context, Config), Member#{args := keep(Kept)}),
    quorate_ct:await_leader(?config(client, Config), [Member]).

restart(Kept, Config) ->
    kill(Config),
    start(Kept, Config).

begin_restore(Config) ->
    ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    _ = await_status(Config, ready),
    ok = manager(begin_restore, #{run => 1, name => <<"fill">>, epoch => 1}, Config).

page(States) ->
    iolist_to_binary([[block(ct_backup:record(id(N), 0, sleeping)), State]
                      || {N, State} <- States]).

import(States, Config) -> manager(import_page, #{run => 1, bytes => page(States)}, Config).

%% The call may have been repeated.
stop(N, Config) ->
    true = lists:member(ask(quorate, stop_sandbox, [id(N)], Config), [ok, {error, not_found}]).

has_states(Numbers, Config) ->
    [?assertMatch({ok, N, _}, ask(state_replicator, recover_state, [id(N)], Config))
     || N <- Numbers].

%% Runs `quorate sandboxes', whose reader pauses after the first byte until `Fun' has returned.
list_around(Fun, Output, Config) ->
    Paused = ct_database:path(Config, "paused"),
    Script = "set -o pipefail; \"$0\" sandboxes --timeout 1h -o \"$1\" | "
             "{ head -c 1; touch \"$2\"; while [ -e \"$2\" ]; do sleep 0.1; done; cat; }",
    Run = ct_postgres:async(fun() ->
        quorate_ct:run(?config(context, Config), "/bin/bash",
                       ["-c", Script, quorate_ct:program(), Output, Paused],
                       #{env => ct_postgres:target(Config), timeout => 120000})
    end),
    true = quorate_ct:await(paused, fun() -> filelib:is_file(Paused) end),
    _ = Fun(),
    ok = file:delete(Paused),
    ct_postgres:result(Run).
