%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the limits of this process from its control groups, for containers and
%% services that may use less than their machine. Any group above the process may set a
%% limit, and the lowest one counts. Supports both versions of the kernel's interface
%% (cgroups(7)), and systems that use both at once.
-module(quorate_cgroup).

-export([find/1, find/2, memory/1, cpu/1, pressure/2, own_cpu_us/0]).

-export_type([group/0, cpu/0]).

-opaque group() :: {v1 | v2, Dir :: file:filename_all()}.
-type resource() :: cpu | memory.
-type cpu() :: {Limit :: pos_integer(), Used :: non_neg_integer()}.
%% Thousandths of a core, and microseconds so far.

%% @doc Finds the groups that may limit a resource of this process: its own, and all visible
%% ones above it. They don't change while the process runs.
-spec find(resource()) -> [group()].
find(Resource) -> find(Resource, "/proc/self").

%% @doc As {@link find/1}, with the files below this directory.
-spec find(resource(), file:filename()) -> [group()].
find(Resource, Self) ->
    Controller = atom_to_binary(Resource),
    directories(groups(Controller, read(Self, "cgroup")),
                mounts(Controller, read(Self, "mountinfo"))).

%% @doc Returns the lowest limit in bytes, and how much of it is in use and can't be
%% reclaimed; `none' without a limit.
-spec memory([group()]) -> {Limit :: pos_integer(), Used :: non_neg_integer()} | none.
memory(Groups) ->
    Limited = [{Limit, Dir, Version} || {Version, Dir} <- Groups, Limit <- limit(Version, Dir)],
    case lists:sort(Limited) of
        [{Limit, Dir, Version} | _] -> {Limit, used(Version, Dir)};
        [] -> none
    end.

%% @doc Returns the lowest limit of CPU time, and what its group has used; `none' without a limit.
-spec cpu([group()]) -> cpu() | none.
cpu(Groups) ->
    case lists:sort([{max(1, 1000 * Quota div Period), Used}
                     || Group <- Groups, [{ok, Quota}, {ok, Period}] <- [quota(Group)],
                        Quota > 0, Period > 0, Used <- cpu_used(Group)]) of
        [Lowest | _] -> Lowest;
        [] -> none
    end.

%% @doc Returns in how many percent of the last ten seconds some task waited for a resource: one
%% of this node's group, or else of the machine. `none' if the kernel doesn't tell.
-spec pressure(resource(), [group()]) -> 0..100 | none.
pressure(Resource, Groups) ->
    Name = atom_to_list(Resource),
    Own = [filename:join(Dir, Name ++ ".pressure") || {v2, Dir} <- lists:reverse(Groups)],
    first_pressure(lists:sublist(Own, 1) ++ ["/proc/pressure/" ++ Name]).

%% @doc Returns the CPU time that this process alone has used.
-spec own_cpu_us() -> non_neg_integer().
own_cpu_us() ->
    Stat = read("/proc/self", "stat"),
    %% The 12th and 13th field after the program's name: user and system time, in 1/100 s.
    Fields = words(lists:last(words(<<"-", Stat/binary>>, <<")">>)), <<" ">>),
    10000 * lists:sum([Ticks || {N, Field} <- lists:enumerate(Fields), N =:= 12 orelse N =:= 13,
                                {ok, Ticks} <- [integer(Field)]]).

%% Internals

%% "50000 100000" in version 2. No limit is "max" there, and -1 in version 1.
quota({v2, Dir}) ->
    [integer(Word) || Word <- words(setting(Dir, "cpu.max"), [<<" ">>, <<"\n">>])];
quota({v1, Dir}) ->
    [number(setting(Dir, File)) || File <- ["cpu.cfs_quota_us", "cpu.cfs_period_us"]].

cpu_used({v2, Dir}) ->
    values(read(Dir, "cpu.stat"), [<<"usage_usec">>]);
%% If `cpuacct' is mounted elsewhere, this node's own CPU time stands for that of the group.
cpu_used({v1, Dir}) ->
    case number(read(Dir, "cpuacct.usage")) of
        {ok, Ns} -> [Ns div 1000];
        error -> [own_cpu_us()]
    end.

%% "some avg10=1.50 avg60=..."
first_pressure([Path | Others]) ->
    Found = case quorate_os_files:read(Path) of
                <<"some avg10=", Rest/binary>> -> integer(hd(binary:split(Rest, <<".">>)));
                _ -> error
            end,
    case Found of
        {ok, Percent} -> max(0, min(100, Percent));
        error -> first_pressure(Others)
    end;
first_pressure([]) ->
    none.

%% "4:memory:/group" in version 1, "0::/group" in version 2.
groups(Controller, Text) ->
    [{version(Controllers), Path}
     || Line <- lines(Text), [_, Controllers, Path] <- [split(Line, ":", 3)],
        Controllers =:= <<>> orelse lists:member(Controller, words(Controllers, <<",">>))].

version(<<>>) -> v2;
version(_) -> v1.

%% "36 35 98:0 /root /mount/point options - type source options". The root is the part of the
%% hierarchy that is mounted there.
mounts(Controller, Text) ->
    [{Version, Root, unescape(Point)}
     || Line <- lines(Text),
        [Front, Back] <- [binary:split(Line, <<" - ">>)],
        [_, _, _, Root, Point | _] <- [words(Front, <<" ">>)],
        [Type, _, Options | _] <- [words(Back, <<" ">>)],
        Version <- versions(Type, Controller, Options)].

versions(<<"cgroup2">>, _, _) -> [v2];
versions(<<"cgroup">>, Controller, Options) ->
    case lists:member(Controller, words(Options, <<",">>)) of
        true -> [v1];
        false -> []
    end;
versions(_, _, _) -> [].

directories(Groups, Mounts) ->
    [{Version, filename:join([Point | Names])}
     || {Version, Path} <- Groups, {Mounted, Root, Point} <- Mounts, Mounted =:= Version,
        Names <- above(names(Path), names(Root))].

names(Path) -> words(Path, <<"/">>).

%% In a container the path of the group may be the one outside, while the group itself is
%% mounted as the root.
above(Path, Root) ->
    Below = case lists:prefix(Root, Path) of
                true -> lists:nthtail(length(Root), Path);
                false -> []
            end,
    [lists:sublist(Below, N) || N <- lists:seq(0, length(Below))].

%% Version 1 writes "no limit" as a number larger than any memory. Above `memory.high' the kernel
%% throttles the group.
limit(Version, Dir) ->
    [Limit || File <- limit_files(Version), {ok, Limit} <- [number(setting(Dir, File))],
              Limit > 0, Limit < 1 bsl 60].

limit_files(v1) -> ["memory.limit_in_bytes"];
limit_files(v2) -> ["memory.max", "memory.high"].

%% Subtracts the caches of pages, inodes and names, which the kernel reclaims when memory is needed.
%% A node that has read many files is not full.
used(Version, Dir) ->
    case number(read(Dir, usage_file(Version))) of
        {ok, Used} -> max(0, Used - lists:sum(reclaimable(Version, Dir)));
        error -> 0
    end.

usage_file(v1) -> "memory.usage_in_bytes";
usage_file(v2) -> "memory.current".

%% Version 1 doesn't tell which part of the kernel's memory is a cache.
reclaimable(v1, Dir) ->
    Kernel = case number(read(Dir, "memory.kmem.usage_in_bytes")) of
                 {ok, Bytes} -> [Bytes];
                 error -> []
             end,
    Kernel ++ values(read(Dir, "memory.stat"),
                     [<<"total_inactive_file">>, <<"total_active_file">>]);
reclaimable(v2, Dir) ->
    values(read(Dir, "memory.stat"),
           [<<"inactive_file">>, <<"active_file">>, <<"slab_reclaimable">>]).

%% Of the lines "key value" with one of these keys.
values(Lines, Keys) ->
    [Value || Line <- lines(Lines), [Key, Text] <- [words(Line, <<" ">>)],
              lists:member(Key, Keys), {ok, Value} <- [integer(Text)]].

number(Text) ->
    integer(hd(binary:split(Text, <<"\n">>))).

integer(Text) ->
    try {ok, binary_to_integer(Text)}
    catch error:badarg -> error % not there, or "max"
    end.

read(Dir, File) -> quorate_os_files:read(filename:join(Dir, File)).

setting(Dir, File) -> quorate_os_files:read_setting(filename:join(Dir, File)).

lines(Text) -> words(Text, <<"\n">>).

words(Text, Separator) -> binary:split(Text, Separator, [global, trim_all]).

split(Text, Separator, Count) when Count > 1 ->
    case string:split(Text, Separator) of
        [First, Rest] -> [First | split(Rest, Separator, Count - 1)];
        [All] -> [All]
    end;
split(Text, _, _) ->
    [Text].

%% Blanks in a path are "\040".
unescape(Path) ->
    case binary:split(Path, <<"\\">>) of
        [Front, <<Octal:3/binary, Back/binary>>] ->
            Rest = unescape(Back),
            <<Front/binary, (binary_to_integer(Octal, 8)), Rest/binary>>;
        _ ->
            Path
    end.
