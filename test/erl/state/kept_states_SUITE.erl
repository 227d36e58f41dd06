%% SPDX-License-Identifier: Apache-2.0
%% No intact state is deleted or overwritten when its entry is lost, also after the loss is
%% accepted. Deletions and erasures still reach every copy.
-module(kept_states_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [ask/4, cli/3, create/4, dirs/1, each/3, evicted/2, fill/3, has_finding/3,
                      kill/2, metric/2, on/2, read/2, retry/1, run/2, settled/2, start/2, status/2,
                      stop/2]).

-define(ENTRY_FILES, ["entries.mdb", "state.evicted"]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [an_older_file_of_entries_deletes_nothing, an_accepted_loss_deletes_nothing,
     a_lock_takes_no_state_of_a_server,
     a_recovery_deletes_nothing, deletions_reach_a_member_that_was_away,
     a_leaver_takes_no_state_without_an_entry_along,
     a_snapshot_hides_no_deletion, an_evicted_successor_hides_no_deletion].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% The older file has as many entries as the log expects, but of other ids.
an_older_file_of_entries_deletes_nothing(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    Removed = fill(T, [1], 10),
    evicted(T, [A]),
    Early = restart(T, [A], fun() -> read_file(A, "entries.mdb") end),
    _ = each(T, fun(Id) -> ok = retry(fun() -> quorate:stop_sandbox(Id) end) end, Removed),
    Ids = create(T, [1], lists:seq(11, 20), ct_counter:spec()),
    evicted(T, [A]),
    Late = restart(T, [A], fun() -> swap_file(A, "entries.mdb", Early) end),
    ?awaitMatch([state_lost], lists:usort(read(T, Ids))),
    ?awaitMatch(true, has_finding(T, A, evicted_lost)),
    ?assertMatch({Code, _, _} when Code =/= 0, backup(T, A)),
    ?assertEqual(0, deletions(A, verified_removed)),
    _ = restart(T, [A], fun() -> swap_file(A, "entries.mdb", Late) end),
    ?awaitMatch(false, has_finding(T, A, evicted_lost)),
    ?assertEqual([1], lists:usort(read(T, Ids))),
    ?assertEqual([not_found], lists:usort(read(T, Removed))).

an_accepted_loss_deletes_nothing(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    [Erased, Adopted, Plain | Deleted] = Ids = fill(T, [1], 6),
    Server = on(T, fun() ->
        ct_server:configure(#{options => #{sleep_after => 200, history => #{}}}),
        [{ok, _} = ct_server:call(<<"s">>, {add, Item}) || Item <- [first, second]],
        quorate_server:id({ct_server, <<"s">>})
    end),
    Items = on(T, fun() -> ct_server:saved(<<"s">>) end),
    lose_entries(T, [A]),
    accept_loss(T, A),
    ?assertEqual(lists:sort([Server | Ids]), listed(T, A)),
    ?assert(has_finding(T, A, states_without_entry)),

    %% The ids can't start empty, and the rest of the cluster works.
    restart(T, [A], fun() -> ok end),
    ?assertEqual([state_lost], lists:usort(read(T, Ids))),
    ?assertEqual({error, state_lost}, create_counter(T, A, Adopted)),
    ?assertEqual({error, state_lost}, on(T, fun() -> ct_server:call(<<"s">>, {add, third}) end)),
    [New] = create(T, [1], [100], ct_counter:spec()),
    ?assertMatch([#{id := New}], ask(T, A, {quorate, sandboxes}, [])),
    ?assertEqual(1, backed_up(T, A)),
    ?assertNot(lists:member(0, [stored(T, A, A, Id) || Id <- [Server | Ids]])),

    ?assertMatch(#{<<"existed">> := true, <<"unconfirmed_members">> := []},
                 json(T, A, ["sandbox", "erase", binary_to_list(Erased)])),
    ?assertEqual(0, stored(T, A, A, Erased)),
    ?assertEqual([not_found], read(T, [Erased])),

    ?assertMatch(#{<<"adopted">> := 2},
                 json(T, A, ["recover", "evicted", "--adopt", "--prefix", "ct_server/",
                             "--sandbox", binary_to_list(Adopted)])),
    ?assertMatch({ok, #{status := {failed, entry_lost}}}, ask(T, A, {quorate, sandbox}, [Adopted])),
    ?assertEqual(3, backed_up(T, A)),
    Retry = ct_evicting:remedy(T, A, sandboxes_failed, "sandbox retry"),
    {75, _, Refusal} = Retry(#{"ID" => binary_to_list(Adopted)}),
    ?assertMatch({_, _}, binary:match(Refusal, <<"ensure_sandbox">>)),
    ?assertMatch({ok, _}, create_counter(T, A, Adopted)),
    ?assertEqual([2], each(T, fun ct_evicting:count/1, [Adopted])),
    ?assertEqual({error, already_exists}, ask(T, A, {quorum_manager, acquire_lock}, [Server])),
    ?assertMatch({ok, #{status := {failed, entry_lost}}}, ask(T, A, {quorate, sandbox}, [Server])),
    ?assertEqual({ok, Items},
                 on(T, fun() -> ct_server:run(<<"s">>, fun(_, Now) -> {reply, Now, Now} end) end)),

    %% Nothing says whose state this was.
    {0, _, _} = cli(T, A, ["recover", "evicted", "--adopt", "--sandbox", binary_to_list(Plain)]),
    ?assertMatch({ok, #{state := _}}, ask(T, A, {quorum_manager, acquire_lock}, [Plain])),

    ?assertMatch({64, _, _}, cli(T, A, ["recover", "evicted", "--adopt", "--delete-states"])),
    ?assertMatch({1, _, _}, cli(T, A, ["recover", "evicted", "--adopt", "--sandbox", "none"])),
    ?assertMatch({error, {badarg, ids}}, ask(T, A, {quorum_manager, erase_states}, [[1]])),
    ?assertEqual(ok, ask(T, A, {quorum_manager, erase_states}, [[Adopted]])),
    ?assertMatch(#{<<"deleted">> := 3}, json(T, A, ["recover", "evicted", "--delete-states"])),
    ?awaitMatch([0], lists:usort([stored(T, A, A, Id) || Id <- Deleted])),
    ?assertEqual([2, not_found], read(T, [Adopted, hd(Deleted)])),
    ?awaitMatch(false, has_finding(T, A, states_without_entry)),
    stop(T, A),
    %% An adoption is no violation. The proof is incomplete, since the worker has no journal.
    {2, Proof, _} = run(T, ["verify" | dirs([A])]),
    ?assertMatch({_, _}, binary:match(Proof, <<"verdict: incomplete">>)).

%% Without timers and history its state is a plain term, like that of a lock.
a_lock_takes_no_state_of_a_server(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    Server = on(T, fun() ->
        ct_server:configure(#{options => #{sleep_after => 200}}),
        {ok, _} = ct_server:call(<<"s">>, {add, first}),
        quorate_server:id({ct_server, <<"s">>})
    end),
    Items = on(T, fun() -> ct_server:saved(<<"s">>) end),
    lose_entries(T, [A]),
    accept_loss(T, A),
    {0, _, _} = cli(T, A, ["recover", "evicted", "--adopt"]),
    ?assertEqual({error, already_exists}, ask(T, A, {quorum_manager, acquire_lock}, [Server])),
    ?assertEqual({ok, Items},
                 on(T, fun() -> ct_server:run(<<"s">>, fun(_, Now) -> {reply, Now, Now} end) end)).

%% The survivor has all states, but lacks entries that its log can't supply either.
a_recovery_deletes_nothing(Config) ->
    {T, [_, _, C] = Members} = cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    Old = fill(T, [3], 5),
    evicted(T, Members),
    ?awaitMatch(#{entries := 5}, status(T, C)),
    Early = restart(T, [C], Members, fun() -> read_file(C, "entries.mdb") end),
    New = create(T, [3], lists:seq(6, 10), ct_counter:spec()),
    evicted(T, Members),
    ?awaitMatch(false, lists:member(0, [stored(T, C, C, Id) || Id <- Old ++ New])),
    grow_log(T),
    ?awaitMatch([_ | _], filelib:wildcard("*.snap", map_get(dir, C))),
    [kill(T, Member) || Member <- Members],
    _ = swap_file(C, "entries.mdb", Early),
    {Next, _} = ct_evicting:recover(T, [C]),
    accept_loss(Next, C),
    ?assertEqual(lists:sort(New), listed(Next, C)),
    Adopt = ct_evicting:remedy(Next, C, states_without_entry, "recover evicted --adopt"),
    ?assertMatch({0, _, _}, Adopt(#{})),
    ?assertEqual([1], lists:usort(read(Next, Old ++ New))).

%% The members that join later can't copy such a state.
a_leaver_takes_no_state_without_an_entry_along(Config) ->
    {#{context := Context, worker := Worker} = T, [A], [B, C, D | _]} =
        ct_evicting:cluster(Config, 1, ["--voters", "3"]),
    ok = quorate_ct:load(Worker, [?MODULE]),
    Ids = fill(T, [3], 3),
    lose_entries(T, [A]),
    accept_loss(T, A),
    [ct_evicting:join(T, Member, A) || Member <- [B, C, D]],
    ?awaitMatch(#{members_up := 4}, status(T, A)),
    ?awaitMatch([_, _, _], [M || #{standing := voter} = M <- ask(T, A, {quorate, members}, [])]),
    ?assertEqual(75, quorate_ct:stop_member(Context, A, "TERM")),
    ?assertNotMatch({0, _, _}, cli(T, B, ["wait", "--for", "replicas", "--timeout", "2"])),
    start(T, A),
    ?awaitMatch({0, _, _}, cli(T, B, ["recover", "evicted", "--adopt"])),
    ct_evicting:complete(T, B),
    kill(T, A),
    ?awaitMatch([1], lists:usort(read(T, Ids))).

%% It gets a snapshot in place of the erasure and the removals.
deletions_reach_a_member_that_was_away(Config) ->
    {#{context := Context} = T, [A, B, C] = Members} =
        cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    [Erased, Stopped, Kept] = Lost = fill(T, [3], 3),
    ?awaitMatch(false, lists:member(0, [stored(T, A, M, Id) || M <- Members, Id <- Lost])),
    lose_entries(T, Members),
    accept_loss(T, A),
    [Removed, Stays] = create(T, [3], [4, 5], ct_counter:spec()),
    evicted(T, Members),
    ?awaitMatch(false, lists:member(0, [stored(T, A, C, Id) || Id <- [Removed, Stays]])),
    %% Until it has searched again, it would report what is erased without it.
    ok = ct_fleet:await_log(Context, C, "event=states_searched final=true"),
    grow_log(T),
    kill(T, C),
    settled(T, [A, B]),
    {1, _, _} = cli(T, A, ["sandbox", "erase", binary_to_list(Erased)]),
    #{<<"adopted">> := 1} =
        json(T, A, ["recover", "evicted", "--adopt", "--sandbox", binary_to_list(Stopped)]),
    _ = each(T, fun(Id) -> ok = retry(fun() -> quorate:stop_sandbox(Id) end) end,
             [Stopped, Removed]),
    %% A later eviction follows their tombstones, after which no snapshot lists the removals.
    _ = create(T, [3], [6], ct_counter:spec()),
    evicted(T, [A, B]),
    grow_log(T),
    start(T, C),
    ok = ct_fleet:await_log(Context, C, "event=snapshot_installed"),
    ?awaitMatch([0], lists:usort([stored(T, A, M, Id) || M <- Members,
                                                         Id <- [Erased, Stopped, Removed]])),
    ?assert(deletions(C, verified_removed) + deletions(C, swept) >= 3),
    ?assertNot(lists:member(0, [stored(T, A, C, Id) || Id <- [Kept, Stays]])),
    ?assertEqual([Kept], listed(T, C)).

%% The cluster never evicts. The member's first start has no snapshot, and so knows neither id.
a_snapshot_hides_no_deletion(Config) ->
    {#{context := Context} = T, [A, B, C] = Members} =
        cluster(Config, 3, ["--snapshot-log-size", "1MiB", "--evict=false"]),
    [Erased, Reused, Stays] = Ids = [<<"erased">>, <<"reused">>, <<"stays">>],
    [{ok, _} = ask(T, A, {state_replicator, replicate_state}, [Id, secret]) || Id <- Ids],
    ?awaitMatch(false, lists:member(0, [stored(T, A, M, Id) || M <- Members, Id <- Ids])),
    kill(T, C),
    settled(T, [A, B]),
    [ok = retry(fun() -> ask(T, A, {quorate, stop_sandbox}, [Id]) end) || Id <- [Erased, Reused]],
    {ok, _} = create_counter(T, A, Reused),
    grow_log(T),
    start(T, C),
    ok = ct_fleet:await_log(Context, C, "event=snapshot_installed"),
    ?awaitMatch([0, 0], [stored(T, A, C, Id) || Id <- [Erased, Reused]]),
    ?assertMatch(#{<<"unconfirmed_members">> := []}, json(T, A, ["sandbox", "erase", "erased"])),
    ?assertNotEqual(0, stored(T, A, C, Stays)).

%% The id is used again by a lock, which has no state that could replace the deleted one.
an_evicted_successor_hides_no_deletion(Config) ->
    {#{context := Context} = T, [A, B, C] = Members} =
        cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    [Id] = fill(T, [3], 1),
    evicted(T, Members),
    Old = stored(T, A, A, Id),
    ?awaitMatch(Old, stored(T, A, C, Id)),
    kill(T, C),
    settled(T, [A, B]),
    ok = retry(fun() -> ask(T, A, {quorate, stop_sandbox}, [Id]) end),
    {ok, #{epoch := Epoch}} = retry(fun() -> ask(T, A, {quorum_manager, acquire_lock}, [Id]) end),
    ok = ask(T, A, {quorum_manager, release_lock}, [Id, Epoch]),
    evicted(T, [A, B]),
    grow_log(T),
    start(T, C),
    ok = ct_fleet:await_log(Context, C, "event=snapshot_installed"),
    ?awaitMatch(false, stored(T, A, C, Id) =:= Old).

%% Helpers

cluster(Config, Size, Args) ->
    {#{worker := Worker} = T, Members, _} = ct_evicting:cluster(Config, Size, Args),
    ok = quorate_ct:load(Worker, [?MODULE, ct_server]),
    {T, Members}.

restart(T, Members, Fun) ->
    restart(T, Members, Members, Fun).

%% Returns the result of `Fun', which runs while the members are down.
restart(T, Members, All, Fun) ->
    [kill(T, Member) || Member <- Members],
    Result = Fun(),
    [start(T, Member) || Member <- Members],
    settled(T, All),
    Result.

read_file(#{dir := Dir}, Name) ->
    {ok, Bytes} = file:read_file(filename:join(Dir, Name)),
    Bytes.

swap_file(#{dir := Dir} = Member, Name, Bytes) ->
    Former = read_file(Member, Name),
    ok = file:write_file(filename:join(Dir, Name), Bytes),
    Former.

lose_entries(T, Members) ->
    evicted(T, Members),
    [?awaitMatch(#{sandboxes := Count, entries := Count}, status(T, M)) || M <- Members],
    restart(T, Members, fun() ->
        [ok = file:delete(filename:join(Dir, Name)) || Dir <- dirs(Members), Name <- ?ENTRY_FILES]
    end).

accept_loss(T, Member) ->
    ?awaitMatch(true, has_finding(T, Member, evicted_lost)),
    ?awaitMatch(#{<<"lost_buckets">> := 0, <<"unchecked_buckets">> := 0},
                begin timer:sleep(300), json(T, Member, ["recover", "evicted"]) end),
    ?awaitMatch(false, has_finding(T, Member, evicted_lost)).

%% By several times the size after which the members take a snapshot.
grow_log(T) ->
    Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
    _ = each(T, fun(N) ->
        {ok, _} = retry(fun() -> quorate:ensure_sandbox(<<"big", N>>, Big) end),
        retry(fun() -> quorate:stop_sandbox(<<"big", N>>) end)
    end, lists:seq(1, 80)).

json(T, Member, Words) ->
    {0, Json, _} = cli(T, Member, Words ++ ["-o", "json"]),
    ct_json:decode(Json).

listed(T, Member) ->
    #{<<"states_without_entry">> := Rows} = json(T, Member, ["recover", "evicted", "--list"]),
    [Id || #{<<"id">> := Id} <- Rows].

create_counter(T, Member, Id) ->
    Args = [Id, ct_counter:spec(), #{checkpoint => #{interval => 3600000}}],
    retry(fun() -> ask(T, Member, {quorate, ensure_sandbox}, Args) end).

backup(#{context := #{work := Work}} = T, Member) ->
    Repository = filename:join(Work, integer_to_list(erlang:unique_integer([positive]))),
    cli(T, Member, ["backup", "create", Repository, "-o", "json"]).

backed_up(T, Member) ->
    {0, Json, _} = backup(T, Member),
    map_get(<<"sandboxes">>, ct_json:decode(Json)).

%% The epoch of the state on a member's disk, or 0.
stored(T, Asked, #{node := Node}, Id) ->
    {ok, Epoch} = retry(fun() ->
        ask(T, Asked, {backup_manager, stored}, [#{node => atom_to_binary(Node), id => Id}])
    end),
    Epoch.

deletions(Member, Reason) ->
    metric(Member, lists:concat(["quorate_state_deletions_total\\{reason=\"", Reason, "\"\\}"])).
