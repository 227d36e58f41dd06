%% SPDX-License-Identifier: Apache-2.0
%% What the modules that users call export: functions, types, callbacks. One a line, in
%% surface/exports.txt.
-module(compat_exports).
-export([check/0, write/0]).

-define(MODULES, [quorate, quorate_supervisor, quorate_registry, quorate_epmd, quorate_conflict,
                  quorate_singleton, quorate_move_policy, quorate_checkpoint, quorate_server,
                  quorate_config_sync, quorate_deployment, quorate_security, quorate_tracing,
                  quorate_explore, quorate_tree, quorate_ensure]).
-define(INTERNAL, ["Elixir.Quorate.Options", "Elixir.Quorate.ServerImports",
                   "Elixir.Quorate.Generated", "Elixir.Quorate.Case.Finisher",
                   "Elixir.Quorate.Manual", "Elixir.Quorate.Projection.Row",
                   "Elixir.Quorate.Case.Imports", "Elixir.Quorate.Projection.Text",
                   "Elixir.Quorate.Ecto.Table", "Elixir.Quorate.Case.Trees"]).
%% Only the code that our own macros generate calls these.
-define(GENERATED_CALLS, [<<"function Elixir.Quorate.Case:__isolate__/0">>,
                          <<"function Elixir.Quorate.Case:__isolate__/1">>,
                          <<"function Elixir.Quorate.Case:__isolate__/2">>,
                          <<"function Elixir.Quorate.Server:__after_compile__/2">>,
                          <<"function Elixir.Quorate.Server:__on_definition__/6">>,
                          <<"function Elixir.Quorate.Case:__set_up__/2">>,
                          <<"function Elixir.Quorate.Case:__isolate__/3">>,
                          <<"function Elixir.Quorate.Explore:__run__/3">>,
                          <<"function Elixir.Quorate.Explore:MACRO-__before_compile__/2">>,
                          <<"function Elixir.Quorate.Server:MACRO-__before_compile__/2">>]).
-define(PRIVATE, [<<"function quorate_conflict:begin_with/2">>,
                  <<"function quorate_conflict:call/4">>,
                  <<"function quorate_conflict:surrender/2">>,
                  <<"function quorate_move_policy:call/4">>,
                  <<"function quorate_checkpoint:omitted/1">>,
                  <<"function quorate_checkpoint:read/2">>,
                  <<"function quorate_checkpoint:servers/1">>,
                  <<"function quorate_checkpoint:tree/2">>,
                  <<"function quorate_checkpoint:tree/3">>,
                  <<"function quorate_checkpoint:with_probe/3">>,
                  <<"function Elixir.Quorate.Error:bad_argument/1">>,
                  <<"function quorate_checkpoint:read_wrapper/2">>,
                  <<"function quorate_tree:describe/2">>,
                  <<"function quorate_ensure:child_spec/2">>,
                  <<"function quorate_ensure:start_link/2">>,
                  <<"function Elixir.Quorate.Tree.Registry:__prefix__/1">>,
                  <<"function Elixir.Quorate.Tree.Registry:__sandbox_id__/2">>]).

check() ->
    Now = found(),
    _ = [compat:holds(lists:member(Line, Now), ["exported: ", Line], gone) || Line <- expected()],
    ok.

expected() -> compat_shape:read_lines(compat:here("surface/exports.txt")).

write() ->
    compat_shape:write_lines(compat:here("surface/exports.txt"),
                             "What users may call, implement and name.",
                             found() -- (?GENERATED_CALLS ++ ?PRIVATE ++ delegated())).

%% Quorate.Tree.Registry has each function of `Registry', and those depend on the release of Elixir.
delegated() ->
    ok = compat:start_elixir(),
    Own = [child_spec, dispatch, lookup, register, register_name, send, unregister_name,
           whereis_name],
    [format("function Elixir.Quorate.Tree.Registry:~s/~b", [F, A])
     || {F, A} <- 'Elixir.Registry':module_info(exports) -- [{start_link, 1}],
        not lists:member(F, Own)].

found() ->
    Ebin = filename:join([compat:product(), "_build", "prod", "lib", "quorate", "ebin"]),
    Elixir = [filename:basename(File, ".beam")
              || File <- filelib:wildcard(filename:join(Ebin, "Elixir.Quorate*.beam"))],
    Files = [filename:join(Ebin, Name)
             || Name <- [atom_to_list(Module) || Module <- ?MODULES]
                        ++ lists:sort(Elixir) -- ?INTERNAL,
                not lists:prefix("Elixir.Quorate.Dashboard.", Name)],
    lists:append([lines(File) || File <- Files, filelib:is_file(File ++ ".beam")]).

lines(File) ->
    {ok, {Module, [{exports, Exports}]}} = beam_lib:chunks(File, [exports]),
    Name = atom_to_list(Module),
    Own = [{F, A} || {F, A} <- lists:sort(Exports),
                     not lists:member(F, [module_info, '__info__', behaviour_info, handle_call,
                                          handle_cast, handle_info, name_of])],
    Functions = [format("function ~s:~s/~b", [Name, F, A]) || {F, A} <- Own],
    Functions ++ types(File, Name).

types(File, Name) ->
    case beam_lib:chunks(File, [abstract_code]) of
        {ok, {_, [{abstract_code, {raw_abstract_v1, Forms}}]}} ->
            [format("type ~s:~s/~b", [Name, T, A])
             || {attribute, _, export_type, List} <- Forms, {T, A} <- lists:sort(List)]
            ++ [format("callback ~s:~s/~b", [Name, C, A])
                || {attribute, _, callback, {{C, A}, _}} <- Forms];
        _ -> []
    end.

format(Form, Arguments) -> iolist_to_binary(io_lib:format(Form, Arguments)).
