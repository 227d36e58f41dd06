%% SPDX-License-Identifier: Apache-2.0
%% Reads and recoveries load only the evicted sandboxes that they have to change.
-module(evicted_loads_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_evicting, [ask/4, cluster/3, evicted/2, fill/3, kill/2, on/2, read/2]).

-define(LATE, {timer, late, {in, 3600000}, b}).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [reads_load_nothing, only_the_leader_reads_the_entry, a_full_disk, a_recovery].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

%% With two replicas, both have each write.
reads_load_nothing(Config) ->
    {T, Members, _} = cluster(Config, 3, []),
    [Plain] = fill(T, [2], 1),
    Id = ct_reminder:id(1),
    on(load(T), fun() ->
        ct_reminder:configure(#{sleep_after => 100, history => true, rf => 2}),
        {ok, ok} = ct_reminder:add(1, a, [?LATE])
    end),
    evicted(T, Members),
    Before = loads(T, hd(Members)),
    on(T, fun() ->
        {ok, #{epoch := Epoch}} = quorate:sandbox(Plain),
        ?assertMatch({ok, 1, {Epoch, _}}, quorate:recover_state(Plain)),
        ?assertEqual({error, {badarg, no_history}}, quorate:state_history(Plain)),
        ?assertEqual({ok, [a]}, quorate_server:peek({ct_reminder, 1})),
        {ok, [#{version := Version} | _]} = quorate:state_history(Id),
        ?assertMatch({ok, _, _}, quorate:state_at(Id, Version)),
        ?assertMatch({ok, [#{key := late}]}, quorate:timers(Id)),
        ?assertMatch(#{timers := [_], versions := [_ | _]}, quorate_server_details:read(Id)),
        ?assertEqual({ok, []}, quorate_server:held_work(all))
    end),
    ?assertEqual([1, 1, case test_postgres:is_chosen() of true -> 1; false -> not_found end],
                 lists:sort([element(2, ask(T, M, {state_replicator, get_state}, [Plain]))
                             || M <- Members])),
    ?assertEqual(Before, loads(T, hd(Members))).

%% The caller asks its member for no entry, and the leader's `ensure_sandbox' wakes the server. A
%% request that may not create a server finds out first whether it exists.
only_the_leader_reads_the_entry(Config) ->
    {T, Members, _} = cluster(Config, 3, []),
    on(load(T), fun() ->
        ct_reminder:configure(#{sleep_after => 100}),
        [{ok, ok} = ct_reminder:add(Key, a, []) || Key <- [1, 2, 3]]
    end),
    evicted(T, Members),
    on(T, fun() ->
        Local = #{consistency => local, in_memory => true},
        ?assertEqual({error, not_in_memory}, quorate:sandbox(ct_reminder:id(1), Local)),
        Existing = #{create => false, timeout => 30000},
        ?assertEqual([a], ct_reminder:items(1)),
        ?assertEqual({ok, [a]}, quorate_server:call({ct_reminder, 2}, items, Existing)),
        ?assertEqual(ok, quorate_server:delete({ct_reminder, 3}, 30000)),
        ?assertEqual([], ct_reminder:items(3)),
        ?assertEqual({error, not_found}, quorate_server:call({ct_reminder, 4}, items, Existing)),
        ?assertEqual(ok, quorate_server:delete({ct_reminder, 4}, 30000)),
        ?assertEqual({error, not_found}, quorate:sandbox(ct_reminder:id(4)))
    end).

a_full_disk(Config) ->
    {#{context := Context, worker := Worker} = T, [A], _} = cluster(Config, 1, []),
    [Id] = fill(T, [1], 1),
    evicted(T, [A]),
    ct_full_disk:limit_log(A, Worker),
    ct_full_disk:await_event(Context, A, "log_full"),
    ?assertMatch({ok, 1, _}, ask(T, A, {state_replicator, get_state}, [Id])).

%% Not even the server with a timer is loaded. Another member then takes over all states.
a_recovery(Config) ->
    {T, [A | _] = Members, [D | _]} = cluster(Config, 3, []),
    [Woken | Ids] = fill(T, [3], 10),
    Id = ct_reminder:id(1),
    {ok, #{epoch := Epoch}} = on(load(T), fun() ->
        ct_reminder:configure(#{sleep_after => 100}),
        {ok, ok} = ct_reminder:add(1, a, [?LATE]),
        quorate:sandbox(Id)
    end),
    evicted(T, Members),
    _ = test_postgres:is_chosen()
        orelse ?awaitMatch(#{entries := 11}, ct_evicting:status(T, A)),
    ct_evicting:complete(T, A),
    [kill(T, M) || M <- Members],
    ok = quorate_ct:kill_node(map_get(context, T), map_get(worker, T)),
    {#{worker := Worker} = Next, _} = ct_evicting:recover(T, [A]),
    ct_evicting:add(Next, D, A),
    ct_evicting:complete(Next, A),
    ?assertEqual([1], lists:usort(read(Next, Ids))),
    ?assertMatch({ok, #{epoch := Epoch}}, ask(Next, A, {quorate, sandbox}, [Id])),
    ?assertEqual(0, loads(Next, A)),
    ?assertEqual(2, on(load(Next), fun() -> ct_evicting:count(Woken) end)),
    {ok, _} = ct_cluster:remove_member(Worker, D, A),
    kill(Next, A),
    [?awaitMatch({ok, 1, _}, ask(Next, D, {state_replicator, recover_state}, [I])) || I <- Ids].

load(#{worker := Worker} = T) ->
    ok = quorate_ct:load(Worker, [?MODULE]),
    T.

loads(T, Member) ->
    ?awaitMatch(#{consistency := linearizable}, ct_evicting:status(T, Member)),
    ct_evicting:metric(Member, "quorate_sandbox_loads_total").
