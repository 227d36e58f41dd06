%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that reports to members which sandboxes run here, and which
%% sandboxes this node accepts.
-module(quorate_agent_reports).

-include("quorate_agent.hrl").

-export([say/4, report/2, restarted/2, flush/1, confirm/3, stale/2, tell_running/3, serve/2,
         tell_serves/1, tell_asked/4, answer/2, offer/1, put_child/1]).
-export([started_soon/2, asleep/2, flush_all/1]).

%% How long a report waits for others.
-define(SOON_MS, 1).

%% @doc Sends a message to a member, after all earlier reports. Never blocks.
-spec say(node(), atom(), term(), #state{}) -> #state{}.
say(Member, Kind, Body, #state{unsent = undefined, sender = Sender} = State) ->
    ok = quorate_sender:say(Sender, quorate_mode:address(Member), {quorate, ?VERSION, Kind, Body}),
    State;
say(Member, started, Body, #state{unsent = {Member, Bodies}} = State) ->
    flush(State#state{unsent = {Member, [Body | Bodies]}});
say(Member, Kind, Body, State) ->
    say(Member, Kind, Body, flush(State)).

%% @doc Reports to the member. Without one, a start or an exit waits for the next member, because an
%% attach that is under way lists the old process. Other reports answer orders that are repeated.
-spec report({atom(), term()}, #state{}) -> #state{}.
report({Kind, Body} = Report, #state{lease = Lease} = State) ->
    case quorate_lease:member(Lease) of
        undefined -> postpone(Report, State);
        Member -> say(Member, Kind, Body, State)
    end.

%% Without a lease, the log gives this node no sandbox.
postpone({Kind, {Id, Epoch, _}} = Report, #state{lease = Lease, postponed = Postponed} = State)
  when Kind =:= started; Kind =:= failed; Kind =:= stopped; Kind =:= handed_over ->
    case quorate_lease:id(Lease) of
        undefined -> State;
        _ -> State#state{postponed = Postponed#{{Id, Epoch} => Report}}
    end;
postpone(_, State) ->
    State.

%% @doc Keeps the report of a start with `bulk' for the next message. A message costs both nodes
%% about as much as the start.
-spec restarted(term(), #state{}) -> #state{}.
restarted(Body, #state{lease = Lease, unsent = Unsent} = State) ->
    case {quorate_lease:member(Lease), Unsent} of
        {undefined, _} -> postpone({started, Body}, State);
        {Member, {Member, Bodies}} -> State#state{unsent = {Member, [Body | Bodies]}};
        {Member, _} -> (flush(State))#state{unsent = {Member, [Body]}}
    end.

%% @doc Sends those reports.
-spec flush(#state{}) -> #state{}.
flush(#state{unsent = undefined} = State) ->
    State;
flush(#state{unsent = {Member, Bodies}} = State) ->
    say(Member, all_started, lists:reverse(Bodies), State#state{unsent = undefined}).

%% @doc As {@link restarted/2}, for a start that somebody waits for.
-spec started_soon(term(), #state{}) -> #state{}.
started_soon(Body, State) -> flush_soon(restarted(Body, State)).

%% @doc Reports a server that has ended itself. No order asks for this report again, and an attach
%% that is under way lists the server. So the report waits for a member.
-spec asleep(term(), #state{}) -> #state{}.
asleep(Body, #state{postponed = Postponed} = State) ->
    {asleep, Bodies} = maps:get(asleep, Postponed, {asleep, []}),
    flush_soon(State#state{postponed = Postponed#{asleep => {asleep, [Body | Bodies]}}}).

%% @doc Sends all reports that wait, if there is a member. A server's sleep follows its start.
-spec flush_all(#state{}) -> #state{}.
flush_all(#state{postponed = Postponed, lease = Lease} = State) ->
    case map_size(Postponed) > 0 andalso quorate_lease:member(Lease) =/= undefined of
        true ->
            Reports = maps:values(maps:remove(asleep, Postponed))
                ++ maps:values(maps:with([asleep], Postponed)),
            lists:foldl(fun report/2, State#state{postponed = #{}}, Reports);
        false ->
            flush(State)
    end.

flush_soon(#state{is_flush_due = IsDue} = State) ->
    _ = IsDue orelse erlang:send_after(?SOON_MS, self(), flush_reports),
    State#state{is_flush_due = true}.

%% @doc Answers whether a sandbox runs, as the log says.
-spec confirm(quorate:id(), quorate:epoch(), #state{}) -> #state{}.
confirm(Id, Epoch, #state{table = Table} = State) ->
    case quorate_sandbox_table:confirm(Id, Epoch, Table) of
        {Report, Table1} -> report(Report, State#state{table = Table1});
        nothing -> State
    end.

%% @doc A replica refused the epoch of this sandbox. Asks the member who owns the sandbox now.
-spec stale(pid(), #state{}) -> #state{}.
stale(Sandbox, #state{lease = Lease, table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{id := Id, stopping := false}} ->
            tell_running(quorate_lease:incarnation(Lease), Id, State);
        _ ->
            State
    end.

%% @doc Tells under which epoch a sandbox runs, if the agent has this incarnation.
-spec tell_running(term(), quorate:id(), #state{}) -> #state{}.
tell_running(I, Id, #state{lease = Lease, table = Table} = State) ->
    Running = quorate_sandbox_table:running(Id, Table),
    case {quorate_lease:member(Lease), quorate_lease:incarnation(Lease)} of
        {Member, I} when Member =/= undefined -> say(Member, running, {I, Running}, State);
        _ -> State
    end.

%% @doc Changes what this node serves.
-spec serve(quorate_boot:serves(), #state{}) -> #state{}.
serve(Serves, State) ->
    tell_serves(State#state{serves = Serves, is_serves_due = true}).

%% @doc Tells the member what this node serves now, if that changed after the attach was sent.
-spec tell_serves(#state{}) -> #state{}.
tell_serves(#state{is_serves_due = true, lease = Lease, serves = Serves} = State) ->
    case quorate_lease:member(Lease) of
        undefined ->
            State;
        Member ->
            say(Member, serves, #{incarnation => quorate_lease:incarnation(Lease),
                                  serves => Serves}, State#state{is_serves_due = false})
    end;
tell_serves(State) ->
    State.

%% @doc Answers the members that wait for a provisional start.
-spec tell_asked(started | failed, term(), quorate_sandbox_table:entry(), #state{}) -> #state{}.
tell_asked(Outcome, Term, #{id := Id} = Entry, State) ->
    State1 = lists:foldl(fun answer/2, State, quorate_provisional:answers(Outcome, Term, Entry)),
    State1#state{table = quorate_sandbox_table:told(Id, State1#state.table)}.

%% @doc Answers one of them.
-spec answer(quorate_provisional:answer(), #state{}) -> #state{}.
answer({Member, Body}, State) ->
    say(Member, provisional, Body, State).

%% @doc Offers provisional sandboxes to the member, if that is due.
-spec offer(#state{}) -> #state{}.
offer(#state{lease = Lease, table = Table} = State) ->
    Member = quorate_lease:member(Lease),
    {Bodies, Offers} = quorate_provisional:offer(Member, quorate_lease:incarnation(Lease), Table,
                                                 State#state.offers),
    lists:foldl(fun(Body, S) -> say(Member, offer, Body, S) end, State#state{offers = Offers},
                Bodies).

%% @doc Tells the callers of this node which process to call, unless the sandbox is stopping.
-spec put_child(quorate_sandbox_table:entry()) -> ok.
put_child(#{stopping := false, id := Id, leader := Leader, child := Child, mode := Mode})
  when is_pid(Child) ->
    quorate_node_table:put_child(Id, Leader, Child, Mode);
put_child(_) ->
    ok.
