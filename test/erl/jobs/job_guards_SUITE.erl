%% SPDX-License-Identifier: Apache-2.0
%% Jobs whose name is taken, that hang, that kill their node, whose limit is paused, or whose step
%% is inside a transaction.
-module(job_guards_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, call/2]).
-import(ct_outbox_group, [on/2]).
-import(ct_job, [job/2, next/1, finish/2, logged/2]).
-import(quorate_server, [limit/1, set_limit/2, reset_limit/1, pause_limit/1, resume_limit/1]).

-define(UNIQUE, [{if_exists, error}, {on_failure, keep}, {max_attempts, 1}]).
-define(EXISTS, {error, {not_saved, {job_exists, j}}}).
-define(MINUTE, 60000).

suite() -> [{timetrap, {minutes, 2}}].

all() -> [{group, member}, {group, long}].

groups() ->
    [{member, [], [a_taken_name_refuses_the_call, without_a_caller_the_job_is_dropped,
                   a_call_replaces_no_job_unasked, jobs_wait_behind_their_namesake,
                   a_failed_job_makes_way_and_stays, a_periodic_timer_has_one_waiting_job,
                   a_task_waits_behind_a_job, cancelling_reaches_the_waiting_jobs,
                   a_hung_job_gets_a_note, a_paused_limit_starts_nothing,
                   a_pause_outlasts_other_changes, an_override_is_logged_once,
                   a_step_in_a_transaction_gets_a_note]},
     {long, [], [an_isolated_server, healthy_jobs_outlive_a_job_that_kills_the_node]}].

init_per_suite(Config) ->
    Context = quorate_ct:start(job_guards),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    Setting = #{<<"mail">> => #{concurrency => 2}, <<"sms">> => #{concurrency => 2}},
    ok = quorate_ct:call(Node, quorate_limit_config, put_setting, [Setting]),
    [{context, Context}, {workers, [Node]} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

without_scope(Config, Fun) -> quorate_ct:on(hd(?config(workers, Config)), Fun).

notes(Check) ->
    [Detail || #{name := Name, detail := Detail} <- map_get(notes, quorate:perform_health_check()),
               Name =:= Check].

%% Names

a_taken_name_refuses_the_call(Config) -> on(Config, fun() ->
    Again = {[lost], [job(other, []), {timer, t, {in, 0}, x}, job(j, ?UNIQUE)]},
    act(1, [first], [job(j, ?UNIQUE)]),
    {Run, #{id := Id}} = next(j),
    ?assertEqual(?EXISTS, call(1, Again)),
    finish(Run, fun() -> exit(bug) end),
    _ = ct_job:await_status(1, failed),
    ?assertEqual(?EXISTS, call(1, Again)),
    ?assertMatch({[first], [#{id := Id}]}, {ct_outbox:items(1), ct_job:listed(1)}),
    ?assertEqual(?EXISTS, call(2, {[lost], [job(j, []), job(j, ?UNIQUE)]})),
    act(1, [], [{cancel_task, j}, job(j, ?UNIQUE)]),
    finish(element(1, next(j)), fun() -> done end),
    await(items, 1, [first, {j, {ok, done}}]),
    act(1, [], [job(j, ?UNIQUE)])
end).

without_a_caller_the_job_is_dropped(Config) -> on(Config, fun() ->
    act(1, [], [job(j, ?UNIQUE)]),
    {Run, _} = next(j),
    ?assertMatch([_], logged("drops each new job", fun() ->
        [ok = quorate_server:cast({ct_outbox, 1}, {act, [job(j, ?UNIQUE), job(Other, [])]})
         || Other <- [k, l]],
        [next(Other) || Other <- [k, l]]
    end)),
    finish(Run, fun() -> first end),
    await(items, 1, [{j, {ok, first}}])
end).

a_call_replaces_no_job_unasked(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertEqual(?EXISTS, call(1, {[lost], [job(j, [])]})),
    ?assertEqual(?EXISTS, call(1, {[lost], [{async, j, fun erlang:node/0}]})),
    ?assertEqual(?EXISTS, call(2, {[lost], [job(j, []), job(j, [])]})),
    finish(Run, fun() -> first end),
    await(items, 1, [{j, {ok, first}}])
end).

%% The first job waits for a signal, which comes in a message behind those of the other jobs.
jobs_wait_behind_their_namesake(Config) -> on(Config, fun() ->
    act(1, [], [{job, j, {quorate_server, await, [go]}}]),
    act(2, [], [ct_outbox:send(1, {act, [returning(N)]}) || N <- [1, 2, 3]]),
    await(work, 1, [{job, awaiting}, {job, waiting}, {job, waiting}, {job, waiting}]),
    ?assertMatch({ok, #{jobs := [#{name := j}, #{name := j}, #{name := j}]}},
                 quorate_server:jobs(ct_outbox:id(1), #{name => j, status => waiting})),
    {ok, _} = quorate_server:release_work(ct_outbox:id(1), waiting),
    ct_outbox:kill(1),
    ct_outbox:sleep(1),
    ok = quorate_server_clock:advance(3 * 24 * 60 * ?MINUTE),
    ?assertEqual([], ct_outbox:items(1)),
    act(2, [], [ct_outbox:send(1, {act, [{signal, j, go, now}]})]),
    await(items, 1, [{j, {ok, {ok, now}}}, {j, {ok, 1}}, {j, {ok, 2}}, {j, {ok, 3}}])
end).

a_failed_job_makes_way_and_stays(Config) -> on(Config, fun() ->
    act(1, [], [job(j, ?UNIQUE)]),
    {First, #{id := Id}} = next(j),
    cast(1, [job(j, [])]),
    finish(First, fun() -> exit(bug) end),
    {Second, _} = next(j),
    ?awaitMatch({ok, #{changed := 1}}, quorate_server:retry_jobs(ct_outbox:id(1))),
    await(work, 1, [{job, waiting}, {job, running}]),
    finish(Second, fun() -> second end),
    {Retried, #{id := Id}} = next(j),
    finish(Retried, fun() -> first end),
    await(items, 1, [{j, {ok, second}}, {j, {ok, first}}])
end).

a_periodic_timer_has_one_waiting_job(Config) -> on(Config, fun() ->
    act(1, [], [{timer, {act, [job(j, [])]}, {every, ?MINUTE}, none}]),
    ok = quorate_server_clock:advance(5 * ?MINUTE),
    await(work, 1, [{job, running}, {job, waiting}]),
    cast(1, [returning(cast)]),
    [finish(element(1, next(j)), fun() -> N end) || N <- [1, 2]],
    await(items, 1, [{j, {ok, 1}}, {j, {ok, 2}}, {j, {ok, cast}}])
end).

a_task_waits_behind_a_job(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    [cast(1, [{async, j, fun() -> Task end}]) || Task <- [replaced, task]],
    finish(Run, fun() -> job end),
    await(items, 1, [{j, {ok, job}}, {j, {ok, task}}])
end).

cancelling_reaches_the_waiting_jobs(Config) -> on(Config, fun() ->
    Fill = fun() -> cast(1, [job(j, []), returning(lost), {async, j, fun() -> lost end}]) end,
    Fill(),
    act(1, [], [{cancel_task, j}]),
    await(work, 1, []),
    Fill(),
    act(1, [], [erlang:append_element(returning(new), [{if_exists, replace}])]),
    ok = quorate_server_clock:await_tasks(30000),
    ?assertEqual({[{j, {ok, new}}], []}, {ct_outbox:items(1), ct_outbox:work(1)})
end).

returning(Value) -> {job, j, {erlang, hd, [[Value]]}}.

cast(Key, Actions) ->
    ok = quorate_server:cast({ct_outbox, Key}, {act, Actions}),
    act(Key, [], []).

%% Hanging

a_hung_job_gets_a_note(Config) -> on(Config, fun() ->
    Advance = fun(Minutes) ->
        logged("without saving a step", fun() ->
            ok = quorate_server_clock:advance(Minutes * ?MINUTE),
            act(1, [], [])
        end)
    end,
    Note = ct_outbox:finding("job", 1),
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertEqual([], Advance(50)),
    done = ct_job:step(Run, a, done),
    ?assertEqual([], Advance(50)),
    ?assertMatch([[[j] | _]], Advance(11)),
    ?awaitMatch([Note], notes(jobs_hung)),
    ?assertEqual([], Advance(11)),
    done = ct_job:step(Run, b, done),
    ?awaitMatch([], notes(jobs_hung)),
    ?assertMatch([_], Advance(61)),
    ?awaitMatch([Note], notes(jobs_hung)),
    finish(Run, fun() -> done end),
    ?awaitMatch([], notes(jobs_hung))
end).

an_isolated_server(Config) -> on(Config, fun() ->
    ct_outbox:isolate(1),
    Hanging = {job, j, {timer, sleep, [infinity]}, ?UNIQUE},
    act(1, [], [Hanging, {job, k, {erlang, exit, [bug]}, ?UNIQUE}]),
    ?assertEqual(?EXISTS, call(1, {[], [Hanging]})),
    [begin
         await(work, 1, [{job, running}, {job, failed}]),
         ?assertMatch({ok, #{changed := Count}}, quorate_server:retry_jobs(all, #{action_id => a}))
     end || Count <- [1, 0]],
    ok = quorate_server_clock:advance(61 * ?MINUTE),
    ?awaitMatch([_], notes(jobs_hung)),
    act(1, [], [{job, t, {?MODULE, step_in_transaction, []}, []}]),
    ?awaitMatch([_], notes(steps_in_transactions)),
    cast(1, [returning(behind)]),
    {ok, #{jobs := [#{name := Name}]}} = quorate_server:jobs(ct_outbox:id(1), #{status => waiting}),
    ?assertEqual({ok, j}, quorate:decode_isolated(Name))
end).

%% Transactions

a_step_in_a_transaction_gets_a_note(Config) -> on(Config, fun() ->
    Note = ct_outbox:finding("step", 1),
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    done = ct_job:step(Run, outside, done),
    ?assertEqual([], quorate_server_findings:list(transaction)),
    finish(Run, fun step_in_transaction/0),
    await(items, 1, [{j, {ok, done}}]),
    ?awaitMatch([Note], notes(steps_in_transactions)),
    ok = quorate_server:delete({ct_outbox, 1}),
    ?awaitMatch([], notes(steps_in_transactions))
end).

%% Ecto has this entry in the process dictionary during a transaction.
step_in_transaction() ->
    put({'Elixir.Ecto.Adapters.SQL', self()}, #{conn_mode => transaction}),
    quorate_server:step(inside, fun() -> done end).

%% Limits

a_paused_limit_starts_nothing(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 2, rate => {2, hour}}),
    Before = limit(l),
    act(1, [], [ct_limits:job(a, [{limit, l}])]),
    [Running] = ct_limits:started(1),
    [ok = pause_limit(l) || _ <- [1, 2]],
    act(2, [], [ct_limits:job(Name, [{limit, l}]) || Name <- [b, c]]),
    ct_limits:await_places(2),
    ct_limits:finish(Running),
    await(items, 1, [{a, {ok, ok}}]),
    [] = ct_limits:started(0),
    ok = resume_limit(l),
    ?assertEqual(Before, limit(l)),
    [_] = ct_limits:started(1) % the rate still counts the first start
end).

a_pause_outlasts_other_changes(Config) -> without_scope(Config, fun() ->
    [?assertEqual({error, unknown_limit}, Result)
     || Result <- [pause_limit(mial), resume_limit(mial)]],
    ok = pause_limit(mail),
    ?assertEqual([<<"mail">>], notes(limits_paused)),
    ?assertEqual([ok, ok, ok], quorate_server_pages:concurrently(
                                 fun(N) -> set_limit(mail, #{concurrency => N}) end, [5, 6, 7])),
    ?assertMatch({ok, #{concurrency := N, paused := true}} when N >= 5, limit(mail)),
    ok = reset_limit(mail),
    ?assertEqual({ok, #{concurrency => 2, paused => true}}, limit(mail)),
    ok = resume_limit(mail),
    ?assertEqual({error, not_found}, quorate_config_sync:get("job_limits.mail")),
    ?assertEqual([], notes(limits_paused)),
    {ok, _} = quorate_config_sync:set(#{"job_limits.mail" => #{concurrency => 1}},
                                      #{label => "zone=a"}),
    ?assertMatch({error, {badarg, {limit, _}}}, pause_limit(mail))
end).

an_override_is_logged_once(Config) -> without_scope(Config, fun() ->
    Set = fun(Name, N) -> logged("reset_limit", fun() -> set_limit(Name, #{concurrency => N}) end)
          end,
    ?assertEqual([], Set(only_at_runtime, 1) ++ Set(sms, 2)),
    ?assertMatch([[<<"sms">> | _]], Set(sms, 3) ++ Set(sms, 4)),
    %% As after a deployment.
    ok = quorate_limit_config:put_setting(#{<<"sms">> => #{concurrency => 9}}),
    ?assertMatch([_], logged("reset_limit", fun() ->
        act(1, [], [job(j, [{limit, sms}])]),
        finish(element(1, next(j)), fun() -> done end)
    end))
end).

%% Crashes

%% The healthy jobs take longer than the other needs to kill the node. All have three attempts.
healthy_jobs_outlive_a_job_that_kills_the_node(Config) ->
    Context = ?config(context, Config),
    Dir = filename:join(map_get(work, Context), "only"),
    Start = fun(Number) ->
        Node = quorate_ct:node(Context, "only" ++ integer_to_list(Number), #{name => false}),
        ct_nodes:run_application(Node, [{member, local}, {data_dir, Dir}])
    end,
    Crash = fun(Node, Names) ->
        true = quorate_ct:await(running, fun() ->
            Names -- quorate_ct:call(Node, erlang, registered, []) =:= []
        end),
        quorate_ct:kill_node(Context, Node)
    end,
    Jobs = [{1, fatal}, {1, a}, {2, b}, {2, c}, {3, d}],
    First = Start(1),
    quorate_ct:on(First, fun() ->
        ok = set_limit(l, #{concurrency => 9}),
        [act(Key, [], [{job, Name, {?MODULE, work, [Name]},
                        [{max_attempts, 3}, {backoff, 1} | [{limit, l} || Key =:= 2]]}])
         || {Key, Name} <- Jobs]
    end),
    Crash(First, [Name || {_, Name} <- Jobs]),
    Crash(Start(2), [Name || {_, Name} <- Jobs]),
    Crash(Start(3), [fatal]),
    quorate_ct:on(Start(4), fun() ->
        [await(work, Key, []) || Key <- [1, 2, 3]],
        ?assertEqual([{Name, {ok, done}} || Name <- [a, b, c, d]]
                     ++ [{fatal, {exit, interrupted}}],
                     lists:sort(lists:flatmap(fun ct_outbox:items/1, [1, 2, 3])))
    end).

work(Name) ->
    true = register(Name, self()),
    case quorate_server:job() of
        #{run := 3} when Name =/= fatal -> timer:sleep(1000), done;
        #{} -> timer:sleep(infinity)
    end.
