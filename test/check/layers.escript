#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Checks the rules of erl/layers.txt with xref. The argument is a directory for compiled modules.
-mode(compile).

-define(CYCLE_MAX, 3).

main([Out]) ->
    Layers = layers(),
    Files = filelib:wildcard("erl/**/*.erl"),
    Modules = maps:from_list([{list_to_atom(filename:basename(F, ".erl")), F} || F <- Files]),
    {Calls, Cycles} = analyze(Modules, Out),
    Findings = lists:append([module(M, F, Layers) || {M, F} <- maps:to_list(Modules)]
                            ++ [call(Call, Modules, Layers) || Call <- Calls]
                            ++ [cycle(Cycle) || Cycle <- Cycles]),
    [io:format("~ts~n", [Finding]) || Finding <- Findings],
    io:format("layers: ~b modules, largest cycle ~b, ~b findings~n",
              [map_size(Modules), lists:max([1 | [length(C) || C <- Cycles]]), length(Findings)]),
    halt(min(1, length(Findings))).

%% Folder => {Rank, PublicModules}
layers() ->
    {ok, Text} = file:read_file("erl/layers.txt"),
    Rows = [string:lexemes(Line, " ")
            || [First | _] = Line <- string:lexemes(binary_to_list(Text), "\n"), First =/= $#],
    maps:from_list([{Folder, {Rank, Public}}
                    || {Rank, [Folder | Public]} <- lists:enumerate(Rows)]).

analyze(Modules, Out) ->
    ok = filelib:ensure_path(Out),
    Options = [debug_info, {outdir, Out}, no_copt, no_ssa_opt, no_postopt, report_errors],
    [compile(File, beam(Out, Module), Options) || {Module, File} <- maps:to_list(Modules)],
    {ok, Xref} = xref:start([]),
    [{ok, _} = xref:add_module(Xref, beam(Out, Module), [{warnings, false}])
     || Module <- maps:keys(Modules)],
    {ok, Calls} = xref:q(Xref, "XC ||| AM"),
    {ok, Cycles} = xref:q(Xref, "components (ME ||| AM)"),
    {Calls, Cycles}.

beam(Out, Module) -> filename:join(Out, atom_to_list(Module) ++ ".beam").

%% File times are whole seconds, so a module of the same second as its source is compiled again.
compile(File, Beam, Options) ->
    Sources = [File | filelib:wildcard("erl/**/*.hrl")],
    case lists:max([filelib:last_modified(S) || S <- Sources]) < filelib:last_modified(Beam) of
        true -> ok;
        false -> compile:file(File, Options) =:= error andalso halt(1)
    end.

%% The folders within a folder are one layer.
folder("erl/" ++ Path) -> hd(filename:split(filename:dirname(Path))).

module(Module, File, Layers) ->
    {ok, Text} = file:read_file(File),
    [Header | _] = binary:split(Text, <<"\n-module(">>),
    IsPrivate = binary:match(Header, <<"\n%% @private">>) =/= nomatch,
    case maps:find(folder(File), Layers) of
        {ok, {_, Public}} ->
            case {lists:member(atom_to_list(Module), Public), IsPrivate} of
                {true, true} -> [[File, ": is public in erl/layers.txt, but marked @private"]];
                {false, false} -> [[File, ": needs `%% @private`, or a place in erl/layers.txt"]];
                _ -> []
            end;
        error ->
            [[File, ": folder ", folder(File), " is not in erl/layers.txt"]]
    end.

call({{From, _, _}, {To, Function, Arity}}, Modules, Layers) ->
    #{From := FromFile, To := ToFile} = Modules,
    case {maps:find(folder(FromFile), Layers), maps:find(folder(ToFile), Layers)} of
        {{ok, {Low, _}}, {ok, {High, _}}} when Low < High ->
            [io_lib:format("~ts: must not call ~w:~w/~w, which is in a higher layer (~ts)",
                           [FromFile, To, Function, Arity, ToFile])];
        _ ->
            []
    end.

%% A cycle across folders has a call in the wrong direction, which is reported above.
cycle(Modules) when length(Modules) > ?CYCLE_MAX ->
    [io_lib:format("a cycle of ~b modules, ~b allowed: ~w",
                   [length(Modules), ?CYCLE_MAX, lists:sort(Modules)])];
cycle(_) ->
    [].
