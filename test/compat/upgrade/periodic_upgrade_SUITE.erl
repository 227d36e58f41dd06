%% SPDX-License-Identifier: Apache-2.0
%% Periodic timers beside workers and members of 0.4, which can't read them.
-module(periodic_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).

-define(EVERY, [{timer, tick, {every, 200}, none}]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [an_old_worker_never_gets_the_server, an_old_member_refuses_the_timer].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

an_old_worker_never_gets_the_server(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    {ok, ok} = on(New, fun() -> ct_reminder:add(1, first, ?EVERY) end),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    Id = on(New, fun() -> ct_reminder:id(1) end),
    ?assertEqual({error, unsupported}, quorate_ct:call(New, quorate, move_sandbox, [Id, OldNode])),
    ok = quorate_ct:call(New, application, stop, [quorate]),
    %% The old worker takes other servers.
    {ok, ok} = on(Old, fun() -> ct_reminder:add(2, first, [{timer, once, {in, 0}, none}]) end),
    ?assertMatch({ok, #{status := unplaced}}, quorate_ct:call(Old, quorate, sandbox, [Id])),
    Count = fun() ->
        {ok, {_, 1, #{state := Items}}, _} = quorate_ct:call(Old, quorate, recover_state, [Id]),
        length(Items)
    end,
    Before = Count(),
    _ = quorate_ct:worker(Context, "next", Members, #{}),
    true = await(repeats, fun() -> Count() >= Before + 3 end).

an_old_member_refuses_the_timer(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    on(New, fun() ->
        {ok, ok} = quorate_ct:retry(raised, [unsupported], fun() -> ct_reminder:add(1, a, []) end),
        ?assertEqual({error, {not_saved, unsupported}}, ct_reminder:add(1, b, ?EVERY)),
        ?assertEqual([a], ct_reminder:items(1))
    end).

old(Path) -> upgrade_release:path("0.4", Path).
