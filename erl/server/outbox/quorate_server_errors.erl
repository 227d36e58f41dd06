%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The table of the errors that pass, and of the errors that are permanent. Messages, jobs,
%% projections and calls between servers all go by it. Pure.
%%
%% An error that passes says nothing about the work that met it. So it uses up none of a message's
%% attempts, and the work is repeated after a short pause however often it has failed. A job whose
%% function has begun counts as an attempt in any case, since the function may have had effects.
-module(quorate_server_errors).

-export([class/1, passes/1, pause_max/2, outcome/1]).

-export_type([class/0]).

%% `overload': a queue or a limit is full. `outage': a node, the cluster or the right code is
%% missing for now. `crash': the server has exited, for this request or for another request.
%% `permanent': the same request fails again, until somebody changes the code or the state.
-type class() :: overload | outage | crash | permanent.

%% Short, because these pauses add up where servers with full outboxes wait for each other in a row.
-define(OVERLOAD_PAUSE_MS, 5000).

-spec class(Reason :: term()) -> class().
class(busy) -> overload;
class(no_capacity) -> overload;
class({no_capacity, _}) -> overload;
class(too_many_sandboxes) -> overload;
%% Of the errors of an isolated server only the text of quorate_reason:kind/1 is passed on.
class(<<"busy">>) -> overload;
class(Text) when is_binary(Text) -> permanent;
class({ended, Reason}) -> class_of_exit(Reason);
class({not_saved, lossy_dump}) -> permanent;
class({not_saved, Reason}) when is_atom(Reason) -> outage;
class({not_saved, _}) -> permanent;
class({exception, _, _, _}) -> permanent;
class({deadlock, _}) -> permanent;
class({older_state, _, _}) -> permanent;
class({unsafe_message, _}) -> permanent;
class({unsafe_reply, _}) -> permanent;
class({badarg, _}) -> permanent;
class(forbidden) -> permanent;
class(isolated) -> permanent;
class(not_found) -> permanent;
class(expired) -> permanent;
class(reply_lost) -> permanent;
%% Such as `timeout', `no_quorum', `store_unavailable', `start_failed', `no_code' and `newer_state'.
%% For an unknown error too it is safer to wait than to give up.
class(_) -> outage.

%% @doc Returns whether an error "passes": it is temporary, and not the fault of the request.
-spec passes(Reason :: term()) -> boolean().
passes(Reason) -> lists:member(class(Reason), [overload, outage]).

%% @doc Returns the longest pause before the next attempt after an error. `Max' is the longest pause
%% after a permanent error or a crash.
-spec pause_max(Reason :: term(), Max :: pos_integer()) -> pos_integer().
pause_max(Reason, Max) ->
    case class(Reason) of
        overload -> min(Max, ?OVERLOAD_PAUSE_MS);
        outage -> min(Max, quorate_outbox:outage_pause());
        _ -> Max
    end.

%% @doc See {@link quorate_server:outcome/1}.
-spec outcome(Reason :: term()) -> no_effect | unknown | took_effect.
outcome(timeout) -> unknown;
outcome({ended, _}) -> unknown;
outcome(expired) -> unknown;
outcome({unsafe_reply, _}) -> unknown;
outcome(reply_lost) -> took_effect;
outcome(_) -> no_effect.

%% Internals

class_of_exit(noproc) -> outage;
class_of_exit(noconnection) -> outage;
class_of_exit(shutdown) -> outage;
class_of_exit({shutdown, _}) -> outage;
class_of_exit({nodedown, _}) -> outage;
class_of_exit({not_saved, _}) -> outage;
class_of_exit(_) -> crash.
