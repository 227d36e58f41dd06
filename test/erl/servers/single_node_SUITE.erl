%% SPDX-License-Identifier: Apache-2.0
%% What servers, sandboxes, states and names do on one node. Each case runs with a member, and in
%% local mode on a node without a name. A case is a function without arguments on that node.
-module(single_node_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [call/2, call/3, run/2, pid/1, await_status/2, saved/1, hold/1, send_calls/2,
                    results/1]).
-import(ct_single_node, [configure/1, id/1, on_node/2, server/1, sleep/1, writes/1]).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [{group, member}, {group, local}].

groups() ->
    Cases = [durable_before_the_reply, waiting_calls_share_a_write, exceptions, failing_init,
             no_exit_reason_deletes, sleeps_when_idle, request_ids, request_ids_are_bounded,
             a_failed_call_leaves_no_request_id, writes_to_a_sleeping_server,
             later_replies, state_that_cannot_be_saved, versions, options_follow_the_code, actions,
             deleting_and_listing, listing_before_the_removal,
             deadlocks, a_held_reply_is_no_deadlock, flood, wrong_arguments,
             plain_messages, sandboxes, failed_starts, checkpoints_and_sleep,
             a_checkpoint_follows_new_options, the_creator_reaches_a_sandbox,
             the_caller_reaches_a_server, states, names, restart_of_the_application,
             called_by_a_starting_application],
    [{member, [], Cases}, {local, [], Cases}].

init_per_group(Group, Config) -> ct_single_node:start(Group, Config).

end_per_group(Group, Config) -> ct_single_node:stop(Group, Config).

init_per_testcase(Case, Config) ->
    [{test, Case} | Config].

end_per_testcase(_, _) ->
    ok.

kill(Key) ->
    Pid = pid(Key),
    Ref = monitor(process, Pid),
    true = exit(Pid, kill),
    receive {'DOWN', Ref, _, _, _} -> ok end.

%% A request that makes a server call another server.
nested(Key, Request) -> {run, fun(_, Items) -> {reply, call(Key, Request), Items} end}.

%% Servers

durable_before_the_reply(Config) -> on_node(Config, fun() ->
    ?assertEqual({ok, 1}, call(42, {add, a})),
    ?assertEqual([a], saved(42)),
    ?assertEqual(<<"durable_before_the_reply/42">>, id("42")),
    %% Also the reply of a read waits: the process dies before the batch is written.
    Pid = hold(42),
    Die = fun(_, _) -> exit(self(), kill), receive after infinity -> ok end end,
    Calls = send_calls(Pid, [fun() -> call(<<"42">>, {add, b}) end, fun() -> call(42, items) end,
                             fun() -> run(42, Die) end]),
    Pid ! go,
    Results = results(Calls),
    {ok, Items} = call(42, items),
    %% On a slow machine the batch ends before the third call.
    ?assert(lists:member({Results -- [{error, {ended, killed}}], Items},
                         [{[{error, {ended, killed}}, {error, {ended, killed}}], [a]},
                          {[{ok, 2}, {error, {ended, killed}}], [b, a]},
                          {[{ok, 2}, {ok, [b, a]}], [b, a]}]))
end).

waiting_calls_share_a_write(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, 0}),
    Pid = hold(1),
    Calls = send_calls(Pid, [fun() -> call(1, {add, N}) end || N <- lists:seq(1, 32)]),
    Pid ! go,
    ?assertEqual([{ok, N} || N <- lists:seq(2, 33)], results(Calls)),
    ?assertEqual(lists:seq(32, 0, -1), saved(1)),
    Writes = writes(1),
    ?assert(Writes =< 1 + 8),
    {ok, _} = call(1, items),
    ?assertEqual(Writes, writes(1))
end).

exceptions(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    Pid = pid(1),
    [?assertMatch({error, {exception, Class, boom, _}},
                  run(1, fun(_, _) -> erlang:raise(Class, boom, []) end))
     || Class <- [error, exit, throw], _ <- lists:seq(1, 10)],
    ?assertMatch({error, {exception, error, function_clause, [{ct_server, handle_call, _, _}]}},
                 call(1, unknown)),
    [?assertMatch({error, {exception, error, {bad_return, {ct_server, handle_call, Bad}}, _}},
                  run(1, fun(_, _) -> Bad end))
     || Bad <- [ok, {reply, ok}, {reply, ok, [b], [unknown]}, {reply, ok, [b], 5000}]],
    ?assertEqual({Pid, {ok, [a]}}, {pid(1), call(1, items)})
end).

failing_init(Config) -> on_node(Config, fun() ->
    ok = configure(#{init => fun(_) -> error(database_down) end}),
    [?assertMatch({error, {exception, error, database_down, _}}, call(1, items))
     || _ <- lists:seq(1, 10)],
    ok = configure(#{init => fun(Key) -> {ok, [Key]} end}),
    ?assertEqual({ok, [<<"1">>]}, call(1, items))
end).

no_exit_reason_deletes(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    [begin
         ok = gen_server:stop(pid(1), Reason, infinity),
         ?assertEqual({ok, [a]}, call(1, items))
     end || Reason <- [normal, {shutdown, done}]],
    ok = kill(1),
    ?assertEqual({ok, bye}, run(1, fun(_, Items) -> {stop, normal, bye, [b | Items]} end)),
    await_status(1, sleeping),
    ?assertEqual({ok, [b, a]}, call(1, items))
end).

%% A server that has saved nothing is removed instead.
sleeps_when_idle(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{sleep_after => 100}}),
    {ok, 1} = call(1, {add, a}),
    {ok, []} = call(2, items),
    await_status(1, sleeping),
    true = quorate_ct:await(removed, fun() ->
        %% A stalled scheduler can make it sleep first.
        _ = ct_server:status(2) =:= sleeping andalso quorate:wake(id(2)),
        ct_server:status(2) =:= not_found
    end),
    ?assertEqual({ok, [a]}, call(1, items)),
    %% No call fails while it comes and goes.
    [begin
         timer:sleep(90 + 10 * N),
         ?assertEqual({{ok, N + 1}, {ok, []}}, {call(1, {add, N}), call(2, items)})
     end || N <- lists:seq(1, 8)]
end).

request_ids(Config) -> on_node(Config, fun() ->
    ?assertEqual({ok, 1}, call(1, {add, a}, #{request_id => <<"x">>})),
    ?assertEqual({ok, 2}, call(1, {add, b}, #{request_id => true})),
    ok = kill(1),
    ?assertEqual({ok, 1}, call(1, {add, a}, #{request_id => <<"x">>})),
    sleep(1),
    ?assertEqual({ok, 1}, call(1, {add, a}, #{request_id => <<"x">>})),
    %% The call is repeated if the server dies with it.
    Pid = hold(1),
    Calls = send_calls(Pid, [fun() -> call(1, {add, c}, #{request_id => true}) end]),
    true = exit(Pid, kill),
    ?assertEqual([{ok, 3}], results(Calls)),
    ?assertEqual([{ok, 4}, {ok, 5}], [call(1, {add, d}, #{request_id => nil}) || _ <- [1, 2]]),
    %% A deletion doesn't make it run again.
    ok = quorate_server:delete(server(1)),
    ?assertEqual({error, reply_lost}, call(1, {add, a}, #{request_id => <<"x">>})),
    ?assertEqual({ok, []}, quorate_server:keys(ct_server)),
    ?assertEqual({ok, []}, call(1, items))
end).

a_failed_call_leaves_no_request_id(Config) -> on_node(Config, fun() ->
    ?assertMatch({error, {exception, error, bug, _}},
                 call(1, {run, fun(_, _) -> error(bug) end}, #{request_id => <<"x">>})),
    ?assertEqual({ok, 1}, call(1, {add, a}, #{request_id => <<"x">>}))
end).

request_ids_are_bounded(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{max_request_ids => 3}}),
    [{ok, N} = call(1, {add, N}, #{request_id => N}) || N <- [1, 2, 3]],
    ?assertEqual({error, busy}, call(1, {add, 4}, #{request_id => 4})),
    ?assertEqual({ok, 2}, call(1, {add, 2}, #{request_id => 2})),
    ?assertEqual({ok, [3, 2, 1]}, call(1, items)),
    Id = quorate_server:request_id(),
    {ok, 1} = call(2, {add, a}, #{request_id => Id}),
    ok = configure(#{options => #{keep_request_ids => 200}}),
    sleep(2),
    true = quorate_ct:await(expired, fun() ->
        case call(2, {add, a}, #{request_id => Id}) of
            {ok, 1} -> false;
            {error, expired} -> true
        end
    end),
    %% It stays expired if ids are kept for longer later.
    {ok, 2} = call(2, {add, b}),
    ok = configure(#{}),
    sleep(2),
    ?assertEqual({error, expired}, call(2, {add, a}, #{request_id => Id})),
    ?assertEqual({ok, [b, a]}, call(2, items))
end).

later_replies(Config) -> on_node(Config, fun() ->
    Self = self(),
    ?assertEqual({ok, early}, run(1, fun(From, Items) ->
        ok = gen_server:reply(From, early),
        {noreply, [a | Items]}
    end)),
    ?assertEqual([a], saved(1)),
    ?assertMatch({error, {exception, error, late, _}}, run(1, fun(From, _) ->
        ok = gen_server:reply(From, early),
        error(late)
    end)),
    Defer = {run, fun(From, Items) -> Self ! {from, From}, {noreply, [b | Items]} end},
    Later = fun(Id) -> element(2, spawn_monitor(fun() ->
                                      exit({result, call(1, Defer, #{request_id => Id})})
                                  end))
            end,
    Calls = [Later(x), Later(x)],
    From = receive {from, F} -> F end,
    {ok, ok} = run(1, fun(_, Items) -> {reply, ok, Items, [{reply, From, done}]} end),
    ?assertEqual([{ok, done}, {ok, done}], results(Calls)),
    Lost = Later(y),
    receive {from, _} -> ok end,
    {ok, [b, b, a]} = call(1, items),
    ok = kill(1),
    ?assertEqual([{error, reply_lost}], results([Lost])),
    ?assertEqual({ok, [b, b, a]}, call(1, items))
end).

state_that_cannot_be_saved(Config) -> on_node(Config, fun() ->
    Self = self(),
    ok = configure(#{save => fun([poison | _]) -> error(poison); (Items) -> Items end}),
    {ok, 1} = call(1, {add, a}),
    Add = fun(Item) ->
                  run(1, fun(_, Items) ->
                      {reply, ok, [Item() | Items], [{after_save, fun() -> Self ! saved end}]}
                  end)
          end,
    ?assertMatch({error, {not_saved, {exception, error, poison, _}}}, Add(fun() -> poison end)),
    ?assertEqual({error, {not_saved, {limit, size}}},
                 Add(fun() -> lists:duplicate(65, binary:copy(<<0>>, 1024 * 1024)) end)),
    ?assertEqual({{ok, [a]}, [a]}, {call(1, items), saved(1)}),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    ?assertEqual({ok, 2}, call(1, {add, b}))
end).

versions(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    sleep(1),
    ok = configure(#{options => #{vsn => 2},
                     load => fun(1, Items) -> [{v2, Item} || Item <- Items];
                                (2, {packed, Items}) -> Items
                             end,
                     save => fun(Items) -> {packed, Items} end}),
    ?assertEqual({ok, [{v2, a}]}, call(1, items)),
    ?assertEqual([a], saved(1)),
    {ok, 2} = call(1, {add, b}),
    sleep(1),
    ok = configure(#{}),
    ?assertEqual({error, {newer_state, 2, 1}}, call(1, {add, c})),
    ?assertEqual({error, {newer_state, 2, 1}}, call(1, {add, c}, #{request_id => true})),
    ok = quorate_server:cast(server(1), c),
    ?assertEqual({error, {newer_state, 2, 1}}, call(1, items)),
    ?assertEqual({packed, [b, {v2, a}]}, saved(1)),
    %% What a later release adds to the stored value is kept; a later format is not touched.
    Put = fun(Key, Value) ->
                  {ok, 1} = call(Key, {add, a}),
                  sleep(Key),
                  {ok, #{epoch := Epoch}} = quorate:sandbox(id(Key)),
                  {ok, _} = quorate:replicate_state(id(Key), Epoch, Value)
          end,
    Put(2, {quorate_server, 1, #{vsn => 1, state => [z], later => kept}}),
    {ok, 2} = call(2, {add, b}),
    ?assertMatch({ok, {_, 1, #{state := [b, z], later := kept}}, _}, quorate:recover_state(id(2))),
    Put(3, {quorate_server, 2, later}),
    ?assertEqual({error, {newer_state, {format, 2}, {format, 1}}}, call(3, {add, b})),
    ?assertMatch({ok, {_, 2, later}, _}, quorate:recover_state(id(3)))
end).

writes_to_a_sleeping_server(Config) -> on_node(Config, fun() ->
    Asleep = fun() ->
                     sleep(1),
                     {ok, #{epoch := Epoch}} = quorate:sandbox(id(1)),
                     Epoch
             end,
    Put = fun(Epoch, Items) ->
                  Value = {quorate_server, 1, #{vsn => 1, state => Items}},
                  quorate:replicate_state(id(1), Epoch, Value)
          end,
    {ok, 1} = call(1, {add, a}),
    First = Asleep(),
    {ok, #{version := {First, Seq}}} = Put(First, [b]),
    ?assertMatch({ok, #{version := {First, Next}}} when Next > Seq, Put(First, [c])),
    ?assertEqual({ok, [c]}, call(1, items)),
    Second = Asleep(),
    ?assertEqual({error, {stale_epoch, Second}}, Put(First, [late])),
    ?assertEqual(ok, quorate:delete_state(id(1), Second)),
    ?assertEqual({ok, []}, call(1, items)),
    %% Only an owner may replace a value that has a job.
    Job = {job, nap, {quorate_server, await, [signal]}},
    {ok, ok} = run(1, fun(_, _) -> {reply, ok, [d], [Job]} end),
    ?awaitMatch({ok, [#{status := awaiting}]}, quorate_server:work(server(1))),
    Third = Asleep(),
    ?assertEqual({error, sleeping}, Put(Third, [e])),
    ?assertEqual({error, sleeping}, quorate:delete_state(id(1), Third)),
    ?assertEqual([d], saved(1))
end).

options_follow_the_code(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    sleep(1),
    ok = configure(#{options => #{sleep_after => 100}}),
    {ok, [a]} = call(1, items),
    await_status(1, sleeping)
end).

actions(Config) -> on_node(Config, fun() ->
    Self = self(),
    ok = configure(#{options => #{sleep_after => 1500},
                     resume => fun(Items, Context) -> Self ! {resumed, Context}, {ok, Items} end}),
    Act = fun(Item, Actions) ->
                  {ok, ok} = run(1, fun(_, Items) -> {reply, ok, Item ++ Items, Actions} end)
          end,
    Act([a], [{after_save, fun() -> error(ignored) end},
              {after_save, fun() -> Self ! {saved, saved(1)} end}]),
    ?assertEqual([a], receive {saved, Saved} -> Saved end),
    Id = id(1),
    ?assertMatch(#{key := <<"1">>, id := Id, epoch := _},
                 receive {resumed, Context} -> Context end),
    Task = fun() -> Self ! {task, self()}, receive Result -> Result() end end,
    Start = fun() -> Act([], [{async, job, Task}]), receive {task, Pid} -> Pid end end,
    Replaced = monitor(process, Start()),
    Second = Start(),
    receive {'DOWN', Replaced, _, _, _} -> ok end,
    %% The task keeps the server awake for longer than one that began later.
    {ok, 1} = call(2, {add, a}),
    await_status(2, sleeping),
    Second ! fun() -> 42 end,
    true = quorate_ct:await(result, fun() -> saved(1) =:= [{job, {ok, 42}}, a] end),
    Start() ! fun() -> exit(boom) end,
    await_status(1, sleeping),
    ?assertEqual([{job, {exit, boom}}, {job, {ok, 42}}, a], saved(1))
end).

deleting_and_listing(Config) -> on_node(Config, fun() ->
    [{ok, 1} = call(Key, {add, a}) || Key <- [3, 10, "é", <<"a/b">>]],
    {ok, []} = call(2, items),
    sleep(3),
    ?assertEqual({ok, [<<"10">>, <<"3">>, <<"a/b">>, <<"é"/utf8>>]},
                 quorate_server:keys(ct_server)),
    ?assertEqual({ok, [<<"3">>, <<"a/b">>]},
                 quorate_server:keys(ct_server, #{'after' => 10, limit => 2})),
    ?assertEqual(sleeping, ct_server:status(3)),
    ?assertEqual([ok, ok, ok], [quorate_server:delete(server(Key), 30000) || Key <- [3, 3, 4]]),
    ?assertEqual({ok, [a]}, run(10, fun(_, Items) -> {delete, Items} end)),
    ?assertEqual({ok, [<<"a/b">>, <<"é"/utf8>>]}, quorate_server:keys(ct_server)),
    [?assertEqual({error, not_found}, call(Key, items, #{create => false}))
     || Key <- [2, 3, 4, 10]],
    [await_status(Key, not_found) || Key <- [3, 4, 10]],
    %% Calls that wait behind a deletion go to the next server.
    Pid = hold("é"),
    Calls = send_calls(Pid, [fun() -> quorate_server:delete(server("é"), 30000) end,
                             fun() -> call("é", {add, b}) end]),
    Pid ! go,
    ?assertEqual([ok, {ok, 1}], results(Calls)),
    ?assertEqual([b], saved("é"))
end).

%% The agent forgets an ended server before the cluster hears of it. This stops between the two.
listing_before_the_removal(Config) -> on_node(Config, fun() ->
    {ok, 1} = call(1, {add, a}),
    Server = monitor(process, pid(1)),
    {group_leader, Leader} = process_info(pid(1), group_leader),
    ok = sys:suspend(quorate_agent),
    Keys = try
               {ok, [a]} = run(1, fun(_, Items) -> {delete, Items} end),
               receive {'DOWN', Server, _, _, _} -> ok end,
               ok = quorate_server_table:forget(id(1), Leader),
               quorate_server:keys(ct_server)
           after
               sys:resume(quorate_agent)
           end,
    ?assertEqual({ok, []}, Keys)
end).

deadlocks(Config) -> on_node(Config, fun() ->
    [A, B, C] = [id(Key) || Key <- [1, 2, 3]],
    ?assertEqual({ok, {error, {deadlock, [A, A]}}}, call(1, nested(1, items))),
    ?assertEqual({ok, {ok, {ok, {error, {deadlock, [C, A, B, C]}}}}},
                 call(1, nested(2, nested(3, nested(1, {add, never}))))),
    %% Two callers, and each server calls the other server at the same time.
    Pids = [hold(1), hold(2)],
    Calls = lists:append([send_calls(Pid, [fun() -> call(From, nested(To, items)) end])
                          || {Pid, From, To} <- lists:zip3(Pids, [1, 2], [2, 1])]),
    [Pid ! go || Pid <- Pids],
    [?assertMatch({ok, R} when R =:= {ok, []}; element(1, element(2, R)) =:= deadlock, Result)
     || Result <- results(Calls)],
    Self = self(),
    Meet = fun(To) -> {run, fun(_, Items) ->
                                Self ! {inside, self()},
                                receive go -> {reply, call(To, items), Items} end
                            end}
           end,
    Both = [element(2, spawn_monitor(fun() -> exit({result, call(From, Meet(3 - From))}) end))
            || From <- [1, 2]],
    [Pid ! go || Pid <- [receive {inside, Pid} -> Pid end || _ <- Both]],
    ?assertMatch([{ok, {error, {deadlock, [_, _, _]}}} | _], lists:sort(results(Both))),
    ?assertEqual({ok, []}, call(1, items))
end).

%% Server 1 waits for a reply that server 2 holds back for its batch, and the next call of that
%% batch calls server 1.
a_held_reply_is_no_deadlock(Config) -> on_node(Config, fun() ->
    {ok, []} = call(1, items),
    Pid = hold(2),
    Calls = send_calls(Pid, [fun() -> call(1, nested(2, {add, a})) end,
                             fun() -> call(2, nested(1, {add, b})) end]),
    Pid ! go,
    ?assertEqual([{ok, {ok, 1}}, {ok, {ok, 1}}], results(Calls)),
    ?assertEqual({[b], [a]}, {saved(1), saved(2)})
end).

flood(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{max_queue => 10}}),
    {ok, 1} = call(1, {add, 0}),
    Pid = hold(1),
    Calls = send_calls(Pid, [fun() -> call(1, {add, N}) end || N <- lists:seq(1, 30)]),
    ?assertEqual({error, busy}, quorate_server:cast(server(1), more)),
    Pid ! go,
    Results = lists:zip(lists:seq(1, 30), results(Calls)),
    Done = [N || {N, {ok, _}} <- Results],
    ?assertEqual(30, length(Done) + length([N || {N, {error, busy}} <- Results])),
    ?assertMatch(Count when Count >= 9 andalso Count =< 10, length(Done)),
    ?assertEqual(lists:reverse([0 | Done]), saved(1))
end).

wrong_arguments(Config) -> on_node(Config, fun() ->
    [?assertEqual({Key, {error, {badarg, key}}}, {Key, call(Key, items)})
     || Key <- [undefined, nil, 1.5, <<>>, "", {1, 2}, [1, 2], binary:copy(<<"x">>, 255)]],
    ?assertEqual({error, {badarg, server}}, quorate_server:call(ct_server, items)),
    ?assertEqual({error, {badarg, {no_module, nobody}}}, quorate_server:call({nobody, 1}, items)),
    ?assertEqual({error, {no_code, lists}}, quorate_server:call({lists, 1}, items)),
    ?assertEqual({error, {badarg, timeout}}, call(1, items, #{timeout => 0})),
    ?assertEqual({error, {badarg, {unknown_option, retry}}}, call(1, items, #{retry => true})),
    ?assertEqual({error, {badarg, request_id}}, call(1, items, #{request_id => lists:seq(1, 999)})),
    ok = configure(#{options => #{mode => available}}),
    ?assertEqual({error, {badarg, {unknown_option, mode}}}, call(1, items)),
    ok = configure(#{options => #{rf => 9}}),
    ?assertEqual({error, {badarg, rf}}, call(1, items)),
    ok = configure(#{}),
    ?assertEqual(not_found, ct_server:status(1)),
    ?assertEqual({ok, []}, quorate_server:call(server(1), items, infinity)),
    sleep(1),
    ?assertEqual({ok, []}, quorate_server:call(server(1), items, [{timeout, infinity}]))
end).

plain_messages(Config) -> on_node(Config, fun() ->
    ok = quorate_server:cast(server(1), a, 30000),
    Via = quorate:via(id(1), 30000),
    ok = gen_server:cast(Via, b),
    pid(1) ! c,
    ?assertEqual(4, gen_server:call(Via, {add, d}, 30000)),
    ?assertEqual([d, {info, c}, {cast, b}, {cast, a}], saved(1)),
    ?assertEqual(saved(1), sys:get_state(Via)),
    sleep(1),
    ok = quorate_server:cast(server(1), e, 30000),
    ?assertMatch({ok, [{cast, e}, d | _]}, call(1, items))
end).

%% Sandboxes, states and names

create(Id, Options) ->
    quorate:create_sandbox(Id, (ct_counter:spec())#{restart => transient},
                           Options#{timeout => 30000}).

sandboxes(Config) -> on_node(Config, fun() ->
    {ok, #{epoch := Epoch, pid := Pid} = Sandbox} = create(s1, #{}),
    ?assertEqual(#{id => <<"s1">>, epoch => Epoch, status => running, worker => node(), pid => Pid},
                 Sandbox),
    ?assertEqual({error, {already_exists, Sandbox}}, create("s1", #{})),
    ?assertEqual({ok, Sandbox}, quorate:ensure_sandbox(<<"s1">>, ct_counter:spec())),
    ?assertEqual({ok, Sandbox}, quorate:move_sandbox(s1, node())),
    ?assertEqual({error, unknown_worker}, quorate:move_sandbox(s1, nobody@nowhere)),
    ?assertEqual({ok, {ok, 1}}, quorate:call(s1, add)),
    true = exit(Pid, kill),
    ?assertEqual({ok, 1}, quorate:call(s1, get, 30000)),
    ?assertEqual({ok, current}, quorate:check_epoch(s1, Epoch)),
    {ok, #{epoch := Later, pid := Second}} = create(s2, #{}),
    ?assert(Later > Epoch),
    ?assertMatch([#{id := <<"s2">>}], quorate:sandboxes(#{'after' => s1, limit => 1})),
    ?assertEqual({error, {badarg, {unknown_option, colour}}}, create(s3, #{colour => red})),
    ?assertEqual({error, {badarg, id}}, create(<<>>, #{})),
    ?assertEqual({error, {badarg, no_checkpoint}}, quorate:sleep(s1)),
    ?assertEqual([ok, {error, not_found}], [quorate:stop_sandbox(s1) || _ <- [1, 2]]),
    ?assertEqual({error, not_found}, quorate:recover_state(s1)),
    ok = gen_server:stop(Second),
    true = quorate_ct:await(gone, fun() -> quorate:sandbox(s2) =:= {error, not_found} end),
    ?assertMatch(#{quorum := true}, quorate:status()),
    ?assertMatch([#{name := Name, up := true}] when Name =:= node(), quorate:workers()),
    ?assertMatch({ok, 3, Token} when Token >= Later, quorate:execute_with_quorum(fun() -> 3 end))
end).

start_if_allowed(Context) ->
    case persistent_term:get(allowed, false) of
        true -> start_keeper(Context);
        false -> {error, not_yet}
    end.

failed_starts(Config) -> on_node(Config, fun() ->
    ?assertEqual({error, {start_failed, not_yet}},
                 quorate:create_sandbox(f, {?MODULE, start_if_allowed, []}, #{timeout => 30000})),
    ?assertMatch({ok, #{status := {failed, not_yet}}}, quorate:sandbox(f)),
    ok = persistent_term:put(allowed, true),
    ok = quorate:retry_sandbox(f),
    ?assertMatch({ok, #{status := running}}, quorate:await_sandbox(f, #{timeout => 30000}))
end).

checkpoints_and_sleep(Config) -> on_node(Config, fun() ->
    {ok, #{epoch := Epoch}} = quorate:create_sandbox(c, {?MODULE, start_keeper, []},
                                                     #{checkpoint => #{}}),
    {ok, 0} = quorate:call(c, {put, 7}),
    ok = quorate:pin(c),
    ?assertEqual({error, pinned}, quorate:sleep(c)),
    ok = quorate:unpin(c),
    ok = quorate:change_sandbox(c, #{sleep_after => 100}),
    Asleep = #{id => <<"c">>, epoch => Epoch, status => sleeping, worker => undefined,
               pid => undefined},
    true = quorate_ct:await(asleep, fun() -> quorate:sandbox(c) =:= {ok, Asleep} end),
    ?assertEqual({ok, 7}, quorate:call(c, {put, 8}, 30000)),
    ?assertMatch({error, {stale_epoch, Next}} when Next > Epoch,
                 quorate:replicate_state(c, Epoch, 1))
end).

%% The new options and the request for a checkpoint reach the sandbox by different ways.
a_checkpoint_follows_new_options(Config) -> on_node(Config, fun() ->
    {ok, _} = quorate:create_sandbox(n, {?MODULE, start_keeper, []}, #{timeout => 30000}),
    ?assertEqual({error, {badarg, no_checkpoint}}, quorate:checkpoint_now(n)),
    [begin
         ok = quorate:change_sandbox(n, #{checkpoint => manual}),
         true = quorate_ct:await(manual, fun() -> quorate:checkpoint_now(n) =/= ok end),
         ok = quorate:schedule_checkpoints(n, #{}),
         ?assertEqual(ok, quorate:checkpoint_now(n, #{timeout => 30000}))
     end || _ <- lists:seq(1, 20)],
    ok = quorate:sleep(n),
    true = quorate_ct:await(asleep, fun() -> maps:get(status, row(n)) =:= sleeping end),
    ?assertEqual(ok, quorate:checkpoint_now(n)),
    ?assertEqual({error, not_found}, quorate:checkpoint_now(nobody))
end).

row(Id) -> element(2, {ok, _} = quorate:sandbox(Id)).

origin() -> {get('$callers'), logger:get_process_metadata(), get('$process_label')}.

%% Code that runs during a start also has the span of that start.
origin_at_start() ->
    {Callers, Metadata, Label} = origin(),
    {Callers, maps:without([trace_id, span_id], Metadata), Label}.

origin(Pid) ->
    Self = self(),
    _ = sys:replace_state(Pid, fun(State) -> Self ! {origin, origin()}, State end),
    receive {origin, Origin} -> Origin end.

%% A supervisor with a gen_server, and a plain process, which must get no message.
start_tree(Test, _) ->
    Test ! {starting, origin_at_start()},
    supervisor:start_link(?MODULE, tree).

start_plain() -> {ok, proc_lib:spawn_link(timer, sleep, [infinity])}.

the_creator_reaches_a_sandbox(Config) -> on_node(Config, fun() ->
    Callers = [self(), group_leader()],
    _ = put('$callers', tl(Callers)),
    ok = logger:set_process_metadata(#{request => 7}),
    {ok, #{pid := Top}} = quorate:create_sandbox(o, {?MODULE, start_tree, [self()]},
                                                 #{timeout => 30000}),
    Origin = {Callers, #{request => 7, sandbox => <<"o">>}, {quorate_sandbox, <<"o">>}},
    [{plain, Plain, _, _}, {keeper, Keeper, _, _}] = supervisor:which_children(Top),
    ?assertEqual([Origin, Origin, Origin],
                 [receive {starting, Start} -> Start end, origin(Top), origin(Keeper)]),
    ?assertEqual({messages, []}, process_info(Plain, messages)),
    true = exit(Top, kill),
    receive {starting, _} -> ok end,
    {ok, #{pid := Restarted}} = quorate:await_sandbox(o, #{timeout => 30000}),
    ?assertEqual(Origin, origin(Restarted)),
    ?assertEqual([], ets:match(quorate_node_table, {{creator, '_'}, '_'})),
    ok = quorate:stop_sandbox(o)
end).

%% With resume/2 the state is loaded before the first request arrives.
the_caller_reaches_a_server(Config) -> on_node(Config, fun() ->
    Self = self(),
    Resume = fun(Items, _) -> Self ! {resumed, origin_at_start()}, {ok, Items} end,
    ok = configure(#{resume => Resume}),
    ok = logger:set_process_metadata(#{request => 7}),
    Origin = {[Self], #{request => 7, sandbox => id(1)}, {ct_server, <<"1">>}},
    ?assertEqual({ok, Origin}, run(1, fun(_, Items) -> {reply, origin(), Items} end)),
    ?assertEqual(Origin, receive {resumed, First} -> First end),
    %% A wake-up has no creator, but the servers of a test know the test.
    ok = quorate_server_table:put_scope(Self, <<"scope:">>),
    {ok, 1} = call(2, {add, a}),
    receive {resumed, _} -> ok end,
    sleep(2),
    {ok, [a]} = call(2, items),
    ?assertMatch({[Self], _, _}, receive {resumed, Woken} -> Woken end),
    ok = quorate_server_table:delete_scope(<<"scope:">>)
end).

%% A gen_server that never saves by itself.
start_keeper(#{state := State}) -> gen_server:start_link(?MODULE, State, []).
init(tree) ->
    {ok, {#{}, [#{id => keeper, start => {?MODULE, start_keeper, [#{state => undefined}]}},
                #{id => plain, start => {?MODULE, start_plain, []}}]}};
init(undefined) -> {ok, 0};
init({ok, Value}) -> {ok, Value}.
handle_call({put, New}, _, Value) -> {reply, Value, New}.

states(Config) -> on_node(Config, fun() ->
    {ok, #{epoch := Epoch}} = quorate:create_sandbox(t, {?MODULE, start_keeper, []}),
    ?assertEqual({error, not_found}, quorate:recover_state(t)),
    ?assertMatch({ok, #{version := {Epoch, 1}}}, quorate:replicate_state(t, Epoch, a)),
    ?assertMatch({ok, #{version := {Epoch, 5}}}, quorate:replicate_state(t, Epoch, b, #{seq => 5})),
    ?assertEqual({error, {stale_version, {Epoch, 5}}},
                 quorate:replicate_state(t, Epoch, c, #{seq => 4})),
    ?assertEqual({error, {stale_epoch, Epoch}}, quorate:replicate_state(t, Epoch - 1, c)),
    ?assertEqual({ok, b, {Epoch, 5}}, quorate:recover_state(t)),
    ?assertEqual({error, not_found}, quorate:replicate_state(nobody, Epoch, a)),
    ok = quorate:delete_state(t, Epoch),
    ?assertEqual({error, not_found}, quorate:recover_state(t))
end).

names(Config) -> on_node(Config, fun() ->
    Name = {via, quorate, {user, 1}},
    {ok, Pid} = gen_server:start(Name, ?MODULE, undefined, []),
    ?assertEqual({error, {already_started, Pid}}, gen_server:start(Name, ?MODULE, undefined, [])),
    ?assertEqual(0, gen_server:call(Name, {put, 1})),
    ?assertEqual({ok, 1}, quorate:call(Name, {put, 2})),
    {ok, Epoch} = quorate:register(me, self(), #{role => test}),
    ?assertEqual({ok, #{name => me, pid => self(), epoch => Epoch, meta => #{role => test}}},
                 quorate:lookup(me)),
    [#{name := First}, #{name := Second}] = quorate:names(),
    ?assertMatch([#{name := Second}], quorate:names(#{'after' => First})),
    ?assertEqual({error, not_found}, quorate:unregister(me, Pid)),
    ok = quorate:unregister(me, self()),
    ok = gen_server:stop(Pid),
    true = quorate_ct:await(freed, fun() -> quorate:names() =:= [] end),
    ?assertEqual({error, {badarg, name}}, quorate:register(binary:copy(<<0>>, 300), self(), #{}))
end).

restart_of_the_application(Config) -> on_node(Config, fun() ->
    [{ok, 1} = call(Key, {add, a}, #{request_id => x}) || Key <- [1, 2, 3]],
    sleep(2),
    ok = quorate_server:delete(server(3)),
    {ok, #{epoch := Epoch}} = quorate:create_sandbox(r, {?MODULE, start_keeper, []},
                                                     #{checkpoint => #{}}),
    {ok, 0} = quorate:call(r, {put, 7}),
    ok = application:stop(quorate),
    ok = application:start(quorate),
    ?assertEqual({ok, 7}, quorate:call(r, {put, 8}, 30000)),
    ?assertMatch({ok, #{epoch := Next}} when Next > Epoch, quorate:sandbox(r)),
    ?assertEqual(sleeping, ct_server:status(2)),
    ?assertEqual([{ok, 1}, {ok, 1}, {error, reply_lost}],
                 [call(Key, {add, a}, #{request_id => x}) || Key <- [1, 2, 3]]),
    ?assertEqual([{ok, [a]}, {ok, [a]}, {ok, []}], [call(Key, items) || Key <- [1, 2, 3]])
end).

%% One server was running when the node stopped, and one was sleeping. The start of the system
%% ends only after their replies.
called_by_a_starting_application(Config) -> on_node(Config, fun() ->
    [{ok, 1} = call(Key, {add, a}) || Key <- [1, 2, 3]],
    sleep(2),
    Spec = {?MODULE, start_keeper, []},
    {ok, _} = quorate:create_sandbox(e, Spec, #{timeout => 30000}),
    ok = application:stop(quorate),
    Slow = ct_slow_app:begin_start(),
    ok = application:start(quorate),
    ?assertEqual([{ok, [a]}, {ok, [a]}], [call(Key, items) || Key <- [1, 2]]),
    ?assertMatch({ok, #{status := running}}, quorate:ensure_sandbox(e, Spec, #{timeout => 30000})),
    ?assertEqual(error, quorate_node_table:child(id(3))),
    Slow ! go,
    await_status(3, running)
end).
