%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that starts sandboxes: by orders of the member, or provisionally,
%% without a lease.
-module(quorate_agent_starts).

-include("quorate_agent.hrl").

-export([ordered/2, provisional/2, has_booted/1, release_held/1, started/3, next_turn/1]).

%% The longest turn of restarts (quorate_restarts).
-define(TURN_MS, 5).

%% @doc Carries out an order to start a sandbox, or reports what has become of it. With `bulk'
%% it is one of many that nobody waits for, and may have to wait for its turn.
-spec ordered(map(), #state{}) -> #state{}.
ordered(#{bulk := true} = Order, #state{restarts = Restarts} = State) ->
    restart(State#state{restarts = quorate_restarts:add(Order, Restarts)});
ordered(#{id := Id} = Order, #state{restarts = Restarts} = State) ->
    Now = quorate_deadline:now_ms(),
    carry_out(Order, State#state{restarts = quorate_restarts:created(Id, Now, Restarts)}).

%% @doc Carries out an order to start a sandbox without a lease.
-spec provisional(map(), #state{}) -> #state{}.
provisional(Order, #state{serves = Serves, lease = Lease, table = Table} = State) ->
    case quorate_provisional:order(Order, Serves, Lease, Table) of
        ignore -> State;
        {answer, Answer} -> quorate_agent_reports:answer(Answer, State);
        {wait, Table1} -> State#state{table = Table1};
        {start, Asked, Start} -> start_provisional(Start, Asked, State)
    end.

%% @doc Carries out the orders that have waited for the start of this node.
-spec has_booted(#state{}) -> #state{}.
has_booted(#state{serves = own, held = Held} = State) ->
    ok = quorate_node_table:put_booting(false),
    _ = map_size(Held) > 0 andalso
        quorate_log_queue:log(debug,
            "quorate: the system has started, starting ~b sandboxes that were waiting",
            [map_size(Held)]),
    release_held(quorate_agent_reports:serve(all, State));
has_booted(State) ->
    ok = quorate_node_table:put_booting(false),
    State.

%% @doc Carries out the orders that have waited, if nothing holds them any more.
-spec release_held(#state{}) -> #state{}.
release_held(#state{held = Held, serves = Serves} = State) ->
    case map_size(Held) > 0 andalso Serves =/= own andalso is_open(State) of
        true ->
            lists:foldl(fun(Order, S) -> carry_out(Order, quorate_agent_lease:on_time(S)) end,
                        State#state{held = #{}}, maps:values(Held));
        false ->
            State
    end.

%% @doc Notes and reports that the child of a sandbox runs.
-spec started(pid(), pid(), #state{}) -> #state{}.
started(Sandbox, Child, #state{table = Table} = State) ->
    case quorate_sandbox_table:started(Sandbox, Child, Table) of
        {{_, {Id, Epoch, _}} = Report, Table1} ->
            ok = quorate_journal:record(running, #{id => Id, epoch => Epoch}),
            {ok, #{leader := Leader} = Entry} = quorate_sandbox_table:find(Sandbox, Table1),
            ok = quorate_fence:child(State#state.fence, Leader, Child),
            ok = quorate_agent_reports:put_child(Entry),
            started_entry(Entry, Report, State#state{table = Table1});
        nothing ->
            State
    end.

%% @doc Begins the next turn of restarts.
-spec next_turn(#state{}) -> #state{}.
next_turn(#state{restarts = Restarts} = State) ->
    restart(State#state{restarts = quorate_restarts:turn(Restarts), turn_timer = undefined}).

%% Internals

%% An order that has waited is like one that was longer on its way.
restart(#state{restarts = Restarts} = State) ->
    case quorate_restarts:next(quorate_deadline:now_ms(), Restarts) of
        {Order, Rest} ->
            restart(carry_out(Order, quorate_agent_lease:on_time(State#state{restarts = Rest})));
        none ->
            await_turn(quorate_restarts:is_idle(Restarts), State)
    end.

await_turn(false, #state{turn_timer = undefined} = State) ->
    State#state{turn_timer = erlang:start_timer(?TURN_MS, self(), turn)};
await_turn(false, State) ->
    State;
await_turn(true, #state{restarts = Restarts} = State) ->
    State1 = without_timer(State#state{restarts = quorate_restarts:turn(Restarts)}),
    quorate_agent_reports:flush(State1).

without_timer(#state{turn_timer = Timer} = State) ->
    _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
    State#state{turn_timer = undefined}.

carry_out(_, #state{serves = none} = State) ->
    State;
carry_out(#{id := _, epoch := Epoch} = Order, #state{lease = Lease} = State) ->
    case quorate_lease:may_act(Epoch, quorate_os:clock(), Lease) of
        true -> carry_out_valid(Order, State);
        false -> State
    end.

carry_out_valid(#{id := Id, epoch := Epoch} = Order, #state{table = Table} = State) ->
    case quorate_sandbox_table:start(Id, Epoch, prior(Order, Table), Table) of
        nothing -> State;
        {report, Report} -> quorate_agent_reports:report(Report, State);
        {take_over, Entry} ->
            ok = quorate_deployment_table:regrant(Id, maps:get(deployment, Order, none)),
            take_over(Epoch, Entry, State);
        {surrender, #{epoch := Before}} ->
            Mode = quorate_sandbox_table:mode_of(Order),
            quorate_agent_stops:surrender(Id, Before, {Epoch, Mode}, State);
        {replace, Entry} -> replace(Order, quorate_agent_ends:kill(Entry, superseded, State));
        refuse -> refuse(Order, memory, State);
        start -> admit(Order, State)
    end.

%% Starts a sandbox, or has it start elsewhere if this node has no capacity for it now.
admit(Order, #state{table = Table} = State) ->
    Count = quorate_sandbox_table:size(Table),
    {Answer, Admission} = quorate_admission:check(Count, State#state.admission),
    lists:foreach(fun quorate_reclaimer:lacks/1, quorate_admission:scarce(Count + 1, Admission)),
    case Answer of
        ok ->
            Charged = quorate_admission:charge(state_size(Order), Admission),
            start_or_hold(Order, State#state{admission = Charged});
        {lacks, What} ->
            refuse(Order, What, State#state{admission = Admission})
    end.

state_size(#{state := {_, Bytes}}) when is_binary(Bytes) -> byte_size(Bytes);
state_size(#{}) -> 0.

refuse(#{id := Id, epoch := Epoch}, Lack, #state{table = Table} = State) ->
    {Report, Table1} = quorate_sandbox_table:refused(Id, Epoch, {refused, Lack}, Table),
    quorate_agent_reports:report(Report, State#state{table = Table1}).

%% An order waits here until the stop budget covers this node's processes, and while the majority
%% is about to end. An order for a sandbox of another node also waits until this node has started.
start_or_hold(#{id := Id, epoch := Epoch} = Order, State) ->
    #state{serves = Serves, held = Held} = State1 = quorate_agent_lease:extend_budget(State),
    MayStart = is_open(State1)
        andalso (Serves =/= own orelse quorate_node_table:is_created_here(Id)),
    case Held of
        #{Id := #{epoch := Later}} when Later > Epoch -> State1;
        #{} when MayStart -> start(Order, State1#state{held = maps:remove(Id, Held)});
        #{} -> State1#state{held = Held#{Id => Order}}
    end.

is_open(#state{budget = Budget, closing = Closing}) ->
    Closing =:= undefined
        andalso quorate_stop_budget:covers(erlang:system_info(process_count), Budget).

%% A provisional sandbox keeps running as the new sandbox if both have the same specification and
%% options.
prior(#{prior := 0, id := Id, spec := Spec, options := Options}, Table) ->
    case quorate_sandbox_table:is_provisional(Id, {Spec, Options}, Table) of
        true -> 0;
        false -> none
    end;
%% A sandbox that was cut off during a rollback has a state in memory that was dropped.
prior(#{id := Id} = Order, _) ->
    case quorate_deployment_table:is_reverted(Id, maps:get(deployment, Order, none)) of
        true -> none;
        false -> maps:get(prior, Order, none)
    end.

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
            Table = quorate_sandbox_table:add(Id, Epoch, quorate_sandbox_table:mode_of(Order),
                                              {Sandbox, Leader}, State#state.table),
            State#state{table = note_may_sleep(Order, Table)};
        over ->
            State
    end.

start(#{id := Id, epoch := Epoch} = Order, Leader, State) ->
    Mode = quorate_sandbox_table:mode_of(Order),
    ok = record_start(maps:with([id, epoch, bulk], Order), Mode, State),
    {ok, Sandbox} = quorate_sandbox_sup:start_sandbox(
                      #{id => Id, epoch => Epoch, mode => Mode, agent => self(),
                        leader => Leader}),
    _ = erlang:monitor(process, Sandbox),
    ok = quorate_node_table:add(Id, Epoch, Leader, Sandbox),
    ok = quorate_fence:sandbox(State#state.fence, Leader, Sandbox),
    ok = quorate_sandbox:start(Sandbox, Order),
    Sandbox.

note_may_sleep(#{id := Id, may_sleep := true}, Table) ->
    quorate_sandbox_table:update(Id, #{may_sleep => true, ends_itself => false}, Table);
note_may_sleep(_, Table) ->
    Table.

%% Starts a group leader and tells the fence of it.
guarded(Order, #state{fence = Fence}) ->
    Leader = quorate_group_leader:start(),
    case quorate_fence:guard(Fence, Leader, quorate_sandbox_table:mode_of(Order)) of
        ok ->
            {ok, Leader};
        over ->
            true = exit(Leader, kill),
            over
    end.

%% Continues a sandbox that outlived its lease, and that no other worker has owned since: the same
%% processes keep running under the new epoch, and number their writes from 1.
take_over(Epoch, #{id := Id, epoch := Before, mode := Mode} = Entry, State) ->
    #{sandbox := Sandbox, leader := Leader} = Entry,
    ok = quorate_journal:record(ended, #{id => Id, epoch => Before, code => taken_over}),
    ok = record_start(#{id => Id, epoch => Epoch}, Mode, State),
    ok = quorate_node_table:add(Id, Epoch, Leader, Sandbox),
    ok = quorate_sandbox:take_over(Sandbox, Epoch),
    {Report, Table} = quorate_sandbox_table:take_over(Entry, Epoch, State#state.table),
    ok = quorate_journal:record(running, #{id => Id, epoch => Epoch}),
    quorate_log_queue:log(notice, "quorate: sandbox ~ts keeps running under epoch ~b (previously "
                          "~b)", [quorate_log:text(Id), Epoch, Before]),
    quorate_agent_reports:report(Report, State#state{table = Table}).

%% Reports a provisional start to the members that asked for it, and offers the sandbox if
%% this node has a lease by now.
started_entry(#{terms := _, child := Child} = Entry, _, State) ->
    quorate_agent_reports:offer(quorate_agent_reports:tell_asked(started, Child, Entry, State));
started_entry(#{id := Id} = Entry, {started, Body} = Report, #state{restarts = Restarts} = State) ->
    case quorate_restarts:done(Id, Restarts) of
        {restarted, Rest} ->
            restart(quorate_agent_reports:restarted(Body, State#state{restarts = Rest}));
        {created, Rest} ->
            State1 = without_timer(State#state{restarts = Rest}),
            restart(quorate_agent_reports:report(Report, State1));
        {other, _} ->
            %% It goes with the report of the last start, if the member is known to take lists.
            case is_map_key(may_sleep, Entry) andalso quorate_restarts:is_creating(Restarts) of
                true -> quorate_agent_reports:started_soon(Body, State);
                false -> quorate_agent_reports:report(Report, State)
            end
    end.

start_provisional(#{id := Id, spec := Spec, options := Options} = Order, Asked, State) ->
    case guarded(Order, State) of
        {ok, Leader} ->
            Sandbox = start(Order, Leader, State),
            Table = quorate_sandbox_table:add_provisional(Id, {Spec, Options}, Asked,
                                                          {Sandbox, Leader}, State#state.table),
            State#state{table = Table};
        over ->
            quorate_agent_reports:answer(quorate_provisional:answer(Asked, refused, 0, busy), State)
    end.

record_start(Fields, Mode, #state{lease = Lease}) ->
    quorate_journal:record(starting, Fields#{mode => Mode,
                                             run => quorate_lease:incarnation(Lease),
                                             lease => quorate_lease:id(Lease),
                                             cluster => quorate_lease:cluster(Lease),
                                             until => quorate_lease:until(Lease)}).
