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
              about :: quorate_server:job() | undefined,
              max_attempts = 1 :: pos_integer(),
              %% Only in the server's copy: the context of the callback that started the run, and
              %% the steps that the run has opened, with the process that executes each.
              meta = #{} :: quorate_server_callback:context(),
              steps = #{} :: #{Name :: binary() => pid() | done}}).

%% Tags what the function of a job returns after quorate_server:snooze/1.
-define(SNOOZE, '$quorate_snooze').
