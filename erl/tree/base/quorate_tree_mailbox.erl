%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and reorders the mailbox of the calling process, while further messages arrive.
-module(quorate_tree_mailbox).

-export([fetch/0, messages/0, put_first/1]).

%% A flood of messages could spoil every attempt.
-define(ATTEMPTS, 10).

%% @doc Makes `process_info/2' show all messages that have arrived. In OTP 25 it omits those since
%% the last `receive' if a process asks about itself.
-spec fetch() -> ok.
fetch() ->
    Ref = make_ref(),
    receive Ref -> ok after 0 -> ok end.

-spec messages() -> [term()].
messages() ->
    ok = fetch(),
    {messages, Messages} = process_info(self(), messages),
    Messages.

%% @doc Puts messages before all others, which keep their order.
-spec put_first([term()]) -> ok.
put_first(Messages) -> send_in_order(Messages ++ take_all(), ?ATTEMPTS).

%% Internals

%% A message that arrives meanwhile lands between these, and has to be moved behind them.
send_in_order(Messages, Attempts) ->
    lists:foreach(fun(Message) -> self() ! Message end, Messages),
    case Attempts =:= 1 orelse lists:prefix(Messages, messages()) of
        true -> ok;
        false -> send_in_order(Messages ++ (take_all() -- Messages), Attempts - 1)
    end.

take_all() -> [receive Message -> Message end || _ <- messages()].
