%% SPDX-License-Identifier: Apache-2.0
%% An isolated server with timers and a history. A test may change its options.
-module(ct_isolated_server).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, handle_timer/3]).

options() ->
    persistent_term:get(?MODULE, #{isolation => #{priority => normal}, history => true}).

init(_) -> {ok, []}.

handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]};
handle_call(get, _, Items) -> {reply, Items, Items};
handle_call({run, Fun}, _, Items) -> {reply, Fun(), Items};
handle_call({remind, Name, Ms}, _, Items) -> {reply, ok, Items, [{timer, Name, {in, Ms}, rang}]};
handle_call(fail, _, _) -> error({no_good, self()}).

handle_timer(Name, Payload, Items) -> {noreply, [{Name, Payload} | Items]}.
