%% SPDX-License-Identifier: Apache-2.0
%% Writes and reads the versions of a state.
-module(ct_history).

-export([state_at/2, timers/1, text/2, vandalize/1, schedule/1, items_and_timers/1]).

state_at(Id, At) ->
    {ok, State, #{exact := true}} = quorate:state_at(Id, At),
    State.

timers(Id) ->
    {ok, Timers} = quorate:timers(Id),
    [Key || #{key := Key} <- Timers].

%% A state of this size that differs from the others in one place.
text(Size, N) ->
    <<Before:(N * 37 rem Size)/binary, After/binary>> =
        << <<(erlang:md5(<<I:32>>))/binary>> || I <- lists:seq(1, Size div 16) >>,
    {Before, N, After}.

%% Makes two states, and then versions that only add and cancel a job.
vandalize(Key) ->
    ok = ct_outbox:set(options, #{history => true}),
    [ct_outbox:act(Key, [Item], []) || Item <- [good, bad]],
    [ct_outbox:act(Key, [], [Action])
     || Action <- [{job, j, {timer, sleep, [infinity]}}, {cancel_task, j}]],
    ct_outbox:id(Key).

%% As vandalize/1, and then a version that only sets a timer, and further versions of the outbox.
-spec schedule(integer()) -> ok.
schedule(Key) ->
    _ = vandalize(Key),
    lists:foreach(fun(Action) -> ct_outbox:act(Key, [], [Action]) end,
                  [{timer, t, {in, 3600000}, first}, {job, j, {timer, sleep, [infinity]}},
                   {cancel_task, j}]).

-spec items_and_timers(integer()) -> {[term()], [{Name :: term(), Message :: term()}]}.
items_and_timers(Key) ->
    {ok, {view, Items}} = quorate_server:peek({ct_outbox, Key}, 60000),
    {ok, Timers} = quorate_server:timers({ct_outbox, Key}),
    {Items, [{Name, Message} || #{key := Name, message := Message} <- Timers, Name =/= '$outbox']}.
