%% SPDX-License-Identifier: Apache-2.0
%% Runs a range of seeds, each as one schedule of quorate_explore_schedule, and reports those that
%% fail. See README.md.
-module(sim_servers).

-export([main/1, filter_log/2]).

%% These have found faults, and run before each range that begins with 0: a clock that went back,
%% two servers that slept with a queued job, a late write that a subscriber saw, and one that it
%% sees only after a pause.
-define(PAST, [2303, 40013, 50022, 50105, 5001993]).
%% One seed in so many runs twice, and both runs must be the same.
-define(REPEAT_EVERY, 10).
%% Later points have no fault, so that the work ends.
-define(POINTS_MAX, 150).
%% The library's real timers may decide the course of a run that takes longer.
-define(REPEATABLE_MS, 1500).
-define(FAILURES_MAX, 10).

-record(batch, {is_alone :: boolean(),
                until :: integer() | infinity,
                places = #{} :: quorate_explore_watch:places(),
                passed = 0 :: non_neg_integer(),
                failed = 0 :: non_neg_integer(),
                faults = #{} :: #{atom() => pos_integer()}}).

-spec main([string()]) -> no_return().
main(Args) ->
    [First, Count] = lists:map(fun list_to_integer/1, Args),
    ok = start(),
    Until = case os:getenv("SECS", "") of
                "" -> infinity;
                Seconds -> quorate_deadline:in(1000 * list_to_integer(Seconds))
            end,
    Past = [Seed || First =:= 0, Count > 1, Seed <- ?PAST],
    Batch = lists:foldl(fun seed/2, #batch{is_alone = Count =:= 1, until = Until}, Past),
    #batch{passed = Passed, failed = Failed, faults = Faults} = seeds(First, First + Count, Batch),
    _ = is_set("REACH") andalso sim_reach:report(),
    io:format("seeds ~b to ~b; faults: ~ts~n~b passed, ~b failed~n",
              [First, First + Passed + Failed - length(Past) - 1,
               lists:join(", ", [io_lib:format("~b ~s", [Times, Kind])
                                 || {Kind, Times} <- lists:sort(maps:to_list(Faults))]),
               Passed, Failed]),
    halt(min(1, Failed)).

%% Keeps the log quiet, and notes each crash that no fault explains.
-spec filter_log(logger:log_event(), term()) -> stop.
filter_log(#{msg := {report, #{label := {proc_lib, crash}, report := [Report | _]}}}, _) ->
    case proplists:get_value(error_info, Report) of
        {exit, {not_saved, _}, _} -> ok;
        Crash -> ok = sim_ledger:note({crash, Crash})
    end,
    stop;
filter_log(#{meta := #{error_logger := #{emulator := true}}, msg := Crash}, _) ->
    ok = sim_ledger:note({crash, Crash}),
    stop;
filter_log(_, _) ->
    stop.

%% Internals

start() ->
    ok = sim_ledger:open(),
    ok = logger:add_primary_filter(?MODULE, {fun ?MODULE:filter_log/2, none}),
    ok = application:load(quorate),
    {ok, Modules} = application:get_key(quorate, modules),
    %% A process that waits for the code server could be overtaken in one run only.
    ok = code:ensure_modules_loaded([Module || Module <- Modules,
                                               lists:prefix("quorate", atom_to_list(Module))]),
    _ = is_set("REACH") andalso sim_reach:start(),
    {ok, _} = application:ensure_all_started(quorate),
    ok = quorate_explore_watch:prepare(),
    ok = sim_app:install(),
    sim_member:start().

is_set(Variable) -> os:getenv(Variable, "") =/= "".

seeds(Seed, End, #batch{until = Until, failed = Failed} = Batch) ->
    case Seed < End andalso (Failed < ?FAILURES_MAX orelse is_set("UNTIL"))
        andalso quorate_deadline:now_ms() < Until of
        true -> seeds(Seed + 1, End, seed(Seed, Batch));
        false -> Batch
    end.

seed(Seed, #batch{is_alone = IsAlone, places = Before} = Batch) ->
    #{places := Places, notes := Notes} = Run = run(Seed, Before),
    _ = IsAlone andalso tell(Run),
    Repeats = IsAlone orelse Seed rem ?REPEAT_EVERY =:= 0 orelse is_set("REPEAT"),
    Verdict = case verdict(Run) of
                  ok when Repeats -> compare(Run, run(Seed, Places));
                  Other -> Other
              end,
    case Verdict of
        ok ->
            Add = fun(Kind, All) -> maps:update_with(Kind, fun(N) -> N + 1 end, 1, All) end,
            Faults = lists:foldl(Add, Batch#batch.faults, [Kind || {fault, Kind, _} <- Notes]),
            Batch#batch{places = Places, passed = Batch#batch.passed + 1, faults = Faults};
        {failed, Text} ->
            io:format("FAILED: seed ~b: ~ts~n  make sim-servers SEED=~b~n", [Seed, Text, Seed]),
            %% A mutation is found once its violation has occurred.
            _ = is_set("UNTIL")
                andalso string:prefix(Text, [${, os:getenv("UNTIL"), $,]) =/= nomatch
                andalso halt(1),
            Batch#batch{failed = Batch#batch.failed + 1}
    end.

run(Seed, Places) ->
    ok = sim_ledger:reset(Seed),
    #{faults := {Percent, Without}} = Program = sim_program:new(Seed),
    Options = #{without => Without, extended => true, interrupt_calls => true, timeout => 20000,
                max_events => 3000, allow => fun is_planned/3,
                setup => fun() -> sim_clients:set_up(Program) end,
                cleanup => fun(_) -> sim_member:heal() end},
    Plan = fun(Point, Possible) -> fault(Point, Possible, Percent) end,
    Until = quorate_deadline:in(?REPEATABLE_MS),
    Result = quorate_explore_schedule:run(fun() -> sim_clients:run(Program) end, Plan, Places,
                                          Options),
    Result#{program => Program, notes => sim_ledger:notes(),
            is_slow => quorate_deadline:left(Until) =:= 0}.

fault(Point, Possible, Percent) ->
    case Possible =/= [] andalso Point < ?POINTS_MAX andalso sim_ledger:happens(Point, Percent) of
        true ->
            Fault = sim_ledger:pick(Point, Possible),
            Kind = case Fault of {Name, _} -> Name; late -> late_cast; _ -> Fault end,
            ok = sim_ledger:note({fault, Kind, Point}),
            Fault;
        false ->
            none
    end.

is_planned(error, planned, _) -> true;
is_planned(error, {step_not_saved, _, _}, _) -> true;
is_planned(_, _, _) -> false.

verdict(#{outcome := {failed, {test, throw, Violation, _}}}) ->
    {failed, io_lib:format("~tP", [Violation, 40])};
verdict(#{outcome := {failed, Cause}}) ->
    {failed, quorate_explore_story:cause(Cause)};
verdict(#{outcome := ok, notes := Notes}) ->
    case [Crash || {crash, Crash} <- Notes] of
        [] -> ok;
        [Crash | _] -> {failed, io_lib:format("a process has crashed: ~tP", [Crash, 40])}
    end.

compare(First, Second) ->
    case {course(First), course(Second)} of
        {Same, Same} -> verdict(Second);
        _ when map_get(is_slow, First); map_get(is_slow, Second) -> verdict(Second);
        {One, Other} ->
            {failed, io_lib:format("two runs differ: ~tP", [difference(One, Other), 30])}
    end.

%% What must be the same in each run of a seed: its events, its faults and the final states.
course(#{points := Points, notes := Notes}) ->
    [{Shape, Faults} || {Shape, Faults, _} <- Points]
        ++ lists:sort([Note || Note <- Notes, lists:member(element(1, Note), [fault, logs])]).

difference([Same | One], [Same | Other]) -> difference(One, Other);
difference(One, Other) -> {lists:sublist(One, 1), lists:sublist(Other, 1)}.

tell(#{program := Program, story := Story, notes := Notes}) ->
    io:format("~tp~n", [Program]),
    [io:format("~n~ts", [[io_lib:format("~0tP~n", [short(Line), 30]) || Line <- Lines]])
     || Lines <- [Story, Notes]].

short(#{module := Name, scope := _}) -> Name;
short(Tuple) when is_tuple(Tuple) -> list_to_tuple(lists:map(fun short/1, tuple_to_list(Tuple)));
short(Term) -> Term.
