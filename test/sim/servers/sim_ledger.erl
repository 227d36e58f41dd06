%% SPDX-License-Identifier: Apache-2.0
%% What outlasts every crash in one schedule: its seed, its settings, and what the world outside
%% the servers has seen.
%%
%% A draw depends only on the seed and on what it is for, never on earlier draws. So processes that
%% run side by side get the same numbers in any order.
-module(sim_ledger).
-compile({no_auto_import, [get/1, put/2]}).

-export([open/0, reset/1, put/2, get/1, count/1, note/1, notes/0]).
-export([draw/2, happens/2, pick/2]).

-spec open() -> ok.
open() ->
    ?MODULE = ets:new(?MODULE, [named_table, public, ordered_set]),
    ok.

-spec reset(Seed :: integer()) -> ok.
reset(Seed) ->
    true = ets:delete_all_objects(?MODULE),
    put(seed, Seed).

-spec put(term(), term()) -> ok.
put(Key, Value) ->
    true = ets:insert(?MODULE, {{value, Key}, Value}),
    ok.

-spec get(term()) -> term().
get(Key) -> ets:lookup_element(?MODULE, {value, Key}, 2).

%% Returns how often this has happened, including now.
-spec count(term()) -> pos_integer().
count(What) -> ets:update_counter(?MODULE, {count, What}, 1, {none, 0}).

-spec note(tuple()) -> ok.
note(Event) ->
    true = ets:insert(?MODULE, {{note, count(notes)}, Event}),
    ok.

%% The oldest first.
-spec notes() -> [tuple()].
notes() -> ets:select(?MODULE, [{{{note, '_'}, '$1'}, [], ['$1']}]).

%% Returns a number from 0 to Count - 1.
-spec draw(What :: term(), Count :: pos_integer()) -> non_neg_integer().
draw(What, Count) -> erlang:phash2({get(seed), What}, Count).

-spec happens(What :: term(), Percent :: 0..100) -> boolean().
happens(What, Percent) -> draw(What, 100) < Percent.

-spec pick(What :: term(), [Choice, ...]) -> Choice.
pick(What, Choices) -> lists:nth(1 + draw({pick, What}, length(Choices)), Choices).
