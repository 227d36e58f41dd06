%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Deadlines on the monotonic clock, and the errors after which a call is repeated. Leases
%% use quorate_os:clock/0 instead, which also counts the time of a suspended host.
-module(quorate_deadline).

-export([now_ms/0, in/1, left/1, timeout/1, is_temporary/2, retry/4]).

-export_type([deadline/0, kind/0]).

%% Each call takes several of these.
-compile({inline, [now_ms/0, at_least/2]}).

-type deadline() :: integer().
-type kind() :: repeatable | wake | conflict | server_call | chain_write | merge | merge_once
              | lock | any.

-spec now_ms() -> integer().
now_ms() -> erlang:monotonic_time(millisecond).

-spec in(Ms :: integer()) -> deadline().
in(Ms) -> now_ms() + Ms.

-spec left(deadline()) -> non_neg_integer().
left(Until) -> at_least(0, Until - now_ms()).

%% @doc Returns the time left as the option `timeout' of a call, which can't be 0.
-spec timeout(deadline()) -> pos_integer().
timeout(Until) -> at_least(1, Until - now_ms()).

-spec is_temporary(Reason :: term(), kind()) -> boolean().
is_temporary(_, any) -> true;
is_temporary(Reason, Kind) -> lists:member(Reason, temporary(Kind)).

%% @doc Repeats `Call' after each temporary error, while there is time for the pause. Returns the
%% last result.
-spec retry(fun(() -> Result), kind(), PauseMs :: pos_integer(), deadline() | infinity) -> Result.
retry(Call, Kind, PauseMs, Until) ->
    case Call() of
        {error, Reason} = Error ->
            case is_temporary(Reason, Kind)
                andalso (Until =:= infinity orelse left(Until) > PauseMs) of
                true -> receive after PauseMs -> retry(Call, Kind, PauseMs, Until) end;
                false -> Error
            end;
        Result ->
            Result
    end.

%% Internals

at_least(Least, Ms) when Ms < Least -> Least;
at_least(_, Ms) -> Ms.

%% A call that may take effect twice.
temporary(repeatable) -> [timeout, no_quorum, no_member, busy];
temporary(wake) -> [no_capacity | temporary(repeatable)];
temporary(conflict) -> [no_space | temporary(repeatable)];
temporary(lock) -> [store_unavailable | temporary(repeatable)];
%% With a request id. After `timeout' the caller also has to remember that the outcome is unknown.
temporary(server_call) -> [no_quorum, no_member, busy, store_unavailable];
%% `unsupported': the member may not have applied the options yet, or the cluster version.
temporary(chain_write) -> [no_quorum, no_member, busy, unsupported];
%% A merge asks one certain member, so it ends when that member is gone.
temporary(merge) -> [timeout, no_quorum, busy, in_use, store_unavailable];
%% After `timeout' or `no_quorum' the call may still take effect.
temporary(merge_once) -> [busy].
