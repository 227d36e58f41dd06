%% SPDX-License-Identifier: Apache-2.0
%% A server whose `init' reads its state from a database, which has the deposit once the fixture is
%% opened. Quorate compares first states only under the same code, so fixtures contain the compiled
%% module.
-module(compat_account).
-export([start_link/0, init/1, handle_call/3]).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link(?MODULE, [], []).

-spec init([]) -> {ok, map()}.
init([]) ->
    case compat_workflow:phase() of
        writing -> {ok, #{balance => 0}};
        opened -> {ok, #{balance => 7}}
    end.

-spec handle_call(deposit, gen_server:from(), map()) -> {reply, ok, map()}.
handle_call(deposit, _, State) -> {reply, ok, State#{balance := 7}}.
