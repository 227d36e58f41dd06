%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps the function of one {@link quorate:with_lock/3} within its lock (quorate_with_lock).
%% However the call ends, the function and all that belongs to it end first (quorate_descendants),
%% the lock is released next, and the caller is answered last. Until then this process calls no
%% member, so nothing can delay its deadline.
-module(quorate_lock_guard).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-export_type([call/0]).

-type call() :: #{id := quorate:id(), request := quorate_with_lock:request(), timeout := timeout(),
                  tag := reference(), caller := pid(), runner := pid()}.

%% The time that a busy node may need to notice the deadline and to stop the function.
-define(MARGIN_MIN_MS, 200).
-define(RELEASE_MS, 2000).
%% For the answers to cancelled acquisitions. Members of 0.13 send none, unless it is a grant.
-define(CANCEL_MS, 3000).
%% How often a waiter checks whether this node has turned to another member.
-define(MEMBER_MS, 1000).

-record(state, {call :: call(),
                wait_until :: quorate_deadline:deadline() | infinity,
                renewer :: pid() | undefined,
                ticket :: pid() | undefined,
                members = [] :: [node()], % the first one when the renewer started
                cancelled = [] :: [pid()], % earlier renewers
                epoch :: quorate:epoch() | undefined,
                held_until :: quorate_deadline:deadline() | undefined, % since the function began
                is_alone = false :: boolean(), % the runner is exiting, and leaves nothing
                timer :: reference() | undefined}).

-spec start_link(call()) -> gen_server:start_ret().
start_link(Call) ->
    gen_server:start_link(?MODULE, Call, [{spawn_opt, [{priority, high}]}]).

-spec init(call()) -> {ok, #state{}, timeout()}.
init(#{id := Id, request := #{wait := Wait}, caller := Caller, runner := Runner} = Call) ->
    _ = process_flag(trap_exit, true),
    ok = quorate_lock_sup:note(Id, Runner, waits),
    _ = erlang:monitor(process, Caller, [{tag, caller_down}]),
    _ = erlang:monitor(process, Runner, [{tag, runner_down}]),
    Until = case Wait of
                infinity -> infinity;
                _ -> quorate_deadline:in(Wait)
            end,
    {ok, ask(#state{call = Call, wait_until = Until}), ?MEMBER_MS}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, term(), #state{}, timeout()}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State, next_look(State)}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}, timeout()}.
handle_cast(_, State) ->
    noreply(State).

-spec handle_info(term(), #state{}) ->
          {noreply, #state{}, timeout()} | {stop, {shutdown, term()}, #state{}}.
handle_info({Renewer, Message}, #state{renewer = Renewer} = State) ->
    from_renewer(Message, State);
handle_info({'EXIT', Renewer, Reason}, #state{renewer = Renewer} = State) ->
    stop(failure(Reason, State), State);
handle_info({'EXIT', Pid, _}, #state{cancelled = Cancelled} = State) ->
    noreply(State#state{cancelled = lists:delete(Pid, Cancelled)});
%% The member that has the call may hang.
handle_info(timeout, #state{held_until = undefined, members = Members} = State) ->
    case first_member() of
        Members -> noreply(State);
        _ -> noreply(ask(cancel(State)))
    end;
handle_info({timeout, Timer, _}, #state{timer = Timer} = State) ->
    stop(failure(timeout, State), State);
handle_info(function_timeout, State) ->
    stop(failure(function_timeout, State), State);
handle_info({Tag, returned_alone}, #state{call = #{tag := Tag}} = State) ->
    handle_info({Tag, returned}, State#state{is_alone = true});
%% After a freeze of this node, that message may come before the timer's.
handle_info({Tag, returned}, #state{call = #{tag := Tag}, held_until = HeldUntil} = State) ->
    case quorate_deadline:left(HeldUntil) of
        0 -> stop(failure(timeout, State), State);
        _ -> stop(returned, State)
    end;
handle_info({runner_down, _, process, _, Reason}, State) ->
    stop({exited, Reason}, State);
handle_info({caller_down, _, process, _, _}, State) ->
    stop({exited, killed}, State);
handle_info(_, State) ->
    noreply(State).

-spec terminate(term(), #state{}) -> ok.
terminate(Reason, #state{call = #{id := Id, tag := Tag, runner := Runner} = Call} = State) ->
    Outcome = case Reason of
                  {shutdown, {outcome, Known}} -> Known;
                  _ -> failure(shutdown, State)
              end,
    ok = end_function(Outcome, State),
    #state{cancelled = Cancelled} = give_back(State),
    ok = log_cut(Outcome, State),
    ok = quorate_lock_sup:forget(Id, Runner),
    map_get(caller, Call) ! {Tag, outcome, Outcome},
    await_renewers(Cancelled, quorate_deadline:in(?CANCEL_MS)).

%% Internals: acquiring

noreply(State) -> {noreply, State, next_look(State)}.

next_look(#state{held_until = undefined}) -> ?MEMBER_MS;
next_look(#state{}) -> infinity.

stop(Outcome, State) -> {stop, {shutdown, {outcome, Outcome}}, State}.

ask(#state{call = #{id := Id, request := Request}, wait_until = Until} = State) ->
    Members = first_member(),
    {Renewer, Ticket} = quorate_lock_renewer:start_link(Id, Request, Until),
    State#state{renewer = Renewer, ticket = Ticket, members = Members}.

first_member() -> lists:sublist(quorate_node_table:members(), 1).

cancel(#state{renewer = Renewer, ticket = Ticket, cancelled = Cancelled} = State) ->
    ok = quorate_lock_renewer:cancel(Ticket),
    State#state{renewer = undefined, ticket = undefined, cancelled = [Renewer | Cancelled]}.

from_renewer({acquired, #{epoch := Epoch} = Grant, HeldUntil}, State) ->
    run(Grant, HeldUntil, State#state{epoch = Epoch});
from_renewer({renewed, HeldUntil}, State) ->
    noreply(hold_until(HeldUntil, State));
from_renewer({failed, Reason}, State) ->
    stop(failure(Reason, State), State).

failure(shutdown, #state{held_until = undefined}) -> {error, no_member};
failure(Reason, #state{held_until = undefined}) -> {error, Reason};
failure(Reason, #state{}) -> {error, {lock_lost, Reason}}.

%% Internals: holding

run(Grant, HeldUntil, #state{call = Call} = State) ->
    #{id := Id, tag := Tag, runner := Runner, timeout := Timeout} = Call,
    case {quorate_deadline:left(HeldUntil - margin(State)), quorate_lock_sup:is_closed()} of
        {0, _} ->
            stop(failure(timeout, State), State); % this node was frozen since the grant
        {_, true} ->
            stop(failure(shutdown, State), State);
        {_, false} ->
            ok = quorate_lock_sup:note(Id, Runner, runs),
            _ = Timeout =:= infinity orelse erlang:send_after(Timeout, self(), function_timeout),
            Runner ! {Tag, run, self(), lock(Grant, Call)},
            noreply(hold_until(HeldUntil, State))
    end.

lock(Grant, #{request := #{ephemeral := true}}) ->
    maps:with([epoch, ttl], Grant);
lock(Grant, #{id := Id}) ->
    (maps:with([epoch, ttl, state], Grant))#{writes => {Id, atomics:new(1, [])}}.

margin(#state{call = #{request := #{ttl := Ttl}}}) -> max(Ttl div 10, ?MARGIN_MIN_MS).

hold_until(HeldUntil, #state{timer = Earlier} = State) ->
    _ = Earlier =:= undefined orelse erlang:cancel_timer(Earlier),
    Timer = erlang:start_timer(HeldUntil - margin(State), self(), deadline, [{abs, true}]),
    State#state{held_until = HeldUntil, timer = Timer}.

%% Internals: ending

end_function(_, #state{is_alone = true}) ->
    ok;
end_function(_, #state{call = #{runner := Runner}, held_until = undefined}) ->
    true = exit(Runner, kill),
    quorate_descendants:await_exit(Runner, infinity);
end_function(returned, #state{call = #{tag := Tag, runner := Runner}} = State) ->
    ok = quorate_descendants:stop([Runner], #{spare => Runner, mark => self(),
                                              grace => grace_ms(returned, State)}),
    Runner ! {Tag, exit},
    quorate_descendants:await_exit(Runner, infinity);
end_function(Outcome, #state{call = #{runner := Runner}} = State) ->
    quorate_descendants:stop([Runner], #{mark => self(), grace => grace_ms(Outcome, State)}).

%% Programs get time only while the lock surely lasts.
grace_ms({error, {lock_lost, Why}}, _) when Why =/= shutdown, Why =/= function_timeout ->
    0;
grace_ms(_, #state{held_until = HeldUntil} = State) ->
    min(quorate_descendants:grace_ms(), quorate_deadline:left(HeldUntil - margin(State))).

%% A lock that can't be released expires.
give_back(#state{epoch = undefined} = State) ->
    cancel(State);
give_back(#state{call = #{id := Id}, renewer = Renewer, epoch = Epoch} = State) ->
    true = exit(Renewer, kill),
    _ = quorate_locks:release(Id, Epoch, #{timeout => ?RELEASE_MS}),
    State.

%% Those that are left exit with this process.
await_renewers(Renewers, Until) ->
    lists:foreach(fun(Pid) -> quorate_descendants:await_exit(Pid, quorate_deadline:left(Until)) end,
                  Renewers).

%% A caller that exits has its own reasons, unless the stop of the node has ended it.
log_cut(_, #state{held_until = undefined}) ->
    ok;
log_cut({exited, killed}, State) ->
    case quorate_leaving:is_announced() of
        true -> log_cut(failure(shutdown, State), State);
        false -> ok
    end;
log_cut({error, {lock_lost, Why}}, #state{call = #{id := Id}, epoch = Epoch}) ->
    logger:warning("quorate: the function under the lock ~ts, epoch ~b, was ended before it had "
                   "finished, because ~ts", [quorate_log:text(Id), Epoch, explain(Why)]);
log_cut(_, _) ->
    ok.

explain(shutdown) ->
    "this node is stopping; raise stop_timeout, or use a job for work that must finish";
explain(function_timeout) ->
    "its timeout was over";
explain(Why) ->
    io_lib:format("the lock was lost (~0tP)", [Why, 20]).
