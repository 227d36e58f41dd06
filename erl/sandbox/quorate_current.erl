%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandbox that the calling process belongs to, found by its group leader.
-module(quorate_current).

-export([id/0, epoch/0, write/2]).

%% @doc See {@link quorate:sandbox_id/0}.
-spec id() -> quorate:id().
id() -> element(1, context()).

%% @doc See {@link quorate:epoch/0}.
-spec epoch() -> quorate:epoch().
epoch() -> element(2, context()).

%% @doc See {@link quorate:replicate_state/2}.
-spec write(term(), map()) -> quorate:result(map()).
write(State, Options) ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} ->
            quorate_writer:write(Id, Epoch, State, Options);
        error ->
            case quorate_client:no_member() of
                not_distributed -> {error, not_distributed};
                no_member -> {error, {badarg, not_in_sandbox}}
            end
    end.

%% Internals

context() ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} -> {Id, Epoch};
        error -> error(not_in_sandbox)
    end.
