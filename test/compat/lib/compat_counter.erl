%% SPDX-License-Identifier: Apache-2.0
%% compat_server without history: a small state of it is stored whole, until it has a timer.
-module(compat_counter).
-export([options/0, init/1, handle_call/3, handle_timer/3]).

options() -> maps:with([keep_request_ids], compat_server:options()).

init(Key) -> compat_server:init(Key).

handle_call(Request, From, State) -> compat_server:handle_call(Request, From, State).

handle_timer(Name, Payload, State) -> compat_server:handle_timer(Name, Payload, State).
