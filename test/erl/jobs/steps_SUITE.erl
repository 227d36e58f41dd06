%% SPDX-License-Identifier: Apache-2.0
%% The runs and steps of jobs, in local mode and with a member.
-module(steps_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).
-import(ct_job, [job/2, next/1, do/2, step/3, finish/2, snooze/1, logged/2]).

-define(QUICK, [{backoff, 1}]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}].

groups() ->
    [{local, [], [a_job_reads_the_saved_state, large_arguments_are_logged,
                  a_saved_step_is_not_repeated, idempotency_keys, progress_resets_the_attempts,
                  processes_of_a_job, a_run_takes_its_tasks_with_it, a_success_keeps_its_tasks,
                  an_ended_run_saves_nothing, repeated_names, bad_input,
                  a_full_outbox, small_results_in_a_full_outbox, a_refused_write,
                  a_saved_error, a_rescued_step_is_logged, a_gap_for_a_saved_step,
                  an_existing_job_is_kept, giving_up_is_logged, a_stack_trace_reaches_the_job]},
     {member, [], [a_saved_step_is_not_repeated, isolated, a_timer_replaces_work]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(steps),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(member, Config) ->
    Context = quorate_ct:start(steps),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) ->
    Scope = <<(atom_to_binary(?config(test, Config)))/binary, "-">>,
    quorate_ct:on(?config(node, Config), fun() ->
        ok = quorate_server_table:put_scope(self(), Scope),
        try Fun() after [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()] end
    end).

a_saved_step_is_not_repeated(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {First, #{id := Id, key := <<"1">>, attempt := 1, run := 1}} = next(j),
    ?assertEqual(one, step(First, a, one)),
    ct_outbox:kill(1),
    {Second, #{id := Id, attempt := 2, run := 2}} = next(j),
    ?assertEqual([two, one], [step(Second, Name, two) || Name <- [b, a]]),
    snooze(Second),
    {Third, #{id := Id, attempt := 1, run := 3}} = next(j),
    ?assertEqual([one, two], [step(Third, Name, three) || Name <- [a, b]]),
    act(1, [], [job(j, [{if_exists, replace}])]),
    {Other, #{run := 1}} = next(j),
    ?assertEqual(four, step(Other, a, four)),
    finish(Other, fun() -> done end),
    await(items, 1, [{j, {ok, done}}])
end).

a_job_reads_the_saved_state(Config) -> on(Config, fun() ->
    ok = ct_server:configure(#{save => fun([unsavable]) -> error(refused); (Items) -> Items end}),
    Put = fun(New, Actions) -> ct_server:run(1, fun(_, _) -> {reply, ok, New, Actions} end) end,
    {ok, ok} = Put([first], [job(j, [])]),
    {Run, _} = next(j),
    Read = fun() -> do(Run, fun quorate_server:state/0) end,
    ?assertEqual([first], Read()),
    {ok, ok} = Put([second], []),
    ?assertEqual([second], Read()),
    %% The request joins a batch whose write is refused.
    Scope = quorate_server_table:scope(),
    Lose = fun() -> ok = quorate_server_table:adopt_scope(Scope), Put([unsavable], []) end,
    Server = ct_server:pid(1),
    ok = sys:suspend(Server),
    Calls = ct_server:send_calls(Server, [Lose, Read]),
    ok = sys:resume(Server),
    ?assertMatch([{error, {not_saved, _}}, [second]], ct_server:results(Calls)),
    ?assertError(not_in_job, quorate_server:state())
end).

large_arguments_are_logged(Config) -> on(Config, fun() ->
    Start = fun(Size) -> act(1, [], [{job, Size, {erlang, byte_size, [<<0:Size/unit:8>>]}}]) end,
    Warnings = fun(Sizes) ->
        [Text || [<<_/binary>> = Text] <- logged("quorate: ", fun() -> lists:map(Start, Sizes) end),
                 string:find(Text, "call state/0") =/= nomatch]
    end,
    ?assertEqual([], Warnings([60000])),
    ?assertMatch([_], Warnings([70000, 80000]))
end).

idempotency_keys(Config) -> on(Config, fun() ->
    Key = fun(Run, Name) ->
        {raised, <<_:32/binary>> = Given} =
            do(Run, fun() -> quorate_server:step(Name, fun erlang:error/1) end),
        Given
    end,
    act(1, [], [job(j, []), job(k, [])]),
    [{J, _}, {K, _}] = [next(Name) || Name <- [j, k]],
    [First | _] = Keys = [Key(Run, Name) || Run <- [J, K], Name <- [a, {a, 1}]],
    ?assertEqual(4, length(lists:usort(Keys))),
    snooze(J),
    ?assertEqual(First, Key(element(1, next(j)), a))
end).

a_stack_trace_reaches_the_job(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [{max_attempts, 1}])]),
    finish(element(1, next(j)), fun failing_step/0),
    [{j, {exit, {failed, Stack}}}] = ?awaitMatch([_], ct_outbox:items(1)),
    ?assertMatch([_], [Frame || {?MODULE, failing_step, 0, _} = Frame <- Stack])
end).

failing_step() -> {never, quorate_server:step(a, fun() -> error(failed) end)}.

progress_resets_the_attempts(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [{max_attempts, 2} | ?QUICK])]),
    Attempts = [begin
                    {Run, #{attempt := Attempt}} = next(j),
                    Name = step(Run, Name, Name),
                    finish(Run, fun() -> exit(failed) end),
                    Attempt
                end || Name <- [a, b, c, c]],
    ?assertEqual([1, 2, 2, 2], Attempts),
    await(items, 1, [{j, {exit, failed}}])
end).

%% A callback that a job has called also has the job among its callers.
processes_of_a_job(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, Job} = next(j),
    Child = do(Run, fun() -> spawn_link(fun ct_job:obey/0) end),
    Task = spawn_link(fun() -> put('$callers', [Run]), ct_job:obey() end),
    [?assertEqual({Job, Pid}, {do(Pid, fun quorate_server:job/0), step(Pid, Pid, Pid)})
     || Pid <- [Child, Task]],
    ?assertEqual({raised, not_in_job}, do(Child, fun() -> quorate_server:snooze(0) end)),
    ?assertEqual({ok, undefined},
                 do(Run, fun() -> ct_outbox:call(1, fun quorate_server:job/0) end)),
    ?assertError(not_in_job, quorate_server:step(a, fun() -> a end)),
    finish(Task, fun() -> ok end)
end).

%% The job's task traps exits, and so does the task of that task.
a_run_takes_its_tasks_with_it(Config) -> on(Config, fun() ->
    Shared = spawn_link(fun ct_job:obey/0),
    Ends = [fun(Run) -> true = do(Run, fun() -> link(Shared) end),
                        finish(Run, fun() -> error(failed) end)
            end,
            fun ct_job:snooze/1,
            fun(Run) -> finish(Run, fun() -> spawn_link(erlang, exit, [no]), ct_job:obey() end) end,
            fun(Run) -> {ok, Server} = ct_outbox:call(1, fun erlang:self/0),
                        Server ! {'$outbox', {timeout, Run}}
            end,
            fun(_) -> ct_outbox:kill(1) end,
            fun(_) -> act(1, [], [job(j, [{if_exists, replace}])]) end,
            fun(_) -> act(1, [], [{cancel_task, j}, job(j, [])]) end],
    act(1, [], [job(j, [{max_attempts, 10} | ?QUICK])]),
    lists:foldl(fun(End, Run) ->
                        Task = trapping_task(Run),
                        Tasks = [Task, trapping_task(Task)],
                        End(Run),
                        {Next, _} = next(j),
                        ?assertEqual({End, []}, {End, lists:filter(fun is_process_alive/1, Tasks)}),
                        Next
                end, element(1, next(j)), Ends),
    finish(Shared, fun() -> ok end)
end).

a_success_keeps_its_tasks(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    Task = do(Run, fun() -> spawn_link(fun ct_job:obey/0) end),
    finish(Run, fun() -> done end),
    await(items, 1, [{j, {ok, done}}]),
    ?assertEqual(Task, do(Task, fun erlang:self/0))
end).

trapping_task(Parent) ->
    Task = do(Parent, fun() -> spawn_link(fun ct_job:obey/0) end),
    false = do(Task, fun() -> process_flag(trap_exit, true) end),
    Task.

an_ended_run_saves_nothing(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {First, _} = next(j),
    Orphan = do(First, fun() -> spawn(fun ct_job:obey/0) end),
    ok = begin_step(Orphan, a),
    snooze(First),
    {Second, _} = next(j),
    Orphan ! late,
    ?assertEqual({raised, not_in_job}, receive {Orphan, Result} -> Result end),
    ?assertEqual(current, step(Second, a, current)),
    finish(Orphan, fun() -> ok end)
end).

repeated_names(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {First, _} = next(j),
    ?assertEqual({raised, no_good},
                 do(First, fun() -> quorate_server:step(a, fun() -> error(no_good) end) end)),
    ?assertEqual([1, {raised, {repeated_step, a}}], [step(First, a, N) || N <- [1, 2]]),
    Child = do(First, fun() -> spawn(fun ct_job:obey/0) end),
    ok = begin_step(Child, b),
    ?assertEqual({raised, {repeated_step, b}}, step(First, b, 1)),
    Ref = monitor(process, Child),
    exit(Child, kill),
    receive {'DOWN', Ref, _, _, _} -> ?assertEqual(2, step(First, b, 2)) end,
    snooze(First),
    {Second, _} = next(j),
    ?assertEqual([1, {raised, {repeated_step, a}}], [step(Second, a, N) || N <- [3, 4]])
end).

bad_input(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertEqual({raised, {step_too_large, a}}, step(Run, a, <<0:(17 bsl 23)>>)),
    ?assertEqual({raised, {badarg, step_name}}, step(Run, <<0:(1024 * 8)>>, 1)),
    ?assertEqual({raised, {badarg, step_function}},
                 do(Run, fun() -> quorate_server:step(a, a) end)),
    ?assertEqual(small, step(Run, a, small)),
    %% Steps that are only open count too.
    Open = fun Open(N) -> quorate_server:step(N, fun() -> Open(N + 1) end) end,
    ?assertEqual({raised, {too_many_steps, 10000}}, do(Run, fun() -> Open(1) end)),
    Text = try quorate_server:step(a, fun() -> a end)
           catch error:Reason:Stack -> erl_error:format_exception(error, Reason, Stack)
           end,
    ?assertNotEqual(nomatch, string:find(Text, "works only in a job"))
end).

a_full_outbox(Config) -> on(Config, fun() ->
    Save = fun(Run, Name) ->
        do(Run, fun() -> byte_size(quorate_server:step(Name, fun() -> <<0:(9 bsl 23)>> end)) end)
    end,
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertEqual([9 bsl 20, {raised, {step_too_large, b}}], [Save(Run, Name) || Name <- [a, b]]),
    %% The steps of a job that is replaced make space for the new job.
    act(1, [], [{job, j, {erlang, byte_size, [<<0:(8 bsl 23)>>]}, [{if_exists, replace}]}]),
    await(items, 1, [{j, {ok, 8 bsl 20}}])
end).

%% While five steps run, other jobs bring the outbox close to 16 MiB, and then close to 32 MiB.
small_results_in_a_full_outbox(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    Children = [do(Run, fun() -> spawn_link(fun ct_job:obey/0) end) || _ <- lists:seq(1, 5)],
    [A, B, C, D, E] = Children,
    [ok = begin_step(Child, Child) || Child <- Children],
    Small = <<0:1000/unit:8>>,
    Save = fun(Child) -> Child ! Small, receive {Child, Result} -> Result end end,
    [First, Second] = [<<0:((16 bsl 20) - Less)/unit:8>> || Less <- [2000, 3000]],
    act(1, [], [{job, first, {ct_job, run, [self(), First]}}]),
    _ = next(First),
    ?assertEqual([Small, Small, Small], lists:map(Save, [A, B, C])),
    ?assertEqual({raised, {outbox_full, a}},
                 do(Run, fun() -> quorate_server:step(a, fun() -> error(executed) end) end)),
    Fill = {job, second, {ct_job, run, [self(), Second]}},
    act(1, [], [{async, {act, [Fill]}, fun() -> ok end}]),
    _ = next(Second),
    ?assertMatch([_, {raised, {outbox_full, E}}], lists:map(Save, [D, E])),
    act(1, [], [{cancel_task, first}, {cancel_task, second}]),
    ?assertEqual(room, step(Run, a, room))
end).

%% The result waits in the mailbox behind a call whose state can't be saved.
a_refused_write(Config) -> on(Config, fun() ->
    act(1, [], [job(j, ?QUICK)]),
    {Run, _} = next(j),
    ok = begin_step(Run, a),
    {ok, Server} = ct_outbox:call(1, fun erlang:self/0),
    true = erlang:suspend_process(Server),
    Call = gen_server:send_request(Server, {[unsavable], []}),
    Run ! saved,
    true = quorate_ct:await(waiting, fun() ->
        {messages, Messages} = process_info(Server, messages),
        [Step || {'$outbox', {step, _, _, _} = Step} <- Messages] =/= []
    end),
    true = erlang:resume_process(Server),
    ?assertMatch({reply, {error, {not_saved, _}}}, gen_server:receive_response(Call, infinity)),
    ?assertEqual(saved, receive {Run, Result} -> Result end),
    ct_outbox:kill(1),
    ?assertEqual(saved, step(element(1, next(j)), a, again))
end).

a_saved_error(Config) -> on(Config, fun() ->
    Try = fun(Run, Name, Fun) ->
        do(Run, fun() ->
            try quorate_server:step(Name, Fun, #{save_error => true})
            catch Class:Reason -> {Class, Reason}
            end
        end)
    end,
    act(1, [], [job(j, ?QUICK)]),
    {First, _} = next(j),
    Raised = [{Class, no_good} || Class <- [error, exit, throw]],
    ?assertEqual(Raised, [Try(First, Class, fun() -> erlang:Class(Why) end)
                          || {Class, Why} <- Raised]),
    ?assertEqual({raised, {badarg, step_options}},
                 do(First, fun() -> quorate_server:step(a, fun() -> a end, [save_error]) end)),
    finish(First, fun() ->
        quorate_server:step(a, fun() -> quorate_server:snooze(0) end, [{save_error, true}])
    end),
    _ = next(j),
    ct_outbox:kill(1),
    {Run, _} = next(j),
    ?assertEqual(Raised, [Try(Run, Class, fun() -> works end) || {Class, _} <- Raised]),
    ?assertEqual(works, Try(Run, a, fun() -> works end))
end).

%% No warning is due for a step that is tried again, or that is inside a saved step.
a_rescued_step_is_logged(Config) -> on(Config, fun() ->
    Fail = fun(Name) -> catch quorate_server:step(Name, fun() -> error(no_good) end), ok end,
    act(1, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertMatch([[j, _, _, ship, _, refund, _]], logged("has rescued", fun() ->
        do(Run, fun() -> Fail(again) end),
        do(Run, fun() -> quorate_server:step(again, fun() -> Fail(inner) end) end),
        ok = step(Run, harmless, ok),
        do(Run, fun() -> Fail(ship) end),
        [ok = step(Run, Name, ok) || Name <- [refund, apologize]]
    end))
end).

a_gap_for_a_saved_step(Config) -> on(Config, fun() ->
    Read = fun() -> ct_outbox:call(1, fun() -> quorate_server:kept_events(j) end) end,
    Keep = fun() -> quorate_server:publish(token, #{keep => true}) end,
    act(1, [], [job(j, [])]),
    {First, _} = next(j),
    ok = step(First, quiet, ok),
    ok = do(First, fun() ->
        quorate_server:step(loud, fun() -> do(spawn_link(fun ct_job:obey/0), Keep) end)
    end),
    snooze(First),
    {Second, _} = next(j),
    [ok, ok] = [step(Second, quiet, again), do(Second, Keep)],
    ?assertEqual({ok, {ok, [token]}}, Read()),
    {ok, _} = quorate_server:subscribe(ct_outbox:server(1), #{replay => true, timeout => 60000}),
    ok = step(Second, loud, again),
    ?assertEqual({ok, {gap, [token]}}, Read()),
    receive {quorate_server, _, {gap, j}} -> ok end
end).

an_existing_job_is_kept(Config) -> on(Config, fun() ->
    Job = job(j, [{if_exists, keep}]),
    act(1, [], [Job]),
    {Run, _} = next(j),
    act(1, [], [Job]),
    finish(Run, fun() -> first end),
    await(items, 1, [{j, {ok, first}}]),
    act(1, [], [Job]),
    ?assertMatch({_, #{run := 1}}, next(j))
end).

giving_up_is_logged(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [{max_attempts, 1}])]),
    _ = next(j),
    ?assertMatch([[j, _, _, _, interrupted]], logged("gives up", fun() ->
        ct_outbox:kill(1),
        await(items, 1, [{j, {exit, interrupted}}])
    end)),
    act(2, [], [job(k, [{max_attempts, 1}])]),
    ?assertMatch([[job | _]], logged("of server ~ts failed", fun() ->
        exit(element(1, next(k)), no_good),
        await(items, 2, [{k, {exit, no_good}}])
    end))
end).

%% This module is also the server, whose timer starts the action in its payload.
init(_) -> {ok, none}.
handle_call(Actions, _, none) -> {reply, ok, none, Actions}.
handle_timer(_, Action, none) -> {noreply, none, [Action]}.
handle_async(_, _, none) -> {noreply, none}.

%% Without a scope, since the servers of tests are not counted.
a_timer_replaces_work(Config) -> quorate_ct:on(?config(node, Config), fun() ->
    Act = fun(Actions) -> {ok, ok} = quorate_server:call({?MODULE, 1}, Actions, 60000) end,
    Await = fun(Expected) ->
        quorate_ct:await(notes, fun() ->
            Notes = maps:get(notes, quorate:perform_health_check(), []),
            Expected =:= [Detail || #{name := work_replaced, detail := Detail} <- Notes]
        end)
    end,
    Self = self(),
    [begin
         ?assertMatch([[tick, _, _, Kind, j, _, 3]], logged("has replaced", fun() ->
             [begin Act([{timer, tick, {in, 0}, Action}]), next(j) end || _ <- lists:seq(1, 5)]
         end)),
         true = Await([<<(atom_to_binary(Kind))/binary, " in \"steps_SUITE/1\"">>]),
         Act([{cancel_task, j}]),
         true = Await([])
     end || {Kind, Action} <- [{job, job(j, [{if_exists, replace}])},
                               {task, {async, j, fun() -> ct_job:run(Self, j) end}}]],
    ok = quorate_server:delete({?MODULE, 1})
end).

isolated(Config) -> on(Config, fun() ->
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(1),
    act(1, [], [{job, j, {ct_job, two_steps, []}}]),
    await(items, 1, [plain, {j, {ok, {1, 2, nonode@nohost}}}]),
    {ok, _} = quorate_server:subscribe(ct_outbox:server(1), #{replay => true, timeout => 60000}),
    act(1, [], [{job, k, {ct_job, streams_and_raises, []}, [{max_attempts, 2} | ?QUICK]}]),
    receive {quorate_server, _, {gap, k}} -> ok end,
    await(items, 1, [plain, {j, {ok, {1, 2, nonode@nohost}}}, {k, {exit, 1}}])
end).

%% The step returns the next message of its process.
begin_step(Pid, Name) ->
    Test = self(),
    Wait = fun() -> Test ! began, receive Value -> Value end end,
    Pid ! {do, Test, fun() -> quorate_server:step(Name, Wait) end},
    receive began -> ok end.
