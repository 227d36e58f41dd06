%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the node whether a server is idle. A worker that has no capacity for another sandbox
%% puts idle servers to sleep (quorate_reclaimer), and the server decides here whether it may go. A
%% part of the server's process.
-module(quorate_server_idle).

-include("../quorate_server_process.hrl").

-export([used/1, waits/2, may_go/2, is_idle/2]).

%% Each call runs these.
-compile({inline, [state/2]}).

%% A server that was used within this time stays. It checks that itself, since quorate_reclaimer
%% doesn't know when an isolated server has finished its last call.
-define(IDLE_MS, 100).

%% @doc Notes that the server has served a request, which postpones its sleep.
-spec used(#server{}) -> #server{}.
used(Server) -> Server#server{is_used = true}.

%% @doc Runs before the server waits for a message: publishes whether it is idle, in counters that
%% the worker reads without waking it, and updates its health findings. `IsWorking': it has tasks,
%% attempts, waiting callers or a paused write. `is_used': it has recently served a request. A
%% `tick' is the timer with which a server that has work, or no saved state, keeps its process
%% active, so that the worker doesn't put it to sleep.
-spec waits(IsWorking :: boolean(), #server{}) -> ok.
waits(IsWorking, #server{is_used = IsUsed, tick = Tick} = Server) ->
    When = quorate_server_use:waits(state(IsWorking, Server), IsUsed, Tick =/= undefined),
    quorate_server_health:waits(When, Server).

%% @doc Returns whether the server may sleep to free capacity.
-spec may_go(IsWorking :: boolean(), #server{}) -> boolean().
may_go(IsWorking, Server) ->
    {_, UsedAt} = quorate_server_use:idle(quorate_server_use:own()),
    quorate_deadline:now_ms() - UsedAt >= ?IDLE_MS andalso is_idle(IsWorking, Server).

%% @doc Returns whether the server could exit now without leaving anything undone.
-spec is_idle(IsWorking :: boolean(), #server{}) -> boolean().
is_idle(false, #server{batch = none, effects = []}) ->
    %% The user's code sets this key to say that it has unfinished work.
    get('$quorate_busy') =/= true % see quorate_callers
        andalso quorate_tree_mailbox:count() =:= 0;
is_idle(_, _) ->
    false.

%% Internals

%% A server without a saved state is removed instead of put to sleep, and a removal loses its
%% request ids. `has_ids' tells the worker how long the server may have to keep them.
state(true, _) ->
    working;
state(false, #server{data = #data{store = Store, requests = Requests}, options = Options}) ->
    case quorate_server_value:is_empty(Store)
        andalso not quorate_server_requests:is_empty(Requests) of
        true -> {has_ids, map_get(keep_request_ids, Options)};
        false -> idle
    end.
