%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The expiry time of this node's lease, which every process reads without a message. The
%% agent writes it whenever the lease changes.
%%
%% The time is that of the monotonic clock, which stands still while a machine is suspended. Until
%% the agent has read its own clock afterwards, a lease that is over may seem valid. So this says
%% where to send, and whether a name was granted under the present lease, but never that something
%% may run: the fence ends what may not.
-module(quorate_lease_end).

-export([new/0, put/2, clear/0, is_ahead/0, left/0, has_granted/1]).

-define(END, 1).
-define(FIRST, 2).
%% Before and after all values of the clock.
-define(NEVER, -(1 bsl 63)).
-define(FOREVER, ((1 bsl 63) - 1)).

%% @doc Makes room for the end. There is none yet.
-spec new() -> ok.
new() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined -> persistent_term:put(?MODULE, atomics:new(2, [{signed, true}]));
        _ -> ok
    end,
    clear().

%% @doc Sets how many ms are left, and the epoch that is older than all of this lease.
-spec put(non_neg_integer() | infinity, quorate:epoch()) -> ok.
put(Left, First) ->
    Ref = persistent_term:get(?MODULE),
    %% Whoever reads this end then reads its own epoch, or one of a later lease.
    ok = atomics:put(Ref, ?FIRST, First),
    atomics:put(Ref, ?END, until(Left)).

%% @doc Notes that there is no lease.
-spec clear() -> ok.
clear() ->
    atomics:put(persistent_term:get(?MODULE), ?END, ?NEVER).

%% @doc Returns whether this node has a lease now.
-spec is_ahead() -> boolean().
is_ahead() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined -> false;
        Ref -> quorate_deadline:now_ms() < atomics:get(Ref, ?END)
    end.

%% @doc Returns how many ms of the lease are left, and a number that differs between leases.
-spec left() -> {pos_integer(), quorate:epoch()} | none.
left() ->
    Ref = persistent_term:get(?MODULE),
    case atomics:get(Ref, ?END) - quorate_deadline:now_ms() of
        Left when Left > 0 -> {Left, atomics:get(Ref, ?FIRST)};
        _ -> none
    end.

%% @doc Returns whether this node has the lease under which this epoch was granted.
-spec has_granted(quorate:epoch()) -> boolean().
has_granted(Epoch) ->
    is_ahead() andalso Epoch > atomics:get(persistent_term:get(?MODULE), ?FIRST).

%% Internals

until(infinity) -> ?FOREVER;
until(Left) -> quorate_deadline:in(Left).
