%% SPDX-License-Identifier: Apache-2.0
%% The test of a new connection, behind `postgres_cannot_connect'. It runs every second here.
-module(postgres_logins_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_database, [ask/4, sql/2, server/1, has/2]).

%% A rejected login pauses the test for ten windows: longer than a case waits, or for 30 s.
-define(LONG_WINDOW_MS, 12000).
-define(SHORT_WINDOW_MS, 3000).
-define(REJECTED, "password authentication failed").
-define(FULL, "too many connections").

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, logins}].

groups() ->
    [{logins, [parallel], [open_connections_hide_no_new_password, closed_connections_do_not_count,
                           a_rejected_login_is_repeated_late]}].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

open_connections_hide_no_new_password(Config) ->
    Node = start(Config, ?LONG_WINDOW_MS),
    Sessions = open_all(Config, Node),
    sql(Config, "ALTER ROLE quorate PASSWORD 'new'"),
    await_refusal(Node, ?REJECTED),
    ?assertEqual(1, logged(Config, ?REJECTED)),
    %% The gate asks many times, and this one can't pass with a single node.
    {75, _} = ct_database:command(Config, Node, ["wait", "--for", "tolerance", "--timeout", "5"]),
    ?awaitMatch(2, logged(Config, ?REJECTED)),
    Url = string:replace(test_postgres:url(server(Config)), "secret-4711", "new"),
    _ = ct_database:url_file(Config, "a", lists:flatten(Url)),
    ?awaitMatch([], refusals(Node)),
    ?assertEqual(2, logged(Config, ?REJECTED)),
    ?awaitMatch(Sessions, sessions(Config)).

%% A full server is no trouble until the member needs another connection.
closed_connections_do_not_count(Config) ->
    Node = start(Config, ?LONG_WINDOW_MS),
    Sessions = open_all(Config, Node),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT 1"),
    true = quorate_ct:await(refused, fun() -> logged(Config, ?FULL) >= 6 end),
    ?assertEqual([], refusals(Node)),
    ?awaitMatch(Sessions, sessions(Config)),
    sql(Config, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'quorate' "
                "AND state_change < now() - interval '4 s'"),
    await_refusal(Node, ?FULL),
    sql(Config, "ALTER ROLE quorate CONNECTION LIMIT -1"),
    ?awaitMatch([], refusals(Node)).

%% Only its SQLSTATE shows that this error is about the login.
a_rejected_login_is_repeated_late(Config) ->
    Node = start(Config, ?SHORT_WINDOW_MS),
    sql(Config, "ALTER ROLE quorate NOLOGIN"),
    await_refusal(Node, "role 'quorate' is not permitted to log in"),
    ?assertMatch([<<"role ", _/binary>>], refusals(Node)),
    sql(Config, "ALTER ROLE quorate LOGIN"),
    true = quorate_ct:await(repeated, fun() -> refusals(Node) =:= [] end, 90000),
    ?assertEqual(1, logged(Config, "not permitted to log in")).

%% Helpers

start(Config, WindowMs) ->
    {settings, Url} = ct_database:url_file(Config, "a", test_postgres:url(server(Config))),
    Node = ct_database:start(Config, "a", [{postgres_failover, true},
                                           {settings, Url#{health_window_ms => WindowMs}}]),
    true = ct_database:await_readiness(Node, ok),
    {ok, _} = add(Node, small),
    Node.

open_all(Config, Node) ->
    {ok, _} = add(Node, rand:bytes(200000)),
    quorate_ct:await(three_sessions, fun() ->
        Sessions = sessions(Config),
        length(Sessions) =:= 3 andalso {true, Sessions}
    end).

add(Node, Item) -> on(Node, fun() -> ct_server:call(1, {add, Item}, #{timeout => 30000}) end).

sessions(Config) ->
    string:lexemes(sql(Config, "SELECT pid FROM pg_stat_activity WHERE usename = 'quorate' "
                               "ORDER BY 1"), "\n").

refusals(Node) ->
    #{findings := Findings} = ask(Node, health_checker, perform_health_check, []),
    [Detail || #{name := postgres_cannot_connect, detail := Detail} <- Findings].

await_refusal(Node, Text) ->
    ?awaitMatch([true], [has(Detail, Text) || Detail <- refusals(Node)]).

%% How often the server's log has this text.
logged(Config, Text) ->
    {ok, Log} = file:read_file(maps:get(dir, server(Config)) ++ ".log"),
    length(binary:matches(Log, list_to_binary(Text))).
