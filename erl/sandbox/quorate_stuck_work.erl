%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Brings back the findings `work_held' and `work_failing' of sleeping servers. They are in the
%% memory of the node on which each server ran last, so they end with that node. When this node gets
%% a lease or loses a peer, it therefore wakes such servers, which then report again.
%%
%% It finds them by their marks (quorate_server_job_mark). One page of those is enough to keep
%% health from saying `ok'. The other servers report when their timers wake them, within an hour.
-module(quorate_stuck_work).
-behaviour(gen_server).

-export([start_link/0, attached/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% The timer of the next search.
-type state() :: reference() | none.

%% Restarts after a failover go first.
-define(DELAY_MS, 5000).
-define(WAKE_MS, 60000).
-define(SERVERS_MAX, 1000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec attached() -> ok.
attached() -> gen_server:cast(?MODULE, attached).

-spec init([]) -> {ok, state()}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, none}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown}, state()}.
handle_call(_, _, Timer) -> {reply, {error, unknown}, Timer}.

-spec handle_cast(attached, state()) -> {noreply, state()}.
handle_cast(attached, Timer) -> {noreply, plan(Timer)}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({nodedown, _}, Timer) ->
    {noreply, plan(Timer)};
handle_info({timeout, Timer, search}, Timer) ->
    case quorate_client:sandboxes(#{failed_jobs => true, limit => ?SERVERS_MAX}) of
        {error, Reason} when Reason =:= timeout; Reason =:= no_quorum; Reason =:= no_member;
                             Reason =:= busy; Reason =:= store_unavailable ->
            {noreply, plan(none)};
        {error, _} ->
            {noreply, none}; % members before 0.7.0 have no marks, and health reports lost entries
        Rows ->
            lists:foreach(fun wake_if_stuck/1, [Id || #{id := Id, status := sleeping} <- Rows]),
            {noreply, none}
    end;
handle_info(_, Timer) ->
    {noreply, Timer}.

%% Internals

plan(none) -> erlang:start_timer(?DELAY_MS, self(), search);
plan(Timer) -> Timer.

%% Failed jobs need no wake, because the members count them.
wake_if_stuck(Id) ->
    Until = quorate_deadline:in(?WAKE_MS),
    case persist(fun() -> quorate_history_client:timers(Id, #{}) end, Until) of
        {ok, Timers} ->
            lists:any(fun is_stuck/1, Timers)
                andalso persist(fun() -> quorate_client:wake(Id, #{}) end, Until);
        {error, _} ->
            false
    end.

is_stuck(#{key := '$outbox', message := #{held := Held} = Counts}) ->
    Held =/= 0 orelse is_map_key(failing, Counts);
is_stuck(_) ->
    false.

persist(Call, Until) -> quorate_deadline:retry(Call, wake, ?DELAY_MS, Until).
