%% SPDX-License-Identifier: Apache-2.0
%% For tests that run with plain and with isolated sandboxes.
-module(test_isolation).

-export([decoded/1]).

%% Decodes the state in an answer of recover_state, if it is opaque.
-spec decoded(term()) -> term().
decoded({ok, Stored, Version}) ->
    {ok, State} = quorate:decode_isolated(Stored),
    {ok, State, Version};
decoded(Other) ->
    Other.
