%% SPDX-License-Identifier: Apache-2.0
%% The servers of bench_crowd. Every second one has only been read, and has no saved state.
-module(bench_idle_server).
-export([create/1]).
-export([options/0, init/1, handle_call/3]).

create(Count) ->
    test_crowd:each(Count, fun(N) ->
        {ok, _} = quorate_server:call({?MODULE, N}, {add, N rem 2}, 60000)
    end).

options() -> #{sleep_after => 3600000}.

init(_Key) -> {ok, 0}.

handle_call({add, N}, _, Count) -> {reply, Count + N, Count + N}.
