%% SPDX-License-Identifier: Apache-2.0
%% Deployments in clusters of their own: the procedure of docs/operations/copying.md; nodes
%% with default settings; and PostgreSQL.
-module(release_clusters_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).
-import(ct_releases, [fill/2, healthy/2, roll_back/2, states/1, await_offers/1]).

-define(WAIT_MS, 60000).

suite() -> [{timetrap, {seconds, 240}}].

all() -> [two_clusters, embedded_members, adoption].

init_per_testcase(adoption, Config) ->
    [{context, quorate_ct:with_postgres(quorate_ct:start(adoption))} | Config];
init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

release(Vsn) -> #{shop => #{vsn => integer_to_list(Vsn), schema => Vsn}}.

add(Ids) -> lists:usort(test_release:each(fun(Id) -> test_release:call(Id, add) end, Ids)).

two_clusters(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Cluster = fun(Name, Vsn, Args) ->
        [Member] = quorate_ct:members(Context, [Name], Args),
        true = ct_backup:await_version(Client, [Member]),
        [{_, Target}, _] = ct_backup:target(Context, Member),
        {{string:uppercase(Name), Target}, worker(Context, Name ++ "_worker", Vsn, Member)}
    end,
    {Blue, Old} = Cluster("blue", 1, []),
    {Green, New} = Cluster("green", 2, ["--await-restore"]),
    {Back, Again} = Cluster("back", 1, ["--await-restore"]),
    Env = [Blue, Green, Back, {"URL", filename:join(Work, "backups")},
           {"KEY", ct_backup:key(Context, "key")},
           {"QUORATE_COOKIE_FILE", filename:join(Work, "cookie")}],
    Block = fun(Name) -> ct_backup:block(Context, Env, "copying.md", Name) end,
    Ids = on(Old, fun() -> await_offers(1), fill(shop, 10) end),
    _ = [Block(Name) || Name <- ["stop-blue", "restore-green"]],
    on(New, fun() ->
        await_offers(1),
        ?assertEqual([unplaced], lists:usort([Each || #{status := Each} <- quorate:sandboxes()]))
    end),
    _ = Block("deploy-green"),
    ?assertEqual([{"2", 2}], on(New, fun() -> add(Ids) end)),
    _ = Block("go-back"),
    ?assertEqual([{"1", 2}], on(Again, fun() -> add(Ids) end)),
    ?assertEqual([], on(Again, fun test_release:too_new/0)),
    %% The third cluster is blue now.
    {{_, Next}, Newest} = Cluster("next", 2, ["--await-restore"]),
    Second = lists:ukeysort(1, [{"BLUE", element(2, Back)}, {"GREEN", Next} | Env]),
    Run = fun(Name) -> ct_backup:block(Context, Second, "copying.md", Name) end,
    _ = [Run(Name) || Name <- ["stop-blue", "restore-green"]],
    on(Newest, fun() -> await_offers(1) end),
    _ = [Run(Name) || Name <- ["deploy-green", "finish-green"]],
    ?assertEqual([{"2", 2}], on(Newest, fun() -> states(Ids) end)).

worker(Context, Name, Vsn, Member) ->
    Node = quorate_ct:node(Context, Name),
    ok = quorate_ct:call(Node, test_release, install, [release(Vsn)]),
    quorate_ct:attach(Node, [Member], #{}).

%% The new nodes begin as clusters of their own, whose current release is the new release.
embedded_members(Config) ->
    Context = ?config(context, Config),
    Start = fun(Name, Vsn) ->
        Node = ct_nodes:boot(Context, Name, #{}),
        ok = quorate_ct:call(Node, test_release, install, [release(Vsn)]),
        ct_nodes:run_application(Node, [])
    end,
    Join = fun(Nodes) ->
        ok = ct_nodes:connect(Nodes),
        true = ct_nodes:await_one(Nodes, ?WAIT_MS)
    end,
    Old = Start("anna", 1),
    Ids = on(Old, fun() -> await_offers(1), fill(shop, 10) end),
    New = Start("bert", 2),
    on(New, fun() -> await_offers(1) end),
    Join([Old, New]),
    on(Old, fun() ->
        await_offers(2),
        ?assertMatch(#{apps := [#{current := #{vsn := <<"1">>}}]}, quorate_deployment:list()),
        ?assertEqual([{"1", 1}], states(Ids)),
        _ = healthy(shop, #{canary => 100, drop_writes => true}),
        ?assertEqual([{"2", 2}], add(Ids)),
        roll_back(shop, #{}),
        ?assertEqual([{"1", 1}], states(Ids)),
        ?assertEqual([node()], lists:usort([Worker || #{worker := Worker} <- quorate:sandboxes()])),
        ?assertEqual([], test_release:too_new())
    end).

%% The sandboxes sleep, so only the table in the database says that their states are dropped.
adoption(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Start = fun(Name, Args) ->
        [Member] = quorate_ct:members(Context, [Name], Args),
        #{cluster := Cluster} = await(ready, fun() ->
            case quorate_ct:ask(Client, Member, {store_manager, status}, []) of
                #{postgres := ready} = Status -> {true, Status};
                _ -> false
            end
        end),
        {Member, binary_to_list(Cluster)}
    end,
    {Lost, Cluster} = Start("q1", []),
    Old = worker(Context, "old", 1, Lost),
    on(Old, fun() -> await_offers(1) end),
    New = worker(Context, "new", 2, Lost),
    Ids = on(Old, fun() ->
        await_offers(2),
        Filled = fill(shop, 3),
        _ = healthy(shop, #{canary => 100, drop_writes => true}),
        [{"2", 2}] = add(Filled),
        lists:foreach(fun ct_releases:sleep/1, Filled),
        {ok, _} = quorate_deployment:rollback(shop),
        Filled
    end),
    ok = quorate_ct:kill_member(Context, Lost),
    _ = [ok = quorate_ct:kill_node(Context, Node) || Node <- [Old, New]],
    {Next, _} = Start("n1", ["--await-restore"]),
    ?assertMatch(#{<<"sandboxes">> := 3},
                 ct_backup:json(Context, ct_backup:target(Context, Next),
                                ["store", "adopt", "--cluster", Cluster, "--force"])),
    ?assertEqual([{"1", 1}], on(worker(Context, "again", 1, Next), fun() -> states(Ids) end)).
