%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Converts the arguments of the API from the forms that callers write to the one form that
%% the rest of the application and members of all releases expect. What can't be converted is
%% passed on unchanged, and is refused where it is checked.
-module(quorate_input).

-export([id/1, options/1, map/1, timeout/1, server_options/1]).
-export([check_start/1, check_tree_start/1, explain_start/2]).

%% The longest deadline that a member accepts.
-define(TIMEOUT_MAX_MS, 3600000).
-define(NEEDS_CONTEXT, "a sandbox's start function takes the context (id, epoch, state, version) "
                       "as an extra last argument. To run it unchanged, use the option tree: true").

%% @doc Converts an integer id to its decimal digits.
-spec id(Id) -> Id | binary() when Id :: term().
id(Id) when is_integer(Id) -> integer_to_binary(Id);
id(Id) -> Id.

%% @doc Converts lists of pairs to maps, also in the options that have options of their own,
%% `timeout => infinity' to the longest deadline, and `close_to => caller' to this node.
-spec options(term()) -> term().
options(Options) ->
    case map(Options) of
        #{} = Map -> maps:map(fun option/2, Map);
        Other -> Other
    end.

%% @doc Converts a list of pairs to a map. As in Elixir's `Map.new/1', the last pair wins.
-spec map(term()) -> term().
map(Pairs) when is_list(Pairs) ->
    try maps:from_list(Pairs)
    catch error:badarg -> Pairs
    end;
map(Other) ->
    Other.

%% @doc Converts `infinity' to the longest deadline, one hour.
-spec timeout(Timeout) -> Timeout | pos_integer() when Timeout :: term().
timeout(infinity) -> ?TIMEOUT_MAX_MS;
timeout(Timeout) -> Timeout.

%% @doc Detects a start function with the wrong number of arguments, before a sandbox with
%% that specification is created. It only looks at loaded modules, since this node may not have
%% the code at all.
-spec check_start({module(), atom(), [term()]}) -> ok | {error, {start_failed, term()}}.
check_start({quorate_tree, start_link, [Start, #{context := true}]}) ->
    check_start(Start);
check_start({quorate_tree, start_link, [{Module, Function, Args} = Start, _]})
  when is_atom(Module), is_atom(Function), length(Args) >= 0 ->
    check_tree_start(Start);
check_start({Module, Function, Args}) when length(Args) >= 0 ->
    check_arity(Module, Function, length(Args) + 1, length(Args),
                ?NEEDS_CONTEXT ++ ". Nothing was created");
check_start(_) ->
    ok.

%% @doc As {@link check_start/1}, for the root of a tree.
-spec check_tree_start({module(), atom(), [term()]}) -> ok | {error, {start_failed, term()}}.
check_tree_start({Module, Function, Args}) ->
    check_arity(Module, Function, length(Args), length(Args) + 1,
                "the start function of a tree gets no context. If it takes one, pass {Module, "
                "Function, Args} without the option tree").

%% @doc Adds the same hint to the stack of a start that has failed for lack of that argument. The
%% callers are left out, because members store only a short reason.
-spec explain_start({module(), atom(), [term()]}, erlang:stacktrace()) -> [tuple()].
explain_start({Module, Function, Args}, [{Module, Function, Given, []} | _] = Stack)
  when length(Given) =:= length(Args) + 1 ->
    case erlang:function_exported(Module, Function, length(Args))
        andalso not erlang:function_exported(Module, Function, length(Given)) of
        true ->
            [{Module, Function, Given,
              [{hint, hint(Module, Function, length(Given), ?NEEDS_CONTEXT)}]}];
        false ->
            Stack
    end;
explain_start(_, Stack) ->
    Stack.

%% Internals

option(timeout, Timeout) -> timeout(Timeout);
option(close_to, caller) -> node();
option(Key, Value)
  when Key =:= resources; Key =:= placement; Key =:= checkpoint; Key =:= restarts;
       Key =:= history; Key =:= budget ->
    options(Value);
option(Key, Value)
  when Key =:= custom; Key =:= required; Key =:= forbidden; Key =:= preferred ->
    map(Value);
option(_, Value) ->
    Value.

check_arity(Module, Function, Arity, Mistaken, Advice) ->
    case not erlang:function_exported(Module, Function, Arity)
        andalso (erlang:function_exported(Module, Function, Mistaken)
                 orelse (Function =:= start_link andalso erlang:module_loaded(Module))) of
        true ->
            %% As the reason of a start that was tried.
            Hint = hint(Module, Function, Arity, Advice),
            Frame = {Module, Function, Arity, [{hint, Hint}]},
            {error, {start_failed, {error, undef, [Frame]}}};
        false ->
            ok
    end.

hint(Module, Function, Arity, Advice) ->
    Name = case atom_to_list(Module) of
               "Elixir." ++ Alias -> Alias ++ ".";
               Plain -> Plain ++ ":"
           end,
    unicode:characters_to_binary(
      io_lib:format("~ts~ts/~b is not exported; ~ts", [Name, Function, Arity, Advice])).

%% @doc Returns the options of a server's loaded module, unchecked. Those of `use Quorate.Server'
%% have a function of their own, since such a module may have an `options/0' for another purpose.
-spec server_options(module()) -> term().
server_options(Module) ->
    case {erlang:function_exported(Module, '__quorate_options__', 0),
          erlang:function_exported(Module, options, 0)} of
        {true, _} -> Module:'__quorate_options__'();
        {false, true} -> Module:options();
        {false, false} -> #{}
    end.
