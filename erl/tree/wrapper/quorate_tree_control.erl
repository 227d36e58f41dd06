%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc All decisions of a tree's wrapper, without processes, clocks or messages. The wrapper turns
%% its messages into events, and carries out the effects in their order. Rules 1 to 3 are those of
%% README.md, and quorate_tree_phase shows how saved calls share a write.
-module(quorate_tree_control).

-export([new/0, step/3, wake_at/1, active/1, unsaved/1, is_behind/2, is_running/1, is_at_rest/1]).
-export([is_saving/1, runs_saved_call/1]).

-export_type([control/0, event/0, effect/0, job/0, cause/0]).

-include("../quorate_tree_call.hrl").

-import(quorate_tree_phase, [group/2, members/1, done/1, may_read/1, without_late/2]).
-import(quorate_tree_request, [kind/1, of_kind/2, is_for_a_child/1, latest/1, running_until/2]).

-type time() :: quorate_deadline:deadline().
-type result() :: {ok, term()} | {error, term()}.
-type done() :: quorate_tree_phase:done().
-type written() :: ok | {error, term()}.
-type outcome() :: ok | again | timeout.
-type cause() :: {Failed :: #call{}, Reason :: term()} | crashed | restarted | restore | reset
               | {new_code, module()}.
-type job() :: {update, Attempts :: non_neg_integer()} | {info | final, Until :: time()}
             | {save, Until :: time(), Since :: integer() | none, ForCheckpoint :: boolean()}
             | {reset, quorate_tree:child()}.

-type event() ::
        {request, #call{}} | {ended, reference(), result()} | {written, written()}
        %% With the results of the calls to that process.
      | {crashed, child | linked, [{reference(), result()}]} | restarted | changed
      | {job, outcome() | {saved, Problems :: list(), Checkpoint :: term()} | roll_back
              | {new_code, module()}}
      | {suspend, gen_server:from()} | resume | deadline | {deferred, reference()}
      | {grace, cut | restore} % a handover begins, or is given up
      | {abandoned, quorate_tree_relay_protocol:mail_id()} % its caller has stopped waiting
        %% The tree is about to be killed, or the wrapper to exit. Any write has ended.
      | {ending | leaving, Reason :: term(), written() | none}
      | {answer, question(), term()}.
%% The wrapper answers these effects before it takes another message.
-type question() ::
        {deliver, #call{}, IsUpdated :: boolean()} % see quorate_tree_calls:deliver/3
      | {discard, #call{}}                         % a result
      | {reset, #call{}, outcome()}                % changed, or a result
      | has_callers                                % does the frozen tree have calls in a mailbox?
      | {roll_back, cause(), restart | leave} | restart. % ok, after the event `ending'
-type effect() ::
        {ask, question()}
      | {reply, #call{}, result() | retry | info | checkpoint | {stopped, term(), true}}
      | {start, job(), IsIdle :: boolean()} | interrupt | keep_snapshot | {write, pos_integer()}
      | {forget, reference()} | {kill, pid()} | {count, crashed | call_failed}
      | {acknowledge, gen_server:from()} | thaw.

-record(control,
        {phase = idle :: quorate_tree_phase:phase(),
         %% When the first saved call since the last snapshot began, even if it has timed out.
         unsaved_since = none :: integer() | none,
         mode = running :: running | {draining, [gen_server:from()]}
                         | {suspended, LookAt :: time() | never},
         tree = up :: up | {down, Resets :: done()},
         waiting = [] :: [#call{}],                % the newest first
         active = #{} :: #{reference() => #call{}},
         answered = [] :: [{reference(), result()}], % deferred, and active until they can join
         must_retry = false :: boolean(),          % some waiting calls may be able to begin
         requests = 0 :: non_neg_integer(),
         jobs = 0 :: non_neg_integer(),            % the number of the latest job
         update = none :: none | running | just_done,
         update_at = never :: time() | never,
         updated = 0 :: non_neg_integer(),         % the number of the last complete update
         attempts = 0 :: non_neg_integer(),        % incomplete jobs in a row
         wake_at = never :: time() | never,
         questions = 0 :: non_neg_integer(),       % nothing new begins until they are answered
         effects = [] :: [effect()]}).             % of this step, the last first

-opaque control() :: #control{}.

%% Children that start and finish need nothing at once, and often come in numbers.
-define(UPDATE_MS, 50).
-define(FINAL_MS, 10000).
-define(LOOK_MS, 100).

%% Each call runs these several times.
-compile({inline, [emit/2, ask/2, wake/2, join/3]}).

-spec new() -> control().
new() -> #control{}.

-spec step(event(), Now :: time(), control()) -> {control(), [effect()]}.
step(Event, Now, Before) ->
    #control{effects = Effects} = State = advance(Now, event(Event, Now, Before)),
    {State#control{effects = []}, lists:reverse(Effects)}.

%% @doc Returns when the event `deadline' is due.
-spec wake_at(control()) -> time() | never.
wake_at(#control{wake_at = At}) -> At.

%% @doc Returns the calls that have been delivered, and have not ended.
-spec active(control()) -> #{reference() => #call{}}.
active(#control{active = Active}) -> Active.

%% @doc Returns the saved calls that have ended and wait for their snapshot, the last first.
-spec unsaved(control()) -> done().
unsaved(#control{phase = Phase, answered = Answered, active = Active}) ->
    [{Call, Result} || {Ref, Result} <- Answered, #{Ref := Call} <- [Active]]
        ++ case Phase of {_, _, Done} -> Done; _ -> [] end.

-spec is_behind(#call{}, control()) -> boolean().
is_behind(Call, #control{waiting = Waiting}) -> quorate_tree_request:is_behind(Call, Waiting).

%% @doc Unless that is true, checkpoints are the only requests that may arrive.
-spec is_running(control()) -> boolean().
is_running(#control{mode = Mode}) -> Mode =:= running.

%% @doc Returns whether saved calls, a snapshot or a write are under way.
-spec is_saving(control()) -> boolean().
is_saving(#control{phase = Phase}) -> Phase =/= idle.

-spec is_at_rest(control()) -> boolean().
is_at_rest(#control{phase = idle, mode = running, update = none, wake_at = never}) -> true;
is_at_rest(#control{}) -> false.

-spec runs_saved_call(control()) -> boolean().
runs_saved_call(#control{phase = {open, _}}) -> true;
runs_saved_call(#control{phase = {closing, Running, _}}) -> Running > 0;
runs_saved_call(#control{}) -> false.

%% Internals: events

event({request, #call{ms = Ms} = New}, Now, #control{requests = Count, jobs = Jobs} = State) ->
    Call = New#call{until = Now + Ms, order = Count, next_job = Jobs + 1},
    try_call(Call, wake(Now + Ms, State#control{requests = Count + 1}));
event({answer, Question, Answer}, Now, #control{questions = Count} = State) when Count > 0 ->
    answer(Question, Answer, Now, State#control{questions = Count - 1});
event({ended, Ref, Result}, _, State) ->
    ended({Ref, Result}, State);
event({deferred, Ref}, Now, #control{active = Active, phase = Phase} = State) ->
    case Active of
        #{Ref := #call{is_saved = true, is_deferred = false} = Call} ->
            {Running, Done} = members(Phase),
            Deferred = quorate_tree_request:defer(Call, Now),
            State#control{active = Active#{Ref := Deferred}, phase = group(Running - 1, Done),
                          must_retry = true};
        #{Ref := #call{is_saved = false} = Call} ->
            State#control{active = Active#{Ref := quorate_tree_request:defer(Call, Now)}};
        #{} ->
            State
    end;
event({crashed, _, Results}, Now, State) ->
    child_lost(crashed, Now, lists:foldl(fun ended/2, emit({count, crashed}, State), Results));
event(restarted, Now, State) ->
    child_lost(restarted, Now, State);
event(changed, Now, #control{update_at = At} = State) ->
    State#control{update_at = min(At, Now + ?UPDATE_MS)};
event({job, roll_back}, _, State) ->
    roll_back(restore, State);
event({job, {new_code, _} = Cause}, _, State) ->
    roll_back(Cause, State);
event({job, Outcome}, Now, #control{update = running} = State) ->
    job_ended(update, Outcome, Now, State#control{update = none, must_retry = true});
event({job, Outcome}, Now, #control{phase = {reading, Kind, Done}} = State) ->
    job_ended(Kind, Outcome, Now, State#control{phase = group(0, Done), must_retry = true});
event({written, Outcome}, _, State) ->
    written(Outcome, State);
event({suspend, From}, Now, #control{mode = Mode} = State) ->
    case Mode of
        running -> event({grace, cut}, Now, State#control{mode = {draining, [From]}});
        {draining, Others} -> State#control{mode = {draining, [From | Others]}};
        {suspended, _} -> emit({acknowledge, From}, State)
    end;
event(resume, Now, State) ->
    event({grace, restore}, Now, resume(State));
event({grace, cut}, Now, State) ->
    change_calls(fun(Call) -> quorate_tree_request:cut_grace(Call, Now) end, Now, State);
event({grace, restore}, Now, State) ->
    change_calls(fun quorate_tree_request:restore_grace/1, Now, State);
event({abandoned, Id}, Now, State) ->
    change_calls(fun(Call) -> quorate_tree_request:abandon(Id, Now, Call) end, Now, State);
event(deadline, _, State) ->
    State;
event({ending, Reason, Outcome}, _, #control{tree = {down, _}} = State) ->
    abandon(Reason, written(Outcome, State));
event({leaving, Reason, Outcome}, _, #control{waiting = Waiting, tree = Tree} = State) ->
    Resets = case Tree of {down, Done} -> [Call || {Call, _} <- Done]; up -> [] end,
    Left = reply_all(Resets, {error, {ended, Reason}},
                     State#control{tree = {down, []}, waiting = []}),
    reply_all(Waiting, retry, abandon(Reason, written(Outcome, Left))).

resume(#control{mode = {suspended, _}} = State) ->
    emit(thaw, State#control{mode = running});
%% Calls may now reach the tree that is being frozen, so this snapshot can't be the last.
resume(#control{phase = {reading, final, []}} = State) ->
    end_drain(running, State#control{phase = {reading, resumed, []}});
resume(State) ->
    end_drain(running, State).

answer({deliver, Call, _}, {ok, Ref, Pid, Stamp}, Now, #control{active = Active} = State) ->
    Delivered = Call#call{process = Pid, began = Stamp, until = running_until(Call, Now)},
    join(Call, Stamp, State#control{active = Active#{Ref => Delivered}});
answer({deliver, Call, _}, {done, Reply}, _, State) ->
    emit({reply, Call, {ok, Reply}}, State);
answer({deliver, Call, _}, behind, _, State) ->
    wait(Call, State);
answer({deliver, Call, true}, {error, _} = Error, _, State) ->
    emit({reply, Call, Error}, State);
answer({deliver, Call, _}, _, Now, State) ->
    wait(Call, update_now(Now, State));
answer({discard, Call}, Result, _, State) ->
    edited(Call, Result, State);
answer({reset, Call, ok}, changed, _, State) ->
    ask(restart, State#control{tree = {down, [{Call, {ok, ok}}]}});
answer({reset, Call, _}, changed, _, State) ->
    (roll_back(reset, State))#control{tree = {down, [{Call, {ok, ok}}]}};
answer({reset, Call, _}, Result, _, State) ->
    emit(thaw, edited(Call, Result, State));
answer(has_callers, true, _, State) ->
    emit(thaw, State#control{mode = {draining, []}});
answer(has_callers, false, Now, State) ->
    State#control{mode = {suspended, Now + ?LOOK_MS}};
answer(_Restart, ok, Now, #control{tree = {down, Resets}, phase = idle} = State) ->
    State#control{tree = up, phase = group(0, Resets), wake_at = Now}.

%% Internals: calls

try_call(#call{is_saved = IsSaved, next_job = Job} = Call, #control{updated = Updated} = State) ->
    case is_for_a_child(Call) andalso (not IsSaved orelse may_join(State)) of
        true -> ask({deliver, Call, Updated >= Job}, State);
        false -> wait(Call, State)
    end.

%% A checkpoint keeps later saved calls waiting, or it might never find a moment without one.
may_join(#control{phase = Phase, waiting = Waiting})
  when Phase =:= idle; element(1, Phase) =:= open ->
    not lists:any(fun(Call) -> lists:member(kind(Call), [checkpoint, reset, discard]) end, Waiting);
may_join(_) ->
    false.

join(#call{is_saved = false}, _, State) ->
    State;
join(_, Stamp, #control{phase = Phase, unsaved_since = Since} = State) ->
    {Running, Done} = members(Phase), % rule 2: this fails during a snapshot
    State#control{phase = group(Running + 1, Done), unsaved_since = min(Stamp, Since)}.

%% From here on rule 3 covers it again, also for a crash that the wrapper has yet to hear of.
rejoin({Ref, Result}, #control{active = Active} = State) when is_map_key(Ref, Active) ->
    Call = (map_get(Ref, Active))#call{is_deferred = false},
    ended({Ref, Result}, join(Call, Call#call.began, State#control{active = Active#{Ref := Call}}));
rejoin(_, State) ->
    State. % it has failed meanwhile

ended(_, #control{tree = {down, _}} = State) ->
    State; % the rollback fails it
ended({Ref, {ok, _}} = Reply, #control{active = Active, answered = Answered} = State)
  when (map_get(Ref, Active))#call.is_deferred ->
    Call = (map_get(Ref, Active))#call{has_reply = true},
    emit({forget, Ref},
         State#control{answered = [Reply | Answered], active = Active#{Ref := Call}});
ended({Ref, Result}, #control{active = Active, phase = Phase} = Before) ->
    {#call{is_saved = IsSaved} = Call, Rest} = maps:take(Ref, Active),
    State = emit({forget, Ref}, Before#control{active = Rest}),
    case Result of
        {ok, _} when IsSaved ->
            {Running, Done} = members(Phase),
            State#control{phase = group(Running - 1, [{Call, Result} | Done])};
        {error, Reason} when IsSaved, not Call#call.is_deferred ->
            Cause = {Call, Reason},
            roll_back(Cause, emit({count, failure(Cause)}, emit({reply, Call, Result}, State)));
        _ ->
            emit({reply, Call, Result}, State)
    end.

failure({#call{request = {call, _, _}}, {ended, _}}) -> crashed;
failure(_) -> call_failed.

%% A reset or a discard has changed the value, so its reply waits for the next write.
edited(Call, {ok, _} = Result, #control{phase = Phase} = State) ->
    {0, Done} = members(Phase),
    State#control{phase = group(0, [{Call, Result} | Done])};
edited(Call, Error, State) ->
    emit({reply, Call, Error}, State#control{must_retry = true}).

%% Internals: failures

child_lost(_, _, #control{tree = {down, _}} = State) ->
    State;
%% The waiting calls need an update that has seen this restart.
child_lost(_, Now, #control{unsaved_since = none, waiting = Waiting, jobs = Jobs} = Before) ->
    State = fail_deferred(Before),
    ok = assert_nothing_unsaved(State), % rule 3
    Delayed = [case is_for_a_child(Call) of
                   true -> Call#call{next_job = Jobs + 1};
                   false -> Call
               end || Call <- Waiting],
    update_now(Now, State#control{waiting = Delayed});
child_lost(Cause, _, State) ->
    roll_back(Cause, State).

%% A task could otherwise acknowledge what the restart has undone.
fail_deferred(#control{active = Active} = State) ->
    lists:foldl(fun ended/2, State,
                [{Ref, {error, {ended, restarted}}}
                 || {Ref, #call{is_deferred = true}} <- maps:to_list(Active)]).

assert_nothing_unsaved(#control{active = Active, phase = Phase}) ->
    [] = [Call || #call{is_saved = true} = Call <- maps:values(Active) ++ done(Phase),
                  is_for_a_child(Call)],
    ok.

%% Only the exit of the wrapper tells the plain callers of the root that no reply will come.
roll_back(Cause, #control{tree = up, active = Active} = State) ->
    Then = case [Call || #call{is_saved = false} = Call <- of_kind(root, maps:values(Active))] of
               [] -> restart;
               _ -> leave
           end,
    ask({roll_back, Cause, Then}, State#control{tree = {down, []}}).

%% Calls that have not been delivered keep waiting.
abandon(Reason, #control{active = Active, phase = Phase} = Before) ->
    State = lists:foldl(fun emit/2, Before, [{forget, Ref} || Ref <- maps:keys(Active)]),
    reply_all(maps:values(Active) ++ done(Phase), {error, {ended, Reason}},
              State#control{active = #{}, phase = idle, unsaved_since = none, update = none}).

expire(Now, #control{waiting = Waiting, active = Active, phase = Phase} = Before) ->
    IsLate = fun(#call{until = Until}) -> Until =< Now end,
    {Late, Rest} = lists:partition(IsLate, Waiting),
    Times = [At || #call{until = At} <- Rest ++ maps:values(Active) ++ done(Phase), At > Now],
    Kept = Before#control{waiting = Rest, phase = without_late(Now, Phase), must_retry = true,
                          wake_at = lists:min([never | Times])},
    State = lists:foldl(fun too_late/2, Kept, Late ++ lists:filter(IsLate, done(Phase))),
    maps:fold(fun time_out/3, State, maps:filter(fun(_, Call) -> IsLate(Call) end, Active)).

%% A busy tree is described as it was last seen.
too_late(#call{request = info} = Call, State) -> emit({reply, Call, info}, State);
too_late(Call, State) -> emit({reply, Call, {error, timeout}}, State).

time_out(Ref, #call{request = {run, _}, process = Runner}, State) ->
    ended({Ref, {error, timeout}}, emit({kill, Runner}, State));
time_out(Ref, _, State) ->
    ended({Ref, {error, timeout}}, State).

%% Internals: what begins next

advance(_, #control{questions = Count, tree = Tree} = State) when Count > 0; Tree =/= up ->
    State;
advance(Now, #control{wake_at = At} = State) when Now >= At ->
    advance(Now, expire(Now, State));
advance(Now, #control{answered = [_ | _] = Answered, phase = Phase, mode = Mode} = State)
  when Phase =:= idle orelse element(1, Phase) =:= open orelse element(1, Phase) =:= closing,
       Mode =:= running orelse element(1, Mode) =:= draining, not State#control.must_retry ->
    advance(Now, lists:foldr(fun rejoin/2, State#control{answered = []}, Answered));
advance(Now, #control{must_retry = true, waiting = Waiting} = State) ->
    Emptied = State#control{must_retry = false, waiting = []},
    advance(Now, lists:foldr(fun try_call/2, Emptied, Waiting));
advance(Now, #control{update = just_done, update_at = never} = State) ->
    advance(Now, State#control{update = none});
%% Ever new updates must not keep a snapshot waiting.
advance(Now, #control{update = just_done} = State) ->
    case may_read(State#control.phase) of
        true -> advance(Now, update_now(Now, next_snapshot(Now, State#control{update = none})));
        false -> advance(Now, State#control{update = none})
    end;
advance(_, #control{phase = idle, mode = running, waiting = [], update_at = never} = State)
  when map_size(State#control.active) =:= 0 ->
    State#control{wake_at = never};
advance(_, #control{phase = Phase, update = Update} = State)
  when Update =:= running; element(1, Phase) =:= reading ->
    State;
advance(Now, #control{mode = {suspended, LookAt}} = State) ->
    while_suspended(Now, LookAt, State);
advance(Now, #control{update_at = At, attempts = Attempts} = State) when At =< Now ->
    start({update, Attempts}, State#control{update = running, update_at = never});
advance(Now, #control{update_at = At} = State) ->
    case may_read(State#control.phase) of
        true -> next_snapshot(Now, wake(At, State));
        false -> wake(At, State)
    end.

next_snapshot(_, #control{phase = idle, mode = running, waiting = []} = State) ->
    State;
next_snapshot(Now, #control{phase = Phase, waiting = Waiting, unsaved_since = Since} = State) ->
    [Resets, Discards, Checkpoints, Infos] =
        [of_kind(Kind, Waiting) || Kind <- [reset, discard, checkpoint, info]],
    if
        Resets =/= [], Phase =:= idle ->
            [#call{request = {reset, _, Child}} | _] = Resets,
            read({reset, Child}, State);
        Discards =/= [] ->
            ask({discard, hd(Discards)}, without([hd(Discards)], State));
        Phase =/= idle; Checkpoints =/= [] ->
            read({save, latest(done(Phase) ++ Checkpoints), Since, Checkpoints =/= []}, State);
        Infos =/= [] ->
            read({info, latest(Infos)}, State);
        Waiting =:= [] ->
            drain(Now, State);
        true ->
            State
    end.

drain(Now, #control{mode = {draining, _}, active = Before} = State) ->
    Active = maps:map(fun(_, Call) -> quorate_tree_request:drain(Call, Now) end, Before),
    case [At || #call{awaited = At} <- maps:values(Active), At > Now] of
        [] -> read({final, Now + ?FINAL_MS}, State#control{active = Active});
        Times -> wake(lists:max(Times), State#control{active = Active})
    end.

%% A stopping node suspends all of its sandboxes before it saves any. Another of them may need an
%% answer from this tree to get there.
while_suspended(Now, LookAt, #control{waiting = Waiting} = State) ->
    case of_kind(checkpoint, Waiting) of
        [] when Now >= LookAt -> ask(has_callers, State);
        [] -> wake(LookAt, State);
        Calls ->
            reply_all(Calls, checkpoint, without(Calls, State#control{mode = {suspended, never}}))
    end.

read(Job, #control{phase = Phase, update = none} = State) ->
    {0, Done} = members(Phase), % rule 2
    start(Job, State#control{phase = {reading, element(1, Job), Done}}).

start(Job, #control{phase = Phase, jobs = Jobs} = State) ->
    emit({start, Job, done(Phase) =:= []}, State#control{jobs = Jobs + 1}).

%% The records are updated next, even if a snapshot is waiting for a slow child.
update_now(Now, #control{phase = {reading, _, _}} = State) ->
    emit(interrupt, State#control{update_at = Now});
update_now(Now, State) ->
    State#control{update_at = Now}.

%% Internals: the results of jobs and writes

job_ended(update, ok, _, #control{jobs = Job} = State) ->
    State#control{update = just_done, updated = Job, attempts = 0};
job_ended(reset, Outcome, _, Before) ->
    State = case Outcome of ok -> keep_snapshot(Before); _ -> Before end,
    case served(reset, State) of
        [Call | _] -> ask({reset, Call, Outcome}, without([Call], State));
        [] -> emit(thaw, State)
    end;
job_ended(_, again, Now, #control{attempts = Attempts} = State) ->
    update_now(Now, State#control{attempts = Attempts + 1});
job_ended(_, timeout, _, State) ->
    State;
job_ended(info, ok, _, State) ->
    describe(State);
job_ended(save, {saved, Problems, Checkpoint}, _, #control{phase = Phase} = Before) ->
    {0, Done} = members(Phase),
    Checkpoints = served(checkpoint, Before),
    State = describe(without(Checkpoints, keep_snapshot(Before))),
    Results = [{Call, unless_problems(Problems, Result)} || {Call, Result} <- lists:reverse(Done)],
    write(Results, Checkpoints, {ok, Checkpoint}, State);
job_ended(resumed, ok, _, State) ->
    emit(thaw, keep_snapshot(State));
job_ended(final, ok, Now, State) ->
    end_drain({suspended, Now + ?LOOK_MS}, keep_snapshot(State)).

unless_problems([], Result) -> Result;
unless_problems(Problems, _) -> {error, {not_carried, Problems}}.

keep_snapshot(State) -> emit(keep_snapshot, State#control{unsaved_since = none}).

end_drain(Mode, #control{mode = {draining, Callers}} = State) ->
    lists:foldl(fun emit/2, State#control{mode = Mode}, [{acknowledge, From} || From <- Callers]);
end_drain(running, #control{mode = running} = State) ->
    State.

describe(State) ->
    Calls = served(info, State),
    reply_all(Calls, info, without(Calls, State)).

write([], Checkpoints, Result, State) ->
    reply_all(Checkpoints, Result, State);
write(Done, Checkpoints, Result, State) ->
    Ms = lists:max([Each || {#call{ms = Each}, _} <- Done]),
    Results = Done ++ [{Call, Result} || Call <- Checkpoints],
    emit({write, Ms}, State#control{phase = {writing, Results}}).

written(Outcome, #control{phase = {writing, Results}} = State) ->
    Replies = [{reply, Call, after_write(Outcome, Call, Result)} || {Call, Result} <- Results],
    (lists:foldl(fun emit/2, State, Replies))#control{phase = idle, must_retry = true};
written(none, State) ->
    State.

after_write(ok, _, Result) -> Result;
after_write({error, Reason}, #call{is_saved = true}, _) -> {error, {not_saved, Reason}};
after_write({error, _}, _, Checkpoint) -> Checkpoint.

%% Internals: small steps

emit({reply, #call{is_saved = true}, {ok, _}} = Reply, #control{effects = Effects} = State) ->
    #control{phase = {writing, _}, unsaved_since = none} = State, % rule 1
    State#control{effects = [Reply | Effects]};
emit(Effect, #control{effects = Effects} = State) ->
    State#control{effects = [Effect | Effects]}.

ask(Question, #control{questions = Count} = State) ->
    emit({ask, Question}, State#control{questions = Count + 1}).

reply_all(Calls, Result, State) ->
    lists:foldl(fun emit/2, State, [{reply, Call, Result} || Call <- Calls]).

wake(At, #control{wake_at = Before} = State) when At < Before -> State#control{wake_at = At};
wake(_, State) -> State.

%% Their deadlines may have changed.
change_calls(Change, Now, #control{waiting = Waiting, active = Active} = State) ->
    State#control{waiting = lists:map(Change, Waiting), wake_at = Now,
                  active = maps:map(fun(_, Call) -> Change(Call) end, Active)}.

wait(Call, #control{waiting = Waiting} = State) ->
    State#control{waiting = quorate_tree_request:insert(Call, Waiting)}.

without(Calls, #control{waiting = Waiting} = State) -> State#control{waiting = Waiting -- Calls}.

%% A job only serves the requests that came before it.
served(Kind, #control{waiting = Waiting, jobs = Job}) ->
    [Call || #call{next_job = First} = Call <- of_kind(Kind, Waiting), First =< Job].
