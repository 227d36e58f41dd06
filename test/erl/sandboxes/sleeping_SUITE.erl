%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes that nobody uses sleep. No call fails, whenever it comes, and nothing that was
%% answered is forgotten.
-module(sleeping_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_cli, [quorate/2]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(AFTER_MS, 200).
-define(CALLERS, 3).
-define(CALLED_MS, 3000).
-define(AT_ONCE, 100).
-define(KILLS, 5).
-define(WAIT_MS, 20000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [sleeps_and_wakes, as_commands, a_call_at_any_moment, the_leader_is_killed_meanwhile,
     many_callers_wake_it_once, who_works_stays_awake, other_options, what_is_refused,
     without_room, its_node_is_killed_meanwhile, all_are_started_again].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(sleeping), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:shared_workers(ct_cluster:names(Case, 2), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% It has no worker and no capacity meanwhile, and continues with its last state.
sleeps_and_wakes(Config) ->
    [W | _] = ?config(workers, Config),
    Need = (options(?AFTER_MS))#{resources => #{cpu => 3000}},
    Since = erlang:monotonic_time(millisecond),
    {ok, _} = create(W, <<"a">>, Need),
    ?assertEqual({ok, {ok, 1}}, call(W, <<"a">>, add)),
    %% It may have slept since its creation.
    {ok, #{epoch := Epoch}} = call(W, <<"a">>, context),
    await_status(W, <<"a">>, sleeping),
    ?assert(erlang:monotonic_time(millisecond) - Since >= ?AFTER_MS),
    {ok, Sandbox} = quorate_ct:call(W, quorate, sandbox, [<<"a">>]),
    ?assertEqual(#{id => <<"a">>, epoch => Epoch, status => sleeping, worker => undefined,
                   pid => undefined}, Sandbox),
    ?assertMatch(#{sandboxes := 1, sandboxes_sleeping := 1, sandboxes_failed := 0},
                 quorate_ct:call(W, quorate, status, [])),
    ?assertEqual([0, 0], [Cpu || #{committed := #{cpu := Cpu}}
                                     <- quorate_ct:call(W, quorate, workers, [])]),
    ?assertMatch({error, {already_exists, #{status := sleeping}}}, create(W, <<"a">>, #{})),
    ?assertEqual({ok, {ok, 2}}, call(W, <<"a">>, add)),
    {ok, #{epoch := Next}} = quorate_ct:call(W, quorate, sandbox, [<<"a">>]),
    ?assert(Next > Epoch),
    %% By hand, by a name, and by all that have it run.
    [begin
         ok = quorate_ct:call(W, quorate, sleep, [<<"a">>]),
         await_status(W, <<"a">>, sleeping),
         ?assertMatch({Function, {ok, #{status := running}}},
                      {Function, quorate_ct:call(W, quorate, Function, [<<"a">> | Args])})
     end || {Function, Args} <- [{wake, []}, {await_sandbox, []}, {ensure_sandbox, [spec()]}]],
    ok = quorate_ct:call(W, quorate, sleep, [<<"a">>]),
    ?assertEqual({ok, 3}, quorate_ct:on(W, fun() ->
        gen_server:call(quorate:via(<<"a">>), add)
    end)),
    ok = quorate_ct:call(W, quorate, sleep, [<<"a">>]),
    await_status(W, <<"a">>, sleeping),
    ok = quorate_ct:call(W, quorate, stop_sandbox, [<<"a">>]),
    ?assertEqual({error, not_found}, call(W, <<"a">>, get)).

%% The same from a shell.
as_commands(Config) ->
    [W | _] = ?config(workers, Config),
    {ok, _} = create(W, <<"n">>, options(infinity)),
    ?assertMatch({0, <<>>, <<>>}, quorate(Config, ["sandbox", "sleep", "n"])),
    await_status(W, <<"n">>, sleeping),
    ?assertMatch({0, <<>>, <<>>}, quorate(Config, ["sandbox", "wake", "n"])),
    ?assertMatch({ok, #{status := running}}, quorate_ct:call(W, quorate, sandbox, [<<"n">>])),
    ok = quorate_ct:call(W, quorate, pin, [<<"n">>]),
    {Refused, <<>>, Why} = quorate(Config, ["sandbox", "sleep", "n"]),
    ?assertNotEqual(0, Refused),
    ?assertMatch({_, _}, binary:match(Why, <<"pinned">>)).

%% Their pauses are about as long as the time after which it sleeps.
a_call_at_any_moment(Config) ->
    [W, V] = ?config(workers, Config),
    {ok, #{epoch := Epoch}} = create(W, <<"b">>, options(100)),
    Counts = counts([{Node, fun() -> calls(<<"b">>) end}
                     || Node <- lists:sublist([W, V, W], ?CALLERS)]),
    ?assertEqual(lists:seq(1, length(Counts)), lists:sort(Counts)),
    {ok, #{epoch := Last}} = quorate_ct:call(W, quorate, sandbox, [<<"b">>]),
    ct:pal("~b calls, from epoch ~b to ~b", [length(Counts), Epoch, Last]),
    ?assert(Last > Epoch).

the_leader_is_killed_meanwhile(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    Workers = ?config(workers, Config),
    {ok, _} = create(hd(Workers), <<"m">>, options(100)),
    Self = self(),
    Caller = spawn_link(fun() ->
        Self ! {self(), counts([{Node, fun() -> calls(<<"m">>) end} || Node <- Workers])}
    end),
    receive after ?CALLED_MS div 3 -> ok end,
    Leader = quorate_ct:await_leader(Client, Members),
    ok = quorate_ct:kill_member(Context, Leader),
    Counts = receive {Caller, All} -> All end,
    _ = quorate_ct:start_member(Context, Leader),
    ?assertEqual(lists:seq(1, length(Counts)), lists:sort(Counts)).

calls(Id) ->
    calls(Id, erlang:monotonic_time(millisecond) + ?CALLED_MS, []).

calls(Id, Until, Counts) ->
    receive after 200 + rand:uniform(300) -> ok end,
    {ok, {ok, Count}} = quorate:call(Id, add, ?WAIT_MS),
    case erlang:monotonic_time(millisecond) < Until of
        true -> calls(Id, Until, [Count | Counts]);
        false -> [Count | Counts]
    end.

many_callers_wake_it_once(Config) ->
    [W, V] = ?config(workers, Config),
    {ok, _} = create(W, <<"c">>, options(infinity)),
    ok = quorate_ct:call(W, quorate, sleep, [<<"c">>]),
    await_status(W, <<"c">>, sleeping),
    Add = fun() ->
        {ok, {ok, Count}} = quorate:call(<<"c">>, add),
        {ok, #{epoch := Epoch}} = quorate:call(<<"c">>, context),
        [{Count, Epoch}]
    end,
    {Took, Answers} = quorate_ct:take_time(fun() ->
        counts([{lists:nth(1 + N rem 2, [W, V]), Add} || N <- lists:seq(1, ?AT_ONCE)])
    end),
    {Counts, Epochs} = lists:unzip(Answers),
    ct:pal("~b callers were answered within ~b ms", [?AT_ONCE, Took]),
    ?assertEqual(lists:seq(1, ?AT_ONCE), lists:sort(Counts)),
    ?assertMatch([_], lists:usort(Epochs)).

%% A timer of its own, here in a linked process, keeps it awake. Checkpoints don't.
who_works_stays_awake(Config) ->
    [W | _] = ?config(workers, Config),
    Often = (options(400))#{checkpoint => #{interval => 30}},
    {ok, #{pid := Pid}} = quorate_ct:call(W, quorate, create_sandbox,
                                          [<<"works">>, {?MODULE, start_ticking, [100]}, Often]),
    {ok, _} = create(W, <<"rests">>, Often),
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox, [<<"tree">>, ct_tree:spec(), Often]),
    await_status(W, <<"rests">>, sleeping),
    await_status(W, <<"tree">>, sleeping),
    receive after 1000 -> ok end,
    ?assertMatch({ok, #{status := running, pid := Pid}},
                 quorate_ct:call(W, quorate, sandbox, [<<"works">>])).

start_ticking(Ms, Context) ->
    {ok, Pid} = ct_counter:start_link(#{save => false}, Context),
    _ = spawn(fun() -> true = link(Pid), tick(Ms) end),
    {ok, Pid}.

tick(Ms) ->
    receive after Ms -> ok end,
    5050 = lists:sum(lists:seq(1, 100)),
    tick(Ms).

other_options(Config) ->
    [W | _] = ?config(workers, Config),
    Change = fun(Options) -> quorate_ct:call(W, quorate, change_sandbox, [<<"d">>, Options]) end,
    {ok, _} = create(W, <<"d">>, #{}),
    ?assertEqual({error, {badarg, no_checkpoint}}, Change(#{sleep_after => 100})),
    ?assertEqual({error, {badarg, sleep_after}}, Change(#{sleep_after => 0})),
    ok = Change(#{checkpoint => #{}}),
    ok = Change(#{sleep_after => 100}),
    await_status(W, <<"d">>, sleeping),
    ok = Change(#{sleep_after => infinity}),
    ?assertEqual({ok, 0}, call(W, <<"d">>, get)),
    receive after 500 -> ok end,
    ?assertMatch({ok, #{status := running}}, quorate_ct:call(W, quorate, sandbox, [<<"d">>])).

what_is_refused(Config) ->
    [#{node := Node} = W | _] = ?config(workers, Config),
    [Member | _] = ?config(members, Config),
    Sleep = fun(Id) -> quorate_ct:call(W, quorate, sleep, [Id]) end,
    ?assertEqual({error, {badarg, no_checkpoint}}, create(W, <<"e">>, #{sleep_after => 1000})),
    ?assertEqual({error, {badarg, no_checkpoint}},
                 quorate_ct:ask(?config(client, Config), Member, {quorate, create_sandbox},
                                [<<"e">>, spec(), #{sleep_after => 1000}])),
    ?assertMatch({error, {badarg, {bad_spec, _}}}, create(W, <<"e">>, options(1))),
    ?assertEqual({error, {badarg, sleep_after}},
                 quorate_ct:ask(?config(client, Config), Member, {quorate, create_sandbox},
                                [<<"e">>, spec(), options(1)])),
    [?assertEqual({error, not_found}, quorate_ct:call(W, quorate, Function, [<<"e">>]))
     || Function <- [sleep, wake]],
    {ok, _} = create(W, <<"e">>, #{}),
    ?assertEqual({error, {badarg, no_checkpoint}}, Sleep(<<"e">>)),
    {ok, _} = create(W, <<"pinned">>, options(infinity)),
    ok = quorate_ct:call(W, quorate, pin, [<<"pinned">>]),
    ok = quorate_ct:call(W, quorate, change_sandbox, [<<"pinned">>, #{sleep_after => 100}]),
    ?assertEqual({error, pinned}, Sleep(<<"pinned">>)),
    {ok, _} = create(W, <<"f">>, options(infinity)),
    ok = Sleep(<<"f">>),
    await_status(W, <<"f">>, sleeping),
    ok = Sleep(<<"f">>),
    ?assertEqual({error, sleeping}, quorate_ct:call(W, quorate, move_sandbox, [<<"f">>, Node])),
    ?assertMatch({ok, #{status := running}}, quorate_ct:call(W, quorate, sandbox, [<<"pinned">>])).

%% It continues sleeping, and the caller learns of it at once.
without_room(Config) ->
    [W | _] = ?config(workers, Config),
    Need = (options(infinity))#{resources => #{cpu => 3000}},
    {ok, _} = create(W, <<"g">>, Need),
    ok = quorate_ct:call(W, quorate, sleep, [<<"g">>]),
    await_status(W, <<"g">>, sleeping),
    [{ok, _} = create(W, Id, Need) || Id <- [<<"h">>, <<"i">>]],
    ?assertEqual({error, no_capacity}, call(W, <<"g">>, get)),
    ?assertMatch({ok, #{status := sleeping}}, quorate_ct:call(W, quorate, sandbox, [<<"g">>])),
    ok = quorate_ct:call(W, quorate, stop_sandbox, [<<"h">>]),
    ?assertEqual({ok, 0}, call(W, <<"g">>, get)).

%% Whether it sleeps then or not, it has what it has answered.
its_node_is_killed_meanwhile(Config) ->
    Context = ?config(context, Config),
    Members = ?config(members, Config),
    [W | _] = ?config(workers, Config),
    Ids = [<<"k", (integer_to_binary(N))/binary>> || N <- lists:seq(1, ?KILLS)],
    Statuses = [begin
                    Killed = quorate_ct:worker(Context, lists:concat([killed, N]), Members,
                                               ?CAPACITY),
                    killed_after(10 * N * N, Id, W, Killed, Context)
                end || {N, Id} <- lists:enumerate(Ids)],
    ct:pal("after the kills: ~p", [Statuses]),
    ?assertEqual([{ok, 1} || _ <- Ids], [call(W, Id, get) || Id <- Ids]).

killed_after(Ms, Id, W, #{node := Node} = Killed, Context) ->
    {ok, #{pid := Pid}} = quorate_ct:call(W, quorate, create_sandbox,
                                          [Id, ct_counter:spec(), options(infinity)]),
    _ = node(Pid) =:= Node
        orelse ({ok, _} = quorate_ct:call(W, quorate, move_sandbox, [Id, Node])),
    {ok, {ok, 1}} = call(W, Id, add),
    ok = quorate_ct:call(W, quorate, sleep, [Id]),
    receive after Ms -> ok end,
    ok = quorate_ct:kill_node(Context, Killed),
    {ok, #{status := Status}} = quorate_ct:call(W, quorate, sandbox, [Id]),
    Status.

%% The log and the states have it.
all_are_started_again(Config) ->
    Context = ?config(context, Config),
    Client = ?config(client, Config),
    Members = ?config(members, Config),
    [W | _] = ?config(workers, Config),
    {ok, _} = create(W, <<"l">>, options(?AFTER_MS)),
    ?assertEqual({ok, {ok, 1}}, call(W, <<"l">>, add)),
    await_status(W, <<"l">>, sleeping),
    [ok = quorate_ct:kill_member(Context, M) || M <- Members],
    {Took, Answer} = quorate_ct:take_time(fun() ->
        quorate_ct:call(W, quorate, call, [<<"l">>, get, 500])
    end),
    ?assertMatch({error, _}, Answer),
    ?assertWithin(3000, Took),
    _ = [quorate_ct:start_member(Context, M) || M <- Members],
    Leader = quorate_ct:await_leader(Client, Members),
    ?assertMatch({ok, #{status := sleeping}},
                 quorate_ct:ask(Client, Leader, {quorate, sandbox}, [<<"l">>])),
    _ = quorate_ct:await_worker(Client, Leader, W),
    ?assertEqual({ok, 1}, call(W, <<"l">>, get)).

%% Internals

%% Nothing but checkpoints has its count.
spec() ->
    ct_counter:spec(#{save => false}).

options(After) ->
    #{checkpoint => #{interval => 3600000}, sleep_after => After}.

create(W, Id, Options) ->
    quorate_ct:call(W, quorate, create_sandbox, [Id, spec(), Options]).

call(W, Id, Request) ->
    quorate_ct:call(W, quorate, call, [Id, Request, ?WAIT_MS]).

await_status(W, Id, Status) ->
    true = quorate_ct:await({Status, Id}, fun() ->
        {ok, #{status := Now}} = quorate_ct:call(W, quorate, sandbox, [Id]),
        Now =:= Status
    end).

%% Runs functions on workers at the same time, and gives what all have returned.
counts(Work) ->
    Self = self(),
    Pids = [spawn_link(fun() -> Self ! {self(), quorate_ct:on(Node, Function)} end)
            || {Node, Function} <- Work],
    lists:append([receive {Pid, Counts} -> Counts end || Pid <- Pids]).
