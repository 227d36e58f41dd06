%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds Quorate's programs in `priv' (packaging/build.sh).
%%
%% A release may run with another ERTS than the one that built it. So the programs of the package
%% for other architectures are in folders such as `priv/aarch64', and the running ERTS chooses.
-module(quorate_own_programs).

-export([path/1, why_missing/0, architecture/0, architecture/1]).

%% @doc Returns where the program of this name is, or would be.
-spec path(string()) -> file:filename_all().
path(Name) ->
    Other = filename:join([priv_dir(), architecture(), Name]),
    case filelib:is_regular(Other) of
        true -> Other;
        false -> filename:join(priv_dir(), Name)
    end.

%% @doc Returns the build's explanation, if it had no program for a member.
-spec why_missing() -> {ok, binary()} | none.
why_missing() ->
    case file:read_file(filename:join(priv_dir(), "program-missing")) of
        {ok, Text} -> {ok, Text};
        {error, _} -> none
    end.

%% @doc Returns the architecture of this virtual machine.
-spec architecture() -> string().
architecture() ->
    lists:takewhile(fun(Char) -> Char =/= $- end, erlang:system_info(system_architecture)).

%% @doc Returns the architecture of a program, from its ELF header.
-spec architecture(file:filename_all()) -> {ok, string()} | none.
architecture(Program) ->
    case head(Program) of
        {ok, <<16#7f, "ELF", _:14/binary, 62:16/little>>} -> {ok, "x86_64"};
        {ok, <<16#7f, "ELF", _:14/binary, 183:16/little>>} -> {ok, "aarch64"};
        {ok, <<16#7f, "ELF", _/binary>>} -> {ok, "another architecture"};
        _ -> none
    end.

%% Internals

%% The folder beside the application's code. code:priv_dir/1 would take any folder on the
%% code path whose name begins with `quorate-'.
priv_dir() ->
    case code:where_is_file("quorate.app") of
        non_existing -> "priv";
        File -> filename:join(filename:dirname(filename:dirname(filename:absname(File))), "priv")
    end.

head(File) ->
    case file:open(File, [read, raw, binary]) of
        {ok, Device} ->
            try file:read(Device, 20) after _ = file:close(Device) end;
        {error, Reason} ->
            {error, Reason}
    end.
