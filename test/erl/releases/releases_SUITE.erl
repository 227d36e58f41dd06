%% SPDX-License-Identifier: Apache-2.0
%% Deployments with three members, a worker with version 1 of several applications, and a worker
%% with version 2 (test_release). A worker has at most 16 applications, so a few cases use that of
%% an earlier case again.
-module(releases_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2, await/2]).
-import(test_release, [call/2, each/2]).
-import(ct_releases, [await_status/2, chosen/2, fill/2, fill/3, healthy/2, result/1, roll_back/2,
                      sleep/1, start/2, states/1]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 1000}).
-define(SAME, [plain, kept, carts, checked, shop, late, inmates]).
-define(RAISED, [dropped, bad, hung, big, copied, killed, cut]).
-define(WAIT_MS, 60000).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [canary_then_all, equal_schemas_keep_writes, state_goes_back, bad_releases_are_rolled_back,
     servers_with_a_newer_vsn, servers, the_option_is_added_later, bad_input, the_guide,
     no_room_to_go_back, modules_outside_the_release, the_only_new_worker_is_lost, little_traffic,
     dropped_states_are_listed, an_isolated_server, the_check_decides,
     a_hung_release_is_rolled_back, large_states, copies_of_new_states, the_leader_is_killed].

init_per_suite(Given) ->
    Config = ct_cluster:start(quorate_ct:start(releases), ct_cluster:long_leases(), Given),
    true = ct_backup:await_version(?config(client, Config), ?config(members, Config)),
    Release = fun(Vsn, Schemas) ->
        maps:from_list([{App, #{vsn => Vsn, schema => Schema, modules => modules(App)}}
                        || {Schema, Apps} <- Schemas, App <- Apps])
    end,
    Old = worker("old", (Release("1", [{1, ?SAME ++ ?RAISED}]))#{
                          lower => #{vsn => "1", schema => 2}, half => #{vsn => "1"}}, Config),
    New = worker("new", (Release("2", [{1, ?SAME}, {2, ?RAISED}]))#{
                          lower => #{vsn => "2", schema => 1},
                          half => #{vsn => "2", modules => [test_release, missing]}}, Config),
    [{old, Old}, {new, New} | Config].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

end_per_testcase(_, Config) ->
    case on(?config(old, Config), fun test_release:too_new/0) of
        [] -> ok;
        Ids -> {fail, {old_code_got_new_states, Ids}}
    end.

modules(carts) -> [ct_release_cart];
modules(inmates) -> [ct_isolated_server];
modules(_) -> [test_release].

%% Returns once the log has the worker's releases.
worker(Name, Apps, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name),
    ok = quorate_ct:call(Node, test_release, install, [Apps]),
    Worker = quorate_ct:attach(Node, ?config(members, Config), ?CAPACITY),
    [{App, #{vsn := Vsn}} | _] = maps:to_list(Apps),
    on(Worker, fun() ->
        await(offered, fun() ->
            [true || #{apps := Known} <- [quorate_deployment:list()],
                     #{app := Of, offered := Offered} <- Known, Of =:= atom_to_binary(App),
                     #{vsn := Text} <- Offered, Text =:= list_to_binary(Vsn)] =/= []
                andalso [] =/= [true || Rows <- [quorate:workers()], is_list(Rows),
                                        #{name := N, serves := all} <- Rows, N =:= node()]
        end)
    end),
    Worker.

%% On a worker

reason(Target) ->
    {ok, #{reason := Reason}} = quorate_deployment:status(Target),
    Reason.

epochs(Ids) -> [Epoch || Id <- Ids, {ok, #{epoch := Epoch}} <- [quorate:sandbox(Id)]].

deployments_in(Id) ->
    {ok, Versions} = quorate:state_history(Id),
    [maps:get(deployment, Version, 0) || Version <- Versions].

await_finding(Name) ->
    await(Name, fun() ->
        #{findings := Findings} = quorate_client:read(health_checker, perform_health_check, []),
        lists:member(Name, [Each || #{name := Each} <- Findings])
    end).

fault(#{node := Node}, App, Fault) -> ok = erpc:call(Node, test_release, put_fault, [App, Fault]).

%% Crashes each chosen sandbox once, and overrules the verdict.
overrule(App, Canary, Chosen) ->
    crash(App, Chosen),
    {ok, _} = quorate_deployment:promote(App, #{canary => Canary}),
    ?assertEqual(healthy, result(App)).

crash(App, Ids) ->
    _ = each(fun(Id) -> {error, {ended, _}} = quorate:call(Id, add, ?WAIT_MS) end, Ids),
    await(paused, fun() ->
        case quorate_deployment:status(App) of
            {ok, #{status := paused, failures := #{crashes := #{new := Count}}}} ->
                Count =:= length(Ids);
            _ ->
                false
        end
    end),
    ?assertMatch(<<"crashes: ", _/binary>>, reason(App)),
    _ = states(Ids),
    ok.

%% Loads a server module with these options on a node.
define(Node, Module, Options) ->
    Function = fun(Name, Arity, Result) ->
        Arguments = lists:duplicate(Arity, {var, 1, '_'}),
        {function, 1, Name, Arity, [{clause, 1, Arguments, [], [erl_parse:abstract(Result)]}]}
    end,
    {ok, Module, Beam} = compile:forms([{attribute, 1, module, Module},
                                        {attribute, 1, export, [{options, 0}, {handle_call, 3}]},
                                        Function(options, 0, Options),
                                        Function(handle_call, 3, {reply, ok, []})]),
    {module, Module} = erpc:call(Node, code, load_binary, [Module, "", Beam]),
    ok.

%% Adds to the counters until it is told to stop, and returns the number of rounds.
load(Ids) ->
    Self = self(),
    spawn_link(fun() -> Self ! {self(), rounds(Ids, 0)} end).

rounds(Ids, Count) ->
    _ = each(fun(Id) -> call(Id, add) end, Ids),
    receive stop -> Count + 1 after 50 -> rounds(Ids, Count + 1) end.

stop_load(Pid) ->
    Pid ! stop,
    receive {Pid, Count} -> Count end.

%% The cases

canary_then_all(Config) ->
    #{node := New} = ?config(new, Config),
    on(?config(old, Config), fun() ->
        Ids = fill(plain, 30),
        ?assertEqual([{"1", 1}], states(Ids)),
        [_ | _] = Chosen = chosen(plain, 30),
        [Pinned | _] = Others = Ids -- Chosen,
        ?assertEqual([], Chosen -- chosen(plain, 60)),
        ?assertMatch({ok, #{rollback := keeps_state, sandboxes := #{total := 30},
                            from := #{vsn := <<"1">>, workers := 1}, to := #{vsn := <<"2">>}}},
                     quorate_deployment:plan(plain)),
        ?assertEqual({error, wrong_release}, quorate:move_sandbox(hd(Chosen), New)),
        ok = quorate:pin(Pinned),
        Epochs = epochs(Others),
        Load = load(Ids),
        Number = healthy(plain, #{canary => 30, max_parallel => 2}),
        ?assertEqual(["2"], lists:usort([Vsn || {Vsn, _} <- states(Chosen)])),
        ?assertEqual(Epochs, epochs(Others)),
        ?assertEqual({error, wrong_release}, quorate:move_sandbox(hd(Chosen), node())),
        ?assertEqual({error, not_complete}, quorate_deployment:finish(plain)),
        ?assertEqual({error, share_shrinks}, quorate_deployment:promote(plain, #{canary => 29})),
        ?assertMatch({ok, #{status := paused}}, quorate_deployment:pause(Number)),
        await(audited, fun() ->
            [] =/= [Text || Records <- [quorate:audit_log(#{})], is_list(Records),
                            #{function := <<"deployment:pause">>, arguments := Text} <- Records,
                            string:find(Text, " -> app=plain to={vsn=2 digest=") =/= nomatch]
        end),
        ?assertMatch({ok, #{canary := 100}}, quorate_deployment:promote(plain)),
        ?assertEqual(healthy, result(plain)),
        ?assertMatch({ok, #{status := finished, moved := 30}}, quorate_deployment:finish(plain)),
        ?assertEqual([{"2", 1 + stop_load(Load)}], states(Ids)),
        ?assertEqual({error, {not_open, finished}}, quorate_deployment:rollback(plain)),
        await(base_is_released, fun() ->
            _ = call(Pinned, add),
            deployments_in(Pinned) =:= [Number]
        end),
        ?assertMatch({ok, #{worker := New}}, test_release:create(plain, <<"plain-later">>))
    end).

equal_schemas_keep_writes(Config) ->
    on(?config(old, Config), fun() ->
        Ids = fill(kept, 5),
        Add = fun() -> each(fun(Id) -> call(Id, add) end, Ids) end,
        _ = healthy(kept, #{canary => 100}),
        _ = Add(),
        roll_back(kept, #{}),
        ?assertEqual([{"1", 2}], states(Ids)),
        ?assertEqual({error, {not_open, rolled_back}}, quorate_deployment:rollback(kept)),
        ?assertEqual({error, {nothing_dropped, rolled_back}}, quorate_deployment:discard(kept)),
        %% The writes of the first deployment are the base of the second.
        _ = healthy(kept, #{canary => 100}),
        _ = Add(),
        roll_back(kept, #{revert_state => true}),
        ?assertEqual([{"1", 2}], states(Ids))
    end).

state_goes_back(Config) ->
    on(?config(old, Config), fun() ->
        [Busy, Sleeper, Dozer, Ended, Timed] = Ids =
            fill(dropped, 5, #{timers => true, history => #{max_size => 200}}),
        Hour = {{in, 3600000}, x},
        {ok, _} = call(Timed, {write, 1, #{timers => #{old => Hour}}}),
        sleep(Sleeper),
        ?assertMatch({ok, #{rollback := drops_writes, sandboxes := #{sleeping := 1, left := 4}}},
                     quorate_deployment:plan(dropped, #{canary => 100})),
        ?assertEqual({error, drop_writes_not_confirmed}, quorate_deployment:start(dropped)),
        First = healthy(dropped, #{canary => 100, auto_revert => false}),
        %% More writes than the history keeps, and a restart.
        _ = [call(Busy, add) || _ <- lists:seq(1, 300)],
        sleep(Busy),
        {"2", 302} = call(Busy, add),
        _ = [call(Id, add) || Id <- [Dozer, Ended]],
        {ok, _} = call(Timed, {write, 2, #{timers => #{old => cancel, new => Hour}}}),
        sleep(Dozer),
        ok = call(Ended, exit),
        await_status(Ended, {failed, ended_in_deployment}),
        {ok, _} = test_release:create(dropped, Young = <<"dropped-young">>),
        {"2", 1} = call(Young, add),
        await(counted, fun() ->
            {ok, #{writes := Writes}} = quorate_deployment:status(First),
            Writes =:= 305
        end),
        roll_back(dropped, #{}),
        ?assertMatch({ok, #{dropped := #{sandboxes := 5, writes := 305, kept := true}}},
                     quorate_deployment:status(First)),
        ?assertMatch({ok, {1, 1}, _}, quorate:recover_state(Dozer)),
        ?assertMatch({ok, #{status := sleeping}}, quorate:sandbox(Sleeper)),
        await_status(Ended, running),
        ?assertEqual([{"1", 1}], states(Ids)),
        ?assertEqual({"1", 0}, call(Young, get)),
        ?assertMatch({ok, [#{key := old}]}, quorate:timers(Timed)),
        dropped_states_stay(First, Busy, Young),
        %% The same release again, and this time it stays.
        Second = healthy(dropped, #{canary => 100, drop_writes => true}),
        ?assertEqual({"2", 2}, call(Dozer, add)),
        ok = call(Ended, exit),
        await_status(Ended, {failed, ended_in_deployment}),
        ok = call(Timed, exit),
        await_status(Timed, {failed, ended_in_deployment}),
        {ok, _} = test_release:create(dropped, Timed),
        ?assertEqual({"2", 0}, call(Timed, get)),
        {ok, _} = quorate_deployment:finish(Second),
        await_status(Ended, not_found)
    end).

dropped_states_stay(Number, Busy, Young) ->
    _ = [call(Busy, add) || _ <- lists:seq(1, 300)],
    sleep(Young),
    {"1", 1} = call(Young, add),
    {ok, Versions} = quorate:state_history(Busy),
    [Dropped | _] = [Version || #{deployment := Of} = Version <- Versions, Of =:= Number],
    ?assertMatch({ok, {2, 302}, #{schema := 2}}, quorate:state_at(Busy, Dropped)),
    ?assertEqual({error, newer_schema}, quorate:revert_state(Busy, Dropped)),
    ?assertEqual([0, Number], deployments_in(Young)),
    await_finding(dropped_states_kept),
    ?assertMatch({ok, #{dropped := #{kept := false}}}, quorate_deployment:discard(Number)),
    await(discarded, fun() -> _ = call(Young, add), deployments_in(Young) =:= [0] end).

bad_releases_are_rolled_back(Config) ->
    New = ?config(new, Config),
    on(?config(old, Config), fun() ->
        Ids = fill(bad, 20),
        Chosen = chosen(bad, 40),
        Epochs = epochs(Ids -- Chosen),
        fault(New, bad, starts),
        ?assertEqual(rolled_back, result(start(bad, #{canary => 40, drop_writes => true}))),
        ?assertMatch(<<"failed_starts: ", _/binary>>, reason(bad)),
        ?assertEqual([{"1", 1}], states(Ids)),
        await_finding(deployment_failed),
        %% Without the confirmation it is only paused.
        fault(New, bad, crashes),
        _ = healthy(bad, #{canary => 40, auto_revert => false}),
        overrule(bad, 40, Chosen),
        ?assertEqual([{"2", 2}], states(Chosen)),
        %% The same sandboxes count again.
        crash(bad, Chosen),
        roll_back(bad, #{}),
        ?assertEqual([{"1", 1}], states(Ids)),
        ?assertEqual(Epochs, epochs(Ids -- Chosen))
    end).

%% The schemas are equal, so only the `vsn' in the state shows that old code can't read it.
servers_with_a_newer_vsn(Config) ->
    on(?config(old, Config), fun() ->
        Cart = {ct_release_cart, <<"reverted">>},
        Id = quorate_server:id(Cart),
        {ok, ok} = quorate_server:call(Cart, {add, a}, ?WAIT_MS),
        %% The copy of a revert that the new release had begun, before its node died.
        {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
        Newer = quorate_server_value:wrap(2, #{items => [b]}),
        {ok, Copy} = quorate_client:once(conflict_resolver, keep_copy,
                                         [Id, Epoch, Newer, #{revert => {Epoch, 1}}], ?WAIT_MS),
        {ok, _} = quorate:restore_copy(Id, Copy),
        ?assertEqual({ok, [a]}, quorate_server:call(Cart, get, ?WAIT_MS)),
        ok = quorate:stop_sandbox(Id),
        %% A version of no known deployment, as in a restored history.
        persistent_term:put({ct_release_cart, vsn}, 2),
        Written = quorate_server:call(Cart, {add, b}, ?WAIT_MS),
        true = persistent_term:erase({ct_release_cart, vsn}),
        {ok, ok} = Written,
        {ok, [#{version := Version} | _]} = quorate_server:history(Cart),
        ?assertEqual({error, newer_schema}, quorate_server:revert(Cart, Version)),
        %% `quorate wait --for starts' leaves such states to their deployment; health reports them.
        sleep(Id),
        ?assertEqual({error, {newer_state, 2, 1}}, quorate_server:call(Cart, get, ?WAIT_MS)),
        await_finding(servers_not_loading),
        ?assertNot(quorate_start_failures:has(Id)),
        ok = quorate:stop_sandbox(Id)
    end).

servers(Config) ->
    New = ?config(new, Config),
    on(?config(old, Config), fun() ->
        [Deleted | _] = Carts = [{ct_release_cart, N} || N <- lists:seq(1, 5)],
        Call = fun(Request) ->
            lists:usort(each(fun(Cart) -> quorate_server:call(Cart, Request, ?WAIT_MS) end, Carts))
        end,
        [{ok, ok}] = Call({add, a}),
        ?assertMatch({ok, #{rollback := drops_writes, to := #{schema := 1}}},
                     quorate_deployment:plan(carts)),
        _ = healthy(carts, #{canary => 100, drop_writes => true}),
        ?assertMatch({error, {in_progress, _}}, quorate_server:upgrade(ct_release_cart)),
        [{ok, ok}] = Call({add, b}),
        %% The request of a run that began before the deployment.
        {ok, Address} = quorate_server_options:address(Deleted),
        Late = #{change => upgrade, vsn => 2, timeout => ?WAIT_MS, was_asleep => false},
        ?assertMatch({error, {in_progress, _}},
                     quorate_server_client:outbox(Address, {update, Late}, false, ?WAIT_MS)),
        ?assertEqual([{ok, #{items => [b, a]}}], Call(get)),
        ok = quorate_server:delete(Deleted),
        ?assertEqual({ok, #{items => []}}, quorate_server:call(Deleted, get, ?WAIT_MS)),
        fault(New, carts, crashes),
        _ = Call({add, c}),
        await(rolled_back, fun() -> result(carts) =:= rolled_back end),
        ?assertMatch(<<"failed_calls: ", _/binary>>, reason(carts)),
        ?assertEqual([{ok, [a]}], Call(get)),
        fault(New, carts, none),
        ?assertEqual(finished, result(start(carts, #{canary => 60, auto_promote => true,
                                                     drop_writes => true}))),
        ?assertEqual([{ok, #{items => [a]}}], Call(get))
    end).

the_option_is_added_later(Config) ->
    #{node := New} = ?config(new, Config),
    on(?config(old, Config), fun() ->
        Id = <<"late">>,
        {ok, _} = quorate:create_sandbox(Id, {test_release, start_link, [late]}),
        {ok, _} = quorate:move_sandbox(Id, New),
        {"2", 1} = call(Id, add),
        ?assertEqual({error, wrong_release}, quorate:change_sandbox(Id, #{app => late})),
        {ok, _} = quorate:move_sandbox(Id, node()),
        ok = quorate:change_sandbox(Id, #{app => late}),
        ?assertMatch({error, _}, quorate:change_sandbox(Id, #{app => plain})),
        %% Its base is a plain state.
        _ = healthy(late, #{canary => 100}),
        {"2", 2} = call(Id, add),
        roll_back(late, #{revert_state => true}),
        ?assertEqual({"1", 1}, call(Id, get))
    end).

bad_input(Config) ->
    #{node := New} = ?config(new, Config),
    on(?config(old, Config), fun() ->
        Start = fun quorate_deployment:start/2,
        ?assertEqual({error, unknown_app}, Start(unheard_of, #{})),
        ?assertEqual({error, not_found}, quorate_deployment:status(12345)),
        ?assertEqual({error, not_found}, quorate_deployment:rollback(lower)),
        ?assertEqual({error, schema_goes_down}, Start(lower, #{})),
        ?assertMatch({error, {no_new_release, [_, _]}}, Start(killed, #{to => "3"})),
        {error, {no_new_release, Offered}} = Start(half, #{}),
        ?assertMatch([_], [true || #{vsn := <<"2">>, digest := undefined} <- Offered]),
        await_finding(release_incomplete),
        [?assertEqual({error, {badarg, Key}}, Start(killed, [{Key, Value}]))
         || {Key, Value} <- [{canary, 0}, {canary, 100.5}, {canary, all}, {max_parallel, 513},
                             {auto_revert, 1}, {to, 2}, {healthy_deadline, 0}]],
        ?assertEqual({error, {badarg, {unknown_option, share}}}, Start(killed, #{share => 5})),
        ?assertEqual({error, {badarg, app}}, test_release:create(plain, <<"x">>, #{app => "x"})),
        %% Of two operators at once, one starts a deployment, and one ends it.
        Twice = fun(F, A) ->
            lists:sort(each(fun(N) -> erpc:call(N, quorate_deployment, F, A) end, [node(), New]))
        end,
        [{error, {in_progress, Number}}, {ok, #{deployment := Number}}] =
            Twice(start, [killed, #{drop_writes => true}]),
        ?assertEqual({error, {in_progress, Number}}, quorate_deployment:forget(killed)),
        ?assertMatch([{error, {not_open, rolled_back}}, {ok, _}], Twice(rollback, [Number])),
        %% An application that no worker reports, or that is forgotten, runs anywhere.
        ok = quorate_deployment:forget(lower),
        {ok, _} = test_release:create(lower, <<"anywhere">>),
        ?assertMatch({ok, #{worker := New}}, quorate:move_sandbox(<<"anywhere">>, New))
    end),
    [?assertMatch({error, "quorate: " ++ _}, quorate_release:settings(Bad))
     || Bad <- ["shop", [<<"shop">>], [{shop, 2}], [{shop, [{schema, -1}]}], ['a b'],
                #{shop => #{check => fun erlang:self/0}}]].

%% The shell blocks of the guide, and the answers of the command line to mistakes.
the_guide(Config) ->
    {Context, Old} = {?config(context, Config), ?config(old, Config)},
    Env = ct_backup:target(Context, hd(?config(members, Config))),
    Block = fun(Name) -> ct_backup:block(Context, Env, "../guides/releases.md", Name) end,
    Has = fun(Output, Pattern) -> ?assertMatch({match, _}, re:run(Output, Pattern), Output) end,
    Ids = on(Old, fun() -> fill(shop, 60) end),
    Has(Block("plan"), "canary +5%: [1-9] of 60 sandboxes\n(.*\n)*rollback +would keep all writes"),
    Has(Block("canary"), "status +healthy\n(.*\n)*canary +25%"),
    Has(Block("rollback"), "status +rolled_back"),
    ?assertEqual([{"1", 1}], on(Old, fun() -> states(Ids) end)),
    [ct_backup:refused(Context, Env, ["deploy" | Args], Expected)
     || {Args, Expected} <-
            [{["rollback", "shop"], {64, "has already ended"}},
             {["status", "shop", "--wait"], {1, ""}},
             {["start", "shop", "--canary", "five"], {64, "is not a share"}},
             {["start", "shop", "--min-healthy-time", "soon"], {64, "--min-healthy-time"}},
             {["start", "killed"], {64, "--drop-writes"}},
             {["start", "sohp"], {64, "setting `releases`"}}]],
    ?assertMatch(#{<<"canary">> := 2.5},
                 ct_backup:json(Context, Env, ["deploy", "plan", ":shop", "--canary", "2.5 %"])),
    Has(Block("pipeline"), "status +finished"),
    ?assertEqual([{"2", 1}], on(Old, fun() -> states(Ids) end)).

no_room_to_go_back(Config) ->
    on(?config(old, Config), fun() ->
        Ids = fill(killed, 3),
        _ = healthy(killed, #{canary => 100, drop_writes => true}),
        _ = [{"2", 2} = call(Id, add) || Id <- Ids],
        ok = quorate:cordon(node()),
        try
            roll_back(killed, #{}),
            [await_status(Id, unplaced) || Id <- Ids]
        after
            ok = quorate:uncordon(node())
        end,
        ?assertEqual([{"1", 1}], states(Ids))
    end).

modules_outside_the_release(Config) ->
    #{node := New} = ?config(new, Config),
    on(?config(old, Config), fun() ->
        ok = define(node(), stray, #{app => kept, vsn => 2}),
        ?assertEqual({error, {badarg, {module_not_in_app, stray, kept}}},
                     quorate_server:call({stray, 1}, get, ?WAIT_MS)),
        %% Only the new worker has this module, and the key is not chosen.
        ok = define(New, wishlist, #{}),
        Number = start(kept, #{canary => 0.01}),
        {Spec, Options} = quorate_server_options:sandbox(
                            #{module => wishlist, key => <<"1">>, scope => <<>>}, #{app => kept}),
        Id = <<"wishlist/1">>,
        {ok, _} = quorate:create_sandbox(Id, Spec, Options#{timeout => ?WAIT_MS}),
        ?assertEqual({error, {no_code, wishlist}}, call(Id, {'$quorate_server', {call, get}, #{}})),
        ?assertMatch(#{failed_calls := 0}, quorate_deployment_table:report(<<"kept">>, Number, 0)),
        roll_back(kept, #{})
    end).

the_only_new_worker_is_lost(Config) ->
    {Context, Old} = {?config(context, Config), ?config(old, Config)},
    Apps = #{kept => #{vsn => "3", schema => 1, modules => [test_release]},
             big => #{vsn => "3", schema => 2, modules => [test_release]}},
    Canary = worker("canary", Apps, Config),
    Ids = on(Old, fun() ->
        [Kept, Big] = [test_release:id(App, 100) || App <- [kept, big]],
        _ = [{ok, _} = test_release:create(App, Id) || {App, Id} <- [{kept, Kept}, {big, Big}]],
        _ = [healthy(App, #{to => "3", canary => 100, drop_writes => true}) || App <- [big, kept]],
        _ = [{"3", 1} = call(Id, add) || Id <- [Kept, Big]],
        [Kept, Big]
    end),
    ok = quorate_ct:kill_node(Context, Canary),
    on(Old, fun() ->
        await(rolled_back, fun() -> result(kept) =:= rolled_back end),
        ?assertMatch(<<"no_worker: ", _/binary>>, reason(kept)),
        ?assertEqual({"1", 1}, call(hd(Ids), get)),
        roll_back(kept, #{}),
        ?assertEqual({error, {not_open, rolled_back}},
                     quorate_deployment:rollback(kept, #{revert_state => true})),
        %% This rollback would drop a write, so it waits for its deadline or an operator.
        ?assertMatch({ok, #{status := observing}}, quorate_deployment:status(big)),
        roll_back(big, #{}),
        {ok, _} = quorate_deployment:discard(big),
        _ = [ok = quorate:stop_sandbox(Id) || Id <- Ids]
    end).

little_traffic(Config) ->
    {Context, Old} = {?config(context, Config), ?config(old, Config)},
    Env = ct_backup:target(Context, hd(?config(members, Config))),
    [First | _] = Ids = on(Old, fun() -> fill(checked, 4) end),
    ct_backup:refused(Context, Env, ["deploy", "start", "checked", "--blue-green", "--wait",
                                     "--min-healthy-time", "0"], {0, "nothing was tested"}),
    {0, Shown, _} = ct_backup:run(Context, Env, ["deploy", "status", "checked"]),
    ?assertNotEqual(nomatch, string:find(Shown, "--min-healthy-time 0s --healthy-deadline 5m "
                                                "--progress-deadline 10m")),
    #{node := New} = ?config(new, Config),
    on(Old, fun() ->
        Is = fun(Status) ->
            await(Status, fun() ->
                {ok, #{status := Now}} = quorate_deployment:status(checked),
                Now =:= Status
            end)
        end,
        ?assertMatch({ok, #{reason := undefined, warning := <<"untested: ", _/binary>>}},
                     quorate_deployment:status(checked)),
        %% One failure is no verdict, but nothing speaks for the release either.
        ok = erpc:call(New, quorate_deployment_table, count, [First, failed_calls]),
        Is(observing),
        {"2", 2} = call(First, add),
        Is(healthy),
        ?assertMatch({ok, #{reason := undefined, warning := undefined}},
                     quorate_deployment:status(checked)),
        roll_back(checked, #{}),
        _ = [ok = quorate:stop_sandbox(Id) || Id <- Ids]
    end).

dropped_states_are_listed(Config) ->
    {Context, Old} = {?config(context, Config), ?config(old, Config)},
    Env = ct_backup:target(Context, hd(?config(members, Config))),
    {Ids, Written, Number} = on(Old, fun() ->
        Filled = fill(checked, 300),
        [_Idle | Busy] = chosen(checked, 90.5),
        Started = healthy(checked, #{canary => 90.5}),
        _ = each(fun(Id) -> {"2", 2} = call(Id, add) end, Busy),
        roll_back(checked, #{revert_state => true}),
        %% A later deployment doesn't hide them.
        roll_back(start(checked, #{canary => 0.01}), #{}),
        {Filled, Busy, Started}
    end),
    Dropped = fun(Target) ->
        #{<<"dropped_states">> := Rows} =
            ct_backup:json(Context, Env, ["deploy", "dropped", Target]),
        Rows
    end,
    [#{<<"id">> := First, <<"version">> := Version} | _] = Rows = Dropped("checked"),
    ?assertEqual([{Id, Number} || Id <- Written],
                 [{Id, Of} || #{<<"id">> := Id, <<"deployment">> := Of} <- Rows]),
    ?assertEqual(Rows, Dropped(integer_to_list(Number))),
    ?assertMatch(#{<<"state">> := [1, 2]},
                 ct_backup:json(Context, Env, ["state", "show", binary_to_list(First),
                                               binary_to_list(Version)])),
    ct_backup:refused(Context, Env, ["deploy", "dropped", "sohp"], {64, "no such deployment"}),
    ?assertMatch({ok, #{deployment := Number, dropped := #{kept := false}}},
                 on(Old, fun() -> quorate_deployment:discard(checked) end)),
    ?assertEqual([], Dropped("checked")),
    on(Old, fun() -> each(fun(Id) -> ok = quorate:stop_sandbox(Id) end, Ids) end).

an_isolated_server(Config) ->
    Options = #{app => inmates, isolation => #{priority => normal}},
    [ok = quorate_ct:call(?config(Worker, Config), persistent_term, put,
                          [ct_isolated_server, Options]) || Worker <- [old, new]],
    quorate_ct:call(?config(old, Config), erlang, apply, [fun() ->
        Server = {ct_isolated_server, 1},
        Id = quorate_server:id(Server),
        {ok, ok} = quorate_server:call(Server, {add, a}, ?WAIT_MS),
        _ = healthy(inmates, #{canary => 100, auto_revert => false}),
        {error, {exception, _, _, _}} = quorate_server:call(Server, fail, ?WAIT_MS),
        await(paused, fun() -> result(inmates) =:= paused end),
        ?assertMatch(<<"failed_calls: ", _/binary>>, reason(inmates)),
        %% It is removed once no rollback can need its state.
        ok = quorate_server:delete(Server, ?WAIT_MS),
        ?assertEqual({error, not_found},
                     quorate_server:call(Server, get, #{create => false, timeout => ?WAIT_MS})),
        ?assertMatch({ok, #{status := running}}, quorate:sandbox(Id)),
        {ok, _} = quorate_deployment:finish(inmates),
        await_status(Id, not_found)
    end, []], infinity).

the_check_decides(Config) ->
    {Old, New} = {?config(old, Config), ?config(new, Config)},
    on(Old, fun() ->
        _ = fill(checked, 3),
        %% If it fails on both releases, nothing is promoted, and the release isn't blamed.
        [fault(Worker, checked, check) || Worker <- [Old, New]],
        _ = start(checked, #{canary => 100, auto_promote => true, progress_deadline => 3000}),
        ?assertEqual(rolled_back, result(checked)),
        ?assertMatch(<<"progress_deadline: ", _/binary>>, reason(checked)),
        fault(Old, checked, none),
        ?assertEqual(rolled_back, result(start(checked, #{canary => 100}))),
        ?assertEqual(<<"the check fails: no_database">>, reason(checked)),
        fault(New, checked, check_loops),
        ?assertEqual(rolled_back, result(start(checked, #{canary => 100}))),
        ?assertEqual(<<"the check fails: timeout">>, reason(checked))
    end).

a_hung_release_is_rolled_back(Config) ->
    New = ?config(new, Config),
    on(?config(old, Config), fun() ->
        Ids = fill(hung, 3),
        fault(New, hung, start_hangs),
        _ = start(hung, #{canary => 100, drop_writes => true, healthy_deadline => 1000}),
        ?assertEqual(rolled_back, result(hung)),
        ?assertMatch(<<"healthy_deadline: 3 ", _/binary>>, reason(hung)),
        ?assertEqual([{"1", 1}], states(Ids)),
        fault(New, hung, hangs),
        _ = healthy(hung, #{canary => 100, drop_writes => true}),
        ?assertEqual([{"2", 1}], states(Ids)),
        _ = each(fun(Id) -> {error, timeout} = quorate:call(Id, add, 3000) end, Ids),
        %% These calls only read, since they may wait for the rollback and reach the old release.
        await(rolled_back, fun() ->
            _ = each(fun(Id) -> quorate:call(Id, get, 3000) end, Ids),
            result(hung) =:= rolled_back
        end),
        ?assertMatch(<<"failed_calls: ", _/binary>>, reason(hung)),
        ?assertEqual([{"1", 1}], states(Ids))
    end).

%% A state and its base have 64 MiB together.
large_states(Config) ->
    quorate_ct:call(?config(old, Config), erlang, apply, [fun() ->
        [Id] = fill(big, 1),
        Write = fun(Byte, Mib) ->
            call(Id, {write, binary:copy(<<Byte>>, Mib bsl 20), #{timeout => ?WAIT_MS}})
        end,
        {ok, _} = Write(1, 30),
        _ = healthy(big, #{canary => 100, drop_writes => true}),
        ?assertEqual({error, {badarg, state}}, Write(2, 35)),
        {ok, _} = Write(2, 33),
        roll_back(big, #{}),
        ?assertMatch({ok, {"1", <<1, _:(30 bsl 20 - 1)/binary>>}},
                     quorate:call(Id, get, ?WAIT_MS)),
        ?assertMatch([0, Number | _] when Number > 0, deployments_in(Id)),
        {ok, _} = Write(3, 35),
        ?assertEqual([0], deployments_in(Id)),
        ok = quorate:stop_sandbox(Id)
    end, []], 5 * ?WAIT_MS).

%% From a backup that was taken during the deployment, and from a duplicate.
copies_of_new_states(Config) ->
    Old = ?config(old, Config),
    Url = filename:join(maps:get(work, ?config(context, Config)), "backups"),
    Backup = fun(Args) ->
        ?assertMatch({0, _, _}, ct_cli:quorate(Config, ["backup" | Args]))
    end,
    {[Replaced, Removed, Doubled] = Ids, Number} = on(Old, fun() ->
        Filled = fill(copied, 3),
        Started = healthy(copied, #{canary => 100, drop_writes => true}),
        _ = [call(Id, add) || Id <- Filled],
        {Filled, Started}
    end),
    Backup(["create", Url]),
    on(Old, fun() ->
        roll_back(copied, #{}),
        ?assertEqual([{"1", 1}], states(Ids)),
        {"1", 2} = call(Replaced, add),
        ok = quorate:stop_sandbox(Removed),
        About = #{schema => 2, deployment => Number},
        {ok, Copy} = quorate_client:once(conflict_resolver, keep_copy,
                                         [Doubled, hd(epochs([Doubled])), {2, 7}, About], ?WAIT_MS),
        {ok, _} = quorate:restore_copy(Doubled, Copy),
        ?assertMatch([#{outcome := #{kept := registered, why := <<"{newer_schema,2,1}">>}}],
                     quorate:copies(Doubled))
    end),
    [Backup(["restore", Url, "--sandbox", binary_to_list(Id)]) || Id <- [Replaced, Removed]],
    ?assertEqual([{"1", 1}], on(Old, fun() -> states(Ids) end)).

the_leader_is_killed(Config) ->
    {Context, Old, New} = {?config(context, Config), ?config(old, Config), ?config(new, Config)},
    {Ids, Chosen} = on(Old, fun() ->
        Overruled = fill(late, 3),
        _ = healthy(late, #{canary => 100, auto_revert => false}),
        fault(New, late, crashes),
        overrule(late, 100, Overruled),
        Filled = fill(cut, 20),
        Canary = chosen(cut, 50),
        _ = healthy(cut, #{canary => 50, drop_writes => true}),
        ?assertEqual([{"2", 1}], states(Canary)),
        fault(New, cut, crashes),
        {Filled, Canary}
    end),
    Epochs = on(Old, fun() -> epochs(Ids -- Chosen) end),
    Leader = quorate_ct:await_leader(?config(client, Config), ?config(members, Config)),
    _ = on(New, fun() -> each(fun(Id) -> quorate:call(Id, add, ?WAIT_MS) end, Chosen) end),
    ok = quorate_ct:kill_member(Context, Leader),
    on(Old, fun() ->
        await(rolled_back, fun() -> result(cut) =:= rolled_back end),
        ?assertEqual(healthy, result(late)),
        ?assertEqual([{"1", 1}], states(Ids)),
        ?assertEqual(Epochs, epochs(Ids -- Chosen))
    end).
