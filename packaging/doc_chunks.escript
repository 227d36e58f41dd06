#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Writes the documentation of the public Erlang modules to doc/chunks of the compiled
%% application, where h(quorate, call) in the shell and ExDoc find it. Mix and rebar3 run this
%% after compiling. Documentation is optional: without the edoc application nothing is written.
%%   doc_chunks.escript APP_DIR...    uses the first directory that has an ebin
-mode(compile).

%% The page with the tables of callbacks, actions, options and errors of servers.
-define(TABLES, "docs/guides/server-api.md").

main(Candidates) ->
    Top = filename:dirname(filename:dirname(filename:absname(escript:script_name()))),
    Public = [File || File <- filelib:wildcard("erl/**/*.erl", Top), is_public(Top, File)],
    case [Dir || Dir <- Candidates, filelib:is_dir(filename:join(Dir, "ebin"))] of
        [App | _] ->
            write([filename:join(Top, File) || File <- Public], filename:join(Top, ?TABLES),
                  filename:join(App, "doc"));
        [] ->
            ok
    end.

is_public(Top, File) ->
    {ok, Source} = file:read_file(filename:join(Top, File)),
    [Header | _] = binary:split(Source, <<"\n-module(">>),
    binary:match(Header, <<"@private">>) =:= nomatch.

write(Sources, Tables, Doc) ->
    Stamp = filename:join(Doc, "written"),
    Newest = lists:max([filelib:last_modified(File) || File <- [Tables | Sources]]),
    Newest >= filelib:last_modified(Stamp) andalso code:which(edoc) =/= non_existing
        andalso edoc(Sources, Tables, Doc, Stamp).

%% The stamp is written only with the chunks, since edoc may be installed later.
edoc(Sources, Tables, Doc, Stamp) ->
    try
        edoc:files(Sources, [{doclet, edoc_doclet_chunks}, {layout, edoc_layout_chunks},
                             {dir, Doc}, {preprocess, true}]),
        ok = add_tables(file:read_file(Tables), filename:join(Doc, "chunks/quorate_server.chunk")),
        ok = file:write_file(Stamp, <<>>)
    catch
        _:Reason -> io:format("quorate: the shell's documentation was not written: ~0tP~n",
                              [Reason, 20])
    end.

%% A copy of the sources may lack the manual.
add_tables({error, enoent}, _) ->
    ok;
add_tables({ok, Page}, Chunk) ->
    [_Introduction, Sections] = binary:split(replace(Page, "<!-- .* -->\n", ""), <<"\n## ">>),
    Blocks = binary:split(<<"## ", Sections/binary>>, <<"\n\n">>, [global]),
    {ok, Bytes} = file:read_file(Chunk),
    {docs_v1, _, _, _, #{<<"en">> := Text}, _, _} = Docs = binary_to_term(Bytes),
    Longer = Text ++ [block(string:trim(Block)) || Block <- Blocks],
    file:write_file(Chunk, term_to_binary(setelement(5, Docs, #{<<"en">> => Longer}))).

block(<<"## ", Title/binary>>) ->
    {h2, [], [Title]};
block(<<"### ", Title/binary>>) ->
    {h3, [], [Title]};
%% The shell can't show a table, so each row becomes a term with its definition.
block(<<"|", _/binary>> = Table) ->
    [[_ | Heads], _Rule | Rows] = [cells(Line) || Line <- binary:split(Table, <<"\n">>, [global])],
    {dl, [], lists:append([[{dt, [], inline(Term)}, {dd, [], definition(Heads, Cells)}]
                           || [Term | Cells] <- Rows])};
block(Paragraph) ->
    {p, [], inline(binary:replace(Paragraph, <<"\n">>, <<" ">>, [global]))}.

cells(Line) -> [string:trim(Cell) || Cell <- binary:split(Line, <<"|">>, [global, trim_all])].

definition(Heads, Cells) ->
    Parts = [[string:titlecase(Head), ": ", Cell, "."] || {Head, Cell} <- lists:zip(Heads, Cells)],
    inline(iolist_to_binary(lists:join(" ", Parts))).

inline(Markdown) ->
    Unlinked = replace(Markdown, "\\[([^]]+)\\]\\([^)]+\\)|\\*(\\w+)\\*", "\\1\\2"),
    [Part || Part <- spans(binary:split(Unlinked, <<"`">>, [global])), Part =/= <<>>].

spans([Text, Code | Rest]) -> [Text, {code, [], [in_erlang(Code)]} | spans(Rest)];
spans([Text]) -> [Text].

%% `{:reply, from, reply}' becomes `{reply, From, Reply}', and `create: false' `create => false'.
in_erlang(Code) ->
    Parts = re:split(Code, "(?<=[{(]|, )([a-z]+)(?=[,})])", [{return, binary}]),
    replace(replace(iolist_to_binary(variables(Parts)), ": ", " => "), ":(?=[a-z])", "").

variables([Text, Name | Rest]) -> [Text, string:titlecase(Name) | variables(Rest)];
variables([Text]) -> [Text].

replace(Text, Pattern, With) -> re:replace(Text, Pattern, With, [global, {return, binary}]).
