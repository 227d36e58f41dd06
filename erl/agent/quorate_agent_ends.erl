%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that handles the exits of sandboxes. For the member and the journal,
%% a sandbox has stopped only when its last process has exited.
%%
%% An exit arrives as an `End'. The journal records its `Cause', and the member gets a `Kind' with a
%% `Reason':
%%
%% ```
%%   the sandbox          End                     Cause        Kind, Reason
%%   has finished         {stopped, Why}          stopped      stopped, Why
%%   is handed over       {stopped, handed_over}  handed_over  handed_over, shutdown
%%   falls asleep         {stopped, asleep}       handed_over  handed_over, {shutdown, sleep}
%%     after a crash      {stopped, until_called} handed_over  the same, but no timer wakes it
%%   has failed           {failed, Why}           failed       failed, Why
%%     as its node leaves {failed, Why}           failed       handed_over, crashed
%%   is killed            {stopped, Why}          killed       stopped, Why
%%     as its node leaves {handed_over, killed}   killed       handed_over, killed
%% '''
%%
%% cause/1 and ending/3 are these columns. Then a `Why' is shortened, a sleep gets the time of its
%% next timer, and a handover without a final checkpoint gets the reason `{not_saved, Time}'.
-module(quorate_agent_ends).

-include("quorate_agent.hrl").

-export([ended/3, kill/3, kill_late/2, gone/4, end_leased/2, end_rest/0, end_all/1,
         log_unsaved/2]).

-define(KILL_MS, 100).
%% Without progress.
-define(PATIENCE_MS, 500).
%% Logger drops messages after 500 in a second.
-define(IDS_A_LINE, 250).

%% @doc Handles the end of a sandbox's process. Other monitors are ignored.
-spec ended(pid(), term(), #state{}) -> #state{}.
ended(Sandbox, Reason, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{lingers := false} = Entry} -> ended_entry(Entry, Reason, State);
        _ -> State
    end.

%% @doc Kills a sandbox, which is reported as stopped for this reason.
-spec kill(quorate_sandbox_table:entry(), term(), #state{}) -> #state{}.
kill(Entry, Reason, State) ->
    kill_entry(Entry, killed, {stopped, Reason}, State).

%% @doc Kills those of these sandboxes that are still here, because their node has to stop.
-spec kill_late([quorate_sandbox_table:entry()], #state{}) -> #state{}.
kill_late(Entries, #state{table = Table} = State) ->
    Late = [Entry || #{sandbox := Sandbox} <- Entries,
                   {ok, #{lingers := false} = Entry}
                       <- [quorate_sandbox_table:find(Sandbox, Table)]],
    Options = #{patience => ?PATIENCE_MS},
    End = case quorate_descendants:kill_sandboxes([target(Entry) || Entry <- Late], Options) of
              ok -> fun gone/4;
              {left, _} -> fun await_end/4
          end,
    lists:foldl(fun(Entry, S) -> End(Entry, killed, {handed_over, killed}, S) end, State, Late).

%% @doc Reports a sandbox whose last process has ended.
-spec gone(quorate_sandbox_table:entry(), atom(), {quorate_sandbox_table:ending(), term()},
           #state{}) -> #state{}.
gone(#{leader := Leader} = Entry, Cause, End, State) ->
    {Kind, Reason} = log_end(ending(End, Entry, State), Entry),
    ok = record_end(Entry, Cause, State),
    ok = tell_end(Kind, Reason, Entry),
    ok = quorate_fence:release(State#state.fence, Leader),
    Reported = case Kind of
                   stopped -> quorate_reason:short_exit(Reason);
                   _ -> with_alarm(Kind, Reason, Entry)
               end,
    ok = delete([Entry]),
    {Report, Table} = quorate_sandbox_table:ended(Entry, Kind, Reported, State#state.table),
    State1 = State#state{table = Table},
    case {Kind, Entry} of
        {handed_over, #{terms := _}} -> State1;
        {_, #{terms := _}} -> quorate_agent_reports:tell_asked(failed, Reason, Entry, State1);
        {_, #{ends_itself := true}} when End =:= {stopped, asleep} ->
            quorate_agent_reports:asleep(element(2, Report), State1);
        _ -> quorate_agent_reports:report(Report, State1)
    end.

%% @doc Ends the sandboxes that depend on the lease, which is over.
-spec end_leased(term(), #state{}) -> #state{}.
end_leased(Why, #state{table = Table, fence = Fence} = State) ->
    {Entries, Table1} = quorate_sandbox_table:take_others(quorate_fence:end_leased(Fence), Table),
    lists:foreach(fun(Entry) ->
                          ok = record_available_end(Entry),
                          ok = tell_end(killed, lease_over, Entry)
                  end, Entries),
    State1 = lists:foldl(fun(Entry, S) ->
                                 quorate_agent_reports:tell_asked(failed, killed, Entry, S)
                         end, State, Entries),
    ok = log_expired(Entries, State),
    ok = delete(Entries),
    %% A node that stops or merges has handed over its sandboxes, and gives its lease back.
    Level = case {State#state.serves, Entries} of
                {none, []} -> info;
                _ -> warning
            end,
    quorate_log_queue:log(Level, "quorate: lease over (~0tp), ~b sandboxes killed, ~b keep running",
                          [Why, length(Entries), quorate_sandbox_table:size(Table1)]),
    State1#state{table = Table1}.

%% @doc Ends the sandboxes that a previous agent left in the table.
-spec end_rest() -> ok.
end_rest() ->
    Rows = quorate_node_table:list(),
    ok = quorate_descendants:kill_urgently(
           [{[Sandbox], Leader} || #{sandbox := Sandbox, leader := Leader} <- Rows], []),
    delete(Rows).

%% @doc Ends everything that runs here. The fence does it, and waits for the ends.
-spec end_all(#state{}) -> ok.
end_all(#state{table = Table, fence = Fence}) ->
    {Entries, _} = quorate_sandbox_table:take_all(Table),
    _ = quorate_fence:end_all(Fence),
    delete(Entries).

%% @doc Logs the ids of those of these sandboxes that lose changes when they are killed.
-spec log_unsaved(string(), [quorate_sandbox_table:entry()]) -> ok.
log_unsaved(Why, Entries) ->
    case [Id || #{id := Id} <- Entries, quorate_node_table:is_unsaved(Id)] of
        [] ->
            ok;
        Ids ->
            quorate_log_queue:log(error,
                "quorate: ~b sandboxes stopped without a final checkpoint, and lose their "
                "changes since the last checkpoint: ~ts", [length(Ids), Why]),
            log_ids(Ids, length(Ids))
    end.

%% Internals

log_expired(Entries, #state{leave_until = undefined}) ->
    IsFailing = fun(#{id := Id}) -> quorate_checkpoint_health:is_failing(Id) end,
    log_unsaved("the lease expired while their checkpoints were failing; their timers of that "
                "time fire again", lists:filter(IsFailing, Entries));
log_expired(Entries, _) ->
    log_unsaved("the lease expired while this node was stopping", Entries).

log_ids(_, 0) ->
    ok;
log_ids(Ids, Count) ->
    {Line, Rest} = lists:split(min(Count, ?IDS_A_LINE), Ids),
    quorate_log_queue:log(error, "quorate: sandboxes without a final checkpoint: ~0tp", [Line]),
    log_ids(Rest, Count - length(Line)).

ended_entry(Entry, {shutdown, {left, End}}, State) ->
    await_end(Entry, cause(End), End, State);
ended_entry(Entry, {shutdown, {Kind, _} = End}, State) when Kind =:= failed; Kind =:= stopped ->
    gone(Entry, cause(End), End, State);
ended_entry(Entry, Crash, State) ->
    kill_entry(Entry, failed, {failed, Crash}, State).

cause({stopped, handed_over}) -> handed_over;
cause({stopped, asleep}) -> handed_over;
cause({stopped, until_called}) -> handed_over;
cause({Kind, _}) -> Kind.

%% Kills a sandbox. Doesn't wait long for processes in native code, because the lease needs
%% the agent.
kill_entry(Entry, Cause, End, State) ->
    case quorate_descendants:kill_sandboxes([target(Entry)], #{timeout => ?KILL_MS}) of
        ok -> gone(Entry, Cause, End, State);
        {left, _} -> await_end(Entry, Cause, End, State)
    end.

tell_end(Kind, Reason, #{id := Id, epoch := Epoch}) ->
    quorate_telemetry:ended(Id, Epoch, Kind, Reason).

log_end({failed, Reason}, #{id := Id, epoch := Epoch, child := Child}) ->
    _ = is_pid(Child) orelse quorate_deployment_table:count(Id, failed_starts),
    ok = quorate_reason:report(Id, Epoch, Reason),
    {failed, quorate_reason:short(Reason)};
log_end({handed_over, Reason} = End, #{id := Id, epoch := Epoch}) ->
    case quorate_node_table:is_unsaved(Id) of
        true ->
            _ = Reason =:= killed orelse % log_unsaved/2 has named it
                quorate_log_queue:log(error,
                    "quorate: sandbox ~ts, epoch ~b, stopped without a final checkpoint "
                    "(~0tp); its changes since the last checkpoint are lost",
                    [quorate_log:text(Id), Epoch, Reason]),
            %% The members make the finding `final_checkpoints_missing' of it.
            {handed_over, {not_saved, os:system_time(second)}};
        false ->
            End
    end;
log_end(End, _) ->
    End.

%% The members let a sandbox with timers sleep only if they learn when to wake it.
with_alarm(handed_over, {shutdown, sleep}, #{id := Id, ends_itself := true}) ->
    {shutdown, {asleep, quorate_node_table:alarm(Id)}};
with_alarm(handed_over, {shutdown, sleep} = Reason, #{id := Id}) ->
    case quorate_node_table:alarm(Id) of
        unknown -> Reason;
        Alarm -> {shutdown, {sleep, Alarm}}
    end;
with_alarm(_, Reason, _) ->
    Reason.

%% A sandbox that fails while this node leaves is handed over, unless it was halted.
ending({stopped, handed_over}, _, _) -> {handed_over, shutdown};
ending({stopped, asleep}, _, _) -> {handed_over, {shutdown, sleep}};
ending({stopped, until_called}, _, _) -> {handed_over, {shutdown, {asleep, infinity}}};
ending({failed, {quorate_halt, _}} = End, _, _) -> End;
ending({failed, _}, #{child := Child}, #state{leave_until = Until})
  when is_pid(Child), Until =/= undefined ->
    {handed_over, crashed};
ending(End, _, _) -> End.

%% Waits for the last process of a sandbox in the background. Until then the sandbox belongs
%% to this node, nothing replaces it, and the fence does not report that everything has
%% ended.
await_end(#{id := Id, epoch := Epoch, sandbox := Sandbox} = Entry, Cause, End, State) ->
    ok = quorate_fence:bind(State#state.fence, maps:get(leader, Entry)),
    quorate_log_queue:log(warning,
        "quorate: sandbox ~ts, epoch ~b: killed, waiting for its last processes to "
        "exit; look for native code that doesn't return", [quorate_log:text(Id), Epoch]),
    _ = quorate_cleanup:await_end(target(Entry), {processes_ended, Sandbox, Cause, End}),
    State#state{table = quorate_sandbox_table:lingering(Entry, State#state.table)}.

target(#{sandbox := Sandbox, child := Child, leader := Leader}) ->
    {[Pid || Pid <- [Sandbox, Child], is_pid(Pid)], Leader}.

delete(Entries) ->
    lists:foreach(fun(#{id := Id, leader := Leader}) ->
                          true = exit(Leader, kill),
                          ok = quorate_checkpoint_health:forget(Id),
                          ok = quorate_deployment_table:forget(Id),
                          ok = quorate_server_table:forget(Id, Leader),
                          ok = quorate_node_table:delete(Id, Leader)
                  end, Entries).

%% Records the end of an available sandbox. If other sandboxes keep running, the fence's record
%% covers the strong ones only.
record_available_end(#{mode := available, id := Id, epoch := Epoch}) ->
    quorate_journal:record(ended, #{id => Id, epoch => Epoch, code => expired});
record_available_end(_) ->
    ok.

record_end(#{id := Id, epoch := Epoch}, Cause, #state{lease = Lease}) ->
    quorate_journal:record(ended, #{id => Id, epoch => Epoch, code => Cause,
                                    until => quorate_lease:until(Lease)}).
