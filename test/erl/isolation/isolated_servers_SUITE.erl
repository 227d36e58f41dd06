%% SPDX-License-Identifier: Apache-2.0
%% Isolated servers that run real programs, keep large states, crash in loops or never return.
-module(isolated_servers_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2]).

-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [a_real_program, the_members_are_forbidden, a_saved_state_loads, an_isolated_crash_loop,
     a_slow_crash_loop, a_timer_ends_the_machine, a_timer_ends_the_process, casts_are_limited,
     a_stuck_server_is_deleted, a_deep_configuration_value, an_endless_loop_shows,
     a_stuck_server_keeps_request_ids, starts_take_turns].

init_per_suite(Config) ->
    Context = quorate_ct:start(tenant),
    Members = quorate_ct:members(Context, ["q1"]),
    Cluster = ct_cluster:with(Context, Members, Config),
    Node = quorate_ct:node(Context, "w1", #{args => ["+S", "1"]}),
    [{worker, ct_isolating_workers:attach(Cluster, Node, [])} | Cluster].

end_per_suite(Config) ->
    ct_cluster:stop(Config).

end_per_testcase(_, Config) ->
    there(Config, fun() ->
        _ = persistent_term:erase(ct_isolated_funs),
        lists:foreach(fun(#{id := Id}) -> quorate:stop_sandbox(Id) end, quorate:sandboxes())
    end).

there(Config, Fun) -> ct_isolating_workers:on(?config(worker, Config), Fun).

cli(Config, Args) -> ct_cli:quorate(Config, Args).

call(Key, Request) ->
    quorate_ct:retry(Request, [no_quorum],
                     fun() -> quorate_server:call({ct_isolated_funs, Key}, Request, ?WAIT_MS) end).

id(Key) -> quorate_server:id({ct_isolated_funs, Key}).

%% Programs and states

a_real_program(Config) ->
    ok = there(Config, fun ct_programs:check/0).

the_members_are_forbidden(Config) ->
    there(Config, fun() ->
        ?assertEqual({ok, [{error, forbidden}, {error, forbidden}]},
                     call("api", {run, fun() -> [quorate_config_sync:get(a),
                                                 quorate_config_sync:set(#{a => 1})]
                                       end})),
        1 = ct_isolated:violation(id("api"), api, "config_sync:get")
    end).

%% isolation_bench_SUITE tries all shapes.
a_saved_state_loads(Config) ->
    [?assertMatch({_, Bytes} when Bytes > AtLeast,
                  there(Config, fun() -> ct_shapes:largest(Kind, Shape) end))
     || {Kind, Shape, AtLeast} <- [{server, rows, 3000000}, {plain, text, 700000}]].

%% Crash loops

%% Returns the number of crashes until the worker gives the sandbox up.
crashes(Id, Crash) -> crashes(Id, Crash, running(Id), 1).

crashes(Id, Crash, {Epoch, Pid}, Count) when Count =< 12 ->
    {error, {ended, _}} = Crash(),
    Next = await(restarted, fun() ->
        Now = running(Id),
        Now =/= {Epoch, Pid} andalso {true, Now}
    end),
    case Next of
        {Epoch, _} -> crashes(Id, Crash, Next, Count + 1);
        _ -> Count
    end.

running(Id) ->
    {ok, #{epoch := Epoch, pid := Pid}} = quorate:await_sandbox(Id, #{timeout => ?WAIT_MS}),
    {Epoch, Pid}.

an_isolated_crash_loop(Config) ->
    there(Config, fun() ->
        {ok, ok} = call("loop", {add, kept}),
        Crash = fun() -> call("loop", {run, fun erlang:halt/0}) end,
        ?assertEqual(4, crashes(id("loop"), Crash)),
        {Ms, Crashes} = quorate_ct:take_time(fun() -> crashes(id("loop"), Crash) end),
        ?assertEqual(1, Crashes),
        ?assert(Ms >= 3000),
        ?assertEqual({ok, [kept]}, call("loop", get))
    end).

%% No two crashes are within the period of its limit.
a_slow_crash_loop(Config) ->
    there(Config, fun() ->
        {ok, _} = ct_isolated:create(slow, none, #{restarts => #{max => 1, period => 5}}),
        Crash = fun() ->
                        quorate:call(slow, {run, fun() -> timer:sleep(10), exit(self(), kill) end},
                                     ?WAIT_MS)
                end,
        ?assertEqual([11, 1], [crashes(slow, Crash) || _ <- [1, 2]])
    end).

a_timer_ends_the_machine(Config) ->
    there(Config, fun() ->
        fatal_timer("machine", fun() -> byte_size(binary:copy(<<1>>, 400000000)) end)
    end).

a_timer_ends_the_process(Config) ->
    there(Config, fun() ->
        ok = persistent_term:put(ct_isolated_funs, #{}),
        fatal_timer("process", fun() -> exit(self(), kill), timer:sleep(infinity) end)
    end).

%% The other timers are due before and after it, and fire once.
fatal_timer(Key, Fatal) ->
    Fine = fun() -> rang end,
    {ok, ok} = call(Key, {timers, [{a, Fine}, {b, Fatal}, {c, Fine}]}),
    true = await(only_it_is_left, fun() ->
        case quorate_server:timers({ct_isolated_funs, Key}) of
            {ok, [#{failures := Failures}]} -> Failures > 0;
            _ -> false
        end
    end),
    {ok, Saved, _} = quorate_server:state_at({ct_isolated_funs, Key}, latest),
    ?assertEqual({ok, [{c, rang}, {a, rang}]}, quorate:decode_isolated(Saved)).

%% Servers that don't return

stick(Key) -> {ok, ok} = call(Key, {then, fun() -> receive {quorate_test, release} -> ok end end}).

casts_are_limited(Config) ->
    there(Config, fun() ->
        Cast = fun(N) -> quorate_server:cast({ct_isolated_funs, "casts"}, {add, N}, ?WAIT_MS) end,
        _ = stick("casts"),
        ?assertEqual(lists:duplicate(20, ok) ++ lists:duplicate(10, {error, busy}),
                     lists:map(Cast, lists:seq(1, 30))),
        element(2, running(id("casts"))) ! {quorate_test, release},
        true = await(handled, fun() -> call("casts", get) =:= {ok, lists:seq(20, 1, -1)} end),
        %% Those that it has taken don't count.
        [?assertEqual({ok, {ok, ok}}, {Cast(N), call("casts", {add, N})}) || N <- lists:seq(1, 30)]
    end).

a_stuck_server_is_deleted(Config) ->
    there(Config, fun() ->
        {ok, ok} = call("stuck", {add, gone}),
        _ = stick("stuck"),
        Machine = ct_isolated:os_pid(id("stuck")),
        Waiting = gen_server:send_request(element(2, running(id("stuck"))), get),
        ?assertEqual(ok, quorate_server:delete({ct_isolated_funs, "stuck"}, 8000)),
        ?assertEqual({reply, {error, {ended, deleted}}},
                     gen_server:receive_response(Waiting, ?WAIT_MS)),
        true = await(removed, fun() -> quorate:sandbox(id("stuck")) =:= {error, not_found} end),
        ?assertNot(quorate_ct:is_os_process(Machine)),
        ?assertEqual({ok, []}, call("stuck", get))
    end).

a_stuck_server_keeps_request_ids(Config) ->
    there(Config, fun() ->
        Server = {ct_isolated_funs, "ids"},
        Once = #{request_id => quorate_server:request_id(), timeout => ?WAIT_MS},
        {ok, ok} = quorate_server:call(Server, {add, once}, Once),
        _ = stick("ids"),
        ok = quorate_server:delete(Server, 8000),
        _ = quorate_server:call(Server, {add, once}, Once),
        ?assertEqual({ok, []}, call("ids", get))
    end).

an_endless_loop_shows(Config) ->
    Id = there(Config, fun() ->
        {ok, ok} = call("spins", {then, fun Loop() -> Loop() end}),
        Id = id("spins"),
        true = await(heaviest, fun() ->
            case quorate:heaviest() of
                #{cpu := [#{id := Id, value := Cpu}], memory := [#{id := Id, value := Bytes}]} ->
                    Cpu > 50 andalso Bytes > 5000000;
                _ ->
                    false
            end
        end),
        Id
    end),
    {0, Page, _} = cli(Config, ["top", "--once", "--sort", "cpu"]),
    ?assertMatch({match, _}, re:run(Page, ["CPU\n", Id, " .* \\d+\\.\\d%\n"])),
    there(Config, fun() ->
        _ = quorate:stop_sandbox(Id),
        {Ms, true} = quorate_ct:take_time(fun() ->
            await(stopped, fun() -> quorate:sandbox(Id) =:= {error, not_found} end)
        end),
        ?assertWithin(10000, Ms)
    end).

%% The worker has one scheduler, and so two turns. A busy machine keeps its turn for 2 s.
starts_take_turns(Config) ->
    there(Config, fun() ->
        Began = os:system_time(millisecond),
        Options = #{spec => {?MODULE, start_busy, []}},
        [{ok, _} = ct_isolated:create(Id, #{}, Options) || Id <- [first, second, third]],
        ?assert(ct_isolated:run(third, fun() -> persistent_term:get(began) end) - Began >= 2000)
    end).

start_busy(Context) ->
    ok = persistent_term:put(began, os:system_time(millisecond)),
    _ = spawn(fun Loop() -> Loop() end),
    ct_isolated:start_link(Context).

%% The answer has further levels around the value.
a_deep_configuration_value(Config) ->
    Deep = lists:foldl(fun(_, Inner) -> [Inner] end, leaf, lists:seq(1, 510)),
    {ok, _} = there(Config, fun() -> quorate_config_sync:set(#{deep => Deep}) end),
    Expected = iolist_to_binary([lists:duplicate(510, $[), "\"leaf\""]),
    [begin
         {0, Json, <<>>} = cli(Config, ["config" | Args] ++ ["-o", "json"]),
         ?assertMatch({Args, {_, _}}, {Args, binary:match(Json, Expected)})
     end || Args <- [["list"], ["get", "deep"]]].
