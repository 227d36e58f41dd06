%% SPDX-License-Identifier: Apache-2.0
%% Alerts of real members, to a real Alertmanager and to webhooks.
%%   ALERT_RUNS=20       kills this many leaders
%%   ALERT_DOWN_MS=5000  keeps each node of the rolling restart down for this time, with a
%%                       delay for warnings of twice as much
-module(alerts_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(HOOK, "/hook/s3cret").
-define(SLACK, "/slack/s3cret").
-define(BEAT, "/beat/s3cret").
-define(NOTIFIED, "/from-alertmanager").
-define(DELAY_MS, 1500).
-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 240 + 30 * number("ALERT_RUNS", 0)}}].

all() ->
    [{group, standalone}, a_rolling_restart_pages_nobody].

groups() ->
    [{standalone, [], [a_test_alert_reaches_all, the_leader_is_killed_while_an_alert_is_due,
                       without_a_quorum, no_log_has_a_url]}].

number(Variable, Default) ->
    list_to_integer(os:getenv(Variable, integer_to_list(Default))).

init_per_suite(Config) ->
    {ok, _} = application:ensure_all_started(inets),
    [{context, quorate_ct:start(alerts)}, {receiver, ct_alert_receiver:start()} | Config].

end_per_suite(Config) ->
    ok = ct_alert_receiver:stop(?config(receiver, Config)),
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_group(standalone, Config) ->
    Context = ?config(context, Config),
    Port = start_alertmanager(Config),
    Members = quorate_ct:members(
                Context, ["q1", "q2", "q3"],
                ["--alertmanager-url", "http://127.0.0.1:" ++ integer_to_list(Port),
                 "--alert-webhook-url-file", url_file(Config, "hook", ?HOOK),
                 "--alert-slack-url-file", url_file(Config, "slack", ?SLACK),
                 "--alert-heartbeat-url-file", url_file(Config, "beat", ?BEAT),
                 "--alert-heartbeat-interval-ms", "1s", "--alert-labels", "env=test",
                 "--alert-critical-after-ms", integer_to_list(?DELAY_MS),
                 "--alert-warning-after-ms", integer_to_list(?DELAY_MS),
                 "--alert-resolve-after-ms", "4s"]),
    Client = quorate_ct:node(Context, "client"),
    _ = quorate_ct:await_leader(Client, Members),
    [{alertmanager, Port}, {members, Members}, {client, Client} | Config].

end_per_group(standalone, Config) ->
    quorate_ct:end_all(?config(context, Config)).

url_file(Config, Name, Path) ->
    ct_alert_receiver:url_file(?config(context, Config), Name,
                               ct_alert_receiver:url(?config(receiver, Config), Path)).

%% It notifies of each alert at once, and is not part of a cluster.
start_alertmanager(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    [Port] = quorate_ct:free_ports(1),
    File = filename:join(Work, "alertmanager.yml"),
    ok = file:write_file(File, ["route: {receiver: test, group_by: ['...'], group_wait: 0s}\n"
                                "receivers: [{name: test, webhook_configs: [{url: '",
                                ct_alert_receiver:url(?config(receiver, Config), ?NOTIFIED),
                                "', send_resolved: false}]}]\n"]),
    _ = quorate_ct:process(Context, "alertmanager",
                           filename:join(quorate_ct:top(), "test/lib/alertmanager.sh"),
                           ["--config.file=" ++ File, "--cluster.listen-address=",
                            "--storage.path=" ++ filename:join(Work, "alertmanager"),
                            "--web.listen-address=127.0.0.1:" ++ integer_to_list(Port)]),
    await(alertmanager, fun() ->
        try ct_metrics:get(Port, "/-/ready") of
            {Status, _} -> Status =:= 200
        catch
            error:{badmatch, {error, _}} -> false
        end
    end),
    Port.

await(What, Fun) -> quorate_ct:await(What, Fun, ?WAIT_MS).

text(Atom) -> atom_to_binary(Atom).

bodies(Config, Path) -> ct_alert_receiver:requests(?config(receiver, Config), Path).

%% What the webhook has accepted about a check and a node, the oldest first.
hooked(Config, Check, Node) ->
    [Alert || Body <- bodies(Config, ?HOOK),
              #{<<"name">> := Name, <<"about">> := About} = Alert
                  <- maps:get(<<"alerts">>, ct_json:decode(Body)),
              {Name, About} =:= {text(Check), text(Node)}].

await_hooked(Config, Check, Node, Status) ->
    await({Status, Check, Node}, fun() ->
        case lists:reverse(hooked(Config, Check, Node)) of
            [#{<<"status">> := Last} = Alert | _] -> Last =:= text(Status) andalso {true, Alert};
            [] -> false
        end
    end).

has_labels(#{<<"labels">> := Labels}, Check, Node) ->
    maps:with([<<"check">>, <<"node">>], Labels)
        =:= #{<<"check">> => text(Check), <<"node">> => text(Node)}.

%% The active alerts of the Alertmanager about a check and a node.
managed(Config, Check, Node) ->
    {200, Json} = ct_metrics:get(?config(alertmanager, Config), "/api/v2/alerts"),
    [Alert || Alert <- ct_json:decode(Json), has_labels(Alert, Check, Node)].

await_managed(Config, Check, Node) ->
    await({managed, Check, Node}, fun() ->
        Alerts = managed(Config, Check, Node),
        Alerts =/= [] andalso {true, Alerts}
    end).

await_notified(Config, Check, Node) ->
    await({notified, Check, Node}, fun() ->
        [] =/= [Alert || Body <- bodies(Config, ?NOTIFIED),
                         Alert <- maps:get(<<"alerts">>, ct_json:decode(Body)),
                         has_labels(Alert, Check, Node)]
    end).

command(Config, #{node := Node, port := Port}, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    Target = lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])),
    quorate_ct:run(Context, quorate,
                   Words ++ ["-t", Target, "--cookie-file", filename:join(Work, "cookie")], #{}).

a_test_alert_reaches_all(Config) ->
    [#{node := Node} = M | _] = ?config(members, Config),
    {0, Json, <<>>} = command(Config, M, ["alert", "test", "-o", "json"]),
    ?assertEqual([{Kind, true} || Kind <- [<<"alertmanager">>, <<"webhook">>, <<"slack">>,
                                           <<"heartbeat">>]],
                 [{Kind, Ok} || #{<<"kind">> := Kind, <<"ok">> := Ok}
                                    <- maps:get(<<"alert_test">>, ct_json:decode(Json))]),
    ?assertMatch([#{<<"status">> := <<"firing">>}], hooked(Config, test, Node)),
    ?assertMatch([_], [Body || Body <- bodies(Config, ?SLACK),
                               #{<<"text">> := <<"[WARNING] test on ", _/binary>>}
                                   <- [ct_json:decode(Body)]]),
    await_notified(Config, test, Node),

    ok = ct_alert_receiver:answer(?config(receiver, Config), ?SLACK, 403),
    {69, Table, _} = command(Config, M, ["alert", "test"]),
    ok = ct_alert_receiver:answer(?config(receiver, Config), ?SLACK, 200),
    ?assertMatch({match, _}, re:run(Table, "slack +1 +no +403 +[0-9]+ +HTTP status 403 +done")),
    {0, List, <<>>} = command(Config, M, ["alert", "list"]),
    ?assertMatch({match, _}, re:run(List, "alertmanager +1 ")),
    {0, Capacity, <<>>} = command(Config, M, ["capacity"]),
    ct:log("~ts~n~ts~n~ts", [Table, List, Capacity]),
    ?assertMatch({match, _}, re:run(Capacity, "states +q1@.* 64.0 GiB +- +too little data")).

the_leader_is_killed_while_an_alert_is_due(Config) ->
    _ = rand:seed(exsss, number("SEED", 1)),
    lists:foreach(fun(Run) -> kill_a_leader(Config, Run) end,
                  lists:seq(1, number("ALERT_RUNS", 1))).

%% In odd runs the leader dies during its request, which never gets an answer; in even runs at
%% some time around the end of the delay.
kill_a_leader(Config, Run) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    Receiver = ?config(receiver, Config),
    Missing = list_to_atom("missing" ++ integer_to_list(Run) ++ "@127.0.0.1"),
    Expect = fun(Those, Nodes) ->
        [ok = quorate_ct:ask(Client, M, {partition_detector, set_expected_nodes}, [Nodes])
         || M <- Those]
    end,
    _ = quorate_ct:await_leader(Client, Members),
    case Run rem 2 of
        1 ->
            ok = ct_alert_receiver:answer(Receiver, ?HOOK, hang),
            Expect(Members, [Missing]),
            await(request, fun() ->
                lists:any(fun(Body) -> binary:match(Body, text(Missing)) =/= nomatch end,
                          ct_alert_receiver:refused(Receiver, ?HOOK))
            end);
        0 ->
            Expect(Members, [Missing]),
            timer:sleep(?DELAY_MS + rand:uniform(2000))
    end,
    {Leader, Others} = quorate_ct:leader(Client, Members),
    ok = quorate_ct:kill_member(Context, Leader),
    ok = ct_alert_receiver:answer(Receiver, ?HOOK, 200),
    {Ms, #{<<"key">> := Key}} =
        quorate_ct:take_time(fun() -> await_hooked(Config, node_missing, Missing, firing) end),
    ?assertMatch([#{<<"labels">> := #{<<"alertname">> := <<"QuorateNodeMissing">>,
                                      <<"severity">> := <<"warning">>, <<"env">> := <<"test">>}}],
                 await_managed(Config, node_missing, Missing)),
    await_notified(Config, node_missing, Missing),
    Keys = [K || #{<<"key">> := K} <- hooked(Config, node_missing, Missing)],
    ?assertEqual([Key], lists:usort(Keys)),
    ct:pal("run ~b: the webhook has it ~b ms after the kill, ~b times", [Run, Ms, length(Keys)]),
    Expect(Others, []),
    _ = quorate_ct:start_member(Context, Leader).

without_a_quorum(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    {Leader, [#{node := Node} = Survivor, Other]} = quorate_ct:leader(Client, Members),
    Beats = fun() -> length(bodies(Config, ?BEAT)) end,
    AwaitBeat = fun() -> Before = Beats(), await(heartbeat, fun() -> Beats() > Before end) end,
    AwaitBeat(),
    [ok = quorate_ct:kill_member(Context, M) || M <- [Leader, Other]],
    ?assertMatch(#{<<"severity">> := <<"critical">>, <<"ended_at">> := null},
                 await_hooked(Config, no_quorum, Node, firing)),
    await_notified(Config, no_quorum, Node),
    await(no_heartbeat, fun() ->
        #{receivers := Receivers} = quorate_ct:ask(Client, Survivor, {quorate, alerts}, []),
        [false] =:= [Active || #{kind := heartbeat, active := Active} <- Receivers]
    end),

    _ = [quorate_ct:start_member(Context, M) || M <- [Leader, Other]],
    #{<<"ended_at">> := <<_/binary>>} = await_hooked(Config, no_quorum, Node, resolved),
    await(ended, fun() -> managed(Config, no_quorum, Node) =:= [] end),
    AwaitBeat().

no_log_has_a_url(Config) ->
    Logs = iolist_to_binary([quorate_ct:log_of(?config(context, Config), M)
                             || M <- ?config(members, Config)]),
    ?assertNotEqual(nomatch, binary:match(Logs, <<"event=ready">>)),
    ?assertEqual(nomatch, binary:match(Logs, [<<"s3cret">>, <<"http://">>])).

%% With embedded members, and the default delays.
a_rolling_restart_pages_nobody(Config) ->
    Context = ?config(context, Config),
    DownMs = number("ALERT_DOWN_MS", 0),
    Delay = [{alert_warning_after_ms, 2 * DownMs} || DownMs > 0],
    Settings = [{settings, [{alert_webhook_url_file, url_file(Config, "pager", "/pager")},
                            {alert_labels, <<"env=test">>}, {alert_resolve_after_ms, "4s"},
                            {replace_well_ms, 0} | Delay]}],
    [First | _] = Nodes = [ct_nodes:start(Context, Name, Settings) || Name <- ["a", "b", "c"]],
    ok = ct_nodes:connect(Nodes),
    await_voters(Nodes),
    Sandboxes = [ct_nodes:create(First, N) || N <- lists:seq(1, 6)],
    [Last | _] = Restarted =
        lists:foldl(fun(Node, All) -> restart(Context, Node, All -- [Node], Settings, DownMs) end,
                    Nodes, Nodes),
    [ok = ct_nodes:kept(Last, Sandbox) || Sandbox <- Sandboxes],
    %% Nothing is left that would be sent later. On a loaded machine there may be several
    %% elections; their finding ends before its delay does.
    [await({no_alerts, Node}, fun() ->
         lists:all(fun(#{name := Check}) -> Check =:= leader_changes; (_) -> false end,
                   alerts(Node))
     end) || Node <- Restarted],
    ?assertEqual([], bodies(Config, "/pager")),
    ?assertMatch([#{kind := webhook, ok := true}], quorate_ct:call(Last, quorate, test_alerts, [])),
    ?assertMatch([_], bodies(Config, "/pager")),
    ?assertMatch(#{failover := [#{without := worker, fits := true}]},
                 quorate_ct:call(Last, quorate, capacity, [])).

alerts(Node) ->
    case quorate_ct:call(Node, quorate, alerts, []) of
        #{alerts := Alerts} -> Alerts;
        {error, _} = Error -> [Error]
    end.

await_voters(Nodes) ->
    true = ct_nodes:await_one(Nodes, ?WAIT_MS),
    [await(voters, fun() ->
         Rows = quorate_ct:call(Node, quorate, members, []),
         is_list(Rows) andalso 3 =:= length([Row || #{standing := voter, up := true} = Row <- Rows])
     end) || Node <- Nodes].

restart(Context, #{peer := Peer, name := Name} = Node, [Other | _] = Others, Settings, DownMs) ->
    Monitor = monitor(process, Peer),
    ok = peer:cast(Peer, init, stop, []),
    receive {'DOWN', Monitor, process, Peer, _} -> ok end,
    await(noticed, fun() ->
        lists:member(no_failure_tolerance,
                     [Check || #{name := Check, status := pending} <- alerts(Other)])
    end),
    timer:sleep(DownMs),
    All = [ct_nodes:start(Context, Name, Settings) | Others],
    ok = ct_nodes:connect(All),
    await_voters(All),
    ct:log("restarted ~p; pending: ~p", [Node, alerts(Other)]),
    All.
