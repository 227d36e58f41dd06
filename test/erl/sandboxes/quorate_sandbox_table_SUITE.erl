%% SPDX-License-Identifier: Apache-2.0
%% Orders that come twice, late, or in the wrong order; and specifications.
-module(quorate_sandbox_table_SUITE).

-include_lib("stdlib/include/assert.hrl").

-define(TABLE, quorate_sandbox_table).

-export([all/0]).
-export([start_is_done_once/1, started_is_reported_when_ordered_again/1,
         ended_epoch_never_starts_again/1, refused_epoch_never_starts/1,
         greater_epoch_starts_after_an_end/1,
         what_is_not_there_never_starts_under_that_epoch/1,
         what_is_not_there_yet_does_not_replace_what_is/1, what_runs_is_confirmed/1,
         older_order_is_ignored/1, greater_epoch_replaces/1,
         provisional_one_is_started_once/1, provisional_ones_have_a_limit/1,
         provisional_one_goes_on_if_it_is_the_same/1, provisional_one_gives_way_to_an_owner/1,
         provisional_ones_are_offered_in_turn/1,
         prior_epoch_goes_on/1, what_goes_on_has_the_later_epoch/1, others_are_taken/1,
         stop_of_a_running_one_is_done_once/1, stop_of_a_starting_one_kills/1,
         stop_of_nothing_is_answered/1, start_behind_its_stop_is_none/1,
         stop_of_an_older_epoch_spares_a_newer_one/1, stop_of_an_ended_one_repeats_its_report/1,
         running_lists_what_has_a_pid/1, ends_are_forgotten_after_a_while/1,
         forgetting_costs_the_same_for_many_ends/1, a_dropped_end_never_starts_again/1,
         specifications_are_taken_apart/1, wrong_specifications_are_refused/1,
         checkpoint_options_are_checked/1, restart_follows_the_type/1]).

-define(ID, <<"alice">>).

all() ->
    [Name || {Name, 1} <- ?MODULE:module_info(exports), Name =/= module_info].

pid() -> spawn(fun() -> ok end).

starting(Epoch) -> starting(Epoch, strong).

starting(Epoch, Mode) ->
    ?TABLE:add(?ID, Epoch, Mode, {self(), pid()}, ?TABLE:new()).

running(Epoch) -> running(Epoch, strong).

running(Epoch, Mode) ->
    {_, Table} = ?TABLE:started(self(), pid(), starting(Epoch, Mode)),
    Table.

ended(Epoch) ->
    Table = running(Epoch),
    {ok, Entry} = ?TABLE:find(self(), Table),
    {Report, Table1} = ?TABLE:ended(Entry, stopped, normal, Table),
    ?assertEqual({stopped, {?ID, Epoch, normal}}, Report),
    Table1.

start_is_done_once(_) ->
    ?assertEqual(start, ?TABLE:start(?ID, 5, none, ?TABLE:new())),
    ?assertEqual(nothing, ?TABLE:start(?ID, 5, none, starting(5))).

started_is_reported_when_ordered_again(_) ->
    ?assertMatch({report, {started, {?ID, 5, _}}}, ?TABLE:start(?ID, 5, none, running(5))).

ended_epoch_never_starts_again(_) ->
    ?assertEqual({report, {stopped, {?ID, 5, normal}}},
                 ?TABLE:start(?ID, 5, none, ended(5))).

%% Another worker may have it by then.
refused_epoch_never_starts(_) ->
    {Report, Table} = ?TABLE:refused(?ID, 5, {refused, memory}, ?TABLE:new()),
    ?assertEqual({handed_over, {?ID, 5, {refused, memory}}}, Report),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 5, none, Table)),
    ?assertEqual(start, ?TABLE:start(?ID, 6, none, Table)).

greater_epoch_starts_after_an_end(_) ->
    ?assertEqual(start, ?TABLE:start(?ID, 6, none, ended(5))).

what_is_not_there_never_starts_under_that_epoch(_) ->
    {Report, Table} = ?TABLE:confirm(?ID, 5, ?TABLE:new()),
    ?assertEqual({failed, {?ID, 5, not_running}}, Report),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 5, none, Table)),
    ?assertEqual({Report, Table}, ?TABLE:confirm(?ID, 5, Table)),
    ?assertEqual(start, ?TABLE:start(?ID, 6, none, Table)).

what_is_not_there_yet_does_not_replace_what_is(_) ->
    Older = running(4),
    {{failed, {?ID, 5, not_running}} = Report, Table} = ?TABLE:confirm(?ID, 5, Older),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 5, none, Table)),
    {ok, Entry} = ?TABLE:find(self(), Table),
    {_, Ended} = ?TABLE:ended(Entry, stopped, normal, Table),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 5, none, Ended)).

what_runs_is_confirmed(_) ->
    Table = running(5),
    ?assertMatch({{started, {?ID, 5, _}}, Table}, ?TABLE:confirm(?ID, 5, Table)),
    ?assertEqual(nothing, ?TABLE:confirm(?ID, 4, Table)),
    ?assertEqual(nothing, ?TABLE:confirm(?ID, 5, starting(5))),
    ?assertMatch({{stopped, {?ID, 5, normal}}, _}, ?TABLE:confirm(?ID, 5, ended(5))),
    ?assertEqual(nothing, ?TABLE:confirm(?ID, 4, ended(5))).

older_order_is_ignored(_) ->
    ?assertEqual(nothing, ?TABLE:start(?ID, 4, none, running(5))),
    ?assertEqual(nothing, ?TABLE:start(?ID, 4, none, ended(5))).

greater_epoch_replaces(_) ->
    ?assertMatch({replace, #{epoch := 5}}, ?TABLE:start(?ID, 6, none, running(5))),
    ?assertMatch({replace, #{epoch := 5}}, ?TABLE:start(?ID, 6, none, starting(5))).

%% Only of an available one that runs, and under just that epoch.
%% A provisional one, of terms a and b, that the first call of a member started.
provisional() -> provisional(?ID, self(), ?TABLE:new()).

provisional(Id, Sandbox, Table) ->
    ?TABLE:add_provisional(Id, {<<"a">>, <<"b">>}, {m1, 1}, {Sandbox, pid()}, Table).

provisional_one_is_started_once(_) ->
    ?assertEqual(start, ?TABLE:ask(?ID, {m1, 1}, ?TABLE:new())),
    {wait, Table} = ?TABLE:ask(?ID, {m2, 7}, provisional()),
    Child = pid(),
    {_, Runs} = ?TABLE:started(self(), Child, Table),
    {ok, #{asked := Asked}} = ?TABLE:find(self(), Runs),
    ?assertEqual([{m1, 1}, {m2, 7}], lists:sort(Asked)),
    ?assertEqual({exists, 0, Child}, ?TABLE:ask(?ID, {m1, 2}, Runs)),
    {ok, #{asked := []}} = ?TABLE:find(self(), ?TABLE:told(?ID, Runs)),
    ?assertMatch({exists, 5, _}, ?TABLE:ask(?ID, {m1, 1}, running(5, available))),
    ?assertEqual(busy, ?TABLE:ask(?ID, {m1, 1}, starting(5, available))),
    {ok, Entry} = ?TABLE:find(self(), Runs),
    ?assertEqual(busy, ?TABLE:ask(?ID, {m1, 2}, ?TABLE:stopping(Entry, Runs))).

provisional_ones_have_a_limit(_) ->
    Full = lists:foldl(fun(N, Table) ->
        Id = integer_to_binary(N),
        ?assertEqual(start, ?TABLE:ask(Id, {m1, N}, Table)),
        provisional(Id, pid(), Table)
    end, ?TABLE:new(), lists:seq(1, 1000)),
    ?assertEqual(1000, length(?TABLE:provisional(Full))),
    ?assertEqual(busy, ?TABLE:ask(?ID, {m1, 1}, Full)).

%% It is not said to run: the log does not know it.
provisional_one_goes_on_if_it_is_the_same(_) ->
    {_, Table} = ?TABLE:started(self(), pid(), provisional()),
    ?assertEqual([], ?TABLE:running(Table)),
    ?assert(?TABLE:is_provisional(?ID, {<<"a">>, <<"b">>}, Table)),
    ?assertNot(?TABLE:is_provisional(?ID, {<<"a">>, <<"c">>}, Table)),
    ?assertNot(?TABLE:is_provisional(?ID, {<<"a">>, <<"b">>}, running(5, available))),
    {take_over, Entry} = ?TABLE:start(?ID, 25, 0, Table),
    {{started, {?ID, 25, Child}}, Owned} = ?TABLE:take_over(Entry, 25, Table),
    ?assertEqual([{?ID, 25, Child}], ?TABLE:running(Owned)),
    ?assertEqual([], ?TABLE:provisional(Owned)),
    ?assertEqual([], ?TABLE:offers(<<>>, 9, Owned)).

provisional_one_gives_way_to_an_owner(_) ->
    {_, Table} = ?TABLE:started(self(), pid(), provisional()),
    ?assertMatch({surrender, _}, ?TABLE:start(?ID, 25, none, Table)),
    ?assertMatch({stop, _}, ?TABLE:stop(?ID, 0, Table)),
    ?assertMatch({replace, _}, ?TABLE:start(?ID, 25, 0, provisional())),
    ?assertMatch({kill, _}, ?TABLE:stop(?ID, 0, provisional())).

%% All of them come, and none that is just starting.
provisional_ones_are_offered_in_turn(_) ->
    Table = lists:foldl(fun(Id, R) ->
        Sandbox = pid(),
        {_, R1} = ?TABLE:started(Sandbox, pid(), provisional(Id, Sandbox, R)),
        R1
    end, provisional(), [<<"b">>, <<"a">>, <<"c">>]),
    Ids = fun(After, Max) -> [Id || {Id, _, _} <- ?TABLE:offers(After, Max, Table)] end,
    ?assertEqual([<<"a">>, <<"b">>], Ids(<<>>, 2)),
    ?assertEqual([<<"c">>, <<"a">>], Ids(<<"b">>, 2)),
    ?assertEqual([<<"b">>, <<"c">>, <<"a">>], Ids(<<"a">>, 9)).

prior_epoch_goes_on(_) ->
    Table = running(5, available),
    ?assertMatch({take_over, #{epoch := 5}}, ?TABLE:start(?ID, 7, 5, Table)),
    ?assertMatch({surrender, #{epoch := 5}}, ?TABLE:start(?ID, 7, 6, Table)),
    ?assertMatch({surrender, #{epoch := 5}}, ?TABLE:start(?ID, 7, none, Table)),
    ?assertMatch({report, {started, {?ID, 5, _}}}, ?TABLE:start(?ID, 5, 5, Table)),
    Starting = starting(5, available),
    ?assertMatch({replace, #{epoch := 5}}, ?TABLE:start(?ID, 7, 5, Starting)),
    ?assertMatch({replace, #{epoch := 5}}, ?TABLE:start(?ID, 7, 5, running(5))),
    ?assertEqual(start, ?TABLE:start(?ID, 7, 5, ended(5))),
    {ok, Entry} = ?TABLE:find(self(), Table),
    Stopping = ?TABLE:stopping(Entry, Table),
    ?assertEqual(nothing, ?TABLE:start(?ID, 7, 5, Stopping)).

what_goes_on_has_the_later_epoch(_) ->
    Table = running(5, available),
    {ok, #{child := Child} = Entry} = ?TABLE:find(self(), Table),
    {Report, Table1} = ?TABLE:take_over(Entry, 7, Table),
    ?assertEqual({started, {?ID, 7, Child}}, Report),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 7, 5, Table1)),
    ?assertEqual([{?ID, 7, Child}], ?TABLE:running(Table1)),
    %% An order to stop the epoch of before is behind the times.
    ?assertMatch({report, {stopped, {?ID, 5, not_running}}, _},
                 ?TABLE:stop(?ID, 5, Table1)).

others_are_taken(_) ->
    Table = running(5, available),
    {ok, #{leader := Leader} = Entry} = ?TABLE:find(self(), Table),
    ?assertEqual({[], Table}, ?TABLE:take_others([pid(), Leader], Table)),
    {[Entry], Rest} = ?TABLE:take_others([pid()], Table),
    ?assertEqual(0, ?TABLE:size(Rest)),
    ?assertEqual(error, ?TABLE:find(self(), Rest)).

stop_of_a_running_one_is_done_once(_) ->
    Table = running(5),
    {stop, Entry} = ?TABLE:stop(?ID, 5, Table),
    ?assertEqual(nothing, ?TABLE:stop(?ID, 5, ?TABLE:stopping(Entry, Table))).

stop_of_a_starting_one_kills(_) ->
    ?assertMatch({kill, #{epoch := 5}}, ?TABLE:stop(?ID, 6, starting(5))).

stop_of_nothing_is_answered(_) ->
    ?assertMatch({report, {stopped, {?ID, 5, not_running}}, _},
                 ?TABLE:stop(?ID, 5, ?TABLE:new())).

%% The first report was lost. `not_running' would restart a sandbox that has finished or sleeps.
stop_of_an_ended_one_repeats_its_report(_) ->
    {ok, Entry} = ?TABLE:find(self(), running(5)),
    [begin
         {Report, Table} = ?TABLE:ended(Entry, Kind, Reason, running(5)),
         ?assertEqual({report, Report, Table}, ?TABLE:stop(?ID, 5, Table)),
         ?assertMatch({report, {stopped, {?ID, 6, not_running}}, _}, ?TABLE:stop(?ID, 6, Table))
     end || {Kind, Reason} <- [{stopped, normal}, {failed, {quorate_halt, why}},
                               {handed_over, {shutdown, {sleep, infinity}}},
                               {handed_over, {not_saved, 1}}]].

%% The start was sent by the member before, the stop by the one that is asked now.
start_behind_its_stop_is_none(_) ->
    {report, Report, Table} = ?TABLE:stop(?ID, 5, ?TABLE:new()),
    ?assertEqual({report, Report}, ?TABLE:start(?ID, 5, none, Table)),
    ?assertEqual(nothing, ?TABLE:start(?ID, 4, none, Table)),
    ?assertEqual(start, ?TABLE:start(?ID, 6, none, Table)).

stop_of_an_older_epoch_spares_a_newer_one(_) ->
    ?assertMatch({report, {stopped, {?ID, 4, _}}, _}, ?TABLE:stop(?ID, 4, running(5))).

running_lists_what_has_a_pid(_) ->
    ?assertEqual([], ?TABLE:running(starting(5))),
    ?assertMatch([{?ID, 5, Pid}] when is_pid(Pid), ?TABLE:running(running(5))).

ends_are_forgotten_after_a_while(_) ->
    Closed = ?TABLE:forget(0, ended(5)),
    Forgotten = ?TABLE:forget(600000, Closed),
    ?assertEqual(start, ?TABLE:start(?ID, 5, none, Forgotten)),
    Remembered = ?TABLE:forget(599999, Closed),
    ?assertMatch({report, _}, ?TABLE:start(?ID, 5, none, Remembered)),
    %% An earlier epoch doesn't hide the end in an older generation, and a later epoch outlives it.
    {report, _, Earlier} = ?TABLE:stop(?ID, 4, Remembered),
    ?assertMatch({report, {stopped, {_, 5, normal}}}, ?TABLE:start(?ID, 5, none, Earlier)),
    {report, _, Later} = ?TABLE:stop(?ID, 6, Remembered),
    ?assertEqual(nothing, ?TABLE:start(?ID, 5, none, ?TABLE:forget(600000, Later))).

forgetting_costs_the_same_for_many_ends(_) ->
    End = fun(I, Table) -> element(2, ?TABLE:refused(integer_to_binary(I), 1, full, Table)) end,
    Many = lists:foldl(End, ?TABLE:new(), lists:seq(1, 20000)),
    true = erlang:garbage_collect(),
    {_, Before} = process_info(self(), reductions),
    Forgotten = ?TABLE:forget(600000, ?TABLE:forget(0, Many)),
    {_, After} = process_info(self(), reductions),
    ?assertEqual(?TABLE:new(), Forgotten),
    ?assert(After - Before < 10000).

a_dropped_end_never_starts_again(_) ->
    Run = fun(Epoch, Table) ->
        Id = integer_to_binary(Epoch),
        start = ?TABLE:start(Id, Epoch, none, Table),
        Added = ?TABLE:add(Id, Epoch, strong, {self(), self()}, Table),
        {ok, Entry} = ?TABLE:current(Id, Epoch, Added),
        element(2, ?TABLE:ended(Entry, stopped, asleep, Added))
    end,
    Many = lists:foldl(Run, ?TABLE:new(160), lists:seq(1, 30000)),
    Again = fun(Epoch, Table) -> ?TABLE:start(integer_to_binary(Epoch), Epoch, none, Table) end,
    {Refused, Known} = lists:splitwith(fun(Epoch) -> Again(Epoch, Many) =:= refuse end,
                                       lists:seq(1, 30000)),
    ?assert(length(Refused) >= 22000 andalso length(Known) >= 6000),
    [?assertMatch({report, {stopped, _}}, Again(Epoch, Many)) || Epoch <- Known],
    ?assertEqual(start, ?TABLE:start(<<"1">>, 30001, none, Many)),
    %% The next lease may be of a cluster with lower epochs.
    {[], Next} = ?TABLE:take_others([], Many),
    ?assertMatch(start, ?TABLE:start(?ID, 9000, none, lists:foldl(Run, Next, lists:seq(1, 8000)))).

specifications_are_taken_apart(_) ->
    Start = {m, f, [1]},
    Expected = #{start => Start, restart => transient, shutdown => 5000, type => worker},
    ?assertEqual({ok, Expected#{is_untyped => true}}, quorate_spec:parse(Start)),
    ?assertEqual({ok, Expected#{has_default_restart => true}},
                 quorate_spec:parse(#{id => x, start => Start, type => worker})),
    ?assertEqual({ok, Expected#{type := supervisor, shutdown := infinity,
                                restart := unless_stopped, has_default_restart => true}},
                 quorate_spec:parse(#{start => Start, type => supervisor})),
    ?assertEqual({ok, Expected#{restart := permanent, shutdown := brutal_kill}},
                 quorate_spec:parse({x, Start, permanent, brutal_kill, worker, [m]})).

wrong_specifications_are_refused(_) ->
    [?assertMatch({error, {bad_spec, _}}, quorate_spec:parse(Spec))
     || Spec <- [m, {m, f}, {m, f, 1}, #{id => x}, #{start => {m, f, []}, restart => often},
                 #{start => {m, f, []}, shutdown => -1}, {x, {m, f, []}, permanent, 1, thing, []}]].

checkpoint_options_are_checked(_) ->
    ?assertEqual({ok, none}, quorate_spec:checkpoint(#{})),
    ?assertEqual({ok, #{interval => 30000, callback => get_state}},
                 quorate_spec:checkpoint(#{checkpoint => #{}})),
    ?assertEqual({ok, #{interval => 10, callback => {m, f}}},
                 quorate_spec:checkpoint(#{checkpoint => #{interval => 10, callback => {m, f}}})),
    [?assertMatch({error, {bad_spec, {checkpoint, _}}}, quorate_spec:checkpoint(#{checkpoint => C}))
     || C <- [1, #{interval => 0}, #{callback => f}, #{every => 1}]].

restart_follows_the_type(_) ->
    ?assert(quorate_spec:restarts(permanent, normal)),
    ?assertNot(quorate_spec:restarts(temporary, crash)),
    ?assert(quorate_spec:restarts(transient, crash)),
    [?assertNot(quorate_spec:restarts(transient, R)) || R <- [normal, shutdown, {shutdown, x}]],
    %% A supervisor that gives up.
    ?assert(quorate_spec:restarts(unless_stopped, shutdown)),
    [?assertNot(quorate_spec:restarts(unless_stopped, R)) || R <- [normal, {shutdown, x}]].
