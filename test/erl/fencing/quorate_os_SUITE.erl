%% SPDX-License-Identifier: Apache-2.0
%% The clock of leases, as it is read now and then and as it is held; and which processes
%% run.
-module(quorate_os_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

%% The number in the file is cut to 10 ms, and the two clocks have rates of their own.
-define(CUT_MS, 11).
%% A reading that took up to this long is used, and is that much behind.
-define(READ_MS, 5).
-define(LOOK_MS, 400).

all() ->
    [held_clock_is_the_same, held_clock_never_goes_back, held_clock_outlives_its_file,
     held_clock_notices_a_suspension, what_has_ended_is_not_alive].

%% Asked at random times: while it counts on from a reading, and when the next one is due.
held_clock_is_the_same(_) ->
    ok = in_a_process(fun() ->
        ok = quorate_os:hold_clock(),
        looks(until(?LOOK_MS), fun(_) ->
            ok = compare(),
            receive after rand:uniform(12) - 1 -> ok end
        end)
    end).

held_clock_never_goes_back(_) ->
    ok = in_a_process(fun() ->
        ok = quorate_os:hold_clock(),
        First = quorate_os:clock(),
        Look = fun(Before) ->
            Now = quorate_os:clock(),
            ?assert(Now >= Before),
            Now
        end,
        %% The last reading of the loop may be long before its end.
        Last = Look(looks(until(?LOOK_MS), First, Look)),
        ?assert(Last - First >= ?LOOK_MS - ?CUT_MS - ?READ_MS),
        ok
    end).

held_clock_outlives_its_file(_) ->
    ok = in_a_process(fun() ->
        ok = quorate_os:hold_clock(),
        ok = file:close(element(2, get(quorate_os))),
        looks(until(?LOOK_MS), fun(_) ->
            ok = compare(),
            receive after rand:uniform(40) -> ok end
        end)
    end).

%% As after a minute in which the monotonic clock stood still.
held_clock_notices_a_suspension(_) ->
    ok = in_a_process(fun() ->
        ok = quorate_os:hold_clock(),
        {held, File, Read, Monotonic, Wall, Last} = get(quorate_os),
        _ = put(quorate_os, {held, File, Read - 60000, Monotonic, Wall - 60000000, Last - 60000}),
        ?assert(quorate_os:clock() >= Last)
    end).

%% The child of a program that never asks how it ended.
what_has_ended_is_not_alive(_) ->
    Port = open_port({spawn_executable, "/bin/sh"},
                     [{args, ["-c", "sleep 60 & echo $!; exec sleep 60"]}, {line, 20}]),
    {os_pid, Parent} = erlang:port_info(Port, os_pid),
    Child = receive {Port, {data, {eol, Digits}}} -> list_to_integer(Digits) end,
    ?assert(quorate_os:is_alive(Parent)),
    %% The shell would ask.
    true = quorate_ct:await(exec, fun() ->
        file:read_file("/proc/" ++ integer_to_list(Parent) ++ "/comm") =:= {ok, <<"sleep\n">>}
    end),
    ok = quorate_ct:signal(Child, "KILL"),
    true = quorate_ct:await(ended, fun() -> not quorate_os:is_alive(Child) end),
    ?assert(filelib:is_dir("/proc/" ++ integer_to_list(Child))),
    ok = quorate_ct:signal(Parent, "KILL").

%% Between two readings by somebody who holds nothing.
compare() ->
    Before = in_a_process(fun quorate_os:clock/0),
    Held = quorate_os:clock(),
    After = in_a_process(fun quorate_os:clock/0),
    ?assert(Held >= Before - ?CUT_MS - ?READ_MS),
    ?assert(Held =< After + ?CUT_MS),
    ok.

until(Ms) -> erlang:monotonic_time(millisecond) + Ms.

looks(Until, Look) -> looks(Until, ok, Look).

looks(Until, Last, Look) ->
    case erlang:monotonic_time(millisecond) < Until of
        true -> looks(Until, Look(Last), Look);
        false -> Last
    end.

in_a_process(Fun) ->
    {_, Ref} = spawn_monitor(fun() -> exit({answer, Fun()}) end),
    receive {'DOWN', Ref, process, _, Reason} ->
        {answer, Answer} = Reason,
        Answer
    end.
