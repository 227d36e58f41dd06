%% SPDX-License-Identifier: Apache-2.0
%% The tree that is measured: three children, each a count with 256 bytes. With `table', the second
%% has an ETS table in their place.
-module(trees_session).
-export([start_link/1, start_link/2, start_child/1, start_child/2]).
-export([init/1, handle_call/3]).

start_link(Second) -> supervisor:start_link(?MODULE, {root, Second}).

start_child(Kind) -> gen_server:start_link(?MODULE, Kind, []).

%% As plain sandboxes.
start_link(Second, _Context) -> start_link(Second).

start_child(Kind, _Context) -> start_child(Kind).

init({root, {via, _, _} = Name}) ->
    {ok, {Flags, [First | Others]}} = init({root, count}),
    {ok, {Flags, [First#{start := {gen_server, start_link, [Name, ?MODULE, count, []]}} | Others]}};
init({root, Second}) ->
    {ok, {#{}, [#{id => Id, start => {?MODULE, start_child, [Kind]}}
                || {Id, Kind} <- [{a, count}, {b, Second}, {c, count}]]}};
init(table) ->
    Table = ets:new(?MODULE, []),
    true = ets:insert(Table, [{I, I} || I <- lists:seq(1, 10)]),
    {ok, {0, Table}};
init(timer) ->
    _ = erlang:send_after(3600000, self(), ring),
    init(count);
init(count) ->
    {ok, {0, element(1, rand:bytes_s(256, rand:seed_s(exsss)))}}.

handle_call(get, _, {Count, _} = State) -> {reply, Count, State};
handle_call(add, _, {Count, Data}) -> {reply, Count + 1, {Count + 1, Data}}.
