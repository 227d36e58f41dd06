%% SPDX-License-Identifier: Apache-2.0
%% Jobs with a limit or a timeout beside workers and members of 0.5, which would ignore these.
-module(limits_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_outbox, [act/3, call/2, await/3, move/2]).

-define(JOB(Options), {job, j, {erlang, abs, [1]}, Options}).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [an_old_worker, an_old_member].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

an_old_worker(Config) ->
    Context = ?config(context, Config),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    New = quorate_ct:worker(Context, "new", Members, #{}),
    quorate_ct:await_worker(New, Member, New),
    #{node := OldNode} = Old = upgrade_release:cordoned_worker(Context, "0.5", Member, New),
    on(New, fun() ->
        [act(Key, [first], [?JOB(Options)])
         || {Key, Options} <- [{1, [{limit, l}]}, {2, [{timeout, 9000}]}, {3, []}]]
    end),
    ok = quorate_ct:call(New, quorate, uncordon, [OldNode]),
    on(New, fun() ->
        [?assertEqual({error, unsupported}, move(Key, OldNode)) || Key <- [1, 2]],
        ?assertMatch({ok, _}, move(3, OldNode))
    end),
    ok = quorate_ct:call(New, application, stop, [quorate]),
    on(Old, fun() ->
        [await(status, Key, unplaced) || Key <- [1, 2]],
        ?assertMatch({ok, [#{attempts := 0}]}, quorate_server:work({ct_outbox, 1}))
    end).

an_old_member(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    on(New, fun() ->
        act(1, [a], []),
        ?assertEqual({error, {not_saved, unsupported}}, call(1, {[lost], [?JOB([{limit, l}])]})),
        act(1, [], [?JOB([])]),
        await(items, 1, [a, {j, {ok, 1}}])
    end).

old(Path) -> upgrade_release:path("0.5", Path).
