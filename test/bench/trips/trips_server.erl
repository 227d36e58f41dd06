%% SPDX-License-Identifier: Apache-2.0
%% The server that is measured: a count. Each reply names the owner's node.
-module(trips_server).
-export([init/1, handle_call/3, handle_cast/2, handle_async/3, job/1]).

init(_Key) -> {ok, 0}.

handle_call(get, _, Count) ->
    {reply, node(), Count};
handle_call(add, _, Count) ->
    {reply, node(), Count + 1};
handle_call({send, To, Tell}, _, Count) ->
    {reply, node(), Count + 1, [{send, {?MODULE, To}, Tell}]};
handle_call({job, Tell}, _, Count) ->
    {reply, node(), Count + 1, [{job, job, {?MODULE, job, [Tell]}}]};
handle_call(fill, _, _) ->
    {reply, node(), rand:bytes(256)};
handle_call(sleep, _, Count) ->
    {stop, normal, node(), Count}.

handle_cast(Tell, Count) -> saved(Tell, Count).

handle_async(job, {ok, Tell}, Count) -> saved(Tell, Count).

job(Tell) -> Tell.

%% All nodes have the same clock, so the way back doesn't count.
saved(Tell, Count) ->
    Saved = fun() -> Tell ! {saved, node(), os:perf_counter(microsecond)} end,
    {noreply, Count + 1, [{after_save, Saved}]}.
