%% SPDX-License-Identifier: Apache-2.0
%% Timelines with a member and a worker of 0.8.0. The old worker's code has only `history'.
-module(timeline_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_timeline, [story/1, of_kind/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() ->
    [an_old_history_is_read, an_old_worker_leaves_gaps, an_old_worker_takes_a_result,
     an_old_worker_lists_an_isolated_job].

init_per_suite(Config) ->
    Context = quorate_ct:start(timeline_upgrade),
    Program = upgrade_release:path("0.8.0", "priv/quorate"),
    Planned = quorate_ct:member(Context, "q", lists:zip(["q"], quorate_ct:free_ports(1)), []),
    Member = quorate_ct:start_member(Context, Planned#{program => Program}),
    Members = [Member],
    New = quorate_ct:worker(Context, "new", Members, #{}),
    Ebin = upgrade_release:path("0.8.0", "ebin"),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => Ebin}), Members, #{}),
    [begin
         quorate_ct:await_worker(New, Member, Node),
         ok = quorate_ct:call(Node, persistent_term, put, [{ct_outbox, options}, #{Key => true}])
     end || {Node, Key} <- [{New, timeline}, {Old, history}]],
    true = ct_backup:await_version(New, Members),
    ok = quorate_ct:call(New, quorate, cordon, [map_get(node, Old)]),
    [{context, Context}, {new, New}, {old, map_get(node, Old)} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

an_old_history_is_read(Config) -> on(?config(new, Config), fun() ->
    on_old(Config, fun() -> ct_timeline:place(1), ct_timeline:approve(1) end),
    {Told, Ending} = lists:split(13, story(1)),
    ?assertEqual(lists:sublist(ct_timeline:story_of_order(), 13), Told),
    %% The test's own listing may have had the result saved.
    ?assert(lists:member(Ending, [[{ended, unknown}, state], [{result, ok}, {ended, ok}, state]]))
end).

an_old_worker_leaves_gaps(Config) -> on(?config(new, Config), fun() ->
    [ct_timeline:run_steps(2, 5, 4000) || _ <- [1, 2, 3]],
    ?assertEqual({[], 15}, {of_kind(gap, 2), length(of_kind(step, 2))}),
    ct_outbox:sleep(2),
    on_old(Config, fun() -> ct_outbox:act(2, [later], []) end),
    ?assertMatch({[#{cause := dropped} | _], []}, {of_kind(gap, 2), of_kind(step, 2)})
end).

%% The finished job still has its steps.
an_old_worker_takes_a_result(Config) -> on(?config(new, Config), fun() ->
    persistent_term:put({ct_outbox, failing}, [j]),
    ct_outbox:act(3, [], [{job, j, {ct_timeline, steps, [2, 10]}}]),
    ?awaitMatch([_ | _], of_kind(callback_error, 3)),
    on_old(Config, fun() ->
        _ = ct_outbox:move(3, ?config(old, Config)),
        ct_outbox:await(items, 3, [{j, {ok, ok}}])
    end)
end).

%% It can decode only the atoms that it knows.
an_old_worker_lists_an_isolated_job(Config) -> on(?config(new, Config), fun() ->
    Server = {ct_timeline, 4},
    Job = ct_wait:job(j, [{sleep, [nap, 0]}, {await, [a]}]),
    {ok, ok} = quorate_server:call(Server, {[], [Job]}, 120000),
    ct_wait:reached(Server, a),
    ?assertMatch({ok, #{jobs := [#{status := awaiting}]}},
                 erpc:call(?config(old, Config), quorate_server, jobs, [ct_outbox:id(Server)]))
end).

%% Servers start on the old worker meanwhile.
on_old(Config, Fun) ->
    ok = quorate:uncordon(?config(old, Config)),
    ok = quorate:cordon(node()),
    Fun(),
    ok = quorate:uncordon(node()),
    ok = quorate:cordon(?config(old, Config)).
