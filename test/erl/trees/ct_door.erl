%% SPDX-License-Identifier: Apache-2.0
%% A state machine that counts how often it has opened, and shuts after a while.
-module(ct_door).
-behaviour(gen_statem).

-export([child/1, init/1, callback_mode/0, handle_event/4]).

child(Actions) -> #{id => door, start => {gen_statem, start_link, [?MODULE, Actions, []]}}.

init(Actions) -> {ok, shut, 0, Actions}.

callback_mode() -> [handle_event_function, state_enter].

handle_event(enter, _, open, Count) -> {keep_state, Count + 1};
handle_event(enter, _, _, _) -> keep_state_and_data;
handle_event({call, From}, get, State, Count) ->
    {keep_state_and_data, {reply, From, {State, Count}}};
handle_event({call, From}, {open, Ms}, _, Count) ->
    {next_state, open, Count, [{reply, From, ok}, {state_timeout, Ms, shut}]};
handle_event(cast, when_open, shut, _) -> {keep_state_and_data, postpone};
handle_event(cast, when_open, open, _) -> keep_state_and_data;
handle_event(state_timeout, _, _, Count) -> {next_state, shut, Count}.
