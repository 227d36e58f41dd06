%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the servers of this node that hang in a callback, logs where, and reports the finding
%% `servers_hung'. Such a server can't report that itself, and may have no caller who would notice.
%% It is left alone, because a callback has no time limit.
-module(quorate_hang_watch).
-behaviour(gen_server).

-export([start_link/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

%% For how long each busy server has been busy at least.
-type busy() :: #{{quorate:id(), pid()} => non_neg_integer()}.

-define(LOOK_MS, 30000).
-define(HUNG_MS, 60000).
%% A bad deployment can make thousands hang in the same place.
-define(LOGGED_MAX, 10).

-spec start_link() -> gen_server:start_ret().
start_link() -> gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec init([]) -> {ok, busy()}.
init([]) ->
    {ok, _} = timer:send_interval(?LOOK_MS, look),
    {ok, #{}}.

-spec handle_call(term(), gen_server:from(), busy()) -> {reply, {error, unknown}, busy()}.
handle_call(_, _, Busy) -> {reply, {error, unknown}, Busy}.

-spec handle_cast(term(), busy()) -> {noreply, busy()}.
handle_cast(_, Busy) -> {noreply, Busy}.

-spec handle_info(term(), busy()) -> {noreply, busy(), hibernate}.
handle_info(look, Before) ->
    Busy = maps:from_list([{{Id, Pid}, busy_ms(State, maps:find({Id, Pid}, Before))}
                           || {Id, Pid, Use} <- quorate_server_table:uses(),
                              State <- [quorate_server_use:mark_if_busy(Use)],
                              State =/= waiting, is_server(Pid)]),
    _ = [quorate_server_findings:clear(Id, hung) || {Id, _} <- hung(Before) -- hung(Busy)],
    New = hung(Busy) -- hung(Before),
    _ = [quorate_server_findings:report(Id, hung, <<"no progress">>) || {Id, _} <- New],
    lists:foreach(fun log/1, lists:sublist(New, ?LOGGED_MAX)),
    {noreply, Busy, hibernate};
handle_info(_, Busy) ->
    {noreply, Busy, hibernate}.

%% Internals

busy_ms(still_busy, {ok, Ms}) -> Ms + ?LOOK_MS;
busy_ms(_, _) -> 0.

hung(Busy) -> [Server || {Server, Ms} <- maps:to_list(Busy), Ms >= ?HUNG_MS].

%% The table also has processes that have exited, and the proxies of isolated servers.
is_server(Pid) -> proc_lib:translate_initial_call(Pid) =:= {quorate_server_process, init, 4}.

log({Id, Pid}) ->
    case process_info(Pid, current_stacktrace) of
        {_, Stack} ->
            logger:error("quorate: server ~ts has been busy for over a minute, so its calls, "
                         "timers and jobs wait; move slow work from its callback into a job, or "
                         "kill ~p to restart it. It is at ~0tp",
                         [quorate_log:text(Id), Pid, Stack]);
        undefined ->
            ok
    end.
