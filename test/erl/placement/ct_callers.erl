%% SPDX-License-Identifier: Apache-2.0
%% Processes that call sandboxes while these move, and keep the answers.
-module(ct_callers).

-export([calls/3, answers/1, stop/1]).

-define(WAIT_MS, 20000).

%% Calls these sandboxes until it is stopped. Returns {Id, Count, Ms} for each call.
-spec calls(by_id | by_via, Ids :: tuple(), Made :: list()) -> term().
calls(How, Ids, Made) ->
    receive
        {stop, From} -> From ! {self(), Made}
    after 0 ->
        Id = element(rand:uniform(tuple_size(Ids)), Ids),
        case quorate_ct:take_time(fun() -> call(How, Id) end) of
            {Ms, {ok, {ok, Count}}} -> calls(How, Ids, [{Id, Count, Ms} | Made]);
            {Ms, missed} -> calls(How, Ids, [{Id, missed, Ms} | Made]);
            Failed -> receive {stop, From} -> From ! {self(), {call_failed, Failed}} end
        end
    end.

%% A `via' caller that is delayed after its lookup may miss the process (docs/guarantees.md).
call(by_id, Id) ->
    quorate:call(Id, add, ?WAIT_MS);
call(by_via, Id) ->
    try
        {ok, gen_server:call(quorate:via(Id, ?WAIT_MS), add, ?WAIT_MS)}
    catch
        exit:{Why, _} when Why =:= noproc; Why =:= shutdown -> missed;
        exit:Why -> {error, Why}
    end.

%% Returns {Id, Count} for each call that was answered.
answers(Made) -> [{Id, Count} || {Id, Count, _} <- Made, Count =/= missed].

stop(Pid) ->
    Ref = erlang:monitor(process, Pid),
    Pid ! {stop, self()},
    receive
        {Pid, {call_failed, Why}} -> error({call_failed, Why});
        {Pid, Result} -> Result;
        {'DOWN', Ref, process, Pid, Why} -> error(Why)
    end.
