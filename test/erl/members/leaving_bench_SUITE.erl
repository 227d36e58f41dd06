%% SPDX-License-Identifier: Apache-2.0
%% Measures graceful stops: QUORATE_BENCH_ONLY=leaving make bench
-module(leaving_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

-define(TASKS, 180).

suite() ->
    [{timetrap, {minutes, 9}}].

all() ->
    [handover, tasks_at_sigterm, restarts_of_many_nodes].

init_per_suite(Config) ->
    [{context, quorate_ct:start(leaving_bench)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% The members are standalone, so that the time has no last checkpoints in it.
handover(Config) ->
    Context = ?config(context, Config),
    States = list_to_integer(os:getenv("STATES", "10000")),
    Voters = quorate_ct:members(Context, ["m1", "m2", "m3"], ["--voters", "3"]),
    Standbys = [ct_fleet:joiner(Context, Name, hd(Voters), []) || Name <- ["m4", "m5", "m6"]],
    Worker = quorate_ct:worker(Context, "w", Standbys, #{}),
    ok = ct_fleet:fill(Worker, States),
    ok = ct_fleet:save_all(Worker, States, rand:bytes(4096)),
    Times = [begin
                 {Ms, 0} = quorate_ct:take_time(fun() ->
                     quorate_ct:stop_member(Context, Voter, "TERM")
                 end),
                 Ms
             end || Voter <- Voters],
    %% The last successor has all replicas, but they count only when it has checked them.
    true = quorate_ct:await(complete_states, fun() ->
        #{states_unreachable := 0, states_moving := 0, states_complete := Complete} =
            quorate_ct:call(Worker, quorate, status, []),
        Complete =:= States
    end, 60000),
    ct:print("~b states of 4 KiB, from SIGTERM to the exit: ~w ms", [States, Times]).

%% One of three nodes stops while all servers run a task of 3 s.
tasks_at_sigterm(Config) ->
    [Caller, _, #{node := Name} = Stopped] =
        ct_fleet:form(?config(context, Config), ["t1", "t2", "t3"], []),
    Each = fun(Request) ->
        quorate_ct:on(Caller, fun() ->
            test_release:each(fun(Key) -> {ok, _} = ct_server:call(Key, Request) end,
                              lists:seq(1, ?TASKS))
        end)
    end,
    _ = Each({add, saved}),
    Task = {async, task, fun() -> timer:sleep(3000) end},
    Places = Each({run, fun(_, Items) -> {reply, node(), Items, [Task]} end}),
    {Ms, ok} = quorate_ct:take_time(fun() -> ct_fleet:stop([Stopped]) end),
    ok = timer:sleep(3000),
    Killed = length([killed || {ok, [saved]} <- Each(items)]),
    ct:print("~b tasks of 3 s, ~b on the node that stops: ~b killed, exit after ~b ms",
             [?TASKS, length([Node || {ok, Node} <- Places, Node =:= Name]), Killed, Ms]),
    0 = Killed.

restarts_of_many_nodes(Config) ->
    Context = ?config(context, Config),
    Count = list_to_integer(os:getenv("NODES", "25")),
    First = ct_fleet:form(Context, ["n1", "n2", "n3"], []),
    ok = ct_fleet:fill(hd(First), 100),
    Nodes = lists:foldl(fun(N, Others) ->
        Others ++ [element(2, start(Context, "n" ++ integer_to_list(N), Others))]
    end, First, lists:seq(4, Count)),
    {Times, Last} = lists:mapfoldl(fun(_, [#{name := Name} = Node | Others]) ->
        ok = ct_fleet:stop([Node]),
        {Ms, Again} = start(Context, Name, Others),
        {Ms, Others ++ [Again]}
    end, Nodes, Nodes),
    ok = ct_fleet:kept(hd(Last), 100),
    ct:print("~b nodes, from the start of the application to ready: ~w ms", [Count, Times]).

start(Context, Name, Others) ->
    Node = ct_nodes:boot(Context, Name),
    [true = quorate_ct:call(Node, net_kernel, connect_node, [Other]) || #{node := Other} <- Others],
    quorate_ct:take_time(fun() ->
        Node = ct_nodes:run_application(Node, [{found, false}]),
        true = quorate_ct:await({ready, Name}, fun() ->
            element(1, ct_fleet:cli(Context, Node, ["probe", "ready"])) =:= 0
        end, 60000),
        Node
    end).
