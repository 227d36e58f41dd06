%% SPDX-License-Identifier: Apache-2.0
%% A server with history. The fixtures contain its name, its options and its states, so these must
%% stay as they are; so must those of compat_counter and compat_cart.
-module(compat_server).
-export([options/0, init/1, handle_call/3, handle_cast/2, handle_timer/3, summary/1]).

-define(DAY_MS, 86400000).

options() ->
    #{vsn => 2, history => true, keep_request_ids => ?DAY_MS, delete_after => 30 * ?DAY_MS}.

init(_Key) -> {ok, #{count => 0, text => <<>>, fired => []}}.

handle_call(get, _, State) ->
    {reply, summary(State), State};
handle_call({add, N}, _, #{count := Count} = State) ->
    {reply, Count + N, State#{count := Count + N}};
handle_call({text, Text}, _, State) ->
    {reply, ok, State#{text := Text}};
handle_call({edit, At, Byte}, _, #{text := Text} = State) ->
    <<Before:At/binary, _, After/binary>> = Text,
    {reply, ok, State#{text := <<Before/binary, Byte, After/binary>>}};
handle_call({actions, Actions}, _, State) ->
    {reply, ok, State, Actions};
handle_call(release, _, #{count := Count} = State) ->
    {ok, Vsn} = application:get_key(shop, vsn),
    {reply, {Vsn, Count}, State};
handle_call(fail, _, _) ->
    error(failed).

handle_cast(_, State) -> {noreply, State}.

handle_timer(Name, Payload, #{fired := Fired} = State) ->
    {noreply, State#{fired := Fired ++ [{Name, Payload}]}}.

%% A state without its long text.
summary(#{count := Count, text := Text, fired := Fired}) -> {Count, erlang:crc32(Text), Fired}.
