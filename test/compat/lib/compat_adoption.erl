%% SPDX-License-Identifier: Apache-2.0
%% Writes and opens the fixture with what 0.9.0 adds to recoveries: a hold of timers, the
%% placeholder for a damaged row, and the record of a pruning.
-module(compat_adoption).
-export([fixture/0, check/3]).
-import(compat, [on/2, work/1]).
-import(compat_carryover, [await_row/1, start/1]).
-import(compat_open, [backup/3]).

-define(MEMBER, 'quorate-heir@127.0.0.1').
-define(BILLED, {compat_order, "billed"}).
-define(DAMAGED, {compat_server, "damaged"}).
-define(DAMAGED_ID, "compat_server/damaged").
-define(DUMP, "adoption.sql").
-define(REPOSITORY, "adoption-backups").
%% Longer than a node takes to stop.
-define(DUE_MS, 4000).

fixture() ->
    ok = compat_postgres:start(),
    _ = compat_postgres:sql("DROP SCHEMA IF EXISTS quorate CASCADE"),
    Origin = {?MEMBER, 1, work("before-adoption")},
    First = start(Origin),
    {ok, 1} = compat_write_servers:call(First, ?DAMAGED, {add, 1}),
    ok = compat_write_servers:sleep(First, ?DAMAGED),
    Backups = prune(Origin),
    ok = compat_write_jobs:act(First, ?BILLED, [{timer, bill, {in, ?DUE_MS}, none}]),
    Node = compat_carryover:adopt(First, {?MEMBER, 1, work("adopted")}, "--hold-timers", fun() ->
        _ = compat_postgres:sql("UPDATE quorate.states SET entry = 'torn' "
                                "WHERE id = '" ?DAMAGED_ID "'"),
        timer:sleep(?DUE_MS)
    end),
    ok = await_failed_timer(Node),
    ok = await_row("states WHERE position('damaged_row' IN entry) > 0"),
    ok = compat_failover:stop(Node),
    ok = compat_postgres:dump(work(?DUMP)),
    compat_write:keep_files("adoption", [{?MEMBER, "heir"}], [?DUMP, ?REPOSITORY],
                            [{open, adoption}, {backups, Backups},
                             {overdue, ?BILLED, [#{name => bill, status => held}]},
                             {start_failed, ?DAMAGED, state_lost},
                             {retried, ?DAMAGED, {ok, {0, 0, []}}}]).

check(Title, [{_, _, Dir} = Member], Facts) ->
    In = fun(File) -> filename:join(filename:dirname(Dir), File) end,
    {0, _} = backup("verify", [In(?REPOSITORY)], none),
    compat:same([Title, ": fact backups"], proplists:get_value(backups, Facts),
                backups(In(?REPOSITORY))),
    ok = compat_postgres:start(),
    ok = compat_postgres:load(In(?DUMP)),
    ok = compat_postgres:pose_as_origin(),
    Node = start(Member),
    ok = compat_facts:check(Title, Node, Facts),
    compat_failover:stop(Node).

prune(Member) ->
    Repository = work(?REPOSITORY),
    _ = [{0, _} = backup("create", [Repository, "--full"], Member) || _ <- [1, 2, 3]],
    {0, _} = backup("prune", [Repository, "--keep", "2"], none),
    [_] = filelib:wildcard("marks/pruned-*", Repository),
    [_, _] = backups(Repository).

backups(Repository) ->
    {0, Json} = backup("list", ["-o", "json", Repository], none),
    {ok, #{backups := Rows}} = compat_json:decode(Json),
    [Name || #{name := Name} <- Rows].

%% Its new time is after the cutoff, so only its saved name says that it is overdue.
await_failed_timer(Node) ->
    true = compat:await(failed_timer, fun() ->
        case on(Node, fun() -> quorate_server:timers(?BILLED) end) of
            {ok, [#{failures := Count}]} -> Count > 0;
            Other -> Other
        end
    end),
    ok.
