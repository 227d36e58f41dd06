%% SPDX-License-Identifier: Apache-2.0
%% The rules of a tree, one at a time. tree_programs_SUITE combines them at random.
-module(tree_durable_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2]).
-import(ct_trees, [call/2, state/1, lose/0, cycle/0, info/1, async/1, result/1]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).
-define(TASKS, 'Elixir.Task.Supervisor').

cases() ->
    [each_call_is_saved, other_changes_are_saved, reads_do_not_write, a_failed_call_to_the_pid,
     deferred_replies, a_task_calls_its_tree, a_task_crashes, tasks_are_interrupted,
     a_result_in_the_mail, an_owner_exits_on_the_signal, data_is_no_work, keys_and_values,
     a_new_release, timeouts_of_init, a_stop_on_a_timer, what_keeps_it_awake, after_start,
     after_start_of_a_new_child, many_members, each_way_to_spawn, check_sees_work,
     after_a_failed_signal, a_task_of_init, what_init_makes_anew,
     a_handover_awaits_a_prompt_reply, work_outlives_its_owner, results_are_awaited,
     a_task_of_the_first_message].

on_node(Config, Fun) ->
    ok = ct_elixir:load(Config),
    ct_waits:on_node(Config, Fun).

%% After the first state, only calls save.
create(Spec) -> create(Spec, #{}).

create(Spec, Options) ->
    Pid = ct_trees:create(Spec, Options#{tree => maps:get(tree, Options, #{})}),
    ?awaitMatch({ok, _, _}, quorate:recover_state(tree)),
    Pid.

stored() ->
    {ok, States} = quorate_tree:decode(ct_waits:stored()),
    [State || {_, State} <- lists:sort([{Path, Own} || #{path := Path, state := Own} <- States])].

version() -> element(3, quorate:recover_state(tree)).

interrupted() -> lists:sort([{Type, Told} || #{type := Type, told := Told} <- info(interrupted)]).

reasons(Rows) -> lists:usort([Reason || #{reason := Reason} <- Rows]).

forever() -> receive after infinity -> ok end.

is_saved(Request) -> not is_function(Request).

%% Rule 1

each_call_is_saved(Config) ->
    on_node(Config, fun() ->
        Name = {via, quorate_tree, tree},
        Pid = create(named(Name, 0), #{tree => #{save_calls => {?MODULE, is_saved}}}),
        Ways = [fun() -> gen_server:call(Pid, add) end, fun() -> gen_server:call(Name, add) end,
                fun() -> quorate:call(tree, add) end, fun() -> quorate:call({tree, []}, add) end,
                fun() -> quorate_tree:run(tree, {gen_server, call, [Name, add]}) end],
        [begin Way(), ?assertEqual([N], stored()) end || {N, Way} <- lists:enumerate(Ways)],
        {ok, 6} = quorate:call(tree, add, #{save => false}),
        {ok, 7} = quorate_tree:run(tree, {gen_server, call, [Name, add]}, #{save => false}),
        [ok = gen_server:call(To, fun(N) -> N + 1 end) || To <- [Pid, Name]],
        ?assertEqual([5], stored()),
        ?assertEqual({error, no_child}, quorate:call({tree, nobody}, add, #{save => false}))
    end).

other_changes_are_saved(Config) ->
    on_node(Config, fun() ->
        Began = erlang:monotonic_time(millisecond),
        Pid = create(server(a, 0), #{checkpoint => #{}}),
        {_, First} = version(),
        [begin gen_server:cast(Pid, fun(N) -> N + 1 end), timer:sleep(5) end
         || _ <- lists:seq(1, 200)],
        ?awaitMatch([200], stored()),
        Took = erlang:monotonic_time(millisecond) - Began,
        ?assertWithin(20000, Took), % before a periodic checkpoint
        {_, Last} = Version = version(),
        ?assert(Last - First =< Took div 1000),
        ok = ct_trees:save(),
        ?assertEqual(Version, version())
    end).

reads_do_not_write(Config) ->
    on_node(Config, fun() ->
        create([server(a, 0)], #{tree => #{save_calls => false}}), % its default exempts nothing
        ?assertEqual({1, [1]}, {call(a, add), stored()}),
        Version = version(),
        ?assertEqual({1, Version}, {state(a), version()}),
        ok = quorate:cast({tree, a}, fun(N) -> N + 1 end),
        ?assertEqual({2, [2]}, {state(a), stored()}),
        ok = quorate:cast({tree, a}, fun(N) -> N + 1 end),
        ok = ct_trees:save(),
        Checkpoint = version(),
        ?assertEqual({3, Checkpoint}, {state(a), version()}),
        ok = call(a, {idle, ?HOUR}),
        Idle = version(),
        timer:sleep(5),
        ?assertEqual({ok, Idle}, {call(a, {idle, ?HOUR}), version()})
    end).

a_failed_call_to_the_pid(Config) ->
    on_node(Config, fun() ->
        Pid = create(server(a, 0)),
        Change = fun(_) -> atomics:new(1, []) end,
        ?assertExit({{not_carried, _}, _}, gen_server:call(Pid, Change, 30000)),
        ?assertMatch({error, {ended, {not_carried, _}}}, quorate:call(tree, Change, 30000)),
        ?assertEqual(ok, gen_server:call(create((server(a, 0))#{restart => transient}),
                                         {stop, normal}))
    end).

deferred_replies(Config) ->
    on_node(Config, fun() ->
        create([server(a, 0), named(b, 0)]),
        Self = self(),
        Defer = fun(Ms) ->
                        Request = {defer, fun(From) -> put(from, From), Self ! {from, From} end},
                        Caller = async(fun() -> quorate:call({tree, a}, Request, Ms) end),
                        receive {from, From} -> {Caller, From} end
                end,
        {First, _} = Defer(30000),
        1 = call(a, add),
        ok = quorate:cast({tree, a}, fun(N) -> gen_server:reply(get(from), later), N + 1 end),
        ?assertEqual({{ok, later}, [2, 0]}, {result(First), stored()}),
        {Second, From} = Defer(30000),
        3 = call(a, add),
        ok = ct_trees:kill(whereis(b)),
        ok = gen_server:reply(From, later),
        ?assertMatch({error, {ended, _}}, result(Second)),
        _ = Defer(30000),
        4 = call(a, add),
        lose(),
        ?assertEqual({4, [{reply, signal}]}, {state(a), interrupted()})
    end).

a_task_calls_its_tree(Config) ->
    on_node(Config, fun() ->
        Name = {via, quorate_tree, {tree, b}},
        create([server(a, 0), (named(Name, 0))#{id := b}]),
        Ask = fun(_) ->
                      Task = ?TASKS:async_nolink(tasks, gen_server, call, [Name, add]),
                      'Elixir.Task':await(Task)
              end,
        ?assertEqual({ok, [1, 1]}, {call(a, Ask), stored()})
    end).

%% Rule 2

own_tasks() ->
    #{id => own, start => {?TASKS, start_link, [[{name, own}]]}, type => supervisor}.

a_task_crashes(Config) ->
    on_node(Config, fun() ->
        create([own_tasks(), server(a, 0)]),
        Ask = fun(_) -> 'Elixir.Task':yield(?TASKS:async_nolink(own, erlang, apply, [
                            fun() -> exit(self(), kill) end, []]))
              end,
        ?assertEqual({ok, [{exit, killed}], 0}, {call(a, Ask), stored(), info(rollbacks)})
    end).

tasks_are_interrupted(Config) ->
    on_node(Config, fun() ->
        Restart = fun() -> ct_trees:kill(whereis(a)) end,
        [begin
             create([own_tasks(), ct_waiter:child(a)]),
             ok = ct_trees:follow_log(),
             Start = fun(How) -> {apply, ?TASKS, How, [Supervisor, ?MODULE, forever, []]} end,
             ok = call(a, [{keep, task, Start(async_nolink)}]),
             #{pid := Old} = call(a, {get, task}),
             Fail(),
             ?assertMatch({[{down, _}], false}, {state(a), is_process_alive(Old)}),
             ?assertEqual({[{task, signal}], []}, {interrupted(), ct_trees:losses()}),
             ct_trees:await_log("tree_durable_SUITE:forever"),
             ok = call(a, [{keep, task, Start(start_child)}]),
             {ok, Unawaited} = call(a, {get, task}),
             Restart(),
             ?assertMatch({[_], true}, {state(a), is_process_alive(Unawaited)})
         end || Supervisor <- [tasks, own], Fail <- [fun ct_trees:lose/0, Restart]],
        create([ct_waiter:child(a)]),
        ok = call(a, [{apply, 'Elixir.Task', start, [?MODULE, forever, []]}]),
        {ok, _} = quorate_tree:run(tree, {erlang, spawn, [?MODULE, forever, []]}),
        lose(),
        ?assertEqual({[{process, nobody}, {task, nobody}], [interrupted]},
                     {interrupted(), reasons(ct_trees:losses())}),
        ?awaitMatch([_], [Each || #{name := tree_parts_left_out} = Each
                                       <- map_get(notes, quorate:perform_health_check())])
    end).

%% The index of processes sets and clears its trace of the same functions.
each_way_to_spawn(Config) ->
    on_node(Config, fun() ->
        Work = fun ?MODULE:forever/0,
        [begin
             create([server(a, 0)]),
             erlang:trace_pattern({erlang, spawn_opt, 4}, false, [meta]),
             ok = call(a, fun(_) -> put(spawned, Spawn()) end),
             lose(),
             {Pid, Ref} = call(a, {ask, fun(_) -> get(spawned) end}),
             ?assertMatch({got, {_, Ref, process, Pid, interrupted}}, state(a))
         end || Spawn <- [fun() -> spawn_monitor(Work) end,
                          fun() -> spawn_monitor(?MODULE, forever, []) end,
                          fun() -> spawn_opt(Work, [{monitor, [{tag, own}]}]) end,
                          fun() -> proc_lib:spawn_opt(?MODULE, forever, [], [monitor]) end]],
        ok = call(a, fun(_) -> spawn_opt(?MODULE, forever, [], [monitor]) end),
        ?assertEqual([unknown_monitor], reasons(ct_trees:losses()))
    end).

%% The task has sent its result, but has yet to exit.
a_result_in_the_mail(Config) ->
    on_node(Config, fun() ->
        create([server(a, 0)]),
        ok = call(a, fun(_) ->
                             Pid = spawn(fun() -> receive To -> To ! {To, 7}, forever() end end),
                             Pid ! monitor(process, Pid, [{alias, demonitor}])
                     end),
        ?awaitMatch({got, {_, 7}}, state(a)),
        lose(),
        ?assertMatch({{got, {'DOWN', _, process, _, normal}}, []}, {state(a), interrupted()})
    end).

an_owner_exits_on_the_signal(Config) ->
    on_node(Config, fun() ->
        [begin
             Child = (ct_waiter:child(a, [], #{{down, unknown} => [Exit]}))#{restart => Restart},
             create(case Place of root -> Child; child -> [Child] end),
             ok = call(a, [{keep, lines, {value, 3}},
                           {apply, 'Elixir.Task', async, [?MODULE, forever, []]}]),
             lose(),
             ?awaitMatch({ok, 3}, quorate:call({tree, a}, {get, lines})),
             ?assertMatch([{_, message}], ct_trees:aside(), {Place, Restart, Exit})
         end || Place <- [root, child], Restart <- [permanent, transient, temporary],
                Exit <- [{exit, no_clause}, {then, stop}]]
    end).

after_a_failed_signal(Config) ->
    on_node(Config, fun() ->
        ct_waits:set_flag(true),
        On = #{{down, ref} => [{if_set, flag, {exit, no_clause}}]},
        create((ct_waiter:child(a, [], On))#{restart => transient}),
        Work = fun() -> element(2, spawn_monitor(?MODULE, forever, [])) end,
        ok = call(a, [{keep, ref, {apply, erlang, apply, [Work, []]}}]),
        Old = call(a, {get, ref}),
        lose(),
        ?awaitMatch({ok, #{set_aside := [_]}}, quorate_tree:info(tree)),
        ?assertNotEqual(Old, call(a, {get, ref})),
        ct_waits:set_flag(false),
        ok = quorate_tree:resend(tree, a),
        ?assertEqual([{down, ref}], state(a)),
        ok = quorate:cast(tree, {do, last, [{then, stop}]}),
        ct_releases:await_status(tree, not_found)
    end).

%% The new task takes the place of the old one, and its owner gets the result.
a_task_of_init(Config) ->
    on_node(Config, fun() ->
        Load = ct_trees:barrier(),
        create([server(a, fun() -> ?TASKS:async_nolink(tasks, Load) end)]),
        Old = ct_trees:reached(),
        lose(),
        #{pid := New, ref := Ref} = state(a),
        ?assertEqual({false, New}, {is_process_alive(Old), ct_trees:reached()}),
        New ! go,
        ?awaitMatch({got, {'DOWN', Ref, _, _, normal}}, state(a))
    end).

what_init_makes_anew(Config) ->
    on_node(Config, fun() ->
        create([named(a, fun() ->
                                 'Elixir.Registry':register(topics, erlang:unique_integer(), nil),
                                 gen_udp:open(0, [{ip, loopback}])
                         end)]),
        Keys = 'Elixir.Registry':keys(topics, whereis(a)),
        ok = call(a, fun({ok, Socket}) -> gen_udp:close(Socket) end),
        cycle(),
        {_, Links} = process_info(whereis(a), links),
        ?assertEqual({Keys, []}, {'Elixir.Registry':keys(topics, whereis(a)),
                                  lists:filter(fun erlang:is_port/1, Links)})
    end).

data_is_no_work(Config) ->
    on_node(Config, fun() ->
        Owner = fun() -> ets:new(rows, []), proc_lib:init_ack(self()), forever() end,
        [begin
             create([server(a, 0)]),
             ?assertMatch({error, {not_carried, _}}, quorate:call({tree, a}, Change))
         end || Change <- [fun(_) -> zlib:open() end, fun(_) -> ct_plant:start_link(0) end,
                           fun(_) -> proc_lib:start_link(erlang, apply, [Owner, []]) end]],
        create([server(a, 0)]),
        Ids = [make_ref(), alias()],
        ok = call(a, fun(_) -> {Ids, socket:open(inet, dgram)} end),
        lose(),
        ?assertMatch({{Ids, _}, [{socket, nobody}]}, {state(a), interrupted()})
    end).

%% Rule 3

%% The call arrives after the wait for work. A handover then suspends the wrapper.
a_handover_awaits_a_prompt_reply(Config) ->
    on_node(Config, fun() ->
        Wrapper = create([server(a, 0)]),
        Wait = ct_trees:barrier(),
        Defer = fun(From) -> Wait(), self() ! fun(N) -> gen_server:reply(From, done), N + 1 end end,
        Caller = async(fun() -> quorate:call({tree, a}, {defer, Defer}, 10000) end),
        Server = ct_trees:reached(),
        _ = quorate_tree_otp:send_system(Wrapper, suspend),
        Server ! go,
        ?assertEqual({{ok, done}, [1]}, {result(Caller), stored()}),
        ok = sys:resume(Wrapper)
    end).

work_outlives_its_owner(Config) ->
    on_node(Config, fun() ->
        [begin
             create([(named(a, 0))#{restart => transient}]),
             ok = call(a, fun(N) -> spawn(?MODULE, forever, []), N end),
             ok = Exit(whereis(a)),
             ok = ct_trees:save(),
             ?assertMatch([#{path := [a], reason := work}], info(awake)),
             lose(),
             ?assertEqual([{process, nobody}], interrupted())
         end || Exit <- [fun gen_server:stop/1, fun ct_trees:kill/1]]
    end).

results_are_awaited(Config) ->
    on_node(Config, fun() ->
        Work = ct_trees:barrier(),
        create([server(a, {continue, fun() -> 'Elixir.Task':async(Work) end}),
                server(b, fun() -> 'Elixir.Task':start_link(?MODULE, forever, []) end),
                server(c, 0)]),
        {ok, Service} = ct_plant:start_link(0),
        ok = call(c, fun(_) -> gen_server:send_request(Service, fun(_) -> Work() end) end),
        ?assertMatch([#{path := [a], reason := work}, #{path := [c], reason := work}], info(awake)),
        [ct_trees:reached() ! go || _ <- [a, c]],
        ok = gen_server:stop(Service),
        ?awaitMatch([], info(awake))
    end).

%% The caller of `start_child' often reaches the child before the hook does. This message always
%% does.
a_task_of_the_first_message(Config) ->
    on_node(Config, fun() ->
        create([ct_plant:dynamic(pool, transient)]),
        Start = fun(Init) -> {ok, _} = supervisor:start_child(pool, [Init]) end,
        Task = fun(_) -> {ok, _} = 'Elixir.Task':start_link(?MODULE, forever, []), 0 end,
        Start(fun() -> Task(0) end),
        ?assertEqual([], info(awake)),
        Start(fun() -> self() ! Task, 0 end),
        ?awaitMatch([work], reasons(info(awake)))
    end).

%% Rule 4

keys_and_values(Config) ->
    on_node(Config, fun() ->
        Do = fun(Function, Args) -> {apply, 'Elixir.Registry', Function, Args} end,
        Values = fun(Registry, Key) -> [V || {_, V} <- 'Elixir.Registry':lookup(Registry, Key)] end,
        create([ct_waiter:child(a, [Do(register, [names, first, 1])], #{})]),
        ok = call(a, [Do(register, [topics, news, Value]) || Value <- [1, 2, 3]]),
        ok = call(a, [Do(update_value, [names, first, fun(N) -> N + 1 end]),
                      Do(unregister_match, [topics, news, 2]), Do(register, [names, later, 5])]),
        cycle(),
        cycle(),
        ?awaitMatch({[2], [5], [1, 3]}, {Values(names, first), Values(names, later),
                                         lists:sort(Values(topics, news))}),
        ct_trees:sleep(),
        {ok, _} = 'Elixir.Registry':register(names, later, mine),
        ?assertEqual([key_refused], reasons(ct_trees:losses())),
        ok = 'Elixir.Registry':unregister(names, later),
        cycle(),
        ?assertEqual({[], [5]}, {ct_trees:losses(), Values(names, later)})
    end).

many_members(Config) ->
    on_node(Config, fun() ->
        create([ct_waiter:child(a)]),
        [First, Second, Third | _] = Pids = [ct_waits:member() || _ <- lists:seq(1, 50)],
        ok = call(a, [{keep, N, {monitor, Pid}} || {N, Pid} <- lists:enumerate(Pids ++ [First])]),
        ok = call(a, [{demonitor, 1}]),
        ok = ct_trees:kill(whereis(a)),
        ?assertEqual({50, [members]}, {length(info(monitors)), reasons(info(awake))}),
        ct_trees:sleep(),
        ok = ct_trees:kill(First),
        ?awaitMatch([_, {down, 51}], state(a)),
        ok = ct_trees:kill(Second),
        ?awaitMatch([_, _, {down, 2}], state(a)),
        ?assertMatch({error, {not_carried, [#{reason := link}]}},
                     ct_trees:saved(a, [{apply, erlang, link, [Third]}])),
        ok = call(a, [{apply, erlang, unlink, [Third]}]),
        lose(),
        ok = ct_trees:kill(Third),
        ?awaitMatch([_, _, _, {down, 3}], state(a)),
        ?assertEqual({3, 47}, {ct_waits:format(), length(info(monitors))})
    end).

a_new_release(Config) ->
    on_node(Config, fun() ->
        Join = fun(Topic) -> {apply, 'Elixir.Registry', register, [topics, Topic, nil]} end,
        Old = [{timer, 100, start_game}, Join(<<"old">>), {monitor, pg}],
        create([ct_waiter:child(a, Old, #{start_game => [{timer, ?HOUR, turn}]})]),
        ?awaitMatch([start_game], state(a)),
        ok = call(a, [{apply, 'Elixir.Registry', unregister, [topics, <<"old">>]}]),
        New = [{timer, ?HOUR, start_game}, {timer, ?HOUR, sweep}, Join(<<"new">>),
               {apply, timer, send_interval, [?HOUR, poll]}, {monitor, tasks} | tl(Old)],
        [begin
             ct_waits:deploy([ct_waiter:child(a, New, #{})]),
             ?assertEqual([poll, sweep, turn], lists:sort([M || #{message := M} <- info(timers)])),
             ?assertEqual([pg, tasks], lists:sort([To || #{process := To} <- info(monitors)])),
             ?assertEqual([<<"new">>], 'Elixir.Registry':keys(topics, whereis(a)))
         end || _ <- [1, 2]]
    end).

timeouts_of_init(Config) ->
    on_node(Config, fun() ->
        create([ct_waiter:child(a, [{then, ?HOUR}], #{}),
                #{id => machine, start => {gen_statem, start_link, [?MODULE, machine, []]}}]),
        Timeouts = fun() -> lists:sort([Path || #{path := Path} <- info(timers)]) end,
        cycle(),
        ?assertEqual([[a], [machine]], Timeouts()),
        Postponed = async(fun() -> quorate:call({tree, machine}, later, 30000) end),
        ?awaitMatch([work], reasons(info(awake))),
        {[], ok} = {state(a), call(machine, cancel)},
        lose(),
        ?assertMatch({[], {error, _}}, {Timeouts(), result(Postponed)})
    end).

callback_mode() -> handle_event_function.

init(machine) -> {ok, open, data, [{{timeout, close}, ?HOUR, close}]}.

handle_event({call, _}, later, _, _) -> {keep_state_and_data, [postpone]};
handle_event({call, From}, cancel, _, _) ->
    {keep_state_and_data, [{{timeout, close}, cancel}, {reply, From, ok}]}.

a_stop_on_a_timer(Config) ->
    on_node(Config, fun() ->
        create([ct_waiter:child(a, [{timer, 500, recycle}], #{recycle => [{then, stop}]})],
               #{checkpoint => #{interval => 50}}),
        [ct_waits:seen(a, recycle) || _ <- [1, 2, 3]],
        ?assertEqual([], ct_trees:aside())
    end).

what_keeps_it_awake(Config) ->
    on_node(Config, fun() ->
        Member = ct_waits:member(),
        create([ct_waiter:child(a, [{monitor, Member}, {monitor, pg}], #{})],
               #{sleep_after => 100}),
        Server = whereis(a),
        ok = call(a, [{apply, pg, join, [news, Server]}, {timer, ?HOUR, far}]),
        ?assertEqual([members, subscriptions], reasons(info(awake))),
        ok = ct_trees:kill(Member),
        timer:sleep(1000),
        ?assertEqual({Server, [subscriptions]}, {whereis(a), reasons(info(awake))}),
        ok = call(a, [{apply, pg, leave, [news, Server]}]),
        ct_releases:await_status(tree, sleeping),
        ok = call(a, [{monitor, self()}, {timer, 1500, ring}]),
        ok = quorate:sleep(tree),
        ct_waits:seen(a, ring)
    end).

counts_starts() ->
    ok = quorate_tree:after_start(fun(N) -> N + 1 end),
    0.

after_start(Config) ->
    on_node(Config, fun() ->
        Init = fun ?MODULE:counts_starts/0,
        [begin
             ct_trees:create([named(a, Init), server(b, Init)],
                             #{tree => Options#{children => #{b => fresh}}}),
             ?assertEqual({1, 1}, {state(a), state(b)}),
             cycle(),
             ?assertEqual({{ok, 2}, 1}, {ct_trees:saved(a, get), state(b)}),
             ok = ct_trees:kill(whereis(a)),
             ?assertEqual({ok, 3}, ct_trees:saved(a, get)),
             lose(),
             ?assertEqual(4, state(a))
         end || Options <- [#{}, #{carry => state}]],
        create([server(a, Init)]),
        ok = call(a, fun(N) -> spawn(?MODULE, forever, []), N end),
        lose(),
        ?assertEqual({[{process, after_start}], []}, {interrupted(), ct_trees:losses()}),
        {ok, Plain} = ct_plant:start_link(Init),
        ?assertEqual(1, gen_server:call(Plain, get))
    end).

after_start_of_a_new_child(Config) ->
    on_node(Config, fun() ->
        create([ct_plant:dynamic(rooms, permanent)]),
        ?assertEqual({ok, 1}, ct_trees:run(fun() ->
            {ok, Pid} = supervisor:start_child(rooms, [room, fun ?MODULE:counts_starts/0]),
            gen_server:call(Pid, get)
        end, #{})),
        ok = ct_trees:kill(whereis(room)),
        ?assertEqual(2, state(room)),
        lose(),
        ?assertEqual(3, state(room))
    end).

%% Reports

check_sees_work(Config) ->
    on_node(Config, fun() ->
        Exercise = fun(Root) ->
                           ct_waits:flush(),
                           Work = [timer, sleep, [300]],
                           Task = {apply, ?TASKS, async_nolink, [tasks | Work]},
                           ok = gen_server:call(Root, [Task, {apply, erlang, spawn, Work}]),
                           ct_waits:seen(a, {down, unknown})
                   end,
        {ok, #{interrupted := Found, hints := Hints, not_carried := []}} =
            quorate_tree:check(ct_waiter:child(a, [{timer, 50, connect}], #{}), #{},
                               Exercise),
        ?assertEqual([{process, nobody}, {task, signal}],
                     lists:sort([{Type, Told} || #{type := Type, told := Told} <- Found])),
        ?assertEqual([], [timer_stays_ended, work_signaled, work_untold] -- reasons(Hints))
    end).
