%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs one sandbox on this node, under one epoch: starts the user's child, restarts it
%% a few times if it fails, takes checkpoints, and stops it.
%%
%% After each start of the child it sends the agent `{sandbox, self(), {started, Child}}'.
%% Its own exit reason tells how the sandbox ended: `{shutdown, End}', or
%% `{shutdown, {left, End}}' if some of its processes have not ended yet.
%%
%% A child that is restarted under the same epoch gets the newest acknowledged state, like
%% one that starts elsewhere. It has to wait until that state can be read, because an older
%% state would undo acknowledged changes.
%%
%% A checkpoint is refused if there is a newer epoch. A strong sandbox then ends. An
%% available one goes on and sends its agent `{sandbox, self(), stale}': the member decides
%% about it.
-module(quorate_sandbox).
-behaviour(gen_server).

-export([start_link/1, start/2, stop/2, hand_over/1, move/2, surrender/3, take_over/2,
         change/2]).
-export([save/2, give/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([arguments/0, order/0, ending/0]).

-type arguments() :: #{id := quorate:id(), epoch := quorate:epoch(),
                       mode := quorate_sandbox_table:mode(), agent := pid(), leader := pid()}.
%% The user's terms stay in external term format, since not every node can decode them all.
-type order() :: #{spec := binary(), options := binary(),
                   state := none | {quorate:version(), binary()},
                   restore => none | {pos_integer(), take | resolve}}.

-type ending() :: {failed | stopped, Reason :: term()}.

%% Doubles after each timeout, since a big state may need a slow link.
-define(RECOVER_MS, 2000).
-define(RECOVER_MAX_MS, 128000).
-define(RECOVER_RETRY_MS, 500).
-define(CHECKPOINT_MS, 5000).
-define(LAST_CHECKPOINT_MS, 2000).
%% A move can be tried again, so the child gets more time to finish what it does.
-define(MOVE_MS, 10000).
%% Limits the shutdown time of a specification, because a caller waits for the stop.
-define(SHUTDOWN_MAX_MS, 30000).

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
         checkpoint = none :: quorate_spec:checkpoint() | none,
         timer :: reference() | undefined,      % until the next checkpoint
         saver :: {pid(), reference()} | undefined,
         recover_ms = ?RECOVER_MS :: pos_integer(),
         saved :: binary() | undefined,         % digest of the last checkpoint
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

%% @doc As {@link stop/2}, after a last checkpoint if the sandbox has checkpoints, and after the
%% child has answered its callers.
-spec hand_over(pid()) -> ok.
hand_over(Sandbox) ->
    gen_server:cast(Sandbox, hand_over).

%% @doc As {@link hand_over/1}. But if a module of the user's forbids it, or the state can't be
%% saved, the child goes on, and the agent gets `{sandbox, Sandbox, {stays, Why}}'. `nowhere': it
%% sleeps, and goes on when somebody calls it.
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

-spec init(arguments()) -> no_return().
init(#{id := Id, epoch := Epoch, mode := Mode, agent := Agent, leader := Leader}) ->
    _ = process_flag(trap_exit, true),
    true = group_leader(Leader, self()),
    gen_server:enter_loop(?MODULE, [], #state{id = Id, epoch = Epoch, mode = Mode, agent = Agent,
                                              leader = Leader}).

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) ->
          {noreply, #state{}} | {noreply, #state{}, hibernate}
        | {stop, {shutdown, term()}, #state{}}.
handle_cast({start, Order}, State) ->
    try read(Order) of
        {Spec, Options, Recovered, Restore} ->
            start(Spec, Options, {Restore, Recovered}, State)
    catch
        error:badarg -> {stop, {shutdown, {failed, unreadable}}, State}
    end;
handle_cast({take_over, Epoch}, #state{id = Id, epoch = Before} = State) ->
    ok = quorate_telemetry:taken_over(Id, Epoch, Before),
    %% A checkpoint that is under way is of the epoch before, and refused.
    {noreply, (without_saver(State))#state{epoch = Epoch}};
handle_cast({change, Options}, State) ->
    {noreply, changed(binary_to_term(Options), State)};
handle_cast({stop, restore}, State) ->
    ok = last_checkpoint(State),
    ok = stop_child(State),
    finish({stopped, restore}, State);
handle_cast({surrender, OwnerEpoch, OwnerMode}, State) ->
    give_up(OwnerEpoch, OwnerMode, State);
handle_cast({stop, Reason}, State) ->
    ok = stop_child(State),
    finish({stopped, Reason}, State);
handle_cast(hand_over, #state{id = Id, leader = Leader} = State) ->
    %% From now on callers of this node wait for the next owner.
    ok = quorate_node_table:delete_child(Id, Leader),
    Settled = settle(?LAST_CHECKPOINT_MS, State),
    _ = is_atom(Settled) orelse complain({last_checkpoint, Settled}, State),
    hand_over_now(Settled, handed_over, State);
handle_cast({move, nowhere}, State) ->
    move_now(settle(?MOVE_MS, State), asleep, State);
handle_cast({move, To}, #state{id = Id, options = Options} = State) ->
    case quorate_move_policy:ask(Options, Id, To) of
        ok -> move_now(settle(?MOVE_MS, State), handed_over, State);
        {error, forbidden} -> stay(forbidden, State);
        {error, Reason} -> stay(forbidden, complain({allow_move, Reason}, State))
    end;
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) ->
          {noreply, #state{}} | {noreply, #state{}, hibernate}
        | {stop, {shutdown, term()}, #state{}}.
handle_info({'EXIT', Pid, Reason}, #state{pid = Pid} = State) ->
    ended(Reason, State#state{pid = undefined});
handle_info(restart, State) ->
    restart(State);
handle_info({timeout, Timer, checkpoint}, #state{timer = Timer} = State) ->
    {noreply, schedule(save(State))};
handle_info({'DOWN', Ref, process, Pid, Result}, #state{saver = {Pid, Ref}} = State) ->
    {Outcome, Watch} = quorate_idleness:saved(Result, State#state.idleness),
    saved(Outcome, State#state{saver = undefined, idleness = Watch});
handle_info(Message, #state{idleness = Watch} = State) ->
    {noreply, State#state{idleness = quorate_idleness:handle(Message, Watch)}}.

%% Internals: the child

read(#{spec := Spec, options := Options, state := Recovered} = Order) ->
    {binary_to_term(Spec), binary_to_term(Options), recovered(Recovered),
     maps:get(restore, Order, none)}.

recovered(none) -> {undefined, undefined};
recovered({Version, Value}) -> {{ok, binary_to_term(Value)}, Version}.

start(Spec, Options, From, State) ->
    start(quorate_spec:parse(Spec), quorate_spec:checkpoint(Options),
          quorate_spec:restarts(Options), From, State#state{options = Options}).

start({ok, Child}, {ok, Checkpoint}, {ok, Limit}, From, State) ->
    start_from(From, schedule(State#state{child = Child, checkpoint = Checkpoint,
                                          limit = Limit}));
start(Child, Checkpoint, Limit, _, State) ->
    [Reason | _] = [Reason || {error, Reason} <- [Child, Checkpoint, Limit]],
    {stop, {shutdown, {failed, Reason}}, State}.

start_from({none, Recovered}, State) ->
    start_child(Recovered, State);
start_from({{Copy, How}, {Value, _} = Recovered}, State) ->
    #state{id = Id, epoch = Epoch, options = Options} = State,
    Beginning = #{id => Id, epoch => Epoch, options => Options, copy => Copy, how => How,
                  recovered => Recovered},
    case quorate_conflict:begin_with(Beginning, Value) of
        {ok, Begun} -> start_child(Begun, State);
        {error, Reason} -> {stop, {shutdown, {failed, {restore, Reason}}}, State}
    end.

start_child({Value, Version}, #state{id = Id, epoch = Epoch, child = Child} = State) ->
    #{start := {M, F, Args}} = Child,
    Since = quorate_telemetry:now(),
    Context = #{id => Id, epoch => Epoch, state => Value, version => Version},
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
    Agent ! {sandbox, self(), {started, Pid}},
    ok = quorate_telemetry:started({Id, Epoch}, Pid, Version, Since),
    {noreply, watch(State#state{pid = Pid, last = [Pid]}), hibernate}.

%% The members have checked the option.
watch(#state{id = Id, pid = Pid, options = Options, idleness = Before} = State) ->
    After = maps:get(sleep_after, Options, infinity),
    State#state{idleness = quorate_idleness:watch(Id, After, Pid, Before)}.

failed(Reason, State) ->
    finish({failed, Reason}, State).

ended(Reason, #state{child = #{restart := Restart}, limit = {Max, Period}} = State) ->
    #state{id = Id, epoch = Epoch} = State,
    Now = erlang:monotonic_time(millisecond),
    Recent = [At || At <- State#state.restarts, Now - At < Period],
    case {quorate_spec:restarts(Restart, Reason), length(Recent) < Max} of
        {false, _} ->
            finish({stopped, final(Restart, Reason)}, State);
        {true, true} ->
            ok = quorate_telemetry:crashed(Id, Epoch, Reason, restart),
            restart(State#state{restarts = [Now | Recent]});
        {true, false} ->
            ok = quorate_telemetry:crashed(Id, Epoch, Reason, give_up),
            failed(Reason, State)
    end.

%% The agent waits for processes that have not ended after this.
finish(End, State) ->
    case sweep(State) of
        ok -> {stop, {shutdown, End}, State};
        left -> {stop, {shutdown, {left, End}}, State}
    end.

%% Kills the processes that an ended child was not linked with.
sweep(#state{leader = Leader, last = Last}) ->
    quorate_cleanup:sweep(Leader, Last).

%% A temporary child is never restarted after its end, so a failure counts as a shutdown.
final(temporary, normal) -> normal;
final(temporary, Reason) -> {shutdown, Reason};
final(_, Reason) -> Reason.

%% Restarts the child once the last process of the previous one has ended, so that there are
%% never two.
restart(State) ->
    State1 = without_saver(State),
    case sweep(State1) of
        ok ->
            recover(State1);
        left ->
            _ = erlang:send_after(?RECOVER_RETRY_MS, self(), restart),
            {noreply, complain({restart, processes_left}, State1)}
    end.

without_saver(#state{saver = undefined} = State) ->
    State;
without_saver(#state{saver = {_, Ref}} = State) ->
    true = erlang:demonitor(Ref, [flush]),
    {_, Watch} = quorate_idleness:saved(undefined, State#state.idleness),
    State#state{saver = undefined, idleness = Watch}.

%% A provisional sandbox has no acknowledged state.
recover(#state{epoch = 0} = State) ->
    start_child({undefined, undefined}, State);
recover(#state{id = Id, recover_ms = Ms} = State) ->
    case quorate_client:recover_state(Id, Ms) of
        {ok, Value, Version} ->
            start_child({{ok, Value}, Version}, State#state{recover_ms = ?RECOVER_MS});
        {error, not_found} ->
            start_child({undefined, undefined}, State);
        {error, Reason} ->
            _ = erlang:send_after(?RECOVER_RETRY_MS, self(), restart),
            {noreply, complain({recovery, Reason}, State#state{recover_ms = longer(Reason, Ms)})}
    end.

longer(timeout, Ms) -> min(2 * Ms, ?RECOVER_MAX_MS);
longer(_, _) -> ?RECOVER_MS.

stop_child(#state{pid = Pid, child = #{shutdown := Shutdown}})
  when is_pid(Pid), Shutdown =/= brutal_kill ->
    true = exit(Pid, shutdown),
    receive
        {'EXIT', Pid, _} -> ok
    after min(Shutdown, ?SHUTDOWN_MAX_MS) ->
        ok
    end;
stop_child(_) ->
    ok.

%% Internals: checkpoints

schedule(#state{checkpoint = none} = State) ->
    State;
schedule(#state{checkpoint = #{interval := Interval}} = State) ->
    State#state{timer = erlang:start_timer(Interval, self(), checkpoint)}.

%% Options that can't be read leave the earlier ones in force; the next start fails with them.
changed(Options, State) ->
    case {quorate_spec:checkpoint(Options), quorate_spec:restarts(Options)} of
        {{ok, Checkpoint}, {ok, Limit}} ->
            checkpoints(Checkpoint, watch(State#state{options = Options, limit = Limit}));
        {Checkpoint, Limit} ->
            complain({options, [Reason || {error, Reason} <- [Checkpoint, Limit]]}, State)
    end.

checkpoints(Checkpoint, #state{checkpoint = Checkpoint} = State) ->
    State;
checkpoints(Checkpoint, #state{timer = Timer} = State) ->
    _ = is_reference(Timer) andalso erlang:cancel_timer(Timer),
    schedule(State#state{checkpoint = Checkpoint}).

%% Saves in a process of its own, so that a child that doesn't answer delays no stop. A
%% provisional sandbox has no replicas to save to.
save(#state{epoch = 0} = State) ->
    State;
save(#state{pid = Pid, saver = undefined, idleness = Watch} = State) when is_pid(Pid) ->
    {Saver, Watch1} = quorate_idleness:start_save(fun() -> replicate(?CHECKPOINT_MS, State) end,
                                                  Watch),
    State#state{saver = Saver, idleness = Watch1};
save(State) ->
    State.

%% @private
-spec save(pos_integer(), #state{}) -> no_return().
save(Timeout, State) ->
    exit(replicate(Timeout, State)).

replicate(Timeout, #state{id = Id, epoch = Epoch, pid = Pid} = State) ->
    #state{checkpoint = Checkpoint, saved = Saved} = State,
    Value = take(Pid, Checkpoint, Timeout),
    case erlang:md5(term_to_binary(Value)) of
        Saved ->
            unchanged;
        Digest ->
            case quorate_client:replicate_state(Id, Epoch, Value, #{timeout => Timeout}) of
                {ok, _} -> {saved, Digest};
                {error, Reason} -> {error, Reason}
            end
    end.

take(Pid, #{callback := get_state}, Timeout) -> quorate_checkpoint:take(Pid, Timeout);
take(Pid, #{callback := {Module, Function}}, _) -> Module:Function(Pid).

saved(unchanged, State) ->
    {noreply, State#state{complaint = undefined}};
saved({saved, Digest}, State) ->
    {noreply, State#state{saved = Digest, complaint = undefined}};
saved({error, {stale_epoch, _}}, #state{mode = available, agent = Agent} = State) ->
    Agent ! {sandbox, self(), stale},
    {noreply, complain({checkpoint, stale_epoch}, State)};
saved({error, {stale_epoch, _}}, #state{pid = Pid} = State) when is_pid(Pid) ->
    finish({stopped, stale_epoch}, State);
saved({error, Reason}, State) ->
    {noreply, complain({checkpoint, Reason}, State)};
saved(_, #state{pid = undefined} = State) ->
    {noreply, State};
saved(Crash, State) ->
    {noreply, complain({checkpoint, Crash}, State)}.

last_checkpoint(#state{checkpoint = none}) ->
    ok;
last_checkpoint(#state{epoch = 0}) ->
    ok;
last_checkpoint(#state{pid = undefined}) ->
    ok;
last_checkpoint(State) ->
    {Pid, Ref} = spawn_monitor(?MODULE, save, [?LAST_CHECKPOINT_MS, State]),
    receive
        {'DOWN', Ref, process, Pid, Outcome} ->
            case Outcome of
                unchanged -> ok;
                {saved, _} -> ok;
                Other -> _ = complain({last_checkpoint, Other}, State), ok
            end
    after ?LAST_CHECKPOINT_MS ->
        true = exit(Pid, kill),
        _ = complain({last_checkpoint, timeout}, State),
        ok
    end.

%% Internals: moving

%% Saves the last state, and lets the child finish its work, in a process of its own. After an
%% error the child goes on.
settle(_, #state{pid = undefined}) ->
    running;
settle(Timeout, #state{pid = Pid, saved = Saved} = State) ->
    {Settler, Ref} = spawn_monitor(quorate_handover, settle,
                                   [Pid, {can_suspend(State), Saved}, saver(Timeout, State)]),
    Result = receive
                 {'DOWN', Ref, process, Settler, {settled, Settled}} -> Settled;
                 {'DOWN', Ref, process, Settler, Crash} -> {error, Crash}
             after Timeout ->
                 true = exit(Settler, kill),
                 true = erlang:demonitor(Ref, [flush]),
                 {error, timeout}
             end,
    _ = is_atom(Result) orelse quorate_handover:resume(Pid),
    Result.

move_now({error, Reason}, _, State) ->
    {noreply, _} = stay(not_saved, State),
    saved({error, Reason}, State);
move_now(Settled, End, State) ->
    hand_over_now(Settled, End, State).

stay(Why, #state{agent = Agent} = State) ->
    Agent ! {sandbox, self(), {stays, Why}},
    {noreply, State}.

%% A callback of the user's may call the child.
can_suspend(#state{checkpoint = #{callback := {_, _}}}) -> false;
can_suspend(_) -> true.

saver(_, #state{checkpoint = none}) -> fun(_) -> unchanged end;
saver(_, #state{epoch = 0}) -> fun(_) -> unchanged end;
saver(Timeout, State) -> fun(Saved) -> replicate(Timeout, State#state{saved = Saved}) end.

%% A suspended child stops when its parent says so. One that another process has started has
%% to be resumed for that.
hand_over_now(suspended, End, #state{pid = Pid} = State) ->
    true = exit(Pid, shutdown),
    ok = quorate_handover:resume(Pid),
    hand_over_now(running, End, State);
hand_over_now(_, End, State) ->
    ok = stop_child(State),
    finish({stopped, End}, State).

%% Internals: giving up

give_up(OwnerEpoch, OwnerMode, #state{id = Id, epoch = Epoch, agent = Agent} = State) ->
    Given = given(State),
    Finished = finish({stopped, not_owner}, State),
    {group_leader, Leader} = process_info(Agent, group_leader),
    ok = quorate_conflict:surrender(
           maps:merge(#{id => Id, epoch => Epoch, owner_epoch => OwnerEpoch,
                        policy => policy(OwnerMode, State)}, Given), Leader),
    Finished.

%% The options of a provisional sandbox don't decide about a strong owner: the two have the
%% same id, but need not be the same sandbox.
policy(strong, #state{epoch = 0}) -> registered;
policy(_, #state{options = Options}) -> quorate_conflict:policy(Options).

given(#state{checkpoint = none}) ->
    #{state => undefined, why => no_checkpoint};
given(#state{pid = undefined}) ->
    #{state => undefined, why => not_running};
given(#state{pid = Child, checkpoint = Checkpoint}) ->
    {Pid, Ref} = spawn_monitor(?MODULE, give, [Child, Checkpoint]),
    receive
        {'DOWN', Ref, process, Pid, {given, Value}} -> #{state => {ok, Value}};
        {'DOWN', Ref, process, Pid, _} -> #{state => undefined, why => checkpoint_failed}
    after ?LAST_CHECKPOINT_MS ->
        true = erlang:demonitor(Ref, [flush]),
        true = exit(Pid, kill),
        #{state => undefined, why => checkpoint_timeout}
    end.

%% @private
-spec give(pid(), quorate_spec:checkpoint()) -> no_return().
give(Child, Checkpoint) ->
    exit({given, take(Child, Checkpoint, ?LAST_CHECKPOINT_MS)}).

%% Logs a complaint only when it changes.
complain(Complaint, #state{complaint = Complaint} = State) ->
    State;
complain(Complaint, #state{id = Id, epoch = Epoch} = State) ->
    logger:warning("quorate: sandbox ~ts, epoch ~b: ~0tp", [Id, Epoch, Complaint]),
    State#state{complaint = Complaint}.
