%% SPDX-License-Identifier: Apache-2.0
%% Clusters below the floor of the cluster version (c_src/node/membership/floor.h). The last release
%% keeps a new cluster at version 1 while it is held, or while a first voter is missing.
-module(floor_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(FLOOR, 9).

suite() -> [{timetrap, {minutes, 2}}].

all() -> [{group, all}].

groups() ->
    [{all, [parallel],
      [two_of_three_grant_a_lock, old_data_opens_with_a_dead_member, a_hold_ends_the_member,
       a_lone_member_writes_nothing, a_released_hold_does_not_count, the_missing_member_is_named,
       the_missing_member_may_be_new, a_node_without_a_volume_meets_a_hold,
       a_member_without_a_volume_names_the_missing_one, a_survivor_has_missed_the_raise]}].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [{context, Context}, {client, quorate_ct:node(Context, "client")},
     {members, [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters]} | Config].

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

%% The last release can then be the third.
two_of_three_grant_a_lock(Config) ->
    [A, B, C] = All = ?config(members, Config),
    ok = start(Config, [A, B]),
    ?assertMatch({ok, #{epoch := _}}, ask(Config, A, {quorum_manager, acquire_lock}, [lock])),
    _ = quorate_ct:start_member(?config(context, Config), old(C)),
    await(Config, All, ?FLOOR, false).

old_data_opens_with_a_dead_member(Config) ->
    [A, B, C] = All = ?config(members, Config),
    ok = start(Config, [old(A), old(B)]),
    ok = count_with_old_worker(Config, A),
    ok = stop(Config, [A, B]),
    _ = quorate_ct:start_member(?config(context, Config), A),
    ?awaitMatch(#{cluster_version := 1}, ask(Config, A, {quorate, status}, [])),
    ?assertEqual({error, no_quorum}, ask(Config, A, {quorate, sandbox}, [<<"counter">>])),
    _ = quorate_ct:start_member(?config(context, Config), B),
    ok = await(Config, [A, B], ?FLOOR, false),
    ok = has_count(Config, B),
    _ = quorate_ct:start_member(?config(context, Config), C),
    await(Config, All, ?FLOOR, false).

a_hold_ends_the_member(Config) ->
    [A, B, C] = All = ?config(members, Config),
    ok = start_held(Config, All),
    ok = stop(Config, [B]),
    ok = exits(Config, B, "--release"),
    %% A full stop changes nothing.
    ok = stop(Config, [A, C]),
    _ = quorate_ct:start_member(?config(context, Config), A),
    ok = exits(Config, B, "--release"),
    true = quorate_ct:await(exited, fun() ->
        not quorate_ct:is_running(?config(context, Config), A)
    end),
    ok = start(Config, [old(Member) || Member <- All]),
    await(Config, All, 1, true).

a_lone_member_writes_nothing(Config) ->
    [Port] = quorate_ct:free_ports(1),
    #{dir := Dir} = Member = quorate_ct:member(?config(context, Config), "x", [{"x", Port}], []),
    ok = start_held(Config, [Member]),
    ok = stop(Config, [Member]),
    Files = fun() -> [{F, file:read_file(F)} || F <- filelib:wildcard(Dir ++ "/*.{wal,mdb}")
                                                    ++ [Dir ++ "/identity"]]
            end,
    Before = Files(),
    ok = exits(Config, Member, "--release"),
    ok = file:write_file(filename:join(Dir, "hold_version"), <<>>),
    ok = exits(Config, Member, "hold_version"),
    ?assertEqual(Before, Files()).

%% The holder misses the release, and keeps the version down while it is away.
a_released_hold_does_not_count(Config) ->
    [A, B, C] = All = ?config(members, Config),
    ok = start_held(Config, All),
    ok = stop(Config, [A]),
    _ = quorate_ct:await_leader(?config(client, Config), [B, C]),
    ?assertMatch(#{held := false}, ask(Config, B, {quorum_manager, release_cluster_version}, [])),
    ok = await(Config, [B, C], 1, false),
    ok = stop(Config, [B, C]),
    ok = start(Config, [A, B]),
    await(Config, [A, B], ?FLOOR, false).

the_missing_member_is_named(Config) ->
    [A, B, #{node := Missing}] = ?config(members, Config),
    ok = start(Config, [old(A), old(B)]),
    ok = stop(Config, [B]),
    ok = exits(Config, B, atom_to_list(Missing)),
    _ = quorate_ct:start_member(?config(context, Config), old(B)),
    await(Config, [A, B], 1, false).

the_missing_member_may_be_new(Config) ->
    [A, B, C] = All = ?config(members, Config),
    ok = start(Config, [old(A), old(B)]),
    _ = quorate_ct:start_member(?config(context, Config), C),
    await(Config, All, ?FLOOR, false).

a_node_without_a_volume_meets_a_hold(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Fixture = filename:join(quorate_ct:top(), "test/compat/fixtures/0.12.0/locks.tgz"),
    ok = erl_tar:extract(Fixture, [compressed, {cwd, Work}]),
    Dir = filename:join(Work, "locks"),
    ok = hold(Dir),
    Old = ct_nodes:run_application(upgrade_release:boot(Context, "old"), [{data_dir, Dir}]),
    ?awaitMatch({ok, _}, quorate_ct:call(Old, quorate, create_sandbox,
                                         [<<"counter">>, ct_counter:spec()])),
    New = ct_nodes:start(Context, "new"),
    ok = ct_nodes:connect([Old, New]),
    ?awaitMatch({match, _}, re:run(quorate_ct:log_of(Context, New), "--release")),
    Member = #{node => 'locks@127.0.0.1'},
    ok = await(Config, [Member], 8, true),
    ?assertMatch([_], ask(Config, Member, {quorate, members}, [])),
    #{held := false} = ask(Config, Member, {quorum_manager, release_cluster_version}, []),
    true = ct_nodes:await_one([Old, New]),
    ?awaitMatch({ok, _}, quorate_ct:call(New, quorate, sandbox, [<<"counter">>])).

a_member_without_a_volume_names_the_missing_one(Config) ->
    [#{node := Name, port := Port} = A, B, #{node := Missing}] = ?config(members, Config),
    ok = start(Config, [old(A), old(B)]),
    [Own] = quorate_ct:free_ports(1),
    Join = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Name, Port])),
    New = quorate_ct:member(?config(context, Config), "d", [{"d", Own}],
                            ["--join", Join, "--voters", "3"]),
    ok = exits(Config, New, atom_to_list(Missing)),
    ?assertMatch([_, _, _], ask(Config, A, {quorate, members}, [])).

%% Its directory is as after `prepare', when the other members commit the raise without it. They
%% may have granted locks since, which a recovery has to outwait.
a_survivor_has_missed_the_raise(Config) ->
    [#{dir := Dir} = A, B, _] = ?config(members, Config),
    ok = start(Config, [old(A), old(B)]),
    ok = stop(Config, [A, B]),
    File = filename:join(Dir, "identity"),
    {ok, <<"quorate 2\n", Rest/binary>>} = file:read_file(File),
    ok = file:write_file(File, ["quorate 3\ncluster_version 9\n", Rest]),
    #{<<"cluster">> := Cluster} = ct_cli:plan(Config, [A]),
    {0, _} = ct_cli:recover(Config, ["apply", Dir, "--cluster", binary_to_list(Cluster)]),
    ok = start(Config, [A]),
    ok = await(Config, [A], ?FLOOR, false),
    ?assertMatch({error, {recovering, _}}, ask(Config, A, {quorum_manager, acquire_lock}, [lock])).

%% Internals

old(Member) ->
    Member#{program => upgrade_release:program()}.

hold(Dir) ->
    File = filename:join(Dir, "hold_version"),
    ok = filelib:ensure_dir(File),
    file:write_file(File, <<>>).

start(Config, Members) ->
    _ = [quorate_ct:start_member(?config(context, Config), Member) || Member <- Members],
    _ = quorate_ct:settled(?config(client, Config), Members),
    ok.

start_held(Config, [#{dir := Dir} | _] = Members) ->
    ok = hold(Dir),
    ok = start(Config, [old(Member) || Member <- Members]),
    _ = [?awaitMatch(#{hold_committed := true},
                     ask(Config, Member, {quorum_manager, cluster_version}, []))
         || Member <- Members],
    ok.

stop(Config, Members) ->
    _ = [0 = quorate_ct:stop_member(?config(context, Config), M, "TERM") || M <- Members],
    ok.

exits(Config, Member, Remedy) ->
    {Status, Log} = quorate_ct:failed_start(?config(context, Config), Member),
    ?assertEqual(78, Status, Log),
    quorate_ct:says(Log, "start_failed", ["needs cluster version 9", Remedy]).

count_with_old_worker(Config, Member) ->
    Context = ?config(context, Config),
    Worker = quorate_ct:attach(upgrade_release:boot(Context, "w"), [Member], #{}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    {ok, #{pid := Pid}} =
        ask(Config, Member, {quorate, create_sandbox}, [<<"counter">>, ct_counter:spec()]),
    {ok, 1} = quorate_ct:call(Worker, ct_counter, add, [Pid]),
    quorate_ct:kill_node(Context, Worker).

has_count(Config, Member) ->
    #{node := Node} = Worker = quorate_ct:worker(?config(context, Config), "v", [Member], #{}),
    Pid = quorate_ct:await(restarted, fun() ->
        case ask(Config, Member, {quorate, sandbox}, [<<"counter">>]) of
            {ok, #{status := running, worker := Node, pid := Found}} -> {true, Found};
            _ -> false
        end
    end),
    ?assertEqual({ok, 2}, quorate_ct:call(Worker, ct_counter, add, [Pid])).

await(Config, Members, Version, IsHeld) ->
    _ = [?awaitMatch(#{version := Version, held := IsHeld},
                     ask(Config, Member, {quorum_manager, cluster_version}, []))
         || Member <- Members],
    ok.

ask(Config, Member, Function, Args) ->
    quorate_ct:ask(?config(client, Config), Member, Function, Args).
