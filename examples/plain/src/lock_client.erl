%% The calls to Quorate's members. After an unclear answer, a call is repeated at the next member.
-module(lock_client).

-export([acquire/2, renew/1, save/2, release/1, epoch/1, held_until/1]).
-export_type([lock/0, saved/0]).

-define(TTL_MS, 10000).
-define(CALL_MS, 2000).  % short enough to try several members before the lock expires
-define(WAIT_MS, 5000).  % a frozen member can delay a failover by twice as long

-opaque lock() :: #{members := [node(), ...], id := binary(), epoch := pos_integer(),
                    seq := pos_integer(), held_until => integer()}.
-type saved() :: {ok, State :: term()} | none.

%% Waits until this node has the lock. The renewal gives it a full ttl, however long that took.
-spec acquire([node(), ...], binary()) -> {lock(), saved()}.
acquire(Members, Id) ->
    Options = #{wait => ?WAIT_MS, timeout => 2 * ?WAIT_MS, ttl => ?TTL_MS, holder => node()},
    case call(Members, quorum_manager, acquire_lock, [Id], Options) of
        {{ok, #{epoch := Epoch} = Grant}, _, Ordered} ->
            case renew(#{members => Ordered, id => Id, epoch => Epoch, seq => 1}) of
                {ok, Lock} -> {Lock, saved(Grant)};
                {error, _} -> acquire(Ordered, Id)
            end;
        {{error, {locked, _}}, _, Ordered} ->
            acquire(Ordered, Id);
        {{error, Reason}, _, Ordered} ->
            logger:error("can't acquire the lock ~ts: ~0p", [Id, Reason]),
            timer:sleep(?WAIT_MS),
            acquire(Ordered, Id)
    end.

saved(#{state := State}) -> {ok, State};
saved(#{}) -> none.

-spec renew(lock()) -> {ok, lock()} | {error, term()}.
renew(#{members := Members, id := Id, epoch := Epoch} = Lock) ->
    case call(Members, quorum_manager, renew_lock, [Id, Epoch], #{timeout => ?CALL_MS}) of
        {ok, SentAt, Ordered} -> {ok, Lock#{members := Ordered, held_until => SentAt + ?TTL_MS}};
        {Error, _, _} -> Error
    end.

%% Only one process may save. A repeated write keeps its seq, so it can't replace a later write.
-spec save(lock(), term()) -> {ok, lock()} | {error, term()}.
save(#{members := Members, id := Id, epoch := Epoch, seq := Seq} = Lock, State) ->
    Options = #{seq => Seq, timeout => ?CALL_MS},
    case call(Members, state_replicator, replicate_state, [Id, Epoch, State], Options) of
        {{ok, _}, _, Ordered} -> {ok, Lock#{members := Ordered, seq := Seq + 1}};
        {Error, _, _} -> Error
    end.

%% One attempt is enough, because the lock expires anyway.
-spec release(lock()) -> term().
release(#{members := [Member | _], id := Id, epoch := Epoch}) ->
    rpc:call(Member, quorum_manager, release_lock, [Id, Epoch], ?CALL_MS).

-spec epoch(lock()) -> pos_integer().
epoch(#{epoch := Epoch}) -> Epoch.

%% Nobody else gets the lock before this erlang:monotonic_time(millisecond), unless it is released.
-spec held_until(lock()) -> integer().
held_until(#{held_until := Time}) -> Time.

%% Returns the first clear answer, when its request was sent, and the members from that one on.
call([Member | Others] = Members, Module, Function, Args, #{timeout := Timeout} = Options) ->
    SentAt = erlang:monotonic_time(millisecond),
    case rpc:call(Member, Module, Function, Args ++ [Options], Timeout) of
        {Tag, Reason} when Tag =:= badrpc; Reason =:= timeout; Reason =:= no_quorum;
                           Reason =:= busy; Reason =:= store_unavailable ->
            logger:warning("~p at ~p: ~0p, trying the next member", [Function, Member, Reason]),
            timer:sleep(250),
            call(Others ++ [Member], Module, Function, Args, Options);
        Answer ->
            {Answer, SentAt, Members}
    end.
