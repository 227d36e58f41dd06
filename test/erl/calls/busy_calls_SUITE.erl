%% SPDX-License-Identifier: Apache-2.0
%% Many calls at a time to a server on another node, which share a monitor (quorate_route_calls).
-module(busy_calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_server, [call/2, results/1, send_calls/2]).

-define(CALLS, 10).
-define(TABLE, quorate_route_calls).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [calls_share_a_monitor, a_notice_overtakes_the_replies, calls_behind_a_delete,
     a_crash_after_a_revocation, the_holder_exits, a_timeout, killed_callers_leave_nothing,
     deferred_replies, large_replies, many_ids, monitors_outlive_their_server, any_node_answers,
     local_calls_end_as_with_erpc, a_lost_connection, a_timeout_on_a_full_connection].

init_per_suite(Config) ->
    Context = quorate_ct:start(busy_calls),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Workers = [quorate_ct:worker(Context, Name, Members, #{}) || Name <- ["a", "b"]],
    _ = [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- Workers],
    true = ct_backup:await_version(hd(Workers), Members),
    [{context, Context}, {workers, Workers} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    Options = maps:from_list([{name, Case}, {keep_request_ids, 600000}
                              | [{history, #{max_size => 1 bsl 20}} || Case =:= many_ids]]),
    [ok = quorate_ct:call(Worker, ct_server, configure, [#{options => Options}])
     || Worker <- ?config(workers, Config)],
    Config.

end_per_testcase(_, _) -> ok.

on(Config, Fun) ->
    [A | _] = Workers = ?config(workers, Config),
    quorate_ct:on(A, fun() -> Fun([Node || #{node := Node} <- Workers]) end).

%% Runs `Fun(Server, Calls)' while the calls wait in the mailbox of a server on the other node.
waiting(Config, Fun) ->
    on(Config, fun([_, B]) ->
        {ok, 1} = call(1, {add, 0}),
        ct_busy_calls:move(B),
        Server = erpc:call(B, ct_server, hold, [1]),
        Fun(Server, fill(Server, []))
    end).

%% A call finds no route if the other node is slow to extend the session.
fill(Server, Calls) ->
    case ets:info(?TABLE, size) < ?CALLS of
        true -> fill(Server, Calls ++ add(Server, [length(Calls) + 1]));
        false -> Calls
    end.

add(Server, Items) -> send_calls(Server, [fun() -> call(1, {add, N}) end || N <- Items]).

each_ran_once(Server, Calls) ->
    Server ! go,
    ?assertEqual([{ok, N + 1} || N <- lists:seq(1, length(Calls))], results(Calls)),
    ?assertEqual({ok, lists:seq(length(Calls), 0, -1)}, call(1, items)).

callers() -> [Pid || {_, Pid, _} <- ets:tab2list(?TABLE)].

%% Those that have a monitor of their own, which another process has set for them.
monitoring(Server, Pids) ->
    [Pid || Pid <- Pids,
            lists:any(fun(Other) -> lists:member(Server, monitored(Other)) end, monitored(Pid))].

monitored(Pid) ->
    [Other || {_, Monitors} <- [process_info(Pid, monitors)], {process, Other} <- Monitors,
              is_pid(Other)].

holder() ->
    hd([Pid || {{quorate_route_holder, _}, Pid, _, _}
                   <- supervisor:which_children(quorate_route_sup)]).

revoke(Server) ->
    Id = ct_busy_calls:id(),
    ok = erpc:call(node(Server), quorate_route_grants, revoke, [Id]),
    await(revoked, fun() -> not ets:member(quorate_routes, Id) end).

calls_share_a_monitor(Config) -> waiting(Config, fun(Server, Calls) ->
    ?assertEqual(4, length(monitoring(Server, callers()))),
    each_ran_once(Server, Calls),
    ?assertEqual([], callers())
end).

%% The reason says that requests without a reply have not run.
a_notice_overtakes_the_replies(Config) -> waiting(Config, fun(Server, Calls) ->
    Connection = lists:keyfind(node(Server), 1, erlang:system_info(dist_ctrl)),
    [Alias ! {Alias, down, {shutdown, quorate_handover}, Connection}
     || {{_, Alias}, _, _} <- ets:tab2list(?TABLE)],
    each_ran_once(Server, Calls)
end).

calls_behind_a_delete(Config) -> waiting(Config, fun(Server, Calls) ->
    Delete = send_calls(Server, [fun() -> quorate_server:delete({ct_server, 1}, 30000) end]),
    Later = add(Server, [a, b, c]),
    Server ! go,
    ?assertEqual([{ok, N + 1} || N <- lists:seq(1, length(Calls))], results(Calls)),
    ?assertEqual([ok], results(Delete)),
    ?assertEqual([{ok, 1}, {ok, 2}, {ok, 3}], lists:sort(results(Later)))
end).

a_crash_after_a_revocation(Config) -> waiting(Config, fun(Server, Calls) ->
    revoke(Server),
    exit(Server, kill),
    ?assertEqual([{error, {ended, killed}}], lists:usort(results(Calls))),
    ?assertEqual({ok, [0]}, call(1, items))
end).

the_holder_exits(Config) -> waiting(Config, fun(Server, Calls) ->
    Callers = callers(),
    ok = gen_server:stop(holder()),
    await(own_monitors, fun() -> monitoring(Server, Callers) =:= Callers end),
    each_ran_once(Server, Calls)
end).

a_timeout(Config) -> waiting(Config, fun(Server, Calls) ->
    ?assertEqual({error, timeout}, ct_server:call(1, items, #{timeout => 100})),
    each_ran_once(Server, Calls),
    ?assertEqual({messages, []}, process_info(self(), messages))
end).

killed_callers_leave_nothing(Config) -> waiting(Config, fun(Server, _) ->
    [exit(Pid, kill) || Pid <- callers()],
    revoke(Server),
    Server ! go,
    await(swept, fun() ->
        {ok, _} = call(1, items),
        {_, Monitors} = process_info(holder(), monitors),
        callers() =:= [] andalso [Pid || {_, Pid} <- Monitors, Pid =:= Server] =:= [Server]
    end)
end).

deferred_replies(Config) -> on(Config, fun ct_busy_calls:deferred_replies/1).

large_replies(Config) -> on(Config, fun ct_busy_calls:large_replies/1).

many_ids(Config) -> on(Config, fun ct_busy_calls:many_ids/1).

monitors_outlive_their_server(Config) -> on(Config, fun([_, B]) ->
    Target = spawn(B, timer, sleep, [infinity]),
    Ref = quorate_remote:monitor(Target, down),
    Old = whereis(quorate_remote_server),
    exit(Old, kill),
    await(new, fun() -> not lists:member(whereis(quorate_remote_server), [Old, undefined]) end),
    exit(Target, kill),
    receive {down, Ref, process, Reported, _} -> ?assertEqual(Target, Reported) end
end).

any_node_answers(Config) -> on(Config, fun([A, B]) ->
    Any = fun(Ms, OnA, OnB) ->
        Ask = fun() -> (map_get(node(), #{A => OnA, B => OnB}))() end,
        quorate_remote:any([A, B], erlang, apply, [Ask, []], Ms)
    end,
    Hang = fun() -> timer:sleep(infinity) end,
    ?assert(Any(3600000, Hang, fun() -> true end)),
    ?assertNot(Any(3600000, fun erlang:node/0, fun() -> exit(true) end)),
    ?assertNot(Any(10, fun() -> false end, Hang)),
    ?assertNot(quorate_remote:any([], erlang, is_atom, [a], 3600000)),
    ?assertEqual([{monitors, []}, {messages, []}], process_info(self(), [monitors, messages]))
end).

local_calls_end_as_with_erpc(Config) -> on(Config, fun(_) ->
    Outcome = fun(Call, Fun) ->
        try Call(node(), erlang, apply, [Fun, []], 60000)
        catch error:{exception, Reason, _Stack} -> {error, Reason};
              Class:Reason -> {Class, Reason}
        end
    end,
    [?assertEqual(Outcome(fun erpc:call/5, Fun), Outcome(fun quorate_remote:erpc/5, Fun))
     || Fun <- [fun() -> value end, fun() -> throw(a) end, fun() -> exit(a) end,
                fun() -> error(a) end, fun() -> exit(self(), kill), timer:sleep(infinity) end]],
    Self = self(),
    Slow = fun() -> Self ! {slow, self()}, receive go -> Self ! continued end end,
    ?assertError({erpc, timeout}, quorate_remote:erpc(node(), erlang, apply, [Slow, []], 1)),
    receive {slow, Pid} -> Pid ! go end,
    receive continued -> ok end
end).

a_lost_connection(Config) -> waiting(Config, fun(Server, Calls) ->
    Node = node(Server),
    true = disconnect_node(Node),
    ?assertEqual([{error, {ended, {nodedown, Node}}}], lists:usort(results(Calls)))
end).

%% The carrier is killed before it has sent. If it still counted as a sender, a move would wait for
%% it, and the route could never leave the cache.
a_timeout_on_a_full_connection(Config) ->
    [_, #{os_pid := OsPid}] = ?config(workers, Config),
    Id = on(Config, fun([_, B]) ->
        {ok, 1} = call(1, {add, 0}),
        ct_busy_calls:move(B),
        await(route, fun() ->
            {ok, _} = call(1, items),
            ets:member(quorate_routes, ct_busy_calls:id())
        end),
        ct_busy_calls:id()
    end),
    ok = quorate_ct:signal(OsPid, "STOP"),
    try
        on(Config, fun([_, B]) ->
            [{route, Id, _, Senders, _, Session}] = ets:lookup(quorate_routes, Id),
            Filler = fill_connection(B),
            %% Moves the end of the session beyond the test.
            ok = atomics:put(Session, 1, quorate_deadline:in(5000)),
            ?assertEqual({error, timeout}, ct_server:call(1, items, #{timeout => 100})),
            exit(Filler, kill),
            ?assertEqual(0, atomics:get(Senders, 1))
        end)
    after
        ok = quorate_ct:signal(OsPid, "CONT")
    end.

fill_connection(Node) ->
    Ballast = <<0:(32 bsl 20)/unit:8>>,
    Filler = spawn(fun() -> [{nobody, Node} ! Ballast || _ <- [1, 2]] end),
    await(full, fun() -> process_info(Filler, status) =:= {status, suspended} end),
    Filler.
