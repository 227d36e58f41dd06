%% SPDX-License-Identifier: Apache-2.0
%% Files that a member sets aside are deleted once they are redundant. Health and each erasure name
%% the files that stay, and an outdated member sets aside no files that a state needs.
-module(set_aside_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [ask/4, cli/3, complete/2, fill/3, join/3, kill/2, read/2, retry/1,
                      settled/2, start/2, stop/2, witnessed/3]).

-define(STANDBYS, ["--voters", "3", "--replace-well-ms", "500", "--sleeping-max", "1000"]).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [a_handover_gives_disk_space_back, a_lost_voter_keeps_its_files,
     a_standby_keeps_its_files_after_a_recovery,
     an_outdated_member_waits_for_its_vote, needed_files_are_not_set_aside].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% The steps are those of docs/operations/hosts.md.
a_handover_gives_disk_space_back(Config) ->
    {#{worker := Worker} = T, [A, B, C], [D | _]} = ct_evicting:cluster(Config, 3, ?STANDBYS),
    ok = ct_fleet:fill(Worker, 45),
    ok = ct_fleet:save_all(Worker, 45, rand:bytes(1024 * 1024)),
    [ok = stop_sandbox(T, A, integer_to_binary(N)) || N <- lists:seq(4, 45)],
    complete(T, A),
    Before = state_bytes(C),
    ready(T, join(T, D, A)),
    stop(T, C),
    ?awaitMatch(false, is_map_key(map_get(node, C), standings(T, A))),
    ready(T, start(T, C)),
    ?awaitMatch([], folders(C)),
    %% 42 MiB were deleted, and the file grows in steps of 32 MiB.
    ?assertMatch(Freed when Freed > 20 * 1024 * 1024, Before - state_bytes(C)),
    ?awaitMatch([], notes(T, A)),
    ?assertEqual([], erase(T, B, <<"1">>)),
    ?assertMatch({ok, _, _}, retry(fun() -> recover_state(T, C, <<"2">>) end)).

%% It can't know whether an operator has accepted older copies while it was away.
a_lost_voter_keeps_its_files(Config) ->
    {T, [A, B, #{node := Node} = C], [D | _]} =
        ct_evicting:cluster(Config, 3, ["--replace-after-ms", "2000" | ?STANDBYS]),
    [Erased | Kept] = fill(T, [3], 5),
    ready(T, join(T, D, A)),
    Lose = fun() ->
        kill(T, C),
        ?awaitMatch(false, is_map_key(Node, standings(T, A))),
        start(T, C),
        ?awaitMatch(#{Node := learner}, standings(T, A)),
        ready(T, C)
    end,
    Lose(),
    [Folder] = folders(C),
    [{Node, Detail}] = ?awaitMatch([_], notes(T, B)),
    ?assertMatch({match, _}, re:run(Detail, ["^\\Q", Folder, "\\E \\([1-9]\\d* MiB\\)$"])),
    ?assertEqual([atom_to_binary(Node)], erase(T, B, Erased)),
    ?assertEqual([Folder], folders(C)),
    %% As a standby it had only a copy, and the next removal supersedes the first.
    Lose(),
    ?awaitMatch([], folders(C)),
    ?assertEqual([1], lists:usort(read(T, Kept))).

%% Its copy may be all that is left of a state. It joins in the way of an embedded member.
a_standby_keeps_its_files_after_a_recovery(Config) ->
    {T, [A | _] = Voters, [#{node := Node, dir := Dir} = D | _]} =
        ct_evicting:cluster(Config, 3, ?STANDBYS),
    _ = fill(T, [1], 9),
    ready(T, join(T, D, A)),
    ?awaitMatch(true, filelib:is_regular(filename:join(Dir, "state.redundant"))),
    [kill(T, M) || M <- Voters],
    {Next, _} = ct_evicting:recover(T, [A]),
    {ok, Identity} = file:read_file(filename:join(map_get(dir, A), "identity")),
    ?awaitMatch(ok, ask(Next, D, {cluster_merger, join}, [Identity])),
    ?awaitMatch(#{Node := learner}, standings(Next, A)),
    ready(Next, D),
    ?awaitMatch(#{Node := _}, maps:from_list(notes(Next, A))),
    ?assertMatch([_], filelib:wildcard(Dir ++ "/before-*/state.mdb")).

%% It is a learner without states for `replace_well_ms'.
an_outdated_member_waits_for_its_vote(Config) ->
    {T, [A, _, #{node := Node} = C] = Members, _} =
        ct_evicting:cluster(Config, 3, ["--replace-well-ms", "3000", "--await-replicas=false"]),
    Ids = fill(T, [3], 10),
    start_on_old_copy(T, Members),
    [Folder] = ?awaitMatch([_], folders(C)),
    ready(T, C),
    ?assertMatch(#{Node := voter}, standings(T, C)),
    ?assertMatch([#{states := 10, complete := 10}],
                 [Row || #{name := Name} = Row <- replica_rows(T, C), Name =:= Node]),
    ?awaitMatch([{Node, _}], notes(T, A)),
    [ok = file:delete(File) || File <- filelib:wildcard(Folder ++ "/*"),
                               filename:basename(File) =/= "identity"],
    ?awaitMatch([], notes(T, A)),
    kill(T, A),
    ?assertEqual([1], lists:usort(read(T, Ids))).

%% The test follows the remedy of `member_outdated'.
needed_files_are_not_set_aside(Config) ->
    {T, [A, B, #{node := Node} = C] = Members, _} =
        ct_evicting:cluster(Config, 3, ["--replace-well-ms", "500", "--sleeping-max", "1000"]),
    Ids = fill(T, [1, 2], 40),
    start_on_old_copy(T, Members),
    [Detail] = ?awaitMatch([_], [Text || #{name := member_outdated, detail := Text}
                                             <- map_get(findings, health(T, A))]),
    ?assertMatch({match, _}, re:run(Detail, "^[1-9]\\d* states .*`quorate recover states`")),
    settled(T, [A, B]),
    %% The leader may refuse that member only now, and a change of the members ends the recovery.
    Recover = ["recover", "states", atom_to_list(Node), "-o", "json"],
    #{<<"without_copy">> := Count} =
        ?awaitMatch(#{<<"accepted">> := 0, <<"awaiting_members">> := 0},
                    ct_json:decode(element(2, cli(T, A, Recover)))),
    {Count, [_ | _] = Lost} = ?awaitMatch({Count, _}, unreadable(T, A, Ids)),
    Kept = Ids -- Lost,
    ?assertEqual([1], lists:usort(read(T, Kept))),
    ?assertEqual([], folders(C)),
    [ok = stop_sandbox(T, A, Id) || Id <- Lost],
    ?awaitMatch([_], folders(C)),
    ready(T, C).

%% Internals

start_on_old_copy(T, [A, _, #{dir := Dir} = C] = Members) ->
    complete(T, A),
    ok = ct_evicting:copy_running(T, C, Dir ++ ".old"),
    [Later] = ct_evicting:create(T, [3], [0], ct_counter:spec()),
    ok = stop_sandbox(T, A, Later),
    witnessed(T, A, Members),
    kill(T, C),
    ok = file:del_dir_r(Dir),
    ok = file:rename(Dir ++ ".old", Dir),
    start(T, C).

ready(T, Member) -> ?awaitMatch({0, _, _}, cli(T, Member, ["probe", "ready"])).

stop_sandbox(T, Member, Id) -> retry(fun() -> ask(T, Member, {quorate, stop_sandbox}, [Id]) end).

recover_state(T, Member, Id) -> ask(T, Member, {state_replicator, recover_state}, [Id]).

unreadable(T, Member, Ids) ->
    Unreadable = [Id || Id <- Ids, element(1, recover_state(T, Member, Id)) =/= ok],
    {length(Unreadable), Unreadable}.

erase(T, Member, Id) ->
    {0, Json, _} = cli(T, Member, ["sandbox", "erase", binary_to_list(Id), "-o", "json"]),
    map_get(<<"members_with_old_files">>, ct_json:decode(Json)).

health(T, Member) -> ask(T, Member, {health_checker, perform_health_check}, []).

notes(T, Member) ->
    [{About, Detail} || #{name := files_set_aside, about := About, detail := Detail}
                            <- map_get(notes, health(T, Member))].

standings(T, Member) ->
    Rows = ?awaitMatch([_ | _], ask(T, Member, {quorate, members}, [])),
    maps:from_list([{Name, Standing} || #{name := Name, standing := Standing} <- Rows]).

replica_rows(T, Member) -> ask(T, Member, {quorate, replicas}, []).

folders(#{dir := Dir}) -> filelib:wildcard(filename:join(Dir, "before-*")).

state_bytes(#{dir := Dir}) ->
    lists:sum([filelib:file_size(File) || File <- filelib:wildcard(Dir ++ "/**/state.*")]).
