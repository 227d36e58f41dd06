%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the operating system for the agent: the clock of leases, the identity of this
%% virtual machine, and the load.
%%
%% Leases use `CLOCK_BOOTTIME', which advances while a machine is suspended;
%% `erlang:monotonic_time/0' may stand still then. The virtual machine does not offer that clock,
%% but the first number of `/proc/uptime' is the same, cut to 10 ms: never ahead, which is the
%% safe side. Without that file the monotonic clock is used, counted from the start of the virtual
%% machine.
-module(quorate_os).

-export([clock/0, hold_clock/0, identity/0, capacity/0, processes_max/0, cpu_sample/1,
         cpu_percent/2, memory/1, memory/2, is_alive/1, is_process/2, process/1]).

-export_type([identity/0, cpu_sample/0, memory/0, process/0]).

-type identity() :: #{host => binary(), pid => pos_integer(),
                      start_time => non_neg_integer(), boot_id => binary(),
                      pid_namespace => binary()}.
-type process() :: #{pid | parent | group | session | start_time := non_neg_integer()}.
-opaque cpu_sample() :: {quorate_cpuset:ticks(),
                         quorate_cgroup:cpu() | none, Microseconds :: integer()}.
-type memory() :: {Percent :: 0..100, Free :: non_neg_integer() | infinity}.

%% A sandbox has three processes, and a fourth while it takes a checkpoint or moves.
-define(PROCESSES_A_SANDBOX, 4).
%% The most that a member accepts in the list of a worker.
-define(SANDBOXES_MAX, 1000000).
-define(UPTIME, "/proc/uptime").
-define(UPTIME_SIZE, 64).
-define(HELD_US, 50000).
-define(APART_US, 5000).

%% A reading of the file, and what the two clocks of the virtual machine said then.
-record(held, {file :: file:io_device(),
               read_ms :: non_neg_integer(),
               monotonic_us :: integer(),
               wall_us :: integer(),
               last_ms :: non_neg_integer()}). % the last result

%% @doc Returns `CLOCK_BOOTTIME' in milliseconds.
-spec clock() -> non_neg_integer().
clock() ->
    case get(?MODULE) of
        undefined -> boot_time(read(?UPTIME));
        Held -> held_clock(Held)
    end.

%% @doc Makes {@link clock/0} cheap in the calling process, for processes that live long and
%% ask often: keeps the file open, and reads it once in 50 ms. A reading goes through another
%% thread and takes a hundred times as long as the work with it. Between readings the monotonic
%% clock is added. That clock stands still while the machine is suspended, and the wall clock
%% doesn't: so the file is read at once when the two are 5 ms apart.
-spec hold_clock() -> ok.
hold_clock() ->
    case file:open(?UPTIME, [read, raw, binary]) of
        {ok, File} ->
            _ = put(?MODULE, held(File, fun clock/0, 0)),
            ok;
        {error, _} ->
            ok
    end.

%% @doc Returns the operating-system process of this virtual machine, by which a member in
%% the same namespace can watch it, and the host name, for people. Leaves out what can't be
%% read.
-spec identity() -> identity().
identity() ->
    Read = [{start_time, start_time()},
            {boot_id, first_line("/proc/sys/kernel/random/boot_id")},
            {pid_namespace, link_target("/proc/self/ns/pid")}],
    {ok, Host} = inet:gethostname(),
    maps:from_list([{pid, list_to_integer(os:getpid())},
                    {host, unicode:characters_to_binary(Host)}
                    | [{Key, Value} || {Key, {ok, Value}} <- Read]]).

%% @doc Returns the default capacity of this node.
-spec capacity() -> #{cpu := pos_integer(), memory := non_neg_integer(),
                      sandboxes := pos_integer()}.
capacity() ->
    #{cpu => cpu_total(),
      memory => memory_total() div (1024 * 1024),
      sandboxes => min(?SANDBOXES_MAX, processes_max() div ?PROCESSES_A_SANDBOX)}.

%% @doc Returns the number of processes at which this node accepts no more sandboxes. The rest of
%% the virtual machine's limit is for those that run.
-spec processes_max() -> pos_integer().
processes_max() ->
    erlang:system_info(process_limit) * 9 div 10.

%% @doc Returns a sample for {@link cpu_percent/2}.
-spec cpu_sample([quorate_cgroup:group()]) -> cpu_sample().
cpu_sample(Groups) ->
    {quorate_cpuset:ticks(), quorate_cgroup:cpu(Groups), erlang:monotonic_time(microsecond)}.

%% @doc Returns the load of the CPUs between two samples, 0 to 100: of the CPUs on which this node
%% may run, or of its quota, whichever is greater.
-spec cpu_percent(cpu_sample(), cpu_sample()) -> 0..100.
cpu_percent({Ticks1, Group1, At1}, {Ticks2, Group2, At2}) ->
    Machine = busy_percent(Ticks1, Ticks2),
    case {Group1, Group2} of
        {{Limit, Used1}, {Limit, Used2}} ->
            max(Machine, percent(1000 * (Used2 - Used1), Limit * (At2 - At1)));
        _ ->
            Machine
    end.

%% @doc Returns how much of this node's memory limit is in use, 0 to 100, and how many bytes are
%% left: of the machine or of the limit, whichever is worse.
-spec memory([quorate_cgroup:group()]) -> memory().
memory(Groups) -> memory(Groups, "/proc").

%% @doc As {@link memory/1}, with the files below this directory.
-spec memory([quorate_cgroup:group()], file:filename()) -> memory().
memory(Groups, Proc) ->
    Machine = case meminfo(Proc) of
                  #{<<"MemTotal">> := Total, <<"MemAvailable">> := Available} ->
                      {1024 * Total, 1024 * (Total - Available) - zfs_cache(Proc)};
                  #{} ->
                      none
              end,
    lists:foldl(fun worse/2, {0, infinity}, [Machine, quorate_cgroup:memory(Groups)]).

%% @doc Returns whether an operating-system process runs, if `/proc' tells. In a container an
%% ended process may stay listed until its exit status is read.
-spec is_alive(non_neg_integer()) -> boolean().
is_alive(OsPid) -> process(OsPid) =/= error.

%% @doc Describes an operating-system process that {@link is_alive/1}.
-spec process(non_neg_integer()) -> {ok, process()} | error.
process(OsPid) ->
    case stat("/proc/" ++ integer_to_list(OsPid) ++ "/stat") of
        {ok, [State, Parent, Group, Session | _] = Fields}
          when State =/= <<"Z">>, State =/= <<"X">> ->
            {ok, #{pid => OsPid, parent => binary_to_integer(Parent),
                   group => binary_to_integer(Group), session => binary_to_integer(Session),
                   start_time => binary_to_integer(lists:nth(20, Fields))}};
        _ ->
            error
    end.

%% @doc Returns whether an operating-system process runs and started at this time. Another process
%% may have reused its pid.
-spec is_process(non_neg_integer(), non_neg_integer()) -> boolean().
is_process(OsPid, StartTime) ->
    start_time("/proc/" ++ integer_to_list(OsPid) ++ "/stat") =:= {ok, StartTime}.

%% Internals

%% The ticks of different CPUs can't be compared. Members ignore a single odd report.
busy_percent({Cpus, Busy1, Total1}, {Cpus, Busy2, Total2}) ->
    percent(Busy2 - Busy1, max(0, Total2 - Total1));
busy_percent(_, _) ->
    0.

%% In thousandths of a core. The virtual machine rounds a CPU limit to whole schedulers.
cpu_total() ->
    Schedulers = 1000 * erlang:system_info(schedulers_online),
    case quorate_cgroup:cpu(quorate_cgroup:find(cpu)) of
        {Limit, _} -> min(Limit, Schedulers);
        none -> Schedulers
    end.

%% In bytes.
memory_total() ->
    Machine = maps:get(<<"MemTotal">>, meminfo("/proc"), 0) * 1024,
    case quorate_cgroup:memory(quorate_cgroup:find(memory)) of
        {Limit, _} when Machine =:= 0; Limit < Machine -> Limit;
        _ -> Machine
    end.

worse({Limit, Used}, {Percent, Free}) ->
    {max(Percent, percent(Used, Limit)), min(Free, max(0, Limit - Used))};
worse(none, Memory) ->
    Memory.

percent(_, 0) -> 0;
percent(Part, Whole) -> max(0, min(100, (100 * Part) div Whole)).

held_clock(#held{file = File, last_ms = Last} = Held) ->
    Passed = erlang:monotonic_time(microsecond) - Held#held.monotonic_us,
    Apart = abs(os:system_time(microsecond) - Held#held.wall_us - Passed),
    Counted = Held#held.read_ms + Passed div 1000,
    Next = case Passed < ?HELD_US andalso Apart < ?APART_US of
               true -> Held#held{last_ms = max(Last, Counted)};
               false -> held(File, fun() -> read_held(File, Counted) end, Last)
           end,
    _ = put(?MODULE, Next),
    Next#held.last_ms.

%% The wall clock is read before the file, and the monotonic one after it. So a reading that was
%% slow, or had a suspension in it, is not used again. The result never goes back, though the
%% number in the file is cut.
held(File, Read, Last) ->
    Wall = os:system_time(microsecond),
    Ms = Read(),
    #held{file = File, read_ms = Ms, monotonic_us = erlang:monotonic_time(microsecond),
          wall_us = Wall, last_ms = max(Last, Ms)}.

read_held(File, Counted) ->
    case file:pread(File, 0, ?UPTIME_SIZE) of
        {ok, _} = Text -> boot_time(Text);
        _ -> max(Counted, boot_time(read(?UPTIME)))
    end.

boot_time({ok, Text}) ->
    [Seconds, Rest] = binary:split(Text, <<".">>),
    <<Hundredths:2/binary, _/binary>> = Rest,
    binary_to_integer(Seconds) * 1000 + binary_to_integer(Hundredths) * 10;
boot_time(_) ->
    %% The zero of the monotonic clock is arbitrary, and readings must not be negative.
    Since = erlang:monotonic_time() - erlang:system_info(start_time),
    erlang:convert_time_unit(Since, native, millisecond).

read(Path) ->
    case quorate_os_files:read(Path) of
        <<>> -> error;
        Text -> {ok, Text}
    end.

first_line(Path) ->
    case read(Path) of
        {ok, Text} -> {ok, hd(binary:split(Text, <<"\n">>))};
        error -> error
    end.

link_target(Path) ->
    case file:read_link(Path) of
        {ok, Target} -> {ok, unicode:characters_to_binary(Target)};
        {error, _} -> error
    end.

%% The start time is field 22 of `/proc/PID/stat'.
start_time() ->
    start_time("/proc/self/stat").

start_time(Path) ->
    case stat(Path) of
        {ok, Fields} -> {ok, binary_to_integer(lists:nth(20, Fields))};
        error -> error
    end.

%% Returns the fields from the third one on. The name in field 2 may contain spaces and
%% parentheses.
stat(Path) ->
    case read(Path) of
        {ok, Text} ->
            AfterName = lists:last(binary:split(Text, <<")">>, [global])),
            {ok, binary:split(AfterName, <<" ">>, [global, trim_all])};
        error ->
            error
    end.

%% The bytes that ZFS gives back when memory is needed. `MemAvailable' counts them as used.
zfs_cache(Proc) ->
    case read(Proc ++ "/spl/kstat/zfs/arcstats") of
        {ok, Text} ->
            Rows = [binary:split(Line, <<" ">>, [global, trim_all])
                    || Line <- binary:split(Text, <<"\n">>, [global])],
            lists:sum([max(0, binary_to_integer(Size) - binary_to_integer(Least))
                       || [<<"size">>, _, Size] <- Rows, [<<"c_min">>, _, Least] <- Rows]);
        error ->
            0
    end.

%% Values are in KiB.
meminfo(Proc) ->
    case read(Proc ++ "/meminfo") of
        {ok, Text} ->
            maps:from_list([{Key, binary_to_integer(Value)}
                            || Line <- binary:split(Text, <<"\n">>, [global]),
                               [Name, Value | _] <-
                                   [binary:split(Line, <<" ">>, [global, trim_all])],
                               [Key, <<>>] <- [binary:split(Name, <<":">>)]]);
        error ->
            #{}
    end.
