%% SPDX-License-Identifier: Apache-2.0
%% Runs a job as an operating system process, in network, mount and process namespaces of its
%% own where the host allows that. So jobs never compete for a port, and leave no process behind.
-module(runner_process).

-export([open/0, close/1, limits/1, run/2]).

-export_type([host/0, exit/0]).

%% `unshare': the flags that give namespaces here, or `none'.
-type host() :: #{unshare := [string()] | none, tmp := string(), logs := string(),
                  seed := string(), pauses := string()}.
-type exit() :: #{status := integer(), wall := float(), cpu := float(), log := string()}.

-define(NAMESPACES, ["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]).
%% Ticks of CPU time in a second, as /proc counts them.
-define(HZ, 100).
%% Dozens of Erlang VMs share the CPUs, and would spend them spinning.
-define(NO_BUSY_WAIT, "+sbwt none +sbwtdcpu none +sbwtdio none").
-define(JOBS_PER_CPU, 6).
-define(JOBS_WITHOUT_NAMESPACES, 2).
%% These are for the runner, and must mean nothing inside a job.
-define(UNSET, ["ONLY", "SUITE", "CASE", "TIMES", "LIMIT", "PAUSES", "V", "PASSED", "MAKELEVEL",
                "MFLAGS", "INSTALL_WITH", "KEEP_PASSED", "PASSED_EARLIER", "PASSED_COMMIT"]).
%% Members read these, unless a test gives them an argument. A pause of a second then begins no
%% election, and no lease ends, even if the leader dies in the same moment.
-define(LONG_TIMEOUTS, [{"QUORATE_ELECTION_TIMEOUT_MS", "2000"}, {"QUORATE_TTL_OWNER_MS", "8000"},
                        {"QUORATE_TTL_LEADER_MS", "10000"}, {"QUORATE_REBALANCE", "none"}]).

-spec open() -> host().
open() ->
    Tmp = string:trim(os:cmd("mktemp -d \"${TMPDIR:-/tmp}/quorate.XXXX\"")),
    ok = file:change_mode(Tmp, 8#755),
    Logs = filename:absname(os:getenv("LOGS", "_build/test-logs")),
    ok = filelib:ensure_path(Logs),
    #{unshare => unshare(), tmp => Tmp, logs => Logs, seed => os:getenv("SEED", "1"),
      pauses => os:getenv("PAUSES", "")}.

unshare() ->
    Works = fun(Flags) ->
        Probe = ["unshare --net" | Flags] ++ ["ip link set lo up 2>&1 && echo works"],
        os:cmd(lists:join(" ", Probe)) =:= "works\n"
    end,
    case lists:search(Works, [?NAMESPACES, ["--map-root-user" | ?NAMESPACES]]) of
        {value, Flags} ->
            Flags;
        false ->
            io:format("unshare gives no namespaces here: ~b jobs run at a time, and tests that "
                      "need namespaces are skipped~n", [?JOBS_WITHOUT_NAMESPACES]),
            none
    end.

-spec close(host()) -> ok.
close(#{tmp := Tmp}) ->
    %% It stays if it has the files of a failed job.
    _ = file:del_dir(Tmp),
    ok.

-spec limits(host()) -> runner_queue:limits().
limits(#{unshare := Unshare}) ->
    Cpus = erlang:system_info(schedulers_online),
    Jobs = case Unshare of
               none -> ?JOBS_WITHOUT_NAMESPACES;
               _ -> ?JOBS_PER_CPU * Cpus
           end,
    #{cpus => Cpus, jobs => list_to_integer(os:getenv("JOBS", integer_to_list(Jobs)))}.

-spec run(runner_jobs:job(), host()) -> {ok, exit()} | {skipped | failed, string()}.
run(#{namespaces := required}, #{unshare := none}) ->
    case os:getenv("QUORATE_REQUIRE_NETNS") of
        "1" -> {failed, "it needs namespaces, which QUORATE_REQUIRE_NETNS=1 requires"};
        _ -> {skipped, "it needs namespaces"}
    end;
run(#{timeouts := default}, #{pauses := "1"}) ->
    {skipped, "PAUSES=1: it keeps the default timeouts"};
run(_, #{pauses := [_ | _], unshare := none}) ->
    {failed, "PAUSES needs namespaces, to find the processes of a job"};
run(#{name := Name, command := Command, limit := Limit} = Job, Host) ->
    #{tmp := Base, logs := Logs, seed := Seed} = Host,
    Log = filename:join(Logs, re:replace(Name, "[/: ]", ".", [global, {return, list}]) ++ ".log"),
    _ = [file:del_dir_r(filename:rootname(Log) ++ Ending)
         || Ending <- ["", ".log", ".log.pauses", ".log.shortcuts", ".nodes"]],
    Tmp = filename:join(Base, integer_to_list(erlang:unique_integer([positive, monotonic]))),
    ok = file:make_dir(Tmp),
    ok = file:change_mode(Tmp, 8#1777),
    Env = [{"TMPDIR", Tmp}, {"XDG_DATA_HOME", filename:join(Tmp, "data")}, {"SEED", Seed},
           {"JOB_LOG", Log}, {"ERL_EPMD_ADDRESS", "127.0.0.1"}, {"TERM", "dumb"},
           {"ERL_ZFLAGS", ?NO_BUSY_WAIT}, {"MAKEFLAGS", make_variables()},
           {"TREE_SHORTCUT_LOG", Log ++ ".shortcuts"}
           | [{Variable, false} || Variable <- ?UNSET ++ opentelemetry_variables()]]
          ++ [{"QUORATE_SLEEPING_MAX", "0"} || os:getenv("EVICT") =:= "1"]
          ++ timeouts(Job) ++ [{"JOB_TMPFS", "1"} || #{disk := memory} <- [Job]]
          %% A test that compiles does so as a user would.
          ++ [{"CC_LAUNCHER", false} || map_get(counts, Job) =/= nothing]
          ++ pauses(Job, Host, Tmp),
    Start = erlang:monotonic_time(millisecond),
    Port = open_port({spawn_executable, filename:absname("test/runner/job")},
                     [{args, [Log, integer_to_list(Limit), nice(Job), Command | flags(Job, Host)]},
                      {env, Env}, exit_status, stderr_to_stdout]),
    Output = output(Port),
    Wall = (erlang:monotonic_time(millisecond) - Start) / 1000,
    Lines = [string:lexemes(Line, " ") || Line <- string:lexemes(Output, "\n")],
    case [list_to_integer(Code) || ["exit", Code] <- Lines] of
        [Status] ->
            _ = Status =:= 0 andalso file:del_dir_r(Tmp),
            {ok, #{status => Status, wall => Wall, log => Log,
                   cpu => growth([list_to_integer(Ticks) || ["cpu", Ticks] <- Lines]) / ?HZ}};
        [] ->
            {failed, "test/runner/job printed: " ++ Output}
    end.

timeouts(#{timeouts := long}) -> ?LONG_TIMEOUTS;
timeouts(_) -> [{Variable, false} || {Variable, _} <- ?LONG_TIMEOUTS].

pauses(#{name := Name, counts := Counts}, #{pauses := Kind, seed := Seed}, Tmp)
  when Counts =/= nothing, Kind =:= "1" orelse Kind =:= "short" ->
    [{"JOB_PAUSES", integer_to_list(erlang:phash2({Seed, Name}))}, {"PAUSE_KIND", Kind},
     {"PAUSE_LOCK", filename:join(Tmp, "pause.lock")}];
pauses(_, _, _) ->
    [{"PAUSE_KIND", false}, {"PAUSE_LOCK", false}].

%% With these, the members of a test would export to the developer's collector.
opentelemetry_variables() ->
    [Name || {"OTEL_" ++ _ = Name, _} <- os:env()].

%% A sample falls when a process exits and nobody inherits its CPU time.
growth(Samples) ->
    lists:sum([max(0, Now - Before)
               || {Before, Now} <- lists:zip(lists:droplast([0 | Samples]), Samples)]).

%% A make in a job gets the variables of the make that started the runner, but not its job server.
make_variables() ->
    case string:split(" " ++ os:getenv("MAKEFLAGS", ""), " -- ") of
        [_, Variables] ->
            Selectors = ["(^| )(", lists:join("|", ?UNSET), ")=(\\\\.|[^ ])*"],
            "-- " ++ re:replace(Variables, Selectors, "", [global, unicode, {return, list}]);
        [_] ->
            false
    end.

nice(#{room := background}) -> os:getenv("NICE", "19");
%% A test with the default timeouts gets the CPU first.
nice(#{timeouts := long}) -> "3";
nice(_) -> "0".

flags(_, #{unshare := none}) -> [];
flags(#{network := host}, #{unshare := ["--map-root-user" | _]}) -> [];
flags(#{network := host}, #{unshare := Flags}) -> Flags;
flags(_, #{unshare := Flags}) -> Flags ++ ["--net"].

output(Port) ->
    receive
        {Port, {data, Text}} -> Text ++ output(Port);
        {Port, {exit_status, _}} -> ""
    end.
