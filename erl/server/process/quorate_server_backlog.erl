%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides whether a call that has waited in the mailbox is still worth running. A part of the
%% server's process. Otherwise callers that retry would keep a server busy for callers that have
%% gone, and nobody would get an answer.
%%
%% Skipping only the calls that have timed out doesn't end that: in a long queue the oldest of the
%% others is always about to time out. So from the first such call until the mailbox is empty, a
%% call also needs the time for its callback.
-module(quorate_server_backlog).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([admit/2, take_repetition/1]).

-export_type([backlog/0]).

%% `run_at': when the last call began, unless another has been skipped since. `took': the times of
%% the last two that ran. The shorter counts, so that a single slow call changes nothing.
-record(backlog, {run_at = none :: integer() | none,
                  took = {0, 0} :: {integer(), integer()}}).

-type backlog() :: #backlog{} | none.

%% @doc A call without `until' always runs: it comes from gen_server:call/3, or from 0.13.
-spec admit(Meta :: map(), #server{}) -> {run | skip, #server{}}.
admit(#{until := Until, caller := Caller}, #server{backlog = none} = Server) ->
    case quorate_caller_time:left(Caller, Until) of
        Left when Left >= 0 -> {run, Server};
        _ -> {skip, Server#server{backlog = #backlog{}}}
    end;
admit(#{until := Until, caller := Caller} = Meta, #server{backlog = Backlog} = Server) ->
    Left = quorate_caller_time:left(Caller, Until),
    Now = quorate_deadline:now_ms(),
    {Last, Earlier} = Took = took(Now, Backlog),
    Needed = min(2 * min(Last, Earlier), maps:get(timeout, Meta, ?CALL_MS) div 2),
    case process_info(self(), message_queue_len) of
        {_, 0} when Left >= 0 -> {run, Server#server{backlog = none}};
        _ when Left < Needed -> {skip, Server#server{backlog = #backlog{took = Took}}};
        _ -> {run, Server#server{backlog = #backlog{run_at = Now, took = Took}}}
    end;
admit(#{}, Server) ->
    {run, Server}.

%% @doc Takes the next call with the request id of a skipped call out of the mailbox. It gets that
%% call's turn, so a caller that retries makes progress, and its later casts don't overtake it.
-spec take_repetition(Meta :: map()) -> {ok, Message :: term()} | none.
take_repetition(#{id := {Id, _}}) ->
    receive
        {'$gen_call', _, {?REQUEST, {call, _}, #{id := {Id, _}}}} = Message -> {ok, Message}
    after 0 ->
        none
    end;
take_repetition(#{}) ->
    none.

%% Internals

took(_, #backlog{run_at = none, took = Took}) -> Took;
took(Now, #backlog{run_at = At, took = {Last, _}}) -> {Now - At, Last}.
