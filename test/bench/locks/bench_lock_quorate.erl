%% SPDX-License-Identifier: Apache-2.0
%% Quorate's locks, by gen_server:call from a node without the library.
-module(bench_lock_quorate).
-behaviour(bench_lock).

-export([start/2, leader/1]).
-export([connect/1, new/2, acquire/1, take_over/1, take/1, take_turn/1, write/2,
         renew/1, release/1]).

-record(lock, {id :: binary(),
               ttl :: pos_integer(),
               epoch :: pos_integer() | undefined,
               seq = 1 :: pos_integer()}).

-define(CALL_MS, 20000).

-spec start(map(), string()) -> [{node(), OsPid :: pos_integer()}].
start(Context, Prefix) ->
    Members = test_cluster:start_members(Context, [Prefix ++ [$q, N] || N <- "123"]),
    Serves = fun({Member, _}) ->
        rpc:call(Member, quorum_manager, renew_lock, [<<"none">>, 1]) =:= {error, expired}
    end,
    true = test_cluster:await("the members", fun() -> lists:all(Serves, Members) end, 30000),
    Members.

-spec leader([node()]) -> {node(), Term :: pos_integer()}.
leader([Member | _]) ->
    #{leader := Leader, term := Term} = erpc:call(Member, quorate, status, []),
    {Leader, Term}.

connect(Member) ->
    put(?MODULE, Member),
    pong = net_adm:ping(Member),
    ok.

new(Id, TtlMs) -> #lock{id = Id, ttl = TtlMs}.

acquire(Lock) ->
    {ok, Granted} = try_lock(Lock),
    granted(Lock, Granted).

take_over(#lock{id = Id} = Lock) ->
    case try_lock(Lock) of
        {ok, Granted} ->
            granted(Lock, Granted);
        {error, {locked, #{epoch := Epoch}}} ->
            ok = call(quorum_manager, await_unlock, [Id, Epoch]),
            take_over(Lock)
    end.

take(Lock) -> take(Lock, #{}).

take_turn(Lock) -> release(take(Lock, #{wait => ?CALL_MS})).

take(#lock{id = Id, ttl = TtlMs} = Lock, Options) ->
    {ok, #{epoch := Epoch, ephemeral := true}} =
        call(quorum_manager, acquire_lock, [Id, Options#{ttl => TtlMs, ephemeral => true}]),
    Lock#lock{epoch = Epoch}.

try_lock(#lock{id = Id, ttl = TtlMs}) -> call(quorum_manager, acquire_lock, [Id, #{ttl => TtlMs}]).

granted(Lock, #{epoch := Epoch} = Granted) ->
    {Lock#lock{epoch = Epoch, seq = 1}, maps:get(state, Granted, none)}.

write(#lock{id = Id, epoch = Epoch, seq = Seq} = Lock, State) ->
    {ok, _} = call(state_replicator, replicate_state, [Id, Epoch, State, #{seq => Seq}]),
    Lock#lock{seq = Seq + 1}.

renew(#lock{id = Id, epoch = Epoch}) ->
    case call(quorum_manager, renew_lock, [Id, Epoch]) of
        ok -> ok;
        {error, expired} -> expired
    end.

release(#lock{id = Id, epoch = Epoch}) -> call(quorum_manager, release_lock, [Id, Epoch]).

call(Module, Function, Args) ->
    gen_server:call({quorate, get(?MODULE)}, {Module, Function, Args}, ?CALL_MS).
