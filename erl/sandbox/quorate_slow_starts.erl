%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The trees whose first start has taken over 30 s (quorate_tree_slow_start). Any other start
%% would have failed by then, so a deployment counts it as failed, and the agent no longer lets it
%% delay a stop or a drain.
-module(quorate_slow_starts).

-export([note/2, is_slow/1, list/0]).

-define(ASK_MS, 500).

-spec note(quorate:id(), IsSlow :: boolean()) -> ok.
note(Id, true) ->
    ok = quorate_deployment_table:count(Id, failed_starts),
    WasSlow = is_slow(Id),
    ok = quorate_node_table:put_flag(Id, starts_slowly, true),
    case WasSlow of
        true -> end_if_draining(Id);
        false -> log(Id)
    end;
note(Id, false) ->
    quorate_node_table:put_flag(Id, starts_slowly, false).

%% @doc Such a tree has no state, so it loses nothing if it is killed.
-spec is_slow(quorate:id()) -> boolean().
is_slow(Id) -> quorate_node_table:flag(Id, starts_slowly).

-spec list() -> [quorate:id()].
list() -> lists:sort([Id || #{id := Id} <- quorate_node_table:list(), is_slow(Id)]).

%% Internals

%% The members move only running sandboxes. After a failed start they choose an open worker.
end_if_draining(Id) ->
    Workers = quorate_client:read(quorate, workers, [], #{timeout => ?ASK_MS}),
    case [Sandbox || is_list(Workers), #{name := Name, standing := draining} <- Workers,
                     Name =:= node(), {ok, Sandbox, _} <- [quorate_node_table:sandbox(Id)]] of
        [] ->
            ok;
        [Sandbox] ->
            logger:notice("quorate: the slow first start of tree ~ts is given up, because this "
                          "worker is being drained", [quorate_log:text(Id)]),
            true = exit(Sandbox, kill),
            ok
    end.

log(Id) ->
    logger:warning("quorate: the first start of tree ~ts has taken 30 s, because a child is still "
                   "busy. It gets 15 minutes, but a start with a saved state fails after 30 s. "
                   "Move long work from handle_continue to a task, on the message of "
                   "Quorate.Tree.after_start/1", [quorate_log:text(Id)]).
