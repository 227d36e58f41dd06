%% SPDX-License-Identifier: Apache-2.0
%% Measures jobs that wait. JOBS (100,000) is their number, and IDLE_S (5) how
%% long they are watched while nothing happens. Each case prints lines that begin with `bench:'.
-module(waits_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(test_release, [each/3]).

-define(WAIT_MS, 1800000).
-define(HOUR, 3600000).
-define(WRITE, {quorate_server_writer, write, 4}).
-define(CALLERS, 100). % on each node
-define(SAMPLE, 1000).

suite() -> [{timetrap, {minutes, 100}}].

all() -> [writes_of_a_signal, many_waiting_jobs].

init_per_testcase(Case, Config) ->
    Dir = filename:join(?config(priv_dir, Config), Case),
    ok = file:make_dir(Dir),
    true = os:putenv("WAITS_BENCH_DIR", Dir),
    [{context, quorate_ct:start(Case)} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

writes_of_a_signal(Config) ->
    [Node] = ct_fleet:form(?config(context, Config), ["one"], []),
    Counts = on(Node, fun() ->
        ok = quorate_server:set_limit(some, #{concurrency => 10}),
        [writes(Key, Options, Sleeps)
         || {Key, Options, Sleeps} <- [{1, [], false}, {2, [], true}, {3, [{limit, some}], true}]]
    end),
    say("writes from the signal to the next step: ~b if the server is awake, ~b if it sleeps, ~b "
        "with a limit too (target: at most 2)", Counts),
    ?assert(lists:max(Counts) =< 2).

writes(Key, Options, Sleeps) ->
    call(Key, {job, j, {?MODULE, count_writes, [self()]}, Options}),
    _ = ct_wait:reached({?MODULE, Key}, go),
    _ = Sleeps andalso ct_outbox:sleep({?MODULE, Key}),
    1 = erlang:trace_pattern(?WRITE, true, [call_count]),
    1 = erlang:trace_pattern(?WRITE, restart, [call_count]),
    call(Key, {signal, j, go, ok}),
    Count = receive {call_count, Writes} -> Writes end,
    ok = quorate_server:await_work({?MODULE, Key}, ?WAIT_MS),
    Count.

many_waiting_jobs(Config) ->
    {Context, Count} = {?config(context, Config), number("JOBS", 100000)},
    [First | _] = Old = ct_fleet:form(Context, ["old1", "old2", "old3"], []),
    {FillMs, true} = quorate_ct:take_time(fun() ->
        call_all(Old, Count, {job, j, {?MODULE, wait, []}}),
        await_asleep(First, Count)
    end),
    Before = length(lines(starts)),
    Earliest = on(First, fun() -> earliest_timer(Count) end) - os:system_time(millisecond),
    timer:sleep(1000 * number("IDLE_S", 5)),
    {Awake, _} = awake(First),
    say("~b waiting jobs after ~b ms: ~b servers are awake, ~b have woken, and the earliest timer "
        "is due in ~b hours (targets: 0, 0, more than 1)",
        [Count, FillMs, Awake, length(lines(starts)) - Before, Earliest div ?HOUR]),
    {DeployMs, New} = quorate_ct:take_time(fun() -> deploy(Context, Old) end),
    Woken = length(lines(starts)) - Before,
    {SignalMs, true} = quorate_ct:take_time(fun() ->
        call_all(New, Count, {signal, j, go, ok}),
        await_asleep(hd(New), Count)
    end),
    true = quorate_ct:await(continued, fun() -> length(lines(steps)) >= Count end, ?WAIT_MS),
    Steps = lines(steps),
    say("a rolling deployment of ~b ms has woken ~b servers; after signals for ~b ms, ~b jobs have "
        "continued ~b times (target: once each)",
        [DeployMs, Woken, SignalMs, length(lists:usort(Steps)), length(Steps)]),
    ?assertEqual({0, 0, Count, Count}, {Awake, Woken, length(lists:usort(Steps)), length(Steps)}),
    ?assert(Earliest > ?HOUR).

deploy(Context, Old) ->
    lists:foldl(fun(Name, [Oldest | Others] = Nodes) ->
                        [New] = ct_fleet:start(Context, [Name], Nodes, [{found, false}]),
                        true = quorate_ct:await(ready, fun() ->
                            element(1, ct_fleet:cli(Context, New, ["probe", "ready"])) =:= 0
                        end, ?WAIT_MS),
                        ok = ct_fleet:stop([Oldest]),
                        Others ++ [New]
                end, Old, ["new1", "new2", "new3"]).

%% The server

options() -> #{sleep_after => 1000}.

init(_) -> {ok, new}.

resume(State, #{key := Key}) ->
    ok = note(starts, Key),
    {ok, State}.

handle_call(Action, _, _) -> {reply, ok, open, [Action]}.

handle_async(j, {ok, _}, open) -> {noreply, done}.

wait() ->
    {ok, ok} = quorate_server:await(go, #{timeout => 72 * ?HOUR}),
    note(steps, map_get(key, quorate_server:job())).

count_writes(Test) ->
    {ok, ok} = quorate_server:await(go),
    quorate_server:step(next, fun() -> Test ! erlang:trace_info(?WRITE, call_count) end).

%% Helpers

call(Key, Action) ->
    {ok, ok} =
        quorate_server:call({?MODULE, Key}, Action, #{timeout => 120000, request_id => true}).

call_all(Nodes, Count, Action) ->
    Call = fun(Key) -> call(Key, Action) end,
    Share = fun({First, Node}) ->
        Keys = lists:seq(First, Count, length(Nodes)),
        quorate_ct:call(Node, test_release, each, [Call, Keys, ?CALLERS], ?WAIT_MS)
    end,
    each(Share, lists:enumerate(Nodes), length(Nodes)).

await_asleep(Node, Count) ->
    quorate_ct:await(asleep, fun() -> awake(Node) =:= {0, Count} end, ?WAIT_MS).

awake(Node) ->
    Name = atom_to_binary(?MODULE),
    case quorate_ct:call(Node, quorate, server_modules, []) of
        [#{module := Name, awake := Awake, asleep := Asleep}] -> {Awake, Asleep};
        Other -> Other
    end.

earliest_timer(Count) ->
    lists:min([begin {ok, [#{at := At} | _]} = quorate_server:timers({?MODULE, Key}), At end
               || Key <- lists:seq(1, Count, max(1, Count div ?SAMPLE))]).

note(Name, Key) -> file:write_file(path(Name), <<Key/binary, "\n">>, [append, raw]).

lines(Name) ->
    case file:read_file(path(Name)) of
        {ok, Bytes} -> binary:split(Bytes, <<"\n">>, [global, trim]);
        {error, enoent} -> []
    end.

path(Name) -> filename:join(os:getenv("WAITS_BENCH_DIR"), Name).

number(Name, Default) -> list_to_integer(os:getenv(Name, integer_to_list(Default))).

say(Format, Arguments) -> ct:pal("bench: " ++ Format, Arguments).
