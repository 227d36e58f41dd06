#!/usr/bin/env escript
%% SPDX-License-Identifier: Apache-2.0
%% Checks the rules of erl/layers.txt with xref, who uses the fields of a server's record, and the
%% stand-ins of isolation (quorate_host). The argument is a directory for compiled modules.
-mode(compile).

-define(CYCLE_MAX, 3).
-define(RECORD, "erl/server/quorate_server_process.hrl").
%% All that these modules call runs in isolated virtual machines too, up to the replaced modules.
-define(IN_SERVER, [quorate_server_process, quorate_server_run, quorate_server_in_job,
                    quorate_server_feed]).
-define(REPLACED, [quorate, quorate_call]).

main([Out]) ->
    Layers = layers(),
    Files = filelib:wildcard("erl/**/*.erl"),
    Modules = maps:from_list([{list_to_atom(filename:basename(F, ".erl")), F} || F <- Files]),
    {Calls, Cycles, Edges} = analyze(Modules, Out),
    Findings = lists:append([module(M, F, Layers) || {M, F} <- maps:to_list(Modules)]
                            ++ [call(Call, Modules, Layers) || Call <- Calls]
                            ++ [cycle(Cycle) || Cycle <- Cycles]
                            ++ [fields(Modules, Out), stand_ins(Modules, Edges, Out)]),
    [io:format("~ts~n", [Finding]) || Finding <- Findings],
    io:format("layers: ~b modules, largest cycle ~b, ~b findings~n",
              [map_size(Modules), lists:max([1 | [length(C) || C <- Cycles]]), length(Findings)]),
    halt(min(1, length(Findings))).

%% FolderOrFile => {Rank, PublicModules}
layers() ->
    {ok, Text} = file:read_file("erl/layers.txt"),
    Rows = [string:lexemes(Line, " ")
            || [First | _] = Line <- string:lexemes(binary_to_list(Text), "\n"), First =/= $#],
    maps:from_list([{Place, {Rank, Words -- Files}}
                    || {Rank, [Folder | Words]} <- lists:enumerate(Rows),
                       Files <- [[Word || "hints/" ++ _ = Word <- Words]],
                       Place <- [Folder | Files]]).

analyze(Modules, Out) ->
    ok = filelib:ensure_path(Out),
    Options = [debug_info, {outdir, Out}, no_copt, no_ssa_opt, no_postopt, report_errors],
    [compile(File, beam(Out, Module), Options) || {Module, File} <- maps:to_list(Modules)],
    {ok, Xref} = xref:start([]),
    [{ok, _} = xref:add_module(Xref, beam(Out, Module), [{warnings, false}])
     || Module <- maps:keys(Modules)],
    {ok, Calls} = xref:q(Xref, "XC ||| AM"),
    {ok, Cycles} = xref:q(Xref, "components (ME ||| AM)"),
    {ok, Edges} = xref:q(Xref, "E ||| AM"),
    {Calls, Cycles, Edges}.

beam(Out, Module) -> filename:join(Out, atom_to_list(Module) ++ ".beam").

%% File times are whole seconds, so a module of the same second as its source is compiled again.
compile(File, Beam, Options) ->
    Sources = [File | filelib:wildcard("erl/**/*.hrl")],
    case lists:max([filelib:last_modified(S) || S <- Sources]) < filelib:last_modified(Beam) of
        true -> ok;
        false -> compile:file(File, Options) =:= error andalso halt(1)
    end.

%% The folders within a folder are one layer, except those of trees.
folder("erl/tree/hints/quorate_tree_" ++ Name) -> "hints/" ++ filename:rootname(Name);
folder("erl/tree/" ++ _ = File) -> string:prefix(filename:dirname(File), "erl/");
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

%% The fields of #server{}

fields(Modules, Out) ->
    Owners = owners(file:read_file(?RECORD)),
    [io_lib:format("~ts: must not ~w the field ~w of #server{}, which belongs to ~ts/",
                   [File, Use, Field, Folder])
     || {Module, "erl/server/" ++ Path = File} <- maps:to_list(Modules),
        {function, _, Name, _, _} = Form <- forms(Out, Module),
        {Module, Name} =/= {quorate_server_process, init}, % makes the record
        {Use, Field} <- lists:usort(search(fun field_uses/1, Form)),
        {Folder, Rule} <- [map_get(Field, Owners)], filename:dirname(Path) =/= Folder,
        Use =:= write orelse Rule =:= "only"].

%% A field belongs to the last comment `FOLDER/ writes:' or `FOLDER/ only:' above it.
owners({ok, Text}) ->
    [_, Record] = string:split(Text, "-record(server,"),
    {match, Found} = re:run(Record, "%% (\\w+)/ (writes|only):|^ {17}(\\w+) (?:=|::)",
                            [global, multiline, {capture, all_but_first, list}]),
    {_, Owners} = lists:foldl(fun([Folder, Rule], {_, All}) -> {{Folder, Rule}, All};
                                 ([_, _, Field], {Owner, All}) ->
                                      {Owner, All#{list_to_atom(Field) => Owner}}
                              end, {none, #{}}, Found),
    Owners;
owners({error, enoent}) ->
    #{}.

field_uses({record, _, _, server, Fields}) -> [{write, F} || {_, _, {atom, _, F}, _} <- Fields];
field_uses({record, _, server, Fields}) -> [{read, F} || {_, _, {atom, _, F}, _} <- Fields];
field_uses({record_field, _, _, server, {atom, _, Field}}) -> [{read, Field}];
field_uses(_) -> [].

%% Stand-ins

stand_ins(#{quorate_host := _} = Modules, Edges, Out) ->
    true = code:add_patha(Out),
    StandIns = quorate_host:stand_ins(),
    Inside = reach([From || {{Module, _, _} = From, _} <- Edges, lists:member(Module, ?IN_SERVER)],
                   maps:groups_from_list(fun({F, _}) -> F end, fun({_, T}) -> T end, Edges), #{}),
    Needed = [{Module, Callback} || {Behaviour, StandIn} <- StandIns,
                                    Module <- [Behaviour, StandIn],
                                    Callback <- Behaviour:behaviour_info(callbacks)]
        ++ [{quorate_inside_call, {F, A}} || {{From, _, _}, {quorate_call, F, A}} <- Edges,
                                             From =/= quorate_call],
    [io_lib:format("~ts: lacks ~w/~w, which isolated code needs", [map_get(Module, Modules), F, A])
     || {Module, {F, A}} <- lists:usort(Needed),
        not lists:member({F, A}, Module:module_info(exports))]
    ++ [io_lib:format("~ts: runs in isolation too, and must call ~w:~w/~w through quorate_host",
                      [map_get(Module, Modules), To, F, A])
        || {{Module, _, _} = From, {To, F, A}} <- Edges, is_map_key(From, Inside),
           lists:keymember(To, 1, StandIns), not lists:keymember(Module, 1, StandIns)]
    ++ [io_lib:format("~ts: ~w/~w is no callback of ~w", [File, F, A, quorate_host:Name()])
        || {Module, File} <- maps:to_list(Modules),
           {Name, F, A} <- search(fun hosted_calls/1, forms(Out, Module)),
           not lists:member({F, A}, (quorate_host:Name()):behaviour_info(callbacks))];
stand_ins(_, _, _) ->
    [].

reach([{Module, _, _} = Function | Rest], Callees, Seen) ->
    case is_map_key(Function, Seen) orelse lists:member(Module, ?REPLACED) of
        true -> reach(Rest, Callees, Seen);
        false -> reach(maps:get(Function, Callees, []) ++ Rest, Callees, Seen#{Function => true})
    end;
reach([], _, Seen) ->
    Seen.

hosted_calls({call, _, {remote, _, {call, _, {remote, _, {_, _, quorate_host}, {_, _, Name}}, []},
                        {atom, _, Function}}, Args}) ->
    [{Name, Function, length(Args)}];
hosted_calls(_) ->
    [].

forms(Out, Module) ->
    {ok, {_, [{_, {_, Forms}}]}} = beam_lib:chunks(beam(Out, Module), [abstract_code]),
    [Form || {function, _, _, _, _} = Form <- Forms].

search(Find, Node) when is_tuple(Node) -> Find(Node) ++ search(Find, tuple_to_list(Node));
search(Find, [Node | Rest]) -> search(Find, Node) ++ search(Find, Rest);
search(_, _) -> [].
