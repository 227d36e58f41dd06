%% SPDX-License-Identifier: Apache-2.0
%% A state machine with state functions, which runs a function when it enters its first state.
-module(ct_watched_entry).

-export([init/1, callback_mode/0, open/3]).

init(Fun) -> {ok, open, Fun}.

callback_mode() -> [state_functions, state_enter].

open(enter, _, Fun) ->
    _ = Fun(),
    keep_state_and_data.
