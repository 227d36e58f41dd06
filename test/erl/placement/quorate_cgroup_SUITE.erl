%% SPDX-License-Identifier: Apache-2.0
%% What a container may use: of a real group where one can be made, and of files
%% as both versions of the kernel's interface write them.
-module(quorate_cgroup_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(MIB, 1024 * 1024).

all() ->
    [in_a_real_group, lowest_limit_of_those_above, in_a_container, both_versions, without_groups,
     processor_limits, a_container_at_its_limit_is_busy, pressure_of_the_own_group,
     a_cpu_limit_counts_without_cpuacct, only_the_cpuset_counts, on_a_real_cpu,
     caches_of_the_kernel_are_free, the_throttling_limit_counts, the_cache_of_zfs_is_free,
     held_files_show_changes, held_settings_are_read_rarely, a_removed_group_breaks_no_reader,
     a_small_node_is_full_at_its_reserve, freed_memory_blocks_no_start, freed_memory_is_measured,
     a_failed_measurement_is_logged_once, a_burst_of_starts_waits_for_the_next_reading].

%% The whole way, from the kernel to what a worker says of itself.
in_a_real_group(_) ->
    Group = "/sys/fs/cgroup/memory/quorate_" ++ os:getpid(),
    case file:make_dir(Group) of
        ok ->
            try
                ok = file:write_file(filename:join(Group, "memory.limit_in_bytes"), "512M"),
                ?assertEqual("512", string:trim(capacity_in(Group)))
            after
                true = quorate_ct:await(removed, fun() -> file:del_dir(Group) =:= ok end)
            end;
        {error, Reason} ->
            Text = lists:concat(["no memory group can be made here: ", Reason]),
            ct:comment(Text),
            {skip, Text}
    end.

capacity_in(Group) ->
    Ebin = filename:dirname(code:which(quorate_os)),
    os:cmd(lists:concat([
        "sh -c 'echo $$ >", Group, "/cgroup.procs && exec erl -noshell -pa ", Ebin,
        " -eval \"io:format(\\\"~b\\\", [maps:get(memory, quorate_os:capacity())]), halt().\"'"])).

lowest_limit_of_those_above(Config) ->
    Self = files(Config, ?FUNCTION_NAME, "0::/a/b/c\n", [{"cgroup2", "/", "rw"}],
                 [{"a/memory.max", "900000000\n"}, {"a/b/memory.max", "400000000\n"},
                  {"a/b/memory.current", "300000000\n"},
                  {"a/b/memory.stat", "anon 1\ninactive_file 90000000\nactive_file 10000000\n"},
                  {"a/b/c/memory.max", "max\n"}]),
    ?assertEqual({400000000, 200000000}, memory(Self)).

%% Its own group is the root that it sees, whatever the group is called.
in_a_container(Config) ->
    Files = [{"memory.max", "536870912\n"}, {"memory.current", "1048576\n"}],
    Inside = files(Config, inside, "0::/\n", [{"cgroup2", "/", "rw"}], Files),
    ?assertEqual({512 * ?MIB, ?MIB}, memory(Inside)),
    Bound = files(Config, bound, "0::/docker/1\n", [{"cgroup2", "/docker/1", "rw"}], Files),
    ?assertEqual({512 * ?MIB, ?MIB}, memory(Bound)).

%% Memory is limited by version 1 here, and version 2 is there without it. The last limit is
%% how version 1 says that there is none.
both_versions(Config) ->
    Mounts = [{"cgroup", "/", "rw,memory"}, {"cgroup2", "/", "rw"}],
    Groups = "4:cpu:/x\n3:memory:/service\n0::/x\n",
    Limited = files(Config, limited, Groups, Mounts,
                    [{"memory.limit_in_bytes", "9223372036854771712\n"},
                     {"service/memory.limit_in_bytes", "1048576\n"},
                     {"service/memory.usage_in_bytes", "4096\n"}]),
    ?assertEqual({?MIB, 4096}, memory(Limited)),
    Free = files(Config, free, Groups, Mounts,
                 [{"memory.limit_in_bytes", "9223372036854771712\n"}]),
    ?assertEqual(none, memory(Free)).

caches_of_the_kernel_are_free(Config) ->
    V2 = files(Config, slab, "0::/\n", [{"cgroup2", "/", "rw"}],
               [{"memory.max", "1024\n"}, {"memory.current", "1010\n"},
                {"memory.stat", "anon 190\nslab_reclaimable 810\nslab_unreclaimable 10\n"}]),
    ?assertEqual({1024, 200}, memory(V2)),
    V1 = files(Config, kmem, "3:memory:/\n", [{"cgroup", "/", "rw,memory"}],
               [{"memory.limit_in_bytes", "1024\n"}, {"memory.usage_in_bytes", "1010\n"},
                {"memory.kmem.usage_in_bytes", "810\n"}]),
    ?assertEqual({1024, 200}, memory(V1)).

the_throttling_limit_counts(Config) ->
    Self = files(Config, ?FUNCTION_NAME, "0::/\n", [{"cgroup2", "/", "rw"}],
                 [{"memory.max", "max\n"}, {"memory.high", "512\n"}, {"memory.current", "7\n"}]),
    ?assertEqual({512, 7}, memory(Self)).

the_cache_of_zfs_is_free(Config) ->
    Proc = filename:join(?config(priv_dir, Config), "proc"),
    Arc = filename:join(Proc, "spl/kstat/zfs/arcstats"),
    ok = filelib:ensure_dir(Arc),
    ok = file:write_file(filename:join(Proc, "meminfo"), "MemTotal: 100 kB\nMemAvailable: 2 kB\n"),
    ?assertEqual({98, 2048}, quorate_os:memory([], Proc)),
    ok = file:write_file(Arc, "name  type data\nc_min    4    10240\nsize     4    61440\n"),
    ?assertEqual({48, 53248}, quorate_os:memory([], Proc)).

a_cpu_limit_counts_without_cpuacct(Config) ->
    Self = files(Config, ?FUNCTION_NAME, "2:cpuacct:/\n1:cpu:/\n", [{"cgroup", "/", "rw,cpu"}],
                 [{"cpu.cfs_quota_us", "25000\n"}, {"cpu.cfs_period_us", "100000\n"}]),
    ?assertMatch({250, Used} when Used > 0, quorate_cgroup:cpu(quorate_cgroup:find(cpu, Self))).

without_groups(Config) ->
    ?assertEqual(none, memory(?config(priv_dir, Config))).

processor_limits(Config) ->
    Cpu = fun(Self) -> quorate_cgroup:cpu(quorate_cgroup:find(cpu, Self)) end,
    ?assertEqual({500, 7}, Cpu(files(Config, cpu_2, "0::/a/b\n", [{"cgroup2", "/", "rw"}],
                                     [{"a/cpu.max", "50000 100000\n"},
                                      {"a/cpu.stat", "usage_usec 7\nuser_usec 5\n"},
                                      {"a/b/cpu.max", "max 100000\n"},
                                      {"a/b/cpu.stat", "usage_usec 3\n"}]))),
    First = fun(Name, Quota) ->
        files(Config, Name, "4:cpu,cpuacct:/\n", [{"cgroup", "/", "rw,cpu,cpuacct"}],
              [{"cpu.cfs_quota_us", Quota}, {"cpu.cfs_period_us", "100000\n"},
               {"cpuacct.usage", "9000\n"}])
    end,
    ?assertEqual({2000, 9}, Cpu(First(cpu_1, "200000\n"))),
    ?assertEqual(none, Cpu(First(cpu_free, "-1\n"))).

%% However idle its machine is.
a_container_at_its_limit_is_busy(Config) ->
    Sample = fun(Used) ->
        Self = files(Config, ?FUNCTION_NAME, "0::/\n", [{"cgroup2", "/", "rw"}],
                     [{"cpu.max", "1000 100000\n"}, {"cpu.stat", ["usage_usec ", Used, "\n"]}]),
        quorate_os:cpu_sample(quorate_cgroup:find(cpu, Self))
    end,
    Before = Sample("0"),
    ?assertEqual(100, quorate_os:cpu_percent(Before, Sample("1000000"))).

only_the_cpuset_counts(Config) ->
    Proc = filename:join(?config(priv_dir, Config), "cpuset"),
    ok = filelib:ensure_path(filename:join(Proc, "self")),
    ok = file:write_file(filename:join(Proc, "stat"),
                         "cpu  150 0 0 250 0 0 0 0\ncpu0 10 0 0 90 0 0 0 0\n"
                         "cpu1 20 0 0 80 0 0 0 0\ncpu2 40 0 0 60 0 0 0 0\n"
                         "cpu3 80 0 0 20 0 0 0 0\nintr 5 0\n"),
    Ticks = fun(List) ->
        Status = ["Name:\tbeam\nCpus_allowed_list:\t", List, "\nMems_allowed:\t1\n"],
        ok = file:write_file(filename:join(Proc, "self/status"), Status),
        quorate_cpuset:ticks(Proc)
    end,
    ?assertEqual({[3], 80, 100}, Ticks("3")),
    ?assertEqual({[0, 2, 3], 130, 300}, Ticks("0,2-3")),
    [?assertEqual({all, 150, 400}, Ticks(List)) || List <- ["0-3", "0-127", "2-5", "9", ""]].

on_a_real_cpu(_) ->
    Cpu = case quorate_cpuset:cpus() of
              all -> 0;
              [First | _] -> First
          end,
    Command = lists:concat(
        ["taskset -c ", Cpu, " erl -noinput -pa '", filename:dirname(code:which(quorate_os)),
         "' -eval 'io:write(map_get(cpu, quorate_load_sample:totals())), halt()'"]),
    ?assert(list_to_integer(os:cmd(Command)) =< 1000000).

pressure_of_the_own_group(Config) ->
    Self = files(Config, ?FUNCTION_NAME, "0::/a\n", [{"cgroup2", "/", "rw"}],
                 [{"memory.pressure", "some avg10=1.00 avg60=0.00 avg300=0.00 total=1\n"},
                  {"a/memory.pressure", "some avg10=42.97 avg60=3.00 avg300=0.10 total=9\n"
                                        "full avg10=7.00 avg60=1.00 avg300=0.00 total=2\n"}]),
    ?assertEqual(42, quorate_cgroup:pressure(memory, quorate_cgroup:find(memory, Self))).

held_files_show_changes(Config) ->
    Path = filename:join(?config(priv_dir, Config), "held"),
    Long = binary:copy(<<"0123456789">>, 20000),
    ok = quorate_os_files:hold(0),
    ?assertEqual(<<>>, quorate_os_files:read(Path)),
    [begin
         ok = file:write_file(Path, Text),
         ?assertEqual(Text, quorate_os_files:read_setting(Path))
     end || Text <- [<<"100">>, Long, <<>>, <<"2">>]],
    ok = file:delete(Path),
    ?assertEqual(<<"2">>, quorate_os_files:read(Path), "it is still open").

held_settings_are_read_rarely(Config) ->
    Write = fun(Max, Current) ->
        files(Config, ?FUNCTION_NAME, "0::/\n", [{"cgroup2", "/", "rw"}],
              [{"memory.max", Max}, {"memory.current", Current}])
    end,
    Groups = quorate_cgroup:find(memory, Write("512\n", "7\n")),
    ok = quorate_os_files:hold(3600000),
    ?assertEqual({512, 7}, quorate_cgroup:memory(Groups)),
    _ = Write("256\n", "9\n"),
    ?assertEqual({512, 9}, quorate_cgroup:memory(Groups)),
    ok = quorate_os_files:hold(0),
    ?assertEqual({256, 9}, quorate_cgroup:memory(Groups)).

%% The open files of a real group fail once it is removed.
a_removed_group_breaks_no_reader(_) ->
    case test_cgroup:new("removed", 64 * ?MIB) of
        {ok, {_, Dir} = Group} ->
            Read = fun() -> quorate_os_files:read(filename:join(Dir, "memory.stat")) end,
            ok = quorate_os_files:hold(0),
            Before = Read(),
            ok = file:del_dir(Dir),
            ?assertNotEqual(<<>>, Before),
            ?assertEqual(<<>>, Read()),
            ok = file:make_dir(Dir),
            Again = Read(),
            test_cgroup:delete(Group),
            ?assertNotEqual(<<>>, Again);
        {error, Reason} ->
            {skip, lists:concat(["no memory group can be made here: ", Reason])}
    end.

a_small_node_is_full_at_its_reserve(Config) ->
    Use = fun(Mib) ->
        files(Config, ?FUNCTION_NAME, "0::/\n", [{"cgroup2", "/", "rw"}],
              [{"memory.max", integer_to_list(160 * ?MIB)},
               {"memory.current", integer_to_list(Mib * ?MIB)}])
    end,
    Groups = quorate_cgroup:find(memory, Use(100)),
    New = fun(MaxLoad) -> quorate_admission:new(MaxLoad, {50000, 1000000}, Groups) end,
    %% A reading serves for a moment.
    Await = fun(Count, Admission, Holds) ->
        quorate_ct:await(read, fun() ->
            {_, Next} = quorate_admission:check(Count, Admission),
            Holds(quorate_admission:pressure(Count, Next)) andalso {true, Next}
        end)
    end,
    IsCalm = fun(Pressure) -> Pressure =:= {none, 0} end,
    Calm = Await(5000, New(#{}), IsCalm),
    _ = Use(105),
    Full = Await(5000, Calm, fun({Level, Excess}) -> Level =:= full andalso Excess < 1200 end),
    ?assertEqual([sandboxes], quorate_admission:scarce(5000, Full)),
    ?assertEqual({none, 0}, quorate_admission:pressure(3500, Full)),
    _ = Use(142),
    Fuller = Await(3500, Full, fun({_, Excess}) -> Excess > 1200 end),
    %% Starts wait for the sleeps, but not for long.
    Checks = fun(Count, Admission) -> element(1, quorate_admission:check(Count, Admission)) end,
    {ok, Fitted} = quorate_admission:check(500, Fuller),
    ?assertEqual({lacks, memory}, Checks(3500, Fitted)),
    true = quorate_ct:await(no_idle_servers, fun() -> Checks(3500, Fitted) =:= ok end),
    _ = Await(5000, New(#{memory => 95}), IsCalm),
    _ = Await(100, New(#{}), IsCalm),
    _ = Use(110),
    [begin
         {ok, Steady} = quorate_admission:check(Count, New(#{})),
         ?assertEqual({Count, {none, 0}}, {Count, quorate_admission:pressure(1000, Steady)})
     end || Count <- [0, 249, 250, 900]],
    _ = Use(100),
    _ = Await(6000, Fuller, IsCalm),
    %% The end of a shortage is also seen if nothing starts.
    quorate_ct:await(read_again, fun() ->
        IsCalm(quorate_admission:pressure(6000, quorate_admission:recheck(Fuller)))
    end).

freed_memory_blocks_no_start(Config) ->
    ok = quorate_node_table:new(),
    Check = fun(Used, Count) -> element(1, quorate_admission:check(Count, using(Used, Config))) end,
    ?assertEqual({lacks, memory}, Check(97, 0)),
    ok = quorate_node_table:put_freed_memory(20),
    ?assertEqual(ok, Check(97, 0)),
    ?assertEqual({lacks, sandboxes}, Check(97, 100)),
    ?assertEqual({lacks, memory}, Check(99, 0)).

a_burst_of_starts_waits_for_the_next_reading(Config) ->
    Start = fun(Bytes) ->
        {ok, Admission} = quorate_admission:check(0, using(70, Config)),
        quorate_admission:charge(Bytes, Admission)
    end,
    Check = fun(Admission) -> element(1, quorate_admission:check(1, Admission)) end,
    ?assertEqual(ok, Check(Start(?MIB))),
    %% After a pause of this node, the next reading is due already.
    true = quorate_ct:await(refused, fun() -> Check(Start(6 * ?MIB)) =:= {lacks, memory} end),
    Spent = Start(6 * ?MIB),
    true = quorate_ct:await(read_again, fun() -> Check(Spent) =:= ok end).

%% One binary in a hundred keeps the carriers of all.
freed_memory_is_measured(_) ->
    All = [binary:copy(<<N:64>>, 5000) || N <- lists:seq(1, 3000)],
    Before = quorate_freed_memory:bytes(),
    Kept = [Binary || <<N:64, _/binary>> = Binary <- All, N rem 100 =:= 0],
    true = garbage_collect(),
    true = quorate_ct:await(freed, fun() -> quorate_freed_memory:bytes() > Before + 50 * ?MIB end),
    ?assertEqual(30, length(Kept)).

a_failed_measurement_is_logged_once(_) ->
    Output = os:cmd("erl +Mea min -noshell -pa '"
                    ++ filename:dirname(code:which(quorate_freed_memory))
                    ++ "' -eval 'Results = [quorate_freed_memory:bytes() || _ <- [1, 2]], "
                       "logger_std_h:filesync(default), io:write(Results), halt().'"),
    ?assertMatch([_, _], string:split(Output, "can't measure the memory", all)),
    ?assertNotEqual(nomatch, string:find(Output, "[0,0]")).

%% Internals

%% The admission of a node with 100 MiB and 100 slots.
using(Mib, Config) ->
    Self = files(Config, using, "0::/\n", [{"cgroup2", "/", "rw"}],
                 [{"memory.max", integer_to_list(100 * ?MIB)},
                  {"memory.current", integer_to_list(Mib * ?MIB)}]),
    quorate_admission:new(#{}, {100, 1000000}, quorate_cgroup:find(memory, Self)).

memory(Self) -> quorate_cgroup:memory(quorate_cgroup:find(memory, Self)).

%% As /proc/self has them. The groups are in a directory with a blank.
files(Config, Name, Groups, Mounts, Files) ->
    Dir = filename:join(?config(priv_dir, Config), Name),
    Point = filename:join(Dir, "fs groups"),
    Escaped = string:replace(Point, " ", "\\040"),
    Lines = [["31 23 0:26 ", Root, " ", Escaped, " rw,nosuid shared:9 - ", Type, " none ",
              Options, "\n"] || {Type, Root, Options} <- Mounts],
    _ = [begin
             Path = filename:join(Dir, File),
             ok = filelib:ensure_dir(Path),
             ok = file:write_file(Path, Text)
         end || {File, Text} <- [{"cgroup", Groups}, {"mountinfo", Lines}
                                 | [{filename:join(Point, F), T} || {F, T} <- Files]]],
    Dir.
