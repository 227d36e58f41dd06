%% SPDX-License-Identifier: Apache-2.0
%% Writes and opens the fixture with what 0.8.0 adds to the database: a hold of work, corrected
%% jobs, unfinished starts, a lost row, the carryover, and the lineage of a backup.
-module(compat_carryover).
-export([fixture/0, check/3, start/1, adopt/4, await_row/1]).
-import(compat, [ask/4, on/2, work/1]).
-import(compat_facts, [record/2]).
-import(compat_write_jobs, [act/3, await_wait/3]).
-import(compat_write_servers, [call/3, sleep/2]).

-define(MEMBER, 'quorate-heir@127.0.0.1').
-define(LOST, "compat_server/lost").
-define(DUMP, "carryover.sql").
-define(REPOSITORY, "carryover-backups").
-define(DAY_MS, 86400000).

fixture() ->
    ok = compat_postgres:start(),
    First = start({?MEMBER, 1, work("before-hold")}),
    Held = {compat_workflow, "held"},
    ok = act(First, Held, [{job, order, {compat_workflow, approval, []}}]),
    #{id := Id} = await_wait(First, Held, paid),
    Member = {?MEMBER, 1, work("after-hold")},
    Node = adopt(First, Member, "--hold-work", fun() -> ok end),
    Facts = [{held, Held, [#{id => Id, status => held}]}
             | saved_error(Node) ++ left_wait(Node) ++ unfinished_starts(Node)],
    {0, _} = compat_open:backup("create", [work(?REPOSITORY)], Member),
    Lost = lost_row(Node),
    ok = ask(?MEMBER, load_rebalancer, pause, [?DAY_MS]),
    #{last_backup := #{name := Backup}} = ask(?MEMBER, backup_manager, status, []),
    ok = compat_failover:stop(Node),
    ok = compat_postgres:dump(work(?DUMP)),
    compat_write:keep_files("carryover", [{?MEMBER, "heir"}], [?DUMP, ?REPOSITORY],
                            [{open, carryover}, {last_backup, Backup}, {is_paused, true},
                             {next_backup, 0} | Facts ++ Lost]).

%% After two takeovers, only its lineage lets the repository recognize the cluster.
check(Title, [{Name, Number, Dir} = Member], Facts) ->
    In = fun(File) -> filename:join(filename:dirname(Dir), File) end,
    Same = fun(Kind, Found) ->
        compat:same([Title, ": fact ", atom_to_list(Kind)], proplists:get_value(Kind, Facts), Found)
    end,
    ok = compat_postgres:start(),
    ok = compat_postgres:load(In(?DUMP)),
    ok = compat_postgres:pose_as_origin(),
    ok = compat_failover:stop(start({Name, Number, In("between")})),
    Node = start(Member),
    ok = compat_facts:check(Title, Node, Facts),
    Same(last_backup, compat:await(last_backup, fun() ->
        case ask(Name, backup_manager, status, []) of
            #{last_backup := #{name := Backup}} -> {true, Backup};
            Other -> Other
        end
    end)),
    Same(is_paused, map_get(rebalancing_paused_s, ask(Name, quorate, status, [])) > 0),
    ok = on(Node, fun() -> quorate:stop_sandbox(<<?LOST>>) end),
    {Code, _} = compat_open:backup("create", [In(?REPOSITORY)], Member),
    Same(next_backup, Code),
    compat_failover:stop(Node).

start({Name, _, _} = Member) ->
    Node = compat_failover:start(Member),
    ok = compat_failover:await_ready(Name),
    true = compat:await(version, fun() ->
        map_get(cluster_version, ask(Name, quorate, status, [])) >= 7
    end),
    Node.

%% The rows then seem to come from another server, so the next node waits for `store adopt'.
adopt(First, Member, Hold, WhileStopped) ->
    #{cluster := Cluster} = ask(?MEMBER, store_manager, status, []),
    ok = compat_failover:stop(First),
    ok = WhileStopped(),
    _ = compat_postgres:sql("UPDATE quorate.clusters SET system_id = 1"),
    Node = compat_failover:start(Member),
    true = compat:await(held, fun() ->
        map_get(postgres, ask(?MEMBER, store_manager, status, [])) =:= held
    end),
    {1, _} = compat:command(["store", "adopt", Hold, "--cluster", binary_to_list(Cluster)
                             | compat_open:target(Member)]),
    ok = await_row("work_holds WHERE NOT pending"),
    ok = compat_failover:await_ready(?MEMBER),
    Node.

saved_error(Node) ->
    Server = {compat_workflow, "saved error"},
    ok = act(Node, Server, [{job, pay, {compat_workflow, declined, []},
                             #{on_failure => keep, max_attempts => 1}}]),
    {failed, _, #{failed_steps := [charge]} = Row} = record(Node, {failed, Server}),
    ok = sleep(Node, Server),
    [{failed, Server, maps:with([id, failed_steps], Row)}].

%% The job can't run its forgotten step before its limit is set, so it stays away from its wait.
left_wait(Node) ->
    Server = {compat_workflow, "left wait"},
    ok = act(Node, Server, [{job, order, {compat_workflow, approval, []}}]),
    _ = await_wait(Node, Server, paid),
    ok = act(Node, Server, [{signal, order, paid, 250}]),
    Row = await_wait(Node, Server, approval),
    Correction = #{status => awaiting, forget => [ask], job_options => #{limit => later}},
    {ok, #{changed := 1}} = on(Node, fun() -> quorate_server:retry_jobs(Server, Correction) end),
    {queued, _, [_]} = record(Node, {queued, Server}),
    [{call, quorate_server, set_limit, [later, #{concurrency => 1}], ok},
     {awaiting, Server, maps:with([id, wait, at], Row)}].

%% As six crashes during its start leave it.
unfinished_starts(Node) ->
    Server = {compat_server, "poison"},
    {ok, 1} = call(Node, Server, {add, 1}),
    ok = sleep(Node, Server),
    Mark = #{unfinished_starts => {6, 0}},
    ok = ask(?MEMBER, quorate, change_sandbox, [<<"compat_server/poison">>, Mark]),
    [{start_failed, Server, {quorate_halt, {quarantined, 7}}}].

lost_row(Node) ->
    Server = {compat_server, "lost"},
    {ok, 1} = call(Node, Server, {add, 1}),
    ok = sleep(Node, Server),
    _ = compat_postgres:sql("DELETE FROM quorate.states WHERE id = '" ?LOST "'"),
    ok = await_row("states WHERE birth = 2"),
    [{start_failed, Server, state_lost}].

await_row(Rows) ->
    true = compat:await(Rows, fun() ->
        string:equal(compat_postgres:sql("SELECT count(*) FROM quorate." ++ Rows), "1\n")
    end),
    ok.
