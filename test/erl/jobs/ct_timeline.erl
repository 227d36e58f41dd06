%% SPDX-License-Identifier: Apache-2.0
%% Workflows for ct_outbox, and their timelines in short. This module is also an isolated server.
-module(ct_timeline).
-compile([export_all, nowarn_export_all]).

-import(quorate_server, [step/2]).

options() -> #{timeline => true, isolation => #{priority => normal}}.

init(_) -> {ok, []}.

handle_call(Request, From, Items) -> ct_outbox:handle_call(Request, From, Items).

handle_async(_, _, Items) -> {noreply, Items ++ [quorate_server:ended_steps()]}.

%% Jobs

order() ->
    #{run := Run} = quorate_server:job(),
    step(reserve, fun() -> reserved end),
    step(charge, fun() when Run > 1 -> {receipt, 17}; () -> error(declined) end),
    {ok, yes} = quorate_server:await(approval),
    step(ship, fun() -> parcel end).

steps(Count, Size) ->
    lists:foreach(fun(N) -> step(N, fun() -> rand:bytes(Size) end) end, lists:seq(1, Count)).

%% For tests, on a worker

place(Key) ->
    Job = {job, order, {?MODULE, order, []}, [{on_failure, keep}, {backoff, 1}]},
    ct_outbox:act(Key, [open], [Job]),
    ct_wait:reached(Key, approval).

approve(Key) ->
    ct_wait:signal(Key, order, approval, yes),
    ct_outbox:await(work, Key, []).

story_of_order() ->
    [state, job, run, {step, reserve}, error, paused, run, {step, charge}, {wait, approval},
     {signal, approval}, {wait_ended, approval}, run, {step, ship}, {result, ok}, {ended, ok},
     state].

%% Listing the work would have the server save, and so might add a write.
run_steps(Key, Count, Size) ->
    ct_outbox:act(Key, [], [{job, steps, {?MODULE, steps, [Count, Size]}, [{if_exists, replace}]}]),
    true = quorate_ct:await(ended, fun() ->
        quorate_outbox:items(map_get(outbox, ct_outbox:value(Key))) =:= []
    end).

events(Key) ->
    {ok, Events} = quorate_server:timeline(ct_outbox:id(Key), #{values => true, timeout => 60000}),
    Events.

of_kind(Kind, Key) -> [Event || #{event := Its} = Event <- events(Key), Its =:= Kind].

story(Key) -> lists:map(fun short/1, events(Key)).

short(#{event := Kind, name := Name}) -> {Kind, quorate_untrusted:trust(Name)};
short(#{event := Kind, outcome := Outcome}) -> {Kind, Outcome};
short(#{event := gap, cause := Cause}) -> {gap, Cause};
short(#{event := Kind}) -> Kind.
