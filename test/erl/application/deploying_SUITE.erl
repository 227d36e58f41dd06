%% SPDX-License-Identifier: Apache-2.0
%% A deployment as a container platform does it, by docs/operations/containers.md: each node is
%% replaced by one with another name and an empty disk, while callers write to all sandboxes.
%% QUORATE_DEPLOY_SANDBOXES: their number (60).
-module(deploying_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(STATE_SIZE, 4096).
-define(CALLERS, 8).
%% Without a pause the callers take a whole core from the members.
-define(PAUSE_MS, 20).
%% A worker that exits gracefully waits for no lease; this much is left for a busy machine.
-define(GAP_MAX_MS, 5000).

suite() ->
    [{timetrap, {minutes, 15}}].

all() ->
    [all_nodes_are_replaced].

init_per_suite(Config) ->
    [{context, quorate_ct:start(deploying)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

all_nodes_are_replaced(Config) ->
    Context = ?config(context, Config),
    File = filename:join(?config(priv_dir, Config), "owners"),
    First = [ct_nodes:start(Context, Name, [{cluster_size, 3}, {on_stop, leave}])
             || Name <- ["old1", "old2", "old3"]],
    ok = ct_nodes:connect(First),
    Ids = [create(lists:nth(N rem 3 + 1, First), N, File) || N <- lists:seq(1, count())],
    Load = start_load(Ids, First),
    {Took, Last} = quorate_ct:take_time(fun() ->
        lists:foldl(fun(Name, Nodes) -> replace(Context, Name, Nodes, Load) end, First,
                    ["new1", "new2", "new3"])
    end),
    Acknowledged = stop_load(Load),
    ?assert(maps:size(Acknowledged) > 0),
    _ = [kept(Id, maps:get(Id, Acknowledged, 0), Node) || Id <- Ids, Node <- [hd(Last)]],
    Gaps = lists:sort(ct_owner_log:gaps(File)),
    ct:pal("~b sandboxes, replaced in ~b ms: ~b moves, without an owner p50 ~b ms, p99 ~b ms, at "
           "most ~b ms; ~b writes",
           [length(Ids), Took, length(Gaps)] ++ [at(Percent, Gaps) || Percent <- [50, 99, 100]]
           ++ [lists:sum(maps:values(Acknowledged))]),
    ?assertEqual([], [Gap || Gap <- Gaps, Gap < 0]),
    ?assertWithin(?GAP_MAX_MS, at(100, Gaps)).

%% Internals

count() ->
    list_to_integer(os:getenv("QUORATE_DEPLOY_SANDBOXES", "60")).

%% In ms, of sorted microseconds.
at(Percent, Sorted) ->
    lists:nth(max(1, ceil(length(Sorted) * Percent / 100)), Sorted) div 1000.

create(Node, N, File) ->
    Id = ct_nodes:id({tenant, N}),
    Create = fun() ->
        quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_owner_log:spec(File, ?STATE_SIZE)])
    end,
    %% The cluster may not be bootstrapped yet, or the member restarts to join another cluster.
    case quorate_ct:retry({created, Id}, [no_quorum, no_member, timeout], Create, 60000) of
        {ok, _} -> Id;
        {error, {already_exists, _}} -> Id % by a call that timed out
    end.

%% The oldest node goes once the new one has its part.
replace(Context, Name, [Oldest | Others], Load) ->
    New = ct_nodes:start(Context, Name, [{found, false}, {on_stop, leave}]),
    ok = ct_nodes:connect(Others ++ [New]),
    true = ct_nodes:await_one([Oldest | Others] ++ [New]),
    ok = ct_nodes:await_member(New, Others),
    ok = await_replicas(hd(Others)),
    true = ets:insert(Load, {nodes, Others ++ [New]}),
    ok = stop_node(Oldest),
    ok = await_replicas(hd(Others)),
    Others ++ [New].

%% As `quorate wait --for replicas'.
await_replicas(Node) ->
    true = quorate_ct:await(replicas, fun() ->
        case quorate_ct:call(Node, quorate, status, []) of
            #{states := Count, states_complete := Count, failure_tolerance := 1} -> true;
            _ -> false
        end
    end, 120000),
    ok.

%% As by SIGTERM.
stop_node(#{peer := Peer} = Node) ->
    Ref = erlang:monitor(process, Peer),
    ok = quorate_ct:call(Node, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok after 60000 -> ct:fail(still_there) end.

kept(Id, Acknowledged, Node) ->
    quorate_ct:await({kept, Id}, fun() ->
        case quorate_ct:call(Node, ct_owner_log, count, [Id]) of
            {ok, Count} when Count >= Acknowledged -> true;
            {ok, Count} -> ct:fail({lost, Id, Count, Acknowledged});
            {error, _} -> false
        end
    end).

%% Internals: callers

start_load(Ids, Nodes) ->
    Load = ets:new(load, [public]),
    true = ets:insert(Load, [{nodes, Nodes}, {ids, list_to_tuple(Ids)}]),
    Callers = [spawn_link(fun() -> write(Load) end) || _ <- lists:seq(1, ?CALLERS)],
    true = ets:insert(Load, {callers, Callers}),
    Load.

stop_load(Load) ->
    [{callers, Callers}] = ets:lookup(Load, callers),
    _ = [begin
             Ref = erlang:monitor(process, Caller),
             Caller ! stop,
             receive {'DOWN', Ref, process, Caller, _} -> ok end
         end || Caller <- Callers],
    lists:foldl(fun({{_, Id}, Count}, Acknowledged) ->
                        maps:update_with(Id, fun(Before) -> max(Before, Count) end, Count,
                                         Acknowledged);
                   (_, Acknowledged) ->
                        Acknowledged
                end, #{}, ets:tab2list(Load)).

write(Load) ->
    receive stop -> ok after ?PAUSE_MS ->
        [{nodes, Nodes}] = ets:lookup(Load, nodes),
        [{ids, Ids}] = ets:lookup(Load, ids),
        Id = element(rand:uniform(tuple_size(Ids)), Ids),
        Node = lists:nth(rand:uniform(length(Nodes)), Nodes),
        try quorate_ct:call(Node, ct_owner_log, add, [Id]) of
            {ok, Count} -> ets:insert(Load, {{self(), Id}, Count}); % only grows
            {error, _} -> ok
        catch
            exit:_ -> ok % the node has just ended
        end,
        write(Load)
    end.
