%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Gives each test of Quorate.Case locks of its own, as it has servers of its own: the ids get
%% the test's scope as a prefix (quorate_server_table). Outside of tests they stay as they are.
%%
%% Some functions take the id of a lock or of a sandbox, and the latter has no scope. So a test
%% remembers the ids that it has locked.
-module(quorate_lock_scope).

-export([enter/1, find/1, info/1, list/1, delete_all/1]).

-define(DELETE_MS, 5000).

%% @doc Returns the id that the members get, for a call that may create a lock.
-spec enter(term()) -> term().
enter(Given) ->
    case in_scope(Given) of
        {ok, Id} -> ok = quorate_server_table:put_test_value({lock, Id}, Id), Id;
        none -> Given
    end.

%% @doc The same for other calls.
-spec find(term()) -> term().
find(Given) ->
    case in_scope(Given) of
        {ok, Id} -> quorate_server_table:test_value({lock, Id}, Given);
        none -> Given
    end.

%% @doc See {@link quorate:lock_info/1}.
-spec info(term()) -> term().
info(Given) ->
    case quorate_locks:info(find(Given)) of
        {ok, Row} -> {ok, without_scope(Row, quorate_server_table:scope())};
        Error -> Error
    end.

%% @doc See {@link quorate:locks/1}.
-spec list(map()) -> term().
list(Options) -> list(Options, quorate_server_table:scope()).

%% @doc Deletes the locks of a test that has ended.
-spec delete_all(Scope :: binary()) -> ok.
delete_all(Scope) ->
    case quorate_locks:list(#{prefix => Scope, consistency => linearizable}) of
        Rows when is_list(Rows) -> lists:foreach(fun delete/1, Rows);
        {error, _} -> ok
    end.

%% Internals

in_scope(Given) ->
    case quorate_server_table:scope() of
        <<>> -> none;
        Scope -> with_scope(Scope, quorate_node_table:id(Given))
    end.

with_scope(Scope, {ok, Id}) when Id =/= <<>> -> {ok, <<Scope/binary, Id/binary>>};
with_scope(_, _) -> none.

without_scope(#{id := Scoped} = Row, Scope) ->
    case Scoped of
        <<Scope:(byte_size(Scope))/binary, Id/binary>> -> Row#{id := Id};
        _ -> Row
    end.

list(Options, <<>>) ->
    quorate_locks:list(Options);
list(Options, Scope) ->
    Bounds = [{Key, Id} || Key <- [prefix, 'after'], #{Key := Given} <- [Options],
                           {ok, Id} <- [in_scope(quorate_input:id(Given))]],
    case quorate_locks:list(maps:merge(Options#{prefix => Scope}, maps:from_list(Bounds))) of
        Rows when is_list(Rows) -> [without_scope(Row, Scope) || Row <- Rows];
        Error -> Error
    end.

delete(#{id := Id, status := Status, epoch := Epoch}) ->
    _ = Status =:= locked andalso quorate_locks:release(Id, Epoch, #{}),
    _ = quorate_client:once(quorate, stop_sandbox, [Id], ?DELETE_MS),
    ok.
