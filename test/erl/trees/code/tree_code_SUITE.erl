%% SPDX-License-Identifier: Apache-2.0
%% Trees whose code changes between two starts, and the stored format.
-module(tree_code_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, sleep/0, cycle/0,
                   aside/0]).

-define(CHILD, #{id => v, start => {gen_server, start_link, [versioned, [], []]}}).

-include("../ct_trees.hrl").

cases() ->
    [states_follow_new_code, a_state_that_does_not_fit_stays_stored, a_reset_cures_failing_starts,
     an_absent_child_gets_its_state_back, format_1, older_code_refuses_a_newer_state,
     what_init_made_follows_its_field, bags_keep_their_order].

states_follow_new_code(Config) -> on_node(Config, fun() ->
    [begin
         replace(Old, New),
         ?assertEqual(Expected, state(v))
     end || {Old, New, Expected} <-
                [{["first() -> #{a => 1}."], ["first() -> #{a => 0, b => 2}."], #{a => 1, b => 2}},
                 {["first() -> [#{'__struct__' => versioned}]."],
                  ["first() -> [].", "'__struct__'() -> #{'__struct__' => versioned, b => 2}."],
                  [#{'__struct__' => versioned, b => 2}]},
                 {["first() -> #{a => {s, 1}}."], ["first() -> #{a => none}."], #{a => {s, 1}}},
                 {["first() -> #{a => {s, 1}}."], ["first() -> #{a => {s, 0}, b => {s, 0, 0}}."],
                  #{a => {s, 1}, b => {s, 0, 0}}},
                 {["first() -> #{a => {s, 1}}."],
                  ["-vsn(2).", "first() -> #{a => {s, 0, 0}}.",
                   "code_change(_, #{a := {s, N}}, _) -> {ok, #{a => {s, N, 2}}}."],
                  #{a => {s, 1, 2}}},
                 {["-vsn(1).", "first() -> {s, 1}."],
                  ["-vsn(2).", "first() -> {s, 0, 0}.",
                   "code_change(1, {s, N}, _) -> {ok, {s, N, 2}}."], {s, 1, 2}}]],
    replace(["first() -> fun() -> old end."], ["first() -> fun() -> new end."]),
    ?assertEqual(new, (state(v))())
end).

a_state_that_does_not_fit_stays_stored(Config) -> on_node(Config, fun() ->
    [begin
         replace(Old, New),
         {ok, Stored, _} = quorate:recover_state(tree),
         ?assertEqual({error, {start_failed, {cannot_restore, [v], Why}}}, quorate:wake(tree)),
         ?assertMatch({ok, Stored, _}, quorate:recover_state(tree))
     end || {Old, New, Why} <-
                [{["first() -> {s, 1}."], ["first() -> {s, 0, 0}."], other_shape},
                 {["first() -> [1]."], ["first() -> #{}."], other_shape},
                 {["first() -> #{a => {s, 1}}."], ["first() -> #{a => {s, 0, 0}}."],
                  {other_record, s}},
                 {["first() -> {s, {r, 1}}."],
                  ["-vsn(2).", "first() -> {s, {r, 0, 0}, 0}.",
                   "code_change(_, {s, R}, _) -> {ok, {s, R, 0}}."], {other_record, r}},
                 {["first() -> fun() -> 1 end."], ["first() -> none."], {old_function, versioned}},
                 {["first() -> ets:new(t, [bag])."], ["first() -> ets:new(t, [])."],
                  {other_table, t}},
                 {["first() -> 1."],
                  ["-vsn(2).", "first() -> 1.", "code_change(_, _, _) -> no:f()."],
                  {exception, error, undef}}]]
end).

older_code_refuses_a_newer_state(Config) -> on_node(Config, fun() ->
    Code = fun(Vsn, Result) ->
        [lists:flatten(io_lib:format("-vsn(~p).", [Vsn])) || Vsn =/= undefined]
            ++ ["first() -> 5.", "code_change(_, N, _) -> {ok, " ++ Result ++ "}."]
    end,
    [begin
         replace(Code(Old, "N"), Code(New, "N * 100")),
         ?assertEqual(500, state(v)),
         sleep(),
         {ok, Stored, _} = quorate:recover_state(tree),
         define(Code(Old, "N")),
         ?assertEqual({error, {start_failed, {cannot_restore, [v], {newer_state, New, Old}}}},
                      quorate:wake(tree)),
         ?assertMatch({ok, Stored, _}, quorate:recover_state(tree))
     end || {Old, New} <- [{1, 2}, {undefined, 1}, {"1.9", "1.10"}, {<<"9">>, <<"10">>}]],
    [begin
         replace(Code(Old, "N"), Code(New, "N * 100")),
         ?assertEqual(500, state(v))
     end || {Old, New} <- [{"f00d", "beef"}, {"1", "1.1"}, {"1", 2}]]
end).

%% The new field moves the running timer to the place of the canceled one.
what_init_made_follows_its_field(Config) -> on_node(Config, fun() ->
    Makers = ["timer(Hours) -> erlang:send_after(timer:hours(Hours), self(), tick).",
              "port() -> open_port({spawn, \"cat\"}, [])."],
    define(["-vsn(1).", "first() -> {s, timer(1), timer(2), port()}." | Makers]),
    create([?CHILD]),
    _ = erlang:cancel_timer(element(3, state(v))),
    ok = call(v, {set, state(v)}),
    sleep(),
    define(["-vsn(2).", "first() -> {s, new, timer(1), timer(2), port()}.",
            "code_change(1, {s, A, B, P}, _) -> {ok, {s, converted, A, B, P}}." | Makers]),
    [begin
         {s, converted, Running, Canceled, Port} = state(v),
         ?assertMatch(Ms when Ms > 0 andalso Ms =< 3600000, erlang:read_timer(Running)),
         ?assertEqual({false, {name, "cat"}, []},
                      {erlang:read_timer(Canceled), erlang:port_info(Port, name),
                       ct_trees:problems()}),
         cycle()
     end || _ <- [converted, saved_again]]
end).

bags_keep_their_order(Config) -> on_node(Config, fun() ->
    Rows = [{key, N} || N <- [2, 3, 1]],
    [begin
         create([server(a, 0)]),
         ok = call(a, fun(_) -> Table = ets:new(rows, [Type]),
                                [ets:insert(Table, Row) || Row <- Rows],
                                Table
                      end),
         cycle(),
         ?assertEqual(Rows, ets:lookup(state(a), key))
     end || Type <- [bag, duplicate_bag]]
end).

a_reset_cures_failing_starts(Config) -> on_node(Config, fun() ->
    replace(["first() -> {s, 1}."], ["first() -> {s, 0, 0}."]),
    ?assertEqual(ok, quorate_tree:reset(tree, v)),
    ?assertEqual({{s, 0, 0}, 1, [{[v], reset}]}, {state(v), state(sibling), aside()}),
    ok = call(v, {set, {s, 5, 5}}),
    ?assertEqual([{error, no_child}, ok], [quorate_tree:reset(tree, Id) || Id <- [x, sibling]]),
    ct_trees:lose(),
    ?assertEqual({{s, 5, 5}, 0}, {state(v), state(sibling)})
end).

an_absent_child_gets_its_state_back(Config) -> on_node(Config, fun() ->
    Newer = ct_plant:tree([server(a, 0), server(b, 0)]),
    define(["first() -> 0."]),
    {ok, _} = supervisor:start_child(create(Newer), ?CHILD),
    [{ok, _} = saved(Child, Request) || {Child, Request} <- [{b, add}, {v, {set, 7}}]],
    sleep(),
    code:purge(versioned),
    code:delete(versioned),
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree([server(a, 0)])}),
    {ok, 1} = saved(a, add),
    cycle(),
    ?assertEqual([{[b], absent}, {[v], absent}], aside()),
    define(["first() -> 0."]),
    ok = quorate:change_sandbox(tree, #{spec => Newer}),
    cycle(),
    ?assertEqual({1, 1, 7, []}, {state(a), state(b), state(v), aside()})
end).

%% The fixture was written once, by write_fixture/1, and must never change.
format_1(Config) ->
    {ok, Bytes} = file:read_file(fixture()),
    on_node(Config, fun() ->
        Start = fun(Value) ->
            ct_trees:create_stored(fixture_tree(), Value),
            quorate:wake(tree)
        end,
        {ok, _} = Start(binary_to_term(Bytes)),
        #{peer := Peer, table := Table} = state(a),
        ?assertEqual({ct_trees:pid(user_7), [{row, 1}], value},
                     {Peer, ets:tab2list(Table), call(a, {ask, fun(_) -> get(key) end})}),
        ?assertEqual({[11, 20], [{[pool, 3], crashed}], {error, no_child}},
                     {ct_trees:states(pool), aside(), quorate:call({tree, stopped}, get)}),
        ?awaitMatch({shut, 1}, state(door)),
        [?assertEqual({error, {start_failed, {cannot_restore, [], Why}}}, Start(Value))
         || {Why, Value} <- [{newer_format, {'$quorate_tree', 2, #{}}}, {not_a_tree_state, #{}}]]
    end).

write_fixture(Config) ->
    File = fixture(),
    on_node(Config, fun() ->
        Root = create(fixture_tree()),
        [{ok, _} = supervisor:start_child(pool, Args) || Args <- [[user_7, 10], [20], [lost, 30]]],
        ok = call(a, fun(_) -> Table = ets:new(rows, []),
                               ets:insert(Table, {row, 1}),
                               put(key, value),
                               #{peer => whereis(user_7), table => Table}
                     end),
        {ok, 11} = saved(user_7, add),
        ct_trees:kill(whereis(lost)),
        ok = supervisor:terminate_child(Root, stopped),
        {ok, ok} = saved(door, {open, 1000}),
        ok = file:write_file(File, term_to_binary(element(2, quorate:recover_state(tree))))
    end).

fixture() -> filename:join(quorate_ct:top(), "test/erl/trees/format_1.etf").

fixture_tree() -> [named(a, #{}), dynamic(pool, temporary), ct_door:child([]), server(stopped, 0)].

%% Saves a tree with the old code, and loads the new code while it sleeps.
replace(Old, New) ->
    define(Old),
    create([?CHILD, server(sibling, 0)]),
    1 = call(sibling, add),
    sleep(),
    define(New).

define(Lines) ->
    All = ["-module(versioned)." | Lines]
        ++ ["init(_) -> {ok, first()}.",
            "handle_call(get, _, S) -> {reply, S, S}; "
            "handle_call({set, S}, _, _) -> {reply, ok, S}."],
    Forms =
        [element(2, {ok, _} = erl_parse:parse_form(element(2, erl_scan:string(L)))) || L <- All],
    {ok, _, Beam} = compile:forms(Forms, [export_all]),
    [code:F(versioned) || F <- [purge, delete, purge]],
    {module, _} = code:load_binary(versioned, "", Beam).
