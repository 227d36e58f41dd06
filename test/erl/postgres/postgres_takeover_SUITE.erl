%% SPDX-License-Identifier: Apache-2.0
%% What callers, jobs and timers see during and after a takeover by `postgres_failover'. The cases
%% share a database server. This module is also their server, whose state is a list of items.
-module(postgres_takeover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [replace/3, lose/2, await_readiness/2, sql/2, server/1]).

-define(HOUR, 3600000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [called_keys_come_first, work_continues, an_outage_uses_no_attempt, the_voter_is_lost].

init_per_suite(Config) -> ct_database:open(?MODULE, Config).

end_per_suite(Config) -> ct_database:close(Config).

end_per_testcase(_, Config) ->
    lists:foreach(fun(Node) ->
        case quorate_ct:call(Node, erlang, whereis, [quorate_member]) of
            undefined -> quorate_ct:kill_node(?config(context, Config), Node);
            _ -> lose(Config, Node)
        end
    end, persistent_term:get(?MODULE, [])),
    _ = persistent_term:erase(?MODULE),
    _ = ct_database:disconnect(Config),
    sql(Config, "DROP SCHEMA quorate CASCADE").

called_keys_come_first(Config) ->
    Keys = [<<"called">>, <<"damaged">>, <<"deleted">>, <<"peeked">>, <<"receiver">>, <<"second">>,
            <<"untouched">>, <<"watched">>],
    Node = start(Config, "a", [{settings, #{sleeping_max => 0}}]),
    {ok, _} = quorate_ct:call(Node, quorate_config_sync, set, [#{<<"color">> => <<"red">>}]),
    on(Node, fun() -> lists:foreach(fun(Key) -> add(Key, old), sleep(Key) end, Keys) end),
    ok = ct_database:stop(Node),
    sql(Config, ["UPDATE quorate.states SET entry = 'x'", where(<<"damaged">>)]),
    hold_walk(Config),
    Empty = [{data_dir, ct_database:path(Config, "empty")}],
    true = await_readiness(ct_nodes:run_application(Node, Empty), ok),
    on(Node, fun() ->
        ?assertMatch({ok, <<"red">>, _}, quorate_config_sync:get(<<"color">>)),
        ?assertEqual([new, old], add(<<"called">>, new)),
        ?assertEqual([new], add(<<"created">>, new)),
        ?assertEqual({ok, [old]}, peek(<<"peeked">>)),
        ?assertEqual({ok, [old]}, quorate_server:subscribe({?MODULE, <<"watched">>})),
        ?assertEqual({error, not_found}, peek(<<"unknown">>)),
        ?assertEqual({error, not_found}, quorate:sandbox(id(<<"unknown">>))),
        ?assertEqual({error, state_lost}, quorate_server:call({?MODULE, <<"damaged">>}, items)),
        act(<<"called">>, [{send, {?MODULE, <<"receiver">>}, hello}]),
        ?awaitMatch({ok, [hello, old]}, peek(<<"receiver">>)),
        ?assertEqual({error, busy}, quorate:sandboxes(#{timeout => 200})),
        ?assertMatch([_], details(notes, postgres_adopting))
    end),
    ?assertMatch({78, _}, ct_database:command(Config, Node, ["backup", "create",
                                                             ct_database:path(Config, "backups")])),

    %% A second takeover, and then another term of its leader.
    true = await_readiness(replace(Config, Node, []), ok),
    sql(Config, ["CREATE TABLE quorate.before AS SELECT * FROM quorate.states",
                 where(<<"deleted">>)]),
    on(Node, fun() ->
        ?assertMatch({error, {already_exists, _}},
                     quorate:create_sandbox(id(<<"second">>), ct_counter:spec())),
        ok = quorate_server:delete({?MODULE, <<"deleted">>}),
        ?awaitMatch({error, not_found}, quorate:sandbox(id(<<"deleted">>)))
    end),
    await_sql(Config, ["quorate.states", where(<<"deleted">>), " AND birth = 0"]),
    ok = ct_database:stop(Node),
    %% As if the deletion of the row had been lost with its leader.
    sql(Config, "UPDATE quorate.states s SET (birth, logged, record, entry, value) = "
                "(b.birth, b.logged, b.record, b.entry, b.value) FROM quorate.before b "
                "WHERE s.id = b.id"),
    true = await_readiness(ct_nodes:run_application(Node, []), ok),
    ?assertEqual({error, not_found}, on(Node, fun() -> peek(<<"deleted">>) end)),

    release_walk(Config),
    on(Node, fun() ->
        ?awaitMatch([], details(notes, postgres_adopting)),
        ?assertEqual({ok, lists:sort([<<"created">> | Keys -- [<<"deleted">>]])},
                     quorate_server:keys(?MODULE)),
        ?assertEqual([{ok, [new, old]}, {ok, [new]}, {ok, [old]}],
                     lists:map(fun peek/1, [<<"called">>, <<"created">>, <<"untouched">>]))
    end),
    await_sql(Config, ["quorate.unadopted", where(<<"damaged">>)]).

%% Nobody calls these servers after the takeover, except for the signal.
work_continues(Config) ->
    Node = start(Config, "b", []),
    Go = ct_database:path(Config, "b.go"),
    DeleteAt = on(Node, fun() ->
        act(<<"running">>, [{job, j, {?MODULE, await_file, [Go]}, [{max_attempts, 1}]}]),
        act(<<"failed">>,
            [{job, j, {erlang, error, [no]}, [{max_attempts, 1}, {on_failure, keep}]}]),
        act(<<"awaiting">>, [{job, j, {quorate_server, await, [answer]}}]),
        await_job(<<"failed">>, failed),
        await_job(<<"awaiting">>, awaiting),
        lists:foreach(fun sleep/1, [<<"failed">>, <<"awaiting">>]),
        ct_server:configure(#{options => #{delete_after => ?HOUR}}),
        {ok, 1} = ct_server:call(1, {add, item}),
        delete_at()
    end),
    on(Node, fun() ->
        act(<<"pausing">>, [{job, j, {quorate_server, sleep, [pause, 3000]}}]),
        act(<<"timer">>, [{timer, t, {in, 3000}, due}]),
        await_job(<<"pausing">>, awaiting),
        lists:foreach(fun sleep/1, [<<"pausing">>, <<"timer">>])
    end),
    ok = lose(Config, forget(Node)),
    ok = file:write_file(Go, <<>>),
    on(start(Config, "c", []), fun() ->
        ?awaitMatch({ok, [due]}, peek(<<"timer">>)),
        ?awaitMatch({ok, [{ok, ok}]}, peek(<<"pausing">>)),
        ?awaitMatch({ok, [{exit, interrupted}]}, peek(<<"running">>)), % its node has crashed
        ?awaitMatch([<<"1 server", _/binary>>], details(findings, jobs_failed)),
        ?assertMatch({ok, #{jobs := [#{key := <<"failed">>}]}},
                     quorate_server:jobs(?MODULE, #{status => failed})),
        act(<<"awaiting">>, [{signal, j, answer, yes}]),
        ?awaitMatch({ok, [{ok, {ok, yes}}]}, peek(<<"awaiting">>)),
        ?assertEqual(DeleteAt, delete_at())
    end).

%% The job continues on another node.
an_outage_uses_no_attempt(Config) ->
    #{node := Name} = Node = start(Config, "d", []),
    Go = ct_database:path(Config, "d.go"),
    Job = {job, j, {?MODULE, await_file, [Go]}, [{max_attempts, 1}]},
    Pid = on(Node, fun() -> act(<<"job">>, [Job]), add(<<"idle">>, old), pid(<<"job">>) end),
    Other = join(Config, "h", Node),
    ok = quorate_ct:call(Node, quorate, cordon, [Name]),
    ok = test_postgres:stop(server(Config)),
    on(Node, fun() ->
        await(stopped, fun() -> not is_process_alive(Pid) end),
        ?assertMatch({error, _}, quorate_server:call({?MODULE, <<"job">>}, items, 500))
    end),
    _ = test_postgres:start(server(Config)),
    on(Other, fun() ->
        %% The outage doesn't excuse a later crash.
        ?awaitMatch({ok, [old]}, quorate_server:call({?MODULE, <<"idle">>}, items)),
        act(<<"idle">>, [Job]),
        true = exit(pid(<<"idle">>), kill),
        ?awaitMatch({ok, [{exit, interrupted}, old]}, peek(<<"idle">>)),
        ok = file:write_file(Go, <<>>),
        ?awaitMatch({ok, [{ok, #{attempt := 1, run := 2}}]}, peek(<<"job">>)),
        ?assertEqual(node(), node(pid(<<"job">>)))
    end).

%% A third node joins during the adoption, and calls through a member that doesn't lead.
the_voter_is_lost(Config) ->
    Voter = start(Config, "e", []),
    #{node := Name} = Standby = join(Config, "f", Voter),
    Go = ct_database:path(Config, "f.go"),
    await_sql(Config, "quorate.terms WHERE obstacle = 1"),
    Subscriber = on(Standby, fun() ->
        _ = [{add(Key, old), sleep(Key)} || Key <- [<<"asleep">>, <<"watched">>]],
        _ = add(<<"job">>, old),
        {ok, _} = quorate_ct:retry(moved, [busy], fun() ->
            quorate:move_sandbox(id(<<"job">>), Name)
        end),
        act(<<"job">>, [{job, j, {?MODULE, await_file, [Go]}, [{max_attempts, 1}]}]),
        subscriber(<<"watched">>, [new, old])
    end),
    hold_walk(Config),
    ok = lose(Config, forget(Voter)),
    on(Standby, fun() -> ?awaitMatch([_], details(notes, postgres_adopting)) end),
    New = join(Config, "g", Standby),
    ok = file:write_file(Go, <<>>),
    on(New, fun() ->
        ?assertEqual({ok, [old]}, peek(<<"asleep">>)),
        ?assertEqual([new, old], add(<<"watched">>, new)),
        ?awaitMatch({ok, [{ok, #{attempt := 1, run := 2}}, old]}, peek(<<"job">>))
    end),
    on(Standby, fun() -> await(notified, fun() -> not is_process_alive(Subscriber) end) end).

%% Nodes and the database

start(Config, Name, Settings) ->
    Node = ct_database:start(Config, Name,
                             [{postgres_failover, true}, {adopt_after, "5s"} | Settings]),
    ok = persistent_term:put(?MODULE, [Node | persistent_term:get(?MODULE, [])]),
    true = await_readiness(Node, ok),
    await_sql(Config, "quorate.terms WHERE obstacle = 1"),
    Node.

join(Config, Name, Other) ->
    Node = start(Config, Name, [{peers, "127.0.0.1"}]),
    true = ct_nodes:await_one([Other, Node]),
    ok = ct_nodes:await_member(Node, [Other]),
    Node.

%% The case ends this node itself.
forget(Node) ->
    ok = persistent_term:put(?MODULE, persistent_term:get(?MODULE) -- [Node]),
    Node.

%% Lets an adoption list the tables of the cluster, but not begin with the sandboxes.
hold_walk(Config) ->
    sql(Config, "ALTER FUNCTION quorate.list RENAME TO list_freely;"
                "CREATE VIEW quorate.is_held AS SELECT true AS held;"
                "GRANT SELECT ON quorate.is_held TO quorate;"
                "CREATE FUNCTION quorate.list(b bigint[], after bytea, most bigint) RETURNS TABLE"
                " (o_id bytea, o_entry bytea, o_record bytea, o_in_doubt boolean) AS $$ BEGIN"
                " IF after = '' AND (TABLE quorate.is_held) THEN"
                "  RAISE serialization_failure;"
                " END IF;"
                " RETURN QUERY SELECT * FROM quorate.list_freely(b, after, most);"
                "END $$ LANGUAGE plpgsql").

release_walk(Config) ->
    sql(Config, "CREATE OR REPLACE VIEW quorate.is_held AS SELECT false AS held").

where(Key) -> [" WHERE id = '", atom_to_list(?MODULE), "/", Key, "'"].

await_sql(Config, Rows) ->
    await(Rows, fun() ->
        sql(Config, ["SELECT count(*) FROM ", Rows]) =:= <<"1">> orelse timer:sleep(100)
    end).

%% On a node

id(Key) -> quorate_server:id({?MODULE, Key}).

call(Key, Request) ->
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, 30000),
    Reply.

add(Key, Item) -> call(Key, {add, Item}).

act(Key, Actions) -> call(Key, {act, Actions}).

pid(Key) -> call(Key, pid).

peek(Key) -> quorate_server:peek({?MODULE, Key}).

sleep(Key) ->
    await({asleep, Key}, fun() ->
        _ = quorate:sleep(id(Key)),
        {ok, #{status := Status}} = quorate:sandbox(id(Key)),
        Status =:= sleeping
    end).

await_job(Key, Status) -> ?awaitMatch({ok, [#{status := Status}]}, quorate_server:work(id(Key))).

%% Wakes the server, since only its owner would begin that time again.
delete_at() ->
    Id = quorate_server:id({ct_server, 1}),
    ct_server:configure(#{options => #{delete_after => ?HOUR}}),
    {ok, #{epoch := Epoch}} = quorate:wake(Id),
    {ok, Chain, _} = quorate_chain_store:load(Id, Epoch, #{}, 30000),
    #{'$delete_after' := {At, _, _}} = quorate_chain_store:timers(Chain),
    At.

details(Kind, Check) ->
    case quorate:perform_health_check() of
        #{Kind := All} -> [Detail || #{name := Name, detail := Detail} <- All, Name =:= Check];
        Other -> Other
    end.

%% Exits when it is told of this view.
subscriber(Key, View) ->
    Parent = self(),
    Pid = spawn(fun() ->
        Parent ! {self(), quorate_server:subscribe({?MODULE, Key})},
        receive {quorate_server, _, {changed, View}} -> ok end
    end),
    receive {Pid, {ok, _}} -> Pid end.

await_file(Path) ->
    await(Path, fun() -> filelib:is_regular(Path) end),
    quorate_server:job().

%% The server

init(_) -> {ok, []}.

handle_call({add, Item}, _, Items) -> {reply, [Item | Items], [Item | Items]};
handle_call({act, Actions}, _, Items) -> {reply, ok, Items, Actions};
handle_call(items, _, Items) -> {reply, Items, Items};
handle_call(pid, _, Items) -> {reply, self(), Items}.

handle_cast(Item, Items) -> {noreply, [Item | Items]}.

handle_info(Item, Items) -> {noreply, [Item | Items]}.

handle_timer(_, Item, Items) -> {noreply, [Item | Items]}.

handle_async(_, Result, Items) -> {noreply, [Result | Items]}.
