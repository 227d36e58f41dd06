%% SPDX-License-Identifier: Apache-2.0
%% How long one busy tree delays the others of its node: a part of rooms_bench. The nodes are in
%% local mode, so that no disk or member adds to the latency.
-module(rooms_neighbors).
-export([stream/2, slow_calls/2]).
-export([init/1, handle_call/3, handle_cast/2]).

-define(WAIT, #{timeout => 280000}).
-define(PAUSE_MS, 20).
-define(ROUNDS, 5).

%% Returns the slowest saved call of each round in ms, for each {Number, Ebin, TreeOptions} of the
%% tree that runs a `Task.async_stream' over the rows.
stream(Rows, Variants) ->
    Nodes = [{start(I, Ebin), Tree} || {I, Ebin, Tree} <- Variants],
    Round = fun(Count) -> [on(Node, fun() -> import(Count, Tree) end) || {Node, Tree} <- Nodes] end,
    _ = Round(100), % loads the code
    Rounds = [Round(Rows) || _ <- lists:seq(1, ?ROUNDS)],
    calls_kit:stop([Node || {Node, _} <- Nodes]),
    [[lists:nth(N, Each) || Each <- Rounds] || N <- lists:seq(1, length(Variants))].

%% Returns the longest time in ms until a cast is stored, beside so many trees in slow calls.
slow_calls(Count, {I, Ebin}) ->
    Node = start(I, Ebin),
    Ms = on(Node, fun() ->
        Durable = #{tree => #{durable => true}},
        Room = create(room, Durable),
        Slow = [create(N, Durable#{checkpoint => #{interval => 1000}}) || N <- lists:seq(1, Count)],
        _ = [gen_server:send_request(Pid, wait) || Pid <- Slow],
        timer:sleep(1000),
        lists:max([until_stored(Room) || _ <- lists:seq(1, 3)])
    end),
    calls_kit:stop([Node]),
    Ms.

start(I, Ebin) -> calls_kit:start(I, local, Ebin).

on(Node, Fun) -> calls_kit:call(Node, erlang, apply, [Fun, []]).

%% On a node

create(Id, Options) ->
    {ok, #{pid := Pid}} = quorate:create_sandbox(Id, {gen_server, start_link, [?MODULE, 0, []]},
                                                 maps:merge(?WAIT, Options)),
    Pid.

import(Rows, Tree) ->
    [create(Id, #{tree => Options}) || {Id, Options} <- [{importer, Tree}, {shop, true}]],
    Import = fun() -> {ok, Rows} = quorate:call(importer, {import, Rows}, ?WAIT) end,
    {_, Ref} = spawn_monitor(Import),
    Slowest = call_until(Ref, 0),
    [ok = quorate:stop_sandbox(Id) || Id <- [importer, shop]],
    [ok = calls_kit:until(fun() -> quorate:sandbox(Id) =:= {error, not_found} end, 60000)
     || Id <- [importer, shop]],
    Slowest / 1000.

%% The last call meets whatever backlog the stream has left.
call_until(Ref, Slowest) ->
    receive
        {'DOWN', Ref, _, _, Why} -> normal = Why, max(Slowest, offer_us())
    after ?PAUSE_MS ->
        call_until(Ref, max(Slowest, offer_us()))
    end.

offer_us() ->
    {Us, {ok, ok}} = timer:tc(quorate, call, [shop, offer, ?WAIT#{save => true}]),
    Us.

%% A durable tree takes at most one checkpoint a second.
until_stored(Room) ->
    timer:sleep(1100),
    Before = quorate:recover_state(room),
    ok = gen_server:cast(Room, add),
    element(1, timer:tc(fun() -> await_other(Before) end)) / 1000.

await_other(Stored) ->
    case quorate:recover_state(room) of
        Stored -> timer:sleep(2), await_other(Stored);
        _ -> ok
    end.

%% The server

init(State) -> {ok, State}.

handle_call({import, Rows}, _, State) ->
    Stream = 'Elixir.Task':async_stream('Elixir.Range':new(1, Rows),
                                        fun erlang:integer_to_binary/1,
                                        [{max_concurrency, 8}, {timeout, infinity}]),
    {reply, 'Elixir.Enum':count(Stream), State};
handle_call(offer, _, Timer) ->
    _ = is_reference(Timer) andalso erlang:cancel_timer(Timer),
    {reply, ok, erlang:send_after(3600000, self(), expire)};
handle_call(wait, _, State) ->
    {reply, timer:sleep(50000), State}.

handle_cast(add, Count) -> {noreply, Count + 1}.
