%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers the messages of an isolated server, on its worker. The policy has to name the
%% receiver's module, the messages follow the rules for replies, and the sender's id and epoch are
%% those of the proxy.
-module(quorate_isolated_messages).

-export([queue/1, carry_out/3]).

-type sender() :: #{id := quorate:id(), epoch := quorate:epoch(), scope := binary(),
                    policy := quorate_policy:policy(), code := [module()]}.

%% @doc Requests with the same result must not overlap. A delivery that the server has abandoned
%% could otherwise get a ticket after a later delivery of its messages is forgotten.
-spec queue(quorate_frame:outbox_request()) -> term().
queue({{deliver, Stream, _, _}, Module, Key}) -> {Module, Key, Stream};
queue({recall, #{receiver := Receiver}}) -> {recall, Receiver};
queue(Request) -> element(1, Request).

%% @doc Runs in a task of the proxy.
-spec carry_out(quorate_frame:outbox_request(), Tail :: binary(), sender()) ->
          {answer, term()} | {forbidden, Module :: binary()}.
carry_out({removed, Senders}, _, #{id := Id}) ->
    {answer, quorate_server_delivery:removed(Id, Senders)};
carry_out({recall, #{receiver := Receiver, stream := Stream, number := Number}}, _,
          #{id := Id, epoch := Epoch}) ->
    {answer, for_inside(quorate_server_delivery:recall(Receiver, {Id, Stream}, Epoch, Number))};
carry_out({How, Name, Key}, Tail, #{policy := Policy, scope := Scope, code := Code} = Sender) ->
    case lists:member(Name, maps:get(send, Policy, [])) of
        true ->
            ok = quorate_server_table:adopt_scope(Scope),
            Module = binary_to_atom(Name), % allowed: the policy names it
            Decode = fun(Bytes) -> decode(Bytes, [Module | Code]) end,
            try {answer, send(How, {Module, Key}, Tail, Decode, Sender)}
            catch throw:{unsafe_message, _} = Reason -> {answer, {error, Reason}}
            end;
        false ->
            {forbidden, Name}
    end.

%% Internals

send(address, To, Message, Decode, _) ->
    _ = Decode(Message),
    quorate_server_delivery:address(To, Message);
send({deliver, Stream, Sizes, Ms}, To, Tail, Decode, #{id := Id, epoch := Epoch}) ->
    case quorate_server_options:address(To) of
        {ok, Address} ->
            for_inside(quorate_server_delivery:deliver(
                         #{to => Address, sender => {Id, Stream}, epoch => Epoch, timeout => Ms,
                           messages => split(Sizes, Tail)}, Decode));
        {error, Reason} ->
            {error, Reason}
    end.

split([], _) ->
    [];
split([{Number, 0} | Sizes], Bytes) ->
    [{Number, refuse} | split(Sizes, Bytes)];
split([{Number, Size} | Sizes], Bytes) ->
    {Message, Rest} = split_binary(Bytes, Size),
    [{Number, Message} | split(Sizes, Rest)].

decode(Bytes, Modules) ->
    case quorate_untrusted:decode(Bytes, Modules) of
        {ok, Message} -> Message;
        {error, Why} -> throw({unsafe_message, Why})
    end.

%% An error of the receiver may contain its state.
for_inside({ok, #{error := Reason} = Receipt}) ->
    {ok, (maps:with([last, refused], Receipt))#{error => quorate_reason:kind(Reason)}};
for_inside({ok, Receipt}) ->
    {ok, maps:with([last, refused], Receipt)};
for_inside({error, Reason}) ->
    {error, outline(Reason, 2)}.

outline(Atom, _) when is_atom(Atom) -> Atom;
outline(Tuple, Depth) when Depth > 0, tuple_size(Tuple) > 1, is_atom(element(1, Tuple)) ->
    {element(1, Tuple), outline(element(2, Tuple), Depth - 1)};
outline(_, _) -> other.
