%% SPDX-License-Identifier: Apache-2.0
%% A server whose callbacks each return what their argument says.
-module(ct_ending).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

init(_) -> {ok, new}.

%% Gives the key "resumed" a state whenever it is loaded.
resume(State, #{key := <<"resumed">>}) -> {ok, State, [{timer, later, {in, 3600000}, none}]};
resume(State, _) -> {ok, State}.

handle_call({return, Result}, _, _) -> Result;
handle_call({run, Fun}, From, State) -> Fun(From, State).

handle_cast({return, Result}, _) -> Result;
handle_cast({add, Item}, State) -> {noreply, {Item, State}};
handle_cast({fail, _}, _) -> error(no_good).

handle_info({return, Result}, _) -> Result.

handle_timer(_, {return, Result}, _) -> Result.

handle_async(_, {ok, {return, Result}}, _) -> Result;
handle_async({answer, From}, _, _) -> gen_server:reply(From, answered), delete.

handle_undelivered(_, {fail, Result}, _, _) -> Result.

same(Term) -> Term.
