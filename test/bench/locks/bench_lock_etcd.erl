%% SPDX-License-Identifier: Apache-2.0
%% The same locks on etcd, with the fewest requests that give the same guarantees. A lock is a key
%% with the caller's lease, and its revision is the epoch. The state is a second key. Each step is
%% one transaction, and the lease and the streams are reused. Field numbers are from rpc.proto.
-module(bench_lock_etcd).
-behaviour(bench_lock).

-import(bench_etcd, [field/2, fields/1]).

-export([start/2, leader/1]).
-export([connect/1, new/2, acquire/1, take_over/1, take/1, take_turn/1, write/2,
         renew/1, release/1]).

-record(lock, {key :: binary(),
               state_key :: binary(),
               lease :: pos_integer(),
               revision = 0 :: non_neg_integer()}).

-spec start(map(), string()) -> [{inet:port_number(), OsPid :: pos_integer()}].
start(Context, Prefix) ->
    {Ports, OsPids} = bench_etcd:start(Context, Prefix),
    lists:zip(Ports, OsPids).

-spec leader([inet:port_number()]) -> {inet:port_number(), Term :: pos_integer()}.
leader([Port | Others]) ->
    ok = connect(Port),
    #{1 := Header, 4 := Leader} = call(<<"Maintenance/Status">>, []),
    case fields(Header) of
        #{2 := Leader, 4 := Term} -> {Port, Term};
        #{} -> leader(Others)
    end.

connect(Port) ->
    put(port, Port),
    put(calls, bench_http2:connect(Port)),
    ok.

new(Id, TtlMs) ->
    Seconds = TtlMs div 1000,
    #{2 := Lease, 3 := Seconds} = call(<<"Lease/LeaseGrant">>, field(1, Seconds)),
    #lock{key = <<"lock/", Id/binary>>, state_key = <<"state/", Id/binary>>, lease = Lease}.

acquire(Lock) ->
    {ok, Acquired} = try_lock(Lock),
    Acquired.

%% The watch exists before the first attempt, so it misses no deletion.
take_over(#lock{key = Key} = Lock) ->
    ok = watch(Key),
    case try_lock(Lock) of
        {ok, Acquired} ->
            Acquired;
        locked ->
            #{11 := _Deletion} = receive_from(watch),
            take_over(Lock)
    end.

watch(Key) ->
    case get(watch) of
        undefined ->
            OnlyDeletions = field(5, 0),
            ok = send_to(watch, <<"Watch/Watch">>, field(1, [field(1, Key), OnlyDeletions])),
            #{3 := 1} = receive_from(watch),
            ok;
        _ ->
            ok
    end.

try_lock(#lock{key = Key, state_key = StateKey, lease = Lease} = Lock) ->
    Put = field(2, [field(1, Key), field(2, atom_to_binary(node())), field(3, Lease)]),
    Get = field(1, field(1, StateKey)),
    case transaction(Lock#lock{revision = 0}, [Put, Get]) of
        #{1 := Header, 2 := 1, 3 := LastResponse} ->
            #{3 := Revision} = fields(Header),
            #{1 := Range} = fields(LastResponse),
            {ok, {Lock#lock{revision = Revision}, value(fields(Range))}};
        #{} ->
            locked
    end.

take(#lock{key = Key, lease = Lease} = Lock) ->
    Put = field(2, [field(1, Key), field(2, atom_to_binary(node())), field(3, Lease)]),
    #{1 := Header, 2 := 1} = transaction(Lock#lock{revision = 0}, [Put]),
    Lock#lock{revision = map_get(3, fields(Header))}.

%% etcd's own service for locks, from v3lock.proto.
take_turn(#lock{key = Name, lease = Lease}) ->
    #{2 := Key} = call_path(<<"/v3lockpb.Lock/Lock">>, [field(1, Name), field(2, Lease)]),
    #{1 := _Header} = call_path(<<"/v3lockpb.Lock/Unlock">>, field(1, Key)),
    ok.

value(#{2 := Pair}) -> map_get(5, fields(Pair));
value(#{}) -> none.

write(#lock{state_key = StateKey} = Lock, State) ->
    #{2 := 1} = transaction(Lock, [field(2, [field(1, StateKey), field(2, State)])]),
    Lock.

renew(#lock{lease = Lease}) ->
    ok = send_to(renewals, <<"Lease/LeaseKeepAlive">>, field(1, Lease)),
    case receive_from(renewals) of
        #{2 := Lease, 3 := _Seconds} -> ok;
        #{2 := Lease} -> expired
    end.

release(#lock{key = Key} = Lock) ->
    #{2 := 1} = transaction(Lock, [field(3, field(1, Key))]),
    ok.

%% Runs the operations if the lock's key was created at that revision; 0 means that it is absent.
transaction(#lock{key = Key, revision = Revision}, Operations) ->
    Compare = [field(2, 1), field(3, Key), field(5, Revision)],
    call(<<"KV/Txn">>, [field(1, Compare) | [field(2, Operation) || Operation <- Operations]]).

call(Method, Message) -> call_path(path(Method), Message).

call_path(Path, Message) ->
    {<<_, _/binary>> = Answer, Connection} = bench_http2:call(Path, Message, get(calls)),
    put(calls, Connection),
    fields(Answer).

send_to(Stream, Method, Message) ->
    Connection = case get(Stream) of
                     undefined -> bench_http2:open_stream(path(Method), get(port));
                     Open -> Open
                 end,
    put(Stream, bench_http2:send_message(Message, Connection)),
    ok.

receive_from(Stream) ->
    {Message, Connection} = bench_http2:receive_message(get(Stream)),
    put(Stream, Connection),
    fields(Message).

path(Method) -> <<"/etcdserverpb.", Method/binary>>.
