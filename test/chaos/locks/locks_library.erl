%% SPDX-License-Identifier: Apache-2.0
%% What a node with the library does: it runs functions under quorate:with_lock/3, some for longer
%% than their `ttl'. Each starts a child that traps exits, and that records when it is alive.
-module(locks_library).

-export([main/1, ids/0]).

-import(locks_history, [new_value/0, now_us/0]).

-define(TICK_MS, 20).

%% Only `counted' has a state.
-spec ids() -> [atom()].
ids() -> [section, counted].

%% The arguments: the history's file, a seed, the node's host, members.
-spec main([string()]) -> no_return().
main([File, Seed, Host | Names]) ->
    ok = application:set_env(quorate, member, {existing, [list_to_atom(Name) || Name <- Names]}),
    {ok, _} = application:ensure_all_started(quorate),
    _ = [spawn_monitor(fun() ->
             _ = rand:seed(exsss, erlang:phash2({Seed, Id})),
             compete(File, locks_history:open(File), #{id => Id, host => list_to_integer(Host)})
         end) || Id <- ids()],
    receive
        {'DOWN', _, process, _, Reason} ->
            io:format("a caller has crashed: ~p~n", [Reason]),
            halt(1)
    end.

compete(File, History, #{id := Id} = Caller) ->
    Options = #{ttl => 1000, wait => 4000, state => Id =:= counted},
    Ms = lists:nth(rand:uniform(3), [0, 300, 3000]),
    Asked = Caller#{asked => now_us()},
    _ = locks_history:call(History, #{id => Id, request => with_lock, otp => library}, fun() ->
        quorate:with_lock(Id, fun(Lock) -> work(File, Asked, Lock, Ms) end, Options)
    end),
    compete(File, History, Caller).

work(File, #{id := Id} = Caller, #{epoch := Epoch} = Lock, Ms) ->
    Runner = self(),
    Run = Caller#{request => {run, Epoch}, result => ok, otp => library, sent => now_us(),
                  state => maps:get(state, Lock, none)},
    Child = spawn_link(fun() ->
        process_flag(trap_exit, true),
        {History, Key} = {locks_history:open(File), new_value()},
        ok = locks_history:record(History, Key, Run#{ended => now_us()}),
        Runner ! {self(), started},
        tick(History, Key)
    end),
    receive {Child, started} -> ok end,
    _ = Id =:= counted andalso save(locks_history:open(File), Id, Lock),
    timer:sleep(Ms).

tick(History, Key) ->
    timer:sleep(?TICK_MS),
    ok = locks_history:record(History, Key, #{ended => now_us()}),
    tick(History, Key).

save(History, Id, #{epoch := Epoch} = Lock) ->
    Value = new_value(),
    locks_history:call(History, #{id => Id, request => {save, Epoch, Value}, otp => library},
                       fun() -> quorate:save_lock_state(Lock, Value) end).
