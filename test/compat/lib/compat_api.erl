%% SPDX-License-Identifier: Apache-2.0
%% Calls what the documentation names, in each form of calling, and compares the shapes of
%% the answers with surface/answers.txt. COMPAT_WRITE=1: writes the surface as it is now.
-module(compat_api).
-export([main/0]).
-import(compat, [on/2, holds/3, work/1]).

-define(ANSWERS, "surface/answers.txt").

main() ->
    Write = os:getenv("COMPAT_WRITE", "") =/= "",
    compat:run("check-api", fun() ->
        _ = ets:new(answers, [named_table, public, ordered_set]),
        _ = case Write of
                true -> compat_exports:write();
                false ->
                    compat_exports:check(),
                    ets:insert(answers, [{expected, maps:from_list(
                                              compat_shape:read(compat:here(?ANSWERS)))}])
            end,
        Member = compat:member('api1@127.0.0.1', 1, work("api1"), ["--lease-profile", "patient"]),
        ok = compat:ready(Member),
        Worker = compat:worker("app", [{member, {existing, ['api1@127.0.0.1']}},
                                       {ownership_journal,
                                        #{dir => work("journal"), size => 262144}},
                                       {capacity,
                                        #{cpu => 8000, memory => 8192, sandboxes => 500}}],
                               []),
        true = compat:await(attached, fun() ->
            on(Worker, fun() -> quorate:workers() end) =/= []
        end),
        Answers = fun(All) -> [answer(Label, Result) || {Label, Result} <- All] end,
        _ = [compat:phase(Name, Part) || {Name, Part} <-
                [{atom_to_list(Form), fun() -> scenario(Form, 'api1@127.0.0.1', Worker) end}
                 || Form <- [rpc, erpc, gen_server]]
                ++ [{"other forms of calling", fun() -> other_forms('api1@127.0.0.1') end},
                    {"the module quorate", fun() -> Answers(on(Worker, fun local/0)) end},
                    {"quorate_supervisor", fun() -> Answers(on(Worker, fun supervisor/0)) end},
                    {"quorate_registry", fun() -> Answers(on(Worker, fun registry/0)) end},
                    {"Elixir", fun() -> Answers(elixir(Worker)) end},
                    {"telemetry", fun() -> Answers(on(Worker, fun compat_telemetry:answers/0)) end},
                    {"trees", fun() -> Answers(on(Worker, fun compat_trees:answers/0)) end},
                    {"locks", fun() ->
                         Answers(on(Worker, fun compat_lock_calls:answers/0))
                     end},
                    {"two workers", fun() -> Answers(two_workers(Write)) end},
                    {"members", fun() -> membership('api1@127.0.0.1') end},
                    {"nodes without a port mapper", fun() -> tables('api1@127.0.0.1') end},
                    {"settings", fun settings/0}]],
        case Write of
            true ->
                compat_shape:write(compat:here(?ANSWERS),
                    ["{Call, Shape}: atoms, tuples and keys as they are, the kind of all else.",
                     "More keys may come, none may go. `member' is any of rpc:call, erpc:call and",
                     "gen_server:call({quorate, Member}, {M, F, Args}) from a node without our "
                     "code."],
                    [{Label, Shape} || {{Label}, Shape} <- ets:tab2list(answers)]);
            false ->
                [{_, All}] = ets:lookup(answers, expected),
                Missed = maps:keys(All) -- [Label || {{Label}, _} <- ets:tab2list(answers)],
                _ = [holds(false, Label, not_asked) || Label <- Missed, compat:is_whole()],
                ok
        end
    end).

%% A form of calling may have got a function since the record was written.
two_workers(true) ->
    compat_moves:answers(fun compat_functions:write/1);
two_workers(false) ->
    [{_, Expected}] = ets:lookup(answers, expected),
    [Answer || {Label, _} = Answer <- compat_moves:answers(fun compat_functions:check/1),
               is_map_key(lists:flatten(io_lib:format("~ts", [Label])), Expected)].

answer(Label, Result) ->
    Text = lists:flatten(io_lib:format("~ts", [Label])),
    Found = shape(Result),
    case ets:lookup(answers, expected) of
        [] ->
            %% The same call in another form must answer the same.
            case ets:lookup(answers, {Text}) of
                [{_, Before}] -> holds(compat_shape:fits(Before, Found), Text, {Before, Found});
                [] -> ok
            end,
            true = ets:insert(answers, {{Text}, Found});
        [{_, #{Text := Expected}}] ->
            true = ets:insert(answers, {{Text}, Found}),
            Fits = compat_shape:fits(Expected, Found),
            holds(Fits, Text, Fits orelse compat_shape:why(Expected, Found));
        [_] -> holds(false, Text, no_such_label)
    end.

settled_answer(Label, Ask) ->
    answer(Label, compat:settled(Label, Ask, fun shape/1)).

%% `pacing' in a status depends on the disk.
shape(Result) -> compat_shape:of_term(compat_shape:loosen([pacing], Result)).

%% Calls from this node, which has no code of the product.

call(rpc, Member, M, F, A) -> rpc:call(Member, M, F, A, 10000);
call(erpc, Member, M, F, A) -> erpc:call(Member, M, F, A, 10000);
call(gen_server, Member, M, F, A) -> gen_server:call({quorate, Member}, {M, F, A}, 10000).

scenario(Form, Member, Worker) ->
    Tell = fun(Label, M, F, A) ->
        Result = call(Form, Member, M, F, A),
        _ = answer(io_lib:format("member ~s:~s/~b~s", [M, F, length(A), Label]), Result),
        Result
    end,
    Name = atom_to_binary(Form),
    Id = <<"box ", Name/binary>>,
    Spec = {compat_box, start_link, [Form]},
    {Here, Node} = {node(), maps:get(node, Worker)},
    Tell("", quorate, version, []),
    Tell("", quorate, status, []),
    Tell("", quorate, status, [#{consistency => local}]),
    Tell("", quorate, members, []),
    Tell("", quorate, workers, []),
    {ok, #{epoch := Epoch}} = Tell("", quorate, create_sandbox, [Id, Spec]),
    Tell(" again", quorate, create_sandbox, [Id, Spec]),
    All = #{resources => #{cpu => 1, memory => 1}, rf => 1, mode => strong, profile => spread,
            durability => majority_disk, priority => 1, timeout => 4000, conflict => registered,
            checkpoint => #{interval => 60000}, restarts => #{max => 1, period => 1000}},
    Tell("", quorate, create_sandbox, [<<Id/binary, " 2">>, #{id => x, start => Spec}, All]),
    Tell(" unknown option", quorate, create_sandbox, [<<"no">>, Spec, #{color => red}]),
    Tell(" bad mode", quorate, create_sandbox, [<<"no">>, Spec, #{mode => other}]),
    Tell(" no room", quorate, create_sandbox, [<<"no">>, Spec, #{resources => #{cpu => 9999999}}]),
    Tell(" that fails", quorate, create_sandbox,
         [<<"bad ", Name/binary>>, {compat_box, refuse, []}]),
    Tell("", quorate, sandbox, [Id]),
    Tell(" nobody", quorate, sandbox, [<<"nobody">>]),
    Tell("", quorate, sandbox, [Id, #{consistency => local}]),
    Tell("", quorate, sandboxes, []),
    Tell("", quorate, sandboxes, [#{limit => 1, 'after' => <<"box">>, worker => Node}]),
    Tell("", state_replicator, replicate_state, [Id, Epoch, #{a => 1}]),
    Tell("", state_replicator, replicate_state, [Id, Epoch, two, #{seq => 2, timeout => 4000}]),
    Tell(" old version", state_replicator, replicate_state, [Id, Epoch, one, #{seq => 1}]),
    Tell(" old epoch", state_replicator, replicate_state, [Id, Epoch - 1, one]),
    Tell(" nobody", state_replicator, replicate_state, [<<"nobody">>, 1, one]),
    Tell("", state_replicator, recover_state, [Id]),
    Tell(" nobody", state_replicator, recover_state, [<<"nobody">>]),
    %% The own replica may be some milliseconds behind.
    _ = compat:await(replica, fun() ->
        element(1, call(Form, Member, state_replicator, get_state, [Id])) =:= ok
    end),
    Tell("", state_replicator, get_state, [Id]),
    Tell("", state_replicator, replicas, [Id]),
    Tell(" nobody", state_replicator, replicas, [<<"nobody">>]),
    {ok, Copy} = Tell("", conflict_resolver, keep_copy, [Id, Epoch, [kept], #{worker => Node}]),
    {ok, Second} = call(Form, Member, conflict_resolver, keep_copy, [Id, Epoch, [kept], #{n => 2}]),
    Tell("", conflict_resolver, conflicts, []),
    Tell("", conflict_resolver, copies, [Id]),
    Tell("", conflict_resolver, copy, [Id, Copy]),
    Tell(" nobody", conflict_resolver, copy, [Id, 999999]),
    Tell("", conflict_resolver, restore_copy, [Id, Copy]),
    Tell("", conflict_resolver, restore_copy, [Id, Second, #{how => take, timeout => 4000}]),
    Tell(" nobody", conflict_resolver, restore_copy, [Id, 999999]),
    _ = [Tell("", conflict_resolver, discard_copy, [Id, N])
         || #{copy := N} <- call(Form, Member, conflict_resolver, copies, [Id])],
    Tell(" nobody", conflict_resolver, discard_copy, [Id, 999999]),
    Tell("", conflict_resolver, resolve_duplicate_sandboxes, [Id]),
    Tell(" nobody", conflict_resolver, resolve_duplicate_sandboxes, [<<"nobody">>]),
    {ok, #{epoch := Now}} = call(Form, Member, quorate, sandbox, [Id]),
    Tell("", state_replicator, delete_state, [Id, Now]),
    Tell("", quorate, stop_sandbox, [Id]),
    Tell(" nobody", quorate, stop_sandbox, [Id]),
    Tell("", quorum_manager, has_quorum, []),
    Tell("", quorum_manager, status, []),
    Tell("", quorum_manager, status, [#{timeout => 4000}]),
    Tell("", quorum_manager, token, []),
    Tell("", quorum_manager, token, [#{required => 1}]),
    Tell(" too few", quorum_manager, token, [#{required => 5}]),
    Tell("", quorum_manager, execute_with_quorum, [{erlang, node, []}]),
    Tell("", quorum_manager, execute_with_quorum,
         [{erlang, abs, [-1]}, #{required => 1, timeout => 4000, node => Here}]),
    Tell(" with nil", quorum_manager, execute_with_quorum, [fun erlang:node/0, nil]),
    Tell(" with a number", quorum_manager, execute_with_quorum, [fun erlang:node/0, 1]),
    Tell("", tracing, trace_operation, [Id, create]),
    Tell(" that fails", quorum_manager, execute_with_quorum, [{erlang, throw, [no]}]),
    Tell(" nobody", quorum_manager, remove_member, ['nobody@127.0.0.1']),
    Tell(" nobody", quorum_manager, remove_member, ['nobody@127.0.0.1', #{timeout => 4000}]),
    Tell(" the last one", quorum_manager, remove_member, [Member]),
    Tell(" there already", quorum_manager, add_member, [Member, #{address => <<"127.0.0.1:1">>}]),
    Tell("", quorum_manager, transfer_leadership, [Member]),
    Tell(" nobody", quorum_manager, transfer_leadership, ['nobody@127.0.0.1', #{timeout => 4000}]),
    Tell("", partition_detector, detect_partition, []),
    Tell("", partition_detector, partition_report, []),
    Tell("", partition_detector, expected_nodes, []),
    Tell("", partition_detector, set_expected_nodes, [[Here]]),
    Tell("", partition_detector, set_expected_nodes, [[]]),
    Tell(" what is none", partition_detector, set_expected_nodes, [x]),
    {ok, Reference} = Tell("", quorate, subscribe, [partition, self()]),
    Tell("", quorate, unsubscribe, [Reference]),
    Tell(" nobody", quorate, unsubscribe, [Reference]),
    Tell(" of no worker", consistency_manager, register, [Name, self(), #{}]),
    Pid = on(Worker, fun() -> spawn(fun() -> timer:sleep(infinity) end) end),
    Tell(" of another node", consistency_manager, register, [Name, Pid, #{}]),
    {ok, _} = on(Worker, fun() -> quorate:register(Name, Pid, #{a => 1}) end),
    Tell("", consistency_manager, whereis, [Name]),
    Tell("", consistency_manager, whereis, [Name, #{consistency => local}]),
    Tell(" nobody", consistency_manager, whereis, [nobody]),
    Tell("", consistency_manager, lookup, [Name]),
    Tell("", consistency_manager, lookup, [Name, #{consistency => local}]),
    Tell("", consistency_manager, names, []),
    Tell("", consistency_manager, names, [#{limit => 1, worker => Node}]),
    Tell(" nobody", consistency_manager, unregister, [nobody, Pid]),
    Tell("", node_selector, select_optimal_node, [#{cpu => 1, memory => 1}]),
    Tell(" no room", node_selector, select_optimal_node, [#{cpu => 99999999}]),
    Tell("", node_selector, select, [#{cpu => 1}, #{}]),
    Tell(" no room", node_selector, select, [#{cpu => 99999999}, #{}]),
    compat_lock_calls:of_member(Tell).

%% The other ways in, and what is said to calls of what there is not.
other_forms(Member) ->
    answer("rpc:call of no function", rpc:call(Member, quorate, no_such, [1])),
    answer("erpc:call of no function",
           try erpc:call(Member, quorate, no_such, [1]) catch Class:Reason -> {Class, Reason} end),
    answer("gen_server:call of no function",
           gen_server:call({quorate, Member}, {quorate, no_such, [1]})),
    answer("gen_server:cast", gen_server:cast({quorate, Member}, {quorate, version, []})),
    answer("rpc:cast", rpc:cast(Member, quorate, version, [])),
    answer("erpc:cast", erpc:cast(Member, quorate, version, [])),
    answer("rpc:multicall", rpc:multicall([Member], quorate, version, [])),
    answer("erpc:multicall", erpc:multicall([Member], quorate, version, [])),
    answer("erpc:send_request",
           erpc:receive_response(erpc:send_request(Member, quorate, version, []), 5000)),
    answer("rpc:async_call", rpc:yield(rpc:async_call(Member, quorate, version, []))),
    {rex, Member} ! {self(), {call, quorate, version, [], group_leader()}},
    answer("a message to rex", receive {rex, Version} -> {rex, Version} after 5000 -> none end),
    {Pid, Ref} = spawn_monitor(Member, quorate, version, []),
    answer("spawn_monitor", receive {'DOWN', Ref, process, Pid, Why} -> Why after 5000 -> none end),
    answer("net_adm:ping", net_adm:ping(Member)),
    _ = [begin
             Monitor = monitor(process, {Name, Member}),
             answer(["a monitor of ", atom_to_list(Name)],
                    receive {'DOWN', Monitor, _, _, Down} -> Down after 50 -> is_there end),
             demonitor(Monitor, [flush])
         end || Name <- [quorate, quorate_member, rex, net_kernel]].

%% On a worker, by the modules of the application: {Label, Answer}.
local() ->
    Q = fun(F, A) -> {io_lib:format("quorate:~s/~b", [F, length(A)]), try_call(quorate, F, A)} end,
    Q2 = fun(Label, F, A) ->
        {io_lib:format("quorate:~s/~b ~s", [F, length(A), Label]), try_call(quorate, F, A)}
    end,
    Spec = #{id => x, start => {compat_box, start_link, [local]}},
    Create = Q(create_sandbox, [local, Spec]),
    {_, {ok, #{epoch := Epoch, pid := Pid}}} = Create,
    Holder = spawn(fun() -> timer:sleep(infinity) end),
    Other = spawn(fun() -> timer:sleep(infinity) end),
    Inside = {"quorate:sandbox_id/0 and epoch/0", gen_server:call(Pid, inside)},
    Saves = [{"quorate:replicate_state/1", gen_server:call(Pid, {save, 1})},
             {"quorate:replicate_state/2", gen_server:call(Pid, {save, 2, #{timeout => 4000}})}],
    Subscribe = Q(subscribe, [partition, self()]),
    {_, {ok, Reference}} = Subscribe,
    {ok, Copy} = conflict(local, Epoch),
    Catch = fun(F) -> try F() catch Class:Reason -> {Class, Reason} end end,
    [Create, Inside | Saves]
    ++ [Q(version, []), Q(status, []), Q(status, [#{consistency => local}]), Q(members, []),
        Q(workers, []), Q2("again", create_sandbox, [local, Spec]),
        Q(create_sandbox, ["local 2", {compat_box, start_link, [x]}, #{timeout => 4000}]),
        Q2("bad specification", create_sandbox, [local, what]),
        Q2("bad options", create_sandbox, [local, Spec, what]),
        Q(sandbox, [local]), Q(sandbox, [local, #{consistency => local}]), Q(sandboxes, []),
        Q(sandboxes, [#{limit => 1}]), Q2("outside", replicate_state, [1]),
        Q(replicate_state, [local, Epoch, 3]),
        Q(replicate_state, [local, Epoch, 4, #{timeout => 4000}]),
        Q(recover_state, [local]), Q(recover_state, [local, 4000]), Q(replicas, [local]),
        Q(check_epoch, [local, Epoch]), Q2("old", check_epoch, [local, Epoch - 1]),
        {"quorate:epoch/0 outside", Catch(fun() -> quorate:epoch() end)},
        {"quorate:sandbox_id/0 outside", Catch(fun() -> quorate:sandbox_id() end)},
        Q(register_name, [one, Holder]), Q2("taken", register_name, [one, Other]),
        Q(whereis_name, [one]), Q2("nobody", whereis_name, [nobody]), Q(send, [one, hello]),
        {"quorate:send/2 nobody", Catch(fun() -> quorate:send(nobody, hello) end)},
        Q(register, [two, Holder, #{a => 1}]), Q2("taken", register, [two, Other, #{}]),
        Q(whereis, [two]), Q(whereis, [two, #{consistency => local}]), Q(lookup, [two]),
        Q(lookup, [two, #{consistency => local}]), Q(names, []), Q(names, [#{limit => 1}]),
        Q(unregister, [two, Holder]), Q2("nobody", unregister, [two, Holder]),
        Q(unregister_name, [one]), Q(execute_with_quorum, [fun() -> 1 end]),
        Q(execute_with_quorum, [{erlang, node, []}, #{required => 1}]), Q(token, []),
        Q2("with a number", execute_with_quorum, [{erlang, node, []}, 1]),
        Q(token, [#{required => 1}]), Q(has_quorum, []), Q(detect_partition, []),
        Q(partition_report, []), Q(expected_nodes, []), Q(set_expected_nodes, [[]]),
        Subscribe, Q(unsubscribe, [Reference]), Q(conflicts, []), Q(copies, [local]),
        Q(copy, [local, Copy]), Q(resolve_duplicate_sandboxes, [local]),
        Q(restore_copy, [local, Copy]), Q2("nobody", restore_copy, [local, 99999, #{how => take}]),
        Q2("nobody", discard_copy, [local, 99999]), Q(select_optimal_node, [#{cpu => 1}]),
        Q(select, [#{cpu => 1}, #{}]), Q2("nobody", remove_member, ['nobody@127.0.0.1']),
        Q2("nobody", remove_member, ['nobody@127.0.0.1', #{timeout => 4000}]),
        Q2("nobody", transfer_leadership, ['nobody@127.0.0.1']),
        Q2("nobody", transfer_leadership, ['nobody@127.0.0.1', #{timeout => 4000}]),
        Q2("there already", add_member, ['api1@127.0.0.1', #{address => <<"127.0.0.1:1">>}]),
        Q(child_spec, [[]])]
    ++ [{"quorate:delete_state/2", quorate:delete_state(local, epoch_of(local))},
        Q(stop_sandbox, [local]), Q2("nobody", stop_sandbox, [local])].

%% What fails is an answer that differs, and the rest is still asked.
try_call(M, F, A) ->
    try apply(M, F, A)
    catch Class:Reason -> {Class, Reason}
    end.

conflict(Id, Epoch) ->
    {ok, _} = gen_server:call({quorate, 'api1@127.0.0.1'},
                              {conflict_resolver, keep_copy, [Id, Epoch, kept, #{}]}).

epoch_of(Id) ->
    {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
    Epoch.

supervisor() ->
    S = fun(F, A) ->
        {io_lib:format("quorate_supervisor:~s/~b", [F, length(A)]),
         try_call(quorate_supervisor, F, A)}
    end,
    Options = [{name, sup}, {strategy, one_for_one}, {max_children, infinity}, {max_restarts, 2},
               {max_seconds, 3}, {extra_arguments, [extra]}, {context, false}],
    {ok, _} = quorate_supervisor:start_link([{name, plain}]),
    Spec = #{id => {a, 1}, start => {compat_box, start_plain, []}},
    Plain = #{id => b, start => {compat_box, start_link, [1]}},
    Start = S(start_link, [Options]),
    [Start, {"quorate_supervisor:start_child/2 with extra_arguments, no context",
             quorate_supervisor:start_child(sup, Spec)},
     S(child_spec, [Options]), S(start_child, [plain, Plain]),
     {"quorate_supervisor:start_child/2 again", quorate_supervisor:start_child(plain, Plain)},
     {"quorate_supervisor:start_child/2 no id",
      quorate_supervisor:start_child(plain, #{start => {compat_box, start_link, [1]}})},
     S(start_child, [plain, Plain#{id => c}, [{priority, 3}]]),
     S(which_children, [plain]), S(count_children, [plain]), S(child, [plain, b]),
     S(whereis, [plain, b]), S(sandbox_id, [plain, b]), S(whereis_name, [{plain, b}]),
     S(send, [{plain, b}, hello]),
     {"{via, quorate_supervisor, _}",
      gen_server:call({via, quorate_supervisor, {plain, b}}, label)},
     S(terminate_child, [plain, b]),
     {"quorate_supervisor:terminate_child/2 nobody", quorate_supervisor:terminate_child(plain, b)},
     %% In the logs of users, for ever: called as a start function with a context behind.
     {"quorate_supervisor:start_without_context/4",
      try_call(quorate_supervisor, start_without_context,
               [compat_box, start_plain, [1], #{id => <<"x">>}])}].

registry() ->
    R = fun(F, A) ->
        {io_lib:format("quorate_registry:~s/~b", [F, length(A)]), try_call(quorate_registry, F, A)}
    end,
    Self = self(),
    {ok, Agent} = gen_server:start({via, quorate_registry, {reg, via}}, compat_box, {via, x}, []),
    [{"{via, quorate_registry, _}", gen_server:call({via, quorate_registry, {reg, via}}, label)},
     {"{via, quorate, _}",
      element(1, gen_server:start({via, quorate, agent}, compat_box, {y, x}, []))},
     R(start_link, [[{keys, unique}, {name, reg}]]), R(child_spec, [[{name, reg}]]),
     R(register, [reg, key, value]), R(lookup, [reg, key]), R(whereis, [reg, key]),
     R(keys, [reg, Self]), R(values, [reg, key, Self]), R(count, [reg]),
     R(select, [reg, [{{'$1', '$2', '$3'}, [], [{{'$1', '$2', '$3'}}]}]]),
     R(update_value, [reg, key, fun(Old) -> [Old] end]),
     R(dispatch, [reg, key, fun([{_, [value]}]) -> done end]),
     R(register_name, [{reg, other, 1}, Agent]), R(whereis_name, [{reg, key}]),
     R(send, [{reg, other}, hello]), R(unregister_name, [{reg, other}]), R(unregister, [reg, key]),
     {"quorate_registry:lookup/2 nobody", quorate_registry:lookup(reg, key)},
     {"quorate_registry:register/3 a fun", quorate_registry:register(reg, fun() -> 1 end, nil)}].

%% The Elixir modules, by a program in Elixir.
elixir(Worker) ->
    {ok, Source} = file:read_file(compat:here("lib/compat.exs")),
    on(Worker, fun() ->
        ok = compat:start_elixir(),
        {Answers, _} = 'Elixir.Code':eval_string(Source),
        Answers
    end).

%% The role, the version, the host and `silent_ms' of a new member arrive with its next messages.
settled_members(Member) ->
    compat:await(members_of_two, fun() ->
        Rows = rpc:call(Member, quorate, members, []),
        case lists:sort([Role || #{role := Role, up := true, standing := voter, lost := false,
                                   outdated := false, version := Version,
                                   silent_ms := SilentMs, host := <<_/binary>>} <- Rows,
                                 is_integer(Version), is_integer(SilentMs)]) of
            [follower, leader] -> {true, Rows};
            _ -> Rows
        end
    end).

%% Another member is added, gets the lead, and goes.
membership(First) ->
    Address = "127.0.0.1:" ++ integer_to_list(compat:base() + 2),
    Second = 'api2@127.0.0.1',
    Member = compat:member(Second, 2, work("api2"),
                           ["--lease-profile", "patient",
                            "--join", lists:concat([First, "=127.0.0.1:", compat:base() + 1])]),
    ok = compat:ready(Member),
    answer("add_member/2",
           rpc:call(First, quorum_manager, add_member,
                    [Second, #{address => list_to_binary(Address)}])),
    answer("members of two", settled_members(First)),
    settled_answer("partition_report of two", fun() ->
        rpc:call(First, partition_detector, partition_report, [])
    end),
    settled_answer("transfer_leadership/2", fun() ->
        rpc:call(First, quorum_manager, transfer_leadership, [Second, #{timeout => 9000}])
    end),
    answer("remove_member/2",
           rpc:call(First, quorum_manager, remove_member, [Second, #{timeout => 9000}])),
    _ = compat:kill(Member),
    ok.

%% Nodes that find members without a port mapper, by each of the tables.
tables(Member) ->
    Port = compat:base() + 1,
    Ebin = filename:join([compat:product(), "_build", "prod", "lib", "quorate", "ebin"]),
    Table = lists:flatten(io_lib:format("[{'~s',{\"127.0.0.1\",~b}}]", [Member, Port])),
    Variable = lists:concat([Member, "=127.0.0.1:", Port]),
    Nowhere = {"ERL_EPMD_PORT", integer_to_list(compat:base() + 99)},
    _ = [begin
             Node = compat:node(Name, ["-pa", Ebin, "-pa", work("ebin"),
                                       "-epmd_module", "quorate_epmd" | Arguments],
                                [Nowhere | Env]),
             answer(Label, on(Node, fun() ->
                 {net_adm:ping(Member), quorate_epmd:put('x@y', {"127.0.0.1", 1})}
             end)),
             compat:stop_node(Node)
         end || {Label, Name, Arguments, Env} <-
                    [{"QUORATE_EPMD_NODES", "t1", [], [{"QUORATE_EPMD_NODES", Variable}]},
                     {"-quorate epmd_nodes", "t2", ["-quorate", "epmd_nodes", Table], []},
                     {"quorate_epmd_nodes of kernel", "t3",
                      ["-kernel", "quorate_epmd_nodes", Table], []}]],
    Mapper = {"ERL_EPMD_PORT", integer_to_list(compat:base() + 90)},
    Node = compat:node("t4", ["-pa", Ebin, "-pa", work("ebin"), "-epmd_module", "quorate_epmd"],
                       [Mapper, {"QUORATE_EPMD_FALLBACK", "true"}]),
    answer("QUORATE_EPMD_FALLBACK", on(Node, fun() -> net_adm:ping(Member) end)),
    compat:stop_node(Node).

%% Each setting of the application, with members of its own.
settings() ->
    Own = 'own@127.0.0.1',
    Address = {"127.0.0.1", compat:base() + 3},
    Program = filename:join([compat:product(), "priv", "quorate"]),
    Common = [{members, [{Own, Address}]}, {listen, Address}, {daemon_path, Program}, {name, Own},
              {capacity, #{cpu => 1, memory => 2, sandboxes => 3}}, {ownership_journal, off}],
    _ = [begin
             Node = compat:worker(Name, Settings, []),
             answer(Label, on(Node, fun() ->
                 {quorate:has_quorum(),
                  [{N, C} || #{name := N, capacity := C} <- quorate:workers()]}
             end)),
             ok = on(Node, fun() -> application:stop(quorate) end),
             compat:stop_node(Node)
         end || {Label, Name, Settings} <-
                    [{"settings of the application", "s1",
                      [{member, embedded}, {data_dir, work("s1")} | Common]},
                     {"settings for forming a cluster", "s4",
                      [{data_dir, temporary}, {cluster, <<"blue">>}, {cluster_size, 1},
                       {found, true}, {on_stop, stay}, {lookups, cluster}, {vote, true},
                       {bootstrap_wait, 0}, {state_store, members}, {stop_timeout, 20000},
                       {peers, []}, {peers_timeout, 9000}, {await_replicas, false},
                       {postgres_durability, server}, {postgres_failover, false},
                       {cookie_file, work("cookie")}, {isolation, #{bubblewrap => off}},
                       {settings, #{log_level => warn, replace_after_ms => 90000}},
                       {capacity, #{cpu => 1, memory => 2, sandboxes => 3}}]},
                     {"settings in {supervised, _}", "s2",
                      [{member, {supervised,
                                 #{name => Own, data_dir => work("s2"), listen => Address,
                                   members => [{Own, Address}], daemon_path => Program}}},
                       {capacity, #{cpu => 1, memory => 2, sandboxes => 3}}]}]],
    Rules = #{cache => fresh, index => {from_init, [root]}},
    Local = compat:worker("s5", [{member, local}, {data_dir, temporary}, {tree_rules, Rules},
                                 {local_keys, true}, {tree_call_grace, 60000},
                                 {tree_retry_timers, true},
                                 {tree_accepts, #{compat_room => [outside_table]}}], []),
    answer("setting local_keys", on(Local, fun compat_trees:local_key/0)),
    answer("setting tree_rules", on(Local, fun compat_trees:configured_rules/0)),
    answer("status in local mode", on(Local, fun quorate:status/0)),
    _ = [answer(Label, Result) || {Label, Result} <- on(Local, fun compat_jobs:explore/0)],
    compat:stop_node(Local),
    Zoned = compat:worker("s6", [{data_dir, temporary}, {zone, <<"north">>},
                                 {limits, #{model => #{concurrency => 2}}},
                                 {time_zone_database, 'Elixir.Calendar.UTCOnlyTimeZoneDatabase'}],
                          []),
    answer("settings zone, limits and time_zone_database", on(Zoned, fun() ->
        true = compat:await(zone, fun() ->
            [Zone || #{zone := Zone} <- quorate:members()] =:= [<<"north">>]
        end),
        quorate_server:limit(model)
    end)),
    ok = on(Zoned, fun() -> application:stop(quorate) end),
    compat:stop_node(Zoned),
    Node = compat:worker("s3", [{autostart, false}], []),
    answer("settings of start_link/1, autostart false", on(Node, fun() ->
        Before = quorate:has_quorum(),
        {ok, Pid} = quorate:start_link([{data_dir, work("s3")} | Common]),
        Found = {Before, quorate:has_quorum(), Pid},
        ok = gen_server:stop(Pid),
        Found
    end)),
    compat:stop_node(Node).
