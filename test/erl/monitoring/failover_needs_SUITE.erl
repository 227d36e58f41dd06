%% SPDX-License-Identifier: Apache-2.0
%% What a failover needs is tried beforehand, and health tells of limits and settings that will
%% stop a cluster. Health's times are a fifteenth of the default.
-module(failover_needs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_site, [cli/3, details/3, gate/4, note_details/3, refuses/4, warnings/2]).

-define(THREE, ["a", "b", "c"]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, connections}, {group, others}].

groups() ->
    [{connections, [parallel], [the_database_refuses_new_connections, two_workers_are_cut_apart,
                                pings_connect_nothing, pings_connect_nothing_over_tls,
                                a_failed_call_connects_no_others]},
     {others, [parallel], [a_label_on_one_worker, standbys_fill_a_member,
                           other_tables_fill, a_collector_hangs, a_scheduler_goes_offline]}].

init_per_testcase(Case, Config) -> [{site, ct_site:open(Case, kind(Case))} | Config].

end_per_testcase(Case, Config) ->
    ct_site:close(?config(site, Config), filename:join(?config(priv_dir, Config), Case)).

kind(the_database_refuses_new_connections) -> #{store => postgres, window_ms => 12000};
kind(two_workers_are_cut_apart) -> #{members => standalone};
kind(pings_connect_nothing) -> #{members => standalone};
kind(pings_connect_nothing_over_tls) -> #{members => standalone, tls => true};
kind(a_failed_call_connects_no_others) -> #{members => standalone};
kind(_) -> #{}.

%% Connections

%% Writes go on over the open connections, and deployments hear of no trouble. The pause after a
%% rejected login is longer than the last gate waits, so that gate has to reach all members.
the_database_refuses_new_connections(Config) ->
    {Site, [A, B, _]} = start(Config, ?THREE, []),
    Add = fun() -> on(A, fun() -> ct_shop:call(server, cart, add, 60000) end) end,
    {ok, 1} = Add(),
    [begin
         _ = ct_site:refuse_connections(Site, How),
         ?awaitMatch([_, _, _], details(Site, B, postgres_cannot_connect)),
         ok = refuses(Site, B, "tolerance", ["new connection.*", Cause, ".*`--for replicas`"]),
         ?assertMatch({0, _}, gate(Site, B, "replicas", 60)),
         ?assertMatch({ok, _}, Add()),
         ?assertEqual([postgres_cannot_connect], warnings(Site, B) -- [leader_changes]),
         _ = ct_site:allow_connections(Site),
         ?assertMatch({0, _}, gate(Site, B, "tolerance", 60))
     end || {How, Cause} <- [{password, "password authentication failed"}, {full, "too many"}]].

%% No call crosses the cut, so placement must not notice it.
two_workers_are_cut_apart(Config) ->
    {Site, [A, B, C]} = start(Config, ?THREE, []),
    ok = ct_site:cut(B, C),
    ?awaitMatch([{<<"b@", _/binary>>, <<"count: 1, for example c@", _/binary>>},
                 {<<"c@", _/binary>>, <<"count: 1, for example b@", _/binary>>}],
                lists:sort(details(Site, A, workers_apart))),
    ok = refuses(Site, A, "tolerance", "[bc]@.* can't connect to other workers"),
    ?assertNot(is_map_key(unreachable, quorate_ct:call(B, quorate_unreachable, summary, []))),
    ok = ct_site:mend(B, C),
    ?assertMatch({0, _}, gate(Site, A, "tolerance", 60)).

%% The finding takes several rounds of pings.
pings_connect_nothing(Config) ->
    {#{context := Context} = Site, [A, B, C] = Nodes} = start_apart(Config),
    [ok = on(Node, fun() -> logger:set_primary_config(level, notice) end) || Node <- Nodes],
    Log = ct_fleet:log(Context, A),
    ok = ct_site:cut(B, C),
    ?awaitMatch([{<<"b@", _/binary>>, <<"count: 1", _/binary>>},
                 {<<"c@", _/binary>>, <<"count: 1", _/binary>>}],
                lists:sort(details(Site, A, workers_apart))),
    ok = ct_site:mend(B, C),
    ?assertMatch({0, _}, gate(Site, A, "tolerance", 60)),
    ?assertEqual([[], [], []], [quorate_ct:call(Node, erlang, nodes, []) || Node <- Nodes]),
    ?assertEqual(Log, ct_fleet:log(Context, A)).

pings_connect_nothing_over_tls(Config) -> pings_connect_nothing(Config).

%% Neither the report of the failed call nor its end makes a connection, as `a' is idle.
a_failed_call_connects_no_others(Config) ->
    {Site, [A, B, #{node := Apart} = C] = Nodes} = start_apart(Config),
    Tell = fun(Verb) ->
        [{0, _} = cli(Site, C, ["worker", Verb, atom_to_list(Name)]) || #{node := Name} <- [A, B]]
    end,
    Tell("cordon"),
    {ok, _} = on(C, fun() -> ct_shop:call(server, cart, add, 60000) end),
    Tell("uncordon"),
    ok = ct_site:cut(B, C),
    ?assertMatch({error, _}, on(B, fun() -> ct_shop:call(server, cart, add, 2000) end)),
    Reported = fun() -> quorate_ct:call(B, quorate_node_table, unreachable, []) end,
    ?awaitMatch([Apart], Reported()),
    ok = ct_site:mend(B, C),
    ?awaitMatch([], Reported()),
    ?assertMatch({0, _}, gate(Site, A, "tolerance", 60)),
    ?assertEqual([[], [], []], [quorate_ct:call(Node, erlang, nodes, []) || Node <- Nodes]).

%% Others

a_label_on_one_worker(Config) ->
    {Site, [A, B, _]} = start(Config, ?THREE, []),
    Label = fun(#{node := Node}) ->
        {0, _} = cli(Site, A, ["worker", "label", atom_to_list(Node), "gpu=yes"])
    end,
    Label(A),
    ok = on(A, fun() -> ct_shop:open_room(gpu, #{placement => #{required => #{gpu => yes}}}) end),
    ?awaitMatch([{<<"a@", _/binary>>, <<"gpu=yes; sandboxes: 1">>}],
                note_details(Site, B, label_on_one_worker)),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)),
    Label(B),
    ?awaitMatch([], note_details(Site, B, label_on_one_worker)).

standbys_fill_a_member(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{settings, #{requests_max => 100}}]),
    Epoch = on(Node, fun() ->
        {ok, #{epoch := Held}} = quorate:acquire_lock(mailer, #{ttl => 60000}),
        [spawn(quorate, await_unlock, [mailer, Held]) || _ <- lists:seq(1, 40)],
        Held
    end),
    ?awaitMatch([{_, <<"lock_waits: 40 of 50">>}], details(Site, Node, calls_filling)),
    {0, Table} = cli(Site, Node, ["capacity"]),
    [?assertMatch({match, _}, re:run(Table, Row, [multiline]))
     || Row <- ["^locks +- +1 +100000 +- +-$", "^lock_waits +\\S+ +40 +50 "]],
    ok = on(Node, fun() -> quorate:release_lock(mailer, Epoch) end),
    ?awaitMatch([], details(Site, Node, calls_filling)).

other_tables_fill(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    {ok, _} = on(Node, fun() ->
        [{ok, _} = quorate:subscribe(partition, spawn(timer, sleep, [infinity]))
         || _ <- lists:seq(1, 205)],
        Keys = [integer_to_binary(N) || N <- lists:seq(1, 3300)],
        quorate_config_sync:set(maps:from_keys(Keys, on))
    end),
    ?awaitMatch([{_, <<"config_values: 3300 of 4096">>}], details(Site, Node, config_filling)),
    ?awaitMatch([{_, <<"subscribers: 205 of 256">>}], details(Site, Node, subscribers_filling)).

%% OTP's handler writes to a device that has stopped answering. Its callers wait for 5 s at most,
%% and in the mode `async' not at all.
a_collector_hangs(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    Device = on(Node, fun() ->
        Hung = spawn(timer, sleep, [infinity]),
        ok = logger:add_handler(collector, logger_std_h, #{config => #{type => {device, Hung}}}),
        spawn(fun() -> [logger:error("line ~b", [N]) || N <- lists:seq(1, 50)] end),
        Hung
    end),
    ?awaitMatch([{<<"a@", _/binary>>, _}], note_details(Site, Node, log_blocked)),
    true = quorate_ct:call(Node, erlang, exit, [Device, kill]),
    ?awaitMatch([], note_details(Site, Node, log_blocked)).

a_scheduler_goes_offline(Config) ->
    #{context := Context} = Site = ?config(site, Config),
    Node = ct_nodes:run_application(ct_nodes:boot(Context, "a", #{args => ["+S", "2:2"]}), []),
    ?assertMatch({0, _}, gate(Site, Node, "ready", 60)),
    2 = quorate_ct:call(Node, erlang, system_flag, [schedulers_online, 1]),
    ?awaitMatch([{<<"a@", _/binary>>, _}], details(Site, Node, scheduler_offline)),
    1 = quorate_ct:call(Node, erlang, system_flag, [schedulers_online, 2]),
    ?awaitMatch([], details(Site, Node, scheduler_offline)).

%% Helpers

start(Config, Names, Settings) ->
    Site = ?config(site, Config),
    {Site, ct_site:start(Site, Names, ct_shop:site_options(Settings))}.

%% Workers that only share their members. The last one connects only when it is told to.
start_apart(Config) ->
    Site = ?config(site, Config),
    #{prepare := Prepare} = Options = ct_shop:site_options([]),
    Once = fun() -> ok = application:set_env(kernel, dist_auto_connect, once), Prepare() end,
    Start = fun({Name, Its}) -> ct_site:start_node(Site, #{name => Name, options => Its}, []) end,
    [A | _] = Nodes = ct_fleet:each(Start, [{"a", Options}, {"b", Options},
                                            {"c", Options#{prepare := Once}}]),
    ?assertMatch({0, _}, gate(Site, A, "tolerance", 90)),
    ?awaitMatch([_, _, _], [Up || #{up := true} = Up <- on(A, fun quorate:workers/0)]),
    {Site, Nodes}.
