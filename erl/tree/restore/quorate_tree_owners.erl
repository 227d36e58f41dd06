%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Handles a saved named table that another process of the tree owns now: new code creates it
%% elsewhere, or an heir has got it. A part of quorate_tree_restore.
-module(quorate_tree_owners).

-export([move_tables/2]).

-include("../quorate_tree.hrl").

%% @doc Moves the saved rows to the entry of the present owner.
-spec move_tables(#tree{}, quorate_tree_walk:mode()) -> #tree{}.
move_tables(Tree, Mode) ->
    Procs = quorate_tree_walk:procs(Tree),
    Moves = [{Table, From, To}
             || #proc{pid = From, saved = {restore, #{tables := Tables}}} <- Procs,
                {Name, [_ | Options], _} = Table <- Tables, lists:member(named_table, Options),
                To <- [ets:info(Name, owner)], is_pid(To), To =/= From,
                may_keep(lists:keyfind(To, #proc.pid, Procs), lists:member(public, Options))],
    lists:foldl(fun(Move, Acc) ->
                        quorate_tree_walk:map(fun(Proc) -> move(Move, Mode, Proc) end, Acc)
                end, Tree, Moves).

%% Internals

%% Unchanged code has given the table away, and its receiver has to be able to write.
may_keep(false, _) -> false;
may_keep(#proc{rule = Rule, first = First}, _) when Rule =:= fresh; First =:= none -> false;
may_keep(#proc{saved = {restore, #{code := Code}}, module = Module}, IsPublic) ->
    IsPublic orelse Code =/= quorate_tree_code:checksum(Module);
may_keep(_, _) -> true.

move({Table, From, _}, _, #proc{pid = From, saved = {_, #{tables := Tables} = Entry}} = Proc) ->
    Proc#proc{saved = {restore, Entry#{tables := lists:delete(Table, Tables)}}};
move({Table, _, To}, _, #proc{pid = To, saved = {restore, Entry}} = Proc) ->
    Proc#proc{saved = {restore, Entry#{tables => [Table | maps:get(tables, Entry, [])]}}};
move({Table, _, To}, starting, #proc{pid = To, saved = none} = Proc) ->
    Proc#proc{saved = {restore, (quorate_tree_value:identity(Proc))#{tables => [Table]}}};
move(_, _, Proc) ->
    Proc. % also an heir, whose rows are at least as new
