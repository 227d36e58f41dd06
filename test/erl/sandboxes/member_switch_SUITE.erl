%% SPDX-License-Identifier: Apache-2.0
%% A sandbox stops while its worker attaches to another member. The attach has listed it as running,
%% and no member is there to take the report.
-module(member_switch_SUITE).
-behaviour(gen_server).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [await/2, call/4, on/2]).

-define(ID, <<"alice">>).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [a_sleep_is_completed, a_finished_child_is_deleted].

init_per_testcase(Case, Given) ->
    Config = ct_cluster:start(quorate_ct:start(Case), ct_cluster:long_leases(), Given),
    Leader = ct_cluster:settled(Config),
    [Home, Follower] = ?config(members, Config) -- [Leader],
    Worker = quorate_ct:worker(?config(context, Config), "w", [Home, Follower, Leader], #{}),
    ok = quorate_ct:load(Worker, [?MODULE]),
    #{node := Name} = Home,
    #{member := Name} = quorate_ct:await_worker(?config(client, Config), Leader, Worker),
    [{worker, Worker}, {home, Home}, {others, [Follower, Leader]} | Config].

end_per_testcase(_, Config) -> ct_cluster:stop(Config).

a_sleep_is_completed(Config) ->
    Worker = ?config(worker, Config),
    Pid = create(Worker),
    ok = call(Worker, quorate, sleep, [?ID]),
    true = await(terminates, fun() -> call(Worker, erlang, whereis, [terminates]) =:= Pid end),
    ok = during_attach(fun() -> Pid ! go end, Config),
    ?awaitMatch({ok, #{status := sleeping}}, call(Worker, quorate, sandbox, [?ID])).

a_finished_child_is_deleted(Config) ->
    Worker = ?config(worker, Config),
    Pid = create(Worker),
    ok = during_attach(fun() -> gen_server:cast(Pid, finish) end, Config),
    ?awaitMatch({error, not_found}, call(Worker, quorate, sandbox, [?ID])).

%% Helpers

create(Worker) ->
    Spec = #{start => {?MODULE, start_link, []}, restart => transient, shutdown => 30000},
    {ok, #{pid := Pid}} = call(Worker, quorate, create_sandbox, [?ID, Spec, #{checkpoint => #{}}]),
    Pid.

%% Kills the worker's member, and pauses the others until `Stop' has ended the sandbox.
during_attach(Stop, Config) ->
    {Context, Worker} = {?config(context, Config), ?config(worker, Config)},
    Paused = [ct_os:member_os_pid(Context, Member) || Member <- ?config(others, Config)],
    lists:foreach(fun(OsPid) -> ok = quorate_ct:signal(OsPid, "STOP") end, Paused),
    ok = quorate_ct:kill_member(Context, ?config(home, Config)),
    true = await(attaches, fun() ->
        on(Worker, fun() ->
            length(quorate_lease:holders(element(2, sys:get_state(quorate_agent)))) > 1
        end)
    end),
    _ = on(Worker, Stop),
    ?awaitMatch(error, call(Worker, quorate_node_table, sandbox, [?ID])),
    lists:foreach(fun(OsPid) -> ok = quorate_ct:signal(OsPid, "CONT") end, Paused).

%% The child

start_link(_) -> gen_server:start_link(?MODULE, [], []).

init([]) ->
    _ = process_flag(trap_exit, true),
    {ok, []}.

handle_call(_, _, State) -> {reply, ok, State}.

handle_cast(finish, State) -> {stop, normal, State}.

terminate(normal, _) ->
    ok;
terminate(_, _) ->
    true = register(terminates, self()),
    receive go -> ok end.
