%% SPDX-License-Identifier: Apache-2.0
%% A worker of 0.9.0 reads and continues jobs that have steps in doubt.
-module(doubt_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_continues_the_job].

init_per_suite(Config) -> [{context, quorate_ct:start(doubt_upgrade)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

%% The server is isolated, so the old worker can decode only the atoms that it knows.
an_old_worker_continues_the_job(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"], []),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    Booted = quorate_ct:node(Context, "old", #{ebin => upgrade_release:path("0.9.0", "ebin")}),
    #{node := Old} = Worker = quorate_ct:attach(Booted, Members, #{}),
    _ = [quorate_ct:await_worker(New, Member, Node) || Node <- [New, Worker]],
    true = ct_backup:await_version(New, Members),
    quorate_ct:on(New, fun() ->
        Server = {ct_timeline, 1},
        Id = ct_outbox:id(Server),
        Job = {job, order, {ct_timeline, order, []}, [{on_failure, keep}, {max_attempts, 1}]},
        ok = quorate:cordon(Old),
        %% The job replaces itself, which leaves the record of a cancellation.
        {ok, ok} = quorate_server:call(Server, {[open], [Job, Job]}, 120000),
        #{in_doubt := [_], error := Error} = ct_job:await_status(Server, failed),
        ?assertMatch(#{error := Error}, erpc:call(Old, ct_job, await_status, [Server, failed])),
        ?assertEqual(ct_timeline:story(Server), erpc:call(Old, ct_timeline, story, [Server])),
        ok = quorate:uncordon(Old),
        ?awaitMatch({ok, #{worker := Old}}, quorate:move_sandbox(Id, Old)),
        {ok, #{changed := 1}} = quorate_server:retry_jobs(Id, #{}),
        ?assertNotMatch(#{warning := _}, ct_job:await_status(Server, awaiting))
    end).
