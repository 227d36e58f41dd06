%% SPDX-License-Identifier: Apache-2.0
%% The module `till' as a server of Quorate.
-module(till_server).

-export([options/0, init/1, load/2, handle_call/3]).

options() -> #{vsn => ?VSN}.

init(_) -> {ok, 0}.

load(1, Euros) -> Euros * 100.

handle_call(Request, From, Credit) -> till:handle_call(Request, From, Credit).
