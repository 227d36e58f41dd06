%% SPDX-License-Identifier: Apache-2.0
%% The names of a tree, from outside of it, on one node.
-module(tree_names_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2, async/1, result/1, barrier/0, reached/0]).

-include("../ct_trees.hrl").

-define(ROOT, {via, quorate_tree, tree}).

cases() ->
    [names_reach_their_processes, absent_names, a_pid_lasts_as_long_as_its_tree,
     a_restarted_child_has_its_state, messages_keep_their_order, a_slow_call_delays_nobody,
     calls_are_saved, a_stop_is_saved, a_rollback_undoes_a_stop, failures_exit_the_caller,
     a_call_stops_the_root, the_function_of_save_calls_hangs,
     a_restarted_root_acknowledges_no_lost_change, casts_by_id, nothing_remains].

names_reach_their_processes(Config) -> on_node(Config, fun() ->
    create(#{}),
    ?assertEqual(1, call(a, add)),
    ?assertEqual(self(), call(a, caller)),
    ?assertEqual(ct_trees:pid(b), call(a, {ask, fun(_) -> where(b) end})),
    true = ct_trees:sleep(),
    ok = gen_server:cast(name(a), fun(N) -> N * 10 end),
    ?assertEqual(10, sys:get_state(name(a))),
    _ = quorate_tree:send({"tree", b}, hello),
    ?assertEqual({got, hello}, call(b, get)),
    Old = ct_trees:pid(b),
    ok = gen_server:stop(name(b)),
    ?assertNotEqual(Old, call(b, {ask, fun(_) -> self() end}))
end).

absent_names(Config) -> on_node(Config, fun() ->
    Start = fun(Key) -> gen_server:start(name(Key), ct_plant, 0, []) end,
    IsAbsent = fun(Key) ->
        ?assertEqual(undefined, where(Key)),
        ?assertExit({noproc, _}, call(Key, get)),
        ?assertExit({noproc, _}, gen_server:call(name(Key), get, infinity)),
        ?assertExit({noproc, _}, gen_statem:call(name(Key), get, 30000)),
        ?assertExit({badarg, _}, quorate_tree:send({tree, Key}, hello)),
        {error, {{outside_its_tree, _, Remedy}, _}} = Start(Key),
        ?assertNotEqual(nomatch, string:find(Remedy, "ensure_sandbox"))
    end,
    IsAbsent(a),
    create(#{}),
    IsAbsent(c),
    ?assertEqual({error, {already_started, where(a)}}, Start(a)),
    ok = quorate:stop_sandbox(tree),
    IsAbsent(a),
    [?assertEqual(undefined, quorate_tree:whereis_name(Id))
     || Id <- [<<>>, binary:copy(<<"x">>, 5000), <<255, 0>>]]
end).

a_pid_lasts_as_long_as_its_tree(Config) -> on_node(Config, fun() ->
    create(#{save_calls => true}),
    Pid = where(a),
    Ref = monitor(process, Pid),
    Events = [fun ct_trees:sleep/0, fun ct_trees:lose/0,
              fun() -> ct_trees:kill(ct_trees:pid(a)) end],
    ?assertEqual([1, 2, 3],
                 [begin Event(), gen_server:call(Pid, add, 30000) end || Event <- Events]),
    true = ct_trees:sleep(),
    ok = ct_trees:remove(),
    receive {'DOWN', Ref, process, Pid, _} -> ok end
end).

a_restarted_child_has_its_state(Config) -> on_node(Config, fun() ->
    create(#{}),
    {ok, 1} = ct_trees:saved(a, add),
    [begin
         ok = ct_trees:kill(ct_trees:pid(a)),
         ?assertEqual(1, Read())
     end || _ <- lists:seq(1, 30),
            Read <- [fun() -> call(a, get) end, fun() -> gen_server:call(where(a), get) end]]
end).

%% Once a call of a group has ended, the next saved call waits for that group's write. Its sender's
%% casts must not pass it, but the read of another caller may.
messages_keep_their_order(Config) -> on_node(Config, fun() ->
    create(#{save_calls => {?MODULE, is_write}}),
    Pid = where(a),
    Note = fun(N) -> fun(Notes) -> Notes ++ [N] end end,
    Wait = barrier(),
    Slow = async(fun() -> call(b, fun(_) -> Wait() end) end),
    Blocked = reached(),
    _ = gen_server:send_request(name(a), fun(_) -> [1] end),
    ?assertEqual([1], call(a, get)),
    _ = gen_server:send_request(name(a), Note(2)),
    ok = gen_server:cast(name(a), Note(3)),
    ?assertEqual([1], result(async(fun() -> call(a, get) end))),
    ok = gen_server:cast(Pid, Note(4)),
    ok = gen_server:cast(name(a), Note(5)),
    Blocked ! go,
    ?assertEqual([1, 2, 3, 4, 5], call(a, get)),
    ok = result(Slow)
end).

a_slow_call_delays_nobody(Config) -> on_node(Config, fun() ->
    create(#{save_calls => {?MODULE, is_write}}),
    Self = self(),
    Slow = async(fun() -> call(a, {defer, fun(From) -> Self ! {reached, From} end}) end),
    From = reached(),
    ok = gen_server:cast(name(a), fun(N) -> N + 1 end),
    ?assertEqual(1, call(a, get)),
    {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
    ?awaitMatch(true, quorate_callers:are_waiting([Wrapper])),
    ok = gen_server:reply(From, late),
    ?assertEqual(late, result(Slow)),
    ?awaitMatch(false, quorate_callers:are_waiting([Wrapper]))
end).

the_function_of_save_calls_hangs(Config) -> on_node(Config, fun() ->
    create(#{save_calls => {?MODULE, hangs_on_add}}),
    ct_trees:follow_log(),
    ?assertEqual(1, call(a, add)),
    ct_trees:await_log("of save_calls has not returned"),
    ct_trees:lose(),
    ?assertEqual(1, call(a, get))
end).

calls_are_saved(Config) -> on_node(Config, fun() ->
    create(#{}),
    After = fun(Request) -> call(a, Request), ct_trees:lose(), {call(a, get), call(b, get)} end,
    ?assertEqual({1, 0}, After(add)),
    ok = quorate:change_sandbox(tree, #{tree => #{save_calls => fun ?MODULE:is_write/1}}),
    ct_trees:lose(),
    ?assertEqual({2, 0}, After(add)),
    ?assertEqual({2, 0}, After({ask, fun(_) -> call(b, get) end})),
    Relay = where(b),
    ?assertEqual({2, 2}, After(fun(_) -> call(b, add), gen_server:call(Relay, add) end)),
    ?assertEqual({error, {badarg, {tree, save_calls}}},
                 quorate:change_sandbox(tree, #{tree => #{save_calls => fun(_) -> true end}}))
end).

a_stop_is_saved(Config) -> on_node(Config, fun() ->
    #{start := {_, _, [_ | Args]}} = ct_plant:dynamic(pool, transient),
    ct_trees:create({supervisor, start_link, [?ROOT | Args]}, #{tree => #{save_calls => true}}),
    [begin
         {ok, _} = supervisor:start_child(?ROOT, [name(a), 0]),
         ?assertEqual(1, call(a, add)),
         ok = Stop(where(a)),
         ct_trees:lose(),
         ?assertEqual(undefined, where(a))
     end || Stop <- [fun gen_server:stop/1, fun(Pid) -> supervisor:terminate_child(?ROOT, Pid) end]]
end).

%% The relay learns of the exit only after the rollback.
a_rollback_undoes_a_stop(Config) -> on_node(Config, fun() ->
    ct_trees:create([(ct_plant:named(name(Key), 0))#{id := Key, restart => transient}
                     || Key <- [a, b]], #{tree => #{save_calls => true}}),
    {Relay, Child} = {where(a), ct_trees:pid(a)},
    ?assertEqual(1, call(a, add)),
    Wait = barrier(),
    ok = gen_server:cast(Child, fun(N) -> Wait(), N end),
    Child = reached(),
    Stop = async(fun() -> catch gen_server:stop(Relay) end),
    ?awaitMatch([_], [Each || {system, _, {terminate, _}} = Each
                                  <- element(2, process_info(Child, messages))]),
    true = erlang:suspend_process(Relay),
    Child ! go,
    ?awaitMatch(false, is_process_alive(Child)),
    ?assertExit({boom, _}, call(b, fun(_) -> exit(boom) end)),
    ?awaitMatch({ok, #{rollbacks := 1}}, quorate_tree:info(tree)),
    true = erlang:resume_process(Relay),
    ?assertMatch({'EXIT', {rolled_back, _}}, result(Stop))
end).

failures_exit_the_caller(Config) -> on_node(Config, fun() ->
    create(#{save_calls => true}),
    Pid = where(a),
    Wait = barrier(),
    Other = async(fun() -> ?assertExit({rolled_back, _}, call(b, fun(_) -> Wait() end)) end),
    _ = reached(),
    ?assertExit({boom, _}, call(a, fun(_) -> exit(boom) end)),
    ok = result(Other),
    ?assertExit({{not_carried, [_]}, _}, call(a, fun(_) -> atomics:new(1, []) end)),
    ?assertExit({{not_saved, _}, _}, call(a, fun(_) -> <<0:(65 bsl 23)>> end)),
    ?assertEqual(ok, gen_server:call(Pid, fun(_) -> 0 end, 30000))
end).

a_call_stops_the_root(Config) -> on_node(Config, fun() ->
    [begin
         create_root(transient, Save),
         Ref = monitor(process, quorate_tree:whereis_name(tree)),
         ?assertEqual(ok, Stop()),
         ?assertEqual(undefined, quorate_tree:whereis_name(tree)),
         ?assertEqual(normal, receive {'DOWN', Ref, _, _, Reason} -> Reason end)
     end || Save <- [true, false],
            Stop <- [fun() -> gen_server:call(?ROOT, {stop, normal}, 30000) end,
                     fun() -> gen_server:stop(?ROOT) end]]
end).

a_restarted_root_acknowledges_no_lost_change(Config) -> on_node(Config, fun() ->
    create_root(permanent, true),
    ?assertEqual(ok, gen_server:call(?ROOT, {stop, normal}, 30000)),
    [begin
         Wait = barrier(),
         Add = gen_server:send_request(?ROOT, fun(N) -> Wait(), N + 1 end),
         Root = reached(),
         _ = Stop(),
         ?awaitMatch({_, [_ | _]}, process_info(Root, messages)),
         Root ! go,
         ?assertMatch({error, {rolled_back, _}}, gen_server:receive_response(Add, 30000)),
         ?assertEqual(0, gen_server:call(?ROOT, get, 30000))
     end || Stop <- [fun() -> gen_server:send_request(?ROOT, {stop, normal}) end,
                     fun() -> gen_server:cast(?ROOT, fun(_) -> exit(normal) end) end]]
end).

casts_by_id(Config) -> on_node(Config, fun() ->
    Add = fun(N) -> N + 1 end,
    ?assertEqual({error, not_found}, quorate:cast({tree, a}, Add)),
    create(#{}),
    true = ct_trees:sleep(),
    ?assertEqual(ok, quorate:cast({tree, a}, Add)),
    ?assertEqual(1, ct_trees:state(a)),
    ?assertEqual(ok, call(a, {ask, fun(_) -> quorate:cast({tree, [b]}, Add) end})),
    ?awaitMatch(1, ct_trees:state(b)),
    ?assertEqual({error, no_child}, quorate:cast({tree, c}, Add)),
    ?assertEqual({error, {badarg, id}}, quorate:cast({1.5, a}, Add)),
    ok = ct_trees:remove(),
    {ok, _} = quorate:create_sandbox(tree, ct_counter:spec(), #{timeout => 30000}),
    ?assertEqual({error, {badarg, not_a_tree}}, quorate:cast(tree, Add))
end).

nothing_remains(Config) -> on_node(Config, fun() ->
    create(#{}),
    [result(async(fun() -> {where(a), call(b, add), where(N)} end)) || N <- lists:seq(1, 50)],
    Pids = [Pid || {_, Pid, _} <- ets:tab2list(quorate_tree_name_table)],
    ?assert(length(Pids) > 50),
    ok = ct_trees:remove(),
    ?awaitMatch([], lists:filter(fun erlang:is_process_alive/1, Pids)),
    ?awaitMatch([], ets:tab2list(quorate_tree_name_table) ++ ets:tab2list(quorate_route_calls))
end).

%% Helpers

%% A request without a clause is saved.
is_write(get) -> false;
is_write({ask, _}) -> false;
is_write(add) -> true.

hangs_on_add(add) -> timer:sleep(infinity);
hangs_on_add(_) -> false.

name(Key) -> {via, quorate_tree, {tree, Key}}.

where(Key) -> quorate_tree:whereis_name({tree, Key}).

call(Key, Request) -> gen_server:call(name(Key), Request, 30000).

create(Options) ->
    ct_trees:create([(ct_plant:named(name(Key), 0))#{id := Key} || Key <- [a, b]],
                    #{tree => Options}).

create_root(Restart, Save) ->
    ct_trees:create((ct_plant:named(?ROOT, 0))#{restart => Restart},
                    #{tree => #{save_calls => Save}}).
