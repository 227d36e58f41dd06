%% SPDX-License-Identifier: Apache-2.0
%% The states of locks outlast eviction, replaced members and `recover', and a loss is never silent.
-module(locks_losses_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_stored_locks, [acquire/2, acquire/3, ask/4, hold/4, locks/3, now_ms/0, put/3, read/2,
                          release/3, released/3, write/4]).
-import(ct_evicting, [cli/3, cluster/3, join/3, kill/2, settled/2, start/2, status/2, stop/2]).

-define(LONG_MS, 60000).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [only_unlocked_ids_are_evicted, all_members_are_replaced, a_recovery_outwaits_all_holders].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

only_unlocked_ids_are_evicted(Config) ->
    {#{context := Context} = T, [A | _] = Members, _} = cluster(Config, 3, []),
    At = at(T, A),
    Held = hold(At, <<"held">>, held, ?LONG_MS),
    Ephemeral = ct_stored_locks:ephemeral(At, <<"ephemeral">>),
    Last = released(At, <<"released">>, released),
    {ok, _} = put(At, <<"unowned">>, first),
    _ = released(At, <<"deleted">>, deleted),
    await_evicted(T, Members, 3),
    ?assertEqual({ok, released}, read(At, <<"released">>)),
    ?assertEqual({error, expired}, locks(At, renew_lock, [<<"released">>, Last])),
    ?assertEqual(ok, locks(At, await_unlock, [<<"released">>, Last])),
    ?assertEqual(ok, release(At, <<"released">>, Last)),
    [begin
         await_evicted(T, Members, 3),
         ?assertEqual(Expected, element(2, Call()))
     end || {Expected, Call} <- [{expired, fun() -> write(At, <<"released">>, Last, late) end},
                                 {{badarg, needs_epoch}, fun() -> put(At, <<"released">>, x) end}]],
    ?assertMatch({ok, _}, put(At, <<"unowned">>, second)),
    await_evicted(T, Members, 3),
    ok = ask(At, quorate, stop_sandbox, [<<"deleted">>]),
    await_evicted(T, Members, 2),
    [stop(T, M) || M <- Members],
    [start(T, M) || M <- Members],
    settled(T, Members),
    ?assertEqual(ok, locks(At, renew_lock, [<<"held">>, Held])),
    ?assertEqual(ok, locks(At, renew_lock, [<<"ephemeral">>, Ephemeral])),
    ok = release(At, <<"ephemeral">>, Ephemeral),
    ct_stored_locks:await_no_record(At, <<"ephemeral">>),
    ?assertMatch(#{state := released, epoch := Next} when Next > Last, acquire(At, <<"released">>)),
    ?assertMatch(#{state := second, ephemeral := false},
                 acquire(At, <<"unowned">>, #{ephemeral => true})),
    ?assertEqual(error, maps:find(state, acquire(At, <<"deleted">>))),
    ct_stored_locks:assert_verified(Context, Members).

%% The holder keeps its lock, and writes after each replacement.
all_members_are_replaced(Config) ->
    {T, [A | _] = Old, [D | _] = New} = cluster(Config, 3, ["--voters", "3"]),
    Held = hold(at(T, A), <<"held">>, first, ?LONG_MS),
    _ = released(at(T, A), <<"released">>, released),
    {ok, _} = put(at(T, A), <<"unowned">>, unowned),
    #{epoch := Single} = acquire(at(T, A), <<"single">>, #{rf => 1, ttl => ?LONG_MS}),
    {ok, _} = write(at(T, A), <<"single">>, Single, single),
    ok = release(at(T, A), <<"single">>, Single),
    await_evicted(T, Old, 3),
    [begin
         join(T, Standby, Voter),
         ?awaitMatch({0, _, _}, cli(T, Standby, ["probe", "ready"])),
         stop(T, Voter),
         ok = file:del_dir_r(Dir),
         ?awaitMatch(ok, locks(at(T, Standby), renew_lock, [<<"held">>, Held])),
         ?assertMatch({ok, _}, write(at(T, Standby), <<"held">>, Held, Dir))
     end || {#{dir := Dir} = Voter, Standby} <- lists:zip(Old, New)],
    ct_evicting:complete(T, D),
    [kill(T, M) || M <- New],
    [join(T, M, A) || M <- New],
    settled(T, New),
    ok = release(at(T, D), <<"held">>, Held),
    ?assertEqual([map_get(dir, lists:last(Old)), released, unowned, single],
                 [map_get(state, acquire(at(T, D), Id))
                  || Id <- [<<"held">>, <<"released">>, <<"unowned">>, <<"single">>]]).

%% The survivor has missed the last acquisition. It has lost the entry of one evicted id, and was
%% no replica of another id.
a_recovery_outwaits_all_holders(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    At = at(T, C),
    Obstacle = filename:join(map_get(dir, C), "entries.mdb.new"),
    ?awaitMatch(ok, file:make_dir(Obstacle)),
    _ = released(At, <<"no entry">>, found),
    await_evicted(T, Members, 1),
    take_snapshot(T, C),
    _ = released(At, <<"missed">>, kept),
    {ok, _} = put(At, <<"unowned">>, kept),
    Held = hold(At, <<"held">>, kept, ?LONG_MS),
    Ephemeral = ct_stored_locks:ephemeral(At, <<"ephemeral">>),
    Lost = only_elsewhere(At, C, 1),
    [?awaitMatch({ok, _, _}, ask(At, state_replicator, get_state, [Id]))
     || Id <- [<<"no entry">>, <<"missed">>, <<"unowned">>, <<"held">>]],
    await_evicted(T, Members, 3),
    ct_evicting:witnessed(T, A, Members),
    kill(T, C),
    #{epoch := Missed} = acquire(at(T, A), <<"missed">>),
    MissedEphemeral = ct_stored_locks:ephemeral(at(T, A), <<"missed ephemeral">>),
    [kill(T, M) || M <- [A, B]],
    ok = file:del_dir(Obstacle),
    Began = now_ms(),
    {Next, _} = ct_evicting:recover(T, [C]),
    ?assertEqual({error, expired}, locks(At, renew_lock, [<<"held">>, Held])),
    {error, {recovering, Why}} = locks(At, acquire_lock, [<<"missed">>]),
    ?assertMatch({_, _}, binary:match(Why, <<"quorate recover">>)),
    ?assertEqual({error, {recovering, Why}}, put(At, <<"unowned">>, early)),
    ?assertEqual({error, expired}, locks(At, renew_lock, [<<"ephemeral">>, Ephemeral])),
    ?assertEqual({error, {recovering, Why}},
                 locks(At, acquire_lock, [<<"missed ephemeral">>, #{ephemeral => true}])),
    %% Sandboxes don't wait, and the wait outlasts a snapshot and a restart.
    take_snapshot(Next, C),
    stop(Next, C),
    start(Next, C),
    settled(Next, [C]),
    ?assertEqual({ok, kept}, read(At, <<"held">>)),
    {ok, #{epoch := Epoch, state := kept}} = quorate_ct:await(granted, fun() ->
        case locks(At, acquire_lock, [<<"missed">>]) of
            {error, {recovering, _}} -> timer:sleep(500), false;
            Answer -> {true, Answer}
        end
    end, 2 * ?LONG_MS),
    ?assert(now_ms() - Began >= ?LONG_MS),
    ?assert(Epoch > Missed),
    ct_stored_locks:await_no_record(At, <<"ephemeral">>),
    ?assert(ct_stored_locks:ephemeral(At, <<"missed ephemeral">>) > MissedEphemeral),
    ?assertMatch({ok, #{state := kept}}, locks(At, acquire_lock, [<<"held">>])),
    ?assertMatch({ok, _}, put(At, <<"unowned">>, new)),
    [?assertEqual({Id, {error, state_lost}, {error, state_lost}},
                  {Id, locks(At, acquire_lock, [Id]), read(At, Id)})
     || Id <- [Lost, <<"no entry">>]],
    _ = ask(At, quorate, retry_sandbox, [Lost]),
    ?assertEqual(error, maps:find(state, acquire(At, Lost))),
    %% Nothing says whose state this was, so only an acquisition may take it.
    ?assertMatch({0, _, _}, cli(Next, C, ["recover", "evicted", "--adopt"])),
    ?assertEqual({error, {badarg, needs_epoch}}, put(At, <<"no entry">>, other)),
    ?assertMatch({ok, #{state := found, ephemeral := false}},
                 locks(At, acquire_lock, [<<"no entry">>, #{ephemeral => true}])).

%% Internals

at(#{worker := Worker}, Member) -> ct_stored_locks:at(Worker, Member).

await_evicted(T, Members, Count) ->
    [?awaitMatch(#{locks_evicted := Count}, status(T, M)) || M <- Members].

%% Returns a held lock whose only replica is on another member.
only_elsewhere(At, Member, N) ->
    Id = <<"single ", (integer_to_binary(N))/binary>>,
    #{epoch := Epoch} = acquire(At, Id, #{rf => 1, ttl => ?LONG_MS}),
    {ok, _} = write(At, Id, Epoch, gone),
    case ask(At, state_replicator, get_state, [Id]) of
        {error, not_found} -> Id;
        {ok, gone, _} -> only_elsewhere(At, Member, N + 1)
    end.

take_snapshot(T, Member) ->
    Index = fun() -> map_get(index, map_get(snapshot, status(T, Member))) end,
    Before = Index(),
    Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
    true = quorate_ct:await(snapshot, fun() ->
        ok = ct_evicting:on(T, fun() ->
            {ok, _} = ct_evicting:retry(fun() -> quorate:ensure_sandbox(big, Big) end),
            quorate:stop_sandbox(big)
        end),
        Index() > Before
    end).
