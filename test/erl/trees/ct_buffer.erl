%% SPDX-License-Identifier: Apache-2.0
%% A server that knows nothing of Quorate. It appends its strings to a file when it terminates.
-module(ct_buffer).

-export([child/1, start_link/1, init/1, handle_call/3, terminate/2]).

child(File) -> #{id => buffer, start => {?MODULE, start_link, [File]}}.

start_link(File) -> gen_server:start_link(?MODULE, File, []).

init(File) ->
    _ = process_flag(trap_exit, true),
    {ok, {File, []}}.

handle_call(Item, _, {File, Items}) -> {reply, ok, {File, Items ++ [Item]}}.

terminate(_, {File, Items}) ->
    ok = file:write_file(File, [Item || Item <- Items, is_list(Item)], [append]).
