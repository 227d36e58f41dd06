%% SPDX-License-Identifier: Apache-2.0
%% A TCP proxy in front of PostgreSQL that can hold back the last message of a write, its Sync.
%% The server has then locked the rows, and waits for the client before it commits. That is the
%% worst moment at which a member can freeze.
-module(ct_sync_proxy).

-export([start/1, hold/2, stop/1]).

-define(OPTIONS, [binary, {active, false}, {nodelay, true}]).

%% Returns the server as clients of the proxy see it.
-spec start(test_postgres:server()) -> test_postgres:server().
start(#{port := Target} = Server) ->
    {ok, Listener} = gen_tcp:listen(0, [{ip, {127, 0, 0, 1}} | ?OPTIONS]),
    {ok, Port} = inet:port(Listener),
    Acceptor = spawn(fun() -> accept(Listener, Target) end),
    ok = gen_tcp:controlling_process(Listener, Acceptor),
    Server#{port := Port, proxy => Acceptor}.

%% Holds back the end of each write that contains these bytes.
-spec hold(test_postgres:server(), binary()) -> ok.
hold(_, Bytes) ->
    persistent_term:put(?MODULE, Bytes).

-spec stop(test_postgres:server()) -> ok.
stop(#{proxy := Acceptor}) ->
    _ = persistent_term:erase(?MODULE),
    true = exit(Acceptor, kill),
    ok.

accept(Listener, Target) ->
    {ok, Client} = gen_tcp:accept(Listener),
    {ok, Server} = gen_tcp:connect({127, 0, 0, 1}, Target, ?OPTIONS),
    _ = [spawn_link(fun() -> pass(From, To) end) || {From, To} <- [{Client, Server},
                                                                    {Server, Client}]],
    accept(Listener, Target).

pass(From, To) ->
    case gen_tcp:recv(From, 0) of
        {ok, Data} ->
            Size = byte_size(Data) - 5,
            Held = binary:match(Data, persistent_term:get(?MODULE, <<"nothing is held">>)),
            _ = gen_tcp:send(To, case Data of
                                     <<Rest:Size/binary, $S, 4:32>> when Held =/= nomatch -> Rest;
                                     _ -> Data
                                 end),
            pass(From, To);
        {error, _} ->
            gen_tcp:close(To)
    end.
