%% SPDX-License-Identifier: Apache-2.0
%% Revocations after a renewal and at their limit, and secrets in policies and reports.
-module(revocations_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4, await/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_renewed_worker_cuts_its_links, a_revocation_is_reported, the_list_is_full,
     no_policy_exposes_a_secret, the_url_is_hidden].

init_per_suite(Config) -> [{context, quorate_ct:start(guards)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

a_renewed_worker_cuts_its_links(Config) ->
    Context = over_tls("pki", Config),
    [#{node := Name} = A, B] = [quorate_ct:node(Context, Short) || Short <- ["t", "u"]],
    true = quorate_ct:on(A, fun() -> unlink(element(2, quorate_credentials:start_link(none))) end),
    pong = call(B, net_adm, ping, [Name]),
    {_, Serial} = renew(Context, A),
    ?assertEqual([Name], call(B, erlang, nodes, [])),
    Entry = <<(binary_to_integer(Serial, 16)):160, -1:64>>,
    ok = call(A, quorate_credentials, told, [#{revoked => Entry}]),
    true = await(cut, fun() -> call(B, erlang, nodes, []) =:= [] end).

a_revocation_is_reported(Config) ->
    #{work := Work} = Context = over_tls("reported", Config),
    [#{node := Name} = Member] = quorate_ct:members(Context, ["q1"], ct_cluster:long_leases()),
    [Holder, Stubborn, Silent] = Workers =
        [quorate_ct:worker(Context, Short, [Member], #{}) || Short <- ["w1", "w2", "w3"]],
    _ = [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- Workers],
    Revoke = fun(Serial, Lines) ->
        {Code, <<>>, Said} =
            quorate_ct:run(Context, quorate,
                           ["security", "revoke", binary_to_list(Serial), "--timeout", "30s",
                            "-t", atom_to_list(Name), "--cookie-file", filename:join(Work, "cookie")
                            | ct_tls:member_args(Context, Name)]),
        [?assertMatch({{_, _}, _, _}, {binary:match(Said, iolist_to_binary(Line)), Line, Said})
         || Line <- Lines],
        Code
    end,
    Link = fun(To, Cert) -> ["q1@localhost to ", To, "@localhost (certificate ", Cert, ") "] end,

    %% A holder that never learns of the revocation stands for one that doesn't cut its links.
    {Linked, Loaded} = renew(Context, Stubborn),
    true = quorate_ct:on(Stubborn, fun only_answer_questions/0),
    ?assertEqual(75, Revoke(Loaded, [[Link("w2", Linked), "is still open"]])),
    ?assertEqual(0, Revoke(Linked, [[Link("w2", Linked), "is closed"]])),

    {First, Second} = renew(Context, Holder),
    {Second, Third} = renew(Context, Holder),
    ok = call(Silent, sys, suspend, [quorate_credentials]),
    ?assertEqual(0, Revoke(Third, [[Third, " of w1@localhost"], [Link("w1", First), "is closed"],
                                   "could not reach w3@localhost",
                                   ["revoke ", First], ["revoke ", Second]])),
    ?assertEqual(pang, call(Holder, net_adm, ping, [Name])).

only_answer_questions() ->
    Real = whereis(quorate_credentials),
    true = unregister(quorate_credentials),
    register(quorate_credentials,
             spawn(fun Loop() -> receive {'$gen_call', _, _} = Ask -> Real ! Ask, Loop() end end)).

over_tls(Authority, Config) ->
    Context = ?config(context, Config),
    Context#{host => "localhost", pki => ct_tls:authority(Context, Authority)}.

%% Returns the serial numbers before and after.
renew(#{work := Work, pki := Pki} = Context, #{node := Name} = Node) ->
    Serial = fun() -> maps:get(serial, call(Node, quorate_credentials, answer, [facts, []])) end,
    Earlier = Serial(),
    {0, _, _} = quorate_ct:run(Context, quorate,
                               ["pki", "issue", "--force", "--dir", Pki, "--role", "worker",
                                "--out", filename:join(Work, "next"), atom_to_list(Name)]),
    [{ok, _} = file:copy(filename:join([Work, "next", Name, File]),
                         filename:join([Pki, Name, File]))
     || File <- ["cert.pem", "key.pem"]],
    true = await(renewed, fun() -> Serial() =/= Earlier end),
    {Earlier, Serial()}.

the_list_is_full(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    #{node := Name} = Node = ct_nodes:start(Context, "full"),
    Member = ct_nodes:own_member(Name),
    Revoke = fun(Numbers, Expiry) ->
        Entries = [#{serial => integer_to_binary(N, 16), expires => Expiry} || N <- Numbers],
        quorate_ct:retry(revoke, [no_quorum, timeout],
                         fun() -> call(Node, quorate_security, revoke, [Entries]) end)
    end,
    ok = Revoke(lists:seq(1, 1024), os:system_time(second) - 3600),
    ?assertEqual(ok, Revoke(lists:seq(2001, 3024), undefined)),
    true = await(warned, fun() ->
        lists:member(revocations_filling, ct_backup:findings(Node, #{node => Member}))
    end),
    ct_backup:refused(Context, [{"QUORATE_TARGET", atom_to_list(Member)},
                                {"QUORATE_COOKIE_FILE", filename:join(Work, "cookie")}],
                      ["security", "revoke", "ffff"], {78, "1,024 revoked certificates"}).

no_policy_exposes_a_secret(Config) ->
    #{work := Work} = Context = over_tls("secrets", Config),
    Write = fun(Name, Content) ->
        File = filename:join([Work, Name, "file"]),
        ok = filelib:ensure_dir(File),
        ok = file:write_file(File, Content),
        ok = file:change_mode(File, 8#600),
        File
    end,
    [Token, Cookie, Harmless] = [Write(Name, lists:duplicate(40, $x))
                                 || Name <- ["a \"token\"", "peer", "harmless"]],
    [Webhook, Slack] = [Write(Name, "http://127.0.0.1:9/") || Name <- ["webhook", "slack"]],
    File = Write("settings", ["alert_webhook_url_file = ", Webhook]),
    #{node := Name} = Node = ct_nodes:boot(Context, "guarded"),
    [true = call(Node, os, putenv, Pair)
     || Pair <- [["QUORATE_CONFIG", File], ["QUORATE_ALERT_SLACK_URL_FILE", Slack]]],
    #{ca_file := Ca, key_file := Key} = Tls =
        ct_tls:in_dir(ct_tls:issue(Context, ct_nodes:own_member(Name), "member")),
    Data = filename:join(Work, "guarded-data"),
    Settings = #{http_listen => "127.0.0.1:0", http_token_file => Token,
                 peer_cookie => "other@*=" ++ Cookie},
    _ = ct_nodes:run_application(Node, [{tls, Tls}, {data_dir, Data}, {settings, Settings}]),
    ?assertMatch({ok, _}, may_read(Node, [Harmless, Ca])),
    [?assertEqual({Path, refused}, {Path, may_read(Node, [Path])})
     || Path <- [filename:dirname(Token), Cookie, Webhook, Slack, File, Key, Data,
                 filename:join(ct_tls:issue(Context, Name, "worker"), "key.pem")]].

may_read(Node, Paths) ->
    Answer = call(Node, ct_isolated, create, [hd(Paths), #{read => Paths}]),
    case re:run(io_lib:format("~0p", [Answer]), "would expose") of
        {match, _} -> refused;
        nomatch -> Answer
    end.

the_url_is_hidden(_) ->
    Url = "postgres://app:hunter2@localhost/app",
    [?assertEqual(nomatch, string:find(io_lib:format("~0p", [Shown]), "hunter2"))
     || Settings <- [[{postgres_url, Url}], [{member, {supervised, #{postgres_url => Url}}}]],
        Shown <- [quorate:child_spec(Settings), quorate_app:settings(Settings)]],
    Defaults = #{data_dir => fun(_) -> "/data" end, host => fun(_) -> "127.0.0.1" end,
                 temporary => fun() -> "/tmp" end, owner => fun(_) -> none end},
    #{start := {_, _, [Hidden]}} = quorate:child_spec([{postgres_url, Url}]),
    {ok, #{own := #{postgres_url := Read}}} = quorate_app_settings:read(Hidden, a@localhost,
                                                                        Defaults),
    ?assertEqual(Url, Read()).
