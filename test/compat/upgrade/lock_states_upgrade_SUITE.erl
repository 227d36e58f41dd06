%% SPDX-License-Identifier: Apache-2.0
%% A release with cluster version 7 never gets the record of a lock, which it would take for a
%% sandbox. And a recovery outwaits holders even if its survivor has missed the raise to version 8.
-module(lock_states_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_stored_locks, [ask/4, hold/4, locks/3, read/2]).

-define(OLD, "0.11.0").
-define(LONG_MS, 60000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_merge_waits_for_the_upgrade, a_restore_is_refused, a_survivor_has_missed_the_raise].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

a_merge_waits_for_the_upgrade(Config) ->
    Context = ?config(context, Config),
    Booted = ct_nodes:boot(Context, "target", #{ebin => upgrade_release:path(?OLD, "ebin")}),
    Old = ct_nodes:run_application(Booted, []),
    Box = ct_nodes:create(Old, box),
    Node = ct_nodes:start(Context, "source"),
    Source = ct_stored_locks:await_version(ct_stored_locks:embedded(Node)),
    Epoch = hold(Source, <<"held">>, kept, ?LONG_MS),
    ok = quorate_ct:call(Node, logger, set_primary_config, [level, notice]),
    Log = filename:join(map_get(work, Context), "source-notices.log"),
    Handler = [file, logger_std_h, #{config => #{file => Log}}],
    ok = quorate_ct:call(Node, logger, add_handler, Handler),
    ok = ct_nodes:connect([Old, Node]),
    ?awaitMatch({_, _}, binary:match(element(2, file:read_file(Log)), <<"locks">>)),
    ?assertEqual(ok, locks(Source, renew_lock, [<<"held">>, Epoch])),
    ok = quorate_ct:call(Old, application, stop, [quorate]),
    ok = quorate_ct:kill_node(Context, Old),
    New = ct_nodes:start(Context, "target"),
    ok = ct_nodes:connect([New, Node]),
    true = ct_nodes:await_one([New, Node]),
    ct_nodes:kept(New, Box),
    ?assertEqual({ok, kept}, read(ct_stored_locks:embedded(New), <<"held">>)).

a_restore_is_refused(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [New] = quorate_ct:members(Context, ["new"]),
    At = ct_stored_locks:await_version(ct_stored_locks:at(Client, New)),
    _ = hold(At, <<"held">>, kept, ?LONG_MS),
    Url = filename:join(Work, "backups"),
    _ = ct_backup:json(Context, ct_backup:target(Context, New), ["backup", "create", Url]),
    Old = start_old(Context, Client),
    [begin
         {Code, _, Errors} = quorate_ct:run(Context, Program,
                                            ["backup", "restore", Url, "--sandbox", "held"],
                                            #{env => ct_backup:target(Context, Old)}),
         ct:log("~ts", [Errors]),
         ?assertNotEqual(0, Code),
         ?assertEqual([], ask(ct_stored_locks:at(Client, Old), quorate, sandboxes, []))
     end || Program <- [quorate, map_get(program, Old)]].

%% Its directory is as after `prepare', when the other members commit the raise without it.
a_survivor_has_missed_the_raise(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Voters = lists:zip(["a", "b", "c"], quorate_ct:free_ports(3)),
    [#{dir := Dir} = Old | _] = Members = [start_old(Context, Name, Voters) || {Name, _} <- Voters],
    _ = quorate_ct:await_leader(Client, Members),
    ?awaitMatch(#{cluster_version := 7}, quorate_ct:ask(Client, Old, {quorate, status}, [])),
    [quorate_ct:kill_member(Context, Member) || Member <- Members],
    File = filename:join(Dir, "identity"),
    {ok, Identity} = file:read_file(File),
    [Before, After] = binary:split(Identity, <<"cluster_version 7">>),
    ok = file:write_file(File, [Before, "cluster_version 8", After]),
    #{<<"cluster">> := Cluster} = ct_cli:plan(Config, [Old]),
    {0, _} = ct_cli:recover(Config, ["apply", Dir, "--cluster", binary_to_list(Cluster)]),
    New = quorate_ct:start_member(Context, maps:remove(program, Old)),
    At = ct_stored_locks:await_version(ct_stored_locks:at(Client, New)),
    ?assertMatch({error, {recovering, _}}, locks(At, acquire_lock, [<<"id">>])).

start_old(Context, Client) ->
    Member = start_old(Context, "old", lists:zip(["old"], quorate_ct:free_ports(1))),
    ?awaitMatch(#{cluster_version := 7}, quorate_ct:ask(Client, Member, {quorate, status}, [])),
    Member.

start_old(Context, Name, Voters) ->
    Member = quorate_ct:member(Context, Name, Voters, []),
    Program = upgrade_release:path(?OLD, "priv/quorate"),
    quorate_ct:start_member(Context, Member#{program => Program}).
