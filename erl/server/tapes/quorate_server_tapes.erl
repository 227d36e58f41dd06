%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the tapes among the fields of a state, and encodes such a state by field. Pure; a part
%% of quorate_server_encoding.
%%
%% Each block of a tape is a part (quorate_patch) that shares its bytes with the tape. It is named
%% by its number, so a patch compares only the block that has grown, or was trimmed. Any other state
%% is one part: splitting it would cost more than it saves, unless its lists are queues.
-module(quorate_server_tapes).

-include("quorate_tape.hrl").

-export([fields/1, tape_bytes/1, new/0, encode/2, bytes/1, split_size/1]).

-export_type([encoded/0]).

-opaque encoded() :: {whole, quorate_server_parts:parts()}
                   | {by_field, quorate_patch:parts(),
                      #{Key :: term() => {Value :: term(), quorate_patch:bytes()}}}.

%% A larger map is a collection, and is not searched.
-define(FIELDS_MAX, 256).
-define(SMALL_TUPLE_EXT, 104).
-define(NIL_EXT, 106).
-define(LIST_EXT, 108).
-define(BINARY_EXT, 109).
-define(MAP_EXT, 116).

%% @doc Returns the keys of a state or a view that have a tape.
-spec fields(term()) -> [term()].
fields(Map) when map_size(Map) =< ?FIELDS_MAX ->
    [Key || {Key, #{'__struct__' := ?TAPE, bytes := Bytes}} <- maps:to_list(Map),
            is_integer(Bytes)];
fields(_) ->
    [].

%% @doc Returns the size of those tapes.
-spec tape_bytes(State :: term()) -> non_neg_integer().
tape_bytes(State) -> lists:sum([map_get(bytes, map_get(Key, State)) || Key <- fields(State)]).

-spec new() -> encoded().
new() -> {whole, quorate_server_parts:new()}.

%% @doc Replaces the state.
-spec encode(State :: term(), encoded()) -> encoded().
encode(State, Before) ->
    case {fields(State), Before} of
        {[], {whole, Parts}} -> {whole, quorate_server_parts:whole(State, Parts)};
        {[], _} -> encode(State, new());
        {_, {by_field, _, Fields}} -> by_field(State, Fields);
        {_, _} -> by_field(State, #{})
    end.

-spec bytes(encoded()) -> quorate_patch:bytes().
bytes({whole, Parts}) -> quorate_server_parts:bytes(Parts);
bytes({by_field, Bytes, _}) -> Bytes.

%% @doc Returns the size of the encoded tapes.
-spec split_size(encoded()) -> non_neg_integer().
split_size({whole, _}) -> 0;
split_size({by_field, _, Fields}) -> lists:sum([Size || {_, {Size, _}} <- maps:values(Fields)]).

%% Internals

by_field(State, Before) ->
    Fields = maps:map(fun(Key, Value) -> {Value, pair(Key, Value, maps:get(Key, Before, none))} end,
                      State),
    Pairs = lists:keysort(1, [{[Key], Bytes} || {Key, {_, Bytes}} <- maps:to_list(Fields)]),
    {by_field, quorate_patch:parts([{[], <<?MAP_EXT, (map_size(State)):32>>} | Pairs]), Fields}.

%% A pair is its key followed by its value: an encoded 2-tuple without its header.
pair(_, Value, {Value, Bytes}) ->
    Bytes;
pair(Key, #{'__struct__' := ?TAPE, blocks := Blocks} = Tape, Before) when length(Blocks) > 0 ->
    <<?MAP_EXT, _:32, Others/binary>> = quorate_server_parts:encode(maps:remove(blocks, Tape)),
    Head = [quorate_server_parts:encode(Key), <<?MAP_EXT, (map_size(Tape)):32>>, Others,
            quorate_server_parts:encode(blocks), <<?LIST_EXT, (length(Blocks)):32>>],
    quorate_patch:parts([{0, iolist_to_binary(Head)}, {1, blocks(Blocks, Before)},
                         {2, <<?NIL_EXT>>}]);
pair(Key, Value, _) ->
    <<?SMALL_TUPLE_EXT, 2, Pair/binary>> = quorate_server_parts:encode({Key, Value}),
    Pair.

%% Most appends change only the newest block.
blocks([Open | Full], {#{blocks := [_ | Full]}, {_, [_, {1, {Size, [{_, Old} | Parts]}}, _]}}) ->
    {_, New} = Part = block(Open),
    {Size - quorate_patch:size(Old) + quorate_patch:size(New), [Part | Parts]};
blocks(Blocks, {#{blocks := Old}, {_, [_, {1, {_, Parts}}, _]}}) ->
    quorate_patch:parts(reuse(Blocks, Old, Parts));
blocks(Blocks, _) ->
    quorate_patch:parts(lists:map(fun block/1, Blocks)).

%% A patch would have to read a new part, even one with the same bytes.
reuse([Same | New], [Same | Old], [Part | Parts]) ->
    [Part | reuse(New, Old, Parts)];
reuse([Block | New], [_ | Older] = Old, [{Name, _} | Later] = Parts) ->
    case block(Block) of
        {Newer, _} = Part when Newer < Name -> [Part | reuse(New, Old, Parts)];
        Part -> [Part | reuse(New, Older, Later)]
    end;
reuse(New, _, _) ->
    lists:map(fun block/1, New).

%% Names have to ascend. The second clause is for a format of a later release.
block(?BLOCK(Number, _, _, _) = Block) ->
    {-Number, quorate_patch:parts([{0, <<?BINARY_EXT, (byte_size(Block)):32>>}, {1, Block}])};
block(Other) ->
    {0, quorate_server_parts:encode(Other)}.
