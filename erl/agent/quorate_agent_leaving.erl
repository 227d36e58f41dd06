%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that hands over all sandboxes and releases the lease: when the node
%% stops, and when its cluster merges into another cluster.
-module(quorate_agent_leaving).

-include("quorate_agent.hrl").

-export([hand_over/1, stop_accepting/1, drained/2, check/1, overdue/1, release/1]).

%% Time for the release of the lease to reach the log.
-define(RELEASE_MS, 1000).
-define(RELEASE_LOOK_MS, 5).
%% Of the time for the handover, this much is left for the children to terminate.
-define(TERMINATE_MS, 1000).
%% Sandboxes that are killed between two renewals of the lease. On a busy host each takes 1 ms.
-define(KILL_COUNT, 250).

%% @doc Begins to hand over all sandboxes, unless that has begun.
-spec hand_over(#state{}) -> #state{}.
hand_over(#state{leave_until = undefined} = State) ->
    Ms = max(2 * ?TERMINATE_MS, quorate_leaving:left_ms()),
    Leaving = kill_after(Ms, State#state{leave_until = quorate_deadline:in(Ms)}),
    Slow = [Entry || #{id := Id} = Entry <- entries(Leaving), quorate_slow_starts:is_slow(Id)],
    State1 = kill(Slow, length(Slow), Leaving),
    case entries(State1) of
        [] ->
            accept_none(State1);
        Entries ->
            Limits = quorate_pacer:limits(Ms - ?TERMINATE_MS),
            State1#state{drain = quorate_node_drain:start_link(Entries, Limits)}
    end;
hand_over(State) ->
    State.

%% @doc Accepts no more sandboxes, at the request of {@link quorate_node_drain}.
-spec stop_accepting(#state{}) -> #state{}.
stop_accepting(#state{drain = Drain} = State) ->
    Drain ! {accepts_none, entries(State)},
    accept_none(State).

%% @doc Handles the exit of {@link quorate_node_drain}. After a normal exit, the sandboxes that are
%% left have missed their deadlines.
-spec drained(term(), #state{}) -> #state{}.
drained(normal, #state{leave_until = Until} = State) ->
    Left = quorate_deadline:left(Until),
    kill_after(min(Left, ?TERMINATE_MS), State#state{drain = undefined});
drained(_, #state{leave_until = Until} = State) ->
    State1 = accept_none(State#state{drain = undefined}),
    lists:foreach(fun(#{sandbox := Sandbox}) ->
                          ok = quorate_sandbox:hand_over(Sandbox, leave, Until - ?TERMINATE_MS)
                  end, entries(State1)),
    State1.

%% @doc Replies to the callers of `leave' once no sandbox runs here. Processes with names belong
%% to the user's applications and end with them, so they keep the lease.
-spec check(#state{}) -> #state{}.
check(#state{drain = Drain} = State) when is_pid(Drain) ->
    State;
check(#state{returns = [_ | _], leavers = [], table = Table} = State) ->
    case quorate_sandbox_table:size(Table) of
        0 -> begin_again(State);
        _ -> State
    end;
check(#state{leavers = [_ | _], table = Table, fence = Fence} = State) ->
    case quorate_sandbox_table:size(Table) of
        0 ->
            State1 = let_go(State),
            case quorate_fence:has_names(Fence) of
                true -> State1;
                false -> check(quorate_agent_lease:step(leave, State1))
            end;
        _ ->
            State
    end;
check(State) ->
    State.

%% @doc Ends the wait for sandboxes that are still there when the time is up.
-spec overdue(#state{}) -> #state{}.
overdue(#state{drain = Drain} = State) ->
    _ = is_pid(Drain) andalso exit(Drain, kill),
    State1 = without_timer(State#state{drain = undefined}),
    Late = [Entry || #{lingers := false} = Entry <- entries(State1)],
    ok = quorate_agent_ends:log_unsaved("the time for this node's stop is over; raise "
                                        "stop_timeout, or drain the node first", Late),
    let_go(check(kill(Late, length(Late), accept_none(State1)))).

%% @doc Gives the lease back permanently, after everything has ended.
-spec release(#state{}) -> ok.
release(State) ->
    ok = detach(State),
    await_release(quorate_deadline:in(?RELEASE_MS)).

%% Internals

entries(#state{table = Table}) ->
    element(1, quorate_sandbox_table:take_all(Table)).

%% The lease has to last until the members know of each unsaved sandbox.
kill(_, 0, State) ->
    State;
kill(Entries, Count, State) ->
    {Some, Rest} = lists:split(min(Count, ?KILL_COUNT), Entries),
    kill(Rest, Count - length(Some),
         quorate_agent_ends:kill_late(Some, quorate_agent_lease:on_time(State))).

kill_after(Ms, State) ->
    (without_timer(State))#state{leave_timer = erlang:send_after(Ms, self(), leave_overdue)}.

without_timer(#state{leave_timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State#state{leave_timer = undefined}.

accept_none(#state{serves = none} = State) -> State;
accept_none(State) -> quorate_agent_reports:serve(none, State#state{held = #{}}).

%% Releases the lease, and asks for a new lease.
begin_again(#state{returns = Returns, lease = Lease} = State) ->
    State1 = quorate_agent_lease:step(
               {lease_lost, #{incarnation => quorate_lease:incarnation(Lease)}},
               without_timer(State#state{returns = [], leave_until = undefined})),
    _ = [quorate_remote:reply(From, ok) || From <- Returns, From =/= member],
    Serves = case {quorate_boot:serves(), State1#state.boot} of
                 {none, _} -> none;
                 {_, undefined} -> all;
                 _ -> own % until that process reports the end of the boot
             end,
    quorate_agent_reports:serve(Serves, State1).

let_go(#state{leavers = Leavers} = State) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Leavers),
    State#state{leavers = []}.

%% A member on this host that misses it takes the node for hung, and kills it.
detach(#state{lease = Lease, sender = Sender} = State) ->
    Body = #{incarnation => quorate_lease:incarnation(Lease)},
    _ = lists:foldl(fun(Member, S) -> quorate_agent_reports:say(Member, detach, Body, S) end,
                    State, quorate_lease:holders(Lease)),
    quorate_sender:flush(Sender).

%% Waits until the log has released the lease, so that another node can get this node's names
%% as soon as this one is gone. Names end with the lease, so a list of them shows it.
await_release(Until) ->
    case quorate_deadline:now_ms() < Until andalso has_names() of
        true -> receive after ?RELEASE_LOOK_MS -> await_release(Until) end;
        false -> ok
    end.

has_names() ->
    case quorate_call:repeatable(consistency_manager, names, [#{worker => node(), limit => 1}],
                                 ?RELEASE_MS) of
        [_ | _] -> true;
        _ -> false
    end.
