%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Whether a server is idle, and since when. The server writes this around each message, and
%% quorate_reclaimer and quorate_idleness read it without waking the server.
-module(quorate_server_use).

-export([new/0, own/0, busy/0, waits/3, used/0, idle/1, ran_at/1, postpone/2]).
-export([mark_if_busy/1, put_loading/1, is_loading/1, offer/0, take/1]).

-export_type([use/0, state/0, offer/0]).

%% Each call runs these.
-compile({inline, [own/0]}).

-opaque use() :: atomics:atomics_ref().
-opaque offer() :: atomics:atomics_ref().
%% `working': it has tasks or waiting callers. `{has_ids, Ms}': it has no state, but may have to
%% keep request ids for this long.
-type state() :: idle | working | {has_ids, pos_integer()}.

-define(STATE, 1).
-define(USED_AT, 2).
-define(RAN_AT, 3).
-define(LOADING, 4).
-define(FOREVER, (1 bsl 58)).
%% Values of the state. A positive value is that of `has_ids'.
-define(IDLE, 0).
-define(BUSY, -1).
-define(WORKING, -2).
-define(STARTING, -3).
-define(STILL_BUSY, -4).
%% The call or the timer that has started a server gets this long to reach it.
-define(START_MS, 1000).
-define(HOLD_MAX_MS, 16#ffffffff).

%% @doc Returns the record of the calling process.
-spec new() -> use().
new() ->
    Use = atomics:new(4, [{signed, true}]),
    ok = atomics:put(Use, ?STATE, ?STARTING),
    ok = postpone(Use, ?START_MS),
    _ = put(?MODULE, Use),
    Use.

-spec own() -> use().
own() -> get(?MODULE).

%% @doc The calling server has taken a message.
-spec busy() -> ok.
busy() -> atomics:put(own(), ?STATE, ?BUSY).

%% @doc The calling server waits for the next message. `IsUse': the last message counts as use.
-spec waits(state(), IsUse :: boolean(), StaysAwake :: boolean()) -> first | again.
waits(State, IsUse, StaysAwake) ->
    Use = own(),
    Before = atomics:get(Use, ?STATE),
    Now = quorate_deadline:now_ms(),
    ok = case Before of
             ?STARTING -> atomics:put(Use, ?USED_AT, Now + ?START_MS);
             ?BUSY when IsUse -> atomics:put(Use, ?USED_AT, Now);
             ?STILL_BUSY when IsUse -> atomics:put(Use, ?USED_AT, Now);
             _ -> ok
         end,
    ok = atomics:put(Use, ?RAN_AT, case StaysAwake of true -> ?FOREVER; false -> Now end),
    ok = atomics:put(Use, ?STATE, case State of
                                      idle -> ?IDLE;
                                      working -> ?WORKING;
                                      {has_ids, Ms} -> min(Ms, ?HOLD_MAX_MS)
                                  end),
    case Before of ?STARTING -> first; _ -> again end.

%% @doc The calling proxy has passed a request to its isolated child, which may be no server.
-spec used() -> ok.
used() ->
    case get(?MODULE) of
        undefined -> ok;
        Use -> postpone(Use, 0)
    end.

%% @doc Returns the state and the time of the last use. A proxy stays `starting'.
-spec idle(use()) -> {state() | starting | busy, UsedAt :: integer()}.
idle(Use) ->
    {case atomics:get(Use, ?STATE) of
         ?IDLE -> idle;
         ?BUSY -> busy;
         ?STILL_BUSY -> busy;
         ?WORKING -> working;
         ?STARTING -> starting;
         Ms -> {has_ids, Ms}
     end, atomics:get(Use, ?USED_AT)}.

%% @doc Returns when the server has last handled any message; now, if it has to stay awake.
-spec ran_at(use()) -> integer().
ran_at(Use) ->
    Now = quorate_deadline:now_ms(),
    case atomics:get(Use, ?STATE) >= ?IDLE of
        true -> min(Now, atomics:get(Use, ?RAN_AT));
        false -> Now
    end.

%% @doc Has a server count as used until `Ms' from now.
-spec postpone(use(), non_neg_integer()) -> ok.
postpone(Use, Ms) -> atomics:put(Use, ?USED_AT, quorate_deadline:in(Ms)).

%% @doc `still_busy': the server hasn't waited for a message since the previous call of this
%% function, or since its start.
-spec mark_if_busy(use()) -> waiting | busy | still_busy.
mark_if_busy(Use) ->
    case atomics:compare_exchange(Use, ?STATE, ?BUSY, ?STILL_BUSY) of
        ok -> busy;
        ?STILL_BUSY -> still_busy;
        ?STARTING -> still_busy;
        _ -> waiting
    end.

%% @doc The caller is a server, or the proxy of an isolated server.
-spec put_loading(boolean()) -> ok.
put_loading(true) -> atomics:put(own(), ?LOADING, 1);
put_loading(false) -> atomics:put(own(), ?LOADING, 0).

-spec is_loading(use()) -> boolean().
is_loading(Use) -> atomics:get(Use, ?LOADING) =:= 1.

%% @doc Returns an offer to end. The server takes it to accept, and its sandbox to withdraw it.
-spec offer() -> offer().
offer() -> atomics:new(1, []).

%% @doc Returns `true' for the first caller.
-spec take(offer()) -> boolean().
take(Offer) -> atomics:exchange(Offer, 1, 1) =:= 0.
