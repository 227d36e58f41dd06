%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc A start function that takes no context can't be given a saved state, so its sandbox is a
%% tree even without that option. For `rpc', c_src/api/tree_option.c decides what a member can.
-module(quorate_implied_tree).

-export([add/2]).

%% @doc Returns the specification and the options with which a sandbox is created. Loading a module
%% runs its `on_load', which code that is to be isolated must not do here.
-spec add(Spec :: term(), Options :: map()) -> {term(), map()}.
add(Given, Options) ->
    IsOpen = not is_map_key(tree, Options) andalso maps:get(isolation, Options, false) =:= false
        andalso quorate_tree_spec:check_checkpoint(Options) =:= ok,
    case IsOpen of
        true -> decide(Given, quorate_tree_spec:spec(Given), Options);
        false -> {Given, Options}
    end.

%% Internals

%% Elixir has resolved its modules already. In Erlang, `start_link/1' beside `start_link/0' is more
%% likely to take options than a context.
decide(Module, Spec, Options) when is_atom(Module) ->
    case {erlang:module_loaded(Module), erlang:function_exported(Module, child_spec, 1)} of
        {false, _} -> {Module, Options}; % probably a typing error, which is refused at once
        {true, true} -> decide(Spec, Spec, Options);
        {true, false} -> {Module, Options#{tree => true}}
    end;
decide(Given, Spec, Options) ->
    case quorate_spec:parse(Spec) of
        {ok, #{start := {quorate_tree_spec, start_module, _}}} ->
            {Given, Options}; % this node lacks the module
        {ok, #{start := {Module, Function, Args}}} when length(Args) >= 0 ->
            Exports = fun(Arity) -> erlang:function_exported(Module, Function, Arity) end,
            case is_loaded(Module) andalso not Exports(length(Args) + 1)
                andalso Exports(length(Args)) of
                true -> {Spec, Options#{tree => true}};
                false -> {Spec, Options}
            end;
        _ ->
            {Given, Options}
    end.

%% Searching the code path is too slow for `ensure_sandbox', which may precede each call.
is_loaded(Module) ->
    erlang:module_loaded(Module)
        orelse not persistent_term:get({?MODULE, Module}, false) andalso load(Module).

load(Module) ->
    case code:ensure_loaded(Module) of
        {module, _} -> true;
        {error, _} -> ok = persistent_term:put({?MODULE, Module}, true), false
    end.
