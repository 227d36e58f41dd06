%% SPDX-License-Identifier: Apache-2.0
%% Jobs that are kept after their last attempt, in local mode and with a member.
-module(failed_jobs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 2}, {backoff, 1}]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}].

groups() ->
    [{local, [], [a_failed_job_stays, a_missing_function, the_default_of_a_server]},
     {member, [], [a_failed_job_stays, isolated]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(failed_jobs),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(member, Config) ->
    Context = quorate_ct:start(failed_jobs),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        try Fun()
        after
            ct_outbox:set(options, #{}),
            [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).

buggy(Name, Options) -> {job, Name, {ct_job, needs_fix, [bug]}, Options}.

mark(Key) ->
    {ok, _, Options} = quorate_chain_store:read(id(Key), 0, 5000),
    quorate_server_job_mark:of_options(Options).

a_failed_job_stays(Config) -> on(Config, fun() ->
    act(1, [], [buggy(j, ?KEEP)]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, [#{attempts := 2, reason := <<"bug">>}]}, quorate_server:work(id(1))),
    ?assertEqual(failed, mark(1)),
    ?assertEqual(ok, quorate_server:await_work(id(1), 10000)),
    ct_outbox:sleep(1),
    [?assertEqual({ok, 0}, quorate_server:Function(all, Status))
     || Function <- [release_work, discard_work], Status <- [held, waiting]],
    ?assertEqual({[], sleeping}, {ct_outbox:items(1), ct_outbox:status(1)}),
    act(1, [], [{cancel_task, j}]),
    ?assertEqual({[], none}, {ct_outbox:work(1), mark(1)})
end).

a_missing_function(Config) -> on(Config, fun() ->
    act(1, [], [{job, j, {ct_job, renamed, []}, [{on_failure, keep}]}]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, [#{attempts := 1, reason := <<"undef">>}]}, quorate_server:work(id(1)))
end).

the_default_of_a_server(Config) -> on(Config, fun() ->
    ct_outbox:set(options, #{on_failure => keep}),
    act(1, [], [buggy(kept, [{max_attempts, 1}]),
                buggy(handled, [{max_attempts, 1}, {on_failure, handle_async}])]),
    await(work, 1, [{job, failed}]),
    ?assertMatch([{handled, {exit, {bug, _}}}], ct_outbox:items(1))
end).

isolated(Config) -> on(Config, fun() ->
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(1),
    act(1, [], [buggy(j, ?KEEP)]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, _, #{job_states := true, job_status := {failed, _}}},
                 quorate_chain_store:read(id(1), 0, 5000))
end).
