%% SPDX-License-Identifier: Apache-2.0
%% A run: one execution of the function of a task or a job. The server and the run's process each
%% have a copy. Private to this folder.
-record(run, {id :: quorate:id(),
              epoch :: quorate:epoch(),
              server :: pid(),
              task :: pid() | undefined,
              name :: term(),
              number :: pos_integer(), % grows in the order of the starts
              flags :: atomics:atomics_ref(), % what the copies share; see quorate_server_run
              %% Only for a job. `about' is the result of quorate_server:job/0.
              job = none :: quorate_server_jobs:job() | none,
              module :: module() | undefined, % of the server
              about :: quorate_server:job() | undefined,
              max_attempts = 1 :: pos_integer(),
              is_kept = false :: boolean(), % after its last attempt
              %% The Unix time of the job's timeout, if that follows the clock of a test.
              deadline = infinity :: integer() | infinity,
              %% Only within steps: a flag for each of them, which a kept event sets.
              in_steps = [] :: [atomics:atomics_ref()],
              %% Only in the server's copy: the context of the callback that started the run, and
              %% the steps that the run has opened, with the process that executes each.
              meta = #{} :: quorate_server_callback:context(),
              steps = #{} :: #{Name :: binary() => pid() | done},
              abandoned = #{} :: #{Name :: binary() => true}, % have raised since the last save
              progress_at :: integer(), % of its start or last step, by quorate_server_run:clock/0
              %% Also only there: a step whose exception was not saved, with its process and the
              %% steps that were opened afterwards; and how often a timer has replaced this task.
              raised = none :: {Name :: binary(), pid(), Later :: #{binary() => true}} | none
                             | warned,
              replaced = 0 :: non_neg_integer(),
              %% The firings that `if_exists' has dropped in a row while this job seemed to hang.
              dropped = 0 :: non_neg_integer()}).

%% Tags what the function of a job returns after quorate_server:snooze/1.
-define(SNOOZE, '$quorate_snooze').
%% Tags the result of a run that has reached a wait.
-define(WAIT, '$quorate_wait').
