%% SPDX-License-Identifier: Apache-2.0
%% A server for tests with durable timers: a list of items. The payload of a timer is an item, or a
%% fun that is run as handle_timer/3.
-module(ct_reminder).
-behaviour(quorate_server).

-export([configure/1, call/2, add/3, items/1, id/1]).
-export([options/0, init/1, handle_call/3, handle_timer/3]).

configure(Options) -> persistent_term:put(?MODULE, Options).

call(Key, Request) ->
    quorate_server:call({?MODULE, Key}, Request, #{timeout => 30000, request_id => true}).

add(Key, Item, Actions) -> call(Key, {add, Item, Actions}).

items(Key) ->
    {ok, Items} = call(Key, items),
    Items.

id(Key) -> quorate_server:id({?MODULE, Key}).

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, []}.

handle_call({add, Item, Actions}, _, Items) -> {reply, ok, [Item | Items], Actions};
handle_call(items, _, Items) -> {reply, Items, Items}.

handle_timer(_, Fun, Items) when is_function(Fun) -> Fun(Items);
handle_timer(Name, Payload, Items) -> {noreply, [{Name, Payload} | Items]}.
