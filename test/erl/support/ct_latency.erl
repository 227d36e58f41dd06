%% SPDX-License-Identifier: Apache-2.0
%% Measures how long members take to answer a read.
-module(ct_latency).

-export([p99s/1]).

-define(ROUND_MS, 3000).

%% On the client: the 99th percentile of a linearizable read at each node, in ns.
p99s(Nodes) ->
    Times = measure(Nodes, erlang:monotonic_time(millisecond) + ?ROUND_MS, []),
    [begin
         Sorted = lists:sort([Ns || {N, Ns} <- Times, N =:= Node]),
         lists:nth(length(Sorted) * 99 div 100, Sorted)
     end || Node <- Nodes].

measure(Nodes, UntilMs, Times) ->
    Node = lists:nth(rand:uniform(length(Nodes)), Nodes),
    Before = erlang:monotonic_time(nanosecond),
    {error, not_found} = gen_server:call({quorate, Node}, {consistency_manager, whereis, [name]}),
    After = erlang:monotonic_time(nanosecond),
    case After div 1000000 < UntilMs of
        true -> measure(Nodes, UntilMs, [{Node, After - Before} | Times]);
        false -> Times
    end.
