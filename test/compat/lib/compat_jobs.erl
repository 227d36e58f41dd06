%% SPDX-License-Identifier: Apache-2.0
%% The functions for waits, failed jobs, timelines, bulk updates and exploring: parts of
%% compat_features and compat_api. `Tell' calls a function, and notes its answer.
-module(compat_jobs).
-export([servers/3, explore/0, keep_failed/1, keep_failed/2, place_order/1]).

servers(_, member, _) ->
    ok;
servers(Tell, _, Key) ->
    waits(Tell, {compat_workflow, <<"waits ", Key/binary>>}),
    failed(Tell, {compat_workflow, <<"failed ", Key/binary>>}),
    corrections(Tell, {compat_workflow, <<"corrected ", Key/binary>>}),
    timelines(Tell, {compat_order, Key}),
    doubts(Tell, {compat_order, <<"in doubt ", Key/binary>>}),
    pauses(Tell),
    updates(Tell, {compat_counter, Key}).

waits(Tell, Server) ->
    ok = act(Server, [{job, order, {compat_workflow, approval, []}}]),
    ok = await_jobs(Server, fun(Jobs) -> [Wait || #{wait := Wait} <- Jobs] =:= [paid] end),
    ok = act(Server, [{signal, order, paid, 250}]),
    ok = await_jobs(Server, fun(Jobs) -> [Wait || #{wait := Wait} <- Jobs] =:= [approval] end),
    Tell(work, [Server], " that is awaiting"),
    Tell(jobs, [Server, #{status => awaiting}], " that are awaiting"),
    Tell(jobs, [Server, #{status => awaiting, wait => approval, values => [paid]}], " at a wait"),
    _ = [Tell(call, [Server, {job_info, Name}], Label)
         || {Name, Label} <- [{order, " with job_info/1"}, {other, " with job_info/1 of no job"}]],
    ok = act(Server, [{signal, order, decision, yes}]),
    ok = await_jobs(Server, fun(Jobs) -> Jobs =:= [] end),
    ok = act(Server, [{job, nap, {compat_workflow, nap, [1]}, #{if_exists => keep}}]),
    ok = await_jobs(Server, fun(Jobs) -> Jobs =:= [] end),
    {ok, [Approved, Slept]} = quorate_server:peek(Server),
    Tell(note, [{Approved, Slept}], " of the results of waits"),
    Tell(await, [name], " outside"),
    Tell(await, [name, #{timeout => 0}], " outside"),
    Tell(sleep, [name, 1], " outside"),
    Tell(step, [name, fun() -> ok end, #{save_error => true}], " outside"),
    Tell(job_info, [name], " outside"),
    Tell(ended_job, [], " outside"),
    Tell(idempotency_key, [<<"id">>, step], "").

failed(Tell, Server) ->
    ok = keep_failed(Server),
    {ok, #{jobs := [#{id := Id, reason := Reason}]}} = quorate_server:jobs(Server),
    Filters = #{status => [failed, failing], name => pay, function => {compat_workflow, refuse},
                error => Reason, older_than => 0, newer_than => 3600000},
    Tell(jobs, [Server], ""),
    Tell(jobs, [compat_workflow, Filters#{limit => 5, timeout => 30000}], " with filters"),
    Tell(jobs, [{name, <<"compat_workflow">>}, #{summary => true}], " as a summary"),
    Tell(jobs, [all, #{status => lost}], " unknown status"),
    Tell(retry_jobs, [all, #{id => Id, dry_run => true}], " as a dry run"),
    Tell(retry_jobs, [Server, #{call => fun(_) -> {compat_workflow, phase, []} end,
                                max_queued => 1, progress => fun(_) -> ok end}], ""),
    ok = await_jobs(Server, fun(Jobs) -> Jobs =:= [] end),
    Tell(retry_jobs, [Server], " without a job"),
    _ = [begin
             ok = keep_failed(Server),
             Tell(Action, [Server | Query], ""),
             ok = await_jobs(Server, fun(Jobs) -> Jobs =:= [] end)
         end || Action <- [fail_jobs, discard_jobs], Query <- [[], [Filters]]],
    ok.

corrections(Tell, Server) ->
    ok = keep_failed(Server, declined),
    Tell(jobs, [Server, #{values => true}], " with values"),
    Tell(retry_jobs, [Server, #{status => finished}], " that are finished"),
    Tell(call, [Server, {actions, [{job, pay, {erlang, node, []}, #{if_exists => error}}]}],
         " with a job that exists"),
    Tell(retry_jobs, [Server, #{action_id => <<"fix">>, dry_run => true}], " with an action id"),
    Correction = #{forget => [charge], job_options => #{on_failure => handle_async}},
    Tell(retry_jobs, [Server, Correction#{dry_run => true}], " with corrections, as a dry run"),
    Tell(retry_jobs, [Server, Correction], " with corrections"),
    await_jobs(Server, fun(Jobs) -> Jobs =:= [] end).

timelines(Tell, Server) ->
    Tell(call, [Server, {place, charge}, #{await => true, timeout => 30000}], " with await"),
    Tell(timeline, [Server], ""),
    Tell(timeline, [Server, #{values => [charge], timeout => 30000}], ""),
    Tell(timeline, [{compat_order, <<"nobody">>}], " of no server"),
    Tell(ended_steps, [], " outside"),
    Tell(reset_request_horizon, [Server], ""),
    _ = [Tell(Function, [Server, #{kind => job}], " of a kind")
         || Function <- [held_work, release_work, discard_work]],
    Tell(revert, [Server, previous, #{hold_timers => true, timeout => 30000}], " with hold_timers"),
    ok = quorate:stop_sandbox(quorate_server:id(Server)).

doubts(Tell, Server) ->
    ok = keep_failed(Server, in_doubt),
    Tell(jobs, [Server], " with a step in doubt"),
    ok = quorate:stop_sandbox(quorate_server:id(Server)).

pauses(Tell) ->
    Tell(pause_limit, [pause], " of no limit"),
    ok = quorate_server:set_limit(pause, #{concurrency => 1}),
    Tell(pause_limit, [pause], ""),
    Tell(resume_limit, [pause], ""),
    ok = quorate_server:reset_limit(pause).

updates(Tell, {Module, _} = Server) ->
    Repair = {compat_workflow, repair, []},
    {ok, 91} = quorate_server:call(Server, {add, 91}, 30000),
    Tell(update_all, [Module, Repair, #{dry_run => true, concurrency => 1, 'after' => <<"a">>}],
         " as a dry run"),
    Tell(update_all, [Module, Repair], ""),
    Tell(update_all, [Module, fun compat_workflow:repair/2,
                      #{timeout => 30000, max_failures => 1, progress => fun(_) -> ok end}], ""),
    Tell(update_all, [Module, fun(_, #{count := N} = State) -> {ok, State#{count := N + 1}} end],
         " that is not idempotent"),
    Tell(update_all, [Module, Repair, #{color => red}], " unknown option"),
    Tell(versions, [Module], ""),
    Tell(upgrade, [Module], ""),
    Tell(upgrade, [Module, #{dry_run => true}], ""),
    ok = quorate_server:delete(Server).

%% In local mode: [{Label, Answer}].
explore() ->
    Add = fun() -> {ok, _} = quorate_server:call({compat_counter, 1}, {add, 1}) end,
    Passes = fun() ->
        [_, _] = quorate_explore:concurrently([Add, Add]),
        ok = quorate_explore:advance(1),
        ok = quorate_explore:await_tasks()
    end,
    Options = #{faults => 0, budget => infinity, seed => 1, without => [sleep],
                interrupt_calls => false, timeout => 30000, max_events => 100},
    {error, Failure} = Failed = quorate_explore:run(fun compat_workflow:refuse/0, Options),
    [{"quorate_explore:run/2", quorate_explore:run(Passes, Options)},
     {"quorate_explore:run/2 extended", quorate_explore:run(Passes, Options#{extended => true})},
     {"quorate_explore:run/2 that fails", {words, lists:sort(maps:keys(Failure))}},
     {"quorate_explore:format/1", unicode:characters_to_binary(quorate_explore:format(Failed))}].

%% Returns when a job with one step has ended.
place_order(Key) ->
    {ok, _} = quorate_server:call({compat_order, Key}, {place, charge},
                                  #{await => true, timeout => 30000}),
    ok.

%% Returns when the server has a failed job.
keep_failed(Server) -> keep_failed(Server, refuse).

keep_failed(Server, Function) ->
    ok = act(Server, [{job, pay, {compat_workflow, Function, []},
                       #{on_failure => keep, max_attempts => 1, if_exists => replace}}]),
    await_jobs(Server, fun(Jobs) -> [Status || #{status := Status} <- Jobs] =:= [failed] end).

act(Server, Actions) ->
    {ok, ok} = quorate_server:call(Server, {actions, Actions}, 30000),
    ok.

await_jobs(Server, Fits) ->
    true = compat:await({jobs, Server}, fun() ->
        {ok, #{jobs := Jobs}} = quorate_server:jobs(Server),
        Fits(Jobs) orelse Jobs
    end),
    ok.
