%% SPDX-License-Identifier: Apache-2.0
%% The workflows of servers_flow, with a timeline.
-module(workflows_story).
-export([options/0, init/1, handle_call/3, handle_async/3]).

options() -> #{timeline => true}.

init(Key) -> servers_flow:init(Key).

handle_call(Request, From, State) -> servers_flow:handle_call(Request, From, State).

handle_async(Job, Result, State) -> servers_flow:handle_async(Job, Result, State).
