%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The part `history' of an entry: what the saved `init' had begun, and what has become of it.
%% quorate_tree_waits_stored lists its keys.
-module(quorate_tree_history).

-export([of_entry/1, put/2, is_durable/1]).

-spec of_entry(quorate_tree_value:entry()) -> map().
of_entry(#{history := Bytes}) -> quorate_etf:decode(Bytes);
of_entry(#{}) -> #{}.

-spec put(map(), quorate_tree_value:entry()) -> quorate_tree_value:entry().
put(History, Entry) -> Entry#{history => term_to_binary(History, [{minor_version, 2}])}.

%% @doc Returns whether a durable tree has saved this history. That decides the rules of its
%% restore, whatever the option says by now.
-spec is_durable(History :: map()) -> boolean().
is_durable(History) -> is_map_key(begun, History).
