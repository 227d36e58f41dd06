%% SPDX-License-Identifier: Apache-2.0
%% Reminds the open pages of a session, which it monitors, after a while.
-module(session_reminder).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

start_link() -> gen_server:start_link(?MODULE, [], []).

init([]) -> {ok, #{}}.

handle_call({join, Page}, _From, Pages) ->
    {reply, ok, Pages#{monitor(process, Page) => Page}};
handle_call({remind_in, Ms}, _From, Pages) ->
    _ = erlang:send_after(Ms, self(), remind),
    {reply, ok, Pages};
handle_call(pages, _From, Pages) ->
    {reply, maps:values(Pages), Pages}.

handle_cast(_Request, Pages) -> {noreply, Pages}.

handle_info(remind, Pages) ->
    _ = [Page ! {reminder_from, node()} || Page <- maps:values(Pages)],
    {noreply, Pages};
handle_info({'DOWN', Monitor, process, _, _}, Pages) ->
    {noreply, maps:remove(Monitor, Pages)}.
