%% SPDX-License-Identifier: Apache-2.0
%% The server of chaos_timers with a short `delete_after', which has passed in most of the states
%% that return.
-module(chaos_expiring).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, handle_timer/3]).

options() -> (chaos_timers:options())#{name := "chaos-server-expiring", delete_after := 5000}.

init(Key) -> chaos_timers:init(?MODULE, Key).

handle_call(Request, From, Events) -> chaos_timers:handle_call(Request, From, Events).

handle_timer(Name, Payload, Events) -> chaos_timers:handle_timer(Name, Payload, Events).
