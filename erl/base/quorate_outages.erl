%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc With `postgres_failover', a healthy node ends its sandboxes while the database is away, and
%% before a takeover. Nothing can be saved then, so their next owners would see a crash. The node
%% therefore remembers these sandboxes, and a server that finds an interrupted job asks all nodes.
%%
%% A node that has crashed or is unreachable gives no such answer, since a job may be the cause.
-module(quorate_outages).

-export([add/1, has_ended/2]).

%% The next outage may come before a server has saved anything.
-define(KEPT, 4).
-define(ASK_MS, 1000).

%% @doc Notes the sandboxes that an outage is about to end.
-spec add([{quorate:id(), quorate:epoch(), pid()}]) -> ok.
add([]) -> ok;
add(Running) -> quorate_node_table:add_outage([{Id, Epoch} || {Id, Epoch, _} <- Running], ?KEPT).

%% @doc Returns whether an outage has ended the owner with this epoch.
-spec has_ended(quorate:id(), quorate:epoch()) -> boolean().
has_ended(Id, Epoch) ->
    quorate_node_table:has_outage(Id, Epoch)
        orelse quorate_node_table:is_limited() andalso ask_others(Id, Epoch).

%% Internals

%% A lost host stays connected for a while, so the first `true' ends the wait. Nodes that were slow
%% before are still asked: without their answer, a job could lose its last attempt.
ask_others(Id, Epoch) ->
    Alias = alias(),
    Tasks = [quorate_remote:start(fun() -> Alias ! {Alias, ask(Node, Id, Epoch)} end)
             || Node <- nodes()],
    HasEnded = await_true(Alias, length(Tasks), quorate_deadline:in(?ASK_MS)),
    true = unalias(Alias),
    lists:foreach(fun cancel/1, Tasks),
    ok = flush(Alias),
    HasEnded.

ask(Node, Id, Epoch) ->
    try quorate_remote:erpc(Node, quorate_node_table, has_outage, [Id, Epoch], ?ASK_MS) =:= true
    catch _:_ -> false
    end.

await_true(_, 0, _) ->
    false;
await_true(Alias, Count, Until) ->
    receive {Alias, Answer} -> Answer orelse await_true(Alias, Count - 1, Until)
    after quorate_deadline:left(Until) -> false
    end.

cancel(Task) ->
    try quorate_remote:await(Task, 0)
    catch error:{erpc, timeout} -> ok
    end.

flush(Alias) ->
    receive {Alias, _} -> flush(Alias)
    after 0 -> ok
    end.
