%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives the running tasks of servers time to finish before a graceful stop. The servers answer
%% calls during the wait, and cancel the tasks that are left when they stop.
-module(quorate_task_wait).

-export([before_move/1, await/2]).

%% Leaves time for the move within the default timeout of `move_sandbox'.
-define(MOVE_MS, 4000).
-define(ASK_MS, 500).
-define(LOOK_MS, 10).

%% @doc Waits for the tasks of a server that is about to move or to sleep. A drain moves only a few
%% servers at a time, so the time of all tasks begins with its first wait.
-spec before_move(quorate:id()) -> ok.
before_move(Id) ->
    Until = quorate_deadline:in(?MOVE_MS),
    Marks = quorate_task_table:mark([Id]),
    case Marks =/= [] andalso is_draining() of
        true ->
            ok = quorate_task_table:grant(Until),
            case quorate_task_table:granted(Id) of
                {Mark, Granted} -> await([Mark], Granted);
                none -> ok
            end;
        false ->
            await(Marks, Until)
    end.

%% @doc Returns when these tasks have finished, or at the deadline.
-spec await([quorate_task_table:mark()], Until :: integer()) -> ok.
await(Marks, Until) ->
    case {lists:dropwhile(fun(Mark) -> not quorate_task_table:is_running(Mark) end, Marks),
          Until - quorate_deadline:now_ms()} of
        {[_ | _] = Running, Left} when Left > 0 ->
            receive after min(Left, ?LOOK_MS) -> await(Running, Until) end;
        _ ->
            ok
    end.

%% Internals

is_draining() ->
    case quorate_client:repeatable(quorate, workers, [], ?ASK_MS) of
        Workers when is_list(Workers) ->
            [Name || #{name := Name, standing := draining} <- Workers, Name =:= node()] =/= [];
        _ ->
            false
    end.
