%% SPDX-License-Identifier: Apache-2.0
%% Servers with jobs, timers and subscribers move between a worker of the last release and a worker
%% of this release.
-module(workers_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, id/1]).
-import(ct_job, [await_status/2]).
-import(quorate_server, [retry_jobs/2]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 1}]).
-define(WAIT, #{timeout => 30000}).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [an_old_worker_corrects_a_new_job, a_new_worker_corrects_an_old_job,
     an_old_worker_continues_a_corrected_job, timers_repeat_on_both, an_old_relay_and_an_old_owner].

init_per_suite(Config) ->
    Context = quorate_ct:start(workers_upgrade),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    Ebin = upgrade_release:ebin(),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, Members),
    [{context, Context}, {new, New}, {old, map_get(node, Old)}, {workers, {New, Old}} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

an_old_worker_corrects_a_new_job(Config) -> on(?config(new, Config), fun() ->
    fail_and_correct(1, node(), ?config(old, Config))
end).

a_new_worker_corrects_an_old_job(Config) -> on(?config(new, Config), fun() ->
    fail_and_correct(2, ?config(old, Config), node())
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

timers_repeat_on_both(Config) -> on(?config(new, Config), fun() ->
    Move = fun(Node) -> {ok, _} = quorate:move_sandbox(ct_reminder:id(1), Node, ?WAIT) end,
    {ok, ok} = ct_reminder:add(1, first, []),
    Move(node()),
    {ok, ok} = ct_reminder:add(1, second, [{timer, tick, {every, 100}, none}]),
    [begin
         Move(Node),
         Count = length(ct_reminder:items(1)),
         true = quorate_ct:await(repeats, fun() -> length(ct_reminder:items(1)) >= Count + 3 end)
     end || Node <- [?config(old, Config), node()]]
end).

%% A large view travels as patches.
an_old_relay_and_an_old_owner(Config) ->
    {#{node := Current} = New, #{node := Earlier} = Old} = ?config(workers, Config),
    on(New, fun() -> ct_streams:call({add, rand:bytes(20000)}) end),
    [on(Relay, fun() ->
         ct_streams:move(Owner),
         {ok, View} = quorate_server:subscribe({ct_streams, 1}, 60000),
         Self = self(),
         Task = fun() -> ct_streams:run([{keep, [1, 2]}, {ask, Self}]) end,
         ct_streams:call({actions, [{async, a, Task}]}),
         Pid = ct_streams:job(),
         ?assertEqual([{event, 1}, {event, 2}], [ct_streams:next(), ct_streams:next()]),
         Pid ! {script, []},
         ?assertEqual({changed, [{a, {ok, [1, 2]}} | View]}, ct_streams:next()),
         ok = quorate_server:unsubscribe({ct_streams, 1})
     end) || {Relay, Owner} <- [{Old, Current}, {New, Earlier}]].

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
