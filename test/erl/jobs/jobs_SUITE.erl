%% SPDX-License-Identifier: Apache-2.0
%% Jobs: attempts, results and cancellation, in local mode and with three members and two workers.
-module(jobs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, attempt/0, await/3, await_ahead/1, id/1, items/1, job/2, kill/1, set/2]).
-import(ct_outbox_group, [on/2]).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [a_job_is_repeated, a_job_ends, a_crash_counts_and_a_stop_does_not, a_saved_result,
             cancelled_jobs],
    [{local, [], Cases ++ [a_result_too_large]}, {cluster, [], Cases}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(Group, Config) -> ct_outbox_group:stop(Group, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% The server sleeps between the attempts.
a_job_is_repeated(Config) -> on(Config, fun() ->
    set(options, #{sleep_after => 200}),
    act(1, [asked], [job(j, 5)]),
    {First, #{id := Id, attempt := 1}} = attempt(),
    ?assertMatch({ok, [#{kind := job, name := j, id := Id, attempts := 1, status := running}]},
                 quorate_server:work({ct_outbox, 1})),
    First ! fun() -> error(no_good) end,
    {Second, #{id := Id, attempt := 2}} = attempt(),
    Second ! fun() -> 42 end,
    await(items, 1, [asked, {j, {ok, 42}}]),
    await(status, 1, sleeping),
    ?assertEqual({[], {ok, []}}, {ct_outbox:work(1), quorate:timers(id(1))}),
    ?assertEqual(undefined, quorate_server:job())
end).

a_job_ends(Config) -> on(Config, fun() ->
    act(1, [], [{job, j, {no_such_module, run, []}}]),
    await_ahead(fun() -> items(1) =/= none end),
    ?assertMatch([{j, {exit, {undef, _}}}], items(1)),
    await(work, 1, [])
end).

a_crash_counts_and_a_stop_does_not(Config) -> on(Config, fun() ->
    act(1, [asked], [job(j, 2)]),
    {_, #{id := Id, attempt := 1}} = attempt(),
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id(1)) end),
    {_, #{id := Id, attempt := 1}} = attempt(),
    kill(1),
    {_, #{id := Id, attempt := 2}} = attempt(),
    kill(1),
    await(items, 1, [asked, {j, {exit, interrupted}}])
end).

a_saved_result(Config) -> on(Config, fun() ->
    set(failing, [j]),
    act(1, [asked], [job(j, 5)]),
    element(1, attempt()) ! fun() -> 42 end,
    await(work, 1, [{job, waiting}]),
    kill(1),
    set(failing, []),
    await(items, 1, [asked, {j, {ok, 42}}]),
    receive {job, _, Again} -> error({ran_again, Again}) after 0 -> ok end
end).

%% The job has attempts left, but they would only return the same result.
a_result_too_large(Config) -> on(Config, fun() ->
    act(1, [], [job(j, 5)]),
    element(1, attempt()) ! fun() -> <<0:((16 bsl 20) + 1)/unit:8>> end,
    await(items, 1, [{j, {exit, {limit, size}}}]),
    await(work, 1, []),
    receive {job, _, Again} -> error({ran_again, Again}) after 0 -> ok end
end).

cancelled_jobs(Config) -> on(Config, fun() ->
    Replacing = {job, j, {erlang, abs, [1]}, #{if_exists => replace}},
    Ids = [begin
               act(1, [], [job(j, 5)]),
               {Pid, #{id := Id}} = attempt(),
               Ref = monitor(process, Pid),
               ok = End(),
               receive {'DOWN', Ref, _, _, _} -> ok end,
               await(work, 1, []),
               await(items, 1, Items),
               Id
           end || {End, Items} <-
                      [{fun() -> act(1, [a], [{cancel_task, j}]) end, [a]},
                       {fun() -> act(1, [], [Replacing]) end, [a, {j, {ok, 1}}]},
                       {fun() -> quorate_server:delete({ct_outbox, 1}, 30000) end, none},
                       {fun() -> act(1, [], [{cancel_task, j}, {async, j, fun() -> 2 end}]) end,
                        [{j, {ok, 2}}]}]],
    ?assertEqual(4, length(lists:usort(Ids)))
end).
