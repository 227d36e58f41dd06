%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Acquires and renews the lock of a guard (quorate_lock_guard). The guard gets these messages,
%% each as `{Renewer, Message}':
%%
%% ```
%%   {acquired, Grant, HeldUntil}   at least half of the `ttl' is left
%%   {renewed, HeldUntil}
%%   {failed, Reason}               the wait is over, or the lock has ended
%% '''
%%
%% A member cancels a wait when its caller exits. But a grant may be on its way, and would block the
%% id for its `ttl' if nobody got it. So the member is given another process as the caller, the
%% ticket. To cancel is to kill the ticket: this process still gets the answer, and releases a
%% grant.
-module(quorate_lock_renewer).

-export([start_link/3, cancel/1]).

%% A member's limit for `timeout', less the longest `ttl', for which a seal may take.
-define(WAIT_MAX_MS, (3600000 - 60000)).
-define(CALL_MS, 5000).
%% Short enough for several attempts before the lock expires.
-define(RENEWAL_MAX_MS, 2000).
-define(PAUSE_MS, 50).

%% @doc Both processes are linked to the caller, which must trap exits.
-spec start_link(quorate:id(), quorate_with_lock:request(),
                 WaitUntil :: quorate_deadline:deadline() | infinity) -> {pid(), Ticket :: pid()}.
start_link(Id, Request, Until) ->
    Guard = self(),
    Ticket = spawn_link(timer, sleep, [infinity]),
    {spawn_opt(fun() -> run(Guard, {Id, Request, Ticket}, Until) end, [link, {priority, high}]),
     Ticket}.

%% @doc The renewer exits once it has its answer, and has released a grant.
-spec cancel(Ticket :: pid()) -> ok.
cancel(Ticket) ->
    true = exit(Ticket, kill),
    ok.

%% Internals

run(Guard, {Id, _, Ticket} = Call, Until) ->
    _ = erlang:monitor(process, Ticket, [{tag, cancelled}]),
    Reason = case acquire(Call, Until) of
                 {ok, #{epoch := Epoch, ttl := Ttl} = Grant, HeldUntil} ->
                     Guard ! {self(), {acquired, Grant, HeldUntil}},
                     keep(Guard, {Id, Epoch, Ttl}, HeldUntil);
                 {error, Refusal} ->
                     Refusal
             end,
    Guard ! {self(), {failed, Reason}}.

acquire(Call, Until) ->
    case attempt(Call, wait_left(Until)) of
        {error, Reason} ->
            case is_temporary(Reason) andalso wait_left(Until) > ?PAUSE_MS
                andalso pause(?PAUSE_MS) =:= ok of
                true -> acquire(Call, Until);
                false -> {error, Reason}
            end;
        Granted ->
            Granted
    end.

pause(Ms) -> receive {cancelled, _, process, _, _} -> cancelled after Ms -> ok end.

wait_left(infinity) -> ?WAIT_MAX_MS;
wait_left(Until) -> min(quorate_deadline:left(Until), ?WAIT_MAX_MS).

is_temporary({locked, _}) -> true;
is_temporary({recovering, _}) -> true;
is_temporary(Reason) -> quorate_deadline:is_temporary(Reason, lock).

attempt({Id, #{ttl := Ttl, ephemeral := IsEphemeral} = Request, Ticket}, Wait) ->
    SealMs = case IsEphemeral of
                 true -> ?CALL_MS;
                 false -> max(Ttl, ?CALL_MS)
             end,
    SentAt = quorate_deadline:now_ms(),
    case quorate_locks:acquire_for(Ticket, Id, Request#{wait := Wait, timeout => Wait + SealMs}) of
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
    ok = release(Id, Epoch),
    {error, timeout}.

%% Renews when a quarter of the `ttl' has passed. Returns why that has become impossible.
keep(Guard, {Id, Epoch, Ttl} = Lock, HeldUntil) ->
    case pause(quorate_deadline:left(HeldUntil - Ttl * 3 div 4)) of
        ok -> extend(Guard, Lock);
        cancelled -> ok = release(Id, Epoch), cancelled
    end.

extend(Guard, Lock) ->
    case quorate_deadline:retry(fun() -> renew(Lock) end, lock, ?PAUSE_MS, infinity) of
        {ok, Later} ->
            Guard ! {self(), {renewed, Later}},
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

release(Id, Epoch) ->
    _ = quorate_locks:release(Id, Epoch, #{timeout => ?RENEWAL_MAX_MS}),
    ok.
