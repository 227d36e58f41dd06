%% SPDX-License-Identifier: Apache-2.0
%% The database of the pods: a primary and a synchronous standby on the router. A cut from the
%% database leaves the platform's own connections to the pods alone.
-module(deploy_database).

-export([start/0, stop/1, url/1, sql/2, interrupt/2, promote/1, cut/3]).
-export([make_asynchronous/1, switch_over/1, promote_outdated/3]).

-export_type([database/0]).

%% The primary first.
-type database() :: [test_postgres:server(), ...].

-define(SETTINGS, ["synchronous_standby_names=walreceiver", "wal_retrieve_retry_interval=200ms"]).

-spec start() -> database().
start() ->
    Dir = fun(Name) -> filename:join(os:getenv("DEPLOY_WORK"), Name) end,
    Primary = test_postgres:new(os:getenv("DEPLOY_TOP"), Dir("postgres1"),
                                #{listen => "0.0.0.0", settings => ?SETTINGS}),
    [Primary, test_postgres:standby(Primary, Dir("postgres2"))].

-spec stop(database()) -> ok.
stop(Database) ->
    lists:foreach(fun test_postgres:kill/1, Database).

-spec url(database()) -> string().
url(Database) ->
    test_postgres:url(Database, test_net:router(1)).

-spec sql(database(), iodata()) -> binary().
sql([Primary | _], Statement) ->
    {ok, Rows} = test_postgres:sql(Primary, Statement),
    Rows.

%% The primary crashes, and starts again after this time.
-spec interrupt(database(), non_neg_integer()) -> ok.
interrupt([Primary | _], Ms) ->
    ok = test_postgres:kill(Primary),
    ok = timer:sleep(Ms),
    _ = test_postgres:start(Primary),
    ok.

%% The standby replaces the primary, which returns as its standby on the same port.
-spec promote(database()) -> database().
promote([#{dir := Dir, port := Port} = Old, New]) ->
    ok = test_postgres:kill(Old),
    ok = test_postgres:promote(New),
    ok = file:del_dir_r(Dir),
    [New, test_postgres:standby(New, Dir, Port)].

%% Until one of the next two functions has returned.
-spec make_asynchronous(database()) -> ok.
make_asynchronous([Primary | _]) ->
    ok = test_postgres:stop(Primary),
    _ = test_postgres:start(Primary#{settings := []}),
    ok.

%% A clean shutdown sends all commits to the standby.
-spec switch_over(database()) -> database().
switch_over([Primary | _] = Database) ->
    ok = test_postgres:stop(Primary),
    promote(Database).

%% Promotes a standby that lacks what `Write' commits, and calls `Check' with it. Then the primary
%% returns, so that the run's other checks can still expect every write.
-spec promote_outdated(database(), fun(() -> term()), fun((database()) -> term())) -> database().
promote_outdated([Primary, #{dir := Dir, port := Port} = Standby], Write, Check) ->
    ok = test_postgres:stop(Standby),
    _ = Write(),
    ok = test_postgres:stop(Primary),
    ok = test_postgres:promote(test_postgres:start(Standby#{settings := []})),
    _ = Check([Standby]),
    ok = test_postgres:kill(Standby),
    ok = file:del_dir_r(Dir),
    [Primary, test_postgres:standby(test_postgres:start(Primary), Dir, Port)].

%% Replaces all rules: these hosts don't reach the database, and these pairs not each other.
-spec cut(database(), [test_net:host()], [{test_net:host(), test_net:host()}]) -> ok.
cut(Database, Hosts, Pairs) ->
    Ports = lists:join(", ", [integer_to_list(Port) || #{port := Port} <- Database]),
    test_net:shell([["nft 'flush ruleset; table inet cuts { "
                     "chain nodes { type filter hook forward priority 0; ",
                     test_net:drop_all(Pairs ++ [{B, A} || {A, B} <- Pairs]), " }; "
                     "chain database { type filter hook input priority 0; ",
                     [[test_net:from(Host), " tcp dport { ", Ports, " } drop; "] || Host <- Hosts],
                     " }; }'"]]).
