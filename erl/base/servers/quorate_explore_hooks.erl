%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The places at which the processes of an explored test wait for their turn, or report what
%% they do (quorate_explore_schedule). Everywhere else these functions do nothing.
%%
%% A process finds the scheduler by the scope of its test, with which each id begins. Servers and
%% their tasks also keep it in their dictionaries. Once the scheduler has exited, nothing waits.
-module(quorate_explore_hooks).

-export([is_explored/0, is_explored/1, join/2, pass/2, take_turn/1, note/1, note/2]).
-export([request/4, again/2, callback/5, saved/0, idle/1, task/4, end_run/1, step/3, timeout/1]).
-export([delivery/2, sleep/2, pause/1, resume/1, paused/0, filter_log/2]).

-export_type([verdict/0]).

-type verdict() :: go | fail | repeat | stall.
-type address() :: #{id := binary(), module := module(), key := binary(), _ => _}.

%% Keys of the process dictionary. The first is also in quorate_server.hrl.
-define(SCHEDULER, '$quorate_explore').
-define(HAS_RUN, '$quorate_explore_callback').
-define(REPORTED, '$quorate_explore_reported').

%% @doc For a server or its task.
-spec is_explored() -> boolean().
is_explored() -> get(?SCHEDULER) =/= undefined.

-spec is_explored(IdOrScope :: binary()) -> boolean().
is_explored(Id) -> scheduler(Id) =/= undefined.

%% @doc Has the scheduler watch the calling process, and the processes that it starts.
-spec join(IdOrScope :: binary(), Role :: term()) -> ok.
join(Id, Role) ->
    case scheduler(Id) of
        undefined ->
            ok;
        Scheduler ->
            _ = put(?SCHEDULER, Scheduler),
            go = ask(Scheduler, {join, Role}),
            ok
    end.

%% @doc A gate: waits until it is this event's turn.
-spec pass(IdOrScope :: binary(), Event :: term()) -> ok.
pass(Id, Event) ->
    go = ask(scheduler(Id), Event),
    ok.

%% @doc For a process that may have been released together with others: waits until it is the only
%% one to run. Unlike at a gate, no fault can happen here.
-spec take_turn(IdOrScope :: binary()) -> ok.
take_turn(Id) -> pass(Id, turn).

%% @doc Reports an event of a server or its task.
-spec note(Event :: term()) -> ok.
note(Event) -> tell(get(?SCHEDULER), Event).

-spec note(IdOrScope :: binary(), Event :: term()) -> ok.
note(Id, Event) -> tell(scheduler(Id), Event).

%% @doc Makes a request to a server. `Run' learns whether the test is explored. Then the scheduler
%% keeps the request's timeout, since the time in which others have their turns must not count.
%% `Run' also gets the `Meta' to send, in which a fault may tell the server to stall.
-spec request(address(), Body :: term(), Meta :: map(), Run :: fun((boolean(), map()) -> Result)) ->
          Result.
request(#{id := Id} = Address, Body, Meta, Run) ->
    case scheduler(Id) of
        undefined ->
            Run(false, Meta);
        Scheduler ->
            Options = maps:with([id, idempotent, await, timeout], Meta),
            Result = case ask(Scheduler, {request, Address, Body, Options}) of
                         go -> Run(true, Meta);
                         stall -> Run(true, Meta#{stall => self()})
                     end,
            ok = tell(Scheduler, {returned, Result}),
            go = ask(Scheduler, turn),
            Result
    end.

%% @doc Before a request is sent again after a pause. `fail': its time is over.
-spec again(address(), PauseMs :: non_neg_integer()) -> verdict().
again(#{id := Id} = Address, Pause) -> ask(scheduler(Id), {again, Address, Pause}).

%% @doc Runs a callback of an explored server, which may then crash before it has saved the result.
-spec callback(module(), atom(), [term()], State :: term(), Meta :: map()) -> term().
callback(Module, Callback, Args, State, Meta) ->
    go = case Meta of
             %% The result of a task comes with the `Meta' of the request that started the task.
             #{stall := Caller} when Callback =/= handle_async ->
                 ask(get(?SCHEDULER), {stalled, Caller, hd(Args)});
             #{} ->
                 go
         end,
    ok = note({callback, Callback, Args}),
    Returned = apply(Module, Callback, Args ++ [State]),
    RepliesLater = Callback =:= handle_call andalso is_tuple(Returned)
        andalso lists:prefix([noreply], tuple_to_list(Returned)),
    go = ask(get(?SCHEDULER), {ran, Callback, RepliesLater}),
    _ = put(?HAS_RUN, true),
    Returned.

%% @doc After a write, and before its replies and effects. Only the write for a callback is a gate,
%% since the number of other writes depends on timing.
-spec saved() -> ok.
saved() ->
    case get(?HAS_RUN) of
        undefined -> ok;
        true -> _ = erase(?HAS_RUN), go = ask(get(?SCHEDULER), saved), ok
    end.

%% @doc Reports the timers and the outbox of an explored server that has handled all its messages.
-spec idle(Summary :: term()) -> ok.
idle(Summary) ->
    _ = erase(?HAS_RUN),
    case put(?REPORTED, Summary) of
        Summary -> ok;
        _ -> note({idle, Summary})
    end.

%% @doc Runs a task, an attempt of a job or a projection, in its process.
-spec task(Scope :: binary(), async | job | project, About :: map(), fun(() -> Result)) ->
          Result | {exit, interrupted}.
task(Scope, What, About, Run) ->
    case scheduler(Scope) of
        undefined ->
            Run();
        Scheduler ->
            _ = put(?SCHEDULER, Scheduler),
            case ask(Scheduler, {start, What, maps:get(task, About, none)}) of
                go -> finish(Scheduler, What, Run);
                fail -> {exit, interrupted}
            end
    end.

%% @doc For a job whose run ends without returning, because it waits.
-spec end_run(Result) -> Result | {exit, interrupted}.
end_run(Result) -> finish(get(?SCHEDULER), job, fun() -> Result end).

%% @doc Runs the function of a step.
-spec step(ServerId :: binary(), Name :: term(), fun(() -> Result)) -> Result.
step(Id, Name, Run) ->
    case scheduler(Id) of
        undefined ->
            Run(); % takes none of the eight frames of a stack trace
        Scheduler ->
            go = ask(Scheduler, {step, Name}),
            Result = Run(),
            go = ask(Scheduler, {save_step, Name}),
            Result
    end.

%% @doc Returns the timeout that a job has to watch itself. That of an explored job follows the
%% scheduler's clock.
-spec timeout(timeout()) -> timeout().
timeout(Ms) ->
    case is_explored() andalso Ms =/= infinity of
        true -> ok = note({timeout, Ms}), infinity;
        false -> Ms
    end.

%% @doc Runs a delivery. An explored delivery has one message.
-spec delivery(#{to := address(), messages := [tuple(), ...], _ => _}, fun(() -> Result)) -> Result.
delivery(#{to := #{id := Id} = To, messages := [{Number, Message} | _]}, Run) ->
    Scheduler = scheduler(Id),
    go = ask(Scheduler, {deliver, To, Number, Message}),
    Result = Run(),
    go = ask(Scheduler, {receipt, To}),
    Result.

%% @doc Gives a server time to react. In an explored test that is over once all have settled.
-spec sleep(ServerId :: binary(), Ms :: pos_integer()) -> ok.
sleep(Id, Ms) ->
    case is_explored(Id) of
        true -> pass(Id, settled);
        false -> timer:sleep(Ms)
    end.

%% @doc In the scheduler: has a relay call {@link paused/0}.
-spec pause(Relay :: pid()) -> ok.
pause(Relay) ->
    Relay ! {?MODULE, pause},
    ok.

-spec resume(Relay :: pid()) -> ok.
resume(Relay) ->
    Relay ! {?MODULE, resume},
    ok.

%% @doc In a relay: waits for {@link resume/1}. Then removes all notices from the mailbox, and
%% returns the newest.
-spec paused() -> Notice :: tuple() | none.
paused() ->
    Ref = monitor(process, get(?SCHEDULER)),
    receive
        {?MODULE, resume} -> true = demonitor(Ref, [flush]);
        {'DOWN', Ref, process, _, _} -> true
    end,
    newest_notice(none).

%% @doc A filter for Logger. Faults cause Quorate's warnings by the thousand, so only a replay,
%% whose scope ends differently, shows them.
-spec filter_log(logger:log_event(), term()) -> stop | ignore.
filter_log(#{msg := {"quorate: " ++ _, _}}, _) ->
    Id = case quorate_node_table:context(group_leader()) of
             {ok, Own, _} -> Own;
             error -> quorate_server_table:scope()
         end,
    case is_explored(Id) andalso binary:match(Id, <<"+explore:">>) =/= nomatch of
        true -> stop;
        false -> ignore
    end;
filter_log(_, _) ->
    ignore.

%% Internals

scheduler(<<"manual-", _/binary>> = Id) ->
    [Prefix | _] = binary:split(Id, <<":">>),
    quorate_server_table:scheduler(<<Prefix/binary, ":">>);
scheduler(_) ->
    undefined.

finish(Scheduler, What, Run) ->
    Result = Run(),
    case ask(Scheduler, {finish, What, Result}) of
        go -> Result;
        fail -> {exit, interrupted};
        repeat -> finish(Scheduler, What, Run)
    end.

newest_notice(Last) -> receive {notice, _, _} = Next -> newest_notice(Next) after 0 -> Last end.

ask(undefined, _) ->
    go;
ask(Scheduler, Event) ->
    Ref = monitor(process, Scheduler),
    Scheduler ! {?MODULE, self(), Ref, Event},
    receive
        {Ref, Verdict} -> true = demonitor(Ref, [flush]), Verdict;
        {'DOWN', Ref, process, _, _} -> go
    end.

tell(undefined, _) ->
    ok;
tell(Scheduler, Event) ->
    Scheduler ! {?MODULE, self(), note, Event},
    ok.
