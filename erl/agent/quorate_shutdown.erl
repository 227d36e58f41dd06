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
-module(quorate_shutdown).

-export([install/0, hand_over/1]).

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
    ok = quorate_leaving:announce(),
    ok = quorate_agent:leave(),
    _ = case persistent_term:get(?MODULE, undefined) of
            {ok, {Module, Function}} -> Module:Function(Reason);
            _ -> ok
        end,
    ok.
