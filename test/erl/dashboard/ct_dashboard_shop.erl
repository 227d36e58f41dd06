%% SPDX-License-Identifier: Apache-2.0
%% Drives the servers of shop.exs, and opens their views in the browser.
-module(ct_dashboard_shop).
-include_lib("common_test/include/ct.hrl").

-export([busy_server/0, pay/0, call/2, sleep/1, on/3, open/3, screenshot/2]).

-define(CART, 'Elixir.Shop.Cart').
-define(ITEM, <<"<img src=x>in-the-state">>).

busy_server() ->
    {ok, ok} = call("busy", {add, ?ITEM}),
    {ok, ok} = call("busy", {act, [{timer, remind, {in, 0}, ?ITEM},
                                   {timer, {expire, ?ITEM}, {every, 7200000}, ?ITEM},
                                   {timer, ?ITEM, {in, 9000000}, ?ITEM},
                                   {timer, leap, {cron, "0 0 29 2 *", "Etc/UTC"}, ?ITEM},
                                   {job, invoice, {timer, sleep, [infinity]}},
                                   {send, {?CART, "user-7"}, {gift, ?ITEM}},
                                   {async, quote, fun() -> timer:sleep(infinity) end}]}),
    ok.

pay() ->
    {ok, ok} = call("user-7", {add, ?ITEM}),
    pay(0).

pay(N) ->
    _ = call("user-7", case N rem 5 of 0 -> {pay, coupon}; _ -> count end),
    timer:sleep(50),
    pay(N + 1).

call(Key, Request) -> quorate_server:call({?CART, Key}, Request, 60000).

sleep(Id) ->
    true = quorate_ct:await(asleep, fun() ->
        _ = quorate:sleep(Id),
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end),
    ok.

on(Config, Node, Fun) -> quorate_ct:call(?config(Node, Config), erlang, apply, [Fun, []], infinity).

open(Config, {Port, Base}, View) ->
    B = ?config(browser, Config),
    ct_browser:open(B, ["http://127.0.0.1:", integer_to_list(Port), Base, "#/", View]),
    B.

screenshot(B, Name) -> ct_dashboard:screenshot(B, "servers-" ++ Name).
