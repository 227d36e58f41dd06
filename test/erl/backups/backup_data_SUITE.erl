%% SPDX-License-Identifier: Apache-2.0
%% Where backups go, and the ways to get data out of them. Production is one member with a worker.
%% It runs the shell blocks of docs/operations/copying.md.
-module(backup_data_SUITE).
-behaviour(quorate_server).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).

-define(HOUR_MS, 3600000).
-define(SLOW, #{timeout => 30000}).
-define(DELETE, '$delete_after').
-define(TENANT, <<"tenant/1">>).
-define(EXACT, {nil, <<255>>, "text", 1 bsl 70}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_vanished_repository, reading_a_repository, a_drill_with_timers, several_sandboxes,
     a_copy_without_timers, a_copy_of_a_part, an_interrupted_copy, local_mode,
     an_old_conflict_copy, two_of_three_are_backed_up, more_states_than_copies,
     a_copy_and_the_database, a_copy_never_merges, writes_that_a_rollback_dropped].

not_in_postgres() ->
    maps:from_keys([a_copy_without_timers, a_copy_of_a_part, an_interrupted_copy,
                    a_copy_and_the_database, a_copy_never_merges],
                   "a copy refuses the database of its source").

init_per_suite(Given) ->
    #{work := Work} = Context = quorate_ct:start(backup_data),
    Config = with_worker(cluster("production", [],
                                 [{context, Context}, {client, quorate_ct:node(Context, "client")},
                                  {url, filename:join(Work, "backups")},
                                  {key, ct_backup:key(Context, "backup.key")} | Given])),
    ok = import(?TENANT, secret, Config),
    ok = import(<<"erased">>, secret, Config),
    ok = import(<<"plain">>, ?EXACT, Config),
    on(?config(worker, Config), fun() ->
        [add(Key, first, [{timer, later, {in, ?HOUR_MS}, x}]) || Key <- [1, 2, 3]],
        ok = quorate:enforce_sandbox_isolation(?TENANT, #{priority => normal}),
        {ok, _} = quorate_config_sync:set(#{<<"shop.limit">> => 5})
    end),
    #{<<"backup">> := First} = backup("create", [], Config),
    on(?config(worker, Config), fun() ->
        [add(Key, second, []) || Key <- [1, 2, 3, 4]],
        [sleep(id(Key)) || Key <- [1, 2]]
    end),
    #{<<"backup">> := Second} = backup("create", [], Config),
    await(erased, fun() -> element(1, run(erase_args("erased", Config), Config)) =:= 0 end),
    [{backups, [Second, First]} | Config].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

%% This module is the server.
options() ->
    #{name => "Shop.Cart", history => true, delete_after => ?HOUR_MS, sleep_after => ?HOUR_MS}.
init(Key) -> ct_reminder:init(Key).
handle_call(Request, From, Items) -> ct_reminder:handle_call(Request, From, Items).
handle_timer(Name, Payload, Items) -> ct_reminder:handle_timer(Name, Payload, Items).

%% Where backups go

a_vanished_repository(Given) ->
    Config = cluster("mounted", [], Given),
    [Share, Away, Link, Other] = [path(Name, Config) || Name <- ["share", "away", "link", "other"]],
    Create = fun(Args) -> run(["backup", "create" | Args], Config) end,
    Url = Share ++ "/q",
    ok = file:make_symlink(Share, Link),
    ?assertEqual(nomatch, warning(Create([Url]))),
    ?assertNotEqual(nomatch, string:find(warning(Create([Other])), "cluster is " ++ Url)),
    ok = file:rename(Share, Away),
    ok = file:make_dir(Share),
    Vanished = fun(Name) -> refused(["backup", "create", Name], {78, "has vanished"}, Config) end,
    [Vanished(Name) || Name <- [Url, Url ++ "/", "file://" ++ Url, Share ++ "//./q", Link ++ "/q"]],
    ?assertEqual({ok, []}, file:list_dir(Share)),
    await(finding, fun() -> lists:member(backup_failed, findings(Config)) end),
    %% Nor does a repository count that lies below the mount point.
    ok = file:rename(Other, Url),
    Vanished(Url),
    ok = file:del_dir_r(Share),
    ok = file:rename(Away, Share),
    ok = file:delete(Url ++ "/repository"),
    ?assertEqual(nomatch, warning(Create([Url]))),
    Vanished(Other),
    ?assertNotEqual(nomatch, warning(Create([Other, "--force"]))),
    ?assertEqual(nomatch, warning(Create([Other]))),
    refused(["backup", "create", "me@localhost:quorate"], {64, "USER@HOST:PATH"}, Config),
    stop(Config).

warning({0, _, Errors}) -> string:find(Errors, "warning").

two_of_three_are_backed_up(Given) ->
    Context = ?config(context, Given),
    Voters = lists:zip(["v1", "v2", "v3"], quorate_ct:free_ports(3)),
    [A, B, C] = [quorate_ct:member(Context, Name, Voters, []) || {Name, _} <- Voters],
    Config = [{member, A}, {url, path("early", Given)} | proplists:delete(worker, Given)],
    _ = quorate_ct:await_leader(?config(client, Config),
                                [quorate_ct:start_member(Context, M) || M <- [A, B]]),
    ?assertMatch(#{<<"kind">> := <<"full">>}, backup("create", [], Config)),
    _ = quorate_ct:start_member(Context, C),
    ?assertMatch(#{<<"kind">> := <<"incremental">>}, backup("create", [], Config)),
    [ok = quorate_ct:kill_member(Context, M) || M <- [A, B, C]],
    %% A member that has not applied its log doesn't know the version.
    _ = quorate_ct:start_member(Context, A),
    await(no_quorum, fun() ->
        ask(backup_manager, list_sandboxes, [#{}], Config) =:= {error, no_quorum}
    end),
    stop(Config).

%% Reading

reading_a_repository(Config) ->
    [Second, First] = ?config(backups, Config),
    Find = fun(Id) ->
        [{Name, Status} || #{<<"name">> := Name, <<"status">> := Status}
                               <- map_get(<<"found">>, backup("find", [Id], Config))]
    end,
    ?assertEqual([{Second, <<"sleeping">>}, {First, <<"running">>}], Find(id(1))),
    ?assertMatch([{Second, _}], Find(id(4))),
    ?assertMatch([{_, <<"erased">>}, _], Find("erased")),
    refused(args("find", ["nobody"], Config), {78, "no backup has"}, Config),
    ?assertMatch(#{<<"state">> := [<<"first">>], <<"timers">> := #{<<"later">> := _}},
                 backup("show", [id(1), "--backup", First], Config)),
    [?assertEqual(base64:encode(term_to_binary(State, [{minor_version, 2}])),
                  map_get(<<"state">>, backup("show", [Id, "--etf"], Config)))
     || {Id, State} <- [{"plain", ?EXACT}, {?TENANT, secret}, {id(1), [second, first]}]],
    refused(args("show", ["erased"], Config), {78, "was erased"}, Config),
    refused(args("show", [], Config), {64, "the id"}, Config),
    Shown = block("copying.md", "one-state", [{"ID", "Shop.Cart/1"}], Config),
    ?assertNotEqual(nomatch, string:find(Shown, "[\"second\",\"first\"]")),
    File = path("states.jsonl", Config),
    %% The state of `plain' has a binary that is no text.
    Export = maps:get("all-states", ct_backup:blocks("copying.md")),
    Env = [{"FILE", File}, {"URL", ?config(url, Config)}, {"KEY", ?config(key, Config)},
           {"PATH", filename:dirname(quorate_ct:program())}],
    {0, _, _} = quorate_ct:run(?config(context, Config), "/bin/sh", ["-euc", Export],
                               #{env => Env}),
    {ok, Lines} = file:read_file(File),
    Rows = lists:sort([{Id, State} || Line <- string:lexemes(Lines, "\n"),
                                      #{<<"id">> := Id, <<"state">> := State}
                                          <- [ct_json:decode(Line)]]),
    ?assertMatch([_, _, _, {<<"Shop.Cart/4">>, [<<"second">>]},
                  {<<"plain">>, [null, #{<<"$base64">> := <<"/w==">>} | _]}, {?TENANT, _}], Rows).

a_drill_with_timers(Config) ->
    ?assertMatch(#{<<"sandboxes">> := 6}, backup("drill", ["--dir", path("", Config)], Config)).

local_mode(Config) ->
    [Whole, Part] = [path(Name, Config) || Name <- ["whole", "part"]],
    Now = os:system_time(millisecond),
    refused(args("load", ["--dir", Whole, "--with-timers"], Config), {1, "'tenant/1' is left out"},
            Config),
    refused(args("load", ["--dir", Whole], Config), {78, "exists"}, Config),
    _ = block("copying.md", "local", [{"DIR", Part}], Config),
    Node = quorate_ct:node(?config(context, Config), "laptop", #{name => false}),
    in_local_mode(Node, Whole, fun() ->
        ?assertEqual([id(Key) || Key <- [1, 2, 3, 4]] ++ [<<"plain">>], ids()),
        check_timers(1, Now),
        ?assertEqual({ok, ?EXACT}, quorate:call(<<"plain">>, get, 30000)),
        ?assertMatch({ok, 5, _}, quorate_config_sync:get(<<"shop.limit">>)),
        [add(Key, third, []) || Key <- [1, 3, 5]]
    end),
    in_local_mode(Node, Whole, fun() ->
        ?assertEqual([[third, second, first], [second, first], [third, second, first], [third]],
                     [items(Key) || Key <- [1, 2, 3, 5]])
    end),
    in_local_mode(Node, Part, fun check_no_timers/0),
    quorate_ct:kill_node(?config(context, Config), Node).

in_local_mode(Node, Dir, Fun) ->
    on(ct_nodes:run_application(Node, [{member, local}, {data_dir, Dir}]), Fun),
    ok = quorate_ct:call(Node, application, stop, [quorate]).

%% The server sleeps through the rollback, so its stored value ends with the dropped write.
writes_that_a_rollback_dropped(Given) ->
    Config = [{url, path("rolled", Given)} | cluster("deployed", [], Given)],
    [Old, #{node := New}] = Workers =
        [ct_rollbacks:worker("release" ++ integer_to_list(Vsn), Vsn, ?config(member, Config),
                                Config) || Vsn <- [1, 2]],
    [ok = quorate_ct:call(W, ct_reminder, configure, [#{app => rolled}]) || W <- Workers],
    on(Old, fun() ->
        {ok, ok} = ct_reminder:add(1, kept, []),
        ok = ct_rollbacks:deploy(rolled, 1, New),
        {ok, ok} = ct_reminder:add(1, dropped, []),
        sleep(ct_reminder:id(1))
    end),
    [ok = quorate_ct:kill_node(?config(context, Config), Worker) || Worker <- Workers],
    {0, _, _} = run(["deploy", "rollback", "rolled", "--force", "--timeout", "30s"], Config),
    _ = backup("create", [], Config),
    ?assertMatch(#{<<"state">> := [<<"kept">>]}, backup("show", ["ct_reminder/1"], Config)),
    _ = backup("load", ["--dir", path("kept", Config)], Config),
    Node = quorate_ct:node(?config(context, Config), "desktop", #{name => false}),
    in_local_mode(Node, path("kept", Config), fun() ->
        ?assertEqual([kept], ct_reminder:items(1))
    end),
    stop([{worker, Node} | Config]).

%% Restores into a running cluster

several_sandboxes(Config) ->
    Worker = ?config(worker, Config),
    [Backup, _] = ?config(backups, Config),
    on(Worker, fun() ->
        [remove(Id) || Id <- [id(1), id(2), ?TENANT]],
        ok = quorate:remove_enforced_policy(?TENANT),
        [add(Key, ruined, []) || Key <- [3, 4]]
    end),
    [refused(args("restore", ["--sandbox", id(1) | Args], Config), Outcome, Config)
     || {Args, Outcome} <- [{["--sandbox", "nobody"], {78, "no sandbox 'nobody'"}},
                            {["--prefix", "shop"], {78, "begins with 'shop'"}},
                            {["--prefix", " "], {78, "begins with ''"}},
                            {["--prefix", "a", "--prefix", "b"], {64, "given twice"}}]],
    Now = os:system_time(millisecond),
    ?assertMatch(#{<<"created">> := 1, <<"replaced">> := 1},
                 backup("restore", ["--sandbox", id(1), "--sandbox", id(3)], Config)),
    on(Worker, fun() ->
        [check_timers(Key, Now) || Key <- [1, 3]],
        ?assertEqual([ruined, second], items(4)),
        ?assertEqual([], quorate:enforced_policies())
    end),
    ?assertMatch(#{<<"created">> := 2, <<"replaced">> := 3, <<"not_restored">> := 0},
                 backup("restore", ["--prefix", "Shop.Cart/", "--sandbox", ?TENANT], Config)),
    on(Worker, fun() ->
        ?assertEqual([[second, first], [second, first], [second]], [items(K) || K <- [2, 3, 4]]),
        ?assertMatch([#{id := ?TENANT}], quorate:enforced_policies())
    end),
    %% Only the copy of a duplicate needs a decision.
    ?assertNot(lists:member(conflict_copies, findings(Config))),
    {ok, Copy} = ask(conflict_resolver, keep_copy, [<<"plain">>, 1, other, #{}], Config),
    await(finding, fun() -> lists:member(conflict_copies, findings(Config)) end),
    Conflict = fun(Args) -> command(json, ["conflict" | Args] ++ ["--timeout", "30s"], Config) end,
    ?assertMatch(#{<<"conflicts">> := [_, _]}, Conflict(["list", id(3)])),
    refused(["conflict", "discard"], {64, "which copies"}, Config),
    refused(["conflict", "discard", "plain", "1"], {78, "no such copy"}, Config),
    [?assertMatch(#{<<"copies_discarded">> := Count}, Conflict(["discard" | Args]))
     || {Args, Count} <- [{[id(3)], 2}, {["--backup", Backup], 2},
                          {["plain", integer_to_list(Copy)], 1}]],
    ?assertMatch(#{<<"conflicts">> := []}, Conflict(["list"])),
    refused(["conflict", "list", "-o", "json", "-o", "table"], {0, "last value counts"}, Config).

more_states_than_copies(Given) ->
    Config = [{url, path("many", Given)} | cluster("large", [], Given)],
    ok = ct_backup:fill(?config(client, Config), ?config(member, Config), {1, 1100},
                        fun(N) -> N end),
    _ = backup("create", [], Config),
    refused(args("restore", ["--prefix", "user-"], Config), {78, "1100 of these"}, Config),
    Empty = cluster("empty", [], Config),
    ?assertMatch(#{<<"created">> := 1100}, backup("restore", ["--prefix", "user-"], Empty)),
    [stop(Each) || Each <- [Config, Empty]].

%% Only a restore can give a cluster a copy that is older than a week.
an_old_conflict_copy(Given) ->
    Config = [{url, path("aged", Given)} | cluster("old", [], Given)],
    Step = fun(Function, Map, More) ->
        ask(backup_manager, Function, [Map#{run => 1, timeout => 30000} | More], Config)
    end,
    Record = <<2, 7:64, 1:32, "a", 1:64, (os:system_time(second) - 30 * 86400):64, 7:64, 0,
               5:32, 116, 0:32, 0:32>>,
    ok = Step(begin_restore, #{name => <<"aged">>, epoch => 100}, []),
    {ok, 7} = Step(import, #{record => Record}, []),
    ok = Step(import_state, #{record => Record}, [other]),
    New = cluster("restored", [], Config),
    ok = Step(end_restore, #{sandboxes => 0, copies => 1}, []),
    #{<<"copies">> := 1} = backup("create", ["--final"], Config),
    #{<<"copies">> := 1} = backup("restore", [], New),
    #{<<"copies">> := 1} = backup("drill", ["--dir", path("", Config)], New),
    ?assertMatch({ok, other, _}, ask(conflict_resolver, copy, [<<"a">>, 7], New)),
    %% The restored cluster knows the repository that it came from.
    ok = file:del_dir_r(?config(url, Config)),
    refused(args("create", [], New), {78, "has vanished"}, New),
    [stop(Each) || Each <- [Config, New]].

%% Copies

a_copy_without_timers(Production) ->
    Files = ct_backup:files(?config(url, Production)),
    Config = with_worker(cluster("staging", ["--await-restore", "--backup-max-age-ms", "1"],
                                 Production)),
    [refused(args("restore", [Flag], Config), {64, "needs --copy"}, Config)
     || Flag <- ["--no-timers", "--with-timers"]],
    refused(args("restore", ["--copy"], Config), {78, "is not empty"}, Production),
    _ = block("copying.md", "copy", [], Config),
    on(?config(worker, Config), fun() ->
        check_no_timers(),
        ?assertMatch(#{restore := #{copy := true}, repositories := []}, quorate:backups()),
        ?assertMatch([#{id := ?TENANT}], quorate:enforced_policies()),
        ?assertEqual({error, not_found}, quorate:sandbox(<<"erased">>))
    end),
    ?assertNot(lists:member(backup_overdue, findings(Config))),
    %% A cluster that is restored from the backup of a copy is a copy too.
    Own = {url, path("own", Config)},
    _ = backup("create", [], [Own | Config]),
    refused(erase_args("plain", Config), {78, "is a copy"}, Config),
    _ = backup("create", ["--final"], [Own | Config]),
    Next = cluster("next", [], Production),
    _ = [backup(Command, [], [Own | Next]) || Command <- ["restore", "create"]],
    [refused(args("create", Args, Each), {78, "is a copy"}, Each)
     || Each <- [Config, Next], Args <- [[], ["--force"]]],
    ?assertEqual(Files, ct_backup:files(?config(url, Production))),
    ?assertNot(lists:member(backup_failed, findings(Production))),
    [stop(Each) || Each <- [Config, Next]].

a_copy_of_a_part(Production) ->
    Config = with_worker(cluster("partial", [], Production)),
    Now = os:system_time(millisecond),
    _ = backup("restore", ["--copy", "--with-timers", "--sandbox", id(1), "--prefix", "pl"],
               Config),
    on(?config(worker, Config), fun() ->
        ?assertEqual([id(1), <<"plain">>], ids()),
        check_timers(1, Now),
        ?assertMatch([#{id := ?TENANT, exists := false}], quorate:enforced_policies())
    end),
    stop(Config).

%% It must not become a restore that has skipped the check of the old cluster.
an_interrupted_copy(Production) ->
    Config = cluster("interrupted", [], Production),
    Pack = lists:last(filelib:wildcard(?config(url, Config) ++ "/backups/*/*.pack")),
    ok = ct_backup:flip(Pack),
    try refused(args("restore", ["--copy"], Config), {65, "is incomplete"}, Config)
    after ct_backup:flip(Pack)
    end,
    refused(args("restore", [], Config), {78, "began with --copy"}, Config),
    ?assertMatch(#{<<"sandboxes">> := 6}, backup("restore", ["--copy", "--no-timers"], Config)),
    stop(Config).

a_copy_and_the_database(Given) ->
    #{postgres := Server} = quorate_ct:with_postgres(?config(context, Given)),
    File = path("database.url", Given),
    ok = file:write_file(File, test_postgres:url(Server)),
    ok = file:change_mode(File, 8#600),
    Args = ["--postgres-url-file", File, "--state-store", "postgres"],
    Source = [{url, path("stored", Given)} | cluster("source", Args, Given)],
    await(ready, fun() -> map_get(postgres, ask(store_manager, status, [], Source)) =:= ready end),
    ok = import(<<"a">>, stored, Source),
    _ = backup("create", [], Source),
    Sharing = cluster("sharing", ["--await-restore" | Args], Source),
    refused(args("restore", ["--copy"], Sharing), {78, "uses the database"}, Sharing),
    Apart = cluster("apart", [], Source),
    _ = backup("restore", ["--copy"], Apart),
    [?assertMatch({ok, stored, _}, ask(state_replicator, recover_state, [<<"a">>], Each))
     || Each <- [Source, Apart]],
    [stop(Each) || Each <- [Source, Sharing, Apart]],
    test_postgres:kill(Server).

a_copy_never_merges(Production) ->
    Config = cluster("separate", [], Production),
    _ = backup("restore", ["--copy"], Config),
    [Source, Copy] = [ask(cluster_merger, look, [], Each) || Each <- [Production, Config]],
    [?assertEqual(apart, quorate_merge:decide(A, B))
     || {A, B} <- [{Source, Copy}, {Copy, Source}]],
    Attempt = {map_get(cluster, Source), 1, map_get(cluster, Copy)},
    ?assertEqual({error, busy}, ask(cluster_merger, receive_guest, [Attempt], Config)),
    stop(Config).

%% On a worker

id(Key) -> <<"Shop.Cart/", (integer_to_binary(Key))/binary>>.
ids() -> [Id || #{id := Id} <- quorate:sandboxes(#{consistency => linearizable})].

add(Key, Item, Actions) ->
    {ok, ok} = quorate_server:call({?MODULE, Key}, {add, Item, Actions}, ?SLOW).

items(Key) ->
    {ok, Items} = quorate_server:call({?MODULE, Key}, items, ?SLOW),
    Items.

sleep(Id) -> ct_rollbacks:sleep_and_wait(Id).

remove(Id) ->
    ok = quorate:stop_sandbox(Id),
    ct_rollbacks:await_removed(Id).

check_timers(Key, Since) ->
    ?assertMatch({ok, [#{key := later}, #{key := ?DELETE, at := At}]} when At >= Since + ?HOUR_MS,
                 quorate_server:timers({?MODULE, Key})).

%% Nor does an earlier version have one.
check_no_timers() ->
    Server = {?MODULE, 1},
    ?assertEqual({ok, []}, quorate_server:timers(Server)),
    {ok, Rows} = quorate_server:history(Server),
    ?assertEqual([0], lists:usort([maps:get(timers, Row, 0) || Row <- Rows])),
    ?assertEqual([[first], [second, first]], lists:usort(ct_rollbacks:states(Server))),
    ?assertEqual([[second, first], [second, first]], [items(Key) || Key <- [1, 3]]),
    await(saved, fun() -> quorate_server:timers({?MODULE, 3}) =/= {ok, []} end),
    ?assertMatch({ok, [#{key := ?DELETE}]}, quorate_server:timers({?MODULE, 3})).

%% Clusters and commands

cluster(Name, Args, Config) ->
    [{member, ct_rollbacks:member(Name, Args, Config)} | proplists:delete(worker, Config)].

with_worker(Config) ->
    #{port := Port} = Member = ?config(member, Config),
    Worker = quorate_ct:worker(?config(context, Config), "worker" ++ integer_to_list(Port),
                               [Member], #{sandboxes => 1000}),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Worker),
    [{worker, Worker} | Config].

stop(Config) ->
    [ok = quorate_ct:kill_node(?config(context, Config), Worker) || {worker, Worker} <- Config],
    quorate_ct:kill_member(?config(context, Config), ?config(member, Config)).

import(Id, State, Config) ->
    quorate_ct:call(?config(client, Config), ct_backup, import,
                    [map_get(node, ?config(member, Config)), Id, sleeping, State, 60000]).

ask(Module, Function, Args, Config) ->
    quorate_ct:ask(?config(client, Config), ?config(member, Config), {Module, Function}, Args).

findings(Config) -> ct_backup:findings(?config(client, Config), ?config(member, Config)).
path(Name, Config) -> filename:join(map_get(work, ?config(context, Config)), Name).
env(Config) -> ct_backup:target(?config(context, Config), ?config(member, Config)).
texts(Args) -> [unicode:characters_to_list(Arg) || Arg <- Args].

command(How, Args, Config) -> ct_backup:How(?config(context, Config), env(Config), texts(Args)).
run(Args, Config) -> command(run, Args, Config).
backup(Command, Args, Config) -> command(json, args(Command, Args, Config), Config).

refused(Args, Outcome, Config) ->
    ct_backup:refused(?config(context, Config), env(Config), texts(Args), Outcome).

args(Command, Args, Config) ->
    ["backup", Command, ?config(url, Config), "--key-file", ?config(key, Config) | Args].

erase_args(Id, Config) ->
    ["sandbox", "erase", Id, "--repository", ?config(url, Config), "--key-file",
     ?config(key, Config)].

block(Page, Name, Env, Config) ->
    ct_backup:block(?config(context, Config),
                    [{"URL", ?config(url, Config)}, {"KEY", ?config(key, Config)}
                     | Env ++ env(Config)], Page, Name).
