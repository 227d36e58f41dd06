%% SPDX-License-Identifier: Apache-2.0
%% Verdicts that must not drop writes or promote: trouble with PostgreSQL, and a few crash loops.
%% Also the warnings of a forgotten deployment, and of a rollback that strands trees.
%% The cases mostly wait, so they run in parallel.
-module(release_verdicts_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_site, [cli/3, sql/2]).

-define(KEYS, [k1, k2, k3, k4, k5]).
-define(WAIT_MS, 60000).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, short}, {group, long}].

groups() ->
    [{short, [parallel], [a_table_lock_drops_no_writes, two_crash_loops_pause,
                          a_forgotten_deployment_warns]},
     {long, [parallel], [a_cut_to_the_new_node_drops_no_writes, a_hung_write_drops_no_writes,
                         a_new_leader_knows_of_the_trouble, states_that_cannot_be_saved_roll_back,
                         a_rollback_to_a_lower_vsn_warns]}].

init_per_testcase(Case, Config) ->
    Store = case Case of
                two_crash_loops_pause -> disk;
                a_forgotten_deployment_warns -> disk;
                a_rollback_to_a_lower_vsn_warns -> disk;
                _ -> postgres
            end,
    [{site, ct_site:open(Case, #{store => Store})} | Config].

end_per_testcase(Case, Config) ->
    ct_site:close(?config(site, Config), filename:join(?config(priv_dir, Config), Case)).

%% PostgreSQL

a_table_lock_drops_no_writes(Config) ->
    {Site, [Old], _} = deploy(Config, ["a"], []),
    pauses(Old, fun() -> sql(Site, "BEGIN; LOCK quorate.states; SELECT pg_sleep(8); COMMIT") end).

%% The heartbeat works, and the statements report nothing before the calls time out.
a_hung_write_drops_no_writes(Config) ->
    {Site, [Old], _} = deploy(Config, ["a"], []),
    pauses(Old, fun() ->
        _ = on_write(Site, "PERFORM pg_sleep(3)"),
        _ = verdict(Old),
        sql(Site, "DROP FUNCTION quorate.on_write CASCADE")
    end).

a_cut_to_the_new_node_drops_no_writes(Config) ->
    #{context := #{postgres := Server} = Context} = ?config(site, Config),
    Proxy = ct_sync_proxy:start(Server),
    File = ct_postgres:url_file(Context, "new", test_postgres:url(Proxy)),
    {_, [Old], New} = deploy(Config, ["a"], [{settings, #{postgres_url_file => File}}]),
    ok = ct_fleet:await_own_member(New),
    pauses(Old, fun() ->
        ok = ct_sync_proxy:stop(Proxy),
        _ = verdict(Old),
        ct_postgres:url_file(Context, "new", test_postgres:url(Server))
    end).

%% The trouble is over, and has failed no call, before the leader changes and the check fails.
a_new_leader_knows_of_the_trouble(Config) ->
    {Site, [Old | _] = Olds, New} = deploy(Config, ["a", "b", "c"], []),
    _ = on_write(Site, "PERFORM pg_sleep(1.5)"),
    {ok, _} = on(Old, fun() -> ct_shop:call(server, k1, add, ?WAIT_MS) end),
    _ = sql(Site, "DROP FUNCTION quorate.on_write CASCADE"),
    #{leader := Leader} = quorate_ct:call(Old, quorate, status, []),
    [#{node := Next} = Member | _] =
        [Each || Node <- Olds, #{node := Name} = Each <- [ct_site:member(Site, Node)],
                 Name =/= Leader],
    _ = ct_cluster:transfer_leadership(Old, Member, Next),
    ?awaitMatch(#{leader := Next}, quorate_ct:call(Old, quorate, status, [])),
    ok = quorate_ct:call(New, test_release, put_fault, [shop, check]),
    ?assertMatch(#{status := paused, reason := <<"the check fails", _/binary>>}, verdict(Old)).

states_that_cannot_be_saved_roll_back(Config) ->
    {_, [Old], _} = deploy(Config, ["a"], []),
    ok = on(Old, fun() ->
        State = <<0:(65 bsl 20)/unit:8>>,
        _ = [{error, _} = ct_shop:call(server, Key, {put, State}, ?WAIT_MS) || Key <- [k1, k2, k3]],
        ok
    end),
    ?assertMatch(#{dropped := #{sandboxes := 5}}, verdict(Old)).

%% Returns once a release with a higher schema has all keys, and each has counted to 2 there.
deploy(Config, Names, NewSettings) ->
    Site = ?config(site, Config),
    Release = fun(Vsn, Settings) ->
        #{settings => Settings,
          prepare => fun() ->
              ok = persistent_term:put(ct_shop, #{app => shop}),
              ct_shop:install(integer_to_list(Vsn), Vsn)
          end}
    end,
    [Old | _] = Olds = ct_site:start(Site, Names, Release(1, [])),
    Add = fun() -> [ct_shop:call(server, Key, add, ?WAIT_MS) || Key <- ?KEYS] end,
    ?assertEqual([{ok, 1} || _ <- ?KEYS], on(Old, Add)),
    New = ct_site:start_node(Site, #{name => "new", options => Release(2, NewSettings)}, Olds),
    true = ct_nodes:await_one([New | Olds]),
    ok = on(Old, fun() ->
        true = ct_releases:await_offers(2),
        _ = ct_releases:healthy(shop, #{canary => 100, drop_writes => true}),
        ok
    end),
    ?assertEqual([{ok, 2} || _ <- ?KEYS], on(Old, Add)),
    {Site, Olds, New}.

pauses(Node, Trouble) ->
    Calls = [{server, Key, add, 2000} || Key <- ?KEYS],
    ok = on(Node, fun() -> ct_shop:start_client(client, Calls) end),
    _ = Trouble(),
    ?assertMatch(#{status := paused}, verdict(Node)),
    ok = on(Node, fun() -> ct_shop:stop_client(client) end),
    Get = fun(Key) -> on(Node, fun() -> ct_shop:call(server, Key, get, 5000) end) end,
    ?assertMatch({ok, Count} when Count >= 2,
                 lists:min([?awaitMatch({ok, _}, Get(Key)) || Key <- ?KEYS])).

on_write(Site, Statement) ->
    sql(Site, ["CREATE FUNCTION quorate.on_write() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN ",
               Statement, "; RETURN NULL; END'; CREATE TRIGGER on_write AFTER UPDATE ON "
               "quorate.states EXECUTE FUNCTION quorate.on_write()"]).

verdict(Node) ->
    await(verdict, fun() ->
        case quorate_ct:call(Node, quorate_deployment, status, [shop]) of
            {ok, #{status := Status} = All} ->
                not lists:member(Status, [moving, observing, healthy]) andalso {true, All};
            {error, _} ->
                false
        end
    end).

%% Trees

two_crash_loops_pause(Config) ->
    {Site, Old, _} = with_rooms(Config, "-vsn(1).", "N < 3"),
    {Code, Text} = cli(Site, Old, ["deploy", "start", "shop", "--blue-green", "--auto-promote",
                                   "--min-healthy-time", "5s", "--wait", "--timeout", "90s"]),
    ?assertMatch({2, {match, _}}, {Code, re:run(Text, "crash_loops: 2 of 5")}, Text),
    {0, Undone} = cli(Site, Old, ["deploy", "rollback", "shop", "--wait"]),
    ?assertEqual(nomatch, re:run(Undone, "strands")).

a_rollback_to_a_lower_vsn_warns(Config) ->
    {Site, Old, _} = with_rooms(Config, "-vsn(2).", "false"),
    {0, _} = cli(Site, Old, ["deploy", "start", "shop", "--blue-green", "--min-healthy-time", "5s",
                             "--wait", "--timeout", "90s"]),
    {Code, Text} = cli(Site, Old, ["deploy", "rollback", "shop", "--wait"]),
    ?assertMatch({0, {match, _}}, {Code, re:run(Text, "warning: this rollback strands")}, Text),
    ?awaitMatch([_ | _], ct_site:details(Site, Old, sandboxes_unplaced)).

a_forgotten_deployment_warns(Config) ->
    {Site, Old, New} = with_rooms(Config, "-vsn(1).", "false"),
    Warns = fun(Node) ->
        {Code, Text} = ct_site:gate(Site, Node, "starts", 50),
        ?assertEqual(0, Code, Text),
        re:run(Text, "warning: .* `quorate deploy start shop`") =/= nomatch
    end,
    ?assert(Warns(New)),
    ?assertNot(Warns(Old)),
    {0, _} = cli(Site, Old, ["deploy", "start", "shop", "--blue-green"]),
    ?assertNot(Warns(New)).

%% Five rooms, whose states are 1 to 5. Under the new release, those for which `Crashes' holds crash
%% twice a second.
with_rooms(Config, NewVsn, Crashes) ->
    Site = ?config(site, Config),
    [Old] = ct_site:start(Site, ["a"], release(Site, "1", "-vsn(1).", "false")),
    ok = on(Old, fun() ->
        Options = #{app => shop, tree => #{durable => true}, timeout => ?WAIT_MS},
        _ = [{ok, _} = quorate:ensure_sandbox(N, {room, start_link, [N]}, Options)
             || N <- lists:seq(1, 5)],
        ok
    end),
    New = ct_site:start_node(Site, #{name => "new", options => release(Site, "2", NewVsn, Crashes)},
                             [Old]),
    true = ct_nodes:await_one([Old, New]),
    true = on(Old, fun() -> ct_releases:await_offers(2) end),
    {Site, Old, New}.

release(#{context := #{work := Work}}, Vsn, Attribute, Crashes) ->
    File = filename:join([Work, Vsn, "room.erl"]),
    ok = filelib:ensure_dir(File),
    ok = file:write_file(File, ["-module(room). ", Attribute,
                                " start_link(N) -> gen_server:start_link(room, N, []). "
                                "init(N) -> quorate_tree:after_start(begun), {ok, N}. "
                                "handle_info(begun, N) -> "
                                "_ = ", Crashes, " andalso timer:kill_after(500), "
                                "{noreply, N}.\n"]),
    {ok, _} = compile:file(File, [export_all, {outdir, filename:dirname(File)}]),
    #{prepare => fun() ->
          true = code:add_patha(filename:dirname(File)),
          test_release:install(#{shop => #{vsn => Vsn, modules => [room]}})
      end}.
