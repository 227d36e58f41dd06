%% SPDX-License-Identifier: Apache-2.0
%% compat_server, but it forgets a request id at once, unless the call has `keep_for'. The fixtures
%% contain its name and its options, so these must stay as they are.
-module(compat_webhook).
-export([options/0, init/1, handle_call/3]).

options() -> #{keep_request_ids => 1}.

init(Key) -> compat_server:init(Key).

handle_call(Request, From, State) -> compat_server:handle_call(Request, From, State).
