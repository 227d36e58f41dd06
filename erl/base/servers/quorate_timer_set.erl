%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The timers of a sandbox in its owner's memory (quorate_timers has the stored form). They are
%% kept sorted, so that neither a write nor a firing reads them all. Pure.
-module(quorate_timer_set).

-export([new/1, change/2, timers/1, earliest/1, alarm/1, first_due/2, due/2]).
-export([corrections/2, failures/1, are_set_alike/2]).

-export_type([set/0]).

-record(set, {timers = #{} :: quorate_timers:timers(),
              %% Each key is in a map, since only there 1 and 1.0 don't compare equal.
              order = gb_sets:empty() :: gb_sets:set({pos_integer(), #{term() => []}}),
              as_set = #{} :: map(), % see quorate_timers:as_set/1
              failures = #{} :: #{Key :: term() => pos_integer()},
              %% No timer needs a correction from this time on.
              right_from = 0 :: integer()}).

-opaque set() :: #set{}.

%% Each write of a server with work runs these.
-compile({inline, [change/3, entry/2, earliest/1]}).

-spec new(quorate_timers:timers()) -> set().
new(Timers) -> change(Timers, #set{}).

-spec change(quorate_timers:changes(), set()) -> set().
change(Changes, Set) -> change_each(maps:to_list(Changes), Set).

-spec timers(set()) -> quorate_timers:timers().
timers(#set{timers = Timers}) -> Timers.

-spec earliest(set()) -> pos_integer() | infinity.
earliest(#set{timers = Timers}) when map_size(Timers) =:= 0 -> infinity;
earliest(#set{order = Order}) -> element(1, gb_sets:smallest(Order)).

%% @doc Returns when a sleeping sandbox has to wake. state/timers.c has the same rule.
-spec alarm(set()) -> pos_integer() | infinity.
alarm(#set{timers = #{'$wake' := {_, At, _}}} = Set) when is_integer(At), At > 0 ->
    min(At, earliest(Set));
alarm(Set) ->
    earliest(Set).

-spec first_due(Now :: integer(), set()) -> {Key :: term(), quorate_timers:timer()} | none.
first_due(Now, #set{order = Order} = Set) ->
    case earliest(Set) =< Now of
        true -> pair(gb_sets:smallest(Order), Set);
        false -> none
    end.

%% @doc Returns the timers whose time has come, in the order of their times.
-spec due(Now :: integer(), set()) -> [{Key :: term(), quorate_timers:timer()}].
due(Now, #set{order = Order} = Set) -> due(Now, gb_sets:next(gb_sets:iterator(Order)), Set).

%% @doc See {@link quorate_timers:corrections/2}.
-spec corrections(Now :: integer(), set()) -> quorate_timers:changes().
corrections(Now, #set{right_from = At}) when Now >= At -> #{};
corrections(Now, #set{timers = Timers}) -> quorate_timers:corrections(Now, Timers).

%% @doc Returns the failures of the timers that have some.
-spec failures(set()) -> #{Key :: term() => pos_integer()}.
failures(#set{failures = Failures}) -> Failures.

%% @doc Returns whether a server's user has set the same timers.
-spec are_set_alike(set(), set()) -> boolean().
are_set_alike(#set{as_set = One}, #set{as_set = Other}) -> One =:= Other.

%% Internals

change_each([{Key, Timer} | Rest], Set) -> change_each(Rest, change(Key, Timer, Set));
change_each([], Set) -> Set.

change(Key, Timer, #set{timers = Timers} = Set) when map_get(Key, Timers) =:= Timer -> Set;
change(Key, cancel, Set) -> remove(Key, Set);
change(Key, Timer, Set) -> add(Key, Timer, remove(Key, Set)).

remove(Key, #set{timers = Timers, order = Order} = Set) when is_map_key(Key, Timers) ->
    {Timer, Others} = maps:take(Key, Timers),
    Set#set{timers = Others, order = gb_sets:delete(entry(Key, Timer), Order),
            as_set = maps:remove(Key, Set#set.as_set),
            failures = maps:remove(Key, Set#set.failures)};
remove(_, Set) ->
    Set.

add(Key, Timer, #set{timers = Timers, order = Order, as_set = AsSet, failures = Failures} = Set) ->
    #set{timers = Timers#{Key => Timer}, order = gb_sets:insert(entry(Key, Timer), Order),
         as_set = case quorate_timers:as_set(Key, Timer) of
                      {true, Given} -> AsSet#{Key => Given};
                      false -> AsSet
                  end,
         failures = case quorate_timers:failures(Timer) of
                        0 -> Failures;
                        Count -> Failures#{Key => Count}
                    end,
         right_from = max(Set#set.right_from, quorate_timers:right_from(Timer))}.

entry(Key, Timer) -> {quorate_timers:at(Timer), #{Key => []}}.

pair({_, Wrapped}, #set{timers = Timers}) ->
    [Key] = maps:keys(Wrapped),
    {Key, map_get(Key, Timers)}.

due(Now, {{At, _} = Entry, Rest}, Set) when At =< Now ->
    [pair(Entry, Set) | due(Now, gb_sets:next(Rest), Set)];
due(_, _, _) ->
    [].
