%% SPDX-License-Identifier: Apache-2.0
%% When the read of a tree has to write after all. The node has an embedded member, whose
%% leases outlast a pause.
-module(tree_read_safety_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-include("quorate_test.hrl").
-compile([export_all, nowarn_export_all]).

-import(ct_trees, [call/2, state/1, on_node/2]).

suite() -> [{timetrap, {seconds, 120}}].

all() -> [after_a_failed_write, without_a_lease].

init_per_suite(Config) ->
    Context = quorate_ct:start(?MODULE),
    Leases = #{ttl_owner_ms => 60000, ttl_leader_ms => 65000},
    [{context, Context}, {node, ct_nodes:start(Context, "a", [{settings, Leases}])} | Config].

end_per_suite(Config) -> ct_cluster:stop(Config).

%% Otherwise the read would return what no disk has.
after_a_failed_write(Config) -> on_node(Config, fun() ->
    Pid = create(),
    Read = while_the_member_stands_still(fun() ->
        {error, _} = quorate:call({tree, []}, add, #{timeout => 1000}),
        await_end_of_write(Pid),
        Request = gen_server:send_request(Pid, get),
        ?assertEqual(timeout, gen_server:wait_response(Request, 1000)),
        Request
    end),
    ?assertEqual({reply, 2}, gen_server:receive_response(Read, 30000)),
    ?assertMatch({ok, [#{state := 2}]}, quorate_tree:decode(ct_waits:stored()))
end).

%% Between the end of a lease and the fence, only a write proves that the node is still the owner.
%% The agent stands still, so that it neither renews the lease nor fences the tree.
without_a_lease(Config) -> on_node(Config, fun() ->
    Pid = create(),
    Before = version(),
    ?assertEqual({1, Before}, {gen_server:call(Pid, get, 30000), version()}),
    ok = sys:suspend(quorate_agent),
    {Left, First} = quorate_lease_end:left(),
    try
        ok = quorate_lease_end:clear(),
        ?assertEqual(1, gen_server:call(Pid, get, 30000))
    after
        ok = quorate_lease_end:put(Left, First),
        ok = sys:resume(quorate_agent)
    end,
    ?assert(version() > Before)
end).

%% After the first state only calls save, so no checkpoint repeats a failed write.
create() ->
    Pid = ct_trees:create(ct_plant:server(a, 0), #{tree => true}),
    ?awaitMatch({ok, _, _}, quorate:recover_state(tree)),
    ?assertEqual({1, 1}, {call([], add), state([])}),
    Pid.

version() -> element(3, quorate:recover_state(tree)).

%% The wrapper monitors the process of a write.
await_end_of_write(Wrapper) -> ?awaitMatch({monitors, []}, process_info(Wrapper, monitors)).

while_the_member_stands_still(Fun) ->
    Owner = whereis(quorate_member),
    [{os_pid, OsPid}] = [erlang:port_info(Port, os_pid)
                         || Port <- erlang:ports(),
                            erlang:port_info(Port, connected) =:= {connected, Owner}],
    [] = os:cmd("kill -STOP " ++ integer_to_list(OsPid)),
    try Fun()
    after [] = os:cmd("kill -CONT " ++ integer_to_list(OsPid))
    end.
