%% SPDX-License-Identifier: Apache-2.0
%% Graceful stops wait for the running work of trees. Each task ends only after a call from another
%% node, so a tree has to keep answering meanwhile.
-module(tree_stops_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_crowd, [on/2]).

-define(WAIT, #{timeout => 60000}).
-define(TREE, #{tree => true}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [sigterm_waits_for_running_work, the_last_worker_waits_too, endless_work_leaves_time_to_save,
     a_drain_waits_for_all_trees_together, sleep_and_rebalancing_leave_work_alone].

init_per_testcase(_, Given) ->
    Started = [{context, quorate_ct:start(stops)} | Given],
    Config = [{members, ct_crowd:members(["q1"], [], Started)} | Started],
    [{leaver, worker("w1", Config)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% The second task of `again' begins after the signal, and never ends.
sigterm_waits_for_running_work(Config) ->
    Ids = create([{once, ?TREE}, {again, ?TREE},
                  {isolated, ?TREE#{isolation => #{priority => normal}}}], Config),
    Next = worker("w2", Config),
    terminate(600000, Config),
    await_waiting(Ids, Config),
    on(Next, fun() -> call(again, ask), [call(Id, answer) || Id <- Ids] end),
    await_exit(Config),
    ?assertEqual([[asked, answered], [asked, asked, answered, interrupted], [asked, answered]],
                 lines(Ids, Next)).

the_last_worker_waits_too(Config) ->
    Ids = create([{first, ?TREE}, {second, ?TREE}], Config),
    terminate(600000, Config),
    await_waiting(Ids, Config),
    on(?config(leaver, Config), fun() -> spawn(fun() -> [call(Id, answer) || Id <- Ids] end) end),
    await_exit(Config),
    ?assertEqual([[asked, answered], [asked, answered]], lines(Ids, worker("w2", Config))).

endless_work_leaves_time_to_save(Config) ->
    Ids = create([{endless, ?TREE#{checkpoint => #{interval => 3600000}}}], Config),
    Next = worker("w2", Config),
    terminate(10000, Config),
    await_exit(Config),
    ?assertEqual([[asked, interrupted]], lines(Ids, Next)),
    #{findings := Findings} = on(Next, fun quorate:perform_health_check/0),
    ?assertEqual([], [Each || #{name := final_checkpoints_missing} = Each <- Findings]).

%% A drain moves fewer trees at a time.
a_drain_waits_for_all_trees_together(Config) ->
    #{node := Leaver} = ?config(leaver, Config),
    Ids = create([{N, ?TREE} || N <- lists:seq(1, 40)], Config),
    Next = worker("w2", Config),
    set_stop_timeout(600000, Config),
    on(Next, fun() -> spawn(quorate, drain, [Leaver, ?WAIT]) end),
    await_waiting(Ids, Config),
    timer:sleep(4500),
    on(Next, fun() -> [call(Id, answer) || Id <- Ids], ok = quorate:drain(Leaver, ?WAIT) end),
    ?assertEqual([[asked, answered]], lists:usort(lines(Ids, Next))).

sleep_and_rebalancing_leave_work_alone(Config) ->
    Ids = create([{N, ?TREE} || N <- lists:seq(1, 8)]
                 ++ [{isolated, ?TREE#{isolation => #{priority => normal}}}], Config),
    Next = worker("w2", Config),
    on(?config(leaver, Config), fun() ->
        Before = owners(Ids),
        Self = self(),
        1 = erlang:trace_pattern({quorate_agent_stops, stays, 3}, true, [{meta, Self}]),
        Refusal = fun(Ms) -> receive {trace_ts, _, _, _, _} -> true after Ms -> false end end,
        [ok = quorate:sleep(Id) || Id <- [1, isolated]],
        ?assert(Refusal(30000) andalso Refusal(30000)),
        ?awaitMatch(true, begin ok = quorate:rebalance_cluster(), Refusal(200) end),
        ?awaitMatch(ok, quorate:pause_moves(600000)),
        ?assertEqual(Before, owners(Ids)),
        [call(Id, answer) || Id <- Ids],
        [?awaitMatch({ok, #{status := sleeping}}, begin quorate:sleep(Id), quorate:sandbox(Id) end)
         || Id <- [1, isolated]]
    end),
    ?assertEqual([[asked, answered]], lists:usort(lines(Ids, Next))).

%% The tree

init([]) -> {ok, {[], []}}.

handle_call(ask, _, {Lines, Tasks}) ->
    Work = fun() -> receive answer -> ok end end,
    Task = case quorate_tree_host:is_isolated() of
               true -> element(1, spawn_monitor(Work));
               false -> map_get(pid, 'Elixir.Task':async(Work))
           end,
    {reply, ok, {Lines ++ [asked], Tasks ++ [Task]}};
handle_call(answer, _, {_, [Task | _]} = State) ->
    Task ! answer,
    {reply, ok, State};
handle_call(lines, _, {Lines, _} = State) ->
    {reply, Lines, State}.

handle_info({_Task, ok}, State) ->
    {noreply, State};
handle_info({'DOWN', _, _, _, normal}, {Lines, [_ | Tasks]}) ->
    {noreply, {Lines ++ [answered], Tasks}};
handle_info({'DOWN', _, _, _, _}, {Lines, [_ | Tasks]}) ->
    {noreply, {Lines ++ [interrupted], Tasks}}.

start_link() -> gen_server:start_link(?MODULE, [], []).

%% Internals

worker(Name, Config) ->
    Worker = ct_crowd:worker(Name, ?config(members, Config), #{}, [], Config),
    _ = ct_elixir:load([{node, Worker}]),
    Worker.

create(Trees, Config) ->
    on(?config(leaver, Config), fun() -> [create_one(Id, Options) || {Id, Options} <- Trees] end).

create_one(Id, Options) ->
    {ok, _} = quorate:create_sandbox(Id, {?MODULE, start_link, []}, maps:merge(?WAIT, Options)),
    ok = call(Id, ask),
    Id.

call(Id, Request) ->
    {ok, Reply} = quorate:call({Id, []}, Request, ?WAIT#{save => false}),
    Reply.

lines(Ids, Node) -> on(Node, fun() -> [call(Id, lines) || Id <- Ids] end).

owners(Ids) -> [maps:with([pid, epoch], element(2, quorate:sandbox(Id))) || Id <- Ids].

set_stop_timeout(Ms, Config) ->
    ok = ct_crowd:call(?config(leaver, Config), quorate_leaving, init, [#{stop_timeout => Ms}]).

terminate(StopMs, Config) ->
    set_stop_timeout(StopMs, Config),
    ok = quorate_ct:signal(map_get(os_pid, ?config(leaver, Config)), "TERM").

await_waiting(Ids, Config) ->
    Count = length(Ids),
    ?awaitMatch(Count, length(on(?config(leaver, Config), fun quorate_task_table:ids/0))).

await_exit(Config) -> ?awaitMatch(false, is_process_alive(map_get(peer, ?config(leaver, Config)))).
