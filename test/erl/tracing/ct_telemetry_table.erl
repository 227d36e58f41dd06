%% SPDX-License-Identifier: Apache-2.0
%% Stands in for the library `telemetry' with its table of handlers, which changes only through
%% the process `telemetry_handler_table'. A handler is a pid that gets the events below a prefix.
-module(ct_telemetry_table).
-behaviour(gen_server).

-export([install/0, start/0, attach/1, detach/1, list_handlers/1, execute/3]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(NAME, telemetry_handler_table).

install() ->
    ok = ct_otel:delegate(telemetry, ?MODULE, [{execute, 3}, {detach, 1}, {list_handlers, 1}]),
    start().

start() ->
    {ok, _} = gen_server:start({local, ?NAME}, ?MODULE, [], []),
    ok.

attach(Prefix) -> gen_server:call(?NAME, {insert, {self(), Prefix}}).

detach(Pid) -> gen_server:call(?NAME, {delete, Pid}).

list_handlers(Below) -> [Pid || {Pid, Prefix} <- handlers(), lists:prefix(Below, Prefix)].

execute(Event, Measurements, Metadata) ->
    [Pid ! {Event, Measurements, Metadata}
     || {Pid, Prefix} <- handlers(), lists:prefix(Prefix, Event)],
    ok.

handlers() ->
    try ets:tab2list(?MODULE) catch error:badarg -> [] end.

init([]) -> {ok, ets:new(?MODULE, [named_table, bag])}.

handle_call({Change, Argument}, _, Table) ->
    true = ets:Change(Table, Argument),
    {reply, ok, Table}.

handle_cast(_, Table) -> {noreply, Table}.
