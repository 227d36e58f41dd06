%% SPDX-License-Identifier: Apache-2.0
%% A server for tests that could have timers and messages, and soon sleeps. Its state is a value.
-module(ct_sleeper).
-behaviour(quorate_server).

-export([put/3, server/1, id/1, woken/0]).
-export([options/0, init/1, resume/2, handle_call/3, handle_cast/2, handle_timer/3]).

put(Key, Value, Actions) ->
    {ok, ok} = quorate_server:call(server(Key), {Value, Actions},
                                   #{timeout => 60000, request_id => true}),
    ok.

server(Key) when is_atom(Key) -> {?MODULE, atom_to_binary(Key)};
server(Key) -> {?MODULE, Key}.

id(Key) -> quorate_server:id(server(Key)).

%% The keys that have run on this node.
woken() -> lists:sort([Key || {{?MODULE, Key}, woken} <- persistent_term:get()]).

options() -> #{sleep_after => 200}.

init(_) -> {ok, none}.

resume(Value, #{key := Key}) ->
    persistent_term:put({?MODULE, Key}, woken),
    {ok, Value}.

handle_call({Value, Actions}, _, _) -> {reply, ok, Value, Actions}.

handle_cast(Value, _) when Value =/= refused -> {noreply, Value}.

handle_timer(_, Value, _) -> {noreply, Value}.
