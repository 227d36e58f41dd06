%% SPDX-License-Identifier: Apache-2.0
%% The server of the demonstration, and a shopper who fills it while its node is killed.
-module(demo_cart).
-behaviour(quorate_server).

-import(demo_words, [say/2, fail/2]).

-export([init/1, handle_call/3]).
-export([start/2, finish/1, shop/1, items/1]).

-define(CART, {?MODULE, <<"alice">>}).
-define(ID, <<"demo_cart/alice">>).
-define(OPTIONS, #{request_id => true, timeout => 30000}).

init(_User) -> {ok, []}.

handle_call({add, Item}, _From, Items) -> {reply, ok, [Item | Items]};
handle_call(items, _From, Items) -> {reply, Items, Items}.

%% Starts the cart on the node `Owner', and the shopper on the node `Shopper'.
start(Owner, Shopper) ->
    {ok, ok} = erpc:call(Shopper, quorate_server, call, [?CART, {add, 1}, ?OPTIONS]),
    {ok, #{worker := Owner}} =
        erpc:call(Shopper, quorate, move_sandbox, [?ID, Owner, #{timeout => 30000}]),
    say("   the server ~s runs on ~s; a shopper on ~s keeps adding items",
        [?ID, Owner, Shopper]),
    spawn_monitor(Shopper, ?MODULE, shop, [2]).

shop(Item) ->
    add(Item),
    receive
        stop -> lists:foreach(fun add/1, lists:seq(Item + 1, Item + 20)), exit({added, Item + 20})
    after 5 -> shop(Item + 1)
    end.

add(Item) -> {ok, ok} = quorate_server:call(?CART, {add, Item}, ?OPTIONS).

items(Node) -> erpc:call(Node, quorate_server, call, [?CART, items, ?OPTIONS]).

finish({Pid, Ref}) ->
    Pid ! stop,
    Added = receive
                {'DOWN', Ref, process, Pid, {added, Count}} -> Count;
                {'DOWN', Ref, process, Pid, Why} -> fail("a call to the cart failed: ~p", [Why])
            end,
    {ok, Items} = items(node(Pid)),
    {ok, #{worker := Owner}} = erpc:call(node(Pid), quorate, sandbox, [?ID]),
    Items =:= lists:seq(Added, 1, -1) orelse fail("~b were added; the cart has ~w", [Added, Items]),
    say("   ok: the server runs on ~s; no call failed, and it has each of ~b items exactly once",
        [Owner, Added]).
