%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Decides which waits of a new `init' stay. The saved process has all that
%% is left of its own `init', so a wait stays only if that `init' began none of its kind.
%%
%% The exceptions are what the new `init' has to make again, if it was running at the save:
%% monitors, which may lead to services of this node, and timers that can't be carried. These are
%% paired by their kind and position. This runs in the server.
-module(quorate_tree_init_waits).

-export([new/1, stored/1, pair/3, ended/4, has_begun/2, has_later/1, is_self/1]).

-export_type([begun/0, stored/0]).

-include("../quorate_tree_waits.hrl").

-type kind() :: {timer | interval | timeout | subscription | monitor | uncarried, term()}.
-type begun() :: #{Key :: term() => {kind(), Position :: pos_integer()}}.
%% A part of the stored history. `timers' has the kinds of all timers that the process has set.
%% `is_first_init': its `init' has got `false' from quorate_tree:restoring/0.
-type stored() :: #{begun := #{kind() => Count :: pos_integer()},
                    running := #{{kind(), pos_integer()} => Key :: term()},
                    timers := [quorate_tree_init_timers:kind()], is_first_init => true,
                    atom() => term()}.

-define(IS_PAIRED(Kind), (element(1, Kind) =:= monitor orelse element(1, Kind) =:= uncarried)).

-spec new(OfInit :: #{term() => #wait{}}) -> begun().
new(Waits) ->
    Sorted = lists:sort([{Wait#wait.began, Key, kind(Key, Wait)}
                         || {Key, Wait} <- maps:to_list(Waits)]),
    ByKind = maps:groups_from_list(fun({_, _, Kind}) -> Kind end, Sorted),
    maps:from_list([{Key, {Kind, Position}}
                    || Alike <- maps:values(ByKind),
                       {Position, {_, Key, Kind}} <- lists:enumerate(Alike)]).

-spec stored(#known{}) -> stored().
stored(#known{begun = Begun, waits = Waits, history = History}) ->
    First = case quorate_tree_evidence:is_first_init() of
                true -> #{is_first_init => true};
                false -> #{}
            end,
    First#{
      begun => maps:from_list(lists:sort(maps:values(Begun))),
      running => maps:from_list([{Place, Key} || {Key, {Kind, _} = Place} <- maps:to_list(Begun),
                                                 ?IS_PAIRED(Kind), is_map_key(Key, Waits)]),
      timers => lists:sort(maps:keys(maps:get(canceled, History, #{})))}.

%% @doc Returns the running wait of the new `init' for each saved wait that it stands for. A monitor
%% of the same process takes precedence, since a release may change the order.
-spec pair(stored(), Monitors :: [{reference(), {To :: term(), Tag :: term()}}], #known{}) ->
          #{Saved :: term() => New :: term()}.
pair(#{running := Running}, Monitors, #known{begun = Begun, waits = Waits}) ->
    {_, Listed} = process_info(self(), monitors),
    Targets = maps:from_keys([Target || {_, Target} <- Listed], true),
    Made = maps:filter(fun(_, #wait{how = How, to = To}) ->
                               not ?IS_MONITOR(How)
                                   orelse is_map_key(quorate_tree_events:listed(To), Targets)
                       end, maps:intersect(Begun, Waits)),
    ByTarget = maps:from_list([{{To, Tag}, Ref}
                               || {Ref, #wait{how = first_monitor, to = To, message = Tag}}
                                      <- maps:to_list(Made)]),
    Same = maps:from_list([{New, Old}
                           || {Old, Target} <- Monitors, #{Target := New} <- [ByTarget]]),
    ByPlace = [{Old, New} || {New, Place} <- maps:to_list(maps:intersect(Made, Begun)),
                             not is_map_key(New, Same), #{Place := Old} <- [Running]],
    maps:from_list(ByPlace ++ [{Old, New} || {New, Old} <- maps:to_list(Same)]).

%% @doc Returns the waits of the new process that have to end, given the kinds of the saved waits
%% and the result of {@link pair/3}. That includes what their timers have already caused.
-spec ended(stored(), Awaited :: [kind()], Paired :: map(), #known{}) -> [{term(), #wait{}}].
ended(#{begun := Counts, timers := Set} = Saved, Awaited, Paired, #known{} = Known) ->
    #known{waits = Waits, begun = Begun, history = History, returned = Returned} = Known,
    Init = [{Kind, 0} || {timer, Kind} <- maps:keys(Counts)] ++ maps:get(init, Saved, []),
    Causes = quorate_tree_init_timers:of_init(History#{init => Init}),
    Old = maps:merge(maps:from_keys(Awaited ++ [{timer, Kind} || Kind <- Causes], 1), Counts),
    HasOtherKeys = has_other_keys(Saved, Begun),
    HasEnded = fun(_, #wait{how = behaviour}) -> false; % see has_begun/2
                  (_, #wait{how = monitor}) -> true; % by a message whose effects are overwritten
                  (Key, #wait{began = Began, cause = Cause} = Wait) ->
                       case maps:get(Key, Begun, {kind(Key, Wait), 1}) of
                           {Kind, Position} when ?IS_PAIRED(Kind) ->
                               Position =< maps:get(Kind, Counts, 0);
                           {Kind, _} when is_map_key(Kind, Old) -> true;
                           {{subscription, _}, _} -> HasOtherKeys;
                           {{timer, Kind}, _} when Began > Returned -> lists:member(Kind, Set);
                           _ -> false
                       end orelse lists:member(Cause, [{Each} || Each <- Causes])
               end,
    [Each || {Key, Wait} = Each <- maps:to_list(maps:without(maps:values(Paired), Waits)),
             HasEnded(Key, Wait), not is_spent(maps:get(Key, Begun, later), Awaited, Saved),
             not lists:member(quorate_tree_init_timers:hash(Wait#wait.message),
                              maps:get(spent, Saved, []))].

%% @doc Returns whether the saved `init' has set this timeout of a state machine.
-spec has_begun(Type :: term(), stored()) -> boolean().
has_begun(Type, #{begun := Counts} = Saved) ->
    Kind = {timeout, quorate_tree_init_timers:kind(Type)},
    is_map_key(Kind, Counts) andalso not is_spent({Kind, 1}, [], Saved).

%% @doc Returns whether the process waits for something that another `init' wouldn't begin.
-spec has_later(#known{}) -> boolean().
has_later(#known{waits = Waits, begun = Begun, history = History}) ->
    Loops = [{timer, Kind} || Kind <- quorate_tree_init_timers:of_init(History)],
    lists:any(fun({Key, #wait{how = How} = Wait}) ->
                      How =/= behaviour andalso not is_map_key(Key, Begun)
                          andalso not lists:member(kind(Key, Wait), Loops)
              end, maps:to_list(Waits)).

-spec is_self(Destination :: term()) -> boolean().
is_self(To) -> quorate_tree_events:process(To) =:= self().

%% Internals

%% If unchanged code omits a saved key, its keys vary between starts, so none of them is new.
has_other_keys(#{is_whole := true, begun := Counts}, Begun) ->
    Saved = [Kind || {subscription, _} = Kind <- maps:keys(Counts)],
    Saved -- [Kind || {Kind, _} <- maps:values(Begun)] =/= [];
has_other_keys(_, _) ->
    false.

%% A restarted server that has stopped on its timer gets that of the new `init'
%% (quorate_tree_spent).
is_spent({{_, Message} = Kind, _}, Awaited, #{stopped_on := Last} = Saved) ->
    Chain = quorate_tree_init_timers:of_init(
              maps:with([init, successors], Saved#{init => [{Message, 0}]})),
    lists:member(Last, Chain) andalso not lists:member(Kind, Awaited);
is_spent(_, _, _) ->
    false.

%% Topics are often strings, so a key is compared as a whole.
kind(Place, #wait{detail = {_, _}}) ->
    {subscription, quorate_tree_init_timers:hash(Place)};
kind(_, #wait{how = How, to = To}) when ?IS_MONITOR(How) ->
    {monitor, name(To)};
kind(_, #wait{how = behaviour, message = Type}) ->
    {timeout, quorate_tree_init_timers:kind(Type)};
kind(_, #wait{to = To, detail = #interval{message = Message}}) ->
    kind(interval, To, Message);
kind(_, #wait{how = {lost, Reason}, to = Function}) ->
    {uncarried, {Reason, Function}};
kind(_, #wait{to = To, message = Message}) ->
    kind(timer, To, Message).

kind(Class, To, Message) ->
    case is_self(To) of
        true -> {Class, quorate_tree_init_timers:kind(Message)};
        false -> {uncarried, {Class, quorate_tree_init_timers:kind(Message)}}
    end.

name(Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, registered_name) of
        {_, Name} -> Name;
        _ -> unnamed
    end;
name({Name, _}) -> Name;
name(Name) when is_atom(Name) -> Name;
name(_) -> unnamed.
