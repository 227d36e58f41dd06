%% SPDX-License-Identifier: Apache-2.0
%% Locks need cluster version 8. Members of 0.11.0 and a hold of the version keep them from being
%% created, and workers of 0.11.0 never meet them. Waiters and ephemeral locks need version 9.
-module(locks_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [ask/4, cli/3, status/2]).

-define(OLD, "0.11.0").
-define(ID, <<"billing">>).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [locks_wait_for_the_version, waiters_wait_for_the_version, an_old_worker_meets_no_lock].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

locks_wait_for_the_version(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [A, B, C] = All = [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters],
    T = #{context => Context, worker => quorate_ct:node(Context, "plain"), members => All},
    _ = [ct_evicting:start(T, old(Member)) || Member <- All],
    _ = [?awaitMatch(#{cluster_version := 7}, status(T, Member)) || Member <- All],
    restart(T, [A]),
    ?assertMatch(#{held := true}, ask(T, A, {quorum_manager, hold_cluster_version}, [])),
    ?assertMatch({badrpc, {'EXIT', {undef, _}}}, ask(T, B, {quorum_manager, acquire_lock}, [?ID])),
    {78, _, Said} = cli(T, B, ["locks"]),
    ?assertNotEqual(nomatch, string:find(Said, "older release")),
    _ = [begin lead(T, Leader), refuses(T, A) end || Leader <- [B, A]],

    restart(T, [B, C]),
    _ = [refuses(T, Member) || Member <- All],
    restart(T, [old(C)]),
    ?assertMatch(#{cluster_version := 7, sandboxes := 0}, status(T, C)),

    ?assertMatch(#{held := false}, ask(T, A, {quorum_manager, release_cluster_version}, [])),
    refuses(T, A),
    restart(T, [C]),
    _ = [?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, status(T, Member)) || Member <- All],
    ?assertMatch({ok, #{epoch := _}}, ask(T, C, {quorum_manager, acquire_lock}, [?ID])),
    ct_evicting:stop(T, C),
    ?assertMatch({78, _}, quorate_ct:failed_start(Context, old(C))).

refuses(T, Member) ->
    _ = [?assertEqual({Call, {error, unsupported}}, {Call, ask(T, Member, Call, Args)})
         || {Call, Args} <- [{{quorum_manager, acquire_lock}, [?ID]},
                             {{quorum_manager, renew_lock}, [?ID, 1]},
                             {{quorum_manager, release_lock}, [?ID, 1]},
                             {{quorum_manager, await_unlock}, [?ID, 1]},
                             {{state_replicator, replicate_state}, [?ID, state]}]],
    ?assertEqual({error, not_found}, ask(T, Member, {quorate, sandbox}, [?ID])),
    ?assertEqual([], ask(T, Member, {quorum_manager, locks}, [])),
    ?assertMatch(#{cluster_version := 7, locks := 0, sandboxes := 0}, status(T, Member)).

%% A lock that 0.12.0 has granted lasts through the upgrade, and is then handed to a waiter.
waiters_wait_for_the_version(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [A, B, C] = All = [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters],
    T = #{context => Context, worker => quorate_ct:node(Context, "plain"), members => All},
    At = ct_stored_locks:at(map_get(worker, T), A),
    _ = [ct_evicting:start(T, of_release("0.12.0", Member)) || Member <- All],
    _ = [?awaitMatch(#{cluster_version := 8}, status(T, Member)) || Member <- All],
    Epoch = ct_stored_locks:hold(At, ?ID, kept, 60000),
    restart(T, [A]),
    ?assertMatch(#{held := true}, ask(T, A, {quorum_manager, hold_cluster_version}, [])),
    _ = [begin lead(T, Leader), refuses_waiters(T, A) end || Leader <- [B, A]],

    restart(T, [B, C]),
    _ = [refuses_waiters(T, Member) || Member <- All],
    restart(T, [of_release("0.12.0", C)]),
    ?assertMatch(#{cluster_version := 8, locks := 1}, status(T, C)),

    ?assertMatch(#{held := false}, ask(T, A, {quorum_manager, release_cluster_version}, [])),
    restart(T, [C]),
    _ = [?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, status(T, Member)) || Member <- All],
    ?assertEqual(ok, ask(T, A, {quorum_manager, renew_lock}, [?ID, Epoch])),
    {ok, _} = timer:apply_after(300, ct_stored_locks, release, [At, ?ID, Epoch]),
    ?assertMatch({ok, #{state := kept, ephemeral := false}},
                 ask(T, C, {quorum_manager, acquire_lock},
                     [?ID, #{wait => 30000, ephemeral => true}])).

refuses_waiters(T, Member) ->
    _ = [?assertEqual({error, unsupported},
                      ask(T, Member, {quorum_manager, acquire_lock}, [Id, Options]))
         || Id <- [?ID, <<"new">>], Options <- [#{wait => 1000}, #{ephemeral => true}]],
    ?assertMatch({error, {locked, _}}, ask(T, Member, {quorum_manager, acquire_lock}, [?ID])).

%% One lock is held, and the other is evicted. Their ids are those of servers, whose calls would
%% wake or create them.
an_old_worker_meets_no_lock(Config) ->
    Context = ?config(context, Config),
    [A] = Members = quorate_ct:members(Context, ["a"], ["--sleeping-max", "0"]),
    Node = quorate_ct:node(Context, "old", #{ebin => upgrade_release:path(?OLD, "ebin")}),
    Old = quorate_ct:attach(Node, Members, #{}),
    T = #{context => Context, worker => Old},
    ct_evicting:settled(T, Members),
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, status(T, A)),
    Servers = [{ct_count_server, Key} || Key <- [<<"held">>, <<"idle">>]],
    [Held, Idle] = Ids = quorate_ct:on(Old, fun() -> [quorate_server:id(S) || S <- Servers] end),
    {ok, #{epoch := Epoch}} = ask(T, A, {quorum_manager, acquire_lock}, [Held, #{ttl => 60000}]),
    {ok, _} = ask(T, A, {state_replicator, replicate_state}, [Idle, saved]),
    [Sandbox] = ct_evicting:fill(T, [1], 1),
    ?awaitMatch(#{locks_evicted := 1, sandboxes_evicted := 1}, status(T, A)),
    Locks = ask(T, A, {quorum_manager, locks}, []),
    quorate_ct:on(Old, fun() ->
        ?assertMatch([#{id := Sandbox}], quorate:sandboxes()),
        ?assertMatch(#{sandboxes := 1, sandboxes_sleeping := 1}, quorate:status()),
        ?assertEqual({ok, []}, quorate_server:keys(ct_count_server)),
        %% A call that retried until its timeout would return `timeout'.
        _ = [?assertMatch({error, {badarg, {not_a_sandbox, _}}}, Answer)
             || Id <- Ids, Answer <- [quorate:sandbox(Id), quorate:wake(Id), quorate:sleep(Id),
                                      quorate:call(Id, add, 20000),
                                      quorate:create_sandbox(Id, ct_counter:spec()),
                                      quorate:ensure_sandbox(Id, ct_counter:spec())]],
        _ = [?assertMatch({error, {badarg, {not_a_sandbox, _}}},
                          quorate_server:call(Server, add, 20000)) || Server <- Servers],
        ?assertEqual(2, ct_evicting:count(Sandbox))
    end),
    ?assertEqual(Locks, ask(T, A, {quorum_manager, locks}, [])),
    ?assertEqual(ok, ask(T, A, {quorum_manager, renew_lock}, [Held, Epoch])),
    ?awaitMatch([#{sandboxes := 0}], ask(T, A, {quorate, workers}, [])).

%% Internals

old(Member) -> of_release(?OLD, Member).

of_release(Release, Member) ->
    Member#{program => upgrade_release:path(Release, "priv/quorate")}.

restart(#{worker := Client, members := All} = T, Members) ->
    lists:foreach(fun(Member) ->
        ct_evicting:stop(T, Member),
        ct_evicting:start(T, Member),
        quorate_ct:settled(Client, All)
    end, Members).

lead(#{worker := Client, members := All} = T, #{node := Name} = Member) ->
    ?awaitMatch(#{leader := Name}, begin
        _ = ask(T, Member, {quorum_manager, transfer_leadership}, [Name]),
        status(T, Member)
    end),
    quorate_ct:settled(Client, All).
