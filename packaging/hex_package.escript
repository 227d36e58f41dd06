#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Copies the package's files from git into DIRECTORY, which has the programs already, and writes
%% DIRECTORY.tar in the format of Hex. The library for that format is part of rebar3.
%%   hex_package.escript DIRECTORY
-mode(compile).

%% Hex refuses 16 MiB.
-define(SIZE_MAX, 10000000).

main([Directory]) ->
    {ok, [{application, quorate, Properties}]} = file:consult("erl/quorate.app.src"),
    #{vsn := Version, description := Description, licenses := Licenses, links := Links,
      build_tools := Tools, include_files := Included} = maps:from_list(Properties),
    lists:foreach(fun(File) -> copy(File, Directory) end, tracked(Included)),
    ok = file:set_cwd(Directory),
    Files = lists:filter(fun filelib:is_regular/1, filelib:wildcard("**")),
    Metadata = #{name => <<"quorate">>, app => <<"quorate">>, version => binary(Version),
                 description => binary(Description), licenses => binaries(Licenses),
                 links => [{binary(Name), binary(Url)} || {Name, Url} <- Links],
                 build_tools => binaries(Tools), requirements => [], files => binaries(Files)},
    load_rebar3(),
    Config = (r3_hex_core:default_config())#{tarball_max_size => ?SIZE_MAX},
    {ok, #{tarball := Tarball}} = r3_hex_tarball:create(Metadata, Files, Config),
    ok = file:write_file(Directory ++ ".tar", Tarball).

tracked(Paths) ->
    [_ | _] = Files = string:lexemes(os:cmd(["git ls-files -- " | lists:join(" ", Paths)]), "\n"),
    Files.

copy(File, Directory) ->
    Target = filename:join(Directory, File),
    ok = filelib:ensure_dir(Target),
    {ok, _} = file:copy(File, Target),
    {ok, Info} = file:read_file_info(File),
    ok = file:write_file_info(Target, Info).

load_rebar3() ->
    {ok, Sections} = escript:extract(os:find_executable("rebar3"), []),
    {ok, Files} = zip:extract(proplists:get_value(archive, Sections), [memory]),
    [{module, _} = code:load_binary(list_to_atom(filename:basename(Name, ".beam")), Name, Code)
     || {Name, Code} <- Files, filename:extension(Name) =:= ".beam",
        lists:prefix("r3_", filename:basename(Name))].

binary(Text) -> unicode:characters_to_binary(Text).

binaries(Texts) -> lists:map(fun binary/1, Texts).
