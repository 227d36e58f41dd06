%% SPDX-License-Identifier: Apache-2.0
%% The sandbox: a counter in a state of 4 KiB. It records its start, each request and each
%% acknowledged write in the ledger.
-module(deploy_counter).
-behaviour(gen_server).

-export([id/1, is_id/1, start_link/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(SIGN_MS, 500).

-type state() :: {N :: pos_integer(), quorate:epoch(), Count :: non_neg_integer()}.

-spec id(pos_integer()) -> binary().
id(N) -> integer_to_binary(N).

-spec is_id(binary()) -> boolean().
is_id(Id) -> re:run(Id, "^[0-9]+$", [{capture, none}]) =:= match.

-spec start_link(map()) -> gen_server:start_ret().
start_link(Context) ->
    gen_server:start_link(?MODULE, Context, []).

-spec init(map()) -> {ok, state()}.
init(#{id := Id, epoch := Epoch, state := Saved}) ->
    N = binary_to_integer(Id),
    Padding = padding(N),
    Count = case Saved of
                undefined -> 0;
                {ok, {Last, Padding}} -> Last
            end,
    ok = deploy_ledger:record(started, N, Epoch, Count),
    %% An owner that is cut off gets no requests, and would go unnoticed.
    _ = os:getenv("FAILOVER", "") =/= "" andalso erlang:send_after(?SIGN_MS, self(), sign),
    {ok, {N, Epoch, Count}}.

%% A write that failed may have been stored, so its number is not used again.
-spec handle_call(add | get, gen_server:from(), state()) -> {reply, term(), state()}.
handle_call(add, _, {N, Epoch, Count}) ->
    ok = deploy_ledger:record(asked, N, Epoch, Count),
    Reply = case quorate:replicate_state({Count + 1, padding(N)}) of
                {ok, _} -> ok = deploy_ledger:record(saved, N, Epoch, Count + 1), Count + 1;
                {error, Reason} -> {error, Reason}
            end,
    {reply, Reply, {N, Epoch, Count + 1}};
handle_call(get, _, {N, Epoch, Count} = State) ->
    ok = deploy_ledger:record(asked, N, Epoch, Count),
    {reply, Count, State}.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_, State) ->
    {noreply, State}.

-spec handle_info(term(), state()) -> {noreply, state()}.
handle_info(sign, {N, Epoch, Count} = State) ->
    ok = deploy_ledger:record(asked, N, Epoch, Count),
    _ = erlang:send_after(?SIGN_MS, self(), sign),
    {noreply, State};
handle_info(_, State) ->
    {noreply, State}.

padding(N) -> binary:copy(<<N:32>>, 1024).
