%% SPDX-License-Identifier: Apache-2.0
%% The database, or the directory of the only member, goes back in time or loses rows. Each case
%% begins with an empty database, and ends with the remedy that brings all surviving states back.
-module(postgres_losses_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_database, [sql/2, path/2]).
-import(ct_backup, [id/1]).
-import(ct_eviction, [kill/1]).
-import(ct_postgres, [has_states/2, await_sql/3, ask/4, await_status/2, json/2, refused/3,
                      where/1]).

-define(ALL, 1000).

suite() -> [{timetrap, {seconds, 180}}].

all() ->
    [a_restored_volume, a_volume_without_the_last_second, three_volumes, a_recovered_volume,
     the_last_evictions, lost_deletions, deleted_entries, a_backup_without_entries,
     deleted_states, an_earlier_file_of_entries, the_previous_release, partitioned_tables].

init_per_suite(Given) ->
    Config = ct_database:open(postgres_losses, Given),
    [{client, quorate_ct:node(?config(context, Config), "client")} | Config].

end_per_suite(Config) -> ct_database:close(Config).

init_per_testcase(Case, Config) ->
    disconnect(Config),
    sql(Config, "SET client_min_messages = warning; DROP SCHEMA IF EXISTS quorate CASCADE"),
    [{members, [member(Config, atom_to_list(Case))]} | Config].

end_per_testcase(_, Config) ->
    case quorate_ct:is_running(?config(context, Config), member(Config)) of
        true -> kill(Config);
        false -> ok
    end.

%% The log is older than the database

a_restored_volume(Config) ->
    start(0, Config),
    fill(1, 20, 0, Config),
    #{cluster := Cluster} = ct_postgres:status(Config),
    copy(Config, "earlier"),
    start(0, Config),
    fill(21, 40, 0, Config),
    copy(Config, "newest"),
    put_back(Config, "earlier"),
    is_fenced(0, Config),
    {error, _} = ask(Config, quorate, create_sandbox, [id(30), ct_any_term:spec(true)]),
    _ = refused(Config, ["backup", "create", path(Config, "none"), "--timeout", "3s"],
                {75, "PostgreSQL"}),
    _ = refused(Config, ["store", "accept"], {78, "nothing to accept"}),
    %% The verdict stays when the log has passed the database.
    Stored = binary_to_integer(sql(Config, "SELECT epoch FROM quorate.clusters")),
    true = quorate_ct:await(passed, fun() ->
        ok = ask(Config, backup_manager, note, [#{failed => true}]),
        maps:get(epoch, ask(Config, backup_manager, status, [])) > Stored + 10
    end),
    kill(Config),
    is_fenced(0, Config),
    kill(Config),
    put_back(Config, "newest"),
    start(0, Config),
    has_all(40, Config),
    kill(Config),
    New = [{members, [member(Config, "adopter")]} | Config],
    launch(0, New),
    _ = await_status(New, held),
    _ = json(New, ["store", "adopt", "--force", "--cluster", binary_to_list(Cluster)]),
    has_all(40, New),
    kill(New).

%% No beat has followed the creations, and the log has no sandbox at all.
a_volume_without_the_last_second(Config) ->
    start(?ALL, Config),
    copy(Config, "empty"),
    Epoch = sql(Config, "SELECT epoch FROM quorate.clusters"),
    start(?ALL, Config),
    fill(1, 20, ?ALL, Config),
    kill(Config),
    disconnect(Config),
    sql(Config, ["UPDATE quorate.clusters SET epoch = ", Epoch]),
    put_back(Config, "empty"),
    is_fenced(?ALL, Config),
    await_sql(Config, 20, "states WHERE birth > 1").

%% One restored volume fences nobody, and three fence every member.
three_volumes(Config) ->
    Voters = lists:zip(["t1", "t2", "t3"], quorate_ct:free_ports(3)),
    Members = [member(Config, Name, Voters) || {Name, _} <- Voters],
    [First | _] = Each = [[{members, [Member]} | Config] || Member <- Members],
    Others = [{members, tl(Members)} | Config],
    Start = fun(Some) ->
        _ = [spawn_member(0, [{members, [Member]} | Config]) || Member <- Some],
        ct_backup:await_version(?config(client, Config), Some)
    end,
    Copy = fun(One) -> filename:basename(dir(One)) ++ ".copy" end,
    Start(Members),
    _ = await_status(Others, ready),
    fill(1, 20, 0, Others),
    _ = [copy(One, Copy(One)) || One <- Each],
    Start(Members),
    _ = await_status(Others, ready),
    fill(21, 41, 0, Others),
    ok = ask(Others, quorate, stop_sandbox, [id(41)]),
    %% Both others get all that is committed, so the old volume's vote can't elect a shorter log.
    kill(First),
    _ = quorate_ct:settled(?config(client, Config), tl(Members)),
    _ = [kill(One) || One <- tl(Each)],
    put_back(First, Copy(First)),
    spawn_member(0, First),
    Start(tl(Members)),
    _ = await_status(Others, ready),
    has_all(40, Others),
    end_per_testcase(three_volumes, First),
    _ = [kill(One) || One <- tl(Each)],
    _ = [put_back(One, Copy(One)) || One <- Each],
    Start(Members),
    _ = await_status([{members, Members} | Config], fenced),
    await_sql(Config, 40, "states WHERE birth > 1"),
    [kill(One) || One <- Each].

%% Of the sandboxes that the log has missed, some are evicted, and one is deleted.
a_recovered_volume(Config) ->
    start(10, Config),
    fill(1, 20, 10, Config),
    #{cluster := Cluster} = ct_postgres:status(Config),
    copy(Config, "survivor"),
    start(10, Config),
    fill(21, 51, 10, Config),
    ok = ask(Config, quorate, stop_sandbox, [id(51)]),
    kill(Config),
    put_back(Config, "survivor"),
    is_fenced(10, Config),
    kill(Config),
    {0, _, _} = quorate_ct:run(?config(context, Config), quorate,
                               ["recover", "apply", dir(Config), "--cluster",
                                binary_to_list(Cluster)], #{}),
    start(10, Config),
    has_all(50, Config),
    ?assertMatch(#{<<"sandboxes">> := 50},
                 json(Config, ["backup", "create", path(Config, "recovered")])),
    fill(51, 52, 10, Config),
    has_all(52, Config).

%% The database is older than the log

%% A restart has made the member forget the beat, and the lost commits have only evicted.
the_last_evictions(Config) ->
    start(20, Config),
    fill(1, 40, 20, Config),
    kill(Config),
    disconnect(Config),
    sql(Config, "CREATE TABLE public.items AS TABLE quorate.evicted;"
                "CREATE TABLE public.beats AS TABLE quorate.clusters"),
    start(0, Config),
    ct_eviction:await_loaded(0, Config),
    kill(Config),
    disconnect(Config),
    sql(Config, "DELETE FROM quorate.evicted; INSERT INTO quorate.evicted TABLE public.items;"
                "UPDATE quorate.clusters SET beat = (SELECT beat FROM public.beats)"),
    launch(0, Config),
    none_is_new(1, 40, Config),
    _ = await_status(Config, suspect),
    _ = json(Config, ["store", "accept"]),
    _ = await_status(Config, ready),
    none_is_new(1, 40, Config),
    accept_loss(Config),
    has_all(40, Config).

%% Many of the deleted ids share their bucket with an id that stays.
lost_deletions(Config) ->
    Gone = lists:seq(301, 600),
    start(0, Config),
    fill(1, 600, 0, Config),
    sql(Config, ["CREATE TABLE public.all_states AS TABLE quorate.states;"
                 "CREATE TABLE public.all_items AS TABLE quorate.evicted"]),
    _ = [ok = ask(Config, quorate, stop_sandbox, [id(N)]) || N <- Gone],
    await_sql(Config, 300, "evicted WHERE alarm >= 0"),
    %% TRUNCATE could end in a deadlock with a statement of the member.
    sql(Config, "UPDATE quorate.clusters SET beat = 0;"
                "DELETE FROM quorate.states; DELETE FROM quorate.evicted;"
                "INSERT INTO quorate.states TABLE public.all_states;"
                "INSERT INTO quorate.evicted TABLE public.all_items"),
    _ = await_status(Config, suspect),
    {ok, _} = ask(Config, store_manager, accept, []),
    _ = await_status(Config, ready),
    ?assertEqual([], [N || N <- Gone, element(1, ask(Config, quorate, sandbox, [id(N)])) =:= ok]),
    has_all(300, Config),
    await_sql(Config, 300, "states WHERE birth > 1").

deleted_entries(Config) ->
    start(0, Config),
    fill(1, 40, 0, Config),
    sql(Config, "DELETE FROM quorate.evicted WHERE id LIKE 'user-2%'"),
    none_is_new(1, 40, Config),
    %% They are back before anybody has accepted anything.
    [?awaitMatch({ok, _}, ask(Config, quorate, sandbox, [id(N)])) || N <- [2, 20, 29]],
    accept_loss(Config),
    has_all(40, Config).

a_backup_without_entries(Config) ->
    Create = ["backup", "create", path(Config, "repository")],
    start(0, Config),
    fill(1, 40, 0, Config),
    sql(Config, "DELETE FROM quorate.evicted WHERE id LIKE 'user-2%'"),
    _ = refused(Config, Create, {75, "evicted sandboxes were lost"}),
    accept_loss(Config),
    ?assertMatch(#{<<"sandboxes">> := 40}, json(Config, Create)).

%% user-1 loses its state, and user-2 its entry too.
deleted_states(Config) ->
    start(0, Config),
    fill(1, 20, 0, Config),
    sql(Config, ["DELETE FROM quorate.states WHERE id IN ('user-1', 'user-2');"
                 "DELETE FROM quorate.evicted WHERE ", where(id(2))]),
    none_is_new(1, 20, Config),
    ?awaitMatch({error, state_lost}, ask(Config, quorate, sandbox, [id(2)])),
    has_states(Config, [3, 20]),
    accept_loss(Config),
    {1, Output, _} = ct_backup:run(?config(context, Config), ct_postgres:target(Config),
                                   ["backup", "create", path(Config, "partial"), "-o", "json"]),
    ?assertMatch(#{<<"unreadable">> := [<<"user-1">>]}, ct_json:decode(Output)),
    Worker = quorate_ct:worker(?config(context, Config), "worker", [member(Config)], #{}),
    _ = quorate_ct:await_worker(?config(client, Config), member(Config), Worker),
    ?assertMatch({error, _}, ask(Config, quorate, wake, [id(1)])),
    ct_postgres:await_sandbox(Config, id(1), {failed, state_lost}),
    %% The failed start doesn't accept the loss, and neither does a new specification.
    ok = ask(Config, quorate, change_sandbox, [id(1), #{spec => ct_any_term:spec(false)}]),
    ct_postgres:await_sandbox(Config, id(1), {failed, state_lost}),
    [?assertEqual({error, state_lost}, ask(Config, state_replicator, Read, [id(1)]))
     || Read <- [recover_state, get_state]],
    {1, Later, _} = ct_backup:run(?config(context, Config), ct_postgres:target(Config),
                                  ["backup", "create", path(Config, "partial"), "-o", "json"]),
    ?assertMatch(#{<<"unreadable">> := [<<"user-1">>]}, ct_json:decode(Later)),
    ok = quorate_ct:kill_node(?config(context, Config), Worker).

%% The states are on the member. Its file has as many entries as the log counts, but other ones.
an_earlier_file_of_entries(Given) ->
    #{args := Args} = Member = member(Given),
    Config = [{members, [Member#{args := ["--state-store", "members" | Args]}]} | Given],
    File = filename:join(dir(Config), "entries.mdb"),
    start(20, Config),
    fill(1, 20, 20, Config),
    fill(21, 40, 20, Config),
    timer:sleep(1000),
    kill(Config),
    {ok, Earlier} = file:read_file(File),
    start(20, Config),
    [ok = ask(Config, quorate, pin, [id(N)]) || N <- lists:seq(1, 20)],
    ct_eviction:await_loaded(20, Config),
    copy(Config, "whole"),
    ok = file:write_file(File, Earlier),
    launch(20, Config),
    Create = ["backup", "create", path(Config, "members")],
    _ = refused(Config, Create, {75, "evicted sandboxes were lost"}),
    kill(Config),
    put_back(Config, "whole"),
    start(20, Config),
    ?assertMatch(#{<<"sandboxes">> := 40}, json(Config, Create)).

%% Its schema opens, and its member keeps working after this release has added to the schema.
the_previous_release(Given) ->
    Program = upgrade_release:program(),
    Config = [{members, [(member(Given))#{program => Program}]} | Given],
    start(0, Config),
    fill(1, 20, 0, Config),
    #{args := Args} = Other = member(Config, "other"),
    New = [{members, [Other#{args := ["--postgres-hold=false" | Args]}]} | Config],
    start(0, New),
    await_sql(Config, 1, "clusters WHERE states = 20"),
    kill(New),
    fill(21, 41, 0, Config),
    ok = ask(Config, quorate, stop_sandbox, [id(41)]),
    has_all(40, Config),
    kill(Config),
    start(0, Given),
    has_all(40, Given).

%% Rows of different partitions have the same ctid. The schema is from the last release, whose
%% member keeps working with the functions that this release has replaced.
partitioned_tables(Given) ->
    _ = test_postgres:partition(ct_database:server(Given)),
    Program = upgrade_release:program(),
    Config = [{members, [(member(Given))#{program => Program}]} | Given],
    start(0, Config),
    #{args := Args} = Other = member(Config, "upgraded"),
    New = [{members, [Other#{args := ["--postgres-hold=false" | Args]}]} | Config],
    start(0, New),
    kill(New),
    fill(1, 60, 0, Config),
    ?assertEqual(<<"4">>, sql(Config, "SELECT count(DISTINCT tableoid) FROM quorate.states")),
    [ok = ask(Config, quorate, stop_sandbox, [id(N)]) || N <- lists:seq(31, 60)],
    has_all(30, Config),
    await_sql(Config, 30, "states WHERE birth > 1"),
    await_sql(Config, 30, "evicted WHERE alarm >= 0"),
    kill(Config),
    %% The beat of a minute later removes the tombstones, and nothing else.
    sql(Config, "UPDATE quorate.clusters SET horizon = 1::bigint << 62;"
                "SELECT quorate.prune_evicted(b), quorate.beat(b, 0, 0, 0, 0, 0) FROM (SELECT"
                " ARRAY[1, key, owner, generation, system_id, timeline, 0, 0] AS b"
                " FROM quorate.clusters) c"),
    ?assertEqual(<<"30|30">>, sql(Config, "SELECT (SELECT count(*) FROM quorate.evicted), count(*)"
                                          " FROM quorate.states WHERE birth <> 1")).

%% Helpers

member(Config) -> hd(?config(members, Config)).

member(Config, Name) -> member(Config, Name, lists:zip([Name], quorate_ct:free_ports(1))).

member(Config, Name, Voters) ->
    quorate_ct:member(?config(context, Config), Name, Voters, ct_cluster:long_leases()).

dir(Config) -> maps:get(dir, member(Config)).

spawn_member(Kept, Config) ->
    #{args := Args} = Member = member(Config),
    _ = quorate_ct:start_member(?config(context, Config),
                                Member#{args := ct_eviction:keep(Kept) ++ Args}),
    ok.

launch(Kept, Config) ->
    spawn_member(Kept, Config),
    ct_backup:await_version(?config(client, Config), ?config(members, Config)).

start(Kept, Config) ->
    launch(Kept, Config),
    _ = await_status(Config, ready),
    ok.

fill(From, To, Kept, Config) ->
    ok = ct_backup:fill(?config(client, Config), member(Config), {From, To}, fun(N) -> N end),
    ct_eviction:await_loaded(Kept, Config).

%% The last statement of a killed member may still be running.
disconnect(Config) ->
    ?awaitMatch(<<>>, ct_database:disconnect(Config)).

%% Ends the member first.
copy(Config, Name) ->
    kill(Config),
    cp(Config, dir(Config), path(Config, Name)).

cp(Config, From, To) ->
    {0, _, _} = quorate_ct:run(?config(context, Config), "/bin/cp", ["-a", From, To], #{}),
    ok.

put_back(Config, Name) ->
    ok = file:del_dir_r(dir(Config)),
    cp(Config, path(Config, Name), dir(Config)).

is_fenced(Kept, Config) ->
    launch(Kept, Config),
    _ = await_status(Config, fenced),
    #{findings := Findings} = ask(Config, health_checker, perform_health_check, []),
    ?assertMatch([<<"the members' data is older than the database", _/binary>>],
                 [Detail || #{name := postgres_fenced, detail := Detail} <- Findings]).

none_is_new(From, To, Config) ->
    ?assertEqual([], [N || N <- lists:seq(From, To),
                           ask(Config, quorate, sandbox, [id(N)]) =:= {error, not_found}]).

accept_loss(Config) ->
    true = quorate_ct:await(reported, fun() ->
        lists:member(evicted_lost, ct_backup:findings(?config(client, Config), member(Config)))
    end),
    ct_postgres:accept_loss(Config).

has_all(Count, Config) ->
    Ids = lists:sort([id(N) || N <- lists:seq(1, Count)]),
    ?awaitMatch(Ids, case ask(Config, quorate, sandboxes, []) of
                         {error, _} = Error -> Error;
                         All -> [Id || #{id := Id} <- All]
                     end),
    has_states(Config, lists:seq(1, Count)).
