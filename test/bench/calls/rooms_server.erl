%% SPDX-License-Identifier: Apache-2.0
%% The room of rooms_room as a server, with a durable timer.
-module(rooms_server).
-export([options/0, init/1, handle_call/3, handle_info/2, handle_timer/3]).

options() -> #{sleep_after => infinity}.

init(_) -> {ok, rooms_room:new()}.

handle_call(move, _, #{moves := Moves} = Room) ->
    {reply, Moves + 1, Room#{moves := Moves + 1}, [{timer, turn, {in, 3600000}, none}]};
handle_call(Request, From, Room) ->
    rooms_room:handle_call(Request, From, Room).

handle_info(Message, Room) -> rooms_room:handle_info(Message, Room).

handle_timer(turn, _, Room) -> {noreply, Room}.
