%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The earlier casts of other nodes for which the mail of a relay waits (quorate_tree_casts).
%%
%% Such a node may be frozen, so the wait is short while the tree could take those casts. But only
%% an answer shows that it could: a tree that stops keeps its pid until `terminate' has returned.
-module(quorate_tree_relay_order).

-export([new/0, add/4, remove/2, has/2, is_empty/1, last_free/1]).
-export([tick/1, probe/2, probed/2, overdue/2]).

-export_type([order/0]).

-include("../quorate_tree.hrl").
-include("../quorate_tree_otp.hrl").

%% Mail after `number' waits for the exit of `watcher'.
-record(wait, {number :: non_neg_integer(),
               watcher :: pid(),
               ticks = 0 :: non_neg_integer(),
               answers = 0 :: non_neg_integer()}). % to probes, in a row

-opaque order() :: #{Monitor :: reference() => #wait{}}.

%% A relay's clock ticks, and probes, once a second.
-define(TICKS_MAX, 60).
-define(ANSWERS_MAX, 3).
-define(PROBE_MS, 900).

-spec new() -> order().
new() -> #{}.

-spec add(reference(), Watcher :: pid(), Number :: non_neg_integer(), order()) -> order().
add(Ref, Watcher, Number, Order) -> Order#{Ref => #wait{number = Number, watcher = Watcher}}.

-spec remove(reference(), order()) -> order().
remove(Ref, Order) -> maps:remove(Ref, Order).

-spec has(reference(), order()) -> boolean().
has(Ref, Order) -> is_map_key(Ref, Order).

-spec is_empty(order()) -> boolean().
is_empty(Order) -> map_size(Order) =:= 0.

%% @doc Returns the number of the last mail that may be sent. An atom is greater than any number.
-spec last_free(order()) -> non_neg_integer() | all.
last_free(Order) -> lists:min([all | [Number || #wait{number = Number} <- maps:values(Order)]]).

-spec tick(order()) -> order().
tick(Order) -> maps:map(fun(_, Wait) -> Wait#wait{ticks = Wait#wait.ticks + 1} end, Order).

%% @doc Runs in a process of its own. Returns whether the tree takes mail for this name.
-spec probe(quorate:id(), quorate_tree_relay_protocol:target()) -> boolean().
probe(Id, Target) ->
    Until = quorate_deadline:in(?PROBE_MS),
    Request = quorate_tree_relay_protocol:request({<<"probe">>, 1}, self(), Target, find),
    Send = fun(Wrapper) -> quorate_remote:send(Wrapper, ?CALL({self(), {?TAG, 1}}, Request)) end,
    _ = quorate_owner_call:with_tree(Id, Send, Until),
    receive {{?TAG, 1}, Answer} -> Answer =/= {?TAG, retry}
    after quorate_deadline:left(Until) -> false
    end.

-spec probed(HasAnswered :: boolean(), order()) -> order().
probed(true, Order) ->
    maps:map(fun(_, Wait) -> Wait#wait{answers = Wait#wait.answers + 1} end, Order);
probed(false, Order) ->
    maps:map(fun(_, Wait) -> Wait#wait{answers = 0} end, Order).

%% @doc Gives up the waits whose time is over.
-spec overdue(quorate:id(), order()) -> order().
overdue(Id, Order) ->
    Late = maps:filter(fun(_, #wait{ticks = Ticks, answers = Answers}) ->
                               Ticks > ?TICKS_MAX orelse Answers > ?ANSWERS_MAX
                       end, Order),
    maps:foreach(fun(Ref, #wait{watcher = Watcher}) -> give_up(Id, Ref, Watcher) end, Late),
    maps:without(maps:keys(Late), Order).

%% Internals

give_up(Id, Ref, Watcher) ->
    ok = quorate_remote:demonitor(Ref, Watcher, []),
    logger:notice("quorate: messages to tree ~ts no longer wait for earlier casts from ~ts, and "
                  "may overtake them", [quorate_log:text(Id), node(Watcher)]).
