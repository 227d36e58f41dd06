%% SPDX-License-Identifier: Apache-2.0
%% A plain sandbox for the pages whose examples need one.
-module(my_cart).
-behaviour(gen_server).
-export([start_link/1, init/1, handle_call/3, handle_cast/2]).

start_link(Context) -> gen_server:start_link(?MODULE, Context, []).

init(#{state := undefined}) -> {ok, []};
init(#{state := {ok, Saved}}) -> {ok, Saved}.

handle_call(get, _From, Cart) ->
    {reply, Cart, Cart};
handle_call({put, Item}, _From, Cart) ->
    {ok, _} = quorate:replicate_state([Item | Cart]),
    {reply, ok, [Item | Cart]}.

handle_cast(_, Cart) -> {noreply, Cart}.
