%% SPDX-License-Identifier: Apache-2.0
%% The agent's lease, its epochs and its reports, against a member's double.
-module(agent_lease_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_agent, [stop/1, double/1, start/1, start/2, order/1, order/2, send_start/2, send_stop/2,
                   report/2, no_report/2, settle/1, running/2, await_end/1, answer/2,
                   start_expiring/1, let_expire/1, in_child/2, with_options/2, new_incarnation/2]).

all() ->
    [end_of_lease_kills_every_process, what_hangs_has_not_ended,
     what_hangs_is_waited_for_at_the_end_of_the_lease, lost_member_keeps_sandboxes,
     reports_wait_for_the_next_member, reports_do_not_outlast_the_lease,
     lease_lost_kills_and_attaches_anew, greater_epoch_replaces_what_runs,
     claim_of_an_older_lease_is_not_started, writes_are_numbered, stale_checkpoint_kills,
     planned_stop_hands_over, call_goes_to_another_member, unknown_messages_change_nothing,
     agent_that_crashed_leaves_nothing_running, a_name_in_use_is_logged_once,
     a_member_before_0_13_is_not_used,
     lost_changes_are_logged, a_scheduler_that_goes_offline_is_logged].

init_per_testcase(_, Config) -> ct_agent:set_up(Config).

end_per_testcase(_, _) -> ct_agent:clean_up().

end_of_lease_kills_every_process(Config) ->
    true = register(ct_agent, self()),
    _ = start_expiring(Config),
    _ = running(Config, order(11, {ct_agent, start_tree, []})),
    Pids = receive {tree, Tree} -> Tree end,
    Old = let_expire(Config),
    lists:foreach(fun ct_agent:await_end/1, Pids),
    ?assertEqual(#{incarnation => Old}, report(Config, detach)),
    ok = quorate_member_double:set(double(Config), #{renew => true, attach => true, lease => 20}),
    new_incarnation(Config, Old).

%% Code that is not Erlang's heeds no signal before it returns. It is neither said
%% to have ended until then, nor does anything start in its place.
what_hangs_has_not_ended(Config) ->
    _ = start(Config),
    Ref = hang_in_native_code(running(Config, order(11))),
    ok = send_start(Config, order(12)),
    %% Reports keep their order. If the agent has hung as well, the start follows at once.
    First = receive
                {double, _, {Kind, _} = Report} when Kind =:= stopped; Kind =:= started -> Report
            after ?WAIT_MS ->
                none
            end,
    ?assertEqual({stopped, {?ID, 11, superseded}}, First),
    ?assertEqual(ended, has_ended(Ref)),
    _ = running(Config, order(12)),
    ok.

%% It was killed before, and is on no list any more of what runs.
what_hangs_is_waited_for_at_the_end_of_the_lease(Config) ->
    _ = start(Config),
    #{incarnation := Old} = quorate_member_double:attached(double(Config)),
    Ref = hang_in_native_code(running(Config, order(11))),
    ok = send_stop(Config, 11),
    receive after ?REAPER_MS -> ok end,
    ok = quorate_member_double:order(double(Config), lease_lost, #{incarnation => Old}),
    ?assertEqual(#{incarnation => Old}, report(Config, detach)),
    ?assertEqual(ended, has_ended(Ref)).

%% For about 2 s, in a BIF that never yields. Not on the scheduler of the agent, which
%% would hang with it: its timers are there.
hang_in_native_code(Pid) ->
    Some = lists:duplicate(100, binary:copy(<<7>>, 1 bsl 20)),
    Hash = fun(Term) -> apply(erlang, phash, [Term, 1 bsl 32]) end,
    {Us, _} = timer:tc(Hash, [Some]),
    Much = lists:duplicate(2000000 div Us + 1, Some),
    Other = 1 + scheduler_of(whereis(quorate_agent)) rem erlang:system_info(schedulers_online),
    Test = self(),
    Hang = fun() -> receive monitored -> Test ! {self(), hangs}, Hash(Much) end end,
    Hanging = in_child(Pid, fun() -> spawn_opt(Hang, [{scheduler, Other}]) end),
    Ref = monitor(process, Hanging),
    Hanging ! monitored,
    receive {Hanging, hangs} -> Ref after ?WAIT_MS -> ct:fail(does_not_hang) end.

%% Where it ran last: it is given a message that it does not know.
scheduler_of(Pid) ->
    Flags = [running, scheduler_id],
    1 = erlang:trace(Pid, true, Flags),
    Pid ! where,
    _ = receive {trace, Pid, out, _, _} = Ran -> self() ! Ran after ?WAIT_MS -> error(Pid) end,
    1 = erlang:trace(Pid, false, Flags),
    Ref = erlang:trace_delivered(Pid),
    receive {trace_delivered, Pid, Ref} -> ok end,
    last_scheduler(Pid, undefined).

last_scheduler(Pid, Last) ->
    receive {trace, Pid, _, _, Scheduler} -> last_scheduler(Pid, Scheduler) after 0 -> Last end.

%% The agent's `DOWN' may overtake this process's. The wait is much shorter than the hang.
has_ended(Ref) ->
    receive {'DOWN', Ref, process, _, _} -> ended after 200 -> runs end.

lost_member_keeps_sandboxes(Config) ->
    Other = quorate_member_double:start(peer:random_name(other)),
    _ = start(Config, [Other]),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    Pid = running(Config, order(11)),
    ok = quorate_member_double:stop(double(Config)),
    ?assertMatch(#{incarnation := I, running := [{?ID, 11, Pid}]},
                 quorate_member_double:attached(Other)),
    ?assert(is_process_alive(Pid)),
    quorate_member_double:stop(Other).

%% The attach has listed them as running, so no order asks for them again.
reports_wait_for_the_next_member(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(state_replicator, recover_state, [_]) -> {ok, newest, {11, 3}} end),
    [Finishes, Restarts, Fails] =
        [begin
             ok = send_start(Config, (with_options(11, Options))#{id := Id}),
             {Id, 11, Pid} = report(Config, started),
             Pid
         end || {Id, Options} <- [{<<"finishes">>, #{}}, {<<"restarts">>, #{}},
                                  {<<"fails">>, #{restarts => #{max => 0}}}]],
    Attach = unanswered_attach(Config),
    Finishes ! {exit, normal},
    Fails ! {exit, crash},
    Restarts ! {exit, crash},
    Again = test_cluster:await(changed, fun() ->
        case {quorate_node_table:list(), quorate_node_table:child(<<"restarts">>)} of
            {[_], {ok, Pid, _}} when Pid =/= Restarts -> {true, Pid};
            _ -> false
        end
    end, ?WAIT_MS),
    ok = grant(Config, Attach),
    ?assertEqual({<<"finishes">>, 11, normal}, report(Config, stopped)),
    ?assertEqual({<<"fails">>, 11, crash}, report(Config, failed)),
    ?assertEqual({<<"restarts">>, 11, Again}, report(Config, started)).

%% The next lease may be from another cluster, with the same ids and epochs.
reports_do_not_outlast_the_lease(Config) ->
    _ = start(Config),
    Pid = running(Config, order(11)),
    #{incarnation := I} = unanswered_attach(Config),
    Pid ! {exit, normal},
    true = test_cluster:await(ended, fun() -> quorate_node_table:list() =:= [] end, ?WAIT_MS),
    ok = quorate_member_double:order(double(Config), lease_lost, #{incarnation => I}),
    ok = new_incarnation(Config, I),
    ok = grant(Config, report(Config, attach)),
    settle(Config),
    no_report(Config, stopped).

%% The agent turns to another member, which doesn't exist, and then back to the first.
unanswered_attach(Config) ->
    _ = report(Config, attach),
    ok = quorate_member_double:set(double(Config), #{attach => false}),
    ok = quorate_agent:member_ready('absent@127.0.0.1'),
    report(Config, attach).

grant(Config, #{incarnation := I, clock := Clock}) ->
    #{node := Node} = Double = double(Config),
    quorate_member_double:order(Double, attached,
                                #{incarnation => I, lease => 10, clock => Clock, members => [Node],
                                  ttl_owner => ?MANY_MS, keepalive_interval => 100}).

lease_lost_kills_and_attaches_anew(Config) ->
    _ = start(Config),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    Pid = running(Config, order(11)),
    ok = quorate_member_double:order(double(Config), lease_lost, #{incarnation => I}),
    await_end(Pid),
    new_incarnation(Config, I).

greater_epoch_replaces_what_runs(Config) ->
    _ = start(Config),
    Old = running(Config, order(11)),
    ok = logger:add_handler(ct_agent, ct_agent, #{config => self()}),
    ok = send_start(Config, order(12)),
    ?assertMatch({?ID, 11, superseded}, report(Config, stopped)),
    ?assertNot(is_process_alive(Old)),
    %% After a slow kill the agent drops the order, which a member repeats.
    receive
        {logged, "quorate: sandbox alice, epoch 11: killed, waiting" ++ _} ->
            ok = send_start(Config, order(12))
    after 0 ->
        ok
    end,
    {?ID, 12, New} = report(Config, started),
    ?assertNotEqual(Old, New),
    ok = send_start(Config, order(11)),
    settle(Config),
    ?assert(is_process_alive(New)),
    no_report(Config, started).

claim_of_an_older_lease_is_not_started(Config) ->
    _ = start(Config),
    ok = send_start(Config, order(10)),
    settle(Config),
    no_report(Config, started),
    no_report(Config, failed).

writes_are_numbered(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(state_replicator, replicate_state, [Id, Epoch, State, Options]) ->
                                {ok, {Id, Epoch, State, Options}}
                        end),
    Pid = running(Config, order(11)),
    ?assertEqual({ok, {?ID, 11, a, #{seq => 1}}},
                 in_child(Pid, fun() -> quorate:replicate_state(a) end)),
    ?assertEqual({ok, {alice, 11, b, #{seq => 2}}}, quorate:replicate_state(alice, 11, b)),
    ?assertEqual({ok, {"alice", 11, b, #{seq => 3}}}, quorate:replicate_state("alice", 11, b)),
    ?assertEqual({ok, {?ID, 10, c, #{}}}, quorate:replicate_state(?ID, 10, c)),
    ?assertEqual({ok, {<<"bob">>, 11, c, #{}}}, quorate:replicate_state(<<"bob">>, 11, c)).

stale_checkpoint_kills(Config) ->
    _ = start(Config),
    ok = answer(Config, fun(_, _, _) -> {error, {stale_epoch, 12}} end),
    Options = #{checkpoint => #{interval => 10, callback => {erlang, process_info}}},
    Pid = running(Config, (order(11))#{options := term_to_binary(Options)}),
    await_end(Pid),
    ?assertEqual({?ID, 11, stale_epoch}, report(Config, stopped)).

planned_stop_hands_over(Config) ->
    Sup = start(Config),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    Test = self(),
    ok = answer(Config, fun(_, F, Args) -> Test ! {called, F, Args}, {ok, #{}} end),
    Options = #{checkpoint => #{callback => {erlang, is_process_alive}}},
    Pid = running(Config, (order(11))#{options := term_to_binary(Options)}),
    ok = stop(Sup),
    ?assertNot(is_process_alive(Pid)),
    receive {called, replicate_state, [?ID, 11, true, _]} -> ok after 0 -> ct:fail(no_state) end,
    ?assertEqual(#{incarnation => I}, report(Config, detach)),
    no_report(Config, stopped).

call_goes_to_another_member(Config) ->
    Other = quorate_member_double:start(peer:random_name(other)),
    ok = quorate_member_double:set(Other, #{answer => fun(_, _, _) -> from_other end}),
    _ = start(Config, [Other]),
    _ = quorate_member_double:attached(double(Config)),
    ?assertEqual({error, not_found}, quorate:sandbox(?ID)),
    ok = quorate_member_double:stop(double(Config)),
    ?assertEqual(from_other, quorate:sandbox(?ID)),
    ?assertEqual(from_other, quorate:stop_sandbox(?ID)),
    quorate_member_double:stop(Other),
    ?assertEqual({error, no_member}, quorate:sandbox(?ID)).

unknown_messages_change_nothing(Config) ->
    _ = start(Config),
    Pid = running(Config, order(11)),
    Agent = whereis(quorate_agent),
    [quorate_agent ! M || M <- [x, {quorate, 2, start, #{}}, {quorate, 1, start, #{}},
                                {quorate, 1, attached, x}, {quorate, 1, renewed, #{}},
                                {quorate, 1, lease_lost, #{incarnation => x}},
                                {quorate, 1, dance, 1}, {'DOWN', make_ref(), process, Pid, x},
                                {sandbox, self(), {started, Pid}}]],
    ok = send_start(Config, order(11)),
    ?assertEqual({?ID, 11, Pid}, report(Config, started)),
    ?assertEqual(Agent, whereis(quorate_agent)).

agent_that_crashed_leaves_nothing_running(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    #{incarnation := Old} = quorate_member_double:attached(double(Config)),
    _ = running(Config, order(11, {ct_agent, start_tree, []})),
    Pids = receive {tree, Tree} -> Tree end,
    exit(whereis(quorate_agent), kill),
    lists:foreach(fun ct_agent:await_end/1, Pids),
    new_incarnation(Config, Old).

a_name_in_use_is_logged_once(Config) ->
    ok = quorate_member_double:set(double(Config), #{attach => false}),
    _ = start(Config),
    ok = logger:add_handler(ct_agent, ct_agent, #{config => self()}),
    Refuse = fun(Reason) ->
        _ = quorate_member_double:attached(double(Config)),
        ok = quorate_member_double:order(double(Config), refused, Reason),
        settle(Config)
    end,
    [ok = Refuse({name_in_use, <<"first">>, <<"sec\nond">>}) || _ <- [1, 2, 3]],
    Text = logged(),
    [?assertNotEqual(nomatch, string:find(Text, Part)) || Part <- ["\"first\"", "\"sec\\nond\""]],
    ok = Refuse({name_in_use, <<"third">>, <<"sec\nond">>}),
    ?assertNotEqual(nomatch, string:find(logged(), "third")),
    ok = Refuse({name_in_use, a, b}),
    ok = logger:remove_handler(ct_agent),
    receive {logged, More} -> ct:fail(More) after 0 -> ok end,
    ok = quorate_member_double:set(double(Config), #{attach => true}),
    ok = quorate_agent:await_attached(?WAIT_MS).

%% It grants the lease, since it ignores the release in the attach.
a_member_before_0_13_is_not_used(Config) ->
    ok = quorate_member_double:set(double(Config), #{release => <<"0.9.0">>}),
    ok = logger:add_handler(ct_agent, ?MODULE, #{config => self(), level => error}),
    _ = start(Config),
    Text = logged(),
    ok = logger:remove_handler(ct_agent),
    [?assertNotEqual(nomatch, string:find(Text, Part)) || Part <- ["0.9.0", "to 0.13 first"]],
    {ok, Own} = application:get_key(quorate, vsn),
    ?assertEqual(list_to_binary(Own), map_get(release, report(Config, attach))),
    ok = send_start(Config, order(11)),
    ok = settle(Config),
    ok = no_report(Config, started),
    ?assertNot(quorate_lease_end:is_ahead()).

%% An outage of the store can fail the checkpoints first, and end the lease later.
lost_changes_are_logged(Config) ->
    _ = start(Config),
    Failing = #{checkpoint => #{interval => 10, callback => {erlang, error}}},
    _ = running(Config, with_options(11, Failing)),
    true = quorate_ct:await(failing, fun() -> quorate_checkpoint_health:is_failing(?ID) end),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self(), level => error}),
    try
        _ = ct_agent:lose_lease(Config),
        ?assertNotEqual(nomatch, string:find(logged(), "their checkpoints were failing")),
        ?assertNotEqual(nomatch, string:find(logged(), ?ID))
    after
        logger:remove_handler(?MODULE)
    end.

%% Each renewal of the lease sees it, so the second report would follow the first.
a_scheduler_that_goes_offline_is_logged(Config) ->
    _ = start_expiring(Config),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self(), level => error}),
    Online = erlang:system_flag(schedulers_online, 1),
    try
        ?assertNotEqual(nomatch, string:find(logged(), "schedulers_online")),
        receive {logged, More} -> ct:fail(More) after 1000 -> ok end
    after
        _ = erlang:system_flag(schedulers_online, Online),
        logger:remove_handler(?MODULE)
    end.

log(Event, #{config := Test}) -> Test ! {logged, logger_formatter:format(Event, #{})}.

logged() ->
    receive {logged, Text} -> Text after ?WAIT_MS -> ct:fail(not_logged) end.
