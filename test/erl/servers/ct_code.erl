%% SPDX-License-Identifier: Apache-2.0
%% Compiles modules from text, for cases that change the code of a running node.
-module(ct_code).

-export([load/2, write/3, remove/1]).

%% As a recompilation in the shell does it. All functions are exported.
load(Module, Functions) ->
    Beam = compile(Module, Functions),
    _ = code:purge(Module),
    {module, Module} = code:load_binary(Module, atom_to_list(Module), Beam),
    ok.

%% Puts the module on the code path, and doesn't load it.
write(Module, Functions, Dir) ->
    ok = file:write_file(filename:join(Dir, atom_to_list(Module) ++ ".beam"),
                         compile(Module, Functions)),
    true = code:add_patha(Dir),
    ok.

remove(Module) ->
    _ = code:purge(Module),
    true = code:delete(Module),
    ok.

compile(Module, Functions) ->
    Forms = [begin
                 {ok, Tokens, _} = erl_scan:string(lists:flatten(Text)),
                 {ok, Form} = erl_parse:parse_form(Tokens),
                 Form
             end || Text <- [io_lib:format("-module(~p).", [Module]) | Functions]],
    {ok, Module, Beam} = compile:forms(Forms, [export_all, nowarn_export_all, report_errors]),
    Beam.
