%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Confirms a listing of trees with their owners. The members learn of the end of a tree later
%% than the application may, and until then its relay looks alive.
-module(quorate_running_trees).

-export([confirm/1]).
%% Other nodes call this.
-export([without_root/1]).

-define(WAIT_MS, 1000).
-define(PAUSE_MS, 5).

%% @doc Leaves out the trees that have ended, and wakes none. A root that has exited may also be
%% restarting or moving, so this waits until its owner or the members know. In doubt a tree stays.
-spec confirm([Row]) -> [Row] when Row :: map().
confirm(Rows) ->
    Running = [{Id, Pid} || #{id := Id, pid := Pid} <- Rows, is_pid(Pid)],
    Ended = maps:from_keys(ended(Running), true),
    [Row || #{id := Id} = Row <- Rows, not is_map_key(Id, Ended)].

%% @doc Selects from the wrappers of this node. That doesn't count as a use of their trees.
-spec without_root([Tree]) -> [Tree] when Tree :: {quorate:id(), Wrapper :: pid()}.
without_root(Trees) -> [Tree || {_, Wrapper} = Tree <- Trees, not has_root(Wrapper)].

%% Internals

%% The root of an isolated tree isn't on this node, and its proxy exits with it.
has_root(Wrapper) ->
    case quorate_spec:root(Wrapper) of
        undefined -> is_process_alive(Wrapper);
        Root -> is_process_alive(Root)
    end.

%% An owner that is silent must not use up the time of the others.
ended(Trees) ->
    Exited = exited(Trees, quorate_deadline:in(?WAIT_MS)),
    ended(Exited, quorate_deadline:in(?WAIT_MS)).

ended(Exited, Until) ->
    Fates = [{Tree, fate(Tree, Until)} || Tree <- Exited],
    Ended = [Id || {{Id, _}, ended} <- Fates],
    case [Tree || {Tree, unknown} <- Fates] of
        [] -> Ended;
        Open -> ok = timer:sleep(?PAUSE_MS), Ended ++ ended(exited(Open, Until), Until)
    end.

exited(Trees, Until) ->
    ByNode = maps:groups_from_list(fun({_, Wrapper}) -> node(Wrapper) end, Trees),
    Requests = [quorate_remote:request(Node, ?MODULE, without_root, [Own], ?WAIT_MS)
                || {Node, Own} <- maps:to_list(ByNode)],
    lists:append([await(Request, Until) || Request <- Requests]).

await(Request, Until) ->
    try quorate_remote:await(Request, quorate_deadline:timeout(Until))
    catch _:_ -> []
    end.

fate({Id, Wrapper}, Until) ->
    Answer = case quorate_deadline:left(Until) of
                 Ms when Ms > ?PAUSE_MS -> quorate_client:sandbox(Id, #{timeout => Ms});
                 _ -> {error, timeout}
             end,
    case Answer of
        {error, not_found} -> ended;
        {ok, #{status := stopping}} -> ended;
        {ok, #{status := {failed, ended_in_deployment}}} -> ended;
        {ok, #{pid := Wrapper}} -> unknown;
        _ -> stays
    end.
