%% SPDX-License-Identifier: Apache-2.0
%% Workers that run isolated sandboxes, and last as long as a case.
-module(ct_isolating_workers).
-include_lib("common_test/include/ct.hrl").

-export([end_case/2, attach/3, on/2]).

end_case(_, Config) ->
    Client = ?config(client, Config),
    quorate_ct:clear(?config(context, Config), Client, ?config(members, Config),
                     quorate_ct:others(?config(context, Config), Client)).

attach(Config, Node, Settings) ->
    [Member] = ?config(members, Config),
    _ = ct_nodes:run_application(Node, [{member, {existing, [maps:get(node, Member)]}} | Settings]),
    _ = quorate_ct:await_worker(?config(client, Config), Member, Node),
    Node.

on(Worker, Fun) -> quorate_ct:call(Worker, erlang, apply, [Fun, []], infinity).
