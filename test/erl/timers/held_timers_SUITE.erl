%% SPDX-License-Identifier: Apache-2.0
%% The work of overdue timers after reverts and restores of backups, and work by kind.
%% postgres_restore_SUITE has the restores of a database.
-module(held_timers_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_billing, [call/2, send/2, job/1, id/1, work/1]).
-import(ct_rollbacks, [backup/2]).
-import(quorate_server, [held_work/2, release_work/2, discard_work/2]).

-define(HOLD, #{hold_timers => true}).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, Name} || {Name, _, _} <- groups()].

groups() ->
    [{cluster, [], [a_revert_holds_the_work_of_overdue_timers, past_times_are_overdue,
                    a_failing_timer_stays_overdue, replacing_a_held_job_is_logged,
                    a_list_says_that_overdue_timers_are_left,
                    discarding_a_message_keeps_the_jobs, the_operator_may_run_the_work,
                    the_cutoff_survives_backups]},
     {local, [], [a_revert_holds_the_work_of_overdue_timers]},
     {isolated, [], [a_revert_holds_the_work_of_overdue_timers]},
     {interrupted, [], [either_run_of_a_restore_may_hold_the_work]},
     {restored, [], [a_restored_cluster_may_run_the_work]},
     {recovered, [], [a_recovery_holds_overdue_timers]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(held_timers),
    Node = ct_nodes:start(Context, "laptop", [{member, local}]),
    [{context, Context}, {worker, with_options(Node, #{})} | Config];
init_per_group(Group, Before) ->
    Context = quorate_ct:start(held_timers),
    Evicts = [Word || Group =:= recovered, Word <- ["--sleeping-max", "0"]],
    Config = cluster("q", Evicts, [{context, Context} | Before]),
    Policy = #{priority => normal, send => [ct_billing]},
    _ = with_options(?config(worker, Config),
                     maps:from_keys([isolation || Group =:= isolated], Policy)),
    Config.

end_per_group(_, Config) -> ct_cluster:stop(Config).

a_revert_holds_the_work_of_overdue_timers(Config) -> on(?config(worker, Config), fun() ->
    Version = set(1, {in, 200}, [job(j), send(1, {note, first}), send(1, {note, second})]),
    ?awaitMatch([_, _, _], call(1, notes)),
    ?assertEqual({error, {badarg, hold_timers}}, revert(1, Version, #{hold_timers => yes})),
    ok = revert(1, Version, #{hold_timers => false}),
    ?awaitMatch([_, _, _], call(1, notes)),
    ok = revert(1, Version, #{}),
    ?awaitMatch([{job, held}, {message, held}, {message, held}], work(1)),
    ok = call(1, [{timer, t, {in, 1}, [send(1, {note, new})]}]),
    ?awaitMatch([new], call(1, notes)),
    ?assertEqual({ok, 2}, release_work(all, #{kind => message})),
    ?awaitMatch([new, first, second], call(1, notes)),
    ?assertEqual([{ok, [id(1)]}, {ok, []}],
                 [held_work(ct_billing, [{kind, Kind}]) || Kind <- [job, message]]),
    ?assertEqual({ok, 1}, release_work(id(1), #{kind => job})),
    ?awaitMatch([new, first, second, j], call(1, notes))
end).

past_times_are_overdue(Config) ->
    Worker = ?config(worker, Config),
    {Epoch, Seq} = on(Worker, fun() ->
        set(2, {in, 200}, [{timer, past, {at, quorate_server:now()}, [job(past)]},
                           {timer, rest, {in, 0}, [job(rest)]},
                           {timer, later, {in, 1}, [job(later)]}])
    end),
    Look = fun() -> {call(2, notes), work(2)} end,
    ?awaitMatch({[_, _, _], []}, on(Worker, Look)),
    Version = lists:concat([Epoch, ".", Seq]),
    _ = ct_rollbacks:json(["state", "revert", id(2), Version], Config),
    ?awaitMatch({[later], [{job, held}, {job, held}]}, on(Worker, Look)).

a_failing_timer_stays_overdue(Config) -> on(?config(worker, Config), fun() ->
    Dir = map_get(work, ?config(context, Config)),
    ct_billing:open(Dir),
    Version = set(3, {in, 200}, {if_open, Dir, [job(old)]}),
    ?awaitMatch([old], call(3, notes)),
    ct_billing:close(Dir),
    ok = revert(3, Version, ?HOLD),
    ok = call(3, [{timer, new, {in, 1}, {if_open, Dir, [job(new)]}}]),
    ?awaitMatch([_, _], [Timer || {ok, Timers} <- [quorate_server:timers({ct_billing, 3})],
                                  #{failures := Count} = Timer <- Timers, Count > 0]),
    exit(quorate_server_table:process(id(3)), kill),
    ct_billing:open(Dir),
    ?awaitMatch({{ok, [new]}, [{job, held}]}, {quorate_server:peek({ct_billing, 3}), work(3)})
end).

%% The timer of 10 takes long, and that of 11 fails.
a_list_says_that_overdue_timers_are_left(Config) ->
    Worker = ?config(worker, Config),
    Dir = filename:join(map_get(work, ?config(context, Config)), "provider"),
    ok = file:make_dir(Dir),
    on(Worker, fun() ->
        Past = {at, quorate_server:now() - 1000},
        [begin
             Version = set(Key, {in, 3600000}, []),
             ok = call(Key, {note, undone}),
             ok = revert(Key, Version, ?HOLD),
             ok = call(Key, [{timer, due, Past, {How, Dir, [job(j)]}}])
         end || {Key, How} <- [{10, once_open}, {11, if_open}]],
        ?awaitMatch([_], [Count || {ok, Timers} <- [quorate_server:timers({ct_billing, 11})],
                                   #{failures := Count} <- Timers, Count > 0])
    end),
    Says = fun(Text) ->
        {0, Output, Errors} = ct_rollbacks:run(["work", "list"], Config),
        string:find([Output, Errors], Text) =/= nomatch
    end,
    ?assert(Says("2 servers have not handled their overdue timers")),
    Warnings = fun() ->
        ct_job:logged("overdue timers", fun() -> {ok, _} = quorate_server:held_work(all) end)
    end,
    ?assertEqual([[2]], on(Worker, Warnings)),
    ct_billing:open(Dir),
    ?awaitMatch(false, Says("overdue timers")),
    ?assertEqual([], on(Worker, Warnings)),
    ?assert(Says(id(10)) andalso Says(id(11))).

%% Only the first firing of a periodic timer is overdue.
replacing_a_held_job_is_logged(Config) -> on(?config(worker, Config), fun() ->
    Version = set(4, {every, 500}, [erlang:append_element(job(j), #{if_exists => replace})]),
    ?awaitMatch([j | _], call(4, notes)),
    ok = logger:set_primary_config(level, warning),
    ok = logger:add_handler(?MODULE, ?MODULE, #{config => self()}),
    ok = revert(4, Version, ?HOLD),
    receive {"quorate: server ~ts drops the held jobs" ++ _, [_, [j] | _]} -> ok end,
    ok = logger:remove_handler(?MODULE),
    ?awaitMatch([j | _], call(4, notes)),
    ok = call(4, [{cancel, t}])
end).

discarding_a_message_keeps_the_jobs(Config) -> on(?config(worker, Config), fun() ->
    ok = call(5, [{job, j, {quorate_server, snooze, [3600000]}}, send(6, not_a_list)]),
    ?awaitMatch([{job, waiting}, {message, waiting}], work(5)),
    ?assertEqual({error, {badarg, kind}}, discard_work(id(5), #{kind => messages})),
    ?assertEqual({error, {badarg, {unknown_option, type}}}, discard_work(id(5), #{type => job})),
    ?awaitMatch({ok, 1}, discard_work(id(5), #{status => waiting, kind => message})),
    ?assertEqual([{job, waiting}], work(5))
end).

%% The servers have no timer until they start. 7 is restored over itself, 8 in place of a deleted
%% server, and 9 starts only after the restore of a cluster, a further backup, and its restore.
the_cutoff_survives_backups(Config) ->
    sleep_with_past_deadlines([7, 8, 9], Config),
    _ = backup(["create"], Config),
    ok = quorate_ct:call(?config(worker, Config), quorate, stop_sandbox, [id(8)]),
    _ = backup(["restore", "--sandbox", id(7), "--sandbox", id(8)], Config),
    await_held([7, 8], Config),
    await_held([9], move("s", ["--final"], [], move("r", [], [], Config))).

either_run_of_a_restore_may_hold_the_work(Config) ->
    Next = move_in_two_runs("r", [1, 2], {[], ["--run-work"]}, Config),
    move_in_two_runs("s", [3, 4], {["--run-work"], []}, Next).

%% The work that was held in the backup stays held.
a_restored_cluster_may_run_the_work(Config) ->
    on(?config(worker, Config), fun() ->
        Version = set(4, {in, 200}, [job(j)]),
        ?awaitMatch([j], call(4, notes)),
        ok = revert(4, Version, #{}),
        ?awaitMatch([{job, held}], work(4))
    end),
    sleep_with_past_deadlines([5], Config),
    ok = on(?config(worker, Config), fun() -> call(6, [snoozer()]) end),
    Next = move("t", [], ["--run-work"], Config),
    on(?config(worker, Next), fun() ->
        ?awaitMatch([_, j], call(5, notes)),
        ?awaitMatch({[], [{job, waiting}]}, {call(6, notes), work(6)}),
        ?assertEqual([{job, held}], work(4))
    end).

%% 7 has never had a job, and is evicted. 9 is created after the recovery.
a_recovery_holds_overdue_timers(Config) ->
    ok = on(?config(worker, Config), fun() -> call(6, [snoozer()]) end),
    sleep_with_past_deadlines([7], Config),
    ?awaitMatch(#{sandboxes_evicted := 1}, quorate_ct:call(?config(worker, Config), quorate,
                                                           status, [])),
    Past = os:system_time(millisecond),
    Held = recover("u", [], Config),
    await_held([6, 7], Held),
    on(?config(worker, Held), fun() ->
        ok = call(9, [{timer, due, {at, Past}, [job(j)]}, snoozer()]),
        ?awaitMatch([j], call(9, notes))
    end),
    sleep_with_past_deadlines([8], Held),
    on(?config(worker, recover("v", ["--run-work"], Held)), fun() ->
        ?awaitMatch([_, j], call(8, notes)),
        ?awaitMatch({[j], [{job, waiting}]}, {call(9, notes), work(9)}),
        ?assertEqual([{job, held}], work(6))
    end).

the_operator_may_run_the_work(Config) ->
    Worker = ?config(worker, Config),
    Look = fun() -> on(Worker, fun() -> {call(12, notes), work(12)} end) end,
    {Epoch, Seq} = on(Worker, fun() ->
        ok = call(12, [snoozer(), {timer, t, {in, 200}, [job(j)]}]),
        {ok, Versions} = quorate:state_history(id(12)),
        map_get(version, lists:last(Versions))
    end),
    Revert = fun(Args) ->
        ct_rollbacks:run(["state", "revert", id(12), lists:concat([Epoch, ".", Seq]) | Args],
                         Config)
    end,
    ?awaitMatch({[j], [{job, waiting}]}, Look()),
    {0, _, Quiet} = Revert(["--run-work"]),
    ?assertEqual(nomatch, string:find(Quiet, "held")),
    ?awaitMatch({[j], [{job, waiting}]}, Look()),
    _ = backup(["create"], Config),
    ok = on(Worker, fun() -> call(12, {note, undone}) end),
    _ = backup(["restore", "--sandbox", id(12), "--run-work"], Config),
    ?awaitMatch({[j], [{job, waiting}]}, Look()),
    {0, _, Told} = Revert([]),
    ?assertMatch({match, _}, re:run(Told, "is held: [12] jobs.*\n.*quorate work release"), Told),
    ?awaitMatch({[], [{job, held}, {job, held}]}, Look()),
    quorate_ct:await(reported, fun() ->
        {_, Health, _} = ct_rollbacks:run(["health"], Config),
        string:find(Health, "2 jobs or messages in") =/= nomatch
    end).

%% Helpers

sleep_with_past_deadlines(Keys, Config) -> on(?config(worker, Config), fun() ->
    Note = {on_resume, [{timer, due, {at, quorate_server:now()}, [job(j)]}]},
    persistent_term:erase({ct_billing, options}),
    [begin ok = call(Key, {note, Note}), ct_billing:sleep(Key) end || Key <- Keys]
end).

await_held(Keys, Config) -> on(?config(worker, Config), fun() ->
    [begin call(Key, notes), ?awaitMatch([{job, held}], work(Key)) end || Key <- Keys]
end).

%% The first run ends at the pack of the later server.
move_in_two_runs(Name, [Early, Late], {First, Second}, Config) ->
    Url = filename:join(map_get(work, ?config(context, Config)), "backups"),
    Packs = fun() -> filelib:wildcard(Url ++ "/backups/*/*.pack") end,
    sleep_with_past_deadlines([Early], Config),
    _ = backup(["create"], Config),
    Earlier = Packs(),
    sleep_with_past_deadlines([Late], Config),
    {Confirm, Next} = replace_cluster(Name, [], Config),
    [Pack] = Packs() -- Earlier,
    ok = ct_backup:flip(Pack),
    ?assertMatch({65, _, _}, ct_rollbacks:run(["backup", "restore", Url | Confirm ++ First], Next)),
    ?assertMatch({ok, _}, quorate_ct:call(?config(worker, Next), quorate, sandbox, [id(Early)])),
    ok = ct_backup:flip(Pack),
    _ = backup(["restore" | Second], Next),
    await_held([Early, Late], Next),
    Next.

cluster(Name, Args, Config) ->
    Node = quorate_ct:node(?config(context, Config), Name ++ "_worker"),
    Member = ct_rollbacks:member(Name, Args, [{client, Node} | Config]),
    Worker = quorate_ct:attach(Node, [Member], #{}),
    _ = quorate_ct:await_worker(Node, Member, Worker),
    [{member, Member}, {worker, Worker} | Config].

move(Name, OfBackup, OfRestore, Config) ->
    {Confirm, Next} = replace_cluster(Name, OfBackup, Config),
    _ = backup(["restore" | Confirm ++ OfRestore], Next),
    Next.

replace_cluster(Name, OfBackup, Config) ->
    #{<<"cluster">> := Old} = backup(["create" | OfBackup], Config),
    kill(Config),
    {["--cluster", binary_to_list(Old)],
     cluster(Name, ["--await-restore", "true"], Config)}.

kill(Config) ->
    ok = quorate_ct:kill_node(?config(context, Config), ?config(worker, Config)),
    ok = quorate_ct:kill_member(?config(context, Config), ?config(member, Config)).

%% Only a new name makes the only voter need a recovery.
recover(Name, Options, Config) ->
    Context = ?config(context, Config),
    #{dir := Dir, node := Old} = Member = ?config(member, Config),
    New = Name ++ string:find(atom_to_list(Old), "@"),
    Node = quorate_ct:node(Context, Name ++ "_worker"),
    #{cluster := Cluster} = quorate_ct:ask(Node, Member, {cluster_merger, look}, []),
    kill(Config),
    {0, _} = ct_cli:recover(Config, ["apply", Dir, "--cluster", binary_to_list(Cluster),
                                     "--rename", New | Options]),
    Renamed = quorate_ct:start_member(Context, Member#{node := list_to_atom(New)}),
    Worker = quorate_ct:attach(Node, [Renamed], #{}),
    _ = quorate_ct:await_worker(Node, Renamed, Worker),
    [{member, Renamed}, {worker, Worker} | Config].

snoozer() -> {job, later, {quorate_server, snooze, [3600000]}}.

with_options(Node, Options) ->
    ok = quorate_ct:call(Node, persistent_term, put,
                         [{ct_billing, options}, Options#{history => true}]),
    Node.

%% Sets a timer as the server's first write, and returns that version.
set(Key, Time, Payload) ->
    ok = call(Key, [{timer, t, Time, Payload}]),
    {ok, Versions} = quorate:state_history(id(Key)),
    map_get(version, lists:last(Versions)).

revert(Key, Version, Options) -> quorate_server:revert({ct_billing, Key}, Version, Options).

log(#{msg := Message}, #{config := Test}) -> Test ! Message.
