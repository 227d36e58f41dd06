%% SPDX-License-Identifier: Apache-2.0
%% The names of trees, from a node that stays while the trees move.
-module(tree_names_cluster_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_trees, [result/1]).

-define(WAIT_MS, 60000).
-define(WAIT, #{timeout => ?WAIT_MS}).

suite() -> [{timetrap, {seconds, 240}}].

%% The isolated tree comes first, so that its worker has loaded nothing for an ordinary one.
all() ->
    [an_isolated_tree, no_call_fails_in_moves_and_restarts, a_caller_gives_up, a_lost_node,
     a_tree_watches_another, no_quorum_is_no_absence].

init_per_suite(Given) ->
    Config = ct_cluster:start(quorate_ct:start(tree_names), ["--sleeping-max", "0"], Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    [{home, worker("home", Config)}, {away, map_get(node, worker("away", Config))} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

no_call_fails_in_moves_and_restarts(Config) ->
    #{node := Here} = Home = ?config(home, Config),
    #{node := There} = First = worker("r0", Config),
    Ids = [plain, saved],
    Senders = on(Home, fun() ->
        [create(Id, #{tree => #{save_calls => Id =:= saved}}) || Id <- Ids],
        lists:flatmap(fun start_senders/1, Ids)
    end),
    MoveAll = fun(Node) -> on(Home, fun() -> [move(Id, Node) || Id <- Ids] end) end,
    [MoveAll(Node) || _ <- lists:seq(1, 10), Node <- [Here, ?config(away, Config), There]],
    Replace = fun(Name, #{node := Node} = Old) ->
                      MoveAll(Node),
                      New = worker(Name, Config),
                      ok = on(Old, fun() -> application:stop(quorate) end),
                      ok = quorate_ct:kill_node(?config(context, Config), Old),
                      New
              end,
    _ = lists:foldl(Replace, First, ["r1", "r2", "r3"]),
    ct:pal("messages of each sender: ~w", [on(Home, fun() -> stop_senders(Senders) end)]).

an_isolated_tree(Config) -> on(?config(home, Config), fun() ->
    create(confined, #{tree => #{save_calls => true}, isolation => #{priority => normal}}),
    Senders = start_senders(confined),
    [move(confined, Node) || Node <- [node(), ?config(away, Config), node()]],
    _ = stop_senders(Senders),
    Where = fun({Caller, _} = From) -> gen_server:reply(From, node(Caller)) end,
    ?assertEqual(nonode@nohost, call(confined, {defer, Where})),
    ?assertExit({{unsafe_reply, pid}, _}, call(confined, caller)),
    Saved = call(confined, get),
    ?assertExit({badarg, _}, call(confined, fun(_) -> exit(badarg) end)),
    ?assertEqual(Saved, call(confined, get)),
    ok = quorate:cast({confined, a}, fun(_) -> 7 end),
    ?assertEqual(7, sys:get_state(name(confined))),
    ok = quorate:stop_sandbox(confined)
end).

a_caller_gives_up(Config) -> on(?config(home, Config), fun() ->
    Away = ?config(away, Config),
    ok = erpc:call(Away, application, set_env, [quorate, tree_call_grace, 5000]),
    create(stuck, #{tree => true}),
    move(stuck, Away),
    Hang = fun(_) -> timer:sleep(infinity) end,
    ?assertExit({timeout, _}, gen_server:call(name(stuck), Hang, 100)),
    ?awaitMatch(#{}, catch gen_server:call(name(stuck), get, 20000)),
    ?assertMatch({ok, #{rollbacks := 1}}, quorate_tree:info(stuck)),
    ok = erpc:call(Away, application, unset_env, [quorate, tree_call_grace])
end).

a_lost_node(Config) ->
    #{node := Node} = Doomed = worker("doomed", Config),
    Pid = on(?config(home, Config), fun() ->
        create(lost, #{tree => #{save_calls => true}}),
        move(lost, Node),
        ok = call(lost, fun(_) -> 41 end),
        quorate_tree:whereis_name({lost, a})
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Doomed),
    on(?config(home, Config), fun() ->
        ?assertEqual(Pid, quorate_tree:whereis_name({lost, a})),
        ?assertEqual(42, gen_server:call(Pid, add, ?WAIT_MS)),
        true = ct_releases:sleep(lost),
        ?assertEqual(43, gen_server:call(Pid, add, ?WAIT_MS))
    end).

a_tree_watches_another(Config) ->
    #{node := Node} = Leaver = worker("leaver", Config),
    on(?config(home, Config), fun() ->
        [begin create(Id, #{tree => true}), move(Id, Node) end || Id <- [watcher, watched]],
        ok = call(watcher, fun(_) ->
                                   Pid = quorate_tree:whereis_name({watched, a}),
                                   {monitor(process, Pid), Pid}
                           end)
    end),
    ok = on(Leaver, fun() -> application:stop(quorate) end),
    on(?config(home, Config), fun() ->
        {Ref, Pid} = call(watcher, get),
        ?assertEqual(#{}, gen_server:call(Pid, get, ?WAIT_MS)),
        ?assertEqual({Ref, Pid}, call(watcher, get)),
        ok = quorate:stop_sandbox(watched),
        ?awaitMatch({got, {'DOWN', Ref, process, Pid, _}}, call(watcher, get))
    end).

no_quorum_is_no_absence(Config) ->
    [_ = quorate_ct:kill_member(?config(context, Config), Member)
     || Member <- tl(?config(members, Config))],
    on(?config(home, Config), fun() ->
        ?awaitMatch({error, no_quorum}, quorate:sandbox(unknown)),
        ?assertExit({no_quorum, _}, quorate_tree:whereis_name(unknown)),
        ?assertExit({no_quorum, _}, call(unknown, get))
    end).

%% Helpers

%% Each numbers its messages. The server counts those that come in their turn, so it stays behind
%% if one is lost, repeated or overtaken.
start_senders(Id) ->
    [spawn(fun() -> send(To, Sender, 0) end)
     || {Sender, To} <- lists:enumerate([name(Id), name(Id), quorate_tree:whereis_name({Id, a})])].

send(To, Sender, Count) ->
    Step = fun(N) ->
                   fun(Counts) when map_get(Sender, Counts) =/= N - 1 -> Counts#{Sender => -N};
                      (Counts) -> Counts#{Sender => N}
                   end
           end,
    Request = gen_server:send_request(To, Step(Count + 1)),
    [begin gen_server:cast(To, Step(Count + N)), timer:sleep(N div 4) end || N <- [2, 3, 4, 5]],
    {reply, ok} = gen_server:receive_response(Request, ?WAIT_MS),
    ?assertEqual(Count + 5, map_get(Sender, gen_server:call(To, get, ?WAIT_MS))),
    receive stop -> exit({result, Count + 5}) after 0 -> send(To, Sender, Count + 5) end.

stop_senders(Pids) ->
    [begin Ref = monitor(process, Pid), Pid ! stop, result({Pid, Ref}) end || Pid <- Pids].

name(Id) -> {via, quorate_tree, {Id, a}}.

call(Id, Request) -> gen_server:call(name(Id), Request, ?WAIT_MS).

create(Id, Options) ->
    Spec = ct_plant:tree([(ct_plant:named(name(Id), #{}))#{id := a}]),
    {ok, _} = quorate:create_sandbox(Id, Spec, maps:merge(?WAIT, Options)).

move(Id, Node) ->
    _ = call(Id, get),
    {ok, #{worker := Node}} = quorate:move_sandbox(Id, Node, ?WAIT).

worker(Name, Config) ->
    [Member | _] = Members = ?config(members, Config),
    Worker = quorate_ct:worker(?config(context, Config), Name, Members,
                               #{cpu => 4000, memory => 4096, sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.
