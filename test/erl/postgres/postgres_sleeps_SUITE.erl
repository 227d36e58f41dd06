%% SPDX-License-Identifier: Apache-2.0
%% The entries of servers that fall asleep share their commits, and still reach the database.
-module(postgres_sleeps_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_database, [sql/2]).

%% As in c_src/node/postgres/row_entries.c.
-define(EVERY_MS, 250).
-define(BURST, 8).
-define(SERVERS, 40).
%% The status follows the kind, the birth and the id of a record.
-define(ASLEEP, " FROM quorate.states WHERE CASE WHEN birth > 1 "
                "THEN get_byte(entry, 13 + length(id)) = 1 END").

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [sleeps_share_commits, an_answer_follows_earlier_sleeps, a_stop_writes_all_sleeps,
     a_successor_finds_all_asleep, a_restart_repairs_lost_sleeps].

init_per_suite(Config) -> ct_database:open(sleeps, Config).

end_per_suite(Config) -> ct_database:close(Config).

end_per_testcase(_, Config) -> ct_takeover:clean_up(Config).

sleeps_share_commits(Config) ->
    Node = start(Config),
    {Ms, _} = quorate_ct:take_time(fun() ->
        %% One at a time, or the worker would report several sleeps together.
        on(Node, fun() -> [run_servers([Key]) || Key <- lists:seq(1, ?SERVERS)] end),
        ?awaitMatch(?SERVERS, asleep(Config))
    end),
    Commits = binary_to_integer(sql(Config, "SELECT count(DISTINCT xmin::text)" ?ASLEEP)),
    %% The first scan of the rows, and the tables, may take some sleeps along.
    ?assert(Commits =< ?BURST + Ms div ?EVERY_MS + 6, {Commits, Ms}).

an_answer_follows_earlier_sleeps(Config) ->
    on(start(Config), fun() ->
        run_servers(),
        ok = quorate:stop_sandbox(id(?SERVERS))
    end),
    ?assertEqual(?SERVERS - 1, asleep(Config)).

%% A member that didn't wait would exit while the last sleeps are queued behind a slow statement.
a_stop_writes_all_sleeps(Config) ->
    Node = start(Config),
    sql(Config, "CREATE FUNCTION quorate.hold() RETURNS trigger LANGUAGE plpgsql AS "
                "'BEGIN PERFORM pg_sleep(0.015); RETURN NEW; END'; "
                "CREATE TRIGGER hold BEFORE UPDATE ON quorate.states FOR EACH ROW "
                "WHEN (OLD.entry <> NEW.entry) EXECUTE FUNCTION quorate.hold()"),
    on(Node, fun run_servers/0),
    ok = ct_database:stop(Node),
    ?assertEqual(?SERVERS, asleep(Config)).

a_successor_finds_all_asleep(Config) ->
    Node = ct_takeover:start(Config, [{adopt_after, "1h"}]),
    on(Node, fun run_servers/0),
    Next = ct_takeover:deploy(Config, Node),
    ?assertMatch(#{sandboxes_sleeping := ?SERVERS}, ct_database:ask(Next, quorate, status, [])).

a_restart_repairs_lost_sleeps(Config) ->
    Node = start(Config),
    on(Node, fun run_servers/0),
    ok = quorate_ct:signal(ct_database:freeze_member(Node), "KILL"),
    ?awaitMatch(?SERVERS, asleep(Config)).

start(Config) ->
    Node = ct_nodes:run_application(ct_takeover:boot(Config), []),
    _ = ct_database:await_status(Node, ready),
    true = ct_database:await_readiness(Node, ok),
    Node.

asleep(Config) -> binary_to_integer(sql(Config, "SELECT count(*)" ?ASLEEP)).

run_servers() -> run_servers(lists:seq(1, ?SERVERS)).

run_servers(Keys) ->
    [{ok, ok} = quorate_server:call({?MODULE, Key}, run, 30000) || Key <- Keys],
    Count = lists:last(Keys),
    ?awaitMatch(#{sandboxes_sleeping := Count}, quorate:status()).

id(Key) -> quorate_server:id({?MODULE, Key}).

%% The server

init(_) -> {ok, new}.

handle_call(run, _, new) -> {stop, normal, ok, done}.
