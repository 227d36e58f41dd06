%% SPDX-License-Identifier: Apache-2.0
%% Private to quorate_sandbox and its parts, which run in one process.

%% Doubles after each timeout, since a big state may need a slow link.
-define(RECOVER_MS, 2000).
%% Time for the child to finish its work and for its final checkpoint, before a move or a sleep.
-define(MOVE_MS, 10000).

-record(state,
        {id :: quorate:id(),
         epoch :: quorate:epoch(),
         mode :: quorate_sandbox_table:mode(),
         agent :: pid(),
         leader :: pid(),
         options = #{} :: map(),
         origin = #{} :: map(),                 % of a tree; see quorate_tree_origin
         child :: quorate_spec:child() | undefined,
         pid :: pid() | undefined,
         %% Set until the child has started, if it has a saved state.
         blame = none :: quorate_start_failures:blame() | none,
         early = none :: quorate_early_crashes:watch(),
         urgency = at_once :: at_once | awaited | bulk, % of its first start (quorate_throttle)
         last = [] :: [pid()],                  % the last child, alive or not
         limit :: quorate_spec:restarts() | undefined, % after that another worker gets it
         restarts = [] :: [integer()],          % when, newest first
         overruns = [] :: [integer()],          % restarts by the budget, likewise
         loop = quorate_crash_loop:new(false) :: quorate_crash_loop:loop(),
         checkpoints :: quorate_checkpoint_scheduler:checkpoints(),
         held = none :: none | {quorate_freeze:freeze(), Holder :: reference()},
         recover_ms = ?RECOVER_MS :: pos_integer(),
         idleness = none :: quorate_idleness:watch(),
         complaint :: term()}).                 % the last logged error

-type result() :: {noreply, #state{}} | {noreply, #state{}, hibernate}
                | {stop, {shutdown, term()}, #state{}}.
