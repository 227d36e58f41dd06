%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The first step of quorate_tree_waits_restore for the entry of a durable tree. It ends the
%% waits of the new `init' that the saved process replaces, and brings back its keys and groups.
-module(quorate_tree_durable_restore).

-export([start/3]).

-include("../quorate_tree_waits.hrl").

-define(KEY_MS, 500).

%% @doc Takes the saved items with their unpacked terms. Returns the references of the waits that
%% the new `init' has made again.
-spec start([quorate_tree_waits_read:item()], quorate_tree_init_waits:stored(), #known{}) ->
          {#{Saved :: term() => New :: term()}, #known{}}.
start(Items, History, Given) ->
    #known{waits = Waits} = Known = quorate_tree_durable_read:prepare(Given),
    Monitors = [{Ref, Term} || {How, _, Ref, Term} <- Items, ?IS_MONITOR(How), Ref =/= none],
    Paired = quorate_tree_init_waits:pair(History, Monitors, Known),
    Joined = maps:from_list([{Place, {Kind, Values}} || {Kind, _, _, {Place, Values}} <- Items,
                                                        ?IS_SUBSCRIPTION(Kind)]),
    Awaited = lists:usort(lists:flatmap(fun kind/1, Items)),
    Replaced = quorate_tree_init_waits:ended(History, Awaited, Paired, Known),
    Ended = [Each || {Key, _} = Each <- Replaced, not is_map_key(Key, Joined)],
    _ = [cancel(Key, Wait) || {Key, Wait} <- Ended],
    Until = quorate_deadline:in(?KEY_MS),
    {Paired, maps:fold(fun(Place, Saved, Acc) -> join(Place, Saved, Until, Acc) end,
                       Known#known{waits = maps:without([Key || {Key, _} <- Ended], Waits)},
                       Joined)}.

%% Internals

kind({How, _, _, Message}) when ?IS_TIMER(How) -> [{timer, quorate_tree_init_timers:kind(Message)}];
kind({interval, _, _, {_, Message}}) -> [{interval, quorate_tree_init_timers:kind(Message)}];
kind(_) -> [].

%% Without its monitor, the alias of a task takes no result.
cancel(Ref, #wait{how = How}) when ?IS_MONITOR(How) ->
    true = erlang:demonitor(Ref, [flush]),
    receive {Ref, _} -> ok after 0 -> ok end;
cancel(Place, #wait{detail = {Kind, Values}}) ->
    quorate_tree_subscriptions:put(Kind, Place, {Values, []}, 0);
cancel(Ref, #wait{detail = #interval{message = Message}}) ->
    ok = quorate_tree_runtime:cancel_timer(interval, Ref),
    [receive Tick -> ok end || Tick <- quorate_tree_mailbox:messages(), Tick =:= Message];
cancel(Ref, #wait{how = {lost, timer_module}, due = never}) ->
    quorate_tree_runtime:cancel_timer(interval, Ref);
cancel(Ref, #wait{how = {lost, timer_module}}) ->
    quorate_tree_runtime:cancel_timer(once, Ref);
cancel(_, #wait{how = {lost, _}}) ->
    ok;
cancel(Ref, Wait) ->
    quorate_tree_waits_read:cancel(Ref, Wait).

%% After a failure it stays among the waits, so that the next start tries again.
join(Place, {Kind, Values}, Until, #known{waits = Waits, hints = Hints} = Before) ->
    Present = case Waits of
                  #{Place := #wait{detail = {_, Own}}} -> Own;
                  #{} -> []
              end,
    Wait = #wait{how = {lost, registry_key}, message = none, detail = {Kind, Values},
                 began = erlang:monotonic_time(nanosecond)},
    Known = Before#known{waits = Waits#{Place => Wait}},
    case quorate_tree_subscriptions:put(Kind, Place, {Present, Values}, Until) of
        ok -> Known;
        error -> Known#known{hints = lists:usort([{key_refused, [element(1, Place)]} | Hints])}
    end.
