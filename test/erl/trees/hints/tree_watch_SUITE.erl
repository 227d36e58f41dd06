%% SPDX-License-Identifier: Apache-2.0
%% The hints that the trace of a watched start gives. Each has a case that fires it and cures it
%% with the advised line, and one with harmless code that resembles it.
-module(tree_watch_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [named/2, server/2]).
-import(ct_trees, [cycle/0]).
-import(ct_watched, [start/1, start/2, run/1, reasons/0, says/2, announce/0, once/1]).

-include("../ct_trees.hrl").

-define(REGISTRY, 'Elixir.Registry').
-define(ALIAS, 'Elixir.Quorate.Tree.Registry').
-define(SCHEMA, 'Elixir.Ecto.Repo.Schema').
%% tree_risks_SUITE tests these.
-define(RISKS, [unsaved_cast, missed_broadcast, interrupted_work, local_storage, called_by_pid]).
%% Stand-ins, since Debian lacks these libraries.
-define(LIBRARIES, [{?SCHEMA, "insert(_, _, Row, _) -> {ok, Row}."},
                    {'Elixir.Ecto.Query.Planner', "cache(Table, Row) -> {ets:insert(Table, Row)}."},
                    {'Elixir.Ecto.Repo.Queryable', "all(Pool, _, _) -> {Pool ! checkout}."},
                    {telemetry, "execute(_, _, Handler) -> {Handler()}."}]).

cases() -> hints() ++ [beside_a_debugger, check_gives_the_same_advice, check_knows_better].

hints() ->
    [effects_of_init, parts_of_a_start, a_state_machine, an_overtaken_event,
     a_message_with_a_pid, harmless_starts,
     where_the_guard_is_false, a_restore_is_judged, a_later_child, pids_handed_out, harmless_pids,
     outside_tables, local_registries, effects_of_terminate, pg_monitors].

on_node(Config, Fun) ->
    Node = ?config(node, Config),
    ct_elixir:load(Config),
    [ct_trees:load_beam(Node, ct_watched:compile(Module, Function))
     || {Module, Function} <- ?LIBRARIES,
        not quorate_ct:call(Node, erlang, module_loaded, [Module])],
    ct_trees:on_node(Config, fun() ->
        lobby = ct_watched:lobby(),
        Accepted = maps:from_keys([ct_watched, ct_watched_machine, ct_plant], ?RISKS),
        ok = application:set_env(quorate, tree_accepts, Accepted),
        Fun()
    end).

%% Also after a restore.
is_silent() ->
    ?assertEqual([], ct_watched:advice()),
    cycle(),
    ?assertEqual([], ct_watched:advice()).

init(Fun) -> fun() -> _ = Fun(), 0 end.

after_start(Fun) ->
    init(fun() -> quorate_tree:after_start({started, fun(State) -> Fun(), State end}) end).

effects_of_init(Config) -> on_node(Config, fun() ->
    ok = ?REGISTRY:put_meta(topics, pubsub, phoenix),
    {ok, _} = gen_event:start_link({local, news}),
    Effects = [{"casts to lobby", fun ct_watched:announce/0},
               {"sends a message to news", fun() -> gen_event:notify(news, opened) end},
               {"sends a message to lobby", fun() -> lobby ! opened end},
               {"broadcasts through topics", fun dispatch/0},
               {"file:write_file/2", fun() -> file:write_file("/dev/null", "opened") end},
               {"database (Repo.insert)", fun() -> ?SCHEMA:insert(repo, name, row, []) end}],
    [begin
         start(init(Effect)),
         says(start_effect, ["ct_watched", Seen, "in init", "restoring()", "tree_accepts"]),
         start(init(fun() -> once(Effect) end)),
         is_silent()
     end || {Seen, Effect} <- Effects],
    ok = gen_event:stop(news),
    ok = ?REGISTRY:delete_meta(topics, pubsub)
end).

dispatch() -> ?REGISTRY:dispatch(topics, rooms, fun(_) -> ok end).

announcing(State) -> announce(), State.

parts_of_a_start(Config) -> on_node(Config, fun() ->
    Slow = fun(Then) -> fun() -> timer:sleep(100), Then() end end,
    Result = Slow(fun() -> fun ?MODULE:announcing/1 end),
    Again = fun(State) -> timer:sleep(100), self() ! {next, fun ?MODULE:announcing/1}, State end,
    Parts = [{"message open", fun() -> self() ! {open, fun ?MODULE:announcing/1} end},
             {"message load", fun() -> self() ! {load, Again} end},
             {"a task", fun() -> 'Elixir.Task':start(Slow(fun ct_watched:announce/0)) end},
             {"a task", fun() -> 'Elixir.Task':async(Result) end},
             {"a task", fun() -> 'Elixir.Task.Supervisor':async_nolink(tasks, Result) end}],
    [begin
         start(init(Part)),
         ?awaitMatch([start_effect], reasons()),
         says(start_effect, [Seen]),
         start(init(fun() -> once(Part) end)),
         is_silent()
     end || {Seen, Part} <- Parts],
    start(server(root, {continue, init(fun ct_watched:announce/0)})),
    says(start_effect, ["handle_continue"]),
    start(server(root, {continue, init(fun() -> once(fun ct_watched:announce/0) end)})),
    is_silent()
end).

a_state_machine(Config) -> on_node(Config, fun() ->
    Start = fun(Guards) -> start({gen_statem, start_link, [ct_watched_machine, Guards, []]}) end,
    Start(false),
    ?awaitMatch([start_effect], reasons()),
    says(start_effect, ["writes to the database", "next_event", "handle_event(info, started"]),
    Start(true),
    is_silent(),
    Enter = fun(Fun) -> start({gen_statem, start_link, [ct_watched_entry, Fun, []]}) end,
    Enter(fun ct_watched:announce/0),
    says(start_effect, ["skip that part of the state enter call", "StateName(info, started"]),
    Enter(fun() -> once(fun ct_watched:announce/0) end),
    is_silent()
end).

%% The virtual machine delays a process's events while the collector's mailbox is locked. A test
%% can't cause that, so it sends the late event itself.
an_overtaken_event(Config) -> on_node(Config, fun() ->
    start(init(fun() ->
        {parent, Wrapper} = process_info(self(), parent),
        [{_, Watcher}] = ets:lookup(quorate_tree_watches, Wrapper),
        true = erlang:suspend_process(Watcher),
        persistent_term:put(?MODULE, {Watcher, erlang:monotonic_time(nanosecond)})
    end)),
    {Watcher, InInit} = persistent_term:get(?MODULE),
    Root = ct_watched:root(),
    ok = quorate_tree_collector:await_events(),
    Watcher ! {trace_ts, Root, call, {file, write_file, 2}, writes, InInit},
    run(fun() -> erlang:resume_process(Watcher) end),
    says(start_effect, ["file:write_file/2 in init"])
end).

a_message_with_a_pid(Config) -> on_node(Config, fun() ->
    Greet = fun() -> lobby ! {opened, self()} end,
    start(init(Greet)),
    says(start_effect, ["pid", "after_start"]),
    start(init(fun() -> once(Greet) end)),
    says(pid_handed_out, ["after_start"]),
    start(after_start(Greet)),
    is_silent()
end).

harmless_starts(Config) -> on_node(Config, fun() ->
    Harmless = fun() ->
        _ = gen_server:call(lobby, get),
        lobby ! {checkout, {self(), make_ref()}},
        {ok, _} = ?REGISTRY:register(topics, rooms, []),
        ok = pg:join(rooms, self()),
        {ok, _} = timer:send_interval(60000, tick),
        ok = logger:warning("opened"),
        ok = gen_event:notify(erl_signal_server, opened),
        ok = io:format("opened~n"),
        {ok, _} = file:read_file("/dev/null"),
        {error, nofile} = code:ensure_loaded(no_such_module),
        _ = telemetry:execute(opened, #{}, fun ct_watched:announce/0),
        self() ! {load, fun(State) -> State end},
        done = 'Elixir.Task':await('Elixir.Task':async(fun() -> done end))
    end,
    ct_trees:follow_log(),
    start(init(Harmless)),
    run(fun ct_watched:announce/0),
    ok = quorate:cast(tree, fun ?MODULE:announcing/1),
    is_silent(),
    start([named(a, 0), named(b, init(fun() -> a ! opened end)),
           named(c, init(fun ct_watched:announce/0))], #{children => #{c => fresh}}),
    is_silent()
end).

where_the_guard_is_false(Config) -> on_node(Config, fun() ->
    Guarded = init(fun() -> once(fun ct_watched:announce/0) end),
    start([server(a, Guarded)]),
    says(start_effect, ["Give this child a name"]),
    start([named(a, Guarded)], #{children => #{a => ?MODULE}}),
    says(start_effect, ["adapter", "after_start"]),
    start([named(a, Guarded)]),
    is_silent()
end).

save(State) -> State.

restore(Saved, _) -> Saved.

a_restore_is_judged(Config) -> on_node(Config, fun() ->
    start(init(fun() -> _ = quorate_tree:restoring(), announce() end)),
    ?assertEqual([], reasons()),
    cycle(),
    says(start_effect, ["has still happened in a restore"]),
    ok = gen_server:call(lobby, fun(_) -> empty end),
    start(init(fun() -> gen_server:call(lobby, get) =:= empty andalso announce() end)),
    ?assertEqual([start_effect], reasons()),
    cycle(),
    ?assertEqual([], reasons())
end).

a_later_child(Config) -> on_node(Config, fun() ->
    Add = fun(Init) -> ct_trees:run(fun() ->
        {ok, Pid} = supervisor:start_child(pool, [a, Init]),
        gen_server:call(Pid, fun ?MODULE:announcing/1)
    end, #{save => true}) end,
    start([ct_plant:dynamic(pool, permanent)]),
    {ok, ok} = Add(0),
    is_silent(),
    start([ct_plant:dynamic(pool, permanent)]),
    {ok, ok} = Add(init(fun ct_watched:announce/0)),
    says(start_effect, ["ct_plant", "in init"]),
    start([ct_plant:dynamic(pool, permanent)]),
    {ok, {ok, _}} = ct_trees:run(fun() -> supervisor:start_child(pool, [a, 0]) end, #{}),
    _ = gen_server:call(a, {ask, fun(_) -> self() end}),
    ok = ct_trees:save(),
    says(pid_handed_out, ["replies"])
end).

pids_handed_out(Config) -> on_node(Config, fun() ->
    Ways = [{"replies", fun(Own) -> ct_trees:call([], {ask, fun(_) -> {ok, Own()} end}) end},
            {"a message to lobby", fun(Own) -> run(fun() -> lobby ! #{room => Own()} end) end},
            {"calls lobby",
             fun(Own) -> run(fun() -> gen_server:call(lobby, {join, Own()}) end) end}],
    [begin
         start(init(fun() -> ok end)),
         HandOut(fun erlang:self/0),
         says(pid_handed_out, [Seen, "{via, quorate_tree, Id}"]),
         start(init(fun() -> ok end)),
         HandOut(fun() -> {via, quorate_tree, tree} end),
         is_silent()
     end || {Seen, HandOut} <- Ways]
end).

harmless_pids(Config) -> on_node(Config, fun() ->
    start([named(a, 0), named(b, 0)]),
    ok = ct_trees:call(a, fun(State) ->
        b ! {sibling, self()},
        lobby ! {request, {self(), make_ref()}},
        _ = gen_server:call(b, {ask, fun(_) -> self() end}),
        ok = pg:join(rooms, self()),
        State
    end),
    ?assertEqual([], reasons())
end).

outside_tables(Config) -> on_node(Config, fun() ->
    scores = ets:new(scores, [named_table, public]),
    start(init(fun() -> ok end)),
    run(fun() -> ets:lookup(scores, ann) end),
    run(fun() -> ?REGISTRY:register(topics, scores, []) end),
    ?assertEqual([], reasons()),
    run(fun() -> ets:insert(scores, {ann, 1}) end),
    says(outside_table, ["ct_watched", "scores"]),
    ?assertEqual([], ct_trees:losses()),
    start(init(fun() -> ets:insert(scores, {ann, 0}) end)),
    says(outside_table, ["Each start repeats that write", "restoring()"]),
    true = ets:delete(scores),
    start(init(fun() -> ets:new(scores, [named_table]) end)),
    run(fun() -> ets:insert(scores, {ann, 1}) end),
    is_silent()
end).

local_registries(Config) -> on_node(Config, fun() ->
    {ok, _} = ?REGISTRY:register(names, ann, []),
    [begin start(init(fun() -> ok end)), run(Use), says(local_registry, Parts) end
     || {Use, Parts} <- [{fun dispatch/0, ["topics", "pg:join/2"]},
                         {fun() -> ?REGISTRY:lookup(names, bob) end, ["names", "alias"]},
                         {fun() -> gen_server:cast({via, ?REGISTRY, {names, bob}}, hello) end,
                          ["names"]},
                         {fun() -> ?REGISTRY:whereis_name({names, ann}) end, ["names"]}]],
    ?assertEqual([], ct_trees:losses()),
    Own = #{id => own, type => supervisor,
            start => {?REGISTRY, start_link, [[{keys, duplicate}, {name, own}]]}},
    start([Own, named(a, init(fun() -> ?REGISTRY:register(names, a, []) end))]),
    ok = ct_trees:call(a, fun(State) ->
        [] = pg:get_members(rooms),
        [] = ?ALIAS:lookup(names, bob),
        [_] = ?REGISTRY:lookup(names, a),
        ok = gen_server:cast({via, ?REGISTRY, {names, a}}, fun(Same) -> Same end),
        [] = ?REGISTRY:lookup(own, rooms),
        ok = ?REGISTRY:dispatch(own, rooms, fun(_) -> ok end),
        State
    end),
    is_silent()
end).

effects_of_terminate(Config) -> on_node(Config, fun() ->
    Refund = fun(_) -> gen_server:call(lobby, get) end,
    Crash = fun(Terminate, Reason) ->
        start(fun() -> #{terminate => Terminate} end),
        ok = ct_trees:save(),
        _ = quorate:call(tree, {stop, Reason}),
        ?awaitMatch({ok, _}, quorate:call(tree, get))
    end,
    Crash(Refund, broken),
    says(terminate_effect, ["calls lobby", "terminate(_Reason, _State) -> ok"]),
    Crash(fun(Why) -> lists:member(Why, [normal, shutdown]) andalso Refund(Why) end, broken),
    is_silent(),
    Crash(fun(_) -> ok = logger:error("closed"), pg:leave(rooms, self()) end, broken),
    is_silent(),
    start(fun() -> process_flag(trap_exit, true), #{terminate => Refund} end),
    is_silent()
end).

pg_monitors(Config) -> on_node(Config, fun() ->
    Monitor = fun() -> _ = pg:monitor(rooms) end,
    start(init(fun() -> ok end)),
    run(Monitor),
    says(pg_monitor, ["pg:monitor/2", "after_start"]),
    start(after_start(Monitor)),
    run(Monitor),
    is_silent(),
    start(init(Monitor)),
    is_silent()
end).

%% It traces all calls of one module, in a process of no tree.
beside_a_debugger(Config) ->
    Trace = fun(IsOn) -> quorate_ct:on(?config(node, Config), fun() ->
        _ = erlang:trace_pattern({ct_watched, announce, 0}, IsOn, [local]),
        erlang:trace(whereis(ct_watched:lobby()), IsOn, [call, send, {tracer, spawn(fun idle/0)}])
    end) end,
    1 = Trace(true),
    [?MODULE:Case(Config) || Case <- hints()],
    quorate_ct:on(?config(node, Config), fun() ->
        ?assertEqual({traced, local}, erlang:trace_info({ct_watched, announce, 0}, traced)),
        {tracer, Debugger} = erlang:trace_info(whereis(lobby), tracer),
        ct_trees:kill(Debugger)
    end).

idle() -> receive _ -> idle() end.

check(Spec, Options, Exercise) ->
    ok = ct_trees:remove(),
    quorate_tree:check(Spec, Options, fun(Root) -> gen_server:call(Root, Exercise) end).

check_gives_the_same_advice(Config) -> on_node(Config, fun() ->
    scores = ets:new(scores, [named_table, public]),
    Use = fun(_) -> ets:insert(scores, {ann, 1}), dispatch(), pg:monitor(rooms), self() end,
    Init = init(fun ct_watched:announce/0),
    start(Init),
    _ = ct_trees:call([], {ask, Use}),
    Running = lists:sort(ct_watched:advice()),
    ?assertEqual([local_registry, outside_table, pg_monitor, pid_handed_out, start_effect],
                 reasons()),
    {ok, #{advice := Checked}} = check(ct_watched:spec(Init), #{}, {ask, Use}),
    ?assertEqual(Running, lists:sort(Checked)),
    Cured = ct_watched:spec(init(fun() -> once(fun ct_watched:announce/0) end)),
    ?assertMatch({ok, #{advice := [], hints := []}}, check(Cured, #{}, get)),
    ?assertMatch({ok, #{advice := [#{reason := pid_handed_out}], warnings := []}},
                 check({?MODULE, start_link, [alias]}, #{},
                       {ask, fun(_) -> self() end}))
end).

check_knows_better(Config) -> on_node(Config, fun() ->
    Found = fun(Spec, Options, Request) ->
        {ok, #{hints := Hints}} = check(Spec, Options, Request),
        [Reason || #{reason := Reason} <- ct_trees:losses(Hints)]
    end,
    Fresh = #{children => #{ct_plant => fresh}},
    ?assertEqual([[], [fixed_name]],
                 [Found({?MODULE, start_link, [Name]}, Fresh, get) || Name <- [key, atom]]),
    copies = ets:new(copies, [named_table, public]),
    Copied = ct_watched:spec(fun() -> ets:lookup(copies, room) end),
    ?assertEqual([outside_table], Found(Copied, #{}, fun(_) -> ets:insert(copies, {room}) end)),
    Handler = fun() -> announce(), ets:insert(copies, {count}) end,
    Measured = init(fun() -> telemetry:execute(opened, #{}, Handler) end),
    ?assertEqual([], Found(ct_watched:spec(Measured), #{}, get)),
    Query = fun(State) -> 'Elixir.Ecto.Query.Planner':cache(copies, {query}), State end,
    ?assertEqual([], Found(server(a, 0), #{}, Query)),
    Read = fun() -> 'Elixir.Ecto.Repo.Queryable':all(lobby, query, []) end,
    ?assertEqual([], Found(ct_watched:spec(init(Read)), #{}, get)),
    ct_trees:follow_log(),
    ?assertEqual({error, {ended, {shutdown, over}}},
                 check(server(a, 0), #{}, {stop, {shutdown, over}})),
    ct_trees:await_log("end the exercise before")
end).

start_link(alias) -> ct_plant:start_link({via, ?ALIAS, {names, <<"room">>}}, 0);
start_link(key) -> ct_plant:start_link({via, ?REGISTRY, {names, "room"}}, 0);
start_link(atom) -> ct_plant:start_link({global, the_room}, 0).
