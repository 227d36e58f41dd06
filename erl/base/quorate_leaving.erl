%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The time of a graceful stop. `stop_timeout' counts from the first step of the stop, and
%% covers the last checkpoints as well as the handover of the embedded member's vote and
%% replicas.
-module(quorate_leaving).

-export([init/1, announce/0, is_announced/0, left_ms/0, reserve_ms/0, fail/1]).
-export([halt_last/1]).

-define(DEFAULT_MS, 25000).
-define(RESERVE_SHARE, 5).
-define(RESERVE_MAX_MS, 10000).

%% @doc Sets `stop_timeout', when the application starts.
-spec init(#{stop_timeout => pos_integer(), _ => _}) -> ok.
init(Config) ->
    persistent_term:put(?MODULE, {maps:get(stop_timeout, Config, ?DEFAULT_MS), undefined}).

%% @doc Begins the stop, unless it has begun. The embedded member tells the cluster.
-spec announce() -> ok.
announce() ->
    case read() of
        {TimeoutMs, undefined} ->
            ok = persistent_term:put(?MODULE, {TimeoutMs, quorate_deadline:in(TimeoutMs)}),
            gen_server:cast(quorate_member, stopping);
        {_, _} ->
            ok
    end.

-spec is_announced() -> boolean().
is_announced() ->
    element(2, read()) =/= undefined.

%% @doc Returns what remains of `stop_timeout'; all of it before the stop.
-spec left_ms() -> non_neg_integer().
left_ms() ->
    case read() of
        {TimeoutMs, undefined} -> TimeoutMs;
        {_, Until} -> quorate_deadline:left(Until)
    end.

%% @doc Returns the part of `stop_timeout' that running jobs leave to the node's other applications,
%% which stop after the handover.
-spec reserve_ms() -> non_neg_integer().
reserve_ms() -> min(element(1, read()) div ?RESERVE_SHARE, ?RESERVE_MAX_MS).

%% @doc Gives the node this exit code, if the whole node is stopping.
-spec fail(1..255) -> ok.
fail(Code) ->
    case init:get_status() of
        {stopping, _} ->
            Pid = spawn(?MODULE, halt_last, [Code]),
            %% Else the process would be killed with this application.
            true = group_leader(whereis(init), Pid),
            ok;
        _ ->
            ok
    end.

%% `init' can't be given another exit code once it is stopping. The handlers of the logger stop
%% with the kernel, after all other applications, and flush their output.
-spec halt_last(1..255) -> no_return().
halt_last(Code) ->
    _ = process_flag(priority, max),
    Ref = erlang:monitor(process, logger_sup),
    receive {'DOWN', Ref, process, _, _} -> erlang:halt(Code) end.

%% Internals

read() -> persistent_term:get(?MODULE, {?DEFAULT_MS, undefined}).
