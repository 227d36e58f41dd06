%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A Bloom filter for the references of ended timers and monitors that no longer fit into the
%% collector's list. A state may keep any of them, so the filter never misses one. It may mistake
%% another plain reference for one, which is then saved as it is instead of being reported.
-module(quorate_tree_ended).

-export([add/2, is_member/2]).

-export_type([filter/0]).

-type filter() :: atomics:atomics_ref() | none.

%% With 10,000 references, one in 1,000 others is mistaken.
-define(WORDS, 4096).
-define(HASHES, [1, 2, 3]).

-spec add([reference()], filter()) -> filter().
add([], Filter) ->
    Filter;
add(Refs, none) ->
    add(Refs, atomics:new(?WORDS, [{signed, false}]));
add(Refs, Filter) ->
    _ = [atomics:put(Filter, Word, atomics:get(Filter, Word) bor Bit)
         || Ref <- Refs, {Word, Bit} <- bits(Ref)],
    Filter.

-spec is_member(term(), filter()) -> boolean().
is_member(Ref, Filter) when is_reference(Ref), Filter =/= none ->
    lists:all(fun({Word, Bit}) -> atomics:get(Filter, Word) band Bit =/= 0 end, bits(Ref));
is_member(_, _) ->
    false.

%% Internals

%% The hash of a reference itself covers only 18 of its bits.
bits(Ref) ->
    Bytes = term_to_binary(Ref),
    [{Hash div 64 + 1, 1 bsl (Hash rem 64)}
     || Salt <- ?HASHES, Hash <- [erlang:phash2({Salt, Bytes}, ?WORDS * 64)]].
