%% SPDX-License-Identifier: Apache-2.0
%% Nodes that start without settings, and are connected later, as libcluster does it: each
%% has a cluster of its own at first, and then they are one.
-module(merging_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-import(ct_nodes, [connect/1, await_one/1, own_member/1, id/1, create/2, kept/2, look/1, in_order/1,
                   await_restored/1, kill_member/1]).
-compile([export_all, nowarn_export_all]).

-define(SANDBOXES, 20).
%% From the connection on.
-define(ONE_MS, 5000).
%% Longer than a node takes to tell the others of its cluster, after a change.
-define(TELL_MS, 600).
%% How long the target waits for the worker that a sandbox had.
-define(AWAITED_MS, 1500).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [two_become_one, sleepers_go_over, many_go_over, three_become_one, three_found_one,
     who_only_joins, who_is_left_behind, who_missed_it, who_waits_for_an_answer,
     two_grown_ones_stay_apart, members_killed_at_any_step, a_node_killed_at_any_step,
     copies_go_over_twice, a_state_goes_over_twice, all_have_the_same_ids, sizes_that_differ,
     the_next_host_answers_for_all].

init_per_suite(Config) ->
    [{context, quorate_ct:start(meeting)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% A later case may use the same names.
end_per_testcase(Case, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    _ = quorate_ct:end_all(Context),
    [ok = file:rename(Home, lists:concat([Home, "-of-", Case]))
     || Home <- filelib:wildcard(filename:join(Work, "*-home"))],
    ok.

%% Both have created the same ids, and each one some of its own.
two_become_one(Config) ->
    [A, B] = Nodes = [start(Config, Name) || Name <- ["anna", "bert"]],
    Own = [{Node, [create(Node, {N, Name}) || N <- lists:seq(1, ?SANDBOXES)]}
           || {Node, Name} <- [{A, a}, {B, b}]],
    _ = [create(Node, shared) || Node <- Nodes],
    {Took, _} = quorate_ct:take_time(fun() -> connect(Nodes), await_one(Nodes) end),
    ct:pal("one cluster after ~b ms", [Took]),
    ?assertWithin(?ONE_MS, Took),
    %% Each sandbox runs once, under a greater epoch if it has moved, with its state.
    [kept(Node, Box) || {_, Boxes} <- Own, Box <- Boxes, Node <- Nodes],
    ok = await_restored(A),
    [One] = lists:usort([owner(Node, shared) || Node <- Nodes]),
    ct:pal("shared: ~p", [One]).

%% They wake there, with their states, and can sleep again.
sleepers_go_over(Config) ->
    Nodes = [start(Config, Name) || Name <- ["wim", "xaver"]],
    Boxes = [create(Node, Name) || #{name := Name} = Node <- Nodes],
    [sleeps(Node, Id) || {Node, {Id, _}} <- lists:zip(Nodes, Boxes)],
    ok = connect(Nodes),
    _ = await_one(Nodes),
    [kept(hd(Nodes), {Id, quorate_ct:call(hd(Nodes), quorate, wake, [Id])}) || {Id, _} <- Boxes],
    [sleeps(Node, Id) || {Node, {Id, _}} <- lists:zip(Nodes, Boxes)],
    [?assertEqual({ok, 2}, quorate_ct:call(hd(Nodes), quorate, call, [Id, get]))
     || {Id, _} <- Boxes].

sleeps(Node, Id) ->
    ok = quorate_ct:call(Node, quorate, change_sandbox, [Id, #{checkpoint => #{}}]),
    true = quorate_ct:await({sleeps, Id}, fun() ->
        _ = quorate_ct:call(Node, quorate, sleep, [Id]),
        {ok, #{status := Status}} = quorate_ct:call(Node, quorate, sandbox, [Id]),
        Status =:= sleeping
    end).

%% They stay on their node. How long do they have no owner? QUORATE_MEET_SANDBOXES: their number;
%% QUORATE_MEET_BYTES: the size of each state.
many_go_over(Config) ->
    File = filename:join(?config(priv_dir, Config), "owners"),
    Count = list_to_integer(os:getenv("QUORATE_MEET_SANDBOXES", "300")),
    [_, Guest] = Nodes = in_order([start(Config, Name) || Name <- ["tom", "uwe"]]),
    Ids = [id({many, N}) || N <- lists:seq(1, Count)],
    Spec = ct_owner_log:spec(File, list_to_integer(os:getenv("QUORATE_MEET_BYTES", "4096"))),
    _ = quorate_ct:on(Guest, fun() ->
        [{{ok, _}, {ok, 1}} = {quorate:create_sandbox(Id, Spec), ct_owner_log:add(Id)} || Id <- Ids]
    end),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    Gaps = quorate_ct:await(moved, fun() ->
        Found = lists:sort(ct_owner_log:gaps(File)),
        length(Found) =:= Count andalso {true, Found}
    end, 30000),
    [Median, Longest] = [lists:nth(N, Gaps) div 1000 || N <- [Count div 2, Count]],
    ct:pal("~b sandboxes had no owner for ~b ms, at most ~b ms", [Count, Median, Longest]),
    ?assert(hd(Gaps) >= 0),
    %% A sandbox starts elsewhere only after it has waited that long for its node.
    Elsewhere = Count - length(quorate_ct:call(Guest, quorate_node_table, list, [])),
    ?assert(Elsewhere =< length([Gap || Gap <- Gaps, Gap div 1000 >= ?AWAITED_MS])),
    _ = Elsewhere =:= 0 orelse ?assertWithin(?AWAITED_MS, Longest),
    ?assertEqual([{ok, {ok, 1}}], quorate_ct:on(Guest, fun() ->
        lists:usort([quorate:call(Id, count, 15000) || Id <- Ids])
    end)),
    ?assertWithin(?ONE_MS, Longest).

%% Connected in any order, at once. Then three members vote, and any one of them may be lost.
three_become_one(Config) ->
    Nodes = [A, _, C] = [start(Config, Name) || Name <- ["carl", "dora", "emil"]],
    Boxes = [create(Node, {N, Node}) || Node <- Nodes, N <- lists:seq(1, ?SANDBOXES)],
    _ = [create(Node, shared) || Node <- Nodes],
    {Took, _} = quorate_ct:take_time(fun() -> connect(Nodes), await_one(Nodes) end),
    ct:pal("one cluster after ~b ms", [Took]),
    ?assertWithin(?ONE_MS, Took),
    [kept(Node, Box) || Box <- Boxes, Node <- [A, C]],
    ok = await_restored(A),
    [_] = lists:usort([owner(Node, shared) || Node <- Nodes]),
    {Later, _} = quorate_ct:take_time(fun() -> await_voters(3, Nodes) end),
    ct:pal("three voters ~b ms later", [Later]).

%% Each id has one owner then, and the states of the other two are its copies.
all_have_the_same_ids(Config) ->
    Nodes = [A | _] = [start(Config, Name) || Name <- ["same1", "same2", "same3"]],
    Ids = [id({same, N}) || N <- lists:seq(1, 100)],
    [quorate_ct:on(Node, fun() ->
         [{ok, _} = ct_counter:add(Pid)
          || Id <- Ids, {ok, #{pid := Pid}} <- [quorate:create_sandbox(Id, ct_counter:spec())],
             _ <- lists:seq(1, Count)]
     end) || {Count, Node} <- lists:enumerate(Nodes)],
    {Took, _} = quorate_ct:take_time(fun() -> connect(Nodes), await_one(Nodes) end),
    ct:pal("one cluster after ~b ms", [Took]),
    ?assertWithin(?ONE_MS, Took),
    ok = await_restored(A),
    lists:foreach(fun(Id) ->
        [?assertMatch({error, {already_exists, _}},
                      quorate_ct:call(Node, quorate, create_sandbox, [Id, ct_counter:spec()]))
         || Node <- Nodes],
        {ok, Count} = quorate_ct:call(A, quorate, call, [Id, get, 15000]),
        ?assertEqual({Id, [1, 2, 3]}, {Id, lists:sort([Count | copies(A, Id)])})
    end, Ids),
    ?assertEqual(lists:sort(Ids),
                 lists:sort([Id || Node <- Nodes,
                                   #{id := Id} <- quorate_ct:call(Node, quorate_node_table, list,
                                                                  [])])).

sizes_that_differ(Config) ->
    Nodes = [A, _, C] = [start(Config, Name, [{cluster_size, Size}])
                         || {Name, Size} <- [{"size1", 2}, {"size2", 3}, {"size3", 3}]],
    ok = connect(Nodes),
    _ = await_one(Nodes),
    kept(C, create(A, shared)).

%% Before three are there, nobody gets anything; and then all see the same.
three_found_one(Config) ->
    Settings = [{cluster_size, 3}],
    [A, B] = [start(Config, Name, Settings) || Name <- ["jan", "kai"]],
    _ = [{error, no_quorum} = quorate_ct:call(Node, quorate, create_sandbox,
                                              [shared, ct_counter:spec()]) || Node <- [A, B]],
    ok = connect([A, B]),
    _ = await_one([A, B]),
    {error, no_quorum} = quorate_ct:call(A, quorate, create_sandbox, [shared, ct_counter:spec()]),
    C = start(Config, "lea", Settings),
    ok = connect([A, B, C]),
    {Took, _} = quorate_ct:take_time(fun() ->
        quorate_ct:await(founded, fun() ->
            case quorate_ct:call(C, quorate, create_sandbox, [shared, ct_counter:spec()]) of
                {ok, _} -> true;
                {error, {already_exists, _}} -> true;
                {error, _} -> false
            end
        end, 20000)
    end),
    ct:pal("founded after ~b ms", [Took]),
    await_voters(3, [A, B, C]),
    _ = [{error, {already_exists, _}} = quorate_ct:call(Node, quorate, create_sandbox,
                                                        [shared, ct_counter:spec()])
         || Node <- [A, B, C]],
    ok.

%% As a container that is started later.
who_only_joins(Config) ->
    A = start(Config, "max", []),
    _ = create(A, shared),
    B = start(Config, "nora", [{found, false}]),
    {error, no_quorum} = quorate_ct:call(B, quorate, create_sandbox, [other, ct_counter:spec()]),
    ok = connect([A, B]),
    _ = await_one([A, B]),
    {error, {already_exists, _}} = quorate_ct:call(B, quorate, create_sandbox,
                                                   [id(shared), ct_counter:spec()]).

%% It was to join a cluster whose only member has merged into another one, and is not there.
who_is_left_behind(Config) ->
    A = start(Config, "otto", []),
    B = start(Config, "petra", [{found, false}]),
    ok = quorate_ct:call(B, application, stop, [quorate]),
    [Identity] = filelib:wildcard(filename:join([maps:get(work, ?config(context, Config)),
                                                 "petra-home", "**", "identity"])),
    ok = file:write_file(Identity, ["member ", lists:duplicate(16, $7), " ",
                                    lists:duplicate(16, $8), " quorate-gone@127.0.0.1 -\n"],
                         [append]),
    B = ct_nodes:run_application(B, []),
    ok = connect([A, B]),
    _ = await_one([A, B]),
    ok = ct_nodes:await_member(B, [A]).

%% Its cluster has merged while it was away. Its node is connected to no other one, but the
%% members find one another.
who_missed_it(Config) ->
    Nodes = [Host, Guest] = in_order([start(Config, Name) || Name <- ["rita", "theo"]]),
    Away = start(Config, "vera", [{found, false}]),
    ok = connect([Guest, Away]),
    _ = await_one([Guest, Away]),
    ok = ct_nodes:await_member(Away, [Guest]),
    ok = quorate_ct:kill_node(?config(context, Config), Away),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    Returned = start(Config, "vera", [{found, false}]),
    ?assertEqual([], quorate_ct:call(Returned, erlang, nodes, [])),
    ok = ct_nodes:await_member(Returned, [Host]).

%% It was killed before the answer came. Its node is connected to no other one then, but its
%% member knows where to ask.
who_waits_for_an_answer(Config) ->
    [Host, Guest] = Nodes = in_order([start(Config, Name) || Name <- ["ulf", "wim"]]),
    Box = create(Guest, box),
    #{peer := Peer} = Guest,
    ok = quorate_ct:on(Guest, fun end_as_it_asks/0),
    ok = connect(Nodes),
    true = quorate_ct:await(ended, fun() -> not is_process_alive(Peer) end),
    Returned = start(Config, maps:get(name, Guest)),
    ?assertEqual([], quorate_ct:call(Returned, erlang, nodes, [])),
    ok = ct_nodes:await_member(Returned, [Host]),
    kept(Host, Box).

%% Ends the node when it asks whether the other cluster has taken it over.
end_as_it_asks() ->
    Asks = [{['_', cluster_merger, admit, '_', '_'], [], []}],
    {module, quorate_call} = code:ensure_loaded(quorate_call),
    1 = erlang:trace_pattern({quorate_call, at, 5}, Asks, [local]),
    Tracer = spawn(fun() ->
        receive {trace, _, call, _} -> erlang:halt(1, [{flush, false}]) end
    end),
    _ = erlang:trace(new_processes, true, [call, {tracer, Tracer}]),
    ok.

%% Nobody can say which states of an id are right. Both say that there are two clusters, until
%% a person decides.
two_grown_ones_stay_apart(Config) ->
    [One, Other] = Clusters =
        [begin
             Nodes = [start(Config, Name ++ Number) || Number <- ["1", "2", "3"]],
             ok = connect(Nodes),
             await_voters(3, Nodes),
             Nodes
         end || Name <- ["olga", "paul"]],
    Boxes = [create(Node, {N, Node}) || [Node | _] <- [One, Other], N <- lists:seq(1, ?SANDBOXES)],
    Listener = listen(hd(One)),
    ok = connect([hd(One), hd(Other)]),
    _ = [quorate_ct:await(told, fun() ->
        #{clusters_apart := Count} = quorate_ct:call(hd(Nodes), quorate, status, []),
        #{node := Node} = hd(Nodes),
        #{findings := Health} = quorate_ct:call(hd(Nodes), rpc, call,
                                                [own_member(Node), health_checker,
                                                 node_health_check, []]),
        Count =:= 1 andalso [ok || #{name := clusters_apart} <- Health] =/= []
    end) || Nodes <- Clusters],
    _ = [await_voters(3, Nodes) || Nodes <- Clusters],
    #{apart := [Theirs], sandboxes := ?SANDBOXES} = merger(hd(One), plan, []),
    [{quorate, clusters_apart, [Theirs]} | _] = heard(hd(One), Listener),
    %% One of its voters hears of it only when its cluster is gone.
    #{name := Name} = Away = lists:last(One),
    ok = quorate_ct:kill_node(?config(context, Config), Away),
    {0, Plan, _} = merge(Config, hd(One), ["plan"]),
    ?assertNotEqual(nomatch, string:find(Plan, Theirs)),
    ?assertMatch({78, _, _}, merge(Config, hd(One), ["apply", "nonsense"])),
    %% As after some minutes, when the nodes tell each other only what is needed.
    [ok = quorate_ct:on(Node, fun calm_down/0) || Node <- (One -- [Away]) ++ Other],
    ok = timer:sleep(?TELL_MS),
    ?assertMatch({0, _, _}, merge(Config, hd(One), ["apply", binary_to_list(Theirs)])),
    _ = await_one((One -- [Away]) ++ Other),
    Returned = start(Config, Name),
    ok = connect([hd(Other), Returned]),
    _ = await_one((One -- [Away]) ++ [Returned | Other]),
    [kept(Node, Box) || Box <- Boxes, Node <- [hd(One), hd(Other)]],
    [true = quorate_ct:await(no_longer_apart, fun() ->
         maps:get(clusters_apart, quorate_ct:call(Node, quorate, status, [])) =:= 0
     end) || Node <- Other].

%% Ends the time after a change, in which a node tells the others often. Its end is the only time
%% among the fields of the state.
calm_down() ->
    Now = erlang:monotonic_time(millisecond),
    _ = sys:replace_state(quorate_neighbours, fun(State) ->
        list_to_tuple([case is_integer(Field) andalso abs(Field - Now) =< 30000 of
                           true -> Now;
                           false -> Field
                       end || Field <- tuple_to_list(State)])
    end),
    ok.

%% The one that merges and the one that stays, each killed once at any moment.
members_killed_at_any_step(Config) ->
    _ = rand:seed(exsss, 17),
    [begin
         Nodes = [start(Config, Name ++ integer_to_list(N)) || Name <- ["fritz", "gerda"]],
         Boxes = [create(Node, {B, N, Node}) || Node <- Nodes, B <- lists:seq(1, ?SANDBOXES)],
         _ = [create(Node, {shared, N}) || Node <- Nodes],
         ok = connect(Nodes),
         [begin
              ok = timer:sleep(rand:uniform(600)),
              kill_member(Node)
          end || Node <- Nodes],
         _ = await_one(Nodes),
         [kept(Node, Box) || Box <- Boxes, Node <- Nodes],
         ok = quorate_ct:end_all(?config(context, Config))
     end || N <- [1, 2]],
    ok.

%% It comes back, and is not connected at first.
a_node_killed_at_any_step(Config) ->
    _ = rand:seed(exsss, 18),
    [begin
         [A, B] = Nodes = [start(Config, Name ++ integer_to_list(N)) || Name <- ["hans", "ida"]],
         Boxes = [create(Node, {I, N, Node}) || Node <- Nodes, I <- lists:seq(1, ?SANDBOXES)],
         ok = connect(Nodes),
         ok = timer:sleep(200 + rand:uniform(500)),
         Killed = lists:nth(rand:uniform(2), Nodes),
         ok = quorate_ct:kill_node(?config(context, Config), Killed),
         #{name := Name} = Killed,
         Again = start(Config, Name),
         ok = connect([A, B, Again] -- [Killed]),
         _ = await_one([A, B, Again] -- [Killed]),
         [kept(Node, Box) || Box <- Boxes, Node <- [A, B, Again] -- [Killed]],
         ok = quorate_ct:end_all(?config(context, Config))
     end || N <- [1, 2]],
    ok.

%% Three clusters have a sandbox of one id. One merges into the next one, and that into the
%% last one: its sandbox continues, and the other two states are conflict copies.
copies_go_over_twice(Config) ->
    [Last, Next, First] = in_order([start(Config, Name) || Name <- ["mia", "noah", "olga"]]),
    [counted(Count, Node) || {Count, Node} <- [{1, First}, {2, Next}, {3, Last}]],
    ok = connect([First, Next]),
    _ = await_one([First, Next]),
    ?assertEqual([1], copies(Next)),
    ok = connect([First, Next, Last]),
    _ = await_one([First, Next, Last]),
    ok = await_restored(Last),
    ?assertEqual(3, quorate_ct:call(Last, ct_counter, get, [owner(Last, shared)])),
    ?assertEqual([1, 2], copies(Last)).

%% The second cluster takes the first one in after it has decided to go over itself.
the_next_host_answers_for_all(Config) ->
    [Last, Next, First] = in_order([start(Config, Name) || Name <- ["all1", "all2", "all3"]]),
    _ = create(First, box), % an empty cluster leaves no record
    #{cluster := Cluster} = look(First),
    Plan = #{own => own_member(maps:get(node, Next)), mine => look(Next),
             target => own_member(maps:get(node, Last)), theirs => look(Last)},
    ok = connect([First, Next]),
    _ = await_one([First, Next]),
    ok = ct_nodes:await_member(First, [Next]),
    %% It would end an attempt that is not its own.
    ok = quorate_ct:call(Next, sys, suspend, [quorate_neighbours]),
    _ = quorate_ct:call(Next, quorate_merge_steps, run, [Plan]),
    ?assertMatch({Cluster, _}, lists:keyfind(Cluster, 1, maps:get(wards, look(Last)))).

%% The second cluster has no capacity for a sandbox that comes, so it merges with it before it
%% has started there.
a_state_goes_over_twice(Config) ->
    [Last, Next, First] = in_order([start(Config, Name) || Name <- ["pia", "rolf", "sven"]]),
    ok = quorate_ct:call(Next, application, stop, [quorate]),
    ok = quorate_ct:call(Next, application, set_env, [quorate, capacity, #{sandboxes => 0}]),
    ok = quorate_ct:call(Next, application, set_env, [quorate, vote, true]),
    {ok, _} = quorate_ct:call(Next, application, ensure_all_started, [quorate]),
    Box = create(First, box),
    #{cluster := Cluster} = look(First),
    ok = connect([First, Next]),
    true = quorate_ct:await(taken_over, fun() ->
        lists:keymember(Cluster, 1, maps:get(wards, look(Next)))
    end),
    ok = quorate_ct:kill_node(?config(context, Config), First),
    ok = connect([Next, Last]),
    _ = await_one([Next, Last]),
    kept(Last, Box).

%% Internals

counted(Count, Node) ->
    {ok, #{pid := Pid}} =
        quorate_ct:call(Node, quorate, create_sandbox, [id(shared), ct_counter:spec()]),
    [{ok, _} = quorate_ct:call(Node, ct_counter, add, [Pid]) || _ <- lists:seq(1, Count)].

copies(Node) ->
    copies(Node, id(shared)).

copies(Node, Id) ->
    lists:sort([State || #{copy := Copy} <- quorate_ct:call(Node, quorate, copies, [Id]),
                         {ok, State, _} <- [quorate_ct:call(Node, quorate, copy, [Id, Copy])]]).

%% A process of a node that keeps what it is told of other clusters.
listen(Node) ->
    quorate_ct:on(Node, fun() ->
        Starter = self(),
        Listener = spawn(fun() ->
            {ok, _} = quorate:subscribe(clusters, self()),
            Starter ! {self(), subscribed},
            timer:sleep(infinity)
        end),
        receive {Listener, subscribed} -> Listener end
    end).

heard(Node, Listener) ->
    quorate_ct:await(heard, fun() ->
        {messages, Messages} = quorate_ct:call(Node, erlang, process_info, [Listener, messages]),
        Messages =/= [] andalso {true, Messages}
    end).

merge(Config, #{node := Node}, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate_ct:program(),
                   ["cluster", "merge" | Words]
                   ++ ["--cookie-file", filename:join(Work, "cookie"),
                       "--target", atom_to_list(own_member(Node))]).

merger(#{node := Name} = Node, Function, Arguments) ->
    quorate_ct:call(Node, rpc, call, [own_member(Name), cluster_merger, Function, Arguments]).

await_voters(Count, Nodes) ->
    quorate_ct:await({voters, Count}, fun() ->
        lists:all(fun(Node) ->
                          case quorate_ct:call(Node, quorate, members, []) of
                              Rows when is_list(Rows) ->
                                  length([voter || #{standing := voter} <- Rows]) =:= Count;
                              _ -> false
                          end
                  end, Nodes)
    end, 60000).

start(Config, Name) ->
    start(Config, Name, []).

start(Config, Name, Settings) ->
    ct_nodes:start(?config(context, Config), Name, Settings).

owner(Node, Term) -> ct_nodes:owner(Node, id(Term)).
