%% SPDX-License-Identifier: Apache-2.0
%% Workers with many sandboxes or other processes: the stop budget, the process limit, and the cost
%% of stops and of idle sandboxes. bench_crowd has the large forms.
-module(many_sandboxes_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_crowd, [members/3, worker/5, call/4, on/2, await/1]).

-define(WAIT_MS, 60000).
%% More than a node needs to have an index of its processes.
-define(CROWD, 3000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [starts_wait_for_the_budget, an_overrun_halts_the_node, an_overrun_may_be_logged_only,
     capacity_follows_the_process_limit, a_stop_scans_no_processes,
     a_small_node_has_an_index_while_it_stops_sandboxes,
     hidden_descendants_are_found, users_can_trace, idle_sandboxes_do_no_work,
     changes_of_parked_sandboxes_are_saved, parked_sandboxes_sleep_when_due].

init_per_testcase(_, Config) ->
    [{context, quorate_ct:start(crowd)} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

starts_wait_for_the_budget(Config) ->
    Members = members(["q1"], ["--stop-budget-ms", "100"], Config),
    Worker = worker("w", Members, #{}, [], Config),
    ?assertEqual(0, call(Worker, ?MODULE, extension, [])),
    {Crowd, AtStart} = on(Worker, fun() ->
        Parent = test_crowd:spawn_idle(20000),
        Spec = #{id => s, start => {?MODULE, tell_extension, [self()]}},
        {ok, _} = quorate:create_sandbox(s, Spec, #{timeout => ?WAIT_MS}),
        receive {extension, Ms} -> {Parent, Ms} end
    end),
    ?assert(100 + AtStart >= 20000 * 40 div 1000),
    true = call(Worker, erlang, exit, [Crowd, kill]),
    await(fun() -> call(Worker, ?MODULE, extension, []) =:= 0 end).

tell_extension(To, Context) ->
    To ! {extension, extension()},
    test_crowd:start_link(Context).

extension() ->
    [#{stop_extension_ms := Ms}] = quorate:workers(),
    Ms.

an_overrun_halts_the_node(Config) ->
    #{peer := Peer} = overrun("kill", Config),
    await(fun() -> not is_process_alive(Peer) end),
    ?assertMatch({_, _}, binary:match(log(Config), <<"not killed within 1000 ms; halting">>)).

an_overrun_may_be_logged_only(Config) ->
    Worker = overrun("report", Config),
    await(fun() -> binary:match(log(Config), <<"not killed within 1000 ms">>) =/= nomatch end),
    ?assertEqual(alive, on(Worker, fun() -> timer:sleep(200), alive end)).

%% A process of the sandbox blocks a scheduler of its own. The worker is cut off, so the member
%% doesn't kill it.
overrun(Action, Config) ->
    [#{node := Node}] = Members = members(["q1"], ["--on-hung-worker", Action], Config),
    Worker = worker("w", Members, #{}, ["+S", "8:8"], Config),
    ok = on(Worker, fun() ->
        _ = erts_debug:set_internal_state(available_internal_state, true),
        ok = logger:add_handler(file, logger_std_h, #{config => #{type => standard_error}}),
        ok = logger:set_primary_config(level, error),
        %% Loading code needs all schedulers.
        logger:error("~ts", ["this loads the logger's modules"]),
        ok = logger_std_h:filesync(file),
        {ok, #{pid := Pid}} = quorate:create_sandbox(s, test_crowd:spec()),
        ok = test_crowd:cut([Node]),
        Block = fun() -> timer:sleep(500), erts_debug:set_internal_state(sleep, ?WAIT_MS) end,
        _ = gen_server:call(Pid, {run, fun() -> spawn_opt(Block, [{scheduler, 8}]) end}),
        ok
    end),
    Worker.

log(Config) ->
    {ok, Text} = file:read_file(filename:join(maps:get(work, ?config(context, Config)), "w.log")),
    Text.

capacity_follows_the_process_limit(Config) ->
    Members = members(["q1"], ["--on-hung-worker", "report"], Config),
    Worker = worker("w", Members, #{}, ["+P", "2048"], Config),
    [#{capacity := #{sandboxes := Capacity}}] = call(Worker, quorate, workers, []),
    ?assertEqual(460, Capacity),
    ok = call(Worker, test_crowd, create, ["s", Capacity - 1, #{}]),
    %% Other processes take the rest.
    ?assertMatch({error, _}, on(Worker, fun() ->
        _ = test_crowd:spawn_idle(1850 - erlang:system_info(process_count)),
        quorate:create_sandbox(last, test_crowd:spec(), #{timeout => 1000})
    end)),
    ?assertEqual(Capacity - 1, length(call(Worker, quorate_node_table, list, []))),
    %% Fencing needs no free process. The link stays up: a new one would need a process, and
    %% net_kernel would take the node down.
    ok = quorate_ct:signal(quorate_ct:os_pid(?config(context, Config), "q1"), "STOP"),
    ?assertEqual([], on(Worker, fun() ->
        Crowd = test_crowd:fill_process_table(),
        Rows = await_no_sandboxes(),
        lists:foreach(fun(Pid) -> exit(Pid, kill) end, Crowd),
        Rows
    end)).

await_no_sandboxes() ->
    true = quorate_ct:await(no_sandboxes, fun() -> quorate_node_table:list() =:= [] end),
    [].

%% The library's own calls to its node must not cost the index, as a local erpc does.
a_stop_scans_no_processes(Config) ->
    ?assertEqual({0, []}, on(crowded(Config), fun() ->
        Descendants = lists:append([descendants(N) || N <- lists:seq(1, 20)]),
        {ok, _} = quorate:create_sandbox(<<"a/b">>, test_crowd:spec()),
        {ok, []} = quorate_server:held_work(all),
        #{} = quorate_server_unread:search({a, <<"b">>}, fun(_) -> true end,
                                           quorate_server_unread:own()),
        ok = quorate_remote:erpc(node(), timer, sleep, [0], ?WAIT_MS),
        [{ok, ok}] = quorate_remote:multicall([node()], timer, sleep, [0], ?WAIT_MS),
        Scans = scans(fun() -> test_crowd:stop("s", 20) end),
        {Scans, lists:filter(fun is_process_alive/1, Descendants)}
    end)).

a_small_node_has_an_index_while_it_stops_sandboxes(Config) ->
    IsTraced = fun() -> erlang:trace_info({erlang, spawn, 3}, meta) =/= {meta, false} end,
    Stop = fun() -> test_crowd:stop("s", 1) end,
    ok = on(patient(Config), fun() ->
        ?assertNot(IsTraced()),
        ok = await_index(),
        Indexed = descendants(1),
        ?assertEqual(0, scans(Stop)),
        ?assertEqual([], lists:filter(fun is_process_alive/1, Indexed)),
        %% Many spawns without a stop cost more than a scan.
        Scanned = descendants(1),
        _ = test_crowd:spawn_idle(300),
        true = quorate_ct:await(untraced, fun() -> not IsTraced() end),
        ?assertNotEqual(0, scans(Stop)),
        ?assertEqual([], lists:filter(fun is_process_alive/1, Scanned))
    end).

%% The trace of spawns doesn't see these processes.
hidden_descendants_are_found(Config) ->
    Stay = fun ct_stubborn:stay/0,
    Requested = fun() ->
        Ref = spawn_request(Stay),
        receive {spawn_reply, Ref, ok, Pid} -> Pid end
    end,
    Sensitive = fun() -> process_flag(sensitive, true), spawn(Stay) end,
    Cleared = fun() -> erlang:trace_pattern({erlang, '_', '_'}, false, [meta]), spawn(Stay) end,
    Worker = crowded(Config),
    lists:foreach(fun(Spawn) ->
        ?assertNot(on(Worker, fun() ->
            ok = await_index(),
            Pid = in_new_sandbox(<<"s1">>, Spawn),
            ok = test_crowd:stop("s", 1),
            is_process_alive(Pid)
        end))
    end, [Requested, Cleared, Sensitive]),
    %% A process that was sensitive before the index was built.
    ?assertNot(on(Worker, fun() ->
        Child = in_new_sandbox(<<"s1">>, fun() -> process_flag(sensitive, true), self() end),
        ok = await_index(),
        Pid = gen_server:call(Child, {run, fun() -> spawn(Stay) end}),
        ok = test_crowd:stop("s", 1),
        is_process_alive(Pid)
    end)).

users_can_trace(Config) ->
    ?assertEqual({false, {traced, global}}, on(crowded(Config), fun() ->
        Child = in_new_sandbox(<<"s1">>, fun erlang:self/0),
        1 = erlang:trace(Child, true, [call, procs]),
        1 = erlang:trace_pattern({erlang, spawn, 3}, true, []),
        Pid = gen_server:call(Child, {run, fun() -> spawn(ct_stubborn, stay, []) end}),
        receive {trace, Child, call, {erlang, spawn, _}} -> ok end,
        receive {trace, Child, spawn, Pid, _} -> ok end,
        ok = test_crowd:stop("s", 1),
        %% Also a new index leaves the pattern alone.
        ok = supervisor:terminate_child(quorate_sup, quorate_process_index),
        {ok, Index} = supervisor:restart_child(quorate_sup, quorate_process_index),
        _ = sys:get_state(Index),
        {is_process_alive(Pid), erlang:trace_info({erlang, spawn, 3}, traced)}
    end)).

idle_sandboxes_do_no_work(Config) ->
    Worker = patient(Config),
    Bytes = on(Worker, fun() ->
        Options = #{checkpoint => #{interval => 500}, sleep_after => 600000},
        ok = test_crowd:create("s", 200, Options),
        Rows = quorate_node_table:list(),
        Pids = [Pid || #{sandbox := Pid} <- Rows],
        true = quorate_ct:await(quiet, fun() -> woken(Pids, 1500) =:= [] end, ?WAIT_MS),
        lists:max([memory(Pid) + memory(Leader) || #{sandbox := Pid, leader := Leader} <- Rows])
    end),
    ?assertMatch(_ when Bytes < 4096, Bytes).

%% By a cast, a system message, an explicit write, and after the monitor has lost its table.
changes_of_parked_sandboxes_are_saved(Config) ->
    ok = on(patient(Config), fun() ->
        Options = #{checkpoint => #{interval => 50}},
        {ok, #{pid := Pid, epoch := Epoch}} = quorate:create_sandbox(s, test_crowd:spec(), Options),
        Add = fun() -> gen_server:cast(Pid, add) end,
        lists:foreach(fun({Change, Saved}) ->
            ok = await_parked(),
            _ = Change(),
            ok = await_saved(s, Saved)
        end, [{Add, 1},
              {fun() -> sys:replace_state(Pid, fun(_) -> 7 end) end, 7},
              {fun() -> {ok, _} = quorate:replicate_state(s, Epoch, other) end, 7},
              {fun() -> exit(whereis(quorate_idle_monitor), kill), Add() end, 8},
              {fun() -> quorate:change_sandbox(s, #{sleep_after => 600000}), Add() end, 9}]),
        %% At any moment of a checkpoint.
        _ = rand:seed(exsss, 1),
        lists:foreach(fun(Saved) ->
            timer:sleep(rand:uniform(60)),
            ok = Add(),
            ok = await_saved(s, Saved)
        end, lists:seq(10, 30)),
        ok = await_parked(),
        true = exit(Pid, kill),
        Restarted = fun() -> quorate:call(s, {run, fun() -> gen_server:cast(self(), add) end}) end,
        true = quorate_ct:await(restarted, fun() -> Restarted() =:= {ok, ok} end, ?WAIT_MS),
        await_saved(s, 31)
    end).

%% The use of a parked sandbox postpones its sleep.
parked_sandboxes_sleep_when_due(Config) ->
    Worker = patient(Config),
    lists:foreach(fun({Id, Checkpoint}) ->
        {UsedAfter, Idle} = on(Worker, fun() ->
            Options = #{checkpoint => Checkpoint, sleep_after => 2000},
            Created = now_ms(),
            {ok, #{pid := Pid}} = quorate:create_sandbox(Id, test_crowd:spec(), Options),
            Ref = monitor(process, Pid),
            timer:sleep(1500),
            Used = now_ms(),
            ok = gen_server:cast(Pid, add),
            After = now_ms() - Created,
            receive {'DOWN', Ref, _, _, _} -> {After, now_ms() - Used} end
        end),
        case Idle < 2000 andalso UsedAfter >= 2000 of
            true -> ?assertWithin(2000, UsedAfter); % its sleep was due before the use
            false -> ?assertMatch(_ when Idle >= 2000, Idle)
        end
    end, [{a, #{interval => 100}}, {b, manual}]).

%% On the worker

now_ms() -> erlang:monotonic_time(millisecond).

woken(Pids, Ms) ->
    Read = fun() -> [element(2, process_info(Pid, reductions)) || Pid <- Pids] end,
    Before = Read(),
    timer:sleep(Ms),
    [Pid || {Pid, A, B} <- lists:zip3(Pids, Before, Read()), B > A + 1].

memory(Pid) -> element(2, process_info(Pid, memory)).

await_parked() ->
    [#{sandbox := Pid}] = quorate_node_table:list(),
    true = quorate_ct:await(parked, fun() -> woken([Pid], 200) =:= [] end, ?WAIT_MS),
    ok.

await_saved(Id, State) ->
    true = quorate_ct:await({saved, State}, fun() ->
        case quorate:recover_state(Id) of
            {ok, Saved, _} -> Saved =:= State;
            {error, _} -> false
        end
    end, ?WAIT_MS),
    ok.

in_new_sandbox(Id, Fun) ->
    {ok, #{pid := Pid}} = quorate:create_sandbox(Id, test_crowd:spec()),
    gen_server:call(Pid, {run, Fun}).

%% Unlinked: below a parent that has exited, with another group leader, and adopted.
descendants(N) ->
    Caller = self(),
    Stay = fun() -> Caller ! {descendant, self()}, ct_stubborn:stay() end,
    Adopted = spawn(Stay),
    true = in_new_sandbox(<<"s", (integer_to_binary(N))/binary>>, fun() ->
        _ = spawn(Stay),
        _ = spawn_monitor(fun() -> spawn(Stay) end),
        _ = spawn(fun() -> group_leader(whereis(init), self()), spawn_link(Stay), Stay() end),
        group_leader(group_leader(), Adopted)
    end),
    [receive {descendant, Pid} -> Pid end || _ <- lists:seq(1, 5)].

%% Counts how often all processes are listed, without quorate_heaviest.
scans(Fun) ->
    ok = sys:suspend(quorate_heaviest),
    1 = erlang:trace_pattern({erlang, processes, 0}, [{'_', [], []}], [{meta, Tracer = tracer()}]),
    ok = Fun(),
    Ref = erlang:trace_delivered(all),
    receive {trace_delivered, all, Ref} -> ok end,
    {message_queue_len, Count} = process_info(Tracer, message_queue_len),
    ok = sys:resume(quorate_heaviest),
    Count.

tracer() -> spawn(timer, sleep, [infinity]).

%% Stops sandboxes until one stop needs no scan.
await_index() ->
    ok = test_crowd:create("probe", 1, #{}),
    case scans(fun() -> test_crowd:stop("probe", 1) end) of
        0 -> ok;
        _ -> timer:sleep(250), await_index()
    end.

%% Internals

crowded(Config) ->
    Worker = patient(Config),
    ok = on(Worker, fun() -> _ = test_crowd:spawn_idle(?CROWD), await_index() end),
    Worker.

patient(Config) ->
    worker("w", members(["q1"], ["--lease-profile", "patient"], Config), #{}, [], Config).
