%% SPDX-License-Identifier: Apache-2.0
%% The part of quorate_tree_otp that other modules need in patterns.

-define(CALL(From, Request), {'$gen_call', From, Request}).
-define(CAST(Request), {'$gen_cast', Request}).
-define(SYSTEM_MESSAGE(From, Request), {system, From, Request}).
%% To quorate_tree_otp:send_call/3.
-define(REPLY(Ref, Reply), {[alias | Ref], Reply}).

%% In traces: the function of quorate_tree_otp:loop_pattern/0, the modules that set the timers for
%% timeouts, and the one that sets the monitors of calls.
-define(LOOP_FUNCTION, {gen_server, system_replace_state, 2}).
-define(SETS_TIMEOUTS(Module), (Module =:= gen_statem orelse Module =:= gen_server)).
-define(CALL_MODULE, gen).
%% It carries out `sys:change_code' for any behaviour.
-define(CHANGE_FUNCTION, {sys, do_change_code, 5}).
%% It carries out the low-level instructions of a relup or an appup, its first argument.
-define(SCRIPT_FUNCTION, {release_handler_1, eval_script, 5}).
%% A process of `proc_lib' calls this last, unless an exit signal kills it.
-define(EXIT_FUNCTION, {proc_lib, exit_p, 3}).

%% Private modules of Elixir's `Registry'.
-define(REGISTRY_SUPERVISOR, 'Elixir.Registry.Supervisor').
-define(REGISTRY_PARTITION, 'Elixir.Registry.Partition').
-define(TASK_SUPERVISOR, 'Elixir.Task.Supervisor').
-define(QUERY_MODULE, 'Elixir.Ecto.Repo.Queryable').
%% It calls the handlers of the log, in the process that logs. Its arity depends on the release.
-define(LOG_FUNCTION, {logger_backend, log_allowed}).
-define(IS_REPORTER(Module, Name),
        ({Module, Name} =:= ?LOG_FUNCTION orelse {Module, Name} =:= {telemetry, execute})).
