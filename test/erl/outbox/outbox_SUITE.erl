%% SPDX-License-Identifier: Apache-2.0
%% Messages between servers, and what they share with jobs and projections: in local mode, and with
%% three members and two workers.
-module(outbox_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, call/2, send/2, set/2, id/1, items/1, await/3, sleep/1, finding/2, job/2,
                    kill/1, address/1, await_ahead/1, isolate/1]).
-import(ct_outbox_group, [on/2]).

-define(GATE, {ct_outbox, gate, []}).
-define(ONCE, [{max_attempts, 1}]).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [invalid_actions, a_full_outbox, messages_in_order, a_failing_receiver, undelivered,
             without_the_callback, late_copies, a_sender_that_is_gone, a_revert,
             a_reverted_receiver, dropped_work, undelivered_to_a_deleted_sender],
    [{local, [], Cases ++ [many_senders]},
     {cluster, [], Cases ++ [options_in_advance, moves_and_crashes, findings, isolated,
                             isolated_and_stuck]}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(Group, Config) -> ct_outbox_group:stop(Group, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

%% This module is a server without handle_async/3 and handle_undelivered/4.
init(Key) -> ct_outbox:init(Key).
handle_call(Request, From, Items) -> ct_outbox:handle_call(Request, From, Items).

invalid_actions(Config) -> on(Config, fun() ->
    [?assertMatch({error, {exception, error, Reason, _}} when element(1, Reason) =:= Tag,
                  call(Key, {[lost], [Action]}))
     || {Key, Action, Tag} <- [{1, {job, j, fun() -> ok end}, bad_return},
                               {1, {job, j, ?GATE, [{max_attempts, 0}]}, bad_return},
                               {1, {job, j, ?GATE, [{attempts, 1}]}, bad_return},
                               {{?MODULE, 1}, {job, j, ?GATE}, missing_callback},
                               {1, {send, nobody, hello}, bad_return},
                               {1, send({no_such_module, 1}, hello), cannot_send},
                               {1, send({?MODULE, 1}, hello), cannot_send},
                               {1, send(<<>>, hello), cannot_send}]],
    ?assertMatch({error, {not_saved, _}}, call(1, {[unsavable], [job(j, 1), send(2, lost)]})),
    act(1, [plain], []),
    ?assertEqual(#{vsn => 1, state => [plain]}, ct_outbox:value(1)),
    ?assertEqual(not_found, ct_outbox:status(2)),
    ?assertEqual({error, {badarg, project}}, quorate_server:reproject(ct_outbox))
end).

%% Messages

a_full_outbox(Config) -> on(Config, fun() ->
    set(failing, [1]),
    ?assertEqual({error, {not_saved, {limit, outbox_size}}},
                 call(1, {[lost], [send(2, <<0:(17 bsl 23)>>)]})),
    act(1, [full], [{send, {ct_outbox, 2}, N, [{max_attempts, 99}]} || N <- lists:seq(1, 1000)]),
    ?assertEqual({error, busy}, call(1, {[lost], [job(j, 1)]})),
    act(1, [kept], []),
    set(failing, []),
    await(items, 2, lists:seq(1, 1000)),
    ?assertEqual([full, kept], items(1))
end).

%% With a cycle, and a message to the sender itself.
messages_in_order(Config) -> on(Config, fun() ->
    [act(1, [], [send(2, {act, [send(2, N), send(1, N)]})]) || N <- lists:seq(1, 30)],
    [await(items, Key, lists:seq(1, 30)) || Key <- [1, 2]],
    [await(work, Key, []) || Key <- [1, 2]],
    await_ahead(fun() -> [ct_outbox:senders(Key) || Key <- [1, 2]] =:= [#{}, #{}] end)
end).

many_senders(Config) -> on(Config, fun() ->
    Keys = lists:seq(2, 151),
    act(0, [], [send(Key, {act, [send(1, Key)]}) || Key <- Keys]),
    [await(work, Key, []) || Key <- [0 | Keys]],
    ?assertEqual(Keys, lists:sort(items(1))),
    await(senders, 1, #{})
end).

a_failing_receiver(Config) -> on(Config, fun() ->
    set(failing, [b]),
    act(1, [sent], [send(2, a), {send, {ct_outbox, 2}, b, #{max_attempts => 99}}, send(2, c),
                    send(3, d)]),
    await(work, 1, [{message, waiting}, {message, waiting}]),
    ?assertMatch({ok, [#{to := {ct_outbox, <<"2">>}, message := b, reason := <<"error: no_good">>},
                       #{message := c}]}, quorate_server:work(id(1))),
    ?assertEqual([[a], [d]], [items(2), items(3)]),
    ok = quorate_server:delete({ct_outbox, 1}, 30000),
    ?assertEqual({ok, [<<"2">>, <<"3">>]}, quorate_server:keys(ct_outbox)),
    set(failing, []),
    await(items, 2, [a, b, c]),
    await(status, 1, not_found)
end).

%% The refusal holds when the receiver would take the message, and through a crash.
undelivered(Config) -> on(Config, fun() ->
    set(failing, [b, undelivered]),
    act(1, [], [{send, {ct_outbox, 2}, Item, ?ONCE} || Item <- [a, b, c]]),
    true = quorate_ct:await(refused, fun() ->
        lists:keymember(refused, 3, maps:values(ct_outbox:senders(2)))
    end),
    [{Sender, {Number, Epoch, _, _}}] = maps:to_list(ct_outbox:senders(2)),
    set(failing, [undelivered]),
    kill(2),
    ?assertMatch({ok, #{refused := true}}, deliver(Sender, Epoch, Number, b)),
    set(failing, []),
    await(items, 2, [a, c]),
    ?assertMatch([{undelivered, <<"2">>, b, {exception, error, no_good, _}}], items(1)),
    act(3, [], [{send, {ct_outbox, 2}, unsavable, ?ONCE}]),
    await(work, 3, []),
    ?assertMatch([{undelivered, _, unsavable, {not_saved, _}}], items(3))
end).

undelivered_to_a_deleted_sender(Config) -> on(Config, fun() ->
    set(failing, [undelivered]),
    act(1, [sent], [{send, {ct_outbox, 2}, poison, ?ONCE}]),
    await(work, 1, [{message, waiting}]),
    ok = quorate_server:delete({ct_outbox, 1}, 30000),
    set(failing, []),
    {ok, _} = quorate_server:release_work(id(1), waiting),
    await(work, 1, []),
    ?assertMatch([{undelivered, <<"2">>, poison, _}], items(1))
end).

without_the_callback(Config) -> on(Config, fun() ->
    Sender = {?MODULE, 1},
    set(failing, [b]),
    act(Sender, [sent], [{send, {ct_outbox, 2}, Item, ?ONCE} || Item <- [poison, b]]),
    await(work, Sender, [{message, waiting}, {message, waiting}]),
    %% A worker that has just attached wakes the servers with stuck messages, for their findings.
    [?awaitMatch(idle, sys:get_state({quorate_stuck_work, Node}))
     || is_alive(), #{node := Node} <- ?config(workers, Config)],
    sleep(Sender),
    {ok, [#{at := At} | _]} = quorate_server:work(Sender),
    ?assert(At > quorate_server:now() + 3000000),
    ?assertEqual({ok, 0}, quorate_server:discard_work(Sender)),
    ?assertEqual(sleeping, ct_outbox:status(Sender)),
    ?assertEqual({ok, 1}, quorate_server:discard_work(Sender, waiting)),
    await(work, Sender, [{message, waiting}]),
    set(failing, []),
    ?assertEqual({ok, 1}, quorate_server:release_work(all, waiting)),
    await(items, 2, [b])
end).

%% A former owner sends its message again, after the receiver has forgotten it and was removed.
late_copies(Config) -> on(Config, fun() ->
    act(1, [sent], [send(2, a)]),
    #{outbox := #{stream := Stream, last := {Epoch, _} = Number}} = ct_outbox:value(1),
    Sender = {id(1), Stream},
    await(work, 1, []),
    sleep(1),
    {ok, _} = quorate:wake(id(1), #{timeout => 30000}),
    _ = deliver(Sender, Epoch, Number, a),
    ?assertEqual([a], items(2)),
    ok = quorate_server:delete({ct_outbox, 2}, 30000),
    await_ahead(fun() -> ct_outbox:status(2) =:= not_found end),
    ?assertMatch({error, {stale_epoch, _}}, deliver(Sender, Epoch, Number, a)),
    %% A copy with a ticket, from before the receiver forgot the sender.
    Offer = fun(Ticket) ->
        quorate_server_client:outbox(address(2), {deliver, Sender, Epoch, Ticket,
                                                  [{Number, {cast, b}}]}, true, 30000)
    end,
    {ok, {ticket, Issued}} = Offer(none),
    [?assertMatch({ok, #{last := Number}}, Offer(Issued)) || _ <- [first, again]],
    await_ahead(fun() -> ct_outbox:senders(2) =:= #{} end),
    ?assertMatch({ok, {ticket, _}}, Offer(Issued)),
    ?assertEqual([b], items(2))
end).

%% The number outlasts a delete while the sender has the message.
a_sender_that_is_gone(Config) -> on(Config, fun() ->
    set(failing, [undelivered]),
    act(1, [sent], [send(2, a), {send, {ct_outbox, 2}, poison, ?ONCE}]),
    await(work, 1, [{message, waiting}]),
    ok = quorate_server:delete({ct_outbox, 2}, 30000),
    await_ahead(fun() -> [N || {_, _, _, {_, N}} <- maps:values(ct_outbox:senders(2))] > [0] end),
    ok = quorate:stop_sandbox(id(1)),
    await_ahead(fun() -> ct_outbox:status(2) =:= not_found end)
end).

%% Undone writes; outbox_held_SUITE has the other ways

a_revert(Config) -> on(Config, fun() ->
    set(options, #{history => true, project => true}),
    set(failing, [m]),
    act(1, [first], [{job, j, ?GATE, ?ONCE}, {send, {ct_outbox, 2}, m, [{max_attempts, 99}]}]),
    {ok, _, Version} = quorate_server:state_at({ct_outbox, 1}, latest),
    set(failing, []),
    set(open, true),
    await(work, 1, []),
    await_ahead(fun() -> ct_outbox:senders(2) =:= #{} end),
    ok = quorate_server:revert({ct_outbox, 1}, Version),
    await(row, 1, {changed, {view, [first]}}),
    act(1, [], [send(2, new)]),
    await(work, 1, [{job, held}, {message, held}]),
    ?assertEqual([m, new], items(2)),
    sleep(1),
    ?assertEqual({ok, [id(1)]}, quorate_server:held_work(all)),
    ?assertEqual({ok, 2}, quorate_server:release_work(ct_outbox)),
    await(items, 1, [first, {j, {ok, passed}}]),
    await(items, 2, [m, new, m]),
    ok = quorate_server:revert({ct_outbox, 1}, Version),
    ?assertEqual({ok, 2}, quorate_server:discard_work(id(1))),
    await(work, 1, []),
    ?assertEqual([[first], [m, new, m]], [items(1), items(2)])
end).

%% The failing message keeps the sender from confirming the first.
a_reverted_receiver(Config) -> on(Config, fun() ->
    set(options, #{history => true}),
    act(2, [first], []),
    act({?MODULE, 1}, [], [send(2, a), {send, {ct_outbox, 2}, poison, ?ONCE}]),
    await(items, 2, [first, a]),
    [{Sender, {Number, Epoch, _, _}}] = maps:to_list(ct_outbox:senders(2)),
    act(2, [], [send(3, only_the_outbox_changes)]),
    ok = quorate_server:revert({ct_outbox, 2}, previous),
    ?assertMatch({ok, #{last := Number}}, deliver(Sender, Epoch, Number, a)),
    ?assertEqual([first], items(2))
end).

%% After a slow read the warning has no counts. The suite's own node has no member to read from.
dropped_work(Config) -> on(Config, fun() ->
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_primary_filter(?MODULE, {fun(Event, Pid) -> Pid ! Event end, self()}),
    Counts = quorate_ct:await(reported, fun() ->
        act(1, [], [{job, j, ?GATE}, send(2, poison)]),
        ok = quorate:stop_sandbox(id(1)),
        receive #{msg := {"quorate: server ~ts is deleted with" ++ _, [_, Found]}} -> {true, Found}
        after 0 -> false
        end
    end),
    ok = logger:remove_primary_filter(?MODULE),
    ?assertMatch(#{jobs := 1, messages := 1}, Counts)
end),
    ?assertEqual({unknown, no_member}, quorate_outbox_client:counts(<<"ct_outbox/1">>)).

%% Only in a cluster

%% Only new servers get them, and only if their callbacks show a need.
options_in_advance(Config) -> on(Config, fun() ->
    Stored = fun(Key) ->
        act(Key, [a], []),
        {ok, _, Options} = quorate_chain_store:read(id(Key), 0, 30000),
        maps:with([outbox], Options)
    end,
    ?assertEqual(#{outbox => true}, Stored(1)),
    ?assertEqual(#{}, Stored({?MODULE, 1})),
    {ok, Address} = quorate_server_options:address({ct_outbox, 2}),
    {ok, InCode} = quorate_server_options:read(ct_outbox),
    {Spec, Before} = quorate_server_options:sandbox(Address, InCode),
    ?assertMatch({Spec, _}, quorate_server_options:new_sandbox(Address, InCode)),
    {ok, _} = quorate:ensure_sandbox(id(2), Spec, Before#{timeout => 30000}),
    ?assertEqual(#{}, Stored(2)),
    act(2, [], [{job, j, {erlang, abs, [-1]}}]),
    await(items, 2, [a, {j, {ok, 1}}])
end).

moves_and_crashes(Config) -> on(Config, fun() ->
    Workers = [Node || #{name := Node} <- quorate:workers()],
    [begin
         {ok, ok} = quorate_server:call({ct_outbox, 1}, {[], [send(2, N)]},
                                        #{request_id => true, timeout => 30000}),
         case N rem 10 of
             Key when Key =:= 1; Key =:= 2 -> kill(Key);
             Key when Key =:= 6; Key =:= 7 ->
                 quorate:move_sandbox(id(Key - 5), lists:nth(1 + N div 10 rem 2, Workers));
             _ -> ok
         end
     end || N <- lists:seq(1, 40)],
    await(work, 1, []),
    ?assertEqual(lists:seq(1, 40), items(2))
end).

findings(Config) -> on(Config, fun() ->
    set(options, #{project => true}),
    set(failing, [project, j, m]),
    act(1, [a], [{job, j, {erlang, abs, [1]}}]),
    act({?MODULE, 1}, [a], [{send, {ct_outbox, 2}, m, [{max_attempts, 99}]}]),
    await(findings, projections_lagging, [finding("no_good", 1)]),
    await(findings, work_failing, [finding("job: error: no_good", 1),
                                   finding("message: error: no_good", {?MODULE, 1})]),
    set(failing, []),
    await_ahead(fun() -> ct_outbox:work(1) ++ ct_outbox:work({?MODULE, 1}) =:= [] end),
    [await(findings, Check, []) || Check <- [projections_lagging, work_failing]]
end).

isolated(Config) -> on(Config, fun() ->
    set(options, #{project => true, history => true}),
    isolate(1),
    act(1, [], [{job, j, {erlang, node, []}}]),
    Items = [plain, {j, {ok, nonode@nohost}}],
    await(row, 1, {changed, {view, Items}}),
    [?assertMatch({error, {exception, error, {cannot_send, _, Reason}, _}}, call(1, {[], [Send]}))
     || {Send, Reason} <- [{send({ct_server, 1}, a), forbidden},
                           {send(2, self()), {unsafe_message, pid}}]],
    act(1, [], [{send, {ct_outbox, 2}, poison, ?ONCE}, send(2, {act, [send(1, back)]})]),
    await(items, 1, Items ++ [{undelivered, <<"2">>, poison, <<"error: no_good">>}, back]),
    await_ahead(fun() -> [ct_outbox:senders(Key) || Key <- [1, 2]] =:= [#{}, #{}] end),
    act(1, [], [{job, k, ?GATE}]),
    act(1, [undone], [{cancel_task, k}]),
    ok = quorate_server:revert({ct_outbox, 1}, previous),
    await(work, 1, [{job, held}]),
    {ok, [#{name := Name}]} = quorate_server:work(id(1)),
    ?assertMatch({{'$quorate_isolated', _}, {ok, k}}, {Name, quorate:decode_isolated(Name)}),
    ?assertMatch({ok, [#{key := '$outbox', message := #{held := 1}}]}, quorate:timers(id(1))),
    await(findings, work_held, [finding("job", 1)])
end).

%% A job ends the virtual machine. Then the worker deletes the server, which doesn't answer.
isolated_and_stuck(Config) -> on(Config, fun() ->
    set(options, #{project => true}),
    set(failing, [m]),
    isolate(1),
    _ = call(1, {[], [{job, j, {erlang, halt, [1]}, ?ONCE}]}),
    await(items, 1, [plain, {j, {exit, interrupted}}]),
    act(1, [], [{job, k, ?GATE}, {send, {ct_outbox, 2}, m, [{max_attempts, 99}]}]),
    {error, timeout} = quorate_server:call({ct_outbox, 1}, fun ct_outbox:gate/0, 500),
    ok = quorate_ct:retry(delete, [timeout],
                          fun() -> quorate_server:delete({ct_outbox, 1}, 2000) end),
    await(row, 1, deleted),
    set(failing, []),
    await(items, 2, [m]),
    await(work, 1, [])
end).

%% Helpers

deliver(Sender, Epoch, Number, Message) ->
    quorate_server_delivery:deliver(#{to => address(2), sender => Sender, epoch => Epoch,
                                      messages => [{Number, term_to_binary(Message)}],
                                      timeout => 30000}).
