%% SPDX-License-Identifier: Apache-2.0
%% A server that knows nothing of Quorate, and begins and cancels each kind of wait and work. Its
%% log counts how each has ended. The table `ct_waiting' has the processes and sockets that can end
%% them.
-module(ct_waiting).

-export([start_link/2, init/1, handle_continue/2, handle_call/3, handle_info/2]).

start_link(Name, Waits) -> gen_server:start_link({local, Name}, ?MODULE, Waits, []).

init(Waits) ->
    process_flag(trap_exit, true),
    {ok, begin_all(init, Waits, #{kept => #{}, log => #{}, ticked => #{}}), {continue, Waits}}.

handle_continue(Waits, State) -> {noreply, begin_all(continue, Waits, State)}.

handle_call({get, Key}, _, State) ->
    {reply, map_get(Key, State), State};
handle_call(forget_ticks, _, State) ->
    {reply, ok, State#{ticked := #{}}};
handle_call({start, #{kind := reply, n := N} = Wait}, From, State) ->
    spawn_work(fun erlang:spawn/1, N, fun() -> gen_server:reply(From, answer) end),
    {noreply, log({asked, N}, keep(Wait, [From], State))};
handle_call({start, Wait}, _, State) ->
    {reply, ok, begin_all(later, [Wait], State)};
handle_call({cancel, #{n := N, kind := Kind}}, _, #{kept := Kept} = State) ->
    Results = lists:usort([cancel(Kind, Handle) || Handle <- map_get(N, Kept)]),
    {reply, ok, log({canceled, N, Results}, State)}.

handle_info({tick, _, N}, #{ticked := Ticked} = State) ->
    {noreply, State#{ticked := Ticked#{N => true}}};
handle_info({timeout, Ref, {_, N}}, State) ->
    {noreply, log({timeout, N, number(Ref, State)}, State)};
handle_info({Ref, result}, State) ->
    demonitor(Ref, [flush]),
    {noreply, log({result, number(Ref, State)}, State)};
handle_info({'DOWN', Ref, process, _, Reason}, State) ->
    {noreply, log({down, number(Ref, State), Reason =:= interrupted}, State)};
handle_info({'EXIT', From, Reason}, State) ->
    {noreply, log({exit, number(From, State), Reason}, State)};
handle_info(Message, State) ->
    {noreply, log(Message, State)}.

log(Entry, #{log := Log} = State) -> State#{log := Log#{Entry => maps:get(Entry, Log, 0) + 1}}.

number(Handle, #{kept := Kept}) ->
    [N || {N, Handles} <- maps:to_list(Kept), lists:member(Handle, Handles)].

begin_all(Moment, Waits, State) ->
    lists:foldl(fun(#{count := Count} = Wait, Acc) ->
                        keep(Wait, [start(Wait, Index) || Index <- lists:seq(1, Count)], Acc)
                end, State, [Wait || #{moment := Own} = Wait <- Waits, Own =:= Moment]).

keep(#{is_kept := true, n := N}, Handles, #{kept := Kept} = State) ->
    State#{kept := Kept#{N => Handles}};
keep(_, _, State) ->
    State.

start(#{kind := Kind, n := N, ms := Ms, tag := Tag}, _) when Kind =:= send_after;
                                                             Kind =:= start_timer ->
    erlang:Kind(Ms, self(), {Tag, N});
start(#{kind := interval, n := N, tag := Tag}, _) ->
    element(2, timer:send_interval(150, {tick, Tag, N}));
start(#{kind := monitor, n := N}, _) ->
    monitor(process, hd(ets:lookup_element(?MODULE, N, 2)));
start(#{kind := group, n := N}, Index) ->
    ok = pg:join({N, Index}, self()),
    {N, Index};
start(#{kind := key, n := N}, Index) ->
    {ok, _} = 'Elixir.Registry':register(topics, {N, Index}, {value, self()}),
    {N, Index};
%% As Elixir's `Task.async' does.
start(#{kind := task, n := N}, _) ->
    Pid = spawn_work(fun proc_lib:spawn/1, N,
                     fun() -> receive {alias, To} -> To ! {To, result} end end),
    element(2, Pid ! {alias, monitor(process, Pid, [{alias, demonitor}])});
start(#{kind := spawn_monitor, n := N}, _) ->
    {Pid, Ref} = spawn_monitor(fun() -> receive finish -> ok end end),
    true = ets:insert(?MODULE, {N, Pid}),
    Ref;
start(#{kind := spawn_link, n := N}, _) ->
    spawn_work(fun erlang:spawn_link/1, N, fun() -> ok end);
start(#{kind := spawn, n := N}, _) ->
    Owner = self(),
    spawn_work(fun erlang:spawn/1, N, fun() -> Owner ! {spawned, N} end);
start(#{kind := socket, n := N}, _) ->
    {ok, Socket} = gen_udp:open(0, [{ip, loopback}]),
    true = ets:insert(?MODULE, {N, Socket}),
    Socket.

spawn_work(Spawn, N, Fun) ->
    Pid = Spawn(fun() -> receive finish -> Fun() end end),
    true = ets:insert(?MODULE, {N, Pid}),
    Pid.

cancel(Kind, Ref) when Kind =:= send_after; Kind =:= start_timer ->
    is_integer(erlang:cancel_timer(Ref));
cancel(interval, Timer) -> timer:cancel(Timer);
cancel(group, Group) -> pg:leave(Group, self());
cancel(key, Key) -> 'Elixir.Registry':unregister(topics, Key);
cancel(socket, Socket) -> gen_udp:close(Socket);
cancel(Kind, Pid) when Kind =:= spawn; Kind =:= spawn_link -> unlink(Pid), exit(Pid, kill);
cancel(_, Monitor) -> demonitor(Monitor, [flush, info]).
