%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the workers that have a lease, but to which this node keeps failing to connect, for
%% placement and the finding `workers_apart'. The members can't see that, because they use other
%% ports.
%%
%% Nothing happens here until a call fails; quorate_worker_pings adds to the finding before that.
%% This node then probes that worker until it connects, or loses its lease. It also asks the other
%% workers to do so, because placement avoids a worker only if most of them report it.
-module(quorate_unreachable).
-behaviour(gen_server).

-export([start_link/0, note/2, summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(peer, {since :: integer(),                    % of the first failure or request
               probe_at :: integer(),
               ask_at = never :: integer() | never}). % `never' if no call of this node has failed

-type peers() :: #{node() => #peer{}}.

-define(LOOK_MS, 2000).
-define(LASTING_MS, 10000).
-define(PROBE_MS, 4000).
-define(ASK_MS, 30000).
%% REACHABILITY_PEERS_MAX of the members.
-define(REPORTED_MAX, 64).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Takes the reason with which a monitor of this process has fired, or `timeout' for a call to
%% it. If a firewall drops the packets, most calls time out before the attempt to connect fails.
-spec note(pid(), Reason :: term()) -> ok.
note(Pid, noconnection) when node(Pid) =/= node() ->
    gen_server:cast(?MODULE, {failed, node(Pid)});
note(Pid, timeout) ->
    case lists:member(node(Pid), nodes(connected)) of
        true -> ok;
        false -> note(Pid, noconnection)
    end;
note(_, _) ->
    ok.

%% @doc Returns the keys for a keep-alive.
-spec summary() -> #{workers_apart => {pos_integer(), Example :: binary()},
                     unreachable => [node()]}.
summary() ->
    Nodes = quorate_node_table:unreachable(),
    Finding = case lists:umerge(Nodes, quorate_worker_pings:silent()) of
                  [] -> #{};
                  [First | _] = All -> #{workers_apart => {length(All), atom_to_binary(First)}}
              end,
    case Nodes of
        [] -> Finding;
        _ -> Finding#{unreachable => lists:sublist(Nodes, ?REPORTED_MAX)}
    end.

-spec init([]) -> {ok, peers()}.
init([]) ->
    ok = quorate_node_table:put_unreachable([]),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), peers()) -> {reply, {error, unknown}, peers()}.
handle_call(_, _, Peers) -> {reply, {error, unknown}, Peers}.

-spec handle_cast({failed, node()}, peers()) -> {noreply, peers()}.
handle_cast({failed, Node}, Before) ->
    case watch(Node, Before) of
        #{Node := #peer{ask_at = never, since = Since} = Peer} = Peers ->
            {noreply, Peers#{Node := Peer#peer{ask_at = Since}}};
        Peers ->
            {noreply, Peers}
    end.

-spec handle_info(term(), peers()) -> {noreply, peers()}.
handle_info({probe, Node}, Peers) when is_atom(Node), Node =/= node() ->
    {noreply, watch(Node, Peers)};
handle_info(look, Before) ->
    Now = quorate_deadline:now_ms(),
    Peers = look(maps:without(nodes(connected), Before), Now),
    Lasting = [Node || {Node, #peer{since = Since}} <- maps:to_list(Peers),
                       Now - Since >= ?LASTING_MS],
    ok = quorate_node_table:put_unreachable(lists:sort(Lasting)),
    _ = Peers =/= #{} andalso erlang:send_after(?LOOK_MS, self(), look),
    {noreply, Peers};
handle_info(_, Peers) ->
    {noreply, Peers}.

%% Internals

watch(Node, Peers) when is_map_key(Node, Peers) ->
    Peers;
watch(Node, Peers) ->
    _ = Peers =:= #{} andalso erlang:send_after(?LOOK_MS, self(), look),
    Now = quorate_deadline:now_ms(),
    Peers#{Node => #peer{since = Now, probe_at = Now}}.

look(Peers, _) when Peers =:= #{} ->
    Peers;
look(Peers, Now) ->
    case quorate_client:repeatable(quorate, workers, [], ?LOOK_MS) of
        {error, _} ->
            maps:map(fun(_, Peer) -> postpone(Peer, Now) end, Peers);
        Rows ->
            Workers = [Node || #{name := Node, up := true} <- Rows],
            Others = Workers -- [node() | maps:keys(Peers)],
            maps:map(fun(Node, Peer) -> ask(Others, Node, probe(Node, Peer, Now), Now) end,
                     maps:with(Workers, Peers))
    end.

%% Nothing is probed while the leases are unknown, so that time proves nothing. Reports stay.
postpone(#peer{since = Since} = Peer, Now) when Now - Since < ?LASTING_MS -> Peer#peer{since = Now};
postpone(Peer, _) -> Peer.

%% Any message makes the runtime connect. A later look sees the result.
probe(Node, #peer{probe_at = At} = Peer, Now) when Now >= At ->
    ok = quorate_remote:send({?MODULE, Node}, hello),
    Peer#peer{probe_at = Now + ?PROBE_MS};
probe(_, Peer, _) ->
    Peer.

ask(Others, Node, #peer{ask_at = At} = Peer, Now) when At =/= never, Now >= At ->
    lists:foreach(fun(Other) -> quorate_remote:send({?MODULE, Other}, {probe, Node}) end, Others),
    Peer#peer{ask_at = Now + ?ASK_MS};
ask(_, _, Peer, _) ->
    Peer.
