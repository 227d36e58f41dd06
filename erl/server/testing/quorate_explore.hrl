%% SPDX-License-Identifier: Apache-2.0
%% The state of one schedule. Private to quorate_explore_schedule, quorate_explore_reports,
%% quorate_explore_faults and quorate_explore_extended.

%% A process that polls must not hold up a delayed event or the clock for ever.
-define(DELAY_POINTS, 200).
%% The default timeout of a call.
-define(CALL_MS, 5000).

%% A gate: a process that waits for its turn. `owner' is the server or the test for which it works.
%% `in_query': it has the test's database connection. The event `due' has no process: it is a
%% server's turn to look at the clock.
-record(gate, {pid = none :: pid() | none,
               ref = none :: reference() | none,
               event :: term(),
               owner :: quorate:id() | test,
               in_query = false :: boolean(),
               delayed_at = none :: non_neg_integer() | none}).

%% A call that is under way. `may_repeat': it is sent again if its server crashes. `left': the rest
%% of its timeout, toward which only its pauses count, and the real time in which nothing else can
%% happen. `since': from when a timer may answer it, by the test's clock.
-record(call, {owner :: quorate:id() | test,
               target :: quorate:id(),
               may_repeat :: boolean(),
               awaits :: boolean(),
               in_query :: boolean(),
               point :: non_neg_integer(),
               left :: integer(),
               since :: integer(),
               will_time_out = false :: boolean()}).

%% A relay that has been paused since `point', to skip this many views.
-record(skip, {relay :: pid(), point :: non_neg_integer(), views = 1 :: pos_integer()}).

-record(schedule, {options :: quorate_explore:options(),
                   scope :: binary(),
                   body :: pid(),
                   watch :: quorate_explore_watch:watch(),
                   servers :: quorate_explore_servers:servers(),
                   names = #{} :: #{pid() => quorate_explore_story:who()},
                   gates = [] :: [#gate{}],               % the oldest first
                   %% The processes in await_tasks/0, and in advance/1 with the time to reach.
                   waiters = [] :: [{integer() | await, #gate{}}],
                   calls = #{} :: #{pid() => #call{}},
                   runs = #{} :: #{pid() => quorate:id()}, % tasks, jobs, projections, deliveries
                   %% The timeouts of jobs, and the times at which a rate allows more.
                   alarms = #{} :: #{pid() => {integer(), timeout | {rate, Message :: term()}}},
                   %% The servers that have done something since their crash, or their sleep, was
                   %% last a choice. Until they do more, that fault would have the same effect.
                   to_crash = [] :: [quorate:id()],
                   to_sleep = [] :: [quorate:id()],
                   sleepy = [] :: [pid()],                % the servers that have asked to sleep
                   has_crashed = false :: boolean(),
                   has_timed_out = false :: boolean(),
                   %% A timeout may reach the test, which need not handle it.
                   spares_test = false :: boolean(),
                   is_void = false :: boolean(),          % see quorate_explore_extended
                   relays = #{} :: #{quorate:id() => pid()},
                   refreshes = [] :: [#gate{}],           % of relays; they are no events
                   skips = [] :: [#skip{}],
                   is_set_up = false :: boolean(),
                   config_keys = [] :: [binary()],        % to delete at the end
                   plan :: quorate_explore_schedule:plan() | quorate_explore_schedule:chooser(),
                   count = 0 :: non_neg_integer(),        % of the points
                   points = [] :: [quorate_explore_schedule:point()], % newest first
                   story = [] :: [quorate_explore_story:line()],      % newest first
                   clock_at = 0 :: non_neg_integer(),     % the point since which the clock waits
                   until :: quorate_deadline:deadline(),  % for the next point
                   outcome = none :: quorate_explore_schedule:outcome() | none}).
