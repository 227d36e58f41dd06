%% SPDX-License-Identifier: Apache-2.0
%% Random programs for trees (ct_waiting). Each runs under plain OTP too. Where the tree
%% moves gracefully, its work finishes there; where the tree is killed, its work exits with
%% `interrupted'.
-module(ct_random_waits).
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").

-export([draw/1, run/3]).

-define(NAMES, [a, b]).
-define(WAITS, [send_after, start_timer, monitor, group, key]).
-define(WORK, [task, spawn_monitor, spawn_link, spawn, socket, reply]).

%% Each program has every kind. A large one is short instead, and has one wait 5,000 times.
draw(small) ->
    program([wait(N, Kind) || {N, Kind} <- lists:enumerate([interval | ?WAITS ++ ?WORK])]);
draw(large) ->
    program([(wait(1, pick([task, spawn_monitor | ?WAITS])))#{count := 5000}, wait(2, send_after)]).

program(Waits) ->
    Steps = [{rand:uniform(), {start, Wait}} || #{moment := later} = Wait <- Waits],
    Starts = maps:from_list([{Wait, At} || {At, {_, Wait}} <- Steps]),
    Ends = [{maps:get(Wait, Starts, 0) + pick([0.001, rand:uniform()]), {Fate, Wait}}
            || #{fate := Fate} = Wait <- Waits, Fate =/= pending],
    {Waits, [{Step, rand:uniform(4) > 1} || {_, Step} <- lists:sort(Steps ++ Ends)]}.

%% Each start repeats the work of `init', so only a monitor of that work can stay ended.
wait(N, Kind) ->
    Moment = case Kind of reply -> later; _ -> pick([init, continue, later, later]) end,
    Fate = case Moment =/= later andalso lists:member(Kind, [spawn, spawn_link, socket]) of
               true -> pending;
               false -> pick([pending, fire | [cancel || Kind =/= reply]])
           end,
    #{n => N, kind => Kind, server => pick(?NAMES), moment => Moment, fate => Fate, count => 1,
      is_kept => Fate =:= cancel orelse pick([true, false]), tag => pick([one, other]),
      ms => map_get(Fate, #{pending => 400, fire => 60, cancel => 3600000})}.

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% Returns the logs, the intervals that still tick, and what the callers of deferred replies got.
run({Waits, Steps}, Where, Move) ->
    ct_waiting = ets:new(ct_waiting, [named_table, public, duplicate_bag]),
    [ets:insert(ct_waiting, {N, spawn(fun() -> receive finish -> ok end end)})
     || #{kind := monitor, n := N} <- Waits],
    Stop = start(Where, [#{id => Name, start => {ct_waiting, start_link, [Name, own(Name, Waits)]}}
                         || Name <- ?NAMES]),
    put(callers, []),
    [begin step(Step, Where), Moves andalso move(Move, Where, Waits) end || {Step, Moves} <- Steps],
    move(Move, Where, Waits),
    [call(Where, Name, forget_ticks) || Name <- ?NAMES],
    [fire(Wait, Where) || Wait <- Waits],
    Where =:= tree andalso assert_nothing_else(Waits),
    Result = {[call(Where, Name, {get, Key}) || Name <- ?NAMES, Key <- [log, ticked]],
              lists:sort([{N, Reply} || {N, {done, Reply}} <- get(callers)])},
    Stop(),
    true = ets:delete(ct_waiting),
    Result.

own(Name, Waits) -> [Wait || #{server := Server} = Wait <- Waits, Server =:= Name].

start(tree, Children) ->
    ct_trees:create(Children, #{tree => #{wake_for_timers => false}}),
    fun ct_trees:remove/0;
start(plain, Children) ->
    {Module, Function, Args} = ct_plant:tree(Children),
    {ok, Root} = apply(Module, Function, Args),
    [call(plain, Name, forget_ticks) || Name <- ?NAMES],
    fun() -> gen_server:stop(Root) end.

call(tree, Name, Request) -> ct_trees:call(Name, Request);
call(plain, Name, Request) -> gen_server:call(Name, Request, 30000).

step({start, #{kind := reply, server := Name, n := N}} = Request, Where) ->
    Caller = ct_trees:async(fun() -> try call(Where, Name, Request) catch _:_ -> failed end end),
    put(callers, [{N, Caller} | get(callers)]),
    ?awaitMatch(#{{asked, N} := _}, call(Where, Name, {get, log}));
step({fire, Wait}, Where) ->
    fire(Wait, Where);
step({_, #{server := Name}} = Request, Where) ->
    ok = call(Where, Name, Request).

fire(#{kind := Kind, fate := cancel}, _) when Kind =:= send_after; Kind =:= start_timer;
                                              Kind =:= interval ->
    ok;
fire(#{kind := interval, server := Name, n := N}, Where) ->
    ?awaitMatch(#{N := _}, call(Where, Name, {get, ticked}));
fire(#{kind := Kind, server := Name, n := N, count := Count}, Where) when Kind =:= send_after;
                                                                          Kind =:= start_timer ->
    Log = fun() -> maps:to_list(call(Where, Name, {get, log})) end,
    ?awaitMatch(true,
                Count =< lists:sum([Each || {Entry, Each} <- Log(), element(2, Entry) =:= N]));
fire(#{kind := group, n := N, count := Count}, _) ->
    [Pid ! {news, N} || Index <- lists:seq(1, Count), Pid <- pg:get_members({N, Index})];
fire(#{kind := key, n := N, count := Count}, _) ->
    [Pid ! {news, N, Value =:= {value, Pid}}
     || Index <- lists:seq(1, Count), {Pid, Value} <- 'Elixir.Registry':lookup(topics, {N, Index})];
fire(#{n := N}, _) ->
    end_work(N, finish),
    end_caller(N, fun ct_trees:result/1).

end_work(N, How) ->
    Ending = [begin
                  Ref = monitor(case is_pid(Handle) of true -> process; false -> port end, Handle),
                  _ = case How of
                          finish when is_pid(Handle) -> Handle ! finish;
                          _ -> exit(Handle, How)
                      end,
                  {Ref, Handle}
              end || {_, Handle} <- ets:lookup(ct_waiting, N)],
    [receive {'DOWN', Ref, _, _, _} -> ok end || {Ref, _} <- Ending],
    Ended = maps:from_list([{Handle, Ref} || {Ref, Handle} <- Ending]),
    ?awaitMatch([], [Tie || Name <- ?NAMES, Tie <- ties(whereis(Name)), is_map_key(Tie, Ended)]).

ties(Pid) ->
    [Tie || is_pid(Pid), [{_, Links}, {_, Monitors}] <- [process_info(Pid, [links, monitors])],
            Tie <- Links ++ [To || {_, To} <- Monitors]].

end_caller(N, Fun) ->
    put(callers, [case Each of
                      {N, {Pid, _} = Caller} when is_pid(Pid) -> {N, {done, Fun(Caller)}};
                      _ -> Each
                  end || Each <- get(callers)]).

%% A kill may lose what no call has acknowledged.
move(Move, Where, Waits) ->
    [call(Where, Name, {get, log}) || Move =:= kill, Name <- ?NAMES],
    Work = [Wait || #{kind := Kind, moment := later} = Wait <- Waits, lists:member(Kind, ?WORK)],
    case {Move, Where} of
        {graceful, plain} ->
            [fire(Wait, Where) || Wait <- Work];
        {graceful, tree} ->
            Sleep = ct_trees:async(fun() -> quorate:sleep(tree) end),
            [fire(Wait, Where) || Wait <- Work],
            _ = ct_trees:result(Sleep),
            ct_trees:cycle();
        {kill, plain} ->
            [end_work(N, interrupted) || #{n := N} <- Work],
            [end_caller(N, fun({Pid, _}) -> exit(Pid, kill), failed end) || #{n := N} <- Work];
        {kill, tree} ->
            ct_trees:lose(),
            [end_caller(N, fun ct_trees:result/1) || #{n := N} <- Work]
    end.

%% A timer that was doubled, or has come back, would be among these or in the log.
assert_nothing_else(Waits) ->
    Ticks = [{tick, Tag, N} || #{kind := interval, tag := Tag, n := N, fate := Fate} <- Waits,
                               Fate =/= cancel],
    ?awaitMatch(Ticks, [Message || #{message := Message} <- ct_trees:info(timers)]),
    ?assertEqual({[], [], 0}, {ct_trees:problems(), ct_trees:aside(), ct_trees:info(rollbacks)}),
    ?assertEqual([],
                 [Hint || #{reason := Why} = Hint <- ct_trees:losses(), Why =/= interrupted]).
