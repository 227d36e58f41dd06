%% SPDX-License-Identifier: Apache-2.0
%% The findings `timers_failing' and `servers_not_loading', with two workers.
-module(server_health_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_count_server, [call/2, id/1, await_status/2]).

suite() ->
    [{timetrap, {seconds, 120}}].

all() ->
    [timers_that_fail, a_state_that_is_not_loaded, a_module_that_is_missing, an_isolated_server].

init_per_suite(Config) ->
    Started = ct_cluster:start(quorate_ct:start(server_health), Config),
    Attached = ct_cluster:workers(["a", "b"], #{}, [], Started),
    ok = on(Attached, fun() -> quorate:pause_moves(3600000) end),
    Attached.

end_per_suite(Config) ->
    ct_cluster:stop(Config).

init_per_testcase(_, Config) ->
    ok = on(Config, fun() -> set(options, #{}) end),
    Config.

end_per_testcase(_, Config) ->
    on(Config, fun ct_count_server:delete_all/0).

on(Config, Fun) ->
    quorate_ct:call(hd(?config(workers, Config)), erlang, apply, [Fun, []], infinity).

workers() -> [Node || #{name := Node} <- quorate:workers()].

set(What, Value) ->
    lists:foreach(fun(Node) -> ok = erpc:call(Node, ct_count_server, set, [What, Value]) end,
                  workers()).

details(Check) ->
    case quorate:perform_health_check() of
        #{findings := Findings} ->
            lists:usort([Detail || #{name := C, detail := Detail} <- Findings, C =:= Check]);
        Error ->
            Error
    end.

await_details(Check, Expected) ->
    Texts = lists:sort([iolist_to_binary([Reason, " in \"", Id, "\""])
                        || {Reason, Id} <- Expected]),
    true = quorate_ct:await({Check, Texts}, fun() -> details(Check) =:= Texts end).

sleep(Key) ->
    true = quorate_ct:await(asleep, fun() ->
        _ = quorate:sleep(id(Key)),
        ct_count_server:status(Key) =:= sleeping
    end).

move(Id) ->
    true = quorate_ct:await(moved, fun() ->
        {ok, #{worker := From}} = quorate:wake(Id),
        element(1, quorate:move_sandbox(Id, hd(workers() -- [From]))) =:= ok
    end).

%% The servers sleep between the attempts. The findings end by a cancellation on another node, a
%% deletion, and a success.
timers_that_fail(Config) ->
    on(Config, fun() ->
        set(options, #{sleep_after => 300}),
        set(timers_fail, true),
        [{ok, ok} = call(Key, {act, [{timer, t, {in, 0}, Payload}]})
         || {Key, Payload} <- [{1, fail}, {2, fail}, {3, ring}]],
        await_details(timers_failing, [{"error: no_good", id(Key)} || Key <- [1, 2, 3]]),
        ok = quorate_server:delete({ct_count_server, 2}),
        move(id(1)),
        {ok, ok} = call(1, {act, [{cancel, t}]}),
        sleep(3),
        await_details(timers_failing, [{"error: no_good", id(3)}]),
        set(timers_fail, false),
        await_details(timers_failing, []),
        true = quorate_ct:await(fired, fun() -> call(3, get) =:= {ok, 101} end)
    end).

a_state_that_is_not_loaded(Config) ->
    on(Config, fun() ->
        set(options, #{vsn => 2}),
        [{ok, ok} = call(Key, stop) || Key <- [1, 2]],
        [true = await_status(Key, sleeping) || Key <- [1, 2]],
        set(loads_fail, true),
        ?assertMatch({error, {exception, _, _, _}}, call(1, get)),
        set(options, #{vsn => 1}),
        ?assertEqual({error, {newer_state, 2, 1}}, call(2, get)),
        await_details(servers_not_loading, [{"error: no_good", id(1)}, {"newer_state", id(2)}]),
        ok = quorate_server:delete({ct_count_server, 2}),
        await_details(servers_not_loading, [{"error: no_good", id(1)}]),
        set(loads_fail, false),
        set(options, #{vsn => 2}),
        ?assertEqual({ok, 1}, call(1, get)),
        await_details(servers_not_loading, [])
    end).

a_module_that_is_missing(Config) ->
    on(Config, fun() ->
        {ok, Defaults} = quorate_server_options:check(#{}),
        Address = #{module => gone, key => <<"1">>, scope => <<>>},
        {Spec, Options} = quorate_server_options:sandbox(Address, Defaults),
        {ok, _} = quorate:create_sandbox(<<"gone/1">>, Spec, Options),
        ?assertEqual({ok, {error, {no_code, gone}}}, quorate:call(<<"gone/1">>, get)),
        await_details(servers_not_loading, [{"no_code: gone", "gone/1"}]),
        ok = quorate:stop_sandbox(<<"gone/1">>),
        await_details(servers_not_loading, [])
    end).

%% Beside it, a timer whose result can't be saved.
an_isolated_server(Config) ->
    on(Config, fun() ->
        {ok, ok} = call(2, {act, [{timer, t, {in, 0}, too_many_timers}]}),
        {ok, 1} = call(1, add),
        ok = quorate:change_sandbox(id(1), #{isolation => #{priority => normal}}),
        Node = {run, fun(_, Count) -> {reply, node(), Count} end},
        true = quorate_ct:await(isolated, fun() -> call(1, Node) =:= {ok, nonode@nohost} end),
        {ok, ok} = call(1, {act, [{timer, t, {in, 0}, fail}]}),
        await_details(timers_failing, [{"error: no_good", id(1)}, {"not_saved: limit", id(2)}]),
        [{ok, ok} = call(Key, {act, [{cancel, t}]}) || Key <- [1, 2]],
        await_details(timers_failing, [])
    end).
