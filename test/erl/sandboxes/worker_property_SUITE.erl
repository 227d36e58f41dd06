%% SPDX-License-Identifier: Apache-2.0
%% Random sequences of calls, explicit writes, checkpoints, crashes, moves, sleep and stops, on real
%% nodes, against the model of ct_worker_model. PropEr shrinks a sequence that fails.
%% SEED chooses the sequences, QUORATE_SEQUENCES multiplies their number.
-module(worker_property_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(proper_types, [elements/1, frequency/1, list/1, resize/2]).

suite() ->
    [{timetrap, {minutes, 10}}].

all() ->
    [servers, paused_checkpoints, trees, stopping_nodes, long_calls, ending_majority].

init_per_suite(Config) ->
    ct_worker_cluster:start(property, Config).

end_per_suite(Config) ->
    ct_worker_cluster:stop(Config).

servers(Config) -> check(12, [server, manual], [], Config).

paused_checkpoints(Config) -> check(16, [gated], [], Config).

trees(Config) -> check(8, [tree], [], Config).

%% The following stops take longer, so each sequence ends with just one of them.
stopping_nodes(Config) ->
    check(6, [server, gated, manual, tree],
          [frequency([{1, {stop, elements([node, last_node]), during()}},
                      {1, {stop, last_node, call_to_neighbour}}])], Config).

long_calls(Config) ->
    check(1, [server, tree], [{stop, node, long_call}], Config).

ending_majority(Config) ->
    check(1, [server, tree], [{change, add}, {stop, majority, during()}], Config).

check(Count, Forms, Last, Config) ->
    Scenario = {elements(Forms), frequency([{1, 5}, {3, 3600000}]), resize(8, list(motif())), Last},
    Property = proper:forall(Scenario, fun({Form, Interval, Motifs, Stop}) ->
        Steps = lists:append(Motifs) ++ Stop ++ [crash],
        Result = ct_worker_cluster:run(Form, Interval, Steps, Config),
        _ = Result =:= ok orelse ct:log("~p, ~p: ~p~n~p", [Form, Interval, Steps, Result]),
        Result =:= ok
    end),
    Seed = {number("SEED"), Count, length(Forms)},
    Seeded = proper:setup(fun() -> ok = proper_arith:rand_start(Seed), fun() -> ok end end,
                          Property),
    Options = [{numtests, Count * number("QUORATE_SEQUENCES")}, {max_shrinks, 5}, quiet],
    ?assertEqual(true, proper:counterexample(Seeded, Options)).

number(Variable) ->
    list_to_integer(os:getenv(Variable, "1")).

%% A step, or some steps around a random one. Single steps would rarely overlap a checkpoint with a
%% write, or return to the state of the last checkpoint.
motif() ->
    frequency([{4, [step()]},
               {1, [pause, write(), resume, ending()]},
               {1, [checkpoint, {elements([change, save]), toggle}, elements([pause, resume]),
                    {change, toggle}, ending()]}]).

step() ->
    frequency([{4, write()}, {2, elements([checkpoint, pause, resume])}, {4, ending()}]).

write() -> {elements([change, save]), elements([add, toggle])}.

ending() ->
    frequency([{1, crash}, {1, callee_stops}, {4, {stop, elements([move, sleep]), during()}}]).

during() ->
    frequency([{4, nothing}, {1, deferred_reply}, {1, slow_call}, {2, calls_by_pid}]).
