%% SPDX-License-Identifier: Apache-2.0
%% A server for trees whose state has a nested record, and its adapter. The fixtures contain its
%% name, its version and its states, so these must stay as they are.
-module(compat_ledger).
-vsn(2).
-export([start_link/1, init/1, handle_call/3, code_change/3, save/1, restore/2]).

start_link(Kind) -> gen_server:start_link(?MODULE, {Kind, compat_workflow:phase()}, []).

%% As if a release had added a field since the fixture was written.
init({growing, opened}) -> {ok, #{account => {account, 0, euro}}};
init(_) -> {ok, #{account => {account, 0}}}.

handle_call({add, N}, _, #{account := {account, Sum}}) ->
    {reply, Sum + N, #{account => {account, Sum + N}}}.

code_change(Old, _, _) -> {error, {no_new_version, Old}}.

save(#{account := {account, Sum}}) -> #{account => -Sum}.

restore(#{account := Negated}, Fresh) -> Fresh#{account := {account, -Negated}}.
