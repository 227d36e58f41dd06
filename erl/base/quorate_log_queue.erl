%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Logs for the processes on which this node's lease depends. Logger makes its callers wait
%% while its output is slow, and forever if nobody reads that output.
%%
%% The lines keep their order, their process and their time. They are dropped only while the log is
%% blocked, and a line with their number follows once it is read again.
-module(quorate_log_queue).
-behaviour(gen_server).

-export([start_link/0, log/3, log/4, summary/0]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-define(WAITING, 1).
-define(DROPPED, 2).
%% Since when the present line is being written; ?IDLE: there is none.
-define(SINCE, 3).
-define(IDLE, (1 bsl 62)).
-define(BLOCKED_MS, 5000).
-define(KEPT_MAX, 1000).
%% After the burst of the kept lines, Logger's own protection may drop the next lines for a second.
-define(CALM_MS, 2000).
%% A log that is merely slow must not fill the memory either.
-define(WAITING_MAX, 100000).

-spec start_link() -> gen_server:start_ret().
start_link() ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, [], []).

-spec log(logger:level(), string(), [term()]) -> ok.
log(Level, Format, Args) -> log(Level, Format, Args, #{}).

%% @doc Logs directly while Quorate isn't running.
-spec log(logger:level(), string(), [term()], logger:metadata()) -> ok.
log(Level, Format, Args, Metadata) ->
    case {logger:allow(Level, ?MODULE), whereis(?MODULE), persistent_term:get(?MODULE, none)} of
        {false, _, _} ->
            ok;
        {true, Queue, Counts} when Queue =:= undefined; Counts =:= none ->
            logger:log(Level, Format, Args, Metadata);
        {true, Queue, Counts} ->
            Origin = #{pid => self(), gl => group_leader(), time => logger:timestamp()},
            add(Queue, {Level, Format, Args, maps:merge(Origin, Metadata)}, Counts)
    end.

%% @doc Returns the key for a keep-alive. A count of 0 would mean that there is no problem.
-spec summary() -> #{log_blocked => {DroppedPlusOne :: pos_integer(), <<>>}}.
summary() ->
    Counts = persistent_term:get(?MODULE, none),
    case Counts =/= none andalso is_blocked(Counts) of
        true -> #{log_blocked => {atomics:get(Counts, ?DROPPED) + 1, <<>>}};
        false -> #{}
    end.

%% It traps exits, so that it writes the lines that wait before it stops.
-spec init([]) -> {ok, atomics:atomics_ref()}.
init([]) ->
    _ = process_flag(trap_exit, true),
    Counts = case persistent_term:get(?MODULE, none) of
                 none -> atomics:new(3, []);
                 Earlier -> Earlier % replacing it would make the runtime scan all processes
             end,
    ok = atomics:put(Counts, ?WAITING, 0),
    ok = atomics:put(Counts, ?SINCE, ?IDLE),
    ok = persistent_term:put(?MODULE, Counts),
    {ok, Counts}.

-spec handle_call(term(), gen_server:from(), State) -> {reply, {error, unknown}, State}.
handle_call(_, _, Counts) -> {reply, {error, unknown}, Counts}.

-spec handle_cast({logger:level(), string(), [term()], logger:metadata()},
                  atomics:atomics_ref()) -> {noreply, atomics:atomics_ref()}.
handle_cast({Level, Format, Args, Metadata}, Counts) ->
    ok = atomics:put(Counts, ?SINCE, quorate_deadline:now_ms()),
    ok = logger:log(Level, Format, Args, Metadata),
    ok = atomics:put(Counts, ?SINCE, ?IDLE),
    _ = atomics:sub_get(Counts, ?WAITING, 1) =< 0 andalso atomics:get(Counts, ?DROPPED) > 0
        andalso erlang:send_after(?CALM_MS, self(), log_dropped),
    {noreply, Counts}.

-spec handle_info(term(), atomics:atomics_ref()) -> {noreply, atomics:atomics_ref()}.
handle_info(log_dropped, Counts) ->
    ok = log_dropped(atomics:exchange(Counts, ?DROPPED, 0)),
    {noreply, Counts};
handle_info(_, Counts) ->
    {noreply, Counts}.

%% Internals

add(Queue, Line, Counts) ->
    Waiting = atomics:get(Counts, ?WAITING),
    case Waiting >= ?WAITING_MAX orelse (Waiting >= ?KEPT_MAX andalso is_blocked(Counts)) of
        true ->
            atomics:add(Counts, ?DROPPED, 1);
        false ->
            ok = atomics:add(Counts, ?WAITING, 1),
            gen_server:cast(Queue, Line)
    end.

is_blocked(Counts) ->
    quorate_deadline:now_ms() - atomics:get(Counts, ?SINCE) >= ?BLOCKED_MS
        orelse quorate_log_watch:is_stuck().

log_dropped(0) ->
    ok;
log_dropped(Count) ->
    log(warning, "quorate: dropped ~b lines while the log was blocked; check what collects this "
                 "node's output", [Count]).
