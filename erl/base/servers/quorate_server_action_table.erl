%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The actions that the callbacks of a server can return. Their checks and messages come from
%% these rows (quorate_server_returns), and so does the manual's table (`make docs').
%% quorate_server_actions carries them out.
-module(quorate_server_action_table).

-export([rows/0, find/1, has/2]).

%% `elements' follow the action's name in its tuple, and with `has_options' a last one may be added.
%% `is_saved': it is part of the write. `is_work': a server that stops waits for it. `needs_state':
%% it can't go with a deletion. `habits': names that users may try for it. `expected' is for the
%% message about a wrong tuple. `shown' and `meaning' are for the manual.
-type row() :: #{elements := [any | function | from | call | server], has_options => true,
                 is_saved => true, is_work => true, needs_state => true, habits => [atom()],
                 expected := string(), shown := string(), meaning := string()}.

-spec rows() -> [{atom(), row()}].
rows() ->
    [{job, #{elements => [any, call], has_options => true, is_saved => true, is_work => true,
         needs_state => true,
         expected => "{:job, Name, {Module, Function, Args}} with a list of arguments, and options "
             "as a fourth element if there are any. A job is saved, so it can't be an anonymous "
             "function", shown => "{:job, name, {module, function, args}}",
         meaning => "runs a [job](jobs.md) at least once, and gives one result to "
             "`handle_async/3`. A fourth element has options"}},
     {signal, #{elements => [any, any, any], is_saved => true, is_work => true, needs_state => true,
         expected => "{:signal, Job, Signal, Value}, with the names of a job and of its signal",
         shown => "{:signal, job, signal, value}",
         meaning => "gives a value to a [wait](workflows.md#signals) of that job, now or later"}},
     {send, #{elements => [server, any], has_options => true, is_saved => true, is_work => true,
         habits => [cast, call],
         expected => "{:send, {Module, Key}, Message}; to send to a process, use {:after_save, "
             "Fun}", shown => "{:send, {module, key}, message}",
         meaning => "changes [another server](messages.md) once, through its `handle_cast/2`. A "
             "fourth element has options"}},
     {timer, #{elements => [any, any, any], is_saved => true, needs_state => true,
         habits => [send_after, timeout, schedule],
         expected => "{:timer, Name, {:in, Ms}, Payload}", shown => "{:timer, name, time, payload}",
         meaning => "sets or replaces a [timer](timers.md) for `handle_timer/3`. The time is "
             "`{:in, ms}`, `{:at, time}`, `{:every, ms}` or `{:cron, expression, zone}`"}},
     {cancel, #{elements => [any], is_saved => true, habits => [cancel_timer],
         expected => "{:cancel, Name}", shown => "{:cancel, name}",
         meaning => "removes that timer, if it exists"}},
     {cancel_task, #{elements => [any], is_saved => true, habits => [cancel_job],
         expected => "{:cancel_task, Name}", shown => "{:cancel_task, name}",
         meaning => "cancels that job or task, if it exists. `handle_async/3` doesn't run for it"}},
     {async, #{elements => [any, function], is_work => true, needs_state => true,
         habits => [continue, task], expected => "{:async, Name, Fun}, with a function of arity 0",
         shown => "{:async, name, fun}",
         meaning => "runs the function in a task, and gives its result to `handle_async/3`"}},
     {publish, #{elements => [any], habits => [broadcast], expected => "{:publish, Event}",
         shown => "{:publish, event}",
         meaning => "sends an event to the [subscribers](subscriptions.md#events)"}},
     {after_save, #{elements => [function],
         expected => "{:after_save, Fun}, with a function of arity 0",
         shown => "{:after_save, fun}",
         meaning => "runs the function in the server, which handles no call during that time"}},
     {reply, #{elements => [from, any],
         expected => "{:reply, From, Reply}, with the second argument of handle_call/3",
         shown => "{:reply, from, reply}", meaning => "answers a call that got `:noreply`"}}].

-spec find(Name :: term()) -> row() | none.
find(Name) ->
    case lists:keyfind(Name, 1, rows()) of
        {_, Row} -> Row;
        false -> none
    end.

%% @doc Returns whether a valid action has a property.
-spec has(is_saved | is_work | needs_state, Action :: tuple()) -> boolean().
has(Property, Action) -> is_map_key(Property, find(element(1, Action))).
