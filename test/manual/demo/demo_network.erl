%% SPDX-License-Identifier: Apache-2.0
%% A network that can be cut without privileges: TCP relays on the loopback. During a cut they
%% pass on nothing, not even the end of a connection, as if a cable were pulled.
-module(demo_network).

-export([relay/1, dead_end/0, cut/0, heal/0]).

-define(LOOPBACK, {127, 0, 0, 1}).
-define(OPTIONS, [binary, {active, false}, {nodelay, true}]).

%% Returns a port that leads to the given port.
-spec relay(inet:port_number()) -> inet:port_number().
relay(Port) -> listen(fun(Socket) -> connect(Socket, Port) end).

%% Returns a port that closes each connection.
-spec dead_end() -> inet:port_number().
dead_end() -> listen(fun gen_tcp:close/1).

-spec cut() -> ok.
cut() -> persistent_term:put(?MODULE, cut).

-spec heal() -> ok.
heal() -> persistent_term:put(?MODULE, whole).

listen(Serve) ->
    {ok, Listener} = gen_tcp:listen(0, [{ip, ?LOOPBACK}, {backlog, 128} | ?OPTIONS]),
    _ = spawn(fun() -> accept(Listener, Serve) end),
    {ok, Port} = inet:port(Listener),
    Port.

accept(Listener, Serve) ->
    {ok, Socket} = gen_tcp:accept(Listener),
    _ = spawn(fun() -> accept(Listener, Serve) end),
    Serve(Socket).

connect(Client, Port) ->
    await_healing(),
    case gen_tcp:connect(?LOOPBACK, Port, ?OPTIONS) of
        {ok, Server} ->
            _ = spawn(fun() -> forward(Server, Client) end),
            forward(Client, Server);
        {error, _} ->
            gen_tcp:close(Client)
    end.

forward(From, To) ->
    Received = gen_tcp:recv(From, 0),
    await_healing(),
    case Received of
        {ok, Bytes} ->
            _ = gen_tcp:send(To, Bytes),
            forward(From, To);
        {error, _} ->
            gen_tcp:close(To)
    end.

await_healing() ->
    case persistent_term:get(?MODULE, whole) of
        whole -> ok;
        cut -> receive after 50 -> await_healing() end
    end.
