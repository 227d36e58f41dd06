%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Hands over the sandboxes of this node before its applications end.
%%
%% At an orderly stop (`init:stop/0', as after SIGTERM or by the scripts of releases) the
%% application controller stops the applications one by one, the last one started first.
%% Applications that depend on Quorate stop before it, so sandboxes would run on without the
%% processes that they call. But before the first of them the application controller calls
%% `shutdown_func', a parameter of the application `kernel'. Quorate sets it to
%% {@link hand_over/1}, which then calls the function that was set before.
%%
%% Functions under a lock get the time that jobs get. They too have to finish before the
%% applications stop, which would end their callers and the processes that they use.
-module(quorate_shutdown).

-export([install/0, hand_over/1, prepare/0]).

%% The agent keeps this much of `stop_timeout' for children to terminate.
-define(TERMINATE_MS, 1000).

-spec install() -> ok.
install() ->
    case application:get_env(kernel, shutdown_func) of
        {ok, {?MODULE, hand_over}} ->
            ok;
        Before ->
            ok = persistent_term:put(?MODULE, Before),
            application:set_env(kernel, shutdown_func, {?MODULE, hand_over})
    end.

%% @doc Hands over the sandboxes. The application controller calls this function and waits
%% for it.
-spec hand_over(term()) -> ok.
hand_over(Reason) ->
    ok = announce(),
    ok = leave(),
    _ = case persistent_term:get(?MODULE, undefined) of
            {ok, {Module, Function}} -> Module:Function(Reason);
            _ -> ok
        end,
    ok.

%% @doc Before the application stops. Functions may have begun while other applications stopped.
-spec prepare() -> ok.
prepare() ->
    ok = announce(),
    case quorate_lock_sup:has_functions() of
        true -> leave();
        false -> ok
    end.

%% Internals

announce() ->
    ok = quorate_leaving:announce(),
    Limits = quorate_pacer:limits(max(0, quorate_leaving:left_ms() - ?TERMINATE_MS)),
    quorate_lock_sup:close_at(quorate_pacer:jobs_until(0, Limits)).

leave() ->
    ok = quorate_agent:leave(),
    quorate_lock_sup:await_functions(infinity).
