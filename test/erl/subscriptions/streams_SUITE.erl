%% SPDX-License-Identifier: Apache-2.0
%% Kept events and large views. In the cluster the subscriber's node is not the owner's.
-module(streams_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_streams, [call/1, start/2, job/0, tell/2, follow/0, next/0, take/2, until/1, id/0,
                     move/1]).
-import(lists, [seq/2]).

-define(SERVER, {ct_streams, <<"1">>}).

suite() -> [{timetrap, {seconds, 180}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Both = [a_late_subscriber, a_run_starts_again, lost_parts_are_fetched, the_limit_of_a_run],
    [{local, [], Both ++ [subscribers_at_any_time, others_get_plain_events, a_cancelled_job,
                          a_slow_subscriber, the_limits_of_a_server_and_a_node, mistakes,
                          notices_spare_a_read]},
     {cluster, [], Both ++ [a_move, an_isolated_server, a_large_view, a_patch_that_does_not_fit,
                            refused_names, a_name_counts_by_its_memory, a_new_store,
                            the_owner_dies]}].

init_per_group(Group, Config) -> ct_subscriptions:start(Group, Config).

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{name, Case} | Config].

end_per_testcase(_, _) -> ok.

with(Config, Fun) -> with(#{}, Config, Fun).

%% Runs a function on the first worker, with the server on the last one, and the state [first].
with(Options, Config, Fun) ->
    Workers = ?config(workers, Config),
    [ok = quorate_ct:call(Worker, ct_streams, configure, [Options#{name => ?config(name, Config)}])
     || Worker <- Workers],
    on(hd(Workers), fun() ->
        call({add, first}),
        length(Workers) > 1 andalso move(other(Config)),
        Fun()
    end).

other(Config) -> map_get(node, lists:last(?config(workers, Config))).

relay() -> map_get(id(), get('$quorate_subscriptions')).

finish(Job) -> Job ! {script, []}.

elsewhere(Fun) -> erpc:call(node(), Fun, 120000).

a_late_subscriber(Config) ->
    with(Config, fun() ->
        Job = start(a, [{keep, seq(1, 96)}]),
        ?assertEqual([first], follow()),
        ?assertEqual([first], follow()),
        tell(Job, [{keep, seq(97, 200)}]),
        ?assertEqual({started, a}, next()),
        ?assertEqual(seq(1, 200), take(a, 200)),
        finish(Job),
        View = [{a, {ok, seq(1, 200)}}, first],
        ?assertEqual([{changed, View}, {ended, a}], until({ended, a})),
        ?assertEqual({ok, []}, call({read, a})),
        elsewhere(fun() ->
            ?assertEqual(View, follow()),
            call({actions, [{publish, last}]}),
            ?assertEqual({event, last}, next())
        end)
    end).

%% Two processes of a task publish while subscribers join. All see the order that the server reads.
subscribers_at_any_time(Config) ->
    with(Config, fun() ->
        Self = self(),
        Join = {call, fun() ->
            spawn(fun() ->
                follow(),
                {started, a} = next(),
                Self ! {events, take(a, 1000)}
            end),
            timer:sleep(1)
        end},
        Scripts = [[Step || N <- seq(0, 9), Step <- [Join, {keep, seq(From + 50 * N + 1,
                                                                      From + 50 * N + 50)}]]
                   || From <- [0, 500]],
        Run = fun() -> ct_streams:run([{parallel, Scripts}, {ask, Self}]) end,
        call({actions, [{async, a, Run}]}),
        Task = job(),
        {ok, Events} = call({read, a}),
        ?assertEqual({seq(1, 500), seq(501, 1000)},
                     lists:partition(fun(N) -> N =< 500 end, Events)),
        [?assertEqual(Events, receive {events, Seen} -> Seen end) || _ <- seq(1, 20)],
        finish(Task)
    end).

others_get_plain_events(Config) ->
    with(Config, fun() ->
        Job = start(a, [{keep, [early]}]),
        {ok, _} = quorate_server:subscribe(?SERVER, 60000),
        elsewhere(fun() ->
            follow(),
            tell(Job, [{keep, [1]}, {publish, 2}, {keep, [3]}]),
            ?assertEqual([{started, a}, {kept, a, [early, 1]}, {event, 2}, {kept, a, [3]}],
                         until({kept, a, [3]})),
            finish(Job),
            until({ended, a})
        end),
        call({actions, [{publish, last}]}),
        ?assertMatch([{event, 1}, {event, 2}, {event, 3}, {changed, _}, {event, last}],
                     until({event, last}))
    end).

%% After a failure, a snooze, and a crash of the server. The first two leave the job `b' alone.
a_run_starts_again(Config) ->
    with(Config, fun() ->
        follow(),
        Run = [{started, a}, {kept, a, [1]}],
        start(b, [{keep, [other]}]),
        ?assertEqual([{started, b}, {kept, b, [other]}], [next(), next()]),
        First = start(a, [{keep, [1]}]),
        ?assertEqual(Run, [next(), next()]),
        Last = lists:foldl(fun(End, Job) ->
                                   Job ! {script, [{keep, [2]}, {call, End}]},
                                   ?assertEqual([{kept, a, [2]}, {ended, a} | Run],
                                                until({kept, a, [1]})),
                                   job()
                           end, First, [fun() -> exit(failed) end,
                                        fun() -> quorate_server:snooze(0) end]),
        ?assertEqual({ok, [other]}, call({read, b})),
        call({actions, [{cancel_task, b}]}),
        ?assertEqual({ended, b}, next()),
        exit(erpc:call(node(Last), quorate_server_table, process, [id()]), kill),
        ?assertEqual([{ended, a} | Run], until({kept, a, [1]})),
        finish(job()),
        ?assertEqual([{changed, [{a, {ok, [1]}}, first]}, {ended, a}], until({ended, a}))
    end).

a_cancelled_job(Config) ->
    with(Config, fun() ->
        follow(),
        Self = self(),
        Job = start(a, [{keep, [1, 2]},
                        {call, fun() -> spawn(ct_streams, run, [[{ask, Self}]]) end}]),
        [Orphan] = [Pid || Pid <- [Job, job()], process_info(Pid, links) =:= {links, []}],
        call({stop, a}),
        ?assertEqual([{started, a}, {kept, a, [1, 2]}, {changed, [{stopped, {ok, [1, 2]}}, first]},
                      {ended, a}], until({ended, a})),
        Orphan ! {script, [{call, fun() -> quorate_server:publish(late, #{keep => true}) end},
                           {ask, Self}]},
        finish(job()),
        start(a, [{keep, [3]}]),
        ok = quorate_server:delete(?SERVER, 60000),
        ?assertEqual([{started, a}, {kept, a, [3]}, deleted, {ended, a}], until({ended, a}))
    end).

%% As if the connection were full, the relay misses the middle of one run, and the end of another.
lost_parts_are_fetched(Config) ->
    with(Config, fun() ->
        follow(),
        Job = start(a, [{keep, [1]}]),
        ?assertEqual([{started, a}, {kept, a, [1]}], [next(), next()]),
        losing(fun() -> tell(Job, [{keep, [2, 3]}]) end, fun(#{at := At}) -> At > 7 end),
        tell(Job, [{keep, [4]}]),
        ?assertEqual([2, 3, 4], take(a, 3)),
        losing(fun() -> finish(tell(Job, [{keep, [5]}])) end,
               fun(#{status := Status}) -> Status =/= open end),
        relay() ! refresh,
        ?assertMatch([{kept, a, [5]}, {ended, a}],
                     [Notice || Notice <- until({ended, a}), element(1, Notice) =/= changed])
    end).

%% Removes the parts from the relay's mailbox, up to the one that `IsLast' accepts.
losing(Fun, IsLast) ->
    Relay = relay(),
    ok = sys:suspend(Relay, infinity),
    Fun(),
    Drop = fun Drop(State) ->
        receive {kept, Part} -> case IsLast(Part) of true -> State; false -> Drop(State) end end
    end,
    sys:replace_state(Relay, Drop, infinity),
    ok = sys:resume(Relay, infinity).

%% It reads nothing until the job has ended.
a_slow_subscriber(Config) ->
    with(Config, fun() ->
        follow(),
        finish(start(a, [{keep, seq(1, 5000)}])),
        receive {quorate_server, _, {ended, a}} -> ok end,
        {message_queue_len, Length} = process_info(self(), message_queue_len),
        ?assert(Length < 1100),
        receive {quorate_server, _, {changed, _}} -> ok end,
        ?assertEqual({started, a}, next()),
        ?assertEqual(seq(1, 5000), take(a, 5000))
    end).

%% Each event is read before the next one, so that the first subscriber keeps up.
the_limit_of_a_run(Config) ->
    with(Config, fun() ->
        follow(),
        Large = <<0:600000/unit:8>>,
        Job = start(a, [{keep, [Large]}]),
        ?assertEqual([{started, a}, {kept, a, [Large]}], [next(), next()]),
        ?assertEqual({gap, [Large]}, begin tell(Job, [{keep, [Large]}]), call({read, a}) end),
        ?assertEqual({kept, a, [Large]}, next()),
        elsewhere(fun() ->
            follow(),
            ?assertEqual([{started, a}, {kept, a, [Large]}, {gap, a}], until({gap, a})),
            tell(Job, [{keep, [small]}]),
            ?assertEqual({kept, a, [small]}, next())
        end),
        call({actions, [{cancel_task, a}]}),
        ?assertEqual([{kept, a, [small]}, {ended, a}], until({ended, a}))
    end).

%% Each run keeps a million bytes, so 8 fit into a server's limit, and 67 into the node's.
the_limits_of_a_server_and_a_node(Config) ->
    with(Config, fun() ->
        Self = self(),
        Call = fun(Key, Request) ->
            {ok, Reply} = quorate_server:call({ct_streams, Key}, Request, 60000),
            Reply
        end,
        Keep = fun(Key, Name) ->
            Script = [{keep, [<<0:1000000/unit:8>>]}, {ask, Self}],
            Call(Key, {actions, [{async, Name, fun() -> ct_streams:run(Script) end}]}),
            job(),
            element(1, Call(Key, {read, Name}))
        end,
        Cancel = fun(Key) -> Call(Key, {actions, [{cancel_task, Name} || Name <- seq(1, 9)]}) end,
        Kept = [length([Name || Name <- seq(1, 9), Keep(Key, Name) =:= ok]) || Key <- seq(2, 11)],
        ?assertEqual([8, 8, 8, 8, 8, 8, 8, 8, 3, 0], Kept),
        start(a, [{large, 1, 1000000}]),
        follow(),
        ?assertEqual([{started, a}, {gap, a}], [next(), next()]),
        Cancel(2),
        await(room, fun() -> Keep(12, 1) =:= ok end),
        lists:foreach(Cancel, seq(3, 12)),
        call({actions, [{cancel_task, a}]})
    end).

%% In local mode the servers would restart with it.
a_new_store(Config) ->
    with(Config, fun() ->
        move(node()),
        Job = start(a, [{keep, [1]}]),
        Store = whereis(quorate_server_kept),
        exit(Store, kill),
        await(restarted, fun() -> not lists:member(whereis(quorate_server_kept), [Store, undefined])
                         end),
        ?assertEqual({gap, []}, call({read, a})),
        tell(Job, [{keep, [2]}]),
        follow(),
        ?assertEqual([{started, a}, {gap, a}], [next(), next()]),
        finish(Job)
    end).

mistakes(Config) ->
    with(Config, fun() ->
        [?assertEqual({error, {badarg, What}}, apply(quorate_server, Function, Args))
         || {What, Function, Args} <- [{not_in_task, publish, [1, [{keep, true}]]},
                                       {not_in_server, publish, [1, #{keep => false}]},
                                       {keep, publish, [1, #{keep => 1}]},
                                       {{unknown_option, kep}, publish, [1, #{kep => true}]},
                                       {options, publish, [1, keep]},
                                       {not_in_callback, kept_events, [a]},
                                       {replay, subscribe, [?SERVER, #{replay => all}]}]],
        Self = self(),
        finish(start(a, [{call, fun() -> Self ! {in_callback, call(keep)} end}])),
        ?assertEqual({error, {badarg, not_in_task}}, receive {in_callback, Result} -> Result end)
    end).

a_move(Config) ->
    with(Config, fun() ->
        follow(),
        finish(start(a, [{keep, [1]}])),
        until({ended, a}),
        move(node()),
        ?assertEqual(node(), node(start(a, [{keep, [2]}]))),
        call({stop, a}),
        ?assertMatch([{started, a}, {kept, a, [2]}, {changed, _}, {ended, a}], until({ended, a}))
    end).

an_isolated_server(Config) ->
    with(#{isolation => #{priority => normal}}, Config, fun() ->
        Start = fun(Script) -> call({actions, [{job, a, {ct_streams, run, [Script]}}]}) end,
        Start([{keep, seq(1, 200)}, wait]),
        await(published, fun() -> call({read, a}) =:= {ok, seq(1, 200)} end),
        follow(),
        call({stop, a}),
        ?assertEqual([{started, a}, {kept, a, seq(1, 200)},
                      {changed, [{stopped, {ok, seq(1, 200)}}, first]}, {ended, a}],
                     until({ended, a})),
        Start([{keep, [1]}, keep_pid, wait]),
        ?assertEqual([{started, a}, {kept, a, [1]}, {gap, a}], until({gap, a})),
        ?assertEqual({gap, [1]}, call({read, a})),
        call({actions, [{cancel_task, a}]}),
        ?assertEqual({ended, a}, next())
    end).

refused_names(Config) ->
    with(#{isolation => #{priority => normal}}, Config, fun() ->
        follow(),
        Run = fun(Name) ->
            call({actions, [{async, Name, fun() -> ct_streams:run([{keep, [1]}, wait]) end}]}),
            {started, Shown} = next(),
            Notice = next(),
            Read = call({read, Name}),
            call({actions, [{cancel_task, Name}]}),
            ?assertEqual({ended, Shown}, next()),
            {Notice, Read}
        end,
        Longest = lists:duplicate(1020, $a),
        ?assertEqual({{kept, Longest, [1]}, {ok, [1]}}, Run(Longest)),
        [?assertMatch({{gap, {unsafe_name, _}}, {gap, []}}, Run(Name))
         || Name <- [[$a | Longest], make_ref()]]
    end).

%% Each name is encoded in 60 kB, and takes 960 kB.
a_name_counts_by_its_memory(Config) ->
    with(Config, fun() ->
        Script = [{keep, [1]}, {ask, self()}],
        Names = [lists:duplicate(60000, N) || N <- seq(1, 9)],
        Keep = fun(Name) ->
            call({actions, [{async, Name, fun() -> ct_streams:run(Script) end}]}),
            job(),
            call({read, Name})
        end,
        ?assertEqual(lists:duplicate(8, {ok, [1]}) ++ [{gap, []}], lists:map(Keep, Names)),
        call({actions, [{cancel_task, Name} || Name <- Names]})
    end).

%% The first change counts too. `make bench' has the same with three nodes.
a_large_view(Config) ->
    with(Config, fun() ->
        call({add, [rand:bytes(1000) || _ <- seq(1, 1000)]}),
        View = follow(),
        ?assert(add_texts(10, View, other(Config)) < 10 * 10000)
    end).

%% The second write leaves the view as it is. A check of the relay's own may come in between, after
%% which it needs a new view, so this is repeated.
notices_spare_a_read(Config) ->
    with(Config, fun() ->
        call({add, rand:bytes(10000)}),
        follow(),
        {ok, Address} = quorate_server_options:address(?SERVER),
        await(unchanged, fun() ->
            Known = #{mark => {runs, quorate_server_watchers:owner(id())}, version => none,
                      digest => unknown, announce => false, initial => false, kept => none,
                      is_awaited => false},
            call({add, more}),
            {ok, _} = quorate_server:call(?SERVER, {read, a},
                                          #{request_id => true, timeout => 60000}),
            {_, Ref} = spawn_monitor(quorate_server_refresh, run, [Address, relay(), Known]),
            receive {'DOWN', Ref, process, _, {refreshed, Result}} -> Result =:= unchanged end
        end)
    end).

a_patch_that_does_not_fit(Config) ->
    with(Config, fun() ->
        call({add, [rand:bytes(1000) || _ <- seq(1, 200)]}),
        View = follow(),
        Forged = fun(Relay) ->
            list_to_tuple([case Field of {changed, View} -> {changed, other}; _ -> Field end
                           || Field <- tuple_to_list(Relay)])
        end,
        sys:replace_state(relay(), Forged, infinity),
        call({add, second}),
        until({changed, [second | View]}),
        call({add, third}),
        until({changed, [third, second | View]}),
        ?assert(add_texts(10, [third, second | View], other(Config)) < 400000)
    end).

%% Returns the bytes that have come from the owner's node meanwhile.
add_texts(Count, View, Owner) ->
    {_, Port} = lists:keyfind(Owner, 1, erlang:system_info(dist_ctrl)),
    {ok, [{_, Before}]} = inet:getstat(Port, [recv_oct]),
    lists:foldl(fun(_, Earlier) ->
                        Text = rand:bytes(1000),
                        call({add, Text}),
                        ?assert(next() =:= {changed, [Text | Earlier]}),
                        [Text | Earlier]
                end, View, seq(1, Count)),
    {ok, [{_, After}]} = inet:getstat(Port, [recv_oct]),
    After - Before.

the_owner_dies(Config) ->
    with(Config, fun() ->
        follow(),
        Job = start(a, [{keep, [1]}]),
        ?assertEqual([{started, a}, {kept, a, [1]}], [next(), next()]),
        Job ! {script, [{call, fun erlang:halt/0}]},
        ?assertEqual([{gap, a}, {ended, a}, {started, a}, {kept, a, [1]}], until({kept, a, [1]})),
        finish(job()),
        ?assertEqual([{changed, [{a, {ok, [1]}}, first]}, {ended, a}], until({ended, a}))
    end).
