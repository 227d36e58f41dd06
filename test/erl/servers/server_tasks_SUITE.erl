%% SPDX-License-Identifier: Apache-2.0
%% The tasks of servers in moves, sleeps, drains, rebalancing and graceful stops.
-module(server_tasks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_server, [in_background/1, result/1]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [cancelling, a_move_waits, a_sleep_waits, an_isolated_server_waits,
     the_rebalancer_prefers_idle_servers, a_drain_waits_once, a_stop_waits,
     the_last_worker_saves_first].

init_per_suite(Config) ->
    ct_cluster:workers(["a", "b"], #{}, [], ct_cluster:start(quorate_ct:start(tasks), Config)).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    [ok = on(Worker, fun() -> prepare(#{name => Case}) end) || Worker <- ?config(workers, Config)],
    Config.

%% The last two cases stop the application on the first worker.
end_per_testcase(_, Config) ->
    on(lists:last(?config(workers, Config)), fun() ->
        [quorate:stop_sandbox(Id) || Rows <- [quorate:sandboxes()], is_list(Rows),
                                     #{id := Id} <- Rows]
    end).

prepare(Options) ->
    ok = logger:set_primary_config(level, warning),
    _ = logger:set_handler_config(default, level, critical),
    _ = logger:add_handler(?MODULE, ?MODULE, #{level => warning}),
    ok = persistent_term:put({?MODULE, log}, []),
    ct_server:configure(#{options => Options}).

%% The handler of the logger.
log(#{msg := {"quorate: server ~ts ~ts, and has cancelled" ++ _, [Id, _, Names, _]}}, _) ->
    global:trans({?MODULE, self()}, fun() ->
        persistent_term:put({?MODULE, log}, [{Id, Names} | cancelled()])
    end, [node()]);
log(_, _) ->
    ok.

cancelled() -> lists:sort(persistent_term:get({?MODULE, log})).

%% Helpers, on a worker

id(Key) -> quorate_server:id({ct_server, Key}).

%% Gives the key a state, on this worker.
place(Key) ->
    {ok, _} = ct_server:call(Key, {add, placed}),
    {ok, _} = quorate_ct:retry(placed, [busy, worker_not_ready], fun() -> move(Key, node()) end).

move(Key, To) -> quorate:move_sandbox(id(Key), To, #{timeout => 30000}).

act(Key, Actions) -> {ok, ok} = ct_server:run(Key, fun(_, S) -> {reply, ok, S, Actions} end).

%% The task waits for `finish'.
start_task(Key, Name) ->
    Test = self(),
    act(Key, [{async, Name, fun() -> Test ! {task, self()}, receive finish -> done end end}]),
    receive {task, Task} -> Task end.

sandbox(Key) -> element(2, {ok, _} = quorate:sandbox(id(Key))).

await_moving(Key) -> true = await(moving, fun() -> is_map_key(moving, sandbox(Key)) end).

%% Cases

cancelling(Config) -> on(hd(?config(workers, Config)), fun() ->
    place(1),
    [First, Second] = [start_task(1, Name) || Name <- [first, second]],
    act(1, [{cancel, first}, {cancel_task, unknown}]),
    %% The result is in the mailbox already, behind the call.
    Ref = erlang:monitor(process, Second),
    {ok, ok} = ct_server:run(1, fun(_, Items) ->
        Own = erlang:monitor(process, Second),
        Second ! finish,
        receive {'DOWN', Own, _, _, _} -> {reply, ok, Items, [{cancel_task, second}]} end
    end),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    ?assertEqual({{ok, [placed]}, true}, {ct_server:call(1, items), is_process_alive(First)}),
    act(1, [{cancel_task, first}]),
    ?assertEqual({{ok, [placed]}, false}, {ct_server:call(1, items), is_process_alive(First)}),
    ?assertEqual({false, []}, {quorate_task_table:has_tasks(id(1)), cancelled()})
end).

%% The other worker has no route to the server yet.
a_move_waits(Config) ->
    [A, #{node := To} = B] = ?config(workers, Config),
    Task = on(A, fun() -> place(1), start_task(1, early) end),
    on(A, fun() -> spawn(fun() -> move(1, To) end), await_moving(1) end),
    ?assertEqual({ok, node(Task)},
                 on(B, fun() -> ct_server:run(1, fun(_, S) -> {reply, node(), S} end) end)),
    on(A, fun() ->
        Task ! finish,
        true = await(moved, fun() -> maps:get(worker, sandbox(1), none) =:= To end),
        ?assertEqual({{ok, [{early, {ok, done}}, placed]}, []},
                     {ct_server:call(1, items), cancelled()})
    end).

a_sleep_waits(Config) -> on(hd(?config(workers, Config)), fun() ->
    place(1),
    [Short, _] = [start_task(1, Name) || Name <- [short, endless]],
    {ok, ok} = ct_server:run(1, fun(_, Items) -> {stop, normal, ok, Items} end),
    await_moving(1),
    Short ! finish,
    true = ct_server:await_status(1, sleeping),
    ?assertEqual({[{short, {ok, done}}, placed], [{id(1), [endless]}]},
                 {ct_server:saved(1), cancelled()})
end).

an_isolated_server_waits(Config) ->
    Options = #{name => ?FUNCTION_NAME, isolation => #{priority => normal}},
    [ok = on(Worker, fun() -> prepare(Options) end) || Worker <- ?config(workers, Config)],
    on(hd(?config(workers, Config)), fun() ->
        act(1, [{async, task, fun() -> timer:sleep(1500) end}]),
        {ok, _} = ct_server:call(1, {add, placed}),
        ok = quorate:sleep(id(1)),
        true = ct_server:await_status(1, sleeping),
        ?assertEqual([placed, {task, {ok, ok}}] -- quorate_untrusted:trust(ct_server:saved(1)), [])
    end).

%% Without a preference, the oldest servers move.
the_rebalancer_prefers_idle_servers(Config) -> on(hd(?config(workers, Config)), fun() ->
    {Busy, Idle} = lists:split(4, lists:seq(1, 12)),
    lists:foreach(fun place/1, Busy ++ Idle),
    Tasks = [start_task(Key, task) || Key <- Busy],
    {ok, #{moves := Planned}} = quorate:plan_moves(),
    ?assertMatch({[_ | _], []}, {Planned, [Key || Key <- Busy, #{id := Id} <- Planned,
                                                  Id =:= id(Key)]}),
    ok = quorate:rebalance_cluster(),
    true = await(even, fun() ->
        length([Key || Key <- Idle, maps:get(worker, sandbox(Key), node()) =/= node()]) >= 5
    end),
    ?assertEqual([], [Task || Task <- Tasks, not is_process_alive(Task)])
end).

%% A drain moves four servers at a time.
a_drain_waits_once(Config) -> on(hd(?config(workers, Config)), fun() ->
    Keys = lists:seq(1, 16),
    [begin place(Key), start_task(Key, endless) end || Key <- Keys],
    {Took, Drained} = quorate_ct:take_time(fun() -> quorate:drain(node(), #{timeout => 60000}) end),
    ok = quorate:uncordon(node()),
    ?assertEqual(ok, Drained),
    ?assertEqual(lists:sort([{id(Key), [endless]} || Key <- Keys]), cancelled()),
    ?assertWithin(12000, Took)
end).

a_stop_waits(Config) ->
    [A, B] = ?config(workers, Config),
    Keys = lists:seq(1, 20),
    on(A, fun() ->
        Tasks = [begin place(Key), start_task(Key, short) end || Key <- Keys],
        _ = start_task(1, endless),
        Stop = stop(),
        ?assertEqual({ok, node()}, ct_server:run(2, fun(_, S) -> {reply, node(), S} end)),
        [Task ! finish || Task <- Tasks],
        ?assertEqual({ok, [{id(1), [endless]}]}, {result(Stop), cancelled()})
    end),
    ?assertEqual([{ok, [{short, {ok, done}}, placed]} || _ <- Keys],
                 on(B, fun() -> [ct_server:call(Key, items) || Key <- Keys] end)).

%% A final checkpoint doesn't wait for tasks.
the_last_worker_saves_first(Config) -> on(lists:last(?config(workers, Config)), fun() ->
    {ok, #{pid := Pid}} = quorate:create_sandbox(notebook, ct_any_term:spec(false),
                                                 #{checkpoint => #{interval => 3600000}}),
    Ref = erlang:monitor(process, Pid),
    place(1),
    Task = start_task(1, short),
    Stop = stop(),
    receive {'DOWN', Ref, _, _, _} -> Task ! finish end,
    ?assertEqual({ok, []}, {result(Stop), cancelled()})
end).

stop() ->
    Ref = in_background(fun() -> application:stop(quorate) end),
    true = await(stopping, fun quorate_leaving:is_announced/0),
    Ref.
