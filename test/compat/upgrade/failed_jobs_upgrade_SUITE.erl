%% SPDX-License-Identifier: Apache-2.0
%% Jobs with `on_failure => keep' beside workers and members of 0.6.0, which don't know them.
-module(failed_jobs_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_never_gets_the_server, an_old_member_refuses_the_job].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_worker_never_gets_the_server(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    #{node := NewNode} = New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    true = ct_backup:await_version(New, Members),
    on(New, fun() ->
        {ok, ok} = start([{on_failure, keep}, {max_attempts, 1}], [{not_saved, unsupported}]),
        ct_outbox:await(work, 1, [{job, failed}])
    end),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    on(New, fun() ->
        ?assertEqual({error, unsupported}, ct_outbox:move(1, OldNode)),
        ct_outbox:sleep(1),
        ok = quorate:cordon(NewNode),
        ?assertMatch({error, _}, quorate:wake(ct_outbox:id(1), #{timeout => 1000})),
        ok = quorate:uncordon(NewNode),
        ?assertEqual({ok, NewNode}, ct_outbox:call(1, fun erlang:node/0)),
        ?assertEqual([{job, failed}], ct_outbox:work(1))
    end).

%% Other jobs can be listed and changed there, without an index and an audit record.
an_old_member_refuses_the_job(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    on(New, fun() ->
        {ok, ok} = start([{backoff, {1, 3600000}}, {max_attempts, 1000}],
                         [{not_saved, unsupported}]),
        ?assertEqual({error, {not_saved, unsupported}}, start([{on_failure, keep}], [])),
        ?awaitMatch({ok, #{jobs := [_]}}, quorate_server:jobs(all, #{status => failing})),
        ?awaitMatch({ok, #{changed := 1}}, quorate_server:discard_jobs(all, #{status => failing}))
    end).

%% A new cluster has yet to raise its version.
start(Options, Temporary) ->
    Job = {job, j, {ct_job, needs_fix, [bug]}, Options},
    quorate_ct:retry(version, [unsupported | Temporary],
                     fun() -> ct_outbox:call(1, {[], [Job]}) end).

old(Path) -> upgrade_release:path("0.6.0", Path).
