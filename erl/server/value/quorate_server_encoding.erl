%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Encodes the stored value of a server for its chain. Pure; a part of quorate_server_writer.
%%
%% A small value is encoded as a whole, which is fastest. Of a large value it keeps the encoded
%% state, outbox and request ids (quorate_server_parts), and encodes only what has changed. Either
%% way the bytes are one ordinary external term. quorate_server_tapes encodes the state.
-module(quorate_server_encoding).

-export([new/0, encode/3, measure/3, split_size/1]).

-export_type([encoding/0]).

-record(large, {state :: quorate_server_tapes:encoded(),
                outbox :: quorate_server_parts:parts(),
                ids :: quorate_server_parts:parts()}).

-opaque encoding() :: small | #large{}.

-define(LARGE_MIN, 8192). % bytes
-define(SMALL_TUPLE_EXT, 104).
-define(MAP_EXT, 116).
%% An atom without the version byte.
-define(KEY(Name), <<119, (length(Name)), Name>>).

-spec new() -> encoding().
new() -> small.

%% @doc `Ids' are the request ids that have probably changed since the last call.
-spec encode({quorate_server, 1, map()}, Ids :: [term()], encoding()) ->
          {quorate_patch:bytes(), encoding()}.
encode(Value, Ids, small) ->
    case quorate_chain_store:encode(Value) of
        Bytes when byte_size(Bytes) < ?LARGE_MIN ->
            {Bytes, small};
        _ ->
            None = quorate_server_parts:new(),
            encode(Value, Ids, #large{state = quorate_server_tapes:new(), outbox = None,
                                      ids = None})
    end;
encode({_, _, Fields} = Value, Changed, #large{state = State, outbox = Outbox, ids = Ids}) ->
    {_, NewIds} = maps:get(requests, Fields, {0, #{}}),
    Large = #large{state = quorate_server_tapes:encode(maps:get(state, Fields, []), State),
                   outbox = quorate_server_parts:update(maps:get(outbox, Fields, []), [], Outbox),
                   ids = quorate_server_parts:update(NewIds, Changed, Ids)},
    Pairs = [Part || Key <- [state, outbox, requests], Part <- pair(Key, Fields, Large)],
    case quorate_patch:parts([{0, head(Value)} | Pairs]) of
        {Size, _} = Bytes when Size < ?LARGE_MIN -> {Bytes, small};
        Bytes -> {Bytes, Large}
    end.

%% @doc Returns the size of the work in an outbox. The next {@link encode/3} reuses what this has
%% encoded. `Hints' are the keys that have probably changed.
-spec measure(quorate_outbox:outbox(), Hints :: [term()], encoding()) ->
          {non_neg_integer(), encoding()}.
measure(#{work := Work}, _, small) ->
    {erlang:external_size(Work), small};
measure(Outbox, Hints, #large{outbox = Before} = Large) ->
    Parts = quorate_server_parts:update(Outbox, Hints, Before),
    {quorate_server_parts:size_of(work, Parts), Large#large{outbox = Parts}}.

%% @doc Returns the bytes of the tapes, the outbox and the request ids of a large value, or 0.
-spec split_size(encoding()) -> non_neg_integer().
split_size(small) ->
    0;
split_size(#large{state = State, outbox = Outbox, ids = Ids}) ->
    quorate_server_tapes:split_size(State) + quorate_patch:size(quorate_server_parts:bytes(Outbox))
        + quorate_patch:size(quorate_server_parts:bytes(Ids)).

%% Internals

%% The value without its three large fields, but with their count. Its map is the last element of
%% the tuple, so their pairs can follow.
head({quorate_server, 1, Fields}) ->
    <<?MAP_EXT, _:32, Pairs/binary>> =
        quorate_server_parts:encode(maps:without([state, outbox, requests], Fields)),
    <<131, ?SMALL_TUPLE_EXT, 3, ?KEY("quorate_server")/binary, 97, 1,
      ?MAP_EXT, (map_size(Fields)):32, Pairs/binary>>.

pair(state, #{state := _}, #large{state = State}) ->
    [{1, ?KEY("state")}, {2, quorate_server_tapes:bytes(State)}];
pair(outbox, #{outbox := _}, #large{outbox = Outbox}) ->
    [{3, ?KEY("outbox")}, {4, quorate_server_parts:bytes(Outbox)}];
pair(requests, #{requests := {Horizon, _}}, #large{ids = Ids}) ->
    [{5, <<?KEY("requests")/binary, ?SMALL_TUPLE_EXT, 2>>},
     {6, quorate_server_parts:encode(Horizon)}, {7, quorate_server_parts:bytes(Ids)}];
pair(_, _, _) ->
    [].
