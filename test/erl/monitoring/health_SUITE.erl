%% SPDX-License-Identifier: Apache-2.0
%% What members find wrong, and say about it: to callers, to people at a terminal, and to
%% the service manager that watches them.
-module(health_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% An answer that names who is missing; measured: 10 ms.
-define(ANSWER_MS, 1000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [all_is_well, missing_members_are_named, without_a_majority, a_member_tells_of_its_disk,
     versions_and_clocks, sandboxes_and_workers, certificates_end, states_out_of_reach,
     the_service_manager_hears_the_loop, no_signs_of_a_member_below_a_virtual_machine].

init_per_suite(Config) ->
    [{context, quorate_ct:start(health)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% Voters that all see one another, and a node that asks.
cluster(Names, Config) ->
    cluster(Names, [], Config).

cluster(Names, Args, Config) ->
    Context = ?config(context, Config),
    Members = quorate_ct:members(Context, Names, Args),
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    {Client, Members}.

findings(Client, M) ->
    #{findings := Findings} =
        quorate_ct:ask(Client, M, {health_checker, perform_health_check}, []),
    Findings.

%% {Name, About} of all that a member finds.
found(Client, M) ->
    lists:sort([{Name, About} || #{name := Name, about := About} <- findings(Client, M)]).

await_found(Client, M, Found) ->
    quorate_ct:await({found, Found}, fun() -> Found -- found(Client, M) =:= [] end).

%% All of them, and no more.
await_just(Client, M, Found) ->
    Sorted = lists:sort(Found),
    try quorate_ct:await({just, Sorted}, fun() -> found(Client, M) =:= Sorted end)
    catch throw:{failed, Reason} -> ct:fail({Reason, findings(Client, M)})
    end.

command(Config, #{node := Node, port := Port}, Args) ->
    #{work := Work} = Context = ?config(context, Config),
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    quorate_ct:run(Context, quorate, ["health", "-t", Target, "--cookie-file",
                                      filename:join(Work, "cookie") | Args], #{}).

all_is_well(Config) ->
    {Client, [#{node := Node} = M | _] = Members} = cluster(["a1", "a2", "a3"], Config),
    [await_just(Client, Each, []) || Each <- Members],
    Well = #{verdict => ok, member => Node, findings => [], more => 0, notes => []},
    [?awaitMatch(Well, quorate_ct:ask(Client, M, {health_checker, Function}, []))
     || Function <- [perform_health_check, node_health_check]],
    ?awaitMatch(Well, quorate_ct:call(Client, erpc, call,
                                      [Node, health_checker, perform_health_check, []])),
    ?awaitMatch(Well, quorate_ct:call(Client, gen_server, call,
                                      [{quorate, Node},
                                       {health_checker, perform_health_check, []}])),
    {_, Text, _} = ?awaitMatch({0, _, <<>>}, command(Config, M, [])),
    ?assertEqual(iolist_to_binary(["ok, as ", atom_to_list(Node), " sees it\n"]), Text),
    Worker = quorate_ct:worker(?config(context, Config), "aworker", Members, #{}),
    [?awaitMatch(#{verdict := ok}, quorate_ct:call(Worker, quorate, Function, []))
     || Function <- [perform_health_check, node_health_check]].

%% One has ended, one stands still.
missing_members_are_named(Config) ->
    Context = ?config(context, Config),
    {Client, [M, #{node := Dead} = M2, #{node := Silent} = M3 | _]} =
        cluster(["b1", "b2", "b3", "b4", "b5"], Config),
    await_just(Client, M, []),
    ok = quorate_ct:kill_member(Context, M2),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "b3"), "STOP"),
    BeginMs = erlang:monotonic_time(millisecond),
    await_just(Client, M, [{member_down, Dead}, {member_silent, Silent},
                           {no_failure_tolerance, undefined}]),
    ct:pal("both are named after ~b ms", [erlang:monotonic_time(millisecond) - BeginMs]),
    {Ms, {_, Text, _}} =
        ?awaitMatch({_, {1, _, <<>>}}, quorate_ct:take_time(fun() -> command(Config, M, []) end)),
    ct:pal("~b ms~n~ts", [Ms, Text]),
    ?assertWithin(?ANSWER_MS, Ms),
    [?assertMatch({match, _}, re:run(Text, ["^", Line], [multiline]))
     || Line <- ["warning member_down " ++ atom_to_list(Dead),
                 "warning member_silent " ++ atom_to_list(Silent)]],
    AsJson = fun() ->
        {Status, Json, <<>>} = command(Config, M, ["-o", "json"]),
        {Status, ct_json:decode(Json)}
    end,
    {_, #{<<"findings">> := Findings}} =
        ?awaitMatch({1, #{<<"schema">> := <<"quorate.health/1">>, <<"verdict">> := <<"warning">>,
                          <<"findings">> := [_, _, _]}}, AsJson()),
    [?assert(byte_size(maps:get(Key, F)) > 0)
     || F <- Findings, Key <- [<<"meaning">>, <<"action">>, <<"advice">>]],
    %% Since when is kept from look to look.
    [#{since := Since} | _] = findings(Client, M),
    quorate_ct:await(older, fun() -> maps:get(since, hd(findings(Client, M))) > Since + 1000 end),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "b3"), "CONT"),
    _ = quorate_ct:start_member(Context, M2),
    await_just(Client, M, []),
    ?assertMatch(#{node := Silent}, M3).

without_a_majority(Config) ->
    Context = ?config(context, Config),
    {Client, [#{node := Node} = M | Others]} = cluster(["c1", "c2", "c3"], Config),
    [ok = quorate_ct:kill_member(Context, Other) || Other <- Others],
    await_just(Client, M, [{no_quorum, Node} | [{member_down, N} || #{node := N} <- Others]]),
    {Ms, {2, <<"critical", _/binary>>, <<>>}} =
        quorate_ct:take_time(fun() -> command(Config, M, []) end),
    ?assertWithin(?ANSWER_MS, Ms),
    ?assertMatch(#{verdict := critical, findings := [#{name := no_quorum, about := Node}]},
                 quorate_ct:ask(Client, M, {health_checker, node_health_check}, [])).

%% Only it knows, and any other one answers for it.
a_member_tells_of_its_disk(Config) ->
    {Client, [M | _] = Members} = cluster(["d1", "d2", "d3"], Config),
    Worker = quorate_ct:worker(?config(context, Config), "dworker", Members, #{}),
    #{node := Node} = Full = quorate_ct:await_leader(Client, Members),
    [Other | _] = Members -- [Full],
    ct_full_disk:limit_log(Full, Worker),
    await_found(Client, Other, [{log_full, Node}]),
    ?awaitMatch(#{verdict := critical, findings := [#{name := log_full} | _]},
                quorate_ct:ask(Client, Full, {health_checker, node_health_check}, [])),
    ?awaitMatch(#{verdict := ok},
                quorate_ct:ask(Client, Other, {health_checker, node_health_check}, [])),
    ct_full_disk:limit_files(Full, "unlimited"),
    await_just(Client, M, []).

versions_and_clocks(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["e1", "e2", "e3"], quorate_ct:free_ports(3)),
    [M1, #{node := Node, dir := Dir} = M2, M3] = [quorate_ct:member(Context, Name, Voters, [])
                                      || {Name, _} <- Voters],
    ok = filelib:ensure_dir(filename:join(Dir, "x")),
    ok = file:write_file(filename:join(Dir, "hold_version"), ""),
    _ = [quorate_ct:start_member(Context, M) || M <- [M1, M3]],
    _ = quorate_ct:start_member(ct_clock:ahead(Context, 100), M2),
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, [M1, M2, M3]),
    await_just(Client, M1, [{clock_differs, Node}, {version_held, Node}]),
    ?awaitMatch([#{detail := <<"100 s ahead">>}, _], findings(Client, M1)),
    ?awaitMatch(#{findings := [#{name := version_held, about := Node}]},
                quorate_ct:ask(Client, M2, {health_checker, node_health_check}, [])).

sandboxes_and_workers(Config) ->
    Context = ?config(context, Config),
    %% With default leases, a stopped worker is silent for only half a second before it is killed.
    {Client, [M | _] = Members} =
        cluster(["f1", "f2", "f3"], ["--lease-profile", "patient"], Config),
    Worker = quorate_ct:worker(Context, "fworker", Members, #{}),
    {ok, _} = quorate_ct:call(Worker, quorate, create_sandbox, [runs, ct_counter:spec()]),
    {error, {start_failed, _}} =
        quorate_ct:call(Worker, quorate, create_sandbox,
                        [fails, ct_counter:spec(#{fail => for_good})]),
    Failed = {sandboxes_failed, undefined},
    await_just(Client, M, [Failed]),
    ok = quorate_ct:ask(Client, M, {partition_detector, set_expected_nodes}, [['w@nowhere']]),
    await_just(Client, M, [Failed, {node_missing, 'w@nowhere'}]),
    #{node := Node, os_pid := OsPid} = Worker,
    ok = quorate_ct:signal(OsPid, "STOP"),
    await_found(Client, M, [{worker_silent, Node}]),
    ok = quorate_ct:kill_node(Context, Worker),
    %% There is no other worker.
    await_just(Client, M, [Failed, {node_missing, 'w@nowhere'}, {sandboxes_unplaced, undefined}]).

certificates_end(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Pki = ct_tls:authority(Context, "pki"),
    Client = quorate_ct:node(Context, "client"),
    _ = Client,
    [begin
         [Port] = quorate_ct:free_ports(1),
         Node = Name ++ "@127.0.0.1",
         {0, _, _} = quorate_ct:run(Context, quorate,
                                    ["pki", "issue", "--dir", Pki, "--role", "member",
                                     "--days", Days, Node], #{}),
         Files = lists:append([["--tls-" ++ Option, filename:join([Pki, Node, File])]
                               || {Option, File} <- [{"cert-file", "cert.pem"},
                                                     {"key-file", "key.pem"},
                                                     {"ca-file", "ca.pem"}]]),
         M = quorate_ct:member(Context, Name, [{Name, Port}], Files),
         _ = quorate_ct:start_member(Context, M),
         quorate_ct:await({Days, Found}, fun() ->
             {Status, Json, _} = command(Config, M, ["-o", "json" | Files]),
             Status =:= Code andalso
                 [Found] =:= [N || #{<<"name">> := N}
                                       <- maps:get(<<"findings">>, ct_json:decode(Json))]
         end)
     end || {Name, Days, Code, Found} <- [{"soon", "2", 2, <<"certificate_ends_soon">>},
                                          {"later", "20", 1, <<"certificate_ends">>}]],
    ?assert(filelib:is_dir(Work)).

%% Two of the three that have the state of a sandbox are gone, of five.
states_out_of_reach(Config) ->
    Context = ?config(context, Config),
    {Client, Members} = cluster(["g1", "g2", "g3", "g4", "g5"], Config),
    Worker = quorate_ct:worker(Context, "gworker", Members, #{}),
    {ok, _} = quorate_ct:call(Worker, quorate, create_sandbox,
                              [one, ct_counter:spec(), #{rf => 3}]),
    {ok, Replicas} = quorate_ct:ask(Client, hd(Members), {state_replicator, replicas}, [<<"one">>]),
    3 = length(Replicas),
    {With, [Other | _]} = lists:partition(fun(#{node := N}) -> lists:member(N, Replicas) end,
                                          Members),
    [Lost1, Lost2, _] = With,
    ok = quorate_ct:kill_member(Context, Lost1),
    await_found(Client, Other, [{member_down, maps:get(node, Lost1)}]),
    ?assertNot(lists:member({replicas_missing, undefined}, found(Client, Other))),
    ok = quorate_ct:kill_member(Context, Lost2),
    await_found(Client, Other, [{replicas_missing, undefined}]),
    _ = quorate_ct:start_member(Context, Lost2),
    quorate_ct:await(back, fun() ->
        not lists:member({replicas_missing, undefined}, found(Client, Other))
    end).

%% The service manager

%% A socket of its own, by a path or by a name that is in no file system.
manager(Address) ->
    {ok, Socket} = gen_udp:open(0, [{ifaddr, {local, Address}}, binary, {active, true}]),
    Socket.

watched(Context, Name, Where, UsecWatch) ->
    #{env := Env} = Context,
    [M] = [quorate_ct:member(Context, Name, [{Name, hd(quorate_ct:free_ports(1))}], [])],
    quorate_ct:start_member(Context#{env := [{"NOTIFY_SOCKET", Where},
                                             {"WATCHDOG_USEC", UsecWatch} | Env]}, M).

next(Socket, Ms) ->
    receive {udp, Socket, _, _, Text} -> Text after Ms -> nothing end.

the_service_manager_hears_the_loop(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Path = filename:join(Work, "manager"),
    Name = "quorate-health-" ++ os:getpid(),
    [begin
         Socket = manager(Address),
         M = watched(Context, Member, Where, "400000"),
         ?assertEqual(<<"READY=1">>, next(Socket, 10000)),
         [?assertEqual(<<"WATCHDOG=1">>, next(Socket, 5000)) || _ <- lists:seq(1, 5)],
         OsPid = quorate_ct:os_pid(Context, Member),
         ok = quorate_ct:signal(OsPid, "STOP"),
         _ = drain(Socket, 300),
         ?assertEqual(nothing, next(Socket, 1000)),
         ok = quorate_ct:signal(OsPid, "CONT"),
         ?assertEqual(<<"WATCHDOG=1">>, next(Socket, 5000)),
         Waits andalso waits_for_its_disk(Context, M, Socket),
         0 = quorate_ct:stop_member(Context, M, "TERM"),
         ?awaitMatch(<<"STOPPING=1">>, next(Socket, 0)),
         ok = gen_udp:close(Socket)
     end || {Member, Address, Where, Waits} <- [{"h1", Path, Path, true},
                                                {"h2", [0 | Name], "@" ++ Name, false}]].

drain(Socket, Ms) ->
    case next(Socket, Ms) of
        nothing -> [];
        Text -> [Text | drain(Socket, Ms)]
    end.

%% The thread of the log finds no capacity and tries again; the loop goes round.
waits_for_its_disk(Context, M, Socket) ->
    Client = quorate_ct:node(Context, "client"),
    Worker = quorate_ct:worker(Context, "hworker", [M], #{}),
    _ = quorate_ct:await_worker(Client, M, Worker),
    ct_full_disk:limit_log(M, Worker),
    await_found(Client, M, [{log_full, maps:get(node, M)}]),
    _ = flush(Socket),
    [?assertEqual(<<"WATCHDOG=1">>, next(Socket, 5000)) || _ <- lists:seq(1, 10)],
    ?assert(lists:member({log_full, maps:get(node, M)}, found(Client, M))),
    ct_full_disk:limit_files(M, "unlimited"),
    ok = quorate_ct:kill_node(Context, Worker).

flush(Socket) ->
    case next(Socket, 0) of
        nothing -> ok;
        _ -> flush(Socket)
    end.

%% Its variables are those of the virtual machine, and mean that one.
no_signs_of_a_member_below_a_virtual_machine(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Path = filename:join(Work, "other"),
    Socket = manager(Path),
    Options = #{env => [{"NOTIFY_SOCKET", Path}, {"WATCHDOG_USEC", "200000"}]},
    Node = quorate_ct:node(Context, "own", Options),
    {ok, _} = quorate_ct:call(Node, application, ensure_all_started, [quorate]),
    quorate_ct:await(quorum, fun() -> quorate_ct:call(Node, quorate, has_quorum, []) =:= true end),
    ?assertEqual(nothing, next(Socket, 500)),
    ok = gen_udp:close(Socket).
