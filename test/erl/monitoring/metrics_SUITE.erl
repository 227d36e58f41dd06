%% SPDX-License-Identifier: Apache-2.0
%% What members tell by HTTP, to curl, to load balancers, and to a real Prometheus.
-module(metrics_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_metrics, [get/2, get/3, listen/1]).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [the_same_as_status, prometheus_finds_no_fault, shipped_files_name_what_is_there,
     a_token_from_a_file, findings_of_a_new_member, prometheus_is_told_of_a_lost_majority].

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(inets),
    Context = quorate_ct:start(metrics),
    Names = ["m1", "m2", "m3"],
    Voters = lists:zip(Names, quorate_ct:free_ports(3)),
    Ports = quorate_ct:free_ports(3),
    Members = [quorate_ct:start_member(
                 Context, quorate_ct:member(Context, Name, Voters, listen(Port)))
               || {Name, Port} <- lists:zip(Names, Ports)],
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    Worker = quorate_ct:worker(Context, "worker", Members, #{}),
    [{ok, _} = quorate_ct:call(Worker, quorate, create_sandbox, [Id, ct_counter:spec()])
     || Id <- [a, b, c]],
    {error, not_found} =
        quorate_ct:call(Worker, quorate_server, call,
                        [{ct_count_server, 1}, get, [{create, false}]]),
    _ = [quorate_ct:await(module_known, fun() ->
             [] =/= quorate_ct:ask(Client, M, {quorate, server_modules}, [])
         end) || M <- Members],
    Script = filename:join(quorate_ct:top(), "test/lib/prometheus.sh"),
    {0, Tools, _} = quorate_ct:run(Context, Script, [], #{timeout => 60000}),
    [{context, Context}, {members, Members}, {ports, Ports}, {client, Client},
     {tools, string:trim(binary_to_list(Tools))} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% What a page says of a metric without labels.
figure(Page, Name) ->
    {match, [Value]} = re:run(Page, ["^", Name, " ([0-9.]+)$"],
                              [multiline, {capture, all_but_first, binary}]),
    binary_to_integer(Value).

the_same_as_status(Config) ->
    [M | _] = ?config(members, Config),
    [Port | _] = ?config(ports, Config),
    Client = ?config(client, Config),
    quorate_ct:await(settled, fun() ->
        #{applied_index := Applied, links := #{up := Links}} = Status =
            quorate_ct:ask(Client, M, {quorate, status}, []),
        {200, Page} = get(Port, "/metrics"),
        figure(Page, "quorate_log_applied_index") =:= Applied
            andalso figure(Page, "quorate_links") =:= Links
            andalso figure(Page, "quorate_sandboxes") =:= maps:get(sandboxes, Status)
            andalso figure(Page, "quorate_workers") =:= maps:get(workers, Status)
            andalso maps:get(sandboxes, Status) =:= 3
    end).

findings_of_a_new_member(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [Port] = quorate_ct:free_ports(1),
    [Member] = quorate_ct:members(Context, ["fresh"], listen(Port)),
    Run = fun(Args) -> ct_backup:run(Context, ct_backup:target(Context, Member), Args) end,
    Has = fun(Check) ->
        {200, Page} = get(Port, "/metrics"),
        string:find(Page, ["quorate_health_findings{check=\"", Check]) =/= nomatch
    end,
    {0, _, _} = Run(["wait"]),
    ?assertNot(Has("no_quorum")),
    {74, _, _} = Run(["backup", "create", filename:join([Work, "cookie", "below_a_file"])]),
    quorate_ct:await(backup_failed, fun() -> Has("backup_failed") end),
    quorate_ct:kill_member(Context, Member).

prometheus_finds_no_fault(Config) ->
    Pages = [begin {200, Page} = get(Port, "/metrics"), Page end || Port <- ?config(ports, Config)],
    File = filename:join(?config(priv_dir, Config), "page"),
    [begin
         ok = file:write_file(File, Page),
         ?assertEqual("", os:cmd(?config(tools, Config) ++ "/promtool check metrics <" ++ File)),
         ?assert(byte_size(Page) < 150000)
     end || Page <- Pages],
    %% One of them leads, and has seen sandboxes start.
    Starts = [S || Page <- Pages, {match, [S]} <-
                  [re:run(Page, "start_duration_seconds_count{kind=\"new\"} ([0-9]+)",
                          [{capture, all_but_first, list}])], S =/= "0"],
    ?assertEqual(["3"], Starts).

shipped_files_name_what_is_there(Config) ->
    {200, Page} = get(hd(?config(ports, Config)), "/metrics"),
    There = ["quorate_certificate_expiry_timestamp_seconds", % with TLS alone
             "quorate_release_workers", "quorate_deployment_share_ratio", % with releases
             "quorate_health_findings", % with a finding
             "quorate_capacity_failover_unplaced", % after the first analysis with a worker
             "quorate_capacity_full_in_seconds" % after six hours
             | names(Page, "^# TYPE (quorate_[a-z_]+)")],
    [begin
         {ok, Text} = file:read_file(filename:join([quorate_ct:top(), "deploy", File])),
         Named = [re:replace(Name, "_(bucket|sum|count)$", "", [{return, list}])
                  || Name <- names(Text, "(quorate_[a-z_]+)")],
         ?assert(length(Named) > 20),
         ?assertEqual([], lists:usort(Named) -- There)
     end || File <- ["prometheus/quorate.rules.yml", "grafana/quorate.json"]].

names(Text, Pattern) ->
    {match, Found} = re:run(Text, Pattern, [global, multiline, {capture, all_but_first, list}]),
    lists:append(Found).

a_token_from_a_file(Config) ->
    Context = ?config(context, Config),
    [Port] = quorate_ct:free_ports(1),
    File = filename:join(?config(priv_dir, Config), "token"),
    ok = file:write_file(File, "of-ours \n"),
    ok = file:change_mode(File, 8#600),
    M = quorate_ct:member(Context, "alone", [{"alone", hd(quorate_ct:free_ports(1))}],
                          ["--http-listen", "localhost:" ++ integer_to_list(Port),
                           "--http-token-file", File]),
    _ = quorate_ct:start_member(Context, M),
    quorate_ct:await(serves, fun() ->
        case catch get(Port, "/quorumz") of
            {401, _} -> true;
            {'EXIT', _} -> false
        end
    end),
    ?assertMatch({401, _}, get(Port, "/metrics")),
    ?assertMatch({200, _}, get(Port, "/metrics", [{"Authorization", "Bearer of-ours"}])),
    ok = file:write_file(File, " newer \r\n"),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "alone"), "HUP"),
    quorate_ct:await(new_token, fun() ->
        get(Port, "/livez", [{"Authorization", "Bearer newer"}]) =:= {200, <<"ok\n">>}
    end),
    ?assertMatch({401, _}, get(Port, "/metrics", [{"Authorization", "Bearer of-ours"}])),
    ok = file:delete(File),
    ok = quorate_ct:signal(quorate_ct:os_pid(Context, "alone"), "HUP"),
    quorate_ct:await(told, fun() ->
        binary:match(quorate_ct:log_of(Context, M), <<"event=http_token_reload_failed">>)
            =/= nomatch
    end),
    ?assertMatch({200, _}, get(Port, "/metrics", [{"Authorization", "Bearer newer"}])),
    ok = quorate_ct:kill_member(Context, M).

%% With the rules that are shipped, but for the time that they wait.
prometheus_is_told_of_a_lost_majority(Config) ->
    Context = ?config(context, Config),
    Ports = [P1 | _] = ?config(ports, Config),
    [_ | Lost] = ?config(members, Config),
    [Own] = quorate_ct:free_ports(1),
    ok = prometheus(Own, Ports, Config),
    [quorate_ct:await(Path, fun() -> get(P1, Path) =:= {200, <<"ok\n">>} end)
     || Path <- ["/readyz", "/quorumz"]],
    quorate_ct:await(scraped, fun() ->
        case catch get(Own, "/api/v1/query?query=sum(quorate_members_up)") of
            {200, Answer} -> binary:match(Answer, <<"\"9\"">>) =/= nomatch;
            _ -> false
        end
    end),
    %% Without their waiting time, these rightly fire after one pause of the machine.
    Slow = ["QuorateSlowCommits", "QuorateSlowDisk", "QuorateSlowNetwork",
            "QuorateHealthFinding"],
    quorate_ct:await(no_alerts, fun() -> alerts(Own) -- Slow =:= [] end),
    [ok = quorate_ct:kill_member(Context, M) || M <- Lost],
    quorate_ct:await(alerts, fun() ->
        ["QuorateMajorityDown", "QuorateNoQuorum"] -- alerts(Own) =:= []
    end),
    quorate_ct:await(finding, fun() ->
        {200, Answer} = get(Own, "/api/v1/alerts"),
        re:run(Answer, "QuorateHealthFinding[^}]*\"check\":\"no_quorum\"[^}]*critical") =/= nomatch
    end),
    ?assertMatch({503, <<"[-] quorum: ", _/binary>>}, get(P1, "/quorumz")),
    ?assertEqual({200, <<"ok\n">>}, get(P1, "/livez")).

prometheus(Own, Ports, Config) ->
    Dir = ?config(priv_dir, Config),
    {ok, Rules} = file:read_file(filename:join(quorate_ct:top(),
                                               "deploy/prometheus/quorate.rules.yml")),
    ok = file:write_file(filename:join(Dir, "rules.yml"),
                         re:replace(Rules, "^ +for: .*\n", "", [global, multiline])),
    Targets = lists:join(", ", [io_lib:format("'127.0.0.1:~b'", [Port]) || Port <- Ports]),
    ok = file:write_file(filename:join(Dir, "prometheus.yml"),
                         ["global: {scrape_interval: 1s, evaluation_interval: 1s}\n"
                          "rule_files: [rules.yml]\n"
                          "scrape_configs:\n"
                          "  - job_name: quorate\n"
                          "    static_configs: [{targets: [", Targets, "]}]\n"]),
    _ = quorate_ct:process(?config(context, Config), "prometheus",
                           filename:join(?config(tools, Config), "prometheus"),
                           ["--config.file=" ++ filename:join(Dir, "prometheus.yml"),
                            "--storage.tsdb.path=" ++ filename:join(Dir, "tsdb"),
                            "--web.listen-address=127.0.0.1:" ++ integer_to_list(Own)]),
    ok.

alerts(Port) ->
    {200, Answer} = get(Port, "/api/v1/alerts"),
    case re:run(Answer, "\"alertname\":\"([A-Za-z]+)\"",
                [global, {capture, all_but_first, list}]) of
        {match, Names} -> lists:usort(lists:append(Names));
        nomatch -> []
    end.
