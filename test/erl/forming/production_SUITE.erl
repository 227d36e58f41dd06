%% SPDX-License-Identifier: Apache-2.0
%% Releases and standalone members with default settings: only `quorate init' founds their cluster,
%% and with disks it keeps its size.
-module(production_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-import(ct_nodes, [connect/1, await_one/1, create/2, kept/2]).
-import(quorate_ct, [call/4, await/2]).
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [nodes_wait_for_init_and_never_restart_empty, init_refuses_beside_earlier_data,
     init_refuses_a_lone_volatile_disk, a_node_outlives_its_directory,
     listed_members_wait_for_init, a_waiting_directory_follows_new_settings,
     disks_keep_the_size, health_warns_of_a_size_that_nobody_chose].

init_per_suite(Config) ->
    #{env := Env} = Context = quorate_ct:start(production),
    Unset = lists:keystore("QUORATE_FOUND", 1, Env, {"QUORATE_FOUND", ""}),
    [{context, Context#{env := Unset}} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

nodes_wait_for_init_and_never_restart_empty(Config) ->
    [A, B] = [release(Config, Name, []) || Name <- ["a", "b"]],
    [ok = waits(Config, Node) || Node <- [A, B]],
    ok = connect([A, B]),
    ?assertMatch({0, <<"Founded", _/binary>>, _}, init(Config, A)),
    ?assertMatch({0, <<"The cluster exists", _/binary>>, _}, cli(Config, B, ["init"])),
    await_one([A, B]),
    kept(B, create(A, account)),
    ?assertMatch({0, <<"The cluster exists", _/binary>>, _}, cli(Config, A, ["init", "--force"])),
    ok = quorate_ct:end_all(?config(context, Config)),
    [ok = file:del_dir_r(data_dir(Config, Node)) || Node <- [A, B]],
    Empty = [release(Config, Name, []) || Name <- ["a", "b"]],
    ok = connect(Empty),
    [ok = waits(Config, Node) || Node <- Empty].

%% A container has kept its volume, and has got another address. A restart changes nothing.
init_refuses_beside_earlier_data(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    Old = filename:join(Work, "moved-home/.local/share/quorate/moved@10.0.0.1"),
    ok = filelib:ensure_path(Old),
    ok = file:write_file(filename:join(Old, "identity"),
                         "quorate 2\nname quorate-moved@10.0.0.1\ncluster 0123456789abcdef\n"),
    lists:foreach(fun(_) ->
        ok = quorate_ct:end_all(Context),
        {78, <<>>, Refusal} = cli(Config, release(Config, "moved", []), ["init"]),
        has(Refusal, "earlier_data")
    end, [first, again]).

init_refuses_a_lone_volatile_disk(Config) ->
    Dir = "/dev/shm/quorate-" ++ os:getpid() ++ "-" ++ integer_to_list(os:system_time()),
    try
        Node = release(Config, "lone", [{data_dir, Dir}]),
        {75, <<>>, Refusal} = cli(Config, Node, ["init", "--timeout", "3"]),
        has(Refusal, "mount a volume"),
        {0, _, _} = cli(Config, Node, ["init", "--force"]),
        kept(Node, create(Node, box))
    after
        ok = quorate_ct:end_all(?config(context, Config)),
        ok = file:del_dir_r(Dir)
    end.

a_node_outlives_its_directory(Config) ->
    Node = release(Config, "outliving", []),
    {0, _, _} = init(Config, Node),
    Box = create(Node, box),
    Dir = data_dir(Config, Node),
    ok = file:rename(Dir, Dir ++ "-unmounted"),
    ok = ct_nodes:kill_member(Node),
    ok = waits(Config, Node),
    {78, <<>>, Refusal} = init(Config, Node),
    has(Refusal, "worker_has_cluster"),
    ok = file:rename(Dir, Dir ++ "-empty"),
    ok = file:rename(Dir ++ "-unmounted", Dir),
    ok = ct_nodes:kill_member(Node),
    kept(Node, Box).

listed_members_wait_for_init(Config) ->
    Context = ?config(context, Config),
    Names = ["q1", "q2", "q3"],
    Voters = lists:zip(Names, quorate_ct:free_ports(3)),
    [Q1, Q2, Q3] = Members = [quorate_ct:member(Context, Each, Voters, []) || Each <- Names],
    _ = quorate_ct:start_member(Context, Q1),
    await(alone, fun() -> says(cli(Config, Q1, ["health"]), "no_cluster") end),
    _ = quorate_ct:start_member(Context, Q2),
    await(refused, fun() ->
        says(cli(Config, Q1, ["init", "--timeout", "1"]), "members_missing")
    end),
    _ = quorate_ct:start_member(Context, Q3),
    Worker = quorate_ct:worker(Context, "worker", Members, #{}),
    ok = waits(Config, Worker, Q2),
    {0, <<"Founded", _/binary>>, _} = cli(Config, Q3, ["init"]),
    {Id, _} = Box = create(Worker, account),
    kept(Worker, Box),
    %% All disks fail to mount.
    ok = replace_disks(Context, Members, fun(Dir) -> file:rename(Dir, Dir ++ "-unmounted") end),
    ok = waits(Config, Worker, Q1),
    await(refused, fun() ->
        says(cli(Config, Q1, ["init", "--force", "--timeout", "1"]), "worker_has_cluster")
    end),
    %% Even a cluster that founds itself, under the old id, doesn't get the worker.
    Founders = [Member#{args := ["--found=true" | Args]} || #{args := Args} = Member <- Members],
    ok = replace_disks(Context, Founders, fun file:del_dir_r/1),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    _ = create(New, other),
    await(bound, fun() -> call(Worker, quorate, sandboxes, []) =:= {error, no_member} end),
    ?assertMatch({error, _}, call(Worker, quorate, ensure_sandbox, [Id, ct_counter:spec()])),
    #{node := Name} = New,
    ?assertMatch([#{name := Name}], call(New, quorate, workers, [])),
    ok = replace_disks(Context, Members, fun(Dir) ->
        ok = file:del_dir_r(Dir),
        file:rename(Dir ++ "-unmounted", Dir)
    end),
    kept(Worker, Box).

a_waiting_directory_follows_new_settings(Config) ->
    Context = ?config(context, Config),
    Client = quorate_ct:node(Context, "client"),
    [begin
         [#{args := []} = Member] = quorate_ct:members(Context, [Name]),
         await(waits, fun() -> says(cli(Config, Member, ["probe", "ready"]), "quorate init") end),
         0 = quorate_ct:stop_member(Context, Member, "TERM"),
         _ = quorate_ct:start_member(Context, Member#{args := [Setting]}),
         quorate_ct:await_leader(Client, [Member])
     end || {Name, Setting} <- [{"s1", "--found=true"}, {"s2", "--await-restore=true"}]].

%% The nodes stop in turn, and the last disk is lost.
disks_keep_the_size(Config) ->
    #{work := Work} = ?config(context, Config),
    case lists:member(os:cmd("stat -f -c %T " ++ Work), ["overlayfs\n", "tmpfs\n", "ramfs\n"]) of
        true -> {skip, "TMPDIR is on a volatile disk"};
        false -> stop_in_turn(Config, ["d1", "d2", "d3"])
    end.

stop_in_turn(Config, Names) ->
    [A, B, C] = Nodes = [release(Config, Name, [{peers, ["127.0.0.1"]}]) || Name <- Names],
    {0, _, _} = cli(Config, A, ["init"]),
    await_one(Nodes),
    Box = create(A, account),
    {0, _, _} = cli(Config, A, ["wait", "--for", "tolerance"]),
    [ok = ct_fleet:stop([Node]) || Node <- [A, B]],
    await(no_quorum, fun() -> says(cli(Config, C, ["health"]), "cluster_size") end),
    ?assertNot(call(C, quorate, has_quorum, [])),
    ok = quorate_ct:end_all(?config(context, Config)),
    [Again, _] = [release(Config, Name, [{peers, ["127.0.0.1"]}]) || Name <- ["d1", "d2"]],
    kept(Again, Box).

health_warns_of_a_size_that_nobody_chose(Config) ->
    Context = ?config(context, Config),
    [A, #{node := B}, #{node := C}] = quorate_ct:members(Context, ["h1", "h2", "h3"]),
    {0, _, _} = cli(Config, A, ["init"]),
    _ = create(quorate_ct:worker(Context, "watcher", [A], #{}), account),
    Warns = fun(Check) ->
        await(Check, fun() ->
            {Verdict, _, _} = Health = cli(Config, A, ["health"]),
            Verdict =:= 1 andalso says(Health, Check)
        end)
    end,
    lists:foreach(fun({Removed, Check}) ->
        {0, _, _} = cli(Config, A, ["member", "remove", atom_to_list(Removed)]),
        Warns(Check)
    end, [{C, "two voters"}, {B, "one_copy_left"}]),
    0 = quorate_ct:stop_member(Context, A, "TERM"),
    _ = quorate_ct:start_member(Context, A#{args := ["--cluster-size=1" | map_get(args, A)]}),
    await(chosen, fun() -> element(1, cli(Config, A, ["health"])) =:= 0 end).

%% Internals

%% The start scripts of releases pass -boot_var.
release(Config, Name, Settings) ->
    Options = #{args => ["-boot_var", "RELEASE_LIB", "lib"]},
    ct_nodes:run_application(ct_nodes:boot(?config(context, Config), Name, Options), Settings).

data_dir(Config, #{name := Name, node := Node}) ->
    #{work := Work} = ?config(context, Config),
    filename:join([Work, Name ++ "-home", ".local/share/quorate", Node]).

%% The test's own disk may be volatile.
init(Config, Node) ->
    cli(Config, Node, ["init", "--force"]).

cli(Config, #{peer := _, node := Node}, Words) ->
    cli(Config, #{node => ct_nodes:own_member(Node)}, Words);
cli(Config, #{node := Member}, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate, Words ++ ["--target", atom_to_list(Member), "--cookie-file",
                                               filename:join(Work, "cookie")]).

waits(Config, Node) ->
    waits(Config, Node, Node).

%% Nothing is created, and the probe, health and the log all name the remedy.
waits(Config, Node, #{node := Name} = Member) ->
    await(probe, fun() -> says(cli(Config, Member, ["probe", "ready"]), "`quorate init`") end),
    await(health, fun() -> says(cli(Config, Member, ["health"]), "no_cluster") end),
    ?assertMatch({2, _, _}, cli(Config, Member, ["health"])),
    await(log, fun() ->
        string:find(quorate_ct:log_of(?config(context, Config), #{node => Name}),
                    "event=no_cluster") =/= nomatch
    end),
    ?assertMatch({error, Why} when Why =:= no_quorum; Why =:= no_member,
                 call(Node, quorate, create_sandbox,
                      [<<"early">>, ct_counter:spec(), #{timeout => 300}])),
    ok.

replace_disks(Context, Members, Replace) ->
    [ok = quorate_ct:kill_member(Context, Member) || Member <- Members],
    [ok = Replace(Dir) || #{dir := Dir} <- Members],
    lists:foreach(fun(Member) -> quorate_ct:start_member(Context, Member) end, Members).

says({_, Output, Errors}, Text) ->
    string:find([Output, Errors], Text) =/= nomatch.

has(Text, Part) ->
    ?assertNotEqual({Text, nomatch}, {Text, string:find(Text, Part)}).
