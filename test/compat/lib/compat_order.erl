%% SPDX-License-Identifier: Apache-2.0
%% A server with a timeline, whose callers await its job. The fixtures contain its name, its states
%% and the functions of its jobs, so these must stay as they are.
-module(compat_order).
-export([options/0, init/1, handle_call/3, handle_async/3, handle_timer/3]).
-export([charge/0, approve/0, hang/0, stall/1]).
-import(compat_workflow, [phase/0]).

options() -> #{timeline => true}.

init(_Key) -> {ok, new}.

handle_call({place, Function}, From, new) ->
    {noreply, {placed, From}, [{job, order, {?MODULE, Function, []}}]};
handle_call({place, _}, _, State) ->
    {reply, repeated, State};
handle_call({actions, Actions}, _, State) ->
    {reply, ok, State, Actions}.

handle_async(order, Result, {placed, From}) ->
    {noreply, done, [{reply, From, {Result, quorate_server:ended_steps()}}]}.

%% It fails while a fixture is written.
handle_timer(bill, _, State) ->
    opened = phase(),
    {noreply, State, [{job, bill, {?MODULE, charge, []}}]}.

%% Jobs

charge() -> quorate_server:step(charge, fun compat_workflow:phase/0).

approve() ->
    _ = charge(),
    quorate_server:await(decision).

%% Stays inside its step until it is told to fail.
-spec stall(ServerKey :: term()) -> no_return().
stall(ServerKey) ->
    quorate_server:step(charge, fun(Key) ->
        persistent_term:put({?MODULE, ServerKey}, {self(), Key}),
        receive fail -> exit(bad_gateway) end
    end).

hang() ->
    case phase() of
        writing -> timer:sleep(infinity);
        opened -> opened
    end.
