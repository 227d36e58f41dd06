%% SPDX-License-Identifier: Apache-2.0
%% Stands in for the library `telemetry' on a node, and remembers its events.
-module(ct_telemetry).

-export([install/1, source/0, binary/1, load/2, listen/0, events/0]).

source() ->
    "-module(telemetry). -export([execute/3]). "
    "execute(Event, Measurements, Metadata) -> "
    "telemetry_events ! {event, {Event, Measurements, Metadata}}, ok.".

%% Before Quorate starts there.
install(Node) ->
    ok = load(Node, source()),
    quorate_ct:call(Node, ?MODULE, listen, []).

load(Node, Source) ->
    {module, telemetry} =
        quorate_ct:call(Node, code, load_binary, [telemetry, "telemetry.beam", binary(Source)]),
    ok.

binary(Source) ->
    {ok, Tokens, _} = erl_scan:string(Source),
    {ok, telemetry, Binary} = compile:forms(forms(Tokens, [])),
    Binary.

forms([], []) ->
    [];
forms([{dot, _} = Dot | Rest], Form) ->
    {ok, Parsed} = erl_parse:parse_form(lists:reverse([Dot | Form])),
    [Parsed | forms(Rest, [])];
forms([Token | Rest], Form) ->
    forms(Rest, [Token | Form]).

%% On the node: remembers all events.
listen() ->
    true = register(telemetry_events, spawn(fun() -> remember([]) end)),
    ok.

remember(Events) ->
    receive
        {event, Event} -> remember([Event | Events]);
        {tell, Pid} -> Pid ! {events, lists:reverse(Events)}, remember(Events)
    end.

events() ->
    telemetry_events ! {tell, self()},
    receive {events, Events} -> Events end.
