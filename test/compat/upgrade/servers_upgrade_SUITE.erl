%% SPDX-License-Identifier: Apache-2.0
%% Three nodes of the last release are upgraded one after another, while servers with request ids,
%% timers and history are called, and others are evicted. One node goes back and forward again. Two
%% more workers, one of each version, make the calls and run servers too.
-module(servers_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(BUSY, ["busy 1", "busy 2", "busy 3"]).
%% It gets one version of its state in each round.
-define(DIARY, "diary").
%% It sleeps with a timer when a node is restarted.
-define(SLEEPER, "sleeper").
-define(WAIT_MS, 90000).
-define(SETTINGS, [{settings, #{sleeping_max => 0}}]).

suite() ->
    [{timetrap, {seconds, 600}}].

all() ->
    [forward_back_and_forward, waiting_jobs_and_outside_ids_go_back].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

forward_back_and_forward(Config) ->
    Context = ?config(context, Config),
    Cold = [lists:concat(["cold ", N]) || N <- lists:seq(1, 12)],
    Nodes = [start(Context, Name, old, ?SETTINGS) || Name <- ["anna", "bert", "cleo"]],
    ok = join(Nodes, []),
    Members = [ct_nodes:own_member(Node) || #{node := Node} <- Nodes],
    [Old, New] = Callers = [start(Context, Name, Version, [{member, {existing, Members}}])
                            || {Name, Version} <- [{"olga", old}, {"nina", new}]],
    ok = join(Nodes, Callers),
    Loads = [{Caller, Key, quorate_ct:call(Caller, upgrade_server, start_load, [Key])}
             || Caller <- Callers, Key <- ?BUSY],
    _ = [1 = call(Old, Key, count, first) || Key <- Cold],
    Steps = [{"anna", new}, {"bert", new}, {"cleo", new}, {"cleo", old}, {"cleo", new}],
    {_, Diary} = lists:foldl(fun({Round, {Name, Version}}, {Before, Written}) ->
        Entry = write(Round, Old),
        ok = evict(New, Cold),
        [Restarted | _] = After = restart(Context, Name, Version, Before, Callers),
        ok = wake(Round, Callers, Cold),
        ok = move(New, [Restarted | Callers], Round),
        ok = await_progress(Loads),
        _ = [ok = is_kept(Caller, Written ++ [Entry]) || Caller <- Callers],
        {After, Written ++ [Entry]}
    end, {Nodes, []}, lists:enumerate(Steps)),
    ok = evict(New, Cold),
    ok = await_progress(Loads),
    ok = each_call_counts_once(Loads, Callers),
    _ = [?assertEqual({1 + min(N - 1, length(Steps)), 0}, call(Old, Key, get, last))
         || {N, Key} <- lists:enumerate(Cold)],
    _ = [ok = is_kept(Caller, Diary) || Caller <- Callers],
    {1, First} = hd(Diary),
    ok = server(New, revert, [{upgrade_server, ?DIARY}, First]),
    ?assertEqual({1, 0}, call(Old, ?DIARY, get, reverted)).

%% The server `jobs' has a job that waits for a signal, with another behind it, and `ids' has as
%% many outside ids as it keeps, beside one that is new.
waiting_jobs_and_outside_ids_go_back(Config) ->
    Context = ?config(context, Config),
    Start = fun(Version) ->
        Node = start(Context, "anna", Version, []),
        true = ct_nodes:await_one([Node], ?WAIT_MS),
        Node
    end,
    Switch = fun(#{peer := Peer} = Node, Version) ->
        Ref = monitor(process, Peer),
        ok = quorate_ct:call(Node, init, stop, []),
        receive {'DOWN', Ref, process, Peer, _} -> Start(Version) end
    end,
    Call = fun(Node, Key, Request, Options) ->
        quorate_ct:call(Node, quorate_server, call,
                        [{upgrade_jobs, Key}, Request, Options#{timeout => 30000}])
    end,
    Items = fun(Node, Key) -> element(2, Call(Node, Key, items, #{})) end,
    New = Switch(Start(old), new),
    [begin
         {ok, _} = Call(New, Key, {act, [{job, j, {quorate_server, await, [go]}}]}, #{}),
         ok = quorate_ct:call(New, quorate_server, cast,
                              [{upgrade_jobs, Key}, [{job, j, {erlang, abs, [-2]}}]]),
         [] = Items(New, Key)
     end || Key <- ["jobs", "later"]],
    [true = quorate_ct:await(room, fun() ->
         Call(New, "ids", {add, N}, #{request_id => N}) =:= {ok, N}
     end) || N <- lists:seq(1, 7)],
    ?assertEqual({ok, 4}, Call(New, "ids", {add, 4}, #{request_id => 4})),
    Old = Switch(New, old),
    ?assertEqual([{ok, 8}, {ok, 9}, {ok, 10}],
                 [Call(Old, "ids", {add, Id}, Options#{request_id => Id})
                  || {Id, Options} <- [{short, #{}}, {long, #{keep_for => 3600000}},
                                       {awaited, #{await => true}}]]),
    [begin
         {ok, _} = Call(Old, Key, {act, [{signal, j, go, 1}]}, #{}),
         true = quorate_ct:await(first, fun() -> Items(Old, Key) =/= [] end)
     end || Key <- ["jobs", "later"]],
    %% It would run by itself within a minute.
    _ = quorate_ct:call(Old, quorate_server, release_work, [{upgrade_jobs, "jobs"}, waiting]),
    Both = [{j, {ok, {ok, 1}}}, {j, {ok, 2}}],
    true = quorate_ct:await(second, fun() -> Items(Old, "jobs") =:= Both end),
    Again = Switch(Old, new),
    true = quorate_ct:await(later, fun() -> Items(Again, "later") =:= Both end),
    ?assertEqual(Both, Items(Again, "jobs")).

%% Nodes

start(Context, Name, old, Settings) ->
    ct_nodes:run_application(upgrade_release:boot(Context, Name), Settings);
start(Context, Name, new, Settings) ->
    ct_nodes:run_application(ct_nodes:boot(Context, Name, #{}), Settings).

join([First | _] = Nodes, Callers) ->
    ok = ct_nodes:connect(Nodes ++ Callers),
    true = ct_nodes:await_one(Nodes ++ Callers, ?WAIT_MS),
    true = quorate_ct:await(three_voters, fun() ->
        case quorate_ct:call(First, quorate, status, []) of
            #{failure_tolerance := 1, states_moving := 0} -> true;
            _ -> false
        end
    end, ?WAIT_MS),
    ok.

%% The restarted node is the first of the result.
restart(Context, Name, Version, Nodes, Callers) ->
    {[#{peer := Peer} = Node], Others} =
        lists:partition(fun(#{name := N}) -> N =:= Name end, Nodes),
    Ref = monitor(process, Peer),
    ok = quorate_ct:call(Node, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok end,
    Restarted = start(Context, Name, Version, ?SETTINGS),
    ok = join(Others ++ [Restarted], Callers),
    [Restarted | Others].

%% Servers

%% Each server continues on another worker, and so in turn with the code of each version.
move(Caller, Workers, Round) ->
    _ = [quorate_ct:await({moved, Key, Node}, fun() ->
             Id = quorate_ct:call(Caller, quorate_server, id, [{upgrade_server, Key}]),
             case quorate_ct:call(Caller, quorate, move_sandbox, [Id, Node]) of
                 {ok, #{worker := Node}} -> true;
                 _ -> false
             end
         end, ?WAIT_MS)
         || {I, Key} <- lists:enumerate([?DIARY | ?BUSY]),
            #{node := Node} <- [lists:nth((I + Round) rem length(Workers) + 1, Workers)]],
    ok.

%% {Round, the version of the diary that has it}
write(Round, Caller) ->
    ?assertEqual(Round, call(Caller, ?DIARY, count, Round)),
    {ok, #{calls := Round}, #{version := Version}} = state_at(Caller, ?DIARY, latest),
    ?assertEqual(Round, call(Caller, ?SLEEPER, {add, 1000}, Round)),
    ok = sleep(Caller, ?SLEEPER),
    {Round, Version}.

sleep(Caller, Key) ->
    Id = quorate_ct:call(Caller, quorate_server, id, [{upgrade_server, Key}]),
    quorate_ct:retry(sleep, [busy, no_quorum, timeout], fun() ->
        quorate_ct:call(Caller, quorate, sleep, [Id])
    end).

evict(Caller, Cold) ->
    _ = [true = await_asleep(Caller, Key) || Key <- Cold],
    true = quorate_ct:await(evicted, fun() ->
        case quorate_ct:call(Caller, quorate, status, []) of
            #{sandboxes_evicted := Evicted} -> Evicted >= length(Cold);
            _ -> false
        end
    end, ?WAIT_MS),
    ok.

%% `sleep' doesn't wait, and a move of the rebalancer may come between.
await_asleep(Caller, Key) ->
    Id = quorate_ct:call(Caller, quorate_server, id, [{upgrade_server, Key}]),
    quorate_ct:await({asleep, Key}, fun() ->
        case quorate_ct:call(Caller, quorate, sandbox, [Id]) of
            {ok, #{status := sleeping}} -> true;
            _ -> quorate_ct:call(Caller, quorate, sleep, [Id])
        end
    end, ?WAIT_MS).

%% Each round leaves one more key alone, so that keys stay evicted from each step to the end.
wake(Round, Callers, Cold) ->
    _ = [?assertEqual(1 + Round, call(lists:nth(1 + N rem 2, Callers), Key, count, Round))
         || {N, Key} <- lists:enumerate(Cold), N > Round],
    ok.

%% The versions and the request ids of all rounds are there, and each timer has fired once.
is_kept(Caller, Diary) ->
    _ = [?assertMatch({ok, #{calls := Round}, #{exact := true}}, state_at(Caller, ?DIARY, Version))
         || {Round, Version} <- Diary],
    _ = [?assertEqual(Round, call(Caller, ?DIARY, count, Round)) || {Round, _} <- Diary],
    await_timers(Caller, ?SLEEPER, length(Diary)).

await_progress(Loads) ->
    _ = [begin
             Progress = fun() -> quorate_ct:call(Caller, upgrade_server, progress, [Load]) end,
             Before = Progress(),
             quorate_ct:await({progress, Key}, fun() -> Progress() >= Before + 2 end, ?WAIT_MS)
         end || {Caller, Key, Load} <- Loads],
    ok.

each_call_counts_once(Loads, [Old, New]) ->
    Stopped = [{Key, Load, quorate_ct:call(Caller, upgrade_server, stop_load, [Load])}
               || {Caller, Key, Load} <- Loads],
    _ = [begin
             All = lists:sort(lists:append([Replies || {K, _, Replies} <- Stopped, K =:= Key])),
             ct:log("~s has answered ~b calls", [Key, length(All)]),
             ?assertEqual(lists:seq(1, length(All)), All),
             _ = [?assertEqual(Reply, call(Caller, Key, {add, 100}, {Load, 1}))
                  || {K, Load, [Reply | _]} <- Stopped, K =:= Key, Caller <- [Old, New]],
             await_timers(New, Key, length(All))
         end || Key <- ?BUSY],
    ok.

%% Reads the stored state, so that it wakes no server.
await_timers(Caller, Key, Count) ->
    true = quorate_ct:await({timers, Key}, fun() ->
        server(Caller, timers, [{upgrade_server, Key}]) =:= {ok, []}
    end, ?WAIT_MS),
    {ok, State, _} = state_at(Caller, Key, latest),
    ?assertEqual(#{calls => Count, fired => Count}, maps:remove(ballast, State)).

state_at(Caller, Key, At) -> server(Caller, state_at, [{upgrade_server, Key}, At]).

server(Caller, Function, Arguments) ->
    quorate_ct:retry(Function, [no_member, no_quorum, timeout], fun() ->
        quorate_ct:call(Caller, quorate_server, Function, Arguments)
    end).

call(Caller, Key, Request, Id) -> quorate_ct:call(Caller, upgrade_server, call, [Key, Request, Id]).
