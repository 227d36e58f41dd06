%% SPDX-License-Identifier: Apache-2.0
%% Trees with timers, members and the options for them, beside a worker of 0.9.0 or later.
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

all() -> [{group, Group} || {Group, _, _} <- groups()].

groups() ->
    Both = [options_by_rpc, a_large_tree, requested_patches_keep_their_error,
            held_timers_outlast_the_old_worker],
    [{with_0_12_0, [], [timers_and_monitors_go_back_and_forth,
                        a_durable_tree_goes_back_and_forth | Both]},
     {with_0_11_0, [], [timers_and_monitors_go_back_and_forth,
                        a_durable_tree_goes_back_and_forth, a_postponed_timer_goes_back | Both]},
     {old_member, [], [hints_need_no_new_member]},
     {with_0_10_0, [], [timers_and_monitors_go_back_and_forth | Both]},
     {with_0_9_0, [], [what_0_9_0_could_carry_starts_there, any_other_tree_waits,
                       carry_state_lets_it_go_back | Both]}].

init_per_group(with_0_12_0, Config) -> start("0.12.0", Config);
init_per_group(with_0_11_0, Config) -> start("0.11.0", Config);
init_per_group(old_member, Config) ->
    start("0.11.0", #{program => upgrade_release:path("0.11.0", "priv/quorate")}, Config);
init_per_group(with_0_10_0, Config) -> start("0.10.0", Config);
init_per_group(with_0_9_0, Config) -> start("0.9.0", Config).

start(Release, Config) -> start(Release, #{}, Config).

start(Release, Program, Config) ->
    Context = quorate_ct:start(tree_waits_upgrade),
    Voters = lists:zip(["a"], quorate_ct:free_ports(1)),
    Planned = quorate_ct:member(Context, "a", Voters, ct_cluster:long_leases()),
    Member = quorate_ct:start_member(Context, maps:merge(Planned, Program)),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    Ebin = upgrade_release:path(Release, "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), [Member], #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    [{context, Context}, {members, [Member]}, {node, New}, {old, map_get(node, Old)} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

timers_and_monitors_go_back_and_forth(Config) -> ct_trees:on_node(Config, fun() ->
    create([child(a)], #{}),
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
a_durable_tree_goes_back_and_forth(Config) -> ct_trees:on_node(Config, fun() ->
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

%% 0.11.0 takes it for an ordinary timer, and can resend a timer that is set aside.
a_postponed_timer_goes_back(Config) -> ct_trees:on_node(Config, fun() ->
    Old = ?config(old, Config),
    Crash = fun(IsRetried) ->
        ok = application:set_env(quorate, tree_retry_timers, IsRetried),
        Id = ct_poller:create(send_after, child, #{durable => true}),
        {ok, _} = quorate:move_sandbox(Id, node(), ?WAIT),
        ct_poller:outage(crash),
        ?awaitMatch([_], ct_poller:findings()),
        ct_poller:outage(none),
        {ok, #{worker := Old}} = quorate:move_sandbox(Id, Old, ?WAIT),
        Id
    end,
    Postponed = Crash(true),
    ct_poller:await_polls(Postponed),
    ?assertMatch([[_], []], [ct_poller:info(Postponed, Key) || Key <- [timers, set_aside]]),
    ct_poller:remove_all(),
    SetAside = Crash(false),
    ok = quorate_tree:resend(SetAside, all),
    ct_poller:await_polls(SetAside),
    ct_poller:remove_all()
end).

%% The note about the lost timer comes in the same keep-alives as the hint.
hints_need_no_new_member(Config) -> ct_trees:on_node(Config, fun() ->
    Time = erlang:monotonic_time(),
    create(ct_plant:server(root, 0), #{tree => #{durable => true}}),
    move(node()),
    ok = call([], fun(_) -> Time end),
    ?assertMatch([#{reason := monotonic_time}], ct_trees:info(advice)),
    ok = call([], fun(_) -> {ok, _} = timer:apply_after(?HOUR, erlang, node, []), Time end),
    ?awaitMatch([tree_parts_left_out],
                [Name || #{name := Name} <- map_get(notes, quorate:perform_health_check()),
                         Name =:= tree_parts_left_out orelse Name =:= tree_hints]),
    [begin move(Node), ?assertEqual(Time, state([])) end || Node <- [?config(old, Config), node()]]
end).

%% The time to wake has passed when 0.9.0 runs the root, which must not get a message for it.
what_0_9_0_could_carry_starts_there(Config) -> ct_trees:on_node(Config, fun() ->
    Tick = {keep, x, {timer, ?HOUR, tick}},
    create(child(a, [Tick], #{}), #{tree => #{wake_for_timers => true}}),
    move(node()),
    ok = call([], [{cancel, x}, Tick, {timer, 500, ring}]),
    ok = quorate:cordon(?config(old, Config)),
    ok = quorate:sleep(tree),
    timer:sleep(600),
    ?awaitMatch([_, ring], state([])),
    ok = quorate:uncordon(?config(old, Config)),
    move(?config(old, Config)),
    ok = call([], [{cancel, x}, Tick]),
    move(node()),
    ?assertEqual({[{canceled, x, true}, ring, {canceled, x, true}], [tick]},
                 {state([]), ct_waits:awaited()})
end).

any_other_tree_waits(Config) -> ct_trees:on_node(Config, fun() ->
    create([child(a)], #{}),
    move(node()),
    ok = call(a, [{keep, x, {timer, ?HOUR, ring}}, {keep, y, {monitor, self()}}]),
    true = ct_trees:sleep(),
    ok = quorate:cordon(node()),
    ?assertMatch({error, _}, quorate:wake(tree, #{timeout => 1000})),
    ok = quorate:uncordon(node()),
    ?awaitMatch({ok, []}, quorate:call({tree, a}, get)),
    ok = call(a, [{cancel, x}, {demonitor, y}]),
    ?assertEqual([{canceled, x, true}, {demonitored, y, true}], state(a))
end).

carry_state_lets_it_go_back(Config) -> ct_trees:on_node(Config, fun() ->
    create([child(a)], #{}),
    move(node()),
    {ok, ok} = ct_trees:saved(a, [{keep, ann, {value, self()}}, {keep, y, {monitor, self()}}]),
    ok = quorate:change_sandbox(tree, #{tree => #{carry => state}}),
    ok = call(a, [{send, later}]),
    move(?config(old, Config)),
    ?assertEqual({[later], self(), []}, {state(a), call(a, {get, ann}), ct_trees:aside()})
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

%% It is written as patches without an option.
a_large_tree(Config) -> ct_trees:on_node(Config, fun() ->
    create([child(a)], #{}),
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
