%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains why the embedded member can't start on this system. Small container images lack
%% libraries, and their user often has no home directory. The texts follow the member's name.
-module(quorate_obstacles).

-include_lib("kernel/include/file.hrl").

-export([data_dir/1, program/1]).

-define(OUTPUT_MS, 5000).
-define(OUTPUT_SIZE_MAX, 1024).

%% @doc Checks that this user can write to the directory, or create it.
-spec data_dir(file:filename_all()) -> ok | {error, unicode:chardata()}.
data_dir(Dir) ->
    case writable(filename:absname(Dir)) of
        ok ->
            ok;
        {error, Path, Why} ->
            {error, io_lib:format("can't use its data directory: ~ts: ~ts; set data_dir to a "
                                  "directory that this user can write to (by default it is below "
                                  "HOME; a volume in Kubernetes needs fsGroup)", [Path, Why])}
    end.

%% @doc Says why a program exits with 127. It is run again, for the message of the loader.
-spec program(file:filename_all()) -> unicode:chardata().
program(Program) ->
    {_, Output} = quorate_program:run(Program, ["--version"], ?OUTPUT_MS),
    case re:run(Output, "\\b(lib[a-z]+)\\.so[.0-9]*", [{capture, all, list}]) of
        {match, [File, Name]} ->
            ["needs the library ", File, "; install it", packages(Name), " (exit code 127)"];
        nomatch ->
            [Line | _] = binary:split(Output, <<"\n">>),
            ["can't be run (exit code 127): ", quorate_untrusted:text(Line, ?OUTPUT_SIZE_MAX),
             "; build it on the system that runs it"]
    end.

%% Internals

%% A missing directory is created in the nearest directory that exists.
writable(Path) ->
    case file:read_file_info(Path, [raw]) of
        {ok, #file_info{type = directory, access = Access}} when Access =:= read_write;
                                                                 Access =:= write ->
            ok;
        {ok, #file_info{type = directory}} -> {error, Path, "no permission to write, or read-only"};
        {ok, #file_info{}} -> {error, Path, file:format_error(enotdir)};
        {error, Reason} when Reason =:= enoent; Reason =:= enotdir ->
            writable(filename:dirname(Path));
        {error, Reason} -> {error, Path, file:format_error(Reason)}
    end.

packages("libuv") -> packages("libuv1", "libuv", "libuv");
packages("liblmdb") -> packages("liblmdb0", "lmdb-libs", "lmdb");
packages("libssl") -> packages("libssl3", "openssl-libs", "libssl3");
packages("libcrypto") -> packages("libssl3", "openssl-libs", "libcrypto3");
packages(_) -> "".

packages(Debian, Fedora, Alpine) ->
    [": ", Debian, " on Debian and Ubuntu, ", Fedora, " on Fedora, ", Alpine, " on Alpine"].
