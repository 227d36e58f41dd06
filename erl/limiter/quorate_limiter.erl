%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Grants the permits of one limit (docs/internals/limiters.md). The limiter for jobs has a
%% registered name, so the cluster has one; that for projections serves its own node.
%%
%% A new limiter grants nothing until the client on each worker has told it which permits are held
%% there, and until it has read the saved starts of a long period (quorate_limit_saver).
%%
%% Under a rate a grant is only a reservation: it becomes a start when the job begins, and is given
%% back if the permit exits before that.
%%
%% A job keeps its place while its server sleeps; at its turn a process holds the permit for it,
%% and wakes the server, which asks again.
-module(quorate_limiter).
-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([work/0]).

%% `since': the Unix time at which it began to wait. `name': of the job, for logs. Workers of 0.6.0
%% send neither that nor `reports_start'.
-type work() :: #{id := quorate:id(), tenant := quorate_limit:tenant(), since := integer(),
                  for := {job, quorate_limit:name(), quorate_outbox:serial()}
                       | {project, Concurrency :: pos_integer()},
                  name => binary(), reports_start => true}.
%% The same for each permit of a job.
-type work_key() :: {quorate:id(), For :: term()}.

%% Work that waits or runs. While its server sleeps it has no client, and waits without a permit.
-record(claim, {work :: work(),
                client = none :: pid() | none,
                permit = none :: pid() | none,
                granted_at = 0 :: integer(),
                %% Of a test's clock at the grant. The test may advance that clock as soon as the
                %% job runs, which can be before the limiter learns of the start.
                offset = 0 :: integer(),
                is_reserved = false :: boolean(),
                saved = none :: quorate_limit_starts:start() | none}).

-record(state, {key :: quorate_limit_sup:key(),
                queue = quorate_limit_queue:new(#{}) :: quorate_limit_queue:queue(),
                limit = #{} :: quorate_limit:limit(),
                saver = none :: quorate_limit_saver:saver() | none,
                waiting = #{} :: #{work_key() => #claim{}},
                running = #{} :: #{Permit :: pid() => #claim{}},
                wakers = #{} :: #{work_key() => pid()},
                %% With the ticks since their last messages.
                clients = #{} :: #{pid() => non_neg_integer()},
                disconnected = [] :: [pid()],          % clients whose jobs may still run
                awaited = [] :: [pid()],               % clients that have yet to join
                ticks = 0 :: non_neg_integer(),
                quiet_until = 0 :: non_neg_integer(),  % the tick of the next check for a stall
                timer = none :: reference() | none}).  % for a rate

-define(TICK_MS, 1000).
%% A client that is silent for this long is cut off or frozen, and loses its permits.
-define(SILENT_TICKS, 10).
-define(REVIEW_TICKS, 5).
-define(QUIET_TICKS, 900).
%% A reservation lasts for the period, but at least this long, so a server that hangs doesn't stop
%% the whole limit.
-define(RESERVED_MS, 60000).
-define(COLLECT_MS, 5000).
-define(WAKE_MS, 5000).
%% For the request of a server that is awake again.
-define(ASK_MS, 500).
%% A test may advance its clock at any time.
-define(TEST_MS, 10).

-spec start_link(quorate_limit_sup:key(), Client :: pid()) -> gen_server:start_ret().
start_link(Key, Client) -> gen_server:start_link(?MODULE, {Key, Client}, []).

-spec init({quorate_limit_sup:key(), pid()}) -> {ok, #state{}, {continue, pid()}}.
init({{_, Scope, _} = Key, Client}) ->
    ok = quorate_server_table:adopt_scope(Scope),
    _ = erlang:send_after(?TICK_MS, self(), tick),
    Saver = case Key of
                {job, <<>>, Name} -> quorate_limit_saver:new(Name);
                _ -> none
            end,
    {ok, #state{key = Key, saver = Saver}, {continue, Client}}.

%% After a failure the client starts another candidate.
-spec handle_continue(pid(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_continue(_, #state{key = {project, _, _}} = State) ->
    {noreply, collect([node()], 0, State)};
handle_continue(Client, #state{key = {job, Scope, Limit}} = State) ->
    Name = {?MODULE, Scope, Limit},
    case quorate:register(Name, self(), #{}) of
        {ok, Epoch} ->
            case quorate:workers() of
                {error, _} -> {stop, normal, State};
                Workers -> {noreply, collect([Node || #{name := Node, up := true} <- Workers],
                                             Epoch, State)}
            end;
        {error, _} ->
            ok = case quorate:whereis(Name) of
                     {ok, Limiter, Epoch} -> gen_server:cast(Client, {follow, Limiter, Epoch});
                     {error, _} -> ok
                 end,
            {stop, normal, State}
    end.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_cast({client, Client, {join, Permits}}, State) ->
    case {is_connected(Client, State), lists:member(Client, State#state.awaited)} of
        {true, true} -> grant(join(Client, Permits, State));
        {true, false} -> {noreply, State}; % a repetition, which lacks the grants on their way
        {false, _} -> grant(join(Client, Permits, add_client(Client, drop_client(Client, State))))
    end;
handle_cast({client, Client, Message}, #state{clients = Clients} = State) ->
    case is_connected(Client, State) of
        true -> grant(from_client(Message, Client, State#state{clients = Clients#{Client := 0}}));
        false when Message =:= heartbeat -> ok = tell(Client, rejoin), {noreply, State};
        false -> {noreply, State}
    end;
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_info({'DOWN', _, process, Client, noconnection}, State) ->
    grant(disconnect(Client, State));
handle_info({'DOWN', _, process, Client, _}, State) ->
    grant(drop_client(Client, State));
handle_info({waker, _, process, Waker, _}, State) ->
    grant(release(Waker, State));
handle_info({quorate_limit_saver, Answer}, #state{saver = Before, queue = Queue} = State) ->
    case quorate_limit_saver:answered(Answer, Before) of
        {read, Saved, Saver} ->
            Now = quorate_deadline:now_ms(),
            Starts = [{Now - Age, Tenant, Count} || {Age, Tenant, Count} <- Saved],
            grant(State#state{saver = Saver, queue = quorate_limit_queue:restore(Starts, Queue)});
        {saved, Permits, Saver} ->
            lists:foreach(fun tell_grant/1, maps:values(maps:with(Permits, State#state.running))),
            grant(State#state{saver = Saver});
        replaced ->
            {stop, normal, State}
    end;
handle_info({timeout, Timer, rate}, #state{timer = Timer} = State) ->
    grant(State#state{timer = none});
handle_info(tick, #state{clients = Before, queue = Queue} = State) ->
    _ = erlang:send_after(?TICK_MS, self(), tick),
    ok = report(State),
    Clients = maps:map(fun(_, Ticks) -> Ticks + 1 end, Before),
    Silent = [Client || {Client, Ticks} <- maps:to_list(Clients), Ticks > ?SILENT_TICKS],
    case map_size(Clients) =:= 0 andalso quorate_limit_queue:is_idle(Queue) of
        true -> {stop, normal, State};
        false -> grant(review(lists:foldl(fun drop_client/2, State#state{clients = Clients},
                                          Silent)))
    end;
handle_info(_, State) ->
    {noreply, State}.

%% Internals: clients

collect(Nodes, Epoch, #state{key = Key} = State) ->
    Answers = quorate_remote:multicall(lists:usort([node() | Nodes]), quorate_limit_client, follow,
                                       [Key, self(), Epoch], ?COLLECT_MS),
    Clients = [Client || {ok, Client} <- Answers, is_pid(Client)],
    lists:foldl(fun add_client/2, State#state{awaited = Clients}, Clients).

add_client(Client, #state{clients = Clients} = State) ->
    _ = quorate_remote:monitor(Client, 'DOWN'),
    State#state{clients = Clients#{Client => 0}}.

is_connected(Client, #state{clients = Clients, disconnected = Disconnected}) ->
    is_map_key(Client, Clients) andalso not lists:member(Client, Disconnected).

%% The node may be alive, so its jobs keep their places until it joins again or stays silent. The
%% reports of their starts may be lost, so their reservations count as starts.
disconnect(Client, #state{disconnected = Disconnected} = State) ->
    case is_connected(Client, State) of
        true ->
            Counted = lists:foldl(fun count_reserved/2, State, running_of(Client, State)),
            lists:foldl(fun dequeue/2, Counted#state{disconnected = [Client | Disconnected]},
                        [Key || {Key, #claim{client = Own}} <- maps:to_list(State#state.waiting),
                                Own =:= Client]);
        false ->
            State
    end.

drop_client(Client, Before) ->
    #state{clients = Clients, disconnected = Disconnected, awaited = Awaited} = State =
        disconnect(Client, Before),
    lists:foldl(fun release/2,
                State#state{clients = maps:remove(Client, Clients), awaited = Awaited -- [Client],
                            disconnected = Disconnected -- [Client]},
                running_of(Client, State)).

running_of(Client, #state{running = Running}) ->
    [Pid || {Pid, #claim{client = Own}} <- maps:to_list(Running), Own =:= Client].

tell(none, _) -> ok;
tell(Client, Message) -> quorate_remote:send(Client, {'$gen_cast', {limiter, self(), Message}}).

join(Client, Permits, #state{awaited = Awaited} = State) ->
    lists:foldl(fun({Pid, Work, Status}, S) ->
                        Claim = #claim{work = Work, client = Client, permit = Pid},
                        case Status of
                            waiting -> ask(Claim, S);
                            granted -> hold(Claim, S)
                        end
                end, State#state{awaited = Awaited -- [Client]}, Permits).

from_client({ask, Pid, Work}, Client, State) ->
    ask(#claim{work = Work, client = Client, permit = Pid}, State);
from_client({gone, Pid, Work, How}, _, #state{waiting = Waiting, running = Running} = State) ->
    Key = key(Work),
    case Waiting of
        #{Key := #claim{permit = Pid} = Claim} ->
            case keeps_place(How, Work) of
                true -> State#state{waiting = Waiting#{Key := Claim#claim{client = none,
                                                                          permit = none}}};
                false -> dequeue(Key, State)
            end;
        #{} when is_map_key(Pid, Running) ->
            case keeps_place(How, Work) andalso not is_map_key(Key, Waiting) of
                true -> enqueue(#claim{work = Work}, release(Pid, State));
                false -> release(Pid, State)
            end;
        #{} ->
            State
    end;
from_client({started, Pid}, _, #state{running = Running} = State) when is_map_key(Pid, Running) ->
    count_start(Pid, State);
from_client(heartbeat, Client, State) ->
    ok = tell(Client, heartbeat),
    State;
from_client(_, _, State) ->
    State.

%% Internals: claims

key(#{id := Id, for := For}) -> {Id, For}.

%% Keys that failed last time take at most half of the places, but at least one.
ask(#claim{work = #{for := {project, Max}}} = Claim, #state{queue = Queue} = State) ->
    Limit = #{concurrency => Max,
              tenants => #{<<"failed">> => #{concurrency => max(1, Max div 2)}}},
    enqueue(Claim, State#state{queue = quorate_limit_queue:configure(Limit, Queue)});
ask(#claim{work = #{tenant := Tenant} = Work, client = Client, permit = Pid} = Claim,
    #state{wakers = Wakers, running = Running} = State) ->
    Key = key(Work),
    Waker = maps:get(Key, Wakers, none),
    case maps:take(Waker, Running) of
        {#claim{work = #{tenant := Tenant}} = Held, Others} ->
            offer(Held#claim{work = Work, client = Client, permit = Pid},
                  State#state{running = Others, wakers = maps:remove(Key, Wakers)});
        _ ->
            enqueue(Claim, release(Waker, State))
    end.

%% An earlier permit of the same work belongs to an earlier owner of its server. If that is wrong,
%% the refusal has it ask again. The new permit takes its entry over, so its tenant keeps its turn.
enqueue(#claim{work = #{tenant := Tenant, since := Since} = Work} = Claim,
        #state{queue = Queue, waiting = Waiting} = State) ->
    Key = key(Work),
    case Waiting of
        #{Key := #claim{work = #{tenant := Tenant, since := First}} = Earlier} ->
            ok = refuse(Earlier),
            State#state{waiting = Waiting#{Key := Claim#claim{work = Work#{since := First}}}};
        #{Key := Earlier} ->
            ok = refuse(Earlier),
            enqueue(Claim, dequeue(Key, State));
        #{} ->
            case quorate_limit_queue:add(Tenant, {Since, Key}, Queue) of
                {ok, Longer} -> State#state{queue = Longer, waiting = Waiting#{Key => Claim}};
                full -> ok = refuse(Claim), State
            end
    end.

refuse(#claim{client = Client, permit = Pid}) -> tell(Client, {refused, Pid}).

dequeue(Key, #state{waiting = Waiting, queue = Queue} = State) ->
    {#claim{work = #{tenant := Tenant, since := Since}}, Others} = maps:take(Key, Waiting),
    State#state{waiting = Others, queue = quorate_limit_queue:remove(Tenant, {Since, Key}, Queue)}.

%% A projection that sleeps may wake on another node, so it keeps no place.
keeps_place(How, #{for := For}) -> How =:= asleep andalso element(1, For) =:= job.

hold(#claim{work = #{tenant := Tenant}} = Claim, #state{queue = Queue} = State) ->
    put_running(granted(Claim), State#state{queue = quorate_limit_queue:enter(Tenant, Queue)}).

granted(Claim) ->
    Claim#claim{granted_at = quorate_deadline:now_ms(), offset = quorate_server_table:offset()}.

put_running(#claim{permit = Pid} = Claim, #state{running = Running} = State) ->
    State#state{running = Running#{Pid => Claim}}.

release(Pid, #state{running = Running} = State) when not is_map_key(Pid, Running) ->
    State;
release(Pid, Before) ->
    #state{running = Running, queue = Queue, wakers = Wakers} = State = give_back(Pid, Before),
    {#claim{work = #{tenant := Tenant} = Work, client = Client}, Others} = maps:take(Pid, Running),
    State#state{running = Others, queue = quorate_limit_queue:leave(Tenant, Queue),
                wakers = case Client of
                             none -> maps:remove(key(Work), Wakers);
                             _ -> Wakers
                         end}.

%% Internals: reservations

give_back(Pid, #state{running = Running, queue = Queue, saver = Saver} = State) ->
    case map_get(Pid, Running) of
        #claim{is_reserved = true, saved = Saved, work = #{tenant := Tenant}} = Claim ->
            put_running(Claim#claim{is_reserved = false, saved = none},
                        State#state{queue = quorate_limit_queue:unreserve(Tenant, Queue),
                                    saver = case Saved of
                                                none -> Saver;
                                                _ -> quorate_limit_saver:remove(Saved, Saver)
                                            end});
        #claim{} ->
            State
    end.

%% Replaces the permit's reservation, if it still has one, by a start of this moment.
count_start(Pid, Before) ->
    #claim{work = #{tenant := Tenant}, offset = Offset, saved = Saved} = Claim =
        map_get(Pid, Before#state.running),
    #state{queue = Queue} = State =
        case start_to_save(Tenant, Before) of
            Saved -> give_back(Pid, put_running(Claim#claim{saved = none}, Before));
            none -> give_back(Pid, Before);
            Start -> save(Start, [], give_back(Pid, Before))
        end,
    At = quorate_deadline:now_ms() + Offset,
    State#state{queue = quorate_limit_queue:count(Tenant, At, Queue)}.

count_reserved(Pid, #state{running = Running} = State) ->
    case map_get(Pid, Running) of
        #claim{is_reserved = true} -> count_start(Pid, State);
        #claim{} -> State
    end.

start_to_save(Tenant, #state{saver = Saver, limit = Limit}) ->
    case Saver =/= none andalso quorate_limit_saver:is_needed(Limit) of
        true -> quorate_limit_saver:start_at(Tenant, Limit);
        false -> none
    end.

save(Start, Permits, #state{saver = Saver} = State) ->
    State#state{saver = quorate_limit_saver:add(Start, Permits, Saver)}.

%% Every few seconds: ends old reservations, and looks for a stall.
review(#state{ticks = Ticks, key = {job, _, _}} = State) when Ticks rem ?REVIEW_TICKS =:= 0 ->
    Now = quorate_deadline:now_ms(),
    Until = Now - max(?RESERVED_MS, quorate_limit:longest_period(State#state.limit)),
    Expired = [Pid || {Pid, #claim{is_reserved = true, granted_at = At}}
                          <- maps:to_list(State#state.running), At < Until],
    check_stall(Now, lists:foldl(fun give_back/2, State#state{ticks = Ticks + 1}, Expired));
review(#state{ticks = Ticks} = State) ->
    State#state{ticks = Ticks + 1}.

check_stall(Now, #state{key = {_, _, Name}, ticks = Ticks, queue = Queue} = State) ->
    Running = [{Now - At, Work}
               || #claim{granted_at = At, work = Work} <- maps:values(State#state.running)],
    case Ticks >= State#state.quiet_until andalso quorate_limit_queue:has_waiting(Queue)
        andalso quorate_limit_stall:check(Name, State#state.limit, Running, Queue) of
        true -> State#state{quiet_until = Ticks + ?QUIET_TICKS};
        false -> State
    end.

%% Internals: granting

%% If this node no longer knows the limit, the limiter moves to a node that does.
grant(#state{awaited = [_ | _]} = State) ->
    {noreply, State};
grant(#state{key = {job, Scope, Name}, queue = Queue} = State) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, Limit} ->
            {noreply, grant_saved(State#state{queue = quorate_limit_queue:configure(Limit, Queue),
                                              limit = Limit})};
        {error, _} ->
            {stop, normal, State}
    end;
grant(State) ->
    {noreply, grant_next(State)}.

grant_saved(#state{saver = none} = State) ->
    grant_next(State);
grant_saved(#state{saver = Before, limit = Limit} = State) ->
    case quorate_limit_saver:prepare(Limit, Before) of
        {true, Saver} ->
            Next = grant_next(State#state{saver = Saver}),
            Next#state{saver = quorate_limit_saver:flush(Next#state.saver)};
        {false, Saver} ->
            State#state{saver = Saver}
    end.

grant_next(#state{queue = Before, waiting = Waiting} = State) ->
    Now = quorate_deadline:now_ms() + quorate_server_table:offset(),
    case quorate_limit_queue:take(Now, Before) of
        {ok, {_, Key}, Queue} ->
            {Claim, Others} = maps:take(Key, Waiting),
            grant_next(start(granted(Claim#claim{is_reserved = true}),
                             State#state{queue = Queue, waiting = Others}));
        {wait, Ms, Queue} ->
            arm(Ms, State#state{queue = Queue})
    end.

start(#claim{client = none, work = #{id := Id} = Work} = Claim, #state{wakers = Wakers} = State) ->
    {Waker, _} = spawn_opt(fun() -> wake(Id) end, [{monitor, [{tag, waker}]}]),
    put_running(Claim#claim{permit = Waker}, State#state{wakers = Wakers#{key(Work) => Waker}});
start(Claim, State) ->
    offer(Claim, State).

%% Passes a place on to a permit. A start that has to be saved is saved first.
offer(#claim{work = #{tenant := Tenant} = Work, permit = Pid} = Claim, Before) ->
    Start = start_to_save(Tenant, Before),
    Reserved = put_running(Claim#claim{saved = Start}, Before),
    HasRate = quorate_limit:longest_period(Before#state.limit) > 0,
    State = case HasRate andalso is_map_key(reports_start, Work) of
                true -> Reserved;
                false -> count_start(Pid, Reserved)
            end,
    case Start of
        none -> ok = tell_grant(map_get(Pid, State#state.running)), State;
        _ -> save(Start, [Pid], State)
    end.

tell_grant(#claim{is_reserved = true, client = Client, permit = Pid}) ->
    tell(Client, {reserved, Pid});
tell_grant(#claim{client = Client, permit = Pid}) ->
    tell(Client, {granted, Pid}).

%% If this fails, the timer of the server's outbox wakes it later.
wake(Id) ->
    case quorate:call(Id, quorate_outbox_client:request(save, #{}), ?WAKE_MS) of
        {ok, _} -> timer:sleep(?ASK_MS);
        {error, _} -> ok
    end.

arm(Ms, #state{key = {_, Scope, _}, timer = Before} = State) ->
    _ = Before =:= none orelse erlang:cancel_timer(Before, [{async, true}, {info, false}]),
    State#state{timer = if
                            Ms =:= infinity -> none;
                            Scope =/= <<>> -> erlang:start_timer(min(Ms, ?TEST_MS), self(), rate);
                            true -> erlang:start_timer(Ms, self(), rate)
                        end}.

report(#state{key = {Kind, Scope, Name}, queue = Queue}) ->
    {Oldest, Counts} = maps:take(oldest, quorate_limit_queue:usage(Queue)),
    Usage = Counts#{longest_wait_ms => case Oldest of
                                           none -> 0;
                                           _ -> max(0, os:system_time(millisecond) - Oldest)
                                       end},
    case Kind of
        project ->
            quorate_telemetry:execute([quorate, limit, usage], Usage,
                                      #{kind => projection, limit => Name});
        job ->
            _ = Scope =:= <<>> andalso quorate_limit_sup:put_usage(Name, Usage),
            quorate_telemetry:execute([quorate, limit, usage], Usage, #{kind => job, limit => Name})
    end.
