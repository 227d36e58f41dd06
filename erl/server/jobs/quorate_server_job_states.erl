%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The life of a job: its states, the moves between them, and what each move changes in the
%% job's item in the outbox. Pure, apart from the random part of pauses.
%%
%% ```
%%   scheduled  waits for the time `at' of its next attempt, which may have come
%%   queued     waits for a permit of its limit, since `queued_at'
%%   running    an attempt is counted. Its run starts after that write; if the server then finds
%%              no run, a crash has interrupted it
%%   awaiting   has a `wait' for a signal or a time (quorate_server_waits)
%%   finished   has a `result', and waits for handle_async/3, whose write removes the job
%%   failed     has given up, and stays with its steps until an operator decides
%%   held       belongs to an earlier state that has returned (quorate_outbox_return), or comes
%%              from an overdue timer of that state (quorate_server_overdue)
%% '''
%%
%% A job begins as `running', with a limit as `queued', or behind a job of its name as `scheduled'
%% (quorate_server_namesakes). In any state it can be cancelled, replaced or discarded. `number'
%% tells it from an earlier job with the same name. `attempts' counts toward `max', and `runs'
%% counts all starts.
-module(quorate_server_job_states).

-export([new/3, new_unstarted/4, replacing/2, state/1, move/3, check/3, runs/1, has_any/2]).

-type state() :: scheduled | queued | running | awaiting | finished | failed | held.
-type move() :: queue | count | withdraw | cut | crash | retry | {keep, Reason :: term()}
              | {abandon, Result :: binary()} | {correct, quorate_server_failures:correction()}
              | {await, quorate_outbox:wait()} | {end_wait, Result :: binary()}
              | {save_step, Name :: binary(), quorate_server_steps:outcome()}
              | {snooze, Ms :: non_neg_integer()} | {fail, Reason :: term()}
              | {give_up, Reason :: term(), Result :: binary()} | {succeed, Result :: binary()}
              | {postpone, Ms :: non_neg_integer()}.

-define(MOVES,
        %% move     from       to
        [{queue,     scheduled, queued},    % a job with a limit is due
         {count,     scheduled, running},
         {count,     queued,    running},   % its permit has come
         {save_step, running,   running},
         {crash,     running,   running},   % its owner was lost; the attempt then fails
         {withdraw,  running,   scheduled}, % the server is to stop, so the run doesn't start
         {cut,       running,   scheduled}, % a stop has ended the run
         {snooze,    running,   scheduled},
         {await,     running,   awaiting},
         {end_wait,  awaiting,  scheduled},
         {end_wait,  running,   running},   % the signal was there before the wait
         {end_wait,  held,      held},
         {fail,      running,   scheduled},
         {give_up,   running,   finished},  % the last attempt has failed
         {keep,      running,   failed},    % the same, with `on_failure => keep'
         {succeed,   running,   finished},
         {retry,     failed,    scheduled}, % by an operator
         {retry,     scheduled, scheduled},
         {correct,   failed,    scheduled}, % a retry that forgets steps, or changes options
         {correct,   scheduled, scheduled},
         {correct,   queued,    queued},
         {correct,   queued,    scheduled}, % its limit has changed
         {correct,   awaiting,  awaiting},
         {correct,   awaiting,  scheduled}, % something is forgotten
         {correct,   finished,  finished},  % its result is offered again
         {abandon,   failed,    finished},  % by an operator, so that handle_async/3 gets the error
         {abandon,   scheduled, finished},
         {abandon,   queued,    finished},
         {abandon,   awaiting,  finished},
         {postpone,  scheduled, scheduled}, % the state can't be loaded, or the outbox is full
         {postpone,  queued,    scheduled},
         {postpone,  finished,  finished},  % even if handle_async/3 fails
         {release,   held,      scheduled}, % by an operator
         {release,   held,      finished},
         {release,   held,      failed},
         {release,   held,      awaiting},
         {release,   scheduled, scheduled},
         {release,   finished,  finished}]).

-define(PAUSE_MAX_MS, 3600000).

%% @doc Returns the item of a new job. Without a limit, its first attempt is already counted.
-spec new(Now :: integer(), Call :: binary(), Fields :: map()) -> quorate_outbox:item().
new(Now, Call, #{limit := _} = Fields) ->
    quorate_outbox:item(Now, Fields#{at => queued, queued_at => Now, attempts => 0, runs => 0,
                                     call => Call});
new(Now, Call, Fields) ->
    quorate_outbox:item(Now, Fields#{at => running, attempts => 1, call => Call}).

-spec new_unstarted(At :: integer() | held, Now :: integer(), Call :: binary(), Fields :: map()) ->
          quorate_outbox:item().
new_unstarted(At, Now, Call, Fields) ->
    quorate_outbox:item(Now, Fields#{at => At, attempts => 0, runs => 0, call => Call}).

%% @doc A new job that replaces a queued job of the same limit keeps its place in the queue.
-spec replacing(Earlier :: quorate_outbox:item() | none, quorate_outbox:item()) ->
          quorate_outbox:item().
replacing(#{at := queued, limit := Limit} = Earlier, #{at := queued, limit := Limit} = Job) ->
    maps:merge(Job, maps:with([queued_at, rule, obstacle], Earlier));
replacing(_, Job) ->
    Job.

-spec state(quorate_outbox:item()) -> state().
state(#{at := held}) -> held;
state(#{at := failed}) -> failed;
state(#{result := _}) -> finished;
state(#{at := queued}) -> queued;
state(#{at := running}) -> running;
state(#{at := awaiting}) -> awaiting;
state(#{at := At}) when is_integer(At) -> scheduled.

%% @doc Returns the item after a move. Raises if the table doesn't allow that move. `queued_at'
%% stays until a run has begun, so that a job that is withdrawn or postponed keeps its turn.
-spec move(move(), Now :: integer(), quorate_outbox:item()) -> quorate_outbox:item().
move(Move, Now, Job) ->
    Name = case is_atom(Move) of true -> Move; false -> element(1, Move) end,
    Changed = check(Name, Job, change(Move, Now, clear_doubt(Move, clear_crashes(Move, Job)))),
    case lists:member(Name, [queue, count, withdraw, postpone]) orelse state(Changed) =:= queued of
        true -> Changed;
        false -> maps:without([queued_at, rule], Changed)
    end.

%% @doc Checks a change that the outbox makes to all kinds of items, and returns the new item.
-spec check(Move :: atom(), Before :: quorate_outbox:item(), Item) -> Item
          when Item :: quorate_outbox:item().
check(Name, #{call := _} = Before, Job) ->
    Move = {Name, state(Before), state(Job)},
    lists:member(Move, ?MOVES) orelse error({invalid_move, Move}),
    Job;
check(_, _, Other) ->
    Other.

-spec runs(quorate_outbox:item()) -> non_neg_integer().
runs(Job) -> maps:get(runs, Job, 1).

%% @doc Returns whether a job has saved a step or a wait with one of these names, or has reached
%% such a wait.
-spec has_any(Names :: [binary()], quorate_outbox:item()) -> boolean().
has_any(_, #{result := _}) ->
    false;
has_any(Names, Job) ->
    lists:any(fun(Saved) -> maps:with(Names, Saved) =/= #{} end,
              maps:values(maps:with([steps, step_errors, waits], leave_wait(Job)))).

%% Internals

%% Progress, any other end of a run, and an operator's action end a series of crashes.
clear_crashes({fail, interrupted}, Job) -> Job;
clear_crashes({postpone, _}, Job) -> Job;
clear_crashes(Move, #{crashes := _} = Job) ->
    case lists:member(Move, [crash, queue, count, withdraw, cut]) of
        true -> Job;
        false -> maps:remove(crashes, Job)
    end;
clear_crashes(_, Job) -> Job.

%% See quorate_server_doubt. A run that makes progress is past the point of an interruption.
clear_doubt({save_step, Name, _}, #{open := Names} = Job) ->
    case lists:delete(Name, Names) of
        [] -> maps:without([open, interrupted], Job);
        Others -> maps:remove(interrupted, Job#{open := Others})
    end;
clear_doubt({save_step, _, _}, Job) -> maps:remove(interrupted, Job);
clear_doubt({await, _}, Job) -> maps:remove(interrupted, Job);
clear_doubt({succeed, _}, Job) -> maps:remove(interrupted, Job);
clear_doubt(_, Job) -> Job.

change(crash, _, Job) ->
    Job#{crashes => maps:get(crashes, Job, 0) + 1};
change(queue, Now, Job) ->
    Job#{at := queued, queued_at => maps:get(queued_at, Job, Now)};
change(count, _, #{attempts := Attempts} = Job) ->
    Job#{at := running, attempts := Attempts + 1, runs => runs(Job) + 1};
%% Progress makes this attempt the first one again.
change({save_step, Name, {Kind, Bytes, HasEvents}}, _, Before) ->
    Job = put_step(case Kind of value -> steps; error -> step_errors end, Name, Bytes,
                   put_last(Name, Before#{attempts := 1, failures := 0})),
    case HasEvents of
        true -> put_step(step_events, Name, true, Job);
        false -> Job
    end;
%% Reaching a wait is progress too, and so is passing it.
change({await, #{name := Name} = Wait}, _, Before) ->
    Job = without([Name], waits, Before),
    maps:without([reason, error], Job#{at := awaiting, wait => Wait, attempts := 0, failures := 0});
change({end_wait, Result}, Now, #{wait := #{name := Name} = Wait} = Before) ->
    Passed = maps:remove(wait, without([Name], waits, Before#{passed => Wait})),
    case put_step(steps, Name, Result, put_last(Name, Passed)) of
        #{at := awaiting} = Job -> quorate_outbox:postpone(Now, 0, Job#{woke_at => Now});
        #{at := running} = Job -> Job#{attempts := 1, failures := 0};
        #{at := held} = Job -> Job
    end;
change(withdraw, Now, Job) ->
    uncount(Job#{at := Now, runs => runs(Job) - 1});
change(cut, Now, Job) ->
    uncount(Job#{at := Now, is_cut => true});
%% The time may come from an external service, such as a Retry-After header. So at most a tenth is
%% taken off at random, not the usual half.
change({snooze, Ms}, Now, Job) ->
    quorate_outbox:postpone(Now, Ms - Ms div 5 + quorate_outbox:shortened(Ms div 5), uncount(Job));
change({fail, Reason}, Now, Job) ->
    quorate_outbox:postpone(Now, pause(Job),
                            quorate_outbox:failed(Reason, Now, ?PAUSE_MAX_MS, Job));
change({give_up, Reason, Result}, Now, Job) ->
    finish(Result, Now, change({fail, Reason}, Now, Job));
change({keep, Reason}, Now, Job) ->
    (change({fail, Reason}, Now, Job))#{at := failed, failed_at => Now};
change(retry, Now, Job) ->
    quorate_outbox:postpone(Now, 0, maps:without([failed_at, error, reason, raised],
                                                 Job#{since := Now, attempts := 0, failures := 0}));
%% A result keeps its `failures', which get it a write of its own.
change({correct, _}, Now, #{result := _} = Job) ->
    quorate_outbox:postpone(Now, 0, Job#{since := Now});
change({correct, Correction}, Now, Before) ->
    Job = maps:fold(fun correct/3, Before, Correction),
    case {Before, Job} of
        {_, #{wait := _}} -> Job;
        {#{at := queued, limit := Same}, #{limit := Same}} -> Job#{attempts := 0, failures := 0};
        _ -> change(retry, Now, maps:remove(obstacle, Job))
    end;
change({abandon, Result}, Now, Job) ->
    change({succeed, Result}, Now, Job);
change({succeed, Result}, Now, Job) ->
    finish(Result, Now, Job#{failures := 0});
change({postpone, Ms}, Now, Job) ->
    quorate_outbox:postpone(Now, quorate_outbox:shortened(Ms), Job).

correct(job_options, Changes, Job) ->
    maps:fold(fun(Field, none, Changed) -> maps:remove(Field, Changed);
                 (Field, Value, Changed) -> Changed#{Field => Value}
              end, Job, Changes);
%% Kept signals stay. An empty list only says that its wait has taken one.
correct(forget, Names, Job) ->
    Taken = [Name || {Name, []} <- maps:to_list(maps:with(Names, maps:get(signals, Job, #{})))],
    renumber(lists:foldl(fun(Field, Before) -> without(Names, Field, Before) end,
                         without(Taken, signals, leave_wait(Job)),
                         [steps, step_errors, step_events, order, waits])).

%% The job has to run for its forgotten steps. When it is back at this wait, the deadline is still
%% the same.
leave_wait(#{wait := #{name := Name} = Wait} = Job) ->
    put_step(waits, Name, Wait, maps:remove(wait, Job));
leave_wait(Job) ->
    Job.

without(Names, Field, Job) when is_map_key(Field, Job) ->
    Job#{Field := maps:without(Names, map_get(Field, Job))};
without(_, _, Job) ->
    Job.

%% The default pauses are never shortened, because their sum is the outage that a job outlasts.
pause(#{backoff := {First, Max}, failures := Failures}) ->
    quorate_outbox:pause(Failures, First, Max);
pause(#{failures := Failures}) ->
    quorate_outbox:lengthened(quorate_outbox:whole_pause(Failures, ?PAUSE_MAX_MS)).

uncount(#{attempts := Attempts} = Job) -> Job#{attempts := Attempts - 1}.

put_step(Field, Name, Value, Job) -> Job#{Field => (maps:get(Field, Job, #{}))#{Name => Value}}.

put_last(Name, Job) -> put_step(order, Name, map_size(maps:get(order, Job, #{})) + 1, Job).

%% Closes the gaps of forgotten steps, so that put_last/2 needs only the count.
renumber(#{order := Order} = Job) ->
    Sorted = lists:enumerate(lists:keysort(2, maps:to_list(Order))),
    Job#{order := maps:from_list([{Name, Position} || {Position, {Name, _}} <- Sorted])};
renumber(Job) ->
    Job.

%% The steps stay for quorate_server:ended_steps/0.
finish(Result, Now, Job) ->
    maps:without([step_errors, step_events, order, error, failed_at, raised, signals, wait, waits],
                 Job#{at := Now, result => Result}).
