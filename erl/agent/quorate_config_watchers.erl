%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Sends the values of the cluster's configuration to the processes that watch them. The
%% supervisor owns the table of watchers, so they continue after a restart of this process.
-module(quorate_config_watchers).
-behaviour(gen_server).

-export([new/0, start_link/0, changed/0, watch/2, unwatch/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% {{Pid, Key}, KeyAsGiven}
-define(TABLE, ?MODULE).

-record(state, {view = quorate_config_table:view(<<>>) :: quorate_config_table:view(),
                monitors = #{} :: #{pid() => reference()}}).

-spec new() -> ok.
new() ->
    ?TABLE = ets:new(?TABLE, [named_table, public, ordered_set]),
    ok.

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Tells the server that {@link quorate_config_table} has a new copy.
-spec changed() -> ok.
changed() -> gen_server:cast(?MODULE, changed).

-spec watch(binary(), AsGiven :: term()) -> ok | {error, not_started}.
watch(Key, Given) -> call({watch, Key, Given}).

-spec unwatch(binary()) -> ok | {error, not_started}.
unwatch(Key) -> call({unwatch, Key}).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    Pids = [Pid || {{Pid, _}, _} <- ets:tab2list(?TABLE)],
    {ok, follow(lists:foldl(fun add_monitor/2, #state{}, Pids))}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, ok, #state{}}.
handle_call({watch, Key, Given}, {Pid, _}, Before) ->
    %% The agent's cast may still be on its way, and the caller may have read the new copy already.
    #state{view = #{revision := Revision} = View} = State = follow(Before),
    true = ets:insert(?TABLE, {{Pid, Key}, Given}),
    _ = Revision =:= undefined orelse tell(Pid, Key, Given, View),
    {reply, ok, add_monitor(Pid, State)};
handle_call({unwatch, Key}, {Pid, _}, State) ->
    true = ets:delete(?TABLE, {Pid, Key}),
    {reply, ok, State}.

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast(_, State) ->
    {noreply, follow(State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({'DOWN', _, process, Pid, _}, #state{monitors = Monitors} = State) ->
    true = ets:match_delete(?TABLE, {{Pid, '_'}, '_'}),
    {noreply, State#state{monitors = maps:remove(Pid, Monitors)}};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

call(Request) ->
    try gen_server:call(?MODULE, Request, infinity)
    catch exit:_ -> {error, not_started}
    end.

add_monitor(Pid, #state{monitors = Monitors} = State) when is_map_key(Pid, Monitors) ->
    State;
add_monitor(Pid, #state{monitors = Monitors} = State) ->
    State#state{monitors = Monitors#{Pid => erlang:monitor(process, Pid)}}.

follow(#state{view = #{serial := Seen} = Before} = State) ->
    case quorate_config_table:follow(Before) of
        #{serial := Seen} ->
            State;
        Now ->
            ok = ets:foldl(fun({{Pid, Key}, Given}, ok) ->
                                   _ = is_same(Key, Before, Now) orelse tell(Pid, Key, Given, Now),
                                   ok
                           end, ok, ?TABLE),
            State#state{view = Now}
    end.

is_same(_, #{revision := undefined}, _) -> false;
is_same(Key, #{values := Old}, #{values := New}) -> maps:find(Key, Old) =:= maps:find(Key, New).

tell(Pid, Key, Given, #{revision := Revision, values := Values}) ->
    Pid ! {quorate_config, Given, result(maps:find(Key, Values)), Revision}.

result(error) ->
    {error, not_found};
result({ok, Value}) ->
    try {ok, quorate_config_items:term(Value)}
    catch error:badarg -> {error, unreadable}
    end.
