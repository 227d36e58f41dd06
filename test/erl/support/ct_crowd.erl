%% SPDX-License-Identifier: Apache-2.0
%% Members and workers for the suites that use test_crowd, with time for long calls.
-module(ct_crowd).
-include_lib("common_test/include/ct.hrl").

-export([members/3, worker/5, call/4, on/2, await/1]).

-define(WAIT_MS, 60000).

members(Names, Args, Config) ->
    quorate_ct:members(?config(context, Config), Names, Args).

worker(Name, Members, Capacity, Args, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name, #{args => Args}),
    ok = quorate_ct:load(Node, [test_crowd]),
    _ = quorate_ct:await_leader(Node, Members),
    %% First, or the worker would learn only with a later renewal that it can extend its budget.
    await(fun() ->
        maps:get(cluster_version, quorate_ct:ask(Node, hd(Members), {quorate, status}, [])) >= 4
    end),
    Worker = quorate_ct:attach(Node, Members, Capacity),
    _ = quorate_ct:await_worker(Worker, hd(Members), Worker),
    Worker.

call(Worker, M, F, A) -> quorate_ct:call(Worker, M, F, A, 2 * ?WAIT_MS).

on(Worker, Fun) -> call(Worker, erlang, apply, [Fun, []]).

await(Fun) -> true = quorate_ct:await(condition, Fun, ?WAIT_MS).
