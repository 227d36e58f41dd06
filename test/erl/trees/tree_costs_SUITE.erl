%% SPDX-License-Identifier: Apache-2.0
%% The work for a tree follows what has changed, and not its size. The cases count reductions and
%% writes; test/bench/calls/trees_bench.erl measures the time.
-module(tree_costs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, save/0, cycle/0,
                   lose/0]).

-include("ct_trees.hrl").

cases() ->
    [a_checkpoint_repeats_no_write, a_large_tree_gets_patches, waking_many_rooms,
     a_room_may_start_a_child_in_another].

a_checkpoint_repeats_no_write(Config) -> on_node(Config, fun() ->
    create([server(a, 0)], #{timers => true}),
    {ok, 1} = saved(a, add),
    ?assertEqual(0, writes(fun ct_trees:save/0)),
    %% The write is what fences a saved call.
    ?assertEqual(1, writes(fun() -> {ok, 1} = saved(a, get) end)),
    ?assertEqual(1, writes(fun() -> call(a, add), save() end)),
    ?assertEqual(1, writes(fun() -> call(a, fun(_) -> 1 end), save() end)),
    {ok, 2} = saved(a, add),
    {ok, #{epoch := Epoch}} = quorate:sandbox(tree),
    {ok, _} = quorate_writer:write(tree, Epoch, other, #{}),
    ?assertEqual(1, writes(fun ct_trees:save/0)),
    {ok, 3} = saved(a, add),
    Set = fun(_) -> quorate:set_timer(key, {in, 3600000}, message) end,
    ?assertEqual(1, writes(fun() -> ok = call(a, {ask, Set}), save() end))
end).

a_large_tree_gets_patches(Config) -> on_node(Config, fun() ->
    Large = binary:copy(<<"large">>, 4000),
    [begin
         create([server(a, 0), server(b, 0)]),
         {ok, 1} = saved(a, add),
         ?assertNotMatch(#{patches := _}, ct_trees:options(tree)),
         ok = call(b, fun(_) -> Large end),
         Save(),
         ?assertMatch(#{patches := true}, ct_trees:options(tree)),
         lose(),
         ?assertEqual({1, Large}, {state(a), state(b)})
     end || Save <- [fun ct_trees:save/0, fun() -> {ok, 1} = saved(a, get) end]]
end).

waking_many_rooms(Config) -> on_node(Config, fun() ->
    [begin
         [Few, Many] = [begin rooms(How, Count), ct_trees:sleep(), used(fun() -> state(a) end) end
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

writes(Fun) ->
    {ok, _, {Epoch, Before}} = quorate:recover_state(tree),
    Fun(),
    {ok, _, {Epoch, After}} = quorate:recover_state(tree),
    After - Before.
