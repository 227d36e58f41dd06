%% SPDX-License-Identifier: Apache-2.0
%% Processes found by their names, for calls: in the memory of the node, while that is right.
-module(lookups_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% Far less than a read that waits for a majority.
-define(AT_ONCE_MS, 400).
%% ttl_owner_ms, and the last question.
-define(TERM_MS, 2600).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [own_ones_without_a_majority, those_of_others_without_a_majority, a_freed_name_is_not_found,
     a_moved_name_is_seen, it_is_seen_after_the_loss_of_a_member, a_frozen_node_has_no_names,
     a_start_is_refused_for_the_living_only, the_setting_asks_the_cluster,
     a_call_waits_for_the_next_owner, a_request_is_sent_once, calls_have_clear_errors,
     a_start_does_not_go_by_memory].

init_per_suite(Config) ->
    %% A frozen worker is to stay.
    ct_cluster:start(quorate_ct:start(lookups), ["--on-hung-worker", "report"], Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

%% The sandboxes of one case have to run on one node.
init_per_testcase(Case, Config) ->
    Count = case Case of
                own_ones_without_a_majority -> 1;
                a_frozen_node_has_no_names -> 3;
                _ -> 2
            end,
    ct_cluster:workers(ct_cluster:names(Case, Count), #{}, [?MODULE, ct_counter], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% The names end with the lease, the available sandbox continues.
own_ones_without_a_majority(Config) ->
    Context = ?config(context, Config),
    [_, B, C] = ?config(members, Config),
    [W | _] = ?config(workers, Config),
    Named = started(W, {via, quorate, own}),
    Keyed = started(W, {via, quorate_registry, {reg, {own, 1}}}),
    Strong = sandbox_on(W, strong),
    Available = sandbox_on(W, available),
    Vias = [{via, quorate, own}, {via, quorate_registry, {reg, {own, 1}}}, quorate:via(Strong)],
    ok = quorate_ct:kill_member(Context, B),
    ok = quorate_ct:kill_member(Context, C),
    {Took, Answers} = quorate_ct:take_time(fun() ->
        quorate_ct:call(W, ?MODULE, ask_often, [[quorate:via(Available) | Vias]])
    end),
    ?assertEqual([0], lists:usort(Answers)),
    ?assertWithin(?AT_ONCE_MS, Took),
    ?assertMatch({error, _}, quorate_ct:call(W, quorate, whereis, [own])),
    true = quorate_ct:await(over, fun() ->
        not lists:any(fun(Pid) -> quorate_ct:call(W, erlang, is_process_alive, [Pid]) end,
                      [Named, Keyed])
    end),
    [?assertEqual({Via, noproc}, {Via, quorate_ct:call(W, ?MODULE, ask, [Via])})
     || Via <- lists:sublist(Vias, 2)],
    ?assertEqual(0, quorate_ct:call(W, ?MODULE, ask, [quorate:via(Available)])).

those_of_others_without_a_majority(Config) ->
    Context = ?config(context, Config),
    [_, B, C] = ?config(members, Config),
    [W1, W2] = ?config(workers, Config),
    Via = {via, quorate, other},
    Pid = started(W2, Via),
    ok = remembered(W1, other, Pid),
    ok = quorate_ct:kill_member(Context, B),
    ok = quorate_ct:kill_member(Context, C),
    {Took, Answers} = quorate_ct:take_time(fun() ->
        quorate_ct:call(W1, ?MODULE, ask_often, [[Via]])
    end),
    ?assertEqual([0], lists:usort(Answers)),
    ?assertWithin(?AT_ONCE_MS, Took),
    true = quorate_ct:await(over, fun() ->
        quorate_ct:call(W1, ?MODULE, ask, [Via]) =:= noproc
    end).

a_freed_name_is_not_found(Config) ->
    [W1, W2] = ?config(workers, Config),
    Pid = started(W1, {via, quorate, freed}),
    ?assertEqual(Pid, quorate_ct:call(W1, quorate, whereis_name, [freed])),
    ok = quorate_ct:call(W1, quorate, unregister, [freed, Pid]),
    ?assertEqual(undefined, quorate_ct:call(W1, quorate, whereis_name, [freed])),
    Next = started(W2, {via, quorate, freed}),
    ?assertEqual(Next, quorate_ct:call(W1, quorate, whereis_name, [freed])),
    ?assert(quorate_ct:call(W1, erlang, is_process_alive, [Pid])).

%% Both processes live, so nothing but the log tells of the change. The member is asked by a
%% node without the application.
a_moved_name_is_seen(Config) ->
    [W1, W2] = ?config(workers, Config),
    [_, B, _] = ?config(members, Config),
    Pid = started(W2, {via, quorate, moves}),
    Next = started(W2, {via, quorate, next}),
    ok = remembered(W1, moves, Pid),
    Moved = move(moves, Pid, Next, B, Config),
    ok = seen([W1, W2], moves, Next, Moved).

it_is_seen_after_the_loss_of_a_member(Config) ->
    Context = ?config(context, Config),
    [W1, W2] = ?config(workers, Config),
    [A, B, _] = ?config(members, Config),
    Pid = started(W2, {via, quorate, moves}),
    Next = started(W2, {via, quorate, next}),
    ok = remembered(W1, moves, Pid),
    ok = quorate_ct:kill_member(Context, A),
    Moved = move(moves, Pid, Next, B, Config),
    ok = seen([W1, W2], moves, Next, Moved).

%% Its process can't end before it wakes up, and its connection stays.
a_frozen_node_has_no_names(Config) ->
    [W1, W2, W3] = ?config(workers, Config),
    Pid = started(W2, {via, quorate, frozen}),
    ok = remembered(W1, frozen, Pid),
    ok = quorate_ct:signal(maps:get(os_pid, W2), "STOP"),
    true = quorate_ct:await(free, fun() ->
        quorate_ct:call(W3, quorate, whereis, [frozen]) =:= {error, not_found}
    end),
    Next = quorate_ct:call(W3, erlang, spawn, [timer, sleep, [infinity]]),
    {ok, _} = quorate_ct:call(W3, quorate, register, [frozen, Next, #{}]),
    ok = seen([W1], frozen, Next, erlang:monotonic_time(millisecond)),
    ok = quorate_ct:signal(maps:get(os_pid, W2), "CONT").

%% Whoever sees it end may start the next one at once, where the last one is remembered.
a_start_is_refused_for_the_living_only(Config) ->
    [W1, W2] = ?config(workers, Config),
    Via = {via, quorate, mobile},
    _ = lists:foldl(fun(N, {Here, There}) ->
        Pid = started(Here, Via),
        ok = remembered(There, mobile, Pid),
        ?assertEqual({N, {error, {already_started, Pid}}},
                     {N, quorate_ct:call(There, ?MODULE, start, [Via])}),
        ok = quorate_ct:call(Here, gen_server, stop, [Pid]),
        {There, Here}
    end, {W1, W2}, lists:seq(1, 100)).

%% The node has not noticed the end yet.
a_start_does_not_go_by_memory(Config) ->
    [W1, W2] = ?config(workers, Config),
    Via = {via, quorate, unnoticed},
    Pid = started(W2, Via),
    ok = remembered(W1, unnoticed, Pid),
    ok = quorate_ct:call(W1, sys, suspend, [quorate_name_cache]),
    ok = quorate_ct:call(W2, gen_server, stop, [Pid]),
    true = quorate_ct:await(free, fun() ->
        quorate_ct:call(W1, quorate, whereis, [unnoticed]) =:= {error, not_found}
    end),
    ?assertMatch({ok, _}, quorate_ct:call(W1, ?MODULE, start, [Via])).

the_setting_asks_the_cluster(Config) ->
    Context = ?config(context, Config),
    [_, B, C] = ?config(members, Config),
    [W | _] = ?config(workers, Config),
    ok = quorate_ct:call(W, application, stop, [quorate]),
    ok = quorate_ct:call(W, application, set_env, [quorate, lookups, cluster]),
    {ok, _} = quorate_ct:call(W, application, ensure_all_started, [quorate]),
    Pid = started(W, {via, quorate, asked}),
    ?assertEqual(0, quorate_ct:call(W, ?MODULE, ask, [{via, quorate, asked}])),
    ok = quorate_ct:kill_member(Context, B),
    ok = quorate_ct:kill_member(Context, C),
    ?assertEqual(undefined, quorate_ct:call(W, quorate, whereis_name, [asked])),
    _ = quorate_ct:call(W, erlang, exit, [Pid, kill]).

%% quorate:call

a_call_waits_for_the_next_owner(Config) ->
    Context = ?config(context, Config),
    [W1, W2] = ?config(workers, Config),
    Id = <<"called">>,
    {ok, #{worker := Node}} = quorate_ct:call(W1, quorate, create_sandbox, [Id, ct_counter:spec()]),
    {[Owner], [Other]} = lists:partition(fun(#{node := N}) -> N =:= Node end, [W1, W2]),
    [?assertEqual({ok, {ok, N}}, quorate_ct:call(W, quorate, call, [Id, add]))
     || {N, W} <- [{1, Owner}, {2, Other}]],
    ok = quorate_ct:kill_node(Context, Owner),
    %% A request that is sent before this may have been delivered, and fails with `nodedown'.
    true = quorate_ct:await(nodedown, fun() ->
        not lists:member(Node, quorate_ct:call(Other, erlang, nodes, [connected]))
    end),
    ?assertEqual({ok, {ok, 3}}, quorate_ct:call(Other, quorate, call, [Id, add, 20000])),
    ?assertEqual({ok, 3}, quorate_ct:call(Other, quorate, call, [quorate:via(Id), get])),
    ok = quorate_ct:call(Other, quorate, stop_sandbox, [Id]).

%% It ends its process before there is an answer, and then the next one as well if it comes again.
a_request_is_sent_once(Config) ->
    [W1, W2] = ?config(workers, Config),
    Id = <<"once">>,
    {ok, #{epoch := Epoch}} = quorate_ct:call(W1, quorate, create_sandbox, [Id, ct_counter:spec()]),
    [begin
         ?assertMatch({error, {ended, _}}, quorate_ct:call(W, quorate, call, [Id, unknown])),
         ?assertEqual({ok, 0}, quorate_ct:call(W, quorate, call, [Id, get]))
     end || W <- [W1, W2]],
    ?assertMatch({ok, #{epoch := Epoch}}, quorate_ct:call(W1, quorate, sandbox, [Id])),
    ok = quorate_ct:call(W1, quorate, stop_sandbox, [Id]).

calls_have_clear_errors(Config) ->
    [W1, W2] = ?config(workers, Config),
    Call = fun(Args) -> quorate_ct:call(W1, quorate, call, Args) end,
    Via = {via, quorate_registry, {reg, called}},
    ?assertEqual({error, not_found}, Call([Via, get])),
    Pid = started(W2, Via),
    ?assertEqual({ok, 0}, Call([Via, get])),
    ok = quorate_ct:call(W2, sys, suspend, [Pid]),
    ?assertEqual({error, timeout}, Call([Via, get, 100])),
    ok = quorate_ct:call(W2, sys, resume, [Pid]),
    true = quorate_ct:call(W2, erlang, exit, [Pid, kill]),
    ?assertEqual({error, not_found}, Call([Via, get])),
    ?assertEqual({error, not_found}, Call([<<"nobody">>, get])),
    ?assertEqual({error, {badarg, via}}, Call([{via, global, x}, get])),
    ?assertEqual({error, {badarg, timeout}}, Call([<<"nobody">>, get, 0])).

%% On the worker

ask_often(Vias) ->
    [ask(Via) || _ <- lists:seq(1, 100), Via <- Vias].

ask(Via) ->
    try
        gen_server:call(Via, get)
    catch
        exit:{noproc, _} -> noproc;
        exit:{killed, _} -> killed % the lease has ended during the call
    end.

start(Via) ->
    gen_server:start(Via, ct_counter, {#{save => false}, #{state => undefined}}, []).

%% Internals

%% News that come in just now prevent it.
remembered(W, Name, Pid) ->
    true = quorate_ct:await({remembered, Name}, fun() ->
        Pid = quorate_ct:call(W, quorate, whereis_name, [Name]),
        quorate_ct:call(W, quorate_name_cache, find, [Name]) =:= Pid
    end),
    ok.

%% Gives a name to another process, and returns when it was free.
move(Name, Pid, Next, Member, Config) ->
    Client = ?config(client, Config),
    ok = quorate_ct:ask(Client, Member, {consistency_manager, unregister}, [Name, Pid]),
    Free = erlang:monotonic_time(millisecond),
    [W] = [W || #{node := Node} = W <- ?config(workers, Config), Node =:= node(Next)],
    {ok, _} = quorate_ct:call(W, quorate, register, [Name, Next, #{}]),
    Free.

seen(Workers, Name, Pid, Since) ->
    true = quorate_ct:await({seen, Name}, fun() ->
        lists:all(fun(W) -> quorate_ct:call(W, quorate, whereis_name, [Name]) =:= Pid end, Workers)
    end),
    Took = erlang:monotonic_time(millisecond) - Since,
    ct:log("seen after ~b ms", [Took]),
    ?assertWithin(?TERM_MS, Took).

started(W, Via) ->
    {ok, Pid} = quorate_ct:call(W, ?MODULE, start, [Via]),
    Pid.

sandbox_on(W, Mode) ->
    Id = atom_to_binary(Mode),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox, [Id, ct_counter:spec(),
                                                           #{mode => Mode}]),
    Id.
