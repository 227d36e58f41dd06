%% SPDX-License-Identifier: Apache-2.0
%% A counter with a projection, for ct_explored.
-module(ct_explored_row).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

options() -> #{project => true}.

init(_) -> {ok, 0}.

handle_call(add, _, Count) -> {reply, ok, Count + 1}.

project(_, {changed, Count}, Version) ->
    ct_explored:effect({Version, Count}),
    ok.
