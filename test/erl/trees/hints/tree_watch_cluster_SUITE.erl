%% SPDX-License-Identifier: Apache-2.0
%% Watched starts on the workers of a cluster, and in isolation.
-module(tree_watch_cluster_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_watched, [start/1, run/1, reasons/0, is_traced/1, announce/0]).

-define(TREE, #{tree => true, timeout => 60000}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [three_starts_and_three_restores, quorate_is_no_client, an_isolated_tree,
          under_rebar3].

init_per_suite(Given) ->
    Config = ct_cluster:start(quorate_ct:start(tree_watch), [], Given),
    [Member | _] = Members = ?config(members, Config),
    true = ct_backup:await_version(?config(client, Config), Members),
    Worker = quorate_ct:worker(?config(context, Config), "w1", Members, #{memory => 4096}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    [{node, Worker} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

%% Another tree keeps the collector, which counts the starts.
three_starts_and_three_restores(Config) -> ct_trees:on_node(Config, fun() ->
    lobby = ct_watched:lobby(),
    {ok, _} = quorate:create_sandbox(other, {ct_plant, 0}, ?TREE),
    IsWatched = fun() -> is_traced(ct_watched:root()) end,
    Start = fun() -> start(fun() -> announce(), 0 end), {IsWatched(), reasons()} end,
    ?assertEqual(lists:duplicate(3, {true, [start_effect]}) ++ [{false, []}],
                 [Start() || _ <- lists:seq(1, 4)]),
    ?assertEqual([true, true, true, false],
                 [begin ct_trees:cycle(), IsWatched() end || _ <- lists:seq(1, 4)]),
    ?assertEqual([start_effect], reasons()),
    ?assertNot(is_traced({ets, insert, 2})),
    ok = quorate:stop_sandbox(other)
end).

quorate_is_no_client(Config) -> ct_trees:on_node(Config, fun() ->
    Other = {via, quorate_tree, rival},
    {ok, _} = quorate:create_sandbox(rival, {ct_plant, start_link, [Other, 0]}, ?TREE),
    Reads = fun() ->
        {ok, _} = quorate:sandbox(rival),
        {ok, 0} = quorate:call(rival, get),
        true = is_pid(quorate_tree:whereis_name(rival)),
        gen_server:call(Other, get)
    end,
    Spec = fun(Init) -> {?MODULE, start_link, [Init]} end,
    start(Spec(Reads)),
    run(Reads),
    ?assertEqual({true, []}, {is_traced(ct_watched:root()), reasons()}),
    start(Spec(fun() -> gen_server:cast(Other, fun(State) -> State end) end)),
    ?assertEqual([start_effect], reasons()),
    ok = quorate:stop_sandbox(rival)
end).

start_link(Init) -> ct_plant:start_link({via, quorate_tree, tree}, Init).

an_isolated_tree(Config) -> ct_trees:on_node(Config, fun() ->
    Hints = fun(Steps) ->
        true = ets:delete_all_objects(quorate_tree_hint_table),
        ct_trees:create(ct_waiter:child(a, Steps, #{}),
                        ?TREE#{isolation => #{priority => normal}}),
        {ok, ok} = quorate_tree:run(tree, {quorate_tree_watcher, await, []}),
        quorate_tree_hint_table:summary()
    end,
    ?assertEqual(#{}, Hints([{timer, 3600000, ring}])),
    _ = Hints([{apply, file, write_file, ["opened", "now"]}]),
    ?awaitMatch(#{tree_hints := {2, [{_, <<"ct_waiter writes files", _/binary>>},
                                     {_, <<"ct_waiter repeats an effect", _/binary>>}]}},
                quorate_tree_hint_table:summary())
end).

%% `rebar3 shell --name' uses members, and is development too.
under_rebar3(Config) ->
    ct_trees:load_beam(?config(node, Config), ct_watched:compile(rebar3, "main() -> ok.")),
    ct_trees:on_node(Config, fun() ->
        scores = ets:new(scores, [named_table, public]),
        try
            start(fun() -> 0 end),
            run(fun() -> ets:insert(scores, {ann, 1}) end),
            ?assertEqual([outside_table], reasons())
        after
            true = code:delete(rebar3)
        end
    end).
