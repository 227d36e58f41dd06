%% SPDX-License-Identifier: Apache-2.0
%% Runs callers on the nodes of a cluster.
-module(servers_load).
-export([run/4, everywhere/2, together/1]).
-export([callers/4]).

%% Callers call Op(I). With a count as the limit, I is each of 1..Count. With {ms, Ms}, they call
%% for that time, and I is the number of the caller. A single caller is on the last node; more are
%% spread over all. Returns the number of calls, and the microseconds of every eighth.
run([_, _ | _] = Nodes, 1, Limit, Op) ->
    run([lists:last(Nodes)], 1, Limit, Op);
run(Nodes, Callers, Limit, Op) ->
    Step = length(Nodes),
    sum(together([fun() -> calls_kit:call(N, ?MODULE, callers, [Callers, {I, Step}, Limit, Op]) end
                  || {I, N} <- lists:enumerate(Nodes)])).

callers(Callers, {First, Step}, Limit, Op) ->
    Next = next(Limit, First, Step),
    sum(together([fun() -> caller(Caller, Next, Op, 0, []) end
                  || Caller <- lists:seq(First, Callers, Step)])).

next({ms, Ms}, _, _) ->
    End = erlang:monotonic_time(millisecond) + Ms,
    fun(Caller) -> erlang:monotonic_time(millisecond) < End andalso Caller end;
next(Count, First, Step) ->
    Turns = atomics:new(1, []),
    fun(_) -> I = First + Step * (atomics:add_get(Turns, 1, 1) - 1), I =< Count andalso I end.

caller(Caller, Next, Op, Count, Times) ->
    case Next(Caller) of
        false -> {Count, Times};
        I when (Caller + Count) rem 8 =:= 1 ->
            caller(Caller, Next, Op, Count + 1, [element(1, timer:tc(Op, [I])) | Times]);
        I -> Op(I), caller(Caller, Next, Op, Count + 1, Times)
    end.

sum(Results) ->
    {Counts, Times} = lists:unzip(Results),
    {lists:sum(Counts), lists:append(Times)}.

everywhere(Nodes, Fun) ->
    together([fun() -> calls_kit:call(N, erlang, apply, [Fun, []]) end || N <- Nodes]).

together(Funs) ->
    Refs = [element(2, spawn_monitor(fun() -> exit({done, Fun()}) end)) || Fun <- Funs],
    [receive
         {'DOWN', Ref, _, _, {done, Result}} -> Result;
         {'DOWN', Ref, _, _, Why} -> error(Why)
     end || Ref <- Refs].
