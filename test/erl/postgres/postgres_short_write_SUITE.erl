%% SPDX-License-Identifier: Apache-2.0
%% The short path for a write of one row must refuse whatever quorate.write() refuses. Most cases
%% call the function itself, since a member's heartbeat would notice the same faults first.
-module(postgres_short_write_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_database, [path/2, server/1, sql/2]).

-define(OUTDATED, "not the one that the log names").
%% The row has this revision. A new row expects 0.
-define(REVISION, 7).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [the_same_checks, a_write_waits_behind_a_fence, a_promotion_behind_a_pooler,
     members_choose_the_path, a_member_of_the_last_release_runs_on_the_schema].

%% A member creates the schema and its cluster's row, and is then stopped.
init_per_testcase(Case, Given) ->
    Config = ct_database:open(Case, Given),
    Node = ct_database:start(Config, "a", []),
    _ = ct_database:fill(Node, first),
    ok = ct_database:stop(Node),
    Binding = sql(Config, "SELECT 1, key, owner, generation, system_id, timeline, 0, beat "
                          "FROM quorate.clusters"),
    Bound = [{node, Node}, {binding, string:split(Binding, "|", all)} | Config],
    <<"1">> = sql(Config, write(Bound, "old", 0)),
    Bound.

end_per_testcase(_, Config) -> ct_database:close(Config).

the_same_checks(Config) ->
    Server = server(Config),
    Try = fun(Before, Write) -> sql(Config, ["BEGIN;", Before, ";", Write, "; ROLLBACK"]) end,
    [?assertEqual(<<"1">>, Try("DROP FUNCTION quorate.write", Write)) || Write <- writes(Config)],
    ?assertEqual(<<"0">>, Try("", write(Config, "old", 0))),
    ?assertEqual(<<"0">>, Try("", write(Config, "old", ?REVISION + 2))),
    ?assertEqual(<<"0">>, Try("UPDATE quorate.clusters SET horizon = (1::bigint << 62) + 1",
                              write(Config, "new", 0))),
    [?assertEqual(<<"1\n", Raised/binary>>,
                  Try(["SET ", Name, " = ", Low], [hd(writes(Config)), "; SHOW ", Name]))
     || {Name, Low, Raised} <- [{"synchronous_commit", "off", <<"on">>},
                                {"client_min_messages", "error", <<"warning">>}]],
    [refuses(Server, Config, Before, Why)
     || {Before, Why} <- [{"UPDATE quorate.clusters SET owner = owner # 1", ?OUTDATED},
                          {"UPDATE quorate.clusters SET generation = generation + 1", ?OUTDATED},
                          {"UPDATE quorate.clusters SET beat = beat - 1", ?OUTDATED},
                          {"UPDATE quorate.version SET version = 2", "upgrade Quorate"},
                          {"SET TRANSACTION READ ONLY", "connect to the primary"},
                          {"SET TRANSACTION ISOLATION LEVEL REPEATABLE READ", "read committed"}]],
    %% Another system, another timeline, and a synchronous standby.
    [refuses(Server, bound_to(Config, Place, "9"), "", ?OUTDATED) || Place <- [5, 6, 7]],
    ok = test_postgres:set(Server, "fsync", "off"),
    refuses(Server, Config, "", "fsync = off").

%% The fence commits only when both writes wait for its lock.
a_write_waits_behind_a_fence(Config) ->
    sql(Config, "ALTER FUNCTION quorate.write_one SET lock_timeout = 0"),
    Locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory'",
    Fence = ct_postgres:async(fun() ->
        sql(Config, ["SELECT quorate.fence('{1}', key, owner, generation, beat, owner # 1) "
                     "FROM quorate.clusters; DO $$ BEGIN WHILE (", Locks, " AND NOT granted) < 2 "
                     "LOOP PERFORM pg_sleep(0.01); END LOOP; END $$"])
    end),
    true = ct_takeover:await_sql(Config, Locks, "1"),
    Writers = [ct_postgres:async(fun() -> test_postgres:sql(server(Config), Write) end)
               || Write <- writes(Config)],
    [is_refusal(ct_postgres:result(Writer), ?OUTDATED) || Writer <- Writers],
    ct_postgres:result(Fence).

%% The standby takes over the address of the primary. Its sessions outlive the promotion.
a_promotion_behind_a_pooler(Config) ->
    #{port := Port} = Primary = server(Config),
    Standby = test_postgres:standby(Primary, path(Config, "standby")),
    Pooler = test_postgres:pooler(Primary, path(Config, "pooler")),
    try
        ?assertEqual({ok, <<"1">>}, test_postgres:sql(Pooler, hd(writes(Config)))),
        [ok = test_postgres:stop(Server) || Server <- [Primary, Standby]],
        Moved = test_postgres:start(Standby#{port := Port}),
        refuses(Pooler, Config, "", "connect to the primary"),
        ok = test_postgres:promote(Moved),
        refuses(Pooler, Config, "", ?OUTDATED),
        ?assertEqual({ok, <<"1">>},
                     test_postgres:sql(Pooler, hd(writes(bound_to(Config, 6, "2"))))),
        refuses(Pooler, Config, "", ?OUTDATED)
    after
        [ok = test_postgres:stop(Each) || Each <- [Pooler, Standby]]
    end.

members_choose_the_path(Config) ->
    note_calls(Config),
    IsShort = fun(Name, Before, Settings) -> is_short(Config, Name, Before, Settings) end,
    %% The schema of 0.9.0, first for a role that may not update it.
    Older = "DROP FUNCTION quorate.write_one; DROP TABLE quorate.short_write_support;"
            "REVOKE CREATE ON SCHEMA quorate FROM quorate",
    ?assertEqual(<<"f">>, IsShort(older, Older, [])),
    ?assertEqual(<<"t">>, IsShort(updated, "GRANT CREATE ON SCHEMA quorate TO quorate", [])),
    ?assertEqual(<<"f">>, IsShort(service, "", [{postgres_durability, service}])).

a_member_of_the_last_release_runs_on_the_schema(Config) ->
    note_calls(Config),
    ?assertEqual(<<"t">>,
                 is_short(Config, released, "", [{daemon_path, upgrade_release:program()}])).

%% Helpers

note_calls(Config) ->
    sql(Config, "UPDATE quorate.states SET birth = 0 WHERE id = 'old';"
                "DELETE FROM quorate.states WHERE id = 'old';"
                "CREATE TABLE public.calls (query text); GRANT ALL ON public.calls TO quorate;"
                "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN "
                " INSERT INTO public.calls VALUES (current_query()); RETURN NEW; END';"
                "CREATE TRIGGER note AFTER UPDATE ON quorate.states "
                " FOR EACH ROW EXECUTE FUNCTION note()").

is_short(Config, Name, Before, Settings) ->
    sql(Config, ["TRUNCATE public.calls;", Before]),
    Node = ct_nodes:run_application(?config(node, Config), Settings),
    ok = ct_nodes:kept(Node, ct_database:fill(Node, Name)),
    ok = ct_database:stop(Node),
    sql(Config, "SELECT bool_or(query LIKE '%write_one%') FROM public.calls").

write(Config, Id, Expected) ->
    io_lib:format("SELECT quorate.write_one('{~s}', ~b, '{~s}', '{~b}', '{2}', '{~b}', '{6}', "
                  "'{record}', '{entry}', '{0,5}', 'value')",
                  [lists:join(",", ?config(binding, Config)), ?REVISION, Id, Expected, 1 bsl 62]).

%% An update and an insertion.
writes(Config) -> [write(Config, "old", ?REVISION), write(Config, "new", 0)].

bound_to(Config, Place, Value) ->
    {Front, [_ | Back]} = lists:split(Place - 1, ?config(binding, Config)),
    [{binding, Front ++ [Value | Back]} | Config].

%% The error also undoes the statement before the write.
refuses(Server, Config, Before, Why) ->
    [is_refusal(test_postgres:sql(Server, [Before, ";", Write]), Why) || Write <- writes(Config)].

is_refusal({Result, Text}, Why) ->
    ?assertEqual({error, true}, {Result, ct_database:has(Text, Why)}, {Why, Text}).
