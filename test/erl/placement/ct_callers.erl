%% SPDX-License-Identifier: Apache-2.0
%% Processes that call sandboxes while these move, and keep the answers.
-module(ct_callers).
-include("quorate_test.hrl").

-export([calls/2, answers/1, stop/1]).

%% A move waits at least this long for a caller that has looked up a `via' name.
-define(GRACE_MS, 2).
-define(WAIT_MS, 20000).

%% Calls these sandboxes by `via' until it is stopped. Returns {Id, Count, Ms} for each call.
calls(Ids, Made) ->
    receive
        {stop, From} -> From ! {self(), Made}
    after 0 ->
        Id = element(rand:uniform(tuple_size(Ids)), Ids),
        Call = fun() -> catch gen_server:call(quorate:via(Id, ?WAIT_MS), add, ?WAIT_MS) end,
        case quorate_ct:take_time(Call) of
            {Ms, {ok, Count}} ->
                calls(Ids, [{Id, Count, Ms} | Made]);
            {Ms, {'EXIT', {Why, _}}} when Ms >= ?GRACE_MS, Why =:= noproc orelse Why =:= shutdown ->
                calls(Ids, [{Id, late, Ms} | Made]);
            Failed ->
                receive {stop, From} -> From ! {self(), {call_failed, Failed}} end
        end
    end.

%% Returns {Id, Count} for each call. A call by `via' reaches its process only within a limit of
%% wall-clock time after the lookup (docs/operations/members.md), so a late call is an overrun.
answers(Made) ->
    [?assertWithin(?GRACE_MS, LateMs) || {_, late, LateMs} <- Made],
    [{Id, Count} || {Id, Count, _} <- Made, Count =/= late].

stop(Pid) ->
    Ref = erlang:monitor(process, Pid),
    Pid ! {stop, self()},
    receive
        {Pid, {call_failed, Why}} -> error({call_failed, Why});
        {Pid, Result} -> Result;
        {'DOWN', Ref, process, Pid, Why} -> error(Why)
    end.
