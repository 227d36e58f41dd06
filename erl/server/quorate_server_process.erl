%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The process of a server.
%%
%% Once a callback has changed the state, replies are held back. The process handles the messages
%% that are already waiting, up to a limit, and then commits the batch: one write, the replies,
%% the effects. If the write is refused, the batch is rolled back. If its outcome is unknown, the
%% process exits without a reply, and is restarted from the store.
%%
%% The state is loaded by the first message that needs it. So a failing `init/1' fails calls, and
%% never the start of the sandbox.
%%
%% It is no gen_server, because its exit reasons tell callers that their requests didn't run.
-module(quorate_server_process).

-include("quorate_server.hrl").
-include("quorate_server_process.hrl").

-export([start_link/2]).
-export([init/4, loop/1]).
-export([system_continue/3, system_terminate/4, system_get_state/1, system_replace_state/2,
         system_code_change/4]).

-import(quorate_server_batch,
        [put_state/2, put_requests/2, remember/3, expire_requests/2, delete/1, effect/3, answer/3,
         answer/4, send/2, commit/1, wait/4, answer_later/3, revoke_replies/1, expire_waiting/2,
         abandon_waiting/2, has_state/1]).
-import(quorate_server_timers, [arm/1, touch/1]).

-define(BATCH_MS, 10).
-define(TIMERS_MAX, 64).
-define(TICK_MAX_MS, 5000).
-define(HIBERNATE_MS, 5000).
%% A failed search for a worker with newer code is not repeated within this time.
-define(RELOCATE_MS, 1000).
%% gen_server:call/3 doesn't say how long it waits.
-define(PLAIN_CALL_MS, 3600000).

-spec start_link(quorate_server_options:arguments(), quorate:context()) -> {ok, pid()}.
start_link(Arguments, Context) ->
    proc_lib:start_link(?MODULE, init, [self(), Arguments, Context, quorate_origin:context()]).

-spec init(pid(), quorate_server_options:arguments(), quorate:context(),
           Creator :: quorate_server_callback:context()) -> no_return().
init(Parent, #{module := Module, key := Key, scope := Scope} = Arguments, Context, Creator) ->
    #{id := Id, epoch := Epoch} = Context,
    _ = process_flag(trap_exit, true),
    ok = quorate_server_callback:become(Id, Module, Key, Scope),
    ok = quorate_server_nested:become_server(Id),
    ok = quorate_server_table:adopt_scope(Scope),
    Store = quorate_server_store:new(Context),
    %% The last write of a crashed process may still arrive. A newer write supersedes it.
    Start = quorate_server_table:add(Id, quorate_server_store:is_empty(Store)),
    Data = #data{store = Store, requests = quorate_server_store:requests(Store),
                 must_write = Start =:= restarted},
    {ok, Defaults} = quorate_server_options:check(#{}),
    ok = proc_lib:init_ack({ok, self()}),
    Server = #server{parent = Parent, id = Id, epoch = Epoch, arguments = Arguments,
                     module = Module, options = Defaults, data = Data, used_at = now_ms()},
    %% A server with resume/2 may have work to continue.
    _ = code:ensure_loaded(Module),
    case erlang:function_exported(Module, resume, 2) of
        true -> loop(arm(element(2, load(Creator, Server))));
        false -> loop(arm(read_options(Server)))
    end.

-spec loop(#server{}) -> no_return().
loop(#server{batch = none, effects = [], options = #{sleep_after := SleepAfter}} = Before) ->
    Server = keep_awake(Before),
    receive
        Message -> loop(handle(Message, Server))
    after hibernate_after(SleepAfter, Server) ->
        proc_lib:hibernate(?MODULE, loop, [Server])
    end;
loop(#server{batch = #batch{count = Count, began = Began} = Batch} = Server) ->
    case Count < ?BATCH_MAX andalso now_ms() - Began < ?BATCH_MS andalso next_message() of
        {ok, Message} ->
            loop(handle(Message, Server#server{batch = Batch#batch{count = Count + 1}}));
        _ ->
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

now_ms() -> erlang:monotonic_time(millisecond).

%% Callers that have just got their replies may be about to call again.
next_message() ->
    receive Message -> {ok, Message}
    after 0 ->
        true = erlang:yield(),
        receive Message -> {ok, Message} after 0 -> none end
    end.

%% Hibernating counts as use, which would delay an early sleep.
hibernate_after(SleepAfter, #server{tick = undefined}) when SleepAfter > 10 * ?HIBERNATE_MS ->
    ?HIBERNATE_MS;
hibernate_after(_, _) ->
    infinity.

handle({'$gen_call', {Pid, _} = From, {?REQUEST, Body, Meta}}, Server) ->
    request(Body, {From, wrapped}, Meta#{caller => Pid}, Server);
handle({'$gen_call', {Pid, _} = From, Request}, Server) ->
    request({call, Request}, {From, plain}, #{caller => Pid, timeout => ?PLAIN_CALL_MS}, Server);
handle({'$gen_cast', {?REQUEST, Request, Meta}}, Server) ->
    touch(notify(handle_cast, [Request], Meta, Server));
handle({'$gen_cast', Request}, Server) ->
    touch(unless_full(handle_cast, Request, Server));
handle({{?LATER, Ticket}, Reply}, Server) ->
    answer_later(Ticket, Reply, Server);
handle({quorate_server_callback, Task, Result}, Server) ->
    task_done(Task, Result, Server);
handle({'EXIT', Parent, _}, #server{parent = Parent} = Server) ->
    stop(?HANDED_OVER, Server);
handle({'EXIT', Task, Reason}, #server{tasks = Tasks} = Server) when is_map_key(Task, Tasks) ->
    task_done(Task, {exit, Reason}, Server);
handle({'EXIT', _, normal}, Server) ->
    Server;
handle({timeout, Tick, tick}, #server{tick = Tick} = Server) ->
    tick(Server#server{tick = undefined});
handle({timeout, Alarm, ?ALARM}, #server{alarm = {_, Alarm}} = Server) ->
    arm(fire(?TIMERS_MAX, Server#server{alarm = none}));
handle({timeout, Cancelled, ?ALARM}, Server) when is_reference(Cancelled) ->
    Server;
handle({system, From, Request}, #server{parent = Parent} = Server) ->
    Loaded = case Request =:= get_state orelse is_replace(Request) of
                 true -> element(2, load(#{}, Server));
                 false -> Server
             end,
    sys:handle_system_msg(Request, From, Parent, ?MODULE, [], settle(Loaded));
handle(Message, Server) ->
    unless_full(handle_info, Message, Server).

is_replace({replace_state, _}) -> true;
is_replace(_) -> false.

is_full(#server{options = #{max_queue := Max}}) ->
    {message_queue_len, Length} = process_info(self(), message_queue_len),
    Length >= Max.

unless_full(Callback, Message, #server{id = Id, dropped = Dropped} = Server) ->
    case is_full(Server) of
        false ->
            notify(Callback, [Message], #{}, Server);
        true ->
            %% Logs the first, the 2nd, the 4th, and so on.
            Dropped band (Dropped + 1) =:= 0 andalso
                logger:warning("quorate: server ~ts has dropped ~b messages because its mailbox "
                               "was full; send fewer, or raise max_queue", [Id, Dropped + 1]),
            Server#server{dropped = Dropped + 1}
    end.

request(delete, Caller, _, #server{data = #data{requests = Requests}} = Server) ->
    Forgotten = put_requests(quorate_server_requests:forget_replies(Requests), Server),
    answer(Caller, {ok, ok}, delete(Forgotten));
request({clock, Offset}, Caller, _, Server) ->
    ok = quorate_server_table:put_offset(Offset),
    answer(Caller, {ok, ok}, arm(fire(?TIMERS_MAX, Server#server{alarm = none})));
request({call, Request}, Caller, Meta, Server) ->
    case is_full(Server) of
        true -> ok = send(Caller, {error, busy}), Server;
        false -> touch(deduplicate(Request, Caller, Meta, Server#server{is_used = true}))
    end.

deduplicate(Request, Caller, #{id := {Id, _} = Tagged} = Meta, Before) ->
    Now = os:system_time(millisecond),
    #server{options = Options, data = #data{requests = Requests}, waiting = Waiting} = Server =
        expire_requests(Now, Before),
    case quorate_server_requests:find(Tagged, Now, Options, Requests) of
        new -> call(Request, Caller, Meta, Server);
        {done, {ok, Reply}} -> answer(Caller, {ok, Reply}, earlier, Server);
        {done, none} when is_map_key({id, Id}, Waiting) -> wait({id, Id}, Caller, Meta, Server);
        {done, none} -> answer(Caller, {error, reply_lost}, earlier, Server);
        {error, Reason} -> answer(Caller, {error, Reason}, Server)
    end;
deduplicate(Request, Caller, Meta, Server) ->
    call(Request, Caller, Meta, Server).

%% The `From' of the callback leads back to this process, so that gen_server:reply/2 can't
%% overtake the write.
call(Request, Caller, Meta, Before) ->
    Ticket = case Meta of
                 #{id := {Id, _}} -> {id, Id};
                 #{} -> make_ref()
             end,
    case maps:get(create, Meta, true) orelse has_state(Before) of
        true ->
            case callback(handle_call, [Request, {self(), {?LATER, Ticket}}], Meta, Before) of
                {{ok, {none, _, _} = Result}, Server} ->
                    Waiting = wait(Ticket, Caller, Meta, remember(Meta, none, Server)),
                    carry_out(Result, Meta, Waiting);
                {{ok, {Reply, _, _} = Result}, Server} ->
                    answer(Caller, Reply, carry_out(Result, Meta, remember(Meta, Reply, Server)));
                {Error, Server} ->
                    answer(Caller, Error, Server)
            end;
        false ->
            answer(Caller, {error, not_found}, Before)
    end.

notify(Callback, Args, Meta, Before) ->
    {Loaded, Server} = load(Meta, Before#server{is_used = true}),
    #server{id = Id, module = Module} = Server,
    case Loaded =:= ok andalso erlang:function_exported(Module, Callback, length(Args) + 1) of
        true ->
            case callback(Callback, Args, Meta, Server) of
                {{ok, Result}, Next} -> carry_out(Result, Meta, Next);
                {_, Next} -> Next
            end;
        false ->
            logger:warning("quorate: server ~ts ignores a message because it has no ~ts/~b, or "
                           "no state: ~0tP",
                           [Id, Callback, length(Args) + 1, lists:last(Args), 20]),
            Server
    end.

task_done(Task, Result, #server{tasks = Tasks} = Server) ->
    case maps:take(Task, Tasks) of
        {{Name, Meta}, Rest} ->
            notify(handle_async, [Name, Result], Meta, Server#server{tasks = Rest});
        error ->
            Server
    end.

%% Internals: timers

fire(Left, Server) ->
    case Left > 0 andalso quorate_server_timers:next_due(Server) of
        {Name, Timer} ->
            fire(Left - 1, fire(Name, Timer, load(#{}, Server#server{is_used = true})));
        _ ->
            Server
    end.

%% resume/2 may have replaced the timer.
fire(Name, {_, Payload, _} = Timer, {ok, Before}) ->
    case {quorate_server_timers:next_due(Before), quorate_server_timers:is_own(Name)} of
        {{Name, Timer}, true} ->
            quorate_server_timers:expire(Timer, Before);
        {{Name, Timer}, false} ->
            case callback(handle_timer, [Name, Payload], #{}, Before) of
                {{ok, Result}, Server} ->
                    carry_out(Result, #{}, quorate_server_timers:handled(Name, Server));
                {_, Server} ->
                    quorate_server_timers:failed(Name, Timer, Server)
            end;
        _ ->
            Before
    end;
fire(Name, Timer, {_, Server}) ->
    quorate_server_timers:failed(Name, Timer, Server).

%% Internals: callbacks

callback(Callback, Args, Meta, Before) ->
    case load(Meta, Before) of
        {ok, #server{module = Module, data = #data{state = {loaded, State}}} = Server} ->
            run(Callback, Meta, fun() ->
                Returned = apply(Module, Callback, Args ++ [State]),
                quorate_server_callback:result(Module, Callback, Returned)
            end, Server);
        {Error, Server} ->
            {Error, Server}
    end.

run(What, Meta, Fun, #server{batch = Batch} = Before) ->
    _ = Batch =:= none orelse quorate_server_nested:before_callback(fun() -> commit(Before) end),
    case {quorate_server_callback:run(What, Meta, Fun), quorate_server_nested:after_callback()} of
        {{ok, _} = Result, none} -> {Result, Before};
        {{ok, _} = Result, {ok, Server}} -> {Result, Server};
        {Error, none} -> {Error, revoke_replies(Before)};
        {Error, {ok, Server}} -> {Error, revoke_replies(Server)};
        {_, {{error, Reason}, unknown}} -> exit({not_saved, Reason});
        {_, {{error, Reason}, Server}} -> {{error, {not_saved, Reason}}, revoke_replies(Server)}
    end.

carry_out({_, Next, Actions}, Meta, Server) ->
    Changed = case Next of
                  {state, State} -> put_state(State, Server);
                  {stop, State} -> effect(sleep, Meta, put_state(State, Server));
                  delete -> delete(Server)
              end,
    _ = [quorate_trace:share(Trace) || Changed#server.batch =/= none, #{trace := Trace} <- [Meta]],
    lists:foldl(fun({reply, {_, {?LATER, Ticket}}, Reply}, S) -> answer_later(Ticket, Reply, S);
                   ({reply, From, Reply}, S) -> answer({From, plain}, {ok, Reply}, S);
                   ({timer, _, _, _} = Timer, S) -> quorate_server_timers:action(Timer, S);
                   ({cancel, _} = Cancel, S) -> quorate_server_timers:action(Cancel, S);
                   (Effect, S) -> effect(Effect, Meta, S)
                end, Changed, Actions).

%% Internals: loading

%% The module of the caller replaces one that was renamed.
load(_, #server{data = #data{state = {loaded, _}}} = Server) ->
    {ok, Server};
load(Meta, #server{module = Module, arguments = #{key := Key}} = Server) ->
    Load = fun() ->
                   Read = [{M, quorate_server_options:read(M)}
                           || M <- lists:uniq([Module, maps:get(module, Meta, Module)])],
                   load_with(hd([Ok || {_, {ok, _}} = Ok <- Read] ++ Read), Key, Server)
           end,
    What = case quorate_server_store:is_empty((Server#server.data)#data.store) of
               true -> init;
               false -> load
           end,
    case run(What, Meta, Load, Server) of
        {{ok, {ok, Loaded}}, Next} -> resume(Loaded, Meta, Next);
        {{ok, {error, not_isolated}}, Next} -> {{retry, busy}, Next};
        {{ok, {error, Reason}}, Next} -> relocate(Reason, Next);
        {Error, Next} -> {Error, Next}
    end.

load_with({Module, {ok, #{vsn := Vsn} = Options}}, Key, #server{data = Data} = Server) ->
    case quorate_server_code:may_run(Server#server.id, Server#server.arguments, Module, Options)
        andalso quorate_server_store:load(Module, Key, Vsn, Data#data.store) of
        false -> {error, not_isolated};
        {ok, State, Loaded} -> {ok, {Module, Options, State, Loaded}};
        {error, Reason} -> {error, Reason}
    end;
load_with({_, {error, Reason}}, _, _) ->
    {error, Reason}.

resume({Module, Options, State, Store}, Meta, #server{data = Data} = Before) ->
    #server{id = Id, epoch = Epoch, arguments = #{key := Key} = Arguments} = Before,
    ok = quorate_server_code:follow(Id, Arguments, Module, Options),
    Configured = quorate_server_store:configure(Options, Store),
    Server = Before#server{module = Module, options = Options,
                           data = Data#data{state = {loaded, State}, store = Configured}},
    Context = #{key => Key, id => Id, epoch => Epoch},
    Resume = fun() -> quorate_server_callback:result(Module, resume, Module:resume(State, Context))
             end,
    case erlang:function_exported(Module, resume, 2) andalso run(resume, Meta, Resume, Server) of
        false -> {ok, Server};
        {{ok, Result}, Next} -> {ok, carry_out(Result, Meta, Next)};
        {Error, #server{data = Failed} = Next} ->
            {Error, Next#server{data = Failed#data{state = unloaded}}}
    end.

read_options(#server{module = Module} = Server) ->
    Read = fun() -> quorate_server_options:read(Module) end,
    case quorate_server_callback:run(options, #{}, Read) of
        {ok, {ok, Options}} -> Server#server{options = Options};
        _ -> Server
    end.

relocate(Reason, #server{id = Id, module = Module, relocation = Last} = Server) ->
    ok = quorate_server_code:count_failure(case Reason of
                                               {no_code, _} -> no_code;
                                               _ -> failed_calls
                                           end),
    Now = now_ms(),
    {_, IsMoving} = Relocation =
        case {Reason, Last} of
            {_, {At, _}} when Now - At < ?RELOCATE_MS -> Last;
            {{newer_state, Vsn, _}, _} when is_integer(Vsn) ->
                {Now, quorate_server_code:relocate(Id, Module, Vsn)};
            {{no_code, _}, _} -> {Now, quorate_server_code:relocate(Id, Module, 0)};
            _ -> {Now, false}
        end,
    IsMoving orelse Relocation =:= Last orelse
        logger:error("quorate: server ~ts can't load its state, which stays as it is: ~0tp",
                     [Id, Reason]),
    {{case IsMoving of true -> retry; false -> error end, Reason},
     Server#server{relocation = Relocation}}.

%% Internals: effects

settle(Before) ->
    case quorate_trace:shared(save, Before#server.id, fun() -> commit(Before) end) of
        {{error, Reason}, unknown} ->
            exit({not_saved, Reason});
        {ok, Server} ->
            run_effects(arm(Server));
        {{error, _}, Server} ->
            ok = quorate_server_code:count_failure(failed_checkpoints),
            run_effects(quorate_server_timers:pause(Server))
    end.

run_effects(#server{effects = Effects} = Server) ->
    remove_if_deleted(lists:foldr(fun run_effect/2, Server#server{effects = [], committed = 0},
                                  Effects)).

run_effect({{after_save, Fun}, Meta}, Server) ->
    _ = quorate_server_callback:run(after_save, Meta, Fun),
    Server;
run_effect({{async, Name, Fun}, Meta}, Before) ->
    #server{tasks = Tasks} = Server = cancel_tasks(fun(Other) -> Other =:= Name end, Before),
    {ok, Task} = quorate_server_callback:run(async, Meta,
                                             fun() -> quorate_server_callback:start_task(Fun) end),
    Server#server{tasks = Tasks#{Task => {Name, Meta}}};
run_effect({sleep, _}, #server{id = Id} = Server) ->
    _ = spawn(quorate, sleep, [Id]),
    Server;
run_effect({deleted, _}, Server) ->
    abandon_waiting(deleted, cancel_tasks(fun(_) -> true end, Server#server{is_deleted = true})).

cancel_tasks(Matches, #server{tasks = Tasks} = Server) ->
    Pids = [Pid || {Pid, {Name, _}} <- maps:to_list(Tasks), Matches(Name)],
    lists:foreach(fun(Pid) ->
                          true = unlink(Pid),
                          true = exit(Pid, kill),
                          receive {'EXIT', Pid, _} -> ok after 0 -> ok end
                  end, Pids),
    Server#server{tasks = maps:without(Pids, Tasks)}.

%% Internals: sleeping and removal

%% Ticks count as use. They keep a server awake that has tasks or waiting callers, and one
%% without a saved state, which is removed instead.
keep_awake(#server{tick = undefined, options = #{sleep_after := SleepAfter}} = Server) ->
    case is_working(Server) orelse is_removable(Server) of
        true ->
            Ms = min(SleepAfter, 4 * ?TICK_MAX_MS) div 4,
            Server#server{tick = erlang:start_timer(Ms, self(), tick)};
        false ->
            Server
    end;
keep_awake(Server) ->
    Server.

is_working(#server{tasks = Tasks, waiting = Waiting}) -> map_size(Tasks) + map_size(Waiting) > 0.

is_removable(#server{options = #{sleep_after := SleepAfter}, data = Data} = Server) ->
    quorate_server_store:is_empty(Data#data.store)
        andalso (is_integer(SleepAfter) orelse Server#server.is_deleted).

tick(#server{options = #{sleep_after := SleepAfter}} = Before) ->
    Now = now_ms(),
    UsedAt = case Before#server.is_used orelse is_working(Before) of
                 true -> Now;
                 false -> Before#server.used_at
             end,
    Server = settle(expire_requests(os:system_time(millisecond), expire_waiting(Now, Before))),
    remove_if(Now - UsedAt >= SleepAfter, Server#server{is_used = false, used_at = UsedAt}).

remove_if_deleted(#server{is_deleted = IsDeleted} = Server) -> remove_if(IsDeleted, Server).

%% The exit reason deletes the sandbox. Unlike `stop_sandbox' it can't hit a later owner. The row
%% in quorate_server_table stays, since the cluster lists the sandbox for a moment longer.
remove_if(IsDue, #server{data = #data{requests = Requests, store = Store}} = Server) ->
    case IsDue andalso is_removable(Server) andalso not is_working(Server)
        andalso quorate_server_requests:is_empty(Requests)
        andalso not quorate_server_store:has_pins(Store) of
        true -> exit(?REMOVED);
        false -> Server
    end.

-spec stop(term(), #server{}) -> no_return().
stop(Reason, #server{id = Id} = Server) ->
    _ = abandon_waiting(shutdown, cancel_tasks(fun(_) -> true end, settle(Server))),
    ok = quorate_server_table:delete(Id),
    exit(Reason).
