%% SPDX-License-Identifier: Apache-2.0
%% The index of an outbox, and the sorted timers, against passes over the stored forms. Each case
%% makes random changes, and now and then returns to an earlier term, as a rollback does.
-module(quorate_indexes_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(NOW, 1800000000000).
-define(STEPS, 2000).

all() -> [the_outbox, namesakes, the_timers].

init_per_testcase(_, Config) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Config.

end_per_testcase(_, _) -> ok.

the_outbox(_) ->
    Change = fun(Outbox) ->
        Sender = {pick([<<"a">>, <<"b">>]), {1, rand:uniform(12)}},
        Key = pick([project | [{job, <<N>>} || N <- lists:seq(1, 30)]]
                   ++ [{send, <<N>>, {1, 0}} || N <- lists:seq(1, 15)]),
        case rand:uniform(8) of
            1 -> quorate_outbox:put_position(Sender, none, Outbox);
            2 -> quorate_outbox:put_position(Sender, position(), Outbox);
            N when N < 5 -> quorate_outbox:remove(Key, Outbox);
            _ -> quorate_outbox:put(Key, item(Key), Outbox)
        end
    end,
    walk(new_outbox(), Change, fun check_outbox/2).

check_outbox(Earlier, #{work := Work, senders := Senders} = Outbox) ->
    Now = moment(),
    Items = maps:to_list(Work),
    Checks = [quorate_outbox:check_at(Position) || Position <- maps:values(Senders)],
    Times = Checks ++ [due_at(Item) || {_, Item} <- Items],
    ?assertEqual(lists:min([infinity | [At || At <- Times, is_integer(At), At > Now]]),
                 quorate_outbox:next(Now, Outbox)),
    Due = [Key || {At, Key} <- lists:sort([{At, Key} || {Key, #{at := At}} <- Items]), At =< Now],
    IsQueue = fun(Key) -> maps:keys(maps:with([to, result], map_get(Key, Work))) =:= [to] end,
    Index = quorate_outbox:index(Outbox),
    ?assertEqual(lists:partition(IsQueue, Due), {quorate_outbox_index:until(delivery, Now, Index),
                                                 quorate_outbox_index:until(due, Now, Index)}),
    Own = maps:values(maps:remove(project, Work)),
    ?assertEqual(quorate_outbox:count(Own) + lists:sum(lists:map(fun signals/1, Own)),
                 quorate_outbox:usage(Outbox)),
    ?assertEqual(lists:sum([byte_size(Bytes) || #{result := Bytes} <- Own]),
                 quorate_outbox:sum(results, Outbox)),
    ?assertEqual(lists:any(fun(Item) -> is_map_key(signals, Item) end, Own),
                 quorate_outbox:has_waits(Outbox)),
    check_timer(quorate_outbox:timer(Now, Outbox), Now, Times, Items),
    IsAhead = [At || {_, #{at := At, pause := Ms}} <- Items, is_integer(At), At > Now + Ms + 1000],
    ?assertEqual(IsAhead =:= [], quorate_outbox:corrected(Now, Outbox) =:= same),
    #{work := Old} = Earlier,
    ?assertEqual([Key || Key <- lists:usort(maps:keys(Old) ++ maps:keys(Work)),
                         maps:find(Key, Old) =/= maps:find(Key, Work)],
                 lists:sort(quorate_outbox:changed_keys(Earlier, Outbox, []))).

%% Running and queued jobs wake their server within 5 to 60 s, and held work after an hour.
check_timer(none, _, Times, _) ->
    ?assertEqual([], Times);
check_timer({At, Counts, 0}, Now, Times, Items) ->
    Limit = fun(failed) -> {quorate_timers:never(), quorate_timers:never()};
               (infinity) -> {quorate_timers:never(), quorate_timers:never()};
               (held) -> {Now + 3600000, Now + 3600000};
               (State) when is_atom(State) -> {Now + 5000, Now + 60000};
               (Time) -> {Time, Time}
            end,
    {Earliest, Latest} = lists:unzip(lists:map(Limit, Times)),
    ?assert(At >= lists:min(Earliest) andalso At =< lists:min(Latest)),
    Count = fun(Is) -> quorate_outbox:count([Item || {Key, Item} <- Items, Is(Key, Item)]) end,
    Rare = #{failed => Count(fun(_, #{at := State}) -> State =:= failed end),
             failing => length([Item || {_, Item} <- Items, is_failing(Item)])},
    ?assertEqual((maps:filter(fun(_, N) -> N > 0 end, Rare))#{
                   jobs => Count(fun(_, Item) -> is_map_key(call, Item) end),
                   messages => Count(fun(_, Item) -> is_map_key(to, Item) end),
                   projections => Count(fun(Key, _) -> Key =:= project end),
                   held => Count(fun(_, #{at := State}) -> State =:= held end)}, Counts).

is_failing(#{at := held}) -> false;
is_failing(#{to := _, failures := Failures, pause := Ms}) -> Failures > 0 andalso Ms > 30000;
is_failing(Item) -> quorate_outbox:is_failing(Item).

%% After advance/2 each name's oldest job that hasn't failed has its key, and no other is due.
namesakes(_) ->
    Change = fun(Before) ->
        Name = pick([<<"a">>, <<"b">>, <<"c">>]),
        Key = {job, Name},
        {Number, Outbox} = quorate_outbox:number(Before),
        Job = quorate_outbox:item(?NOW, #{call => <<>>, number => Number}),
        Changed = case {quorate_outbox:find(Key, Outbox), rand:uniform(7)} of
                      {none, _} -> quorate_outbox:put(Key, Job, Outbox);
                      {_, N} when N < 4 -> quorate_outbox:remove(Key, Outbox);
                      {First, 4} -> quorate_outbox:put(Key, First#{at := failed}, Outbox);
                      _ -> quorate_server_namesakes:add({Name, none}, Job, ?NOW, Outbox)
                  end,
        quorate_server_namesakes:advance(?NOW, Changed)
    end,
    walk(new_outbox(), Change, fun(_, Outbox) ->
        Groups = maps:groups_from_list(fun quorate_outbox:job_name/1, quorate_outbox:items(Outbox)),
        maps:foreach(fun(Name, Jobs) -> check_namesakes(Name, Jobs, Outbox) end, Groups)
    end).

check_namesakes(Name, Jobs, Outbox) ->
    ?assertEqual(lists:sort(Jobs), lists:sort(quorate_server_namesakes:all(Name, Outbox))),
    case lists:sort([{Number, Key, At} || {Key, #{number := Number, at := At}} <- Jobs,
                                          At =/= failed]) of
        [{_, Key, At} | Later] ->
            ?assertEqual({{job, Name}, ?NOW}, {Key, At}),
            ?assertEqual([], [Each || {_, _, Time} = Each <- Later, Time =< ?NOW]);
        [] ->
            ?assert(lists:keymember({job, Name}, 1, Jobs))
    end.

the_timers(_) ->
    Change = fun({Plain, Set}) ->
        Keys = [1, 1.0, {1}, {1.0}, '$outbox', '$delete_after' | lists:seq(2, 40)],
        Changes = maps:from_list([{pick(Keys), timer()} || _ <- lists:seq(1, rand:uniform(3))]),
        {quorate_timers:change(Changes, Plain), quorate_timer_set:change(Changes, Set)}
    end,
    walk({#{}, quorate_timer_set:new(#{})}, Change, fun check_timers/2).

check_timers({OldPlain, OldSet}, {Plain, Set}) ->
    Now = pick([moment(), moment() - 4 * 3600000]),
    ?assertEqual(Plain, quorate_timer_set:timers(Set)),
    ?assertEqual(quorate_timers:earliest(Plain), quorate_timer_set:earliest(Set)),
    Due = quorate_timer_set:due(Now, Set),
    ?assertEqual([At || {_, {At, _, _}} <- once(quorate_timers:due(Now, Plain))],
                 [At || {_, {At, _, _}} <- once(Due)]),
    ?assertEqual(maps:from_list(quorate_timers:due(Now, Plain)), maps:from_list(Due)),
    ?assertEqual(hd(Due ++ [none]), quorate_timer_set:first_due(Now, Set)),
    ?assertEqual(quorate_timers:corrections(Now, Plain), quorate_timer_set:corrections(Now, Set)),
    ?assertEqual(maps:filter(fun(_, Count) -> Count > 0 end,
                             maps:map(fun(_, Timer) -> quorate_timers:failures(Timer) end, Plain)),
                 quorate_timer_set:failures(Set)),
    ?assertEqual(quorate_timers:as_set(OldPlain) =:= quorate_timers:as_set(Plain),
                 quorate_timer_set:are_set_alike(OldSet, Set)).

once(Timers) -> [{Key, {quorate_timers:at(Timer), none, 0}} || {Key, Timer} <- Timers].

%% Helpers

%% `Check' gets each term with one of the last ten, which may be from before a rollback.
walk(First, Change, Check) ->
    lists:foldl(fun(_, [Last | _] = Recent) ->
                        Next = Change(case rand:uniform(20) of 1 -> pick(Recent); _ -> Last end),
                        Check(pick(Recent), Next),
                        lists:sublist([Next | Recent], 10)
                end, [First], lists:seq(1, ?STEPS)).

new_outbox() -> quorate_outbox:indexed(quorate_outbox:new({1, 0}, none)).

pick(List) -> lists:nth(rand:uniform(length(List)), List).

moment() -> ?NOW + 1000 * rand:uniform(40).

position() -> quorate_outbox:position({1, 1}, 1, delivered, moment()).

item(Key) ->
    Common = #{at => pick([moment(), moment(), held]), since => moment(), reason => <<"why">>,
               failures => pick([0, 0, 1, 3]), pause => pick([35000, 40000, 40000, 20000])},
    maps:merge(Common, fields(Key)).

fields(project) ->
    #{};
fields({send, _, _}) ->
    Queue = #{to => <<>>, messages => lists:duplicate(rand:uniform(4), {{1, 1}, <<>>, 1})},
    pick([Queue, Queue, Queue#{result => <<"refused">>}]);
fields({job, _}) ->
    Signals = #{<<"s">> => lists:duplicate(rand:uniform(3) - 1, <<>>)},
    (pick([#{}, #{at => running}, #{at => queued, queued_at => moment()}, #{at => failed},
           #{result => rand:bytes(rand:uniform(9))},
           #{at => awaiting, wait => #{until => pick([moment(), infinity])},
             signals => Signals}]))#{call => <<>>}.

due_at(#{at := awaiting, wait := #{until := Until}}) -> Until;
due_at(#{at := At}) -> At.

signals(Item) -> length(lists:append(maps:values(maps:get(signals, Item, #{})))).

timer() ->
    {At, Failures} = {moment(), pick([0, 0, 0, 2])},
    pick([cancel, cancel, {At, pick([a, b]), Failures}, {At, a, Failures, {5000, At rem 5000}},
          {At, a, Failures, {cron, {<<"* * * * *">>, <<"Etc/UTC">>, moment()}}}]).
