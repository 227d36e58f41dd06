%% SPDX-License-Identifier: Apache-2.0
%% Servers on a worker that is too small for them. capacity_bench_SUITE has the large forms.
-module(full_worker_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_count_server, [call/2, call/3, each/3, id/1, status/1, await_status/2]).

-define(SLOTS, 20).
-define(CAPACITY, #{cpu => 4000, memory => 1000, sandboxes => ?SLOTS}).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [more_keys_than_slots, a_flood_of_unknown_keys, servers_without_a_state_go_first,
     servers_in_use_stay, a_full_node_of_busy_servers, due_timers_get_slots,
     reserved_resources_are_freed, request_ids_outlive_the_server, an_enforced_policy_stays,
     a_refused_sleep_is_repeated, the_process_limit_in_local_mode].

init_per_suite(Config) ->
    Started = ct_cluster:start(quorate_ct:start(full_worker), Config),
    ct_cluster:workers(["a"], ?CAPACITY, [], Started).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ok = on(Config, fun() -> ct_count_server:set(options, #{name => Case}) end),
    Config.

end_per_testcase(_, Config) ->
    on(Config, fun ct_count_server:delete_all/0).

on(Config, Fun) ->
    quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Fun, []], infinity).

configure(Options) -> ct_count_server:set(options, maps:merge(ct_count_server:options(), Options)).

write(From, Count) ->
    ?assertEqual(#{{ok, 1} => Count}, each(Count, 30, fun(I) -> call(From + I, add) end)).

read_unknown(From, Count, Options) ->
    ?assertEqual(#{{ok, 0} => Count}, each(Count, 30, fun(I) -> call(From + I, get, Options) end)).

awake() -> length([Row || #{status := Status} = Row <- quorate:sandboxes(), Status =/= sleeping]).

pid(Key) ->
    {ok, Pid} = call(Key, pid),
    Pid.

task() -> {act, [{async, wait, fun() -> receive after infinity -> ok end end}]}.

more_keys_than_slots(Config) ->
    on(Config, fun() ->
        write(0, 60),
        ?assertEqual(#{ok => 60},
                     each(60, 30,
                          fun(I) -> quorate_server:cast({ct_count_server, I}, add, 30000) end)),
        ?assertEqual(#{{ok, 2} => 60},
                     each(60, 30, fun(I) -> call(I, get, #{create => false}) end)),
        ?assertEqual(#{ok => 60},
                     each(60, 30, fun(I) -> quorate_server:delete({ct_count_server, I}, 30000) end))
    end).

a_flood_of_unknown_keys(Config) ->
    on(Config, fun() ->
        {ok, ok} = call(0, stop),
        true = await_status(0, sleeping),
        {_, Flood} = spawn_monitor(fun() -> read_unknown(0, 150, #{}) end),
        true = quorate_ct:await(flooded, fun() -> awake() >= ?SLOTS div 2 end),
        ?assertEqual({ok, 1}, call(0, get)),
        ?assertEqual(normal, receive {'DOWN', Flood, _, _, Reason} -> Reason end),
        true = quorate_ct:await(removed, fun() -> length(quorate:sandboxes()) =< ?SLOTS + 1 end),
        Keys = {ok, [<<"0">>]},
        true = quorate_ct:await(keys, fun() -> quorate_server:keys(ct_count_server) =:= Keys end)
    end).

%% The 18th sandbox is 90 %, and two have to go.
servers_without_a_state_go_first(Config) ->
    on(Config, fun() ->
        {ok, 1} = call(<<"oldest">>, add),
        await_idle(10),
        write(0, 15),
        {ok, 0} = call(<<"empty">>, get),
        await_idle(2000),
        ?assertEqual(17, awake()),
        {ok, 1} = call(<<"new">>, add),
        true = await_status(<<"empty">>, not_found),
        true = await_status(<<"oldest">>, sleeping),
        ?assertEqual(running, status(<<"new">>))
    end).

await_idle(Ms) ->
    Until = erlang:monotonic_time(millisecond) + Ms,
    true = quorate_ct:await(idle, fun() -> erlang:monotonic_time(millisecond) > Until end).

servers_in_use_stay(Config) ->
    on(Config, fun() ->
        Self = self(),
        {ok, ok} = call(1, task()),
        _ = spawn(fun() ->
            call(2, {run, fun(From, Count) -> Self ! {waits, From}, {noreply, Count} end},
                 #{timeout => 120000})
        end),
        receive {waits, _} -> ok end,
        {ok, 1} = call(3, add),
        {ok, 0} = call(4, get),
        [ok = quorate:pin(id(Key)) || Key <- [3, 4]],
        configure(#{sleep_after => infinity}),
        {ok, 1} = call(5, add),
        Pids = [pid(Key) || Key <- lists:seq(1, 5)],
        configure(#{sleep_after => 300000}),
        write(100, 60),
        ?assertEqual(Pids, lists:filter(fun erlang:is_process_alive/1, Pids))
    end).

a_full_node_of_busy_servers(Config) ->
    on(Config, fun() ->
        {ok, ok} = call(0, stop),
        true = await_status(0, sleeping),
        #{{ok, ok} := ?SLOTS} = each(?SLOTS, ?SLOTS, fun(I) -> call(I, task()) end),
        Began = erlang:monotonic_time(millisecond),
        AsleepOrNew = fun(I) -> call(I rem 2 * (100 + I), add, #{timeout => 4000}) end,
        ?assertEqual(#{{error, no_capacity} => 200}, each(200, 200, AsleepOrNew)),
        ?assert(erlang:monotonic_time(millisecond) - Began >= 3900),
        ?assertEqual(?SLOTS + 1, length(quorate:sandboxes())),
        true = quorate_ct:await(no_queue, fun() -> queues() =:= #{} end),
        %% A call that waits gets the slot of the first server that is done.
        {_, Waiting} = spawn_monitor(fun() -> exit(call(0, get)) end),
        true = quorate_ct:await(queued, fun() -> queues() =/= #{} end),
        {ok, ok} = call(1, {act, [{async, wait, fun() -> done end}]}),
        ?assertEqual({ok, 1}, receive {'DOWN', Waiting, _, _, Result} -> Result end)
    end).

queues() -> sys:get_state(quorate_capacity_queue).

%% Nobody calls the servers. Whether a timer has fired is read from the stored state.
due_timers_get_slots(Config) ->
    on(Config, fun() ->
        At = os:system_time(millisecond) + 2000,
        Set = fun(I) -> call(I, {act, [{timer, t, {at, At}, ring}]}) end,
        ?assertEqual(#{{ok, ok} => 70}, each(70, 30, Set)),
        await_fired(70)
    end).

await_fired(Count) ->
    [true = quorate_ct:await({fired, I}, fun() -> saved(I) =:= 101 end)
     || I <- lists:seq(1, Count)].

saved(Key) ->
    case quorate:recover_state(id(Key)) of
        {ok, {quorate_server, _, #{state := Count}}, _} -> Count;
        Other -> Other
    end.

%% Two servers fit, with 80 % of the memory.
reserved_resources_are_freed(Config) ->
    on(Config, fun() ->
        {ok, 1} = call(0, add),
        Free = pid(0),
        configure(#{resources => #{memory => 400}}),
        At = os:system_time(millisecond) + 1500,
        [{ok, ok} = call(I, {act, [{timer, t, {at, At}, ring}]}) || I <- lists:seq(1, 4)],
        await_fired(4),
        ?assertEqual([{ok, 101} || _ <- lists:seq(1, 4)], [call(I, get) || I <- lists:seq(1, 4)]),
        ?assert(is_process_alive(Free))
    end).

request_ids_outlive_the_server(Config) ->
    on(Config, fun() ->
        Unique = {run, fun(_, Count) -> {reply, erlang:unique_integer(), Count} end},
        First = call(0, Unique, #{request_id => once}),
        read_unknown(100, 40, #{request_id => true}),
        true = await_status(0, sleeping),
        ?assertEqual(First, call(0, Unique, #{request_id => once})),
        true = ct_count_server:delete_all(),
        %% Those that slept wake when their ids have expired, and are removed.
        configure(#{keep_request_ids => 3000, sleep_after => 4000}),
        read_unknown(200, 40, #{request_id => true}),
        true = quorate_ct:await(removed, fun() -> quorate:sandboxes() =:= [] end)
    end).

an_enforced_policy_stays(Config) ->
    on(Config, fun() ->
        {ok, 0} = call(0, get),
        ok = quorate:change_sandbox(id(0), #{isolation => #{priority => normal}}),
        Node = {run, fun(_, Count) -> {reply, node(), Count} end},
        true = quorate_ct:await(isolated, fun() -> call(0, Node) =:= {ok, nonode@nohost} end),
        true = quorate_ct:await(asleep, fun() ->
            read_unknown(erlang:unique_integer([positive]) * 100, ?SLOTS, #{}),
            ?assertNotEqual(not_found, status(0)),
            status(0) =:= sleeping
        end),
        ?assertEqual({ok, nonode@nohost}, call(0, Node))
    end).

%% The node has no member to ask when the server stops.
%% Of a server that needs a handover.
a_refused_sleep_is_repeated(Config) ->
    on(Config, fun() ->
        configure(#{sleep_after => infinity}),
        {ok, 1} = call(1, add),
        Pid = pid(1),
        Members = quorate_node_table:members(),
        ok = quorate_node_table:put_members([]),
        try
            1 = erlang:trace_pattern({quorate_client, sleep, 1}, true, [call_count]),
            Stop = fun(_, Count) -> {reply, quorate_sleeper:sleep(id(1), true), Count} end,
            ok = gen_server:call(Pid, {run, Stop}),
            true = quorate_ct:await(repeated, fun() ->
                element(2, erlang:trace_info({quorate_client, sleep, 1}, call_count)) >= 2
            end)
        after
            _ = erlang:trace_pattern({quorate_client, sleep, 1}, false, [call_count]),
            quorate_node_table:put_members(Members)
        end,
        true = await_status(1, sleeping)
    end).

%% The slots would suffice, but other processes have used most of the limit.
the_process_limit_in_local_mode(Config) ->
    Node = quorate_ct:node(?config(context, Config), "small", #{args => ["+P", "1024"]}),
    _ = ct_nodes:run_application(Node, [{member, local}, {data_dir, temporary}]),
    quorate_ct:call(Node, erlang, apply, [fun() ->
        Others = erlang:system_info(process_limit) * 9 div 10 - erlang:system_info(process_count),
        _ = [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, Others - 200)],
        write(0, 150),
        ?assertEqual({ok, 1}, call(1, get))
    end, []], infinity).
