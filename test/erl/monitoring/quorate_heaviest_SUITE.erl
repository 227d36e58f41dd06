%% SPDX-License-Identifier: Apache-2.0
%% Which sandboxes of a node are the heaviest.
-module(quorate_heaviest_SUITE).

-include_lib("stdlib/include/assert.hrl").

-export([all/0, suite/0]).
-export([the_heaviest_come_first/1, native_code_hides_no_other_process/1, many_cost_little/1,
         a_full_process_table_ends_only_the_pass/1]).
-export([weigh_beside_native_code/0, weigh_many/1, weigh_without_free_processes/0]).

suite() ->
    [{timetrap, {seconds, 60}}].

all() ->
    [the_heaviest_come_first, native_code_hides_no_other_process, many_cost_little,
     a_full_process_table_ends_only_the_pass].

the_heaviest_come_first(_) ->
    %% 7 has no common divisor with 1000: each weight comes once.
    Rows = [{integer_to_binary(W), W} || N <- lists:seq(1, 1000), W <- [N * 7 rem 1000]],
    Weigh = fun({_, Weight}) -> Weight end,
    ?assertEqual([{integer_to_binary(W), W} || W <- lists:seq(999, 980, -1)],
                 quorate_heaviest:heaviest(Weigh, Rows)),
    ?assertEqual([{<<"1">>, 1}], quorate_heaviest:heaviest(Weigh, [{<<"0">>, 0}, {<<"1">>, 1}])).

native_code_hides_no_other_process(_) ->
    ?assertEqual({15, runs}, on_a_node(weigh_beside_native_code, [])).

%% A look takes its time, and little of a CPU.
many_cost_little(_) ->
    {Known, Ms, TookMs} = on_a_node(weigh_many, [5000]),
    ct:pal("a look at 5,000 sandboxes: ~b ms of a processor in ~b ms", [Ms, TookMs]),
    ?assertEqual(20, Known),
    ?assert(Ms * 8 < TookMs).

%% A crash would be repeated after each restart, and stop the application.
a_full_process_table_ends_only_the_pass(_) ->
    ?assertEqual({none, 15}, on_a_node(weigh_without_free_processes, [], ["+P", "1024"])).

%% Its schedulers are more than those that hang.
on_a_node(Function, Args) ->
    on_a_node(Function, Args, []).

on_a_node(Function, Args, Flags) ->
    {ok, Peer, _} = peer:start_link(#{connection => standard_io, wait_boot => 30000,
                                      args => Flags ++ ["+S", "4", "-pa" | code:get_path()]}),
    Result = peer:call(Peer, ?MODULE, Function, Args, 50000),
    ok = peer:stop(Peer),
    Result.

sandboxes(Count) ->
    ok = quorate_node_table:new(),
    [begin
         Leader = spawn(fun wait/0),
         ok = quorate_node_table:add(integer_to_binary(N), 1, Leader, self()),
         {Leader, spawn(fun() -> group_leader(Leader, self()), wait() end)}
     end || N <- lists:seq(1, Count)].

wait() ->
    receive stop -> ok end.

%% How many of 15 are known, while a process of one of them is in a BIF that never yields.
%% That one has a scheduler for itself: timers of whoever ran there before would hang, too.
weigh_beside_native_code() ->
    Caller = self(),
    _ = spawn_opt(fun() -> Caller ! {weighed, weigh_beside()} end, [link, {scheduler, 1}]),
    receive {weighed, Result} -> Result end.

weigh_beside() ->
    [{Leader, _} | _] = sandboxes(15),
    Some = lists:duplicate(100, binary:copy(<<7>>, 1 bsl 20)),
    Hash = fun(Term) -> apply(erlang, phash, [Term, 1 bsl 32]) end,
    {Us, _} = timer:tc(Hash, [Some]),
    Much = lists:duplicate(5000000 div Us + 1, Some),
    {_, Ref} = spawn_opt(fun() -> group_leader(Leader, self()), Hash(Much) end,
                         [monitor, {scheduler, 4}]),
    receive after 100 -> ok end,
    {ok, _} = quorate_heaviest:start_link(),
    #{memory := Known} = await_lists(),
    {length(Known), receive {'DOWN', Ref, process, _, _} -> ended after 0 -> runs end}.

await_lists() ->
    quorate_ct:await(lists, fun() ->
        case quorate_node_table:take_heaviest() of
            {ok, Lists} -> {true, Lists};
            none -> false
        end
    end).

weigh_without_free_processes() ->
    _ = sandboxes(15),
    {ok, Heaviest} = quorate_heaviest:start_link(),
    _ = await_lists(),
    Crowd = test_crowd:fill_process_table(),
    Heaviest ! look,
    Full = await_pass(Heaviest),
    lists:foreach(fun(Pid) -> true = exit(Pid, kill) end, Crowd),
    [] = lists:filter(fun is_process_alive/1, Crowd),
    Heaviest ! look,
    #{memory := Known} = await_lists(),
    {Full, length(Known)}.

await_pass(Heaviest) ->
    _ = sys:get_state(Heaviest, infinity),
    quorate_node_table:take_heaviest().

weigh_many(Count) ->
    _ = sandboxes(Count),
    _ = erlang:statistics(runtime),
    Began = erlang:monotonic_time(millisecond),
    {ok, _} = quorate_heaviest:start_link(),
    #{memory := Known} = await_lists(),
    {_, Ms} = erlang:statistics(runtime),
    {length(Known), Ms, erlang:monotonic_time(millisecond) - Began}.
