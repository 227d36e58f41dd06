%% SPDX-License-Identifier: Apache-2.0
%% The cluster's configuration beside workers and members of the previous release.
-module(config_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 100}).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [an_old_worker_is_silent, an_old_member_has_no_configuration, a_new_node_joins_an_old_node].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

an_old_worker_is_silent(Config) ->
    Context = ?config(context, Config),
    [Member] = quorate_ct:members(Context, ["q"], ct_cluster:long_leases()),
    #{node := NewNode} = New = quorate_ct:worker(Context, "new", [Member], ?CAPACITY),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => previous("ebin")}), [Member],
                          ?CAPACITY),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    Lacking = fun() ->
        #{findings := All} =
            quorate_ct:ask(New, Member, {health_checker, perform_health_check}, []),
        [About || #{name := config_not_applied, about := About} <- All]
    end,
    set(New, #{rebalance => none}), % only the members need it
    ?assertEqual([], Lacking()),
    ?assertMatch(#{applied := [NewNode], refused := [], silent := [OldNode]}, set(New, #{a => 1})),
    ?assertMatch({ok, 1, _}, quorate_ct:ask(Old, Member, {config_sync, get}, [a])),
    ?assertEqual({error, {sync_failed, [OldNode]}},
                 sync(New, sync_configuration_across_cluster, [#{wait => 20000}])),
    quorate_ct:await(finding, fun() -> Lacking() =:= [OldNode] end).

an_old_member_has_no_configuration(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(
               Context, (quorate_ct:member(Context, "q", Voters, ct_cluster:long_leases()))#{
                          program => previous("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], ?CAPACITY),
    quorate_ct:await(attached, fun() -> sync(New, get, [a]) =:= {error, not_found} end),
    ?assertEqual({error, unsupported}, sync(New, set, [#{a => 1}])),
    ?assertEqual({error, unsupported}, sync(New, list, [])).

%% What the new node has set at its start does not keep it out.
a_new_node_joins_an_old_node(Config) ->
    Context = ?config(context, Config),
    Old = ct_nodes:run_application(ct_nodes:boot(Context, "old", #{ebin => previous("ebin")}), []),
    Sandbox = ct_nodes:create(Old, old),
    New = ct_nodes:start(Context, "new"),
    set(New, #{a => 1}),
    ok = ct_nodes:connect([Old, New]),
    ct_nodes:await_one([Old, New]),
    ok = ct_nodes:kept(New, Sandbox),
    quorate_ct:await(dropped, fun() -> sync(New, get, [a]) =:= {error, not_found} end).

previous(Path) ->
    upgrade_release:path("0.3", Path).

sync(Node, Function, Args) -> quorate_ct:call(Node, quorate_config_sync, Function, Args).

%% A new cluster raises its version first.
set(Node, Values) ->
    quorate_ct:await(set, fun() ->
        case sync(Node, set, [Values, #{wait => 20000}]) of
            {ok, Outcome} -> {true, Outcome};
            {error, _} -> false
        end
    end).
