%% SPDX-License-Identifier: Apache-2.0
%% Request ids with `keep_for' while a server moves between this release and 0.5.
-module(long_ids_upgrade_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_server, [call/2, call/3]).

-define(LONG(Id), #{request_id => Id, keep_for => 72 * 3600000}).

suite() -> [{timetrap, {minutes, 3}}].

all() -> [with_an_old_member, with_a_new_member].

init_per_testcase(Case, Config) -> [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

with_an_old_member(Config) -> run(#{program => old("priv/quorate")}, Config).

with_a_new_member(Config) -> run(#{}, Config).

run(Program, Config) ->
    Context = ?config(context, Config),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Member = quorate_ct:start_member(
               Context, maps:merge(quorate_ct:member(Context, "q", Voters, []), Program)),
    New = quorate_ct:worker(Context, "new", [Member], #{}),
    Old = quorate_ct:attach(quorate_ct:node(Context, "old", #{ebin => old("ebin")}), [Member], #{}),
    [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- [New, Old]],
    true = ct_backup:await_version(New, [Member]),
    [ok = quorate_ct:call(Worker, ct_server, configure, [#{options => #{keep_request_ids => 1}}])
     || Worker <- [New, Old]],
    quorate_ct:on(New, fun() ->
        ok = ct_server:create_plain({ct_server, 1}),
        {ok, 1} = call(1, {add, first}),
        move(New),
        {ok, 2} = call(1, {add, a}, ?LONG(a)),
        move(Old),
        {ok, 3} = call(1, {add, b}, ?LONG(b)),
        %% The old worker forgets an id of the same age that has no `keep_for'.
        quorate_ct:await(forgotten, fun() ->
            Unique = {run, fun(_, Items) -> {reply, make_ref(), Items} end},
            First = call(1, Unique, #{request_id => short}),
            timer:sleep(150),
            First =/= call(1, Unique, #{request_id => short})
        end),
        [begin
             move(Worker),
             ?assertEqual([{ok, 2}, {ok, 3}], [call(1, {add, Id}, ?LONG(Id)) || Id <- [a, b]])
         end || Worker <- [Old, New]],
        ok = quorate_server:delete({ct_server, 1}, 30000)
    end),
    quorate_ct:on(New, fun() ->
        [begin
             move(Worker),
             ?assertEqual({error, reply_lost}, call(1, {add, a}, ?LONG(a)))
         end || Worker <- [Old, New]]
    end),
    ?assertEqual({error, reply_lost},
                 quorate_ct:call(Old, ct_server, call, [1, {add, b}, #{request_id => b}])).

%% A deleted server may fall asleep at any time, and then wakes on either worker.
move(#{node := Node}) ->
    quorate_ct:await({runs_on, Node}, fun() ->
        _ = quorate:move_sandbox(quorate_server:id({ct_server, 1}), Node),
        node(ct_server:pid(1)) =:= Node
    end).

old(Path) -> upgrade_release:path("0.5", Path).
