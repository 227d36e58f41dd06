%% SPDX-License-Identifier: Apache-2.0
%% The database of a run with states in PostgreSQL, and its faults: a primary and a synchronous
%% standby on the router, where the cuts between hosts don't affect them. In any other run, these
%% functions do nothing.
-module(chaos_database).

-export([start/3, stop/0, env/1, kinds/0, fault/4, check/1]).

-export_type([kind/0]).

-type kind() :: failover | crash | restart | standby | sessions | silence | cut.
%% Returns store_manager:status() of the members.
-type status() :: fun(() -> [map()]).

%% The members have to raise synchronous_commit, or a crash and a failover lose states.
-define(SETTINGS, ["synchronous_standby_names=walreceiver", "synchronous_commit=off",
                   "wal_retrieve_retry_interval=200ms"]).
-define(WAIT_MS, 25000).
-define(PAUSE_MS, 250).

-spec kinds() -> [kind()].
kinds() -> [failover, crash, restart, standby, sessions, silence, cut].

-spec start(file:filename(), file:filename(), test_net:net()) -> ok.
start(Top, Work, Net) ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    _ = test_postgres:is_chosen() andalso start_servers(Top, Work, test_net:hub(Net)),
    ok.

start_servers(Top, Work, Hub) ->
    Primary = test_postgres:new(Top, filename:join(Work, "postgres1"),
                                #{prefix => ["ip", "netns", "exec", Hub], listen => "0.0.0.0",
                                  settings => ?SETTINGS}),
    Standby = test_postgres:standby(Primary, filename:join(Work, "postgres2")),
    ets:insert(?MODULE, [{hub, Hub}, {servers, [Primary, Standby]}, {timeline, 1}]).

-spec stop() -> ok.
stop() ->
    lists:foreach(fun test_postgres:kill/1, servers()).

servers() ->
    [Server || ets:whereis(?MODULE) =/= undefined,
               {_, Servers} <- ets:lookup(?MODULE, servers), Server <- Servers].

the(Key) -> ets:lookup_element(?MODULE, Key, 2).

%% The environment of a member. The two servers always have the same two ports.
-spec env(test_net:host()) -> [{string(), string()}].
env(Host) ->
    case servers() of
        [] -> [];
        Servers -> test_postgres:env(Servers, test_net:router(Host))
    end.

%% Begins a fault, calls `Hold', and repairs it. If the previous fault is late, it is left out.
-spec fault(kind(), test_net:host(), fun(() -> term()), status()) -> ok.
fault(Kind, Host, Hold, Status) ->
    case ets:insert_new(?MODULE, {busy}) of
        true ->
            ok = carry_out(Kind, Host, Hold, Status),
            true = ets:delete(?MODULE, busy),
            ok;
        false ->
            chaos_log:count({left_out, Kind})
    end.

carry_out(failover, Host, Hold, Status) ->
    case lists:member(the(timeline), [T || #{timeline := T, synchronous := true} <- Status()]) of
        true ->
            fail_over(Hold);
        false ->
            %% Unless the log says that commits are synchronous, a person has to accept it.
            chaos_log:count({left_out, failover}),
            carry_out(crash, Host, Hold, Status)
    end;
carry_out(crash, _, Hold, _) ->
    interrupt(hd(servers()), fun test_postgres:kill/1, Hold);
carry_out(restart, _, Hold, _) ->
    interrupt(hd(servers()), fun test_postgres:stop/1, Hold);
carry_out(standby, _, Hold, _) ->
    interrupt(lists:last(servers()), fun test_postgres:kill/1, Hold);
carry_out(sessions, _, _, _) ->
    {ok, _} = test_postgres:sql(hd(servers()), "SELECT pg_terminate_backend(pid) "
                                "FROM pg_stat_activity WHERE usename = 'quorate'"),
    ok;
carry_out(silence, _, Hold, _) ->
    drop_answers(chaos_plan:hosts(), Hold);
carry_out(cut, Host, Hold, _) ->
    drop_answers([Host], Hold).

%% Commits wait until the promoted server has a standby.
fail_over(Hold) ->
    [#{dir := Dir, port := Port} = Old, New] = servers(),
    ok = test_postgres:kill(Old),
    _ = Hold(),
    ok = test_postgres:promote(New),
    ok = file:del_dir_r(Dir),
    true = ets:insert(?MODULE, [{servers, [New, test_postgres:standby(New, Dir, Port)]},
                                {timeline, the(timeline) + 1}]),
    ok.

interrupt(Server, End, Hold) ->
    ok = End(Server),
    _ = Hold(),
    _ = test_postgres:start(Server),
    true = test_cluster:await("the standby", fun() ->
        test_postgres:sql(hd(servers()), "SELECT state FROM pg_stat_replication")
            =:= {ok, <<"streaming">>}
    end, ?WAIT_MS),
    ok.

%% A statement may still arrive and commit, so its outcome is unknown.
drop_answers(Hosts, Hold) ->
    Rules = fun(Verb) ->
        test_net:shell([["ip -n ", the(hub), " rule ", Verb, " priority 5 iif lo to ",
                         test_net:address(Host), " blackhole"] || Host <- Hosts])
    end,
    ok = Rules("add"),
    _ = Hold(),
    Rules("del").

%% In the end all states are in the database, and the members have accepted each failover.
-spec check(status()) -> ok.
check(Status) ->
    _ = servers() =:= [] orelse check(the(timeline), Status, ?WAIT_MS div ?PAUSE_MS),
    ok.

check(Timeline, Status, Tries) ->
    case Status() of
        [#{postgres := ready, timeline := Timeline, synchronous := true, on_members := 0,
           in_postgres := Count} | _] when Count > 0 ->
            chaos_log:say("database: ~b states, ~b failovers", [Count, Timeline - 1]);
        Last when Tries =:= 0 ->
            chaos_log:violation("the database has timeline ~b, and the members say ~0p",
                                [Timeline, Last]);
        _ ->
            receive after ?PAUSE_MS -> check(Timeline, Status, Tries - 1) end
    end.
