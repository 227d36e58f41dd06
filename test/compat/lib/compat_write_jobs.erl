%% SPDX-License-Identifier: Apache-2.0
%% Makes the fixtures with what cluster version 7 adds to servers, in each place where their states
%% are stored: waits, signals, failed jobs, a long chain, the starts of a rate, and bulk updates.
-module(compat_write_jobs).
-export([names/0, fixture/1, act/3, await_wait/3, ended/4]).
-import(compat, [on/2, work/1]).
-import(compat_facts, [record/2]).
-import(compat_write_servers, [await_evicted/1, call/3, numbered/1, sleep/2]).

%% Longer than the writing of a fixture takes, and over when it is opened a minute later.
-define(DUE_MS, 45000).
%% The most records of a chain before cluster version 7.
-define(SHORT_CHAIN, 256).
-define(LONG, {compat_workflow, "long"}).
-define(LABELS, #{<<"rack">> => <<"7">>}).

names() -> ["jobs", "jobs_local", "jobs_backup", "failover", "failover_killed"].

%% Evicted servers. The snapshot counts one with a failed job, and the log after it another.
fixture("jobs") ->
    {#{name := Name} = Member, Worker} = cluster(jobs),
    Early = early(Worker),
    ok = await_evicted(Name),
    ok = compat_write_servers:snapshot([Member], Worker),
    Late = late(Worker),
    ok = await_evicted(Name),
    ok = has_long_chain(Worker),
    compat_write_servers:finish("jobs", [Member], [Worker], [],
                                [{open, members} | marks(Worker) ++ Early ++ Late]);

fixture("jobs_local") ->
    Worker = compat:worker("local", [{member, local}, {data_dir, work("jobs_local")}], []),
    Facts = early(Worker) ++ late(Worker),
    ok = compat:kill_node(Worker),
    compat_write:keep_files("jobs_local", [{none, "jobs_local"}], ["jobs_local"],
                            [{open, local} | Facts]);

%% A restore holds all these jobs.
fixture("jobs_backup") ->
    {Member, Worker} = cluster(jobs_origin),
    Facts = early(Worker) ++ late(Worker),
    ok = has_long_chain(Worker),
    Held = [{held, Server, [#{id => Id, status => held}]}
            || {Kind, Server, #{id := Id}} <- Facts, Kind =:= awaiting orelse Kind =:= failed],
    Repository = [work("jobs_backup")],
    {0, _} = compat_open:backup("create", Repository, numbered(Member)),
    {0, Json} = compat_open:backup("list", ["-o", "json" | Repository], none),
    {ok, #{backups := [#{name := Backup, cluster := Cluster}]}} = compat_json:decode(Json),
    137 = compat:kill(Member),
    ok = compat:kill_node(Worker),
    compat_write:keep_files("jobs_backup", [{'jobs_backup@127.0.0.1', "new"}], ["jobs_backup"],
                            [{open, {repository, "jobs_backup", none}},
                             {cluster, binary_to_list(Cluster)}, {backups, [Backup]}
                             | Held ++ Facts]);

fixture("failover") -> failover("failover", fun compat_failover:stop/1);
%% Neither cluster has released the database.
fixture("failover_killed") -> failover("failover_killed", fun compat_failover:kill/1).

%% With `postgres_failover', `first' writes the servers and ends, and `successor' takes over.
%% Then `first' returns, and sets its files aside. The successor's log has the whole takeover, and
%% a later copy of its directory has a snapshot.
failover(Title, End) ->
    ok = compat_postgres:start(),
    [First, Successor] = Members =
        [#{name => list_to_atom("quorate-" ++ Name ++ "@127.0.0.1"), number => Number,
           dir => work(Name)} || {Number, Name} <- lists:enumerate(["first", "successor"])],
    Old = start(First),
    Facts = early(Old) ++ late(Old),
    Guest = compat:worker("successor", compat_write:settings([map_get(name, First)]), []),
    _ = [ok = label(Node) || Node <- [Old, Guest]],
    ok = compat_failover:stop(Guest),
    ok = End(Old),
    New = start(Successor),
    Marks = marks(New),
    ok = await_evicted(map_get(name, Successor)),
    ok = has_long_chain(New),
    Note = compat_failover:taken_over(map_get(name, Successor)),
    Returned = compat_failover:start(numbered(First)),
    true = compat:await(set_aside, fun() -> compat_failover:set_aside(work("first")) =:= 1 end),
    ok = compat_failover:stop(Returned),
    ok = End(New),
    ok = compat_postgres:dump(work("dump.sql")),
    ok = copy_with_snapshot(Successor, work("snapshot")),
    compat_write:keep(Title, Members, ["snapshot", "dump.sql"],
                      [{open, {failover, "dump.sql", "snapshot"}},
                       {takeovers, [_] = compat_failover:takeovers(work("successor"))},
                       {taken_over, Note}, {set_aside, 1}, {labels, ?LABELS}
                       | Marks ++ Facts]).

%% Servers. Each function leaves them asleep, and returns their facts.

early(Worker) -> approval(Worker) ++ long(Worker) ++ failed(Worker, "retried", retry_jobs).

late(Worker) ->
    failed(Worker, "given up", fail_jobs) ++ rate(Worker) ++ updates(Worker) ++ nap(Worker).

approval(Worker) ->
    Server = {compat_workflow, "approval"},
    ok = act(Worker, Server, [{job, order, {compat_workflow, approval, []}}]),
    _ = await_wait(Worker, Server, paid),
    ok = act(Worker, Server, [{signal, order, note, <<"early">>}, {signal, order, paid, 250}]),
    #{id := Id} = Row = await_wait(Worker, Server, approval),
    ok = sleep(Worker, Server),
    Result = {writing, writing, timeout, {ok, 250}, {ok, yes}, {ok, <<"early">>}},
    [{awaiting, Server, maps:with([id, name, steps, wait, waits_for, waiting_since, at], Row)},
     {signaled, Server, order, ended(Worker, Id, order, {ok, Result})}].

long(Worker) ->
    ok = act(Worker, ?LONG, [{job, report, {compat_workflow, long, []}}]),
    #{id := Id, steps := Steps} = await_wait(Worker, ?LONG, decision),
    ok = sleep(Worker, ?LONG),
    Result = {{ok, yes}, writing, erlang:crc32(binary:copy(<<"step">>, 1 bsl 18)), true},
    [{long_chain, ?LONG, report, {length(Steps), ended(Worker, Id, report, {ok, Result})}}].

has_long_chain(Worker) ->
    true = ?SHORT_CHAIN < on(Worker, fun() ->
        {ok, {_, <<131, Chain/binary>>}, _} =
            quorate_chain_store:read(quorate_server:id(?LONG), 0, 30000),
        length(quorate_chain:decode(Chain))
    end),
    ok.

failed(Worker, Key, Action) ->
    Server = {compat_workflow, Key},
    ok = act(Worker, Server, [{job, pay, {compat_workflow, fragile, []},
                               #{on_failure => keep, max_attempts => 1}}]),
    {failed, _, #{id := Id} = Row} = record(Worker, {failed, Server}),
    ok = sleep(Worker, Server),
    Result = case Action of
                 retry_jobs -> {ok, {writing, step_key(Worker, Id)}};
                 fail_jobs -> {exit, declined}
             end,
    [{failed, Server, maps:with([id, name, call, steps, reason, failed_at], Row)},
     {Action, Server, ended(Worker, Id, pay, Result)}].

marks(Worker) -> [{marked, [_, _]} = record(Worker, {marked}), {jobs_failed, 2}].

%% The tenant `a' has used its only start.
rate(Worker) ->
    Server = {compat_workflow, "rate"},
    ok = on(Worker, fun() ->
        quorate_server:set_limit(daily, #{per_tenant => #{rate => {1, day}}})
    end),
    ok = act(Worker, Server, [{job, a, {compat_workflow, phase, []}, #{limit => {daily, a}}}]),
    {job, _, {ok, [_]}} = record(Worker, {job, Server}),
    _ = [ok = sleep(Worker, Id) || Id <- [Server, <<"quorate.limits/daily">>]],
    [{rate, {compat_workflow, "rate later"}, [{a, queued}]}].

updates(Worker) ->
    Repair = {compat_workflow, repair, []},
    [Repaired, Deleted, Same] = [{compat_server, Count} || Count <- [91, 13, 5]],
    _ = [begin
             {ok, Count} = call(Worker, Server, {add, Count}),
             ok = sleep(Worker, Server)
         end || {_, Count} = Server <- [Repaired, Deleted, Same]],
    {_, _, _, {ok, #{changed := 2}}} = record(Worker, {updated, compat_server, Repair}),
    ok = sleep(Worker, Repaired),
    [{updated, compat_server, Repair, {ok, #{changed => 0, failed => [], same => 2}}},
     {call, quorate_server, versions, [compat_server], {ok, #{2 => 2}}},
     {server, Repaired, {ok, {19, 0, []}}}, {server, Deleted, {ok, {0, 0, []}}},
     {continues, Repaired, {1019, 0, []}}].

nap(Worker) ->
    Server = {compat_workflow, "nap"},
    ok = act(Worker, Server, [{job, nap, {compat_workflow, nap, [?DUE_MS]}}]),
    #{id := Id} = await_wait(Worker, Server, nap),
    ok = sleep(Worker, Server),
    [{slept, Server, ended(Worker, Id, nap, {ok, {writing, opened}})}].

act(Worker, Server, Actions) ->
    {ok, ok} = call(Worker, Server, {actions, Actions}),
    ok.

await_wait(Worker, Server, Wait) ->
    compat:await({wait, Wait}, fun() ->
        case record(Worker, {awaiting, Server}) of
            {_, _, #{wait := Wait} = Row} -> {true, Row};
            Other -> Other
        end
    end).

%% The view of a server whose only job has ended.
ended(Worker, Id, Name, Result) -> {ok, [{Name, Result, step_key(Worker, Id)}]}.

step_key(Worker, Id) -> on(Worker, fun() -> quorate_server:idempotency_key(Id, charge) end).

%% Clusters

cluster(Short) ->
    [#{name := Name} = Member] =
        compat_write:members([Short], ["--sleeping-max", "0", "--snapshot-log-size", "1MiB"]),
    ok = compat_write_faults:await_version(Name),
    {Member, compat:worker("worker", compat_write:settings([Name]), [])}.

start(#{name := Name} = Member) ->
    Node = compat_failover:start(numbered(Member)),
    ok = compat_failover:await_ready(Name),
    ok = compat_write_faults:await_version(Name),
    Node.

label(Node) ->
    true = compat:await(labeled, fun() ->
        on(Node, fun() -> quorate:label_worker(node(), ?LABELS) end) =:= ok
    end),
    ok.

copy_with_snapshot(#{dir := Dir} = Member, Copy) ->
    {0, _} = compat:command(os:find_executable("cp"), ["-a", Dir, Copy], []),
    Node = start(Member#{dir := Copy}),
    ok = compat_write_servers:snapshot([Member#{dir := Copy}], Node),
    compat_failover:stop(Node).
