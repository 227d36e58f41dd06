%% SPDX-License-Identifier: Apache-2.0
%% Revocations after a renewal and at their limit, and the URL of the database in reports.
-module(guards_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [call/4, await/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_renewed_worker_cuts_its_links, the_list_is_full, the_url_is_hidden].

init_per_suite(Config) -> [{context, quorate_ct:start(guards)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

a_renewed_worker_cuts_its_links(Config) ->
    #{work := Work} = Plain = (?config(context, Config))#{host => "localhost"},
    Pki = ct_tls:authority(Plain, "pki"),
    Context = Plain#{pki => Pki},
    [Dir, _] = [ct_tls:issue(Context, Name, "worker") || Name <- ["t@localhost", "u@localhost"]],
    [#{node := Name} = A, B] = [quorate_ct:node(Context, Short) || Short <- ["t", "u"]],
    true = quorate_ct:on(A, fun() -> unlink(element(2, quorate_credentials:start_link(none))) end),
    pong = call(B, net_adm, ping, [Name]),
    Serial = fun() -> maps:get(serial, call(A, quorate_credentials, answer, [facts, []])) end,
    Earlier = Serial(),
    {0, _, _} = quorate_ct:run(Plain, quorate,
                               ["pki", "issue", "--force", "--dir", Pki, "--role", "worker",
                                "--out", filename:join(Work, "next"), atom_to_list(Name)]),
    [{ok, _} = file:copy(filename:join([Work, "next", Name, File]), filename:join(Dir, File))
     || File <- ["cert.pem", "key.pem"]],
    true = await(renewed, fun() -> Serial() =/= Earlier end),
    ?assertEqual([Name], call(B, erlang, nodes, [])),
    Entry = <<(binary_to_integer(Serial(), 16)):160, -1:64>>,
    ok = call(A, quorate_credentials, told, [#{revoked => Entry}]),
    true = await(cut, fun() -> call(B, erlang, nodes, []) =:= [] end).

the_list_is_full(Config) ->
    #{work := Work} = Context = ?config(context, Config),
    #{node := Name} = Node = ct_nodes:start(Context, "full"),
    Member = ct_nodes:own_member(Name),
    Revoke = fun(Numbers, Expiry) ->
        Entries = [#{serial => integer_to_binary(N, 16), expires => Expiry} || N <- Numbers],
        quorate_ct:retry(revoke, [no_quorum, timeout, unsupported],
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

the_url_is_hidden(_) ->
    Url = "postgres://app:hunter2@localhost/app",
    [?assertEqual(nomatch, string:find(io_lib:format("~0p", [Shown]), "hunter2"))
     || Settings <- [[{postgres_url, Url}], [{member, {supervised, #{postgres_url => Url}}}]],
        Shown <- [quorate:child_spec(Settings), quorate_app:settings(Settings)]],
    Defaults = #{data_dir => fun(_) -> "/data" end, host => fun(_) -> "127.0.0.1" end,
                 temporary => fun() -> "/tmp" end, owner => fun(_) -> none end},
    #{start := {_, _, [Hidden]}} = quorate:child_spec([{postgres_url, Url}]),
    {ok, #{own := #{postgres_url := Read}}} = quorate_config:read(Hidden, a@localhost, Defaults),
    ?assertEqual(Url, Read()).
