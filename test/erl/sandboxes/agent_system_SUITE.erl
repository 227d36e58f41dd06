%% SPDX-License-Identifier: Apache-2.0
%% The agent while its node boots, and while it leaves, against a member's double.
-module(agent_system_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_agent, [stop/1, double/1, start/1, order/1, order/2, send_start/2, report/2, no_report/2,
                   settle/1, running/2, await_end/1, answer/2, context/0, with_options/2,
                   without_a_lease/1, provisional/3, await_mail/1]).

all() ->
    [work_waits_for_the_system, what_is_created_here_does_not_wait,
     a_system_that_needs_it_is_waited_for, provisional_work_waits_too,
     leaving_hands_over_each_sandbox, leaving_ends_what_takes_too_long,
     leaving_leaves_processes_with_names, failure_while_leaving_is_none,
     the_end_of_the_system_hands_over_first].

init_per_testcase(_, Config) -> ct_agent:set_up(Config).

end_per_testcase(_, _) -> ct_agent:clean_up().

is_serving(Config, Serves) ->
    #{incarnation := I} = Body = report(Config, serves),
    ?assertEqual(#{incarnation => I, serves => Serves}, Body).

work_waits_for_the_system(Config) ->
    Slow = ct_slow_app:begin_start(),
    _ = start(Config),
    ?assertMatch(#{serves := own}, quorate_member_double:attached(double(Config))),
    ok = send_start(Config, order(11)),
    ok = send_start(Config, order(12)),
    ok = send_start(Config, order(11)),
    ok = send_start(Config, (order(13))#{id := <<"bob">>}),
    ok = quorate_member_double:order(double(Config), stop,
                                     #{id => <<"bob">>, epoch => 13, reason => shutdown}),
    ?assertEqual({<<"bob">>, 13, not_running}, report(Config, stopped)),
    settle(Config),
    no_report(Config, started),
    no_report(Config, failed),
    Slow ! go,
    is_serving(Config, all),
    {?ID, 12, _} = report(Config, started),
    ?assertMatch(#{epoch := 12}, context()),
    ?assertEqual({<<"bob">>, 13, not_running}, report(Config, stopped)),
    %% Nothing waits any more.
    ok = send_start(Config, (order(14))#{id := <<"carol">>}),
    {<<"carol">>, 14, _} = report(Config, started).

%% Whoever does that knows that what it needs is there.
what_is_created_here_does_not_wait(Config) ->
    Slow = ct_slow_app:begin_start(),
    _ = start(Config),
    ok = quorate_agent:await_attached(?WAIT_MS),
    ok = answer(Config, fun(quorate, create_sandbox, [Id, _, _]) -> {ok, Id} end),
    Spec = {ct_agent, start_link, [self()]},
    [?assertEqual({ok, Id}, quorate:create_sandbox(Id, Spec)) || Id <- [?ID, bob, "carol"]],
    [begin
         ok = send_start(Config, (order(11))#{id := Id}),
         {Id, 11, _} = report(Config, started)
     end || Id <- [?ID, <<"bob">>, <<"carol">>]],
    ok = send_start(Config, (order(12))#{id := <<"dave">>}),
    settle(Config),
    no_report(Config, started),
    Slow ! go,
    {<<"dave">>, 12, _} = report(Config, started),
    ?assertEqual([], ets:match(quorate_node_table, {{created, '$1'}})).

%% One that is loaded and needs Quorate is about to start; but it need not be.
a_system_that_needs_it_is_waited_for(Config) ->
    ok = ct_slow_app:load([kernel, stdlib, quorate]),
    _ = start(Config),
    ?assertMatch(#{serves := own}, quorate_member_double:attached(double(Config))),
    is_serving(Config, all).

provisional_work_waits_too(Config) ->
    Slow = ct_slow_app:begin_start(),
    I = without_a_lease(Config),
    ok = provisional(Config, I, 7),
    ?assertEqual({7, refused, 0, busy}, report(Config, provisional)),
    Slow ! go,
    true = quorate_ct:await(booted, fun() -> quorate_boot:serves() =:= all end),
    {ok, Text} = quorate_ct:await(starts, fun() ->
        ok = provisional(Config, I, 8),
        case report(Config, provisional) of
            {8, started, 0, _} -> {true, {ok, started}};
            {8, refused, 0, busy} -> false
        end
    end),
    ?assertEqual(started, Text).

%% Each as soon as it has ended, and then the lease.
leaving_hands_over_each_sandbox(Config) ->
    _ = start(Config),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    ok = answer(Config, fun(_, _, _) -> {ok, #{}} end),
    Options = #{checkpoint => #{callback => {erlang, is_process_alive}}},
    Pid = running(Config, (order(11))#{options := term_to_binary(Options)}),
    ok = send_start(Config, (order(12))#{id := <<"bob">>}),
    {<<"bob">>, 12, _} = report(Config, started),
    ok = quorate_agent:leave(),
    ?assertNot(is_process_alive(Pid)),
    is_serving(Config, none),
    Ended = [report(Config, handed_over) || _ <- [1, 2]],
    ?assertEqual([{?ID, 11, shutdown}, {<<"bob">>, 12, shutdown}], lists:sort(Ended)),
    ?assertEqual(#{incarnation => I}, report(Config, detach)),
    %% It is for others now, also if somebody did not hear it.
    ok = quorate_member_double:order(double(Config), confirm, #{id => ?ID, epoch => 11}),
    ok = send_start(Config, order(13)),
    settle(Config),
    no_report(Config, stopped),
    no_report(Config, started),
    no_report(Config, attach),
    ok = quorate_agent:leave().

leaving_ends_what_takes_too_long(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    _ = running(Config, order(11, {ct_agent, start_tree, []})),
    Pids = receive {tree, Tree} -> Tree end,
    {Leaving, Ref} = spawn_monitor(fun() -> ok = quorate_agent:leave() end),
    is_serving(Config, none),
    quorate_agent ! leave_overdue,
    ?assertEqual({?ID, 11, killed}, report(Config, handed_over)),
    [?assertNot(is_process_alive(Pid)) || Pid <- Pids],
    receive {'DOWN', Ref, process, Leaving, normal} -> ok after ?WAIT_MS -> ct:fail(waits) end,
    _ = report(Config, detach).

%% Their applications end them, and until then nobody else may have the names.
leaving_leaves_processes_with_names(Config) ->
    Sup = start(Config),
    ok = answer(Config, fun(consistency_manager, register, _) -> {ok, 30};
                           (_, _, _) -> ok end),
    Pid = spawn(fun() -> timer:sleep(infinity) end),
    ?assertEqual(yes, quorate:register_name(my_name, Pid)),
    _ = running(Config, order(31)),
    ok = quorate_agent:leave(),
    ?assertEqual({?ID, 31, shutdown}, report(Config, handed_over)),
    settle(Config),
    no_report(Config, detach),
    ?assert(is_process_alive(Pid)),
    ok = stop(Sup),
    ?assertNot(is_process_alive(Pid)),
    _ = report(Config, detach).

%% It takes down what it needs with it, or the other way round.
failure_while_leaving_is_none(Config) ->
    _ = start(Config),
    Pid = running(Config, with_options(11, #{restarts => #{max => 0}})),
    Agent = whereis(quorate_agent),
    true = erlang:suspend_process(Agent),
    Self = self(),
    _ = spawn_link(fun() -> Self ! {left, quorate_agent:leave()} end),
    ok = await_mail(fun({'$gen_call', _, leave}) -> true; (_) -> false end),
    Pid ! {exit, noproc},
    await_end(Pid),
    true = erlang:resume_process(Agent),
    ?assertMatch({?ID, 11, _}, report(Config, handed_over)),
    no_report(Config, failed),
    receive {left, ok} -> ok after ?WAIT_MS -> ct:fail(waits) end.

%% What the application controller calls; the function that was there before, too.
the_end_of_the_system_hands_over_first(Config) ->
    Before = application:get_env(kernel, shutdown_func),
    true = register(ct_agent, self()),
    ok = application:set_env(kernel, shutdown_func, {ct_agent, shut_down}),
    _ = start(Config),
    {ok, {Module, Function}} = application:get_env(kernel, shutdown_func),
    Pid = running(Config, order(11)),
    ok = Module:Function(shutdown),
    ?assertNot(is_process_alive(Pid)),
    receive {shut_down, shutdown} -> ok after 0 -> ct:fail(not_called) end,
    case Before of
        {ok, Value} -> ok = application:set_env(kernel, shutdown_func, Value);
        undefined -> ok = application:unset_env(kernel, shutdown_func)
    end.
