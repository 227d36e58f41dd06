%% SPDX-License-Identifier: Apache-2.0
%% Version 1.0.0 of the shop in `make demo-release': a cart is a list of items.
-module(shop_cart).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3]).

options() -> #{app => shop}.

init(_) -> {ok, []}.

handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]};
handle_call(items, _, Items) -> {reply, {"1.0.0", lists:sort(Items)}, Items};
handle_call(total, _, Items) -> {reply, {3 * length(Items), <<"EUR">>}, Items}.
