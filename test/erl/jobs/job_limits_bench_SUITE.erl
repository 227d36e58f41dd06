%% SPDX-License-Identifier: Apache-2.0
%% Measures limits for jobs, with three members and three workers. JOBS (20,000)
%% jobs of 100 ms on as many servers wait for `concurrency => 50'. Each job tells when its function
%% began and ended. Each case prints a line that begins with `bench:'.
-module(job_limits_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(CONCURRENCY, 50).
-define(JOB_MS, 100).
-define(CALLERS, 50).
-define(CAPACITY, #{sandboxes => 100000}).

suite() -> [{timetrap, {minutes, 20}}].

all() -> [steady, another_tenant, with_faults].

init_per_testcase(_, Config) ->
    ct_cluster:workers(["a", "b", "c"], ?CAPACITY, [],
                       ct_cluster:start(quorate_ct:start(limits_bench), Config)).

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

on(Config, Fun) -> quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Fun, []], 1200000).

say(Format, Arguments) -> ct:pal("bench: " ++ Format, Arguments).

jobs() -> list_to_integer(os:getenv("JOBS", "20000")).

steady(Config) ->
    Count = jobs(),
    Runs = on(Config, fun() -> ok = fill(Count), collect(Count, fun() -> ok end) end),
    {Most, Mean} = concurrency(Runs),
    say("~b jobs, concurrency ~b: at most ~b at once, ~.1f on average",
        [Count, ?CONCURRENCY, Most, Mean]),
    ?assert(Most =< ?CONCURRENCY).

%% The limiter's node is killed after a quarter of the jobs, and then the leader changes. Runs that
%% the kill has cut are not counted.
with_faults(Config) ->
    Count = jobs(),
    [_, #{os_pid := OsPid} = Victim, _] = ?config(workers, Config),
    Members = ?config(members, Config),
    #{node := Leader} = quorate_ct:await_leader(?config(client, Config), Members),
    [Next | _] = [Node || #{node := Node} <- Members, Node =/= Leader],
    Fault = fun() ->
        quorate_ct:signal(OsPid, "KILL"),
        quorate_ct:retry(leader, [not_taken_over, busy], fun() ->
            quorate:transfer_leadership(Next)
        end)
    end,
    ok = on(Config, fun() -> quorate_server:set_limit(l, #{concurrency => 1}) end),
    _ = quorate_ct:call(Victim, quorate_limit_sup, client, [{job, <<>>, <<"l">>}]),
    Runs = on(Config, fun() ->
        quorate_ct:await(limiter, fun() -> is_pid(ct_limits:limiter()) end),
        ok = fill(Count),
        collect(Count, Fault)
    end),
    ?assertMatch(#{node := Next}, quorate_ct:await_leader(?config(client, Config), Members)),
    {Most, Mean} = concurrency(Runs),
    say("with a killed node and a leader change: all ~b finished, in ~b runs; at most ~b at once, "
        "~.1f on average", [Count, length(Runs), Most, Mean]),
    ?assert(Most =< ?CONCURRENCY).

%% From the call that adds the job to the start of its function.
another_tenant(Config) ->
    Count = jobs() div 2,
    Delays = on(Config, fun() ->
        ok = fill(Count),
        receive {ran, _, _, _} -> ok end,
        [begin
             Added = os:system_time(microsecond),
             ok = add({other, N}, -N, other, self()),
             receive {ran, {other, N}, Began, _} -> (Began - Added) / 1000 end
         end || N <- lists:seq(1, max(1, Count div 500))]
    end),
    say("beside ~b waiting jobs of one tenant, another tenant's job waits at most ~.1f ms, or ~.2f "
        "times a job's duration", [Count, lists:max(Delays), lists:max(Delays) / ?JOB_MS]).

%% A job that never ends holds the only permit, until all servers have their jobs.
fill(Count) ->
    Collector = self(),
    ok = quorate_server:set_limit(l, #{concurrency => 1}),
    ct_outbox:act({ct_limits, 0}, [], [ct_limits:job(first, [{limit, l}])]),
    First = ct_limits:started(),
    Add = fun(From) -> [add(N, N, big, Collector) || N <- lists:seq(From, Count, ?CALLERS)] end,
    Requests = [erpc:send_request(node(), erlang, apply, [Add, [From]])
                || From <- lists:seq(1, ?CALLERS)],
    lists:foreach(fun erpc:receive_response/1, Requests),
    ok = quorate_server:set_limit(l, #{concurrency => ?CONCURRENCY}),
    ct_limits:finish(First),
    ok.

add(Tag, Key, Tenant, Collector) ->
    Job = {job, j, {ct_limits, timed, [Collector, Tag, ?JOB_MS]}, [{limit, {l, Tenant}}]},
    ct_outbox:act({ct_limits, Key}, [], [Job]).

collect(Count, Fault) ->
    {Seen, Runs} = collect(Count div 4, #{}, []),
    _ = Fault(),
    element(2, collect(Count, Seen, Runs)).

collect(Count, Seen, Runs) when map_size(Seen) >= Count ->
    {Seen, Runs};
collect(Count, Seen, Runs) ->
    receive {ran, Tag, Began, Ended} -> collect(Count, Seen#{Tag => true}, [{Began, Ended} | Runs])
    after 120000 -> error({unfinished, Count - map_size(Seen)})
    end.

%% The average is over the time in which jobs were waiting, which ends with the last start.
concurrency(Runs) ->
    Steps = lists:sort(lists:append([[{Began, 1}, {Ended, -1}] || {Began, Ended} <- Runs])),
    {Levels, 0} = lists:mapfoldl(fun({_, Step}, Level) -> {Level + Step, Level + Step} end, 0,
                                 Steps),
    {{First, _}, {Last, _}} = {lists:min(Runs), lists:max(Runs)},
    {lists:max(Levels),
     lists:sum([min(Ended, Last) - Began || {Began, Ended} <- Runs]) / max(1, Last - First)}.
