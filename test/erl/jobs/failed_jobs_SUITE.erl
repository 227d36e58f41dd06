%% SPDX-License-Identifier: Apache-2.0
%% Jobs that are kept after their last attempt, and the functions that list and change jobs.
-module(failed_jobs_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, await/3, id/1]).
-import(quorate_server, [jobs/2, retry_jobs/2, fail_jobs/2, discard_jobs/2]).

-define(KEEP, [{on_failure, keep}, {max_attempts, 2}, {backoff, 1}]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, local}, {group, member}, {group, evicted}].

groups() ->
    [{local, [], [a_failed_job_stays, a_missing_function, the_default_of_a_server,
                  a_retry_continues, failing_and_discarding, filters, pages, a_summary, bad_input,
                  a_page_that_fails, a_job_that_has_changed, few_are_queued,
                  a_revert_holds_the_job]},
     {member, [], [a_failed_job_stays, a_retry_continues, pages, a_stale_mark, the_audit_log,
                   isolated]},
     {evicted, [], [both_stores_and_a_restart]}].

init_per_group(local, Config) ->
    Context = quorate_ct:start(failed_jobs),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config];
init_per_group(evicted, Config) ->
    Context = quorate_ct:with_postgres(quorate_ct:start(failed_jobs)),
    Voters = lists:zip(["q1", "q2", "q3"], quorate_ct:free_ports(3)),
    Args = ["--sleeping-max", "0" | ct_cluster:long_leases()],
    Members = [quorate_ct:start_member(Context, quorate_ct:member(Context, Name, Voters, Args))
               || {Name, _} <- Voters],
    Started = ct_cluster:with(Context, Members, Config),
    _ = ct_postgres:await_status(Started, ready),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, hd(Members), Node),
    true = ct_backup:await_version(Node, Members),
    [{node, Node} | Started];
init_per_group(member, Config) ->
    Context = quorate_ct:start(failed_jobs),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Node = quorate_ct:worker(Context, "w", Members, #{}),
    _ = quorate_ct:await_worker(Node, Member, Node),
    true = ct_backup:await_version(Node, Members),
    [{context, Context}, {node, Node} | Config].

end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

on(Config, Fun) ->
    quorate_ct:on(?config(node, Config), fun() ->
        try Fun()
        after
            ct_outbox:set(options, #{}),
            [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).

buggy(Name, Options) -> {job, Name, {ct_job, needs_fix, [bug]}, Options}.

%% Gives each of these servers a failed job with a saved step.
fail(Keys) ->
    [act(Key, [], [buggy(j, ?KEEP)]) || Key <- Keys],
    lists:foreach(fun(Key) -> await(work, Key, [{job, failed}]) end, Keys).

fix({Module, Function, [bug]}) -> {Module, Function, [fixed]}.

listed(Servers, Options) ->
    {ok, #{jobs := Jobs, next := undefined, errors := []}} = jobs(Servers, Options),
    Jobs.

keys(Options) -> [binary_to_integer(Key) || #{key := Key} <- listed(ct_outbox, Options)].

changed({ok, #{changed := Count, errors := [], next := undefined}}) -> Count.

finding(Count) ->
    ?awaitMatch([<<Count:1/binary, " server", _/binary>>], ct_outbox:findings(jobs_failed)).

mark(Key) ->
    {ok, _, Options} = quorate_chain_store:read(id(Key), 0, 5000),
    quorate_server_job_mark:of_options(Options).

a_failed_job_stays(Config) -> on(Config, fun() ->
    act(1, [], [buggy(j, ?KEEP)]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, [#{attempts := 2, reason := <<"bug">>}]}, quorate_server:work(id(1))),
    ?assertEqual(failed, mark(1)),
    ?assertEqual(ok, quorate_server:await_work(id(1), 10000)),
    ct_outbox:sleep(1),
    [?assertEqual({ok, 0}, quorate_server:Function(all, Status))
     || Function <- [release_work, discard_work], Status <- [held, waiting]],
    ?assertEqual({[], sleeping}, {ct_outbox:items(1), ct_outbox:status(1)}),
    act(1, [], [{cancel_task, j}]),
    ?assertEqual([], ct_outbox:work(1)),
    ?awaitMatch(none, mark(1))
end).

a_missing_function(Config) -> on(Config, fun() ->
    act(1, [], [{job, j, {ct_job, renamed, []}, [{on_failure, keep}]}]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, [#{attempts := 1, reason := <<"undef">>}]}, quorate_server:work(id(1)))
end).

the_default_of_a_server(Config) -> on(Config, fun() ->
    ct_outbox:set(options, #{on_failure => keep}),
    act(1, [], [buggy(kept, [{max_attempts, 1}]),
                buggy(handled, [{max_attempts, 1}, {on_failure, handle_async}])]),
    await(work, 1, [{job, failed}]),
    ?assertMatch([{handled, {exit, {bug, _}}}], ct_outbox:items(1))
end).

isolated(Config) -> on(Config, fun() ->
    ct_outbox:set(table, ?config(priv_dir, Config)),
    ct_outbox:isolate(1),
    act(1, [], [buggy(j, ?KEEP)]),
    await(work, 1, [{job, failed}]),
    ?assertMatch({ok, _, #{job_status := {failed, _}}},
                 quorate_chain_store:read(id(1), 0, 5000)),
    ?assertMatch([#{label := <<"j">>, function := <<"ct_job:needs_fix/1">>,
                    error := {'$quorate_isolated', _}}], listed(ct_outbox, #{status => failed})),
    finding(<<"1">>),
    ?assertEqual(1, changed(retry_jobs(ct_outbox, #{call => fun fix/1}))),
    await(items, 1, [plain, {j, {ok, 1}}]),
    correct_a_mark(1)
end).

a_retry_continues(Config) -> on(Config, fun() ->
    act(1, [], [ct_job:job(j, [{on_failure, keep}, {max_attempts, 1}])]),
    Key = fun(Run) -> ct_job:do(Run, fun() -> quorate_server:step(b, fun erlang:error/1) end) end,
    {First, #{id := Id}} = ct_job:next(j),
    one = ct_job:step(First, a, one),
    FirstKey = Key(First),
    ct_job:finish(First, fun() -> error({bug, 7}) end),
    await(work, 1, [{job, failed}]),
    ct_outbox:sleep(1),
    ?assertMatch([#{id := Id, key := <<"1">>, name := j, status := failed, attempts := 1,
                    steps := [a], reason := <<"bug">>, error := {{bug, 7}, [_ | _]},
                    call := {ct_job, run, _}, failed_at := _}], listed(all, #{status => failed})),
    ?assertMatch({ok, #{matched := 1, changed := 0}}, retry_jobs(all, #{dry_run => true})),
    ?assertEqual(sleeping, ct_outbox:status(1)),
    ?assertEqual(1, changed(quorate_server:retry_jobs({ct_outbox, 1}))),
    {Second, #{id := Id, attempt := 1, run := 2}} = ct_job:next(j),
    ?assertEqual({one, FirstKey}, {ct_job:step(Second, a, two), Key(Second)}),
    ct_job:finish(Second, fun() -> done end),
    await(items, 1, [{j, {ok, done}}]),
    ?awaitMatch([], quorate:sandboxes(#{failed_jobs => true, consistency => linearizable}))
end).

failing_and_discarding(Config) -> on(Config, fun() ->
    fail([1, 2]),
    ?assertEqual(1, changed(fail_jobs(id(1), []))),
    ?awaitMatch([{j, {exit, {bug, [_ | _]}}}], ct_outbox:items(1)),
    ?assertEqual(1, changed(discard_jobs({name, <<"ct_outbox">>}, []))),
    ?assertEqual({[], []}, {ct_outbox:work(2), ct_outbox:items(2)}),
    %% A job that pauses can get other arguments too.
    [act(Key, [x], [buggy(j, [{backoff, 3600000}])]) || Key <- [3, 4]],
    ?awaitMatch([3, 4], keys(#{status => waiting})),
    ?assertEqual(0, changed(retry_jobs(all, []))),
    ?assertEqual(1, changed(retry_jobs(id(3), #{status => waiting, call => fun fix/1}))),
    ?assertEqual(1, changed(fail_jobs(id(4), #{status => waiting}))),
    await(items, 3, [x, {j, {ok, 1}}]),
    await(items, 4, [x, {j, {exit, abandoned}}])
end).

filters(Config) -> on(Config, fun() ->
    fail([1]),
    act(2, [], [{job, {invite, 5}, {'Elixir.Shop.Mail', send, [1, a]}, ?KEEP}]),
    act(3, [], [buggy(<<"text">>, [{max_attempts, 1000}, {backoff, {1, 3600000}}])]),
    ?awaitMatch([1, 2], keys(#{status => failed})),
    ?awaitMatch([3], keys(#{status => failing})),
    [#{id := Id} | _] = listed(all, []),
    [?assertEqual({Filter, Keys}, {Filter, keys([Filter])})
     || {Keys, Filters} <-
            [{[1, 2, 3], [{status, [<<"failed">>, failing]}, {older_than, 0}, {name, nil},
                          {newer_than, 3600000}]},
             {[1], [{name, j}, {name, <<"j">>}, {id, Id}, {id, string:lowercase(Id)}]},
             {[2], [{name, invite}, {name, {invite, 5}}, {name, <<":invite">>}, {error, undef},
                    {function, 'Elixir.Shop.Mail'}, {function, <<"Shop.Mail">>},
                    {function, "Shop.Mail.send"}, {function, <<"&Shop.Mail.send/2">>}]},
             {[3], [{name, <<"text">>}]},
             {[1, 3], [{error, <<"bug">>}, {function, fun ct_job:needs_fix/1},
                       {function, {ct_job, needs_fix}}, {function, <<"ct_job:needs_fix/1">>}]},
             {[], [{name, {invite, 6}}, {function, <<"Shop">>}, {function, {ct_job, needs_fix, 2}},
                   {older_than, 3600000}, {newer_than, 0}, {status, held}]}],
        Filter <- Filters]
end).

pages(Config) -> on(Config, fun() ->
    fail(lists:seq(10, 45)),
    act(10, [], [buggy(N, ?KEEP) || N <- lists:seq(1, 9)]),
    ?awaitMatch(45, length(keys(#{status => failed}))),
    All = listed(all, []),
    Pages = fun Pages(Options) ->
        case jobs(ct_outbox, Options) of
            {ok, #{jobs := Last, next := undefined}} -> Last;
            {ok, #{jobs := Page, next := Next}} -> Page ++ Pages(Options#{'after' => Next})
        end
    end,
    [?assertEqual(All, Pages(Options))
     || Options <- [#{limit => 4}, #{limit => 15, status => failed}, #{timeout => 1}]]
end).

a_summary(Config) -> on(Config, fun() ->
    fail([1, 2]),
    act(3, [], [{job, {k, 1}, {ct_job, renamed, []}, [{backoff, 3600000}]}]),
    ?awaitMatch([3], keys(#{status => waiting})),
    ?assertMatch({ok, #{count := 3,
                        groups := [#{module := <<"ct_outbox">>, label := <<"j">>, status := failed,
                                     reason := <<"bug">>, count := 2},
                                   #{label := <<"k">>, status := waiting, count := 1}],
                        functions := [#{count := 2, missing := false},
                                      #{function := <<"ct_job:renamed/0">>, missing := true}]}},
                 jobs(all, #{summary => true}))
end).

bad_input(Config) -> on(Config, fun() ->
    fail([1]),
    [?assertEqual({error, {badarg, What}}, discard_jobs(all, [Option]))
     || {Option, What} <- [{{staus, failed}, {unknown_option, staus}}, {{status, faild}, status},
                           {{status, held}, status}, {{status, []}, status}, {{id, <<"7">>}, id},
                           {{call, fun fix/1}, {unknown_option, call}}, {{function, 1}, function},
                           {{older_than, -1}, older_than}, {{dry_run, yes}, dry_run},
                           {{id, nil}, id}, {{name, undefined}, name}, {{dry_run, nil}, dry_run},
                           {{staus, nil}, {unknown_option, staus}},
                           {{audit, false}, {unknown_option, audit}}]],
    ?assertEqual({error, {badarg, {unknown_option, staus}}}, jobs(all, #{staus => nil})),
    Help = quorate_server:format_error({badarg, {unknown_option, staus}}),
    ?assertMatch({_, _}, binary:match(Help, <<"status">>)),
    ?assertEqual({error, {badarg, {no_module, ct_outbx}}}, retry_jobs(ct_outbx, [])),
    ?assertMatch({ok, #{matched := 0}}, discard_jobs(all, #{name => other, 'after' => nil})),
    ?assertMatch({ok, #{changed := 0, errors := [{_, {exception, error, {bad_call, ok}, _}}]}},
                 retry_jobs(all, #{call => fun(_) -> ok end})),
    ?assertEqual({error, timeout},
                 retry_jobs(id(1), #{call => fun(_) -> timer:sleep(infinity) end})),
    ?assertMatch([#{status := failed, steps := [first]}], listed(all, []))
end).

%% The id in this cursor is too long, so after that server the next page can't be listed.
a_page_that_fails(Config) -> on(Config, fun() ->
    Id = <<"ct_outbox/", (binary:copy(<<"x">>, 5000))/binary>>,
    After = quorate_server_job_query:cursor(Id, binary:copy(<<"0">>, 32)),
    {ok, #{changed := 0, next := Next, errors := Errors}} =
        retry_jobs(ct_outbox, #{'after' => After}),
    ?assertMatch({<<"ct_outbox/">>, {badarg, _}}, lists:last(Errors)),
    ?assertMatch({error, {badarg, _}}, retry_jobs(ct_outbox, #{'after' => Next}))
end).

%% Between the read and the change, one job ends, and the other runs and fails again.
a_job_that_has_changed(Config) -> on(Config, fun() ->
    fail([1, 2]),
    Interfere = fun(Id, Action) ->
        #{call => fun(Call) ->
                          1 = changed(Action(Id, [])),
                          ok = quorate_server:await_work(Id, 30000),
                          fix(Call)
                  end}
    end,
    [?assertMatch({ok, #{matched := 1, changed := 0, skipped := 1}},
                  retry_jobs(Id, Interfere(Id, Action)))
     || {Id, Action} <- [{id(1), fun quorate_server:discard_jobs/2},
                         {id(2), fun quorate_server:retry_jobs/2}]],
    ?assertMatch([#{key := <<"2">>, call := {_, _, [bug]}}], listed(all, []))
end).

%% One job runs and two are queued, until the test lets them end.
few_are_queued(Config) -> on(Config, fun() ->
    ok = quorate_server:set_limit(l, #{concurrency => 1}),
    Keys = lists:seq(1, 6),
    [act(Key, [], [buggy(j, [{limit, l} | ?KEEP])]) || Key <- Keys],
    ?awaitMatch(Keys, keys(#{status => failed})),
    Test = self(),
    Options = #{max_queued => 2, call => fun(_) -> {ct_job, run, [Test, j]} end},
    Operator = spawn(fun() -> retry_jobs(all, Options#{progress => fun(P) -> Test ! P end}) end),
    {First, _} = ct_job:next(j),
    Next = receive #{changed := 3, next := Cursor} -> Cursor end,
    exit(Operator, kill),
    ?assertEqual([2, 3], [length(keys(#{status => Status})) || Status <- [queued, failed]]),
    ?assertMatch({ok, #{changed := 2, next := <<_/binary>>}},
                 retry_jobs(all, Options#{'after' => Next, timeout => 1})),
    ?assertEqual(1, changed(retry_jobs(all, Options))),
    ct_job:finish(First, fun() -> done end),
    [ct_job:finish(element(1, ct_job:next(j)), fun() -> done end) || _ <- tl(Keys)],
    [await(items, Key, [{j, {ok, done}}]) || Key <- Keys]
end).

a_revert_holds_the_job(Config) -> on(Config, fun() ->
    ct_outbox:set(options, #{history => true}),
    fail([1]),
    act(1, [with_the_job], []),
    {ok, [Version | _]} = quorate_server:history({ct_outbox, 1}),
    1 = changed(retry_jobs(all, #{call => fun fix/1})),
    await(items, 1, [with_the_job, {j, {ok, 1}}]),
    ok = quorate_server:revert({ct_outbox, 1}, Version),
    await(work, 1, [{job, held}]),
    ?assertEqual(0, changed(retry_jobs(id(1), #{status => [failed, failing, waiting]}))),
    ?assertEqual({ok, 1}, quorate_server:release_work(all)),
    ?assertMatch([#{steps := [first]}], listed(all, #{status => failed})),
    ok = quorate_server:revert({ct_outbox, 1}, Version),
    await(work, 1, [{job, held}]),
    ?assertEqual({ok, 0}, quorate_server:discard_work(all)),
    ?assertMatch([#{steps := [first]}], listed(all, #{status => failed}))
end).

%% As after a crash between a write and the removal of the mark.
a_stale_mark(Config) -> on(Config, fun() ->
    act(1, [], [buggy(j, ?KEEP)]),
    ?awaitMatch(1, changed(discard_jobs(all, []))),
    correct_a_mark(1),
    ct_outbox:sleep(1),
    correct_a_mark(1)
end).

correct_a_mark(Key) ->
    ?awaitMatch([], ct_outbox:findings(jobs_failed)),
    {ok, #{epoch := Epoch}} = quorate:sandbox(id(Key)),
    Mark = fun(By) -> quorate:change_sandbox(id(Key), #{job_status => {failed, By}}) end,
    ?assertMatch({error, _}, Mark(Epoch - 1)),
    ok = Mark(Epoch),
    finding(<<"1">>),
    ?assertEqual(0, changed(retry_jobs(all, []))),
    ?awaitMatch([], ct_outbox:findings(jobs_failed)).

the_audit_log(Config) -> on(Config, fun() ->
    fail([1]),
    1 = changed(discard_jobs(ct_outbox, #{function => ct_job})),
    Words = string:lexemes(<<"ct_outbox/, action=discard changed=1 filter=function:ct_job">>, " "),
    ?awaitMatch([_], [Text || #{function := <<"quorate:announce_action">>, result := <<"ok">>,
                                arguments := Text} <- quorate:audit_log(),
                              Words -- string:lexemes(Text, " ") =:= []]),
    [0 = changed(discard_jobs(all, #{name => Name}))
     || Name <- [<<"private">>, {<<"private">>, 1}, {invite, <<"private">>}]],
    _ = quorate_client:once(quorate, change_jobs, [#{do => <<"fail">>, name => <<"private">>}],
                            30000),
    Logged = fun(Part) -> [Text || #{arguments := Text} <- quorate:audit_log(),
                                   binary:match(Text, Part) =/= nomatch] end,
    ?awaitMatch([_, _], Logged(<<"name:invite">>)),
    ?awaitMatch([_], Logged(<<"name=(hidden)">>)),
    ?assertEqual([], Logged(<<"private">>))
end).

%% The keys 1 to 3 are on the members, and 4 to 6 in PostgreSQL. 3 and 6 have no failed job.
both_stores_and_a_restart(Config) ->
    {Context, Members, Node} =
        {?config(context, Config), ?config(members, Config), ?config(node, Config)},
    Check = fun() ->
        ?awaitMatch(#{sandboxes := 6, sandboxes_evicted := 6}, quorate:status()),
        finding(<<"4">>),
        ?assertEqual([id(Key) || Key <- [1, 2, 4, 5]],
                     [Id || #{id := Id} <- ?awaitMatch([_ | _], quorate:sandboxes(
                                                                  #{failed_jobs => true}))]),
        ?assertEqual([1, 2, 4, 5], keys(#{status => failed})),
        ?assertMatch(#{sandboxes_evicted := 6}, quorate:status())
    end,
    quorate_ct:on(Node, fun() ->
        [begin ct_outbox:set(options, #{store => Store}), fail(Keys) end
         || {Store, Keys} <- [{members, [1, 2, 3]}, {postgres, [4, 5, 6]}]],
        ct_outbox:set(options, #{}),
        [ct_outbox:sleep(Key) || Key <- lists:seq(1, 6)],
        ?awaitMatch(#{sandboxes_evicted := 6}, quorate:status()),
        [1 = changed(discard_jobs(id(Key), [])) || Key <- [3, 6]],
        [ct_outbox:sleep(Key) || Key <- [3, 6]],
        Check()
    end),
    ?assertEqual(<<"2">>, ct_database:sql(Config, "SELECT count(*) FROM quorate.evicted WHERE "
                                                  "position('job_status'::bytea IN item) > 0")),
    [0 = quorate_ct:stop_member(Context, Member, "TERM") || Member <- Members],
    _ = quorate_ct:settled(Node, [quorate_ct:start_member(Context, Member) || Member <- Members]),
    _ = quorate_ct:await_worker(Node, hd(Members), Node),
    on(Config, fun() ->
        Check(),
        ?assertEqual(4, changed(retry_jobs(all, #{call => fun fix/1}))),
        [await(items, Key, [{j, {ok, 1}}]) || Key <- [1, 2, 4, 5]],
        ?awaitMatch([], ct_outbox:findings(jobs_failed))
    end).
