%% SPDX-License-Identifier: Apache-2.0
%% quorate:with_lock/3 and the other calls of locks, on a node with the library. The common cases
%% run in local mode and with members, which must give the same results.
-module(with_lock_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(LONG, #{ttl => 60000}).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, local}, {group, members}].

groups() ->
    [{local, [], common() ++ [a_restart_keeps_the_state]},
     {members, [], common() ++ [callers_that_give_up_leave_the_queue,
                                an_outage_ends_the_function]}].

common() ->
    [it_leaves_nothing, callers_take_turns, exceptions_reach_the_caller, descendants_end_first,
     a_crash_leaves_no_descendant, the_exit_of_the_caller_releases, a_sandbox_that_stops_releases,
     a_lost_lock_ends_the_function, a_native_call_delays_no_kill, it_has_a_state, nested_calls,
     refusals, plain_calls, a_node_that_stops_releases].

init_per_group(local, Config) ->
    Context = quorate_ct:start(with_lock_local),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    Settings = [{member, local}, {data_dir, filename:join(map_get(work, Context), "data")}],
    ok = quorate_ct:call(Node, application, set_env, [[{quorate, Settings}], [{persistent, true}]]),
    {ok, _} = quorate_ct:call(Node, application, ensure_all_started, [quorate]),
    [{context, Context}, {node, Node} | Config];
init_per_group(members, Config0) ->
    Config = ct_cluster:start(quorate_ct:start(with_lock), Config0),
    [Node] = ?config(workers, ct_cluster:workers(["w"], #{}, [], Config)),
    ?awaitMatch(#{cluster_version := ?NEWEST_VERSION}, quorate_ct:call(Node, quorate, status, [])),
    [{node, Node} | Config].

end_per_group(_, Config) -> quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

%% Running the function

it_leaves_nothing(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Caller = self(),
    ok = logger:set_process_metadata(#{request => 7}),
    {ok, {First, Info}} = quorate:with_lock(Id, fun(#{epoch := Epoch}) ->
        ?assertEqual({[Caller], #{request => 7}}, {get('$callers'), logger:get_process_metadata()}),
        {Epoch, quorate:lock_info(Id)}
    end),
    ?assertMatch({ok, #{status := locked, epoch := First, ephemeral := true, age := _}}, Info),
    ?assertEqual({error, not_found}, quorate:lock_info(Id)),
    ?assertMatch({ok, Next} when Next > First, quorate:with_lock(Id, fun(#{epoch := E}) -> E end)),
    ?assertEqual({messages, []}, process_info(self(), messages)),
    ?assertEqual([], ets:tab2list(quorate_lock_sup))
end).

%% Each function lasts until the others have queued again.
callers_take_turns(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    Holder = hold(Id),
    Turn = fun(N) -> fun() -> Test ! {turn, N, self()}, receive go -> ok end end end,
    [begin
         spawn_link(fun() -> [{ok, ok} = quorate:with_lock(Id, Turn(N)) || _ <- [1, 2]] end),
         await_waiters(N)
     end || N <- [1, 2, 3]],
    Holder ! stop,
    Order = [receive {turn, N, Runner} -> await_waiters(Waiting), Runner ! go, N end
             || Waiting <- [2, 2, 2, 2, 1, 0]],
    ?assertEqual([1, 2, 3, 1, 2, 3], Order)
end).

exceptions_reach_the_caller(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    ?assertThrow(ball, quorate:with_lock(Id, fun() -> throw(ball) end)),
    ?assertExit(normal, quorate:with_lock(Id, fun() -> exit(normal) end)),
    try quorate:with_lock(Id, fun() -> error(wrong) end) of
        Answer -> error({no_exception, Answer})
    catch
        error:wrong:Stack -> ?assertMatch([{?MODULE, _, _, _} | _], Stack)
    end,
    ?assertEqual({ok, {error, x}}, quorate:with_lock(Id, fun() -> {error, x} end, #{wait => 0}))
end).

%% A process that it has only linked to, and a child without a link, are not its to end.
descendants_end_first(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Stranger = spawn(timer, sleep, [infinity]),
    {ok, {Tree, Unlinked}} = quorate:with_lock(Id, fun() ->
        true = link(Stranger),
        {stubborn_tree(), spawn(timer, sleep, [infinity])}
    end),
    ?assertEqual([], alive(Tree)),
    ?assertEqual([Stranger, Unlinked], alive([Stranger, Unlinked])),
    [exit(Pid, kill) || Pid <- [Stranger, Unlinked]]
end).

%% The links are gone when the guard learns of such an exit.
a_crash_leaves_no_descendant(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    Stranger = spawn(fun stubborn/0),
    ?assertExit(crash, quorate:with_lock(Id, fun() ->
        true = link(Stranger),
        Runner = self(),
        proc_lib:spawn_link(fun() -> Runner ! {below, stubborn_tree()}, timer:sleep(infinity) end),
        Test ! {tree, stubborn_tree() ++ receive {below, Below} -> Below end},
        spawn_link(erlang, exit, [crash]),
        timer:sleep(infinity)
    end)),
    ?assertEqual([], alive(receive {tree, Tree} -> Tree end)),
    ?assert(is_process_alive(Stranger)),
    ?assertEqual({error, not_found}, quorate:lock_info(Id)),
    exit(Stranger, kill)
end).

the_exit_of_the_caller_releases(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    Caller = spawn(fun() -> quorate:with_lock(Id, busy(Test), ?LONG) end),
    Tree = receive {tree, Pids} -> Pids end,
    Waiter = spawn(fun() -> quorate:with_lock(Id, fun() -> Test ! too_late end, ?LONG) end),
    await_waiters(1),
    exit(Waiter, kill),
    await_waiters(0),
    exit(Caller, kill),
    ?assertEqual({ok, []}, quorate:with_lock(Id, fun() -> alive(Tree) end, #{wait => 20000})),
    ?assertEqual({messages, []}, process_info(self(), messages))
end).

%% All processes of the sandbox are killed, which must not include the one that releases.
a_sandbox_that_stops_releases(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    true = register(?FUNCTION_NAME, self()),
    {ok, _} = quorate:create_sandbox(room, #{id => room, start => {?MODULE, start_room, [Id]}}),
    Tree = receive {tree, Pids} -> Pids end,
    ok = quorate:stop_sandbox(room),
    ?assertEqual({ok, []}, quorate:with_lock(Id, fun() -> alive(Tree) end, #{wait => 20000}))
end).

start_room(Id, _Context) ->
    {ok, spawn_link(fun() -> quorate:with_lock(Id, busy(Id), ?LONG) end)}.

a_lost_lock_ends_the_function(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    ?assertEqual({error, {lock_lost, expired}}, quorate:with_lock(Id, fun(#{epoch := Epoch}) ->
        Test ! {tree, [self() | stubborn_tree()]},
        ok = quorate:release_lock(Id, Epoch),
        stubborn()
    end, #{ttl => 4000})),
    ?assertEqual([], alive(receive {tree, Tree} -> Tree end))
end).

%% As in a read from a hanging disk. Such a process can't be suspended until its call returns.
a_native_call_delays_no_kill(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    Block = fun() ->
        Test ! {tree, [self() | stubborn_tree()]},
        erts_debug:dirty_io(wait, 3600000)
    end,
    spawn_link(fun() -> Test ! {answer, quorate:with_lock(Id, Block, #{ttl => 4000})} end),
    [Runner | _] = Tree = receive {tree, Pids} -> Pids end,
    ?awaitMatch({_, {erts_debug, dirty_io, 2}}, process_info(Runner, current_function)),
    {ok, #{epoch := Epoch}} = quorate:lock_info(Id),
    ok = quorate:release_lock(Id, Epoch),
    ?awaitMatch([], alive(Tree)),
    ?assertEqual({error, {lock_lost, expired}}, receive {answer, Answer} -> Answer end)
end).

it_has_a_state(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Add = fun(Lock) ->
        Count = maps:get(state, Lock, 0),
        [ok = quorate:save_lock_state(Lock, Count + N) || N <- [1, 2]],
        Lock
    end,
    {ok, Ended} = quorate:with_lock(Id, Add, #{state => true}),
    ?assertMatch({error, _}, quorate:save_lock_state(Ended, late)),
    ?assertMatch({ok, #{state := 2}}, quorate:with_lock(Id, Add, [{state, true}])),
    %% Without the option, the state is neither shown nor changed nor deleted.
    ?assertEqual({ok, {error, {error, {badarg, ephemeral}}}}, quorate:with_lock(Id, fun(Lock) ->
        {maps:find(state, Lock), quorate:save_lock_state(Lock, 0)}
    end)),
    ?assertMatch({ok, 4, _}, quorate:recover_state(Id))
end).

nested_calls(Config) -> on_node(Config, fun() ->
    Test = self(),
    Again = fun() -> quorate:with_lock("outer", fun() -> never end, #{wait => infinity}) end,
    ?assertEqual({ok, {error, already_held}}, quorate:with_lock(outer, Again)),
    ?assertEqual({ok, {ok, {error, already_held}}},
                 quorate:with_lock(outer, fun() -> quorate:with_lock(inner, Again) end)),
    ?assertEqual({ok, {error, already_held}}, quorate:with_lock(outer, fun() ->
        Runner = self(),
        spawn_link(fun() -> Runner ! {child, Again()} end),
        receive {child, Answer} -> Answer end
    end)),
    %% The inner function ends with the outer one, although nothing links them.
    {ok, Tree} = quorate:with_lock(outer, fun() ->
        Runner = self(),
        spawn_link(fun() -> quorate:with_lock(inner, busy(Runner), ?LONG) end),
        receive {tree, Pids} -> Pids end
    end),
    ?assertEqual([], alive(Tree)),
    ?assertEqual({ok, Test}, quorate:with_lock(inner, fun() -> Test end, #{wait => 20000}))
end).

refusals(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Never = fun() -> error(has_run) end,
    Holder = hold(Id),
    [?assertMatch({error, {locked, #{holder := ann}}}, quorate:with_lock(Id, Never, #{wait => Ms}))
     || Ms <- [0, 100]],
    Holder ! stop,
    {ok, _} = quorate:create_sandbox(taken, ct_counter:spec()),
    ?assertEqual({error, already_exists}, quorate:with_lock(taken, Never)),
    ?assertEqual({error, {badarg, needs_epoch}}, quorate:save_state(taken, 1)),
    ?assertMatch({error, {badarg, {not_a_lock, _}}}, quorate:lock_info(taken)),
    ok = quorate:stop_sandbox(taken),
    [?assertEqual({error, {badarg, What}}, quorate:with_lock(free, Never, Options))
     || {What, Options} <- [{ttl, #{ttl => 1}}, {wait, #{wait => -1}}, {state, #{state => 1}},
                            {rf, #{rf => 0}}, {holder, #{holder => <<0:8000>>}}, {options, x},
                            {timeout, #{timeout => 0}}, {{unknown_option, lease}, #{lease => 1}}]],
    ?assertEqual({error, {badarg, id}}, quorate:with_lock({a, tuple}, Never)),
    ?assertEqual({error, {badarg, id}}, quorate:with_lock(<<>>, Never)),
    ?assertEqual({error, {badarg, function}}, quorate:with_lock(free, fun lists:map/2))
end).

a_node_that_stops_releases(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    Test = self(),
    spawn_link(fun() -> Test ! {answer, quorate:with_lock(Id, busy(Test), ?LONG)} end),
    Tree = receive {tree, Pids} -> Pids end,
    ok = quorate_leaving:init(#{stop_timeout => 2000}), % leaves the function no time
    ok = application:stop(quorate),
    ?assertEqual([], alive(Tree)),
    ?assertEqual({error, {lock_lost, shutdown}}, receive {answer, Answer} -> Answer end),
    ?assertMatch({error, Why} when Why =:= no_member; Why =:= not_distributed,
                 quorate:with_lock(Id, fun() -> never end)),
    ok = application:start(quorate),
    ?assertEqual({ok, again}, quorate:with_lock(Id, fun() -> again end, #{wait => 20000}))
end).

%% The other calls

plain_calls(Config) -> on_node(Config, fun() ->
    Id = <<"plain/a">>,
    Write = fun(Epoch, Seq) -> quorate:replicate_state(Id, Epoch, Seq, #{seq => Seq}) end,
    {ok, #{epoch := Brief} = Grant} = quorate:acquire_lock(Id, #{ephemeral => true, ttl => 1000}),
    ?assertEqual(#{epoch => Brief, ttl => 1000, ephemeral => true}, Grant),
    ?assertEqual(ok, quorate:await_unlock(Id, Brief)),
    ?assertEqual({error, expired}, quorate:renew_lock(Id, Brief)),
    ?assertEqual([], quorate:locks(#{prefix => "plain/", consistency => linearizable})),
    {ok, #{epoch := Empty, waited := _}} =
        quorate:acquire_lock(Id, ?LONG#{ephemeral => true, wait => infinity}),
    ?assertEqual({error, {badarg, ephemeral}}, Write(Empty, 1)),
    ?assertEqual({error, not_found}, quorate:recover_state(Id)),
    ok = quorate:release_lock(Id, Empty),
    {ok, #{version := {Unowned, 1}}} = quorate:save_state(Id, 0),
    {ok, #{epoch := Epoch, state := 0, ephemeral := false}} =
        quorate:acquire_lock(Id, ?LONG#{ephemeral => true, holder => ann}),
    ?assert(Brief < Empty andalso Empty < Unowned andalso Unowned < Epoch),
    ?assertMatch({ok, #{version := {Epoch, 2}}}, Write(Epoch, 2)),
    ?assertEqual({error, {stale_version, {Epoch, 2}}}, Write(Epoch, 1)),
    ?assertEqual({error, {stale_epoch, Epoch}}, Write(Unowned, 3)),
    ?assertEqual({error, {badarg, seq}}, quorate:replicate_state(Id, Epoch, x)),
    Locked = {error, {locked, #{epoch => Epoch, holder => ann}}},
    ?assertEqual([Locked, Locked, {error, timeout}, {error, timeout}],
                 [quorate:stop_sandbox(Id), quorate:acquire_lock(Id, #{wait => 50}),
                  quorate:acquire_lock(Id, #{wait => 60000, timeout => 50}),
                  quorate:await_unlock(Id, Epoch, #{timeout => 50})]),
    ?assertMatch({error, {badarg, {not_a_sandbox, <<"this id has", _/binary>>}}},
                 quorate:create_sandbox(Id, ct_counter:spec())),
    ?assertEqual([ok, ok], [quorate:renew_lock(Id, Epoch), quorate:release_lock(Id, Epoch)]),
    ?assertEqual([#{id => Id, status => unlocked, epoch => Epoch, holder => undefined, ttl => 60000,
                    was_acquired => true}],
                 quorate:locks(#{prefix => "plain/", consistency => linearizable})),
    ?assertEqual({error, expired}, Write(Epoch, 3)),
    ?assertEqual({error, {badarg, needs_epoch}}, quorate:save_state(Id, x)),
    ?assertEqual({ok, 2, {Epoch, 2}}, quorate:recover_state(Id)),
    ?assertEqual([ok, {error, not_found}], [quorate:stop_sandbox(Id), quorate:lock_info(Id)])
end).

%% Local mode

a_restart_keeps_the_state(Config) -> on_node(Config, fun() ->
    Id = ?FUNCTION_NAME,
    {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, ?LONG),
    {ok, _} = quorate:replicate_state(Id, Epoch, kept, #{seq => 1}),
    ok = application:stop(quorate),
    ok = application:start(quorate),
    ?assertEqual([], quorate:sandboxes()),
    ?assertMatch({ok, #{state := kept, epoch := Next}} when Next > Epoch, quorate:acquire_lock(Id))
end).

%% Members

%% By `rpc' and by `gen_server:call', at the leader and at a member that forwards.
callers_that_give_up_leave_the_queue(Config) ->
    Members = [Node || #{node := Node} <- ?config(members, Config)],
    on_node(Config, fun() ->
        Id = ?FUNCTION_NAME,
        {ok, #{epoch := Epoch}} = quorate:acquire_lock(Id, ?LONG),
        Calls = [{Member, quorum_manager, Function, Args}
                 || Member <- Members,
                    {Function, Args} <- [{acquire_lock, [Id, #{wait => 3600000}]},
                                         {await_unlock, [Id, Epoch]}]],
        %% OTP tells a member of a timeout only if the member has confirmed the call by then.
        Requests = [erpc:send_request(Member, M, F, A) || {Member, M, F, A} <- Calls],
        ?awaitMatch([2, 2, 4], lists:sort(long_polls(Members))),
        [?assertError({erpc, timeout}, erpc:receive_response(Request, 0)) || Request <- Requests],
        ?awaitMatch([0, 0, 0], long_polls(Members)),
        Callers = [spawn(rpc, call, tuple_to_list(Call)) || Call <- Calls]
            ++ [spawn(gen_server, call, [{quorate, Member}, {M, F, A}, infinity])
                || {Member, M, F, A} <- Calls],
        ?awaitMatch([4, 4, 8], lists:sort(long_polls(Members))),
        [exit(Caller, kill) || Caller <- Callers],
        ?awaitMatch([0, 0, 0], long_polls(Members)),
        ok = quorate:release_lock(Id, Epoch),
        ?assertMatch({ok, #{status := unlocked, epoch := Epoch}}, quorate:lock_info(Id))
    end).

%% The function has outlasted its `ttl' before, by renewals.
an_outage_ends_the_function(Config) ->
    Id = ?FUNCTION_NAME,
    Pids = [quorate_ct:os_pid(?config(context, Config), Name) || Name <- ["q1", "q2", "q3"]],
    Test = on_node(Config, fun() ->
        spawn(fun() ->
            Self = self(),
            Answer = quorate:with_lock(Id, busy(Self), #{ttl => 3000}),
            Alive = alive(receive {tree, Tree} -> Tree end),
            receive {ask, From} -> From ! {Answer, Alive} end
        end)
    end),
    Info = fun() -> quorate_ct:call(?config(node, Config), quorate, lock_info, [Id]) end,
    {ok, #{epoch := Epoch}} = ?awaitMatch({ok, #{status := locked}}, Info()),
    ?assertEqual({error, timeout},
                 quorate_ct:call(?config(node, Config), quorate, await_unlock,
                                 [Id, Epoch, #{timeout => 3500}])),
    [ok = quorate_ct:signal(Pid, "STOP") || Pid <- Pids],
    Outcome = on_node(Config, fun() -> Test ! {ask, self()}, receive Any -> Any end end),
    [ok = quorate_ct:signal(Pid, "CONT") || Pid <- Pids],
    ?assertEqual({{error, {lock_lost, timeout}}, []}, Outcome).

%% Helpers

on_node(Config, Fun) -> quorate_ct:on(?config(node, Config), Fun).

%% Returns a process that holds the lock until it gets `stop'.
hold(Id) ->
    Test = self(),
    Hold = fun() -> Test ! {holds, self()}, receive stop -> ok end end,
    spawn_link(fun() -> {ok, ok} = quorate:with_lock(Id, Hold, ?LONG#{holder => ann}) end),
    receive {holds, Runner} -> Runner end.

%% Returns a function that never ends by itself, and tells its processes.
busy(Test) -> fun() -> Test ! {tree, [self() | stubborn_tree()]}, stubborn() end.

stubborn() ->
    _ = process_flag(trap_exit, true),
    timer:sleep(infinity).

%% Returns a linked child and grandchild, which both ignore exit signals.
stubborn_tree() ->
    Start = fun(Below) ->
        Parent = self(),
        Child = proc_lib:spawn_link(fun() ->
            _ = process_flag(trap_exit, true),
            Parent ! {self(), Below()},
            stubborn()
        end),
        receive {Child, Pids} -> [Child | Pids] end
    end,
    Start(fun() -> Start(fun() -> [] end) end).

alive(Pids) -> lists:filter(fun erlang:is_process_alive/1, Pids).

%% Local mode monitors each of its waiters.
await_waiters(Count) ->
    ?awaitMatch(Count, case whereis(quorate_local) of
                           undefined -> hd(long_polls([map_get(leader, quorate:status())]));
                           Local -> length(element(2, process_info(Local, monitors)))
                       end).

long_polls(Members) ->
    [Used || Member <- Members,
             #{resource := lock_waits, used := Used}
                 <- map_get(resources, rpc:call(Member, quorate, capacity, []))].
