%% SPDX-License-Identifier: Apache-2.0
%% Established nodes stay with their cluster, and find it again, when members come back with empty
%% disks or are replaced.
-module(rejoining_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-import(ct_nodes, [connect/1, await_one/1, own_member/1, id/1, create/2, kept/2, look/1]).
-import(quorate_ct, [call/4]).
-compile([export_all, nowarn_export_all]).

-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [a_worker_ignores_a_member_of_another_cluster, a_node_outlives_the_disk_of_its_member,
     a_name_passes_on_while_a_member_is_down, all_known_members_were_replaced,
     a_recovery_rebinds_a_running_worker, a_stop_between_two_members_releases_the_lease].

init_per_suite(Config) ->
    [{context, quorate_ct:start(binding)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% The worker knows two members. Its own cluster is down, and the other member has a majority.
a_worker_ignores_a_member_of_another_cluster(Config) ->
    [Ours, Foreign] = [start(Config, Name, [{cluster, Name}]) || Name <- ["ia", "ib"]],
    Worker = start(Config, "ic", [{member, {existing, [member(Ours)]}}]),
    Box = create(Worker, box),
    #{cluster := Cluster} = look(Foreign),
    Order = #{id => <<"foreign">>, epoch => 1 bsl 62, state => none, options => #{},
              spec => term_to_binary(ct_counter:spec()),
              cluster => binary_to_integer(Cluster, 16)},
    ?assertEqual([], quorate_ct:on(Worker, fun() ->
        quorate_agent ! {quorate, 1, start, Order},
        _ = quorate_agent:run(),
        [Row || #{id := <<"foreign">>} = Row <- quorate_node_table:list()]
    end)),
    ok = call(Worker, quorate_agent, know, [[member(Foreign)]]),
    Run = call(Worker, quorate_agent, run, []),
    ok = quorate_ct:kill_node(?config(context, Config), Ours),
    true = await(down, fun() ->
        not lists:member(member(Ours), call(Worker, erlang, nodes, [connected]))
    end),
    %% The agent has asked the other member by the time that its lease has expired.
    true = await(expired, fun() ->
        ?assertMatch({error, Reason} when Reason =:= no_member; Reason =:= timeout,
                     call(Worker, quorate, ensure_sandbox, [id(box), ct_counter:spec()])),
        ?assertMatch([_], call(Foreign, quorate, workers, [])),
        call(Worker, quorate_agent, run, []) =/= Run
    end),
    %% A bare call names no cluster.
    ?assertEqual([], call(Worker, rpc, call, [member(Foreign), quorate, sandboxes, []])),
    _ = start(Config, "ia", [{cluster, "ia"}]),
    kept(Worker, Box).

%% The member restarts on an empty disk, and so bootstraps a cluster beside the running node.
a_node_outlives_the_disk_of_its_member(Config) ->
    [First, Second] = Nodes = ct_nodes:in_order([start(Config, Name, []) || Name <- ["da", "db"]]),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ok = ct_nodes:await_member(Second, [First]),
    Box = create(First, box),
    #{cluster := Cluster} = look(First),
    ok = call(Second, sys, suspend, [quorate_neighbours]),
    {ok, Lock} = file:read_file(filename:join(data_dir(Second), "lock")),
    ok = file:rename(data_dir(Second), data_dir(Second) ++ "-lost"),
    ok = quorate_ct:signal(element(1, string:to_integer(Lock)), "KILL"),
    true = await(bootstrapped, fun() ->
        case call(Second, quorate_merge, look, [member(Second)]) of
            {ok, #{cluster := Other, quorum := true}} -> Other =/= Cluster;
            _ -> false
        end
    end),
    ok = call(Second, quorate_node_table, put_members, [[member(Second), member(First)]]),
    ?assertMatch({ok, _}, call(Second, quorate, sandbox, [id(box)])),
    ?assertEqual([], call(Second, rpc, call, [member(Second), quorate, workers, []])),
    ok = call(Second, sys, resume, [quorate_neighbours]),
    true = await(joined, fun() -> cluster(Second) =:= Cluster end),
    kept(Second, Box).

%% A voter is down while a standby is replaced by a member of the same name with an empty disk.
a_name_passes_on_while_a_member_is_down(Config) ->
    Settings = [{settings, #{replace_after_ms => 3000, replace_well_ms => 600000}}],
    [First, _, Away] = Voters = voters(Config, ["na", "nb", "nc"], Settings),
    Standby = joined(Config, "nd", Settings, First),
    ok = ct_nodes:await_member(Standby, [Away]),
    true = await(stored, fun() -> knows(Away, Standby) end),
    [ok = kill(Config, Node) || Node <- [Away, Standby]],
    ok = file:rename(home(Config, Standby), home(Config, Standby) ++ "-lost"),
    true = await(dropped, fun() -> not knows(First, Standby) end),
    Successor = joined(Config, "nd", Settings, First),
    Returned = start(Config, maps:get(name, Away), Settings),
    Names = lists:sort([member(Node) || Node <- [Successor | Voters]]),
    true = await(linked, fun() ->
        Rows = call(Returned, rpc, call, [member(Returned), quorate, members, []]),
        lists:sort([Name || #{name := Name, up := true} <- Rows]) =:= Names
    end).

all_known_members_were_replaced(Config) ->
    Settings = [{settings, #{voters => 1, replace_after_ms => 2000}}, {on_stop, leave}],
    Old = start(Config, "ra", Settings),
    Box = create(Old, box),
    Away = joined(Config, "rb", Settings, Old),
    true = await(stored, fun() -> knows(Away, Old) end),
    ok = kill(Config, Away),
    New = joined(Config, "rc", Settings, Old),
    true = await(dropped, fun() -> not knows(New, Away) end),
    ok = call(Old, application, stop, [quorate]),
    ok = quorate_ct:kill_node(?config(context, Config), Old),
    kept(New, Box),
    Returned = ct_nodes:boot(?config(context, Config), "rb"),
    ok = connect([New, Returned]),
    ok = call(Returned, application, set_env, [[{quorate, Settings}]]),
    {ok, _} = quorate_ct:call(Returned, application, ensure_all_started, [quorate], ?WAIT_MS),
    ok = ct_nodes:await_member(Returned, [New]),
    kept(Returned, Box).

a_recovery_rebinds_a_running_worker(Config) ->
    Context = ?config(context, Config),
    [#{dir := Dir} = Survivor | _] = Members = quorate_ct:members(Context, ["va", "vb", "vc"]),
    Worker = quorate_ct:worker(Context, "vw", Members, #{}),
    _ = quorate_ct:await_worker(Worker, Survivor, Worker),
    Before = call(Worker, quorate_node_table, cluster, []),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    Cluster = lists:flatten(io_lib:format("~16.16.0b", [Before])),
    {0, _, _} = quorate_ct:run(Context, quorate, ["recover", "apply", Dir, "--cluster", Cluster]),
    _ = quorate_ct:start_member(Context, Survivor),
    true = await(rebound, fun() -> call(Worker, quorate_node_table, cluster, []) =/= Before end),
    kept(Worker, create(Worker, box)).

%% The agent has asked another member, which doesn't answer. Without the release, the member that
%% holds the lease would kill the node as hung.
a_stop_between_two_members_releases_the_lease(Config) ->
    Server = start(Config, "sa", []),
    #{node := Name} = Worker = start(Config, "sb", [{member, {existing, [member(Server)]}}]),
    _ = await_one([Server, Worker]),
    ok = quorate_ct:on(Worker, fun() ->
        true = register(quorate, self()),
        ok = quorate_agent:member_ready(node()),
        receive {quorate, 1, attach, _} -> application:stop(quorate) end
    end),
    true = await(released, fun() ->
        [up || #{name := N, up := true} <- call(Server, quorate, workers, []), N =:= Name] =:= []
    end),
    ?assertEqual(Name, call(Worker, erlang, node, [])).

%% Internals

voters(Config, Names, Settings) ->
    [First | _] = Nodes = ct_nodes:by_age([start(Config, Name, Settings) || Name <- Names]),
    ok = connect(Nodes),
    true = await(voters, fun() -> maps:get(voters, look(First)) =:= length(Names) end),
    _ = await_one(Nodes),
    Nodes.

joined(Config, Name, Settings, Peer) ->
    Node = start(Config, Name, Settings),
    ok = connect([Peer, Node]),
    true = await(joined, fun() -> cluster(Node) =:= cluster(Peer) end),
    ok = ct_nodes:await_member(Node, [Peer]),
    Node.

%% Whether the identity file of a node names the member of another node.
knows(Node, Other) ->
    case file:read_file(filename:join(data_dir(Node), "identity")) of
        {ok, Text} -> string:find(Text, [" ", atom_to_list(member(Other)), " "]) =/= nomatch;
        {error, enoent} -> false
    end.

%% The member first, so that it can't leave gracefully.
kill(Config, Node) ->
    {ok, Lock} = file:read_file(filename:join(data_dir(Node), "lock")),
    ok = call(Node, sys, suspend, [quorate_member]),
    ok = quorate_ct:signal(element(1, string:to_integer(Lock)), "KILL"),
    quorate_ct:kill_node(?config(context, Config), Node).

cluster(Node) ->
    case call(Node, quorate_merge, look, [member(Node)]) of
        {ok, #{cluster := Cluster}} -> Cluster;
        {error, _} -> make_ref()
    end.

data_dir(#{node := Name} = Node) -> call(Node, quorate_data_dir, default, [Name]).

home(Config, #{name := Name}) ->
    filename:join(maps:get(work, ?config(context, Config)), Name ++ "-home").

member(#{node := Node}) -> own_member(Node).

await(What, Check) -> quorate_ct:await(What, Check, ?WAIT_MS).

start(Config, Name, Settings) -> ct_nodes:start(?config(context, Config), Name, Settings).
