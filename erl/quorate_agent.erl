%% SPDX-License-Identifier: Apache-2.0
%% @doc Attaches this node to a member as a worker, and carries out the member's orders.
%%
%% ```
%%        attach, keepalive, started, failed, stopped, handed_over, detach, ...
%%   agent  ------------------------------------------------------------> member
%%     |    <------------------------------------------------------------
%%     |          attached, renewed, start, stop, confirm, ...
%%     +--> quorate_sandbox, one for each
%% '''
%%
%% Two pure modules decide: quorate_lease (may this node act, which member does it talk to)
%% and quorate_sandbox_table (what runs, what does an order mean). This module has the clock,
%% the processes and the messages. It ends the sandboxes when the lease expires, so it must
%% never block: other processes do whatever is slow or may be.
%%
%% Sandboxes of mode `available' outlive the lease. The next attach lists them under their
%% old epochs, and the member decides about each: it goes on under a new epoch, or ends.
%%
%% Provisional sandboxes start without a lease, under epoch 0: available ones, at the request
%% of a member that has no majority. Once attached, the agent offers them repeatedly until
%% the member has decided about each.
%%
%% A sandbox needs the other applications of its node. So the agent tells the member which
%% sandboxes it `serves': while the node starts, only those created here; from `leave' on,
%% none. Then it hands over all sandboxes, and gives the lease back once nothing depends on
%% it.
-module(quorate_agent).
-behaviour(gen_server).

-export([start_link/1, member_ready/1, member_event/1, await_attached/1, leave/0, know/1]).
-export([may_act/2, run/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(VERSION, 1).
-define(CALL_MS, 5000).
-define(FORGET_MS, 60000).
%% Longer than the orderly stop of any sandbox.
-define(STOP_MAX_MS, 40000).
-define(HANDOVER_MS, 12000).
-define(KILL_MS, 100).
%% Time for the release of the lease to reach the log.
-define(RELEASE_MS, 1000).
-define(RELEASE_LOOK_MS, 5).
-define(COMPLAIN_AGAIN_MS, 60000).
%% The number of remembered incarnations that available sandboxes have outlived.
-define(OUTLIVED_MAX, 16).

-type arguments() :: #{own := node() | undefined, others := [node()], capacity := map(),
                       max_load := quorate_admission:max_load()}.

-record(state,
        {lease :: quorate_lease:lease(),
         table = quorate_sandbox_table:new() :: quorate_sandbox_table:table(),
         namekeeper :: pid(),
         capacity :: map(),
         os :: quorate_os:identity(),
         admission :: quorate_admission:admission(),
         sender :: pid(),
         fence :: pid(),
         fenced_until :: term(),                       % the last lease that it was told
         watched :: {reference(), node()} | undefined, % monitor of the member
         connecting = #{} :: #{node() => pid()},       % a process that sets up the link
         timer :: reference() | undefined,
         due :: integer() | undefined,                 % when the timer fires
         outlived = [] :: [quorate_lease:incarnation()], % that available sandboxes outlived
         waiting = [] :: [gen_server:from()],          % callers of await_attached
         offers = quorate_provisional:new() :: quorate_provisional:offers(),
         serves :: quorate_boot:serves(),
         is_serves_due = false :: boolean(),           % to be sent to the member
         boot :: pid() | undefined,                    % ends when this node has started
         held = #{} :: #{quorate:id() => map()},       % orders that wait for `boot'
         leave_until :: integer() | undefined,         % undefined: this node doesn't leave
         leave_timer :: reference() | undefined,
         leavers = [] :: [gen_server:from()],          % callers of leave
         returns = [] :: [gen_server:from()],          % callers of hand_back
         refusal :: {term(), integer()} | undefined}). % the last one logged, and when

-spec start_link(arguments()) -> gen_server:start_ret().
start_link(Arguments) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Arguments, []).

%% @doc Tells the agent that the own member serves, after its start or a restart.
-spec member_ready(node()) -> ok.
member_ready(Member) ->
    gen_server:cast(?MODULE, {member_ready, Member}).

%% @doc Tells the agent that the own member has exited, has failed, or leads.
-spec member_event({member_exited | member_failed, node()}
                   | {member_leads, node(), quorate_lease:clock()}) -> ok.
member_event(Event) ->
    gen_server:cast(?MODULE, Event).

%% @doc Waits for a lease. Logs a notice if there is none in time.
-spec await_attached(timeout()) -> ok.
await_attached(Timeout) ->
    try
        gen_server:call(?MODULE, await_attached, Timeout)
    catch
        exit:{timeout, _} ->
            logger:notice("quorate: this node is not attached yet; "
                          "it goes on trying (members ~0tp)", [quorate_node_table:members()])
    end.

%% @doc Hands over all sandboxes before the node stops. Returns when they have ended; after
%% 12 s the rest is killed.
-spec leave() -> ok.
leave() ->
    try
        gen_server:call(?MODULE, leave, ?HANDOVER_MS + ?CALL_MS)
    catch
        exit:_ -> ok % There is no agent, or it has ended meanwhile.
    end.

%% @doc Tells the agent of further members that it can attach to.
-spec know([node()]) -> ok.
know(Members) ->
    gen_server:cast(?MODULE, {know, Members}).

%% @doc Returns whether the agent of a node holds the lease under which this epoch was
%% granted.
-spec may_act(node(), quorate:epoch()) -> boolean().
may_act(Node, Epoch) ->
    try
        gen_server:call({?MODULE, Node}, {may_act, Epoch}, ?CALL_MS)
    catch
        exit:_ -> false
    end.

%% @doc Returns the incarnation of the agent, which changes whenever this node loses its
%% lease; undefined without an agent.
-spec run() -> quorate_lease:incarnation() | undefined.
run() ->
    try
        gen_server:call(?MODULE, run, ?CALL_MS)
    catch
        exit:_ -> undefined
    end.

%% @doc Ends the sandboxes that a previous agent left: they have no lease any more.
-spec init(arguments()) -> {ok, #state{}}.
init(#{own := Own, others := Others, capacity := Capacity, max_load := MaxLoad}) ->
    _ = process_flag(trap_exit, true),
    _ = process_flag(priority, high),
    _ = process_flag(message_queue_data, off_heap),
    ok = quorate_os:hold_clock(),
    ok = quorate_lease_end:clear(),
    ok = end_rest(quorate_node_table:list()),
    Lease = quorate_lease:new(Own, Others, quorate_os:clock()),
    ok = quorate_node_table:put_members(quorate_lease:members(Lease)),
    _ = erlang:send_after(?FORGET_MS, self(), forget),
    Fence = quorate_fence:start_link(),
    Serves = quorate_boot:serves(),
    ok = quorate_node_table:put_booting(Serves =:= own),
    {ok, arm(#state{lease = Lease, capacity = Capacity, os = quorate_os:identity(),
                    serves = Serves,
                    boot = case Serves of
                               own -> quorate_boot:watch();
                               _ -> undefined
                           end,
                    admission = quorate_admission:new(MaxLoad, maps:get(sandboxes, Capacity),
                                                      quorate_cgroup:find(memory)),
                    fence = Fence,
                    namekeeper = quorate_namekeeper:start_link(Fence),
                    sender = quorate_sender:start_link()})}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call(await_attached, From, #state{lease = Lease, waiting = Waiting} = State) ->
    case quorate_lease:member(Lease) of
        undefined -> {noreply, State#state{waiting = [From | Waiting]}};
        _ -> {reply, ok, State}
    end;
handle_call({may_act, Epoch}, _, #state{lease = Lease} = State) ->
    {reply, quorate_lease:may_act(Epoch, quorate_os:clock(), Lease), State};
handle_call(run, _, #state{lease = Lease} = State) ->
    {reply, quorate_lease:incarnation(Lease), State};
handle_call(leave, From, #state{leavers = Leavers} = State) ->
    {noreply, check_left(begin_leaving(State#state{leavers = [From | Leavers]}))};
%% The cluster goes over into another one (quorate_merge). This node hands over its sandboxes
%% and gives its lease back, as if it left, and then looks for a new lease.
handle_call(hand_back, From, #state{returns = Returns} = State) ->
    {noreply, check_left(begin_leaving(State#state{returns = [From | Returns]}))};
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({member_ready, Member}, State) ->
    {noreply, step({member_ready, Member}, State)};
handle_cast({Kind, _} = Event, State) when Kind =:= member_exited; Kind =:= member_failed ->
    {noreply, step(Event, State)};
handle_cast({member_leads, _, _} = Event, State) ->
    {noreply, step(Event, State)};
handle_cast({know, Members}, State) ->
    #state{lease = Lease} = State1 = step({know, Members}, State),
    ok = quorate_node_table:put_members(quorate_lease:members(Lease)),
    {noreply, State1};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({timeout, Timer, tick}, #state{timer = Timer} = State) ->
    {noreply, step(tick, State#state{timer = undefined, due = undefined})};
handle_info({quorate, ?VERSION, start,
             #{id := _, epoch := _, spec := _, options := _, state := _} = Order}, State) ->
    {noreply, ordered_start(Order, on_time(State))};
handle_info({quorate, ?VERSION, stop, #{id := Id, epoch := Epoch, reason := not_owner,
                                        owner_epoch := Owner} = Order}, State)
  when is_integer(Owner) ->
    {noreply, ordered_surrender(Id, Epoch, {Owner, mode(Order)}, State)};
handle_info({quorate, ?VERSION, provisional,
             #{incarnation := _, member := _, number := _, id := _, spec := _,
               options := _} = Order}, State) ->
    {noreply, provisional(Order, on_time(State))};
handle_info({quorate, ?VERSION, running, #{incarnation := I, id := Id}}, State) ->
    {noreply, tell_running(I, Id, State)};
handle_info({quorate, ?VERSION, stop, #{id := Id, epoch := Epoch, moves := true} = Order},
            State) ->
    To = case Order of
             #{sleeps := true} -> nowhere;
             #{} -> maps:get(to, Order, undefined)
         end,
    {noreply, ordered_move(Id, Epoch, To, State)};
handle_info({quorate, ?VERSION, stop, #{id := Id, epoch := Epoch} = Order}, State) ->
    Reason = maps:get(reason, Order, shutdown),
    {noreply, ordered_stop(Id, Epoch, Reason, State)};
handle_info({quorate, ?VERSION, options, #{id := Id, epoch := Epoch, options := Options}},
            #state{table = Table} = State) ->
    _ = case quorate_sandbox_table:current(Id, Epoch, Table) of
            {ok, #{sandbox := Sandbox}} -> quorate_sandbox:change(Sandbox, Options);
            error -> it_starts_with_them
        end,
    {noreply, State};
handle_info({quorate, ?VERSION, confirm, #{id := Id, epoch := Epoch}}, State) ->
    {noreply, confirm(Id, Epoch, State)};
handle_info({quorate, ?VERSION, Kind, Body}, State)
  when Kind =:= attached; Kind =:= renewed; Kind =:= members; Kind =:= lease_lost;
       Kind =:= refused; Kind =:= probe ->
    {noreply, step({Kind, Body}, State)};
handle_info({quorate, Version, Kind, _}, State) ->
    logger:debug("quorate: a message that this version does not know: ~0tp ~0tp", [Version, Kind]),
    {noreply, State};
handle_info({sandbox, Sandbox, {started, Child}}, State) ->
    {noreply, started(Sandbox, Child, State)};
handle_info({sandbox, Sandbox, stale}, State) ->
    {noreply, stale(Sandbox, State)};
handle_info({sandbox, Sandbox, {stays, Why}}, State) ->
    {noreply, stays(Sandbox, Why, State)};
handle_info({'DOWN', Ref, process, _, _}, #state{watched = {Ref, Member}} = State) ->
    {noreply, step({down, Member}, State#state{watched = undefined})};
handle_info({'DOWN', _, process, Pid, Reason}, State) ->
    {noreply, ended(Pid, Reason, State)};
handle_info({stop_overdue, Sandbox}, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{lingers := false} = Box} -> {noreply, kill_box(Box, killed, State)};
        _ -> {noreply, State}
    end;
handle_info({processes_ended, Sandbox, Cause, End}, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, Box} -> {noreply, gone(Box, Cause, End, State)};
        error -> {noreply, State}
    end;
handle_info({timeout, Timer, offer}, #state{offers = Offers} = State) ->
    case quorate_provisional:is_due(Timer, Offers) of
        {true, Offers1} -> {noreply, offer(State#state{offers = Offers1})};
        false -> {noreply, State}
    end;
handle_info(forget, #state{table = Table} = State) ->
    _ = erlang:send_after(?FORGET_MS, self(), forget),
    {noreply, State#state{table = quorate_sandbox_table:forget(quorate_os:clock(), Table)}};
handle_info(leave_overdue, #state{leave_until = Until} = State) when Until =/= undefined ->
    {noreply, check_left(leave_overdue(State))};
handle_info({'EXIT', Boot, _}, #state{boot = Boot} = State) ->
    {noreply, has_booted(State#state{boot = undefined})};
handle_info({'EXIT', Sender, Reason}, #state{sender = Sender} = State) ->
    {stop, {sender, Reason}, State};
handle_info({'EXIT', Fence, Reason}, #state{fence = Fence} = State) ->
    {stop, {fence, Reason}, State};
handle_info({'EXIT', Keeper, Reason}, #state{namekeeper = Keeper} = State) ->
    {stop, {namekeeper, Reason}, State};
handle_info({fenced, Incarnation}, State) ->
    {noreply, step({lease_lost, #{incarnation => Incarnation}}, State)};
handle_info(_, State) ->
    {noreply, State}.

%% @doc An orderly stop takes last checkpoints, then gives the lease back, so that the
%% sandboxes start elsewhere at once.
-spec terminate(term(), #state{}) -> ok.
terminate(Reason, State) ->
    State1 = leave(Reason, State),
    {Boxes, _} = quorate_sandbox_table:take_all(State1#state.table),
    ok = end_all(Boxes, State1),
    ok = detach(State1),
    await_release(erlang:monotonic_time(millisecond) + ?RELEASE_MS).

%% Internals: the effects of the lease

step(Event, #state{lease = Lease} = State) ->
    {Effects, Lease1} = quorate_lease:step(Event, quorate_os:clock(), Lease),
    check_left(arm(fence(lists:foldl(fun effect/2, State#state{lease = Lease1}, Effects)))).

%% Tells the fence and everybody else when the lease ends, if that has changed.
fence(#state{lease = Lease, fence = Fence, fenced_until = Before} = State) ->
    Told = {quorate_lease:incarnation(Lease), quorate_lease:home(Lease)},
    Until = quorate_lease:ends(Lease),
    case {Told, Until} of
        Before ->
            State;
        Now ->
            ok = quorate_fence:lease(Fence, Told, left(Until)),
            ok = publish_end(quorate_lease:until(Lease), left(Until), Lease),
            State#state{fenced_until = Now}
    end.

publish_end(infinity, _, _) -> quorate_lease_end:clear();
publish_end(_, Left, Lease) -> quorate_lease_end:put(Left, quorate_lease:granted_after(Lease)).

left(infinity) -> infinity;
left(Until) -> max(0, Until - quorate_os:clock()).

effect({monitor, Member}, State) ->
    ok = unwatch(State),
    State1 = connect(Member, State),
    State1#state{watched = {erlang:monitor(process, {quorate, Member}), Member}};
effect({attach, Member, Incarnation, Clock}, #state{table = Table} = State) ->
    Body = #{pid => self(), incarnation => Incarnation, clock => Clock,
             capacity => State#state.capacity, os => State#state.os,
             running => quorate_sandbox_table:running(Table),
             provisional => quorate_sandbox_table:provisional(Table),
             serves => State#state.serves},
    say(Member, attach, Body, State);
effect({keepalive, Member, Incarnation, Clock}, #state{table = Table} = State) ->
    {Measured, State1} = take_load(State),
    Load = Measured#{sandboxes => quorate_sandbox_table:size(Table)},
    Heaviest = case quorate_node_table:take_heaviest() of
                   {ok, Lists} -> #{heaviest => Lists};
                   none -> #{}
               end,
    Names = case quorate_remembered:index() of
                none -> #{};
                Index -> #{names => Index}
            end,
    Body = maps:merge(Heaviest, Names),
    say(Member, keepalive, Body#{incarnation => Incarnation, clock => Clock, load => Load}, State1);
effect({names, News, Until}, State) ->
    ok = quorate_remembered:news(News, left(Until)),
    State;
effect({left, Member, Incarnation}, State) ->
    say(Member, left, #{incarnation => Incarnation}, State);
effect({detach, Member, Incarnation}, #state{outlived = Outlived} = State) ->
    Kind = case lists:member(Incarnation, Outlived) of
               true -> fenced;
               false -> detach
           end,
    say(Member, Kind, #{incarnation => Incarnation}, State);
effect({kill_all, Why}, #state{table = Table, fence = Fence} = State) ->
    ok = quorate_lease_end:clear(),
    ok = quorate_remembered:clear(),
    {Boxes, Table1} = quorate_sandbox_table:take_others(quorate_fence:end_leased(Fence), Table),
    lists:foreach(fun(Box) ->
                          ok = record_available_end(Box),
                          ok = tell_end(killed, lease_over, Box)
                  end, Boxes),
    State1 = lists:foldl(fun(Box, S) -> tell_asked(failed, killed, Box, S) end, State, Boxes),
    ok = delete(Boxes),
    Left = quorate_sandbox_table:size(Table1),
    logger:warning("quorate: lease over (~0tp), ~b sandboxes killed, ~b go on",
                   [Why, length(Boxes), Left]),
    outlived(Left, State1#state{table = Table1});
effect({attached, Member, Members}, #state{waiting = Waiting} = State) ->
    ok = quorate_node_table:put_members([Member | lists:delete(Member, Members)]),
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
    ok = record_lease(Member, State#state.lease),
    ok = quorate_remembered:attached(quorate_lease:id(State#state.lease)),
    logger:info("quorate: attached to ~ts", [Member], progress(Waiting)),
    offer(tell_serves(State#state{waiting = []}));
effect({members, Member, Members}, State) ->
    ok = quorate_node_table:put_members([Member | lists:delete(Member, Members)]),
    State;
effect({moving, From, Why}, State) ->
    logger:warning("quorate: member ~ts is ~ts; asking another one", [From, Why]),
    State;
effect({refused, {name_in_use, Holder, Refused} = Reason}, State)
  when is_binary(Holder), is_binary(Refused) ->
    refused(Reason, erlang:monotonic_time(millisecond), State);
effect({refused, Reason}, State) ->
    logger:debug("quorate: attach refused: ~0tp", [Reason]),
    State.

take_load(#state{admission = Admission} = State) ->
    case quorate_node_table:take_load() of
        {ok, #{cpu := Cpu} = Load} ->
            {Load, State#state{admission = quorate_admission:put_cpu(Cpu, Admission)}};
        none ->
            {#{}, State}
    end.

%% The first attachment is a progress report of the application's start. Elixir does not show
%% those, which keeps this line out of its first prompt.
progress([]) -> #{};
progress([_ | _]) -> #{domain => [otp, sasl]}.

refused(Reason, Now, #state{refusal = {Reason, At}} = State) when Now - At < ?COMPLAIN_AGAIN_MS ->
    State;
refused({name_in_use, Holder, Refused} = Reason, Now, State) ->
    logger:warning("quorate: another running node is named ~ts as well, and has the lease: it is "
                   "on the host ~0tp, this one on ~0tp; this one gets no work before that one has "
                   "ended", [node(), text(Holder), text(Refused)]),
    State#state{refusal = {Reason, Now}}.

text(Binary) ->
    case unicode:characters_to_list(Binary) of
        Text when is_list(Text) -> Text;
        _ -> Binary
    end.

%% Remembers an incarnation that available sandboxes have outlived. It is the one that the
%% fence was told last, since the lease has a new one by now.
outlived(Left, #state{fenced_until = {{Run, _}, _}, outlived = Outlived} = State) when Left > 0 ->
    State#state{outlived = lists:sublist([Run | Outlived], ?OUTLIVED_MAX)};
outlived(_, State) ->
    State.

%% Sets the one timer to the lease's next deadline.
arm(#state{lease = Lease, timer = Timer, due = Due} = State) ->
    case quorate_lease:deadline(Lease) of
        Due ->
            State;
        At ->
            _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
            State#state{timer = start_timer(left(At)), due = At}
    end.

start_timer(infinity) -> undefined;
start_timer(Delay) -> erlang:start_timer(Delay, self(), tick).

%% With `dist_auto_connect' set, the kernel may not connect nodes by itself, so the agent
%% does it. Connecting may take long. Messages sent meanwhile are lost, and sent again.
connect(Member, #state{connecting = Connecting} = State) ->
    case application:get_env(kernel, dist_auto_connect) =:= undefined
        orelse lists:member(Member, nodes(connected))
        orelse is_under_way(maps:get(Member, Connecting, undefined)) of
        true ->
            State;
        false ->
            Pid = spawn(net_kernel, connect_node, [Member]),
            State#state{connecting = Connecting#{Member => Pid}}
    end.

is_under_way(undefined) -> false;
is_under_way(Pid) -> is_process_alive(Pid).

unwatch(#state{watched = undefined}) ->
    ok;
unwatch(#state{watched = {Ref, _}}) ->
    true = erlang:demonitor(Ref, [flush]),
    ok.

%% Renews the lease first if that is due: thousands of orders may be in the mailbox.
on_time(#state{due = Due} = State) when is_integer(Due) ->
    case quorate_os:clock() >= Due of
        true -> step(tick, renewals(State));
        false -> State
    end;
on_time(State) ->
    State.

renewals(State) ->
    receive
        {quorate, ?VERSION, renewed, Body} -> renewals(step({renewed, Body}, State))
    after 0 ->
        State
    end.

%% Internals: orders and reports

ordered_start(_, #state{serves = none} = State) ->
    State;
ordered_start(#{id := Id, epoch := Epoch} = Order, State) ->
    #state{lease = Lease, table = Table} = State,
    case quorate_lease:may_act(Epoch, quorate_os:clock(), Lease)
        andalso quorate_sandbox_table:start(Id, Epoch, prior(Order, Table), Table) of
        false -> State;
        nothing -> State;
        {report, Report} -> report(Report, State);
        {take_over, Box} -> take_over(Epoch, Box, State);
        {surrender, #{epoch := Before}} ->
            ordered_surrender(Id, Before, {Epoch, mode(Order)}, State);
        {replace, Box} -> replace(Order, kill_box(Box, superseded, State));
        start -> admit(Order, State)
    end.

%% Starts a sandbox, or has it start elsewhere if this node has no room for it now.
admit(#{id := Id, epoch := Epoch} = Order, #state{table = Table} = State) ->
    {Answer, Admission} = quorate_admission:check(quorate_sandbox_table:size(Table),
                                                  State#state.admission),
    case Answer of
        ok ->
            start_or_hold(Order, State#state{admission = Admission});
        {lacks, What} ->
            {Report, Table1} = quorate_sandbox_table:refused(Id, Epoch, {refused, What},
                                                             quorate_os:clock(), Table),
            report(Report, State#state{admission = Admission, table = Table1})
    end.

%% Older members ignore `serves' and send all orders at once. An order for a sandbox of
%% another node waits here until this node has started.
start_or_hold(#{id := Id, epoch := Epoch} = Order, #state{serves = own, held = Held} = State) ->
    case {quorate_node_table:is_created_here(Id), Held} of
        {true, _} -> start(Order, State#state{held = maps:remove(Id, Held)});
        {false, #{Id := #{epoch := Later}}} when Later > Epoch -> State;
        {false, _} -> State#state{held = Held#{Id => Order}}
    end;
start_or_hold(Order, State) ->
    start(Order, State).

has_booted(#state{serves = own, held = Held} = State) ->
    ok = quorate_node_table:put_booting(false),
    logger:info("quorate: the system has started, ~b sandboxes have waited", [map_size(Held)]),
    lists:foldl(fun(Order, S) -> ordered_start(Order, on_time(S)) end,
                serve(all, State#state{held = #{}}), maps:values(Held));
has_booted(State) ->
    State.

serve(Serves, State) ->
    tell_serves(State#state{serves = Serves, is_serves_due = true}).

%% Tells the member what this node serves now, if that changed after the attach was sent.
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

%% A provisional sandbox goes on as the new one if both have the same specification and
%% options.
prior(#{prior := 0, id := Id, spec := Spec, options := Options}, Table) ->
    case quorate_sandbox_table:is_provisional(Id, {Spec, Options}, Table) of
        true -> 0;
        false -> none
    end;
prior(Order, _) ->
    maps:get(prior, Order, none).

%% Ends the old sandbox first. If some of its processes linger, the order is dropped; the
%% member repeats it.
replace(#{id := Id, epoch := Epoch} = Order, #state{table = Table} = State) ->
    case quorate_sandbox_table:start(Id, Epoch, none, Table) of
        start -> start_or_hold(Order, State);
        nothing -> State
    end.

start(#{id := Id, epoch := Epoch} = Order, State) ->
    case guarded(Order, State) of
        {ok, Leader} ->
            Sandbox = start(Order, Leader, State),
            Table = quorate_sandbox_table:add(Id, Epoch, mode(Order), {Sandbox, Leader},
                                              State#state.table),
            State#state{table = Table};
        over ->
            State
    end.

%% Starts a group leader and tells the fence of it.
guarded(Order, #state{fence = Fence}) ->
    Leader = quorate_group_leader:start(),
    case quorate_fence:guard(Fence, Leader, mode(Order)) of
        ok ->
            {ok, Leader};
        over ->
            true = exit(Leader, kill),
            over
    end.

start(#{id := Id, epoch := Epoch} = Order, Leader, State) ->
    Mode = mode(Order),
    ok = record_start(Id, Epoch, Mode, State),
    {ok, Sandbox} = quorate_sandbox_sup:start_sandbox(
                      #{id => Id, epoch => Epoch, mode => Mode, agent => self(),
                        leader => Leader}),
    _ = erlang:monitor(process, Sandbox),
    ok = quorate_fence:sandbox(State#state.fence, Leader, Sandbox),
    ok = quorate_sandbox:start(Sandbox, maps:with([spec, options, state, restore], Order)),
    Sandbox.

mode(#{mode := available}) -> available;
mode(_) -> strong.

%% Continues a sandbox that outlived its lease, and that no other worker has owned since: the
%% same processes go on under the new epoch, and number their writes from 1.
take_over(Epoch, #{id := Id, epoch := Before, mode := Mode} = Box, State) ->
    #{sandbox := Sandbox, leader := Leader} = Box,
    ok = quorate_journal:record(ended, #{id => Id, epoch => Before, code => taken_over}),
    ok = record_start(Id, Epoch, Mode, State),
    ok = quorate_node_table:add(Id, Epoch, Leader, Sandbox),
    ok = quorate_sandbox:take_over(Sandbox, Epoch),
    {Report, Table} = quorate_sandbox_table:take_over(Box, Epoch, State#state.table),
    ok = quorate_journal:record(running, #{id => Id, epoch => Epoch}),
    logger:notice("quorate: sandbox ~ts goes on under epoch ~b, after ~b", [Id, Epoch, Before]),
    report(Report, State#state{table = Table}).

ordered_stop(Id, Epoch, Reason, #state{table = Table} = State) ->
    case quorate_sandbox_table:stop(Id, Epoch, quorate_os:clock(), Table) of
        nothing ->
            State;
        {report, Report, Table1} ->
            report(Report, State#state{table = Table1});
        {kill, Box} ->
            kill_box(Box, Reason, State);
        {stop, #{sandbox := Sandbox, leader := Leader} = Box} ->
            ok = quorate_fence:bind(State#state.fence, Leader),
            ok = quorate_sandbox:stop(Sandbox, Reason),
            _ = erlang:send_after(?STOP_MAX_MS, self(), {stop_overdue, Sandbox}),
            State#state{table = quorate_sandbox_table:stopping(Box, Table)}
    end.

%% Ends a sandbox that another worker is to have, or that is to sleep (`nowhere'). One that is
%% still starting has to run first, and the order is repeated then.
ordered_move(Id, Epoch, To, #state{table = Table} = State) ->
    case quorate_sandbox_table:stop(Id, Epoch, quorate_os:clock(), Table) of
        {stop, #{sandbox := Sandbox, leader := Leader} = Box} ->
            %% From now on callers of this node wait for the next owner, too.
            ok = quorate_node_table:delete_child(Id, Leader),
            ok = quorate_sandbox:move(Sandbox, To),
            State#state{table = quorate_sandbox_table:stopping(Box, Table)};
        {report, Report, Table1} ->
            report(Report, State#state{table = Table1});
        _ ->
            State
    end.

%% A sandbox goes on here: its last state could not be saved, or it must not move. If this
%% message is lost, the order is repeated, and the sandbox tries again.
stays(Sandbox, Why, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{id := Id, epoch := Epoch} = Box} ->
            ok = put_child(Box#{stopping := false}),
            report({stays, {Id, Epoch, Why}},
                   State#state{table = quorate_sandbox_table:staying(Box, Table)});
        error ->
            State
    end.

confirm(Id, Epoch, #state{table = Table} = State) ->
    case quorate_sandbox_table:confirm(Id, Epoch, quorate_os:clock(), Table) of
        {Report, Table1} -> report(Report, State#state{table = Table1});
        nothing -> State
    end.

%% Ends a sandbox that another worker owns, and keeps its last state.
ordered_surrender(Id, Epoch, {Owner, Mode}, #state{table = Table} = State) ->
    case quorate_sandbox_table:stop(Id, Epoch, quorate_os:clock(), Table) of
        {stop, #{sandbox := Sandbox} = Box} ->
            ok = quorate_sandbox:surrender(Sandbox, Owner, Mode),
            _ = erlang:send_after(?STOP_MAX_MS, self(), {stop_overdue, Sandbox}),
            State#state{table = quorate_sandbox_table:stopping(Box, Table)};
        {kill, Box} ->
            kill_box(Box, not_owner, State);
        _ ->
            State
    end.

%% A replica refused the epoch of this sandbox. Asks the member who owns the sandbox now.
stale(Sandbox, #state{lease = Lease, table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{id := Id, stopping := false}} ->
            tell_running(quorate_lease:incarnation(Lease), Id, State);
        _ ->
            State
    end.

tell_running(I, Id, #state{lease = Lease, table = Table} = State) ->
    Running = [Row || {Present, _, _} = Row <- quorate_sandbox_table:running(Table),
                      Present =:= Id],
    case {quorate_lease:member(Lease), quorate_lease:incarnation(Lease)} of
        {Member, I} when Member =/= undefined -> say(Member, running, {I, Running}, State);
        _ -> State
    end.

started(Sandbox, Child, #state{table = Table} = State) ->
    case quorate_sandbox_table:started(Sandbox, Child, Table) of
        {{_, {Id, Epoch, _}} = Report, Table1} ->
            ok = quorate_journal:record(running, #{id => Id, epoch => Epoch}),
            {ok, #{leader := Leader} = Box} = quorate_sandbox_table:find(Sandbox, Table1),
            ok = quorate_fence:child(State#state.fence, Leader, Child),
            ok = put_child(Box),
            started_box(Box, Report, State#state{table = Table1});
        nothing ->
            State
    end.

put_child(#{stopping := false, id := Id, leader := Leader, child := Child, mode := Mode})
  when is_pid(Child) ->
    quorate_node_table:put_child(Id, Leader, Child, Mode);
put_child(_) ->
    ok.

%% Reports a provisional start to the members that asked for it, and offers the sandbox if
%% this node has a lease by now.
started_box(#{terms := _, child := Child} = Box, _, State) ->
    offer(tell_asked(started, Child, Box, State));
started_box(_, Report, State) ->
    report(Report, State).

%% Handles the end of a sandbox's process. Other monitors are ignored.
ended(Sandbox, Reason, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{lingers := false} = Box} -> ended_box(Box, Reason, State);
        _ -> State
    end.

ended_box(Box, {shutdown, {left, End}}, State) ->
    await_end(Box, cause(End), End, State);
ended_box(Box, {shutdown, {Kind, _} = End}, State) when Kind =:= failed; Kind =:= stopped ->
    gone(Box, cause(End), End, State);
ended_box(Box, Crash, State) ->
    kill_box(Box, failed, {failed, Crash}, State).

cause({stopped, handed_over}) -> handed_over;
cause({stopped, asleep}) -> handed_over;
cause({Kind, _}) -> Kind.

kill_box(Box, Reason, State) ->
    kill_box(Box, killed, {stopped, Reason}, State).

%% Kills a sandbox. Doesn't wait long for processes in native code, because the lease needs
%% the agent.
kill_box(Box, Cause, End, State) ->
    case quorate_process_tree:reap([target(Box)], [], ?KILL_MS) of
        ok -> gone(Box, Cause, End, State);
        left -> await_end(Box, Cause, End, State)
    end.

%% Reports a sandbox whose last process has ended.
gone(#{leader := Leader} = Box, Cause, End, State) ->
    {Kind, Reason} = told(ending(End, Box, State), Box),
    ok = record_end(Box, Cause, State),
    ok = tell_end(Kind, Reason, Box),
    ok = quorate_fence:release(State#state.fence, Leader),
    ok = delete([Box]),
    {Report, Table} = quorate_sandbox_table:ended(Box, Kind, Reason, quorate_os:clock(),
                                                  State#state.table),
    State1 = State#state{table = Table},
    check_left(case {Kind, Box} of
                   {handed_over, #{terms := _}} -> State1;
                   {_, #{terms := _}} -> tell_asked(failed, Reason, Box, State1);
                   _ -> report(Report, State1)
               end).

tell_end(Kind, Reason, #{id := Id, epoch := Epoch}) ->
    quorate_telemetry:ended(Id, Epoch, Kind, Reason).

told({failed, Reason}, #{id := Id, epoch := Epoch}) ->
    ok = quorate_reason:report(Id, Epoch, Reason),
    {failed, quorate_reason:short(Reason)};
told(End, _) ->
    End.

%% A sandbox that fails while this node leaves is handed over, to be started elsewhere.
ending({stopped, handed_over}, _, _) -> {handed_over, shutdown};
ending({stopped, asleep}, _, _) -> {handed_over, {shutdown, sleep}};
ending({failed, _}, #{child := Child}, #state{serves = none}) when is_pid(Child) ->
    {handed_over, crashed};
ending(End, _, _) -> End.

%% Waits for the last process of a sandbox in the background. Until then the sandbox belongs
%% to this node, nothing replaces it, and the fence does not report that everything has
%% ended.
await_end(#{id := Id, epoch := Epoch, sandbox := Sandbox} = Box, Cause, End, State) ->
    ok = quorate_fence:bind(State#state.fence, maps:get(leader, Box)),
    logger:warning("quorate: sandbox ~ts, epoch ~b: killed, and a process of it runs on in "
                   "native code", [Id, Epoch]),
    _ = quorate_process_tree:await_end(target(Box), {processes_ended, Sandbox, Cause, End}),
    State#state{table = quorate_sandbox_table:lingering(Box, State#state.table)}.

target(#{sandbox := Sandbox, child := Child, leader := Leader}) ->
    {[Pid || Pid <- [Sandbox, Child], is_pid(Pid)], Leader}.

record_lease(Member, Lease) ->
    quorate_journal:record(lease, #{worker => atom_to_binary(Member),
                                    run => quorate_lease:incarnation(Lease),
                                    lease => quorate_lease:id(Lease),
                                    cluster => quorate_lease:cluster(Lease),
                                    worker_clock => quorate_os:clock(),
                                    until => quorate_lease:until(Lease)}).

record_start(Id, Epoch, Mode, #state{lease = Lease}) ->
    quorate_journal:record(starting, #{id => Id, epoch => Epoch, mode => Mode,
                                       run => quorate_lease:incarnation(Lease),
                                       lease => quorate_lease:id(Lease),
                                       cluster => quorate_lease:cluster(Lease),
                                       until => quorate_lease:until(Lease)}).

%% Records the end of an available sandbox. If others go on, the fence's record covers the
%% strong ones only.
record_available_end(#{mode := available, id := Id, epoch := Epoch}) ->
    quorate_journal:record(ended, #{id => Id, epoch => Epoch, code => expired});
record_available_end(_) ->
    ok.

record_end(#{id := Id, epoch := Epoch}, Cause, #state{lease = Lease}) ->
    quorate_journal:record(ended, #{id => Id, epoch => Epoch, code => Cause,
                                    until => quorate_lease:until(Lease)}).

%% Reports to the member, if there is one. Otherwise the next attach lists what runs, and
%% repeated orders get their answers again.
report({Kind, Body}, #state{lease = Lease} = State) ->
    case quorate_lease:member(Lease) of
        undefined -> State;
        Member -> say(Member, Kind, Body, State)
    end.

%% Internals: provisional starts

provisional(Order, #state{serves = Serves, lease = Lease, table = Table} = State) ->
    case quorate_provisional:order(Order, Serves, Lease, Table) of
        ignore -> State;
        {answer, Answer} -> answer(Answer, State);
        {wait, Table1} -> State#state{table = Table1};
        {start, Asked, Start} -> start_provisional(Start, Asked, State)
    end.

start_provisional(#{id := Id, spec := Spec, options := Options} = Order, Asked, State) ->
    case guarded(Order, State) of
        {ok, Leader} ->
            Sandbox = start(Order, Leader, State),
            Table = quorate_sandbox_table:add_provisional(Id, {Spec, Options}, Asked,
                                                          {Sandbox, Leader}, State#state.table),
            State#state{table = Table};
        over ->
            answer(quorate_provisional:answer(Asked, refused, 0, busy), State)
    end.

tell_asked(Outcome, Term, #{id := Id} = Box, State) ->
    State1 = lists:foldl(fun answer/2, State, quorate_provisional:answers(Outcome, Term, Box)),
    State1#state{table = quorate_sandbox_table:told(Id, State1#state.table)}.

answer({Member, Body}, State) ->
    say(Member, provisional, Body, State).

offer(#state{lease = Lease, table = Table} = State) ->
    Member = quorate_lease:member(Lease),
    {Bodies, Offers} = quorate_provisional:offer(Member, quorate_lease:incarnation(Lease), Table,
                                                 State#state.offers),
    lists:foldl(fun(Body, S) -> say(Member, offer, Body, S) end, State#state{offers = Offers},
                Bodies).

%% Internals: killing

%% Ends the sandboxes that a previous agent left in the table.
end_rest(Rows) ->
    ok = quorate_process_tree:reap([{[Sandbox], Leader}
                              || #{sandbox := Sandbox, leader := Leader} <- Rows], []),
    ok = delete(Rows).

delete(Boxes) ->
    lists:foreach(fun(#{id := Id, leader := Leader}) ->
                          true = exit(Leader, kill),
                          ok = quorate_node_table:delete(Id, Leader)
                  end, Boxes).

%% Ends everything that depends on the lease. The fence does it, and waits for the ends.
end_all(Boxes, #state{fence = Fence}) ->
    _ = quorate_fence:end_all(Fence),
    delete(Boxes).

%% Internals: leaving

leave(Reason, State)
  when Reason =:= shutdown; Reason =:= normal; element(1, Reason) =:= shutdown ->
    #state{leave_until = Until} = State1 = begin_leaving(State),
    drain(State1, Until);
leave(_, State) ->
    State.

begin_leaving(#state{leave_until = undefined, table = Table} = State) ->
    {Boxes, _} = quorate_sandbox_table:take_all(Table),
    State1 = serve(none, State),
    lists:foreach(fun(#{sandbox := Sandbox}) -> ok = quorate_sandbox:hand_over(Sandbox) end, Boxes),
    State1#state{held = #{}, leave_until = erlang:monotonic_time(millisecond) + ?HANDOVER_MS,
                 leave_timer = erlang:send_after(?HANDOVER_MS, self(), leave_overdue)};
begin_leaving(State) ->
    State.

%% Lets the callers of `leave' go on once no sandbox runs here. Processes with names belong
%% to the user's applications and end with them, so they keep the lease.
check_left(#state{returns = [_ | _], leavers = [], table = Table} = State) ->
    case quorate_sandbox_table:size(Table) of
        0 -> begin_again(State);
        _ -> State
    end;
check_left(#state{leavers = [_ | _], table = Table, fence = Fence} = State) ->
    case quorate_sandbox_table:size(Table) of
        0 ->
            State1 = let_go(State),
            case quorate_fence:has_names(Fence) of
                true -> State1;
                false -> step(leave, State1)
            end;
        _ ->
            State
    end;
check_left(State) ->
    State.

%% Gives the lease back, and looks for another one.
begin_again(#state{returns = Returns, leave_timer = Timer, lease = Lease} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State1 = step({lease_lost, #{incarnation => quorate_lease:incarnation(Lease)}},
                  State#state{returns = [], leave_until = undefined, leave_timer = undefined}),
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Returns),
    serve(quorate_boot:serves(), State1).

%% Kills the sandboxes that did not end within the time that a host has to stop.
leave_overdue(#state{table = Table} = State) ->
    {Boxes, _} = quorate_sandbox_table:take_all(Table),
    Late = [Box || #{lingers := false} = Box <- Boxes],
    End = case quorate_process_tree:reap([target(Box) || Box <- Late], [], ?KILL_MS) of
              ok -> fun gone/4;
              left -> fun await_end/4
          end,
    let_go(lists:foldl(fun(Box, S) -> End(Box, killed, {handed_over, killed}, S) end,
                       State, Late)).

let_go(#state{leavers = Leavers} = State) ->
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Leavers),
    State#state{leavers = []}.

%% Waits for the sandboxes to end, and keeps the lease meanwhile: handles messages as the
%% server did.
drain(#state{table = Table} = State, Until) ->
    Left = Until - erlang:monotonic_time(millisecond),
    case quorate_sandbox_table:size(Table) of
        0 -> State;
        _ when Left =< 0 -> State;
        _ -> drain_one(State, Until, Left)
    end.

drain_one(State, Until, Left) ->
    receive
        Message ->
            case handle_info(Message, State) of
                {noreply, State1} -> drain(State1, Until);
                {stop, _, State1} -> State1
            end
    after Left ->
        State
    end.

detach(#state{lease = Lease, sender = Sender} = State) ->
    _ = case quorate_lease:member(Lease) of
            undefined -> State;
            Member -> say(Member, detach, #{incarnation => quorate_lease:incarnation(Lease)}, State)
        end,
    quorate_sender:flush(Sender).

%% Waits until the log has released the lease, so that another node can get this node's names
%% as soon as this one is gone. Names end with the lease, so a list of them shows it.
await_release(Until) ->
    case erlang:monotonic_time(millisecond) < Until andalso
        quorate_call:repeatable(consistency_manager, names, [#{worker => node(), limit => 1}],
                                ?RELEASE_MS) of
        [_ | _] ->
            receive after ?RELEASE_LOOK_MS -> await_release(Until) end;
        _ ->
            ok
    end.

%% Internals: sending

say(Member, Kind, Body, #state{sender = Sender} = State) ->
    ok = quorate_sender:say(Sender, {quorate, Member}, {quorate, ?VERSION, Kind, Body}),
    State.
