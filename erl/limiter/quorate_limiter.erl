%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Grants the permits of one limit (erl/limiter/README.md). The limiter for jobs has a
%% registered name, so the cluster has one; that for projections serves its own node. This
%% module has the process and its clients, and quorate_limit_claims the work that waits or runs.
%%
%% A new limiter grants nothing until the client on each worker has told it which permits are held
%% there, and until it has read the saved starts of a long period (quorate_limit_saver).
-module(quorate_limiter).
-behaviour(gen_server).

-export([start_link/2]).
-export([init/1, handle_continue/2, handle_call/3, handle_cast/2, handle_info/2]).

-export_type([work/0]).

-include("quorate_limiter.hrl").

%% `since': the Unix time at which it began to wait. `name': of the job, for logs. A limiter of
%% 0.13 counts a start too early without `reports_start'.
-type work() :: #{id := quorate:id(), tenant := quorate_limit:tenant(), since := integer(),
                  for := {job, quorate_limit:name(), quorate_outbox:serial()}
                       | {project, Concurrency :: pos_integer()},
                  name => binary(), reports_start => true}.

-define(TICK_MS, 1000).
%% A client that is silent for this long is cut off or frozen, and loses its permits.
-define(SILENT_TICKS, 10).
-define(REVIEW_TICKS, 5).
-define(QUIET_TICKS, 900).
-define(COLLECT_MS, 5000).
%% A test may advance its clock at any time.
-define(TEST_MS, 10).

-spec start_link(quorate_limit_sup:key(), Client :: pid()) -> gen_server:start_ret().
start_link(Key, Client) -> gen_server:start_link(?MODULE, {Key, Client}, []).

-spec init({quorate_limit_sup:key(), pid()}) -> {ok, #state{}, {continue, pid()}}.
init({{_, Scope, _} = Key, Client}) ->
    ok = quorate_server_table:adopt_scope(Scope),
    ok = quorate_explore_hooks:join(Scope, limiter),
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
        false when Message =:= heartbeat ->
            ok = quorate_limit_claims:tell(Client, rejoin),
            {noreply, State};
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
    grant(quorate_limit_claims:release(Waker, State));
handle_info({quorate_limit_saver, Answer}, Before) ->
    case quorate_limit_claims:saver_answered(Answer, Before) of
        {ok, State} -> grant(State);
        replaced -> {stop, normal, Before}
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
    Answers = [{ok, quorate_limit_client:follow(Key, self(), Epoch)}
               | quorate_remote:multicall(lists:usort(Nodes) -- [node()], quorate_limit_client,
                                          follow, [Key, self(), Epoch], ?COLLECT_MS)],
    Clients = [Client || {ok, Client} <- Answers, is_pid(Client)],
    lists:foldl(fun add_client/2, State#state{awaited = Clients}, Clients).

add_client(Client, #state{clients = Clients} = State) ->
    _ = quorate_remote:monitor(Client, 'DOWN'),
    State#state{clients = Clients#{Client => 0}}.

is_connected(Client, #state{clients = Clients, disconnected = Disconnected}) ->
    is_map_key(Client, Clients) andalso not lists:member(Client, Disconnected).

%% The node may be alive, so its jobs keep their places until it joins again or stays silent.
disconnect(Client, #state{disconnected = Others} = State) ->
    case is_connected(Client, State) of
        true -> quorate_limit_claims:lose(Client, State#state{disconnected = [Client | Others]});
        false -> State
    end.

drop_client(Client, Before) ->
    #state{clients = Clients, disconnected = Disconnected, awaited = Awaited} = State =
        quorate_limit_claims:release_all(Client, disconnect(Client, Before)),
    State#state{clients = maps:remove(Client, Clients), awaited = Awaited -- [Client],
                disconnected = Disconnected -- [Client]}.

join(Client, Permits, #state{awaited = Awaited} = State) ->
    quorate_limit_claims:join(Client, Permits, State#state{awaited = Awaited -- [Client]}).

from_client({ask, Pid, Work}, Client, State) ->
    quorate_limit_claims:ask(Client, Pid, Work, State);
from_client({gone, Pid, Work, How}, _, State) ->
    quorate_limit_claims:gone(Pid, Work, How, State);
from_client({started, Pid}, _, State) ->
    quorate_limit_claims:started(Pid, State);
from_client(heartbeat, Client, State) ->
    ok = quorate_limit_claims:tell(Client, heartbeat),
    State;
from_client(_, _, State) ->
    State.

%% Internals: granting

%% Every few seconds: ends old reservations, looks for a stall, and has the rules checked again.
review(#state{ticks = Ticks, key = {job, _, _}} = State) when Ticks rem ?REVIEW_TICKS =:= 0 ->
    check_stall(quorate_limit_claims:expire(State#state{ticks = Ticks + 1, unexplained = all}));
review(#state{ticks = Ticks} = State) ->
    State#state{ticks = Ticks + 1}.

check_stall(#state{key = {_, _, Name}, ticks = Ticks, queue = Queue} = State) ->
    case Ticks >= State#state.quiet_until andalso quorate_limit_queue:has_waiting(Queue)
        andalso quorate_limit_stall:check(Name, State#state.limit, running_ages(State), Queue) of
        true -> State#state{quiet_until = Ticks + ?QUIET_TICKS};
        false -> State
    end.

running_ages(#state{running = Running}) ->
    Now = quorate_deadline:now_ms(),
    [{Now - At, Work} || #claim{granted_at = At, work = Work} <- maps:values(Running)].

%% If this node no longer knows the limit, the limiter moves to a node that does.
grant(#state{awaited = [_ | _]} = State) ->
    {noreply, State};
grant(#state{key = {job, Scope, Name}} = State) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, #{paused := true} = Limit} ->
            {noreply, quorate_limit_rules:explain(configure(Limit, State))};
        {ok, Limit} ->
            {noreply, grant_saved(configure(Limit, State))};
        {error, _} ->
            {stop, normal, State}
    end;
grant(State) ->
    {noreply, grant_next(State)}.

configure(Limit, #state{limit = Limit} = State) ->
    State;
configure(Limit, #state{queue = Queue} = State) ->
    State#state{limit = Limit, queue = quorate_limit_queue:configure(Limit, Queue),
                unexplained = all}.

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

grant_next(Before) ->
    {Ms, Granted} = quorate_limit_claims:grant(Before),
    State = quorate_limit_rules:explain(Granted),
    case quorate_explore_hooks:is_explored() of
        true -> ok = quorate_explore_hooks:note({rate, Ms, {timeout, none, rate}}), State;
        false -> arm(Ms, State)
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
