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
            _ = [abandon(Port) || {Port, _} = Now <- queued(), lists:member(Now, Before)],
            ok;
        _ ->
            ok
    end.

%% Internals

%% A port reads `linger' when it begins to close. Once Erlang has given the connection up, that is
%% too late, and only a failing write ends the flush.
abandon(Port) ->
    _ = inet:setopts(Port, [{linger, {true, 0}}]),
    case is_orphan(Port) of
        true -> fail_writes(Port);
        false -> ok
    end.

%% Through a duplicate of the descriptor, because gen_tcp:shutdown/2 waits for the queued output.
fail_writes(Port) ->
    try
        {ok, Fd} = inet:getfd(Port),
        {ok, Socket} = socket:open(Fd, #{dup => true}),
        _ = socket:shutdown(Socket, read_write),
        socket:close(Socket)
    catch
        error:_ -> ok % the port has closed meanwhile
    end.

%% The connections with queued output, and how many bytes the kernel has taken from each.
queued() ->
    Counters = [send_oct, send_pend],
    [{Port, Given - Pending}
     || Port <- sockets(),
        {ok, [{send_oct, Given}, {send_pend, Pending}]} <- [inet:getstat(Port, Counters)],
        Pending > 0].

sockets() ->
    Tls = whereis(ssl_dist_sup),
    [Port || Port <- erlang:ports(), erlang:port_info(Port, name) =:= {name, "tcp_inet"},
             is_plain_connection(Port) orelse is_tls_connection(Port, Tls)].

%% The runtime doesn't list a connection that it has given up, but the socket keeps its options.
is_plain_connection(Port) ->
    inet:getopts(Port, [deliver, packet]) =:= {ok, [{deliver, port}, {packet, 4}]}.

%% Without its owner, a TLS connection can't be told from other sockets.
is_tls_connection(_, undefined) -> false;
is_tls_connection(Port, Supervisor) -> is_orphan(Port) orelse descends(owner(Port), Supervisor).

descends(Ancestor, Ancestor) ->
    true;
descends(Pid, Ancestor) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, parent) of
        {parent, Parent} -> descends(Parent, Ancestor);
        undefined -> false
    end;
descends(_, _) ->
    false.

is_orphan(Port) ->
    Owner = owner(Port),
    is_pid(Owner) andalso not is_process_alive(Owner).

owner(Port) ->
    case erlang:port_info(Port, connected) of
        {connected, Owner} -> Owner;
        undefined -> undefined
    end.
