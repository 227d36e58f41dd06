%% SPDX-License-Identifier: Apache-2.0
%% Trees whose children depend on each other, hang, or change without a message.
-module(tree_failures_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_plant, [server/2, named/2, dynamic/2]).
-import(ct_trees, [unsaved/2]).
-import(ct_trees, [on_node/2, create/1, create/2, call/2, saved/2, state/1, pid/1, cycle/0, lose/0,
                   kill/1, problems/0, aside/0, info/1, barrier/0, reached/0]).

-include("../ct_trees.hrl").

cases() ->
    [siblings_wait_for_a_failed_restart, a_child_crashes_without_its_siblings_state,
     an_index_finds_its_children_again, an_index_outlasts_a_release_without_them,
     a_linked_helper_returns_with_its_parent, a_table_changes_its_owner,
     what_was_removed_stays_removed, changes_without_a_message, an_adapter_reads_counters,
     casts_after_a_slow_handler, a_hung_child_is_named_and_reset,
     a_rollback_ends_plain_calls_to_the_root, a_caller_gets_the_reason_of_its_crash,
     check_finds_outside_tables,
     lasting_crashes_fail_a_start].

%% Children that depend on each other

siblings_wait_for_a_failed_restart(Config) -> on_node(Config, fun() ->
    ets:new(tries, [named_table, public]),
    Connect = fun() ->
        timer:sleep(20),
        false = lists:member(ets:update_counter(tries, key, 1, {key, 0}), [2, 3, 4])
    end,
    create(ct_plant:tree([server(link, Connect), server(wallet, 0)], #{strategy => rest_for_one})),
    {ok, 1} = saved(wallet, add),
    kill(pid(link)),
    ?awaitMatch([{key, 5}], ets:tab2list(tries)),
    ?assertEqual(1, state(wallet))
end).

a_child_crashes_without_its_siblings_state(Config) -> on_node(Config, fun() ->
    [begin
         Root = create(ct_plant:tree([named(lobby, 0)], #{intensity => 3})),
         1 = call(lobby, add),
         Room = server(room, {continue, fun() -> 1 = gen_server:call(lobby, get) end}),
         {ok, _} = supervisor:start_child(Root, Room#{restart => Restart}),
         2 = call(room, add),
         cycle(),
         ?assertEqual({2, []}, {state(room), aside()})
     end || Restart <- [temporary, permanent]]
end).

an_index_finds_its_children_again(Config) -> on_node(Config, fun() ->
    create_index(),
    kill(whereis(pool)),
    ?assertEqual({ok, [1, 2]}, read_index())
end).

an_index_outlasts_a_release_without_them(Config) -> on_node(Config, fun() ->
    [Index, _] = Children = create_index(),
    deploy([Index]),
    ?assertMatch([_, _], lists:usort(state(index))),
    cycle(),
    deploy(Children),
    ?assertEqual({ok, [1, 2]}, read_index())
end).

create_index() ->
    Children = [named(index, []), dynamic(pool, temporary)],
    create(Children),
    Pids = [element(2, supervisor:start_child(pool, [N])) || N <- [1, 2]],
    {ok, ok} = saved(index, fun(_) -> Pids end),
    Children.

read_index() ->
    ct_trees:run(fun() -> [gen_server:call(Pid, get) || Pid <- gen_server:call(index, get)] end,
                 #{}).

deploy(Children) ->
    ok = quorate:change_sandbox(tree, #{spec => ct_plant:tree(Children)}),
    cycle().

a_linked_helper_returns_with_its_parent(Config) -> on_node(Config, fun() ->
    Init = fun() -> process_flag(trap_exit, true), ct_plant:start_link(helper, 0), 0 end,
    create([named(owner, Init)]),
    {ok, 1} = saved(helper, add),
    kill(whereis(helper)),
    ?awaitMatch([_], aside()),
    kill(whereis(owner)),
    ?assertMatch({1, []}, {state(helper), aside()})
end).

a_table_changes_its_owner(Config) -> on_node(Config, fun() ->
    New = fun() -> ets:new(rows, [named_table, public]) end,
    create([server(a, New)]),
    ets:insert(rows, {1}),
    [begin
         deploy(Children),
         ?assertEqual({[{1}], pid(Owner)}, {ets:tab2list(rows), ets:info(rows, owner)})
     end || {Owner, Children} <- [{b, [server(a, rows), server(b, New)]},
                                  {a, [server(a, New), server(b, rows)]}]]
end).

%% Changes that are easy to miss

what_was_removed_stays_removed(Config) -> on_node(Config, fun() ->
    create([server(order, fun() -> put(unpaid, true), erlang:send_after(600000, self(), x) end)]),
    ok = call(order, fun(Timer) -> erase(unpaid), erlang:cancel_timer(Timer), Timer end),
    [cycle() || _ <- [1, 2]],
    ?assertEqual({undefined, false},
                 call(order, {ask, fun(Timer) -> {get(unpaid), erlang:read_timer(Timer)} end}))
end).

changes_without_a_message(Config) -> on_node(Config, fun() ->
    Own = fun() ->
        proc_lib:init_ack({ok, self(), ets:new(rows, [named_table, public])}),
        timer:sleep(infinity)
    end,
    create([#{id => owner, start => {proc_lib, start_link, [erlang, apply, [Own, []]]}},
            #{id => events, start => {gen_event, start_link, [{local, events}]}},
            server(hits, fun() -> counters:new(1, [write_concurrency]) end)]),
    Hits = unsaved(hits, get),
    [begin
         ct_trees:save(),
         kill(whereis(events)),
         ?assertMatch({error, {not_carried, [#{path := [Child]}]}},
                      ct_trees:run(Change, #{save => true}))
     end || {Child, Change} <- [{owner, fun() -> ets:insert(rows, {1}) end},
                                {hits, fun() -> counters:add(Hits, 1, 1) end},
                                {events, fun() -> gen_event:add_handler(events, ct_plant, 0) end}]]
end).

lasting_crashes_fail_a_start(Config) -> on_node(Config, fun() ->
    Timer = fun(_) -> erlang:send_after(1500, self(), fun(_) -> exit(bug) end) end,
    Poison = fun(Child) -> {ok, ok} = saved(Child, Timer) end,
    [begin
         ok = start_restored(Spec, Tree),
         _ = Crash(a),
         ?awaitMatch([{_, <<"crashes after its start">>, own}], quorate_start_failures:list())
     end || {Spec, Tree, Crash} <-
                [{[server(a, 0)], true, Poison},
                 {ct_plant:tree([server(a, 0)], #{intensity => 0}), true, fun crash_thrice/1},
                 {[server(a, 0)], true, fun crash_thrice/1}]]
end).

start_restored(Spec, Tree) ->
    create(Spec, #{tree => Tree}),
    {ok, _} = ct_trees:cycle(),
    quorate_start_failures:clear(<<"tree">>).

crash_thrice(Child) ->
    lists:foreach(fun(_) ->
        {error, {ended, _}} = quorate:call({tree, Child}, fun(_) -> exit(bug) end, 30000),
        ?awaitMatch({ok, 0}, quorate:call({tree, Child}, get))
    end, [1, 2, 3]).

an_adapter_reads_counters(Config) -> on_node(Config, fun() ->
    create([server(hits, fun() -> counters:new(1, []) end)],
           #{tree => #{children => #{hits => ?MODULE}}}),
    {ok, Hits} = saved(hits, get),
    {ok, ok} = ct_trees:run(fun() -> counters:add(Hits, 1, 5) end, #{save => true}),
    lose(),
    ?assertEqual(5, counters:get(state(hits), 1))
end).

save(Hits) -> counters:get(Hits, 1).

restore(Count, Hits) -> ok = counters:put(Hits, 1, Count), Hits.

casts_after_a_slow_handler(Config) -> on_node(Config, fun() ->
    create([named(Name, 0) || Name <- [a, b, c, d]]),
    Chain = lists:foldr(fun(To, Next) -> fun(_) -> gen_server:cast(To, Next) end end,
                        fun(_) -> done end, [b, c, d]),
    ok = gen_server:cast(a, fun(State) -> timer:sleep(1200), Chain(State) end),
    cycle(),
    ?assertEqual(done, state(d))
end).

%% What the user learns

a_hung_child_is_named_and_reset(Config) -> on_node(Config, fun() ->
    create([named(hung, 0), server(other, 0)]),
    {ok, 1} = saved(hung, add),
    ok = gen_server:cast(hung, fun(_) -> timer:sleep(infinity) end),
    1 = unsaved(other, add),
    ?awaitMatch([#{path := [hung], reason := no_answer}], info(not_carried)),
    ?assertMatch([{_, <<"child hung ", _/binary>>}], quorate_server_findings:list(tree)),
    ok = quorate_tree:reset(tree, hung),
    ?assertEqual({0, 1, [], [{[hung], reset}]}, {state(hung), state(other), problems(), aside()})
end).

a_rollback_ends_plain_calls_to_the_root(Config) -> on_node(Config, fun() ->
    create({ct_plant, start_link, [0]}),
    {ok, 1} = saved([], add),
    Barrier = barrier(),
    Call = ct_trees:async(fun() -> quorate:call(tree, fun(_) -> Barrier() end, 10000) end),
    reached(),
    {error, _} = ct_trees:run(fun() -> exit(bug) end, #{save => true}),
    ?assertEqual({{error, {ended, rolled_back}}, 1}, {ct_trees:result(Call), state([])})
end).

a_caller_gets_the_reason_of_its_crash(Config) -> on_node(Config, fun() ->
    create([server(a, 0)]),
    [?assertEqual({error, {ended, bug}}, saved(a, fun(_) -> exit(bug) end))
     || _ <- lists:seq(1, 30)]
end).

check_finds_outside_tables(Config) -> on_node(Config, fun() ->
    group_leader(whereis(init), self()), % of no application
    ets:new(outside, [named_table, public]),
    Tree = ct_plant:tree([named(a, fun() -> ets:new(inside, [named_table, public]) end)]),
    ?assertMatch({ok, #{warnings := [#{reason := outside_table, field := [outside]}]}},
                 quorate_tree:check(Tree, true,
                                    fun(_) -> [ets:insert(T, {1}) || T <- [inside, outside]] end))
end).
