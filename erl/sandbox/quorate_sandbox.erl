%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs one sandbox on this node, under one epoch: starts the user's child, restarts it
%% a few times if it fails, and stops it. {@link quorate_checkpoint_scheduler} takes its
%% checkpoints, and {@link quorate_handover} prepares a graceful stop.
%%
%% After each start of the child it sends the agent `{sandbox, self(), {started, Child}}'. Its
%% exit reason tells how the sandbox stopped: `{shutdown, End}', or `{shutdown, {left, End}}' if
%% some of its processes have not ended yet.
%%
%% A child that is restarted under the same epoch gets the newest acknowledged state, like
%% one that starts elsewhere. It has to wait until that state can be read, because an older
%% state would undo acknowledged changes.
%%
%% A checkpoint is refused if there is a newer epoch. A strong sandbox then ends. An available
%% sandbox keeps running and sends its agent `{sandbox, self(), stale}': the member decides about
%% it.
-module(quorate_sandbox).
-behaviour(gen_server).
-compile({no_auto_import, [halt/2]}).

-export([start_link/1, start/2, stop/2, hand_over/3, move/2, surrender/3, take_over/2,
         change/2, change_spec/2, checkpoint/2, hold/4, halt/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([arguments/0, order/0, ending/0]).

-type arguments() :: #{id := quorate:id(), epoch := quorate:epoch(),
                       mode := quorate_sandbox_table:mode(), agent := pid(), leader := pid()}.
%% The user's terms stay in external term format, since not every node can decode them all.
-type order() :: #{spec := binary(), options := binary(),
                   state := none | {quorate:version(), binary()},
                   state_lost => true, restore => none | {pos_integer(), take | resolve},
                   restored_at => pos_integer(), % Unix time of the cluster's restore or adoption
                   deployment => quorate_deployment_table:order(), traceparent => binary(),
                   has_crashed => true}.

-type ending() :: {failed | stopped, Reason :: term()}.

%% Doubles after each timeout, since a big state may need a slow link.
-define(RECOVER_MS, 2000).
-define(RECOVER_MAX_MS, 128000).
-define(RECOVER_RETRY_MS, 500).
%% Time for the child to finish its work and for its final checkpoint, before a move or a sleep.
-define(MOVE_MS, 10000).
%% The same before a rollback that drops the state.
-define(ROLLBACK_MS, 2000).
%% Limits the shutdown time of a specification, because a caller waits for the stop.
-define(SHUTDOWN_MAX_MS, 30000).
%% The period for the limit on restarts by a budget, which are seconds apart at least.
-define(BUDGET_RESTARTS_MS, 60000).

-record(state,
        {id :: quorate:id(),
         epoch :: quorate:epoch(),
         mode :: quorate_sandbox_table:mode(),
         agent :: pid(),
         leader :: pid(),
         options = #{} :: map(),
         child :: quorate_spec:child() | undefined,
         pid :: pid() | undefined,
         last = [] :: [pid()],                  % the last child, alive or not
         limit :: quorate_spec:restarts() | undefined, % after that another worker gets it
         restarts = [] :: [integer()],          % when, newest first
         overruns = [] :: [integer()],          % restarts by the budget, likewise
         loop = quorate_crash_loop:new(false) :: quorate_crash_loop:loop(),
         checkpoints :: quorate_checkpoint_scheduler:checkpoints(),
         held = none :: none | {quorate_freeze:freeze(), Holder :: reference()},
         recover_ms = ?RECOVER_MS :: pos_integer(),
         idleness = none :: quorate_idleness:watch(),
         complaint :: term()}).                 % the last logged error

%% @doc Doesn't wait for the new process: it runs after all others of this node that have work,
%% and the agent waits for this call.
-spec start_link(arguments()) -> {ok, pid()}.
start_link(Arguments) ->
    {ok, proc_lib:spawn_link(?MODULE, init, [Arguments])}.

%% @doc Starts the child. This is separate from the start of the process, so that the agent
%% monitors the process before it can end.
-spec start(pid(), order()) -> ok.
start(Sandbox, Order) ->
    gen_server:cast(Sandbox, {start, Order}).

%% @doc Stops the child within the shutdown time of its specification.
-spec stop(pid(), term()) -> ok.
stop(Sandbox, Reason) ->
    gen_server:cast(Sandbox, {stop, Reason}).

%% @doc As {@link stop/2}, after the child has answered its callers, and after a final checkpoint
%% if the sandbox has checkpoints. At `Until' the child is stopped in any case.
-spec hand_over(pid(), leave | quiesced, Until :: integer()) -> ok.
hand_over(Sandbox, Purpose, Until) ->
    gen_server:cast(Sandbox, {hand_over, Purpose, Until}).

%% @doc As {@link hand_over/3}. But if the `allow_move' module forbids it, or the state can't be
%% saved, the child keeps running, and the agent gets `{sandbox, Sandbox, {stays, Why}}'.
%% `nowhere': it sleeps until it is called.
-spec move(pid(), node() | undefined | nowhere) -> ok.
move(Sandbox, To) ->
    gen_server:cast(Sandbox, {move, To}).

%% @doc Ends a duplicate. `OwnerEpoch' and `OwnerMode' are those of the owner. The child ends
%% at once, and its last state is kept as a conflict copy.
-spec surrender(pid(), quorate:epoch(), quorate_sandbox_table:mode()) -> ok.
surrender(Sandbox, OwnerEpoch, OwnerMode) ->
    gen_server:cast(Sandbox, {surrender, OwnerEpoch, OwnerMode}).

%% @doc Continues a sandbox under a new epoch after it has run without a lease.
-spec take_over(pid(), quorate:epoch()) -> ok.
take_over(Sandbox, Epoch) ->
    gen_server:cast(Sandbox, {take_over, Epoch}).

%% @doc Gives a running sandbox its new options, in external term format.
-spec change(pid(), binary()) -> ok.
change(Sandbox, Options) ->
    gen_server:cast(Sandbox, {change, Options}).

%% @doc Gives a running sandbox the specification for its next restart, in external term format.
-spec change_spec(pid(), binary()) -> ok.
change_spec(Sandbox, Spec) ->
    gen_server:cast(Sandbox, {change_spec, Spec}).

%% @doc Takes a checkpoint, and returns once it is acknowledged.
-spec checkpoint(pid(), pos_integer()) -> ok | {error, term()}.
checkpoint(Sandbox, Timeout) ->
    try
        gen_server:call(Sandbox, {checkpoint, quorate_deadline:in(Timeout)}, Timeout)
    catch
        exit:{timeout, _} -> {error, timeout};
        exit:_ -> {error, busy} % it has just stopped
    end.

%% @doc Takes a final checkpoint, and sends the caller `{held, Sandbox, IsSaved}'. A strong sandbox
%% then stays suspended until it is handed over or `Holder' exits, so a kill loses nothing.
-spec hold(pid(), Holder :: pid(), leave | quiesced, Until :: integer()) -> ok.
hold(Sandbox, Holder, Purpose, Until) ->
    gen_server:cast(Sandbox, {hold, {self(), Holder}, Purpose, Until}).

%% @doc Kills the sandbox, which keeps its state and the status `{failed, {quorate_halt, Why}}'
%% until it is retried. A child's exit with `{shutdown, {quorate_halt, Why}}' has the same effect.
-spec halt(pid(), term()) -> ok.
halt(Sandbox, Why) ->
    gen_server:cast(Sandbox, {halt, Why}).

-spec init(arguments()) -> no_return().
init(#{id := Id, epoch := Epoch, mode := Mode, agent := Agent, leader := Leader}) ->
    _ = process_flag(trap_exit, true),
    true = group_leader(Leader, self()),
    ok = quorate_origin:adopt(Id),
    gen_server:enter_loop(?MODULE, [], #state{id = Id, epoch = Epoch, mode = Mode, agent = Agent,
                                              leader = Leader,
                                              checkpoints =
                                                  quorate_checkpoint_scheduler:new(Id, Epoch)}).

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, ok | {error, unknown}, #state{}} | {noreply, #state{}}
        | {noreply, #state{}, hibernate} | {stop, {shutdown, term()}, #state{}}.
handle_call({checkpoint, _}, _, #state{held = {_, _}} = State) ->
    {reply, ok, State};
handle_call({checkpoint, Until}, From, State) ->
    request_checkpoint({From, Until}, State);
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) ->
          {noreply, #state{}} | {noreply, #state{}, hibernate}
        | {stop, {shutdown, term()}, #state{}}.
handle_cast({hold, {Caller, Holder}, Purpose, Until}, State) ->
    {IsSaved, State1} = save_and_hold(Holder, Purpose, Until, without_saver(release(State))),
    Caller ! {held, self(), IsSaved},
    {noreply, note_unsaved(State1)};
handle_cast({hand_over, _, _}, #state{id = Id, leader = Leader, held = {Freeze, _}} = State) ->
    ok = quorate_gate:close(Id, Leader),
    stop_settled(Freeze, handed_over, State);
handle_cast({move, _}, #state{held = {_, _}} = State) ->
    stay(not_saved, State);
handle_cast(Request, #state{held = {_, _}} = State)
  when element(1, Request) =:= stop; element(1, Request) =:= surrender ->
    handle_cast(Request, release(State));
handle_cast({start, #{traceparent := Traceparent} = Order}, #state{id = Id} = State) ->
    Parent = quorate_trace_context:parse(Traceparent),
    Start = fun() -> handle_cast({start, maps:remove(traceparent, Order)}, State) end,
    quorate_trace_sdk:without(fun() -> quorate_trace:serve(Parent, start_function, Id, Start) end);
handle_cast({start, #{state_lost := true}}, State) ->
    {stop, {shutdown, {failed, state_lost}}, State};
handle_cast({start, Order}, State) ->
    try read(Order, State) of
        {Spec, Options, Recovered, Restore} ->
            Loop = quorate_crash_loop:new(is_map_key(has_crashed, Order)),
            start(Spec, Options, {Restore, Recovered}, State#state{loop = Loop})
    catch
        error:badarg -> {stop, {shutdown, {failed, unreadable}}, State};
        throw:{failed, _} = End -> {stop, {shutdown, End}, State}
    end;
handle_cast({take_over, Epoch}, #state{id = Id, epoch = Before} = State) ->
    ok = quorate_telemetry:taken_over(Id, Epoch, Before),
    %% A checkpoint that is under way is of the epoch before, and refused.
    #state{checkpoints = Checkpoints} = State1 = without_saver(State),
    Checkpoints1 = quorate_checkpoint_scheduler:take_over(Epoch, Checkpoints),
    ok = quorate_start_state:take_over(Id, Epoch, State#state.options, State#state.pid),
    {noreply, note_unsaved(State1#state{epoch = Epoch, checkpoints = Checkpoints1})};
handle_cast({change, Bytes}, #state{options = Before} = State) ->
    Options = quorate_etf:decode(Bytes),
    case maps:find(isolation, Options) =:= maps:find(isolation, Before) of
        true -> {noreply, changed(Options, State)};
        false -> isolate(Options, State)
    end;
handle_cast({change_spec, Spec}, State) ->
    case quorate_spec:parse(quorate_etf:decode(Spec)) of
        {ok, Child} -> {noreply, State#state{child = quorate_spec:adapt(Child, State#state.pid)}};
        {error, Reason} -> {noreply, complain({options, [Reason]}, State)}
    end;
handle_cast({halt, Why}, State) ->
    failed({quorate_halt, Why}, State);
handle_cast({stop, restore}, State) ->
    stop_gracefully(leave, quorate_deadline:in(?MOVE_MS), restore, State);
handle_cast({stop, rollback}, State) ->
    stop_gracefully(leave, quorate_deadline:in(?ROLLBACK_MS), rollback, State);
handle_cast({surrender, OwnerEpoch, OwnerMode}, State) ->
    give_up(OwnerEpoch, OwnerMode, State);
handle_cast({stop, Reason}, #state{id = Id, leader = Leader} = State) ->
    ok = quorate_gate:close(Id, Leader),
    ok = stop_child(State),
    finish({stopped, Reason}, State);
handle_cast({hand_over, Purpose, Until}, State) ->
    stop_gracefully(Purpose, Until, handed_over, State);
handle_cast({move, nowhere}, State) ->
    move_now(sleep, asleep, State);
handle_cast({move, To}, #state{id = Id, options = Options} = State) ->
    case quorate_move_policy:ask(Options, Id, To) of
        ok -> move_now(move, handed_over, State);
        {error, forbidden} -> stay(forbidden, State);
        {error, Reason} -> stay(forbidden, complain({allow_move, Reason}, State))
    end;
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) ->
          {noreply, #state{}} | {noreply, #state{}, hibernate}
        | {stop, {shutdown, term()}, #state{}}.
handle_info({'EXIT', Pid, Reason}, #state{pid = Pid} = State) ->
    ended(Reason, (release(State))#state{pid = undefined});
handle_info({'EXIT', Pid, Reason}, #state{id = Id, pid = Child} = State) when is_pid(Child) ->
    %% Only a restart from the store tells which timers a lost writer had delivered.
    _ = [exit(Child, kill) || {ok, Writer, _} <- [quorate_node_table:writer(Id)], Writer =:= Pid,
                              Reason =/= normal],
    {noreply, State};
handle_info({released, Ref, process, _, _}, #state{held = {_, Ref}} = State) ->
    {noreply, release(State)};
handle_info({over_budget, Child, Action, Reason}, #state{pid = Pid, held = none} = State)
  when is_pid(Pid), Child =:= Pid orelse Child =:= starting ->
    over_budget(Action, Reason, State);
handle_info(restart, State) ->
    restart(State);
handle_info(Message, #state{idleness = Watch, checkpoints = Checkpoints} = State) ->
    case quorate_checkpoint_scheduler:handle(Message, running(State), Watch, Checkpoints) of
        unknown ->
            checkpoint_step({ok, quorate_idleness:handle(Message, Watch), Checkpoints}, State);
        Step ->
            checkpoint_step(Step, State)
    end.

%% Internals: the child

read(#{spec := Spec, options := Bytes} = Order, #state{id = Id, epoch = Epoch}) ->
    Options = quorate_etf:decode(Bytes),
    ok = quorate_deployment_table:grant(Id, Options, maps:get(deployment, Order, none)),
    {quorate_etf:decode(Spec), Options, quorate_start_state:open(Id, Epoch, Options, Order),
     maps:get(restore, Order, none)}.

start(Spec, Options, From, State) ->
    start(quorate_spec:parse(Spec), quorate_spec:checkpoint(Options),
          quorate_spec:restarts(Options), From, State#state{options = Options}).

start({ok, Child}, {ok, Checkpoint}, {ok, Limit}, From, State) ->
    start_from(From, configure(Checkpoint, State#state{child = Child, limit = Limit}));
start(Child, Checkpoint, Limit, _, State) ->
    [Reason | _] = [Reason || {error, Reason} <- [Child, Checkpoint, Limit]],
    {stop, {shutdown, {failed, Reason}}, State}.

start_from({none, Recovered}, State) ->
    start_child(Recovered, State);
start_from({{Copy, How}, Start}, State) ->
    #state{id = Id, epoch = Epoch, options = Options} = State,
    {Value, _} = Recovered = quorate_start_state:value(Start),
    Beginning = maps:merge(maps:from_list([Start || element(1, Start) =:= chain]),
                           #{id => Id, epoch => Epoch, options => Options, copy => Copy, how => How,
                             recovered => Recovered}),
    case quorate_conflict:begin_with(Beginning, Value) of
        {ok, Begun} -> start_child(Begun, State);
        {error, Reason} -> {stop, {shutdown, {failed, {restore, Reason}}}, State}
    end.

start_child(Start, #state{id = Id, epoch = Epoch, options = Options, child = Child} = State) ->
    try quorate_start_state:hand_out({Id, Epoch}, Options, Child, Start) of
        Context -> call_start(Context, State)
    catch
        error:badarg -> failed(unreadable, State)
    end.

call_start(_, #state{child = #{needs_isolation := true}, options = Options} = State)
  when not is_map_key(isolation, Options) ->
    failed(not_isolated, State);
call_start(#{version := Version} = Context, #state{child = Child, options = Options} = State) ->
    {M, F, Args} = case Options of
                       #{isolation := _} -> {quorate_isolated, start_link, [Child, Options]};
                       #{} -> map_get(start, Child)
                   end,
    Since = quorate_telemetry:now(),
    ok = watch_budget(starting, State),
    try apply(M, F, Args ++ [Context]) of
        {ok, Pid} when node(Pid) =:= node() -> started(Pid, {Version, Since}, State);
        {ok, Pid, _} when node(Pid) =:= node() -> started(Pid, {Version, Since}, State);
        {error, Reason} -> failed(Reason, State);
        ignore -> failed(ignore, State);
        Other -> failed({bad_return, Other}, State)
    catch
        exit:Reason -> failed(Reason, State);
        Class:Reason:Stack -> failed({Class, Reason, Stack}, State)
    end.

%% Usually linked already; linking again changes nothing.
started(Pid, {Version, Since}, #state{id = Id, epoch = Epoch, agent = Agent} = State) ->
    true = link(Pid),
    ok = quorate_origin:pass_on(Id, Pid),
    Child = quorate_spec:adapt(State#state.child, Pid),
    Loop = quorate_crash_loop:started(quorate_deadline:in(0), State#state.loop),
    State1 = note_unsaved(State#state{pid = Pid, last = [Pid], child = Child, loop = Loop}),
    Agent ! {sandbox, self(), {started, Pid}},
    ok = quorate_start_state:started(Id, State#state.options, Pid),
    ok = quorate_telemetry:started({Id, Epoch}, Pid, Version, Since),
    {noreply, watch(State1), hibernate}.

%% The members have checked the option.
watch(#state{id = Id, pid = Pid, options = Options, idleness = Before} = State) ->
    _ = is_pid(Pid) andalso watch_budget(Pid, State),
    ok = quorate_server_table:put_options(Id, State#state.child, Options),
    After = maps:get(sleep_after, Options, infinity),
    put_watch(quorate_idleness:watch(Id, After, Pid, Before), State#state.checkpoints, State).

put_watch(Watch, Checkpoints, State) ->
    State#state{idleness = Watch,
                checkpoints = quorate_checkpoint_scheduler:follow(Watch, Checkpoints)}.

watch_budget(Child, #state{id = Id, leader = Leader, options = Options}) ->
    quorate_budget:watch({Id, Leader}, Options, Child).

%% Another worker would be no help, so a sandbox that restarts too often is halted.
over_budget(Action, Reason, #state{child = #{restart := Restart}, limit = {Max, Period}} = State) ->
    Now = quorate_deadline:now_ms(),
    Recent = [At || At <- State#state.overruns, Now - At < max(Period, ?BUDGET_RESTARTS_MS)],
    case Action =:= restart andalso Restart =/= temporary andalso length(Recent) < Max of
        true ->
            ok = quorate_telemetry:crashed(State#state.id, State#state.epoch, Reason, restart),
            restart(State#state{pid = undefined, overruns = [Now | Recent]});
        false ->
            failed({quorate_halt, Reason}, State)
    end.

failed({shutdown, {quorate_halt, _} = Reason}, State) ->
    failed(Reason, State);
failed(Reason, State) ->
    receive
        {over_budget, starting, _, Why} -> finish({failed, {quorate_halt, Why}}, State)
    after 0 ->
        finish({failed, Reason}, State)
    end.

%% A server that has no state any more (quorate_server.hrl).
ended({shutdown, quorate_delete} = Reason, State) ->
    finish({stopped, Reason}, State);
ended({shutdown, {quorate_halt, _}} = Reason, State) ->
    failed(Reason, State);
ended(Reason, #state{child = #{restart := Restart}, limit = {Max, Period}} = State) ->
    #state{id = Id, epoch = Epoch} = State,
    Now = quorate_deadline:now_ms(),
    Recent = [At || At <- State#state.restarts, Now - At < Period],
    Restarts = quorate_spec:restarts(during_stop(Restart), Reason),
    ok = quorate_deployment_table:count(Id, case Restarts of true -> crashes; false -> exits end),
    Kind = case State#state.options of #{isolation := _} -> isolated; #{} -> plain end,
    Next = quorate_crash_loop:crashed(Now, Kind, {Max, Period}, State#state.loop),
    case {Restarts, length(Recent) < Max andalso Next} of
        {false, _} ->
            ok = log_deletion(Reason, State),
            finish({stopped, final(Restart, Reason)}, State);
        {true, {restart, Loop}} ->
            ok = quorate_telemetry:crashed(Id, Epoch, Reason, restart),
            restart(State#state{restarts = [Now | Recent], loop = Loop});
        {true, _} ->
            ok = quorate_telemetry:crashed(Id, Epoch, Reason, give_up),
            failed(Reason, State)
    end.

%% Sandboxes that are handed over send `shutdown' to all processes that are linked to them.
during_stop(Restart) ->
    case Restart =:= transient andalso quorate_leaving:is_announced() of
        true -> unless_stopped;
        false -> Restart
    end.

log_deletion(Reason, #state{id = Id, epoch = Epoch, child = #{restart := Restart}}) ->
    logger:notice("quorate: sandbox ~ts, epoch ~b, is deleted with its state: its child exited "
                  "with reason ~0tP, and has restart => ~ts", [Id, Epoch, Reason, 30, Restart]).

%% The agent waits for processes that have not ended after this.
finish(End, State) ->
    case sweep(State) of
        ok -> {stop, {shutdown, End}, State};
        left -> {stop, {shutdown, {left, End}}, State}
    end.

%% Kills the processes that an ended child was not linked with.
sweep(#state{id = Id, epoch = Epoch, leader = Leader, last = Last}) ->
    ok = quorate_start_state:close(Id, Epoch),
    quorate_cleanup:sweep(Leader, Last).

%% A temporary child is never restarted after its end, so a failure counts as a shutdown.
final(temporary, normal) -> normal;
final(temporary, Reason) -> {shutdown, Reason};
final(_, Reason) -> Reason.

%% Restarts the child once the last process of the previous one has ended, so that there are
%% never two.
restart(State) ->
    State1 = note_unsaved(without_saver(State)),
    case sweep(State1) of
        ok ->
            recover(State1);
        left ->
            _ = erlang:send_after(?RECOVER_RETRY_MS, self(), restart),
            {noreply, complain({restart, processes_left}, State1)}
    end.

recover(#state{id = Id, epoch = Epoch, options = Options, recover_ms = Ms} = State) ->
    case quorate_start_state:recover(Id, Epoch, Options, Ms) of
        {ok, Start} ->
            start_child(Start, State#state{recover_ms = ?RECOVER_MS});
        {error, Reason} ->
            _ = erlang:send_after(?RECOVER_RETRY_MS, self(), restart),
            {noreply, complain({recovery, Reason}, State#state{recover_ms = longer(Reason, Ms)})}
    end.

longer(timeout, Ms) -> min(2 * Ms, ?RECOVER_MAX_MS);
longer(_, _) -> ?RECOVER_MS.

stop_child(State) ->
    stop_child(quorate_freeze:new(), State).

%% Without automatic checkpoints nothing is lost if the servers keep running while they terminate.
stop_child(Freeze, #state{pid = Pid, child = #{shutdown := Shutdown}, checkpoints = Checkpoints})
  when is_pid(Pid), Shutdown =/= brutal_kill ->
    true = exit(Pid, shutdown),
    Held = case quorate_checkpoint_scheduler:is_automatic(Checkpoints) of
               true -> Freeze;
               false -> ok = quorate_freeze:thaw(Freeze), quorate_freeze:new()
           end,
    quorate_handover:await_exit(Pid, Held, quorate_deadline:in(min(Shutdown, ?SHUTDOWN_MAX_MS)));
stop_child(_, _) ->
    ok.

%% Internals: checkpoints

%% Options that can't be read leave the earlier ones in force; the next start fails with them.
changed(Options, State) ->
    case {quorate_spec:checkpoint(Options), quorate_spec:restarts(Options)} of
        {{ok, Checkpoint}, {ok, Limit}} ->
            ok = quorate_start_state:changed(State#state.id, State#state.epoch, Options,
                                         State#state.pid),
            _ = [Pid ! {quorate_isolated, {options, Options}}
                 || is_map_key(isolation, Options), Pid <- [State#state.pid], is_pid(Pid)],
            configure(Checkpoint, watch(State#state{options = Options, limit = Limit}));
        {Checkpoint, Limit} ->
            complain({options, [Reason || {error, Reason} <- [Checkpoint, Limit]]}, State)
    end.

configure(Given, #state{options = Options, checkpoints = Checkpoints} = State) ->
    Checkpoint = case {Given, Options} of
                     {#{}, #{isolation := _}} -> Given#{callback := {quorate_isolated, take}};
                     _ -> Given
                 end,
    note_unsaved(State#state{checkpoints = quorate_checkpoint_scheduler:configure(Checkpoint,
                                                                                  Checkpoints)}).

%% Restarts the child under a new policy, which applies even if other options are invalid.
isolate(#{isolation := Policy} = Options, #state{id = Id, pid = Pid, leader = Leader} = Before) ->
    ok = quorate_node_table:delete_child(Id, Leader),
    Running = without_saver(release(Before)),
    Stopped = case settle(leave, quorate_deadline:in(?MOVE_MS), Running) of
                  {ok, Freeze} ->
                      ok = quorate_chain_writer:settle(Id, quorate_freeze:pids(Freeze)),
                      ok = stop_child(Freeze, Running),
                      Running;
                  {error, Reason} ->
                      ok = stop_child(Running),
                      complain({not_settled, Reason}, Running)
              end,
    State = changed(Options, Stopped#state{pid = undefined,
                                           options = (Before#state.options)#{isolation => Policy}}),
    case Pid of
        undefined -> {noreply, State}; % a restart is under way
        _ -> restart(State)
    end.

%% The agent reports a sandbox that is handed over while this is set.
note_unsaved(#state{id = Id, checkpoints = Checkpoints} = State) ->
    ok = quorate_node_table:put_unsaved(
           Id, is_pid(running(State))
               andalso quorate_checkpoint_scheduler:is_automatic(Checkpoints)),
    State.

%% The child, if a checkpoint can be taken of it now.
running(#state{held = none, pid = Pid}) -> Pid;
running(_) -> undefined.

request_checkpoint(Caller, #state{idleness = Watch, checkpoints = Checkpoints} = State) ->
    checkpoint_step(quorate_checkpoint_scheduler:request(Caller, running(State), Watch,
                                                         Checkpoints), State).

checkpoint_step({ok, Watch, Checkpoints}, State) ->
    {noreply, put_watch(Watch, Checkpoints, State), hibernate};
checkpoint_step({stale, Watch, Checkpoints}, State) ->
    stale(put_watch(Watch, Checkpoints, State)).

stale(#state{mode = available, agent = Agent} = State) ->
    Agent ! {sandbox, self(), stale},
    {noreply, State};
stale(#state{pid = undefined} = State) ->
    {noreply, State};
stale(State) ->
    finish({stopped, stale_epoch}, State).

without_saver(#state{idleness = Watch, checkpoints = Checkpoints} = State) ->
    {Watch1, Checkpoints1} = quorate_checkpoint_scheduler:cancel(Watch, Checkpoints),
    put_watch(quorate_idleness:unpark(Watch1), Checkpoints1, State).

%% Internals: graceful stops

%% From now on callers of this node wait for the next owner.
stop_gracefully(Purpose, Until, End, #state{id = Id, leader = Leader} = State) ->
    ok = quorate_node_table:delete_child(Id, Leader),
    State1 = without_saver(State),
    case settle(Purpose, Until, State1) of
        {ok, Freeze} ->
            stop_settled(Freeze, End, State1);
        {error, Reason} ->
            State2 = complain({not_settled, Reason}, State1),
            _ = End =:= rollback orelse stop_child(State2), % a hung release is killed
            finish({stopped, End}, State2)
    end.

move_now(Purpose, End, #state{id = Id, leader = Leader} = State) ->
    _ = quorate_node_table:child(Id) =:= error orelse quorate_task_wait:before_move(Id),
    ok = quorate_node_table:delete_child(Id, Leader),
    State1 = without_saver(State),
    case settle(Purpose, quorate_deadline:in(?MOVE_MS), State1) of
        {ok, Freeze} ->
            stop_settled(Freeze, End, State1);
        {error, {stale_epoch, _}} ->
            {noreply, _} = stay(not_saved, State1),
            stale(State1);
        {error, Reason} ->
            stay(not_saved, complain({Purpose, Reason}, State1))
    end.

settle(_, _, #state{pid = undefined}) ->
    {ok, quorate_freeze:new()};
settle(Purpose, Until, #state{id = Id, pid = Pid, checkpoints = Checkpoints}) ->
    quorate_handover:settle(Pid, #{id => Id, purpose => Purpose, until => Until,
                                   checkpoints => Checkpoints}).

stop_settled(Freeze, End, #state{id = Id} = State) ->
    ok = quorate_node_table:put_unsaved(Id, false),
    ok = quorate_chain_writer:settle(Id, quorate_freeze:pids(Freeze)),
    ok = stop_child(Freeze, State),
    finish({stopped, End}, State).

save_and_hold(Holder, Purpose, Until, #state{mode = Mode, checkpoints = Checkpoints} = State) ->
    case quorate_checkpoint_scheduler:is_automatic(Checkpoints)
        andalso settle(Purpose, Until, State) of
        false ->
            {true, State};
        {ok, Freeze} when Mode =:= strong ->
            Ref = erlang:monitor(process, Holder, [{tag, released}]),
            {true, State#state{held = {Freeze, Ref}}};
        {ok, Freeze} ->
            ok = quorate_freeze:thaw(Freeze),
            {true, State};
        {error, Reason} ->
            {false, complain({hold, Reason}, State)}
    end.

release(#state{held = none} = State) ->
    State;
release(#state{held = {Freeze, Ref}} = State) ->
    true = erlang:demonitor(Ref),
    State1 = note_unsaved(State#state{held = none}),
    ok = quorate_freeze:thaw(Freeze),
    State1.

stay(Why, #state{agent = Agent} = State) ->
    Agent ! {sandbox, self(), {stays, Why}},
    {noreply, State}.

%% Internals: giving up

give_up(OwnerEpoch, OwnerMode, #state{id = Id, epoch = Epoch, agent = Agent} = State) ->
    Given = quorate_checkpoint_scheduler:take(State#state.pid, State#state.checkpoints),
    Finished = finish({stopped, not_owner}, State),
    {group_leader, Leader} = process_info(Agent, group_leader),
    ok = quorate_conflict:surrender(
           maps:merge(#{id => Id, epoch => Epoch, owner_epoch => OwnerEpoch,
                        origin => quorate_deployment_table:origin(Id),
                        policy => policy(OwnerMode, State)}, Given), Leader),
    Finished.

%% The options of a provisional sandbox don't decide about a strong owner: the two have the
%% same id, but need not be the same sandbox.
policy(strong, #state{epoch = 0}) -> registered;
policy(_, #state{options = Options}) -> quorate_conflict:policy(Options).

%% Logs a complaint only when it changes.
complain(Complaint, #state{complaint = Complaint} = State) ->
    State;
complain({What, Reason} = Complaint, #state{id = Id, epoch = Epoch} = State) ->
    logger:warning("quorate: sandbox ~ts, epoch ~b: ~ts: ~0tP",
                   [Id, Epoch, explain(What), Reason, 30]),
    State#state{complaint = Complaint}.

explain(move) -> "not moved, because its calls or its final checkpoint did not finish";
explain(sleep) -> "stays awake, because its calls or its final checkpoint did not finish";
explain(not_settled) -> "is stopped although its calls or its final checkpoint did not finish";
explain(hold) -> "no final checkpoint, although its node or the majority is about to stop";
explain(allow_move) -> "not moved, because its allow_move callback failed";
explain(options) -> "keeps its options, because the new options are invalid";
explain(recovery) -> "its restart waits until its state can be read";
explain(restart) -> "its restart waits until the processes of the crashed child have exited".
