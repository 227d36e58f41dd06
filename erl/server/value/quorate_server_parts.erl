%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Keeps a term encoded in the external term format, as a tree of parts (quorate_patch). For
%% the next term it encodes only what differs, and the other parts stay the same terms in memory, so
%% that a patch skips them unread. Pure.
%%
%% A large list has a part for each element, and a large map one for each pair. The format allows
%% the pairs in any order. Here their order is that of a trie of the keys' hashes, so a change
%% touches few nodes, and the next owner arrives at the same order. Tuples are never split.
%%
%% The caller may give `Hints' for quorate_map_diff: keys that may have changed, in maps at any
%% depth.
-module(quorate_server_parts).

-export([new/0, update/3, whole/2, bytes/1, size_of/2, encode/1]).

-export_type([parts/0]).

-record(parts, {term :: term(),
                bytes :: quorate_patch:bytes(),   % without the version byte
                inner = #{} :: #{term() => parts()}}). % the values of a map that are split too

-opaque parts() :: #parts{}.

%% From this many bytes a map or a list is split.
-define(SPLIT_MIN, 2048).
-define(EMPTY, {0, []}).
-define(SMALL_TUPLE_EXT, 104).
-define(NIL_EXT, 106).
-define(LIST_EXT, 108).
-define(MAP_EXT, 116).

-spec new() -> parts().
new() -> #parts{term = [], bytes = <<?NIL_EXT>>}.

%% @doc Replaces the term.
-spec update(term(), Hints :: [term()], parts()) -> parts().
update(Term, _, #parts{term = Term} = Parts) ->
    Parts#parts{term = Term}; % an equal copy would have to be read at each comparison
update(#{} = Map, Hints, #parts{term = #{} = Old, bytes = {_, _}} = Parts) ->
    put_pairs(quorate_map_diff:keys(Old, Map, Hints), Map, Hints, Parts);
update(List, _, #parts{term = [_ | _] = Old, bytes = {_, [_Head | Elements]}})
  when length(List) > 0 ->
    list(List, drop_removed(List, Old, Elements));
update(Term, _, _) ->
    case is_to_split(Term) of
        true -> split(Term);
        false -> #parts{term = Term, bytes = encode(Term)}
    end.

%% @doc Replaces the term, and keeps it in one part.
-spec whole(term(), parts()) -> parts().
whole(Term, #parts{term = Term} = Parts) -> Parts#parts{term = Term};
whole(Term, _) -> #parts{term = Term, bytes = encode(Term)}.

-spec bytes(parts()) -> quorate_patch:bytes().
bytes(#parts{bytes = Bytes}) -> Bytes.

%% @doc Returns the encoded size of a value of the map.
-spec size_of(Key :: term(), parts()) -> non_neg_integer().
size_of(Key, #parts{term = Map, inner = Inner}) ->
    case Inner of
        #{Key := #parts{bytes = Bytes}} -> quorate_patch:size(Bytes);
        #{} -> erlang:external_size(map_get(Key, Map))
    end.

%% @doc Encodes a term without the version byte.
-spec encode(term()) -> binary().
encode(Term) ->
    <<131, Bytes/binary>> = term_to_binary(Term, [{minor_version, 2}]),
    Bytes.

%% Internals

is_to_split(Term) when is_map(Term); length(Term) > 0 -> erlang:external_size(Term) >= ?SPLIT_MIN;
is_to_split(_) -> false.

split(#{} = Map) -> put_pairs(maps:keys(Map), Map, [], #parts{term = #{}, bytes = ?EMPTY});
split(List) -> list(List, keep_or_add(List, [], [], 0)).

%% Internals: maps

put_pairs([Key | Keys], Map, Hints, #parts{bytes = Trie, inner = Before} = Parts) ->
    {Pair, Inner} = pair(Key, Map, Hints, Before),
    Hash = erlang:phash2(Key, 4096),
    Path = [1 + Hash div 256, Hash div 16 rem 16, Hash rem 16, Key],
    put_pairs(Keys, Map, Hints, Parts#parts{bytes = store(Path, Pair, Trie), inner = Inner});
put_pairs([], Map, _, #parts{bytes = Trie} = Parts) ->
    Parts#parts{term = Map, bytes = store([0], <<?MAP_EXT, (map_size(Map)):32>>, Trie)}.

%% A pair is its key followed by its value: an encoded 2-tuple without its header.
pair(Key, Map, Hints, Inner) ->
    case {Map, Inner} of
        {#{Key := Value}, #{Key := Old}} ->
            inner_pair(Key, update(Value, Hints, Old), Inner);
        {#{Key := Value}, #{}} ->
            case is_to_split(Value) of
                true -> inner_pair(Key, split(Value), Inner);
                false -> <<?SMALL_TUPLE_EXT, 2, Pair/binary>> = encode({Key, Value}), {Pair, Inner}
            end;
        {#{}, #{}} ->
            {?EMPTY, maps:remove(Key, Inner)}
    end.

inner_pair(Key, #parts{bytes = Bytes} = Value, Inner) ->
    {quorate_patch:parts([{0, encode(Key)}, {1, Bytes}]), Inner#{Key => Value}}.

%% Replaces the part at a path of names. Empty parts are left out.
store([], Bytes, _) -> Bytes;
store(Path, Bytes, {Size, Parts}) -> store(Path, Bytes, Size, Parts, []).

store([Name | Path], Bytes, Size, [{Name, Old} | Later], Earlier) ->
    insert(Name, store(Path, Bytes, Old), Size - quorate_patch:size(Old), Later, Earlier);
store([Name | _] = Path, Bytes, Size, [{Other, _} = Part | Later], Earlier) when Other =< Name ->
    store(Path, Bytes, Size, Later, [Part | Earlier]);
store([Name | Path], Bytes, Size, Later, Earlier) ->
    insert(Name, store(Path, Bytes, ?EMPTY), Size, Later, Earlier).

insert(_, ?EMPTY, Size, Later, Earlier) ->
    {Size, lists:reverse(Earlier, Later)};
insert(Name, Bytes, Size, Later, Earlier) ->
    {Size + quorate_patch:size(Bytes), lists:reverse(Earlier, [{Name, Bytes} | Later])}.

%% Internals: lists. They are queues: elements leave at the front, and arrive at the end. The names
%% of their parts count the arrivals.

list(List, Elements) ->
    Head = {0, <<?LIST_EXT, (length(List)):32>>},
    #parts{term = List, bytes = quorate_patch:parts([Head | Elements])}.

drop_removed([First | _] = New, [Other | Old], [_ | Parts]) when Other =/= First ->
    drop_removed(New, Old, Parts);
drop_removed(New, Old, Parts) ->
    keep_or_add(New, Old, Parts, 0).

keep_or_add([Same | New], [Same | Old], [{Number, _} = Part | Parts], _) ->
    [Part | keep_or_add(New, Old, Parts, Number)];
keep_or_add([Element | New], _, _, Last) ->
    [{Last + 1, encode(Element)} | keep_or_add(New, [], [], Last + 1)];
keep_or_add([], _, _, _) ->
    [{tail, <<?NIL_EXT>>}].
