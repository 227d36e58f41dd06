%% SPDX-License-Identifier: Apache-2.0
%% What reaches a tree, and what leaves it: names below fresh children, broadcasts, secrets, and the
%% messages of `check/3'.
-module(tree_reach_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_trees, [on_node/2, create/2, saved/2, state/1]).

-include("../ct_trees.hrl").

-define(REGISTRY, 'Elixir.Registry').
-define(MS, 30000).

cases() ->
    [names_below_a_fresh_server, a_fresh_root_has_names, a_restarted_child_gets_its_state_first,
     an_adapter_stores_no_metadata, an_unknown_registry_is_reported, a_check_logs_other_trees,
     a_check_can_spare_other_trees, a_check_explains_a_name_in_use].

%% The trace includes `Registry' only if that is loaded before the first tree.
init_per_testcase(_, Config) ->
    ok = ct_elixir:load(Config),
    Config.

end_per_testcase(_, _) -> ok.

names_below_a_fresh_server(Config) -> on_node(Config, fun() ->
    Init = fun() ->
                   {ok, _} = ct_plant:start_link(name(direct), 1),
                   {M, F, Args} = ct_plant:tree([ct_plant:named(name(deep), 2),
                                                 ct_plant:named(local, 3)]),
                   {ok, _} = apply(M, F, Args),
                   {_, Ref} = proc_lib:spawn_opt(gen_server, start, [name(orphan), ct_plant, 4, []],
                                                 [monitor]),
                   receive {'DOWN', Ref, _, _, _} -> 0 end
           end,
    Read = fun() ->
                   [gen_server:call(name(Key), get, ?MS) || Key <- [direct, deep, orphan]]
                       ++ [state(local), state(name(deep))]
           end,
    create([server(pool, Init)], #{tree => #{children => #{pool => fresh}}}),
    ?assertEqual([1, 2, 4, 3, 2], Read()),
    ct_trees:cycle(),
    ?assertEqual([1, 2, 4, 3, 2], Read()),
    Start = fun(_) -> ct_plant:start_link(name(later), 5) end,
    {ok, _} = ct_trees:call(pool, {ask, Start}),
    ?assertEqual(6, gen_server:call(quorate_tree:whereis_name({tree, later}), add, ?MS)),
    ?assertExit({noproc, _}, gen_server:call(name(nobody), get, ?MS)),
    ?assertEqual({error, no_child}, quorate:call({tree, code_server}, get))
end).

a_fresh_root_has_names(Config) -> on_node(Config, fun() ->
    Start = fun() ->
                    {ok, _} = ct_plant:start_link(name(beside), 1),
                    ct_plant:start_link(fun() -> ct_plant:start_link(name(below), 2) end)
            end,
    create({erlang, apply, [Start, []]}, #{tree => #{children => #{ct_plant => fresh}}}),
    ?assertEqual([1, 2], [gen_server:call(name(Key), get, ?MS) || Key <- [beside, below]])
end).

%% The fresh server has asked for that child, but is not its parent.
a_restarted_child_gets_its_state_first(Config) -> on_node(Config, fun() ->
    create([ct_plant:dynamic(rooms, permanent), server(pool, 0)],
           #{tree => #{children => #{pool => fresh}}}),
    {ok, {ok, _}} = saved(pool, {ask, fun(_) -> supervisor:start_child(rooms, [name(a), 0]) end}),
    {ok, 1} = saved(name(a), add),
    [begin
         ok = ct_trees:kill(ct_trees:pid(name(a))),
         ?assertEqual(1, gen_server:call(name(a), get, ?MS))
     end || _ <- lists:seq(1, 20)]
end).

an_adapter_stores_no_metadata(Config) -> on_node(Config, fun() ->
    Token = <<"s3cret-token">>,
    Login = fun(_) -> ok = logger:update_process_metadata(#{token => Token}), Token end,
    IsStored = fun() -> binary:match(term_to_binary(ct_waits:stored()), Token) =/= nomatch end,
    create([server(a, none)], #{}),
    {ok, ok} = saved(a, Login),
    ?assert(IsStored()),
    ok = quorate:change_sandbox(tree, #{tree => #{children => #{a => ?MODULE}}}),
    ?awaitMatch(false, begin ct_trees:save(), IsStored() end),
    {ok, ok} = saved(a, Login),
    ct_trees:cycle(),
    ?assertEqual({false, hidden}, {IsStored(), state(a)})
end).

%% `Registry' doesn't mind a further column in its table of partitions.
an_unknown_registry_is_reported(Config) ->
    on_node(Config, fun() ->
        {ok, _} = ?REGISTRY:start_link([{keys, duplicate}, {name, future}, {partitions, 2}]),
        [true = ets:insert(future, erlang:append_element(Row, more))
         || Partition <- [0, 1], Row <- ets:lookup(future, Partition)],
        [begin
             Init = fun() ->
                            {ok, _} = ?REGISTRY:register(Registry, news, nil),
                            ok = quorate_tree_collector:await_events(),
                            0
                    end,
             create(server(root, Init), #{tree => true}),
             {ok, 1} = saved([], add),
             ct_trees:cycle(),
             ?assertMatch({1, [_]}, {state([]), ?REGISTRY:lookup(Registry, news)}),
             ?assertEqual(Hints, ct_waits:hints()),
             ?assertEqual(length(Hints), length(quorate_server_findings:list(left_out)))
         end || {Registry, Hints} <- [{topics, []}, {future, [{[], registry_layout}]}]]
    end).

a_check_logs_other_trees(Config) -> on_node(Config, fun() ->
    [begin
         create(ct_plant:named({via, quorate_tree, tree}, 0), #{}),
         ct_trees:follow_log(),
         ?assertMatch({ok, _}, quorate_tree:check(sender(Send), [{other_trees, true}],
                                                  fun(_) -> ok end)),
         ?awaitMatch(true, state([]) > 1),
         ?assertMatch([_], logged("check/3 sends a message to the real tree tree"))
     end || Send <- sends()]
end).

a_check_can_spare_other_trees(Config) -> on_node(Config, fun() ->
    create(ct_plant:named({via, quorate_tree, tree}, 0), #{}),
    [?assertMatch({ok, _}, quorate_tree:check(sender(Send), Options, fun(_) -> ok end))
     || Send <- sends(), Options <- [[{other_trees, false}],
                                     #{other_trees => false, tree => true}]],
    Check = fun(Options) -> quorate_tree:check(sender(hd(sends())), Options, fun(_) -> ok end) end,
    ?assertMatch({ok, _}, Check([])),
    ?assertEqual(0, gen_server:call({via, quorate_tree, tree}, get, ?MS)),
    ?assertMatch({ok, _}, Check([{other_trees, true}])),
    ?awaitMatch(true, state([]) > 0),
    ?assertEqual({error, {badarg, other_trees}},
                 quorate_tree:check(server(root, 0), #{other_trees => no}, fun(_) -> ok end))
end).

a_check_explains_a_name_in_use(Config) -> on_node(Config, fun() ->
    Singleton = ct_plant:named({via, quorate_tree, tree}, 0),
    create(Singleton, #{}),
    ct_trees:follow_log(),
    Check = fun() -> quorate_tree:check(Singleton, [], fun(_) -> ok end) end,
    ?assertMatch({error, {start_failed, {already_started, _}}}, Check()),
    ?assertMatch([_], logged("stop the running tree first")),
    ok = quorate:stop_sandbox(tree),
    ?awaitMatch({error, not_found}, quorate:sandbox(tree)),
    ?assertMatch({ok, _}, Check())
end).

sends() ->
    Add = fun(Count) -> Count + 1 end,
    [fun() -> gen_server:cast({via, quorate_tree, tree}, Add) end,
     fun() -> catch gen_server:call({via, quorate_tree, tree}, add) end,
     fun() -> quorate:cast(tree, Add) end,
     fun() -> quorate:call(tree, add) end,
     fun() -> quorate:call({tree, []}, add) end].

sender(Send) -> server(root, fun() -> _ = Send(), 0 end).

logged(Part) ->
    receive {logged, Text} -> [Text || string:find(Text, Part) =/= nomatch] ++ logged(Part)
    after 0 -> []
    end.

name(Key) -> {via, quorate_tree, {tree, Key}}.

%% The adapter

save(_) -> hidden.

restore(Saved, _) -> Saved.
