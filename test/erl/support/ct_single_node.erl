%% SPDX-License-Identifier: Apache-2.0
%% One node, with a member or in local mode, on which each case has its own servers of ct_server.
-module(ct_single_node).
-include_lib("common_test/include/ct.hrl").

-export([start/2, stop/2, on_node/2, configure/1, server/1, id/1, writes/1, sleep/1]).

-import(ct_server, [await_status/2]).

start(Mode, Config) ->
    Context = quorate_ct:start(contract),
    Node = quorate_ct:node(Context, atom_to_list(Mode), #{name => Mode =:= member}),
    _ = ct_nodes:run_application(Node, settings(Mode)),
    [{context, Context}, {node, Node} | Config].

settings(member) -> [];
settings(local) -> [{member, local}].

stop(_, Config) ->
    quorate_ct:stop(?config(context, Config), ?config(priv_dir, Config)).

on_node(Config, Fun) ->
    Case = ?config(test, Config),
    quorate_ct:on(?config(node, Config), fun() ->
        _ = put(test, Case),
        ok = configure(#{}),
        _ = Fun(),
        ok
    end).

%% The servers of each case have its name.
configure(Config) ->
    ct_server:configure(Config#{options => (maps:get(options, Config, #{}))#{name => get(test)}}).

server(Key) -> {ct_server, Key}.

id(Key) -> quorate_server:id(server(Key)).

writes(Key) ->
    {ok, _, {_, Seq}} = quorate:recover_state(id(Key)),
    Seq.

sleep(Key) ->
    ok = quorate:sleep(id(Key)),
    await_status(Key, sleeping).
