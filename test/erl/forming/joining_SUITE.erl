%% SPDX-License-Identifier: Apache-2.0
%% New nodes join a cluster: which cluster is the target of a merge, what the target remembers,
%% and how long an empty node waits for peers.
-module(joining_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-import(ct_nodes, [connect/1, await_one/1, own_member/1, id/1, create/2, kept/2, look/1]).
-import(quorate_ct, [call/4]).
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 60000).
-define(WARM_UP, 21). % more nodes than a cluster remembers
%% Virtual machines that play the new nodes, each under one new name after another.
-define(PLAYERS, 3).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [an_empty_node_joins_the_data_and_leaves_no_record, the_older_wins_unless_it_never_saved,
     an_older_runner_is_not_the_target, a_node_leaves_an_empty_cluster_without_its_voter,
     a_failing_merge_is_critical_and_a_big_one_completes, an_empty_node_waits_for_peers,
     a_boot_ends_after_a_merge | [many_nodes_join || os:getenv("JOINS") =/= false]].

init_per_suite(Config) ->
    [{context, quorate_ct:start(joining)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% The empty cluster is the older one, and once had a sandbox whose epoch a database may know.
an_empty_node_joins_the_data_and_leaves_no_record(Config) ->
    [Visitor, Server] = Nodes = ct_nodes:by_age([start(Config, Name) || Name <- ["ea", "eb"]]),
    Box = create(Server, box),
    #{cluster := Cluster, epoch := Epoch} = look(Server),
    #{cluster := Ours} = look(Visitor),
    ok = merger(Visitor, admit, [{<<"00000000000000aa">>, 1, Ours}, Epoch + 1000000, 0, []]),
    {Gone, Earlier} = create(Visitor, gone),
    ok = call(Visitor, quorate, stop_sandbox, [Gone]),
    true = await(empty, fun() -> call(Visitor, quorate, sandboxes, []) =:= [] end),
    Owner = ct_nodes:owner(Server, id(box)),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ok = ct_nodes:await_member(Visitor, [Server]),
    ?assertMatch(#{cluster := Cluster, wards := [], attempts := [], leads := true}, look(Server)),
    ?assertEqual(Owner, ct_nodes:owner(Visitor, id(box))),
    ?assert(element(2, create(Server, gone)) > Earlier),
    ok = quorate_ct:kill_node(?config(context, Config), Visitor),
    kept(Server, Box).

the_older_wins_unless_it_never_saved(Config) ->
    [Old, Young] = Nodes = ct_nodes:by_age([start(Config, Name) || Name <- ["oa", "ob"]]),
    #{cluster := Cluster} = look(Old),
    Counts = [{both, 1, 2}, {old_only, 3, 0}, {young_only, 0, 4}, {neither, 0, 0}],
    [count_to(Node, Id, N) || {Id, A, B} <- Counts, {Node, N} <- [{Old, A}, {Young, B}]],
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ok = ct_nodes:await_member(Young, [Old]),
    ?assertMatch(#{cluster := Cluster}, look(Young)),
    Wanted = [{1, [2]}, {3, []}, {4, []}, {0, []}],
    true = await(Wanted, fun() ->
        [catch state_and_copies(Old, Id) || {Id, _, _} <- Counts] =:= Wanted
    end).

an_older_runner_is_not_the_target(Config) ->
    Runner = ct_nodes:start(?config(context, Config), "ra", [{vote, false}]),
    Server = start(Config, "rb"),
    Boxes = [create(Node, Name) || #{name := Name} = Node <- [Runner, Server]],
    #{cluster := Cluster} = look(Server),
    ok = connect([Runner, Server]),
    _ = await_one([Runner, Server]),
    ?assertMatch(#{cluster := Cluster}, look(Server)),
    [kept(Server, Box) || Box <- Boxes].

a_node_leaves_an_empty_cluster_without_its_voter(Config) ->
    [Voter, Left] = ct_nodes:by_age([start(Config, Name) || Name <- ["la", "lb"]]),
    ok = connect([Voter, Left]),
    _ = await_one([Voter, Left]),
    #{cluster := Cluster} = look(Voter),
    true = await(joined, fun() ->
        maps:with([cluster, quorum, has_data], look(Left))
            =:= #{cluster => Cluster, quorum => true, has_data => false}
    end),
    ok = quorate_ct:kill_node(?config(context, Config), Voter),
    Server = start(Config, "lc"),
    Box = create(Server, box),
    ok = connect([Left, Server]),
    _ = await_one([Left, Server]),
    kept(Left, Box).

%% 3 MiB of specifications.
a_failing_merge_is_critical_and_a_big_one_completes(Config) ->
    [Target, Source] = Nodes = ct_nodes:in_order([start(Config, Name) || Name <- ["fa", "fb"]]),
    Spec = ct_counter:spec(#{padding => rand:bytes(60000)}),
    [{ok, _} = call(Source, quorate, create_sandbox, [id(N), Spec]) || N <- lists:seq(1, 50)],
    ok = quorate_ct:on(Source, fun() ->
        ct_merge_steps:intercept(fun(Function, _, Call) ->
            case Function =:= bring andalso not persistent_term:get(is_mended, false) of
                true -> {error, no_space};
                false -> Call()
            end
        end)
    end),
    ok = connect(Nodes),
    [true = await(critical, fun() -> findings(Node) =:= [critical] end) || Node <- Nodes],
    ok = call(Source, persistent_term, put, [is_mended, true]),
    %% Without the pause that the failures have built up.
    true = call(Source, erlang, exit, [call(Source, erlang, whereis, [quorate_neighbours]), kill]),
    _ = ct_nodes:await_one(Nodes, ?WAIT_MS),
    ?assertEqual(51, length(call(Target, quorate, sandboxes, []))),
    [true = await(mended, fun() -> findings(Node) =:= [] end) || Node <- Nodes].

an_empty_node_waits_for_peers(Config) ->
    %% With a discovery library and without peers, a call waits for the bootstrap.
    First = ct_nodes:boot(?config(context, Config), "wa"),
    ok = call(First, application, load, [{application, dns_cluster, []}]),
    ?assertMatch({undecided, {ok, _}}, quorate_ct:on(First, fun() ->
        {ok, _} = application:ensure_all_started(quorate),
        {quorate_node_table:cluster(),
         quorate:create_sandbox(id(box), ct_counter:spec(), #{timeout => 30000})}
    end)),
    Owner = ct_nodes:owner(First, id(box)),
    %% With a peer, the first call already finds the sandbox.
    Second = ct_nodes:start(?config(context, Config), "wb", [{bootstrap_wait, ?WAIT_MS}]),
    ?assertEqual([], call(Second, rpc, call, [member(Second), quorate, workers, []])),
    #{node := Peer} = First,
    ?assertMatch({ok, #{pid := Owner}}, quorate_ct:on(Second, fun() ->
        {ok, _} = timer:apply_after(200, net_kernel, connect_node, [Peer]),
        quorate:ensure_sandbox(id(box), ct_counter:spec(), #{timeout => 30000})
    end)),
    ?assertEqual([], call(First, quorate, copies, [id(box)])),
    %% A node with a disk doesn't wait.
    ok = call(First, application, stop, [quorate]),
    ok = call(First, application, start, [quorate]),
    ?assert(is_integer(call(First, quorate_node_table, cluster, []))).

%% The node gives its lease back, as in a merge, after its last application has started and before
%% the agent has heard of that. A node that counts as booting is never ready.
a_boot_ends_after_a_merge(Config) ->
    Node = ct_nodes:boot(?config(context, Config), "ba"),
    ok = quorate_ct:on(Node, fun() ->
        ok = application:load({application, shop, [{applications, [quorate]}]}),
        {ok, _} = application:ensure_all_started(quorate),
        Watchers = [Pid || Pid <- processes(),
                           {quorate_boot, watch, _} <- [proc_lib:initial_call(Pid)]],
        [true = erlang:suspend_process(Pid) || Pid <- Watchers],
        ok = application:start(shop),
        gen_server:call(quorate_agent, hand_back, ?WAIT_MS)
    end),
    true = await(booted, fun() -> not call(Node, quorate_node_table, is_booting, []) end),
    true = await(serves_all, fun() ->
        [all] =:= [Serves || #{up := true, serves := Serves} <- call(Node, quorate, workers, [])]
    end).

many_nodes_join() ->
    [{timetrap, {minutes, 9}}].

%% Each new node has a new name and an empty disk, becomes a worker and a member, and stops.
%% It costs 0.4 CPU seconds for each node, so it runs only with JOINS=300 in the environment.
many_nodes_join(Config) ->
    Joins = list_to_integer(os:getenv("JOINS")),
    Settings = [{settings, #{replace_after_ms => 1000, snapshot_log_size => "1MiB"}}],
    [First | _] = Voters = [ct_nodes:start(?config(context, Config), Name, Settings)
                            || Name <- ["ta", "tb", "tc"]],
    ok = connect(Voters),
    true = await(voters, fun() -> maps:get(voters, look(First)) =:= 3 end),
    _ = await_one(Voters),
    Box = create(First, box),
    %% A snapshot has the outcomes of a member's last 8,192 calls, which footprint/2 would add to.
    ok = quorate_ct:on(First, fun() ->
        Fills = [erpc:send_request(node(), fun fill_log/0) || _ <- lists:seq(1, 82)],
        lists:foreach(fun erpc:receive_response/1, Fills)
    end),
    Players = [ct_nodes:boot(?config(context, Config), lists:concat([player, N]),
                             #{name => false})
               || N <- lists:seq(1, ?PLAYERS)],
    Play = fun(From, To) ->
        ok = visit_all(Players, From, To, First, Settings),
        true = await(dropped, fun() -> maps:get(members, look(First)) =:= 3 end),
        footprint(Config, First)
    end,
    {Memory, Snapshot} = Early = Play(1, ?WARM_UP),
    {Memory1, Snapshot1} = Late = Play(?WARM_UP + 1, Joins),
    ct:pal("{KiB of memory, bytes of the snapshot} after ~b joins: ~w, after ~b: ~w",
           [?WARM_UP, Early, Joins, Late]),
    ?assert(Snapshot1 < Snapshot + 2048),
    ?assert(Memory1 < Memory + 2048),
    ?assertMatch(#{wards := [], attempts := []}, look(First)),
    kept(First, Box).

%% Internals

visit_all(Players, From, To, #{node := Peer}, Settings) ->
    Runs = [spawn_monitor(fun() ->
                [ok = call_long(Player, ?MODULE, visit, [N, Peer, Settings])
                 || N <- lists:seq(From + I - 1, To, ?PLAYERS)]
            end) || {I, Player} <- lists:enumerate(Players)],
    [receive {'DOWN', Ref, process, _, Why} -> ?assertEqual(normal, Why) end || {_, Ref} <- Runs],
    ok.

call_long(Node, M, F, A) -> quorate_ct:call(Node, M, F, A, 2 * ?WAIT_MS).

%% On a player.
visit(N, Peer, Settings) ->
    _ = net_kernel:stop(),
    Name = list_to_atom(lists:concat([new, N, "@127.0.0.1"])),
    %% A start right after the stop may fail.
    true = await(named, fun() -> element(1, net_kernel:start([Name, longnames])) =:= ok end),
    ok = application:set_env([{quorate, Settings}]),
    {ok, _} = application:ensure_all_started(quorate),
    true = net_kernel:connect_node(Peer),
    Member = own_member(node()),
    true = await({joined, N}, fun() ->
        case {quorate:sandbox(id(box)), quorate:workers(), quorate:members()} of
            {{ok, _}, [_ | _] = Workers, [_ | _] = Members} ->
                [ok || #{name := Up, up := true} <- Workers, Up =:= Name] =/= [] andalso
                    [ok || #{name := In, standing := learner} <- Members, In =:= Member] =/= [];
            _ ->
                false
        end
    end),
    ok = application:stop(quorate),
    file:del_dir_r(quorate_data_dir:default(node())).

%% Anonymous memory of the node's member, and the size of its next snapshot.
footprint(Config, #{name := Name} = Node) ->
    #{work := Work} = ?config(context, Config),
    Files = fun(Pattern) ->
        filelib:wildcard(filename:join([Work, Name ++ "-home", ".local/share/quorate/*", Pattern]))
    end,
    Before = Files("*.snap"),
    Size = await(snapshot, fun() ->
        ok = quorate_ct:on(Node, fun fill_log/0),
        case Files("*.snap") -- Before of
            [] -> false;
            New -> {true, filelib:file_size(lists:last(New))}
        end
    end),
    {ok, Lock} = file:read_file(hd(Files("lock"))),
    {ok, Status} = file:read_file(["/proc/", binary_to_list(string:trim(Lock)), "/status"]),
    {match, [KiB]} = re:run(Status, "RssAnon:\\s*(\\d+)", [{capture, [1], binary}]),
    {binary_to_integer(KiB), Size}.

%% With entries that leave the size of the snapshot as it is.
fill_log() ->
    Labels = maps:from_list([{integer_to_binary(N), binary:copy(<<"x">>, 60)}
                             || N <- lists:seq(10, 25)]),
    lists:foreach(fun(_) -> ok = quorate:label_worker(node(), Labels) end, lists:seq(1, 100)).

count_to(Node, Id, Count) ->
    {ok, #{pid := Pid}} = call(Node, quorate, create_sandbox, [id(Id), ct_counter:spec()]),
    [{ok, _} = call(Node, ct_counter, add, [Pid]) || _ <- lists:seq(1, Count)].

state_and_copies(Node, Id) ->
    {ok, Count} = call(Node, quorate, call, [id(Id), get]),
    {Count, [State || #{copy := Copy} <- call(Node, quorate, copies, [id(Id)]),
                      {ok, State, _} <- [call(Node, quorate, copy, [id(Id), Copy])]]}.

%% The severities of the findings about other clusters.
findings(Node) ->
    case call(Node, rpc, call, [member(Node), health_checker, node_health_check, []]) of
        #{findings := Findings} ->
            [Level || #{name := clusters_apart, severity := Level} <- Findings];
        Error ->
            Error
    end.

merger(Node, Function, Arguments) ->
    call(Node, rpc, call, [member(Node), cluster_merger, Function, Arguments]).

member(#{node := Node}) -> own_member(Node).

await(What, Check) -> quorate_ct:await(What, Check, ?WAIT_MS).

start(Config, Name) -> ct_nodes:start(?config(context, Config), Name).
