%% SPDX-License-Identifier: Apache-2.0
%% The hold and the wait of the cluster version, in an upgrade from the last release. The new
%% members are today's code with one more cluster version (next_version.c).
-module(hold_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% Longer than a raise takes.
-define(RAISE_MS, 1500).
-define(NEXT_VERSION, (?NEWEST_VERSION + 1)).
-define(LAST_VERSION, 9).
-define(DAY_S, 86400).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [the_only_new_member_leaves, released_while_the_holder_is_down, held_before_a_start,
     a_missing_member_is_awaited, an_upgrade_can_be_undone_for_a_week].

init_per_testcase(Case, Config) ->
    Context = quorate_ct:start(Case),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    Members = [(quorate_ct:member(Context, Name, Voters, ["--snapshot-log-size", "1MiB"]))#{
                   program => filename:join(quorate_ct:top(), "_build/c/plain/next/quorate")}
               || {Name, _} <- Voters],
    _ = [quorate_ct:start_member(Context, old(Member)) || Member <- Members],
    Started = [{context, Context}, {client, quorate_ct:node(Context, "client")},
               {members, Members} | Config],
    ok = await(Started, Members, ?LAST_VERSION, false),
    Started.

end_per_testcase(_, Config) ->
    ct_cluster:stop(Config).

%% For a while only old members, and their snapshots, have the hold.
the_only_new_member_leaves(Config) ->
    [#{node := Name} = A, B, C] = All = ?config(members, Config),
    ok = restart(Config, [A], All),
    ?assertMatch(#{held := true}, ask(Config, A, hold_cluster_version)),
    ?assertMatch({0, _, _}, cli(Config, B, ["member", "remove", atom_to_list(Name)])),
    ok = take_snapshots(Config, [B, C]),
    ok = restart(Config, [old(B), B, C], [B, C]),
    ok = stays(Config, [B, C]),
    {_, Health, _} = cli(Config, C, ["health"]),
    ?assertNotEqual(nomatch, string:find(Health, "version_held")),
    ok = restart(Config, [old(C), C], [B, C]),
    ?assertMatch({0, _, _}, cli(Config, C, ["cluster", "version", "--release"])),
    await(Config, [B, C], ?NEXT_VERSION, false).

released_while_the_holder_is_down(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = All = ?config(members, Config),
    ok = restart(Config, [A], All),
    ?assertMatch(#{held := true}, ask(Config, A, hold_cluster_version)),
    ok = restart(Config, [B, C], All),
    ok = stays(Config, All),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- [A, C]],
    %% `timeout' while B still knows a leader.
    ?assertEqual({error, no_quorum}, quorate_ct:retry(refusal, [timeout], fun() ->
        ask(Config, B, release_cluster_version)
    end)),
    _ = quorate_ct:start_member(Context, C),
    _ = quorate_ct:await_leader(?config(client, Config), [B, C]),
    ?assertMatch(#{held := false}, ask(Config, B, release_cluster_version)),
    _ = quorate_ct:start_member(Context, A),
    await(Config, All, ?NEXT_VERSION, false).

held_before_a_start(Config) ->
    [#{dir := Dir} = A, B, C] = All = ?config(members, Config),
    ok = file:write_file(filename:join(Dir, "hold_version"), <<>>),
    ok = restart(Config, All, All),
    ok = stays(Config, All),
    ok = restart(Config, [old(A), old(B), old(C), A, B, C], All),
    ?assertMatch({0, _, _}, cli(Config, B, ["cluster", "version", "--release"])),
    await(Config, All, ?NEXT_VERSION, false).

%% Once the version has risen, the last release refuses the directory.
a_missing_member_is_awaited(Config) ->
    Context = ?config(context, Config),
    [A, B, C] = All = ?config(members, Config),
    ok = restart(Config, [A, B], All),
    ?assertMatch({0, _, _}, cli(Config, A, ["cluster", "version", "--release"])),
    0 = quorate_ct:stop_member(Context, C, "TERM"),
    ok = timer:sleep(?RAISE_MS),
    ok = await(Config, [A, B], ?LAST_VERSION, false),
    ?awaitMatch({match, _}, re:run(element(2, cli(Config, A, ["health"])), "version_waiting")),
    _ = quorate_ct:start_member(Context, C),
    ok = await(Config, All, ?NEXT_VERSION, false),
    0 = quorate_ct:stop_member(Context, C, "TERM"),
    {78, Log} = quorate_ct:failed_start(Context, old(C)),
    quorate_ct:says(Log, "start_failed", ["versions up to 9"]).

an_upgrade_can_be_undone_for_a_week(Before) ->
    Context = ct_clock:settable(?config(context, Before), "members"),
    Config = [{context, Context} | Before],
    [A, _, C] = All = ?config(members, Config),
    Waits = fun(Day) ->
        ok = ct_clock:set(Context, "members", Day * ?DAY_S),
        ok = timer:sleep(?RAISE_MS),
        ok = await(Config, All, ?LAST_VERSION, false),
        ?awaitMatch(#{waits_until := _}, ask(Config, A, cluster_version))
    end,
    ok = restart(Config, All, All),
    Waits(0),
    ?awaitMatch({0, _, _}, cli(Config, A, ["health"])),
    Waits(6),
    ok = restart(Config, [old(C)], All),
    ?awaitMatch(false, is_map_key(waits_until, ask(Config, A, cluster_version))),
    ok = restart(Config, [C], All),
    Waits(6),
    Waits(12),
    ok = ct_clock:set(Context, "members", 13 * ?DAY_S + 60),
    ok = await(Config, All, ?NEXT_VERSION, false),
    #{program := Program} = A,
    New = (quorate_ct:member(Context, "new", [{"new", hd(quorate_ct:free_ports(1))}], []))#{
              program => Program},
    _ = quorate_ct:start_member(Context, New),
    await(Config, [New], ?NEXT_VERSION, false).

%% Internals

old(Member) ->
    Member#{program => upgrade_release:program()}.

restart(Config, Members, All) ->
    lists:foreach(fun(Member) ->
        0 = quorate_ct:stop_member(?config(context, Config), Member, "TERM"),
        _ = quorate_ct:start_member(?config(context, Config), Member),
        quorate_ct:settled(?config(client, Config), All)
    end, Members).

take_snapshots(Config, [First | _] = Members) ->
    true = quorate_ct:await(snapshots, fun() ->
        _ = quorate_ct:ask(?config(client, Config), First, {config_sync, set},
                           [#{filler => crypto:strong_rand_bytes(60000)}]),
        lists:all(fun(#{dir := Dir}) -> filelib:wildcard("*.snap", Dir) =/= [] end, Members)
    end),
    ok.

stays(Config, Members) ->
    ok = timer:sleep(?RAISE_MS),
    await(Config, Members, ?LAST_VERSION, true).

await(Config, Members, Version, IsHeld) ->
    true = quorate_ct:await({version, Version, IsHeld}, fun() ->
        [{V, H} || M <- Members, #{version := V, held := H} <- [ask(Config, M, cluster_version)]]
            =:= [{Version, IsHeld} || _ <- Members]
    end),
    ok.

ask(Config, Member, Function) ->
    quorate_ct:ask(?config(client, Config), Member, {quorum_manager, Function}, []).

cli(Config, #{node := Node}, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate, Words ++ ["-t", atom_to_list(Node),
                                               "--cookie-file", filename:join(Work, "cookie")]).
