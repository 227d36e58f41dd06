%% SPDX-License-Identifier: Apache-2.0
%% A server whose callers wait for the results of its jobs. It counts the jobs that it has begun.
-module(ct_await).
-behaviour(quorate_server).
-compile([export_all, nowarn_export_all]).

-define(CALL_MS, 100000).

configure(Options) -> persistent_term:put(?MODULE, Options).

%% Jobs can wait since cluster version 7.
await_version() ->
    quorate_ct:await(version_7, fun() ->
        [] =/= [Version || #{cluster_version := Version} <- [quorate:status()], Version >= 7]
    end).

id(Key) -> quorate_server:id({?MODULE, Key}).

call(Key, Request) -> call(Key, Request, #{}).

call(Key, Request, Options) ->
    quorate_server:call({?MODULE, Key}, Request, maps:merge(#{timeout => ?CALL_MS}, Options)).

%% Starts a caller, whose job waits for finish/3. ct_server:result/1 returns its answer.
ask(Key, Job, Options) ->
    Given = maps:merge(#{await => true}, Options),
    ct_server:in_background(fun() -> call(Key, {run, Job, []}, Given) end).

%% As ask/3, for a server without other jobs. Returns once the job waits.
start(Key, Options) ->
    Caller = ask(Key, job, Options),
    true = await_jobs(Key, [awaiting]),
    Caller.

await_jobs(Key, Statuses) ->
    quorate_ct:await({Key, lists:usort(Statuses)}, fun() ->
        Statuses =:= [Status || {ok, Jobs} <- [quorate_server:work(id(Key))],
                                #{status := Status} <- Jobs]
    end).

%% handle_async/3 lists what `End' can be.
finish(Key, Job, End) -> act(Key, [{signal, Job, go, End}]).

act(Key, Actions) -> {ok, ok} = call(Key, {act, Actions}, #{idempotent => true}).

%% A workflow that ends by itself.
run(Key, End, Options) ->
    call(Key, {run, job, [{signal, job, go, End}]}, maps:merge(#{await => true}, Options)).

begun(Key) ->
    {ok, Count} = call(Key, begun, #{idempotent => true}),
    Count.

pid(Key) ->
    {ok, #{pid := Pid}} = quorate:await_sandbox(id(Key), #{timeout => ?CALL_MS}),
    Pid.

kill(Key) ->
    Pid = pid(Key),
    true = exit(Pid, kill),
    quorate_ct:await(restarted, fun() -> pid(Key) =/= Pid end).

sleep(Key) ->
    Pid = pid(Key),
    quorate_ct:await(stopped, fun() ->
        not is_process_alive(Pid) orelse begin _ = quorate:sleep(id(Key)), false end
    end).

%% The server

options() -> persistent_term:get(?MODULE, #{}).

init(_) -> {ok, {0, #{}}}.

handle_call({run, Job, Actions}, From, {Count, Callers}) ->
    {noreply, {Count + 1, Callers#{Job => From}},
     [{job, Job, {?MODULE, work, []}, [{on_failure, keep}, {max_attempts, 3}, {backoff, 1}]}
      | Actions]};
handle_call({remind, Ms}, From, State) -> {noreply, State, [{timer, t, {in, Ms}, From}]};
handle_call({act, Actions}, _, State) -> {reply, ok, State, Actions};
handle_call(begun, _, {Count, _} = State) -> {reply, Count, State}.

handle_timer(t, From, State) -> {noreply, State, [{reply, From, rang}]}.

handle_async(Job, {ok, End}, {Count, Callers}) ->
    {From, Others} = maps:take(Job, Callers),
    State = {Count, Others},
    case End of
        {reply, Value} -> {noreply, State, [{reply, From, Value}]};
        {bytes, Size} -> {noreply, State, [{reply, From, <<0:Size/unit:8>>}]};
        {delete, Value} -> {delete, [{reply, From, Value}]};
        {gen_server, Value} -> ok = gen_server:reply(From, Value), {noreply, State};
        {then, Next} -> handle_call({run, Next, []}, From, State);
        silent -> {noreply, State}
    end.

work() ->
    case quorate_server:await(go) of
        {ok, {fail_until, File}} -> {ok, _} = file:read_file(File), {reply, repaired};
        {ok, End} -> End
    end.
