%% SPDX-License-Identifier: Apache-2.0
%% Trees with timers, members and the options for them, beside a worker of the last release.
-module(tree_waits_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [create/2, call/2, state/1]).

-define(WAIT, #{timeout => 30000}).
-define(HOUR, 3600000).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [timers_and_monitors_go_back_and_forth, a_timer_of_init_goes_back_and_forth, options_by_rpc,
     a_change_by_rpc_keeps_a_plain_tree_asleep,
     a_large_tree, requested_patches_keep_their_error, held_timers_outlast_the_old_worker].

init_per_suite(Config) ->
    Context = quorate_ct:start(tree_waits_upgrade),
    Voters = lists:zip(["a"], quorate_ct:free_ports(1)),
    Planned = quorate_ct:member(Context, "a", Voters, ct_cluster:long_leases()),
    Member = quorate_ct:start_member(Context, Planned),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    Ebin = upgrade_release:ebin(),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), [Member], #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    [{context, Context}, {members, [Member]}, {node, New}, {old, map_get(node, Old)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

timers_and_monitors_go_back_and_forth(Config) -> ct_trees:on_node(Config, fun() ->
    ct_trees:create_plain([child(a)]),
    move(node()),
    [begin
         ok = call(a, [{keep, x, {timer, ?HOUR, ring}}, {keep, y, {monitor, self()}}]),
         move(Node),
         ok = call(a, [{cancel, x}, {demonitor, y}])
     end || Node <- [?config(old, Config), node()]],
    Carried = [{canceled, x, true}, {demonitored, y, true}],
    ?assertEqual(Carried ++ Carried, state(a))
end).

%% The saved timer replaces that of `init' in both releases.
a_timer_of_init_goes_back_and_forth(Config) -> ct_trees:on_node(Config, fun() ->
    Waits = [{keep, x, {timer, ?HOUR, ring}}, {keep, y, {monitor, self()}}],
    create(child(a, [hd(Waits)], #{}), #{tree => #{durable => true}}),
    move(node()),
    ok = call([], [{cancel, x}]),
    [begin
         ok = call([], Waits),
         move(Node),
         ok = call([], [{cancel, x}, {demonitor, y}])
     end || Node <- [?config(old, Config), node()]],
    Carried = [{canceled, x, true}, {demonitored, y, true}],
    ?assertEqual({[{canceled, x, true} | Carried ++ Carried], []}, {state([]), ct_waits:awaited()})
end).

options_by_rpc(Config) -> ct_trees:on_node(Config, fun() ->
    [#{node := Member}] = ?config(members, Config),
    Tree = #{wake_for_timers => true, carry => all, children => #{b => fresh}},
    Create = fun(Given) ->
        rpc:call(Member, quorate, create_sandbox, [tree, child(a), ?WAIT#{tree => Given}])
    end,
    ?assertEqual({error, {badarg, {tree, carry}}}, Create(#{carry => true})),
    {ok, _} = Create(Tree),
    move(?config(old, Config)),
    ok = erpc:call(?config(old, Config), quorate, change_sandbox, [tree, #{spec => child(b)}]),
    {ok, #{spec := Spec, options := #{timers := true}}} =
        rpc:call(Member, quorate, specification, [tree]),
    ?assertMatch({ok, _, Tree}, quorate_tree_spec:unwrap(Spec))
end).

a_change_by_rpc_keeps_a_plain_tree_asleep(Config) -> ct_trees:on_node(Config, fun() ->
    [#{node := Member}] = ?config(members, Config),
    ct_trees:create_plain([child(a)]),
    Change = fun(Tree) ->
        ok = rpc:call(Member, quorate, change_sandbox, [tree, #{tree => Tree}]),
        {ok, #{spec := Spec}} = rpc:call(Member, quorate, specification, [tree]),
        element(3, quorate_tree_spec:unwrap(Spec))
    end,
    ?assertEqual([#{wake_for_timers => false}, #{wake_for_timers => false, on_restart => fresh},
                  #{wake_for_timers => true}, #{wake_for_timers => true, carry => state}],
                 lists:map(Change, [#{durable => true}, #{on_restart => fresh},
                                    #{wake_for_timers => true}, #{carry => state}])),
    ?assertEqual({error, {badarg, {tree, durable}}},
                 rpc:call(Member, quorate, change_sandbox, [tree, #{tree => #{durable => false}}]))
end).

%% It is written as patches without an option.
a_large_tree(Config) -> ct_trees:on_node(Config, fun() ->
    ct_trees:create_plain([child(a)]),
    Large = rand:bytes(100000),
    [begin
         move(Node),
         [{ok, ok} = ct_trees:saved(a, [{keep, x, {value, Large}}, {send, N}]) || N <- [1, 2]]
     end || Node <- [node(), ?config(old, Config), node()]],
    ?assertMatch({ok, #{options := #{patches := auto}}},
                 quorate_client:read(quorate, specification, [tree])),
    ?assertEqual({[1, 2, 1, 2, 1, 2], Large}, {state(a), call(a, {get, x})})
end).

requested_patches_keep_their_error(Config) -> ct_trees:on_node(Config, fun() ->
    [#{node := Member}] = ?config(members, Config),
    Huge = {apply, binary, copy, [<<0:8192>>, 65 * 1024]},
    [begin
         {ok, _} = rpc:call(Creator, quorate, create_sandbox,
                            [tree, child(a), ?WAIT#{tree => true, patches => true}]),
         move(node()),
         ?assertEqual({error, {not_saved, {badarg, state}}}, ct_trees:saved(a, [{keep, x, Huge}])),
         ok = ct_trees:remove()
     end || Creator <- [?config(old, Config), Member]]
end).

held_timers_outlast_the_old_worker(Config) -> ct_trees:on_node(Config, fun() ->
    create([child(a)], #{history => true}),
    move(node()),
    {ok, ok} = ct_trees:saved(a, [{timer, 1000, charge}]),
    {ok, _, Version} = quorate:recover_state(tree),
    ?awaitMatch([charge], state(a)),
    ok = quorate:cordon(?config(old, Config)),
    {ok, _} = quorate:revert_state(tree, Version, ?WAIT#{hold_timers => true}),
    ok = quorate:uncordon(?config(old, Config)),
    move(?config(old, Config)),
    {ok, ok} = ct_trees:saved(a, [{send, old}]),
    ?assertEqual([{[a], held}], ct_trees:aside()),
    move(node()),
    ok = quorate_tree:resend(tree, a),
    ?assertEqual([old, charge], state(a))
end).

move(Node) -> {ok, #{worker := Node}} = quorate:move_sandbox(tree, Node, ?WAIT).
