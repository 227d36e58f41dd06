%% SPDX-License-Identifier: Apache-2.0
%% A state that takes longer to cross the links between members than calls wait by default.
%% Each member has a network namespace; the workers are in that of the first one. It takes root,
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
-define(PATIENCE_MS, 90000).

suite() ->
    [{timetrap, {seconds, 180}}].

all() ->
    [it_crosses_once, a_child_restarts_with_it, another_worker_starts_with_it].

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
    [W | _] = ?config(workers, Config),
    Before = received(Config),
    ?assertEqual(?SIZE, quorate_ct:on(W, fun() ->
        {ok, State, _} = quorate:recover_state(?ID, 30000),
        byte_size(State)
    end)),
    Copies = (received(Config) - Before) / ?SIZE,
    ?assert(Copies > 1 andalso Copies < 2.5, Copies).

a_child_restarts_with_it(Config) ->
    {Pid, Owner, _} = owner(Config),
    true = quorate_ct:call(Owner, erlang, exit, [Pid, kill]),
    ?assertEqual(?SIZE, size_of_state(Owner, await_other(Owner, Pid))).

another_worker_starts_with_it(Config) ->
    {Pid, Owner, Other} = owner(Config),
    ok = quorate_ct:kill_node(?config(context, Config), Owner),
    ?assertEqual(?SIZE, size_of_state(Other, await_other(Other, Pid))).

%% Internals

start(Config) ->
    {Context, Net} = {?config(context, Config), ?config(net, Config)},
    _ = [ct_net:start_member(Context, Net, I, ?HOSTS) || I <- ?HOSTS],
    First = #{node => list_to_atom(ct_net:member(1))},
    [W | _] = Workers = [quorate_ct:attach(ct_net:node(Context, Net, Name, 1, ?HOSTS), [First], #{})
                         || Name <- ["w1", "w2"]],
    _ = [quorate_ct:await_worker(W, First, Worker) || Worker <- Workers],
    {ok, #{epoch := Epoch}} = quorate_ct:call(W, quorate, create_sandbox, [?ID, ct_counter:spec()]),
    {ok, _} = quorate_ct:on(W, fun() -> quorate:replicate_state(?ID, Epoch, rand:bytes(?SIZE)) end),
    [true = quorate_ct:await({stored, I}, fun() -> is_stored(W, I) end) || I <- ?HOSTS],
    [ok = test_net:limit(Net, I, ?RATE) || I <- ?HOSTS],
    [{workers, Workers} | Config].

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

owner(Config) ->
    [W | _] = Workers = ?config(workers, Config),
    Pid = await_other(W, undefined),
    {[Owner], [Other]} = lists:partition(fun(#{node := Node}) -> Node =:= node(Pid) end, Workers),
    {Pid, Owner, Other}.

await_other(W, Former) ->
    quorate_ct:await(running, fun() ->
        case quorate_ct:call(W, quorate, sandbox, [?ID]) of
            {ok, #{status := running, pid := Pid}} when Pid =/= Former -> {true, Pid};
            _ -> false
        end
    end, ?PATIENCE_MS).

size_of_state(W, Pid) ->
    quorate_ct:on(W, fun() -> byte_size(ct_counter:get(Pid)) end).
