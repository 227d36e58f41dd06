%% SPDX-License-Identifier: Apache-2.0
%% Concurrent calls, and many request ids, beside a member and a worker of 0.4.
-module(calls_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-compile([export_all, nowarn_export_all]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [deferred_replies, large_replies, many_ids].

init_per_suite(Config) ->
    Context = quorate_ct:start(calls_upgrade),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    [{context, Context}, {workers, [New, Old]} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

deferred_replies(Config) -> run(deferred_replies, #{}, Config).

large_replies(Config) -> run(large_replies, #{}, Config).

many_ids(Config) ->
    run(many_ids, #{keep_request_ids => 600000, history => #{max_size => 1 bsl 20}}, Config).

run(Name, Options, Config) ->
    [New, _] = Workers = ?config(workers, Config),
    [ok = quorate_ct:call(Worker, ct_server, configure, [#{options => Options#{name => Name}}])
     || Worker <- Workers],
    quorate_ct:call(New, ct_busy_calls, Name, [[Node || #{node := Node} <- Workers]]).

old(Path) -> upgrade_release:path("0.4", Path).
