%% SPDX-License-Identifier: Apache-2.0
%% Budgets and the reports of violations: on a worker of three members, and in local mode. The cases
%% run side by side, since each mostly waits for the next measurement.
-module(budget_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4, on/2]).
-import(ct_metrics, [metric/2]).

-define(MIB, (1024 * 1024)).
-define(LONG_MS, 30000).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [{group, cluster}, {group, local}].

groups() ->
    Both = [stop_keeps_the_state, restarts_end_in_a_stop, a_server_restarts_with_its_state,
            bad_budgets, objects_become_text, a_flood_is_counted, a_budget_has_one_row],
    [{cluster, [], [{in_cluster, [parallel],
                     [all_memory_counts, sharing_and_garbage_are_no_breach, the_other_limits,
                      a_start_that_never_ends, a_temporary_child_keeps_its_state,
                      a_budget_is_changed_and_removed, a_budget_lets_a_sandbox_sleep,
                      a_child_halts_itself, a_pass_walks_no_table | Both]},
                    every_member_and_the_command_line, reports_wait_for_a_member]},
     {local, [], [{in_local, [parallel], Both}]}].

init_per_suite(Config) ->
    [{context, quorate_ct:start(budget)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

init_per_group(cluster, Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    [Port] = quorate_ct:free_ports(1),
    Http = ["--http-listen", "127.0.0.1:" ++ integer_to_list(Port)],
    [Q1 | _] = Members =
        [quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters,
                                                            ct_cluster:long_leases() ++ More))
         || {Name, More} <- [{"q1", Http}, {"q2", []}, {"q3", []}]],
    Node = quorate_ct:node(Context, "w"),
    ok = ct_telemetry:install(Node),
    _ = quorate_ct:await_leader(Node, Members),
    true = await(newest_version, fun() ->
        lists:all(fun(M) -> Status = quorate_ct:ask(Node, M, {quorate, status}, []),
                            maps:get(cluster_version, Status, 0) >= 4
                  end, Members)
    end),
    _ = quorate_ct:await_worker(Node, Q1, quorate_ct:attach(Node, [Q1], #{})),
    [{members, Members}, {node, Node}, {http, Port} | Config];
init_per_group(local, Config) ->
    [{node, ct_nodes:start(?config(context, Config), "alone",
                           [{member, local}, {data_dir, temporary}])} | Config];
init_per_group(_, Config) ->
    Config.

end_per_group(Group, Config) when Group =:= cluster; Group =:= local ->
    quorate_ct:end_all(?config(context, Config));
end_per_group(_, _) ->
    ok.

%% What is measured

all_memory_counts(Config) ->
    Table = fun(Rows, Value) ->
                    T = ets:new(rows, [private]),
                    [true = ets:insert(T, {N, Value()}) || N <- lists:seq(1, Rows)], T
            end,
    Ways = #{heap => fun() -> lists:seq(1, 300000) end,
             large => fun() -> bytes(5 * ?MIB) end,
             small => fun() -> [bytes(1000) || _ <- lists:seq(1, 5000)] end,
             appended => fun() -> lists:foldl(fun(_, Acc) -> <<Acc/binary, 0:(8 * ?MIB)>> end, <<>>,
                                              lists:seq(1, 5))
                         end,
             table => fun() -> Table(300, fun() -> lists:seq(1, 1000) end) end,
             in_table => fun() -> Table(5, fun() -> bytes(?MIB) end) end,
             in_large_table => fun() -> Table(2500, fun() -> bytes(2000) end) end,
             unlinked => fun() -> [spawn(fun() -> hold(bytes(?MIB)) end) || _ <- [1, 2, 3, 4]] end},
    there(Config, fun() ->
        maps:foreach(fun(Id, Way) -> create(Id, #{memory => 3}), keep(Id, Way) end, Ways),
        [?assertMatch({match, _}, re:run(await_breach(Id, budget_memory), "^\\d+ MiB, limit 3$"))
         || Id <- maps:keys(Ways)]
    end).

sharing_and_garbage_are_no_breach(Config) ->
    there(Config, fun() ->
        create(shares, #{memory => 8, action => stop}),
        keep(shares, fun() ->
                             Binary = bytes(4 * ?MIB),
                             T = ets:new(rows, []),
                             true = ets:insert(T, [{N, Binary} || N <- lists:seq(1, 20)]),
                             [spawn_link(fun() -> hold(Binary) end) || _ <- lists:seq(1, 20)]
                     end),
        create(litters, #{memory => 8, action => stop}),
        ok = sys:suspend(quorate_budget, ?LONG_MS), % no pass while the binary is still in use
        keep(litters, fun() -> Binary = bytes(20 * ?MIB), garbage_collect(), byte_size(Binary) end),
        ok = sys:resume(quorate_budget, ?LONG_MS),
        await_passes(clock_of_shares),
        [?assertEqual({running, []}, {status(Id), quorate:violations(Id)})
         || Id <- [shares, litters]]
    end).

%% A walk would never end behind a faster writer. It takes at least a reduction for each row.
a_pass_walks_no_table(Config) ->
    there(Config, fun() ->
        Rows = 100000,
        Test = self(),
        Leader = spawn_link(fun() -> receive stop -> ok end end),
        Owner = spawn_link(fun() ->
                                   true = group_leader(Leader, self()),
                                   T = ets:new(log, [ordered_set]),
                                   [true = ets:insert(T, {N}) || N <- lists:seq(1, Rows)],
                                   garbage_collect(),
                                   Test ! {filled, ets:info(T, memory)},
                                   receive stop -> ok end
                           end),
        Words = receive {filled, Memory} -> Memory end,
        {reductions, Before} = process_info(self(), reductions),
        {Sums, _} = quorate_usage:measure(#{Leader => {true, []}}, quorate_usage:new()),
        {reductions, After} = process_info(self(), reductions),
        ?assertMatch(#{Leader := #{memory := Bytes}} when Bytes > 4 * Words, Sums),
        ?assert(After - Before < Rows),
        [Pid ! stop || Pid <- [Owner, Leader]]
    end).

the_other_limits(Config) ->
    there(Config, fun() ->
        create(forks, #{processes => 10}),
        keep(forks, fun() -> [spawn(fun() -> hold(ok) end) || _ <- lists:seq(1, 10)] end),
        create(lags, #{messages => 10}),
        keep(lags, fun() -> Pid = spawn(fun() -> hold(ok) end),
                            [Pid ! N || N <- lists:seq(1, 11)]
                   end),
        create(spins, #{reductions => 1000, action => stop}),
        Spin = fun Again() -> erlang:bump_reductions(2000), timer:sleep(10), Again() end,
        keep(spins, fun() -> spawn(Spin) end),
        ?assertEqual(<<"11 processes, limit 10">>, await_breach(forks, budget_processes)),
        ?assertEqual(<<"11 messages, limit 10">>, await_breach(lags, budget_messages)),
        ?assertMatch(#{resource := reductions, limit := 1000}, await_halt(spins)),
        ?assertEqual([running, running], [status(forks), status(lags)])
    end).

a_budget_lets_a_sandbox_sleep(Config) ->
    there(Config, fun() ->
        {ok, _} = quorate:create_sandbox(idle, spec(permanent),
                                         #{budget => #{memory => 50}, checkpoint => manual,
                                           sleep_after => 3000, timeout => ?LONG_MS}),
        await(sleeping, fun() -> status(idle) =:= sleeping end)
    end).

%% Actions

stop_keeps_the_state(Config) ->
    there(Config, fun() ->
        create(stops, [{processes, 3}, {action, stop}]),
        {ok, _} = run(stops, fun() -> quorate:replicate_state(saved) end),
        Pids = fork(stops),
        ?assertMatch(#{resource := processes, limit := 3}, await_halt(stops)),
        ?assertEqual([], lists:filter(fun is_process_alive/1, Pids)),
        ?assertMatch({error, {start_failed, {quorate_halt, _}}},
                     quorate:call(stops, state, ?LONG_MS)),
        ok = quorate:retry_sandbox(stops),
        ?assertEqual({ok, {ok, saved}}, quorate:call(stops, state, ?LONG_MS)),
        ok = quorate:stop_sandbox(stops),
        ok = flush(),
        ?assertMatch([#{kind := budget_processes, count := 1}], quorate:violations(stops))
    end).

restarts_end_in_a_stop(Config) ->
    there(Config, fun() ->
        {ok, #{epoch := Epoch}} =
            quorate:create_sandbox(again, spec(transient),
                                   #{budget => #{processes => 3, action => restart},
                                     restarts => #{max => 1}, timeout => ?LONG_MS}),
        {ok, _} = run(again, fun() -> quorate:replicate_state(saved) end),
        Pids = fork(again),
        true = await(restarted, fun() -> quorate:call(again, state) =:= {ok, {ok, saved}} end),
        ?assertEqual([], lists:filter(fun is_process_alive/1, Pids)),
        ?assertMatch({ok, #{epoch := Epoch}}, quorate:sandbox(again)),
        _ = fork(again),
        ?assertMatch(#{resource := processes}, await_halt(again))
    end).

a_temporary_child_keeps_its_state(Config) ->
    there(Config, fun() ->
        {ok, _} = quorate:create_sandbox(once, spec(temporary),
                                         #{budget => #{processes => 3, action => restart},
                                           timeout => ?LONG_MS}),
        _ = fork(once),
        #{resource := processes} = await_halt(once)
    end).

a_start_that_never_ends(Config) ->
    there(Config, fun() ->
        ?assertMatch({error, {start_failed, {quorate_halt, {budget_exceeded, #{limit := 3}}}}},
                     quorate:create_sandbox(hangs, {?MODULE, start_link, [hang]},
                                            #{budget => #{memory => 3, action => restart},
                                              timeout => ?LONG_MS}))
    end).

a_child_halts_itself(Config) ->
    there(Config, fun() ->
        create(halts, #{}),
        {error, {ended, _}} =
            quorate:call(halts, {keep, fun() -> exit({shutdown, {quorate_halt, bytes(5000)}}) end},
                         ?LONG_MS),
        await(halted, fun() -> case status(halts) of
                                   {failed, {quorate_halt, <<_/binary>>}} -> true;
                                   _ -> false
                               end
                      end)
    end).

a_budget_is_changed_and_removed(Config) ->
    there(Config, fun() ->
        create(changed, #{processes => 3, action => stop}),
        ok = quorate:change_sandbox(changed, [{budget, []}]),
        {ok, Sandbox, _} = quorate_node_table:sandbox(changed),
        true = await(removed, fun() -> [] =:= [Row || Row <- ets:tab2list(quorate_budget),
                                                      lists:member(Sandbox, tuple_to_list(Row))]
                              end),
        _ = fork(changed),
        await_passes(clock_of_changed),
        ?assertEqual({running, []}, {status(changed), quorate:violations(changed)}),
        ok = quorate:change_sandbox(changed, #{budget => #{processes => 4, action => stop}}),
        ?assertMatch(#{limit := 4}, await_halt(changed))
    end).

a_server_restarts_with_its_state(Config) ->
    there(Config, fun() ->
        ok = ct_server:configure(#{options => #{budget => [{memory, 8}, {action, restart}],
                                                history => true}}),
        {ok, 1} = ct_server:call("cart", {add, pear}),
        Leak = fun(_, Items) -> put(leak, bytes(9 * ?MIB)), {reply, self(), Items} end,
        {ok, Pid} = ct_server:run("cart", Leak),
        true = await(killed, fun() -> not is_process_alive(Pid) end),
        true = await(restarted, fun() -> ct_server:call("cart", items) =:= {ok, [pear]} end),
        _ = await_breach("ct_server/cart", budget_memory)
    end).

bad_budgets(Config) ->
    there(Config, fun() ->
        create(picky, #{}),
        [begin
             ?assertEqual({error, {badarg, What}},
                          quorate:create_sandbox(bad, spec(permanent), #{budget => Budget})),
             ?assertEqual({error, {badarg, What}},
                          quorate:change_sandbox(picky, #{budget => Budget})),
             ?assertEqual({error, {badarg, budget}},
                          quorate_server_options:check(#{budget => Budget}))
         end || {Budget, What} <- [{64, budget}, {#{action => stop}, budget},
                                   {#{memroy => 1}, {budget, memroy}},
                                   {#{memory => 64 * ?MIB}, {budget, memory}},
                                   {#{memory => "64MiB"}, {budget, memory}},
                                   {#{processes => 0}, {budget, processes}},
                                   {#{reductions => 1.0e6}, {budget, reductions}},
                                   {#{messages => 1, action => kill}, {budget, action}}]]
    end).

%% Reports

objects_become_text(Config) ->
    there(Config, fun() ->
        Long = binary:copy(<<"ä"/utf8>>, 100000),
        Texts = [{<<"/a\e[2J\n\\", 255, 0, 16#202e/utf8, "ü"/utf8>>,
                  <<"/a\\x1B[2J\\x0A\\x5C\\xFF\\x00\\xE2\\x80\\xAEü"/utf8>>},
                 {Long, <<(binary_part(Long, 0, 252))/binary, "...">>},
                 {<<>>, <<>>}],
        [ok = quorate_violations:report(<<"text">>, file, Object, 2)
         || {Object, _} <- Texts ++ Texts],
        ok = flush(),
        ?assertEqual(lists:sort([{Text, 4} || {_, Text} <- Texts]),
                     lists:sort([{Text, N} || #{object := Text, count := N, worker := Worker}
                                                  <- quorate:violations(text), Worker =:= node()])),
        ?assertEqual({error, {badarg, id}}, quorate:violations(<<>>))
    end).

a_budget_has_one_row(Config) ->
    there(Config, fun() ->
        [begin
             ok = quorate_violations:report(<<"grows">>, budget_memory, Text, 1),
             ok = flush()
         end || Text <- [<<"9 MiB, limit 8">>, <<"12 MiB, limit 8">>]],
        ?assertMatch([#{object := <<"12 MiB, limit 8">>, count := 2}], quorate:violations(grows))
    end).

a_flood_is_counted(Config) ->
    there(Config, fun() ->
        [ok = quorate_violations:report(<<"loud">>, file, integer_to_binary(N), 1)
         || N <- lists:seq(1, 20000)],
        ok = quorate_violations:report(<<"quiet">>, file, <<"/one">>, 1),
        ok = flush(),
        Rows = quorate:violations(loud),
        ?assertEqual({65, 20000}, {length(Rows), lists:sum([N || #{count := N} <- Rows])}),
        ?assertMatch([#{object := <<"/one">>}], quorate:violations(quiet))
    end).

every_member_and_the_command_line(Config) ->
    Node = ?config(node, Config),
    Members = ?config(members, Config),
    {Took, _} = quorate_ct:take_time(fun() ->
        ok = call(Node, quorate_violations, report, [<<"a\eb">>, connect, <<"\e]0;x\"">>, 7]),
        [await(listed, fun() ->
             [] =/= quorate_ct:ask(Node, M, {isolation_enforcer, violations}, [<<"a\eb">>])
         end) || M <- Members]
    end),
    ?assertWithin(1000, Took),
    {0, Text, <<>>} = command(["violations"], Config),
    ?assertEqual(nomatch, binary:match(Text, <<"\e">>)),
    ?assertMatch({match, _},
                 re:run(Text, "^2\\S+Z +a\\?b +connect +7 +\\\\x1B]0;x\"$", [multiline])),
    {0, Json, <<>>} = command(["violations", "a\eb", "-o", "json"], Config),
    ?assertMatch(#{<<"violations">> := [#{<<"object">> := <<"\\x1B]0;x\"">>, <<"count">> := 7}]},
                 ct_json:decode(Json)),
    ?assertEqual(7, metric("quorate_violations_total{kind=\"connect\"}", Config)),
    true = await(telemetry, fun() ->
        lists:member({[quorate, sandbox, violation], #{count => 7},
                      #{id => <<"a\eb">>, kind => connect, object => <<"\\x1B]0;x\"">>}},
                     call(Node, ct_telemetry, events, []))
    end),
    true = await(finding, fun() ->
        #{findings := Findings} =
            quorate_ct:ask(Node, lists:last(Members), {health_checker, perform_health_check}, []),
        [] =/= [Found || #{name := budget_exceeded} = Found <- Findings]
    end).

%% The worker keeps at most 4,000 rows, so the rest is only counted.
reports_wait_for_a_member(Config) ->
    Context = ?config(context, Config),
    Node = ?config(node, Config),
    [#{node := Name} = Q1 | _] = ?config(members, Config),
    ok = on(Node, fun() ->
        ok = sys:suspend(quorate_budget, ?LONG_MS),
        ok = flush(),
        sys:suspend(quorate_agent, ?LONG_MS)
    end),
    ok = quorate_ct:kill_member(Context, Q1),
    on(Node, fun() ->
        true = await(disconnected, fun() -> not lists:member(Name, nodes(connected)) end),
        [ok = quorate_violations:report(integer_to_binary(N), crowd, <<"/x">>, 1)
         || N <- lists:seq(1, 5000)],
        ok = flush(),
        ok = sys:resume(quorate_agent),
        await(delivered, fun() ->
            case quorate:violations() of
                {error, _} -> false;
                Rows -> [5000] =:= [lists:sum([N || #{kind := crowd, count := N} <- Rows]) + Dropped
                                    || #{sandbox := undefined, kind := dropped, count := Dropped}
                                           <- Rows]
            end
        end)
    end).

%% The sandbox: it runs functions, and keeps their results.

spec(Restart) ->
    #{id => box, start => {?MODULE, start_link, [run]}, restart => Restart}.

start_link(How, #{state := State}) ->
    gen_server:start_link(?MODULE, {How, State}, []).

init({run, State}) -> {ok, {State, []}};
init({hang, _}) -> hold(bytes(5 * ?MIB)).

handle_call(state, _, {State, _} = All) -> {reply, State, All};
handle_call({run, Fun}, _, All) -> {reply, Fun(), All};
handle_call({keep, Fun}, _, {State, Kept}) -> {reply, ok, {State, [Fun() | Kept]}}.

hold(Term) ->
    put(held, Term),
    timer:sleep(infinity).

bytes(Size) -> binary:copy(<<0>>, Size).

%% Helpers on the worker

create(Id, Budget) ->
    {ok, _} = quorate:create_sandbox(Id, spec(permanent), #{budget => Budget, timeout => ?LONG_MS}).

run(Id, Fun) ->
    {ok, Result} = quorate:call(Id, {run, Fun}, ?LONG_MS),
    Result.

keep(Id, Fun) ->
    {ok, ok} = quorate:call(Id, {keep, Fun}, ?LONG_MS).

%% quorate:violations/1 waits only a second for that.
flush() ->
    gen_server:call(quorate_violations, flush, ?LONG_MS).

fork(Id) ->
    run(Id, fun() -> [spawn(fun() -> hold(ok) end) || _ <- lists:seq(1, 5)] end).

status(Id) ->
    case quorate:sandbox(Id) of
        {ok, #{status := Status}} -> Status;
        {error, Reason} -> Reason
    end.

await_breach(Id, Kind) ->
    await({Id, Kind}, fun() ->
        case quorate:violations(Id) of
            [#{kind := Kind, object := Object} | _] -> {true, Object};
            _ -> false
        end
    end).

await_halt(Id) ->
    await({halted, Id}, fun() ->
        case status(Id) of
            {failed, {quorate_halt, {budget_exceeded, Details}}} -> {true, Details};
            _ -> false
        end
    end).

%% Returns when every earlier breach would have been noticed.
await_passes(Id) ->
    create(Id, #{processes => 3, action => stop}),
    _ = fork(Id),
    await_halt(Id).

%% Helpers

there(Config, Fun) ->
    _ = quorate_ct:call(?config(node, Config), erlang, apply, [Fun, []], 110000),
    ok.

command(Args, Config) ->
    #{work := Work} = Context = ?config(context, Config),
    #{node := Member} = lists:last(?config(members, Config)),
    quorate_ct:run(Context, quorate, Args ++ ["-t", atom_to_list(Member), "--timeout", "40s",
                                              "--cookie-file", filename:join(Work, "cookie")]).
