%% SPDX-License-Identifier: Apache-2.0
%% What is carried of an unchanged tree, and what is named instead, on each release of OTP.
-module(tree_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [unsaved/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, states/1, save/0, pid/1,
                   cycle/0, lose/0, kill/1, problems/0, aside/0, info/1]).

suite() -> [{timetrap, {seconds, 60}}].

all() -> [{group, otp25}, {group, otp26}, {group, otp27}, {group, otp28}, {group, otp29}].

groups() ->
    Cases = [a_single_server, dynamic_children, many_dynamic_children, children_of_init_start_once,
             nested_supervisors, a_start_that_needs_a_sibling, stopped_children_stay_stopped,
             tables, a_table_of_the_start_function, handles_of_the_tree_are_translated,
             other_handles_are_named, other_processes_are_named, the_last_good_state_returns,
             fresh_keep_and_adapters, state_machines, a_restarted_child_gets_its_state,
             restarts_that_fail_at_first, a_crash_discards_nothing, an_idle_tree_is_left_alone,
             durable_timers, changed_internals_fail_the_start],
    [{Release, [], Cases} || Release <- [otp25, otp26, otp27, otp28, otp29]].

init_per_suite(Config) -> [{context, quorate_ct:start(?MODULE)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_group(Group, Config) -> ct_trees:start_node(?MODULE, Group, Config).

end_per_group(_, Config) -> quorate_ct:kill_node(?config(context, Config), ?config(node, Config)).

%% Children

a_single_server(Config) -> on_node(Config, fun() ->
    Pid = create({ct_plant, start_link, [0]}),
    ok = gen_server:cast(Pid, fun(N) -> put(key, value), N + 10 end),
    ?assertEqual({ok, 11}, quorate:call(tree, add)),
    save(),
    ?assertEqual(22, sys:replace_state(Pid, fun(N) -> 2 * N end)),
    save(),
    lose(),
    ?assertEqual({ok, 23}, quorate:call(tree, add, #{save => true})),
    lose(),
    ?assertEqual({23, value},
                 gen_server:call(quorate:via(tree), {ask, fun(N) -> {N, get(key)} end})),
    ?assertEqual({error, {badarg, {tree, replicate_state}}},
                 call([], {ask, fun quorate:replicate_state/1}))
end).

dynamic_children(Config) -> on_node(Config, fun() ->
    [begin
         Root = create([dynamic(pool, Restart)]),
         [{ok, First}, {ok, Gone}, {ok, _}] =
             [supervisor:start_child(pool, Args)
              || Args <- [[10], [20], [{global, {user, 7}}, 30]]],
         {ok, _} = supervisor:start_child(Root, (server(late, 40))#{restart => Restart}),
         ?assertEqual([11, 31, 41], [gen_server:call(First, add), call({global, {user, 7}}, add),
                                     call(late, add)]),
         save(),
         ok = supervisor:terminate_child(pool, Gone),
         [cycle() || _ <- [1, 2]],
         ?assertEqual({[11, 31], 11, 31, 41},
                      {states(pool), state([pool, 1]), state({user, 7}), state(late)}),
         ?assertEqual({[], []}, {problems(), aside()})
     end || Restart <- [temporary, permanent]]
end).

many_dynamic_children(Config) -> on_node(Config, fun() ->
    create([dynamic(pool, temporary)]),
    [gen_server:call(element(2, supervisor:start_child(pool, [0])), fun(_) -> N end)
     || N <- lists:seq(1, 1000)],
    cycle(),
    ?assertEqual(lists:seq(1, 1000), states(pool))
end).

children_of_init_start_once(Config) -> on_node(Config, fun() ->
    [begin
         Start = fun() -> [element(2, supervisor:start_child(pool, Args)) || Args <- Children] end,
         create([dynamic(pool, temporary), server(manager, How(Start))]),
         [gen_server:call(Pid, fun(_) -> N end) || {N, Pid} <- lists:enumerate(state(manager))],
         [cycle() || _ <- [1, 2]],
         ?assertEqual({[1, 2], [1, 2]},
                      {states(pool), [gen_server:call(Pid, get) || Pid <- state(manager)]})
     end || Children <- [[[0], [0]], [[one, 0], [two, 0]]],
            How <- [fun(Fun) -> Fun end, fun(Fun) -> {continue, Fun} end]],
    create([server(owner, fun() -> ct_plant:start_link(helper, erlang:unique_integer()),
                                   ct_plant:start_link(erlang:unique_integer()) end)]),
    [gen_server:call(Server, fun(_) -> kept end) || Server <- [helper, element(2, state(owner))]],
    cycle(),
    ?assertEqual({kept, kept}, {state(helper), gen_server:call(element(2, state(owner)), get)})
end).

%% The caller may reach the inner supervisor before its hook does.
nested_supervisors(Config) -> on_node(Config, fun() ->
    [begin
         Root = create([]),
         Inner =
             ct_plant:tree([#{id => c, start => {ct_plant, start_link, []}, restart => Restart}],
                           #{strategy => simple_one_for_one}),
         [begin
              {ok, Outer} = supervisor:start_child(
                              Root,
                              #{id => N, start => ct_plant:tree([#{id => in, start => Inner}])}),
              [{_, Sup, _, _}] = supervisor:which_children(Outer),
              gen_server:call(element(2, supervisor:start_child(Sup, [N])), add)
          end || N <- lists:seq(1, 20)],
         Named = [N || {[N, in, 1], unknown_start, []} <- problems()],
         ?assert(Named =:= [] orelse Restart =:= temporary),
         lose(),
         [?assertEqual(N + 1, state([N, in, 1])) || N <- lists:seq(1, 20) -- Named]
     end || Restart <- [permanent, temporary]]
end).

a_start_that_needs_a_sibling(Config) -> on_node(Config, fun() ->
    create([named(settings, 0), dynamic(pool, permanent), dynamic(other, permanent)]),
    1 = call(settings, add),
    Init = fun() -> 1 = gen_server:call(settings, get), supervisor:start_child(other, [5]), 0 end,
    {ok, First} = supervisor:start_child(pool, [first, Init]),
    {ok, _} = supervisor:start_child(pool, [second, {peer, First}]),
    6 = call([other, 1], add),
    cycle(),
    ?assertEqual({{peer, pid(first)}, [6]}, {state(second), states(other)})
end).

stopped_children_stay_stopped(Config) -> on_node(Config, fun() ->
    Root = create([server(Id, 0) || Id <- [stopped, deleted, door]]),
    {ok, 1} = saved(stopped, add),
    [ok = supervisor:terminate_child(Root, Id) || Id <- [stopped, deleted, door]],
    [ok = supervisor:delete_child(Root, Id) || Id <- [deleted, door]],
    {ok, _} = supervisor:start_child(Root, ct_door:child([])),
    [cycle() || _ <- [1, 2]],
    ?assertMatch([{door, _, _, _}, {stopped, undefined, _, _}],
                 lists:sort(supervisor:which_children(quorate:via(tree)))),
    {ok, _} = supervisor:restart_child(quorate:via(tree), stopped),
    ?assertEqual({0, {shut, 0}, []}, {state(stopped), state(door), aside()})
end).

%% Tables and handles

tables(Config) -> on_node(Config, fun() ->
    create([server(a, fun() -> [ets:new(t, [private]), ets:new(t, [bag]),
                                ets:new(shared, [named_table, public])] end)]),
    ok = call(a, fun(Tables) ->
        All = [ets:new(later, [ordered_set]), ets:rename(ets:new(x, [named_table]), y) | Tables],
        [ets:insert(Table, {N, self()}) || {N, Table} <- lists:enumerate(All)],
        All
    end),
    save(),
    ets:insert(shared, {from, outside}),
    save(),
    [begin
         Event(),
         Pid = pid(a),
         ?assertEqual([[{N, Pid}] || N <- [1, 2, 3, 4]] ++ [[{5, Pid}, {from, outside}]],
                      call(a, {ask, fun(All) -> [lists:sort(ets:tab2list(T)) || T <- All] end}))
     end || Event <- [fun ct_trees:lose/0, fun() -> kill(pid(a)) end, fun ct_trees:cycle/0]],
    %% A debugger clears all trace patterns.
    erlang:trace_pattern({ets, '_', '_'}, false, [meta, call_count]),
    {ok, ok} = saved(a, fun(_) -> ets:insert(ets:new(untraced, [named_table]), {1}) end),
    lose(),
    ?assertEqual([{1}], ets:tab2list(untraced))
end).

a_table_of_the_start_function(Config) -> on_node(Config, fun() ->
    create({?MODULE, start_with_table, []}),
    {ok, true} = ct_trees:run(fun() -> ets:insert(outer, {1}) end, #{save => true}),
    {error, _} = ct_trees:run(fun() -> ets:insert(outer, {2}), exit(bug) end, #{save => true}),
    cycle(),
    ?assertEqual([{1}], ets:tab2list(outer))
end).

start_with_table() ->
    ets:new(outer, [named_table, public]),
    supervisor:start_link(ct_plant, {children, #{}, []}).

handles_of_the_tree_are_translated(Config) -> on_node(Config, fun() ->
    Tick = fun() -> erlang:send_after(600000, self(), tick) end,
    create([named(b, 0), server(a, fun() -> #{timer => Tick(), port => open_port()} end)]),
    ok = call(a, fun(State) -> monitor(process, whereis(b)),
                               State#{timer := Tick(), peer => whereis(b)} end),
    cycle(),
    #{timer := Timer, port := Port, peer := Peer} = state(a),
    ?assert(is_integer(erlang:read_timer(Timer))),
    ?assertEqual({{connected, pid(a)}, whereis(b)}, {erlang:port_info(Port, connected), Peer}),
    kill(Peer),
    ?awaitMatch({got, {'DOWN', _, process, Peer, killed}}, state(a))
end).

open_port() -> open_port({spawn_driver, "ram_file_drv"}, []).

other_handles_are_named(Config) -> on_node(Config, fun() ->
    Self = self(),
    Outside = spawn(timer, sleep, [60000]),
    [begin
         create([server(a, 0)]),
         {error, {not_carried, Problems}} = saved(a, fun(_) -> #{field => Make()} end),
         ?assertMatch([#{path := [a], module := ct_plant, field := Field,
                         remedy := <<_, _/binary>>}],
                      [Each || #{reason := Why} = Each <- Problems, Why =:= Reason])
     end || {Reason, Field, Make} <-
                [{link, [], fun() -> link(Outside) end},
                 {atomics, [state, field], fun() -> atomics:new(1, []) end},
                 {atomics, [state, field, 2], fun() -> {id, atomics:new(1, [])} end},
                 {closure, [state, field], fun() -> fun() -> Self end end},
                 {table, [dictionary, key], fun() -> put(key, ets:whereis(ac_tab)) end},
                 {table, [table, t, 2],
                  fun() -> ets:insert(ets:new(t, []), {1, ets:whereis(ac_tab)}) end}]]
end).

other_processes_are_named(Config) -> on_node(Config, fun() ->
    Loop = fun() -> {ok, spawn_link(timer, sleep, [infinity])} end,
    create([#{id => loop, start => {erlang, apply, [Loop, []]}}, dynamic(pool, temporary),
            #{id => events, start => {gen_event, start_link, [{local, events}]}},
            server(atomics, fun() -> atomics:new(1, []) end), server(a, 0), server(b, 0)]),
    {ok, _} = supervisor:start_child(pool, [{owner, ets:whereis(ac_tab)}]),
    ok = unsaved(a, fun(_) -> {ok, _} = ct_plant:start_link(late, 0), 1 end),
    ok = gen_event:add_handler(events, ct_plant, 0),
    ?assertEqual([{[a], link, []}, {[a, 1], unknown_start, []}, {[atomics], atomics, [state]},
                  {[events], handlers, []}, {[loop], unreadable, []},
                  {[pool, 1], table, [start_arguments]}, {[pool, 1], table, [state, 2]}],
                 problems()),
    ?assertEqual({ok, 1}, saved(b, add)),
    ?assertMatch({error, {not_carried, [#{path := [a, 1]}]}},
                 saved(b, fun(_) -> gen_server:call(late, add) end))
end).

the_last_good_state_returns(Config) -> on_node(Config, fun() ->
    Root = create([server(a, 0), server(b, 0)]),
    {ok, 1} = saved(a, add),
    ok = unsaved(a, fun(_) -> #{<<"secret">> => #{lock => ets:whereis(ac_tab)}} end),
    1 = unsaved(b, add),
    ok = quorate:sleep(tree),
    ?awaitMatch([_], quorate_server_findings:list(tree)),
    ?assertMatch([{_, <<"child a (ct_plant), field state._.lock: it has a table ",
                        _/binary>>}],
                 quorate_server_findings:list(tree)),
    ?assertMatch({1, {ok, #{pid := Root}}}, {state(b), quorate:sandbox(tree)}),
    lose(),
    ?assertEqual({1, 1, [{[a], not_carried}], []}, {state(a), state(b), aside(), problems()}),
    {ok, Stored, _} = quorate:recover_state(tree),
    ?assertMatch({ok, [_, _, #{status := not_carried, state := #{<<"secret">> := _}}]},
                 quorate_tree:decode(Stored)),
    ?assertMatch({[], [_]}, findings()),
    ?assertEqual([{error, no_child}, ok], [quorate_tree:discard(tree, Child) || Child <- [b, a]]),
    lose(),
    ?assertEqual({1, [], {[], []}}, {state(a), aside(), findings()})
end).

findings() -> {quorate_server_findings:list(tree), quorate_server_findings:list(set_aside)}.

%% The options apply without a restart, which would lose what they are meant to keep.
fresh_keep_and_adapters(Config) -> on_node(Config, fun() ->
    create([server(Id, 0) || Id <- [cache, ids, alarm]]),
    Ref = ets:whereis(ac_tab),
    [ok = unsaved(Id, fun(_) -> Ref end) || Id <- [cache, ids]],
    ok = call(alarm, fun(_) -> erlang:send_after(600000, self(), ring) end),
    ?assertMatch([_, _], problems()),
    Rules = #{cache => fresh, ids => keep, alarm => ?MODULE},
    ok = quorate:change_sandbox(tree, #{tree => #{children => Rules}}),
    ?awaitMatch([], problems()),
    cycle(),
    ?assertEqual({0, Ref}, {state(cache), state(ids)}),
    ?assert(erlang:read_timer(state(alarm)) > 500000),
    ?assertMatch({error, {not_carried, [#{reason := adapter_failed}]}},
                 saved(alarm, fun(_) -> x end))
end).

save(Timer) -> erlang:read_timer(Timer).

restore(Ms, 0) -> erlang:send_after(Ms, self(), ring).

state_machines(Config) -> on_node(Config, fun() ->
    create([ct_door:child([])]),
    ok = call(door, {open, 600000}),
    [cycle() || _ <- [1, 2]],
    ?assertEqual({open, 1}, state(door)),
    {ok, ok} = saved(door, {open, 200}),
    lose(),
    ?awaitMatch({shut, 1}, state(door)),
    [_, #{pid := Door}] = info(children),
    ok = gen_statem:cast(Door, when_open),
    ?assertEqual([{[door], postponed, []}], problems()),
    create([ct_door:child([{state_timeout, 600000, idle}])]),
    ok = call(door, {open, 600000}),
    ?assertEqual([], problems())
end).

%% Restarts

a_restarted_child_gets_its_state(Config) -> on_node(Config, fun() ->
    [begin
         create(ct_plant:tree([server(a, 0), server(b, 0), dynamic(pool, temporary)],
                              #{strategy => Strategy}), #{tree => #{on_restart => Rule}}),
         {ok, _} = supervisor:start_child(pool, [7]),
         [begin {ok, _} = saved(a, add), call(b, add), kill(pid(a)), state(a) end
          || _ <- lists:seq(1, 20)],
         ?assertEqual(Expected, {state(a), state(b), states(pool)}),
         ?assertMatch([_, #{path := [a], restarts := 20} | _], info(children))
     end || {Strategy, Rule, Expected} <- [{one_for_one, restore, {20, 20, [7]}},
                                           {one_for_all, restore, {20, 20, [7]}},
                                           {one_for_one, fresh, {0, 20, [7]}}]]
end).

restarts_that_fail_at_first(Config) -> on_node(Config, fun() ->
    ets:new(tries, [named_table, public]),
    Init = fun(Key) ->
        fun() -> false = lists:member(ets:update_counter(tries, Key, 1, {Key, 0}), [2, 3]), 0 end
    end,
    create([dynamic(pool, permanent), server(static, Init(static))]),
    [{ok, _} = supervisor:start_child(pool, [Init(N)]) || N <- [1, 2]],
    Children = [[pool, 1], [pool, 2], static],
    [{ok, ok} = saved(Child, fun(_) -> Child end) || Child <- Children],
    [exit(Pid, kill) || Pid <- [pid(Child) || Child <- Children]],
    ?awaitMatch([_, _, _], ets:match(tries, {'_', 4})),
    ?assertEqual(Children, [state(Child) || Child <- Children])
end).

a_crash_discards_nothing(Config) -> on_node(Config, fun() ->
    create([dynamic(pool, temporary), (server(static, 0))#{restart => temporary}]),
    [{ok, _} = supervisor:start_child(pool, [Name, 0]) || Name <- [crashes, finishes]],
    [{ok, 1} = saved(Child, add) || Child <- [crashes, finishes, static]],
    ?assertEqual({ok, ok}, saved(finishes, {stop, normal})),
    [kill(pid(Child)) || Child <- [crashes, static]],
    save(),
    ?assertEqual([{[pool, 1], crashed}, {[static], absent}], aside()),
    cycle(),
    ?assertEqual({[{[pool, 1], crashed}], 1, []}, {aside(), state(static), states(pool)})
end).

%% With other features

%% Reading a state restarts the server's timeout.
an_idle_tree_is_left_alone(Config) -> on_node(Config, fun() ->
    create([named(a, 0)], #{checkpoint => #{interval => 20}}),
    {ok, Sandbox, _} = quorate_node_table:sandbox(tree),
    ?awaitMatch(true, lists:member(Sandbox, quorate_idle_monitor:saved())),
    ok = gen_server:call(a, {idle, 200}),
    ?awaitMatch({ok, [#{state := {got, timeout}}]},
                quorate_tree:decode(element(2, quorate:recover_state(tree)))),
    ok = quorate:change_sandbox(tree, #{sleep_after => 100}),
    ct_releases:await_status(tree, sleeping)
end).

durable_timers(Config) -> on_node(Config, fun() ->
    create({ct_plant, start_link, [0]}, #{timers => true, history => true}),
    {error, _} = ct_trees:run(fun() -> exit(bug) end, #{save => true}),
    {ok, ok} = saved([], fun(_) -> quorate:set_timer(key, {in, 50}, ring) end),
    ?awaitMatch({ok, []}, quorate:timers(tree)),
    lose(),
    ?assertEqual({got, {quorate_timer, key, ring}}, state([]))
end).

%% With short stack traces, a process can't tell its behaviour.
changed_internals_fail_the_start(Config) -> on_node(Config, fun() ->
    persistent_term:erase(quorate_tree_otp),
    Depth = erlang:system_flag(backtrace_depth, 1),
    Result = quorate_tree:check(ct_plant:tree([]), true, fun(_) -> ok end),
    erlang:system_flag(backtrace_depth, Depth),
    ?assertMatch({error, {start_failed, {unsupported_otp, <<"`tree: true` relies", _/binary>>}}},
                 Result)
end).
