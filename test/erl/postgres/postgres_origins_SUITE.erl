%% SPDX-License-Identifier: Apache-2.0
%% A new node takes over only what is its own. The account 1 has a job that waits for an hour.
-module(postgres_origins_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_database, [await_readiness/2, command/3, replace/3, server/1, sql/2, path/2, has/2]).
-import(ct_restore, [start/3, cluster/1]).
-import(ct_billing, [call/2]).

-define(ADOPTS, [{state_store, postgres}, {adopt_after, "5s"}]).
-define(SERVICE, {settings, #{postgres_durability => service}}).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [a_copy_starts_nothing, a_new_address_needs_an_overlap, a_laptop_starts_nothing,
     a_crash_holds_the_work, a_reloaded_marker_holds_the_work, what_a_member_survives_holds_nothing,
     a_service_may_suspend, adopt_after_has_the_same_rules, the_last_release_leaves_no_origin].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

a_copy_starts_nothing(Config) ->
    Node = with_a_job(start(Config, "a", [])),
    Copy = test_postgres:start(ct_restore:copy(Config)),
    ok = test_postgres:promote(Copy),
    Staging = ct_database:start(Config, "b", [{postgres_failover, true},
                                              {postgres_url, test_postgres:url(Copy)}]),
    true = await_readiness(Staging, "for production, run `quorate store adopt`, and on a copy of "
                                    "its database, `quorate store start-empty`"),
    {0, _} = command(Config, Staging, ["store", "start-empty", "--yes"]),
    true = await_readiness(Staging, ok),
    ?assertEqual([], work(Staging)),
    ?assertEqual([{job, waiting}], work(Node)),
    ok = test_postgres:stop(Copy).

%% Neither the spelling of the host nor the password is a part of the address.
a_new_address_needs_an_overlap(Config) ->
    Url = fun(Host) -> {postgres_url, test_postgres:url(server(Config), Host)} end,
    Old = with_a_job(start(Config, "a", [])),
    New = ct_database:start(Config, "b", [{postgres_failover, true}, Url("localhost")]),
    ok = ct_nodes:connect([Old, New]),
    true = ct_nodes:await_one([Old, New]),
    ok = ct_database:stop(Old),
    ?assertEqual([{job, waiting}], work(New)),
    sql(Config, "ALTER ROLE quorate PASSWORD 'rotated'"),
    Rotated = fun(Host) ->
        {postgres_url, Before} = Url(Host),
        {postgres_url, lists:flatten(string:replace(Before, "secret-4711", "rotated"))}
    end,
    ?assertEqual([{job, waiting}], work(replace(Config, New, [Rotated("LOCALHOST")]))),
    Adopt = ["store", "adopt", "--cluster", cluster(New), "--run-work"],
    true = await_readiness(replace(Config, New, [Rotated("127.0.0.1")]), "another host"),
    {0, _} = command(Config, New, Adopt),
    ?assertEqual([{job, waiting}], work(New)).

a_laptop_starts_nothing(Config) ->
    Release = ct_nodes:boot(?config(context, Config), "a",
                            #{args => ["-boot_var", "RELEASE_LIB", "lib"]}),
    ok = ct_database:stop(with_a_job(ct_nodes:run_application(Release,
                                                              [{postgres_failover, true}]))),
    Laptop = ct_database:start(Config, "b", [{postgres_failover, true}]),
    true = await_readiness(Laptop, "ran in a release, and this node doesn't"),
    ?assertEqual([{job, waiting}], work(start_again(Config, Release, []))).

%% The schema is that of an upgrade, without the columns of the cutoff.
a_crash_holds_the_work(Config) ->
    Dir = path(Config, ""),
    Node = with_a_job(start(Config, "a", [])),
    Renewal = {timer, renew, {at, os:system_time(millisecond)}, [ct_billing:charge_job(Dir)]},
    ok = on(Node, fun() -> call(2, {note, {on_resume, [Renewal]}}) end),
    ok = ct_database:stop(Node),
    sql(Config, "ALTER TABLE quorate.work_holds DROP cutoff_ms, DROP cutoff_adopted"),
    crash(Config),
    ct_billing:open(Dir),
    ?assertEqual([{job, held}], work(start_again(Config, Node, []))),
    ?awaitMatch([{job, held}], on(Node, fun() -> _ = call(2, notes), ct_billing:work(2) end)),
    quorate_ct:await(reported, fun() ->
        has(element(2, command(Config, Node, ["health"])), "work_held")
    end),
    ct_restore:await_end(Config),
    ok = on(Node, fun() -> call(3, [ct_billing:charge_job(Dir)]) end),
    ?awaitMatch([3], ct_billing:charged(Dir)),
    {0, _} = command(Config, Node, ["work", "release", "--yes"]),
    ?awaitMatch([2, 3], ct_billing:charged(Dir)),
    ?awaitMatch([{job, waiting}], work(Node)),
    ?assertEqual([{job, waiting}], work(replace(Config, Node, []))).

%% As from a dump.
a_reloaded_marker_holds_the_work(Config) ->
    Node = with_a_job(start(Config, "a", [])),
    ok = ct_database:stop(Node),
    sql(Config, "WITH d AS (DELETE FROM quorate.originals RETURNING *)"
                " INSERT INTO quorate.originals TABLE d"),
    ?assertEqual([{job, held}], work(start_again(Config, Node, []))).

what_a_member_survives_holds_nothing(Config) ->
    Node = with_a_job(start(Config, "a", [])),
    crash(Config),
    ct_postgres:await_sql(Config, 1, "originals"),
    ok = ct_database:stop(Node),
    ok = test_postgres:stop(server(Config)),
    _ = test_postgres:start(server(Config)),
    sql(Config, "VACUUM (FULL, FREEZE) quorate.originals"),
    ?assertEqual([{job, waiting}], work(start_again(Config, Node, []))).

a_service_may_suspend(Config) ->
    Node = with_a_job(start(Config, "a", [?SERVICE, {adopt_after, "6s"}])),
    ok = ct_database:stop(Node),
    crash(Config),
    ?assertEqual([{job, waiting}], work(start_again(Config, Node, []))),
    ct_database:lose(Config, Node),
    crash(Config),
    ?assertEqual([{job, held}], work(start(Config, "b", [?SERVICE, {adopt_after, "6s"}]))).

adopt_after_has_the_same_rules(Config) ->
    Node = with_a_job(ct_database:start(Config, "a", [?SERVICE | ?ADOPTS])),
    ok = ct_database:stop(Node),
    crash(Config),
    ?assertEqual([{job, waiting}], work(start_again(Config, Node, []))),
    Elsewhere = {postgres_url, test_postgres:url(server(Config), "localhost")},
    true = await_readiness(replace(Config, Node, [Elsewhere]), "another host"),
    ok = ct_database:stop(Node),
    crash(Config),
    Same = [{postgres_url, test_postgres:url(server(Config))}, {settings, #{}}],
    ?assertEqual([{job, held}], work(start_again(Config, Node, Same))).

%% It has taken over from this release, whose origin is still in the table.
the_last_release_leaves_no_origin(Config) ->
    Node = with_a_job(start(Config, "a", [])),
    ok = ct_database:stop(Node),
    Last = ct_nodes:run_application(upgrade_release:boot(?config(context, Config), "last"),
                                    [{postgres_failover, true},
                                     {daemon_path, upgrade_release:program()}]),
    true = await_readiness(Last, ok),
    ok = ct_database:stop(Last),
    crash(Config),
    Elsewhere = {postgres_url, test_postgres:url(server(Config), "localhost")},
    ?assertEqual([{job, waiting}], work(start_again(Config, Node, [Elsewhere]))).

%% Helpers

with_a_job(Node) ->
    true = await_readiness(Node, ok),
    ok = on(Node, fun() -> call(1, [{job, j, {quorate_server, snooze, [3600000]}}]) end),
    ?awaitMatch([{job, waiting}], work(Node)),
    Node.

%% The call makes the server start, and so open its outbox.
work(Node) ->
    true = await_readiness(Node, ok),
    on(Node, fun() -> _ = call(1, notes), ct_billing:work(1) end).

start_again(Config, Node, Settings) ->
    Dir = path(Config, "disk" ++ integer_to_list(erlang:unique_integer([positive]))),
    ct_nodes:run_application(Node, [{data_dir, Dir} | Settings]).

crash(Config) ->
    ok = test_postgres:kill(server(Config)),
    _ = test_postgres:start(server(Config)),
    ok.
