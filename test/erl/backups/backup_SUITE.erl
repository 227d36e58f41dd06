%% SPDX-License-Identifier: Apache-2.0
%% The life of a cluster with backups, in order: daily use, mistakes, a disaster, and a move to
%% another cluster. It runs the shell blocks of the manual's pages.
-module(backup_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(COUNTERS, 6).
-define(SLEEPERS, 300).
-define(ODD_ID, <<"a/../b\n", 0, 255, "\e[2J">>).
-define(CHECKPOINTS, #{checkpoint => #{interval => 3600000}}).

suite() ->
    [{timetrap, {minutes, 5}}].

all() ->
    [{group, life}].

groups() ->
    [{life, [sequence],
      [all_kinds_of_sandboxes, the_commands_of_the_manual, wrong_arguments_and_keys,
       damaged_objects, a_full_target, two_backups_at_once, a_partial_backup, one_sandbox,
       erasure, a_final_backup_and_resume, backups_during_calls_and_moves,
       no_restore_beside_the_old_cluster, all_disks_are_lost, an_interrupted_restore,
       everything_is_back, a_move_to_another_cluster, all_blocks_of_the_manual_ran]}].

init_per_suite(Config) ->
    #{work := Work} = Context = quorate_ct:start(backup),
    Client = quorate_ct:node(Context, "client"),
    put_fact(blocks, []),
    Config1 = [{context, Context}, {client, Client}, {url, filename:join(Work, "backups")},
               {key, filename:join(Work, "backup.key")} | Config],
    start_cluster(Config1, ["q1", "q2", "q3"], ["--drill-max-age-ms", "1"]),
    put_fact(workers, [worker(Config1, Name) || Name <- ["w1", "w2"]]),
    Config1.

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Daily use

all_kinds_of_sandboxes(Config) ->
    [{ok, _} = create(Id, ct_counter:spec(), ?CHECKPOINTS) || Id <- [?ODD_ID | counters()]],
    [add(Id) || Id <- [?ODD_ID | counters()]],
    {ok, _} = create(<<"unsaved">>, ct_counter:spec(#{save => false}), ?CHECKPOINTS),
    {ok, _} = create(<<"pinned">>, ct_counter:spec(), #{priority => 8, resources => #{cpu => 7}}),
    ok = quorate(pin, [<<"pinned">>]),
    {error, {start_failed, _}} = create(<<"failed">>, ct_counter:spec(#{fail => no_way}), #{}),
    [#{node := Member} = First | _] = fact(members),
    ok = on_client(Config, ct_backup, import, [Member, <<"poison">>, quarantined, 13, 60000]),
    ok = ct_backup:fill(?config(client, Config), First, {1, ?SLEEPERS}, fun sleeper_state/1),
    {ok, #{epoch := Epoch}} = quorate(sandbox, [<<"c1">>]),
    {ok, Copy} = ask(Config, conflict_resolver, keep_copy, [<<"c1">>, Epoch, other, #{a => 1}]),
    put_fact(copy, Copy),
    ok = ask(Config, quorate, label_worker, [maps:get(node, hd(fact(workers))), #{zone => a}]),
    ?assertMatch(#{last_backup := undefined, phase := running}, quorate(backups, [])),
    ?assertEqual([], [Name || Name <- findings(Config),
                              re:run(atom_to_list(Name), "backup|drill|restore") =/= nomatch]).

the_commands_of_the_manual(Config) ->
    block(Config, "backups.md", "first-backup"),
    #{last_backup := #{name := Name, sandboxes := Count}} = await_status(last_backup),
    ?assertEqual(length(quorate(sandboxes, [])), Count),
    await_finding(Config, drill_overdue),
    add(<<"c1">>),
    #{<<"kind">> := <<"incremental">>, <<"changed">> := 1, <<"backup">> := Second,
      <<"copies">> := 1} = backup(Config, "create", []),
    ?assert(Second > Name),
    block(Config, "backups.md", "daily"),
    ?assertMatch(#{last_drill := #{sandboxes := Count}}, await_status(last_drill)),
    ?assertEqual([], filelib:wildcard("quorate-drill-*", work(Config))),
    #{<<"backups">> := [#{<<"status">> := <<"complete">>}, #{<<"name">> := Second}, _]} =
        backup(Config, "list", []),
    [run_unit(Config, Unit) || Unit <- ["quorate-backup.service", "quorate-drill.service"]].

%% The commands of a unit file, with its variables.
run_unit(Config, Unit) ->
    {ok, Text} = file:read_file(filename:join([quorate_ct:top(), "deploy/systemd", Unit])),
    {match, Lines} = re:run(Text, "^ExecStart=quorate (.*)$",
                            [global, multiline, {capture, all_but_first, list}]),
    Values = #{"${BACKUP_URL}" => ?config(url, Config),
               "${BACKUP_KEY_FILE}" => ?config(key, Config),
               "${CACHE_DIRECTORY}" => work(Config)},
    [?assertMatch({0, _, _}, run(Config, [maps:get(Word, Values, Word)
                                          || Word <- string:lexemes(Line, " ")]))
     || [Line] <- Lines].

%% Mistakes

wrong_arguments_and_keys(Config) ->
    Url = ?config(url, Config),
    Other = ct_backup:key(?config(context, Config), "other.key"),
    Before = ct_backup:files(Url),
    [refused(Config, ["backup", Command, Url | Args], Outcome)
     || Command <- ["create", "list", "verify", "restore", "drill", "prune"],
        {Args, Outcome} <- [{["--key-file", Other], {78, "wrong key"}},
                            {[], {78, "is encrypted; give its key"}}]],
    ?assertEqual(Before, ct_backup:files(Url)),
    await_finding(Config, backup_failed),
    await_finding(Config, drill_failed),
    Nowhere = filename:join(work(Config), "nowhere"),
    refused(Config, ["backup", "list", Nowhere], {78, "there is no backup repository"}),
    refused(Config, ["backup", "list", "https://127.0.0.1/x"], {64, "s3://BUCKET/PREFIX"}),
    refused(Config, ["backup", "list", "~/backups"], {64, "~"}),
    refused(Config, args(Config, "prune", ["--keep", "1"]), {64, "two series always stay"}),
    refused(Config, args(Config, "verify", ["--backup", "x"]), {78, "has no backup 'x'"}),
    ?assertNot(filelib:is_file(Nowhere)),
    _ = backup(Config, "create", []),
    _ = backup(Config, "drill", ["--dir", work(Config)]),
    true = quorate_ct:await(no_failure, fun() ->
        [F || F <- findings(Config), F =:= backup_failed orelse F =:= drill_failed] =:= []
    end).

damaged_objects(Config) ->
    Url = filename:join(work(Config), "damaged"),
    _ = json(Config, ["backup", "create", Url]),
    [Pack] = filelib:wildcard(Url ++ "/backups/*/*.pack"),
    [Summary] = filelib:wildcard(Url ++ "/backups/*/*.summary"),
    {ok, Bytes} = file:read_file(Pack),
    Drill = ["backup", "drill", Url, "--dir", work(Config)],
    ok = ct_backup:flip(Pack),
    [refused(Config, Args, {65, ".pack is damaged"}) || Args <- [["backup", "verify", Url], Drill]],
    ok = file:write_file(Pack, binary:part(Bytes, 0, 100)),
    refused(Config, ["backup", "verify", Url], {65, "damaged or truncated"}),
    ok = file:delete(Pack),
    refused(Config, ["backup", "verify", Url], {65, ".pack is missing"}),
    {ok, <<"QRBACKUP", 2:16, Rest/binary>>} = file:read_file(Summary),
    %% The next backup doesn't build on it.
    #{<<"kind">> := <<"full">>, <<"backup">> := Name} = json(Config, ["backup", "create", Url]),
    _ = json(Config, ["backup", "verify", Url, "--backup", Name]),
    ok = file:write_file(Summary, <<"QRBACKUP", 3:16, Rest/binary>>),
    refused(Config, ["backup", "list", Url], {65, "has a newer format"}),
    ?assertEqual([], filelib:wildcard("quorate-drill-*", work(Config))).

a_full_target(Config) ->
    Before = ct_backup:files(?config(url, Config)),
    Limited = ["-c", "ulimit -f 4; exec \"$0\" \"$@\"", quorate_ct:program()],
    {74, <<>>, Errors} = quorate_ct:run(?config(context, Config), "/bin/sh",
                                        Limited ++ args(Config, "create", ["--full"]),
                                        #{env => env(Config)}),
    ?assertNotEqual(nomatch, string:find(Errors, "cannot write")),
    ?assertEqual(Before, ct_backup:files(?config(url, Config))),
    #{<<"damaged">> := 0} = backup(Config, "verify", []).

two_backups_at_once(Config) ->
    Url = filename:join(work(Config), "twice"),
    Both = fun() ->
        Runs = [spawn_monitor(fun() -> json(Config, ["backup", "create", Url]) end) || _ <- [1, 2]],
        [receive {'DOWN', Ref, _, _, Reason} -> ?assertEqual(normal, Reason) end
         || {_, Ref} <- Runs]
    end,
    _ = Both(),
    _ = Both(),
    #{<<"backups">> := 4, <<"damaged">> := 0} = json(Config, ["backup", "verify", Url]),
    _ = [json(Config, ["backup", "create", Url, "--full"]) || _ <- [1, 2]],
    #{<<"backups_deleted">> := 4} = json(Config, ["backup", "prune", Url, "--keep", "2"]),
    #{<<"backups">> := 2, <<"unfinished_objects">> := 0} = json(Config, ["backup", "verify", Url]).

a_partial_backup(Config) ->
    Context = ?config(context, Config),
    [#{node := Asked} | Others] = fact(members),
    {Id, Member} = single_replica(Asked, Others, 1),
    Url = filename:join(work(Config), "partial"),
    ok = quorate_ct:kill_member(Context, Member),
    Output = quorate_ct:await(partial, fun() ->
        case run(Config, ["backup", "create", Url, "--timeout", "1s", "-o", "json"]) of
            {75, _, _} -> false; % the election took longer
            {1, Text, _} -> {true, Text}
        end
    end, 120000),
    _ = quorate_ct:start_member(Context, Member),
    ?assertMatch(#{<<"unreadable">> := [Id]}, ct_json:decode(Output)),
    {1, _, _} = run(Config, ["backup", "verify", Url]),
    refused(Config, ["backup", "drill", Url], {65, "is partial: it lacks 1 states"}),
    put_fact(partial, {Url, Id}),
    _ = quorate_ct:await_leader(?config(client, Config), fact(members)),
    remove(Id).

single_replica(Asked, Others, N) ->
    Id = <<"single-", (integer_to_binary(N))/binary>>,
    {ok, _} = create(Id, ct_counter:spec(), #{rf => 1, store => members}),
    add(Id),
    case quorate(replicas, [Id]) of
        {ok, [Asked]} -> remove(Id), single_replica(Asked, Others, N + 1);
        {ok, [Node]} -> {Id, hd([Member || #{node := Name} = Member <- Others, Name =:= Node])}
    end.

%% Single sandboxes

one_sandbox(Config) ->
    [Removed, Ruined] = [count(Id) || Id <- [<<"c2">>, <<"c3">>]],
    _ = backup(Config, "create", []),
    remove(<<"c2">>),
    add(<<"c3">>),
    #{<<"outcome">> := <<"created">>} = backup(Config, "restore", ["--sandbox", "c2"]),
    ?assertEqual(Removed, count(<<"c2">>)),
    block(Config, "restoring.md", "one-sandbox", [{"ID", "c3"}]),
    ?assertEqual(Ruined, count(<<"c3">>)),
    %% The state that was replaced can be brought back.
    [#{copy := Copy}] = quorate(copies, [<<"c3">>]),
    {ok, Replaced, _} = quorate(copy, [<<"c3">>, Copy]),
    ?assertEqual(Ruined + 1, Replaced),
    ok = quorate(discard_copies, [<<"c3">>]),
    refused(Config, args(Config, "restore", ["--sandbox", "nobody"]), {78, "no sandbox 'nobody'"}),
    refused(Config, args(Config, "restore", ["--sandbox", "unsaved"]), {78, "saved no state"}).

erasure(Config) ->
    [begin
         {ok, #{epoch := Epoch}} = create(Id, ct_counter:spec(), #{}),
         add(Id),
         {ok, _} = ask(Config, conflict_resolver, keep_copy, [Id, Epoch, secret, #{}])
     end || Id <- [<<"erased">>, <<"again">>, <<"by-call">>]],
    #{<<"backup">> := Name} = backup(Config, "create", []),
    put_fact(before_erasure, Name),
    ok = quorate(erase_sandbox, [<<"by-call">>]),
    ?assertEqual([], quorate(copies, [<<"by-call">>])),
    block(Config, "backups.md", "erase", [{"ID", "again"}]),
    {Status, Output, _} = run(Config, ["sandbox", "erase", "erased", "-o", "json", "--repository",
                                       ?config(url, Config), "--key-file", ?config(key, Config)]),
    #{<<"existed">> := true, <<"copies_discarded">> := 1, <<"series_with_data">> := [_],
      <<"unconfirmed_members">> := Unconfirmed} = ct_json:decode(Output),
    ?assertEqual(min(1, length(Unconfirmed)), Status),
    true = quorate_ct:await(confirmed, fun() ->
        element(1, run(Config, ["sandbox", "erase", "erased"])) =:= 0
    end),
    ?assertEqual({error, not_found}, quorate(sandbox, [<<"erased">>])),
    ?assertEqual([], quorate(copies, [<<"erased">>])),
    refused(Config, args(Config, "restore", ["--sandbox", "erased"]), {78, "was erased"}),
    #{<<"erased">> := 4} = backup(Config, "drill", ["--dir", work(Config)]),
    %% A new sandbox of the same id is not erased.
    {ok, _} = create(<<"again">>, ct_counter:spec(), #{}),
    add(<<"again">>).

%% Final backups

a_final_backup_and_resume(Config) ->
    add(<<"unsaved">>),
    {ok, #{epoch := Epoch}} = quorate(sandbox, [<<"c1">>]),
    #{<<"final">> := true} = backup(Config, "create", ["--final"]),
    ?assertEqual([], running(Config)),
    ?assertMatch({ok, 1, _}, ask(Config, state_replicator, recover_state, [<<"unsaved">>])),
    ?assertMatch({error, {stale_epoch, _}},
                 ask(Config, state_replicator, replicate_state, [<<"c1">>, Epoch, late])),
    ?assertEqual({error, busy}, ask(Config, quorate, create_sandbox, [x, ct_counter:spec()])),
    await_finding(Config, cluster_stopped),
    Other = filename:join(work(Config), "twice"),
    refused(Config, ["backup", "resume", Other], {78, "in another repository"}),
    refused(Config, ["backup", "create", Other, "--final"], {78, "in another repository"}),
    block(Config, "restoring.md", "resume"),
    ?assertEqual(1, count(<<"unsaved">>)).

%% The last backup before the disaster.
backups_during_calls_and_moves(Config) ->
    [#{node := A} = Worker, #{node := B}] = fact(workers),
    Repeat = fun Repeat(Work) -> receive stop -> ok after 5 -> _ = Work(), Repeat(Work) end end,
    Busy = quorate_ct:on(Worker, fun() ->
        [spawn(fun() -> Repeat(fun() -> quorate:call(Id, add) end) end) || Id <- counters()] ++
            [spawn(fun() ->
                 Moves = [{Id, To} || To <- [A, B], Id <- counters()],
                 Repeat(fun() -> [quorate:move_sandbox(Id, To) || {Id, To} <- Moves] end)
             end),
             spawn(fun() ->
                 Repeat(fun() -> _ = quorate:create_sandbox(brief, ct_counter:spec()),
                                 quorate:stop_sandbox(brief) end)
             end)]
    end),
    _ = backup(Config, "create", ["--full"]),
    _ = backup(Config, "create", []),
    put_fact(counts, [{Id, count(Id)} || Id <- [?ODD_ID, <<"again">>, <<"unsaved">> | counters()]]),
    _ = backup(Config, "create", []),
    ok = quorate_ct:on(Worker, fun() ->
        Refs = [begin Pid ! stop, monitor(process, Pid) end || Pid <- Busy],
        lists:foreach(fun(Ref) -> receive {'DOWN', Ref, _, _, _} -> ok end end, Refs)
    end),
    put_fact(last_counts, [{Id, count(Id)} || {Id, _} <- fact(counts)]),
    put_fact(sandboxes, descriptions(Config)),
    put_fact(epoch, maps:get(epoch, ask(Config, cluster_merger, look, []))).

%% A disaster

no_restore_beside_the_old_cluster(Config) ->
    Context = ?config(context, Config),
    refused(Config, args(Config, "restore", []), {78, "the cluster is not empty"}),
    [New] = quorate_ct:members(Context, ["beside"]),
    ct_backup:await_version(?config(client, Config), [New]),
    Env = ct_backup:target(Context, New),
    true = quorate_ct:await(answers, fun() ->
        {78, _, Errors} = ct_backup:run(Context, Env, args(Config, "restore", [])),
        string:find(Errors, "still answers as the cluster") =/= nomatch
    end),
    ct_backup:refused(Context, Env, args(Config, "create", []), {78, "is of another cluster"}),
    ok = quorate_ct:kill_member(Context, New).

%% The new members have the old names, and so the cluster has the old id.
all_disks_are_lost(Config) ->
    Context = ?config(context, Config),
    #{cluster := Old} = ask(Config, cluster_merger, look, []),
    [ok = quorate_ct:kill_node(Context, Worker) || Worker <- fact(workers)],
    [ok = quorate_ct:kill_member(Context, Member) || Member <- fact(members)],
    [ok = file:del_dir_r(Dir) || #{dir := Dir} <- fact(members)],
    start_cluster(Config, ["q1", "q2", "q3"], ["--await-restore"]),
    put_fact(workers, [worker(Config, "w1")]),
    put_fact(old, binary_to_list(Old)),
    ?assertEqual({error, busy}, quorate(ensure_sandbox, [<<"c1">>, ct_counter:spec()])),
    await_finding(Config, restore_incomplete),
    refused(Config, args(Config, "create", []), {78, "waits for the end of a restore"}),
    block(Config, "restoring.md", "choose"),
    refused(Config, args(Config, "restore", []), {78, "confirm that with --cluster " ++ fact(old)}),
    refused(Config, args(Config, "restore", ["--cluster", "0123456789abcdef"]), {78, "not of"}),
    {Partial, _} = fact(partial),
    refused(Config, ["backup", "restore", Partial, "--cluster", fact(old)], {65, "is partial"}),
    ?assertMatch(#{phase := running, sandboxes := 0}, status(Config)).

%% First an earlier backup whose last pack is damaged, then the newest backup with kills.
an_interrupted_restore(Config) ->
    Restore = args(Config, "restore", ["--cluster", fact(old)]),
    Earlier = binary_to_list(fact(before_erasure)),
    [Pack] = filelib:wildcard(?config(url, Config) ++ "/backups/*/" ++ Earlier ++ "*.pack"),
    ok = ct_backup:flip(Pack),
    refused(Config, Restore ++ ["--backup", Earlier], {65, "The restore is incomplete"}),
    ok = ct_backup:flip(Pack),
    ?assertMatch(#{phase := restoring, sandboxes := Count} when Count > 0, status(Config)),
    ?assertEqual({error, busy}, quorate(ensure_sandbox, [<<"new">>, ct_counter:spec()])),
    refused(Config, ["sandbox", "erase", "c1"], {75, "erase the sandbox afterwards"}),
    kill_restores(Config, Restore, 10).

%% The kills come later and later, until a restore ends in time.
kill_restores(Config, Restore, Ms) ->
    {Status, _, Errors} =
        quorate_ct:run(?config(context, Config), os:find_executable("timeout"),
                       ["-s", "KILL", io_lib:format("~.3f", [Ms / 1000]), quorate_ct:program()
                        | Restore], #{env => env(Config), timeout => 240000}),
    Running = running(Config),
    case status(Config) of
        #{phase := restoring} ->
            ?assertEqual({137, []}, {Status, Running}, Errors),
            kill_restores(Config, Restore, Ms + Ms div 3);
        #{phase := running, restore := #{time_ms := Time}} ->
            ?assert(is_integer(Time))
    end.

everything_is_back(Config) ->
    [begin
         Count = count(Id),
         ?assert(Least =< Count andalso Count =< Most, {Id, Least, Count, Most})
     end || {{Id, Least}, {_, Most}} <- lists:zip(fact(counts), fact(last_counts))],
    _ = ask(Config, quorate, stop_sandbox, [brief]),
    _ = count(<<"pinned">>),
    ?assertEqual(fact(sandboxes), descriptions(Config)),
    ?assertEqual([], [Row || #{epoch := Epoch} = Row <- ask(Config, quorate, sandboxes, []),
                             Epoch =< fact(epoch)]),
    ?assertEqual([sleeper_state(N) || N <- lists:seq(1, ?SLEEPERS)],
                 quorate_ct:on(hd(fact(workers)), fun() ->
                     [element(2, quorate:recover_state(ct_backup:id(N)))
                      || N <- lists:seq(1, ?SLEEPERS)]
                 end)),
    ?assertEqual(sleeper_state(7), count(ct_backup:id(7))),
    Copy = fact(copy),
    ?assertMatch([#{id := <<"c1">>, copy := Copy, about := #{a := 1}}], quorate(conflicts, [])),
    ?assertMatch({ok, other, _}, quorate(copy, [<<"c1">>, Copy])),
    ?assertMatch([#{labels := Labels}] when map_size(Labels) =:= 1, quorate(workers, [])),
    await_finding(Config, sandbox_quarantined),
    ok = quorate(retry_sandbox, [<<"poison">>]),
    ?assertEqual(13, count(<<"poison">>)),
    refused(Config, args(Config, "restore", []), {78, "restore of this backup was complete"}),
    block(Config, "restoring.md", "check"),
    {Verdict, Report, _} = run(Config, ["verify" | [Dir || #{dir := Dir} <- fact(members)]]),
    ?assert(Verdict =:= 0 orelse Verdict =:= 2, Report).

%% Into a cluster of another size. The old cluster stays up, but stopped.
a_move_to_another_cluster(Config) ->
    Context = ?config(context, Config),
    add(<<"unsaved">>),
    Old = env(Config),
    block(Config, "restoring.md", "final"),
    #{epoch := Epoch} = status(Config),
    {Verdict, Report, _} = run(Config, ["verify" | [Dir || #{dir := Dir} <- fact(members)]]),
    ?assert(Verdict =:= 0 orelse Verdict =:= 2, Report),
    start_cluster(Config, ["r1"], []),
    _ = backup(Config, "restore", []),
    ?assertMatch({ok, 2, {Greater, _}} when Greater > Epoch,
                 ask(Config, state_replicator, recover_state, [<<"unsaved">>])),
    [ct_backup:refused(Context, Old, args(Config, "resume", Args), {78, "was restored into"})
     || Args <- [[], ["--force"]]],
    %% Another restore of it needs the confirmation, and gets higher epochs still.
    #{epoch := Second} = status(Config),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- fact(members)],
    start_cluster(Config, ["s1"], []),
    refused(Config, args(Config, "restore", []), {78, "was restored before"}),
    block(Config, "restoring.md", "restore", [{"OLD_CLUSTER", fact(old)}]),
    ?assert(maps:get(since, status(Config)) > Second),
    %% A partial backup, if the operator insists.
    {Partial, Lost} = fact(partial),
    start_cluster(Config, ["t1"], []),
    #{<<"states_lost">> := 1} =
        json(Config, ["backup", "restore", Partial, "--force", "--cluster", fact(old)]),
    ?assertMatch({ok, #{status := {failed, state_lost}}}, ask(Config, quorate, sandbox, [Lost])).

all_blocks_of_the_manual_ran(_) ->
    ?assertEqual(lists:sort([{Page, Name} || Page <- ["backups.md", "restoring.md"],
                                             Name <- maps:keys(ct_backup:blocks(Page))]),
                 lists:sort(fact(blocks))).

%% Helpers

%% What a case leaves for the next ones.
fact(Key) -> persistent_term:get({?MODULE, Key}).
put_fact(Key, Value) -> persistent_term:put({?MODULE, Key}, Value).

counters() -> [<<"c", (integer_to_binary(N))/binary>> || N <- lists:seq(1, ?COUNTERS)].
sleeper_state(N) -> {N, erlang:md5(<<N:32>>), binary:copy(<<N:16>>, N)}.
work(Config) -> maps:get(work, ?config(context, Config)).

start_cluster(Config, Names, Args) ->
    Members = quorate_ct:members(?config(context, Config), Names, Args),
    ct_backup:await_version(?config(client, Config), Members),
    put_fact(members, Members).

worker(Config, Name) ->
    Worker = quorate_ct:worker(?config(context, Config), Name, fact(members), ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), hd(fact(members)), Worker),
    Worker.

quorate(Function, Args) -> quorate_ct:call(hd(fact(workers)), quorate, Function, Args).
on_client(Config, M, F, A) -> quorate_ct:call(?config(client, Config), M, F, A).
ask(Config, M, F, A) -> quorate_ct:ask(?config(client, Config), hd(fact(members)), {M, F}, A).
create(Id, Spec, Options) -> quorate(create_sandbox, [Id, Spec, Options#{timeout => 40000}]).

add(Id) ->
    {ok, {ok, _}} = quorate(call, [Id, add, 40000]).

count(Id) ->
    quorate_ct:await({answers, Id}, fun() ->
        case quorate(call, [Id, get, 20000]) of
            {ok, Count} -> {true, Count};
            {error, _} -> false
        end
    end, 60000).

remove(Id) ->
    true = quorate_ct:await({removed, Id}, fun() ->
        lists:member(quorate(stop_sandbox, [Id]), [ok, {error, not_found}])
    end).

status(Config) ->
    quorate_ct:await(status, fun() ->
        case ask(Config, backup_manager, status, [#{consistency => linearizable}]) of
            #{} = Status -> {true, Status};
            {error, _} -> false
        end
    end).

await_status(Key) ->
    quorate_ct:await(Key, fun() ->
        Status = quorate(backups, []),
        maps:get(Key, Status) =/= undefined andalso {true, Status}
    end).

running(Config) ->
    [Id || #{id := Id, status := Status} <- ask(Config, quorate, sandboxes, []),
           Status =:= running orelse Status =:= starting].

%% A sandbox answers calls from its own node before the log has its start.
descriptions(Config) ->
    quorate_ct:await(started, fun() ->
        All = ask(Config, quorate, sandboxes, [#{consistency => linearizable}]),
        Rows = [maps:with([id, status, mode, pinned, priority, resources, rf], Row)
                || is_list(All), #{id := Id} = Row <- All, Id =/= <<"brief">>],
        Starting = [Row || #{status := Status} = Row <- Rows,
                           Status =:= starting orelse Status =:= unplaced],
        is_list(All) andalso Starting =:= [] andalso {true, Rows}
    end).

findings(Config) -> ct_backup:findings(?config(client, Config), hd(fact(members))).

await_finding(Config, Name) ->
    true = quorate_ct:await(Name, fun() -> lists:member(Name, findings(Config)) end).

env(Config) -> ct_backup:target(?config(context, Config), hd(fact(members))).
run(Config, Args) -> ct_backup:run(?config(context, Config), env(Config), Args).
json(Config, Args) -> ct_backup:json(?config(context, Config), env(Config), Args).
backup(Config, Command, Args) -> json(Config, args(Config, Command, Args)).

args(Config, Command, Args) ->
    ["backup", Command, ?config(url, Config), "--key-file", ?config(key, Config) | Args].

refused(Config, Args, Outcome) ->
    ct_backup:refused(?config(context, Config), env(Config), Args, Outcome).

block(Config, Page, Name) ->
    block(Config, Page, Name, []).

block(Config, Page, Name, Env) ->
    put_fact(blocks, [{Page, Name} | fact(blocks)]),
    ct_backup:block(?config(context, Config),
                    [{"URL", ?config(url, Config)}, {"KEY", ?config(key, Config)},
                     {"TMPDIR", work(Config)} | Env ++ env(Config)], Page, Name).
