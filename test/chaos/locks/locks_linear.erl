%% SPDX-License-Identifier: Apache-2.0
%% Is the history of one id linearizable? Each operation must take effect at one moment between
%% its call and its answer, on a register with a fence:
%%
%%   - an acquisition returns the value, and raises the fence to its epoch;
%%   - a holder's write needs a version above the fence and above all earlier writes;
%%   - a write without an epoch needs an id that was never acquired;
%%   - a read returns the value.
%%
%% The search is that of Wing and Gong, with a memory of the dead ends (see test/sim/linear.h).
-module(locks_linear).

-export([check/1]).

-export_type([operation/0]).

-type effect() :: {acquire, Epoch :: pos_integer(), Value :: term()}
                | {write, {Epoch :: pos_integer(), Seq :: pos_integer()}, Value :: term()}
                | {write | read, Value :: term()}.
-type operation() :: {Sent :: integer(), Ended :: integer(), effect()}.

%% The error has the operations at which the longest order is stuck.
-spec check([operation()]) -> ok | {error, [operation()]}.
check(Operations) ->
    case search(lists:sort(Operations), {none, {0, 0}}, #{}) of
        found -> ok;
        DeadEnds -> {error, element(2, lists:max([{deadline(Next), Next}
                                                  || {Next, _} <- maps:keys(DeadEnds)]))}
    end.

search([], _, _) ->
    found;
search(Operations, Register, DeadEnds) ->
    {Next, Later} = split(Operations, infinity, []),
    case is_map_key({Next, Register}, DeadEnds) of
        true -> DeadEnds;
        false -> try_each(Next, {Next, Later}, Register, DeadEnds#{{Next, Register} => true})
    end.

%% Only an operation that was sent before the first answer can come next.
split([{Sent, Ended, _} = Operation | Later], Deadline, Next) when Sent =< Deadline ->
    split(Later, min(Deadline, Ended), [Operation | Next]);
split(Later, _, Next) ->
    {lists:reverse(Next), Later}.

deadline(Operations) -> lists:min([Ended || {_, Ended, _} <- Operations]).

try_each(_, _, _, found) ->
    found;
try_each([], _, _, DeadEnds) ->
    DeadEnds;
try_each([{_, _, Effect} = Operation | Others], {Next, Later} = Left, Register, DeadEnds) ->
    Result = case step(Effect, Register) of
                 {ok, Changed} -> search(lists:delete(Operation, Next) ++ Later, Changed, DeadEnds);
                 impossible -> DeadEnds
             end,
    try_each(Others, Left, Register, Result).

step({read, Value}, {Value, _} = Register) -> {ok, Register};
step({acquire, Epoch, Value}, {Value, {Fence, _}}) when Epoch > Fence -> {ok, {Value, {Epoch, 0}}};
step({write, Version, Value}, {_, Newest}) when Version > Newest -> {ok, {Value, Version}};
step({write, Value}, {_, {0, 0}}) -> {ok, {Value, {0, 0}}};
step(_, _) -> impossible.
