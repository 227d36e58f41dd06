%% SPDX-License-Identifier: Apache-2.0
%% The stop budget against a model of the log, with messages that are lost and reordered.
-module(quorate_stop_budget_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(BASE, 1000).

all() ->
    [it_never_exceeds_what_the_leader_waits_for, it_has_a_cap, a_cpu_limit_makes_it_longer,
     a_new_lease_has_no_extension, older_clusters_limit_no_start].

it_never_exceeds_what_the_leader_waits_for(_) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Start = #{budget => attached(1000), log => {0, 0}, under_way => [], extended => 0},
    #{extended := Extended} = lists:foldl(fun(Clock, Model) ->
        #{budget := Budget, log := {Committed, _}} = Next = step(rand:uniform(3), Clock, Model),
        {Ms, kill} = quorate_stop_budget:limit(Budget),
        ?assert(Ms =< ?BASE + Committed),
        maps:update_with(extended, fun(Count) -> Count + min(1, Ms - ?BASE) end, Next)
    end, Start, lists:seq(1, 30000)),
    ?assert(Extended > 1000).

step(1, Clock, #{budget := Budget, under_way := Messages} = Model) ->
    Processes = lists:nth(rand:uniform(3), [1000, 100000, 400000]),
    {#{stop_extension := Ms}, Budget1} =
        quorate_stop_budget:request(Clock, quorate_stop_budget:follow(Processes, Budget)),
    Model#{budget := Budget1, under_way := lists:sublist([{extend, Ms, Clock} | Messages], 6)};
step(_, _, #{under_way := []} = Model) ->
    Model;
step(_, _, #{under_way := Messages} = Model) ->
    Message = lists:nth(rand:uniform(length(Messages)), Messages),
    deliver(Message, Model#{under_way := lists:delete(Message, Messages)}).

deliver({extend, Ms, Clock}, #{log := {_, Renewed} = Log, under_way := Messages} = Model) ->
    {Committed, Newest} = Log1 = if Clock >= Renewed -> {Ms, Clock}; true -> Log end,
    Model#{log := Log1, under_way := [{renewed, Committed, Newest} | Messages]};
deliver({renewed, Ms, Clock}, #{budget := Budget} = Model) ->
    Model#{budget := quorate_stop_budget:renewed(#{stop_extension => Ms, clock => Clock}, Budget)}.

it_has_a_cap(_) ->
    Budget = granted(100000000, attached(1000)),
    ?assertEqual({?BASE + 60000, kill}, quorate_stop_budget:limit(Budget)),
    ?assert(quorate_stop_budget:covers(quorate_stop_budget:processes_max(Budget), Budget)),
    ?assertNot(quorate_stop_budget:covers(100000000, Budget)).

a_cpu_limit_makes_it_longer(_) ->
    ?assertEqual({6400, kill}, quorate_stop_budget:limit(granted(100000, attached(8000)))),
    ?assertEqual({25600, kill}, quorate_stop_budget:limit(granted(100000, attached(250)))).

a_new_lease_has_no_extension(_) ->
    Budget = quorate_stop_budget:attached((body())#{incarnation := <<2:128>>, clock := -1},
                                          granted(100000, attached(1000))),
    ?assertEqual({?BASE, kill}, quorate_stop_budget:limit(Budget)),
    ?assertNot(quorate_stop_budget:covers(100000, Budget)).

older_clusters_limit_no_start(_) ->
    lists:foreach(fun({Unknown, Limit}) ->
        Attached = quorate_stop_budget:attached(maps:without(Unknown, body()),
                                                quorate_stop_budget:new(1000)),
        Budget = quorate_stop_budget:follow(1000000, Attached),
        ?assert(quorate_stop_budget:covers(1000000, Budget)),
        ?assertEqual({#{}, Budget}, quorate_stop_budget:request(1, Budget)),
        ?assertEqual(Limit, quorate_stop_budget:limit(Budget))
    end, [{[stop_extension], {?BASE, kill}},
          {[stop_extension, stop_budget, on_hung_worker], none}]).

body() ->
    #{incarnation => <<1:128>>, clock => 0, stop_budget => ?BASE, stop_extension => 0,
      on_hung_worker => kill}.

attached(Cpu) -> quorate_stop_budget:attached(body(), quorate_stop_budget:new(Cpu)).

granted(Processes, Budget) ->
    {Request, Asked} =
        quorate_stop_budget:request(1, quorate_stop_budget:follow(Processes, Budget)),
    quorate_stop_budget:renewed(Request#{clock => 1}, Asked).
