%% SPDX-License-Identifier: Apache-2.0
%% Cron expressions and their times, without a server. server_cron_SUITE has the timers.
-module(quorate_cron_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(BERLIN, <<"Europe/Berlin">>).
%% Without summer time; with it in the north and in the south; by half an hour; at midnight.
-define(ZONES, [<<"Etc/UTC">>, <<"Asia/Kathmandu">>, ?BERLIN, <<"America/New_York">>,
                <<"Australia/Lord_Howe">>, <<"America/Santiago">>]).
-define(EXPRESSIONS, 5). % for each zone
-define(SAMPLES, 100).
-define(MONTHS, {"jan", "FEB", "March", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov",
                 "december"}).
-define(WEEKDAYS, {"sun", "MON", "Tuesday", "wed", "thu", "fri", "sat", "7"}).

suite() -> [{timetrap, {minutes, 5}}].

all() -> [known_times, summer_time, mistakes, zones, a_clock_that_is_set_back, forged_timers,
          as_the_model].

init_per_testcase(_, Config) ->
    ok = quorate_setting_values:store(#{time_zone_database => ct_tzdata}),
    Config.

end_per_testcase(_, _) -> quorate_setting_values:store(#{}).

ms(Text) -> calendar:rfc3339_to_system_time(Text, [{unit, millisecond}]).

next(Expression, Zone, After) ->
    {ok, Schedule} = quorate_cron:read(Expression, Zone),
    quorate_cron:next(Schedule, After).

known_times(_) ->
    Friday = ms("2027-01-01T12:00:00Z"),
    [?assertEqual({Expression, {ok, ms(At ++ ":00Z")}},
                  {Expression, next(Expression, "UTC", Friday)})
     || {Expression, At} <- [{"@hourly", "2027-01-01T13:00"}, {"@daily", "2027-01-02T00:00"},
                             {"@Midnight", "2027-01-02T00:00"}, {"@weekly", "2027-01-03T00:00"},
                             {"@monthly", "2027-02-01T00:00"}, {"@yearly", "2028-01-01T00:00"},
                             {"@annually", "2028-01-01T00:00"}, {"* * * * *", "2027-01-01T12:01"},
                             {<<" 05\t08  * * Mon-Fri\r\n">>, "2027-01-04T08:05"},
                             {"0 0 * * sat-sun", "2027-01-02T00:00"},
                             {"0 0 30 2 mon", "2027-02-01T00:00"},
                             {"0 0 29 2 *", "2028-02-29T00:00"},
                             {"0 0 29 2 */7", "2032-02-29T00:00"}]].

summer_time(_) ->
    [?assertEqual({ok, ms(At)}, next("30 2 * * *", ?BERLIN, ms(After)))
     || {After, At} <- [{"2027-03-27T02:30:00+01:00", "2027-03-28T03:00:00+02:00"},
                        {"2027-03-28T03:00:00+02:00", "2027-03-29T02:30:00+02:00"},
                        {"2027-10-30T02:30:00+02:00", "2027-10-31T02:30:00+02:00"},
                        {"2027-10-31T02:30:00+02:00", "2027-11-01T02:30:00+01:00"},
                        {"2027-10-31T02:10:00+01:00", "2027-11-01T02:30:00+01:00"}]].

mistakes(_) ->
    [begin
         {error, Text} = quorate_cron:read(Expression, "UTC"),
         Said = quorate_wording:say(erlang, Text),
         ?assertNotEqual({Said, nomatch}, {Said, string:find(Said, Part)})
     end || {Expression, Part} <-
                [{"", "has five fields"}, {"0 0 8 * * *", "\"0 0 8 * * *\" has 6"},
                 {"60 * * * *", "the minute in a cron expression is a number from 0 to 59"},
                 {"0 24 * * *", "got \"24\""}, {"0 0 0 * *", "from 1 to 31"},
                 {"0 0 L * *", "the day of the month"}, {"0 0 * mai *", "a name such as jan"},
                 {"0 0 * * ~p{:A}", "got \"~p{:a}\""}, {"1,,2 * * * *", "got \"\""},
                 {"1-2-3 * * * *", "got \"2-3\""}, {"0 22-2 * * *", "runs backwards"},
                 {"*/0 * * * *", "a step for the minute"}, {"*/90 * * * *", "from 1 to 60"},
                 {"@reboot", "none of @hourly"}, {"0 0 30 2 *", "never fires"},
                 {"0 0 31 apr,jun */2", "never fires"}, {daily, "must be a string; got daily"},
                 {<<255>>, "valid text"}, {lists:duplicate(256, $1), "at most 255 bytes"}]].

zones(_) ->
    Next = fun(Zone) -> next("@daily", Zone, ms("2027-01-01T12:00:00Z")) end,
    [?assertEqual({error, not_found}, Next(Zone))
     || Zone <- ["Europe/Berlim", "", "Europe/../UTC", "+01:00"]],
    ?assertMatch({error, _}, quorate_cron:read("@daily", utc)),
    ok = quorate_setting_values:store(#{time_zone_database => no_such_module}),
    ?assertEqual({error, {failed, <<"undef">>}}, Next(?BERLIN)),
    ok = quorate_setting_values:store(#{}),
    ?assertEqual({error, no_database}, Next(?BERLIN)),
    ?assertMatch({ok, _}, Next("Etc/UTC")).

a_clock_that_is_set_back(_) ->
    {ok, Timer} = quorate_timers:cron({cron, <<"0 8 * * *">>, ?BERLIN}, m,
                                      ms("2027-06-01T08:00:00+02:00")),
    Correct = fun(Now) -> quorate_timers:list(quorate_timers:corrections(ms(Now), #{t => Timer}))
              end,
    ?assertEqual([], Correct("2027-06-01T07:00:00+02:00")),
    At = ms("2027-01-01T08:00:00+01:00"),
    ?assertMatch([#{at := At, message := m}], Correct("2027-01-01T07:00:00+01:00")).

forged_timers(_) ->
    Decode = fun(Message) ->
        quorate_frame:decode(iolist_to_binary(quorate_frame:message(1, Message, <<>>)), [])
    end,
    Write = fun(Cron) -> {server_write, none, [{<<"k">>, 1, <<"m">>, 0, {cron, Cron}}], none} end,
    ?assertMatch({message, _, _, _}, Decode(Write({<<"@daily">>, ?BERLIN, 1}))),
    [?assertEqual(error, Decode(Message))
     || Message <- [Write(1), Write({<<255>>, ?BERLIN, 1}), Write({<<"@daily">>, utc, 1}),
                    Write({<<"@daily">>, ?BERLIN, -1}), {time_zone, "UTC", 1},
                    {time_zone, ?BERLIN, 1 bsl 60}, {time_zone, ?BERLIN, now}]].

%% The model tries each minute of 2027 and of the leap year 2028. It shares no code with the
%% product: an expression is generated together with the values that it means.
as_the_model(_) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    [From, To] = [ms(Year ++ "-01-01T00:00:00Z") div 60000 || Year <- ["2027", "2029"]],
    Compared = [compare(expression(N), Zone, From, To)
                || Zone <- ?ZONES, N <- lists:seq(1, ?EXPRESSIONS)],
    ct:pal("~b times compared", [lists:sum(Compared)]),
    ?assert(lists:sum(Compared) > 1000).

%% Of a frequent expression, compares a sample, and all times near a change of the offset.
compare({Text, Sets}, Zone, From, To) ->
    All = [{At div 60, Offset div 60} || {At, Offset, _} <- ct_tzdata:changes(Zone)],
    {Later, [{_, Offset} | _]} = lists:splitwith(fun({At, _}) -> At > From end, All),
    Changes = lists:reverse([Change || {At, _} = Change <- Later, At < To]),
    Times = model(From + 1, To, Offset, Changes, From + Offset, Sets),
    Count = length(Times),
    IsNear = fun(A, B) -> lists:any(fun({At, _}) -> A < At + 90 andalso B > At - 90 end, Changes)
             end,
    Pairs = [{A, B} || {A, B} <- lists:zip(lists:droplast([From | Times]), Times),
                       rand:uniform(Count) =< ?SAMPLES orelse IsNear(A, B)],
    [?assertEqual({Text, Zone, After, {ok, B * 60000}},
                  {Text, Zone, After, next(Text, Zone, After)})
     || {A, B} <- Pairs,
        After <- [A * 60000, B * 60000 - rand:uniform((B - A) * 60000), B * 60000 - 1]],
    {ok, Beyond} = next(Text, Zone, lists:last([From | Times]) * 60000),
    ?assert(Beyond >= To * 60000, {Text, Zone}),
    length(Pairs).

%% A minute fires if it takes the local time past a matching time that it has never had before.
model(To, To, _, _, _, _) ->
    [];
model(Minute, To, _, [{Minute, Offset} | Changes], Highest, Sets) ->
    model(Minute, To, Offset, Changes, Highest, Sets);
model(Minute, To, Offset, Changes, Highest, Sets) ->
    Local = Minute + Offset,
    case any_matches(Highest + 1, Local, Sets) of
        true -> [Minute | model(Minute + 1, To, Offset, Changes, Local, Sets)];
        false -> model(Minute + 1, To, Offset, Changes, max(Highest, Local), Sets)
    end.

any_matches(First, Last, _) when First > Last -> false;
any_matches(First, Last, Sets) -> matches(First, Sets) orelse any_matches(First + 1, Last, Sets).

matches(Local, {Minutes, Hours, _, _, _, _} = Sets) ->
    element(Local rem 60 + 1, Minutes) andalso element(Local div 60 rem 24 + 1, Hours)
        andalso matches_day(Local div 1440, Sets).

matches_day(Number, {_, _, Days, Months, Weekdays, HasStar}) ->
    {{_, Month, Day}, _} = calendar:system_time_to_universal_time(Number * 86400, second),
    Weekday = (Number + 4) rem 7, % 1970 began on a Thursday
    OfWeek = element(Weekday + 1, Weekdays) orelse (Weekday =:= 0 andalso element(8, Weekdays)),
    element(Month + 1, Months) andalso case HasStar of
                                           true -> element(Day + 1, Days) andalso OfWeek;
                                           false -> element(Day + 1, Days) orelse OfWeek
                                       end.

%% The first two of each zone fire each night, when the offsets change.
expression(N) when N =< 2 ->
    expression([field(0, 59, none), {"0-3,23", [0, 1, 2, 3, 23]}, star(1, 31), star(1, 12),
                star(0, 7)]);
expression(N) when is_integer(N) ->
    [_, _, {_, Days}, _, _] = Fields = [field(0, 59, none), field(0, 23, none), field(1, 31, none),
                                        field(1, 12, ?MONTHS), field(0, 7, ?WEEKDAYS)],
    case lists:min(Days) =< 29 of % else it may never fire
        true -> expression(Fields);
        false -> expression(N)
    end;
expression([_, _, {Day, _}, _, {Weekday, _}] = Fields) ->
    Sets = [list_to_tuple([lists:member(N, Values) || N <- lists:seq(0, 59)])
            || {_, Values} <- Fields],
    {lists:append(lists:join(" ", [Text || {Text, _} <- Fields])),
     list_to_tuple(Sets ++ [hd(Day) =:= $* orelse hd(Weekday) =:= $*])}.

star(Min, Max) -> {"*", lists:seq(Min, Max)}.

field(Min, Max, Names) ->
    {Texts, Values} = lists:unzip([item(Min, Max, Names) || _ <- lists:seq(1, rand:uniform(2))]),
    {lists:flatten(lists:join(",", Texts)), lists:append(Values)}.

item(Min, Max, Names) ->
    [A, B] = lists:sort([Min - 1 + rand:uniform(Max - Min + 1) || _ <- [a, b]]),
    Step = rand:uniform(Max - Min + 1),
    Word = fun(N) ->
        case is_tuple(Names) andalso rand:uniform(2) =:= 1 of
            true -> element(N - Min + 1, Names);
            false -> integer_to_list(N)
        end
    end,
    Stepped = fun(Text, First, Last) ->
        {[Text, "/", integer_to_list(Step)],
         [N || N <- lists:seq(First, Last), (N - First) rem Step =:= 0]}
    end,
    case rand:uniform(8) of
        1 -> star(Min, Max);
        2 -> Stepped("*", Min, Max);
        3 -> Stepped(Word(A), A, Max);
        4 -> Stepped([Word(A), "-", Word(B)], A, B);
        5 -> {[Word(A), "-", Word(B)], lists:seq(A, B)};
        _ -> {Word(A), [A]}
    end.
