%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs a function only if a majority of the members can be reached
%% ({@link quorate:execute_with_quorum/2}).
%%
%% The member proves the majority by a round of messages, and returns a token. The function
%% then runs on this node, or on one that this node reaches, so it may be a fun. Nodes
%% without this code ask a member to run the function; the answers have the same form.
-module(quorate_execute).

-export([execute/2]).

-export_type([work/0, options/0, failure/0]).

-type work() :: quorate:work().
-type options() :: quorate:execute_options().
-type failure() :: quorate:execute_failure().

-define(TIMEOUT_MS, 5000).

%% @doc Runs the work in a process of its own, after a member has proved the majority.
-spec execute(work(), options() | pos_integer() | nil | undefined) ->
          {ok, term(), non_neg_integer()} | {error, quorate:reason() | failure()}.
execute(Work, None) when None =:= nil; None =:= undefined ->
    execute(Work, #{});
execute(Work, Required) when is_integer(Required) ->
    execute(Work, #{required => Required});
execute({Module, Function, Args}, #{} = Options)
  when is_atom(Module), is_atom(Function), length(Args) >= 0 ->
    proven(Module, Function, Args, Options);
execute(Fun, #{} = Options) when is_function(Fun, 0) ->
    proven(erlang, apply, [Fun, []], Options);
execute(_, #{}) ->
    {error, {badarg, mfa}};
execute(_, _) ->
    {error, {badarg, options}}.

%% Internals

proven(_, _, _, #{node := Node}) when not is_atom(Node) ->
    {error, {badarg, node}};
proven(Module, Function, Args, Options) ->
    Timeout = maps:get(timeout, Options, ?TIMEOUT_MS),
    Node = maps:get(node, Options, node()),
    Begin = quorate_deadline:now_ms(),
    case quorate_client:token(maps:remove(node, Options)) of
        {ok, Token} ->
            Until = Begin + Timeout,
            case Node =:= node()
                orelse quorate_call:connected(Node, quorate_deadline:left(Until)) of
                true -> run(Node, {Module, Function, Args}, Until, Token);
                false -> {error, {not_connected, Node}}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

run(Node, {Module, Function, Args}, Until, Token) ->
    Ms = quorate_deadline:left(Until),
    try
        {ok, quorate_remote:erpc(Node, Module, Function, Args, Ms), Token}
    catch
        throw:Reason -> {error, {exception, throw, Reason}};
        exit:{exception, Reason} -> {error, {exception, exit, Reason}};
        exit:{signal, Reason} -> {error, {exception, exit, {signal, Reason}}};
        error:{exception, Reason, _} -> {error, {exception, error, Reason}};
        error:{erpc, timeout} -> {error, timeout};
        error:{erpc, noconnection} -> {error, timeout};
        error:{erpc, Reason} -> {error, {refused, Reason}}
    end.
