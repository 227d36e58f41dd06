%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Extends the stop of a sandbox to a provisional instance on the calling node, which the
%% members don't know just after an outage.
%%
%% An offer may be on its way, and would start the sandbox again if the instance were only killed.
%% So the instance is offered at once, and stopped when it has an epoch. The agent stops it itself
%% only if no member takes the offer.
-module(quorate_provisional_stop).

-export([stop/2]).

-define(OFFER_MS, 3000).
-define(STOP_MS, 6000).
-define(LOOK_MS, 2).

-type answer() :: ok | {error, quorate:reason()}.

%% @doc `Stop' asks the members.
-spec stop(quorate:any_id(), Stop :: fun(() -> answer())) -> answer().
stop(AnyId, Stop) ->
    WasProvisional = is_provisional(AnyId),
    case Stop() of
        Answer when WasProvisional, Answer =:= ok orelse Answer =:= {error, not_found} ->
            {ok, Id} = quorate_node_table:id(AnyId),
            case settle(offer, Id, ?OFFER_MS) orelse settle(stop, Id, ?STOP_MS) of
                true -> stopped(Stop());
                false -> {error, timeout}
            end;
        Answer ->
            Answer
    end.

%% Internals

stopped({error, not_found}) -> ok;
stopped(Answer) -> Answer.

settle(How, Id, Ms) ->
    ok = gen_server:cast(quorate_agent, {settle_provisional, How, Id}),
    Look = fun() ->
                   case is_provisional(Id) of
                       true -> {error, provisional};
                       false -> ok
                   end
           end,
    quorate_deadline:retry(Look, any, ?LOOK_MS, quorate_deadline:in(Ms)) =:= ok.

is_provisional(Id) -> quorate_node_table:counters(Id, 0) =/= error.
