%% SPDX-License-Identifier: Apache-2.0
%% One file to which the sandboxes of all pods append what they do. Appends are atomic and survive
%% SIGKILL, and a sandbox makes them itself, so their order is the real order.
-module(deploy_ledger).

-export([record/4, check/0, verify/0]).

-type event() :: started | asked | saved.
-type fault() :: {two_owners | lost_write, Id :: pos_integer(), Details :: map()}.

-spec record(event(), pos_integer(), quorate:epoch(), non_neg_integer()) -> ok.
record(Event, Id, Epoch, Count) ->
    Record = term_to_binary({Event, Id, Epoch, Count, node()}),
    ok = file:write_file(path(), <<(byte_size(Record)):16, Record/binary>>, [append, raw]).

%% Returns the number of acknowledged writes, and what must never be: an owner acts after another
%% has started, or lacks a write that was acknowledged before.
-spec check() -> {non_neg_integer(), [fault()]}.
check() ->
    {ok, Bytes} = file:read_file(path()),
    Records = [binary_to_term(Record) || <<Size:16, Record:Size/binary>> <= Bytes],
    {_, Faults} = lists:foldl(fun replay/2, {#{}, []}, Records),
    {length([saved || {saved, _, _, _, _} <- Records]), lists:reverse(Faults)}.

%% Throws the first fault. Reads the file at most every 5 s, so that waits can call it.
-spec verify() -> ok.
verify() ->
    Round = erlang:monotonic_time(second) div 5,
    case put(?MODULE, Round) =:= Round orelse check() of
        {_, [Fault | _]} -> throw(Fault);
        _ -> ok
    end.

%% Internals

path() -> filename:join(os:getenv("DEPLOY_WORK"), "ledger").

replay({Event, Id, Epoch, Count, Node}, {Sandboxes, Faults}) ->
    Actor = {Epoch, Node},
    {Owner, Saved} = maps:get(Id, Sandboxes, {Actor, 0}),
    Details = #{event => Event, by => Actor, count => Count, owner => Owner, saved => Saved},
    IsSuccessor = Event =:= started andalso Epoch > element(1, Owner),
    New = [{two_owners, Id, Details} || Actor =/= Owner, not IsSuccessor]
        ++ [{lost_write, Id, Details} || Count < Saved],
    Next = {max(Actor, Owner), case Event of saved -> max(Count, Saved); _ -> Saved end},
    {Sandboxes#{Id => Next}, New ++ Faults}.
