%% SPDX-License-Identifier: Apache-2.0
%% What Quorate is compared with: the least that a registry and a store of
%% states need on `ra', the Raft library of RabbitMQ.
-module(bench_ra).

-behaviour(ra_machine).

-export([start/2, register/1, read/1, store/1]).
-export([start_here/1]).
-export([init/1, apply/3]).

-define(CALL_MS, 20000).

%% A cluster on these nodes, led by the first one.
-spec start([node()], file:filename()) -> ok.
start([First | _] = Nodes, Dir) ->
    [ok = erpc:call(Node, ?MODULE, start_here, [Dir]) || Node <- Nodes],
    Servers = [{?MODULE, Node} || Node <- Nodes],
    {ok, Started, []} =
        erpc:call(First, ra, start_cluster, [default, ?MODULE, {module, ?MODULE, #{}}, Servers]),
    true = length(Started) =:= length(Nodes),
    true = test_cluster:await("ra to lead from the first node", fun() -> leads(First) end, 20000),
    ok.

-spec start_here(file:filename()) -> ok.
start_here(Dir) ->
    Own = filename:join(Dir, "ra-" ++ atom_to_list(node())),
    ok = filelib:ensure_dir(filename:join(Own, "file")),
    ok = application:load(ra),
    ok = application:set_env(ra, data_dir, Own),
    {ok, _} = application:ensure_all_started(ra),
    {ok, _} = ra_system:start_default(),
    ok.

leads(Node) ->
    Server = {?MODULE, Node},
    case erpc:call(Node, ra, members, [Server]) of
        {ok, _, Server} ->
            true;
        {ok, _, Leader} ->
            _ = erpc:call(Node, ra, transfer_leadership, [Leader, Server]),
            false;
        _ ->
            false
    end.

%% What one caller does. They know the leader, as the library's users do.

-spec register(term()) -> fun(() -> ok).
register(_) ->
    Leader = leader(),
    fun() ->
        {ok, ok, _} = ra:process_command(Leader, {register, unique(), self()}, ?CALL_MS),
        ok
    end.

-spec read(term()) -> fun(() -> ok).
read(_) ->
    Leader = leader(),
    Key = unique(),
    {ok, ok, _} = ra:process_command(Leader, {register, Key, self()}, ?CALL_MS),
    Find = fun(#{Key := Value}) -> Value end,
    fun() -> {ok, {_, _}, _} = ra:consistent_query(Leader, Find, ?CALL_MS), ok end.

-spec store(pos_integer()) -> fun(() -> ok).
store(Size) ->
    Leader = leader(),
    Key = unique(),
    fun() ->
        Command = {store, Key, bench_server:next_value(Size)},
        {ok, ok, _} = ra:process_command(Leader, Command, ?CALL_MS),
        ok
    end.

leader() ->
    {ok, _, Leader} = ra:members({?MODULE, node()}),
    Leader.

unique() ->
    {node(), erlang:unique_integer([positive]), erlang:system_time()}.

%% The machine.

-spec init(map()) -> map().
init(_) ->
    #{}.

-spec apply(map(), term(), map()) -> {map(), term()}.
apply(_, {register, Name, Pid}, State) when not is_map_key(Name, State) ->
    {State#{Name => {Pid, node(Pid)}}, ok};
apply(_, {register, _, _}, State) ->
    {State, taken};
apply(_, {store, Key, Value}, State) ->
    {State#{{state, Key} => Value}, ok};
apply(_, _, State) ->
    {State, ok}.
