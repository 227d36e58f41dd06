%% SPDX-License-Identifier: Apache-2.0
%% Timers of servers that meet nested calls, resume/2 and refused writes, and periodic timers.
%% No timer is helped by a call.
-module(server_timers_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).
-import(ct_timers, [await_fired/1, call/1, fired/0, id/0, on_node/2, outage/1, set/2, timers/0]).

-define(SERVER, ct_timers).
-define(HOUR, 3600000).

suite() ->
    [{timetrap, {seconds, 90}}].

all() ->
    [{group, member}, {group, local}].

groups() ->
    Cases = [before_a_nested_call, set_by_resume, cancelled_by_resume, a_callback_takes_the_alarm,
             a_deadline_set_again_by_resume, two_timers_end_the_process, slow_timers_and_calls,
             first_saved_by_a_task, resume_keeps_its_job,
             periodic, periodic_wakes_the_server, periodic_after_a_failure, invalid_periods],
    [{member, [], Cases ++ [beside_a_timer_that_cannot_be_saved, a_refused_write_and_sleep,
                            periodic_and_isolated, a_waiting_call_comes_first]},
     {local, [], Cases}].

init_per_group(Mode, Config) ->
    Context = quorate_ct:start(server_timers),
    Node = quorate_ct:node(Context, atom_to_list(Mode), #{name => Mode =:= member}),
    _ = ct_nodes:run_application(Node, [{member, local} || Mode =:= local]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {node, Node} | Config].

end_per_group(Group, Config) -> ct_timers:stop(Group, Config).

init_per_testcase(Case, Config) ->
    [{test, Case} | Config].

end_per_testcase(_, _) ->
    ok.

%% Helpers

%% Makes the calls in one batch, unless the machine is slow.
batch(Requests) ->
    {Test, Scope} = {self(), quorate_server_table:scope()},
    Call = fun(R) -> fun() -> ok = quorate_server_table:adopt_scope(Scope), call(R) end end,
    _ = spawn(Call(fun() -> Test ! {held, self()}, receive go -> ok end end)),
    Pid = receive {held, Held} -> Held end,
    Calls = ct_server:send_calls(Pid, lists:map(Call, Requests)),
    Pid ! go,
    ct_server:results(Calls).

%% Cases

%% The server hangs before a deadline, and restarts after it. A test's clock would hold no timer.
a_waiting_call_comes_first(Config) -> quorate_ct:on(?config(node, Config), fun() ->
    ok = persistent_term:put(?SERVER, #{}),
    Deadline = quorate_server:now() + 2000,
    set({at, Deadline}, silence),
    {ok, Pid} = call(fun erlang:self/0),
    ok = sys:suspend(Pid),
    await(overdue, fun() -> quorate_server:now() > Deadline + 500 end),
    exit(Pid, kill),
    await(restarted, fun() -> not lists:member(quorate_server_table:process(id()), [Pid, none])
                     end),
    set({in, 1}, after_the_heartbeat),
    await_fired([after_the_heartbeat]),
    quorate:stop_sandbox(id())
end).

resume_keeps_its_job(Config) -> on_node(Config, fun() ->
    Job = {job, j, {quorate_server, await, [go]}},
    ok = persistent_term:put(?SERVER, #{resume => [Job]}),
    Info = fun() -> call(fun() -> maps:with([id], quorate_server:job_info(j)) end) end,
    {ok, #{id := _}} = First = Info(),
    await(awaiting, fun() ->
        call(fun() -> map_get(status, quorate_server:job_info(j)) end) =:= {ok, awaiting}
    end),
    outage(1),
    ?assertEqual(First, Info()),
    ?assertMatch({ok, [_]}, quorate_server:work({?SERVER, 1}))
end).

before_a_nested_call(Config) -> on_node(Config, fun() ->
    ?assertEqual([{ok, ok}, {ok, {ok, []}}],
                 batch([[{timer, name, {in, 20}, rang}], fun() -> ct_server:call(1, items) end])),
    await_fired([rang])
end).

%% The timer fires, and then resume/2 has its effect.
set_by_resume(Config) -> on_node(Config, fun() ->
    persistent_term:put(?SERVER, #{resume => [{cancel, name}, {timer, name, {in, ?HOUR}, new}]}),
    set({in, ?HOUR}, old),
    outage(?HOUR + 1),
    await_fired([old]),
    [#{message := new, at := At}] = timers(),
    %% A timer that is not due is replaced.
    outage(?HOUR div 2),
    true = await(replaced, fun() -> map_get(at, hd(timers())) > At end),
    %% The leader's clock is a little ahead.
    set({at, quorate_server:now() + ?HOUR}, early),
    outage(map_get(at, hd(timers())) - quorate_server:now() - 300),
    await_fired([early, old])
end).

%% resume/2 derives the timer from the state: as a time, or as the delay that is left.
a_deadline_set_again_by_resume(Config) -> on_node(Config, fun() ->
    lists:foldl(fun({Again, Late}, Before) ->
        At = quorate_server:now() + ?HOUR,
        set({at, At}, At),
        persistent_term:put(?SERVER, #{resume => [{timer, name, Again(At), At}]}),
        outage(At - quorate_server:now() + Late),
        true = await(fired, fun() -> timers() =:= [] end),
        ?assertEqual([At | Before], fired()),
        [At | Before]
    end, [], [{fun(At) -> {at, At} end, 1}, {fun(At) -> {at, At} end, -300},
              {fun(_) -> {in, 0} end, ?HOUR}])
end).

two_timers_end_the_process(Config) -> on_node(Config, fun() ->
    Kill = fun() -> exit(self(), kill), timer:sleep(infinity) end,
    {ok, ok} = call([{timer, a, {at, 1}, Kill}, {timer, b, {at, 2}, Kill},
                     {timer, c, {at, 3}, rang}]),
    await_fired([rang]),
    ?assertEqual([a, b], lists:sort([Key || #{key := Key, failures := N} <- timers(), N > 0]))
end).

%% A call that arrives during the first timer doesn't wait for the other timers.
slow_timers_and_calls(Config) -> on_node(Config, fun() ->
    {Test, Tag} = {self(), make_ref()},
    Slow = fun() ->
        self() ! {'$gen_call', {Test, Tag}, fun() -> length(fired()) end},
        timer:sleep(110)
    end,
    {ok, ok} = call([{timer, N, {at, N}, Slow} || N <- [1, 2, 3]]),
    ?assertEqual([1, 2, 3], [receive {Tag, Saved} -> Saved end || _ <- [1, 2, 3]])
end).

first_saved_by_a_task(Config) -> on_node(Config, fun() ->
    persistent_term:put(?SERVER, #{options => #{delete_after => ?HOUR}}),
    {ok, ok} = call([{async, task, fun() -> done end}]),
    true = await(saved, fun() -> element(1, quorate_server:state_at({?SERVER, 1}, latest)) =:= ok
                        end),
    ?assertMatch([#{key := '$delete_after'}], timers())
end).

cancelled_by_resume(Config) -> on_node(Config, fun() ->
    set({in, ?HOUR}, old),
    persistent_term:put(?SERVER, #{resume => [{cancel, name}]}),
    outage(2 * ?HOUR),
    true = await(cancelled, fun() -> timers() =:= [] end),
    ?assertEqual([], fired())
end).

a_callback_takes_the_alarm(Config) -> on_node(Config, fun() ->
    Take = fun() -> receive {timeout, _, _} -> ok end end,
    {ok, ok} = call([{timer, name, {in, 20}, rang}, {after_save, Take}]),
    await_fired([rang])
end).

beside_a_timer_that_cannot_be_saved(Config) -> on_node(Config, fun() ->
    {ok, ok} = call([{timer, a, {at, 1}, unsavable}, {timer, b, {at, 2}, rang}]),
    await_fired([rang]),
    ?assertMatch([#{key := a, failures := Failures}] when Failures > 0, timers())
end).

%% The timers pause for longer than `sleep_after'.
a_refused_write_and_sleep(Config) -> on_node(Config, fun() ->
    persistent_term:put(?SERVER, #{options => #{sleep_after => 200}}),
    {ok, ok} = call([{timer, a, {at, 1}, unsavable}, {timer, b, {at, 2}, rang}]),
    await_fired([rang])
end).

periodic(Config) -> on_node(Config, fun() ->
    set({every, ?HOUR}, tick),
    [#{key := name, every := ?HOUR, message := tick, at := First}] = timers(),
    ok = quorate_server_clock:advance(3 * ?HOUR + ?HOUR div 2),
    ?assertEqual([tick, tick, tick], fired()),
    set({every, ?HOUR}, tick),
    ?assertEqual([First + 3 * ?HOUR], [At || #{at := At} <- timers()]),
    outage(100 * ?HOUR),
    await_fired([tick, tick, tick, tick]),
    ?assertEqual([First + 103 * ?HOUR], [At || #{at := At} <- timers()]),
    %% Another payload or period begins a new phase.
    set({every, ?HOUR}, tock),
    ?assertMatch([#{at := At}] when At >= First + 103 * ?HOUR + ?HOUR div 2, timers()),
    set({every, 2 * ?HOUR}, tock),
    ?assertMatch([#{at := At}] when At >= First + 104 * ?HOUR + ?HOUR div 2, timers()),
    set({in, ?HOUR}, once),
    ok = quorate_server_clock:advance(5 * ?HOUR),
    ?assertEqual({[once, tick, tick, tick, tick], []}, {fired(), timers()})
end).

periodic_wakes_the_server(Config) -> on_node(Config, fun() ->
    Epoch = fun() -> quorate:epoch() end,
    persistent_term:put(?SERVER, #{options => #{sleep_after => 100},
                                   resume => [{timer, name, {every, 500}, Epoch}]}),
    {ok, ok} = call([]),
    [#{at := First}] = timers(),
    true = await(three_lives, fun() -> length(lists:usort(fired())) >= 3 end),
    ?assertMatch([#{at := At}] when (At - First) rem 500 =:= 0, timers())
end).

periodic_after_a_failure(Config) -> on_node(Config, fun() ->
    Runs = atomics:new(1, []),
    set({every, ?HOUR}, fun() -> 2 = atomics:add_get(Runs, 1, 1) end),
    [#{at := First}] = timers(),
    ok = quorate_server_clock:advance(?HOUR + ?HOUR div 2),
    ?assertEqual([2], fired()),
    ?assertMatch([#{failures := 0, at := At}] when At =:= First + ?HOUR, timers())
end).

invalid_periods(Config) -> on_node(Config, fun() ->
    [?assertMatch({error, {exception, error, {bad_return, _}, _}},
                  call([{timer, name, {every, Ms}, tick}]))
     || Ms <- [0, -1, 1.5, infinity, 1 bsl 42]]
end).

periodic_and_isolated(Config) -> on_node(Config, fun() ->
    ok = quorate_server_table:adopt_scope(<<>>),
    persistent_term:put(?SERVER, #{options => #{isolation => #{priority => normal}}}),
    set({every, 200}, tick),
    [#{every := 200, at := First}] = timers(),
    true = await(repeated, fun() -> length(fired()) >= 2 end),
    {ok, #{pid := Pid}} = quorate:sandbox(id()),
    true = exit(Pid, kill),
    Count = length(fired()),
    true = await(continued, fun() -> length(fired()) >= Count + 3 end),
    ?assertMatch([#{every := 200, at := At}] when (At - First) rem 200 =:= 0, timers())
end).
