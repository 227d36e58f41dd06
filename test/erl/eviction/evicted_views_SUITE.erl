%% SPDX-License-Identifier: Apache-2.0
%% Listings, counts, the dashboard, policies and deployments, with evicted sandboxes in both stores;
%% and what only PostgreSQL does with them. The cases build on each other.
%%
%% STATES sets the number of sandboxes.
-module(evicted_views_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).
-import(ct_database, [sql/2, server/1]).
-import(ct_postgres, [ask/4, ask/5, await_status/2, json/2, where/1, worker/1, has_states/2,
                      accept_loss/1, await_sql/3]).

-define(KEYS, [<<"a">>, <<"b">>, <<"c">>]).
-define(LOCAL, <<"user-5-local">>).

suite() -> [{timetrap, {seconds, 120 + count() div 100}}].

all() ->
    [listings, counts, dashboard, policies, deployments, a_new_leader_keeps_the_rows, migration,
     a_copy_stays_with_its_sandbox, an_outage, a_damaged_entry, missing_entries, lost_commits,
     adoption].

init_per_suite(Given) ->
    Context = quorate_ct:with_postgres(quorate_ct:start(evicted_views)),
    [Http | Ports] = quorate_ct:free_ports(4),
    Voters = lists:zip(["q1", "q2", "q3"], Ports),
    Members = [member(Context, Name, Voters,
                      ["--http-listen=127.0.0.1:" ++ integer_to_list(Http) || Name =:= "q3"])
               || {Name, _} <- Voters],
    Started = ct_cluster:with(Context, Members, Given),
    _ = await_status(Started, ready),
    Config = [{workers, [ct_postgres:release_worker(Started, 1)]}, {http, Http} | Started],
    ok = ct_backup:fill(?config(client, Config), hd(Members), {1, count()}, fun(N) -> N end),
    _ = ct_postgres:create(Config, <<"user-5-awake">>, #{}),
    sleeper(Config, ?LOCAL, #{store => members}),
    on(worker(Config), fun() ->
        [begin
             {ok, 1} = ct_server:call(Key, {add, Key}),
             ct_any_term:sleep(server_id(Key))
         end || Key <- ?KEYS]
    end),
    Config.

end_per_suite(Config) -> ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    await_evicted(Config),
    Config.

end_per_testcase(_, _) -> ok.

%% Both stores

listings(Config) ->
    All = all_ids(),
    [?assertEqual(All, pages(Config, Member, #{limit => Limit, consistency => Consistency}))
     || Member <- ?config(members, Config),
        {Limit, Consistency} <- [{10000, local}, {count() div 7, linearizable}]],
    ?assertMatch([#{id := <<"user-5-awake">>, status := running},
                  #{id := ?LOCAL, status := sleeping, worker := undefined}],
                 ask(Config, quorate, sandboxes, [#{prefix => <<"user-5-">>}])),
    ?assertMatch([_], ask(Config, quorate, sandboxes,
                          [#{worker => maps:get(node, worker(Config))}])),
    on(worker(Config), fun() ->
        ?assertEqual({ok, ?KEYS}, quorate_server:keys(ct_server)),
        {ok, Stream} = quorate_server:stream(ct_server, #{'after' => <<"b">>}),
        ?assertEqual(<<"c">>, element(1, quorate_server:next(Stream)))
    end),
    %% Tombstones don't shorten a page, and any bytes are a prefix.
    [Kept | Gone] = [<<255, N>> || N <- [255, 0, 1, 2]],
    _ = [sleeper(Config, Id, #{}) || Id <- [Kept | Gone]],
    await_evicted(Config),
    ct_postgres:stop(Config, Gone),
    ?assertEqual([Kept], ids(Config, #{prefix => <<255>>, limit => 1})),
    ct_postgres:stop(Config, [Kept]),
    ?assertEqual(All, ids(Config, #{})).

counts(Config) ->
    All = length(all_ids()),
    Asleep = All - 1,
    ?assertMatch(#{sandboxes := All, sandboxes_sleeping := Asleep, sandboxes_failed := 0},
                 ask(Config, quorate, status, [])),
    ?assertMatch(#{in_postgres := Asleep, on_members := 1}, ct_postgres:status(Config)),
    ?assertMatch(#{eviction := #{sandboxes := All, evicted := Asleep, evictable := 0,
                                 not_evictable := [#{reason := awake, sandboxes := 1}]}},
                 ask(Config, quorate, capacity, [])),
    {0, Text, _} = ct_backup:run(?config(context, Config), ct_postgres:target(Config),
                                 ["capacity"]),
    ?assertMatch({match, _}, re:run(Text, "NOT_EVICTABLE +SANDBOXES\nawake +1\n")).

dashboard(Config) ->
    Asleep = length(all_ids()) - 1,
    [A, B, C] = [server_id(Key) || Key <- ?KEYS],
    [begin
         ?awaitMatch({200, #{<<"sandboxes">> := [#{<<"id">> := A}, #{<<"id">> := B}],
                             <<"counts">> := #{<<"sleeping">> := Asleep, <<"running">> := 1}}},
                     Get(Config, "sandboxes?limit=2")),
         ?awaitMatch({200, #{<<"sandboxes">> := [_, #{<<"id">> := ?LOCAL}],
                             <<"counts">> := #{<<"sleeping">> := 1}}},
                     Get(Config, "sandboxes?search=user-5-")),
         ?awaitMatch({200, #{<<"sandbox">> := #{<<"status">> := <<"sleeping">>,
                                                <<"replicas">> := [<<"postgres">>]}}},
                     Get(Config, "sandbox?id=user-7")),
         ?awaitMatch({200, #{<<"servers">> := [_, _], <<"next">> := <<"ct_server%2Fb">>}},
                     Get(Config, "server-keys?prefix=ct_server%2F&limit=2")),
         ?awaitMatch({200, #{<<"servers">> := [#{<<"id">> := C}], <<"next">> := null}},
                     Get(Config, "server-keys?prefix=ct_server%2F&after=ct_server%2Fb"))
     end || Get <- [fun http/2, fun plug/2]],
    ?awaitMatch({200, #{<<"details">> := #{<<"size">> := _}}},
                http(Config, "server?id=ct_server%2Fa")).

policies(Config) ->
    Ids = [<<"confined">>, <<"removed">>],
    [begin
         sleeper(Config, Id, #{}),
         await_evicted(Config),
         ?assertEqual(ok, ask(Config, isolation_enforcer, enforce_sandbox_isolation, [Id, #{}]))
     end || Id <- Ids],
    ct_postgres:stop(Config, [<<"removed">>]),
    await_evicted(Config),
    ?assertMatch([#{exists := true}, #{exists := false}],
                 ask(Config, isolation_enforcer, enforced_policies, [])),
    ct_postgres:stop(Config, Ids).

deployments(Config) ->
    New = ct_postgres:release_worker(Config, 2),
    Ids = [test_release:id(plain, N) || N <- lists:seq(10, 29)],
    Each = fun(Fun, Some) -> on(worker(Config), fun() -> test_release:each(Fun, Some) end) end,
    Add = fun(Id) -> test_release:call(Id, add) end,
    Deployment = fun(F, Options) ->
        {ok, Answer} = ask(Config, deployment, F, [plain, Options]),
        Answer
    end,
    _ = Each(fun(Id) -> {ok, _} = test_release:create(plain, Id), {"1", 1} = Add(Id) end, Ids),
    #{ids := [_ | _] = Chosen} = Deployment(plan, #{canary => 30, limit => 20}),
    Count = length(Chosen),
    _ = Each(fun ct_any_term:sleep/1, Ids),
    await_evicted(Config),
    ?assertMatch(#{ids := Chosen, sandboxes := #{total := 20, chosen := Count, sleeping := Count}},
                 Deployment(plan, #{canary => 30, limit => 20})),
    Started = Deployment(start, #{canary => 30}),
    case count() > 10000 of
        true -> ?assertMatch(#{estimated := true, sandboxes := #{chosen := 6}}, Started);
        false -> ?assertMatch(#{sandboxes := #{chosen := Count}}, Started)
    end,
    _ = Each(fun(Id) -> {"2", 2} = Add(Id), ct_any_term:sleep(Id) end, Chosen),
    await_evicted(Config),
    ?awaitMatch(#{sandboxes := #{total := 20, running := 0}}, Deployment(status, #{})),
    %% They wake without a call, since their timers go back.
    _ = Deployment(rollback, #{revert_state => true}),
    _ = [ct_postgres:await_sandbox(Config, Id, running) || Id <- Chosen],
    ?assertEqual([{"1", 2} || _ <- Ids], Each(Add, Ids)),
    #{<<"dropped_states">> := Dropped} = json(Config, ["deploy", "dropped", "plain",
                                                       "--timeout", "60s"]),
    ?assertEqual(Chosen, [Id || #{<<"id">> := Id} <- Dropped]),
    ct_postgres:stop(Config, Ids),
    ok = quorate_ct:call(New, application, stop, [quorate]).

%% PostgreSQL

a_new_leader_keeps_the_rows(Config) ->
    sql(Config, ["UPDATE quorate.states SET in_doubt = true WHERE ", where(<<"user-2">>)]),
    sql(Config, ["INSERT INTO quorate.states SELECT key, revision, birth, logged, false, "
                 "('z' || n)::bytea, record, entry, value "
                 "FROM quorate.states, generate_series(1, 100) n WHERE ", where(<<"user-1">>)]),
    {_, [Next | _]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    ct_postgres:transfer(Config, Next),
    await_sql(Config, 0, "states WHERE in_doubt OR (id > 'z' AND birth > 0)"),
    await_sql(Config, length(all_ids()) - 1, "states WHERE birth > 1").

migration(Config) ->
    All = length(all_ids()),
    [begin
         _ = json(Config, ["store", "migrate", To]),
         ct_postgres:await_counts(Config, #{in_postgres => Rows, on_members => All - Rows}),
         await_evicted(Config),
         await_sql(Config, Rows, "states WHERE birth > 1"),
         await_sql(Config, max(0, Rows - 1), "evicted WHERE alarm >= 0"),
         await(disk_limit, fun() ->
             #{eviction := #{disk_limit := Limit}} = ask(Config, quorate, capacity, []),
             (Rows =:= 0) =:= (is_integer(Limit) andalso Limit > All)
         end),
         ?assertEqual(all_ids(), ids(Config, #{}))
     end || {To, Rows} <- [{"members", 0}, {"postgres", All - 1}]],
    has_states(Config, [1, 2, count()]).

a_copy_stays_with_its_sandbox(Config) ->
    {ok, #{epoch := Epoch}} = ask(Config, quorate, sandbox, [?LOCAL]),
    {ok, Copy} = ask(Config, conflict_resolver, keep_copy, [?LOCAL, Epoch, other, #{}]),
    %% The evictor has passed it when a later sleeper is gone.
    sleeper(Config, <<"later">>, #{}),
    ?awaitMatch(#{eviction := #{evictable := 1}}, ask(Config, quorate, capacity, [])),
    ct_postgres:stop(Config, [<<"later">>]),
    {_, [Next | _]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    ct_postgres:transfer(Config, Next),
    ?awaitMatch({ok, #{done := true, on_members := 2}},
                ask(Config, store_manager, migrate, [postgres])),
    ok = ask(Config, conflict_resolver, discard_copy, [?LOCAL, Copy]).

an_outage(Config) ->
    ok = test_postgres:kill(server(Config)),
    _ = await_status(Config, unavailable),
    [?awaitMatch({error, store_unavailable}, unavailable(ask(Config, quorate, F, A)))
     || {F, A} <- [{sandboxes, []}, {sandbox, [<<"user-1">>]},
                   {create_sandbox, [<<"user-1">>, ct_any_term:spec(true), #{store => members}]}]],
    ?assertMatch({503, _}, http(Config, "sandbox?id=user-1")),
    ?assertMatch({200, #{<<"sandboxes">> := [_], <<"evicted_error">> := _}},
                 http(Config, "sandboxes")),
    _ = test_postgres:start(server(Config)),
    _ = await_status(Config, ready),
    ?assertEqual(all_ids(), ids(Config, #{})).

a_damaged_entry(Config) ->
    sql(Config, ["UPDATE quorate.evicted SET item = set_byte(item, 20, 255 - get_byte(item, 20)) "
                 "WHERE ", where(<<"user-3">>)]),
    await(repaired, fun() ->
        case ask(Config, quorate, change_sandbox, [<<"user-3">>, #{priority => 9}]) of
            ok -> true;
            {error, Reason} when Reason =:= corrupt; Reason =:= state_lost -> false
        end
    end),
    accept_loss(Config),
    has_states(Config, [3]),
    ?assertEqual(all_ids(), ids(Config, #{})).

%% No commit is lost, so only the scan of the next leader can notice it.
missing_entries(Config) ->
    sql(Config, "DELETE FROM quorate.evicted WHERE id LIKE 'user-2%'"),
    {_, [Next | _]} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    ct_postgres:transfer(Config, Next),
    ?awaitMatch({error, state_lost}, ask(Config, quorate, sandboxes, [])),
    accept_loss(Config),
    ?assertEqual(all_ids(), ids(Config, #{})),
    has_states(Config, [2, 20, 299]).

%% The database lacks the eviction of user-4, the second eviction of user-6, and all of `lost'.
lost_commits(Config) ->
    Lost = <<"lost">>,
    sleeper(Config, Lost, #{}),
    sql(Config, ["CREATE TABLE earlier AS SELECT * FROM quorate.evicted WHERE ",
                 where(<<"user-6">>)]),
    ok = ask(Config, quorate, pin, [<<"user-6">>]),
    await_evicted(Config),
    await_sql(Config, 1, "clusters WHERE beat > 3"),
    sql(Config, ["UPDATE quorate.clusters SET beat = 0; DELETE FROM quorate.states WHERE ",
                 where(Lost), "; DELETE FROM quorate.evicted WHERE ", where(Lost), " OR ",
                 "id IN ('user-4', 'user-6'); INSERT INTO quorate.evicted TABLE earlier"]),
    _ = await_status(Config, suspect),
    _ = json(Config, ["store", "accept"]),
    _ = await_status(Config, ready),
    Create = fun() -> ask(Config, quorate, create_sandbox, [Lost, ct_any_term:spec(true)]) end,
    ?assertEqual({error, state_lost},
                 quorate_ct:retry(checked, [busy, timeout, store_unavailable], Create)),
    ?awaitMatch({error, state_lost}, ask(Config, quorate, sandboxes, [])),
    accept_loss(Config),
    ?assertEqual(all_ids(), ids(Config, #{})),
    has_states(Config, [4, 6]),
    ?assertMatch({ok, #{pinned := true}}, ask(Config, quorate, sandbox, [<<"user-6">>])),
    ?assertMatch({ok, _}, Create()),
    ct_postgres:stop(Config, [Lost]).

adoption(Config) ->
    Context = ?config(context, Config),
    ct_postgres:stop(Config, [?LOCAL]),
    await_sql(Config, 1, "clusters WHERE elsewhere = 0"),
    #{cluster := Cluster} = ct_postgres:status(Config),
    ok = quorate_ct:kill_node(Context, worker(Config)),
    _ = [ok = quorate_ct:kill_member(Context, Member) || Member <- ?config(members, Config)],
    New = member(Context, "n1", lists:zip(["n1"], quorate_ct:free_ports(1)), []),
    Next = [{members, [New]} | Config],
    _ = await_status(Next, held),
    Ids = all_ids() -- [?LOCAL],
    Count = length(Ids),
    ?assertMatch(#{<<"sandboxes">> := Count},
                 json(Next, ["store", "adopt", "--force", "--cluster", binary_to_list(Cluster)])),
    await_evicted(Next),
    ?assertEqual(Ids, ids(Next, #{})),
    %% The entries of the former owner are deleted.
    await_sql(Config, Count - 1, "evicted"),
    has_states(Next, [1, count()]),
    on(quorate_ct:worker(Context, "new", [New], #{}), fun() ->
        ?assertEqual({ok, 2}, ct_server:call(<<"a">>, {add, more}))
    end).

%% Helpers

count() -> ct_postgres:number("STATES", 450).

member(Context, Name, Voters, Args) ->
    All = ["--sleeping-max", "0" | Args] ++ ct_cluster:long_leases(),
    quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, All)).

server_id(Key) -> <<"ct_server/", Key/binary>>.

all_ids() ->
    lists:sort([<<"user-5-awake">>, ?LOCAL | [server_id(Key) || Key <- ?KEYS]]
               ++ [ct_backup:id(N) || N <- lists:seq(1, count())]).

sleeper(Config, Id, Options) ->
    _ = ct_postgres:create(Config, Id, Options#{checkpoint => manual}),
    on(worker(Config), fun() -> {ct_any_term:write(Id, kept), ct_any_term:sleep(Id)} end).

await_evicted(Config) ->
    [?awaitMatch(#{sandboxes_sleeping := Same, sandboxes_evicted := Same},
                 ask(Config, Member, quorate, status, [#{consistency => linearizable}]))
     || Member <- ?config(members, Config)].

ids(Config, Options) ->
    pages(Config, hd(?config(members, Config)),
          maps:merge(#{limit => 10000, consistency => linearizable}, Options)).

pages(Config, Member, #{limit := Limit} = Options) ->
    case [Id || #{id := Id} <- ask(Config, Member, quorate, sandboxes, [Options])] of
        Ids when length(Ids) < Limit -> Ids;
        Ids -> Ids ++ pages(Config, Member, Options#{'after' => lists:last(Ids)})
    end.

unavailable({error, Reason} = Error) when Reason =:= timeout; Reason =:= store_unavailable -> Error.

plug(Config, Target) ->
    {Status, Json} = ask(Config, quorate, dashboard, [list_to_binary(Target)]),
    {Status, ct_json:decode(Json)}.

http(Config, Target) ->
    {ok, _} = application:ensure_all_started(inets),
    Url = lists:concat(["http://127.0.0.1:", ?config(http, Config), "/api/", Target]),
    {ok, {{_, Status, _}, _, Json}} = httpc:request(get, {Url, []}, [], [{body_format, binary}]),
    {Status, ct_json:decode(Json)}.
