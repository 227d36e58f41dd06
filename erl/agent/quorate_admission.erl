%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node can take one more sandbox now. The leader decides by load
%% reports that may be a second old, and by declared resources. So a node without free resources
%% refuses the start, and another worker gets the sandbox.
%%
%% On a small machine, the last percents of the memory are gone before idle servers have freed
%% theirs. So once its reserve is touched, the node counts as full with the sandboxes that it has
%% then, so that idle servers sleep. If starts outrun them, the node refuses starts for a moment.
%% It also does if a burst of starts, as after a failover, could fill it before the next reading.
-module(quorate_admission).

-export([new/3, put_cpu/2, check/2, charge/2, recheck/1, scarce/2, pressure/2]).

-export_type([admission/0, max_load/0, lack/0]).

-type max_load() :: #{cpu => 1..100, memory => 1..100}.
%% Percent in use from which on nothing more starts.
-type lack() :: cpu | memory | sandboxes.

-define(MEMORY_MAX, 95).
%% From this percentage on, freed memory doesn't count: reusing it has evidently failed.
-define(MEMORY_CRITICAL, 99).
%% One reading serves all starts of this many milliseconds, or this many for each percent that is
%% left.
-define(FRESH_MS, 50).
-define(PERCENT_MS, 5).
-define(WARN_AGAIN_MS, 60000).
%% Percent of the slots or processes. Idle servers end from HIGH on, down to LOW.
-define(FULL, 98).
-define(HIGH, 90).
-define(LOW, 80).
-define(PROCESSES_A_SERVER, 3).
%% Memory is scarce this many percent below its limit.
-define(MEMORY_MARGIN, 5).
%% With less free memory a small member evicts sandboxes. The Makefile passes this on to the member.
-define(MEMBER_RESERVE_MIB, 32).
%% Free bytes.
-define(RESERVE, (56 bsl 20)).
-define(OUTRUN_BELOW, (20 bsl 20)).
-define(BYTES_A_SERVER, 10000). % with a small state
%% A start holds its state in the order, as a term, and encoded for the next write.
-define(COPIES, 3).
%% This many servers have too little memory to matter.
-define(FITTING_MIN, 250).
%% If idle servers haven't made space within this time, there are none, and only max_load counts.
-define(OUTRUN_MS, 2000).

-record(admission,
        {max_load :: max_load(),
         sandboxes_max :: non_neg_integer(),
         processes_max :: pos_integer(),
         groups :: [quorate_cgroup:group()],
         reserve :: non_neg_integer(),
         %% While the reserve is touched: the sandboxes when that began, and the free bytes.
         short :: {non_neg_integer(), non_neg_integer()} | undefined,
         fitted_at :: integer() | undefined, % of the last start that didn't outrun the sleeps
         memory = 0 :: 0..100,
         allowance = infinity :: integer() | infinity, % bytes for starts until the next reading
         read_at :: integer() | undefined, % the time of that reading
         warned_at :: integer() | undefined,
         cpu = 0 :: 0..100}).

-define(IS_SPENT(Admission), (Admission#admission.allowance < 0)).

-opaque admission() :: #admission{}.

-spec new(max_load(), {SandboxesMax :: non_neg_integer(), ProcessesMax :: pos_integer()},
          [quorate_cgroup:group()]) -> admission().
new(MaxLoad, {SandboxesMax, ProcessesMax}, Groups) ->
    #admission{max_load = maps:merge(#{memory => ?MEMORY_MAX}, MaxLoad),
               sandboxes_max = SandboxesMax, groups = Groups,
               reserve = case MaxLoad of #{memory := _} -> 0; #{} -> ?RESERVE end,
               processes_max = min(ProcessesMax, quorate_os:processes_max())}.

%% @doc Notes the load of the CPUs. It is measured between two reports to the member.
-spec put_cpu(0..100, admission()) -> admission().
put_cpu(Percent, Admission) ->
    Admission#admission{cpu = Percent}.

%% @doc Returns what this node lacks for a sandbox beside the `Count' that are here.
-spec check(non_neg_integer(), admission()) -> {ok | {lacks, lack()}, admission()}.
check(Count, Admission) ->
    Now = quorate_deadline:now_ms(),
    Fresh = refresh(Now, Count, Admission),
    Processes = erlang:system_info(process_count),
    case judge({Count, Processes}, Fresh) of
        ok when ?IS_SPENT(Fresh) -> {{lacks, memory}, Fresh};
        ok -> pace(Now, is_outrun(Count, Fresh), Fresh);
        {lacks, What} -> {{lacks, What}, warn(What, {Count, Processes}, Fresh)}
    end.

%% @doc Notes a start with a state of this size, which the last reading doesn't show.
-spec charge(non_neg_integer(), admission()) -> admission().
charge(_, #admission{allowance = infinity} = Admission) ->
    Admission;
charge(Bytes, #admission{allowance = Allowance} = Admission) ->
    Admission#admission{allowance = Allowance - ?BYTES_A_SERVER - ?COPIES * Bytes}.

%% @doc Reads the memory again while it is short, because a shortage can end without any start.
-spec recheck(admission()) -> admission().
recheck(#admission{short = undefined} = Admission) ->
    Admission;
recheck(#admission{short = {Count, _}} = Admission) ->
    refresh(quorate_deadline:now_ms(), Count, Admission).

%% @doc Returns what is running short with this many sandboxes.
-spec scarce(non_neg_integer(), admission()) -> [memory | sandboxes].
scarce(Count, #admission{memory = Memory, max_load = #{memory := Max}} = Admission) ->
    [Resource || {Resource, true} <- [{sandboxes, element(1, pressure(Count, Admission)) =/= none},
                                      {memory, Memory >= Max - ?MEMORY_MARGIN}]].

%% @doc Returns how full the node is, and how many idle servers should end.
-spec pressure(non_neg_integer(), admission()) -> {none | high | full, non_neg_integer()}.
pressure(Count, #admission{processes_max = Max} = Admission) ->
    Slots = slots(Admission),
    Processes = erlang:system_info(process_count),
    Has = fun(Part) -> Count * 100 >= Slots * Part orelse Processes * 100 >= Max * Part end,
    {case {Has(?FULL), Has(?HIGH)} of
         {true, _} -> full;
         {_, true} -> high;
         _ -> none
     end, lists:max([0, Count - Slots * ?LOW div 100,
                     (Processes - Max * ?LOW div 100) div ?PROCESSES_A_SERVER])}.

%% Internals

%% The less is left of the reserve, the fewer sandboxes fit. If the application has touched it
%% before there were many sandboxes, their number says nothing, and what is left decides.
slots(#admission{short = undefined, sandboxes_max = Max}) ->
    Max;
slots(#admission{short = {Count, Free}, sandboxes_max = Max, reserve = Reserve}) ->
    min(Max, lists:max([?FITTING_MIN, Count * Free div Reserve,
                        (Free - (?MEMBER_RESERVE_MIB bsl 20)) div ?BYTES_A_SERVER])).

is_outrun(Count, #admission{short = {_, Free}} = Admission) ->
    Free < ?OUTRUN_BELOW andalso Count >= slots(Admission);
is_outrun(_, #admission{short = undefined}) ->
    false.

pace(Now, false, Admission) ->
    {ok, Admission#admission{fitted_at = Now}};
pace(Now, true, #admission{fitted_at = At} = Admission)
  when is_integer(At), Now - At < ?OUTRUN_MS ->
    {{lacks, memory}, Admission};
pace(_, true, Admission) ->
    {ok, Admission}.

refresh(Now, _, #admission{read_at = At, memory = Memory, max_load = #{memory := Max}} = Admission)
  when At =/= undefined, Now - At < ?FRESH_MS;
       At =/= undefined, Now - At < ?PERCENT_MS * (Max - Memory), not ?IS_SPENT(Admission) ->
    Admission;
refresh(Now, Count, #admission{groups = Groups, max_load = #{memory := Max}} = Admission) ->
    {Percent, Free} = quorate_os:memory(Groups),
    ok = case Percent >= Max - ?MEMORY_MARGIN of
             true -> quorate_load:watch_freed(Max - ?MEMORY_MARGIN);
             false -> ok
         end,
    Admission#admission{memory = Percent, short = short(Count, Free, Admission), read_at = Now,
                        allowance = allowance(Free, Admission)}.

allowance(Free, #admission{reserve = Reserve}) when Free =:= infinity; Reserve =:= 0 -> infinity;
allowance(Free, _) -> Free div 2.

%% Only half of the freed memory counts, because it is in pieces, and divided among the schedulers.
in_use(#admission{memory = Memory, max_load = #{memory := Max}})
  when Memory >= Max, Memory < ?MEMORY_CRITICAL ->
    Memory - quorate_node_table:freed_memory() div 2;
in_use(#admission{memory = Memory}) ->
    Memory.

short(_, Free, #admission{reserve = Reserve}) when Free >= Reserve -> undefined;
short(_, Free, #admission{short = {Count, _}}) -> {Count, Free};
short(Count, Free, #admission{short = undefined}) -> {Count, Free}.

warn(_, _, #admission{warned_at = At, read_at = Now} = Admission)
  when is_integer(At), Now - At < ?WARN_AGAIN_MS ->
    Admission;
warn(What, Counts, #admission{read_at = Now} = Admission) ->
    {Format, Values} = explain(What, Counts, Admission),
    quorate_log_queue:log(warning,
        "quorate: this node refuses to start sandboxes: " ++ Format, Values),
    Admission#admission{warned_at = Now}.

explain(memory, _, #admission{memory = Memory, max_load = #{memory := Max}}) ->
    {"about ~b % of its memory is in use, and max_load allows ~b %; add memory, or raise "
     "max_load if that estimate is wrong", [Memory, Max]};
explain(cpu, _, #admission{cpu = Cpu, max_load = #{cpu := Max}}) ->
    {"its CPU load is ~b %, and max_load allows ~b %; add workers, or raise max_load", [Cpu, Max]};
explain(sandboxes, {Count, _}, #admission{sandboxes_max = Max}) when Count >= Max ->
    {"it has ~b, which is its capacity; add workers, or raise capacity", [Count]};
explain(sandboxes, {_, Processes}, #admission{processes_max = Max}) ->
    {"it has ~b processes, and accepts sandboxes up to ~b; add workers, or raise the process "
     "limit (erl +P)", [Processes, Max]}.

judge({Count, _}, #admission{sandboxes_max = Max}) when Count >= Max ->
    {lacks, sandboxes};
judge({_, Processes}, #admission{processes_max = Max}) when Processes >= Max ->
    {lacks, sandboxes};
judge(_, #admission{max_load = MaxLoad, cpu = Cpu} = Admission) ->
    case {in_use(Admission), MaxLoad} of
        {Memory, #{memory := Max}} when Memory >= Max -> {lacks, memory};
        {_, #{cpu := Max}} when Cpu >= Max -> {lacks, cpu};
        _ -> ok
    end.
