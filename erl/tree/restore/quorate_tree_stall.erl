%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs that a restore has to wait for a full connection. Only the user's process can set its
%% own monitor, and a `DOWN' in its place would be wrong if that node is merely slow.
-module(quorate_tree_stall).

-export([before_monitor/1]).

-define(LOGGED, '$quorate_tree_stalled_on').

%% @doc The probe goes to a name that no process has.
-spec before_monitor(pid() | atom() | {atom(), node()}) -> ok.
before_monitor(Pid) when is_pid(Pid) ->
    before_monitor({?MODULE, node(Pid)});
before_monitor({_, Node}) when Node =/= node() ->
    case erlang:send({?MODULE, Node}, probe, [nosuspend, noconnect]) of % allowed: it never blocks
        nosuspend -> log(Node, put(?LOGGED, Node));
        _ -> ok
    end;
before_monitor(_) ->
    ok.

%% Internals

log(Node, Node) ->
    ok;
log(Node, _) ->
    logger:warning("quorate: the restore of tree ~ts waits for the full connection to ~ts, where "
                   "it monitors a process. If that host has vanished, the wait ends only after "
                   "net_ticktime; lower that on all nodes, or call erlang:disconnect_node/1",
                   [quorate_tree_host:name(quorate_tree_host:own()), Node]).
