%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the running tasks and jobs of servers time to finish before a graceful stop. The
%% servers answer calls during the wait, begin no job, and cancel what is left when they stop.
-module(quorate_task_wait).

-export([before_move/2, await/2, is_stopping/1]).

-export_type([cause/0]).

%% Why a server moves. The worker finds out itself whether it is being drained.
-type cause() :: deployment | rebalancing | other.

%% Leaves time for the move within the default timeout of `move_sandbox'.
-define(MOVE_MS, 4000).
%% What a stopping node needs of `stop_timeout' for its handover (quorate_pacer).
-define(HANDOVER_MS, 3000).
%% Bridges the time between two moves of a drain.
-define(DRAIN_GAP_MS, 2000).
-define(ASK_MS, 500).
-define(LOOK_MS, 10).

%% @doc Waits for the tasks of a server that is about to move or to sleep. A drain moves only a few
%% servers at a time, so the time of all tasks begins with its first wait.
-spec before_move(quorate:id(), cause()) -> ok.
before_move(Id, Cause) ->
    Until = quorate_deadline:in(?MOVE_MS),
    Marks = quorate_task_table:mark([Id]),
    case Marks =/= [] andalso is_draining() of
        true ->
            ok = quorate_task_table:grant(Until),
            ok = await_jobs(Id, drain, case quorate_task_table:wait(drain) of
                                           none -> jobs_until();
                                           Shared -> Shared
                                       end),
            case quorate_task_table:granted(Id) of
                {Mark, Granted} -> await([Mark], {Granted, quorate_deadline:now_ms()});
                none -> ok
            end;
        false when Cause =:= deployment ->
            ok = await_jobs(Id, deployment, jobs_until()),
            await(Marks, {Until, quorate_deadline:now_ms()});
        false ->
            await(Marks, {Until, Until})
    end.

%% @doc Returns when these tasks and the jobs of their servers have finished, or have no time left.
-spec await([quorate_task_table:mark()], quorate_task_table:deadlines()) -> ok.
await(Marks, Deadlines) ->
    case lists:dropwhile(fun(Mark) -> not quorate_task_table:is_busy(Mark, Deadlines) end, Marks) of
        [] -> ok;
        Busy -> receive after ?LOOK_MS -> await(Busy, Deadlines) end
    end.

%% @doc Returns whether a server of this node is about to stop.
-spec is_stopping(quorate:id()) -> boolean().
is_stopping(Id) ->
    quorate_node_table:is_moving(Id) orelse quorate_task_table:wait(stop) =/= none
        orelse quorate_task_table:wait(drain) =/= none.

%% Internals

jobs_until() ->
    Ms = quorate_leaving:left_ms() - quorate_leaving:reserve_ms() - ?HANDOVER_MS,
    quorate_deadline:in(max(?MOVE_MS, Ms)).

%% While a drain waits, no server of the node begins a job, or it would find ever new ones to wait
%% for. The node may begin to stop meanwhile, and then its deadline applies.
await_jobs(Id, Why, Until) ->
    case quorate_task_table:has_jobs(Id) of
        true ->
            _ = Why =:= drain andalso
                quorate_task_table:put_wait(drain, Until, quorate_deadline:in(?DRAIN_GAP_MS)),
            Deadlines = lists:filter(fun erlang:is_integer/1,
                                     [Until, quorate_task_table:wait(stop)]),
            case quorate_deadline:left(lists:min(Deadlines)) of
                0 -> ok;
                _ -> receive after ?LOOK_MS -> await_jobs(Id, Why, Until) end
            end;
        false ->
            ok
    end.

is_draining() ->
    case quorate_client:repeatable(quorate, workers, [], ?ASK_MS) of
        Workers when is_list(Workers) ->
            [Name || #{name := Name, standing := draining} <- Workers, Name =:= node()] =/= [];
        _ ->
            false
    end.
