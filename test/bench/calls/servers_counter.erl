%% SPDX-License-Identifier: Apache-2.0
%% The server that is measured: a count with 256 bytes, or with a map.
-module(servers_counter).
-export([options/0, init/1, handle_call/3]).

options() -> #{keep_request_ids => 600000, sleep_after => 3600000}.

init(_Key) -> {ok, {0, rand:bytes(256)}}.

handle_call(get, _, {Count, _} = State) ->
    {reply, Count, State};
handle_call(add, _, {Count, #{} = Map}) ->
    {reply, Count + 1, {Count + 1, Map#{rand:uniform(map_size(Map)) := rand:bytes(96)}}};
handle_call(add, _, {Count, Data}) ->
    {reply, Count + 1, {Count + 1, Data}};
handle_call({grow, Bytes}, _, {Count, _}) ->
    Map = maps:from_list([{I, rand:bytes(96)} || I <- lists:seq(1, Bytes div 106)]),
    {reply, Count, {Count, Map}};
handle_call(sleep, _, State) ->
    {stop, normal, self(), State}.
