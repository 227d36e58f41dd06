%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What members make of the reports of quorate_server_reporter, for local mode. The rules are
%% those of metrics/call_window.h.
-module(quorate_server_window).

-export([new/0, add/3, view/4]).

-export_type([window/0]).

-record(window, {slots = #{} :: #{{Module :: binary() | all, Slot :: integer()} => map()},
                 newest = [] :: [map()],       % the rows of the last report
                 limits = [] :: [map()],       % idem
                 exceptions = [] :: [map()]}). % newest first

-opaque window() :: #window{}.

-define(SLOT_MS, 5000).
-define(SLOTS, 60).
%% In slots: the last minute, the trend of a module's calls, and the time for calls per second.
-define(MINUTE_SLOTS, 12).
-define(TREND_SLOTS, 24).
-define(RATE_SLOTS, 2).
%% A module keeps raising if this many of its calls, and this share, have raised in the last minute,
%% in this many slots. So a single burst doesn't count.
-define(RAISED_MIN, 5).
-define(RAISED_PERCENT_MIN, 5).
-define(RAISING_SLOTS_MIN, 4).
%% The upper bound of the first bucket of durations. Each further bound is twice as high.
-define(FIRST_BUCKET_US, 100).
-define(EXCEPTIONS_MAX, 200).
-define(EXCEPTIONS_SHOWN, 10).
-define(ZERO, #{calls => 0, errors => 0, raised => 0, exceptions => 0, job_errors => 0,
                buckets => []}).

-spec new() -> window().
new() -> #window{}.

-spec add(Report :: map(), Now :: integer(), window()) -> window().
add(#{modules := Rows, exceptions := New} = Report, Now,
    #window{slots = Slots, exceptions = Old}) ->
    Slot = slot(Now),
    Add = fun({Key, Row}, All) -> All#{Key => sum([Row, maps:get(Key, All, ?ZERO)])} end,
    Kept = maps:filter(fun({_, Each}, _) -> Each >= Slot - ?SLOTS end, Slots),
    Added = [{{Name, Slot}, Row} || #{module := Module} = Row <- Rows, Name <- [Module, all]],
    #window{slots = lists:foldl(Add, Kept, Added), newest = Rows,
            limits = maps:get(limits, Report, []),
            exceptions = lists:sublist(lists:foldl(fun add_exception/2, Old, New),
                                       ?EXCEPTIONS_MAX)}.

%% @doc Returns the answer of `/api/servers'.
-spec view(Module :: binary() | all, Servers :: [{Module :: binary(), IsAsleep :: boolean()}],
           Now :: integer(), window()) -> map().
view(Selected, Servers, Now, #window{slots = Slots, exceptions = Exceptions} = Window) ->
    Slot = slot(Now),
    Names = lists:usort([Module || {Module, _} <- Servers ++ maps:keys(Slots), Module =/= all]),
    History = slots(Selected, Slot - ?SLOTS, Slot - 1, Window),
    #{modules => [(row(Module, Servers, Slot, Window))#{
                    module => Module,
                    trend => [Calls || #{calls := Calls} <- slots(Module, Slot - ?TREND_SLOTS,
                                                                  Slot - 1, Window)]}
                  || Module <- Names, is_in(Module, Selected)],
      limits => Window#window.limits,
      total => row(Selected, Servers, Slot, Window),
      history => #{slot_ms => ?SLOT_MS, calls => [Calls || #{calls := Calls} <- History],
                   errors => [Errors + Jobs || #{errors := Errors, job_errors := Jobs} <- History],
                   p99_us => lists:map(fun p99_us/1, History)},
      latest_exceptions => lists:sublist([Each || #{module := Module} = Each <- Exceptions,
                                                  is_in(Module, Selected)],
                                         ?EXCEPTIONS_SHOWN)}.

%% Internals

slot(Now) -> floor(Now / ?SLOT_MS).

is_in(Module, Selected) -> Selected =:= all orelse Selected =:= Module.

slots(Module, First, Last, #window{slots = Slots}) ->
    [maps:get({Module, Slot}, Slots, ?ZERO) || Slot <- lists:seq(First, Last)].

sum(Rows) ->
    maps:map(fun(Key, Zero) -> lists:foldl(fun plus/2, Zero, [N || #{Key := N} <- Rows]) end,
             ?ZERO).

plus([], Buckets) -> Buckets;
plus(Buckets, []) -> Buckets;
plus([_ | _] = These, Those) -> lists:zipwith(fun plus/2, These, Those);
plus(This, That) -> This + That.

add_exception(#{group := Group, id := Id} = New, Exceptions) ->
    {Same, Others} = lists:partition(fun(#{group := Each}) -> Each =:= Group end, Exceptions),
    [New#{count := lists:sum([Count || #{count := Count} <- [New | Same]]), worker => node(),
          time => os:system_time(millisecond), key => quorate_job_rows:key(Id)} | Others].

row(Selected, Servers, Slot, #window{newest = Newest} = Window) ->
    Minute = slots(Selected, Slot - ?MINUTE_SLOTS, Slot, Window),
    Sum = sum(Minute),
    #{calls := Recent} = sum(slots(Selected, Slot - ?RATE_SLOTS, Slot - 1, Window)),
    Gauge = fun(Key) ->
                    lists:sum([N || #{module := Module, Key := N} <- Newest,
                                    is_in(Module, Selected)])
            end,
    (maps:without([buckets, job_errors], Sum))#{
      awake => length([Module || {Module, false} <- Servers, is_in(Module, Selected)]),
      asleep => length([Module || {Module, true} <- Servers, is_in(Module, Selected)]),
      calls_per_second => Recent * 1000 / (?RATE_SLOTS * ?SLOT_MS), p99_us => p99_us(Sum),
      timers_failing => Gauge(timers_failing), waiting_work => Gauge(waiting_work),
      keeps_raising => keeps_raising(Sum, Minute)}.

keeps_raising(#{calls := Calls, raised := Raised}, Minute) ->
    Raised >= ?RAISED_MIN andalso Raised * 100 >= Calls * ?RAISED_PERCENT_MIN
        andalso length([N || #{raised := N} <- Minute, N > 0]) >= ?RAISING_SLOTS_MIN.

p99_us(#{buckets := []}) -> undefined;
p99_us(#{buckets := Buckets}) -> quantile(0.99 * lists:sum(Buckets), Buckets, 0, ?FIRST_BUCKET_US).

quantile(_, [_], Low, _) -> Low;
quantile(Rank, [Count | _], Low, High) when Rank =< Count ->
    Low + trunc((High - Low) * Rank / Count);
quantile(Rank, [Count | Rest], _, High) -> quantile(Rank - Count, Rest, High, 2 * High).
