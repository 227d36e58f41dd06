%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Stands in for quorate_server_delivery in an isolated virtual machine (quorate_host). The
%% worker checks the policy, and makes the calls (quorate_isolated_messages).
-module(quorate_inside_delivery).
-behaviour(quorate_server_delivery).

-export([address/2, deliver/1, removed/2, receipt/1]).

-spec address({module(), term()}, binary()) -> {ok, quorate:id(), binary()} | {error, term()}.
address({Module, Key}, Message) when is_integer(Key) ->
    address({Module, integer_to_binary(Key)}, Message);
address({Module, Given}, Message) ->
    case io_lib:printable_unicode_list(Given) of
        true -> to_receiver(address, Module, unicode:characters_to_binary(Given), [Message]);
        false -> to_receiver(address, Module, Given, [Message])
    end.

-spec deliver(map()) -> {ok, map()} | {error, term()}.
deliver(#{to := #{id := Id}, sender := {_, Stream}, messages := Messages} = Delivery) ->
    case {offer(Delivery), Messages} of
        {{error, forbidden}, [{Number, refuse}]} ->
            Recall = #{receiver => Id, stream => Stream, number => Number},
            quorate_inside:request({outbox, {recall, Recall}}, <<>>);
        {Result, _} ->
            Result
    end.

offer(#{to := #{module := Module, key := Key}, sender := {_, Stream}, messages := Messages,
        timeout := Ms}) ->
    Sizes = [{Number, case Bytes of refuse -> 0; _ -> byte_size(Bytes) end}
             || {Number, Bytes} <- Messages],
    to_receiver({deliver, Stream, Sizes, Ms}, Module, Key,
                [Bytes || {_, Bytes} <- Messages, is_binary(Bytes)]).

to_receiver(How, Module, Key, Messages) when is_binary(Key), byte_size(Key) =< 255 ->
    case lists:all(fun(Bytes) -> byte_size(Bytes) =< quorate_untrusted:size_max() end, Messages) of
        true -> quorate_inside:request({outbox, {How, atom_to_binary(Module), Key}}, Messages);
        false -> {error, {unsafe_message, too_large}}
    end;
to_receiver(_, _, _, _) ->
    {error, {badarg, key}}.

-spec removed(quorate:id(), [{quorate_outbox:sender(), quorate_outbox:serial()}]) -> term().
removed(_, Senders) -> quorate_inside:request({outbox, {removed, Senders}}, <<>>).

%% The worker would refuse a receipt with a pid or a fun in it.
-spec receipt(map()) -> map().
receipt(Receipt) ->
    maps:map(fun(error, Reason) -> quorate_reason:kind(Reason); (_, Value) -> Value end,
             maps:with([last, refused, error], Receipt)).
