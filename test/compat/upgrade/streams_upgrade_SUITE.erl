%% SPDX-License-Identifier: Apache-2.0
%% Kept events and large views beside a worker of 0.5, which is first relay and then owner.
-module(streams_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_streams, [call/1, follow/0, next/0, move/1]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_relay_and_an_old_owner].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_relay_and_an_old_owner(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    #{node := Current} = New = quorate_ct:worker(Context, "new", [Member], #{}),
    #{node := Earlier} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    Large = rand:bytes(20000),
    quorate_ct:on(Old, fun() ->
        call({add, Large}),
        move(Current),
        {ok, [Large]} = quorate_server:subscribe({ct_streams, 1}, 60000),
        Self = self(),
        Task = fun() -> ct_streams:run([{keep, [1, 2]}, {ask, Self}]) end,
        call({actions, [{async, a, Task}]}),
        Pid = ct_streams:job(),
        ?assertEqual([{event, 1}, {event, 2}], [next(), next()]),
        Pid ! {script, []},
        ?assertEqual({changed, [{a, {ok, [1, 2]}}, Large]}, next()),
        call({actions, [{publish, last}]}),
        ?assertEqual({event, last}, next())
    end),
    quorate_ct:on(New, fun() ->
        move(Earlier),
        View = follow(),
        call({add, second}),
        call({actions, [{publish, last}]}),
        ?assertEqual([{changed, [second | View]}, {event, last}], [next(), next()])
    end).

old(Path) -> upgrade_release:path("0.5", Path).
