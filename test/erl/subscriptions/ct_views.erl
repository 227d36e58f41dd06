%% SPDX-License-Identifier: Apache-2.0
%% A server with a view: its state is {Shown, Hidden}. Each node sets its options.
-module(ct_views).
-behaviour(quorate_server).

-export([configure/1, call/2, set/2, subscribe/1, id/1, next/1, unread/1, sleep/1, status/1]).
-export([options/0, init/1, handle_call/3, handle_async/3, view/1, load/2]).

configure(Options) -> persistent_term:put(?MODULE, Options).

call(Key, Request) -> quorate_server:call({?MODULE, Key}, Request, 30000).

set(Key, Shown) -> {ok, ok} = call(Key, {set, Shown, []}), ok.

subscribe(Key) -> quorate_server:subscribe({?MODULE, Key}, 30000).

id(Key) -> quorate_server:id({?MODULE, Key}).

next(Key) ->
    Text = integer_to_binary(Key),
    receive {quorate_server, {?MODULE, Text}, Notice} -> Notice after 40000 -> error(no_notice) end.

unread(Key) ->
    Text = integer_to_binary(Key),
    receive {quorate_server, {?MODULE, Text}, Notice} -> [Notice | unread(Key)] after 0 -> [] end.

sleep(Key) ->
    ok = quorate_ct:retry(sleep, [busy], fun() -> quorate:sleep(id(Key)) end),
    true = quorate_ct:await(asleep, fun() -> status(Key) =:= sleeping end).

status(Key) ->
    case quorate:sandbox(id(Key)) of
        {ok, #{status := Status}} -> Status;
        {error, Reason} -> Reason
    end.

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, {empty, none}}.

load(_, State) -> State.

handle_call({set, Shown, Actions}, _, {_, Hidden}) -> {reply, ok, {Shown, Hidden}, Actions};
handle_call({hide, Hidden}, _, {Shown, _}) -> {reply, ok, {Shown, Hidden}};
handle_call({stream, Count}, _, State) ->
    Task = fun() -> lists:foreach(fun quorate_server:publish/1, lists:seq(1, Count)) end,
    {reply, ok, State, [{async, streamed, Task}]}.

handle_async(Name, {ok, ok}, {_, Hidden}) -> {noreply, {Name, Hidden}}.

view({broken, _}) -> error(broken);
view({pid, _}) -> self();
view({where, _}) -> {inside, is_pid(whereis(quorate_inside))};
%% These end the server, or its node, between the write and the notice.
view({fatal, _}) -> _ = quorate_server_nested:is_server() andalso exit(self(), kill), fatal;
view({{halt, Node}, _}) -> _ = node() =:= Node andalso erlang:halt(), halted;
view({Shown, _}) -> Shown.
