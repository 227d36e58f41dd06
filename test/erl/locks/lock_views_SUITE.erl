%% SPDX-License-Identifier: Apache-2.0
%% What operators see of locks, and can do with them: listings, counts, health, the HTTP API, the
%% command line and the audit log. The members evict each unlocked lock at once, unless a case
%% says otherwise.
-module(lock_views_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_evicting, [ask/4, cli/3, cluster/3, fill/3, metric/2, status/2]).

-define(TTL, 60000).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [locks_in_memory_are_no_sandboxes, evicted_locks_are_no_sandboxes, the_command_line,
     a_removed_member_says_so, a_lost_state_is_a_finding, a_hung_holder_is_visible, roles_apply].

init_per_testcase(Case, Config) -> ct_evicting:begin_case(Case, Config).

end_per_testcase(Case, Config) -> ct_evicting:end_case(Case, Config).

%% Listings and counts

locks_in_memory_are_no_sandboxes(Config) ->
    {T, [A], _} = cluster(Config, 1, ["--evict", "false"]),
    Mixed = mix(T, A),
    are_apart(T, A, Mixed, {0, 0}).

%% The counts of evicted locks are in the log, and so in snapshots.
evicted_locks_are_no_sandboxes(Config) ->
    {T, [A], _} = cluster(Config, 1, ["--snapshot-log-size", "1MiB"]),
    Mixed = mix(T, A),
    are_apart(T, A, Mixed, {3, 7}),
    ?awaitMatch([_ | _], begin
        _ = ask(T, A, {config_sync, set}, [#{filler => crypto:strong_rand_bytes(60000)}]),
        filelib:wildcard("*.snap", map_get(dir, A))
    end),
    ok = while_stopped(T, A, fun() -> ok end),
    are_apart(T, A, Mixed, {3, 7}),
    _ = acquire(T, A, <<"key-1-idle">>, again),
    ok = ask(T, A, {quorate, stop_sandbox}, [<<"plain">>]),
    ?assertMatch(#{locks := 9, locks_held := 4, locks_evicted := 5, sandboxes := 3},
                 status(T, A)).

%% Three sleeping sandboxes, and ten locks whose ids lie between theirs.
mix(T, A) ->
    Sandboxes = fill(T, [1], 3),
    Held = [#{id => Id, status => locked, epoch => acquire(T, A, Id, {app, Id}), ttl => ?TTL,
              holder => {app, Id}, was_acquired => true, waiters => 0}
            || Sandbox <- Sandboxes, Id <- [<<Sandbox/binary, "-held">>]],
    Idle = [#{id => Id, status => unlocked, epoch => use(T, A, Id), ttl => ?TTL,
              holder => undefined, was_acquired => true}
            || Sandbox <- Sandboxes, Id <- [<<Sandbox/binary, "-idle">>, <<Sandbox/binary, "/x">>]],
    {ok, _} = ask(T, A, {state_replicator, replicate_state}, [<<"plain">>, 1]),
    {ok, Plain} = ?awaitMatch({ok, #{status := unlocked, was_acquired := false}},
                              ask(T, A, {quorum_manager, lock_info}, [<<"plain">>])),
    {Sandboxes, [Row || {_, Row} <- lists:sort([{Id, R} || #{id := Id} = R <- Held ++ Idle])]
                ++ [Plain]}.

are_apart(T, A, {Sandboxes, Locks}, {EvictedSandboxes, EvictedLocks}) ->
    ?awaitMatch(#{sandboxes_evicted := EvictedSandboxes, locks_evicted := EvictedLocks},
                status(T, A)),
    ?awaitMatch(#{sandboxes := 3, sandboxes_sleeping := 3, sandboxes_failed := 0,
                  locks := 10, locks_held := 3, locks_failed := 0}, status(T, A)),
    ?assertEqual([3, 3, 0, EvictedSandboxes, 10, 3, 0, EvictedLocks],
                 [metric(A, "quorate_" ++ Name)
                  || Name <- ["sandboxes", "sandboxes_sleeping", "sandboxes_failed",
                              "sandboxes_evicted", "locks", "locks_held", "locks_failed",
                              "locks_evicted"]]),
    #{eviction := Eviction} = ask(T, A, {quorate, capacity}, []),
    ?assertMatch(#{sandboxes := 3, evicted := EvictedSandboxes}, Eviction),
    ?assertEqual(3 - EvictedSandboxes,
                 lists:sum([N || #{sandboxes := N} <- map_get(not_evictable, Eviction)])),
    ?assertNot(ct_evicting:has_finding(T, A, sandboxes_failed)),

    _ = [?assertEqual(Locks, ageless(ask(T, A, {quorum_manager, locks}, Args)))
         || Args <- [[], [#{consistency => linearizable}]]],
    _ = [?assertEqual([Row], ageless([element(2, ask(T, A, {quorum_manager, lock_info}, [Id]))]))
         || #{id := Id} = Row <- Locks],
    ?assertEqual({error, not_found}, ask(T, A, {quorum_manager, lock_info}, [<<"nobody">>])),
    ?assertMatch({error, {badarg, {not_a_lock, _}}},
                 ask(T, A, {quorum_manager, lock_info}, [hd(Sandboxes)])),
    _ = [begin
             ?assertEqual(Locks, ageless(pages(T, A, {quorum_manager, locks}, #{limit => Limit}))),
             ?assertEqual(Sandboxes, ids(pages(T, A, {quorate, sandboxes}, #{limit => Limit})))
         end || Limit <- [1, 2, 100]],
    ?assertEqual([<<"key-2-held">>, <<"key-2-idle">>, <<"key-2/x">>],
                 ids(pages(T, A, {quorum_manager, locks}, #{limit => 2, prefix => <<"key-2">>}))),
    ?assertEqual([], ask(T, A, {quorate, sandboxes}, [#{prefix => <<"key-2-">>}])),
    _ = [?assertMatch({error, {badarg, _}}, ask(T, A, {quorum_manager, locks}, [Options]))
         || Options <- [#{limit => 0}, #{worker => 'w@host'}, #{failed_jobs => true}]],

    #{<<"sandboxes">> := Rows, <<"counts">> := Counts} = api(A, "sandboxes"),
    ?assertEqual(Sandboxes, ids(Rows)),
    ?assertEqual({3, 3}, {lists:sum(maps:values(Counts)), map_get(<<"sleeping">>, Counts)}),
    ?assertMatch(#{<<"sandboxes">> := [_], <<"counts">> := #{<<"sleeping">> := 1}},
                 api(A, "sandboxes?search=key-2")),
    ?assertMatch(#{<<"servers">> := []}, api(A, "server-keys?prefix=key-1%2F")),
    _ = [?assertMatch(#{<<"sandbox">> := null}, api(A, "sandbox?id=" ++ Id))
         || Id <- ["key-1-held", "key-1-idle"]],
    ?assertEqual(ids(Locks), ids(api_pages(A, ""))),
    ?assertMatch(#{<<"next">> := null,
                   <<"locks">> := [#{<<"status">> := <<"locked">>, <<"ttl">> := ?TTL,
                                     <<"holder">> := [<<"app">>, <<"key-3-held">>]}]},
                 api(A, "locks?prefix=key-3-h")).

%% The command line

%% It keeps running, with the locks that it knew last.
a_removed_member_says_so(Config) ->
    {T, [A, _, #{node := Name} = C], _} = cluster(Config, 3, []),
    _ = acquire(T, A, <<"billing">>, ann),
    ?awaitMatch([_], ask(T, C, {quorum_manager, locks}, [])),
    {0, _, <<>>} = cli(T, C, ["locks"]),
    {0, _, _} = cli(T, A, ["member", "remove", atom_to_list(Name)]),
    ?awaitMatch(#{quorum := false}, status(T, C)),
    {0, Table, Warning} = cli(T, C, ["locks"]),
    has(Table, "billing +locked"),
    has(Warning, "may be out of date"),
    ?awaitMatch({match, _}, re:run(element(2, cli(T, C, ["health"])), "was\\s+removed")).

the_command_line(Config) ->
    {T, [A], _} = cluster(Config, 1, []),
    [Sandbox] = [binary_to_list(Id) || Id <- fill(T, [1], 1)],
    _ = use(T, A, <<"idle">>),
    Epoch = acquire(T, A, <<"billing">>, {shop, 7}),
    Number = integer_to_list(Epoch),
    ?assertEqual([], audited(T, A)),

    {0, Table, <<>>} = cli(T, A, ["locks"]),
    has(Table, ["^ID +STATUS +EPOCH +TTL_MS +AGE_MS +WAITERS +HOLDER\nbilling +locked +", Number,
                " +60000 +\\d+ +0 +\\[\"shop\",7\\]\nidle +unlocked +\\d+ +60000 +- +- +-\n$"]),
    {0, Json, <<>>} = cli(T, A, ["locks", "--prefix", "id", "-o", "json"]),
    ?assertMatch(#{<<"schema">> := <<"quorate.locks/1">>,
                   <<"locks">> := [#{<<"id">> := <<"idle">>}]},
                 ct_json:decode(Json)),
    {0, Shown, <<>>} = cli(T, A, ["lock", "show", "billing"]),
    has(Shown, "holder +\\[\"shop\",7\\]\n"),
    {0, State, <<>>} = cli(T, A, ["state", "show", "idle"]),
    has(State, "\"saved\""),
    {0, Top, _} = cli(T, A, ["top", "--once"]),
    has(Top, "sandboxes 1 .* locks 2 \\(1 held\\)"),

    _ = [begin
             {Code, <<>>, Said} = cli(T, A, Words),
             ?assertEqual({Words, Expected}, {Words, Code}),
             has(Said, Pattern)
         end || {Expected, Words, Pattern} <-
                    [{78, ["lock", "show", "nobody"], "no lock has this id"},
                     {78, ["lock", "release", Sandbox], "this id is a sandbox"},
                     {78, ["lock", "delete", Sandbox], "this id is a sandbox"},
                     {78, ["sandbox", "show", "billing"], "quorate lock show"},
                     {75, ["lock", "delete", "billing"], "quorate lock release"},
                     {64, ["lock", "release", "billing", "latest"], "latest"},
                     {78, ["lock", "release", "billing", "1"], ["epoch ", Number, ", not 1"]},
                     {0, ["lock", "release", "idle"], "nobody holds"}]],
    ?assertMatch({ok, _}, ask(T, A, {quorate, sandbox}, [list_to_binary(Sandbox)])),
    ?assertEqual(ok, ask(T, A, {quorum_manager, renew_lock}, [<<"billing">>, Epoch])),

    {0, <<>>, Released} = cli(T, A, ["lock", "release", "billing"]),
    has(Released, ["released the epoch ", Number]),
    ?assertEqual({error, expired}, ask(T, A, {quorum_manager, renew_lock}, [<<"billing">>, Epoch])),
    ?awaitMatch(#{locks_evicted := 2}, status(T, A)),
    {0, <<>>, Deleted} = cli(T, A, ["lock", "delete", "idle"]),
    has(Deleted, "deleted the lock .*idle.* with its state"),
    ?assertEqual([<<"billing">>], ids(ask(T, A, {quorum_manager, locks}, []))),
    ?assertEqual([{<<"quorate:stop_sandbox">>, <<"billing">>, <<"error: locked">>},
                  {<<"quorum_manager:release_lock">>, iolist_to_binary(["billing, ", Number]),
                   <<"ok">>},
                  {<<"quorate:stop_sandbox">>, <<"idle">>, <<"ok">>}],
                 audited(T, A)),

    %% A string is a list of numbers, but people read it as text.
    _ = acquire(T, A, <<"text">>, "ann"),
    {0, WithText, <<>>} = cli(T, A, ["locks", "--prefix", "text"]),
    has(WithText, " ann\n$"),
    ?assertMatch(#{<<"locks">> := [#{<<"holder">> := <<"ann">>}]}, api(A, "locks?prefix=text")).

audited(T, A) ->
    {0, Json, _} = cli(T, A, ["audit", "-o", "json"]),
    [{Function, Arguments, Result}
     || #{<<"function">> := Function, <<"arguments">> := Arguments, <<"result">> := Result}
            <- map_get(<<"audit">>, ct_json:decode(Json)),
        Function =/= <<"quorate:audit_log">>].

%% Health

%% The only member gets back older files of states.
a_lost_state_is_a_finding(Config) ->
    {T, [#{dir := Dir} = A], _} = cluster(Config, 1, ["--evict", "false"]),
    Ids = [<<"billing">>, <<"report">>],
    Files = [filename:join(Dir, Name) || Name <- ["state.mdb", "state.journal"]],
    Repository = filename:join(?config(priv_dir, Config), "repository"),
    Earlier = while_stopped(T, A, fun() -> [{File, file:read_file(File)} || File <- Files] end),
    _ = [use(T, A, Id) || Id <- Ids],
    {0, _, _} = cli(T, A, ["backup", "create", Repository]),
    [ok, ok] = while_stopped(T, A, fun() ->
        [file:write_file(File, Bytes) || {File, {ok, Bytes}} <- Earlier]
    end),
    Acquire = fun(Id) -> ask(T, A, {quorum_manager, acquire_lock}, [Id]) end,
    _ = [?awaitMatch({error, state_lost}, Acquire(Id)) || Id <- Ids],
    ?awaitMatch(#{locks_failed := 2, locks_held := 0, sandboxes_failed := 0}, status(T, A)),
    ?assertEqual(Ids, [Id || #{id := Id, status := failed, reason := state_lost}
                                 <- ask(T, A, {quorum_manager, locks}, [])]),
    ?awaitMatch([_], findings(T, A, locks_failed)),
    ?assertEqual([], findings(T, A, sandboxes_failed)),

    Delete = ct_evicting:remedy(T, A, locks_failed, "lock delete"),
    ?assertMatch({0, _, _}, Delete(#{"ID" => "report"})),
    ?assertMatch({ok, Lock} when not is_map_key(state, Lock), Acquire(<<"report">>)),
    [#{command := Command}] = findings(T, A, locks_failed),
    has(Command, "^quorate backup restore '.*repository' --sandbox 'billing'$"),
    Restore = ct_evicting:remedy(T, A, locks_failed, "backup restore"),
    ?assertMatch({0, _, _}, Restore(#{"URL" => Repository, "ID" => "billing"})),
    ?awaitMatch({ok, #{state := saved}}, Acquire(<<"billing">>)),
    ?awaitMatch([], findings(T, A, locks_failed)).

%% Each member shows it. The window of 3 s stands for a minute.
a_hung_holder_is_visible(Config) ->
    {T, [A | _] = Members, _} = cluster(Config, 3, ["--health-window-ms", "3000"]),
    [Hung, Led] = Ids = [<<"hung">>, <<"led">>],
    [Epoch, _] = [acquire(T, A, Id, ann) || Id <- Ids],
    Take = fun(Id, Options) -> quorate_ct:on(map_get(worker, T), fun() ->
        spawn(quorate, with_lock, [Id, fun() -> ok end, Options])
    end) end,
    _ = [Take(Led, #{wait => infinity}) || _ <- [1, 2]],
    _ = [?awaitMatch([#{waiters := 0}, #{waiters := 2}],
                     ask(T, Member, {quorum_manager, locks}, []))
         || Member <- Members],
    ?awaitMatch([_], begin
        {error, {locked, _}} = ask(T, A, {quorum_manager, acquire_lock}, [Led, #{wait => 100}]),
        _ = Take(Hung, #{wait => 100}),
        findings(T, A, lock_stalled)
    end),
    _ = [begin
             [#{detail := Detail, command := Command}] =
                 ?awaitMatch([_], findings(T, Member, lock_stalled)),
             ?assertEqual({<<"count: 1, for example: \"hung\"">>, <<"quorate lock show 'hung'">>},
                          {Detail, Command}),
             #{<<"locks">> := [#{<<"age">> := Age}]} =
                 ?awaitMatch(#{<<"locks">> := [#{<<"waiters">> := 2}]},
                             api(Member, "locks?prefix=led")),
             ?assert(Age >= 5000)
         end || Member <- Members],
    Release = ct_evicting:remedy(T, A, lock_stalled, "lock release"),
    ?assertMatch({0, _, _}, Release(#{"ID" => "hung"})),
    ok = ask(T, A, {quorum_manager, await_unlock}, [Hung, Epoch]),
    _ = [?awaitMatch([], findings(T, Member, lock_stalled)) || Member <- Members].

findings(T, A, Name) ->
    #{findings := All} = ask(T, A, {health_checker, perform_health_check}, []),
    [Finding || #{name := Found} = Finding <- All, Found =:= Name].

%% Roles

roles_apply(Config) ->
    #{work := Work} = Context = ct_tls:over_tls(?config(context, Config)),
    [#{node := Name, port := Port} = A] = Members = quorate_ct:members(Context, ["q"]),
    _ = ct_tls:issue(Context, "guest@localhost", "client"),
    [Client, App] = [#{worker => quorate_ct:node(Context, Node)} || Node <- ["guest", "app"]],
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION, quorum := true}, status(App, hd(Members))),
    Id = <<"billing">>,
    Epoch = acquire(App, A, Id, app),
    _ = [?assertEqual({Call, {error, forbidden}}, {Call, ask(Client, A, Call, Args)})
         || {Call, Args} <- [{{quorum_manager, acquire_lock}, [<<"other">>]},
                             {{quorum_manager, renew_lock}, [Id, Epoch]},
                             {{quorum_manager, release_lock}, [Id, Epoch]},
                             {{state_replicator, replicate_state}, [<<"other">>, 1]},
                             {{state_replicator, replicate_state}, [Id, Epoch, 1, #{seq => 1}]}]],
    ?assertMatch([#{id := Id, status := locked}], ask(Client, A, {quorum_manager, locks}, [])),
    Run = fun(Owner, Words) ->
        quorate_ct:run(Context, quorate,
                       Words ++ ["-t", lists:concat([Name, "=127.0.0.1:", Port]), "--cookie-file",
                                 filename:join(Work, "cookie")
                                 | ct_tls:member_args(Context, Owner)])
    end,
    ?assertMatch({78, _, _}, Run('guest@localhost', ["lock", "release", "billing"])),
    ?assertMatch({ok, #{status := locked}}, ask(Client, A, {quorum_manager, lock_info}, [Id])),
    ?assertMatch({0, _, _}, Run(Name, ["lock", "release", "billing"])),
    ?assertEqual(ok, ask(Client, A, {quorum_manager, await_unlock}, [Id, Epoch])),
    {0, Table, _} = Run(Name, ["audit"]),
    has(Table, "guest-cli-.*release_lock +billing, \\d+ +error: forbidden"),
    has(Table, "q-cli-.*release_lock +billing, \\d+ +ok").

%% Internals

acquire(T, A, Id, Holder) ->
    {ok, #{epoch := Epoch}} = quorate_ct:retry(acquired, [busy, no_quorum], fun() ->
        ask(T, A, {quorum_manager, acquire_lock}, [Id, #{holder => Holder, ttl => ?TTL}])
    end),
    Epoch.

while_stopped(T, A, Fun) ->
    ct_evicting:stop(T, A),
    Result = Fun(),
    ct_evicting:start(T, A),
    ct_evicting:settled(T, [A]),
    Result.

%% Leaves an unlocked lock with a state, and returns its epoch.
use(T, A, Id) ->
    Epoch = acquire(T, A, Id, user),
    {ok, _} = ask(T, A, {state_replicator, replicate_state}, [Id, Epoch, saved, #{seq => 1}]),
    ok = ask(T, A, {quorum_manager, release_lock}, [Id, Epoch]),
    Epoch.

pages(T, A, Function, #{limit := Limit} = Options) ->
    case ask(T, A, Function, [Options]) of
        Rows when length(Rows) =:= Limit ->
            Rows ++ pages(T, A, Function, Options#{'after' => map_get(id, lists:last(Rows))});
        Rows when length(Rows) < Limit ->
            Rows
    end.

api_pages(A, After) ->
    case api(A, ["locks?limit=3&after=", After]) of
        #{<<"locks">> := Rows, <<"next">> := null} -> Rows;
        #{<<"locks">> := Rows, <<"next">> := Next} -> Rows ++ api_pages(A, Next)
    end.

api(#{http := Address}, Path) ->
    {ok, _} = application:ensure_all_started(inets),
    Url = binary_to_list(iolist_to_binary(["http://", Address, "/api/", Path])),
    {ok, {{_, 200, _}, _, Body}} = httpc:request(get, {Url, []}, [], [{body_format, binary}]),
    ct_json:decode(Body).

ageless(Rows) -> [maps:remove(age, Row) || Row <- Rows].

ids(Rows) -> [maps:get(id, Row, maps:get(<<"id">>, Row, none)) || Row <- Rows].

has(Text, Pattern) ->
    ?assertMatch({{match, _}, _}, {re:run(Text, Pattern), Text}).
