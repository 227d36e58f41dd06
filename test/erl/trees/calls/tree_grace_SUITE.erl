%% SPDX-License-Identifier: Apache-2.0
%% The setting `tree_call_grace'. tree_rules_SUITE has the rollback without it.
-module(tree_grace_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2, saved/2, state/1]).

-include("../ct_trees.hrl").

%% More than the default.
-define(SLOW_MS, 6000).

cases() ->
    [slow_calls_finish, a_handover_does_not_wait, a_handover_that_is_given_up_cuts_nothing,
     a_slow_call_keeps_its_tree_awake].

slow_calls_finish(Config) -> on_node(Config, fun() ->
    ok = create(),
    Call = fun(Request) -> quorate:call({tree, a}, Request, #{timeout => 1000}) end,
    ByName = fun(Request) ->
        try gen_server:call({via, quorate_tree, {tree, a}}, Request, 1000)
        catch exit:{timeout, _} -> {error, timeout}
        end
    end,
    [begin
         Server = begin_slow_call(How),
         timer:sleep(?SLOW_MS),
         Server ! go,
         {ok, _} = saved(a, get)
     end || How <- [Call, ByName]],
    ct_trees:lose(),
    ?assertEqual(3, state(a))
end).

a_handover_does_not_wait(Config) -> on_node(Config, fun() ->
    ok = create(),
    ok = ct_trees:follow_log(),
    _ = begin_slow_call(fun(Request) -> quorate:call({tree, a}, Request, #{timeout => 1000}) end),
    {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
    ok = sys:suspend(Wrapper, 30000),
    ok = sys:resume(Wrapper),
    ct_trees:await_log("unanswered 5 s after its timeout (the setting tree_call_grace"),
    ?assertEqual(1, state(a))
end).

a_handover_that_is_given_up_cuts_nothing(Config) -> on_node(Config, fun() ->
    ok = create(),
    Server = begin_slow_call(fun(Slow) -> quorate:call({tree, a}, Slow, #{timeout => 1000}) end),
    {ok, #{pid := Wrapper}} = quorate:sandbox(tree),
    ?assertExit({timeout, _}, sys:suspend(Wrapper, 100)),
    ok = sys:resume(Wrapper),
    timer:sleep(?SLOW_MS),
    Server ! go,
    ?assertEqual({ok, 2}, saved(a, get))
end).

%% Nobody waits for the reply any more, and a sleep would cut the grace.
a_slow_call_keeps_its_tree_awake(Config) -> on_node(Config, fun() ->
    ok = create(#{sleep_after => 500}),
    Server = begin_slow_call(fun(Slow) -> quorate:call({tree, a}, Slow, #{timeout => 1000}) end),
    timer:sleep(?SLOW_MS + 2000),
    Server ! go,
    ct_releases:await_status(tree, sleeping),
    ?assertEqual(2, state(a))
end).

create() -> create(#{}).

create(Options) ->
    ok = application:set_env(quorate, tree_call_grace, 3600000),
    Start = {ct_plant, start_link, [{via, quorate_tree, {tree, a}}, 0]},
    ct_trees:create([#{id => a, start => Start}], Options#{tree => true}),
    {ok, 1} = saved(a, add),
    ok.

%% Returns the server, once the caller has given up.
begin_slow_call(Call) ->
    Wait = ct_trees:barrier(),
    Caller = ct_trees:async(fun() -> Call(fun(Count) -> Wait(), Count + 1 end) end),
    Server = ct_trees:reached(),
    ?assertEqual({error, timeout}, ct_trees:result(Caller)),
    Server.
