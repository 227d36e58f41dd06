%% SPDX-License-Identifier: Apache-2.0
%% A sandbox that weighs as much as it is told to. Options: `words' on its heap, `messages'
%% that nobody reads, `state' in bytes, `busy => true': it computes half of the time.
-module(ct_heavy).

-export([spec/1, start_link/2]).
-export([init/2]).

spec(Options) ->
    #{id => heavy, start => {?MODULE, start_link, [Options]}}.

start_link(Options, _) ->
    proc_lib:start_link(?MODULE, init, [self(), Options]).

init(Parent, Options) ->
    Heap = lists:seq(1, maps:get(words, Options, 0) div 2),
    [self() ! unread || _ <- lists:seq(1, maps:get(messages, Options, 0))],
    _ = [{ok, _} = quorate:replicate_state(binary:copy(<<"x">>, Size))
         || #{state := Size} <- [Options]],
    proc_lib:init_ack(Parent, {ok, self()}),
    run(maps:get(busy, Options, false), Heap).

run(true, Heap) ->
    _ = lists:sum(lists:seq(1, 100000)),
    receive {never, Heap} -> ok after 2 -> run(true, Heap) end;
run(false, Heap) ->
    receive {never, Heap} -> ok end.
