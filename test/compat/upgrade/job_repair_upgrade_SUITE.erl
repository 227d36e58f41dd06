%% SPDX-License-Identifier: Apache-2.0
%% Corrections of jobs beside a worker of 0.8.0, and of 0.7.0, which doesn't know them.
-module(job_repair_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, id/1]).
-import(ct_job, [await_status/2]).
-import(quorate_server, [retry_jobs/2]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 1}]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, with_0_8_0}, {group, with_0_7_0}].

groups() ->
    [{with_0_8_0, [], [an_old_worker_corrects_a_new_job, a_new_worker_corrects_an_old_job,
                       an_old_worker_continues_a_corrected_job]},
     {with_0_7_0, [], [an_old_worker_refuses_corrections, an_old_worker_continues_a_corrected_job,
                       a_large_error_of_an_old_worker_is_hidden]}].

init_per_group(with_0_8_0, Config) -> start("0.8.0", Config);
init_per_group(with_0_7_0, Config) -> start("0.7.0", Config).

start(Release, Config) ->
    Context = quorate_ct:start(job_repair_upgrade),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    Ebin = upgrade_release:path(Release, "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, Members),
    [{context, Context}, {new, New}, {old, map_get(node, Old)} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

an_old_worker_corrects_a_new_job(Config) -> on(?config(new, Config), fun() ->
    fail_and_correct(1, node(), ?config(old, Config))
end).

a_new_worker_corrects_an_old_job(Config) -> on(?config(new, Config), fun() ->
    fail_and_correct(2, ?config(old, Config), node())
end).

an_old_worker_refuses_corrections(Config) -> on(?config(new, Config), fun() ->
    [place(Key, ?config(old, Config)) || Key <- [1, 2]],
    act(1, [], [{job, j, {ct_job, saves_an_error, []}, ?KEEP}]),
    #{failed_steps := Steps} = Before = await_status(1, failed),
    [?assertEqual({error, unsupported}, retry_jobs(id(1), Options))
     || Options <- [#{forget => Steps}, #{job_options => #{timeout => 1}}]],
    ?assertEqual([Before], ct_job:listed(1)),
    ?assertMatch({ok, #{changed := 1}}, retry_jobs(id(1), #{})),
    act(2, [], [{job, poison, {erlang, node, []}}]),
    _ = await_status(2, finished),
    ?assertEqual({error, unsupported}, retry_jobs(id(2), #{status => finished}))
end).

an_old_worker_continues_a_corrected_job(Config) -> on(?config(new, Config), fun() ->
    place(3, node()),
    act(3, [], [ct_wait:job(j, [{await, [a]}, {await, [b]}]), {signal, j, a, wrong}]),
    ct_wait:reached(3, b),
    {ok, #{changed := 1}} = retry_jobs(id(3), #{status => awaiting, forget => [a],
                                                job_options => ?KEEP}),
    ct_wait:reached(3, a),
    place(3, ?config(old, Config)),
    act(3, [], [{signal, j, Name, right} || Name <- [a, b]]),
    ct_outbox:await(items, 3, [placed, placed, {j, {ok, [{ok, right}, {ok, right}]}}])
end).

a_large_error_of_an_old_worker_is_hidden(Config) -> on(?config(new, Config), fun() ->
    place(4, ?config(old, Config)),
    Struct = #{'__struct__' => client, api_key => secret, body => <<0:20000/unit:8>>},
    act(4, [], [{job, j, {erlang, error, [Struct]}, ?KEEP}]),
    #{error := <<Text/binary>>} = Job = await_status(4, failed),
    ?assertMatch([{_, _}, nomatch],
                 [binary:match(Bytes, <<"secret">>)
                  || Bytes <- [Text, term_to_binary(quorate_job_rows:jobs([Job], true))]])
end).

%% Each step returns the number of the run that executed it.
fail_and_correct(Key, FailsOn, CorrectedOn) ->
    place(Key, FailsOn),
    act(Key, [], [{job, j, {ct_job, saves_an_error, []}, ?KEEP}]),
    #{failed_steps := Steps} = await_status(Key, failed),
    place(Key, CorrectedOn),
    ?assertMatch({ok, #{changed := 1}}, retry_jobs(id(Key), #{forget => Steps})),
    ct_outbox:await(items, Key, [placed, placed, {j, {ok, {1, 2}}}]).

place(Key, Node) ->
    act(Key, [placed], []),
    true = quorate_ct:await(placed, fun() ->
        _ = ct_outbox:move(Key, Node),
        ct_outbox:call(Key, fun erlang:node/0) =:= {ok, Node}
    end).
