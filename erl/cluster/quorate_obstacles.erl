%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains why the embedded member can't start on this system. Small container images lack
%% libraries, and their user often has no home directory. The texts follow the member's name.
-module(quorate_obstacles).

-include_lib("kernel/include/file.hrl").

-export([data_dir/1, program/1, not_executable/1]).

-define(OUTPUT_MS, 5000).
-define(OUTPUT_SIZE_MAX, 1024).
%% If a program can't be started, the virtual machine reports errno as its exit code.
-define(ENOENT, 2).
-define(ENOEXEC, 8).
%% The exit code of the dynamic loader.
-define(NOT_LOADED, 127).
-define(REBUILD, "; build Quorate again on this kind of system, or for it with TARGET_ARCH and "
                 "TARGET_ABI (with Mix: mix deps.compile quorate --force), or set daemon_path to "
                 "an installed quorate").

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

%% @doc Checks that this system can load a program that has failed. It is run again, for the message
%% of the loader.
-spec program(file:filename_all()) -> ok | {error, unicode:chardata()}.
program(Program) ->
    case quorate_program:run(Program, ["--version"], ?OUTPUT_MS) of
        {?NOT_LOADED, Output} ->
            {error, not_loaded(Output)};
        {?ENOEXEC, <<>>} ->
            {error, cannot_run(Program, wrong_format(Program))};
        {?ENOENT, <<>>} ->
            {error, cannot_run(Program, "its loader is missing, so it is for another C library "
                                        "(glibc or musl) or another architecture")};
        {1, Output} ->
            case re:run(Output, "version `([^']+)' not found", [{capture, [1], list}]) of
                {match, [Version]} -> {error, cannot_run(Program, ["it needs ", Version])};
                nomatch -> ok
            end;
        _ ->
            ok
    end.

%% @doc Explains `eacces' at the start of a program.
-spec not_executable(file:filename_all()) -> unicode:chardata().
not_executable(Program) ->
    io_lib:format("may not execute ~ts; give it the mode 755, on a file system that is mounted "
                  "without noexec", [Program]).

%% Internals

not_loaded(Output) ->
    case re:run(Output, "\\b(lib[a-z]+)\\.so[.0-9]*", [{capture, all, list}]) of
        {match, [File, Name]} ->
            ["needs the library ", File, "; install it", packages(Name), " (exit code 127)"];
        nomatch ->
            [Line | _] = binary:split(Output, <<"\n">>),
            ["can't be run (exit code 127): ", quorate_untrusted:text(Line, ?OUTPUT_SIZE_MAX),
             "; build it on the system that runs it"]
    end.

cannot_run(Program, Why) ->
    io_lib:format("can't run ~ts: ~ts" ?REBUILD, [Program, Why]).

wrong_format(Program) ->
    Own = quorate_own_programs:architecture(),
    case quorate_own_programs:architecture(Program) of
        {ok, Other} when Other =/= Own -> ["it is for ", Other, ", and this node runs on ", Own];
        _ -> "it is damaged, or not a program for Linux"
    end.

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
