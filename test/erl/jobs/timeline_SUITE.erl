%% SPDX-License-Identifier: Apache-2.0
%% Timelines, in local mode and with a member that evicts each sleeping server.
-module(timeline_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1, set/2, sleep/1]).
-import(ct_timeline, [events/1, story/1, of_kind/2, run_steps/3]).
-import(ct_wait, [signal/4, reached/2]).

-define(MIB, (1024 * 1024)).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [{group, local}, {group, member}].

groups() ->
    [{local, [], [an_order, durations, signals_and_waits, a_repair, canceled_jobs,
                  a_failing_callback, a_plain_history, the_last_writes_are_whole,
                  size_and_age_leave_gaps, a_revert, a_deletion, large_values, bad_arguments,
                  explored, a_step_in_doubt, doubt_after_each_kind_of_end, many_steps_in_doubt]},
     {member, [], [an_order, a_revert, a_deletion, an_evicted_server_stays_asleep, isolated,
                   a_restore, the_largest_state, a_slow_read_leaves_a_gap, rows_are_bounded,
                   oversized_jobs, a_step_in_doubt, isolated_work_is_readable]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(timeline),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(member, Config) ->
    Context = quorate_ct:start(timeline),
    [Member] = Members = quorate_ct:members(Context, ["q"], ["--sleeping-max", "0"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node}, {member, Member} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() -> set(options, #{timeline => true}), Fun() end).

an_order(Config) -> on(Config, fun() ->
    ct_timeline:place(1),
    sleep(1),
    ct_timeline:approve(1),
    ?assertEqual(ct_timeline:story_of_order(), story(1)),
    ?assertMatch([#{job := order, run := 1, value := reserved}, #{run := 2, value := {receipt, 17}},
                  #{run := 3}], of_kind(step, 1)),
    ?assertMatch([#{value := {declined, _}}], of_kind(error, 1)),
    ?assertMatch([#{value := [open]}, #{value := [open, _]}], of_kind(state, 1)),
    ?assertEqual({ok, [maps:remove(value, Event) || Event <- events(1)]},
                 quorate_server:timeline({ct_outbox, 1}))
end).

%% A signal in between doesn't shorten a step. The server has never changed its state.
durations(Config) -> on(Config, fun() ->
    act(2, [], [ct_job:job({act, []}, [])]),
    {Run, #{id := Id}} = ct_job:next({act, []}),
    timer:sleep(50),
    signal(2, {act, []}, s, early),
    done = ct_job:step(Run, slow, done),
    ct_job:finish(Run, fun() -> quorate_server:await(s) end),
    await(work, 2, []),
    sleep(2),
    [[#{at := Began, id := Id}], [#{at := Saved, duration := Step}], [#{at := End} = Result]] =
        [of_kind(Kind, 2) || Kind <- [run, step, result]],
    ?assert(Step >= 50),
    ?assertEqual({Saved - Began, End - Began}, {Step, map_get(duration, Result)})
end).

signals_and_waits(Config) -> on(Config, fun() ->
    Calls = [{await, [a, #{signal => s}]}, {await, [b, #{timeout => 0}]}, {await, [c]},
             {await, [d, #{signal => s}]}, {sleep, [nap, 0]}],
    act(3, [], [ct_wait:job(j, Calls), {signal, j, s, same}, {signal, j, s, same}]),
    reached(3, c),
    signal(3, j, s, same),
    signal(3, j, c, go),
    await(work, 3, []),
    ?assertEqual([{s, same}, {s, same}, {s, same}, {c, go}],
                 [{Name, Value} || #{name := Name, value := Value} <- of_kind(signal, 3)]),
    ?assertEqual([{a, ok}, {b, timeout}, {c, ok}, {d, ok}, {nap, ok}],
                 [{Name, How} || #{name := Name, outcome := How} <- of_kind(wait_ended, 3)]),
    ?assertEqual([], of_kind(step, 3))
end).

a_repair(Config) -> on(Config, fun() ->
    Step = {second, <<"private">>},
    act(4, [], [{job, j, {ct_job, saves_an_error, []}, [{on_failure, keep}, {max_attempts, 1}]}]),
    await(work, 4, [{job, failed}]),
    {ok, #{changed := 1}} = quorate_server:retry_jobs(id(4), #{forget => [Step]}),
    await(work, 4, []),
    ?assertEqual([state, job, run, {step, first}, {step_error, Step}, error, failed, retried,
                  {forgotten, Step}, run, {step, Step}, {result, ok}, {ended, ok}, state], story(4))
end).

canceled_jobs(Config) -> on(Config, fun() ->
    Job = ct_job:job(j, [{if_exists, replace}]),
    [act(5, [], [Action]) || Action <- [Job, Job, {cancel_task, j}]],
    act(5, [], [{job, j, {erlang, exit, [no]}, [{max_attempts, 1}]}]),
    await(work, 5, []),
    ?assertEqual([state, job, run, {ended, canceled}, job, run, {ended, canceled}, job, run, error,
                  {result, error}, {ended, error}, state], story(5))
end).

%% The second run fails before it reaches the step, which settles nothing.
a_step_in_doubt(Config) -> on(Config, fun() ->
    act(30, [], [ct_job:job(pay, [{on_failure, keep}, {max_attempts, 2}, {backoff, 1}])]),
    {First, Charge} = begin_step(pay, charge),
    First ! {finish, fun() -> exit(bad_gateway) end},
    ct_job:finish(element(1, ct_job:next(pay)), fun() -> exit(too_early) end),
    ?assertMatch(#{in_doubt := [Charge], error := too_early, warning := _},
                 ct_job:await_status(30, failed)),
    ?assertEqual([{error, [Charge]}, {error, [Charge]}], doubts(30)),
    ?assertMatch([#{value := bad_gateway, version := {_, 2}}, #{version := {_, 4}}],
                 of_kind(error, 30)),
    {ok, #{changed := 1}} = quorate_server:retry_jobs(id(30), #{}),
    {Third, _} = ct_job:next(pay),
    ?assertMatch([#{in_doubt := [Charge]}], ct_job:listed(30)),
    paid = ct_job:step(Third, charge, paid),
    ?assertNotMatch([#{warning := _}], ct_job:listed(30)),
    act(30, [], [{cancel_task, pay}]),
    ?assertEqual([{error, [Charge]}, {error, [Charge]}], doubts(30))
end).

doubt_after_each_kind_of_end(Config) -> on(Config, fun() ->
    Begin = fun(Key) ->
        act(Key, [], [ct_job:job(Key, [{max_attempts, 1}, {timeout, 3600000}])]),
        begin_step(Key, charge)
    end,
    Server = fun(Key) -> quorate_server_table:process(id(Key)) end,
    Replacing = {job, 32, {erlang, abs, [1]}, [{if_exists, replace}]},
    [begin
         {Run, Step} = Begin(Key),
         End(Run),
         Expected = [{Event, [Step]} || Event <- Events],
         ?awaitMatch(Expected, doubts(Key))
     end || {Key, Events, End} <-
                [{31, [ended], fun(_) -> act(31, [], [{cancel_task, 31}]) end},
                 {32, [ended], fun(_) -> act(32, [], [Replacing]) end},
                 {33, [error, ended], fun(Run) -> exit(Run, kill) end},
                 {34, [error, ended], fun(Run) -> Server(34) ! {'$outbox', {timeout, Run}} end},
                 {35, [paused], fun ct_job:snooze/1}]],
    act(35, [], [{cancel_task, 35}]),
    _ = Begin(36),
    exit(Server(36), kill),
    ?awaitMatch([{error, next}, {ended, next}], doubts(36))
end).

%% The job rescues their errors, and the write of another step takes the names along.
many_steps_in_doubt(Config) -> on(Config, fun() ->
    act(37, [], [ct_job:job(many, [])]),
    {Run, _} = ct_job:next(many),
    [{raised, no} = ct_job:do(Run, fun() -> quorate_server:step(Name, fun() -> error(no) end) end)
     || N <- lists:seq(1, 40), Name <- [binary:copy(<<N>>, 1000)]],
    done = ct_job:step(Run, other, done),
    [#{in_doubt := Steps, next_step_in_doubt := true}] = ct_job:listed(37),
    ?assertEqual(16, length(Steps)),
    act(37, [], [{cancel_task, many}])
end).

%% Has the next run of a job enter a step, in which it obeys the test.
begin_step(Job, Name) ->
    {Run, _} = ct_job:next(Job),
    Test = self(),
    Step = fun(Key) -> Test ! {Run, Key}, ct_job:obey() end,
    ct_job:finish(Run, fun() -> quorate_server:step(Name, Step) end),
    receive {Run, Given} -> {Run, #{name => Name, idempotency_key => Given}} end.

doubts(Key) ->
    [{Kind, maps:get(in_doubt, Event, next)}
     || #{event := Kind, warning := _} = Event <- events(Key)].

a_failing_callback(Config) -> on(Config, fun() ->
    set(failing, [bad]),
    act(6, [], [{job, bad, {erlang, abs, [1]}}]),
    ?awaitMatch([#{reason := <<"error: no_good">>} | _], of_kind(callback_error, 6)),
    set(failing, []),
    await(work, 6, []),
    ?assertEqual([state, job, run, {result, ok}, {ended, ok}, state],
                 [Event || Event <- story(6), Event =/= callback_error])
end).

%% Thinning drops the steps at the end of an epoch without a trace in the numbers.
a_plain_history(Config) -> on(Config, fun() ->
    set(options, #{history => true}),
    act(7, [open], []),
    run_steps(7, 1, 10),
    ?assertEqual([state, job, run, {step, 1}, {ended, unknown}, state], story(7)),
    sleep(7),
    act(7, [awake], []),
    ?assertMatch([#{cause := restart}], of_kind(gap, 7)),
    [run_steps(7, 5, 4000) || _ <- [1, 2, 3]],
    sleep(7),
    act(7, [later], []),
    ?assert(lists:member({gap, dropped}, story(7))),
    ?assertEqual([], of_kind(step, 7))
end).

%% Each job makes six writes. A revert writes before the module's options are known.
the_last_writes_are_whole(Config) -> on(Config, fun() ->
    [begin run_steps(8, 3, 1000), sleep(8) end || _ <- lists:seq(1, 16)],
    ok = quorate_server:revert({ct_outbox, 8}, previous),
    ?assertEqual({[], 48}, {of_kind(gap, 8), length(of_kind(step, 8))}),
    [run_steps(8, 3, 10) || _ <- lists:seq(1, 40)],
    sleep(8),
    act(8, [later], []),
    #{version := Gap} = lists:last(of_kind(gap, 8)),
    Writes = lists:usort([Version || #{version := Version} <- events(8), Version > Gap]),
    ?assertMatch(Count when Count >= 100 andalso Count < 106, length(Writes)),
    ?assertMatch([#{value := []}, #{value := [_]} | _], of_kind(state, 8))
end).

size_and_age_leave_gaps(Config) -> on(Config, fun() ->
    [begin
         set(options, #{timeline => true, history => Limits}),
         [begin run_steps(Key, 3, 4000), sleep(Key), timer:sleep(2) end || _ <- [1, 2, 3]],
         [begin act(Key, [later], []), sleep(Key) end || _ <- [1, 2]],
         ?assertMatch([#{cause := dropped} | _], of_kind(gap, Key)),
         {ok, {_, Chain}, _} = quorate_chain_store:read(id(Key), 0, 30000),
         ?assert(byte_size(Chain) < 21000)
     end || {Key, Limits} <- [{9, #{max_size => 20000}}, {10, #{max_age => 1}}]]
end).

a_revert(Config) -> on(Config, fun() ->
    ct_timeline:place(11),
    [#{version := Waiting}] = of_kind(wait, 11),
    ct_timeline:approve(11),
    ok = quorate_server:revert({ct_outbox, 11}, Waiting),
    {ok, 1} = quorate_server:release_work(id(11)),
    ?assertEqual(ct_timeline:story_of_order()
                 ++ [reverted, state, held, released, {wait, approval}], story(11)),
    ?assertMatch([#{to := Waiting}], of_kind(reverted, 11))
end).

%% The request id keeps the sandbox after the deletion.
a_deletion(Config) -> on(Config, fun() ->
    run_steps(12, 1, 10),
    {ok, ok} = quorate_server:call({ct_outbox, 12}, {[], []}, #{request_id => true}),
    ok = quorate_server:delete({ct_outbox, 12}),
    ?assertEqual({error, not_found}, quorate_server:timeline(id(12))),
    act(12, [again], []),
    ?assertEqual([{gap, dropped}, state], story(12)),
    set(options, #{timeline => true, delete_after => 100}),
    act(13, [brief], []),
    ?awaitMatch({error, not_found}, quorate_server:timeline(id(13)))
end).

large_values(Config) -> on(Config, fun() ->
    run_steps(14, 2, 50000),
    [#{truncated := true, value := Short}, _] = of_kind(step, 14),
    ?assert(erlang:external_size(Short) =< 16384),
    {ok, Events} = quorate_server:timeline(id(14), [{values, [2]}]),
    ?assertMatch([<<_:50000/binary>>], [Value || #{value := Value} <- Events])
end).

bad_arguments(Config) -> on(Config, fun() ->
    ?assertEqual({error, not_found}, quorate_server:timeline(id(15), #{timeout => infinity})),
    [?assertEqual({error, {badarg, What}}, quorate_server:timeline(Server, Options))
     || {Server, Options, What} <- [{ct_outbox, #{}, server}, {<<"plain">>, #{}, server},
                                    {id(15), #{values => 1}, values}, {id(15), 1, options},
                                    {id(15), #{value => true}, {unknown_option, value}}]],
    set(options, #{timeline => true, history => false}),
    ?assertEqual({error, {badarg, timeline}}, ct_outbox:call(15, {[], []})),
    set(options, #{}),
    act(15, [saved], []),
    ?assertEqual({error, {badarg, no_history}}, quorate_server:timeline(id(15))),
    sleep(15),
    set(options, #{timeline => true}),
    act(15, [more], []),
    ?awaitMatch({ok, [#{event := gap}, #{event := state}, #{event := state}]},
                quorate_server:timeline(id(15)))
end).

%% No crash loses an event, or doubles it.
explored(Config) -> on(Config, fun() ->
    Test = fun() ->
        Job = {job, j, {ct_timeline, steps, [2, 0]}},
        {ok, ok} = quorate_server:call({ct_outbox, 22}, {[], [Job]}, #{request_id => true}),
        quorate_explore:await_tasks(),
        ?assertEqual([{step, 1}, {step, 2}, {result, ok}, {ended, ok}],
                     [Event || {_, _} = Event <- story(22)])
    end,
    Result = quorate_explore:run(Test, #{faults => 1, budget => infinity}),
    ?assertMatch({ok, _}, Result, quorate_explore:format(Result))
end).

an_evicted_server_stays_asleep(Config) -> on(Config, fun() ->
    ct_timeline:place(16),
    ct_timeline:approve(16),
    [ok = quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes(), Id =/= id(16)],
    sleep(16),
    ?awaitMatch(#{sandboxes_evicted := 1}, quorate:status()),
    ?assertEqual(ct_timeline:story_of_order(), story(16)),
    ?assertMatch({sleeping, #{sandboxes_evicted := 1}}, {ct_outbox:status(16), quorate:status()})
end).

isolated(Config) -> on(Config, fun() ->
    Server = {ct_timeline, 17},
    {ok, ok} = quorate_server:call(Server, {[], []}, 120000),
    ct_timeline:place(Server),
    ct_timeline:approve(Server),
    ?assertEqual(ct_timeline:story_of_order(), story(Server)),
    ?assertEqual(['$quorate_isolated'],
                 lists:usort([element(1, Term)
                              || Event <- events(Server),
                                 Term <- maps:values(maps:with([job, name, value], Event))])),
    ?assertMatch([open, #{charge := {receipt, 17}}], ct_outbox:items(Server)),
    {ok, #{events := Rows}} = quorate_timeline_rows:read(id(Server), true),
    ?assertEqual([], [Row || #{value := _} = Row <- Rows]),
    ?assertMatch([[#{name := <<"charge">>}]], [Steps || #{in_doubt := Steps} <- Rows]),
    ?assertMatch([<<"reserve">> | _], [Name || #{name := Name} <- Rows])
end).

isolated_work_is_readable(Config) ->
    Id = on(Config, fun() ->
        Server = {ct_timeline, 38},
        Names = [{mail, <<"a\e[2J\n">>}, #{'__struct__' => card, number => 4242}],
        Jobs = [{job, Name, {quorate_server, snooze, [3600000]}} || Name <- Names],
        {ok, ok} = quorate_server:call(Server, {[open], Jobs}, 120000),
        await(work, Server, [{job, waiting}, {job, waiting}]),
        id(Server)
    end),
    {0, Json, _} =
        ct_rollbacks:run(["work", "list", Id, "--status", "waiting", "-o", "json"], Config),
    ?assertEqual([<<"{mail,<<\"a\\e[2J\\n\">>}">>, <<"<<\"#card<...>\">>">>],
                 [Name || #{<<"name">> := Name} <- map_get(<<"work">>, ct_json:decode(Json))]).

%% Over the existing server, whose history stays, and then in place of the deleted server.
a_restore(Config) ->
    {Id, Placed} = on(Config, fun() -> ct_timeline:place(18), sleep(18), {id(18), story(18)} end),
    _ = ct_rollbacks:backup(["create"], Config),
    on(Config, fun() -> ct_timeline:approve(18) end),
    _ = ct_rollbacks:backup(["restore", "--sandbox", Id], Config),
    on(Config, fun() ->
        await(work, 18, [{job, held}]),
        ?assertEqual(ct_timeline:story_of_order() ++ [reverted, state, held], story(18)),
        ok = quorate:stop_sandbox(Id)
    end),
    _ = ct_rollbacks:backup(["restore", "--sandbox", Id], Config),
    on(Config, fun() ->
        ?assertEqual(Placed ++ [{gap, restore}, held], story(18)),
        act(18, [later], []),
        ?assertEqual(Placed ++ [{gap, restore}, held], lists:droplast(story(18)))
    end).

a_slow_read_leaves_a_gap(Config) -> on(Config, fun() ->
    act(20, [lists:duplicate(100000, a)], []),
    [act(20, [N], []) || N <- lists:seq(1, 30)],
    ?awaitMatch({ok, [#{cause := timeout}, #{event := state} | _]},
                quorate_server:timeline(id(20), #{timeout => rand:uniform(100)}))
end).

%% An isolated server can store these. Each would keep the reader busy for many minutes.
oversized_jobs(Config) -> on(Config, fun() ->
    ct_timeline:place(22),
    {ok, {quorate_server, 1, #{outbox := Outbox} = Fields}, _} = quorate:recover_state(id(22)),
    Id = <<"oversized/1">>,
    {ok, #{epoch := Epoch}} =
        quorate:create_sandbox(Id, {?MODULE, start_idle, []}, #{history => true}),
    Store = fun(More) ->
        Changed = quorate_outbox:map(fun(_, Job) -> maps:merge(Job, More) end, Outbox),
        Value = {quorate_server, 1, Fields#{outbox := Changed}},
        {ok, _} = quorate:replicate_state(Id, Epoch, Value, #{timeout => 60000})
    end,
    Steps = maps:from_keys([term_to_binary(N) || N <- lists:seq(1, 50000)], <<>>),
    Store(#{salt => binary:copy(<<0>>, 4 * ?MIB), steps => Steps}),
    ?assertMatch({ok, [_ | _]}, quorate_server:timeline(Id)),
    Signals = lists:duplicate(500000, 0),
    [Store(#{signals => #{<<>> => Signals ++ [Last]}}) || Last <- [1, 2]],
    ?assertEqual({error, corrupt}, quorate_server:timeline(Id))
end).

start_idle(_Context) -> gen_event:start_link().

%% Members take answers of 1 MiB.
rows_are_bounded(Config) -> on(Config, fun() ->
    Long = binary:copy(<<"a">>, 900),
    act(21, [], [ct_job:job(Long, [])
                 | [{signal, Long, {Long, N}, Long} || N <- lists:seq(1, 900)]]),
    {ok, #{events := [First | _] = Rows}} = quorate_timeline_rows:read(id(21), true),
    ?assertMatch({#{event := gap, cause := too_many}, 700}, {First, length(Rows)}),
    ?assert(erlang:external_size(Rows) < ?MIB),
    act(21, [], [{cancel_task, Long}])
end).

%% The result doesn't fit beside the state, and reaches its callback as without the option.
the_largest_state(Config) -> on(Config, fun() ->
    Large = binary:copy(rand:bytes(1024), 64 * 1024 - 16),
    {ok, ok} = quorate_server:call({ct_outbox, 19}, {[Large], []}, 120000),
    Name = {act, [{timer, handled, {in, 3600000}, none}]},
    act(19, [], [{job, Name, {binary, copy, [<<0>>, ?MIB]}}]),
    ?awaitMatch({ok, [#{key := handled}]}, quorate_server:timers({ct_outbox, 19})),
    ?assertEqual([state, job, run, {gap, too_large}, {ended, unknown}], story(19))
end).
