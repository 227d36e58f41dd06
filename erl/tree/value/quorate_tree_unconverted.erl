%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The copies of states whose `code_change' was skipped (quorate_tree_conversion). They are set
%% aside as `unconverted', the latest for each child. A copy is only a precaution, so it must never
%% keep its tree from being saved.
-module(quorate_tree_unconverted).

-export([add/2, exist/1, fit/1]).

-include("../quorate_tree.hrl").

-spec add([{quorate_tree:path(), quorate_tree_value:entry()}], #tree{}) -> #tree{}.
add(Entries, #tree{aside = Aside} = Tree) ->
    Paths = maps:from_list(Entries),
    Copies = [{Path, unconverted, maps:with([module, name, hash, vsn, adapter, body], Entry)}
              || {Path, Entry} <- Entries],
    Others = [Each || {Path, Why, _} = Each <- Aside,
                      Why =/= unconverted orelse not is_map_key(Path, Paths)],
    fit(Tree#tree{aside = Copies ++ Others}).

-spec exist(#tree{}) -> boolean().
exist(#tree{aside = Aside}) -> lists:keymember(unconverted, 2, Aside).

%% @doc Drops the largest copies until the tree can be written.
-spec fit(#tree{}) -> #tree{}.
fit(#tree{aside = Aside} = Tree) ->
    case exist(Tree) andalso not quorate_tree_host:fits(quorate_tree_value:store(Tree)) of
        true ->
            Max = lists:max(lists:map(fun copy_size/1, Aside)) div 2,
            {Kept, Dropped} = lists:partition(fun(Each) -> copy_size(Each) =< Max end, Aside),
            logger:warning("quorate: tree ~ts is too large to keep the earlier states of ~b "
                           "children whose code_change was skipped",
                           [quorate_tree_host:name(quorate_tree_host:own()), length(Dropped)]),
            fit(Tree#tree{aside = Kept});
        false ->
            Tree
    end.

%% Internals

copy_size({_, unconverted, Entry}) -> erlang:external_size(Entry);
copy_size(_) -> 0.
