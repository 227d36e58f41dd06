%% SPDX-License-Identifier: Apache-2.0
%% What the keeper enforces, on hosts with and without each mechanism. Each case has workers of its
%% own. Forbidden actions aim only at what the test has made (ct_forbidden).
-module(confinement_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, is_os_process/1]).
-import(ct_isolated, [create/2, create/3, run/2, call/2, os_pid/1]).
-import(ct_os, [children/1, parent/1]).
-import(ct_isolating_workers, [attach/3, on/2]).

-define(NOBODY, ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]).
-define(MODULES, [?MODULE, ct_forbidden, ct_isolated, ct_isolated_server, ct_isolating_workers,
                  ct_os, ct_programs, ct_shapes, quorate_ct, test_cluster]).
-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [forbidden_without_namespaces, forbidden_with_bubblewrap, ends_with_worker_lease_and_keeper,
     workers_that_cannot_isolate, in_a_cgroup, {group, otp27}, {group, otp29}].

groups() ->
    [{Release, [], [on_another_release]} || Release <- [otp27, otp29]].

%% An unprivileged worker may be unable to read the checkout, so it gets a copy.
init_per_suite(Config) ->
    Context = quorate_ct:start(confinement),
    Dir = "/tmp/quorate-confinement-" ++ integer_to_list(os:system_time()),
    Top = quorate_ct:top(),
    ok = copy(Dir),
    ok = file:make_dir(Dir ++ "/targets"),
    ok = file:change_mode(Dir ++ "/targets", 8#777),
    ok = file:make_dir(Dir ++ "/nif"),
    [{0, _, <<>>} = quorate_ct:run(Context, os:find_executable("cc"), Args)
     || Args <- [["-shared", "-fPIC", "-I", code:root_dir() ++ "/usr/include", "-o",
                  Dir ++ "/nif/ct_forbidden.so", Top ++ "/test/erl/isolation/ct_forbidden.c"],
                 ["-o", Dir ++ "/without", Top ++ "/test/erl/isolation/without.c", "-lseccomp"]]],
    Members = quorate_ct:members(Context, ["q1"], ct_cluster:long_leases()),
    [{dir, Dir} | ct_cluster:with(Context, Members, Config)].

copy(Dir) ->
    Beams = [code:which(Module) || Module <- ?MODULES]
        ++ filelib:wildcard(filename:dirname(code:which(quorate)) ++ "/*"),
    Keeper = Dir ++ "/quorate/priv/quorate-keeper",
    [ok = filelib:ensure_path(Dir ++ Sub) || Sub <- ["/quorate/ebin", "/quorate/priv"]],
    [{ok, _} = file:copy(File, [Dir, "/quorate/ebin/", filename:basename(File)]) || File <- Beams],
    {ok, _} = file:copy(quorate_ct:top() ++ "/priv/quorate-keeper", Keeper),
    file:change_mode(Keeper, 8#755).

end_per_suite(Config) ->
    ok = file:del_dir_r(?config(dir, Config)),
    ct_cluster:stop(Config).

init_per_group(Release, Config) -> quorate_ct:in_release(Release, Config).

end_per_group(_, _) -> ok.

end_per_testcase(Case, Config) -> ct_isolating_workers:end_case(Case, Config).

worker(Config, Name, Prefix, Settings) ->
    Dir = ?config(dir, Config),
    attach(Config, quorate_ct:node(?config(context, Config), Name,
                                   #{prefix => ["env", "-C", Dir | Prefix],
                                     ebin => Dir ++ "/quorate/ebin"}),
           [{isolation, Settings}]).

without(What, Config) -> [?config(dir, Config) ++ "/without", What].

unprivileged() ->
    case os:cmd(lists:append(lists:join(" ", ?NOBODY ++ ["id", "-u"]))) of
        "65534\n" -> ?NOBODY;
        _ -> []
    end.

%% Forbidden actions

forbidden_without_namespaces(Config) ->
    forbidden(Config, worker(Config, "plain", unprivileged() ++ without("namespaces", Config), #{}),
              false).

forbidden_with_bubblewrap(Config) ->
    [Program | Args] = unprivileged() ++ ["bwrap", "--unshare-all", "--ro-bind", "/", "/", "true"],
    case quorate_ct:run(?config(context, Config), "/usr/bin/env", [Program | Args]) of
        {0, _, _} -> forbidden(Config, worker(Config, "wrapped", unprivileged(), #{}), true);
        {_, _, Why} -> {skip, "bubblewrap doesn't work here: " ++ binary_to_list(Why)}
    end.

forbidden(Config, Worker, HasBubblewrap) ->
    Dir = ?config(dir, Config),
    Times = on(Worker, fun() ->
        {ok, _} = create(control, none, #{}),
        Id = atom_to_binary(node()),
        {ok, _} = create(Id, #{read => [Dir ++ "/nif"]}),
        ?assertMatch([{error, not_isolated}, {ok, _}],
                     [quorate:ensure_sandbox(Each, {ct_isolated, start_link, []},
                                             #{isolation => #{}, timeout => ?WAIT_MS})
                      || Each <- [control, Id]]),
        ?assertMatch({ok, #{enforcement := #{bubblewrap := HasBubblewrap}}}, quorate:explain(Id)),
        [ok = run(Each, fun() -> ct_forbidden:load(Dir ++ "/nif/ct_forbidden") end)
         || Each <- [control, Id]],
        Actions = ct_forbidden:actions(Dir ++ "/targets"),
        Took = [begin
                    Before = count(Id, Kind, Object),
                    {Ms, true} = quorate_ct:take_time(fun() ->
                        ?assertNotEqual({Name, ok}, {Name, run(Id, Action)}),
                        await({reported, Name}, fun() -> count(Id, Kind, Object) > Before end)
                    end),
                    ?assertEqual({Name, ok}, {Name, run(control, Action)}),
                    {Name, Ms}
                end || {Name, Action, Kind, Object} <- Actions],
        ?assertEqual(lists:usort([{K, list_to_binary(O)} || {_, _, K, O} <- Actions]),
                     lists:usort([{K, O} || #{kind := K, object := O} <- quorate:violations(Id)])),
        ?assertEqual(not HasBubblewrap, run(Id, fun() -> filelib:is_dir(Dir ++ "/targets") end)),
        Took
    end),
    ct:pal("denied and reported after ms: ~0p", [Times]),
    ?assertWithin(5000, lists:max([Ms || {_, Ms} <- Times])).

count(Id, Kind, Object) ->
    lists:sum([Count || #{kind := K, object := O, count := Count} <- quorate:violations(Id),
                        K =:= Kind, O =:= list_to_binary(Object)]).

%% The end of the machine

ends_with_worker_lease_and_keeper(Config) ->
    Worker = worker(Config, "ends", [], #{bubblewrap => off}),
    Last = on(Worker, fun() ->
        {ok, _} = create(a, #{}),
        Ended = fun(Do) ->
                        Machine = os_pid(a),
                        Ref = erlang:monitor(process, quorate:whereis_name({quorate_sandbox, a,
                                                                           ?WAIT_MS})),
                        ok = Do(Machine),
                        true = await(gone, fun() -> not is_os_process(Machine) end),
                        receive {'DOWN', Ref, process, _, Reason} -> Reason end
                end,
        %% As a service manager does to all processes of a service.
        [ok = quorate_ct:signal(Pid, "TERM") || Machine <- [os_pid(a)],
                                                Pid <- [Machine, parent(Machine)]],
        ok = call(a, {save, kept}),
        ?assertMatch({isolated_vm, {keeper_exited, _}},
                     Ended(fun(Machine) -> quorate_ct:signal(parent(Machine), "KILL") end)),
        %% The keeper gets no renewal, as from a frozen worker.
        ?assertEqual({isolated_vm, lease_expired}, Ended(fun(_) ->
            [Keeper] = [Port || {links, Links} <- [process_info(quorate:whereis_name(
                                                                  {quorate_sandbox, a, ?WAIT_MS}),
                                                                links)],
                                Port <- Links, is_port(Port),
                                {os_pid, OsPid} <- [erlang:port_info(Port, os_pid)],
                                is_integer(OsPid)],
            ok = sys:suspend(quorate_keepers),
            quorate_keepers:command(Keeper, $D, quorate_os:clock() + 100)
        end)),
        ok = sys:resume(quorate_keepers),
        Machine = os_pid(a),
        ?assertEqual([kept], call(a, get)),
        [parent(Machine), Machine | children(Machine)]
    end),
    ?assertMatch([_Keeper, _Machine, _Helper], Last),
    ok = quorate_ct:kill_node(?config(context, Config), Worker),
    true = await(all_gone, fun() -> not lists:any(fun quorate_ct:is_os_process/1, Last) end).

%% Failing closed

workers_that_cannot_isolate(Config) ->
    Refusal = fun(Worker, Id, Policy) ->
                      {error, {start_failed, {cannot_isolate, Why}}} =
                          on(Worker, fun() -> create(Id, Policy) end),
                      Why
              end,
    Only = fun(Worker, Id) ->
                   Why = Refusal(Worker, Id, #{}),
                   ok = quorate_ct:call(Worker, application, stop, [quorate], infinity),
                   Why
           end,
    Old = worker(Config, "old_kernel", without("landlock", Config), #{}),
    ok = on(Old, fun() -> {ok, _} = create(plain, none, #{}), quorate:stop_sandbox(plain) end),
    ?assertMatch({match, _}, re:run(Only(Old, a), "^old_kernel@.*Landlock is not avail")),
    Bare = worker(Config, "bare", [], #{keeper => "/nonexistent/quorate-keeper"}),
    ?assertMatch({match, _}, re:run(Only(Bare, b), "keeper .* is no file")),
    Boxed = worker(Config, "boxed", unprivileged() ++ without("namespaces", Config),
                   #{bubblewrap => "Required"}),
    ?assertMatch({match, _}, re:run(Only(Boxed, c), "bubblewrap is required")),
    #{node := Node} = Able = worker(Config, "able", [], #{}),
    ?assertMatch({match, _}, re:run(Refusal(Able, d, #{cpu => 100}), "CPU quota needs")),
    on(Able, fun() ->
        ok = quorate:retry_sandbox(a),
        true = await(runs, fun() -> element(1, quorate:call(a, get)) =:= ok end),
        ?assertEqual(Node, ct_isolated:worker(a))
    end).

%% Limits

in_a_cgroup(Config) ->
    Name = filename:basename(?config(dir, Config)),
    Groups = [filename:join(["/sys/fs/cgroup", Controller, Name]) || Controller <- [cpu, memory]],
    try lists:usort([file:make_dir(Group) || Group <- Groups]) of
        [ok] -> in_groups(Groups, worker(Config, "limited", [], #{cgroup => Groups}));
        Errors -> {skip, "no cgroup can be made here: " ++ io_lib:print(Errors)}
    after
        [file:del_dir(Group) || Group <- Groups]
    end.

in_groups([Cpu, Memory] = Groups, Worker) ->
    Read = fun(Group, File) ->
                   [Path] = filelib:wildcard(Group ++ "/quorate-keeper-*/" ++ File),
                   string:trim(element(2, file:read_file(Path)))
           end,
    on(Worker, fun() ->
        {ok, _} = create(a, #{cpu => 500, memory => 200}),
        ?assertMatch({ok, #{enforcement := #{cgroup := [memory, cpu]}}}, quorate:explain(a)),
        ?assertEqual({<<"50000">>, integer_to_binary(200 bsl 20)},
                     {Read(Cpu, "cpu.cfs_quota_us"), Read(Memory, "memory.limit_in_bytes")}),
        Inside = integer_to_binary(os_pid(a)),
        [?assert(lists:member(Inside, string:lexemes(Read(Group, "cgroup.procs"), "\n")))
         || Group <- Groups],
        ok = quorate:stop_sandbox(a),
        true = await(removed, fun() -> filelib:wildcard(Cpu ++ "/quorate-keeper-*") =:= [] andalso
                                           filelib:wildcard(Memory ++ "/quorate-keeper-*") =:= []
                              end)
    end).

%% Other releases of OTP

on_another_release(Config) ->
    #{root := Root} = ?config(options, Config),
    Dir = ?config(dir, Config),
    ok = copy(Root ++ Dir),
    [Library | _] = filelib:wildcard("/usr/lib/*/libseccomp.so.2"),
    {ok, _} = file:copy(Library, [Root, Dir, "/libseccomp.so.2"]),
    Prefix = ["unshare", "--mount-proc=" ++ Root ++ "/proc", "chroot", Root, "env",
              "LD_LIBRARY_PATH=" ++ Dir, "sh", "-c", "exec /usr/bin/erl \"$@\""],
    Ebin = Dir ++ "/quorate/ebin",
    Node = quorate_ct:node(?config(context, Config), filename:basename(Root),
                           #{prefix => Prefix, ebin => Ebin}),
    Beams = filelib:wildcard(Ebin ++ "/*.beam") -- filelib:wildcard(Ebin ++ "/Elixir.*"),
    _ = on(Node, fun() -> [recompile(File) || File <- Beams] end),
    try on(attach(Config, Node, []), fun() ->
        {Listener, Port} = listen(),
        Id = atom_to_binary(node()),
        {ok, _} = create(Id, #{network => [{"127.0.0.1", Port}], memory => 192},
                         #{checkpoint => #{}}),
        ok = call(Id, {add, one}),
        ?assertEqual(ok, run(Id, fun() ->
            {ok, Socket} = gen_tcp:connect({127, 0, 0, 1}, Port, [binary]),
            ok = gen_tcp:send(Socket, crypto:hash(md5, "x")),
            gen_tcp:close(Socket)
        end)),
        {ok, Peer} = gen_tcp:accept(Listener, ?WAIT_MS),
        ?assertEqual({ok, erlang:md5("x")}, gen_tcp:recv(Peer, 16, ?WAIT_MS)),
        ?assertEqual({error, closed}, gen_tcp:recv(Peer, 0, ?WAIT_MS)),
        {error, eacces} = run(Id, fun() -> gen_udp:open(0) end),
        1 = ct_isolated:violation(Id, socket, "udp"),
        ?assertMatch([_], quorate:violations(Id)),
        ok = quorate:sleep(Id),
        ?assertEqual([one], call(Id, get)),
        ?assertEqual({ok, ok}, quorate_server:call({ct_isolated_server, 1}, {add, a}, ?WAIT_MS)),
        ok = ct_programs:check(),
        {_, _} = ct_shapes:largest(server, rows)
    end)
    after
        file:del_dir_r(Root ++ Dir)
    end.

%% A later release doesn't load all that ours has compiled. Its node has no Elixir.
recompile(File) ->
    Module = list_to_atom(filename:basename(File, ".beam")),
    case code:ensure_loaded(Module) of
        {module, _} ->
            ok;
        {error, _} ->
            {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(File, [abstract_code]),
            {ok, _, Beam} = compile:forms(Forms, [no_copt, no_ssa_opt]),
            file:write_file(File, Beam)
    end.

listen() ->
    {ok, Listener} = gen_tcp:listen(0, [binary, {active, false}, {ip, loopback}]),
    {Listener, element(2, inet:port(Listener))}.
