%% SPDX-License-Identifier: Apache-2.0
%% Unchanged trees on three nodes: an ordinary and an isolated one, which keep their state through
%% each event.
-module(tree_cluster_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).

-define(WAIT, #{timeout => 60000}).
-define(BANKS, [plain, isolated]).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [{group, workers}, {group, takeovers}].

groups() ->
    [{workers, [], [moves_drains_and_sleep, isolation, no_rebalancing_while_not_carried,
                    a_buffer_is_flushed_once, the_largest_state, only_changes_are_written,
                    a_deployment, a_stopping_node, a_heartbeat_waits_for_the_failover,
                    a_lost_node, a_backup]},
     {takeovers, [], [a_takeover]}].

init_per_group(workers, Given) ->
    Config = ct_cluster:start(quorate_ct:start(trees), ["--sleeping-max", "0"], Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    [{workers, [worker(Name, "1", Config) || Name <- ["w1", "w2", "w3"]]} | Config];
init_per_group(takeovers, Config) ->
    ct_database:open(?MODULE, Config).

end_per_group(workers, Config) -> ct_cluster:stop(Config);
end_per_group(takeovers, Config) -> ct_takeover:clean_up(Config), ct_database:close(Config).

moves_drains_and_sleep(Config) -> with_banks(#{}, Config, fun([First, Second, Third]) ->
    survive(fun(Bank) -> move(Bank, First), move(Bank, Second) end),
    survive(fun(_) -> ok = quorate:drain(Second, ?WAIT) end),
    ok = quorate:uncordon(Second),
    survive(fun ct_releases:sleep/1),
    survive(fun(Bank) -> ok = quorate:checkpoint_now(Bank, ?WAIT),
                         [true = run(Bank, kill, [Id], #{save => false}) || Id <- [a, b, c]] end),
    Callers = [ct_trees:async(fun() ->
                   [{ok, ok} = quorate:call({Bank, b}, {N, 0}, ?WAIT#{save => N rem 2 =:= 0})
                    || N <- lists:seq(1, 100)]
               end) || Bank <- ?BANKS],
    [move(Bank, To) || To <- [Third, First], Bank <- ?BANKS],
    lists:foreach(fun ct_trees:result/1, Callers),
    [?assertEqual(lists:seq(1, 100), [N || {N, 0} <- bookings(Bank)]) || Bank <- ?BANKS],
    {ok, _} = quorate:create_sandbox(counter, ct_counter:spec(), ?WAIT),
    #{pid := Counter} = move(counter, Second),
    ?assertEqual({error, {badarg, not_a_tree}}, quorate:call({counter, a}, get)),
    ?assertMatch({ok, #{pid := Counter}}, quorate:sandbox(counter))
end).

isolation(Config) -> with_banks(#{}, Config, fun(_) ->
    Run = fun(Fun) -> quorate_tree:run(isolated, {erlang, apply, [Fun, []]},
                                       ?WAIT#{save => true}) end,
    ?assertEqual({ok, nonode@nohost}, Run(fun erlang:node/0)),
    ?assertEqual({error, {unsafe_reply, pid}}, Run(fun erlang:self/0)),
    ?assertEqual({ok, {error, {badarg, {tree, replicate_state}}}},
                 Run(fun() -> quorate:replicate_state(x) end)),
    [?assertMatch({error, {exception, error, <<_/binary>>}},
                  Run(fun() -> ct_bank:transfer(isolated, 1, a, b), error(Make()) end))
     || Make <- [fun erlang:self/0, fun() -> #{'__struct__' => 'Elixir.File.Error'} end]],
    ?assertEqual([], bookings(isolated)),
    ?assertMatch({error, {not_carried, [#{path := [a], reason := table}]}},
                 Run(fun() -> gen_server:call(isolated_a, ets:whereis(ac_tab)) end)),
    await_note(trees_not_carried, "child a (ct_bank), field state._: it has a table"),
    ok = quorate:change_sandbox(isolated, #{tree => #{children => #{a => keep}}}),
    ?awaitMatch({ok, #{not_carried := [], rollbacks := 2}}, quorate_tree:info(isolated)),
    ?assertEqual(ok, quorate_tree:reset(isolated, a)),
    ?assertEqual([], bookings(isolated))
end).

only_changes_are_written(Config) -> with_banks(#{}, Config, fun([First, Second | _]) ->
    [begin
         book(Bank, #{save => true}),
         {ok, _, Version} = quorate:recover_state(Bank),
         ok = quorate:checkpoint_now(Bank, ?WAIT),
         ?assertMatch({ok, _, Version}, quorate:recover_state(Bank)),
         {ok, ok} = quorate:call({Bank, b}, {binary:copy(<<"large">>, 4000), 0}, ?WAIT),
         Checkpoint = ct_trees:async(fun() -> quorate:checkpoint_now(Bank, ?WAIT) end),
         book(Bank, #{save => true}),
         ?assertEqual(ok, ct_trees:result(Checkpoint))
     end || Bank <- ?BANKS],
    survive(fun(Bank) -> move(Bank, First), move(Bank, Second) end),
    survive(fun ct_releases:sleep/1)
end).

no_rebalancing_while_not_carried(Config) -> with_banks(#{}, Config, fun([First | Others]) ->
    [ok = quorate:cordon(Node) || Node <- Others],
    Ids = lists:seq(1, 18),
    {Stuck, Free} = lists:partition(fun(N) -> N rem 3 > 0 end, Ids),
    [{ok, _} = quorate:create_sandbox(N, {ct_plant, start_link, [0]}, ?WAIT#{tree => true})
     || N <- Ids],
    Table = fun(_) -> ets:whereis(ac_tab) end,
    [{ok, ok} = quorate:call({N, []}, Table, #{save => false}) || N <- Stuck],
    [ok = quorate:uncordon(Node) || Node <- Others],
    Workers = fun(Some) -> lists:usort([worker_of(N) || N <- Some]) end,
    await(rebalanced, fun() -> ok = quorate:rebalance_cluster(),
                               Workers(Free) =/= [First] andalso
                                   quorate_server_findings:list(tree) =/= [] end),
    ?assertEqual([First], Workers(Stuck)),
    ok = quorate:drain(First, ?WAIT),
    ok = quorate:uncordon(First),
    await_note(tree_states_set_aside, "not_carried")
end).

a_buffer_is_flushed_once(Config) ->
    File = filename:join(map_get(work, ?config(context, Config)), "flushed"),
    [#{node := First} = Worker, #{node := Second} | _] = ?config(workers, Config),
    on(Worker, fun() ->
        Options = ?WAIT#{tree => #{children => #{ct_buffer => skip_terminate}}},
        Buffer = ct_buffer:child(File),
        [begin
             ok = file:write_file(File, ""),
             {ok, _} = quorate:create_sandbox(tree, Spec, Options),
             ok = ct_trees:call(Child, "a"),
             [move(tree, To) || To <- [First, Second]],
             ct_trees:cycle(),
             ok = ct_trees:call(Child, "b"),
             ?assertEqual({ok, <<>>}, file:read_file(File)),
             ct_trees:remove(),
             ?assertEqual({ok, <<"ab">>}, file:read_file(File))
         end || {Spec, Child} <- [{Buffer, []}, {ct_plant:tree([Buffer]), buffer}]],
        %% A buffer that can't be carried doesn't return, so it has to be flushed. The reference
        %% comes first, or a checkpoint could save the line.
        {ok, _} = quorate:create_sandbox(tree, Buffer, Options),
        move(tree, First),
        [ok = ct_trees:unsaved([], Line) || Line <- [atomics:new(1, []), "c"]],
        move(tree, Second),
        ?assertEqual({ok, <<"abc">>}, file:read_file(File)),
        ct_trees:remove(),
        ?assertEqual({ok, <<"abc">>}, file:read_file(File))
    end).

the_largest_state(Config) ->
    [#{node := First} = Worker, #{node := Second} | _] = ?config(workers, Config),
    on(Worker, fun() ->
        Fill = fun(Id, MiB) ->
            ct_trees:saved(Id, fun(_) -> binary:copy(<<MiB:8192>>, MiB * 1024) end)
        end,
        Sizes = fun() -> [ct_trees:call(Id, {ask, fun byte_size/1}) bsr 20 || Id <- [a, b]] end,
        ct_trees:create([ct_plant:server(Id, <<>>) || Id <- [a, b]]),
        move(tree, First),
        ?assertEqual([{ok, ok}, {ok, ok}], [Fill(a, 31), Fill(b, 32)]),
        ?assertEqual({error, {not_saved, {badarg, state}}}, Fill(a, 33)),
        ct_trees:lose(),
        move(tree, Second),
        ?assertEqual([31, 32], Sizes()),
        ct_trees:remove()
    end).

a_deployment(Config) ->
    with_banks(#{app => bank}, Config, fun(_) -> ok end),
    New = worker("new", "2", Config),
    on(New, fun() ->
        ct_releases:await_offers(2),
        Before = [book(Bank, #{}) || Bank <- ?BANKS],
        _ = ct_releases:healthy(bank, #{canary => 100, auto_revert => false}),
        ?assertEqual({Before, [node(), node()]}, {[bookings(Bank) || Bank <- ?BANKS],
                                                  [worker_of(Bank) || Bank <- ?BANKS]}),
        [true = run(Bank, kill, [a], #{save => false}) || Bank <- ?BANKS],
        ?awaitMatch({ok, #{status := paused, failures := #{crashes := #{new := 2}}}},
                    quorate_deployment:status(bank)),
        {ok, _} = quorate_supervisor:start_link(#{name => rooms, registry => quorate_tree,
                                                  prefix => "tr", key => fun() -> tree end,
                                                  app => bank, timeout => 30000}),
        Start = {gen_server, start_link, [{via, quorate_tree, tree}, ct_plant, 0, []]},
        {ok, _} = quorate_supervisor:start_child(rooms, #{start => Start}),
        {error, {not_carried, _}} = ct_trees:saved([], fun(_) -> atomics:new(1, []) end),
        ?awaitMatch({ok, #{failures := #{failed_checkpoints := #{new := 1}}}},
                    quorate_deployment:status(bank)),
        ct_trees:remove(),
        ct_releases:roll_back(bank, #{}),
        ?assertEqual(Before, [bookings(Bank) || Bank <- ?BANKS]),
        ok = application:stop(quorate)
    end).

%% A child that is linked to another sandbox gets `shutdown' when that one is handed over.
a_stopping_node(Config) ->
    Node = worker("stopping", "1", Config),
    on(Node, fun() ->
        Spec = ct_plant:tree([ct_plant:dynamic(pool, transient)]),
        {ok, _} = quorate:create_sandbox(tree, Spec, ?WAIT#{tree => true}),
        ?awaitMatch({ok, _}, quorate:move_sandbox(tree, node(), ?WAIT)),
        {ok, Child} = supervisor:start_child(pool, [child, 0]),
        {ok, 1} = ct_trees:saved(child, add),
        ok = quorate_leaving:announce(),
        exit(Child, shutdown),
        ok = application:stop(quorate)
    end),
    ?assertEqual(1, on(hd(?config(workers, Config)), fun() -> ct_trees:state(child) end)).

%% Both deadlines pass before the tree runs again. The call cancels only the first.
a_heartbeat_waits_for_the_failover(Config) ->
    #{node := Node} = Doomed = worker("doomed", "1", Config),
    First = hd(?config(workers, Config)),
    Others = [Each || #{node := Each} <- ?config(workers, Config)],
    on(First, fun() ->
        ct_trees:create(ct_waiter:child(a)),
        ?awaitMatch({ok, _}, quorate:move_sandbox(tree, Node, ?WAIT)),
        [ok = quorate:cordon(Each) || Each <- Others],
        ok = ct_trees:call([], [{keep, x, {timer, 3000, silence}}, {timer, 3001, other}])
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Doomed),
    on(First, fun() ->
        ?awaitMatch({ok, #{status := unplaced}}, quorate:sandbox(tree)),
        Beat = ct_trees:async(fun() -> ct_trees:call([], [{cancel, x}]) end),
        timer:sleep(3100),
        [ok = quorate:uncordon(Each) || Each <- Others],
        ok = ct_trees:result(Beat),
        ?awaitMatch([{canceled, x, true}, other], ct_trees:state([])),
        ct_trees:remove()
    end).

a_lost_node(Config) ->
    [First, _, Last] = ?config(workers, Config),
    Before = with_banks(#{}, Config, fun([_, _, Node]) ->
        [begin move(Bank, Node), book(Bank, #{save => true}) end || Bank <- ?BANKS]
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Last),
    ?assertEqual(Before, all_bookings(First)).

a_backup(Config) ->
    Before = with_banks(#{}, Config, fun(_) -> [book(Bank, #{save => true}) || Bank <- ?BANKS] end),
    Old = [{member, hd(?config(members, Config))} | Config],
    _ = ct_rollbacks:backup(["create"], Old),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = ct_rollbacks:backup(["list"], Old),
    [ok = quorate_ct:kill_member(?config(context, Config), M) || M <- ?config(members, Config)],
    Member = ct_rollbacks:member("restored", ["--await-restore", "true"], Config),
    _ = ct_rollbacks:backup(["restore", "--cluster", Cluster], [{member, Member} | Config]),
    ?assertEqual(Before, all_bookings(worker("w4", "1", [{members, [Member]} | Config]))).

a_takeover(Config) ->
    First = ct_takeover:start(Config, []),
    Others = [ct_takeover:boot(Config) || _ <- [2, 3]],
    ok = ct_nodes:connect([First | Others]),
    Nodes = [First | [ct_takeover:run(Node, []) || Node <- Others]],
    true = ct_nodes:await_one(Nodes),
    Saved = on(First, fun() -> create(#{}), [book(Bank, #{save => true}) || Bank <- ?BANKS] end),
    [ct_takeover:kill(Config, Node) || Node <- Nodes],
    Next = ct_takeover:start(Config, []),
    ?assertEqual(Saved, all_bookings(Next)),
    Unsaved = on(Next, fun() -> [book(Bank, #{}) || Bank <- ?BANKS] end),
    ?assertEqual(Unsaved, all_bookings(ct_takeover:deploy(Config, Next))).

%% Helpers

worker(Name, Vsn, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    ok = quorate_ct:call(Node, test_release, install, [#{bank => #{vsn => Vsn}}]),
    [Member | _] = Members = ?config(members, Config),
    Worker = quorate_ct:attach(Node, Members, #{cpu => 4000, memory => 4096, sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.

with_banks(Options, Config, Fun) ->
    ok = quorate_ct:stop_sandboxes(?config(client, Config), hd(?config(members, Config))),
    [First | _] = Workers = ?config(workers, Config),
    Nodes = [Node || #{node := Node} <- Workers],
    on(First, fun() -> create(Options), Fun(Nodes) end).

%% A node that has just been killed may still have the route.
all_bookings(Node) ->
    on(Node, fun() ->
        [begin ?awaitMatch({ok, _}, quorate_tree:info(Bank)), bookings(Bank) end || Bank <- ?BANKS]
    end).

%% With its default priority, an isolated tree would starve on a busy machine.
create(Options) ->
    [begin
         Isolation = Bank =:= isolated andalso #{priority => normal},
         All = Options#{tree => true, isolation => Isolation, timeout => 60000},
         {ok, _} = quorate:create_sandbox(Bank, {ct_bank, Bank}, All),
         ok = run(Bank, open, [], #{})
     end || Bank <- ?BANKS].

run(Bank, Function, Args, Options) ->
    {ok, Result} =
        quorate_tree:run(Bank, {ct_bank, Function, [Bank | Args]}, maps:merge(?WAIT, Options)),
    Result.

bookings(Bank) -> lists:sort(run(Bank, bookings, [], #{})).

book(Bank, Options) ->
    [ok = run(Bank, transfer, [erlang:system_time(), a, To], Options) || To <- [b, c]],
    [_, _, _, _ | _] = bookings(Bank).

survive(Event) ->
    Before = [book(Bank, #{}) || Bank <- ?BANKS],
    lists:foreach(Event, ?BANKS),
    ?assertEqual(Before, [bookings(Bank) || Bank <- ?BANKS]).

move(Id, Node) ->
    {ok, #{worker := Node} = Sandbox} = quorate:move_sandbox(Id, Node, ?WAIT),
    Sandbox.

worker_of(Id) -> map_get(worker, element(2, quorate:await_sandbox(Id, ?WAIT))).

await_note(Name, Text) ->
    await(Name, fun() ->
        [] =/= [true || #{name := Found, detail := Detail}
                            <- maps:get(notes, quorate:perform_health_check(), []),
                        Found =:= Name, string:find(Detail, Text) =/= nomatch]
    end).
