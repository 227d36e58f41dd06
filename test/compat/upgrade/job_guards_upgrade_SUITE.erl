%% SPDX-License-Identifier: Apache-2.0
%% The ids of actions, and paused limits, beside a worker of 0.8.0, which knows neither.
-module(job_guards_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, id/1]).
-import(quorate_server, [retry_jobs/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [an_old_worker_starts_no_paused_job, an_old_worker_refuses_only_a_given_id,
     both_releases_read_both_cursors].

%% The limit is paused before the old worker joins.
init_per_suite(Config) ->
    Context = quorate_ct:start(job_guards_upgrade),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    true = ct_backup:await_version(New, Members),
    ok = quorate_ct:call(New, quorate_server, set_limit, [l, #{concurrency => 1}]),
    ok = quorate_ct:call(New, quorate_server, pause_limit, [l]),
    Ebin = upgrade_release:path("0.8.0", "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    quorate_ct:await_worker(New, Member, Old),
    [{context, Context}, {new, New}, {old, map_get(node, Old)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

an_old_worker_starts_no_paused_job(Config) -> on(?config(new, Config), fun() ->
    queue(1, [j], l, Config),
    ?awaitMatch({ok, [#{reason := <<"invalid_limit l">>}]}, quorate_server:work(id(1))),
    ok = quorate_server:resume_limit(l),
    ct_outbox:await(items, 1, [placed, {j, {ok, 1}}]),
    ?assertEqual({error, unsupported}, quorate_server:pause_limit(l))
end).

an_old_worker_refuses_only_a_given_id(Config) -> on(?config(new, Config), fun() ->
    queue(2, [a, b], unknown, Config),
    Options = #{status => queued, call => fun to_cents/1},
    ?assertEqual({error, unsupported}, retry_jobs(id(2), Options#{action_id => repair})),
    {ok, #{changed := 2, action_id := Id}} = retry_jobs(id(2), Options),
    ?assertMatch({ok, #{skipped := 2}}, retry_jobs(id(2), Options#{action_id => Id})),
    ?assertEqual([100, 100], amounts(2)),
    ?assertMatch({ok, #{changed := 2}}, quorate_server:discard_jobs(id(2), #{status => queued}))
end).

both_releases_read_both_cursors(Config) -> on(?config(new, Config), fun() ->
    queue(3, [a, b, c, d], unknown, Config),
    Old = fun(Name, Options) -> erpc:call(?config(old, Config), quorate_server, Name,
                                          [id(3), Options])
          end,
    Options = #{status => queued, call => fun to_cents/1, job_options => #{limit => other}},
    {ok, #{next := First}} = Old(jobs, #{limit => 1}),
    {ok, #{changed := 1, next := Second}} =
        retry_jobs(id(3), Options#{'after' => First, max_queued => 1, timeout => 1}),
    ?assertMatch({ok, #{changed := 2}}, Old(retry_jobs, Options#{'after' => Second})),
    ?assertEqual([1, 100, 100, 100], amounts(3))
end).

to_cents({Module, Function, [Euros]}) -> {Module, Function, [100 * Euros]}.

amounts(Key) -> [Cents || #{call := {_, _, [Cents]}} <- ct_job:listed(Key)].

queue(Key, Names, Limit, Config) ->
    act(Key, [placed], []),
    true = quorate_ct:await(placed, fun() ->
        _ = ct_outbox:move(Key, ?config(old, Config)),
        ct_outbox:call(Key, fun erlang:node/0) =:= {ok, ?config(old, Config)}
    end),
    act(Key, [], [{job, Name, {erlang, abs, [1]}, [{limit, Limit}]} || Name <- Names]).
