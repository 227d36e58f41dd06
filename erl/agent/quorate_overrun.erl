%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Halts the virtual machine if the fence has not killed all sandboxes within the stop budget.
%% This is the last resort: the sandboxes are about to start on other workers, and there may be no
%% member on this host to kill the node. With `on_hung_worker = report' it only logs an error.
%%
%% Native code that blocks a scheduler also blocks the timers and processes there, which may include
%% the fence. So two watchers, bound to different schedulers, have timers of their own.
-module(quorate_overrun).

-export([start_link/0, watch/3, summary/0]).
-export([loop/2]).

-export_type([watchers/0]).

-opaque watchers() :: {[pid()], HasWarned :: atomics:atomics_ref()}.

%% EX_SOFTWARE
-define(EXIT_STATUS, 70).
%% Time for the last message to reach standard error.
-define(PRINT_MS, 20).

%% The option `scheduler' exists in all supported releases, but not in their specifications.
-dialyzer({nowarn_function, start_link/0}).
-spec start_link() -> watchers().
start_link() ->
    Watchers = [spawn_opt(?MODULE, loop, [Scheduler, {infinity, none}],
                          [link, {priority, max}, {scheduler, Scheduler}])
                || Scheduler <- lists:seq(1, min(2, erlang:system_info(schedulers_online)))],
    ok = persistent_term:put(?MODULE, length(Watchers)),
    {Watchers, atomics:new(1, [])}.

%% @doc Sets the monotonic time at which the budget begins. `infinity': nothing has to be killed.
-spec watch(watchers(), integer() | infinity, quorate_stop_budget:limit()) -> ok.
watch({Watchers, HasWarned}, Begin, Limit) ->
    lists:foreach(fun(Watcher) -> Watcher ! {watch, Begin, Limit} end, Watchers),
    check_schedulers(HasWarned).

%% @doc Returns the key for a keep-alive.
-spec summary() -> #{scheduler_offline => {1, <<>>}}.
summary() ->
    case is_offline() of
        true -> #{scheduler_offline => {1, <<>>}};
        false -> #{}
    end.

%% @private
-spec loop(pos_integer(), {integer() | infinity, quorate_stop_budget:limit()}) -> no_return().
loop(Scheduler, {Begin, {Budget, Action}}) when is_integer(Begin) ->
    wait(Scheduler, Begin - quorate_deadline:now_ms(), fun() ->
        %% A node that was paused for most of the budget still gets half of it.
        Left = max(Begin + Budget - quorate_deadline:now_ms(), Budget div 2),
        wait(Scheduler, Left - ?PRINT_MS, fun() ->
            ok = overrun(Action, Budget, Scheduler),
            loop(Scheduler, {infinity, none})
        end)
    end);
loop(Scheduler, _) ->
    receive {watch, Begin, Limit} -> ?MODULE:loop(Scheduler, {Begin, Limit}) end.

%% Internals

%% A process on an offline scheduler never runs, not even to exit. Whoever inspects it waits too.
is_offline() -> erlang:system_info(schedulers_online) < persistent_term:get(?MODULE, 1).

check_schedulers(HasWarned) ->
    case is_offline() andalso atomics:exchange(HasWarned, 1, 1) =:= 0 of
        true ->
            quorate_log_queue:log(error,
                "quorate: schedulers_online was lowered to 1 while Quorate runs, which has a "
                "process on the second scheduler; sandboxes may hang when they stop. Raise it to "
                "2, or restart the node with +S 1", []);
        false ->
            ok
    end.

wait(Scheduler, Ms, Then) ->
    receive {watch, Begin, Limit} -> ?MODULE:loop(Scheduler, {Begin, Limit})
    after max(0, Ms) -> Then()
    end.

overrun(report, Budget, 1) ->
    quorate_log_queue:log(error, "~ts",
                          [text(Budget, "they may be running beside their new owners")]);
overrun(report, _, _) ->
    ok;
overrun(kill, Budget, _) ->
    %% The logger would need more time, and processes of normal priority.
    _ = try
            port_command(open_port({fd, 2, 2}, [out]),
                         [text(Budget, "halting, so that they don't run twice"), $\n], [nosuspend])
        catch
            error:_ -> not_printed
        end,
    receive after ?PRINT_MS -> erlang:halt(?EXIT_STATUS, [{flush, false}]) end.

text(Budget, Consequence) ->
    ["quorate: the lease has expired, and sandboxes were not killed within ",
     integer_to_list(Budget), " ms; ", Consequence,
     "; look for native code that doesn't return, or raise stop_budget_ms"].
