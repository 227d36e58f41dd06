%% SPDX-License-Identifier: Apache-2.0
%% Isolated sandboxes in the chaos: two of those that are there from the beginning, and with
%% ISOLATED=1 all of them and the servers. They write to the sink like the others, by way of a TCP
%% port of their worker, since they can't open a Unix socket.
-module(chaos_isolated).

-export([is_everywhere/0, sandbox/2, server_options/0, start_forwarder/1, start_link/2, owner/2]).

-define(PORT, 4999).
-define(OPTIONS, [binary, {packet, 4}, {active, true}]).

-spec is_everywhere() -> boolean().
is_everywhere() -> os:getenv("ISOLATED") =:= "1".

%% The specification and the options of the Nth of these sandboxes.
-spec sandbox(pos_integer(), file:filename()) -> [map()].
sandbox(N, Sink) ->
    #{start := {_, _, [Options]}} = Spec = chaos_worker:spec(Sink),
    Policy = #{network => [{"127.0.0.1", ?PORT}], functions => #{owner => {?MODULE, owner, []}},
               priority => normal},
    case N =< 2 orelse is_everywhere() of
        true -> [Spec#{start := {?MODULE, start_link, [Options#{sink := ?PORT}]}},
                 #{isolation => Policy, timeout => 20000}];
        false -> [Spec, #{}]
    end.

-spec server_options() -> map().
server_options() -> maps:from_list([{isolation, #{priority => normal}} || is_everywhere()]).

-spec start_link(map(), map()) -> {ok, pid()} | {error, term()}.
start_link(Options, Context) ->
    {ok, ok} = quorate:call_function(owner, none, infinity),
    test_sink_sandbox:start_link(Options, Context).

-spec owner(none, map()) -> ok.
owner(none, Context) -> chaos_worker:note_owner(Context).

-spec start_forwarder(file:filename()) -> pid().
start_forwarder(Sink) ->
    {ok, Listener} = gen_tcp:listen(?PORT, [{ip, loopback}, {reuseaddr, true}, {nodelay, true},
                                            {backlog, 128} | ?OPTIONS]),
    spawn(fun() -> accept(Listener, Sink) end).

accept(Listener, Sink) ->
    {ok, Near} = gen_tcp:accept(Listener),
    _ = spawn(fun() -> accept(Listener, Sink) end),
    [forward(Near, Far) || {ok, Far} <- [gen_tcp:connect({local, Sink}, 0, ?OPTIONS)]].

forward(Near, Far) ->
    receive
        {tcp, Near, Packet} -> _ = gen_tcp:send(Far, Packet), forward(Near, Far);
        {tcp, Far, Packet} -> _ = gen_tcp:send(Near, Packet), forward(Near, Far);
        _ -> closed
    end.
