%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Names, reads and restores the ETS tables of a process. This runs in that process.
-module(quorate_tree_tables).

-export([first_keys/2, key/2, options/1, rows/1, ensure/3, put_rows/1]).

-type key() :: quorate_tree_process:table_key().

%% @doc Names the tables of `init', given the handles of its state.
-spec first_keys([ets:tid()], [{term(), quorate_tree_terms:place()}]) -> #{ets:tid() => key()}.
first_keys(Tables, Handles) ->
    ByName = maps:groups_from_list(fun(Table) -> ets:info(Table, name) end, Tables),
    maps:from_list([{Table, case length(Twins) =:= 1 orelse ets:info(Table, named_table) of
                                true -> Name;
                                false -> {Name, lists:sort([At || {T, At} <- Handles, T =:= Table])}
                            end} || {Name, Twins} <- maps:to_list(ByName), Table <- Twins]).

-spec key(ets:tid(), Known :: #{ets:tid() => key()}) -> key().
key(Table, Known) ->
    case {ets:info(Table, named_table), Known} of
        {true, _} -> ets:info(Table, name);
        {false, #{Table := Key}} -> Key;
        {false, #{}} -> {ets:info(Table, name), erlang:system_time() + quorate_tree_hook:now()}
    end.

-spec options(ets:tid()) -> [term()].
options(Table) ->
    [ets:info(Table, type), {keypos, ets:info(Table, keypos)}, ets:info(Table, protection)]
        ++ [Flag || Flag <- [named_table, compressed], ets:info(Table, Flag)]
        ++ [{Key, Value} || Key <- [read_concurrency, write_concurrency],
                            Value <- [ets:info(Table, Key)], Value =/= false].

-spec rows(ets:tid()) -> quorate_tree_terms:encoded() | public.
rows(Table) ->
    case ets:info(Table, protection) of
        public -> public;
        _ -> quorate_tree_terms:encode(ets:tab2list(Table))
    end.

%% @doc Finds or creates a saved table. Throws `{cannot_restore, Why}'.
-spec ensure(key(), Options :: [term()], Present :: [{key(), ets:tid()}]) -> ets:tid().
ensure(Key, [Type, KeyPosition | _] = Options, Present) ->
    case {lists:keyfind(Key, 1, Present), Key} of
        {{_, Table}, _} ->
            case {ets:info(Table, type), {keypos, ets:info(Table, keypos)}} of
                {Type, KeyPosition} -> Table;
                _ -> throw({cannot_restore, {other_table, ets:info(Table, name)}})
            end;
        {false, {Name, _}} -> ets:new(Name, Options);
        {false, Name} ->
            try ets:info(ets:new(Name, Options), id)
            catch error:badarg -> throw({cannot_restore, {table_exists, Name}})
            end
    end.

%% @doc The rows of a key keep their order, which OTP 25 may reverse when it inserts a list into a
%% bag.
-spec put_rows({ets:tid(), [tuple()]}) -> ok.
put_rows({Table, Rows}) ->
    true = ets:delete_all_objects(Table),
    case ets:info(Table, type) of
        Set when Set =:= set; Set =:= ordered_set -> true = ets:insert(Table, Rows), ok;
        _ -> lists:foreach(fun(Row) -> true = ets:insert(Table, Row) end, Rows)
    end.
