%% SPDX-License-Identifier: Apache-2.0
%% The index of failed jobs when a paused member carries out outdated changes.
-module(job_marks_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-define(KEYS, [1, 2]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_late_change_hides_no_job].

init_per_suite(Config) ->
    Context = quorate_ct:start(job_marks),
    Members = quorate_ct:members(Context, ["q1", "q2", "q3"], ct_cluster:long_leases()),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, hd(Members), Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {members, Members}, {node, Node} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

%% The case makes the changes to `none' itself, as a retry would, so that the pause begins at the
%% right moment. It also directs them to a follower that the worker isn't attached to.
a_late_change_hides_no_job(Config) ->
    On = fun(Fun) -> quorate_ct:on(?config(node, Config), Fun) end,
    Name = On(fun() ->
        Options = [{on_failure, keep}, {max_attempts, 1}],
        [ct_outbox:act(Key, [], [{job, j, {ct_job, needs_fix, [bug]}, Options}]) || Key <- ?KEYS],
        ?awaitMatch([_, _], failed()),
        [Spare | _] = tl(quorate_node_table:members()) -- [map_get(leader, quorate:status())],
        #{} = quorate_call:at(Spare, quorate, status, [], 30000),
        Spare
    end),
    [Short, _] = string:split(atom_to_list(Name), "@"),
    OsPid = quorate_ct:os_pid(?config(context, Config), Short),
    ok = quorate_ct:signal(OsPid, "STOP"),
    On(fun() ->
        [{error, timeout} = clear_mark_at(Name, ct_outbox:id(Key)) || Key <- ?KEYS],
        ok = ct_outbox:sleep(2),
        ?assertMatch([_, _], failed())
    end),
    ok = quorate_ct:signal(OsPid, "CONT"),
    On(fun() ->
        %% Only a mark that has gone wrong wakes its server.
        ok = ct_outbox:await(status, 2, running),
        ?awaitMatch({state, _, [], []}, sys:get_state(quorate_server_mark_repair, infinity)),
        ?assertMatch([_, _], failed())
    end).

clear_mark_at(Member, Id) ->
    {ok, #{epoch := Epoch}} = quorate:sandbox(Id),
    Members = quorate_node_table:members(),
    ok = quorate_node_table:put_members([Member]),
    Answer = quorate_server_job_mark:renew(quorate_server_job_mark:new(#{}), {Id, Epoch}),
    ok = quorate_node_table:put_members(Members),
    Answer.

failed() ->
    {ok, #{jobs := Jobs}} = quorate_server:jobs(all, #{status => failed}),
    Jobs.
