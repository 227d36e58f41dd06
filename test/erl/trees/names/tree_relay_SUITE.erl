%% SPDX-License-Identifier: Apache-2.0
%% What becomes of a relay's mail when its tree stops or is lost, on one node.
-module(tree_relay_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [on_node/2, async/1, result/1, barrier/0, reached/0]).

-include("../ct_trees.hrl").

-define(ROOT, {via, quorate_tree, tree}).
-define(SAVE, #{save => true, timeout => 30000}).

cases() ->
    [an_acknowledged_stop_is_final, a_new_specification_decides_the_end, a_loss_undoes_a_stop,
     an_unanswered_call_is_not_repeated, returned_calls_keep_their_order,
     a_lost_tree_is_not_absent, a_durable_stop_is_final, going_back_undoes_the_end,
     a_relay_ends_with_its_child, a_child_without_a_key_has_its_name].

%% But not with a restart of that child or of its tree.
a_relay_ends_with_its_child(Config) -> on_node(Config, fun() ->
    ct_trees:create([ct_plant:dynamic(guests, transient)], #{tree => true}),
    [Early, Late, Crashing] =
        [begin
             {ok, _} = ct_trees:call(guests, {start_child, [{via, quorate_tree, {tree, Key}}, 0]}),
             quorate_tree:whereis_name({tree, Key})
         end || Key <- [early, late, crashing]],
    Leave = fun(Relay) ->
        Ref = monitor(process, Relay),
        ok = gen_server:call(Relay, {stop, normal}, 30000),
        receive {'DOWN', Ref, _, _, Reason} -> Reason after 15000 -> stays end
    end,
    %% A crash during the next call would roll the tree back.
    Inside = {ask, fun(_) -> self() end},
    Crashed = gen_server:call(Crashing, Inside, 30000),
    exit(Crashed, kill),
    ?awaitMatch(true,
                try gen_server:call(Crashing, Inside, 30000) =/= Crashed catch exit:_ -> false end),
    ?assertEqual(normal, Leave(Early)),
    ct_trees:cycle(),
    ?assertEqual(normal, Leave(Late)),
    ?assertEqual(1, gen_server:call(Crashing, add, 30000))
end).

a_child_without_a_key_has_its_name(Config) -> on_node(Config, fun() ->
    {ok, Supervisor} = quorate_supervisor:start_link(#{name => rooms, registry => quorate_tree,
                                                       prefix => "room:"}),
    {ok, _} = quorate_supervisor:start_child(rooms, ct_plant:server(room, 7)),
    Name = {via, quorate_supervisor, {rooms, 7}},
    ?assertEqual(8, gen_server:call(Name, add, 30000)),
    ?assertEqual(9, gen_server:call(quorate_supervisor:whereis_name({rooms, 7}), add, 30000)),
    ok = quorate_supervisor:terminate_child(rooms, 7),
    ok = gen_server:stop(Supervisor)
end).

an_acknowledged_stop_is_final(Config) -> on_node(Config, fun() ->
    Call = {gen_server, call, [?ROOT, {stop, normal}]},
    [begin create_root(Restart), assert_final(Stop) end
     || {Restart, Stop} <-
            [{transient, fun() -> ok = gen_server:call(?ROOT, {stop, normal}, 30000) end},
             {temporary, fun() -> ok = gen_server:call(?ROOT, {stop, shutdown}, 30000) end},
             {transient, fun() -> ok = gen_server:stop(?ROOT) end},
             {transient, fun() -> {ok, ok} = quorate:call({tree, []}, {stop, normal}, ?SAVE) end},
             {transient, fun() -> {ok, ok} = quorate_tree:run(tree, Call, ?SAVE) end}]]
end).

a_durable_stop_is_final(Config) -> on_node(Config, fun() ->
    Later = fun(From) -> self() ! fun(_) -> gen_server:reply(From, ok), exit(normal) end end,
    [begin
         Pid = ct_trees:create(root(transient), #{tree => true}),
         assert_final(fun() -> Stop(Pid) end)
     end || Stop <- [fun(Pid) -> ok = gen_server:call(Pid, {stop, normal}, 30000) end,
                     fun(_) -> {ok, ok} = quorate:call(tree, {stop, normal}) end,
                     fun(_) -> ok = gen_server:call(?ROOT, {defer, Later}, 30000) end,
                     fun gen_server:stop/1,
                     fun(_) -> ok = gen_server:stop(?ROOT) end]]
end).

%% A revert, or a specification by which the root restarts. In the mark of 0.11.0, the number of a
%% deployment stands in place of the 0.
going_back_undoes_the_end(Config) -> on_node(Config, fun() ->
    Start = {ct_plant, start_link, [0]},
    ct_trees:create(Start),
    {ok, 1} = ct_trees:saved([], add),
    {Tag, Format, Map} = element(2, quorate:recover_state(tree)),
    Read = fun({Mark, IsBack, Terms}) ->
        Origin = #{is_back => IsBack, ending => maps:merge(#{restart => transient}, Terms)},
        Stored = {ok, {Tag, Format, Map#{finished => Mark}}},
        {ok, Pid} = quorate_tree_wrapper:start_link(Start, #{origin => Origin}, Stored, none),
        try gen_server:call(Pid, get, 30000) catch exit:_ -> finished end
    end,
    ?assertEqual([finished, finished, 1, 1],
                 lists:map(Read, [{0, false, #{}}, {7, false, #{}}, {0, true, #{}},
                                  {0, false, #{restart => permanent}}]))
end).

a_new_specification_decides_the_end(Config) -> on_node(Config, fun() ->
    create_root(permanent),
    ok = quorate:change_sandbox(tree, #{spec => root(transient),
                                        tree => #{save_calls => {?MODULE, tell}}}),
    true = register(?MODULE, self()),
    ?awaitMatch(told,
                begin gen_server:call(?ROOT, get), receive told -> told after 0 -> no end end),
    assert_final(fun() -> gen_server:call(?ROOT, {stop, normal}, 30000) end)
end).

%% The sandbox is lost before it can report the exit, so the tree is started again.
assert_final(Stop) ->
    ?assertEqual(1, gen_server:call(?ROOT, add, 30000)),
    Ref = monitor(process, wrapper()),
    {ok, Sandbox, _} = quorate_node_table:sandbox(<<"tree">>),
    ok = sys:suspend(Sandbox),
    Caller = async(Stop),
    receive {'DOWN', Ref, _, _, _} -> ok end,
    ok = ct_trees:kill(Sandbox),
    _ = result(Caller),
    ?assertExit(_, gen_server:call(?ROOT, get, 30000)),
    ct_releases:await_status(tree, not_found).

%% The relay asks for the save only when the child is back.
a_loss_undoes_a_stop(Config) -> on_node(Config, fun() ->
    create(),
    {Relay, Child, Wait} = {where(a), ct_trees:pid(a), barrier()},
    ok = gen_server:cast(Child, fun(Notes) -> Wait(), Notes end),
    Child = reached(),
    Stop = async(fun() -> catch gen_server:stop(Relay) end),
    ?awaitMatch([_], [Each || {system, _, {terminate, _}} = Each <- mailbox(Child)]),
    true = erlang:suspend_process(Relay),
    Child ! go,
    ?awaitMatch([_], [Each || {_, {_, {error, {ended, normal}}}} = Each <- mailbox(Relay)]),
    ct_trees:lose(),
    true = erlang:resume_process(Relay),
    ?assertMatch({'EXIT', {rolled_back, _}}, result(Stop))
end).

an_unanswered_call_is_not_repeated(Config) -> on_node(Config, fun() ->
    create(),
    {Wrapper, Runs} = {wrapper(), counters:new(1, [])},
    Request = fun(Notes) -> ok = counters:add(Runs, 1, 1), ct_trees:kill(Wrapper), Notes end,
    ?assertExit(_, call(a, Request)),
    ?assertEqual([], call(a, get)),
    ?assertEqual(1, counters:get(Runs, 1))
end).

%% Calls 2 to 4 wait for the save of call 1, so the wrapper returns them when it exits.
returned_calls_keep_their_order(Config) -> on_node(Config, fun() ->
    create(),
    Wait = barrier(),
    _ = gen_server:send_request(name(b), fun(_) -> Wait() end),
    {parent, Root} = process_info(reached(), parent),
    _ = gen_server:send_request(name(a), note(1)),
    ?assertEqual([1], call(a, get)),
    Requests = [gen_server:send_request(name(a), note(N)) || N <- [2, 3, 4]],
    ?assertEqual([1], result(async(fun() -> call(a, get) end))),
    ok = ct_trees:kill(Root),
    [{reply, ok} = gen_server:receive_response(Request, 30000) || Request <- Requests],
    ?assertEqual([2, 3, 4], call(a, get))
end).

%% That is the reason which a monitor gives if it comes too late for the real one.
a_lost_tree_is_not_absent(Config) -> on_node(Config, fun() ->
    create(),
    Wait = barrier(),
    Request = gen_server:send_request(name(a), fun(_) -> Wait() end),
    true = exit(reached(), noproc),
    ?assertMatch({error, {exited, _}}, gen_server:receive_response(Request, 30000)),
    ?assertEqual([], call(a, get))
end).

%% Helpers

is_write(Request) -> Request =/= get.

tell(_) -> ?MODULE ! told.

note(N) -> fun(Notes) -> Notes ++ [N] end.

mailbox(Pid) -> element(2, process_info(Pid, messages)).

wrapper() -> map_get(pid, element(2, quorate:await_sandbox(tree, #{timeout => 30000}))).

name(Key) -> {via, quorate_tree, {tree, Key}}.

where(Key) -> quorate_tree:whereis_name({tree, Key}).

call(Key, Request) -> gen_server:call(name(Key), Request, 30000).

create() ->
    ct_trees:create([(ct_plant:named(name(Key), []))#{id := Key, restart => transient}
                     || Key <- [a, b]], #{tree => #{save_calls => {?MODULE, is_write}}}).

root(Restart) -> (ct_plant:named(?ROOT, 0))#{restart => Restart}.

create_root(Restart) -> ct_trees:create(root(Restart), #{tree => #{save_calls => true}}).
