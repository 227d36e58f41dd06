%% SPDX-License-Identifier: Apache-2.0
%% Cases that PAUSES fails or leaves out, for test/runner/selftest.
-module(fragile_SUITE).
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

all() ->
    [needs_no_pause, asserts_a_duration, has_default_timeouts].

%% Without PAUSES it doesn't look, since the machine may pause too.
needs_no_pause(_) ->
    "8000" = os:getenv("QUORATE_TTL_OWNER_MS"),
    _ = [{Took, true} = {Took, Took < Limit}
         || {Kind, Limit} <- [{"1", 1000000}, {"short", 100000}], os:getenv("PAUSE_KIND") =:= Kind,
            _ <- lists:seq(1, 300), {Took, ok} <- [timer:tc(timer, sleep, [50])]].

asserts_a_duration(_) ->
    lists:foreach(fun is_quick/1, [1]).

is_quick(Took) -> ?assertWithin(2, Took).

has_default_timeouts(_) ->
    false = os:getenv("QUORATE_TTL_OWNER_MS").
