%% SPDX-License-Identifier: Apache-2.0
%% What runs under a lock, a singleton, a job or a sandbox ends with it, and no lock is left to
%% nobody. The worker runs the host's release of OTP, or the newest release.
-module(work_ends_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(test_work, [child/1, grandchild/1, program/1, stubborn/0]).

-define(LONG, #{ttl => 60000}).
-define(STUBBORN, fun test_work:stubborn/0).
%% A shell, and its child.
-define(SCRIPT, "sleep 100 & echo $$ $!; wait").

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, otp25}, {group, otp29}].

groups() -> [{Release, [], cases()} || Release <- [otp25, otp29]].

cases() ->
    [a_supervised_task_ends, a_crash_leaves_no_grandchild, a_traced_function_still_ends,
     many_crashes_share_a_search, programs_end_with_the_caller, programs_get_sigterm_first,
     a_lost_lock_kills_programs_at_once, other_programs_are_spared, a_reused_pid_is_spared,
     programs_end_with_an_attempt, programs_end_with_a_sandbox, the_function_has_a_timeout,
     killed_waiters_leave_no_lock, a_job_waits_for_the_lock_of_its_starter,
     a_call_back_is_a_deadlock, an_invalid_ttl_is_logged, each_test_has_its_locks,
     a_singleton_needs_a_name, a_singleton_may_ask_late, a_standby_waits_for_the_last_program,
     a_crashed_singleton_leaves_nothing, the_fence_ends_descendants,
     a_hung_member_strands_no_waiter, a_stop_cuts_and_logs, a_stop_lets_functions_finish].

init_per_suite(Config) -> ct_cluster:start(quorate_ct:start(work_ends), Config).

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_group(Group, Given) ->
    case quorate_ct:in_release(Group, Given) of
        {skip, _} = Skip ->
            Skip;
        Config ->
            [First | _] = ?config(members, Config),
            Members = [Name || #{node := Name} <- ?config(members, Config)],
            Node = quorate_ct:node(?config(context, Config), atom_to_list(Group),
                                   (?config(options, Config))#{proc => true}),
            _ = Group =:= otp25
                orelse ct_trees:load(Node, [test_work | ct_trees:test_modules(?MODULE)]),
            _ = ct_nodes:run_application(Node, [{member, {existing, Members}}, {stop_timeout, 8000},
                                                {ownership_journal, off}]),
            _ = quorate_ct:await_worker(Node, First, Node),
            ?awaitMatch({ok, ok}, quorate_ct:on(Node, fun() -> with(first, fun() -> ok end) end)),
            [{node, Node} | Config]
    end.

end_per_group(_, _) -> ok. % its last case has stopped the node

%% Processes

a_supervised_task_ends(Config) -> on(Config, fun() ->
    Test = self(),
    Tasks = test_work:task_supervisor(),
    [begin
         ?assertExit(failed, with(?FUNCTION_NAME, fun() ->
             Test ! {started, [test_work:supervised_task(Tasks, ?STUBBORN)]},
             End()
         end)),
         ?assertEqual([Tasks], alive([Tasks | started()]))
     end || End <- [fun() -> exit(failed) end, fun crash/0]],
    exit(Tasks, kill)
end).

%% The same process below another function isn't mistaken for it.
a_crash_leaves_no_grandchild(Config) -> on(Config, fun() ->
    Test = self(),
    Spawner = spawn(fun() -> Test ! {started, [grandchild(?STUBBORN)]}, exit(gone) end),
    [Stranger] = started(),
    ?awaitMatch([], alive([Spawner])),
    Crash = fun() -> Test ! {started, [grandchild(?STUBBORN)]}, crash() end,
    ?assertExit(failed, with(?FUNCTION_NAME, Crash)),
    ?assertEqual([Stranger], alive([Stranger | started()])),
    ?assertExit(failed, with(outer, fun() -> with(?FUNCTION_NAME, Crash) end)),
    ?assertEqual([Stranger], alive([Stranger | started()])),
    exit(Stranger, kill)
end).

a_traced_function_still_ends(Config) -> on(Config, fun() ->
    Test = self(),
    Tracer = spawn_link(timer, sleep, [infinity]),
    1 = erlang:trace(self(), true, [call, set_on_spawn, {tracer, Tracer}]),
    ?assertExit(failed, with(?FUNCTION_NAME, fun() ->
        {tracer, Tracer} = erlang:trace_info(self(), tracer),
        Test ! {started, [child(?STUBBORN)]},
        crash()
    end)),
    ?assertEqual([], alive(started())),
    true = unlink(Tracer),
    exit(Tracer, kill)
end).

many_crashes_share_a_search(Config) -> on(Config, fun() ->
    Test = self(),
    Idle = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, 20000)],
    Cost = fun(Count) ->
        Run = fun() -> Test ! {started, self()}, timer:sleep(infinity) end,
        Callers = [spawn_monitor(fun() -> with(N, Run) end) || N <- lists:seq(1, Count)],
        Runners = [started() || _ <- Callers],
        {Before, _} = statistics(exact_reductions),
        [exit(Runner, failed) || Runner <- Runners],
        [receive {'DOWN', Ref, _, _, Reason} -> failed = Reason end || {_, Ref} <- Callers],
        element(1, statistics(exact_reductions)) - Before
    end,
    One = lists:min([Cost(1) || _ <- [1, 2, 3]]),
    ?assertMatch(All when All < 25 * One, Cost(100)),
    [exit(Pid, kill) || Pid <- Idle]
end).

%% Programs

%% The last three: in a task; in a group of its own; and behind a shell that has exited.
programs_end_with_the_caller(Config) -> on(Config, fun() ->
    Test = self(),
    Caller = hold(?FUNCTION_NAME, fun() ->
        _ = child(fun() -> Test ! {started, pids(?SCRIPT)}, stubborn() end),
        pids(?SCRIPT) ++ pids("timeout 100 sh -c 'echo $$; exec sleep 100'; exit")
            ++ pids("sleep 100 & echo $!")
    end),
    Programs = started() ++ started(),
    ?assertEqual(Programs, running(Programs)),
    exit(Caller, shutdown),
    ?assertEqual({ok, []}, with(?FUNCTION_NAME, fun() -> running(Programs) end))
end).

programs_get_sigterm_first(Config) -> on(Config, fun() ->
    File = file(?FUNCTION_NAME),
    {ok, Programs} = with(?FUNCTION_NAME, fun() ->
        pids("trap 'echo to the port; echo clean >" ++ File ++ "; exit' TERM; " ++ ?SCRIPT)
            ++ pids("trap '' TERM; " ++ ?SCRIPT)
    end),
    ?assertEqual({[], {ok, <<"clean\n">>}}, {running(Programs), file:read_file(File)}),
    ok = file:delete(File)
end).

a_lost_lock_kills_programs_at_once(Config) -> on(Config, fun() ->
    Test = self(),
    File = file(?FUNCTION_NAME),
    Lose = fun(#{epoch := Epoch}) ->
        Test ! {started, pids("trap 'echo late >" ++ File ++ "' TERM; " ++ ?SCRIPT)},
        ok = quorate:release_lock(?FUNCTION_NAME, Epoch),
        stubborn()
    end,
    ?assertEqual({error, {lock_lost, expired}},
                 quorate:with_lock(?FUNCTION_NAME, Lose, #{ttl => 4000})),
    ?assertEqual({[], {error, enoent}}, {running(started()), file:read_file(File)})
end).

%% One has detached itself, one's port has closed, and one is behind the port of another process.
other_programs_are_spared(Config) -> on(Config, fun() ->
    {Foreign, OfTest} = program("echo $$; exec sleep 100"),
    {ok, Others} = with(?FUNCTION_NAME, fun() ->
        true = link(Foreign),
        {Closed, Left} = program("echo $$; exec sleep 100"),
        true = port_close(Closed),
        Left ++ pids("setsid sh -c 'echo $$; exec sleep 100' & wait")
    end),
    ?assertEqual(OfTest ++ Others, running(OfTest ++ Others)),
    kill(OfTest ++ Others)
end).

%% By a later program of this node, and by a daemon.
a_reused_pid_is_spared(Config) -> on(Config, fun() ->
    Test = self(),
    Programs = [begin
                    Caller = hold(?FUNCTION_NAME, fun() -> pids("echo $$") end),
                    [Pid] = started(),
                    ?awaitMatch(false, filelib:is_dir("/proc/" ++ integer_to_list(Pid))),
                    Successor = spawn(fun() -> Test ! {started, Reuse(Pid - 1)}, stubborn() end),
                    ?assertEqual([Pid], started()),
                    exit(Caller, kill),
                    ?assertEqual({ok, [Pid]}, with(?FUNCTION_NAME, fun() -> running([Pid]) end)),
                    exit(Successor, kill),
                    Pid
                end || Reuse <- [fun reuse_in_port/1, fun reuse_in_daemon/1]],
    kill(Programs)
end).

%% This sets the counter of the test job's own namespace.
reuse_in_port(Before) ->
    ok = file:write_file("/proc/sys/kernel/ns_last_pid", integer_to_list(Before)),
    pids("echo $$; exec sleep 100").

reuse_in_daemon(Before) ->
    pids(lists:concat(["echo ", Before, " >/proc/sys/kernel/ns_last_pid; ",
                       "setsid sh -c 'echo $$; exec sleep 100' &"])).

programs_end_with_an_attempt(Config) -> on(Config, fun() ->
    ct_outbox:act(1, [], [ct_job:job(j, [{backoff, 1}, {max_attempts, 4}])]),
    {ok, Server} = ct_outbox:call(1, fun erlang:self/0),
    [begin
         {Run, _} = ct_job:next(j),
         Programs = ct_job:do(Run, fun() -> pids(?SCRIPT) end),
         End(Run),
         ?awaitMatch([], alive([Run])),
         {ok, Server} = ct_outbox:call(1, fun erlang:self/0),
         ?assertEqual([], running(Programs))
     end || End <- [fun(Run) -> Server ! {'$outbox', {timeout, Run}} end,
                    fun(Run) -> ct_job:finish(Run, fun() -> error(failed) end) end,
                    fun(_) -> ct_outbox:act(1, [], [{cancel_task, j}]) end]],
    ok = quorate:stop_sandbox(ct_outbox:id(1))
end).

%% One program is the child's, and one that of a process without a link.
programs_end_with_a_sandbox(Config) -> on(Config, fun() ->
    Programs = start_sandbox(?FUNCTION_NAME),
    ok = quorate:stop_sandbox(?FUNCTION_NAME),
    ?awaitMatch([], running(Programs))
end).

start_sandbox(Id) ->
    true = register(Id, self()),
    {ok, _} = quorate:create_sandbox(Id, #{id => Id, start => {?MODULE, start_room, [Id]}}),
    started() ++ started().

start_room(Test, _Context) ->
    Run = fun() -> catch Test ! {started, pids(?SCRIPT)}, timer:sleep(infinity) end,
    _ = spawn(Run),
    {ok, spawn_link(Run)}.

%% Calls

the_function_has_a_timeout(Config) -> on(Config, fun() ->
    Test = self(),
    Hang = fun() -> Test ! {started, [self(), child(?STUBBORN)]}, stubborn() end,
    [[Id, _, Why]] = ct_job:logged("under the lock", fun() ->
        ?assertEqual({error, {lock_lost, function_timeout}},
                     quorate:with_lock(hangs, Hang, ?LONG#{timeout => 1000}))
    end),
    ?assertEqual({[], <<"hangs">>, "its timeout was over"}, {alive(started()), Id, Why}),
    ?assertEqual({ok, ok}, quorate:with_lock(hangs, fun() -> ok end, #{wait => 0,
                                                                       timeout => infinity}))
end).

%% The holder's release reaches the leader among the cancellations. A lock that nobody has would
%% outlast the wait.
killed_waiters_leave_no_lock(Config) -> on(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Leader = map_get(leader, quorate:status()),
    [begin
         Holder = hold(Id, fun() -> [] end),
         [] = started(),
         Waiters = [spawn(fun() -> with(Id, ?STUBBORN) end) || _ <- lists:seq(1, 50)],
         ?awaitMatch([50], waiting_at(Leader)),
         [begin exit(Pid, kill), Pause() end || Pid <- [Holder | Waiters]],
         ?assertEqual({ok, ok}, quorate:with_lock(Id, fun() -> ok end, #{wait => 20000}))
     end || Pause <- [fun() -> ok end, fun erlang:yield/0, fun() -> timer:sleep(1) end],
            _ <- [1, 2, 3]],
    ?awaitMatch([], supervisor:which_children(quorate_lock_sup))
end).

a_job_waits_for_the_lock_of_its_starter(Config) -> on(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Job = ct_job:job(j, []),
    Try = fun() -> quorate:with_lock(Id, fun() -> never end, #{wait => 0}) end,
    Caller = hold(Id, fun() -> ct_outbox:act(2, [], [Job]), ct_outbox:call(2, Try) end),
    ?assertEqual({ok, {error, already_held}}, started()),
    {Run, _} = ct_job:next(j),
    ?assertMatch({error, {locked, _}}, ct_job:do(Run, Try)),
    exit(Caller, kill),
    ?assertEqual({ok, its_turn}, ct_job:do(Run, fun() -> with(Id, fun() -> its_turn end) end)),
    ok = quorate:stop_sandbox(ct_outbox:id(2))
end).

a_call_back_is_a_deadlock(Config) -> on(Config, fun() ->
    [A, B] = Ids = [ct_outbox:id(Key) || Key <- [3, 4]],
    ToA = fun() -> quorate_server:call({ct_outbox, 3}, fun() -> never end, 2000) end,
    Under = fun(Fun) -> ct_outbox:call(3, fun() -> with(?FUNCTION_NAME, Fun) end) end,
    ?assertEqual({ok, {ok, {error, {deadlock, [A, A]}}}}, Under(ToA)),
    ?assertEqual({ok, {ok, {ok, {error, {deadlock, [B, A, B]}}}}},
                 Under(fun() -> ct_outbox:call(4, ToA) end)),
    [ok = quorate:stop_sandbox(Id) || Id <- Ids]
end).

an_invalid_ttl_is_logged(Config) -> on(Config, fun() ->
    Refused = fun(Ttl) -> quorate:with_lock(nightly, fun() -> never end, #{ttl => Ttl}) end,
    Logged = ct_job:logged("a lock was refused", fun() ->
        [{error, {badarg, ttl}} = Result
         || Result <- [Refused(600000), Refused(600000), quorate:acquire_lock(x, #{ttl => 30})]]
    end),
    ?assertMatch(["ttl is 600000, but must be from 1,000 to 60,000 ms" ++ _, "ttl is 30," ++ _],
                 lists:map(fun lists:flatten/1, Logged))
end).

each_test_has_its_locks(Config) ->
    Test = fun(Scope) -> on(Config, fun() ->
        ok = quorate_server_table:put_scope(self(), Scope),
        Count = fun(#{id := <<"billing">>} = Lock) ->
            ok = quorate:save_lock_state(Lock, maps:get(state, Lock, 0) + 1),
            {quorate:acquire_lock(billing), quorate:lock_info(billing)}
        end,
        ?assertMatch({ok, {{error, {locked, _}}, {ok, #{id := <<"billing">>, status := locked}}}},
                     quorate:with_lock(billing, Count, #{state => true})),
        ?assertMatch({ok, 1, _}, quorate:recover_state(billing)),
        {ok, #{epoch := Epoch, state := 1}} = quorate:acquire_lock(billing),
        {ok, _} = quorate:replicate_state(billing, Epoch, 2, #{seq => 1}),
        ok = quorate:renew_lock(billing, Epoch),
        ok = quorate:release_lock(billing, Epoch),
        ?assertMatch([#{id := <<"billing">>, status := unlocked}],
                     quorate:locks(#{prefix => "bill", consistency => linearizable}))
    end) end,
    Scopes = [<<"first:">>, <<"second:">>],
    lists:foreach(Test, Scopes),
    on(Config, fun() ->
        [ok = quorate_lock_scope:delete_all(Scope) || Scope <- Scopes],
        ?assertEqual([], quorate:locks(#{consistency => linearizable}))
    end).

%% Singletons

a_singleton_needs_a_name(Config) -> on(Config, fun() ->
    _ = process_flag(trap_exit, true),
    {error, {no_cluster_name, Text}} = singleton({local, clock}, fun() -> ok end),
    ?assertMatch({_, _}, binary:match(Text, <<"{via, quorate, clock}">>)),
    ?assertEqual(undefined, whereis(clock))
end).

%% The second child doesn't get the name, and waits for it in its own way.
a_singleton_may_ask_late(Config) -> on(Config, fun() ->
    Test = self(),
    Ask = fun() -> Test ! {started, quorate:register_name(late, self())} end,
    Wrappers = [begin
                    {ok, Wrapper} = quorate_singleton:start_link(
                                      {gen_server, start_link, [?MODULE, {later, Ask}, []]}),
                    Wrapper
                end || _ <- [1, 2]],
    ?assertEqual([yes, no], [started(), started()]),
    lists:foreach(fun gen_server:stop/1, Wrappers)
end).

%% Its name is free while the program ignores SIGTERM.
a_standby_waits_for_the_last_program(Config) -> on(Config, fun() ->
    Test = self(),
    Name = {via, quorate, ?FUNCTION_NAME},
    {ok, First} = singleton(Name, fun() ->
        Test ! {started, {child(?STUBBORN), pids("trap '' TERM; " ++ ?SCRIPT)}}
    end),
    {Worker, Programs} = started(),
    Look = fun() -> Test ! {started, {alive([Worker]), running(Programs)}} end,
    {ok, Second} = singleton(Name, Look),
    ok = gen_server:stop(First),
    ?assertEqual({[], []}, started()),
    ok = gen_server:stop(Second)
end).

a_crashed_singleton_leaves_nothing(Config) -> on(Config, fun() ->
    Test = self(),
    _ = process_flag(trap_exit, true),
    {ok, Wrapper} = singleton({via, quorate, ?FUNCTION_NAME},
                              fun() -> Test ! {started, [self(), child(?STUBBORN)]} end),
    [Child | _] = Pids = started(),
    exit(Child, kill),
    ?assertEqual({killed, []}, receive {'EXIT', Wrapper, Why} -> {Why, alive(Pids)} end)
end).

%% Without its agent nobody renews the lease. The named process has no wrapper, so only the fence
%% can end what it has started.
the_fence_ends_descendants(Config) -> on(Config, fun() ->
    Test = self(),
    Stranger = spawn(?STUBBORN),
    OfSandbox = start_sandbox(?FUNCTION_NAME),
    true = unregister(?FUNCTION_NAME),
    {ok, _} = gen_server:start({via, quorate, scheduler}, ?MODULE, fun() ->
        true = link(Stranger),
        Test ! {started, {[self(), child(?STUBBORN), grandchild(?STUBBORN)], pids(?SCRIPT)}}
    end, []),
    {Pids, Programs} = started(),
    exit(whereis(quorate_agent), kill),
    ?awaitMatch({[Stranger], []}, {alive([Stranger | Pids]), running(Programs ++ OfSandbox)}),
    exit(Stranger, kill),
    ?awaitMatch(ok, quorate:stop_sandbox(?FUNCTION_NAME))
end).

singleton(Name, Init) ->
    quorate_singleton:start_link({gen_server, start_link, [Name, ?MODULE, Init, []]}).

init({later, Fun}) -> {ok, Fun, 50};
init(Fun) -> _ = Fun(), {ok, none}.

handle_info(timeout, Fun) -> _ = Fun(), {noreply, none};
handle_info(_, State) -> {noreply, State}.

%% Members and stops

a_hung_member_strands_no_waiter(Config) ->
    Id = ?FUNCTION_NAME,
    #{name := Own} = on(Config, fun quorate:status/0),
    {[#{dir := Dir}], [Other | _]} =
        lists:partition(fun(#{node := Node}) -> Node =:= Own end, ?config(members, Config)),
    Ask = fun(Function, Args) ->
        quorate_ct:ask(?config(client, Config), Other, {quorum_manager, Function}, Args)
    end,
    {ok, #{epoch := Epoch}} = Ask(acquire_lock, [Id, ?LONG]),
    Waiter = on(Config, fun() ->
        Pid = spawn(fun() ->
            Result = quorate:with_lock(Id, fun() -> ok end, #{wait => 30000, ttl => 2000}),
            receive {ask, From} -> From ! Result end
        end),
        ?awaitMatch([1], waiting_at(Own)),
        Pid
    end),
    OsPid = quorate_ct:os_pid(?config(context, Config), filename:basename(Dir)),
    ok = quorate_ct:signal(OsPid, "STOP"),
    ?awaitMatch(ok, Ask(release_lock, [Id, Epoch])),
    Result = on(Config, fun() -> Waiter ! {ask, self()}, receive Any -> Any end end),
    ok = quorate_ct:signal(OsPid, "CONT"),
    _ = ct_cluster:settled(Config),
    ?assertEqual({ok, ok}, Result).

%% New functions begin until the time of jobs is over.
a_stop_cuts_and_logs(Config) -> on(Config, fun() ->
    Test = self(),
    _ = hold(endless, fun() -> [] end),
    [] = started(),
    Logged = ct_job:logged("under the lock", fun() ->
        spawn_link(fun() -> Test ! {started, quorate_shutdown:hand_over(shutdown)} end),
        ?awaitMatch(true, quorate_leaving:is_announced()),
        ?assertEqual({ok, in_time}, with(other, fun() -> in_time end)),
        ok = started(),
        ?assertEqual({error, no_member}, with(other, fun() -> too_late end)),
        ok = application:stop(quorate)
    end),
    ?assertMatch([[<<"endless">>, _, "this node is stopping" ++ _]], Logged),
    ok = application:start(quorate)
end).

%% The callers belong to an application, which would kill them. The second one is still waiting.
a_stop_lets_functions_finish(Config) ->
    #{peer := Peer} = Node = ?config(node, Config),
    Id = atom_to_binary(map_get(node, Node)),
    on(Config, fun() ->
        true = register(?FUNCTION_NAME, self()),
        ok = application:load({application, shop, [{mod, {?MODULE, Id}}]}),
        ok = application:start(shop),
        receive sending -> ok end
    end),
    Monitor = monitor(process, Peer),
    ok = quorate_ct:signal(map_get(os_pid, Node), "TERM"),
    receive {'DOWN', Monitor, _, _, _} -> ok end,
    [Member | _] = ?config(members, Config),
    Ask = fun(Call) -> quorate_ct:ask(?config(client, Config), Member, Call, [Id]) end,
    ?assertMatch({ok, 20, _}, Ask({state_replicator, recover_state})),
    ?assertEqual(ok, Ask({quorate, stop_sandbox})).

start(_, Id) ->
    Send = fun(Lock) ->
        catch a_stop_lets_functions_finish ! sending,
        [begin timer:sleep(70), ok = quorate:save_lock_state(Lock, maps:get(state, Lock, 0) + N) end
         || N <- lists:seq(1, 10)]
    end,
    [spawn(quorate, with_lock, [Id, Send, #{state => true}]) || _ <- [1, 2]],
    {ok, spawn_link(timer, sleep, [infinity])}.

stop(_) -> ok.

%% Helpers

on(Config, Fun) -> quorate_ct:on(?config(node, Config), Fun).

with(Id, Fun) -> quorate:with_lock(Id, Fun, ?LONG).

%% Returns the caller of a function that reports what it has started, and never returns.
hold(Id, Start) ->
    Test = self(),
    spawn(fun() -> with(Id, fun() -> Test ! {started, Start()}, stubborn() end) end).

started() -> receive {started, What} -> What end.

waiting_at(Member) ->
    [Used || #{resource := lock_waits, used := Used}
                 <- map_get(resources, rpc:call(Member, quorate, capacity, []))].

crash() ->
    _ = spawn_link(erlang, exit, [failed]),
    timer:sleep(infinity).

pids(Script) -> element(2, program(Script)).

file(Name) -> lists:concat(["/tmp/", Name, os:system_time()]).

alive(Pids) -> lists:filter(fun erlang:is_process_alive/1, Pids).

running(OsPids) -> lists:filter(fun quorate_os:is_alive/1, OsPids).

kill(OsPids) -> os:cmd(["kill" | [[$\s | integer_to_list(Pid)] || Pid <- OsPids]]).
