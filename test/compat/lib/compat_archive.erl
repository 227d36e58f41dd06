%% SPDX-License-Identifier: Apache-2.0
%% The archives of the fixtures. They hold more than a gigabyte of preallocated zeros, which tar(1)
%% would write to the disk; here they become holes.
-module(compat_archive).
-export([pack/3, unpack/2]).

-define(BLOCK, 512).
-define(PIECE, 65536).

%% Names: files and directories in Dir. The first of them gets the present time.
pack(Archive, Dir, [First | _] = Names) ->
    [] = os:cmd(lists:flatten(["cd '", Dir, "' && touch ", First, " && tar --owner=0 --group=0 "
                               "--numeric-owner --warning=no-file-ignored -cf - ",
                               lists:join(" ", Names), " | gzip -9n >'", Archive, "'"])),
    ok.

%% Returns the Unix time of the first entry.
unpack(Archive, Dir) ->
    {ok, In} = file:open(Archive, [read, raw, binary, compressed]),
    [Time | _] = entries(In, Dir, none),
    ok = file:close(In),
    Time.

%% LongName: from an entry of the type `L' before this entry.
entries(In, Dir, LongName) ->
    case read(In, ?BLOCK) of
        <<0, _/binary>> -> [];
        <<_:124/binary, Size:11/binary, _:21/binary, $L, _/binary>> ->
            entries(In, Dir, read(In, padded(octal(Size))));
        <<Name:100/binary, Mode:7/binary, _:17/binary, Size:11/binary, _, Time:11/binary,
          _:9/binary, Type, _/binary>> ->
            Path = filename:join(Dir, text(case LongName of none -> Name; _ -> LongName end)),
            ok = case Type of
                     $5 -> filelib:ensure_path(Path);
                     $0 -> file(In, Path, octal(Size))
                 end,
            ok = file:change_mode(Path, octal(Mode)),
            [octal(Time) | entries(In, Dir, none)]
    end.

file(In, Path, Size) ->
    ok = filelib:ensure_dir(Path),
    {ok, Out} = file:open(Path, [write, raw]),
    ok = copy(In, Out, 0, padded(Size), <<0:(?PIECE * 8)>>),
    {ok, Size} = file:position(Out, Size),
    ok = file:truncate(Out),
    file:close(Out).

copy(_, _, End, End, _) -> ok;
copy(In, Out, At, End, Zeros) ->
    Piece = read(In, min(?PIECE, End - At)),
    ok = case Piece of
             Zeros -> ok;
             _ -> file:pwrite(Out, At, Piece)
         end,
    copy(In, Out, At + byte_size(Piece), End, Zeros).

read(In, Size) ->
    {ok, <<_:Size/binary>> = Bytes} = file:read(In, Size),
    Bytes.

padded(Size) -> (Size + ?BLOCK - 1) div ?BLOCK * ?BLOCK.

octal(Digits) -> binary_to_integer(Digits, 8).

text(Field) -> hd(binary:split(Field, <<0>>)).
