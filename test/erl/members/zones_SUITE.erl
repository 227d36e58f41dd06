%% SPDX-License-Identifier: Apache-2.0
%% Voters and replicas spread over zones and hosts, and health says what is not survived.
%% ORDERS: this many random orders of starts for each size of cluster (`make chaos ZONES=1').
-module(zones_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(KEYS, 60).
-define(WAIT_MS, 90000).
%% Repairs begin after six times this.
-define(WELL_MS, 300).

suite() ->
    [{timetrap, {minutes, 3 + 10 * orders()}}].

all() ->
    [any_zone_can_be_lost, a_fixed_list_is_reported, hosts_count_without_zones,
     two_zones_and_an_unknown_zone, a_label_or_a_setting_names_the_zone,
     a_standby_makes_room_for_the_third_zone, a_standby_with_a_small_disk_gives_way,
     a_label_alone_gives_a_note].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% The keys are created when the first members vote, so their replicas have to move.
any_zone_can_be_lost(Config) ->
    Seed = list_to_integer(os:getenv("SEED", "1")),
    _ = rand:seed(exsss, Seed),
    Random = [{Voters, shuffle(Zones)}
              || _ <- lists:seq(1, orders()),
                 {Voters, Zones} <- [{3, "aabbcc"}, {5, "aabbcc"}, {3, "aaabbbccc"},
                                     {5, "aaabbbccc"}, {7, "aaabbbccc"}]],
    lists:foreach(fun({N, {Voters, Zones}}) ->
        ct:pal("SEED=~b: ~b voters, started in the zones ~s", [Seed, Voters, Zones]),
        lose_each_zone(?config(context, Config), lists:concat(["r", N, "m"]), Voters, Zones)
    end, lists:enumerate([{3, "aabbcc"}, {5, "aaabbc"} | Random])).

lose_each_zone(Context, Prefix, Voters, Zones) ->
    {Early, Late} = lists:split(Voters, plan(Context, Prefix, Voters, in_zones(Zones))),
    T = start(Context, Prefix, Early, Early ++ Late),
    await_voters(T, Voters),
    Ids = fill(T),
    Writer = on(T, fun() -> spawn(fun() -> write_until_asked(hd(Ids), 1) end) end),
    start_each(T, Late),
    await_spread(T),
    Count = on(T, fun() -> Watch = monitor(process, Writer), Writer ! stop,
                           receive {'DOWN', Watch, _, _, Reason} -> Reason end end),
    ?assertMatch({count, _}, Count),
    ?awaitMatch(#{sandboxes_evicted := ?KEYS div 2}, call(T, status, [])),
    lists:foreach(fun(Zone) ->
        Lost = [M || {M, Z} <- lists:zip(Early ++ Late, Zones), Z =:= Zone],
        [ok = quorate_ct:kill_member(Context, M) || M <- Lost],
        ?assertEqual([element(2, Count) | lists:duplicate(?KEYS - 1, 1)], read(T, Ids)),
        start_each(T, Lost),
        await_spread(T)
    end, "abc"),
    quorate_ct:end_all(Context),
    %% The directories of a hundred clusters would fill the disk.
    lists:foreach(fun(#{dir := Dir}) -> ok = file:del_dir_r(Dir) end, Early ++ Late).

%% No write may fail while votes and replicas move.
write_until_asked(Id, Count) ->
    {ok, {ok, Next}} = quorate:call(Id, add, 30000),
    Next = Count + 1,
    receive stop -> exit({count, Next}) after 20 -> write_until_asked(Id, Next) end.

a_fixed_list_is_reported(Config) ->
    Context = ?config(context, Config),
    Ports = lists:zip([[N] || N <- "vwxyz"], quorate_ct:free_ports(5)),
    Places = [{"eu-1a", "h1"}, {"EU-1A ", "h1"}, {"eu-1a", "H1"}, {"b", "h2"}, {"c", "h3"}],
    [First | _] = Members =
        [quorate_ct:member(Context, Name, Ports, ["--zone", Zone, "--host-id", Host])
         || {{Name, _}, {Zone, Host}} <- lists:zip(Ports, Places)],
    [quorate_ct:start_member(Context, M) || M <- Members],
    Worker = quorate_ct:worker(Context, "w1", Members, #{}),
    _ = quorate_ct:await_leader(Worker, Members),
    _ = quorate_ct:await_worker(Worker, First, Worker),
    T = #{context => Context, worker => Worker},
    _ = fill(T),
    ?awaitMatch([<<"zone eu-1a has 3 of 5 voters;", _/binary>>], details(T, zone_has_majority)),
    ?awaitMatch([<<"host h1 has 3 of 5 voters;", _/binary>>], details(T, host_has_majority)),
    ?awaitMatch([{zone, <<"eu-1a">>}, {host, <<"h1">>}], fatal(T)),
    Tolerance = #{voters => 5, cluster_survives => 2, states_survive => 1, rf_needed => 5},
    ?assertMatch(#{tolerance := Tolerance}, call(T, capacity, [])),
    ?assertMatch(#{tolerance := Tolerance}, health(T)),
    [?assertMatch({match, _}, re:run(element(2, cli(T, First, [Command])), Pattern))
     || {Command, Pattern} <- [{"health", "loss of 2 of its 5 voters, and all states the loss of "
                                          "1\nto survive the loss of 2, a state needs rf 5"},
                               {"capacity", "zone +eu-1a +no .* no\n(.*\n)*.* needs rf 5"},
                               {"members", "voter .* eu-1a +h1\n"}]].

hosts_count_without_zones(Config) ->
    Context = ?config(context, Config),
    Places = [["--host-id", [Host]] || Host <- "xxyz"],
    {Early, [Last]} = lists:split(3, Members = plan(Context, "m", 3, Places)),
    T = start(Context, "m", Early, Members),
    await_voters(T, 3),
    Ids = fill(T),
    %% A member may take a second to note the location of a new member.
    ?awaitMatch([{host, <<"x">>}], fatal(T)),
    start_each(T, [Last]),
    await_spread(T),
    ?awaitMatch([undefined], noted(T, no_zones)),
    [ok = quorate_ct:kill_member(Context, M) || M <- lists:sublist(Members, 2)],
    ?assertEqual([1], lists:usort(read(T, Ids))).

two_zones_and_an_unknown_zone(Config) ->
    Context = ?config(context, Config),
    {Early, [_, #{node := Name, args := Args} = Unknown] = Late} =
        lists:split(3, Members = plan(Context, "m", 3, in_zones("aabb") ++ [[]])),
    T = start(Context, "m", Early, Members),
    await_voters(T, 3),
    Ids = fill(T),
    start_each(T, Late),
    %% This finding takes longer than the wait before a swap.
    ?awaitMatch(#{findings := [#{name := zone_unknown, about := Name}]}, health(T)),
    ?assertEqual([{zone, <<"a">>}], fatal(T)),
    ?assertEqual(0, count_events(T, Members, "voter_swapped")),
    ?assertEqual(1, count_events(T, [Unknown], "two_zones")),
    %% The zone of a member changes, twice.
    [begin
         ok = quorate_ct:kill_member(Context, Unknown),
         start_each(T, [Unknown#{args := ["--zone", Zone | Args]}])
     end || Zone <- ["b", "c"]],
    await_spread(T),
    ?awaitMatch(1, count_events(T, Members, "voter_swapped")),
    ?assertEqual([1], lists:usort(read(T, Ids))).

a_label_or_a_setting_names_the_zone(Config) ->
    Context = ?config(context, Config),
    Settings = [{settings, #{replace_well_ms => ?WELL_MS}}],
    [#{node := FirstName} = First | _] = Three =
        ct_fleet:form(Context, ["n1", "n2", "n3"], [{zone, " a"} | Settings]),
    T = #{context => Context, worker => First},
    ok = ct_fleet:fill(First, 5),
    ok = call(T, label_worker, [FirstName, #{gpu => <<"2">>}]),
    ?awaitMatch([#{<<"zone">> := <<"a">>, <<"gpu">> := <<"2">>}],
                [Labels || #{name := N, labels := Labels} <- call(T, workers, []),
                           N =:= FirstName]),
    Later = [#{node := Labelled}, _] =
        [begin
             Node = ct_nodes:boot(Context, Name),
             true = quorate_ct:call(Node, os, putenv, ["QUORATE_ZONE", Zone]),
             true = quorate_ct:call(Node, net_kernel, connect_node, [FirstName]),
             ct_nodes:run_application(Node, Settings)
         end || {Name, Zone} <- [{"n4", ""}, {"n5", "C\r"}]],
    true = ct_nodes:await_one(Three ++ Later),
    ok = call(T, label_worker, [Labelled, #{zone => b}]),
    await_spread(T),
    ?assertEqual([<<"a">>, <<"b">>, <<"c">>],
                 lists:sort([Zone || #{standing := voter, zone := Zone} <- call(T, members, [])])),
    ?awaitMatch([_, _, _], [Name || #{without := zone, name := Name, majority := true}
                                        <- map_get(failover, call(T, capacity, []))]),
    ct_fleet:kept(First, 5).

%% The last standby belongs to a node, whose sandbox keeps running when it becomes a spare node.
a_standby_makes_room_for_the_third_zone(Config) ->
    Context = ?config(context, Config),
    {[#{node := Seed, port := Port} | _] = Nine, Last} =
        lists:split(9, plan(Context, "m", 3, in_zones("aababababc"))),
    [quorate_ct:start_member(Context, M) || M <- Nine],
    #{node := Name} = Node = ct_nodes:boot(Context, "n"),
    T = #{context => Context, worker => Node},
    ?awaitMatch(#{members := 9}, quorate_ct:ask(Node, hd(Nine), {quorate, status}, [])),
    _ = ct_nodes:run_application(Node, [{join, [{Seed, {"127.0.0.1", Port}}]}, {zone, a},
                                        {settings, #{voters => 3, replace_well_ms => ?WELL_MS}}]),
    ok = ct_fleet:await_own_member(Node),
    await_voters(T, 3),
    %% A standby that sees no other standby would copy the state, and then keep its place.
    true = quorate_ct:await(all_up, fun() ->
        length([M || {M, _, true} <- ct_fleet:standings(Node)]) =:= 10
    end),
    {Id, Epoch} = ct_nodes:create(Node, kept),
    start_each(T, Last),
    await_spread(T),
    ?assertEqual([], [M || #{name := M} <- ask(T, members), M =:= ct_nodes:own_member(Name)]),
    true = quorate_ct:await(at_a_standby, fun() ->
        [Member] = [M || #{name := W, member := M} <- ask(T, workers), W =:= Name],
        [learner] =:= [S || #{name := M, standing := S} <- ask(T, members), M =:= Member]
    end),
    ?assertMatch({ok, #{epoch := Epoch, status := running}}, call(T, sandbox, [Id])),
    ?assertEqual(1, count_events(T, [Node], "begins_anew")).

a_standby_with_a_small_disk_gives_way(Config) ->
    Context = ?config(context, Config),
    Places = in_zones("aab") ++ [["--zone", "c", "--state-map-size", "16MiB"] | in_zones("c")],
    {Early, [#{node := Name} = Small, Large]} =
        lists:split(3, Members = plan(Context, "m", 3, Places)),
    #{worker := Worker} = T = start(Context, "m", Early, Members),
    await_voters(T, 3),
    ok = ct_fleet:fill(Worker, 10),
    ok = ct_fleet:save_all(Worker, 10, rand:bytes(2000000)),
    start_each(T, [Small]),
    true = quorate_ct:await(failure, fun() ->
        count_events(T, [Small], "standby_copy_failed") > 0
    end),
    start_each(T, [Large]),
    await_spread(T),
    ?awaitMatch([Name], noted(T, standby_cannot_copy)),
    ?assertEqual([], noted(T, no_zones)).

%% The first member has the name of an embedded member, and so the zone of its node's label.
a_label_alone_gives_a_note(Config) ->
    Context = ?config(context, Config),
    {ok, _} = application:ensure_all_started(inets),
    [Http, Unused | Ports] = quorate_ct:free_ports(5),
    Voters = lists:zip(["quorate-w1", "q2", "q3"], Ports),
    Hook = ct_alert_receiver:url_file(Context, "hook", lists:concat(["http://127.0.0.1:", Unused])),
    Observed = ["--http-listen", lists:concat(["127.0.0.1:", Http]),
                "--alert-webhook-url-file", Hook],
    [First, _, Last] =
        [quorate_ct:start_member(
           Context, quorate_ct:member(Context, Name, Voters, ["--host-id", Name | Args]))
         || {{Name, _}, Args} <- lists:zip(Voters, [Observed, [], []])],
    [#{node := Labelled} = Worker, _] = Workers =
        [quorate_ct:worker(Context, Name, [First], #{}) || Name <- ["w1", "w2"]],
    [quorate_ct:await_worker(Worker, First, Each) || Each <- Workers],
    T = #{context => Context, worker => Worker},
    ok = retry(fun() -> call(T, label_worker, [Labelled, #{zone => a}]) end),
    Alerts = fun() -> [A || #{name := zone_unknown} = A <- map_get(alerts, ask(T, alerts))] end,
    HasSample = fun() ->
        {200, Page} = ct_metrics:get(Http, "/metrics"),
        string:find(Page, "quorate_health_findings{check=\"zone_unknown\"") =/= nomatch
    end,

    ?awaitMatch(#{verdict := ok, findings := [],
                  notes := [#{name := zone_unknown, severity := note}, _]}, health(T)),
    {0, Text, _} = cli(T, First, ["health"]),
    ?assertMatch({match, _}, re:run(Text, "^ok, as .*\n\nnote zone_unknown q[23]@")),
    {0, Json, _} = cli(T, First, ["health", "-o", "json"]),
    {200, Served} = ct_metrics:get(Http, "/api/health"),
    [?assertMatch(#{<<"verdict">> := <<"ok">>, <<"findings">> := [],
                    <<"notes">> := [#{<<"severity">> := <<"note">>, <<"advice">> := _}, _]},
                  ct_json:decode(Answer))
     || Answer <- [Json, Served]],
    %% Alerts and metrics come from the periodic run of the checks, which follows within a second.
    ?awaitMatch([_, _], [Ms || #{since := Ms} <- map_get(notes, health(T)), Ms > 12000]),
    ?assertEqual({[], false}, {Alerts(), HasSample()}),

    %% Only the last member sees the setting of this worker.
    Node = quorate_ct:node(Context, "w3"),
    true = quorate_ct:call(Node, os, putenv, ["QUORATE_ZONE", "a"]),
    _ = quorate_ct:await_worker(Worker, Last, quorate_ct:attach(Node, [Last], #{})),
    ?awaitMatch(#{verdict := warning, notes := [], findings := [#{name := zone_unknown}, _]},
                health(T)),
    ?awaitMatch({[_, _], true}, {Alerts(), HasSample()}),
    ?assertMatch({1, _, _}, cli(T, First, ["health"])).

%% Clusters

orders() -> list_to_integer(os:getenv("ORDERS", "0")).

shuffle(Items) -> [Item || {_, Item} <- lists:sort([{rand:uniform(), Item} || Item <- Items])].

in_zones(Letters) -> [["--zone", [Letter]] || Letter <- Letters].

%% Returns a member for each list of further arguments. All join the first member.
plan(Context, Prefix, Voters, Places) ->
    Common = ["--voters", integer_to_list(Voters), "--sleeping-max", "0",
              "--replace-well-ms", integer_to_list(?WELL_MS)],
    Names = [lists:concat([Prefix, N]) || N <- lists:seq(1, length(Places))],
    Ports = quorate_ct:free_ports(length(Places)),
    [#{node := Node, port := Port} = First | Others] =
        [quorate_ct:member(Context, Name, [{Name, Own}], Place ++ Common)
         || {Name, Own, Place} <- lists:zip3(Names, Ports, Places)],
    Join = ["--join", lists:concat([Node, "=127.0.0.1:", Port])],
    [First | [M#{args := Join ++ Args} || #{args := Args} = M <- Others]].

%% Starts some members, and a worker that knows all members.
start(Context, Prefix, [First | Others], All) ->
    _ = quorate_ct:start_member(Context, First),
    Worker = quorate_ct:worker(Context, Prefix ++ "w", All, #{}),
    T = #{context => Context, worker => Worker},
    start_each(T, Others),
    T.

start_each(#{context := Context, worker := Worker}, Members) ->
    lists:foreach(fun(M) -> quorate_ct:start_member(Context, M) end, Members),
    lists:foreach(fun(#{node := Node} = M) ->
        true = quorate_ct:await({admitted, Node}, fun() ->
            Rows = quorate_ct:ask(Worker, M, {quorate, members}, []),
            is_list(Rows) andalso lists:any(fun(#{name := Name, standing := Standing}) ->
                Name =:= Node andalso lists:member(Standing, [voter, learner])
            end, Rows)
        end, ?WAIT_MS)
    end, Members).

await_voters(T, Count) ->
    true = quorate_ct:await({voters, Count}, fun() ->
        Rows = call(T, members, []),
        is_list(Rows) andalso length([Row || #{standing := voter} = Row <- Rows]) =:= Count
    end).

%% All members are up and have told their location, no loss is fatal, and no state moves.
await_spread(T) ->
    true = quorate_ct:await(spread, fun() ->
        ok = timer:sleep(100),
        Members = call(T, members, []),
        is_list(Members)
            andalso lists:all(fun(Row) -> is_located(Row, Members) end, Members)
            andalso fatal(T) =:= []
            andalso lists:all(fun(#{states := All, complete := Done}) -> All =:= Done end,
                              ask(T, replicas))
    end, ?WAIT_MS).

is_located(#{up := true, host := <<_/binary>>, zone := Zone}, Members) ->
    is_binary(Zone) orelse lists:all(fun(Row) -> map_get(zone, Row) =:= undefined end, Members);
is_located(_, _) ->
    false.

fatal(T) ->
    #{failover := Rows} = ask(T, capacity),
    [{Without, Name} || #{without := Without, name := Name, fits := false, majority := false}
                            <- Rows].

health(T) ->
    ask(T, perform_health_check).

details(T, Check) ->
    [Detail || #{name := Name, detail := Detail} <- map_get(findings, health(T)), Name =:= Check].

noted(T, Check) ->
    [About || #{name := Name, about := About} <- map_get(notes, health(T)), Name =:= Check].

count_events(#{context := Context}, Members, Event) ->
    Pattern = list_to_binary(["event=", Event, " "]),
    lists:sum([length(binary:matches(quorate_ct:log_of(Context, M), Pattern)) || M <- Members]).

cli(#{context := #{work := Work} = Context}, #{node := Node}, Words) ->
    quorate_ct:run(Context, quorate, Words ++ ["-t", atom_to_list(Node), "--cookie-file",
                                               filename:join(Work, "cookie")]).

%% Sandboxes

call(#{worker := Worker}, Function, Args) -> quorate_ct:call(Worker, quorate, Function, Args).

%% The worker may be changing its member.
ask(T, Function) -> retry(fun() -> call(T, Function, []) end).

on(#{worker := Worker}, Fun) -> quorate_ct:call(Worker, erlang, apply, [Fun, []], infinity).

%% Each has saved the count 1. Those with even numbers sleep, and are evicted if the members do so.
fill(#{worker := Worker} = T) ->
    ok = quorate_ct:load(Worker, [?MODULE]),
    on(T, fun() -> ct_fleet:each(fun create/1, lists:seq(1, ?KEYS)) end).

create(N) ->
    Id = integer_to_binary(N),
    Options = #{timeout => 30000, checkpoint => #{interval => 3600000}},
    {ok, _} = retry(fun() -> quorate:ensure_sandbox(Id, ct_counter:spec(), Options) end),
    {ok, {ok, 1}} = quorate:call(Id, add, 30000),
    case N rem 2 of
        0 -> ok = retry(fun() -> quorate:sleep(Id) end);
        1 -> ok
    end,
    Id.

%% From a majority of the replicas.
read(T, Ids) ->
    on(T, fun() ->
        ct_fleet:each(fun(Id) ->
            {ok, Count, _} = retry(fun() -> quorate:recover_state(Id, 10000) end),
            Count
        end, Ids)
    end).

retry(Fun) ->
    quorate_ct:retry(answer, [no_quorum, timeout, busy, no_capacity, no_member], Fun).
