%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Calls members during a merge (quorate_merge_steps). Errors are thrown, since each error
%% ends the attempt.
-module(quorate_merge_call).

-export([settled/4, certain/4, rows/4, again/2]).

-type request() :: {module(), atom(), [term()]}.

-define(ROWS_MS, 5000).
-define(AGAIN_MS, 50).

%% @doc Repeats a call after errors that may pass, for `Patience' ms.
-spec settled(node(), request(), Timeout :: pos_integer(), Patience :: pos_integer()) -> term().
settled(Member, Request, Timeout, Patience) ->
    repeat(merge, Member, Request, Timeout, quorate_deadline:in(Patience)).

%% @doc The same for a call that must have no effect after its answer. One that was not
%% answered in time, or whose member has lost its majority, may still be carried out.
-spec certain(node(), request(), Timeout :: pos_integer(), Patience :: pos_integer()) -> term().
certain(Member, Request, Timeout, Patience) ->
    repeat(merge_once, Member, Request, Timeout, quorate_deadline:in(Patience)).

-spec rows(node(), module(), atom(), [term()]) -> list().
rows(Member, Module, Function, Args) ->
    case quorate_call:at(Member, Module, Function, Args, ?ROWS_MS) of
        Rows when is_list(Rows) -> Rows;
        {error, Reason} -> throw(Reason)
    end.

%% @doc Continues after a pause, unless the time is over.
-spec again(quorate_deadline:deadline(), fun(() -> Result)) -> Result.
again(Until, Continue) ->
    case quorate_deadline:now_ms() < Until of
        true ->
            ok = timer:sleep(?AGAIN_MS),
            Continue();
        false ->
            throw(timeout)
    end.

%% Internals

repeat(Kind, Member, {Module, Function, Args}, Timeout, Until) ->
    Call = fun() -> quorate_call:at(Member, Module, Function, Args, Timeout) end,
    case quorate_deadline:retry(Call, Kind, ?AGAIN_MS, Until) of
        {error, Reason} ->
            case quorate_deadline:is_temporary(Reason, Kind) of
                true -> throw(timeout);
                false -> throw(Reason)
            end;
        Answer ->
            Answer
    end.
