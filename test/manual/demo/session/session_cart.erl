%% SPDX-License-Identifier: Apache-2.0
%% A set of items, in the state of a gen_server.
-module(session_cart).
-behaviour(gen_server).

-export([start_link/0, items/1]).
-export([init/1, handle_call/3, handle_cast/2]).

start_link() -> gen_server:start_link(?MODULE, [], []).

items(User) -> session_sup:call(User, cart, items).

init([]) -> {ok, []}.

handle_call({add, Item}, _From, Items) -> {reply, ok, ordsets:add_element(Item, Items)};
handle_call(items, _From, Items) -> {reply, Items, Items}.

handle_cast(_Request, Items) -> {noreply, Items}.
