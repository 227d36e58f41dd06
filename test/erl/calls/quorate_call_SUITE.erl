%% SPDX-License-Identifier: Apache-2.0
%% The short ways of calls to members, against doubles: many calls in one message, and a
%% registration that doesn't ask the agent.
-module(quorate_call_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 10000).
%% More than go alone.
-define(CALLERS, 20).

all() ->
    [a_lost_request_is_not_sent_again, a_name_of_an_earlier_lease_is_refused,
     a_long_timeout_goes_to_the_member, a_lost_write_may_have_happened,
     answers_come_before_the_loss].

init_per_suite(Config) ->
    Config.

end_per_suite(_) ->
    ok.

init_per_testcase(Case, Config) ->
    Doubles = [quorate_member_double:start(peer:random_name(Case)) || _ <- [first, second]],
    Nodes = [Node || #{node := Node} <- Doubles],
    {ok, Sup} = quorate_sup:start_link([{member, {existing, Nodes}}]),
    true = unlink(Sup),
    _ = quorate_member_double:attached(hd(Doubles)),
    [{doubles, Doubles}, {sup, Sup} | Config].

end_per_testcase(_, Config) ->
    ok = gen_server:stop(?config(sup, Config), shutdown, ?WAIT_MS),
    [catch quorate_member_double:stop(Double) || Double <- ?config(doubles, Config)].

%% The member may have carried it out, whether it came alone or with others.
a_lost_request_is_not_sent_again(Config) ->
    [#{node := Node, pid := Pid} = First, Second] = ?config(doubles, Config),
    ok = quorate_member_double:set(Second, #{answer => fun(_, _, _) -> again end}),
    connect(First),
    ok = quorate_member_double:set(First, #{answer => fun(_, _, _) -> timer:sleep(infinity) end}),
    %% Otherwise the connection may keep up with the callers, and send each call alone.
    {Connection, _} = quorate_node_table:connection(Node),
    true = erlang:suspend_process(Connection),
    Callers = callers(),
    true = quorate_ct:await(queued, fun() ->
        {messages, Queued} = process_info(Connection, messages),
        length([Call || {call, Call} <- Queued]) + lists:sum(waiting(Pid)) =:= ?CALLERS - 1
    end),
    true = erlang:resume_process(Connection),
    true = quorate_ct:await(sent, fun() -> lists:sum(waiting(Pid)) =:= ?CALLERS - 1 end),
    ?assert(length(waiting(Pid)) < ?CALLERS - 1),
    ok = quorate_member_double:stop(First),
    ?assertEqual([{error, timeout}], answers(Callers)).

answers_come_before_the_loss(Config) ->
    [#{node := Node} = First, _] = ?config(doubles, Config),
    connect(First),
    ok = quorate_member_double:set(First, #{shows_batches => true}),
    Callers = ct_batches:send(Node, [fun() -> quorate:stop_sandbox(Id) end || Id <- [a, b, c]]),
    [{answers_to, Connection}, {{_, [[alias | A] | _]}, _}, _, {{_, [[alias | C] | _]}, _}] =
        receive {double, Node, {calls, Calls}} -> Calls end,
    true = erlang:suspend_process(Connection),
    _ = erpc:call(Node, erlang, send, [Connection, {quorate, 1, answers, [{C, third}, {A, ok}]}]),
    ok = quorate_member_double:stop(First),
    true = erlang:resume_process(Connection),
    ?assertEqual([ok, {error, timeout}, third], ct_server:results(Callers)).

a_lost_write_may_have_happened(Config) ->
    [First, Second] = ?config(doubles, Config),
    Write = fun() -> quorate:replicate_state(<<"a">>, 1, state, #{seq => 1}) end,
    Crash = #{answer => fun(_, replicate_state, _) -> halt(); (_, _, _) -> {error, busy} end},
    ok = quorate_member_double:set(First, Crash),
    ok = quorate_member_double:set(Second, #{answer => fun(_, _, _) -> {error, no_quorum} end}),
    ?assertEqual({error, timeout}, Write()),
    ?assertEqual({error, no_quorum}, quorate_ct:retry(unsent, [timeout], Write)),
    ok = quorate_member_double:set(Second, Crash),
    ?assertEqual({error, timeout}, Write()),
    ?assertEqual({error, no_member}, quorate_ct:retry(unsent, [timeout], Write)).

a_long_timeout_goes_to_the_member(Config) ->
    [First, _] = ?config(doubles, Config),
    ok = quorate_member_double:set(First, #{answer => fun(_, _, Args) -> Args end}),
    ?assertEqual([<<"a">>], quorate:recover_state(<<"a">>, 5000)),
    ?assertEqual([<<"a">>, #{timeout => 9000}], quorate:recover_state(<<"a">>, 9000)).

%% The cluster has freed it with that lease.
a_name_of_an_earlier_lease_is_refused(Config) ->
    [First, _] = ?config(doubles, Config),
    Grant = fun(Epoch) ->
        Answer = fun(_, register, _) -> {ok, Epoch}; (_, _, _) -> ok end,
        ok = quorate_member_double:set(First, #{answer => Answer}),
        quorate:register(Epoch, self(), #{})
    end,
    true = quorate_ct:await(lease, fun quorate_lease_end:is_ahead/0),
    ?assertEqual({error, {badarg, not_a_worker}}, Grant(9)),
    ?assertEqual(undefined, quorate_name_monitor:find(9)),
    ?assertEqual({ok, 11}, Grant(11)),
    ?assertEqual(ok, quorate:unregister(11, self())).

%% Internals
%% The first answer opens the connection.
connect(#{node := Node}) ->
    {error, not_found} = quorate:sandbox(<<"any">>),
    true = quorate_ct:await(open, fun() -> quorate_node_table:connection(Node) =/= undefined end).

callers() ->
    [spawn_monitor(fun() -> exit({answer, quorate:stop_sandbox(<<"any">>)}) end)
     || _ <- lists:seq(1, ?CALLERS)].

answers(Callers) ->
    lists:usort([receive {'DOWN', Ref, process, Pid, {answer, Answer}} -> Answer end
                 || {Pid, Ref} <- Callers]).

%% The calls in each message that the double hasn't read.
waiting(Pid) ->
    {messages, Messages} = erpc:call(node(Pid), erlang, process_info, [Pid, messages]),
    [1 || {'$gen_call', _, _} <- Messages]
        ++ [length(Calls) || {quorate, 1, calls, [{answers_to, _} | Calls]} <- Messages].
