%% SPDX-License-Identifier: Apache-2.0
%% A server that uses as much CPU and memory as it was told to, wherever it runs.
-module(ct_busy).
-behaviour(quorate_server).

-export([cpu/1]).
-export([options/0, init/1, resume/2, handle_call/3, handle_info/2, allow_move/3]).

-define(TICK_MS, 100).

%% Returns the load that takes this many millicores on this machine.
-spec cpu(number()) -> {loops, pos_integer()}.
cpu(Millicores) ->
    Loops = 100000000,
    {Before, _} = statistics(runtime),
    ok = spin(Loops),
    {After, _} = statistics(runtime),
    {loops, round(Loops / (After - Before) * Millicores * ?TICK_MS / 1000)}.

options() -> #{sleep_after => 3600000, allow_move => ?MODULE}.

allow_move(Id, _, _) -> not persistent_term:get({veto, Id}, false).

init(_) -> {ok, idle}.

resume(Load, _) -> {ok, use(Load)}.

handle_call({use, Load}, _, idle) -> {reply, ok, use(Load)};
handle_call(node, _, Load) -> {reply, node(), Load}.

handle_info({tick, Due}, {loops, Loops} = Load) ->
    ok = spin(Loops),
    tick(max(Due + ?TICK_MS, erlang:monotonic_time(millisecond))),
    {noreply, Load}.

use(Load) ->
    _ = case Load of
            idle -> ok;
            {loops, _} -> tick(erlang:monotonic_time(millisecond));
            {binary, Mib} -> put(ballast, binary:copy(<<0:8192>>, 1024 * Mib));
            {table, Mib} -> fill(ets:new(ballast, []), Mib)
        end,
    Load.

%% A list takes 16 bytes for each element.
fill(Table, Mib) ->
    Row = lists:seq(1, 65536),
    ets:insert(Table, [{N, Row} || N <- lists:seq(1, Mib)]).

tick(Due) -> erlang:send_after(Due, self(), {tick, Due}, [{abs, true}]).

spin(0) -> ok;
spin(Loops) -> spin(Loops - 1).
