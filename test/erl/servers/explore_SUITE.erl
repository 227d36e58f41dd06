%% SPDX-License-Identifier: Apache-2.0
%% quorate_explore, on one node in local mode. test/elixir/servers/explore_test.exs has what ExUnit
%% adds, and test/erl/mutations.sh plants bugs in Quorate for the first three cases.
-module(explore_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_explored, [run/2, fails/3, server/1, call/2, act/2, log/1, effect/1, effects/0]).
-import(ct_explored_node, [on/2]).
-import(quorate_explore, [concurrently/1, await_tasks/0, advance/1]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [messages_arrive_once, saved_steps_stay, signals_arrive_once, signals_with_three_faults,
     correct_applications_hold, each_fault_is_found, a_failure_replays, exceptions, unfinished_work,
     repeated_calls_take_turns, released_processes_take_turns, timeouts_of_calls,
     sleep_ignores_real_time, work_of_a_module, not_deterministic, budget, wrong_use,
     a_dying_task_leaves_no_trace, differing_events_read_differently,
     an_idle_code_server_delays_nothing, the_clock_never_goes_back, nothing_is_left].

init_per_suite(Config) -> ct_explored_node:start(?MODULE, Config).

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

messages_arrive_once(Config) -> on(Config, fun() -> holds(transfers) end).

saved_steps_stay(Config) -> on(Config, fun() -> holds(steps) end).

signals_arrive_once(Config) ->
    on(Config, fun() ->
        signals_hold(1),
        Late = quorate_explore:run(fun() -> [{ok, yes} | _] = signal_and_waits() end,
                                   #{faults => 2}),
        ?assertMatch({match, _}, re:run(quorate_explore:format(Late), "and the wait first in"))
    end).

signals_with_three_faults(Config) ->
    ct:pal("~ts", [on(Config, fun() -> quorate_explore:format(signals_hold(3)) end)]).

signals_hold(Faults) ->
    Once = fun() -> ?assertEqual([{ok, yes}], signal_and_waits() -- [timeout, timeout]) end,
    Result = quorate_explore:run(Once, #{faults => Faults, budget => infinity}),
    ?assertMatch({ok, #{faults := Faults}}, Result, quorate_explore:format(Result)),
    Result.

%% Returns the results of three waits for one signal. The second wait follows only a timeout.
signal_and_waits() ->
    Server = {ct_outbox, 1},
    [{ok, ok} = quorate_server:call(Server, {[], [Action]}, #{request_id => true})
     || Action <- [{job, j, {ct_wait, remind, []}}, {signal, j, answer, yes}]],
    await_tasks(),
    [{j, {ok, Results}}] = ct_outbox:items(Server),
    Results.

correct_applications_hold(Config) ->
    Names = ct_explored:correct() -- [transfers, steps | ct_explored:races()]
        ++ ct_explored:subscribers(),
    on(Config, fun() -> lists:foreach(fun holds/1, Names) end).

holds(Name) ->
    Result = run(Name, #{budget => infinity}),
    io:format("~p: ~ts~n", [Name, quorate_explore:format(Result)]),
    ?assertMatch({ok, #{faults := 1, schedules := Count}} when Count > 5, Result, Name).

%% Each test relies on something that one kind of fault disproves.
each_fault_is_found(Config) ->
    on(Config, fun() ->
        Tests = [{delay, "this is delayed", fun() ->
                      concurrently([fun() -> call(a, {add, N}) end || N <- [1, 2]]),
                      ?assertEqual([1, 2], log(a))
                  end},
                 {crash, "crashes", fun() ->
                      ok = quorate_server:cast(server(a), 1),
                      await_tasks(),
                      ?assertEqual([1], log(a))
                  end},
                 {sleep, "falls asleep", fun() ->
                      call(a, {add, 1}),
                      Epoch = epoch(a),
                      call(a, {add, 2}),
                      ?assertEqual(Epoch, epoch(a))
                  end},
                 {timer, "15 min pass, and the timer expire", fun() ->
                      act(a, [{timer, expire, {in, 900000}, none}]),
                      ?assertEqual(paid, call(a, pay))
                  end},
                 {fail, "is killed after the step charge has run", fun charges_once/0},
                 {repeat, "runs again with the same version", fun() ->
                      {ok, ok} = quorate_server:call({ct_explored_row, 1}, add),
                      await_tasks(),
                      ?assertMatch([_], effects())
                  end}],
        Kinds = [Kind || {Kind, _, _} <- Tests],
        [begin
             ?assertMatch({ok, _}, run(Test, #{without => Kinds})),
             ?assertMatch(#{faults := 1, recurs := true, cause := {test, error, _, _}},
                          fails(Test, #{without => Kinds -- [Kind], faults => 2}, Text))
         end || {Kind, Text, Test} <- Tests],
        Plain = fun() -> {ok, ok} = quorate_server:call(server(a), {add, 1}) end,
        ?assertMatch({ok, _}, run(Plain, #{})),
        fails(Plain, #{interrupt_calls => true}, "gets the error {ended,killed}")
    end).

epoch(Key) ->
    {ok, #{id := Id}} = quorate_server_options:address(server(Key)),
    {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
    Epoch.

charges_once() ->
    call(a, {add, placed}),
    act(a, [{job, pay, {ct_explored, in_order, [[charge]]}}]),
    await_tasks(),
    ?assertMatch([_], effects()).

a_failure_replays(Config) ->
    on(Config, fun() ->
        Story = fun(Failure) -> quorate_explore_story:failure(Failure#{schedules := 1}) end,
        #{replay := Plan} = Failure = fails(fun charges_once/0, #{}, "FAULT"),
        [?assertEqual(Story(Failure), Story(fails(fun charges_once/0, #{replay => Plan}, Plan)))
         || _ <- lists:seq(1, 50)],
        ?assertMatch({ok, #{replayed := Plan}}, run(steps, #{replay => Plan})),
        fails(steps, #{replay => "crash9@3"}, "doesn't exist any more"),
        fails(steps, #{replay => "delay@900"}, "doesn't exist any more")
    end).

exceptions(Config) ->
    on(Config, fun() ->
        Call = fun() -> {error, _} = quorate_server:call(server(a), unknown) end,
        Job = fun() -> act(a, [{job, j, {erlang, error, [declined]}}]) end,
        fails(Call, #{}, "The callback handle_call of ct_explored \"a\" raised"),
        fails(Job, #{}, "The job j of ct_explored \"a\" raised"),
        Allow = #{allow => fun(error, Reason, _) -> Reason =:= declined end},
        ?assertMatch({ok, _}, run(Job, Allow)),
        fails(Call, Allow, "handle_call"),
        fails(fun() -> spawn_link(erlang, exit, [boom]), timer:sleep(infinity) end, #{}, "boom"),
        fails(fun() -> ok end, #{cleanup => fun(_) -> error(unmet) end}, "unmet")
    end).

unfinished_work(Config) ->
    on(Config, fun() ->
        Job = fun(Call, Options) -> fun() -> act(a, [{job, j, Call, Options}]) end end,
        Hangs = {timer, sleep, [infinity]},
        fails(Job(Hangs, #{}), #{timeout => 500}, "has the job j, which is running"),
        fails(Job({quorate_server, snooze, [1000]}, #{}), #{max_events => 300},
              "has not finished after 300 events"),
        TimesOut = fun() ->
            (Job(Hangs, #{timeout => 3600000, max_attempts => 2}))(),
            await_tasks(),
            ?assertEqual([{j, {exit, timeout}}], log(a))
        end,
        ?assertMatch({ok, _}, run(TimesOut, #{faults => 0}))
    end).

%% The server crashes after the first call's callback, with the second call in its mailbox. The
%% first client has created the server, and so pauses longer before it repeats its call.
repeated_calls_take_turns(Config) ->
    on(Config, fun() ->
        Gives = fun(Plan, Log) ->
            Test = fun() ->
                concurrently([fun() -> call(a, {ask, c, {add, N}}) end || N <- [1, 2]]),
                ?assertEqual(Log, log(c))
            end,
            ?assertMatch({ok, _}, run(Test, #{replay => Plan}))
        end,
        [Gives("crash1@7", [1, 1, 2]) || _ <- lists:seq(1, 10)],
        Gives("crash1@7 delay@8", [1, 2, 1])
    end).

%% One write answers both clients, and the first is slower.
released_processes_take_turns(Config) ->
    on(Config, fun() ->
        Test = fun() ->
            concurrently([fun() -> ok = call(a, meet), timer:sleep(Ms), effect(Ms) end
                          || Ms <- [20, 0]]),
            ?assertEqual([20, 0], effects())
        end,
        ?assertMatch({ok, _}, run(Test, #{faults => 0})),
        [?assertMatch({ok, #{repeated := 0}}, run(Name, #{without => [crash, sleep, fail, timer]}))
         || Name <- [tickets, one_limit]]
    end).

%% A timeout runs only while nothing else can happen.
timeouts_of_calls(Config) ->
    on(Config, fun() ->
        Meet = fun() -> quorate_server:call(server(a), meet, 20) end,
        Slow = fun() -> timer:sleep(50), call(a, meet) end,
        Late = fun() -> call(b, {add, 1}), Slow() end,
        Tests = [fun() -> ?assertEqual([{ok, ok}, ok], concurrently([Meet, Late])) end,
                 fun() -> ?assertEqual({error, timeout}, Meet()) end],
        [?assertMatch({ok, _}, run(Test, #{faults => 0})) || Test <- Tests]
    end).

%% The server `a' learns of the first jump only after the second.
the_clock_never_goes_back(Config) ->
    on(Config, fun() ->
        Test = fun() ->
            act(a, [{timer, expire, {in, 1000}, none}]),
            act(b, [{timer, note, {in, 40000}, none}]),
            call(a, {through, c, 1}),
            await_tasks(),
            [?assert(quorate_server:now() >= Fired) || Fired <- log(b)]
        end,
        Result = run(Test, #{faults => 2, without => [crash, sleep, delay], budget => infinity}),
        ?assertMatch({ok, _}, Result, quorate_explore:format(Result))
    end).

sleep_ignores_real_time(Config) ->
    on(Config, fun() ->
        Test = fun() ->
            call(a, {add, 1}),
            Epoch = epoch(a),
            call(a, {stop, [{timer, expire, {in, 20}, none}]}),
            await_tasks(),
            timer:sleep(50),
            {ok, #{id := Id}} = quorate_server_options:address(server(a)),
            ?assertMatch({ok, #{status := sleeping, epoch := Epoch}}, quorate:sandbox(Id)),
            advance(20),
            ?assertEqual([1, expired], log(a))
        end,
        ?assertMatch({ok, _}, run(Test, #{faults => 0}))
    end).

%% The test waits for a process that asks the server, and that has to pass a gate.
work_of_a_module(Config) ->
    on(Config, fun() ->
        Test = fun() ->
            {ok, ok} = quorate_server:call({ct_explored_row, 1}, add),
            await_tasks(),
            ok = quorate_server:reproject(ct_explored_row),
            await_tasks(),
            ?assertMatch([_, _], effects())
        end,
        ?assertMatch({ok, _}, run(Test, #{faults => 0}))
    end).

%% When a server crashes, a task of its job may reach a gate before the exit signal does. Here the
%% signal is that late in every other run.
a_dying_task_leaves_no_trace(Config) ->
    on(Config, fun() ->
        Runs = atomics:new(1, []),
        Test = fun() ->
            IsLate = atomics:add_get(Runs, 1, 1) rem 2 =:= 0,
            call(a, {add, 1, [{job, j, {?MODULE, call_from_a_task, [IsLate]}}]}),
            await_tasks()
        end,
        Result = run(Test, #{faults => 2, budget => infinity, without => [fail, delay]}),
        ?assertMatch({ok, _}, Result, quorate_explore:format(Result))
    end).

call_from_a_task(IsLate) ->
    Job = self(),
    Callers = [Job | get('$callers')],
    Task = spawn(fun() -> put('$callers', Callers), Job ! {self(), call(a, {add, 2})} end),
    spawn(fun() ->
              Monitor = monitor(process, Job),
              receive {'DOWN', Monitor, _, _, _} -> IsLate andalso timer:sleep(5) end,
              exit(Task, kill)
          end),
    IsLate orelse link(Task),
    receive {Task, Reply} -> Reply end.

%% Only every other run has a timer that a fault could fire.
differing_events_read_differently(Config) ->
    on(Config, fun() ->
        Runs = atomics:new(1, []),
        Test = fun() ->
            Timers = [{timer, tick, {in, 1000}, none} || atomics:add_get(Runs, 1, 1) rem 2 =:= 0],
            call(a, {add, 1, Timers}),
            call(a, {add, 2})
        end,
        #{cause := Cause} = fails(Test, #{}, "two runs continued differently"),
        [_, First, Second | _] =
            string:split(iolist_to_binary(quorate_explore_story:cause(Cause)), "\n", all),
        ?assertNotEqual(First, Second)
    end).

not_deterministic(Config) ->
    on(Config, fun() ->
        Runs = counters:new(1, []),
        Next = fun() -> ok = counters:add(Runs, 1, 1), counters:get(Runs, 1) end,
        Grows = fun() -> [call(a, {add, N}) || N <- lists:seq(1, Next() rem 2 + 1)], log(a) end,
        fails(Grows, #{}, "two runs continued differently"),
        Last = Next(),
        ?assertMatch(#{recurs := false},
                     fails(fun() -> true = Next() > Last + 1 end, #{}, "did not recur"))
    end).

%% The body of each schedule outlasts the budget.
budget(Config) ->
    on(Config, fun() ->
        Test = fun() -> timer:sleep(5), ct_explored:steps() end,
        {ok, #{schedules := All}} = run(Test, #{}),
        {ok, Coverage} = run(Test, #{budget => 1, faults => 2}),
        ?assertEqual(#{schedules => 1, faults => 0, partial => {0, All - 1}, repeated => 0},
                     Coverage),
        ?assertMatch(<<"the budget has ended after 1 schedule: all without a fault, and 0 of",
                       _/binary>>, quorate_explore:format({ok, Coverage}))
    end).

wrong_use(Config) ->
    on(Config, fun() ->
        ?assertError({badarg, {unknown_option, fault}}, run(steps, #{fault => 1})),
        [?assertError({badarg, Key}, run(steps, #{Key => Value}))
         || {Key, Value} <- [{faults, -1}, {replay, "crash@1"}, {replay, 3}, {without, [crashes]},
                             {extended, 1}]],
        ?assertError(not_in_explore, concurrently([])),
        ?assertError({schedule_failed, _}, quorate_explore:explore(fun() -> error(no) end, #{}))
    end).

%% A LiveView asks the code server at each mount. Waiting for that process would take 2 s each time.
an_idle_code_server_delays_nothing(Config) ->
    Test = fun() -> [begin code:get_path(), await_tasks() end || _ <- lists:seq(1, 10)] end,
    {Us, {ok, _}} = on(Config, fun() -> timer:tc(fun() -> run(Test, #{faults => 0}) end) end),
    ?assertWithin(10000, Us div 1000).

nothing_is_left(Config) ->
    on(Config, fun() ->
        Before = processes(),
        {ok, _} = run(fun() -> spawn(timer, sleep, [infinity]), ct_explored:limits() end,
                      #{faults => 0}),
        quorate_ct:await(no_new_process, fun() -> processes() -- Before =:= [] end),
        ?assertEqual([], quorate:sandboxes()),
        ?assertEqual([], ets:tab2list(quorate_server_scopes)),
        ?assertMatch(#{keys := []}, quorate_config_sync:list())
    end).
