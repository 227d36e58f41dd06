%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Brings back the findings `work_held' and `work_failing' of sleeping servers. They are in the
%% memory of the node on which each server ran last, so they end with that node. When this node gets
%% a lease or loses a peer, it therefore wakes such servers, which then report again.
%%
%% It finds them by their marks (quorate_server_job_mark). Servers with failed jobs have marks too,
%% and can fill any number of pages. So it reads all pages, with pauses that limit the load.
-module(quorate_stuck_work).
-behaviour(gen_server).

-export([start_link/0, attached/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% `must_repeat': another search has to follow, because findings may have been lost for the pages
%% that were already read. Starting over at once might never reach the last page.
-type state() :: idle | planned | searching | must_repeat.

%% Restarts after a failover go first.
-define(DELAY_MS, 5000).
-define(WAKE_MS, 60000).
-define(PAGE, 1000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec attached() -> ok.
attached() -> gen_server:cast(?MODULE, attached).

-spec init([]) -> {ok, state()}.
init([]) ->
    ok = net_kernel:monitor_nodes(true),
    {ok, idle}.

-spec handle_call(term(), gen_server:from(), state()) -> {reply, {error, unknown}, state()}.
handle_call(_, _, State) -> {reply, {error, unknown}, State}.

-spec handle_cast(attached, state()) -> {noreply, state()}.
handle_cast(attached, State) -> {noreply, plan(State)}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info({nodedown, _}, State) ->
    {noreply, plan(State)};
handle_info({search, Pages}, planned) ->
    {noreply, search(Pages, searching)};
handle_info({search, Pages}, State) ->
    {noreply, search(Pages, State)};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

plan(idle) ->
    Options = #{failed_jobs => true, limit => ?PAGE},
    continue_later(quorate_pagination:new(fun quorate_client:sandboxes/1, id, Options), planned);
plan(planned) ->
    planned;
plan(_) ->
    must_repeat.

search(Pages, State) ->
    case quorate_pagination:next(?PAGE, Pages) of
        {ok, Rows, Rest} ->
            lists:foreach(fun wake_if_stuck/1, [Id || #{id := Id, status := sleeping} <- Rows]),
            case quorate_pagination:has_more(Rest) of
                true -> continue_later(Rest, State);
                false -> finish(State)
            end;
        done ->
            finish(State);
        {error, Reason} when Reason =:= timeout; Reason =:= no_quorum; Reason =:= no_member;
                             Reason =:= busy; Reason =:= store_unavailable ->
            continue_later(Pages, State);
        {error, _} ->
            finish(State) % health reports lost entries
    end.

continue_later(Pages, State) ->
    _ = erlang:send_after(?DELAY_MS, self(), {search, Pages}),
    State.

finish(searching) -> idle;
finish(must_repeat) -> plan(idle).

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
