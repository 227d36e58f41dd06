%% SPDX-License-Identifier: Apache-2.0
%% An evicted sandbox behaves like a sleeping sandbox. The members evict at once.
-module(evicted_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

%% Both are in bucket 0, so the first keeps the second from being known as absent.
-define(NEIGHBOUR, <<"s1949">>).
-define(ID, <<"s16480">>).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [each_call_finds_it, every_rf, a_removed_id_is_new, calls_at_any_moment,
     timers_and_history, delete_after, no_answer_without_a_majority,
     a_member_that_was_away, a_full_store_and_the_setting].

init_per_suite(Config) ->
    Args = ["--sleeping-max", "0", "--snapshot-log-size", "1MiB" | ct_cluster:long_leases()],
    Cluster = ct_cluster:start(quorate_ct:start(evicted), Args, Config),
    Members = ?config(members, Cluster),
    Worker = quorate_ct:worker(?config(context, Cluster), "w", Members, #{}),
    _ = quorate_ct:await_worker(Worker, hd(Members), Worker),
    [{worker, Worker} | Cluster].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    _ = ct_cluster:settled(Config),
    Config.

end_per_testcase(_, Config) ->
    _ = [api(Config, stop_sandbox, [Id]) || Id <- [?ID, ?NEIGHBOUR]],
    ok.

each_call_finds_it(Config) ->
    Epoch = evicted(Config, ?ID, #{}),
    [?assertMatch({ok, #{status := sleeping, epoch := Epoch}},
                  ask(Config, M, {quorate, sandbox}, [?ID, #{consistency => Consistency}]))
     || M <- ?config(members, Config), Consistency <- [linearizable, local]],
    Call = fun(Function, Args) -> await_evicted(Config), api(Config, Function, [?ID | Args]) end,
    ?assertMatch({error, {already_exists, #{epoch := Epoch}}}, Call(create_sandbox, [spec()])),
    ?assertMatch({ok, _, {Epoch, _}}, Call(recover_state, [])),
    ?assertEqual(ok, Call(change_sandbox, [#{priority => 3}])),
    ?assertEqual(ok, Call(sleep, [])),
    ?assertMatch({ok, #{status := running, epoch := Next}} when Next > Epoch,
                 Call(ensure_sandbox, [spec()])),
    ?assertEqual(2, add(Config, ?ID)).

every_rf(Config) ->
    [begin
         _ = evicted(Config, ?ID, #{rf => Rf}),
         {ok, Replicas} = ask(Config, hd(?config(members, Config)), {state_replicator, replicas},
                              [?ID]),
         ?assertEqual(min(Rf, 3), length(Replicas)),
         ?assertEqual(2, add(Config, ?ID)),
         ok = api(Config, stop_sandbox, [?ID])
     end || Rf <- [1, 2, 5]].

a_removed_id_is_new(Config) ->
    _ = evicted(Config, ?NEIGHBOUR, #{}),
    Epoch = evicted(Config, ?ID, #{}),
    ?assertEqual(ok, api(Config, stop_sandbox, [?ID])),
    ?assertEqual({error, not_found}, api(Config, sandbox, [?ID])),
    pass_a_batch(Config),
    [?assertEqual({error, not_found}, api(Config, Function, [?ID]))
     || Function <- [sandbox, wake, recover_state, stop_sandbox]],
    ?assert(evicted(Config, ?ID, #{}) > Epoch),
    ?assertEqual(2, add(Config, ?ID)).

%% The pauses are about as long as it takes to sleep and to be evicted.
calls_at_any_moment(Config) ->
    on(Config, fun() ->
        ct_reminder:configure(#{sleep_after => 100}),
        Use = fun(Key) ->
            [begin
                 {ok, ok} = ct_reminder:add(Key, N, []),
                 timer:sleep(200 + rand:uniform(700)),
                 ?assertMatch({ok, _, _}, quorate:recover_state(ct_reminder:id(Key)))
             end || N <- lists:seq(1, 6)],
            ct_reminder:items(Key)
        end,
        Runs = [erpc:send_request(node(), fun() -> Use(Key) end) || Key <- lists:seq(101, 160)],
        [?assertEqual([6, 5, 4, 3, 2, 1], erpc:receive_response(Run)) || Run <- Runs]
    end),
    await_evicted(Config).

%% Another leader has to find the alarm. The next timer keeps the server out of memory again.
timers_and_history(Config) ->
    Id = on(Config, fun() ->
        ct_reminder:configure(#{sleep_after => 100, history => true}),
        {ok, ok} = ct_reminder:add(1, a, [{timer, soon, {in, 5000}, b},
                                          {timer, late, {in, 3600000}, c}]),
        ct_reminder:id(1)
    end),
    {ok, #{epoch := Epoch}} = api(Config, sandbox, [Id]),
    await_evicted(Config),
    Leader = ct_cluster:settled(Config),
    [#{node := Next} | _] = ?config(members, Config) -- [Leader],
    _ = ct_cluster:transfer_leadership(?config(client, Config), Leader, Next),
    Peek = fun() -> quorate_server:peek({ct_reminder, 1}) end,
    true = quorate_ct:await(woken, fun() ->
        {ok, #{epoch := Now}} = api(Config, sandbox, [Id]),
        Now > Epoch
    end),
    await_evicted(Config),
    ?assertMatch({ok, [{soon, b}, a]}, on(Config, Peek)),
    await_evicted(Config),
    ?assertMatch({ok, [_, _ | _]}, api(Config, state_history, [Id])),
    await_evicted(Config),
    ?assertMatch({ok, [_]}, api(Config, timers, [Id])).

delete_after(Config) ->
    Id = on(Config, fun() ->
        ct_reminder:configure(#{sleep_after => 100, delete_after => 3000}),
        {ok, ok} = quorate_server:call({ct_reminder, 2}, {add, a, []}),
        ct_reminder:id(2)
    end),
    await_evicted(Config),
    ?awaitMatch({error, not_found}, api(Config, sandbox, [Id])).

no_answer_without_a_majority(Config) ->
    Context = ?config(context, Config),
    [Left | Gone] = ?config(members, Config),
    _ = evicted(Config, ?NEIGHBOUR, #{}),
    [ok = quorate_ct:kill_member(Context, M) || M <- Gone],
    [?assertEqual({error, no_quorum},
                  ask(Config, Left, {quorate, sandbox},
                      [Id, #{consistency => local, timeout => 500}])) || Id <- [?ID, ?NEIGHBOUR]],
    _ = [quorate_ct:start_member(Context, M) || M <- Gone],
    _ = ct_cluster:settled(Config),
    ?assertEqual(2, add(Config, ?NEIGHBOUR)).

%% It misses a removal and an eviction, and learns of both from a snapshot. It has the only replica
%% of some states.
a_member_that_was_away(Config) ->
    Context = ?config(context, Config),
    [First, Second, Away] = ?config(members, Config),
    _ = [evicted(Config, Id, #{}) || Id <- [?NEIGHBOUR, ?ID]],
    Ids = [<<"alone", N>> || N <- lists:seq($a, $t)],
    _ = [create(Config, Id, #{rf => 1}) || Id <- Ids],
    [ok = api(Config, sleep, [Id]) || Id <- Ids],
    _ = [?awaitMatch({ok, #{status := sleeping}}, api(Config, sandbox, [Id])) || Id <- Ids],
    %% These calls load them, and show that the member knows it.
    [ok = api(Config, sleep, [Id]) || Id <- Ids],
    #{} = ask(Config, Away, {quorate, status}, []),
    ok = quorate_ct:kill_member(Context, Away),
    _ = quorate_ct:settled(?config(client, Config), [First, Second]),
    Rest = [{members, [First, Second]} | Config],
    ok = api(Config, stop_sandbox, [?ID]),
    pass_a_batch(Rest),
    on(Config, fun() ->
        Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
        [begin {ok, _} = quorate:create_sandbox(<<"big">>, Big), quorate:stop_sandbox(<<"big">>) end
         || _ <- lists:seq(1, 80)]
    end),
    _ = quorate_ct:start_member(Context, Away),
    _ = ct_cluster:settled(Config),
    ?awaitMatch({_, _}, binary:match(quorate_ct:log_of(Context, Away), <<"snapshot_installed">>)),
    [?assertEqual(2, add(Config, Id)) || Id <- Ids],
    ok = quorate_ct:kill_member(Context, Second),
    _ = quorate_ct:settled(?config(client, Config), [First, Away]),
    ?assertEqual({error, not_found}, ask(Config, Away, {quorate, sandbox}, [?ID])),
    _ = quorate_ct:start_member(Context, Second).

%% The specifications fill the store of entries. Without evictions, evicted sandboxes still return.
a_full_store_and_the_setting(Shared) ->
    Context = ?config(context, Shared),
    Args = ["--sleeping-max", "0", "--state-map-size", "16MiB" | ct_cluster:long_leases()],
    [Member] = quorate_ct:members(Context, ["small"], Args),
    Worker = quorate_ct:worker(Context, "small_w", [Member], #{}),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    Config = [{members, [Member]}, {worker, Worker} | Shared],
    _ = evicted(Config, ?ID, #{}),
    Ids = [integer_to_binary(N) || N <- lists:seq(1, 300)],
    on(Config, fun() ->
        Big = ct_counter:spec(#{save => false, padding => binary:copy(<<0>>, 60000)}),
        [begin
             {ok, _} = quorate:create_sandbox(Id, Big, #{checkpoint => #{interval => 3600000}}),
             {ok, {ok, 1}} = quorate:call(Id, add, 30000),
             ok = quorate:sleep(Id)
         end || Id <- Ids]
    end),
    ?awaitMatch({match, _},
                re:run(quorate_ct:log_of(Context, Member), "eviction_paused.*cause=no_space")),
    ?awaitMatch(#{sandboxes_sleeping := 301}, api(Config, status, [])),
    ?awaitMatch([<<"members: no_space; ", _/binary>>], ct_eviction:stalls(Config)),
    0 = quorate_ct:stop_member(Context, Member, "TERM"),
    _ = quorate_ct:start_member(Context, Member#{args := ["--evict=false" | Args]}),
    _ = quorate_ct:settled(Worker, [Member]),
    _ = quorate_ct:await_worker(Worker, Member, Worker),
    ?assertMatch(#{sandboxes_evicted := N} when N > 0 andalso N < 301, api(Config, status, [])),
    [?assertMatch({ok, _, _}, api(Config, recover_state, [Id])) || Id <- [?ID | Ids]],
    [ok = api(Config, sleep, [Id]) || Id <- Ids],
    [?assertEqual(2, add(Config, Id)) || Id <- [?ID, hd(Ids), lists:last(Ids)]],
    ?assertMatch(#{sandboxes := 301, sandboxes_evicted := 0}, api(Config, status, [])).

%% Internals

spec() -> ct_counter:spec(#{save => false}).

on(Config, Fun) -> quorate_ct:on(?config(worker, Config), Fun).

api(Config, Function, Args) -> quorate_ct:call(?config(worker, Config), quorate, Function, Args).

ask(Config, Member, Function, Args) ->
    quorate_ct:ask(?config(client, Config), Member, Function, Args).

add(Config, Id) ->
    {ok, {ok, Count}} = api(Config, call, [Id, add, 30000]),
    Count.

create(Config, Id, Options) ->
    {ok, #{epoch := Epoch}} =
        api(Config, create_sandbox, [Id, spec(), Options#{checkpoint => #{interval => 3600000}}]),
    ?assertEqual(1, add(Config, Id)),
    Epoch.

evicted(Config, Id, Options) ->
    Epoch = create(Config, Id, Options),
    ok = api(Config, sleep, [Id]),
    await_evicted(Config),
    Epoch.

%% Until no member has a sandbox in memory.
await_evicted(Config) ->
    [?awaitMatch(#{sandboxes := N, sandboxes_evicted := N}, ask(Config, M, {quorate, status}, []))
     || M <- ?config(members, Config)].

%% Tombstones are written sooner than a sandbox is evicted.
pass_a_batch(Config) ->
    ok = api(Config, sleep, [?NEIGHBOUR]),
    await_evicted(Config).
