%% SPDX-License-Identifier: Apache-2.0
%% The pages that a user has seen, in an ETS table.
-module(session_visits).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2]).

start_link() -> gen_server:start_link(?MODULE, [], []).

init([]) -> {ok, ets:new(visits, [ordered_set])}.

handle_call({visit, Page}, _From, Table) ->
    true = ets:insert(Table, {Page}),
    {reply, ok, Table};
handle_call(pages, _From, Table) ->
    {reply, [Page || {Page} <- ets:tab2list(Table)], Table}.

handle_cast(_Request, Table) -> {noreply, Table}.
