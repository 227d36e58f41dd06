%% SPDX-License-Identifier: Apache-2.0
%% Trees in planned events: deployments, stops during a long poll, and changes of the option
%% `wake_for_timers'. One worker has version 1 of the applications, and the other has version 2.
-module(tree_deployments_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_releases, [await_status/2, healthy/2, roll_back/2]).

-define(MS, 30000).
-define(WAIT, #{timeout => ?MS}).
%% A frozen tree would keep a caller waiting for at least 5 s.
-define(ANSWER_MS, 3500).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [an_acknowledged_end_survives_a_rollback, dropping_writes_undoes_an_end,
     a_room_that_has_ended_is_absent, a_long_poll_freezes_no_move, a_long_poll_keeps_a_tree_awake,
     a_sleeper_with_a_timer_wakes_once, a_long_poll_freezes_no_shutdown].

init_per_suite(Given) ->
    Started = [{context, quorate_ct:start(tree_deployments)} | Given],
    Config = [{members, ct_crowd:members(["q1"], [], Started)} | Started],
    Old = worker("old", "1", Config),
    [{old, Old}, {new, worker("new", "2", Config)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

an_acknowledged_end_survives_a_rollback(Config) -> on_old(Config, fun() ->
    [create(Id, #{app => kept}) || Id <- [paid, stopped, by_cast]],
    _ = deploy(kept, #{}),
    ?assertEqual({paid, 5.0}, call(paid, close)),
    ok = gen_server:stop(name(stopped)),
    ok = gen_server:cast(name(by_cast), close),
    [await_status(Id, {failed, ended_in_deployment}) || Id <- [paid, stopped, by_cast]],
    roll_back(kept, #{}),
    await_status(by_cast, running),
    ?assertEqual(5.0, call(by_cast, euros)),
    ?assertExit(_, call(paid, close)),
    [await_status(Id, not_found) || Id <- [paid, stopped]]
end).

dropping_writes_undoes_an_end(Config) -> on_old(Config, fun() ->
    create(undone, #{app => dropped}),
    _ = deploy(dropped, #{}),
    ?assertEqual({paid, 5.0}, call(undone, close)),
    await_status(undone, {failed, ended_in_deployment}),
    roll_back(dropped, #{revert_state => true}),
    await_status(undone, running),
    ?assertEqual(5.0, call(undone, euros))
end).

a_room_that_has_ended_is_absent(Config) -> on_old(Config, fun() ->
    [create(Id, #{app => rooms}) || Id <- [room, again]],
    Number = deploy(rooms, #{}),
    Ref = monitor(process, quorate_tree:whereis_name(room)),
    [{paid, _} = call(Id, close) || Id <- [room, again]],
    ?assertEqual(normal, receive {'DOWN', Ref, _, _, Why} -> Why after ?MS -> silent end),
    ?assertEqual(undefined, quorate_tree:whereis_name(room)),
    ?assertExit({noproc, _}, call(room, euros)),
    ?assertEqual({error, not_found}, quorate:call({room, []}, euros)),
    ?assertEqual({error, not_found}, quorate_tree:run(room, {erlang, node, []})),
    ?assertMatch({ok, #{status := {failed, ended_in_deployment}}}, quorate:sandbox(room)),
    ?assertMatch({ok, {'$quorate_tree', _, _}, _}, quorate:recover_state(room)),
    create(again, #{app => rooms}),
    ?assertEqual(5.0, call(again, euros)),
    {ok, _} = quorate_deployment:finish(Number),
    await_status(room, not_found)
end).

a_long_poll_freezes_no_move(Config) ->
    #{node := New} = ?config(new, Config),
    assert_answers(Config, fun() ->
        Trees = [{Id, ct_trees:async(fun() -> slowest_read(Id) end)} || Id <- polled(move, node())],
        Move = fun({Id, _}) -> {ok, _} = quorate:move_sandbox(Id, New, ?WAIT) end,
        _ = test_release:each(Move, Trees),
        slowest(Trees)
    end).

a_long_poll_keeps_a_tree_awake(Config) -> assert_answers(Config, fun() ->
    Ids = polled(sleep, node()),
    Trees = [{Id, ct_trees:async(fun() -> slowest_read(Id) end)} || Id <- Ids],
    Before = [call(Id, pid) || Id <- Ids],
    Self = self(),
    1 = erlang:trace_pattern({quorate_agent_stops, stays, 3}, true, [{meta, Self}]),
    [ok = quorate:sleep(Id) || Id <- Ids],
    [receive {trace_ts, _, _, _, _} -> ok after ?MS -> error(asleep) end || _ <- Ids],
    1 = erlang:trace_pattern({quorate_agent_stops, stays, 3}, false, [meta]),
    Slowest = slowest(Trees),
    ?assertEqual(Before, [call(Id, pid) || Id <- Ids]),
    [ok = call(Id, release) || Id <- Ids],
    [?awaitMatch({ok, #{status := sleeping}}, begin quorate:sleep(Id), quorate:sandbox(Id) end)
     || Id <- Ids],
    Slowest
end).

%% This stops the new worker, so it comes last.
a_long_poll_freezes_no_shutdown(Config) ->
    #{node := New, os_pid := OsPid} = Worker = ?config(new, Config),
    ok = ct_crowd:call(Worker, quorate_leaving, init, [#{stop_timeout => 15000}]),
    assert_answers(Config, fun() ->
        Trees = [{Id, ct_trees:async(fun() -> slowest_read(Id) end)} || Id <- polled(stop, New)],
        ok = quorate_ct:signal(OsPid, "TERM"),
        [?awaitMatch(true, node(call(Id, pid)) =:= node()) || {Id, _} <- Trees],
        slowest(Trees)
    end).

a_sleeper_with_a_timer_wakes_once(Config) -> on_old(Config, fun() ->
    Wakes = #{wake_for_timers => true},
    Changes = [{timed, Wakes}, {idle, Wakes}, {lazy, true}],
    [create(Id, #{tree => #{wake_for_timers => false}}) || {Id, _} <- Changes],
    [true = call(Id, {timer, 3600000, {add, 1}}) || Id <- [timed, lazy]],
    [ct_releases:sleep(Id) || {Id, _} <- Changes],
    [ok = quorate:change_sandbox(Id, #{tree => Tree}) || {Id, Tree} <- Changes],
    ?assertEqual([running, sleeping, sleeping], [status(Id) || {Id, _} <- Changes]),
    ct_releases:sleep(timed),
    ok = quorate:change_sandbox(timed, #{tree => Wakes}),
    ?assertEqual(sleeping, status(timed))
end).

%% Internals

worker(Name, Vsn, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    Apps = maps:from_keys([kept, dropped, rooms], #{vsn => Vsn}),
    ok = quorate_ct:call(Node, test_release, install, [Apps]),
    ok = quorate_ct:call(Node, ct_till, load, [1]),
    Worker = quorate_ct:attach(Node, ?config(members, Config), #{sandboxes => 100}),
    Count = list_to_integer(Vsn),
    quorate_ct:on(Worker, fun() ->
        ?awaitMatch([Count, Count, Count],
                    [length(Offered) || #{apps := All} <- [quorate_deployment:list()],
                                        #{offered := Offered} <- All])
    end),
    Worker.

on_old(Config, Fun) -> quorate_ct:on(?config(old, Config), fun() -> _ = Fun(), ok end).

deploy(App, Options) -> healthy(App, Options#{canary => 100, auto_revert => false}).

create(Id, Options) ->
    All = maps:merge(?WAIT#{tree => true}, Options),
    {ok, _} = quorate:ensure_sandbox(Id, ct_till:child(Id), All),
    ok = call(Id, {add, 5}).

name(Id) -> {via, quorate_tree, Id}.

call(Id, Request) -> gen_server:call(name(Id), Request, ?MS).

status(Id) ->
    {ok, #{status := Status}} = quorate:sandbox(Id),
    Status.

%% Returns a tree for each way to make a long poll, with that poll under way.
polled(Prefix, Node) ->
    [begin
         Id = lists:concat([Prefix, "-", Way]),
         create(Id, #{}),
         {ok, #{pid := Pid}} = quorate:move_sandbox(Id, Node, ?WAIT),
         _ = spawn(fun() -> catch poll(Way, Id, Pid) end),
         ?awaitMatch(true, call(Id, is_polled)),
         Id
     end || Way <- [name, pid, unsaved]].

poll(name, Id, _) -> gen_server:call(name(Id), poll, infinity);
poll(pid, _, Pid) -> gen_server:call(Pid, poll, infinity);
poll(unsaved, Id, _) -> quorate:call({Id, []}, poll, #{save => false, timeout => 100000}).

slowest_read(Id) -> slowest_read(Id, 0).

slowest_read(Id, Most) ->
    {Us, 5.0} = timer:tc(fun() -> call(Id, euros) end),
    receive stop -> max(Most, Us div 1000)
    after 100 -> slowest_read(Id, max(Most, Us div 1000))
    end.

slowest(Trees) ->
    [Pid ! stop || {_, {Pid, _}} <- Trees],
    lists:max([ct_trees:result(Reader) || {_, Reader} <- Trees]).

assert_answers(Config, Fun) ->
    Slowest = quorate_ct:on(?config(old, Config), Fun),
    ?assertWithin(?ANSWER_MS, Slowest).
