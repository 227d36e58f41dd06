%% SPDX-License-Identifier: Apache-2.0
%% Servers start, sleep and wake on a worker of 0.4 and on a current worker, each time for
%% callers on the other worker.
-module(sleep_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_member, a_current_member].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_member(Config) -> both_ways(#{program => old("priv/quorate")}, ?config(context, Config)).

a_current_member(Config) -> both_ways(#{}, ?config(context, Config)).

both_ways(Program, Context) ->
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(
               Context, maps:merge(quorate_ct:member(Context, "q", Voters, []), Program)),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    [quorate_ct:await_worker(New, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    [quorate_ct:on(Caller, fun() -> call(Owner) end)
     || {Caller, #{node := Owner}} <- [{New, Old}, {Old, New}]].

call(Owner) ->
    ok = quorate:cordon(node()),
    Refs = [element(2, spawn_monitor(fun() -> exit({result, catch cycle(Owner, N)}) end))
            || N <- lists:seq(1, 10)],
    ?assertEqual([ok], lists:usort(ct_server:results(Refs))),
    ok = quorate:uncordon(node()).

cycle(Owner, N) ->
    Key = lists:concat([Owner, N]),
    Stop = fun(_, Items) -> {stop, normal, {node(), length(Items)}, [x | Items]} end,
    lists:foreach(fun(Count) ->
                          ?assertEqual({ok, {Owner, 2 * Count}}, ct_server:run(Key, fun add/2)),
                          ?assertEqual({ok, {Owner, 2 * Count + 1}}, ct_server:run(Key, Stop)),
                          true = ct_server:await_status(Key, sleeping)
                  end, lists:seq(0, 2)).

add(_, Items) -> {reply, {node(), length(Items)}, [x | Items]}.

old(Path) -> upgrade_release:path("0.4", Path).
