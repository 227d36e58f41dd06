%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the function of one {@link quorate:with_lock/3} within its lock (quorate_with_lock).
%% However the call ends, the function and its descendants end first, the lock is released next,
%% and the caller is answered last. Until then this process calls no member, so nothing can delay
%% its deadline.
-module(quorate_lock_guard).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([call/0]).

-type call() :: #{id := quorate:id(), request := quorate_with_lock:request(), tag := reference(),
                  caller := pid(), runner := pid()}.

%% The time that a busy node may need to notice the deadline and to stop the function.
-define(MARGIN_MIN_MS, 200).
%% After the caller's exit. A grant that is on its way would otherwise block the id for its `ttl'.
-define(GRANT_MS, 100).
-define(RELEASE_MS, 2000).

-record(state, {call :: call(),
                renewer :: pid(),
                is_abandoned = false :: boolean(),
                epoch :: quorate:epoch() | undefined,
                held_until :: quorate_deadline:deadline() | undefined, % since the function began
                timer :: reference() | undefined}).

-spec start_link(call()) -> gen_server:start_ret().
start_link(Call) ->
    gen_server:start_link(?MODULE, Call, [{spawn_opt, [{priority, high}]}]).

-spec init(call()) -> {ok, #state{}}.
init(#{id := Id, request := Request, caller := Caller, runner := Runner} = Call) ->
    _ = process_flag(trap_exit, true),
    ok = quorate_lock_sup:note(Id, Caller, Runner),
    _ = erlang:monitor(process, Caller, [{tag, caller_down}]),
    _ = erlang:monitor(process, Runner, [{tag, runner_down}]),
    {ok, #state{call = Call, renewer = quorate_lock_renewer:start_link(Id, Request)}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, {shutdown, term()}, #state{}}.
handle_info({acquired, #{epoch := Epoch}, _}, #state{is_abandoned = true} = State) ->
    stop({exited, killed}, State#state{epoch = Epoch});
handle_info({acquired, #{epoch := Epoch} = Grant, HeldUntil}, State) ->
    run(Grant, HeldUntil, State#state{epoch = Epoch});
handle_info({renewed, HeldUntil}, State) ->
    {noreply, hold_until(HeldUntil, State)};
handle_info({failed, Reason}, State) ->
    stop(failure(Reason, State), State);
handle_info({'EXIT', Renewer, Reason}, #state{renewer = Renewer} = State) ->
    stop(failure(Reason, State), State);
handle_info({timeout, Timer, _}, #state{timer = Timer} = State) ->
    stop(failure(timeout, State), State);
%% After a freeze of this node, that message may come before the timer's.
handle_info({Tag, returned}, #state{call = #{tag := Tag}, held_until = HeldUntil} = State) ->
    case quorate_deadline:left(HeldUntil) of
        0 -> stop(failure(timeout, State), State);
        _ -> stop(returned, State)
    end;
handle_info({Down, _, process, _, Reason}, State) when Down =:= caller_down; Down =:= runner_down ->
    abandon(Down, Reason, State);
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{call = Call, renewer = Renewer} = State) ->
    #{id := Id, tag := Tag, caller := Caller, runner := Runner} = Call,
    Outcome = case Reason of
                  {shutdown, {outcome, Known}} -> Known;
                  _ -> failure(shutdown, State)
              end,
    ok = end_function(Outcome, State),
    true = exit(Renewer, kill),
    ok = release(Id, State#state.epoch),
    ok = quorate_lock_sup:forget(Id, Caller, Runner),
    Caller ! {Tag, outcome, Outcome},
    ok.

%% Internals

stop(Outcome, State) -> {stop, {shutdown, {outcome, Outcome}}, State}.

failure(shutdown, #state{held_until = undefined}) -> {error, no_member};
failure(Reason, #state{held_until = undefined}) -> {error, Reason};
failure(Reason, #state{}) -> {error, {lock_lost, Reason}}.

run(Grant, HeldUntil, #state{call = #{tag := Tag, runner := Runner} = Call} = State) ->
    case quorate_deadline:left(HeldUntil - margin(State)) of
        0 ->
            stop(failure(timeout, State), State); % this node was frozen since the grant
        _ ->
            Runner ! {Tag, run, self(), lock(Grant, Call)},
            {noreply, hold_until(HeldUntil, State)}
    end.

lock(Grant, #{id := Id, request := #{ephemeral := true}}) ->
    (maps:with([epoch, ttl], Grant))#{id => Id};
lock(Grant, #{id := Id}) ->
    (maps:with([epoch, ttl, state], Grant))#{id => Id, writes => atomics:new(1, [])}.

margin(#state{call = #{request := #{ttl := Ttl}}}) -> max(Ttl div 10, ?MARGIN_MIN_MS).

hold_until(HeldUntil, #state{timer = Earlier} = State) ->
    _ = Earlier =:= undefined orelse erlang:cancel_timer(Earlier),
    Timer = erlang:start_timer(HeldUntil - margin(State), self(), deadline, [{abs, true}]),
    State#state{held_until = HeldUntil, timer = Timer}.

abandon(_, _, #state{is_abandoned = true} = State) ->
    {noreply, State};
abandon(_, _, #state{held_until = undefined} = State) ->
    {noreply, State#state{is_abandoned = true,
                          timer = erlang:start_timer(?GRANT_MS, self(), deadline)}};
abandon(runner_down, Reason, State) ->
    stop({exited, Reason}, State);
abandon(caller_down, _, State) ->
    stop({exited, killed}, State).

end_function(returned, #state{call = #{tag := Tag, runner := Runner}}) ->
    ok = quorate_descendants:kill_below(Runner, fun quorate_lock_sup:runners_of/1),
    Runner ! {Tag, exit},
    await_exit(Runner);
end_function(_, #state{call = #{runner := Runner}, held_until = undefined}) ->
    true = exit(Runner, kill),
    await_exit(Runner);
end_function(_, #state{call = #{runner := Runner}}) ->
    quorate_descendants:kill(Runner, fun quorate_lock_sup:runners_of/1).

await_exit(Pid) ->
    Monitor = erlang:monitor(process, Pid),
    receive {'DOWN', Monitor, process, _, _} -> ok end.

%% A lock that can't be released expires.
release(_, undefined) ->
    ok;
release(Id, Epoch) ->
    _ = quorate_locks:release(Id, Epoch, #{timeout => ?RELEASE_MS}),
    ok.
