%% SPDX-License-Identifier: Apache-2.0
%% The rules that keep a tree's acknowledged changes. test/erl/mutations.sh breaks each of them.
-module(tree_rules_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2]).
-import(ct_trees, [on_node/2, create/1, call/2, saved/2, state/1, save/0, run/2, cycle/0, lose/0,
                   kill/1, info/1, aside/0, async/1, result/1]).

-include("../ct_trees.hrl").

-define(SAVE, #{save => true}).

cases() ->
    [a_temporary_crash_rolls_back, a_linked_crash_rolls_back, a_hung_call_rolls_back,
     a_rollback_skips_terminate, a_stopping_tree_stays_frozen, the_limit_spares_acknowledged_states,
     a_reply_follows_its_snapshot].

a_temporary_crash_rolls_back(Config) -> on_node(Config, fun() ->
    crash_during_a_run((named(victim, 0))#{restart => temporary})
end).

a_linked_crash_rolls_back(Config) -> on_node(Config, fun() ->
    Init = fun() -> process_flag(trap_exit, true), {ok, _} = ct_plant:start_link(victim, 0), 0 end,
    crash_during_a_run(server(owner, Init))
end).

crash_during_a_run(Child) ->
    create([named(a, 0), Child]),
    {ok, 1} = saved(victim, add),
    ct_trees:follow_log(),
    Run = fun() ->
        [gen_server:call(Name, add) || Name <- [a, victim]],
        kill(whereis(victim)),
        timer:sleep(200)
    end,
    ?assertEqual({error, {ended, rolled_back}}, run(Run, ?SAVE)),
    ?assertEqual({0, 1}, {state(a), state(victim)}),
    ct_trees:await_log("a child has crashed during a saved call").

a_hung_call_rolls_back(Config) -> on_node(Config, fun() ->
    create([named(a, 0), named(b, 0)]),
    {ok, 1} = saved(b, add),
    ct_trees:follow_log(),
    Hang = fun(_) -> gen_server:call(b, add), timer:sleep(infinity) end,
    ok = application:set_env(quorate, tree_call_grace, 5000),
    Result = quorate:call({tree, a}, Hang, ?SAVE#{timeout => 500}),
    ok = application:unset_env(quorate, tree_call_grace),
    ?assertEqual({error, timeout}, Result),
    ?awaitMatch({ok, 1}, quorate:call({tree, b}, get)),
    ?assertEqual(1, info(rollbacks)),
    ct_trees:await_log("a saved call to child a was still unanswered 5 s after its timeout")
end).

a_rollback_skips_terminate(Config) -> on_node(Config, fun() ->
    File = "/tmp/tree_rules." ++ os:getpid() ++ integer_to_list(os:system_time()),
    create([ct_buffer:child(File)]),
    [{_, Buffer, _, _}] = call([], which_children),
    ?assertEqual({error, {exception, error, bug}},
                 run(fun() -> gen_server:call(Buffer, "half"), error(bug) end, ?SAVE)),
    ok = call(buffer, "whole"),
    ct_trees:remove(),
    ?assertEqual({ok, <<"whole">>}, file:read_file(File)),
    ok = file:delete(File)
end).

%% The counter stops last, so it would have time to answer.
a_stopping_tree_stays_frozen(Config) -> on_node(Config, fun() ->
    create([named(a, 0) | [server(N, 0) || N <- lists:seq(1, 10)]]),
    [begin
         {Counter, Before} = {whereis(a), state(a)},
         Caller = async(fun() -> add_until_exit(Counter, Before) end),
         ?awaitMatch(true, state(a) > Before),
         cycle(),
         ?assert(result(Caller) =< state(a))
     end || _ <- lists:seq(1, 20)]
end).

add_until_exit(Counter, Last) ->
    try gen_server:call(Counter, add, infinity) of
        Count -> add_until_exit(Counter, Count)
    catch
        exit:_ -> Last
    end.

the_limit_spares_acknowledged_states(Config) -> on_node(Config, fun() ->
    Root = create([server(a, 0)]),
    {ok, Temporary} = supervisor:start_child(Root, (server(t, 0))#{restart => temporary}),
    {ok, 1} = saved(t, add),
    kill(Temporary),
    ok = ct_trees:unsaved(a, fun(_) -> ets:whereis(ac_tab) end),
    save(),
    lose(),
    ?assertEqual([{[a], not_carried}, {[t], crashed}], aside())
end).

%% The pids make each snapshot slow.
a_reply_follows_its_snapshot(Config) -> on_node(Config, fun() ->
    create([server(a, 0), server(large, fun() -> lists:duplicate(5000, self()) end)]),
    Add = fun(_) ->
        timer:sleep(rand:uniform(30)),
        ok = call(large, fun(Pids) -> [self() | Pids] end),
        {ok, Count} = saved(a, add),
        {ok, States} = quorate_tree:decode(element(2, quorate:recover_state(tree))),
        ?assertMatch([Stored] when Stored >= Count, [N || #{path := [a], state := N} <- States])
    end,
    Callers = [async(fun() -> rand:seed(exsss, Seed), lists:foreach(Add, lists:seq(1, 20)) end)
               || Seed <- [1, 2, 3]],
    lists:foreach(fun ct_trees:result/1, Callers)
end).
