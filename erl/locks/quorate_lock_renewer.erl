%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Acquires and renews the lock of a guard (quorate_lock_guard), which kills this process in
%% the end. The guard gets these messages:
%%
%% ```
%%   {acquired, Grant, HeldUntil}   at least half of the `ttl' is left
%%   {renewed, HeldUntil}
%%   {failed, Reason}               the wait is over, or the lock has ended
%% '''
-module(quorate_lock_renewer).

-export([start_link/2]).

%% A member's limit for `timeout', less the longest `ttl', for which a seal may take.
-define(WAIT_MAX_MS, (3600000 - 60000)).
-define(CALL_MS, 5000).
%% Short enough for several attempts before the lock expires.
-define(RENEWAL_MAX_MS, 2000).
-define(PAUSE_MS, 50).

-spec start_link(quorate:id(), quorate_with_lock:request()) -> pid().
start_link(Id, Request) ->
    Guard = self(),
    spawn_opt(fun() -> run(Guard, Id, Request) end, [link, {priority, high}]).

%% Internals

run(Guard, Id, #{wait := Wait} = Request) ->
    Until = case Wait of
                infinity -> infinity;
                _ -> quorate_deadline:in(Wait)
            end,
    Reason = case acquire(Id, Request, Until) of
                 {ok, #{epoch := Epoch, ttl := Ttl} = Grant, HeldUntil} ->
                     Guard ! {acquired, Grant, HeldUntil},
                     keep(Guard, {Id, Epoch, Ttl}, HeldUntil);
                 {error, Refusal} ->
                     Refusal
             end,
    Guard ! {failed, Reason}.

acquire(Id, Request, Until) ->
    case attempt(Id, Request, wait_left(Until)) of
        {error, Reason} ->
            case is_temporary(Reason) andalso wait_left(Until) > ?PAUSE_MS of
                true -> receive after ?PAUSE_MS -> acquire(Id, Request, Until) end;
                false -> {error, Reason}
            end;
        Granted ->
            Granted
    end.

wait_left(infinity) -> ?WAIT_MAX_MS;
wait_left(Until) -> min(quorate_deadline:left(Until), ?WAIT_MAX_MS).

is_temporary({locked, _}) -> true;
is_temporary({recovering, _}) -> true;
is_temporary(Reason) -> quorate_deadline:is_temporary(Reason, lock).

attempt(Id, #{ttl := Ttl, ephemeral := IsEphemeral} = Request, Wait) ->
    SealMs = case IsEphemeral of
                 true -> ?CALL_MS;
                 false -> max(Ttl, ?CALL_MS)
             end,
    SentAt = quorate_deadline:now_ms(),
    case quorate_locks:acquire(Id, Request#{wait := Wait, timeout => Wait + SealMs}) of
        {ok, #{waited := Waited} = Grant} -> confirm(Id, Grant, SentAt + Waited + Ttl);
        {error, Reason} -> {error, Reason}
    end.

%% After a long wait or a slow answer, little of the promised time is left.
confirm(Id, #{epoch := Epoch, ttl := Ttl} = Grant, HeldUntil) ->
    case quorate_deadline:left(HeldUntil) >= Ttl div 2 of
        true -> {ok, Grant, HeldUntil};
        false -> confirmed(renew({Id, Epoch, Ttl}), Id, Grant)
    end.

confirmed({ok, HeldUntil}, _, Grant) ->
    {ok, Grant, HeldUntil};
confirmed({error, _}, Id, #{epoch := Epoch}) ->
    _ = quorate_locks:release(Id, Epoch, #{timeout => ?RENEWAL_MAX_MS}),
    {error, timeout}.

%% Renews when a quarter of the `ttl' has passed. Returns why that has become impossible.
keep(Guard, {_, _, Ttl} = Lock, HeldUntil) ->
    receive after quorate_deadline:left(HeldUntil - Ttl * 3 div 4) -> ok end,
    case quorate_deadline:retry(fun() -> renew(Lock) end, lock, ?PAUSE_MS, infinity) of
        {ok, Later} ->
            Guard ! {renewed, Later},
            keep(Guard, Lock, Later);
        {error, Reason} ->
            Reason
    end.

renew({Id, Epoch, Ttl}) ->
    SentAt = quorate_deadline:now_ms(),
    case quorate_locks:renew(Id, Epoch, #{timeout => min(Ttl div 4, ?RENEWAL_MAX_MS)}) of
        ok -> {ok, SentAt + Ttl};
        {error, Reason} -> {error, Reason}
    end.
