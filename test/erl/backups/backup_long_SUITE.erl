%% SPDX-License-Identifier: Apache-2.0
%% Backups with S3, with embedded members and servers, and at the largest sizes.
-module(backup_long_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_backup, [cluster/3]).

-define(MIB, (1024 * 1024)).
-define(AWAKE, <<"awake">>).
-define(ASLEEP, <<"asleep">>).

suite() ->
    [{timetrap, {minutes, 8}}].

all() ->
    [s3, servers_with_embedded_members, a_recovered_cluster, members_lost_before_the_backup,
     merged_without_a_state, the_largest_state, more_than_one_page].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

s3(Config) ->
    Context = ?config(context, Config),
    case quorate_ct:run(Context, filename:join(quorate_ct:top(), "test/lib/rclone.sh"), ["find"]) of
        {0, Program, _} -> s3(Context, binary_to_list(string:trim(Program)));
        {_, _, Why} -> {skip, binary_to_list(Why)}
    end.

s3(#{work := Work} = Context, Rclone) ->
    Prefix = "a b&c+d/app",
    Dir = filename:join([Work, "s3", "bucket", Prefix]),
    %% More objects than a page of a listing has, all before those of the backups.
    ok = filelib:ensure_path(filename:join(Dir, "backups")),
    [ok = file:write_file(filename:join([Dir, "backups", "0-" ++ integer_to_list(N)]), <<"x">>)
     || N <- lists:seq(1, 1100)],
    [Port] = quorate_ct:free_ports(1),
    Address = "127.0.0.1:" ++ integer_to_list(Port),
    Server = quorate_ct:process(Context, "rclone", Rclone,
                                ["serve", "s3", "--addr", Address, "--auth-key", "tester,s3cr/t+",
                                 "--config", "/dev/null", filename:join(Work, "s3")]),
    Client = quorate_ct:node(Context, "client"),
    [Old] = cluster(Context, Client, ["old"]),
    ok = ct_backup:fill(Client, Old, {1, 50}, fun(N) -> N end),
    true = quorate_ct:await(rclone, fun() ->
        case gen_tcp:connect({127, 0, 0, 1}, Port, []) of
            {ok, Socket} -> gen_tcp:close(Socket) =:= ok;
            {error, _} -> false
        end
    end, 60000),
    Credentials = filename:join(Work, "credentials"),
    ok = file:write_file(Credentials, [16#ef, 16#bb, 16#bf, "[default]\r\naws_access_key_id = "
                                       "tester\r\naws_secret_access_key = s3cr/t+ \r\n"]),
    S3 = [{"AWS_ENDPOINT_URL", "http://" ++ Address}, {"AWS_SHARED_CREDENTIALS_FILE", Credentials}
          | [{Name, false} || Name <- ["AWS_ENDPOINT_URL_S3", "AWS_PROFILE", "AWS_SESSION_TOKEN"]]],
    Env = [{"AWS_ACCESS_KEY_ID", false}, {"AWS_SECRET_ACCESS_KEY", false} | S3],
    Url = "s3://bucket/" ++ Prefix,
    Key = ct_backup:key(Context, "key"),
    Args = fun(Command, More) -> ["backup", Command, Url, "--key-file", Key | More] end,
    Run = fun(Member, Command, More) ->
        ct_backup:json(Context, Env ++ ct_backup:target(Context, Member), Args(Command, More))
    end,
    #{<<"kind">> := <<"full">>, <<"sandboxes">> := 50} = Run(Old, "create", []),
    #{<<"kind">> := <<"incremental">>, <<"changed">> := 0} = Run(Old, "create", []),
    _ = [Run(Old, "create", ["--full"]) || _ <- [1, 2]],
    #{<<"backups_deleted">> := 2} = Run(Old, "prune", ["--keep", "2"]),
    #{<<"backups">> := 2, <<"damaged">> := 0} = Run(Old, "verify", []),
    #{<<"sandboxes">> := 50} = Run(Old, "drill", ["--dir", Work]),
    {_, _, _} = ct_backup:run(Context, Env ++ ct_backup:target(Context, Old),
                              ["sandbox", "erase", "user-1", "--repository", Url,
                               "--key-file", Key]),
    Wrong = [{"AWS_ACCESS_KEY_ID", "tester"}, {"AWS_SECRET_ACCESS_KEY", "no"} | S3],
    ct_backup:refused(Context, Wrong, Args("list", []), {78, "HTTP status 403"}),
    ct_backup:refused(Context, Env, ["backup", "list", "s3://other/x"], {78, "NoSuchBucket"}),
    ok = quorate_ct:signal(Server, "STOP"),
    ct_backup:refused(Context, Env, Args("verify", ["--timeout", "1s"]), {75, "failed"}),
    ok = quorate_ct:signal(Server, "CONT"),
    #{cluster := Id} = look(Client, Old),
    ok = quorate_ct:kill_member(Context, Old),
    [New] = cluster(Context, Client, ["new"]),
    #{<<"sandboxes">> := 49, <<"erased">> := 1} = Run(New, "restore", ["--cluster", Id]),
    ?assertMatch({ok, 50, _}, recover(Client, New, 50)),
    %% The objects are those of a directory.
    #{<<"backups">> := 2} =
        ct_backup:json(Context, [], ["backup", "verify", Dir, "--key-file", Key]).

%% With default settings. The old node comes back after the restore, and the clusters stay apart.
servers_with_embedded_members(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Url = filename:join(Work, "backups"),
    Old = ct_nodes:start(Context, "old"),
    Push = fun(Node, Key, Item) ->
        {ok, Items} = quorate_ct:on(Node, fun() ->
            ct_server:run(Key, fun(_, Items) -> {reply, [Item | Items], [Item | Items]} end)
        end),
        Items
    end,
    [[1] = Push(Old, Key, 1) || Key <- [?AWAKE, ?ASLEEP]],
    Asleep = quorate_server:id({ct_server, ?ASLEEP}),
    ok = quorate_ct:call(Old, quorate, sleep, [Asleep]),
    true = quorate_ct:call(Old, ct_server, await_status, [?ASLEEP, sleeping]),
    #{<<"cluster">> := Cluster} = ct_backup:json(Context, release(Context, Old),
                                                 ["backup", "create", Url]),
    [2, 1] = Push(Old, ?AWAKE, 2),
    ok = quorate_ct:call(Old, application, stop, [quorate]),
    Awaits = [{settings, [{await_restore, true}]}],
    [First, Second] = Nodes = [ct_nodes:start(Context, Name, Awaits) || Name <- ["new1", "new2"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, 60000),
    true = ct_backup:await_same_cluster(Nodes),
    %% A call that comes too early must not create an empty server.
    ?assertMatch({error, _},
                 quorate_ct:call(First, ct_server, call, [?AWAKE, x, #{timeout => 300}])),
    _ = ct_backup:json(Context, release(Context, First),
                       ["backup", "restore", Url, "--cluster", Cluster]),
    ?assertEqual(sleeping, quorate_ct:call(Second, ct_server, status, [?ASLEEP])),
    [?assertEqual([3, 1], Push(Second, Key, 3)) || Key <- [?AWAKE, ?ASLEEP]],
    _ = ct_nodes:run_application(Old, []),
    ok = ct_nodes:connect([First, Old]),
    [true = quorate_ct:await(apart, fun() ->
         case quorate_ct:call(Node, quorate, status, []) of
             #{clusters_apart := Count} -> Count > 0;
             _ -> false
         end
     end, 60000) || Node <- [Old, First]],
    ?assertEqual(apart, quorate_merge:decide(ct_nodes:look(Old), ct_nodes:look(First))),
    ?assertEqual([4, 3, 1], Push(First, ?AWAKE, 4)).

%% A recovery gives the old cluster another id.
a_recovered_cluster(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [Ordinary, Final] = [filename:join(Work, Name) || Name <- ["ordinary", "final"]],
    Client = quorate_ct:node(Context, "client"),
    [#{dir := Dir} = Old | _] = Members = cluster(Context, Client, ["old1", "old2", "old3"]),
    [New] = cluster(Context, Client, ["new"]),
    [AtOld, AtNew] = [ct_backup:target(Context, Member) || Member <- [Old, New]],
    #{<<"cluster">> := Id} = ct_backup:json(Context, AtOld, ["backup", "create", Ordinary]),
    _ = ct_backup:json(Context, AtOld, ["backup", "create", Final, "--final"]),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    {0, _, _} = ct_backup:run(Context, [], ["recover", "apply", Dir, "--cluster", Id]),
    _ = quorate_ct:start_member(Context, Old),
    true = ct_backup:await_version(Client, [Old]),
    true = quorate_ct:await(answers, fun() ->
        {78, _, Errors} = ct_backup:run(Context, AtNew, ["backup", "restore", Ordinary]),
        string:find(Errors, "still answers as the cluster") =/= nomatch
    end),
    _ = ct_backup:json(Context, AtNew, ["backup", "restore", Final]),
    ct_backup:refused(Context, AtOld, ["backup", "resume", Final], {78, "was restored into"}),
    [Recovered, #{cluster := NewId} = Restored] = [look(Client, Member) || Member <- [Old, New]],
    ?assertEqual(apart, quorate_merge:decide(Recovered#{agreed := NewId}, Restored)).

%% Such members still have the id and the cluster info of the time before the recovery.
members_lost_before_the_backup(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [#{dir := Dir} = Old, Other | _] = Members = cluster(Context, Client, ["old1", "old2", "old3"]),
    #{cluster := Id} = Lost = quorate_ct:await(first_epoch, fun() ->
        [#{born := Born} = Look, #{born := Same}] = [look(Client, M) || M <- [Other, Old]],
        Born > 0 andalso Born =:= Same andalso {true, Look}
    end),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    {0, _, _} = ct_backup:run(Context, [], ["recover", "apply", Dir, "--cluster", Id]),
    _ = quorate_ct:start_member(Context, Old),
    true = ct_backup:await_version(Client, [Old]),
    ?assertNotMatch(#{cluster := Id}, look(Client, Old)),
    [New] = move(Context, Client, [Old], ["new"], filename:join(Work, "repository")),
    #{cluster := NewId} = Restored = look(Client, New),
    ?assertEqual({apart, apart}, {quorate_merge:decide(Lost#{agreed := NewId}, Restored),
                                  quorate_merge:decide(Restored, Lost#{agreed := NewId})}).

%% Without a worker, the sandboxes of a merge never start, and their states remain copies.
merged_without_a_state(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [Old] = cluster(Context, Client, ["old"]),
    Attempt = {<<"0123456789abcdef">>, 1, maps:get(cluster, look(Client, Old))},
    Step = fun(Function, Args) ->
        ok = quorate_ct:ask(Client, Old, {cluster_merger, Function}, [Attempt | Args])
    end,
    Step(receive_guest, []),
    [Step(bring, [{ct_backup:id(N), ct_counter:spec(), #{}, #{}, 5, true}, 1, State])
     || {N, State} <- [{1, undefined}, {2, saved}]],
    Step(admit, [1, 2, []]),
    [New] = move(Context, Client, [Old], ["new"], filename:join(Work, "backups")),
    ?assertMatch({ok, _}, quorate_ct:ask(Client, New, {quorate, sandbox}, [ct_backup:id(1)])),
    ?assertMatch([{error, not_found}, {ok, saved, _}], [recover(Client, New, N) || N <- [1, 2]]).

%% BACKUP_BIG_STATES=N makes N of them, on three members.
the_largest_state(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    {Count, Names} = case os:getenv("BACKUP_BIG_STATES") of
                         false -> {1, ["1"]};
                         Text -> {list_to_integer(Text), ["1", "2", "3"]}
                     end,
    Client = quorate_ct:node(Context, "client"),
    Old = cluster(Context, Client, ["old" ++ Name || Name <- Names]),
    %% A binary has a head of 5 bytes.
    State = fun(N) ->
        crypto:crypto_one_time(aes_128_ctr, <<N:128>>, <<0:128>>, <<0:(8 * (64 * ?MIB - 5))>>, true)
    end,
    [ok = ct_backup:fill(Client, hd(Old), {N, N}, State) || N <- lists:seq(1, Count)],
    New = move(Context, Client, Old, ["new" ++ Name || Name <- Names], filename:join(Work, "b")),
    #{node := Member} = hd(New),
    [?assert(quorate_ct:on(Client, fun() ->
         {ok, Found, _} = rpc:call(Member, state_replicator, recover_state,
                                   [ct_backup:id(N), #{timeout => 50000}]),
         Found =:= State(N)
     end)) || N <- lists:seq(1, Count)].

more_than_one_page(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    Old = cluster(Context, Client, ["old"]),
    ok = ct_backup:fill(Client, hd(Old), {1, 10050}, fun(N) -> N end),
    [New] = move(Context, Client, Old, ["new"], filename:join(Work, "backups")),
    ?assertMatch(#{sandboxes := 10050}, quorate_ct:ask(Client, New, {backup_manager, status}, [])),
    [?assertMatch({ok, N, _}, recover(Client, New, N)) || N <- [1, 10050, 9999]].

%% Helpers

move(Context, Client, Old, Names, Url) ->
    #{<<"cluster">> := Id} = ct_backup:json(Context, ct_backup:target(Context, lists:last(Old)),
                                            ["backup", "create", Url]),
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Old],
    New = cluster(Context, Client, Names),
    _ = ct_backup:json(Context, ct_backup:target(Context, lists:last(New)),
                       ["backup", "restore", Url, "--cluster", Id]),
    New.

look(Client, Member) ->
    quorate_ct:ask(Client, Member, {cluster_merger, look}, []).

recover(Client, Member, N) ->
    quorate_ct:ask(Client, Member, {state_replicator, recover_state}, [ct_backup:id(N)]).

%% The environment of a release's bin/quorate.
release(#{cookie := Cookie}, #{node := Node}) ->
    [{"RELEASE_NODE", atom_to_list(Node)}, {"RELEASE_COOKIE", atom_to_list(Cookie)}].
