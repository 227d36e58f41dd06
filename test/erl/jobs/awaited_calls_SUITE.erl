%% SPDX-License-Identifier: Apache-2.0
%% Calls with `await', and the request ids of callers that wait, on one node.
-module(awaited_calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_await, [ask/3, start/2, finish/3, run/3, call/3, begun/1, kill/1, sleep/1, id/1,
                   await_jobs/2]).
-import(ct_server, [result/1]).

-define(KEEP_MS, 500).
-define(FULL, {error, {not_saved, {limit, long_request_ids}}}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, slow}, {group, member}].

groups() ->
    Both = [the_result_outlasts_the_process, a_reply_is_saved_for_an_absent_caller,
            the_last_job_ends_without_a_reply, a_deletion_ends_the_wait, a_failed_job_times_out,
            answered_calls_are_not_long, no_further_write],
    [{local, [], [options, replies_without_a_job, only_the_action_outlasts_a_restart,
                  a_saved_from_is_no_mistake | Both]},
     {slow, [], [no_id_expires_on_a_busy_server, no_id_expires_in_the_mailbox,
                 an_answer_is_kept_while_there_is_space, large_replies, a_deleted_server_goes,
                 a_caller_keeps_its_server_awake, a_caller_delays_no_handover, explored]},
     {member, [], [a_held_job_times_out, isolated, no_id_expires_during_an_outage | Both]}].

init_per_group(member, Given) ->
    Config = ct_single_node:start(member, Given),
    true = quorate_ct:on(?config(node, Config), fun ct_await:await_version/0),
    Config;
init_per_group(_, Config) ->
    ct_single_node:start(local, Config).

end_per_group(Mode, Config) -> ct_single_node:stop(Mode, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) -> on(Config, #{}, Fun).

on(Config, Options, Fun) ->
    ct_single_node:on_node(Config, fun() ->
        ok = ct_await:configure(Options#{name => get(test)}),
        Fun()
    end).

options(Config) -> on(Config, fun() ->
    ?assertEqual({error, {badarg, await}}, call(1, begun, #{await => yes})),
    ?assertEqual({error, not_found}, run(1, silent, #{create => false})),
    [?assertEqual({ok, Options}, run(1, {reply, Options}, Options))
     || Options <- [#{request_id => nil}, #{keep_for => 1000}, #{idempotent => true},
                    #{timeout => infinity}]],
    Caller = start(2, #{await => false, request_id => true}),
    kill(2),
    ?assertEqual({error, reply_lost}, result(Caller))
end).

replies_without_a_job(Config) -> on(Config, fun() ->
    ?assertEqual({ok, 0}, call(1, begun, #{await => true})),
    ?assertEqual({ok, rang}, call(1, {remind, 50}, #{await => true}))
end).

the_result_outlasts_the_process(Config) -> on(Config, fun() ->
    Callers = [start(1, #{request_id => x, timeout => infinity}), ask(1, job, #{request_id => x})],
    kill(1),
    sleep(1),
    finish(1, job, {then, second}),
    ?awaitMatch(2, begun(1)),
    kill(1),
    finish(1, second, {reply, receipt}),
    ?assertEqual([{ok, receipt}, {ok, receipt}], ct_server:results(Callers)),
    ?assertEqual(2, begun(1))
end).

a_reply_is_saved_for_an_absent_caller(Config) -> on(Config, fun() ->
    leave(1, x),
    finish(1, job, {reply, receipt}),
    await_jobs(1, []),
    sleep(1),
    ?assertEqual({ok, receipt}, run(1, silent, #{request_id => x})),
    ?assertEqual(1, begun(1))
end).

%% Starts a job, of whose caller the server's process knows nothing.
leave(Key, Id) ->
    Pid = spawn(fun() -> call(Key, {run, job, []}, #{await => true, request_id => Id}) end),
    await_jobs(Key, [awaiting]),
    true = exit(Pid, kill),
    kill(Key).

the_last_job_ends_without_a_reply(Config) -> on(Config, fun() ->
    ?assertEqual({error, reply_lost}, run(1, silent, #{})),
    Callers = [ask(1, Job, #{}) || Job <- [a, b]],
    await_jobs(1, [awaiting, awaiting]),
    finish(1, a, silent),
    await_jobs(1, [awaiting]),
    finish(1, b, {reply, b}),
    ?assertEqual([{error, reply_lost}, {ok, b}], ct_server:results(Callers)),
    Canceled = start(2, #{}),
    ct_await:act(2, [{cancel_task, job}]),
    ?assertEqual({error, reply_lost}, result(Canceled)),
    leave(3, x),
    finish(3, job, silent),
    await_jobs(3, []),
    ?assertEqual({error, reply_lost}, run(3, {reply, again}, #{request_id => x}))
end).

only_the_action_outlasts_a_restart(Config) -> on(Config, fun() ->
    ?assertEqual({ok, a}, run(1, {gen_server, a}, #{})),
    Caller = start(1, #{}),
    kill(1),
    finish(1, job, {gen_server, b}),
    ?assertEqual({error, reply_lost}, result(Caller))
end).

a_deletion_ends_the_wait(Config) -> on(Config, #{max_long_request_ids => 1}, fun() ->
    Deleted = start(1, #{}),
    ok = quorate_server:delete({ct_await, 1}, 60000),
    ?assertEqual({error, reply_lost}, result(Deleted)),
    ?assertEqual(0, begun(1)),
    Last = start(1, #{}),
    kill(1),
    finish(1, job, {delete, receipt}),
    ?assertEqual({ok, receipt}, result(Last)),
    %% This also removes the request id, and yet the call must not run again.
    Stopped = start(2, #{}),
    ok = quorate:stop_sandbox(id(2)),
    ?assertEqual({error, reply_lost}, result(Stopped)),
    ?assertEqual({ok, []}, quorate_server:keys(ct_await))
end).

a_failed_job_times_out(Config) -> on(Config, fun() ->
    File = filename:join(?config(priv_dir, Config), os:getpid()),
    Patient = start(1, #{request_id => x}),
    finish(1, job, {fail_until, File}),
    await_jobs(1, [failed]),
    kill(1),
    ?assertEqual({error, timeout}, run(1, silent, #{request_id => x, timeout => 300})),
    ok = file:write_file(File, <<>>),
    {ok, _} = quorate_server:retry_jobs(id(1), #{}),
    ?assertEqual({ok, repaired}, result(Patient))
end).

a_held_job_times_out(Config) -> on(Config, #{history => true}, fun() ->
    Patient = start(1, #{request_id => x}),
    {ok, _, Version} = quorate:recover_state(id(1)),
    finish(1, job, {then, second}),
    ?awaitMatch(2, begun(1)),
    ok = quorate_server:revert({ct_await, 1}, Version),
    await_jobs(1, [held]),
    ?assertEqual({error, timeout}, run(1, silent, #{request_id => x, timeout => 1500})),
    {ok, 1} = quorate_server:release_work(id(1)),
    finish(1, job, {reply, receipt}),
    ?assertEqual({ok, receipt}, result(Patient))
end).

answered_calls_are_not_long(Config) -> on(Config, #{max_long_request_ids => 1}, fun() ->
    [begin
         ?assertEqual({ok, N}, run(1, {reply, N}, #{timeout => infinity})),
         ?assertEqual({error, reply_lost}, run(1, silent, #{timeout => infinity})),
         ?assertEqual({ok, 2 * N}, call(1, begun, #{await => true, timeout => infinity})),
         sleep(1)
     end || N <- [1, 2, 3]],
    Caller = start(1, #{keep_for => 36000000}),
    ?assertEqual(?FULL, run(1, silent, #{})),
    finish(1, job, {reply, kept}),
    ?assertEqual({ok, kept}, result(Caller)),
    ?assertEqual(?FULL, run(1, silent, #{}))
end).

%% The second caller waits long enough to send a copy.
no_further_write(Config) -> on(Config, fun() ->
    Callers = [start(1, #{await => false}), start(2, #{timeout => infinity})],
    timer:sleep(1200),
    [finish(Key, job, {reply, done}) || Key <- [1, 2]],
    [{ok, done}, {ok, done}] = ct_server:results(Callers),
    lists:foreach(fun ct_await:sleep/1, [1, 2]),
    [{ok, _, {_, Plain}}, {ok, _, {_, Awaited}}] = [quorate:recover_state(id(K)) || K <- [1, 2]],
    ?assertEqual(Plain, Awaited)
end).

a_saved_from_is_no_mistake(Config) -> on(Config, fun() ->
    ok = quorate_server_table:put_scope(self(), <<"running-from-">>),
    Test = self(),
    Report = fun(#{msg := {"quorate: the state of server" ++ _, [Id, _]}}, _) ->
                     Test ! {warned, iolist_to_binary(Id)}, stop;
                (_, _) ->
                     ignore
             end,
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_primary_filter(?MODULE, {Report, none}),
    [{ok, a}, {ok, a}] = [run(Key, {reply, a}, #{await => Key =:= 1}) || Key <- [1, 2]],
    ok = logger:remove_primary_filter(?MODULE),
    ?assertEqual(id(2), receive {warned, First} -> First after 0 -> none end)
end).

%% The second caller has only a request id. The first also outlasts a crash.
no_id_expires_on_a_busy_server(Config) -> on(Config, #{keep_request_ids => ?KEEP_MS}, fun() ->
    Callers = [start(1, #{}), start(2, #{await => false, request_id => x})],
    Others = fun() ->
        [{ok, 1} = call(Key, begun, #{request_id => true}) || _ <- lists:seq(1, 300), Key <- [1, 2]]
    end,
    [begin Others(), timer:sleep(?KEEP_MS) end || _ <- lists:seq(1, 7)],
    kill(1),
    Others(),
    [finish(Key, job, {reply, Key}) || Key <- [1, 2]],
    ?assertEqual([{ok, 1}, {ok, 2}], ct_server:results(Callers))
end).

no_id_expires_in_the_mailbox(Config) -> on(Config, #{keep_request_ids => ?KEEP_MS}, fun() ->
    {ok, a} = run(1, {reply, a}, #{await => false}),
    Old = quorate_server:request_id(),
    ok = sys:suspend(ct_await:pid(1)),
    Callers = [ct_server:in_background(fun() -> call(1, begun, #{request_id => Id}) end)
               || Id <- [true, x]],
    timer:sleep(3 * ?KEEP_MS),
    ok = sys:resume(ct_await:pid(1)),
    ?assertEqual([{ok, 1}, {ok, 1}], ct_server:results(Callers)),
    ?assertEqual({error, expired}, call(1, begun, #{request_id => Old}))
end).

no_id_expires_during_an_outage(Config) -> on(Config, #{keep_request_ids => ?KEEP_MS}, fun() ->
    Earlier = start(1, #{}),
    ok = application:stop(quorate),
    Later = ct_server:in_background(fun() -> run(2, {reply, 2}, #{}) end),
    timer:sleep(3 * ?KEEP_MS),
    ok = application:start(quorate),
    finish(1, job, {reply, 1}),
    ?assertEqual([{ok, 1}, {ok, 2}], ct_server:results([Earlier, Later]))
end).

%% The answer may have been lost on its way to a caller that still waits.
an_answer_is_kept_while_there_is_space(Config) ->
    on(Config, #{keep_request_ids => ?KEEP_MS, max_request_ids => 6}, fun() ->
        {ok, first} = run(1, {reply, first}, #{request_id => x}),
        timer:sleep(2 * ?KEEP_MS),
        {ok, 1} = call(1, begun, #{request_id => true}),
        ?assertEqual({ok, first}, run(1, {reply, second}, #{request_id => x})),
        [begin
             timer:sleep(?KEEP_MS div 2),
             ?assertEqual({ok, N}, run(1, {reply, N}, #{}))
         end || N <- lists:seq(1, 10)]
    end).

%% It sleeps until the deadline of its last caller.
a_deleted_server_goes(Config) ->
    on(Config, #{keep_request_ids => ?KEEP_MS, sleep_after => 200}, fun() ->
        {ok, a} = run(1, {delete, a}, #{timeout => infinity}),
        {ok, a} = run(2, {delete, a}, #{timeout => 8000}),
        ?awaitMatch({ok, #{status := sleeping}}, quorate:sandbox(id(1))),
        ?awaitMatch({error, not_found}, quorate:sandbox(id(2))),
        ?assertEqual({ok, []}, quorate_server:keys(ct_await))
    end).

%% Each reply alone fills the space for request ids. The server sends it once, not for each copy.
large_replies(Config) -> on(Config, #{keep_request_ids => ?KEEP_MS}, fun() ->
    Size = 9 bsl 20,
    Caller = start(1, #{}),
    kill(1),
    timer:sleep(3500),
    Pid = ct_await:pid(1),
    1 = erlang:trace(Pid, true, [send]),
    finish(1, job, {bytes, Size}),
    {ok, <<_:Size/binary>>} = result(Caller),
    timer:sleep(2 * ?KEEP_MS),
    {messages, Traces} = process_info(self(), messages),
    ?assert(length([To || {trace, _, _, {_, {ok, <<_:Size/binary>>}}, To} <- Traces]) < 3),
    {ok, <<_:Size/binary>>} = run(1, {bytes, Size}, #{})
end).

a_caller_keeps_its_server_awake(Config) -> on(Config, #{sleep_after => 400}, fun() ->
    ?assertEqual({error, timeout}, result(start(1, #{timeout => 3000}))),
    ?awaitMatch({ok, #{status := sleeping}}, quorate:sandbox(id(1))),
    Patient = start(2, #{}),
    Awake = ct_await:pid(2),
    timer:sleep(2000),
    ?assert(is_process_alive(Awake)),
    finish(2, job, {reply, done}),
    ?assertEqual({ok, done}, result(Patient))
end).

%% After seven seconds an attempt of the call begins that lasts for eight.
a_caller_delays_no_handover(Config) ->
    Ms = quorate_ct:on(?config(node, Config), fun() ->
        ok = ct_await:configure(#{}),
        Caller = start(1, #{}),
        timer:sleep(7300),
        {Us, _} = timer:tc(fun() -> sleep(1) end),
        finish(1, job, {reply, done}),
        {ok, done} = result(Caller),
        Us div 1000
    end),
    ?assertWithin(4000, Ms).

%% Exploration crashes a server under a caller with `await', and so finds gen_server:reply/2.
explored(Config) -> on(Config, fun() ->
    Explore = fun(How) ->
        quorate_explore:run(fun() -> {ok, a} = run(1, {How, a}, #{}), 1 = begun(1) end,
                            #{faults => 2, extended => true, budget => 50000})
    end,
    ?assertMatch({ok, #{faults := 2}}, Explore(reply)),
    ?assertMatch({error, #{cause := {test, error, {badmatch, {error, reply_lost}}, _}}},
                 Explore(gen_server))
end).

isolated(Config) -> on(Config, #{isolation => #{priority => normal}}, fun() ->
    Caller = start(1, #{}),
    ?assertEqual({error, isolated}, quorate_server:peek({ct_await, 1})),
    kill(1),
    sleep(1),
    finish(1, job, {reply, receipt}),
    ?assertEqual({ok, receipt}, result(Caller)),
    ?assertEqual({error, reply_lost}, run(1, silent, #{})),
    Large = start(1, #{}),
    kill(1),
    finish(1, job, {bytes, 2 bsl 20}),
    ?assertEqual({error, {unsafe_reply, too_large}}, result(Large))
end).
