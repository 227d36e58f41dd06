%% SPDX-License-Identifier: Apache-2.0
%% Members and nodes whose wall clock is wrong.
-module(ct_clock).

-export([ahead/2, settable/2, set/3]).

%% @doc What is started in the returned context has a clock that is ahead of this node's clock.
%% The library replaces any other that changes the clock, so it gets the difference to the kernel's.
-spec ahead(quorate_ct:context(), integer()) -> quorate_ct:context().
ahead(#{work := Work, env := Env} = Context, Seconds) ->
    Library = filename:join(Work, "wrong_clock.so"),
    ok = case filelib:is_file(Library) of
             true -> ok;
             false -> compile(Context, Library)
         end,
    Kernel = list_to_integer(string:trim(os:cmd("env -u LD_PRELOAD date +%s"))),
    %% In whole minutes, since asking the kernel takes time.
    Shift = 60 * round((os:system_time(second) - Kernel) / 60),
    Context#{env := [{"LD_PRELOAD", Library},
                     {"WRONG_CLOCK_AHEAD_S", integer_to_list(Shift + Seconds)} | Env]}.

%% @doc What is started in the returned context has the clock of this name, which is right at first.
-spec settable(quorate_ct:context(), string()) -> quorate_ct:context().
settable(#{env := Env} = Context, Name) ->
    ok = set(Context, Name, 0),
    ahead(Context#{env := [{"WRONG_CLOCK_LINK", path(Context, Name)} | Env]}, 0).

%% @doc Sets how far that clock is ahead, at once.
-spec set(quorate_ct:context(), string(), integer()) -> ok.
set(Context, Name, Seconds) ->
    Path = path(Context, Name),
    ok = file:make_symlink(integer_to_list(Seconds), Path ++ ".new"),
    ok = file:rename(Path ++ ".new", Path).

path(#{work := Work}, Name) -> filename:join(Work, Name ++ ".clock").

compile(Context, Library) ->
    Source = filename:join(quorate_ct:top(), "test/erl/support/wrong_clock.c"),
    {0, _, <<>>} = quorate_ct:run(Context, os:find_executable("cc"),
                                  ["-shared", "-fPIC", "-o", Library, Source]),
    ok.
