%% SPDX-License-Identifier: Apache-2.0
%% Projections, in local mode and with three members and two workers.
-module(projections_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, await_ahead/1, items/1, kill/1, set/2, sleep/1]).
-import(ct_outbox_group, [on/2]).

suite() -> [{timetrap, {seconds, 90}}].

all() -> [{group, local}, {group, cluster}].

groups() ->
    Cases = [a_projection, a_failing_projection, projected_again],
    [{local, [], Cases}, {cluster, [], Cases}].

init_per_group(Group, Config) -> ct_outbox_group:start(Group, Config).

end_per_group(Group, Config) -> ct_outbox_group:stop(Group, Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

a_projection(Config) -> on(Config, fun() ->
    set(options, #{project => true}),
    act(2, [], []),
    [act(1, [N], []) || N <- lists:seq(1, 20)],
    await(row, 1, {changed, {view, lists:seq(1, 20)}}),
    ?assertEqual(lists:sort(ct_outbox:rows(1)), ct_outbox:rows(1)),
    sleep(1),
    await(work, 1, []),
    ok = quorate_server:delete({ct_outbox, 1}, 30000),
    await(status, 1, not_found),
    ?assertEqual(deleted, ct_outbox:row(1)),
    act(1, [again], []),
    await(row, 1, {changed, {view, [again]}}),
    ?assertEqual({#{}, []}, {ct_outbox:value(2), ct_outbox:rows(2)})
end).

a_failing_projection(Config) -> on(Config, fun() ->
    set(options, #{project => true, delete_after => 600000}),
    set(failing, [view]),
    [act(1, [Item], []) || Item <- [a, b]],
    await(work, 1, [{projection, waiting}]),
    kill(1),
    set(failing, []),
    await(rows, 1, [{changed, {view, [a, b]}}]),
    set(failing, [project]),
    await_ahead(fun() -> items(1) =:= none end),
    await(work, 1, [{projection, waiting}]),
    set(failing, []),
    await_ahead(fun() -> ct_outbox:status(1) =:= not_found end),
    ?assertEqual(deleted, ct_outbox:row(1))
end).

projected_again(Config) -> on(Config, fun() ->
    [begin act(Key, [Key], []), sleep(Key) end || Key <- [1, 2]],
    set(options, #{project => true}),
    ok = quorate_server:reproject(ct_outbox),
    [await(row, Key, {changed, {view, [Key]}}) || Key <- [1, 2]],
    await(work, 1, []),
    Rows = ct_outbox:rows(1),
    ok = quorate_server:reproject({ct_outbox, 1}),
    await(rows, 1, [{changed, {view, [1]}} | Rows])
end).
