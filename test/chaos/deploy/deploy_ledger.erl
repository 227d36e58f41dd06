%% SPDX-License-Identifier: Apache-2.0
%% One file to which the sandboxes of all pods append what they do. Appends are atomic and survive
%% SIGKILL, and a sandbox makes them itself, so their order is the real order.
-module(deploy_ledger).

-export([record/4, note_frozen/1, starts/0, check/0, verify/0]).

-type event() :: started | asked | saved.
-type fault() :: {two_owners | lost_write, Id :: pos_integer(), Details :: map()}.

-spec record(event(), pos_integer(), quorate:epoch(), non_neg_integer()) -> ok.
record(Event, Id, Epoch, Count) ->
    append({Event, Id, Epoch, Count, node()}).

%% From now on these nodes are frozen, or have just resumed. Their sandboxes may finish a step
%% before they are killed, but a write can't be newer than the state that their successor got.
-spec note_frozen([node()]) -> ok.
note_frozen(Nodes) ->
    append({frozen, Nodes}).

%% Returns the id and the node of each start.
-spec starts() -> [{pos_integer(), node()}].
starts() ->
    [{Id, Node} || {started, Id, _, _, Node} <- read()].

%% Returns the number of acknowledged writes, and what must never be: an owner acts after another
%% has started, or lacks a write that was acknowledged before.
-spec check() -> {non_neg_integer(), [fault()]}.
check() ->
    Records = read(),
    {_, _, Faults} = lists:foldl(fun replay/2, {#{}, [], []}, Records),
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

append(Term) ->
    Record = term_to_binary(Term),
    ok = file:write_file(path(), <<(byte_size(Record)):16, Record/binary>>, [append, raw]).

read() ->
    {ok, Bytes} = file:read_file(path()),
    [binary_to_term(Record) || <<Size:16, Record:Size/binary>> <= Bytes].

replay({frozen, Nodes}, {Sandboxes, _, Faults}) ->
    {Sandboxes, Nodes, Faults};
replay({Event, Id, Epoch, Count, Node}, {Sandboxes, Frozen, Faults}) ->
    Actor = {Epoch, Node},
    {Owner, Saved, First} = maps:get(Id, Sandboxes, {Actor, 0, Count}),
    Details = #{event => Event, by => Actor, count => Count, owner => Owner, saved => Saved},
    IsSuccessor = Event =:= started andalso Epoch > element(1, Owner),
    New = case Actor < Owner andalso lists:member(Node, Frozen) of
              true ->
                  [{lost_write, Id, Details} || Event =:= saved, Count > First];
              false ->
                  [{two_owners, Id, Details} || Actor =/= Owner, not IsSuccessor]
                      ++ [{lost_write, Id, Details} || Count < Saved]
          end,
    Next = {max(Actor, Owner), case Event of saved -> max(Count, Saved); _ -> Saved end,
            case IsSuccessor of true -> Count; false -> First end},
    {Sandboxes#{Id => Next}, Frozen, New ++ Faults}.
