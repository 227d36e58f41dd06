%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the files of `/proc' and `/sys'. A file that can't be read is empty.
%%
%% Each operation on a file wakes another thread, and then the scheduler again. So a process that
%% reads the same files all the time can hold them open, which leaves one operation of four. All
%% reads are raw, since the file server may be slow on a busy node.
-module(quorate_os_files).

-export([hold/1, read/1, read_setting/1]).

-define(CHUNK, 65536).

-record(file, {device = closed :: file:io_device() | closed,
               text = <<>> :: binary(),
               read_at :: integer() | undefined}).

%% @doc Keeps the files open that the calling process reads from now on, until it exits. Settings
%% and missing files are read again only after `FreshMs'.
-spec hold(non_neg_integer()) -> ok.
hold(FreshMs) ->
    _ = put(?MODULE, FreshMs),
    ok.

%% @doc Returns what a file has now.
-spec read(file:filename_all()) -> binary().
read(Path) -> read(Path, value, get(?MODULE)).

%% @doc As {@link read/1}, for a file that rarely changes.
-spec read_setting(file:filename_all()) -> binary().
read_setting(Path) -> read(Path, setting, get(?MODULE)).

%% Internals

read(Path, _, undefined) ->
    File = open(Path),
    close(File),
    File#file.text;
read(Path, Kind, FreshMs) ->
    Now = quorate_deadline:now_ms(),
    case get({?MODULE, Path}) of
        #file{device = Device, text = Text, read_at = At}
          when Now - At < FreshMs, Kind =:= setting orelse Device =:= closed ->
            Text;
        Held ->
            File = refresh(Path, Held),
            _ = put({?MODULE, Path}, File#file{read_at = Now}),
            File#file.text
    end.

%% The files of a removed control group fail, even if a new group has its name.
refresh(Path, #file{device = Device} = File) when Device =/= closed ->
    case read_from(Device, <<>>) of
        {ok, Text} -> File#file{text = Text};
        error -> close(File), open(Path)
    end;
refresh(Path, _) ->
    open(Path).

open(Path) ->
    case file:open(Path, [read, raw, binary]) of
        {ok, Device} ->
            File = #file{device = Device},
            case read_from(Device, <<>>) of
                {ok, Text} -> File#file{text = Text};
                error -> close(File), #file{}
            end;
        {error, _} ->
            #file{}
    end.

close(#file{device = closed}) -> ok;
close(#file{device = Device}) -> _ = file:close(Device), ok.

%% The virtual machine repeats a short read, so less than a chunk is the end.
read_from(Device, Read) ->
    case file:pread(Device, byte_size(Read), ?CHUNK) of
        {ok, Bytes} when byte_size(Bytes) < ?CHUNK -> {ok, iolist_to_binary([Read, Bytes])};
        {ok, Bytes} -> read_from(Device, iolist_to_binary([Read, Bytes]));
        eof -> {ok, Read};
        {error, _} -> error
    end.
