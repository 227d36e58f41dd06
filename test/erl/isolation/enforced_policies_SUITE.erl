%% SPDX-License-Identifier: Apache-2.0
%% Policies that an operator has enforced, and policies of code. Each cluster is one node with its
%% embedded member. The servers try to read a file that the suite has made.
-module(enforced_policies_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/3]).
-import(ct_file_reader, [call/2, reads/2, await_gone/1]).

-define(WAIT_MS, 60000).
-define(STRICT, #{priority => normal}).

%% One row of the table: a server, and the node that runs it.
-record(row, {config :: list(), node :: map(), module :: module(), options = #{} :: map()}).

suite() -> [{timetrap, {seconds, 300}}].

all() ->
    [events_in_one_cluster, a_tightened_policy, a_policy_of_code, records_are_listed_and_removed,
     values_by_rpc, events_without_manage, events_between_clusters, an_adoption, the_limit].

init_per_suite(Given) ->
    #{work := Work} = Context = quorate_ct:start(enforced),
    Canary = filename:join([Work, "files", "canary"]),
    ok = filelib:ensure_dir(Canary),
    ok = file:write_file(Canary, "canary"),
    Config = [{context, Context}, {canary, Canary} | Given],
    [{node, start("main", #{}, Config)} | Config].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

%% The table

events_in_one_cluster(Config) ->
    events([delete, idle_removal, creation_with_more, code_asks_for_more, code_asks_for_other,
            rename, revert, restore_of_a_sandbox], ?config(node, Config), Config).

events_without_manage(Config) ->
    Node = start("limited", #{role => "limited@*=worker"}, Config),
    events([delete, creation_with_more, code_asks_for_more, rename], Node, Config),
    ?assertEqual({error, forbidden},
                 on(Node, fun() -> quorate:remove_enforced_policy("delete/1") end)),
    follows_its_code(start("plain", #{role => "plain@*=worker"}, Config), Config).

events_between_clusters(Config) ->
    events([merge], start("source", #{}, Config), Config),
    events([restart_of_the_member, restore_of_a_cluster], start("lost", #{}, Config), Config),
    %% A node reads its release at the start, so the module has to be there.
    Old = release("1", boot("old", Config)),
    ok = install(#row{config = Config, node = Old, module = rollback, options = options(rollback)}),
    events([rollback], run(Old, #{}), Config).

an_adoption(Given) ->
    #{postgres := Server} = Context = quorate_ct:with_postgres(?config(context, Given)),
    Config = [{context, Context} | Given],
    try events([adoption], start("former", #{}, Config), Config)
    after _ = [ok = test_postgres:kill(Server) || not test_postgres:is_chosen()]
    end.

events(Events, Node, Config) ->
    ?assertEqual([{Event, confined} || Event <- Events],
                 [{Event, outcome(#row{config = Config, node = Node, module = Event})}
                  || Event <- Events]).

outcome(#row{module = Event} = Given) ->
    Before = Given#row{options = options(Event)},
    ok = install(Before),
    ?assert(reads(Before)),
    ok = before(Event, Before),
    ok = there(Before, fun(Server) ->
        _ = Event =:= idle_removal orelse call(Server, add),
        enforce(Server)
    end),
    case reads(?MODULE:Event(Before)) of
        true -> reads_the_file;
        false -> confined
    end.

%% An idle server may be removed before or during the call.
enforce(Server) ->
    quorate_ct:retry(enforced, [not_found], fun() ->
        _ = reads(Server, "none"),
        quorate:enforce_sandbox_isolation(quorate_server:id(Server), ?STRICT)
    end, ?WAIT_MS).

options(idle_removal) -> #{sleep_after => 1000};
options(revert) -> #{history => true};
options(rollback) -> #{app => lodgers};
options(_) -> #{}.

%% What the event goes back to is older than the policy.
before(Event, Row) when Event =:= revert; Event =:= restore_of_a_sandbox ->
    1 = there(Row, fun(Server) -> call(Server, add) end),
    _ = Event =:= revert orelse cli(Row, ["backup", "create", path(Row, Event)]),
    ok;
before(_, _) ->
    ok.

%% The events

delete(Row) ->
    true = there(Row, fun(Server) -> ok = call(Server, delete), await_gone(Server) end),
    Row.

%% It has no state, so it is removed in place of a sleep.
idle_removal(Row) ->
    true = there(Row, fun ct_file_reader:await_gone/1),
    Row.

creation_with_more(Row) ->
    ok = there(Row, fun(Server) -> quorate:stop_sandbox(quorate_server:id(Server)) end),
    ok = install(Row#row{options = #{isolation => wide(Row)}}),
    Row.

code_asks_for_more(Row) ->
    deploy(Row#row{options = #{isolation => wide(Row)}}).

%% Neither policy is within the other.
code_asks_for_other(Row) ->
    deploy(Row#row{options = #{isolation => (wide(Row))#{memory => 250}}}).

rename(Row) ->
    rename(Row, #{isolation => wide(Row)}).

revert(Row) ->
    there(Row, fun(Server) ->
        Id = quorate_server:id(Server),
        {ok, Versions} = quorate:state_history(Id),
        First = lists:min([Version || #{version := Version} <- Versions]),
        {ok, _} = quorate:revert_state(Id, First, #{timeout => ?WAIT_MS})
    end),
    true = await(audited, fun() ->
        re:run(cli(Row, ["audit"]), "revert_state +revert/1") =/= nomatch
    end, ?WAIT_MS),
    Row.

restore_of_a_sandbox(#row{module = Event} = Row) ->
    _ = delete(Row),
    _ = cli(Row, ["backup", "restore", path(Row, Event), "--sandbox", id(Row)]),
    ?assertEqual(2, there(Row, fun(Server) -> call(Server, add) end)),
    Row.

%% The target runs the same id without a policy. The source has only the record.
merge(#row{node = Source, config = Config} = Row) ->
    Merged = Row#row{node = start("target", #{}, Config)},
    ok = install(Merged),
    1 = there(Merged, fun(Server) -> call(Server, add) end),
    _ = delete(Row),
    Nodes = [Source, Merged#row.node],
    #{cluster := Target} = ct_nodes:look(Merged#row.node),
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, ?WAIT_MS),
    ?assertMatch(#{cluster := Target}, ct_nodes:look(Merged#row.node)),
    true = there(Merged, fun(Server) -> await_isolated(quorate_server:id(Server)) end),
    Merged.

restart_of_the_member(#row{node = Node} = Row) ->
    _ = delete(Row),
    ok = on(Node, fun() -> application:stop(quorate) end),
    _ = run(Node, #{}),
    Row.

restore_of_a_cluster(#row{module = Event, config = Config} = Row) ->
    _ = delete(Row),
    _ = cli(Row, ["backup", "create", path(Row, Event), "--final"]),
    Restored = Row#row{node = start("restored", #{await_restore => true}, Config)},
    ok = install(Restored),
    _ = cli(Restored, ["backup", "restore", path(Row, Event)]),
    Restored.

%% The new release asks for more, and the old release for no isolation.
rollback(#row{node = #{node := Old} = Node, config = Config} = Row) ->
    New = release("2", boot("new", Config)),
    ok = install(Row#row{node = New, options = #{app => lodgers, isolation => wide(Row)}}),
    _ = ct_nodes:run_application(New, [{member, {existing, [ct_nodes:own_member(Old)]}}]),
    Status = fun() ->
                     {ok, #{status := Now}} = quorate_deployment:await(lodgers, ?WAIT_MS),
                     Now
             end,
    healthy = on(Node, fun() ->
        Options = #{canary => 100, min_healthy_time => 0, auto_revert => false},
        true = await(deployed, fun() ->
            element(1, quorate_deployment:start(lodgers, Options)) =:= ok
        end, ?WAIT_MS),
        Status()
    end),
    InNew = reads(Row),
    rolled_back = there(Row, fun(Server) ->
        ok = call(Server, delete),
        {ok, _} = quorate_deployment:rollback(lodgers, #{revert_state => true}),
        Status()
    end),
    ?assertNot(InNew),
    Row.

adoption(#row{node = #{node := Former} = Node, config = Config} = Row) ->
    _ = delete(Row),
    #{cluster := Cluster} = quorate_ct:call(Node, erpc, call, [ct_nodes:own_member(Former),
                                                               store_manager, status, []]),
    Adopted = Row#row{node = start("heir", #{await_restore => true}, Config)},
    ok = install(Adopted),
    Adopt = ["store", "adopt", "--cluster", binary_to_list(Cluster), "--force"],
    true = await(adopted, fun() -> element(1, run_cli(Adopted, Adopt)) =:= 0 end, ?WAIT_MS),
    Adopted.

%% Other cases

a_tightened_policy(Config) ->
    Plain = #row{config = Config, node = ?config(node, Config), module = tightened},
    Row = Plain#row{options = #{isolation => wide(Plain)}},
    Change = fun(Policy) ->
                     true = on(Row#row.node, fun() -> change(id(Row), Policy) end)
             end,
    ok = install(Row),
    1 = there(Row, fun(Server) -> call(Server, add) end),
    ?assert(reads(Row)),
    Change((wide(Row))#{memory => 300}),
    ?assertEqual([], records(Row)),
    Change(?STRICT),
    ?assertMatch([#{exists := true, isolation := #{read := []}}], records(Row)),
    ?assertNot(reads(delete(Row))),
    Change(wide(Row)),
    ?assert(reads(delete(Row))).

a_policy_of_code(Config) ->
    Row = follows_its_code(start("code", #{}, Config), Config),
    ?assert(reads(deploy(Row#row{options = #{name => follower, isolation => wide(Row)}}))),
    ?assertEqual([], records(Row)).

%% Its code gains a policy, and then a stricter one together with another module.
follows_its_code(Node, Config) ->
    Plain = #row{config = Config, node = Node, module = follower},
    ok = install(Plain),
    1 = there(Plain, fun(Server) -> call(Server, add) end),
    Wide = deploy(Plain#row{options = #{isolation => wide(Plain)}}),
    ?assert(reads(Wide)),
    Renamed = rename(Wide, #{isolation => ?STRICT}),
    ?assertNot(reads(Renamed)),
    ?assertEqual([], records(Renamed)),
    Renamed.

records_are_listed_and_removed(Config) ->
    Row = #row{config = Config, node = ?config(node, Config), module = listed},
    Id = id(Row),
    ok = install(Row),
    ok = there(Row, fun(Server) ->
        1 = call(Server, add),
        quorate:enforce_sandbox_isolation(Id, ?STRICT#{network => "db.example:5432"})
    end),
    _ = delete(Row),
    ?assertMatch([#{exists := false, isolation := #{network := [<<"db.example:5432">>]}}],
                 records(Row)),
    ?assertMatch({match, _}, re:run(cli(Row, ["isolation", "list"]), "listed/1 +no .*db.example")),
    ?assertEqual({error, {badarg, isolation}}, on(Row#row.node, fun() ->
        quorate:create_sandbox(Id, {ct_isolated, start_link, []},
                               #{mode => available, timeout => ?WAIT_MS})
    end)),
    Backup = fun(Function, Args) ->
        Member = ct_nodes:own_member(map_get(node, Row#row.node)),
        on(Row#row.node, fun() ->
            quorate_call:at(Member, backup_manager, Function, Args, ?WAIT_MS)
        end)
    end,
    [{Name, import_policies, Table}] = Backup(tables, []),
    ?assertEqual({ok, Table}, Backup(table, [#{name => Name}])),
    ?assertEqual({error, not_found}, Backup(table, [#{name => <<"configuration">>}])),
    ?assertEqual({error, unsupported}, Backup(import_table, [#{name => <<"revocations">>}])),
    _ = cli(Row, ["isolation", "remove", Id]),
    ok = Backup(import_table, [#{name => Name, bytes => Table}]),
    ?assertMatch([#{exists := false}], records(Row)),
    _ = cli(Row, ["isolation", "remove", Id]),
    ?assertEqual([], records(Row)),
    ?assertMatch({78, _, _}, run_cli(Row, ["isolation", "remove", Id])),
    ?assert(reads(Row)),
    await(audited, fun() ->
        re:run(cli(Row, ["audit"]), "remove_enforced_policy.*listed/1") =/= nomatch
    end, ?WAIT_MS).

%% A member takes the values that a worker takes, and reads them alike.
values_by_rpc(Config) ->
    #{node := Name} = Node = ?config(node, Config),
    Values = [{memory, [64, 192, 1048577, -1, 1.5, "1 GiB", <<" 300mb ">>, "64 MiB", "many", nil]},
              {cpu, [9, 10, infinity, "10"]},
              {priority, [high, "Normal", <<"low">>, 1]},
              {on_violation, [stop, "REPORT", kill]},
              {read, ["/", "/a//b/./", ["/a", <<"/b">>], "a", ["/a/../b"], "/proc/1", ["/devices"],
                      [], [a], [<<"/a", 0>>], [<<"/", 255>>], "/\x{e9}\x{4e16}", ["/a" | b]]},
              {send, [a, [b, 'Elixir.A', <<" c">>], "a", [], [<<>>], {a, b}, 1, [a | b]]},
              {code, [<<"/a">>, [[$/, <<"b">>]], {a, b}]},
              {network, ["A.example:443", "a.example", "a.example:0", "a.example:65536", "*:1",
                         "*.example.:1", "a..b:1", "1.2.3:1", "1.2.3.4/24:1", "1.2.3.4/33:1",
                         "1.2.3.256:1", "a/8:1", "[FD00::5]:1", "[fd00::/8]:1", "[1::2::3]:1",
                         "[::ffff:1.2.3.4]:1", "[1:2:3:4:5:6:7:8]:1", "[1:2:3:4:5:6:7]:1",
                         {"a.example", 1}, [{localhost, 1}, {{10, 0, 0, 1}, 2}], {{1, 2}, 3},
                         {"a.example", "1"}, "https://a.example:443"]},
              {functions, [#{f => {m, f, "ab"}}, [{f, {m, f, []}}, {f, {m, g, []}}], [], [f],
                           #{f => {m, f, 1}}, #{"f" => {m, f, []}}, #{f => {m, f, [a | b]}}]}],
    Member = ct_nodes:own_member(Name),
    on(Node, fun() ->
        ok = sleeper(values),
        Stored = fun(Policy) ->
            ok = erpc:call(Member, isolation_enforcer, enforce_sandbox_isolation, [values, #{}]),
            case erpc:call(Member, quorate, change_sandbox, [values, #{isolation => Policy}]) of
                ok ->
                    [Read] = [P || #{id := <<"values">>, isolation := P}
                                       <- quorate:enforced_policies()],
                    ok = erpc:call(Member, quorate, change_sandbox, [values, #{isolation => #{}}]),
                    {ok, Read};
                {error, {badarg, {isolation, {Key, _}}}} ->
                    {error, Key}
            end
        end,
        [?assertEqual({Key, Value, case quorate_policy:parse(#{Key => Value}) of
                                       {ok, Policy} -> {ok, Policy};
                                       {error, _} -> {error, Key}
                                   end},
                      {Key, Value, Stored(#{Key => Value})})
         || {Key, All} <- Values, Value <- All]
    end).

the_limit(Config) ->
    #{node := Name} = Node = start("full", #{}, Config),
    Member = ct_nodes:own_member(Name),
    on(Node, fun() ->
        Warns = fun() ->
            #{findings := Findings} = erpc:call(Member, health_checker, perform_health_check, []),
            [policies_filling] =:= [F || #{name := policies_filling = F} <- Findings]
        end,
        Enforce = fun(N) ->
            Id = 100 + N,
            ok = sleeper(Id),
            quorate:enforce_sandbox_isolation(Id, #{functions => #{f => {m, f, [<<N:112000>>]}}})
        end,
        [ok = Enforce(N) || N <- lists:seq(1, 28)],
        ?assertNot(Warns()),
        [ok = Enforce(N) || N <- lists:seq(29, 33)],
        true = await(warned, Warns, ?WAIT_MS),
        ?assertEqual([ok, ok, ok, ok, {error, too_many_policies}],
                     [Enforce(N) || N <- lists:seq(34, 38)]),
        ?assertEqual([], [P || {ok, #{isolation := P}} <- [quorate:explain(138)]]),
        [ok = quorate:stop_sandbox(100 + N) || N <- lists:seq(1, 37)],
        ?assertEqual(37, length(quorate:enforced_policies())),
        ok = quorate:remove_enforced_policy(101),
        ?assertEqual(ok, quorate:enforce_sandbox_isolation(138, #{}))
    end).

%% On a node

sleeper(Id) ->
    {ok, _} = ct_isolated:create(Id, none, #{checkpoint => #{}}),
    ok = quorate:sleep(Id),
    true = await(asleep, fun() ->
        [sleeping] =:= [Status || {ok, #{status := Status}} <- [quorate:sandbox(Id)]]
    end, ?WAIT_MS),
    ok.

%% Returns once the sandbox has restarted under the policy.
change(Id, Given) ->
    ok = quorate:change_sandbox(Id, #{isolation => Given}),
    {ok, Policy} = quorate_policy:parse(Given),
    await({in_force, Id}, fun() ->
        [Policy] =:= [P || {ok, #{isolation := P, enforcement := _}} <- [quorate:explain(Id)]]
    end, ?WAIT_MS).

await_isolated(Id) ->
    await({isolated, Id},
          fun() -> [] =/= [E || {ok, #{enforcement := E}} <- [quorate:explain(Id)]] end, ?WAIT_MS).

%% Nodes

start(Name, Settings, Config) -> run(boot(Name, Config), Settings).

boot(Name, Config) -> ct_nodes:boot(?config(context, Config), Name).

run(#{node := Name} = Node, Settings) ->
    _ = ct_nodes:run_application(Node, [{settings, Settings}]),
    true = await({Name, has_its_version}, fun() ->
        #{version := Version, known := Known} = version(Node),
        Version =:= Known
    end, ?WAIT_MS),
    Node.

version(#{node := Name} = Node) ->
    quorate_ct:call(Node, erpc, call,
                    [ct_nodes:own_member(Name), quorum_manager, cluster_version, []]).

release(Vsn, Node) ->
    Apps = #{lodgers => #{vsn => Vsn, modules => [rollback]}},
    ok = quorate_ct:call(Node, test_release, install, [Apps]),
    Node.

on(Node, Fun) -> quorate_ct:call(Node, erlang, apply, [Fun, []], infinity).

%% Rows

there(#row{node = Node, module = Module}, Fun) -> on(Node, fun() -> Fun({Module, 1}) end).

id(#row{module = Module}) -> atom_to_list(Module) ++ "/1".

path(#row{config = Config}, Name) -> filename:join(maps:get(work, ?config(context, Config)), Name).

code_dir(#row{node = #{name := Name}} = Row) -> path(Row, Name ++ "-code").

wide(#row{config = Config}) -> ?STRICT#{read => [filename:dirname(?config(canary, Config))]}.

install(#row{node = Node, module = Module, options = Options} = Row) ->
    Dir = code_dir(Row),
    on(Node, fun() -> ct_file_reader:install(Dir, Module, Options) end).

%% Starts the server twice with the new code: the first start may store its policy.
deploy(Row) ->
    true = there(Row, fun ct_file_reader:restart/1),
    ok = install(Row),
    _ = reads(Row),
    true = there(Row, fun ct_file_reader:restart/1),
    Row.

rename(#row{node = Node, module = Module} = Row, Options) ->
    true = there(Row, fun ct_file_reader:restart/1),
    Dir = code_dir(Row),
    ok = on(Node, fun() -> ct_file_reader:uninstall(Dir, Module) end),
    %% The node's latest search for modules is from just before the new one arrives.
    missing = on(Node, fun() ->
        quorate_server_finder:find(<<"missing/1">>, #{module => missing, scope => <<>>})
    end),
    Renamed = Row#row{module = list_to_atom(atom_to_list(Module) ++ "_2"),
                      options = Options#{name => Module}},
    ok = install(Renamed),
    Renamed.

reads(#row{config = Config} = Row) ->
    Canary = ?config(canary, Config),
    there(Row, fun(Server) -> reads(Server, Canary) end).

records(Row) ->
    there(Row, fun(Server) ->
        [Record || #{id := Id} = Record <- quorate:enforced_policies(),
                   Id =:= quorate_server:id(Server)]
    end).

cli(Row, Args) ->
    {Status, Output, Errors} = run_cli(Row, Args),
    ?assertEqual({Args, 0}, {Args, Status}, Errors),
    Output.

run_cli(#row{node = #{node := Name}, config = Config} = Row, Args) ->
    ct_backup:run(?config(context, Config),
                  [{"QUORATE_TARGET", atom_to_list(ct_nodes:own_member(Name))},
                   {"QUORATE_COOKIE_FILE", path(Row, "cookie")}], Args).
