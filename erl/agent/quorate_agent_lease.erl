%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part of the agent that keeps the lease: it gives quorate_lease the time and the
%% events, executes its effects, and tells the fence when the lease expires.
-module(quorate_agent_lease).

-include("quorate_agent.hrl").

-export([step/2, arm/1, on_time/1, extend_budget/1, check_release/3]).

-define(COMPLAIN_AGAIN_MS, 60000).
%% The number of remembered incarnations that available sandboxes have outlived.
-define(OUTLIVED_MAX, 16).
-define(READ_BYTES, 131072).
-define(RELEASE_MIN, [0, 13]).

%% @doc Passes an event to the lease.
-spec step(term(), #state{}) -> #state{}.
step(Event, #state{lease = Lease} = State) ->
    Now = quorate_os:clock(),
    {Effects, Lease1} = quorate_lease:step(Event, Now, Lease),
    ok = note_outage(lists:keymember(kill_all, 1, Effects), Now, State),
    ok = publish_cluster(quorate_lease:cluster(Lease), quorate_lease:cluster(Lease1)),
    State1 = lists:foldl(fun effect/2, State#state{lease = Lease1}, Effects),
    arm(fence(note_grant(Event, State1))).

%% @doc Asks for a longer stop budget at once, if the number of processes has grown.
-spec extend_budget(#state{}) -> #state{}.
extend_budget(#state{lease = Lease} = State) ->
    #state{budget = Budget} = State1 = follow_processes(State),
    case {quorate_stop_budget:is_request_due(Budget), quorate_lease:member(Lease)} of
        {true, Member} when Member =/= undefined ->
            effect({keepalive, Member, quorate_lease:incarnation(Lease), quorate_os:clock()},
                   State1);
        _ ->
            State1
    end.

%% @doc Sets the one timer to the lease's next deadline.
-spec arm(#state{}) -> #state{}.
arm(#state{lease = Lease, timer = Timer, due = Due} = State) ->
    case quorate_lease:deadline(Lease) of
        Due ->
            State;
        At ->
            _ = Timer =:= undefined orelse erlang:cancel_timer(Timer),
            State#state{timer = start_timer(left(At)), due = At}
    end.

%% @doc Renews the lease first if that is due: thousands of orders may be in the mailbox.
-spec on_time(#state{}) -> #state{}.
on_time(#state{due = Due} = State) when is_integer(Due) ->
    case quorate_os:clock() >= Due of
        true -> step(tick, renewals(State));
        false -> State
    end;
on_time(State) ->
    State.

%% @doc Takes a member's answer to `quorate:version()'. The question goes ahead of the first attach,
%% so the answer comes before the lease, which is not used if the member is too old.
-spec check_release(node(), Answer :: term(), #state{}) -> #state{}.
check_release(Member, Answer, #state{too_old = TooOld} = State) ->
    case {is_too_old(Answer), lists:member(Member, TooOld)} of
        {false, _} ->
            State#state{too_old = lists:delete(Member, TooOld)};
        {true, true} ->
            State;
        {true, false} ->
            quorate_log_queue:log(error,
                "quorate: member ~ts runs Quorate ~ts, and this node needs 0.13 or later, so it "
                "doesn't use that member. Roll all members and workers to 0.13 first, one at a "
                "time, and then to this release", [Member, quorate_log:text(Answer)]),
            step({too_old, Member}, State#state{too_old = [Member | TooOld]})
    end.

%% Internals

is_too_old(<<Release/binary>>) ->
    case re:run(Release, "^(\\d{1,9})\\.(\\d{1,9})", [{capture, all_but_first, binary}]) of
        {match, Numbers} -> [binary_to_integer(Number) || Number <- Numbers] < ?RELEASE_MIN;
        nomatch -> false
    end;
is_too_old(_) ->
    false.

release() ->
    {ok, Vsn} = application:get_key(quorate, vsn),
    list_to_binary(Vsn).

note_grant({Kind, #{lease := Id} = Body}, #state{lease = Lease, budget = Budget} = State)
  when Kind =:= attached; Kind =:= renewed ->
    ok = quorate_clock:put_members(Body),
    Incarnation = quorate_lease:incarnation(Lease),
    case {Kind, Body, quorate_lease:id(Lease)} of
        {attached, #{incarnation := Incarnation}, Id} ->
            ok = quorate_trace:configure(Body),
            put_budget(quorate_stop_budget:attached(Body, Budget), State);
        {renewed, _, Id} ->
            put_budget(quorate_stop_budget:renewed(Body, Budget), State);
        _ ->
            State
    end;
note_grant(_, State) ->
    State.

follow_processes(#state{budget = Budget} = State) ->
    put_budget(quorate_stop_budget:follow(erlang:system_info(process_count), Budget), State).

put_budget(Budget, #state{budget = Before, fence = Fence} = State) ->
    Limit = quorate_stop_budget:limit(Budget),
    _ = Limit =:= quorate_stop_budget:limit(Before) orelse quorate_fence:budget(Fence, Limit),
    State#state{budget = Budget}.

%% Tells the fence and everybody else when the lease ends, if that has changed.
fence(#state{lease = Lease, fence = Fence, fenced_until = Before} = State) ->
    Told = {quorate_lease:incarnation(Lease), quorate_lease:home(Lease)},
    Until = quorate_lease:ends(Lease),
    case {Told, Until} of
        Before ->
            State;
        Now ->
            ok = quorate_fence:lease(Fence, Told, left(Until)),
            ok = quorate_keepers:lease(Until),
            ok = publish_end(quorate_lease:until(Lease), left(Until), Lease),
            State#state{fenced_until = Now}
    end.

%% If this node has hung, one of its jobs may have caused the end of the lease.
note_outage(true, Now, #state{lease = Lease, table = Table}) ->
    case quorate_node_table:is_limited() andalso quorate_lease:is_asking(Now, Lease) of
        true -> quorate_outages:add(quorate_sandbox_table:running(Table));
        false -> ok
    end;
note_outage(false, _, _) ->
    ok.

publish_cluster(Same, Same) -> ok;
publish_cluster(undecided, 0) -> quorate_node_table:put_cluster(attaching);
publish_cluster(_, Cluster) -> quorate_node_table:put_cluster(Cluster).

publish_end(infinity, _, _) -> quorate_lease_end:clear();
publish_end(_, Left, Lease) -> quorate_lease_end:put(Left, quorate_lease:granted_after(Lease)).

left(infinity) -> infinity;
left(Until) -> max(0, Until - quorate_os:clock()).

effect({monitor, Member}, State) ->
    ok = unwatch(State),
    State1 = connect(Member, State),
    Question = {'$gen_call', {self(), {release, Member}}, {quorate, version, []}},
    _ = Member =:= local
        orelse quorate_sender:say(State#state.sender, quorate_mode:address(Member), Question),
    State1#state{watched = {quorate_remote:monitor(quorate_mode:address(Member), 'DOWN'), Member}};
effect({attach, Member, Incarnation, Clock}, #state{table = Table} = State) ->
    Body = #{pid => self(), incarnation => Incarnation, clock => Clock,
             cluster => quorate_lease:cluster(State#state.lease),
             born => quorate_lease:born(State#state.lease),
             capacity => State#state.capacity, os => State#state.os,
             running => quorate_sandbox_table:running(Table),
             provisional => quorate_sandbox_table:provisional(Table),
             limited_leases => true,
             surveys => true, chains => true, periodic_timers => true, config => true,
             holds_timers => true, durable_trees => true, probes_ports => true,
             connects_manually => application:get_env(kernel, dist_auto_connect) =/= undefined,
             job_options => true, job_states => true, serves => State#state.serves,
             zone => State#state.zone, release => release()},
    case lists:member(Member, State#state.too_old) of
        true -> State;
        false -> quorate_agent_reports:say(Member, attach,
                                           maps:merge(quorate_release:offer(), Body), State)
    end;
effect({keepalive, Member, Incarnation, Clock}, #state{table = Table} = State) ->
    {Measured, #state{budget = Budget} = State1} = take_load(follow_processes(State)),
    {Request, Budget1} = quorate_stop_budget:request(Clock, Budget),
    Load = Measured#{sandboxes => quorate_sandbox_table:size(Table)},
    Heaviest = case quorate_node_table:take_heaviest() of
                   {ok, Lists} -> #{heaviest => Lists};
                   none -> #{}
               end,
    Names = case quorate_name_cache:index() of
                none -> #{};
                Index -> #{names => Index}
            end,
    Extra = maps:merge(maps:merge(Heaviest, Names),
                       maps:merge(health(), quorate_server_metrics:take_report())),
    Body = Extra#{incarnation => Incarnation, clock => Clock, load => Load},
    Rare = maps:merge(maps:merge(Request, quorate_round_trips:take()), quorate_trace:take_counts()),
    quorate_agent_reports:say(Member, keepalive, maps:merge(Body, Rare),
                              State1#state{budget = Budget1});
effect({names, Updates, Until}, State) ->
    ok = quorate_name_cache:updates(Updates, left(Until)),
    State;
effect({left, Member, Incarnation}, State) ->
    quorate_agent_reports:say(Member, left, #{incarnation => Incarnation}, State);
effect({detach, Member, Incarnation}, #state{outlived = Outlived} = State) ->
    Kind = case lists:member(Incarnation, Outlived) of
               true -> fenced;
               false -> detach
           end,
    quorate_agent_reports:say(Member, Kind, #{incarnation => Incarnation}, State);
effect({kill_all, Why}, State) ->
    ok = quorate_lease_end:clear(),
    ok = quorate_name_cache:clear(),
    #state{table = Table} = State1 = quorate_agent_ends:end_leased(Why, State),
    ok = quorate_routes:clear(),
    outlived(quorate_sandbox_table:size(Table), State1#state{postponed = #{}});
effect({attached, Member, Members}, #state{waiting = Waiting} = State) ->
    ok = quorate_node_table:put_members([Member | lists:delete(Member, Members)]),
    _ = Member =:= local orelse spawn(fun() -> enlarge_reads(Member) end),
    lists:foreach(fun(From) -> gen_server:reply(From, ok) end, Waiting),
    ok = record_lease(Member, State#state.lease),
    ok = quorate_name_cache:attached(quorate_lease:id(State#state.lease)),
    Member =:= local
        orelse quorate_log_queue:log(info, "quorate: attached to ~ts", [Member], progress(Waiting)),
    Reported = quorate_agent_reports:flush_all(State#state{waiting = []}),
    quorate_agent_reports:offer(quorate_agent_reports:tell_serves(Reported));
effect({members, Member, Members}, State) ->
    ok = quorate_node_table:put_members([Member | lists:delete(Member, Members)]),
    State;
effect({moving, From, down}, State) ->
    %% A member that stops gracefully is `down' too; the other members warn if it has failed.
    quorate_log_queue:log(notice, "quorate: member ~ts is down; trying another member", [From]),
    State;
effect({moving, From, silent}, #state{lease = Lease} = State) ->
    case quorate_lease:is_limited(Lease) of
        true ->
            quorate_log_queue:log(warning,
                "quorate: member ~ts has not renewed this node's lease, which needs the "
                "leader's heartbeat in PostgreSQL; trying another member. `quorate "
                "health` shows whether the database or a node is the cause", [From]);
        false ->
            quorate_log_queue:log(warning,
                "quorate: member ~ts is silent; trying another member", [From])
    end,
    State;
effect({refused, {name_in_use, Holder, Refused} = Reason}, State)
  when is_binary(Holder), is_binary(Refused) ->
    refused(Reason, quorate_deadline:now_ms(), State);
effect({refused, other_cluster}, State) ->
    refused(other_cluster, quorate_deadline:now_ms(), State);
effect({refused, Why}, State) when Why =:= busy; Why =:= no_quorum ->
    State; % several times a second, for as long as the member waits
effect({refused, Reason}, State) ->
    quorate_log_queue:log(debug, "quorate: attach refused: ~0tp", [Reason]),
    State.

health() ->
    lists:foldl(fun maps:merge/2, #{},
                [quorate_checkpoint_health:summary(), quorate_server_findings:summary(),
                 quorate_unreachable:summary(), quorate_config_table:report(),
                 quorate_throttle:summary(), quorate_pacer:summary(), quorate_log_queue:summary(),
                 quorate_credentials:summary(), quorate_overrun:summary()]).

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
refused(other_cluster, Now, #state{lease = Lease} = State) ->
    case quorate_lease:is_limited(Lease) of
        true ->
            quorate_log_queue:log(notice,
                "quorate: a member has left the cluster ~16.16.0b; this node waits for "
                "that cluster or its successor", [quorate_lease:cluster(Lease)]);
        false ->
            quorate_log_queue:log(warning,
                "quorate: a member that this node knows now belongs to another cluster, "
                "so the node asks the other members of its cluster ~16.16.0b. If that "
                "cluster is gone permanently, restart this node",
                [quorate_lease:cluster(Lease)])
    end,
    State#state{refusal = {other_cluster, Now}};
refused({name_in_use, Holder, Refused} = Reason, Now, State) ->
    quorate_log_queue:log(warning,
        "quorate: another running node is named ~ts as well, and has the lease: it is "
        "on host ~0tp, this node on ~0tp; rename one of them, since this node gets no "
        "sandboxes until the other node stops", [node(), text(Holder), text(Refused)]),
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

start_timer(infinity) -> undefined;
start_timer(Delay) -> erlang:start_timer(Delay, self(), tick).

%% With `dist_auto_connect' set, the kernel may not connect nodes automatically, so the agent does
%% it. Connecting may take long. Messages sent meanwhile are lost, and sent again.
connect(Member, #state{connecting = Connecting} = State) ->
    case application:get_env(kernel, dist_auto_connect) =:= undefined
        orelse lists:member(Member, [local | nodes(connected)])
        orelse is_under_way(maps:get(Member, Connecting, undefined)) of
        true ->
            State;
        false ->
            Pid = spawn(net_kernel, connect_node, [Member]),
            State#state{connecting = Connecting#{Member => Pid}}
    end.

%% By default the runtime reads only a few kilobytes of a connection between two polls, and a busy
%% node polls only some hundred times a second. A renewal would then wait in the socket for seconds,
%% behind the start orders of a failover. In the mailbox it overtakes them (on_time/1).
enlarge_reads(Member) ->
    case net_kernel:getopts(Member, [buffer]) of
        {ok, [{buffer, Bytes}]} when Bytes < ?READ_BYTES ->
            net_kernel:setopts(Member, [{buffer, ?READ_BYTES}]);
        _ ->
            ok % large enough, closed, or no socket
    end.

is_under_way(undefined) -> false;
is_under_way(Pid) -> is_process_alive(Pid).

unwatch(#state{watched = undefined}) ->
    ok;
unwatch(#state{watched = {Ref, Member}}) ->
    quorate_remote:demonitor(Ref, quorate_mode:address(Member), [flush]).

renewals(State) ->
    receive
        {quorate, ?VERSION, renewed, Body} -> renewals(step({renewed, Body}, State))
    after 0 ->
        State
    end.

record_lease(Member, Lease) ->
    quorate_journal:record(lease, #{worker => atom_to_binary(Member),
                                    run => quorate_lease:incarnation(Lease),
                                    lease => quorate_lease:id(Lease),
                                    cluster => quorate_lease:cluster(Lease),
                                    worker_clock => quorate_os:clock(),
                                    until => quorate_lease:until(Lease)}).
