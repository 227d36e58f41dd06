%% SPDX-License-Identifier: Apache-2.0
%% How the agent starts, restarts and stops sandboxes, against a member's double.
-module(agent_starts_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_agent, [double/1, start/1, order/1, order/2, send_start/2, send_stop/2, report/2,
                   running/2, await_end/1, answer/2, in_child/2, context/0, with_options/2,
                   await_mail/1]).

all() ->
    [attach_describes_this_node, start_order_repeated_starts_once, child_knows_its_context,
     recovered_state_reaches_the_child, slow_start_delays_nobody, failed_start_is_reported_again,
     a_child_elsewhere_is_no_child, stop_order_ends_the_child, stop_of_a_hanging_start_kills_it,
     normal_end_is_stopped, crash_restarts_with_recovered_state, too_many_crashes_fail,
     restarts_have_limits_of_the_sandbox, wrong_limits_are_refused,
     any_limit_of_a_supervisor_is_taken, restart_waits_for_the_last_process,
     end_of_the_child_is_the_end_of_all, stop_is_the_end_of_all, many_that_end_at_once,
     orders_do_not_hold_up_the_lease, new_ones_pass_restarts, restart_that_waits_can_be_stopped,
     agent_waits_for_no_busy_process].

init_per_testcase(_, Config) -> ct_agent:set_up(Config).

end_per_testcase(_, _) -> ct_agent:clean_up().

attach_describes_this_node(Config) ->
    _ = start(Config),
    Body = quorate_member_double:attached(double(Config)),
    OsPid = list_to_integer(os:getpid()),
    {ok, Host} = inet:gethostname(),
    ?assertEqual(list_to_binary(Host), maps:get(host, maps:get(os, Body))),
    ?assertMatch(#{running := [], incarnation := <<_:128>>, serves := all,
                   os := #{pid := OsPid, start_time := _, boot_id := <<_:36/binary>>,
                           pid_namespace := <<"pid:[", _/binary>>},
                   capacity := #{cpu := _, memory := _, sandboxes := _}}, Body),
    ?assert(abs(maps:get(clock, Body) - quorate_os:clock()) < 60000).

start_order_repeated_starts_once(Config) ->
    _ = start(Config),
    Pid = running(Config, order(11)),
    ok = send_start(Config, order(11)),
    ?assertEqual({?ID, 11, Pid}, report(Config, started)),
    _ = context(),
    receive {child, _, _} -> ct:fail(twice) after 0 -> ok end.

child_knows_its_context(Config) ->
    _ = start(Config),
    Pid = running(Config, order(11)),
    ?assertEqual(#{id => ?ID, epoch => 11, state => undefined, version => undefined}, context()),
    ?assertEqual({?ID, 11}, in_child(Pid, fun() -> {quorate:sandbox_id(), quorate:epoch()} end)),
    Grandchild = fun() ->
                         Self = self(),
                         spawn(fun() -> Self ! {epoch, quorate:epoch()} end),
                         receive {epoch, Epoch} -> Epoch end
                 end,
    ?assertEqual(11, in_child(Pid, Grandchild)),
    ?assertError(not_in_sandbox, quorate:epoch()).

recovered_state_reaches_the_child(Config) ->
    _ = start(Config),
    _ = running(Config, (order(11))#{state := {{9, 4}, term_to_binary(my_state)}}),
    ?assertMatch(#{state := {ok, my_state}, version := {9, 4}}, context()).

slow_start_delays_nobody(Config) ->
    _ = start(Config),
    ok = send_start(Config, order(11, {ct_agent, slow, [self()]})),
    Slow = receive {slow, Pid} -> Pid end,
    ok = send_start(Config, (order(12))#{id := <<"bob">>}),
    ?assertMatch({<<"bob">>, 12, _}, report(Config, started)),
    Slow ! go,
    ?assertMatch({?ID, 11, _}, report(Config, started)).

failed_start_is_reported_again(Config) ->
    _ = start(Config),
    ok = send_start(Config, order(11, {ct_agent, fail, []})),
    ?assertEqual({?ID, 11, on_purpose}, report(Config, failed)),
    ok = send_start(Config, order(11, {ct_agent, fail, []})),
    ?assertEqual({?ID, 11, on_purpose}, report(Config, failed)),
    ok = send_start(Config, order(12, nonsense)),
    ?assertEqual({?ID, 12, {bad_spec, nonsense}}, report(Config, failed)).

%% Members take no process of another node for one of ours.
a_child_elsewhere_is_no_child(Config) ->
    _ = start(Config),
    ok = send_start(Config, order(11, {ct_agent, elsewhere, []})),
    {?ID, 11, {bad_return, {ok, Pid}}} = report(Config, failed),
    ?assertEqual('other@127.0.0.1', node(Pid)).

stop_order_ends_the_child(Config) ->
    _ = start(Config),
    Pid = running(Config, order(11)),
    ok = send_stop(Config, 11),
    ?assertEqual({?ID, 11, shutdown}, report(Config, stopped)),
    ?assertNot(is_process_alive(Pid)),
    ok = send_stop(Config, 11),
    ?assertEqual({?ID, 11, shutdown}, report(Config, stopped)),
    ok = send_start(Config, order(11)),
    ?assertEqual({?ID, 11, shutdown}, report(Config, stopped)).

stop_of_a_hanging_start_kills_it(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    ok = send_start(Config, order(11, {ct_agent, hang, []})),
    Pid = receive {hanging, P} -> P end,
    ok = send_stop(Config, 11),
    ?assertEqual({?ID, 11, shutdown}, report(Config, stopped)),
    await_end(Pid).

normal_end_is_stopped(Config) ->
    _ = start(Config),
    running(Config, order(11)) ! {exit, normal},
    ?assertEqual({?ID, 11, normal}, report(Config, stopped)).

crash_restarts_with_recovered_state(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(state_replicator, recover_state, [?ID]) -> {ok, newest, {11, 3}} end),
    Pid = running(Config, order(11)),
    _ = context(),
    Pid ! {exit, crash},
    {?ID, 11, Again} = report(Config, started),
    ?assertNotEqual(Pid, Again),
    ?assertMatch(#{state := {ok, newest}, version := {11, 3}}, context()).

too_many_crashes_fail(Config) ->
    _ = start(Config),
    Last = lists:foldl(fun(_, Pid) ->
                               Pid ! {exit, crash},
                               {?ID, 11, Again} = report(Config, started),
                               Again
                       end, running(Config, order(11)), [1, 2, 3]),
    Last ! {exit, crash},
    ?assertEqual({?ID, 11, crash}, report(Config, failed)).

restarts_have_limits_of_the_sandbox(Config) ->
    _ = start(Config),
    Never = running(Config, with_options(11, #{restarts => #{max => 0}})),
    Never ! {exit, crash},
    Twenty = #{restarts => #{max => 20, period => 3600000}},
    ?assertEqual({?ID, 11, crash}, report(Config, failed)),
    Last = lists:foldl(fun(_, Pid) ->
                               Pid ! {exit, crash},
                               {?ID, 12, Again} = report(Config, started),
                               Again
                       end, running(Config, with_options(12, Twenty)), lists:seq(1, 20)),
    Last ! {exit, crash},
    ?assertEqual({?ID, 12, crash}, report(Config, failed)),
    %% What was longer ago than the period does not count.
    Short = #{restarts => #{max => 1, period => 1}},
    _ = lists:foldl(fun(_, Pid) ->
                            timer:sleep(3),
                            Pid ! {exit, crash},
                            {?ID, 13, Again} = report(Config, started),
                            Again
                    end, running(Config, with_options(13, Short)), lists:seq(1, 5)).

wrong_limits_are_refused(Config) ->
    _ = start(Config),
    [begin
         ok = send_start(Config, with_options(Epoch, #{restarts => Wrong})),
         ?assertEqual({?ID, Epoch, {bad_spec, {restarts, Wrong}}}, report(Config, failed))
     end || {Epoch, Wrong} <- [{11, x}, {12, #{max => -1}}, {13, #{max => 1001}},
                               {14, #{period => 0}}, {15, #{max => 1, colour => red}}]],
    %% Before anything is created, if it is asked for here.
    [?assertMatch({error, {badarg, {bad_spec, _}}},
                  quorate:create_sandbox(?ID, {ct_agent, start_link, [self()]}, Options))
     || Options <- [#{restarts => #{max => 1001}}, #{checkpoint => 5}]].

%% A great number means that there is no limit, as for any supervisor.
any_limit_of_a_supervisor_is_taken(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(quorate, create_sandbox, [_, _, Options]) ->
                                Test ! {options, Options},
                                {error, no_quorum};
                           (_, _, _) -> {error, not_found}
                        end),
    {ok, _} = quorate_supervisor:start_link(#{name => limitless, max_restarts => 1000000}),
    Child = #{id => a, start => {ct_agent, start_link, [self()]}},
    ?assertEqual({error, no_quorum}, quorate_supervisor:start_child(limitless, Child)),
    receive
        {options, Options} -> ?assertMatch(#{restarts := #{max := 1000, period := 5000}}, Options)
    after 0 -> ct:fail(not_asked)
    end.

%% Nobody is linked to it, and it would continue beside its successor.
restart_waits_for_the_last_process(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    Test = self(),
    Pid = running(Config, order(11, {ct_agent, start_loose, []})),
    [Pid, Loose] = receive {tree, Tree} -> Tree end,
    ok = answer(Config, fun(state_replicator, recover_state, [?ID]) ->
                                Test ! {recovers, erpc:call(node(Loose), erlang,
                                                            is_process_alive, [Loose])},
                                {error, not_found}
                        end),
    Pid ! {exit, crash},
    receive {recovers, IsAlive} -> ?assertNot(IsAlive) after ?WAIT_MS -> ct:fail(no_restart) end,
    {?ID, 11, _} = report(Config, started).

end_of_the_child_is_the_end_of_all(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    Pid = running(Config, order(11, {ct_agent, start_loose, []})),
    [Pid, Loose] = receive {tree, Tree} -> Tree end,
    Pid ! {exit, normal},
    ?assertEqual({?ID, 11, normal}, report(Config, stopped)),
    ?assertNot(is_process_alive(Loose)).

stop_is_the_end_of_all(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    Pid = running(Config, order(11, {ct_agent, start_loose, []})),
    [Pid, Loose] = receive {tree, Tree} -> Tree end,
    ok = send_stop(Config, 11),
    ?assertEqual({?ID, 11, shutdown}, report(Config, stopped)),
    ?assertNot(is_process_alive(Loose)).

%% One look at all processes for each of them would take minutes.
many_that_end_at_once(Config) ->
    _ = start(Config),
    #{node := Node} = double(Config),
    Count = 500,
    Idle = [spawn(fun() -> timer:sleep(infinity) end) || _ <- lists:seq(1, 10000)],
    Pids = [begin
                ok = send_start(Config, (order(N))#{id := <<N:32>>}),
                {<<N:32>>, N, Pid} = report(Config, started),
                Pid
            end || N <- lists:seq(11, 10 + Count)],
    {Took, ok} = timer:tc(fun() ->
        lists:foreach(fun(Pid) -> Pid ! {exit, normal} end, Pids),
        lists:foreach(fun(_) ->
                              receive {double, Node, {stopped, {_, _, normal}}} -> ok
                              after ?MANY_MS -> ct:fail(not_all_ended)
                              end
                      end, Pids)
    end),
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Idle),
    ct:log("~b sandboxes among 10,000 processes ended in ~b ms", [Count, Took div 1000]).

%% They all are there before it is time to ask for the lease again.
orders_do_not_hold_up_the_lease(Config) ->
    _ = start(Config),
    _ = quorate_member_double:attached(double(Config)),
    _ = running(Config, order(11)),
    Count = 300,
    ok = sys:suspend(quorate_agent),
    lists:foreach(fun(N) ->
        quorate_agent ! {quorate, 1, start, (order(12))#{id => integer_to_binary(N)}}
    end, lists:seq(1, Count)),
    ok = await_mail(fun({timeout, _, tick}) -> true; (_) -> false end),
    %% The clock of leases moves in steps, and may be behind the timer.
    Ticked = quorate_os:clock(),
    true = quorate_ct:await(due, fun() -> quorate_os:clock() > Ticked end),
    ok = quorate_member_double:set(double(Config), #{tells_keepalives => true}),
    ok = sys:resume(quorate_agent),
    #{load := #{sandboxes := Running}} = report(Config, keepalive),
    ?assert(Running < Count).

%% The agent finds all of these orders in its mailbox.
at_once(Config, Orders) ->
    _ = start(Config),
    _ = quorate_member_double:attached(double(Config)),
    _ = running(Config, order(11)), % the code is loaded then
    ok = sys:suspend(quorate_agent),
    _ = [quorate_agent ! {quorate, 1, Kind, Order} || {Kind, Order} <- Orders],
    sys:resume(quorate_agent).

new(Id) -> {start, (order(12))#{id => Id}}.

bulk(Count) ->
    [{start, (order(12))#{id => integer_to_binary(N), bulk => true}} || N <- lists:seq(1, Count)].

%% The ids in the reports of starts, a list for each message.
starts(_, Count) when Count =< 0 ->
    [];
starts(Config, Count) ->
    #{node := Node} = double(Config),
    Ids = receive
              {double, Node, {started, {Id, 12, _}}} -> [Id];
              {double, Node, {all_started, All}} -> [Id || {Id, 12, _} <- All]
          after ?WAIT_MS ->
              ct:fail({not_started, Count})
          end,
    [Ids | starts(Config, Count - length(Ids))].

%% The first order is repeated: 50 ms after the last creation all restarts would begin.
new_ones_pass_restarts(Config) ->
    Orders = lists:append([[new(<<"first">>), Restart] || Restart <- bulk(200)]),
    ok = at_once(Config, Orders ++ [new(<<"last">>)]),
    Messages = starts(Config, 202),
    Ids = lists:append(Messages),
    ?assertEqual(202, length(lists:usort(Ids))),
    ?assert(length(lists:takewhile(fun(Id) -> Id =/= <<"last">> end, Ids)) < 150),
    ?assert(length(Messages) < 150).

restart_that_waits_can_be_stopped(Config) ->
    ok = at_once(Config, [new(<<"first">>)] ++ bulk(200)
                 ++ [{stop, #{id => <<"200">>, epoch => 12}}]),
    ?assertMatch({<<"200">>, 12, _}, report(Config, stopped)),
    _ = starts(Config, 200),
    ?assertEqual(error, quorate_node_table:child(<<"200">>)).

%% While processes at high priority keep all schedulers busy, no new sandbox gets to run.
agent_waits_for_no_busy_process(Config) ->
    _ = start(Config),
    _ = quorate_member_double:attached(double(Config)),
    _ = running(Config, order(11)),
    {start, Order} = new(<<"new">>),
    Before = process_flag(priority, max),
    Busy = [spawn_opt(fun Loop() -> Loop() end, [{priority, high}, {scheduler, N}])
            || N <- lists:seq(1, erlang:system_info(schedulers_online))],
    try
        quorate_agent ! {quorate, 1, start, Order},
        ?assertNotEqual(undefined, quorate_agent:run())
    after
        _ = [exit(Pid, kill) || Pid <- Busy],
        process_flag(priority, Before)
    end,
    ?assertMatch({<<"new">>, 12, _}, report(Config, started)).
