%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Raises the garbage collector's limit for binaries while a server has large tapes, a large
%% outbox or many request ids. A part of quorate_server_writer.
%%
%% The runtime sweeps a whole heap when the binaries of its old generation exceed a limit, and
%% doesn't raise that limit for binaries that stay. So every second collection would copy all that
%% the server holds. A large state alone gets no more room: each change of it leaves a large binary
%% behind, which has to be freed soon.
-module(quorate_server_binary_heap).

-export([fit/2]).

-define(SIZE_MIN, (1024 * 1024)).
%% A server holds such data three times: as terms, as encoded parts, and in its chain. The rest is
%% for a history, and for garbage.
-define(COPIES, 5).

%% @doc Sets the limit of the calling process if the encoded size of that data has changed enough.
%% `Fitted' is the previous result, or 0.
-spec fit(Size :: non_neg_integer(), Fitted :: non_neg_integer()) -> non_neg_integer().
fit(Size, Fitted) when Size >= ?SIZE_MIN, Size > Fitted + Fitted div 8 ->
    set_limit(Size);
fit(Size, Fitted) when Size < Fitted div 2 ->
    Lower = set_limit(case Size >= ?SIZE_MIN of true -> Size; false -> 0 end),
    true = erlang:garbage_collect(), % only a full sweep lowers the limit in force
    Lower;
fit(_, Fitted) ->
    Fitted.

%% Internals

set_limit(Size) ->
    {_, Default} = erlang:system_info(min_bin_vheap_size),
    Words = ?COPIES * Size div erlang:system_info(wordsize),
    _ = process_flag(min_bin_vheap_size, max(Default, Words)),
    Size.
