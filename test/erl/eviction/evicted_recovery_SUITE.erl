%% SPDX-License-Identifier: Apache-2.0
%% A recovery keeps every evicted state that a survivor has, and neither loads nor wakes the
%% sandboxes that have nothing to do.
-module(evicted_recovery_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_evicting, [ask/4, cli/3, cluster/3, complete/2, create/4, dirs/1, each/3, evicted/2,
                      fill/3, has_finding/3, kill/2, metric/2, on/2, read/2, recover/2, retry/1,
                      run/2, settled/2, start/2, status/2, stop/2, witnessed/3]).

-define(LATE, {timer, late, {in, 3600000}, fired}).

suite() -> [{timetrap, {minutes, 4}}].

all() ->
    [entries_come_from_the_log, a_full_holder_pauses_evictions, old_volumes_are_no_majority,
     sets_move_from_their_survivors, only_waiting_work_wakes, missing_replicas_are_reported,
     former_voters_have_copies, a_standby_has_copies, states_without_any_copy_are_lost].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

%% The survivor has all states, but could store no entry. Its log reaches back to its snapshot.
entries_come_from_the_log(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, ["--snapshot-log-size", "1MiB"]),
    Obstacle = obstruct(C),
    Old = fill(T, [3], 5),
    evicted(T, Members),
    take_snapshot(T, C),
    [Removed | New] = create(T, [3], lists:seq(6, 15), ct_counter:spec()),
    evicted(T, Members),
    ok = on(T, fun() -> quorate:stop_sandbox(Removed) end),
    evicted(T, Members),
    [?awaitMatch({ok, 1, _}, ask(T, C, {state_replicator, get_state}, [Id])) || Id <- Old ++ New],
    witnessed(T, A, Members),
    [kill(T, M) || M <- [C, A, B]],
    ok = file:del_dir(Obstacle),
    {0, Text, _} = run(T, ["recover", "plan" | dirs([C])]),
    [?assertMatch({_, _}, binary:match(Text, Id)) || Id <- Old],
    {Next, Plan} = recover(T, [C]),
    ?assertMatch(#{<<"maybe_older">> := 9, <<"lost">> := 0, <<"without_entry">> := 5}, Plan),
    ?assertEqual(Old, map_get(<<"without_entry_ids">>, Plan)),
    ?assertEqual([1], lists:usort(read(Next, New))),
    ?assertEqual([state_lost], lists:usort(read(Next, Old))),
    ?assertEqual([not_found], read(Next, [Removed])).

a_full_holder_pauses_evictions(Config) ->
    {#{context := Context} = T, [A, B, #{args := Args} = Large], _} = cluster(Config, 3, []),
    stop(T, Large),
    C = start(T, Large#{args := ["--state-map-size", "16MiB" | Args]}),
    settled(T, [A, B, C]),
    Spec = ct_counter:spec(#{padding => binary:copy(<<0>>, 60000)}),
    Ids = create(T, [3], lists:seq(1, 320), Spec),
    ok = ct_fleet:await_log(Context, C, "event=evicted_copy_failed cause=no_space"),
    [Id] = create(T, [3], [0], ct_counter:spec()),
    ?awaitMatch(true, lists:any(fun(M) -> has_finding(T, M, eviction_stalled) end, [A, B, C])),
    ?assertMatch(#{sandboxes := 321, sandboxes_evicted := N} when N < 321, status(T, A)),
    _ = each(T, fun(Big) -> ok = quorate:stop_sandbox(Big) end, Ids),
    evicted(T, [A, B, C]),
    ?assertEqual([1], read(T, [Id])).

%% Three volumes are restored from snapshots. Two of them are from before some deletions.
old_volumes_are_no_majority(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, []),
    {Removed, Kept} = lists:split(5, fill(T, [3], 10)),
    evicted(T, Members),
    [?awaitMatch(#{entries := 10}, status(T, M)) || M <- Members],
    [stop(T, M) || M <- Members],
    {78, _, _} = run(T, ["recover", "plan" | dirs(Members)]),
    ["" = os:cmd(["cp -a ", Dir, " ", Dir, ".old"]) || Dir <- dirs([A, B])],
    [start(T, M) || M <- Members],
    settled(T, Members),
    _ = each(T, fun(Id) -> ok = retry(fun() -> quorate:stop_sandbox(Id) end) end, Removed),
    [?awaitMatch(#{entries := 5}, status(T, M)) || M <- Members],
    [kill(T, M) || M <- Members],
    [begin ok = file:del_dir_r(Dir), ok = file:rename(Dir ++ ".old", Dir) end
     || Dir <- dirs([A, B])],
    ?assertMatch({0, _, _}, run(T, ["recover", "plan" | dirs([C])])),
    {Next, Plan} = recover(T, [C, A, B]),
    ?assertMatch(#{<<"sandboxes">> := 5, <<"lost">> := 0, <<"without_entry">> := 0}, Plan),
    ?assertEqual([1], lists:usort(read(Next, Kept))),
    ?assertEqual([not_found], lists:usort(read(Next, Removed))).

%% The voters stop in turn, so the last one is the only replica. Then its disk is lost.
former_voters_have_copies(Config) ->
    {T, [A, B, C] = Members, _} = cluster(Config, 3, ["--voters", "3"]),
    Old = fill(T, [3], 5),
    evicted(T, Members),
    stop(T, C),
    settled(T, [A, B]),
    New = create(T, [3], [6], ct_counter:spec()),
    evicted(T, [A, B]),
    wake(T, hd(Old)),
    [stop(T, M) || M <- [B, A]],
    recovers_copies(T, [B, C], Old ++ New).

a_standby_has_copies(Config) ->
    {#{context := Context} = T, [A | _] = Members, _} = cluster(Config, 3, ["--voters", "3"]),
    Ids = fill(T, [3], 1100), % more than a page of the recovery
    evicted(T, Members),
    wake(T, hd(Ids)),
    Standby = ct_fleet:joiner(Context, "standby", A, []),
    ?awaitMatch({0, _, _}, cli(T, Standby, ["probe", "ready"])),
    [kill(T, M) || M <- [Standby | Members]],
    recovers_copies(T, [Standby], Ids).

%% These sandboxes are in their first run, so the log doesn't know yet that they have states.
states_without_any_copy_are_lost(Config) ->
    {#{context := Context, worker := Worker} = T, [A | _] = Members, _} = cluster(Config, 3, []),
    Ids = each(T, fun(N) ->
        Id = integer_to_binary(N),
        {ok, _} = quorate:ensure_sandbox(Id, ct_counter:spec(), #{rf => 1, timeout => 30000}),
        {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
        {ok, _} = quorate:replicate_state(Id, Epoch, 1),
        Id
    end, lists:seq(1, 30)),
    ?awaitMatch(#{sandboxes := 30}, status(T, A)),
    [kill(T, M) || M <- Members],
    ok = quorate_ct:kill_node(Context, Worker),
    {Next, #{<<"lost_ids">> := Lost}} = ct_evicting:recover(T, [A], ["--any-copy"]),
    ?assertEqual([state_lost], lists:usort(read(Next, Lost))),
    ?assertEqual([1], lists:usort(read(Next, Ids -- Lost))).

wake(T, Id) -> {ok, _} = on(T, fun() -> quorate:wake(Id, #{timeout => 30000}) end).

recovers_copies(#{context := Context, worker := Worker} = T, [First | _] = Survivors, Ids) ->
    ok = quorate_ct:kill_node(Context, Worker),
    Count = length(Ids),
    {0, Text, _} = run(T, ["recover", "plan" | dirs(Survivors)]),
    ?assertMatch({match, _}, re:run(Text, lists:concat(["lost +", Count, "\n.*--any-copy"]),
                                    [dotall])),
    {Next, Plan} = ct_evicting:recover(T, Survivors, ["--any-copy"]),
    ?assertMatch(#{<<"maybe_older">> := Count, <<"lost">> := 0}, Plan),
    ?assertEqual([2], lists:usort(each(Next, fun ct_evicting:count/1, Ids))),
    kill(Next, First),
    settled(Next, [start(Next, First)]),
    ?assertEqual([2], lists:usort(read(Next, Ids))),
    ?assertNot(has_finding(Next, First, evicted_lost)).

%% One survivor has missed the write that cancelled a timer. Only that server is loaded, and the
%% sandbox that is called.
sets_move_from_their_survivors(Config) ->
    {T, Members, _} = cluster(Config, 5, []),
    Ids = fill(T, [3, 4], 40),
    [put(T, Key, 1, [?LATE]) || Key <- lists:seq(1, 5)],
    evicted(T, Members),
    [Survivor | Lost] = replicas(T, ct_sleeper:id(1), Members),
    Left = Members -- Lost,
    [Called | _] = [Id || Id <- Ids, Lost -- replicas(T, Id, Members) =:= []],
    [?awaitMatch(#{entries := 45}, status(T, M)) || M <- Members],
    complete(T, Survivor),
    kill(T, Survivor),
    settled(T, Members -- [Survivor]),
    put(T, 1, 2, [{cancel, late}]),
    evicted(T, Members -- [Survivor]),
    [kill(T, M) || M <- Lost],
    start(T, Survivor),
    settled(T, Left),
    evicted(T, Left),
    Loads = loads(Left),
    Call = erpc:send_request(node(), fun() ->
        on(T, fun() -> retry(fun() -> quorate:call(Called, get, 60000) end) end)
    end),
    ?awaitMatch(true, loads(Left) > Loads),
    {0, _, _} = cli(T, Survivor, ["recover", "states" | [atom_to_list(N) || #{node := N} <- Lost]]),
    ?assertEqual({ok, 1}, erpc:receive_response(Call)),
    ?awaitMatch(#{states_unreachable := 0, states_moving := 0}, status(T, Survivor)),
    ?awaitMatch(2, loads(Left) - Loads),
    ?awaitMatch({ok, [#{key := late}]}, timers(T, 1)),
    [{ok, _} = ct_cluster:remove_member(map_get(worker, T), Survivor, M) || M <- Lost],
    complete(T, Survivor),
    kill(T, Survivor),
    settled(T, Left -- [Survivor]),
    ?assertEqual([1], lists:usort(read(T, Ids))).

%% Of servers with and without timers, idle outboxes and a waiting message, only the last one wakes:
%% after a recovery, and after a restore.
only_waiting_work_wakes(Config) ->
    {#{context := #{work := Work} = Context} = T, [A | _] = Members, [D | _]} =
        cluster(Config, 3, []),
    Repository = filename:join(Work, "backups"),
    put(T, plain, 1, []),
    put(T, timer, 1, [?LATE]),
    put(T, sender, 1, [{send, ct_sleeper:server(receiver), 1}]),
    ?awaitMatch({ok, 1}, on(T, fun() -> quorate_server:peek(ct_sleeper:server(receiver)) end)),
    [?awaitMatch(true, is_idle(T, Key)) || Key <- [sender, receiver]],
    evicted(T, Members),
    _ = test_postgres:is_chosen() orelse ?awaitMatch(#{entries := 4}, status(T, A)),
    put(T, waiting, 1, [{send, ct_sleeper:server(refuser), refused}]),
    complete(T, A),
    {0, _, _} = cli(T, A, ["backup", "create", Repository]),
    ok = quorate_ct:kill_node(Context, map_get(worker, T)),
    [kill(T, M) || M <- Members],
    {Next, #{<<"cluster">> := Cluster}} = recover(T, [A]),
    check_wakes(Next, A),
    ok = quorate_ct:kill_node(Context, map_get(worker, Next)),
    kill(Next, A),
    Fresh = start(T, ct_evicting:with_http(D)),
    Restored = T#{worker := quorate_ct:worker(Context, "restored", [Fresh], #{})},
    settled(Restored, [Fresh]),
    Force = case test_postgres:is_chosen() of true -> ["--force"]; false -> [] end,
    {0, _, _} = cli(T, Fresh, ["backup", "restore", Repository, "--cluster", binary_to_list(Cluster)
                               | Force]),
    check_wakes(Restored, Fresh).

%% The new voter can store no entry, so the evicted states stay with one replica.
missing_replicas_are_reported(Config) ->
    {#{worker := Worker} = T, [A], [B | _]} = cluster(Config, 1, []),
    _ = fill(T, [3], 5),
    evicted(T, [A]),
    ct_evicting:join(T, B, A),
    Obstacle = obstruct(B),
    ?assertNot(has_finding(T, A, replicas_incomplete)),
    ?awaitMatch({ok, _}, ct_cluster:add_member(Worker, A, B)),
    ?awaitMatch(true, has_finding(T, A, replicas_incomplete)),
    ok = file:del_dir(Obstacle),
    complete(T, A),
    ?awaitMatch(false, has_finding(T, A, replicas_incomplete)).

%% Steps

obstruct(#{dir := Dir}) ->
    Path = filename:join(Dir, "entries.mdb.new"),
    ?awaitMatch(ok, file:make_dir(Path)),
    Path.

take_snapshot(T, #{dir := Dir}) ->
    Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
    true = quorate_ct:await(snapshot, fun() ->
        on(T, fun() ->
            {ok, _} = retry(fun() -> quorate:ensure_sandbox(<<"big">>, Big) end),
            retry(fun() -> quorate:stop_sandbox(<<"big">>) end)
        end),
        filelib:wildcard("*.snap", Dir) =/= []
    end).

put(#{worker := Worker} = T, Key, Value, Actions) ->
    ok = quorate_ct:load(Worker, [?MODULE]),
    on(T, fun() -> ct_sleeper:put(Key, Value, Actions) end).

replicas(T, Id, Members) ->
    {ok, Replicas} = on(T, fun() -> quorate:replicas(Id) end),
    [M || #{node := Node} = M <- Members, lists:member(Node, Replicas)].

%% Each member counts all loads since its start, also those that it replays.
loads(Members) -> metric(hd(Members), "quorate_sandbox_loads_total").

timers(T, Key) -> on(T, fun() -> quorate:timers(ct_sleeper:id(Key)) end).

is_idle(T, Key) ->
    {ok, {quorate_server, 1, #{outbox := #{work := Work, senders := Senders}}}, _} =
        on(T, fun() -> retry(fun() -> quorate:recover_state(ct_sleeper:id(Key)) end) end),
    Work =:= #{} andalso Senders =:= #{}.

%% The alarms are read before the sandboxes are evicted.
check_wakes(#{worker := Worker} = T, Member) ->
    ok = quorate_ct:load(Worker, [?MODULE, ct_evicting]),
    ?awaitMatch({ok, [#{status := held}]},
                on(T, fun() -> quorate_server:work(ct_sleeper:server(waiting)) end)),
    ?awaitMatch(true, lists:member(<<"waiting">>, on(T, fun ct_sleeper:woken/0))),
    ?awaitMatch(#{sandboxes := N, sandboxes_evicted := N}, status(T, Member)),
    ?assertEqual([<<"waiting">>], on(T, fun ct_sleeper:woken/0) -- [<<"refuser">>]),
    ?awaitMatch({ok, [#{key := late}]}, timers(T, timer)).
