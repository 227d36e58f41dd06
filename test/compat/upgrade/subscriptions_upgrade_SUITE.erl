%% SPDX-License-Identifier: Apache-2.0
%% A subscriber beside a member and an owner of 0.4, which sends no notices.
-module(subscriptions_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_views, [set/2, subscribe/1, id/1, next/1, unread/1]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_owner].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_owner(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    #{node := Owner} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    quorate_ct:on(New, fun() ->
        ?assertEqual({ok, empty}, subscribe(1)),
        set(1, 1),
        {ok, _} = quorate_ct:retry(moved, [busy, worker_not_ready], fun() ->
            quorate:move_sandbox(id(1), Owner, #{timeout => 30000})
        end),
        ok = erpc:call(Owner, ct_views, set, [1, 2]),
        ?assertEqual({changed, 1}, next(1)),
        ?assertEqual({changed, 2}, next(1)),
        set(1, 3),
        ?assertEqual([{changed, 3}], unread(1)),
        ?assertEqual({ok, 3}, quorate_server:peek({ct_views, 1})),
        ok = erpc:call(Owner, quorate_server, delete, [{ct_views, 1}, 30000]),
        ?assertEqual(deleted, next(1)),
        {ok, _} = quorate_registry:register(names, key, 1),
        ?assertEqual({error, unsupported}, quorate_registry:update_value(names, key, fun abs/1))
    end).

old(Path) -> upgrade_release:path("0.4", Path).
