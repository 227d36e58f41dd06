%% SPDX-License-Identifier: Apache-2.0
%% The nodes of the groups `local' and `cluster' in suites about subscriptions.
-module(ct_subscriptions).

-export([start/2]).

start(local, Config) ->
    Context = quorate_ct:start(subscriptions),
    Node = quorate_ct:node(Context, "local", #{name => false}),
    _ = ct_nodes:run_application(Node, [{member, local}]),
    true = ct_nodes:await_one([Node]),
    [{context, Context}, {workers, [Node]} | Config];
start(cluster, Config) ->
    Context = quorate_ct:start(subscriptions),
    [Member] = Members = quorate_ct:members(Context, ["q"]),
    Workers = [quorate_ct:worker(Context, Name, Members, #{sandboxes => 1000})
               || Name <- ["a", "b"]],
    _ = [quorate_ct:await_worker(Worker, Member, Worker) || Worker <- Workers],
    true = ct_backup:await_version(hd(Workers), Members),
    [{context, Context}, {workers, Workers} | Config].
