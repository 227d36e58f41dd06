%% SPDX-License-Identifier: Apache-2.0
%% An operation costs what it touches. Each case repeats one beside few and beside many other
%% things, and compares the reductions of the server's process, or counts the reads.
-module(operation_cost_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(FEW, 10).
-define(MANY, 900).
-define(RATIO_MAX, 3).
-define(REPEATS, 40).
-define(DAY, 86400000).
-define(WAIT, #{timeout => 60000}).

suite() -> [{timetrap, {minutes, 5}}].

all() -> [{group, local}, {group, member}, {group, evicted}].

groups() ->
    [{local, [], [beside_jobs, beside_namesakes, beside_timers, many_at_once, a_listing,
                  the_clock_of_a_test]},
     {member, [], [a_further_subscriber, a_timeline_adds_no_commit, a_listing,
                   a_listing_without_a_worker]},
     {evicted, [], [a_listing]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(operation_cost),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(Group, Config) ->
    Context = quorate_ct:start(operation_cost),
    Args = lists:append([["--sleeping-max", "0"] || Group =:= evicted]),
    [Member] = Members = quorate_ct:members(Context, ["q"], Args),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node}, {members, Members}, {group, Group} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

beside_jobs(Config) -> on(Config, fun() ->
    ok = quorate_server:set_limit(paused, #{concurrency => 1}),
    ok = quorate_server:pause_limit(paused),
    Fills = [fun(N) -> {job, N, {quorate_server, await, [go]}} end,
             fun(N) -> {job, N, {timer, sleep, [?DAY]}} end,
             fun(N) -> {job, N, {erlang, abs, [N]}, #{limit => paused}} end],
    Send = fun(Key) -> run(Key, [{send, {?MODULE, <<"sink">>}, self()}]) end,
    [compare(Fill, Operation) || Fill <- Fills, Operation <- [fun a_job/1, Send]]
end).

beside_namesakes(Config) -> on(Config, fun() ->
    compare(fun(_) -> {job, same, {timer, sleep, [?DAY]}} end, fun a_job/1)
end).

beside_timers(Config) -> on(Config, fun() ->
    [compare(fun(N) -> {timer, N, {in, ?DAY + N}, none} end, Operation)
     || Operation <- [fun(Key) -> act(Key, []) end, fun a_job/1,
                      fun(Key) -> run(Key, [{timer, mine, {in, 0}, self()}]) end]]
end).

many_at_once(Config) -> on(Config, fun() ->
    ok = quorate_server:set_limit(five, #{concurrency => 5}),
    Actions = [fun(N) -> {send, {?MODULE, integer_to_binary(N)}, self()} end,
               fun(N) -> {job, N, {erlang, hd, [[self()]]}, #{limit => five}} end,
               fun(N) -> {timer, N, {in, 0}, self()} end],
    Cost = fun(Action, Count) ->
        reductions(key(), fun(Key) -> run(Key, lists:map(Action, lists:seq(1, Count))) end) / Count
    end,
    [check(Cost(Action, ?FEW), Cost(Action, ?MANY)) || Action <- Actions]
end).

a_further_subscriber(Config) -> on(Config, fun() ->
    Key = key(),
    act(Key, []),
    {ok, 1} = quorate_server:subscribe({?MODULE, Key}, ?WAIT),
    Subscribe = fun() -> quorate_server:subscribe({?MODULE, Key}, ?WAIT) end,
    Further = fun() -> ct_trees:result(spawn_monitor(fun() -> exit({result, Subscribe()}) end)) end,
    ?assertEqual({{ok, 1}, 0}, calls({quorate_server_view, read, 2}, Further)),
    act(Key, []),
    ?assertEqual({ok, 2}, Further())
end).

a_timeline_adds_no_commit(Config) -> on(Config, fun() ->
    ok = persistent_term:put(?MODULE, #{timeline => true}),
    Key = key(),
    a_job(Key),
    true = persistent_term:erase(?MODULE),
    ?assertMatch({_, 2}, calls({quorate_server_writer, write, 4}, fun() -> a_job(Key) end)),
    {ok, Events} = quorate_server:timeline({?MODULE, Key}),
    ?assertMatch([_, _], [Event || #{event := ended, outcome := ok} = Event <- Events])
end).

%% Of the three with a job, one runs, one sleeps until a signal, and one until a time.
a_listing(Config) -> on(Config, fun() ->
    [Runs | Sleepers] = Keys = [key() || _ <- lists:seq(1, 3)],
    Waits = [[go], [go], [go, #{timeout => ?DAY}]],
    [act(Key, [{job, j, {quorate_server, await, Args}}]) || {Key, Args} <- lists:zip(Keys, Waits)],
    Others = [key() || _ <- lists:seq(1, 60)],
    [act(Key, []) || Key <- Others],
    ?awaitMatch(Keys, awaiting(#{})),
    lists:foreach(fun sleep/1, Sleepers ++ lists:sublist(Others, 30)),
    [?awaitMatch(#{sandboxes_evicted := 32}, quorate:status())
     || ?config(group, Config) =:= evicted],
    ?assertEqual({Keys, 3}, calls({quorate_outbox_client, jobs, 1}, fun() -> awaiting(#{}) end)),
    ?assertEqual([Runs], awaiting(#{limit => 1}))
end).

%% First the worker isn't connected. Then it is lost, and its server is still listed as running.
a_listing_without_a_worker(Config) ->
    Key = quorate_ct:on(?config(node, Config), fun() ->
        New = key(),
        act(New, [{job, j, {quorate_server, await, [go]}}]),
        ?awaitMatch([New], awaiting(#{})),
        New
    end),
    [Member] = Members = ?config(members, Config),
    #{node := Node} = Lost = quorate_ct:worker(?config(context, Config), "lost", Members, #{}),
    _ = quorate_ct:await_worker(Lost, Member, Lost),
    ok = quorate_ct:on(?config(node, Config), fun() ->
        ?assertEqual([Key], awaiting(#{})),
        ?assertNot(lists:member(Node, nodes(connected))),
        {ok, _} = quorate:move_sandbox(quorate_server:id({?MODULE, Key}), Node, ?WAIT),
        ok
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Lost),
    quorate_ct:on(?config(node, Config), fun() -> ?assertEqual([Key], awaiting(#{})) end).

%% Each timer casts to a slow server, which has a third one set the next timer.
the_clock_of_a_test(Config) -> on(Config, fun() ->
    Cost = fun(Flags, Count) ->
        Now = os:system_time(millisecond),
        Scope = iolist_to_binary(io_lib:format("manual-~b-~b~s-", [Now, Count, Flags])),
        ok = quorate_server_table:put_scope(self(), Scope),
        [First, Slow | Later] = Keys = [key() || _ <- lists:seq(0, Count)],
        [act(Key, []) || Key <- Keys],
        act(First, [{timer, t, {in, 1000}, {Later, pid(Slow), self()}}]),
        Advance = fun() -> quorate_server_clock:advance(1000 * Count) end,
        {ok, Reads} = calls({quorate, timers, 1}, Advance),
        receive {done, Time} -> ?assertEqual(Now + 1000 * Count, Time) after 0 -> error(late) end,
        Reads / Count
    end,
    [check(Cost(Flags, ?FEW), Cost(Flags, 100)) || Flags <- ["", "+jobs"]]
end).

%% Helpers

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        try Fun()
        after [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).

compare(Fill, Operation) ->
    Cost = fun(Count) ->
        Key = key(),
        gen_server:cast(pid(Key), lists:map(Fill, lists:seq(1, Count))),
        Repeat = fun(_) -> [Operation(Key) || _ <- lists:seq(1, ?REPEATS)] end,
        _ = Repeat(Key), % meanwhile the other jobs get to their waits
        Reductions = reductions(Key, Repeat),
        ok = quorate_server:delete({?MODULE, Key}, 60000),
        Reductions / ?REPEATS
    end,
    check(Cost(?FEW), Cost(?MANY)).

check(Few, Many) ->
    io:format("~.1f beside few, and ~.1f beside many~n", [Few, Many]),
    ?assertMatch({_, _} when Many =< ?RATIO_MAX * Few, {Few, Many}).

reductions(Key, Fun) ->
    act(Key, []),
    Pid = pid(Key),
    {_, Before} = process_info(Pid, reductions),
    _ = Fun(Key),
    element(2, process_info(Pid, reductions)) - Before.

calls({Module, _, _} = Function, Fun) ->
    {module, _} = code:ensure_loaded(Module),
    1 = erlang:trace_pattern(Function, true, [call_count]),
    Result = Fun(),
    {_, Count} = erlang:trace_info(Function, call_count),
    1 = erlang:trace_pattern(Function, false, [call_count]),
    {Result, Count}.

a_job(Key) -> run(Key, [{job, mine, {erlang, hd, [[self()]]}}]).

run(Key, Actions) ->
    act(Key, Actions),
    [receive {done, _} -> ok end || _ <- Actions].

awaiting(Options) ->
    {ok, #{jobs := Jobs}} = quorate_server:jobs(?MODULE, Options#{status => awaiting}),
    [Key || #{key := Key} <- Jobs].

sleep(Key) ->
    Id = quorate_server:id({?MODULE, Key}),
    ?awaitMatch({ok, #{status := sleeping}}, begin _ = quorate:sleep(Id), quorate:sandbox(Id) end).

key() -> integer_to_binary(1000000 + erlang:unique_integer([monotonic, positive])).

act(Key, Actions) -> {ok, ok} = quorate_server:call({?MODULE, Key}, Actions, ?WAIT).

pid(Key) -> element(2, {ok, _} = quorate_server:call({?MODULE, Key}, pid, ?WAIT)).

%% The server

options() -> (persistent_term:get(?MODULE, #{}))#{sleep_after => ?DAY}.

init(_) -> {ok, 0}.

handle_call(pid, _, Count) -> {reply, self(), Count};
handle_call(Actions, _, Count) -> {reply, ok, Count + 1, Actions}.

handle_cast([_ | _] = Actions, Count) ->
    {noreply, Count, Actions};
handle_cast({[Next | Later], Slow, Test}, Count) ->
    timer:sleep(10),
    act(Next, [{timer, t, {in, 1000}, {Later, Slow, Test}}]),
    {noreply, Count};
handle_cast(Test, Count) ->
    done(Test, Count).

handle_async(_, {ok, Test}, Count) -> done(Test, Count).

handle_timer(_, {[], _, Test}, Count) ->
    done(Test, Count);
handle_timer(_, {_, Slow, _} = Chain, Count) ->
    gen_server:cast(Slow, Chain),
    {noreply, Count};
handle_timer(_, Test, Count) ->
    done(Test, Count).

done(Test, Count) ->
    Now = quorate_server_table:now(),
    {noreply, Count + 1, [{after_save, fun() -> Test ! {done, Now} end}]}.
