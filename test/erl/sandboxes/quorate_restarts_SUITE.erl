%% SPDX-License-Identifier: Apache-2.0
%% When the restarts of a lost worker's sandboxes begin, beside creations and without.
-module(quorate_restarts_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0]).
-export([all_begin_while_nothing_is_created/1, beside_creations_they_take_turns/1,
         more_schedulers_run_more/1, a_long_queue_has_long_turns/1,
         slow_ones_hold_up_no_others/1, the_queue_has_a_limit/1]).

all() ->
    [Name || {Name, 1} <- ?MODULE:module_info(exports), Name =/= module_info].

given(Schedulers, Count) ->
    lists:foldl(fun(N, Restarts) -> quorate_restarts:add(#{id => <<N:16>>}, Restarts) end,
                quorate_restarts:created(<<"new">>, 0, quorate_restarts:new(Schedulers)),
                lists:seq(1, Count)).

%% The numbers of those that may begin now.
begun(Now, Restarts) ->
    case quorate_restarts:next(Now, Restarts) of
        {#{id := <<N:16>>}, Next} ->
            {Others, Last} = begun(Now, Next),
            {[N | Others], Last};
        none ->
            {[], Restarts}
    end.

done(N, Restarts) ->
    {restarted, Rest} = quorate_restarts:done(<<N:16>>, Restarts),
    Rest.

%% A whole turn, in which each one runs at once.
quick(Restarts) ->
    case begun(0, Restarts) of
        {[], _} ->
            {[], Restarts};
        {Some, Next} ->
            {Others, Last} = quick(lists:foldl(fun done/2, Next, Some)),
            {[Some | Others], Last}
    end.

all_begin_while_nothing_is_created(_) ->
    ?assertMatch({[1], _}, begun(49, given(2, 100))),
    {All, Restarts} = begun(50, given(2, 100)),
    ?assertEqual(lists:seq(1, 100), All),
    ?assertNot(quorate_restarts:is_idle(Restarts)),
    ?assert(quorate_restarts:is_idle(lists:foldl(fun done/2, Restarts, All))).

beside_creations_they_take_turns(_) ->
    {[[1], [2], [3]], First} = quick(given(2, 7)),
    {other, First} = quorate_restarts:done(<<"another">>, First),
    {created, Created} = quorate_restarts:done(<<"new">>, First),
    {[[4], [5], [6]], Second} = quick(Created),
    ?assertNot(quorate_restarts:is_idle(Second)),
    {[[7]], Third} = quick(quorate_restarts:turn(Second)),
    ?assert(quorate_restarts:is_idle(Third)).

more_schedulers_run_more(_) ->
    ?assertMatch({[[1], [2], [3]], _}, quick(given(1, 20))),
    ?assertMatch({[[1, 2], [3, 4], [5, 6]], _}, quick(given(4, 20))).

a_long_queue_has_long_turns(_) ->
    {Turn, _} = quick(quorate_restarts:turn(given(2, 800))),
    ?assertEqual([[N] || N <- lists:seq(1, 100)], Turn).

slow_ones_hold_up_no_others(_) ->
    {[1], First} = begun(0, given(2, 20)),
    {[], Second} = begun(0, quorate_restarts:turn(First)),
    {[2, 3, 4], Third} = begun(0, quorate_restarts:turn(Second)),
    ?assertMatch({other, _}, quorate_restarts:done(<<1:16>>, Third)),
    Quick = lists:foldl(fun done/2, Third, [2, 3, 4]),
    ?assertMatch({[5], _}, begun(0, quorate_restarts:turn(Quick))).

the_queue_has_a_limit(_) ->
    ?assertMatch({[1, 2, 3, 4, 5, 6], _}, begun(0, given(2, 1030))).
