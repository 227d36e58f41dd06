%% SPDX-License-Identifier: Apache-2.0
%% A server of the application `carts' (test_release), whose version 2 raises the server's `vsn'.
-module(ct_release_cart).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, load/2]).

options() -> #{app => carts, vsn => vsn(), sleep_after => 60000}.

init(_) -> {ok, empty(vsn())}.

load(1, Items) when is_list(Items) ->
    case vsn() of
        1 -> Items;
        2 -> #{items => Items}
    end;
load(2, Cart) ->
    Cart.

handle_call({add, Item}, _, #{items := Items} = Cart) ->
    test_release:fault(carts) =:= none orelse error(bad_release),
    {reply, ok, Cart#{items := [Item | Items]}};
handle_call({add, Item}, _, Items) -> {reply, ok, [Item | Items]};
handle_call(get, _, Cart) -> {reply, Cart, Cart}.

%% A test can also raise it without a release.
vsn() -> persistent_term:get({?MODULE, vsn}, list_to_integer(test_release:vsn(carts))).

empty(1) -> [];
empty(2) -> #{items => []}.
