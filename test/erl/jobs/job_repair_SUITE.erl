%% SPDX-License-Identifier: Apache-2.0
%% Reading and correcting what a job has saved, and the reports of work that failed jobs keep out.
-module(job_repair_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).
-import(ct_job, [job/2, next/1, do/2, step/3, finish/2, logged/2, listed/1, await_status/2]).
-import(ct_wait, [signal/4, reached/2]).
-import(quorate_server, [jobs/2, retry_jobs/2]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 1}]).
-define(SECOND, {second, <<"private">>}).
-define(HOUR, 3600000).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}].

groups() ->
    [{local, [], [values_are_listed, steps_are_listed_in_order, values_are_bounded,
                  a_printed_error_is_hidden, a_forgotten_step_keeps_its_key,
                  a_saved_error_is_named, a_rescued_error_is_not_named,
                  a_forgotten_wait_needs_a_new_signal, only_a_forgotten_wait_gets_a_new_deadline,
                  only_given_options_change, a_changed_limit_frees_its_permit,
                  a_new_limit_counts_as_queued, a_result_is_offered_again, bad_corrections,
                  filters_that_cannot_match, printed_names_and_plus_signs, a_dropped_job_is_logged,
                  a_full_outbox_is_reported, no_advice_ends_a_schedule, a_past_delay_is_over,
                  a_deleted_job_is_no_task, a_stream_continues_after_a_saved_step,
                  a_correction_is_explored, filters_for_a_wait_and_an_unknown_limit]},
     {member, [], [only_given_options_change, a_changed_limit_frees_its_permit,
                   corrections_are_audited, discard_work_needs_no_audit_record, isolated]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(job_repair),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(member, Config) ->
    Context = quorate_ct:start(job_repair),
    Voters = lists:zip(["q"], quorate_ct:free_ports(1)),
    Args = ["--role", "viewer*@*=client"],
    Member = quorate_ct:start_member(Context, quorate_ct:member(Context, "q", Voters, Args)),
    Members = [Member],
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node}, {member, Member} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        try Fun()
        after
            ct_outbox:set(failing, []),
            [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).

start(Key, Options) ->
    act(Key, [], [job(j, Options)]),
    element(1, next(j)).

fail(Key, Run) ->
    finish(Run, fun() -> exit(bug) end),
    await(work, Key, [{job, failed}]).

failing(Name) -> {job, Name, {erlang, exit, [bug]}, ?KEEP}.

retry(Key, Options) -> ?assertMatch({ok, #{changed := 1}}, retry_jobs(id(Key), Options)).

raise_in_step(Run, Name, Reason) ->
    Raise = fun() -> error(Reason) end,
    {raised, Reason} = do(Run, fun() -> quorate_server:step(Name, Raise, [{save_error, true}]) end).

%% As a member passes on /api/jobs.
http(Query) ->
    try quorate_job_requests:run(quorate_job_requests:read(http, Query), fun(_) -> ok end)
    catch throw:Error -> Error
    end.

%% Reading

values_are_listed(Config) -> on(Config, fun() ->
    Run = start(1, [{backoff, 5} | ?KEEP]),
    receipt = step(Run, {charge, 1}, receipt),
    raise_in_step(Run, ship, refused),
    [signal(1, j, Name, Value) || {Name, Value} <- [{w, yes}, {<<"w">>, 1}, {<<"w">>, 2}]],
    {ok, yes} = do(Run, fun() -> quorate_server:await(w) end),
    {ok, #{jobs := [Plain]}} = jobs(all, []),
    ?assertEqual(#{signals => [<<"w">>]}, maps:with([signals, values, options], Plain)),
    ?assertMatch([#{options := #{max_attempts := 1, timeout := infinity, backoff := {5, 5},
                                 on_failure := keep},
                    values := #{steps := #{{charge, 1} := receipt, w := {ok, yes}},
                                step_errors := #{ship := {error, refused, [_ | _]}},
                                signals := #{<<"w">> := [1, 2]}, truncated := []}}], listed(1))
end).

%% A step that runs again after it was forgotten comes last.
steps_are_listed_in_order(Config) -> on(Config, fun() ->
    Run = start(1, ?KEEP),
    _ = [step(Run, Name, ok) || Name <- [z, y, x]],
    raise_in_step(Run, b, refused),
    fail(1, Run),
    ?assertMatch([#{steps := [b, x, y, z], step_order := [z, y, x, b]}], listed(1)),
    retry(1, #{forget => [z, y]}),
    {Next, _} = next(j),
    _ = [step(Next, Name, ok) || Name <- [z, a]],
    ?assertMatch([#{step_order := [x, b, z, a]}], listed(1))
end).

values_are_bounded(Config) -> on(Config, fun() ->
    Large = binary:copy(<<"é"/utf8>>, 1 bsl 20),
    Run = start(1, []),
    _ = step(Run, large, {ok, Large}),
    [#{values := #{steps := #{large := {ok, Start}}, truncated := [large]}}] = listed(1),
    ?assert(byte_size(Start) =< 16384 andalso unicode:characters_to_binary(Start) =:= Start),
    ?assertMatch({ok, #{jobs := [#{values := #{steps := #{large := {ok, Large}}}}]}},
                 jobs(all, #{values => [large]})),
    [step(start(Key, []), large, Large) || Key <- [2, 3]],
    {ok, #{jobs := [_, _], next := Next}} = jobs(all, #{values => [large]}),
    ?assertMatch({ok, #{jobs := [#{key := <<"3">>}], next := undefined}},
                 jobs(all, #{values => [large], 'after' => Next})),
    act(1, [], [{signal, j, N, binary:copy(<<"x">>, 5000)} || N <- lists:seq(1, 900)]),
    [Job] = listed(1),
    ?assert(erlang:external_size(Job) < 1 bsl 20),
    [#{value_count := 901, values := [_ | _]} | _] = Rows =
        quorate_job_rows:jobs(lists:duplicate(100, Job), true),
    ?assert(erlang:external_size(Rows) < 1 bsl 20)
end).

%% 0.7.0 has stored a large error in this form.
a_printed_error_is_hidden(Config) -> on(Config, fun() ->
    Printed = <<"#{'__struct__' => client,api_key => secret}">>,
    act(1, [], [{job, j, {erlang, exit, [printed]}, ?KEEP}]),
    Job = (await_status(1, failed))#{error := Printed},
    ?assertEqual(nomatch,
                 binary:match(term_to_binary(quorate_job_rows:jobs([Job], true)), <<"secret">>))
end).

%% Correcting

a_forgotten_step_keeps_its_key(Config) -> on(Config, fun() ->
    Keyed = fun(Run) ->
        do(Run, fun() -> quorate_server:step(b, fun(Key) -> {Key, self()} end) end)
    end,
    First = start(1, ?KEEP),
    [old, {Key, First}, old] = [step(First, a, old), Keyed(First), step(First, c, old)],
    fail(1, First),
    fail(2, start(2, ?KEEP)),
    ?assertMatch({ok, #{changed := 0, skipped := 1, forgotten_steps := [b], kept_steps := [a, c]}},
                 retry_jobs(all, #{forget => [b, unknown], dry_run => true})),
    ?assertMatch({ok, #{matched := 2, changed := 1, skipped := 1}},
                 retry_jobs(all, #{forget => [b]})),
    {Second, _} = next(j),
    ?assertEqual([old, {Key, Second}, old],
                 [step(Second, a, new), Keyed(Second), step(Second, c, new)])
end).

a_saved_error_is_named(Config) -> on(Config, fun() ->
    ?assertMatch([[j, _, _, [?SECOND] | _]], logged("forget", fun() ->
        act(1, [], [{job, j, {ct_job, saves_an_error, []}, ?KEEP}]),
        await(work, 1, [{job, failed}])
    end)),
    retry(1, #{}),
    ?assertMatch(#{failed_steps := [?SECOND], hint := _}, await_status(1, failed)),
    retry(1, #{forget => [?SECOND]}),
    await(items, 1, [{j, {ok, {1, 3}}}])
end).

a_rescued_error_is_not_named(Config) -> on(Config, fun() ->
    Run = start(1, ?KEEP),
    raise_in_step(Run, ship, refused),
    finish(Run, fun() -> error(refused) end),
    ?assertNot(is_map_key(failed_steps, await_status(1, failed)))
end).

a_forgotten_wait_needs_a_new_signal(Config) -> on(Config, fun() ->
    act(1, [], [ct_wait:job(j, [{await, [Name]} || Name <- [a, b, c]])]),
    [signal(1, j, Name, Value) || {Name, Value} <- [{a, wrong}, {c, early}]],
    reached(1, b),
    retry(1, #{status => awaiting, forget => [a]}),
    reached(1, a),
    ?assertEqual([], logged("second signal", fun() -> signal(1, j, a, right) end)),
    signal(1, j, b, late),
    await(items, 1, [{j, {ok, [{ok, right}, {ok, late}, {ok, early}]}}])
end).

only_a_forgotten_wait_gets_a_new_deadline(Config) -> on(Config, fun() ->
    Sleep = fun(Run, Value, Ms) ->
        Value = step(Run, a, Value),
        finish(Run, fun() -> quorate_server:sleep(nap, Ms) end),
        map_get(at, reached(1, nap))
    end,
    At = Sleep(start(1, []), old, 9 * ?HOUR),
    retry(1, #{status => awaiting, forget => [a]}),
    ?assertEqual(At, Sleep(element(1, next(j)), new, ?HOUR)),
    retry(1, #{status => awaiting, forget => [nap]}),
    ?assert(Sleep(element(1, next(j)), new, ?HOUR) < At)
end).

only_given_options_change(Config) -> on(Config, fun() ->
    act(1, [], [{job, j, {timer, sleep, [infinity]}, [{timeout, 1}, {backoff, ?HOUR}]}]),
    _ = await_status(1, waiting),
    ct_outbox:sleep(1),
    retry(1, #{status => waiting, job_options => ?KEEP}),
    #{id := Id, options := Options, reason := <<"timeout">>} = await_status(1, failed),
    ?assertEqual(#{timeout => 1, backoff => {?HOUR, ?HOUR}, max_attempts => 1, on_failure => keep},
                 Options),
    ?assertMatch({ok, #{jobs := [_]}}, jobs(ct_outbox, #{status => failed})),
    Call = element(3, job(j, [])),
    retry(1, #{job_options => #{timeout => infinity, on_failure => handle_async},
               call => fun(_) -> Call end}),
    {Run, #{id := Id}} = next(j),
    finish(Run, fun() -> receive after 50 -> exit(bug) end end),
    await(items, 1, [{j, {exit, bug}}])
end).

a_changed_limit_frees_its_permit(Config) -> on(Config, fun() ->
    [ok = quorate_server:set_limit(Name, #{concurrency => 1}) || Name <- [old, new]],
    Holder = start(1, [{limit, old}]),
    [act(Key, [], [job(Key, [{limit, old}])]) || Key <- [2, 3, 4]],
    ct_outbox:sleep(3),
    retry(2, #{status => queued, job_options => #{limit => new}}),
    retry(3, #{status => queued, job_options => #{limit => undefined}}),
    [next(Key) || Key <- [2, 3]],
    finish(Holder, fun() -> done end),
    next(4)
end).

a_new_limit_counts_as_queued(Config) -> on(Config, fun() ->
    [fail(Key, start(Key, ?KEEP)) || Key <- [1, 2, 3]],
    ?assertMatch({ok, #{changed := 2, next := <<_/binary>>}},
                 retry_jobs(all, #{job_options => #{limit => typo}, max_queued => 2,
                                   timeout => 1})),
    ?assertMatch({ok, #{changed := 2, next := undefined}},
                 retry_jobs(all, #{status => queued, job_options => #{limit => undefined},
                                   max_queued => 1}))
end).

a_result_is_offered_again(Config) -> on(Config, fun() ->
    ct_outbox:set(failing, [j]),
    finish(start(1, []), fun() -> done end),
    ct_job:lengthen_pause(1),
    ct_outbox:set(failing, []),
    ?assertMatch({ok, #{changed := 0, skipped := 1}}, retry_jobs(all, #{status => failing})),
    ?assertMatch([#{values := #{result := {ok, done}}}], listed(1)),
    retry(1, #{status => finished, error => no_good}),
    await(items, 1, [{j, {ok, done}}])
end).

%% A signal and an operator race. A step that a fault has interrupted runs again, so the job
%% returns the runs whose results were saved.
a_correction_is_explored(Config) -> on(Config, fun() ->
    Act = fun(Actions) -> {ok, ok} = ct_outbox:call(1, {[], Actions}) end,
    Retry = fun() ->
        retry_jobs(id(1), #{status => awaiting, forget => [quote, amount],
                            job_options => #{max_attempts => 9}})
    end,
    Test = fun() ->
        Act([{job, j, {?MODULE, explored, []}}, {signal, j, amount, wrong}]),
        ok = quorate_explore:await_tasks(),
        [#{values := #{steps := #{charge := Charge, quote := Quote}}}] = listed(1),
        quorate_explore:concurrently([Retry, fun() -> Act([{signal, j, note, kept}]) end]),
        ?assertMatch([#{wait := amount, options := #{max_attempts := 9}}], listed(1)),
        Act([{signal, j, amount, right}, {signal, j, go, now}]),
        ok = quorate_explore:await_tasks(),
        ?assertMatch([{j, {ok, [Charge, Again, {ok, right}, {ok, now}, {ok, kept}]}}]
                         when Again > Quote, ct_outbox:items(1))
    end,
    Result = quorate_explore:run(Test, #{faults => 1, budget => infinity}),
    ?assertMatch({ok, #{schedules := Count}} when Count > 10, Result,
                 unicode:characters_to_binary(quorate_explore:format(Result)))
end).

explored() ->
    #{run := Run} = quorate_server:job(),
    Steps = [quorate_server:step(Name, fun() -> Run end) || Name <- [charge, quote]],
    Steps ++ [quorate_server:await(Name) || Name <- [amount, go, note]].

bad_corrections(Config) -> on(Config, fun() ->
    [?assertEqual({error, {badarg, Key}}, retry_jobs(all, #{Key => Value}))
     || {Key, Values} <- [{forget, [[], a, {a, 1}, undefined, [<<0:2000/unit:8>>]]},
                          {job_options, [[], 5, [timeout], #{timout => 1}, #{if_exists => keep},
                                         #{max_attempts => 0}, #{backoff => {2, 1}}]}],
        Value <- Values],
    ?assertEqual({error, {badarg, {unknown_option, forget}}},
                 quorate_server:discard_jobs(all, #{forget => [a]}))
end).

corrections_are_audited(Config) -> on(Config, fun() ->
    {ok, 0} = quorate_server:discard_work(ct_outbox, waiting),
    Logged = fun(Part) -> [Text || #{arguments := Text} <- quorate:audit_log(),
                                   binary:match(Text, Part) =/= nomatch] end,
    ?awaitMatch([_, _], Logged(<<"action=discard_work">>)),
    {ok, _} = retry_jobs(all, #{forget => [?SECOND, <<"private">>],
                                job_options => #{limit => {l, <<"private">>}}}),
    ?awaitMatch([_, _], Logged(<<"forget:(hidden),second job_options:limit">>)),
    ?assertEqual([], Logged(<<"private">>))
end).

discard_work_needs_no_audit_record(Config) ->
    Id = quorate_ct:on(?config(node, Config), fun() ->
        finish(start(9, []), fun() -> quorate_server:snooze(?HOUR) end),
        map_get(server, await_status(9, waiting))
    end),
    Client = quorate_ct:worker(?config(context, Config), "viewer", [?config(member, Config)], #{}),
    quorate_ct:on(Client, fun() ->
        ?awaitMatch({error, forbidden}, quorate_server:discard_jobs(Id, #{status => waiting})),
        ?assertEqual({ok, 1}, quorate_server:discard_work(Id, waiting))
    end).

isolated(Config) -> on(Config, fun() ->
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(1),
    act(1, [], [{job, j, {ct_job, saves_an_error, []}, ?KEEP}, {signal, j, s, <<"private">>}]),
    #{failed_steps := Failed, values := #{steps := Steps, signals := Signals}} = Job =
        await_status(1, failed),
    Encoded = fun(Term) -> quorate_untrusted:mark(quorate_untrusted:encode(Term)) end,
    ?assertEqual({#{Encoded(first) => Encoded(1)}, #{Encoded(s) => [Encoded(<<"private">>)]}},
                 {Steps, Signals}),
    [#{signals := [<<"s">>]} = Row] = quorate_job_rows:jobs([Job], true),
    ?assertEqual(nomatch, binary:match(term_to_binary(Row), [<<"private">>, <<"values">>])),
    retry(1, #{forget => Failed, job_options => #{timeout => ?HOUR}}),
    await(items, 1, [plain, {j, {ok, {1, 2}}}])
end).

%% Filters

filters_that_cannot_match(Config) -> on(Config, fun() ->
    [?assertEqual({error, {badarg, servers}}, quorate_server:Function(Servers))
     || Function <- [jobs, retry_jobs, discard_jobs, held_work, release_work, discard_work],
        Servers <- [<<"ct_outbox">>, <<"ct_outbox/">>, <<"/1">>, {name, <<"ct_outbox/1">>},
                    ct_job]],
    [?assertEqual({error, {badarg, What}}, jobs(all, Filters))
     || {What, Filters} <- [{older_than, #{older_than => 2, newer_than => 1}},
                            {job_name, #{name => <<"{invite, ...}">>}},
                            {function, #{function => <<"Shop.ship()">>}},
                            {function, #{function => {shop, ship, -1}}}]]
end).

filters_for_a_wait_and_an_unknown_limit(Config) -> on(Config, fun() ->
    [act(Key, [], [ct_wait:job(j, [{await, [a]}, {await, [b]}])]) || Key <- [1, 2]],
    signal(2, j, a, answered),
    [reached(Key, Wait) || {Key, Wait} <- [{1, a}, {2, b}]],
    ?assertMatch({ok, #{matched := 1, changed := 1}},
                 retry_jobs(all, #{status => awaiting, wait => a, forget => [a]})),
    ?assertMatch([#{steps := [a]}], listed(2)),
    act(3, [], [job(j, [{limit, typo}])]),
    ?awaitMatch({ok, [#{reason := _}]}, quorate_server:work(id(3))),
    [?assertMatch({ok, #{groups := [#{reason := <<"unknown_limit typo">>}]}},
                  jobs(all, #{error => Kind, summary => true}))
     || Kind <- [unknown_limit, <<"unknown_limit typo">>]]
end).

printed_names_and_plus_signs(Config) -> on(Config, fun() ->
    Names = [{invite, 7}, {invite, <<"a b">>}, {invite, <<"ab">>}, 7, <<"a b">>, <<"a+b">>,
             <<"a+b c">>],
    act(<<"x y+z">>, [], lists:map(fun failing/1, Names)),
    await(work, <<"x y+z">>, [{job, failed} || _ <- Names]),
    [?assertMatch({_, {ok, #{matched := Count}}}, {Query, http(<<"do=count&", Query/binary>>)})
     || {Count, Query} <- [{1, <<"name={invite,+7}">>}, {1, <<"name={invite,<<\"a%20b\">>}">>},
                           {1, <<"name=7">>}, {2, <<"name=a+b">>}, {1, <<"name=a%2Bb">>},
                           {1, <<"name=a+b+c">>}, {0, <<"name={invite,3%2B4}">>},
                           {7, <<"servers=ct_outbox/x+y+z">>},
                           {7, <<"status=failed&status=waiting">>}]],
    ?assertMatch({error, {badarg, _}}, http(<<"name=a&name=b">>)),
    ?assertMatch({ok, #{jobs := []}}, jobs(all, #{name => <<"7">>}))
end).

%% Reports

a_dropped_job_is_logged(Config) -> on(Config, fun() ->
    Add = fun() -> [act(1, [], [job(j, [{if_exists, keep}])]) || _ <- [1, 2]] end,
    Run = start(1, ?KEEP),
    ?assertEqual([], logged("a failed job has that name", Add)),
    fail(1, Run),
    ?assertMatch([[_, j, _]], logged("a failed job has that name", Add))
end).

a_full_outbox_is_reported(Config) -> on(Config, fun() ->
    More = {[], [failing(<<0:(1 bsl 20)/unit:8>>)]},
    [begin
         Key = atom_to_binary(Status),
         Refuse = fun() -> [{error, busy} = ct_outbox:call(Key, More) || _ <- [1, 2]] end,
         act(Key, [], Actions),
         await(work, Key, [{job, Status}]),
         ?assertMatch([[_, Text]], logged("refuses new work", Refuse)),
         ?assertEqual([{id(Key), Text}], quorate_server_findings:list(work)),
         {ok, #{changed := 1}} = quorate_server:discard_jobs(all, #{status => Status}),
         ?awaitMatch([], quorate_server_findings:list(work))
     end || {Status, Text, Actions} <-
                [{awaiting, <<"outbox full of 0 failed jobs and 999 untaken signals">>,
                  [ct_wait:job(j, [{await, [a]}]) | [{signal, j, N, N} || N <- lists:seq(1, 999)]]},
                 {failed, <<"outbox full of 1 failed jobs and 0 untaken signals">>,
                  [{job, j, {ct_job, needs_fix, [<<0:(15 bsl 20)/unit:8>>]}, ?KEEP}]}]]
end).

%% This module is also a server, whose timers return their messages as actions.
init(_) -> {ok, none}.
handle_call(Actions, _, State) -> {reply, ok, State, Actions}.
handle_timer(_, Actions, State) -> {noreply, State, Actions}.
handle_async(_, _, State) -> {noreply, State}.

no_advice_ends_a_schedule(Config) -> on(Config, fun() ->
    Fire = fun(Key) ->
        Job = job(j, [{if_exists, replace} | ?KEEP]),
        {ok, ok} = ct_outbox:call({?MODULE, Key}, [{timer, t, {in, 0}, [Job]}]),
        element(1, next(j))
    end,
    Five = fun(Fun) -> fun() -> [Fun() || _ <- lists:seq(1, 5)] end end,
    ?assertEqual([], logged("has replaced", Five(fun() -> fail({?MODULE, 1}, Fire(1)) end))),
    ?assertMatch([_], logged("has no if_exists", Five(fun() -> Fire(2) end)))
end).

a_deleted_job_is_no_task(Config) -> on(Config, fun() ->
    Run = monitor(process, start(1, [])),
    ?assertEqual([], logged("use a job", fun() ->
        ok = quorate_server:delete(ct_outbox:server(1)),
        receive {'DOWN', Run, _, _, _} -> ok end
    end))
end).

%% Runs

a_past_delay_is_over(Config) -> on(Config, fun() ->
    Calls = [{sleep, [a, -1]}, {sleep, [b, {in, -?HOUR}]}, {await, [c, #{timeout => -5}]}],
    Run = start(1, ?KEEP),
    ?assertEqual([ok, ok, timeout], do(Run, fun() -> ct_wait:run(Calls) end)),
    finish(Run, fun() -> quorate_server:snooze(-1) end),
    ?assertMatch({_, #{attempt := 1}}, next(j))
end).

a_stream_continues_after_a_saved_step(Config) -> on(Config, fun() ->
    Keep = fun(Event) -> ok = quorate_server:publish(Event, #{keep => true}) end,
    Stream = fun() ->
        [begin Keep(Step), quorate_server:step(Step, fun() -> Keep(inside) end) end
         || Step <- [a, b]],
        Keep(answer)
    end,
    Subscribe = fun() ->
        {ok, _} = quorate_server:subscribe(ct_outbox:server(1), #{replay => true, timeout => 60000})
    end,
    First = start(1, []),
    do(First, Stream),
    ct_job:snooze(First),
    {Second, _} = next(j),
    Subscribe(),
    do(Second, Stream),
    ?assertEqual({ok, {ok, [a, b, answer]}},
                 ct_outbox:call(1, fun() -> quorate_server:kept_events(j) end)),
    ok = await_page([a, b, answer], []),
    ok = quorate_server:unsubscribe(ct_outbox:server(1)),
    Subscribe(),
    ok = await_page([a, b, answer], [])
end).

await_page(Events, Events) ->
    ok;
await_page(Expected, Events) ->
    receive
        {quorate_server, _, {started, j}} -> await_page(Expected, []);
        {quorate_server, _, {kept, j, More}} -> await_page(Expected, Events ++ More);
        {quorate_server, _, {gap, j}} -> await_page(Expected, Events ++ [gap])
    after 60000 -> {shows, Events}
    end.
