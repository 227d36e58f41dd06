%% SPDX-License-Identifier: Apache-2.0
%% Workers are taken out of use, and come back: cordon, drain, uncordon.
%% QUORATE_DRAIN_SANDBOXES: how many there are in the rolling restart (12).
-module(draining_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(CALLERS, 3).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [rolling_restart, cordoned_worker_gets_nothing, what_has_no_place_stays,
     the_command_says_what_is_left, leader_is_killed, drained_leader_hands_over].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(draining), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(drained_leader_hands_over, Config) ->
    Config;
init_per_testcase(Case, Config) ->
    ct_cluster:workers(ct_cluster:names(Case, 3), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% All nodes are restarted one after the other, under load: no call fails, and none is carried
%% out twice.
rolling_restart(Config) ->
    Context = ?config(context, Config),
    [M | _] = Members = ?config(members, Config),
    Client = ?config(client, Config),
    File = filename:join(?config(priv_dir, Config), "owners"),
    Caller = quorate_ct:worker(Context, "caller", Members, #{sandboxes => 0}),
    _ = quorate_ct:await_worker(Client, M, Caller),
    Ids = [<<"rolling-", (integer_to_binary(N))/binary>> || N <- lists:seq(1, count())],
    [{ok, _} = quorate_ct:call(Caller, quorate, create_sandbox, [Id, ct_owner_log:spec(File, 4096)])
     || Id <- Ids],
    Callers = quorate_ct:on(Caller, fun() ->
        [spawn(ct_callers, calls, [by_id, list_to_tuple(Ids), []])
         || _ <- lists:seq(1, ?CALLERS)]
    end),
    Times = [restart(Config, Caller, W) || W <- ?config(workers, Config)],
    Made = quorate_ct:on(Caller, fun() -> lists:flatmap(fun ct_callers:stop/1, Callers) end),
    Told = ct_callers:answers(Made),
    ct:pal("~b sandboxes, ~b calls, the longest took ~b ms; drains took ~w ms",
           [length(Ids), length(Told), lists:max([Ms || {_, _, Ms} <- Made]), Times]),
    %% Each count was said once.
    ?assertEqual([], Told -- lists:usort(Told)),
    [?assertEqual({Id, lists:seq(1, length(Counts))}, {Id, lists:sort(Counts)})
     || Id <- Ids, Counts <- [[Count || {Of, Count} <- Told, Of =:= Id]]],
    Gaps = ct_owner_log:gaps(File),
    ?assert(length(Gaps) >= length(Ids)),
    ?assertEqual([], [Gap || Gap <- Gaps, Gap < 0]).

count() ->
    list_to_integer(os:getenv("QUORATE_DRAIN_SANDBOXES", "12")).

restart(Config, Caller, #{node := Node, peer := Peer} = Worker) ->
    {Took, ok} = quorate_ct:take_time(fun() ->
        quorate_ct:call(Caller, quorate, drain, [Node, #{timeout => 60000}])
    end),
    is_now(#{sandboxes => 0, standing => drained}, Caller, Node),
    Ref = erlang:monitor(process, Peer),
    ok = quorate_ct:call(Worker, init, stop, []),
    receive {'DOWN', Ref, process, Peer, _} -> ok after 30000 -> ct:fail(still_there) end,
    [Name, _] = string:split(atom_to_list(Node), "@"),
    Again = quorate_ct:worker(?config(context, Config), Name, ?config(members, Config), ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), hd(?config(members, Config)), Again),
    ok = quorate_ct:call(Caller, quorate, uncordon, [Node]),
    Took.

%% Also after a restart of the node, until somebody takes it back.
cordoned_worker_gets_nothing(Config) ->
    Context = ?config(context, Config),
    Members = ?config(members, Config),
    [W, #{node := Node} = Cordoned, _] = ?config(workers, Config),
    Cli = fun(Words) -> cli(Config, Words) end,
    ?assertEqual({error, unknown_worker},
                 quorate_ct:call(W, quorate, cordon, ['nobody@127.0.0.1'])),
    ?assertMatch({0, <<>>, <<>>}, Cli(["worker", "cordon", atom_to_list(Node)])),
    ?assertMatch({0, <<>>, <<>>}, Cli(["worker", "label", atom_to_list(Node), "zone=a", "rack=7"])),
    is_now(#{standing => cordoned, labels => #{<<"zone">> => <<"a">>, <<"rack">> => <<"7">>}},
           W, Node),
    ?assertEqual([], [Id || Id <- created(W, "first", 9), worker_of(W, Id) =:= Node]),
    ok = quorate_ct:kill_node(Context, Cordoned),
    [Name, _] = string:split(atom_to_list(Node), "@"),
    Again = quorate_ct:worker(Context, Name, Members, ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), hd(Members), Again),
    ?assertMatch(#{standing := cordoned}, row(W, Node)),
    [Moved | _] = Later = created(W, "later", 9),
    ?assertEqual([], [Id || Id <- Later, worker_of(W, Id) =:= Node]),
    %% By hand it can get one.
    {0, Text, <<>>} = Cli(["sandbox", "move", binary_to_list(Moved), atom_to_list(Node)]),
    ?assertNotEqual(nomatch, binary:match(Text, atom_to_binary(Node))),
    lists:foreach(fun({Word, IsPinned}) ->
        ?assertMatch({0, <<>>, <<>>}, Cli(["sandbox", Word, binary_to_list(Moved)])),
        {ok, Sandbox} = quorate_ct:call(W, quorate, sandbox, [Moved]),
        ?assertEqual(IsPinned, maps:get(pinned, Sandbox, false))
    end, [{"pin", true}, {"unpin", false}]),
    ok = quorate_ct:call(W, quorate, label_worker, [Node, #{zone => b}]),
    ?assertEqual({error, {badarg, labels}},
                 quorate_ct:call(W, quorate, label_worker, [Node, #{zone => 1}])),
    ?assertEqual({error, {badarg, labels}},
                 quorate_ct:call(W, quorate, label_worker, [Node, #{zone => a, <<"zone">> => b}])),
    ok = quorate_ct:call(W, quorate, uncordon, [Node]),
    is_now(#{standing => open, labels => #{<<"zone">> => <<"b">>}}, W, Node),
    %% By its label, since the measured load may favour another one.
    ok = create_on(W, last, #{zone => b}),
    ?assertEqual(Node, worker_of(W, last)).

cli(Config, Words) ->
    #{work := Work} = Context = ?config(context, Config),
    quorate_ct:run(Context, quorate, Words ++ ["--target", target(hd(?config(members, Config))),
                                               "--cookie-file", filename:join(Work, "cookie")]).

target(#{node := Node, port := Port}) ->
    lists:flatten(io_lib:format("~s=127.0.0.1:~b", [Node, Port])).

%% Its pinned sandbox is the last to go, and the one that fits nowhere is named.
what_has_no_place_stays(Config) ->
    [W | _] = ?config(workers, Config),
    Big = #{resources => #{memory => 3000}},
    [{ok, #{worker := Node}}, {ok, _}, {ok, _}] =
        [quorate_ct:call(W, quorate, create_sandbox, [Id, ct_counter:spec(), Big])
         || Id <- [<<"big-1">>, <<"big-2">>, <<"big-3">>]],
    Small = created(W, "small", 9),
    [{ok, #{worker := Node}} = quorate_ct:call(W, quorate, move_sandbox, [Id, Node])
     || Id <- Small],
    ok = quorate_ct:call(W, quorate, pin, [<<"small-1">>]),
    ?assertMatch({ok, #{pinned := true}}, quorate_ct:call(W, quorate, sandbox, [<<"small-1">>])),
    ?assertEqual([<<"big-1">>], ct_cluster:drain_to_one(W, Node, 3000)),
    %% Four move at a time.
    [Pinned | Others] = [Epoch || Id <- Small,
                                  {ok, #{epoch := Epoch}} <-
                                      [quorate_ct:call(W, quorate, sandbox, [Id])]],
    ?assert(length([Epoch || Epoch <- Others, Epoch < Pinned]) >= 4),
    %% The time is over, so it is only cordoned.
    true = quorate_ct:await(cordoned, fun() ->
        maps:get(standing, row(W, Node)) =:= cordoned
    end),
    ?assertMatch({ok, #{worker := Node, status := running}},
                 quorate_ct:call(W, quorate, sandbox, [<<"big-1">>])).

%% While it waits, and by name when the time is over.
the_command_says_what_is_left(Config) ->
    [W, #{node := Node}, _] = ?config(workers, Config),
    ok = quorate_ct:call(W, quorate, label_worker, [Node, #{only => here}]),
    [ok = create_on(W, Id, #{only => here}) || Id <- [<<"bound-1">>, <<"bound-2">>]],
    %% A leader that is paused at the end of the time doesn't name them.
    Text = quorate_ct:await(answered, fun() ->
        {75, <<>>, Out} = cli(Config, ["worker", "drain", atom_to_list(Node), "--timeout", "7000"]),
        string:find(Out, "the outcome is unknown") =:= nomatch andalso {true, Out}
    end),
    [Progress, End] = string:split(string:trim(Text), "\n"),
    ?assertEqual(iolist_to_binary(["quorate: sandboxes left on ", atom_to_list(Node), ": 2"]),
                 Progress),
    ?assertMatch({match, _}, re:run(End, "bound-1.*bound-2.*these sandboxes keep running there")).

%% The next one continues with the drain.
leader_is_killed(Config) ->
    Context = ?config(context, Config),
    [W, #{node := Node}, _] = ?config(workers, Config),
    _ = created(W, "some", 60),
    {Leader, _} = quorate_ct:leader(?config(client, Config), ?config(members, Config)),
    Tell = self(),
    _ = spawn_link(fun() ->
        Tell ! {drained, quorate_ct:call(W, quorate, drain, [Node, #{timeout => 40000}])}
    end),
    true = quorate_ct:await(begun, fun() -> maps:get(standing, row(W, Node)) =/= open end),
    ok = quorate_ct:kill_member(Context, Leader),
    receive {drained, Answer} -> ?assertMatch({Node, ok}, {Node, Answer}) end,
    is_now(#{sandboxes => 0, standing => drained}, W, Node),
    [?assertMatch({ok, #{status := running}}, quorate_ct:call(W, quorate, await_sandbox, [Id]))
     || Id <- [<<"some-1">>, <<"some-60">>]].

%% A member beside the node that is about to end leads no longer than needed.
drained_leader_hands_over(Config) ->
    Context = ?config(context, Config),
    Nodes = [ct_nodes:start(Context, Name, [{cluster_size, 3}]) || Name <- ["n1", "n2", "n3"]],
    ok = ct_nodes:connect(Nodes),
    true = ct_nodes:await_one(Nodes, 60000),
    Leader = quorate_ct:await(leader, fun() ->
        case quorate_ct:call(hd(Nodes), quorate, status, []) of
            #{leader := L, quorum := true, cluster_version := ?NEWEST_VERSION, members_up := 3}
              when L =/= undefined -> {true, L};
            _ -> false
        end
    end),
    [#{node := Node}] = [N || #{node := Name} = N <- Nodes,
                              atom_to_list(Leader) =:= "quorate-" ++ atom_to_list(Name)],
    [Other | _] = [N || #{node := Name} = N <- Nodes, Name =/= Node],
    ok = quorate_ct:call(Other, quorate, drain, [Node]),
    true = quorate_ct:await(another_leader, fun() ->
        case quorate_ct:call(Other, quorate, status, []) of
            #{leader := L, quorum := true} -> L =/= undefined andalso L =/= Leader;
            _ -> false
        end
    end).

%% Internals

created(W, Name, Count) ->
    [begin
         Id = list_to_binary(lists:concat([Name, "-", N])),
         {ok, _} = quorate_ct:call(W, quorate, create_sandbox, [Id, ct_counter:spec()]),
         Id
     end || N <- lists:seq(1, Count)].

create_on(W, Id, Labels) ->
    {ok, _} = quorate_ct:call(W, quorate, create_sandbox,
                              [Id, ct_counter:spec(), #{placement => #{required => Labels}}]),
    ok.

worker_of(W, Id) ->
    {ok, #{worker := Node}} = quorate_ct:call(W, quorate, sandbox, [Id]),
    Node.

%% The member that it asks may be a moment behind.
is_now(Wanted, W, Node) ->
    true = quorate_ct:await(Wanted, fun() ->
        maps:with(maps:keys(Wanted), row(W, Node)) =:= Wanted
    end).

row(W, Node) ->
    [Row] = [R || #{name := N} = R <- quorate_ct:call(W, quorate, workers, []), N =:= Node],
    Row.
