%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Attaches this node to a member as a worker, and executes the member's orders.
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
%% and quorate_sandbox_table (what runs, what does an order mean). The agent has the clock,
%% the processes and the messages. It ends the sandboxes when the lease expires, so it must
%% never block: other processes do whatever is slow or may be, including its logging.
%%
%% This module passes each message to one of the parts, which only call those below them:
%%
%% ```
%%   quorate_agent_leaving   hands over everything, and releases the lease
%%   quorate_agent_surveys   answers questions of members
%%   quorate_agent_starts    starts sandboxes
%%   quorate_agent_stops     has them stop or move
%%   quorate_agent_lease     keeps the lease
%%   quorate_agent_config    stores the cluster's configuration
%%   quorate_agent_ends      waits for their last processes, or kills them
%%   quorate_agent_reports   tells the member
%% '''
%%
%% Sandboxes of mode `available' outlive the lease. The next attach lists them under their old
%% epochs, and the member decides about each: it keeps running under a new epoch, or stops.
%%
%% Provisional sandboxes start without a lease, under epoch 0: available ones, at the request
%% of a member that has no majority. Once attached, the agent offers them repeatedly until
%% the member has decided about each.
%%
%% A sandbox needs the other applications of its node. So the agent tells the member which
%% sandboxes it `serves': while the node starts, only those created here; from `leave' on, none.
%% Then it hands over all sandboxes, and releases the lease once nothing depends on it.
-module(quorate_agent).
-behaviour(gen_server).

-include("quorate_agent.hrl").

-export([start_link/1, member_ready/1, member_event/1, await_attached/1, leave/0, know/1]).
-export([merged/2, bootstrap/0, run/0, lease/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

-define(CALL_MS, 5000).
-define(FORGET_MS, 60000).
-define(PARTS, [quorate_agent_leaving, quorate_agent_surveys, quorate_agent_starts,
                quorate_agent_stops, quorate_agent_lease, quorate_agent_ends,
                quorate_agent_reports, quorate_agent_config, quorate_config_table,
                quorate_config_items, quorate_config_server, quorate_config_watchers,
                quorate_late_work]).

-type arguments() :: #{own := node() | undefined, others := [node()], capacity := map(),
                       max_load := quorate_admission:max_load(), zone => binary()}.

-spec start_link(arguments()) -> gen_server:start_ret().
start_link(Arguments) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, Arguments, []).

%% @doc Tells the agent that the embedded member serves, after its start or a restart.
-spec member_ready(node()) -> ok.
member_ready(Member) ->
    gen_server:cast(?MODULE, {member_ready, Member}).

%% @doc Tells the agent that the embedded member has exited, has failed, or leads.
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
            logger:notice("quorate: this node is not attached to a member yet; retrying (members "
                          "~0tp)", [quorate_node_table:members()])
    end.

%% @doc Hands over all sandboxes before the node stops. Returns when they have ended. Those
%% that miss their deadlines ({@link quorate_pacer}) are killed.
-spec leave() -> ok.
leave() ->
    try
        gen_server:call(?MODULE, leave, quorate_leaving:left_ms() + ?CALL_MS)
    catch
        exit:_ -> ok % There is no agent, or it has ended meanwhile.
    end.

%% @doc Tells the agent of further members that it can attach to.
-spec know([node()]) -> ok.
know(Members) ->
    gen_server:cast(?MODULE, {know, Members}).

%% @doc Tells the agent that this cluster has merged into the cluster of that member. If the node
%% was bound to the source, its next lease binds it again.
-spec merged(Source :: non_neg_integer(), Target :: node()) -> ok.
merged(Source, Target) ->
    gen_server:cast(?MODULE, {merged, Source, Target}).

%% @doc Ends the wait for peers: the agent asks for a lease.
-spec bootstrap() -> ok.
bootstrap() ->
    gen_server:cast(?MODULE, {bind, 0}).

%% @doc Returns the id of this node's lease, as {@link quorate:workers/0} shows it.
-spec lease() -> non_neg_integer() | undefined.
lease() -> gen_server:call(?MODULE, lease, ?CALL_MS).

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
init(#{own := Own, others := Others, capacity := Capacity, max_load := MaxLoad} = Arguments) ->
    _ = process_flag(trap_exit, true),
    _ = process_flag(priority, high),
    _ = process_flag(message_queue_data, off_heap),
    %% Now, so that no first call has to wait for a disk.
    ok = code:ensure_modules_loaded(?PARTS),
    ok = quorate_os:hold_clock(),
    ok = quorate_lease_end:clear(),
    ok = quorate_agent_ends:end_rest(),
    Now = quorate_os:clock(),
    {[], Lease} = quorate_lease:step({bind, quorate_node_table:cluster()}, Now,
                                     quorate_lease:new(Own, Others, Now)),
    ok = quorate_node_table:put_members(quorate_lease:members(Lease)),
    _ = erlang:send_after(?FORGET_MS, self(), forget),
    Fence = quorate_fence:start_link(),
    Names = quorate_name_monitor:start_link(#{pid => Fence, name => fun quorate_fence:name/2,
                                              release => fun quorate_fence:release/2}),
    Serves = quorate_boot:serves(),
    ok = quorate_node_table:put_booting(Serves =:= own),
    #{cpu := Cpu, memory := Mib} = quorate_os:capacity(),
    Budget = quorate_stop_budget:new(Cpu),
    Admission = quorate_admission:new(MaxLoad, {maps:get(sandboxes, Capacity),
                                                quorate_stop_budget:processes_max(Budget)},
                                      quorate_cgroup:find(memory)),
    State = #state{lease = Lease, capacity = Capacity, os = quorate_os:identity(),
                   table = quorate_sandbox_table:new(Mib),
                   zone = maps:get(zone, Arguments, <<>>), serves = Serves,
                   boot = case Serves of
                              own -> quorate_boot:watch();
                              _ -> undefined
                          end,
                   admission = Admission, budget = Budget,
                   restarts = quorate_restarts:new(erlang:system_info(schedulers_online)),
                   fence = Fence,
                   namekeeper = Names,
                   sender = quorate_sender:start_link()},
    {ok, quorate_agent_lease:arm(State)}.

-spec handle_call(term(), gen_server:from(), #state{}) ->
          {reply, term(), #state{}} | {noreply, #state{}}.
handle_call(await_attached, From, #state{lease = Lease, waiting = Waiting} = State) ->
    case quorate_lease:member(Lease) of
        undefined -> {noreply, State#state{waiting = [From | Waiting]}};
        _ -> {reply, ok, State}
    end;
handle_call({may_act, Epoch}, From, #state{lease = Lease} = State) ->
    ok = quorate_remote:reply(From, quorate_lease:may_act(Epoch, quorate_os:clock(), Lease)),
    {noreply, State};
handle_call(pressure, _, #state{table = Table} = State) ->
    Admission = quorate_admission:recheck(State#state.admission),
    {reply, quorate_admission:pressure(quorate_sandbox_table:size(Table), Admission),
     State#state{admission = Admission}};
handle_call(lease, _, #state{lease = Lease} = State) ->
    {reply, quorate_lease:id(Lease), State};
handle_call(run, _, #state{lease = Lease} = State) ->
    {reply, quorate_lease:incarnation(Lease), State};
handle_call(leave, From, #state{leavers = Leavers} = State) ->
    noreply(quorate_agent_leaving:hand_over(State#state{leavers = [From | Leavers]}));
%% The cluster merges into another cluster (quorate_merge). This node hands over its sandboxes and
%% gives its lease back, as if it left, and then looks for a new lease.
handle_call(hand_back, From, #state{returns = Returns} = State) ->
    noreply(quorate_agent_leaving:hand_over(State#state{returns = [From | Returns]}));
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({Kind, _} = Event, State)
  when Kind =:= member_ready; Kind =:= member_exited; Kind =:= member_failed;
       Kind =:= bind ->
    noreply(quorate_agent_lease:step(Event, State));
handle_cast({member_leads, _, _} = Event, State) ->
    noreply(quorate_agent_lease:step(Event, State));
handle_cast(Event, State) when element(1, Event) =:= know; element(1, Event) =:= merged ->
    #state{lease = Lease} = State1 = quorate_agent_lease:step(Event, State),
    Attached = case quorate_lease:member(Lease) of
                   undefined -> [];
                   Member -> [Member]
               end,
    ok = quorate_node_table:put_members(Attached ++ (quorate_lease:members(Lease) -- Attached)),
    noreply(State1);
handle_cast({settle_provisional, How, Id}, State) ->
    noreply(quorate_agent_stops:settle_provisional(How, Id, State));
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, term(), #state{}}.
handle_info({quorate, ?VERSION, Kind, #{cluster := Cluster} = Body}, #state{lease = Lease} = State)
  when Kind =/= attached ->
    case quorate_lease:cluster(Lease) of
        Cluster -> noreply(from_member(Kind, Body, State));
        _ -> {noreply, State} % a late order of a cluster that this node has left
    end;
handle_info({quorate, ?VERSION, Kind, Body}, State) ->
    noreply(from_member(Kind, Body, State));
handle_info({quorate, Version, Kind, _}, State) ->
    {noreply, unknown(Version, Kind, State)};
handle_info({'EXIT', Sender, Reason}, #state{sender = Sender} = State) ->
    {stop, {sender, Reason}, State};
handle_info({'EXIT', Fence, Reason}, #state{fence = Fence} = State) ->
    {stop, {fence, Reason}, State};
handle_info({'EXIT', Keeper, Reason}, #state{namekeeper = Keeper} = State) ->
    {stop, {namekeeper, Reason}, State};
handle_info(Message, State) ->
    noreply(from_node(Message, State)).

%% @doc An orderly stop takes last checkpoints, then gives the lease back, so that the
%% sandboxes start elsewhere at once.
-spec terminate(term(), #state{}) -> ok.
terminate(Reason, State) ->
    State1 = leave(Reason, State),
    ok = quorate_agent_ends:end_all(State1),
    quorate_agent_leaving:release(State1).

%% Internals

%% Any message may end the last sandbox of a node that leaves.
noreply(State) ->
    {noreply, quorate_agent_leaving:check(State)}.

from_member(start, #{id := _, epoch := _, spec := _, options := _, state := _} = Order, State) ->
    _ = case Order of
            #{deployment := {_, View}} -> quorate_deployment_table:put_view(View);
            #{} -> ok
        end,
    quorate_agent_starts:ordered(Order, quorate_agent_lease:on_time(State));
from_member(provisional, #{incarnation := _, member := _, number := _, id := _, spec := _,
                           options := _} = Order, State) ->
    quorate_agent_starts:provisional(Order, quorate_agent_lease:on_time(State));
from_member(stop, #{id := Id, epoch := Epoch, reason := not_owner, owner_epoch := Owner} = Order,
            State) when is_integer(Owner) ->
    quorate_agent_stops:surrender(Id, Epoch, {Owner, quorate_sandbox_table:mode_of(Order)}, State);
from_member(stop, #{id := Id, epoch := Epoch, moves := true, sleeps := true}, State) ->
    quorate_agent_stops:move(Id, Epoch, {nowhere, other}, State);
from_member(stop, #{id := Id, epoch := Epoch, moves := true} = Order, State) ->
    Cause = case Order of
                #{cause := Known} when Known =:= deployment; Known =:= rebalancing -> Known;
                #{} -> other
            end,
    quorate_agent_stops:move(Id, Epoch, {maps:get(to, Order, undefined), Cause}, State);
from_member(stop, #{id := Id, epoch := Epoch} = Order, State) ->
    quorate_agent_stops:stop(Id, Epoch, maps:get(reason, Order, shutdown),
                             quorate_agent_lease:on_time(State));
from_member(options, #{id := Id, epoch := Epoch, options := Options} = Order, State) ->
    _ = case quorate_sandbox_table:current(Id, Epoch, State#state.table) of
            {ok, #{sandbox := Sandbox}} ->
                %% First, since new options may restart the child.
                _ = case Order of
                        #{spec := Spec} -> quorate_sandbox:change_spec(Sandbox, Spec);
                        #{} -> ok
                    end,
                quorate_sandbox:change(Sandbox, Options);
            error ->
                it_starts_with_them
        end,
    State;
from_member(pinned, #{id := Id, epoch := Epoch}, State) ->
    quorate_agent_stops:pinned(Id, Epoch, State);
from_member(running, #{incarnation := I, id := Id}, State) ->
    quorate_agent_reports:tell_running(I, Id, State);
from_member(ask, {_, _, _, _} = Question, State) ->
    quorate_agent_surveys:asked(Question, State);
from_member(config, Body, State) ->
    ok = quorate_agent_config:received(Body, State),
    State;
from_member(deployments, #{last := _, open := _, reverted := _, kept := _} = View, State) ->
    ok = quorate_deployment_table:put_view(View),
    State;
from_member(know, Members, State) when is_list(Members) ->
    ok = know([Member || Member <- Members, is_atom(Member)]),
    State;
%% The cluster stops for a final backup. The request is repeated until the lease has ended.
from_member(hand_back, #{incarnation := I}, #state{lease = Lease, returns = Returns} = State) ->
    case Returns =:= [] andalso quorate_lease:incarnation(Lease) =:= I of
        true -> quorate_agent_leaving:hand_over(State#state{returns = [member]});
        false -> State
    end;
from_member(security, Body, State) ->
    ok = quorate_credentials:told(Body),
    State;
from_member(confirm, #{id := Id, epoch := Epoch}, State) ->
    quorate_agent_reports:confirm(Id, Epoch, State);
from_member(Kind, Body, State)
  when Kind =:= attached; Kind =:= renewed; Kind =:= members; Kind =:= lease_lost;
       Kind =:= refused; Kind =:= probe ->
    _ = Kind =:= attached andalso quorate_credentials:attached(),
    _ = Kind =:= attached andalso quorate_stuck_work:attached(),
    _ = Kind =:= attached andalso quorate_late_work:attached(Body),
    _ = Kind =:= renewed andalso quorate_worker_pings:renewed(Body),
    _ = (Kind =:= attached orelse Kind =:= renewed) andalso quorate_node_table:put_support(Body),
    State1 = quorate_agent_lease:step({Kind, Body}, State),
    quorate_agent_starts:release_held(quorate_agent_surveys:renewed(Body, State1));
from_member(Kind, _, State) ->
    unknown(?VERSION, Kind, State).

unknown(Version, Kind, State) ->
    quorate_log_queue:log(debug, "quorate: ignored an unknown message: ~0tp ~0tp", [Version, Kind]),
    State.

from_node({timeout, Timer, tick}, #state{timer = Timer} = State) ->
    quorate_agent_lease:step(tick, State#state{timer = undefined, due = undefined});
from_node({timeout, Timer, turn}, #state{turn_timer = Timer} = State) ->
    quorate_agent_starts:next_turn(State);
from_node({sandbox, Sandbox, {started, Child}}, State) ->
    quorate_agent_starts:started(Sandbox, Child, quorate_agent_lease:on_time(State));
from_node({sleep, Id, Server, Otherwise}, State) ->
    quorate_agent_stops:sleep(Id, Server, Otherwise, quorate_agent_lease:on_time(State));
from_node({sandbox, Sandbox, {stays_awake, Otherwise}}, State) ->
    quorate_agent_stops:stays_awake(Sandbox, Otherwise, State);
from_node({{release, Member}, Answer}, State) ->
    quorate_agent_lease:check_release(Member, Answer, State);
from_node(flush_reports, State) ->
    quorate_agent_reports:flush_all(State#state{is_flush_due = false});
from_node({sandbox, Sandbox, stale}, State) ->
    quorate_agent_reports:stale(Sandbox, State);
from_node({sandbox, Sandbox, {stays, Why}}, State) ->
    quorate_agent_stops:stays(Sandbox, Why, State);
from_node({'DOWN', Ref, process, _, _}, #state{watched = {Ref, Member}} = State) ->
    quorate_agent_lease:step({down, Member}, State#state{watched = undefined});
from_node({'DOWN', _, process, Pid, Reason}, State) ->
    quorate_agent_ends:ended(Pid, Reason, quorate_agent_lease:on_time(State));
from_node({stop_overdue, Sandbox}, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, #{lingers := false} = Entry} -> quorate_agent_ends:kill(Entry, killed, State);
        _ -> State
    end;
from_node({processes_ended, Sandbox, Cause, End}, #state{table = Table} = State) ->
    case quorate_sandbox_table:find(Sandbox, Table) of
        {ok, Entry} -> quorate_agent_ends:gone(Entry, Cause, End, State);
        error -> State
    end;
from_node({timeout, Timer, offer}, #state{offers = Offers} = State) ->
    case quorate_provisional:is_due(Timer, Offers) of
        {true, Offers1} -> quorate_agent_reports:offer(State#state{offers = Offers1});
        false -> State
    end;
from_node(forget, #state{table = Table} = State) ->
    _ = erlang:send_after(?FORGET_MS, self(), forget),
    State#state{table = quorate_sandbox_table:forget(quorate_os:clock(), Table)};
from_node(leave_overdue, #state{leave_until = Until} = State) when Until =/= undefined ->
    quorate_agent_leaving:overdue(State);
from_node({call_timed_out, Pid}, State) when is_pid(Pid) ->
    ok = quorate_deployment_table:count_timeout(Pid),
    State;
from_node({survey, Request}, State) ->
    quorate_agent_surveys:handle(Request, State);
from_node({member_has_exited, _, process, _, _}, State) ->
    quorate_agent_surveys:member_has_exited(State);
from_node({drain, Drain, stop_accepting}, #state{drain = Drain} = State) ->
    quorate_agent_leaving:stop_accepting(State);
from_node({'EXIT', Drain, Reason}, #state{drain = Drain} = State) ->
    quorate_agent_leaving:drained(Reason, State);
from_node({'EXIT', Boot, _}, #state{boot = Boot} = State) ->
    quorate_agent_starts:has_booted(State#state{boot = undefined});
from_node({fenced, Incarnation}, State) ->
    quorate_agent_lease:step({lease_lost, #{incarnation => Incarnation}}, State);
from_node(_, State) ->
    State.

leave(Reason, State)
  when Reason =:= shutdown; Reason =:= normal; element(1, Reason) =:= shutdown ->
    drain(quorate_agent_leaving:hand_over(State));
leave(_, State) ->
    State.

%% Waits for the sandboxes to end, and keeps the lease meanwhile: handles messages as the
%% server did.
drain(#state{table = Table, leave_timer = Timer} = State) ->
    case quorate_sandbox_table:size(Table) > 0 andalso is_reference(Timer) of
        true -> drain_one(State);
        false -> State
    end.

drain_one(State) ->
    receive
        Message ->
            case handle_info(Message, State) of
                {noreply, State1} -> drain(State1);
                {stop, _, State1} -> State1
            end
    end.
