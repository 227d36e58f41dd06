%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What {@link quorate_tree:check/3} says about work, and about the timers of `init'.
-module(quorate_tree_durable_losses).

-export([add/3]).

%% @doc Adds the work that a lost node would interrupt, and the timers of `init' that stay ended.
-spec add(Report, Children :: [map()], [{quorate_tree:path(), quorate_tree_value:entry()}]) ->
          Report when Report :: map().
add(#{hints := Hints} = Report, Children, Entries) ->
    Work = [named(Each#{path => Path, module => Module})
            || #{path := Path, module := Module, pid := Pid, type := worker} <- Children,
               node(Pid) =:= node(), Each <- quorate_tree_work_log:of_server(Pid) ++ replies(Pid)],
    Recovers = [Path || #{path := Path, pid := Pid} <- Children,
                        quorate_tree_after_start:is_used(Pid)],
    OfWork = [quorate_tree_report:problem(Path, Module, Hint)
              || #{path := Path, module := Module} = Each <- Work,
                 not lists:member(Path, Recovers), Hint <- hints(Each)],
    OfInit = [quorate_tree_report:problem(Path, Module, Hint)
              || {Path, #{module := Module} = Entry} <- Entries,
                 Hint <- ended_timers(Entry) ++ loops(Entry)],
    Report#{interrupted => Work, hints := lists:uniq(OfWork ++ Hints ++ OfInit)}.

%% Internals

%% Only a running task tells its function.
named(#{type := task, name := <<>>, module := Owner} = Work) ->
    Work#{name := quorate_wording:say(quorate_wording:syntax(Owner), {value, Owner})};
named(Work) ->
    Work.

replies(Pid) ->
    case quorate_tree_replies:has_deferred(quorate_tree_hook:replies(Pid)) of
        true -> [#{type => reply, name => <<>>, told => signal}];
        false -> []
    end.

hints(#{type := reply}) -> [];
hints(#{type := Type, told := signal}) -> [{work_signaled, [Type]}];
hints(#{type := Type}) -> [{work_untold, [Type]}].

loops(Entry) ->
    Work = quorate_tree_item:only(work, quorate_tree_waits_stored:items(Entry)),
    [{spawned_data, []} || Packed <- quorate_tree_item:terms(Work),
                           #{type := process} <- [quorate_tree_handles:unpack(Packed, #{})]].

%% A loop continues by its saved timer, whichever step it is in.
ended_timers(Entry) ->
    History = quorate_tree_history:of_entry(Entry),
    Awaited = [quorate_tree_init_timers:kind(quorate_tree_handles:unpack(Packed, #{}))
               || Packed <- quorate_tree_item:terms(quorate_tree_waits_stored:items(Entry))],
    [{timer_stays_ended, [Kind]} || {timer, Kind} <- maps:keys(maps:get(begun, History, #{})),
                                    not lists:member(Kind, Awaited)].
