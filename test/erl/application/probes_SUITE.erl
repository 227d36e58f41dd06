%% SPDX-License-Identifier: Apache-2.0
%% The probes and settings of deploy/kubernetes/, used as a kubelet would use them.
-module(probes_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [deployment, statefulset, status_without_token_and_tls].

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(inets),
    [{context, quorate_ct:start(probes)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

deployment(Config) ->
    life_of_pods(?config(context, Config), "deployment").

statefulset(Config) ->
    life_of_pods(?config(context, Config), "statefulset").

status_without_token_and_tls(Config) ->
    Context = ct_tls:over_tls(?config(context, Config)),
    [Port, Http, Other] = quorate_ct:free_ports(3),
    Token = filename:join(?config(priv_dir, Config), "token"),
    ok = file:write_file(Token, "secret"),
    ok = file:change_mode(Token, 8#600),
    %% The other voters never start.
    _ = quorate_ct:start_member(
          Context, quorate_ct:member(Context, "m1", [{"m1", Port}, {"m2", Other}, {"m3", 1}],
                                     ["--http-listen", "127.0.0.1:" ++ integer_to_list(Http),
                                      "--http-token-file", Token])),
    true = quorate_ct:await(live, fun() ->
        get("127.0.0.1", Http, "/livez") =:= {200, <<"ok\n">>}
    end),
    ?assertEqual({200, <<"ok\n">>}, get("127.0.0.1", Http, "/startupz")),
    ?assertEqual({503, <<"not ok\n">>}, get("127.0.0.1", Http, "/readyz?verbose")),
    ?assertMatch({401, _}, get("127.0.0.1", Http, "/metrics")),
    %% A token that anybody on the way could read opens nothing.
    Bearer = [{"Authorization", "Bearer secret"}],
    ?assertMatch({401, _}, request("http://127.0.0.1", Http, "/metrics", Bearer)),
    {ok, _} = application:ensure_all_started(ssl),
    ?assertEqual({503, <<"not ok\n">>}, request("https://127.0.0.1", Http, "/readyz", [])),
    ?assertMatch({503, <<"[-] ready: ", _/binary>>},
                 request("https://127.0.0.1", Http, "/readyz", Bearer)).

%% Internals

life_of_pods(Context, Kind) ->
    {ok, Manifest} =
        file:read_file(filename:join([quorate_ct:top(), "deploy/kubernetes", Kind ++ ".yaml"])),
    [Grace] = find(Manifest, "terminationGracePeriodSeconds: (\\d+)"),
    ?assert(list_to_integer(Grace) * 1000 > quorate_leaving:left_ms()),
    First = pod(Context, Manifest, Kind, 1, []),
    [Second, Third] = [pod(Context, Manifest, Kind, N, [First]) || N <- [2, 3]],
    All = [First, Second, Third],
    Well = #{startup => true, liveness => true, readiness => true},
    [ok = await_probes(Pod, Well#{readiness := false}) || Pod <- All],
    ?assertMatch({0, _, _}, quorate_ct:run(Context, quorate, ["init"], maps:with([env], First))),
    [ok = await_probes(Pod, Well) || Pod <- All],
    %% A pod that is ready can be used.
    ok = ct_fleet:fill(Third, 10),
    ok = ct_fleet:await_members(First, All, []),
    ok = crash(Third),
    [ok = await_probes(Pod, Well) || Pod <- [First, Second]],
    %% Without a majority the last pod gets no traffic, and is not restarted.
    ok = crash(Second),
    await_probes(First, Well#{readiness := false}).

%% Each pod has a loopback address of its own.
pod(#{work := Work, cookie := Cookie} = Context, Manifest, Kind, N, Others) ->
    Name = Kind ++ integer_to_list(N),
    Ip = "127.0.0." ++ integer_to_list(N),
    {match, Pairs} = re:run(Manifest, "- name: (QUORATE_\\w+|XDG_DATA_HOME)\n +value: \"(.*)\"",
                            [global, {capture, all_but_first, list}]),
    Env = [{"RELEASE_NODE", Name ++ "@127.0.0.1"}, {"RELEASE_COOKIE", atom_to_list(Cookie)},
           {"QUORATE_FOUND", "false"} % as in a release
           | [{Key, case Value of
                        "/" ++ Path -> filename:join([Work, Name, Path]);
                        _ -> lists:flatten(string:replace(Value, "$(POD_IP)", Ip))
                    end} || [Key, Value] <- Pairs]],
    Node = quorate_ct:node(Context, Name, #{env => Env}),
    [true = quorate_ct:call(Node, net_kernel, connect_node, [Other]) || #{node := Other} <- Others],
    (ct_nodes:run_application(Node, []))#{context => Context, manifest => Manifest, ip => Ip,
                                          env => Env}.

crash(#{os_pid := OsPid} = Pod) ->
    ok = quorate_ct:signal(OsPid, "KILL"),
    ct_fleet:await_exit([Pod]).

await_probes(Pod, Wanted) ->
    true = quorate_ct:await({probes, Wanted}, fun() ->
        maps:map(fun(Probe, _) -> passes(Pod, Probe) end, Wanted) =:= Wanted
            orelse timer:sleep(200) % a probe may start a program
    end, 60000),
    ok.

passes(#{context := Context, manifest := Manifest, ip := Ip, env := Env}, Probe) ->
    Key = atom_to_list(Probe) ++ "Probe:\\s+",
    case find(Manifest, Key ++ "httpGet:\\s+path: (\\S+)\\s+port: (\\d+)") of
        [Path, Port] ->
            element(1, get(Ip, list_to_integer(Port), Path)) =:= 200;
        nomatch ->
            [Words] = find(Manifest, Key ++ "exec:\\s+command: \\[/app/bin/quorate, (.*)\\]"),
            {Status, _, Why} =
                quorate_ct:run(Context, quorate, string:lexemes(Words, ", "), #{env => Env}),
            ?assert(lists:member(Status, [0, 69, 75]), Why),
            Status =:= 0
    end.

find(Text, Pattern) ->
    case re:run(Text, Pattern, [{capture, all_but_first, list}]) of
        {match, Parts} -> Parts;
        nomatch -> nomatch
    end.

get(Ip, Port, Path) ->
    request("http://" ++ Ip, Port, Path, []).

request(Host, Port, Path, Headers) ->
    Url = lists:concat([Host, ":", Port, Path]),
    case httpc:request(get, {Url, [{"Connection", "close"} | Headers]},
                       [{ssl, [{verify, verify_none}]}], [{body_format, binary}]) of
        {ok, {{_, Status, _}, _, Body}} -> {Status, Body};
        {error, Reason} -> {error, Reason}
    end.
