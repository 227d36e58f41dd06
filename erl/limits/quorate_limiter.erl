%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Grants the permits of one limit (docs/internals/limiters.md). The limiter for jobs has a
%% registered name, so the cluster has one; that for projections serves its own node.
%%
%% It saves nothing. A new limiter grants nothing until the client on each worker has told it which
%% permits are held there. A job keeps its place while its server sleeps; at its turn a process
%% holds the permit for it, and wakes the server, which asks again.
-module(quorate_limiter).
-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([work/0]).

%% `since': the Unix time at which it began to wait.
-type work() :: #{id := quorate:id(), tenant := quorate_limit:tenant(), since := integer(),
                  for := {job, quorate_limit:name(), quorate_outbox:serial()}
                       | {project, Concurrency :: pos_integer()}}.
%% The same for each permit of a job.
-type work_key() :: {quorate:id(), For :: term()}.

%% Work that waits or runs. While its server sleeps it has no client, and waits without a permit.
-record(claim, {work :: work(), client = none :: pid() | none, permit = none :: pid() | none}).

-record(state, {key :: quorate_limit_sup:key(),
                queue = quorate_limit_queue:new(#{}) :: quorate_limit_queue:queue(),
                waiting = #{} :: #{work_key() => #claim{}},
                running = #{} :: #{Permit :: pid() => #claim{}},
                wakers = #{} :: #{work_key() => pid()},
                %% With the ticks since their last messages.
                clients = #{} :: #{pid() => non_neg_integer()},
                awaited = [] :: [pid()],               % clients that have yet to join
                timer = none :: reference() | none}).  % for a rate

-define(TICK_MS, 1000).
%% A client that is silent for this long is cut off or frozen, and loses its permits.
-define(SILENT_TICKS, 10).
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
    {ok, #state{key = Key}, {continue, Client}}.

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
    case {lists:member(Client, State#state.awaited), is_map_key(Client, State#state.clients)} of
        {true, _} -> grant(join(Client, Permits, State));
        {false, false} -> grant(join(Client, Permits, add_client(Client, State)));
        {false, true} -> {noreply, State} % a repetition, which lacks the grants on their way
    end;
handle_cast({client, Client, Message}, #state{clients = Clients} = State)
  when is_map_key(Client, Clients) ->
    grant(from_client(Message, Client, State#state{clients = Clients#{Client := 0}}));
handle_cast({client, Client, heartbeat}, State) ->
    ok = tell(Client, rejoin),
    {noreply, State};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_info({'DOWN', _, process, Client, _}, State) ->
    grant(drop_client(Client, State));
handle_info({waker, _, process, Waker, _}, State) ->
    grant(release(Waker, State));
handle_info({timeout, Timer, rate}, #state{timer = Timer} = State) ->
    grant(State#state{timer = none});
handle_info(tick, #state{clients = Before, queue = Queue} = State) ->
    _ = erlang:send_after(?TICK_MS, self(), tick),
    ok = report(State),
    Clients = maps:map(fun(_, Ticks) -> Ticks + 1 end, Before),
    Silent = [Client || {Client, Ticks} <- maps:to_list(Clients), Ticks > ?SILENT_TICKS],
    case map_size(Clients) =:= 0 andalso quorate_limit_queue:is_idle(Queue) of
        true -> {stop, normal, State};
        false -> grant(lists:foldl(fun drop_client/2, State#state{clients = Clients}, Silent))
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

drop_client(Client, #state{clients = Clients, awaited = Awaited} = State) ->
    Waiting = [Key || {Key, #claim{client = Own}} <- maps:to_list(State#state.waiting),
                      Own =:= Client],
    Running = [Pid || {Pid, #claim{client = Own}} <- maps:to_list(State#state.running),
                      Own =:= Client],
    Without = State#state{clients = maps:remove(Client, Clients), awaited = Awaited -- [Client]},
    lists:foldl(fun release/2, lists:foldl(fun dequeue/2, Without, Waiting), Running).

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
        #{Key := #claim{permit = Pid}} -> keep_place(How, Work, dequeue(Key, State));
        #{} when is_map_key(Pid, Running) -> keep_place(How, Work, release(Pid, State));
        #{} -> State
    end;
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
ask(#claim{work = Work, client = Client, permit = Pid} = Claim, #state{wakers = Wakers} = State) ->
    case maps:find(key(Work), Wakers) of
        {ok, Waker} ->
            ok = tell(Client, {granted, Pid}),
            hold(Claim, release(Waker, State));
        error ->
            enqueue(Claim, State)
    end.

%% An earlier permit of the same work belongs to an earlier owner of its server. If that is wrong,
%% the refusal has it ask again.
enqueue(#claim{work = #{tenant := Tenant, since := Since} = Work} = Claim, Before) ->
    Key = key(Work),
    #state{queue = Queue, waiting = Waiting} = State =
        case Before#state.waiting of
            #{Key := Earlier} -> ok = refuse(Earlier), dequeue(Key, Before);
            #{} -> Before
        end,
    case quorate_limit_queue:add(Tenant, {Since, Key}, Queue) of
        {ok, Longer} -> State#state{queue = Longer, waiting = Waiting#{Key => Claim}};
        full -> ok = refuse(Claim), State
    end.

refuse(#claim{client = Client, permit = Pid}) -> tell(Client, {refused, Pid}).

dequeue(Key, #state{waiting = Waiting, queue = Queue} = State) ->
    {#claim{work = #{tenant := Tenant, since := Since}}, Others} = maps:take(Key, Waiting),
    State#state{waiting = Others, queue = quorate_limit_queue:remove(Tenant, {Since, Key}, Queue)}.

%% A projection that sleeps may wake on another node, so it keeps no place.
keep_place(asleep, #{for := {job, _, _}} = Work, #state{waiting = Waiting} = State) ->
    case is_map_key(key(Work), Waiting) of
        true -> State;
        false -> enqueue(#claim{work = Work}, State)
    end;
keep_place(_, _, State) ->
    State.

hold(#claim{work = #{tenant := Tenant}, permit = Pid} = Claim, #state{queue = Queue} = State) ->
    State#state{queue = quorate_limit_queue:enter(Tenant, Queue),
                running = (State#state.running)#{Pid => Claim}}.

release(Pid, #state{running = Running, queue = Queue, wakers = Wakers} = State) ->
    case maps:take(Pid, Running) of
        {#claim{work = #{tenant := Tenant} = Work, client = Client}, Others} ->
            State#state{running = Others, queue = quorate_limit_queue:leave(Tenant, Queue),
                        wakers = case Client of
                                     none -> maps:remove(key(Work), Wakers);
                                     _ -> Wakers
                                 end};
        error ->
            State
    end.

%% Internals: granting

%% If this node no longer knows the limit, the limiter moves to a node that does.
grant(#state{awaited = [_ | _]} = State) ->
    {noreply, State};
grant(#state{key = {job, Scope, Name}, queue = Queue} = State) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, Limit} ->
            {noreply, grant_next(State#state{queue = quorate_limit_queue:configure(Limit, Queue)})};
        {error, _} ->
            {stop, normal, State}
    end;
grant(State) ->
    {noreply, grant_next(State)}.

grant_next(#state{queue = Before, waiting = Waiting} = State) ->
    Now = quorate_deadline:now_ms() + quorate_server_table:offset(),
    case quorate_limit_queue:take(Now, Before) of
        {ok, {_, Key}, Queue} ->
            {Claim, Others} = maps:take(Key, Waiting),
            grant_next(start(Claim, State#state{queue = Queue, waiting = Others}));
        {wait, Ms, Queue} ->
            arm(Ms, State#state{queue = Queue})
    end.

start(#claim{client = none, work = #{id := Id} = Work} = Claim, #state{wakers = Wakers} = State) ->
    {Waker, _} = spawn_opt(fun() -> wake(Id) end, [{monitor, [{tag, waker}]}]),
    State#state{running = (State#state.running)#{Waker => Claim#claim{permit = Waker}},
                wakers = Wakers#{key(Work) => Waker}};
start(#claim{client = Client, permit = Pid} = Claim, #state{running = Running} = State) ->
    ok = tell(Client, {granted, Pid}),
    State#state{running = Running#{Pid => Claim}}.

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
