%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What a change of the option `durable' needs from the tree's owner. A part of
%% {@link quorate_tree_change}.
-module(quorate_tree_durability).

-export([check_owner/1, await/2]).
-export([is_durable_here/1]).

-define(WAIT_MS, 15000).
-define(ASK_MS, 5000).
-define(PAUSE_MS, 20).

%% @doc A worker of an earlier release would ignore the option.
-spec check_owner(quorate:any_id()) -> ok | {error, quorate:reason()}.
check_owner(Id) ->
    case ask_owner(Id) of
        {ok, _} -> ok;
        {error, Reason} -> {error, Reason}
    end.

%% @doc Waits until the stored option applies to the next call.
-spec await(quorate:any_id(), IsDurable :: boolean()) -> ok | {error, quorate:reason()}.
await(Id, IsDurable) ->
    Check = fun() ->
                    case ask_owner(Id) of
                        {ok, Now} when Now =:= IsDurable; Now =:= no_owner -> ok;
                        {ok, _} -> {error, timeout};
                        {error, Reason} -> {error, Reason}
                    end
            end,
    quorate_deadline:retry(Check, repeatable, ?PAUSE_MS, quorate_deadline:in(?WAIT_MS)).

%% @doc Runs on the owner. Other nodes call this, so it must not change.
-spec is_durable_here(quorate:id()) -> boolean() | unknown.
is_durable_here(Id) ->
    case quorate_node_table:sandbox(Id) of
        {ok, Sandbox, _} -> quorate_sandbox:is_durable(Sandbox, ?ASK_MS div 2);
        error -> unknown
    end.

%% Internals

ask_owner(AnyId) ->
    case quorate_client:read(quorate, sandbox, [AnyId]) of
        {ok, #{id := Id, worker := Worker}} when Worker =/= undefined -> ask(Worker, Id);
        {ok, _} -> {ok, no_owner};
        {error, Reason} -> {error, Reason}
    end.

ask(Worker, Id) ->
    try
        {ok, quorate_remote:erpc(Worker, ?MODULE, is_durable_here, [Id], ?ASK_MS)}
    catch
        error:{exception, undef, _} -> {error, {badarg, {tree, unsupported}}};
        error:{erpc, timeout} -> {error, timeout};
        error:{erpc, noconnection} -> {error, not_connected}
    end.
