%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls members during a merge (quorate_merge). Errors are thrown, since each error
%% ends the attempt.
-module(quorate_merge_call).

-export([settled/4, certain/4, rows/4, again/2, until/1]).

-type request() :: {module(), atom(), [term()]}.
-type deadline() :: integer().

-define(ROWS_MS, 5000).
-define(AGAIN_MS, 50).

%% @doc Repeats a call after errors that may pass, for `Patience' ms.
-spec settled(node(), request(), Timeout :: pos_integer(), Patience :: pos_integer()) -> term().
settled(Member, Request, Timeout, Patience) ->
    repeat([busy, timeout, no_quorum, in_use, store_unavailable], Member, Request, Timeout,
           until(Patience)).

%% @doc The same for a call that must have no effect after its answer. One that was not
%% answered in time, or whose member has lost its majority, may still be carried out.
-spec certain(node(), request(), Timeout :: pos_integer(), Patience :: pos_integer()) -> term().
certain(Member, Request, Timeout, Patience) ->
    repeat([busy], Member, Request, Timeout, until(Patience)).

-spec rows(node(), module(), atom(), [term()]) -> list().
rows(Member, Module, Function, Args) ->
    case quorate_call:at(Member, Module, Function, Args, ?ROWS_MS) of
        Rows when is_list(Rows) -> Rows;
        {error, Reason} -> throw(Reason)
    end.

%% @doc Continues after a pause, unless the time is over.
-spec again(deadline(), fun(() -> Result)) -> Result.
again(Until, Continue) ->
    case erlang:monotonic_time(millisecond) < Until of
        true ->
            ok = timer:sleep(?AGAIN_MS),
            Continue();
        false ->
            throw(timeout)
    end.

-spec until(non_neg_integer()) -> deadline().
until(Ms) -> erlang:monotonic_time(millisecond) + Ms.

%% Internals

repeat(Passing, Member, {Module, Function, Args} = Request, Timeout, Until) ->
    case quorate_call:at(Member, Module, Function, Args, Timeout) of
        {error, Reason} ->
            lists:member(Reason, Passing) orelse throw(Reason),
            again(Until, fun() -> repeat(Passing, Member, Request, Timeout, Until) end);
        Answer ->
            Answer
    end.
