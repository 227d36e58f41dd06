%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads and reorders the mailbox of the calling process, while further messages arrive.
-module(quorate_tree_mailbox).

-export([fetch/0, count/0, may_have/1, messages/0, put_first/1]).

%% A flood of messages could spoil every attempt.
-define(ATTEMPTS, 10).
-define(SEARCHED_MAX, 16).

%% @doc Makes `process_info/2' show all messages that have arrived. In OTP 25 it omits those since
%% the last `receive' if a process asks about itself.
-spec fetch() -> ok.
fetch() ->
    Ref = make_ref(),
    receive Ref -> ok after 0 -> ok end.

-spec count() -> non_neg_integer().
count() ->
    ok = fetch(),
    {message_queue_len, Count} = process_info(self(), message_queue_len),
    Count.

%% @doc Returns whether such a message waits. A long queue is taken to have one.
-spec may_have(fun((term()) -> boolean())) -> boolean().
may_have(IsWanted) ->
    case count() of
        0 -> false;
        Count when Count > ?SEARCHED_MAX -> true;
        _ -> lists:any(IsWanted, messages())
    end.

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
    case lists:prefix(Messages, messages()) of
        true -> ok;
        false when Attempts =:= 1 -> log_disorder();
        false -> send_in_order(Messages ++ (take_all() -- Messages), Attempts - 1)
    end.

log_disorder() ->
    logger:warning("quorate: in tree ~ts, new messages to ~p have overtaken older ones, because "
                   "they kept arriving while its mail was restored; if their order matters, start "
                   "their source by Quorate.Tree.send_after/2 instead of in init",
                   [quorate_tree_host:name(quorate_tree_host:own()), self()]).

take_all() -> [receive Message -> Message end || _ <- messages()].
