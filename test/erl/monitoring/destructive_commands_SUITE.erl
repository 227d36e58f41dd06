%% SPDX-License-Identifier: Apache-2.0
%% Commands that destroy data: their reports, their audit records, and their questions.
-module(destructive_commands_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_deletion_is_reported_and_audited, nothing_is_deleted_unasked, all_of_them_ask,
     a_pruning_is_recorded, plain_text_is_chosen_once, a_recovery_is_audited].

init_per_suite(Config) ->
    Context = quorate_ct:start(destructive),
    [Member] = Members = quorate_ct:members(Context, ["q1"]),
    Worker = quorate_ct:worker(Context, "a", Members, #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    [{context, Context}, {members, Members}, {worker, Worker} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

a_deletion_is_reported_and_audited(Config) ->
    [begin
         create(Config, Verb),
         {0, _, Said} = ct_cli:quorate(Config, ["sandbox", Verb, Verb]),
         ?assert(has(Said, ["deleted the sandbox .?", Verb]), Said)
     end || Verb <- ["stop", "erase"]],
    ?assertMatch({0, _, <<>>}, ct_cli:quorate(Config, ["sandbox", "erase", "nobody"])),
    create(Config, "by-a-program"),
    ok = call(Config, stop_sandbox, ["by-a-program"]),
    {0, Log, _} = ct_cli:quorate(Config, ["audit"]),
    ?assertEqual([true, true, false],
                 [has(Log, ["stop_sandbox +", Id]) || Id <- ["stop", "erase", "by-a-program"]]).

nothing_is_deleted_unasked(Config) ->
    [begin
         create(Config, "cart"),
         {Status, WasAsked} = at_terminal(Config, Confirm, "sandbox " ++ Words, Answer),
         ?assertEqual(Expected, {Status, WasAsked, element(1, call(Config, sandbox, ["cart"]))},
                      {Confirm, Words, Answer})
     end || {Confirm, Words, Answer, Expected}
                <- [{"", "stop cart", "n", {64, true, ok}},
                    {"true", "delete cart", "", {64, true, ok}},
                    {"ture", "stop cart", "y", {78, false, ok}},
                    {"", "retry cart", "n", {0, false, ok}},
                    {"", "delete cart", "y", {0, true, error}},
                    {"", "stop cart --yes </dev/null", "n", {0, false, error}},
                    {"", "stop cart </dev/null", "y", {64, false, ok}},
                    {"false", "stop cart", "n", {0, false, error}}]].

all_of_them_ask(Config) ->
    Dir = filename:join(maps:get(work, ?config(context, Config)), "missing"),
    [begin
         ?assertEqual({64, true}, at_terminal(Config, "", Words, "n"), Words),
         Name = lists:sublist(string:lexemes(Words, " "), 2),
         {0, Help, _} = quorate_ct:run(?config(context, Config), quorate, ["help" | Name]),
         ?assert(has(Help, "--yes"), Words)
     end || Words <- ["sandbox erase x", "state revert x previous", "conflict discard x",
                      "deploy discard shop", "store accept", "store start-empty",
                      "backup restore " ++ Dir ++ " --prefix x --force", "recover states",
                      "recover apply " ++ Dir ++ " --cluster 0123456789abcdef", "recover evicted",
                      "recover evicted --delete-states"]],
    [?assertMatch({_, false}, at_terminal(Config, "", Words, "n"), Words)
     || Words <- ["deploy rollback shop", "backup prune " ++ Dir]].

a_pruning_is_recorded(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Url = filename:join(Work, "backups"),
    true = ct_backup:await_version(?config(worker, Config), ?config(members, Config)),
    [{0, _, _} = ct_cli:quorate(Config, ["backup", "create", Url, "--full"]) || _ <- [1, 2, 3]],
    Prune = fun() -> quorate_ct:run(Context, quorate, ["backup", "prune", Url, "--keep", "2"]) end,
    {0, _, Said} = Prune(),
    ?assert(has(Said, "deleted backups: 1;"), Said),
    ?assertMatch({0, _, <<>>}, Prune()),
    ?assertMatch([_], filelib:wildcard("marks/*", Url)),
    ?assertMatch([_], filelib:wildcard("marks/pruned-*-1-*", Url)),
    ?assertMatch({0, _, _}, quorate_ct:run(Context, quorate, ["backup", "verify", Url])).

plain_text_is_chosen_once(Config) ->
    #{work := Work, env := Env} = Context = ?config(context, Config),
    Url = filename:join(Work, "plain"),
    Create = fun(Variable, Args) ->
        Own = lists:keystore("QUORATE_UNENCRYPTED", 1, Env, {"QUORATE_UNENCRYPTED", Variable}),
        ct_cli:quorate([{context, Context#{env := Own}} | Config],
                       ["backup", "create", Url, "--force" | Args])
    end,
    [begin
         {64, _, Said} = Create(Variable, []),
         ?assert(has(Said, "--key-file.*--unencrypted"), Said)
     end || Variable <- ["", "false"]],
    ?assertEqual([], filelib:wildcard("*", Url)),
    [?assertMatch({0, _, _}, Create("", Args)) || Args <- [["--unencrypted"], []]].

a_recovery_is_audited(Config) ->
    Context = ?config(context, Config),
    [#{dir := Dir} = Survivor | _] = Members = quorate_ct:members(Context, ["r1", "r2", "r3"]),
    Worker = quorate_ct:worker(Context, "b", Members, #{}),
    _ = quorate_ct:await_worker(Worker, Survivor, Worker),
    Id = quorate_ct:call(Worker, quorate_node_table, cluster, []),
    Cluster = lists:flatten(io_lib:format("~16.16.0b", [Id])),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    {0, _, Said} =
        quorate_ct:run(Context, quorate, ["recover", "apply", Dir, "--cluster", Cluster]),
    ?assert(has(Said, "gave up the changes"), Said),
    _ = quorate_ct:start_member(Context, Survivor),
    _ = quorate_ct:await_leader(Worker, [Survivor]),
    {0, Log, _} = ct_cli:quorate([{members, [Survivor]} | Config], ["audit"]),
    ?assert(has(Log, ["recover apply +cluster=", Cluster]), Log).

at_terminal(Config, Confirm, Words, Answer) ->
    #{work := Work} = Context = ?config(context, Config),
    [#{node := Node, port := Port}] = ?config(members, Config),
    Env = [{"QUORATE_CONFIRM", Confirm}, {"QUORATE_COOKIE_FILE", filename:join(Work, "cookie")},
           {"QUORATE_TARGET", lists:concat([Node, "=127.0.0.1:", Port])},
           {"QUORATE_TIMEOUT", "30s"}],
    %% `script' stops itself if its child is stopped, as by PAUSES, so a shell stays in between.
    Command = lists:concat(["'", quorate_ct:program(), "' ", Words, "; exit $?"]),
    {Status, Screen, _} =
        quorate_ct:run(Context, "/bin/sh",
                       ["-c", "echo \"$0\" | script -qefc \"$1\" /dev/null", Answer, Command],
                       #{env => Env}),
    {Status, has(Screen, "y/N")}.

create(Config, Id) ->
    {ok, _} = call(Config, ensure_sandbox, [Id, ct_counter:spec(), #{timeout => 30000}]).

call(Config, Function, Args) -> quorate_ct:call(?config(worker, Config), quorate, Function, Args).

has(Text, Pattern) -> re:run(Text, Pattern) =/= nomatch.
