%% SPDX-License-Identifier: Apache-2.0
%% The PostgreSQL server of a check, by test/lib/postgres.sh. It ends with the process that has
%% started it.
-module(compat_postgres).
-export([start/0, url/0, arguments/0, dump/1, load/1, pose_as_origin/0, sql/1]).

start() ->
    _ = filelib:is_dir(dir()) orelse ({0, _} = run(["create", dir()])),
    _ = open_port({spawn_executable, script()},
                  [{args, ["serve", dir(), "postgres", "-D", dir(), "-h", "127.0.0.1",
                           "-p", port()]}]),
    {0, _} = compat:await(postgres, fun() ->
        case client("pg_isready", []) of
            {0, _} = Ready -> {true, Ready};
            Other -> timer:sleep(100), Other
        end
    end),
    ok = file:write_file(url_file(), url()),
    file:change_mode(url_file(), 8#600).

url() -> "postgres://quorate:secret-4711@127.0.0.1:" ++ port() ++ "/quorate".

%% Of a member that uses the server.
arguments() -> ["--postgres-url-file", url_file()].

dump(File) ->
    {0, _} = client("pg_dump", ["--file", File]),
    %% Recent versions of pg_dump add commands that older versions of psql refuse.
    {ok, Text} = file:read_file(File),
    file:write_file(File, re:replace(Text, "^\\\\(un)?restrict .*\n", "", [global, multiline])).

%% Replaces the tables.
load(File) ->
    {0, _} = client("psql", ["-Xq", "-v", "ON_ERROR_STOP=1", "--single-transaction",
                             "-c", "DROP SCHEMA IF EXISTS quorate CASCADE", "-f", File]),
    ok.

%% Makes the loaded rows name this server, since no node takes over rows that may lack commits.
pose_as_origin() ->
    _ = sql("UPDATE quorate.clusters SET system_id = "
            "(SELECT system_identifier FROM pg_control_system())"),
    ok.

sql(Statement) ->
    {0, Rows} = client("psql", ["-XqAt", "-c", Statement]),
    Rows.

client(Program, Arguments) ->
    run(["client", dir(), Program, "-h", "127.0.0.1", "-p", port(), "-U", "admin", "-d", "quorate"
         | Arguments]).

run(Arguments) -> compat:command(script(), Arguments, []).

script() -> compat:here("../lib/postgres.sh").
dir() -> compat:work("postgres-server").
url_file() -> compat:work("postgres.url").
port() -> integer_to_list(compat:base() + 91).
