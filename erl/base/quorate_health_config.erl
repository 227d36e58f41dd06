%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a worker has to know to judge its own work: the failures that the setting
%% `health_accepts' expects, and the member's `health_window_ms'.
-module(quorate_health_config).

-export([accepts/2, put_window/1, window_ms/0, late_ms/0]).

-define(WINDOW_MS, 60000).

-spec accepts(module(), job | cast | task | message | timer | code_change) -> boolean().
accepts(Module, Kind) ->
    lists:member(Kind, maps:get(Module, quorate_setting_values:current(health_accepts), [])).

-spec put_window(pos_integer()) -> ok.
put_window(Ms) -> persistent_term:put(?MODULE, Ms).

-spec window_ms() -> pos_integer().
window_ms() -> persistent_term:get(?MODULE, ?WINDOW_MS).

%% @doc Returns after how long work counts as late.
-spec late_ms() -> pos_integer().
late_ms() -> 2 * window_ms().
