%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Limits how many sandboxes take their final checkpoints at a time. If all began at once,
%% the renewal of the lease would wait behind their processes and their writes, and they would be
%% killed unsaved when the lease expires.
-module(quorate_pacer).

-export([each/2]).

-define(WINDOW, 128).
%% Sandboxes in long calls must not hold up the others. So the window grows whenever no sandbox
%% has finished for this time, unless the node is busy.
-define(STALLED_MS, 25).

%% @doc Calls `Begin' with the process of each sandbox, and waits until each has exited or has sent
%% `{held, Sandbox, IsSaved}'. Returns how many have sent `false'.
-spec each(fun((pid()) -> ok), [pid()]) -> non_neg_integer().
each(Begin, Sandboxes) ->
    more(?WINDOW, Begin, Sandboxes, #{}, 0).

%% Internals

more(Count, Begin, [Sandbox | Rest], Open, Failed) when Count > 0 ->
    ok = Begin(Sandbox),
    more(Count - 1, Begin, Rest, Open#{Sandbox => erlang:monitor(process, Sandbox)}, Failed);
more(_, _, [], Open, Failed) when map_size(Open) =:= 0 ->
    Failed;
more(_, Begin, Rest, Open, Failed) ->
    receive
        {held, Sandbox, IsSaved} when is_map_key(Sandbox, Open) ->
            true = erlang:demonitor(map_get(Sandbox, Open)),
            finished(Sandbox, Begin, Rest, Open, Failed + length([Sandbox || not IsSaved]));
        {'DOWN', _, process, Sandbox, _} when is_map_key(Sandbox, Open) ->
            finished(Sandbox, Begin, Rest, Open, Failed)
    after ?STALLED_MS ->
        case erlang:statistics(total_run_queue_lengths) < ?WINDOW div 2 of
            true -> more(?WINDOW, Begin, Rest, Open, Failed);
            false -> more(0, Begin, Rest, Open, Failed)
        end
    end.

finished(Sandbox, Begin, Rest, Open, Failed) ->
    more(1, Begin, Rest, maps:remove(Sandbox, Open), Failed).
