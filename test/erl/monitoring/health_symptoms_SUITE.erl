%% SPDX-License-Identifier: Apache-2.0
%% What callers see, health and `quorate wait' have to see too. Health's times are a fifteenth of
%% the default. The cases mostly wait, so they run in parallel.
-module(health_symptoms_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_shop, [site_options/1]).
-import(ct_site, [cli/3, details/3, gate/4, notes/2, refuses/4, warnings/2]).

-define(THREE, ["a", "b", "c"]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [{group, short}, {group, long}, full_load_and_a_rolling_deployment].

groups() ->
    [{short, [parallel], [forgotten_cordons, calls_by_name_time_out, a_timer_is_late,
                          a_blocked_log_keeps_no_lease_waiting]},
     {long, [parallel], [calls_to_a_looked_up_pid_time_out, the_callers_mistakes_are_no_finding,
                         a_start_with_timers_hangs, readiness_follows_the_members_lease,
                         a_nodes_certificate_expires, a_hung_database_fails_only_tolerance,
                         a_pending_takeover_fails_only_ready, an_empty_node_beside_a_lost_majority,
                         a_cordon_holds_the_needed_capacity, locks_need_no_worker]}].

init_per_testcase(Case, Config) -> [{site, ct_site:open(Case, kind(Case))} | Config].

end_per_testcase(Case, Config) ->
    ct_site:close(?config(site, Config), filename:join(?config(priv_dir, Config), Case)).

kind(a_nodes_certificate_expires) -> #{members => standalone, tls => true};
kind(a_hung_database_fails_only_tolerance) -> #{store => postgres};
kind(a_pending_takeover_fails_only_ready) -> #{store => postgres};
kind(_) -> #{}.

%% Cordons

forgotten_cordons(Config) ->
    {Site, [A, B, C]} = start(Config, ?THREE, []),
    Label = fun(Node) -> {0, _} = cli(Site, A, ["worker", "label", name(Node), "gpu=yes"]) end,
    Label(C),
    ok = on(A, fun() ->
        ok = ct_shop:open_room(gpu, #{placement => #{required => #{gpu => yes}}}),
        ct_shop:open_room(plain, #{})
    end),
    %% Only one worker has the label, so no uncordon would help.
    {0, _} = cli(Site, A, ["worker", "drain", name(A)]),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)),
    ?awaitMatch(true, lists:member(worker_cordoned, notes(Site, B))),
    ?awaitMatch([], warnings(Site, B)),
    Label(A),
    ok = needs_uncordon(Site, B, A),
    {0, _} = cli(Site, A, ["worker", "label", name(A)]),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)),
    %% A drained node hands the leadership over, and two of them may hand it to each other.
    Warnings = fun() -> warnings(Site, A) -- [leader_changes] end,
    {0, _} = cli(Site, A, ["worker", "drain", name(B)]),
    ok = refuses(Site, C, "tolerance", ["if ", name(C), " stops.*uncordon [ab]@"]),
    ?assertMatch({0, _}, gate(Site, C, "replicas", 60)),
    ?awaitMatch([cordon_blocks_failover], Warnings()),
    {0, _} = cli(Site, A, ["worker", "uncordon", name(B)]),
    ?assertMatch({0, _}, gate(Site, C, "tolerance", 60)),
    ?awaitMatch([], Warnings()).

%% Each room would fit on the other open worker, but not all of them.
a_cordon_holds_the_needed_capacity(Config) ->
    {Site, [A, B, _]} = start(Config, ?THREE, [{capacity, #{sandboxes => 4}}]),
    {0, _} = cli(Site, A, ["worker", "cordon", name(A)]),
    Open = fun(Keys) -> on(A, fun() -> [ok = ct_shop:open_room(Key, #{}) || Key <- Keys] end) end,
    Open([k1, k2, k3, k4]),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)),
    Open([k5, k6]),
    ok = needs_uncordon(Site, B, A),
    %% Too little capacity alone fails no gate.
    {0, _} = cli(Site, A, ["worker", "uncordon", name(A)]),
    Open([k7, k8, k9, k10]),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)).

%% One lock is held, and the other is evicted.
locks_need_no_worker(Config) ->
    {Site, [A, B, C]} = start(Config, ?THREE, [{settings, #{sleeping_max => 0}}]),
    [{0, _} = cli(Site, A, ["worker", "cordon", name(Node)]) || Node <- [A, B]],
    ?assertMatch({0, _}, gate(Site, C, "tolerance", 60)),
    ?awaitMatch({ok, _}, on(A, fun() -> quorate:save_state(unowned, kept) end)),
    ?assertMatch({ok, _}, on(A, fun() -> quorate:acquire_lock(held, #{ttl => 60000}) end)),
    ?awaitMatch(#{locks_held := 1, locks_evicted := 1}, on(C, fun quorate:status/0)),
    ?assertMatch({0, _}, gate(Site, C, "tolerance", 20)),
    ok = on(A, fun() -> ct_shop:open_room(plain, #{}) end),
    ok = refuses(Site, C, "tolerance", "uncordon [ab]@").

needs_uncordon(Site, Node, Cordoned) ->
    refuses(Site, Node, "tolerance", ["quorate worker uncordon ", name(Cordoned)]).

%% Calls and work

calls_by_name_time_out(Config) -> calls_time_out(name, Config).

calls_to_a_looked_up_pid_time_out(Config) -> calls_time_out(pid, Config).

%% The room answers each call, but too late.
calls_time_out(How, Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    ok = on(Node, fun() ->
        ok = ct_shop:open_room(busy, #{}),
        ct_shop:start_client(client, [{How, busy, {dawdle, 150}, 50}])
    end),
    ?awaitMatch([_], details(Site, Node, sandbox_calls_failing)),
    ok = on(Node, fun() -> ct_shop:start_client(client, [{How, busy, {dawdle, 150}, 60000}]) end),
    ?awaitMatch([], details(Site, Node, sandbox_calls_failing)).

the_callers_mistakes_are_no_finding(Config) ->
    {_, [Node]} = start(Config, ["a"], []),
    Counts = on(Node, fun() ->
        ok = ct_shop:open_room(open, #{}),
        ok = sys:suspend(quorate_agent), % which takes the counts
        _ = quorate_trace:take_counts(),
        {ok, {error, sold_out}} = ct_shop:call(name, open, refuse, 60000),
        {error, {noproc, _}} = ct_shop:call(name, absent, get, 60000),
        {ok, 0} = ct_shop:call(name, open, {dawdle, 50}, 60000),
        Taken = quorate_trace:take_counts(),
        ok = sys:resume(quorate_agent),
        Taken
    end),
    ?assertEqual(#{calls => {3, 0}}, Counts).

%% Nobody calls these servers. The jobs of the others have been due for as long, but run or are
%% queued.
a_timer_is_late(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{limits, #{mill => #{concurrency => 1}}}]),
    Clock = on(Node, fun() ->
        Job = {job, work, {ct_shop, job, [forever]}, #{limit => mill}},
        [{ok, ok} = ct_shop:call(server, Key, {act, [Job]}, 60000) || Key <- [running, queued]],
        ok = ct_shop:start_clock(clock, #{}),
        {ok, #{pid := Pid}} = quorate:sandbox(quorate_server:id(ct_shop:server(clock))),
        ok = sys:suspend(Pid),
        Pid
    end),
    ?awaitMatch([{_, <<"no progress in \"ct_shop/clock\"">>}], details(Site, Node, work_late)),
    ok = quorate_ct:call(Node, sys, resume, [Clock]),
    ?awaitMatch([], details(Site, Node, work_late)).

a_start_with_timers_hangs(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    {error, timeout} = quorate_ct:call(Node, quorate, create_sandbox,
                                       [stuck, {?MODULE, start_never, []},
                                        #{timers => true, timeout => 2000}]),
    ?awaitMatch([{_, <<"count: 1, for example: \"stuck\"">>}], details(Site, Node, wakeups_late)).

start_never(_) -> timer:sleep(infinity).

%% Logs and leases

a_blocked_log_keeps_no_lease_waiting(Config) ->
    {Site, [Node]} = start(Config, ["a"], []),
    Call = fun() -> on(Node, fun() -> ct_shop:call(server, cart, get, 5000) end) end,
    {ok, 1} = on(Node, fun() -> ct_shop:call(server, cart, add, 60000) end),
    ok = ct_site:block_log(Node),
    ok = ct_site:kill_member(Site, Node),
    ?assertMatch({0, _}, gate(Site, Node, "ready", 60)),
    ?awaitMatch({0, _}, cli(Site, Node, ["probe", "ready"])),
    ?awaitMatch({ok, 1}, Call()),
    ?awaitMatch(true, lists:member(log_blocked, notes(Site, Node))),
    Flood = fun() -> [quorate_log_queue:log(error, "line ~b", [N]) || N <- lists:seq(1, 1500)] end,
    _ = on(Node, Flood),
    ok = on(Node, fun() ->
        logger:update_handler_config(default, config, #{burst_limit_enable => false,
                                                        drop_mode_qlen => 5000, flush_qlen => 5000})
    end),
    ok = ct_site:unblock_log(Node),
    #{context := Context} = Site,
    ok = ct_fleet:await_log(Context, Node, "dropped 5\\d\\d lines while the log was blocked"),
    ok = ct_fleet:await_log(Context, Node, "line 900\n"),
    ?awaitMatch(false, lists:member(log_blocked, notes(Site, Node))).

%% The node's last report says that it has a lease.
readiness_follows_the_members_lease(Config) ->
    {Site, [Node]} = start(Config, ["a"], [{settings, #{on_hung_worker => report}}]),
    ?awaitMatch({0, _}, cli(Site, Node, ["probe", "ready"])),
    [ok = quorate_ct:call(Node, sys, suspend, [Name]) || Name <- [quorate_member, quorate_agent]],
    ?awaitMatch([{<<"a@", _/binary>>, _}], details(Site, Node, node_without_lease)),
    ?assertMatch({75, _}, cli(Site, Node, ["probe", "ready"])),
    [ok = quorate_ct:call(Node, sys, resume, [Name]) || Name <- [quorate_member, quorate_agent]],
    ?awaitMatch({0, _}, cli(Site, Node, ["probe", "ready"])),
    ?awaitMatch([], details(Site, Node, node_without_lease)).

an_empty_node_beside_a_lost_majority(Config) ->
    {Site, [A, B, C]} = start(Config, ?THREE, []),
    {ok, 1} = on(A, fun() -> ct_shop:call(server, cart, add, 60000) end),
    [ok = ct_database:lose([{context, map_get(context, Site)}], Node) || Node <- [B, C]],
    %% One at a time, or they would form a cluster with each other.
    [begin
         Empty = ct_site:start_node(Site, #{name => Name, options => site_options(Settings)}, [A]),
         ?awaitMatch([_], details(Site, Empty, Check)),
         ok = ct_database:lose([{context, map_get(context, Site)}], Empty)
     end || {Name, Settings, Check} <- [{"d", [], beside_lost_majority},
                                        {"e", [{cluster_size, 3}], beside_lost_majority},
                                        {"f", [{found, false}], node_without_lease}]].

%% Certificates

a_nodes_certificate_expires(Config) ->
    {Site, [A, B, _]} = start(Config, ?THREE, []),
    File = list_to_binary(ct_site:expire_certificate(Site, A)),
    ?awaitMatch([{<<"a@localhost">>, File}], details(Site, B, node_certificate_expired)),
    ok = refuses(Site, B, "tolerance", "the certificate of a@localhost has expired"),
    ok = ct_site:renew_certificate(Site, A),
    ?awaitMatch([], warnings(Site, B)),
    ?assertMatch({0, _}, gate(Site, B, "tolerance", 60)).

%% PostgreSQL

a_hung_database_fails_only_tolerance(Config) ->
    {Site, [A | _]} = start(Config, ?THREE, []),
    {ok, 1} = on(A, fun() -> ct_shop:call(server, cart, add, 60000) end),
    ok = ct_site:signal_database(Site, "STOP"),
    ok = refuses(Site, A, "tolerance", "PostgreSQL is locked, slow or unreachable"),
    [?assertMatch({0, _}, gate(Site, A, For, 60)) || For <- ["quorum", "ready", "replicas"]],
    [?awaitMatch({0, _}, cli(Site, A, ["probe", Probe])) || Probe <- ["ready", "live"]],
    ok = ct_site:signal_database(Site, "CONT"),
    ?assertMatch({0, _}, gate(Site, A, "tolerance", 60)).

a_pending_takeover_fails_only_ready(Config) ->
    Settings = [{postgres_failover, true}],
    {Site, [Old]} = start(Config, ["a"], Settings),
    {ok, 1} = on(Old, fun() -> ct_shop:call(server, cart, add, 60000) end),
    New = ct_site:start_node(Site, #{name => "b", options => site_options(Settings)}, []),
    [?assertMatch({0, _}, gate(Site, New, For, 60)) || For <- ["quorum", "replicas"]],
    ok = refuses(Site, New, "ready", "it has yet to take over"),
    ok = ct_site:stop_node(Site, Old, "TERM"),
    ?assertMatch({0, _}, gate(Site, New, "ready", 90)),
    ?assertEqual({ok, 1}, on(New, fun() -> ct_shop:call(server, cart, get, 60000) end)).

%% No false alarms

%% Three nodes take all the calls and jobs that they can, and one job in a hundred gives up. They
%% are then replaced as the manual says. The declared release stays, since another one would need
%% `quorate deploy'.
full_load_and_a_rolling_deployment(Config) ->
    {Site, [First | _] = Old} = start(Config, ?THREE, []),
    ok = on(First, fun() ->
        [ok = ct_shop:open_room(Key, #{}) || Key <- [hall, lobby, till]],
        ct_shop:start_clock(clock, #{})
    end),
    Calls = [{name, hall}, {pid, lobby}, {id, till}, {server, cart}],
    Load = fun(#{name := Name} = Node) ->
        on(Node, fun() ->
            ok = ct_shop:start_mailer(list_to_atom(Name)),
            ct_shop:start_crowd(Calls, 20)
        end)
    end,
    Quiet = fun(Node) -> ?assertEqual([], warnings(Site, Node) -- [leader_changes]) end,
    Watch = fun(Node, Times) -> [{Quiet(Node), timer:sleep(1000)} || _ <- lists:seq(1, Times)] end,
    lists:foreach(Load, Old),
    _ = Watch(First, 12),
    Replace = fun(#{name := Name} = Node, Before) ->
        Others = lists:delete(Node, Before),
        ok = ct_site:stop_node(Site, Node, "TERM"),
        New = ct_site:start_node(Site, #{name => Name, options => site_options([])}, Others),
        true = ct_nodes:await_one([New | Others]),
        [?assertMatch({0, _}, gate(Site, New, For, 90)) || For <- ["tolerance", "starts"]],
        ok = Load(New),
        _ = Watch(New, 4),
        [New | Others]
    end,
    [Last | _] = Nodes = lists:foldl(Replace, Old, Old),
    _ = Watch(Last, 8),
    ?assertMatch(#{answered := Count} when Count > 1000, on(Last, fun ct_shop:take_events/0)),
    ?assert(length(lists:append([quorate_ct:call(Node, quorate_server_gave_up, list, [])
                                 || Node <- Nodes])) >= 3).

%% Helpers

start(Config, Names, Settings) ->
    Site = ?config(site, Config),
    {Site, ct_site:start(Site, Names, site_options(Settings))}.

name(#{node := Node}) -> atom_to_list(Node).
