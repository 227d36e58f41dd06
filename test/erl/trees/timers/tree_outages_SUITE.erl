%% SPDX-License-Identifier: Apache-2.0
%% Retries of timers, `tree_call_grace' and `restoring/0' on real nodes: with isolation, moves,
%% eviction and the end of a node.
-module(tree_outages_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_crowd, [on/2]).
-import(ct_poller, [call/2, info/2]).

-define(WAIT, #{timeout => 60000}).
%% With its default priority, an isolated tree would starve on a busy machine.
-define(ISOLATED, #{isolation => #{priority => normal}}).
-define(HOUR, 3600000).
%% As in quorate_tree_sleep.
-define(WAKES_AHEAD_MS, 2000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_pause_outlasts_moves_and_eviction, a_pause_outlasts_its_node, a_slow_call_finishes,
     a_drain_cuts_the_grace, sigterm_cuts_the_grace].

init_per_testcase(_, Given) ->
    Started = [{context, quorate_ct:start(outages)} | Given],
    Config = [{members, ct_crowd:members(["q1"], ["--sleeping-max", "0"], Started)} | Started],
    First = worker("w1", Config),
    Ids = on(First, fun() ->
        [ct_poller:create(of_init, root, #{}, Options) || Options <- [?ISOLATED, #{}]]
    end),
    [{first, First}, {second, worker("w2", Config)}, {ids, Ids} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

a_pause_outlasts_moves_and_eviction(Config) -> on(?config(second, Config), fun() ->
    Ids = ?config(ids, Config),
    ?assertEqual([false, false], [call(Id, restoring) || Id <- Ids]),
    Deadlines = begin_outage(Ids),
    [{ok, _} = quorate:move_sandbox(Id, node(), ?WAIT) || Id <- Ids],
    [begin
         [#{at := At}] = info(Id, timers),
         ?assert(At > Deadline - 50)
     end || {Id, Deadline} <- lists:zip(Ids, Deadlines)],
    %% A tree whose timer is due wakes at once, so only its next epoch shows that it has slept.
    Epochs = [epoch(Id) || Id <- Ids],
    [ok = quorate:sleep(Id) || Id <- Ids],
    [begin
         await_later_epoch(Id, Epoch),
         ?assert(os:system_time(millisecond) > Deadline - ?WAKES_AHEAD_MS - 50)
     end || {Id, Epoch, Deadline} <- lists:zip3(Ids, Epochs, Deadlines)],
    assert_recovery(Ids)
end).

a_pause_outlasts_its_node(Config) ->
    Ids = ?config(ids, Config),
    Second = ?config(second, Config),
    on(Second, fun() -> begin_outage(Ids) end),
    quorate_ct:kill_node(?config(context, Config), ?config(first, Config)),
    on(Second, fun() ->
        Node = node(),
        [?awaitMatch({ok, #{worker := Node}}, quorate:sandbox(Id)) || Id <- Ids],
        assert_recovery(Ids)
    end).

%% These trees have no timer, so they look idle once their callers have given up.
a_slow_call_finishes(Config) -> on(?config(second, Config), fun() ->
    Ids = [begin
               Id = ct_poller:create(no_timer, root, #{}, Options#{sleep_after => 2000}),
               begin_slow_calls(12000, [Id]),
               Id
           end || Options <- [?ISOLATED, #{}]],
    [ct_releases:await_status(Id, sleeping) || Id <- Ids],
    ?assertEqual([12000, 12000], [call(Id, slow) || Id <- Ids])
end).

a_drain_cuts_the_grace(Config) -> on(?config(second, Config), fun() ->
    Ids = ?config(ids, Config),
    begin_slow_calls(?HOUR, Ids),
    ok = quorate:drain(map_get(node, ?config(first, Config)), ?WAIT),
    ?assertEqual([none, none], [call(Id, slow) || Id <- Ids])
end).

sigterm_cuts_the_grace(Config) ->
    Ids = ?config(ids, Config),
    #{os_pid := OsPid, peer := Peer} = ?config(first, Config),
    on(?config(second, Config), fun() -> begin_slow_calls(?HOUR, Ids) end),
    ok = quorate_ct:signal(OsPid, "TERM"),
    ?awaitMatch(false, is_process_alive(Peer)),
    on(?config(second, Config), fun() ->
        ?assertEqual([{none, true}, {none, true}],
                     [{call(Id, slow), call(Id, restoring)} || Id <- Ids])
    end).

%% Internals

worker(Name, Config) ->
    Worker = ct_crowd:worker(Name, ?config(members, Config), #{memory => 4096}, [], Config),
    ok = on(Worker, fun() ->
        application:set_env([{quorate, [{tree_call_grace, ?HOUR}]}])
    end),
    Worker.

%% Returns the deadlines of the postponed timers. The outage is over when they come.
%% The isolated tree goes first, because its three restarts can outlast the other tree's pause.
begin_outage(Ids) ->
    [begin
         ok = call(Id, {outage, true}),
         Deadline = ct_poller:await_pause(Id),
         ?awaitMatch([_], [Text || Text <- ct_poller:findings(),
                                   string:find(Text, Id) =/= nomatch]),
         ok = call(Id, {outage, false}),
         Deadline
     end || Id <- Ids].

epoch(Id) ->
    {ok, #{status := running, epoch := Epoch}} = quorate:sandbox(Id),
    Epoch.

await_later_epoch(Id, Epoch) ->
    quorate_ct:await({later_epoch, Id}, fun() ->
        {ok, #{status := Status, epoch := Now}} = quorate:sandbox(Id),
        Status =:= running andalso Now > Epoch
    end).

assert_recovery(Ids) ->
    [begin
         ct_poller:await_polls(Id),
         ?awaitMatch([_], info(Id, timers)),
         ?assertEqual({[], true}, {info(Id, set_aside), call(Id, restoring)})
     end || Id <- Ids],
    ?awaitMatch([], ct_poller:findings()).

begin_slow_calls(Ms, Ids) ->
    [{error, timeout} = quorate:call(ct_poller:server(Id), {slow, Ms}, #{timeout => 1000})
     || Id <- Ids].
