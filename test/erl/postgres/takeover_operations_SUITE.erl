%% SPDX-License-Identifier: Apache-2.0
%% Takeovers together with outages, changes at boot, backups, restores and lost rows.
-module(takeover_operations_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_database, [ask/4, sql/2, command/3, has/2]).
-import(ct_takeover, [start/2, deploy/2, deploy/3, kill/2, call/3, id/1, findings/2, await_sql/3]).

suite() -> [{timetrap, {seconds, 180}}].

all() ->
    [changes_fail_in_an_outage, changes_at_boot_are_merged, backups_continue,
     an_adopted_copy_has_its_own_backups, a_restored_cluster_can_be_deployed, a_copy_stays_a_copy,
     deleted_rows_stay_lost, a_role_without_the_table,
     a_copy_with_the_same_name_gives_way, a_final_backup_forbids_takeovers].

init_per_suite(Config) -> ct_database:open(?MODULE, Config).

end_per_suite(Config) -> ct_database:close(Config).

end_per_testcase(_, Config) -> ct_takeover:clean_up(Config).

changes_fail_in_an_outage(Config) ->
    #{node := Worker} = Node = start(Config, [{adopt_after, "60s"}]),
    Changes = fun(N) ->
        [ask(Node, config_sync, set, [#{key => N}]),
         quorate_ct:call(Node, quorate_server, set_limit, [provider, #{concurrency => N}]),
         ask(Node, security, revoke, [integer_to_binary(10 + N)]),
         ask(Node, quorate, element(N, {cordon, uncordon}), [Worker]),
         ask(Node, quorate, label_worker, [Worker, #{<<"n">> => integer_to_binary(N)}]),
         ask(Node, load_rebalancer, element(N, {resume, pause}), [60000 || N =:= 2])]
    end,
    {ok, _} = ask(Node, config_sync, set, [#{other => 1}]),
    ?assertMatch([{ok, _}, ok, ok, ok, ok, ok], Changes(1)),
    sql(Config, "ALTER ROLE quorate NOLOGIN"),
    ct_database:disconnect(Config),
    ct_database:await_status(Node, unavailable),
    ?assertMatch([{ok, _}, ok, ok, ok, ok, ok], Changes(1)),
    ?assertEqual(lists:duplicate(12, {error, store_unavailable}), Changes(2) ++ Changes(2)),
    ?assertMatch({ok, 2, _}, ask(Node, config_sync, get, [key])),
    ?assertMatch({ok, #{changed := false}}, ask(Node, config_sync, set, [#{other => 1}])),
    sql(Config, "ALTER ROLE quorate LOGIN"),
    ?awaitMatch([{ok, _}, ok, ok, ok, ok, ok], Changes(2)),
    ?assertMatch({ok, 2, _}, ask(deploy(Config, Node), config_sync, get, [key])).

changes_at_boot_are_merged(Config) ->
    Old = start(Config, []),
    {ok, _} = ask(Old, config_sync, set, [#{differs => old, same => 1, deleted => old, late => 1}]),
    ok = ask(Old, security, revoke, [<<"0a">>]),
    New = ct_takeover:run(ct_takeover:boot(Config), []),
    quorate_ct:on(New, fun() ->
        _ = spawn(fun Late() -> % as the manual advises
            case quorate:sandbox(boot) of
                {error, not_found} -> quorate_config_sync:set(#{late => 2});
                {error, _} -> timer:sleep(100), Late()
            end
        end),
        {ok, _} = quorate_config_sync:set(#{differs => new, same => 1, added => new}),
        {ok, _} = quorate_config_sync:delete(deleted)
    end),
    {0, Warning} = command(Config, New, ["config", "set", "same=1"]),
    ?assert(has(Warning, "has not taken over yet"), Warning),
    [#{revision := AtBoot}] = ask(New, config_sync, history, []),
    ok = ask(New, security, revoke, [<<"0b">>]),
    ct_takeover:stop(Config, Old),
    ?awaitMatch({ok, 2, _}, ask(New, config_sync, get, [late])),
    ?assertEqual({error, {unknown_revision, AtBoot}}, ask(New, config_sync, revert, [AtBoot])),
    deploy(Config, ct_takeover:await_serving(Config, New)),
    ?assertMatch([{ok, old, _}, {ok, 1, _}, {ok, new, _}, {ok, old, _}],
                 [ask(New, config_sync, get, [Key]) || Key <- [differs, same, added, deleted]]),
    ?assertMatch([_, _], ask(New, security, revoked, [])),
    Text = quorate_ct:log_of(?config(context, Config), New),
    ?assertEqual({match, [["deleted"], ["differs"]]},
                 re:run(Text, "postgres_change_lost.* key=(\\w+)",
                        [global, {capture, all_but_first, list}])).

backups_continue(Config) ->
    Node = start(Config, [{settings, #{sleeping_max => 0}}]),
    [{ok, ok} = call(Node, Key, {add, 0}) || Key <- [changed, unchanged, removed]],
    ct_takeover:evict(Node, id(unchanged)),
    ?assertEqual(<<"full">>, backup(Config, Node)),
    ok = ask(Node, quorate, stop_sandbox, [id(removed)]),
    deploy(Config, Node),
    [begin
         {ok, ok} = call(Node, changed, {add, N}),
         ?assertEqual(<<"incremental">>, backup(Config, deploy(Config, Node))),
         {0, _} = command(Config, Node, ["backup", "prune", url(Config, Node)])
     end || N <- [1, 2, 3, 4]],
    ?assertEqual(5, length(filelib:wildcard(url(Config, Node) ++ "/backups/*/*.summary"))),
    deploy(Config, Node, [{settings, #{backup_max_age_ms => 1000}}]),
    ?awaitMatch([_], findings(Node, backup_overdue)),
    restore(Config, Node, ["--cluster", lists:last(clusters(Config, Node))]),
    ?assertEqual([{ok, [4, 3, 2, 1, 0]}, {ok, [0]}, {ok, []}],
                 [call(Node, Key, items) || Key <- [changed, unchanged, removed]]).

an_adopted_copy_has_its_own_backups(Config) ->
    Node = start(Config, []),
    {ok, ok} = call(Node, key, {add, 1}),
    _ = backup(Config, Node),
    adopt(Config, Node, []),
    ?assertEqual(<<"full">>, backup(Config, deploy(Config, Node, [{settings, #{}}]))),
    adopt(Config, Node, [{cluster, staging}]),
    refused(Config, Node, "another `cluster` name").

%% If they took turns, each backup would begin a series, and `prune' would soon delete all others.
a_copy_with_the_same_name_gives_way(Config) ->
    Original = start(Config, []),
    {ok, ok} = call(Original, key, {add, 1}),
    #{cluster := Old} = ask(Original, store_manager, status, []),
    ok = ct_database:stop(Original),
    Url = test_postgres:url(ct_database:server(Config)),
    sql(Config, "CREATE DATABASE clone TEMPLATE quorate OWNER quorate"),
    Clone = re:replace(Url, "/quorate(?=$|\\?)", "/clone", [{return, list}]),
    Copy = ct_takeover:run(ct_takeover:boot(Config), [{postgres_url, Clone}]),
    _ = ct_database:await_status(Copy, held),
    {0, _} = command(Config, Copy, ["store", "adopt", "--cluster", binary_to_list(Old), "--force"]),
    ct_takeover:await_serving(Config, Copy),
    Create = ["backup", "create", url(Config, Copy)],
    ct_takeover:await_serving(Config, ct_takeover:run(Original, [])),
    [{0, _} = command(Config, Node, Create) || Node <- [Copy, Original]],
    refused(Config, Copy, "has kept running").

a_final_backup_forbids_takeovers(Config) ->
    Node = start(Config, []),
    ok = ask(Node, backup_manager, stop_cluster, [#{run => 1}]),
    ?assertEqual(<<"4">>, sql(Config, "SELECT obstacle FROM quorate.terms")),
    #{since := Epoch} = ask(Node, backup_manager, status, []),
    ok = ask(Node, backup_manager, resume_cluster, [#{epoch => Epoch}]),
    ?assertEqual(<<"1">>, sql(Config, "SELECT obstacle FROM quorate.terms")).

%% The backup is neither the newest, nor of the last cluster.
a_restored_cluster_can_be_deployed(Config) ->
    Node = start(Config, []),
    {ok, ok} = call(Node, key, {add, good}),
    _ = backup(Config, Node),
    #{last_backup := #{name := Name}} = ask(Node, backup_manager, status, []),
    {ok, ok} = call(deploy(Config, Node), key, {add, bad}),
    _ = backup(Config, Node),
    restore(Config, Node,
            ["--backup", binary_to_list(Name), "--cluster", hd(clusters(Config, Node))]),
    ?awaitMatch([<<"a node with await_restore", _/binary>>],
                findings(Node, postgres_next_takeover)),
    deploy(Config, deploy(Config, Node, [{settings, #{}}])),
    ?assertEqual({ok, [good]}, call(Node, key, items)),
    ?assertEqual(<<"full">>, backup(Config, Node)),
    ?assertEqual([], findings(Node, postgres_next_takeover)),

    sql(Config, "DELETE FROM quorate.dismissals"),
    [Note] = ?awaitMatch([_], findings(Node, postgres_next_takeover)),
    {match, [Command]} = re:run(Note, "`quorate (.*)`", [{capture, all_but_first, list}]),
    {0, _} = command(Config, Node, string:lexemes(Command, " ")),
    ?awaitMatch([], findings(Node, postgres_next_takeover)),

    OldKey = lists:last(string:lexemes(Command, " ")),
    {0, Erased} = command(Config, Node, ["sandbox", "erase", "other"]),
    ?assert(has(Erased, OldKey), Erased),
    {ok, Page} = file:read_file(filename:join(quorate_ct:top(), "docs/operations/takeovers.md")),
    {match, [Delete]} = re:run(Page, "(?s)old-rows -->\\s+```sql(.*?)```", [{capture, [1], list}]),
    sql(Config, string:replace(Delete, "OLD_KEY", OldKey, all)),
    ?awaitMatch(#{other_clusters := []}, ask(Node, store_manager, status, [])),
    ?assertEqual({ok, [good]}, call(deploy(Config, Node), key, items)).

a_copy_stays_a_copy(Config) ->
    Node = start(Config, []),
    {ok, ok} = call(Node, key, {add, 1}),
    _ = backup(Config, Node),
    await_restore(Config, deploy(Config, Node), [{cluster, staging}]),
    Restore = ["backup", "restore", url(Config, Node), "--copy"],
    {78, Refusal} = command(Config, Node, Restore),
    ?assert(has(Refusal, "uses the database of the backup's cluster"), Refusal),
    {0, _} = command(Config, Node, Restore ++ ["--force"]),
    deploy(Config, ct_takeover:await_serving(Config, Node), [{settings, #{}}]),
    refused(Config, Node, "this cluster is a copy").

%% Nobody calls the keys before the takeover, except `rewritten'. `gone' loses its entry too.
deleted_rows_stay_lost(Config) ->
    Old = start(Config, [{settings, #{sleeping_max => 0}}]),
    Deleted = [running, evicted, rewritten, gone],
    [{ok, ok} = call(Old, Key, {add, 1}) || Key <- [intact | Deleted]],
    [ct_takeover:evict(Old, id(Key)) || Key <- [evicted, gone]],
    sql(Config, ["DELETE FROM quorate.evicted WHERE id = '", id(gone), "';"
                 "DELETE FROM quorate.states WHERE birth > 1 AND id <> '", id(intact), "'"]),
    await_sql(Config, "SELECT count(*) FROM quorate.states WHERE birth > 1", "4"),
    ?assertEqual({error, corrupt}, ask(Old, state_replicator, recover_state, [id(evicted)])),
    ?awaitMatch([<<"3 states", _/binary>>], findings(Old, postgres_states_lost)),
    {ok, ok} = call(Old, rewritten, {add, 2}),
    ?awaitMatch([_], findings(Old, evicted_lost)),
    ok = ask(Old, load_rebalancer, resume, []), % waits for the carryover
    kill(Config, Old),
    Node = deploy(Config, start(Config, [])),
    Lost = {error, {start_failed, state_lost}},
    ?assertEqual([{ok, [1]}, Lost, Lost, {ok, [2, 1]}, {error, state_lost}],
                 [call(Node, Key, items) || Key <- [intact | Deleted]]),
    ?awaitMatch([_], findings(Node, evicted_lost)),
    ?awaitMatch(#{lost_buckets := 0}, ask(Node, quorum_manager, accept_lost_sandboxes, [])),
    {1, Partial} = command(Config, Node, ["backup", "create", url(Config, Node)]),
    ?assert(has(Partial, "2 states could not be read"), Partial),
    {0, _} = command(Config, Node, ["sandbox", "retry", binary_to_list(id(running))]),
    deploy(Config, Node),
    ?assertEqual([{ok, []}, Lost, {ok, []}],
                 [call(Node, Key, items) || Key <- [running, evicted, gone]]).

a_role_without_the_table(Config) ->
    Node = start(Config, []),
    {ok, ok} = call(Node, key, {add, 1}),
    _ = backup(Config, Node),
    sql(Config, "REVOKE ALL ON quorate.carryover FROM quorate"),
    ?assertEqual({ok, [1]}, call(deploy(Config, Node), key, items)),
    ?assertEqual(<<"incremental">>, backup(Config, Node)),
    ?awaitMatch([<<"it would forget", _/binary>>], findings(Node, postgres_next_takeover)).

%% Commands

url(Config, #{name := Name}) -> ct_database:path(Config, Name ++ "-backups").

json(Config, Node, Args) ->
    {0, Output} = command(Config, Node, Args ++ ["-o", "json"]),
    ct_json:decode(Output).

%% Returns its kind.
backup(Config, Node) ->
    map_get(<<"kind">>, json(Config, Node, ["backup", "create", url(Config, Node)])).

refused(Config, Node, Why) ->
    {78, Output} = command(Config, Node, ["backup", "create", url(Config, Node)]),
    ?assert(has(Output, Why), Output),
    Output.

%% Those of the backups, the oldest first.
clusters(Config, Node) ->
    #{<<"backups">> := Rows} = json(Config, Node, ["backup", "list", url(Config, Node)]),
    [binary_to_list(Cluster) || #{<<"cluster">> := Cluster} <- lists:reverse(Rows)].

await_restore(Config, Node, Settings) ->
    ct_database:replace(Config, Node, [{settings, #{await_restore => true}} | Settings]),
    ct_database:await_status(Node, ready).

restore(Config, Node, Args) ->
    await_restore(Config, Node, []),
    {0, _} = command(Config, Node, ["backup", "restore", url(Config, Node) | Args]),
    ct_takeover:await_serving(Config, Node).

adopt(Config, Node, Settings) ->
    #{key := Key} = ask(Node, store_manager, status, []),
    await_restore(Config, Node, Settings),
    {0, _} = command(Config, Node, ["store", "adopt", "--cluster", binary_to_list(Key), "--force"]),
    ct_takeover:await_serving(Config, Node).
