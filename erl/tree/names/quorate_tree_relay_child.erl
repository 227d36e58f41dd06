%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lets a relay that was looked up learn of the end of its process, while the tree lives on.
%% Children may come and go with ever new keys, and each would leave a relay behind. A part of
%% quorate_tree_relay.
%%
%% A request to the wrapper counts as use of the tree. So the relay finds the process in its node's
%% registry, and monitors it. It asks the wrapper only if no process has the name, because the
%% wrapper waits for restarts. It never wakes the tree.
-module(quorate_tree_relay_child).

-export([find/2, found/2, forget/1]).

-export_type([result/0]).

-include("../quorate_tree.hrl").
-include("quorate_tree_relay.hrl").

%% `hidden': only the wrapper can find it, as in an isolated tree.
-type result() :: root | {child, pid()} | hidden | gone | unknown.

-define(ASK_MS, 5000).

%% @doc Runs in a process of its own.
-spec find(Wrapper :: pid(), quorate_tree_relay_protocol:target()) -> result().
find(Wrapper, Target) ->
    try
        case on_node(Wrapper, quorate_tree_relay_protocol, holder, [Target]) of
            {Pid, _} -> root_or_child(on_node(Wrapper, erlang, process_info, [Pid, parent]), Pid,
                                      Wrapper);
            none -> ask(Wrapper, Target)
        end
    catch
        _:_ -> unknown % the wrapper or its node has gone, which the relay sees too
    end.

-spec found(result(), #relay{}) -> #relay{}.
found({child, Pid}, Relay) ->
    (forget(Relay))#relay{child = {Pid, quorate_remote:monitor(Pid, ?TAG)}};
found(State, Relay) ->
    (forget(Relay))#relay{child = State}.

%% @doc For a new wrapper. The root stays the root.
-spec forget(#relay{}) -> #relay{}.
forget(#relay{child = root} = Relay) ->
    Relay;
forget(#relay{child = {Pid, Ref}} = Relay) ->
    ok = quorate_remote:demonitor(Ref, Pid, [flush]),
    Relay#relay{child = unknown};
forget(Relay) ->
    Relay#relay{child = unknown}.

%% Internals

on_node(Wrapper, Module, Function, Args) when node(Wrapper) =:= node() ->
    apply(Module, Function, Args);
on_node(Wrapper, Module, Function, Args) ->
    quorate_remote:erpc(node(Wrapper), Module, Function, Args, ?ASK_MS).

root_or_child({parent, Wrapper}, _, Wrapper) -> root;
root_or_child(_, Pid, _) -> {child, Pid}.

ask(Wrapper, Target) ->
    Line = erlang:md5(term_to_binary(make_ref())),
    Request = quorate_tree_relay_protocol:request({Line, 1}, unknown, Target, find),
    case quorate_remote:call(Wrapper, Request, ?ASK_MS) of
        {?TAG, {ok, _}} -> hidden;
        {?TAG, {error, no_child}} -> gone;
        _ -> unknown
    end.
