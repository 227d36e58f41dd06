%% SPDX-License-Identifier: Apache-2.0
%% Real control groups with a memory or CPU limit, in either version of the kernel's interface.
-module(test_cgroup).
-export([new/2, new_cpu/2, limit/2, enter/2, used/1, kills/1, delete/1]).

-type group() :: {v1 | v2, file:filename()}.

%% Needs root.
-spec new(string(), pos_integer()) -> {ok, group()} | {error, term()}.
new(Name, Bytes) -> create("memory", Name, fun(Group) -> limit(Group, Bytes) end).

-spec new_cpu(string(), pos_integer()) -> {ok, group()} | {error, term()}.
new_cpu(Name, Millicores) ->
    create("cpu", Name, fun({v1, Dir}) -> write(Dir, "cpu.cfs_quota_us", 100 * Millicores);
                           ({v2, Dir}) -> write(Dir, "cpu.max", 100 * Millicores)
                        end).

create(Controller, Name, Limit) ->
    Unique = lists:concat(["quorate_", os:system_time(), "_", Name]),
    {_, Dir} = Group = case filelib:is_regular("/sys/fs/cgroup/cgroup.controllers") of
                           true -> {v2, "/sys/fs/cgroup/" ++ Unique};
                           false -> {v1, filename:join(["/sys/fs/cgroup", Controller, Unique])}
                       end,
    case {file:make_dir(Dir), Limit(Group)} of
        {ok, ok} -> {ok, Group};
        {ok, Error} -> ok = file:del_dir(Dir), Error;
        {Error, _} -> Error
    end.

-spec limit(group(), pos_integer()) -> ok | {error, term()}.
limit({v1, Dir}, Bytes) -> write(Dir, "memory.limit_in_bytes", Bytes);
limit({v2, Dir}, Bytes) -> write(Dir, "memory.max", Bytes).

%% The memory that the process has already stays in its former group.
-spec enter(group(), pos_integer() | string()) -> ok.
enter({_, Dir}, OsPid) -> ok = write(Dir, "cgroup.procs", OsPid).

%% The bytes that the kernel can't reclaim, apart from its own.
-spec used(group()) -> non_neg_integer().
used({v1, Dir}) -> value(Dir, "memory.stat", "rss") + value(Dir, "memory.stat", "shmem");
used({v2, Dir}) -> value(Dir, "memory.stat", "anon") + value(Dir, "memory.stat", "shmem").

%% How many processes the kernel has killed for lack of memory.
-spec kills(group()) -> non_neg_integer().
kills({v1, Dir}) -> value(Dir, "memory.oom_control", "oom_kill");
kills({v2, Dir}) -> value(Dir, "memory.events", "oom_kill").

%% Also kills its processes.
-spec delete(group()) -> true.
delete({_, Dir}) ->
    test_cluster:await("an empty control group", fun() ->
        {ok, Text} = file:read_file(filename:join(Dir, "cgroup.procs")),
        Pids = [binary_to_integer(Line) || Line <- string:lexemes(Text, "\n")],
        %% A process of another namespace is listed as 0.
        test_cluster:signal_all("KILL", [Pid || Pid <- Pids, Pid > 0]),
        file:del_dir(Dir) =:= ok
    end, 30000).

write(Dir, File, Value) -> file:write_file(filename:join(Dir, File), lists:concat([Value])).

value(Dir, File, Key) ->
    {ok, Text} = file:read_file(filename:join(Dir, File)),
    {match, [Digits]} = re:run(Text, ["^", Key, " (\\d+)"], [multiline, {capture, [1], binary}]),
    binary_to_integer(Digits).
