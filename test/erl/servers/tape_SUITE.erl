%% SPDX-License-Identifier: Apache-2.0
%% Servers with a tape, and read/3. quorate_tape_SUITE has the value, and tape_cost_SUITE the costs.
-module(tape_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_tape, [call/2, id/1, read/2, sleep/1]).

-define(MS, 60000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [it_survives_kills_and_sleep, a_read_wakes_nothing, a_busy_server_is_read],
    [{local, [], [a_whole_tape_in_a_view, explored | Cases]},
     {cluster, [], [a_server_on_another_node, a_revert_and_a_deletion, a_full_tape, state_show,
                    an_isolated_server | Cases]}].

init_per_group(cluster, Given) ->
    Config = ct_cluster:start(quorate_ct:start(tape), ct_cluster:long_leases(), Given),
    [Node | _] = ?config(workers, Cluster = ct_cluster:workers(["a", "b"], #{}, [], Config)),
    [{node, Node} | Cluster];
init_per_group(local, Config) ->
    ct_single_node:start(local, Config).

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{key, atom_to_binary(Case)} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() -> _ = Fun(?config(key, Config)), ok end).

warnings(Text, Fun) ->
    [Line || [<<_/binary>> = Line] <- ct_job:logged("quorate: ", Fun),
             string:find(Line, Text) =/= nomatch].

%% Cases

it_survives_kills_and_sleep(Config) -> on(Config, fun(Key) ->
    Append = fun(Before) ->
        New = [ct_tape:message() || _ <- lists:seq(1, 40)],
        _ = [call(Key, {append, [Each]}) || Each <- New],
        Before ++ New
    end,
    First = Append([]),
    exit(call(Key, pid), kill),
    {ok, _} = quorate_server:call({ct_tape, Key}, pid, #{idempotent => true, timeout => ?MS}),
    Second = Append(First),
    call(Key, {trim, 70}),
    sleep(Key),
    All = Append(lists:nthtail(10, Second)),
    ?assert(All =:= read(Key, #{limit => 1000})),
    sleep(Key),
    ?assert(All =:= read(Key, #{limit => 1000}))
end).

a_read_wakes_nothing(Config) -> on(Config, fun(Key) ->
    ?assertEqual({{error, not_found}, {error, not_found}},
                 {read(Key, #{}), quorate:sandbox(id(Key))}),
    _ = call(Key, pid),
    ?assertEqual({error, not_found}, read(Key, #{})),
    call(Key, {append, [a, b, c, d, e]}),
    {ok, Page} = quorate_server:read({ct_tape, Key}, log, #{limit => 3}),
    call(Key, {trim, 3}),
    Check = fun() ->
        ?assertEqual([[c, d, e], [d], [c, d], {error, {trimmed, 3}}, {error, reset},
                      {error, {badarg, limit}}],
                     [read(Key, Range)
                      || Range <- [#{}, #{'after' => quorate_tape:bookmark(Page), limit => 1},
                                   #{before => 5}, #{'after' => 1}, #{'after' => {3, 0}},
                                   #{limit => all}]]),
        ?assertEqual({error, {badarg, tape}}, quorate_server:read({ct_tape, Key}, asker))
    end,
    Check(),
    sleep(Key),
    Check(),
    ?assertEqual(sleeping, ct_tape:status(Key))
end).

a_busy_server_is_read(Config) -> on(Config, fun(Key) ->
    call(Key, {append, [a]}),
    Pid = call(Key, pid),
    ok = sys:suspend(Pid),
    ?assertEqual([a], read(Key, #{})),
    ok = sys:resume(Pid)
end).

a_whole_tape_in_a_view(Config) -> on(Config, fun(Key) ->
    ok = ct_code:load(no_view, ["init(_) -> {ok, #{log => quorate_tape:new()}}.",
                                "handle_call(N, _, _) -> {reply, ok, #{log => "
                                "quorate_tape:new([N])}}."]),
    _ = [{ok, _} = quorate_server:subscribe({Module, Key}, ?MS) || Module <- [ct_tape, no_view]],
    ?assertEqual([], warnings("a whole tape", fun() -> call(Key, {append, [a]}) end)),
    Write = fun() -> [{ok, ok} = quorate_server:call({no_view, Key}, N, ?MS) || N <- [1, 2]] end,
    ?assertMatch([_], warnings("a whole tape", Write))
end).

%% The job reads the state, and the test the tape, whenever the server crashes.
explored(Config) -> on(Config, fun(_) ->
    Test = fun() ->
        Question = <<0:200/unit:8>>,
        Ask = {ask, spawn(fun() -> ok end), Question},
        {ok, ok} = quorate_server:call({ct_tape, 1}, Ask, #{request_id => true}),
        [Question | _] = read(1, #{}),
        quorate_explore:await_tasks(),
        [Question, <<_:1800/binary>>] = read(1, #{})
    end,
    Result = quorate_explore:run(Test, #{budget => infinity}),
    ?assertMatch({ok, #{schedules := Count}} when Count > 5, Result, quorate_explore:format(Result))
end).

%% The reader gets only its range. A node of an earlier release lacks the module that it asks.
a_server_on_another_node(Config) ->
    [_, #{node := Other}] = ?config(workers, Config),
    on(Config, fun(Key) ->
        ct_tape:fill(Key, 1024),
        call(Key, {append, [last]}),
        ?awaitMatch(Other, begin
                               _ = quorate:move_sandbox(id(Key), Other, #{timeout => ?MS}),
                               node(call(Key, pid))
                           end),
        Received = fun() ->
            {{input, Before}, _} = statistics(io),
            [last] = read(Key, #{'after' => 512}),
            {{input, After}, _} = statistics(io),
            After - Before
        end,
        ?awaitMatch(true, Received() < 50000),
        ok = erpc:call(Other, ct_code, load, [quorate_server_tape_read, []]),
        ?assert(Received() > 1000000),
        {module, _} = erpc:call(Other, c, l, [quorate_server_tape_read])
    end).

a_revert_and_a_deletion(Config) -> on(Config, fun(Key) ->
    Server = {ct_tape, Key},
    call(Key, {append, [a]}),
    ok = quorate:change_sandbox(id(Key), #{history => true}),
    sleep(Key),
    Mark = fun() -> quorate_tape:bookmark(call(Key, last)) end,
    call(Key, {append, [b]}),
    Kept = Mark(),
    call(Key, {append, [c]}),
    Undone = Mark(),
    ok = quorate_server:revert(Server, previous),
    call(Key, {append, [d, e]}),
    ?assertEqual([[d, e], {error, reset}], [read(Key, #{'after' => At}) || At <- [Kept, Undone]]),
    ok = quorate_server:delete(Server, ?MS),
    call(Key, {append, [x, b, d]}),
    ?assertEqual({error, reset}, read(Key, #{'after' => Kept}))
end).

a_full_tape(Config) -> on(Config, fun(Key) ->
    MiB = fun(Count) -> {append, lists:duplicate(Count, <<0:1048576/unit:8>>)} end,
    Logged = fun(Count) ->
        Pid = call(Key, pid),
        erpc:call(node(Pid), ct_job, logged, ["slow", fun() -> call(Key, MiB(Count)) end])
    end,
    ?assertMatch({[], [[_, 17]]}, {Logged(2), Logged(15)}),
    ?assertEqual({error, {not_saved, {limit, size}}}, ct_tape:try_call(Key, MiB(47))),
    call(Key, {trim, 1}),
    call(Key, {append, [next]}),
    ?assertEqual([next], read(Key, #{'after' => 17}))
end).

state_show(Config) ->
    on(Config, fun(Key) -> ct_tape:fill(Key, 200) end),
    {0, Text, _} = ct_cli:quorate(Config, ["state", "show", "ct_tape/state_show"]),
    ?assertMatch({match, _}, re:run(Text, "\"count\":100")),
    ?assert(iolist_size(Text) < 300).

an_isolated_server(Config) -> on(Config, fun(Key) ->
    call(Key, {append, [1]}),
    ok = quorate:change_sandbox(id(Key), #{isolation => #{priority => normal}}),
    ?awaitMatch({error, {unsafe_reply, tape}}, ct_tape:try_call(Key, tape)),
    call(Key, {append, [2, 3]}),
    ?assertEqual([2, 3], quorate_tape:to_list(call(Key, last))),
    sleep(Key),
    ?assertEqual({error, isolated}, read(Key, #{}))
end).
