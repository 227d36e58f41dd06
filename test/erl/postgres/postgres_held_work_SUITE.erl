%% SPDX-License-Identifier: Apache-2.0
%% Held work after a point-in-time restore. This module is also the server, whose state is the
%% list of its jobs' results. A charge waits for the file `open', and adds a line to `charges'.
-module(postgres_held_work_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, on/2]).
-import(ct_database, [ask/4, await_status/2, await_readiness/2, command/3, replace/3,
                      path/2, has/2]).
-import(ct_restore, [start/3, cluster/1, restore/2, await_end/1]).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [accept_holds_the_work_of_evicted_servers, a_pending_hold_survives_a_takeover,
     a_running_server_keeps_its_newer_state, the_operator_may_run_the_work,
     a_lost_server_hides_no_held_work, adopting_undoes_later_deletions,
     held_work_is_reported_after_a_takeover].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

%% Nobody calls the servers after the restore.
accept_holds_the_work_of_evicted_servers(Config) ->
    Count = ct_postgres:number("SERVERS", 3),
    Keys = lists:seq(1, Count),
    Node = start(Config, "a", [{settings, #{sleeping_max => 0}}]),
    Copy = charge_after_a_copy(Config, Node, Keys),
    on(Node, fun() ->
        lists:foreach(fun sleep/1, Keys),
        ?awaitMatch(#{sandboxes_evicted := Count}, quorate:status())
    end),
    restore(Config, Copy),
    _ = await_status(Node, suspect),
    {0, Accepted} = command(Config, Node, ["store", "accept"]),
    ?assert(has(Accepted, "quorate work release"), Accepted),
    await(reported, fun() -> has(element(2, command(Config, Node, ["health"])), "work_held") end),
    await_end(Config),
    %% The database has lost the evictions, too.
    ?awaitMatch({0, _}, command(Config, Node, ["recover", "evicted"])),
    ?assertEqual({Count, Count}, {length(held(Node)), charges(Config)}),
    ?assertEqual({ok, 1}, on(Node, fun() -> quorate_server:release_work(id(1)) end)),
    await(released, fun() -> charges(Config) =:= Count + 1 end).

a_pending_hold_survives_a_takeover(Config) ->
    Node = start(Config, "a", []),
    Copy = charge_after_a_copy(Config, Node, [1, 2]),
    Old = cluster(Node),
    ok = ct_database:stop(Node),
    restore(Config, Copy),
    ct_restore:delay_marks(Config),
    %% Without capacity, no server starts under the first cluster.
    _ = ct_nodes:run_application(Node, [{data_dir, path(Config, "empty")}, {vote, true},
                                        {capacity, #{sandboxes => 0}}]),
    _ = await_status(Node, held),
    {1, Output} = command(Config, Node, ["store", "adopt", "--cluster", Old]),
    ?assert(has(Output, "are held") andalso has(Output, "exit code is 1 because"), Output),
    ct_postgres:await_sql(Config, 1,
                          "terms JOIN quorate.clusters USING (owner) WHERE obstacle = 1"),
    true = await_readiness(replace(Config, Node, [{capacity, #{}}]), ok),
    ?assertEqual([], call(Node, 1, results)),
    ?assertEqual([id(1), id(2)], held(Node)),
    ?assertMatch(#{hold_pending := true}, ask(Node, store_manager, status, [])),
    ct_restore:allow_marks(Config),
    await_end(Config),
    ?assertEqual({ok, 1}, on(Node, fun() -> quorate_server:discard_work(id(1)) end)),
    new_work_survives_a_takeover(Config, Node),
    ?assertEqual({[id(2)], 3}, {held(Node), charges(Config)}).

a_running_server_keeps_its_newer_state(Config) ->
    Node = start(Config, "a", [{adopt_after, "5m"}]),
    restore(Config, charge_after_a_copy(Config, Node, [1])),
    accept(Node),
    await_end(Config),
    ?awaitMatch({ok, [{ok, ok}]}, on(Node, fun() -> quorate_server:peek({?MODULE, 1}) end)),
    new_work_survives_a_takeover(Config, Node),
    ?assertEqual({[], 2}, {held(Node), charges(Config)}).

a_lost_server_hides_no_held_work(Config) ->
    Node = start(Config, "a", []),
    Copy = charge_after_a_copy(Config, Node, [1]),
    ok = call(Node, 2, {charge, path(Config, "")}),
    ?awaitMatch([_], call(Node, 2, results)),
    on(Node, fun() -> lists:foreach(fun sleep/1, [1, 2]) end),
    restore(Config, Copy),
    accept(Node),
    await_end(Config),
    ?assertMatch({error, _}, quorate_ct:call(Node, quorate_server, work, [id(2)])),
    ?assertEqual([id(1)], held(Node)),
    ?assertEqual({ok, 1}, quorate_ct:call(Node, quorate_server, discard_work, [all])).

%% The node that knows of the deletion sees the restored database before it stops.
adopting_undoes_later_deletions(Config) ->
    Node = start(Config, "a", []),
    Copy = charge_after_a_copy(Config, Node, [1, 2]),
    Old = cluster(Node),
    ok = quorate_ct:call(Node, quorate_server, delete, [{?MODULE, 1}]),
    ?awaitMatch({error, not_found}, quorate_ct:call(Node, quorate, sandbox, [id(1)])),
    restore(Config, Copy),
    _ = await_status(Node, suspect),
    ?assert(has(element(2, command(Config, Node, ["health"])), "deletions")),
    _ = await_status(replace(Config, Node, []), held),
    Adopt = [#{cluster => list_to_binary(Old)}],
    ?awaitMatch({ok, #{done := true, work_held := true}}, ask(Node, store_manager, adopt, Adopt)),
    ?assertEqual({[id(1), id(2)], 2}, {held(Node), charges(Config)}).

held_work_is_reported_after_a_takeover(Config) ->
    Node = start(Config, "a", [{settings, #{sleeping_max => 0}}]),
    Copy = charge_after_a_copy(Config, Node, [1]),
    Adopt = ["store", "adopt", "--cluster", cluster(Node)],
    restore(Config, Copy),
    _ = await_status(replace(Config, Node, []), held),
    ?awaitMatch({1, _}, command(Config, Node, Adopt)),
    IsReported = fun() -> has(element(2, command(Config, Node, ["health"])), "work_held") end,
    await(reported, IsReported),
    await_end(Config),
    on(Node, fun() -> sleep(1) end),
    true = await_readiness(replace(Config, Node, []), ok),
    await(reported_again, IsReported),
    ?assertEqual(1, charges(Config)).

the_operator_may_run_the_work(Config) ->
    Node = start(Config, "a", []),
    restore(Config, charge_after_a_copy(Config, Node, [1])),
    Adopt = ["store", "adopt", "--cluster", cluster(Node)],
    _ = await_status(replace(Config, Node, []), held),
    {1, Output} = command(Config, Node, Adopt ++ ["--run-work"]),
    ?assert(has(Output, "No work is held"), Output),
    await(repeated, fun() -> charges(Config) =:= 2 end),
    {1, Again} = command(Config, Node, Adopt),
    ?assert(has(Again, "No work is held"), Again),
    {78, Refusal} = command(Config, Node, Adopt ++ ["--hold-work"]),
    ?assert(has(Refusal, "adopted without a hold"), Refusal).

%% Helpers

%% Returns a stopped copy of the database, in which the charges are still waiting.
charge_after_a_copy(Config, Node, Keys) ->
    [ok = call(Node, Key, {charge, path(Config, "")}) || Key <- Keys],
    Copy = ct_restore:copy(Config),
    ok = file:write_file(path(Config, "open"), <<>>),
    [?awaitMatch([{ok, ok}], call(Node, Key, results)) || Key <- Keys],
    Copy.

accept(Node) ->
    _ = await_status(Node, suspect),
    ?awaitMatch({ok, #{work_held := true}}, ask(Node, store_manager, accept, [])).

new_work_survives_a_takeover(Config, Node) ->
    Before = call(Node, 1, results),
    ok = file:delete(path(Config, "open")),
    ok = call(Node, 1, {charge, path(Config, "")}),
    true = await_readiness(replace(Config, Node, []), ok),
    ok = file:write_file(path(Config, "open"), <<>>),
    ?awaitMatch([{ok, ok} | Before], call(Node, 1, results)).

call(Node, Key, Request) ->
    {ok, Reply} = quorate_ct:call(Node, quorate_server, call, [{?MODULE, Key}, Request, 30000]),
    Reply.

held(Node) ->
    {ok, Ids} = quorate_ct:retry(listed, [busy, state_lost], fun() ->
        quorate_ct:call(Node, quorate_server, held_work, [all])
    end),
    Ids.

charges(Config) -> filelib:file_size(path(Config, "charges")).

id(Key) -> iolist_to_binary([?MODULE_STRING, "/", integer_to_list(Key)]).

sleep(Key) ->
    ?awaitMatch({_, {ok, #{status := sleeping}}},
                {quorate:sleep(id(Key)), quorate:sandbox(id(Key))}).

%% The server

init(_) -> {ok, []}.

handle_call({charge, Dir}, _, Results) ->
    {reply, ok, Results, [{job, j, {?MODULE, charge, [Dir]}}]};
handle_call(results, _, Results) ->
    {reply, Results, Results}.

handle_async(_, Result, Results) -> {noreply, [Result | Results]}.

charge(Dir) ->
    Open = filename:join(Dir, "open"),
    await(open, fun() -> filelib:is_regular(Open) orelse timer:sleep(200) end),
    file:write_file(filename:join(Dir, "charges"), "\n", [append]).
