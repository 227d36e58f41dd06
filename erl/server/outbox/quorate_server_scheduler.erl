%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Drives the outbox of a server: starts the jobs, deliveries and projections that are due,
%% saves their outcomes, and sets an alarm for the next time. A part of the server's process.
%%
%% It runs only between two batches. So it sees only work that is durable, and starts nothing that a
%% rollback could undo.
%%
%% The process calls step/2 until it returns `idle'. A step finds the outbox in one of these states:
%%
%% ```
%%   paused     a write was refused a moment ago: nothing happens
%%   unchanged  since the last step, and the alarm has not rung: nothing happens
%%   unsaved    it has changes whose write is due: save/1
%%   ready      deliveries start, permits are requested, and then the first of these happens that
%%              is due: the projection starts, attempts of jobs are counted, or results go to their
%%              callbacks. If none is due, the alarm is set
%% '''
%%
%% The key of an item is `{job, Name}', `{send, Receiver, Stream}' or `project'. An item with `to'
%% is a queue of messages. An item with `result' is a finished job or a refused message, which waits
%% for its callback. The attempt `senders' asks the senders of received messages whether their
%% positions can be forgotten (quorate_server_receiver).
-module(quorate_server_scheduler).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").
-include("quorate_server_outbox.hrl").

-export([step/2, done/3, event/2, join_batch/1, stop/1]).

%% The removal of a finished item waits this long for a write that happens anyway.
-define(SAVE_MS, 5000).
%% After a refused write.
-define(PAUSE_MS, 5000).
%% A server that is to stop may stay after all, so it looks this often whether its jobs may begin.
-define(STOPPING_MS, 500).
-define(DELIVERIES_MAX, 64).
-define(RESULTS_MAX, 64).
-define(LOAD_PAUSE_MAX_MS, 60000).
%% The wall clock may be set, so a long wait is interrupted to read it again. That makes the process
%% look busy, so it happens only after twice `sleep_after' and this time, when an idle server
%% has long been asleep.
-define(LOOK_MS, 60000).

%% @doc `idle': nothing has changed since the last step, or the outbox pauses after a refused write.
%% Otherwise a batch may be open. `Run' runs a callback of the server.
-spec step(quorate_server_actions:run(), #server{}) -> #server{} | idle.
step(Run, #server{attempts = Attempts, data = #data{store = Store}} = Server) ->
    case quorate_server_value:outbox(Store) of
        none ->
            idle;
        Outbox ->
            case state(quorate_deadline:now_ms(), Outbox, Server) of
                paused -> idle;
                unchanged -> idle;
                changed ->
                    look(Run, Server#server{attempts = Attempts#attempts{paused_until = none}})
            end
    end.

%% @doc Takes the result of a projection, a delivery or a check of senders. Jobs end as tasks.
-spec done(pid(), {ok | exit, term()}, #server{}) -> #server{}.
done(Pid, Result, Before) ->
    {Key, About, Server} = quorate_server_outbox:take_attempt(Pid, Before),
    case Result of
        {exit, timeout} -> exit(Pid, kill);
        _ -> true
    end,
    case Key of
        project -> quorate_server_projection:done(About, Result, Server);
        senders -> quorate_server_receiver:checked(About, Result, Server);
        _ -> quorate_server_sender:done(Key, About, Result, Server)
    end.

%% @doc Handles a message with the tag of the outbox. The alarm only ends the wait.
-spec event(term(), #server{}) -> #server{}.
event({confirm, Sender, Epoch, Last}, Server) ->
    quorate_server_receiver:confirmed(Sender, Epoch, Last, Server);
event({permit, Ticket, Event}, Server) ->
    quorate_server_permits:event(Ticket, Event, Server);
event({turn, Key, Holder}, Server) ->
    quorate_server_suspects:granted(Key, Holder, Server);
event({step, Task, From, Request}, Server) ->
    quorate_server_steps:handle(Task, From, Request, Server);
event({timeout, Task}, Server) ->
    quorate_server_jobs:time_out(Task, Server);
event({interrupt, Task}, Server) ->
    quorate_server_jobs:interrupt(Task, Server);
%% In an explored test a pause ends by the test's clock.
event(end_pause, #server{attempts = Attempts} = Server) ->
    Server#server{attempts = Attempts#attempts{paused_until = none, seen = none}};
event(_, Server) ->
    Server.

%% @doc Begins a batch if something is unsaved, and has the next step look at the clock.
-spec join_batch(#server{}) -> #server{}.
join_batch(#server{attempts = Attempts} = Before) ->
    Server = Before#server{attempts = Attempts#attempts{seen = none}},
    case is_unsaved(Server) of
        true -> quorate_server_batch:open(Server);
        false -> Server
    end.

%% @doc Ends all attempts, and saves the outbox with the time at which the server has to wake.
-spec stop(#server{}) -> #server{}.
stop(#server{batch = Batch} = Server) ->
    case Batch =:= none andalso quorate_server_outbox:get(Server) =:= none
        andalso not quorate_server_jobs:is_working(Server) of
        true -> Server;
        false -> stop_work(Server)
    end.

stop_work(#server{attempts = #attempts{running = Running}} = Before) ->
    lists:foreach(fun quorate_server_interrupt:await_projection/1,
                  [Pid || {Pid, {project, _}} <- maps:to_list(Running)]),
    Take = fun(Pid, S) ->
        receive {quorate_server_callback, Pid, Result} -> done(Pid, Result, S) after 0 -> S end
    end,
    Ended = quorate_server_outbox:kill_attempts(all, lists:foldl(Take, Before, maps:keys(Running))),
    Stopped = quorate_server_jobs:stop(quorate_server_steps:save_waiting(Ended)),
    Server = join_batch(quorate_server_permits:stop(Stopped)),
    try quorate_server_actions:commit(Server) of
        {_, Saved} -> quorate_server_sender:confirm(Saved)
    catch
        exit:{not_saved, _} -> Server % no caller waits for this write, and the sandbox won't sleep
    end.

%% Internals: saving

%% Goes by the time of the alarm, since a `receive' in a callback may have taken its message.
state(Now, _, #server{attempts = #attempts{paused_until = At}}) when is_integer(At), Now < At ->
    paused;
state(Now, _, #server{attempts = #attempts{alarm = #alarm{rings_at = At}}}) when Now >= At ->
    changed;
state(_, Outbox, #server{attempts = #attempts{seen = Seen}} = Server) ->
    case seen(Outbox, Server) of
        Seen -> unchanged;
        _ -> changed
    end.

%% All that a step depends on. A step that finds it equal to the field `seen' has nothing to do, so
%% `seen = none' forces the next step. The tasks are part of it, since a refused write may bring
%% back a job whose task has ended.
seen(Outbox, #server{options = Options, data = #data{store = Store}} = Server) ->
    {quorate_server_value:outline(Outbox, Store),
     quorate_server_value:outline(quorate_server_value:saved_outbox(Store), Store),
     Options, quorate_server_tasks:count(Server)}.

is_unsaved(#server{data = #data{store = Store}}) -> quorate_server_value:has_unsaved_outbox(Store).

%% Decides whether a changed outbox is unsaved or ready. A server without a state saves at once,
%% since its removal waits for that.
%% `save_at' is the deadline for unsaved changes. review/2 fails attempts that a crash has
%% interrupted, and mark_if_missed/1 marks a state that was saved without its projection.
%%
%% One reading of the wall clock decides both what is due and what gets an alarm. With two readings,
%% a time between them would be neither.
look(Run, Before) ->
    UnixMs = quorate_server_table:now(),
    #server{attempts = Attempts, data = #data{store = Store, must_write = MustWrite}} = Server =
        quorate_server_projection:mark_if_missed(quorate_server_jobs:review(UnixMs, Before)),
    Now = quorate_deadline:now_ms(),
    SaveAt = case {is_unsaved(Server), Attempts#attempts.save_at} of
                 {false, _} -> none;
                 {true, none} -> Now + ?SAVE_MS;
                 {true, now} -> Now;
                 {true, At} -> At
             end,
    case MustWrite orelse
        SaveAt =/= none andalso (SaveAt =< Now orelse quorate_server_value:is_empty(Store)) of
        true ->
            element(2, save(Server));
        false ->
            start_due(UnixMs, Run, Server#server{attempts = Attempts#attempts{save_at = SaveAt}})
    end.

%% After a refusal the outbox returns to its saved form. Its unsaved changes may be the cause, and
%% would then fail the writes of callers too.
save(Before) ->
    case quorate_server_actions:commit(quorate_server_batch:open(Before)) of
        {ok, #server{attempts = Attempts} = Server} ->
            {ok, Server#server{attempts = Attempts#attempts{save_at = none, seen = none}}};
        {{error, Reason}, Refused} ->
            #server{id = Id, attempts = Attempts, data = #data{store = Store}} = Server =
                quorate_server_permits:release_unused(
                  quorate_server_outbox:kill_attempts(all, Refused)),
            ok = quorate_server_health:outbox_refused(Reason, Id),
            ok = quorate_explore_hooks:note({rate, ?PAUSE_MS, {?OUTBOX, end_pause}}),
            Until = quorate_deadline:in(?PAUSE_MS),
            Paused = Attempts#attempts{save_at = now, seen = none, paused_until = Until},
            Waiting = Server#server{attempts = arm(Until, disarm(Paused))},
            Saved = quorate_server_value:open_outbox(Store),
            {error, quorate_server_batch:note_store(Saved, Waiting)}
    end.

%% Internals: starting

start_due(Now, Run, #server{attempts = #attempts{running = Running}} = Before) ->
    Busy = maps:from_list(maps:values(Running)),
    #{} = Outbox = quorate_server_outbox:get(Before),
    Queues = quorate_outbox_index:take(delivery, Now, {?DELIVERIES_MAX - map_size(Running), Busy},
                                       quorate_outbox:index(Outbox)),
    Due = [Pair || {Key, _} = Pair <- quorate_outbox:due(due, Now, Outbox),
                   not is_map_key(Key, Busy)],
    Sending = lists:foldl(fun quorate_server_sender:start/2, quorate_server_sender:confirm(Before),
                          quorate_outbox:pairs(Queues, Outbox)),
    Checking = case is_map_key(senders, Busy) of
                   true -> Sending;
                   false -> quorate_server_receiver:check(Now, Sending)
               end,
    MustWait = quorate_server_jobs:must_wait(Due, Checking),
    {Ready, Limited} = case MustWait of
                           true -> quorate_server_permits:admit_no_job(Now, Due, Checking);
                           false -> quorate_server_permits:admit(Now, Due, Checking)
                       end,
    {Others, Server} = quorate_server_suspects:admit(Ready, Limited),
    case {Others, quorate_server_value:is_empty((Server#server.data)#data.store)} of
        {[], _} when MustWait -> look_again(correct_or_wait(Now, Outbox, Server));
        {[], _} -> correct_or_wait(Now, Outbox, Server);
        %% A deletion is projected without a load, whose resume/2 could bring the server back.
        {[{project, Mark}], true} -> quorate_server_projection:start(Mark, Server);
        _ -> loaded(Others, Run, quorate_server_loader:load(#{}, Server))
    end.

%% The user's code runs only with a loaded state, which proves that it may run on this node.
loaded(Due, Run, {ok, #server{batch = none, effects = []} = Server}) ->
    {Results, Rest} = lists:partition(fun({_, Item}) -> is_map_key(result, Item) end, Due),
    case {lists:keyfind(project, 1, Rest), Rest} of
        {{project, Mark}, _} -> quorate_server_projection:start(Mark, Server);
        {false, []} -> handle_results(Results, Run, Server);
        {false, Jobs} ->
            element(2, save(lists:foldl(fun quorate_server_jobs:count_attempt/2, Server, Jobs)))
    end;
%% The load has run resume/2, whose changes have to be durable first.
loaded(_, _, {ok, Resumed}) ->
    element(2, save(Resumed));
loaded(Due, _, {{_, Reason}, Server}) ->
    lists:foldl(fun({Key, _}, S) -> quorate_server_outbox:fail(Key, Reason, ?LOAD_PAUSE_MAX_MS, S)
                end, Server, Due).

%% Each result is counted as failed in advance, in case its callback crashes the process or its
%% write is refused; a success removes the item. A result that has failed before gets writes of its
%% own, so that it can't fail others.
handle_results([Earliest | _] = Results, Run, Before) ->
    Handle = fun(Pair, S) -> quorate_server_results:handle(Pair, Run, S) end,
    case Earliest of
        {_, #{failures := 0}} ->
            %% The cost of a write grows with the outbox, and so does the share that it handles.
            New = lists:sublist([Pair || {_, #{failures := 0}} = Pair <- Results],
                                max(?RESULTS_MAX, length(Results) div 4)),
            Expecting = lists:foldl(fun quorate_server_results:expect_failure/2, Before, New),
            case save_if(lists:any(fun must_be_saved/1, New), Expecting) of
                {ok, Server} -> lists:foldl(Handle, Server, New);
                {error, Server} -> Server
            end;
        _ ->
            case save(quorate_server_results:expect_failure(Earliest, Before)) of
                {ok, Server} -> element(2, quorate_server_actions:commit(Handle(Earliest, Server)));
                {error, Server} -> Server
            end
    end.

%% A result usually shares its write with the effect of its callback, so a callback that hangs or
%% kills the process costs an attempt. That must not happen twice, or to a job's only attempt.
must_be_saved({{job, _}, #{attempts := Attempts, max := Max}}) -> Attempts > 1 orelse Max =:= 1;
must_be_saved(_) -> false.

save_if(true, Server) -> save(Server);
save_if(false, #server{options = #{timeline := true}} = Server) -> {ok, add_to_timeline(Server)};
save_if(false, Server) -> {ok, Server}.

%% Without a version that has its result, a success would look like a cancellation.
add_to_timeline(#server{data = #data{store = Before, requests = Requests}} = Server) ->
    case quorate_server_value:stage(Requests, Before) of
        {ok, Store} -> quorate_server_batch:note_store(Store, Server);
        error -> save_for_timeline(Server)
    end.

%% If the results don't fit beside the state, their callbacks run anyway, and the timeline shows a
%% gap.
save_for_timeline(Before) ->
    case quorate_server_actions:commit(quorate_server_batch:open_optional(Before)) of
        {ok, Server} -> Server;
        {{error, skipped}, Server} ->
            quorate_server_outbox:note(fun quorate_outbox:count_gap/1, Server)
    end.

%% Internals: waiting

%% If the clock was set back, items would wait too long, and get earlier times first. That needs a
%% new reading, because this step may have given items times that count from after `Now'.
correct_or_wait(Now, Outbox, Server) ->
    case quorate_outbox:corrected(quorate_server_table:now(), Outbox) of
        same -> wait(Now, Outbox, Server);
        Corrected ->
            quorate_server_outbox:save_now(quorate_server_outbox:note(fun(_) -> Corrected end,
                                                                      Server))
    end.

wait(Now, Outbox, #server{attempts = Attempts, options = Options} = Before) ->
    ok = quorate_server_health:outbox(Now, Outbox, Before),
    {HungAt, Server} = quorate_server_jobs:report_hung(Before),
    Look = case Options of
               #{sleep_after := infinity} -> ?LOOK_MS;
               #{sleep_after := Ms} -> 2 * Ms + ?LOOK_MS
           end,
    DueAt = case quorate_outbox:next(Now, Outbox) of
                infinity -> none;
                At -> quorate_deadline:in(real_ms(At - Now, Look))
            end,
    Next = [DueAt, Attempts#attempts.save_at, HungAt],
    Armed = case lists:filter(fun erlang:is_integer/1, Next) of
                [] -> disarm(Attempts);
                Times -> arm(lists:min(Times), Attempts)
            end,
    Server#server{attempts = Armed#attempts{seen = seen(Outbox, Server)}}.

%% In an explored test the scheduler says when work is due. An alarm would ring in slow runs only.
real_ms(Ms, Look) ->
    case ?IS_EXPLORED of
        true -> Look;
        false -> min(Ms, Look)
    end.

look_again(#server{attempts = #attempts{alarm = Alarm} = Attempts} = Server) ->
    At = quorate_deadline:in(?STOPPING_MS),
    case Alarm of
        #alarm{rings_at = Earlier} when Earlier < At -> Server;
        _ -> Server#server{attempts = arm(At, Attempts)}
    end.

arm(At, #attempts{alarm = #alarm{rings_at = At}} = Attempts) ->
    Attempts;
arm(At, Attempts) ->
    Timer = erlang:send_after(At, self(), {?OUTBOX, alarm}, [{abs, true}]),
    (disarm(Attempts))#attempts{alarm = #alarm{timer = Timer, rings_at = At}}.

disarm(#attempts{alarm = none} = Attempts) ->
    Attempts;
disarm(#attempts{alarm = #alarm{timer = Timer}} = Attempts) ->
    _ = erlang:cancel_timer(Timer, [{async, true}, {info, false}]),
    Attempts#attempts{alarm = none}.
