%% SPDX-License-Identifier: Apache-2.0
%% Erlang nodes that run the application without settings, and become one cluster when they are
%% connected.
-module(ct_nodes).
-include_lib("stdlib/include/assert.hrl").

-export([start/2, start/3, boot/2, boot/3, run_application/2, connect/1, await_one/1,
         await_one/2, await_member/2, own_member/1, look/1, by_age/1, in_order/1]).
-export([await_restored/1, id/1, create/2, kept/2, owner/2]).
-export([kill_member/1]).

-export_type([ct_node/0]).

%% Of quorate_ct, and the name that it was started under.
-type ct_node() :: #{node := node(), peer := pid(), os_pid := pos_integer(), name := string()}.

%% A merge or a join that failed is tried again after up to 30 s.
-define(ONE_MS, 60000).
-define(RUNS_MS, 15000).

-spec start(quorate_ct:context(), string()) -> ct_node().
start(Context, Name) ->
    start(Context, Name, []).

-spec start(quorate_ct:context(), string(), [{atom(), term()}]) -> ct_node().
start(Context, Name, Settings) ->
    run_application(boot(Context, Name), Settings).

%% Without the application. Each has a home of its own, where its data will be, also when it
%% is started again.
-spec boot(quorate_ct:context(), string()) -> ct_node().
boot(Context, Name) ->
    boot(Context, Name, #{}).

%% With options of quorate_ct:node/3.
-spec boot(quorate_ct:context(), string(), map()) -> ct_node().
boot(#{work := Work} = Context, Name, Options) ->
    Home = filename:join(Work, Name ++ "-home"),
    ok = filelib:ensure_dir(filename:join(Home, "x")),
    Node = quorate_ct:node(Context, Name,
                           Options#{env => [{"HOME", Home}, {"XDG_DATA_HOME", ""}]}),
    Node#{name => Name}.

-spec run_application(ct_node(), [{atom(), term()}]) -> ct_node().
run_application(Node, Settings) ->
    _ = quorate_ct:call(Node, application, load, [quorate]),
    [ok = quorate_ct:call(Node, application, set_env, [quorate, Key, Value])
     || {Key, Value} <- Settings],
    {ok, _} = quorate_ct:call(Node, application, ensure_all_started, [quorate]),
    Node.

-spec connect([ct_node()]) -> ok.
connect([#{node := First} | _] = Nodes) ->
    [pong = quorate_ct:call(Node, net_adm, ping, [First]) || Node <- Nodes],
    ok.

-spec await_one([ct_node()]) -> true.
await_one(Nodes) ->
    await_one(Nodes, ?ONE_MS).

%% All nodes have the same members, and know the same workers.
-spec await_one([ct_node()], pos_integer()) -> true.
await_one(Nodes, TimeoutMs) ->
    Names = lists:sort([Name || #{node := Name} <- Nodes]),
    quorate_ct:await(one_cluster, fun() ->
        Seen = [quorate_ct:call(Node, quorate, workers, []) || Node <- Nodes],
        lists:all(fun(Rows) when is_list(Rows) ->
                          lists:sort([Name || #{name := Name, up := true} <- Rows]) =:= Names;
                     (_) -> false
                  end, Seen)
    end, TimeoutMs).

%% The embedded member of a node belongs to the cluster.
-spec await_member(ct_node(), [ct_node()]) -> ok.
await_member(#{node := Node}, [Other | _]) ->
    Member = own_member(Node),
    true = quorate_ct:await({taken_in, Member}, fun() ->
        Rows = quorate_ct:call(Other, quorate, members, []),
        is_list(Rows) andalso
            [ok || #{name := Name, standing := Standing} <- Rows,
                   Name =:= Member, Standing =/= none] =/= []
    end, ?ONE_MS),
    ok.

%% The name of the member that the application runs on a node.
-spec own_member(node()) -> node().
own_member(Node) ->
    list_to_atom("quorate-" ++ atom_to_list(Node)).

%% What its member tells of its cluster.
-spec look(ct_node()) -> quorate_merge:look().
look(#{node := Node} = Peer) ->
    quorate_ct:await({look, Node}, fun() ->
        case quorate_ct:call(Peer, quorate_merge, look, [own_member(Node)]) of
            {ok, Look} -> {true, Look};
            {error, _} -> false % it restarts, or took too long
        end
    end).

%% After a merge a sandbox that both clusters had restarts. Until then its former process is listed
%% as running.
-spec await_restored(ct_node()) -> ok.
await_restored(Node) ->
    true = quorate_ct:await(restored, fun() ->
        Rows = quorate_ct:call(Node, quorate, conflicts, []),
        is_list(Rows) andalso [Id || #{id := Id, status := restoring} <- Rows] =:= []
    end, ?ONE_MS),
    ok.

%% The oldest cluster first.
-spec by_age([ct_node()]) -> [ct_node()].
by_age(Nodes) ->
    Ages = [{Born, Cluster, Node} || Node <- Nodes,
                                     #{born := Born, cluster := Cluster} <- [look(Node)]],
    [Node || {_, _, Node} <- lists:sort(Ages)].

%% Each cluster merges into those before it, whatever it holds: these get a sandbox each, named
%% {anchor, Name}.
-spec in_order([ct_node()]) -> [ct_node()].
in_order(Nodes) ->
    Sorted = by_age(Nodes),
    _ = [create(Node, {anchor, Name}) || #{name := Name} = Node <- lists:droplast(Sorted)],
    Sorted.

%% Sandboxes

-spec id(term()) -> binary().
id(Term) -> iolist_to_binary(io_lib:format("~0p", [Term])).

%% A sandbox that has counted to 2.
-spec create(ct_node(), term()) -> {binary(), quorate:epoch()}.
create(Node, Term) ->
    %% The cluster may not be bootstrapped yet.
    {ok, #{epoch := Epoch, pid := Pid}} = quorate_ct:retry({created, Term}, [no_quorum], fun() ->
        quorate_ct:call(Node, quorate, create_sandbox, [id(Term), ct_counter:spec()])
    end),
    [{ok, _} = quorate_ct:call(Node, ct_counter, add, [Pid]) || _ <- [1, 2]],
    {id(Term), Epoch}.

-spec kept(ct_node(), {binary(), quorate:epoch()}) -> ok.
kept(Node, {Id, _}) ->
    %% It may move while it is asked, and another member may begin to lead.
    Count = quorate_ct:await({answers, Id}, fun() ->
        case quorate_ct:call(Node, quorate, call, [Id, get, ?RUNS_MS]) of
            {ok, Answer} -> {true, Answer};
            {error, _} -> false
        end
    end),
    ?assertEqual({Id, 2}, {Id, Count}).

%% The process of a sandbox, once it runs.
-spec owner(ct_node(), binary()) -> pid().
owner(Node, Id) ->
    quorate_ct:await({runs, Id}, fun() ->
        case quorate_ct:call(Node, quorate, sandbox, [Id]) of
            {ok, #{status := running, pid := Pid}} -> {true, Pid};
            _ -> false
        end
    end, ?RUNS_MS).

kill_member(Node) ->
    Pids = quorate_ct:on(Node, fun() ->
        [OsPid || Port <- erlang:ports(), {os_pid, OsPid} <- [erlang:port_info(Port, os_pid)],
                  is_integer(OsPid), {name, Program} <- [erlang:port_info(Port, name)],
                  filename:basename(Program) =:= "quorate"]
    end),
    [ok = quorate_ct:signal(OsPid, "KILL") || OsPid <- Pids],
    ok.
