%% SPDX-License-Identifier: Apache-2.0
%% S3, STS, OpenTelemetry collectors and Slack, imitated on the loopback, and typed values.
-module(external_services_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_service, [url/2, requests/1, bucket/1, error_code/2]).

-define(KEYS, [{"AWS_ACCESS_KEY_ID", "fixed"}, {"AWS_SECRET_ACCESS_KEY", "hunter2"}]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [bucket_in_the_host_name, endpoint_with_a_path, services_section, comments_after_keys,
     unknown_profile,
     busy_bucket, versioned_bucket, credential_process, failing_credential_process, web_identity,
     an_untrimmed_key, collector_with_certificates, resource_attributes,
     partial_success, slack_asks_for_a_pause, bare_durations, printed_times].

init_per_suite(Config) ->
    Context = quorate_ct:start(services),
    [Member] = quorate_ct:members(Context, ["q"]),
    Client = quorate_ct:node(Context, "client"),
    true = ct_backup:await_version(Client, [Member]),
    ok = ct_backup:fill(Client, Member, {1, 3}, fun(N) -> N end),
    [{context, Context}, {member, Member}, {client, Client} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_testcase(Case, Config) ->
    [{home, filename:join(maps:get(work, ?config(context, Config)), Case)} | Config].

end_per_testcase(_, _) ->
    ok.

%% S3

bucket_in_the_host_name(Config) ->
    #{port := Port} = S3 = ct_service:start(bucket("")),
    Host = "localhost:" ++ integer_to_list(Port),
    _ = write(Config, ".aws/config", "[default]\ns3 =\n  addressing_style = virtual\n"),
    backs_up(Config, [{"AWS_ENDPOINT_URL_S3", "http://" ++ Host} | ?KEYS]),
    ?assertEqual([list_to_binary("b." ++ Host)], header(<<"host">>, S3)).

endpoint_with_a_path(Config) ->
    S3 = ct_service:start(bucket("/storage/v1/s3/b")),
    backs_up(Config, [{"AWS_ENDPOINT_URL_S3", url(S3, "/storage/v1/s3/")} | ?KEYS]).

unknown_profile(Config) ->
    #{port := Port} = S3 = ct_service:start(bucket("/b")),
    _ = write(Config, ".aws/config", "[profile backup]\n"),
    Warning = ["profile 'bakup' .* S3 host is \\S+:", integer_to_list(Port), ";"],
    [begin
         {0, _, Said} = run(Config, [endpoint(S3), Variable | ?KEYS], create(Config)),
         ?assertEqual(Expected, re:run(Said, Pattern, [{capture, none}]), Said)
     end || {Variable, Pattern, Expected} <-
                [{{"AWS_PROFILE", "bakup"}, Warning, match},
                 {{"AWS_DEFAULT_PROFILE", "bakup"}, Warning, match},
                 {{"AWS_PROFILE", "backup"}, "AWS profile", nomatch},
                 {{"AWS_PROFILE", "default"}, "AWS profile", nomatch}]].

services_section(Config) ->
    [S3, Other] = [ct_service:start(bucket("/b")) || _ <- [1, 2]],
    Profile = ["[default]\nservices = own\nendpoint_url = ", url(Other, ""), "\n"],
    _ = write(Config, ".aws/config",
              [Profile, "[services own]\nsqs =\n  endpoint_url = ", url(Other, ""),
               "\ns3 =\n  endpoint_url = ", url(S3, "")]),
    backs_up(Config, ?KEYS),
    [begin
         _ = write(Config, ".aws/config", [Profile, Wrong]),
         says(Config, ?KEYS, create(Config), {78, "[services NAME]"})
     end || Wrong <- ["", ["[services own]\ns3 =\nendpoint_url = ", url(S3, "")]]],
    ?assertEqual([], requests(Other)).

comments_after_keys(Config) ->
    S3 = ct_service:start(bucket("/b")),
    _ = write(Config, ".aws/credentials",
              "[default]\r\naws_access_key_id = filed # new\r\naws_secret_access_key = s ; c\r\n"),
    backs_up(Config, [endpoint(S3), {"AWS_SESSION_TOKEN", "of other keys"}]),
    ?assertEqual({["filed"], []}, {signers(S3), header(<<"x-amz-security-token">>, S3)}),
    says(Config, [endpoint(S3), {"AWS_SESSION_TOKEN", "hunter2 # new"} | ?KEYS], create(Config),
         {78, "AWS_SESSION_TOKEN contains a comment"}).

busy_bucket(Config) ->
    Bucket = bucket("/b"),
    S3 = ct_service:start(fun(#{number := 1}) -> {503, ["Retry-After: 1"], ""};
                             (#{number := N}) when N =< 5 -> error_code(503, "SlowDown");
                             (Request) -> Bucket(Request)
                          end),
    backs_up(Config, [endpoint(S3) | ?KEYS]),
    [#{ms := First}, #{ms := Second} | _] = requests(S3),
    ?assert(Second - First >= 900),
    Down = ct_service:start(fun(_) -> {503, ["Retry-After: 9999"], ""} end),
    says(Config, [endpoint(Down) | ?KEYS], create(Config), {74, "a longer --timeout"}),
    ?assertMatch([_], requests(Down)).

versioned_bucket(Config) ->
    Prune = fun(Headers) ->
        Bucket = bucket("/b"),
        S3 = ct_service:start(fun(#{method := <<"DELETE">>} = Request) ->
                                      setelement(2, Bucket(Request), Headers);
                                 (Request) ->
                                      Bucket(Request)
                              end),
        Env = [endpoint(S3) | ?KEYS],
        Url = "s3://b/pruned" ++ integer_to_list(length(Headers)),
        _ = [{0, _, _} = run(Config, Env, ["backup", "create", Url, "--full"]) || _ <- [1, 2, 3]],
        {0, Json, Said} = run(Config, Env, ["backup", "prune", Url, "--keep", "2", "-o", "json"]),
        {ct_json:decode(Json), string:find(Said, "lifecycle rule") =/= nomatch}
    end,
    ?assertMatch({#{<<"bytes_deleted">> := 0, <<"bytes_retained">> := N}, true} when N > 0,
                 Prune(["X-Amz-Delete-Marker: true"])),
    ?assertMatch({#{<<"bytes_deleted">> := N, <<"bytes_retained">> := 0}, false} when N > 0,
                 Prune([])).

%% The first credentials expire at once, and the second last.
credential_process(Config) ->
    S3 = ct_service:start(bucket("/b")),
    [write(Config, Key, ["{\"Version\": 1, \"AccessKeyId\": \"", Key, "\", \"SecretAccessKey\": "
                         "\"s\", \"SessionToken\": \"t\\/\", \"Expiration\": \"", in(S), "\"}"])
     || {Key, S} <- [{"first", -1}, {"second", 3600}]],
    Script = write(Config, "get #keys", "cd; for f in first second; do\n"
                                        "[ -f $f ] && cat $f && exec rm $f; done"),
    _ = write(Config, ".aws/config", ["[profile p]\ncredential_process = sh \"", Script, "\" ; c"]),
    {0, _, _} = run(Config, [endpoint(S3), {"AWS_PROFILE", "p"}], create(Config)),
    ?assertEqual({["first", "second"], [<<"t/">>]},
                 {signers(S3), header(<<"x-amz-security-token">>, S3)}).

failing_credential_process(Config) ->
    S3 = ct_service:start(bucket("/b")),
    [begin
         _ = write(Config, ".aws/config", ["[default]\ncredential_process = ", Command]),
         says(Config, [endpoint(S3)], ["backup", "list", "s3://b", "--timeout", Timeout], Expected)
     end || {Command, Timeout, Expected} <-
                [{"exit 3", "1m", {78, "exit code 3"}},
                 {"echo hunter2", "1m", {78, "must print a JSON object"}},
                 {"echo '{\"Version\": 1}'", "1m", {78, "lacks AccessKeyId"}},
                 {"exec yes hunter2", "1m", {78, "too long"}},
                 {"exec sleep 600", "100ms", {75, "did not finish"}}]],
    ?assertEqual([], requests(S3)).

%% The platform rotates the token, and S3 finds the first credentials expired.
web_identity(Config) ->
    File = write(Config, "token", "a+1\n"),
    Sts = ct_service:start(fun(#{number := 1}) ->
                                   error_code(400, "IDPCommunicationError");
                              (#{number := N}) when N =< 3 ->
                                   File = write(Config, "token", "hunter2"),
                                   {200, [], assumed("key" ++ integer_to_list(N))};
                              (_) ->
                                   error_code(403, "AccessDenied")
                           end),
    Bucket = bucket("/b"),
    S3 = ct_service:start(fun(#{number := 3}) -> error_code(400, "ExpiredToken");
                             (Request) -> Bucket(Request)
                          end),
    Env = [endpoint(S3), {"AWS_ENDPOINT_URL_STS", url(Sts, "")},
           {"AWS_WEB_IDENTITY_TOKEN_FILE", File}, {"AWS_ROLE_ARN", "arn:aws:iam::1:role/b"}],
    {0, _, _} = run(Config, Env, create(Config)),
    ?assertEqual(["key2", "key3"], signers(S3)),
    ?assertEqual([[{"Action", "AssumeRoleWithWebIdentity"}, {"Version", "2011-06-15"},
                   {"RoleArn", "arn:aws:iam::1:role/b"}, {"RoleSessionName", "quorate"},
                   {"WebIdentityToken", Token}] || Token <- ["a+1", "a+1", "hunter2"]],
                 [uri_string:dissect_query(binary_to_list(B)) || #{body := B} <- requests(Sts)]),
    ?assertEqual([], header(<<"authorization">>, Sts)),
    says(Config, Env, create(Config), {78, "trust policy"}),
    ok = file:delete(File),
    says(Config, Env, create(Config), {78, "cannot read the web identity token"}).

%% 0.4 has written this backup, with the exact bytes of a key file that had Windows line ends.
an_untrimmed_key(Config) ->
    Archive = filename:join(quorate_ct:top(), "test/compat/samples/untrimmed_key.tgz"),
    ok = erl_tar:extract(Archive, [compressed, {cwd, ?config(home, Config)}]),
    Dir = filename:join(?config(home, Config), "backups"),
    Args = fun(Command, End) ->
        Key = write(Config, "key", [lists:duplicate(64, $a), End, "b==", End]),
        ["backup", Command, Dir, "--key-file", Key]
    end,
    [?assertMatch({0, _, _}, run(Config, [], Args("verify", End))) || End <- ["\r\n", "\n"]],
    says(Config, [], Args("list", "c\n"), {78, "wrong key"}),
    ok = file:delete(filename:join(Dir, "repository")),
    ?assertMatch({0, _, _}, run(Config, [], Args("list", "\n"))).

%% OpenTelemetry

collector_with_certificates(Config) ->
    Key = [{key, {namedCurve, secp256r1}}, {digest, sha256}],
    Name = {'Extension', {2, 5, 29, 17}, false, [{iPAddress, <<127, 0, 0, 1>>}]}, % subjectAltName
    Chain = #{root => Key, intermediates => [], peer => [{extensions, [Name]} | Key]},
    #{server_config := Server, client_config := Own} =
        public_key:pkix_test_data(#{server_chain => Chain, client_chain => Chain}),
    Collector = ct_service:start(fun(_) -> {200, [], "{}"} end,
                                 [{verify, verify_peer}, {fail_if_no_peer_cert, true} | Server]),
    Files = [{"CERTIFICATE", [{'Certificate', Ca} || Ca <- ?config(cacerts, Own)]},
             {"CLIENT_CERTIFICATE", [{'Certificate', ?config(cert, Own)}]},
             {"TRACES_CLIENT_KEY", [?config(key, Own)]}],
    Env = [{"OTEL_EXPORTER_OTLP_" ++ File,
            write(Config, File, public_key:pem_encode([{T, D, not_encrypted} || {T, D} <- Pems]))}
           || {File, Pems} <- Files],
    ?assertMatch({_, [_ | _]}, export(Config, "tls", Collector, Env)).

resource_attributes(Config) ->
    Export = fun(Name, Attributes, More) ->
        export(Config, Name, ct_service:start(fun(_) -> {200, [], "{}"} end),
               [{"OTEL_RESOURCE_ATTRIBUTES", Attributes} | More])
    end,
    ?assertMatch({_, [{"env", "a,b="}, {"service.instance.id", _},
                      {"service.name", "shop"}]},
                 Export("r1", "env=x, service.name=shop ,env = a%2Cb=", [])),
    ?assertMatch({_, [{"quorate.node", _}, {"service.instance.id", "pod"},
                      {"service.name", "own"}]},
                 Export("r2", "service.name=shop,service.instance.id=pod",
                        [{"OTEL_SERVICE_NAME", "own"}])),
    {Member, [{"service.instance.id", _}, {"service.name", "quorate"}]} =
        Export("r3", "a=1,b", [{"OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"}]),
    logs(Config, Member, "event=trace_resource_invalid"),
    logs(Config, Member, "event=trace_protocol_ignored").

partial_success(Config) ->
    Answer = ["{\"partialSuccess\": {\"errorMessage\": \"\\\"rejectedSpans\\\": 0,",
              lists:duplicate(500, $x), "\", \"rejectedSpans\": \"99\"}}"],
    [Port] = quorate_ct:free_ports(1),
    Address = "127.0.0.1:" ++ integer_to_list(Port),
    {Member, _} = export(Config, "partial", ct_service:start(fun(_) -> {200, [], Answer} end),
                         [{"QUORATE_HTTP_LISTEN", Address}]),
    logs(Config, Member, "event=trace_export_rejected"),
    {ok, _} = application:ensure_all_started(inets),
    true = await(counted, fun() ->
        {ok, {_, _, Metrics}} = httpc:request("http://" ++ Address ++ "/metrics"),
        ?assertMatch({match, _}, re:run(Metrics, "\nquorate_spans_exported_total 0\n")),
        re:run(Metrics, "\nquorate_spans_export_failed_total [1-9]") =/= nomatch
    end).

%% Slack

slack_asks_for_a_pause(Config) ->
    Slack = ct_service:start(fun(#{number := 1}) -> {429, ["Retry-After: 4"], "rate_limited"};
                                (_) -> {200, [], "ok"}
                             end),
    Member = member(Config, "slack",
                    [{"QUORATE_ALERT_SLACK_URL_FILE", write(Config, "url", url(Slack, "/"))},
                     {"QUORATE_ALERT_WARNING_AFTER_MS", "0"},
                     {"QUORATE_ALERT_LABELS", "env=\"prod\""}]),
    ok = quorate_ct:ask(?config(client, Config), Member, {partition_detector, set_expected_nodes},
                        [['gone@127.0.0.1']]),
    true = await(repeated, fun() -> length(requests(Slack)) >= 2 end),
    [#{ms := First}, #{ms := Second, body := Body} | _] = requests(Slack),
    ?assert(Second - First >= 2500, Second - First),
    ?assertNotEqual(nomatch, string:find(Body, "env=prod")).

%% Typed values

bare_durations(Config) ->
    Warns = fun(Args) ->
        {_, _, Said} = run(Config, [], string:lexemes(Args, " ")),
        string:find(Said, "60 means 60ms; for seconds write 60s") =/= nomatch
    end,
    [?assertEqual({Args, true, false}, {Args, Warns(Args), Warns(Args ++ "ms")})
     || Args <- ["deploy start a --progress-deadline 60", "deploy start a --healthy-deadline 60",
                 "deploy start a --min-healthy-time 60", "rebalance pause 60",
                 "status --timeout 60"]],
    ?assertEqual({0, <<>>, <<>>}, run(Config, [], ["wait", "--timeout", "60"])).

printed_times(Config) ->
    {0, _, _} = run(Config, [], ["config", "set", "a=1"]),
    ok = trace(Config, ?config(member, Config)),
    [begin
         {0, Shown, _} = run(Config, [], Args),
         {match, [Time]} = re:run(Shown, "\\d{4}-\\d\\d-\\d\\d.\\S+( UTC)?",
                                  [{capture, first, list}]),
         {_, _, Said} = run(Config, [], ["state", "show", "user-1", Time]),
         ?assertEqual({Time, nomatch}, {Time, string:find(Said, "a time with its zone")})
     end || Args <- [["trace", "order"], ["config", "history"]]],
    says(Config, [], ["state", "show", "user-1", "2024-03-01 12:00"], {64, "a time with its zone"}).

%% Helpers

write(Config, Name, Content) ->
    File = filename:join(?config(home, Config), Name),
    ok = filelib:ensure_dir(File),
    ok = file:write_file(File, Content),
    ok = file:change_mode(File, 8#600),
    File.

%% Without the developer's own AWS settings.
run(Config, Env, Args) ->
    Context = ?config(context, Config),
    Unset = [{Name, false} || {"AWS_" ++ _ = Name, _} <- os:env(),
                              not lists:keymember(Name, 1, Env)],
    Target = ct_backup:target(Context, ?config(member, Config)),
    ct_backup:run(Context, [{"HOME", ?config(home, Config)} | Unset ++ Env ++ Target], Args).

says(Config, Env, Args, {Expected, Text}) ->
    {Status, _, Said} = run(Config, Env, Args),
    ?assertMatch({Expected, <<_/binary>>, nomatch},
                 {Status, string:find(Said, Text), string:find(Said, "hunter2")}, Said).

backs_up(Config, Env) ->
    ?assertMatch({0, _, _}, run(Config, Env, create(Config))),
    {0, Json, _} = run(Config, Env, ["backup", "verify", repository(Config), "-o", "json"]),
    ?assertMatch(#{<<"backups">> := 1, <<"damaged">> := 0}, ct_json:decode(Json)).

create(Config) -> ["backup", "create", repository(Config)].

repository(Config) -> "s3://b/" ++ filename:basename(?config(home, Config)).

endpoint(Service) -> {"AWS_ENDPOINT_URL", url(Service, "")}.

header(Name, Service) ->
    lists:uniq([Value || #{headers := #{Name := Value}} <- requests(Service)]).

signers(Service) ->
    lists:uniq([binary_to_list(hd(string:split(Scope, "/")))
                || <<"AWS4-HMAC-SHA256 Credential=", Scope/binary>>
                       <- header(<<"authorization">>, Service)]).

in(Seconds) -> calendar:system_time_to_rfc3339(os:system_time(second) + Seconds).

assumed(Key) ->
    ["<Credentials><SessionToken>t</SessionToken><SecretAccessKey>s</SecretAccessKey><Expiration>",
     in(3600), "</Expiration><AccessKeyId>", Key, "</AccessKeyId></Credentials>"].

member(Config, Name, Env) ->
    #{env := Common} = Context = ?config(context, Config),
    quorate_ct:await_leader(?config(client, Config),
                            quorate_ct:members(Context#{env := Env ++ Common}, [Name])).

trace(Config, Member) ->
    quorate_ct:ask(?config(client, Config), Member, {tracing, trace_operation},
                   [<<"order">>, paid, #{}]).

%% Returns a new member, and the resource of the first span that it exports.
export(Config, Name, Collector, Env) ->
    Member = member(Config, Name, [{"OTEL_EXPORTER_OTLP_ENDPOINT", url(Collector, "")} | Env]),
    ok = trace(Config, Member),
    true = await(exported, fun() -> requests(Collector) =/= [] end),
    #{<<"resourceSpans">> := [#{<<"resource">> := #{<<"attributes">> := Attributes}} | _]} =
        ct_json:decode(maps:get(body, hd(requests(Collector)))),
    {Member, lists:sort([{binary_to_list(Key), binary_to_list(Value)}
                         || #{<<"key">> := Key, <<"value">> := #{<<"stringValue">> := Value}}
                                <- Attributes])}.

logs(Config, Member, Text) ->
    true = await(Text, fun() ->
        string:find(quorate_ct:log_of(?config(context, Config), Member), Text) =/= nomatch
    end).
