%% SPDX-License-Identifier: Apache-2.0
%% Calls to the children of a tree, saved calls, and the exits of its root and its wrapper.
-module(tree_calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [unsaved/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, save/0, pid/1, run/2,
                   lose/0, kill/1, info/1, async/1, result/1, barrier/0, reached/0]).

-define(SAVE, #{save => true}).

-include("../ct_trees.hrl").

cases() ->
    [mistakes_are_refused, no_call_sees_a_fresh_state, a_sleep_waits_for_calls,
     a_slow_child_delays_no_other, busy_children_are_saved, saved_calls_share_a_write,
     casts_are_saved, a_snapshot_is_never_torn, no_snapshot_midway, a_failed_run_rolls_back,
     a_crash_rolls_back, saved_calls_beside_churn, the_root_decides_the_end].

mistakes_are_refused(Config) -> on_node(Config, fun() ->
    create([#{id => Id, start => ct_plant:tree([server(twin, Id)])} || Id <- [left, right]]),
    ?assertEqual([{ok, left}, {error, ambiguous}, {error, no_child}],
                 [quorate:call({tree, Child}, get) || Child <- [[left, twin], twin, nobody]]),
    ?assertEqual([{error, {badarg, Why}} || Why <- [save, timeout, {unknown_option, x}]],
                 [quorate:call({tree, twin}, get, Bad) || Bad <- [#{save => 1}, -1, [{x, 1}]]]),
    ?assertEqual({ok, {error, {badarg, calling_self}}}, run(fun() -> saved(twin, add) end, #{})),
    Plain = create(ct_counter:spec(), #{tree => false}),
    ?assertEqual([{error, {badarg, not_a_tree}}],
                 lists:usort([saved(a, add), quorate_tree:info(tree),
                              quorate_tree:reset(tree, a)])),
    ?assert(is_process_alive(Plain))
end).

no_call_sees_a_fresh_state(Config) -> on_node(Config, fun() ->
    create([named(a, 0)]),
    {ok, 1} = saved(a, add),
    Caller = repeat(fun() -> ?assertNotEqual({ok, 0}, quorate:call({tree, a}, get)) end),
    [begin kill(pid(a)), {ok, 1} = run(fun() -> gen_server:call(a, get) end, #{}) end
     || _ <- lists:seq(1, 100)],
    ?assert(finish(Caller) > 0)
end).

a_sleep_waits_for_calls(Config) -> on_node(Config, fun() ->
    create([named(a, 0)]),
    Barrier = barrier(),
    Run = async(fun() -> run(fun() -> Barrier(), gen_server:call(a, {later, 50}) end, #{}) end),
    Runner = reached(),
    ok = quorate:sleep(tree),
    Runner ! go,
    ?assertEqual({ok, 1}, result(Run)),
    ct_releases:await_status(tree, sleeping),
    ?assertEqual(1, state(a))
end).

a_slow_child_delays_no_other(Config) -> on_node(Config, fun() ->
    create([server(slow, 0), server(quick, 0)]),
    {ok, 1} = saved(quick, add),
    Barrier = barrier(),
    Call = async(fun() -> unsaved(slow, fun(_) -> Barrier(), done end) end),
    Slow = reached(),
    Checkpoint = async(fun ct_trees:save/0),
    Read = fun() -> 1 = unsaved(quick, get) end,
    Times = [begin timer:sleep(10), element(1, timer:tc(Read)) end || _ <- lists:seq(1, 40)],
    ?assertWithin(500, lists:max(Times) div 1000),
    kill(unsaved(quick, {ask, fun(_) -> self() end})),
    ?assertEqual(2, unsaved(quick, add)),
    ?assertMatch([_, _, _], info(children)),
    Slow ! go,
    ?assertEqual({ok, ok}, {result(Call), result(Checkpoint)}),
    lose(),
    ?assertEqual({done, 2}, {state(slow), state(quick)})
end).

busy_children_are_saved(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0), named(loop, 0), server(quick, 0)]),
    Callers =
        [repeat(fun() -> gen_server:call(Name, fun(N) -> timer:sleep(Ms), N end, infinity) end)
         || {Name, Ms} <- [{a, 150}, {a, 150}, {b, 230}, {b, 230}]],
    ?assertEqual({ok, 1}, saved(quick, add)),
    lists:foreach(fun finish/1, Callers),
    loop ! fun Again(N) -> self() ! Again, N + 1 end,
    ?assertEqual({ok, 2}, saved(quick, add))
end).

saved_calls_share_a_write(Config) -> on_node(Config, fun() ->
    create([named(a, 0)]),
    Barrier = barrier(),
    Runs = [async(fun() -> run(fun() -> Barrier(), gen_server:call(a, add) end, ?SAVE) end)
            || _ <- lists:seq(1, 50)],
    [Pid ! go || Pid <- [reached() || _ <- Runs]],
    ?assertEqual([{ok, N} || N <- lists:seq(1, 50)], lists:sort([result(Run) || Run <- Runs])),
    ?assertMatch({ok, _, {_, Writes}} when Writes =< 2, quorate:recover_state(tree)),
    lose(),
    ?assertEqual(50, state(a))
end).

casts_are_saved(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0)]),
    Pass = fun Pass(0, _, _) -> ok;
               Pass(Left, To, Next) ->
                   gen_server:cast(To, fun(N) -> timer:sleep(Left rem 2), Pass(Left - 1, Next, To),
                                                 N + 1
                                       end)
           end,
    {ok, ok} = run(fun() -> Pass(40, a, b) end, ?SAVE),
    lose(),
    ?assertEqual({20, 20}, {state(a), state(b)})
end).

a_snapshot_is_never_torn(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0), named(c, 0)]),
    Transfer =
        fun(N) -> gen_server:call(b, add), gen_server:cast(c, fun(M) -> M + 1 end), N - 2 end,
    Caller = repeat(fun() -> gen_server:call(a, Transfer, infinity) end),
    [begin
         save(),
         {ok, States} = quorate_tree:decode(element(2, quorate:recover_state(tree))),
         ?assertEqual(0, lists:sum([N || #{state := N} <- States]))
     end || _ <- lists:seq(1, 100)],
    ?assert(finish(Caller) > 0)
end).

no_snapshot_midway(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0)]),
    ok = ct_trees:save(),
    Before = quorate:recover_state(tree),
    Run = half_transfer(fun() -> gen_server:call(b, add) end, ?SAVE),
    Runner = reached(),
    ?assertEqual({error, timeout}, quorate:checkpoint_now(tree, #{timeout => 200})),
    ?assertEqual({Before, 0}, {quorate:recover_state(tree), unsaved(b, get)}),
    Runner ! go,
    ?assertEqual({ok, 1}, result(Run))
end).

a_failed_run_rolls_back(Config) -> on_node(Config, fun() ->
    Stray = fun() -> register(stray, spawn(timer, sleep, [infinity])), 0 end,
    Spec = #{start => ct_plant:tree([named(a, Stray), dynamic(pool, temporary)]),
             restart => temporary},
    Root = create(Spec, #{restarts => #{max => 0}}),
    {ok, 1} = saved(a, add),
    [begin
         Other = half_transfer(fun() -> ok end, ?SAVE),
         reached(),
         ?assertEqual({error, Error}, run(fun() -> supervisor:start_child(pool, [0]), Fail() end,
                                          ?SAVE#{timeout => Ms})),
         ?assertEqual({error, {ended, rolled_back}}, result(Other)),
         ?assertEqual({1, []}, {state(a), ct_trees:states(pool)})
     end || {Error, Ms, Fail} <- [{{exception, error, bug}, 30000, fun() -> error(bug) end},
                                  {{ended, killed}, 30000, fun() -> exit(self(), kill) end},
                                  {timeout, 100, fun() -> timer:sleep(infinity) end}]],
    ?assertEqual({error, {exception, throw, 2}},
                 run(fun() -> throw(gen_server:call(a, add)) end, #{save => false})),
    ?assertMatch({2, 3, {ok, #{pid := Root}}}, {state(a), info(rollbacks), quorate:sandbox(tree)})
end).

a_crash_rolls_back(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0)]),
    Run = half_transfer(fun() -> ok end, ?SAVE),
    Runner = reached(),
    kill(whereis(b)),
    Runner ! go,
    ?assertEqual({{error, {ended, rolled_back}}, 0}, {result(Run), state(a)}),
    ?assertEqual({error, {ended, bug}}, saved(b, fun(_) -> gen_server:call(a, add), exit(bug) end)),
    ?assertEqual(0, state(a))
end).

saved_calls_beside_churn(Config) -> on_node(Config, fun() ->
    create([server(a, 0), dynamic(pool, temporary), dynamic(tasks, temporary)],
           #{tree => #{children => #{tasks => fresh}}}),
    Churn = fun(Sup) -> gen_server:call(element(2, supervisor:start_child(Sup, [0])),
                                        {stop, normal}) end,
    Callers = [repeat(Fun) || Fun <- [fun() -> Churn(pool) end, fun() -> Churn(tasks) end,
                                      fun() -> quorate:call({tree, nobody}, get) end,
                                      fun() -> quorate:call({tree, nobody}, get) end]],
    [?assertEqual({ok, N}, saved(a, add)) || N <- lists:seq(1, 20)],
    lists:foreach(fun finish/1, Callers)
end).

the_root_decides_the_end(Config) -> on_node(Config, fun() ->
    Server = #{start => {ct_plant, start_link, [0]}},
    create(Server#{restart => temporary}),
    {ok, 1} = saved([], add),
    lose(),
    ?assertEqual(1, state([])),
    Ref = monitor(process, create(Server)),
    ok = call([], {stop, {shutdown, paid}}),
    receive {'DOWN', Ref, _, _, Why} -> ?assertEqual({shutdown, paid}, Why) end,
    ct_releases:await_status(tree, not_found),
    %% A supervisor that gives up has not finished its work.
    GivesUp = monitor(process, create(ct_plant:tree([server(a, 0)], #{intensity => 0}))),
    {ok, 1} = saved(a, add),
    kill(pid(a)),
    receive {'DOWN', GivesUp, _, _, Cause} ->
        ?assertEqual(reached_max_restart_intensity, Cause)
    end,
    ?assertEqual(1, state(a))
end).

half_transfer(Rest, Options) ->
    Barrier = barrier(),
    async(fun() -> run(fun() -> gen_server:call(a, add), Barrier(), Rest() end, Options) end).

repeat(Fun) -> async(fun() -> repeat(Fun, 1) end).

repeat(Fun, Count) ->
    Fun(),
    receive stop -> Count after 0 -> repeat(Fun, Count + 1) end.

finish({Pid, _} = Task) ->
    Pid ! stop,
    result(Task).
