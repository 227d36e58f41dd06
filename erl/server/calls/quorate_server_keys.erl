%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the keys of a module's servers that have a saved state. The cluster lists the
%% sandboxes by the prefix of their ids. A running server may have no state yet, or none any more,
%% so its worker is asked for those, and they are left out. So is a server that sleeps only to keep
%% long request ids; its row is marked, and its stored value tells.
-module(quorate_server_keys).

-export([list/2]).

-define(PAGE, 1000).
-define(ASK_MS, 3000).

-spec list(term(), term()) -> {ok, [binary()]} | {error, quorate_server:reason()}.
list(Module, Options) when is_atom(Module) ->
    case {quorate_server_options:prefix(Module, quorate_server_table:scope()),
          options(Options, <<>>, infinity)} of
        {{ok, Prefix}, {ok, After, Limit}} ->
            try pages(Prefix, <<Prefix/binary, After/binary>>, Limit, [])
            catch throw:{error, Reason} -> {error, Reason}
            end;
        {{error, Reason}, _} -> {error, Reason};
        {_, {error, What}} -> {error, {badarg, What}}
    end;
list(_, _) ->
    {error, {badarg, module}}.

%% Internals

options(#{} = Options, After, Limit) ->
    options(maps:to_list(Options), After, Limit);
options([], After, Limit) ->
    {ok, After, Limit};
options([{limit, Limit} | Rest], After, _) when is_integer(Limit), Limit > 0 ->
    options(Rest, After, Limit);
options([{'after', None} | Rest], After, Limit) when None =:= nil; None =:= undefined ->
    options(Rest, After, Limit);
options([{'after', Key} | Rest], _, Limit) ->
    case quorate_server_options:key(Key) of
        {ok, After} -> options(Rest, After, Limit);
        error -> {error, key}
    end;
options([{limit, _} | _], _, _) -> {error, limit};
options([{Key, _} | _], _, _) -> {error, {unknown_option, Key}};
options(_, _, _) -> {error, options}.

pages(_, _, 0, Pages) ->
    {ok, lists:append(lists:reverse(Pages))};
pages(Prefix, After, Limit, Pages) ->
    Asked = min(Limit, ?PAGE),
    case quorate:sandboxes(#{prefix => Prefix, 'after' => After, limit => Asked,
                             consistency => linearizable}) of
        Rows when is_list(Rows) ->
            Size = byte_size(Prefix),
            Keys = [Key || <<_:Size/binary, Key/binary>> <- with_state(Rows)],
            case length(Rows) < Asked of
                true -> pages(Prefix, After, 0, [Keys | Pages]);
                false -> pages(Prefix, maps:get(id, lists:last(Rows)), less(Limit, length(Keys)),
                               [Keys | Pages])
            end;
        {error, Reason} ->
            {error, Reason}
    end.

less(infinity, _) -> infinity;
less(Limit, Count) -> Limit - Count.

%% The servers of a worker that doesn't answer count as having a state.
with_state(Rows) ->
    Running = maps:groups_from_list(fun(#{pid := Pid}) -> node(Pid) end, fun(#{id := Id}) -> Id end,
                                    [Row || #{pid := Pid} = Row <- Rows, is_pid(Pid)]),
    Until = quorate_deadline:in(?ASK_MS),
    Requests = [quorate_remote:request(Node, quorate_server_table, empty, [Ids], ?ASK_MS)
                || {Node, Ids} <- maps:to_list(Running)],
    Empty = lists:append([empty(Request, Until) || Request <- Requests]),
    [Id || #{id := Id} = Row <- Rows, not has_only_ids(Row)] -- Empty.

has_only_ids(#{long_request_ids := true, id := Id}) ->
    case quorate_server_view:read(Id, ?ASK_MS) of
        {ok, #{value := Value}} -> Value =:= undefined;
        {error, Reason} -> throw({error, Reason})
    end;
has_only_ids(#{}) ->
    false.

empty(Request, Until) ->
    try quorate_remote:await(Request, quorate_deadline:left(Until))
    catch _:_ -> []
    end.
