%% SPDX-License-Identifier: Apache-2.0
%% Real PostgreSQL servers, standbys and pgbouncer, by test/lib/postgres.sh. They end with this
%% virtual machine at the latest. The log of a server is DIR.log.
%%
%% With QUORATE_TEST_STORE=postgres, suites and chaos runs keep their states in such a server.
%% With QUORATE_TEST_PARTITIONED=1, each new server partitions the tables that members create.
-module(test_postgres).

-export([is_chosen/0, new/2, new/3, standby/2, pooler/2, start/1, stop/1, kill/1, promote/1]).
-export([standby/3, url/1, url/2, env/1, env/2, sql/2, set/3, os_pid/1, partition/1]).

-export_type([server/0]).

%% `prefix': a command that runs the server and psql, such as `ip netns exec NAME'.
%% `listen': its addresses. `settings': as for `postgres -c'.
%% `made_by': only `initdb' gives a server its own system identifier.
-type options() :: #{prefix => [string()], listen => string(), settings => [string()],
                     port => inet:port_number(), made_by => create | initdb}.
-type server() :: #{top := file:filename(), dir := file:filename(), port := inet:port_number(),
                    program => pgbouncer, _ => _}.

-define(WAIT_MS, 60000).

-spec is_chosen() -> boolean().
is_chosen() ->
    os:getenv("QUORATE_TEST_STORE") =:= "postgres".

%% Creates a server in `Dir', and starts it. `Top' is the top of the repository.
-spec new(file:filename(), file:filename()) -> server().
new(Top, Dir) ->
    new(Top, Dir, #{}).

-spec new(file:filename(), file:filename(), options()) -> server().
new(Top, Dir, Options) ->
    Server = maps:merge(#{top => Top, dir => Dir, port => free_port()}, Options),
    {0, _} = run(Server, [atom_to_list(maps:get(made_by, Options, create)), Dir]),
    _ = start(Server),
    case os:getenv("QUORATE_TEST_PARTITIONED") of
        "1" -> partition(Server);
        _ -> Server
    end.

%% The tables `states', `patches' and `evicted' that are created from now on have four partitions.
-spec partition(server()) -> server().
partition(#{top := Top} = Server) ->
    {ok, Sql} = file:read_file(filename:join(Top, "test/lib/partitions.sql")),
    {ok, _} = sql(Server, Sql),
    Server.

%% A streaming standby. It is synchronous after set(Primary, "synchronous_standby_names", "*").
-spec standby(server(), file:filename()) -> server().
standby(Primary, Dir) ->
    standby(Primary, Dir, free_port()).

-spec standby(server(), file:filename(), inet:port_number()) -> server().
standby(Primary, Dir, Port) ->
    ok = file:make_dir(Dir),
    ok = file:change_mode(Dir, 8#700),
    {0, _} = run(Primary, ["as", Dir, "pg_basebackup", "-D", Dir, "-R", "-N", "-c", "fast"
                           | as_admin(Primary)]),
    Standby = start(Primary#{dir := Dir, port := Port}),
    ok = await(fun() ->
        sql(Primary, "SELECT state FROM pg_stat_replication") =:= {ok, <<"streaming">>}
    end),
    Standby.

%% pgbouncer in transaction mode, in front of a server.
-spec pooler(server(), file:filename()) -> server().
pooler(#{port := ServerPort} = Server, Dir) ->
    Port = free_port(),
    ok = file:make_dir(Dir),
    ok = file:write_file(filename:join(Dir, "users"),
                         "\"quorate\" \"secret-4711\"\n\"admin\" \"\"\n"),
    ok = file:write_file(
           filename:join(Dir, "pgbouncer.ini"),
           io_lib:format("[databases]~nquorate = host=127.0.0.1 port=~b~n[pgbouncer]~n"
                         "listen_addr = 127.0.0.1~nlisten_port = ~b~nunix_socket_dir =~n"
                         "pool_mode = transaction~ndefault_pool_size = 4~nauth_type = trust~n"
                         "server_login_retry = 1~nauth_file = ~s/users~n",
                         [ServerPort, Port, Dir])),
    start(Server#{dir := Dir, port := Port, program => pgbouncer}).

%% Starts it again, and waits until it answers.
-spec start(server()) -> server().
start(#{dir := Dir} = Server) ->
    Caller = self(),
    {Holder, Ref} = spawn_monitor(fun() ->
        Port = open(Server, ["serve", Dir | command(Server)], [{line, 64}]),
        receive {Port, {data, {eol, OsPid}}} -> Caller ! {self(), OsPid} end,
        receive {Port, {exit_status, _}} -> ok end
    end),
    receive
        {Holder, Text} -> persistent_term:put({?MODULE, Dir}, {Holder, binary_to_integer(Text)});
        {'DOWN', Ref, process, Holder, Why} -> error({not_started, Dir, Why})
    end,
    true = demonitor(Ref, [flush]),
    ok = await(fun() ->
        is_process_alive(Holder) orelse error({not_started, file:read_file(Dir ++ ".log")}),
        sql(Server, "SELECT 1") =:= {ok, <<"1">>}
    end),
    Server.

%% A fast shutdown, if it runs.
-spec stop(server()) -> ok.
stop(#{program := pgbouncer} = Server) -> finish(Server, "TERM");
stop(Server) -> finish(Server, "INT").

%% Ends all of its processes at once, as in a crash.
-spec kill(server()) -> ok.
kill(Server) ->
    finish(Server, "QUIT").

-spec promote(server()) -> ok.
promote(Standby) ->
    {ok, <<"t">>} = sql(Standby, "SELECT pg_promote()"),
    ok.

-spec os_pid(server()) -> pos_integer().
os_pid(#{dir := Dir}) ->
    element(2, persistent_term:get({?MODULE, Dir})).

%% With several servers, libpq takes the one that accepts writes.
-spec url(server() | [server()]) -> string().
url(Servers) ->
    url(Servers, "127.0.0.1").

-spec url(server() | [server()], Host :: string()) -> string().
url(#{} = Server, Host) ->
    url([Server], Host);
url(Servers, Host) ->
    Hosts = [[Host, $:, integer_to_list(Port)] || #{port := Port} <- Servers],
    lists:flatten(["postgres://quorate:secret-4711@", lists:join($,, Hosts), "/quorate"]).

%% The environment of members that keep new states there.
-spec env(server() | [server()]) -> [{string(), string()}].
env(Servers) ->
    env(Servers, "127.0.0.1").

-spec env(server() | [server()], Host :: string()) -> [{string(), string()}].
env(Servers, Host) ->
    [{"QUORATE_POSTGRES_URL", url(Servers, Host)}, {"QUORATE_STATE_STORE", "postgres"}].

%% Runs a statement as the superuser: its rows as lines, with `|' between the columns.
-spec sql(server(), iodata()) -> {ok | error, binary()}.
sql(#{dir := Dir} = Server, Sql) ->
    case run(Server, ["client", Dir, "psql", "-XAtq", "-d", "quorate", "-c",
                      binary_to_list(iolist_to_binary(Sql)) | as_admin(Server)]) of
        {0, Rows} -> {ok, string:trim(Rows)};
        {_, Why} -> {error, Why}
    end.

%% Changes a setting of the running server.
-spec set(server(), string(), string()) -> ok.
set(Server, Name, Value) ->
    {ok, _} = sql(Server, ["ALTER SYSTEM SET ", Name, " = '", Value, "'"]),
    {ok, _} = sql(Server, "SELECT pg_reload_conf()"),
    await(fun() -> sql(Server, ["SHOW ", Name]) =:= {ok, list_to_binary(Value)} end).

%% Internals

free_port() ->
    hd(test_cluster:free_ports(1)).

as_admin(#{port := Port}) ->
    ["-h", "127.0.0.1", "-p", integer_to_list(Port), "-U", "admin"].

command(#{program := pgbouncer, dir := Dir}) ->
    ["pgbouncer", filename:join(Dir, "pgbouncer.ini")];
command(#{dir := Dir, port := Port} = Server) ->
    ["postgres", "-D", Dir, "-p", integer_to_list(Port), "-h", maps:get(listen, Server, "127.0.0.1")
     | lists:append([["-c", Setting] || Setting <- maps:get(settings, Server, [])])].

finish(#{dir := Dir}, Signal) ->
    {Holder, OsPid} = persistent_term:get({?MODULE, Dir}),
    Ref = monitor(process, Holder),
    _ = is_process_alive(Holder) andalso test_cluster:signal(OsPid, Signal),
    receive
        {'DOWN', Ref, process, Holder, _} -> ok
    after ?WAIT_MS -> error({still_running, Dir})
    end.

open(#{top := Top} = Server, Args, Options) ->
    Command = maps:get(prefix, Server, []) ++ [filename:join(Top, "test/lib/postgres.sh") | Args],
    open_port({spawn_executable, os:find_executable("env")},
              [{args, Command}, {cd, "/"}, binary, exit_status | Options]).

run(Server, Args) ->
    output(open(Server, Args, [stderr_to_stdout]), <<>>).

output(Port, Text) ->
    receive
        {Port, {data, More}} -> output(Port, <<Text/binary, More/binary>>);
        {Port, {exit_status, Status}} -> {Status, Text}
    after 5 * ?WAIT_MS -> error({no_end, Text})
    end.

await(Check) ->
    true = test_cluster:await({postgres, Check}, Check, ?WAIT_MS),
    ok.
