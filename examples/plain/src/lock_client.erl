%% The calls to Quorate's members. After an unclear answer, a call is repeated at the next member.
-module(lock_client).

-export([acquire/2, renew/1, save/2, release/1, epoch/1, held_until/1]).
-export_type([lock/0, saved/0]).

-define(TTL_MS, 10000).
%% Short enough to try several members before the lock expires.
-define(CALL_MS, 2000).
-define(PAUSE_MS, 250).

-record(lock, {members :: [node(), ...],  % the first has answered last
               id :: binary(),
               epoch :: pos_integer(),
               seq = 1 :: pos_integer(),  % of the next write
               held_until :: integer()}).
-opaque lock() :: #lock{}.
-type saved() :: {ok, State :: term()} | none.

%% Waits until this node has the lock.
-spec acquire([node(), ...], binary()) -> {lock(), saved()}.
acquire(Members, Id) ->
    Options = #{ttl => ?TTL_MS, holder => node()},
    case call(Members, {quorum_manager, acquire_lock, [Id]}, Options) of
        {{ok, #{epoch := Epoch} = Granted}, SentAt, Ordered} ->
            Lock = #lock{members = Ordered, id = Id, epoch = Epoch, held_until = SentAt + ?TTL_MS},
            {Lock, saved(Granted)};
        {{error, {locked, #{epoch := Epoch}}}, _, Ordered} ->
            await_unlock(hd(Ordered), Id, Epoch),
            acquire(Ordered, Id);
        {{error, Reason}, _, Ordered} ->
            logger:error("can't acquire the lock ~ts: ~0p", [Id, Reason]),
            timer:sleep(?TTL_MS),
            acquire(Ordered, Id)
    end.

saved(#{state := State}) -> {ok, State};
saved(#{}) -> none.

%% The timeout limits how long a frozen member can delay a failover.
await_unlock(Member, Id, Epoch) ->
    case ask(Member, {quorum_manager, await_unlock, [Id, Epoch]}, #{timeout => ?TTL_MS}) of
        ok -> ok;
        {error, _} -> timer:sleep(?PAUSE_MS)
    end.

-spec renew(lock()) -> {ok, lock()} | {error, term()}.
renew(#lock{members = Members, id = Id, epoch = Epoch} = Lock) ->
    case call(Members, {quorum_manager, renew_lock, [Id, Epoch]}, #{}) of
        {ok, SentAt, Ordered} -> {ok, Lock#lock{members = Ordered, held_until = SentAt + ?TTL_MS}};
        {{error, Reason}, _, _} -> {error, Reason}
    end.

%% Only one process may save. A repeated write keeps its seq, so it can't replace a later write.
-spec save(lock(), term()) -> {ok, lock()} | {error, term()}.
save(#lock{members = Members, id = Id, epoch = Epoch, seq = Seq} = Lock, State) ->
    case call(Members, {state_replicator, replicate_state, [Id, Epoch, State]}, #{seq => Seq}) of
        {{ok, _}, _, Ordered} -> {ok, Lock#lock{members = Ordered, seq = Seq + 1}};
        {{error, Reason}, _, _} -> {error, Reason}
    end.

%% One attempt is enough, because the lock expires anyway.
-spec release(lock()) -> ok.
release(#lock{members = [Member | _], id = Id, epoch = Epoch}) ->
    _ = ask(Member, {quorum_manager, release_lock, [Id, Epoch]}, #{timeout => ?CALL_MS}),
    ok.

-spec epoch(lock()) -> pos_integer().
epoch(#lock{epoch = Epoch}) -> Epoch.

%% Nobody else gets the lock before this erlang:monotonic_time(millisecond), unless it is released.
-spec held_until(lock()) -> integer().
held_until(#lock{held_until = Time}) -> Time.

%% Returns the first clear answer, the time at which its request was sent, and the members,
%% beginning with the member that answered.
call([Member | Others] = Members, {_, Function, _} = Call, Options) ->
    SentAt = erlang:monotonic_time(millisecond),
    case ask(Member, Call, Options#{timeout => ?CALL_MS}) of
        {error, Reason} when Reason =:= timeout; Reason =:= noconnection;
                             Reason =:= no_quorum; Reason =:= busy ->
            logger:warning("~p at ~p: ~p, trying the next member", [Function, Member, Reason]),
            timer:sleep(?PAUSE_MS),
            call(Others ++ [Member], Call, Options);
        Answer ->
            {Answer, SentAt, Members}
    end.

ask(Member, {Module, Function, Args}, #{timeout := Timeout} = Options) ->
    try
        erpc:call(Member, Module, Function, Args ++ [Options], Timeout)
    catch
        error:{erpc, Reason} -> {error, Reason}
    end.
