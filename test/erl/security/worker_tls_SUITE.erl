%% SPDX-License-Identifier: Apache-2.0
%% How workers reload their TLS files and judge their links. No member takes part.
-module(worker_tls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4, await/2]).
-import(ct_credentials, [relink/2]).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [workers_judge_their_links, a_node_exits_beside_a_full_link,
     a_node_exits_after_it_gave_up_a_full_link, {group, otp27}, {group, otp29}].

groups() ->
    [{Release, [], [workers_reload_and_revoke, probes_are_not_logged]}
     || Release <- [otp27, otp29]].

init_per_suite(Config) ->
    [{context, quorate_ct:start(worker_tls)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_group(Release, Config) ->
    quorate_ct:in_release(Release, Config).

end_per_group(_, _) ->
    ok.

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% The runtime flushes its ports before it exits, and a frozen peer never reads.
a_node_exits_beside_a_full_link(Config) ->
    exits_with_a_full_link("full-pki", fun(_, _) -> true end, Config).

a_node_exits_after_it_gave_up_a_full_link(Config) ->
    %% With TLS, disconnect_node/1 would wait for the peer.
    GiveUp = fun(Node, Frozen) ->
        {ok, Owner} = call(Node, net_kernel, node_info, [Frozen, owner]),
        true = call(Node, erlang, exit, [Owner, kill]),
        await(down, fun() -> call(Node, erlang, nodes, []) =:= [] end)
    end,
    exits_with_a_full_link("given-up-pki", GiveUp, Config).

exits_with_a_full_link(Authority, BeforeStop, Config) ->
    Plain = (?config(context, Config))#{host => "localhost"},
    Context = Plain#{pki => ct_tls:authority(Plain, Authority)},
    [#{peer := Peer, os_pid := OsPid} = Node, #{node := Frozen, os_pid := FrozenPid}] =
        [quorate_ct:node(Context, Name) || Name <- ["leaves", "frozen"]],
    _ = ct_nodes:run_application(Node, [{member, local}]),
    pong = call(Node, net_adm, ping, [Frozen]),
    ok = quorate_ct:signal(FrozenPid, "STOP"),
    true = quorate_ct:on(Node, fun() ->
        _ = spawn(fun() -> [{nobody, Frozen} ! <<0:50000/unit:8>> || _ <- lists:seq(1, 800)] end),
        await(full, fun() ->
            lists:any(fun(Port) -> erlang:port_info(Port, queue_size) > {queue_size, 0} end,
                      erlang:ports())
        end)
    end),
    true = BeforeStop(Node, Frozen),
    ok = peer:cast(Peer, init, stop, []),
    try true = await(exit, fun() -> not filelib:is_dir(lists:concat(["/proc/", OsPid])) end)
    after quorate_ct:signal(FrozenPid, "CONT")
    end.

workers_judge_their_links(Config) ->
    #{work := Work} = Plain = (?config(context, Config))#{host => "localhost"},
    [Old, New] = [ct_tls:authority(Plain, Name) || Name <- ["old-pki", "next-pki"]],
    Context = Plain#{pki => Old},
    [DirA, DirB] = [ct_tls:issue(Context, Name, "worker")
                    || Name <- ["t@localhost", "u@localhost"]],
    ok = ct_credentials:sign_by_intermediate(DirB, Old),
    [#{node := NameA} = A, B] = [quorate_ct:node(Context, Name) || Name <- ["t", "u"]],
    Trust = fun(Dirs) ->
        Pems = [element(2, file:read_file(filename:join(Dir, "ca.pem"))) || Dir <- Dirs],
        ok = file:write_file(filename:join(DirA, "ca.pem"), Pems),
        await_fact(A, trusts, fun(Trusted) -> length(Trusted) =:= length(Dirs) end)
    end,
    [ok = start_credentials(Node) || Node <- [A, B]],
    ?assertNot(ct_credentials:resumes_sessions(A, DirB)),

    %% A link from before the application has read its cookie file, or has restarted.
    Cookie = call(A, erlang, get_cookie, []),
    pong = relink(B, A),
    ok = stop_credentials(A),
    ok = start_credentials(A),
    true = await_fact(A, stale_links, 1), % No chain is known of an earlier link.
    pong = relink(A, B),
    true = await_fact(A, stale_links, 0),
    ok = stop_credentials(B),
    ok = call(B, quorate_cookies, set, [{rotated, []}, #{}]),
    ok = start_credentials(B),
    true = await_fact(B, stale_links, 1),
    ok = call(B, quorate_credentials, set_cookies, [{Cookie, []}]),

    %% A link that an intermediate of the old authority has vouched for.
    true = Trust([Old, New]),
    pong = relink(B, A),
    ok = ct_credentials:await_inspected(A),
    true = await_fact(A, stale_links, 0),
    Install = fun(Pki, Role) ->
        {0, _, _} = quorate_ct:run(Plain, quorate,
                                   ["pki", "issue", "--force", "--dir", Pki, "--role", Role,
                                    "--out", filename:join(Work, "next"), atom_to_list(NameA)]),
        [{ok, _} = file:copy(filename:join([Work, "next", NameA, File]), filename:join(DirA, File))
         || File <- ["cert.pem", "key.pem"]]
    end,
    _ = Install(New, "worker"),
    true = Trust([New]),
    true = await_fact(A, stale_links, 1),

    %% Renewals with which no member would take the worker.
    Refuses = fun(Why) ->
        await_fact(A, reload_error, fun(Text) -> binary:match(Text, Why) =/= nomatch end)
    end,
    ok = ct_credentials:sign_for_servers_only(DirA, New),
    true = Refuses(<<"clientAuth">>),
    _ = Install(New, "client"),
    true = Refuses(<<"role client">>),

    ok = only_members_confirm_revocations(A),
    files_of_flags_count_later(Plain, DirB, DirA).

only_members_confirm_revocations(Node) ->
    Entries = fun(Serials) -> << <<Serial:160, -1:64>> || Serial <- Serials >> end,
    Revoked = fun(Serials) ->
        call(Node, lists, filter, [fun quorate_revocations:is_revoked/1, Serials])
    end,
    Send = fun(Message) -> call(Node, erlang, send, [quorate_credentials, Message]) end,
    _ = Send({'$gen_cast', {passed_on, Entries(lists:seq(1, 2000))}}),
    true = await(passed_on, fun() -> length(Revoked(lists:seq(1, 2000))) =:= 1024 end),
    true = call(Node, quorate_revocations, add_unconfirmed, [Entries([3000]), 0]),
    ?assertEqual([], Revoked([3000])),
    _ = Send({quorate, 1, security, #{revoked => Entries([7])}}),
    true = await(told, fun() -> call(Node, quorate_revocations, entries, []) =:= Entries([7]) end),
    ok.

%% Only OTP can load the files of `-ssl_dist_opt', and takes two minutes.
files_of_flags_count_later(Context, Dir, OtherDir) ->
    Flags = [[Role ++ Option, filename:join(Dir, File)]
             || Role <- ["server_", "client_"],
                {Option, File} <- [{"certfile", "cert.pem"}, {"keyfile", "key.pem"},
                                   {"cacertfile", "ca.pem"}]],
    Args = ["-proto_dist", "inet_tls", "-ssl_dist_opt" | lists:append(Flags)],
    Node = quorate_ct:node(Context, "flags", #{args => Args}),
    [Before, After] = quorate_ct:on(Node, fun() ->
        Files = quorate_dist_tls:new(),
        {ok, Pem} = file:read_file(filename:join(OtherDir, "ca.pem")),
        ok = file:write_file(filename:join(Dir, "ca.pem"), Pem, [append]),
        [quorate_dist_tls:facts(F)
         || F <- [Files, quorate_dist_tls:poll(quorate_dist_tls:poll(Files))]]
    end),
    ?assertMatch(#{trusts := [_], revokes_late := true}, Before),
    ?assertEqual(Before, After).

start_credentials(Node) ->
    {ok, _} = call(Node, gen_server, start, [{local, quorate_credentials}, quorate_credentials,
                                             none, []]),
    ok.

stop_credentials(Node) ->
    call(Node, gen_server, stop, [quorate_credentials]).

await_fact(Node, Key, IsWanted) when is_function(IsWanted) ->
    await({fact, Key}, fun() ->
        case call(Node, quorate_credentials, answer, [facts, []]) of
            #{Key := Value} -> IsWanted(Value);
            _ -> false
        end
    end);
await_fact(Node, Key, Wanted) ->
    await_fact(Node, Key, fun(Value) -> Value =:= Wanted end).

%% Other releases of OTP

%% quorate_dist_tls relies on internals of `ssl'. These releases don't load what ours compiles.
workers_reload_and_revoke(Config) ->
    #{root := Root} = Options = ?config(options, Config),
    Plain = (?config(context, Config))#{host => "localhost"},
    Context = Plain#{pki => ct_tls:authority(Plain, filename:basename(Root) ++ "-pki")},
    [A, #{node := NameB} = B] = Nodes = [quorate_ct:node(Context, N, Options) || N <- ["v", "w"]],
    [ok = compile_there(Node, Module)
     || Node <- Nodes, Module <- [quorate_credentials, quorate_dist_tls, quorate_certificate,
                                  quorate_revocations, quorate_cookies, quorate_deadline,
                                  quorate_log, quorate_log_queue]],
    pong = call(A, net_adm, ping, [NameB]),
    [ok = start_credentials(Node) || Node <- Nodes],
    ?assertEqual(pong, relink(A, B)),
    %% The search for peers completes a handshake and a call with the same options.
    [ok = compile_there(A, Module) || Module <- [quorate_peer_probe, quorate_etf]],
    {ok, Registered} = call(A, quorate_peer_probe, registered, [{127, 0, 0, 1}]),
    {erlang, _, _} = Peer = lists:keyfind(<<"w">>, 2, Registered),
    true = quorate_ct:await(probed, fun() ->
        call(A, quorate_peer_probe, ask, [{127, 0, 0, 1}, Peer]) =:= idle
    end),
    {ok, Pem} = file:read_file(filename:join(dir(Context, NameB), "cert.pem")),
    [{'Certificate', Der, _}] = public_key:pem_decode(Pem),
    Entry = <<(quorate_certificate:serial(Der)):160, -1:64>>,
    ok = call(A, quorate_credentials, told, [#{revoked => Entry}]),
    true = await(cut, fun() -> call(A, erlang, nodes, []) =:= [] end),
    ?assertEqual([pang, pang], [relink(A, B), relink(B, A)]),
    {0, _, _} = quorate_ct:run(Context, quorate, ["pki", "issue", "--force", "--role", "worker",
                                                  "--dir", maps:get(pki, Context),
                                                  atom_to_list(NameB)]),
    ok = ct_tls:see(Context, Options, dir(Context, NameB)),
    true = await(renewed, fun() -> call(B, net_adm, ping, [maps:get(node, A)]) =:= pong end).

probes_are_not_logged(Config) ->
    #{root := Root} = Options = ?config(options, Config),
    Plain = (?config(context, Config))#{host => "localhost"},
    Context = Plain#{pki => ct_tls:authority(Plain, filename:basename(Root) ++ "-probe-pki")},
    [A, #{node := NameB} = B] = Nodes = [quorate_ct:node(Context, N, Options) || N <- ["x", "y"]],
    [ok = compile_there(Node, Module)
     || Node <- Nodes, Module <- [quorate_worker_pings, quorate_port_probe, quorate_dist_tls,
                                  quorate_remote, quorate_deadline]],
    {ok, _} = call(B, gen_server, start, [quorate_worker_pings, [], []]),
    File = filename:join(dir(Context, NameB), "probes.log"),
    ok = call(B, logger, add_handler, [probes, logger_std_h, #{config => #{file => File}}]),
    ok = call(B, logger, set_primary_config, [level, info]),
    Silent = fun() -> call(A, quorate_port_probe, silent, [[NameB, absent@localhost], 30000]) end,
    [?assertEqual([absent@localhost], Silent()) || _ <- lists:seq(1, 5)],
    ?assertEqual([], call(B, erlang, nodes, [connected])),
    pong = call(A, net_adm, ping, [NameB]), % accepted after the probes
    ?assertEqual([absent@localhost], Silent()),
    ok = call(B, logger_std_h, filesync, [probes]),
    {ok, Log} = call(B, file, read_file, [File]),
    ?assertEqual(nomatch, re:run(Log, "tls|TLS|ssl"), Log).

compile_there(Node, Module) ->
    {ok, {_, [{abstract_code, {_, Forms}}]}} = beam_lib:chunks(code:which(Module), [abstract_code]),
    {ok, Module, Binary} = call(Node, compile, forms, [Forms, [no_copt, no_ssa_opt]]),
    {module, Module} = call(Node, code, load_binary, [Module, "", Binary]),
    ok.

dir(#{pki := Pki}, Node) -> filename:join(Pki, atom_to_list(Node)).
