%% SPDX-License-Identifier: Apache-2.0
%% compat_server as the only module of the application `shop', which has releases. The digest of a
%% release depends on the compiler, so fixtures contain the compiled module.
-module(compat_cart).
-export([options/0, init/1, handle_call/3]).

options() -> #{app => shop}.

init(Key) -> compat_server:init(Key).

handle_call(Request, From, State) -> compat_server:handle_call(Request, From, State).
