%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the time of the CPUs on which this node may run. A pod with exclusive CPUs has a
%% cpuset, and often no quota, so the load of its machine says nothing about it. The process's
%% affinity shows the cpusets of both versions of control groups, and `taskset' too.
-module(quorate_cpuset).

-export([cpus/0, ticks/0, ticks/1]).

-export_type([ticks/0]).

-type cpus() :: all | [non_neg_integer(), ...].
-type ticks() :: {cpus(), Busy :: non_neg_integer(), Total :: non_neg_integer()}.

%% @doc Returns the numbers of this node's CPUs, unless it may use all.
-spec cpus() -> cpus().
cpus() -> element(1, ticks()).

%% @doc Returns those CPUs, and their time since the machine has booted.
-spec ticks() -> ticks().
ticks() -> ticks("/proc").

%% @doc As {@link ticks/0}, with the files below this directory.
-spec ticks(file:filename()) -> ticks().
ticks(Proc) ->
    case words(quorate_os_files:read(filename:join(Proc, "stat")), <<"\n">>) of
        [<<"cpu ", Machine/binary>> | Lines] ->
            Online = [{binary_to_integer(Number), Ticks}
                      || <<"cpu", Line/binary>> <- Lines,
                         [Number, Ticks] <- [binary:split(Line, <<" ">>)]],
            case lists:unzip(restricted(Online, allowed(Proc))) of
                {[], []} -> sum(all, [Machine]);
                {Cpus, Rows} -> sum(Cpus, Rows)
            end;
        _ ->
            {all, 0, 0}
    end.

%% Internals

%% LXCFS lists only a container's own CPUs, and numbers them from 0.
restricted(Online, Allowed) when length(Allowed) >= length(Online) -> [];
restricted(Online, Allowed) -> [Row || {Cpu, _} = Row <- Online, lists:member(Cpu, Allowed)].

%% "Cpus_allowed_list:\t0-3,8"
allowed(Proc) ->
    Status = quorate_os_files:read_setting(filename:join(Proc, "self/status")),
    case binary:split(Status, <<"\nCpus_allowed_list:">>) of
        [_, Rest] ->
            [List | _] = binary:split(Rest, <<"\n">>),
            lists:flatmap(fun range/1, words(List, [<<",">>, <<"\t">>, <<" ">>]));
        [_] ->
            []
    end.

range(Text) ->
    Ends = [binary_to_integer(End) || End <- words(Text, <<"-">>)],
    lists:seq(hd(Ends), lists:last(Ends)).

%% A row is: user nice system idle iowait irq softirq steal. User time includes guest time.
sum(Cpus, Rows) ->
    Counted = [[binary_to_integer(N) || N <- lists:sublist(words(Row, <<" ">>), 8)] || Row <- Rows],
    Idle = lists:sum([Nothing + Disk || [_, _, _, Nothing, Disk | _] <- Counted]),
    Total = lists:sum(lists:append(Counted)),
    {Cpus, Total - Idle, Total}.

words(Text, Separator) -> binary:split(Text, Separator, [global, trim_all]).
