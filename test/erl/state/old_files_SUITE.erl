%% SPDX-License-Identifier: Apache-2.0
%% Files or whole volumes of members go back in time, or have a bad block. A key has its state or
%% an error, a deleted key stays deleted, and the remedy that Quorate names works.
-module(old_files_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [ask/4, cli/3, complete/2, create/4, each/3, evicted/2, fill/3, has_finding/3,
                      kill/2, on/2, read/2, recover/2, retry/1, settled/2, start/2, status/2,
                      stop/2, witnessed/3]).

-define(WAIT_MS, 90000).
-define(QUICK, ["--replace-well-ms", "500"]).
-define(NO_EVICTION, ["--sleeping-max", "1000"]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [old_entries_fail_the_first_callers, old_entries_of_one_member, old_states_are_lost,
     old_states_without_eviction, an_old_table_is_refused, an_old_log_brings_no_empty_key,
     one_old_volume, one_old_volume_without_eviction, three_volumes_of_different_times,
     volumes_of_one_moment, bad_blocks].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% The old file has as many items as the log has entries, so a count doesn't show the loss.
old_entries_fail_the_first_callers(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    {Deleted, Kept} = lists:split(5, fill(T, [1], 10)),
    evicted(T, [A]),
    Early = copy(T, A, ["entries.mdb"]),
    delete(T, Deleted),
    New = more(T, 11, 15),
    evicted(T, [A]),
    Late = copy(T, A, ["entries.mdb"]),
    restart_with(T, A, Early),
    ?assertEqual([state_lost], lists:usort(read(T, New))),
    ?assertEqual([1], lists:usort(read(T, Kept))),
    ?assertNot(lists:member(1, read(T, Deleted))),
    ok = await_log(T, A, "event=entries_outdated"),
    ?awaitMatch(true, has_finding(T, A, evicted_lost)),
    restart_with(T, A, Late),
    ?assertEqual([1], lists:usort(read(T, Kept ++ New))).

%% Its log is new, so only the horizon shows that it has entries whose tombstones are gone.
old_entries_of_one_member(Config) ->
    {T, [_, _, C] = Members} = cluster(Config, 3, ?QUICK),
    loses_tombstones(T, Members, C, ["entries.mdb"]).

old_states_are_lost(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    lose_states(T, A, fun() -> evicted(T, [A]) end).

old_states_without_eviction(Config) ->
    {T, [A]} = cluster(Config, 1, ?NO_EVICTION),
    lose_states(T, A, fun() ->
        ?awaitMatch(#{sandboxes_sleeping := 9, sandboxes_evicted := 0}, status(T, A))
    end).

an_old_table_is_refused(Config) ->
    {#{context := Context} = T, [A]} = cluster(Config, 1, ?NO_EVICTION),
    Old = fill(T, [1], 3),
    Early = copy(T, A, ["state.mdb"]),
    New = more(T, 4, 6),
    Late = copy(T, A, ["state.mdb", "state.journal"]),
    stop(T, A),
    put_back(Early),
    {74, Output} = quorate_ct:failed_start(Context, A),
    ?assertMatch({_, _}, binary:match(Output, <<"state.mdb is older than state.journal">>)),
    put_back(Late),
    start(T, A),
    settled(T, [A]),
    ?assertEqual([1], lists:usort(read(T, Old ++ New))).

%% As in a copy in alphabetical order: only the newest changes are lost.
an_old_log_brings_no_empty_key(Config) ->
    {T, [A]} = cluster(Config, 1, []),
    Old = fill(T, [1], 10),
    evicted(T, [A]),
    Early = copy(T, A, ["*.wal", "log"]),
    _ = more(T, 11, 15),
    evicted(T, [A]),
    restart_with(T, A, Early),
    ?assertEqual([1], lists:usort(read(T, Old))).

one_old_volume(Config) ->
    {T, Members} = cluster(Config, 3, ?QUICK),
    {Leader, _} = quorate_ct:leader(map_get(worker, T), Members),
    loses_tombstones(T, Members, Leader, ["*"]).

%% All members restart, so no leader has its acknowledgements.
one_old_volume_without_eviction(Config) ->
    {T, [A, B, C] = Members} = cluster(Config, 3, ?QUICK ++ ?NO_EVICTION),
    {Deleted, Kept} = lists:split(5, fill(T, [3], 10)),
    Early = snapshot(T, [C], ["*"]),
    delete(T, Deleted),
    witnessed(T, A, Members),
    [kill(T, M) || M <- Members],
    [start(T, M) || M <- [A, B]],
    rejoins(T, Members, C, Early, {Deleted, Kept}).

%% The two older volumes start first, and form a majority until the newest volume is there.
three_volumes_of_different_times(Config) ->
    {T, [A, B, C] = Members} = cluster(Config, 3, []),
    {Deleted, Kept} = lists:split(5, fill(T, [3], 10)),
    evicted(T, Members),
    Early = snapshot(T, [A, B], ["*"]),
    delete(T, Deleted),
    forgotten(T, Members, Kept),
    witnessed(T, C, Members),
    [kill(T, M) || M <- Members],
    put_back(Early),
    [start(T, M) || M <- [A, B]],
    _ = quorate_ct:await_leader(map_get(worker, T), [A, B]),
    start(T, C),
    [ok = await_log(T, M, "event=outdated") || M <- [A, B]],
    ?awaitMatch(true, has_finding(T, C, member_outdated)),
    %% Nobody has removed it, and only a recovery helps.
    ?awaitMatch(true, has_finding(T, A, no_quorum)),
    {_, Health, _} = cli(T, A, ["health"]),
    ?assertEqual(nomatch, re:run(Health, "was\\s+removed"), Health),
    [?assertMatch({error, _}, ask(T, M, {quorate, sandbox}, [hd(Deleted), #{timeout => 500}]))
     || M <- Members],
    [kill(T, M) || M <- Members],
    [start(T, M) || M <- [A, C]],
    ?awaitMatch(#{quorum := false, members_up := 1, members_outdated := 2}, status(T, C)),
    ?awaitMatch(#{quorum := false, members_up := 1}, status(T, A)),
    [kill(T, M) || M <- [A, C]],
    ?assertEqual([], lists:flatmap(fun set_aside/1, Members)),
    {Next, _} = recover(T, [C]),
    ?assertEqual([1], lists:usort(read(Next, Kept))),
    ?assertEqual([not_found], lists:usort(read(Next, Deleted))).

volumes_of_one_moment(Config) ->
    {T, Members} = cluster(Config, 3, []),
    {Deleted, Kept} = lists:split(5, fill(T, [3], 10)),
    evicted(T, Members),
    Early = snapshot(T, Members, ["*"]),
    delete(T, Deleted),
    forgotten(T, Members, Kept),
    [kill(T, M) || M <- Members],
    put_back(Early),
    [start(T, M) || M <- Members],
    settled(T, Members),
    [complete(T, M) || M <- Members],
    ?assertEqual([1], lists:usort(read(T, Deleted ++ Kept))),
    [?assertMatch(#{members_outdated := 0}, status(T, M)) || M <- Members].

%% A scan makes LMDB assert on a leaf of zeros, and a lookup fails. Wild offsets may raise a fault.
bad_blocks(Config) ->
    {#{context := Context} = T, [#{dir := Dir} = A]} = cluster(Config, 1, []),
    Ids = fill(T, [1], 200),
    evicted(T, [A]),
    stop(T, A),
    Whole = files([A], ["*"]),
    lists:foreach(fun({Name, Key, Message}) ->
        File = filename:join(Dir, Name),
        {ok, Bytes} = file:read_file(File),
        ok = file:write_file(File, damaged(Bytes, Key, zeros)),
        {74, Output} = quorate_ct:failed_start(Context, A),
        ?assertMatch({{match, _}, _}, {re:run(Output, Message), Output}),
        put_back(Whole),
        ok = file:write_file(File, damaged(Bytes, Key, wild)),
        ?assertMatch({Code, _, _} when Code < 128,
                     quorate_ct:run(Context, quorate, ["recover", "plan", Dir])),
        put_back(Whole)
    end, [{"entries.mdb", <<"vkey-150">>, "event=file_damaged file=\\S*/entries.mdb"},
          {"state.mdb", <<"key-190", 0>>, "event=(file_damaged|start_failed) .*state.mdb"}]),
    start(T, A),
    settled(T, [A]),
    ?assertEqual([1], lists:usort(read(T, Ids))).

%% Damages the leaf of a key, and its free copies. In some runs the same bytes are also in a branch
%% page or in a value, where damage would end the start before any scan.
damaged(Bytes, Key, Fill) ->
    [case lists:member(Key, leaf_keys(Page)) of
         false -> Page;
         true when Fill =:= zeros -> <<0:4096/unit:8>>;
         true -> [binary:part(Page, 0, 16), binary:copy(<<16#70, 16#0e>>, 2040)]
     end || <<Page:4096/binary>> <= Bytes].

%% A page has its number, flags (2: a leaf) and the end of its offsets. Each offset leads to a node,
%% which has the size of its value, flags, and its key.
leaf_keys(<<_:80, 2:16/native, End:16/native, _:16, Offsets:(End - 16)/binary, _/binary>> = Page) ->
    [Key || <<At:16/native>> <= Offsets,
            <<_:At/binary, _:48, Size:16/native, Key:Size/binary, _/binary>> <- [Page]];
leaf_keys(_) ->
    [].

%% Shared steps

lose_states(T, A, Settle) ->
    Old = fill(T, [1], 3),
    Stateless = <<"stateless">>,
    {ok, _} = ask(T, A, {quorate, create_sandbox},
                  [Stateless, ct_counter:spec(#{save => false}), #{checkpoint => manual}]),
    [ok] = each(T, fun ct_evicting:sleep/1, [Stateless]),
    Early = copy(T, A, ["state.mdb", "state.journal"]),
    [Accepted, Restored, Changed] = New = more(T, 4, 6),
    ok = ct_backup:fill(map_get(worker, T), A, {1, 1}, fun(N) -> N end),
    Server = on(T, fun() ->
        ct_server:configure(#{options => #{sleep_after => 200}}),
        {ok, _} = ct_server:call(<<"s">>, {add, first}),
        quorate_server:id({ct_server, <<"s">>})
    end),
    Lost = lists:sort([Server, ct_backup:id(1) | New]),
    Settle(),
    [?assertEqual([], missing_in_backup(T, A, Name)) || Name <- ["good", "pruned"]],
    restart_with(T, A, Early),
    ?assertEqual([1], lists:usort(read(T, Old))),
    are_lost(T, A, Lost),
    ?assertEqual({ok, 0}, get(T, Stateless)),

    %% Calls and new specifications don't accept the loss.
    [?assertMatch({error, _}, get(T, Id)) || Id <- Lost],
    ok = ask(T, A, {quorate, change_sandbox}, [Changed, #{spec => ct_counter:spec()}]),
    [?awaitMatch({ok, #{status := {failed, state_lost}}}, ask(T, A, {quorate, sandbox}, [Id]))
     || Id <- Lost],
    are_lost(T, A, Lost),
    ?assertEqual({error, state_lost}, ask(T, A, {state_replicator, get_state}, [Changed])),
    ?assertEqual({error, state_lost}, ask(T, A, {cluster_merger, peek}, [Changed])),

    %% Later series are partial, so they don't displace the last complete backup.
    Pruned = repository(T, "pruned"),
    [{1, _, _} = cli(T, A, ["backup", "create", Pruned, "--full"]) || _ <- [1, 2]],
    {0, Json, _} = ct_evicting:run(T, ["backup", "prune", Pruned, "--keep", "2", "-o", "json"]),
    ?assertMatch(#{<<"backups_deleted">> := 0}, ct_json:decode(Json)),

    %% The restore of a copy without a state doesn't accept the loss either.
    {ok, #{epoch := Epoch}} = ask(T, A, {quorate, sandbox}, [Changed]),
    {ok, Copy} = ask(T, A, {conflict_resolver, keep_copy}, [Changed, Epoch, undefined, #{}]),
    ?assertMatch({error, {start_failed, _}},
                 on(T, fun() -> quorate:restore_copy(Changed, Copy) end)),
    ?awaitMatch({ok, #{status := {failed, state_lost}}}, ask(T, A, {quorate, sandbox}, [Changed])),

    Remedy = ct_evicting:remedy(T, A, sandboxes_failed, "backup restore"),
    [?assertMatch({0, _, _}, Remedy(#{"URL" => repository(T, "good"), "ID" => binary_to_list(Id)}))
     || Id <- [Restored, Server]],
    ?assertEqual({ok, 1}, get(T, Restored)),
    ?assertMatch({ok, [_]}, on(T, fun() -> quorate_server:peek({ct_server, <<"s">>}) end)),
    {0, _, Said} = cli(T, A, ["sandbox", "retry", binary_to_list(Accepted)]),
    ?assertNotEqual(nomatch, string:find(Said, "which starts empty")),
    ?assertNotEqual(nomatch, string:find(element(2, cli(T, A, ["audit"])), "retry_sandbox")),
    ?awaitMatch({ok, 0}, get(T, Accepted)),
    ?assertEqual(Lost -- [Accepted, Restored, Server], missing_in_backup(T, A, "later")).

%% The second backup in the repository is incremental.
are_lost(T, A, Ids) ->
    ?assertEqual([state_lost], lists:usort(read(T, Ids))),
    ?assertEqual(Ids, missing_in_backup(T, A, "later")),
    on(T, fun() ->
        ?assertEqual({error, state_lost}, quorate_server:peek({ct_server, <<"s">>})),
        {ok, Stream} = quorate_server:stream(ct_server),
        ?assertMatch({<<"s">>, {error, state_lost}, _}, quorate_server:next(Stream))
    end).

missing_in_backup(T, A, Name) ->
    {Code, Json, _} = cli(T, A, ["backup", "create", repository(T, Name), "-o", "json"]),
    Ids = maps:get(<<"unreadable">>, ct_json:decode(Json), []),
    ?assertEqual(min(1, length(Ids)), Code),
    lists:sort(Ids).

repository(#{context := #{work := Work}}, Name) -> filename:join(Work, Name).

loses_tombstones(T, Members, Old, Names) ->
    {Deleted, Kept} = lists:split(5, fill(T, [3], 10)),
    evicted(T, Members),
    ?awaitMatch(#{entries := 10}, status(T, Old)),
    Early = snapshot(T, [Old], Names),
    delete(T, Deleted),
    forgotten(T, Members, Kept),
    kill(T, Old),
    rejoins(T, Members, Old, Early, {Deleted, Kept}).

rejoins(T, Members, Old, Early, {Deleted, Kept}) ->
    Others = Members -- [Old],
    settled(T, Others),
    put_back(Early),
    start(T, Old),
    ok = await_log(T, Old, "event=outdated"),
    ?awaitMatch([_], set_aside(Old)),
    Voters = lists:sort([{Node, voter} || #{node := Node} <- Members]),
    %% Until it is replaced, the outdated member is a voter under the same name.
    ok = await_log(T, hd(Others), "event=member_outdated"),
    ?awaitMatch(#{members_outdated := 0}, status(T, hd(Others))),
    [?awaitMatch(Voters, standings(T, M)) || M <- Others],
    settled(T, Members),
    complete(T, Old),
    ?awaitMatch(false, has_finding(T, hd(Others), member_outdated)),
    kill(T, hd(Others)),
    settled(T, [Old | tl(Others)]),
    ?assertEqual([1], lists:usort(read(T, Kept))),
    ?assertEqual([not_found], lists:usort(read(T, Deleted))).

%% Waits until the tombstones are dropped.
forgotten(T, Members, Kept) ->
    [?awaitMatch(0, map_get(entries, status(T, M)) - length(Kept)) || M <- Members].

standings(T, Member) ->
    Members = ask(T, Member, {quorate, members}, []),
    lists:sort([{Name, Standing} || #{name := Name, standing := Standing} <- Members]).

set_aside(#{dir := Dir}) -> filelib:wildcard(filename:join(Dir, "before-*/identity")).

cluster(Config, Size, Args) ->
    {#{worker := Worker} = T, Members, _} = ct_evicting:cluster(Config, Size, Args),
    ok = quorate_ct:load(Worker, [?MODULE]),
    {T, Members}.

more(T, First, Last) -> create(T, [1], lists:seq(First, Last), ct_counter:spec()).

delete(T, Ids) -> each(T, fun(Id) -> ok = retry(fun() -> quorate:stop_sandbox(Id) end) end, Ids).

get(T, Id) -> hd(each(T, fun(One) -> quorate:call(One, get, 20000) end, [Id])).

await_log(#{context := Context}, Member, Text) -> ct_fleet:await_log(Context, Member, Text).

%% Files

files(Members, Patterns) ->
    Paths = [filename:join(Dir, Pattern) || #{dir := Dir} <- Members, Pattern <- Patterns],
    {Paths, [{File, Bytes} || File <- matching(Paths), {ok, Bytes} <- [file:read_file(File)]]}.

%% Also deletes later files: `progress', for example, appears up to a second after the start.
put_back({Paths, Files}) ->
    [ok = file:delete(File) || File <- matching(Paths), not lists:keymember(File, 1, Files)],
    [ok = file:write_file(File, Bytes) || {File, Bytes} <- Files].

matching(Paths) ->
    lists:filter(fun filelib:is_regular/1, lists:flatmap(fun filelib:wildcard/1, Paths)).

%% After a stop the table has all states.
copy(T, Member, Patterns) ->
    stop(T, Member),
    Files = files([Member], Patterns),
    start(T, Member),
    settled(T, [Member]),
    Files.

%% Of one moment, like the snapshot of a volume.
snapshot(#{context := Context}, Members, Patterns) ->
    [signal(Context, M, "STOP") || M <- Members],
    Files = files(Members, Patterns),
    [signal(Context, M, "CONT") || M <- Members],
    Files.

signal(Context, #{node := Node}, Signal) ->
    [Name, _] = string:split(atom_to_list(Node), "@"),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, Name), Signal).

restart_with(T, Member, Files) ->
    kill(T, Member),
    put_back(Files),
    start(T, Member),
    settled(T, [Member]).
