#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Writes the documentation of the public Erlang modules to doc/chunks of the compiled
%% application, where h(quorate, call) in the shell and ExDoc find it. Mix and rebar3 run this
%% after compiling. Documentation is optional: without the edoc application nothing is written.
%%   doc_chunks.escript APP_DIR...    uses the first directory that has an ebin
-mode(compile).

main(Candidates) ->
    Top = filename:dirname(filename:dirname(filename:absname(escript:script_name()))),
    Public = [File || File <- filelib:wildcard("erl/**/*.erl", Top), is_public(Top, File)],
    case [Dir || Dir <- Candidates, filelib:is_dir(filename:join(Dir, "ebin"))] of
        [App | _] -> write([filename:join(Top, File) || File <- Public], filename:join(App, "doc"));
        [] -> ok
    end.

is_public(Top, File) ->
    {ok, Source} = file:read_file(filename:join(Top, File)),
    [Header | _] = binary:split(Source, <<"\n-module(">>),
    binary:match(Header, <<"@private">>) =:= nomatch.

write(Sources, Doc) ->
    Stamp = filename:join(Doc, "written"),
    Newest = lists:max([filelib:last_modified(File) || File <- Sources]),
    Newest >= filelib:last_modified(Stamp) andalso code:which(edoc) =/= non_existing
        andalso edoc(Sources, Doc, Stamp).

%% The stamp is written only with the chunks, since edoc may be installed later.
edoc(Sources, Doc, Stamp) ->
    try
        edoc:files(Sources, [{doclet, edoc_doclet_chunks}, {layout, edoc_layout_chunks},
                             {dir, Doc}, {preprocess, true}]),
        ok = file:write_file(Stamp, <<>>)
    catch
        _:Reason -> io:format("quorate: the shell's documentation was not written: ~0tP~n",
                              [Reason, 20])
    end.
