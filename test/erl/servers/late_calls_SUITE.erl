%% SPDX-License-Identifier: Apache-2.0
%% A call that is still queued when its caller's timeout has passed doesn't run. The servers are on
%% the first worker. The others have started later, so their monotonic clocks differ, and the last
%% has no route cache. This module is also an isolated server.
-module(late_calls_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_server, [call/2, call/3, hold/1, results/1, send_calls/2]).

-define(SHORT_MS, 300).

suite() -> [{timetrap, {seconds, 120}}].

all() ->
    [only_awaited_calls_run, a_retry_keeps_the_turn, a_killed_caller_times_out,
     retrying_clients_are_answered, an_isolated_server].

init_per_suite(Config) ->
    Started = ct_cluster:start(quorate_ct:start(late_calls), Config),
    Attached = ct_cluster:workers(["a", "b", "c"], #{}, [], Started),
    [Owner, _, Uncached] = ?config(workers, Attached),
    ok = quorate_ct:call(Owner, quorate, pause_moves, [3600000]),
    ok = quorate_ct:call(Uncached, persistent_term, put, [quorate_lookup, cluster]),
    Attached.

end_per_suite(Config) -> ct_cluster:stop(Config).

only_awaited_calls_run(Config) -> from_each_worker(Config, fun(Key) ->
    Pid = hold(Key),
    [Patient] = send_calls(Pid, [fun() -> call(Key, {add, patient}) end]),
    ?assertEqual({error, timeout}, call(Key, {add, late}, #{timeout => ?SHORT_MS})),
    ?assertEqual({error, timeout},
                 call(Key, {add, late}, #{timeout => ?SHORT_MS, request_id => true})),
    ok = quorate_server:cast({ct_server, Key}, sent, #{timeout => 2 * ?SHORT_MS}),
    ?assertExit({timeout, _}, gen_server:call(Pid, {add, plain}, 3 * ?SHORT_MS)),
    Pid ! go,
    ?assertEqual([{ok, 2}], results([Patient])),
    ?assertEqual({ok, [plain, {cast, sent}, patient, first]}, call(Key, items))
end).

a_retry_keeps_the_turn(Config) -> from_each_worker(Config, fun(Key) ->
    Pid = hold(Key),
    Id = quorate_server:request_id(),
    {error, timeout} = call(Key, {add, once}, #{timeout => ?SHORT_MS, request_id => Id}),
    Refs = send_calls(Pid, [fun() -> call(Key, {add, other}) end,
                            fun() -> call(Key, {add, once}, #{request_id => Id}) end]),
    pass_time(Key),
    Pid ! go,
    ?assertEqual([{ok, 3}, {ok, 2}], results(Refs)),
    ?assertEqual({ok, [other, once, first]}, call(Key, items))
end).

a_killed_caller_times_out(Config) -> from_each_worker(Config, fun(Key) ->
    Pid = hold(Key),
    Test = self(),
    _ = send_calls(Pid, [fun() ->
                             Test ! {caller, self()},
                             call(Key, {add, late}, #{timeout => ?SHORT_MS})
                         end]),
    receive {caller, Caller} -> exit(Caller, kill) end,
    [pass_time(Key) || _ <- [1, 2]],
    Pid ! go,
    ?assertEqual({ok, [first]}, call(Key, items))
end).

%% They come one after the other, three times as fast as the server answers.
retrying_clients_are_answered(Config) ->
    [Owner, Other, _] = ?config(workers, Config),
    ok = on(Owner, fun() -> place({ct_server, <<"seats">>}, {add, first}) end),
    Runs = on(Other, fun() ->
        Book = fun(_, Items) -> timer:sleep(30), {reply, ok, [run | Items]} end,
        Client = fun Again() ->
            case call(<<"seats">>, {run, Book}, #{timeout => 500}) of
                {ok, ok} -> exit({result, ok});
                {error, timeout} -> Again()
            end
        end,
        _ = results([begin timer:sleep(10), element(2, spawn_monitor(Client)) end
                     || _ <- lists:seq(1, 80)]),
        length(element(2, call(<<"seats">>, items))) - 1
    end),
    ?assertMatch(Count when Count < 120, Runs).

%% Its virtual machine has yet another clock.
an_isolated_server(Config) ->
    [Owner, Other, _] = ?config(workers, Config),
    Server = {?MODULE, 1},
    ok = on(Owner, fun() -> place(Server, {add, first}) end),
    [on(Worker, fun() ->
         Call = fun(Request, Ms) -> quorate_server:call(Server, Request, Ms) end,
         {ok, Before} = Call(items, 30000),
         ok = quorate_server:cast(Server, {sleep, 5 * ?SHORT_MS}),
         ?assertEqual({error, timeout}, Call({add, late}, ?SHORT_MS)),
         ?assertEqual({ok, Before}, Call(items, 30000))
     end) || Worker <- [Owner, Other]].

%% An isolated server

options() -> #{isolation => #{priority => normal}}.

init(_) -> {ok, []}.

handle_call(Request, From, Items) -> ct_server:handle_call(Request, From, Items).

handle_cast({sleep, Ms}, Items) -> timer:sleep(Ms), {noreply, Items}.

%% Helpers

from_each_worker(Config, Fun) ->
    [Owner | _] = Workers = ?config(workers, Config),
    [begin
         Key = integer_to_binary(erlang:unique_integer([positive])),
         ok = on(Owner, fun() -> place({ct_server, Key}, {add, first}) end),
         on(Worker, fun() -> Fun(Key) end)
     end || Worker <- Workers].

place(Server, Request) ->
    {ok, _} = quorate_server:call(Server, Request, 60000),
    Id = quorate_server:id(Server),
    true = quorate_ct:await(moved, fun() ->
        _ = quorate:move_sandbox(Id, node()),
        quorate_lookup:own_child(Id) =/= undefined
    end),
    ok.

pass_time(Key) -> {error, timeout} = call(Key, items, #{timeout => ?SHORT_MS}).
