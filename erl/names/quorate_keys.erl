%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Turns the keys of {@link quorate_registry} into names, and the child ids of
%% {@link quorate_supervisor} into sandbox ids. Both forms are stored in the cluster.
-module(quorate_keys).

-export([registry_name/2, registry_name/1, child_sandbox/2, children_prefix/1]).
-export([put_tree_prefix/2, tree_sandbox/2]).

%% Of a name in the external term format, and of a sandbox id.
-define(SIZE_MAX, 255).

%% @doc Returns the name under which a key is registered.
-spec registry_name(term(), term()) ->
          {ok, quorate:name()} | {error, {badarg, registry | {key, quorate_term_key:reason()}}}.
registry_name(Registry, Key) when is_atom(Registry) ->
    Rest = external({quorate_registry, Registry, <<>>}),
    case quorate_term_key:encode(Key, ?SIZE_MAX - Rest) of
        {ok, Bytes} -> {ok, {quorate_registry, Registry, Bytes}};
        {error, Reason} -> {error, {badarg, {key, Reason}}}
    end;
registry_name(_, _) ->
    {error, {badarg, registry}}.

%% @doc As {@link registry_name/2}, for the last element of a `via' tuple. Raises errors.
-spec registry_name(term()) -> quorate:name().
registry_name({Registry, Key}) ->
    case registry_name(Registry, Key) of
        {ok, Name} -> Name;
        {error, Reason} -> error(Reason)
    end;
registry_name({Registry, Key, _Value}) ->
    registry_name({Registry, Key});
registry_name(Via) ->
    error({badarg, {registry, Via}}).

%% @doc Returns the id of the sandbox of a supervisor's child.
-spec child_sandbox(term(), term()) ->
          {ok, quorate:id()} | {error, {badarg, supervisor | id | {id, quorate_term_key:reason()}}}.
child_sandbox(Supervisor, Id) when is_atom(Supervisor) ->
    case persistent_term:get({?MODULE, Supervisor}, none) of
        none -> plain_sandbox(children_prefix(Supervisor), Id);
        Prefix -> tree_sandbox(Prefix, Id)
    end;
child_sandbox(_, _) ->
    {error, {badarg, supervisor}}.

%% @doc Notes the prefix of a supervisor with the option `registry', or that it has none.
-spec put_tree_prefix(Supervisor :: atom(), binary() | none) -> ok.
put_tree_prefix(Supervisor, Prefix) -> persistent_term:put({?MODULE, Supervisor}, Prefix).

%% @doc Returns the sandbox id for a child of such a supervisor.
-spec tree_sandbox(Prefix :: binary(), term()) -> {ok, quorate:id()} | {error, {badarg, id}}.
tree_sandbox(Prefix, ChildId) ->
    case quorate_node_table:id(quorate_input:id(ChildId)) of
        {ok, Text} -> {ok, <<Prefix/binary, Text/binary>>};
        error -> {error, {badarg, id}}
    end.

%% @doc Returns the prefix of the sandbox ids of all children of a supervisor.
-spec children_prefix(atom()) -> binary().
children_prefix(Supervisor) -> <<(quorate_named_options:text(Supervisor))/binary, "/">>.

%% Internals

plain_sandbox(Prefix, Id) ->
    case quorate_term_key:encode(Id, ?SIZE_MAX - byte_size(Prefix)) of
        {ok, Bytes} -> {ok, <<Prefix/binary, Bytes/binary>>};
        {error, Reason} -> {error, {badarg, {id, Reason}}}
    end.

%% The size of the external term format, without the version byte.
external(Term) -> byte_size(term_to_binary(Term, [{minor_version, 2}])) - 1.
