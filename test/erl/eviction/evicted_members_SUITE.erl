%% SPDX-License-Identifier: Apache-2.0
%% Evicted sandboxes outlast members that are away, replaced, damaged or lost, and a loss is never
%% silent. QUORATE_EVICTED_KEYS: their number (60).
-module(evicted_members_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [add/3, ask/4, cli/3, cluster/3, complete/2, create/4, dirs/1, each/3,
                      evicted/2, fill/3, has_finding/3, join/3, kill/2, metric/2, on/2, read/2,
                      recover/2, retry/1, run/2, settled/2, sleep/1, start/2, status/2, stop/2,
                      with_http/1, witnessed/3]).

-define(WAIT_MS, 90000).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [voters_are_replaced, one_member_becomes_another, a_member_catches_up, damage_is_repaired,
     a_damaged_only_copy_is_reported, recovery_merges_directories, recovery_shows_a_loss,
     an_old_file_shows_a_loss, survivors_are_accepted, a_full_store_stops_evictions,
     a_standby_forgets, all_holders_are_lost, an_erasure_reaches_all_members,
     a_small_member_joins].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

%% The last voter leaves while sandboxes are woken. The other two move them without a load.
voters_are_replaced(Config) ->
    {T, [A, B, C], [D, E, F] = New} = cluster(Config, 3, ["--voters", "3"]),
    Ids = fill(T, [1, 2, 3]),
    evicted(T, [A, B, C]),
    Replace = fun(Voter, Standby) ->
        join(T, Standby, Voter),
        ready(T, Standby),
        stop(T, Voter),
        ok = file:del_dir_r(map_get(dir, Voter))
    end,
    Replace(A, D),
    Replace(B, E),
    ?assertEqual(0, metric(C, "quorate_sandbox_loads_total")),
    ?assertEqual(length(Ids), map_get(states_copied, status(T, E))),
    Waker = on(T, fun() -> spawn(fun() -> wake_in_turn(Ids, #{}) end) end),
    Replace(C, F),
    Counts = on(T, fun() -> Waker ! {stop, self()}, receive {Waker, Found} -> Found end end),
    complete(T, F),
    [kill(T, M) || M <- New],
    [join(T, M, A) || M <- New],
    settled(T, New),
    ?assertEqual([maps:get(Id, Counts, 1) || Id <- Ids], read(T, Ids)).

%% The leader has the defaults. The setting of the small member is the least that it asks for.
a_small_member_joins(Config) ->
    case test_cgroup:new("member", 200 bsl 20) of
        {ok, Group} ->
            try a_small_member_joins(?config(context, Config), Group)
            after test_cgroup:delete(Group)
            end;
        {error, Reason} ->
            {skip, lists:concat(["no memory group can be made here: ", Reason])}
    end.

a_small_member_joins(Context, Group) ->
    [First, Second] = lists:zip(["a", "b"], quorate_ct:free_ports(2)),
    A = quorate_ct:start_member(Context, quorate_ct:member(Context, "a", [First], [])),
    B = (quorate_ct:member(Context, "b", [Second], []))#{args := ["--sleeping-max", "5"]},
    Worker = quorate_ct:worker(Context, "w", [A, B], #{}),
    ok = quorate_ct:load(Worker, [ct_evicting]),
    T = #{context => Context, worker => Worker},
    settled(T, [A]),
    Ids = ct_evicting:fill(T, [1], 20),
    add(T, B, A),
    test_cgroup:enter(Group, quorate_ct:os_pid(Context, "b")),
    ?awaitMatch(#{memory_limit_bytes := 200 bsl 20, snapshot_log_size := 6 bsl 20}, status(T, B)),
    ?assertMatch(#{sleeping_max := 50000, sandboxes_evicted := 0}, status(T, A)),
    ok = test_cgroup:limit(Group, 31 bsl 20),
    ?awaitMatch(#{sleeping_max := 5, sandboxes_evicted := 15}, status(T, A)),
    ?awaitMatch(#{notes := [#{name := memory_short}]},
                ask(T, A, {health_checker, perform_health_check}, [])),
    quorate_ct:says(quorate_ct:log_of(Context, B), "memory_short", ["limit_mib=31"]),
    ?assertEqual([1 || _ <- Ids], read(T, Ids)),
    ok = test_cgroup:limit(Group, 1024 bsl 20),
    ?awaitMatch(#{sleeping_max := 50000}, status(T, A)).

%% A sandbox that woke without a write has a promise above its version.
one_member_becomes_another(Config) ->
    {#{worker := Worker} = T, [A], [B | _]} = cluster(Config, 1, []),
    Ids = fill(T, [1, 3]),
    evicted(T, [A]),
    _ = each(T, fun(Id) -> {ok, 1} = quorate:call(Id, get, 30000), sleep(Id) end, Ids),
    evicted(T, [A]),
    add(T, B, A),
    {ok, _} = ct_cluster:remove_member(Worker, B, A),
    kill(T, A),
    complete(T, B),
    ?assertEqual([1], lists:usort(read(T, Ids))),
    ?assertEqual([2], lists:usort(each(T, fun ct_evicting:count/1, Ids))).

%% Afterwards its directory alone has everything, and nothing of the removed sandboxes.
a_member_catches_up(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, []),
    {Removed, Ids} = lists:split(10, fill(T, [3])),
    evicted(T, Members),
    kill(T, C),
    settled(T, [A, B]),
    _ = each(T, fun ct_evicting:count/1, Ids),
    _ = each(T, fun(Id) -> ok = quorate:stop_sandbox(Id) end, Removed),
    evicted(T, [A, B]),
    Count = length(Ids),
    ?awaitMatch(10, map_get(entries, status(T, A)) - Count),
    start(T, C),
    complete(T, C),
    ?assertEqual(Count, metric(C, "quorate_states_repaired_total")),
    [?awaitMatch(#{entries := Count}, status(T, M)) || M <- Members],
    [stop(T, M) || M <- Members],
    {_, Json, _} = run(T, ["verify", "-o", "json" | dirs(Members)]),
    ?assertMatch(#{<<"kept">> := Count}, ct_json:decode(Json)),
    {Next, _} = recover(T, [C]),
    ?assertEqual([2], lists:usort(read(Next, Ids))),
    ?assertEqual([not_found], lists:usort(read(Next, Removed))).

damage_is_repaired(Config) ->
    {T, [A, _, C] = Members, _} = cluster(Config, 3, []),
    [Id | _] = Ids = fill(T, [3], 5),
    evicted(T, Members),
    ?awaitMatch(#{entries := 5}, status(T, C)),
    complete(T, C),
    stop(T, C),
    File = filename:join(map_get(dir, C), "entries.mdb"),
    ok = file:rename(File, File ++ ".away"),
    {65, _, Error} = run(T, ["recover", "plan" | dirs([C])]),
    ?assertMatch({_, _}, binary:match(Error, <<"entries.mdb is missing">>)),
    ok = file:rename(File ++ ".away", File),
    damage(C, "entries.mdb", <<"ct_counter">>),
    damage(C, "state.mdb", <<Id/binary, 0, 1, 3>>),
    settled(T, Members -- [C]),
    start(T, C),
    settled(T, Members),
    ?awaitMatch(true, metric(C, "quorate_entries_repaired_total") >= 4),
    ?awaitMatch(true, metric(C, "quorate_sandbox_loads_total") >= 1),
    ?awaitMatch({ok, 1, _}, ask(T, C, {state_replicator, get_state}, [Id])),
    %% That read needs only A and B. The damaged record is replaced by a move.
    ?awaitMatch(true, lists:sum([metric(M, "quorate_states_moved_total") || M <- Members]) >= 1),
    ?awaitMatch(false, has_finding(T, C, entries_damaged)),
    kill(T, A),
    ?assertEqual([1], lists:usort(read(T, Ids))).

a_damaged_only_copy_is_reported(Config) ->
    {T, [A], _} = cluster(Config, 1, []),
    [Id | Ids] = fill(T, [1], 5),
    evicted(T, [A]),
    stop(T, A),
    damage(A, "entries.mdb", <<(byte_size(Id)):32, Id/binary>>),
    start(T, A),
    settled(T, [A]),
    is_lost_until_accepted(T, A, [Id], Ids, ["--delete-states"]).

%% The first directory has the newest log, but neither the newest entries nor their states.
recovery_merges_directories(Config) ->
    {T, [A, B | _], Old, New} = with_an_old_store(Config, 5),
    {Next, Plan} = recover(T, [A, B]),
    ?assertMatch(#{<<"sandboxes">> := 20, <<"maybe_older">> := 20}, Plan),
    ?assertEqual([1], lists:usort(read(Next, Old ++ New))),
    ?assertEqual([2], lists:usort(each(Next, fun ct_evicting:count/1, Old ++ New))).

recovery_shows_a_loss(Config) ->
    {T, [A | _], Old, New} = with_an_old_store(Config, 3),
    {Next, Plan} = recover(T, [A]),
    ?assertMatch(#{<<"sandboxes">> := 20, <<"lost">> := 10}, Plan),
    is_lost_until_accepted(Next, A, New, Old).

an_old_file_shows_a_loss(Config) ->
    {T, [A], Old, New} = with_an_old_store(Config, 1),
    start(T, A),
    settled(T, [A]),
    is_lost_until_accepted(T, A, New, Old).

survivors_are_accepted(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, []),
    Ids = fill(T, [2], 20),
    evicted(T, Members),
    kill(T, C),
    settled(T, [A, B]),
    ?awaitMatch(true, has_finding(T, A, evicted_unreachable)),
    {0, _, _} = cli(T, A, ["recover", "states", atom_to_list(map_get(node, C))]),
    ?awaitMatch(#{states_unreachable := 0, states_moving := 0}, status(T, A)),
    {ok, _} = ct_cluster:remove_member(map_get(worker, T), A, C),
    complete(T, A),
    ?assertEqual([1], lists:usort(read(T, Ids))).

a_full_store_stops_evictions(Config) ->
    {T, [A], _} = cluster(Config, 1, ["--state-map-size", "16MiB"]),
    Spec = ct_counter:spec(#{padding => binary:copy(<<0>>, 60000)}),
    Ids = create(T, [3], lists:seq(1, 320), Spec),
    ?awaitMatch(true, has_finding(T, A, entries_failing)),
    ?awaitMatch(true, has_finding(T, A, states_full)),
    ?assertMatch(#{sandboxes := 320, sandboxes_evicted := N} when N < 320, status(T, A)),
    _ = each(T, fun(Id) -> ok = quorate:stop_sandbox(Id) end, lists:sublist(Ids, 100)),
    evicted(T, [A]),
    ?assertEqual([1], lists:usort(read(T, lists:nthtail(300, Ids)))).

%% It has missed tombstones that are gone. As a voter it drops the copies that it doesn't need.
a_standby_forgets(Config) ->
    {T, [A, B, _] = Members, [Next | _]} =
        cluster(Config, 3, ["--voters", "3", "--replace-after-ms", "600000"]),
    D = with_http(Next),
    {Removed, Ids} = lists:split(5, fill(T, [1], 25)),
    evicted(T, Members),
    State = rand:bytes(100000),
    _ = each(T, fun(Id) ->
        {ok, #{epoch := Epoch}} = retry(fun() -> quorate:sandbox(Id) end),
        {ok, _} = retry(fun() -> quorate:replicate_state(Id, Epoch, State) end)
    end, Ids),
    evicted(T, Members),
    join(T, D, B),
    ready(T, D),
    kill(T, D),
    _ = each(T, fun(Id) -> ok = quorate:stop_sandbox(Id) end, Removed),
    [?awaitMatch(#{entries := 20}, status(T, M)) || M <- Members],
    join(T, D, B),
    ready(T, D),
    ?awaitMatch(#{entries := 20}, status(T, D)),
    ?awaitMatch(true, metric(D, "quorate_states_used_bytes") > 2000000),
    stop(T, A),
    ?awaitMatch(true, metric(D, "quorate_states_used_bytes") < 1700000),
    ?assertEqual([not_found], lists:usort(read(T, Removed))),
    ?assert([State] =:= lists:usort(read(T, Ids))).

%% The new voters can't create their files, so the first member stays the only holder.
all_holders_are_lost(Config) ->
    {#{context := Context, worker := Worker} = T, [A], [B, C | _]} = cluster(Config, 1, []),
    Ids = fill(T, [3], 5),
    evicted(T, [A]),
    Obstacles = [filename:join(Dir, "entries.mdb.new") || Dir <- dirs([B, C])],
    [join(T, M, A) || M <- [B, C]],
    [?awaitMatch(ok, file:make_dir(Path)) || Path <- Obstacles],
    [?awaitMatch({ok, _}, ct_cluster:add_member(Worker, A, M)) || M <- [B, C]],
    ok = ct_fleet:await_log(Context, B, "event=evicted_copy_failed cause=io"),
    settled(T, [A, B, C]),
    %% Only a state with one replica is evicted to one holder.
    Kept = create(T, [3], [6], ct_counter:spec()),
    ?awaitMatch(#{sandboxes_sleeping := 6}, status(T, A)),
    Single = create(T, [1], [7], ct_counter:spec()),
    ?awaitMatch(true, map_get(sandboxes_evicted, status(T, A)) >= 6),
    kill(T, A),
    settled(T, [B, C]),
    [ok = file:del_dir(Path) || Path <- Obstacles],
    ?awaitMatch({error, no_quorum}, ask(T, B, {quorate, sandbox}, [hd(Ids), #{timeout => 1000}])),
    {0, _, _} = cli(T, B, ["recover", "states", atom_to_list(map_get(node, A))]),
    %% As standbys, the new voters have copied the states, which an acceptance alone would keep.
    is_lost_until_accepted(T, B, Ids ++ Single, Kept, ["--delete-states"]).

%% One member is down, and gets a snapshot in place of the removal.
an_erasure_reaches_all_members(Config) ->
    {#{context := Context} = T, [A, B, C] = Members, _} =
        cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    [Id | Kept] = fill(T, [3], 3),
    evicted(T, Members),
    Stored = fun(#{node := Node}) ->
        ask(T, A, {backup_manager, stored}, [#{node => atom_to_binary(Node), id => Id}])
    end,
    [?awaitMatch(#{entries := 3}, status(T, M)) || M <- Members],
    [?awaitMatch([_], [E || {ok, E} <- [Stored(M)], E > 0]) || M <- Members],
    kill(T, C),
    settled(T, [A, B]),
    {1, Json, _} = cli(T, A, ["sandbox", "erase", binary_to_list(Id), "-o", "json"]),
    #{<<"existed">> := true, <<"unconfirmed_members">> := Unconfirmed} = ct_json:decode(Json),
    ?assert(lists:member(atom_to_binary(map_get(node, C)), Unconfirmed)),
    _ = each(T, fun(N) ->
        Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
        {ok, _} = retry(fun() -> quorate:ensure_sandbox(<<"big", N>>, Big) end),
        retry(fun() -> quorate:stop_sandbox(<<"big", N>>) end)
    end, lists:seq(1, 80)),
    start(T, C),
    ok = ct_fleet:await_log(Context, C, "event=snapshot_installed"),
    [?awaitMatch({ok, 0}, Stored(M)) || M <- Members],
    %% This count includes tombstones.
    [?awaitMatch(#{entries := 2}, status(T, M)) || M <- Members],
    ?assertEqual([not_found, 1, 1], read(T, [Id | Kept])).

%% Shared steps

with_an_old_store(Config, Size) ->
    {T, [A | _] = Members, _} = cluster(Config, Size, []),
    Old = fill(T, [Size], 10),
    evicted(T, Members),
    ?awaitMatch(#{entries := 10}, status(T, A)),
    complete(T, A),
    stop(T, A),
    Files = [{File, element(2, file:read_file(File))}
             || Name <- ["entries.mdb", "state.mdb", "state.journal"],
                File <- [filename:join(map_get(dir, A), Name)]],
    start(T, A),
    settled(T, Members),
    New = create(T, [Size], lists:seq(11, 20), ct_counter:spec()),
    evicted(T, Members),
    [?awaitMatch(#{entries := 20}, status(T, M)) || M <- Members],
    complete(T, A),
    witnessed(T, lists:last(Members), Members),
    [kill(T, M) || M <- Members],
    [ok = file:write_file(File, Bytes) || {File, Bytes} <- Files],
    {T, Members, Old, New}.

is_lost_until_accepted(T, Member, Lost, Kept) ->
    is_lost_until_accepted(T, Member, Lost, Kept, []).

is_lost_until_accepted(T, Member, Lost, Kept, Flags) ->
    Create = fun() -> ask(T, Member, {quorate, create_sandbox}, [hd(Lost), ct_counter:spec()]) end,
    ?awaitMatch(true, has_finding(T, Member, evicted_lost)),
    ?assertEqual([state_lost], lists:usort(read(T, Lost))),
    ?assertEqual({error, state_lost}, Create()),
    ?assertEqual([1 || _ <- Kept], read(T, Kept)),
    {0, _, _} = cli(T, Member, ["recover", "evicted" | Flags]),
    ?awaitMatch([not_found], lists:usort(read(T, Lost))),
    ?awaitMatch(false, has_finding(T, Member, evicted_lost)),
    ?awaitMatch(0, map_get(sandboxes, status(T, Member)) - length(Kept)),
    ?awaitMatch({ok, _}, Create()).

%% Changes the last byte of each occurrence.
damage(#{dir := Dir}, Name, Pattern) ->
    File = filename:join(Dir, Name),
    {ok, Bytes} = file:read_file(File),
    Damaged = <<(binary:part(Pattern, 0, byte_size(Pattern) - 1))/binary, "?">>,
    {_, _} = binary:match(Bytes, Pattern),
    ok = file:write_file(File, binary:replace(Bytes, Pattern, Damaged, [global])).

%% Members

ready(T, Member) ->
    true = quorate_ct:await(ready, fun() ->
        timer:sleep(150),
        element(1, cli(T, Member, ["probe", "ready"])) =:= 0
    end, ?WAIT_MS).

%% Sandboxes

fill(T, Factors) ->
    fill(T, Factors, list_to_integer(os:getenv("QUORATE_EVICTED_KEYS", "60"))).

%% A write that fails during the change of a voter is repeated, and may count twice.
wake_in_turn([Id | Ids], Counts) ->
    {ok, {ok, Count}} = ?awaitMatch({ok, {ok, _}}, quorate:call(Id, add, 30000)),
    sleep(Id),
    Next = Counts#{Id => max(Count, maps:get(Id, Counts, 1) + 1)},
    receive {stop, From} -> From ! {self(), Next} after 20 -> wake_in_turn(Ids ++ [Id], Next) end.
