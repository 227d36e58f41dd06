%% SPDX-License-Identifier: Apache-2.0
%% As servers_counter, but it soon sleeps.
-module(servers_sleeper).
-export([options/0, init/1, handle_call/3]).

options() -> #{sleep_after => persistent_term:get(?MODULE)}.

init(Key) -> servers_counter:init(Key).

handle_call(Request, From, State) -> servers_counter:handle_call(Request, From, State).
