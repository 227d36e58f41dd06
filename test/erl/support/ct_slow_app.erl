%% SPDX-License-Identifier: Apache-2.0
%% An application of a user's that takes its time to start, until it is told to continue, or
%% to end.
-module(ct_slow_app).
-behaviour(application).

-export([begin_start/0, load/1, unload/0, start_for/1]).
-export([start/2, prep_stop/1, stop/1]).

%% Gives the process that is starting it.
begin_start() ->
    ok = load([kernel, stdlib]),
    Test = self(),
    _ = spawn_link(fun() -> ok = application:start(?MODULE) end),
    receive {starting, Test, Pid} -> Pid end.

load(Needs) ->
    application:load({application, ?MODULE, [{applications, Needs}, {mod, {?MODULE, self()}}]}).

%% One that starts at once, needs Quorate, and takes so many ms to end.
start_for(Ms) ->
    ok = application:load({application, ?MODULE, [{applications, [kernel, stdlib, quorate]},
                                                  {mod, {?MODULE, Ms}}]}),
    {ok, _} = application:ensure_all_started(?MODULE),
    ok.

unload() ->
    _ = application:stop(?MODULE),
    application:unload(?MODULE).

start(_, Ms) when is_integer(Ms) ->
    {ok, spawn_link(timer, sleep, [infinity]), Ms};
start(_, Test) ->
    Test ! {starting, Test, self()},
    receive go -> {ok, spawn_link(timer, sleep, [infinity]), 0} end.

prep_stop(Ms) ->
    ok = timer:sleep(Ms),
    Ms.

stop(_) -> ok.
