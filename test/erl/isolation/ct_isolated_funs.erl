%% SPDX-License-Identifier: Apache-2.0
%% An isolated server with a short mailbox, whose calls and timers run any function. A test may
%% change its options.
-module(ct_isolated_funs).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, handle_cast/2, handle_timer/3]).

options() ->
    persistent_term:get(?MODULE, #{isolation => #{priority => normal}, max_queue => 20}).

init(_) -> {ok, []}.

handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]};
handle_call(get, _, Items) -> {reply, Items, Items};
handle_call({run, Fun}, _, Items) -> {reply, Fun(), Items};
handle_call({then, Fun}, _, Items) -> {reply, ok, Items, [{after_save, Fun}]};
handle_call({timers, Funs}, _, Items) ->
    {reply, ok, Items, [{timer, Name, {in, 0}, Fun} || {Name, Fun} <- Funs]}.

handle_cast({add, Item}, Items) -> {noreply, [Item | Items]}.

handle_timer(Name, Fun, Items) -> {noreply, [{Name, Fun()} | Items]}.
