%% SPDX-License-Identifier: Apache-2.0
%% New code is loaded while a tree runs. Each case begins with 5 euros in version 1 of ct_till.
-module(tree_hot_load_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2, cycle/0, save/0]).

-define(TILL, {via, quorate_tree, tree}).
-define(KINDS, [#{}, #{}, #{carry => state}]).
-define(MS, 30000).

-include("../ct_trees.hrl").

cases() ->
    [each_kind_of_message_meets_a_converted_state, siblings_keep_their_states,
     what_new_code_did_to_an_old_state_is_not_saved, a_call_during_the_load_fails,
     a_sleep_saves_the_old_version,
     change_code_is_the_conversion, change_code_after_a_save,
     change_code_after_a_debugger, change_code_after_the_restart,
     a_suspended_server_stays, so_do_its_siblings,
     a_downgrade_refuses_calls, what_old_code_did_to_a_new_state_is_not_saved,
     a_downgrade_may_convert_first, an_appup_needs_a_new_vsn, a_vsn_of_one_character,
     an_adapter_meets_only_its_own_state,
     a_reloader_restarts_nothing, without_code_change_nothing_restarts, restarts_take_turns,
     the_release_handler_walks_all_processes, an_appup_converts_a_singleton].

each_kind_of_message_meets_a_converted_state(Config) -> on_node(Config, fun() ->
    Add = {add, 1},
    [begin
         Wrapper = create(#{}),
         ok = ct_till:load(2),
         _ = Send(Wrapper),
         ?assertEqual({6.0, [{1, 2}]}, seen()),
         ?assertEqual(0, ct_trees:info(rollbacks)),
         _ = cycle(),
         ?assertEqual({6.0, [{1, 2}]}, seen())
     end || Send <- [fun(_) -> ok = call(Add) end,
                     fun(_) -> gen_server:cast(?TILL, Add) end,
                     fun(Pid) -> ok = gen_server:call(Pid, Add, ?MS) end,
                     fun(Pid) -> gen_server:cast(Pid, Add), gen_server:call(Pid, pid, ?MS) end,
                     fun(_) -> {ok, ok} = quorate:call({tree, []}, Add, #{save => false}) end,
                     fun(_) -> {ok, ok} = ct_trees:run(fun() -> call(Add) end, #{}) end]]
end).

siblings_keep_their_states(Config) -> on_node(Config, fun() ->
    ok = ct_till:load(1, #{machine => true}),
    _ = ct_trees:create([ct_till:child(tree), ct_plant:server(a, 0)], #{tree => true}),
    ok = call({add, 5}),
    1 = ct_trees:call(a, add),
    ok = ct_till:load(3, #{machine => true}),
    ?assertEqual({5.0, [{1, 3}]}, seen()),
    ?assertEqual(1, ct_trees:state(a))
end).

%% The wrapper can't hold back a message to a child's pid.
what_new_code_did_to_an_old_state_is_not_saved(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Pid = call(pid),
    ok = ct_till:load(2),
    Pid ! {add, 1},
    save(),
    ?assertNot(is_process_alive(Pid)),
    ?assertEqual({5.0, [{1, 2}]}, seen())
end).

%% Its reply may come from new code, even if it has changed nothing.
a_call_during_the_load_fails(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    ?assertEqual({5.0, []}, seen()),
    Barrier = ct_trees:barrier(),
    Caller = ct_trees:async(fun() -> quorate:call({tree, []}, {run, Barrier}, ?MS) end),
    Pid = ct_trees:reached(),
    ok = ct_till:load(2),
    Pid ! go,
    ?assertEqual({error, {ended, rolled_back}}, ct_trees:result(Caller)),
    ?assertEqual({5.0, [{1, 2}]}, seen())
end).

a_sleep_saves_the_old_version(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(Tree),
         ok = ct_till:load(2),
         _ = cycle(),
         ?assertEqual({5.0, [{1, 2}]}, seen())
     end || Tree <- ?KINDS]
end).

change_code_is_the_conversion(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(Tree, Options),
         Pid = call(pid),
         ok = ct_till:load(2, Options),
         ok = change_code(case How of pid -> Pid; name -> ?TILL end, 1),
         assert_converted_in_place(Pid)
     end || Tree <- ?KINDS, {How, Options} <- [{pid, #{}}, {name, #{}}, {pid, #{machine => true}}]]
end).

change_code_after_a_save(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(Tree),
         Pid = call(pid),
         save(),
         ok = ct_till:load(2),
         save(),
         ok = change_code(Pid, 1),
         assert_converted_in_place(Pid)
     end || Tree <- ?KINDS]
end).

%% recon_trace clears all meta traces whenever it starts or stops.
change_code_after_a_debugger(Config) -> on_node(Config, fun() ->
    Tracer = whereis(quorate_tree_code_changes),
    _ = create(#{}),
    Pid = call(pid),
    _ = erlang:trace_pattern({sys, '_', '_'}, false, [meta]),
    ?awaitMatch({meta, Tracer}, erlang:trace_info({sys, do_change_code, 5}, meta)),
    ok = ct_till:load(2),
    ok = change_code(Pid, 1),
    assert_converted_in_place(Pid)
end).

%% The script of an upgrade can't know that a call has come first.
change_code_after_the_restart(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(#{}, Options),
         ok = ct_till:load(2, Options),
         Pid = call(pid),
         ok = change_code(Pid, 1),
         ?awaitMatch(#{conversions := [{1, 2}]}, data(sys:get_state(Pid))),
         ?assertEqual({5.0, [{1, 2}]}, seen()),
         _ = cycle(),
         ?assertEqual({5.0, [{1, 2}]}, seen())
     end || Options <- [#{}, #{machine => true}]]
end).

a_suspended_server_stays(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Pid = call(pid),
    Pid ! {add, 1},
    ok = sys:suspend(Pid),
    ok = ct_till:load(2),
    save(),
    ok = gen_server:cast(?TILL, {add, 1}),
    ?awaitMatch({_, [{'$gen_cast', _}]}, process_info(Pid, messages)),
    _ = quorate:checkpoint_now(tree, #{timeout => 500}),
    Caller = ct_trees:async(fun() -> call(euros) end),
    ok = sys:change_code(Pid, till, 1, []),
    ok = sys:resume(Pid),
    ?assertEqual(7.0, ct_trees:result(Caller)),
    ?assertEqual(Pid, call(pid)),
    _ = cycle(),
    ?assertEqual({7.0, [{1, 2}]}, seen())
end).

so_do_its_siblings(Config) -> on_node(Config, fun() ->
    ok = ct_till:load(1),
    Other = (ct_till:child({tree, other}))#{id := other},
    _ = ct_trees:create([ct_till:child(tree), Other], #{tree => true}),
    ok = call({add, 5}),
    {First, Second} = {call(pid), ct_trees:call(other, pid)},
    ok = sys:suspend(Second),
    ok = ct_till:load(2),
    ?assertEqual({error, timeout}, quorate:call({tree, till}, euros, #{timeout => 500})),
    ok = change_code(First, 1),
    ok = change_code(Second, 1),
    assert_converted_in_place(First)
end).

a_downgrade_refuses_calls(Config) -> on_node(Config, fun() ->
    Wrapper = create(#{}),
    ok = ct_till:load(2),
    Pid = call(pid),
    run_script([]),
    ok = ct_trees:follow_log(),
    ok = ct_till:load(1),
    ct_trees:await_log("refuses calls"), % although it is idle
    ?awaitMatch([_], not_converted()), % the log line comes first
    [#{advice := Advice}] = not_converted(),
    {'EXIT', {{not_carried, [#{reason := old_code, remedy := Remedy}]}, _}} = catch call({add, 1}),
    %% Older code seldom knows the newer state, and what its code_change returns is saved.
    ?assertEqual(nomatch, string:find([Advice, Remedy], "change_code")),
    ?assertExit({{not_carried, _}, _}, gen_server:call(Wrapper, {add, 1}, ?MS)),
    ?assertMatch({error, {not_carried, _}}, quorate:call({tree, []}, {add, 1}, #{save => false})),
    gen_server:cast(?TILL, {add, 1}),
    gen_server:cast(Wrapper, {add, 1}),
    ?assertEqual([old_code], hints()),
    ?assert(is_process_alive(Pid)),
    true = ct_trees:sleep(),
    ok = ct_till:load(2),
    ?assertEqual({5.0, [{1, 2}]}, seen()),
    Next = call(pid),
    ok = ct_till:load(1),
    ?assertExit(_, call(pid)),
    ok = change_code(?TILL, 2),
    ?assertEqual(Next, call(pid)),
    ?awaitMatch([], not_converted()),
    _ = cycle(),
    ?assertEqual({5.0, [{1, 2}, {2, 1}]}, seen())
end).

%% Not even if the newer code is back before the next save.
what_old_code_did_to_a_new_state_is_not_saved(Config) -> on_node(Config, fun() ->
    [begin
         _ = create(Tree, #{}, 2),
         Pid = call(pid),
         save(),
         ok = ct_till:load(1),
         Pid ! {add, 1},
         _ = sys:get_state(Pid),
         ?assertMatch({error, _}, quorate:call({tree, []}, euros, #{save => true, timeout => ?MS})),
         ok = ct_till:load(2),
         _ = quorate:retry_sandbox(tree),
         _ = quorate:checkpoint_now(tree),
         ?awaitMatch({ok, _}, quorate:await_sandbox(tree)),
         ct_trees:lose(),
         ?assertEqual({Tree, {5.0, []}}, {Tree, seen()})
     end || Tree <- [#{}, #{}]]
end).

an_appup_needs_a_new_vsn(Config) -> on_node(Config, fun() ->
    Without = #{declared => []},
    Advanced = [{code_change, up, [{till, []}]}],
    _ = create(#{}, Without),
    ok = ct_trees:follow_log(),
    ok = ct_till:load(1, Without#{edit => 1}),
    run_script([]),
    ?assertEqual([], not_converted()),
    ok = ct_till:load(2, Without),
    run_script(Advanced),
    ct_trees:await_log("Give the module a higher -vsn"),
    ?awaitMatch([_], not_converted()),
    ok = application:set_env(quorate, health_accepts, #{till => [code_change]}),
    ?assertEqual([], not_converted()),
    ok = application:unset_env(quorate, health_accepts),
    ok = ct_till:load(2, #{declared => ["-vsn(1000)."]}),
    run_script(Advanced),
    ?assertEqual({5.0, [{undefined, 2}]}, seen()),
    ?assertEqual([], not_converted())
end).

a_vsn_of_one_character(Config) -> on_node(Config, fun() ->
    _ = create(#{}, #{declared => ["-vsn(\"1\")."]}),
    ok = ct_till:load(2, #{declared => ["-vsn(\"2\")."]}),
    ?assertEqual({5.0, [{"1", 2}]}, seen())
end).

%% This is the order of a relup.
a_downgrade_may_convert_first(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    ok = ct_till:load(2),
    Pid = call(pid),
    ok = sys:suspend(Pid),
    ok = sys:change_code(Pid, till, {down, 1}, []),
    ok = ct_till:load(1),
    ok = sys:resume(Pid),
    ?assertEqual(Pid, call(pid)),
    _ = cycle(),
    ?assertEqual({5.0, [{1, 2}, {2, 1}]}, seen())
end).

%% Its save/1 would put the new version on the old state.
an_adapter_meets_only_its_own_state(Config) -> on_node(Config, fun() ->
    _ = create(#{children => #{till => ?MODULE}}),
    ok = ct_till:load(2, #{code_change => false}),
    _ = cycle(),
    ?assertEqual({5.0, [{1, 2}]}, seen())
end).

%% As Phoenix's code reloader does, this removes the module before it compiles it again.
a_reloader_restarts_nothing(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Pid = call(pid),
    Remove = fun() ->
        Pid ! {add, 1},
        _ = sys:get_state(Pid),
        _ = code:purge(till),
        true = code:delete(till),
        save()
    end,
    Remove(),
    ok = ct_till:load(1, #{edit => 1}),
    ?assertEqual(Pid, call(pid)),
    ?assertEqual([], hints()),
    Remove(),
    true = ct_trees:sleep(),
    ok = ct_till:load(1, #{edit => 2}),
    ?assertEqual({7.0, []}, seen())
end).

without_code_change_nothing_restarts(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Pid = call(pid),
    ok = ct_till:load(2, #{code_change => false}),
    ?assertEqual(Pid, call(pid)),
    ?assertEqual([], hints()),
    true = ct_trees:sleep(),
    ok = ct_till:load(3),
    ?assertMatch(#{conversions := [{2, 3}]}, call(history))
end).

restarts_take_turns(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Pid = call(pid),
    ok = ct_till:load(2),
    ok = sys:suspend(quorate_restore_throttle),
    Caller = ct_trees:async(fun() -> call(euros) end),
    try
        ?awaitMatch({_, [_ | _]}, process_info(whereis(quorate_restore_throttle), messages)),
        ?assert(is_process_alive(Pid))
    after
        sys:resume(quorate_restore_throttle)
    end,
    ?assertEqual(5.0, ct_trees:result(Caller))
end).

%% An upgrade begins with this walk through the supervision trees of all applications.
the_release_handler_walks_all_processes(Config) -> on_node(Config, fun() ->
    _ = create(#{}),
    Inner = #{id => inner, type => supervisor,
              start => {supervisor, start_link, [{via, quorate, inner}, ?MODULE,
                                                 [ct_plant:server(a, 0)]]}},
    Children = [quorate_singleton:child_spec(Inner),
                quorate_singleton:child_spec(Inner#{id := standby}),
                (quorate_supervisor:child_spec(#{name => rooms}))#{type => supervisor},
                quorate_registry:child_spec(#{name => names, keys => unique})],
    ok = application:load({application, shop, [{mod, {?MODULE, Children}}]}),
    ok = application:start(shop),
    true = register(release_handler, self()),
    try
        Found = [Name || {_, Name, _, _} <- release_handler_1:get_supervised_procs()],
        ?assertEqual([], [a, standby, rooms, quorate_agent] -- Found)
    after
        true = unregister(release_handler),
        ok = application:stop(shop),
        ok = application:unload(shop)
    end
end).

%% release_handler looks only below supervisors, and this child is a worker.
an_appup_converts_a_singleton(Config) -> on_node(Config, fun() ->
    ok = ct_till:load(1),
    Name = {via, quorate, till},
    Spec = quorate_singleton:child_spec(
             #{id => till, start => {gen_server, start_link, [Name, till, [], []]}}),
    ok = application:load({application, shop, [{mod, {?MODULE, [Spec]}}]}),
    ok = application:start(shop),
    true = register(release_handler, self()),
    try
        ok = gen_server:call(Name, {add, 5}),
        ok = ct_till:load(2),
        run_script([{suspend, [till]}, {code_change, up, [{till, []}]}, {resume, [till]}]),
        ?assertMatch(#{conversions := [_]}, gen_server:call(Name, history))
    after
        true = unregister(release_handler),
        ok = application:stop(shop),
        ok = application:unload(shop)
    end
end).

%% The adapter

converted_by() -> adapter.

save(State) -> {loaded(), State}.

restore({Vsn, State}, _) ->
    case loaded() of
        Vsn -> State;
        Other -> ct_till:code_change(Other, Vsn, State)
    end.

loaded() -> hd(proplists:get_value(vsn, apply(till, module_info, [attributes]))).

%% The application

start(_, Children) -> supervisor:start_link(?MODULE, Children).

stop(_) -> ok.

init(Children) -> {ok, {#{}, Children}}.

%% Internals

create(Tree) -> create(Tree, #{}).

create(Tree, Options) -> create(Tree, Options, 1).

create(Tree, Options, Vsn) ->
    ok = ct_trees:remove(),
    ok = ct_till:load(Vsn, Options),
    Wrapper = ct_trees:create(ct_till:child(tree), #{tree => Tree}),
    ok = call({add, 5}),
    Wrapper.

call(Request) -> gen_server:call(?TILL, Request, ?MS).

seen() -> {call(euros), map_get(conversions, call(history))}.

data({open, Data}) -> Data;
data(State) -> State.

hints() ->
    save(),
    [Reason || #{reason := Reason} <- ct_trees:losses(),
               Reason =:= new_code orelse Reason =:= old_code].

%% The instructions of an appup, after its modules have been loaded.
run_script(Script) ->
    {ok, _} = release_handler_1:eval_script(Script, [], [], [], []),
    ok = quorate_tree_runtime:await_trace(self()),
    sys:get_state(quorate_tree_code_changes).

not_converted() ->
    [Note || #{name := trees_not_converted} = Note
                 <- map_get(notes, quorate:perform_health_check())].

change_code(Server, Old) ->
    ok = sys:suspend(Server),
    ok = sys:change_code(Server, till, Old, []),
    sys:resume(Server).

assert_converted_in_place(Pid) ->
    ?assertEqual({5.0, [{1, 2}]}, seen()),
    ?assertEqual(Pid, call(pid)),
    ?assertEqual([], hints()),
    _ = cycle(),
    ?assertEqual({5.0, [{1, 2}]}, seen()).
