%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stands between the permits of one limit on this node and their limiter. It monitors the
%% permits, and knows which of them are granted. So it can give a new limiter the whole truth of
%% this node in one message; from then on it ignores the grants of the earlier limiter.
-module(quorate_limit_client).
-behaviour(gen_server).

-export([start_link/1, ask/2, report_start/1, follow/3]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(permit, {work :: quorate_limiter:work(),
                 monitor :: reference(),
                 status = waiting :: waiting | granted}).

-record(state, {key :: quorate_limit_sup:key(),
                permits = #{} :: #{pid() => #permit{}},
                limiter = none :: pid() | none,
                epoch = 0 :: quorate:epoch(),        % of the limiter's name
                candidate = none :: pid() | none,    % looks for the limiter
                silent_ticks = 0 :: non_neg_integer(),
                idle_ticks = 0 :: non_neg_integer()}).

-define(TICK_MS, 1000).
%% The name of a lost limiter stays taken until the cluster has noticed the loss.
-define(SEARCH_MS, 200).
%% A limiter on a frozen node loses its name long before its connections.
-define(SILENT_TICKS, 2).
-define(IDLE_TICKS, 10).

-spec start_link(quorate_limit_sup:key()) -> gen_server:start_ret().
start_link(Key) -> gen_server:start_link(?MODULE, Key, []).

%% @doc The calling permit gets `granted', `reserved', `refused' or `undefined_limit', and
%% meanwhile `{rule, Rule, Ms}'.
-spec ask(pid(), quorate_limiter:work()) -> ok.
ask(Client, Work) -> gen_server:cast(Client, {ask, self(), Work}).

%% @doc Tells the limiter that the job of the calling permit has begun.
-spec report_start(pid()) -> ok.
report_start(Client) -> gen_server:cast(Client, {started, self()}).

%% @doc Has this node's client join a limiter. Returns the client, if there is one.
-spec follow(quorate_limit_sup:key(), Limiter :: pid(), quorate:epoch()) -> pid() | none.
follow(Key, Limiter, Epoch) ->
    case quorate_limit_sup:find_client(Key) of
        none -> none;
        Client -> ok = gen_server:cast(Client, {follow, Limiter, Epoch}), Client
    end.

-spec init(quorate_limit_sup:key()) -> {ok, #state{}}.
init({_, Scope, _} = Key) ->
    ok = quorate_explore_hooks:join(Scope, limiter),
    ok = quorate_limit_sup:put_client(Key),
    self() ! search,
    _ = erlang:send_after(?TICK_MS, self(), tick),
    {ok, #state{key = Key}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) ->
    {reply, {error, unknown}, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({ask, Pid, Work}, #state{permits = Permits} = State) ->
    ok = tell({ask, Pid, Work}, State),
    Permit = #permit{work = Work, monitor = monitor(process, Pid, [{tag, permit}])},
    {noreply, State#state{permits = Permits#{Pid => Permit}, idle_ticks = 0}};
handle_cast({started, Pid}, State) ->
    ok = tell({started, Pid}, State),
    {noreply, State};
handle_cast({follow, Limiter, Epoch}, #state{limiter = Present, epoch = Known} = State)
  when Present =:= none; Epoch > Known ->
    _ = quorate_remote:monitor(Limiter, 'DOWN'),
    {noreply, join(State#state{limiter = Limiter, epoch = Epoch, candidate = none})};
handle_cast({limiter, Limiter, Message}, #state{limiter = Limiter} = State) ->
    {noreply, from_limiter(Message, State#state{silent_ticks = 0})};
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {stop, normal, #state{}}.
handle_info({permit, _, process, Pid, Reason}, #state{permits = Permits} = State) ->
    {#permit{work = Work}, Others} = maps:take(Pid, Permits),
    ok = tell({gone, Pid, Work, case Reason of normal -> released; _ -> asleep end}, State),
    {noreply, State#state{permits = Others}};
handle_info({'DOWN', _, process, Pid, Reason}, #state{limiter = Pid} = State) ->
    ok = quorate_unreachable:note(Pid, Reason),
    _ = erlang:send_after(?SEARCH_MS, self(), search),
    {noreply, State#state{limiter = none}};
handle_info({'DOWN', _, process, Pid, _}, #state{candidate = Pid} = State) ->
    {noreply, State#state{candidate = none}};
handle_info(search, State) ->
    {noreply, search(State)};
handle_info(tick, #state{key = Key, idle_ticks = Idle} = State) when Idle >= ?IDLE_TICKS ->
    ok = quorate_limit_sup:delete_client(Key),
    {stop, normal, State};
handle_info(tick, #state{permits = Permits, silent_ticks = Silent, idle_ticks = Idle} = State) ->
    _ = erlang:send_after(?TICK_MS, self(), tick),
    ok = tell(heartbeat, State),
    {noreply, search(State#state{silent_ticks = Silent + 1,
                                 idle_ticks = case map_size(Permits) of
                                                  0 -> Idle + 1;
                                                  _ -> 0
                                              end})};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

tell(_, #state{limiter = none}) ->
    ok;
tell(Message, #state{limiter = Limiter}) ->
    quorate_remote:send(Limiter, {'$gen_cast', {client, self(), Message}}).

join(#state{permits = Permits} = State) ->
    ok = tell({join, [{Pid, Work, Status}
                      || {Pid, #permit{work = Work, status = Status}} <- maps:to_list(Permits)]},
              State),
    State#state{silent_ticks = 0}.

from_limiter({Grant, Pid}, #state{permits = Permits} = State)
  when Grant =:= granted orelse Grant =:= reserved, is_map_key(Pid, Permits) ->
    Pid ! Grant,
    State#state{permits = Permits#{Pid := (map_get(Pid, Permits))#permit{status = granted}}};
from_limiter({refused, Pid}, State) ->
    dismiss(Pid, refused, State);
from_limiter({rule, Pid, Rule, Ms}, State) ->
    Pid ! {rule, Rule, Ms},
    State;
from_limiter(rejoin, State) ->
    join(State);
from_limiter(_, State) ->
    State.

dismiss(Pid, Why, #state{permits = Permits} = State) ->
    case maps:take(Pid, Permits) of
        {#permit{status = waiting, monitor = Monitor, work = Work}, Others} ->
            true = demonitor(Monitor, [flush]),
            ok = tell({gone, Pid, Work, released}, State),
            Pid ! Why,
            State#state{permits = Others};
        _ ->
            State
    end.

search(#state{candidate = Candidate} = State) when Candidate =/= none ->
    State;
search(#state{limiter = Limiter, silent_ticks = Silent} = State)
  when Limiter =/= none, node(Limiter) =:= node() orelse Silent =< ?SILENT_TICKS ->
    State;
search(#state{key = {job, Scope, Name}, permits = Permits} = State) ->
    case quorate_limit_config:find(Scope, Name) of
        {ok, _} -> start_candidate(State);
        {error, _} -> maps:fold(fun(Pid, _, S) -> dismiss(Pid, undefined_limit, S) end, State,
                                Permits)
    end;
search(State) ->
    start_candidate(State).

start_candidate(#state{key = Key} = State) ->
    Candidate = quorate_limit_sup:start_limiter(Key),
    _ = monitor(process, Candidate),
    State#state{candidate = Candidate}.
