%% SPDX-License-Identifier: Apache-2.0
%% The phase `jobs' of test/bench/keys, and its server: lists the failed jobs of the last keys,
%% restarts the node with JOBS failed jobs, and retries them.
-module(keys_jobs).
-export([run/1]).
-export([options/0, init/1, resume/2, handle_call/3, handle_async/3, job/1]).
-import(keys_bench, [row/3]).

-define(LAST, 1000).
-define(CONCURRENCY, 50).
-define(IDLE_MS, 5000).

run(#{keys := Keys} = Filled) ->
    Jobs = list_to_integer(os:getenv("JOBS")),
    ok = on(Filled, fun() ->
        ok = logger:set_primary_config(level, critical), % each failure would be logged
        quorate_server:set_limit(l, #{concurrency => ?CONCURRENCY})
    end),
    fail(Filled, Keys - ?LAST, ?LAST, ?LAST),
    first_page("1,000 failed jobs", Filled),
    {Us, ok} = timer:tc(fun() -> fail(Filled, Keys - Jobs, Jobs - ?LAST, Jobs) end),
    row("failing", "~b more jobs in ~.1f s", [Jobs - ?LAST, Us / 1.0e6]),
    first_page("all failed jobs", Filled),
    Wakes = count(wakes),
    C = restart(Filled),
    timer:sleep(?IDLE_MS),
    [Finding] = findings(C),
    row("after a restart", "~b servers have woken (target: 0); jobs_failed: ~ts",
        [count(wakes) - Wakes, Finding]),
    {Wakes, Jobs} = {count(wakes), failed_servers(C)},
    retry(C, Jobs),
    C.

%% Gives `Count' keys after `First' a failed job, and waits until all servers sleep.
fail(#{nodes := Nodes} = C, First, Count, Total) ->
    _ = servers_load:run(Nodes, 64, Count,
                         fun(I) -> keys_cluster:ask(keys_cluster:key(First + I), fail) end),
    keys_cluster:await(fun() -> failed_servers(C) =:= Total end),
    keys_cluster:await(fun() ->
        #{sandboxes := All, sandboxes_sleeping := Asleep} = on(C, fun quorate:status/0),
        All =:= Asleep
    end),
    keys_cluster:settle(C).

first_page(Title, #{keys := Keys} = C) ->
    List = fun() -> quorate_server:jobs(?MODULE, #{status => [failed, failing]}) end,
    {Us, {ok, #{jobs := Page}}} = on(C, fun() -> timer:tc(List) end),
    row(Title, "the first page of ~b in ~b ms (target: 2,000); ~b % of the keys are evicted",
        [length(Page), Us div 1000, 100 * keys_cluster:sum(sandboxes_evicted, C) div Keys]).

restart(#{nodes := [#{name := [$n | Number]} = Node]} = C) ->
    keys_cluster:kill(Node),
    Next = C#{nodes := [keys_cluster:node(list_to_integer(Number), C)]},
    keys_cluster:await(fun() -> findings(Next) =/= [] end),
    Next.

retry(C, Jobs) ->
    Steps = count(steps),
    Retry = fun() ->
        persistent_term:put(?MODULE, atomics:new(1, [])),
        Progress = fun(#{changed := Count}) -> put(most, max(get(most), Count - count(runs))) end,
        put(most, 0),
        Fix = fun({Module, job, [bug]}) -> {Module, job, [fixed]} end,
        {quorate_server:retry_jobs(?MODULE, #{call => Fix, progress => Progress}), get(most)}
    end,
    {Us, {{ok, #{changed := Jobs}}, Queued}} = timer:tc(fun() -> on(C, Retry) end),
    keys_cluster:await(fun() -> count(results) >= Jobs andalso findings(C) =:= [] end),
    row("retry_jobs", "~b jobs in ~.1f s: ~b runs, ~b repeated steps, ~b beyond the limit of ~b",
        [Jobs, Us / 1.0e6, count(runs), count(steps) - Steps, count(excess), ?CONCURRENCY]),
    row("", "at most ~b had yet to start (target: 1,000, and those that were just starting)",
        [Queued]),
    {Jobs, Steps, 0} = {count(runs), count(steps), count(excess)},
    true = Queued =< 1000 + ?CONCURRENCY.

findings(C) ->
    [Detail || #{findings := Findings} <- [on(C, fun quorate:perform_health_check/0)],
               #{name := jobs_failed, detail := Detail} <- Findings].

failed_servers(C) -> lists:sum([element(1, string:to_integer(Text)) || Text <- findings(C)]).

on(#{nodes := [#{peer := Peer}]}, Fun) -> peer:call(Peer, erlang, apply, [Fun, []], infinity).

%% Counts are the sizes of files, so that they outlive the node.
note(What) -> ok = file:write_file(keys_cluster:path([What]), <<0>>, [append, raw]).
count(What) -> filelib:file_size(keys_cluster:path([What])).

%% The server

options() -> #{on_failure => keep, sleep_after => 500}.

init(Key) -> servers_counter:init(Key).

resume(State, _) ->
    note(wakes),
    {ok, State}.

handle_call(fail, _, State) ->
    {reply, ok, State, [{job, j, {?MODULE, job, [bug]}, #{max_attempts => 1, limit => l}}]};
handle_call(Request, From, State) ->
    servers_counter:handle_call(Request, From, State).

handle_async(j, {ok, ok}, State) ->
    {stop, normal, State, [{after_save, fun() -> note(results) end}]}.

job(bug) ->
    ok = quorate_server:step(a, fun() -> note(steps) end),
    exit(bug);
job(fixed) ->
    note(runs),
    Running = persistent_term:get(?MODULE),
    _ = atomics:add_get(Running, 1, 1) > ?CONCURRENCY andalso note(excess),
    ok = quorate_server:step(a, fun() -> note(steps) end),
    timer:sleep(5),
    atomics:sub(Running, 1, 1).
