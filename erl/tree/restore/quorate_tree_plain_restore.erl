%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The rules of quorate_tree_waits_restore for the entry of a plain tree. A timer of the new
%% `init' ends only if the saved process replaces it (quorate_tree_init_timers), and its monitors
%% stay. quorate_tree_durable_restore has the same functions.
-module(quorate_tree_plain_restore).

-export([end_waits_of_init/3, add_monitors/2, has_timeout_ended/2, has_begun/2]).

-include("../quorate_tree_waits.hrl").
-include("quorate_tree_resumed.hrl").

-type saved() :: quorate_tree_waits_stored:to_restore().

%% A shorter timeout of `init' may have fired before the saved process had its hook.
-define(UNSEEN_MS, 1000).

-spec end_waits_of_init([saved()], AwaitedMessages :: [term()], #resumed{}) -> #resumed{}.
end_waits_of_init(_, Awaited, #resumed{history = History, known = Known} = Resumed) ->
    #known{waits = Waits} = Known,
    Own = [{Ref, Wait, erlang:read_timer(Ref)}
           || {Ref, #wait{how = How} = Wait} <- maps:to_list(Waits),
              How =:= given orelse quorate_tree_waits_read:is_own(Wait)],
    Mailbox = quorate_tree_mailbox:messages(),
    %% Of the fired timers with one message, only the last can still be in the mailbox.
    Fired = maps:from_list([{quorate_tree_waits_read:message(Ref, Wait), {Ref, Wait#wait.message}}
                            || {Ref, Wait, false} <- Own]),
    New = [{Ref, Wait#wait.message} || {Ref, Wait, Ms} <- Own, is_integer(Ms)]
        ++ maps:values(maps:with(Mailbox, Fired)),
    Replaced = quorate_tree_init_timers:replaced(New, Awaited, History),
    _ = [quorate_tree_waits_read:cancel(Ref, map_get(Ref, Waits)) || Ref <- Replaced],
    Resumed#resumed{known = Known#known{waits = maps:without(Replaced, Waits)}}.

%% @doc A monitor of the new `init' stands for a saved monitor of the same process, or else for one
%% of the old `init', which had found another process under a name.
-spec add_monitors([saved()], #resumed{}) -> #resumed{}.
add_monitors(All, Resumed) ->
    monitor_all([Saved || {Item, _} = Saved <- All, quorate_tree_item:is_monitor(Item)], Resumed).

%% @doc Returns whether the saved process had ended the timeout that the new `init' has returned.
-spec has_timeout_ended(quorate_tree_otp:loop(), History :: map()) -> boolean().
has_timeout_ended(_, #{timeout := Outcome}) ->
    Outcome =:= canceled;
has_timeout_ended(Loop, #{is_whole := IsWhole}) ->
    IsWhole andalso maps:get(ms, Loop, long) >= ?UNSEEN_MS.

%% @doc The history of a plain tree doesn't show which timeouts the `init' of a machine has set.
-spec has_begun(Type :: term(), History :: map()) -> false.
has_begun(_, _) -> false.

%% Internals

monitor_all([], Resumed) ->
    Resumed;
monitor_all(Monitors, #resumed{history = #{is_whole := IsWhole}, known = Known} = Before) ->
    {_, Listed} = process_info(self(), monitors),
    Running = maps:from_keys([Target || {_, Target} <- Listed], true),
    Made = maps:groups_from_list(fun({_, #wait{to = To, message = Tag}}) -> {To, Tag} end,
                                 [Each || {_, #wait{how = How, detail = none}} = Each
                                              <- maps:to_list(Known#known.waits),
                                          ?IS_MONITOR(How)]),
    Step = fun({Item, _} = Saved, {Left, Unmatched, Resumed}) ->
                   Key = quorate_tree_resumed:unpack(Saved, #{}),
                   case {Left, quorate_tree_item:how(Item)} of
                       {#{Key := [{Ref, _} | Rest]}, _} ->
                           Reused = reuse(Ref, Key, Running, Saved, Resumed),
                           {Left#{Key := Rest}, Unmatched, Reused};
                       {_, first_monitor} ->
                           {Left, [Saved | Unmatched], Resumed};
                       {_, monitor} ->
                           {Left, Unmatched, add_monitor(Saved, Resumed)}
                   end
           end,
    {Others, OfInit, Matched} = lists:foldl(Step, {Made, [], Before}, Monitors),
    %% The first call of a dynamic child may have come before its hook.
    Surplus = max(0, length(OfInit) - length(lists:append(maps:values(Others)))),
    lists:foldr(fun add_monitor/2, Matched,
                [Saved || Saved <- lists:sublist(OfInit, Surplus),
                          IsWhole orelse leads_outside(Saved)]).

leads_outside({Item, _}) ->
    {_, Handles} = quorate_tree_item:term(Item),
    [Pid || {Pid, Pid} <- maps:to_list(Handles)] =/= [].

%% A `DOWN' that was handled before the restore has left no trace in the state.
reuse(Ref, {To, _}, Running, Saved, Resumed) ->
    case is_map_key(quorate_tree_events:listed(To), Running) of
        true ->
            quorate_tree_resumed:expect({monitor, Ref}, Saved,
                                        quorate_tree_resumed:put_ref(Ref, Saved, Resumed));
        false ->
            true = erlang:demonitor(Ref, [flush]),
            add_monitor(Saved, Resumed)
    end.

add_monitor({Item, _} = Saved, Resumed) ->
    quorate_tree_resumed:add_monitor(quorate_tree_item:how(Item), Saved, Resumed).
