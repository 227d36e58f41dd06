%% SPDX-License-Identifier: Apache-2.0
%% Names and casts while a worker of 0.9.0 runs the tree.
-module(tree_names_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(RELEASE, "0.9.0").
-define(WAIT, #{timeout => 30000}).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_owner_is_unsupported].

init_per_suite(Config) -> ct_cluster:start(quorate_ct:start(tree_names_upgrade), [], Config).

end_per_suite(Config) -> ct_cluster:stop(Config).

an_old_owner_is_unsupported(Config) ->
    Context = ?config(context, Config),
    [Member | _] = Members = ?config(members, Config),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    Ebin = upgrade_release:path(?RELEASE, "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    quorate_ct:on(New, fun() ->
        Move = fun(Node) -> {ok, #{worker := Node}} = quorate:move_sandbox(tree, Node, ?WAIT) end,
        Cast = fun() -> quorate:cast({tree, a}, fun(N) -> N + 1 end) end,
        _ = ct_trees:create([ct_plant:server(a, 0)], #{tree => #{save_calls => true}}),
        Move(node()),
        ok = Cast(),
        Move(map_get(node, Old)),
        ?assertEqual({error, unsupported}, Cast()),
        ?assertExit({unsupported, _}, quorate_tree:whereis_name({tree, a})),
        ?assertExit({unsupported, _}, gen_server:call({via, quorate_tree, tree}, get, 30000)),
        ?assertEqual(1, ct_trees:state(a)),
        Move(node()),
        ok = Cast(),
        ?assertEqual(2, ct_trees:state(a))
    end).
