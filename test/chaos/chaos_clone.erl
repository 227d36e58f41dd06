%% SPDX-License-Identifier: Apache-2.0
%% A clone of a member: a second process with the same name and settings, on a snapshot of the
%% member's volume. It runs on the controller's host, and dials the other members. The first
%% process must keep its place.
-module(chaos_clone).

-export([fault/3]).

-type context() :: #{net := test_net:net(), host := chaos_host:context(), work := file:filename(),
                     _ => _}.

-define(CONTROLLER, 9).
%% Members can't tell a clone from a restart until they know of entries that it lacks.
-define(AGE_MS, 2500).

%% `Hold' waits for a time, or until the round ends.
-spec fault(chaos_host:host(), {pos_integer(), fun((pos_integer()) -> over | stop)}, context()) ->
          ok.
fault(Host, {Ms, Hold}, #{host := #{commands := Commands}, work := Work} = Context) ->
    {Command, Env} = Commands(Host, member),
    Copy = filename:join(Work, lists:concat([clone, erlang:unique_integer([positive])])),
    Outdated = count_logged(Host, <<"event=outdated ">>, Work),
    Reports = count_reports(Work),
    case snapshot(Host, option("--data-dir", Command), Copy) =:= ok andalso Hold(?AGE_MS) of
        over -> run(relocate(Command, Copy), Env, Copy ++ ".log", fun() -> Hold(Ms) end, Context);
        _ -> ok
    end,
    _ = file:del_dir_r(Copy),
    _ = count_reports(Work) > Reports andalso chaos_log:count({seen, clone_reported}),
    case count_logged(Host, <<"event=outdated ">>, Work) of
        Outdated -> ok;
        _ -> chaos_log:violation("a clone has made the member of host ~b outdated", [Host])
    end.

%% Internals

%% The copy fails if the member has just lost its disk.
snapshot(Host, Dir, Copy) ->
    Ref = chaos_host:freeze(Host, [member]),
    Result = test_net:shell([["cp -a ", Dir, " ", Copy]]),
    ok = chaos_host:thaw(Host, Ref),
    Result.

option(Name, [Name, Value | _]) -> Value;
option(Name, [_ | Words]) -> option(Name, Words).

relocate([Name, _ | Words], Copy) when Name =:= "--data-dir"; Name =:= "--ownership-journal-dir" ->
    [Name, Copy | relocate(Words, Copy)];
relocate(["--listen", _ | Words], Copy) ->
    ["--listen", test_net:address(?CONTROLLER) ++ ":0" | relocate(Words, Copy)];
relocate([Word | Words], Copy) ->
    [Word | relocate(Words, Copy)];
relocate([], _) ->
    [].

run(Command, Env, Log, Hold, #{net := Net}) ->
    Port = open_port({spawn_executable, os:find_executable("setpriv")},
                     [{args, ["--pdeathsig", "KILL", "ip", "netns", "exec",
                              test_net:ns(Net, ?CONTROLLER), "/bin/sh", "-c",
                              "exec \"$@\" >\"$0\" 2>&1 </dev/null", Log | Command]},
                      {env, Env}, exit_status]),
    {os_pid, OsPid} = erlang:port_info(Port, os_pid),
    _ = Hold(),
    receive
        {Port, {exit_status, Status}} ->
            chaos_log:violation("the test itself: a clone exited with ~b; see ~ts", [Status, Log])
    after 0 ->
        ok = test_cluster:signal(OsPid, "KILL"),
        receive {Port, {exit_status, _}} -> ok end
    end.

count_reports(Work) ->
    lists:sum([count_logged(Host, <<"event=member_cloned ">>, Work) || Host <- chaos_plan:hosts()]).

count_logged(Host, Text, Work) ->
    {ok, Log} = file:read_file(filename:join(Work, lists:concat([member, Host, ".log"]))),
    length(binary:matches(Log, Text)).
