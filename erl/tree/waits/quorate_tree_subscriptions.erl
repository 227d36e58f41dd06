%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The `Registry' keys and `pg' groups of a server in a tree. The trace tells which of
%% them have changed. A key has a value for each registration, and a group one for each join. This
%% runs in that server.
-module(quorate_tree_subscriptions).

-export([read/1, put/4, keys/1, is_outside/2, is_outside/3]).

-export_type([kind/0]).

-include("../quorate_tree_waits.hrl").

-type kind() :: key | group.
-type place() :: {RegistryOrScope :: atom(), KeyOrGroup :: term()}.

%% @doc Fills in the values of the waits that have changed, and drops those that have none.
-spec read(#{term() => #wait{}}) -> #{term() => #wait{}}.
read(Waits) ->
    Changed = [Each || {_, #wait{detail = {_, Change}}} = Each <- maps:to_list(Waits),
                       not is_list(Change)],
    Registries = lists:usort([Registry || {{Registry, _}, #wait{detail = {key, _}}} <- Changed]),
    Own = maps:groups_from_list(fun(Place) -> Place end,
                                [{Registry, Key} || Registry <- Registries, Key <- keys(Registry)]),
    lists:foldl(fun({Place, #wait{detail = {Kind, _} = Change} = Wait}, Acc) ->
                        case values(Change, Place, Own) of
                            [] -> maps:remove(Place, Acc);
                            Values -> Acc#{Place := Wait#wait{detail = {Kind, Values}}}
                        end
                end, Waits, Changed).

%% @doc Changes the values. Until the deadline it waits for a unique key, which a sibling that is
%% being restored may be about to free.
-spec put(kind(), place(), {Present :: [term()], Wanted :: [term()]},
          quorate_deadline:deadline()) -> ok | error.
put(_, _, {Same, Same}, _) ->
    ok;
put(Kind, Place, {Present, Wanted}, Until) ->
    try
        _ = [leave(Kind, Place) || _ <- Present],
        lists:foreach(fun(Value) -> ok = join(Kind, Place, Value, Until) end, Wanted)
    catch
        _:_ -> error % the key is taken, or the registry or scope doesn't run on this node
    end.

-spec keys(Registry :: atom()) -> [term()].
keys(Registry) ->
    try registry(keys, [Registry, self()])
    catch error:_ -> []
    end.

%% @doc Returns whether processes outside of the tree may broadcast to it.
-spec is_outside(kind(), place()) -> boolean().
is_outside(Kind, Place) -> is_outside(Kind, Place, self()).

-spec is_outside(kind(), place(), Subscriber :: pid()) -> boolean().
is_outside(Kind, {Name, _}, Subscriber) ->
    case whereis(Name) of
        undefined -> false;
        Pid -> process_info(Pid, group_leader) =/= process_info(Subscriber, group_leader)
                   andalso (Kind =:= group orelse is_duplicate(Name))
    end.

%% Internals

%% Asking a registry for the values of a key takes longer with each other subscriber.
values({key, {registered, Value}}, Place, Own) when length(map_get(Place, Own)) =:= 1 -> [Value];
values({key, _}, {Registry, Key} = Place, Own) when is_map_key(Place, Own) ->
    registry(values, [Registry, Key, self()]);
values({key, _}, _, _) -> [];
values({group, _}, {Scope, Group}, _) ->
    [member || Pid <- pg:get_local_members(Scope, Group), Pid =:= self()].

leave(key, {Registry, Key}) -> registry(unregister, [Registry, Key]);
leave(group, {Scope, Group}) -> pg:leave(Scope, Group, self()).

join(group, {Scope, Group}, _, _) ->
    pg:join(Scope, Group, self());
join(key, {Registry, Key} = Place, Value, Until) ->
    case {registry(register, [Registry, Key, Value]), quorate_deadline:left(Until)} of
        {{ok, _}, _} ->
            ok;
        {{error, {_, Pid}}, _} when Pid =:= self() -> % it is the name of this process
            {Value, _} = registry(update_value, [Registry, Key, fun(_) -> Value end]),
            ok;
        {_, 0} ->
            taken;
        _ ->
            receive after 5 -> join(key, Place, Value, Until) end
    end.

%% Only unique keys can be names.
is_duplicate(Registry) ->
    try registry(whereis_name, [{Registry, ?MODULE}]) of
        _ -> false
    catch
        error:_ -> true
    end.

%% xref and Dialyzer run without Elixir.
registry(Function, Args) -> apply('Elixir.Registry', Function, Args).
