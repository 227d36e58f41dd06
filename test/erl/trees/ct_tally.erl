%% SPDX-License-Identifier: Apache-2.0
%% A supervisor that knows nothing of Quorate, and its children, which keep any term.
-module(ct_tally).

-export([start_link/0, start_link/1, start_with_context/1, start_child/1, child/2, group/2]).
-export([init/1, handle_call/3, handle_cast/2]).

start_link() -> start_link(0).

start_link(fail) -> {error, refused};
start_link(Children) when is_list(Children) -> supervisor:start_link(?MODULE, {children, Children});
start_link(First) -> start_link([child(a, First), child(b, First)]).

start_with_context(#{id := _}) -> start_link().

start_child(State) -> gen_server:start_link(?MODULE, {state, State}, []).

child(Id, State) -> #{id => Id, start => {?MODULE, start_child, [State]}}.

group(Id, Children) -> #{id => Id, start => {?MODULE, start_link, [Children]}, type => supervisor}.

init({children, Children}) -> {ok, {#{intensity => 10}, Children}};
init({state, State}) -> {ok, State}.

handle_call(get, _, State) -> {reply, State, State};
handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call({set, Make}, _, _) -> {reply, ok, Make()}.

handle_cast(_, State) -> {noreply, State}.
