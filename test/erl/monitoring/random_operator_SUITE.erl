%% SPDX-License-Identifier: Apache-2.0
%% An operator draws commands, mistakes and faults (ct_operator), and leaves many unrepaired, while
%% clients and timers run. After each step two rules must hold:
%%
%% 1. If calls keep failing, due work doesn't run, or work keeps giving up, health warns.
%% 2. If both gates pass, any node can stop, and within 30 s each key that answered answers again.
%%
%% SEED chooses the steps and the kind of site. RUNS takes that many seeds from SEED on, AT_ONCE at
%% a time, each with STEPS steps. Health's times are a fifteenth of the default.
-module(random_operator_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).

-define(WINDOW_MS, 4000).
-define(SAMPLE_MS, 1000).
%% Reports take a few seconds however short the window is.
-define(SLACK_SAMPLES, 10).
%% These last for a documented time after their cause.
-define(LASTING, [leader_changes, deployment_failed, final_checkpoints_missing, work_given_up]).
%% These say nothing about failing calls or late work, so they must not hide a missing warning.
-define(UNRELATED, [cordon_blocks_failover, no_spare_capacity, work_held, drain_stuck,
                    node_certificate_ends, node_certificate_expired, postgres_cannot_connect
                    | ?LASTING]).

suite() -> [{timetrap, {minutes, 5 * number("RUNS", 1)}}].

all() -> [both_rules_hold].

both_rules_hold(Config) ->
    Seeds = lists:seq(number("SEED", 1), number("SEED", 1) + number("RUNS", 1) - 1),
    Run = fun(Seed) ->
        try run(Seed, Config)
        catch Class:Reason:Stack -> {Seed, Class, Reason, lists:sublist(Stack, 4)}
        end
    end,
    ?assertEqual([], [Failure || Failure <- test_release:each(Run, Seeds, number("AT_ONCE", 2)),
                                 Failure =/= ok]).

run(Seed, Config) ->
    _ = rand:seed(exsss, Seed),
    _ = put(seed, Seed),
    Kind = #{members => lists:nth(Seed rem 2 + 1, [standalone, embedded]),
             store => lists:nth(Seed div 2 rem 2 + 1, [disk, postgres]),
             tls => Seed rem 3 =:= 0, window_ms => ?WINDOW_MS},
    say("~0p", [Kind]),
    Site = ct_site:open(random_operator, Kind),
    try
        Run = lists:foldl(fun step/2, ct_operator:open(Site), lists:seq(1, number("STEPS", 4))),
        recovers(ct_operator:undo_all(Run))
    after
        ct_site:close(Site, filename:join(?config(priv_dir, Config), integer_to_list(Seed)))
    end.

%% Each step draws from a seed of its own, since what the gates decide may differ between runs.
step(Number, Before) ->
    _ = rand:seed(exsss, {get(seed), Number, 0}),
    Action = ct_operator:draw(Before),
    say("step ~b: ~0p", [Number, Action]),
    Run = ct_operator:act(Action, Before),
    _ = sample(Run),
    ok = watch(Run, #{}, 1),
    stop_if_allowed(Run).

%% The first rule

%% `Lasted' has the samples in a row in which each symptom was seen.
watch(Run, Lasted, Number) ->
    timer:sleep(?SAMPLE_MS),
    Now = maps:from_list([{Symptom, maps:get(Symptom, Lasted, 0) + 1} || Symptom <- sample(Run)]),
    Warnings = case map_size(Now) of 0 -> []; _ -> warnings(Run) end,
    case maps:filter(fun(Symptom, _) -> explanations(Symptom, Warnings) =:= [] end, Now) of
        %% A call that hangs shows only after its timeout.
        Open when map_size(Open) =:= 0, map_size(Now) > 0 orelse Number >= 3 ->
            say("~0p, and health has ~0p", [maps:keys(Now), Warnings]);
        Open ->
            Silent = maps:filter(fun(Symptom, Count) -> Count > limit(Symptom) end, Open),
            ?assertEqual(#{}, Silent, {no_warning, map_get(faults, Run)}),
            watch(Run, Now, Number + 1)
    end.

explanations({gave_up, _}, Warnings) -> [Each || Each <- Warnings, Each =:= work_given_up];
explanations(_, Warnings) -> Warnings -- ?UNRELATED.

%% The two minutes of the rule are two windows. Work counts once it is late by as much.
limit({late, _}) -> 4 * ?WINDOW_MS div ?SAMPLE_MS + ?SLACK_SAMPLES;
limit(_) -> 2 * ?WINDOW_MS div ?SAMPLE_MS + ?SLACK_SAMPLES.

%% Returns the symptoms since the last sample. These failures are well above health's thresholds.
sample(#{nodes := Nodes} = Run) ->
    Events = [{Name, on(Node, fun ct_shop:take_events/0)} || #{name := Name} = Node <- Nodes],
    Sum = fun(Names) -> lists:sum([maps:get(N, Its, 0) || {_, Its} <- Events, N <- Names]) end,
    [{calls, Name} || {Name, #{failed := Failed} = Its} <- Events, Failed >= 3,
                      12 * Failed >= Failed + maps:get(answered, Its, 0)]
        ++ [{late, Clock} || Clock <- ct_operator:clocks(Run), Sum([Clock]) =:= 0]
        ++ [{late, message} || Sum([slow_message]) > 0]
        ++ [{gave_up, cast} || Sum([{gave_up, cast}]) > 0]
        ++ [{gave_up, job} || 2 * Sum([{gave_up, job}]) > Sum([{job, clock}, {job, mill}])].

%% The second rule

stop_if_allowed(#{site := Site, nodes := Nodes} = Run) ->
    Asked = ct_operator:pick(Nodes),
    Victim = victim(Run),
    Drawn = ct_operator:pick(["KILL", "TERM", "TERM", "TERM"]),
    case first_refusal(Site, Asked, [{"tolerance", 3}, {"starts", 10}]) of
        none ->
            Signal = once(Drawn),
            Keys = [Each || {_, Key} = Each <- answering(Asked, ct_operator:keys()),
                            not ct_operator:may_be_stranded(Key, Victim, Run)],
            say("both gates pass; ~s to ~s, with ~b keys", [Signal, map_get(name, Victim),
                                                           length(Keys)]),
            Answer = fun(Others) -> await_answers(hd(Others), Keys, Run) end,
            ct_operator:restart(Victim, Signal, Answer, Run);
        Text ->
            say("~ts", [string:trim(Text)]),
            Run
    end.

first_refusal(_, _, []) ->
    none;
first_refusal(Site, Node, [{Condition, Seconds} | Gates]) ->
    case ct_site:gate(Site, Node, Condition, Seconds) of
        {0, _} -> first_refusal(Site, Node, Gates);
        {75, Text} -> Text
    end.

%% The stop of a cordoned node would prove little.
victim(#{nodes := Nodes, faults := Faults}) ->
    Cordoned = [Name || {Command, Names} <- Faults, Command =:= cordon orelse Command =:= drain,
                        Name <- Names],
    case [Node || #{name := Name} = Node <- Nodes, not lists:member(Name, Cordoned)] of
        [] -> ct_operator:pick(Nodes);
        Open -> ct_operator:pick(Open)
    end.

%% Several crashes in a row rightly put sandboxes into quarantine.
once("KILL") -> case put(has_killed, true) of undefined -> "KILL"; true -> "TERM" end;
once(Signal) -> Signal.

%% A write may need a connection that a read doesn't need.
answering(Node, Keys) ->
    Answers = on(Node, fun() ->
        ct_fleet:each(fun({server, Key}) -> ct_shop:call(server, Key, add, 2000);
                         ({How, Key}) -> ct_shop:call(How, Key, get, 2000)
                      end, Keys)
    end),
    [Key || {Key, {ok, _}} <- lists:zip(Keys, Answers)].

await_answers(Node, Keys, Run) ->
    Began = erlang:monotonic_time(millisecond),
    await_answers(Node, Keys, Run, Began),
    ?assertWithin(30000, erlang:monotonic_time(millisecond) - Began),
    ok.

await_answers(Node, Keys, Run, Began) ->
    case Keys -- answering(Node, Keys) of
        [] ->
            ok;
        Silent ->
            erlang:monotonic_time(millisecond) < Began + 45000
                orelse error({no_answer, Silent, map_get(faults, Run)}),
            timer:sleep(200),
            await_answers(Node, Silent, Run, Began)
    end.

%% The end

recovers(#{nodes := [Node | _]} = Run) ->
    ok = await_answers(Node, ct_operator:keys(), Run),
    true = await(healthy, fun() ->
        _ = sample(Run),
        timer:sleep(?SAMPLE_MS),
        Left = sample(Run) ++ (warnings(Run) -- ?LASTING),
        say("all is undone; left: ~0p", [Left]),
        Left =:= []
    end),
    ok.

%% Helpers

%% Any member has to know.
warnings(#{site := Site, nodes := Nodes}) -> ct_site:warnings(Site, lists:last(Nodes)).

say(Format, Args) -> ct:pal("seed ~b: " ++ Format, [get(seed) | Args]).

number(Variable, Default) -> list_to_integer(os:getenv(Variable, integer_to_list(Default))).
