%% SPDX-License-Identifier: Apache-2.0
%% update_all/3, upgrade/2 and versions/1: with a member, in local mode, and in a cluster that
%% evicts at once. test/chaos/chaos_updates.erl runs them under faults.
-module(update_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [call/2, await_status/2, saved/1]).
-import(ct_single_node, [configure/1, id/1, on_node/2, server/1, sleep/1]).

-define(FIX, {?MODULE, fix, [good]}).
-define(MS, 30000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}, {group, cluster}].

groups() ->
    Cases = [only_changed_servers_wake, a_change_is_an_ordinary_write, the_current_state_counts,
             no_key_is_created, failing_functions, a_function_hangs_in_the_server,
             an_unknown_outcome_is_reported, many_failures_hold_no_states,
             a_stopped_run_continues, concurrency_is_bounded, versions_and_upgrade,
             an_upgrade_breaks_no_state, one_tenant, wrong_arguments],
    [{local, [], Cases}, {member, [], Cases},
     {cluster, [], [evicted_servers, nodes_with_different_code]}].

init_per_group(cluster, Given) ->
    Args = ["--sleeping-max", "0" | ct_cluster:long_leases()],
    Config = ct_cluster:start(quorate_ct:start(update), Args, Given),
    [Node | _] = ?config(workers, Cluster = ct_cluster:workers(["a", "b"], #{}, [], Config)),
    [{node, Node} | Cluster];
init_per_group(Mode, Config) ->
    ct_single_node:start(Mode, Config).

end_per_group(Mode, Config) -> ct_single_node:stop(Mode, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

fix(_, [bad | Items], Good) -> {ok, [Good | Items]};
fix(_, _, _) -> same.

update(Function) -> update(Function, #{}).

update(Function, Options) ->
    quorate_server:update_all(ct_server, Function, maps:merge(#{timeout => ?MS}, Options)).

report(Same, Changed) ->
    {ok, #{same => Same, changed => Changed, failed => [], failed_count => 0, samples => []}}.

%% The keys count from 1.
fill(Items) -> [{ok, 1} = call(Key, {add, Item}) || {Key, Item} <- lists:enumerate(Items)].

sandbox(Key) -> element(2, {ok, _} = quorate:sandbox(id(Key))).

%% Cases

only_changed_servers_wake(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{delete_after => 3600000}}),
    _ = fill([bad, fine, bad]),
    lists:foreach(fun ct_single_node:sleep/1, [1, 2]),
    Look = fun(Key) -> {sandbox(Key), quorate_server:timers(server(Key))} end,
    [{#{epoch := Epoch}, {ok, [_]} = Timers}, Fine, Awake] = Before = lists:map(Look, [1, 2, 3]),
    ?assertEqual({ok, #{same => 1, changed => 2, failed => [], failed_count => 0,
                        samples => [{<<"1">>, [bad], [good]}, {<<"3">>, [bad], [good]}]}},
                 update(?FIX, #{dry_run => true})),
    ?assertEqual({Before, [bad]}, {lists:map(Look, [1, 2, 3]), saved(1)}),
    ?assertEqual(report(1, 2), update(?FIX)),
    ?assertEqual([[good], [fine], [good]], [saved(Key) || Key <- [1, 2, 3]]),
    await_status(1, sleeping),
    ?assertMatch({#{epoch := Later}, Timers} when Later > Epoch, Look(1)),
    ?assertEqual([Fine, Awake], [Look(2), Look(3)]),
    ?assertEqual(report(3, 0), update(?FIX)),
    ?assertEqual(report(3, 0), update(fun(_, Items) -> {ok, Items} end))
end).

a_change_is_an_ordinary_write(Config) -> on_node(Config, fun() ->
    ok = configure(#{options => #{history => true}}),
    _ = fill([bad, old]),
    lists:foreach(fun ct_single_node:sleep/1, [1, 2]),
    {ok, [bad]} = quorate_server:subscribe(server(1), ?MS),
    Function = fun(_, [bad]) -> {ok, [good], [{job, j, {erlang, abs, [-1]}}]};
                  (_, [old]) -> delete;
                  (_, _) -> same
               end,
    ?assertMatch({ok, #{samples := [_, {<<"2">>, [old], deleted}]}},
                 update(Function, #{dry_run => true})),
    ?assertEqual(report(0, 2), update(Function)),
    receive {quorate_server, _, {changed, [{j, {ok, 1}}, good]}} -> ok end,
    [await_status(Key, Status) || {Key, Status} <- [{1, sleeping}, {2, not_found}]],
    {ok, Versions} = quorate_server:history(server(1)),
    ?assertMatch({ok, [bad], _}, quorate_server:state_at(server(1), lists:last(Versions))),
    quorate_server:unsubscribe(server(1))
end).

one_tenant(Config) -> on_node(Config, fun() ->
    Own = [<<"b/">>, <<"b/1">>, <<"b/2">>],
    Others = [<<"a/1">>, <<"b">>, <<"b0">>, <<"c/1">>],
    _ = [{ok, 1} = call(Key, {add, bad}) || Key <- Own ++ Others],
    sleep(<<"b/1">>),
    Keys = fun(Options) -> quorate_server:keys(ct_server, Options#{prefix => "b/"}) end,
    ?assertEqual({ok, Own}, Keys(#{})),
    ?assertEqual({ok, Own}, Keys(#{'after' => <<"a">>})),
    ?assertEqual({ok, [<<"b/1">>]}, Keys(#{'after' => <<"b/">>, limit => 1})),
    ?assertEqual({ok, []}, Keys(#{'after' => <<"c">>})),
    {ok, Stream} = quorate_server:stream(ct_server, #{prefix => <<"b/">>, 'after' => <<"b/1">>}),
    {<<"b/2">>, {ok, [bad]}, Rest} = quorate_server:next(Stream),
    ?assertEqual(done, quorate_server:next(Rest)),
    Delete = fun(_, _) -> delete end,
    _ = [?assertEqual([{error, {badarg, prefix}}],
                      lists:usort([quorate_server:keys(ct_server, #{prefix => Wrong}),
                                   quorate_server:stream(ct_server, #{prefix => Wrong}),
                                   update(Delete, #{prefix => Wrong})]))
         || Wrong <- [nil, undefined, <<>>, "", 4]],
    ?assertEqual(report(0, 3), update(Delete, #{prefix => <<"b/">>})),
    ?assertEqual({ok, Others}, quorate_server:keys(ct_server))
end).

%% Runs `Action' once, after the caller has read the state and before it asks the server.
after_the_read(Action) ->
    Runs = atomics:new(1, []),
    fun(Key, Items) ->
        _ = atomics:add_get(Runs, 1, 1) =:= 1 andalso Action(),
        case lists:member(bad, Items) of
            true -> {ok, [Key | Items -- [bad]]};
            false -> same
        end
    end.

the_current_state_counts(Config) -> on_node(Config, fun() ->
    _ = fill([bad]),
    ?assertEqual(report(0, 1), update(after_the_read(fun() -> call(1, {add, new}) end))),
    ?assertEqual([<<"1">>, new], saved(1)),
    {ok, 3} = call(1, {add, bad}),
    Repair = fun() -> ct_server:run(1, fun(_, _) -> {reply, ok, [repaired]} end) end,
    ?assertEqual(report(1, 0), update(after_the_read(Repair))),
    ?assertEqual([repaired], saved(1))
end).

no_key_is_created(Config) -> on_node(Config, fun() ->
    ?assertEqual(report(0, 0), update(?FIX)),
    ?assertEqual({ok, #{}}, quorate_server:versions(ct_server)),
    ok = configure(#{init => fun(_) -> {ok, [bad]} end}),
    {ok, [bad]} = call(2, items),
    %% With a request id the deleted server keeps running.
    [begin
         {ok, _} = ct_server:call(1, {add, a}, Options),
         Delete = fun() -> quorate_server:delete(server(1), ?MS) end,
         ?assertEqual(report(0, 0), update(after_the_read(Delete)))
     end || Options <- [#{}, #{request_id => true}]],
    ?assertEqual({ok, []}, quorate_server:keys(ct_server))
end).

failing_functions(Config) -> on_node(Config, fun() ->
    Items = [raises, exits, grows, repeats, returns, acts, bad],
    _ = fill(Items),
    lists:foreach(fun ct_single_node:sleep/1, lists:seq(1, 6)),
    Before = lists:map(fun sandbox/1, lists:seq(1, 6)),
    Function = fun(_, [raises]) -> error(bug);
                  (_, [exits]) -> exit(self(), kill), timer:sleep(infinity);
                  (_, [grows | _] = State) -> {ok, [grows | State]};
                  (_, [repeats]) -> {ok, [repeats], [{publish, again}]};
                  (_, [returns]) -> [secret];
                  (_, [acts]) -> {ok, [], [{timer, t, {in, 1}, none}]};
                  (Key, State) -> fix(Key, State, good)
               end,
    {ok, #{changed := 1, same := 0, failed := Failed}} = update(Function),
    ?assertMatch([{<<"1">>, {exception, error, bug, [_ | _]}},
                  {<<"2">>, {exception, exit, killed, _}},
                  {<<"3">>, not_idempotent}, {<<"4">>, not_idempotent},
                  {<<"5">>, {exception, error, {bad_return, _}, _}},
                  {<<"6">>, {exception, error, {missing_callback, _}, _}}], Failed),
    ?assertMatch(<<"the function of update_all/3 returned an invalid value: it must return same, ",
                   _/binary>>, quorate_server:format_error(proplists:get_value(<<"5">>, Failed))),
    ?assertMatch({ok, #{failed := [{<<"7">>, function_timeout}]}},
                 update(fun(_, _) -> timer:sleep(infinity) end, #{timeout => 1, 'after' => 6})),
    ?assertEqual(Before, lists:map(fun sandbox/1, lists:seq(1, 6))),
    ?assertEqual([[Item] || Item <- lists:droplast(Items)], [saved(Key) || Key <- lists:seq(1, 6)])
end).

a_function_hangs_in_the_server(Config) -> on_node(Config, fun() ->
    _ = fill([bad]),
    {Pid, Test} = {ct_server:pid(1), self()},
    Hang = fun(_, _) -> Test ! {hangs, self()}, timer:sleep(infinity) end,
    {ok, Address} = quorate_server_options:address(server(1)),
    Ask = fun(Request) -> quorate_server_client:outbox(Address, {update, Request}, false, ?MS) end,
    Request = #{change => Hang, vsn => 1, timeout => 200, was_asleep => false},
    ?assertEqual({error, function_timeout}, Ask(Request)),
    receive {hangs, Hung} -> ?assertNot(is_process_alive(Hung)) end,
    ?assertEqual({error, {different_code, [node()]}}, Ask(Request#{vsn := 2})),
    ?assertEqual({Pid, {ok, [bad]}}, {ct_server:pid(1), call(1, items)})
end).

%% The function runs twice in the caller, and then once for each attempt in the server.
an_unknown_outcome_is_reported(Config) -> on_node(Config, fun() ->
    _ = fill([bad]),
    {Pid, Runs} = {ct_server:pid(1), atomics:new(1, [])},
    Function = fun(Key, Items) ->
                   case atomics:add_get(Runs, 1, 1) of
                       Run when Run < 3 -> fix(Key, Items, good);
                       3 -> exit(Pid, kill), timer:sleep(infinity);
                       _ -> error(bug)
                   end
               end,
    ?assertMatch({ok, #{failed := [{<<"1">>, {ended, _}}]}}, update(Function)),
    ?assertEqual(4, atomics:get(Runs, 1))
end).

many_failures_hold_no_states(Config) -> on_node(Config, fun() ->
    _ = fill(lists:duplicate(1002, binary:copy(<<"x">>, 2000))),
    {ok, #{failed := [First | _] = Failed, failed_count := 1002}} =
        update(fun(_, State) -> error({bug, State}) end, #{max_failures => infinity}),
    ?assertEqual(1000, length(Failed)),
    ?assertMatch({_, {exception, error, {bug, [_]}, [_ | _]}}, First),
    ?assert(erlang:external_size(lists:last(Failed)) < 2000)
end).

a_stopped_run_continues(Config) -> on_node(Config, fun() ->
    _ = fill([bad, raises, raises, bad, bad]),
    Function = fun(_, [raises]) -> error(bug); (Key, Items) -> fix(Key, Items, good) end,
    ?assertMatch({error, {stopped, max_failures,
                          #{changed := 1, failed := [_, _], last := <<"3">>}}},
                 update(Function, #{concurrency => 1, max_failures => 2})),
    ?assertEqual([bad], saved(4)),
    %% A round takes so long that a report is due before the next.
    Slow = fun(Key, Items) -> timer:sleep(case Key of <<"4">> -> 251; _ -> 0 end),
                              Function(Key, Items) end,
    Progress = fun(Report) -> self() ! {progress, Report} end,
    ?assertEqual(report(0, 2),
                 update(Slow, #{'after' => 3, concurrency => 1, progress => Progress})),
    receive {progress, #{last := <<"4">>, changed := 1}} -> ok after 0 -> error(no_progress) end,
    receive {progress, #{last := <<"5">>, changed := 2}} -> ok after 0 -> error(no_progress) end
end).

concurrency_is_bounded(Config) -> on_node(Config, fun() ->
    _ = fill(lists:duplicate(12, bad)),
    Test = self(),
    Wait = fun(Key, _) -> Test ! {Key, self()}, receive go -> same end end,
    Run = ct_server:in_background(fun() -> update(Wait, #{concurrency => 6}) end),
    [begin
         Pids = [receive {<<_/binary>>, Pid} -> Pid end || _ <- lists:seq(1, 6)],
         {ok, _} = call(1, items),
         receive {<<_/binary>>, _} -> error(too_many) after 0 -> [Pid ! go || Pid <- Pids] end
     end || _ <- [1, 2]],
    ?assertEqual(report(12, 0), ct_server:result(Run)),
    {ok, #{changed := 12, samples := Samples}} = update(?FIX, #{dry_run => true}),
    ?assertEqual(10, length(Samples))
end).

%% The state of key 1 is the same in both versions, so only an upgrade writes it.
versions_and_upgrade(Config) -> on_node(Config, fun() ->
    _ = fill([same, old, broken]),
    lists:foreach(fun ct_single_node:sleep/1, [1, 2, 3]),
    Load = fun(1, [old]) -> [new]; (1, [broken]) -> error(bug); (_, Items) -> Items end,
    ok = configure(#{options => #{vsn => 2}, load => Load}),
    {ok, 1} = call(4, {add, current}),
    sleep(4),
    Current = sandbox(4),
    ?assertMatch({ok, #{changed := 2}}, quorate_server:upgrade(ct_server, #{dry_run => true})),
    ?assertEqual({ok, #{1 => 3, 2 => 1}}, quorate_server:versions(ct_server)),
    ?assertMatch({ok, #{same := 1, changed := 2, failed := [{<<"3">>, {exception, _, bug, _}}]}},
                 quorate_server:upgrade(ct_server, #{timeout => ?MS})),
    ?assertEqual({ok, #{1 => 1, 2 => 3}}, quorate_server:versions(ct_server)),
    [await_status(Key, sleeping) || Key <- [1, 2]],
    ?assertEqual({Current, [same], [new]}, {sandbox(4), saved(1), saved(2)}),
    ok = configure(#{}),
    ?assertMatch({ok, #{same := 1, failed := [{<<"1">>, {newer_state, 2, 1}}, _, _]}},
                 quorate_server:upgrade(ct_server, #{timeout => ?MS})),
    {ok, _} = quorate:create_sandbox(id(5), ct_counter:spec()),
    {ok, _} = quorate:replicate_state(id(5), map_get(epoch, sandbox(5)), not_of_a_server),
    ?assertEqual({error, {unreadable, <<"5">>, unsupported}}, quorate_server:versions(ct_server))
end).

an_upgrade_breaks_no_state(Config) -> on_node(Config, fun() ->
    _ = fill([a]),
    sleep(1),
    ok = configure(#{options => #{vsn => 2}, load => fun(1, Items) -> Items end}),
    ?assertMatch({ok, #{changed := 0, failed := [{_, {exception, error, function_clause, _}}]}},
                 quorate_server:upgrade(ct_server, #{timeout => ?MS})),
    ?assertEqual({ok, [a]}, call(1, items))
end).

wrong_arguments(Config) -> on_node(Config, fun() ->
    [?assertEqual({error, {badarg, update_function}}, update(Function))
     || Function <- [fix, {?MODULE, fix, []}, {missing, fix, []}, fun(State) -> State end]],
    [?assertEqual({error, {badarg, Key}}, update(?FIX, #{Key => Value}))
     || {Key, Value} <- [{dry_run, yes}, {concurrency, 0}, {'after', 1.5}, {timeout, 0},
                         {max_failures, 0}, {progress, true}]],
    ?assertEqual({error, {badarg, {unknown_option, dryrun}}}, update(?FIX, #{dryrun => true})),
    ?assertEqual({error, {badarg, options}}, quorate_server:upgrade(ct_server, 5000)),
    ?assertEqual({error, {badarg, module}}, quorate_server:update_all(server(1), ?FIX)),
    ?assertEqual({error, {no_code, missing}}, quorate_server:versions(missing)),
    ?assertEqual({error, isolated}, quorate_server:update_all(ct_isolated_server, ?FIX))
end).

%% In a cluster

configure_all(Server, Config) ->
    Case = ?config(test, Config),
    [ok = quorate_ct:on(Worker, fun() -> _ = put(test, Case), configure(Server) end)
     || Worker <- ?config(workers, Config)].

await_evicted() ->
    ?awaitMatch(#{sandboxes := N, sandboxes_evicted := N},
                quorate_client:read(quorate, status, [#{consistency => linearizable}])).

evicted_servers(Config) ->
    _ = configure_all(#{}, Config),
    quorate_ct:on(?config(node, Config), fun() ->
        _ = fill([bad, fine, bad, fine]),
        lists:foreach(fun ct_single_node:sleep/1, [1, 2, 3, 4]),
        Fine = sandbox(2),
        _ = await_evicted(),
        ?assertEqual(report(2, 2), update(?FIX)),
        _ = await_evicted(),
        ?assertEqual(Fine, sandbox(2)),
        Words = [<<"evicted_servers/,">>, <<"action=update_all">>, <<"changed=2">>],
        ?awaitMatch([_], [Text || #{result := <<"ok">>, arguments := Text} <- quorate:audit_log(),
                                  Words -- string:lexemes(Text, " ") =:= []])
    end),
    _ = configure_all(#{options => #{vsn => 2}}, Config),
    quorate_ct:on(?config(node, Config), fun() ->
        ?assertEqual({ok, #{1 => 4}}, quorate_server:versions(ct_server)),
        ?assertEqual(report(0, 4), quorate_server:upgrade(ct_server, #{timeout => ?MS})),
        _ = await_evicted(),
        ?assertEqual({ok, #{2 => 4}}, quorate_server:versions(ct_server)),
        ?assertEqual([[good], [fine], [good], [fine]], [saved(Key) || Key <- [1, 2, 3, 4]])
    end).

nodes_with_different_code(Config) ->
    [_, #{node := Other}] = ?config(workers, Config),
    _ = configure_all(#{}, Config),
    on_node(Config, fun() ->
        _ = fill([bad, bad]),
        Refusal = {different_code, [Other]},
        Define = fun(Node, Item) ->
            Text = io_lib:format("fix(_, _) -> timer:sleep(251), {ok, [~p]}.", [Item]),
            ok = erpc:call(Node, ct_code, load, [repairs, [Text]])
        end,
        Define(node(), good),
        ?assertEqual({error, Refusal}, update({repairs, fix, []})),
        ?assertEqual([bad], saved(1)),
        Define(Other, good),
        %% The other node gets other code during the run.
        Options = #{concurrency => 1, progress => fun(_) -> Define(Other, older) end},
        ?assertMatch({error, {stopped, Refusal, #{changed := 1, last := <<"1">>}}},
                     update({repairs, fix, []}, Options)),
        ok = configure(#{options => #{vsn => 2}}),
        ?assertEqual({error, Refusal}, quorate_server:upgrade(ct_server)),
        ?assertEqual({ok, #{1 => 2}}, quorate_server:versions(ct_server))
    end).
