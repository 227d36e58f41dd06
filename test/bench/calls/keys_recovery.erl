%% SPDX-License-Identifier: Apache-2.0
%% The phase `recover' of test/bench/keys. Each state has two replicas, so the loss of one of three
%% members takes the majority of most states. Then a second member is lost.
-module(keys_recovery).
-export([run/1]).
-import(keys_bench, [beside/2, number/2, row/3, watch/2]).
-import(keys_cluster, [ask/2, await/1, key/1, sum/2]).

-define(SAMPLES, 200).

run(#{nodes := [Leader, Second, Lost]} = All) ->
    Busy = spawn_opt(fun Spin() -> Spin() end, [{priority, low}]),
    keys_cluster:delete_node(Lost),
    C = All#{nodes := [Leader, Second]},
    recover_states(C, Lost),
    keys_cluster:delete_node(Leader),
    keys_cluster:kill(Second),
    Next = recover_apply(C#{nodes := [Second]}),
    exit(Busy, kill),
    Next.

metric(Name, #{nodes := [First | _]}) -> maps:get(Name, calls_kit:metrics(First)).

recover_states(#{nodes := [Leader | _], keys := Keys} = C, #{name := Lost}) ->
    %% Until its lease has ended, a called key may be placed on the lost worker.
    await(fun() -> metric(states_unreachable, C) > 0 andalso metric(workers, C) =:= 2 end),
    {Unreachable, Loads} = {metric(states_unreachable, C), metric(sandbox_loads_total, C)},
    Recover = fun() ->
        _ = keys_cluster:command(C, ["recover", "states", "--yes",
                                     "quorate-" ++ Lost ++ "@127.0.0.1"]),
        await(fun() -> metric(states_unreachable, C) + metric(states_moving, C) =:= 0 end)
    end,
    Call = fun() ->
        Key = key(rand:uniform(Keys)),
        {Us, 1} = calls_kit:call(Leader, timer, tc, [keys_cluster, ask, [Key, get]]),
        timer:sleep(20),
        [Us]
    end,
    {{{RecoverUs, ok}, Times}, _, Cpu, Heap} =
        watch(C, fun() -> beside(fun() -> timer:tc(Recover) end, Call) end),
    Seconds = RecoverUs / 1.0e6,
    row("recover states", "~b keys in ~.1f s, ~b a second; members: cpu ~.1f s, peak heap ~b MB",
        [Unreachable, Seconds, round(Unreachable / Seconds), Cpu, Heap]),
    row("  called keys", "~b, the slowest in ~b ms; ~b keys were loaded",
        [length(Times), lists:max(Times) div 1000, metric(sandbox_loads_total, C) - Loads]).

%% The plan reads every state, and the recovered member compares all entries with its log.
recover_apply(#{nodes := [#{name := [$n | Number]} = Old], keys := Keys} = C) ->
    Dir = calls_kit:dir(Old),
    Plan = offline("recover plan", ["plan", Dir, "-o", "json"]),
    Keys = number("kept", Plan) + number("maybe_older", Plan),
    {match, [Cluster]} = re:run(Plan, "\"cluster\": *\"(\\w+)", [{capture, [1], list}]),
    _ = offline("recover apply", ["apply", Dir, "--cluster", Cluster]),
    Node = keys_cluster:node(list_to_integer(Number), C),
    Next = C#{nodes := [Node]},
    {_, Seconds, _, Heap} = watch(Next, fun() ->
        await(fun() -> is_list(calls_kit:call(Node, quorate, sandboxes, [#{limit => 1}])) end),
        keys_cluster:settle(Next)
    end),
    Keys = sum(sandboxes, Next),
    row("the recovered member", "has all ~b keys; ~b are awake after ~.1f s; peak heap ~b MB",
        [Keys, Keys - sum(sandboxes_sleeping, Next), Seconds, Heap]),
    Check = fun(I) -> 1 = ask(key(I * Keys div ?SAMPLES), get) end,
    _ = servers_load:run([Node], 16, ?SAMPLES, Check),
    Next.

offline(Title, Words) ->
    {Us, {Output, Cpu, Heap}} = timer:tc(keys_cluster, run, [["recover" | Words], "RssAnon"]),
    row(Title, "~.1f s; cpu ~.1f s, peak heap ~b MB", [Us / 1.0e6, Cpu, Heap]),
    Output.
