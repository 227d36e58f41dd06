%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process of a server: the loop that receives its calls, casts, timers and results of
%% tasks, and runs the callbacks for them. Several other modules run as parts of this process. Each
%% handles one subject, and they share its record (quorate_server_process.hrl).
%%
%% Once a callback has changed the state, replies have to wait. The process handles the messages
%% that are already waiting, up to a limit, and then commits the batch: one write, the replies,
%% the effects. If the write is refused, the batch is rolled back. If its outcome is unknown, the
%% process exits without a reply, and is restarted from the store.
%%
%% The state is loaded by the first message that needs it (quorate_server_loader). So a failing
%% `init/1' fails calls, and never the start of the sandbox.
%%
%% It is not a gen_server, because its exit reasons tell callers that their requests didn't run.
-module(quorate_server_process).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([start_link/2]).
-export([init/4, loop/1]).
-export([system_continue/3, system_terminate/4, system_get_state/1, system_replace_state/2,
         system_code_change/4]).

-import(quorate_server_actions, [carry_out/3, commit/1]).
-import(quorate_server_batch,
        [put_state/2, remember/3, answer/3,
         send/2, wait/4, answer_later/3, revoke_replies/1, abandon_waiting/2, has_state/1]).
-import(quorate_server_effects, [settle/1]).
-import(quorate_server_loader, [load/2]).
-import(quorate_server_timers, [arm/1, touch/1]).

%% Inlined, because every call runs them.
-compile({inline, [is_full/1, unless_late/4, call/4, run/4, hibernate_after/2, next_for_batch/1,
                   idle/1, busy/2]}).

-define(BATCH_MS, 10).
-define(TIMERS_MAX, 64).
-define(TIMERS_MS, 100).
-define(HIBERNATE_MS, 5000).
%% The first call grows the heap to this size anyway, with a garbage collection for each step.
-define(HEAP_WORDS, 987).
%% gen_server:call/3 doesn't say how long it waits.
-define(PLAIN_CALL_MS, 3600000).

-spec start_link(quorate_server_options:arguments(), quorate:context()) -> {ok, pid()}.
start_link(Arguments, Context) ->
    proc_lib:start_link(?MODULE, init, [self(), Arguments, Context, quorate_origin:context()],
                        infinity, [{min_heap_size, ?HEAP_WORDS}]).

-spec init(pid(), quorate_server_options:arguments(), quorate:context(),
           Creator :: quorate_server_callback:context()) -> no_return().
init(Parent, #{module := Module, key := Key, scope := Scope} = Arguments, Context, Creator) ->
    #{id := Id, epoch := Epoch} = Context,
    _ = process_flag(trap_exit, true),
    ok = quorate_server_callback:become(Id, Module, Key, Scope),
    ok = quorate_server_nested:become_server(Id),
    ok = quorate_server_table:adopt_scope(Scope),
    ok = quorate_explore_hooks:join(Scope, {server, Arguments#{id => Id}, Parent}),
    Store = quorate_server_value:new(Context),
    %% The last write of a crashed process may still arrive. A newer write supersedes it.
    %% So after a restart `must_write' holds back all replies until that write.
    Start = quorate_server_table:add(Id, quorate_server_value:is_empty(Store)),
    Data = #data{store = Store, requests = quorate_server_value:requests(Store),
                 must_write = Start =:= restarted},
    {ok, Defaults} = quorate_server_options:check(#{}),
    ok = (quorate_host:watchers()):started(Id),
    ok = quorate_server_table:touch(Scope, Id),
    ok = proc_lib:init_ack({ok, self()}),
    Now = quorate_deadline:now_ms(),
    Server = #server{parent = Parent, id = Id, epoch = Epoch, arguments = Arguments,
                     written_by = maps:get(written_by, Context, 0),
                     timers_held = maps:get(timers_held, Context, 0),
                     module = Module, options = Defaults, data = Data,
                     attempts = quorate_server_outbox:new(), tasks = quorate_server_tasks:new(),
                     permits = quorate_server_permits:new(),
                     is_deleted = quorate_server_value:awaits_removal(Store),
                     started_at = Now, used_at = Now},
    case Context of
        #{is_suspect := true} ->
            loop(quorate_server_probation:start(Context, Creator, fun ring_and_save/1, Server));
        #{} ->
            Loaded = quorate_server_loader:start(Creator, Server),
            loop(quorate_server_timers:arm_at_start(is_map_key(follows_loss, Context), Loaded))
    end.

%% Without a batch, drives the outbox and then waits. With a batch, adds waiting messages to it.
-spec loop(#server{}) -> no_return().
loop(#server{batch = none, effects = []} = Committed) ->
    Before = quorate_server_tasks:review(Committed),
    case quorate_server_scheduler:step(fun callback/4, Before) of
        idle when Before#server.awaited =:= none ->
            idle(Before);
        idle ->
            case quorate_server_repeats:review(Before) of
                #server{batch = none} = Server -> idle(Server);
                Server -> loop(Server)
            end;
        #server{batch = none, effects = []} = Server ->
            loop(quorate_server_lifetime:remove_if_deleted(Server));
        Server -> loop(Server)
    end;
loop(#server{batch = #batch{count = Count} = Batch} = Server) ->
    case next_for_batch(Batch) of
        {ok, Message} ->
            loop(handle(Message, Server#server{batch = Batch#batch{count = Count + 1}}));
        none ->
            loop(settle(Server))
    end;
loop(Server) ->
    loop(settle(Server)).

-spec system_continue(pid(), [sys:dbg_opt()], #server{}) -> no_return().
system_continue(_, _, Server) -> loop(Server).

-spec system_terminate(term(), pid(), [sys:dbg_opt()], #server{}) -> no_return().
system_terminate(shutdown, _, _, Server) -> stop(?HANDED_OVER, Server);
system_terminate(Reason, _, _, Server) -> stop(Reason, Server).

-spec system_get_state(#server{}) -> {ok, term()}.
system_get_state(#server{data = #data{state = {loaded, State}}}) -> {ok, State};
system_get_state(#server{}) -> {ok, unloaded}.

-spec system_replace_state(fun((term()) -> term()), #server{}) -> {ok, term(), #server{}}.
system_replace_state(Replace, #server{data = #data{state = {loaded, State}}} = Server) ->
    New = Replace(State),
    {ok, New, put_state(New, Server)};
system_replace_state(Replace, Server) ->
    {ok, Replace(unloaded), Server}.

-spec system_code_change(#server{}, module(), term(), term()) -> {ok, #server{}}.
system_code_change(Server, _, _, _) -> {ok, Server}.

%% Internals: messages

-spec idle(#server{}) -> no_return().
idle(#server{is_stopping = true} = Server) ->
    await_message(quorate_server_lifetime:sleep_if_done(Server));
idle(Server) ->
    await_message(Server).

-spec await_message(#server{}) -> no_return().
await_message(#server{options = #{sleep_after := SleepAfter}} = Before) ->
    Server = quorate_server_lifetime:waits(Before),
    HasRung = quorate_server_timers:has_rung(Server),
    case ?IS_EXPLORED of
        true ->
            Store = (Server#server.data)#data.store,
            quorate_explore_hooks:idle(quorate_explore_servers:summary(Store));
        false -> ok
    end,
    receive
        Message -> ok = busy(Message, Server), loop(handle(Message, Server))
    after case HasRung of true -> 1; false -> hibernate_after(SleepAfter, Server) end ->
        case HasRung of
            true -> ok = busy(?ALARM, Server), loop(ring(Server));
            false -> proc_lib:hibernate(?MODULE, loop, [Server])
        end
    end.

%% The clock of a test looks again at a server that has taken any message but the clock's own.
busy(_, #server{arguments = #{scope := <<>>}}) ->
    quorate_server_use:busy();
busy({'$gen_call', _, {?REQUEST, Body, _}}, _) when Body =:= runs; element(1, Body) =:= clock ->
    quorate_server_use:busy();
busy(_, #server{id = Id, arguments = #{scope := Scope}}) ->
    ok = quorate_server_table:touch(Scope, Id),
    quorate_server_use:busy().

%% In an explored test, what shares a write must not depend on the time.
next_for_batch(#batch{count = Count, began = Began}) ->
    case Count < ?BATCH_MAX andalso quorate_deadline:now_ms() - Began < ?BATCH_MS
        andalso not ?IS_EXPLORED of
        true -> next_message();
        false -> none
    end.

%% Yields once before it gives up. Callers that have just got their replies may be about to call
%% again, and can then share this write.
next_message() ->
    receive Message -> {ok, Message}
    after 0 ->
        true = erlang:yield(),
        receive Message -> {ok, Message} after 0 -> none end
    end.

%% The worker counts any activity of the process as use, even hibernating. With a short
%% `sleep_after' that would noticeably delay the sleep.
hibernate_after(_, #server{tick = {work, _}}) -> infinity;
hibernate_after(SleepAfter, _) when SleepAfter > 10 * ?HIBERNATE_MS -> ?HIBERNATE_MS;
hibernate_after(_, _) -> infinity.

%% ?REQUEST tags what comes from quorate_server_client; other calls and casts are `plain' ones of
%% gen_server. ?LATER tags a gen_server:reply/2 to the `From' of a callback.
handle({'$gen_call', {Pid, _} = From, {?REQUEST, Body, #{subscriber := true} = Meta}}, Server) ->
    Caller = {From, {subscriber, Server#server.id, Server#server.epoch}},
    request(Body, Caller, Meta#{caller => Pid}, Server);
handle({'$gen_call', {Pid, _} = From, {?REQUEST, Body, Meta}}, Server) ->
    request(Body, {From, wrapped}, Meta#{caller => Pid}, Server);
handle({'$gen_call', {Pid, _} = From, Request}, Server) ->
    request({call, Request}, {From, plain}, #{caller => Pid, timeout => ?PLAIN_CALL_MS}, Server);
handle({'$gen_cast', {?REQUEST, Request, Meta}}, Server) ->
    touch(notify(handle_cast, [Request], Meta, Server));
handle({'$gen_cast', Request}, Server) ->
    touch(unless_full(handle_cast, Request, Server));
handle({{?LATER, CallRef}, Reply}, Server) ->
    answer_later(CallRef, Reply, Server);
handle({?OUTBOX, Event}, Server) ->
    quorate_server_scheduler:event(Event, Server);
handle({quorate_server_callback, Pid, Result}, Server) ->
    done(Pid, Result, Server);
handle({'EXIT', Parent, _}, #server{parent = Parent} = Server) ->
    stop(?HANDED_OVER, Server);
handle({'EXIT', Pid, Reason} = Message, Server) ->
    case quorate_server_outbox:is_attempt(Pid, Server)
        orelse quorate_server_tasks:find(Pid, Server) =/= none of
        true ->
            ok = quorate_server_tasks:died(Pid, Reason, Server),
            done(Pid, {exit, Reason}, Server);
        false when Reason =:= normal -> Server;
        false -> unless_full(handle_info, Message, Server)
    end;
handle({timeout, Tick, ?TICK}, #server{tick = {_, Tick}} = Server) ->
    quorate_server_lifetime:tick(fun quorate_server_effects:settle/1, Server);
handle({timeout, Alarm, ?ALARM}, #server{alarm = #alarm{timer = Alarm}} = Server) ->
    ring(Server);
handle({timeout, _Cancelled, Own}, Server) when Own =:= ?TICK; Own =:= ?ALARM ->
    Server;
handle({quorate_reclaimer, MayRemove}, Server) when is_boolean(MayRemove) ->
    quorate_server_lifetime:reclaim(MayRemove, Server);
%% The sandbox offers to let the server sleep. Whoever takes `Offer' first decides: the server by
%% accepting it, or the sandbox by withdrawing it.
handle({quorate_sandbox, end_if_idle, Offer}, #server{parent = Parent} = Server) ->
    case quorate_server_idle:is_idle(quorate_server_lifetime:is_working(Server), Server)
        andalso quorate_server_use:take(Offer) of
        true -> stop(?HANDED_OVER, Server);
        false -> Parent ! {in_use, Offer}, Server
    end;
handle({system, From, Request}, #server{parent = Parent} = Server) ->
    Loaded = case Request of
                 get_state -> element(2, load(#{}, Server));
                 {replace_state, _} -> element(2, load(#{}, Server));
                 _ -> Server
             end,
    Settled = settle(Loaded),
    case Request of
        suspend -> quorate_server_repeats:send_away(Settled);
        _ -> ok
    end,
    sys:handle_system_msg(Request, From, Parent, ?MODULE, [], Settled);
handle(Message, Server) ->
    unless_full(handle_info, Message, Server).

is_full(#server{options = #{max_queue := Max}}) ->
    {message_queue_len, Length} = process_info(self(), message_queue_len),
    Length >= Max.

unless_full(Callback, Message, #server{id = Id, dropped = Dropped} = Server) ->
    case is_full(Server) of
        false ->
            notify(Callback, [Message], #{}, Server);
        true ->
            %% Logs the first, the 2nd, the 4th, and so on.
            case Dropped band (Dropped + 1) of
                0 -> logger:warning("quorate: server ~ts has dropped ~b messages because its "
                                    "mailbox was full; send fewer, or raise max_queue",
                                    [quorate_log:text(Id), Dropped + 1]);
                _ -> ok
            end,
            ok = quorate_server_outcomes:handled(Callback, [Message], ignored, Server),
            Server#server{dropped = Dropped + 1}
    end.

request(delete, Caller, Meta, Before) ->
    case quorate_server_deletion:run(request, Meta, fun callback/4, Before) of
        {ok, Server} -> answer(Caller, {ok, ok}, Server);
        {Error, Server} -> quorate_server_batch:fail(Caller, Error, Meta, Server)
    end;
%% `view' is for a relay. `tasks', `runs' and `clock' are for tests (quorate_server_clock).
request(view, Caller, Meta, Before) ->
    {Loaded, Resumed} = load(Meta, Before),
    Server = settle(Resumed),
    answer(Caller, case Loaded of ok -> quorate_server_feed:view(Server); _ -> Loaded end, Server);
request(tasks, Caller, _, Before) ->
    Server = settle(Before),
    answer(Caller, {ok, quorate_server_tasks:count(Server)}, Server);
request(runs, Caller, _, Before) ->
    Server = settle(Before),
    answer(Caller, {ok, quorate_server_tasks:deadlines(Server)}, Server);
%% The clock may have moved further while this request has waited.
request({clock, Offset}, Caller, _, Before) ->
    ok = quorate_server_table:put_offset(max(Offset, quorate_server_table:offset())),
    Server = quorate_server_jobs:time_out_due(Before),
    answer(Caller, {ok, ok}, quorate_server_scheduler:join_batch(ring(Server)));
%% This reserved request id marks a request to the outbox, such as a delivery of messages.
request({call, Operation}, Caller, #{id := {?OUTBOX, 0}} = Meta, Before) ->
    {Answer, Server} = quorate_server_outbox_api:handle(Operation, maps:with([module], Meta),
                                                        fun callback/4, Before),
    answer(Caller, Answer, Server);
request({call, Request}, Caller, Meta, Server) ->
    case is_full(Server) of
        true -> ok = send(Caller, {error, busy}), Server;
        false when Server#server.is_used -> touch(deduplicate(Request, Caller, Meta, Server));
        false -> touch(deduplicate(Request, Caller, Meta, Server#server{is_used = true}))
    end.

%% A repeated request id gets the saved reply, or waits for the reply that is still to come.
deduplicate(Request, Caller, #{id := _} = Meta, Before) ->
    {Found, Server} = quorate_server_repeats:find(Meta, Before),
    ok = quorate_server_health:request_found(Found, Server),
    case Found of
        new -> unless_late(Request, Caller, Meta, Server);
        {done, Outcome} -> quorate_server_repeats:answer(Outcome, Caller, Meta, Server);
        {error, Reason} -> answer(Caller, {error, Reason}, Server)
    end;
deduplicate(Request, Caller, Meta, Server) ->
    unless_late(Request, Caller, Meta, Server).

%% Most calls need only one comparison.
unless_late(Request, Caller, Meta, Server) ->
    IsInTime = case Meta of
                   #{until := Until, caller := Pid} when node(Pid) =:= node() ->
                       Server#server.backlog =:= none
                           andalso erlang:monotonic_time(millisecond) =< Until;
                   #{} ->
                       false
               end,
    case IsInTime of
        true -> call(Request, Caller, Meta, Server);
        false -> admit(Request, Caller, Meta, Server)
    end.

%% A caller that has time left after all sends its request again.
admit(Request, Caller, Meta, Before) ->
    case quorate_server_backlog:admit(Meta, Before) of
        {run, Server} ->
            call(Request, Caller, Meta, Server);
        {skip, Server} ->
            ok = send(Caller, {retry, timeout}),
            case quorate_server_backlog:take_repetition(Meta) of
                {ok, Message} -> handle(Message, Server);
                none -> Server
            end
    end.

%% The `From' of the callback leads back to this process, so that gen_server:reply/2 can't
%% overtake the write.
call(Request, Caller, Meta, Before) ->
    CallRef = case Meta of
                 #{id := {Id, _}} -> {id, Id};
                 #{} -> make_ref()
             end,
    case maps:get(create, Meta, true) orelse has_state(Before) of
        true ->
            case callback(handle_call, [Request, {self(), {?LATER, CallRef}}], Meta, Before) of
                {{ok, Result}, Server} when is_map_key(await, Meta) ->
                    quorate_server_repeats:begin_await(Result, Caller, Meta, Server);
                {{ok, {none, _, _} = Result}, Server} ->
                    Waiting = wait(CallRef, Caller, Meta, remember(Meta, none, Server)),
                    carry_out(Result, Meta, Waiting);
                {{ok, {Reply, _, _} = Result}, Server} ->
                    answer(Caller, Reply, carry_out(Result, Meta, remember(Meta, Reply, Server)));
                {Error, Server} ->
                    quorate_server_batch:fail(Caller, Error, Meta, Server)
            end;
        false ->
            answer(Caller, {error, not_found}, Before)
    end.

%% Runs a callback that has no caller. touch/1 restarts the time of `delete_after', which also
%% begins if a task or a message causes the first write.
notify(Callback, Args, Meta, Before) ->
    {Outcome, Server} = deliver(Callback, Args, Meta, Before),
    ok = quorate_server_outcomes:handled(Callback, Args, Outcome, Server),
    case has_state(Before) of
        true -> Server;
        false -> touch(Server)
    end.

deliver(Callback, Args, Meta, Before) ->
    {Loaded, Server} = load(Meta, Before#server{is_used = true}),
    #server{id = Id, module = Module} = Server,
    case Loaded =:= ok andalso erlang:function_exported(Module, Callback, length(Args) + 1) of
        true ->
            case callback(Callback, Args, Meta, Server) of
                {{ok, Result}, Next} -> {succeeded, carry_out(Result, Meta, Next)};
                {_, Next} -> {failed, Next}
            end;
        false ->
            logger:warning("quorate: server ~ts ignores a message because it has no ~ts/~b, or "
                           "no state: ~0tP",
                           [quorate_log:text(Id), Callback, length(Args) + 1,
                            quorate_redact:term(lists:last(Args)), 20]),
            {ignored, Server}
    end.

%% Takes the result of a linked process: a delivery or a projection of the outbox, or a task.
done(Pid, Result, Server) ->
    case quorate_server_outbox:is_attempt(Pid, Server) of
        true -> quorate_server_scheduler:done(Pid, Result, Server);
        false -> task_done(Pid, Result, Server)
    end.

%% If the open batch cancels the task, only its commit decides whether the result still counts.
task_done(Task, Result, Before) ->
    Settled = case quorate_server_tasks:is_to_cancel(Task, Before) of
                  true -> settle(Before);
                  false -> Before
              end,
    case quorate_server_tasks:take(Task, quorate_server_doubt:note_end(Task, Settled)) of
        {{job, Job}, Server} -> quorate_server_jobs:done(Job, Result, Server);
        {{async, Name, Meta}, Server} -> notify(handle_async, [Name, Result], Meta, Server);
        error -> Settled
    end.

%% Internals: timers

%% Fires the durable timers that are due. `paused': the alarm ends a pause after a refused write.
ring(#server{probation = Watcher} = Server) when is_pid(Watcher) ->
    quorate_server_probation:finish(fun ring_and_save/1, Server);
ring(#server{alarm = #alarm{due = paused}} = Server) ->
    arm(fire_singly(?TIMERS_MAX, settle(quorate_server_timers:rung(Server))));
ring(Server) ->
    arm(fire_due(?TIMERS_MAX, quorate_deadline:in(?TIMERS_MS), quorate_server_timers:rung(Server))).

ring_and_save(Server) -> settle(ring(Server)).

%% Stops at `Until', so that calls don't wait behind slow timers. The failure of a timer that has
%% crashed the previous process is saved at once, since the next timer may crash this process.
fire_due(0, _, Server) ->
    Server;
fire_due(Left, Until, Before) ->
    case quorate_server_timers:next_due(Before) of
        {Name, Timer} ->
            {Began, Server} = begin_timer(Name, Timer, Before),
            case Began =:= ok andalso quorate_deadline:now_ms() < Until andalso not ?IS_EXPLORED of
                true -> fire_due(Left - 1, Until, Server);
                false -> settle(Server)
            end;
        none ->
            Before
    end.

begin_timer(Name, Timer, #server{id = Id} = Before) ->
    Server = quorate_server_overdue:save_names(Before),
    case (quorate_host:worker()):begin_timer(Id, Name, Timer) of
        ok -> {ok, fire(Name, Timer, load(#{}, Server#server{is_used = true}))};
        crashed -> {crashed, failed(Name, Timer, crashed, Server)}
    end.

%% After a refused write each timer gets a write of its own, so that a timer whose result can't be
%% saved doesn't undo the other timers again.
fire_singly(0, Server) ->
    Server;
fire_singly(Left, Before) ->
    case quorate_server_timers:next_due(Before) of
        {Name, Timer} ->
            case commit(element(2, begin_timer(Name, Timer, Before))) of
                {ok, Server} ->
                    fire_singly(Left - 1, quorate_server_effects:run(Server));
                {{error, Reason}, Server} ->
                    settle(failed(Name, Timer, {not_saved, Reason}, Server))
            end;
        none ->
            Before
    end.

%% Looks the timer up again, since the load may have run a resume/2 that has cancelled it.
%% The server's "own" timer is that of `delete_after'.
fire(Name, Timer, {ok, Before}) ->
    case {quorate_server_timers:next_due(Before), quorate_server_timers:is_own(Name)} of
        {{Name, Timer}, true} ->
            quorate_server_timers:expire(Timer, fun(S) -> delete_idle(Name, Timer, S) end, Before);
        {{Name, Timer}, false} ->
            case run_timer(Name, Timer, Before) of
                {{ok, Result}, Server} ->
                    quorate_server_overdue:carry_out(Name, Timer, Result, Server);
                {outdated, Server} ->
                    Server;
                {{error, Reason}, Server} ->
                    failed(Name, Timer, Reason, Server)
            end;
        _ ->
            Before
    end;
fire(Name, Timer, {{_, Reason}, Server}) ->
    failed(Name, Timer, Reason, Server).

%% With `delete_waits_for => nothing' the data has to go on time, even if handle_delete/2 fails.
delete_idle(Name, Timer, Before) ->
    case quorate_server_deletion:run(idle, #{timer => Name}, fun callback/4, Before) of
        {ok, Server} ->
            Server;
        {_, #server{options = #{delete_waits_for := nothing}} = Server} ->
            element(2, quorate_server_deletion:run(idle, #{force => true}, fun callback/4, Server));
        {{_, Reason}, Server} ->
            failed(Name, Timer, Reason, Server)
    end.

%% Without its zone a cron timer has no next time. So it fails before its callback has any effect.
run_timer(Name, Timer, #server{id = Id, module = Module} = Server) ->
    case quorate_cron:check_zone(Module, quorate_timers:interval(Timer)) of
        ok ->
            Payload = quorate_server_loader:update(quorate_timers:message(Timer), Server),
            run(handle_timer, [Name, Payload], #{timer => Name}, Server);
        {error, Reason} ->
            logger:error("quorate: server ~ts repeats a timer after a pause: ~ts",
                         [quorate_log:text(Id),
                          quorate_server_callback:describe({exception, error, Reason, []})]),
            {{error, Reason}, Server}
    end.

failed(Name, Timer, Reason, Server) ->
    ok = quorate_server_health:timer_failed(Reason),
    quorate_server_timers:failed(Name, Timer, Server).

%% Internals: callbacks

%% A callback during which the code got another `vsn' runs again with the new code. A call without a
%% request id must not run twice, and fails instead, unless it is idempotent.
callback(Callback, Args, Meta, Before) ->
    case load(Meta, Before) of
        {ok, Loaded} ->
            case run(Callback, Args, Meta, Loaded) of
                {outdated, Server} when Callback =:= handle_call, not is_map_key(id, Meta),
                                        not is_map_key(idempotent, Meta) ->
                    {{error, {not_saved, code_changed}}, Server};
                {outdated, Server} -> callback(Callback, Args, Meta, Server);
                Result -> Result
            end;
        Failed ->
            Failed
    end.

%% `outdated': the module got another `vsn' during the callback, so the shape of the returned state
%% is unknown.
run(Callback, Args, Meta, #server{module = Module, data = #data{state = {_, State}}} = Before) ->
    Run = fun() ->
                  Returned = case ?IS_EXPLORED of
                                 false -> apply(Module, Callback, Args ++ [State]);
                                 true -> quorate_explore_hooks:callback(Module, Callback, Args,
                                                                        State, Meta)
                             end,
                  Checked = quorate_server_callback:result(Module, Callback, Returned),
                  quorate_server_outbox:prepare(Module, Checked)
          end,
    case quorate_server_actions:run(Callback, Meta, Run, Before) of
        {{ok, {_, {_, State}, _}}, _} = Unchanged ->
            Unchanged;
        {{ok, {_, {_, _}, _}}, #server{code = Code} = Server} = Changed ->
            case quorate_server_reload:is_same_vsn(Code) of
                true -> Changed;
                false -> {outdated, revoke_replies(Server)}
            end;
        {{error, {exception, _, _, _}} = Error, Server} ->
            {Error, quorate_server_reload:check_structs(State, Server)};
        Other ->
            Other
    end.

%% Internals: stopping

-spec stop(term(), #server{}) -> no_return().
stop(Reason, #server{id = Id} = Server) ->
    Saved = quorate_server_scheduler:stop(settle(Server)),
    _ = abandon_waiting(shutdown, quorate_server_tasks:cancel_all("stops", Saved)),
    ok = quorate_server_table:delete(Id),
    exit(quorate_server_batch:exit_reason(Reason)).
