%% SPDX-License-Identifier: Apache-2.0
%% What a node with the library does: it runs functions under quorate:with_lock/3, some for longer
%% than their `ttl'. Each starts a descendant of a random kind, which is recorded while it is
%% alive. The function returns, raises or crashes, and some callers are killed as they wait or hold.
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
    Tasks = test_work:task_supervisor(),
    _ = [spawn_monitor(fun() ->
             _ = rand:seed(exsss, erlang:phash2({Seed, Id, Name})),
             Caller = #{id => Id, host => list_to_integer(Host)},
             Role(locks_history:open(File), {File, Tasks}, Caller)
         end) || Id <- ids(), {Name, Role} <- [{compete, fun compete/3}, {give_up, fun give_up/3}]],
    receive
        {'DOWN', _, process, _, Reason} ->
            io:format("a caller has crashed: ~p~n", [Reason]),
            halt(1)
    end.

compete(History, Place, #{id := Id} = Caller) ->
    Call = draw_call(Place, Caller),
    _ = locks_history:call(History, #{id => Id, request => with_lock, otp => library}, Call),
    compete(History, Place, Caller).

give_up(History, Place, Caller) ->
    Pid = spawn(draw_call(Place, Caller)),
    timer:sleep(draw([1, 5, 100, 1000])),
    true = exit(Pid, kill),
    timer:sleep(200),
    give_up(History, Place, Caller).

draw(Choices) -> lists:nth(rand:uniform(length(Choices)), Choices).

%% A crash closes the port, after which its program is spared.
draw_call(Place, #{id := Id} = Caller) ->
    Kind = draw([child, grandchild, supervised_task, program]),
    {Ms, End} = {draw([0, 300, 3000]), draw([return, raise | [crash || Kind =/= program]])},
    Run = Caller#{asked => now_us(), kind => Kind},
    Work = fun(Lock) -> ok = work(Place, Run, Lock), timer:sleep(Ms), finish(End) end,
    fun() ->
        try quorate:with_lock(Id, Work, #{ttl => 1000, wait => 4000, state => Id =:= counted})
        catch exit:planned -> {ok, ok}
        end
    end.

finish(return) -> ok;
finish(raise) -> exit(planned);
finish(crash) -> _ = spawn_link(erlang, exit, [planned]), timer:sleep(infinity).

%% The observer has no link, so it outlives the function.
work({File, Tasks}, #{id := Id, kind := Kind} = Caller, #{epoch := Epoch} = Lock) ->
    Runner = self(),
    Run = Caller#{request => {run, Epoch}, result => ok, otp => library, sent => now_us(),
                  state => maps:get(state, Lock, none)},
    IsAlive = start(Kind, Tasks),
    Began = now_us(),
    Observer = spawn(fun() ->
        {History, Key} = {locks_history:open(File), new_value()},
        ok = locks_history:record(History, Key, Run#{ended => Began}),
        Runner ! {self(), started},
        observe(IsAlive, History, Key)
    end),
    receive {Observer, started} -> ok end,
    _ = Id =:= counted andalso save(locks_history:open(File), Id, Lock),
    ok.

start(program, _) ->
    {_, [_, Child]} = test_work:program("sleep 10 & echo $$ $!; wait"),
    fun() -> quorate_os:is_alive(Child) end;
start(Kind, Tasks) ->
    Pid = apply(test_work, Kind, [Tasks || Kind =:= supervised_task] ++ [fun test_work:stubborn/0]),
    fun() -> is_process_alive(Pid) end.

observe(IsAlive, History, Key) ->
    timer:sleep(?TICK_MS),
    Now = now_us(),
    IsAlive() andalso locks_history:record(History, Key, #{ended => Now}) =:= ok
        andalso observe(IsAlive, History, Key).

save(History, Id, #{epoch := Epoch} = Lock) ->
    Value = new_value(),
    locks_history:call(History, #{id => Id, request => {save, Epoch, Value}, otp => library},
                       fun() -> quorate:save_lock_state(Lock, Value) end).
