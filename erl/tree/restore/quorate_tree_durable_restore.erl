%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The rules of quorate_tree_waits_restore for the entry of a durable tree. They end the waits
%% of the new `init' that the saved process replaces (quorate_tree_init_waits), and bring back
%% exactly its monitors, keys and groups. quorate_tree_plain_restore has the same functions.
-module(quorate_tree_durable_restore).

-export([end_waits_of_init/3, add_monitors/2, has_timeout_ended/2, has_begun/2]).

-include("../quorate_tree_waits.hrl").
-include("quorate_tree_resumed.hrl").

-type saved() :: quorate_tree_waits_stored:to_restore().

-define(KEY_MS, 500).

%% @doc Also joins the saved keys and groups, and notes the waits that `init' has made again.
-spec end_waits_of_init([saved()], AwaitedMessages :: [term()], #resumed{}) -> #resumed{}.
end_waits_of_init(All, _, #resumed{history = History, known = Given} = Resumed) ->
    Items = [{quorate_tree_item:how(Item), quorate_tree_item:id(Item),
              quorate_tree_resumed:unpack(Saved, #{})} || {Item, _} = Saved <- All],
    #known{waits = Waits} = Known = quorate_tree_durable_read:prepare(Given),
    Monitors = [{Ref, Term} || {How, Ref, Term} <- Items, ?IS_MONITOR(How), Ref =/= none],
    Paired = quorate_tree_init_waits:pair(History, Monitors, Known),
    Joined = maps:from_list([{Place, {Kind, Values}} || {Kind, _, {Place, Values}} <- Items,
                                                        ?IS_SUBSCRIPTION(Kind)]),
    Awaited = lists:usort(lists:flatmap(fun kind/1, Items)),
    Replaced = quorate_tree_init_waits:ended(History, Awaited, Paired, Known),
    Ended = [Each || {Key, _} = Each <- Replaced, not is_map_key(Key, Joined)],
    _ = [cancel(Key, Wait) || {Key, Wait} <- Ended],
    ok = quorate_tree_evidence:ended([Wait || {_, Wait} <- Ended]),
    Left = Known#known{waits = maps:without([Key || {Key, _} <- Ended], Waits)},
    Until = quorate_deadline:in(?KEY_MS),
    Join = fun(Place, Values, Acc) -> join(Place, Values, Until, Acc) end,
    Resumed#resumed{paired = Paired, known = maps:fold(Join, Left, Joined)}.

%% @doc Also notes the work that has ended. Its monitors get references that never fire.
-spec add_monitors([saved()], #resumed{}) -> #resumed{}.
add_monitors(All, #resumed{known = Known, refs = Refs, paired = Paired} = Before) ->
    HasWork = quorate_tree_work_table:running(self()) =/= [],
    Again = maps:from_keys(maps:values(Paired), true),
    Work = [Saved || {Item, _} = Saved <- All, quorate_tree_item:how(Item) =:= work],
    Ended = [Saved || Saved <- Work, Each <- [quorate_tree_resumed:unpack(Saved, Paired)],
                      quorate_tree_interrupted:has_ended(Each, Again, HasWork)],
    #{dead_monitors := Earlier} = Before#resumed.history,
    Dead = maps:from_list([{Ref, make_ref()}
                           || Ref <- lists:flatmap(fun saved_monitors/1, Work) ++ Earlier,
                              not is_map_key(Ref, Paired)]),
    Resumed = Before#resumed{known = Known#known{dead_monitors = maps:values(Dead)},
                             refs = maps:merge(maps:merge(Refs, Dead), Paired), work = Ended},
    lists:foldl(fun(Saved, Acc) -> quorate_tree_resumed:add_monitor(monitor, Saved, Acc) end,
                Resumed, [Saved || {Item, _} = Saved <- All, quorate_tree_item:is_monitor(Item),
                                   not is_map_key(quorate_tree_item:id(Item), Paired)]).

%% @doc Returns whether the saved process had ended the timeout that the new `init' has returned.
-spec has_timeout_ended(quorate_tree_otp:loop(), History :: map()) -> boolean().
has_timeout_ended(#{message := Message}, History) ->
    Kind = quorate_tree_init_timers:kind(Message),
    case History of
        #{stopped_on := Kind} -> false;
        #{is_whole := true} -> true;
        #{} -> lists:keymember(Kind, 1, maps:get(init, History, []))
    end.

%% @doc Returns whether the saved `init' has set this timeout of a state machine.
-spec has_begun(Type :: term(), quorate_tree_init_waits:stored()) -> boolean().
has_begun(Type, History) -> quorate_tree_init_waits:has_begun(Type, History).

%% Internals

kind({How, _, Message}) when ?IS_TIMER(How) -> [{timer, quorate_tree_init_timers:kind(Message)}];
kind({interval, _, {_, Message}}) -> [{interval, quorate_tree_init_timers:kind(Message)}];
kind(_) -> [].

saved_monitors({Work, _}) ->
    {Packed, _} = quorate_tree_item:term(Work),
    [Ref || {Ref, _} <- map_get(monitors, quorate_tree_handles:unpack(Packed, #{}))].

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
