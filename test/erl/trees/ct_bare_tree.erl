%% SPDX-License-Identifier: Apache-2.0
%% A supervisor of one counter, `a', whose start functions take no context.
-module(ct_bare_tree).

-export([start_link/0, start_link/1]).

start_link() -> start_link(0).

start_link(Count) ->
    {Module, Function, Args} = ct_plant:tree([ct_plant:server(a, Count)]),
    apply(Module, Function, Args).
