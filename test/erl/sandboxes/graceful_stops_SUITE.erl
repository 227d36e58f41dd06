%% SPDX-License-Identifier: Apache-2.0
%% No acknowledged state is overwritten or deleted, and a graceful stop loses no answered call.
%% The first cases are fixed sequences of ct_worker_model.
-module(graceful_stops_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(HOUR, 3600000).
-define(WAIT_MS, 30000).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [checkpoint_never_overwrites_a_write, late_checkpoint_never_overwrites_the_final_one,
     checkpoint_is_compared_with_the_last_write, manual_keeps_its_format, failed_call_is_a_crash,
     tree_keeps_answered_calls, callback_keeps_answered_calls, deferred_reply_is_awaited,
     long_call_at_a_stop, call_between_sandboxes_of_the_last_node, majority_ends,
     waiting_caller_keeps_it_awake, deletion_is_logged, terminate_may_call_a_sibling,
     failed_move_resumes_the_tree, write_from_another_node, deleted_state_is_saved_again,
     checkpoints_on_request, problems_are_findings, registry_conflicts_are_resolved,
     wrong_pids_and_dead_names_are_resolved, supervisor_that_gives_up_is_not_deleted,
     linked_sandboxes_outlive_their_node, existing_sandbox_ignores_a_wrong_start_function,
     missing_final_checkpoint_is_a_finding].

init_per_suite(Config) ->
    ct_worker_cluster:start(graceful, Config).

end_per_suite(Config) ->
    ct_worker_cluster:stop(Config).

checkpoint_never_overwrites_a_write(Config) ->
    steps([gated], [{change, add}, pause, {save, add}, resume, crash], Config).

late_checkpoint_never_overwrites_the_final_one(Config) ->
    steps([gated], [{change, add}, pause, {change, add}, {stop, move, nothing},
                    checkpoint, {change, toggle}, pause, {change, toggle}, {stop, move, nothing}],
          Config).

checkpoint_is_compared_with_the_last_write(Config) ->
    steps([server, tree], [checkpoint, {save, toggle}, {change, toggle}, {stop, sleep, nothing}],
          Config).

manual_keeps_its_format(Config) ->
    steps([manual], [{change, add}, {stop, sleep, deferred_reply}, {stop, move, calls_by_pid}],
          Config).

failed_call_is_a_crash(Config) ->
    steps([server], [{save, add}, callee_stops], Config).

tree_keeps_answered_calls(Config) ->
    steps([tree], [{stop, How, calls_by_pid} || How <- [move, sleep, move, node]], Config).

callback_keeps_answered_calls(Config) ->
    steps([gated], [{stop, How, calls_by_pid} || How <- [move, sleep, move]], Config).

deferred_reply_is_awaited(Config) ->
    steps([server, tree], [{stop, How, deferred_reply} || How <- [move, sleep, node]], Config).

long_call_at_a_stop(Config) ->
    steps([server], [{change, add}, {stop, node, long_call}], Config).

call_between_sandboxes_of_the_last_node(Config) ->
    steps([server, gated, tree], [{change, add}, {stop, last_node, call_to_neighbour}], Config).

%% The worker keeps running while the only member stops.
majority_ends(Config) ->
    steps([tree], [{stop, majority, calls_by_pid}], Config).

waiting_caller_keeps_it_awake(Config) ->
    on(Config, fun() ->
        #{pid := Pid} = create(awake, ct_ledger:spec(server), #{checkpoint => #{}}),
        Test = self(),
        _ = spawn_link(fun() ->
            Test ! {replied, gen_server:call(Pid, {later, {add, 1}, 1000, Test}, ?WAIT_MS)}
        end),
        receive begun -> ok end,
        ok = quorate:change_sandbox(awake, #{sleep_after => 100}),
        %% It is never on its way to sleep, during which other callers would have to wait.
        Watch = fun Watch() ->
            case quorate:recover_state(awake) of
                {ok, [1], _} -> ok;
                {ok, [], _} -> error(final_checkpoint_before_the_reply);
                {error, not_found} -> receive after 20 -> Watch() end
            end
        end,
        ok = Watch(),
        receive {replied, Reply} -> ?assertEqual(ok, Reply) end,
        quorate:stop_sandbox(awake)
    end).

deletion_is_logged(Config) ->
    on(Config, fun() ->
        #{pid := Pid} = create(done, ct_ledger:spec(server), #{}),
        Text = logged(node(Pid), "is deleted", fun() ->
            gen_server:cast(Pid, {exit, {shutdown, finished}})
        end),
        ?assertMatch({match, _}, re:run(Text, "sandbox done,.*{shutdown,finished}")),
        true = quorate_ct:await(deleted, fun() -> quorate:sandbox(done) =:= {error, not_found} end)
    end).

%% The sibling is suspended by then.
terminate_may_call_a_sibling(Config) ->
    on(Config, fun() ->
        Spec = #{id => pair, start => {?MODULE, start_pair, [self()]}, type => supervisor},
        #{worker := From} = create(pair, Spec, #{checkpoint => #{}}),
        {ok, _} = quorate:move_sandbox(pair, other(From, Config), #{timeout => ?WAIT_MS}),
        receive {sibling_said, Said} -> ?assertEqual(pong, Said) after ?WAIT_MS -> error(none) end,
        quorate:stop_sandbox(pair)
    end).

failed_move_resumes_the_tree(Config) ->
    on(Config, fun() ->
        Options = #{checkpoint => #{callback => {?MODULE, call_and_fail}}},
        #{worker := From, pid := Pid} = create(stays, ct_ledger:spec(tree), Options),
        ?assertEqual({error, not_moved}, quorate:move_sandbox(stays, other(From, Config))),
        ?assertEqual(ok, gen_server:call(ct_ledger:front(Pid), {change, {add, 1}})),
        ?assertEqual([1], gen_server:call(ct_ledger:front(Pid), get)),
        quorate:stop_sandbox(stays)
    end).

%% Members number such writes. The owner is told of them once, and continues after them.
write_from_another_node(Config) ->
    on(Config, fun() ->
        #{pid := Pid, epoch := Epoch} = create(shared, ct_ledger:spec(server),
                                               #{checkpoint => #{}}),
        Foreign = fun() -> [{ok, _} = quorate:replicate_state(shared, Epoch, N) || N <- [a, b]] end,
        _ = Foreign(),
        ?assertEqual({error, {stale_version, {Epoch, 2}}},
                     erpc:call(node(Pid), quorate, replicate_state, [shared, Epoch, own])),
        ?assertMatch({ok, b, _}, quorate:recover_state(shared)),
        ok = gen_server:call(Pid, {save, {add, 1}}),
        ?assertMatch({ok, [1], _}, quorate:recover_state(shared)),
        _ = Foreign(),
        ok = gen_server:call(Pid, {change, {add, 2}}),
        ok = quorate:checkpoint_now(shared),
        ?assertMatch({ok, [2, 1], _}, quorate:recover_state(shared)),
        quorate:stop_sandbox(shared)
    end).

deleted_state_is_saved_again(Config) ->
    on(Config, fun() ->
        #{worker := Worker, epoch := Epoch} = create(erased, ct_ledger:spec(server),
                                                     #{checkpoint => #{}}),
        ok = quorate:checkpoint_now(erased),
        ok = erpc:call(Worker, quorate, delete_state, [erased, Epoch]),
        ok = quorate:checkpoint_now(erased),
        ?assertMatch({ok, [], _}, quorate:recover_state(erased)),
        quorate:stop_sandbox(erased)
    end).

%% As any node calls them, on a member.
checkpoints_on_request(Config) ->
    #{node := Member} = ?config(member, Config),
    on(Config, fun() ->
        Now = fun(Id) -> erpc:call(Member, state_checkpointer, checkpoint_now, [Id]) end,
        Schedule = fun(Options) ->
            erpc:call(Member, state_checkpointer, schedule_checkpoints, [asked, Options])
        end,
        ?assertEqual({error, not_found}, Now(asked)),
        ?assertEqual({error, not_found}, Schedule(#{})),
        #{pid := Pid} = create(asked, ct_ledger:spec(server), #{priority => 7}),
        ?assertEqual({error, {badarg, no_checkpoint}}, Now(asked)),
        [?assertEqual({error, {badarg, checkpoint}}, Schedule(Wrong))
         || Wrong <- [5, #{interval => 0}, #{callback => m}, #{every => 5}, #{interval => -1}]],
        ok = Schedule(#{interval => ?HOUR}),
        ok = gen_server:call(Pid, {change, {add, 1}}),
        ok = Now(asked),
        {ok, [1], Version} = quorate:recover_state(asked),
        ok = erpc:call(node(Pid), quorate, checkpoint_now, [asked]),
        ?assertEqual({ok, [1], Version}, quorate:recover_state(asked)),
        ok = gen_server:call(Pid, {change, {add, 2}}),
        ok = quorate:schedule_checkpoints(asked, #{interval => 10}),
        true = quorate_ct:await(periodic, fun() ->
            element(2, quorate:recover_state(asked)) =:= [2, 1]
        end),
        ok = quorate:sleep(asked),
        true = quorate_ct:await(asleep, fun() ->
            {ok, #{status := Status}} = quorate:sandbox(asked),
            Status =:= sleeping
        end),
        ?assertEqual(ok, Now(asked)),
        ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(asked)),
        quorate:stop_sandbox(asked)
    end).

problems_are_findings(Config) ->
    on(Config, fun() ->
        _ = create(failing, ct_ledger:spec(tree),
                   #{checkpoint => #{callback => {?MODULE, call_and_fail}}}),
        _ = create(incomplete, ct_tree:spec(), #{checkpoint => #{}}),
        ?assertMatch({error, {checkpoint_failed, _}}, quorate:checkpoint_now(failing)),
        ok = quorate:checkpoint_now(incomplete),
        await_finding(checkpoints_failing, "1, for example failing"),
        await_finding(checkpoints_incomplete, "1, for example incomplete"),
        ok = quorate:schedule_checkpoints(failing, #{interval => 10}),
        ok = quorate:stop_sandbox(incomplete),
        true = quorate_ct:await(no_findings, fun() ->
            finding(checkpoints_failing) ++ finding(checkpoints_incomplete) =:= []
        end),
        quorate:stop_sandbox(failing)
    end).

%% The agents get orders that no member has sent.
registry_conflicts_are_resolved(Config) ->
    on(Config, fun() ->
        #{worker := Owner, epoch := Epoch} = create(twice, ct_ledger:spec(server), #{}),
        #{worker := Loser, epoch := Lost, pid := Pid} = create(lost, ct_ledger:spec(server), #{}),
        ok = gen_server:call(Pid, {save, {add, 1}}),
        ?assertEqual({ok, []}, quorate:resolve_registry_conflicts()),
        Other = other(Owner, Config),
        Ids = [<<"twice">>, <<"nobodys">>],
        [{quorate_agent, Other} ! {quorate, 1, start,
                                   #{id => Id, epoch => Epoch, options => term_to_binary(#{}),
                                     spec => term_to_binary(ct_ledger:spec(server)), state => none}}
         || Id <- Ids],
        Runs = fun() ->
            [Id || Id <- Ids, erpc:call(Other, quorate_node_table, child, [Id]) =/= error]
        end,
        true = quorate_ct:await(forged, fun() -> Runs() =:= Ids end),
        ok = erpc:call(Loser, ?MODULE, lose, [<<"lost">>, Pid]),
        {ok, Found} = quorate:resolve_registry_conflicts(#{timeout => ?WAIT_MS}),
        ?assertEqual(lists:sort([#{kind => duplicate, id => <<"twice">>, epoch => Epoch,
                                   worker => Other},
                                 #{kind => unregistered, id => <<"nobodys">>, epoch => Epoch,
                                   worker => Other},
                                 #{kind => missing, id => <<"lost">>, epoch => Lost,
                                   worker => Loser}]),
                     lists:sort(Found)),
        true = quorate_ct:await(ended, fun() -> Runs() =:= [] end),
        ?assertEqual({ok, [1]}, quorate:call(lost, get, ?WAIT_MS)),
        ?assertMatch({ok, #{worker := Owner, epoch := Epoch}}, quorate:sandbox(twice)),
        ?assertEqual({ok, []}, quorate:resolve_registry_conflicts()),
        [ok = quorate:stop_sandbox(Id) || Id <- [twice, lost]]
    end).

%% The agent reports a pid that is not the child's, and the name monitor misses an exit.
wrong_pids_and_dead_names_are_resolved(Config) ->
    on(Config, fun() ->
        #{worker := Worker, epoch := Epoch, pid := Pid} = create(odd, ct_ledger:spec(server), #{}),
        [Other, Named] = [spawn(Worker, timer, sleep, [infinity]) || _ <- [1, 2]],
        HasPid = fun(Wanted) ->
            true = quorate_ct:await({pid, Wanted}, fun() ->
                maps:get(pid, element(2, quorate:sandbox(odd))) =:= Wanted
            end)
        end,
        Names = fun() -> [Name || #{name := Name} <- quorate:names()] end,
        yes = erpc:call(Worker, quorate, register_name, [ghost, Named]),
        ok = erpc:call(Worker, ?MODULE, exit_unnoticed, [Named]),
        {quorate_agent, Worker} ! {survey, {running, [{<<"odd">>, Epoch, Other}]}},
        HasPid(Other),
        ?assertEqual([ghost], Names()),
        {ok, Found} = quorate:resolve_registry_conflicts(#{timeout => ?WAIT_MS}),
        ?assertEqual(lists:sort([#{kind => wrong_pid, id => <<"odd">>, epoch => Epoch,
                                   worker => Worker},
                                 #{kind => dead_name, name => ghost, worker => Worker}]),
                     lists:sort(Found)),
        HasPid(Pid),
        ?assertEqual([], Names()),
        true = exit(Other, kill),
        quorate:stop_sandbox(odd)
    end).

%% Its specification doesn't say that it is a supervisor, which exits with `shutdown' then.
supervisor_that_gives_up_is_not_deleted(Config) ->
    on(Config, fun() ->
        #{pid := Tree} = create(untyped, {ct_ledger, start_link, [tree]}, #{}),
        ok = gen_server:call(ct_ledger:front(Tree), {save, {add, 1}}),
        Ref = monitor(process, Tree),
        true = exit(ct_ledger:front(Tree), kill),
        receive {'DOWN', Ref, process, _, Reason} -> ?assertEqual(shutdown, Reason) end,
        {ok, #{pid := Next}} = quorate:await_sandbox(untyped, #{timeout => ?WAIT_MS}),
        ?assertEqual([1], gen_server:call(ct_ledger:front(Next), get)),
        quorate:stop_sandbox(untyped)
    end).

%% The first sandbox gets the exit signal of the second sandbox before its own turn.
linked_sandboxes_outlive_their_node(Config) ->
    on(Config, fun() ->
        #{worker := Worker} = create(first, test_crowd:spec(), #{}),
        _ = create(second, test_crowd:spec(), #{}),
        {ok, #{pid := Second}} = quorate:move_sandbox(second, Worker, #{timeout => ?WAIT_MS}),
        {ok, {ok, _}} = quorate:call(first, {run, fun() -> quorate:replicate_state(7) end}),
        {ok, true} = quorate:call(first, {run, fun() -> link(Second) end}),
        {ok, Sandbox, _} = erpc:call(Worker, quorate_node_table, sandbox, [first]),
        {ok, #{pid := First}} = quorate:sandbox(first),
        ok = erpc:call(Worker, ?MODULE, pause_until_exit, [Sandbox, First]),
        ok = erpc:call(Worker, application, stop, [quorate]),
        ok = erpc:call(Worker, application, start, [quorate]),
        ?assertMatch({ok, 7, _}, quorate:recover_state(first)),
        [ok = quorate:stop_sandbox(Id) || Id <- [first, second]]
    end).

existing_sandbox_ignores_a_wrong_start_function(Config) ->
    on(Config, fun() ->
        Wrong = {test_crowd, start_link, [too, many]},
        ?assertMatch({error, {start_failed, {error, undef, [{test_crowd, start_link, 3, _}]}}},
                     quorate:create_sandbox(kept, Wrong)),
        #{pid := Pid} = create(kept, test_crowd:spec(), #{}),
        ?assertMatch({ok, #{pid := Pid}}, quorate:ensure_sandbox(kept, Wrong)),
        ?assertMatch({error, {already_exists, _}}, quorate:create_sandbox(kept, Wrong)),
        quorate:stop_sandbox(kept)
    end).

missing_final_checkpoint_is_a_finding(Config) ->
    on(Config, fun() ->
        ?assertEqual([], finding(final_checkpoints_missing)),
        #{worker := Worker} = create(unsaved, ct_ledger:spec(tree),
                                     #{checkpoint => #{callback => {?MODULE, call_and_fail}}}),
        Text = logged(Worker, "without a final checkpoint", fun() ->
            erpc:call(Worker, application, stop, [quorate])
        end),
        ?assertMatch({match, _}, re:run(Text, "sandbox unsaved,")),
        await_finding(final_checkpoints_missing, "1, for example unsaved"),
        ok = erpc:call(Worker, application, start, [quorate]),
        quorate:stop_sandbox(unsaved)
    end).

%% Internals

steps(Forms, Steps, Config) ->
    [?assertEqual({Form, ok}, {Form, ct_worker_cluster:run(Form, ?HOUR, Steps, Config)})
     || Form <- Forms].

on(Config, Fun) ->
    quorate_ct:on(?config(driver, Config), Fun).

create(Id, Spec, Options) ->
    {ok, Sandbox} = quorate:create_sandbox(Id, Spec, Options#{timeout => ?WAIT_MS}),
    Sandbox.

other(Worker, Config) ->
    hd([Node || #{node := Node} <- ?config(workers, Config), Node =/= Worker]).

finding(Check) ->
    #{findings := Findings} = quorate:perform_health_check(),
    [Finding || #{name := Name} = Finding <- Findings, Name =:= Check].

await_finding(Check, Detail) ->
    true = quorate_ct:await({Check, Detail}, fun() ->
        [Text || #{detail := Text} <- finding(Check)] =:= [list_to_binary(["count: ", Detail])]
    end).

%% Returns the first message with this text that a node logs after the action has begun.
logged(Node, Part, Action) ->
    ok = erpc:call(Node, logger, set_primary_config, [level, notice]),
    ok = erpc:call(Node, logger, set_handler_config, [default, level, critical]),
    ok = erpc:call(Node, logger, add_handler, [?MODULE, ?MODULE, #{config => {self(), Part}}]),
    ok = Action(),
    Text = receive {logged, Logged} -> Logged after ?WAIT_MS -> error(not_logged) end,
    ok = erpc:call(Node, logger, remove_handler, [?MODULE]),
    Text.

log(#{msg := {Format, Args}}, #{config := {Test, Part}}) when is_list(Format) ->
    Text = lists:flatten(io_lib:format(Format, Args)),
    _ = string:find(Text, Part) =/= nomatch andalso (Test ! {logged, Text}),
    ok;
log(_, _) ->
    ok.

%% Kills a process, and takes the news out of the name monitor's mailbox.
exit_unnoticed(Pid) ->
    _ = sys:replace_state(quorate_namekeeper, fun(State) ->
        true = exit(Pid, kill),
        receive {'DOWN', _, process, Pid, _} -> State end
    end, ?WAIT_MS),
    ok.

%% Keeps a sandbox's own process waiting until its child has exited. The exit is its next message.
pause_until_exit(Sandbox, Child) ->
    Caller = self(),
    _ = spawn(sys, replace_state, [Sandbox, fun(State) ->
        Caller ! paused,
        receive {'EXIT', Child, _} = Exit -> self() ! Exit end,
        receive {'$gen_cast', _} = HandOver -> self() ! HandOver end,
        State
    end, infinity]),
    receive paused -> ok end.

%% Ends a sandbox behind the back of its agent.
lose(Id, Child) ->
    {ok, Sandbox, _} = quorate_node_table:sandbox(Id),
    {group_leader, Leader} = process_info(Child, group_leader),
    Forget = fun(Field) ->
        try quorate_sandbox_table:find(Sandbox, Field) of
            {ok, _} ->
                {Boxes, _} = quorate_sandbox_table:take_all(Field),
                Others = [L || #{leader := L} <- Boxes, L =/= Leader],
                element(2, quorate_sandbox_table:take_others(Others, Field))
        catch
            error:_ -> Field
        end
    end,
    _ = sys:replace_state(quorate_agent, fun(State) ->
        list_to_tuple(lists:map(Forget, tuple_to_list(State)))
    end),
    true = exit(Sandbox, kill),
    quorate_node_table:delete(Id, Leader).

-spec call_and_fail(pid()) -> no_return().
call_and_fail(Tree) ->
    error({on_purpose, gen_server:call(ct_ledger:front(Tree), get)}).

%% A supervisor of two servers. `second' calls `first' when it terminates.
start_pair(Test, _) ->
    supervisor:start_link(?MODULE, {pair, Test}).

init({pair, Test}) ->
    {ok, {#{}, [#{id => first,
                  start => {gen_server, start_link, [{local, first}, ?MODULE, first, []]}},
                #{id => second, start => {gen_server, start_link, [?MODULE, Test, []]}}]}};
init(State) ->
    _ = process_flag(trap_exit, true),
    {ok, State}.

handle_call(ping, _, State) -> {reply, pong, State}.

terminate(_, first) -> ok;
terminate(_, Test) -> Test ! {sibling_said, catch gen_server:call(first, ping, 4000)}.
