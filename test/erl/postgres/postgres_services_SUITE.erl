%% SPDX-License-Identifier: Apache-2.0
%% PostgreSQL as managed services and their users run it. A real server imitates the services.
-module(postgres_services_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_database, [start/3, await_status/2, await_status/3, command/3, fill/2, sql/2, server/1,
                      path/2, url_file/3]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [durable_services, a_dump_is_restored, warnings, a_cancelled_commit, certificates].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

durable_services(Config) ->
    sql(Config, "REVOKE EXECUTE ON FUNCTION pg_current_wal_lsn FROM PUBLIC"),
    Node = start(Config, "a", []),
    await_status(Node, unavailable, "pg_current_wal_lsn); set postgres_durability = service"),
    ok = test_postgres:set(server(Config), "fsync", "off"),
    await_status(Node, unavailable, "turn it on, or set postgres_durability = service"),
    Box = fill(ct_database:restart(Node, [{postgres_durability, service}]), kept),
    ok = ct_nodes:kept(ct_database:restart(Node, []), Box),
    %% A restore to an earlier time is still noticed.
    sql(Config, "UPDATE quorate.clusters SET beat = 0"),
    await_status(Node, suspect).

a_dump_is_restored(Config) ->
    Url = test_postgres:url(server(Config)),
    Node = start(Config, "b", [{stop_timeout, 2000}, url_file(Config, "b", Url)]),
    Box = fill(Node, kept),
    Dump = path(Config, "dump"),
    Switch = fun(Suffix) ->
        sql(Config, ["CREATE DATABASE quorate", Suffix, " OWNER quorate"]),
        _ = url_file(Config, "b", Url ++ Suffix),
        _ = ct_database:disconnect(Config),
        await_status(Node, unavailable, "has no schema")
    end,
    client(Config, ["pg_dump", "-Fc", "-f", Dump, Url]),
    Switch("2"),
    await_status(ct_database:restart(Node, []), unavailable, "has no schema"),
    client(Config, ["pg_restore", "--single-transaction", "-d", Url ++ "2", Dump]),
    %% The dump may lack a heartbeat that the log has.
    await(continued, fun() ->
        _ = ct_database:ask(Node, store_manager, accept, []),
        maps:get(postgres, ct_database:ask(Node, store_manager, status, [])) =:= ready
    end),
    ok = ct_nodes:kept(Node, Box),
    Switch("3"),
    ?assertMatch({0, _}, command(Config, Node, ["store", "accept"])),
    fill(Node, later).

warnings(Config) ->
    Context = ?config(context, Config),
    sql(Config, "UPDATE pg_database SET datcollversion = '1' WHERE datname = 'quorate'"),
    [Port] = quorate_ct:free_ports(1),
    Member = quorate_ct:start_member(Context, quorate_ct:member(Context, "q", [{"q", Port}], [])),
    Worker = quorate_ct:worker(Context, "c", [Member], #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    Logged = fun(Text) ->
        await(Text, fun() ->
            re:run(quorate_ct:log_of(Context, Member), ["event=postgres_", Text]) =/= nomatch
        end)
    end,
    Logged("warning .*collation version"),
    Logged("ready"),
    sql(Config, "CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql AS "
                "'BEGIN RAISE WARNING ''audited''; RETURN NEW; END'; CREATE TRIGGER warn BEFORE "
                "INSERT OR UPDATE ON quorate.states FOR EACH ROW EXECUTE FUNCTION warn()"),
    ok = ct_nodes:kept(Worker, ct_nodes:create(Worker, kept)),
    Logged("warning .*audited"),
    ?assertNot(ct_database:has(quorate_ct:log_of(Context, Member), "WARNING")).

%% The server reports such a commit as a success, with a warning.
a_cancelled_commit(Config) ->
    Node = start(Config, "d", []),
    _ = fill(Node, kept),
    ok = test_postgres:set(server(Config), "synchronous_standby_names", "missing"),
    sql(Config, "SET synchronous_commit = local; CREATE PROCEDURE cancel() LANGUAGE plpgsql AS "
                "'BEGIN LOOP PERFORM pg_cancel_backend(pid) FROM pg_stat_activity WHERE "
                "wait_event = ''SyncRep''; COMMIT; PERFORM pg_sleep(0.1); END LOOP; END'"),
    _ = spawn(fun() -> test_postgres:sql(server(Config), "CALL cancel()") end),
    await_status(Node, unavailable, "has not confirmed the commit").

certificates(Config) ->
    #{dir := Dir} = Server = server(Config),
    [Key, Cert] = [filename:join(Dir, File) || File <- ["server.key", "server.crt"]],
    script(Config, ["as", Dir, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt",
                    "ec_paramgen_curve:P-256", "-nodes", "-keyout", Key, "-out", Cert,
                    "-subj", "/CN=127.0.0.1"]),
    ok = test_postgres:set(Server, "ssl", "on"),
    Url = test_postgres:url(Server) ++ "?ssl=true&pool_size=10",
    Node = start(Config, "e", [{postgres_url, Url}]),
    await_status(Node, unavailable, "sslrootcert=FILE"),
    await_status(ct_database:restart(Node, [{postgres_url, Url ++ "&sslmode=require"}]), ready),
    System = test_postgres:url(Server) ++ "?sslrootcert=%73ystem",
    await_status(ct_database:restart(Node, [{postgres_url, System}]), unavailable, "verify failed"),
    true = quorate_ct:call(Node, os, putenv, ["SSL_CERT_FILE", Cert]),
    await_status(ct_database:restart(Node, [{postgres_url, System}]), ready),
    await_status(ct_database:restart(Node, [{postgres_url, Url}]), ready).

client(Config, Args) -> script(Config, ["client", "." | Args]).

script(Config, Args) ->
    Script = filename:join(quorate_ct:top(), "test/lib/postgres.sh"),
    ?assertMatch({0, _, _}, quorate_ct:run(?config(context, Config), Script, Args, #{})).
