%% SPDX-License-Identifier: Apache-2.0
%% global:set_lock on the plain nodes themselves. It has no state, no disk, no epoch and no ttl.
-module(bench_lock_global).
-behaviour(bench_lock).

-export([connect/1, new/2, acquire/1, take_over/1, take/1, take_turn/1, write/2,
         renew/1, release/1]).

connect(Nodes) ->
    put(?MODULE, Nodes),
    ok.

new(Id, _TtlMs) -> {Id, self()}.

acquire(Lock) -> take_over(Lock).

take_over(Lock) ->
    true = global:set_lock(Lock, get(?MODULE)),
    {Lock, none}.

take(Lock) -> element(1, take_over(Lock)).

take_turn(Lock) -> release(take(Lock)).

write(Lock, _State) -> Lock.

renew(_Lock) -> ok.

release(Lock) ->
    true = global:del_lock(Lock, get(?MODULE)),
    ok.
