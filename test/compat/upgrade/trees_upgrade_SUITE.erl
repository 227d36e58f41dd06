%% SPDX-License-Identifier: Apache-2.0
%% Trees under a leader of 0.8.0, and beside a worker of 0.8.0.
-module(trees_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(RELEASE, "0.8.0").
-define(WAIT_MS, 30000).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_leader_unwraps_nothing, an_old_worker_gets_no_tree, an_old_worker_adopts_nothing].

init_per_suite(Config) ->
    Context = quorate_ct:start(trees_upgrade),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [A, B, C] = [quorate_ct:member(Context, Name, Voters, ct_cluster:long_leases())
                 || {Name, _} <- Voters],
    Members = [quorate_ct:start_member(Context, Member)
               || Member <- [A, B, C#{program => upgrade_release:path(?RELEASE, "priv/quorate")}]],
    New = quorate_ct:worker(Context, "new", [A], #{}),
    Ebin = upgrade_release:path(?RELEASE, "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), [A], #{}),
    [quorate_ct:await_worker(New, A, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, Members),
    [{context, Context}, {members, Members}, {new, New}, {old, map_get(node, Old)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

an_old_leader_unwraps_nothing(Config) -> under_leader(3, Config, fun(Rpc) ->
    {ok, _} = Rpc(create_sandbox, [tree, ct_tally, #{tree => true, timeout => ?WAIT_MS}]),
    {ok, _} = quorate:sandbox(tree),
    Changes = #{spec => {ct_tally, start_link, [1]}, tree => #{on_restart => fresh}},
    [?assertEqual({error, unsupported}, Rpc(change_sandbox, [tree, maps:with([Key], Changes)]))
     || Key <- [spec, tree]],
    ?assertEqual(ok, quorate:change_sandbox(tree, Changes)),
    ?assertMatch({ok, #{spec := #{start := {quorate_tree, start_link,
                                            [{ct_tally, _, [1]}, #{on_restart := fresh}]}}}},
                 Rpc(specification, [tree]))
end).

an_old_worker_gets_no_tree(Config) -> under_leader(2, Config, fun(Rpc) ->
    [begin
         {ok, #{worker := Worker}} =
             quorate:create_sandbox(Id, ct_tally, Options#{tree => true, timeout => ?WAIT_MS}),
         ?assertEqual(node(), Worker),
         ?assertEqual(ok, Rpc(change_sandbox, [Id, #{tree => #{on_restart => fresh}}]))
     end || {Id, Options} <- lists:enumerate([#{isolation => ct_isolated:policy(#{})},
                                              #{}, #{}, #{}])]
end).

an_old_worker_adopts_nothing(Config) -> under_leader(2, Config, fun(_) ->
    {ok, _} = quorate:create_sandbox(plain, {ct_tally, start_with_context, []},
                                     #{checkpoint => #{}, timeout => ?WAIT_MS}),
    {ok, _} = quorate:move_sandbox(plain, ?config(old, Config), #{timeout => ?WAIT_MS}),
    ?assertEqual({error, {badarg, {tree, unsupported}}},
                 quorate:change_sandbox(plain, #{tree => true})),
    ?assertNot(quorate_tree_change:is_tree(plain))
end).

%% Calls go to the first member, which forwards them.
under_leader(N, Config, Fun) ->
    New = ?config(new, Config),
    [#{node := Asked} = First | _] = Members = ?config(members, Config),
    #{node := Leader} = lists:nth(N, Members),
    _ = ct_cluster:transfer_leadership(New, First, Leader),
    ?awaitMatch(#{node := Leader}, quorate_ct:settled(New, Members)),
    Rpc = fun(Function, Args) -> rpc:call(Asked, quorate, Function, Args) end,
    quorate_ct:call(New, erlang, apply, [Fun, [Rpc]], infinity).
