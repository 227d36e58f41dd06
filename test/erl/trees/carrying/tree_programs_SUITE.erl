%% SPDX-License-Identifier: Apache-2.0
%% Runs seeded random programs of timers, cancellations, monitors and casts twice: undisturbed, and
%% with a stop and a start after each step. Each process must receive the same.
%%
%% The result doesn't depend on the machine's speed: a message is labeled with its origin, and only
%% messages of one origin have an order. Only timers of an hour are canceled. ct_random_waits has
%% the programs of trees.
-module(tree_programs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_waiter, [child/3]).
-import(ct_trees, [call/2]).

-include("../ct_trees.hrl").

-define(NAMES, [a, b, c]).
-define(HOUR, 3600000).
-define(SPAN_MS, 60).
-define(DEPTH, 12).

cases() -> [durable_moves, durable_kills, moves_change_nothing].

durable_moves(Config) -> durable(graceful, Config).

durable_kills(Config) -> durable(kill, Config).

durable(Move, Config) ->
    ok = ct_elixir:load(Config),
    [ct_trees:on_node(Config, fun() ->
         {module, _} = code:ensure_loaded(ct_waiting),
         rand:seed(exsss, erlang:phash2({Move, Seed})),
         Program = ct_random_waits:draw(case Seed rem 5 of 0 -> large; _ -> small end),
         ?assertEqual({Seed, ct_random_waits:run(Program, plain, Move)},
                      {Seed, ct_random_waits:run(Program, tree, Move)}, element(1, Program))
     end) || Seed <- seeds("5")].

seeds(DefaultRuns) ->
    [First, Runs] = [list_to_integer(os:getenv(Key, Default))
                     || {Key, Default} <- [{"SEED", "1"}, {"RUNS", DefaultRuns}]],
    lists:seq(First, First + Runs - 1).

%% Each scheduler fires its own timers, so two timers have an order only if there is one scheduler.
moves_change_nothing(Config) ->
    ok = restart_with_one_scheduler(?config(node, Config)),
    [ct_waits:on_node(Config, fun() ->
         rand:seed(exsss, Seed),
         Program = program(1, []),
         Undisturbed = run(Program, fun() -> ok end),
         ?assertEqual({Seed, Undisturbed}, {Seed, run(Program, fun ct_trees:cycle/0)})
     end) || Seed <- seeds("3")].

%% A running Quorate has a process that is bound to the second scheduler (quorate_overrun).
restart_with_one_scheduler(Node) ->
    quorate_ct:on(Node, fun() ->
        Bound = [monitor(process, Pid) || Pid <- processes(),
                                          {_, {quorate_overrun, _, _}}
                                              <- [process_info(Pid, initial_call)]],
        ok = application:stop(quorate),
        [receive {'DOWN', Ref, process, _, _} -> ok end || Ref <- Bound],
        _ = erlang:system_flag(schedulers_online, 1),
        {ok, _} = application:ensure_all_started(quorate),
        ok
    end).

%% Programs. `Open' has the steps that end a timer or monitor.

program(N, _) when N > 24 ->
    [];
program(N, Open) ->
    Name = pick(?NAMES),
    case rand:uniform(6) of
        1 ->
            [{Name, [{keep, N, {pick([timer, start_timer]), ?HOUR, N}}]}
             | program(N + 1, [{Name, [{cancel, N}]} | Open])];
        2 ->
            [{Name, {join, N}} | program(N + 1, [{Name, pick([{kill, N}, {leave, N}])} | Open])];
        Kind when Kind =< 4, Open =/= [] ->
            Step = pick(Open),
            [Step | program(N + 1, Open -- [Step])];
        _ ->
            Times = lists:uniq([5 * rand:uniform(?SPAN_MS div 5) || _ <- [1, 2, 3, 4]]),
            [{Name, [timer({N, Ms}) || Ms <- lists:sort(Times)] ++ chain({N, cast}, ?DEPTH)}
             | program(N + 1, Open)]
    end.

timer({_, Ms} = Label) ->
    Message = {do, Label, chain(Label, rand:uniform(3) - 1)},
    pick([{timer, Ms, Message}, {keep, Label, {timer, Ms, Message}},
          {keep, Label, {start_timer, Ms, Message}}]).

chain(_, 0) ->
    [];
chain(Origin, Left) ->
    Message = {do, {Origin, Left}, [{sleep, 2} | chain(Origin, Left - 1)]},
    [pick([{send, Message}, {send, Message}, {cast, pick(?NAMES), Message}])].

pick(List) -> lists:nth(rand:uniform(length(List)), List).

%% Returns what each process has received by its origin, both as logged and as witnessed, and the
%% timers that are left.
run(Program, Move) ->
    ct_waits:create([child(Name, [{timer, ?HOUR, {tick, Name}}], #{}) || Name <- ?NAMES]),
    Members = lists:foldl(fun(Step, Acc) -> Next = step(Step, Acc), Move(), Next end, #{}, Program),
    Later = os:system_time(millisecond) + ?HOUR div 2,
    ?awaitMatch([], [Each || {Type, _, Due} = Each <- ct_waits:waits(),
                             Type =:= mail orelse Due < Later]),
    Logged = [{Name, Message} || Name <- ?NAMES, Message <- ct_trees:state(Name)],
    Result = {by_origin(Logged), by_origin(ct_waits:flush()), ct_trees:problems(),
              lists:sort(quorate_tree_terms:mask(ct_waits:awaited()))},
    ct_trees:remove(),
    lists:foreach(fun ct_trees:kill/1, maps:values(Members)),
    Result.

step({Name, {join, N}}, Members) ->
    Pid = ct_waits:member(),
    step({Name, [{keep, N, {monitor, Pid}}]}, Members#{N => Pid});
step({Name, {leave, N}}, Members) ->
    step({Name, {kill, N}}, step({Name, [{demonitor, N}]}, Members));
step({_, {kill, N}}, Members) ->
    ok = ct_trees:kill(map_get(N, Members)),
    Members;
step({Name, Steps}, Members) ->
    ok = call(Name, Steps),
    Members.

by_origin(Received) ->
    maps:groups_from_list(fun({Name, {Origin, _}}) when Origin =/= down -> {Name, Origin};
                             (Other) -> Other
                          end, Received).
