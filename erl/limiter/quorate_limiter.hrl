%% SPDX-License-Identifier: Apache-2.0
%% Private to the modules that run in the limiter's process.

%% The same for each permit of a job.
-type work_key() :: {quorate:id(), For :: term()}.

%% Work that waits or runs. While its server sleeps it has no client, and waits without a permit.
-record(claim, {work :: quorate_limiter:work(),
                client = none :: pid() | none,
                permit = none :: pid() | none,
                granted_at = 0 :: integer(),
                %% Of a test's clock at the grant. The test may advance that clock as soon as the
                %% job runs, which can be before the limiter learns of the start.
                offset = 0 :: integer(),
                is_reserved = false :: boolean(),
                saved = none :: quorate_limit_starts:start() | none,
                %% What quorate_limit_rules has last told its permit, when, and under which limit.
                told = none :: {quorate_limit_queue:hold() | {paused, none}, integer(),
                                quorate_limit:limit()} | none}).

-record(state, {key :: quorate_limit_sup:key(),
                queue = quorate_limit_queue:new(#{}) :: quorate_limit_queue:queue(),
                limit = #{} :: quorate_limit:limit(),
                saver = none :: quorate_limit_saver:saver() | none,
                waiting = #{} :: #{work_key() => #claim{}},
                unexplained = [] :: [work_key()] | all, % for quorate_limit_rules
                running = #{} :: #{Permit :: pid() => #claim{}},
                wakers = #{} :: #{work_key() => pid()},
                %% With the ticks since their last messages.
                clients = #{} :: #{pid() => non_neg_integer()},
                disconnected = [] :: [pid()],          % clients whose jobs may still run
                awaited = [] :: [pid()],               % clients that have yet to join
                ticks = 0 :: non_neg_integer(),
                quiet_until = 0 :: non_neg_integer(),  % the tick of the next check for a stall
                timer = none :: reference() | none}).  % for a rate
