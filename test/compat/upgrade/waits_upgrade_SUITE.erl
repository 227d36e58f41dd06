%% SPDX-License-Identifier: Apache-2.0
%% Jobs that wait, beside workers and members of 0.6.0, which don't know them.
-module(waits_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker_never_gets_the_job, the_job_pauses_until_the_upgrade].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% The first job waits, and the second has only a signal so far. Then the old worker is the only
%% worker for a while.
an_old_worker_never_gets_the_job(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    true = ct_backup:await_version(New, Members),
    on(New, fun() ->
        start(1, ct_wait:job(j, [{await, [a]}])),
        ct_wait:reached(1, a),
        start(2, ct_wait:job(j, [{await, [a]}], [{limit, later}])),
        ct_wait:signal(2, j, a, early)
    end),
    #{node := OldNode} = Old =
        quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    on(New, fun() ->
        [?assertEqual({error, unsupported}, ct_outbox:move(Key, OldNode)) || Key <- [1, 2]],
        ct_outbox:sleep(1),
        ok = quorate:cordon(node())
    end),
    Signal = fun(Ms) ->
        quorate_server:call(ct_outbox:server(1), {[], [{signal, j, a, from_old}]},
                            #{timeout => Ms, request_id => signal})
    end,
    ?assertMatch({error, _}, on(Old, fun() -> Signal(1000) end)),
    ok = on(New, fun() -> quorate:uncordon(node()) end),
    ?assertEqual({ok, ok}, on(Old, fun() -> Signal(60000) end)),
    on(New, fun() ->
        ok = quorate_server:set_limit(later, #{concurrency => 1}),
        ct_outbox:await(items, 1, [{j, {ok, [{ok, from_old}]}}]),
        ct_outbox:await(items, 2, [{j, {ok, [{ok, early}]}}])
    end).

the_job_pauses_until_the_upgrade(Config) ->
    Context = ?config(context, Config),
    Spec = quorate_ct:member(Context, "q", lists:zip(["q"], quorate_ct:free_ports(1)), []),
    Old = quorate_ct:start_member(Context, Spec#{program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Old], #{}),
    quorate_ct:await_worker(New, Old, New),
    on(New, fun() ->
        start(1, ct_wait:job(j, [{await, [a]}], [{max_attempts, 1}, {timeout, 60000}])),
        ct_outbox:await(work, 1, [{job, waiting}]),
        ?assertEqual({error, {not_saved, unsupported}},
                     ct_outbox:call(1, {[lost], [{signal, j, a, refused}]}))
    end),
    quorate_ct:kill_member(Context, Old),
    Upgraded = quorate_ct:start_member(Context, Spec),
    quorate_ct:await_worker(New, Upgraded, New),
    true = ct_backup:await_version(New, [Upgraded]),
    on(New, fun() ->
        ct_wait:reached(1, a),
        ct_wait:signal(1, j, a, taken),
        ct_outbox:await(items, 1, [{j, {ok, [{ok, taken}]}}])
    end).

%% A new cluster has yet to raise its version.
start(Key, Job) ->
    {ok, ok} = quorate_ct:retry(version, [unsupported, {not_saved, unsupported}],
                                fun() -> ct_outbox:call(Key, {[], [Job]}) end).

old(Path) -> upgrade_release:path("0.6.0", Path).
