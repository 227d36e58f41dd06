%% SPDX-License-Identifier: Apache-2.0
%% One of three workers reaches the members, but has no connection to the other workers.
-module(unreachable_worker_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [new_keys_avoid_it_until_it_is_back].

init_per_suite(Config) ->
    [{context, quorate_ct:start(unreachable_worker)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% A single call fails. The second worker makes none, and no call shows that the fault is over.
new_keys_avoid_it_until_it_is_back(Config) ->
    [A, B, #{node := Apart} = C] = Nodes =
        ct_fleet:form(?config(context, Config), ["a", "b", "c"], [{cluster_size, 3}]),
    [_] = owners(C, [0]),
    Id = call(C, quorate_server, id, [{?MODULE, 0}]),
    ?awaitMatch({ok, _}, call(C, quorate, move_sandbox, [Id, Apart])),
    ok = set_cookies(C, [A, B], wrong),
    _ = [call(C, erlang, disconnect_node, [Name]) || #{node := Name} <- [A, B]],
    ?assertMatch({error, _}, call(A, quorate_server, call, [{?MODULE, 0}, node])),
    [?awaitMatch([Apart], unreachable(Node)) || Node <- Nodes],
    ?assertNot(lists:member(Apart, owners(A, lists:seq(1, 40)))),
    ?assertEqual([Apart], owners(C, lists:seq(41, 45))),
    ok = set_cookies(C, [A, B], call(C, erlang, get_cookie, [])),
    [?awaitMatch([], unreachable(Node)) || Node <- Nodes].

%% The server

init(_) -> {ok, 0}.

handle_call(node, _, Calls) -> {reply, node(), Calls + 1}.

%% Internals

set_cookies(Node, Peers, Cookie) ->
    lists:foreach(fun(#{node := Peer}) -> call(Node, erlang, set_cookie, [Peer, Cookie]) end,
                  Peers).

owners(Caller, Keys) ->
    lists:usort(lists:map(fun(Key) ->
        {ok, Owner} = call(Caller, quorate_server, call, [{?MODULE, Key}, node, 20000]),
        Owner
    end, Keys)).

unreachable(#{node := Name} = Node) ->
    Health = call(Node, rpc, call,
                  [ct_nodes:own_member(Name), health_checker, perform_health_check, []]),
    [About || #{name := worker_unreachable, about := About} <- maps:get(notes, Health, [])].
