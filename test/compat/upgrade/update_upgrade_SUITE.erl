%% SPDX-License-Identifier: Apache-2.0
%% update_all/3 and upgrade/2 beside a worker of 0.6.0, which doesn't know them.
-module(update_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_prevents_the_update].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_worker_prevents_the_update(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Ebin = upgrade_release:path("0.6.0", "ebin"),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    quorate_ct:await_worker(Old, Member, Old),
    {ok, 1} = quorate_ct:call(Old, ct_server, call, [1, {add, a}]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    quorate_ct:on(New, fun() ->
        Clear = fun(_, _) -> {ok, []} end,
        Refusal = {error, {different_code, [OldNode]}},
        ?assertEqual(Refusal, quorate_server:update_all(ct_server, Clear)),
        ?assertEqual(Refusal, quorate_server:upgrade(ct_server)),
        ?assertMatch({ok, #{changed := 1}},
                     quorate_server:update_all(ct_server, Clear, #{dry_run => true})),
        ?assertEqual({ok, #{1 => 1}}, quorate_server:versions(ct_server)),
        %% The request of a run that began before that worker came.
        {ok, Address} = quorate_server_options:address({ct_server, 1}),
        Late = #{change => Clear, vsn => 1, timeout => 30000, was_asleep => false},
        ?assertEqual({error, unsupported},
                     quorate_server_client:outbox(Address, {update, Late}, false, 30000)),
        ?assertEqual({ok, [a]}, ct_server:call(1, items))
    end).
