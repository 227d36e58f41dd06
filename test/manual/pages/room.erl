%% SPDX-License-Identifier: Apache-2.0
%% The reader's own server in the Erlang example of the guide to trees.
-module(room).
-behaviour(gen_server).

-export([start_link/1, init/1, handle_call/3, handle_cast/2]).

start_link(Number) ->
    gen_server:start_link({via, quorate_tree, "room:" ++ integer_to_list(Number)}, ?MODULE, [], []).

init([]) -> {ok, []}.

handle_call({join, Player}, _, Players) -> {reply, Players, [Player | Players]}.

handle_cast(_, Players) -> {noreply, Players}.
