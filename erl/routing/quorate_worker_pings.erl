%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Pings the workers that the member names every few seconds (c_src/node/workers/pings.c), and
%% keeps those that repeatedly don't answer, for the finding `workers_apart'. A ping opens no
%% connection (quorate_port_probe), and notices one whose packets vanish long before `net_ticktime'.
%%
%% Placement ignores the result. It goes only by calls that have failed (quorate_unreachable).
-module(quorate_worker_pings).
-behaviour(gen_server).

-export([start_link/0, renewed/1, silent/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% In a row.
-type failures() :: #{node() => pos_integer()}.

-define(PING_MS, 4000).
-define(FAILURES_MIN, 3).
%% A node without a lease is told no workers, so the last result has to expire.
-define(KEEP_MS, 120000).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

%% @doc Takes the member's message `renewed'.
-spec renewed(term()) -> ok.
renewed(#{ping := Nodes}) when length(Nodes) >= 0 -> gen_server:cast(?MODULE, {ping, Nodes});
renewed(_) -> ok.

-spec silent() -> [node()].
silent() -> persistent_term:get(?MODULE, []).

-spec init([]) -> {ok, failures()}.
init([]) ->
    ok = quorate_port_probe:expect(),
    {ok, publish(#{})}.

-spec handle_call(term(), gen_server:from(), failures()) -> {reply, {error, unknown}, failures()}.
handle_call(_, _, Failures) -> {reply, {error, unknown}, Failures}.

-spec handle_cast({ping, [term()]}, failures()) -> {noreply, failures(), timeout()}.
handle_cast({ping, Given}, Before) ->
    Nodes = [Node || Node <- newest(Given), is_atom(Node)],
    Failures = [{Node, maps:get(Node, Before, 0) + 1}
                || Node <- quorate_port_probe:silent(Nodes, ?PING_MS)],
    {noreply, publish(maps:from_list(Failures)), ?KEEP_MS}.

-spec handle_info(term(), failures()) -> {noreply, failures()} | {noreply, failures(), timeout()}.
handle_info(timeout, _) -> {noreply, publish(#{})};
handle_info(_, Failures) -> {noreply, Failures, ?KEEP_MS}.

%% Internals

%% Further lists arrive while a ping waits.
newest(Nodes) ->
    receive {'$gen_cast', {ping, Later}} -> newest(Later) after 0 -> Nodes end.

publish(Failures) ->
    Silent = [Node || {Node, Count} <- maps:to_list(Failures), Count >= ?FAILURES_MIN],
    ok = persistent_term:put(?MODULE, lists:sort(Silent)),
    Failures.
