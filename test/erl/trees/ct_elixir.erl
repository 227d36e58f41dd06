%% SPDX-License-Identifier: Apache-2.0
%% Gives a node of ct_trees Elixir's `Registry' and `Task'.
-module(ct_elixir).

-export([load/1]).

-define(MODULES,
        ["Registry", "Registry.Supervisor", "Registry.Partition", "Task", "Task.Supervised",
         "Task.Supervisor", "DynamicSupervisor", "Supervisor", "GenServer", "Keyword", "Access",
         "Enum", "Map", "Process", "Range", "List", "Module", "Integer", "Exception", "ErlangError",
         "ArgumentError", "Quorate.Tree.Registry"]).

%% The node may run a later release of OTP, which sees other files.
load(Config) ->
    Node = proplists:get_value(node, Config),
    _ = code:which('Elixir.Registry') =:= non_existing andalso
        code:add_pathz(os:cmd("elixir -e 'IO.write(:code.lib_dir(:elixir))' 2>/dev/null")
                       ++ "/ebin"),
    [ct_trees:load_beam(Node, code:get_object_code(Module))
     || Module <- [elixir_aliases | [list_to_atom("Elixir." ++ Name) || Name <- ?MODULES]],
        not quorate_ct:call(Node, erlang, module_loaded, [Module])],
    quorate_ct:on(Node, fun start/0).

%% The services of an application.
start() ->
    Services = [{pg, []}, {'Elixir.Task.Supervisor', [[{name, tasks}]]},
                {'Elixir.Registry', [[{keys, duplicate}, {name, topics}]]},
                {'Elixir.Registry', [[{keys, unique}, {name, names}]]}],
    [{ok, _} = supervisor:start_child(kernel_safe_sup,
                                      #{id => Args, start => {Module, start_link, Args}})
     || whereis(names) =:= undefined, {Module, Args} <- Services],
    ok.
