%% SPDX-License-Identifier: Apache-2.0
%% What the trace shows of a process. Times are monotonic.

%% Something that a process has begun, and that may still be running:
%%
%%   send_after, start_timer  a timer
%%   behaviour                a timer that gen_statem or gen_server has set
%%   given                    a timer that another process has set for this process
%%   monitor, first_monitor   `message' is its tag; the latter was made when the process started
%%   {lost, Reason}           it can't be carried; `message' is the `cause' at its beginning
%%
%% Only a server without an adapter carries a monitor or a lost wait that has a `detail':
%%
%%   of_work, request         a monitor with an alias, of a port or by a spawn; by `send_request'
%%   #interval{}              `timer:send_interval'
%%   {key | group, Values}    see quorate_tree_subscriptions; no list until they have been read
-record(interval, {since :: integer(), ms :: non_neg_integer(), message :: term()}).
-record(wait, {how :: atom() | {lost, atom()},
               to :: term(),
               message :: term(),
               detail = none :: none | of_work | request | #interval{} | {key | group, term()},
               cause = none :: {quorate_tree_init_timers:kind()} | none,
               giver = none :: pid() | none,          % of a `given' timer
               began = 0 :: integer(),                % nanoseconds
               due = never :: integer() | never}).    % milliseconds

%% The events of a process since it last took them.
-record(events,
        {waits = #{} :: #{term() => #wait{}},
         ended = [] :: [reference()],                 % of timers and monitors, the newest first
         older = none :: quorate_tree_ended:filter(), % those that don't fit into `ended'
         hints = [] :: [quorate_tree_value:problem()],
         demonitored = [] :: [reference()],
         has_task = false :: boolean(),               % it has called `Task.async'
         generator = unchanged :: seeded | unseeded | unchanged,
         removed = #{} :: #{term() => integer()},     % when waits that aren't here were canceled
         history = #{} :: quorate_tree_init_timers:history(),
         started = none :: integer() | none,          % when `init' returned
         %% When it raised `exit(shutdown)', or sent that signal to itself.
         shut_down = none :: {raised | signaled, integer()} | none,
         loop = none :: quorate_tree_otp:loop() | none, % of a gen_server that has a timeout
         %% While its sends are traced: `own' for those to itself, or else all by their hashes.
         sent = none :: none | own | #{{To :: term(), integer()} => true},
         cause = none :: {quorate_tree_init_timers:kind()} | none, % the message that it handles
         calls = #{} :: #{mfa() => {[term()], Caller :: atom(), integer()}}, % have yet to return
         room = 32 :: integer()}).                    % waits that fit until the next pruning

%% Added to a saved deadline, so that converting between the clocks never makes a timer early.
-define(ROUNDING_MS, 2).

-define(IS_TIMER(How), (How =:= send_after orelse How =:= start_timer)).
-define(IS_MONITOR(How), (How =:= monitor orelse How =:= first_monitor)).
-define(IS_SUBSCRIPTION(How), (How =:= key orelse How =:= group)).

%% What a server knows of itself, as of the last time that it took its events.
-record(known,
        {wrapper :: pid(),
         generation :: quorate_tree_collector:generation() | untraced,
         waits = #{} :: #{term() => #wait{}},
         ended = [] :: [reference()],                 % that its state may still have
         older = [] :: [quorate_tree_ended:filter()], % further such references
         is_unseeded = false :: boolean(),            % its generator of `rand'
         history = #{} :: quorate_tree_init_timers:history(),
         started = 0 :: integer(),                    % what began before is repeated by a start
         returned = 0 :: integer(),                   % from `init'
         hooked = 0 :: integer(),                     % also after `handle_continue'
         begun = #{} :: quorate_tree_init_waits:begun(),
         durable = false :: quorate_tree_durable_read:context() | false,
         dead_monitors = [] :: [reference()],         % `demonitor' raises for those of other nodes
         interrupted = [] :: [quorate_tree_interrupted:report()],
         offset = 0 :: integer(),                     % of Unix time, in milliseconds
         hints = [] :: [quorate_tree_value:problem()]}).
