%% SPDX-License-Identifier: Apache-2.0
%% A state machine whose state enter call sets its timeout. It logs its events.
-module(ct_light).
-behaviour(gen_statem).

-export([child/1, init/1, callback_mode/0, handle_event/4]).

child(Actions) -> #{id => light, start => {gen_statem, start_link, [?MODULE, Actions, []]}}.

init(Actions) -> {ok, off, [], Actions}.

callback_mode() -> [handle_event_function, state_enter].

handle_event(enter, _, {on, Ms}, _) ->
    {keep_state_and_data, {state_timeout, Ms, dim}};
handle_event(enter, _, _, _) ->
    keep_state_and_data;
handle_event({call, From}, get, _, Log) ->
    {keep_state_and_data, {reply, From, lists:reverse(Log)}};
handle_event({call, From}, {State, Actions, Timers}, _, Log) ->
    [erlang:send_after(Ms, self(), Message) || {Ms, Message} <- Timers],
    {next_state, State, Log, [{reply, From, ok} | Actions]};
handle_event(_, Message, _, Log) ->
    {keep_state, [Message | Log]}.
