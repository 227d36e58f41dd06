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

-export([diff/2, apply/2, invert/2, compose/2, size/1, flatten/1]).

-export_type([patch/0, bytes/0, parts/0]).

-type patch() :: binary().
%% A binary in parts, each with a unique name. A part is compared only with the base's part of the
%% same name, which takes no time if both are the same term.
-type parts() :: [{Name :: term(), binary()}].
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

%% @doc Returns a patch that makes `New' of `Base', or `none' if it would not save half the bytes.
-spec diff(Base :: bytes(), New :: bytes()) -> {ok, patch()} | none.
diff(Base, New) when is_list(Base), is_list(New) ->
    Patch = encode(diff_parts(Base, New, 0)),
    case 2 * byte_size(Patch) > size(New) of
        true -> none;
        false -> {ok, Patch}
    end;
diff(Base, New) ->
    case diff({flatten(Base), flatten(New)}, 0, 0, {0, 0}, []) of
        none -> none;
        Operations -> {ok, encode(Operations)}
    end.

-spec size(bytes()) -> non_neg_integer().
size(Bytes) when is_binary(Bytes) -> byte_size(Bytes);
size(Parts) -> size(Parts, 0).

-spec flatten(bytes()) -> binary().
flatten(Bytes) when is_binary(Bytes) -> Bytes;
flatten(Parts) -> iolist_to_binary([Bytes || {_, Bytes} <- Parts]).

%% @doc Raises an error if the patch doesn't fit the base.
-spec apply(patch(), Base :: binary()) -> binary().
apply(Patch, Base) ->
    iolist_to_binary([case Operation of
                          {Offset, Size} -> binary_part(Base, Offset, Size);
                          Bytes -> Bytes
                      end || Operation <- decode(Patch)]).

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

size([{_, Bytes} | Rest], Size) -> size(Rest, Size + byte_size(Bytes));
size([], Size) -> Size.

%% `At' is the position in the base.
diff_parts([{Name, Same} | Base], [{Name, Same} | New], At) ->
    [{At, byte_size(Same)} | diff_parts(Base, New, At + byte_size(Same))];
diff_parts([{Name, Old} | Base], [{Name, Bytes} | New], At) ->
    Operations = case diff({Old, Bytes}, 0, 0, {0, 0}, []) of
                     none -> [Bytes];
                     Found -> [shift(Operation, At) || Operation <- Found]
                 end,
    Operations ++ diff_parts(Base, New, At + byte_size(Old));
diff_parts(Base, [{Name, Bytes} | Rest] = New, At) ->
    case lists:splitwith(fun({Each, _}) -> Each =/= Name end, Base) of
        {_, []} -> [Bytes | diff_parts(Base, Rest, At)];
        {Removed, Kept} -> diff_parts(Kept, New, At + size(Removed))
    end;
diff_parts(_, [], _) ->
    [].

shift({Offset, Size}, By) -> {Offset + By, Size};
shift(Bytes, _) -> Bytes.

%% Returns a list of binaries.
range(Bytes, At, Size) when is_binary(Bytes) -> [binary_part(Bytes, At, Size)];
range(_, _, 0) -> [];
range([{_, Bytes} | Rest], At, Size) when At >= byte_size(Bytes) ->
    range(Rest, At - byte_size(Bytes), Size);
range([{_, Bytes} | Rest], At, Size) ->
    Taken = min(Size, byte_size(Bytes) - At),
    [binary_part(Bytes, At, Taken) | range(Rest, 0, Size - Taken)].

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
