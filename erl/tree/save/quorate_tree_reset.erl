%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Saves the siblings of a child that is to be reset, even if that child hangs.
-module(quorate_tree_reset).

-export([snapshot/2]).

-include("../quorate_tree.hrl").

-define(ANSWER_MS, 1000).

%% @doc As quorate_tree_snapshot:take_frozen/2, with the entries saved after `ok'.
-spec snapshot(quorate_tree:child(), #tree{}) ->
          {{ok, quorate_freeze:freeze()} | again | timeout, #tree{}}.
snapshot(Child, Before) ->
    case take(Before) of
        {timeout, Tree} -> without(hung(quorate_tree_value:target(Child), Tree), Tree);
        {again, Tree} -> {again, Tree};
        {Success, Tree} -> {Success, quorate_tree_save:save(Tree)}
    end.

%% Internals

take(Tree) -> quorate_tree_snapshot:take_frozen(Tree, quorate_deadline:in(?ANSWER_MS)).

hung(Child, Tree) ->
    [Proc || {Path, #proc{problems = [{no_answer, _}]} = Proc} <- quorate_tree_walk:list(Tree),
             lists:member(Child, quorate_tree_walk:names(Path, Proc))].

without([#proc{saved = none} = Hung], Tree) ->
    without([Hung#proc{saved = quorate_tree_value:identity(Hung)}], Tree);
without([#proc{rule = Rule} = Hung], Tree) ->
    case take(replace(Hung#proc{rule = fresh}, Tree)) of
        {{ok, _} = Success, Read} ->
            Keep = fun(#proc{pid = Pid} = Proc) when Pid =:= Hung#proc.pid ->
                           Proc#proc{rule = Rule, is_saved = true};
                      (Proc) ->
                           Proc
                   end,
            {Success, quorate_tree_save:save(quorate_tree_walk:map(Keep, Read))};
        {Failure, Last} ->
            {Failure, replace(Hung, Last)}
    end;
without(_, Tree) ->
    {timeout, Tree}.

replace(#proc{pid = Pid} = New, Tree) ->
    quorate_tree_walk:map(fun(#proc{pid = P}) when P =:= Pid -> New; (Proc) -> Proc end, Tree).
