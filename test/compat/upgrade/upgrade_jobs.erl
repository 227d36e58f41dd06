%% SPDX-License-Identifier: Apache-2.0
%% A server that lists its items and the results of its jobs, and has room for three request ids.
-module(upgrade_jobs).
-export([options/0, init/1, handle_call/3, handle_cast/2, handle_async/3]).

options() -> #{max_request_ids => 3, keep_request_ids => 1000}.

init(_Key) -> {ok, []}.

handle_call(items, _, Items) -> {reply, Items, Items};
handle_call({add, Item}, _, Items) -> {reply, length(Items) + 1, Items ++ [Item]};
handle_call({act, Actions}, _, Items) -> {reply, ok, Items, Actions}.

handle_cast(Actions, Items) -> {noreply, Items, Actions}.

handle_async(Name, Result, Items) -> {noreply, Items ++ [{Name, Result}]}.
