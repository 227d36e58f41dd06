%% SPDX-License-Identifier: Apache-2.0
%% The work for a tree follows what has changed, and not its size. The cases count reductions and
%% writes; test/bench/calls/trees_bench.erl measures the time.
-module(tree_costs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [unsaved/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, save/0, cycle/0,
                   lose/0]).

-include("../ct_trees.hrl").

cases() ->
    [a_checkpoint_repeats_no_write, a_large_tree_gets_patches, waking_many_rooms,
     a_room_may_start_a_child_in_another, idle_children_cost_little, idle_siblings_are_left_alone,
     a_cast_reaches_an_idle_child, a_part_equals_the_whole, a_child_finishes_among_many,
     shared_terms_are_refused_unencoded, members_cost_little, indexes_outlast_a_trace_session,
     a_burst_of_waiting_casts, ended_tasks_leave_nothing_behind,
     a_late_collector_lists_only_running_work, an_unused_tree_is_left_alone].

%% Its first checkpoint saves a change, so only a later one finds it idle.
an_unused_tree_is_left_alone(Config) -> on_node(Config, fun() ->
    create([named(unused, 0)], #{tree => true, checkpoint => #{interval => 20}}),
    {ok, Sandbox, _} = quorate_node_table:sandbox(tree),
    ?awaitMatch(true, lists:member(Sandbox, quorate_idle_monitor:saved())),
    ?assertMatch({ok, [#{state := 0}]},
                 quorate_tree:decode(element(2, quorate:recover_state(tree))))
end).

%% The process in the middle has ended before the collector learns of it.
a_late_collector_lists_only_running_work(Config) -> on_node(Config, fun() ->
    create([named(busy, 0)]),
    save(), % the first reading needs the collector
    Test = self(),
    Start = fun(State) ->
        {Middle, Ref} = spawn_monitor(fun() -> exit(spawn(timer, sleep, [infinity])) end),
        receive {'DOWN', Ref, _, _, Last} -> Test ! {started, Middle, Last}, State end
    end,
    ok = sys:suspend(quorate_tree_collector),
    try ok = gen_server:call(busy, Start), timer:sleep(2)
    after ok = sys:resume(quorate_tree_collector)
    end,
    ok = quorate_tree_collector:await_events(),
    receive {started, Middle, Last} ->
        Owners = lists:map(fun quorate_tree_work_table:owner/1, [Middle, Last]),
        ct_trees:kill(Last),
        ?assertEqual([none, whereis(busy)], Owners)
    end
end).

%% The collector serves all trees, and would slow down with each task that it remembers.
ended_tasks_leave_nothing_behind(Config) -> on_node(Config, fun() ->
    create([named(busy, 0)]),
    Task = fun(Owner) ->
        {_, Ref} = spawn_monitor(fun() -> monitor(process, Owner) end),
        receive {'DOWN', Ref, _, _, _} -> ok end
    end,
    {ok, ok} = saved(busy, fun(State) -> [Task(self()) || _ <- lists:seq(1, 2000)], State end),
    ok = quorate_tree_collector:await_events(),
    ?assert(erts_debug:flat_size(sys:get_state(quorate_tree_collector)) < 30000)
end).

%% The casts wait behind a saved call, which waits for the snapshot of the call before it.
a_burst_of_waiting_casts(Config) -> on_node(Config, fun() ->
    Wrapper = create({ct_plant, start_link, [{via, quorate_tree, tree}, 0]},
                     #{}),
    Relay = quorate_tree:whereis_name(tree),
    [Few, Many] = [burst(Count, Relay, Wrapper) div Count || Count <- [2000, 20000]],
    ?assert(Many < 1.5 * Few, {Few, Many})
end).

burst(Count, Relay, Wrapper) ->
    Wait = ct_trees:barrier(),
    _ = gen_server:send_request(Relay, fun(_) -> self() ! fun(_) -> Wait(), 0 end, 0 end),
    Root = ct_trees:reached(),
    {_, Before} = process_info(Wrapper, reductions),
    _ = gen_server:send_request(Relay, get),
    [gen_server:cast(Relay, fun(N) -> N + 1 end) || _ <- lists:seq(1, Count)],
    [?awaitMatch({_, 0}, process_info(Pid, message_queue_len)) || Pid <- [Relay, Wrapper]],
    Root ! go,
    ?assertEqual(Count, gen_server:call(Relay, get, 60000)),
    element(2, process_info(Wrapper, reductions)) - Before.

%% From OTP 27 on, the collector ends its session soon after the last tree has fallen asleep.
indexes_outlast_a_trace_session(Config) -> on_node(Config, fun() ->
    Candidates = fun() -> quorate_process_index:candidates([self()]) end,
    create([server(a, 0)]),
    true = ct_trees:sleep(),
    ?awaitMatch(false, begin Candidates(), lists:member(whereis(init), Candidates()) end),
    [gen_server:stop(Pid) || Pid <- [whereis(quorate_tree_collector)], is_pid(Pid)],
    New = ct_waits:member(),
    IsFound = lists:member(New, Candidates()),
    {ok, ok} = saved(a, fun(_) -> ets:insert(ets:new(late, [named_table]), {row}) end),
    lose(),
    ?assertEqual({true, 1}, {IsFound, ets:info(late, size)})
end).

%% What is left is the encoding of the state, which has their pids and references.
members_cost_little(Config) -> on_node(Config, fun() ->
    [Few, Many] =
        [begin
             ct_trees:create([named(a, {0, #{}})], #{tree => true}),
             Pids = [ct_waits:member() || _ <- lists:seq(1, Count)],
             Join = fun(_) -> {0, maps:from_list([{P, monitor(process, P)} || P <- Pids])} end,
             {ok, ok} = saved(a, Join),
             Move = fun() -> {ok, ok} = saved(a, fun({N, Members}) -> {N + 1, Members} end) end,
             Used = lists:min([used(Move) || _ <- lists:seq(1, 10)]),
             ct_trees:remove(),
             lists:foreach(fun ct_trees:kill/1, Pids),
             Used
         end || Count <- [4, 1004]],
    ?assert(Many - Few < 120 * 1000, {Few, Many})
end).

idle_children_cost_little(Config) -> on_node(Config, fun() ->
    [begin
         [Few, Many] = [begin
                            create_large([server(N, Init) || N <- lists:seq(1, Count)]),
                            lists:min([used(fun() -> {ok, _} = saved(1, Change) end)
                                       || _ <- lists:seq(1, 10)])
                        end || Count <- [3, 303]],
         ?assert(Many - Few < 80 * 300, {Few, Many})
     end || {Init, Change} <- [{0, add}, {fun() -> [self()] end, fun(Pids) -> [1 | Pids] end}]]
end).

%% Neither a slow reading nor a sibling that has to be frozen makes the next snapshot read them.
idle_siblings_are_left_alone(Config) -> on_node(Config, fun() ->
    Fill = fun() -> ets:insert(ets:new(rows, []), [{N, N} || N <- lists:seq(1, 300000)]) end,
    create([server(a, 0), named(owner, Fill), named(loop, 0), dynamic(pool, transient)]),
    loop ! fun Again(N) -> self() ! Again, N + 1 end,
    [{ok, _} = saved(a, add) || _ <- [1, 2]],
    Start = fun(N) -> {ok, _} = supervisor:start_child(pool, [0]), N end,
    [?assert(lists:min([used(owner, fun() -> {ok, _} = saved(a, Change) end)
                        || _ <- [1, 2, 3]]) < 9)
     || Change <- [add, Start]]
end).

%% It hasn't run when the snapshot begins, and shows nothing but its mail.
a_cast_reaches_an_idle_child(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0)]),
    [{ok, 0} = saved(a, get) || _ <- [1, 2]],
    true = erlang:suspend_process(whereis(b)),
    Transfer = fun(N) -> gen_server:cast(b, fun(M) -> M + 1 end), N - 1 end,
    Call = ct_trees:async(fun() -> saved(a, Transfer) end),
    ?awaitMatch(-1, unsaved(a, get)),
    timer:sleep(50),
    true = erlang:resume_process(whereis(b)),
    {ok, ok} = ct_trees:result(Call),
    lose(),
    ?assertEqual({-1, 1}, {state(a), state(b)})
end).

%% After `info' the next snapshot takes the whole tree, and must find nothing new to write.
a_part_equals_the_whole(Config) -> on_node(Config, fun() ->
    rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Pick = fun(List) -> lists:nth(rand:uniform(length(List)), List) end,
    Public = fun() -> ets:new(shared, [public, named_table]) end,
    create([named(a, 0), named(b, 0), dynamic(pool, transient), server(owner, Public),
            #{id => inner, start => ct_plant:tree([named(c, 0)]), type => supervisor}]),
    Outside = self(),
    [begin
         [One, Other] = Pick([[a, b], [b, c], [c, a]]),
         Set = fun(_) -> N end,
         Change = Pick([Set, fun(_) -> whereis(Other) end, fun(_) -> Outside end,
                        fun(_) -> gen_server:cast(Other, Set) end,
                        fun(_) -> sys:replace_state(Other, Set) end,
                        fun(_) -> ets:insert(shared, {N}) end, fun(_) -> ets:new(own, []) end,
                        fun(_) -> erlang:send_after(3600000, self(), N) end,
                        fun(_) -> supervisor:start_child(pool, [N]) end]),
         {ok, ok} = saved(One, Change),
         Part = stored(),
         ct_trees:info(children),
         save(),
         ?assertEqual(Part, stored())
     end || N <- lists:seq(1, 80)]
end).

%% Without the deadlines, which follow the wall clock.
stored() ->
    {ok, {_, Format, #{root := Root, words := Words}}, _} = quorate:recover_state(tree),
    {Format, Words, [{Path, maps:without([children, at, pending], Entry),
                      length(maps:get(pending, Entry, []))}
                     || {Path, Entry} <- quorate_tree_value:entries([], Root)]}.

a_child_finishes_among_many(Config) -> on_node(Config, fun() ->
    create([dynamic(pool, transient)]),
    Pids = [element(2, supervisor:start_child(pool, [0])) || _ <- lists:seq(1, 1000)],
    save(),
    %% The call waits for the update that follows.
    Finish = fun(Pid) -> gen_server:stop(Pid), quorate:call({tree, nobody}, get, 30000) end,
    Used = [used(pool, fun() -> Finish(Pid) end) || Pid <- lists:sublist(Pids, 5)],
    ?assert(lists:min(Used) < 2000, Used),
    cycle(),
    ?assertEqual(995, length(ct_trees:states(pool)))
end).

shared_terms_are_refused_unencoded(Config) -> on_node(Config, fun() ->
    create([server(a, 0), server(b, 0)]),
    {ok, 1} = saved(a, add),
    Double = fun(_) -> lists:foldl(fun(_, T) -> {T, T} end, <<0:800>>, lists:seq(1, 40)) end,
    Reason = {badarg, state},
    ?assertEqual({error, {not_saved, Reason}}, saved(b, Double)),
    ?assertEqual({error, {not_saved, Reason}}, saved(a, add)),
    ?assertEqual({error, Reason}, quorate:checkpoint_now(tree)),
    ?assertMatch([#{path := [b], reason := state_too_large}], ct_trees:info(not_carried)),
    {ok, ok} = saved(b, fun(_) -> small end),
    lose(),
    ?assertEqual({2, small}, {state(a), state(b)}),
    %% The stop that follows looks into the dictionaries of the tree's processes.
    ?assertEqual({error, {not_saved, Reason}}, saved(b, Double))
end).

a_checkpoint_repeats_no_write(Config) -> on_node(Config, fun() ->
    create([server(a, 0)], #{timers => true}),
    {ok, 1} = saved(a, add),
    ?assertEqual(0, writes(fun ct_trees:save/0)),
    ?assertEqual(0, writes(fun() -> {ok, 1} = saved(a, get) end)),
    ?assertEqual(1, writes(fun() -> unsaved(a, add), save() end)),
    ?assertEqual(1, writes(fun() -> unsaved(a, fun(_) -> 1 end), save() end)),
    {ok, 2} = saved(a, add),
    {ok, #{epoch := Epoch}} = quorate:sandbox(tree),
    {ok, _} = quorate_writer:write(tree, Epoch, other, #{}),
    ?assertEqual(1, writes(fun ct_trees:save/0)),
    {ok, 3} = saved(a, add),
    Set = fun(_) -> quorate:set_timer(key, {in, 3600000}, message) end,
    ?assertEqual(1, writes(fun() -> ok = unsaved(a, {ask, Set}), save() end))
end).

%% Any other tree has a chain from its creation on.
a_large_tree_gets_patches(Config) -> on_node(Config, fun() ->
    Large = binary:copy(<<"large">>, 4000),
    [begin
         ct_trees:create_plain([server(a, 0), server(b, 0)]),
         {ok, 1} = saved(a, add),
         ?assertNotMatch(#{patches := _}, ct_trees:options(tree)),
         ok = unsaved(b, fun(_) -> Large end),
         Save(),
         ?assertMatch(#{patches := auto}, ct_trees:options(tree)),
         lose(),
         ?assertEqual({1, Large}, {state(a), state(b)})
     end || Save <- [fun ct_trees:save/0, fun() -> {ok, 1} = saved(a, get) end]]
end).

waking_many_rooms(Config) -> on_node(Config, fun() ->
    Wake = fun() -> unsaved(a, get) end,
    [begin
         [Few, Many] = [begin rooms(How, Count), ct_trees:sleep(), used(Wake) end
                        || Count <- [20, 200]],
         ?assert(Many < 15 * Few, {How, Few, Many}),
         ?assertEqual([7], ct_trees:states(players(7)))
     end || How <- [added, static]]
end).

a_room_may_start_a_child_in_another(Config) -> on_node(Config, fun() ->
    create_large([room(N) || N <- lists:seq(1, 20)]),
    {ok, _} = supervisor:start_child(players(1), [fun ?MODULE:invite/0]),
    cycle(),
    ?assertEqual([[host], [guest]], [ct_trees:states(players(N)) || N <- [1, 2]])
end).

invite() ->
    {ok, _} = supervisor:start_child(players(2), [guest]),
    host.

%% Helpers

%% Its children don't fit into a specification.
create_large(Children) ->
    persistent_term:put(?MODULE, ct_plant:tree(Children)),
    create(#{start => {?MODULE, start_large, []}, type => supervisor}).

start_large() ->
    {Module, Function, Args} = persistent_term:get(?MODULE),
    apply(Module, Function, Args).

rooms(How, Count) ->
    Numbers = lists:seq(1, Count),
    Root = create_large([server(a, 0) | [room(N) || How =:= static, N <- Numbers]]),
    [{ok, _} = supervisor:start_child(Root, room(N)) || How =:= added, N <- Numbers],
    save(),
    [{ok, _} = supervisor:start_child(players(N), [N]) || N <- Numbers].

room(N) ->
    #{id => {room, N}, type => supervisor,
      start => ct_plant:tree([dynamic(players(N), transient)])}.

players(N) -> list_to_atom("players_" ++ integer_to_list(N)).

%% The reductions of the whole node.
used(Fun) ->
    {Before, _} = statistics(exact_reductions),
    Fun(),
    element(1, statistics(exact_reductions)) - Before.

used(Name, Fun) ->
    {_, Before} = process_info(whereis(Name), reductions),
    Fun(),
    element(2, process_info(whereis(Name), reductions)) - Before.

writes(Fun) ->
    {ok, _, {Epoch, Before}} = quorate:recover_state(tree),
    Fun(),
    {ok, _, {Epoch, After}} = quorate:recover_state(tree),
    After - Before.
