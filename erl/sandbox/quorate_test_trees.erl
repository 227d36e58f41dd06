%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Remembers which ExUnit test has started a tree. Mocks and database sandboxes find their test
%% through `$callers', which each process of the tree needs again after each start. The rows stay
%% until Quorate stops, and there are none without ExUnit.
-module(quorate_test_trees).

-export([new/0, starting/1, inherit/0, created_in/1, crash/1, hinted/2, hints/1]).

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

%% @doc The log has only the first tree with a hint, but `strict_trees' judges each test by its own.
-spec hinted(quorate:id(), quorate_tree:advice()) -> ok.
hinted(Id, Advice) ->
    _ = is_testing() andalso ets:insert(?HINTS, {element(2, row(Id)), Advice}),
    ok.

%% @doc Returns the hints about the trees that {@link created_in/1} lists.
-spec hints(Scope :: binary()) -> [quorate_tree:advice()].
hints(Scope) ->
    lists:uniq(fun(Advice) -> maps:with([module, reason], Advice) end,
               [Advice || is_testing(), {_, Advice} <- ets:lookup(?HINTS, Scope)]).

%% @doc Kills a tree as the loss of its node would. Its processes are suspended first, so that none
%% runs `terminate'.
-spec crash(Wrapper :: pid()) -> ok.
crash(Wrapper) ->
    Pids = linked_below(Wrapper),
    lists:foreach(fun suspend/1, Pids),
    lists:foreach(fun(Pid) -> exit(Pid, kill) end, Pids).

%% Internals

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

is_testing() ->
    whereis('Elixir.ExUnit.Server') =/= undefined andalso ets:whereis(?MODULE) =/= undefined.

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
