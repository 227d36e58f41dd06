%% SPDX-License-Identifier: Apache-2.0
%% What a node holds in memory, exactly enough to show a leak of one byte for each operation.
-module(ct_memory).

-export([aliases/0, parts/0]).

%% The aliases that are active or leaked. The node needs the flag `+Muatags true'.
-spec aliases() -> non_neg_integer().
aliases() ->
    {ok, {_, _, Origins}} = instrument:allocations(),
    Counts = [lists:sum(tuple_to_list(Sizes))
              || Types <- maps:values(Origins), {Type, Sizes} <- maps:to_list(Types),
                 Type =:= nsched_pid_ref_entry orelse Type =:= pid_ref_entry],
    [_ | _] = Counts, % kernel has some
    lists:sum(Counts).

%% Bytes in use, by process, by table, and by kind for the rest. The free part of a heap doesn't
%% count, because it changes in large steps.
-spec parts() -> #{term() => integer()}.
parts() ->
    lists:foreach(fun garbage_collect/1, processes()),
    Processes = lists:flatmap(fun process/1, processes() -- [self()]),
    Tables = [{{table, Name}, Words * erlang:system_info(wordsize)}
              || Table <- ets:all(), Name <- [ets:info(Table, name)],
                 Words <- [ets:info(Table, memory)], is_integer(Words)],
    true = garbage_collect(),
    {memory, Own} = process_info(self(), memory),
    #{processes_used := Used, system := System, ets := Ets, binary := Binary, code := Code,
      atom := Atom, atom_used := AtomUsed} = maps:from_list(erlang:memory()),
    Parts = [{binaries, Binary}, {code, Code}, {atoms, AtomUsed},
             {runtime, System - Ets - Binary - Code - Atom},
             {deleted_tables, Ets - lists:sum([Bytes || {_, Bytes} <- Tables])},
             {timers, Used - Own - lists:sum([Bytes || {_, _, Bytes} <- Processes])}
             | Tables ++ [{{process, Name}, Live} || {Name, Live, _} <- Processes]],
    lists:foldl(fun({Key, Bytes}, Sums) -> Sums#{Key => maps:get(Key, Sums, 0) + Bytes} end, #{},
                Parts).

%% Its name, its live bytes, and all its bytes.
process(Pid) ->
    case process_info(Pid, [registered_name, memory, total_heap_size, garbage_collection_info]) of
        [{_, Name}, {_, Bytes}, {_, HeapWords}, {_, Gc}] ->
            Free = HeapWords - proplists:get_value(recent_size, Gc),
            [{name(Name, Pid), Bytes - Free * erlang:system_info(wordsize), Bytes}];
        undefined ->
            []
    end.

name([], Pid) -> element(1, proc_lib:translate_initial_call(Pid));
name(Name, _) -> Name.
