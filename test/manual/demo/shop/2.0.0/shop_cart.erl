%% SPDX-License-Identifier: Apache-2.0
%% Version 2.0.0 of the shop in `make demo-release': a cart is a map of quantities, which version
%% 1.0.0 can't read. It crashes unless the cluster's configuration has a currency.
-module(shop_cart).
-behaviour(quorate_server).

-export([options/0, init/1, load/2, handle_call/3]).

options() -> #{app => shop, vsn => 2}.

init(_) -> {ok, #{}}.

load(1, Items) -> lists:foldl(fun add/2, #{}, Items);
load(2, Cart) -> Cart.

handle_call({add, Item}, _, Cart) ->
    {reply, ok, add(Item, Cart)};
handle_call(items, _, Cart) ->
    Items = [Item || {Item, Quantity} <- maps:to_list(Cart), _ <- lists:seq(1, Quantity)],
    {reply, {"2.0.0", lists:sort(Items)}, Cart};
handle_call(total, _, Cart) ->
    {ok, Currency, _} = quorate_config_sync:get("shop.currency"),
    {reply, {3 * lists:sum(maps:values(Cart)), Currency}, Cart}.

add(Item, Cart) -> maps:update_with(Item, fun(Quantity) -> Quantity + 1 end, 1, Cart).
