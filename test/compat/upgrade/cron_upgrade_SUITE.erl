%% SPDX-License-Identifier: Apache-2.0
%% Cron timers beside workers and members of 0.5, which can't fire them.
-module(cron_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).

%% Once in 28 years, so it does not fire during the test.
-define(CRON, [{timer, leap, {cron, "0 0 29 2 */7", "UTC"}, none}]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_never_gets_the_server, an_old_member_refuses_the_timer].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_worker_never_gets_the_server(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    {Id, Timers} = on(New, fun() ->
        {ok, ok} = add(first, ?CRON),
        {ct_reminder:id(1), quorate_server:timers({ct_reminder, 1})}
    end),
    {ok, [#{at := At, cron := _}]} = Timers,
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    ?assertEqual({error, unsupported}, quorate_ct:call(New, quorate, move_sandbox, [Id, OldNode])),
    ok = quorate_ct:call(New, application, stop, [quorate]),
    on(Old, fun() ->
        true = await(unplaced, fun() ->
            case quorate:sandbox(Id) of
                {ok, #{status := Status}} -> Status =:= unplaced;
                {error, _} -> false
            end
        end),
        ?assertMatch({ok, [#{key := leap, at := At}]}, quorate:timers(Id))
    end),
    Next = quorate_ct:worker(Context, "next", Members, #{}),
    quorate_ct:await_worker(Next, Member, Next),
    on(Next, fun() ->
        ?assertEqual([first], ct_reminder:items(1)),
        ?assertEqual(Timers, quorate_server:timers({ct_reminder, 1}))
    end).

an_old_member_refuses_the_timer(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    on(New, fun() ->
        {ok, ok} = add(a, [{timer, tick, {every, 3600000}, none}]),
        ?assertEqual({error, {not_saved, unsupported}}, ct_reminder:add(1, b, ?CRON)),
        ?assertEqual([a], ct_reminder:items(1))
    end).

%% A new cluster has yet to raise its version.
add(Item, Actions) ->
    quorate_ct:retry(version, [unsupported, {not_saved, unsupported}],
                     fun() -> ct_reminder:add(1, Item, Actions) end).

old(Path) -> upgrade_release:path("0.5", Path).
