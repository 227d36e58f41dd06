%% SPDX-License-Identifier: Apache-2.0
%% The states of locks in backups, and their restore: of a cluster, of one id, and from a conflict
%% copy. No worker takes part.
-module(locks_backups_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_stored_locks, [acquire/2, ask/4, copies/2, held_for_nobody/3, hold/4, locks/3, now_ms/0,
                          put/3, read/2, release/3, released/3, write/4]).

-define(LONG_MS, 60000).
-define(SHORT_MS, 6000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_cluster_is_restored, a_final_backup_is_restored, a_final_backup_is_resumed,
     one_id_is_restored, a_held_id_is_not_restored, a_copy_that_cannot_be_taken,
     ephemeral_ids_are_restored, a_restore_outlasts_its_leader,
     nothing_is_granted_during_a_restore].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    [{context, Context}, {client, quorate_ct:node(Context, "client")} | Config].

end_per_testcase(_, Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% The second backup is incremental, and the unlocked ids are evicted in both clusters.
a_cluster_is_restored(Config) ->
    {Old, OldAt} = start(Config, "old", ["--sleeping-max", "0"]),
    _ = released(OldAt, <<"a/held">>, earlier),
    _ = backup(Config, Old, ["create"]),
    Epochs = ct_stored_locks:fill(OldAt, "a"),
    #{<<"kind">> := <<"incremental">>} = backup(Config, Old, ["create"]),
    _ = backup(Config, Old, ["drill", "--dir", work(Config)]),
    #{cluster := Cluster} = ask(OldAt, cluster_merger, look, []),
    quorate_ct:kill_member(?config(context, Config), Old),
    {New, At} = start(Config, "new", ["--sleeping-max", "0"]),
    _ = backup(Config, New, ["restore", "--cluster", binary_to_list(Cluster)]),
    ct_stored_locks:check(At, Epochs),
    assert_verified(Config, [New]).

a_final_backup_is_restored(Config) ->
    {Old, OldAt} = start(Config, "old", []),
    #{held := Held} = Epochs = ct_stored_locks:fill(OldAt, "a"),
    Sent = now_ms(),
    _ = hold(OldAt, <<"short">>, short, ?SHORT_MS),
    #{<<"final">> := true} = backup(Config, Old, ["create", "--final"]),
    ?assertMatch({error, _}, locks(OldAt, renew_lock, [<<"a/held">>, Held])),
    ?assertMatch({error, {stale_epoch, _}}, write(OldAt, <<"a/held">>, Held, late)),
    [?assertEqual({error, busy}, ask(OldAt, M, F, A))
     || {M, F, A} <- [{quorum_manager, acquire_lock, [<<"a/released">>]},
                      {quorum_manager, acquire_lock, [<<"new">>]},
                      {state_replicator, replicate_state, [<<"a/unowned">>, late]}]],
    {New, At} = start(Config, "new", []),
    _ = backup(Config, New, ["restore"]),
    ?assertMatch(#{state := short}, acquire(At, <<"short">>)),
    ?assert(now_ms() - Sent >= ?SHORT_MS),
    ct_stored_locks:check(At, Epochs),
    assert_verified(Config, [Old, New]).

%% The backup has sealed the state, so the holder must learn that its lock has ended.
a_final_backup_is_resumed(Config) ->
    {Member, At} = start(Config, "a", []),
    Held = hold(At, <<"held">>, kept, ?LONG_MS),
    _ = backup(Config, Member, ["create", "--final"]),
    {0, _, _} = run(Config, Member, ["resume"]),
    ?assertEqual({error, expired}, locks(At, renew_lock, [<<"held">>, Held])),
    {error, {locked, #{epoch := Locked}}} = locks(At, acquire_lock, [<<"held">>]),
    ok = release(At, <<"held">>, Locked),
    #{epoch := Next, state := kept} = acquire(At, <<"held">>),
    ?assertMatch({ok, _}, write(At, <<"held">>, Next, new)).

one_id_is_restored(Config) ->
    {Member, At} = start(Config, "a", ["--sleeping-max", "0"]),
    [_ = released(At, Id, saved) || Id <- [<<"changed">>, <<"deleted">>]],
    {ok, _} = put(At, <<"unowned">>, saved),
    Held = hold(At, <<"held">>, saved, ?LONG_MS),
    _ = backup(Config, Member, ["create"]),
    Last = released(At, <<"changed">>, newer),
    {ok, _} = put(At, <<"unowned">>, newer),
    ok = release(At, <<"held">>, Held),
    [ok = ask(At, quorate, stop_sandbox, [Id]) || Id <- [<<"deleted">>, <<"held">>]],
    ?assertMatch(#{<<"created">> := 2, <<"replaced">> := 2, <<"not_restored">> := 0},
                 backup(Config, Member, ["restore" | lists:append(
                     [["--sandbox", Id] || Id <- ["changed", "deleted", "unowned", "held"]])])),
    [?assertEqual({ok, saved}, read(At, Id)) || Id <- [<<"changed">>, <<"unowned">>, <<"held">>]],
    ?assertMatch({ok, #{state := saved}}, locks(At, acquire_lock, [<<"deleted">>])),
    _ = held_for_nobody(At, <<"held">>, Held),
    ?assertMatch({ok, _}, put(At, <<"unowned">>, again)),
    ?assertMatch({error, _}, write(At, <<"changed">>, Last, late)),
    %% The replaced state is a conflict copy, which undoes the restore.
    ?assertEqual([newer], copies(At, <<"changed">>)),
    [#{copy := Copy}] = ask(At, conflict_resolver, copies, [<<"changed">>]),
    ?assertMatch({ok, #{status := unlocked}},
                 ask(At, conflict_resolver, restore_copy, [<<"changed">>, Copy])),
    ?assertMatch({ok, #{state := newer}}, locks(At, acquire_lock, [<<"changed">>])),
    ?assertEqual([newer, saved], copies(At, <<"changed">>)),
    assert_verified(Config, [Member]).

a_held_id_is_not_restored(Config) ->
    {Member, At} = start(Config, "a", []),
    _ = released(At, <<"id">>, saved),
    _ = backup(Config, Member, ["create"]),
    Held = hold(At, <<"id">>, newer, ?LONG_MS),
    {Code, _, Errors} = run(Config, Member, ["restore", "--sandbox", "id"]),
    ?assertMatch({true, {_, _}}, {Code > 0, binary:match(Errors, <<"lock">>)}, Errors),
    ?assertEqual([], copies(At, <<"id">>)),
    {ok, Copy} = ask(At, conflict_resolver, keep_copy, [<<"id">>, Held, other, #{}]),
    ?assertMatch({error, {locked, #{epoch := Held}}},
                 ask(At, conflict_resolver, restore_copy, [<<"id">>, Copy])),
    ?assertEqual(ok, locks(At, renew_lock, [<<"id">>, Held])),
    ?assertEqual({ok, newer}, read(At, <<"id">>)).

%% The id is ephemeral either in the backup or in the cluster. No state is lost either way.
ephemeral_ids_are_restored(Config) ->
    {Member, At} = start(Config, "a", []),
    _ = released(At, <<"saved">>, saved),
    ThenEphemeral = ct_stored_locks:ephemeral(At, <<"newer">>),
    _ = backup(Config, Member, ["create"]),
    ok = ask(At, quorate, stop_sandbox, [<<"saved">>]),
    NowEphemeral = ct_stored_locks:ephemeral(At, <<"saved">>),
    ok = release(At, <<"newer">>, ThenEphemeral),
    _ = released(At, <<"newer">>, newer),

    {Code, _, Errors} = run(Config, Member, ["restore", "--sandbox", "saved"]),
    ?assertMatch({true, {_, _}}, {Code > 0, binary:match(Errors, <<"lock">>)}, Errors),
    ?assertEqual(ok, locks(At, renew_lock, [<<"saved">>, NowEphemeral])),
    ok = release(At, <<"saved">>, NowEphemeral),
    _ = backup(Config, Member, ["restore", "--sandbox", "saved"]),
    {78, _, Refusal} = run(Config, Member, ["restore", "--sandbox", "newer"]),
    ?assertMatch({_, _}, binary:match(Refusal, <<"had saved no state">>), Refusal),
    [begin
         #{epoch := Epoch} = Lock = ct_stored_locks:acquire(At, Id, #{ephemeral => true}),
         ?assertMatch(#{state := State, ephemeral := false}, Lock),
         ok = release(At, Id, Epoch),
         ?assertEqual({ok, State}, read(At, Id))
     end || {Id, State} <- [{<<"saved">>, saved}, {<<"newer">>, newer}]].

%% Only the library can read the state of a sandbox with a history.
a_copy_that_cannot_be_taken(Config) ->
    {Member, At} = start(Config, "a", []),
    Worker = quorate_ct:worker(?config(context, Config), "w", [Member], #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    {ok, {ok, 1}} = quorate_ct:on(Worker, fun() ->
        {ok, _} = quorate:create_sandbox(<<"id">>, ct_counter:spec(), #{history => true}),
        quorate:call(<<"id">>, add)
    end),
    _ = backup(Config, Member, ["create"]),
    ok = ask(At, quorate, stop_sandbox, [<<"id">>]),
    _ = released(At, <<"id">>, own),
    {Code, _, Errors} = run(Config, Member, ["restore", "--sandbox", "id"]),
    ?assertMatch({true, {_, _}}, {Code > 0, binary:match(Errors, <<"has kept its state">>)},
                 Errors),
    ?assertMatch({ok, #{state := own}}, locks(At, acquire_lock, [<<"id">>])).

%% The leader dies while it restores many ids.
a_restore_outlasts_its_leader(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = quorate_ct:members(Context, ["a", "b", "c"]),
    {Leader, [Second, Third]} = quorate_ct:leader(Client, Members),
    At = ct_stored_locks:await_version(ct_stored_locks:at(Client, Second)),
    Ids = [integer_to_binary(N) || N <- lists:seq(1, 40)],
    Copies = [{Id, element(2, ask(At, conflict_resolver, keep_copy,
                                  [Id, released(At, Id, old), new, #{}]))} || Id <- Ids],
    #{node := Asked} = Second,
    _ = quorate_ct:on(Client, fun() ->
        [spawn(quorate_ct, retry, [restored, [no_quorum, busy, timeout], fun() ->
             rpc:call(Asked, conflict_resolver, restore_copy, [Id, Copy])
         end]) || {Id, Copy} <- Copies]
    end),
    quorate_ct:kill_member(Context, Leader),
    _ = quorate_ct:await_leader(Client, [Second, Third]),
    [?awaitMatch({ok, new}, read(At, Id)) || Id <- Ids],
    [?assertMatch({#{state := new}, [new, old]}, {acquire(At, Id), lists:usort(copies(At, Id))})
     || Id <- Ids].

%% The restore may still bring the id.
nothing_is_granted_during_a_restore(Config) ->
    {_, At} = start(Config, "a", []),
    Begin = #{run => 7, name => <<"name">>, epoch => 1, ancestors => <<>>},
    ok = ask(At, backup_manager, begin_restore, [Begin]),
    ?assertEqual({error, busy}, locks(At, acquire_lock, [<<"id">>])),
    ?assertEqual({error, busy}, ask(At, state_replicator, replicate_state, [<<"id">>, new])),
    ok = ask(At, backup_manager, end_restore, [#{run => 7, sandboxes => 0, copies => 0}]),
    ?assertMatch({ok, _}, locks(At, acquire_lock, [<<"id">>])).

%% Internals

start(Config, Name, Args) ->
    [Member] = quorate_ct:members(?config(context, Config), [Name], Args),
    true = ct_backup:await_version(?config(client, Config), [Member]),
    {Member, ct_stored_locks:await_version(ct_stored_locks:at(?config(client, Config), Member))}.

work(Config) -> map_get(work, ?config(context, Config)).

backup(Config, Member, Words) ->
    {Code, Output, Errors} = run(Config, Member, Words ++ ["-o", "json"]),
    ?assertEqual({Words, 0}, {Words, Code}, Errors),
    ct_json:decode(Output).

run(Config, Member, [Command | Args]) ->
    Context = ?config(context, Config),
    ct_backup:run(Context, ct_backup:target(Context, Member),
                  ["backup", Command, filename:join(work(Config), "backups") | Args]).

assert_verified(Config, Members) ->
    ct_stored_locks:assert_verified(?config(context, Config), Members).
