%% SPDX-License-Identifier: Apache-2.0
%% Point-in-time restores of the database of ct_database.
-module(ct_restore).
-compile([export_all, nowarn_export_all]).

-import(ct_database, [sql/2, server/1]).

start(Config, Name, Settings) ->
    Node = ct_database:start(Config, Name,
                             [{postgres_failover, true}, {stop_timeout, "8s"} | Settings]),
    true = ct_database:await_readiness(Node, ok),
    Node.

cluster(Node) -> binary_to_list(maps:get(cluster, ct_nodes:look(Node))).

copy(Config) ->
    Copy = test_postgres:standby(server(Config), ct_database:path(Config, "copy")),
    ok = test_postgres:stop(Copy),
    Copy.

%% The copy takes the place of the server, with a new timeline.
restore(Config, #{dir := CopyDir}) ->
    #{dir := Dir} = Server = server(Config),
    ok = test_postgres:stop(Server),
    ok = file:del_dir_r(Dir),
    ok = file:rename(CopyDir, Dir),
    ok = test_postgres:promote(test_postgres:start(Server)).

%% The rows keep their entries, as if the leader had not reached them yet.
delay_marks(Config) ->
    sql(Config, "CREATE FUNCTION quorate.keep() RETURNS trigger LANGUAGE plpgsql"
                " AS 'BEGIN NEW.entry := OLD.entry; RETURN NEW; END';"
                "CREATE TRIGGER keep BEFORE UPDATE ON quorate.states"
                " FOR EACH ROW EXECUTE FUNCTION quorate.keep()").

allow_marks(Config) -> sql(Config, "DROP TRIGGER keep ON quorate.states").

await_end(Config) -> ct_postgres:await_sql(Config, 1, "work_holds WHERE NOT pending").
