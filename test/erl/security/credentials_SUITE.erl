%% SPDX-License-Identifier: Apache-2.0
%% Rotation and revocation in running clusters, by the commands of docs/operations/rotation.md.
-module(credentials_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4, await/2]).
-import(ct_credentials, [step/3, relink/2]).

%% Nothing here is about leases.
-define(LEASES, #{ttl_owner_ms => 20000, ttl_leader_ms => 24000}).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [embedded_members_rotate_and_revoke, members_change_to_tls_one_at_a_time,
     revocations_survive_a_merge_a_restore_and_a_recovery].

init_per_suite(Config) ->
    [{context, quorate_ct:start(credentials)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    ok = quorate_ct:end_all(Context),
    [ok = file:rename(Log, filename:join(Work, filename:basename(Log)))
     || Log <- filelib:wildcard(Work ++ "/standalone/*.log")].

%% Embedded members

%% One cluster for all steps, since each step leaves other credentials behind.
embedded_members_rotate_and_revoke(Config) ->
    Context = ct_tls:over_tls(?config(context, Config)),
    [A, _, _] = First = [start(Context, Name) || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(First),
    true = ct_nodes:await_one(First),
    ok = await_voters(A),
    ?assertMatch(#{verdict := critical, findings := [#{name := weak_cookie, nodes := [_ | _]}]},
                 check(A)),
    ok = ct_credentials:start_calls(A, [element(1, ct_nodes:create(A, N)) || N <- lists:seq(1, 6)]),
    Rotated = replace_authority(Context, renew(Context, rotate_cookie(Context, First))),
    {Calls, Failures} = ct_credentials:end_calls(A),
    ct:pal("~b calls during the rotations, ~b failed", [Calls, length(Failures)]),
    ?assertMatch({true, []}, {Calls > 0, Failures}),
    ok = disconnect(Context, Rotated),
    revoke(Context, Rotated).

rotate_cookie(#{work := Work} = Context, [A, B, C]) ->
    _ = step(Context, "Cookie, once", []),
    [Old, New] = [cookie_id(filename:join(Work, File)) || File <- ["cookie", "new.cookie"]],
    Step = fun(Title, Nodes, Cookie, Alternate) ->
        _ = [step(Context, Title, [{"DIR", dir(Context, Node)}]) || #{node := Node} <- Nodes],
        await_loaded(A, names(Nodes), #{cookie => Cookie, alternate_cookie => Alternate})
    end,
    _ = Step("Cookie, step 1", [A, B, C], Old, New),
    ?assert(lists:member(alternate_cookie, weaknesses(A))),
    {2, Report, _} = cli(Context, A, ["security", "check"]),
    ?assertNotEqual(nomatch, binary:match(Report, <<"Fix: When `quorate security credentials`">>)),
    {0, Table, _} = cli(Context, A, ["security", "credentials"]),
    ?assertEqual(6, length(binary:matches(Table, New))),
    ct:pal("~ts~n~ts", [Report, Table]),
    _ = Step("Cookie, step 2", [C], New, Old),
    true = await_agreed(B, C),
    ?assertEqual([pong, pong], [relink(B, C), relink(C, B)]),
    %% Nodes with either cookie restart, and meet nodes with the other cookie.
    C1 = restart(Context, C, [A, B]),
    B1 = restart(Context, B, [A, C1]),
    _ = Step("Cookie, step 2", [A, B1], New, Old),
    _ = Step("Cookie, step 3", [C1], New, undefined),
    true = await_agreed(B1, C1),
    ?assertEqual([pong, pong], [relink(B1, C1), relink(C1, B1)]),
    ?assertEqual([0, 69], [status(Context, C1, File) || File <- ["new.cookie", "cookie"]]),
    ?assertEqual([0, 0], [status(Context, B1, File) || File <- ["new.cookie", "cookie"]]),
    _ = Step("Cookie, step 3", [A, B1], New, undefined),
    [A, B1, C1].

renew(Context, [A, B, C] = Nodes) ->
    %% The certificate of another node is refused, by the Erlang node and by its member.
    Before = loaded(A),
    [{ok, _} = file:copy(filename:join(dir(Context, From), File),
                         filename:join(dir(Context, To), File))
     || {From, To} <- lists:zip(names([B]), names([C])), File <- ["cert.pem", "key.pem"]],
    true = await(rejected, fun() ->
        [lists:sort(names([C]))] =:= [lists:sort(Names) || #{findings := Found} <- [check(A)],
                                                           #{name := files_rejected,
                                                             nodes := Names} <- Found]
    end),
    true = await(unhealthy, fun() ->
        #{findings := Findings} = call(C, quorate, node_health_check, []),
        lists:member(credentials_rejected, [Name || #{name := Name} <- Findings])
    end),
    ?assertEqual(pong, relink(B, C)),
    ok = for_each(Context, "Renewal", names(Nodes)),
    [ok = await_loaded(A, [Name], fun(#{serial := Serial, reload_error := Error}) ->
                                          Serial =/= Old andalso Error =:= undefined
                                  end) || #{node := Name, serial := Old} <- Before],
    ?assertEqual(pong, relink(B, C)),
    Nodes.

replace_authority(Context, [A, B, C] = Nodes) ->
    [#{authority := Old} | _] = loaded(A),
    _ = step(Context, "Authority, once", []),
    ok = for_each(Context, "Authority, step 1", names(Nodes)),
    ok = await_loaded(A, names(Nodes), fun(#{trusts := Trusted}) -> length(Trusted) =:= 2 end),
    [New] = maps:get(trusts, hd(loaded(A))) -- [Old],
    ok = for_each(Context, "Authority, step 2", names([C])),
    ok = await_loaded(A, names([C]), #{authority => New}),
    ?assertEqual([pong, pong], [relink(B, C), relink(C, B)]),
    C1 = restart(Context, C, [A, B]),
    ok = for_each(Context, "Authority, step 2", names([A, B])),
    ok = await_loaded(A, names(Nodes), #{authority => New}),
    ?assert(lists:member(unused_authority, weaknesses(A))),
    ok = for_each(Context, "Authority, step 3", names(Nodes)),
    ok = await_loaded(A, names(Nodes), #{trusts => [New]}),
    [A, B, C1].

disconnect(Context, [A | _] = Nodes) ->
    true = await(only_stale, fun() -> weaknesses(A) =:= [stale_links] end),
    _ = step(Context, "Disconnection", cli_env(Context, A)),
    true = await(secure, fun() -> weaknesses(A) =:= [] end),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    true = await(ok, fun() -> cli(Context, A, ["security", "check"]) =:= {0, <<"ok\n">>, <<>>} end),
    await_voters(A).

revoke(Context, [A, #{node := NameB} = B, #{node := NameC} = C]) ->
    [MemberA, MemberB, MemberC] = [ct_nodes:own_member(Name) || #{node := Name} <- [A, B, C]],
    Serials = maps:from_list([{Name, Serial} || #{node := Name, serial := Serial} <- loaded(A)]),
    #{NameC := SerialC} = Serials,
    ?assertMatch({ok, #{proved := [cookie, certificate, host, name],
                        links := [#{role := worker, certificate := #{serial := SerialC}} | _]}},
                 call(A, quorate_security, verify_node_identity, [NameC])),
    {0, Identity, _} = cli(Context, A, ["security", "identity", atom_to_list(NameC)]),
    ?assertNotEqual(nomatch, binary:match(Identity, SerialC)),
    Revoke = fun(Names) ->
        quorate_ct:retry(revoke, [no_quorum, timeout], fun() ->
            call(A, quorate_security, revoke, [[maps:get(Name, Serials) || Name <- Names]])
        end)
    end,
    {error, {would_lose_majority, Lost}} = Revoke([MemberB, MemberC]),
    ?assertEqual([], [MemberB, MemberC] -- Lost),
    ?assertEqual([], call(A, quorate_security, revoked, [])),

    %% A worker: its links to the members, and to the other workers.
    Others = [NameB, maps:get(node, A), MemberA, MemberB, MemberC],
    [pong = call(C, net_adm, ping, [Other]) || Other <- Others],
    ok = ct_credentials:watch_links(C),
    Began = os:system_time(millisecond),
    _ = step(Context, "Revocation", [{"DIR", dir(Context, NameC)} | cli_env(Context, A)]),
    Took = lists:max([ct_credentials:await_down(C, Other) || Other <- Others]) - Began,
    ct:pal("the last of 5 links was cut ~b ms after the command began", [Took]),
    ?assertWithin(1000, Took),
    ?assertEqual([pang], lists:usort([call(C, net_adm, ping, [Other]) || Other <- Others])),
    ?assertEqual(pang, call(B, net_adm, ping, [NameC])),

    %% A member. One more would cost the majority.
    true = await(revoked, fun() ->
        {Status, _, Note} = cli(Context, A, ["security", "revoke",
                                             binary_to_list(maps:get(MemberC, Serials))]),
        Status =:= 0 andalso ct:pal("~ts", [Note]) =:= ok
    end),
    true = await(member_is_cut, fun() ->
        call(A, quorate_security, verify_node_identity, [MemberC]) =:= {error, not_connected}
    end),
    ?assertMatch({error, {would_lose_majority, _}}, Revoke([MemberB])),
    {78, _, Refusal} = cli(Context, A, ["security", "revoke",
                                        binary_to_list(maps:get(MemberB, Serials))]),
    ?assertNotEqual(nomatch, binary:match(Refusal, <<"no majority is left">>)),

    %% Both come back with new certificates.
    #{work := Work} = Context,
    ok = file:rename(filename:join(Work, "new-pki/ca.pem"), filename:join(Work, "pki/ca.pem")),
    ok = file:rename(filename:join(Work, "new-pki/ca-key.pem"),
                     filename:join(Work, "pki/ca-key.pem")),
    ok = for_each(Context, "Renewal", names([C])),
    true = await(linked_again, fun() -> call(C, net_adm, ping, [NameB]) =:= pong end),
    true = ct_nodes:await_one([A, B, C]),
    ok = await_voters(A),

    %% After a renewal the old certificates of a majority can go, although links still use them.
    ok = for_each(Context, "Renewal", [MemberA, MemberB]),
    ok = await_loaded(A, [MemberA, MemberB], fun(#{node := Name, serial := Serial}) ->
                                                     Serial =/= maps:get(Name, Serials)
                                             end),
    ok = Revoke([MemberA, MemberB]),
    true = await(relinked, fun() ->
        case call(A, quorate_security, verify_node_identity, [MemberB]) of
            {ok, #{links := [_, _] = Links}} ->
                not lists:member(maps:get(MemberB, Serials),
                                 [Serial || #{certificate := #{serial := Serial}} <- Links]);
            _ ->
                false
        end
    end),
    await_voters(A).

%% Standalone members

members_change_to_tls_one_at_a_time(Config) ->
    #{work := Work} = Plain = with_own_cookie_file(?config(context, Config)),
    Tls = Plain#{pki => ct_tls:authority(Plain, "standalone-pki")},
    [#{node := Name, port := Port} | _] = First =
        quorate_ct:members(Plain, ["q1", "q2", "q3"], ct_cluster:long_leases()),
    Settings = [{member, {existing, [Node || #{node := Node} <- First]}},
                {cookie_file, filename:join(Work, "cookie")}],
    Ask = fun(Words) ->
        Target = lists:concat([Name, "=127.0.0.1:", Port]),
        {Status, Text, _} =
            quorate_ct:run(Plain, quorate,
                           Words ++ ["-t", Target, "--cookie-file", filename:join(Work, "cookie"),
                                     "--tls-optional=true" | ct_tls:member_args(Tls, Name)]
                           ++ [Word || hd(Words) =/= "wait", Word <- ["-o", "json"]]),
        {Status, hd(Words) =/= "wait" andalso Text =/= <<>> andalso ct_json:decode(Text)}
    end,
    Await = fun(Modes) ->
        true = await({linked, Modes}, fun() ->
            case {Ask(["security", "credentials"]), Ask(["status"])} of
                {{0, #{<<"credentials">> := Rows}}, {0, #{<<"members_up">> := 3}}} ->
                    Modes =:= lists:sort([binary_to_atom(Mode)
                                          || #{<<"kind">> := <<"member">>,
                                               <<"tls">> := Mode} <- Rows]);
                _ ->
                    false
            end
        end)
    end,
    Restart = fun(#{args := Args} = Member, More, Modes) ->
        _ = quorate_ct:stop_member(Plain, Member, "TERM"),
        _ = quorate_ct:start_member(Tls, Member#{args := Args ++ More}),
        true = Await(Modes),
        await(replicas, fun() -> element(1, Ask(["wait", "--for", "replicas"])) =:= 0 end)
    end,
    Found = fun() ->
        {_, #{<<"findings">> := Findings}} = Ask(["security", "check"]),
        [binary_to_atom(Weakness) || #{<<"name">> := Weakness} <- Findings] -- [unchecked]
    end,
    true = Await([off, off, off]),
    ?assertEqual([no_tls, weak_cookie], Found()),
    Place = #{place => #{host => "localhost", longnames => false}},
    Before = ct_nodes:run_application(ct_nodes:boot(Plain, "plain", Place), Settings),
    {Id, _} = ct_nodes:create(Before, counter),
    ok = ct_credentials:start_calls(Before, [Id]),
    _ = [Restart(Member, ["--tls-optional=true"], Modes)
         || {Member, Modes} <- lists:zip(First, [[off, off, optional], [off, optional, optional],
                                                 [optional, optional, optional]])],
    {PlainCalls, []} = ct_credentials:end_calls(Before),
    After = ct_nodes:run_application(ct_nodes:boot(Tls, "secure"), Settings),
    ok = call(Before, application, stop, [quorate]),
    ok = quorate_ct:kill_node(Plain, Before),
    true = await(moved, fun() ->
        call(After, quorate, call, [Id, get]) =:= {ok, 2 + PlainCalls}
    end),
    ok = ct_credentials:start_calls(After, [Id]),
    true = await(optional, fun() -> Found() =:= [plain_allowed, weak_cookie] end),
    _ = [Restart(Member, [], Modes)
         || {Member, Modes} <- lists:zip(First, [[optional, optional, required],
                                                 [optional, required, required],
                                                 [required, required, required]])],
    ?assertEqual([weak_cookie], Found()),

    %% They read their cookie files at a signal. All nodes here have the same files.
    _ = step(Plain, "Cookie, once", []),
    [Old, New] = [cookie_id(filename:join(Work, File)) || File <- ["cookie", "new.cookie"]],
    [begin
         _ = step(Plain, Title, [{"DIR", Work}]),
         _ = [quorate_ct:signal(quorate_ct:os_pid(Plain, Member), "HUP")
              || Member <- ["q1", "q2", "q3"]],
         true = await(Title, fun() ->
             {_, Answer} = Ask(["security", "credentials"]),
             4 =:= length([ok || #{<<"credentials">> := Rows} <- [Answer],
                                 #{<<"cookie">> := Own, <<"alternate_cookie">> := Other} <- Rows,
                                 [Own | [Other || is_binary(Other)]] =:= Ids])
                 orelse timer:sleep(200) =/= ok
         end)
     end || {Title, Ids} <- [{"Cookie, step 1", [Old, New]}, {"Cookie, step 2", [New, Old]},
                             {"Cookie, step 3", [New]}]],
    {TlsCalls, []} = ct_credentials:end_calls(After),
    ct:pal("~b calls without TLS, ~b with TLS", [PlainCalls, TlsCalls]),
    ?assertEqual({ok, 2 + PlainCalls + TlsCalls}, call(After, quorate, call, [Id, get, 30000])),

    %% A standalone member needs no signal for a renewed certificate.
    {0, _, _} = quorate_ct:run(Plain, quorate, ["pki", "issue", "--dir", maps:get(pki, Tls),
                                                "--role", "member", "--days", "1", "--force",
                                                atom_to_list(Name)]),
    true = await(renewed, fun() -> lists:member(certificate_expires, Found()) end).

with_own_cookie_file(#{work := Work} = Context) ->
    Own = filename:join(Work, "standalone"),
    ok = file:make_dir(Own),
    {ok, _} = file:copy(filename:join(Work, "cookie"), filename:join(Own, "cookie")),
    ok = file:change_mode(filename:join(Own, "cookie"), 8#600),
    Context#{work := Own, host => "localhost"}.

%% Each cluster here has only the revocations that the step before has passed on.
revocations_survive_a_merge_a_restore_and_a_recovery(Config) ->
    #{work := Work, cookie := Cookie} = Context = ?config(context, Config),
    %% Both nodes are plain, but the member of x would take TLS too.
    Files = ct_tls:issue(Context#{pki => ct_tls:authority(Context, "x-pki")},
                         "quorate-x@127.0.0.1", "member"),
    [Target, Source] = Nodes =
        ct_nodes:in_order([ct_nodes:start(Context, "x",
                                          [{tls, (ct_tls:in_dir(Files))#{optional => true}}]),
                           ct_nodes:start(Context, "y")]),
    Revoked = [#{serial => <<"0abc">>, expires => undefined}],
    ok = quorate_ct:retry(revoke, [no_quorum, timeout], fun() ->
        call(Source, quorate_security, revoke, ["0A:BC"])
    end),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes),
    ?assertEqual(Revoked, call(Target, quorate_security, revoked, [])),

    %% Without a file, the cookie changes by a call.
    ?assertEqual({error, {badarg, cookie}}, call(Target, quorate_security, set_cookies, ["", nil])),
    [ok = call(Node, quorate_security, set_cookies, [Cookie, "other\n"]) || Node <- Nodes],
    ok = call(Source, quorate_security, set_cookies, [other, none]),
    true = await_agreed(Source, Target),
    ?assertEqual(pong, relink(Source, Target)),

    Member = ct_nodes:own_member(maps:get(node, Target)),
    Run = fun(Words) -> {0, _, _} = quorate_ct:run(Context, quorate, Words) end,
    CookieFile = filename:join(Work, "cookie"),
    At = fun(Node) -> ["-t", atom_to_list(Node), "--cookie-file", CookieFile] end,
    Repository = filename:join(Work, "repository"),
    _ = Run(["backup", "create", Repository | At(Member)]),
    #{cluster := Cluster} = ct_nodes:look(Target),
    [ok = quorate_ct:kill_node(Context, Node) || Node <- Nodes],
    true = await(member_has_exited, fun() ->
        element(1, quorate_ct:run(Context, quorate, ["members" | At(Member)])) =:= 69
    end),

    Has = fun(Node) ->
        await({revoked_at, Node}, fun() ->
            {_, Text, _} = quorate_ct:run(Context, quorate, ["security", "revoked" | At(Node)]),
            binary:match(Text, <<"0abc">>) =/= nomatch
        end)
    end,
    [#{node := Name, dir := Dir} = Survivor | _] = Members =
        quorate_ct:members(Context, ["r1", "r2", "r3"]),
    true = await(has_version_4, fun() ->
        {Status, _, Note} =
            quorate_ct:run(Context, quorate, ["security", "revoke", "01" | At(Name)]),
        Status =:= 0 andalso binary:match(Note, <<"no member or worker">>) =/= nomatch
    end),
    _ = Run(["backup", "restore", Repository, "--cluster", binary_to_list(Cluster) | At(Name)]),
    true = Has(Name),

    [ok = quorate_ct:kill_member(Context, One) || One <- Members],
    {ok, Identity} = file:read_file(filename:join(Dir, "identity")),
    {match, [Id]} = re:run(Identity, "^cluster (\\S+)", [multiline, {capture, [1], list}]),
    _ = Run(["recover", "apply", Dir, "--cluster", Id]),
    _ = file:delete(filename:join(Dir, "revoked")),
    _ = quorate_ct:start_member(Context, Survivor),
    true = Has(Name).

%% Internals

dir(#{pki := Pki}, Node) -> filename:join(Pki, atom_to_list(Node)).

%% Of these nodes, and of their members.
names(Nodes) ->
    [Name || #{node := Node} <- Nodes, Name <- [Node, ct_nodes:own_member(Node)]].

%% A node needs the right to manage, to merge its cluster.
start(#{work := Work} = Context, Name) ->
    Node = list_to_atom(Name ++ "@localhost"),
    [Dir, MemberDir] = [ct_tls:issue(Context, One, "member") || One <- names([#{node => Node}])],
    Cookie = filename:join(Dir, "cookie"),
    _ = filelib:is_regular(Cookie)
        orelse begin
                   {ok, _} = file:copy(filename:join(Work, "cookie"), Cookie),
                   ok = file:change_mode(Cookie, 8#600)
               end,
    ct_nodes:start(Context, Name, [{cookie_file, Cookie}, {tls, ct_tls:in_dir(MemberDir)},
                                   {settings, maps:put(replace_well_ms, 200, ?LEASES)}]).

%% The first attempt to connect to each other node must succeed.
restart(Context, #{name := Name} = Old, [Other | _] = Others) ->
    ok = call(Old, application, stop, [quorate]),
    ok = quorate_ct:kill_node(Context, Old),
    New = start(Context, Name),
    true = ct_nodes:await_one([New | Others]),
    ok = await_voters(Other),
    %% The start waits for that, unless this machine is too slow for its limits.
    [true = await_agreed(New, Peer) || Peer <- Others],
    ?assertEqual([pong, pong], [call(New, net_adm, ping, [Node]) || #{node := Node} <- Others]),
    New.

await_agreed(#{node := NameA} = A, #{node := NameB} = B) ->
    await({agreed, NameA, NameB}, fun() ->
        call(A, erlang, get_cookie, [NameB]) =:= call(B, erlang, get_cookie, [NameA])
    end).

await_voters(Node) ->
    true = await(three_voters, fun() ->
        Rows = call(Node, quorate, members, []),
        is_list(Rows) andalso length([ok || #{standing := voter, up := true} <- Rows]) =:= 3
    end),
    ok.

for_each(Context, Title, Names) ->
    lists:foreach(fun(Name) ->
        step(Context, Title, [{"DIR", dir(Context, Name)}, {"NODE", atom_to_list(Name)},
                              {"ROLE", "member"}])
    end, Names).

check(Node) ->
    await(checked, fun() ->
        case call(Node, quorate_security, setup_secure_cluster, []) of
            #{findings := Findings} = Report ->
                [] =:= [ok || #{name := unchecked} <- Findings] andalso {true, Report};
            {error, _} ->
                false
        end
    end).

weaknesses(Node) ->
    [Name || #{name := Name} <- maps:get(findings, check(Node))].

loaded(Node) ->
    await(all_answer, fun() ->
        Rows = call(Node, quorate_security, credentials, []),
        is_list(Rows) andalso length([ok || #{tls := required} <- Rows]) =:= 6
            andalso {true, Rows}
    end).

await_loaded(Asked, Names, Wanted) when is_map(Wanted) ->
    await_loaded(Asked, Names, fun(Row) -> maps:merge(Row, Wanted) =:= Row end);
await_loaded(Asked, Names, IsLoaded) ->
    true = await({loaded, Names}, fun() ->
        Names -- [Name || #{node := Name} = Row <- loaded(Asked), IsLoaded(Row)] =:= []
            orelse timer:sleep(200) =/= ok % Each look asks all nodes.
    end),
    ok.

cookie_id(File) ->
    {ok, {Cookie, []}} = quorate_cookies:read(File),
    string:lowercase(binary:encode_hex(<<(quorate_cookies:id(Cookie)):32>>)).

%% The command line, with the files of a node's member.
cli_env(Context, #{node := Node}) ->
    Member = ct_nodes:own_member(Node),
    [{"QUORATE_TARGET", atom_to_list(Member)}, {"QUORATE_TIMEOUT", "30s"},
     {"QUORATE_COOKIE_FILE", filename:join(dir(Context, Node), "cookie")}
     | [{"QUORATE_TLS_" ++ Key ++ "_FILE", filename:join(dir(Context, Member), File)}
        || {Key, File} <- [{"CERT", "cert.pem"}, {"KEY", "key.pem"}, {"CA", "ca.pem"}]]].

cli(Context, Node, Words) ->
    quorate_ct:run(Context, quorate, Words, #{env => cli_env(Context, Node)}).

status(#{work := Work} = Context, Node, CookieFile) ->
    element(1, cli(Context, Node, ["members", "--cookie-file", filename:join(Work, CookieFile)])).
