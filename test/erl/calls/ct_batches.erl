%% SPDX-License-Identifier: Apache-2.0
%% Makes calls that reach a member in one message.
-module(ct_batches).

-export([send/2, connection/1]).

-define(BUSY, 1000).

%% Runs each fun in its own process. Their first calls keep this order. See ct_server:results/1.
send(Member, Funs) ->
    {Connection, Pending} = connection(Member),
    true = erlang:suspend_process(Connection),
    ok = atomics:add(Pending, 1, ?BUSY),
    Refs = [begin
                {Pid, Ref} = spawn_monitor(fun() -> exit({result, Fun()}) end),
                true = erlang:yield(),
                true = quorate_ct:await(queued, fun() ->
                    {messages, Queued} = process_info(Connection, messages),
                    lists:member(Pid, [Caller || {call, {{Caller, _}, _}} <- Queued])
                end),
                Ref
            end || Fun <- Funs],
    ok = atomics:sub(Pending, 1, ?BUSY),
    true = erlang:resume_process(Connection),
    Refs.

%% Waits until the connection is open.
connection(Member) ->
    quorate_ct:await(shared, fun() ->
        case quorate_node_table:connection(Member) of
            {Connection, Pending} -> {true, {Connection, Pending}};
            _ -> false
        end
    end).
