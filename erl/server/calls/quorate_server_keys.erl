%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the keys of a module's servers that have a saved state. The cluster lists the
%% sandboxes by the prefix of their ids. A running server may have no state yet, or none any more,
%% so its worker is asked for those, and they are left out. So is a server that sleeps only to keep
%% long request ids; its sandbox has the option `long_request_ids', and then its stored value is
%% read to see whether it has a state by now.
-module(quorate_server_keys).

-export([list/2, range/3, key_prefix/1]).

-define(PAGE, 1000).
-define(ASK_MS, 3000).
-define(NO_LIMIT, (1 bsl 58)).

-spec list(term(), term()) -> {ok, [binary()]} | {error, quorate_server:reason()}.
list(Module, Options) ->
    case range(Module, Options, #{limit => ?NO_LIMIT}) of
        {ok, Prefix, #{limit := Limit} = Checked} when is_integer(Limit), Limit > 0 ->
            Range = Checked#{limit := min(Limit, ?PAGE), consistency => linearizable},
            Pages = quorate_pagination:new(fun quorate:sandboxes/1, id, Range),
            try {ok, keys(byte_size(Prefix), Limit, Pages)}
            catch throw:{error, Reason} -> {error, Reason}
            end;
        {ok, _, _} -> {error, {badarg, limit}};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Checks the arguments of a listing. Returns the prefix of the module's ids, and the options,
%% in which `after' and `prefix' are those of ids.
-spec range(term(), term(), Defaults :: map()) -> {ok, binary(), map()} | {error, {badarg, term()}}.
range(Module, Given, Defaults) when is_atom(Module) ->
    case {quorate_server_options:prefix(Module, quorate_server_table:scope()),
          quorate_server_options:with_defaults(Given, Defaults#{'after' => nil, prefix => all})} of
        {{ok, Prefix}, {ok, #{'after' := After, prefix := OfKeys} = Options}} ->
            case {after_key(After), key_prefix(OfKeys)} of
                {{ok, Key}, {ok, Start}} ->
                    {ok, Prefix, Options#{'after' := <<Prefix/binary, Key/binary>>,
                                          prefix := <<Prefix/binary, Start/binary>>}};
                {error, _} -> {error, {badarg, key}};
                {_, error} -> {error, {badarg, prefix}}
            end;
        {{ok, _}, Error} -> Error;
        {Error, _} -> Error
    end;
range(_, _, _) ->
    {error, {badarg, module}}.

%% @doc Checks the option `prefix'. It refuses `nil' and the empty string, so that a missing tenant
%% never selects all keys.
-spec key_prefix(term()) -> {ok, binary()} | error.
key_prefix(all) -> {ok, <<>>};
key_prefix(Number) when is_integer(Number) -> error;
key_prefix(Text) -> quorate_server_options:key(Text).

%% Internals

after_key(None) when None =:= nil; None =:= undefined -> {ok, <<>>};
after_key(Key) -> quorate_server_options:key(Key).

keys(_, 0, _) ->
    [];
keys(PrefixSize, Limit, Pages) ->
    case quorate_pagination:next(Limit, Pages) of
        {ok, Rows, Rest} ->
            Keys = [Key || <<_:PrefixSize/binary, Key/binary>> <- with_state(Rows)],
            Keys ++ keys(PrefixSize, Limit - length(Keys), Rest);
        done -> [];
        {error, Reason} -> throw({error, Reason})
    end.

%% The servers of a worker that doesn't answer count as having a state.
with_state(Rows) ->
    Running = maps:groups_from_list(fun(#{pid := Pid}) -> node(Pid) end, fun(#{id := Id}) -> Id end,
                                    [Row || #{pid := Pid} = Row <- Rows, is_pid(Pid)]),
    Until = quorate_deadline:in(?ASK_MS),
    Empty = ask(empty, Running, Until),
    %% A server that has ended since the listing may have been deleted.
    Deleted = [Id || Id <- ask(ended, Running, Until), is_deleted(Id)],
    [Id || #{id := Id} = Row <- Rows, not has_only_ids(Row)] -- (Empty ++ Deleted).

is_deleted(Id) ->
    case quorate_server_view:read(Id, ?ASK_MS) of
        {ok, #{value := Value}} -> Value =:= undefined;
        {error, _} -> false
    end.

has_only_ids(#{long_request_ids := true, id := Id}) ->
    case quorate_server_view:read(Id, ?ASK_MS) of
        {ok, #{value := Value}} -> Value =:= undefined;
        {error, Reason} -> throw({error, Reason})
    end;
has_only_ids(#{}) ->
    false.

ask(Function, Running, Until) ->
    Requests = [quorate_remote:request(Node, quorate_server_table, Function, [Ids], ?ASK_MS)
                || {Node, Ids} <- maps:to_list(Running)],
    lists:append([await(Request, Until) || Request <- Requests]).

await(Request, Until) ->
    try quorate_remote:await(Request, quorate_deadline:left(Until))
    catch _:_ -> []
    end.
