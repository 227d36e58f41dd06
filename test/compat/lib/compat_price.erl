%% SPDX-License-Identifier: Apache-2.0
%% A server for trees in two versions: the first writes a fixture, and the second opens it. The
%% fixtures contain its name and the states of version 1, so these must stay as they are.
-module(compat_price).
-export([start_link/0, init/1, handle_call/3, code_change/3]).

-ifdef(FIRST_VERSION).
-vsn(1).
-define(STATE, #{amount => 0}).
-else.
-vsn(2).
-define(STATE, #{amount => 0, unit => cents}).
-endif.

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, [], []).

-spec init([]) -> {ok, map()}.
init([]) -> {ok, ?STATE}.

-spec handle_call(get | {set, integer()}, gen_server:from(), map()) -> {reply, term(), map()}.
handle_call(get, _, State) -> {reply, State, State};
handle_call({set, Amount}, _, State) -> {reply, ok, State#{amount := Amount}}.

-spec code_change(1, map(), term()) -> {ok, map()}.
code_change(1, #{amount := Euros} = State, _) -> {ok, State#{amount := 100 * Euros}}.
