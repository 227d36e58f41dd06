%% SPDX-License-Identifier: Apache-2.0
%% Many sandboxes of a worker that is lost: another one runs them, with their states, while
%% new ones are created.
-module(takeover_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CAPACITY, #{cpu => 4000, memory => 4096, sandboxes => 10000}).
-define(MANY, 400).
-define(CALLERS, 8).
-define(TAKEN_MS, 30000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [starts_share_entries, creations_go_on, who_is_waited_for_comes_first].

init_per_suite(Config) ->
    ct_cluster:start(quorate_ct:start(takeover), Config).

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(Case, Config) ->
    ct_cluster:workers(ct_cluster:names(Case, 1), ?CAPACITY, [], Config).

end_per_testcase(_, Config) ->
    ct_cluster:clear(Config).

%% One by one, each would have an entry for its new owner, and one for its start.
starts_share_entries(Config) ->
    {Lost, Other} = with_many(Config),
    Before = applied(Config),
    ok = quorate_ct:kill_node(?config(context, Config), Lost),
    ok = await_all(Other),
    Entries = applied(Config) - Before,
    ct:pal("~b sandboxes, ~b entries", [?MANY, Entries]),
    ?assert(Entries < ?MANY div 2).

creations_go_on(Config) ->
    {Lost, Other} = with_many(Config),
    Test = self(),
    Creator = spawn_link(fun() -> create_until_told(Test, Other, 1) end),
    receive {created, 1} -> ok end,
    ok = quorate_ct:kill_node(?config(context, Config), Lost),
    ok = await_all(Other),
    Creator ! stop,
    Created = receive {created_all, Count} -> Count end,
    ct:pal("~b were created meanwhile", [Created]),
    ?assert(Created > 1).

%% The next worker has capacity for one of them, which would be the oldest.
who_is_waited_for_comes_first(Config) ->
    Context = ?config(context, Config),
    [Lost] = ?config(workers, Config),
    Members = ?config(members, Config),
    [{ok, _} = quorate_ct:call(Lost, quorate, create_sandbox, [id(N), ct_counter:spec()])
     || N <- lists:seq(1, 5)],
    Caller = quorate_ct:worker(Context, "caller", Members, #{sandboxes => 0}),
    ok = quorate_ct:kill_node(Context, Lost),
    true = quorate_ct:await(unplaced, fun() ->
        {ok, #{status := Status}} = quorate_ct:call(Caller, quorate, sandbox, [id(3)]),
        Status =:= unplaced
    end),
    Test = self(),
    _ = spawn_link(fun() ->
        Test ! {answer, quorate_ct:call(Caller, quorate, call, [id(3), get, ?TAKEN_MS])}
    end),
    _ = quorate_ct:worker(Context, "small", Members, #{sandboxes => 1}),
    receive {answer, Answer} -> ?assertEqual({ok, 0}, Answer) end.

%% A worker with many sandboxes, each of which has saved a 1, and another worker.
with_many(Config) ->
    [Lost] = ?config(workers, Config),
    [M | _] = Members = ?config(members, Config),
    ok = quorate_ct:on(Lost, fun() ->
        Create = fun(N) ->
            {ok, #{pid := Pid}} = quorate:create_sandbox(id(N), ct_counter:spec()),
            {ok, 1} = ct_counter:add(Pid)
        end,
        Refs = [element(2, spawn_monitor(fun() ->
                    lists:foreach(Create, lists:seq(From, ?MANY, ?CALLERS))
                end)) || From <- lists:seq(1, ?CALLERS)],
        [receive {'DOWN', Ref, process, _, normal} -> ok end || Ref <- Refs],
        ok
    end),
    Other = quorate_ct:worker(?config(context, Config), "other", Members, ?CAPACITY),
    _ = quorate_ct:await_worker(?config(client, Config), M, Other),
    {Lost, Other}.

id(N) ->
    <<"many-", (integer_to_binary(N))/binary>>.

%% Until all run there, each with its 1.
await_all(Other) ->
    quorate_ct:on(Other, fun() ->
        lists:foreach(fun(N) ->
            {ok, #{pid := Pid}} = quorate:await_sandbox(id(N), #{timeout => ?TAKEN_MS}),
            {Pid, 1} = {Pid, ct_counter:get(Pid)},
            true = node(Pid) =:= node()
        end, lists:seq(1, ?MANY))
    end).

create_until_told(Test, Worker, N) ->
    {ok, _} = quorate_ct:call(Worker, quorate, create_sandbox,
                              [<<"new-", (integer_to_binary(N))/binary>>, ct_counter:spec()]),
    Test ! {created, N},
    receive stop -> Test ! {created_all, N}
    after 0 -> create_until_told(Test, Worker, N + 1)
    end.

applied(Config) ->
    [M | _] = ?config(members, Config),
    #{applied_index := Index} = quorate_ct:ask(?config(client, Config), M, {quorate, status}, []),
    Index.
