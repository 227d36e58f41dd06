%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The findings of {@link quorate_tree:check/3} that a working tree may have too.
-module(quorate_tree_check_losses).

-export([of_children/1, of_fresh/2]).
-export([of_states/1, of_calls/3, of_restores/3, pause/1, leaves/1]).

-define(TOLERANCE_MS, 50).

-type entries() :: [{quorate_tree:path(), quorate_tree_value:entry()}].

%% @doc A fixed number of partitions that equals the default can't be told from it.
-spec of_children([map()]) -> [quorate_tree:problem()].
of_children(Children) ->
    Parents = [lists:droplast(Path) || #{path := [_ | _] = Path} <- Children],
    [quorate_tree_report:problem(Path, Module, {partitions, []})
     || #{path := Path, module := 'Elixir.PartitionSupervisor' = Module, status := carried}
            <- Children,
        length([At || At <- Parents, At =:= Path]) =:= erlang:system_info(schedulers_online)].

%% @doc Takes the children and facts of a start with a saved state. What a fresh child does after
%% its `init' can't be told from its ordinary work.
-spec of_fresh([map()], quorate_tree_observer:facts()) -> [quorate_tree:problem()].
of_fresh(Children, Facts) ->
    [quorate_tree_report:problem(Path, Module, {fresh_init_sends, []})
     || #{path := Path, module := Module, pid := Pid, status := fresh} <- Children,
        #{Pid := #{has_started := _} = Own} <- [Facts], sends(maps:with([init_sends], Own), Facts)].

-spec of_states(entries()) -> [quorate_tree:problem()].
of_states(Entries) ->
    [quorate_tree_report:problem(Path, Module, {monotonic_time, []})
     || {Path, #{module := Module} = Entry} <- Entries,
        lists:any(fun quorate_tree_state_hints:is_monotonic/1,
                  leaves([quorate_tree_handles:unpack(Part, #{})
                          || Part <- parts(Entry) ++ parts(maps:get(newer, Entry, #{}))]))].

%% @doc Finds `is_process_alive' in a server with outside pids, whether or not it was called, and
%% children that a server starts under a supervisor outside the tree.
-spec of_calls(entries(), Children :: [map()], quorate_tree_observer:facts()) ->
          [quorate_tree:problem()].
of_calls(Entries, Children, Facts) ->
    ByPath = maps:from_list(Entries),
    Own = [Pid || #{pid := Pid} <- Children]
        ++ [Pid || {Pid, #{works_for := _}} <- maps:to_list(Facts), is_in_tree(Pid, Children)],
    [quorate_tree_report:problem(Path, Module, {Reason, []})
     || #{path := Path, module := Module, pid := Pid} <- Children, #{Path := Entry} <- [ByPath],
        Done <- [maps:get(Pid, Facts, #{})],
        {Reason, true} <- [{process_alive, asks_alive(Done, Entry, Own)},
                           {timer_starts_over, is_map_key(init_delays, Done)},
                           {outside_child, maps:get(starts, Done, []) -- Own =/= []}]].

%% @doc Compares two starts with a saved state.
-spec of_restores(entries(), Earlier :: quorate_tree_observer:facts(),
                  Later :: quorate_tree_observer:facts()) -> [quorate_tree:problem()].
of_restores(Entries, Earlier, Later) ->
    {First, Second} = {by_path(Earlier), by_path(Later)},
    [quorate_tree_report:problem(Path, Module, {Reason, []})
     || {Path, #{module := Module, body := _}} <- Entries, #{Path := One} <- [First],
        Two <- [maps:get(Path, Second, #{})],
        {Reason, true} <- [{sends_before_restore, sends(One, Earlier) orelse sends(Two, Later)},
                           {timer_before_restore, has_fixed_time(One, Two)}]].

%% @doc Returns how long to wait for the second start, since a deadline may be in whole seconds.
-spec pause(quorate_tree_observer:facts()) -> non_neg_integer().
pause(Facts) ->
    case [Ms || #{reads_clock := true, first_timers := Timers} <- maps:values(Facts),
                {_, Ms, _} <- Timers, Ms rem 1000 =:= 0] of
        [] -> 0;
        _ -> 1000
    end.

-spec leaves(term()) -> [term()].
leaves([Head | Tail]) -> leaves(Head) ++ leaves(Tail);
leaves([]) -> [];
leaves(Tuple) when is_tuple(Tuple) -> leaves(tuple_to_list(Tuple));
leaves(Map) when is_map(Map) -> leaves(maps:to_list(Map));
leaves(Leaf) -> [Leaf].

%% Internals

parts(Entry) ->
    quorate_tree_value:parts(Entry)
        ++ quorate_tree_item:terms(quorate_tree_waits_stored:items(Entry)).

is_in_tree(Pid, [#{pid := Root} | _]) ->
    lists:member(process_info(Pid, group_leader), [undefined, process_info(Root, group_leader)]).

%% Registries and loggers ask about their own processes.
asks_alive(Done, #{module := Module} = Entry, Own) ->
    Saved = [Pid || Part <- parts(Entry), Pid <- quorate_tree_handles:named(outside, Part)],
    IsOutside = fun({Pid, Caller}) ->
                        lists:member(Pid, Saved)
                            orelse Caller =:= Module andalso not lists:member(Pid, Own)
                end,
    lists:any(IsOutside, maps:get(asks_alive, Done, []))
        orelse Saved =/= [] andalso may_ask_alive(Module).

may_ask_alive(Module) ->
    lists:member({erlang, is_process_alive, 1}, quorate_tree_code:imports(Module)).

by_path(Facts) -> maps:from_list([{Path, Own} || #{restored := Path} = Own <- maps:values(Facts)]).

sends(Own, Facts) ->
    OfInit = [To || To <- maps:get(init_sends, Own, []), is_pid(To),
                    node(To) =/= node() orelse not is_service(To)],
    lists:any(fun(To) -> not is_map_key(To, Facts) end, OfInit ++ maps:get(early_sends, Own, []))
        orelse lists:any(fun(Table) -> quorate_tree_outside:is_table(Table, []) end,
                         maps:get(early_tables, Own, [])).

%% A random delay gets shorter too, but not by the time that has passed.
has_fixed_time(#{first_timers := Before}, #{first_timers := After}) ->
    [] =/= [Kind || {Kind, Ms, At} <- Before, {Same, Less, Later} <- After, Same =:= Kind,
                    Less < Ms, not lists:keymember(Less, 2, Before),
                    abs(At + Ms - Later - Less) < tolerance(Ms - Less)];
has_fixed_time(_, _) ->
    false.

tolerance(Ms) when Ms rem 1000 =:= 0 -> 1000;
tolerance(_) -> ?TOLERANCE_MS.

%% Such as the logger's handlers.
is_service(Pid) ->
    Pid =:= whereis(code_server)
        orelse is_tuple(process_info(Pid, registered_name))
               andalso not quorate_tree_outside:is_users(Pid).
