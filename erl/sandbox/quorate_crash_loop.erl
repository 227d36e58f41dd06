%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds crash loops that are too slow for the option `restarts'. The worker gives such a
%% sandbox up, so that it gets the backoff of the members. Pure.
%%
%% Each crash adds one to a count, and each 10 s that the child has run take one away.
-module(quorate_crash_loop).

-export([new/1, started/2, crashed/4]).

-export_type([loop/0]).

-record(loop, {count :: non_neg_integer() | all, started_at = 0 :: integer()}).

-opaque loop() :: #loop{}.

-define(RUN_MS, 10000).
-define(CRASHES, 10).
%% Each restart boots a virtual machine.
-define(CRASHES_ISOLATED, 3).

%% @doc A sandbox that comes from a backoff continues its loop.
-spec new(HasCrashed :: boolean()) -> loop().
new(true) -> #loop{count = all};
new(false) -> #loop{count = 0}.

-spec started(Now :: integer(), loop()) -> loop().
started(Now, Loop) -> Loop#loop{started_at = Now}.

%% @doc A plain sandbox that crashes fast enough to reach its limit gets all restarts of that limit.
-spec crashed(Now :: integer(), isolated | plain, quorate_spec:restarts(), loop()) ->
          {restart, loop()} | give_up.
crashed(Now, Kind, {Max, Period}, #loop{count = Before, started_at = At} = Loop) ->
    Allowed = case Kind of
                  isolated -> ?CRASHES_ISOLATED;
                  plain -> max(Max, ?CRASHES)
              end,
    RunMs = Now - At,
    Count = max(0, min(Before, Allowed) - RunMs div ?RUN_MS),
    case Count =:= Allowed andalso (Kind =:= isolated orelse RunMs * Max >= Period) of
        true -> give_up;
        false -> {restart, Loop#loop{count = Count + 1}}
    end.
