%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the workers that have a lease, but to which this node keeps failing to connect, for
%% placement and the finding `workers_apart'. The members can't see that, because they use other
%% ports.
%%
%% Nothing happens here until a call fails; quorate_worker_pings adds to the finding before that.
%% This node then probes that worker's port, and asks its connected workers to do so, because
%% placement avoids a worker only if most of them report it.
%%
%% A connection that the application hasn't asked for does harm (quorate_port_probe). So only a node
%% whose own call has failed at an open port repeats that attempt, until it succeeds once. If it
%% keeps failing, as with a wrong cookie, the others take this node's word for it: being connected
%% to it, they have the same cookie and authorities.
-module(quorate_unreachable).
-behaviour(gen_server).

-export([start_link/0, note/2, summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(peer, {since :: integer(),                   % of the first failure or request
               port = unknown :: unknown | open | closed,
               ask_at = never :: integer() | never,  % `never' if no call of this node has failed
               believed_until :: integer()}).        % another node can't connect to the open port

-record(state, {peers = #{} :: #{node() => #peer{}},
                is_looking = false :: boolean()}).

-define(LOOK_MS, 3000).
-define(LASTING_MS, 10000).
-define(ASK_MS, 8000).
-define(BELIEVE_MS, 20000).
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

-spec init([]) -> {ok, #state{}}.
init([]) ->
    ok = net_kernel:monitor_nodes(true, [{node_type, all}]),
    ok = quorate_node_table:put_unreachable([]),
    {ok, #state{}}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {reply, {error, unknown}, #state{}}.
handle_call(_, _, State) -> {reply, {error, unknown}, State}.

-spec handle_cast({failed, node()}, #state{}) -> {noreply, #state{}}.
handle_cast({failed, Node}, State) ->
    Own = fun(#peer{ask_at = never, since = Since} = Peer, _) -> Peer#peer{ask_at = Since};
             (Peer, _) -> Peer
          end,
    {noreply, watch(Node, Own, State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}}.
handle_info({unreachable, Node, closed}, State) when is_atom(Node), Node =/= node() ->
    {noreply, watch(Node, fun(Peer, _) -> Peer end, State)};
handle_info({unreachable, Node, open}, State) when is_atom(Node), Node =/= node() ->
    Believe = fun(Peer, Now) ->
        Peer#peer{since = Now - ?LASTING_MS, believed_until = Now + ?BELIEVE_MS}
    end,
    {noreply, watch(Node, Believe, State)};
handle_info({nodeup, Node, _}, #state{peers = Peers} = State) ->
    {noreply, State#state{peers = maps:remove(Node, Peers)}};
handle_info(look, #state{peers = Before}) ->
    Peers = look(maps:without(nodes(connected), Before)),
    Now = quorate_deadline:now_ms(),
    Lasting = [Node || {Node, Peer} <- maps:to_list(Peers), is_lasting(Peer, Now)],
    ok = quorate_node_table:put_unreachable(lists:sort(Lasting)),
    {noreply, schedule(#state{peers = Peers})};
handle_info(_, State) ->
    {noreply, State}.

%% Internals

watch(Node, Change, #state{peers = Peers} = State) ->
    Now = quorate_deadline:now_ms(),
    Peer = maps:get(Node, Peers, #peer{since = Now, believed_until = Now}),
    schedule(State#state{peers = Peers#{Node => Change(Peer, Now)}}).

schedule(#state{peers = Peers, is_looking = false} = State) when Peers =/= #{} ->
    _ = erlang:send_after(?LOOK_MS, self(), look),
    State#state{is_looking = true};
schedule(State) ->
    State.

is_lasting(#peer{since = Since}, Now) -> Now - Since >= ?LASTING_MS.

look(Peers) when Peers =:= #{} ->
    Peers;
look(Peers) ->
    case quorate_client:repeatable(quorate, workers, [], ?LOOK_MS) of
        {error, _} ->
            Now = quorate_deadline:now_ms(),
            maps:map(fun(_, Peer) -> postpone(Peer, Now) end, Peers);
        Rows ->
            Workers = [Node || #{name := Node, up := true} <- Rows],
            probe(maps:with(Workers, Peers), Workers -- [node() | maps:keys(Peers)])
    end.

%% Nothing is probed while the leases are unknown, so that time proves nothing. Reports stay.
postpone(#peer{since = Since} = Peer, Now) when Now - Since < ?LASTING_MS -> Peer#peer{since = Now};
postpone(Peer, _) -> Peer.

probe(Peers, Others) ->
    Closed = quorate_port_probe:silent(maps:keys(Peers), ?LOOK_MS),
    Now = quorate_deadline:now_ms(),
    Judge = fun(Node, Peer) -> judge(Node, lists:member(Node, Closed), Peer, Now) end,
    maps:map(fun(Node, Peer) -> ask(Others, Node, Peer, Now) end, maps:filtermap(Judge, Peers)).

judge(_, true = _IsClosed, Peer, _) ->
    {true, Peer#peer{port = closed}};
judge(_, false, #peer{port = closed}, _) ->
    false;
judge(_, false, #peer{ask_at = never, believed_until = Until}, Now) ->
    Now < Until;
judge(Node, false, Peer, _) ->
    ok = quorate_remote:send({?MODULE, Node}, hello), % any message makes the runtime connect
    {true, Peer#peer{port = open}}.

%% The others can test a closed port themselves. They hear of an open one only when that is certain.
ask(Others, Node, #peer{ask_at = At, port = Port, since = Since} = Peer, Now)
  when At =/= never, Now >= At, Port =:= closed orelse Now - Since >= ?LASTING_MS ->
    _ = [quorate_remote:send({?MODULE, Other}, {unreachable, Node, Port}, noconnect)
         || Other <- Others],
    Peer#peer{ask_at = Now + ?ASK_MS};
ask(_, _, Peer, _) ->
    Peer.
