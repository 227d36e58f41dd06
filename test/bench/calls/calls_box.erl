%% SPDX-License-Identifier: Apache-2.0
%% The sandbox that is measured, and the callers that run on its nodes.
-module(calls_box).
-behaviour(gen_server).
-export([start_link/1, init/1, handle_call/3, handle_cast/2]).
-export([spec/0, id/2, each/3, repeat/3, crowd/1]).

spec() -> #{id => box, start => {?MODULE, start_link, []}}.
id(Prefix, I) -> iolist_to_binary([Prefix, $-, integer_to_list(I)]).

start_link(Context) -> gen_server:start_link(?MODULE, Context, []).

init(#{state := {ok, Saved}}) -> {ok, Saved};
init(#{}) -> {ok, {0, <<>>}}.

handle_call(ping, _, State) ->
    {reply, pong, State};
handle_call({size, Bytes}, _, _) ->
    {reply, ok, {0, rand:bytes(Bytes)}};
%% Changes the first hundredth of the state, and saves it.
handle_call(save, _, {Count, Data}) ->
    Part = max(1, byte_size(Data) div 100),
    <<_:Part/binary, Rest/binary>> = Data,
    State = {Count + 1, <<(binary:copy(<<Count:8>>, Part))/binary, Rest/binary>>},
    {reply, element(1, quorate:replicate_state(State)), State}.

handle_cast(_, State) -> {noreply, State}.

%% Calls Fun(I) for I in From..To in so many processes. Counts the results by their kind.
each({From, To}, Callers, Fun) ->
    Next = atomics:new(1, []),
    Loop = fun Loop(Seen) ->
                   case From - 1 + atomics:add_get(Next, 1, 1) of
                       I when I > To -> Seen;
                       I -> Loop(maps:update_with(kind(catch Fun(I)), fun(C) -> C + 1 end, 1, Seen))
                   end
           end,
    lists:foldl(fun(Seen, All) -> maps:merge_with(fun(_, A, B) -> A + B end, Seen, All) end,
                #{}, together(Callers, fun() -> Loop(#{}) end)).

%% Calls Fun(I), which returns ok, for Ms or at most Max times. Returns the count and the median us.
repeat({Ms, Max}, Callers, Fun) ->
    Next = atomics:new(1, []),
    End = erlang:monotonic_time(nanosecond) + Ms * 1000000,
    Loop = fun Loop(Now, Count, Times) ->
                   case Now < End andalso atomics:add_get(Next, 1, 1) of
                       I when is_integer(I), I =< Max ->
                           ok = Fun(I),
                           Then = erlang:monotonic_time(nanosecond),
                           Loop(Then, Count + 1, [Then - Now || Count < 2000] ++ Times);
                       _ -> {Count, Times}
                   end
           end,
    Caller = fun() -> Loop(erlang:monotonic_time(nanosecond), 0, []) end,
    {Counts, Times} = lists:unzip(together(Callers, Caller)),
    Sorted = lists:sort(lists:append(Times)),
    {lists:sum(Counts), lists:nth(length(Sorted) div 2 + 1, Sorted) / 1000}.

%% Processes that have nothing to do with Quorate, as the connections of a web server.
crowd(Count) -> [spawn(timer, sleep, [infinity]) || _ <- lists:seq(1, Count)], ok.

together(Count, Fun) ->
    Refs = [element(2, spawn_monitor(fun() -> exit({done, Fun()}) end))
            || _ <- lists:seq(1, Count)],
    [receive
         {'DOWN', Ref, _, _, {done, Result}} -> Result;
         {'DOWN', Ref, _, _, Why} -> error(Why)
     end || Ref <- Refs].

kind({ok, _}) -> ok;
kind({error, Reason}) when is_tuple(Reason) -> element(1, Reason);
kind({error, Reason}) -> Reason;
kind({'EXIT', _}) -> exit;
kind(Other) -> Other.
