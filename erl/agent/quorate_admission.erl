%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether this node can take one more sandbox now. The leader chooses by reports
%% that may be a second old, and by what sandboxes said they need, so a node that has nothing
%% left refuses, and another one gets the sandbox.
-module(quorate_admission).

-export([new/3, put_cpu/2, check/2]).

-export_type([admission/0, max_load/0, lack/0]).

-type max_load() :: #{cpu => 1..100, memory => 1..100}.
%% Percent in use from which on nothing more starts.
-type lack() :: cpu | memory | sandboxes.

-define(MEMORY_MAX, 95).
%% One reading serves all starts of so many milliseconds, or so many for each percent that is left.
-define(FRESH_MS, 50).
-define(PERCENT_MS, 5).

-record(admission,
        {max_load :: max_load(),
         sandboxes_max :: non_neg_integer(),
         processes_max :: pos_integer(),
         groups :: [quorate_cgroup:group()],
         memory = 0 :: 0..100,
         read_at :: integer() | undefined, % the time of that reading
         cpu = 0 :: 0..100}).

-opaque admission() :: #admission{}.

-spec new(max_load(), {SandboxesMax :: non_neg_integer(), ProcessesMax :: pos_integer()},
          [quorate_cgroup:group()]) -> admission().
new(MaxLoad, {SandboxesMax, ProcessesMax}, Groups) ->
    #admission{max_load = maps:merge(#{memory => ?MEMORY_MAX}, MaxLoad),
               sandboxes_max = SandboxesMax, groups = Groups,
               processes_max = min(ProcessesMax, quorate_os:processes_max())}.

%% @doc Notes the load of the processors. It is measured between two reports to the member.
-spec put_cpu(0..100, admission()) -> admission().
put_cpu(Percent, Admission) ->
    Admission#admission{cpu = Percent}.

%% @doc Returns what this node lacks for a sandbox beside the `Count' that are here.
-spec check(non_neg_integer(), admission()) -> {ok | {lacks, lack()}, admission()}.
check(Count, Admission) ->
    Fresh = refresh(erlang:monotonic_time(millisecond), Admission),
    {judge({Count, erlang:system_info(process_count)}, Fresh), Fresh}.

%% Internals

refresh(Now, #admission{read_at = At, memory = Memory, max_load = #{memory := Max}} = Admission)
  when At =/= undefined, Now - At < ?FRESH_MS;
       At =/= undefined, Now - At < ?PERCENT_MS * (Max - Memory) ->
    Admission;
refresh(Now, #admission{groups = Groups} = Admission) ->
    Admission#admission{memory = quorate_os:memory_percent(Groups), read_at = Now}.

judge({Count, _}, #admission{sandboxes_max = Max}) when Count >= Max ->
    {lacks, sandboxes};
judge({_, Processes}, #admission{processes_max = Max}) when Processes >= Max ->
    {lacks, sandboxes};
judge(_, #admission{max_load = #{memory := Max}, memory = Memory}) when Memory >= Max ->
    {lacks, memory};
judge(_, #admission{max_load = #{cpu := Max}, cpu = Cpu}) when Cpu >= Max ->
    {lacks, cpu};
judge(_, _) ->
    ok.
