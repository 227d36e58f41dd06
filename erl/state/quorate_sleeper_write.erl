%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Writes the value of a sleeping server whose chain holds nothing but that value. A new server
%% gets a chain in advance for its jobs (quorate_server_options:new_sandbox/2), which must not keep
%% `replicate_state' and `delete_state' from working while it has no owner.
%%
%% The rules are those of a plain write: the value is replaced whole under the next number, which is
%% safe for one caller at a time, and the new epoch of a wake shuts out a late write.
-module(quorate_sleeper_write).

-export([write/4]).

%% @doc `state' is from quorate_chain_store:encode/1, or empty for a deletion.
-spec write(quorate:id(), quorate:epoch(), #{state := binary(), _ => _}, pos_integer()) ->
          quorate:result(map()).
write(_, _, Write, _) when is_map_key(expect, Write); is_map_key(timers, Write) ->
    {error, sleeping};
write(Id, Epoch, #{state := State} = Write, Timeout) ->
    Until = quorate_deadline:in(Timeout),
    case quorate_chain_store:read(Id, 0, Timeout) of
        {ok, Stored, Options} ->
            case is_chained_for_jobs(Options) andalso has_only_a_value(Id, Stored) of
                true ->
                    Seq = maps:get(seq, Write, next_seq(Epoch, Stored)),
                    send(Id, {Epoch, Seq}, State, quorate_deadline:timeout(Until));
                false ->
                    {error, sleeping}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% Internals

is_chained_for_jobs(Options) ->
    is_map_key(outbox, Options)
        andalso not quorate_chain:is_chained(maps:without([timers, outbox], Options)).

has_only_a_value(_, none) ->
    true;
has_only_a_value(Id, Stored) ->
    try quorate_chain_copy:open(Id, Stored, #{}) of
        {Value, Chain} ->
            quorate_chain_copy:timers(Chain) =:= #{}
                andalso not quorate_outbox_return:has_outbox(Value)
    catch
        throw:unreadable -> false
    end.

next_seq(Epoch, {{Epoch, Seq}, _}) -> Seq + 1;
next_seq(_, _) -> 1.

%% The record has no time, so that a repeated write has the same bytes.
chain(Version, State) ->
    Empty = quorate_history:open(none, none, 0),
    Added = quorate_history:add({Version, 0}, {State, <<>>}, <<>>, Empty),
    quorate_history:bytes_from(0, quorate_history:compact(0, Added)).

send(Id, {Epoch, Seq} = Version, State, Timeout) ->
    Args = [Id, Epoch, chain(Version, State), none, #{seq => Seq, timeout => Timeout}],
    case quorate_client:repeatable(state_replicator, write_chain, Args, Timeout) of
        {ok, _, Replicas, _} ->
            {ok, #{version => Version, replicas => Replicas, durability => majority_disk}};
        {error, Reason} ->
            {error, Reason}
    end.
