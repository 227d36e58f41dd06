%% SPDX-License-Identifier: Apache-2.0
%% Workers with more trees than they can save or restore at once. The groups `rooms' and
%% `room-stops' of test/bench/run have the large forms.
-module(many_trees_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).
-import(ct_crowd, [on/2]).

-define(WAIT, #{timeout => 60000}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [shared_processes_are_not_listed, the_throttle_frees_turns, saves_and_restores_fall_behind,
     a_saver_that_waits_gives_up_its_turn, the_steps_before_the_saves_end_in_time,
     a_late_stop_saves_first, orders_are_read_in_bulk, a_restore_that_timed_out_is_repeated].

init_per_testcase(_, Given) ->
    Config = [{context, quorate_ct:start(many)} | Given],
    [{members, ct_crowd:members(["q1"], [], Config)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% Reading these items takes time for each tree that uses the process, but hardly any reductions.
shared_processes_are_not_listed(Config) ->
    [First, #{node := Second}] = Workers = [worker(Name, Config) || Name <- ["w1", "w2"]],
    [on(Worker, fun start_services/0) || Worker <- Workers],
    Items = on(First, fun() ->
        Shared = lists:map(fun erlang:whereis/1, [registry, tasks, monitored, pg]),
        Match = [{[Pid, '_'], [], []} || Pid <- Shared],
        1 = erlang:trace_pattern({erlang, process_info, 2}, Match, [{meta, self()}]),
        [begin
             Spec = {?MODULE, start_sharing, []},
             {ok, _} = quorate:create_sandbox(Id, Spec, maps:merge(?WAIT, Options)),
             [?awaitMatch({ok, _}, quorate:move_sandbox(Id, To, ?WAIT)) || To <- [Second, node()]],
             {ok, 1} = quorate:call(Id, add, ?WAIT),
             ok = quorate:checkpoint_now(Id, ?WAIT),
             true = ct_releases:sleep(Id)
         end || {Id, Options} <- [{plain, #{checkpoint => #{}}}, {tree, #{tree => true}}]],
        Delivered = erlang:trace_delivered(all),
        receive {trace_delivered, all, Delivered} -> ok end,
        {_, Events} = process_info(self(), messages),
        lists:usort(lists:flatten([Asked || {trace_ts, _, call, {_, _, [_, Asked]}, _} <- Events]))
    end),
    ?assert(lists:member(group_leader, Items)),
    ?assertEqual(Items, Items -- [links, monitors, monitored_by, messages, memory, backtrace]).

start_services() ->
    {ok, _} = pg:start(pg),
    [{ok, _} = gen_server:start({local, Name}, ct_plant, fun() -> process_flag(trap_exit, true) end,
                                [])
     || Name <- [registry, tasks, monitored]].

start_sharing(_Context) -> start_sharing().

start_sharing() ->
    ct_plant:start_link(fun() ->
        Room = self(),
        link(whereis(registry)),
        monitor(process, whereis(monitored)),
        ok = pg:join(rooms, Room),
        Task = fun() -> put('$callers', [Room]), timer:sleep(infinity) end,
        link(gen_server:call(tasks, {ask, fun(_) -> proc_lib:spawn_link(Task) end})),
        0
    end).

the_throttle_frees_turns(Config) ->
    ?assertEqual(ran, quorate_throttle:run(saves, bulk, fun() -> ran end)),
    on(worker("w", Config), fun() ->
        exit(occupy(saves), kill),
        ok = quorate_throttle:run(saves, bulk, fun() -> ok end),
        _ = occupy(saves),
        Ticket = quorate_throttle:ask(saves),
        %% Those who never give their turn back only delay the first of the queue.
        ok = quorate_throttle:run(saves, awaited, fun() -> ok end),
        ?assertEqual({messages, []}, process_info(self(), messages)),
        exit(whereis(quorate_save_throttle), kill),
        receive {quorate_throttle, Ticket, _, _, _} -> quorate_throttle:done(Ticket) end
    end).

saves_and_restores_fall_behind(Config) -> on(worker("w", Config), fun() ->
    [create(Id, 0, #{checkpoint => #{interval => 50}}) || Id <- [tree, sleeper]],
    {ok, 1} = quorate:call(sleeper, add, ?WAIT),
    true = ct_releases:sleep(sleeper),
    Others = [occupy(saves), occupy(restores)],
    Waking = ct_trees:async(fun() -> quorate:call(sleeper, get, ?WAIT) end),
    {ok, 1} = ct_trees:saved([], add),
    ok = ct_trees:save(),
    create(new, 0, #{}),
    ?awaitMatch([_], notes(saves_behind)),
    ?awaitMatch([_], notes(restores_behind)),
    Saved = quorate:recover_state(tree),
    2 = ct_trees:unsaved([], add),
    timer:sleep(500), % ten intervals
    ?assertEqual(Saved, quorate:recover_state(tree)),
    ?assertMatch({ok, #{status := starting}}, quorate:sandbox(sleeper)),
    [exit(Pid, kill) || Pid <- Others],
    ?assertEqual({ok, 1}, ct_trees:result(Waking)),
    ?awaitMatch(true, quorate:recover_state(tree) =/= Saved),
    ?awaitMatch([], notes(saves_behind) ++ notes(restores_behind))
end).

%% It waits behind a saved call, or for a server in a slow cast. Then it asks for a new turn.
a_saver_that_waits_gives_up_its_turn(Config) -> on(worker("w", Config), fun() ->
    Root = ct_plant:named(slow, 0),
    [gives_up_its_turn(Spec, Send) || Spec <- [Root, ct_plant:tree([Root])], Send <- [call, cast]]
end).

gives_up_its_turn(Spec, Send) ->
    ct_trees:create(Spec, #{tree => true, checkpoint => #{interval => 50}}),
    %% A saver that is past its snapshot would need no new turn, so only a later one may meet this.
    ok = sys:suspend(quorate_save_throttle),
    {ok, Sandbox, _} = quorate_node_table:sandbox(<<"tree">>),
    _ = sys:get_state(Sandbox),
    ?awaitMatch([], savers()),
    Wait = ct_trees:barrier(),
    Caller = ct_trees:async(fun() -> quorate:Send({tree, slow}, fun(N) -> Wait(), N + 1 end) end),
    Server = ct_trees:reached(),
    ok = sys:resume(quorate_save_throttle),
    Saver = quorate_ct:await(turn_given_up, fun saver_without_a_turn/0),
    ok = sys:suspend(quorate_save_throttle),
    Server ! go,
    ?awaitMatch({_, {_, renew_turn, _}}, process_info(Saver, current_function)),
    ok = sys:resume(quorate_save_throttle),
    _ = ct_trees:result(Caller),
    ?awaitMatch(false, is_process_alive(Saver)),
    ?awaitMatch([1], stored_states()).

%% The throttle monitors whoever has a turn, or waits for it.
saver_without_a_turn() ->
    Savers = savers(),
    {_, Holders} = process_info(whereis(quorate_save_throttle), monitors),
    case {lists:filter(fun erlang:is_process_alive/1, Savers), Holders} of
        {[Saver], []} -> {true, Saver};
        _ -> false
    end.

savers() ->
    [Pid || Pid <- processes(),
            {_, {quorate_idleness, save, 3}} <- [process_info(Pid, initial_call)]].

stored_states() ->
    {ok, Entries} = quorate_tree:decode(ct_waits:stored()),
    [State || #{state := State} <- Entries].

%% Fills the queue for over a minute, or until the process that is returned exits.
occupy(Kind) ->
    Caller = self(),
    Hold = fun() -> quorate_throttle:run(Kind, awaited, fun() -> timer:sleep(infinity) end) end,
    Pid = spawn(fun() ->
        Caller ! {self(), case Kind of
                              saves -> [quorate_throttle:ask(saves) || _ <- lists:seq(1, 30000)];
                              restores -> [spawn_link(Hold) || _ <- lists:seq(1, 32000)]
                          end},
        timer:sleep(infinity)
    end),
    receive {Pid, _} -> Pid end.

%% On a busy node, examining each child would leave a stop no time for the final checkpoints.
the_steps_before_the_saves_end_in_time(_) ->
    Children = [spawn_link(timer, sleep, [infinity]) || _ <- [first, second]],
    Steps = fun(Until) ->
                    {quorate_handover:await_current_work(Children, Until),
                     quorate_handover:quiesce(Children, Until)}
            end,
    ?assertEqual({ok, ok}, Steps(quorate_deadline:in(60000))),
    ?assertEqual({timeout, {error, timeout}}, Steps(quorate_deadline:in(0))).

%% To stop all of these trees takes longer than the node has, but saving them is quick.
a_late_stop_saves_first(Config) ->
    Count = 200,
    Stopping = worker("w1", Config),
    on(Stopping, fun() ->
        test_crowd:each(Count, fun(N) ->
            Spec = {gen_server, start_link, [?MODULE, [], []]},
            {ok, _} = quorate:create_sandbox(N, Spec, ?WAIT#{tree => true,
                                                             checkpoint => #{interval => 3600000}}),
            {ok, 1} = quorate:call(N, add, ?WAIT)
        end),
        ?assertEqual([], notes(stop_timeout_short)),
        ok = quorate_leaving:init(#{stop_timeout => 3000}),
        ?awaitMatch([<<"200 sandboxes need about ", _/binary>>], notes(stop_timeout_short)),
        ok = quorate_leaving:init(#{stop_timeout => 16000})
    end),
    Next = worker("w2", Config),
    ok = on(Stopping, fun() -> application:stop(quorate) end),
    Lost = on(Next, fun() ->
        length([N || N <- lists:seq(1, Count), quorate:call(N, get, ?WAIT) =/= {ok, 1}])
    end),
    ?assertEqual(0, Lost).

init(_) -> process_flag(trap_exit, true), {ok, 0}.

handle_call(Request, From, Count) -> ct_plant:handle_call(Request, From, Count).

%% A tree with a write under way counts as busy, so that only a few of these stop at a time.
terminate(_, _) ->
    {ok, Id, _} = quorate_node_table:context(group_leader()),
    {ok, Counters} = quorate_node_table:counters(Id),
    _ = quorate_node_table:next_write(Counters),
    timer:sleep(3000).

%% With small reads, a busy node gets its renewals too late. `room-stops' shows that effect.
orders_are_read_in_bulk(Config) ->
    [#{node := Member}] = ?config(members, Config),
    on(worker("w", Config), fun() ->
        ?awaitMatch({ok, [{buffer, 131072}]}, net_kernel:getopts(Member, [buffer])),
        true = erlang:disconnect_node(Member),
        ?awaitMatch({ok, [{buffer, 131072}]}, net_kernel:getopts(Member, [buffer]))
    end).

a_restore_that_timed_out_is_repeated(Config) -> on(worker("w", Config), fun() ->
    Starts = atomics:new(1, []),
    persistent_term:put(starts, Starts),
    create(tree, {continue, fun ?MODULE:hang_at_second_start/0}, #{}),
    1 = ct_trees:call([], add),
    true = ct_trees:sleep(),
    ok = ct_trees:follow_log(),
    {ok, _} = quorate:wake(tree, ?WAIT),
    ct_trees:await_log("its saved state is intact, and the start is repeated"),
    ?assertEqual({1, 3}, {ct_trees:state([]), atomics:get(Starts, 1)}),
    ?awaitMatch([], notes(states_not_starting))
end).

hang_at_second_start() ->
    case atomics:add_get(persistent_term:get(starts), 1, 1) of
        2 -> timer:sleep(infinity);
        _ -> 0
    end.

%% Internals

worker(Name, Config) ->
    ct_crowd:worker(Name, ?config(members, Config), #{}, ["+S", "1"], Config).

create(Id, Init, Options) ->
    {ok, _} = quorate:create_sandbox(Id, {ct_plant, start_link, [Init]},
                                     maps:merge(?WAIT#{tree => true}, Options)).

notes(Name) ->
    [Detail || #{name := Found, detail := Detail}
                   <- maps:get(notes, quorate:perform_health_check(), []), Found =:= Name].
