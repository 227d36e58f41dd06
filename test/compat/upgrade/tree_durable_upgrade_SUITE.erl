%% SPDX-License-Identifier: Apache-2.0
%% Durable trees beside a worker and a member of 0.10.0.
-module(tree_durable_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_trees, [create/2, call/2, saved/2, state/1]).

-define(WAIT, #{timeout => 30000}).
-define(DURABLE, #{tree => #{durable => true}}).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [it_waits_for_a_new_worker, there_and_back, options_by_rpc, a_crashed_temporary_root_sleeps,
     a_name_wakes_it_only_for_a_call, an_old_leader_keeps_the_option].

init_per_suite(Config) ->
    Context = quorate_ct:start(tree_durable_upgrade),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [A, B, C] = [quorate_ct:member(Context, Name, Voters, ct_cluster:long_leases())
                 || {Name, _} <- Voters],
    Members = [quorate_ct:start_member(Context, Member)
               || Member <- [A, B, C#{program => upgrade_release:path("0.10.0", "priv/quorate")}]],
    New = quorate_ct:worker(Context, "new", [A], #{}),
    Ebin = upgrade_release:path("0.10.0", "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), [A], #{}),
    [quorate_ct:await_worker(New, A, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, Members),
    [{context, Context}, {members, Members}, {node, New}, {old, map_get(node, Old)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

it_waits_for_a_new_worker(Config) -> under_leader(1, Config, fun(_, Old) ->
    create([server(a, 0)], ?DURABLE),
    {ok, 1} = erpc:call(Old, quorate, call, [{tree, a}, add, ?WAIT]),
    ?assertEqual({error, unsupported}, quorate:move_sandbox(tree, Old, ?WAIT)),
    true = ct_trees:sleep(),
    ok = quorate:cordon(node()),
    {error, _} = quorate:wake(tree, #{timeout => 500}),
    {error, _} = quorate:create_sandbox(other, ct_tally, ?DURABLE#{timeout => 500}),
    ?awaitMatch([_ | _], string:find(lists:flatten(io_lib:format("~0p", [health()])),
                                     "can't run durable trees")),
    ok = quorate:uncordon(node()),
    ?awaitMatch({ok, 1}, quorate:call({tree, a}, get)),
    ?awaitMatch({ok, 0}, quorate:call({other, a}, get)),
    ok = quorate:stop_sandbox(other)
end).

there_and_back(Config) -> under_leader(1, Config, fun(Rpc, Old) ->
    create([ct_waiter:child(a)], #{}),
    move(Old),
    ok = call(a, [{keep, x, {timer, 3600000, ring}}]),
    Refused = {error, {badarg, {tree, unsupported}}},
    ?assertEqual(Refused, quorate:change_sandbox(tree, ?DURABLE)),
    ?assertEqual(Refused, Rpc(change_sandbox, [tree, ?DURABLE])),
    move(node()),
    ok = quorate:change_sandbox(tree, ?DURABLE),
    ok = call(a, [{send, durable}]),
    true = ct_trees:sleep(),
    ok = quorate:change_sandbox(tree, #{tree => #{durable => false}}),
    {ok, _} = quorate:wake(tree, ?WAIT),
    move(Old),
    ok = call(a, [{cancel, x}]),
    ?assertEqual([durable, {canceled, x, true}], state(a))
end).

options_by_rpc(Config) -> under_leader(1, Config, fun(Rpc, _) ->
    Create = fun(Tree) -> Rpc(create_sandbox, [tree, ct_tally, ?WAIT#{tree => Tree}]) end,
    Change = fun(Tree) -> Rpc(change_sandbox, [tree, #{tree => Tree}]) end,
    Contradiction = {error, {badarg, {tree, {contradicts_durable, carry}}}},
    ?assertEqual({error, {badarg, {tree, durable}}}, Create(#{durable => 1})),
    ?assertEqual(Contradiction, Create(#{durable => true, carry => state})),
    {ok, _} = Create([{durable, true}]),
    ?assertEqual(#{durable => true}, options()),
    ok = Change(#{children => #{b => fresh}}),
    ?assertEqual(Contradiction, Change(#{carry => state})),
    ?assertMatch({error, {badarg, {tree, _}}}, Change(#{durable => false})),
    ?assertEqual(#{durable => true, children => #{b => fresh}}, options()),
    create(ct_tally, #{}),
    move(node()),
    1 = call(a, add),
    ok = Change(#{durable => true}),
    ?assertEqual({#{durable => true}, 1}, {options(), state(a)})
end).

%% This needs no new rule of the log.
a_crashed_temporary_root_sleeps(Config) -> under_leader(3, Config, fun(_, _) ->
    [begin
         create((server(root, 0))#{restart => temporary}, ?DURABLE#{isolation => Isolation}),
         {ok, 1} = saved([], add),
         {error, _} = saved([], crash),
         ct_releases:await_status(tree, sleeping),
         ?assertEqual({ok, 2}, saved([], add)),
         ok = quorate:pin(tree),
         {error, _} = saved([], crash),
         ?awaitMatch({ok, 2}, saved([], get)),
         ok = quorate:change_sandbox(tree, #{tree => #{durable => false}})
     end || Isolation <- [false, ct_isolated:policy(#{})]]
end).

a_name_wakes_it_only_for_a_call(Config) -> under_leader(1, Config, fun(_, _) ->
    Name = {via, quorate_tree, tree},
    create((ct_plant:named(Name, 0))#{restart => temporary}, ?DURABLE),
    _ = monitor(process, quorate_tree:whereis_name(tree)),
    [begin
         ?assertEqual(N, gen_server:call(Name, add, 30000)),
         ?assertExit(_, gen_server:call(Name, crash, 30000)),
         ct_releases:await_status(tree, sleeping),
         timer:sleep(500),
         ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(tree))
     end || N <- [1, 2]]
end).

an_old_leader_keeps_the_option(Config) -> under_leader(3, Config, fun(Rpc, Old) ->
    create(ct_tally, ?DURABLE),
    1 = call(a, add),
    ok = Rpc(change_sandbox, [tree, #{tree => true}]),
    ok = Rpc(change_sandbox, [tree, #{spec => {ct_tally, start_link, [5]}}]),
    {error, _} = erpc:call(Old, quorate, change_sandbox, [tree, #{tree => true}]),
    ?assertEqual(#{durable => true}, options()),
    ?assertNotMatch({ok, #{worker := Old}}, quorate:move_sandbox(tree, Old, ?WAIT)),
    ?assertEqual(1, state(a))
end).

health() -> quorate:perform_health_check().

options() ->
    {ok, #{spec := Spec, options := #{timers := true}}} =
        quorate_client:read(quorate, specification, [tree]),
    {ok, _, Options} = quorate_tree_spec:unwrap(Spec),
    Options.

move(Node) -> {ok, #{worker := Node}} = quorate:move_sandbox(tree, Node, ?WAIT).

under_leader(N, Config, Fun) ->
    New = ?config(node, Config),
    [#{node := Asked} = First | _] = Members = ?config(members, Config),
    #{node := Leader} = lists:nth(N, Members),
    _ = ct_cluster:transfer_leadership(New, First, Leader),
    ?awaitMatch(#{node := Leader}, quorate_ct:settled(New, Members)),
    Rpc = fun(Function, Args) -> rpc:call(Asked, quorate, Function, Args) end,
    ct_trees:on_node(Config, fun() -> Fun(Rpc, ?config(old, Config)) end).
