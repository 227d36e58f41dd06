%% SPDX-License-Identifier: Apache-2.0
%% Adapters and rules when the code or the configuration of a tree changes.
-module(tree_conversion_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2]).
-import(ct_trees, [create/1, create/2, call/2, state/1, sleep/0, cycle/0]).

-define(GAME, #{id => g, start => {gen_server, start_link, [game, [], []]}}).
-define(SAME, ["save(S) -> S.", "restore(S, _) -> S."]).
-define(EDITED, ["unrelated() -> edit." | ?SAME]).
-define(DECLARED, "converted_by() -> code_change.").
-define(HUNDREDFOLD, "code_change(1, #{n := N} = S, _) -> {ok, S#{n := 100 * N}}.").

-include("../ct_trees.hrl").

cases() ->
    [each_state_is_converted_once, a_failed_conversion_logs_its_stack,
     conversions_replace_old_functions, configured_rules, ensure_warns_once, mistaken_rules,
     an_unknown_rule_fails_no_start, fields_from_init, hints_about_sources,
     workers_of_handle_continue, an_adapter_declares_who_converts, a_tree_does_not_guess].

each_state_is_converted_once(Config) -> on_node(Config, fun() ->
    Converting = ["converted_by() -> adapter.", "save(S) -> S.",
                  "restore(#{n := 1}, F) -> F#{n := 100}; restore(S, _) -> S."],
    Other = ["converted_by() -> adapter.", "save(#{n := N}) -> N.",
             "restore(_, F) -> F#{n := 100}."],
    [begin
         game(1, "#{n => 1}", []),
         adapter(Before),
         create([?GAME]),
         sleep(),
         game(2, "#{n => 0, new => key}", [?HUNDREDFOLD]),
         adapter(After),
         ?assertEqual(#{n => 100, new => key}, state(g)),
         cycle(),
         ?assertMatch(#{n := 100}, state(g)),
         sleep(),
         game(1, "#{n => 1}", []),
         ?assertEqual({error, {start_failed, {cannot_restore, [g], {newer_state, 2, 1}}}},
                      quorate:wake(tree)),
         ok = ct_trees:remove()
     end || {Before, After} <- [{?SAME, ?SAME}, {?SAME, Converting}, {Other, Other},
                                {none, Converting}]]
end).

%% No save has seen the declaration.
an_adapter_declares_who_converts(Config) -> on_node(Config, fun() ->
    Part = ["save(S) -> maps:with([n], S).", "restore(S, F) -> maps:merge(F, S)."],
    Tenfold = ["converted_by() -> adapter.", "save(S) -> S.",
               "restore(#{n := 5}, F) -> F#{n := 50}; restore(S, _) -> S."],
    [begin
         ok = sleep_through_release(Before, After, true),
         ?assertMatch(#{n := Expected}, state(g)),
         ?assertEqual([], ct_trees:aside()),
         cycle(),
         ?assertMatch(#{n := Expected}, state(g)),
         sleep(),
         game(1, "#{}", []),
         ?assertMatch({error, {start_failed, {_, _, {newer_state, 2, 1}}}}, quorate:wake(tree))
     end || {Before, After, Expected} <- [{?SAME, [?DECLARED | ?SAME], 500},
                                          {none, [?DECLARED | ?SAME], 500},
                                          {Part, [?DECLARED | Part], 500},
                                          {?SAME, Tenfold, 50}, {Tenfold, Tenfold, 50}]]
end).

a_tree_does_not_guess(Config) -> on_node(Config, fun() ->
    ok = sleep_through_release(?SAME, ?EDITED, #{}),
    ?assertEqual({error, {start_failed, {cannot_restore, [g], {needs_converted_by, game_adapter}}}},
                 quorate:wake(tree)),
    ?assertMatch([_ | _], logged("define converted_by/0 in game_adapter")),
    adapter([?DECLARED | ?EDITED]),
    ?awaitMatch({ok, #{n := 500}}, quorate:call({tree, g}, get))
end).

sleep_through_release(Before, After, Options) ->
    ok = ct_trees:remove(),
    game(1, "#{n => 5, cache => []}", []),
    adapter(Before),
    create([?GAME], #{tree => Options}),
    sleep(),
    game(2, "#{n => 0, cache => []}", [?HUNDREDFOLD]),
    adapter(After).

a_failed_conversion_logs_its_stack(Config) -> on_node(Config, fun() ->
    game(1, "secret", []),
    create([?GAME]),
    sleep(),
    game(2, "secret", [?HUNDREDFOLD]),
    {error, _} = quorate:wake(tree),
    ?assertMatch([_ | _], logged("game:code_change/3")),
    ?assertEqual({[], 1}, {logged("secret"), notes(states_not_starting)})
end).

conversions_replace_old_functions(Config) -> on_node(Config, fun() ->
    [begin
         adapter(none),
         game(1, "{7, fun() -> old end}", []),
         create([?GAME]),
         sleep(),
         game(2, "{0, none}", Functions),
         adapter(Adapter),
         ?assertEqual(Expected, quorate:call({tree, g}, get, 30000))
     end || {Functions, Adapter, Expected} <-
                [{["code_change(_, {N, _}, _) -> {ok, {N, none}}."], none, {ok, {7, none}}},
                 {[], ["save({N, _}) -> N.", "restore(N, _) -> {N, none}."], {ok, {7, none}}},
                 {[], ?SAME, {error, {start_failed, {cannot_restore, [g], {old_function, game}}}}}]]
end).

configured_rules(Config) -> on_node(Config, fun() ->
    create([server(a, 0), server(b, 0)], #{tree => #{children => #{b => keep}}}),
    [1, 1] = [call(Id, add) || Id <- [a, b]],
    sleep(),
    rules([{a, fresh}, {b, fresh}, {of_another_tree, keep}]),
    ?assertEqual({0, 1, []}, {state(a), state(b), ct_trees:losses()}),
    ?assertEqual({error, {badarg, {tree, children}}},
                 quorate:change_sandbox(tree, #{tree => #{children => #{a => {from_init, [x]}}}})),
    [?assertMatch({error, "quorate: tree_rules " ++ _}, quorate_tree_config:check(Wrong))
     || Wrong <- [fresh, [a], #{a => "fresh"}, #{a => {from_init, []}}]]
end).

ensure_warns_once(Config) -> on_node(Config, fun() ->
    Spec = ct_plant:tree([server(a, 0)]),
    create(Spec),
    Rules = #{children => #{a => fresh}},
    [{ok, _} = quorate:ensure_sandbox(tree, Spec, #{tree => Tree})
     || Tree <- [true, #{on_restart => restore}, Rules, Rules]],
    ?awaitMatch([_], logged("fresh.*tree_rules, or call change_sandbox")),
    ?assertMatch([_], logged("ensure_sandbox"))
end).

mistaken_rules(Config) -> on_node(Config, fun() ->
    Children = [(ct_plant:named(its_name, 0))#{id := cache}],
    Rules = #{children => maps:from_keys([its_name, [cache], cahce, ct_door], fresh)},
    Expected = [{rule_key, [its_name, cache, ct_plant]}, {rule_key, [[cache], cache, ct_plant]},
                {rule_unused, [cahce, cache]}],
    ?assertEqual(Expected, check(Children, Rules, fun(_) -> ok end)),
    create(Children, #{tree => Rules}),
    1 = call(cache, add),
    cycle(),
    ?assertEqual({1, Expected}, {state(cache), hints(ct_trees:losses())}),
    ?assertMatch([_, _, _], logged("the rule for .* cache"))
end).

an_unknown_rule_fails_no_start(Config) -> on_node(Config, fun() ->
    create([server(a, 0)]),
    {ok, 1} = ct_trees:saved(a, add),
    ok = quorate:change_sandbox(tree, #{tree => #{children => #{a => ignore}}}),
    ?awaitMatch([_], logged("ignore is no rule")),
    ct_trees:lose(),
    ?assertEqual({1, [{rule_unknown, [ignore]}]},
                 {ct_trees:unsaved(a, get), hints(ct_trees:losses())})
end).

fields_from_init(Config) -> on_node(Config, fun() ->
    Make = fun(Token, N) -> #{n => N, token => Token, api => {client, [{key, Token}, {n, N}]}} end,
    ok = application:set_env(shop, token, <<"revoked">>),
    create([server(a, fun() -> Make(application:get_env(shop, token, none), 0) end)]),
    ok = call(a, fun(#{token := Token}) -> Make(Token, 5) end),
    sleep(),
    ok = application:set_env(shop, token, <<"valid">>),
    rules(#{a => {from_init, [token, [api, 2, key], tokn]}}),
    ?assertEqual(Make(<<"valid">>, 5), state(a)),
    ?assertEqual([{rule_field, [tokn]}], hints(ct_trees:losses())),
    ok = quorate:change_sandbox(tree, #{tree => #{children => #{a => keep}}}),
    ?awaitMatch([{rule_overridden, []}], hints(ct_trees:losses()))
end).

hints_about_sources(Config) -> on_node(Config, fun() ->
    ok = application:set_env(shop, token, <<"token">>),
    Rows = counters:new(1, []),
    Test = self(),
    Children = [server(a, fun() ->
        Test ! {started, self()},
        #{header => <<"Bearer ", (application:get_env(shop, token, none))/binary>>,
          row => counters:get(Rows, 1), id => erlang:unique_integer([positive]),
          since => os:system_time(second)}
    end)],
    Write = fun(_) -> counters:add(Rows, 1, 1) end,
    ?assertEqual([{reads_configuration, [state, header]}, {sends_before_restore, []},
                  {state_from_outside, [state, row]}],
                 check(Children, #{}, fun(Root) ->
                     receive {started, Pid} -> ?assert(is_process_alive(Pid)) end,
                     Write(Root)
                 end)),
    ?assertEqual([{fresh_init_sends, []}], check(Children, #{children => #{a => fresh}}, Write)),
    rules(#{a => {from_init, [header]}}),
    ?assertEqual([{sends_before_restore, []}], check(Children, #{}, fun(_) -> ok end))
end).

%% The hook of their supervisor sees the requests that follow the pause, which comes before the
%% worker of that number. The fourth worker is started later.
workers_of_handle_continue(Config) -> on_node(Config, fun() ->
    Start = fun(N) ->
        {Paused, More} = persistent_term:get(?MODULE),
        [timer:sleep(30) || N =:= Paused],
        {ok, _} = supervisor:start_child(pool, [game, More#{n => N}, []])
    end,
    Continue = fun() -> lists:foreach(Start, [1, 2, 3]) end,
    Template = #{id => worker, start => {gen_server, start_link, []}},
    {_, _, Args} = ct_plant:tree([Template], #{strategy => simple_one_for_one}),
    Pool = #{id => pool, type => supervisor,
             start => {supervisor, start_link, [{local, pool} | Args]}},
    [begin
         game(1, "#{n => map_get(n, Arg)}", []),
         persistent_term:put(?MODULE, {Before, #{}}),
         create([Pool, server(boss, {continue, Continue})]),
         Start(4),
         [sys:replace_state(Pid, fun(#{n := N}) -> #{n => 10 * N} end)
          || {_, Pid, _, _} <- supervisor:which_children(pool)],
         _ = ct_trees:states(pool),
         sleep(),
         game(1, "#{n => map_get(n, Arg), new => key}", []),
         persistent_term:put(?MODULE, After),
         ?assertEqual([#{n => N, new => key} || N <- [10, 20, 30, 40]], ct_trees:states(pool),
                      {Before, After, ct_trees:aside()})
     end || Before <- [none, 1, 3], After <- [{none, #{}}, {1, #{}}, {1, #{option => new}}]]
end).

%% Helpers

on_node(Config, Fun) -> ct_trees:on_node(Config, fun() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, duplicate_bag]),
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_primary_filter(?MODULE, {fun keep_event/2, []}),
    try Fun()
    after
        ok = logger:set_primary_config(level, critical),
        ok = logger:remove_primary_filter(?MODULE),
        ets:delete(?MODULE),
        rules(#{})
    end
end).

keep_event(Event, _) ->
    ets:insert(?MODULE, {line, logger_formatter:format(Event, #{})}),
    stop.

logged(Pattern) ->
    [Line || {_, Line} <- ets:tab2list(?MODULE), re:run(Line, Pattern, [unicode]) =/= nomatch].

notes(Name) ->
    length([Name || #{name := Each} <- map_get(notes, quorate:perform_health_check()),
                    Each =:= Name]).

rules(Rules) -> application:set_env(quorate, tree_rules, Rules).

check(Children, Options, Exercise) ->
    {ok, #{hints := Hints}} = quorate_tree:check(ct_plant:tree(Children), Options, Exercise),
    hints(ct_trees:losses(Hints)).

hints(Hints) -> lists:sort([{Reason, Field} || #{reason := Reason, field := Field} <- Hints]).

game(Vsn, First, Functions) ->
    ct_code:load(game, [lists:concat(["-vsn(", Vsn, ")."]), ["init(Arg) -> {ok, ", First, "}."],
                        "handle_call({put, K, V}, _, S) -> {reply, ok, S#{K => V}}; "
                        "handle_call(get, _, S) -> {reply, S, S}." | Functions]).

adapter(none) ->
    rules(#{});
adapter(Functions) ->
    ok = ct_code:load(game_adapter, Functions),
    rules(#{game => game_adapter}).
