%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Binary patches. A patch makes a binary of another binary, its base, by two operations:
%%
%% ```
%%   copy     <<0:1, Size:31, Offset:32>>    bytes of the base
%%   insert   <<1:1, Size:31, Bytes/binary>>
%% '''
%%
%% {@link diff/2} follows both binaries while they agree. After a difference it looks for an
%% anchor, some bytes of the new binary that are in the base, at doubling distances.
-module(quorate_patch).
-compile({no_auto_import, [apply/2, size/1]}).
-compile({inline, [size/1]}).

-export([diff/2, apply/2, splice/2, invert/2, compose/2, joins/1]).
-export([parts/1, size/1, flatten/1]).

-export_type([patch/0, bytes/0, parts/0]).

-type patch() :: binary().
%% A binary as a tree of parts, whose names ascend in each list. A part is compared only with the
%% base's part of the same name, which takes no time if both are the same term.
-type parts() :: {Size :: non_neg_integer(), [{Name :: term(), bytes()}]}.
-type bytes() :: binary() | parts().
-type operation() :: {Offset :: non_neg_integer(), Size :: non_neg_integer()} | binary().

-define(SKIP_FIRST, 8).
%% Bytes of an anchor: at the same place as before the difference, and anywhere else.
-define(ALIGNED, 16).
-define(ANCHOR, 32).
%% An anchor is searched this many times its distance before and after its expected place.
-define(REACH, 32).
%% After this many differences, a patch that saves little so far is given up.
-define(PATIENCE, 64).
%% What a difference costs besides its bytes.
-define(OVERHEAD, 12).
%% Equal blocks are skipped first: the functions of `binary' compare one byte at a time.
-define(BLOCK, 2048).
%% A smaller part is inserted without a comparison.
-define(COMPARED_MIN, 64).
%% From this size a base is spliced, into at most as many pieces as in state/chain_content.c.
-define(SPLICED_MIN, 65536).
-define(PIECES_MAX, 1024).

%% @doc Returns a patch that makes `New' of `Base', or `none' if it would not save half the bytes.
-spec diff(Base :: bytes(), New :: bytes()) -> {ok, patch()} | none.
diff({_, _} = Base, {Size, _} = New) ->
    Patch = join(lists:reverse(diff_part(Base, New, 0, []))),
    case 2 * iolist_size(Patch) > Size of
        true -> none;
        false -> {ok, iolist_to_binary(Patch)}
    end;
diff(Base, New) ->
    case diff({flatten(Base), flatten(New)}, 0, 0, {0, 0}, []) of
        none -> none;
        Operations -> {ok, encode(Operations)}
    end.

-spec parts([{Name :: term(), bytes()}]) -> parts().
parts(Parts) -> {total_size(Parts, 0), Parts}.

-spec size(bytes()) -> non_neg_integer().
size({Size, _}) -> Size;
size(Bytes) -> byte_size(Bytes).

-spec flatten(bytes()) -> binary().
flatten(Bytes) when is_binary(Bytes) -> Bytes;
flatten(Parts) -> iolist_to_binary(iodata(Parts)).

%% @doc Raises an error if the patch doesn't fit the base.
-spec apply(patch(), Base :: binary()) -> binary().
apply(Patch, Base) ->
    iolist_to_binary([case Operation of
                          {Offset, Size} -> binary_part(Base, Offset, Size);
                          Bytes -> Bytes
                      end || Operation <- decode(Patch)]).

%% @doc As {@link apply/2}, for a series of patches. The result for a large base is a list of pieces
%% of the base and the patch, which is copied only when it gets too long. `Base' is a binary, or an
%% earlier result.
-spec splice(patch(), Base :: bytes()) -> bytes().
splice(Patch, Base) when byte_size(Base) < ?SPLICED_MIN ->
    apply(Patch, Base);
splice(Patch, Base) when is_binary(Base) ->
    splice(Patch, {byte_size(Base), [{0, Base}]});
splice(Patch, {_, Pieces} = Base) ->
    Operations = decode(Patch),
    case length(Pieces) + length(Operations) > ?PIECES_MAX of
        true -> apply(Patch, flatten(Base));
        false -> {lists:sum([size_of(Each) || Each <- Operations]),
                  pieces(Operations, Pieces, 0, Pieces)}
    end.

%% @doc Estimates how often a reader has to join its pieces because of this patch: at most once.
-spec joins(patch()) -> float().
joins(Patch) -> min(length(decode(Patch)), ?PIECES_MAX) / ?PIECES_MAX.

%% @doc Returns the patch that makes `Base' of the result of `Patch'.
-spec invert(patch(), Base :: bytes()) -> patch().
invert(Patch, Base) ->
    Copies = [{Offset, Size, At} || {At, {Offset, Size}} <- positions(decode(Patch), 0)],
    encode(cover(lists:sort(Copies), 0, Base)).

%% @doc Returns a patch that has the effect of `First', and then of `Second'.
-spec compose(First :: patch(), Second :: patch()) -> patch().
compose(First, Second) ->
    Middle = list_to_tuple(positions(decode(First), 0)),
    encode(lists:flatmap(fun({Offset, Size}) ->
                                 slice(search(Offset, 1, tuple_size(Middle), Middle), Offset, Size,
                                       Middle);
                            (Bytes) ->
                                 [Bytes]
                         end, decode(Second))).

%% Internals: parts

total_size([{_, Bytes} | Rest], Size) -> total_size(Rest, Size + size(Bytes));
total_size([], Size) -> Size.

iodata({_, Parts}) -> [iodata(Bytes) || {_, Bytes} <- Parts];
iodata(Bytes) -> Bytes.

%% Adds to `Operations', which has the last first. `At' is the position in the base.
diff_part({_, Base}, {_, New}, At, Operations) ->
    diff_parts(Base, New, At, At, Operations);
diff_part(_, New, _, Operations) when byte_size(New) < ?COMPARED_MIN ->
    [New | Operations];
diff_part(Base, New, At, Operations) ->
    Bytes = flatten(New),
    case diff({flatten(Base), Bytes}, 0, 0, {0, 0}, []) of
        none -> [Bytes | Operations];
        Found -> lists:reverse([shift(Operation, At) || Operation <- Found], Operations)
    end.

%% The base from `From' to `At' has yet to be copied.
diff_parts([{_, Same} | Base], [{_, Same} | New], From, At, Operations) ->
    diff_parts(Base, New, From, At + size(Same), Operations);
diff_parts([{Name, Old} | Base], [{Name, Bytes} | New], From, At, Operations) ->
    End = At + size(Old),
    diff_parts(Base, New, End, End, diff_part(Old, Bytes, At, copy(From, At, Operations)));
diff_parts([{Removed, Old} | Base], [{Name, _} | _] = New, From, At, Operations)
  when Removed < Name ->
    End = At + size(Old),
    diff_parts(Base, New, End, End, copy(From, At, Operations));
diff_parts(Base, [{_, Added} | New], From, At, Operations) ->
    diff_parts(Base, New, At, At, [flatten(Added) | copy(From, At, Operations)]);
diff_parts(_, [], From, At, Operations) ->
    copy(From, At, Operations).

copy(At, At, Operations) -> Operations;
copy(From, To, [{Offset, Size} | Earlier]) when Offset + Size =:= From ->
    [{Offset, To - Offset} | Earlier];
copy(From, To, Operations) -> [{From, To - From} | Operations].

shift({Offset, Size}, By) -> {Offset + By, Size};
shift(Bytes, _) -> Bytes.

%% Returns a list of binaries.
range(Bytes, At, Size) when is_binary(Bytes) -> [binary_part(Bytes, At, Size)];
range({_, Parts}, At, Size) -> range(Parts, At, Size);
range(_, _, 0) -> [];
range([{_, Bytes} | Rest], At, Size) ->
    case size(Bytes) - At of
        Left when Left =< 0 -> range(Rest, -Left, Size);
        Left -> range(Bytes, At, min(Size, Left)) ++ range(Rest, 0, max(0, Size - Left))
    end.

%% `Here' are those of `All' pieces from the position `At' on. Most copies ascend.
pieces([{Offset, _} | _] = Operations, _, At, All) when Offset < At ->
    pieces(Operations, All, 0, All);
pieces([{Offset, Size} | Rest] = Operations, [{_, Bytes} = Piece | Later] = Here, At, All) ->
    End = At + byte_size(Bytes),
    if Offset >= End ->
           pieces(Operations, Later, End, All);
       Offset + Size =< End ->
           [{0, binary_part(Bytes, Offset - At, Size)} | pieces(Rest, Here, At, All)];
       true ->
           [case Offset of At -> Piece; _ -> {0, binary_part(Bytes, Offset - At, End - Offset)} end
            | pieces([{End, Offset + Size - End} | Rest], Later, End, All)]
    end;
pieces([<<_/binary>> = Inserted | Rest], Here, At, All) ->
    [{0, Inserted} | pieces(Rest, Here, At, All)];
pieces([], _, _, _) ->
    [].

%% Internals: diff. `B' and `N' are positions in the base and the new binary.

diff({_, New}, _, _, {Count, Cost}, _) when Count > 0, 2 * Cost > byte_size(New) ->
    none;
diff(_, _, N, {Count, Cost}, _) when Count > ?PATIENCE, 4 * Cost > 3 * N ->
    none;
diff({_, New}, _, N, _, Operations) when N =:= byte_size(New) ->
    lists:reverse(Operations);
diff({Base, New} = Both, B, N, {Count, Cost}, Operations) ->
    Same = common_prefix(from(B, Base), from(N, New), 0),
    Begin = N + Same,
    {AnchorB, AnchorN} = anchor(Both, B + Same, Begin, ?SKIP_FIRST),
    Back = common_suffix(binary_part(Base, 0, AnchorB), binary_part(New, Begin, AnchorN - Begin),
                         0),
    Inserted = binary_part(New, Begin, AnchorN - Back - Begin),
    diff(Both, AnchorB - Back, AnchorN - Back, {Count + 1, Cost + ?OVERHEAD + byte_size(Inserted)},
         [Inserted, {B, Same} | Operations]).

from(At, Binary) -> binary_part(Binary, At, byte_size(Binary) - At).

common_prefix(<<Block:?BLOCK/binary, A/binary>>, <<Block:?BLOCK/binary, B/binary>>, Size) ->
    common_prefix(A, B, Size + ?BLOCK);
common_prefix(A, B, Size) ->
    Size + binary:longest_common_prefix([A, B]).

common_suffix(A, B, Size)
  when binary_part(A, byte_size(A), -?BLOCK) =:= binary_part(B, byte_size(B), -?BLOCK) ->
    common_suffix(binary_part(A, 0, byte_size(A) - ?BLOCK),
                  binary_part(B, 0, byte_size(B) - ?BLOCK), Size + ?BLOCK);
common_suffix(A, B, Size) ->
    Size + binary:longest_common_suffix([A, B]).

%% The ends of the binaries are the last anchor.
anchor({Base, New}, _, N, Skip) when N + Skip + ?ANCHOR > byte_size(New) ->
    {byte_size(Base), byte_size(New)};
anchor({Base, New} = Both, B, N, Skip) ->
    case B + Skip + ?ALIGNED =< byte_size(Base)
        andalso binary_part(Base, B + Skip, ?ALIGNED) =:= binary_part(New, N + Skip, ?ALIGNED) of
        true ->
            {B + Skip, N + Skip};
        false ->
            case find(binary_part(New, N + Skip, ?ANCHOR), B, Skip * ?REACH, Base) of
                {At, _} -> {At, N + Skip};
                nomatch -> anchor(Both, B, N, 2 * Skip)
            end
    end.

find(Anchor, B, Reach, Base) ->
    Pattern = binary:compile_pattern(Anchor),
    case match(Pattern, B, B + Reach, Base) of
        nomatch -> match(Pattern, max(0, B - Reach), B + ?ANCHOR, Base);
        Found -> Found
    end.

match(Pattern, From, To, Base) ->
    binary:match(Base, Pattern, [{scope, {From, min(To, byte_size(Base)) - From}}]).

%% Internals: operations

-spec decode(patch()) -> [operation()].
decode(<<0:1, Size:31, Offset:32, Rest/binary>>) when Size > 0 -> [{Offset, Size} | decode(Rest)];
decode(<<1:1, Size:31, Bytes:Size/binary, Rest/binary>>) when Size > 0 -> [Bytes | decode(Rest)];
decode(<<>>) -> [].

encode(Operations) -> iolist_to_binary(join(Operations)).

%% Leaves out empty operations, and joins neighbours.
join([{_, 0} | Rest]) ->
    join(Rest);
join([<<>> | Rest]) ->
    join(Rest);
join([{_, _} = Copy, <<>> | Rest]) ->
    join([Copy | Rest]);
join([{Offset, Size}, {Next, More} | Rest]) when Next =:= Offset + Size ->
    join([{Offset, Size + More} | Rest]);
join([{Offset, Size} | Rest]) ->
    [<<0:1, Size:31, Offset:32>> | join(Rest)];
join([_ | _] = Operations) ->
    {Inserts, Rest} = lists:splitwith(fun is_binary/1, Operations),
    [<<1:1, (iolist_size(Inserts)):31>>, Inserts | join(Rest)];
join([]) ->
    [].

size_of({_, Size}) -> Size;
size_of(Bytes) -> byte_size(Bytes).

%% Adds to each operation where its bytes are in the result.
positions([Operation | Rest], At) -> [{At, Operation} | positions(Rest, At + size_of(Operation))];
positions([], _) -> [].

%% Makes the base from `Done' on: of the result where that has copies, else of its own bytes.
cover([{Offset, Size, _} | Rest], Done, Base) when Offset + Size =< Done ->
    cover(Rest, Done, Base);
cover([{Offset, Size, At} | Rest], Done, Base) ->
    Begin = max(Offset, Done),
    range(Base, Done, Begin - Done)
        ++ [{At + Begin - Offset, Offset + Size - Begin} | cover(Rest, Offset + Size, Base)];
cover([], Done, Base) ->
    range(Base, Done, size(Base) - Done).

%% Returns the index of the last operation that begins at or before `Offset'.
search(_, Index, Index, _) ->
    Index;
search(Offset, Low, High, Operations) ->
    Middle = (Low + High + 1) div 2,
    case element(Middle, Operations) of
        {At, _} when At =< Offset -> search(Offset, Middle, High, Operations);
        _ -> search(Offset, Low, Middle - 1, Operations)
    end.

slice(_, _, 0, _) ->
    [];
slice(Index, Offset, Size, Operations) ->
    {At, Operation} = element(Index, Operations),
    Taken = min(Size, At + size_of(Operation) - Offset),
    [case Operation of
         {From, _} -> {From + Offset - At, Taken};
         Bytes -> binary_part(Bytes, Offset - At, Taken)
     end | slice(Index + 1, Offset + Taken, Size - Taken, Operations)].
