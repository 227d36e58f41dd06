%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Estimates how much of this node's CPU and memory each sandbox uses, from the last pass of
%% {@link quorate_heaviest}. The leader asks for that only while this worker is hot
%% (node/scheduling/hot_workers.h). CPU is in millionths of a core, and memory in KiB.
%%
%% The runtime has no CPU time for a process, so that of the node is divided by reductions.
-module(quorate_load_sample).

-export([totals/0, answer/3, binaries/2]).

-export_type([pass/0, binaries/0]).

%% Reductions are per second. `Cpu' is that of an isolated virtual machine.
-type pass() :: #{age_ms := non_neg_integer(), cpu := non_neg_integer(),
                  reductions := non_neg_integer(),
                  sandboxes := [{Leader :: pid(), Reductions :: non_neg_integer(),
                                 Cpu :: non_neg_integer(), Bytes :: non_neg_integer()}]}.
-type binaries() :: {ReadAt :: integer(), #{Leader :: pid() => non_neg_integer()}} | none.

%% More CPU time than this was used by something else, such as processes that have exited.
-define(US_PER_REDUCTION_MAX, 1).
%% Reading takes reductions of a process, and quorate_idleness tolerates only a few.
-define(BINARIES_EVERY_MS, 45000).
-define(BINARIES_MS, 2000).
-define(BINARIES_PERCENT_MIN, 5).

%% @doc Returns the amounts that a load of 100 % stands for. Without a limit they are those of the
%% host, which is then identified, because other workers may share it.
-spec totals() -> #{cpu | memory | cpu_host | memory_host => non_neg_integer()}.
totals() ->
    Host = 1 + erlang:phash2(maps:get(boot_id, quorate_os:identity(), node()), 1 bsl 32),
    #{memory := Mib} = quorate_os:capacity(),
    %% Only workers with the same cpuset share their CPUs.
    {Cores, CpuHost} =
        case {quorate_cpuset:cpus(), erlang:system_info(logical_processors_online)} of
            {all, unknown} -> {erlang:system_info(schedulers_online), Host};
            {all, Online} -> {Online, Host};
            {Cpus, _} -> {length(Cpus), 1 + erlang:phash2({Host, Cpus}, 1 bsl 32)}
        end,
    Cpu = case quorate_cgroup:cpu(quorate_cgroup:find(cpu)) of
              {Millicores, _} when Millicores < 1000 * Cores -> #{cpu => 1000 * Millicores};
              _ -> #{cpu => 1000000 * Cores, cpu_host => CpuHost}
          end,
    case quorate_cgroup:memory(quorate_cgroup:find(memory)) of
        {Bytes, _} when Bytes bsr 20 =< Mib -> Cpu#{memory => 1024 * Mib};
        _ -> Cpu#{memory => 1024 * Mib, memory_host => Host}
    end.

%% @doc Returns the totals with the `Count' heaviest sandboxes, heaviest first.
-spec answer(pos_integer(), pass(), binaries()) -> map().
answer(Count, #{age_ms := Age, cpu := NodeCpu, reductions := All, sandboxes := Rows}, Binaries) ->
    #{cpu := CpuTotal, memory := MemoryTotal} = Totals = totals(),
    PerReduction = min(?US_PER_REDUCTION_MAX, NodeCpu / max(1, All)),
    OffHeap = sums(tables() ++ listed(Binaries)),
    Weigh = fun({Leader, Reductions, Isolated, Bytes}) ->
        Cpu = Isolated + round(Reductions * PerReduction),
        Kib = (Bytes + maps:get(Leader, OffHeap, 0)) div 1024,
        {-(Cpu / CpuTotal + Kib / max(1, MemoryTotal)), Leader, Cpu, Kib}
    end,
    Heaviest = lists:sublist(lists:sort(lists:map(Weigh, Rows)), Count),
    Totals#{age_ms => Age,
            freed => quorate_freed_memory:bytes() div 1024,
            sandboxes => [{Id, Cpu, Kib} || {_, Leader, Cpu, Kib} <- Heaviest,
                                            {ok, Id, _} <- [quorate_node_table:context(Leader)]]}.

%% @doc Measures the binaries that these processes refer to, unless the last result is recent or
%% binaries are too few to matter.
-spec binaries([{pid(), Leader :: pid()}], binaries()) -> binaries().
binaries(Processes, Last) ->
    Now = quorate_deadline:now_ms(),
    #{memory := Mib} = quorate_os:capacity(),
    Total = try erlang:memory(binary) catch error:notsup -> 0 end,
    case Last of
        {ReadAt, _} when Now - ReadAt < ?BINARIES_EVERY_MS ->
            Last;
        _ when 100 * (Total bsr 20) < ?BINARIES_PERCENT_MIN * Mib ->
            none;
        _ ->
            %% A process in native code doesn't answer.
            case quorate_bounded:run(fun() -> shares(Processes, Total) end, ?BINARIES_MS, []) of
                {ok, Shares} -> {Now, Shares};
                _ -> {Now, #{}}
            end
    end.

%% Internals

%% A shared binary counts for each of its processes, so the sum is scaled down to what exists.
shares(Processes, Total) ->
    Sums = sums([{Leader, Words * erlang:system_info(wordsize)}
                 || {Pid, Leader} <- Processes,
                    {_, Info} <- [process_info(Pid, garbage_collection_info)],
                    {Key, Words} <- Info, Words > 0,
                    Key =:= bin_vheap_size orelse Key =:= bin_old_vheap_size]),
    Counted = max(Total, lists:sum(maps:values(Sums))),
    maps:map(fun(_, Bytes) -> Bytes * Total div Counted end, Sums).

listed(none) -> [];
listed({_, Shares}) -> maps:to_list(Shares).

tables() ->
    [{Leader, Words * erlang:system_info(wordsize)}
     || Table <- ets:all(),
        Owner <- [ets:info(Table, owner)], is_pid(Owner),
        Words <- [ets:info(Table, memory)], is_integer(Words),
        {_, Leader} <- [process_info(Owner, group_leader)]].

sums(Pairs) ->
    lists:foldl(fun({Key, Value}, Sums) -> Sums#{Key => maps:get(Key, Sums, 0) + Value} end,
                #{}, Pairs).
