%% SPDX-License-Identifier: Apache-2.0
%% A host that vanishes while its connections are full. The runtime suspends whoever signals
%% through such a connection, so this tests the deadlines of calls.
-module(chaos_vanish).

-export([plan/3, fault/3, fill/1]).

%% Longer than the longest timeout of the clients, with what the check allows beyond it.
-define(VANISH_MS, 14000).
%% 20 MB in all, which is more than the kernel takes.
-define(BALLAST_BYTES, 50000).
-define(BALLAST_COUNT, 400).
%% Other faults may have frozen a worker.
-define(ASK_MS, 1000).
-define(ANSWER_MS, 60000).

%% One such fault early in each round of these styles, beside the others.
-spec plan(atom(), pos_integer(), rand:state()) -> [{pos_integer(), chaos_plan:fault()}].
plan(Style, RoundMs, Rand) when Style =:= vanish; Style =:= nets; Style =:= storm ->
    {Host, Rand1} = rand:uniform_s(length(chaos_plan:hosts()), Rand),
    {At, _} = rand:uniform_s(RoundMs div 10, Rand1),
    [{At, {vanish, Host, ?VANISH_MS}}];
plan(_, _, _) ->
    [].

-spec fault(chaos_host:host(), Hold :: fun(() -> term()), Client :: pid()) -> ok.
fault(Host, Hold, Client) ->
    Others = chaos_plan:hosts() -- [Host],
    Cut = chaos_net:put({drop, [{Host, H} || H <- Others] ++ [{H, Host} || H <- Others]}),
    Nodes = [chaos_api:worker(Host), chaos_api:member(Host)],
    Answers = peer:call(Client, erpc, multicall,
                        [[chaos_api:worker(H) || H <- Others], ?MODULE, fill, [Nodes], ?ASK_MS],
                        ?ANSWER_MS),
    _ = [chaos_log:count({filled, connection}) || {ok, Filled} <- Answers, _ <- Filled],
    _ = Hold(),
    chaos_net:remove(Cut).

%% On a worker: sends to those of the nodes that are connected, as an application might.
-spec fill([node()]) -> [pid()].
fill(Nodes) ->
    Ballast = <<0:?BALLAST_BYTES/unit:8>>,
    [spawn(fun() -> [erlang:send({?MODULE, Node}, Ballast, [noconnect])
                     || _ <- lists:seq(1, ?BALLAST_COUNT)] end)
     || Node <- Nodes, lists:member(Node, nodes(connected))].
