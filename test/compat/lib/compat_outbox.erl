%% SPDX-License-Identifier: Apache-2.0
%% A server with jobs, messages, a projection and a view. On a node that has called block/1 all
%% this work fails, and so stays in the outbox. The fixtures contain its name, its options, its
%% states, run/1 and steps/0, so these must stay as they are.
-module(compat_outbox).
-export([options/0, init/1, handle_call/3, handle_cast/2, handle_async/3, handle_timer/3]).
-export([view/1, project/3, run/1, steps/0, announce/0, explore/0]).
-export([block/1, work/1, projected/1, step_key/0]).

options() -> #{history => true, project => true}.

init(_Key) -> {ok, #{calls => 0, got => []}}.

handle_call({actions, Actions}, _, #{calls := Calls} = State) ->
    {reply, ok, State#{calls := Calls + 1}, Actions}.

handle_cast(Message, State) ->
    ok = pass(),
    got({message, Message}, State).

handle_async(Name, Result, State) -> got({Name, Result}, State).

handle_timer(Name, Payload, State) -> got({Name, Payload}, State).

got(What, #{got := Got} = State) -> {noreply, State#{got := Got ++ [What]}}.

view(#{got := Got}) -> Got.

project(Key, Change, _Version) ->
    ok = pass(),
    persistent_term:put({?MODULE, Key}, Change).

run(Argument) ->
    ok = pass(),
    {Argument, map_get(id, quorate_server:job())}.

%% A blocked node saves the first step, and fails in the second step.
steps() ->
    First = quorate_server:step({first, 1}, fun() -> {saved_while_blocked, is_blocked()} end),
    Second = quorate_server:step(second, fun(Key) ->
        persistent_term:put({?MODULE, step_key}, Key),
        ok = pass(),
        Key
    end),
    {First, Second}.

%% A job that calls the functions for jobs. Its first run snoozes.
explore() ->
    case quorate_server:job() of
        #{run := 1} -> quorate_server:snooze(0);
        Job ->
            {Job, quorate_server:step(step, fun(Key) -> Key end), quorate_server:is_stopping(),
             quorate_server:publish(token, #{keep => true})}
    end.

announce() -> quorate_server:publish(quorate_server:job()).

%% On a worker

block(IsBlocked) -> persistent_term:put(?MODULE, IsBlocked).

is_blocked() -> persistent_term:get(?MODULE, false).

pass() ->
    case is_blocked() of
        true -> error(blocked);
        false -> ok
    end.

%% The actions for a job, and for a message to the server with this key.
work(To) ->
    Options = #{max_attempts => 1000},
    [{job, charge, {?MODULE, run, [250]}, Options}, {send, {?MODULE, To}, {credit, 30}, Options}].

step_key() -> persistent_term:get({?MODULE, step_key}, none).

projected(Key) -> persistent_term:get({?MODULE, Key}, none).
