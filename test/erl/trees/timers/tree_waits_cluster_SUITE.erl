%% SPDX-License-Identifier: Apache-2.0
%% The timers and members of trees on real nodes: with isolation, eviction, backups and takeovers.
-module(tree_waits_cluster_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_waiter, [child/1, child/3]).
-import(ct_trees, [create/2, call/2, saved/2, state/1]).
-import(ct_waits, [waits/0]).

-define(WAIT, #{timeout => 60000}).
-define(HOUR, 3600000).
-define(WAKES, #{wake_for_timers => true}).
%% With its default priority, an isolated tree would starve on a busy machine.
-define(ISOLATED, #{priority => normal}).
-define(HAS_DATABASE(Group), (Group =:= takeovers orelse Group =:= finished_takeovers)).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [{group, workers}, {group, restores}, {group, holds}, {group, takeovers},
          {group, work}, {group, hints}, {group, finished_takeovers}].

groups() ->
    [{workers, [], [moves_and_drains, an_evicted_tree_wakes, an_isolated_tree,
                    a_finished_tree_stays_finished]},
     {restores, [], [a_restored_sleeper_counts_its_time_once, backups]},
     {holds, [], [restores_hold_overdue_timers]},
     {takeovers, [], [a_takeover]},
     {work, [], [work_on_the_old_node, work_on_another_node, a_tree_with_work]},
     {hints, [], [hints_reach_health, a_table_is_no_database]},
     {finished_takeovers, [], [a_takeover_of_a_finished_tree]}].

init_per_group(Group, Given) when not ?HAS_DATABASE(Group) ->
    Config = ct_cluster:start(quorate_ct:start(tree_waits), ["--sleeping-max", "0"], Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    [{workers, [worker(Name, Config) || Name <- ["w1", "w2"]]} | Config];
init_per_group(_, Config) ->
    ct_database:open(?MODULE, Config).

end_per_group(Group, Config) when ?HAS_DATABASE(Group) ->
    ct_takeover:clean_up(Config),
    ct_database:close(Config);
end_per_group(_, Config) ->
    ct_cluster:stop(Config).

moves_and_drains(Config) -> on_workers(Config, fun([First, Second]) ->
    [begin
         create([child(a, [{keep, tick, {timer, ?HOUR, tick}}], #{})], #{isolation => Isolation}),
         ok = call(a, [{cancel, tick}, {keep, x, {timer, ?HOUR, x}}
                       | [{timer, 100 * N, N} || N <- lists:seq(1, 20)]]),
         [{ok, _} = quorate:move_sandbox(tree, To, ?WAIT) || To <- [Second, First, Second]],
         ok = quorate:drain(Second, ?WAIT),
         ok = quorate:uncordon(Second),
         ?awaitMatch(20, lists:last(state(a))),
         ok = call(a, [{cancel, x}, {cancel, tick}]),
         ?assertEqual([{canceled, tick, true} | lists:seq(1, 20)]
                      ++ [{canceled, x, true}, {canceled, tick, false}], state(a))
     end || Isolation <- [false, ?ISOLATED]]
end).

%% The worker doesn't have the code of an isolated tree, so that hint ends with the tree.
hints_reach_health(Config) -> on_workers(Config, fun(_) ->
    Notes = fun() -> [Detail || #{name := tree_hints, detail := Detail}
                                    <- map_get(notes, quorate:perform_health_check())] end,
    Hinted = fun(Isolation) ->
        create(ct_plant:server(root, #{since => erlang:monotonic_time(millisecond)}),
               #{tree => true, isolation => Isolation}),
        ?awaitMatch([#{reason := monotonic_time, message := <<"ct_plant keeps", _/binary>>}],
                    ct_trees:info(advice)),
        ?awaitMatch([<<"ct_plant keeps a monotonic time", _/binary>>], Notes())
    end,
    Hinted(?ISOLATED),
    ok = ct_trees:remove(),
    ?awaitMatch([], Notes()),
    Hinted(false),
    Accepted = #{ct_plant => [monotonic_time]},
    _ = erpc:multicall([node() | nodes()], application, set_env, [quorate, tree_accepts, Accepted]),
    ?awaitMatch([], Notes())
end).

%% A cluster doesn't trace ETS. Both servers find their last state again, but ct_plant has no call
%% of ETS in its code.
a_table_is_no_database(Config) -> on_workers(Config, fun([_, Second]) ->
    copies = ets:new(copies, [named_table, public]),
    ok = quorate:cordon(Second),
    Reasons = fun(Spec) ->
        true = ets:insert(copies, {state, 0}),
        create(Spec, #{tree => true}),
        ok = call([], fun(_) -> true = ets:insert(copies, {state, 1}), 1 end),
        ct_trees:cycle(),
        [Reason || #{reason := Reason} <- ct_trees:info(advice)]
    end,
    Found = [Reasons({gen_server, start_link, [?MODULE, copy, []]}),
             Reasons(ct_plant:server(root, fun ?MODULE:copy/0))],
    ok = quorate:uncordon(Second),
    ?assertEqual([false, true], [lists:member(state_from_database, Each) || Each <- Found])
end).

copy() -> ets:lookup_element(copies, state, 2).

init(copy) -> {ok, copy()}.

handle_call(Fun, _, State) -> {reply, ok, Fun(State)}.

an_evicted_tree_wakes(Config) -> on_workers(Config, fun(_) ->
    [begin
         create(child(a), #{tree => ?WAKES, isolation => Isolation}),
         ok = call([], [{timer, 6000, ring}]),
         true = ct_trees:sleep(),
         ct_releases:await_status(tree, running),
         ?awaitMatch([ring], state([]))
     end || Isolation <- [false, ?ISOLATED]]
end).

an_isolated_tree(Config) -> on_workers(Config, fun(_) ->
    create([child(a, [], #{ring => [{exit, bug}]})], #{isolation => ?ISOLATED}),
    ?assertMatch({error, {not_carried, [#{reason := pid}]}},
                 saved(a, [{keep, x, {value, self()}}])),
    {ok, ok} = saved(a, [{keep, x, {value, nil}}, {timer, 2000, ring}, {timer, ?HOUR, b, x}]),
    ?assertMatch([#{reason := timer_for_other}], ct_trees:losses()),
    ?awaitMatch([_], begin catch ct_trees:save(), ct_poller:findings() end)
end).

%% One after the other: over the running tree, after its deletion, and into a new cluster. Nothing
%% but its timer wakes it.
restores_hold_overdue_timers(Config) ->
    [First | _] = ?config(workers, Config),
    Old = [{member, hd(?config(members, Config))} | Config],
    Look = fun() ->
        ct_releases:await_status(tree, running),
        ?assertEqual({[], [{[a], held}]}, {state(a), ct_trees:aside()}),
        ok = quorate_tree:resend(tree, a),
        ?assertEqual([charge], state(a))
    end,
    [begin
         on(First, fun() ->
             create([child(a)], #{tree => ?WAKES, isolation => Isolation}),
             {ok, ok} = saved(a, [{timer, 6000, charge}]),
             true = ct_trees:sleep()
         end),
         _ = ct_rollbacks:backup(["create"], Old),
         on(First, fun() -> ?awaitMatch([charge], state(a)) end),
         [begin
              on(First, Before),
              _ = ct_rollbacks:backup(["restore", "--sandbox", "tree", "--yes"],
                                      Old),
              on(First, Look)
          end || Before <- [fun() -> ok end, fun ct_trees:remove/0]]
     end || Isolation <- [?ISOLATED, false]],
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = ct_rollbacks:backup(["list"], Old),
    [ok = quorate_ct:kill_member(?config(context, Config), M) || M <- ?config(members, Config)],
    Member = ct_rollbacks:member("held", ["--await-restore", "true"], Config),
    _ = ct_rollbacks:backup(["restore", "--cluster", Cluster, "--yes"],
                            [{member, Member} | Config]),
    on(worker("held_worker", [{members, [Member]} | Config]), Look).

%% The time between the restore and the first start must not be added to the deadline.
a_restored_sleeper_counts_its_time_once(Config) ->
    [First | _] = ?config(workers, Config),
    on(First, fun() ->
        create([child(a)], #{tree => ?WAKES}),
        {ok, ok} = saved(a, [{timer, ?HOUR, close}]),
        true = ct_trees:sleep()
    end),
    Old = [{member, hd(?config(members, Config))} | Config],
    _ = ct_rollbacks:backup(["create"], Old),
    on(First, fun ct_trees:remove/0),
    _ = ct_rollbacks:backup(["restore", "--sandbox", "tree", "--yes"], Old),
    Restored = os:system_time(millisecond),
    timer:sleep(1000),
    ?assertMatch(Late when Late < 50,
                 on(First, fun() -> [] = state(a), due() end) - Restored - ?HOUR).

a_tree_with_work(Config) -> on_workers(Config, fun([First, Second]) ->
    [begin
         Start = {apply, quorate_tree, after_start, [started]},
         create(child(a, [Start], #{}),
                #{tree => true, isolation => Isolation, checkpoint => #{}}),
         ok = call([], [{keep, tick, {apply, timer, send_interval, [?HOUR, tick]}},
                        {keep, gone, {monitor, nobody}}]),
         ?awaitMatch([_, {down, gone}], state([])),
         {ok, #{worker := Owner}} = quorate:sandbox(tree),
         {ok, _} = quorate:move_sandbox(tree, hd([First, Second] -- [Owner]), ?WAIT),
         {ok, ok} = quorate:call(tree, [{demonitor, gone},
                                        {apply, erlang, spawn_monitor, [timer, sleep, [?HOUR]]}]),
         ok = ct_trees:save(),
         Version = fun() -> element(3, quorate:recover_state(tree)) end,
         Before = Version(),
         ok = quorate:cast(tree, post),
         ?awaitMatch(true, Version() > Before),
         ct_trees:lose(),
         ?assertEqual([started, {down, gone}, started, {demonitored, gone, false}, post,
                       {down, unknown}, started], state([])),
         ?assertMatch({[#{type := process, told := signal}], [_]},
                      {ct_trees:info(interrupted), ct_trees:info(timers)}),
         ?assertMatch({error, {ended, _}},
                      quorate:call(tree, [{keep, x, {apply, atomics, new, [1, []]}}], ?WAIT))
     end || Isolation <- [false, ?ISOLATED]]
end).

%% A task of the application's own supervisor outlives the move, and must not overlap its retry.
work_on_the_old_node(Config) ->
    [ok = ct_elixir:load([{node, Worker}]) || Worker <- ?config(workers, Config)],
    on_workers(Config, fun([Here, Other]) ->
        create(child(a), #{tree => true}),
        {ok, _} = quorate:move_sandbox(tree, Here, ?WAIT),
        ok = call([], [{keep, task, {apply, 'Elixir.Task.Supervisor', async_nolink,
                                     [tasks, timer, sleep, [?HOUR]]}}]),
        #{pid := Task} = call([], {get, task}),
        {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
        spawn(fun() -> sweep_after(Wrapper) end),
        _ = erlang:disconnect_node(Other),
        assert_move_kills(Task, Other)
    end).

work_on_another_node(Config) ->
    [ok = ct_elixir:load([{node, Worker}]) || Worker <- ?config(workers, Config)],
    on_workers(Config, fun([Here, Other]) ->
        create(child(a), #{tree => true}),
        {ok, _} = quorate:move_sandbox(tree, Here, ?WAIT),
        ok = call([], [{keep, task, {apply, 'Elixir.Task.Supervisor', async_nolink,
                                     [{tasks, Other}, timer, sleep, [?HOUR]]}}]),
        #{pid := Task} = call([], {get, task}),
        %% As after the restore of a backup, while the original tree still runs.
        ok = erpc:call(Other, quorate_tree_interrupted, kill, [[Task], quorate_tree_runtime:vm()]),
        ?assert(erpc:call(Other, erlang, is_process_alive, [Task])),
        assert_move_kills(Task, Other)
    end).

assert_move_kills(Task, To) ->
    {ok, _} = quorate:move_sandbox(tree, To, ?WAIT),
    ?assertMatch([{down, _}], state([])),
    ?assertNot(erpc:call(node(Task), erlang, is_process_alive, [Task])).

%% The periodic sweep may come between the exit of a node's last tree and its restore elsewhere.
sweep_after(Wrapper) ->
    Ref = monitor(process, Wrapper),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    ok = quorate_tree_collector:catch_up(),
    quorate_tree_collector ! sweep.

%% The room stops when its member has left, and that member's node keeps running.
backups(Config) ->
    Guests = 40,
    [#{node := Origin} = First | _] = ?config(workers, Config),
    Due = on(First, fun() ->
        create(child(room, [], #{{down, ann} => [{then, stop}]}), #{}),
        ok = call([], [{monitor, ct_waits:member()} || _ <- lists:seq(1, Guests)]),
        register(ann, ct_waits:member()),
        {ok, ok} = saved([], [{keep, ann, {monitor, whereis(ann)}}, {send, post},
                              {keep, pid, {value, whereis(ann)}}, {timer, ?HOUR, close}]),
        due()
    end),
    Old = [{member, hd(?config(members, Config))} | Config],
    _ = ct_rollbacks:backup(["create"], Old),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = ct_rollbacks:backup(["list"], Old),
    timer:sleep(500),
    Look = fun() ->
        ?awaitMatch([[post]], [Log -- lists:duplicate(Guests, {down, unknown})
                               || {ok, Log} <- [quorate:call({tree, []}, get)]]),
        {due() - Due > 400, node(call([], {get, pid})), ct_trees:aside()}
    end,
    [begin
         on(First, Before),
         _ = ct_rollbacks:backup(["restore", "--sandbox", "tree", "--yes"], Old),
         ?assertEqual({true, Origin, []}, on(First, Look))
     end || Before <- [fun() -> call([], [{send, later}]) end, fun ct_trees:remove/0]],
    [ok = quorate_ct:kill_member(?config(context, Config), M) || M <- ?config(members, Config)],
    [begin
         Member = ct_rollbacks:member(Name, Settings, Config),
         _ = ct_rollbacks:backup(["restore", "--cluster", Cluster | Flags],
                                 [{member, Member} | Config]),
         #{node := Own} = Worker = worker(Name ++ "_worker", [{members, [Member]} | Config]),
         ?assertEqual({true, Own, [{[], message}]}, on(Worker, Look)),
         ?assertNot(lists:member(Origin, on(Worker, fun() -> nodes(connected) end)))
     end || {Name, Settings, Flags} <- [{"other", [], ["--sandbox", "tree", "--yes"]},
                                        {"restored", ["--await-restore", "true"], ["--yes"]}]].

%% The new cluster has only the database, and the member is on a node outside of both.
a_takeover(Config) ->
    First = ct_takeover:start(Config, []),
    Ann = on(ct_takeover:boot(Config), fun ct_waits:member/0),
    Due = on(First, fun() ->
        create([child(a)], #{}),
        ok = call(a, [{keep, pid, {value, Ann}}, {timer, 6000, ring}, {timer, ?HOUR, close}]),
        At = due(),
        true = ct_trees:sleep(),
        At
    end),
    on(ct_takeover:deploy(Config, First), fun() ->
        ct_releases:await_status(tree, running),
        ?awaitMatch([ring], state(a)),
        ?assertMatch({Ann, Ms} when abs(Ms) < 20, {call(a, {get, pid}), due() - Due})
    end).

%% A backup from between its last reply and its deletion doesn't bring it back either.
a_finished_tree_stays_finished(Config) ->
    [First | _] = ?config(workers, Config),
    Old = [{member, hd(?config(members, Config))} | Config],
    [begin
         Sandbox = on(First, fun() -> finish(Isolation) end),
         _ = ct_rollbacks:backup(["create"], Old),
         on(First, fun() -> ct_trees:kill(Sandbox), ct_releases:await_status(tree, not_found) end),
         _ = ct_rollbacks:backup(["restore", "--sandbox", "tree", "--yes"], Old),
         on(First, fun assert_id_is_free/0)
     end || Isolation <- [false, ?ISOLATED]].

a_takeover_of_a_finished_tree(Config) ->
    First = ct_takeover:start(Config, []),
    _ = on(First, fun() -> finish(false) end),
    ct_takeover:kill(Config, First),
    on(ct_takeover:start(Config, []), fun assert_id_is_free/0).

%% Returns the sandbox's process, which is suspended so that it can't report the exit.
finish(Isolation) ->
    Pid = create((ct_plant:server(root, 1))#{restart => transient},
                 #{tree => true, isolation => Isolation}),
    2 = call([], add),
    {ok, Sandbox, _} = erpc:call(node(Pid), quorate_node_table, sandbox, [<<"tree">>]),
    ok = sys:suspend(Sandbox),
    ok = call([], {stop, normal}),
    Sandbox.

assert_id_is_free() ->
    ct_releases:await_status(tree, not_found),
    create((ct_plant:server(root, 0))#{restart => transient}, #{tree => true}),
    ?assertEqual(1, call([], add)).

due() -> element(3, lists:keyfind(close, 2, waits())).

worker(Name, Config) ->
    [Member | _] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), Name, Members, #{memory => 4096}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.

on_workers(Config, Fun) ->
    [First | _] = Workers = ?config(workers, Config),
    on(First, fun() -> Fun([Node || #{node := Node} <- Workers]) end).
