%% SPDX-License-Identifier: Apache-2.0
%% The ways in which acknowledged writes are undone, and what becomes of the outbox. Each case has
%% clusters of its own. outbox_SUITE has the revert.
-module(outbox_held_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, set/2, id/1, items/1, await/3, sleep/1]).
-import(ct_rollbacks, [backup/2, json/2, member/3, run/2]).

-define(HELD, [{job, held}, {message, held}]).
-define(FIRST, {changed, {view, [first]}}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_rollback, restores, a_failed_job, a_final_backup, a_recovery, surviving_replicas,
          a_merge, an_erasure_is_projected].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    ok = file:make_dir(path("table", [{context, Context}])),
    [{context, Context}, {client, quorate_ct:node(Context, "client")} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

%% Server 4 exists only under the deployment.
a_rollback(Config) ->
    Member = member("q", [], Config),
    Start = fun(Name, Vsn) ->
        Node = prepared(Name, Config),
        Release = #{vsn => Name, schema => Vsn, modules => [ct_outbox]},
        ok = quorate_ct:call(Node, test_release, install, [#{rolled => Release}]),
        attach(Node, [Member], Config)
    end,
    Old = Start("old", 1),
    on(Old, fun() -> set(options, #{project => true, app => rolled}), act(5, [offered], []) end),
    #{node := New} = Start("new", 2),
    on(Old, fun() ->
        set(options, #{project => true, app => rolled}),
        fill(),
        quorate_ct:await(started, fun() ->
            Options = #{canary => 100, auto_revert => false},
            element(1, quorate_deployment:start(rolled, Options)) =:= ok
        end),
        quorate_ct:await(moved, fun() -> ct_rollbacks:is_running(id(1), New) end),
        [act(Key, [dropped], []) || Key <- [1, 3, 4]],
        await(row, 4, {changed, {view, [dropped]}}),
        await(row, 3, {changed, {view, [first, dropped]}}),
        sleep(3),
        ok = ct_rollbacks:roll_back(rolled),
        await(row, 4, deleted),
        check_held()
    end).

an_erasure_is_projected(Before) ->
    Member = member("q", [], Before),
    Config = [{member, Member} | Before],
    Worker = attach(prepared("w", Config), [Member], Config),
    on(Worker, fun() ->
        set(options, #{project => true}),
        [begin act(Key, [first], []), await(row, Key, ?FIRST), sleep(Key) end || Key <- [1, 2]]
    end),
    #{<<"existed">> := true, <<"remains">> := Remains} = json(["sandbox", "erase", id(1)], Config),
    ?assertMatch(<<"freed disk blocks, and freed pages in state.mdb", _/binary>>, Remains),
    ?assertEqual({deleted, not_found},
                 on(Worker, fun() -> {ct_outbox:row(1), ct_outbox:status(1)} end)),
    ok = quorate_ct:kill_node(?config(context, Config), Worker),
    {1, Receipt, _} = run(["sandbox", "erase", id(2)], Config),
    ?assertNotEqual(nomatch, string:find(Receipt, "its row in a projection")),
    ?assertMatch(#{<<"existed">> := false}, json(["sandbox", "erase", id(2)], Config)).

restores(Before) ->
    [Port] = quorate_ct:free_ports(1),
    {Worker, Config} = cluster("q", ["--http-listen", lists:concat(["127.0.0.1:", Port])], Before),
    on(Worker, fun fill/0),
    _ = backup(["create"], Config),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = backup(["list"], Config),
    _ = backup(["drill"], Config),
    %% Into the running cluster: over existing servers, and in place of deleted servers.
    on(Worker, fun() -> act(3, [lost], []), await(work, 3, []) end),
    _ = backup(["restore", "--sandbox", id(1), "--sandbox", id(3)], Config),
    on(Worker, fun() -> await(work, 1, ?HELD), await(row, 3, ?FIRST) end),
    true = quorate_ct:await(metric, fun() ->
        ct_metrics:metric("quorate_servers_work_held ", [{http, Port}]) =:= 1
    end),
    ?assertMatch(#{<<"dropped_work">> := #{<<"jobs">> := 1, <<"messages">> := 1}},
                 json(["sandbox", "erase", id(1)], Config)),
    _ = backup(["restore", "--sandbox", id(1)], Config),
    on(Worker, fun() -> await(work, 1, ?HELD), act(3, [lost], []), await(work, 3, []) end),
    {0, _, Warning} = run(["sandbox", "stop", id(1)], Config),
    ?assertNotEqual(nomatch, string:find(Warning, "jobs: 1, messages: 1")),
    stop(Worker, Config),
    %% Copies project nothing unasked.
    CheckCopy = fun() ->
        await(status, 1, running),
        await(work, 1, ?HELD),
        {ok, _} = ct_outbox:call(3, fun erlang:self/0),
        await(work, 3, []),
        ?assertEqual({changed, {view, [first, lost]}}, ct_outbox:row(3)),
        release()
    end,
    {Staging, Copy} = cluster("s", ["--await-restore", "true"], Before),
    _ = backup(["restore", "--copy" | ["--force" || test_postgres:is_chosen()]], Copy),
    on(Staging, CheckCopy),
    stop(Staging, Copy),
    Dir = path("local", Config),
    _ = backup(["load", "--dir", Dir], Config),
    on(ct_nodes:run_application(prepared("laptop", Config), [{member, local}, {data_dir, Dir}]),
       CheckCopy),
    {Next, Restored} = cluster("r", ["--await-restore", "true"], Before),
    _ = backup(["restore", "--cluster", Cluster], Restored),
    on(Next, fun check_held/0).

%% The job may have been retried after the backup, so it runs only after a release and a retry.
a_failed_job(Before) ->
    {Worker, Config} = cluster("q", [], Before),
    on(Worker, fun() ->
        act(1, [], [{job, j, {ct_job, needs_fix, [bug]}, [{on_failure, keep}, {max_attempts, 1}]}]),
        await(work, 1, [{job, failed}]),
        ct_outbox:sleep(1)
    end),
    _ = backup(["create"], Config),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = backup(["list"], Config),
    stop(Worker, Config),
    {Next, Restored} = cluster("r", ["--await-restore", "true"], Before),
    _ = backup(["restore", "--cluster", Cluster], Restored),
    on(Next, fun() ->
        Retry = #{call => fun({Module, Function, _}) -> {Module, Function, [fixed]} end},
        ?assertMatch({ok, #{jobs := [#{status := held}]}}, quorate_server:jobs(all)),
        ?assertMatch({ok, #{matched := 0}}, quorate_server:retry_jobs(all, Retry)),
        ?assertEqual({ok, 1}, quorate_server:release_work(all)),
        await(findings, jobs_failed, [<<"1 server of the module ct_outbox">>]),
        ?assertMatch({ok, #{changed := 1}}, quorate_server:retry_jobs(all, Retry)),
        await(items, 1, [{j, {ok, 1}}])
    end).

%% Only its first restore loses nothing.
a_final_backup(Before) ->
    {Worker, Config} = cluster("q", [], Before),
    on(Worker, fun fill/0),
    _ = backup(["create", "--final"], Config),
    #{<<"backups">> := [#{<<"cluster">> := Cluster} | _]} = backup(["list"], Config),
    stop(Worker, Config),
    {Next, Moved} = cluster("r", ["--await-restore", "true"], Before),
    _ = backup(["restore"], Moved),
    on(Next, fun() -> check_done(), ?assertEqual(sleeping, ct_outbox:status(3)) end),
    stop(Next, Moved),
    {Last, Again} = cluster("s", ["--await-restore", "true"], Before),
    _ = backup(["restore", "--cluster", Cluster], Again),
    on(Last, fun check_held/0).

a_recovery(Config) ->
    Context = ?config(context, Config),
    Members = quorate_ct:members(Context, ["a", "b", "c"]),
    true = ct_backup:await_version(?config(client, Config), Members),
    Worker = attach(prepared("w", Config), Members, Config),
    on(Worker, fun fill/0),
    _ = quorate_ct:settled(?config(client, Config), Members),
    ok = quorate_ct:kill_node(Context, Worker),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    [ok = file:delete(File) || File <- filelib:wildcard(path("table/*", Config))],
    [#{dir := Dir} = Survivor | _] = Members,
    #{<<"cluster">> := Cluster} = ct_cli:plan(Config, [Survivor]),
    {0, _} = ct_cli:recover(Config, ["apply", Dir, "--cluster", binary_to_list(Cluster)]),
    _ = quorate_ct:start_member(Context, Survivor),
    on(attach(prepared("next", Config), [Survivor], Config), fun check_held/0).

%% `recover states', after one of two replicas is lost.
surviving_replicas(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = quorate_ct:members(Context, ["a", "b", "c"]),
    true = ct_backup:await_version(Client, Members),
    Worker = attach(prepared("w", Config), Members, Config),
    Name = on(Worker, fun() ->
        set(options, #{rf => 2, store => members}),
        set(open, false),
        act(1, [first], [{job, j, {ct_outbox, gate, []}}]),
        quorate_ct:await(replicas, fun() ->
            case quorate_client:read(state_replicator, replicas, [id(1)]) of
                {ok, [First, _]} -> {true, First};
                _ -> false
            end
        end)
    end),
    ok = quorate_ct:call(Worker, application, stop, [quorate]),
    {[Lost], Left} = lists:partition(fun(#{node := Node}) -> Node =:= Name end, Members),
    ok = quorate_ct:kill_member(Context, Lost),
    _ = quorate_ct:await_leader(Client, Left),
    true = quorate_ct:await(accepted, fun() ->
        {_, Text, _} = run(["recover", "states", atom_to_list(Name), "-o", "json"],
                           [{member, hd(Left)} | Config]),
        re:run(Text, "\"accepted\": *1") =/= nomatch
    end),
    on(attach(prepared("next", Config), Left, Config), fun() ->
        await(findings, work_held, [ct_outbox:finding("job", 1)])
    end).

%% Both clusters have server 1, and only the source has server 4.
a_merge(Config) ->
    Nodes = [ct_nodes:start(?config(context, Config), Name) || Name <- ["ann", "bob"]],
    [Target, Source] = [prepare(Node, Config) || Node <- ct_nodes:by_age(Nodes)],
    on(Target, fun() -> set(failing, [m]), act(1, [first], []), await(work, 1, []) end),
    on(Source, fun() ->
        fill(),
        act(1, [loses], []),
        await(row, 1, {changed, {view, [first, loses]}}),
        act(4, [], [{job, j, {ct_outbox, gate, []}}])
    end),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    on(Target, fun() ->
        await(row, 1, ?FIRST),
        quorate_ct:await(attached, fun() -> length([up || #{up := true} <- quorate:workers()]) =:= 2
                                   end),
        check_held(),
        await(items, 4, [{j, {ok, passed}}])
    end).

%% On a worker

%% Server 1 has a job and a message that can't finish. Server 3 sleeps, and has no work.
fill() ->
    set(failing, [m]),
    set(open, false),
    act(3, [first], []),
    act(1, [first], [{job, j, {ct_outbox, gate, []}},
                     {send, {ct_outbox, 2}, m, [{max_attempts, 99}]}]),
    await(work, 1, [{job, running}, {message, waiting}]),
    await(work, 3, []),
    sleep(3).

check_held() ->
    await(row, 3, ?FIRST),
    await(findings, work_held, [ct_outbox:finding("2 jobs or messages", 1)]),
    await(work, 1, ?HELD),
    release(),
    await(findings, work_held, []).

release() ->
    set(failing, []),
    set(open, true),
    ?assertEqual([[first], none], [items(1), items(2)]),
    ?assertEqual({ok, 2}, quorate_server:release_work(all)),
    check_done().

check_done() ->
    await(items, 1, [first, {j, {ok, passed}}]),
    await(items, 2, [m]).

%% Nodes

cluster(Name, Args, Config) ->
    Member = member(Name, Args, Config),
    {attach(prepared(Name ++ "_worker", Config), [Member], Config), [{member, Member} | Config]}.

stop(Worker, Config) ->
    ok = quorate_ct:kill_node(?config(context, Config), Worker),
    ok = quorate_ct:kill_member(?config(context, Config), ?config(member, Config)).

prepared(Name, Config) -> prepare(quorate_ct:node(?config(context, Config), Name), Config).

%% On such a node all work would succeed.
prepare(Node, Config) ->
    [ok = quorate_ct:call(Node, persistent_term, put, [{ct_outbox, Key}, Value])
     || {Key, Value} <- [{options, #{project => true}}, {table, path("table", Config)},
                         {open, true}]],
    Node.

attach(Node, Members, Config) ->
    Worker = quorate_ct:attach(Node, Members, #{}),
    _ = quorate_ct:await_worker(?config(client, Config), hd(Members), Worker),
    Worker.

path(Name, Config) -> filename:join(maps:get(work, ?config(context, Config)), Name).
