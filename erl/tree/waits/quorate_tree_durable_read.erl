%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What quorate_tree_waits_read reads in addition for a tree. These are its items:
%%
%% ```
%%   {interval, Due, Ref, {Ms, Message}}
%%   {key | group, none, none, {{RegistryOrScope, KeyOrGroup}, Values}}
%%   {work, none, none, Work}                        see quorate_tree_work
%% '''
-module(quorate_tree_durable_read).

-export([prepare/1, read/3]).

-export_type([context/0, reading/0]).

-include("../quorate_tree_waits.hrl").

%% The links and handles of `init', and the later sockets that the state has.
-type context() :: #{links := [term()], made := [term()], sockets := [port() | reference()]}.
%% `awake' says why `sleep_after' has to leave the tree awake.
-type reading() :: #{work => #{term() => IsAwaited :: boolean()}, requests => [reference()],
                     awake => [members | subscriptions],
                     members => binary(), interrupted => [quorate_tree_interrupted:report()]}.

%% @doc A timer that the start function has set for the process counts as one of its `init'.
-spec prepare(#known{}) -> #known{}.
prepare(#known{waits = Waits, begun = Begun} = Known) ->
    Given = [{Ref, Wait#wait{how = send_after}}
             || {Ref, #wait{how = given} = Wait} <- maps:to_list(maps:intersect(Begun, Waits))],
    Known#known{waits = quorate_tree_subscriptions:read(maps:merge(Waits, maps:from_list(Given)))}.

%% @doc Returns the further items, and the waits that are left.
-spec read(Running, {Links :: [term()], Mail :: [term()]}, #known{}) ->
          {[quorate_tree_item:item()], Running, [quorate_tree_value:problem()], reading()}
              when Running :: [{term(), #wait{}}].
read(Running, Signals, #known{offset = Offset, interrupted = Interrupted} = Known) ->
    {Work, Hints} = quorate_tree_work:read(Running, Signals, Known),
    OfWork = maps:from_list([Monitor || #{monitors := Own} <- Work, Monitor <- Own]),
    {Carried, Rest} = lists:partition(fun is_carried/1, [Each || {Key, _} = Each <- Running,
                                                                 not is_map_key(Key, OfWork)]),
    {Requests, Others} = lists:partition(fun(#{type := Type}) -> Type =:= request end, Work),
    Members = quorate_tree_members:reading(),
    Awake = [{members, Members =/= #{} orelse lists:any(fun is_member/1, Rest)},
             {subscriptions, lists:any(fun is_subscription/1, Carried)}],
    {[item(Each, Offset) || Each <- Carried] ++ [{work, none, none, Each} || Each <- Work], Rest,
     Hints ++ restarted_timers(Rest, Known),
     Members#{
       work => maps:from_list([{map_get(handle, Each), is_awaited(Each)} || Each <- Others]),
       requests => [Ref || #{monitors := [{Ref, _}]} <- Requests],
       awake => [Reason || {Reason, true} <- Awake], interrupted => Interrupted}}.

%% Internals

%% What `init' starts may run as long as its server, except for a task that owes a result.
is_awaited(#{type := task, monitors := [_ | _]}) -> true;
is_awaited(#{is_of_init := IsOfInit}) -> not IsOfInit.

is_carried({_, #wait{to = To, detail = #interval{}}}) -> quorate_tree_init_waits:is_self(To);
is_carried({_, #wait{detail = {_, _}}}) -> true;
is_carried(_) -> false.

%% `since' is never later than the real start, so a tick that was handled isn't saved as due.
item({Ref, #wait{detail = #interval{since = Since, ms = Ms, message = Message}}}, Offset) ->
    Now = max(Since, erlang:monotonic_time(millisecond)),
    Due = Now + Ms - (Now - Since) rem max(1, Ms),
    {interval, Due + Offset + ?ROUNDING_MS, Ref, {Ms, Message}};
item({Place, #wait{detail = {Kind, Values}}}, _) ->
    {Kind, none, none, {Place, Values}}.

%% A process with a name is a service.
is_member({_, #wait{how = How, to = Pid}}) when ?IS_MONITOR(How), is_pid(Pid) ->
    node(Pid) =/= node() orelse case process_info(Pid, [group_leader, registered_name]) of
                                    [{_, Leader}, {_, []}] -> Leader =/= group_leader();
                                    _ -> false
                                end;
is_member(_) ->
    false.

is_subscription({Place, #wait{detail = {Kind, _}}}) ->
    quorate_tree_subscriptions:is_outside(Kind, Place);
is_subscription(_) ->
    false.

%% Each start sets these again, with their whole time.
restarted_timers(Running, #known{begun = Begun}) ->
    lists:usort([{timer_starts_over, []} || {Key, #wait{due = Due}} <- Running, Due =/= never,
                                            #{Key := {{uncarried, _}, _}} <- [Begun]]).
