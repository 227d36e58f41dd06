%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The group leader of one sandbox. It identifies the sandbox's processes, see
%% {@link quorate_node_table}, and passes their output on to the group leader under which it
%% was started. Most sandboxes print nothing, so it hibernates.
-module(quorate_group_leader).

-export([start/0]).
-export([loop/1]).

-define(HIBERNATE_MS, 1000).

%% @doc Starts a group leader. It is not linked: the caller has to end it.
-spec start() -> pid().
start() ->
    spawn(erlang, hibernate, [?MODULE, loop, [group_leader()]]).

-spec loop(pid()) -> no_return().
loop(Above) ->
    receive
        {io_request, _, _, _} = Request ->
            Above ! Request,
            ?MODULE:loop(Above);
        _ ->
            ?MODULE:loop(Above)
    after ?HIBERNATE_MS ->
        erlang:hibernate(?MODULE, loop, [Above])
    end.
