%% SPDX-License-Identifier: Apache-2.0
%% A new node looks for its cluster before it bootstraps one. No test connects nodes for that.
-module(peer_search_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4]).

-define(HERE, "127.0.0.1").
-define(QUERY, "nodes.svc.test").
-define(SOON, {bootstrap_wait, 0}).

suite() -> [{timetrap, {minutes, 2}}].

all() ->
    [settings, any_names, another_cookie, a_restore_beside_another_cookie,
     a_cluster_without_a_majority, no_peer, dns_fails,
     a_dns_error_is_no_empty_answer,
     a_frozen_peer, wrong_answers, over_tls, an_adoption_waits_for_the_search].

init_per_testcase(Case, Config) ->
    ok = test_dns:start(?HERE),
    ok = test_dns:put(?QUERY, [?HERE]),
    case Case of
        an_adoption_waits_for_the_search -> ct_database:open(Case, Config);
        _ -> [{context, quorate_ct:start(Case)} | Config]
    end.

end_per_testcase(_, Config) ->
    ok = test_dns:stop(),
    ct_cluster:stop(Config).

settings(_) ->
    Read = fun(Settings, Query) ->
        Defaults = #{data_dir => fun(_) -> "d" end, host => fun(_) -> ?HERE end,
                     owner => fun(_) -> none end, dns_query => Query},
        case quorate_app_settings:read(Settings, 'a@h', Defaults) of
            {ok, #{peers := #{hosts := Hosts}}} -> Hosts;
            {ok, _} -> [];
            {error, "quorate: peers" ++ _} -> error
        end
    end,
    [?assertEqual(Hosts, Read(Settings, Query), {Settings, Query})
     || {Settings, Query, Hosts} <-
            [{[], "", []}, {[], "ignore", []}, {[], "${APP}.test", []},
             {[], "\"a.test, b.test.\"\r\n", ["a.test", "b.test."]},
             {[{peers, nil}], "a", ["a"]}, {[{peers, []}], "a", []}, {[{peers, false}], "a", []},
             {[{peers, <<"b,[::1]">>}, {peers_timeout, "5s"}], "a", ["::1", "b"]},
             {[{peers, [{127, 0, 0, 1}, <<"b">>]}], "", [?HERE, "b"]},
             {[{member, {existing, [q@h]}}], "a", []}, {[{join, "q@h=h:1"}], "a", []},
             {[{join, "q@h=h:1"}, {peers, "a"}], "", error}, {[{peers, "app@h"}], "", error},
             {[{peers, "h:4369"}], "", error}, {[{peers, 1}], "", error},
             {[{peers_timeout, "soon"}], "", error}]].

%% Neither the node's name nor its member's can be guessed from the address.
any_names(Config) ->
    ok = test_dns:put("pod.svc.test", [?HERE]),
    Old = start(Config, "app-1", #{place => #{host => "pod.svc.test"}},
                [{peers, []}, {name, 'q@pod.svc.test'}]),
    Box = ct_nodes:create(Old, box),
    Plain = boot(Config, "plain", #{cookie => other}),
    Foreign = start(Config, "foreign", #{}, [{cluster, staging}, ?SOON]),
    _ = ct_nodes:create(Foreign, box),
    %% The name is completed by the search domain.
    New = start(Config, "app-2", #{}, [{peers, "nodes"}, ?SOON]),
    ok = first_answer(New, Box),
    ?assertEqual([[maps:get(node, Old)], [], []],
                 [call(Node, erlang, nodes, []) || Node <- [New, Foreign, Plain]]),
    await_search(New, none).

another_cookie(Config) ->
    Old = start(Config, "old", #{cookie => other}, [{peers, []}]),
    Box = ct_nodes:create(Old, box),
    Settings = [?SOON, {peers_timeout, 0}],
    [First, Second] = [start(Config, Name, #{}, Settings) || Name <- ["newa", "newb"]],
    ok = await_log(Config, First, "old at 127.0.0.1 .it has another cookie.*RELEASE_COOKIE"),
    true = await(finding, fun() ->
        has(cli(Config, First, ["health"]), "peer_refuses") orelse timer:sleep(200)
    end),
    ?assert(has(cli(Config, First, ["probe", "ready"]), "refuses this node")),
    %% Its disk has files now, and still counts as empty.
    ok = call(Second, application, stop, [quorate]),
    _ = ct_nodes:run_application(Second, []),
    [ok = is_held(Config, Node, refused) || Node <- [Second, First]],
    [ok = ct_fleet:stop(Nodes) || Nodes <- [[First, Second], [Old]]],
    _ = start(Config, "old", #{}, []),
    first_answer(start(Config, "newa", #{}, [?SOON]), Box).

%% The member that refuses is standalone.
a_restore_beside_another_cookie(Config) ->
    Context = ?config(context, Config),
    _ = quorate_ct:await_leader(boot(Config, "client", #{}), quorate_ct:members(Context, ["q"])),
    New = start(Config, "new", #{cookie => other}, [?SOON, {settings, #{await_restore => true}}]),
    ok = await_log(Config, New, "bootstraps a new, empty cluster.*q at 127.0.0.1 .it has another"),
    true = ct_nodes:await_one([New]).

%% It begins with a first deployment, in which empty nodes find only each other.
a_cluster_without_a_majority(Config) ->
    Booted = [boot(Config, Name, #{}) || Name <- ["a", "b", "c"]],
    [A | Lost] = Old = ct_fleet:each(fun(Node) -> ct_nodes:run_application(Node, []) end, Booted),
    true = ct_nodes:await_one(Old),
    ok = ct_fleet:await_members(A, Old, []),
    Box = ct_nodes:create(A, box),
    [ok = quorate_ct:kill_node(?config(context, Config), Node) || Node <- Lost],
    true = await(no_majority, fun() -> not maps:get(quorum, ct_nodes:look(A)) end),
    New = start(Config, "new", #{}, [?SOON]),
    ok = await_log(Config, New, "the other cluster has no majority"),
    ok = timer:sleep(21000), % without `peers' the wait ends after 30 s
    ok = is_held(Config, New, other_cluster),
    _ = [start(Config, Name, #{}, []) || #{name := Name} <- Lost],
    first_answer(New, Box).

%% An unknown name, a host without a port mapper, and the node itself.
no_peer(Config) ->
    Node = start(Config, "alone", #{},
                 [{peers, ["none.svc.test", "127.0.0.2", ?QUERY]}, {peers_timeout, "10m"}]),
    _ = ct_nodes:create(Node, box),
    await_search(Node, none).

dns_fails(Config) ->
    Old = start(Config, "old", #{}, [{peers, []}]),
    Box = ct_nodes:create(Old, box),
    ok = test_dns:put(?QUERY, servfail),
    Patient = start(Config, "patient", #{}, [?SOON, {peers, "nodes"}, {peers_timeout, "10m"}]),
    ok = is_held(Config, Patient, unanswered),
    ok = test_dns:put(?QUERY, silent),
    Hasty = start(Config, "hasty", #{}, [{peers_timeout, 1000}]),
    ok = await_log(Config, Hasty, "bootstraps a new, empty cluster.*DNS for " ?QUERY " .timeout"),
    Second = ct_nodes:create(Hasty, second),
    ok = test_dns:put(?QUERY, [?HERE]),
    true = ct_nodes:await_one([Old, Patient, Hasty]),
    [ok = ct_nodes:kept(Patient, Kept) || Kept <- [Box, Second]].

a_dns_error_is_no_empty_answer(Config) ->
    Node = boot(Config, "asks", #{}),
    Search = fun() ->
        Settings = #{own => 'q@h', name => <<"default">>},
        element(1, call(Node, quorate_peer_search, run, [[?QUERY], Settings, #{}]))
    end,
    ok = test_dns:put(?QUERY, refused),
    ?assertMatch([{unanswered, <<"DNS for ", ?QUERY>>, _}], Search()),
    ok = test_dns:stop(),
    ?assertMatch([{unanswered, <<"DNS for ", ?QUERY>>, _}], Search()).

a_frozen_peer(Config) ->
    Old = start(Config, "old", #{}, [{peers, []}]),
    Box = ct_nodes:create(Old, box),
    ok = call(Old, sys, suspend, [net_kernel]),
    New = start(Config, "new", #{}, [?SOON]),
    ok = is_held(Config, New, unanswered),
    ok = call(Old, sys, resume, [net_kernel]),
    first_answer(New, Box).

%% Something else listens on the port of the port mapper, and never stops talking.
wrong_answers(Config) ->
    #{epmd_port := Port} = ?config(context, Config),
    {ok, Listener} = gen_tcp:listen(Port, [{ip, {127, 0, 0, 2}}]),
    _ = spawn(fun Serve() ->
        [{gen_tcp:send(Socket, binary:copy(<<"name ", 255>>, 20000)), Serve()}
         || {ok, Socket} <- [gen_tcp:accept(Listener)]]
    end),
    Node = start(Config, "new", #{}, [?SOON, {peers, "127.0.0.2"}, {peers_timeout, 500}]),
    ok = await_log(Config, Node, "bootstraps a new, empty cluster.*epmd at 127.0.0.2"),
    ct_nodes:kept(Node, ct_nodes:create(Node, box)).

over_tls(Plain) ->
    Context = ct_tls:over_tls(?config(context, Plain)),
    Start = fun(Name) ->
        _ = ct_tls:issue(Context, Name ++ "@localhost", "member"),
        Dir = ct_tls:issue(Context, "quorate-" ++ Name ++ "@localhost", "member"),
        Tls = maps:map(fun(_, File) -> filename:join(Dir, File) end,
                       #{cert_file => "cert.pem", key_file => "key.pem", ca_file => "ca.pem"}),
        start([{context, Context}], Name, #{}, [?SOON, {tls, Tls}])
    end,
    Box = ct_nodes:create(Start("old"), box),
    ok = first_answer(Start("new"), Box),
    is_held(Plain, start(Plain, "plain", #{}, [?SOON]), refused).

an_adoption_waits_for_the_search(Config) ->
    Node = start(Config, "app", #{}, [?SOON, {peers_timeout, 0}, {adopt_after, "5s"}]),
    Box = ct_database:fill(Node, box),
    ok = test_dns:put(?QUERY, servfail),
    _ = ct_database:await_status(ct_database:replace(Config, Node, []), held, "doesn't answer"),
    ok = test_dns:put(?QUERY, [?HERE]),
    _ = ct_database:await_status(Node, ready),
    ct_nodes:kept(Node, Box).

%% Internals

start(Config, Name, Options, Settings) ->
    ct_nodes:run_application(boot(Config, Name, Options), Settings).

boot(Config, Name, Options) ->
    #{work := Work, env := Env} = Context = ?config(context, Config),
    Node = ct_nodes:boot(Context#{env := [{"DNS_CLUSTER_QUERY", ?QUERY} | Env]}, Name,
                         Options#{prefix => test_dns:prefix(Work, ?HERE)}),
    ok = call(Node, logger, set_primary_config, [level, notice]),
    ok = call(Node, logger, remove_handler, [default]),
    ok = call(Node, logger, add_handler,
              [default, logger_std_h, #{config => #{type => standard_error}}]),
    Node.

%% A cluster of its own would answer `not_found'.
first_answer(Node, {Id, _} = Box) ->
    ?assertMatch({ok, _}, quorate_ct:retry(answer, [no_quorum, timeout, no_member], fun() ->
        call(Node, quorate, sandbox, [Id])
    end)),
    ct_nodes:kept(Node, Box).

is_held(Config, #{node := Name} = Node, Word) ->
    ok = await_search(Node, Word),
    Args = [<<"early">>, ct_counter:spec(), #{timeout => 1500}],
    ?assertEqual({error, no_quorum}, call(Node, quorate, create_sandbox, Args)),
    ?assertEqual({error, no_quorum},
                 call(Node, rpc, call, [ct_nodes:own_member(Name), quorate, create_sandbox, Args])),
    ?assertMatch(#{members := 1, leases := 0, has_data := false}, ct_nodes:look(Node)),
    ?assertMatch({75, _, _}, cli(Config, Node, ["probe", "ready"])).

await_search(Node, Word) ->
    true = await(Word, fun() -> call(Node, quorate_node_table, peer_search, []) =:= Word end),
    ok.

await_log(Config, Node, Pattern) -> ct_fleet:await_log(?config(context, Config), Node, Pattern).

cli(Config, Node, Words) -> ct_fleet:cli(?config(context, Config), Node, Words).

has({_, Output, Errors}, Text) -> has([Output, Errors], Text);
has(Output, Text) -> string:find(Output, Text) =/= nomatch.
