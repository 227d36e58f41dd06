%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the workers that have a lease, but to which this node keeps failing to connect, for
%% the finding `workers_apart'. The members can't see that, because they use other ports. Workers
%% connect only when they need each other, so this counts failures, and opens no connection.
-module(quorate_unreachable).
-behaviour(gen_server).

-export([start_link/0, note/2, summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% The times of the first and the last failure, since the node was last connected.
-type failures() :: #{node() => {integer(), integer()}}.

-define(LOOK_MS, 2000).
-define(LASTING_MS, 10000).
-define(FORGET_MS, 120000).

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
-spec summary() -> #{workers_apart => {pos_integer(), Example :: binary()}}.
summary() ->
    case quorate_node_table:unreachable() of
        [] -> #{};
        [First | _] = Nodes -> #{workers_apart => {length(Nodes), atom_to_binary(First)}}
    end.

-spec init([]) -> {ok, failures()}.
init([]) ->
    ok = quorate_node_table:put_unreachable([]),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), failures()) -> {reply, {error, unknown}, failures()}.
handle_call(_, _, Failures) -> {reply, {error, unknown}, Failures}.

-spec handle_cast({failed, node()}, failures()) -> {noreply, failures()}.
handle_cast({failed, Node}, Failures) ->
    _ = Failures =:= #{} andalso erlang:send_after(?LOOK_MS, self(), look),
    Now = quorate_deadline:now_ms(),
    {First, _} = maps:get(Node, Failures, {Now, Now}),
    {noreply, Failures#{Node => {First, Now}}}.

-spec handle_info(term(), failures()) -> {noreply, failures()}.
handle_info(look, Before) ->
    Now = quorate_deadline:now_ms(),
    Failures = maps:filter(fun(_, {_, Last}) -> Now - Last < ?FORGET_MS end,
                           maps:without(nodes(connected), Before)),
    Lasting = [Node || {Node, {First, Last}} <- maps:to_list(Failures),
                       Last - First >= ?LASTING_MS],
    Apart = with_lease(Lasting),
    ok = quorate_node_table:put_unreachable(Apart),
    Left = maps:without(Lasting -- Apart, Failures),
    _ = Left =/= #{} andalso erlang:send_after(?LOOK_MS, self(), look),
    {noreply, Left};
handle_info(_, Failures) ->
    {noreply, Failures}.

%% Internals

with_lease([]) ->
    [];
with_lease(Nodes) ->
    case quorate_client:repeatable(quorate, workers, [], ?LOOK_MS) of
        {error, _} -> [];
        Workers -> [Node || #{name := Node, up := true} <- Workers, lists:member(Node, Nodes)]
    end.
