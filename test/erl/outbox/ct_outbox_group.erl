%% SPDX-License-Identifier: Apache-2.0
%% The nodes of the groups `local' and `cluster' in suites about jobs and the outbox.
-module(ct_outbox_group).
-include_lib("common_test/include/ct.hrl").

-export([start/2, stop/2, on/2]).

-import(ct_outbox, [set/2]).

start(local, Config) ->
    Context = quorate_ct:start(outbox),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {workers, [Node]} | Config];
start(cluster, Config) ->
    ct_cluster:workers(["a", "b"], #{}, [], ct_cluster:start(quorate_ct:start(outbox), Config)).

stop(_, Config) -> ct_cluster:stop(Config).

%% Each case has its own keys, clock and table.
on(Config, Fun) ->
    Scope = <<(atom_to_binary(?config(test, Config)))/binary, "-">>,
    Table = filename:join(maps:get(work, ?config(context, Config)), ?config(test, Config)),
    ok = file:make_dir(Table),
    quorate_ct:on(hd(?config(workers, Config)), fun() ->
        ok = quorate_server_table:put_scope(self(), Scope),
        [set(Key, Value) || {Key, Value} <- [{options, #{}}, {failing, []}, {open, false},
                                             {table, Table}]],
        try Fun()
        after [quorate:stop_sandbox(Id) || #{id := Id} <- quorate:sandboxes()]
        end
    end).
