%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that stops and moves sandboxes, and stops duplicates.
%% quorate_agent_ends takes over when their processes exit.
-module(quorate_agent_stops).

-include("quorate_agent.hrl").

-export([stop/4, move/4, surrender/4, stays/3, sleep/4, stays_awake/3, pinned/3]).
-export([settle_provisional/3]).

%% Longer than the orderly stop of any sandbox.
-define(STOP_MAX_MS, 40000).

%% @doc Stops a sandbox of this epoch or a lower one. One that is moving finishes its move at once.
-spec stop(quorate:id(), quorate:epoch(), term(), #state{}) -> #state{}.
stop(Id, Epoch, Reason, #state{table = Table} = State) ->
    case decide(Id, Epoch, Table) of
        nothing ->
            ok = quorate_node_table:urge_move(Id),
            State;
        {report, Report, Table1} ->
            quorate_agent_reports:report(Report, State#state{table = Table1});
        {How, Entry} when How =:= kill; How =:= slow ->
            quorate_agent_ends:kill(Entry, Reason, State);
        {stop, #{sandbox := Sandbox, leader := Leader} = Entry} ->
            ok = quorate_fence:bind(State#state.fence, Leader),
            ok = quorate_sandbox:stop(Sandbox, Reason),
            _ = erlang:send_after(?STOP_MAX_MS, self(), {stop_overdue, Sandbox}),
            State#state{table = quorate_sandbox_table:stopping(Entry, Table)}
    end.

%% @doc Ends a sandbox that another worker is to have, or that is to sleep (`nowhere'). A sandbox
%% that is still starting has to run first, and the order is repeated then, unless it is slow.
-spec move(quorate:id(), quorate:epoch(), {node() | undefined | nowhere, quorate_task_wait:cause()},
           #state{}) -> #state{}.
move(Id, Epoch, {To, Cause}, #state{table = Table} = State) ->
    case decide(Id, Epoch, Table) of
        {slow, Entry} when Cause =/= rebalancing ->
            quorate_agent_ends:kill_late([Entry], State);
        {stop, #{epoch := Present} = Entry} ->
            case begin_move(Id, Cause) of
                true -> order_move(Entry, To, Cause, State);
                false -> quorate_agent_reports:report({stays, {Id, Present, busy}}, State)
            end;
        {report, Report, Table1} ->
            quorate_agent_reports:report(Report, State#state{table = Table1});
        _ ->
            State
    end.

%% @doc Ends a sandbox that another worker owns, and keeps its last state.
-spec surrender(quorate:id(), quorate:epoch(), {quorate:epoch(), quorate_sandbox_table:mode()},
                #state{}) -> #state{}.
surrender(Id, Epoch, {Owner, Mode}, #state{table = Table} = State) ->
    case quorate_sandbox_table:stop(Id, Epoch, Table) of
        {stop, #{sandbox := Sandbox} = Entry} ->
            ok = quorate_sandbox:surrender(Sandbox, Owner, Mode),
            _ = erlang:send_after(?STOP_MAX_MS, self(), {stop_overdue, Sandbox}),
            State#state{table = quorate_sandbox_table:stopping(Entry, Table)};
        {kill, Entry} ->
            quorate_agent_ends:kill(Entry, not_owner, State);
        nothing ->
            ok = quorate_node_table:urge_move(Id),
            State;
        _ ->
            State
    end.

%% @doc Reports that a sandbox stays here: its last state could not be saved, or it must not move.
%% If this message is lost, the order is repeated, and the sandbox tries again.
-spec stays(pid(), not_saved | forbidden, #state{}) -> #state{}.
stays(Sandbox, Why, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{id := Id, epoch := Epoch} = Entry} ->
            ok = quorate_node_table:put_moving(Id, false),
            ok = quorate_agent_reports:put_child(Entry#{stopping := false}),
            State1 = State#state{table = quorate_sandbox_table:staying(Entry, Table)},
            quorate_agent_reports:report({stays, {Id, Epoch, Why}}, State1);
        error ->
            State
    end.

%% @doc See {@link quorate_sleeper:end_if_idle/3}.
-spec sleep(quorate:id(), pid(), quorate_sleeper:otherwise(), #state{}) -> #state{}.
sleep(Id, Server, Otherwise, #state{table = Table, leave_until = LeaveUntil} = State) ->
    Current = case quorate_node_table:sandbox(Id) of
                  {ok, _, Epoch} -> quorate_sandbox_table:current(Id, Epoch, Table);
                  error -> error
              end,
    case Current of
        {ok, #{child := Server, may_sleep := true, stopping := false, sandbox := Sandbox,
               ends_itself := false}} when LeaveUntil =:= undefined ->
            ok = quorate_sandbox:end_if_idle(Sandbox, Server, Otherwise),
            State#state{table = quorate_sandbox_table:update(Id, #{ends_itself => true}, Table)};
        _ ->
            decline(Otherwise, State)
    end.

%% @doc A server has not ended itself, since it is in use.
-spec stays_awake(pid(), quorate_sleeper:otherwise(), #state{}) -> #state{}.
stays_awake(Sandbox, Otherwise, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{id := Id} = Entry} ->
            ok = quorate_agent_reports:put_child(Entry),
            Table1 = quorate_sandbox_table:update(Id, #{ends_itself => false}, Table),
            decline(Otherwise, State#state{table = Table1});
        error ->
            State
    end.

%% @doc From now on a server has to ask the cluster before it sleeps.
-spec pinned(quorate:id(), quorate:epoch(), #state{}) -> #state{}.
pinned(Id, Epoch, #state{table = Table} = State) ->
    case quorate_sandbox_table:current(Id, Epoch, Table) of
        {ok, _} ->
            State#state{table = quorate_sandbox_table:update(Id, #{may_sleep => false}, Table)};
        error ->
            State
    end.

%% @doc See {@link quorate_provisional_stop}.
-spec settle_provisional(offer | stop, quorate:id(), #state{}) -> #state{}.
settle_provisional(How, Id, #state{table = Table, lease = Lease} = State) ->
    case {quorate_sandbox_table:current(Id, 0, Table), quorate_lease:member(Lease)} of
        {{ok, #{terms := {Spec, Options}, child := Child, stopping := false}}, Member}
          when How =:= offer, is_pid(Child), Member =/= undefined ->
            Offer = {quorate_lease:incarnation(Lease), Id, Child, Spec, Options},
            quorate_agent_reports:say(Member, offer, Offer, State);
        {{ok, _}, _} ->
            stop(Id, 0, shutdown, State);
        {error, _} ->
            State
    end.

%% Internals

%% The sandbox of a slow start (quorate_slow_starts) would read no order for minutes.
decide(Id, Epoch, Table) ->
    case {quorate_slow_starts:is_slow(Id), quorate_sandbox_table:current(Id, Epoch, Table)} of
        {true, {ok, #{lingers := false} = Entry}} -> {slow, Entry};
        _ -> quorate_sandbox_table:stop(Id, Epoch, Table)
    end.

%% Rebalancing never cuts a job, so it checks for jobs twice. It checks before it flags the sandbox
%% as moving, because a running job could see that flag through is_stopping/0 and end early for
%% nothing. It checks again afterwards, because a job may have begun in between.
begin_move(Id, rebalancing) ->
    not quorate_task_table:has_jobs(Id) andalso begin
        ok = quorate_node_table:put_moving(Id, true),
        IsFree = not quorate_task_table:has_jobs(Id),
        ok = quorate_node_table:put_moving(Id, IsFree),
        IsFree
    end;
begin_move(Id, _) ->
    ok = quorate_node_table:put_moving(Id, true),
    true.

%% From now on callers of this node wait for the next owner, too. A server with tasks still answers
%% while they finish.
order_move(#{id := Id, sandbox := Sandbox, leader := Leader} = Entry, To, Cause, State) ->
    _ = quorate_task_table:has_tasks(Id) orelse quorate_node_table:delete_child(Id, Leader),
    ok = quorate_sandbox:move(Sandbox, To, Cause),
    State#state{table = quorate_sandbox_table:stopping(Entry, State#state.table)}.

decline({To, Message}, State) ->
    To ! Message,
    State.
