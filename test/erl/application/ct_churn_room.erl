%% SPDX-License-Identifier: Apache-2.0
%% The durable tree of ct_churn, with a table, a timer and monitors.
-module(ct_churn_room).
-behaviour(gen_server).

-export([start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

start_link(Key) ->
    gen_server:start_link({via, quorate_tree, <<"room:", Key/binary>>}, ?MODULE, [], []).

init([]) -> {ok, #{board => ets:new(board, []), players => []}}.

handle_call(move, {Player, _}, #{players := Players} = State) ->
    _ = erlang:send_after(60000, self(), turn),
    {reply, move(State), State#{players := [monitor(process, Player) | Players]}};
handle_call(close, _, State) ->
    {stop, normal, ok, State}.

handle_cast(move, State) ->
    _ = move(State),
    {noreply, State}.

handle_info(_, State) -> {noreply, State}.

move(#{board := Board}) -> ets:update_counter(Board, moves, 1, {moves, 0}).
