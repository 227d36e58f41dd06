%% SPDX-License-Identifier: Apache-2.0
%% A billing application whose database is restored or damaged.
-module(postgres_restore_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [ask/4, await_status/2, await_readiness/2, command/3, replace/3, sql/2,
                      path/2, has/2]).
-import(ct_restore, [start/3, cluster/1, copy/1, restore/2, await_end/1]).
-import(ct_billing, [call/2, send/2, charge_job/1, charged/1, id/1]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [nobody_is_charged_twice, a_pending_cutoff_survives_a_takeover, accept_counts_its_losses,
     a_final_backup_and_a_merge_wait_for_the_hold, a_damaged_entry_is_a_lost_state,
     a_hold_ends_beside_a_damaged_record, the_timers_of_a_tree_are_held,
     a_call_waits_for_the_adoption].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

%% See "Restoring the database" in postgres-recovery.md. In the copy, 1 has a job, 2 a timer that
%% starts a job, and 3 a timer whose message starts a job at 4.
nobody_is_charged_twice(Config) ->
    Dir = path(Config, ""),
    Node = start(Config, "a", []),
    Old = cluster(Node),
    on(Node, fun() ->
        ok = call(1, [charge_job(Dir)]),
        ok = call(2, [renewal(Dir, charge_job(Dir))]),
        ok = call(3, [renewal(Dir, send(4, [charge_job(Dir)]))])
    end),
    Copy = copy(Config),
    ct_billing:open(Dir),
    ?awaitMatch([1, 2, 4], charged(Dir)),
    ok = ct_database:stop(Node),
    restore(Config, Copy),
    _ = ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")},
                                        {settings, #{await_restore => true}}]),
    #{command := Command} = finding(Node, postgres_held, command),
    ["quorate" | Adopt] = string:lexemes(binary_to_list(Command), " "),
    ?assertEqual(["store", "adopt", "--cluster", Old], Adopt),
    {1, Adopted} = command(Config, Node, Adopt),
    ?assertMatch({match, _}, re:run(Adopted, "is held: [1-3] jobs.*\\n.*work discard`\\n$"),
                 Adopted),
    true = await_readiness(Node, ok),
    Held = [[{job, held}], [{job, held}], [{message, held}]],
    ?awaitMatch(Held, work(Node, [1, 2, 3])),
    await_end(Config),
    true = await_readiness(replace(Config, Node, [{settings, #{}}]), ok),
    ok = on(Node, fun() -> call(3, [renewal(Dir, send(5, [charge_job(Dir)]))]) end),
    ?awaitMatch([1, 2, 4, 5], charged(Dir)),
    ?awaitMatch(Held, work(Node, [1, 2, 3])),

    %% The operator decides. The job of 1 still has its idempotency key.
    Work = fun(Args) -> command(Config, Node, ["work" | Args]) end,
    ?awaitMatch({0, _}, Work(["list"])),
    {0, Listed} = Work(["list", "ct_billing", "--kind", "job", "-o", "json"]),
    ?assertEqual([id(1), id(2)],
                 [Id || #{<<"server">> := Id} <- map_get(<<"work">>, ct_json:decode(Listed))]),
    ?assertMatch({64, _}, Work(["discard"])),
    ?assertMatch({64, _}, Work(["discard", "--kind", "jobs", "--yes"])),
    ?assertMatch({0, <<"matched  3\nchanged  0\n">>}, Work(["discard", "--dry-run", "--yes"])),
    [?assertMatch({0, <<"matched  1\nchanged  1\n", _/binary>>}, Work(Args ++ ["--yes"]))
     || Args <- [["discard", "--kind", "message"], ["release", "ct_billing/1"], ["discard"]]],
    ?awaitMatch([[], [], []], work(Node, [1, 2, 3])),
    ?assertEqual({[charge], [1, 2, 4, 5]}, {on(Node, fun() -> call(1, notes) end), charged(Dir)}).

%% Until then the members answer `busy', also to the lookup of the server.
a_call_waits_for_the_adoption(Config) ->
    Node = start(Config, "a", []),
    Old = cluster(Node),
    ok = on(Node, fun() -> call(1, [charge_job(path(Config, ""))]) end),
    Awaits = [{cluster, other}, {settings, #{await_restore => true}}],
    await_status(replace(Config, Node, Awaits), ready),
    Test = self(),
    Call = fun() -> quorate_server:call({ct_billing, 1}, notes, 30000) end,
    _ = spawn_link(fun() -> Test ! {answer, on(Node, Call)} end),
    receive {answer, Early} -> ct:fail({too_early, Early}) after 1000 -> ok end,
    {0, _} = command(Config, Node, ["store", "adopt", "--cluster", Old, "--force"]),
    receive {answer, Answer} -> ?assertEqual({ok, []}, Answer) end.

%% The running tree starts before its row has the cutoff, and the sleeping one after a takeover.
the_timers_of_a_tree_are_held(Config) ->
    Node = start(Config, "a", []),
    Trees = [<<"running">>, <<"sleeping">>],
    Ask = fun(Fun) -> on(Node, fun() -> lists:map(Fun, Trees) end) end,
    Log = fun(Id) -> quorate:call(Id, get, 30000) end,
    _ = Ask(fun(Id) ->
        {ok, _} = quorate:create_sandbox(Id, ct_waiter:child(Id), #{tree => true}),
        {ok, ok} = quorate:call(Id, [{timer, 8000, charge}], #{save => true})
    end),
    ok = on(Node, fun() -> ct_rollbacks:sleep_and_wait(<<"sleeping">>) end),
    Old = cluster(Node),
    Copy = copy(Config),
    ?awaitMatch([{ok, [charge]}, {ok, [charge]}], Ask(Log)),
    ok = ct_database:stop(Node),
    restore(Config, Copy),
    ct_restore:delay_marks(Config),
    _ = await_status(ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}]), held),
    {1, _} = command(Config, Node, ["store", "adopt", "--cluster", Old]),
    ?awaitMatch({ok, #{set_aside := [_]}}, quorate_ct:call(Node, quorate_tree, info, [running])),
    ct_restore:allow_marks(Config),
    await_end(Config),
    true = await_readiness(replace(Config, Node, []), ok),
    ?assertEqual([{ok, []}, {ok, []}], Ask(Log)),
    ?assertEqual([ok, ok], Ask(fun(Id) -> quorate_tree:resend(Id, all) end)),
    ?assertEqual([{ok, [charge]}, {ok, [charge]}], Ask(Log)).

%% The server has no timer until it starts, which is after a takeover. Its held job then goes
%% back to the last release.
a_pending_cutoff_survives_a_takeover(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() -> sleep_with_a_past_deadline(1) end),
    Old = cluster(Node),
    ok = ct_database:stop(Node),
    restore(Config, copy(Config)),
    ct_restore:delay_marks(Config),
    _ = ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}, {vote, true},
                                        {capacity, #{sandboxes => 0}}]),
    _ = await_status(Node, held),
    {1, _} = command(Config, Node, ["store", "adopt", "--cluster", Old]),
    ct_postgres:await_sql(Config, 1,
                          "terms JOIN quorate.clusters USING (owner) WHERE obstacle = 1"),
    ?assertMatch({75, _}, backup(Config, Node, ["--timeout", "2s"])),
    true = await_readiness(replace(Config, Node, [{capacity, #{}}]), ok),
    _ = on(Node, fun() -> call(1, notes) end),
    ?awaitMatch([[{job, held}]], work(Node, [1])),
    ct_restore:allow_marks(Config),
    await_end(Config),
    ok = on(Node, fun() -> call(1, forget) end),
    ok = ct_database:stop(Node),
    Last = ct_nodes:run_application(upgrade_release:boot(?config(context, Config), "last"),
                                    [{postgres_failover, true},
                                     {daemon_path, upgrade_release:program()}]),
    true = await_readiness(Last, ok),
    ?assertEqual({ok, 1}, quorate_ct:call(Last, quorate_server, release_work, [id(1)])),
    ?awaitMatch([j], on(Last, fun() -> call(1, notes) end)).

%% After the copy, 2 and 3 send their money to 1 and delete themselves, and 4 is created.
accept_counts_its_losses(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() ->
        [ok = call(Key, {note, opened}) || Key <- [1, 2, 3]],
        sleep_with_a_past_deadline(5)
    end),
    Copy = copy(Config),
    on(Node, fun() ->
        [ok = call(Key, {close, [send(1, {note, Key})]}) || Key <- [2, 3]],
        ok = call(4, {note, opened}),
        [?awaitMatch({error, not_found}, quorate:sandbox(id(Key))) || Key <- [2, 3]]
    end),
    Beat = sql(Config, "SELECT beat FROM quorate.clusters"),
    ct_postgres:await_sql(Config, 1, ["clusters WHERE beat > 1 + ", Beat]),
    restore(Config, Copy),
    _ = finding(Node, postgres_suspect, command),
    Adopt = "Command: quorate store adopt --cluster " ++ cluster(Node),
    await(advice, fun() -> has(element(2, command(Config, Node, ["health"])), Adopt) end),
    {0, Json} = command(Config, Node, ["store", "accept", "--dry-run", "-o", "json"]),
    ?assertMatch(#{<<"expected">> := 3, <<"found">> := 2, <<"deletions">> := 2,
                   <<"exact">> := true}, ct_json:decode(Json)),
    ?assertEqual({error, {badarg, dry_run}}, ask(Node, store_manager, accept, [#{dry_run => 1}])),
    ?assertMatch(#{postgres := suspect}, ask(Node, store_manager, status, [])),
    ?assertEqual(<<"0">>, sql(Config, "SELECT count(*) FROM quorate.work_holds")),
    {0, Text} = command(Config, Node, ["store", "accept"]),
    ?assert(has(Text, "expected 3 states, and found 2") andalso has(Text, "2 deletions"), Text),
    ?assertMatch(#{severity := note,
                   detail := <<"expected 3 states, found 2, repeats 2 deletions">>},
                 finding(Node, postgres_accepted, detail)),
    await_end(Config),
    _ = on(Node, fun() -> call(5, notes) end),
    ?awaitMatch([[{job, held}]], work(Node, [5])).

a_final_backup_and_a_merge_wait_for_the_hold(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() -> ok = call(1, [ct_billing:job(j)]), ?awaitMatch([j], call(1, notes)) end),
    Adopt = ["store", "adopt", "--cluster", cluster(Node)],
    ok = ct_database:stop(Node),
    restore(Config, copy(Config)),
    ct_restore:delay_marks(Config),
    _ = await_status(ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}]), held),
    {1, _} = command(Config, Node, Adopt),
    {75, Refusal} = backup(Config, Node, ["--final", "--timeout", "2s"]),
    ?assert(has(Refusal, "hold_pending"), Refusal),
    ?assertEqual({error, busy}, ask(Node, backup_manager, stop_cluster, [#{run => 1}])),
    Attempt = {list_to_binary(cluster(Node)), 1, <<"0123456789abcdef">>},
    ?assertEqual({error, busy}, ask(Node, cluster_merger, suspend, [Attempt])),
    ?assertMatch({1, _}, command(Config, Node, Adopt ++ ["--hold-timers"])),
    ct_restore:allow_marks(Config),
    ?assertMatch({0, _}, backup(Config, Node, ["--final"])).

%% The entry of 1 can't be decoded, and only the log refuses that of 2.
a_damaged_entry_is_a_lost_state(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() -> [ok = call(Key, {note, paid}) || Key <- [1, 2, 3]] end),
    {0, _} = backup(Config, Node, []),
    ok = ct_database:stop(Node),
    sql(Config, "UPDATE quorate.states SET entry = set_byte(entry, 0, 254)"
                " WHERE id = 'ct_billing/1';"
                "UPDATE quorate.states SET entry = set_byte(entry, 1, 64)"
                " WHERE id = 'ct_billing/2'"),
    Notes = fun(Key) -> quorate_ct:call(Node, quorate_server, call,
                                        [{ct_billing, Key}, notes, 30000]) end,
    AreLost = fun() ->
        true = await_readiness(Node, ok),
        ?awaitMatch([_ | _], ask(Node, quorate, sandboxes, [])),
        Lost = {error, {start_failed, state_lost}},
        ?assertEqual([Lost, Lost, {ok, [paid]}], lists:map(Notes, [1, 2, 3]))
    end,
    _ = ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}]),
    AreLost(),
    ct_postgres:await_sql(Config, 2, "states JOIN quorate.unadopted u USING (id)"
                                     " WHERE states.entry <> u.entry AND u.value <> ''"),
    _ = replace(Config, Node, []),
    AreLost(),
    ok = ask(Node, quorate, retry_sandbox, [id(1)]),
    #{command := Command} = finding(Node, sandboxes_failed, command),
    ["quorate" | Restore] = string:lexemes(binary_to_list(Command), " '"),
    ?assertMatch({0, _}, command(Config, Node, Restore)),
    ?assertEqual([{ok, []}, {ok, [paid]}], lists:map(Notes, [1, 2])).

%% The row of 1 can't take the mark. 2 is evicted with it.
a_hold_ends_beside_a_damaged_record(Config) ->
    Node = start(Config, "a", []),
    on(Node, fun() -> lists:foreach(fun sleep_with_a_past_deadline/1, [1, 2]) end),
    Adopt = ["store", "adopt", "--cluster", cluster(Node)],
    ok = ct_database:stop(Node),
    sql(Config, "UPDATE quorate.states SET record = 'damaged' WHERE id = 'ct_billing/1'"),
    Settings = #{await_restore => true, sleeping_max => 0},
    _ = ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}, {settings, Settings}]),
    _ = finding(Node, postgres_held, command),
    ?awaitMatch({1, _}, command(Config, Node, Adopt)),
    await_end(Config),
    true = await_readiness(Node, ok),
    ?awaitMatch(#{sandboxes_evicted := 1}, quorate_ct:call(Node, quorate, status, [])),
    _ = on(Node, fun() -> call(2, notes) end),
    ?awaitMatch([[{job, held}]], work(Node, [2])).

%% Helpers

%% It fails while the provider is closed, so the copy has it however long copying takes.
renewal(Dir, Action) -> {timer, renew, {in, 1000}, {if_open, Dir, [Action]}}.

sleep_with_a_past_deadline(Key) ->
    Timer = {timer, due, {at, os:system_time(millisecond)}, [ct_billing:job(j)]},
    ok = call(Key, {note, {on_resume, [Timer]}}),
    ct_billing:sleep(Key).

work(Node, Keys) -> on(Node, fun() -> lists:map(fun ct_billing:work/1, Keys) end).

backup(Config, Node, Args) ->
    command(Config, Node, ["backup", "create", path(Config, "backups") | Args]).

%% Waits for a finding or a note that has this key.
finding(Node, Name, Key) ->
    await(Name, fun() ->
        case [Finding || #{findings := Findings, notes := Notes}
                             <- [ask(Node, health_checker, perform_health_check, [])],
                         #{name := Each, Key := _} = Finding <- Findings ++ Notes, Each =:= Name] of
            [Found | _] -> {true, Found};
            [] -> false
        end
    end).
