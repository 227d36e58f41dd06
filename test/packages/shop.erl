%% SPDX-License-Identifier: Apache-2.0
%% @doc The application of a project that depends on Quorate: it creates a
%% sandbox, says where that runs, and stops its node unless SHOP_STAYS is set.
%% With SHOP_ISOLATES it creates an isolated sandbox too.
-module(shop).
-behaviour(application).

-export([start/2, stop/1, start_link/1, init/1, handle_call/3, handle_cast/2]).

-spec start(application:start_type(), term()) -> {ok, pid()}.
start(_, _) ->
    {ok, spawn_link(fun sell/0)}.

-spec stop(term()) -> ok.
stop(_) ->
    ok.

%% The sandbox.

-spec start_link(map()) -> gen_server:start_ret().
start_link(Context) ->
    gen_server:start_link(?MODULE, Context, []).

-spec init(map()) -> {ok, map()}.
init(Context) ->
    {ok, Context}.

-spec handle_call(term(), gen_server:from(), map()) -> {reply, map(), map()}.
handle_call(_, _, Context) ->
    {reply, Context, Context}.

-spec handle_cast(term(), map()) -> {noreply, map()}.
handle_cast(_, Context) ->
    {noreply, Context}.

%% Internals

sell() ->
    ok = io:format("~ts~n", [result(quorate:create_sandbox(cart, {?MODULE, start_link, []}))]),
    Isolated = #{isolation => #{priority => normal}, timeout => 60000},
    _ = os:getenv("SHOP_ISOLATES") =/= false andalso
        io:format("~ts~n", [result(quorate:create_sandbox(safe, {?MODULE, start_link, []},
                                                          Isolated))]),
    ok = case os:getenv("SHOP_STAYS") of
             false -> init:stop();
             _ -> ok
         end,
    receive after infinity -> ok end.

result({ok, #{id := Id, status := running, pid := Pid}}) ->
    #{id := Id} = gen_server:call(Pid, context),
    ["sandbox ", Id, " runs on ", atom_to_list(node(Pid))];
result(Other) ->
    io_lib:format("no sandbox: ~tp", [Other]).
