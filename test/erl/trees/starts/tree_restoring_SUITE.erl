%% SPDX-License-Identifier: Apache-2.0
%% `quorate_tree:restoring/0' is true only if a saved state then comes.
-module(tree_restoring_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [named/2, server/2]).
-import(ct_trees, [on_node/2, create/2, cycle/0, saved/2, state/1]).

-include("../ct_trees.hrl").

-define(TREE, #{tree => true}).

cases() ->
    [a_root, handle_continue_may_ask, a_later_callback_gets_false, kinds_of_children,
     a_child_restarts_alone, on_restart_fresh, restart_child_begins_anew, dynamic_children,
     a_server_starts_a_successor, a_reset_child, a_rollback, thousands_of_named_children,
     a_changed_id_is_reported].

a_root(Config) -> on_node(Config, fun() ->
    ?assertNot(quorate_tree:restoring()),
    create(server(root, asks(root)), ?TREE),
    ?assertNot(answer(root)),
    {ok, 1} = saved([], add),
    [begin Restart(), ?assertEqual({true, 1}, {answer(root), state([])}) end
     || Restart <- [fun ct_trees:cycle/0, fun ct_trees:lose/0]],
    ?assertEqual([], notes())
end).

handle_continue_may_ask(Config) -> on_node(Config, fun() ->
    create(server(root, {continue, asks(root)}), ?TREE),
    ?assertNot(answer(root)),
    cycle(),
    ?assert(answer(root))
end).

a_later_callback_gets_false(Config) -> on_node(Config, fun() ->
    Later = fun() -> ct_trees:call([], {ask, fun(_) -> quorate_tree:restoring() end}) end,
    create(server(root, asks(root)), ?TREE),
    {ok, 1} = saved([], add),
    ?assertEqual({false, false}, {answer(root), Later()}),
    cycle(),
    ?assertEqual({true, false}, {answer(root), Later()})
end).

kinds_of_children(Config) -> on_node(Config, fun() ->
    Via = #{id => via,
            start => {ct_plant, start_link, [{via, quorate_tree, {tree, via}}, asks(via)]}},
    Ids = [atom, via, unnamed, fresh, adapted],
    Children = [named(atom, asks(atom)), Via, server(unnamed, asks(unnamed)),
                named(fresh, asks(fresh)), named(adapted, asks(adapted))],
    create(Children, #{tree => #{children => #{fresh => fresh, adapted => ?MODULE}}}),
    ?assertEqual([false || _ <- Ids], lists:map(fun answer/1, Ids)),
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree([named(new, asks(new)) | Children])}),
    cycle(),
    ?assertEqual([atom, via], lists:filter(fun answer/1, [new | Ids])),
    ?assertEqual([], notes())
end).

save(State) -> State.

restore(Saved, _) -> Saved.

a_child_restarts_alone(Config) -> restarts_alone(restore, {true, 1}, Config).

on_restart_fresh(Config) -> restarts_alone(fresh, {false, 0}, Config).

restarts_alone(OnRestart, Expected, Config) -> on_node(Config, fun() ->
    create([named(a, asks(a))], #{tree => #{on_restart => OnRestart}}),
    ?assertNot(answer(a)),
    {ok, 1} = saved(a, add),
    ok = ct_trees:kill(whereis(a)),
    ?assertEqual(Expected, {answer(a), state(a)}),
    ?assertEqual([], notes())
end).

restart_child_begins_anew(Config) -> on_node(Config, fun() ->
    {_, _, Args} = ct_plant:tree([named(a, asks(a))]),
    create({supervisor, start_link, [{local, top} | Args]}, ?TREE),
    {ok, 1} = saved(a, add),
    {ok, {ok, _}} = ct_trees:run(fun() ->
        ok = supervisor:terminate_child(top, a),
        supervisor:restart_child(top, a)
    end, #{}),
    ?assertEqual({false, false, 0}, {answer(a), answer(a), state(a)}),
    ?assertEqual([], notes())
end).

%% The second child has the name of the first, whose state is still in the last snapshot.
dynamic_children(Config) -> on_node(Config, fun() ->
    create([ct_plant:dynamic(pool, permanent)], ?TREE),
    ok = persistent_term:put(?MODULE, asks(a)),
    Start = fun() -> {ok, _} = supervisor:start_child(pool, [a, fun ?MODULE:ask/0]), ok end,
    {ok, ok} = ct_trees:run(Start, #{}),
    ?assertNot(answer(a)),
    {ok, 1} = saved(a, add),
    cycle(),
    ?assertEqual({true, 1}, {answer(a), state(a)}),
    {ok, ok} = ct_trees:run(fun() -> ok = supervisor:terminate_child(pool, whereis(a)), Start() end,
                            #{}),
    ?assertEqual({false, 0}, {answer(a), state(a)}),
    ?assertEqual([], notes())
end).

%% A closure in the arguments of a dynamic child can't be saved.
ask() -> (persistent_term:get(?MODULE))().

a_server_starts_a_successor(Config) -> on_node(Config, fun() ->
    Init = asks(helper),
    Start = fun() -> {ok, _} = ct_plant:start_link(helper, Init), 0 end,
    create(server(root, Start), ?TREE),
    ?assertNot(answer(helper)),
    cycle(),
    ?assert(answer(helper)),
    ok = quorate:cast(tree, fun(_) -> ok = gen_server:stop(helper), Start() end),
    ?assertNot(answer(helper))
end).

a_reset_child(Config) -> on_node(Config, fun() ->
    create([named(a, asks(a)), named(b, asks(b))], ?TREE),
    [{false, {ok, 1}} = {answer(Id), saved(Id, add)} || Id <- [a, b]],
    ok = quorate_tree:reset(tree, a),
    ?assertEqual([{false, 0}, {true, 1}], [{answer(Id), state(Id)} || Id <- [a, b]]),
    ?assertEqual([], notes())
end).

a_changed_id_is_reported(Config) -> on_node(Config, fun() ->
    Child = named(a, asks(a)),
    create([Child], ?TREE),
    {false, {ok, 1}} = {answer(a), saved(a, add)},
    ok = ct_trees:follow_log(),
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree([Child#{id := b}])}),
    cycle(),
    ?assertEqual({true, 0}, {answer(a), state(b)}),
    ct_trees:await_log("restoring? was true for ct_plant, which has got no state"),
    ?awaitMatch([<<"restoring? was true for ct_plant", _/binary>>], notes())
end).

a_rollback(Config) -> on_node(Config, fun() ->
    create([named(a, asks(a))], ?TREE),
    {false, {ok, 1}} = {answer(a), saved(a, add)},
    {error, _} = ct_trees:run(fun() -> 2 = gen_server:call(a, add), exit(bug) end, #{save => true}),
    ?assertEqual({true, 1, []}, {answer(a), state(a), notes()})
end).

thousands_of_named_children(Config) -> on_node(Config, fun() ->
    Numbers = lists:seq(1, 2000),
    ok = persistent_term:put(?MODULE, asks(child)),
    Answers = fun() -> lists:usort([answer(child) || _ <- Numbers]) end,
    create([ct_plant:dynamic(pool, permanent)], ?TREE),
    Start = fun(N) ->
        {ok, _} = supervisor:start_child(pool, [{via, quorate_tree, {tree, N}}, fun ?MODULE:ask/0])
    end,
    {ok, ok} = ct_trees:run(fun() -> lists:foreach(Start, Numbers) end, #{save => true}),
    ?assertEqual([false], Answers()),
    cycle(),
    ?assertEqual({[true], []}, {Answers(), notes()})
end).

%% Internals

asks(Id) ->
    Test = self(),
    fun() -> Test ! {answer, Id, quorate_tree:restoring()}, 0 end.

answer(Id) -> receive {answer, Id, Answer} -> Answer after 30000 -> error({no_start, Id}) end.

notes() ->
    [Detail || #{name := tree_init_skipped, detail := Detail}
                   <- map_get(notes, quorate:perform_health_check())].
