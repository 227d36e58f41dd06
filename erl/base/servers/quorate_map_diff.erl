%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the keys in which two maps differ. Pure.
%%
%% Comparing two terms skips what they share in memory. But only a scan finds those keys, so the
%% caller may give `Hints': keys that may have changed. Hints are verified, so wrong or missing
%% hints only cost a scan.
-module(quorate_map_diff).

-export([keys/3]).

%% Scanning this many keys is cheaper than verifying hints.
-define(SCANNED_MAX, 16).

-spec keys(Old :: map(), New :: map(), Hints :: [term()]) -> [term()].
keys(Old, New, [_ | _] = Hints) when map_size(New) > ?SCANNED_MAX ->
    Changed = [Key || Key <- Hints, maps:find(Key, Old) =/= maps:find(Key, New)],
    Take = fun(Key, Map) when is_map_key(Key, New) -> Map#{Key => map_get(Key, New)};
              (Key, Map) -> maps:remove(Key, Map)
           end,
    case lists:foldl(Take, Old, Changed) of
        New -> Changed;
        _ -> keys(Old, New, [])
    end;
keys(Old, New, _) ->
    [Key || {Key, Value} <- maps:to_list(New),
            not is_map_key(Key, Old) orelse map_get(Key, Old) =/= Value]
        ++ [Key || Key <- maps:keys(Old), not is_map_key(Key, New)].
