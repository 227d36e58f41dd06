%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The sandbox that the calling process belongs to, found by its group leader.
-module(quorate_current).

-export([id/0, epoch/0, write/2, write/4, save/2, change_timers/1, receive_timers/0]).

%% @doc See {@link quorate:sandbox_id/0}.
-spec id() -> quorate:id().
id() -> element(1, context()).

%% @doc See {@link quorate:epoch/0}.
-spec epoch() -> quorate:epoch().
epoch() -> element(2, context()).

%% @doc See {@link quorate:replicate_state/2}.
-spec write(term(), map()) -> quorate:result(map()).
write(State, Options) ->
    in_sandbox(fun(Id, Epoch) -> write(Id, Epoch, State, Options) end).

%% @doc See {@link quorate:replicate_state/4}. A tree could not start with such a state.
-spec write(quorate:any_id(), quorate:epoch(), term(), map()) -> quorate:result(map()).
write(Id, Epoch, State, Options) ->
    case quorate_node_table:is_tree(Id) of
        true -> {error, {badarg, {tree, replicate_state}}};
        false -> quorate_writer:write(Id, Epoch, State, Options)
    end.

%% @doc See {@link quorate:save_state/2}. The epoch is that of the calling process, never one that
%% was looked up: a former owner would write under its successor's.
-spec save(quorate:any_id(), term()) -> quorate:result(map()).
save(Given, State) ->
    case {quorate_node_table:id(Given), quorate_node_table:context(group_leader())} of
        {{ok, Id}, {ok, Id, Epoch}} -> write(Id, Epoch, State, #{});
        _ -> quorate_locks:write_unowned(quorate_lock_scope:enter(Given), State)
    end.

%% @doc See {@link quorate:set_timer/3}.
-spec change_timers(map()) -> ok | {error, quorate:reason()}.
change_timers(Changes) ->
    in_sandbox(fun(Id, Epoch) -> quorate_writer:change_timers(Id, Epoch, Changes) end).

%% @doc See {@link quorate:receive_timers/0}.
-spec receive_timers() -> ok | {error, quorate:reason()}.
receive_timers() ->
    in_sandbox(fun quorate_writer:receive_timers/2).

%% Internals

in_sandbox(Fun) ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} ->
            Fun(Id, Epoch);
        error ->
            case quorate_client:no_member() of
                not_distributed -> {error, not_distributed};
                no_member -> {error, {badarg, not_in_sandbox}}
            end
    end.

context() ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} -> {Id, Epoch};
        error -> error(not_in_sandbox)
    end.
