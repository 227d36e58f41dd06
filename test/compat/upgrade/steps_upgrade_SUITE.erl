%% SPDX-License-Identifier: Apache-2.0
%% Steps of jobs beside workers and members of 0.5, which don't know them.
-module(steps_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_never_gets_the_server, an_old_member_refuses_before_the_step].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_worker_never_gets_the_server(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    true = ct_backup:await_version(New, Members),
    on(New, fun() -> saved = ct_job:step(start(), a, saved) end),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    ?assertEqual({error, unsupported}, on(New, fun() -> ct_outbox:move(1, OldNode) end)).

an_old_member_refuses_before_the_step(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    on(New, fun() ->
        Run = start(),
        Step = fun() -> quorate_server:step(a, fun() -> error(executed) end) end,
        ?assertEqual({raised, {step_not_saved, a, unsupported}}, ct_job:do(Run, Step)),
        ct_job:finish(Run, fun() -> done end),
        ct_outbox:await(items, 1, [{j, {ok, done}}])
    end).

%% A new cluster has yet to raise its version.
start() ->
    {ok, ok} = quorate_ct:retry(version, [unsupported, {not_saved, unsupported}],
                                fun() -> ct_outbox:call(1, {[], [ct_job:job(j, [])]}) end),
    element(1, ct_job:next(j)).

old(Path) -> upgrade_release:path("0.5", Path).
