%% SPDX-License-Identifier: Apache-2.0
%% A cluster merges into another one, and things happen between two certain steps.
-module(merge_steps_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-import(ct_nodes, [connect/1, await_one/1, own_member/1, id/1, create/2, kept/2, look/1]).
-compile([export_all, nowarn_export_all]).

-define(STEPS, [receive_guest, bring, suspend, workers, take_changed, depart, admit, join]).
-define(CUT_MS, 6000).

suite() ->
    [{timetrap, {seconds, 60 + 30 * length(faults())}}].

all() ->
    [only_the_rest_is_brought_after_the_stop, removed_ones_stay_away,
     a_late_copy_replaces_nothing, who_has_joined_stays, a_fault_at_each_step].

init_per_suite(Config) ->
    [{context, quorate_ct:start(merge_steps)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

only_the_rest_is_brought_after_the_stop(Config) ->
    [Host, Guest] = Nodes = pair(Config, "rest"),
    [Still | _] = [create(Guest, Name) || Name <- [still, written, other_options, again]],
    {ok, _} = quorate_ct:call(Guest, quorate, create_sandbox,
                              [id(unsaved), ct_counter:spec(#{save => false}),
                               #{checkpoint => #{interval => 3600000}}]),
    ok = intercept(Guest, fun(suspend, 1, Call) ->
                                  [{ok, _} = add(Name) || Name <- [written, unsaved]],
                                  ok = quorate:change_sandbox(id(other_options), #{priority => 7}),
                                  ok = quorate:stop_sandbox(id(again)),
                                  [{{ok, _}, {ok, 1}} =
                                       {quorate:create_sandbox(id(Name), ct_counter:spec()),
                                        add(Name)} || Name <- [again, new]],
                                  Call();
                             (_, _, Call) ->
                                  Call()
                          end),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ?assertEqual([ids([still, written, other_options, again, unsaved]),
                  ids([written, other_options, again, unsaved, new])], brought(Guest)),
    kept(Host, Still),
    ?assertEqual([3, 2, 1, 1, 1],
                 [count(Host, Name) || Name <- [written, other_options, again, unsaved, new]]).

%% One ends by itself when the cluster has stopped; before that, one is stopped in each attempt.
%% The others run on until that happens.
removed_ones_stay_away(Config) ->
    [Host, Guest] = Nodes = pair(Config, "gone"),
    [Still | _] = [create(Guest, Name) || Name <- [still, 1, 2, 3]],
    Pid = ct_nodes:owner(Guest, id(still)),
    Ending = ct_counter:spec(),
    {ok, #{pid := Ends}} = quorate_ct:call(Guest, quorate, create_sandbox,
                                           [id(ends), Ending#{restart := transient}]),
    ok = intercept(Guest, fun(suspend, N, Call) when N =< 2 ->
                                  ok = quorate:stop_sandbox(id(N)),
                                  {ok, _} = quorate:create_sandbox(id({young, N}), Ending),
                                  Call();
                             (workers, 1, Call) ->
                                  true = ets:insert(steps, {ran_on, is_process_alive(Pid)}),
                                  ok = gen_server:cast(Ends, stop),
                                  quorate_ct:await(ended, fun() -> not is_listed(ends) end),
                                  Call();
                             (_, _, Call) ->
                                  Call()
                          end),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    Left = ids([still, 3, {young, 1}, {young, 2}]),
    ?assertEqual([ids([still, 1, 2, 3, ends]), ids([still, 2, 3, ends]), ids([still, 3, ends]), [],
                  Left], brought(Guest)),
    ?assertEqual([{ran_on, true}], quorate_ct:call(Guest, ets, lookup, [steps, ran_on])),
    kept(Host, Still),
    ?assertEqual(lists:sort([id({anchor, maps:get(name, Host)}) | Left]),
                 lists:sort([Id || #{id := Id} <- quorate_ct:call(Host, quorate, sandboxes, [])])).

%% The first copy is not answered, and reaches the host after the last one. Besides, the host
%% knows of an attempt from a time when the clock of the guest was a day ahead.
a_late_copy_replaces_nothing(Config) ->
    [Host, Guest] = Nodes = pair(Config, "late"),
    _ = create(Guest, box),
    [#{cluster := Theirs}, #{cluster := Ours}] = [look(Node) || Node <- Nodes],
    ok = merger(Host, receive_guest, [{Ours, os:system_time(millisecond) + 86400000, Theirs}]),
    ok = intercept(Guest, fun(bring, 1, Call) ->
                                  true = ets:insert(steps, {late, Call}),
                                  {error, timeout};
                             (suspend, 1, Call) ->
                                  {ok, 3} = add(box),
                                  Call();
                             (depart, 1, Call) ->
                                  _ = (ets:lookup_element(steps, late, 2))(),
                                  Call();
                             (_, _, Call) ->
                                  Call()
                          end),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ?assertEqual(3, count(Host, box)).

%% Its node acts once more on what the member told before it merged: while the member waits
%% to be taken in, and afterwards.
who_has_joined_stays(Config) ->
    [Host, Guest] = Nodes = pair(Config, "once"),
    #{cluster := Cluster} = look(Guest),
    #{identity := Identity} = look(Host),
    ok = intercept(Guest, fun(join, 1, Call) ->
                                  ok = Call(),
                                  quorate_ct:await(anew, fun() -> is_anew(Cluster) end),
                                  Call();
                             (_, _, Call) ->
                                  Call()
                          end),
    ok = connect(Nodes),
    _ = await_one(Nodes),
    ok = ct_nodes:await_member(Guest, [Host]),
    #{identity := Joined} = look(Guest),
    ?assertEqual(ok, merger(Guest, join, [Identity])),
    ?assertEqual([], files(Config, Guest, "joining")),
    ?assertEqual(instance(Joined), instance(maps:get(identity, look(Guest)))),
    %% The files of its empty cluster are deleted. Those of a second rejoin would stay.
    ?awaitMatch([], files(Config, Guest, "before-*")).

%% After a step was carried out, and before its answer is there, a member or the node of the guest
%% is killed, or the host is cut off for longer than the node repeats a call. One of these, or with
%% QUORATE_MEET_FAULTS, such as "guest,host,node,cut", those kinds at each step.
a_fault_at_each_step(Config) ->
    [begin
         ct:pal("~p after ~p", [Fault, Step]),
         ok = survive(Fault, Step, Config),
         ok = quorate_ct:end_all(?config(context, Config))
     end || {Fault, Step} <- faults()].

faults() ->
    case os:getenv("QUORATE_MEET_FAULTS") of
        false -> [{host, bring}];
        Kinds -> [{list_to_atom(Kind), Step} || Kind <- string:lexemes(Kinds, ","), Step <- ?STEPS]
    end.

survive(Fault, Step, Config) ->
    [Host, Guest] = Nodes = pair(Config, lists:concat([Fault, "_", Step])),
    Boxes = [create(Node, {N, Name}) || #{name := Name} = Node <- Nodes, N <- [1, 2, 3]],
    Strike = strike(Fault, Config, Nodes),
    ok = intercept(Guest, fun(Function, Count, Call) ->
        Answer = case is_cut(Function) of
                     true -> {error, timeout};
                     false -> Call()
                 end,
        case {Function, Count} of
            {Step, 1} -> _ = Strike(), {error, timeout};
            _ -> Answer
        end
    end),
    ok = connect(Nodes),
    Now = [Host, returned(Fault, Guest, Config)],
    ok = connect(Now),
    _ = ct_nodes:await_one(Now, 30000),
    lists:foreach(fun(Box) -> kept(Host, Box) end, Boxes).

strike(node, _, _) ->
    fun() -> erlang:halt(1, [{flush, false}]) end;
strike(cut, _, _) ->
    fun() -> ets:insert(steps, {cut_until, erlang:monotonic_time(millisecond) + ?CUT_MS}) end;
strike(Whose, Config, [Host, Guest]) ->
    [Lock] = files(Config, maps:get(Whose, #{host => Host, guest => Guest}), "lock"),
    {ok, Text} = file:read_file(Lock),
    {OsPid, _} = string:to_integer(Text),
    fun() -> quorate_ct:signal(OsPid, "KILL") end.

is_cut(Function) ->
    lists:member(Function, [receive_guest, bring, admit, dismiss])
        andalso [cut || {_, Until} <- ets:lookup(steps, cut_until),
                        erlang:monotonic_time(millisecond) < Until] =/= [].

returned(node, #{name := Name, peer := Peer}, Config) ->
    true = quorate_ct:await(ended, fun() -> not is_process_alive(Peer) end),
    ct_nodes:start(?config(context, Config), Name);
returned(_, Guest, _) ->
    Guest.

%% Internals

%% The host, and the guest.
pair(Config, Name) ->
    ct_nodes:in_order([ct_nodes:start(?config(context, Config), Name ++ N) || N <- ["1", "2"]]).

%% The hook gets the name of a function, how often it was called now, and the call.
intercept(Node, Hook) ->
    quorate_ct:on(Node, fun() ->
        steps = ets:new(steps, [named_table, public, ordered_set, {heir, whereis(init), none}]),
        ct_merge_steps:intercept(fun(Function, Args, Call) ->
            true = ets:insert(steps, {erlang:unique_integer([monotonic]), Function, Args}),
            Hook(Function, ets:update_counter(steps, Function, 1, {Function, 0}), Call)
        end)
    end).

%% The ids that were brought before, between and after the calls of `suspend'.
brought(Node) ->
    Steps = quorate_ct:call(Node, ets, tab2list, [steps]),
    Rounds = lists:foldl(fun({_, suspend, _}, Before) -> [[] | Before];
                            ({_, bring, [_, Record | _]}, [Ids | Before]) ->
                                 [[element(1, Record) | Ids] | Before];
                            (_, Before) -> Before
                         end, [[]], Steps),
    lists:reverse([lists:sort(Ids) || Ids <- Rounds]).

ids(Names) -> lists:sort([id(Name) || Name <- Names]).

add(Name) ->
    {ok, #{pid := Pid}} = quorate:sandbox(id(Name)),
    ct_counter:add(Pid).

is_listed(Name) ->
    lists:member(id(Name), [Id || #{id := Id} <- quorate:sandboxes()]).

is_anew(Before) ->
    case quorate_merge:look(own_member(node())) of
        {ok, #{cluster := Cluster}} -> Cluster =/= Before;
        {error, _} -> false
    end.

count(Node, Name) ->
    quorate_ct:call(Node, ct_counter, get, [ct_nodes:owner(Node, id(Name))]).

merger(#{node := Name} = Node, Function, Arguments) ->
    quorate_ct:call(Node, rpc, call, [own_member(Name), cluster_merger, Function, Arguments]).

instance(Identity) ->
    {match, [Instance]} = re:run(Identity, "^instance (\\S+)$", [multiline, {capture, [1], list}]),
    Instance.

files(Config, #{name := Name}, Pattern) ->
    #{work := Work} = ?config(context, Config),
    filelib:wildcard(filename:join([Work, Name ++ "-home", "**", Pattern])).
