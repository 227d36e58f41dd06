%% SPDX-License-Identifier: Apache-2.0
%% Jobs that wait for signals and times, in local mode and with a member.
-module(waits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).
-import(ct_job, [next/1, do/2, finish/2]).
-import(ct_wait, [job/2, job/3, signal/4, reached/2]).

-define(HOUR, 3600000).
-define(YEAR, (365 * 24 * ?HOUR)).
-define(MIB, (1024 * 1024)).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}].

groups() ->
    [{local, [], [a_signal_wakes_the_job, a_signal_is_kept, a_signal_while_the_run_ends,
                  a_late_signal, a_sleep_of_a_year, a_real_sleep, the_run_ends_from_outside,
                  no_place_and_no_attempt, delete_after, replaced_and_cancelled, a_failed_job,
                  an_operator, signals_that_no_wait_takes, a_full_outbox, bad_waits, in_callbacks]},
     {member, [], [a_signal_wakes_the_job, a_real_sleep, a_revert, isolated]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(waits),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(member, Config) ->
    Context = quorate_ct:start(waits),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% The clock of a case stands still, unless the case names another clock.
on(Config, Fun) ->
    on(Config, <<"manual-", (integer_to_binary(os:system_time(millisecond)))/binary>>, Fun).

on(Config, Clock, Fun) ->
    Scope = <<Clock/binary, "-", (atom_to_binary(?config(test, Config)))/binary, "-">>,
    quorate_ct:on(?config(node, Config), fun() ->
        ok = quorate_server_table:put_scope(self(), Scope),
        try Fun()
        after
            ct_outbox:set(options, #{}),
            [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).

advance(Ms) ->
    ok = quorate_server_clock:advance(Ms),
    ok = quorate_server_clock:await_tasks(60000).

a_signal_wakes_the_job(Config) -> on(Config, fun() ->
    Now = quorate_server:now(),
    act(1, [], [job(j, [{await, [a, #{timeout => ?HOUR}]}, {await, [b, [{signal, s}]]}])]),
    Deadline = Now + ?HOUR,
    ?assertMatch(#{waits_for := a, waiting_since := Now, at := Deadline}, reached(1, a)),
    ?assertEqual([], ct_outbox:items(1)),
    ?assertEqual(ok, quorate_server_clock:await_tasks(60000)),
    ?assertEqual({ok, 0}, quorate_server:release_work(id(1), waiting)),
    ?assertEqual({ok, 0}, quorate_server_work:skip_pauses(id(1))),
    ct_outbox:kill(1),
    ct_outbox:sleep(1),
    ?assertMatch({ok, [#{at := Deadline}]}, quorate:timers(id(1))),
    signal(1, j, a, one),
    ?assertEqual(#{waits_for => s}, maps:with([waits_for, at], reached(1, b))),
    ?assertMatch({ok, [#{at := Never}]} when Never > Now + 1000 * ?YEAR, quorate:timers(id(1))),
    signal(1, j, s, two),
    await(items, 1, [{j, {ok, [{ok, one}, {ok, two}]}}])
end).

%% The first wait keeps its timeout in the last run, although its signal has come by then.
a_signal_is_kept(Config) -> on(Config, fun() ->
    Calls = [{await, [a, #{timeout => ?HOUR}]}, {sleep, [nap, ?HOUR]}, {await, [b, #{signal => a}]},
             {await, [early]}, {await, [c, #{signal => a, timeout => 0}]}, {sleep, [last, 1]}],
    act(1, [], [job(j, Calls), {signal, j, early, first}]),
    reached(1, a),
    advance(?HOUR),
    reached(1, nap),
    signal(1, j, a, late),
    ct_outbox:kill(1),
    advance(?HOUR),
    advance(1),
    ?assertEqual([{j, {ok, [timeout, ok, {ok, late}, {ok, first}, timeout, ok]}}],
                 ct_outbox:items(1))
end).

%% The signal enters the mailbox between the run's question and its end.
a_signal_while_the_run_ends(Config) -> on(Config, fun() ->
    act(1, [], [ct_job:job(j, [])]),
    {Run, _} = next(j),
    {ok, Server} = ct_outbox:call(1, fun erlang:self/0),
    true = erlang:suspend_process(Server),
    Queued = fun(Count) ->
        true = quorate_ct:await(queued, fun() ->
            {messages, All} = process_info(Server, messages),
            Count =:= length([Each || Each <- All, element(1, Each) =/= timeout])
        end)
    end,
    finish(Run, fun() -> quorate_server:await(a) end),
    Queued(1),
    _ = gen_server:send_request(Server, {[], [{signal, j, a, racing}]}),
    Queued(2),
    true = erlang:resume_process(Server),
    {Second, #{run := 2}} = next(j),
    ?assertEqual({ok, racing}, do(Second, fun() -> quorate_server:await(a) end))
end).

%% The clock passes the deadline without the server's notice.
a_late_signal(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [{await, [a, #{timeout => ?HOUR}]}, {await, [b, #{signal => a}]}])]),
    reached(1, a),
    ok = quorate_server_table:put_offset(?HOUR),
    signal(1, j, a, late),
    await(items, 1, [{j, {ok, [timeout, {ok, late}]}}])
end).

a_sleep_of_a_year(Config) -> on(Config, fun() ->
    Date = quorate_server:now() + 2 * ?YEAR,
    act(1, [], [job(j, [{sleep, [year, ?YEAR]}, {sleep, [date, {at, Date}]}]),
                {signal, j, year, no_effect}]),
    ?assertNot(is_map_key(waits_for, reached(1, year))),
    advance(?YEAR - 1),
    ct_outbox:kill(1),
    reached(1, year),
    advance(1),
    ?assertMatch(#{at := Date}, reached(1, date)),
    advance(?YEAR - 1),
    ?assertEqual([], ct_outbox:items(1)),
    advance(1),
    ?assertEqual([{j, {ok, [ok, ok]}}], ct_outbox:items(1))
end).

%% The first server stays awake, and the cluster wakes the second.
a_real_sleep(Config) -> on(Config, <<"running">>, fun() ->
    Began = quorate_server:now(),
    [act(Key, [], [job(j, [{sleep, [nap, 1500]}, {now, []}])]) || Key <- [1, 2]],
    ok = quorate_server_clock:await_tasks(60000),
    _ = quorate:sleep(id(2)),
    [begin
         await(work, Key, []),
         ?assertMatch([{j, {ok, [ok, At]}}] when At >= Began + 1500, ct_outbox:items(Key))
     end || Key <- [1, 2]]
end).

the_run_ends_from_outside(Config) -> on(Config, fun() ->
    Test = self(),
    Shared = spawn_link(fun ct_job:obey/0),
    act(1, [], [ct_job:job(j, [])]),
    {Run, _} = next(j),
    Monitor = monitor(process, Run),
    finish(Run, fun() ->
        _ = process_flag(trap_exit, true),
        true = link(Shared),
        _ = spawn_link(fun() -> ok end),
        try quorate_server:await(a) after Test ! cleaned_up end
    end),
    ?assertEqual(normal, receive {'DOWN', Monitor, _, _, Reason} -> Reason end),
    receive cleaned_up -> error(cleaned_up) after 0 -> ok end,
    reached(1, a),
    ?assertEqual(alive, do(Shared, fun() -> alive end)),
    finish(Shared, fun() -> ok end)
end).

no_place_and_no_attempt(Config) -> on(Config, fun() ->
    ok = quorate_server:set_limit(one, #{concurrency => 1}),
    Options = [{limit, one}, {max_attempts, 1}, {timeout, 60000}],
    Calls = [{await, [a]}, {sleep, [b, ?HOUR]}, {job, []}],
    [begin act(Key, [], [job(j, Calls, Options)]), reached(Key, a) end || Key <- [1, 2]],
    ct_outbox:kill(1),
    signal(1, j, a, go),
    reached(1, b),
    advance(?HOUR),
    ?assertMatch([{j, {ok, [_, _, #{attempt := 1, run := 3}]}}], ct_outbox:items(1))
end).

%% One job returns, and handle_async/3 cancels the other, which is no call.
delete_after(Config) -> on(Config, fun() ->
    ct_outbox:set(options, #{delete_after => ?HOUR}),
    act(1, [kept], [job(j, [{sleep, [a, 10 * ?HOUR]}])]),
    act(2, [kept], [job(j, [{await, [a]}]), job({act, [{cancel_task, j}]}, [{await, [a]}])]),
    advance(0),
    act(1, [], []),
    ?assertMatch({ok, [#{key := '$outbox'}]}, quorate:timers(id(1))),
    advance(10 * ?HOUR),
    signal(2, {act, [{cancel_task, j}]}, a, go),
    advance(0),
    advance(?HOUR - 1),
    ?assertEqual([[kept, {j, {ok, [ok]}}], [kept]], [ct_outbox:items(Key) || Key <- [1, 2]]),
    ok = quorate_server_clock:advance(1),
    [await(items, Key, none) || Key <- [1, 2]]
end).

replaced_and_cancelled(Config) -> on(Config, fun() ->
    Job = job(j, [{await, [a]}, {await, [b, #{timeout => 0}]}]),
    act(1, [], [Job, {signal, j, b, old}]),
    #{id := Old} = reached(1, a),
    act(1, [], [{cancel_task, j}, Job]),
    ?assertNotMatch(#{id := Old}, reached(1, a)),
    signal(1, j, a, new),
    await(items, 1, [{j, {ok, [{ok, new}, timeout]}}]),
    act(2, [], [Job]),
    reached(2, a),
    act(2, [], [{cancel_task, j}]),
    ?assertEqual({[], {ok, []}}, {ct_outbox:work(2), quorate:timers(id(2))})
end).

a_failed_job(Config) -> on(Config, fun() ->
    act(1, [], [ct_job:job(j, [{on_failure, keep}, {max_attempts, 1}])]),
    finish(element(1, next(j)), fun() -> exit(bug) end),
    await(work, 1, [{job, failed}]),
    signal(1, j, a, kept),
    ?assertEqual([{job, failed}], ct_outbox:work(1)),
    ?assertMatch({ok, #{changed := 1}}, quorate_server:retry_jobs(id(1))),
    ?assertEqual({ok, kept}, do(element(1, next(j)), fun() -> quorate_server:await(a) end))
end).

an_operator(Config) -> on(Config, fun() ->
    Now = quorate_server:now(),
    Awaiting = #{status => awaiting},
    [begin act(Key, [], [job(j, [{await, [a, #{signal => s}]}])]), reached(Key, a) end
     || Key <- [1, 2]],
    ?assertMatch({ok, #{jobs := [#{wait := a, waits_for := s, waiting_since := Now}, _]}},
                 quorate_server:jobs(ct_outbox, Awaiting)),
    Fixed = fun({Module, run, [Calls]}) -> {Module, run, [Calls ++ [{sleep, [b, 0]}]]} end,
    {ok, #{changed := 1}} = quorate_server:retry_jobs(id(1), Awaiting#{call => Fixed}),
    ?assertEqual([{job, awaiting}], ct_outbox:work(1)),
    signal(1, j, s, go),
    await(items, 1, [{j, {ok, [{ok, go}, ok]}}]),
    {ok, #{changed := 1}} = quorate_server:fail_jobs(ct_outbox, Awaiting),
    await(items, 2, [{j, {exit, abandoned}}])
end).

signals_that_no_wait_takes(Config) -> on(Config, fun() ->
    ?assertMatch([[_, a, _, j, _]], ct_job:logged("has no unfinished job", fun() ->
        [act(1, [N], [{signal, j, a, N}]) || N <- [1, 2]]
    end)),
    ?assertEqual([1, 2], ct_outbox:items(1)),
    act(2, [], [job(j, [{await, [a]}, {await, [b]}, {await, [c, #{signal => a}]}])]),
    ?assertMatch([[_, a, _, j, _]], ct_job:logged("a second signal", fun() ->
        [signal(2, j, a, N) || N <- [1, 2, 3]]
    end)),
    ?assertMatch([[_, a, _, j, _]], ct_job:logged("without waiting for it", fun() ->
        signal(2, j, b, go),
        await(items, 2, [{j, {ok, [{ok, 1}, {ok, go}, {ok, 2}]}}])
    end))
end).

a_full_outbox(Config) -> on(Config, fun() ->
    Send = fun(Actions) -> ct_outbox:call(1, {[], Actions}) end,
    act(1, [], [job(j, [{await, [a]}])]),
    reached(1, a),
    ?assertEqual({error, {not_saved, {limit, outbox_size}}},
                 Send([{signal, j, a, <<0:(16 * ?MIB)/unit:8>>}])),
    ?assertMatch({error, {exception, error, {bad_return, _}, _}},
                 Send([{signal, j, <<0:1024/unit:8>>, large_name}])),
    ?assertMatch({error, {exception, error, {bad_return, _}, _}}, Send([{signal, j, a}])),
    act(1, [], [{signal, j, other, N} || N <- lists:seq(1, 999)]),
    ?assertEqual({error, busy}, Send([{signal, j, other, 1000}])),
    ?assertEqual({error, busy}, Send([{signal, j, a, 1}, {signal, j, a, 2}])),
    signal(1, j, a, fits),
    await(items, 1, [{j, {ok, [{ok, fits}]}}])
end).

bad_waits(Config) -> on(Config, fun() ->
    act(1, [], [ct_job:job(j, [])]),
    {Run, _} = next(j),
    Call = fun(Function, Args) -> do(Run, fun() -> apply(quorate_server, Function, Args) end) end,
    Await = fun() -> quorate_server:await(a) end,
    [?assertEqual({raised, {badarg, wait_time}}, Call(sleep, [a, Time]))
     || Time <- [1.5, infinity, quorate_server:now(), {at, 1800000000}, {in, 1 bsl 50}]],
    [?assertEqual({raised, {badarg, wait_options}}, Call(await, [a, Options]))
     || Options <- [5000, [timeout], #{timout => 1}]],
    ?assertEqual({raised, {badarg, wait_name}}, Call(await, [<<0:1024/unit:8>>])),
    ?assertEqual({raised, {cannot_wait, in_step}}, Call(step, [s, Await])),
    ?assertError(not_in_job, Await()),
    ?assertMatch({error, {exception, error, not_in_job, _}}, ct_outbox:call(1, Await)),
    Child = do(Run, fun() -> spawn_link(fun ct_job:obey/0) end),
    ?assertEqual({raised, {cannot_wait, in_task}}, do(Child, Await)),
    ?assertEqual({raised, {cannot_wait, beside_tasks}}, do(Run, Await)),
    finish(Child, fun() -> ok end),
    Test = self(),
    Step = fun() -> quorate_server:step(slow, fun() -> Test ! began, ct_job:obey() end) end,
    Unlinked = do(Run, fun() -> spawn(fun() -> Test ! {step, Step()} end) end),
    receive began -> ok end,
    ?assertEqual({raised, {cannot_wait, beside_tasks}}, do(Run, Await)),
    finish(Unlinked, fun() -> ok end),
    receive {step, ok} -> ok end,
    ?assertEqual(ok, Call(sleep, [a, 0])),
    [?assertEqual({raised, {repeated_step, Name}}, Call(await, [Name])) || Name <- [a, slow]],
    ct_job:snooze(Run),
    ?assertEqual(ok, do(element(1, next(j)), fun() -> quorate_server:sleep(a, -1) end))
end).

%% This module is also a server, whose state is what handle_async/3 has learned.
init(_) -> {ok, none}.
handle_call(Actions, _, State) -> {reply, State, State, Actions}.
handle_async(_, Result, _) -> {noreply, {Result, quorate_server:ended_job(), quorate_server:job()}}.

in_callbacks(Config) -> on(Config, fun() ->
    Info = fun() -> element(2, ct_outbox:call(1, fun() -> quorate_server:job_info(j) end)) end,
    ?assertEqual(undefined, Info()),
    act(1, [], [ct_job:job(j, [])]),
    {First, #{id := JobId}} = next(j),
    ?assertEqual(#{id => JobId, status => running}, Info()),
    finish(First, fun() -> quorate_server:await(a, #{signal => s}) end),
    reached(1, a),
    ?assertMatch(#{status := awaiting, wait := a, waits_for := s}, Info()),
    ?assertError(not_in_callback, quorate_server:job_info(j)),
    Ended = fun(Action) ->
        act({?MODULE, 1}, Action),
        ok = quorate_server_clock:await_tasks(60000),
        ct_outbox:items({?MODULE, 1})
    end,
    {{exit, Key}, #{id := Id, key := <<"1">>}, undefined} =
        Ended(job(k, [{step, [{pay, 1}, fun erlang:exit/1]}], [{max_attempts, 1}])),
    ?assertEqual(Key, quorate_server:idempotency_key(Id, {pay, 1})),
    ?assertEqual({{ok, []}, undefined, undefined}, Ended({async, k, fun() -> [] end}))
end).

act(Server, Action) -> {ok, _} = ct_outbox:call(Server, [Action]).

%% A held job keeps its deadline, and takes signals without running.
a_revert(Config) -> on(Config, fun() ->
    ct_outbox:set(options, #{history => true}),
    act(1, [before], [job(j, [{await, [a, #{timeout => ?HOUR}]}])]),
    #{at := Deadline} = reached(1, a),
    {ok, _, Version} = quorate:recover_state(id(1)),
    Return = fun(Value) ->
        await(items, 1, [before, {j, {ok, [{ok, Value}]}}]),
        ok = quorate_server:revert(ct_outbox:server(1), Version),
        await(work, 1, [{job, held}])
    end,
    signal(1, j, a, first),
    Return(first),
    ?assertEqual({ok, 1}, quorate_server:release_work(id(1))),
    ?assertMatch(#{at := Deadline}, reached(1, a)),
    signal(1, j, a, second),
    Return(second),
    signal(1, j, a, third),
    ?assertEqual([{job, held}], ct_outbox:work(1)),
    ?assertEqual({ok, 1}, quorate_server:release_work(id(1))),
    await(items, 1, [before, {j, {ok, [{ok, third}]}}])
end).

isolated(Config) -> on(Config, <<"running">>, fun() ->
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(1),
    act(1, [], [job(j, [{sleep, [nap, 1]}, {await, [a]}])]),
    reached(1, a),
    ct_outbox:sleep(1),
    signal(1, j, a, inside),
    await(items, 1, [plain, {j, {ok, [ok, {ok, inside}]}}])
end).
