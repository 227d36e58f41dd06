%% SPDX-License-Identifier: Apache-2.0
%% Nodes with embedded members and their states in PostgreSQL, for suites whose cases each begin
%% with an empty database.
-module(ct_database).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).

open(Name, Config) -> [{context, quorate_ct:with_postgres(quorate_ct:start(Name))} | Config].

close(Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

server(Config) -> maps:get(postgres, ?config(context, Config)).

path(Config, Name) -> filename:join(maps:get(work, ?config(context, Config)), Name).

sql(Config, Statement) ->
    {ok, Rows} = test_postgres:sql(server(Config), Statement),
    Rows.

start(Config, Name, Settings) -> ct_nodes:start(?config(context, Config), Name, Settings).

%% Stops the application, and so its member, and starts it with further settings.
restart(Node, Settings) ->
    ok = stop(Node),
    ct_nodes:run_application(Node, Settings).

stop(Node) -> quorate_ct:call(Node, application, stop, [quorate]).

%% Kills a node. Its member is stopped first, since it would release the database after the end of
%% the node.
lose(Config, Node) ->
    Member = freeze_member(Node),
    ok = quorate_ct:kill_node(?config(context, Config), Node),
    quorate_ct:signal(Member, "KILL").

%% Returns its OS process.
freeze_member(Node) ->
    Member = quorate_ct:on(Node, fun() ->
        {state, _, Port, _, _, _} = sys:get_state(quorate_member),
        element(2, erlang:port_info(Port, os_pid))
    end),
    ok = quorate_ct:signal(Member, "STOP"),
    Member.

%% Like a restart on an empty disk.
replace(Config, Node, Settings) ->
    Dir = path(Config, "disk" ++ integer_to_list(erlang:unique_integer([positive]))),
    restart(Node, [{data_dir, Dir} | Settings]).

ask(#{node := Name} = Node, M, F, A) ->
    quorate_ct:call(Node, rpc, call, [ct_nodes:own_member(Name), M, F, A, 30000]).

await_status(Node, Status) -> await_status(Node, Status, "").

await_status(Node, Status, Text) ->
    await({Status, Text}, fun() ->
        case ask(Node, store_manager, status, []) of
            #{postgres := Status, why := Why} = All -> has(Why, Text) andalso {true, All};
            _ -> false
        end
    end).

%% `ok', or a part of the reason.
await_readiness(Node, Wanted) ->
    await({readiness, Wanted}, fun() ->
        case ask(Node, health_checker, probes, []) of
            #{ready := Wanted} -> true;
            #{ready := <<Why/binary>>} when is_list(Wanted) -> has(Why, Wanted);
            _ -> false
        end
    end).

has(_, "") -> true;
has(Text, Part) -> string:find(Text, Part) =/= nomatch.

%% Returns the exit code and all output of a command at the node's member.
command(Config, #{node := Name}, Args) ->
    Env = [{"QUORATE_TARGET", atom_to_list(ct_nodes:own_member(Name))},
           {"QUORATE_COOKIE_FILE", path(Config, "cookie")}],
    {Status, Output, Errors} = ct_backup:run(?config(context, Config), Env, Args),
    {Status, <<Output/binary, Errors/binary>>}.

%% A sandbox that has counted to 2.
fill(Node, Term) ->
    _ = await_status(Node, ready),
    true = await_readiness(Node, ok),
    ct_nodes:create(Node, Term).

%% A setting for a member's URL, which is read for each connection.
url_file(Config, Name, Url) ->
    File = ct_postgres:url_file(?config(context, Config), Name, Url),
    {settings, #{postgres_url_file => File}}.

disconnect(Config) ->
    sql(Config, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'quorate'").
