%% SPDX-License-Identifier: Apache-2.0
%% `hold_timers' for reverts and restores of backups, and work by kind. postgres_restore_SUITE has
%% the restores of a database.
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

all() -> [{group, cluster}, {group, local}, {group, isolated}, {group, interrupted}].

groups() ->
    [{cluster, [], [a_revert_holds_the_work_of_overdue_timers, past_times_are_overdue,
                    a_failing_timer_stays_overdue, replacing_a_held_job_is_logged,
                    a_list_says_that_overdue_timers_are_left,
                    discarding_a_message_keeps_the_jobs, the_cutoff_survives_backups]},
     {local, [], [a_revert_holds_the_work_of_overdue_timers]},
     {isolated, [], [a_revert_holds_the_work_of_overdue_timers]},
     {interrupted, [], [either_run_of_a_restore_may_have_the_flag]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(held_timers),
    Node = ct_nodes:start(Context, "laptop", [{member, local}]),
    [{context, Context}, {worker, with_options(Node, #{})} | Config];
init_per_group(Group, Before) ->
    Context = quorate_ct:start(held_timers),
    Config = cluster("q", [], [{context, Context} | Before]),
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
    _ = backup(["restore", "--hold-timers", "--sandbox", id(7), "--sandbox", id(8)], Config),
    await_held([7, 8], Config),
    await_held([9], move("s", [], move("r", ["--hold-timers"], Config))).

either_run_of_a_restore_may_have_the_flag(Config) ->
    Next = move_in_two_runs("r", [1, 2], {["--hold-timers"], []}, Config),
    move_in_two_runs("s", [3, 4], {[], ["--hold-timers"]}, Next).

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
    Next = replace_cluster(Name, Config),
    [Pack] = Packs() -- Earlier,
    ok = ct_backup:flip(Pack),
    ?assertMatch({65, _, _}, ct_rollbacks:run(["backup", "restore", Url | First], Next)),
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

move(Name, Options, Config) ->
    Next = replace_cluster(Name, Config),
    _ = backup(["restore" | Options], Next),
    Next.

replace_cluster(Name, Config) ->
    _ = backup(["create", "--final"], Config),
    ok = quorate_ct:kill_node(?config(context, Config), ?config(worker, Config)),
    ok = quorate_ct:kill_member(?config(context, Config), ?config(member, Config)),
    cluster(Name, ["--await-restore", "true"], Config).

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
