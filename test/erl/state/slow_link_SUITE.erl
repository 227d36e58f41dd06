%% SPDX-License-Identifier: Apache-2.0
%% A state that takes longer to cross the links between members than calls wait by default.
%% Each member has a network namespace; the worker is in that of the first one. It takes root,
%% `ip', `nft' and `tc'; without them the suite is skipped, with the reason, and fails with
%% QUORATE_REQUIRE_NETNS=1.
-module(slow_link_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(HOSTS, [1, 2, 3]).
%% The states of the other two replicas take 6.5 s.
-define(RATE, "16mbit").
-define(SIZE, (6 bsl 20)).
-define(ID, <<"big">>).
-define(PATIENCE_MS, 200000).

suite() ->
    [{timetrap, {seconds, 300}}].

all() ->
    [it_crosses_once, a_child_restarts_with_it, a_new_owner_starts_with_a_copy].

init_per_suite(Config) ->
    case test_net:build("qs" ++ os:getpid(), ?HOSTS) of
        {ok, Net} -> start([{net, Net}, {context, quorate_ct:start(slow_link)} | Config]);
        {error, Why} -> ct_net:skip(Why)
    end.

end_per_suite(Config) ->
    ok = quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)),
    test_net:tear_down(?config(net, Config)).

%% A replica is asked again while its answer is on the way.
it_crosses_once(Config) ->
    W = ?config(worker, Config),
    Before = received(Config),
    ?assertEqual(?SIZE, quorate_ct:on(W, fun() ->
        {ok, State, _} = quorate:recover_state(?ID, 30000),
        byte_size(State)
    end)),
    Copies = (received(Config) - Before) / ?SIZE,
    ?assert(Copies > 1 andalso Copies < 2.5, Copies).

a_child_restarts_with_it(Config) ->
    W = ?config(worker, Config),
    Pid = await_other(W, undefined),
    true = quorate_ct:call(W, erlang, exit, [Pid, kill]),
    ?assertEqual(?SIZE, size_of_state(W, await_other(W, Pid))).

%% First the member recovers the state for its start order, then the worker reads the copy.
a_new_owner_starts_with_a_copy(Config) ->
    W = ?config(worker, Config),
    {ok, _} = quorate_ct:call(W, quorate, restore_copy,
                              [?ID, ?config(copy, Config), #{timeout => ?PATIENCE_MS}],
                              2 * ?PATIENCE_MS),
    ?assertEqual(?SIZE + 1, size_of_state(W, await_other(W, undefined))).

%% Internals

start(Config) ->
    {Context, Net} = {?config(context, Config), ?config(net, Config)},
    _ = [ct_net:start_member(Context, Net, I, ?HOSTS, []) || I <- ?HOSTS],
    First = #{node => list_to_atom(ct_net:member(1))},
    W = quorate_ct:attach(ct_net:node(Context, Net, "w", 1, ?HOSTS), [First], #{}),
    _ = quorate_ct:await_worker(W, First, W),
    {ok, #{epoch := Epoch}} = quorate_ct:call(W, quorate, create_sandbox, [?ID, ct_counter:spec()]),
    {ok, Copy} = quorate_ct:on(W, fun() ->
        rpc:call(maps:get(node, First), conflict_resolver, keep_copy,
                 [?ID, Epoch, rand:bytes(?SIZE + 1), #{}])
    end),
    {ok, _} = quorate_ct:on(W, fun() -> quorate:replicate_state(?ID, Epoch, rand:bytes(?SIZE)) end),
    [true = quorate_ct:await({stored, I}, fun() -> is_stored(W, I) end) || I <- ?HOSTS],
    [ok = test_net:limit(Net, I, ?RATE) || I <- ?HOSTS],
    [{worker, W}, {copy, Copy} | Config].

is_stored(W, I) ->
    Member = list_to_atom(ct_net:member(I)),
    quorate_ct:on(W, fun() ->
        element(1, rpc:call(Member, state_replicator, get_state, [?ID])) =:= ok
    end).

%% Bytes that the first host has got from the others.
received(Config) ->
    Text = os:cmd(["ip netns exec ", test_net:ns(?config(net, Config), 1),
                   " cat /sys/class/net/eth0/statistics/rx_bytes"]),
    list_to_integer(string:trim(Text)).

await_other(W, Former) ->
    quorate_ct:await(running, fun() ->
        case quorate_ct:call(W, quorate, sandbox, [?ID]) of
            {ok, #{status := running, pid := Pid}} when Pid =/= Former -> {true, Pid};
            _ -> false
        end
    end, ?PATIENCE_MS).

size_of_state(W, Pid) ->
    quorate_ct:on(W, fun() -> byte_size(ct_counter:get(Pid)) end).
