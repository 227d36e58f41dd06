%% SPDX-License-Identifier: Apache-2.0
%% Members and nodes whose wall clock is wrong.
-module(ct_clock).

-export([ahead/2]).

%% @doc What is started in the returned context has a clock that is ahead of this node's clock.
%% The library replaces any other that changes the clock, so it gets the difference to the kernel's.
-spec ahead(quorate_ct:context(), integer()) -> quorate_ct:context().
ahead(#{work := Work, env := Env} = Context, Seconds) ->
    Library = filename:join(Work, "wrong_clock.so"),
    {0, _, <<>>} = quorate_ct:run(Context, os:find_executable("cc"),
                                  ["-shared", "-fPIC", "-o", Library,
                                   filename:join(quorate_ct:top(),
                                                 "test/erl/support/wrong_clock.c")]),
    Kernel = list_to_integer(string:trim(os:cmd("env -u LD_PRELOAD date +%s"))),
    %% In whole minutes, since asking the kernel takes time.
    Shift = 60 * round((os:system_time(second) - Kernel) / 60),
    Context#{env := [{"LD_PRELOAD", Library},
                     {"WRONG_CLOCK_AHEAD_S", integer_to_list(Shift + Seconds)} | Env]}.
