%% SPDX-License-Identifier: Apache-2.0
%% The server of ct_churn. An addition sets a timer, runs a job with a step, and sends a message.
-module(ct_churn_server).
-behaviour(quorate_server).

-export([options/0, init/1, handle_call/3, handle_cast/2, handle_async/3, handle_timer/3]).
-export([work/0, stream/1]).

%% A deleted server stays until its request ids have expired, and it has been idle.
options() -> #{keep_request_ids => 2000, sleep_after => 1000}.

init(_) -> {ok, #{adds => 0, jobs => 0, timers => 0, credits => 0}}.

handle_call({add, Account}, _, #{adds := Adds} = State) ->
    {reply, Adds + 1, count(adds, State),
     [{timer, Adds, {in, 20}, due}, {job, Adds, {?MODULE, work, []}}, {send, Account, credit}]};
handle_call({stream, Caller}, _, State) ->
    {reply, ok, count(adds, State), [{job, stream, {?MODULE, stream, [Caller]}}]}.

handle_cast(credit, State) -> {noreply, count(credits, State)}.

handle_async(_, {ok, _}, State) -> {noreply, count(jobs, State)}.

handle_timer(_, due, State) -> {noreply, count(timers, State)}.

work() -> quorate_server:step(only, fun() -> done end).

stream(Caller) ->
    ok = quorate_server:publish(token, #{keep => true}),
    Caller ! {streaming, self()},
    receive finish -> done end.

count(Key, State) -> State#{Key := map_get(Key, State) + 1}.
