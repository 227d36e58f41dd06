%% SPDX-License-Identifier: Apache-2.0
%% Sandboxes move to other workers while they are called: no call fails, none is carried out
%% twice, and what was answered is not forgotten.
%% QUORATE_MOVES: how often the called ones move (20).
-module(moving_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_callers, [answers/1, stop/1]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(STATE_SIZE, 65536).
-define(CALLERS, 3).
%% The bar is 50 ms on a machine of its own.
-define(PAUSE_MAX_MS, 1000).
-define(WAIT_MS, 20000).
-define(MANY, 4).
-define(LATE_MS, 150).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [called_all_the_time, called_with_checkpoints, called_by_via, many_are_called,
     callers_are_late, what_is_refused, a_tree_moves, target_is_killed, source_is_frozen,
     unsaved_state_stays, module_forbids, options_change].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(moving), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:shared_workers(ct_cluster:names(Case, 3), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% It saves each count before it says it.
called_all_the_time(Config) ->
    File = filename:join(?config(priv_dir, Config), "owners"),
    moves_while_called(Config, by_id, ct_owner_log:spec(File, ?STATE_SIZE), #{}),
    ?assertEqual([], [Gap || Gap <- ct_owner_log:gaps(File), Gap < 0]).

%% Nothing but the last checkpoint has its count.
called_with_checkpoints(Config) ->
    moves_while_called(Config, by_id, ct_counter:spec(#{save => false}),
                       #{checkpoint => #{interval => 3600000}}).

%% A move waits briefly for callers that have the pid, so a miss is the exception. The counts show
%% that a missed call was not handled.
called_by_via(Config) ->
    Made = moves_while_called(Config, by_via, ct_counter:spec(), #{}),
    Missed = length(Made) - length(answers(Made)),
    ct:pal("~b calls missed the process", [Missed]),
    ?assert(Missed < moves() div 2).

moves_while_called(Config, How, Spec, Options) ->
    [W | _] = Workers = ?config(workers, Config),
    Id = <<"called">>,
    {ok, #{worker := First}} = quorate_ct:call(W, quorate, create_sandbox, [Id, Spec, Options]),
    Callers = [{Worker, quorate_ct:on(Worker, fun() -> start_caller(How, Id) end)}
               || Worker <- lists:sublist(Workers, ?CALLERS)],
    true = lists:foldl(fun(_, From) -> move_on(W, Id, From, Workers) end, First,
                       lists:seq(1, moves())) =/= undefined,
    Made = [quorate_ct:on(Worker, fun() -> stop(Pid) end) || {Worker, Pid} <- Callers],
    All = lists:sort([Count || {_, Count} <- answers(lists:append(Made))]),
    Times = [[Ms || {_, _, Ms} <- Calls] || Calls <- Made],
    %% Each caller waits once in a move.
    Pauses = lists:sort(lists:append([lists:nthtail(max(0, length(T) - moves()), lists:sort(T))
                                      || T <- Times])),
    ct:pal("~b calls, ~b moves, which callers waited for p50 ~b ms, p99 ~b ms, at most ~b ms",
           [length(All), moves() | [at(Percent, Pauses) || Percent <- [50, 99, 100]]]),
    ?assertEqual(lists:seq(1, length(All)), All),
    ?assertWithin(?PAUSE_MAX_MS, lists:last(Pauses)),
    lists:append(Made).

start_caller(How, Id) -> spawn(ct_callers, calls, [How, {Id}, []]).

%% Several at once. That keeps the machine so busy that callers come late.
many_are_called(Config) ->
    [#{node := First} = W | _] = Workers = ?config(workers, Config),
    Ids = [<<"many-", (integer_to_binary(N))/binary>> || N <- lists:seq(1, ?MANY)],
    lists:foreach(fun(Id) ->
        {ok, _} = quorate_ct:call(W, quorate, create_sandbox,
                                  [Id, ct_counter:spec(#{save => false}),
                                   #{checkpoint => #{interval => 3600000}}]),
        ok = quorate_ct:call(W, quorate, pin, [Id]) % else it may move by itself
    end, Ids),
    Callers = [{Worker, quorate_ct:on(Worker, fun() -> start_caller(by_id, Id) end)}
               || Worker <- Workers, Id <- Ids],
    Movers = [spawn_monitor(fun() ->
                  lists:foldl(fun(_, From) -> move_on(W, Id, From, Workers) end, First,
                              lists:seq(1, moves() div 2))
              end) || Id <- Ids],
    [receive {'DOWN', Ref, process, Mover, Why} -> ?assertEqual(normal, Why) end
     || {Mover, Ref} <- Movers],
    All = lists:append([quorate_ct:on(Worker, fun() -> stop(Pid) end)
                        || {Worker, Pid} <- Callers]),
    ct:pal("~b calls", [length(All)]),
    [?assertEqual(lists:seq(1, length(Counts)), lists:sort(Counts))
     || Id <- Ids, Counts <- [[Count || {Called, Count, _} <- All, Called =:= Id]]].

%% They have found the process before the move, and send their requests when nobody would wait
%% for them who doesn't know of them.
callers_are_late(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    {ok, #{worker := From, pid := Pid}} = create(W, <<"late">>, #{}),
    [To | _] = [N || #{node := N} <- Workers, N =/= From],
    Callers = [{Worker, quorate_ct:on(Worker, fun() ->
                   {Caller, _} = spawn_monitor(?MODULE, late_call, [<<"late">>, Pid, self()]),
                   receive {Caller, looked} -> Caller end
               end)} || Worker <- Workers],
    {ok, #{worker := To, pid := Next}} = quorate_ct:call(W, quorate, move_sandbox,
                                                         [<<"late">>, To]),
    Counts = [quorate_ct:on(Worker, fun() -> stop(Caller) end) || {Worker, Caller} <- Callers],
    ?assertEqual([{ok, 1}, {ok, 2}, {ok, 3}], lists:sort(Counts)),
    ?assertEqual(3, quorate_ct:call(W, ct_counter, get, [Next])).

late_call(Id, Pid, Asker) ->
    Way = quorate_ct:await(way, fun() ->
        case quorate_gate:look(Id, Pid) of
            {alive, Found} -> {true, Found};
            unknown -> false % the nodes are still connecting
        end
    end),
    Asker ! {self(), looked},
    %% The owner hides the process when the move begins, and then waits for at most a second.
    true = quorate_ct:await(hidden, fun() ->
        erpc:call(node(Pid), quorate_node_table, child, [Id]) =:= error
    end),
    receive after ?LATE_MS -> ok end,
    Ref = erlang:monitor(process, Pid),
    ok = quorate_gate:send(Way, Pid, {'$gen_call', {self(), Ref}, add}),
    Answer = receive
                 {Ref, Count} -> Count;
                 {'DOWN', Ref, process, _, Why} -> {call_failed, Why}
             end,
    receive {stop, From} -> From ! {self(), Answer} end.

at(Percent, Sorted) ->
    lists:nth(max(1, ceil(length(Sorted) * Percent / 100)), Sorted).

moves() ->
    list_to_integer(os:getenv("QUORATE_MOVES", "20")).

%% Gives the worker that has it then.
move_on(W, Id, From, Workers) ->
    To = lists:nth(rand:uniform(2), [N || #{node := N} <- Workers, N =/= From]),
    {Took, Moved} = quorate_ct:take_time(fun() ->
        quorate_ct:call(W, quorate, move_sandbox, [Id, To, #{timeout => ?WAIT_MS}])
    end),
    ct:log("moved in ~b ms", [Took]),
    ?assertMatch({ok, #{worker := To, status := running}}, Moved),
    receive after 50 -> To end.

what_is_refused(Config) ->
    Context = ?config(context, Config),
    [W, #{node := Other} = Gone | _] = ?config(workers, Config),
    Move = fun(Id, To) -> quorate_ct:call(W, quorate, move_sandbox, [Id, To]) end,
    Need = #{resources => #{cpu => 3000}},
    {ok, #{worker := First, epoch := Epoch}} = create(W, <<"a">>, Need),
    {ok, #{worker := Second}} = create(W, <<"b">>, Need),
    ?assertNotEqual(First, Second),
    ?assertEqual({error, not_found}, Move(<<"nobody">>, Other)),
    ?assertEqual({error, unknown_worker}, Move(<<"a">>, 'nobody@127.0.0.1')),
    ?assertEqual({error, no_capacity}, Move(<<"a">>, Second)),
    ?assertMatch({error, {badarg, worker}}, Move(<<"a">>, 7)),
    %% It is there already, and is left alone.
    ?assertMatch({ok, #{worker := First, epoch := Epoch}}, Move(<<"a">>, First)),
    ok = quorate_ct:kill_node(Context, Gone),
    ok = await_lease_end(W, Other),
    ?assertEqual({error, worker_not_ready}, Move(<<"a">>, Other)).

%% A supervisor can't be suspended, and its children are in the checkpoint.
a_tree_moves(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    {ok, #{worker := From, pid := Pid}} =
        quorate_ct:call(W, quorate, create_sandbox,
                        [<<"tree">>, {ct_tree, start_link, []},
                         #{checkpoint => #{interval => 3600000}}]),
    [To | _] = [N || #{node := N} <- Workers, N =/= From],
    {ok, #{worker := To, pid := Next}} = quorate_ct:call(W, quorate, move_sandbox,
                                                         [<<"tree">>, To]),
    ?assertNotEqual(Pid, Next).

%% The members know of its end before the sandbox stops at the source, which is busy until then.
target_is_killed(Config) ->
    Context = ?config(context, Config),
    [W | _] = Workers = ?config(workers, Config),
    {ok, #{worker := From, pid := Pid}} = create(W, <<"slow">>, #{}),
    {ok, 1} = quorate_ct:call(W, ct_counter, add, [Pid]),
    #{node := To} = Target = hd([T || #{node := N} = T <- Workers, N =/= From, T =/= W]
                                ++ [T || #{node := N} = T <- Workers, N =/= From]),
    [Asker | _] = Workers -- [Target],
    ok = quorate_ct:on(Asker, fun() ->
        Self = self(),
        Hold = fun(Count) -> Self ! held, receive go -> Count end end,
        _ = spawn(sys, replace_state, [Pid, Hold, infinity]),
        receive held -> ok end
    end),
    Tell = self(),
    _ = spawn_link(fun() ->
        Tell ! {moved, quorate_ct:call(Asker, quorate, move_sandbox,
                                       [<<"slow">>, To, #{timeout => 20000}])}
    end),
    true = quorate_ct:await(moving, fun() ->
        case quorate_ct:call(Asker, quorate, sandbox, [<<"slow">>]) of
            {ok, #{moving := true, worker := From}} -> true;
            _ -> false
        end
    end),
    ok = quorate_ct:kill_node(Context, Target),
    ok = await_lease_end(Asker, To),
    go = quorate_ct:call(Asker, erlang, send, [Pid, go]),
    {ok, #{worker := Where, pid := Next}} = receive {moved, Answer} -> Answer end,
    ?assertNotEqual(To, Where),
    ?assertEqual(1, quorate_ct:call(Asker, ct_counter, get, [Next])).

%% It can't end its sandbox. The lease does, and then the target has it, or another one.
source_is_frozen(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    {ok, #{worker := From, epoch := Epoch, pid := Pid}} = create(W, <<"held">>, #{}),
    {ok, 1} = quorate_ct:call(W, ct_counter, add, [Pid]),
    {[#{os_pid := OsPid}], [Asker, #{node := To}]} =
        lists:partition(fun(#{node := N}) -> N =:= From end, Workers),
    ok = quorate_ct:signal(OsPid, "STOP"),
    Moved = quorate_ct:call(Asker, quorate, move_sandbox, [<<"held">>, To, #{timeout => 20000}]),
    {ok, #{epoch := Later, worker := Where, pid := Next}} = Moved,
    ok = quorate_ct:signal(OsPid, "CONT"),
    ?assertNotEqual(From, Where),
    ?assert(Later > Epoch),
    ?assertEqual(1, quorate_ct:call(Asker, ct_counter, get, [Next])).

%% Its callback fails, so the last state would be lost.
unsaved_state_stays(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Options = #{checkpoint => #{interval => 3600000, callback => {?MODULE, no_state}}},
    {ok, #{worker := From, epoch := Epoch, pid := Pid}} = create(W, <<"unsaved">>, Options),
    {ok, 1} = quorate_ct:call(W, ct_counter, add, [Pid]),
    [To | _] = [N || #{node := N} <- Workers, N =/= From],
    ?assertEqual({error, not_moved},
                 quorate_ct:call(W, quorate, move_sandbox, [<<"unsaved">>, To])),
    {ok, Sandbox} = quorate_ct:call(W, quorate, sandbox, [<<"unsaved">>]),
    ?assertMatch(#{worker := From, epoch := Epoch, pid := Pid, status := running}, Sandbox),
    ?assertNot(is_map_key(moving, Sandbox)),
    ?assertEqual({ok, 2}, quorate_ct:call(W, ct_counter, add, [Pid])).

%% This module is asked on the worker that has the sandbox. If it says no, crashes or hangs, the
%% sandbox stays, and its callers continue.
module_forbids(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Before = forbidden(Config),
    Moves = [begin
                 {ok, #{worker := From, pid := Pid}} = create(W, Id, #{allow_move => ?MODULE}),
                 [To | _] = [N || #{node := N} <- Workers, N =/= From],
                 Moved = quorate_ct:call(W, quorate, move_sandbox, [Id, To]),
                 case Moved of
                     {error, not_moved} -> {ok, 1} = quorate_ct:call(W, ct_counter, add, [Pid]);
                     {ok, #{worker := To}} -> ok
                 end,
                 {Id, element(1, Moved)}
             end || Id <- [<<"no">>, <<"crash">>, <<"hang">>, <<"odd">>, <<"yes">>]],
    ?assertEqual([{<<"no">>, error}, {<<"crash">>, error}, {<<"hang">>, error},
                  {<<"odd">>, error}, {<<"yes">>, ok}], Moves),
    ?assertEqual(4, forbidden(Config) - Before),
    ok = quorate_ct:call(W, quorate, change_sandbox, [<<"no">>, #{allow_move => ct_allows}]),
    ?assertEqual({error, {badarg, allow_move}}, create(W, <<"bad">>, #{allow_move => 7})).

-spec allow_move(binary(), node(), node()) -> boolean().
allow_move(Id, From, To) when From =:= node(), From =/= To ->
    case Id of
        <<"no">> -> false;
        <<"crash">> -> error(crashed);
        <<"hang">> -> receive after infinity -> true end;
        <<"odd">> -> maybe;
        <<"yes">> -> true
    end.

forbidden(Config) ->
    lists:sum([maps:get(moves_forbidden, quorate_ct:ask(?config(client, Config), M,
                                                        {quorate, status}, []))
               || M <- ?config(members, Config)]).

%% A sandbox that saves nothing gets checkpoints while it runs, and has them elsewhere, too.
options_change(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Change = fun(Options) ->
        quorate_ct:call(W, quorate, change_sandbox, [<<"changed">>, Options])
    end,
    ?assertEqual({error, not_found}, Change(#{priority => 7})),
    {ok, #{worker := From, pid := Pid}} =
        quorate_ct:call(W, quorate, create_sandbox,
                        [<<"changed">>, ct_counter:spec(#{save => false}), #{rf => 1}]),
    {ok, 1} = quorate_ct:call(W, ct_counter, add, [Pid]),
    ?assertEqual({error, not_found}, quorate_ct:call(W, quorate, get_state, [<<"changed">>])),
    ok = Change(#{checkpoint => #{interval => 50}, resources => #{cpu => 3000}}),
    saved(W, 1),
    ?assertEqual({error, no_capacity}, Change(#{resources => #{cpu => 5000}})),
    ?assertEqual({error, {badarg, checkpoint}}, Change(#{checkpoint => #{interval => 0}})),
    ?assertEqual({error, {badarg, {unknown_option, mode}}}, Change(#{mode => available})),
    %% The list of workers is a member's own copy, which a linearizable read brings up to date.
    {ok, _} = quorate_ct:call(W, quorate, token, []),
    ?assertMatch([#{committed := #{cpu := 3000}}],
                 [N || #{name := Name} = N <- quorate_ct:call(W, quorate, workers, []),
                       Name =:= From]),
    ok = Change(#{rf => 3}),
    true = quorate_ct:await(replicas, fun() ->
        {ok, Replicas} = quorate_ct:call(W, quorate, replicas, [<<"changed">>]),
        length(Replicas) =:= 3
    end),
    %% It is still the same process, and its next one has the options, too.
    {ok, 2} = quorate_ct:call(W, ct_counter, add, [Pid]),
    saved(W, 2),
    [To | _] = [N || #{node := N} <- Workers, N =/= From],
    {ok, #{pid := Next}} = quorate_ct:call(W, quorate, move_sandbox, [<<"changed">>, To]),
    {ok, 3} = quorate_ct:call(W, ct_counter, add, [Next]),
    saved(W, 3).

saved(W, Count) ->
    true = quorate_ct:await({saved, Count}, fun() ->
        case quorate_ct:call(W, quorate, recover_state, [<<"changed">>]) of
            {ok, Count, _} -> true;
            _ -> false
        end
    end).

-spec no_state(pid()) -> no_return().
no_state(_) ->
    exit(no_state).

%% Internals

create(W, Id, Options) ->
    quorate_ct:call(W, quorate, create_sandbox, [Id, ct_counter:spec(), Options]).

await_lease_end(W, Node) ->
    true = quorate_ct:await(lease_ended, fun() ->
        [] =:= [up || #{name := N, up := true} <- quorate_ct:call(W, quorate, workers, []),
                      N =:= Node]
    end),
    ok.
