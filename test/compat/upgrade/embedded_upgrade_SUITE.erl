%% SPDX-License-Identifier: Apache-2.0
%% Nodes of an earlier release with default settings, and so with embedded members, are restarted in
%% the present version one after another. From 0.7.0 on they also go back, and up again.
-module(embedded_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(LAST_RELEASE, "0.12.0").
-define(NAMES, ["anna", "bert", "cleo"]).
-define(COUNTERS, [<<"counter ", (integer_to_binary(I))/binary>> || I <- lists:seq(1, 12)]).
-define(LOCK, <<"lock">>).
-define(SLEEPER, <<"sleeper">>).
%% Above the size from which a state is stored outside LMDB.
-define(BIG, binary:copy(<<"0123456789">>, 30000)).
-define(SAVED, #{save => true, timeout => 30000}).
-define(TURN, {timer, 3600000, turn}).
-define(WAIT_MS, 60000).

%% Without volumes, each node starts on an empty disk.
-record(plan, {context :: quorate_ct:context(),
               release :: string(),
               version :: pos_integer(),
               names = ?NAMES :: [string()],
               has_volumes = true :: boolean(),
               settings = [] :: [{atom(), term()}]}).

suite() ->
    [{timetrap, {seconds, 400}}].

all() ->
    round_trips() ++ [{group, Group} || {Group, _, _} <- groups()]
        ++ [a_hold_outlasts_empty_disks, from_0_3, keep_size_acts_as_stay].

groups() ->
    [{Group, [], round_trips()}
     || Group <- [from_0_11_0, from_0_10_0, from_0_9_0, from_0_8_0, from_0_7_0]].

round_trips() ->
    [with_volumes, without_volumes, two_nodes_with_postgres_failover,
     one_node_with_postgres_failover].

init_per_group(from_0_11_0, Config) -> [{release, "0.11.0"} | Config];
init_per_group(from_0_10_0, Config) -> [{release, "0.10.0"} | Config];
init_per_group(from_0_9_0, Config) -> [{release, "0.9.0"} | Config];
init_per_group(from_0_8_0, Config) -> [{release, "0.8.0"} | Config];
init_per_group(from_0_7_0, Config) -> [{release, "0.7.0"} | Config].

end_per_group(_, _) -> ok.

init_per_testcase(Case, Config) when Case =:= two_nodes_with_postgres_failover;
                                     Case =:= one_node_with_postgres_failover ->
    ct_database:open(Case, Config);
init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

with_volumes(Config) -> up_back_and_up(plan(Config)).

without_volumes(Config) -> up_back_and_up((plan(Config))#plan{has_volumes = false}).

two_nodes_with_postgres_failover(Config) -> up_back_and_up(failover(["anna", "bert"], Config)).

%% Each restart is a takeover from a cluster of the other release.
one_node_with_postgres_failover(Config) -> up_back_and_up(failover(["anna"], Config)).

%% Each new node first forms a cluster of its own, whose version is above the held version.
a_hold_outlasts_empty_disks(Config) ->
    Plan = plan("0.6.0", Config),
    Held = hold(Plan, roll(Plan, new, ["anna"], first_cluster(Plan))),
    Upgraded = roll(Plan#plan{has_volumes = false}, new, ["bert", "cleo"], Held),
    {Nodes, _} = roll(Plan, old, ?NAMES, Upgraded),
    ?assertEqual([6], versions(Nodes)).

from_0_3(Config) ->
    Plan = plan("0.3", Config),
    finish(Plan, roll(Plan, new, ?NAMES, first_cluster(Plan))).

%% Beside a member of 0.8.0 nothing is handed over, although a standby runs.
keep_size_acts_as_stay(Config) ->
    Plan = plan("0.8.0", Config),
    Keeping = Plan#plan{settings = [{on_stop, keep_size}]},
    {[Old | _] = Voters, Count} = roll(Keeping, new, ["anna", "bert"], first_cluster(Plan)),
    Standby = start(Keeping, new, "dora"),
    ok = join(Voters ++ [Standby]),
    ok = ct_fleet:await_members(Old, Voters, [Standby]),
    Left = stop(Plan, "bert", stop(Plan, "anna", Voters ++ [Standby])),
    ?awaitMatch(false, quorate_ct:call(Old, quorate, has_quorum, [])),
    Again = [start(Keeping, new, Name) || Name <- ["anna", "bert"]],
    ok = join(Left ++ Again),
    ok = ct_fleet:await_members(Old, Voters, [Standby]),
    _ = count(Plan, [Old], Count).

plan(Config) -> plan(proplists:get_value(release, Config, ?LAST_RELEASE), Config).

plan(Release, Config) ->
    #plan{context = ?config(context, Config), release = Release, version = version(Release)}.

version("0.3") -> 3;
version("0.6.0") -> 6;
version("0.12.0") -> 8;
version(_) -> 7.

failover(Names, Config) ->
    (plan(Config))#plan{names = Names, has_volumes = false, settings = [{postgres_failover, true}]}.

up_back_and_up(#plan{names = [First | Others] = Names, version = Version} = Plan) ->
    Held = hold(Plan, roll(Plan, new, [First], first_cluster(Plan))),
    ?assertMatch({0, _, _}, ct_fleet:cli(Plan#plan.context, lists:last(element(1, Held)),
                                         ["wait", "--for", "starts"])),
    {Nodes, _} = Back = roll(Plan, old, Names, roll(Plan, new, Others, Held)),
    ?assertEqual([Version], versions(Nodes)),
    {[Node | _], _} = Upgraded = roll(Plan, new, Names, Back),
    ?assertMatch(#{held := false}, ask(Node, release_cluster_version)),
    finish(Plan, Upgraded).

%% A cluster is {Nodes, Count}: its nodes, the latest last, and the value of all counters.
first_cluster(#plan{names = Names, version = Version} = Plan) ->
    [First | _] = Nodes = [start(Plan, old, Name) || Name <- Names],
    ok = join(Nodes),
    ?assertEqual([Version], versions(Nodes)),
    _ = [{ok, _} = quorate_ct:call(First, quorate, create_sandbox, [Id, ct_counter:spec()])
         || Id <- ?COUNTERS],
    ok = put_to_sleep(First),
    lists:foreach(fun(Id) -> ok = create_tree(First, Id) end, trees(Plan)),
    lists:foreach(fun(Id) -> ok = create_room(First, Id) end, rooms(Plan)),
    {Nodes, count(Plan, Nodes, 0)}.

%% Releases with the same cluster version need no hold. A single node can't have one here, because
%% its takeover has begun a new cluster with the newest version.
hold(#plan{version = Version}, {Nodes, _} = Cluster) ->
    Answer = ask(lists:last(Nodes), hold_cluster_version),
    case Version =:= ?NEWEST_VERSION orelse length(Nodes) =:= 1 of
        true -> ?assertEqual({error, already_raised}, Answer);
        false -> ?assertMatch(#{hold_committed := true}, Answer)
    end,
    Cluster.

roll(Plan, Release, Names, Cluster) ->
    lists:foldl(fun(Name, {Nodes, Before}) ->
        Next = stop(Plan, Name, Nodes) ++ [start(Plan, Release, Name)],
        ok = join(Next),
        ok = check_directories(Plan, Next),
        {Next, count(Plan, Next, Before)}
    end, Cluster, Names).

%% A node that is new to the cluster reads what the earlier release wrote.
finish(Plan, {Nodes, Count}) ->
    true = quorate_ct:await(raised, fun() -> versions(Nodes) =:= [?NEWEST_VERSION] end, ?WAIT_MS),
    Fresh = start(Plan, new, "dora"),
    ok = join(Nodes ++ [Fresh]),
    _ = count(Plan, [Fresh | Nodes], Count),
    ?assertEqual({ok, ?BIG}, quorate_ct:call(Fresh, quorate, call, [?SLEEPER, get, ?WAIT_MS])).

start(#plan{context = Context, settings = Settings, release = Old}, Release, Name) ->
    Ebin = upgrade_release:path(Old, "ebin"),
    Options = case Release of
                  old -> #{ebin => Ebin};
                  new -> #{}
              end,
    ct_nodes:run_application(ct_nodes:boot(Context, Name, Options), Settings).

%% Returns the other nodes.
stop(Plan, Name, Nodes) ->
    {[#{peer := Peer} = Node], Others} =
        lists:partition(fun(#{name := N}) -> N =:= Name end, Nodes),
    Ref = monitor(process, Peer),
    ok = quorate_ct:call(Node, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok end,
    ok = case Plan#plan.has_volumes of
             true -> ok;
             false -> file:del_dir_r(home(Plan, Name))
         end,
    Others.

home(#plan{context = #{work := Work}}, Name) -> filename:join(Work, Name ++ "-home").

%% All are workers of one cluster. Three or more have three voters that are up, with all replicas.
join([First | _] = Nodes) ->
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, ?WAIT_MS),
    Tolerance = min(1, (length(Nodes) - 1) div 2),
    true = quorate_ct:await(tolerance, fun() ->
        case quorate_ct:call(First, quorate, status, []) of
            #{failure_tolerance := Tolerance, states_moving := 0} -> true;
            _ -> false
        end
    end, ?WAIT_MS),
    case Nodes of
        [_, _, _ | _] -> ok;
        _ -> lists:foreach(fun(Node) -> true = ct_database:await_readiness(Node, ok) end, Nodes)
    end.

%% An election would reset a wrong version in a directory, and so hide it from a later rollback.
check_directories(#plan{version = Version} = Plan, [First | _] = Nodes) ->
    case ask(First, cluster_version) of
        #{held := true} ->
            ?assertEqual([], [Name || #{name := Name} <- Nodes,
                                      saved_version(home(Plan, Name)) > Version]);
        #{held := false} ->
            ok
    end.

saved_version(Home) ->
    [File] = [Path || Path <- filelib:wildcard(Home ++ "/**/identity"),
                      string:find(Path, "/before-") =:= nomatch],
    {ok, Text} = file:read_file(File),
    {match, [Version]} =
        re:run(Text, "^cluster_version (\\d+)$", [multiline, {capture, [1], binary}]),
    binary_to_integer(Version).

versions(Nodes) ->
    lists:usort([maps:get(cluster_version, quorate_ct:call(Node, quorate, status, []))
                 || Node <- Nodes]).

ask(Node, Function) -> ct_database:ask(Node, quorum_manager, Function, []).

%% A sandbox that is falling asleep restarts if its worker loses the lease. Up to 0.9.0 it also does
%% if the worker changes its member, as a node that has just joined does.
put_to_sleep(Node) ->
    {ok, _} = quorate_ct:call(Node, quorate, create_sandbox,
                              [?SLEEPER, ct_counter:spec(), #{checkpoint => #{interval => 60000}}]),
    true = quorate_ct:await(sleeps, fun() ->
        case quorate_ct:call(Node, quorate, sandbox, [?SLEEPER]) of
            {ok, #{status := sleeping}} -> true;
            {ok, #{status := running, pid := Pid}} -> {running, fill_and_sleep(Node, Pid)};
            Other -> Other
        end
    end),
    ok.

fill_and_sleep(Node, Pid) ->
    quorate_ct:on(Node, fun() ->
        try sys:replace_state(Pid, fun(_) -> ?BIG end) of
            _ -> quorate:sleep(?SLEEPER)
        catch
            exit:_ -> has_exited
        end
    end).

trees(Plan) -> [Id || is_since(9, Plan), Id <- [<<"tree 1">>, <<"tree 2">>, <<"tree 3">>]].

rooms(Plan) -> [Id || is_since(11, Plan), Id <- [<<"room 1">>, <<"room 2">>, <<"room 3">>]].

locks(Plan) -> [?LOCK || is_since(12, Plan)].

is_since(Minor, #plan{release = Release}) ->
    ["0", Own | _] = string:lexemes(Release, "."),
    list_to_integer(Own) >= Minor.

%% Returns the number in a lock's state, after adding one to it.
add_under_lock(Node, Id) ->
    quorate_ct:on(Node, fun() ->
        {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{ttl => ?WAIT_MS, timeout => 30000}),
        Count = case quorate:recover_state(Id) of
                    {ok, Saved, _} -> Saved + 1;
                    {error, not_found} -> 1
                end,
        {ok, _} = quorate:replicate_state(Id, Epoch, Count, #{seq => 1, timeout => 30000}),
        ok = quorate:release_lock(Id, Epoch),
        Count
    end).

%% A durable tree of one server, which waits for a timer that no `init' sets.
create_room(Node, Id) ->
    quorate_ct:on(Node, fun() ->
        {ok, _} = quorate:create_sandbox(Id, ct_waiter:child(Id), #{tree => #{durable => true}}),
        {ok, ok} = quorate:call(Id, [{keep, turn, ?TURN}], ?WAIT_MS),
        ok
    end).

%% Returns how often the room has found its timer running.
take_turn(Node, Id) ->
    Call = fun(Request) -> quorate_ct:call(Node, quorate, call, [Id, Request, ?WAIT_MS]) end,
    {ok, ok} = Call([{cancel, turn}, {keep, turn, ?TURN}]),
    {ok, Log} = Call(get),
    length([Each || {canceled, turn, true} = Each <- Log]).

create_tree(Node, Id) ->
    Children = [ct_tally:child(static, 0), ct_tally:group(group, [ct_tally:child(nested, 0)])],
    Options = #{tree => #{children => #{nested => keep}}},
    quorate_ct:on(Node, fun() ->
        {ok, _} = quorate:create_sandbox(Id, {ct_tally, start_link, [Children]}, Options),
        Start = {start_child, ct_tally:child(dynamic, 0)},
        {ok, {ok, _}} = quorate:call({Id, group}, Start, ?SAVED),
        ok
    end).

%% Each node adds one to each counter, which must answer exactly the next number.
count(Plan, Nodes, Before) ->
    lists:foldl(fun(Node, Count) ->
        _ = [?assertEqual({Id, {ok, {ok, Count + 1}}},
                          {Id, quorate_ct:call(Node, quorate, call, [Id, add, 30000])})
             || Id <- ?COUNTERS],
        _ = [?assertEqual({Child, {ok, Count + 1}},
                          {Child, quorate_ct:call(Node, quorate, call, [Child, add, ?SAVED])})
             || Id <- trees(Plan), Child <- [{Id, static}, {Id, nested}, {Id, dynamic}]],
        _ = [?assertEqual({Id, Count + 1}, {Id, take_turn(Node, Id)}) || Id <- rooms(Plan)],
        _ = [?assertEqual({Id, Count + 1}, {Id, add_under_lock(Node, Id)}) || Id <- locks(Plan)],
        Count + 1
    end, Before, Nodes).
