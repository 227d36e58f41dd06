%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers which ExUnit test has started a tree. Mocks and database sandboxes find their test
%% through `$callers', which each process of the tree needs again after each start. The rows stay
%% until Quorate stops, and there are none without ExUnit.
-module(quorate_test_trees).

-export([new/0, starting/1, inherit/0, created_in/1, crash/1, is_testing/0]).
-export([hinted/2, hints/1, hold_hints/0, release_hints/0]).

-define(HINTS, quorate_test_tree_hints).

-spec new() -> ok.
new() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    ?HINTS = ets:new(?HINTS, [named_table, public, bag]),
    ok.

%% @doc Before the calling process creates a tree, or finds that it exists.
-spec starting(quorate:any_id()) -> ok.
starting(AnyId) ->
    case {is_testing(), quorate_node_table:id(AnyId)} of
        {true, {ok, Id}} -> remember(Id, quorate_client:sandbox(Id, #{}) =:= {error, not_found});
        _ -> ok
    end.

%% @doc In a process of a tree, before it gets its state.
-spec inherit() -> ok.
inherit() ->
    case is_testing() andalso get('$callers') =:= undefined of
        true -> inherit(own_tree());
        false -> ok
    end.

inherit({[], _}) -> ok;
inherit({Callers, _}) -> _ = put('$callers', Callers), ok.

%% @doc Returns the trees that a test of Quorate.Case has created, and those that they have created.
-spec created_in(Scope :: binary()) -> [quorate:id()].
created_in(Scope) ->
    [Id || is_testing(), [Id] <- ets:match(?MODULE, {'$1', '_', Scope})].

%% @doc Notes each tree's hints, because `strict_trees' judges a test by its own trees. With `held'
%% the hint stays out of the log.
-spec hinted(quorate:id(), quorate_tree_hint_table:hint()) -> held | log.
hinted(Id, Hint) ->
    case is_testing() andalso ets:insert(?HINTS, {element(2, row(Id)), Hint})
        andalso ets:member(?MODULE, holds_hints) of
        true -> held;
        false -> log
    end.

%% @doc Returns a message for each module in the trees that {@link created_in/1} lists.
-spec hints(Scope :: binary()) -> [binary()].
hints(Scope) -> messages(open(Scope)).

%% @doc Returns true if hints weren't held before.
-spec hold_hints() -> boolean().
hold_hints() -> ets:insert_new(?MODULE, {holds_hints}).

%% @doc Returns the messages of the suite that has ended, once.
-spec release_hints() -> [binary()].
release_hints() ->
    Messages = messages(open('_')),
    _ = is_testing() andalso ets:delete(?MODULE, holds_hints)
        andalso ets:delete_all_objects(?HINTS),
    Messages.

%% @doc Kills a tree as the loss of its node would. Its processes are suspended first, so that none
%% runs `terminate'.
-spec crash(Wrapper :: pid()) -> ok.
crash(Wrapper) ->
    Pids = linked_below(Wrapper),
    lists:foreach(fun suspend/1, Pids),
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids).

-spec is_testing() -> boolean().
is_testing() ->
    whereis('Elixir.ExUnit.Server') =/= undefined andalso ets:whereis(?MODULE) =/= undefined.

%% Internals

open(Scope) ->
    [Hint || is_testing(), [Hint] <- ets:match(?HINTS, {Scope, '$1'}),
             not quorate_tree_hint_table:is_cleared(Hint)].

messages(Hints) ->
    Firsts = lists:uniq(fun(Hint) -> maps:with([name, reason], Hint) end, Hints),
    Modules = maps:groups_from_list(fun(#{name := Name}) -> Name end, Firsts),
    [quorate_tree_hint_text:together(Own) || {_, Own} <- lists:sort(maps:to_list(Modules))].

linked_below(Pid) ->
    Links = case process_info(Pid, links) of
                {_, Linked} -> lists:filter(fun is_alive/1, Linked);
                undefined -> []
            end,
    [Pid | [Each || Link <- Links, process_info(Link, parent) =:= {parent, Pid},
                    Each <- linked_below(Link)]].

suspend(Pid) ->
    try erlang:suspend_process(Pid)
    catch error:_ -> false % it has exited
    end.

remember(Id, IsNew) ->
    {Callers, Scope} = starter(),
    {Earlier, CreatedIn} = row(Id),
    Row = case {IsNew, lists:any(fun is_alive/1, Earlier)} of
              {true, _} -> {Id, Callers, Scope};
              {false, false} -> {Id, Callers, CreatedIn};
              {false, true} -> {Id, Earlier, CreatedIn}
          end,
    true = ets:insert(?MODULE, Row),
    ok.

starter() ->
    case {own_tree(), get('$callers')} of
        {{[_ | _], _} = Inherited, _} -> Inherited;
        {_, Callers} when is_list(Callers) -> {[self() | Callers], quorate_server_table:scope()};
        _ -> {[self()], quorate_server_table:scope()}
    end.

own_tree() ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, _} -> row(Id);
        error -> {[], <<>>}
    end.

row(Id) ->
    case ets:lookup(?MODULE, Id) of
        [{_, Callers, Scope}] -> {Callers, Scope};
        [] -> {[], <<>>}
    end.

is_alive(Pid) -> is_pid(Pid) andalso node(Pid) =:= node() andalso is_process_alive(Pid).
