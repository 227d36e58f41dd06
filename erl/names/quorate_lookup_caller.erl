%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Detects what the caller of `whereis_name/1' wants. OTP asks that same function before a
%% call and before a start, and only the stack shows which one it is.
%%
%% A stack trace costs time for each frame, above all for its file name. And it has 8
%% <em>different</em> frames, so the runtime searches a deep recursion to its end: in a
%% comprehension over 100,000 names that takes longer than the call. So the first look is from
%% the top of frames of this module, which leave room for just the two that matter.
-module(quorate_lookup_caller).

-export([of_lookup/0]).

-export_type([asker/0]).

-compile(no_line_info).

-type asker() :: call | start | other.

%% @doc Returns who has called the lookup that calls this function. In doubt it is a `start',
%% which is checked most.
-spec of_lookup() -> asker().
of_lookup() ->
    case asker(first()) of
        other -> by_all(callers(trace()));
        Asker -> Asker
    end.

%% Internals

%% Another `via' module may be in between.
by_all([]) -> start; % the trace is cut too short
by_all(Callers) -> asker(Callers).

%% OTP's `gen' looks for a process to call in this function only.
asker([{gen, do_for_proc, _, _} | _]) -> call;
asker([{gen, _, _, _} | _]) -> start;
asker([{'Elixir.GenServer', call, _, _} | _]) -> call;
asker([_ | Callers]) -> asker(Callers);
asker([]) -> other.

%% With trace/0, of_lookup/0 and the lookup these are six frames.
first() -> callers(second()).
second() -> callers(third()).
third() -> callers(trace()).

callers([{Module, _, _, _} | Frames]) when Module =:= ?MODULE; Module =:= quorate_lookup;
                                           Module =:= quorate_tree_names ->
    callers(Frames);
callers(Frames) ->
    Frames.

%% Quicker than process_info/2.
trace() ->
    try
        throw(?MODULE)
    catch
        throw:?MODULE:Frames -> Frames
    end.
