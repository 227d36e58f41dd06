%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices when the output of OTP's own log handler is stuck. Those who log don't see that:
%% they give up after 5 s, and in the mode `async' they don't wait at all. So this process has the
%% handlers flush now and then, which waits as long, but writes no line.
-module(quorate_log_watch).

-export([start_link/0, is_stuck/0]).
-export([loop/0]).

-define(PAUSE_MS, 5000).
-define(STUCK_MS, 4000).

-spec start_link() -> {ok, pid()}.
start_link() ->
    ok = persistent_term:put(?MODULE, false),
    {ok, proc_lib:spawn_link(?MODULE, loop, [])}.

-spec is_stuck() -> boolean().
is_stuck() -> persistent_term:get(?MODULE, false).

-spec loop() -> no_return().
loop() ->
    %% This drops the answers that came too late.
    receive _ -> ok
    after ?PAUSE_MS ->
        Handlers = [Config || Id <- logger:get_handler_ids(),
                              {ok, Config} <- [logger:get_handler_config(Id)]],
        persistent_term:put(?MODULE, lists:any(fun is_stuck/1, Handlers))
    end,
    ?MODULE:loop().

%% Internals

%% Flushing such a file would cost the disk what its user has chosen to save.
is_stuck(#{config := #{type := file, filesync_repeat_interval := no_repeat}}) ->
    false;
is_stuck(#{module := logger_std_h, id := Id}) ->
    Began = quorate_deadline:now_ms(),
    try logger_std_h:filesync(Id) of
        _ -> quorate_deadline:now_ms() - Began >= ?STUCK_MS
    catch
        exit:_ -> false % it was removed meanwhile
    end;
is_stuck(#{}) ->
    false.
