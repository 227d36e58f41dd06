%% SPDX-License-Identifier: Apache-2.0
%% `previous' in a history that a worker of 0.5 has written, without marks on the versions of
%% its outbox, and in one of this release, whose marks a member of 0.5 has to skip.
-module(previous_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [the_previous_state_is_found].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

the_previous_state_is_found(Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(Context, (quorate_ct:member(Context, "q", Voters, []))#{
                                                program => old("priv/quorate")}),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    quorate_ct:await_worker(Old, Member, Old),
    true = ct_backup:await_version(Old, [Member]),
    Unmarked = on(Old, fun() -> ct_history:vandalize(1) end),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    quorate_ct:await_worker(New, Member, New),
    ok = quorate_ct:call(Old, application, stop, [quorate], infinity),
    Marked = on(New, fun() -> ct_history:vandalize(2) end),
    [begin
         ?assertMatch({ok, {_, 1, #{state := [good]}}, _},
                      quorate_ct:call(New, quorate, state_at, [Id, previous])),
         _ = on(New, fun() -> ct_outbox:act(Key, [], []) end),
         ?assertMatch({0, _, _}, ct_cli:quorate([{members, [Member]} | Config],
                                                        ["state", "revert", binary_to_list(Id),
                                                         "previous", "--timeout", "60s"])),
         ?assertEqual({ok, {view, [good]}},
                      quorate_ct:call(New, quorate_server, peek, [{ct_outbox, Key}, 60000]))
     end || {Key, Id} <- [{1, Unmarked}, {2, Marked}]].

old(Path) -> upgrade_release:path("0.5", Path).
