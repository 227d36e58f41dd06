%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a stopping node exit although a host has vanished. The runtime flushes all ports before
%% it exits, which takes until TCP gives up if a distribution connection is full: about 15 minutes.
-module(quorate_stalled_ports).

-export([abandon/0]).

-define(STALLED_MS, 1000).

%% @doc If the whole node is stopping, makes it discard the output of stalled connections at its
%% exit. Takes a second if any connection has queued output.
-spec abandon() -> ok.
abandon() ->
    case {init:get_status(), queued()} of
        {{stopping, _}, [_ | _] = Before} ->
            ok = timer:sleep(?STALLED_MS),
            _ = [inet:setopts(Port, [{linger, {true, 0}}])
                 || {Port, _} = Now <- queued(), lists:member(Now, Before)],
            ok;
        _ ->
            ok
    end.

%% Internals

%% The connections with queued output, and how many bytes the kernel has taken from each.
queued() ->
    [{Port, Given - Pending}
     || {_, Port} <- erlang:system_info(dist_ctrl), is_port(Port),
        {ok, [{send_oct, Given}, {send_pend, Pending}]} <- [statistics_of(Port)], Pending > 0].

%% The port of another distribution module may not be a socket.
statistics_of(Port) ->
    case erlang:port_info(Port, name) of
        {name, "tcp_inet"} -> inet:getstat(Port, [send_oct, send_pend]);
        _ -> none
    end.
