%% SPDX-License-Identifier: Apache-2.0
%% quorate_explore with casts, timeouts, subscribers and request ids. Most cases have a mistake that
%% only the option `extended' finds, and its correction.
-module(explore_extended_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_explored, [run/2, fails/3, server/1, call/2, act/2, log/1, effect/1, effects/0]).
-import(ct_explored_node, [on/2]).
-import(ct_explored_page, [open/1, view/1, notices/1]).
-import(quorate_explore, [concurrently/1, await_tasks/0, advance/1]).

-define(HOUR, 3600000).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [peek_overtakes_a_cast, no_request_overtakes_a_cast, a_call_of_a_job_times_out,
     a_call_of_a_callback_times_out, a_call_of_the_test_times_out, a_subscriber_skips_a_view,
     a_skip_loses_no_event, a_view_is_not_merely_late, a_view_follows_a_crash,
     correct_subscribers_pass, a_request_id_expires, a_repetition_prolongs_only_with_keep_for,
     a_generated_id_is_refused, only_advance_ages_ids, an_id_in_flight_stays,
     other_tests_warn_of_expired_ids, only_a_job_with_a_timeout_times_out,
     a_story_names_replaced_and_canceled_jobs, steps_cover_two_effects].

init_per_suite(Config) -> ct_explored_node:start(?MODULE, Config).

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

passes(Test, Options) ->
    Result = run(Test, maps:merge(#{extended => true, faults => 2, budget => infinity}, Options)),
    ?assertMatch({ok, _}, Result, quorate_explore:format(Result)).

is_found(Test, Options, Text) ->
    passes(Test, Options#{extended => false, faults => 1}),
    #{replay := Plan, recurs := true} = fails(Test, Options#{extended => true, faults => 2}, Text),
    fails(Test, Options#{extended => true, replay => Plan}, Text).

%% Casts

peek_overtakes_a_cast(Config) ->
    on(Config, fun() ->
        Test = fun(Wait) -> fun() -> call(a, {add, 1}), cast(a, 2), Wait(), [1, 2] = log(a) end end,
        is_found(Test(fun() -> ok end), #{without => [crash]}, "will handle the next cast late"),
        passes(Test(fun() -> ok end), #{without => [crash, late]}),
        passes(Test(fun quorate_explore:await_tasks/0), #{without => [crash]})
    end).

no_request_overtakes_a_cast(Config) ->
    on(Config, fun() ->
        passes(fun() ->
            cast(a, 1),
            cast(a, 2),
            call(b, {through, a, 3}),
            cast(a, 4),
            act(b, [ct_explored:send(a, 5)]),
            await_tasks(),
            ?assertEqual([1, 2, 3, 4, 5], log(a))
        end, #{without => [crash, sleep]})
    end).

cast(Key, Entry) -> ok = quorate_server:cast(server(Key), Entry).

%% Timeouts

a_call_of_a_job_times_out(Config) ->
    on(Config, fun() ->
        Test = fun(Function) -> fun() ->
            act(a, [{job, bid, {?MODULE, Function, [#{request_id => bid}]}}]),
            await_tasks(),
            ?assertEqual({[bid], []}, {log(auction), effects()})
        end end,
        is_found(Test(bid_or_refund), #{}, "ct_explored \"auction\" now handles {add,bid}"),
        passes(Test(bid_or_raise), #{without => [sleep, delay]})
    end).

a_call_of_a_callback_times_out(Config) ->
    on(Config, fun() ->
        is_found(fun() ->
            call(a, {run, fun() -> bid_or_refund(#{request_id => bid}) end}),
            ?assertEqual([], effects())
        end, #{}, "times out, and runs later"),
        Raises = fun() -> call(a, {through, b, 1}) end,
        passes(Raises, #{}),
        is_found(Raises, #{interrupt_calls => true}, "gets the error timeout")
    end).

a_call_of_the_test_times_out(Config) ->
    on(Config, fun() ->
        Test = fun(Options) -> fun() -> bid_or_refund(Options), [] = effects() end end,
        passes(Test(#{}), #{}),
        is_found(Test(#{}), #{interrupt_calls => true}, "gets the error timeout"),
        is_found(Test(#{timeout => 500}), #{}, "gets the error timeout"),
        passes(Test(#{timeout => infinity}), #{interrupt_calls => true}),
        passes(fun() -> bid_or_raise(#{timeout => 500}) end, #{}),
        passes(fun Again() ->
            case bid(#{request_id => bid}) of
                {error, timeout} -> Again();
                {ok, ok} -> await_tasks(), ?assertEqual([bid], log(auction))
            end
        end, #{interrupt_calls => true})
    end).

bid(Options) -> quorate_server:call(server(auction), {add, bid}, Options).

bid_or_raise(Options) -> {ok, ok} = bid(Options).

bid_or_refund(Options) ->
    case bid(Options) of
        {error, timeout} -> effect(refund);
        _ -> ok
    end.

%% Subscribers

a_subscriber_skips_a_view(Config) ->
    on(Config, fun() ->
        Test = fun(Mails) -> fun() ->
            Page = open(a),
            [call(a, {add, N, [{publish, N}]}) || N <- [1, 2, 3]],
            await_tasks(),
            ?assertEqual([1, 2, 3], Mails([View || {changed, View} <- tl(notices(Page))]))
        end end,
        ForEachView = fun(Views) -> lists:map(fun lists:last/1, Views) end,
        is_found(Test(ForEachView), #{}, "never get {changed,[1]}"),
        passes(Test(fun(Views) -> lists:uniq(lists:append(Views)) end), #{}),
        is_found(Test(fun([_, _ | _] = Views) -> lists:last(Views) end), #{without => [crash]},
                 "never get {changed,[1]} and {changed,[1,2]}")
    end).

a_skip_loses_no_event(Config) ->
    on(Config, fun() ->
        passes(fun() ->
            Page = open(a),
            [call(a, {add, N, [{publish, N}]}) || N <- [1, 2]],
            await_tasks(),
            ?assertMatch([{changed, [_ | _]} | _], tl(notices(Page))),
            ?assertEqual([1, 2], [N || {event, N} <- notices(Page)])
        end, #{without => [crash]})
    end).

a_view_is_not_merely_late(Config) ->
    on(Config, fun() ->
        passes(fun() ->
            Page = open(a),
            [begin call(a, {add, N}), ?assertEqual(N, lists:last(view(Page))) end || N <- [1, 2]]
        end, #{})
    end).

%% After a crash between a write and its notice, the relay makes the view, which here takes a while.
a_view_follows_a_crash(Config) ->
    on(Config, fun() ->
        Test = fun() ->
            Page = open(a),
            cast(a, slow_view),
            await_tasks(),
            Shown = view(Page),
            ?assertEqual(view(open(a)), Shown)
        end,
        ?assertMatch({ok, _}, run(Test, #{}))
    end).

correct_subscribers_pass(Config) ->
    on(Config, fun() -> [passes(Name, #{faults => 1}) || Name <- ct_explored:subscribers()] end).

%% Request ids

a_request_id_expires(Config) ->
    on(Config, fun() ->
        Test = fun(Options, Ms) -> fun() ->
            webhook(Options), advance(Ms), webhook(Options), [credit] = log(a)
        end end,
        is_found(Test(#{}, 97 * ?HOUR), #{}, "the request id event has expired"),
        is_found(Test(#{keep_for => ?HOUR}, 2 * ?HOUR), #{}, "has expired"),
        passes(Test(#{}, 96 * ?HOUR), #{}),
        passes(Test(#{keep_for => ?HOUR}, ?HOUR), #{})
    end).

a_repetition_prolongs_only_with_keep_for(Config) ->
    on(Config, fun() ->
        Test = fun(Options, Log) -> fun() ->
            [begin webhook(Options), advance(60 * ?HOUR) end || _ <- lists:seq(1, 4)],
            ?assertEqual(Log, log(a))
        end end,
        passes(Test(#{}, [credit, credit]), #{faults => 1}),
        passes(Test(#{keep_for => 60 * ?HOUR}, [credit]), #{faults => 0})
    end).

%% The timer lets a fault move the clock during advance/1.
a_generated_id_is_refused(Config) ->
    on(Config, fun() ->
        passes(fun() ->
            [Used, Unused] = [#{request_id => quorate_server:request_id()} || _ <- [1, 2]],
            {ok, ok} = bid(Used),
            act(a, [{timer, tick, {in, ?HOUR}, none}]),
            advance(?HOUR),
            [?assertEqual({error, expired}, bid(Options)) || Options <- [Used, Used, Unused]],
            {ok, ok} = bid(#{request_id => quorate_server:request_id()})
        end, #{faults => 1})
    end).

only_advance_ages_ids(Config) ->
    on(Config, fun() ->
        passes(fun() ->
            webhook(#{}),
            act(b, [{timer, tick, {in, ?HOUR}, none}, {job, j, {?MODULE, webhook, [#{}]}}]),
            advance(?HOUR),
            await_tasks(),
            ?assertEqual([credit], log(a))
        end, #{without => [crash, sleep]})
    end).

an_id_in_flight_stays(Config) ->
    on(Config, fun() ->
        Meet = fun() -> quorate_server:call(server(a), meet, #{request_id => first}) end,
        passes(fun() ->
            Results = concurrently([Meet, fun() -> advance(?HOUR), Meet() end,
                                    fun() -> advance(2 * ?HOUR), call(a, meet) end]),
            ?assertEqual([{ok, ok}, {ok, ok}, ok], Results)
        end, #{faults => 0})
    end).

other_tests_warn_of_expired_ids(Config) ->
    on(Config, fun() ->
        Test = fun(Options, Advance) ->
            webhook(Options), ok = Advance(97 * ?HOUR), webhook(Options), [credit] = log(a)
        end,
        Explored = fun() -> Test(#{}, fun quorate_explore:advance/1) end,
        ?assertEqual(1, count_warnings(fun() -> passes(Explored, #{extended => false}) end)),
        Manual = fun(Options) -> fun() ->
            Scope = io_lib:format("manual-~b-~b:", [os:system_time(1000), map_size(Options)]),
            ok = quorate_server_table:adopt_scope(iolist_to_binary(Scope)),
            Test(Options, fun quorate_server_clock:advance/1)
        end end,
        ?assertEqual(1, count_warnings(Manual(#{}))),
        ?assertEqual(0, count_warnings(Manual(#{keep_for => 97 * ?HOUR})))
    end).

webhook(Options) ->
    {ok, ok} = quorate_server:call(server(a), {add, credit}, Options#{request_id => event}).

count_warnings(Fun) ->
    Count = counters:new(1, []),
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => Count}),
    try Fun() after logger:remove_handler(?MODULE) end,
    counters:get(Count, 1).

log(#{level := warning, msg := {"quorate: in production the" ++ _, _}}, #{config := Count}) ->
    counters:add(Count, 1, 1);
log(_, _) ->
    ok.

%% Jobs

only_a_job_with_a_timeout_times_out(Config) ->
    on(Config, fun() ->
        Test = fun(Function, Options) -> fun() ->
            act(a, [{job, j, {ct_explored, Function, [[x]]}, Options#{max_attempts => 1}}]),
            Server = call(a, {run, fun erlang:self/0}),
            await_tasks(),
            ?assert(is_process_alive(Server)),
            ?assertMatch([{j, {Tag, Why}}] when Tag =:= ok; Why =:= interrupted, log(a))
        end end,
        OnlyFail = #{without => [crash, sleep, delay]},
        [begin
             ?assertMatch({ok, _}, run(Test(Function, #{}), OnlyFail)),
             fails(Test(Function, #{timeout => ?HOUR}), OnlyFail, "{exit,timeout}")
         end || Function <- [in_order, at_once]]
    end).

steps_cover_two_effects(Config) ->
    on(Config, fun() ->
        Test = fun(Step) -> fun() ->
            act(a, [{job, j, {?MODULE, mark_and_send, [Step, ets:new(marks, [public])]}}]),
            await_tasks(),
            ?assertMatch([mail | _], effects())
        end end,
        passes(Test(fun ?MODULE:no_step/2), #{faults => 1}),
        fails(Test(fun quorate_server:step/2), #{}, "is killed after the step mark has run")
    end).

no_step(_, Fun) -> Fun().

mark_and_send(Step, Marks) ->
    Step(mark, fun() -> ets:insert_new(Marks, {sent}) end)
        andalso Step(send, fun() -> effect(mail) end).

a_story_names_replaced_and_canceled_jobs(Config) ->
    on(Config, fun() ->
        Job = fun(Options) -> {job, j, {timer, sleep, [infinity]}, Options} end,
        Tells = fun(Then, Text) ->
            fails(fun() -> act(a, [Job(#{})]), Then(), error(no) end, #{}, Text)
        end,
        Tells(fun() -> act(a, [Job(#{if_exists => replace})]) end,
              "and gets ok\n  3. the job j of ct_explored \"a\" is replaced\n"),
        Tells(fun() -> act(a, [Job(#{if_exists => keep})]) end, "keeps its job j, and drops"),
        Tells(fun() -> act(a, [{cancel_task, j}]) end, "j of ct_explored \"a\" is canceled"),
        Tells(fun() -> quorate_server:delete(server(a)) end, "j of ct_explored \"a\" is canceled")
    end).
