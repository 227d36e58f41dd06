%% SPDX-License-Identifier: Apache-2.0
%% Outboxes beside workers and members of 0.4, which can't read them.
-module(outbox_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, call/2, send/2, id/1, items/1, await/3, move/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker, an_old_member].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% The receiver runs on the old worker, and the message waits for its move.
an_old_worker(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    #{node := NewNode} = New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    #{node := OldNode} = Old = upgrade_release:cordoned_worker(Context, "0.4", Member, New),
    on(New, fun() -> [act(Key, [first], []) || Key <- [1, 2]] end),
    ok = quorate_ct:call(New, quorate, uncordon, [OldNode]),
    on(New, fun() ->
        {ok, #{pid := Pid}} = move(2, OldNode),
        act(1, [], [{send, {ct_outbox, 2}, waits, [{max_attempts, 1}]}, send(3, creates)]),
        await(work, 1, [{message, waiting}]),
        ?assertMatch({ok, [#{reason := <<"unsupported">>}]}, quorate_server:work(id(1))),
        ?assertEqual({{ok, Pid}, [first]}, {call(2, fun erlang:self/0), items(2)}),
        {ok, _} = move(2, NewNode),
        await(items, 2, [first, waits]),
        [?assertEqual({error, unsupported}, move(Key, OldNode)) || Key <- [1, 2, 3]]
    end),
    ok = quorate_ct:call(New, application, stop, [quorate]),
    on(Old, fun() ->
        act(4, [first], []),
        [await(status, Key, unplaced) || Key <- [1, 2, 3]]
    end).

an_old_member(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    true = ct_backup:await_version(New, [Member]),
    on(New, fun() ->
        act(1, [a], []),
        ?assertEqual({error, {not_saved, unsupported}}, call(1, {[lost], [send(2, lost)]})),
        act(1, [b], []),
        ?assertEqual(#{vsn => 1, state => [a, b]}, ct_outbox:value(1))
    end).

old(Path) -> upgrade_release:path("0.4", Path).
