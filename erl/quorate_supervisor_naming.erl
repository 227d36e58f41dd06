%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc How a supervisor with the option `registry' names its children. The start arguments of a
%% child lead to its key, and the key to the id of its sandbox, which begins with the prefix.
-module(quorate_supervisor_naming).

-export([new/1, publish/2, find/1, confirm_plain/1, prefix/1, prefix_of/2]).
-export([sandbox_id/2, child_id/2, address/2, stored/2]).

-export_type([naming/0, address/0]).

%% Quorate.Supervisor passes an Elixir registry with the function that gives a key's sandbox.
-record(naming, {registry :: quorate_tree | {atom(), fun((term()) -> term())},
                 prefix :: binary(),
                 key :: function(),
                 extra_count :: non_neg_integer()}).

-opaque naming() :: #naming{}.
-type address() :: {quorate:id(), quorate_tree_relay_protocol:target()}.
-type mistake() :: {prefix | key | tree | registry, Remedy :: binary()}.

-define(ASK_MS, 2000).

%% @doc Takes the checked options of a supervisor.
-spec new(map()) -> {ok, naming() | none} | {error, mistake()}.
new(#{registry := _, tree := false}) ->
    mistake(tree, "the children of a supervisor with a registry are trees", []);
new(#{name := Name, registry := Registry, prefix := Text} = Options) ->
    {ok, Prefix} = quorate_tree_names:id(Text),
    case overlapping(Name, Prefix) of
        [] ->
            {ok, #naming{registry = Registry, prefix = Prefix,
                         key = maps:get(key, Options, default_key(Registry, Prefix)),
                         extra_count = length(maps:get(extra_arguments, Options, []))}};
        [{Other, Taken} | _] ->
            mistake(prefix, "\"~ts\" overlaps with \"~ts\" of ~ts, so they would share children; "
                    "give each kind of process its own, such as \"room:\" and \"chat:\"",
                    [Prefix, Taken, Other])
    end;
new(#{registry := _}) ->
    mistake(prefix, "the supervisor needs a prefix for the ids of its sandboxes, such as "
            "\"room:\"", []);
new(Options) when is_map_key(prefix, Options); is_map_key(key, Options) ->
    mistake(registry, "the options prefix and key need a registry", []);
new(_) ->
    {ok, none}.

%% @doc The entry outlives the supervisor's process, so no listing is empty during its restart.
-spec publish(Supervisor :: atom(), naming() | none) -> ok.
publish(Supervisor, Naming) ->
    Prefix = case Naming of
                 none -> none;
                 _ -> prefix(Naming)
             end,
    ok = quorate_keys:put_tree_prefix(Supervisor, Prefix),
    persistent_term:put({?MODULE, Supervisor}, Naming).

-spec find(Supervisor :: term()) -> {ok, naming()} | none.
find(Supervisor) ->
    case persistent_term:get({?MODULE, Supervisor}, none) of
        none -> none;
        Naming -> {ok, Naming}
    end.

%% @doc For a supervisor whose children weren't found. If it has never run on this node, they may
%% have a prefix that only the other nodes know. Asking waits for each node, so a node remembers
%% that another runs the supervisor without a registry.
-spec confirm_plain(Supervisor :: atom()) -> ok | {error, {not_started, binary()} | timeout}.
confirm_plain(Supervisor) ->
    case {persistent_term:get({?MODULE, Supervisor}, unknown),
          persistent_term:get({?MODULE, is_plain, Supervisor}, false)} of
        {unknown, false} -> ask_others(Supervisor);
        _ -> ok
    end.

-spec prefix(naming()) -> binary().
prefix(#naming{prefix = Prefix}) -> Prefix.

-spec prefix_of(Supervisor :: atom(), naming() | none) -> binary().
prefix_of(Supervisor, none) -> quorate_keys:children_prefix(Supervisor);
prefix_of(_, Naming) -> prefix(Naming).

-spec sandbox_id(ChildId :: term(), naming()) -> {ok, quorate:id()} | {error, {badarg, id}}.
sandbox_id(ChildId, #naming{prefix = Prefix}) -> quorate_keys:tree_sandbox(Prefix, ChildId).

-spec child_id(quorate:id(), naming()) -> {ok, binary()} | error.
child_id(Id, #naming{prefix = Prefix}) ->
    case Id of
        <<Prefix:(byte_size(Prefix))/binary, ChildId/binary>> -> {ok, ChildId};
        _ -> error
    end.

%% @doc Returns the address of the relay for a child with these start arguments.
-spec address([term()], naming()) -> {ok, address()} | {error, mistake()}.
address(Args, #naming{key = ToKey} = Naming) ->
    case erlang:fun_info(ToKey, arity) of
        {_, Arity} when Arity =< length(Args) ->
            key_address(apply(ToKey, lists:sublist(Args, Arity)), Naming);
        {_, Arity} ->
            mistake(key, "the child has ~b start arguments, but its key is made from ~b; see the "
                    "supervisor's option key", [length(Args), Arity])
    end.

%% @doc Returns the specification and the address of an existing child. Its id doesn't tell its
%% key: 7, "7" and `{room, 7}' may all lead to "room:7". Earlier code may have started it with
%% arguments that lead to no key any more, and then the address is that of its root.
-spec stored(quorate:id(), naming()) -> {ok, map(), address()} | not_a_tree | {error, term()}.
stored(Id, Naming) ->
    case quorate_client:read(quorate, specification, [Id]) of
        {ok, #{spec := Spec}} ->
            case quorate_tree_spec:unwrap(Spec) of
                {ok, #{start := Start} = Own, _} -> {ok, Own, stored_address(Id, Start, Naming)};
                error -> not_a_tree
            end;
        {error, Reason} ->
            {error, Reason}
    end.

%% Internals

ask_others(Supervisor) ->
    Workers = case quorate_client:read(quorate, workers, []) of
                  {error, _} -> [];
                  Rows -> [Name || #{name := Name, up := true} <- Rows]
              end,
    Nodes = lists:usort([node() | Workers ++ nodes()]),
    Answers = lists:zip(Nodes, quorate_remote:multicall(Nodes, quorate_prefixes, all, [], ?ASK_MS)),
    Silent = [Node || {Node, {error, {erpc, _}}} <- Answers, lists:member(Node, Workers)],
    Answering = [Node || {Node, {ok, _}} <- Answers],
    Prefixes = [Prefix || {_, {ok, #{Supervisor := Prefix}}} <- Answers],
    HasRegistry = case Prefixes of
                      [] -> quorate_remote:any(Answering, quorate_prefixes, has_had_child,
                                               [Supervisor], ?ASK_MS);
                      _ -> lists:usort(Prefixes) =/= [quorate_keys:children_prefix(Supervisor)]
                  end,
    case {HasRegistry, Prefixes, Silent} of
        {true, _, _} ->
            mistake(not_started, "~ts has the option registry, so start it on this node too",
                    [Supervisor]);
        {false, [], [_ | _]} -> {error, timeout};
        {false, [], []} -> ok;
        {false, _, _} -> persistent_term:put({?MODULE, is_plain, Supervisor}, true)
    end.

overlapping(Name, Prefix) ->
    Others = maps:to_list(maps:remove(Name, quorate_prefixes:all())),
    [Each || {_, Taken} = Each <- Others,
             binary:longest_common_prefix([Prefix, Taken])
                 =:= min(byte_size(Prefix), byte_size(Taken))].

default_key(quorate_tree, Prefix) ->
    fun(Argument) ->
            case quorate_keys:tree_sandbox(Prefix, Argument) of
                {ok, Id} -> Id;
                {error, _} -> Argument
            end
    end;
default_key(_, _) ->
    fun(Argument) -> Argument end.

key_address(Key, #naming{registry = Registry, prefix = Prefix}) ->
    case quorate_tree_names:id(sandbox_of(Registry, Key)) of
        {ok, <<Prefix:(byte_size(Prefix))/binary, _/binary>> = Id} ->
            {ok, {Id, target(Registry, Id, Key)}};
        _ ->
            mistake(key, "the child's key leads to no id that begins with \"~ts\"; give the "
                    "supervisor the option key, a function from the start argument to the key "
                    "that the child registers", [Prefix])
    end.

sandbox_of(quorate_tree, {Id, _}) -> Id;
sandbox_of(quorate_tree, Id) -> Id;
sandbox_of({_, ToId}, Key) -> ToId(Key).

target(quorate_tree, Id, {_, Key}) -> {name, {Id, Key}};
target(quorate_tree, Id, _) -> {name, Id};
target({Registry, _}, _, Key) -> {key, Registry, Key}.

stored_address(Id, {quorate_tree_spec, start_module, [Module, Args]}, Naming) ->
    stored_address(Id, {Module, start_link, Args}, Naming);
stored_address(Id, {_, _, Args}, #naming{extra_count = Count} = Naming) ->
    try address(lists:nthtail(Count, Args), Naming) of
        {ok, {Id, _} = Address} -> Address;
        _ -> {Id, {child, []}}
    catch
        error:_ -> {Id, {child, []}}
    end.

mistake(Option, Format, Args) ->
    {error, {Option, unicode:characters_to_binary(io_lib:format(Format, Args))}}.
