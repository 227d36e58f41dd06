%% SPDX-License-Identifier: Apache-2.0
%% The hints that saves and restores show: what fires each, its advised cure, and harmless code that
%% resembles it. Also the ways by which a hint reaches its user, and ends.
-module(tree_state_hints_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [named/2, server/2]).
-import(ct_trees, [cycle/0, call/2, state/1, save/0]).

%% Their cure is found in the debug information of a module's file.
-define(HOST_CASES, [a_task_is_restarted, a_state_is_loaded_again, check_gives_the_same]).
-include("../ct_trees.hrl").

-define(TREE, #{tree => true}).
-define(TASK, 'Elixir.Task').
-define(TASKS, 'Elixir.Task.Supervisor').

cases() ->
    [a_founder_leaves, a_founder_is_guarded, a_founder_of_a_child, other_monitors,
     a_monotonic_time, a_late_monotonic_time, other_numbers,
     an_anonymous_function, other_functions,
     a_linked_task, other_tasks,
     a_state_from_a_database, other_first_states,
     beside_a_debugger, a_hint_is_logged_once, a_setting_accepts_a_hint,
     new_code_ends_a_hint, each_message_is_complete].

%% founder

a_founder_leaves(Config) -> fresh(Config, fun() ->
    [begin
         Founder = member(),
         create({?MODULE, start_club, [Founder, unguarded]}),
         ?assertEqual([], reasons()),
         Leave(Founder),
         ?assertEqual([founder], reasons()),
         assert_says("if `quorate_tree:restoring()` is true")
     end || Leave <- [fun ct_trees:kill/1, fun(_) -> ok = call([], leave) end]]
end).

a_founder_is_guarded(Config) -> fresh(Config, fun() ->
    [Founder, Second] = [member(), member()],
    create({?MODULE, start_club, [Founder, guarded]}),
    ok = call([], {join, Second}),
    ok = ct_trees:kill(Founder),
    ?assertEqual([], reasons()),
    cycle(),
    ?assertEqual({[Second], []}, {maps:values(state([])), reasons()}),
    Another = member(),
    create({?MODULE, start_club, [Another, only_asks]}),
    ok = call([], leave),
    ?assertEqual([], reasons()),
    cycle(),
    ?assertEqual([founder], reasons())
end).

a_founder_of_a_child(Config) -> fresh(Config, fun() ->
    Template = #{id => club, start => {?MODULE, start_club, []}},
    {_, _, Args} = ct_plant:tree([Template], #{strategy => simple_one_for_one}),
    create({supervisor, start_link, [{local, clubs} | Args]}),
    Founder = member(),
    {ok, {ok, _}} = quorate_tree:run(tree, {supervisor, start_child, [clubs, [Founder, guarded]]}),
    ?assertEqual([], reasons()),
    ok = ct_trees:kill(Founder),
    ?assertEqual([founder], reasons()),
    assert_says("Give this child a name")
end).

other_monitors(Config) -> fresh(Config, fun() ->
    [Founder, Guest, Service] = [member(), member(), member()],
    true = register(service, Service),
    create({?MODULE, start_club, [Founder, also_a_service]}),
    ok = call([], {join, Guest}),
    [ok = ct_trees:kill(Pid) || Pid <- [Guest, Service]],
    ?assertEqual([], reasons()),
    cycle(),
    ?assertEqual([], reasons())
end).

%% monotonic_time

a_monotonic_time(Config) -> fresh(Config, fun() ->
    [begin
         create(server(root, #{})),
         put_state(#{turn => #{<<"secret">> => [{ends, erlang:monotonic_time(Unit) + 30}]}}),
         ?assertEqual([monotonic_time], reasons()),
         assert_says("in the field turn.ends. ")
     end || Unit <- [second, millisecond, microsecond, nanosecond]],
    create(server(root, 0)),
    _ = call([], {ask, fun(_) ->
        erlang:send_after(3600000, self(), {since, erlang:monotonic_time()})
    end}),
    ?assertEqual([monotonic_time], reasons())
end).

a_late_monotonic_time(Config) -> fresh(Config, fun() ->
    create(server(root, 0)),
    [put_state(N) || N <- lists:seq(1, 20)],
    [put_state({N, erlang:monotonic_time()}) || N <- lists:seq(1, 20)],
    ?assertEqual([monotonic_time], reasons())
end).

other_numbers(Config) -> fresh(Config, fun() ->
    create(server(root, [erlang:system_time(), erlang:system_time(millisecond), -1, -1 bsl 36,
                         erlang:unique_integer(), erlang:unique_integer([monotonic]),
                         term_to_binary(erlang:monotonic_time())])),
    ?assertEqual([], reasons()),
    ok = application:set_env(quorate, tree_rules, #{ct_plant => {from_init, [since]}}),
    create(server(root, #{since => erlang:monotonic_time()})),
    ?assertEqual([], reasons())
end).

%% anonymous_function

an_anonymous_function(Config) -> fresh(Config, fun() ->
    create(server(root, #{})),
    ?assertEqual([], reasons()),
    put_state(#{on_timeout => fun(Turn) -> Turn + 1 end}),
    ?assertEqual([anonymous_function], reasons()),
    assert_says("an anonymous function of tree_state_hints_SUITE ")
end).

other_functions(Config) -> fresh(Config, fun() ->
    create(server(root, #{})),
    put_state(#{on_timeout => fun lists:reverse/1, dice => rand:seed_s(exsss)}),
    ?assertEqual([], reasons()),
    create({?MODULE, start_account, [with_a_function]}),
    ?assertMatch(#{fee := Fee} when is_function(Fee), state([])),
    ?assertEqual([], reasons())
end).

%% ignored_down

a_linked_task(Config) -> fresh(Config, fun() ->
    [begin
         create({?MODULE, start_poller, [plain]}),
         ?assertEqual([], reasons()),
         ok = call([], {poll, How, Ms}),
         _ = Ms =:= 0 andalso ?awaitMatch(#{results := 1}, state([])),
         ?assertEqual({How, Ms, [ignored_down]}, {How, Ms, reasons()}),
         assert_says("Call `quorate_tree:after_start(started)` in init"),
         ct_trees:lose()
     end || How <- [async, supervised], Ms <- [0, infinity]]
end).

a_task_is_restarted(Config) -> fresh(Config, fun() ->
    create({?MODULE, start_poller, [after_start]}),
    ok = call([], {poll, async, infinity}),
    ?assertEqual([], reasons()),
    ct_trees:lose(),
    ?awaitMatch(#{results := 1}, state([])),
    ?assertEqual([], reasons())
end).

other_tasks(Config) -> fresh(Config, fun() ->
    [begin
         create({?MODULE, start_poller, [Kind]}),
         ok = call([], {poll, How, 0}),
         ?awaitMatch(#{results := 1}, state([])),
         ?assertEqual({Kind, How, []}, {Kind, How, reasons()})
     end || {Kind, How} <- [{plain, awaited}, {plain, unlinked}, {traps_exits, async}]]
end).

%% state_from_database

a_state_from_a_database(Config) -> fresh(Config, fun() ->
    create_account(plain, ?TREE),
    cycle(),
    ?assertEqual([], reasons()),
    ok = call([], deposit),
    cycle(),
    ?assertEqual([state_from_database], reasons()),
    assert_says("Only if the database holds the whole state")
end).

%% The database gets ahead of the saved state.
a_state_is_loaded_again(Config) -> fresh(Config, fun() ->
    [begin
         ok = application:set_env(quorate, tree_rules, Rules),
         create_account(Kind, ?TREE),
         ok = call([], deposit),
         cycle(),
         ok = persistent_term:put(?MODULE, 7),
         ct_trees:lose(),
         ?assertEqual({#{balance => 7}, []}, {state([]), reasons()})
     end || {Kind, Rules} <- [{plain, #{?MODULE => fresh}}, {after_start, #{}}]]
end).

other_first_states(Config) -> fresh(Config, fun() ->
    [begin create(server(root, Init)), cycle(), ?assertEqual([], reasons()) end
     || Init <- [0, fun erlang:system_time/0]],
    create(server(root, fun quorate_tree:restoring/0)),
    put_state(true),
    cycle(),
    ?assertEqual([], reasons()),
    ok = application:set_env(quorate, tree_accepts, #{?MODULE => [outside_table]}),
    create_account(plain, ?TREE),
    ok = call([], deposit),
    cycle(),
    ?assertEqual([], reasons())
end).

%% All of them

%% The debugger traces another process and function.
beside_a_debugger(Config) -> fresh(Config, fun() ->
    Debugged = member(),
    1 = erlang:trace(Debugged, true, [call, {tracer, member()}]),
    1 = erlang:trace_pattern({lists, sum, 1}, true, []),
    try
        ?assertEqual([founder, monotonic_time, ignored_down, state_from_database],
                     provoke_all(?TREE)),
        ?assertEqual({traced, global}, erlang:trace_info({lists, sum, 1}, traced))
    after
        erlang:trace_pattern({lists, sum, 1}, false, [])
    end
end).

check_gives_the_same(Config) -> fresh(Config, fun() ->
    Founder = member(),
    Check = fun(Spec, Exercise) ->
        {ok, #{advice := Advice}} = quorate_tree:check(Spec, ?TREE, Exercise),
        [Reason || #{reason := Reason} <- own(Advice)]
    end,
    Call = fun(Request) -> fun(Root) -> gen_server:call(Root, Request) end end,
    Time = erlang:monotonic_time(),
    ?assertEqual([[founder], [monotonic_time], [ignored_down], [state_from_database], [], []],
                 [Check({?MODULE, start_club, [Founder, unguarded]}, Call(leave)),
                  Check(server(root, 0), Call(fun(_) -> Time end)),
                  Check({?MODULE, start_poller, [plain]}, Call({poll, async, 0})),
                  Check({?MODULE, start_account, [plain]}, Call(deposit)),
                  Check({?MODULE, start_club, [Founder, guarded]}, Call(leave)),
                  Check({?MODULE, start_account, [after_start]}, Call(deposit))]),
    ?assertEqual([], notes())
end).

provoke_all(Options) ->
    Founder = member(),
    Steps = [{{?MODULE, start_club, [Founder, unguarded]}, fun() -> ct_trees:kill(Founder) end},
             {server(root, erlang:monotonic_time()), fun() -> ok end},
             {{?MODULE, start_poller, [plain]},
              fun() -> call([], {poll, async, 0}), ?awaitMatch(#{results := 1}, state([])) end},
             {{?MODULE, start_account, [plain]}, fun() -> call([], deposit), cycle() end}],
    lists:append([begin create(Spec, Options), Step(), reasons() end || {Spec, Step} <- Steps]).

%% Delivery

a_hint_is_logged_once(Config) -> fresh(Config, fun() ->
    ok = ct_trees:follow_log(),
    Spec = server(root, #{since => erlang:monotonic_time()}),
    create(Spec),
    [#{module := ct_plant, reason := monotonic_time, message := Message}] = advice(),
    cycle(),
    _ = ct_trees:create(Spec, ?TREE),
    ?assertEqual({[monotonic_time], []}, {reasons(), ct_trees:losses()}),
    ct_trees:await_log(Message),
    ?assertEqual([], logged()),
    ok = ct_trees:remove(),
    ?assertEqual([<<"ct_plant keeps a monotonic time, which is wrong on another node; use system "
                    "time (monotonic_time) in \"tree\"">>], notes())
end).

%% The setting is taken from the end of the message.
a_setting_accepts_a_hint(Config) -> fresh(Config, fun() ->
    Spec = server(root, erlang:monotonic_time()),
    create(Spec),
    [#{message := Message}] = advice(),
    [<<>>, Setting | _] = lists:reverse(binary:split(Message, <<"`">>, [global])),
    {ok, Tokens, _} = erl_scan:string(binary_to_list(Setting) ++ "."),
    {ok, Environment} = erl_parse:parse_term(Tokens),
    ok = application:set_env([Environment]),
    ?assertEqual({[], []}, {reasons(), notes()}),
    ok = ct_trees:follow_log(),
    create(Spec),
    ?assertEqual({[], []}, {reasons(), logged()}),
    {error, Mistake} = quorate_tree_config:check_accepts(#{ct_plant => [monotonic]}),
    ?assertNotEqual(nomatch, string:find(Mistake, "monotonic_time"))
end).

new_code_ends_a_hint(Config) -> fresh(Config, fun() ->
    ok = ct_trees:follow_log(),
    Run = fun(Time) ->
        ok = ct_trees:remove(),
        ok = ct_code:load(stopwatch, ["init(_) -> {ok, " ++ Time ++ "}."]),
        _ = ct_trees:create({gen_server, start_link, [stopwatch, [], []]}, ?TREE),
        Reasons = reasons(),
        _ = [ct_trees:await_log("hint for") || Reasons =/= []],
        {Reasons, length(notes())}
    end,
    ?assertEqual({[monotonic_time], 1}, Run("erlang:monotonic_time()")),
    ?assertEqual({[monotonic_time], 1}, Run("erlang:monotonic_time(second)")),
    ?assertEqual({[], 0}, Run("erlang:system_time()"))
end).

each_message_is_complete(Config) -> fresh(Config, fun() ->
    [begin
         Text = quorate_tree_hint_text:text(Module, Reason, #{}),
         Message = quorate_tree_hint_text:message(Module, Reason, Text),
         ?assertNotEqual(nomatch, string:prefix(Message, Name)),
         ?assertNotEqual(nomatch, string:find(Message, [Accept, atom_to_list(Reason), "]}"])),
         ?assertEqual(Reason =:= state_from_database, string:find(Message, "fresh") =/= nomatch),
         ?assertNotEqual(nomatch, string:find(quorate_tree_hint_text:short(Module, Reason),
                                              ["(", atom_to_list(Reason), ")"]))
     end || {Module, Name, Accept} <- [{room, "room ", "{tree_accepts, #{room => ["},
                                       {'Elixir.Room', "Room ", "tree_accepts: %{Room => [:"}],
            Reason <- quorate_tree_config:all_hints()]
end).

%% The servers

start_club(Founder, How) -> gen_server:start_link(?MODULE, {club, Founder, How}, []).

start_poller(Kind) -> gen_server:start_link(?MODULE, {poller, Kind}, []).

start_account(Kind) -> gen_server:start_link(?MODULE, {account, Kind}, []).

init({club, Founder, How}) ->
    _ = How =:= also_a_service andalso is_pid(whereis(service))
        andalso monitor(process, whereis(service)),
    Asks = How =:= guarded orelse How =:= only_asks,
    case Asks andalso quorate_tree:restoring() andalso How =:= guarded of
        true -> {ok, #{}};
        false -> {ok, #{monitor(process, Founder) => Founder}}
    end;
init({poller, Kind}) ->
    _ = process_flag(trap_exit, Kind =:= traps_exits),
    _ = Kind =:= after_start andalso quorate_tree:after_start(started),
    {ok, #{task => none, results => 0}};
init({account, with_a_function}) ->
    {ok, #{fee => fun(Sum) -> Sum div 100 end}};
init({account, Kind}) ->
    _ = Kind =:= after_start andalso quorate_tree:after_start(started),
    {ok, load()}.

handle_call(get, _, State) ->
    {reply, State, State};
handle_call({join, Pid}, _, Members) ->
    {reply, ok, Members#{monitor(process, Pid) => Pid}};
handle_call(leave, _, Members) ->
    [demonitor(Ref, [flush]) || Ref <- maps:keys(Members)],
    {reply, ok, #{}};
handle_call({poll, awaited, Ms}, _, #{results := Count} = State) ->
    ok = ?TASK:await(?TASK:async(timer, sleep, [Ms])),
    {reply, ok, State#{results := Count + 1}};
handle_call({poll, How, Ms}, _, State) ->
    {reply, ok, poll(How, Ms, State)};
handle_call(deposit, _, #{balance := Balance}) ->
    ok = persistent_term:put(?MODULE, Balance + 1),
    {reply, ok, load()}.

handle_info(started, #{balance := _}) ->
    {noreply, load()};
handle_info(started, #{task := Ref} = State) when is_reference(Ref) ->
    {noreply, poll(async, 0, State)};
handle_info({Ref, ok}, #{task := Ref, results := Count}) ->
    true = demonitor(Ref, [flush]),
    {noreply, #{task => none, results => Count + 1}};
handle_info({'DOWN', Ref, process, _, _}, State) ->
    {noreply, maps:remove(Ref, State)};
handle_info(_, State) ->
    {noreply, State}.

poll(How, Ms, State) ->
    #{ref := Ref} = case How of
                        async -> ?TASK:async(timer, sleep, [Ms]);
                        supervised -> ?TASKS:async(tasks, timer, sleep, [Ms]);
                        unlinked -> ?TASKS:async_nolink(tasks, timer, sleep, [Ms])
                    end,
    State#{task := Ref}.

load() -> #{balance => persistent_term:get(?MODULE, 0)}.

%% Internals

%% The collector traces only the modules that exist when the first tree starts.
fresh(Config, Fun) ->
    ok = ct_elixir:load(Config),
    ct_trees:on_node(Config, fun() ->
        ok = forget(),
        try Fun()
        after [application:unset_env(quorate, Key) || Key <- [tree_accepts, tree_rules]]
        end
    end).

%% A hint outlives its tree.
forget() ->
    ok = ct_trees:remove(),
    true = ets:delete_all_objects(quorate_tree_hint_table),
    ok.

create(Spec) -> create(Spec, ?TREE).

create(Spec, Options) ->
    ok = forget(),
    ct_trees:create(Spec, Options).

create_account(Kind, Options) ->
    _ = persistent_term:erase(?MODULE),
    create({?MODULE, start_account, [Kind]}, Options).

member() -> spawn(timer, sleep, [60000]).

put_state(State) -> ok = call([], fun(_) -> State end).

advice() ->
    ok = save(),
    ok = quorate_tree_watcher:await(),
    own(ct_trees:info(advice)).

%% These servers use a persistent term and tasks, whose hints tree_risks_SUITE tests.
own(Advice) ->
    [Hint || #{reason := Why} = Hint <- Advice, Why =/= local_storage, Why =/= interrupted_work].

reasons() -> [Reason || #{reason := Reason} <- advice()].

assert_says(Part) ->
    [#{message := Message}] = advice(),
    ?assertNotEqual({nomatch, Message}, {string:find(Message, Part), Message}).

notes() ->
    [Detail || #{name := tree_hints, detail := Detail}
                   <- map_get(notes, quorate:perform_health_check())].

logged() ->
    receive {logged, Text} -> [Text || string:find(Text, "hint for") =/= nomatch] ++ logged()
    after 0 -> []
    end.
