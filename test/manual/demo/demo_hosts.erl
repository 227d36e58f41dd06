%% SPDX-License-Identifier: Apache-2.0
%% Three simulated hosts, each with a member qN and a worker wN. Each node has its own table of
%% addresses, by which all traffic to and from host 3 passes demo_network.
-module(demo_hosts).

-export([start/1, start_worker/2, start_plain/2, set_load/3, port/2]).
-export([boot_worker/0]).

-export_type([hosts/0]).

%% A context of test_cluster, with the nodes.
-type hosts() :: #{members := [node()], workers := [node()], os_pids := #{node() => integer()},
                   _ => _}.

-define(MEMBERS, ["q1", "q2", "q3"]).
-define(WORKERS, ["w1", "w2", "w3"]).
-define(WAIT_MS, 60000).

-spec start(map()) -> hosts().
start(Context) ->
    Names = ?MEMBERS ++ ?WORKERS,
    Ports = maps:from_list(lists:zip(Names, test_cluster:free_ports(length(Names)))),
    _ = [ok = quorate_epmd:put(node_of(Context, Name), {"127.0.0.1", Port})
         || {Name, Port} <- maps:to_list(Ports)],
    Workers = [node_of(Context, Name) || Name <- ?WORKERS],
    Hosts = Context#{ports => Ports,
                     relays => maps:map(fun(_, Port) -> demo_network:relay(Port) end, Ports),
                     members => [node_of(Context, Name) || Name <- ?MEMBERS],
                     workers => Workers,
                     os_pids => #{}},
    _ = [start_member(Hosts#{awaits_init => true}, Name) || Name <- ?MEMBERS],
    ok = test_cluster:init(Hosts, hd(?MEMBERS), map_get(hd(?MEMBERS), Ports)),
    await_workers(lists:foldl(fun spawn_worker/2, Hosts, Workers)).

-spec start_worker(node(), hosts()) -> hosts().
start_worker(Worker, Hosts) -> await_workers(spawn_worker(Worker, Hosts)).

%% A node on host 1 that doesn't start Quorate. It uses quorate_epmd only to find the members.
-spec start_plain(string(), hosts()) -> {node(), OsPid :: pos_integer()}.
start_plain(Name, #{ports := Ports} = Hosts) ->
    [Port] = test_cluster:free_ports(1),
    Table = [{node_of(Hosts, To), {"127.0.0.1", ToPort}}
             || {To, ToPort} <- [{Name, Port} | maps:to_list(maps:with(?MEMBERS, Ports))]],
    Settings = ["-kernel", "quorate_epmd_nodes", io_lib:format("~0p", [Table])],
    {Node, _} = Started = test_cluster:start_erl(Hosts, Name, Settings, "ok."),
    ok = quorate_epmd:put(Node, {"127.0.0.1", Port}),
    true = test_cluster:await(Node, fun() -> net_adm:ping(Node) =:= pong end, ?WAIT_MS),
    Started.

%% Sets the percentages that a worker reports from now on.
-spec set_load(node(), 0..100, 0..100) -> ok.
set_load(Worker, Cpu, Memory) -> erpc:call(Worker, persistent_term, put, [?MODULE, {Cpu, Memory}]).

-spec port(hosts(), node()) -> inet:port_number().
port(#{ports := Ports}, Node) -> map_get(name_of(Node), Ports).

%% A member tells the others its own address, which would lead around the relays. If that is a dead
%% end, they use the address in their settings. No member may kill a worker of "another host", and
%% sandboxes move only when a scenario asks for that.
start_member(#{ports := Ports} = Hosts, Name) ->
    Voters = [{Name, demo_network:dead_end()}
              | [{Other, route(Hosts, Name, Other)} || Other <- ?MEMBERS -- [Name]]],
    Arguments = ["--on-hung-worker", "report", "--rebalance", "none"],
    test_cluster:start_member(Hosts#{member_arguments => Arguments}, Name, map_get(Name, Ports),
                              lists:sort(Voters)).

spawn_worker(Worker, #{members := Members, os_pids := OsPids} = Hosts) ->
    [$w, Host] = Name = name_of(Worker),
    Table = [{node_of(Hosts, To), {"127.0.0.1", route(Hosts, Name, To)}}
             || To <- ?MEMBERS ++ ?WORKERS],
    Home = node_of(Hosts, [$q, Host]),
    Settings = ["-quorate", "epmd_nodes", io_lib:format("~0p", [Table]),
                "member", io_lib:format("~0p", [{existing, [Home | Members -- [Home]]}])],
    {Worker, OsPid} = test_cluster:start_erl(Hosts, Name, Settings, "demo_hosts:boot_worker()."),
    Hosts#{os_pids := OsPids#{Worker => OsPid}}.

route(#{ports := Ports}, [_, From], [_, To] = Name) when (From =:= $3) =:= (To =:= $3) ->
    map_get(Name, Ports);
route(#{relays := Relays}, _, Name) ->
    map_get(Name, Relays).

await_workers(#{members := [Member | _], workers := Workers} = Hosts) ->
    true = test_cluster:await("three workers to join", fun() ->
        case rpc:call(Member, quorate, workers, [], ?WAIT_MS) of
            Rows when is_list(Rows) ->
                Workers -- [Name || #{name := Name, up := true, serves := all,
                                      load := #{cpu := 20, memory := 30}} <- Rows] =:= [];
            Error ->
                Error
        end
    end, ?WAIT_MS),
    Hosts.

%% All workers would measure the same machine, so their measurements are replaced.
-spec boot_worker() -> pid().
boot_worker() ->
    {ok, _} = application:ensure_all_started(quorate),
    ok = sys:suspend(quorate_load, ?WAIT_MS),
    spawn(fun report_load/0).

-spec report_load() -> no_return().
report_load() ->
    {Cpu, Memory} = persistent_term:get(?MODULE, {20, 30}),
    ok = quorate_node_table:put_load(#{cpu => Cpu, memory => Memory, run_queue => 0}),
    receive after 100 -> report_load() end.

node_of(Context, Name) -> list_to_atom(Name ++ "@" ++ test_cluster:host(Context)).

name_of(Node) -> hd(string:split(atom_to_list(Node), "@")).
