%% SPDX-License-Identifier: Apache-2.0
%% What a tree has outside its states is carried or reported, and reports reveal nothing.
-module(tree_losses_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [on_node/2, create/1, call/2, saved/2, state/1, states/1, run/2, cycle/0, lose/0,
                   problems/0]).

-include("../ct_trees.hrl").

cases() ->
    [a_missing_hook_is_put_back, a_crash_without_the_hook, an_absent_process_is_reported,
     a_generator_continues, an_heir_is_reported, what_a_machine_hides_is_reported,
     an_isolated_value_is_checked, hidden_fields_stay_hidden, a_tree_cannot_be_saved,
     an_unlinked_server_is_reported].

a_missing_hook_is_put_back(Config) -> on_node(Config, fun() ->
    create([dynamic(pool, transient), dynamic(once, temporary)]),
    Start = fun(Sup, Child) ->
        run(fun() -> element(1, supervisor:start_child(Sup, Child)) end, #{save => true})
    end,
    {ok, ok} = Start(pool, [1]),
    [ok = sys:no_debug(Sup) || Sup <- [pool, once]],
    ?assertEqual({ok, ok}, Start(pool, [2])),
    ?assertEqual({ok, ok}, Start(once, [3])),
    lose(),
    ?assertEqual({[1, 2], [3]}, {states(pool), states(once)}),
    %% A supervisor forgets the arguments of a temporary child.
    [{[], Root} | _] = [{Path, Pid} || #{path := Path, pid := Pid} <- ct_trees:info(children)],
    [begin
         ok = sys:no_debug(Sup),
         ?assertMatch({error, {not_carried, [#{reason := unknown_start}]}}, Start(Sup, Child))
     end || {Sup, Child} <- [{once, [4]}, {Root, (server(t, 0))#{restart => temporary}}]]
end).

%% These are the sources of health and of `wait --for starts'.
a_tree_cannot_be_saved(Config) -> on_node(Config, fun() ->
    Failing = fun() -> maps:get(checkpoints_failing, quorate_checkpoint_health:summary(), none) end,
    create([server(a, 0)]),
    cycle(),
    ok = quorate_start_failures:clear(<<"tree">>),
    ?assertMatch({error, {not_carried, _}}, saved(a, fun(_) -> atomics:new(1, []) end)),
    ?assertEqual({1, <<"tree">>}, Failing()),
    ?awaitMatch([<<"a state that can't be saved">>],
                [Why || {<<"tree">>, Why, own} <- quorate_start_failures:list()]),
    {ok, ok} = saved(a, fun(_) -> 1 end),
    ?assertEqual(none, Failing())
end).

a_crash_without_the_hook(Config) -> on_node(Config, fun() ->
    Root = create([named(a, 0), dynamic(pool, temporary)]),
    {ok, Child} = supervisor:start_child(pool, [7]),
    {ok, 1} = saved(a, add),
    [ok = sys:no_debug(Sup) || Sup <- [Root, pool]],
    lists:foreach(fun ct_trees:kill/1, [Child, whereis(a)]),
    ?assertEqual({1, [{[pool, 1], crashed}]}, {state(a), ct_trees:aside()})
end).

an_absent_process_is_reported(Config) -> on_node(Config, fun() ->
    Both = ct_plant:tree([server(index, 0), named(part, 0)]),
    create(Both),
    {ok, ok} = saved(index, fun(_) -> ets:insert(ets:new(parts, []), {1, whereis(part)}) end),
    [begin
         ok = quorate:change_sandbox(tree, #{spec => Spec}),
         cycle(),
         ?assertEqual(Hints, hints())
     end || {Spec, Hints} <- [{ct_plant:tree([server(index, 0)]), [{[index], absent_process}]},
                              {Both, []}]]
end).

a_generator_continues(Config) -> on_node(Config, fun() ->
    Draw = fun(_) -> rand:uniform(1 bsl 50) end,
    [begin
         create([server(a, fun() -> rand:seed(Algorithm, 7), 0 end)]),
         rand:seed(Algorithm, 7),
         [begin ?assertEqual({ok, Draw(0)}, saved(a, {ask, Draw})), lose() end || _ <- [1, 2]],
         ?assertEqual([], hints())
     end || Algorithm <- [exsss, exro928ss]]
end).

an_heir_is_reported(Config) -> on_node(Config, fun() ->
    New = fun(Name) -> ets:new(Name, [{heir, whereis(heir), data}]) end,
    create([named(heir, 0), server(a, fun() -> New(first) end)]),
    cycle(),
    ?assertEqual([], hints()),
    {ok, ok} = saved(a, fun(_) -> New(later) end),
    ?assertEqual([{[a], heir}], hints())
end).

%% Only the server of `kept' is carried, since `init' has put its pid into the state.
an_unlinked_server_is_reported(Config) -> on_node(Config, fun() ->
    Start = fun(Name) -> {ok, Pid} = gen_statem:start({local, Name}, ?MODULE, [], []), Pid end,
    ct_trees:create([server(kept, fun() -> Start(kept_board) end),
                     server(early, fun() -> Start(early_board), 0 end), server(late, 0)],
                    #{tree => true}),
    {ok, ok} = saved(late, fun(_) -> Start(late_board), 1 end),
    ?assertEqual([{[early], spawned_holder}, {[late], spawned_holder}], lists:sort(hints())),
    {ok, ok} = saved(late, fun(_) -> gen_statem:stop(late_board) end),
    ?assertEqual([{[early], spawned_holder}], hints())
end).

what_a_machine_hides_is_reported(Config) -> on_node(Config, fun() ->
    [begin
         create([#{id => m, start => {gen_statem, start_link, [?MODULE, [], []]}}]),
         {ok, ok} = saved(m, Action),
         ?assertEqual([{[m], Reason} || Reason <- Reasons], hints())
     end || {Action, Reasons} <- [{{state_timeout, 60000, shown}, []},
                                  {{state_timeout, 60000, dropped}, [hidden_timeouts]},
                                  {{state_timeout, 60000, altered}, [hidden_timeouts]},
                                  {{push_callback_module, ?MODULE}, [callback_module]}]]
end).

an_isolated_value_is_checked(Config) -> on_node(Config, fun() ->
    Encode = fun quorate_untrusted:encode/1,
    Decode = fun(Entry) ->
        Value = {'$quorate_tree', 1, #{root => Entry#{module => m}, aside => [], resets => []}},
        {ok, Opened} = quorate:decode_isolated(quorate_untrusted:mark(Encode(Value))),
        quorate_tree:decode(Opened)
    end,
    ?assertMatch({ok, [#{state := 1}]}, Decode(#{body => Encode(#{state => 1})})),
    ?assertEqual({error, function}, Decode(#{body => Encode(#{state => fun erlang:node/0})})),
    ?assertEqual({error, {unknown_atom, <<"x7q1">>}},
                 Decode(#{tables => [{rows, [], {<<131, 119, 4, "x7q1">>, <<>>}}]})),
    ?assertEqual({error, malformed}, Decode(#{children => 1}))
end).

%% A struct whose module is unknown counts as hiding its fields.
hidden_fields_stay_hidden(Config) -> on_node(Config, fun() ->
    create([server(a, 0)]),
    Vault = #{'__struct__' => 'Elixir.Vault', tokens => #{<<"secret">> => atomics:new(1, [])}},
    ok = ct_trees:unsaved(a, fun(_) -> #{<<"ann">> => Vault} end),
    ?assertEqual([{[a], atomics, [state, <<"ann">>, tokens]}], problems())
end).

hints() -> [{Path, Reason} || #{path := Path, reason := Reason} <- ct_trees:losses()].

%% The state machine

init([]) -> {ok, state, data}.

callback_mode() -> handle_event_function.

handle_event({call, From}, Action, _, _) -> {keep_state_and_data, [{reply, From, ok}, Action]}.

format_status(#{timeouts := Timeouts} = Status) ->
    Status#{timeouts := [{Type, shown} || {Type, Message} <- Timeouts, Message =/= dropped]}.
