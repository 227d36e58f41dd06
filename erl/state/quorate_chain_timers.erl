%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Delivers the timers of a sandbox that is no server. A part of quorate_chain_writer; the
%% rules are in test/sim/models/timers.py.
%%
%% A timer's message is sent first. The timer stays stored until the write of a state that was
%% taken after the receiver got the message. That is known for a state that the receiver provides
%% itself: then a message that is not in its mailbox has been received.
-module(quorate_chain_timers).

-export([new/0, receiver/1, put_receiver/2, down/2, plan/2, planned/1, cut/2, saved/2,
         is_unsaved/1, fire/2]).

-export_type([delivery/0]).

-record(delivery, {receiver = none :: {pid(), reference()} | none,
                   sent = #{} :: #{Key :: term() => cancel},
                   planned = #{} :: quorate_timers:changes()}). % for the next write

-opaque delivery() :: #delivery{}.

-spec new() -> delivery().
new() -> #delivery{}.

-spec receiver(delivery()) -> pid() | none.
receiver(#delivery{receiver = {Pid, _}}) -> Pid;
receiver(#delivery{receiver = none}) -> none.

%% @doc A new receiver gets the messages that an earlier one has not saved the effect of.
-spec put_receiver(pid(), delivery()) -> delivery().
put_receiver(Pid, #delivery{receiver = {Pid, _}} = Delivery) ->
    Delivery;
put_receiver(Pid, #delivery{receiver = Before} = Delivery) ->
    true = case Before of
               {_, Ref} -> erlang:demonitor(Ref, [flush]);
               _ -> true
           end,
    Delivery#delivery{receiver = {Pid, erlang:monitor(process, Pid)}, sent = #{}}.

-spec down(reference(), delivery()) -> delivery().
down(Ref, #delivery{receiver = {_, Ref}} = Delivery) ->
    Delivery#delivery{receiver = none, sent = #{}};
down(_, Delivery) ->
    Delivery.

%% @doc Notes changes for the next write. The timers of their keys don't fire until then.
-spec plan(quorate_timers:changes(), delivery()) -> delivery().
plan(Changes, #delivery{planned = Planned} = Delivery) ->
    Delivery#delivery{planned = maps:merge(Planned, Changes)}.

-spec planned(delivery()) -> quorate_timers:changes().
planned(#delivery{planned = Planned}) -> Planned.

%% @doc Returns the changes that belong to a state that this process has now. It must be waiting
%% for the caller, or be suspended.
-spec cut(pid() | none, delivery()) -> quorate_timers:changes().
cut(Pid, #delivery{receiver = {Pid, _}, sent = Sent, planned = Planned}) when map_size(Sent) > 0 ->
    case process_info(Pid, messages) of
        {messages, Messages} ->
            maps:merge(maps:without([Key || {quorate_timer, Key, _} <- Messages], Sent), Planned);
        undefined ->
            Planned
    end;
cut(_, #delivery{planned = Planned}) ->
    Planned.

%% @doc Notes that a write has these changes. What was planned after its cut stays planned.
-spec saved(quorate_timers:changes(), delivery()) -> delivery().
saved(Changes, Delivery) when map_size(Changes) =:= 0 ->
    Delivery;
saved(Changes, #delivery{sent = Sent, planned = Planned} = Delivery) ->
    Delivery#delivery{
      sent = maps:without(maps:keys(Changes), Sent),
      planned = maps:filter(fun(Key, Change) -> maps:find(Key, Changes) =/= {ok, Change} end,
                            Planned)}.

-spec is_unsaved(delivery()) -> boolean().
is_unsaved(#delivery{sent = Sent, planned = Planned}) -> map_size(Sent) + map_size(Planned) > 0.

%% @doc Sends the messages of those acknowledged timers that are due. Returns the milliseconds
%% until the next one.
-spec fire(quorate_timer_set:set(), delivery()) -> {timeout(), delivery()}.
fire(Timers, #delivery{receiver = {Pid, _}, sent = Sent, planned = Planned} = Delivery) ->
    Now = os:system_time(millisecond),
    Waiting = without(maps:keys(Sent) ++ maps:keys(Planned), Timers),
    Keys = [begin Pid ! {quorate_timer, Key, Message}, Key end
            || {Key, {_, Message, _}} <- quorate_timer_set:due(Now, Waiting)],
    {case quorate_timer_set:earliest(without(Keys, Waiting)) of
         infinity -> infinity;
         At -> At - Now
     end, Delivery#delivery{sent = maps:merge(Sent, maps:from_keys(Keys, cancel))}};
fire(_, Delivery) ->
    {infinity, Delivery}.

without(Keys, Timers) -> quorate_timer_set:change(maps:from_keys(Keys, cancel), Timers).
