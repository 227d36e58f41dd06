%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc In OTP 27 the end of any trace session stops the tracing of all built-in functions, although
%% their patterns still appear to be set. To notice that, each index also counts the calls of a
%% harmless function. They use different functions, since each repairs only its own patterns.
-module(quorate_index_probe).

-export([arm/1, is_intact/1]).

-type index() :: tables | processes.

%% @doc Call this before setting the patterns of the index.
-spec arm(index()) -> ok.
arm(Index) ->
    _ = is_needed() andalso erlang:trace_pattern(function(Index), true, [call_count]),
    ok.

%% @doc Returns whether built-in functions have been traced without a gap since {@link arm/1}.
-spec is_intact(index()) -> boolean().
is_intact(Index) -> not is_needed() orelse is_counted(Index).

%% Internals

is_needed() -> erlang:system_info(otp_release) =:= "27".

is_counted(Index) ->
    Before = erlang:trace_info(function(Index), call_count),
    _ = call(Index),
    erlang:trace_info(function(Index), call_count) =/= Before.

function(tables) -> {ets, is_compiled_ms, 1};
function(processes) -> {binary, referenced_byte_size, 1}.

%% A call by `apply' would still be traced.
call(tables) -> ets:is_compiled_ms(none);
call(processes) -> binary:referenced_byte_size(<<>>).
