%% SPDX-License-Identifier: Apache-2.0
%% Running jobs in graceful stops, drains, deployments and other moves. The cases of the cluster run
%% on worker b, and their servers begin on worker a.
-module(job_stops_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, await/3, id/1]).
-import(ct_job, [job/2, next/1, do/2, step/3]).
-import(ct_server, [in_background/1, result/1]).

%% No case reaches this deadline.
-define(STOP_MS, 600000).
%% Longer than the time that a move gives a task.
-define(LONG_MS, 5000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [deadlines, a_local_stop, {group, cluster}].

groups() ->
    [{cluster, [], [a_deployment, a_stop, a_drain, only_a_requested_move_cuts,
                    orders_end_the_wait, the_time_is_over]}].

init_per_group(cluster, Config) ->
    Context = quorate_ct:start(job_stops),
    [Port] = quorate_ct:free_ports(1),
    Listen = "127.0.0.1:" ++ integer_to_list(Port),
    Members = quorate_ct:members(Context, ["q"], ["--http-listen", Listen]),
    Workers = [worker(Name, Vsn, Members, Context) || {Name, Vsn} <- [{"a", "1"}, {"b", "2"}]],
    true = ct_backup:await_version(hd(Workers), Members),
    [{context, Context}, {workers, Workers}, {metrics, "http://" ++ Listen ++ "/metrics"} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

%% With the defaults, and with 60 s. A second is left for `terminate/2' before the limits begin.
deadlines(_) ->
    Left = fun(StopMs, Servers) ->
        ok = quorate_leaving:init(#{stop_timeout => StopMs}),
        Limits = quorate_pacer:limits(StopMs - 1000),
        quorate_pacer:jobs_until(Servers, Limits) - quorate_pacer:patience(0, Limits)
    end,
    try
        ?assertEqual([17000, 7000, 47000, 2000],
                     [Left(25000, 0), Left(25000, 10000), Left(60000, 0), Left(5000, 0)])
    after
        quorate_leaving:init(#{})
    end.

%% No other node could take a server that the job calls, so that one stays too.
a_local_stop(Config) ->
    Context = quorate_ct:start(job_stops_local),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    try
        _ = ct_nodes:run_application(Node, [{member, local}, {stop_timeout, ?STOP_MS}]),
        true = ct_nodes:await_one([Node]),
        on(Node, fun() ->
            act(1, [], [job(j, [])]),
            {Run, _} = next(j),
            ?assertNot(is_stopping(Run)),
            Stop = stop(node()),
            await_stopping(Run),
            ?assertEqual(ok, do(Run, fun() -> act(2, [called], [job(k, [])]) end)),
            finish(Run),
            ?assertEqual(ok, result(Stop)),
            {ok, _} = application:ensure_all_started(quorate),
            await(items, 1, [{j, {ok, done}}]),
            await(items, 2, [called])
        end)
    after
        quorate_ct:stop(Context, ?config(priv_dir, Config))
    end.

a_stop(Config) -> with_a(Config, ?STOP_MS, fun(A) ->
    [First, Second] = [run_on(A, Key) || Key <- [1, 2]],
    place(A, 3),
    Stop = stop(A),
    await_moved(3),
    await_stopping(First),
    act(1, [], [job(later, [])]),
    ?assertEqual(saved, step(First, a, saved)),
    finish(Second),
    await_moved(2),
    finish(First),
    ?assertEqual(ok, result(Stop)),
    {Later, Job} = next(later),
    ?assertMatch({true, #{run := 1, attempt := 1}}, {node(Later) =:= node(), Job}),
    [await(items, Key, [placed, {Key, {ok, done}}]) || Key <- [1, 2]]
end).

%% A drain moves four servers at a time, the oldest first.
a_drain(Config) -> with_a(Config, ?STOP_MS, fun(A) ->
    Keys = lists:seq(11, 15),
    Runs = [run_on(A, Key) || Key <- Keys],
    place(A, idle),
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(key(isolated)),
    place(A, isolated),
    act(key(isolated), [], [{job, j, {ct_job, until_stopping, []}}]),
    true = quorate_ct:await(began, fun() ->
        erpc:call(A, quorate_task_table, names, [id(key(isolated))]) =/= []
    end),
    Drain = in_background(fun() -> quorate:drain(A, #{timeout => 100000}) end),
    await_moved(idle),
    lists:foreach(fun await_stopping/1, Runs),
    ok = timer:sleep(?LONG_MS),
    lists:foreach(fun finish/1, Runs),
    ?assertEqual(ok, result(Drain)),
    ok = quorate:uncordon(A),
    [await(items, Key, [placed, {Key, {ok, done}}]) || Key <- Keys],
    await(items, key(isolated), [plain, placed, {j, {ok, {1, nonode@nohost}}}])
end).

%% None of these jobs ever finishes.
orders_end_the_wait(Config) -> with_a(Config, ?STOP_MS, fun(A) ->
    ct_outbox:set(options, #{history => true}),
    Runs = [{Key, run_on(A, Key)} || Key <- [51, 52, 53, 54]],
    Refs = [erlang:monitor(process, Run) || {_, Run} <- Runs],
    {ok, _, Version} = quorate_server:state_at(ct_outbox:server(52), latest),
    _ = do(proplists:get_value(54, Runs),
           fun() -> [spawn_link(timer, sleep, [infinity]) || _ <- lists:seq(1, 50)] end),
    Drain = in_background(fun() -> quorate:drain(A, #{timeout => 100000}) end),
    [true = quorate_ct:await({waits, Key}, fun() ->
         erpc:call(A, quorate_node_table, is_moving, [id(Key)])
             orelse not erpc:call(A, erlang, is_process_alive, [Run])
     end) || {Key, Run} <- Runs],
    ?assert(lists:member(quorate:stop_sandbox(id(51)), [ok, {error, timeout}])),
    ?assertEqual(ok, quorate_server:revert(ct_outbox:server(52), Version, 60000)),
    ok = quorate:change_sandbox(id(53), #{isolation => #{priority => normal}}),
    ok = quorate:change_sandbox(id(54), #{budget => #{processes => 40, action => restart}}),
    [receive {'DOWN', Ref, process, _, _} -> ok end || Ref <- Refs],
    ?assertEqual(ok, result(Drain)),
    ok = quorate:uncordon(A),
    lists:foreach(fun await_moved/1, [52, 53, 54])
end).

a_deployment(Config) -> with_a(Config, ?STOP_MS, fun(A) ->
    true = quorate_ct:await(offered, fun() -> element(1, quorate_deployment:plan(shop)) =:= ok end),
    ct_outbox:set(options, #{app => shop}),
    act(21, [], [job(j, [])]),
    {Run, _} = next(j),
    ?assertEqual(A, node(Run)),
    {ok, _} = quorate_deployment:start(shop, #{canary => 100, min_healthy_time => 0,
                                               auto_promote => true}),
    await_stopping(Run),
    ok = timer:sleep(?LONG_MS),
    finish(Run),
    await_moved(21),
    await(items, 21, [{j, {ok, done}}]),
    ?assertMatch({ok, #{status := finished}}, quorate_deployment:await(shop, 60000))
end).

%% It reads counters of the member, so it runs before the other cases that cut jobs.
only_a_requested_move_cuts(Config) ->
    with_a(Config, ?STOP_MS, fun(A) ->
        Run = run_on(A, 31),
        {ok, #{epoch := Epoch}} = quorate:sandbox(id(31)),
        Plan = #{plan => 1, moves => [#{id => id(31), epoch => Epoch, from => A, to => node()}]},
        ?assertMatch({ok, #{moved := 0}}, quorate:execute_plan(Plan, #{timeout => 60000})),
        ?assertNot(is_stopping(Run)),
        ok = erpc:call(A, logger, set_primary_config, [level, warning]),
        Filter = {fun(Event, Pid) -> Pid ! Event, stop end, self()},
        ok = erpc:call(A, logger, add_primary_filter, [?MODULE, Filter]),
        {ok, _} = move(31, node()),
        ?assertMatch({_, #{run := 2, attempt := 1}}, next(31)),
        receive #{msg := {"quorate: server ~ts stops, and has cut" ++ _, [_, [31], _]}} -> ok end,
        ok = erpc:call(A, logger, remove_primary_filter, [?MODULE]),
        ct_outbox:act(32, [], [{job, j, {erlang, exit, [no_good]}, [{max_attempts, 1}]}]),
        await(items, 32, [{j, {exit, no_good}}])
    end),
    {ok, _} = application:ensure_all_started(inets),
    Get = fun(Path) ->
        Url = lists:flatten(string:replace(?config(metrics, Config), "/metrics", Path)),
        {ok, {_, _, Page}} = httpc:request(Url),
        Page
    end,
    Jobs = fun() ->
        re:run(Get("/metrics"), "quorate_server_(cut|failed)_jobs_total{module=\"ct_outbox\"} (.*)",
               [global, {capture, all_but_first, list}])
    end,
    ?awaitMatch({match, [["cut", "1"], ["failed", "1"]]}, Jobs()),
    ?awaitMatch({match, _}, re:run(Get("/api/servers"), "\"errors\":\\[[0,]*[1-9]")).

the_time_is_over(Config) -> with_a(Config, 6000, fun(A) ->
    saved = step(run_on(A, 41), a, saved),
    ?assertEqual(ok, result(stop(A))),
    {Again, #{run := 2}} = next(41),
    ?assertEqual({node(), saved}, {node(Again), step(Again, a, repeated)})
end).

%% Helpers

%% The first release that the log gets is the current one.
worker(Name, Vsn, Members, Context) ->
    Node = quorate_ct:node(Context, Name),
    ok = on(Node, fun() ->
        ok = application:set_env(quorate, stop_timeout, ?STOP_MS, [{persistent, true}]),
        test_release:install(#{shop => #{vsn => Vsn, modules => [ct_outbox]}})
    end),
    Worker = quorate_ct:attach(Node, Members, #{}),
    true = quorate_ct:await(offered, fun() ->
        [Of || #{apps := Apps} <- [on(Worker, fun quorate_deployment:list/0)],
               #{offered := Offered} <- Apps, #{vsn := Of} <- Offered, Of =:= list_to_binary(Vsn)]
            =/= []
    end),
    Worker.

%% Has worker a run with this `stop_timeout'.
with_a(Config, StopMs, Fun) ->
    [#{node := A} = Worker, B] = ?config(workers, Config),
    on(Worker, fun() ->
        _ = StopMs =:= ?STOP_MS orelse application:stop(quorate),
        ok = application:set_env(quorate, stop_timeout, StopMs),
        {ok, _} = application:ensure_all_started(quorate)
    end),
    on(B, fun() ->
        true = quorate_ct:await(ready, fun() ->
            Rows = quorate:workers(),
            is_list(Rows) andalso length([up || #{up := true, serves := all} <- Rows]) =:= 2
        end),
        ct_outbox:set(options, #{}),
        try Fun(A) after [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()] end
    end).

key(Name) when is_atom(Name) -> atom_to_binary(Name);
key(Key) -> Key.

place(Node, Key) ->
    act(key(Key), [placed], []),
    {ok, _} = move(Key, Node).

move(Key, To) ->
    quorate_ct:retry(moved, [busy, worker_not_ready, not_moved],
                     fun() -> quorate:move_sandbox(id(key(Key)), To, #{timeout => 60000}) end).

%% The job has the name of its key.
run_on(Node, Key) ->
    place(Node, Key),
    act(Key, [], [job(Key, [])]),
    {Run, _} = next(Key),
    Node = node(Run),
    Run.

finish(Run) -> ct_job:finish(Run, fun() -> done end).

stop(Node) -> in_background(fun() -> erpc:call(Node, application, stop, [quorate]) end).

is_stopping(Run) -> do(Run, fun quorate_server:is_stopping/0).

await_stopping(Run) -> true = quorate_ct:await(stopping, fun() -> is_stopping(Run) end).

await_moved(Key) ->
    true = quorate_ct:await({moved, Key}, fun() ->
        case quorate:sandbox(id(key(Key))) of
            {ok, #{worker := Worker, status := running}} -> Worker =:= node();
            _ -> false
        end
    end).
