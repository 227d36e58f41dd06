%% SPDX-License-Identifier: Apache-2.0
%% Available and provisional sandboxes on a worker without a lease, against a member's double.
-module(agent_available_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include("ct_agent.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_agent, [stop/1, double/1, start/1, order/1, order/2, send_start/2, send_stop/2, report/2,
                   no_report/2, settle/1, running/2, await_end/1, answer/2, start_expiring/1,
                   let_expire/1, lose_lease/1, in_child/2, context/0, new_incarnation/2,
                   lease_again/1, without_a_lease/1, provisional/3, provisional/4, provisional/5]).

all() ->
    [available_goes_on_without_a_lease, what_goes_on_is_taken_over, provisional_start_is_answered,
     nobody_else_starts_provisionally, nothing_is_provisional_under_a_lease,
     provisional_one_is_offered, provisional_one_goes_on_as_the_owner,
     provisional_one_of_other_terms_ends, provisional_one_says_nothing_of_a_strong_one,
     provisional_child_starts_again, what_is_owned_by_another_gives_its_state,
     stale_checkpoint_of_an_available_one_is_asked,
     available_that_starts_or_stops_ends_with_the_lease, what_fails_without_a_majority_waits,
     available_ends_with_its_agent, planned_stop_ends_what_goes_on].

init_per_testcase(_, Config) -> ct_agent:set_up(Config).

end_per_testcase(_, _) -> ct_agent:clean_up().

available(Epoch) -> (order(Epoch))#{mode => available}.

%% What a new run attaches with.
running_of_another(Config, Old) ->
    case quorate_member_double:attached(double(Config)) of
        #{incarnation := Old} -> running_of_another(Config, Old);
        #{running := Running} -> Running
    end.

%% Until the lease is over: the member is told that not all has ended.
fenced(Config, Old) -> ?assertEqual(#{incarnation => Old}, report(Config, fenced)).

available_goes_on_without_a_lease(Config) ->
    _ = start_expiring(Config),
    Pid = running(Config, available(11)),
    ok = send_start(Config, (order(12))#{id => <<"strong">>}),
    {<<"strong">>, 12, Strong} = report(Config, started),
    Old = let_expire(Config),
    await_end(Strong),
    fenced(Config, Old),
    no_report(Config, detach),
    ?assert(is_process_alive(Pid)),
    ?assertEqual([{?ID, 11, Pid}], running_of_another(Config, Old)),
    %% Asked about that run later on, it says so again.
    #{node := Node} = double(Config),
    ok = quorate_member_double:order(double(Config), probe, #{incarnation => Old, member => Node}),
    fenced(Config, Old),
    ?assertEqual(11, in_child(Pid, fun quorate:epoch/0)).

what_goes_on_is_taken_over(Config) ->
    _ = start(Config),
    Pid = running(Config, available(11)),
    _ = context(),
    Old = lose_lease(Config),
    fenced(Config, Old),
    ok = lease_again(Config),
    [{?ID, 11, Pid}] = running_of_another(Config, Old),
    Order = (available(25))#{prior => 11},
    ok = send_start(Config, Order),
    ?assertEqual({?ID, 25, Pid}, report(Config, started)),
    ?assertEqual(25, in_child(Pid, fun quorate:epoch/0)),
    ok = send_start(Config, Order),
    ?assertEqual({?ID, 25, Pid}, report(Config, started)),
    receive {child, _, _} -> ct:fail(started_again) after 0 -> ok end,
    %% Its writes are those of the later epoch, and numbered again.
    ok = answer(Config, fun(state_replicator, replicate_state, Args) -> {ok, Args} end),
    ?assertEqual({ok, [?ID, 25, a, #{seq => 1}]},
                 in_child(Pid, fun() -> quorate:replicate_state(a) end)),
    ?assertEqual({ok, [?ID, 11, b, #{}]}, quorate:replicate_state(?ID, 11, b)),
    ok = send_stop(Config, 25),
    ?assertEqual({?ID, 25, shutdown}, report(Config, stopped)),
    await_end(Pid).

provisional_start_is_answered(Config) ->
    I = without_a_lease(Config),
    ok = provisional(Config, I, 7),
    {7, started, 0, Pid} = report(Config, provisional),
    ?assertMatch(#{id := ?ID, epoch := 0, state := undefined}, context()),
    ?assertEqual(0, in_child(Pid, fun quorate:epoch/0)),
    ok = provisional(Config, I, 8),
    ?assertEqual({8, exists, 0, Pid}, report(Config, provisional)),
    no_report(Config, started),
    %% Who asks next is told by the attach.
    #{running := []} = await_attach(Config, fun(#{provisional := Ids}) -> Ids =:= [?ID] end),
    true = exit(Pid, kill),
    _ = context(),
    stop(whereis(quorate_sup)),
    _ = start(Config),
    #{incarnation := I1} = await_attach(Config, fun(#{incarnation := I1}) -> I1 =/= I end),
    ok = provisional(Config, I1, 9, #{}, {ct_agent, fail, []}),
    ?assertMatch({9, failed, 0, _}, report(Config, provisional)),
    no_report(Config, failed).

await_attach(Config, Is) ->
    Body = quorate_member_double:attached(double(Config)),
    case Is(Body) of
        true -> Body;
        false -> await_attach(Config, Is)
    end.

%% What it takes to be heard is what an attach has told, and to be a member.
nobody_else_starts_provisionally(Config) ->
    I = without_a_lease(Config),
    ok = provisional(Config, <<0:128>>, 7),
    Order = #{incarnation => I, member => node(), number => 8, id => ?ID,
              spec => term_to_binary({ct_agent, start_link, [self()]}),
              options => term_to_binary(#{})},
    ok = quorate_member_double:order(double(Config), provisional, Order),
    ok = quorate_member_double:order(double(Config), provisional, Order#{number := a}),
    settle(Config),
    no_report(Config, provisional),
    ?assertEqual([], quorate_node_table:list()).

nothing_is_provisional_under_a_lease(Config) ->
    _ = start(Config),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    ok = quorate_agent:await_attached(?WAIT_MS),
    ok = provisional(Config, I, 7),
    ?assertEqual({7, refused, 0, leased}, report(Config, provisional)),
    ?assertEqual([], quorate_node_table:list()).

%% Again and again, as long as nothing is said to it.
provisional_one_is_offered(Config) ->
    I = without_a_lease(Config),
    ok = provisional(Config, I, 7),
    {7, started, 0, Pid} = report(Config, provisional),
    no_report(Config, offer),
    ok = quorate_member_double:set(double(Config), #{attach => true, lease => 20}),
    {I, ?ID, Pid, Spec, Options} = report(Config, offer),
    ?assertEqual({ct_agent, start_link, [self()]}, binary_to_term(Spec)),
    ?assertEqual(#{}, binary_to_term(Options)),
    ?assertEqual({I, ?ID, Pid, Spec, Options}, report(Config, offer)).

provisional_one_goes_on_as_the_owner(Config) ->
    I = without_a_lease(Config),
    ok = provisional(Config, I, 7),
    {7, started, 0, Pid} = report(Config, provisional),
    _ = context(),
    ok = quorate_member_double:set(double(Config), #{attach => true, lease => 20}),
    {I, ?ID, Pid, _, _} = report(Config, offer),
    Order = (available(25))#{prior => 0},
    ok = send_start(Config, Order),
    ?assertEqual({?ID, 25, Pid}, report(Config, started)),
    ?assertEqual(25, in_child(Pid, fun quorate:epoch/0)),
    receive {child, _, _} -> ct:fail(started_again) after 0 -> ok end,
    settle(Config),
    flush_offers(Config),
    %% No offer follows in the time of two.
    receive after 1100 -> ok end,
    no_report(Config, offer),
    %% It is the lease's from now on, and continues as what it is.
    Old = lose_lease(Config),
    fenced(Config, Old),
    ?assert(is_process_alive(Pid)),
    ?assertEqual([{?ID, 25, Pid}], running_of_another(Config, Old)).

flush_offers(Config) ->
    #{node := Node} = double(Config),
    receive {double, Node, {offer, _}} -> flush_offers(Config) after 0 -> ok end.

%% Somebody created another one of that id, which the log gave to this worker.
provisional_one_of_other_terms_ends(Config) ->
    {Pid, About} = given_up(Config, #{conflict => latest}, available),
    ?assertMatch(#{owner_epoch := 25, policy := latest, decision := duplicate}, About),
    %% The agent ignores orders for a sandbox that is still stopping.
    true = quorate_ct:await(stopped, fun() -> quorate_node_table:list() =:= [] end),
    ?assertNotEqual(Pid, running(Config, (available(25))#{prior => 0})).

provisional_one_says_nothing_of_a_strong_one(Config) ->
    {_, About} = given_up(Config, #{conflict => latest}, strong),
    ?assertMatch(#{owner_epoch := 25, policy := registered, decision := registered}, About).

given_up(Config, Options, Mode) ->
    Test = self(),
    ok = answer(Config, fun(conflict_resolver, keep_copy, Args) -> Test ! {kept, Args}, {ok, 1};
                           (_, _, _) -> {error, not_found}
                        end),
    I = without_a_lease(Config),
    Checkpoint = #{interval => 60000, callback => {erlang, is_process_alive}},
    ok = provisional(Config, I, 7, Options#{checkpoint => Checkpoint}),
    {7, started, 0, Pid} = report(Config, provisional),
    _ = context(),
    ok = quorate_member_double:set(double(Config), #{attach => true, lease => 20}),
    {I, ?ID, Pid, _, _} = report(Config, offer),
    ok = send_start(Config, (available(25))#{mode => Mode, prior => 0}),
    await_end(Pid),
    receive
        {kept, [?ID, 0, true, About]} -> {Pid, About}
    after ?WAIT_MS -> ct:fail(not_kept)
    end.

%% By itself: there is no state that it would have to wait for.
provisional_child_starts_again(Config) ->
    I = without_a_lease(Config),
    ok = provisional(Config, I, 7),
    {7, started, 0, Pid} = report(Config, provisional),
    _ = context(),
    true = exit(Pid, kill),
    ?assertMatch(#{epoch := 0, state := undefined}, context()).

%% Another one had it in between, so it does not continue; nor is its state lost.
what_is_owned_by_another_gives_its_state(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(conflict_resolver, keep_copy, Args) -> Test ! {kept, Args}, {ok, 1};
                           (_, _, _) -> {error, not_found}
                        end),
    Options = #{checkpoint => #{interval => 60000, callback => {erlang, is_process_alive}},
                conflict => registered},
    Pid = running(Config, (available(11))#{options := term_to_binary(Options)}),
    Old = lose_lease(Config),
    fenced(Config, Old),
    ok = lease_again(Config),
    _ = running_of_another(Config, Old),
    ok = send_start(Config, (available(25))#{prior => 24}),
    await_end(Pid),
    receive
        {kept, [?ID, 11, true, About]} -> ?assertMatch(#{owner_epoch := 25}, About)
    after ?WAIT_MS -> ct:fail(not_kept)
    end,
    ?assertEqual({?ID, 11, not_owner}, report(Config, stopped)),
    ?assertNotEqual(Pid, running(Config, (available(25))#{prior => 24})).

stale_checkpoint_of_an_available_one_is_asked(Config) ->
    _ = start(Config),
    #{incarnation := I} = quorate_member_double:attached(double(Config)),
    ok = answer(Config, fun(_, _, _) -> {error, {stale_epoch, 12}} end),
    Options = #{checkpoint => #{interval => 10, callback => {erlang, process_info}}},
    Pid = running(Config, (available(11))#{options := term_to_binary(Options)}),
    ?assertEqual({I, [{?ID, 11, Pid}]}, report(Config, running)),
    ?assert(is_process_alive(Pid)).

available_that_starts_or_stops_ends_with_the_lease(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    _ = running(Config, (order(11, {ct_agent, start_tree, []}))#{mode => available}),
    Pids = receive {tree, Tree} -> Tree end,
    ok = send_start(Config, (order(12, {ct_agent, hang, []}))#{id => <<"bob">>, mode => available}),
    Hanging = receive {hanging, P} -> P end,
    ok = send_stop(Config, 11),
    Old = lose_lease(Config),
    lists:foreach(fun ct_agent:await_end/1, [Hanging | Pids]),
    ?assertEqual(#{incarnation => Old}, report(Config, detach)),
    no_report(Config, fenced),
    ?assertEqual([], running_of_another(Config, Old)).

%% What was acknowledged is not known then; it starts with that under the new epoch.
what_fails_without_a_majority_waits(Config) ->
    _ = start(Config),
    Test = self(),
    ok = answer(Config, fun(state_replicator, recover_state, _) ->
                                Test ! asked,
                                {error, no_quorum}
                        end),
    Pid = running(Config, available(11)),
    _ = context(),
    Old = lose_lease(Config),
    fenced(Config, Old),
    [{?ID, 11, Pid}] = running_of_another(Config, Old),
    Pid ! {exit, crash},
    receive asked -> ok after ?WAIT_MS -> ct:fail(not_asked) end,
    receive {child, _, _} -> ct:fail(started) after 0 -> ok end,
    ok = answer(Config, fun(state_replicator, recover_state, _) -> {ok, newest, {11, 3}} end),
    ok = lease_again(Config),
    ok = send_start(Config, (available(25))#{prior => 11}),
    #{state := {ok, newest}, version := {11, 3}} = Context = context(),
    ?assert(lists:member(maps:get(epoch, Context), [11, 25])),
    Now = another(Config, 25, Pid),
    ?assertEqual(25, in_child(Now, fun quorate:epoch/0)).

%% Until it is reported to run under this epoch, as another process: that one.
another(Config, Epoch, Pid) ->
    case report(Config, started) of
        {?ID, Epoch, Other} when Other =/= Pid -> Other;
        _ -> another(Config, Epoch, Pid)
    end.

%% Who holds what it runs is not known any more.
available_ends_with_its_agent(Config) ->
    true = register(ct_agent, self()),
    _ = start(Config),
    #{incarnation := Old} = quorate_member_double:attached(double(Config)),
    _ = running(Config, (order(11, {ct_agent, start_tree, []}))#{mode => available}),
    Pids = receive {tree, Tree} -> Tree end,
    exit(whereis(quorate_agent), kill),
    lists:foreach(fun ct_agent:await_end/1, Pids),
    new_incarnation(Config, Old).

planned_stop_ends_what_goes_on(Config) ->
    Sup = start(Config),
    Pid = running(Config, available(11)),
    Old = lose_lease(Config),
    fenced(Config, Old),
    ok = stop(Sup),
    ?assertNot(is_process_alive(Pid)).
