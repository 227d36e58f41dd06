%% SPDX-License-Identifier: Apache-2.0
%% @doc An append-only value for the state of a {@link quorate_server}, such as a transcript or a
%% ledger. Under a key of a state that is a map, an append costs the same at any size. Pure.
%%
%% ```
%%   init(_) -> {ok, #{messages => quorate_tape:new()}}.
%%
%%   view(#{messages := Tape}) -> #{messages => quorate_tape:last(Tape, 20)}.
%%
%%   handle_call({say, Text}, _From, #{messages := Tape} = Chat) ->
%%       {reply, ok, Chat#{messages := quorate_tape:append(Tape, [Text])}}.
%% '''
%%
%% docs/guides/tapes.md is the guide, and `Quorate.Tape' describes the functions in full.
-module(quorate_tape).

-include("quorate_tape.hrl").

-export([new/0, new/1, append/2, trim/2, count/1, bookmark/1]).
-export([last/2, read/2, to_list/1, with_bookmarks/1, since/2]).

-export_type([tape/0, excerpt/0, bookmark/0, place/0, range/0, read_error/0]).

-type tape() :: #{'__struct__' := 'Elixir.Quorate.Tape', count := non_neg_integer(),
                  bytes := non_neg_integer(), bookmark := bookmark(), blocks := [binary()]}.
%% Its fields are private.
-type excerpt() :: #{'__struct__' := 'Elixir.Quorate.Tape.Excerpt', first := pos_integer(),
                     start := bookmark(), elements := [term()], sums := binary()}.
%% Consecutive elements of a tape, decoded. Its fields are private.
-type bookmark() :: {Position :: non_neg_integer(), Checksum :: non_neg_integer()}.
%% The position of an element, from 1, and a checksum of all elements up to it.
-type range() :: quorate:opts(#{'after' => place(), before => place(), limit => pos_integer()}).
-type place() :: bookmark() | non_neg_integer() | nil | undefined.
-type read_error() :: {trimmed, First :: pos_integer()} | reset | {badarg, term()}.

%% A block takes no further element once it has this many bytes.
-define(BLOCK_FULL, 65536).

%% @doc Returns an empty tape.
-spec new() -> tape().
new() -> #{'__struct__' => ?TAPE, count => 0, bytes => 0, bookmark => {0, 0}, blocks => []}.

%% @doc Returns a tape with these elements.
-spec new([term()]) -> tape().
new(Elements) -> append(new(), Elements).

%% @doc Adds a list of elements at the end.
-spec append(tape(), [term()]) -> tape().
append(#{'__struct__' := ?TAPE} = Tape, Elements) when length(Elements) >= 0 ->
    add(update_structs(Elements), Tape).

%% @doc Drops the oldest elements: all but this many, or those up to a bookmark. A bookmark that
%% doesn't fit this tape drops nothing. The other elements keep their bookmarks.
-spec trim(tape(), Keep :: non_neg_integer() | bookmark()) -> tape().
trim(#{'__struct__' := ?TAPE, bookmark := {End, _}} = Tape, Keep)
  when is_integer(Keep), Keep >= 0 ->
    drop(End - Keep, Tape);
trim(#{'__struct__' := ?TAPE} = Tape, {Position, _} = Bookmark) when ?IS_BOOKMARK(Bookmark) ->
    case check(Bookmark, Tape) of
        ok -> drop(Position, Tape);
        {error, _} -> Tape
    end.

%% @doc Returns the number of elements, without those that were trimmed.
-spec count(tape() | excerpt()) -> non_neg_integer().
count(#{'__struct__' := ?TAPE, count := Count}) -> Count;
count(#{'__struct__' := ?EXCERPT, sums := Sums}) -> byte_size(Sums) div 4.

%% @doc Returns the bookmark of the end.
-spec bookmark(tape() | excerpt()) -> bookmark().
bookmark(#{'__struct__' := ?TAPE, bookmark := Bookmark}) -> Bookmark;
bookmark(#{'__struct__' := ?EXCERPT} = Excerpt) -> bookmark_after(count(Excerpt), Excerpt).

%% @doc Returns at most this many of the newest elements.
-spec last(tape(), non_neg_integer()) -> excerpt().
last(#{'__struct__' := ?TAPE, count := Count, bookmark := {End, _}} = Tape, Max)
  when is_integer(Max), Max >= 0 ->
    excerpt(End - min(Max, Count), End, Tape).

%% @doc Returns at most `limit' elements, 100 by default: the oldest, those `after' a bookmark or a
%% position, or else the newest `before' one. `reset': the bookmark doesn't fit this tape.
-spec read(tape(), range()) -> {ok, excerpt()} | {error, read_error()}.
read(#{'__struct__' := ?TAPE} = Tape, Given) ->
    Defaults = #{'after' => nil, before => nil, limit => ?LIMIT},
    case quorate_server_options:with_defaults(Given, Defaults) of
        {ok, #{'after' := After, before := Before, limit := Limit}} ->
            read(place(After), place(Before), Limit, Tape);
        {error, Reason} ->
            {error, Reason}
    end.

%% @doc Returns all elements, oldest first.
-spec to_list(tape() | excerpt()) -> [term()].
to_list(#{'__struct__' := ?TAPE, count := Count} = Tape) -> to_list(last(Tape, Count));
to_list(#{'__struct__' := ?EXCERPT, elements := Elements}) -> Elements.

%% @doc Returns each element with its bookmark.
-spec with_bookmarks(excerpt()) -> [{term(), bookmark()}].
with_bookmarks(#{'__struct__' := ?EXCERPT, elements := Elements} = Excerpt) ->
    [{Element, bookmark_after(Index, Excerpt)} || {Index, Element} <- lists:enumerate(Elements)].

%% @doc Returns the part of an excerpt that follows a bookmark. `gap': the excerpt begins after the
%% bookmark, or ends before it, so only a read of the tape can tell what follows. `reset': the
%% bookmark doesn't fit this tape, as after a revert or a deletion.
-spec since(excerpt(), bookmark()) -> {ok, excerpt()} | gap | reset.
since(#{'__struct__' := ?EXCERPT, start := {Start, _}, sums := Sums}, {Position, _} = Bookmark)
  when ?IS_BOOKMARK(Bookmark), Position < Start orelse Position > Start + byte_size(Sums) div 4 ->
    gap;
since(#{'__struct__' := ?EXCERPT, start := {Start, _}} = Excerpt, {Position, _} = Bookmark)
  when ?IS_BOOKMARK(Bookmark) ->
    #{elements := Elements, sums := Sums} = Excerpt,
    Known = Position - Start,
    case bookmark_after(Known, Excerpt) of
        Bookmark -> {ok, Excerpt#{start := Bookmark, elements := lists:nthtail(Known, Elements),
                                  sums := element(2, split_binary(Sums, 4 * Known))}};
        _ -> reset
    end.

%% Internals: writing

%% The blocks depend only on the elements, so that a tape that load/2 makes of a list equals the
%% tape that dump/2 has made the list of.
add([], Tape) ->
    Tape;
add(Elements, #{blocks := [?BLOCK(_, _, _, _) = Open | Full], bytes := Bytes} = Tape)
  when byte_size(Open) < ?BLOCK_FULL ->
    Size = byte_size(Open),
    fill(Elements, [Open], Size, Tape#{blocks := Full, bytes := Bytes - Size});
add(Elements, #{blocks := Blocks, bookmark := {Position, Sum}} = Tape) ->
    Number = case Blocks of
                 [?BLOCK(Last, _, _, _) | _] -> Last + 1;
                 [] -> 0
             end,
    Head = ?BLOCK(Number, Position, Sum, <<>>),
    fill(Elements, [Head], byte_size(Head), Tape).

%% `Parts' are those of the open block, the last first.
fill([Element | Rest], Parts, Size, #{count := Count, bookmark := {Position, Before}} = Tape)
  when Size < ?BLOCK_FULL ->
    Bytes = quorate_untrusted:key(Element),
    Sum = erlang:crc32(Before, Bytes),
    Head = <<(byte_size(Bytes)):32, Sum:32>>,
    fill(Rest, [Bytes, Head | Parts], Size + byte_size(Head) + byte_size(Bytes),
         Tape#{count := Count + 1, bookmark := {Position + 1, Sum}});
fill(Rest, Parts, Size, #{blocks := Blocks, bytes := Bytes} = Tape) ->
    Block = iolist_to_binary(lists:reverse(Parts)),
    add(Rest, Tape#{blocks := [Block | Blocks], bytes := Bytes + Size}).

drop(Position, #{count := Count, bookmark := {End, _}} = Tape) when Position =< End - Count ->
    Tape;
drop(End, #{bookmark := {End, _}} = Tape) ->
    Tape#{count := 0, bytes := 0, blocks := []};
drop(Position, #{bookmark := {End, _}, blocks := Blocks} = Tape) ->
    {Number, Sum, Entries, Later} = seek(Position, Blocks, []),
    Kept = lists:reverse([?BLOCK(Number, Position, Sum, Entries) | Later]),
    Tape#{count := End - Position, bytes := iolist_size(Kept), blocks := Kept}.

%% Internals: reading

place(None) when None =:= nil; None =:= undefined -> none;
place(Position) when is_integer(Position), Position >= 0 -> {Position, any};
place(Bookmark) when ?IS_BOOKMARK(Bookmark) -> Bookmark;
place(_) -> error.

read(After, Before, _, _) when After =:= error; Before =:= error ->
    {error, {badarg, bookmark}};
read(_, _, Limit, _) when not is_integer(Limit); Limit < 1 ->
    {error, {badarg, limit}};
read(After, Before, Limit, #{count := Count, bookmark := {End, _}} = Tape) ->
    Oldest = End - Count,
    Last = case Before of
               {Next, _} -> max(Oldest, min(Next - 1, End));
               none -> End
           end,
    From = case After of
               {Position, _} -> Position;
               none when Before =:= none -> Oldest;
               none -> max(Oldest, Last - Limit)
           end,
    case check(After, Tape) of
        ok -> {ok, excerpt(From, max(From, min(From + Limit, Last)), Tape)};
        {error, Reason} -> {error, Reason}
    end.

check(none, _) ->
    ok;
check({Position, _}, #{count := Count, bookmark := {End, _}}) when Position < End - Count ->
    {error, {trimmed, End - Count + 1}};
check({Position, _}, #{bookmark := {End, _}}) when Position > End ->
    {error, reset};
check({_, any}, _) ->
    ok;
check({Position, _} = Bookmark, Tape) ->
    case excerpt(Position, Position, Tape) of
        #{start := Bookmark} -> ok;
        #{} -> {error, reset}
    end.

%% Returns the elements after the position `From', up to `To'. `first' is the oldest position of
%% the tape, by which a page learns of a trim.
excerpt(From, To, #{count := Count, bookmark := {End, EndSum}, blocks := Blocks}) ->
    {_, Sum, Entries, Later} = case From of
                                   End -> {0, EndSum, <<>>, []};
                                   _ -> seek(From, Blocks, [])
                               end,
    {Sums, Elements} = lists:unzip(take(To - From, Entries, Later)),
    #{'__struct__' => ?EXCERPT, first => End - Count + 1, start => {From, Sum},
      elements => update_structs(Elements), sums => << <<Each:32>> || Each <- Sums>>}.

%% Finds the entry after a position. Returns the number of its block, the checksum at the position,
%% the rest of the block, and the later blocks, oldest first.
seek(Position, [?BLOCK(Number, Start, Before, Entries) | _], Later) when Start =< Position ->
    {Sum, Rest} = skip(Position - Start, Before, Entries),
    {Number, Sum, Rest, Later};
seek(Position, [Block | Earlier], Later) ->
    seek(Position, Earlier, [Block | Later]).

skip(0, Sum, Entries) -> {Sum, Entries};
skip(Count, _, <<Size:32, Sum:32, _:Size/binary, Rest/binary>>) -> skip(Count - 1, Sum, Rest).

take(0, _, _) ->
    [];
take(Count, <<Size:32, Sum:32, Bytes:Size/binary, Rest/binary>>, Later) ->
    [{Sum, quorate_etf:decode(Bytes)} | take(Count - 1, Rest, Later)];
take(Count, <<>>, [?BLOCK(_, _, _, Entries) | Later]) ->
    take(Count, Entries, Later).

bookmark_after(0, #{start := Start}) ->
    Start;
bookmark_after(Count, #{start := {Start, _}, sums := Sums}) ->
    {Start + Count, binary:decode_unsigned(binary_part(Sums, 4 * (Count - 1), 4))}.

update_structs(Elements) -> quorate_server_structs:update({?MODULE, []}, Elements).
