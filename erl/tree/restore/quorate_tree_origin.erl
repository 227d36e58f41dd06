%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Fits the timers and pids of a stored value to what has happened since its snapshot. The
%% value and the start both have an *origin*, and only the keys that both have are compared:
%%
%% ```
%%   differs              because of                          timers keep   outside pids
%%   nothing              a move, a restart, a takeover       deadline      stay
%%   birth, or is_back    a revert, the restore of a sandbox  time left     stay
%%   restored_at          the restore of the cluster          time left     count as exited
%%   cluster and lineage  a restore elsewhere, a merge        time left     count as exited
%%   vm                   the restart of a node without name  deadline      count as exited
%% '''
%%
%% Monitoring a pid of another cluster, or sending to it, would connect to its node.
-module(quorate_tree_origin).

-export([open/3]).

-export_type([origin/0]).

-include("../quorate_tree.hrl").

-type origin() :: #{cluster => integer(), lineage => integer(), birth => integer(),
                    restored_at => integer(), vm => term(), is_back => boolean(),
                    restored => {atom(), integer()},              % the sandbox's option
                    follows_loss => true,                         % of its last owner
                    timers_held => UnixMs :: integer()}. % see quorate_tree_hold

%% @doc With `true' the result has to be written, since the next start may not know why.
-spec open(quorate_tree_value:value(), origin(), quorate_tree_spec:options()) ->
          {MustWrite :: boolean(), quorate_tree_value:value()}.
open({?TAG, Format, #{root := Root} = Stored}, Given, Options) ->
    Old = maps:get(origin, Stored, #{}),
    New = maps:merge(Old, maps:without([is_back, follows_loss], Given)),
    Differs = fun(Key) -> is_map_key(Key, Old) andalso map_get(Key, Old) =/= map_get(Key, New) end,
    IsSuccessor = maps:get(lineage, Old, 0) =/= 0 andalso not Differs(lineage),
    IsElsewhere = Differs(restored_at) orelse Differs(cluster) andalso not IsSuccessor,
    IsBack = IsElsewhere orelse maps:get(is_back, Given, false)
        orelse Differs(birth) andalso not Differs(cluster),
    Now = os:system_time(millisecond),
    Shifted = case IsBack of
                  true ->
                      Ms = max(0, returned_at(Old, Given, Options, Now) - saved_at(Root)),
                      map_entries(fun(Entry) -> shift(Ms, Entry) end, Stored);
                  false ->
                      Stored
              end,
    Fitted = case IsElsewhere orelse Differs(vm) of
                 true -> without_pids(Shifted);
                 false -> Shifted
             end,
    Awake = case {Fitted, quorate_tree_spec:wakes_for_timers(Options)} of
                {_, true} -> Fitted;
                {#{is_asleep := true}, _} ->
                    map_entries(fun(Entry) -> restart_timeout(Now, Entry) end, Fitted);
                _ -> Fitted
            end,
    {IsBack andalso Fitted =/= Stored,
     {?TAG, Format, maps:remove(is_asleep, Awake#{origin => New})}}.

%% Internals

%% A sleeping tree first starts at the old deadline of its timer, so the time that was left has to
%% count from the restore.
returned_at(Old, Given, Options, Now) ->
    At = restore_time(Given),
    case quorate_tree_spec:wakes_for_timers(Options) andalso At > restore_time(Old)
        andalso not maps:get(is_back, Given, false) of
        true -> min(At, Now);
        false -> Now
    end.

restore_time(#{restored := {Kind, At}} = Origin)
  when Kind =:= backup; Kind =:= copy; Kind =:= run ->
    max(At, maps:get(restored_at, Origin, 0));
restore_time(Origin) ->
    maps:get(restored_at, Origin, 0).

saved_at(Root) -> lists:max([0 | [At || {_, #{at := At}} <- quorate_tree_value:entries([], Root)]]).

map_entries(Fun, #{root := Root, aside := Aside} = Value) ->
    Value#{root := map_below(Fun, Root),
           aside := [case Each of
                         {Path, Why, Entry} when ?IS_MESSAGES(Why) -> {Path, Why, Fun(Entry)};
                         _ -> Each
                     end || Each <- Aside]}.

map_below(_, none) ->
    none;
map_below(Fun, #{children := Children} = Entry) ->
    Fun(Entry#{children := maps:map(fun(_, Child) -> map_below(Fun, Child) end, Children)});
map_below(Fun, Entry) ->
    Fun(Entry).

shift(Ms, #{pending := Items, at := _} = Entry) ->
    Later = [case quorate_tree_item:due(Item) of
                 none -> Item;
                 Due -> quorate_tree_item:with_due(Due + Ms, Item)
             end || Item <- Items],
    Shifted = Entry#{pending := Later, at := os:system_time(millisecond)},
    case lists:any(fun quorate_tree_item:is_monitor/1, Items) of
        true -> Shifted#{is_back => true};
        false -> Shifted
    end;
shift(_, Entry) ->
    Entry.

%% Such a timeout usually stops an idle server, and would do so in front of the call that wakes it.
restart_timeout(Now, #{pending := Items} = Entry) ->
    Entry#{pending := [case {quorate_tree_item:how(Item), quorate_tree_item:id(Item)} of
                           {timeout, Ms} -> quorate_tree_item:with_due(Now + Ms, Item);
                           _ -> Item
                       end || Item <- Items]};
restart_timeout(_, Entry) ->
    Entry.

%% Each pid gets a dead pid of its own, since they may be the keys of a map.
without_pids(Value) ->
    Dead = ets:new(?MODULE, []),
    Replace = fun(Pid) when is_pid(Pid) ->
                      _ = ets:member(Dead, Pid)
                          orelse ets:insert(Dead, {Pid, quorate_tree_handles:new_dead_pid()}),
                      ets:lookup_element(Dead, Pid, 2);
                 (Other) ->
                      Other
              end,
    Rewrite = fun(Entry) -> quorate_tree_handles:rewrite(Replace, without_named_nodes(Entry)) end,
    try map_entries(Rewrite, Value)
    after ets:delete(Dead)
    end.

without_named_nodes(#{pending := Items} = Entry) ->
    Entry#{pending := [Item || Item <- Items, not names_node(Item)]};
without_named_nodes(Entry) ->
    Entry.

names_node(Item) ->
    quorate_tree_item:is_monitor(Item) andalso is_tuple(element(1, quorate_tree_item:decode(Item))).
