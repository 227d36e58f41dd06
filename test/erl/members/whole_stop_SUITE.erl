%% SPDX-License-Identifier: Apache-2.0
%% All nodes of a cluster with embedded members stop gracefully, and start again. Changes that were
%% only in memory are still there.
-module(whole_stop_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(SANDBOXES, 12).
-define(WAIT_MS, 60000).

suite() ->
    [{timetrap, {minutes, 3}}].

all() ->
    [sigterm_to_all_processes, one_node_after_another].

init_per_suite(Config) ->
    [{context, quorate_ct:start(whole_stop)} | Config].

end_per_suite(Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

end_per_testcase(_, Config) ->
    quorate_ct:end_all(?config(context, Config)).

%% As systemd stops a service by default. The member gets time to exit first, which it must not use.
sigterm_to_all_processes(Config) ->
    Context = ?config(context, Config),
    [Node] = ct_fleet:start(Context, ["alone"], []),
    ok = change_in_memory(Node),
    Member = quorate_ct:on(Node, fun() ->
        {links, Links} = process_info(whereis(quorate_member), links),
        hd([OsPid || Port <- Links, is_port(Port), {_, OsPid} <- [erlang:port_info(Port, os_pid)]])
    end),
    "" = os:cmd("kill -TERM " ++ integer_to_list(Member)),
    Until = erlang:monotonic_time(millisecond) + 1000,
    true = quorate_ct:await(head_start, fun() ->
        not quorate_ct:is_os_process(Member) orelse erlang:monotonic_time(millisecond) > Until
    end),
    ok = ct_fleet:stop([Node]),
    [Again] = ct_fleet:start(Context, ["alone"], []),
    assert_kept(Again).

%% The majority ends with the second node, before the third node knows of any stop.
one_node_after_another(Config) ->
    Context = ?config(context, Config),
    Names = ["n1", "n2", "n3"],
    [First | _] = Nodes = ct_fleet:form(Context, Names, [{on_stop, stay}]),
    ok = change_in_memory(First),
    ok = ct_fleet:await_complete(Context, First),
    [ok = ct_fleet:stop([Node]) || Node <- Nodes],
    [Again | _] = ct_fleet:start(Context, Names, [], [{on_stop, stay}]),
    assert_kept(Again).

ids() ->
    [integer_to_binary(N) || N <- lists:seq(1, ?SANDBOXES)].

%% No sandbox moves, so only the stop can save these changes.
change_in_memory(Node) ->
    quorate_ct:on(Node, fun() ->
        ok = quorate:pause_moves(3600000),
        lists:foreach(fun(Id) ->
            {ok, _} = quorate:create_sandbox(Id, ct_ledger:spec(server),
                                             #{checkpoint => #{interval => 3600000},
                                               timeout => ?WAIT_MS}),
            {ok, ok} = quorate:call(Id, {change, {add, Id}}, ?WAIT_MS)
        end, ids())
    end).

assert_kept(Node) ->
    Items = fun(Id) ->
        quorate_ct:await({runs, Id}, fun() ->
            case quorate_ct:call(Node, quorate, call, [Id, get]) of
                {ok, Found} -> {true, Found};
                {error, _} -> false
            end
        end, ?WAIT_MS)
    end,
    ?assertEqual([[Id] || Id <- ids()], lists:map(Items, ids())).
