%% SPDX-License-Identifier: Apache-2.0
%% A call that changes nothing in a tree of one server encodes nothing. Each other case
%% changes one thing that only one comparison of quorate_tree_baseline can notice.
-module(tree_shortcut_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [async/1, result/1]).

-include("../ct_trees.hrl").

-define(HOUR, 3600000).
-define(CHECK, "TREE_SHORTCUT_LOG").

cases() ->
    [reads_encode_nothing, the_state, the_dictionary, the_generator, a_label, trapping_exits,
     a_new_timer, a_repeated_message, a_timeout, a_link, a_name, a_monitor_that_has_fired,
     a_timer_that_has_fired, a_timer_that_another_has_canceled, a_tick, a_spawned_process,
     a_detached_server, a_table, a_table_of_the_wrapper, mail, a_cast,
     a_reading_that_was_discarded, a_missing_hook, the_end_of_work, a_busy_server,
     the_check_finds_a_missed_change, a_crash_report_lacks_the_state,
     a_checkpoint_frees_the_heap, an_exempt_read_needs_no_checkpoint].

%% The server. It runs the functions that it gets, and ignores other messages.

init(Init) -> {ok, Init()}.

handle_call(get, _, State) -> {reply, State, State};
handle_call({set, State}, _, _) -> {reply, ok, State};
handle_call({timeout, Ms}, _, State) -> {reply, ok, State, Ms};
handle_call(Fun, _, State) -> {reply, Fun(), State}.

handle_cast({set, State}, _) -> {noreply, State};
handle_cast(Fun, State) -> _ = Fun(), {noreply, State}.

handle_info(again, State) -> self() ! again, {noreply, State};
handle_info(_, State) -> {noreply, State}.

format_status(Status) -> Status#{state => hidden}.

%% Cases

%% That also holds after a write and after a checkpoint, and beside waits that go on.
reads_encode_nothing(Config) -> on_node(Config, fun() ->
    create(),
    Members = [ct_waits:member() || _ <- lists:seq(1, 40)],
    call(fun() ->
        [monitor(process, Pid) || Pid <- Members],
        erlang:send_after(?HOUR, self(), turn),
        timer:send_interval(?HOUR, tick),
        pg:join(room, self())
    end),
    Encodings = fun(Before) -> lists:min([begin Before(), encodings() end || _ <- [1, 2, 3]]) end,
    ?assertEqual([0, 0, 0],
                 lists:map(Encodings, [fun() -> call(get) end,
                                       fun() -> call({set, rand:uniform()}) end,
                                       fun ct_trees:save/0])),
    lists:foreach(fun ct_trees:kill/1, Members)
end).

%% An exempt call that does change the state asks for one, even right after a read.
an_exempt_read_needs_no_checkpoint(Config) -> on_node(Config, fun() ->
    create(),
    Changed = {quorate_checkpoint_scheduler, changed, 1},
    Count = fun() -> element(2, erlang:trace_info(Changed, call_count)) end,
    Exempt = fun(Requests) ->
        settle(),
        1 = erlang:trace_pattern(Changed, restart, [call_count]),
        [{ok, _} = quorate:call({tree, []}, Request, #{save => false}) || Request <- Requests]
    end,
    1 = erlang:trace_pattern(Changed, true, [call_count]),
    ?awaitMatch(0, begin Exempt([get]), timer:sleep(700), Count() end),
    [begin Exempt(Requests), ?awaitMatch(true, Count() > 0) end
     || Requests <- [[{set, 1}], [get, {set, 2}]]],
    1 = erlang:trace_pattern(Changed, false, [call_count])
end).

the_state(Config) -> on_node(Config, fun() ->
    create(),
    change({set, 1}),
    ?assertMatch(#{state := 1}, body())
end).

the_dictionary(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> put(key, 1) end),
    ?assertMatch(#{dictionary := #{key := 1}}, body())
end).

the_generator(Config) -> on_node(Config, fun() ->
    create(fun() -> rand:seed(exsss, 1), 0 end),
    #{rand := Before} = body(),
    change(fun rand:uniform/0),
    ?assertNotEqual(Before, map_get(rand, body()))
end).

a_label(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> logger:update_process_metadata(#{room => 7}) end),
    ?assertMatch(#{labels := [{{metadata, room}, 7}]}, body())
end).

trapping_exits(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> process_flag(trap_exit, true) end),
    ?assertMatch(#{trap_exit := true}, body())
end).

a_new_timer(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> erlang:send_after(?HOUR, self(), ring), ok end),
    ?assertEqual([send_after], waits())
end).

%% That the message of a timer has left the state as it was is saved too (quorate_tree_repeats).
a_repeated_message(Config) -> on_node(Config, fun() ->
    create(),
    Root = call(fun() -> erlang:send_after(?HOUR, self(), ring), self() end),
    settle(),
    Root ! ring,
    [0 = sys:get_state(Root) || _ <- [the_message, its_comparison]],
    call(get),
    ?assertMatch(#{repeats := _}, quorate_tree_history:of_entry(entry()))
end).

%% The second call ends the timeout of the first.
a_timeout(Config) -> on_node(Config, fun() ->
    create(),
    change({timeout, ?HOUR}),
    ?assertEqual([timeout], waits()),
    call(get),
    ?assertEqual([], waits())
end).

a_link(Config) -> on_node(Config, fun() ->
    create(),
    Outside = ct_waits:member(),
    Link = fun() -> link(Outside) end,
    settle(),
    ?assertMatch({error, {not_carried, _}}, ct_trees:saved([], Link))
end).

a_name(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> register(room, self()) end),
    ?assertMatch(#{registered_name := room}, body())
end).

a_monitor_that_has_fired(Config) -> on_node(Config, fun() ->
    create(),
    Member = ct_waits:member(),
    call(fun() -> monitor(process, Member), ok end),
    ?assertEqual([monitor], waits()),
    change(fun() -> exit(Member, kill), receive {'DOWN', _, _, Member, _} -> ok end end),
    ?assertEqual([], waits())
end).

a_timer_that_has_fired(Config) -> on_node(Config, fun() ->
    true = take_a_timer(300),
    ?assertEqual([], waits())
end).

a_timer_that_another_has_canceled(Config) -> on_node(Config, fun() ->
    create(),
    Timer = call(fun() -> erlang:send_after(?HOUR, self(), ring) end),
    settle(),
    true = is_integer(erlang:cancel_timer(Timer)),
    call(get),
    ?assertEqual([], waits())
end).

%% The saved interval must not be due again at the tick that was taken.
a_tick(Config) -> on_node(Config, fun() ->
    create(),
    call(fun() -> timer:send_interval(300, tick), ok end),
    Began = change(fun() ->
        Now = os:system_time(millisecond),
        receive tick -> ok end,
        receive tick -> Now end
    end),
    [Interval] = items(),
    ?assert(quorate_tree_item:due(Interval) > Began + 310)
end).

a_spawned_process(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> spawn(timer, sleep, [?HOUR]), ok end),
    ?assertEqual([work], waits())
end).

%% It is only a hint, so the reading shows that the call was no shortcut. `gen_server:start/4' would
%% also show in the trace, by its monitor, so this leaves the acknowledgement to another process.
a_detached_server(Config) -> on_node(Config, fun() ->
    create(),
    settle(),
    Starter = spawn(fun() -> ok end),
    Args = [gen_server, Starter, self, {local, detached}, ct_plant, 0, []],
    Start = fun() -> _ = proc_lib:spawn(gen, init_it, Args), ok end,
    ?assertNotEqual(0, encodings(Start))
end).

a_table(Config) -> on_node(Config, fun() ->
    create(),
    change(fun() -> ets:insert(ets:new(rows, [named_table]), {1}) end),
    ?assertMatch(#{tables := [{rows, _, _}]}, entry()),
    change(fun() -> ets:insert(rows, {2}) end),
    ct_trees:lose(),
    ?assertEqual(2, ets:info(rows, size)),
    change(fun() -> ets:delete(rows) end),
    ?assertEqual(error, maps:find(tables, entry()))
end).

%% It counts as a table of the root.
a_table_of_the_wrapper(Config) -> on_node(Config, fun() ->
    Wrapper = create(),
    change(fun() -> ets:give_away(ets:new(given, [named_table, public]), Wrapper, none) end),
    ?assertMatch(#{tables := [{given, _, _}]}, entry())
end).

%% A server that is this busy may answer too late for the shortcut, so there are several trees.
mail(Config) -> on_node(Config, fun() ->
    [begin
         create(),
         change(fun() -> self() ! again end),
         ?assertEqual([mail], waits())
     end || _ <- lists:seq(1, 5)]
end).

%% A read shows nothing unsaved, and a cast after a read still brings a checkpoint.
a_cast(Config) -> on_node(Config, fun() ->
    Wrapper = create(),
    settle(),
    ok = gen_server:cast(Wrapper, {set, 1}),
    ?assertMatch({1, #{state := 1}}, {call(get), body()}),
    saves_a_cast(fun() -> ok end)
end).

a_missing_hook(Config) -> on_node(Config, fun() ->
    saves_a_cast(fun() -> ok = sys:no_debug(call(fun erlang:self/0)) end)
end).

%% The server's baseline has the change, but the wrapper's snapshot lacks it.
a_reading_that_was_discarded(Config) -> on_node(Config, fun() ->
    create(),
    Root = call(fun erlang:self/0),
    settle(),
    ok = gen_server:cast(Root, {set, 1}),
    Read = fun(State) -> {keep, quorate_tree_baseline:add(carry, resting, State)} end,
    [{ok, _}] = quorate_tree_process:ask([{Root, Read}], quorate_deadline:in(30000)),
    ?assertMatch({1, #{state := 1}}, {call(get), body()})
end).

the_end_of_work(Config) -> on_node(Config, fun() ->
    create(),
    Work = call(fun() -> spawn(timer, sleep, [?HOUR]) end),
    settle(),
    ct_trees:kill(Work),
    ?awaitMatch(none, quorate_tree_work_table:owner(Work)),
    call(get),
    ?assertEqual([], waits())
end).

%% The server takes a slow cast between its reply and the question of the wrapper.
a_busy_server(Config) -> on_node(Config, fun() ->
    Wrapper = create(),
    settle(),
    Wait = ct_trees:barrier(),
    Slow = fun() -> gen_server:cast(self(), fun() -> Wait(), put(key, 1) end) end,
    Caller = async(fun() -> call(Slow) end),
    Root = ct_trees:reached(),
    ?assertMatch({_, {ok, []}}, gen_server:call(Wrapper, {'$quorate_tree', work, false, 1000})),
    ?awaitMatch({monitors, [_]}, process_info(Wrapper, monitors)), % the job has taken over
    Root ! go,
    ?assertMatch({ok, #{dictionary := #{key := 1}}}, {result(Caller), body()})
end).

%% The call puts a key into the dictionary, and into the baseline, so the shortcut misses it.
the_check_finds_a_missed_change(Config) -> on_node(Config, fun() ->
    File = "/tmp/quorate-shortcuts-" ++ integer_to_list(os:system_time()),
    true = os:putenv(?CHECK, File),
    create(),
    call(fun() -> put(key, 1) end),
    settle(),
    Hide = fun() ->
        Fields = [case Field of [{key, 1}] -> [{key, 2}]; _ -> Field end
                  || Field <- tuple_to_list(get('$quorate_tree_baseline'))],
        put('$quorate_tree_baseline', list_to_tuple(Fields)),
        put(key, 2)
    end,
    ?assertMatch({error, _}, ct_trees:saved([], Hide)),
    {ok, Text} = file:read_file(File),
    ok = file:delete(File),
    ?assertNotEqual(nomatch, string:find(Text, "has missed a change of [body]"))
end).

%% The report shows the process dictionary, where the state is kept for comparing.
a_crash_report_lacks_the_state(Config) -> on_node(Config, fun() ->
    create(),
    call(fun() -> erlang:send_after(?HOUR, self(), ring) end),
    change({set, password}),
    settle(),
    ct_trees:follow_log(),
    ?assertMatch({error, _}, ct_trees:saved([], fun() -> exit(broken) end)),
    Report = crash_report(),
    ?assertNotEqual(nomatch, string:find(Report, "quorate_tree_baseline")),
    ?assertEqual(nomatch, string:find(Report, "password"))
end).

%% A few calls leave that much garbage in the old heap of a small server.
a_checkpoint_frees_the_heap(Config) -> on_node(Config, fun() ->
    create(),
    Root = call(fun erlang:self/0),
    call(fun() ->
        List = lists:seq(1, 4000),
        [erlang:garbage_collect(self(), [{type, minor}]) || _ <- [1, 2]],
        length(List)
    end),
    Words = fun() -> element(2, process_info(Root, total_heap_size)) end,
    ?assert(Words() > 8000),
    ct_trees:save(),
    ?awaitMatch(true, Words() < 2000)
end).

%% Helpers

crash_report() ->
    receive {logged, Text} ->
        case string:find(Text, "crasher") of
            nomatch -> crash_report();
            _ -> Text
        end
    end.

%% Without the full reading that follows each shortcut in other suites, as in production.
on_node(Config, Fun) ->
    ok = ct_elixir:load(Config),
    ct_trees:on_node(Config, fun() -> true = os:unsetenv(?CHECK), Fun() end).

create() -> create(fun() -> 0 end).

%% After the first state, only calls save.
create(Init) ->
    ok = persistent_term:put(?MODULE, Init),
    Pid = ct_trees:create({?MODULE, start_link, []}, #{tree => true}),
    ?awaitMatch({ok, _, _}, quorate:recover_state(tree)),
    Pid.

start_link() -> gen_server:start_link(?MODULE, persistent_term:get(?MODULE), []).

call(Request) -> ct_trees:call([], Request).

settle() -> [call(get) || _ <- [1, 2]].

change(Request) ->
    settle(),
    call(Request).

%% On a busy machine the timer may fire before the call that is to take it.
take_a_timer(Ms) ->
    create(),
    Timer = call(fun() -> erlang:send_after(Ms, self(), ring) end),
    change(fun() -> is_integer(erlang:read_timer(Timer)) andalso receive ring -> true end end)
        orelse take_a_timer(2 * Ms).

%% A periodic checkpoint would save it too, so this counts the requests for a checkpoint.
saves_a_cast(Before) ->
    Wrapper = create(),
    settle(),
    Before(),
    settle(),
    Changed = {quorate_checkpoint_scheduler, changed, 1},
    1 = erlang:trace_pattern(Changed, true, [call_count]),
    ok = gen_server:cast(Wrapper, {set, 2}),
    ?awaitMatch(true, erlang:trace_info(Changed, call_count) =/= {call_count, 0}),
    1 = erlang:trace_pattern(Changed, false, [call_count]).

entry() -> map_get(root, element(3, ct_waits:stored())).

body() -> quorate_tree_handles:unpack(map_get(body, entry()), #{}).

items() -> quorate_tree_waits_stored:items(entry()).

waits() -> lists:map(fun quorate_tree_item:how/1, items()).

encodings() -> encodings(get).

%% Every part of a reading is encoded by this function.
encodings(Request) ->
    Encode = {quorate_tree_terms, encode, 1},
    1 = erlang:trace_pattern(Encode, true, [call_count]),
    call(Request),
    {call_count, Count} = erlang:trace_info(Encode, call_count),
    1 = erlang:trace_pattern(Encode, false, [call_count]),
    Count.
