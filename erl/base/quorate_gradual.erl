%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Asks many processes for something costly, a few at a time. Processes that don't answer make
%% way for the next, because each silence doubles the number of open requests.
-module(quorate_gradual).

-export([ask/4]).

-type steps(Target, Acc) :: #{send := fun((Target, Acc) -> Acc),
                              open := fun((Acc) -> non_neg_integer()),
                              await := fun((Ms :: pos_integer(), Acc) -> {ok, Acc} | timeout)}.

-define(AT_A_TIME, 32).
-define(SILENCE_MS, 100).

%% @doc Returns when all requests have been sent. The caller collects the remaining answers.
-spec ask([Target], steps(Target, Acc), quorate_deadline:deadline(), Acc) -> {ok | timeout, Acc}.
ask(Targets, Steps, Until, Acc) -> ask(Targets, ?AT_A_TIME, Steps, Until, Acc).

ask([], _, _, _, Acc) ->
    {ok, Acc};
ask([Target | Rest] = Targets, Max, #{send := Send, open := Open} = Steps, Until, Acc) ->
    case {quorate_deadline:left(Until), Open(Acc) < Max} of
        {0, _} ->
            {timeout, Acc};
        {_, true} ->
            ask(Rest, Max, Steps, Until, Send(Target, Acc));
        {_, false} ->
            #{await := Await} = Steps,
            case Await(?SILENCE_MS, Acc) of
                {ok, Answered} -> ask(Targets, Max, Steps, Until, Answered);
                timeout -> ask(Targets, 2 * Max, Steps, Until, Acc)
            end
    end.
