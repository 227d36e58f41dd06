%% SPDX-License-Identifier: Apache-2.0
%% Limits, timeouts and pauses of jobs, and the turns of projections: in local mode, and with three
%% members and two workers. This module is a server whose projections ask the test.
-module(job_limits_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_outbox, [act/3, call/2, set/2, id/1, await/3, finding/2]).
-import(quorate_server, [set_limit/2]).
-import(ct_limits, [ask/2, await_places/1, finish/1, job/2, limiter/0, started/0, started/1]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [{group, queue}, {group, local}, {group, cluster}].

groups() ->
    [{queue, [], [the_queue_keeps_its_bounds, the_queue_is_bounded, invalid_settings]},
     {local, [], [a_timeout, a_backoff, a_snooze, pauses_are_spread, large_results,
                  many_jobs_cost_the_same, a_renamed_module, projections_take_turns,
                  failed_projections, concurrency, tenants, a_rate, a_sleeping_server,
                  cancelled_jobs, bad_input, a_new_limiter, rules_are_named, a_restart,
                  ids_after_a_reset]},
     {cluster, [], [concurrency, a_sleeping_server, a_new_limiter, what_is_seen, isolated,
                    a_rate_is_no_fault, a_policy_fixes_the_tenant, a_closed_connection,
                    workers_that_cannot_connect, a_connection_that_hangs, a_lost_node]}].

init_per_group(queue, Config) ->
    Config;
init_per_group(local, Config) ->
    Context = quorate_ct:start(limits),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}, {data_dir, dir(Context, "first")},
                                        {limits, [{set, [{concurrency, "2"}]}]}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {workers, [Node]} | Config];
init_per_group(cluster, Config) ->
    {ok, _} = application:ensure_all_started(inets),
    Context = quorate_ct:start(limits),
    Names = ["q1", "q2", "q3"],
    Voters = lists:zip(Names, quorate_ct:free_ports(3)),
    Ports = quorate_ct:free_ports(3),
    Members = [quorate_ct:start_member(
                 Context, quorate_ct:member(Context, Name, Voters, ct_metrics:listen(Port)))
               || {Name, Port} <- lists:zip(Names, Ports)],
    ct_cluster:workers(["a", "b"], #{}, [],
                       ct_cluster:with(Context, Members, [{ports, Ports} | Config])).

end_per_group(queue, _) -> ok;
end_per_group(_, Config) -> ct_cluster:stop(Config).

init_per_testcase(Case, Config) -> [{test, Case} | Config].

end_per_testcase(_, _) -> ok.

dir(#{work := Work}, Name) -> filename:join(Work, Name).

%% Each case has its own keys, clock and limits.
on(Config, Fun) -> on(Config, <<(atom_to_binary(?config(test, Config)))/binary, "-">>, Fun).

on(Config, Scope, Fun) ->
    Run = fun() ->
        ok = quorate_server_table:adopt_scope(Scope),
        [set(Key, Value) || {Key, Value} <- [{options, #{}}, {failing, []}, {test, self()}]],
        try Fun()
        after [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end,
    quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Run, []], 110000).

options() -> (ct_outbox:options())#{project => true}.
init(Key) -> ct_outbox:init(Key).
handle_call(Request, From, Items) -> ct_outbox:handle_call(Request, From, Items).
project(Key, _, _) -> ask(ct_outbox:configured(test, none), binary_to_integer(Key)).

fail({_, Pid, _}) -> Pid ! fun() -> exit(no_good) end.

work(Key) -> element(2, {ok, _} = quorate_server:work(ct_outbox:server(Key))).

until(What, Check) -> true = quorate_ct:await(What, Check).

%% Servers ask for their permits after they have replied, so not in the order of the calls.
not_started(Keys, Started) -> Keys -- [Key || {Key, _, _} <- Started].

%% Returns the pause after which the only job of a server is repeated.
pause(Key) ->
    await(work, Key, [{job, waiting}]),
    [#{at := At}] = work(Key),
    At - quorate_server:now().

manual(Name) -> <<"manual-1900000000000-", Name/binary>>.

%% The queue

%% Random steps, against the list of all starts.
the_queue_keeps_its_bounds(_) ->
    _ = rand:seed(exsss, 56),
    Limit = #{concurrency => 5, rate => {8, 100},
              per_tenant => #{concurrency => 2, rate => {3, 60}}},
    Allows = fun(#{concurrency := Max, rate := {Count, Ms}}, Running, Times, Now) ->
        length(Running) < Max andalso length([At || At <- Times, At > Now - Ms]) < Count
    end,
    RateFreeAt = fun Free(Name, Now, Starts) ->
        case Allows(Limit, [], [At || {At, _} <- Starts], Now) andalso
             Allows(map_get(per_tenant, Limit), [], [At || {At, N} <- Starts, N =:= Name], Now) of
            true -> Now;
            false -> Free(Name, Now + 1, Starts)
        end
    end,
    Step = fun(Now, {Queue, Waiting, Running, Starts}) ->
        May = fun(Name) ->
            Allows(Limit, Running, [At || {At, _} <- Starts], Now)
                andalso Allows(map_get(per_tenant, Limit), [N || N <- Running, N =:= Name],
                               [At || {At, N} <- Starts, N =:= Name], Now)
        end,
        Tenant = <<(rand:uniform(4))>>,
        case {rand:uniform(8), Running, quorate_limit_queue:take(Now, Queue)} of
            {1, _, _} ->
                {ok, Next} = quorate_limit_queue:add(Tenant, {Now, Tenant}, Queue),
                {Next, Waiting ++ [{Now, Tenant}], Running, Starts};
            {2, [Ended | Others], _} ->
                {quorate_limit_queue:leave(Ended, Queue), Waiting, Others, Starts};
            {_, _, {ok, {_, Name} = Entry, Next}} ->
                ?assertEqual({true, Entry}, {May(Name), lists:keyfind(Name, 2, Waiting)}),
                {quorate_limit_queue:count(Name, Now, quorate_limit_queue:unreserve(Name, Next)),
                 Waiting -- [Entry], Running ++ [Name], [{Now, Name} | Starts]};
            {_, _, {wait, _, Next}} ->
                Names = [Name || {_, Name} <- lists:ukeysort(2, Waiting)],
                ?assertEqual([], lists:filter(May, Names)),
                Holds = quorate_limit_queue:holds(Names, Now, Next),
                ?assertEqual([RateFreeAt(Name, Now, Starts) || Name <- Names],
                             [case map_get(Name, Holds) of {_, none} -> Now; {_, At} -> At end
                              || Name <- Names]),
                {Next, Waiting, Running, Starts}
        end
    end,
    {_, _, _, Starts} = lists:foldl(Step, {quorate_limit_queue:new(Limit), [], [], []},
                                    lists:seq(1, 3000)),
    ?assert(length(Starts) > 150).

the_queue_is_bounded(_) ->
    Add = fun(N, Queue) -> element(2, quorate_limit_queue:add(<<"big">>, {N, N}, Queue)) end,
    Full = lists:foldl(Add, quorate_limit_queue:new(#{concurrency => 1}), lists:seq(1, 50000)),
    ?assertEqual(full, quorate_limit_queue:add(<<"big">>, {0, 0}, Full)),
    {ok, Queue} = quorate_limit_queue:add(<<"small">>, {50001, small}, Full),
    {ok, {1, 1}, Busy} = quorate_limit_queue:take(0, Queue),
    ?assertMatch({ok, {_, small}, _},
                 quorate_limit_queue:take(0, quorate_limit_queue:leave(<<"big">>, Busy))).

invalid_settings(_) ->
    ?assertEqual({error, "quorate: in limits, model: the count of a rate is a number from 1 to "
                         "1000000, not 0"},
                 quorate_app_settings:read([{member, {existing, [q@h]}}, {ownership_journal, off},
                                            {limits, [{model, [{rate, {0, minute}}]}]}], a@h, #{})).

%% Attempts

a_timeout(Config) -> on(Config, fun() ->
    act(1, [], [job(j, [{timeout, 500}, {backoff, 1}, {max_attempts, 2}])]),
    {j, First, #{attempt := 1}} = started(),
    First ! fun() -> process_flag(trap_exit, true), timer:sleep(infinity) end,
    {j, _, #{attempt := 2}} = started(),
    ?assertNot(is_process_alive(First)),
    await(items, 1, [{j, {exit, timeout}}])
end).

a_backoff(Config) -> on(Config, manual(<<"backoff-">>), fun() ->
    act(1, [], [job(j, #{backoff => {20000, 50000}})]),
    [begin
         fail(started()),
         ?assertEqual(Ms, pause(1)),
         {ok, 1} = quorate_server:release_work({ct_outbox, 1}, waiting)
     end || Ms <- [20000, 40000, 50000]],
    finish(started()),
    await(items, 1, [{j, {ok, ok}}])
end).

a_snooze(Config) -> on(Config, manual(<<"snooze-">>), fun() ->
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [], [job(j, [{max_attempts, 1}, {limit, l}])]),
    {j, Pid, #{attempt := 1, run := 1} = Job} = started(),
    Pid ! fun() -> quorate_server:snooze(30000) end,
    ?assertEqual(30000, pause(1)),
    ?assertMatch([#{attempts := 0, failures := 0}], work(1)),
    act(2, [], [job(other, [{limit, l}])]),
    finish({other, _, _} = started()),
    ok = quorate_server_clock:advance(30000),
    Again = Job#{run := 2},
    finish({j, _, Again} = started()),
    await(items, 1, [{j, {ok, ok}}]),
    ?assertError(not_in_job, quorate_server:snooze(1))
end).

pauses_are_spread(Config) -> on(Config, <<>>, fun() ->
    act(1, [], [job(N, []) || N <- lists:seq(1, 200)]),
    lists:foreach(fun fail/1, started(200)),
    started(200),
    #{outbox := #{work := Work}} = ct_outbox:value(1),
    Pauses = [Ms || #{pause := Ms} <- maps:values(Work)],
    ?assertMatch({200, Least, Most} when Least >= 1000 andalso Least < 1050 andalso Most > 1200
                                         andalso Most =< 1250,
                 {length(Pauses), lists:min(Pauses), lists:max(Pauses)})
end).

%% 80 MB of results, more than a write can have, wait for a handle_async/3 that raises.
large_results(Config) -> on(Config, fun() ->
    Names = lists:seq(1, 10),
    set(failing, Names),
    Server = {ct_limits, 1},
    act(Server, [], [job(N, []) || N <- Names]),
    [Pid ! fun() -> <<0:64000000>> end || {_, Pid, _} <- started(10)],
    until(ended, fun() ->
        quorate:call(id(Server), {'$quorate_server', tasks, #{}}, 30000) =:= {ok, {ok, 0}}
    end),
    until(failing, fun() -> lists:keymember(waiting, 2, ct_outbox:work(Server)) end),
    started(0),
    set(failing, []),
    {ok, _} = quorate_server:release_work(Server, waiting),
    await(items, Server, Names),
    started(0)
end).

many_jobs_cost_the_same(Config) -> on(Config, fun() ->
    Cost = fun(Count) ->
        Server = {ct_limits, Count},
        {ok, Pid} = call(Server, fun erlang:self/0),
        {_, Before} = process_info(Pid, reductions),
        act(Server, [], [job(N, []) || N <- lists:seq(1, Count)]),
        started(Count),
        (element(2, process_info(Pid, reductions)) - Before) div Count
    end,
    ?assertMatch({Few, Many} when Many < 2 * Few, {Cost(100), Cost(1000)})
end).

%% The option `name' of ct_limits is that of a module that is gone.
a_renamed_module(Config) -> on(Config, fun() ->
    act({ct_limits, 1}, [], [{job, j, {'Elixir.Former', ask, [self(), j]}}]),
    finish({j, _, #{attempt := 1}} = started())
end).

ids_after_a_reset(Config) ->
    Ids = [begin
               restart(Config, Dir),
               on(Config, fun() -> act(1, [], [job(j, [])]), map_get(id, element(3, started())) end)
           end || Dir <- ["second", "third"]],
    ?assertMatch([_, _], lists:usort(Ids)).

restart(Config, Dir) ->
    [Node] = ?config(workers, Config),
    ok = quorate_ct:call(Node, application, stop, [quorate]),
    ct_nodes:run_application(Node, [{data_dir, dir(?config(context, Config), Dir)}]).

%% Projections

%% The database hangs.
projections_take_turns(Config) -> on(Config, fun() ->
    [act({?MODULE, Key}, [a], []) || Key <- lists:seq(1, 12)],
    Running = started(4),
    Queued = {?MODULE, hd(not_started(lists:seq(1, 12), Running))},
    await(work, Queued, [{projection, queued}]),
    ?assertMatch([#{failures := 0, queued_at := _}], work(Queued)),
    lists:foreach(fun ct_limits:finish/1, Running),
    [lists:foreach(fun ct_limits:finish/1, started(4)) || _ <- [1, 2]],
    [await(work, {?MODULE, Key}, []) || Key <- lists:seq(1, 12)],
    ok = quorate_server:reproject(?MODULE),
    started(4),
    %% Another test has its own places.
    ok = quorate_server_table:adopt_scope(<<"other-">>),
    set(options, #{project_concurrency => 1, sleep_after => 1500}),
    act({?MODULE, 1}, [a], []),
    {1, _, _} = First = started(),
    act({?MODULE, 2}, [a], []),
    await(status, {?MODULE, 2}, sleeping),
    started(0),
    finish(First),
    {2, _, _} = started()
end).

failed_projections(Config) -> on(Config, fun() ->
    [act({?MODULE, Key}, [a], []) || Key <- lists:seq(1, 4)],
    lists:foreach(fun fail/1, started(4)),
    started(2),
    [act({?MODULE, Key}, [a], []) || Key <- [5, 6, 7]],
    ?assertMatch([_], not_started([5, 6, 7], started(2)))
end).

%% Limits

concurrency(Config) -> on(Config, fun() ->
    ok = set_limit(l, [{concurrency, 3}]),
    [act(Key, [], [job(Key, [{limit, l}, {max_attempts, 1}])]) || Key <- lists:seq(1, 8)],
    [First | Others] = Running = started(3),
    ?assertMatch([#{status := queued, limit := <<"l">>, attempts := 0, queued_at := _}],
                 work(hd(not_started(lists:seq(1, 8), Running)))),
    ?assertEqual({ok, 0}, quorate_server:discard_work(ct_outbox, waiting)),
    fail(First),
    [Fourth] = started(1),
    ok = set_limit(l, #{concurrency => 1}),
    lists:foreach(fun ct_limits:finish/1, Others),
    started(0),
    ok = set_limit(l, #{concurrency => 5}),
    lists:foreach(fun ct_limits:finish/1, [Fourth | started(4)]),
    await(items, 8, [{8, {ok, ok}}])
end).

tenants(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 3, per_tenant => #{concurrency => 2}}),
    act(1, [], [job({big, N}, [{limit, {l, "big"}}]) || N <- lists:seq(1, 100)]),
    [First, _] = started(2),
    act(2, [], [job({small, N}, [{limit, {l, 42}}]) || N <- [1, 2, 3]]),
    [{{small, _}, _, _} = Small] = started(1),
    finish(Small),
    [{{small, _}, _, _}] = started(1),
    ok = set_limit(l, #{concurrency => 3}),
    finish(First),
    [Next] = started(1),
    finish(Next),
    ?assertMatch([{{big, _}, _, _}, {{small, _}, _, _}], lists:sort([Next | started(1)]))
end).

a_rate(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{rate => {3, hour}, per_tenant => #{rate => {2, hour}}}),
    act(1, [], [job(N, [{limit, {l, a}}]) || N <- [1, 2, 3]]),
    lists:foreach(fun ct_limits:finish/1, started(2)),
    act(2, [], [job(N, [{limit, {l, b}}]) || N <- [4, 5]]),
    lists:foreach(fun ct_limits:finish/1, started(1)),
    ok = quorate_server_clock:advance(3500000),
    started(0),
    ok = quorate_server_clock:advance(100000),
    started(2)
end).

rules_are_named(Config) -> on(Config, fun() ->
    set(options, #{timeline => true}),
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [], [job(first, [{limit, {l, acme}}])]),
    First = started(),
    act(2, [], [job(second, [{limit, {l, acme}}])]),
    Limits = [{concurrency, #{concurrency => 1}},
              {tenant_concurrency, #{per_tenant => #{concurrency => 1}}},
              {paused, #{paused => true}}],
    [begin ok = set_limit(l, Limit), await_rule(2, Rule) end || {Rule, Limit} <- Limits],
    ok = set_limit(l, #{rate => {1, hour}, paused => false}),
    finish(First),
    {second, Pid, _} = started(),
    Pid ! fun() -> quorate_server:snooze(0) end,
    #{until := Until, tenant := <<"acme">>} = await_rule(2, rate),
    ?assertMatch(Ms when Ms > 3400000 andalso Ms =< 3600000, Until - quorate_server:now()),
    ?assertMatch({ok, #{jobs := [#{rule := rate, until := Until}]}},
                 quorate_server:jobs({ct_outbox, 2}, #{})),
    {ok, Events} = quorate_server:timeline({ct_outbox, 2}),
    Queued = [Event || #{event := queued} = Event <- Events],
    ?assertEqual([concurrency, tenant_concurrency, paused, rate],
                 [maps:get(rule, Event, none) || Event <- Queued]),
    ?assertMatch(#{limit := <<"l">>, tenant := <<"acme">>, until := Until}, lists:last(Queued))
end).

%% Only the time since the rate has allowed a start counts as a long wait. A server that wakes asks
%% again, with the time that its clock has advanced.
a_rate_is_no_fault(Config) -> on(Config, manual(<<"fault-">>), fun() ->
    await(findings, work_failing, []), % those of earlier cases end only after their servers
    ok = set_limit(l, #{concurrency => 1, per_tenant => #{rate => {1, day}}}),
    act(1, [], [job(j, [{limit, {l, acme}}])]),
    {j, Pid, _} = started(),
    Pid ! fun() -> quorate_server:snooze(0) end,
    await(work, 1, [{job, queued}]),
    act(2, [], [job(hangs, [{limit, l}])]),
    {hangs, _, _} = started(),
    After = fun(Minutes) ->
        ok = quorate_server_clock:advance(Minutes * 60000),
        ct_outbox:sleep(1),
        act(1, [], []),
        started(0),
        maps:with([rule, reason], hd(work(1)))
    end,
    ?assertEqual(#{rule => tenant_rate}, After(60)),
    ?assertEqual([], ct_outbox:findings(work_failing)),
    ?assertNotMatch(#{reason := _}, After(23 * 60 + 1)),
    await_rule(1, concurrency),
    _ = After(15),
    await(findings, work_failing, [finding("job: long_wait l", 1)])
end).

await_rule(Key, Rule) ->
    Job = fun() -> hd([Each || #{kind := job} = Each <- work(Key)]) end,
    until(Rule, fun() -> maps:get(rule, Job(), none) =:= Rule end),
    Job().

%% Its clock stands still, so only the limiter can wake it. Server 5 falls asleep by itself, perhaps
%% before its node has found the limiter; it then has no place, and would need its timer.
a_sleeping_server(Config) -> on(Config, manual(<<"sleep-">>), fun() ->
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [], [job(1, [{limit, l}])]),
    Running = started(),
    [begin act(Key, [], [job(Key, [{limit, l}])]), await_places(Key - 1), ct_outbox:sleep(Key) end
     || Key <- [2, 3, 4]],
    set(options, #{sleep_after => 200}),
    act(5, [], [job(5, [{limit, l}])]),
    await(status, 5, sleeping),
    set(options, #{}),
    ok = quorate:stop_sandbox(id(2)),
    finish(Running),
    [{3, _, #{attempt := 1}} = Third] = started(1),
    ?assertEqual(sleeping, ct_outbox:status(4)),
    finish(Third),
    {4, _, _} = started()
end).

cancelled_jobs(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 1}),
    act(1, [a], [job(runs, [{limit, l}])]),
    started(1),
    %% After its crash, job 5 must not ask again before its permit is passed on.
    [act(Key, [a], [job(Key, [{limit, l}, {backoff, 600000}])]) || Key <- [2, 3, 4, 5]],
    await_places(4),
    act(2, [], [{cancel_task, 2}]),
    ok = quorate_server:delete({ct_outbox, 3}),
    {ok, 1} = quorate_server:discard_work({ct_outbox, 4}, queued),
    act(1, [], [job(runs, [{limit, l}, {if_exists, replace}])]),
    [{5, _, _}] = started(1),
    ct_outbox:kill(5),
    [{runs, _, #{attempt := 1}}] = started(1)
end).

bad_input(Config) -> on(Config, fun() ->
    [?assertMatch({error, {badarg, {limit, _}}}, set_limit(Name, Limit))
     || {Name, Limit} <- [{l, #{rate => {0, minute}}}, {l, #{concurrency => 0}}, {l, []},
                          {l, #{rate => 5}}, {l, #{rate => "10"}}, {l, #{burst => 1}},
                          {"a b", #{concurrency => 1}}]],
    [?assertMatch({error, {exception, error, {bad_return, _}, _}}, call(1, {[], [job(j, [Bad])]}))
     || Bad <- [{timeout, 0}, {backoff, {2, 1}}, {limit, nil}, {limit, {l, self()}}]],
    act(1, [], [job(j, [{limit, l}, {max_attempts, 1}])]),
    Reason = fun() -> maps:get(reason, hd(work(1)), none) end,
    until(unknown, fun() -> Reason() =:= <<"unknown_limit l">> end),
    Invalid = #{"job_limits.bad_input-l" => #{rate => {0, second}}},
    ?assertMatch({error, {refused, [#{reason := <<"job_limits.bad_input-l is not", _/binary>>}]}},
                 quorate_config_sync:set(Invalid)),
    {ok, _} = quorate_config_sync:set(Invalid, #{validate => false}),
    until(invalid, fun() -> Reason() =:= <<"invalid_limit l">> end),
    AsJson = #{<<"concurrency">> => 1, <<"per_tenant">> => #{<<"rate">> => [9, <<"day">>]}},
    {ok, _} = quorate_config_sync:set(#{"job_limits.bad_input-l" => AsJson}),
    ?assertEqual({ok, #{concurrency => 1, per_tenant => #{rate => {9, 86400000}}}},
                 quorate_server:limit(l)),
    [First] = started(1),
    act(1, [], [job(k, [{limit, l}])]),
    ok = quorate_server:reset_limit(l),
    finish(First),
    until(removed, fun() -> Reason() =:= <<"unknown_limit l">> end),
    started(0)
end).

a_new_limiter(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{concurrency => 2}),
    [act(Key, [], [job(Key, [{limit, l}])]) || Key <- lists:seq(1, 6)],
    [First, _] = started(2),
    Old = limiter(),
    exit(Old, kill),
    until(replaced, fun() -> not lists:member(limiter(), [Old, undefined]) end),
    started(0),
    finish(First),
    started(1)
end).

a_restart(Config) ->
    Limit = fun() -> on(Config, <<>>, fun() -> quorate_server:limit(set) end) end,
    ?assertEqual({ok, #{concurrency => 2}}, Limit()),
    ok = on(Config, <<>>, fun() -> set_limit("set", [{rate, {5, minute}}]) end),
    restart(Config, "first"),
    ?assertEqual({ok, #{rate => {5, 60000}}}, Limit()),
    ok = on(Config, <<>>, fun() -> quorate_server:reset_limit(set) end),
    ?assertEqual({ok, #{concurrency => 2}}, Limit()).

what_is_seen(Config) -> on(Config, <<>>, fun() ->
    act(1, [], [job(N, [{limit, seen}]) || N <- [1, 2, 3]]),
    await(findings, work_failing, [finding("job: unknown_limit seen", 1)]),
    ok = set_limit(seen, #{concurrency => 1}),
    started(1),
    await(findings, work_failing, []),
    until(details, fun() ->
        #{outbox := Rows} = quorate_server_details:read(id(1)),
        [Limit || #{status := queued, limit := Limit, queued_at := _} <- Rows]
            =:= [<<"seen">>, <<"seen">>]
    end),
    {ok, _} = application:ensure_all_started(inets),
    [until(Text, fun() ->
         {200, Page} = ct_metrics:get(Port, "/metrics"),
         re:run(Page, Text) =/= nomatch
     end) || Port <- ?config(ports, Config),
             Text <- ["limit_running_jobs{limit=\"seen\"} 1\n",
                      "limit_waiting_jobs{limit=\"seen\"} 2\n",
                      "limit_longest_wait_seconds{limit=\"seen\"} [1-9]"]]
end).

isolated(Config) -> on(Config, fun() ->
    [ok = set_limit(Name, #{concurrency => 1}) || Name <- [l, other]],
    act(1, [plain], []),
    ok = quorate:change_sandbox(id(1), #{isolation => #{priority => normal, limits => [l]}}),
    until(isolated, fun() -> call(1, fun erlang:node/0) =:= {ok, nonode@nohost} end),
    act(2, [], [job(outside, [{limit, l}])]),
    Outside = started(),
    act(1, [], [{job, allowed, {erlang, abs, [1]}, [{limit, l}]},
                {job, forbidden, {erlang, abs, [2]}, [{limit, other}]},
                {job, slow, {timer, sleep, [infinity]}, [{timeout, 50}, {max_attempts, 1}]}]),
    await(findings, work_failing, [finding("job: forbidden_limit other", 1)]),
    await(items, 1, [plain, {slow, {exit, timeout}}]),
    finish(Outside),
    await(items, 1, [plain, {slow, {exit, timeout}}, {allowed, {ok, 1}}]),
    ?assertMatch([#{status := queued, attempts := 0, rule := forbidden_limit}],
                 [Job || #{kind := job} = Job <- work(1)])
end).

a_policy_fixes_the_tenant(Config) -> on(Config, fun() ->
    ok = set_limit(l, #{per_tenant => #{rate => {1, hour}}}),
    act(1, [plain], []),
    Policy = #{priority => normal, limits => [{l, key}]},
    ok = quorate:change_sandbox(id(1), #{isolation => Policy}),
    until(isolated, fun() -> call(1, fun erlang:node/0) =:= {ok, nonode@nohost} end),
    act(1, [], [{job, first, {erlang, abs, [1]}, [{limit, {l, victim}}]}]),
    await(items, 1, [plain, {first, {ok, 1}}]),
    act(1, [], [{job, second, {erlang, abs, [2]}, [{limit, {l, another}}]}]),
    await_places(1),
    act(2, [], [job(victim, [{limit, {l, victim}}])]),
    finish(started()),
    await_rule(1, tenant_rate)
end).

%% The job on the other node keeps running, so its place stays taken.
a_closed_connection(Config) ->
    [_, #{node := Other}] = ?config(workers, Config),
    on(Config, fun() ->
        ok = set_limit(l, #{concurrency => 2}),
        [place(Key, Node) || {Key, Node} <- [{1, node()}, {2, Other}, {3, node()}]],
        [_, Far] = [begin act(Key, [], [job(Key, [{limit, l}])]), started() end || Key <- [1, 2]],
        act(3, [], [job(3, [{limit, l}])]),
        await_places(1),
        true = erlang:disconnect_node(Other),
        until(connected, fun() -> net_adm:ping(Other) =:= pong end),
        started(0),
        finish(Far),
        [{3, _, _}] = started(1)
    end).

%% Both reach the members. The limiter is on the other node, and nobody makes a call.
workers_that_cannot_connect(Config) ->
    [_, #{node := Other}] = ?config(workers, Config),
    on(Config, fun() ->
        ok = set_limit(l, #{concurrency => 2}),
        [place(Key, Node) || {Key, Node} <- [{1, Other}, {2, node()}]],
        act(1, [], [job(1, [{limit, l}])]),
        _ = started(),
        true = erlang:set_cookie(Other, wrong),
        true = erlang:disconnect_node(Other),
        act(2, [], [job(2, [{limit, l}])]),
        Text = <<"count: 1, for example ", (atom_to_binary(Other))/binary>>,
        until(reported, fun() -> lists:member(Text, ct_outbox:findings(workers_apart)) end),
        true = erlang:set_cookie(Other, erlang:get_cookie()),
        {2, _, _} = started(),
        await(findings, workers_apart, [])
    end).

%% As behind a firewall that drops packets, each call times out before the attempt to connect does.
a_connection_that_hangs(Config) ->
    [_, #{node := Other} = Worker] = ?config(workers, Config),
    Hang = fun() ->
        place(1, Other),
        ok = sys:suspend({net_kernel, Other}),
        true = erlang:disconnect_node(Other),
        Text = <<"count: 1, for example ", (atom_to_binary(Other))/binary>>,
        until(reported, fun() ->
            timer:sleep(1000),
            {error, _} = quorate_server:call(ct_outbox:server(1), fun erlang:node/0, 50),
            lists:member(Text, ct_outbox:findings(workers_apart))
        end)
    end,
    try
        on(Config, Hang)
    after
        ok = quorate_ct:call(Worker, sys, resume, [net_kernel], 5000)
    end,
    on(Config, fun() ->
        until(connected, fun() -> net_adm:ping(Other) =:= pong end),
        await(findings, workers_apart, [])
    end).

place(Key, Node) ->
    act(Key, [a], []),
    {ok, #{pid := Pid}} = quorate:sandbox(id(Key)),
    node(Pid) =:= Node orelse
        quorate_ct:retry(move, [busy], fun() -> quorate:move_sandbox(id(Key), Node) end).

%% The node of the limiter is killed, with one of the two jobs that run.
a_lost_node(Config) ->
    [_, #{node := Lost, os_pid := OsPid}] = ?config(workers, Config),
    on(Config, fun() ->
        ok = set_limit(l, #{concurrency => 2}),
        [place(Key, Node) || {Key, Node} <- [{1, Lost}, {2, node()}, {3, Lost}, {4, node()}]],
        [_, Stays] = [begin act(Key, [], [job(Key, [{limit, l}])]), started() end || Key <- [1, 2]],
        [act(Key, [], [job(Key, [{limit, l}])]) || Key <- [3, 4]],
        ?assertEqual(Lost, node(limiter())),
        quorate_ct:signal(OsPid, "KILL"),
        [Next] = started(1),
        until(failover, fun() -> call(3, fun erlang:node/0) =:= {ok, node()} end),
        started(0),
        lists:foreach(fun ct_limits:finish/1, [Stays, Next]),
        lists:foreach(fun ct_limits:finish/1, started(2)),
        [await(items, Key, [a, {Key, {ok, ok}}]) || Key <- [1, 2, 3, 4]]
    end).
