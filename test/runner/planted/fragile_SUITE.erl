%% SPDX-License-Identifier: Apache-2.0
%% Cases that PAUSES=1 fails or leaves out, for test/runner/selftest.
-module(fragile_SUITE).
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [needs_no_pause, asserts_a_duration, has_default_timeouts].

%% Without PAUSES=1 it doesn't look, since the machine may pause too.
needs_no_pause(_) ->
    "8000" = os:getenv("QUORATE_TTL_OWNER_MS"),
    _ = [{Took, true} = {Took, Took < 1000000}
         || os:getenv("PAUSE_LOCK") =/= false, _ <- lists:seq(1, 300),
            {Took, ok} <- [timer:tc(timer, sleep, [50])]].

asserts_a_duration(_) ->
    lists:foreach(fun is_quick/1, [1]).

is_quick(Took) -> ?assertWithin(2, Took).

has_default_timeouts(_) ->
    false = os:getenv("QUORATE_TTL_OWNER_MS").
