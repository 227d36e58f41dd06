%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains a save that waits for a server whose own call may wait for that save. It must
%% do so before that call's timeout crashes the server. A part of quorate_tree_wrapper.
-module(quorate_tree_deadlock).

-export([explain/2, hints/0]).

-include("../quorate_tree.hrl").
-include("quorate_tree_wrapper.hrl").

%% @doc Takes the servers that a snapshot has awaited for a second, with those that they may be
%% calling. Each finding is logged once for each start of the wrapper.
-spec explain([{pid(), Called :: [term()]}], #wrapper{}) -> ok.
explain(Stalled, #wrapper{tree = Tree, control = Control, host = Host}) ->
    Callers = [caller(Call) || {Call, _} <- quorate_tree_control:unsaved(Control)],
    Found = [quorate_tree_report:problem(Path, Module, {Reason, []})
             || Callers =/= [],
                {Path, #proc{pid = Pid, module = Module}} <- quorate_tree_walk:list(Tree),
                {_, Called} <- [lists:keyfind(Pid, 1, Stalled)],
                Reason <- reasons(Called, Callers)],
    New = Found -- hints(),
    _ = [logger:warning("quorate: a saved call of tree ~ts may time out, because its save waits "
                        "for ~ts: ~ts",
                        [quorate_tree_host:name(Host), quorate_log:text(Of), Remedy])
         || #{module := Of, remedy := Remedy} <- New],
    _ = put(?MODULE, lists:sublist(New ++ hints(), 100)),
    ok.

-spec hints() -> [quorate_tree:problem()].
hints() ->
    case get(?MODULE) of
        undefined -> [];
        Hints -> Hints
    end.

%% Internals

caller(#call{relayed = #relayed{caller = Caller}}) -> Caller;
caller(#call{from = {Caller, _}}) -> Caller.

reasons(Called, Callers) ->
    IsTree = fun(Pid) -> Pid =:= sandbox orelse quorate_tree_name_table:address(Pid) =/= error end,
    case {Called -- Callers, lists:any(IsTree, Called)} of
        {Called, false} -> [];
        {Called, true} -> [calls_tree];
        _ -> [calls_its_caller]
    end.
