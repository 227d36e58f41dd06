%% SPDX-License-Identifier: Apache-2.0
%% Measures long jobs. ANSWER_MS (10,000) is the length of a short answer; a long
%% one takes four times as long. Each case prints a line that begins with `bench:'.
-module(jobs_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(test_release, [each/3]).

-define(WAIT_MS, 120000).
-define(STEPS, lists:seq(1, 10)).

suite() -> [{timetrap, {minutes, 10}}].

all() -> [short_answers, long_answers, a_killed_node, cpu_of_a_step].

init_per_testcase(Case, Config) ->
    [{context, quorate_ct:start(Case)}, {file, filename:join(?config(priv_dir, Config), Case)}
     | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

short_answers(Config) -> deploy(number("ANSWER_MS", 10000), [], Config).

long_answers(Config) -> deploy(4 * number("ANSWER_MS", 10000), [{stop_timeout, 60000}], Config).

%% Three nodes with embedded members are replaced. Eight answers begin on each node just before its
%% SIGTERM.
deploy(Ms, Settings, Config) ->
    {Context, File} = {?config(context, Config), ?config(file, Config)},
    Replace = fun(N, {[Oldest | Others] = Nodes, Times}) ->
        [New] = ct_fleet:start(Context, [lists:concat([new, N])], Nodes,
                               [{found, false} | Settings]),
        true = quorate_ct:await(ready, fun() ->
            element(1, ct_fleet:cli(Context, New, ["probe", "ready"])) =:= 0
        end, ?WAIT_MS),
        on(Oldest, fun() -> [answer_here(8 * N + I, Ms, File) || I <- lists:seq(1, 8)] end),
        {Took, ok} = quorate_ct:take_time(fun() -> ct_fleet:stop([Oldest]) end),
        {Others ++ [New], Times ++ [Took]}
    end,
    Old = ct_fleet:form(Context, ["old1", "old2", "old3"], Settings),
    {[Node | _], Times} = lists:foldl(Replace, {Old, []}, [0, 1, 2]),
    ok = await_results(Node, lists:seq(1, 24)),
    say("24 answers of ~b ms in a rolling deployment with ~w: ~b runs; exits after ~w ms",
        [Ms, Settings, length(lines(File)), Times]),
    ?assertEqual(24, length(lines(File))).

a_killed_node(Config) ->
    File = ?config(file, Config),
    [Node, _, #{os_pid := OsPid}] = Nodes =
        ct_fleet:form(?config(context, Config), ["k1", "k2", "k3"], []),
    Keys = lists:seq(1, 100),
    _ = each(fun(Key) ->
                 on(lists:nth(1 + Key rem 3, Nodes),
                    fun() -> call(Key, [{job, j, {?MODULE, ten_steps, [File]}}]) end)
             end, Keys, 20),
    true = quorate_ct:await(halfway, fun() -> length(lines(File)) >= 800 end, ?WAIT_MS),
    quorate_ct:signal(OsPid, "KILL"),
    ok = await_results(Node, Keys),
    Lines = lines(File),
    Executed = [{Key, Step, Run} || {executes, Key, Step, Run} <- Lines],
    Repeated = [Key || {has, Key, Step, Before} <- Lines, {K, S, Run} <- Executed,
                       {K, S} =:= {Key, Step}, Run > Before],
    say("100 jobs of ten steps with a killed node: ~b jobs began again, ~b unfinished steps and ~b "
        "finished steps ran again",
        [length(lists:usort([Key || {_, Key, _, Run} <- Lines, Run > 1])),
         length(Executed) - 1000 - length(Repeated), length(Repeated)]),
    ?assertEqual([], Repeated).

%% The CPU time of the worker and three members, while 50 servers write at once.
cpu_of_a_step(Given) ->
    Config = ct_cluster:workers(["w"], #{}, [], ct_cluster:start(?config(context, Given), Given)),
    [Worker] = ?config(workers, Config),
    true = ct_backup:await_version(Worker, ?config(members, Config)),
    OsPids = [Pid || #{os_pid := Pid} <- [Worker | ?config(members, Config)]],
    Rounds = 10 * number("QUORATE_BENCH_ROUNDS", 3),
    {Plain, Steps} = lists:unzip(tl([on(Worker, fun() -> round_of_writes(OsPids) end)
                                     || _ <- lists:seq(0, Rounds)])),
    [Write, Step] = [1000 * lists:sum(Ms) / (500 * Rounds) || Ms <- [Plain, Steps]],
    say("CPU time of a plain write ~.1f us, of a step ~.1f us: ~.2f times (target: at most 1.5)",
        [Write, Step, Step / Write]).

round_of_writes(OsPids) ->
    Keys = lists:seq(1, 50),
    Measure = fun(Fun, Items) ->
        Before = ct_os:cpu_ms(OsPids),
        _ = each(Fun, Items, 50),
        ct_os:cpu_ms(OsPids) - Before
    end,
    _ = [call(100 + Key, [ct_job:job(Key, [])]) || Key <- Keys],
    Runs = [element(1, ct_job:next(Key)) || Key <- Keys],
    Steps = fun() -> [quorate_server:step(N, fun() -> N end) || N <- ?STEPS] end,
    {Measure(fun(Key) -> [call(Key, add) || _ <- ?STEPS] end, Keys),
     Measure(fun(Run) -> [_ | _] = ct_job:do(Run, Steps) end, Runs)}.

%% The server

init(_) -> {ok, 0}.

handle_call(add, _, Count) -> {reply, ok, Count + 1};
handle_call(Actions, _, State) -> {reply, State, State, Actions}.

handle_async(_, {ok, _}, _) -> {noreply, done}.

answer(Ms, File) ->
    ok = note(File, quorate_server:job()),
    timer:sleep(Ms).

ten_steps(File) ->
    #{key := Key, run := Run} = quorate_server:job(),
    [begin
         ok = quorate_server:step(N, fun() -> note(File, {executes, Key, N, Run}), timer:sleep(500)
                                     end),
         ok = note(File, {has, Key, N, Run})
     end || N <- ?STEPS].

%% Helpers

answer_here(Key, Ms, File) ->
    ok = call(Key, add),
    Move = fun() -> quorate:move_sandbox(quorate_server:id({?MODULE, Key}), node()) end,
    {ok, _} = quorate_ct:retry(moved, [busy, worker_not_ready], Move),
    _ = call(Key, [{job, j, {?MODULE, answer, [Ms, File]}}]),
    true = quorate_ct:await(began, fun() -> length(lines(File)) >= Key end).

call(Key, Request) ->
    Options = #{timeout => 30000, idempotent => Request =:= []},
    {ok, Reply} = quorate_server:call({?MODULE, Key}, Request, Options),
    Reply.

await_results(Node, Keys) ->
    true = quorate_ct:await(results, fun() ->
        on(Node, fun() -> lists:all(fun(Key) -> call(Key, []) =:= done end, Keys) end)
    end, ?WAIT_MS),
    ok.

note(File, Term) ->
    file:write_file(File, list_to_binary(io_lib:format("~w.~n", [Term])), [append, raw]).

lines(File) ->
    case file:consult(File) of
        {ok, Terms} -> Terms;
        {error, _} -> [] % it is missing, or a line is being written
    end.

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

say(Format, Arguments) -> ct:pal("bench: " ++ Format, Arguments).
