%% SPDX-License-Identifier: Apache-2.0
%% A server gets calls before the log has its start (erl/sandbox/README.md).
-module(server_start_SUITE).
-include_lib("stdlib/include/assert.hrl").
-include_lib("common_test/include/ct.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [killed_before_the_log_has_its_start].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(?MODULE), ct_cluster:long_leases(), Config).

end_per_suite(Config) -> ct_cluster:stop(Config).

%% The leader is frozen after the grant, and dies with the report unread. On a very slow machine its
%% successor gets the report first, which has the same outcome.
killed_before_the_log_has_its_start(Config) ->
    {Context, Client} = {?config(context, Config), ?config(client, Config)},
    {Leader, [Home, Third] = Others} = quorate_ct:leader(Client, ?config(members, Config)),
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION},
                quorate_ct:ask(Client, Home, {quorate, status}, [])),
    First = worker("first", [Home], Config),
    Id = quorate_ct:on(First, fun() ->
        ok = sys:suspend(quorate_agent),
        true = register(caller, spawn(fun add/0)),
        quorate_server:id({ct_server, 1})
    end),
    Copy = fun() -> quorate_ct:ask(Client, Home, {quorate, sandbox}, [Id, #{consistency => local}])
           end,
    ?awaitMatch({ok, #{status := starting}}, Copy()),
    ok = quorate_ct:signal(ct_os:member_os_pid(Context, Leader), "STOP"),
    ?assertEqual({ok, added}, quorate_ct:on(First, fun() ->
        ok = sys:resume(quorate_agent),
        caller ! {ask, self()},
        receive {answer, Answer} -> Answer end
    end)),
    ok = quorate_ct:kill_node(Context, First),
    ok = quorate_ct:kill_member(Context, Leader),
    ct:log("after the kill: ~p", [Copy()]),

    _ = quorate_ct:await_leader(Client, Others),
    #{node := Node} = Second = worker("second", [Third], Config),
    ?awaitMatch({ok, #{status := running, worker := Node}}, Copy()),
    ?assertEqual({ok, [first]}, quorate_ct:on(Second, fun() ->
        ct_server:run(1, fun(_, Items) -> {reply, Items, Items} end)
    end)).

add() ->
    Answer = ct_server:run(1, fun(_, Items) -> {reply, added, [first | Items]} end),
    receive {ask, From} -> From ! {answer, Answer} end.

worker(Name, [Member | _] = Members, Config) ->
    Worker = quorate_ct:worker(?config(context, Config), Name, Members, #{}),
    ok = quorate_ct:load(Worker, [?MODULE, ct_server]),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    Worker.
