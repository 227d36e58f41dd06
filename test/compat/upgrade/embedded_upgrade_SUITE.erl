%% SPDX-License-Identifier: Apache-2.0
%% Nodes of the last release with default settings, and so with embedded members, are restarted in
%% the present version one after another, go back, and go up again. Meanwhile the other nodes call
%% servers and trees.
-module(embedded_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(NAMES, ["anna", "bert", "cleo"]).
-define(COUNTERS, [<<"counter ", (integer_to_binary(I))/binary>> || I <- lists:seq(1, 12)]).
-define(TREES, [<<"tree 1">>, <<"tree 2">>, <<"tree 3">>]).
-define(ROOMS, [<<"room 1">>, <<"room 2">>, <<"room 3">>]).
-define(NAPPERS, [{<<"napper 1">>, true}, {<<"napper 2">>, #{carry => state}}]).
-define(BUSY, ["busy 1", "busy 2", "busy 3"]).
-define(LOCK, <<"lock">>).
-define(SLEEPER, <<"sleeper">>).
%% Above the size from which a state is stored outside LMDB.
-define(BIG, binary:copy(<<"0123456789">>, 30000)).
-define(SAVED, #{save => true, timeout => 30000}).
-define(TURN, {timer, 3600000, turn}).
-define(WAIT_MS, 60000).

%% Without volumes, each node starts on an empty disk.
-record(plan, {context :: quorate_ct:context(),
               names = ?NAMES :: [string()],
               has_volumes = true :: boolean(),
               settings = [] :: [{atom(), term()}]}).

suite() ->
    [{timetrap, {seconds, 400}}].

all() ->
    [with_volumes, without_volumes, two_nodes_with_postgres_failover,
     one_node_with_postgres_failover].

init_per_testcase(Case, Config) when Case =:= two_nodes_with_postgres_failover;
                                     Case =:= one_node_with_postgres_failover ->
    ct_database:open(Case, Config);
init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

with_volumes(Config) -> up_back_and_up(plan(Config)).

without_volumes(Config) -> up_back_and_up((plan(Config))#plan{has_volumes = false}).

two_nodes_with_postgres_failover(Config) -> up_back_and_up(failover(["anna", "bert"], Config)).

%% Each restart is a takeover from a cluster of the other release.
one_node_with_postgres_failover(Config) -> up_back_and_up(failover(["anna"], Config)).

plan(Config) -> #plan{context = ?config(context, Config)}.

failover(Names, Config) ->
    (plan(Config))#plan{names = Names, has_volumes = false, settings = [{postgres_failover, true}]}.

up_back_and_up(#plan{names = [First | Others] = Names} = Plan) ->
    {Mixed, _} = Begun = roll(Plan, new, [First], first_cluster(Plan)),
    ?assertMatch({0, _, _}, ct_fleet:cli(Plan#plan.context, lists:last(Mixed),
                                         ["wait", "--for", "starts"])),
    {Up, _} = Upgraded = roll(Plan, new, Others, Begun),
    ok = wake_nappers(hd(Up), lists:sublist(?NAPPERS, 1)),
    {Down, _} = Back = roll(Plan, old, Names, Upgraded),
    ok = wake_nappers(hd(Down), lists:sublist(?NAPPERS, 1)),
    finish(Plan, roll(Plan, new, Names, Back)).

%% A cluster is {Nodes, Count}: its nodes, the latest last, and the value of all counters.
first_cluster(#plan{names = Names} = Plan) ->
    [First | _] = Nodes = [start(Plan, old, Name) || Name <- Names],
    ok = join(Nodes),
    _ = [{ok, _} = quorate_ct:call(First, quorate, create_sandbox, [Id, ct_counter:spec()])
         || Id <- ?COUNTERS],
    ok = put_to_sleep(First),
    lists:foreach(fun(Id) -> ok = create_tree(First, Id) end, ?TREES),
    lists:foreach(fun(Id) -> ok = create_room(First, Id) end, ?ROOMS),
    lists:foreach(fun(Napper) -> ok = create_napper(First, Napper) end, ?NAPPERS),
    {Nodes, count(Nodes, 0)}.

roll(Plan, Release, Names, Cluster) ->
    lists:foldl(fun(Name, {Nodes, Before}) ->
        Next = under_load([Node || #{name := Other} = Node <- Nodes, Other =/= Name], fun() ->
            Restarted = stop(Plan, Name, Nodes) ++ [start(Plan, Release, Name)],
            ok = join(Restarted),
            Restarted
        end),
        {Next, count(Next, Before)}
    end, Cluster, Names).

%% Each of the callers keeps some servers busy. No call may fail, get lost, or run twice.
under_load([], Restart) ->
    Restart();
under_load([First | _] = Callers, Restart) ->
    Get = fun(Key) -> quorate_ct:call(First, upgrade_server, call, [Key, get, make_ref()]) end,
    Before = [{Key, element(1, Get(Key))} || Key <- ?BUSY],
    Loads = [{Key, Caller, quorate_ct:call(Caller, upgrade_server, start_load, [Key])}
             || Caller <- Callers, Key <- ?BUSY],
    Adder = quorate_ct:call(First, erlang, spawn, [?MODULE, add_to_trees, [[]]]),
    Result = Restart(),
    ok = check_trees(First, Adder),
    Replies = [{Key, Reply} || {Key, Caller, Load} <- Loads,
                               Reply <- quorate_ct:call(Caller, upgrade_server, stop_load, [Load])],
    _ = [begin
             Counts = lists:sort(proplists:get_all_values(Key, Replies)),
             Last = lists:last(Counts),
             ?assertEqual({Key, lists:seq(Calls + 1, Last)}, {Key, Counts}),
             ?awaitMatch({Last, Last}, Get(Key))
         end || {Key, Calls} <- Before],
    Result.

add_to_trees(Replies) ->
    receive
        {stop, From} -> From ! {self(), lists:reverse(Replies)}
    after 20 ->
        add_to_trees([{Id, quorate:call({Id, busy}, add, ?SAVED)} || Id <- ?TREES] ++ Replies)
    end.

check_trees(Node, Adder) ->
    quorate_ct:on(Node, fun() ->
        Adder ! {stop, self()},
        Replies = receive {Adder, All} -> All end,
        lists:foreach(fun(Id) ->
            [{ok, From} | _] = Own = proplists:get_all_values(Id, Replies),
            Next = From + length(Own),
            ?assertEqual({Id, [{ok, N} || N <- lists:seq(From, Next)]},
                         {Id, Own ++ [quorate:call({Id, busy}, add, ?SAVED)]})
        end, ?TREES)
    end).

%% A node that is new to the cluster reads what the earlier release wrote.
finish(Plan, {Nodes, Count}) ->
    true = quorate_ct:await(raised, fun() -> versions(Nodes) =:= [?NEWEST_VERSION] end, ?WAIT_MS),
    Fresh = start(Plan, new, "dora"),
    ok = join(Nodes ++ [Fresh]),
    _ = count([Fresh | Nodes], Count),
    ok = wake_nappers(Fresh, ?NAPPERS),
    ?assertEqual({ok, ?BIG}, quorate_ct:call(Fresh, quorate, call, [?SLEEPER, get, ?WAIT_MS])).

start(#plan{context = Context, settings = Settings}, old, Name) ->
    ct_nodes:run_application(upgrade_release:boot(Context, Name), Settings);
start(#plan{context = Context, settings = Settings}, new, Name) ->
    ct_nodes:run_application(ct_nodes:boot(Context, Name, #{}), Settings).

%% Returns the other nodes.
stop(Plan, Name, Nodes) ->
    {[#{peer := Peer} = Node], Others} =
        lists:partition(fun(#{name := N}) -> N =:= Name end, Nodes),
    Ref = monitor(process, Peer),
    ok = quorate_ct:call(Node, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok end,
    ok = case Plan#plan.has_volumes of
             true -> ok;
             false -> file:del_dir_r(home(Plan, Name))
         end,
    Others.

home(#plan{context = #{work := Work}}, Name) -> filename:join(Work, Name ++ "-home").

%% All are workers of one cluster. Three or more have three voters that are up, with all replicas.
join([First | _] = Nodes) ->
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, ?WAIT_MS),
    Tolerance = min(1, (length(Nodes) - 1) div 2),
    true = quorate_ct:await(tolerance, fun() ->
        case quorate_ct:call(First, quorate, status, []) of
            #{failure_tolerance := Tolerance, states_moving := 0} -> true;
            _ -> false
        end
    end, ?WAIT_MS),
    case Nodes of
        [_, _, _ | _] -> ok;
        _ -> lists:foreach(fun(Node) -> true = ct_database:await_readiness(Node, ok) end, Nodes)
    end.

versions(Nodes) ->
    lists:usort([maps:get(cluster_version, quorate_ct:call(Node, quorate, status, []))
                 || Node <- Nodes]).

%% A sandbox that is falling asleep restarts if its worker loses the lease.
put_to_sleep(Node) ->
    {ok, _} = quorate_ct:call(Node, quorate, create_sandbox,
                              [?SLEEPER, ct_counter:spec(), #{checkpoint => #{interval => 60000}}]),
    true = quorate_ct:await(sleeps, fun() ->
        case quorate_ct:call(Node, quorate, sandbox, [?SLEEPER]) of
            {ok, #{status := sleeping}} -> true;
            {ok, #{status := running, pid := Pid}} -> {running, fill_and_sleep(Node, Pid)};
            Other -> Other
        end
    end),
    ok.

fill_and_sleep(Node, Pid) ->
    quorate_ct:on(Node, fun() ->
        try sys:replace_state(Pid, fun(_) -> ?BIG end) of
            _ -> quorate:sleep(?SLEEPER)
        catch
            exit:_ -> has_exited
        end
    end).

%% Returns the number in a lock's state, after adding one to it.
add_under_lock(Node, Id) ->
    quorate_ct:on(Node, fun() ->
        {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, #{ttl => ?WAIT_MS, timeout => 30000}),
        Count = case quorate:recover_state(Id) of
                    {ok, Saved, _} -> Saved + 1;
                    {error, not_found} -> 1
                end,
        {ok, _} = quorate:replicate_state(Id, Epoch, Count, #{seq => 1, timeout => 30000}),
        ok = quorate:release_lock(Id, Epoch),
        Count
    end).

%% A plain tree of 0.13 that would end on its idle timeout, which its sleep has paused.
create_napper(Node, {Id, Tree}) ->
    quorate_ct:on(Node, fun() ->
        Spec = ct_waiter:child(Id, [], #{timeout => [{exit, normal}]}),
        {ok, _} = quorate:create_sandbox(Id, Spec, #{tree => Tree}),
        nap(Id, [{keep, x, {value, Id}}])
    end).

nap(Id, Steps) ->
    {ok, ok} = quorate:call(Id, Steps ++ [{then, 8000}], ?WAIT_MS),
    true = ct_releases:sleep(Id),
    ok.

%% Nothing has woken them, or has rewritten their specifications.
wake_nappers(Node, Nappers) ->
    quorate_ct:on(Node, fun() ->
        lists:foreach(fun({Id, _}) ->
            ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(Id)),
            {ok, #{spec := #{start := {_, _, [_, Stored]}}}} =
                quorate_client:read(quorate, specification, [Id]),
            ?assertNot(is_map_key(adopt, Stored)),
            ?assertEqual({ok, Id}, quorate:call(Id, {get, x}, ?WAIT_MS)),
            ok = nap(Id, [])
        end, Nappers)
    end).

%% A tree of one server, which waits for a timer that no `init' sets.
create_room(Node, Id) ->
    quorate_ct:on(Node, fun() ->
        {ok, _} = quorate:create_sandbox(Id, ct_waiter:child(Id), #{tree => #{durable => true}}),
        {ok, ok} = quorate:call(Id, [{keep, turn, ?TURN}], ?WAIT_MS),
        ok
    end).

%% Returns how often the room has found its timer running.
take_turn(Node, Id) ->
    Call = fun(Request) -> quorate_ct:call(Node, quorate, call, [Id, Request, ?WAIT_MS]) end,
    {ok, ok} = Call([{cancel, turn}, {keep, turn, ?TURN}]),
    {ok, Log} = Call(get),
    length([Each || {canceled, turn, true} = Each <- Log]).

%% In 0.13 this is a plain tree.
create_tree(Node, Id) ->
    Children = [ct_tally:child(static, 0), ct_tally:child(busy, 0),
                ct_tally:group(group, [ct_tally:child(nested, 0)])],
    Options = #{tree => #{children => #{nested => keep}}},
    quorate_ct:on(Node, fun() ->
        {ok, _} = quorate:create_sandbox(Id, {ct_tally, start_link, [Children]}, Options),
        Start = {start_child, ct_tally:child(dynamic, 0)},
        {ok, {ok, _}} = quorate:call({Id, group}, Start, ?SAVED),
        ok
    end).

%% Each node adds one to each counter, which must answer exactly the next number.
count(Nodes, Before) ->
    lists:foldl(fun(Node, Count) ->
        _ = [?assertEqual({Id, {ok, {ok, Count + 1}}},
                          {Id, quorate_ct:call(Node, quorate, call, [Id, add, 30000])})
             || Id <- ?COUNTERS],
        _ = [?assertEqual({Child, {ok, Count + 1}},
                          {Child, quorate_ct:call(Node, quorate, call, [Child, add, ?SAVED])})
             || Id <- ?TREES, Child <- [{Id, static}, {Id, nested}, {Id, dynamic}]],
        _ = [?assertEqual({Id, Count + 1}, {Id, take_turn(Node, Id)}) || Id <- ?ROOMS],
        ?assertEqual(Count + 1, add_under_lock(Node, ?LOCK)),
        Count + 1
    end, Before, Nodes).
