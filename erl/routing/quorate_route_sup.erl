%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Owns the tables of the route cache ({@link quorate_routes}), and supervises its processes.
%% There is one for each node and direction, so that a full connection to a frozen node blocks no
%% calls to other nodes.
-module(quorate_route_sup).
-behaviour(supervisor).

-export([start_link/0, start_child/2]).
-export([init/1]).

-include("quorate_routes.hrl").

-spec start_link() -> supervisor:startlink_ret().
start_link() ->
    supervisor:start_link({local, ?MODULE}, ?MODULE, []).

%% @doc Returns the process of this module for a peer, and starts it if needed. `error': Quorate
%% doesn't run on this node.
-spec start_child(module(), node() | pid()) -> {ok, pid()} | error.
start_child(Module, Peer) ->
    Spec = #{id => {Module, Peer}, start => {Module, start_link, [Peer]}, restart => temporary,
             shutdown => brutal_kill},
    try supervisor:start_child(?MODULE, Spec) of
        {ok, Pid} when is_pid(Pid) -> {ok, Pid};
        {error, {already_started, Pid}} when is_pid(Pid) -> {ok, Pid};
        _ -> error
    catch
        exit:_ -> error
    end.

-spec init([]) -> {ok, {supervisor:sup_flags(), []}}.
init([]) ->
    ?ROUTES = ets:new(?ROUTES, [named_table, public, {keypos, #route.id},
                                {read_concurrency, true}]),
    ?CALLS = ets:new(?CALLS, [named_table, public, ordered_set, {write_concurrency, true},
                              {decentralized_counters, false}]),
    ?HOLDERS = ets:new(?HOLDERS, [named_table, public, {read_concurrency, true}]),
    ?GRANTS = ets:new(?GRANTS, [named_table, public, ordered_set]),
    ok = quorate_caller_time:new(),
    {ok, {#{}, []}}.
